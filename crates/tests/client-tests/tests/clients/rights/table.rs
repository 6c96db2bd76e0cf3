//! The requests with their rights. Many name a stale member or producer, so that they change nothing.

use super::{Case, HIDDEN, ask, case, errors, succeed};
use headwater_client::acl::Operation::*;
use headwater_client::acl::{Resource, ResourceType};
use headwater_client::{Connection, ErrorCode, ProducerId, Str, Uuid};
use headwater_harness::wait::until;
use headwater_protocol::messages::*;
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord, ProducerStamp};
use headwater_protocol::wire::Records;
use headwater_types::ProducerEpoch;

const CLUSTER: Resource = Resource::CLUSTER;
const TOPIC: Resource = Resource::prefixed(ResourceType::Topic, "orders");
const GROUP: Resource = Resource::prefixed(ResourceType::Group, "readers");
const ID: Resource = Resource::prefixed(ResourceType::TransactionalId, "writer");
const OWNER: Resource = Resource::literal(ResourceType::User, "User:owner");

const NO_TOPIC: i16 = ErrorCode::TopicAuthorizationFailed.code();
const NO_GROUP: i16 = ErrorCode::GroupAuthorizationFailed.code();
const NO_CLUSTER: i16 = ErrorCode::ClusterAuthorizationFailed.code();
const NO_ID: i16 = ErrorCode::TransactionalIdAuthorizationFailed.code();
const NO_TOKEN: i16 = ErrorCode::DelegationTokenAuthorizationFailed.code();

const TIMEOUT_MS: i32 = 300_000;

/// A message whose other fields have their defaults. `field[..]` is a list of one element, `field?[..]` the
/// same in a nullable field, and `field?{..}` a nullable structure. `:` converts the value, and `=` does not.
macro_rules! message {
    (@set $it:ident) => {};
    (@set $it:ident $field:ident: $value:expr $(, $($rest:tt)*)?) => {
        $it.$field = $value.into();
        message!(@set $it $($($rest)*)?);
    };
    (@set $it:ident $field:ident = $value:expr $(, $($rest:tt)*)?) => {
        $it.$field = $value;
        message!(@set $it $($($rest)*)?);
    };
    (@set $it:ident $field:ident [$($inner:tt)*] $(, $($rest:tt)*)?) => {
        let _inner = only(&mut $it.$field);
        message!(@set _inner $($inner)*);
        message!(@set $it $($($rest)*)?);
    };
    (@set $it:ident $field:ident ? [$($inner:tt)*] $(, $($rest:tt)*)?) => {
        let _inner = only($it.$field.insert(Vec::new()));
        message!(@set _inner $($inner)*);
        message!(@set $it $($($rest)*)?);
    };
    (@set $it:ident $field:ident ? {$($inner:tt)*} $(, $($rest:tt)*)?) => {
        let inner = $it.$field.get_or_insert_default();
        message!(@set inner $($inner)*);
        message!(@set $it $($($rest)*)?);
    };
    ($kind:ty $(, $($fields:tt)*)?) => {{
        let message = &mut <$kind>::default();
        message!(@set message $($($fields)*)?);
        message.clone()
    }};
}

/// A row from the versions and the request.
macro_rules! row {
    ($versions:expr, $($message:tt)*) => {
        case(&$versions, message!($($message)*))
    };
}

fn only<T: Default>(list: &mut Vec<T>) -> &mut T {
    list.push(T::default());
    &mut list[0]
}

fn text(text: &str) -> Str {
    text.into()
}

/// Creates the topics, groups and transactions that the rows name, and returns the rows.
pub async fn prepare(admin: &Connection) -> Vec<Case> {
    let id = create_topic(admin, "orders").await;
    let doomed = create_topic(admin, "orders-by-id").await;
    create_topic(admin, "orders-by-name").await;
    let mut cases = records(id);
    cases.extend(topics(id, doomed));
    cases.extend(groups(admin, id).await);
    cases.extend(share_groups(admin, id).await);
    cases.extend(transactions(admin, id).await);
    cases.extend(configs());
    cases.extend(cluster());
    cases.extend(security(admin).await);
    cases
}

