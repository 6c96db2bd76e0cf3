//! Deletes the remote objects of topics that were deleted or are no longer tiered. This runs on the active broker with
//! the lowest id.

use super::pool::Pool;
use super::{Tier, backoff_ms};
use headwater_metadata::extension::{TierChange, TierDeletion};
use headwater_metadata::image::Image;
use headwater_tier::{Access, delete_topic};
use headwater_types::Uuid;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The maximum number of one topic's remote objects that are deleted before moving on to the next topic.
const OBJECTS_PER_PASS: usize = 1_000;
/// How many remote storage task intervals to wait after a topic's objects are all deleted, before checking once more. A
/// former leader may still upload during that time.
const INTERVALS_OF_GRACE: u64 = 20;

#[derive(Default)]
pub(super) struct Deletions {
    /// The progress of each deletion, by the topic's tier id.
    progress: Mutex<BTreeMap<Uuid, Progress>>,
    pool: Pool,
}

#[derive(Clone, Copy, Default)]
struct Progress {
    due_ms: u64,
    failures: u32,
    was_empty: bool,
}

impl Tier {
    pub(super) fn tick_deletions(&self, image: &Image) {
        let may_delete = matches!(self.bucket.access(), Some(Access::Delete | Access::Write));
        if !self.deletions.pool.is_idle() || !may_delete {
            return;
        }
        let (now_ms, mut all) = (self.now_ms(), self.deletions.progress.lock());
        let before = std::mem::take(&mut *all);
        for deletion in image.tier_deletions() {
            let progress = before.get(&deletion.tier_id).copied().unwrap_or_default();
            all.insert(deletion.tier_id, progress);
            if progress.due_ms <= now_ms {
                let deletion = deletion.clone();
                self.run(&self.deletions.pool, 1, move |tier| {
                    let progress = tier.delete_some(&deletion, progress);
                    tier.deletions.progress.lock().insert(deletion.tier_id, progress);
                });
            }
        }
    }

    fn delete_some(&self, deletion: &TierDeletion, before: Progress) -> Progress {
        let (topic, tier_id, settings) =
            (deletion.name.as_str(), deletion.tier_id, self.settings());
        let pass = self.guarded_store().and_then(|store| {
            // Prove it first, because a wrong store would look as if all objects were gone.
            store.prove()?;
            delete_topic(&store, topic, tier_id, OBJECTS_PER_PASS)
        });
        let failures = if pass.is_ok() { 0 } else { before.failures.saturating_add(1) };
        let interval_ms = settings.remote_task_interval_ms;
        let (pause_ms, was_empty) = match pass {
            Ok(false) => (0, false),
            Ok(true) if !before.was_empty => (interval_ms.saturating_mul(INTERVALS_OF_GRACE), true),
            Ok(true) => {
                if self.record(TierChange::Deleted(tier_id)) {
                    tracing::info!(topic, %tier_id, "a topic's data was deleted from the store");
                }
                (interval_ms, true)
            }
            Err(error) => {
                self.count_error("delete", &error);
                if failures == 1 {
                    tracing::error!(topic, %tier_id, %error, "a topic's data cannot be deleted from the store yet");
                }
                (backoff_ms(&settings, failures), before.was_empty)
            }
        };
        Progress { due_ms: self.now_ms().saturating_add(pause_ms), failures, was_empty }
    }
}
