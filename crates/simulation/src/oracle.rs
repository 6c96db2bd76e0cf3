//! The oracle observes a run from outside the brokers. It tracks every topic and record that clients have seen, the
//! clients' history, and the violations.

mod cluster;
mod time;

use crate::agenda::{MS, Micros};
use crate::claims::Claims;
use crate::client::jobs::Jobs;
use crate::client::{Ledger, RECORD_KEYS};
use crate::faults::Hazard;
use crate::invariants::{Invariants, KeptRecords, Observation};
use crate::network::MachineId;
use crate::progress::Progress;
use headwater_history::{End, History, Key, Operation, OperationId, Outcome, Process};
use headwater_metadata::image::Image;
use headwater_types::{EndOffset, Offset, TopicId, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Without faults, a response must arrive within this time of becoming due. The simulated disk and network are far
/// faster, even with a backlog.
const RESPONSE_TIME_MAX: Micros = 1_500 * MS;

/// The kinds of test topics. Each kind says how a topic may lose records, so that its clients know which losses to
/// expect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TopicKind {
    /// The topic never loses acknowledged records.
    Stable,
    /// The topic loses its oldest records to DeleteRecords requests.
    Trimmed,
    /// The topic loses its oldest records to `retention.bytes`.
    Aging,
    /// Compaction removes all but the newest record of each key.
    Compacted,
    /// The topic is deleted, and created again under the same name.
    Passing,
    /// The topic may lose records: its only copy may be damaged, or discarded in an unclean election.
    Victim,
    /// The topic takes the broker's retention, and loses records only by their age.
    Expiring,
}

impl TopicKind {
    /// The kinds that every ordinary run has.
    pub const COMMON: [Self; 6] =
        [Self::Stable, Self::Trimmed, Self::Aging, Self::Compacted, Self::Passing, Self::Victim];

    /// The name prefix of topics of this kind.
    pub fn prefix(self) -> &'static str {
        match self {
            Self::Stable => "stable",
            Self::Trimmed => "trimmed",
            Self::Aging => "aging",
            Self::Compacted => "compacted",
            Self::Passing => "passing",
            Self::Victim => "victim",
            Self::Expiring => "expiring",
        }
    }

    /// Whether retention advances the log start offset of topics of this kind.
    pub fn has_retention(self) -> bool {
        matches!(self, Self::Aging | Self::Expiring)
    }

    /// Whether topics of this kind never advance their log start offset.
    pub fn keeps_its_front(self) -> bool {
        matches!(self, Self::Stable | Self::Compacted)
    }

    /// Parses the kind from a topic name such as `stable-0`. Returns `None` for other names, such as those of a user
    /// program's topics.
    pub fn of(name: &str) -> Option<Self> {
        let (prefix, _) =
            name.split_once('-').filter(|(_, number)| number.parse::<u32>().is_ok())?;
        Self::COMMON.into_iter().chain([Self::Expiring]).find(|kind| kind.prefix() == prefix)
    }
}

/// A topic that exists, as far as clients know.
#[derive(Clone, Debug)]
pub struct Topic {
    /// The topic name.
    pub name: String,
    /// The topic id.
    pub id: TopicId,
    /// The topic's partition count.
    pub partitions: i32,
    /// The topic's kind, which determines how it may lose records.
    pub kind: TopicKind,
}

/// One partition of one incarnation of a topic.
#[derive(Clone, Debug)]
pub struct Partition {
    /// The partition's key in the history.
    pub key: Key,
    /// The topic's name.
    pub topic: String,
    /// The topic's id.
    pub id: TopicId,
    /// The partition index.
    pub index: i32,
    /// The topic's kind, which determines how the partition may lose records.
    pub kind: TopicKind,
}

/// A violation of a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// When it was seen.
    pub at: Micros,
    /// Which rule was broken.
    pub rule: &'static str,
    /// A description of the violation.
    pub what: String,
}

/// The totals of the simulated clients' operations and records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The number of client operations: batches sent, fetches, and changes to topics and configs.
    pub operations: u64,
    /// The number of acknowledged records.
    pub acknowledged: u64,
    /// The number of records read, including repeated reads.
    pub read: u64,
    /// The number of acknowledged offset commits.
    pub committed: u64,
}

