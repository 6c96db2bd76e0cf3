//! Tests static members of a streams group.

use super::members::commit;
use crate::harness::Coordinator;
use crate::streams::{Beat, alive, coordinator, having, joining, numbers};
use headwater_protocol::messages::streams_group_heartbeat::{Endpoint, KeyValue};
use headwater_types::ErrorCode;

fn named(instance: &str, beat: Beat) -> Beat {
    Beat { instance_id: Some(instance.into()), ..beat }
}

/// A stable group. `a1` has the instance id `one` and task 0, and `b1` has `two` and task 1. Returns the group's epoch.
fn group_of_two(standby_replicas: i32) -> (Coordinator, i32) {
    let mut group = coordinator(&[("in", 2), ("store", 2)]);
    group.cluster.settings.streams.standby_replicas = standby_replicas;
    let (first, _) = group.streams_beat(named("one", joining("a1")));
    let (epoch, _) = group.streams_beat(named("two", joining("b1")));
    group.streams_beat(having("a1", first, &[0], &[]));
    group.streams_beat(alive("b1", epoch));
    assert_eq!(group.streams_state(), "Stable");
    (group, epoch)
}

#[test]
fn a_static_member_returns_to_its_tasks_without_a_new_epoch() {
    let (mut group, epoch) = group_of_two(0);
    group.cluster.settings.streams.max_size = 2;
    assert_eq!(group.streams_beat(named("one", alive("a1", -2))), (-2, None));
    group.fail_over(0);
    let away = group.streams_describe().members.remove(0);
    assert_eq!((away.instance_id.as_deref(), away.member_epoch), (Some("one"), -2));
    assert_eq!(away.assignment.active_tasks[0].partitions, [0]);
    assert_eq!(group.streams_beat(alive("b1", epoch)), (epoch, None));
    assert_eq!(group.streams_refusal(named("three", joining("c"))), ErrorCode::GroupMaxSizeReached);

    let user_endpoint = Some(Endpoint { host: "moved".into(), port: 80, ..Default::default() });
    let join = Beat { user_endpoint, ..named("one", joining("a2")) };
    for _ in 0..2 {
        assert_eq!(group.streams_beat(join.clone()), (epoch, Some(vec![0])));
    }
    let other = group.streams_heartbeat(alive("b1", epoch)).response;
    assert_eq!((other.member_epoch, other.active_tasks), (epoch, None));
    assert_eq!(other.partitions_by_user_endpoint.unwrap()[0].user_endpoint.host, "moved");
    assert_eq!((group.streams_describe().members.len(), &*group.streams_state()), (2, "Stable"));
}

#[test]
fn an_instance_id_has_one_holder() {
    let (mut group, epoch) = group_of_two(0);
    assert_eq!(group.streams_refusal(named("one", joining("a2"))), ErrorCode::UnreleasedInstanceId);
    group.streams_beat(named("one", alive("a1", -2)));
    for stale in [epoch, epoch - 1] {
        let beat = named("one", having("a1", stale, &[0], &[]));
        assert_eq!(group.streams_refusal(beat), ErrorCode::FencedMemberEpoch);
    }
    assert_eq!(commit(&mut group, "a1", epoch, 0), ErrorCode::StaleMemberEpoch);
    group.streams_beat(named("one", joining("a2")));
    for epoch in [epoch, -1, -2] {
        assert_eq!(
            group.streams_refusal(named("one", alive("a1", epoch))),
            ErrorCode::FencedInstanceId
        );
        assert_eq!(
            group.streams_refusal(named("none", alive("a2", epoch))),
            ErrorCode::UnknownMemberId
        );
    }
    assert_eq!(commit(&mut group, "a1", epoch, 0), ErrorCode::UnknownMemberId);
    assert_eq!(commit(&mut group, "a2", epoch, 0), ErrorCode::None);
}

#[test]
fn the_tasks_of_a_static_member_move_when_it_leaves_for_good_or_its_session_expires() {
    for (leave_epoch, wait_ms) in [(-1, 0), (-2, 45_000)] {
        let (mut group, epoch) = group_of_two(0);
        group.streams_beat(named("one", alive("a1", leave_epoch)));
        if wait_ms > 0 {
            group.advance_time(wait_ms - 1);
            assert_eq!(group.streams_beat(alive("b1", epoch)).1, None);
            group.advance_time(1);
        }
        assert_eq!(group.streams_beat(alive("b1", epoch)).1, Some(vec![0, 1]));
        assert_eq!(group.streams_describe().members.len(), 1);
    }
}

#[test]
fn a_static_member_that_leaves_while_it_revokes_frees_those_tasks_and_stays() {
    let mut group = coordinator(&[("in", 2), ("store", 2)]);
    let (first, _) = group.streams_beat(named("one", joining("a1")));
    let (epoch, _) = group.streams_beat(joining("b"));
    group.streams_beat(alive("a1", first));
    group.streams_beat(named("one", alive("a1", -2)));
    assert_eq!(group.streams_beat(alive("b", epoch)).1, Some(vec![1]));
    group.advance_time(10_000);
    assert_eq!(group.streams_beat(named("one", joining("a2"))), (epoch, Some(vec![0])));
}

#[test]
fn another_process_rack_or_tag_causes_a_new_epoch() {
    let tag = KeyValue { key: "zone".into(), value: "x".into(), ..Default::default() };
    for join in [
        joining("c"),
        Beat { rack_id: Some("r".into()), ..joining("a2") },
        Beat { client_tags: Some(vec![tag]), ..joining("a2") },
    ] {
        let (mut group, epoch) = group_of_two(0);
        group.streams_beat(named("one", alive("a1", -2)));
        assert_eq!(group.streams_beat(named("one", join)), (epoch + 1, Some(vec![0])));
    }
}

#[test]
fn a_successor_gets_no_task_that_its_process_has_already() {
    let (mut group, _) = group_of_two(1);
    // The old target stays in force.
    group.cluster.settings.streams.assignment_interval_ms = 1_000;
    group.streams_beat(named("one", alive("a1", -2)));
    let response = group.streams_heartbeat(named("one", joining("b2"))).response;
    assert_eq!(
        (numbers(response.active_tasks), numbers(response.standby_tasks)),
        (Some(vec![]), Some(vec![]))
    );
}

#[test]
fn no_task_is_lost_when_a_member_takes_the_place_of_another() {
    let (mut group, _) = group_of_two(0);
    group.streams_beat(named("one", alive("a1", -2)));
    let join = Beat { process_id: Some("a".into()), ..named("one", joining("b1")) };
    assert_eq!(group.streams_beat(join).1, Some(vec![0, 1]));
}

#[test]
fn a_shutdown_request_ends_when_all_members_are_away() {
    let (mut group, epoch) = group_of_two(0);
    group.streams_beat(Beat { shutdown_application: true, ..named("one", alive("a1", -2)) });
    assert_eq!(group.statuses(alive("b1", epoch)), [4]);
    group.streams_beat(named("two", alive("b1", -2)));
    assert_eq!(group.statuses(named("one", joining("a2"))), [0; 0]);
}