#[rustfmt::skip]
async fn create_topic(admin: &Connection, name: &str) -> Uuid {
    let create = message!(create_topics::CreateTopicsRequest, timeout_ms = TIMEOUT_MS,
        topics[name: name, num_partitions = 1, replication_factor = 1]);
    let id = succeed(admin, 7, &create).await.topics[0].topic_id;
    let end = message!(list_offsets::ListOffsetsRequest, replica_id = -1, topics[name: name, partitions[timestamp = -1]]);
    until(async || errors::<list_offsets::ListOffsetsRequest>(&ask(admin, 7, &end).await, 7).is_empty()).await;
    id
}

fn batch(producer: Option<ProducerStamp>) -> Records {
    let options =
        BatchOptions { producer, transactional: producer.is_some(), ..BatchOptions::default() };
    let mut batch = BatchBuilder::new(options);
    batch.push(NewRecord { timestamp: -1, ..NewRecord::default() }).unwrap();
    Records::in_memory(batch.finish().unwrap().into_bytes())
}

#[rustfmt::skip]
fn records(id: Uuid) -> Vec<Case> {
    let epochs = || row!([2, 4], offset_for_leader_epoch::OffsetForLeaderEpochRequest, topics[topic: "orders", partitions[]]);
    vec![
        row!([3, 12, 13], produce::ProduceRequest, acks = -1, timeout_ms = TIMEOUT_MS,
            topic_data[name: "orders", topic_id = id, partition_data[records: batch(None)]])
            .needs(Write, TOPIC, NO_TOPIC),
        row!([12], produce::ProduceRequest, acks = 1, topic_data[name: "orders-absent", partition_data[records: batch(None)]])
            .needs(Write, TOPIC, NO_TOPIC).then(ErrorCode::UnknownTopicOrPartition),
        row!([4, 12, 18], fetch::FetchRequest, topics[topic: "orders", topic_id = id, partitions[]])
            .needs(Read, TOPIC, NO_TOPIC),
        row!([12], fetch::FetchRequest, topics[topic: "orders-absent", partitions[]])
            .needs(Read, TOPIC, NO_TOPIC).then(ErrorCode::UnknownTopicOrPartition),
        row!([12, 14], fetch::FetchRequest, replica_id = 9, topics[topic: "orders", topic_id = id, partitions[]])
            .needs(ClusterAction, CLUSTER, NO_TOPIC).then(ErrorCode::NotLeaderOrFollower),
        row!([1, 11], list_offsets::ListOffsetsRequest, replica_id = -1, topics[name: "orders", partitions[timestamp = -1]])
            .needs(Describe, TOPIC, NO_TOPIC),
        epochs().needs(Describe, TOPIC, NO_TOPIC),
        epochs().needs(ClusterAction, CLUSTER, NO_TOPIC),
        row!([0, 2], delete_records::DeleteRecordsRequest, timeout_ms = TIMEOUT_MS, topics[name: "orders", partitions[]])
            .needs(Delete, TOPIC, NO_TOPIC),
        row!([0], describe_producers::DescribeProducersRequest, topics[name: "orders", partition_indexes: [0]])
            .needs(Read, TOPIC, NO_TOPIC),
    ]
}

