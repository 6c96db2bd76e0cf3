//! The API table: every request this broker answers, in one place. Start reading here.
//!
//! The table has every implemented API. It also has the APIs of unimplemented features if Kafka responds to them even
//! when the feature is disabled. Each API has one handler file that reads from top to bottom: parse, authorise, route,
//! act, respond.

mod acls;
mod add_partitions_to_txn;
mod alter_configs;
mod alter_partition_reassignments;
mod alter_replica_log_dirs;
mod alter_user_scram_credentials;
mod api_versions;
mod client_quotas;
mod configs;
mod consumer_group_describe;
mod consumer_group_heartbeat;
mod create_partitions;
mod create_topics;
mod delegation_tokens;
mod delete_groups;
mod delete_records;
mod delete_topics;
mod delete_transactional_ids;
mod describe_cluster;
mod describe_configs;
mod describe_groups;
pub(crate) mod describe_log_dirs;
mod describe_producers;
mod describe_quorum;
mod describe_topic_partitions;
mod describe_user_scram_credentials;
mod elect_leaders;
mod end_txn;
mod fetch;
mod find_coordinator;
mod heartbeat;
mod incremental_alter_configs;
mod ineffective_entries;
mod init_producer_id;
mod join_group;
mod leader_hints;
mod leave_group;
mod list_config_resources;
mod list_groups;
mod list_offsets;
mod list_partition_reassignments;
mod members;
mod metadata;
mod mirror;
mod mirror_recovery;
mod mirror_visibility;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod offset_for_leader_epoch;
mod opening;
mod own_sync;
mod produce;
mod sasl;
mod set_aside;
mod share_acknowledge;
mod share_fetch;
mod share_group_describe;
mod share_group_heartbeat;
mod share_group_offsets;
mod share_group_state;
mod streams_group_describe;
mod streams_group_heartbeat;
mod streams_group_topology_description_update;
mod support;
mod sync_group;
mod tier;
mod transactions;
mod txn_offset_commit;
mod update_features;
mod write_txn_markers;

use crate::call::{Call, Step, run};
use headwater_protocol::messages;
use headwater_protocol::wire::{DecodeError, Reader};
use headwater_protocol::{ApiKey, Request};

