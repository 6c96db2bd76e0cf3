//! Handles DescribeLogDirs, which lists this broker's log directories with their disk usage and replicas (KIP-113).
//!
//! The work runs as a background job, because the sizes of unopened logs are read from disk. A hidden topic is listed
//! under its alias, so that a broker with replicas never looks empty.

use crate::authorizer::Operation;
use crate::call::{Call, HandlerResult};
use crate::node::{Node, View};
use crate::partition::{FutureStatus, Partition};
use crate::storage::log_dir::BrokerLogDir;
use crate::waiting::after_job;
use headwater_protocol::extension::balancer::{BalancerState, Downtime, Reserve, Traffic};
use headwater_protocol::extension::clock::ClockReading;
use headwater_protocol::extension::entries::IneffectiveEntry;
use headwater_protocol::extension::memory::{BudgetMemory, NodeMemory};
use headwater_protocol::extension::monitoring::NodeHealth;
use headwater_protocol::extension::{Compaction, WaitingProducer};
use headwater_protocol::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse,
    DescribeLogDirsResult, DescribeLogDirsTopic,
};
use headwater_protocol::wire::Str;
use headwater_security::acl::derived::topic_of_subject;
use headwater_settings::{Budget, Usage};
use headwater_types::{ErrorCode, Now, PartitionIndex, TopicPartition, hidden};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: DescribeLogDirsRequest,
) -> HandlerResult<DescribeLogDirsResponse> {
    let is_balancer = Traffic::is_requested(&request.unknown_tagged_fields);
    let operation = if is_balancer { Operation::ClusterAction } else { Operation::Describe };
    if !call.allows_on_cluster(operation) {
        return HandlerResult::Now(error_response(ErrorCode::ClusterAuthorizationFailed));
    }
    if IneffectiveEntry::is_requested(&request.unknown_tagged_fields) {
        return super::ineffective_entries::describe(call);
    }
    // Answer at once, because a wait for the disks would blur the time.
    if ClockReading::is_requested(&request.unknown_tagged_fields)
        && let Some(reading) = call.node.clock.reading(call.now)
    {
        let mut response = DescribeLogDirsResponse::default();
        reading.add_to(&mut response.unknown_tagged_fields);
        return HandlerResult::Now(response);
    }
    let partitions = requested_partitions(call, &request);
    let now = call.now;
    let details = match call.api_version {
        _ if is_balancer => Details::Traffic,
        Compaction::FROM_VERSION.. => Details::Compaction(now),
        _ => Details::None,
    };
    let mut response = DescribeLogDirsResponse::default();
    if call.api_version >= WaitingProducer::FROM_VERSION {
        let waiting = call.node.waiting_producers(now);
        WaitingProducer::add_all(&waiting, &mut response.unknown_tagged_fields);
    }
    if NodeHealth::is_requested(&request.unknown_tagged_fields) {
        call.node.health().add_to(&mut response.unknown_tagged_fields);
    }
    if NodeMemory::is_requested(&request.unknown_tagged_fields) {
        describe_memory(call, now).add_to(&mut response.unknown_tagged_fields);
    }
    if BalancerState::is_requested(&request.unknown_tagged_fields) {
        balancer_state(call).add_to(&mut response.unknown_tagged_fields);
    }
    if is_balancer {
        let counted = Downtime::find_all(&request.unknown_tagged_fields);
        let earlier = call.node.balancer.exchange_downtimes(counted, now);
        Downtime::add_all(&earlier, &mut response.unknown_tagged_fields);
    }
    let measure = measure_job(call.node, &call.view, partitions, details, now);
    let job = move || DescribeLogDirsResponse { results: measure(), ..response };
    after_job(call, job, move |call, response| {
        let mut response = response.unwrap_or_else(error_response);
        // The balancer plans for all topics.
        if !is_balancer {
            response.results.iter_mut().for_each(|result| hide_topics(call, result));
        }
        HandlerResult::Now(response)
    })
}

fn hide_topics(call: &Call<'_>, result: &mut DescribeLogDirsResult) {
    for topic in &mut result.topics {
        topic.name = call.shown_name(&topic.name);
    }
    result.topics.sort_by(|one, other| one.name.cmp(&other.name));
}

fn balancer_state(call: &Call<'_>) -> BalancerState {
    call.node.balancer_state(&call.view, |name| call.shown_name(name).to_string())
}

