//! Interceptors: application hooks that see every record and every commit, transparently to the code that consumes.

use super::offsets::CommittedOffset;
use super::partition::TopicPartition;
use super::record::Record;
use std::collections::BTreeMap;
use std::fmt;

/// A hook that is called with records before the application gets them, and with offsets after they are committed.
/// Interceptors run in the order of [`Settings::interceptors`](super::Settings), and must return quickly.
///
/// ```
/// use headwater_consumer::{ConsumerConfig, ConsumerInterceptor, Record};
///
/// struct WithoutTests;
///
/// impl ConsumerInterceptor for WithoutTests {
///     fn on_consume(&self, records: &mut Vec<Record>) {
///         records.retain(|record| record.header("test").is_none());
///     }
/// }
///
/// let config = ConsumerConfig::new("localhost:9092")?.interceptor(WithoutTests);
/// # Ok::<(), headwater_consumer::ConfigError>(())
/// ```
pub trait ConsumerInterceptor: Send + Sync + 'static {
    /// Called before records of one partition are delivered. The application never sees records that are removed here;
    /// they count as processed along with the others.
    fn on_consume(&self, _records: &mut Vec<Record>) {}

    /// Called after these offsets were committed.
    fn on_commit(&self, _offsets: &BTreeMap<TopicPartition, CommittedOffset>) {}
}

impl fmt::Debug for dyn ConsumerInterceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ConsumerInterceptor")
    }
}
