//! Tests of share group administration: offset resets, deletions, the `share.version` feature level and lag metrics.

use crate::share::member::{ACCEPT, Member};
use crate::share::support::{
    Fixture, GROUP, OFFSETS_TOPIC, STATE_TOPIC, TIMEOUT_MS, TOPIC, metric,
};
use headwater_harness::wait::until_value;
use headwater_protocol::messages::delete_groups::DeleteGroupsRequest;
use headwater_protocol::messages::delete_topics::DeleteTopicsRequest;
use headwater_protocol::messages::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};
use headwater_types::ErrorCode;
use std::time::Duration;

/// Produces three records, and returns a member that has accepted offsets 0 and 1 and still holds the lock on offset 2.
async fn work(fixture: &Fixture) -> Member {
    fixture.produce(0..3).await;
    let mut a = fixture.join("a").await;
    a.take_through(2).await;
    a.acknowledge(&[(0, 1, ACCEPT)]).await;
    a
}

#[tokio::test]
async fn a_session_from_before_a_reset_cannot_undo_it() {
    for brokers in [1, 3] {
        let fixture = Fixture::start(brokers).await;
        let mut a = work(&fixture).await;
        assert_eq!(fixture.reset(1).await, ErrorCode::NonEmptyGroup);
        fixture.leave(&a).await;
        assert_eq!(fixture.reset(1).await, ErrorCode::None);
        assert_eq!(a.try_acknowledge(&[(2, 2, ACCEPT)]).await, ErrorCode::NotLeaderOrFollower);
        fixture.until_at(1, 2).await;
        assert_eq!(fixture.join("b").await.take_through(2).await, [(1, 1), (2, 1)]);
    }
}

#[tokio::test]
async fn a_deleted_group_starts_from_scratch() {
    for brokers in [1, 3] {
        let fixture = Fixture::start(brokers).await;
        let a = work(&fixture).await;
        fixture.leave(&a).await;
        let request =
            DeleteGroupsRequest { groups_names: vec![GROUP.into()], ..Default::default() };
        fixture.send_ok(OFFSETS_TOPIC, 2, &request).await;
        assert_eq!(fixture.join("b").await.take_through(2).await, [(0, 1), (1, 1), (2, 1)]);
    }
}

#[tokio::test]
async fn a_recreated_topic_starts_without_share_state() {
    let mut fixture = Fixture::start(1).await;
    let mut a = work(&fixture).await;
    let topic_names = vec![TOPIC.into()];
    let request = DeleteTopicsRequest { topic_names, timeout_ms: TIMEOUT_MS, ..Default::default() };
    fixture.change(5, &request).await;
    assert_eq!(a.try_acknowledge(&[(2, 2, ACCEPT)]).await, ErrorCode::UnknownTopicId);
    // Wait until the share coordinator has written a tombstone for the deleted topic's share state.
    until_value(
        async || fixture.read(STATE_TOPIC).await,
        |all| all.iter().any(|one| one.value.is_none()),
    )
    .await;
    fixture.topic_id = fixture.create(TOPIC, 1, &[]).await;
    fixture.produce(0..2).await;
    assert_eq!(fixture.join("b").await.take_through(1).await, [(0, 1), (1, 1)]);
}

#[tokio::test]
async fn level_0_turns_share_groups_off_and_keeps_their_state() {
    let fixture = Fixture::start(1).await;
    let mut a = work(&fixture).await;
    let set_level = async |max_version_level: i16, upgrade_type: i8| {
        let feature = "share.version".into();
        let update =
            FeatureUpdateKey { feature, max_version_level, upgrade_type, ..Default::default() };
        let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
        fixture.change(2, &request).await;
    };
    set_level(0, 2).await;
    let off = ErrorCode::UnsupportedVersion;
    assert_eq!(fixture.heartbeat("b", 0).await.error_code, off.code());
    assert_eq!(a.try_acknowledge(&[(2, 2, ACCEPT)]).await, off);
    assert_eq!(fixture.reset(0).await, off);
    set_level(1, 1).await;
    assert_eq!(fixture.join("b").await.take_through(2).await, [(2, 1)]);
}

#[tokio::test]
async fn the_state_topic_is_created_with_the_first_share_group() {
    let fixture = Fixture::start(1).await;
    fixture.produce(0..1).await;
    fixture.cluster.advance(Duration::from_secs(10 * 60));
    fixture.configure_topic(&[("retention.ms", "-1")]).await;
    assert_eq!(fixture.cluster.leader(STATE_TOPIC, 0), None);
    fixture.join("a").await;
    assert_eq!(fixture.cluster.leader(STATE_TOPIC, 0), Some(1));
}

#[tokio::test]
async fn the_share_coordinator_exports_the_lag_of_a_group_without_members() {
    let mut fixture = Fixture::start(3).await;
    let (leader, coordinator) = (fixture.admin_port(1), fixture.admin_port(2));
    let a = work(&fixture).await;
    fixture.leave(&a).await;
    fixture.produce(3..7).await;
    let labels = r#"{group="workers",topic="jobs",partition="0"}"#;
    let lag = format!("headwater_sharegroup_lag{labels}");
    fixture.cluster.broker(2).advance(Duration::from_secs(15));
    until_value(async || metric(coordinator, &lag).await, |lag| *lag == Some(5)).await;
    let start = format!("headwater_sharegroup_start_offset{labels}");
    assert_eq!(metric(coordinator, &start).await, Some(2));
    assert_eq!(metric(leader, &lag).await, None);
    assert!(metric(leader, "headwater_share_state_writes_total").await > Some(0));
    assert_eq!(metric(leader, "headwater_share_state_write_failures_total").await, Some(0));
}

#[tokio::test]
async fn the_group_coordinator_exports_the_total_lag_only_if_it_is_complete() {
    let mut fixture = Fixture::start(3).await;
    let coordinator = fixture.admin_port(3);
    let a = work(&fixture).await;
    fixture.leave(&a).await;
    fixture.produce(3..7).await;
    let read = async |name: &str| {
        metric(coordinator, &format!(r#"headwater_sharegroup_{name}{{group="workers"}}"#)).await
    };
    until_value(async || read("lag_sum").await, |lag| *lag == Some(5)).await;
    // Without a quorum, no other broker takes over.
    fixture.cluster.broker(1).kill();
    fixture.cluster.broker(2).kill();
    assert_eq!((read("lag_sum").await, read("lag_unknown_partitions").await), (None, Some(1)));
}
