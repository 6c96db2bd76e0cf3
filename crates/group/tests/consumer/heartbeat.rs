//! Tests joining, heartbeating and leaving with ConsumerGroupHeartbeat, without concurrent requests.

use super::*;

#[test]
fn the_first_member_gets_all_partitions_at_once() {
    let mut coordinator = coordinator(&[("a", 2)]);
    assert_eq!(coordinator.beat(joining("m1", &["a"])), (1, Some(partitions(&[("a", &[0, 1])]))));
    assert_eq!(coordinator.state(), "Stable");
    assert_eq!(coordinator.beat(alive("m1", 1)), (1, None), "there is nothing new to tell");
    let described = coordinator.describe();
    let member = &described.members[0];
    assert_eq!((described.group_epoch, described.assignment_epoch), (1, 1));
    assert_eq!((&*described.assignor_name, &*member.client_host), ("uniform", "/127.0.0.1"));
    assert_eq!((member.member_epoch, member.member_type), (1, 1));
    assert_eq!(member.assignment.topic_partitions[0].partitions, [0, 1]);
    assert_eq!(member.assignment, member.target_assignment);
}

#[test]
fn a_heartbeat_without_changes_writes_nothing() {
    let mut coordinator = coordinator(&[("a", 2)]);
    coordinator.beat(joining("m1", &["a"]));
    let writes = coordinator.writes();
    coordinator.beat(alive("m1", 1));
    assert_eq!(coordinator.writes(), writes);
}

#[test]
fn a_partition_moves_only_after_its_owner_has_revoked_it() {
    let mut coordinator = coordinator(&[("a", 2)]);
    coordinator.beat(joining("m1", &["a"]));
    assert_eq!(coordinator.beat(joining("m2", &["a"])), (2, Some(Partitions::new())));
    assert_eq!(coordinator.state(), "Reconciling");

    // The first member must revoke one partition, and keeps its epoch until it has done so.
    let (epoch, kept) = coordinator.beat(alive("m1", 1));
    let kept = kept.unwrap();
    assert_eq!((epoch, kept["a"].len()), (1, 1));
    assert_eq!(coordinator.beat(alive("m1", 1)), (1, None));
    assert_eq!(coordinator.beat(alive("m2", 2)), (2, None), "it is not free yet");

    let owned = coordinator.owned(&[("a", &kept["a"])]);
    let revoked = ConsumerGroupHeartbeatRequest { topic_partitions: owned, ..alive("m1", 1) };
    assert_eq!(coordinator.beat(revoked), (2, None));
    let (epoch, got) = coordinator.beat(alive("m2", 2));
    let mut all = [got.unwrap()["a"].clone(), kept["a"].clone()].concat();
    all.sort_unstable();
    assert_eq!((epoch, all), (2, vec![0, 1]));
    assert_eq!(coordinator.state(), "Stable");
}

#[test]
fn a_member_recovers_from_a_lost_response() {
    let mut coordinator = coordinator(&[("a", 2)]);
    coordinator.beat(joining("m1", &["a"]));
    let all = partitions(&[("a", &[0, 1])]);
    assert_eq!(coordinator.beat(joining("m1", &["a"])), (1, Some(all)), "joining, again");

    // Subscribing to another topic bumps the epoch. The member misses the response, and sends its previous epoch.
    let more = ["a".into(), "b".into()].to_vec();
    coordinator.cluster.put_topic("b", 1);
    let request =
        ConsumerGroupHeartbeatRequest { subscribed_topic_names: Some(more), ..alive("m1", 1) };
    assert_eq!(coordinator.beat(request).0, 2);
    let mut again = ConsumerGroupHeartbeatRequest {
        topic_partitions: coordinator.owned(&[("a", &[0, 1])]),
        ..alive("m1", 1)
    };
    assert_eq!(coordinator.beat(again.clone()).0, 2);
    again.rebalance_timeout_ms = 60_000;
    again.subscribed_topic_names = Some(vec!["a".into(), "b".into()]);
    let (epoch, told) = coordinator.beat(again.clone());
    let all = partitions(&[("a", &[0, 1]), ("b", &[0])]);
    assert_eq!((epoch, told), (2, Some(all)), "who tells everything is told everything");

    // A heartbeat with the previous epoch is fenced if it lists a partition that is not assigned to the member, or
    // omits the owned partitions.
    again.topic_partitions = Some(vec![TopicPartitions {
        topic_id: coordinator.cluster.id_of("a"),
        partitions: vec![7],
        ..Default::default()
    }]);
    assert_eq!(coordinator.refusal(again), ErrorCode::FencedMemberEpoch);
    assert_eq!(coordinator.refusal(alive("m1", 1)), ErrorCode::FencedMemberEpoch);
    assert_eq!(coordinator.refusal(alive("m1", 3)), ErrorCode::FencedMemberEpoch);
}