#[rustfmt::skip]
fn topics(id: Uuid, doomed: Uuid) -> Vec<Case> {
    let auto_create = |name| row!([13], metadata::MetadataRequest, topics?[name: text(name)])
        .needs(Describe, TOPIC, NO_TOPIC).then(ErrorCode::UnknownTopicOrPartition);
    let create = message!(create_topics::CreateTopicsRequest, validate_only = true,
        topics[name: "orders-new", num_partitions = 1, replication_factor = 1]);
    let delete = |name| row!([5], delete_topics::DeleteTopicsRequest, timeout_ms = TIMEOUT_MS, topic_names: [text(name)]);
    vec![
        row!([0, 13], metadata::MetadataRequest, topics?[name: text("orders")]).needs(Describe, TOPIC, NO_TOPIC),
        row!([12, 13], metadata::MetadataRequest, topics?[topic_id = id, name = None]).needs(Describe, TOPIC, NO_TOPIC),
        row!([1, 13], metadata::MetadataRequest, topics = None).shows("orders").needs(Describe, TOPIC, HIDDEN),
        row!([4, 13], metadata::MetadataRequest, allow_auto_topic_creation = false, topics?[name: text("orders-absent")])
            .needs(Describe, TOPIC, NO_TOPIC).then(ErrorCode::UnknownTopicOrPartition),
        row!([8, 13], metadata::MetadataRequest, include_topic_authorized_operations = true, topics = None)
            .shows("topic_authorized_operations: 264").needs(Read, TOPIC, HIDDEN),
        auto_create("orders-auto-1").needs(Create, TOPIC, NO_TOPIC),
        auto_create("orders-auto-2").needs(Create, CLUSTER, NO_TOPIC),
        row!([0], describe_topic_partitions::DescribeTopicPartitionsRequest, topics[name: "orders"])
            .needs(Describe, TOPIC, NO_TOPIC),
        row!([0], describe_topic_partitions::DescribeTopicPartitionsRequest).shows("orders").needs(Describe, TOPIC, HIDDEN),
        case(&[2, 4], create.clone()).needs(Create, TOPIC, NO_TOPIC),
        case(&[2, 4], create.clone()).needs(Create, CLUSTER, NO_TOPIC),
        case(&[5, 7], create).shows("retention.ms").needs(Create, TOPIC, NO_TOPIC).needs(DescribeConfigs, TOPIC, HIDDEN),
        row!([0, 3], create_partitions::CreatePartitionsRequest, timeout_ms = TIMEOUT_MS, validate_only = true,
            topics[name: "orders", count = 2, assignments = None])
            .needs(Alter, TOPIC, NO_TOPIC),
        delete("orders-by-name").needs(Delete, TOPIC, NO_TOPIC),
        delete("orders-absent").needs(Describe, TOPIC, NO_TOPIC).then(ErrorCode::UnknownTopicOrPartition),
        delete("orders-absent").needs(Delete, CLUSTER, NO_TOPIC).then(ErrorCode::UnknownTopicOrPartition),
        row!([6], delete_topics::DeleteTopicsRequest, timeout_ms = TIMEOUT_MS, topics[topic_id = doomed])
            .needs(Delete, TOPIC, NO_TOPIC),
    ]
}

