//! A program that reads with `headwater-consumer`, by assignment or in a group. It processes records, commits manually
//! or automatically, holds some records longer than others, exceeds the poll interval, closes and crashes.

mod rules;

use super::super::records::content;
use super::producer::client_config;
use super::wires::Wires;
use super::{Program, Scene};
use crate::agenda::{MS, Micros, SECOND};
use crate::invariants::Sight;
use crate::oracle::{Partition, TopicKind};
use headwater_client::calls::{Brokers, UnderWay};
use headwater_client::core::admin::PartitionKey;
use headwater_client::core::{AdminError, CallError, Disposition, Unroutable};
use headwater_consumer::calls::{Lanes, carry_out};
use headwater_consumer::core::{
    Action, Call, CommitId, Consumer, Next, Outcome, Pattern, Rebalance, Topics,
};
use headwater_consumer::{
    ConsumerError, GroupSettings, OffsetReset, Record, Settings, StartAt, TopicPartition,
};
use headwater_history::{Key, Operation, OperationId, Process, Start, Value};
use headwater_types::{ErrorCode, Offset};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// How long an operation may take in the absence of faults. A client may have several connections to a machine that
/// vanished silently, and it detects each dead one only when it uses it.
const PATIENCE: Micros = 12 * SECOND;
/// How long a commit or a close may take. Each has its own timeout of 30 s, and retries until then.
const COMMIT_TIME_MAX: Micros = 80 * SECOND;
/// The maximum number of manually assigned partitions.
const ASSIGNED_MAX: usize = 6;
/// The maximum number of actions that a core may request at one instant. More indicates an endless loop.
const STEPS_MAX: usize = 10_000;

/// How a program gets its partitions.
#[derive(Clone, Debug)]
pub enum Membership {
    /// Manual assignment.
    Assigned,
    /// A consumer group assigns them.
    Group(GroupSettings),
}

/// The settings of a consumer program.
#[derive(Clone, Debug)]
pub struct ConsumerPlan {
    /// The program's process id in the history.
    pub process: Process,
    /// How many machines there are.
    pub machines: usize,
    /// Where its partitions come from.
    pub membership: Membership,
    /// As `auto.commit.interval.ms`, or `None` if the program commits manually.
    pub auto_commit_ms: Option<u64>,
    /// As `max.poll.records`.
    pub records_max: usize,
    /// As `max.poll.interval.ms`.
    pub poll_interval_max_ms: u64,
    /// The mean time to process the records of one poll.
    pub work: Micros,
}

/// The longest wait for records. A poll that outlasts the faults must end early enough for the run to settle.
const POLL_TIME_MAX: Micros = 60 * SECOND;

/// What the program does with its consumer.
#[derive(Debug)]
enum Doing {
    /// Waits for records, at most until `until`.
    Polls { operation: OperationId, since: Micros, until: Micros, rebalanced: Vec<Key> },
    /// Processes the polled records until `until`.
    Works { until: Micros },
    /// Waits for a commit.
    Commits { id: CommitId, since: Micros },
    /// Waits for the consumer to be closed.
    Closes { since: Micros },
    /// Has ended.
    Over,
}

/// A record that takes longer to process than the rest of its batch.
#[derive(Debug)]
struct Held {
    partition: TopicPartition,
    generation: u64,
    key: Key,
    offset: i64,
    until: Micros,
}

/// An offset commit in flight.
#[derive(Clone, Copy, Debug)]
struct Committing {
    key: Key,
    next: i64,
    floor: i64,
}

/// The program.
pub struct ConsumerProgram {
    plan: ConsumerPlan,
    wires: Wires,
    core: Consumer,
    under_way: UnderWay<Outcome>,
    doing: Doing,
    /// The batch being processed.
    given: Vec<(Key, i64)>,
    held: Vec<Held>,
    /// The offsets that were polled but not yet processed, by partition.
    unfinished: BTreeMap<Key, BTreeSet<i64>>,
    /// The offset commits in flight, each with a lower bound of the group's offset when it was sent.
    committing: BTreeMap<PartitionKey, Committing>,
    /// For each offset fetch, by ticket: lower bounds of the group's offsets when the request was sent.
    floors: BTreeMap<u64, BTreeMap<PartitionKey, i64>>,
    /// Whether a consumer is open. False before the first start and after a close.
    is_open: bool,
    /// Whether the consumer's core has reported that it is finished.
    finished: bool,
    winding_down: bool,
}

