//! Tests the share coordinator's internal topic and APIs, and the requests that a broker sends to a remote share
//! coordinator.

use super::busy::small;
use super::transactions::code;
use super::{create, create_on};
use crate::support::{Broker, ME};
use headwater_metadata::command::Command;
use headwater_node::{NodeEvent, OutboundRequest, Outbox, PeerRequest, PeerResponse};
use headwater_protocol::extension::share::find_fence;
use headwater_protocol::messages::find_coordinator::FindCoordinatorRequest;
use headwater_protocol::messages::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};
use headwater_protocol::messages::{
    alter_share_group_offsets as alter, describe_share_group_offsets as describe,
    initialize_share_group_state as initialize, read_share_group_state as read,
    write_share_group_state as write,
};
use headwater_types::{BrokerId, ErrorCode, TopicId, Uuid};

const STATE_TOPIC: &str = "__share_group_state";
const OK: ErrorCode = ErrorCode::None;

/// Starts a broker with share groups enabled and a two-partition topic `t`. Returns the broker and the topic's id.
fn started() -> (Broker, TopicId) {
    let mut broker = Broker::start();
    create(&mut broker, "t", 2, &[]);
    let feature = "share.version".into();
    let level = FeatureUpdateKey { feature, max_version_level: 1, ..Default::default() };
    let request = UpdateFeaturesRequest { feature_updates: vec![level], ..Default::default() };
    assert_eq!(broker.request(2, &request).error_code, 0);
    assert_eq!(find(&mut broker, 6, 0, "g"), OK);
    let id = broker.image.topic_id("t").expect("created");
    (broker, id)
}

/// Like `started`, with broker 2 as the share coordinator.
fn with_remote_coordinator() -> (Broker, TopicId) {
    let (mut broker, id) = started();
    broker.register(BrokerId(2), vec![Uuid([102; 16])]);
    create_on(&mut broker, STATE_TOPIC, &[2], &[]);
    (broker, id)
}

fn find(broker: &mut Broker, version: i16, key_type: i8, key: &str) -> ErrorCode {
    let coordinator_keys = vec![key.into()];
    let request = FindCoordinatorRequest { key_type, coordinator_keys, ..Default::default() };
    code(broker.request(version, &request).coordinators[0].error_code)
}

fn initialize(broker: &mut Broker, topic_id: TopicId, partitions: &[i32]) -> Vec<ErrorCode> {
    let partitions = partitions.iter().map(|&partition| initialize::PartitionData {
        partition,
        state_epoch: 3,
        start_offset: 10,
        ..Default::default()
    });
    let partitions = partitions.collect();
    let request = initialize::InitializeShareGroupStateRequest {
        group_id: "a:b".into(),
        topics: vec![initialize::InitializeStateData {
            topic_id,
            partitions,
            ..Default::default()
        }],
        ..Default::default()
    };
    broker.request(0, &request).results[0]
        .partitions
        .iter()
        .map(|one| code(one.error_code))
        .collect()
}

fn read(broker: &mut Broker, topic_id: TopicId, leader_epoch: i32) -> read::PartitionResult {
    let partitions = vec![read::PartitionData { leader_epoch, ..Default::default() }];
    let request = read::ReadShareGroupStateRequest {
        group_id: "a:b".into(),
        topics: vec![read::ReadStateData { topic_id, partitions, ..Default::default() }],
        ..Default::default()
    };
    broker.request(0, &request).results.remove(0).partitions.remove(0)
}

/// A request that moves the start offset to 12, and sets the delivery state of offsets 14 and 15.
fn writing(
    topic_id: TopicId,
    leader_epoch: i32,
    delivery_state: i8,
) -> write::WriteShareGroupStateRequest {
    let batch = write::StateBatch {
        first_offset: 14,
        last_offset: 15,
        delivery_state,
        delivery_count: 1,
        ..Default::default()
    };
    let partitions = vec![write::PartitionData {
        state_epoch: 3,
        leader_epoch,
        start_offset: 12,
        state_batches: vec![batch],
        ..Default::default()
    }];
    write::WriteShareGroupStateRequest {
        group_id: "a:b".into(),
        topics: vec![write::WriteStateData { topic_id, partitions, ..Default::default() }],
        ..Default::default()
    }
}

