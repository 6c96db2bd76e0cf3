//! Tests how members of a streams group join, leave and commit offsets.

use crate::harness::Coordinator;
use crate::streams::{Beat, alive, coordinator, having, joining, numbers};
use headwater_group::{Api, GroupSettings, Response};
use headwater_protocol::messages::delete_groups::DeleteGroupsRequest;
use headwater_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use headwater_protocol::messages::streams_group_heartbeat::Endpoint;
use headwater_types::ErrorCode;

/// Creates a group whose only member, `a`, has both tasks. Returns the coordinator and the member's epoch.
fn group_of_one() -> (Coordinator, i32) {
    let mut group = coordinator(&[("in", 2), ("store", 2)]);
    let (epoch, tasks) = group.streams_beat(joining("a"));
    assert_eq!(tasks, Some(vec![0, 1]));
    (group, epoch)
}

pub(super) fn commit(
    group: &mut Coordinator,
    member: &str,
    epoch: i32,
    partition_index: i32,
) -> ErrorCode {
    let partitions = vec![OffsetCommitRequestPartition { partition_index, ..Default::default() }];
    let request = OffsetCommitRequest {
        group_id: "app".into(),
        member_id: member.into(),
        generation_id_or_member_epoch: epoch,
        topics: vec![OffsetCommitRequestTopic {
            name: "in".into(),
            partitions,
            ..Default::default()
        }],
        ..Default::default()
    };
    let Response::OffsetCommit(answer) = group.request(Api::OffsetCommit(request)) else {
        panic!()
    };
    ErrorCode::from_code(answer.topics[0].partitions[0].error_code).unwrap()
}

fn delete(group: &mut Coordinator) -> ErrorCode {
    let request = DeleteGroupsRequest { groups_names: vec!["app".into()], ..Default::default() };
    let Response::DeleteGroups(answer) = group.request(Api::DeleteGroups(request)) else {
        panic!()
    };
    ErrorCode::from_code(answer.results[0].error_code).unwrap()
}

#[test]
fn a_task_moves_after_its_member_has_revoked_it() {
    let (mut group, first) = group_of_one();
    assert_eq!(group.streams_beat(joining("b")), (first + 1, Some(vec![])));
    assert_eq!(group.streams_beat(alive("a", first)), (first, Some(vec![0])));
    assert_eq!(
        (group.streams_beat(alive("b", first + 1)).1, &*group.streams_state()),
        (None, "Reconciling")
    );
    assert_eq!(commit(&mut group, "a", first, 1), ErrorCode::None);
    assert_eq!(group.streams_beat(having("a", first, &[0], &[])).0, first + 1);
    assert_eq!(
        (group.streams_beat(alive("b", first + 1)).1, &*group.streams_state()),
        (Some(vec![1]), "Stable")
    );
    assert_eq!(commit(&mut group, "a", first, 0), ErrorCode::None);
    assert_eq!(commit(&mut group, "a", first, 1), ErrorCode::StaleMemberEpoch);
    assert_eq!(commit(&mut group, "", -1, 1), ErrorCode::UnknownMemberId);
    assert_eq!(
        group.streams_refusal(having("a", first, &[0, 1], &[])),
        ErrorCode::FencedMemberEpoch
    );
}

#[test]
fn a_task_changes_its_role_in_one_response() {
    let mut group = coordinator(&[("in", 2), ("store", 2)]);
    group.cluster.settings.streams.standby_replicas = 1;
    let mut beat = |request| {
        let response = group.streams_heartbeat(request).response;
        (response.member_epoch, numbers(response.active_tasks).zip(numbers(response.standby_tasks)))
    };
    let (a, _) = beat(joining("a"));
    let (b, tasks) = beat(joining("b"));
    assert_eq!(tasks, Some((vec![], vec![0])));
    assert_eq!(beat(alive("a", a)), (a, Some((vec![0], vec![1]))));
    assert_eq!(beat(having("b", b, &[], &[0])).1, None, "a has not confirmed the revocation");
    beat(having("a", a, &[0], &[1]));
    assert_eq!(beat(having("b", b, &[], &[0])).1, Some((vec![1], vec![0])));
    beat(alive("a", -1));
    // The member repeats its heartbeat if it misses the response.
    for _ in 0..2 {
        assert_eq!(beat(having("b", b, &[1], &[0])), (b + 1, Some((vec![0, 1], vec![]))));
    }
}

