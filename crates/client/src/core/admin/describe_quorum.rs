//! DescribeQuorum: the leader, voters and observers of the metadata log (KIP-595).

use crate::core::operation::{Answers, Operation, single_key};
use crate::core::{Refusal, Subject};
use headwater_protocol::Request;
use headwater_protocol::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, PartitionData, ReplicaState, TopicData,
};
use headwater_protocol::wire::Str;
use headwater_types::{BrokerId, ErrorCode, Uuid};

/// The name of the metadata log's topic, which has a single partition.
const METADATA_TOPIC: &str = "__cluster_metadata";

/// The metadata quorum's members and their progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumDescription {
    /// The quorum's leader.
    pub leader: BrokerId,
    /// The leader's epoch.
    pub leader_epoch: i32,
    /// The offset up to which the metadata log is committed.
    pub high_watermark: i64,
    /// The voting members.
    pub voters: Vec<QuorumReplica>,
    /// The nodes that replicate the log without voting, such as brokers.
    pub observers: Vec<QuorumReplica>,
}

/// One replica of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumReplica {
    /// The node.
    pub id: BrokerId,
    /// Its directory id. Zero if the cluster does not report it (before KIP-853).
    pub directory: Uuid,
    /// The replica's log end offset, or -1 if unknown.
    pub log_end: i64,
    /// When the replica last fetched from the leader, in milliseconds since the Unix epoch.
    pub last_fetch_ms: Option<i64>,
    /// When the replica was last caught up with the leader, in milliseconds since the Unix epoch.
    pub last_caught_up_ms: Option<i64>,
}

impl From<&ReplicaState> for QuorumReplica {
    fn from(state: &ReplicaState) -> Self {
        let known = |ms: i64| (ms >= 0).then_some(ms);
        Self {
            id: BrokerId(state.replica_id),
            directory: state.replica_directory_id,
            log_end: state.log_end_offset,
            last_fetch_ms: known(state.last_fetch_timestamp),
            last_caught_up_ms: known(state.last_caught_up_timestamp),
        }
    }
}

/// Describes the metadata quorum.
#[derive(Clone, Copy, Debug, Default)]
pub struct DescribeQuorum;

impl Operation for DescribeQuorum {
    type Value = QuorumDescription;
    type Request = DescribeQuorumRequest;

    single_key!(AnyBroker, |_| Subject::Cluster);

    fn request(&self, _keys: &[()], _version: i16) -> Result<DescribeQuorumRequest, &'static str> {
        let topic = TopicData {
            topic_name: Str::from_static(METADATA_TOPIC),
            partitions: vec![PartitionData::default()],
            ..Default::default()
        };
        Ok(DescribeQuorumRequest { topics: vec![topic], ..Default::default() })
    }

    fn answered(
        &self,
        _keys: &[()],
        response: DescribeQuorumResponse,
        _version: i16,
    ) -> Answers<Self> {
        let refusal = |code, message: Option<&Str>| {
            let message = message.map(|text| &**text);
            Refusal::from_code(DescribeQuorumRequest::KEY, || Subject::Cluster, code, message)
        };
        if let Some(refusal) = refusal(response.error_code, response.error_message.as_ref()) {
            return vec![((), Err(refusal))];
        }
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let Some(partition) = partitions.next() else { return Vec::new() };
        // Report a leader id of -1 as LEADER_NOT_AVAILABLE. Apache Kafka's brokers send -1 while the quorum has no
        // leader.
        let none =
            if partition.leader_id < 0 { ErrorCode::LeaderNotAvailable } else { ErrorCode::None };
        let code = if partition.error_code == 0 { none.code() } else { partition.error_code };
        if let Some(refusal) = refusal(code, partition.error_message.as_ref()) {
            return vec![((), Err(refusal))];
        }
        let description = QuorumDescription {
            leader: BrokerId(partition.leader_id),
            leader_epoch: partition.leader_epoch,
            high_watermark: partition.high_watermark,
            voters: partition.current_voters.iter().map(Into::into).collect(),
            observers: partition.observers.iter().map(Into::into).collect(),
        };
        vec![((), Ok(description))]
    }
}
