//! The periodic work of a share coordinator: it prunes its logs, and measures the lag for metrics.

use super::leaders;
use crate::node::{Node, View};
use crate::outbox::Outbox;
use crate::transactions::Timed;
use headwater_share::{ShareKey, ShareState, StateNotification};
use headwater_types::{Now, Offset};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

/// How often the lag of share partitions is measured, in ms.
const MEASURE_EVERY_MS: u64 = 15_000;

/// The maximum number of share partitions whose lag is measured.
const MEASURED_MAX: usize = 20_000;

/// One broker's metrics for the state of share groups.
#[derive(Clone, Debug)]
pub struct ShareStateMetrics {
    /// The last measured lag of each share partition whose state this broker coordinates.
    pub lags: Vec<ShareLag>,
    /// The count and duration of state writes by the share partitions that this broker leads.
    pub writes: Timed,
    /// The number of state writes that have failed.
    pub failed_writes: u64,
}

/// The progress of a share group in one partition.
#[derive(Clone, Debug)]
pub struct ShareLag {
    /// The group's id.
    pub group: Arc<str>,
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition index.
    pub partition: i32,
    /// The share partition's start offset. The group has finished with all earlier records.
    pub start: i64,
    /// The number of records that the group has yet to finish. `None` if the partition leader has not responded.
    pub lag: Option<i64>,
}

/// The start offset and the lag of each share partition.
type Lags = BTreeMap<ShareKey, (i64, Option<i64>)>;

#[derive(Default)]
pub(crate) struct StateMaintenance {
    times: Mutex<Times>,
    /// For each partition of `__share_group_state`, the offset before which all records are redundant and may be
    /// deleted.
    prunable: Mutex<BTreeMap<i32, Offset>>,
    lags: Arc<Mutex<Lags>>,
}

/// When each periodic task is due next. `None` before the first tick.
#[derive(Default)]
struct Times {
    checkpoint_ms: Option<u64>,
    measure_ms: Option<u64>,
}

/// Returns whether a periodic task is due, and if so schedules its next run. The first call only schedules it.
fn is_due(next_ms: &mut Option<u64>, every_ms: u64, now: Now) -> bool {
    let has_ended = next_ms.take_if(|at_ms| *at_ms <= now.monotonic_ms).is_some();
    next_ms.get_or_insert(now.monotonic_ms.saturating_add(every_ms));
    has_ended
}

impl StateMaintenance {
    /// Makes the next tick delete the records below `before` in a partition of `__share_group_state`.
    pub(super) fn prune_soon(&self, partition: i32, before: Offset) {
        self.prunable.lock().insert(partition, before);
    }

    pub fn tick(&self, node: &Node, view: &View, now: Now, out: &mut Outbox) {
        let prunable = std::mem::take(&mut *self.prunable.lock());
        for (partition, before) in prunable {
            if let Ok(hosted) = node.shares.coordinator.hosted(partition) {
                // Ignore an error. It means that this broker no longer leads the partition, so the next leader will
                // prune it.
                let _ = hosted.partition().delete_records(Some(before), now, out);
            }
        }
        let mut times = self.times.lock();
        let every_ms = view.settings.share_state_topic_prune_interval_ms;
        let checkpoints = is_due(&mut times.checkpoint_ms, every_ms, now);
        let measures = is_due(&mut times.measure_ms, MEASURE_EVERY_MS, now);
        drop(times);
        if checkpoints {
            for hosted in node.shares.coordinator.all() {
                if let Ok(offsets) = hosted.partition().offsets(hosted.epoch(), now) {
                    hosted.notify(&[StateNotification::Checkpoint(offsets.log_end.next())], out);
                }
            }
        }
        if measures {
            self.measure(node, now, out);
        }
    }

    fn measure(&self, node: &Node, now: Now, out: &mut Outbox) {
        let mut states: BTreeMap<ShareKey, ShareState> = BTreeMap::new();
        for hosted in node.shares.coordinator.all() {
            hosted.with_machine(|machine| {
                let begun = machine.summaries().into_iter().filter(|(_, state)| state.start.0 >= 0);
                let capacity = MEASURED_MAX.saturating_sub(states.len());
                states.extend(begun.take(capacity));
            });
        }
        self.lags.lock().retain(|key, _| states.contains_key(key));
        if states.is_empty() {
            return;
        }
        let keys: Vec<ShareKey> = states.keys().cloned().collect();
        let states: Arc<[(ShareKey, ShareState)]> = states.into_iter().collect();
        let lags = Arc::clone(&self.lags);
        leaders::request_progress(node, &keys, now, out, move |index, progress, _| {
            if let Some((key, state)) = states.get(index) {
                let lag = progress.ok().and_then(|progress| state.lag(progress.end_offset));
                lags.lock().insert(key.clone(), (state.start.0, lag));
            }
        });
    }
}

impl Node {
    /// This broker's metrics for the state of share groups.
    pub fn share_state_metrics(&self) -> ShareStateMetrics {
        let (writes, failed_writes) = self.shares.persister.writes();
        let view = self.view();
        let measured = self.shares.maintenance.lags.lock();
        let lags = measured.iter().filter_map(|(key, &(start, lag))| {
            let topic = Arc::clone(&view.image.topic(key.partition.topic)?.name);
            let (group, partition) = (Arc::clone(&key.group), key.partition.partition.0);
            Some(ShareLag { group, topic, partition, start, lag })
        });
        ShareStateMetrics { lags: lags.collect(), writes, failed_writes }
    }
}
