//! Step-by-step tests of consumer group heartbeats (KIP-848).

use super::*;
use headwater_client::{MetadataRequestFor, Unsupported};
use headwater_protocol::ApiKey;
use headwater_protocol::messages::metadata::{MetadataResponse, MetadataResponseTopic};
use headwater_types::Uuid;

const ID: Uuid = Uuid([7; 16]);

fn cluster() -> Cluster {
    let topic = |name, topic_id, is_internal| MetadataResponseTopic {
        name: Some(Str::from_static(name)),
        topic_id,
        is_internal,
        ..Default::default()
    };
    let topics = vec![
        topic("__consumer_offsets", Uuid([6; 16]), true),
        topic("t", ID, false),
        topic("tt", Uuid([8; 16]), false),
    ];
    Cluster::default().after_all_topics(&MetadataResponse { topics, ..Default::default() })
}

fn names(names: &[&str]) -> Topics {
    Topics::Names(names.iter().map(|&name| Arc::from(name)).collect())
}

fn set(partitions: &[i32]) -> BTreeSet<TopicPartition> {
    partitions.iter().map(|&at| TopicPartition::new("t", at)).collect()
}

fn member() -> ConsumerMember {
    ConsumerMember::new(GroupSettings::new("g"), &Settings::default(), "m")
}

fn sent(member: &mut ConsumerMember, now_ms: u64) -> ConsumerGroupHeartbeatRequest {
    match member.poll(now_ms, &names(&["t"]), &cluster()) {
        Step::Send(GroupCall::ConsumerHeartbeat(request)) => request,
        other => panic!("{other:?}"),
    }
}

fn owned_in(request: &ConsumerGroupHeartbeatRequest) -> Option<Vec<i32>> {
    let topics = request.topic_partitions.as_ref()?;
    Some(topics.iter().flat_map(|topic| topic.partitions.clone()).collect())
}

fn respond(member: &mut ConsumerMember, now_ms: u64, epoch: i32, given: Option<&[i32]>) {
    let assignment = given.map(|partitions| {
        let partitions = partitions.to_vec();
        let topic = TopicPartitions { topic_id: ID, partitions, ..Default::default() };
        Assignment { topic_partitions: vec![topic], ..Default::default() }
    });
    let response = ConsumerGroupHeartbeatResponse {
        member_epoch: epoch,
        heartbeat_interval_ms: 5_000,
        assignment,
        ..Default::default()
    };
    member.handle_response(now_ms, Ok(GroupResponse::ConsumerHeartbeat(response)));
}

fn refuse(member: &mut ConsumerMember, now_ms: u64, code: ErrorCode) {
    let response = ConsumerGroupHeartbeatResponse { error_code: code.code(), ..Default::default() };
    member.handle_response(now_ms, Ok(GroupResponse::ConsumerHeartbeat(response)));
}

fn own(member: &mut ConsumerMember, now_ms: u64) -> BTreeSet<TopicPartition> {
    match member.poll(now_ms, &names(&["t"]), &cluster()) {
        Step::Reconcile(target) => target,
        other => panic!("{other:?}"),
    }
}

/// Creates a member at epoch 1 that has acknowledged an assignment of these partitions.
fn with(partitions: &[i32]) -> ConsumerMember {
    let mut member = member();
    sent(&mut member, 0);
    respond(&mut member, 0, 1, Some(partitions));
    let target = own(&mut member, 0);
    member.set_owned(0, &target);
    sent(&mut member, 0);
    respond(&mut member, 0, 1, None);
    member
}

#[test]
fn the_first_heartbeat_is_full_and_later_ones_carry_only_changes() {
    let mut member = member();
    let joining = sent(&mut member, 0);
    assert_eq!((joining.member_epoch, joining.rebalance_timeout_ms), (0, 300_000));
    assert_eq!(joining.subscribed_topic_names, Some(vec![Str::from_static("t")]));
    assert_eq!(owned_in(&joining), Some(vec![]), "the coordinator insists on an empty list");
    respond(&mut member, 0, 1, Some(&[0, 1]));
    let target = own(&mut member, 0);
    assert_eq!(target, set(&[0, 1]));
    member.set_owned(1, &target);
    let told = sent(&mut member, 1);
    assert_eq!((told.member_epoch, owned_in(&told)), (1, Some(vec![0, 1])));
    assert_eq!((told.subscribed_topic_names, told.rebalance_timeout_ms), (None, -1));
    respond(&mut member, 2, 1, None);
    let step = member.poll(3, &names(&["t"]), &cluster());
    assert!(matches!(step, Step::Wait(5_002)), "{step:?}");
    assert_eq!(owned_in(&sent(&mut member, 5_002)), None, "nothing new");
}

#[test]
fn partitions_stay_owned_until_the_consumer_releases_them() {
    let mut member = with(&[0, 1]);
    sent(&mut member, 5_000);
    respond(&mut member, 5_000, 2, Some(&[0]));
    assert_eq!(own(&mut member, 5_000), set(&[0]));
    let meanwhile = sent(&mut member, 10_000);
    assert_eq!((meanwhile.member_epoch, owned_in(&meanwhile)), (2, None));
    respond(&mut member, 10_000, 2, None);
    member.set_owned(11_000, &set(&[0]));
    assert_eq!(owned_in(&sent(&mut member, 11_000)), Some(vec![0]), "at once");
}