#[test]
fn the_partitions_of_a_leaving_member_are_reassigned() {
    let mut coordinator = coordinator(&[("a", 2)]);
    coordinator.beat(joining("m1", &["a"]));
    coordinator.beat(joining("m2", &["a"]));
    assert_eq!(coordinator.beat(alive("m1", -1)), (-1, None));
    assert_eq!(coordinator.beat(alive("m2", 2)), (3, Some(partitions(&[("a", &[0, 1])]))));
    assert_eq!(coordinator.refusal(alive("m1", 1)), ErrorCode::UnknownMemberId);
    coordinator.beat(alive("m2", -1));
    assert_eq!(coordinator.state(), "Empty");
    assert_eq!(coordinator.beat(joining("m3", &["a"])).1, Some(partitions(&[("a", &[0, 1])])));
}

#[test]
fn a_member_is_removed_when_its_session_expires() {
    let mut coordinator = coordinator(&[("a", 2)]);
    coordinator.beat(joining("m1", &["a"]));
    coordinator.beat(joining("m2", &["a"]));
    coordinator.advance_time(44_999);
    coordinator.beat(alive("m2", 2));
    coordinator.advance_time(1);
    assert_eq!(coordinator.beat(alive("m2", 2)).1, Some(partitions(&[("a", &[0, 1])])));
    assert_eq!(coordinator.refusal(alive("m1", 1)), ErrorCode::UnknownMemberId);
}

#[test]
fn many_expired_members_are_removed_in_batches_that_fit_the_log() {
    let mut coordinator = coordinator(&[("a", 1)]);
    for member in 0..100 {
        coordinator.beat(joining(&format!("{member}{}", "m".repeat(10_000)), &["a"]));
    }
    coordinator.fail_over(0);
    coordinator.advance_time(44_000);
    coordinator.beat(joining("late", &["a"]));
    coordinator.advance_time(2_000);
    assert_eq!(coordinator.refused, 0, "by batches that the log takes");
    coordinator.commit_all();
    assert_eq!(coordinator.describe().members.len(), 1);
    let (_, has) = coordinator.beat(joining("late", &["a"]));
    assert_eq!(has, Some(partitions(&[("a", &[0])])));
}

#[test]
fn client_hosts_are_formatted_as_in_java() {
    let mut coordinator = coordinator(&[("a", 1)]);
    coordinator.host = std::net::IpAddr::V6(std::net::Ipv6Addr::LOCALHOST);
    coordinator.beat(joining("m1", &["a"]));
    coordinator.classic_join(classic_members::join("m2", &["a"], &Partitions::new()));
    for member in coordinator.describe().members {
        assert_eq!(&*member.client_host, "/0:0:0:0:0:0:0:1");
    }
}

#[test]
fn a_member_that_does_not_revoke_in_time_is_removed() {
    let mut coordinator = coordinator(&[("a", 2)]);
    let quick =
        ConsumerGroupHeartbeatRequest { rebalance_timeout_ms: 10_000, ..joining("m1", &["a"]) };
    coordinator.beat(quick);
    coordinator.beat(joining("m2", &["a"]));
    coordinator.beat(alive("m1", 1));
    coordinator.advance_time(9_999);
    assert_eq!(coordinator.beat(alive("m1", 1)), (1, None));
    coordinator.advance_time(1);
    assert_eq!(coordinator.refusal(alive("m1", 1)), ErrorCode::UnknownMemberId);
    assert_eq!(coordinator.beat(alive("m2", 2)).1, Some(partitions(&[("a", &[0, 1])])));
}

