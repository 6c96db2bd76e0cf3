//! AlterReplicaLogDirs: chooses the log directory of a replica on this broker (KIP-113).
//!
//! The response only says whether the request was accepted. A replica in another directory moves in the background, and
//! naming its current directory cancels a move.

use super::support::{RESPONSE_ITEMS_MAX, refusal_of_size};
use crate::authorizer::Operation;
use crate::call::{Call, HandlerResult};
use crate::error::code_of;
use headwater_protocol::messages::alter_replica_log_dirs::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse,
};
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;
use std::collections::BTreeMap;
use std::path::Path;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: AlterReplicaLogDirsRequest,
) -> HandlerResult<AlterReplicaLogDirsResponse> {
    let allowed = call.allows_on_cluster(Operation::Alter);
    // A replica that the request names twice gets one result, and its last entry wins.
    let mut topics: BTreeMap<Str, BTreeMap<i32, ErrorCode>> = BTreeMap::new();
    let requested = request.dirs.iter().flat_map(|dir| &dir.topics);
    let refusal = refusal_of_size(requested.map(|topic| topic.partitions.len()).sum());
    let mut capacity = RESPONSE_ITEMS_MAX;
    for dir in request.dirs {
        for topic in dir.topics.into_iter().take(capacity) {
            let results = topics.entry(topic.name.clone()).or_default();
            for index in topic.partitions.into_iter().take(capacity) {
                capacity = capacity.saturating_sub(1);
                let outcome = match &refusal {
                    _ if !allowed => Err(ErrorCode::ClusterAuthorizationFailed),
                    Some((error, _)) => Err(*error),
                    None => alter_log_dir(call, Path::new(&*dir.path), &topic.name, index),
                };
                results.insert(index, outcome.err().unwrap_or(ErrorCode::None));
            }
        }
    }
    let results = topics.into_iter().map(|(topic_name, partitions)| {
        let partitions = partitions.into_iter().map(|(partition_index, error)| {
            AlterReplicaLogDirPartitionResult {
                partition_index,
                error_code: error.code(),
                ..AlterReplicaLogDirPartitionResult::default()
            }
        });
        AlterReplicaLogDirTopicResult {
            topic_name,
            partitions: partitions.collect(),
            ..AlterReplicaLogDirTopicResult::default()
        }
    });
    HandlerResult::Now(AlterReplicaLogDirsResponse {
        results: results.collect(),
        ..AlterReplicaLogDirsResponse::default()
    })
}

fn alter_log_dir(
    call: &mut Call<'_>,
    path: &Path,
    topic: &str,
    index: i32,
) -> Result<(), ErrorCode> {
    let node = call.node;
    let log_dir = node
        .log_dirs()
        .iter()
        .find(|log_dir| log_dir.path() == path)
        .ok_or(ErrorCode::LogDirNotFound)?;
    if log_dir.has_failed() {
        return Err(ErrorCode::KafkaStorageError);
    }
    if node.is_cordoned(log_dir, &call.view.settings) {
        return Err(ErrorCode::InvalidReplicaAssignment);
    }
    let partition = call.hosted_partition(topic, index)?;
    node.move_replica(&partition, log_dir, call.now, call.out).map_err(|error| code_of(&error))
}
