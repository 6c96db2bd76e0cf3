//! Interceptors: application hooks that see every record and its outcome, transparently to the code that sends. They
//! can add headers, count or audit.

use super::error::ProduceError;
use super::record::{Record, Written};
use headwater_client::TraceContext;
use headwater_protocol::records::RecordHeader;
use std::borrow::Cow;
use std::fmt;

/// A hook that is called when a record is sent, and again when its outcome is known. Interceptors run in the order of
/// [`ProducerConfig::interceptors`](super::ProducerConfig::interceptors). They must be quick, because they run on the
/// threads that send records and handle responses. Only those of a `BlockingProducer` may block.
///
/// ```
/// use headwater_producer::{Draft, ProducerConfig, ProducerInterceptor};
/// use std::sync::Arc;
///
/// struct NameTheHost(String);
///
/// impl ProducerInterceptor for NameTheHost {
///     fn on_send(&self, record: &mut Draft<'_>) {
///         record.add_header("host", self.0.clone());
///     }
/// }
///
/// let mut config = ProducerConfig::new("localhost:9092");
/// config.interceptors.push(Arc::new(NameTheHost("web-1".to_owned())));
/// ```
pub trait ProducerInterceptor: Send + Sync + 'static {
    /// Called before a record is assigned a partition. It may modify the record.
    fn on_send(&self, _record: &mut Draft<'_>) {}

    /// Called once for each set of records that were sent together, when they are acknowledged or fail. The first
    /// argument is the record count. Also called for a single record that the producer did not accept.
    fn on_acknowledgement(&self, _records: u32, _outcome: Result<&Written, &ProduceError>) {}
}

impl fmt::Debug for dyn ProducerInterceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ProducerInterceptor")
    }
}

/// A header's name and its value.
pub type DraftHeader<'a> = (Cow<'a, [u8]>, Option<Cow<'a, [u8]>>);

/// A record that interceptors may change before it is sent. Unchanged fields are not copied.
#[derive(Clone, Debug)]
pub struct Draft<'a> {
    /// The topic's name.
    pub topic: Cow<'a, str>,
    /// The partition; `None` leaves it to the partitioner.
    pub partition: Option<i32>,
    /// The record's key.
    pub key: Option<Cow<'a, [u8]>>,
    /// The record's value.
    pub value: Option<Cow<'a, [u8]>>,
    /// The record's headers.
    pub headers: Vec<DraftHeader<'a>>,
    /// The timestamp in milliseconds since 1970; `None` uses the current time.
    pub timestamp_ms: Option<i64>,
}

impl<'a> Draft<'a> {
    /// A draft that borrows from `record`.
    pub fn new(record: &Record<'a>) -> Self {
        let header = |header: &RecordHeader<'a>| (header.key.into(), header.value.map(Cow::from));
        Self {
            topic: record.topic.into(),
            partition: record.partition,
            key: record.key.map(Cow::from),
            value: record.value.map(Cow::from),
            headers: record.headers.iter().map(header).collect(),
            timestamp_ms: record.timestamp_ms,
        }
    }

    /// Appends a header.
    pub fn add_header(&mut self, name: &'a str, value: impl Into<Vec<u8>>) {
        self.headers.push((name.as_bytes().into(), Some(value.into().into())));
    }

    #[cfg(feature = "net")]
    pub(crate) fn headers(&self) -> Vec<RecordHeader<'_>> {
        let headers = self.headers.iter();
        headers.map(|(key, value)| RecordHeader { key, value: value.as_deref() }).collect()
    }

    #[cfg(feature = "net")]
    pub(crate) fn record<'r>(&'r self, headers: &'r [RecordHeader<'r>]) -> Record<'r> {
        Record {
            topic: &self.topic,
            partition: self.partition,
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers,
            timestamp_ms: self.timestamp_ms,
        }
    }
}

/// Adds a `traceparent` header (W3C Trace Context) to each record if the function returns a current trace. An existing
/// header is kept.
///
/// ```
/// use headwater_producer::{ProducerConfig, TraceContext, TraceHeader};
/// use std::sync::Arc;
///
/// // From whatever traces the program, e.g. OpenTelemetry's current span.
/// fn current() -> Option<TraceContext> {
///     Some(TraceContext { trace_id: [1; 16], parent_id: [2; 8], flags: 1 })
/// }
///
/// let mut config = ProducerConfig::new("localhost:9092");
/// config.interceptors.push(Arc::new(TraceHeader(current)));
/// ```
#[derive(Clone, Copy, Debug)]
pub struct TraceHeader<F>(pub F);

impl<F> ProducerInterceptor for TraceHeader<F>
where
    F: Fn() -> Option<TraceContext> + Send + Sync + 'static,
{
    fn on_send(&self, record: &mut Draft<'_>) {
        let has_one =
            record.headers.iter().any(|(name, _)| **name == *TraceContext::HEADER.as_bytes());
        if !has_one && let Some(context) = (self.0)() {
            record.add_header(TraceContext::HEADER, context.to_string());
        }
    }
}
