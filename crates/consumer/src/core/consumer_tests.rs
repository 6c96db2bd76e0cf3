//! Tests the consumer against minimal fake brokers, with events in random order.

use super::*;
use crate::core::{CommitId, CommitOffsets, CommittedOffset, GroupCall, Next, Rebalance, Record};
use headwater_client::admin::{ListedOffset, PartitionKey};
use headwater_client::{CallError, ConnectionError};
use headwater_protocol::ApiKey;
use headwater_protocol::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchableTopicResponse, PartitionData,
};
use headwater_protocol::messages::metadata::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord};
use headwater_protocol::wire::{Records, Str};
use headwater_types::{BrokerId, ErrorCode, Offset};
use proptest::prelude::*;
use std::collections::BTreeMap;

#[path = "consumer_group_tests.rs"]
mod groups;

const PARTITIONS: i32 = 3;
/// The number of records in each partition.
const LOG_END: i64 = 40;
const BATCH: i64 = 7;

/// Partition 0 and 2 are led by broker 1, partition 1 by broker 2.
fn cluster() -> Cluster {
    let partition = |index: i32| MetadataResponsePartition {
        partition_index: index,
        leader_id: 1 + index % 2,
        leader_epoch: 0,
        ..Default::default()
    };
    let broker = |id: i32| MetadataResponseBroker {
        node_id: id,
        host: Str::from_static("h"),
        port: 1,
        ..Default::default()
    };
    Cluster::default().after_all_topics(&MetadataResponse {
        brokers: vec![broker(1), broker(2)],
        topics: vec![MetadataResponseTopic {
            name: Some(Str::from_static("t")),
            partitions: (0..PARTITIONS).map(partition).collect(),
            ..Default::default()
        }],
        ..Default::default()
    })
}

fn at(partition: i32) -> TopicPartition {
    TopicPartition::new("t", partition)
}

/// The whole batch that contains `offset`, as a broker returns it.
fn batch_at(offset: i64) -> Records {
    let base = offset - offset % BATCH;
    let options = BatchOptions { base_offset: Offset(base), ..Default::default() };
    let mut builder = BatchBuilder::new(options);
    for offset in base..(base + BATCH).min(LOG_END) {
        let value = offset.to_string();
        let value = Some(value.as_bytes());
        builder.push(NewRecord { timestamp: 0, key: None, value, headers: &[] }).unwrap();
    }
    Records::in_memory(builder.finish().unwrap().into_bytes())
}

/// A fake broker that serves one fetch session.
#[derive(Default)]
struct Broker {
    epoch: i32,
    partitions: BTreeMap<i32, FetchPartition>,
    /// If set, the next response has this error for every partition, instead of records.
    error: Option<ErrorCode>,
}

impl Broker {
    fn respond(&mut self, request: &FetchRequest) -> FetchResponse {
        if request.session_epoch == 0 {
            *self = Self { error: self.error, ..Self::default() };
        } else if request.session_epoch != self.epoch {
            let error_code = ErrorCode::InvalidFetchSessionEpoch.code();
            return FetchResponse { error_code, ..Default::default() };
        }
        self.epoch += 1;
        for partition in request.topics.iter().flat_map(|topic| &topic.partitions) {
            self.partitions.insert(partition.partition, partition.clone());
        }
        for partition in request.forgotten_topics_data.iter().flat_map(|topic| &topic.partitions) {
            self.partitions.remove(partition);
        }
        let error = self.error.take();
        let data = self.partitions.values().map(|wanted| PartitionData {
            partition_index: wanted.partition,
            error_code: error.unwrap_or(ErrorCode::None).code(),
            high_watermark: LOG_END,
            records: (error.is_none() && wanted.fetch_offset < LOG_END)
                .then(|| batch_at(wanted.fetch_offset)),
            ..Default::default()
        });
        let topic = FetchableTopicResponse {
            topic: Str::from_static("t"),
            partitions: data.collect(),
            ..Default::default()
        };
        FetchResponse { session_id: 9, responses: vec![topic], ..Default::default() }
    }
}