/// The name of a holder of memory. It may be cut, or stand for a family of names.
fn shown_holder(call: &Call<'_>, budget: Budget, name: String) -> String {
    let is_shown = match budget {
        Budget::Replicas | Budget::ProducerIds => {
            let prefix = name.trim_end_matches('*');
            let mut family = call.view.image.topics().filter(|it| it.name.starts_with(prefix));
            call.view.image.topic_id(&name).is_some() && call.may_describe(&name)
                || family.all(|topic| call.may_describe(&topic.name))
        }
        Budget::Schemas => call.may_describe(topic_of_subject(&name)),
        Budget::Connectors | Budget::Groups | Budget::Transactions => {
            return call.shown_text(&name).to_string();
        }
        _ => true,
    };
    if is_shown { name } else { hidden::NAMELESS.to_owned() }
}

/// Describes the memory pool for `cluster memory` and `cluster health`.
fn describe_memory(call: &Call<'_>, now: Now) -> NodeMemory {
    let (node, number) = (call.node, |bytes: usize| bytes as u64);
    let budget = |usage: Usage| BudgetMemory {
        name: usage.name.to_owned(),
        used_bytes: number(usage.used_bytes),
        ceiling_bytes: usage.ceiling_bytes.map(number),
        setting: usage.setting.as_deref().map(str::to_owned),
        refusals: usage.refusals,
        refused_ago_s: usage.refused_ms.map(|at_ms| now.monotonic_ms.saturating_sub(at_ms) / 1_000),
        is_elastic: matches!(
            usage.budget,
            Budget::Frames | Budget::Compaction | Budget::Decompression | Budget::HttpRequests
        ),
        holders: usage
            .holders
            .into_iter()
            .map(|(name, bytes)| (shown_holder(call, usage.budget, name), number(bytes)))
            .collect(),
    };
    let (budgets, pool) = (node.memory_usage(now).into_iter().map(budget).collect(), node.memory());
    let (used_bytes, ceiling_bytes) = pool.used_and_ceiling();
    NodeMemory {
        limit_bytes: pool.memory().limit().map(number),
        resident_bytes: pool.resident_bytes().map(number),
        pool_bytes: ceiling_bytes.map(number),
        pool_used_bytes: number(used_bytes),
        budgets,
    }
}

/// The tagged field of each partition in a response.
#[derive(Clone, Copy)]
enum Details {
    /// The request's version has no tagged fields.
    None,
    Compaction(Now),
    Traffic,
}

/// Returns a job that measures this broker's loads for its own balancer.
pub(crate) fn measure_log_dirs(
    node: &Node,
    view: &View,
    now: Now,
) -> impl FnOnce() -> Vec<DescribeLogDirsResult> + use<> {
    measure_job(
        node,
        view,
        view.partitions.values().map(Arc::clone).collect(),
        Details::Traffic,
        now,
    )
}

fn measure_job(
    node: &Node,
    view: &View,
    partitions: Vec<Arc<Partition>>,
    details: Details,
    now: Now,
) -> impl FnOnce() -> Vec<DescribeLogDirsResult> + use<> {
    let (log_dirs, events) = (node.log_dirs().to_vec(), Arc::clone(node.events()));
    // The balancer must give no leaders to a broker that its followers did not reach.
    let is_cut_off = matches!(details, Details::Traffic) && node.was_cut_off(now);
    let cordoned: Vec<bool> = log_dirs
        .iter()
        .map(|log_dir| is_cut_off || node.is_cordoned(log_dir, &view.settings))
        .collect();
    move || {
        let mut found: Vec<_> =
            log_dirs.iter().map(|log_dir| LogDirReplicas::new(log_dir)).collect();
        for partition in partitions {
            let place_of =
                |one: &Arc<BrokerLogDir>| log_dirs.iter().position(|it| Arc::ptr_eq(it, one));
            let index = place_of(&partition.log_dir());
            if let Some(found) = index.and_then(|index| found.get_mut(index)) {
                found.add(&partition, details);
            }
            let Some(future) = partition.future() else { continue };
            let index = place_of(&future.folder);
            if let Some(found) = index.and_then(|index| found.get_mut(index)) {
                found.add_future(&partition, &future);
            }
        }
        let results = found.into_iter().zip(cordoned).map(|(found, is_cordoned)| {
            let is_full =
                found.log_dir.is_full() || events.was_out_of_space(found.log_dir.path(), now);
            let reserve = Reserve { bytes: found.log_dir.reserved_bytes(), is_full };
            let mut result = DescribeLogDirsResult { is_cordoned, ..found.result() };
            if result.error_code == 0 && !matches!(details, Details::None) {
                reserve.add_to(&mut result.unknown_tagged_fields);
            }
            result
        });
        results.collect()
    }
}