#[rustfmt::skip]
async fn groups(admin: &Connection, id: Uuid) -> Vec<Case> {
    let find = message!(find_coordinator::FindCoordinatorRequest, key: "readers");
    succeed(admin, 3, &find).await;
    let commit = message!(offset_commit::OffsetCommitRequest, group_id: "readers", topics[name: "orders", topic_id = id, partitions[]]);
    succeed(admin, 9, &commit).await;
    let consumer = message!(consumer_group_heartbeat::ConsumerGroupHeartbeatRequest, group_id: "readers-new", member_id: "m",
        rebalance_timeout_ms = TIMEOUT_MS, subscribed_topic_names: vec![text("orders")], topic_partitions: Vec::new());
    until(async || succeed(admin, 1, &consumer).await.assignment.is_some_and(|it| !it.topic_partitions.is_empty())).await;
    let streams = message!(streams_group_heartbeat::StreamsGroupHeartbeatRequest, group_id: "readers-streams", member_id: "m",
        rebalance_timeout_ms = TIMEOUT_MS, process_id: text("p"), active_tasks: Vec::new(), standby_tasks: Vec::new(),
        warmup_tasks: Vec::new(), topology?{subtopologies[subtopology_id: "0", source_topics: [text("orders")]]});
    let stranger = |case: Case| case.needs(Read, GROUP, NO_GROUP).then(ErrorCode::UnknownMemberId);
    let list = || row!([0, 5], list_groups::ListGroupsRequest).shows("readers");
    vec![
        case(&[0, 3], find).needs(Describe, GROUP, NO_GROUP),
        row!([4, 6], find_coordinator::FindCoordinatorRequest, coordinator_keys: [text("readers")]).needs(Describe, GROUP, NO_GROUP),
        case(&[2, 9, 10], commit).needs(Read, GROUP, NO_GROUP).needs(Read, TOPIC, NO_TOPIC),
        row!([1, 7], offset_fetch::OffsetFetchRequest, group_id: "readers", topics?[name: "orders", partition_indexes: [0]])
            .needs(Describe, GROUP, NO_GROUP).needs(Describe, TOPIC, NO_TOPIC),
        row!([8, 10], offset_fetch::OffsetFetchRequest,
            groups[group_id: "readers", topics?[name: "orders", topic_id = id, partition_indexes: [0]]])
            .needs(Describe, GROUP, NO_GROUP).needs(Describe, TOPIC, NO_TOPIC),
        row!([9], offset_fetch::OffsetFetchRequest, groups[group_id: "readers", topics = None])
            .shows("orders").needs(Describe, GROUP, NO_GROUP).needs(Describe, TOPIC, HIDDEN),
        stranger(row!([0, 9], join_group::JoinGroupRequest, group_id: "readers", member_id: "m", session_timeout_ms = 30_000,
            protocol_type: "consumer", protocols[name: "range"])),
        stranger(row!([0, 4], sync_group::SyncGroupRequest, group_id: "readers", member_id: "m")),
        stranger(row!([0, 4], heartbeat::HeartbeatRequest, group_id: "readers", member_id: "m")),
        stranger(row!([0, 2], leave_group::LeaveGroupRequest, group_id: "readers", member_id: "m")),
        stranger(row!([3, 5], leave_group::LeaveGroupRequest, group_id: "readers", members[member_id: "m"])),
        row!([0, 6], describe_groups::DescribeGroupsRequest, groups: [text("readers")]).needs(Describe, GROUP, NO_GROUP),
        list().needs(Describe, GROUP, HIDDEN),
        list().needs(Describe, CLUSTER, HIDDEN),
        // CVE-2026-41115: Kafka's manual named READ here, although DESCRIBE shows the members.
        row!([0, 1], consumer_group_describe::ConsumerGroupDescribeRequest, group_ids: [text("readers-new")])
            .needs(Describe, GROUP, NO_GROUP).needs(Describe, TOPIC, NO_TOPIC),
        case(&[0, 1], consumer).needs(Read, GROUP, NO_GROUP).needs(Describe, TOPIC, NO_TOPIC),
        case(&[0, 1], streams).needs(Read, GROUP, NO_GROUP).needs(Describe, TOPIC, NO_TOPIC),
        row!([0, 1], streams_group_describe::StreamsGroupDescribeRequest, group_ids: [text("readers-streams")])
            .needs(Describe, GROUP, NO_GROUP).needs(Describe, TOPIC, NO_TOPIC),
        row!([0], streams_group_topology_description_update::StreamsGroupTopologyDescriptionUpdateRequest,
            group_id: "readers-streams", member_id: "m").needs(Read, GROUP, NO_GROUP).then(ErrorCode::UnsupportedVersion),
        row!([0], offset_delete::OffsetDeleteRequest, group_id: "readers", topics[name: "orders", partitions[]])
            .needs(Delete, GROUP, NO_GROUP).needs(Read, TOPIC, NO_TOPIC),
        row!([0, 3], delete_groups::DeleteGroupsRequest, groups_names: [text("readers-absent")])
            .needs(Delete, GROUP, NO_GROUP).then(ErrorCode::GroupIdNotFound),
    ]
}