impl ConsumerProgram {
    /// A program that has not begun.
    pub fn new(plan: ConsumerPlan, seed: u64) -> Self {
        let wires = Wires::new(client_config(8_000, plan.machines), seed, 0);
        Self {
            core: Consumer::new(settings(&plan, seed), 0),
            wires,
            under_way: UnderWay::default(),
            // Start by waiting until there is something to read.
            doing: Doing::Works { until: 2 * SECOND },
            given: Vec::new(),
            held: Vec::new(),
            unfinished: BTreeMap::new(),
            committing: BTreeMap::new(),
            floors: BTreeMap::new(),
            is_open: false,
            finished: false,
            winding_down: false,
            plan,
        }
    }

    fn group(&self) -> Option<&str> {
        match &self.plan.membership {
            Membership::Assigned => None,
            Membership::Group(group) => Some(&group.id),
        }
    }

    /// Starts or restarts the program.
    fn start(&mut self, scene: &mut Scene<'_>) {
        scene.oracle.history().crash(self.plan.process);
        let seed = scene.random.draw().max(1);
        self.wires.start_again(seed);
        self.core = Consumer::new(settings(&self.plan, seed), scene.now / MS);
        self.under_way = UnderWay::default();
        (self.is_open, self.finished) = (true, false);
        self.given.clear();
        self.held.clear();
        self.unfinished.clear();
        self.committing.clear();
        self.floors.clear();
        match &self.plan.membership {
            Membership::Assigned => self.assign(scene),
            Membership::Group(_) => {
                let stable = TopicKind::Stable.prefix();
                let topics = scene.oracle.topics().filter(|topic| topic.kind == TopicKind::Stable);
                let names = topics.map(|topic| Arc::from(topic.name.as_str())).collect();
                let topics = match Pattern::new(format!("{stable}.*")) {
                    Ok(pattern) if scene.random.per_mille(500) => Topics::Pattern(pattern),
                    _ => Topics::Names(names),
                };
                if let Err(error) = self.core.subscribe(scene.now / MS, topics) {
                    self.complain("a sound consumer is not refused", &error, scene);
                }
            }
        }
    }

    fn assign(&mut self, scene: &mut Scene<'_>) {
        let stays =
            |place: &&Partition| !matches!(place.kind, TopicKind::Passing | TopicKind::Victim);
        let mut known: Vec<Partition> = scene.oracle.partitions().filter(stays).cloned().collect();
        while known.len() > ASSIGNED_MAX {
            let at = usize::try_from(scene.random.below(known.len() as u64)).unwrap_or(0);
            known.swap_remove(at);
        }
        let partition = |place: &Partition| TopicPartition::new(place.topic.as_str(), place.index);
        let places = known.iter().map(|place| (partition(place), StartAt::Earliest));
        self.core.assign(places);
        let keys = known.iter().map(|place| place.key);
        scene.oracle.history().assign(self.plan.process, keys, Start::Beginning);
    }

    /// Runs the application's side. Returns whether it made progress.
    fn apply(&mut self, scene: &mut Scene<'_>) -> bool {
        self.release(scene);
        match &self.doing {
            Doing::Over => false,
            Doing::Works { until } if *until > scene.now => {
                self.wires.wake_at_ms(until.div_ceil(MS));
                false
            }
            Doing::Works { .. } => {
                self.choose(scene);
                true
            }
            Doing::Polls { .. } => self.take(scene),
            Doing::Commits { since, .. } | Doing::Closes { since } => {
                let since = *since;
                if matches!(self.doing, Doing::Closes { .. }) && self.finished {
                    self.doing = match self.winding_down {
                        true => Doing::Over,
                        false => Doing::Works { until: scene.now + scene.random.below(SECOND) },
                    };
                    self.is_open = false;
                    self.wires.start_again(0);
                    return true;
                }
                if scene.now > since + COMMIT_TIME_MAX {
                    let what = format!("{}: {:?}", self.name(), self.doing);
                    scene.oracle.violated("a commit and a close end", what);
                }
                self.wires.wake_at_ms((since + COMMIT_TIME_MAX).div_ceil(MS) + 1);
                false
            }
        }
    }

