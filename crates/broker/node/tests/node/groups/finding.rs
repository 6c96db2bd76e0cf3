//! Tests FindCoordinator, including how it creates `__consumer_offsets`.

use super::{code, coordinator_with, find_group_coordinator};
use crate::support::{Broker, ME, Options};
use headwater_node::quorum::{QuorumSource, QuorumStatus};
use headwater_protocol::ApiKey;
use headwater_protocol::messages::find_coordinator::FindCoordinatorRequest;
use headwater_protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use headwater_types::ErrorCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

#[test]
fn the_first_find_coordinator_creates_the_topic_and_waits_for_it() {
    let mut broker = Broker::start();
    assert_eq!(find_group_coordinator(&mut broker, "g"), ErrorCode::None);
    let topic = broker.image.topic_named("__consumer_offsets").expect("made").clone();
    assert_eq!((topic.partition_count(), topic.replication_factor()), (50, 1));
    let set = |name: &str| topic.configs.get(name).map(|value| &**value);
    assert_eq!(set("cleanup.policy"), Some("compact"));
    assert_eq!(set("segment.bytes"), Some("104857600"));

    assert_eq!(find_group_coordinator(&mut broker, "other"), ErrorCode::None);
    assert_eq!(broker.image.topic_count(), 1);
}

#[test]
fn a_metadata_request_creates_the_offsets_topic_with_the_same_settings() {
    let mut broker = Broker::start();
    let topic = MetadataRequestTopic {
        name: Some("__consumer_offsets".into()),
        ..MetadataRequestTopic::default()
    };
    let request = MetadataRequest {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: true,
        ..MetadataRequest::default()
    };
    broker.request(12, &request);
    let topic = broker.image.topic_named("__consumer_offsets").expect("made");
    assert_eq!(topic.partition_count(), 50);
    assert_eq!(topic.configs.get("cleanup.policy").map(|value| &**value), Some("compact"));
}

#[test]
fn the_topic_is_made_as_the_settings_say() {
    let settings = vec![("offsets.topic.num.partitions", "3")];
    let mut broker = Broker::start_with(Options { settings, ..Options::default() });
    find_group_coordinator(&mut broker, "g");
    let topic = broker.image.topic_named("__consumer_offsets").expect("made");
    assert_eq!(topic.partition_count(), 3);
}

#[test]
fn old_versions_find_the_coordinator_of_one_group() {
    let mut broker = Broker::start();
    for version in 0..=3 {
        let request = FindCoordinatorRequest { key: "g".into(), ..Default::default() };
        let response = broker.request(version, &request);
        assert_eq!(code(response.error_code), ErrorCode::None);
        assert_eq!((response.node_id, &*response.host, response.port), (ME.0, "localhost", 9092));
    }
}

#[test]
fn the_first_search_for_a_transactional_id_creates_its_topic() {
    let mut broker = Broker::start();
    let ask = |broker: &mut Broker, key_type| {
        let request = FindCoordinatorRequest {
            key_type,
            coordinator_keys: vec!["t".into()],
            ..Default::default()
        };
        code(broker.request(4, &request).coordinators[0].error_code)
    };
    assert_eq!(ask(&mut broker, 9), ErrorCode::InvalidRequest);
    assert_eq!(broker.image.topic_count(), 0, "an unknown kind of key makes no topic");
    assert_eq!(ask(&mut broker, 1), ErrorCode::None);
    let topic = broker.image.topic_named("__transaction_state").expect("created");
    assert_eq!(topic.partition_count(), 50);
}

#[test]
fn find_coordinator_times_out_if_the_controller_does_not_reply() {
    let mut broker = Broker::start();
    broker.controller_answers = false;
    let request =
        FindCoordinatorRequest { coordinator_keys: vec!["g".into()], ..Default::default() };
    broker.send(4, &request);
    assert!(broker.response::<FindCoordinatorRequest>(4).is_none());
    broker.advance_time(60_000);
    let response = broker.response::<FindCoordinatorRequest>(4).expect("told at last");
    assert_eq!(code(response.coordinators[0].error_code), ErrorCode::CoordinatorNotAvailable);
}

/// A regression test for simulation seed 10034 with three machines. A coordinator with a full disk had lost its
/// leadership, but kept serving its members.
#[test]
fn a_coordinator_that_cannot_apply_new_metadata_disconnects_its_members() {
    #[derive(Default)]
    struct Behind(AtomicBool);
    impl QuorumSource for Behind {
        fn status(&self) -> QuorumStatus {
            QuorumStatus::default()
        }
        fn is_left_behind(&self) -> bool {
            self.0.load(Ordering::Relaxed)
        }
    }
    let behind = Arc::new(Behind::default());
    let mut broker = coordinator_with(Options { quorum: behind.clone(), ..Options::default() });
    // The body of a Heartbeat v0 request for group `g`, generation 1 and member `m`.
    let heartbeat = [0, 1, b'g', 0, 0, 0, 1, 0, 1, b'm'];
    assert!(broker.try_send_raw(ApiKey::Heartbeat.code(), 0, &heartbeat).is_ok());
    behind.0.store(true, Ordering::Relaxed);
    assert!(broker.try_send_raw(ApiKey::Heartbeat.code(), 0, &heartbeat).is_err());
}
