//! Handles DescribeLogDirs, which lists this broker's log directories with their disk usage and replicas (KIP-113).
//!
//! The work runs as a background job, because the sizes of unopened logs are read from disk.

use crate::authorizer::Operation;
use crate::call::{Call, HandlerResult};
use crate::partition::{FutureStatus, Partition};
use crate::storage::log_dir::BrokerLogDir;
use crate::waiting::after_job;
use headwater_protocol::extension::{Compaction, WaitingProducer};
use headwater_protocol::messages::describe_log_dirs::{
    DescribeLogDirsPartition, DescribeLogDirsRequest, DescribeLogDirsResponse,
    DescribeLogDirsResult, DescribeLogDirsTopic,
};
use headwater_protocol::wire::Str;
use headwater_types::{ErrorCode, Now, PartitionIndex, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: DescribeLogDirsRequest,
) -> HandlerResult<DescribeLogDirsResponse> {
    if !call.allows_on_cluster(Operation::Describe) {
        return HandlerResult::Now(error_response(ErrorCode::ClusterAuthorizationFailed));
    }
    let log_dirs = call.node.log_dirs().to_vec();
    let is_cordoned = |log_dir| call.node.is_cordoned(log_dir, &call.view.settings);
    let cordoned: Vec<bool> = log_dirs.iter().map(is_cordoned).collect();
    let partitions = requested_partitions(call, &request);
    let now = call.now;
    let tells_compaction = call.api_version >= Compaction::FROM_VERSION;
    let mut response = DescribeLogDirsResponse::default();
    if call.api_version >= WaitingProducer::FROM_VERSION {
        let waiting = call.node.waiting_producers(now);
        WaitingProducer::add_all(&waiting, &mut response.unknown_tagged_fields);
    }
    let measure = move || {
        let mut found: Vec<_> =
            log_dirs.iter().map(|log_dir| LogDirReplicas::new(log_dir)).collect();
        for partition in partitions {
            let place_of =
                |one: &Arc<BrokerLogDir>| log_dirs.iter().position(|it| Arc::ptr_eq(it, one));
            let index = place_of(&partition.log_dir());
            if let Some(found) = index.and_then(|index| found.get_mut(index)) {
                found.add(&partition, tells_compaction.then_some(now));
            }
            let Some(future) = partition.future() else { continue };
            let index = place_of(&future.folder);
            if let Some(found) = index.and_then(|index| found.get_mut(index)) {
                found.add_future(&partition, &future);
            }
        }
        let results = found
            .into_iter()
            .zip(cordoned)
            .map(|(found, is_cordoned)| DescribeLogDirsResult { is_cordoned, ..found.result() });
        DescribeLogDirsResponse { results: results.collect(), ..response }
    };
    after_job(call, measure, |_, response| {
        HandlerResult::Now(response.unwrap_or_else(error_response))
    })
}

/// Returns the requested partitions that this broker hosts, without duplicates.
fn requested_partitions(call: &Call<'_>, request: &DescribeLogDirsRequest) -> Vec<Arc<Partition>> {
    let held = &call.view.partitions;
    let Some(topics) = &request.topics else { return held.values().map(Arc::clone).collect() };
    let mut keys = BTreeSet::new();
    for topic in topics {
        let Some(id) = call.view.image.topic_id(&topic.topic) else { continue };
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

    /// Adds a partition. Offline partitions are skipped, as in Kafka. `now` is `Some` if the response can include the
    /// compaction progress.
    fn add(&mut self, partition: &Partition, now: Option<Now>) {
        let Ok(size) = partition.size_bytes() else { return };
        let mut entry = entry(partition, size);
        if let Some(compaction) = now.and_then(|now| partition.compaction(now)) {
            compaction.add_to(&mut entry.unknown_tagged_fields);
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
