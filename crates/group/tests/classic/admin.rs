//! Tests the ListGroups, DescribeGroups and DeleteGroups APIs with classic groups.

use super::offsets::{committing, fetching, offset_of};
use crate::harness::Coordinator;
use headwater_group::{Api, Response};
use headwater_protocol::messages::delete_groups::DeleteGroupsRequest;
use headwater_protocol::messages::describe_groups::{DescribeGroupsRequest, DescribedGroup};
use headwater_protocol::messages::list_groups::ListGroupsRequest;
use headwater_types::ErrorCode;

/// Sends ListGroups with these filters. Returns one string per group, with its id, type, state and protocol type.
pub fn list(coordinator: &mut Coordinator, states: &[&str], types: &[&str]) -> Vec<String> {
    let request = ListGroupsRequest {
        states_filter: states.iter().map(|it| (*it).into()).collect(),
        types_filter: types.iter().map(|it| (*it).into()).collect(),
        ..Default::default()
    };
    let Response::ListGroups(answer) = coordinator.request(Api::ListGroups(request)) else {
        panic!()
    };
    let groups = answer.groups.iter();
    groups
        .map(|it| {
            format!("{} {} {} {}", it.group_id, it.group_type, it.group_state, it.protocol_type)
        })
        .collect()
}

fn describe(coordinator: &mut Coordinator, api_version: i16, group: &str) -> DescribedGroup {
    let request = DescribeGroupsRequest { groups: vec![group.into()], ..Default::default() };
    match coordinator.request_at(api_version, Api::DescribeGroups(request)) {
        Response::DescribeGroups(mut answer) => answer.groups.remove(0),
        other => panic!("{other:?}"),
    }
}

fn delete(coordinator: &mut Coordinator, group: &str) -> ErrorCode {
    let request = DeleteGroupsRequest { groups_names: vec![group.into()], ..Default::default() };
    match coordinator.request(Api::DeleteGroups(request)) {
        Response::DeleteGroups(answer) => {
            ErrorCode::from_code(answer.results[0].error_code).expect("known")
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn groups_are_listed_by_state_and_type() {
    let (mut coordinator, _) = Coordinator::with_one_member();
    coordinator.request(committing("s", "", -1, 5));
    assert_eq!(list(&mut coordinator, &[], &[]), ["g classic Stable consumer", "s classic Empty "]);
    assert_eq!(list(&mut coordinator, &["stable"], &["Classic"]), ["g classic Stable consumer"]);
    assert!(list(&mut coordinator, &["Dead"], &[]).is_empty());
    assert!(list(&mut coordinator, &[], &["consumer"]).is_empty());
}

#[test]
fn a_group_is_described_with_its_members() {
    let (mut coordinator, member) = Coordinator::with_one_member();
    let group = describe(&mut coordinator, 6, "g");
    assert_eq!((&*group.group_state, &*group.protocol_data), ("Stable", "range"));
    let described = &group.members[0];
    assert_eq!(described.member_id, member.member_id);
    assert_eq!((&*described.client_id, &*described.client_host), ("test", "/127.0.0.1"));
    assert_eq!(
        (&*described.member_metadata, &*described.member_assignment),
        (&b"topics"[..], &b"all"[..])
    );

    let unknown = describe(&mut coordinator, 6, "x");
    assert_eq!(unknown.error_code, ErrorCode::GroupIdNotFound.code());
    assert_eq!(unknown.error_message.as_deref(), Some("Group x not found."));
    let unknown = describe(&mut coordinator, 5, "x");
    assert_eq!((unknown.error_code, &*unknown.group_state), (0, "Dead"));
}

#[test]
fn only_an_empty_group_can_be_deleted() {
    let (mut coordinator, member) = Coordinator::with_one_member();
    coordinator.request(committing("g", &member.member_id, 1, 5));
    assert_eq!(delete(&mut coordinator, "g"), ErrorCode::NonEmptyGroup);
    coordinator.advance_time(10_000);
    assert_eq!(delete(&mut coordinator, "g"), ErrorCode::None);
    assert_eq!(delete(&mut coordinator, "g"), ErrorCode::GroupIdNotFound);
    assert_eq!(offset_of(Some(coordinator.request(fetching("g")))), -1);
    coordinator.fail_over(0);
    assert!(list(&mut coordinator, &[], &[]).is_empty());
}

#[test]
fn a_group_remains_if_its_deletion_cannot_be_written() {
    let (mut coordinator, member) = Coordinator::with_one_member();
    coordinator.request(committing("g", &member.member_id, 1, 5));
    coordinator.advance_time(10_000);
    coordinator.append_error = Some(ErrorCode::KafkaStorageError);
    assert_eq!(delete(&mut coordinator, "g"), ErrorCode::NotCoordinator);
    assert_eq!(offset_of(Some(coordinator.request(fetching("g")))), 5);
    assert_eq!(list(&mut coordinator, &[], &[]), ["g classic Empty consumer"]);
}
