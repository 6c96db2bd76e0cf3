//! What groups cost their coordinator: loading after a restart, commits, heartbeats.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a bench that fails should say so")]

use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};
use headwater_group::coordinator::{Loader, Shard};
use headwater_group::{
    Api, Caller, ClusterView, GroupSettings, Groups, Record, Request, Response, Settings, Topic,
};
use headwater_protocol::messages::classic_group_records::OffsetCommitValue;
use headwater_protocol::messages::group_record_keys::OffsetCommitKey;
use headwater_protocol::messages::heartbeat::HeartbeatRequest;
use headwater_protocol::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use headwater_protocol::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord, ValidBatch};
use headwater_protocol::wire::Str;
use headwater_types::{EndOffset, Now, Offset, Ticket, TopicId, Uuid, WorkerId};
use std::net::{IpAddr, Ipv4Addr};

const GROUPS: usize = 1_000;
const PARTITIONS: i32 = 100;

#[derive(Default)]
struct NoTopics(Settings);

impl ClusterView for NoTopics {
    fn settings(&self) -> &Settings {
        &self.0
    }
    fn group_settings(&self, _: &str) -> GroupSettings {
        GroupSettings::default()
    }
    fn topic(&self, _: &str) -> Option<Topic> {
        None
    }
    fn topic_name(&self, _: TopicId) -> Option<Str> {
        None
    }
    fn racks(&self, _: TopicId, _: i32) -> Vec<Str> {
        Vec::new()
    }
    fn each_topic(&self, _: &mut dyn FnMut(&Str)) {}
}

fn group_id(group: usize) -> Str {
    format!("a-group-with-a-name-{group}").into()
}

/// The log after each group has committed each partition of a topic, a batch a group.
fn log() -> Vec<ValidBatch> {
    let mut base = 0;
    let batch = |group| {
        let base_offset = Offset(base);
        let mut builder = BatchBuilder::new(BatchOptions { base_offset, ..Default::default() });
        for partition in 0..PARTITIONS {
            let key = OffsetCommitKey { group: group_id(group), topic: "orders".into(), partition };
            let value =
                OffsetCommitValue { offset: 7, topic_id: Uuid([7; 16]), ..Default::default() };
            let record = Record::OffsetCommit(key, Some(value)).encode().unwrap();
            let (key, value) = (Some(&*record.key), record.value.as_deref());
            builder.push(NewRecord { key, value, ..Default::default() }).unwrap();
        }
        base += i64::from(PARTITIONS);
        builder.finish().unwrap()
    };
    (0..GROUPS).map(batch).collect()
}

fn load(log: &[ValidBatch], world: &NoTopics) -> Shard<Groups> {
    let mut loader = Loader::new(Groups::new());
    log.iter().for_each(|batch| loader.apply(batch));
    loader.finish(Now::default(), world, EndOffset(i64::MAX))
}

fn request(api: Api) -> Request {
    let host = IpAddr::V4(Ipv4Addr::LOCALHOST);
    let caller =
        Caller { client_id: "bench".into(), host, api_version: 3, fresh_id: Uuid([1; 16]) };
    Request { caller, api }
}

const TICKET: Ticket = Ticket { worker: WorkerId(0), place: 0, generation: 0 };

fn groups(c: &mut Criterion) {
    let cluster = NoTopics::default();
    let world = &cluster;
    let log = log();
    let mut bench = c.benchmark_group("groups");
    bench.sample_size(10).throughput(Throughput::Elements(GROUPS as u64 * PARTITIONS as u64));
    bench.bench_function("load offsets", |b| {
        b.iter_batched(|| (), |()| load(&log, world), BatchSize::PerIteration);
    });

    let mut shard = load(&log, world);
    let mut end = GROUPS as i64 * i64::from(PARTITIONS);
    let mut group = 0;
    bench.throughput(Throughput::Elements(1));
    bench.bench_function("commit an offset", |b| {
        b.iter(|| {
            group = (group + 1) % GROUPS;
            let partition =
                OffsetCommitRequestPartition { committed_offset: end, ..Default::default() };
            let topic = OffsetCommitRequestTopic {
                name: "orders".into(),
                partitions: vec![partition],
                ..Default::default()
            };
            let api = Api::OffsetCommit(OffsetCommitRequest {
                group_id: group_id(group),
                topics: vec![topic],
                ..Default::default()
            });
            let output = shard.handle(Now::default(), world, TICKET, request(api));
            end += output.records.len() as i64;
            assert_eq!(shard.appended(EndOffset(end)).len(), 1);
        });
    });

    let api = Api::JoinGroup(JoinGroupRequest {
        group_id: "live".into(),
        session_timeout_ms: 10_000,
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol { name: "range".into(), ..Default::default() }],
        ..Default::default()
    });
    let output = shard.handle(Now::default(), world, TICKET, request(api));
    end += output.records.len() as i64;
    shard.appended(EndOffset(end));
    let later = Now { wall_ms: 0, monotonic_ms: 5_000 };
    let Some((_, Response::JoinGroup(member))) = shard.tick(later, world).replies.pop() else {
        panic!("alone, it has joined");
    };
    let beat = request(Api::Heartbeat(HeartbeatRequest {
        group_id: "live".into(),
        generation_id: member.generation_id,
        member_id: member.member_id,
        ..Default::default()
    }));
    bench.bench_function("heartbeat", |b| {
        b.iter(|| shard.handle(later, world, TICKET, beat.clone()).replies);
    });
    bench.finish();
}

criterion_group!(benches, groups);
criterion_main!(benches);