    /// Chooses the next activity after processing has finished.
    fn choose(&mut self, scene: &mut Scene<'_>) {
        if !self.is_open {
            if scene.oracle.topics().all(|topic| topic.kind != TopicKind::Stable) {
                self.doing = Doing::Works { until: scene.now + SECOND };
                return;
            }
            self.start(scene);
            return self.poll(scene);
        }
        if self.winding_down && self.has_read_all(scene) {
            return self.close(scene);
        }
        let chance = if self.winding_down { 1_000 } else { scene.random.below(1_000) };
        match chance {
            0..5 => {
                // Crash. The records in progress stay unprocessed until a consumer polls them again.
                self.start(scene);
                self.poll(scene);
            }
            5..12 => self.close(scene),
            12..20 => {
                // Stall for about the poll interval, so that the group may reassign the partitions.
                let time = scene.random.between(1, 2 * self.plan.poll_interval_max_ms);
                self.doing = Doing::Works { until: scene.now + time * MS };
            }
            _ if self.group().is_some()
                && self.plan.auto_commit_ms.is_none()
                && !self.given.is_empty() =>
            {
                self.finish_given(scene);
                self.core.settle();
                match self.core.commit() {
                    Ok(id) => self.doing = Doing::Commits { id, since: scene.now },
                    Err(error) => {
                        self.complain("a sound commit is not refused", &error, scene);
                    }
                }
            }
            _ => self.poll(scene),
        }
    }

    fn poll(&mut self, scene: &mut Scene<'_>) {
        self.finish_given(scene);
        self.core.come();
        let operation = Operation::poll();
        let operation = if self.group().is_some() { operation.subscribed() } else { operation };
        let operation = scene.oracle.invoke(self.plan.process, operation);
        let patience = if self.winding_down { SECOND } else { scene.random.around(10 * SECOND) };
        let (since, until) = (scene.now, scene.now + patience.clamp(MS, POLL_TIME_MAX));
        self.doing = Doing::Polls { operation, since, until, rebalanced: Vec::new() };
    }

    fn close(&mut self, scene: &mut Scene<'_>) {
        self.finish_given(scene);
        self.core.settle();
        if self.core.commits_by_itself()
            && let Err(error) = self.core.commit()
        {
            self.complain("a sound commit is not refused", &error, scene);
        }
        self.core.close();
        self.doing = Doing::Closes { since: scene.now };
    }

    /// Takes the core's next result during a poll.
    fn take(&mut self, scene: &mut Scene<'_>) -> bool {
        match self.core.take_next() {
            Next::Nothing => {
                self.must_not_starve(scene);
                let Doing::Polls { until, .. } = self.doing else { return false };
                if until <= scene.now {
                    // Cancel the poll, as if its future were dropped.
                    self.end_poll(Vec::new(), scene);
                    return true;
                }
                self.wires.wake_at_ms(until.div_ceil(MS));
                false
            }
            Next::Records(broker, mut fetched) => {
                // Take larger batches while winding down, to catch up.
                let most = if self.winding_down { 500 } else { self.plan.records_max };
                let (taken, source) = (fetched.take(most), fetched.source().clone());
                match taken {
                    Ok(records) => {
                        self.core.read(broker, fetched);
                        if !records.is_empty() {
                            self.got(&source, records, scene);
                        }
                    }
                    Err(cause) => {
                        self.core.damaged(&source);
                        let what = format!("{}: {source}: {cause}", self.name());
                        scene.oracle.violated("every byte served is right", what);
                    }
                }
                true
            }
            Next::Rebalance(rebalance) => {
                self.hear(&rebalance, scene);
                self.core.heard();
                true
            }
            Next::Error(error) => {
                // If the cluster was never reached, it may not exist, so the consumer reports that to the program.
                let passes = error.disposition() == Disposition::Retriable
                    || (scene.oracle.is_cluster() && is_not_known(&error))
                    || (scene.oracle.may_report_damage() && is_corrupt(&error));
                if !passes || scene.oracle.is_calm_for(PATIENCE) {
                    self.complain("a sound consumer is not refused", &error, scene);
                }
                self.end_poll(Vec::new(), scene);
                true
            }
        }
    }

    fn hear(&mut self, change: &Rebalance, scene: &mut Scene<'_>) {
        let (Rebalance::Assigned(partitions)
        | Rebalance::Revoked(partitions)
        | Rebalance::Lost(partitions)) = change;
        for partition in partitions {
            let Some(place) = place_of(partition, scene) else { continue };
            if let Doing::Polls { rebalanced, .. } = &mut self.doing {
                rebalanced.push(place.key);
            }
            if !matches!(change, Rebalance::Assigned(_)) {
                // The next owner reads the uncommitted records again.
                self.unfinished.remove(&place.key);
                self.held.retain(|held| held.key != place.key);
            }
        }
    }

