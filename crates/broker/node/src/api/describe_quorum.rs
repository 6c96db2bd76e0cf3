//! DescribeQuorum: the leader, voters and observers of the metadata log (KIP-595, KIP-836, KIP-853).

use super::support::{CLUSTER_NOT_ALLOWED, NOT_HOSTED, outcome};
use crate::authorizer::Operation;
use crate::call::{AwaitCommand, Call, HandlerResult};
use crate::quorum::{QuorumReplica, QuorumStatus};
use crate::topic_name::METADATA_TOPIC;
use headwater_metadata::command::{Command, CommandReply, MemberProgress, QuorumProgress};
use headwater_metadata::image::Image;
use headwater_protocol::Refuse;
use headwater_protocol::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, Listener, Node, PartitionData, ReplicaState,
    ResponsePartitionData, ResponseTopicData, TopicData,
};
use headwater_protocol::wire::Str;
use headwater_types::{DirectoryId, ErrorCode};

/// The only partition of the metadata log.
const METADATA_PARTITION: i32 = 0;
/// First version that reports the voters' directory ids and endpoints (KIP-853).
const NAMES_DIRECTORIES_FROM: i16 = 2;
/// An error response lists at most this many unknown topics, and this many partitions per topic.
const UNKNOWN_LISTED_MAX: usize = 100;
/// How long this broker waits for the quorum leader's response.
const LEADER_WAIT_MS: i64 = 5_000;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: DescribeQuorumRequest,
) -> HandlerResult<DescribeQuorumResponse> {
    if !call.allows_on_cluster(Operation::Describe) {
        let error = ErrorCode::ClusterAuthorizationFailed;
        return HandlerResult::Now(request.refused(error, Some(CLUSTER_NOT_ALLOWED)));
    }
    let [topic] = request.topics.as_slice() else {
        return HandlerResult::Now(not_hosted(request.topics));
    };
    if !is_metadata_log(topic) {
        return HandlerResult::Now(not_hosted(request.topics));
    }
    let status = call.node.quorum();
    if status.leader.is_none() || call.view.image.members().next().is_none() {
        return HandlerResult::Now(describe(call, &request, &status));
    }
    // Ask the quorum leader, because only it knows the other members' replication progress.
    call.command(Command::DescribeQuorum);
    AwaitCommand::park(Some(call.now.deadline_after(LEADER_WAIT_MS)), move |call, wake| {
        let status = outcome(wake, |reply| match reply {
            CommandReply::Quorum(progress) => Some(status_of(&progress, &call.view.image)),
            _ => None,
        });
        describe(call, &request, &status.unwrap_or_default())
    })
}

fn status_of(progress: &QuorumProgress, image: &Image) -> QuorumStatus {
    let replica = |member: &MemberProgress| QuorumReplica {
        node: member.key.node,
        directory: member.key.directory,
        log_end: member.log_end.0,
        last_fetch_ms: member.last_heard_ms,
        last_caught_up_ms: member.last_caught_up_ms,
    };
    let endpoints = image.members().filter_map(|one| Some((one.node, vec![one.endpoint.clone()?])));
    QuorumStatus {
        leader: Some(progress.leader),
        epoch: progress.epoch.0,
        high_watermark: progress.high_watermark.0,
        voters: progress.voters.iter().map(replica).collect(),
        observers: progress.observers.iter().map(replica).collect(),
        endpoints: endpoints.collect(),
    }
}

fn describe(
    call: &Call<'_>,
    request: &DescribeQuorumRequest,
    status: &QuorumStatus,
) -> DescribeQuorumResponse {
    let Some(leader) = status.leader else {
        let text = Str::from_static("The metadata quorum has no leader now.");
        return request.refused(ErrorCode::LeaderNotAvailable, Some(text));
    };
    let partition = ResponsePartitionData {
        partition_index: METADATA_PARTITION,
        error_message: Some(Str::new()),
        leader_id: leader.0,
        leader_epoch: status.epoch,
        high_watermark: status.high_watermark,
        current_voters: replicas(call, &status.voters),
        observers: replicas(call, &status.observers),
        ..ResponsePartitionData::default()
    };
    DescribeQuorumResponse {
        error_message: Some(Str::new()),
        topics: vec![ResponseTopicData {
            topic_name: Str::from_static(METADATA_TOPIC),
            partitions: vec![partition],
            ..ResponseTopicData::default()
        }],
        nodes: if call.api_version >= NAMES_DIRECTORIES_FROM { nodes(status) } else { Vec::new() },
        ..DescribeQuorumResponse::default()
    }
}

fn is_metadata_log(topic: &TopicData) -> bool {
    &*topic.topic_name == METADATA_TOPIC
        && matches!(topic.partitions.as_slice(), [partition] if is_metadata_partition(partition))
}

fn is_metadata_partition(partition: &PartitionData) -> bool {
    partition.partition_index == METADATA_PARTITION
}

fn replicas(call: &Call<'_>, replicas: &[QuorumReplica]) -> Vec<ReplicaState> {
    // For the leader's own entry, report a missing timestamp as the current time, because the leader is always caught
    // up.
    let or_now = |time_ms| if time_ms < 0 { call.now.wall_ms } else { time_ms };
    let leader = call.node.quorum().leader;
    replicas
        .iter()
        .map(|replica| {
            let leads = leader == Some(replica.node);
            let time = |time_ms| if leads { or_now(time_ms) } else { time_ms };
            ReplicaState {
                replica_id: replica.node.0,
                replica_directory_id: if call.api_version >= NAMES_DIRECTORIES_FROM {
                    replica.directory
                } else {
                    DirectoryId::ZERO
                },
                log_end_offset: replica.log_end,
                last_fetch_timestamp: time(replica.last_fetch_ms),
                last_caught_up_timestamp: time(replica.last_caught_up_ms),
                ..ReplicaState::default()
            }
        })
        .collect()
}

/// Where the voters' controllers can be reached.
fn nodes(status: &QuorumStatus) -> Vec<Node> {
    let nodes = status.endpoints.iter().map(|(node, endpoints)| Node {
        node_id: node.0,
        listeners: endpoints
            .iter()
            .map(|endpoint| Listener {
                name: Str::from(&*endpoint.name),
                host: Str::from(&*endpoint.host),
                port: endpoint.port,
                ..Listener::default()
            })
            .collect(),
        ..Node::default()
    });
    nodes.collect()
}

/// Reports every requested partition as unknown, because the request must name the metadata log and nothing else.
fn not_hosted(topics: Vec<TopicData>) -> DescribeQuorumResponse {
    let topics = topics.into_iter().take(UNKNOWN_LISTED_MAX).map(|topic| ResponseTopicData {
        partitions: topic
            .partitions
            .iter()
            .take(UNKNOWN_LISTED_MAX)
            .map(|partition| ResponsePartitionData {
                partition_index: partition.partition_index,
                error_code: ErrorCode::UnknownTopicOrPartition.code(),
                error_message: Some(NOT_HOSTED),
                ..ResponsePartitionData::default()
            })
            .collect(),
        topic_name: topic.topic_name,
        ..ResponseTopicData::default()
    });
    DescribeQuorumResponse {
        error_message: Some(Str::new()),
        topics: topics.collect(),
        ..DescribeQuorumResponse::default()
    }
}
