//! Lets a consumer write to a dead letter topic without depending on the producer's crate.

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
}