    /// Checks the polled records, and starts processing them.
    fn got(&mut self, source: &TopicPartition, records: Vec<Record>, scene: &mut Scene<'_>) {
        let Some(place) = place_of(source, scene) else { return };
        let mut seen = Vec::new();
        for record in &records {
            let (key, offset) = (place.key, record.offset());
            let value = record.value().and_then(|bytes| bytes.first_chunk::<8>());
            let value = value.map(|bytes| u64::from_be_bytes(*bytes));
            let Some(value) = value.filter(|value| record.value() == Some(&content(*value))) else {
                let what = format!("{}: {source} offset {offset}", self.name());
                scene.oracle.violated("every byte served is right", what);
                continue;
            };
            scene.oracle.see(&Sight::Record { key, offset, value });
            seen.push(headwater_history::Record {
                key,
                offset: Offset(offset),
                value: Value(value),
            });
            self.unfinished.entry(key).or_default().insert(offset);
            if self.group().is_some() && scene.random.per_mille(5) {
                if let Some(generation) = self.core.hold(source, offset) {
                    let until = scene.now + scene.random.below(2 * SECOND);
                    let partition = source.clone();
                    self.held.push(Held { partition, generation, key, offset, until });
                }
            } else {
                self.given.push((key, offset));
            }
        }
        self.end_poll(seen, scene);
    }

    fn end_poll(&mut self, seen: Vec<headwater_history::Record>, scene: &mut Scene<'_>) {
        self.core.go(scene.now / MS);
        let work = if self.winding_down { MS } else { scene.random.around(self.plan.work) };
        let until = scene.now + work;
        let before = std::mem::replace(&mut self.doing, Doing::Works { until });
        if let Doing::Polls { operation, rebalanced, .. } = before {
            let outcome = headwater_history::Outcome::polled(seen);
            scene.oracle.complete(operation, headwater_history::Outcome { rebalanced, ..outcome });
        }
    }

    /// Marks the last batch as processed, except for the held records.
    fn finish_given(&mut self, scene: &mut Scene<'_>) {
        for (key, offset) in std::mem::take(&mut self.given) {
            self.finish(key, offset, scene);
        }
    }

    fn finish(&mut self, key: Key, offset: i64, scene: &mut Scene<'_>) {
        if let Some(unfinished) = self.unfinished.get_mut(&key) {
            unfinished.remove(&offset);
        }
        if let Some(group) = self.group() {
            scene.oracle.processed(group, key, offset);
        }
    }

    fn release(&mut self, scene: &mut Scene<'_>) {
        let held = std::mem::take(&mut self.held);
        let (due, held): (Vec<_>, Vec<_>) =
            held.into_iter().partition(|held| held.until <= scene.now);
        self.held = held;
        for held in due {
            self.finish(held.key, held.offset, scene);
            self.core.release(&held.partition, held.generation, held.offset);
        }
        if let Some(next) = self.held.iter().map(|held| held.until).min() {
            self.wires.wake_at_ms(next.div_ceil(MS));
        }
    }

    /// Whether all records that are known to be committed were read.
    fn has_read_all(&self, scene: &mut Scene<'_>) -> bool {
        match self.group() {
            Some(group) => {
                let stable = scene.oracle.partitions().filter(|one| one.kind == TopicKind::Stable);
                let mut keys = stable.map(|place| place.key);
                keys.all(|key| {
                    scene.oracle.processed_before(group, key) >= scene.oracle.committed_before(key)
                })
            }
            None => self.core.assignment().into_iter().all(|(partition, next)| {
                place_of(&partition, scene).is_none_or(|place| {
                    next.is_some_and(|next| next >= scene.oracle.committed_before(place.key))
                })
            }),
        }
    }

    fn complain(&self, rule: &'static str, error: &ConsumerError, scene: &mut Scene<'_>) {
        scene.oracle.violated(rule, format!("{}: {error}", self.name()));
    }