#[rustfmt::skip]
async fn share_groups(admin: &Connection, id: Uuid) -> Vec<Case> {
    let join = message!(share_group_heartbeat::ShareGroupHeartbeatRequest, group_id: "readers-share", member_id: "m",
        subscribed_topic_names: vec![text("orders")]);
    until(async || succeed(admin, 1, &join).await.assignment.is_some_and(|it| !it.topic_partitions.is_empty())).await;
    let between_brokers = [
        row!([6], find_coordinator::FindCoordinatorRequest, key_type = 2, coordinator_keys: [text(&format!("state:{id}:0"))]),
        row!([0], initialize_share_group_state::InitializeShareGroupStateRequest, group_id: "state", topics[topic_id = id, partitions[]]),
        row!([0], read_share_group_state::ReadShareGroupStateRequest, group_id: "state", topics[topic_id = id, partitions[]]),
        row!([0, 1], write_share_group_state::WriteShareGroupStateRequest, group_id: "state", topics[topic_id = id, partitions[]]),
        row!([0, 1], read_share_group_state_summary::ReadShareGroupStateSummaryRequest, group_id: "state",
            topics[topic_id = id, partitions[]]),
        row!([0], delete_share_group_state::DeleteShareGroupStateRequest, group_id: "state", topics[topic_id = id, partitions[]]),
    ];
    let mut cases = vec![
        row!([1], share_group_describe::ShareGroupDescribeRequest, group_ids: [text("readers-share")])
            .needs(Describe, GROUP, NO_GROUP).needs(Describe, TOPIC, NO_TOPIC),
        case(&[1], join).needs(Read, GROUP, NO_GROUP).needs(Describe, TOPIC, NO_TOPIC),
        row!([1, 2], share_fetch::ShareFetchRequest, group_id: text("readers-share"), member_id: text("m"), max_records = 1,
            batch_size = 1, topics[topic_id = id, partitions[]])
            .needs(Read, GROUP, NO_GROUP).needs(Read, TOPIC, NO_TOPIC),
        row!([1, 2], share_acknowledge::ShareAcknowledgeRequest, group_id: text("readers-share"), member_id: text("stranger"),
            share_session_epoch = 1)
            .needs(Read, GROUP, NO_GROUP).then(ErrorCode::ShareSessionNotFound),
        row!([0, 1], describe_share_group_offsets::DescribeShareGroupOffsetsRequest,
            groups[group_id: "readers-share", topics?[topic_name: "orders", partitions: [0]]])
            .needs(Describe, GROUP, NO_GROUP).needs(Describe, TOPIC, NO_TOPIC),
        row!([0], alter_share_group_offsets::AlterShareGroupOffsetsRequest, group_id: "readers-idle",
            topics[topic_name: "orders", partitions[]])
            .needs(Read, GROUP, NO_GROUP).needs(Read, TOPIC, NO_TOPIC),
        row!([0], delete_share_group_offsets::DeleteShareGroupOffsetsRequest, group_id: "readers-idle", topics[topic_name: "orders"])
            .needs(Delete, GROUP, NO_GROUP).needs(Read, TOPIC, NO_TOPIC),
    ];
    cases.extend(between_brokers.map(|case| case.needs(ClusterAction, CLUSTER, NO_CLUSTER)));
    cases
}

