//! Tests tiered storage under faults. It replays a seeded workload of three replicas, injecting each kind of fault at
//! each store call in turn. Backups are taken throughout, also between the two writes of a renewal, and then started.

use super::log::Log;
use super::memory::{HookedStore, MemoryStore, Outcome};
use super::metadata::MemoryMetadata;
use super::{CLUSTER, Leader, assert_no_orphans, new_store, read_all, test_location};
use crate::decide::move_start;
use crate::error::if_found;
use crate::{AbortedTxn, ErrorKind, Index, check_current, delete_topic, load, renew};
use headwater_types::{LeaderEpoch, Offset, ProducerId, SplitMix64};
use std::sync::Arc;

const ROUNDS: usize = 12;

/// Retention keeps this many offsets.
const RETAINED: i64 = 30;

/// A transaction spans this many offsets.
const TRANSACTION: i64 = 6;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Error(Outcome),
    /// The leader crashes right after the object store call.
    Crash,
    /// The leader freezes just before the object store call, and resumes after another leader has taken over.
    Freeze,
}

/// A copy of the metadata and of the leader's log.
struct Backup {
    metadata: MemoryMetadata,
    log: Log,
    epoch: i32,
}

struct Cluster {
    metadata: Arc<MemoryMetadata>,
    backups: Vec<Backup>,
    /// The number of backups that were taken before the last successful renewal began.
    outdated: usize,
    random: SplitMix64,
    logs: Vec<Log>,
    /// The current leader, whose log is `logs[epoch % 3]`. It is `None` while that leader runs a step.
    leader: Option<Leader>,
    epoch: i32,
    deposed: Vec<Leader>,
    /// The highest log start offset that DeleteRecords or retention has allowed.
    allowed_start: i64,
    calls: usize,
    fault: (usize, Fault),
}

impl Cluster {
    fn new(seed: u64, fault: (usize, Fault)) -> Self {
        let mut log = Log::new();
        log.unstable = TRANSACTION - 2;
        log.local.retention.ms = Some(RETAINED as u64 * 10);
        log.local.local_retention.ms = Some(60);
        let mut cluster = Self {
            metadata: Arc::new(MemoryMetadata::of(CLUSTER)),
            backups: Vec::new(),
            outdated: 0,
            random: SplitMix64::new(seed),
            logs: vec![log; 3],
            leader: None,
            epoch: 0,
            deposed: Vec::new(),
            allowed_start: 0,
            calls: 0,
            fault,
        };
        cluster.elect();
        cluster
    }

    fn end(&self) -> i64 {
        self.logs[0].local.end.0
    }

    fn elect(&mut self) {
        self.epoch += 1;
        for log in &mut self.logs {
            log.begin(self.epoch);
        }
        let leader =
            Leader { metadata: Arc::clone(&self.metadata), ..Leader::new(self.epoch, Log::new()) };
        self.deposed.extend(self.leader.replace(leader));
    }

    fn produce(&mut self) {
        for _ in 0..3 {
            let (end, aborts) = (self.end() + 2, self.random.draw().is_multiple_of(3));
            let (first, last) = (Offset((end - TRANSACTION).max(0)), Offset(end - 1));
            for log in &mut self.logs {
                log.append(b"value");
                log.aborted.extend(aborts.then_some(AbortedTxn {
                    producer: ProducerId(end),
                    first,
                    last,
                }));
                if self.random.draw().is_multiple_of(3) {
                    log.roll();
                }
            }
        }
        self.allowed_start = self.allowed_start.max(self.end() - RETAINED);
    }

    fn delete_records(&mut self) {
        let start = (self.end() - (self.random.draw() % 24) as i64).max(0);
        self.allowed_start = self.allowed_start.max(start);
        for log in &mut self.logs {
            log.local.requested_start = log.local.requested_start.max(Offset(start));
        }
    }

    fn back_up(&mut self) {
        let log = self.logs[self.epoch as usize % 3].clone();
        self.backups.push(Backup { metadata: self.metadata.backup(), log, epoch: self.epoch });
    }