    /// Acts as the shell, and carries out the core's actions. Returns whether it made progress, and when to poll the
    /// core again.
    fn carry_out(&mut self, scene: &mut Scene<'_>) -> (bool, u64) {
        let group_id = self.group().map(Arc::from);
        for step in 0.. {
            let cluster = self.wires.cluster();
            match self.core.poll(scene.now / MS, &cluster) {
                Action::Call(call) => {
                    match &call {
                        Call::Commit(commit) => self.check_commit(commit, scene),
                        Call::FetchOffsets { ticket, call } => {
                            let floor = |partition: &PartitionKey| {
                                let place = place_of(&TopicPartition::from(partition), scene)?;
                                let floor = scene.oracle.group_committed(&call.group, place.key);
                                Some((partition.clone(), floor))
                            };
                            let floors = call.partitions.iter().filter_map(floor).collect();
                            self.floors.insert(*ticket, floors);
                        }
                        _ => {}
                    }
                    let lanes = Lanes {
                        plain: self.wires.clone(),
                        fetching: self.wires.for_purpose(1),
                        group: self.wires.for_purpose(2),
                        group_id: group_id.clone(),
                    };
                    self.under_way.push(carry_out(lanes, call));
                }
                Action::Learn(hint) => {
                    self.wires.update_cluster(|cluster| cluster.after_hint(&hint));
                }
                Action::Wait { until_ms } => return (step > 0, until_ms),
                Action::Finished => {
                    let has_moved = !self.finished;
                    self.finished = true;
                    return (has_moved, u64::MAX);
                }
            }
            if step > STEPS_MAX {
                scene.oracle.violated("a core comes to rest", self.name());
                break;
            }
        }
        (false, u64::MAX)
    }

    fn tell(&mut self, scene: &mut Scene<'_>) {
        for (done, outcome) in self.core.take_committed() {
            if let Err(error) = &outcome
                && !matches!(error, ConsumerError::Rebalanced)
                && scene.oracle.is_calm_for(COMMIT_TIME_MAX)
            {
                self.complain("a commit arrives while nothing is wrong", error, scene);
            }
            if matches!(self.doing, Doing::Commits { id, .. } if id == done) {
                self.doing = Doing::Works { until: scene.now };
            }
        }
    }
}

fn settings(plan: &ConsumerPlan, seed: u64) -> Settings {
    let group = match &plan.membership {
        Membership::Assigned => None,
        Membership::Group(group) => Some(group.clone()),
    };
    Settings {
        group,
        offset_reset: OffsetReset::Earliest,
        auto_commit_ms: plan.auto_commit_ms,
        prefetch_bytes: 64 << 10,
        partition_fetch_bytes: 16 << 10,
        poll_records_max: plan.records_max,
        poll_interval_max_ms: plan.poll_interval_max_ms,
        metadata_age_max_ms: 10_000,
        // No broker is in the last of these racks.
        rack: (plan.machines > 1).then(|| format!("rack-{}", seed % 4)),
        seed,
        ..Settings::default()
    }
}

/// A broker that is cut off from its controller does not know new topics and partitions.
fn is_not_known(error: &ConsumerError) -> bool {
    let ConsumerError::Call(AdminError::Call(CallError::Unroutable(cause))) = error else {
        return false;
    };
    matches!(cause, Unroutable::UnknownTopic { .. } | Unroutable::UnknownPartition { .. })
}

fn is_corrupt(error: &ConsumerError) -> bool {
    matches!(error, ConsumerError::Refused(refusal) if refusal.code == ErrorCode::CorruptMessage.code())
}

fn place_of(partition: &TopicPartition, scene: &Scene<'_>) -> Option<Partition> {
    let topic = scene.oracle.topic(&partition.topic)?;
    scene.oracle.partition(topic.id, partition.partition).cloned()
}

impl Program for ConsumerProgram {
    fn name(&self) -> String {
        match &self.plan.membership {
            Membership::Assigned => format!("consumer program {}", self.plan.process.0),
            Membership::Group(group) => {
                let (process, protocol) = (self.plan.process.0, group.protocol);
                format!("consumer program {process} of {} ({protocol:?})", group.id)
            }
        }
    }

    fn missing(&self) -> Option<String> {
        (!matches!(self.doing, Doing::Over)).then(|| format!("its end ({:?})", self.doing))
    }

    fn wind_down(&mut self) {
        self.winding_down = true;
    }

    fn wires(&self) -> &Wires {
        &self.wires
    }

    fn go_on(&mut self, scene: &mut Scene<'_>) {
        let mut context = Context::from_waker(Waker::noop());
        loop {
            let mut has_moved = self.apply(scene);
            let (has_asked, until_ms) = self.carry_out(scene);
            has_moved |= has_asked;
            self.tell(scene);
            while let Poll::Ready(outcome) = self.under_way.poll_next(&mut context) {
                has_moved = true;
                if let Outcome::Fetched(_, Ok(response)) = &outcome {
                    self.look_at(response, scene);
                }
                self.check_outcome(&outcome, scene);
                self.core.answered(scene.now / MS, outcome);
                self.tell(scene);
            }
            if !has_moved {
                return self.wires.wake_at_ms(until_ms);
            }
        }
    }
}
