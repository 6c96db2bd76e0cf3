//! Decides when each partition's uploader takes a step, and in which queue (lane). It has no threads and no clock.
//!
//! A partition takes one step at a time. It may be queued in both lanes at once, so claiming its manifest or advancing
//! its start offset does not wait behind other partitions' uploads.

use super::backoff_ms;
use super::reader::Key;
use headwater_metadata::config::BrokerConfig;
use headwater_node::internal::TierLead;
use headwater_tier::internal::{Error, ErrorKind, Manifest, Uploader};
use headwater_types::TopicPartition;
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// A step that uploads nothing.
    Quick,
    /// A step that may also upload.
    Upload,
}

/// Newly queued steps. The shell calls [`Schedule::begin`] once for each, when a thread of its lane is free.
pub(super) type Queued = Vec<(TopicPartition, Lane)>;

/// One running step of a partition's uploader.
pub(super) struct Turn {
    pub key: TopicPartition,
    pub lane: Lane,
    pub lead: TierLead,
    /// `None` at the first step of a leader epoch.
    pub uploader: Option<Uploader>,
}

pub(super) enum Outcome {
    /// The log is not open yet.
    NotReady,
    Done {
        has_more: bool,
        has_uploaded: bool,
    },
    Failed(Error),
}

/// A partition's tiering problem has begun or ended.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum News {
    Began(Error),
    Ended(ErrorKind),
}

#[derive(Default)]
pub(super) struct Schedule {
    entries: BTreeMap<TopicPartition, Entry>,
    /// Whether steps may begin.
    is_open: bool,
}

#[derive(Default)]
struct Entry {
    /// `None` if the leadership has ended during a step.
    lead: Option<TierLead>,
    uploader: Option<Uploader>,
    is_running: bool,
    quick: Wish,
    upload: Wish,
    due: Option<(u64, Lane)>,
    failures: u32,
    problem: Option<Error>,
    /// The first missing or damaged object that a read has found.
    damage: Option<(Key, Error)>,
}

#[derive(Default)]
struct Wish {
    is_wanted: bool,
    is_queued: bool,
}

impl Entry {
    fn wish(&mut self, lane: Lane) -> &mut Wish {
        match lane {
            Lane::Quick => &mut self.quick,
            Lane::Upload => &mut self.upload,
        }
    }

    fn queue(&mut self, key: TopicPartition, out: &mut Queued) {
        for lane in [Lane::Quick, Lane::Upload] {
            let (is_running, wish) = (self.is_running, self.wish(lane));
            if wish.is_wanted && !wish.is_queued && !is_running {
                wish.is_queued = true;
                out.push((key, lane));
            }
        }
    }

    fn want(&mut self, key: TopicPartition, lane: Lane, out: &mut Queued) {
        self.wish(lane).is_wanted = true;
        self.queue(key, out);
    }

    fn step_ended(
        &mut self,
        lane: Lane,
        outcome: Outcome,
        now_ms: u64,
        settings: &BrokerConfig,
    ) -> Option<News> {
        let after = |pause_ms: u64, lane| Some((now_ms.saturating_add(pause_ms), lane));
        match outcome {
            Outcome::NotReady => {
                self.due = after(backoff_ms(settings, 1), Lane::Quick);
                None
            }
            Outcome::Done { has_more, has_uploaded } => {
                self.due = after(settings.remote_task_interval_ms, Lane::Upload);
                if has_more {
                    self.wish(lane).is_wanted = true;
                } else if lane == Lane::Quick {
                    self.upload.is_wanted = true;
                }
                // Keep the failure count, because the manifest claim may succeed before every failing upload.
                if lane == Lane::Quick || (has_more && !has_uploaded) {
                    return None;
                }
                self.failures = 0;
                self.problem.take().map(|error| News::Ended(error.kind))
            }
            Outcome::Failed(error) => {
                self.failures = self.failures.saturating_add(1);
                self.due = after(backoff_ms(settings, self.failures), Lane::Quick);
                self.upload.is_wanted = false;
                if error.kind == ErrorKind::Fenced {
                    self.uploader = None;
                }
                // Do not report the first such error, because any leader change may cause one.
                if matches!(error.kind, ErrorKind::Fenced | ErrorKind::Conflict)
                    && self.failures == 1
                {
                    return None;
                }
                let before = self.problem.replace(error.clone());
                before.is_none_or(|known| known.kind != error.kind).then_some(News::Began(error))
            }
        }
    }
}

