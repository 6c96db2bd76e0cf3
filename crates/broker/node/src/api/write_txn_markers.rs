//! WriteTxnMarkers: a transaction coordinator on another broker writes commit or abort markers to partitions that this
//! broker leads. Operators also use this API to abort a hanging transaction (KIP-664).

use super::opening::when_open;
use crate::authorizer::Operation;
use crate::call::{Call, HandlerResult};
use crate::coordinators::TRANSACTIONS_TOPIC;
use crate::error::code_of;
use crate::partition::{Partition, PendingAppend};
use crate::replication::mirrors::read_only;
use crate::transactions::write_marker;
use crate::waiting::{Condition, wait_for};
use headwater_log::TransactionEnd;
use headwater_protocol::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult,
    WritableTxnMarkerTopic, WritableTxnMarkerTopicResult, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};
use headwater_protocol::records::EndTransactionMarker;
use headwater_transaction::Protocol;
use headwater_types::{ErrorCode, ProducerEpoch, ProducerId};
use std::sync::Arc;

/// How long to wait for the transaction markers to be committed, in ms. After a timeout, the coordinator sends them
/// again.
const COMMIT_WAIT_MS: i64 = 5_000;

/// The maximum number of transaction markers in one request. Each costs an append, and the worker serves no other
/// request meanwhile.
const MARKERS_MAX: usize = 100_000;

/// An appended marker, or the error that prevented the append.
type MarkerAppend = Result<(Arc<Partition>, PendingAppend), ErrorCode>;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: WriteTxnMarkersRequest,
) -> HandlerResult<WriteTxnMarkersResponse> {
    if !may_write_markers(call) {
        return respond(&request, || ErrorCode::ClusterAuthorizationFailed);
    }
    if partitions(&request).count() > MARKERS_MAX {
        return respond(&request, || ErrorCode::InvalidRequest);
    }
    let unopened =
        call.unopened(None, partitions(&request).map(|(_, topic, index)| (topic, index)));
    let waits = !unopened.is_empty();
    when_open(call, unopened, move |call| {
        if waits && !may_write_markers(call) {
            return respond(&request, || ErrorCode::ClusterAuthorizationFailed);
        }
        let coordinators = call
            .view
            .image
            .topic_named(TRANSACTIONS_TOPIC)
            .into_iter()
            .flat_map(|topic| topic.partitions());
        let newest_epoch =
            coordinators.map(|(_, partition)| partition.leader_epoch.0).max().unwrap_or(-1);
        let written: Vec<_> = partitions(&request)
            .map(|(marker, topic, index)| write(call, marker, topic, index, newest_epoch))
            .collect();
        let pending = written.iter().flatten();
        let pending = pending.map(|(partition, pending_append)| {
            (Arc::clone(partition), Condition::Committed(pending_append.end()))
        });
        wait_for(call, pending.collect(), COMMIT_WAIT_MS, move |_| {
            let mut outcomes = written.into_iter().map(outcome);
            respond(&request, || outcomes.next().unwrap_or(ErrorCode::UnknownServerError))
        })
    })
}

fn may_write_markers(call: &Call<'_>) -> bool {
    call.has_cluster_permission(Operation::Alter)
        || call.allows_on_cluster(Operation::ClusterAction)
}

fn partitions(
    request: &WriteTxnMarkersRequest,
) -> impl Iterator<Item = (&WritableTxnMarker, &str, i32)> {
    request.markers.iter().flat_map(|marker| {
        let topics = marker.topics.iter();
        topics.flat_map(move |topic| {
            topic.partition_indexes.iter().map(move |index| (marker, &*topic.name, *index))
        })
    })
}

fn write(
    call: &mut Call<'_>,
    marker: &WritableTxnMarker,
    topic: &str,
    index: i32,
    newest_epoch: i32,
) -> MarkerAppend {
    if marker.producer_id < 0 || marker.producer_epoch < 0 {
        return Err(ErrorCode::InvalidRequest);
    }
    call.exempt_from_time_quota();
    let partition = call.hosted_partition(topic, index)?;
    if read_only(&call.view.image, topic).is_some() {
        return Err(ErrorCode::PolicyViolation);
    }
    // A marker with a future coordinator epoch would fence the real coordinator. This broker's metadata may be stale,
    // so the error is retriable.
    if marker.coordinator_epoch > newest_epoch {
        return Err(ErrorCode::UnknownLeaderEpoch);
    }
    let end = TransactionEnd {
        producer: ProducerId(marker.producer_id),
        epoch: ProducerEpoch(marker.producer_epoch),
        marker: EndTransactionMarker {
            commit: marker.transaction_result,
            coordinator_epoch: marker.coordinator_epoch,
        },
        raises_epoch: Protocol::of_version(marker.transaction_version.into()) == Protocol::Second,
    };
    let pending_append = write_marker(call.node, &partition, end, call.now, call.out)?;
    Ok((partition, pending_append))
}

fn outcome(written: MarkerAppend) -> ErrorCode {
    match written.and_then(|(partition, pending_append)| {
        partition.is_append_committed(pending_append).map_err(|error| code_of(&error))
    }) {
        Ok(true) => ErrorCode::None,
        Ok(false) => ErrorCode::RequestTimedOut,
        Err(error) => error,
    }
}

/// Builds the response. `next_error` supplies each partition's error code, in request order.
fn respond(
    request: &WriteTxnMarkersRequest,
    mut next_error: impl FnMut() -> ErrorCode,
) -> HandlerResult<WriteTxnMarkersResponse> {
    let mut topic_result = |topic: &WritableTxnMarkerTopic| {
        let partitions =
            topic.partition_indexes.iter().map(|index| WritableTxnMarkerPartitionResult {
                partition_index: *index,
                error_code: next_error().code(),
                ..Default::default()
            });
        WritableTxnMarkerTopicResult {
            name: topic.name.clone(),
            partitions: partitions.collect(),
            ..Default::default()
        }
    };
    let markers = request.markers.iter().map(|marker| WritableTxnMarkerResult {
        producer_id: marker.producer_id,
        topics: marker.topics.iter().map(&mut topic_result).collect(),
        ..Default::default()
    });
    HandlerResult::Now(WriteTxnMarkersResponse { markers: markers.collect(), ..Default::default() })
}
