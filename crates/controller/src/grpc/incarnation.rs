//! The header that carries a process's incarnation in each call, and in the response to an introduction.
//!
//! Releases before 0.1.4 send none. A node cannot tell such a peer from a copy of it, and so refuses it.

use crate::driver::Incarnation;
use tonic::metadata::{AsciiMetadataValue, MetadataMap};

const HEADER: &str = "headwater-incarnation";

/// The reason for refusing a peer without the header.
pub(super) const TOO_OLD: &str = "the peer runs a release before 0.1.4: upgrade all nodes to 0.1.4 first, or stop all nodes \
                                  and then start them with this release";

pub(super) fn write(headers: &mut MetadataMap, incarnation: Incarnation) {
    headers.insert(HEADER, AsciiMetadataValue::from(incarnation.get()));
}

pub(super) fn read(headers: &MetadataMap) -> Option<Incarnation> {
    headers.get(HEADER)?.to_str().ok()?.parse().ok().map(Incarnation)
}
