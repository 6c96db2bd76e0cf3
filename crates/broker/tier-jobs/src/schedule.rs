//! Decides when each partition's uploader runs a step, and of which kind (quick or upload). It has no threads and no
//! clock.
//!
//! A partition runs one step at a time. Quick steps and upload steps have separate queues, and a partition may be in
//! both. So a quick step, such as taking ownership of the manifest or advancing the start offset, does not wait behind
//! other partitions' uploads.

use super::backoff_ms;
use super::health::Comparison;
use super::reader::Key;
use headwater_metadata::config::BrokerConfig;
use headwater_node::TierLeadership;
use headwater_tier::{Error, ErrorKind, Manifest, Uploader};
use headwater_types::TopicPartition;
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StepKind {
    /// A step that uploads no segments, but may take ownership of the manifest or advance the start offset.
    Quick,
    /// A step that may also upload.
    Upload,
}

/// Newly queued steps. The shell calls [`Schedule::begin`] once for each, when a thread for that kind of step is free.
pub(super) type QueuedSteps = Vec<(TopicPartition, StepKind)>;

/// One running step of a partition's uploader.
pub(super) struct RunningStep {
    pub key: TopicPartition,
    pub kind: StepKind,
    pub lead: TierLeadership,
    /// The partition's uploader. `None` in the first step of a leader epoch, which creates it.
    pub uploader: Option<Uploader>,
}

pub(super) enum Outcome {
    /// The log is not open yet.
    NotReady,
    Done {
        has_more: bool,
        has_uploaded: bool,
    },
    /// The log is behind the manifest, so the step has changed nothing.
    Behind(Error),
    /// The cluster is not current, so the step has compared and changed nothing.
    Outdated(Error),
    Failed(Error),
}

/// A partition's tiering problem has begun or ended.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ProblemChange {
    Began(Error),
    Ended(ErrorKind),
}

#[derive(Default)]
pub(super) struct Schedule {
    entries: BTreeMap<TopicPartition, Entry>,
    /// Whether uploader steps may start. `pause` clears it, and `resume` sets it once the object store works.
    is_open: bool,
}

#[derive(Default)]
struct Entry {
    /// This broker's leadership of the partition. `None` if it ended while a step was still running.
    lead: Option<TierLeadership>,
    uploader: Option<Uploader>,
    is_running: bool,
    quick: StepRequest,
    upload: StepRequest,
    due: Option<(u64, StepKind)>,
    failures: u32,
    problem: Option<Error>,
    /// The result of the last comparison of the log with the manifest.
    comparison: Comparison,
    /// The first missing or damaged object that a read has found.
    damage: Option<(Key, Error)>,
}

#[derive(Default)]
struct StepRequest {
    is_wanted: bool,
    is_queued: bool,
}

impl Entry {
    fn request_mut(&mut self, kind: StepKind) -> &mut StepRequest {
        match kind {
            StepKind::Quick => &mut self.quick,
            StepKind::Upload => &mut self.upload,
        }
    }

    fn queue(&mut self, key: TopicPartition, out: &mut QueuedSteps) {
        for kind in [StepKind::Quick, StepKind::Upload] {
            let (is_running, request) = (self.is_running, self.request_mut(kind));
            if request.is_wanted && !request.is_queued && !is_running {
                request.is_queued = true;
                out.push((key, kind));
            }
        }
    }

    fn request_step(&mut self, key: TopicPartition, kind: StepKind, out: &mut QueuedSteps) {
        self.request_mut(kind).is_wanted = true;
        self.queue(key, out);
    }