#[test]
fn a_member_that_is_silent_or_does_not_revoke_is_removed_even_after_a_failover() {
    let (mut group, first) = group_of_one();
    group.streams_beat(joining("b"));
    group.streams_beat(alive("a", first));
    group.fail_over(0);
    group.advance_time(9_999);
    assert_eq!(group.streams_describe().members.len(), 2);
    group.advance_time(1);
    assert_eq!(group.streams_refusal(alive("a", first)), ErrorCode::UnknownMemberId);
    assert_eq!(group.streams_beat(alive("b", first + 1)).1, Some(vec![0, 1]));
    group.advance_time(45_000);
    assert_eq!(group.streams_state(), "Empty");
}

#[test]
fn a_new_group_waits_for_more_members() {
    let mut group = coordinator(&[("in", 2), ("store", 2)]);
    group.cluster.settings.streams.initial_rebalance_delay_ms = 3_000;
    let first = group.streams_heartbeat(joining("a")).response;
    assert_eq!((first.status.unwrap()[0].status_code, first.heartbeat_interval_ms), (5, 3_000));
    let (epoch, _) = group.streams_beat(joining("b"));
    assert!(epoch > 0, "epoch 0 would make the next heartbeat a join");
    group.advance_time(3_000);
    assert_eq!(group.streams_beat(alive("a", first.member_epoch)).1, Some(vec![0]));
    assert_eq!(group.streams_beat(alive("b", epoch)).1, Some(vec![1]));
}

#[test]
fn a_group_overrides_the_brokers_initial_rebalance_delay() {
    let mut group = coordinator(&[("in", 2), ("store", 2)]);
    let own =
        GroupSettings { streams_initial_rebalance_delay_ms: Some(2_000), ..Default::default() };
    group.cluster.group_settings.insert(joining("a").group_id.to_string(), own);
    let first = group.streams_heartbeat(joining("a")).response;
    assert_eq!((first.status.unwrap()[0].status_code, first.heartbeat_interval_ms), (5, 2_000));
}

#[test]
fn the_threads_of_an_instance_share_its_endpoint() {
    let mut group = coordinator(&[("in", 2), ("store", 2)]);
    group.cluster.settings.streams.initial_rebalance_delay_ms = 1;
    let user_endpoint = Some(Endpoint { host: "a".into(), port: 80, ..Default::default() });
    let [(first, _), (second, _)] = ["a1", "a2"].map(|name| {
        group.streams_beat(Beat { user_endpoint: user_endpoint.clone(), ..joining(name) })
    });
    group.advance_time(1);
    group.streams_beat(alive("a1", first));
    let told =
        group.streams_heartbeat(alive("a2", second)).response.partitions_by_user_endpoint.unwrap();
    assert_eq!((told.len(), &told[0].active_partitions[0].partitions[..]), (1, &[0, 1][..]));
}

#[test]
fn a_new_member_gets_no_endpoint_that_only_the_records_name() {
    let mut group = coordinator(&[("in", 2), ("store", 2)]);
    let at = |member: &str, host: &str| Beat {
        user_endpoint: Some(Endpoint { host: host.into(), port: 80, ..Default::default() }),
        ..joining(member)
    };
    let beat = |group: &mut Coordinator, beat: Beat| {
        let response =
            group.streams_heartbeat(Beat { endpoint_information_epoch: -1, ..beat }).response;
        let all = response.partitions_by_user_endpoint.unwrap();
        let hosts = Vec::from_iter(all.iter().map(|it| &*it.user_endpoint.host)).join(" ");
        (response.member_epoch, hosts)
    };
    let [a, ..] = ["a", "b", "c"].map(|name| beat(&mut group, at(name, name)).0);
    // A copy of the cluster loads the same records.
    group.fail_over(0);
    let (new, hosts) = beat(&mut group, at("new", "copy"));
    assert_eq!(hosts, "copy");
    assert_eq!(beat(&mut group, joining("c")).1, "copy", "a copied state directory has the id");
    assert_eq!(beat(&mut group, alive("a", a)).1, "a b copy", "it has known b before");
    assert_eq!(beat(&mut group, alive("new", new)).1, "a copy");
}

