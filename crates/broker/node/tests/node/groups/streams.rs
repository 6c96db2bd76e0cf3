//! Tests the broker's part in streams groups: internal topics, settings, and the versions of the messages.

use super::{code, coordinator_with};
use crate::support::{Broker, Options};
use headwater_metadata::command::{
    Command, ConfigChange, ConfigOp, IncrementalAlterConfigs, ResourceChanges,
};
use headwater_metadata::extension::{QuotaChange, QuotaEntity, QuotaKey};
use headwater_metadata::image::{ConfigResource, ConfigResourceKind};
use headwater_protocol::messages::streams_group_describe::StreamsGroupDescribeRequest;
use headwater_protocol::messages::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, Subtopology, TaskOffset, TopicInfo, Topology,
};
use headwater_protocol::messages::streams_group_topology_description_update::StreamsGroupTopologyDescriptionUpdateRequest;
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

#[test]
fn members_get_the_groups_settings_or_else_the_brokers() {
    let settings = vec![
        ("group.streams.task.offset.interval.ms", "20000"),
        ("group.streams.acceptable.recovery.lag", "7"),
        ("group.streams.rack.aware.assignment.tags", "zone"),
    ];
    let mut broker = coordinator_with(Options { settings, ..Options::default() });
    let told = |broker: &mut Broker, version| {
        let response = broker.request(version, &joining("g-store-changelog", 0));
        let tags = response.status.into_iter().flatten().filter(|it| it.status_code == 6);
        let tags: String = tags
            .map(|it| it.status_detail.replace("The group requires client tags. ", ""))
            .collect();
        (response.task_offset_interval_ms, response.acceptable_recovery_lag, tags)
    };
    assert_eq!(told(&mut broker, 0), (20_000, -1, String::new()));
    assert_eq!(told(&mut broker, 1), (20_000, 7, "Set client.tag.zone.".into()));
    let changes = [
        ("streams.task.offset.interval.ms", "30000"),
        ("streams.acceptable.recovery.lag", "5000000000"),
        ("streams.rack.aware.assignment.tags", "a, b"),
    ]
    .map(|(name, value)| ConfigChange {
        name: name.into(),
        op: ConfigOp::Set,
        value: Some(value.into()),
    });
    let resource = ConfigResource { kind: ConfigResourceKind::Group, name: "g".into() };
    let resources = vec![ResourceChanges { resource, changes: changes.into() }];
    broker.command(Command::IncrementalAlterConfigs(IncrementalAlterConfigs {
        resources,
        validate_only: false,
    }));
    assert_eq!(
        told(&mut broker, 1),
        (30_000, 5_000_000_000, "Set client.tag.a, client.tag.b.".into())
    );
}

#[test]
fn no_description_of_a_topology_is_asked_for_or_stored() {
    let mut broker = broker();
    assert!(!broker.request(1, &joining("g-store-changelog", 0)).topology_description_required);
    let update = StreamsGroupTopologyDescriptionUpdateRequest {
        group_id: "g".into(),
        member_id: "a".into(),
        ..Default::default()
    };
    assert_eq!(code(broker.request(0, &update).error_code), ErrorCode::UnsupportedVersion);
    for (version, is_wanted, assignor, status) in
        [(0, false, None, 0), (1, false, Some("sticky"), 0), (1, true, Some("sticky"), 1)]
    {
        let request = StreamsGroupDescribeRequest {
            group_ids: vec!["g".into()],
            include_topology_description: is_wanted,
            ..Default::default()
        };
        let group = broker.request(version, &request).groups.remove(0);
        assert_eq!(
            (group.assignor_name.as_deref(), group.topology_description_status),
            (assignor, status)
        );
    }
}

#[test]
fn task_offsets_beyond_the_memory_budget_are_dropped_and_the_member_stays() {
    let settings = vec![("group.coordinator.memory.bytes", "400000")];
    let mut broker = coordinator_with(Options { settings, ..Options::default() });
    for (count, kept) in [(100, 100), (10_000, 100)] {
        let offsets = (0..count).map(|partition| TaskOffset { partition, ..Default::default() });
        let beat = StreamsGroupHeartbeatRequest {
            task_offsets: Some(offsets.collect()),
            ..joining("g-store-changelog", 0)
        };
        assert_eq!(code(broker.request(1, &beat).error_code), ErrorCode::None);
        let request =
            StreamsGroupDescribeRequest { group_ids: vec!["g".into()], ..Default::default() };
        assert_eq!(broker.request(1, &request).groups[0].members[0].task_offsets.len(), kept);
    }
}