#[test]
fn group_configs_override_the_broker_settings() {
    let mut coordinator = coordinator(&[("a", 1)]);
    let settings = headwater_group::GroupSettings {
        consumer_session_timeout_ms: Some(50_000),
        consumer_heartbeat_interval_ms: Some(7_000),
        ..Default::default()
    };
    coordinator.cluster.group_settings.insert("group".to_owned(), settings);
    assert_eq!(coordinator.heartbeat(joining("m1", &["a"])).heartbeat_interval_ms, 7_000);
    coordinator.advance_time(49_999);
    coordinator.beat(alive("m1", 1));
}

fn joining_as(member: &str, instance: &str) -> ConsumerGroupHeartbeatRequest {
    let instance_id = Some(instance.into());
    ConsumerGroupHeartbeatRequest { instance_id, ..joining(member, &["a"]) }
}

fn alive_as(member: &str, instance: &str, epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest { instance_id: Some(instance.into()), ..alive(member, epoch) }
}

#[test]
fn a_static_member_returns_to_a_full_group() {
    let mut coordinator = coordinator(&[("a", 1)]);
    coordinator.cluster.settings.group_consumer_max_size = 1;
    let first = coordinator.beat(joining_as("m1", "one"));
    assert_eq!(coordinator.refusal(joining_as("m2", "one")), ErrorCode::UnreleasedInstanceId);
    coordinator.beat(alive_as("m1", "one", -2));
    assert_eq!(coordinator.refusal(joining_as("m2", "two")), ErrorCode::GroupMaxSizeReached);
    assert_eq!(coordinator.beat(joining_as("m2", "one")), first);
}

#[test]
fn a_static_member_that_returns_with_another_assignor_causes_a_new_assignment() {
    let mut coordinator = coordinator(&[("a", 1)]);
    let (first, _) = coordinator.beat(joining_as("m0", "one"));
    for (former, member, assignor, epoch) in
        [("m0", "m1", "uniform", first), ("m1", "m2", "range", first + 1)]
    {
        coordinator.beat(alive_as(former, "one", -2));
        let server_assignor = Some(assignor.into());
        let join = ConsumerGroupHeartbeatRequest { server_assignor, ..joining_as(member, "one") };
        assert_eq!(coordinator.beat(join).0, epoch, "{assignor}");
    }
}

#[test]
fn a_returning_static_member_keeps_its_assignment() {
    let mut coordinator = coordinator(&[("a", 2)]);
    coordinator.beat(joining_as("m1", "one"));
    coordinator.beat(joining_as("m1", "one"));
    assert_eq!(coordinator.refusal(joining_as("m2", "one")), ErrorCode::UnreleasedInstanceId);
    assert_eq!(coordinator.refusal(alive_as("m2", "one", 1)), ErrorCode::FencedInstanceId);
    assert_eq!(coordinator.refusal(alive_as("m2", "two", 1)), ErrorCode::UnknownMemberId);

    assert_eq!(coordinator.beat(alive_as("m1", "one", -2)), (-2, None));
    assert_eq!(coordinator.beat(joining_as("m3", "three")).1, Some(Partitions::new()));
    assert_eq!(coordinator.beat(alive_as("m3", "three", 2)), (2, None), "nothing is free");
    let (epoch, has) = coordinator.beat(joining_as("m2", "one"));
    assert_eq!((epoch, has.unwrap()["a"].len()), (2, 1), "what it shall have of what it had");
    let (_, has) = coordinator.beat(alive_as("m3", "three", 2));
    assert_eq!(has.unwrap()["a"].len(), 1);
    assert_eq!(coordinator.describe().members.len(), 2);
}

#[test]
fn a_static_member_that_does_not_return_is_removed() {
    let mut coordinator = coordinator(&[("a", 1)]);
    coordinator.beat(joining_as("m1", "one"));
    coordinator.beat(alive_as("m1", "one", -2));
    coordinator.advance_time(45_000);
    assert_eq!(coordinator.state(), "Empty");
}