/// Sends AlterShareGroupOffsets to reset both partitions of `t` to offset 0. Does not read the response.
fn send_reset(broker: &mut Broker) {
    let partitions = [0, 1].map(|partition_index| alter::AlterShareGroupOffsetsRequestPartition {
        partition_index,
        ..Default::default()
    });
    let topics = vec![alter::AlterShareGroupOffsetsRequestTopic {
        topic_name: "t".into(),
        partitions: partitions.into(),
        ..Default::default()
    }];
    let group_id = "g".into();
    broker
        .send(0, &alter::AlterShareGroupOffsetsRequest { group_id, topics, ..Default::default() });
}

/// The first error code in the AlterShareGroupOffsets response, or `ErrorCode::None` on success. Returns `None` if
/// there is no response yet.
fn reset_outcome(broker: &mut Broker) -> Option<ErrorCode> {
    let response = broker.response::<alter::AlterShareGroupOffsetsRequest>(0)?;
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let mut codes = partitions.map(|one| one.error_code).chain([response.error_code]);
    Some(code(codes.find(|code| *code != 0).unwrap_or(0)))
}

/// Takes the broker's only outbound request. Asserts that it goes to broker 2 and initializes the share state of
/// exactly `partitions`.
fn sent(broker: &mut Broker, partitions: &[i32]) -> OutboundRequest {
    // Ignore replica fetches, which the broker also sends after it has lost a partition's leadership.
    broker.asks.retain(|request| !matches!(request.body, PeerRequest::Fetch(_)));
    assert_eq!(broker.asks.len(), 1, "{:?}", broker.asks);
    let ask = broker.asks.remove(0);
    let named = match &ask.body {
        PeerRequest::InitializeShareGroupState(request) => request.topics[0].partitions.as_slice(),
        _ => &[],
    };
    let named: Vec<_> = named.iter().map(|one| one.partition).collect();
    assert_eq!((ask.id.broker, named.as_slice()), (BrokerId(2), partitions), "{ask:?}");
    ask
}

fn initialized(topic_id: TopicId, outcomes: &[(i32, ErrorCode)]) -> PeerResponse {
    let partitions = outcomes.iter().map(|&(partition, error)| initialize::PartitionResult {
        partition,
        error_code: error.code(),
        ..Default::default()
    });
    let partitions = partitions.collect();
    let results =
        vec![initialize::InitializeStateResult { topic_id, partitions, ..Default::default() }];
    PeerResponse::InitializeShareGroupState(initialize::InitializeShareGroupStateResponse {
        results,
        ..Default::default()
    })
}

#[test]
fn only_a_valid_key_creates_the_topic_and_it_keeps_its_records() {
    let (mut broker, id) = started();
    for key in ["g".to_owned(), format!("{id}:0"), format!(":{id}:0"), format!("g:{id}:x")] {
        assert_eq!(find(&mut broker, 6, 2, &key), ErrorCode::InvalidRequest, "{key}");
    }
    let key = format!("a:b:{id}:0");
    assert_eq!(find(&mut broker, 5, 2, &key), ErrorCode::InvalidRequest);
    assert!(broker.image.topic_named(STATE_TOPIC).is_none());

    assert_eq!(find(&mut broker, 6, 2, &key), OK);
    let topic = broker.image.topic_named(STATE_TOPIC).expect("created");
    assert_eq!((topic.partition_count(), topic.replication_factor()), (50, 1));
    let set = |name: &str| topic.configs.get(name).map(|value| &**value);
    let names = ["cleanup.policy", "retention.ms", "retention.bytes", "min.insync.replicas"];
    assert_eq!(names.map(set), ["delete", "-1", "-1", "2"].map(Some));
}