#[rustfmt::skip]
async fn transactions(admin: &Connection, topic: Uuid) -> Vec<Case> {
    let find = message!(find_coordinator::FindCoordinatorRequest, key: "writer", key_type = 1);
    succeed(admin, 3, &find).await;
    let init = |id: Option<&str>| message!(init_producer_id::InitProducerIdRequest, transactional_id = id.map(text),
        transaction_timeout_ms = 900_000);
    let producer = succeed(admin, 4, &init(Some("writer"))).await;
    let (id, epoch) = (producer.producer_id, producer.producer_epoch);
    let stamp = ProducerStamp { id: ProducerId(id), epoch: ProducerEpoch(epoch), base_sequence: 0 };
    let produce = |named: Option<&str>| row!([3, 11], produce::ProduceRequest, acks = -1, timeout_ms = TIMEOUT_MS,
        transactional_id = named.map(text), topic_data[name: "orders", partition_data[records: batch(Some(stamp))]]);
    let markers = || row!([1, 2], write_txn_markers::WriteTxnMarkersRequest, markers[topics[name: "absent", partition_indexes: [0]]])
        .then(ErrorCode::UnknownTopicOrPartition);
    vec![
        case(&[1, 3], find).needs(Describe, ID, NO_ID),
        case(&[0, 5], init(None)).needs(IdempotentWrite, CLUSTER, NO_CLUSTER),
        case(&[0, 5], init(None)).needs(Write, Resource::literal(ResourceType::Topic, "absent"), NO_CLUSTER),
        case(&[0, 5], init(Some("writer-2"))).needs(Write, ID, NO_ID),
        row!([0, 3], add_partitions_to_txn::AddPartitionsToTxnRequest, v3_and_below_transactional_id: "writer",
            v3_and_below_producer_id = id, v3_and_below_producer_epoch = epoch, v3_and_below_topics[name: "orders", partitions: [0]])
            .needs(Write, ID, NO_ID).needs(Write, TOPIC, NO_TOPIC),
        row!([4, 5], add_partitions_to_txn::AddPartitionsToTxnRequest, transactions[transactional_id: "writer",
            producer_id = id, producer_epoch = epoch, verify_only = true, topics[name: "orders", partitions: [0]]])
            .needs(ClusterAction, CLUSTER, NO_CLUSTER),
        produce(Some("writer")).needs(Write, ID, NO_ID).needs(Write, TOPIC, NO_TOPIC),
        // CVE-2018-17196: the batch makes a write transactional, although the request names no id.
        produce(None).needs(Write, ID, NO_ID).needs(Write, TOPIC, NO_ID).then(ErrorCode::TransactionalIdAuthorizationFailed),
        row!([0, 4], add_offsets_to_txn::AddOffsetsToTxnRequest, transactional_id: "writer", producer_id = id,
            producer_epoch = epoch, group_id: "readers")
            .needs(Write, ID, NO_ID).needs(Read, GROUP, NO_GROUP),
        row!([0, 4, 6], txn_offset_commit::TxnOffsetCommitRequest, transactional_id: "writer", producer_id = id,
            producer_epoch = epoch, group_id: "readers", topics[name: "orders", topic_id = topic, partitions[]])
            .needs(Write, ID, NO_ID).needs(Read, GROUP, NO_GROUP).needs(Read, TOPIC, NO_TOPIC),
        row!([0], describe_transactions::DescribeTransactionsRequest, transactional_ids: [text("writer")])
            .shows("orders").needs(Describe, ID, NO_ID).needs(Describe, TOPIC, HIDDEN),
        row!([0, 2], list_transactions::ListTransactionsRequest).shows("writer").needs(Describe, ID, HIDDEN),
        row!([0, 4], end_txn::EndTxnRequest, transactional_id: "writer", producer_id = id, producer_epoch = epoch)
            .needs(Write, ID, NO_ID),
        markers().needs(ClusterAction, CLUSTER, NO_CLUSTER),
        markers().needs(Alter, CLUSTER, NO_CLUSTER),
    ]
}

#[rustfmt::skip]
fn configs() -> Vec<Case> {
    const LOGGERS: i8 = 8;
    let mut cases = vec![
        row!([0, 1], list_config_resources::ListConfigResourcesRequest).needs(DescribeConfigs, CLUSTER, NO_CLUSTER),
    ];
    for (kind, name, resource, error) in [
        (2, "orders", TOPIC, NO_TOPIC),
        (4, "1", CLUSTER, NO_CLUSTER),
        (LOGGERS, "1", CLUSTER, NO_CLUSTER),
        (16, "metrics", CLUSTER, NO_CLUSTER),
        (32, "readers", GROUP, NO_GROUP),
    ] {
        cases.push(row!([1, 4], describe_configs::DescribeConfigsRequest, resources[resource_type = kind, resource_name: name])
            .needs(DescribeConfigs, resource, error));
        cases.push(row!([0, 1], incremental_alter_configs::IncrementalAlterConfigsRequest, validate_only = true,
            resources[resource_type = kind, resource_name: name])
            .needs(AlterConfigs, resource, error));
        if kind != LOGGERS {
            cases.push(row!([0, 2], alter_configs::AlterConfigsRequest, validate_only = true,
                resources[resource_type = kind, resource_name: name])
                .needs(AlterConfigs, resource, error));
        }
    }
    cases
}