impl Schedule {
    /// Sets the complete list of tiered partitions that this broker leads.
    pub fn follow(&mut self, leads: BTreeMap<TopicPartition, TierLead>, out: &mut Queued) {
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
                entry.want(key, Lane::Quick, out);
            }
        }
    }

    pub fn attend(&mut self, key: TopicPartition, out: &mut Queued) {
        if let Some(entry) = self.entries.get_mut(&key) {
            entry.want(key, Lane::Quick, out);
        }
    }

    pub fn tick(&mut self, now_ms: u64, out: &mut Queued) {
        for (&key, entry) in &mut self.entries {
            if let Some((_, lane)) = entry.due.take_if(|(at_ms, _)| *at_ms <= now_ms) {
                entry.want(key, lane, out);
            }
        }
    }

    /// No step begins until [`Schedule::resume`].
    pub fn pause(&mut self) {
        self.is_open = false;
    }

    /// Resumes once the store works. Each partition takes a step soon, regardless of its backoff.
    pub fn resume(&mut self, out: &mut Queued) {
        self.is_open = true;
        for (&key, entry) in &mut self.entries {
            entry.want(key, Lane::Quick, out);
        }
    }

    /// Starts a queued step on a free thread. If this returns a `Turn`, [`Schedule::end`] must follow.
    pub fn begin(&mut self, key: TopicPartition, lane: Lane) -> Option<Turn> {
        let entry = self.entries.get_mut(&key)?;
        entry.wish(lane).is_queued = false;
        if !self.is_open || entry.is_running || !std::mem::take(&mut entry.wish(lane).is_wanted) {
            return None;
        }
        let lead = entry.lead.clone()?;
        (entry.is_running, entry.due) = (true, None);
        Some(Turn { key, lane, lead, uploader: entry.uploader.take() })
    }

    pub fn end(
        &mut self,
        turn: Turn,
        outcome: Outcome,
        now_ms: u64,
        settings: &BrokerConfig,
        out: &mut Queued,
    ) -> Option<News> {
        let (entry, mut news) = (self.entries.get_mut(&turn.key)?, None);
        entry.is_running = false;
        if entry.lead.is_none() {
            self.entries.remove(&turn.key);
            return None;
        }
        if entry.lead.as_ref() == Some(&turn.lead) {
            entry.uploader = turn.uploader;
            news = entry.step_ended(turn.lane, outcome, now_ms, settings);
        }
        entry.queue(turn.key, out);
        news
    }

    pub fn leads(&self, key: TopicPartition, lead: &TierLead) -> bool {
        self.entries.get(&key).is_some_and(|entry| entry.lead.as_ref() == Some(lead))
    }

    pub fn problem_of(&self, key: TopicPartition) -> Option<&Error> {
        let entry = self.entries.get(&key)?;
        entry.problem.as_ref().or(entry.damage.as_ref().map(|(_, error)| error))
    }

    /// Records that an object is missing or damaged, or with `None` that it is intact. Returns whether this is the
    /// partition's first damage.
    pub fn note_read(&mut self, key: TopicPartition, object: &Key, damage: Option<&Error>) -> bool {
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

    /// Forgets the damage of an object that the partition no longer has.
    pub fn note_manifest(&mut self, key: TopicPartition, manifest: &Manifest) {
        if let Some(entry) = self.entries.get_mut(&key) {
            entry.damage.take_if(|(object, _)| !object.is_in(manifest));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Lane::{Quick, Upload};
    use super::*;
    use headwater_metadata::config::{Layers, ServerConfig};
    use headwater_tier::internal::Place;
    use headwater_types::{LeaderEpoch, PartitionIndex, Uuid};

    const KEY: TopicPartition =
        TopicPartition { topic: Uuid([1; 16]), partition: PartitionIndex(0) };
    const IDLE: Outcome = Outcome::Done { has_more: false, has_uploaded: false };

    /// The lanes that a call has queued.
    fn lanes(call: impl FnOnce(&mut Queued)) -> Vec<Lane> {
        let mut out = Queued::new();
        call(&mut out);
        out.into_iter().map(|(_, lane)| lane).collect()
    }

    fn lead(schedule: &mut Schedule, epoch: i32) -> Vec<Lane> {
        let place = Place { topic: "t".into(), tier_id: Uuid([2; 16]), partition: KEY.partition };
        let lead = TierLead { place, leader_epoch: LeaderEpoch(epoch) };
        lanes(|out| schedule.follow([(KEY, lead)].into(), out))
    }

    /// Ends a step at the time 0, under the default settings.
    fn end(schedule: &mut Schedule, turn: Turn, outcome: Outcome) -> (Vec<Lane>, Option<News>) {
        let server = ServerConfig::builder().build().unwrap();
        let (settings, mut news) = (BrokerConfig::resolve(Layers::at_start(&server)), None);
        let queued = lanes(|out| news = schedule.end(turn, outcome, 0, &settings, out));
        (queued, news)
    }

    fn step(schedule: &mut Schedule, lane: Lane, outcome: Outcome) -> (Vec<Lane>, Option<News>) {
        let turn = schedule.begin(KEY, lane).unwrap();
        end(schedule, turn, outcome)
    }

    /// The partition has claimed its manifest, and waits in the lane for uploads.
    fn claimed() -> Schedule {
        let mut schedule = Schedule::default();
        assert_eq!(lead(&mut schedule, 0), [Quick]);
        assert!(schedule.begin(KEY, Quick).is_none(), "the store is not checked yet");
        assert_eq!(lanes(|out| schedule.resume(out)), [Quick]);
        assert_eq!(step(&mut schedule, Quick, IDLE).0, [Upload]);
        schedule
    }

    #[test]
    fn a_quick_step_overtakes_a_queued_upload_but_not_a_running_one() {
        let mut schedule = claimed();
        assert_eq!(lanes(|out| schedule.attend(KEY, out)), [Quick]);
        let quick = schedule.begin(KEY, Quick).unwrap();
        assert!(schedule.begin(KEY, Upload).is_none());
        assert_eq!(end(&mut schedule, quick, IDLE).0, [Upload]);

        let upload = schedule.begin(KEY, Upload).unwrap();
        assert_eq!(lanes(|out| schedule.attend(KEY, out)), []);
        assert_eq!(end(&mut schedule, upload, IDLE).0, [Quick]);
    }

    #[test]
    fn an_idle_partition_waits_for_the_interval() {
        let mut schedule = claimed();
        assert_eq!(step(&mut schedule, Upload, IDLE).0, []);
        assert_eq!(lanes(|out| schedule.tick(29_999, out)), []);
        assert_eq!(lanes(|out| schedule.tick(30_000, out)), [Upload]);
    }

    #[test]
    fn failed_uploads_back_off_although_their_claims_succeed() {
        let (mut schedule, error) = (claimed(), Error::new(ErrorKind::Local, "unreadable"));
        for (pause_ms, news) in [(500, Some(News::Began(error.clone()))), (1_000, None)] {
            assert_eq!(step(&mut schedule, Upload, Outcome::Failed(error.clone())), (vec![], news));
            assert_eq!(lanes(|out| schedule.tick(pause_ms - 1, out)), []);
            assert_eq!(lanes(|out| schedule.tick(pause_ms, out)), [Quick]);
            assert_eq!(step(&mut schedule, Quick, IDLE), (vec![Upload], None));
            assert_eq!(schedule.problem_of(KEY), Some(&error));
        }
        let uploaded = Outcome::Done { has_more: true, has_uploaded: true };
        let ended = Some(News::Ended(ErrorKind::Local));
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
        assert_eq!(lanes(|out| schedule.follow(BTreeMap::new(), out)), []);
        assert_eq!(end(&mut schedule, last, IDLE).0, []);
        assert!(schedule.entries.is_empty());
    }
}