#[test]
fn the_java_hash_of_a_key_selects_its_state_partition() {
    let (mut broker, id) = started();
    let key = format!("a:b:{id}:1");
    find(&mut broker, 6, 2, &key);
    assert_eq!(initialize(&mut broker, id, &[1]), [OK]);
    let hash = key.bytes().fold(0i32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
    let (view, topic) = (broker.node.view(), broker.image.topic_id(STATE_TOPIC).expect("created"));
    let has_records = |index: &i32| {
        let ends = view.partition(topic, *index).expect("held").status().ends;
        ends.is_some_and(|ends| ends.log_end.0 > 0)
    };
    assert_eq!((0..50).filter(has_records).collect::<Vec<_>>(), [hash.abs() % 50]);
}

#[test]
fn a_write_is_answered_after_its_sync_and_survives_a_crash() {
    let (mut broker, id) = started();
    find(&mut broker, 6, 2, &format!("a:b:{id}:0"));
    let invalid = ErrorCode::InvalidRequest;
    assert_eq!(initialize(&mut broker, id, &[1, 0, 1]), [invalid, OK, invalid]);
    assert_eq!(read(&mut broker, id, 5).start_offset, 10);
    for (leader_epoch, state, error) in [(4, 2, ErrorCode::FencedLeaderEpoch), (5, 9, invalid)] {
        let response = broker.request(1, &writing(id, leader_epoch, state));
        assert_eq!(code(response.results[0].partitions[0].error_code), error);
    }
    assert_eq!(read(&mut broker, id, 5).start_offset, 10);

    broker.hold_disk(true);
    broker.send(1, &writing(id, 5, 2));
    assert!(broker.response::<write::WriteShareGroupStateRequest>(1).is_none());
    broker.hold_disk(false);
    let response = broker.response::<write::WriteShareGroupStateRequest>(1).expect("synced");
    assert_eq!(response.results[0].partitions[0].error_code, 0);

    broker.kill_and_restart();
    let state = read(&mut broker, id, 6);
    assert_eq!((state.error_code, state.state_epoch, state.start_offset), (0, 3, 12));
    let batches = state.state_batches.iter();
    let batches = batches.map(|it| (it.first_offset, it.last_offset, it.delivery_state));
    assert_eq!(batches.collect::<Vec<_>>(), [(14, 15, 2)]);
}

#[test]
fn a_record_that_cannot_be_decoded_stops_its_partition_and_is_not_pruned() {
    let (mut broker, id) = started();
    create(&mut broker, STATE_TOPIC, 1, &[]);
    let topic = broker.image.topic_id(STATE_TOPIC).expect("created");
    assert_eq!(initialize(&mut broker, id, &[0]), [OK]);
    let view = broker.node.view();
    let log = view.partition(topic, 0).expect("held");
    log.append(small(), None, broker.now, &mut Outbox::new()).expect("a record without a key");
    assert_eq!(initialize(&mut broker, id, &[1]), [OK]);
    drop(view);
    broker.kill_and_restart();
    for _ in 0..3 {
        broker.tick();
        broker.advance_time(300_000);
    }
    assert_eq!(initialize(&mut broker, id, &[0]), [ErrorCode::CorruptMessage]);
    let topics = Some(vec![describe::DescribeShareGroupOffsetsRequestTopic {
        topic_name: "t".into(),
        partitions: vec![0],
        ..Default::default()
    }]);
    let group_id = "g".into();
    let groups = vec![describe::DescribeShareGroupOffsetsRequestGroup {
        group_id,
        topics,
        ..Default::default()
    }];
    let request = describe::DescribeShareGroupOffsetsRequest { groups, ..Default::default() };
    let described =
        broker.request(1, &request).groups.remove(0).topics.remove(0).partitions.remove(0);
    assert_eq!(code(described.error_code), ErrorCode::CorruptMessage);
    let ends = broker.node.view().partition(topic, 0).expect("held").status().ends;
    assert_eq!(ends.expect("open").log_start.0, 0);
    let events = broker.node.take_events();
    assert!(
        events.iter().any(|event| matches!(event, NodeEvent::GroupsNotLoaded { .. })),
        "{events:?}"
    );
}

#[test]
fn a_request_of_another_broker_is_never_forwarded() {
    let (mut broker, id) = with_remote_coordinator();
    assert_eq!(initialize(&mut broker, id, &[0]), [ErrorCode::NotCoordinator]);
    assert!(broker.asks.is_empty());
}

#[test]
fn the_persister_batches_operations_and_retries_only_the_failed_ones() {
    let (mut broker, id) = with_remote_coordinator();
    send_reset(&mut broker);
    let ask = sent(&mut broker, &[0, 1]);
    broker.peer_responds(&ask, Err("unreachable".to_owned()));
    assert!(broker.asks.is_empty(), "it pauses");
    broker.advance_time(20);
    let ask = sent(&mut broker, &[0, 1]);
    broker.peer_responds(&ask, Ok(initialized(id, &[(1, OK), (0, ErrorCode::NotCoordinator)])));
    broker.advance_time(40);
    let ask = sent(&mut broker, &[0]);
    assert_eq!(reset_outcome(&mut broker), None);
    broker.peer_responds(&ask, Ok(initialized(id, &[(0, OK)])));
    assert_eq!(reset_outcome(&mut broker), Some(OK));
}

#[test]
fn each_change_has_a_greater_fence() {
    let (mut broker, id) = with_remote_coordinator();
    let reset = |broker: &mut Broker| {
        send_reset(broker);
        let ask = sent(broker, &[0, 1]);
        broker.peer_responds(&ask, Ok(initialized(id, &[(0, OK), (1, OK)])));
        assert_eq!(reset_outcome(broker), Some(OK));
        let PeerRequest::InitializeShareGroupState(request) = ask.body else { return None };
        find_fence(&request.topics[0].partitions[0].unknown_tagged_fields)
    };
    let [first, second] = [reset(&mut broker), reset(&mut broker)].map(Option::unwrap);
    assert_eq!(Some(first.topic), broker.image.topic_id("__consumer_offsets"));
    assert!(first.leader_epoch == second.leader_epoch && first.end < second.end, "{second:?}");
    broker.commands_at_once(&[Command::FenceBroker(ME), Command::UnfenceBroker(ME)]);
    assert!(reset(&mut broker).expect("a fence").leader_epoch > second.leader_epoch);
}

#[test]
fn operations_for_a_silent_coordinator_time_out_and_are_not_sent_later() {
    let (mut broker, id) = with_remote_coordinator();
    for _ in 0..2 {
        send_reset(&mut broker);
        broker.advance_time(4_999);
        assert_eq!(reset_outcome(&mut broker), None);
        broker.advance_time(1);
        assert_eq!(reset_outcome(&mut broker), Some(ErrorCode::CoordinatorNotAvailable));
    }
    let ask = sent(&mut broker, &[0, 1]);
    broker.peer_responds(&ask, Ok(initialized(id, &[(0, OK), (1, OK)])));
    assert!(broker.asks.is_empty());
}

#[test]
fn the_brokers_own_authorization_failure_is_not_passed_to_the_client() {
    let (mut broker, id) = with_remote_coordinator();
    send_reset(&mut broker);
    let ask = sent(&mut broker, &[0, 1]);
    let denied = ErrorCode::ClusterAuthorizationFailed;
    let response = initialized(id, &[(0, denied), (1, denied)]);
    assert!(response.denies_share_request());
    broker.peer_responds(&ask, Ok(response));
    assert_eq!(reset_outcome(&mut broker), Some(ErrorCode::CoordinatorNotAvailable));
}

#[test]
fn a_wide_group_leaves_memory_for_another_and_gets_a_clear_error() {
    let settings = vec![
        ("memory.limit.bytes", "67108864"),
        ("share.coordinator.state.topic.num.partitions", "2"),
    ];
    let mut broker = Broker::start_with(crate::support::Options { settings, ..Default::default() });
    create(&mut broker, "t", 200, &[]);
    let feature = "share.version".into();
    let level = FeatureUpdateKey { feature, max_version_level: 1, ..Default::default() };
    broker
        .request(2, &UpdateFeaturesRequest { feature_updates: vec![level], ..Default::default() });
    assert_eq!(find(&mut broker, 6, 0, "g"), OK);
    let _rest = broker.node.memory().account(headwater_settings::Budget::Frames).charge(64 << 20);
    let mut reset = |group: &str, count: i32| {
        let partition = |partition_index| alter::AlterShareGroupOffsetsRequestPartition {
            partition_index,
            ..Default::default()
        };
        let topics = vec![alter::AlterShareGroupOffsetsRequestTopic {
            topic_name: "t".into(),
            partitions: (0..count).map(partition).collect(),
            ..Default::default()
        }];
        let request = alter::AlterShareGroupOffsetsRequest {
            group_id: group.into(),
            topics,
            ..Default::default()
        };
        broker.send(0, &request);
        (0..10).find_map(|_| {
            broker.advance_time(100);
            reset_outcome(&mut broker)
        })
    };
    assert_eq!(reset(&"w".repeat(1_000), 200), Some(ErrorCode::PolicyViolation));
    assert_eq!(reset("narrow", 4), Some(OK));
}