#[rustfmt::skip]
fn cluster() -> Vec<Case> {
    let describes = [
        row!([3, 5], describe_log_dirs::DescribeLogDirsRequest),
        row!([0], list_partition_reassignments::ListPartitionReassignmentsRequest),
        row!([0, 2], describe_quorum::DescribeQuorumRequest, topics[topic_name: "__cluster_metadata", partitions[]]),
    ];
    let alters = [
        row!([1, 2], alter_replica_log_dirs::AlterReplicaLogDirsRequest, dirs[path: "/absent", topics[name: "orders", partitions: [0]]])
            .then(ErrorCode::LogDirNotFound),
        row!([0, 2], elect_leaders::ElectLeadersRequest, topic_partitions?[topic: "orders", partitions: [0]])
            .then(ErrorCode::ElectionNotNeeded),
        row!([0, 1], alter_partition_reassignments::AlterPartitionReassignmentsRequest, topics[name: "orders", partitions[]])
            .then(ErrorCode::NoReassignmentInProgress),
        row!([2], update_features::UpdateFeaturesRequest, feature_updates[feature: "absent", max_version_level = 1])
            .then(ErrorCode::InvalidUpdateVersion),
        row!([0], unregister_broker::UnregisterBrokerRequest, broker_id = 9).then(ErrorCode::BrokerIdNotRegistered),
        row!([0], unregister_controller::UnregisterControllerRequest, controller_id = 9).then(ErrorCode::ControllerIdNotRegistered),
        row!([0, 1], add_raft_voter::AddRaftVoterRequest, cluster_id: text("other")).then(ErrorCode::InconsistentClusterId),
        row!([0], remove_raft_voter::RemoveRaftVoterRequest, cluster_id: text("other")).then(ErrorCode::InconsistentClusterId),
    ];
    let mut cases = vec![
        row!([0, 2], describe_cluster::DescribeClusterRequest, include_cluster_authorized_operations = true)
            .shows("cluster_authorized_operations: 288").needs(Describe, CLUSTER, HIDDEN).needs(Create, CLUSTER, HIDDEN),
    ];
    cases.extend(describes.map(|case| case.needs(Describe, CLUSTER, NO_CLUSTER)));
    cases.extend(alters.map(|case| case.needs(Alter, CLUSTER, NO_CLUSTER)));
    cases
}

#[rustfmt::skip]
async fn security(admin: &Connection) -> Vec<Case> {
    let token = message!(create_delegation_token::CreateDelegationTokenRequest, max_lifetime_ms = -1,
        owner_principal_type: text("User"), owner_principal_name: text("owner"));
    succeed(admin, 3, &token).await;
    let tokens = || row!([1, 3], describe_delegation_token::DescribeDelegationTokenRequest, owners = None).shows("\"owner\"");
    let create = |kind, name: &str, pattern, principal: &str, operation| row!([1, 3], create_acls::CreateAclsRequest,
        creations[resource_type = kind, resource_name: name, resource_pattern_type = pattern, principal: principal, host: "*",
            operation = operation, permission_type = 3])
        .needs(Alter, CLUSTER, NO_CLUSTER);
    vec![
        row!([1, 3], describe_acls::DescribeAclsRequest, resource_type_filter = 1, operation = 1, permission_type = 1)
            .needs(Describe, CLUSTER, NO_CLUSTER),
        create(2, "other", 3, "User:other", 3),
        create(2, "", 3, "User:other", 3).then(ErrorCode::InvalidRequest),
        create(4, "other", 3, "User:other", 7).then(ErrorCode::InvalidRequest),
        create(2, "other", 3, "other", 3).then(ErrorCode::InvalidRequest),
        row!([1, 3], delete_acls::DeleteAclsRequest, filters[resource_type_filter = 2, operation = 1, permission_type = 1])
            .needs(Alter, CLUSTER, NO_CLUSTER),
        row!([0, 1], describe_client_quotas::DescribeClientQuotasRequest).needs(DescribeConfigs, CLUSTER, NO_CLUSTER),
        row!([0, 1], alter_client_quotas::AlterClientQuotasRequest, validate_only = true,
            entries[entity[entity_type: "user", entity_name: text("other")], ops[key: "producer_byte_rate", value = 1024.0]])
            .needs(AlterConfigs, CLUSTER, NO_CLUSTER),
        row!([0], describe_user_scram_credentials::DescribeUserScramCredentialsRequest).needs(Describe, CLUSTER, NO_CLUSTER),
        row!([0], alter_user_scram_credentials::AlterUserScramCredentialsRequest, deletions[name: "other", mechanism = 1])
            .needs(Alter, CLUSTER, NO_CLUSTER).then(ErrorCode::ResourceNotFound),
        tokens().needs(DescribeTokens, OWNER, HIDDEN),
        tokens().needs(Describe, Resource::literal(ResourceType::DelegationToken, "*"), HIDDEN),
        case(&[3], token).needs(CreateTokens, OWNER, NO_TOKEN),
    ]
}