/// Returns the requested partitions that this broker hosts, without duplicates.
fn requested_partitions(call: &Call<'_>, request: &DescribeLogDirsRequest) -> Vec<Arc<Partition>> {
    let held = &call.view.partitions;
    let Some(topics) = &request.topics else { return held.values().map(Arc::clone).collect() };
    let mut keys = BTreeSet::new();
    for topic in topics {
        let Some(id) = call.requested_topic_id(&topic.topic) else { continue };
        let indexes = topic.partitions.iter().map(|&index| PartitionIndex(index));
        let requested = indexes.map(|partition| TopicPartition { topic: id, partition });
        keys.extend(requested.filter(|key| held.contains_key(key)));
    }
    keys.into_iter().filter_map(|key| held.get(&key)).map(Arc::clone).collect()
}

/// The replicas found in one log directory.
struct LogDirReplicas<'a> {
    log_dir: &'a BrokerLogDir,
    topics: BTreeMap<Arc<str>, Vec<DescribeLogDirsPartition>>,
}

impl<'a> LogDirReplicas<'a> {
    fn new(log_dir: &'a BrokerLogDir) -> Self {
        Self { log_dir, topics: BTreeMap::new() }
    }

    /// Adds a partition. Offline partitions are skipped, as in Kafka.
    fn add(&mut self, partition: &Partition, details: Details) {
        let Ok(size) = partition.size_bytes() else { return };
        let mut entry = entry(partition, size);
        let fields = &mut entry.unknown_tagged_fields;
        match details {
            Details::None => {}
            Details::Compaction(now) => {
                if let Some(compaction) = partition.compaction(now) {
                    compaction.add_to(fields);
                }
            }
            Details::Traffic => {
                let counters = partition.status().counters;
                Traffic { bytes_in: counters.bytes_in, bytes_out: counters.bytes_out }
                    .add_to(fields);
            }
        }
        self.push(partition, entry);
    }

    /// Adds a future replica that is being moved here from another log directory.
    fn add_future(&mut self, partition: &Partition, future: &FutureStatus) {
        let offset_lag = future.offset_lag;
        let entry = entry(partition, future.size_bytes);
        self.push(partition, DescribeLogDirsPartition { offset_lag, is_future_key: true, ..entry });
    }

    fn push(&mut self, partition: &Partition, entry: DescribeLogDirsPartition) {
        self.topics.entry(Arc::clone(partition.name())).or_default().push(entry);
    }

    fn result(self) -> DescribeLogDirsResult {
        let log_dir = Str::from(self.log_dir.path().to_string_lossy().into_owned());
        if self.log_dir.has_failed() {
            return DescribeLogDirsResult {
                error_code: ErrorCode::KafkaStorageError.code(),
                log_dir,
                ..DescribeLogDirsResult::default()
            };
        }
        let topics = self.topics.into_iter().map(|(name, partitions)| DescribeLogDirsTopic {
            name: Str::from(&*name),
            partitions,
            ..DescribeLogDirsTopic::default()
        });
        let topics = topics.collect();
        let bytes = |n: u64| i64::try_from(n).unwrap_or(i64::MAX);
        match self.log_dir.storage().space() {
            Ok(space) => DescribeLogDirsResult {
                log_dir,
                topics,
                total_bytes: bytes(space.total_bytes),
                usable_bytes: bytes(space.usable_bytes),
                ..DescribeLogDirsResult::default()
            },
            Err(_) => DescribeLogDirsResult {
                log_dir,
                topics,
                total_bytes: -1,
                usable_bytes: -1,
                ..DescribeLogDirsResult::default()
            },
        }
    }
}

fn entry(partition: &Partition, size_bytes: u64) -> DescribeLogDirsPartition {
    DescribeLogDirsPartition {
        partition_index: partition.id().partition.0,
        partition_size: i64::try_from(size_bytes).unwrap_or(i64::MAX),
        ..DescribeLogDirsPartition::default()
    }
}

fn error_response(error: ErrorCode) -> DescribeLogDirsResponse {
    DescribeLogDirsResponse { error_code: error.code(), ..DescribeLogDirsResponse::default() }
}
