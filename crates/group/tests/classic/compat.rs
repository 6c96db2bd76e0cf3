//! Tests of `Groups` and its enums, which are kept for API compatibility with earlier releases.

use super::offsets::{committing, fetching};
use super::records::{EVERY_RECORD, bytes, records};
use crate::harness::{Cluster, to_batch};
use headwater_coordinator::{LogRecord, Output};
use headwater_group::{
    Api, Caller, Event, Groups, Loader, News, Record, Request, Response, Shard, internal,
};
use headwater_protocol::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use headwater_types::{EndOffset, ErrorCode, Now, ProducerId, Ticket, Uuid, WorkerId};

const TICKET: Ticket = Ticket { worker: WorkerId(0), place: 0, generation: 0 };

/// Finishes loading a coordinator shard. Its high watermark is `i64::MAX`, so every append is committed immediately.
fn start(loader: Loader) -> Shard {
    loader.finish(Now::default(), &Cluster::default(), EndOffset(i64::MAX))
}

fn request(api: Api) -> Request {
    let host = [127, 0, 0, 1].into();
    let caller = Caller { client_id: "c".into(), host, api_version: 3, fresh_id: Uuid([1; 16]) };
    Request { caller, api }
}

fn send(shard: &mut Shard, api: Api) -> Output<Response, Event> {
    shard.handle(Now::default(), &Cluster::default(), TICKET, request(api))
}

fn commit(offset: i64) -> Api {
    let internal::Api::OffsetCommit(request) = committing("g", "", -1, offset) else {
        panic!("another API")
    };
    Api::OffsetCommit(request)
}

/// Fetches the committed offset of group `g` with `require_stable`, and returns it with the error code.
fn fetch(shard: &mut Shard) -> (i64, i16) {
    let internal::Api::OffsetFetch(mut request) = fetching("g") else { panic!("another API") };
    request.require_stable = true;
    let output = send(shard, Api::OffsetFetch(request));
    let Response::OffsetFetch(response) = &output.replies[0].1 else { panic!("another API") };
    let partition = &response.groups[0].topics[0].partitions[0];
    (partition.committed_offset, partition.error_code)
}

#[test]
fn released_records_encode_to_the_same_bytes_as_internal_ones() {
    let mut ignored = Vec::new();
    for LogRecord { key, value } in records(EVERY_RECORD) {
        let expected = internal::Record::decode(key.clone(), value.clone()).unwrap().unwrap();
        match Record::decode(key.clone(), value).unwrap() {
            Some(record) => assert_eq!(record.encode().unwrap(), expected.encode().unwrap()),
            None => ignored.push(key[1]),
        }
    }
    assert_eq!(ignored, [11], "the epoch of a share group");
}

#[test]
fn share_group_records_are_ignored_even_if_they_are_damaged() {
    let share = records(EVERY_RECORD).find(|record| record.key[1] == 11).unwrap();
    let damaged = LogRecord { key: share.key.clone(), value: Some(bytes("00")) };
    let mut loader = Loader::new(Groups::new());
    loader.apply(&to_batch(&[share, damaged], 0));
    assert_eq!(loader.skipped().count, 0);
    let mut shard = start(loader);
    assert_eq!(send(&mut shard, commit(5)).records.len(), 1, "the id is free");
    let kinds: Vec<_> = shard.machine().figures().map(|group| group.kind()).collect();
    assert_eq!(kinds, ["classic"]);
}

#[test]
fn a_failed_append_is_rolled_back() {
    let mut shard = start(Loader::new(Groups::new()));
    assert_eq!(send(&mut shard, commit(5)).records.len(), 1);
    shard.appended(EndOffset(1));
    assert_eq!(send(&mut shard, commit(6)).records.len(), 1);
    let error = ErrorCode::CoordinatorNotAvailable;
    let replies = shard.append_failed(Now::default(), &Cluster::default(), error);
    assert_eq!(replies, [(TICKET, commit(6).refuse(error))]);
    assert_eq!(fetch(&mut shard), (5, 0));
}

#[test]
fn an_offset_is_unstable_until_its_transaction_commits() {
    let (mut shard, producer) = (start(Loader::new(Groups::new())), ProducerId(1));
    let (now, cluster) = (Now::default(), Cluster::default());
    let output = shard.handle_in_transaction(now, &cluster, TICKET, request(commit(5)), producer);
    assert_eq!(output.records.len(), 1);
    shard.appended(EndOffset(1));
    assert_eq!(fetch(&mut shard), (-1, ErrorCode::UnstableOffsetCommit.code()));
    shard.transaction_ended(producer, true, EndOffset(2));
    assert_eq!(fetch(&mut shard), (5, 0));
}

#[test]
fn the_next_tick_removes_the_offsets_of_a_deleted_topic() {
    let mut shard = start(Loader::new(Groups::new()));
    let (now, cluster) = (Now::default(), Cluster::default());
    assert_eq!(send(&mut shard, commit(5)).records.len(), 1);
    shard.appended(EndOffset(1));
    let notification = News::TopicsDeleted(vec![(Uuid([1; 16]), "orders".into())]);
    assert!(shard.notify(now, &cluster, notification).records.is_empty());
    assert_eq!(shard.next_deadline_ms(), Some(0));
    assert_eq!(shard.tick(now, &cluster).records.len(), 1);
    shard.appended(EndOffset(2));
    assert_eq!(fetch(&mut shard), (-1, 0));
}

/// A shard with a JoinGroup that waits for the initial rebalance delay.
fn with_waiting_join() -> Shard {
    let mut shard = start(Loader::new(Groups::new()));
    let join = JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol { name: "range".into(), ..Default::default() }],
        ..Default::default()
    };
    assert!(!send(&mut shard, Api::JoinGroup(join)).records.is_empty());
    assert!(shard.appended(EndOffset(1)).is_empty());
    shard
}

#[test]
fn the_removal_of_a_silent_member_is_reported() {
    let (mut shard, cluster) = (with_waiting_join(), Cluster::default());
    let mut tick = |monotonic_ms| shard.tick(Now { wall_ms: 0, monotonic_ms }, &cluster);
    assert_eq!(tick(5_000).replies.len(), 1);
    let events = tick(60_000).events;
    assert!(events.iter().any(|it| matches!(it, Event::MemberRemoved { .. })), "{events:?}");
}

#[test]
fn a_waiting_join_fails_when_the_shard_is_unloaded() {
    let Some((_, Response::JoinGroup(response))) = with_waiting_join().unload().pop() else {
        panic!("no response")
    };
    assert_eq!(response.error_code, ErrorCode::NotCoordinator.code());
}