/// Observes a run from outside the brokers, and collects violations.
#[derive(Default)]
pub struct Oracle {
    /// How many machines there are.
    machines: usize,
    /// The newest metadata image applied by any machine of a multi-node cluster.
    image: Option<Arc<Image>>,
    /// The class of faults that the cluster's topics are configured to survive.
    hazard: Option<Hazard>,
    /// The highest high watermark that any replica of a partition has known.
    high_watermarks: BTreeMap<TopicPartition, EndOffset>,
    /// Topics for which the metadata has ever set a cleanup policy.
    with_policy: BTreeSet<TopicId>,
    /// The value of `unclean.leader.election.enable` in the brokers' settings.
    unclean_by_default: Option<String>,
    /// Whether a user's program has asked for an unclean election.
    is_unclean_requested: bool,
    /// Partitions that have had an unclean election.
    unclean: BTreeSet<TopicPartition>,
    /// Partitions whose only good copy may have flipped bits.
    flipped: BTreeSet<Key>,
    /// The topics of the partitions in `flipped`.
    flipped_topics: BTreeSet<TopicId>,
    /// The metadata log offset up to which each machine has applied records.
    applied: BTreeMap<MachineId, EndOffset>,
    /// The metadata images that each machine has applied, oldest first, each with the time when it was first applied.
    image_history: BTreeMap<MachineId, Vec<(Micros, Arc<Image>)>>,
    history: History,
    topics: BTreeMap<String, Topic>,
    gone: BTreeSet<TopicId>,
    /// The topics whose deletion was confirmed. `deleting` has the unconfirmed deletions, by name.
    deleted: BTreeSet<TopicId>,
    deleting: BTreeMap<String, TopicId>,
    /// For each partition, the end offsets acknowledged to producers, in order and with their times.
    acknowledged: BTreeMap<Key, Vec<(i64, Micros)>>,
    partitions: BTreeMap<(TopicId, i32), Partition>,
    next_value: u64,
    committed: BTreeMap<Key, i64>,
    /// The highest acknowledged offset commit of each group and partition.
    group_offsets: BTreeMap<(String, Key), i64>,
    /// The records that group members have processed, by group and partition.
    processed: BTreeMap<(String, Key), Progress>,
    claims: Claims,
    ledger: Ledger,
    jobs: Jobs,
    /// How often each kind of event occurred, keyed by the name that the report shows.
    counts: BTreeMap<&'static str, u64>,
    /// Whether a fault has made any machine's wall clock jump.
    clocks_differ: bool,
    /// When the coordinator of each `__transaction_state` partition last changed.
    coordinator_moved_at: BTreeMap<i32, Micros>,
    /// The last time that a transaction coordinator moved to another broker while the machines' wall clocks were
    /// skewed.
    skewed_move_at: Option<Micros>,
    times: time::Times,
    lossy: BTreeSet<Key>,
    invariants: Invariants,
    program_records: KeptRecords,
    violations: Vec<Violation>,
    tally: Tally,
    now: Micros,
    /// Until this time a fault or its effects may delay responses.
    disrupted_until: Micros,
    /// Until this time a fault may delay requests even in a cluster that has otherwise recovered.
    delay_until: Micros,
    /// The time at which each available machine became part of a healthy majority. Used only while a minority of the
    /// machines is unavailable.
    settled: BTreeMap<MachineId, Micros>,
}

impl Oracle {
    /// The oracle for a run with `machines` machines.
    pub fn new(machines: usize) -> Self {
        Self { machines, ..Self::default() }
    }

    /// How many machines there are.
    pub fn machines(&self) -> usize {
        self.machines.max(1)
    }

    /// Whether the run has several machines. If so, a broker's metadata may be stale, so clients must retry such
    /// responses.
    pub fn is_cluster(&self) -> bool {
        self.machines > 1
    }

    /// Sets the current time.
    pub fn set_now(&mut self, now: Micros) {
        self.now = now;
    }

