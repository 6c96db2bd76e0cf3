//! A simulated application that uses `headwater-consumer`, with manual assignment or in a group. It commits manually or
//! automatically, and its processing time varies. At times it exceeds the poll interval, closes or crashes.

mod rules;

use super::super::records::content;
use super::connections::ConnectionPool;
use super::producer::client_config;
use super::{Program, ProgramContext};
use crate::agenda::{MS, Micros, SECOND};
use crate::invariants::Observation;
use crate::oracle::{Partition, TopicKind};
use headwater_client::admin::PartitionKey;
use headwater_client::internal::calls::{Brokers, InFlightCalls};
use headwater_client::{AdminError, CallError, Disposition, Unroutable};
use headwater_consumer::internal::calls::{Connections, execute};
use headwater_consumer::internal::core::{
    Action, Call, CommitId, Consumer, Next, Outcome, Pattern, Topics,
};
use headwater_consumer::{
    ConsumerError, GroupSettings, OffsetReset, Rebalance, Record, Settings, StartAt, TopicPartition,
};
use headwater_history::{Key, Operation, OperationId, Process, Start, Value};
use headwater_types::{ErrorCode, Offset};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

/// How long an operation may take in the absence of faults. It is long because a client may have several connections to
/// a machine that vanished silently, and detects each dead one only when it uses it.
const OPERATION_TIME_MAX: Micros = 12 * SECOND;
/// A commit or close that takes longer than this violates an invariant. The client itself gives up on either after 30
/// s.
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
    /// A consumer group assigns the partitions.
    Group(GroupSettings),
}

/// The settings of a consumer program.
#[derive(Clone, Debug)]
pub struct ConsumerPlan {
    /// The program's process id in the history.
    pub process: Process,
    /// How many machines there are.
    pub machines: usize,
    /// How the consumer gets its partitions assigned.
    pub membership: Membership,
    /// The consumer's `auto.commit.interval.ms`, or `None` if the program commits manually.
    pub auto_commit_ms: Option<u64>,
    /// The consumer's `max.poll.records`.
    pub records_max: usize,
    /// The consumer's `max.poll.interval.ms`.
    pub poll_interval_max_ms: u64,
    /// The mean time to process the records of one poll.
    pub work: Micros,
}

/// The longest wait for records. A poll that is still waiting when the faults stop must end early enough for the
/// simulation to finish.
const POLL_TIME_MAX: Micros = 60 * SECOND;

/// The program's current activity.
#[derive(Debug)]
enum Activity {
    /// Waits for records, at most until `until`.
    Polling { operation: OperationId, since: Micros, until: Micros, rebalanced: Vec<Key> },
    /// Processes the polled records until `until`.
    Processing { until: Micros },
    /// Waits for an offset commit to complete.
    Committing { id: CommitId, since: Micros },
    /// Waits for the consumer to be closed.
    Closing { since: Micros },
    /// The program has ended.
    Finished,
}

/// A record that takes longer to process than the rest of its batch.
#[derive(Debug)]
struct HeldRecord {
    partition: TopicPartition,
    generation: u64,
    key: Key,
    offset: i64,
    until: Micros,
}

/// An offset commit in flight.
#[derive(Clone, Copy, Debug)]
struct PendingCommit {
    key: Key,
    next: i64,
    floor: i64,
}

/// A simulated application that uses the consumer library.
pub struct ConsumerProgram {
    plan: ConsumerPlan,
    connections: ConnectionPool,
    core: Consumer,
    in_flight: InFlightCalls<Outcome>,
    activity: Activity,
    /// The partition and offset of each polled record that is now being processed.
    polled: Vec<(Key, i64)>,
    held: Vec<HeldRecord>,
    /// The offsets that were polled but not yet processed, by partition.
    unfinished: BTreeMap<Key, BTreeSet<i64>>,
    /// The offset commits in flight, each with a lower bound of the group's offset when it was sent.
    committing: BTreeMap<PartitionKey, PendingCommit>,
    /// For each OffsetFetch request, by ticket: the lowest committed offset that the group could have for each
    /// partition when the request was sent.
    floors: BTreeMap<u64, BTreeMap<PartitionKey, i64>>,
    /// Whether a consumer is open. False before the first start and after a close.
    is_open: bool,
    /// Whether the consumer's core has reported that it is finished.
    finished: bool,
    winding_down: bool,
}