/// One supported API in `TABLE`, with its versions and its handler.
pub(crate) struct Api {
    /// The API key.
    pub key: ApiKey,
    /// The versions that ApiVersions offers.
    pub advertised: (i16, i16),
    /// The lowest version that is actually served. A lower one closes the connection, as in Kafka. Produce is
    /// advertised from version 0 only because librdkafka before 2.11.1 derives features from the range, and stops
    /// compressing if it does not begin at 0.
    pub served_from: i16,
    /// Decodes a request, handles it, and encodes the response.
    pub handler: fn(&mut Call<'_>, &mut Reader) -> Result<Step, DecodeError>,
}

/// Builds a `TABLE` entry for an API that is served in every version that the codec supports.
macro_rules! api {
    ($module:ident :: $request:ident => $handler:path) => {
        api!($module::$request, advertised from *messages::$module::$request::VERSIONS.start() => $handler)
    };
    ($module:ident :: $request:ident, advertised from $first:expr => $handler:path) => {
        api!($module::$request, $first, $handler, |response, ms| response.throttle_time_ms = ms)
    };
    ($module:ident :: $request:ident, without throttle time => $handler:path) => {
        api!($module::$request, *messages::$module::$request::VERSIONS.start(), $handler, |_, _| {})
    };
    ($module:ident :: $request:ident, $first:expr, $handler:path, $set_delay:expr) => {
        Api {
            key: <messages::$module::$request as Request>::KEY,
            advertised: ($first, *messages::$module::$request::VERSIONS.end()),
            served_from: *messages::$module::$request::VERSIONS.start(),
            handler: |call, reader| run::<messages::$module::$request>(call, reader, $handler, $set_delay),
        }
    };
}

/// Every supported API, ordered by key.
pub(crate) static TABLE: &[Api] = &[
    api!(produce::ProduceRequest, advertised from 0 => produce::handle),
    api!(fetch::FetchRequest => fetch::handle),
    api!(list_offsets::ListOffsetsRequest => list_offsets::handle),
    api!(metadata::MetadataRequest => metadata::handle),
    api!(offset_commit::OffsetCommitRequest => offset_commit::handle),
    api!(offset_fetch::OffsetFetchRequest => offset_fetch::handle),
    api!(find_coordinator::FindCoordinatorRequest => find_coordinator::handle),
    api!(join_group::JoinGroupRequest => join_group::handle),
    api!(heartbeat::HeartbeatRequest => heartbeat::handle),
    api!(leave_group::LeaveGroupRequest => leave_group::handle),
    api!(sync_group::SyncGroupRequest => sync_group::handle),
    api!(describe_groups::DescribeGroupsRequest => describe_groups::handle),
    api!(list_groups::ListGroupsRequest => list_groups::handle),
    Api {
        key: ApiKey::SaslHandshake,
        advertised: (0, 1),
        served_from: 0,
        handler: sasl::handshake,
    },
    Api {
        key: ApiKey::ApiVersions,
        advertised: api_versions::VERSIONS,
        served_from: 0,
        handler: api_versions::handle_any_version,
    },
    api!(create_topics::CreateTopicsRequest => create_topics::handle),
    api!(delete_topics::DeleteTopicsRequest => delete_topics::handle),
    api!(delete_records::DeleteRecordsRequest => delete_records::handle),
    api!(init_producer_id::InitProducerIdRequest => init_producer_id::handle),
    api!(offset_for_leader_epoch::OffsetForLeaderEpochRequest => offset_for_leader_epoch::handle),
    api!(add_partitions_to_txn::AddPartitionsToTxnRequest => add_partitions_to_txn::handle),
    api!(add_offsets_to_txn::AddOffsetsToTxnRequest => add_partitions_to_txn::add_offsets),
    api!(end_txn::EndTxnRequest => end_txn::handle),
    api!(write_txn_markers::WriteTxnMarkersRequest, without throttle time => write_txn_markers::handle),
    api!(txn_offset_commit::TxnOffsetCommitRequest => txn_offset_commit::handle),
    api!(describe_acls::DescribeAclsRequest => acls::describe),
    api!(create_acls::CreateAclsRequest => acls::create),
    api!(delete_acls::DeleteAclsRequest => acls::delete),
    Api {
        key: ApiKey::DescribeConfigs,
        advertised: describe_configs::VERSIONS,
        served_from: describe_configs::VERSIONS.0,
        handler: describe_configs::handle,
    },
    api!(alter_configs::AlterConfigsRequest => alter_configs::handle),
    api!(alter_replica_log_dirs::AlterReplicaLogDirsRequest => alter_replica_log_dirs::handle),
    api!(describe_log_dirs::DescribeLogDirsRequest => describe_log_dirs::handle),
    Api {
        key: ApiKey::SaslAuthenticate,
        advertised: (0, 2),
        served_from: 0,
        handler: sasl::authenticate,
    },
    api!(create_partitions::CreatePartitionsRequest => create_partitions::handle),
    api!(create_delegation_token::CreateDelegationTokenRequest => delegation_tokens::create),
    api!(renew_delegation_token::RenewDelegationTokenRequest => delegation_tokens::renew),
    api!(expire_delegation_token::ExpireDelegationTokenRequest => delegation_tokens::expire),
    api!(describe_delegation_token::DescribeDelegationTokenRequest => delegation_tokens::describe),
    api!(delete_groups::DeleteGroupsRequest => delete_groups::handle),
    api!(elect_leaders::ElectLeadersRequest => elect_leaders::handle),
    api!(incremental_alter_configs::IncrementalAlterConfigsRequest =>
        incremental_alter_configs::handle),
    api!(alter_partition_reassignments::AlterPartitionReassignmentsRequest =>
        alter_partition_reassignments::handle),
    api!(list_partition_reassignments::ListPartitionReassignmentsRequest =>
        list_partition_reassignments::handle),
    api!(offset_delete::OffsetDeleteRequest => offset_delete::handle),
    api!(describe_client_quotas::DescribeClientQuotasRequest => client_quotas::describe),
    api!(alter_client_quotas::AlterClientQuotasRequest => client_quotas::alter),
    api!(describe_user_scram_credentials::DescribeUserScramCredentialsRequest =>
        describe_user_scram_credentials::handle),
    api!(alter_user_scram_credentials::AlterUserScramCredentialsRequest =>
        alter_user_scram_credentials::handle),
    api!(describe_quorum::DescribeQuorumRequest, without throttle time => describe_quorum::handle),
    api!(update_features::UpdateFeaturesRequest => update_features::handle),
    api!(describe_cluster::DescribeClusterRequest => describe_cluster::handle),
    api!(describe_producers::DescribeProducersRequest => describe_producers::handle),
    api!(unregister_broker::UnregisterBrokerRequest => members::unregister_broker),
    api!(describe_transactions::DescribeTransactionsRequest => transactions::describe),
    api!(list_transactions::ListTransactionsRequest => transactions::list),
    api!(consumer_group_heartbeat::ConsumerGroupHeartbeatRequest =>
        consumer_group_heartbeat::handle),
    api!(consumer_group_describe::ConsumerGroupDescribeRequest =>
        consumer_group_describe::handle),
    api!(list_config_resources::ListConfigResourcesRequest => list_config_resources::handle),
    api!(describe_topic_partitions::DescribeTopicPartitionsRequest =>
        describe_topic_partitions::handle),
    api!(share_group_heartbeat::ShareGroupHeartbeatRequest => share_group_heartbeat::handle),
    api!(share_group_describe::ShareGroupDescribeRequest => share_group_describe::handle),
    api!(share_fetch::ShareFetchRequest => share_fetch::handle),
    api!(share_acknowledge::ShareAcknowledgeRequest => share_acknowledge::handle),
    api!(add_raft_voter::AddRaftVoterRequest => members::add_voter),
    api!(remove_raft_voter::RemoveRaftVoterRequest => members::remove_voter),
    api!(initialize_share_group_state::InitializeShareGroupStateRequest, without throttle time =>
        share_group_state::handle),
    api!(read_share_group_state::ReadShareGroupStateRequest, without throttle time =>
        share_group_state::handle),
    api!(write_share_group_state::WriteShareGroupStateRequest, without throttle time =>
        share_group_state::handle),
    api!(delete_share_group_state::DeleteShareGroupStateRequest, without throttle time =>
        share_group_state::handle),
    api!(read_share_group_state_summary::ReadShareGroupStateSummaryRequest, without throttle time =>
        share_group_state::handle),
    api!(streams_group_heartbeat::StreamsGroupHeartbeatRequest => streams_group_heartbeat::handle),
    api!(streams_group_describe::StreamsGroupDescribeRequest => streams_group_describe::handle),
    api!(describe_share_group_offsets::DescribeShareGroupOffsetsRequest =>
        share_group_offsets::describe),
    api!(alter_share_group_offsets::AlterShareGroupOffsetsRequest => share_group_offsets::alter),
    api!(delete_share_group_offsets::DeleteShareGroupOffsetsRequest => share_group_offsets::delete),
    api!(streams_group_topology_description_update::StreamsGroupTopologyDescriptionUpdateRequest =>
        streams_group_topology_description_update::handle),
    api!(unregister_controller::UnregisterControllerRequest => members::unregister_controller),
    api!(mirror::MirrorRequest => mirror::handle),
    api!(tier::TierRequest => tier::handle),
    api!(set_aside::SetAsideRequest => set_aside::handle),
    api!(delete_transactional_ids::DeleteTransactionalIdsRequest =>
        delete_transactional_ids::handle),
];

/// The table index and row for a request, if its API and version are served.
pub(crate) fn find(api_key: i16, api_version: i16) -> Option<(usize, &'static Api)> {
    let (row, api) = TABLE.iter().enumerate().find(|(_, api)| api.key.code() == api_key)?;
    let known = (api.served_from..=api.advertised.1).contains(&api_version);
    // ApiVersions accepts any version, because its response lists the supported ones.
    (known || api.key == ApiKey::ApiVersions).then_some((row, api))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_in_order_and_names_each_api_once() {
        assert!(TABLE.windows(2).all(|pair| pair[0].key.code() < pair[1].key.code()));
    }

    #[test]
    fn versions_that_are_not_answered_are_not_found() {
        assert!(find(ApiKey::Produce.code(), 2).is_none(), "offered, but not answered");
        assert!(find(ApiKey::Produce.code(), 3).is_some());
        assert!(find(ApiKey::Produce.code(), 99).is_none());
        assert!(find(ApiKey::ShareFetch.code(), 0).is_none(), "Kafka has withdrawn it");
        assert!(find(ApiKey::ApiVersions.code(), 99).is_some(), "it has an answer to any version");
        assert!(find(-1, 0).is_none());
    }
}