    /// The existing topics, sorted by name.
    pub fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.topics.values()
    }

    /// Looks up an existing topic.
    pub fn topic(&self, name: &str) -> Option<&Topic> {
        self.topics.get(name)
    }

    /// Whether a topic was deleted, or may have been.
    pub fn is_gone(&self, id: TopicId) -> bool {
        self.gone.contains(&id)
    }

    /// Records a topic that a client saw in a response.
    pub fn topic_seen(&mut self, name: &str, id: TopicId, partitions: i32) {
        let Some(kind) = TopicKind::of(name) else { return };
        if self.is_gone(id) {
            return;
        }
        for index in 0..partitions {
            let key = Key(u32::try_from(self.partitions.len()).unwrap_or(u32::MAX));
            let of_topic = || Partition { key, topic: name.to_owned(), id, index, kind };
            if self.partitions.contains_key(&(id, index)) {
                continue;
            }
            self.partitions.insert((id, index), of_topic());
            match kind {
                TopicKind::Compacted => self.history.compacted(key, RECORD_KEYS),
                _ => self.history.contiguous(key),
            }
        }
        let topic = Topic { name: name.to_owned(), id, partitions, kind };
        match self.topics.get_mut(name) {
            Some(known) if known.id == id => known.partitions = known.partitions.max(partitions),
            _ => {
                self.topics.insert(name.to_owned(), topic);
            }
        }
    }

    /// Records that a topic's deletion was requested. From now on it may be gone.
    pub fn topic_deleting(&mut self, name: &str) {
        let Some(topic) = self.topics.remove(name) else { return };
        self.gone.insert(topic.id);
        self.deleting.insert(name.to_owned(), topic.id);
        let of_topic = (topic.id, 0)..=(topic.id, i32::MAX);
        let keys: Vec<Key> =
            self.partitions.range(of_topic).map(|(_, partition)| partition.key).collect();
        for key in keys {
            self.history.deleted_below(key, Offset(i64::MAX));
        }
    }

    /// The id of a topic whose deletion was asked for and not confirmed.
    pub fn deleting(&self, name: &str) -> Option<TopicId> {
        self.deleting.get(name).copied()
    }

    /// Records that a topic's deletion was confirmed.
    pub fn topic_deleted(&mut self, name: &str) {
        self.deleted.extend(self.deleting.remove(name));
    }

    /// Whether a topic's deletion was confirmed.
    pub fn is_deleted(&self, id: TopicId) -> bool {
        self.deleted.contains(&id)
    }

    /// Records that a producer has received acknowledgements for this partition up to, but not including, the offset
    /// `before`.
    pub fn record_acknowledged(&mut self, key: Key, before: i64) {
        let told = self.acknowledged.entry(key).or_default();
        if told.last().is_none_or(|(known, _)| *known < before) {
            told.push((before, self.now));
        }
    }

    /// The offset after the last record of this partition that was acknowledged to a producer, or 0 if there is none.
    pub fn acknowledged_before(&self, key: Key) -> i64 {
        self.acknowledged.get(&key).and_then(|told| told.last()).map_or(0, |(before, _)| *before)
    }

    /// When a record was acknowledged to a producer, if it was.
    pub fn acknowledged_at(&self, key: Key, offset: i64) -> Option<Micros> {
        let told = self.acknowledged.get(&key)?;
        told.get(told.partition_point(|(before, _)| *before <= offset)).map(|(_, at)| *at)
    }

    /// Notes that the partition's records before offset `below` may be deleted from now on.
    pub fn trimmed(&mut self, key: Key, below: i64) {
        self.check_expired(key, below);
        self.history.deleted_below(key, Offset(below));
    }

    /// Records that a partition's only copy was damaged. From now on only its records' content is checked, because
    /// damage at the log end looks like a torn write and offsets may be reused.
    pub fn damaged(&mut self, key: Key) {
        self.flipped.insert(key);
        let partition = self.partitions.values().find(|partition| partition.key == key);
        self.flipped_topics.extend(partition.map(|partition| partition.id));
        self.allow_loss(key);
    }

    /// Stops treating lost records in this partition as a violation.
    fn allow_loss(&mut self, key: Key) {
        self.history.damaged(key, Offset(0));
        self.lossy.insert(key);
        self.invariants.forget(key);
    }

    /// Whether a partition may legitimately have lost records, because its only copy was damaged or it had an unclean
    /// election.
    pub fn is_rotten(&self, key: Key) -> bool {
        self.lossy.contains(&key)
    }

    /// Whether injected bit flips may have corrupted a partition's only intact replica.
    pub fn is_flipped(&self, key: Key) -> bool {
        self.flipped.contains(&key)
    }

    /// Whether a topic has a partition whose only copy was damaged.
    pub fn has_rotten(&self, id: TopicId) -> bool {
        self.flipped_topics.contains(&id)
    }

    /// Looks up a partition by topic id and index.
    pub fn partition(&self, id: TopicId, index: i32) -> Option<&Partition> {
        self.partitions.get(&(id, index))
    }

    /// The `topic-partition` name of a key in the history.
    pub fn describe(&self, key: Key) -> String {
        let partition = self.partitions.values().find(|partition| partition.key == key);
        partition.map_or_else(String::new, |partition| {
            format!("{}-{}", partition.topic, partition.index)
        })
    }

    /// All partitions of the existing topics.
    pub fn partitions(&self) -> impl Iterator<Item = &Partition> {
        self.partitions.values().filter(|partition| !self.is_gone(partition.id))
    }

    /// Records a high watermark that a broker reported.
    pub fn committed(&mut self, key: Key, before: i64) {
        let known = self.committed.entry(key).or_insert(before);
        *known = before.max(*known);
    }

    /// A lower bound of a partition's high watermark.
    pub fn committed_before(&self, key: Key) -> i64 {
        self.committed.get(&key).copied().unwrap_or(0)
    }

    /// Records an acknowledged offset commit.
    pub fn group_committed_to(&mut self, group: &str, key: Key, offset: i64) {
        self.tally.committed += 1;
        let known = self.group_offsets.entry((group.to_owned(), key)).or_insert(offset);
        *known = offset.max(*known);
    }

    /// The highest offset that a group is known to have committed for a partition.
    pub fn group_committed(&self, group: &str, key: Key) -> i64 {
        self.group_offsets.get(&(group.to_owned(), key)).copied().unwrap_or(0)
    }

    /// Records that a group member has processed a record.
    pub fn processed(&mut self, group: &str, key: Key, offset: i64) {
        self.processed.entry((group.to_owned(), key)).or_default().done(offset);
    }

    /// The partition's first offset that the group has not processed yet.
    pub fn processed_before(&self, group: &str, key: Key) -> i64 {
        self.processed.get(&(group.to_owned(), key)).map_or(0, Progress::before)
    }

    /// The ledger of the bank workload's transfers.
    pub(crate) fn ledger(&mut self) -> &mut Ledger {
        &mut self.ledger
    }

    /// The shared state of the share group workload.
    pub(crate) fn jobs(&mut self) -> &mut Jobs {
        &mut self.jobs
    }

    /// Tracks a user program's record that a broker acknowledged or served, and reports a violation if a different
    /// record had the same offset. `content` is a digest of the record.
    #[cfg_attr(not(feature = "cluster"), allow(dead_code, reason = "only `Cluster` calls it"))]
    pub fn note_program_record(&mut self, id: TopicPartition, offset: i64, content: u64) {
        if !self.was_unclean(id) && !self.program_records.record(id, offset, content) {
            let topic = self.image().and_then(|image| image.topic(id.topic));
            let topic = topic.map_or(id.topic.to_string(), |topic| topic.name.to_string());
            let problem = format!("{topic}-{}: two records have the offset {offset}", id.partition);
            self.violated(KeptRecords::RULE, problem);
        }
    }

    pub(crate) fn program_records(&self) -> &KeptRecords {
        &self.program_records
    }

    /// Counts an event for the report.
    pub(crate) fn count(&mut self, name: &'static str) {
        self.count_many(name, 1);
    }

    pub(crate) fn count_many(&mut self, name: &'static str, count: u64) {
        *self.counts.entry(name).or_default() += count;
    }

    pub(crate) fn counts(&self) -> &BTreeMap<&'static str, u64> {
        &self.counts
    }

    /// Records that a fault has changed a machine's wall clock.
    pub(crate) fn record_clock_change(&mut self) {
        self.clocks_differ = true;
    }

    /// Whether a fault has changed any machine's wall clock.
    pub(crate) fn has_clock_changed(&self) -> bool {
        self.clocks_differ
    }

    /// Whether a transaction that began at `since` may be aborted before its timeout. Clock skew can cause that after a
    /// coordinator change, because the new coordinator compares its own wall clock with the start time that its
    /// predecessor stored.
    pub(crate) fn may_time_out_early(&self, since: Micros) -> bool {
        self.skewed_move_at.is_some_and(|at| at >= since)
    }

    /// The record of which member owns each partition in each group.
    pub fn claims(&mut self) -> &mut Claims {
        &mut self.claims
    }

    /// Finds a partition of a `TopicKind::Stable` topic that some non-empty group has not assigned to any member, and
    /// describes it.
    pub fn unread(&self) -> Option<String> {
        let stable = self.partitions().filter(|partition| partition.kind == TopicKind::Stable);
        let keys: Vec<Key> = stable.map(|partition| partition.key).collect();
        let (group, key) = self.claims.unread(&keys)?;
        Some(format!("{group} waits for somebody to read {key}"))
    }

    /// Reserves `count` consecutive unused values, and returns the first.
    pub fn draw_values(&mut self, count: u64) -> u64 {
        let first = self.next_value;
        self.next_value += count;
        first
    }

    /// Records the start of a client's operation.
    pub fn invoke(&mut self, process: Process, operation: Operation) -> OperationId {
        self.tally.operations += 1;
        self.history.invoke(process, self.now, operation)
    }

    /// Counts a client's operation that is not part of the history.
    pub fn count_operation(&mut self) {
        self.tally.operations += 1;
    }

    /// Records the outcome of a client's operation.
    pub fn complete(&mut self, id: OperationId, outcome: Outcome) {
        if outcome.end == End::Ok {
            for seen in &outcome.seen {
                match seen {
                    headwater_history::Seen::Sent(offset) => {
                        self.tally.acknowledged += u64::from(offset.is_some());
                    }
                    headwater_history::Seen::Polled(records) => {
                        self.tally.read += records.len() as u64;
                    }
                }
            }
        }
        if let Err(misuse) = self.history.complete(id, self.now, outcome) {
            self.violated("the simulation is sound", misuse.to_string());
        }
    }

    /// Mutable access to the history.
    pub fn history(&mut self) -> &mut History {
        &mut self.history
    }

    /// Checks an observation against the invariants.
    pub fn observe(&mut self, observation: &Observation<'_>) {
        let mut broken = Vec::new();
        self.invariants.check(observation, &mut broken);
        for (rule, what) in broken {
            self.violated(rule, what);
        }
    }

    /// Records a violation of `rule`.
    pub fn violated(&mut self, rule: &'static str, what: String) {
        self.violations.push(Violation { at: self.now, rule, what });
    }

    /// The invariant violations recorded so far.
    pub fn violations(&self) -> &[Violation] {
        &self.violations
    }

    /// The totals of the clients' operations, such as records acknowledged and read.
    pub fn tally(&self) -> Tally {
        self.tally
    }

    /// Records a fault that may delay responses until `until`.
    pub fn record_disruption(&mut self, until: Micros) {
        self.disrupted_until = self.disrupted_until.max(until);
    }

    /// Whether a response that was due at `since` is late. A fault excuses only the time until its effects have ended.
    pub fn is_late(&self, since: Micros) -> bool {
        self.now.saturating_sub(since.max(self.disrupted_until)) > RESPONSE_TIME_MAX
    }

    /// Whether the last `time` microseconds were free of faults and their effects.
    pub fn is_calm_for(&self, time: Micros) -> bool {
        self.disrupted_until.saturating_add(time) <= self.now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_excuses_delays_only_until_its_effects_end() {
        let mut oracle = Oracle::new(3);
        oracle.record_disruption(10 * RESPONSE_TIME_MAX);
        let is_late = [5 * RESPONSE_TIME_MAX, 11 * RESPONSE_TIME_MAX, 11 * RESPONSE_TIME_MAX + 1]
            .map(|now| {
                oracle.set_now(now);
                oracle.is_late(0)
            });
        assert_eq!(is_late, [false, false, true]);
    }
}
