//! Decides when a broker checks the store and renews its generation, and which changes it may make there. It has no
//! threads and no clock.
//!
//! After its start a broker proves by a read that its cluster is current, and compares its logs with their manifests.
//! It may then delete. It may write once it has tested the store and renewed the generation, which outdates each backup.
//! It renews the generation again after changes and while it is idle, which outdates snapshots of running disks.

use super::backoff_ms;
use headwater_metadata::config::BrokerConfig;
use headwater_node::Ownership;
use headwater_tier::{Access, Error, ErrorKind};

/// The interval between checks of a working store, and also a check's timeout.
const CHECK_EVERY_MS: u64 = 60_000;
/// The longest time for which a starting broker refuses writes to a partition whose manifest it has not read.
const HOLD_MS_MAX: u64 = 10_000;
/// The longest wait for logs that do not open, before a broker begins to change the store.
const COMPARISON_MS_MAX: u64 = 60_000;
/// The bounds of a generation's age after a change of the store. Between them it is one task interval.
const CHANGED_AGE_MS: (u64, u64) = (200, 5_000);
/// The bounds of a generation's age without changes. Between them it is two task intervals.
const IDLE_AGE_MS: (u64, u64) = (1_000, CHECK_EVERY_MS);

/// The interval between checks while a broker cannot tell whether it is a copy.
const UNPROVEN_CHECK_EVERY_MS: u64 = 500;

/// The status of such a broker.
pub(super) const UNPROVEN: &str = "this broker has a new address or new disks, so it only reads the store until it \
                                   knows that no other copy of the cluster runs. That takes up to a minute, if \
                                   the store takes writes";

/// The progress of comparing a leader's logs with their manifests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Comparison {
    Done,
    #[default]
    Pending,
    /// A log is behind its manifest.
    Behind,
}

/// The cluster's state at a tick.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Cluster {
    /// Whether it has tiered topics, or remote data that awaits deletion.
    pub needs_store: bool,
    /// The recorded generation, or 0. It is `None` while a node is too old to read one.
    pub generation: Option<u64>,
}

#[derive(Default)]
pub(super) struct Health {
    /// `None` while the store is not known to be this cluster's.
    access: Option<Access>,
    problem: Option<Error>,
    failures: u32,
    due_ms: u64,
    running_since_ms: Option<u64>,
    first_check_ms: Option<u64>,
    /// The number of reads of `cluster.json` that have begun, and that of the latest one with a result.
    reads_begun: u64,
    latest_read: u64,
    is_verified: bool,
    /// When `access` became `Read`.
    readable_ms: u64,
    comparison: Comparison,
    /// Whether this broker cannot tell yet that it is no copy of the owner.
    is_unproven: bool,
    is_probed: bool,
    is_renewed: bool,
    cluster: Cluster,
    /// When this broker first saw the recorded generation.
    generation_ms: u64,
    /// Whether this broker has changed the store since then.
    has_changed: bool,
}

impl Health {
    pub fn access(&self) -> Option<Access> {
        self.access
    }

    pub fn ownership(&self) -> Ownership {
        match (self.access, self.is_verified) {
            (Some(Access::Outdated), _) => Ownership::Outdated,
            (_, true) => Ownership::Assumed,
            (_, false) => Ownership::Unverified,
        }
    }

    /// The error of the last check.
    pub fn failure(&self) -> Option<&Error> {
        self.problem.as_ref()
    }

    /// The reason why this broker does not use the store.
    pub fn problem(&self) -> Option<Error> {
        let text = "the store has records that this broker's logs lack, so it changes nothing there. If \
                    no other copy of this cluster runs, run `headwater tier resume`";
        let is_behind = self.access == Some(Access::Read) && self.comparison == Comparison::Behind;
        self.problem.clone().or_else(|| is_behind.then(|| Error::new(ErrorKind::Outdated, text)))
    }

    /// Sets the problem of a broker that has no store.
    pub fn set_problem(&mut self, problem: Option<Error>) {
        (self.problem, self.is_verified) = (problem, true);
    }

    /// Takes the cluster's state. `has_changed` says that this broker has changed the store since the last call.
    pub fn observe(&mut self, cluster: Cluster, has_changed: bool, now_ms: u64) {
        if cluster.generation != self.cluster.generation {
            (self.generation_ms, self.has_changed) = (now_ms, false);
            // The operator may have resumed the cluster through another broker.
            if matches!(self.access, None | Some(Access::Outdated)) {
                self.due_ms = 0;
            }
        }
        self.cluster = cluster;
        self.has_changed |= has_changed;
        self.is_verified |= self.first_check_ms.is_some_and(|ms| now_ms >= ms + HOLD_MS_MAX);
    }