struct Harness {
    now_ms: u64,
    core: Consumer,
    cluster: Cluster,
    brokers: BTreeMap<BrokerId, Broker>,
    in_flight: Vec<Call>,
    committed: BTreeMap<i32, i64>,
    /// By partition, the offset up to which the application has received records. `processed` is the same for processed
    /// records.
    delivered: BTreeMap<i32, i64>,
    processed: BTreeMap<i32, i64>,
}

impl Harness {
    fn new(settings: Settings) -> Self {
        Self {
            now_ms: 0,
            core: Consumer::new(settings, 0),
            cluster: cluster(),
            brokers: BTreeMap::new(),
            in_flight: Vec::new(),
            committed: BTreeMap::new(),
            delivered: BTreeMap::new(),
            processed: BTreeMap::new(),
        }
    }

    /// Starts all calls that the core requests, and returns its next deadline.
    fn pump(&mut self) -> u64 {
        for _ in 0..1_000 {
            match self.core.poll(self.now_ms, &self.cluster) {
                Action::Call(call) => self.in_flight.push(call),
                Action::Learn(_) => {}
                Action::Wait { until_ms } => return until_ms,
                Action::Finished => return u64::MAX,
            }
        }
        panic!("the core never waits");
    }

    /// Has the fake broker execute the in-flight call that `which` selects. The consumer gets the response if `arrives`
    /// is set, and a connection error otherwise.
    fn end(&mut self, which: usize, arrives: bool) {
        if self.in_flight.is_empty() {
            return;
        }
        let call = self.in_flight.remove(which % self.in_flight.len());
        let lost = |api| CallError::Connection {
            broker: Default::default(),
            api,
            cause: ConnectionError::ClosedByPeer,
        };
        let outcome = match call {
            Call::Refresh(_) if arrives => Outcome::Refreshed(Ok(())),
            Call::Refresh(_) => Outcome::Refreshed(Err(lost(ApiKey::Metadata))),
            Call::Fetch { broker, request } => {
                let answer = self.brokers.entry(broker).or_default().respond(&request);
                let answer = if arrives { Ok(answer) } else { Err(lost(ApiKey::Fetch)) };
                Outcome::Fetched(broker, answer)
            }
            Call::ListOffsets { ticket, call } => {
                let listed = |_| {
                    if arrives {
                        Ok(ListedOffset { offset: Some(0), timestamp: None, leader_epoch: None })
                    } else {
                        Err(lost(ApiKey::ListOffsets).into())
                    }
                };
                let listed = call.partitions.into_iter().map(|(at, spec)| (at, listed(spec)));
                Outcome::ListedOffsets(ticket, listed.collect())
            }
            Call::FetchOffsets { ticket, call } => {
                let found = |at: &PartitionKey| {
                    let offset = self.committed.get(&at.partition);
                    offset.map(|&offset| CommittedOffset { offset, ..Default::default() })
                };
                let found = call.partitions.into_iter().map(|at| {
                    let found = found(&at);
                    (at, if arrives { Ok(found) } else { Err(lost(ApiKey::OffsetFetch).into()) })
                });
                Outcome::FetchedOffsets(ticket, found.collect())
            }
            Call::Commit(call) => {
                for (key, offset) in &call.offsets {
                    self.committed.insert(key.partition, offset.offset);
                }
                let committed = call.offsets.into_keys().map(|key| {
                    let outcome =
                        if arrives { Ok(()) } else { Err(lost(ApiKey::OffsetCommit).into()) };
                    (key, outcome)
                });
                Outcome::Committed(committed.collect())
            }
            Call::Group { .. } => panic!("nobody joined a group"),
        };
        self.core.handle_response(self.now_ms, outcome);
    }

    /// Simulates the application's poll: marks earlier records as processed, and takes up to `count` more.
    fn take(&mut self, count: usize) {
        self.core.begin_poll();
        self.processed = self.delivered.clone();
        match self.core.take_next() {
            Next::Records(broker, mut fetched) => {
                for record in fetched.take(count).unwrap() {
                    self.get(&record);
                }
                self.core.read(broker, fetched);
            }
            Next::Rebalance(event) => panic!("{event:?} without a group"),
            // Only retriable errors are allowed. The consumer returns one if no broker has responded yet, and keeps
            // retrying.
            Next::Error(error) => assert_eq!(error.disposition(), Disposition::Retriable),
            Next::Nothing => {}
        }
        self.core.end_poll(self.now_ms);
    }

