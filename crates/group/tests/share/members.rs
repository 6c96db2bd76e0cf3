//! Tests of share group membership: joins, assignments, sessions and failures.

use super::{Beat, Coordinator, alive, assigned, code, create, create_added, initialize, joining};
use headwater_group::{Event, Failures, GroupSettings, Notification, Removal};
use headwater_types::ErrorCode;

#[test]
fn partitions_are_assigned_after_they_are_initialized() {
    let mut it = Coordinator::new();
    // Set an assignment interval, to check that it does not delay the group's first non-empty assignment.
    it.cluster.settings.share.assignment_interval_ms = 1_000;
    let first = it.beat(joining("a", &["t", "no such topic"]));
    assert_eq!((first.member_epoch, first.heartbeat_interval_ms), (2, 250));
    assert_eq!(assigned(&first), Some(vec![]));
    assert_eq!(it.kinds_from(0), [10, 11, 15, 13, 12, 14]);
    assert_eq!(assigned(&it.beat(alive("a", 2))), None);
    assert_eq!(it.end_change(&[]), [(1, 0, create(2)), (1, 1, create(2))]);
    let second = it.beat(alive("a", 2));
    assert_eq!((second.member_epoch, second.heartbeat_interval_ms), (3, 5_000));
    assert_eq!(assigned(&second), Some(vec![(1, 0), (1, 1)]));
    let written = it.log.len();
    assert_eq!(assigned(&it.beat(alive("a", 3))), None);
    assert_eq!((it.log.len(), it.changes.len()), (written, 0));
    let group = it.describe();
    assert_eq!((&*group.group_state, &*group.assignor_name), ("Stable", "simple"));
    assert_eq!(group.members[0].assignment.topic_partitions[0].topic_name, "t");
}

#[test]
fn a_group_overrides_the_brokers_heartbeat_interval() {
    let mut it = Coordinator::new();
    let own = GroupSettings { share_heartbeat_interval_ms: Some(7_000), ..Default::default() };
    it.cluster.group_settings.insert("g".to_owned(), own);
    it.beat(joining("a", &["t"]));
    it.end_change(&[]);
    assert_eq!(it.beat(alive("a", 2)).heartbeat_interval_ms, 7_000);
}

#[test]
fn records_have_the_layout_of_kafkas_schemas() {
    let mut it = Coordinator::new();
    it.join("a", &["u"]);
    let last = |kind: u8| it.log.iter().rfind(|record| record.key[1] == kind).unwrap();
    let topic = [&[0_u8; 15][..], &[2]].concat();
    assert_eq!(last(10).key[..], *b"\0\x0a\0\x01g\0\x01a");
    assert_eq!(last(10).value.as_deref().unwrap(), b"\0\0\0\x02c\x0b/127.0.0.1\x02\x02u\0");
    let current: [&[u8]; 3] = [b"\0\0\0\0\0\x03\0\0\0\x02\0\x02", &topic, b"\x02\0\0\0\0\0\0"];
    assert_eq!(last(14).value.as_deref().unwrap(), current.concat());
    assert_eq!(last(15).key[..], *b"\0\x0f\0\x01g");
    let partitions: [&[u8]; 3] = [b"\0\0\x01\x02", &topic, b"\x02u\x02\0\0\0\0\0\x01\0"];
    assert_eq!(last(15).value.as_deref().unwrap(), partitions.concat());
}

#[test]
fn a_new_member_waits_for_the_assignment_interval_but_not_for_a_revocation() {
    let mut it = Coordinator::new();
    it.cluster.settings.share.assignment_interval_ms = 1_000;
    let epoch = it.join("a", &["t"]);
    let early = it.beat(joining("b", &["t"]));
    assert_eq!((assigned(&early), early.heartbeat_interval_ms), (Some(vec![]), 250));
    it.advance_time(1_000);
    assert_eq!(assigned(&it.beat(alive("b", early.member_epoch))), Some(vec![(1, 1)]));
    assert_eq!(assigned(&it.beat(alive("a", epoch))), Some(vec![(1, 0)]));
}