#[test]
fn an_invalid_heartbeat_is_rejected_without_side_effects() {
    let mut coordinator = coordinator(&[("a", 1)]);
    let good = joining("m1", &["a"]);
    let owned = coordinator.owned(&[("a", &[0])]);
    let bad = [
        (
            ConsumerGroupHeartbeatRequest { member_id: " ".into(), ..good.clone() },
            ErrorCode::InvalidRequest,
        ),
        (
            ConsumerGroupHeartbeatRequest { instance_id: Some("".into()), ..good.clone() },
            ErrorCode::InvalidRequest,
        ),
        (
            ConsumerGroupHeartbeatRequest { rack_id: Some("".into()), ..good.clone() },
            ErrorCode::InvalidRequest,
        ),
        (
            ConsumerGroupHeartbeatRequest { rebalance_timeout_ms: -1, ..good.clone() },
            ErrorCode::InvalidRequest,
        ),
        (
            ConsumerGroupHeartbeatRequest { topic_partitions: owned, ..good.clone() },
            ErrorCode::InvalidRequest,
        ),
        (
            ConsumerGroupHeartbeatRequest { topic_partitions: None, ..good.clone() },
            ErrorCode::InvalidRequest,
        ),
        (
            ConsumerGroupHeartbeatRequest { subscribed_topic_names: None, ..good.clone() },
            ErrorCode::InvalidRequest,
        ),
        (
            ConsumerGroupHeartbeatRequest { member_epoch: -2, ..good.clone() },
            ErrorCode::InvalidRequest,
        ),
        (
            ConsumerGroupHeartbeatRequest { member_epoch: -3, ..good.clone() },
            ErrorCode::InvalidRequest,
        ),
        (
            ConsumerGroupHeartbeatRequest { server_assignor: Some("mine".into()), ..good.clone() },
            ErrorCode::UnsupportedAssignor,
        ),
        (
            ConsumerGroupHeartbeatRequest { subscribed_topic_regex: Some("[".into()), ..good },
            ErrorCode::InvalidRegularExpression,
        ),
        (alive("m1", 1), ErrorCode::GroupIdNotFound),
        (alive("m1", -1), ErrorCode::GroupIdNotFound),
    ];
    for (request, error) in bad {
        assert_eq!(coordinator.refusal(request.clone()), error, "{request:?}");
    }
    assert_eq!(coordinator.writes(), 0);
    assert_eq!(coordinator.describe().error_code, ErrorCode::GroupIdNotFound.code());
}

#[test]
fn before_version_1_the_coordinator_generates_member_ids() {
    let mut coordinator = coordinator(&[("a", 1)]);
    let request = Api::ConsumerGroupHeartbeat(joining("", &["a"]));
    let Response::ConsumerGroupHeartbeat(answer) = coordinator.request_at(0, request) else {
        panic!()
    };
    let member = answer.member_id.unwrap();
    assert_eq!(member.len(), 22);
    assert_eq!(coordinator.beat(alive(&member, 1)), (1, None));
}

#[test]
fn a_full_group_rejects_new_members() {
    let mut coordinator = coordinator(&[("a", 1)]);
    coordinator.cluster.settings.group_consumer_max_size = 1;
    coordinator.beat(joining("m1", &["a"]));
    assert_eq!(coordinator.refusal(joining("m2", &["a"])), ErrorCode::GroupMaxSizeReached);
    coordinator.beat(joining("m1", &["a"]));
}

#[test]
fn the_protocol_can_be_switched_off() {
    let mut coordinator = coordinator(&[("a", 1)]);
    coordinator.cluster.settings.consumer_protocol = false;
    assert_eq!(coordinator.refusal(joining("m1", &["a"])), ErrorCode::UnsupportedVersion);
    assert_eq!(coordinator.describe().error_code, ErrorCode::UnsupportedVersion.code());
}

