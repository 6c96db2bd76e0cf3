//! Counts the records that schema validation has rejected, for the metrics and the log.

use headwater_metadata::image::Image;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The minimum time between two log lines for the same topic and reason, in ms.
const LOG_EVERY_MS: u64 = 60_000;

/// Why a batch was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RejectionReason {
    /// A record does not carry the id of a registered schema.
    Invalid,
    /// The broker could not query a schema registry.
    Unavailable,
}

/// A topic's schema validation failures that have the same reason.
#[derive(Clone, Debug)]
pub struct Rejection {
    /// The topic.
    pub topic: Arc<str>,
    /// The reason.
    pub reason: RejectionReason,
    /// The total number of records in the rejected batches.
    pub records: u64,
    /// The number of rejected records since the last log line.
    pub unlogged: u64,
    /// The client that sent the most recently rejected batch.
    pub client: String,
    /// The error message that was returned to `client`.
    pub message: String,
    next_log_ms: u64,
}

/// The schema validation rejections since startup, for the topics that still exist.
#[derive(Default)]
pub struct Rejections(Mutex<BTreeMap<(Arc<str>, RejectionReason), Rejection>>);

impl Rejections {
    pub(crate) fn add(
        &self,
        (topic, reason): (&Arc<str>, RejectionReason),
        records: u64,
        client: String,
        message: &str,
    ) {
        let mut all = self.0.lock();
        let one = all.entry((Arc::clone(topic), reason)).or_insert_with(|| Rejection {
            topic: Arc::clone(topic),
            reason,
            records: 0,
            unlogged: 0,
            client: String::new(),
            message: String::new(),
            next_log_ms: 0,
        });
        one.records += records;
        one.unlogged += records;
        (one.client, one.message) = (client, message.to_owned());
    }

    /// Returns the rejection counts of all topics, for the metrics.
    pub fn all(&self) -> Vec<Rejection> {
        self.0.lock().values().cloned().collect()
    }

    /// Returns the rejections that are due to be logged, and marks them as logged. Pass `u64::MAX` as `now_ms` to get
    /// all unlogged ones.
    pub fn take_due(&self, now_ms: u64) -> Vec<Rejection> {
        let mut all = self.0.lock();
        let due = all.values_mut().filter(|one| one.unlogged > 0 && one.next_log_ms <= now_ms);
        due.map(|one| {
            let taken = one.clone();
            (one.unlogged, one.next_log_ms) = (0, now_ms.saturating_add(LOG_EVERY_MS));
            taken
        })
        .collect()
    }

    pub(crate) fn forget_deleted(&self, image: &Image) {
        self.0.lock().retain(|(topic, _), one| one.unlogged > 0 || image.topic_id(topic).is_some());
    }
}