impl ConsumerProgram {
    /// Creates the consumer program without starting it.
    pub fn new(plan: ConsumerPlan, seed: u64) -> Self {
        let connections = ConnectionPool::new(client_config(8_000, plan.machines), seed, 0);
        Self {
            core: Consumer::new(settings(&plan, seed), 0),
            connections,
            in_flight: InFlightCalls::default(),
            // Delay the first poll, to give the producers time to write some records.
            activity: Activity::Processing { until: 2 * SECOND },
            polled: Vec::new(),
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
    fn start(&mut self, context: &mut ProgramContext<'_>) {
        context.oracle.history().crash(self.plan.process);
        let seed = context.random.draw().max(1);
        self.connections.restart(seed);
        self.core = Consumer::new(settings(&self.plan, seed), context.now / MS);
        self.in_flight = InFlightCalls::default();
        (self.is_open, self.finished) = (true, false);
        self.polled.clear();
        self.held.clear();
        self.unfinished.clear();
        self.committing.clear();
        self.floors.clear();
        match &self.plan.membership {
            Membership::Assigned => self.assign(context),
            Membership::Group(_) => {
                let stable = TopicKind::Stable.prefix();
                let topics =
                    context.oracle.topics().filter(|topic| topic.kind == TopicKind::Stable);
                let names = topics.map(|topic| Arc::from(topic.name.as_str())).collect();
                let topics = match Pattern::new(format!("{stable}.*")) {
                    Ok(pattern) if context.random.per_mille(500) => Topics::Pattern(pattern),
                    _ => Topics::Names(names),
                };
                if let Err(error) = self.core.subscribe(context.now / MS, topics) {
                    self.report_violation("a sound consumer is not refused", &error, context);
                }
            }
        }
    }

    fn assign(&mut self, context: &mut ProgramContext<'_>) {
        let stays =
            |place: &&Partition| !matches!(place.kind, TopicKind::Passing | TopicKind::Victim);
        let mut known: Vec<Partition> =
            context.oracle.partitions().filter(stays).cloned().collect();
        while known.len() > ASSIGNED_MAX {
            let at = usize::try_from(context.random.below(known.len() as u64)).unwrap_or(0);
            known.swap_remove(at);
        }
        let partition = |place: &Partition| TopicPartition::new(place.topic.as_str(), place.index);
        let places = known.iter().map(|place| (partition(place), StartAt::Earliest));
        self.core.assign(places);
        let keys = known.iter().map(|place| place.key);
        context.oracle.history().assign(self.plan.process, keys, Start::Beginning);
    }

    /// Advances the simulated application that calls the consumer. Returns whether it made progress.
    fn run_application(&mut self, context: &mut ProgramContext<'_>) -> bool {
        self.release(context);
        match &self.activity {
            Activity::Finished => false,
            Activity::Processing { until } if *until > context.now => {
                self.connections.wake_at_ms(until.div_ceil(MS));
                false
            }
            Activity::Processing { .. } => {
                self.choose_activity(context);
                true
            }
            Activity::Polling { .. } => self.take_poll_result(context),
            Activity::Committing { since, .. } | Activity::Closing { since } => {
                let since = *since;
                if matches!(self.activity, Activity::Closing { .. }) && self.finished {
                    self.activity = match self.winding_down {
                        true => Activity::Finished,
                        false => Activity::Processing {
                            until: context.now + context.random.below(SECOND),
                        },
                    };
                    self.is_open = false;
                    self.connections.restart(0);
                    return true;
                }
                if context.now > since + COMMIT_TIME_MAX {
                    let what = format!("{}: {:?}", self.name(), self.activity);
                    context.oracle.violated("a commit and a close end", what);
                }
                self.connections.wake_at_ms((since + COMMIT_TIME_MAX).div_ceil(MS) + 1);
                false
            }
        }
    }

    /// Chooses the next activity after processing has finished.
    fn choose_activity(&mut self, context: &mut ProgramContext<'_>) {
        if !self.is_open {
            if context.oracle.topics().all(|topic| topic.kind != TopicKind::Stable) {
                self.activity = Activity::Processing { until: context.now + SECOND };
                return;
            }
            self.start(context);
            return self.poll(context);
        }
        if self.winding_down && self.has_read_all(context) {
            return self.close(context);
        }
        let chance = if self.winding_down { 1_000 } else { context.random.below(1_000) };
        match chance {
            0..5 => {
                // Simulate a crash by restarting the consumer without closing it. The records in progress stay
                // unprocessed until a consumer polls them again.
                self.start(context);
                self.poll(context);
            }
            5..12 => self.close(context),
            12..20 => {
                // Stall for up to twice `max.poll.interval.ms`, so that the group sometimes reassigns the partitions.
                let time = context.random.between(1, 2 * self.plan.poll_interval_max_ms);
                self.activity = Activity::Processing { until: context.now + time * MS };
            }
            _ if self.group().is_some()
                && self.plan.auto_commit_ms.is_none()
                && !self.polled.is_empty() =>
            {
                self.finish_polled(context);
                self.core.mark_processed();
                match self.core.commit() {
                    Ok(id) => self.activity = Activity::Committing { id, since: context.now },
                    Err(error) => {
                        self.report_violation("a sound commit is not refused", &error, context);
                    }
                }
            }
            _ => self.poll(context),
        }
    }

    fn poll(&mut self, context: &mut ProgramContext<'_>) {
        self.finish_polled(context);
        self.core.begin_poll();
        let operation = Operation::poll();
        let operation = if self.group().is_some() { operation.subscribed() } else { operation };
        let operation = context.oracle.invoke(self.plan.process, operation);
        let patience = if self.winding_down { SECOND } else { context.random.around(10 * SECOND) };
        let (since, until) = (context.now, context.now + patience.clamp(MS, POLL_TIME_MAX));
        self.activity = Activity::Polling { operation, since, until, rebalanced: Vec::new() };
    }

    fn close(&mut self, context: &mut ProgramContext<'_>) {
        self.finish_polled(context);
        self.core.mark_processed();
        if self.core.is_auto_commit_enabled()
            && let Err(error) = self.core.commit()
        {
            self.report_violation("a sound commit is not refused", &error, context);
        }
        self.core.close();
        self.activity = Activity::Closing { since: context.now };
    }

    /// Takes the core's next result during a poll.
    fn take_poll_result(&mut self, context: &mut ProgramContext<'_>) -> bool {
        match self.core.take_next() {
            Next::Nothing => {
                self.check_not_starved(context);
                let Activity::Polling { until, .. } = self.activity else { return false };
                if until <= context.now {
                    // Cancel the poll, as if its future were dropped.
                    self.end_poll(Vec::new(), context);
                    return true;
                }
                self.connections.wake_at_ms(until.div_ceil(MS));
                false
            }
            Next::Records(broker, mut fetched) => {
                // While winding down, read more records at a time to catch up.
                let most = if self.winding_down { 500 } else { self.plan.records_max };
                let (taken, source) = (fetched.take(most), fetched.source().clone());
                match taken {
                    Ok(records) => {
                        self.core.read(broker, fetched);
                        if !records.is_empty() {
                            self.handle_records(&source, records, context);
                        }
                    }
                    Err(cause) => {
                        self.core.damaged(&source);
                        let what = format!("{}: {source}: {cause}", self.name());
                        context.oracle.violated("every byte served is right", what);
                    }
                }
                true
            }
            Next::Rebalance(rebalance) => {
                self.handle_rebalance(&rebalance, context);
                self.core.confirm_rebalance();
                true
            }
            Next::Error(error) => {
                // Retriable errors are allowed during faults, because the consumer reports them if it has never reached
                // the cluster.
                let passes = error.disposition() == Disposition::Retriable
                    || (context.oracle.is_cluster() && is_unknown_partition(&error))
                    || (context.oracle.may_report_damage() && is_corrupt(&error));
                if !passes || context.oracle.is_calm_for(OPERATION_TIME_MAX) {
                    self.report_violation("a sound consumer is not refused", &error, context);
                }
                self.end_poll(Vec::new(), context);
                true
            }
        }
    }

    fn handle_rebalance(&mut self, change: &Rebalance, context: &mut ProgramContext<'_>) {
        let (Rebalance::Assigned(partitions)
        | Rebalance::Revoked(partitions)
        | Rebalance::Lost(partitions)) = change;
        for partition in partitions {
            let Some(place) = partition_of(partition, context) else { continue };
            if let Activity::Polling { rebalanced, .. } = &mut self.activity {
                rebalanced.push(place.key);
            }
            if !matches!(change, Rebalance::Assigned(_)) {
                // Drop the unfinished records of a revoked or lost partition, because its next owner reads them again.
                self.unfinished.remove(&place.key);
                self.held.retain(|held| held.key != place.key);
            }
        }
    }

    /// Checks the polled records, and starts processing them.
    fn handle_records(
        &mut self,
        source: &TopicPartition,
        records: Vec<Record>,
        context: &mut ProgramContext<'_>,
    ) {
        let Some(place) = partition_of(source, context) else { return };
        let mut seen = Vec::new();
        for record in &records {
            let (key, offset) = (place.key, record.offset());
            let value = record.value().and_then(|bytes| bytes.first_chunk::<8>());
            let value = value.map(|bytes| u64::from_be_bytes(*bytes));
            let Some(value) = value.filter(|value| record.value() == Some(&content(*value))) else {
                let what = format!("{}: {source} offset {offset}", self.name());
                context.oracle.violated("every byte served is right", what);
                continue;
            };
            context.oracle.observe(&Observation::Record { key, offset, value });
            seen.push(headwater_history::Record {
                key,
                offset: Offset(offset),
                value: Value(value),
            });
            self.unfinished.entry(key).or_default().insert(offset);
            if self.group().is_some() && context.random.per_mille(5) {
                if let Some(generation) = self.core.hold(source, offset) {
                    let until = context.now + context.random.below(2 * SECOND);
                    let partition = source.clone();
                    self.held.push(HeldRecord { partition, generation, key, offset, until });
                }
            } else {
                self.polled.push((key, offset));
            }
        }
        self.end_poll(seen, context);
    }

    fn end_poll(&mut self, seen: Vec<headwater_history::Record>, context: &mut ProgramContext<'_>) {
        self.core.end_poll(context.now / MS);
        let work = if self.winding_down { MS } else { context.random.around(self.plan.work) };
        let until = context.now + work;
        let before = std::mem::replace(&mut self.activity, Activity::Processing { until });
        if let Activity::Polling { operation, rebalanced, .. } = before {
            let outcome = headwater_history::Outcome::polled(seen);
            context
                .oracle
                .complete(operation, headwater_history::Outcome { rebalanced, ..outcome });
        }
    }

    /// Marks the last batch as processed, except for the held records.
    fn finish_polled(&mut self, context: &mut ProgramContext<'_>) {
        for (key, offset) in std::mem::take(&mut self.polled) {
            self.finish(key, offset, context);
        }
    }

    fn finish(&mut self, key: Key, offset: i64, context: &mut ProgramContext<'_>) {
        if let Some(unfinished) = self.unfinished.get_mut(&key) {
            unfinished.remove(&offset);
        }
        if let Some(group) = self.group() {
            context.oracle.processed(group, key, offset);
        }
    }

    fn release(&mut self, context: &mut ProgramContext<'_>) {
        let held = std::mem::take(&mut self.held);
        let (due, held): (Vec<_>, Vec<_>) =
            held.into_iter().partition(|held| held.until <= context.now);
        self.held = held;
        for held in due {
            self.finish(held.key, held.offset, context);
            self.core.release(&held.partition, held.generation, held.offset);
        }
        if let Some(next) = self.held.iter().map(|held| held.until).min() {
            self.connections.wake_at_ms(next.div_ceil(MS));
        }
    }

    /// Whether this consumer, or its group, has consumed all records that the oracle knows to be committed.
    fn has_read_all(&self, context: &mut ProgramContext<'_>) -> bool {
        match self.group() {
            Some(group) => {
                let stable =
                    context.oracle.partitions().filter(|one| one.kind == TopicKind::Stable);
                let mut keys = stable.map(|place| place.key);
                keys.all(|key| {
                    context.oracle.processed_before(group, key)
                        >= context.oracle.committed_before(key)
                })
            }
            None => self.core.assignment().into_iter().all(|(partition, next)| {
                partition_of(&partition, context).is_none_or(|place| {
                    next.is_some_and(|next| next >= context.oracle.committed_before(place.key))
                })
            }),
        }
    }

    fn report_violation(
        &self,
        rule: &'static str,
        error: &ConsumerError,
        context: &mut ProgramContext<'_>,
    ) {
        context.oracle.violated(rule, format!("{}: {error}", self.name()));
    }

    /// Performs the consumer core's actions, in place of the real I/O layer. Returns whether it made progress, and when
    /// to poll the core again.
    fn run_actions(&mut self, context: &mut ProgramContext<'_>) -> (bool, u64) {
        let group_id = self.group().map(Arc::from);
        for step in 0.. {
            let cluster = self.connections.cluster();
            match self.core.poll(context.now / MS, &cluster) {
                Action::Call(call) => {
                    match &call {
                        Call::Commit(commit) => self.check_commit(commit, context),
                        Call::FetchOffsets { ticket, call } => {
                            let floor = |partition: &PartitionKey| {
                                let place =
                                    partition_of(&TopicPartition::from(partition), context)?;
                                let floor = context.oracle.group_committed(&call.group, place.key);
                                Some((partition.clone(), floor))
                            };
                            let floors = call.partitions.iter().filter_map(floor).collect();
                            self.floors.insert(*ticket, floors);
                        }
                        _ => {}
                    }
                    let lanes = Connections {
                        plain: self.connections.clone(),
                        fetching: self.connections.for_purpose(1),
                        group: self.connections.for_purpose(2),
                        group_id: group_id.clone(),
                    };
                    self.in_flight.push(execute(lanes, call, None));
                }
                Action::Learn(hint) => {
                    self.connections.update_cluster(|cluster| cluster.after_hint(&hint));
                }
                Action::Wait { until_ms } => return (step > 0, until_ms),
                Action::Finished => {
                    let has_moved = !self.finished;
                    self.finished = true;
                    return (has_moved, u64::MAX);
                }
            }
            if step > STEPS_MAX {
                context.oracle.violated("a core comes to rest", self.name());
                break;
            }
        }
        (false, u64::MAX)
    }

    fn handle_commit_results(&mut self, context: &mut ProgramContext<'_>) {
        for (done, outcome) in self.core.take_committed() {
            if let Err(error) = &outcome
                && !matches!(error, ConsumerError::Rebalanced)
                && context.oracle.is_calm_for(COMMIT_TIME_MAX)
            {
                self.report_violation("a commit arrives while nothing is wrong", error, context);
            }
            if matches!(self.activity, Activity::Committing { id, .. } if id == done) {
                self.activity = Activity::Processing { until: context.now };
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
        // Choose one of four racks. `rack-3` has no broker, which tests a consumer without a replica in its rack.
        rack: (plan.machines > 1).then(|| format!("rack-{}", seed % 4)),
        seed,
        ..Settings::default()
    }
}

/// Whether the error reports an unknown topic or partition. This can happen because a broker that is cut off from the
/// controller does not learn of new topics and partitions.
fn is_unknown_partition(error: &ConsumerError) -> bool {
    let ConsumerError::Call(AdminError::Call(CallError::Unroutable(cause))) = error else {
        return false;
    };
    matches!(cause, Unroutable::UnknownTopic { .. } | Unroutable::UnknownPartition { .. })
}

fn is_corrupt(error: &ConsumerError) -> bool {
    matches!(error, ConsumerError::Refused(refusal) if refusal.code == ErrorCode::CorruptMessage.code())
}

fn partition_of(partition: &TopicPartition, context: &ProgramContext<'_>) -> Option<Partition> {
    let topic = context.oracle.topic(&partition.topic)?;
    context.oracle.partition(topic.id, partition.partition).cloned()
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
        (!matches!(self.activity, Activity::Finished))
            .then(|| format!("its end ({:?})", self.activity))
    }

    fn wind_down(&mut self) {
        self.winding_down = true;
    }

    fn wires(&self) -> &ConnectionPool {
        &self.connections
    }

    fn go_on(&mut self, scene: &mut ProgramContext<'_>) {
        let mut context = Context::from_waker(Waker::noop());
        loop {
            let mut has_moved = self.run_application(scene);
            let (has_asked, until_ms) = self.run_actions(scene);
            has_moved |= has_asked;
            self.handle_commit_results(scene);
            while let Poll::Ready(outcome) = self.in_flight.poll_next(&mut context) {
                has_moved = true;
                if let Outcome::Fetched(_, Ok(response)) = &outcome {
                    self.observe_fetch(response, scene);
                }
                self.check_outcome(&outcome, scene);
                self.core.handle_response(scene.now / MS, outcome);
                self.handle_commit_results(scene);
            }
            if !has_moved {
                return self.connections.wake_at_ms(until_ms);
            }
        }
    }
}
