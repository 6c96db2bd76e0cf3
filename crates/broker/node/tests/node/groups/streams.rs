//! Tests that the broker creates the internal topics of a streams group.

use super::{code, coordinator_with};
use crate::support::{Broker, Options};
use headwater_metadata::command::Command;
use headwater_metadata::extension::{QuotaChange, QuotaEntity, QuotaKey};
use headwater_protocol::messages::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, Subtopology, TopicInfo, Topology,
};
use headwater_types::ErrorCode;

fn broker() -> Broker {
    let settings = vec![
        ("group.streams.initial.rebalance.delay.ms", "0"),
        ("group.streams.assignment.interval.ms", "0"),
    ];
    coordinator_with(Options { settings, ..Options::default() })
}

fn joining(changelog: &str, replication_factor: i16) -> StreamsGroupHeartbeatRequest {
    let subtopology = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["t".into()],
        state_changelog_topics: vec![TopicInfo {
            name: changelog.into(),
            replication_factor,
            ..Default::default()
        }],
        ..Default::default()
    };
    StreamsGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "a".into(),
        rebalance_timeout_ms: 10_000,
        topology: Some(Topology { subtopologies: vec![subtopology], ..Default::default() }),
        active_tasks: Some(vec![]),
        standby_tasks: Some(vec![]),
        warmup_tasks: Some(vec![]),
        ..Default::default()
    }
}

#[test]
fn tasks_are_assigned_once_the_changelog_exists_and_survive_a_crash() {
    let mut broker = broker();
    let first = broker.request(0, &joining("g-store-changelog", 0));
    assert_eq!((first.active_tasks, first.heartbeat_interval_ms), (Some(vec![]), 500));
    let alive = |member_epoch| StreamsGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "a".into(),
        member_epoch,
        ..Default::default()
    };
    let second = broker.request(0, &alive(first.member_epoch));
    assert_eq!(second.active_tasks.expect("tasks")[0].partitions, [0, 1]);
    broker.kill_and_restart();
    let third = broker.request(0, &alive(second.member_epoch));
    assert_eq!(
        (third.error_code, third.member_epoch, third.active_tasks),
        (0, second.member_epoch, None)
    );
}

#[test]
fn the_member_learns_why_a_topic_cannot_be_created() {
    let mut broker = broker();
    for name in ["__consumer_offsets", "no/name"] {
        assert_eq!(
            code(broker.request(0, &joining(name, 0)).error_code),
            ErrorCode::StreamsInvalidTopology
        );
    }
    let statuses = broker.request(0, &joining("g-store-changelog", 3)).status.expect("a status");
    let told = &statuses[0].status_detail;
    assert!(
        told.contains("Creation failed: g-store-changelog") && told.contains("eplication factor"),
        "{told}"
    );
}

#[test]
fn internal_topics_wait_for_the_mutation_quota() {
    let mut broker = broker();
    let entity = QuotaEntity { user: Some("".into()), ..Default::default() };
    let changes = vec![QuotaChange { entity, values: vec![(QuotaKey::Mutation, Some(0.1))] }];
    broker.command(Command::AlterQuotas { changes, validate_only: false });
    // The mutation quota's burst allowance is 1.1 partitions. The first topic, with two partitions, is admitted and
    // uses it up.
    broker.request(0, &joining("first", 0));
    assert!(broker.image.topic_id("first").is_some());
    let mut second = joining("second", 0);
    second.group_id = "h".into();
    let statuses = broker.request(0, &second).status.expect("a status");
    assert!(statuses[0].status_detail.contains("controller_mutation_rate"), "{statuses:?}");
    assert!(broker.image.topic_id("second").is_none());
    broker.advance_time(10_000);
    broker.request(0, &second);
    assert!(broker.image.topic_id("second").is_some());
}