#[test]
fn a_shutdown_request_reaches_all_members_and_ends_when_the_group_is_empty() {
    let (mut group, epoch) = group_of_one();
    group.streams_beat(joining("b"));
    group.streams_beat(Beat { shutdown_application: true, ..alive("b", -1) });
    assert_eq!(group.statuses(alive("a", epoch)), [4]);
    group.streams_beat(alive("a", -1));
    assert_eq!(group.statuses(joining("c")), [0; 0]);
}

#[test]
fn a_deleted_group_leaves_nothing() {
    let (mut group, epoch) = group_of_one();
    assert_eq!(commit(&mut group, "a", epoch, 0), ErrorCode::None);
    assert_eq!(delete(&mut group), ErrorCode::NonEmptyGroup);
    group.streams_beat(alive("a", -1));
    assert_eq!(commit(&mut group, "", -1, 1), ErrorCode::None);
    assert_eq!(delete(&mut group), ErrorCode::None);
    group.fail_over(0);
    assert_eq!(group.streams_describe().error_code, ErrorCode::GroupIdNotFound.code());
    assert!(!group.state_contains("app"));
}

#[test]
fn invalid_heartbeats_are_rejected() {
    let (mut group, epoch) = group_of_one();
    group.cluster.settings.streams.max_size = 1;
    for (request, error) in [
        (joining("b"), ErrorCode::GroupMaxSizeReached),
        (alive("b", epoch), ErrorCode::UnknownMemberId),
        (alive("a", epoch + 1), ErrorCode::FencedMemberEpoch),
        (alive("a", -3), ErrorCode::InvalidRequest),
        (having("a", epoch, &[7], &[]), ErrorCode::InvalidRequest),
        (having("b", epoch, &[0; 50_001], &[]), ErrorCode::InvalidRequest),
        (Beat { topology: None, ..joining("a") }, ErrorCode::InvalidRequest),
        (Beat { instance_id: Some(" ".into()), ..joining("a") }, ErrorCode::InvalidRequest),
        (alive("a", -2), ErrorCode::InvalidRequest),
        (Beat { group_id: "other".into(), ..alive("a", epoch) }, ErrorCode::GroupIdNotFound),
    ] {
        assert_eq!(group.streams_refusal(request.clone()), error, "{request:?}");
    }
    group.cluster.settings.streams.is_enabled = false;
    assert_eq!(group.streams_refusal(alive("a", epoch)), ErrorCode::UnsupportedVersion);
}

#[test]
fn a_group_with_an_old_commit_is_idle_only_from_when_its_last_member_left() {
    const WEEK_MS: u32 = 7 * 86_400_000;
    let mut coordinator = coordinator(&[("orders", 1), ("in", 1), ("store", 1)]);
    coordinator.cluster.settings.offsets_follow_log_start = true;
    coordinator.request(crate::classic::offsets::committing("app", "", -1, 5));
    coordinator.advance_time(WEEK_MS.into());
    assert_eq!(coordinator.abandoned().len(), 1);
    coordinator.streams_beat(joining("a"));
    assert_eq!(coordinator.abandoned(), []);
    coordinator.advance_time(1_000);
    coordinator.streams_beat(alive("a", -1));
    assert_eq!(coordinator.abandoned(), []);
    coordinator.fail_over(0);
    coordinator.advance_time(u64::from(WEEK_MS) - 1);
    assert_eq!(coordinator.abandoned(), []);
    coordinator.advance_time(1);
    assert_eq!(coordinator.abandoned(), [("app".to_owned(), WEEK_MS.into())]);
}