    /// Like `take` for one record, using the fast path if possible.
    fn take_one(&mut self) {
        match self.core.read_on(self.now_ms) {
            Some(record) => {
                self.processed = self.delivered.clone();
                self.get(&record);
            }
            None => self.take(1),
        }
        let next = self.core.assignment();
        for (&partition, got) in &self.delivered {
            assert_eq!(next[&at(partition)], Some(*got));
        }
    }

    fn get(&mut self, record: &Record) {
        let next = self.delivered.entry(record.partition()).or_insert(0);
        assert_eq!(record.offset(), *next, "in order, each once");
        assert_eq!(record.value(), Some(next.to_string().as_bytes()));
        *next += 1;
    }
}

fn settings() -> Settings {
    Settings {
        group: Some(crate::core::GroupSettings::new("g")),
        offset_reset: crate::core::OffsetReset::Earliest,
        auto_commit_ms: Some(50),
        ..Default::default()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn each_record_arrives_once_and_is_not_committed_before_it_is_processed(
        steps in prop::collection::vec((0..8u8, any::<usize>()), 1..400),
    ) {
        let mut harness = Harness::new(settings());
        harness.core.assign((0..PARTITIONS).map(|partition| (at(partition), StartAt::Committed)));
        for (step, number) in steps {
            harness.pump();
            match step {
                0..=2 => harness.end(number, true),
                3 => harness.end(number, false),
                4 => harness.take(1 + number % 9),
                5 => (0..number % 9).for_each(|_| harness.take_one()),
                6 => harness.now_ms += (number % 300) as u64,
                _ => {
                    harness.core.commit().unwrap();
                }
            }
            for (partition, committed) in &harness.committed {
                let done = harness.processed.get(partition).copied().unwrap_or(0);
                prop_assert!(*committed <= done, "{committed} committed, {done} done");
            }
        }
        // Once the faults stop, all records must arrive.
        for _ in 0..2_000 {
            if harness.delivered.values().sum::<i64>() == LOG_END * i64::from(PARTITIONS) {
                break;
            }
            harness.pump();
            // Advance the clock by hand. The fake broker answers even an empty fetch at once, so no time would pass
            // otherwise.
            harness.now_ms += 5;
            harness.end(0, true);
            harness.take(5);
        }
        let ends: Vec<_> = harness.delivered.values().copied().collect();
        prop_assert_eq!(ends, vec![LOG_END; PARTITIONS as usize]);
    }
}

#[test]
fn a_cluster_that_never_responded_is_reported_soon() {
    let assign = |core: &mut Consumer| core.assign([(at(0), StartAt::Earliest)]);
    let subscribe = |core: &mut Consumer| {
        core.subscribe(0, Topics::Names(["t".into()].into())).unwrap();
    };
    let begins: [&dyn Fn(&mut Consumer); 2] = [&assign, &subscribe];
    for begin in begins {
        let mut harness = Harness::new(settings());
        harness.cluster = Cluster::default();
        begin(&mut harness.core);
        // The first failed metadata refresh is not reported to the application, because the broker may only be shutting
        // down.
        for is_reported in [false, true, true] {
            harness.pump();
            let is_refresh = |call: &Call| matches!(call, Call::Refresh(_));
            let refresh = harness.in_flight.iter().position(is_refresh).expect("it is looked for");
            harness.end(refresh, false);
            let next = harness.core.take_next();
            assert_eq!(matches!(next, Next::Error(ConsumerError::Call(_))), is_reported);
            harness.now_ms += settings().backoff.max_ms;
        }
    }
}

#[test]
fn paused_partitions_keep_their_records_and_do_not_block_others() {
    let mut harness = Harness::new(settings());
    harness.core.assign((0..PARTITIONS).map(|partition| (at(partition), StartAt::Offset(0))));
    harness.pump();
    harness.end(0, true);
    harness.core.pause(&at(0), true).unwrap();
    for _ in 0..100 {
        harness.pump();
        harness.end(0, true);
        harness.take(100);
    }
    assert_eq!(harness.delivered.get(&0), None);
    assert_eq!(harness.delivered.get(&2), Some(&LOG_END));
    harness.core.pause(&at(0), false).unwrap();
    for _ in 0..100 {
        harness.pump();
        harness.end(0, true);
        harness.take(100);
    }
    assert_eq!(harness.delivered.get(&0), Some(&LOG_END));
    assert_eq!(
        harness.core.pause(&at(9), true),
        Err(ConsumerError::NotAssigned { partition: at(9) })
    );
}

#[test]
fn records_fetched_before_a_seek_are_thrown_away() {
    let mut harness = Harness::new(settings());
    harness.core.assign([(at(0), StartAt::Offset(0))]);
    harness.pump();
    harness.end(0, true);
    harness.core.seek(&at(0), StartAt::Offset(30)).unwrap();
    harness.delivered.insert(0, 30);
    for _ in 0..20 {
        harness.pump();
        harness.end(0, true);
        harness.take(100);
    }
    assert_eq!(harness.delivered.get(&0), Some(&LOG_END));
    assert_eq!(harness.core.assignment()[&at(0)], Some(LOG_END));
    assert_eq!(harness.core.lag(&at(0)), Some(0));
}

#[test]
fn a_fetch_that_failed_in_the_broker_is_tried_again() {
    let mut harness = Harness::new(settings());
    harness.core.assign([(at(0), StartAt::Offset(0))]);
    for broker in [1, 2] {
        let error = Some(ErrorCode::UnknownServerError);
        harness.brokers.insert(BrokerId(broker), Broker { error, ..Broker::default() });
    }
    harness.pump();
    harness.end(0, true);
    assert!(harness.brokers.values().any(|broker| broker.error.is_none()), "the error was told");
    harness.core.begin_poll();
    assert!(matches!(harness.core.take_next(), Next::Nothing), "the application need not know");
    for _ in 0..20 {
        harness.now_ms += 1_000;
        harness.pump();
        harness.end(0, true);
        harness.take(100);
    }
    assert_eq!(harness.delivered.get(&0), Some(&LOG_END));
}

#[test]
fn prefetching_is_bounded() {
    let prefetch_bytes = 4 * super::super::limits::FETCH_BYTES_MIN;
    let mut harness = Harness::new(Settings { prefetch_bytes, ..settings() });
    harness.core.assign([(at(0), StartAt::Offset(0))]);
    // The application never polls, and each batch is half the prefetch limit.
    let big = vec![b'x'; prefetch_bytes / 2];
    let mut fetches = 0;
    for offset in 0..10 {
        harness.pump();
        let Some(Call::Fetch { broker, .. }) = harness.in_flight.pop() else { break };
        fetches += 1;
        let options = BatchOptions { base_offset: Offset(offset), ..Default::default() };
        let mut builder = BatchBuilder::new(options);
        let value = Some(&big[..]);
        builder.push(NewRecord { timestamp: 0, key: None, value, headers: &[] }).unwrap();
        let data = PartitionData {
            records: Some(Records::in_memory(builder.finish().unwrap().into_bytes())),
            ..Default::default()
        };
        let topic = FetchableTopicResponse {
            topic: Str::from_static("t"),
            partitions: vec![data],
            ..Default::default()
        };
        let response =
            FetchResponse { session_id: 9, responses: vec![topic], ..Default::default() };
        harness.core.handle_response(0, Outcome::Fetched(broker, Ok(response)));
    }
    assert_eq!(fetches, 1, "half of the bound is enough to go on with");
}

#[test]
fn a_stalled_application_loses_its_partitions_and_rejoins_at_the_next_poll() {
    use crate::core::GroupResponse;
    use headwater_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatResponse;
    let mut harness =
        Harness::new(Settings { poll_interval_max_ms: 1_000, auto_commit_ms: None, ..settings() });
    let topics = Topics::Names([std::sync::Arc::from("t")].into());
    harness.core.subscribe(0, topics).unwrap();
    harness.pump();
    let epoch = |call: &Call| match call {
        Call::Group { call: GroupCall::ConsumerHeartbeat(request), .. } => request.member_epoch,
        other => panic!("{other:?}"),
    };
    let joining = harness.in_flight.pop().unwrap();
    assert_eq!(epoch(&joining), 0);
    let Call::Group { member, .. } = joining else { panic!() };
    let accepted = ConsumerGroupHeartbeatResponse {
        member_epoch: 3,
        heartbeat_interval_ms: 5_000,
        ..Default::default()
    };
    let accepted = GroupResponse::ConsumerHeartbeat(accepted);
    harness.core.handle_response(0, Outcome::Group(member, Ok(accepted)));
    harness.now_ms = harness.pump();
    assert_eq!(harness.now_ms, 1_000);
    harness.pump();
    assert_eq!(epoch(&harness.in_flight.pop().unwrap()), -1, "it leaves");
    harness.core.begin_poll();
    harness.pump();
    assert_eq!(epoch(&harness.in_flight.pop().unwrap()), 0, "and joins anew");
}

#[test]
fn closing_commits_processed_records_and_does_not_wait_forever() {
    let mut harness = Harness::new(settings());
    harness.core.assign([(at(0), StartAt::Offset(0))]);
    for _ in 0..5 {
        harness.pump();
        harness.end(0, true);
        harness.take(10);
    }
    harness.core.mark_processed();
    harness.core.close();
    harness.pump();
    let is_commit = |call: &Call| matches!(call, Call::Commit(_));
    let commit = harness.in_flight.iter().position(is_commit).unwrap();
    assert!(!matches!(harness.core.poll(harness.now_ms, &harness.cluster), Action::Finished));
    harness.end(commit, true);
    assert_eq!(harness.committed.get(&0), harness.delivered.get(&0));
    assert!(matches!(harness.core.poll(harness.now_ms, &harness.cluster), Action::Finished));
    assert!(matches!(harness.core.take_next(), Next::Error(ConsumerError::Closed)));

    let mut harness = Harness::new(settings());
    harness.core.commit_offsets([(at(0), CommittedOffset::default())].into()).unwrap();
    harness.core.close();
    harness.now_ms = harness.pump();
    assert_eq!(harness.now_ms, CLOSE_MS);
    assert!(matches!(harness.core.poll(harness.now_ms, &harness.cluster), Action::Finished));
}

#[test]
fn a_rejected_join_is_reported_and_retried_at_the_next_poll() {
    use crate::core::GroupResponse;
    use headwater_protocol::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatResponse;
    let mut harness = Harness::new(settings());
    harness.core.subscribe(0, Topics::Names([std::sync::Arc::from("t")].into())).unwrap();
    for _ in 0..3 {
        harness.core.begin_poll();
        harness.pump();
        let joining = harness.in_flight.pop().unwrap();
        let Call::Group { member, call: GroupCall::ConsumerHeartbeat(_) } = joining else {
            panic!("{joining:?}")
        };
        let error_code = ErrorCode::GroupMaxSizeReached.code();
        let refused = ConsumerGroupHeartbeatResponse { error_code, ..Default::default() };
        let refused = GroupResponse::ConsumerHeartbeat(refused);
        harness.core.handle_response(0, Outcome::Group(member, Ok(refused)));
        harness.pump();
        assert!(matches!(harness.core.take_next(), Next::Error(ConsumerError::Refused(_))));
        harness.core.end_poll(0);
        assert!(matches!(harness.core.take_next(), Next::Nothing), "told once");
    }
}

#[test]
fn processed_records_are_committed_on_assign_and_unsubscribe() {
    let assign = |core: &mut Consumer| core.assign([]);
    let unsubscribe = |core: &mut Consumer| core.unsubscribe();
    let turns: [&dyn Fn(&mut Consumer); 2] = [&assign, &unsubscribe];
    for turn in turns {
        let mut harness = Harness::new(settings());
        harness.core.assign([(at(0), StartAt::Offset(0))]);
        while harness.delivered.get(&0).is_none_or(|next| *next < 10) {
            harness.pump();
            harness.end(0, true);
            harness.take(5);
        }
        harness.core.mark_processed();
        turn(&mut harness.core);
        harness.pump();
        let is_commit = |call: &Call| matches!(call, Call::Commit(_));
        let commit = harness.in_flight.iter().position(is_commit).expect("a commit");
        harness.end(commit, true);
        assert_eq!(harness.committed.get(&0), harness.delivered.get(&0));
    }
}

#[test]
fn polling_without_subscription_or_assignment_fails_at_once() {
    let mut harness = Harness::new(settings());
    let reads_nothing = |harness: &mut Harness| {
        matches!(harness.core.take_next(), Next::Error(ConsumerError::NothingToRead))
    };
    assert!(reads_nothing(&mut harness));
    harness.core.assign([]);
    assert!(reads_nothing(&mut harness));
    harness.core.assign([(at(0), StartAt::Offset(0))]);
    assert!(!reads_nothing(&mut harness));
    harness.core.subscribe(0, Topics::Names(BTreeSet::new())).unwrap();
    assert!(reads_nothing(&mut harness));
    harness.core.subscribe(0, Topics::Names([std::sync::Arc::from("t")].into())).unwrap();
    assert!(!reads_nothing(&mut harness));
    harness.core.unsubscribe();
    assert!(reads_nothing(&mut harness));
}

#[test]
fn unreadable_topics_are_reported() {
    let said = |cluster: &Cluster, code: ErrorCode| {
        let name = Some(Str::from_static("u"));
        let topic = MetadataResponseTopic { name, error_code: code.code(), ..Default::default() };
        cluster.after_some_topics(&MetadataResponse { topics: vec![topic], ..Default::default() })
    };
    let assign = |core: &mut Consumer| {
        core.assign([(TopicPartition::new("u", 0), StartAt::Offset(0))]);
    };
    let subscribe = |core: &mut Consumer| {
        core.subscribe(0, Topics::Names(["u".into()].into())).unwrap();
    };
    let begins: [&dyn Fn(&mut Consumer); 2] = [&assign, &subscribe];
    for begin in begins {
        let mut harness = Harness::new(settings());
        begin(&mut harness.core);
        // Answers the next metadata request with this error code for the topic.
        let answer = |harness: &mut Harness, code| {
            harness.pump();
            let is_refresh = |call: &Call| matches!(call, Call::Refresh(_));
            let at = harness.in_flight.iter().position(is_refresh).expect("it is asked about");
            harness.cluster = said(&harness.cluster, code);
            harness.end(at, true);
            harness.now_ms += settings().metadata_age_max_ms;
            harness.core.begin_poll();
            harness.pump();
        };
        for expected in [&["u"][..], &[]] {
            answer(&mut harness, ErrorCode::UnknownTopicOrPartition);
            assert_eq!(harness.core.take_unknown_topics(), expected, "once");
            assert!(matches!(harness.core.take_next(), Next::Nothing), "it may come yet");
        }
        answer(&mut harness, ErrorCode::TopicAuthorizationFailed);
        let Next::Error(error) = harness.core.take_next() else { panic!("nobody is told") };
        assert!(error.to_string().starts_with("topic u: "), "{error}");
        assert_eq!(error.disposition(), Disposition::Fatal);
    }
}

#[path = "fetching_tests.rs"]
mod fetching;

#[test]
fn a_negative_offset_is_refused_and_changes_nothing() {
    let mut harness = Harness::new(settings());
    harness.core.assign([(at(0), StartAt::Offset(3)), (at(1), StartAt::Offset(-1))]);
    let refused = |partition, offset| ConsumerError::NegativeOffset { partition, offset };
    assert_eq!(harness.core.seek(&at(0), StartAt::Offset(-2)), Err(refused(at(0), -2)));
    let offset = CommittedOffset { offset: -7, ..Default::default() };
    let committed = harness.core.commit_offsets([(at(0), offset)].into());
    assert_eq!(committed, Err(refused(at(0), -7)));
    assert_eq!(harness.core.assignment()[&at(0)], Some(3));
    assert!(matches!(harness.core.take_next(), Next::Error(error) if error == refused(at(1), -1)));
}