    fn step_ended(
        &mut self,
        kind: StepKind,
        outcome: Outcome,
        now_ms: u64,
        settings: &BrokerConfig,
    ) -> Option<ProblemChange> {
        let after = |pause_ms: u64, kind| Some((now_ms.saturating_add(pause_ms), kind));
        match outcome {
            Outcome::NotReady => {
                self.due = after(backoff_ms(settings, 1), StepKind::Quick);
                None
            }
            Outcome::Behind(error) => {
                self.due = after(settings.remote_task_interval_ms, StepKind::Quick);
                (self.comparison, self.upload.is_wanted) = (Comparison::Behind, false);
                let before = self.problem.replace(error.clone());
                before
                    .is_none_or(|known| known.kind != error.kind)
                    .then_some(ProblemChange::Began(error))
            }
            Outcome::Outdated(error) => {
                self.due = after(settings.remote_task_interval_ms, StepKind::Quick);
                (self.comparison, self.upload.is_wanted) = (Comparison::Pending, false);
                self.problem = Some(error);
                None
            }
            Outcome::Done { has_more, has_uploaded } => {
                self.due = after(settings.remote_task_interval_ms, StepKind::Upload);
                self.comparison = Comparison::Done;
                self.problem.take_if(|known| known.kind == ErrorKind::Outdated);
                if has_more {
                    self.request_mut(kind).is_wanted = true;
                } else if kind == StepKind::Quick {
                    self.upload.is_wanted = true;
                }
                // Do not reset the failure count after a step that only prepared for uploads, such as taking ownership
                // of the manifest. Such steps can succeed between failing uploads, so the backoff would never grow.
                if kind == StepKind::Quick || (has_more && !has_uploaded) {
                    return None;
                }
                self.failures = 0;
                self.problem.take().map(|error| ProblemChange::Ended(error.kind))
            }
            Outcome::Failed(error) => {
                self.failures = self.failures.saturating_add(1);
                self.due = after(backoff_ms(settings, self.failures), StepKind::Quick);
                self.upload.is_wanted = false;
                // A missing or damaged manifest must not hold up the other partitions.
                if !matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Fenced) {
                    self.comparison = Comparison::Done;
                }
                if error.kind == ErrorKind::Fenced {
                    self.uploader = None;
                }
                // Do not report a first `Fenced` or `Conflict` error, because any leader change may cause one.
                if matches!(error.kind, ErrorKind::Fenced | ErrorKind::Conflict)
                    && self.failures == 1
                {
                    return None;
                }
                let before = self.problem.replace(error.clone());
                before
                    .is_none_or(|known| known.kind != error.kind)
                    .then_some(ProblemChange::Began(error))
            }
        }
    }
}

impl Schedule {
    /// Sets the complete list of tiered partitions that this broker leads.
    pub fn set_leaderships(
        &mut self,
        leads: BTreeMap<TopicPartition, TierLeadership>,
        out: &mut QueuedSteps,
    ) {
        self.entries.retain(|key, entry| {
            if !leads.contains_key(key) {
                entry.lead = None;
            }
            entry.lead.is_some() || entry.is_running
        });
        for (key, lead) in leads {
            let entry = self.entries.entry(key).or_default();
            if entry.lead.as_ref() != Some(&lead) {
                *entry =
                    Entry { lead: Some(lead), is_running: entry.is_running, ..Entry::default() };
                entry.request_step(key, StepKind::Quick, out);
            }
        }
    }

    pub fn wake(&mut self, key: TopicPartition, out: &mut QueuedSteps) {
        if let Some(entry) = self.entries.get_mut(&key) {
            entry.request_step(key, StepKind::Quick, out);
        }
    }

    pub fn tick(&mut self, now_ms: u64, out: &mut QueuedSteps) {
        for (&key, entry) in &mut self.entries {
            if let Some((_, kind)) = entry.due.take_if(|(at_ms, _)| *at_ms <= now_ms) {
                entry.request_step(key, kind, out);
            }
        }
    }

    /// Keeps uploader steps from starting until [`Schedule::resume`] is called.
    pub fn pause(&mut self) {
        self.is_open = false;
    }

    /// Resumes scheduling once the object store is available. Every partition's uploader gets a step soon, even if it
    /// is backing off.
    pub fn resume(&mut self, out: &mut QueuedSteps) {
        self.is_open = true;
        for (&key, entry) in &mut self.entries {
            entry.request_step(key, StepKind::Quick, out);
        }
    }

    /// Starts a queued step on a free thread. If this returns a `RunningStep`, [`Schedule::end`] must follow.
    pub fn begin(&mut self, key: TopicPartition, kind: StepKind) -> Option<RunningStep> {
        let entry = self.entries.get_mut(&key)?;
        entry.request_mut(kind).is_queued = false;
        if !self.is_open
            || entry.is_running
            || !std::mem::take(&mut entry.request_mut(kind).is_wanted)
        {
            return None;
        }
        let lead = entry.lead.clone()?;
        (entry.is_running, entry.due) = (true, None);
        Some(RunningStep { key, kind, lead, uploader: entry.uploader.take() })
    }