    /// Takes the progress of the comparison. `progress` is called only while the broker waits for it.
    pub fn compare(&mut self, progress: impl FnOnce() -> Comparison, now_ms: u64) {
        if self.access != Some(Access::Read) || self.comparison == Comparison::Done {
            return;
        }
        self.comparison = match progress() {
            _ if !self.cluster.needs_store => Comparison::Done,
            Comparison::Pending if now_ms >= self.readable_ms + COMPARISON_MS_MAX => {
                Comparison::Done
            }
            other => other,
        };
        if self.comparison == Comparison::Done {
            (self.is_verified, self.due_ms) = (true, 0);
        }
    }

    /// Whether a check must start now. If so, [`Health::end_check`] must follow.
    pub fn begin_check(&mut self, now_ms: u64, settings: &BrokerConfig) -> bool {
        if let Some(since_ms) = self.running_since_ms {
            if now_ms >= since_ms + CHECK_EVERY_MS {
                self.running_since_ms = Some(now_ms);
                let text = "The store has not answered a check for a minute.";
                self.fail(Error::new(ErrorKind::Unavailable, text), now_ms, settings);
            }
            return false;
        }
        let is_working = self.access == Some(Access::Write) && self.problem.is_none();
        let is_due = now_ms >= self.due_ms || (is_working && self.wants_renewal(now_ms, settings));
        if is_due {
            self.running_since_ms = Some(now_ms);
            self.first_check_ms.get_or_insert(now_ms);
        }
        is_due
    }

    pub fn end_check(&mut self) {
        self.running_since_ms = None;
    }

    /// Returns the number of a new read of `cluster.json`.
    pub fn begin_read(&mut self) -> u64 {
        self.reads_begun += 1;
        self.reads_begun
    }

    /// Returns false if a later read has ended first. The result may then be from before a take-over.
    pub fn end_read(&mut self, number: u64) -> bool {
        self.latest_read = self.latest_read.max(number);
        self.latest_read == number
    }

    /// Takes the result of reading `cluster.json`.
    pub fn read(&mut self, result: Result<(), Error>, now_ms: u64, settings: &BrokerConfig) {
        let Err(error) = result else {
            if matches!(self.access, None | Some(Access::Outdated)) {
                (self.access, self.readable_ms) = (Some(Access::Read), now_ms);
                (self.comparison, self.is_probed, self.is_renewed) =
                    (Comparison::Pending, false, false);
            }
            if self.comparison != Comparison::Done {
                self.succeed(now_ms);
            }
            return;
        };
        match error.kind {
            ErrorKind::Outdated => self.access = Some(Access::Outdated),
            ErrorKind::Unavailable | ErrorKind::Conflict | ErrorKind::Fenced => {}
            _ => self.access = self.access.filter(|access| *access == Access::Outdated),
        }
        self.fail(error, now_ms, settings);
    }

    /// Takes whether this broker is known to be no copy of the owner, after a successful read.
    pub fn prove(&mut self, is_original: bool, now_ms: u64) {
        self.is_unproven = !is_original;
        if self.is_unproven {
            self.succeed(now_ms);
            self.due_ms = now_ms + UNPROVEN_CHECK_EVERY_MS;
        }
    }

    pub fn is_unproven(&self) -> bool {
        self.is_unproven && self.access == Some(Access::Read)
    }

    /// Whether the check goes on to write, after a successful read.
    pub fn may_write(&self) -> bool {
        self.comparison == Comparison::Done && !self.is_unproven
    }

    pub fn wants_probe(&self) -> bool {
        !self.is_probed
    }

    /// The generation that the store must exceed, if a renewal is due. `stored` is the one that it has.
    pub fn renewal(&self, stored: u64, now_ms: u64, settings: &BrokerConfig) -> Option<u64> {
        let recorded = self.cluster.generation?;
        match self.wants_renewal(now_ms, settings) {
            true => Some(recorded),
            false => (stored < recorded).then_some(stored),
        }
    }

    fn wants_renewal(&self, now_ms: u64, settings: &BrokerConfig) -> bool {
        let Cluster { needs_store, generation: Some(generation) } = self.cluster else {
            return false;
        };
        let interval_ms = settings.remote_task_interval_ms;
        let age_max_ms = match self.has_changed {
            true => interval_ms.clamp(CHANGED_AGE_MS.0, CHANGED_AGE_MS.1),
            false => interval_ms.saturating_mul(2).clamp(IDLE_AGE_MS.0, IDLE_AGE_MS.1),
        };
        match self.is_renewed {
            true => needs_store && now_ms >= self.generation_ms + age_max_ms,
            false => needs_store || generation > 0,
        }
    }

