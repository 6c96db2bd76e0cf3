//! Links the processing of a record to its producer's trace.

use crate::core::Record;
use tracing::Span;
use tracing::field::{Empty, display};

impl Record {
    /// A span for processing the record (target `headwater_consumer::process`, level debug), with its topic, partition,
    /// offset and the producer's trace. It costs nothing if the span is disabled.
    ///
    /// ```
    /// use tracing::Instrument;
    ///
    /// # async fn work_on(_record: &headwater_consumer::Record) {}
    /// async fn process(record: headwater_consumer::Record) {
    ///     work_on(&record).instrument(record.span()).await;
    /// }
    /// ```
    ///
    /// A layer with its own traces, such as OpenTelemetry's, can continue the producer's trace with
    /// [`Record::trace_context`].
    pub fn span(&self) -> Span {
        let span = tracing::debug_span!(
            target: "headwater_consumer::process",
            "process",
            topic = self.topic(),
            partition = self.partition(),
            offset = self.offset(),
            trace_id = Empty,
            parent_id = Empty,
        );
        if !span.is_disabled()
            && let Some(context) = self.trace_context()
        {
            let trace_id = u128::from_be_bytes(context.trace_id);
            let parent_id = u64::from_be_bytes(context.parent_id);
            span.record("trace_id", display(format_args!("{trace_id:032x}")));
            span.record("parent_id", display(format_args!("{parent_id:016x}")));
        }
        span
    }
}
