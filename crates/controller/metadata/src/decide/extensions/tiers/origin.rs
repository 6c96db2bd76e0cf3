//! The identity that a restored topic had in the lost cluster.
//!
//! Readers ask the `Mirror` API where a topic comes from, and since which leader epoch this cluster writes it. So a
//! restored topic gets the entry of a stopped mirror.

use super::super::{check_record_size, emit, invalid};
use crate::command::ItemResult;
use crate::decide::{Emitter, check_nodes_support};
use crate::extension::{MirrorState, MirrorTopic, Record, SourceTopic, TierChange};
use crate::image::Image;
use crate::version;
use headwater_types::TopicId;
use std::collections::BTreeMap;

/// The entry's mirror. Clients know it as the protocol's `RESTORE_ORIGIN`.
const RESTORE_ORIGIN: &str = "(restore)";

type Pairs = Vec<(String, String)>;

pub(super) struct Identity {
    pub topic_id: TopicId,
    cluster_id: String,
}

/// Separates the identity from a restore's configs.
pub(super) fn split(image: &Image, configs: Pairs) -> ItemResult<(Option<Identity>, Pairs)> {
    let (found, configs): (Pairs, Pairs) =
        configs.into_iter().partition(|(name, _)| name == TierChange::IDENTITY);
    let Some((_, text)) = found.first() else { return Ok((None, configs)) };
    check_nodes_support(image, version::RECOVERY)?;
    let identity = text.split_once('@').and_then(|(topic_id, cluster_id)| {
        Some(Identity { topic_id: topic_id.parse().ok()?, cluster_id: cluster_id.to_owned() })
    });
    let identity = identity.ok_or_else(|| invalid("The stored topic's identity is malformed."))?;
    Ok((Some(identity), configs))
}

impl Identity {
    pub fn record(self, out: &mut Emitter, source: &SourceTopic) -> ItemResult<()> {
        let name = source.topic.name.clone();
        let Some(id) = out.image().topic_named(&name).map(|topic| topic.id) else { return Ok(()) };
        let entry = MirrorTopic {
            name,
            id,
            mirror: RESTORE_ORIGIN.to_owned(),
            source_cluster_id: self.cluster_id,
            source_id: self.topic_id,
            state: MirrorState::Stopped,
            failures: BTreeMap::new(),
            stop_epoch: source.epoch,
            end_sum: -1,
        };
        emit(out, &check_record_size(Record::MirrorTopic(entry))?)
    }
}