    /// Renews the generation, and takes a backup before each store call of that.
    fn renew(&mut self, store: &MemoryStore) {
        self.back_up();
        let (metadata, before) = (Arc::clone(&self.metadata), self.backups.len());
        let hooked = HookedStore::new(store, || {
            self.calls += 1;
            self.back_up();
            match self.fault.1 {
                _ if self.calls != self.fault.0 => Outcome::Succeeds,
                Fault::Error(outcome) => outcome,
                Fault::Crash => Outcome::FailsAfterEffect,
                Fault::Freeze => {
                    renew(store, &*metadata, metadata.generation()).unwrap();
                    Outcome::Succeeds
                }
            }
        });
        let renewed = renew(&hooked, &*metadata, metadata.generation());
        drop(hooked);
        match renewed {
            Ok(_) => self.outdated = before,
            Err(error) => assert_eq!(error.kind, ErrorKind::Unavailable, "{error}"),
        }
    }

    /// Starts a backup beside the cluster, with a leader that wants to delete everything. An outdated one must change
    /// nothing. A later one may pass as a restart, but must leave a manifest alone that is ahead of its log.
    fn start_backup(&self, store: &MemoryStore, number: usize) {
        let (Backup { metadata, log, epoch }, fault) = (&self.backups[number], self.fault);
        let (before, is_outdated) = (store.snapshot(), number < self.outdated);
        let manifest = if_found(load(store, &test_location())).unwrap();
        if !is_outdated && manifest.is_none_or(|manifest| manifest.end() <= log.local.end) {
            return;
        }
        let mut leader = Leader::new(epoch + 1, log.clone());
        (leader.metadata, leader.log.local.retention.bytes) =
            (Arc::new(metadata.backup()), Some(0));
        for _ in 0..3 {
            let kind = leader.step(store).unwrap_err().kind;
            assert_eq!(kind, ErrorKind::Outdated, "{fault:?}");
        }
        if is_outdated {
            let (guard, location) = (metadata.guard(store), test_location());
            assert_eq!(renew(store, metadata, u64::MAX).unwrap_err().kind, ErrorKind::Outdated);
            let _ = delete_topic(&guard, &location.topic, location.tier_id, usize::MAX);
        }
        assert!(store.snapshot() == before, "{fault:?}");
    }

    /// Runs one step of the current leader's uploader. Returns whether there is more to do.
    fn step(&mut self, store: &MemoryStore) -> bool {
        let (mut leader, epoch) = (self.leader.take().unwrap(), self.epoch);
        let replica = epoch as usize % 3;
        (leader.log, leader.now_ms) = (self.logs[replica].clone(), self.end() * 10);
        let mut is_dead = false;
        let hooked = HookedStore::new(store, || {
            self.calls += 1;
            match self.fault.1 {
                _ if is_dead => Outcome::FailsWithoutEffect,
                _ if self.calls != self.fault.0 => Outcome::Succeeds,
                Fault::Error(outcome) => outcome,
                Fault::Crash => {
                    is_dead = true;
                    Outcome::FailsAfterEffect
                }
                Fault::Freeze => {
                    self.elect();
                    self.produce();
                    for _ in 0..4 {
                        self.step(store);
                    }
                    Outcome::Succeeds
                }
            }
        });
        let result = leader.step(&hooked);
        drop(hooked);

        // The step may have deleted local segments. Apply the new local log start offset to the leader, even if it was
        // deposed, and to one follower. The other follower lags.
        for (number, log) in self.logs.iter_mut().enumerate() {
            log.local.has_uploads |= leader.log.local.has_uploads;
            if number != (replica + 2) % 3 {
                log.local.start = log.local.start.max(leader.log.local.start);
            }
        }
        let start = result.as_ref().ok().and_then(|step| step.start_to_record);
        if let Some(start) = start.filter(|_| self.epoch == epoch) {
            self.logs
                .iter_mut()
                .for_each(|log| log.local.events.start = Some((start, LeaderEpoch(epoch))));
        }
        if is_dead {
            self.elect();
        } else if self.epoch == epoch {
            self.leader = Some(leader);
        } else {
            self.deposed.push(leader);
        }
        match result {
            Ok(step) => step.has_more,
            Err(error) => {
                // Allow any error if the leader was deposed during the step, because its upload may have been deleted
                // as an orphan.
                let is_expected =
                    matches!(error.kind, ErrorKind::Conflict | ErrorKind::Unavailable);
                assert!(is_expected || self.epoch != epoch, "{error}");
                true
            }
        }
    }