    pub fn end(
        &mut self,
        running: RunningStep,
        outcome: Outcome,
        now_ms: u64,
        settings: &BrokerConfig,
        out: &mut QueuedSteps,
    ) -> Option<ProblemChange> {
        let (entry, mut change) = (self.entries.get_mut(&running.key)?, None);
        entry.is_running = false;
        if entry.lead.is_none() {
            self.entries.remove(&running.key);
            return None;
        }
        if entry.lead.as_ref() == Some(&running.lead) {
            entry.uploader = running.uploader;
            change = entry.step_ended(running.kind, outcome, now_ms, settings);
        }
        entry.queue(running.key, out);
        change
    }

    pub fn leads(&self, key: TopicPartition, lead: &TierLeadership) -> bool {
        self.entries.get(&key).is_some_and(|entry| entry.lead.as_ref() == Some(lead))
    }

    /// The result of comparing a partition's log with its manifest in the leader epoch of `lead`.
    pub fn comparison(&self, key: TopicPartition, lead: &TierLeadership) -> Comparison {
        let entry = self.entries.get(&key).filter(|entry| entry.lead.as_ref() == Some(lead));
        entry.map_or(Comparison::Pending, |entry| entry.comparison)
    }

    /// Whether any log is behind its manifest.
    pub fn has_log_behind(&self) -> bool {
        self.entries.values().any(|entry| entry.comparison == Comparison::Behind)
    }

    pub fn problem_of(&self, key: TopicPartition) -> Option<&Error> {
        let entry = self.entries.get(&key)?;
        entry.problem.as_ref().or(entry.damage.as_ref().map(|(_, error)| error))
    }

    /// Records the result of reading a remote object: `damage` is the error if it is missing or corrupt, and `None` if
    /// it is intact. Returns true if this is damage and the partition had none on record.
    pub fn record_read(
        &mut self,
        key: TopicPartition,
        object: &Key,
        damage: Option<&Error>,
    ) -> bool {
        let Some(entry) = self.entries.get_mut(&key) else { return false };
        match damage {
            Some(error) if entry.damage.is_none() => {
                entry.damage = Some((object.clone(), error.clone()));
                return true;
            }
            Some(_) => {}
            None => drop(entry.damage.take_if(|(known, _)| *known == *object)),
        }
        false
    }

