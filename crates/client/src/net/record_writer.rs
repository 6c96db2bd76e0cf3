//! Lets a consumer write to a dead letter topic without depending on the producer's crate.

use crate::internal::BoxFuture;
use headwater_protocol::records::RecordHeader;
use std::pin::Pin;

/// Writes single records. `headwater_producer::Producer` implements it.
pub trait RecordWriter: Send + Sync + 'static {
    /// Sends a record, and waits for its acknowledgement. The error is safe to log.
    fn write<'a>(
        &'a self,
        topic: &'a str,
        key: Option<&'a [u8]>,
        value: Option<&'a [u8]>,
        headers: &'a [RecordHeader<'a>],
    ) -> Pin<Box<dyn Future<Output = Result<(), String>> + Send + 'a>>;

    /// Like `write`, but the error also tells whether the record itself was the problem.
    fn try_write<'a>(
        &'a self,
        topic: &'a str,
        key: Option<&'a [u8]>,
        value: Option<&'a [u8]>,
        headers: &'a [RecordHeader<'a>],
    ) -> BoxFuture<'a, Result<(), (WriteFailure, String)>> {
        let written = self.write(topic, key, value, headers);
        Box::pin(async { written.await.map_err(|error| (WriteFailure::Other, error)) })
    }
}

/// Why a record was not written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WriteFailure {
    /// The record exceeds a size limit of the producer or the topic.
    TooLarge,
    /// The topic does not accept the record, e.g. because it is compacted and the record has no key.
    Invalid,
    /// Any record may fail in the same way.
    Other,
}