    fn step_deposed(&mut self, store: &MemoryStore) {
        // Drop deposed leaders that are fenced, and those that never ran a step and so have no log.
        self.deposed.retain_mut(|leader| {
            let result = (leader.log.local.end.0 > 0).then(|| leader.step(store));
            result.is_some_and(|step| {
                step.err().is_none_or(|error| error.kind != ErrorKind::Outdated)
            })
        });
    }

    /// Asserts that each replica can serve every offset from the log start offset on.
    fn check(&self, store: &MemoryStore) {
        let (log, fault) = (&self.logs[0], self.fault);
        check_current(store, &*self.metadata).unwrap();
        let mut manifest = if_found(load(store, &test_location())).unwrap();
        if let Some((manifest, (start, _))) = manifest.as_mut().zip(log.local.events.start) {
            move_start(manifest, start.max(manifest.start));
        }
        let end = manifest.as_ref().map_or(0, |manifest| manifest.end().0);
        assert!(self.logs.iter().all(|log| log.local.start.0 <= end), "{fault:?}");
        let Some(manifest) = manifest else { return };
        assert!(manifest.start.0 <= self.allowed_start && manifest.cut.is_empty(), "{fault:?}");
        let read = read_all(store, &manifest).unwrap();
        assert_eq!(read, log.bytes(manifest.start.0, end), "{fault:?}");
        for segment in &manifest.segments {
            let index = Index::load(store, &test_location(), segment).unwrap();
            for offset in segment.base.0.max(manifest.start.0)..segment.end.0 {
                let aborted = index.aborted(Offset(offset)..Offset(offset + 1));
                assert_eq!(aborted, log.aborted_in(offset, offset + 1), "{fault:?}");
                let epoch = log.local.epochs.iter().rfind(|one| one.start.0 <= offset);
                assert_eq!(manifest.epoch_of(Offset(offset)), epoch.map(|one| one.epoch));
            }
        }
    }
}

/// Runs one random scenario, injecting the given fault at the given call. Returns the number of calls at which a fault
/// could be injected.
fn run(seed: u64, fault: (usize, Fault)) -> usize {
    let (store, mut cluster) = (new_store(), Cluster::new(seed, fault));
    for _ in 0..ROUNDS {
        cluster.produce();
        match cluster.random.draw() % 6 {
            3 | 4 => cluster.renew(&store),
            0 => cluster.delete_records(),
            1 | 2 => cluster.elect(),
            _ => {}
        }
        for _ in 0..4 {
            cluster.step_deposed(&store);
            cluster.step(&store);
        }
        store.apply_late_writes();
        if cluster.calls >= fault.0 {
            cluster.check(&store);
        }
        // The backups draw no numbers, so that each run of a seed makes the same calls.
        let number = (cluster.calls + fault.0) % cluster.backups.len().max(1);
        if number < cluster.backups.len() {
            cluster.start_backup(&store, number);
        }
    }
    let (calls, end) = (cluster.calls, cluster.end());
    // Finally elect a leader that runs without faults. It must upload everything and leave no orphaned object.
    (cluster.fault.0, cluster.leader) = (0, None);
    cluster.logs.iter_mut().for_each(Log::roll);
    cluster.produce();
    cluster.elect();
    assert!((0..200).any(|_| !cluster.step(&store)), "{fault:?}");
    cluster.check(&store);
    let manifest = load(&store, &test_location()).unwrap();
    assert!(manifest.end().0 >= end, "{fault:?}");
    assert_no_orphans(&store, &manifest);
    assert!(fault.0 > 0 || cluster.outdated > 0);
    (0..cluster.backups.len()).for_each(|number| cluster.start_backup(&store, number));
    calls
}

fn at_each_call(fault: Fault) {
    for seed in [1, 2] {
        let calls = run(seed, (0, fault));
        assert!(calls > 40, "{calls}");
        for call in 1..=calls {
            run(seed, (call, fault));
        }
    }
}

#[test]
fn a_crash_at_any_call_loses_nothing() {
    at_each_call(Fault::Crash);
}

#[test]
fn a_leader_that_was_frozen_in_any_call_does_no_harm() {
    at_each_call(Fault::Freeze);
}

#[test]
fn any_call_may_fail_with_any_outcome() {
    for outcome in [Outcome::FailsWithoutEffect, Outcome::FailsAfterEffect, Outcome::ActsLate] {
        at_each_call(Fault::Error(outcome));
    }
}