#[test]
fn a_fenced_member_loses_everything_and_joins_anew() {
    use ErrorCode::{FencedMemberEpoch, GroupIdNotFound, UnknownMemberId};
    for code in [FencedMemberEpoch, UnknownMemberId, GroupIdNotFound] {
        let mut member = with(&[0]);
        sent(&mut member, 5_000);
        refuse(&mut member, 5_000, code);
        let step = member.poll(5_000, &names(&["t"]), &cluster());
        assert!(matches!(step, Step::PartitionsLost), "{step:?}");
        member.set_owned(5_000, &BTreeSet::new());
        let joining = sent(&mut member, 5_000);
        assert_eq!((joining.member_epoch, owned_in(&joining)), (0, Some(vec![])));
    }
}

#[test]
fn after_a_failure_the_next_heartbeat_is_full() {
    let mut member = with(&[0]);
    sent(&mut member, 5_000);
    refuse(&mut member, 5_000, ErrorCode::NotCoordinator);
    let Step::Wait(until_ms) = member.poll(5_000, &names(&["t"]), &cluster()) else { panic!() };
    let again = sent(&mut member, until_ms);
    assert_eq!((again.member_epoch, owned_in(&again)), (1, Some(vec![0])));
    assert!(again.subscribed_topic_names.is_some());
}

#[test]
fn an_unknown_topic_id_triggers_a_metadata_refresh() {
    let mut member = member();
    sent(&mut member, 0);
    respond(&mut member, 0, 1, Some(&[0]));
    let step = member.poll(0, &names(&["t"]), &Cluster::default());
    assert!(matches!(step, Step::Refresh(_)), "{step:?}");
    assert_eq!(own(&mut member, 1), set(&[0]));
}

#[test]
fn a_changed_subscription_is_sent_at_once() {
    let mut member = with(&[0]);
    let step = member.poll(1, &names(&["tt"]), &cluster());
    let Step::Send(GroupCall::ConsumerHeartbeat(request)) = step else { panic!("{step:?}") };
    assert_eq!(request.subscribed_topic_names, Some(vec![Str::from_static("tt")]));
}

#[test]
fn a_pattern_matches_existing_topics_except_internal_ones() {
    let mut member = with(&[0]);
    let all = Topics::Pattern(crate::core::Pattern::new(".*").unwrap());
    let step = member.poll(1, &all, &Cluster::default());
    assert!(matches!(step, Step::Refresh(MetadataRequestFor::AllTopics)), "{step:?}");
    let step = member.poll(1, &all, &cluster());
    let Step::Send(GroupCall::ConsumerHeartbeat(request)) = step else { panic!("{step:?}") };
    let found = vec![Str::from_static("t"), Str::from_static("tt")];
    assert_eq!(
        (request.subscribed_topic_names, request.subscribed_topic_regex),
        (Some(found), None)
    );
}

#[test]
fn group_id_not_found_on_join_falls_back_to_the_classic_protocol() {
    let mut member = member();
    sent(&mut member, 0);
    refuse(&mut member, 0, ErrorCode::GroupIdNotFound);
    let step = member.poll(0, &names(&["t"]), &cluster());
    assert!(matches!(step, Step::Unsupported), "{step:?}");
}

#[test]
fn a_broker_without_kip_848_is_reported_as_unsupported() {
    let mut member = member();
    sent(&mut member, 0);
    let api = ApiKey::ConsumerGroupHeartbeat;
    let range = headwater_client::VersionRange { min: 1, max: 1 };
    let cause = SendError::Unsupported(Unsupported { api, ours: range, theirs: None });
    member.handle_response(0, Err(CallError::Send { broker: Default::default(), api, cause }));
    let step = member.poll(0, &names(&["t"]), &cluster());
    assert!(matches!(step, Step::Unsupported), "{step:?}");
}

#[test]
fn a_fatal_error_is_reported_once() {
    let mut member = member();
    sent(&mut member, 0);
    refuse(&mut member, 0, ErrorCode::GroupMaxSizeReached);
    let step = member.poll(0, &names(&["t"]), &cluster());
    assert!(matches!(step, Step::Failed(_)), "{step:?}");
    let step = member.poll(0, &names(&["t"]), &cluster());
    assert!(matches!(step, Step::Wait(u64::MAX)), "{step:?}");
}

#[test]
fn a_static_member_leaves_temporarily() {
    let farewell = |mut member: ConsumerMember| match member.leave() {
        Some(GroupCall::ConsumerHeartbeat(request)) => Some(request.member_epoch),
        _ => None,
    };
    assert_eq!(farewell(member()), None, "nobody knows it");
    assert_eq!(farewell(with(&[0])), Some(-1));
    let mut fixed = with(&[0]);
    fixed.group.instance_id = Some("i".to_owned());
    assert_eq!(farewell(fixed), Some(-2));
}