#[test]
fn a_member_loses_a_topic_as_soon_as_it_unsubscribes() {
    let mut it = Coordinator::new();
    it.cluster.settings.share.assignment_interval_ms = 1_000;
    let member_epoch = it.join("a", &["t", "u"]);
    let answer = it.beat(Beat { member_epoch, ..joining("a", &["u"]) });
    assert_eq!((answer.member_epoch, assigned(&answer)), (member_epoch, Some(vec![(2, 0)])));
}

#[test]
fn a_rejected_heartbeat_writes_nothing() {
    let mut it = Coordinator::new();
    it.cluster.settings.share.max_size = 2;
    assert_eq!(code(it.beat(alive("a", 1)).error_code), ErrorCode::GroupIdNotFound);
    assert_eq!(it.join("a", &["t"]), 3);
    assert_eq!(code(it.beat(alive("b", 3)).error_code), ErrorCode::UnknownMemberId);
    it.join(&"b".repeat(36), &["t"]);
    let (written, long) = (it.log.len(), "x".repeat(30_000));
    for (request, error) in [
        (joining("c", &["t"]), ErrorCode::GroupMaxSizeReached),
        (alive("c", -1), ErrorCode::UnknownMemberId),
        (alive("a", 1), ErrorCode::FencedMemberEpoch),
        (alive("a", 4), ErrorCode::FencedMemberEpoch),
        (alive("a", -2), ErrorCode::InvalidRequest),
        (joining("a", &[]), ErrorCode::InvalidRequest),
        (joining("", &["t"]), ErrorCode::InvalidRequest),
        (joining(&"b".repeat(37), &["t"]), ErrorCode::InvalidRequest),
        (joining("a", &[long.as_str(); 18]), ErrorCode::InvalidRequest),
        (Beat { rack_id: Some("".into()), ..alive("a", 3) }, ErrorCode::InvalidRequest),
        (Beat { group_id: "".into(), ..joining("a", &["t"]) }, ErrorCode::InvalidRequest),
    ] {
        assert_eq!(code(it.beat(request).error_code), error);
    }
    assert_eq!(it.log.len(), written);
}

#[test]
fn a_member_that_missed_a_response_gets_its_assignment_again() {
    let mut it = Coordinator::new();
    assert_eq!(it.join("a", &["u"]), 3);
    let again = it.beat(alive("a", 2));
    assert_eq!((again.member_epoch, assigned(&again)), (3, Some(vec![(2, 0)])));
}

#[test]
fn a_silent_member_is_removed_and_the_empty_group_stays() {
    let mut it = Coordinator::new();
    it.join("a", &["t"]);
    it.advance_time(44_999);
    assert_eq!(it.describe().members.len(), 1);
    let written = it.log.len();
    it.advance_time(1);
    assert_eq!(it.kinds_from(written), [-14, -13, -10, 11, 12]);
    let removal = Removal::Silent;
    assert_eq!(
        it.events,
        [Event::MemberRemoved { group: "g".into(), member: "a".into(), removal }]
    );
    it.advance_time(30 * 24 * 3_600_000);
    assert_eq!(it.describe().group_state, "Empty");
}

#[test]
fn the_assignment_follows_the_topics() {
    let mut it = Coordinator::new();
    let epoch = it.join("a", &["u"]);
    it.cluster.put_topic("u", 2);
    it.topics_changed();
    let epoch = it.beat(alive("a", epoch)).member_epoch;
    assert_eq!(it.end_change(&[]), [(2, 1, create_added(epoch))]);
    let grown = it.beat(alive("a", epoch));
    assert_eq!(assigned(&grown), Some(vec![(2, 0), (2, 1)]));

    let (id, written) = (it.cluster.id_of("u"), it.log.len());
    it.cluster.delete_topic("u");
    it.notify(Notification::TopicsDeleted(vec![(id, "u".into())]));
    it.advance_time(0);
    assert_eq!(it.kinds_from(written), [15]);
    assert_eq!(it.log[written].value.as_deref().unwrap(), [0, 0, 1, 1, 1, 0]);
    let without = it.beat(alive("a", grown.member_epoch));
    assert_eq!(assigned(&without), Some(vec![]));

    it.cluster.put_topic("u", 1);
    it.topics_changed();
    let epoch = it.beat(alive("a", without.member_epoch)).member_epoch;
    it.end_change(&[]);
    assert_eq!(assigned(&it.beat(alive("a", epoch))), Some(vec![(3, 0)]));
}