    pub fn probed(&mut self) {
        self.is_probed = true;
    }

    pub fn renewed(&mut self) {
        self.is_renewed = true;
    }

    /// Takes the result of the check's writes.
    pub fn wrote(&mut self, result: Result<(), Error>, now_ms: u64, settings: &BrokerConfig) {
        // A concurrent check has found meanwhile that the cluster is not current.
        if matches!(self.access, None | Some(Access::Outdated)) || !self.may_write() {
            return;
        }
        match result {
            Ok(()) => {
                self.access = Some(Access::Write);
                self.succeed(now_ms);
            }
            Err(error) if matches!(error.kind, ErrorKind::Outdated | ErrorKind::NotFound) => {
                self.read(Err(error), now_ms, settings);
            }
            Err(error) => {
                self.is_probed &= error.kind != ErrorKind::Misconfigured;
                if self.access != Some(Access::Write) || !self.is_probed {
                    self.access = Some(Access::Delete);
                }
                self.fail(error, now_ms, settings);
            }
        }
    }

    /// Schedules an early check.
    pub fn suspect(&mut self, now_ms: u64, settings: &BrokerConfig) {
        if self.problem.is_none() {
            self.due_ms = self.due_ms.min(now_ms.saturating_add(backoff_ms(settings, 1)));
        }
    }

    fn succeed(&mut self, now_ms: u64) {
        (self.problem, self.failures, self.due_ms) = (None, 0, now_ms + CHECK_EVERY_MS);
    }

    fn fail(&mut self, error: Error, now_ms: u64, settings: &BrokerConfig) {
        (self.problem, self.is_verified) = (Some(error), true);
        self.failures = self.failures.saturating_add(1);
        let pause_ms = backoff_ms(settings, self.failures).min(settings.remote_task_interval_ms);
        self.due_ms = now_ms.saturating_add(pause_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_metadata::config::{Layers, ServerConfig};

    #[test]
    fn a_read_is_stale_once_a_later_one_has_ended() {
        let mut health = Health::default();
        let [first, second, third] = [(); 3].map(|()| health.begin_read());
        assert_eq!([first, third, second].map(|read| health.end_read(read)), [true, true, false]);
    }

    fn settings() -> BrokerConfig {
        BrokerConfig::resolve(Layers::at_start(&ServerConfig::builder().build().unwrap()))
    }

    fn at(generation: u64) -> Cluster {
        Cluster { needs_store: true, generation: Some(generation) }
    }

    /// A broker that has started at generation 3, and has read the store.
    fn started() -> Health {
        let mut health = Health::default();
        health.observe(at(3), false, 0);
        assert!(health.begin_check(0, &settings()));
        health.read(Ok(()), 0, &settings());
        health.end_check();
        health
    }

    #[test]
    fn a_log_that_is_behind_keeps_a_starting_broker_from_all_changes() {
        let mut health = started();
        assert_eq!(health.ownership(), Ownership::Unverified);
        health.compare(|| Comparison::Behind, 2 * COMPARISON_MS_MAX);
        assert_eq!((health.access(), health.may_write()), (Some(Access::Read), false));
        assert_eq!(health.problem().unwrap().kind, ErrorKind::Outdated);
        health.compare(|| Comparison::Done, 0);
        assert!(health.may_write() && health.problem().is_none());
    }

    #[test]
    fn a_broker_only_deletes_until_it_has_renewed_the_generation() {
        let (mut health, settings) = (started(), settings());
        health.compare(|| Comparison::Done, 0);
        assert_eq!(health.renewal(3, 0, &settings), Some(3));
        health.wrote(Err(Error::new(ErrorKind::Unavailable, "full")), 0, &settings);
        assert_eq!(health.access(), Some(Access::Delete));
        health.probed();
        health.renewed();
        health.wrote(Ok(()), 0, &settings);
        assert_eq!(health.access(), Some(Access::Write));

        health.observe(at(4), false, 1_000);
        assert_eq!([60_999, 61_000].map(|ms| health.renewal(4, ms, &settings)), [None, Some(4)]);
        assert_eq!(health.renewal(3, 1_000, &settings), Some(3), "the write is pending");
        health.observe(at(4), true, 2_000);
        assert_eq!([5_999, 6_000].map(|ms| health.begin_check(ms, &settings)), [false, true]);
    }

    #[test]
    fn an_outage_does_not_make_an_older_copy_current() {
        let (mut health, settings) = (started(), settings());
        for kind in [ErrorKind::Outdated, ErrorKind::Unavailable, ErrorKind::Misconfigured] {
            health.read(Err(Error::new(kind, "no")), 0, &settings);
            assert_eq!(health.ownership(), Ownership::Outdated);
        }
    }
}