    /// Clears the partition's report of a missing or damaged object, if `manifest` no longer lists that object.
    pub fn record_manifest(&mut self, key: TopicPartition, manifest: &Manifest) {
        if let Some(entry) = self.entries.get_mut(&key) {
            entry.damage.take_if(|(object, _)| !object.is_in(manifest));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::StepKind::{Quick, Upload};
    use super::*;
    use headwater_metadata::config::{Layers, ServerConfig};
    use headwater_tier::RemoteLocation;
    use headwater_types::{LeaderEpoch, PartitionIndex, Uuid};

    const KEY: TopicPartition =
        TopicPartition { topic: Uuid([1; 16]), partition: PartitionIndex(0) };
    const IDLE: Outcome = Outcome::Done { has_more: false, has_uploaded: false };

    /// The kinds of the steps that `call` queues.
    fn queued_kinds(call: impl FnOnce(&mut QueuedSteps)) -> Vec<StepKind> {
        let mut out = QueuedSteps::new();
        call(&mut out);
        out.into_iter().map(|(_, kind)| kind).collect()
    }

    fn lead(schedule: &mut Schedule, epoch: i32) -> Vec<StepKind> {
        let location =
            RemoteLocation { topic: "t".into(), tier_id: Uuid([2; 16]), partition: KEY.partition };
        let lead = TierLeadership { location, leader_epoch: LeaderEpoch(epoch) };
        queued_kinds(|out| schedule.set_leaderships([(KEY, lead)].into(), out))
    }

    /// Calls `Schedule::end` at time 0 with the default settings. Returns the kinds of the newly queued steps, and any
    /// change in the reported problem.
    fn end(
        schedule: &mut Schedule,
        running: RunningStep,
        outcome: Outcome,
    ) -> (Vec<StepKind>, Option<ProblemChange>) {
        let server = ServerConfig::builder().build().unwrap();
        let (settings, mut change) = (BrokerConfig::resolve(Layers::at_start(&server)), None);
        let queued = queued_kinds(|out| change = schedule.end(running, outcome, 0, &settings, out));
        (queued, change)
    }

    fn step(
        schedule: &mut Schedule,
        kind: StepKind,
        outcome: Outcome,
    ) -> (Vec<StepKind>, Option<ProblemChange>) {
        let running = schedule.begin(KEY, kind).unwrap();
        end(schedule, running, outcome)
    }

    /// A schedule whose partition has taken ownership of its manifest, and has an upload step queued.
    fn claimed() -> Schedule {
        let mut schedule = Schedule::default();
        assert_eq!(lead(&mut schedule, 0), [Quick]);
        assert!(schedule.begin(KEY, Quick).is_none(), "the store is not checked yet");
        assert_eq!(queued_kinds(|out| schedule.resume(out)), [Quick]);
        assert_eq!(step(&mut schedule, Quick, IDLE).0, [Upload]);
        schedule
    }

    #[test]
    fn a_quick_step_overtakes_a_queued_upload_but_not_a_running_one() {
        let mut schedule = claimed();
        assert_eq!(queued_kinds(|out| schedule.wake(KEY, out)), [Quick]);
        let quick = schedule.begin(KEY, Quick).unwrap();
        assert!(schedule.begin(KEY, Upload).is_none());
        assert_eq!(end(&mut schedule, quick, IDLE).0, [Upload]);

        let upload = schedule.begin(KEY, Upload).unwrap();
        assert_eq!(queued_kinds(|out| schedule.wake(KEY, out)), []);
        assert_eq!(end(&mut schedule, upload, IDLE).0, [Quick]);
    }

    #[test]
    fn an_idle_partition_waits_for_the_interval() {
        let mut schedule = claimed();
        assert_eq!(step(&mut schedule, Upload, IDLE).0, []);
        assert_eq!(queued_kinds(|out| schedule.tick(29_999, out)), []);
        assert_eq!(queued_kinds(|out| schedule.tick(30_000, out)), [Upload]);
    }

    #[test]
    fn failed_uploads_back_off_although_their_claims_succeed() {
        let (mut schedule, error) = (claimed(), Error::new(ErrorKind::Local, "unreadable"));
        for (pause_ms, change) in [(500, Some(ProblemChange::Began(error.clone()))), (1_000, None)]
        {
            assert_eq!(
                step(&mut schedule, Upload, Outcome::Failed(error.clone())),
                (vec![], change)
            );
            assert_eq!(queued_kinds(|out| schedule.tick(pause_ms - 1, out)), []);
            assert_eq!(queued_kinds(|out| schedule.tick(pause_ms, out)), [Quick]);
            assert_eq!(step(&mut schedule, Quick, IDLE), (vec![Upload], None));
            assert_eq!(schedule.problem_of(KEY), Some(&error));
        }
        let uploaded = Outcome::Done { has_more: true, has_uploaded: true };
        let ended = Some(ProblemChange::Ended(ErrorKind::Local));
        assert_eq!(step(&mut schedule, Upload, uploaded), (vec![Upload], ended));
    }

    #[test]
    fn a_new_epoch_waits_for_the_old_step_and_ignores_its_outcome() {
        let mut schedule = claimed();
        let old = schedule.begin(KEY, Upload).unwrap();
        assert_eq!(lead(&mut schedule, 1), []);
        assert!(!schedule.leads(KEY, &old.lead));
        let failed = Outcome::Failed(Error::new(ErrorKind::Damaged, "old"));
        assert_eq!(end(&mut schedule, old, failed), (vec![Quick], None));

        let last = schedule.begin(KEY, Quick).unwrap();
        assert_eq!(queued_kinds(|out| schedule.set_leaderships(BTreeMap::new(), out)), []);
        assert_eq!(end(&mut schedule, last, IDLE).0, []);
        assert!(schedule.entries.is_empty());
    }
}
