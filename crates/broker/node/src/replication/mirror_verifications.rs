//! The comparisons of a mirror's two clusters that clients have started on this broker.
//!
//! A comparison can take hours, so a client polls for its progress. The shell runs it, and cancels it once the client
//! has gone. Nothing here is stored.

use super::mirror_state::MirrorDiagnostic;
use headwater_types::Now;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The maximum number of comparisons that run at the same time.
const RUNNING_MAX: usize = 4;
/// The maximum number of comparisons that are kept. A finished one stays, because its client may repeat the last poll.
const KEPT_MAX: usize = 32;
/// A comparison is dropped if its client has not polled for this long.
const ABANDONED_MS: u64 = 30_000;

/// A request to compare the clusters of a mirror.
#[derive(Clone, Debug)]
pub struct MirrorVerification {
    /// The mirror's name.
    pub mirror: String,
    /// The topics to compare, or none for the whole mirror.
    pub topics: Vec<String>,
    /// Whether to read all records, and not only the newest.
    pub is_deep: bool,
    /// How long the copy may take to catch up with the source.
    pub wait_ms: u64,
}

/// The progress of a comparison.
#[derive(Clone, Debug, Default)]
pub struct VerificationProgress {
    /// The number of offsets that were compared.
    pub done: u64,
    /// The number of offsets to compare.
    pub total: u64,
    /// The result, once the comparison has ended.
    pub findings: Option<Vec<MirrorDiagnostic>>,
}

struct Entry {
    /// The request, until the shell takes it.
    queued: Option<MirrorVerification>,
    progress: VerificationProgress,
    polled_ms: u64,
}

#[derive(Default)]
struct Entries {
    by_id: BTreeMap<u64, Entry>,
    last_id: u64,
}

impl Entries {
    fn drop_abandoned(&mut self, now: Now) {
        self.by_id
            .retain(|_, entry| now.monotonic_ms.saturating_sub(entry.polled_ms) < ABANDONED_MS);
    }
}

/// The comparisons on this broker, by id.
#[derive(Default)]
pub struct MirrorVerifications(Mutex<Entries>);

impl MirrorVerifications {
    /// Queues a comparison and returns its id, or `None` if too many are running.
    pub(crate) fn begin(&self, request: MirrorVerification, now: Now) -> Option<u64> {
        let entries = &mut *self.0.lock();
        entries.drop_abandoned(now);
        let is_running = |entry: &Entry| entry.progress.findings.is_none();
        if entries.by_id.values().filter(|entry| is_running(entry)).count() >= RUNNING_MAX {
            return None;
        }
        if entries.by_id.len() >= KEPT_MAX {
            let oldest = entries.by_id.iter().find(|(_, entry)| !is_running(entry))?;
            let oldest = *oldest.0;
            entries.by_id.remove(&oldest);
        }
        // Ids follow the wall clock, so that a poll from before a restart does not get another comparison's result.
        entries.last_id = (entries.last_id + 1).max(now.wall_ms.unsigned_abs());
        let (queued, polled_ms) = (Some(request), now.monotonic_ms);
        let entry = Entry { queued, progress: VerificationProgress::default(), polled_ms };
        entries.by_id.insert(entries.last_id, entry);
        Some(entries.last_id)
    }

    pub(crate) fn poll(&self, id: u64, now: Now) -> Option<VerificationProgress> {
        let mut entries = self.0.lock();
        let entry = entries.by_id.get_mut(&id)?;
        entry.polled_ms = now.monotonic_ms;
        Some(entry.progress.clone())
    }

    /// Takes the comparisons that the shell must start, with their ids.
    pub fn take_queued(&self) -> Vec<(u64, MirrorVerification)> {
        let mut entries = self.0.lock();
        entries
            .by_id
            .iter_mut()
            .filter_map(|(id, entry)| Some((*id, entry.queued.take()?)))
            .collect()
    }

    /// Records a comparison's progress. Returns `false` if its client has gone, so that the shell should cancel it.
    pub fn report(&self, id: u64, progress: VerificationProgress, now: Now) -> bool {
        let mut entries = self.0.lock();
        entries.drop_abandoned(now);
        entries.by_id.get_mut(&id).map(|entry| entry.progress = progress).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn running_comparisons_are_limited_and_abandoned_ones_are_cancelled() {
        let (all, at) = (MirrorVerifications::default(), |ms| Now { monotonic_ms: ms, wall_ms: 7 });
        let request = || MirrorVerification {
            mirror: "old".to_owned(),
            topics: Vec::new(),
            is_deep: false,
            wait_ms: 0,
        };
        let ids: Vec<u64> = (0..=RUNNING_MAX).filter_map(|_| all.begin(request(), at(0))).collect();
        assert_eq!((ids.len(), all.take_queued().len()), (RUNNING_MAX, RUNNING_MAX));
        assert!(all.poll(ids[0], at(1)).is_some());
        assert!(all.report(ids[0], VerificationProgress::default(), at(ABANDONED_MS)));
        assert!(!all.report(ids[1], VerificationProgress::default(), at(ABANDONED_MS)));
        assert!(all.begin(request(), at(ABANDONED_MS)).is_some());
    }
}