#[test]
fn an_added_partition_begins_at_zero_also_after_a_failover() {
    let mut it = Coordinator::new();
    let epoch = it.join("a", &["u"]);
    it.cluster.put_topic("u", 2);
    it.topics_changed();
    let epoch = it.beat(alive("a", epoch)).member_epoch;
    it.fail_over();
    it.beat(alive("a", epoch));
    assert_eq!(it.end_change(&[]), [(2, 0, initialize(epoch, -1)), (2, 1, create_added(epoch))]);
    assert_eq!(assigned(&it.beat(alive("a", epoch))), Some(vec![(2, 0), (2, 1)]));
}

#[test]
fn a_failed_initialization_is_repeated_and_holds_back_only_its_topic() {
    let mut it = Coordinator::new();
    it.beat(joining("a", &["t", "u"]));
    it.end_change(&["t"]);
    let partly = it.beat(alive("a", 2));
    assert_eq!((assigned(&partly), partly.heartbeat_interval_ms), (Some(vec![(2, 0)]), 250));
    assert!(it.changes.is_empty());
    it.advance_time(1_000);
    it.beat(alive("a", 3));
    let steps = [(1, 0, create(3)), (1, 1, create(3)), (2, 0, initialize(3, -1))];
    assert_eq!(it.end_change(&[]), steps);
    assert_eq!(assigned(&it.beat(alive("a", 3))), Some(vec![(1, 0), (1, 1), (2, 0)]));
}

#[test]
fn a_timed_out_initialization_is_retried_and_its_late_result_ignored() {
    let mut it = Coordinator::new();
    it.beat(joining("a", &["u"]));
    let lost = it.changes.remove(0);
    it.advance_time(30_000);
    it.advance_time(1_000);
    it.beat(alive("a", 2));
    it.notify(Notification::StatesChanged(lost.number, Failures::new()));
    assert_eq!(assigned(&it.beat(alive("a", 2))), None);
    it.end_change(&[]);
    assert_eq!(assigned(&it.beat(alive("a", 2))), Some(vec![(2, 0)]));
}

#[test]
fn a_new_coordinator_keeps_the_members_and_verifies_the_share_state() {
    let mut it = Coordinator::new();
    let epoch = it.join("a", &["u"]);
    let (before, written) = (it.describe(), it.log.len());
    it.fail_over();
    assert_eq!(it.describe(), before);
    assert_eq!(it.beat(alive("a", epoch)).member_epoch, epoch);
    assert_eq!(it.end_change(&["u"]), [(2, 0, initialize(epoch, -1))]);
    it.advance_time(1_000);
    it.beat(alive("a", epoch));
    it.end_change(&[]);
    it.beat(alive("a", epoch));
    assert_eq!((it.log.len(), it.changes.len()), (written, 0));
    it.fail_over();
    it.advance_time(45_000);
    assert_eq!(it.describe().group_state, "Empty");
}

#[test]
fn a_failed_append_is_rolled_back() {
    let mut it = Coordinator::new();
    it.append_error = Some(ErrorCode::NotEnoughReplicas);
    assert_eq!(code(it.beat(joining("a", &["u"])).error_code), ErrorCode::CoordinatorNotAvailable);
    assert_eq!(code(it.describe().error_code), ErrorCode::GroupIdNotFound);
    assert!(it.changes.is_empty());
    it.append_error = None;
    it.join("a", &["u"]);
    let before = it.describe();
    it.append_error = Some(ErrorCode::NotEnoughReplicas);
    it.advance_time(45_000);
    assert_eq!(it.describe(), before);
    it.append_error = None;
    it.advance_time(45_000);
    assert_eq!(it.describe().group_state, "Empty");
}
