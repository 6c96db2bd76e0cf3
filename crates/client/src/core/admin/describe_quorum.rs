//! DescribeQuorum: who leads, votes in and follows the metadata log (KIP-595).

use crate::core::operation::{Answers, Operation, single_key};
use crate::core::{Refusal, Subject};
use headwater_protocol::Request;
use headwater_protocol::messages::describe_quorum::{
    DescribeQuorumRequest, DescribeQuorumResponse, PartitionData, ReplicaState, TopicData,
};
use headwater_protocol::wire::Str;
use headwater_types::{BrokerId, ErrorCode, Uuid};

/// The one partition that a quorum decides about.
const METADATA_TOPIC: &str = "__cluster_metadata";

/// The controllers and how far each is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumDescription {
    /// Who leads.
    pub leader: BrokerId,
    /// Counts leaders.
    pub leader_epoch: i32,
    /// Up to where the log is decided.
    pub high_watermark: i64,
    /// Those whose votes count.
    pub voters: Vec<QuorumReplica>,
    /// Those that only follow, as brokers do.
    pub observers: Vec<QuorumReplica>,
}

/// One copy of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumReplica {
    /// The node.
    pub id: BrokerId,
    /// Its folder; zero where the cluster does not tell (before KIP-853).
    pub directory: Uuid,
    /// The offset behind its last record; -1 where it is not known.
    pub log_end: i64,
    /// When it last asked the leader for records, in milliseconds since 1970.
    pub last_fetch_ms: Option<i64>,
    /// When it last had everything.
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
        // Apache Kafka's brokers answer with a leader of -1 while there is none.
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