#[test]
fn the_group_uses_the_assignor_that_most_members_request() {
    let mut coordinator = coordinator(&[("a", 4)]);
    let range = |member| ConsumerGroupHeartbeatRequest {
        server_assignor: Some("range".into()),
        ..joining(member, &["a"])
    };
    coordinator.beat(range("m1"));
    assert_eq!(coordinator.describe().assignor_name, "range");
    coordinator.beat(ConsumerGroupHeartbeatRequest {
        server_assignor: Some("uniform".into()),
        ..joining("m2", &["a"])
    });
    assert_eq!(coordinator.describe().assignor_name, "uniform", "the first one offered");
    coordinator.beat(range("m3"));
    assert_eq!(coordinator.describe().assignor_name, "range");
}

#[test]
fn a_new_target_assignment_waits_for_the_assignment_interval() {
    let mut coordinator = Coordinator::new(Cluster::with(&[("a", 2)]));
    coordinator.beat(joining("m1", &["a"]));
    coordinator.advance_time(400);
    let answer = coordinator.heartbeat(joining("m2", &["a"]));
    assert_eq!((answer.member_epoch, answer.heartbeat_interval_ms), (1, 600), "it is due then");
    assert_eq!(coordinator.state(), "Assigning");
    coordinator.advance_time(600);
    assert_eq!(coordinator.state(), "Reconciling");
    assert_eq!(coordinator.heartbeat(alive("m2", 1)).heartbeat_interval_ms, 5_000);

    coordinator.beat(alive("m1", -1));
    coordinator.beat(alive("m2", -1));
    let all = partitions(&[("a", &[0, 1])]);
    assert_eq!(coordinator.beat(joining("m3", &["a"])).1, Some(all), "alone, it need not wait");
}

#[test]
fn a_write_that_fails_changes_nothing() {
    let mut coordinator = coordinator(&[("a", 2)]);
    coordinator.beat(joining("m1", &["a"]));
    let before = coordinator.describe();
    coordinator.append_error = Some(headwater_types::ErrorCode::KafkaStorageError);
    let answer = coordinator.heartbeat(joining("m2", &["a"]));
    assert_eq!(answer.error_code, ErrorCode::NotCoordinator.code());
    let answer = coordinator.heartbeat(alive("m1", -1));
    assert_eq!(answer.error_code, ErrorCode::NotCoordinator.code());
    assert_eq!(coordinator.describe(), before);
    coordinator.append_error = None;
    coordinator.advance_time(44_999);
    coordinator.beat(alive("m1", 1));
    coordinator.advance_time(45_000);
    assert_eq!(coordinator.state(), "Empty", "its session counts again");
}

#[test]
fn a_failover_keeps_the_group_and_restarts_the_sessions() {
    let mut coordinator = coordinator(&[("a", 2)]);
    coordinator.beat(joining("m1", &["a"]));
    coordinator.beat(joining("m2", &["a"]));
    coordinator.beat(alive("m1", 1));
    let before = coordinator.describe();
    coordinator.fail_over(0);
    assert_eq!(coordinator.describe(), before);
    coordinator.advance_time(44_999);
    coordinator.beat(alive("m2", 2));
    coordinator.advance_time(1);
    assert_eq!(coordinator.describe().members.len(), 1, "a new session for everybody");
}

#[test]
fn a_group_with_an_old_commit_is_idle_only_from_when_its_last_member_left() {
    const WEEK_MS: u32 = 7 * 86_400_000;
    let mut coordinator = coordinator(&[("orders", 1)]);
    coordinator.cluster.settings.offsets_follow_log_start = true;
    coordinator.request(crate::classic::offsets::committing("group", "", -1, 5));
    coordinator.advance_time(WEEK_MS.into());
    assert_eq!(coordinator.abandoned().len(), 1);
    coordinator.beat(joining("a", &["orders"]));
    assert_eq!(coordinator.abandoned(), []);
    coordinator.advance_time(1_000);
    coordinator.beat(alive("a", -1));
    assert_eq!(coordinator.abandoned(), []);
    coordinator.fail_over(0);
    coordinator.advance_time(u64::from(WEEK_MS) - 1);
    assert_eq!(coordinator.abandoned(), []);
    coordinator.advance_time(1);
    assert_eq!(coordinator.abandoned(), [("group".to_owned(), WEEK_MS.into())]);
}
