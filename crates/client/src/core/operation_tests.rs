//! Tests of the actions that a call requests, and of how it handles their outcomes.

use super::*;
use crate::core::admin::{
    CreateTopics, ListGroupOffsets, ListOffsets, NewTopic, OffsetSpec, PartitionKey,
};
use crate::core::coordinator::FoundCoordinator;
use crate::core::progress::{Progress, Reply, Rules};
use crate::core::{
    AdminError, Broker, BrokerAddress, CallError, Cluster, ConnectionError, Unroutable,
};
use headwater_protocol::ApiKey;
use headwater_protocol::messages::create_topics::{CreatableTopicResult, CreateTopicsResponse};
use headwater_protocol::messages::list_offsets::{
    ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use headwater_protocol::messages::metadata::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use headwater_protocol::messages::offset_fetch::{OffsetFetchResponse, OffsetFetchResponseGroup};
use headwater_protocol::wire::Str;
use headwater_types::BrokerId;
use proptest::prelude::*;
use std::collections::BTreeMap;

/// Drives `Progress` with an operation's own keys and responses.
#[derive(Debug)]
struct Run<O: Operation> {
    operation: Arc<O>,
    progress: Progress<O::Key, O::Value>,
}

impl<O: Operation> Run<O> {
    /// Starts an operation.
    fn new(operation: Arc<O>, policy: RunPolicy, now_ms: u64) -> Self {
        let progress = Progress::new(&Typed(&*operation), operation.keys(), policy, now_ms);
        Self { operation, progress }
    }

    /// Returns the next action. Call it repeatedly until the action is to wait.
    fn poll(&mut self, now_ms: u64, cluster: &Cluster) -> Action<O::Key> {
        self.progress.poll(&Typed(&*self.operation), now_ms, cluster)
    }

    /// Reports the outcome of a metadata refresh or coordinator lookup.
    fn refreshed(&mut self, now_ms: u64, outcome: Result<(), CallError>) {
        self.progress.refreshed(now_ms, outcome);
    }

    /// Reports a request's outcome: the broker, version and response, or an error.
    fn handle_response(
        &mut self,
        now_ms: u64,
        call: CallId,
        outcome: Result<(Broker, i16, <O::Request as Request>::Response), CallError>,
    ) {
        let Some(asked) = self.progress.keys_of(call) else { return };
        let outcome = outcome.map(|(broker, version, response)| Reply {
            broker,
            throttle_ms: self.operation.throttle_ms(&response),
            results: self.operation.answered(&asked, response, version),
        });
        self.progress.handle_reply(&Typed(&*self.operation), now_ms, call, outcome);
    }

    /// The result for each key.
    fn finish(self) -> BTreeMap<O::Key, Result<O::Value, AdminError>> {
        self.progress.finish()
    }
}

/// The rules of an operation, for its own type of keys.
struct Typed<'a, O>(&'a O);

impl<O: Operation> Rules<O::Key> for Typed<'_, O> {
    fn api(&self) -> ApiKey {
        O::Request::KEY
    }

    fn keys_per_request_max(&self) -> usize {
        self.0.keys_per_request_max()
    }

    fn subject(&self, key: &O::Key) -> Subject {
        self.0.subject(key)
    }

    fn destination(&self, key: &O::Key) -> Destination {
        self.0.destination(key)
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        self.0.advice(refusal)
    }
}

const POLICY: RunPolicy = RunPolicy {
    deadline_ms: 10_000,
    attempts_max: 20,
    bootstrap_attempts_max: 2,
    unknown_attempts_max: 3,
    backoff: BackoffPolicy { initial_ms: 100, max_ms: 1_000 },
    seed: 1,
};

/// A cluster of brokers 1 to 3, with broker 3 as the controller. `leaders[i]` leads partition `i` of topic `t`.
fn cluster(leaders: &[i32]) -> Cluster {
    let partition = |(index, &leader): (i32, &i32)| MetadataResponsePartition {
        partition_index: index,
        leader_id: leader,
        ..Default::default()
    };
    let broker = |id: i32| MetadataResponseBroker {
        node_id: id,
        host: Str::from_static("h"),
        port: 1,
        ..Default::default()
    };
    let topic = MetadataResponseTopic {
        name: Some(Str::from_static("t")),
        partitions: (0..).zip(leaders).map(partition).collect(),
        ..Default::default()
    };
    Cluster::default().after_all_topics(&MetadataResponse {
        brokers: vec![broker(1), broker(2), broker(3)],
        controller_id: 3,
        topics: if leaders.is_empty() { vec![] } else { vec![topic] },
        ..Default::default()
    })
}

fn offsets(partitions: i32) -> Run<ListOffsets> {
    let partitions = (0..partitions)
        .map(|partition| (PartitionKey::new("t", partition), OffsetSpec::Latest))
        .collect();
    Run::new(Arc::new(ListOffsets { partitions, ..Default::default() }), POLICY, 0)
}

fn listed(partitions: &[(i32, i16, i64)]) -> ListOffsetsResponse {
    let partition = |&(partition_index, error_code, offset): &(i32, i16, i64)| {
        ListOffsetsPartitionResponse { partition_index, error_code, offset, ..Default::default() }
    };
    ListOffsetsResponse {
        topics: vec![ListOffsetsTopicResponse {
            name: Str::from_static("t"),
            partitions: partitions.iter().map(partition).collect(),
            ..Default::default()
        }],
        ..Default::default()
    }
}

fn broker(id: i32) -> Broker {
    Broker { id: Some(BrokerId(id)), address: "h:1".to_owned() }
}

fn sent<O: Operation>(
    run: &mut Run<O>,
    now_ms: u64,
    cluster: &Cluster,
) -> (CallId, Route, Vec<O::Key>)
where
    O::Key: std::fmt::Debug,
{
    match run.poll(now_ms, cluster) {
        Action::Send { call, route, keys } => (call, route, keys.to_vec()),
        other => panic!("{other:?}"),
    }
}

fn wait(run: &mut Run<ListOffsets>, now_ms: u64, cluster: &Cluster) -> u64 {
    match run.poll(now_ms, cluster) {
        Action::Wait { until_ms } => until_ms,
        other => panic!("{other:?}"),
    }
}

fn topic_t() -> Action<PartitionKey> {
    Action::Refresh(MetadataRequestFor::Topics(vec!["t".to_owned()]))
}

fn partitions(keys: &[PartitionKey]) -> Vec<i32> {
    keys.iter().map(|key| key.partition).collect()
}

fn lost(api: headwater_protocol::ApiKey) -> CallError {
    CallError::Connection { broker: broker(1), api, cause: ConnectionError::ClosedByPeer }
}

#[test]
fn keys_are_grouped_by_leader_and_completed_by_their_responses() {
    let cluster = cluster(&[1, 2, 1]);
    let mut run = offsets(3);
    let (first, route, keys) = sent(&mut run, 0, &cluster);
    assert_eq!((route, partitions(&keys)), (Route::Broker(BrokerId(1)), vec![0, 2]));
    let (second, route, keys) = sent(&mut run, 0, &cluster);
    assert_eq!((route, partitions(&keys)), (Route::Broker(BrokerId(2)), vec![1]));
    assert_eq!(run.poll(0, &cluster), Action::Await);
    run.handle_response(1, second, Ok((broker(2), 7, listed(&[(1, 0, 11)]))));
    run.handle_response(1, first, Ok((broker(1), 7, listed(&[(0, 0, 10), (2, 0, 12)]))));
    assert_eq!(run.poll(1, &cluster), Action::Done);
    let offsets: Vec<_> =
        run.finish().into_values().map(|outcome| outcome.unwrap().offset.unwrap()).collect();
    assert_eq!(offsets, [10, 11, 12]);
}

#[test]
fn nothing_is_sent_before_the_leaders_are_known() {
    let mut run = offsets(1);
    assert_eq!(run.poll(0, &Cluster::default()), topic_t());
    assert_eq!(run.poll(0, &Cluster::default()), Action::Await);
    run.refreshed(5, Ok(()));
    let (_, route, _) = sent(&mut run, 5, &cluster(&[2]));
    assert_eq!(route, Route::Broker(BrokerId(2)), "the first look costs no back-off");
}

#[test]
fn a_moved_leader_is_looked_up_and_only_its_partitions_are_retried() {
    let before = cluster(&[1, 1]);
    let mut run = offsets(2);
    let (call, ..) = sent(&mut run, 0, &before);
    run.handle_response(10, call, Ok((broker(1), 7, listed(&[(0, 0, 10), (1, 6, -1)]))));
    let until_ms = wait(&mut run, 10, &before);
    assert!((90..=130).contains(&until_ms), "{until_ms}");
    assert_eq!(run.poll(until_ms, &before), topic_t());
    run.refreshed(until_ms, Ok(()));
    let after = cluster(&[1, 2]);
    let (call, route, keys) = sent(&mut run, until_ms, &after);
    assert_eq!((route, partitions(&keys)), (Route::Broker(BrokerId(2)), vec![1]));
    run.handle_response(200, call, Ok((broker(2), 7, listed(&[(1, 0, 11)]))));
    assert_eq!(run.poll(200, &after), Action::Done);
    assert!(run.finish().into_values().all(|outcome| outcome.is_ok()));
}

#[test]
fn a_lost_connection_is_retried_but_a_malformed_response_is_not() {
    let cluster = cluster(&[1]);
    let mut run = offsets(1);
    let (call, ..) = sent(&mut run, 0, &cluster);
    run.handle_response(0, call, Err(lost(headwater_protocol::ApiKey::ListOffsets)));
    let until_ms = wait(&mut run, 0, &cluster);
    assert_eq!(run.poll(until_ms, &cluster), topic_t());
    run.refreshed(until_ms, Ok(()));
    let (call, ..) = sent(&mut run, until_ms, &cluster);
    let malformed = CallError::Decode {
        broker: broker(1),
        api: headwater_protocol::ApiKey::ListOffsets,
        version: 7,
        reason: "short".to_owned(),
    };
    run.handle_response(until_ms, call, Err(malformed.clone()));
    assert_eq!(run.poll(until_ms, &cluster), Action::Done);
    let outcome = run.finish().into_values().next().unwrap();
    assert_eq!(outcome, Err(AdminError::Call(malformed)));
}

#[test]
fn the_deadline_fails_all_pending_keys_with_their_last_error() {
    let cluster = cluster(&[1, 2]);
    let mut run = offsets(2);
    let (first, ..) = sent(&mut run, 0, &cluster);
    let (late, ..) = sent(&mut run, 0, &cluster);
    run.handle_response(9_999, first, Ok((broker(1), 7, listed(&[(0, 6, -1)]))));
    assert_eq!(wait(&mut run, 9_999, &cluster), 10_000, "never beyond the deadline");
    assert_eq!(run.poll(10_000, &cluster), Action::Done);
    run.handle_response(10_001, late, Ok((broker(2), 7, listed(&[(1, 0, 1)]))));
    let outcomes = run.finish();
    let last = |partition| match &outcomes[&PartitionKey::new("t", partition)] {
        Err(AdminError::Call(CallError::TimedOut { waited_ms: 10_000, last, .. })) => {
            last.as_ref().and_then(|error| error.error_code())
        }
        other => panic!("{other:?}"),
    };
    assert_eq!(last(0), Some(ErrorCode::NotLeaderOrFollower));
    assert_eq!(last(1), None);
}

#[test]
fn an_unknown_topic_fails_after_a_few_metadata_refreshes() {
    let nothing = cluster(&[]);
    let mut run = offsets(1);
    let mut now_ms = 0;
    let mut refreshes = 0;
    loop {
        match run.poll(now_ms, &nothing) {
            Action::Refresh(_) => {
                refreshes += 1;
                run.refreshed(now_ms, Ok(()));
            }
            Action::Wait { until_ms } => now_ms = until_ms,
            Action::Done => break,
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(refreshes, 2);
    assert!(now_ms < 1_000, "a mistyped name is reported soon: {now_ms} ms");
    let outcome = run.finish().into_values().next().unwrap().unwrap_err();
    assert!(matches!(
        outcome,
        AdminError::Call(CallError::Unroutable(Unroutable::UnknownTopic { .. }))
    ));
}

#[test]
fn an_unreachable_cluster_has_its_own_attempt_limit() {
    let mut run = offsets(1);
    let unreachable = CallError::NoBootstrap { reasons: "refused".to_owned() };
    assert_eq!(run.poll(0, &Cluster::default()), topic_t());
    run.refreshed(0, Err(unreachable.clone()));
    let outcome = run.finish().into_values().next();
    // The limit is two attempts. Routing with empty metadata counted as the first, and the failed refresh as the
    // second.
    assert_eq!(outcome, Some(Err(AdminError::Call(unreachable))));
}

#[test]
fn the_attempt_limit_applies_to_lost_connections_but_not_to_retriable_error_codes() {
    let cluster = cluster(&[1]);
    let policy = RunPolicy { attempts_max: 2, ..POLICY };
    let partitions = [(PartitionKey::new("t", 0), OffsetSpec::Latest)].into();
    let mut run = Run::new(Arc::new(ListOffsets { partitions, ..Default::default() }), policy, 0);
    let mut now_ms = 0;
    let mut answers = 0;
    loop {
        match run.poll(now_ms, &cluster) {
            Action::Send { call, .. } if answers < 5 => {
                answers += 1;
                run.handle_response(now_ms, call, Ok((broker(1), 7, listed(&[(0, 6, -1)]))));
            }
            Action::Send { call, .. } => {
                let api = headwater_protocol::ApiKey::ListOffsets;
                run.handle_response(now_ms, call, Err(lost(api)));
            }
            Action::Refresh(_) => run.refreshed(now_ms, Ok(())),
            Action::Wait { until_ms } => now_ms = until_ms,
            Action::Await | Action::FindCoordinators(_) => panic!("nothing is under way"),
            Action::Done => break,
        }
    }
    assert_eq!(answers, 5);
    assert!(now_ms < POLICY.deadline_ms);
    let outcome = run.finish().into_values().next().unwrap();
    assert!(matches!(outcome, Err(AdminError::Call(CallError::Connection { .. }))), "{outcome:?}");
}

#[test]
fn a_key_that_the_response_omits_gets_an_error() {
    let cluster = cluster(&[1, 1]);
    let mut run = offsets(2);
    let (call, ..) = sent(&mut run, 0, &cluster);
    run.handle_response(1, call, Ok((broker(1), 7, listed(&[(0, 0, 10), (7, 0, 1)]))));
    assert_eq!(run.poll(1, &cluster), Action::Done);
    let outcomes = run.finish();
    assert_eq!(outcomes.len(), 2, "partition 7 was not asked about");
    let left_out = &outcomes[&PartitionKey::new("t", 1)];
    assert!(matches!(left_out, Err(AdminError::NotAnswered { .. })));
}

#[test]
fn a_request_carries_a_bounded_number_of_keys() {
    let cluster = cluster(&[1; 2_500]);
    let mut run = offsets(2_500);
    let sizes: Vec<usize> = std::iter::from_fn(|| match run.poll(0, &cluster) {
        Action::Send { keys, .. } => Some(keys.len()),
        _ => None,
    })
    .collect();
    assert_eq!(sizes, [1_000, 1_000, 500]);
}

fn creation() -> Run<CreateTopics> {
    let topics = [("a".to_owned(), NewTopic::default())].into();
    Run::new(Arc::new(CreateTopics { topics, ..Default::default() }), POLICY, 0)
}

fn created(code: i16, throttle_time_ms: i32) -> CreateTopicsResponse {
    CreateTopicsResponse {
        throttle_time_ms,
        topics: vec![CreatableTopicResult {
            name: Str::from_static("a"),
            error_code: code,
            error_message: Some(Str::from_static("because")),
            ..Default::default()
        }],
        ..Default::default()
    }
}

#[test]
fn controller_calls_retry_after_a_move_or_throttle_but_not_after_other_errors() {
    let cluster = cluster(&[]);
    let mut run = creation();
    let (call, route, _) = sent(&mut run, 0, &cluster);
    assert_eq!(route, Route::Broker(BrokerId(3)));
    run.handle_response(0, call, Ok((broker(3), 7, created(41, 0))));
    let Action::Wait { until_ms } = run.poll(0, &cluster) else { panic!("no back-off") };
    assert_eq!(run.poll(until_ms, &cluster), Action::Refresh(MetadataRequestFor::NoTopics));
    run.refreshed(until_ms, Ok(()));
    let (call, ..) = sent(&mut run, until_ms, &cluster);
    // A throttled change is retried after the throttle time.
    run.handle_response(until_ms, call, Ok((broker(3), 7, created(89, 5_000))));
    assert_eq!(run.poll(until_ms, &cluster), Action::Wait { until_ms: until_ms + 5_000 });
    let (call, ..) = sent(&mut run, until_ms + 5_000, &cluster);
    run.handle_response(until_ms + 5_001, call, Ok((broker(3), 7, created(36, 0))));
    assert_eq!(run.poll(until_ms + 5_001, &cluster), Action::Done);
    let outcome = run.finish().into_values().next().unwrap().unwrap_err();
    assert_eq!(outcome.error_code(), Some(ErrorCode::TopicAlreadyExists));
    let text = outcome.to_string();
    assert_eq!(text, "topic a: because [TOPIC_ALREADY_EXISTS] (CreateTopics, broker 3 at h:1)");
}

proptest! {
    /// Whichever responses and connection failures occur, every key must get exactly one result by the deadline. No
    /// request may be sent after the deadline.
    #[test]
    fn every_key_has_a_result_by_the_deadline(
        count in 1i32..20,
        leaders in prop::collection::vec(-1i32..4, 20),
        choices in prop::collection::vec((0usize..8, 0usize..4, 1u64..900), 1..60),
    ) {
        let cluster = cluster(&leaders);
        let mut run = offsets(count);
        let mut now_ms = 0;
        let mut in_flight: Vec<(CallId, Vec<PartitionKey>)> = Vec::new();
        let mut refreshing = false;
        let mut choices = choices.iter().cycle();
        for _ in 0..10_000 {
            match run.poll(now_ms, &cluster) {
                Action::Done => break,
                Action::Send { call, keys, .. } => {
                    prop_assert!(now_ms < POLICY.deadline_ms);
                    prop_assert!(!keys.is_empty());
                    in_flight.push((call, keys.to_vec()));
                    continue;
                }
                Action::Refresh(_) => {
                    prop_assert!(!refreshing, "one at a time");
                    refreshing = true;
                    continue;
                }
                Action::Wait { until_ms } => {
                    prop_assert!(now_ms < until_ms && until_ms <= POLICY.deadline_ms);
                    if in_flight.is_empty() && !refreshing {
                        now_ms = until_ms;
                        continue;
                    }
                }
                Action::Await => prop_assert!(!in_flight.is_empty() || refreshing),
                Action::FindCoordinators(_) => prop_assert!(false, "no groups are asked for"),
            }
            // Complete one in-flight request or metadata refresh, with a random outcome.
            let &(outcome, which, pause_ms) = choices.next().unwrap();
            now_ms += pause_ms;
            if refreshing && (outcome == 0 || in_flight.is_empty()) {
                refreshing = false;
                let failed = CallError::NoBootstrap { reasons: String::new() };
                run.refreshed(now_ms, if outcome == 1 { Err(failed) } else { Ok(()) });
                continue;
            }
            if in_flight.is_empty() {
                continue;
            }
            let (call, keys) = in_flight.swap_remove(which % in_flight.len());
            let codes = [0, 0, 3, 6, 7, 29, 0, 0];
            let answered = |skip: usize| {
                let each = |key: &PartitionKey| (key.partition, codes[outcome], 5);
                listed(&keys.iter().skip(skip).map(each).collect::<Vec<_>>())
            };
            let api = headwater_protocol::ApiKey::ListOffsets;
            run.handle_response(now_ms, call, match outcome {
                6 => Err(lost(api)),
                7 => Ok((broker(1), 7, answered(1))),
                _ => Ok((broker(1), 7, answered(0))),
            });
        }
        prop_assert_eq!(run.poll(now_ms.max(POLICY.deadline_ms), &cluster), Action::Done);
        let keys: Vec<i32> = run.finish().into_keys().map(|key| key.partition).collect();
        prop_assert_eq!(keys, (0..count).collect::<Vec<_>>());
    }
}

fn offsets_of(groups: &[&str]) -> Run<ListGroupOffsets> {
    let groups = groups.iter().map(|&group| group.to_owned()).collect();
    Run::new(Arc::new(ListGroupOffsets { groups, require_stable: false }), POLICY, 0)
}

fn found(group: &str, outcome: Result<i32, i16>) -> FoundCoordinator {
    let address =
        |id| BrokerAddress { id: BrokerId(id), host: "h".to_owned(), port: 1, rack: None };
    FoundCoordinator { group: group.to_owned(), outcome: outcome.map(address) }
}

#[test]
fn a_group_request_goes_to_the_coordinator_and_follows_it_when_it_moves() {
    let mut run = offsets_of(&["g"]);
    let cluster = cluster(&[]);
    let wanted = Action::FindCoordinators(vec!["g".to_owned()]);
    assert_eq!(run.poll(0, &cluster), wanted);
    let cluster = cluster.after_coordinators(vec![found("g", Ok(2))]);
    run.refreshed(0, Ok(()));
    let Action::Send { call, route, .. } = run.poll(0, &cluster) else { panic!("not sent") };
    assert_eq!(route, Route::Broker(BrokerId(2)));
    let moved = OffsetFetchResponse {
        groups: vec![OffsetFetchResponseGroup {
            group_id: Str::from_static("g"),
            error_code: ErrorCode::NotCoordinator.code(),
            ..Default::default()
        }],
        ..Default::default()
    };
    run.handle_response(0, call, Ok((broker(2), 9, moved)));
    assert_eq!(run.poll(5_000, &cluster), wanted);
    let cluster = cluster.after_coordinators(vec![found("g", Ok(4))]);
    run.refreshed(5_000, Ok(()));
    let Action::Send { route, .. } = run.poll(5_000, &cluster) else { panic!("not sent") };
    assert_eq!(route, Route::Broker(BrokerId(4)), "a broker that Metadata has not named yet");
}

#[test]
fn an_unauthorized_group_fails_at_once_without_affecting_other_groups() {
    let mut run = offsets_of(&["mine", "theirs"]);
    let refused = ErrorCode::GroupAuthorizationFailed.code();
    let before = cluster(&[]).after_coordinators(vec![found("theirs", Err(refused))]);
    let Action::FindCoordinators(_) = run.poll(0, &before) else { panic!("old news count") };
    let after = vec![found("mine", Ok(1)), found("theirs", Err(refused))];
    let after = before.after_coordinators(after);
    run.refreshed(0, Ok(()));
    let Action::Send { call, .. } = run.poll(0, &after) else { panic!("not sent") };
    let group =
        OffsetFetchResponseGroup { group_id: Str::from_static("mine"), ..Default::default() };
    let response = OffsetFetchResponse { groups: vec![group], ..Default::default() };
    run.handle_response(0, call, Ok((broker(1), 9, response)));
    let mut now_ms = 0;
    let mut asked = 0;
    loop {
        match run.poll(now_ms, &after) {
            Action::Done => break,
            Action::Wait { until_ms } => now_ms = until_ms,
            Action::FindCoordinators(_) => {
                asked += 1;
                run.refreshed(now_ms, Ok(()));
            }
            other => panic!("{other:?}"),
        }
    }
    assert!(asked <= 1, "asked {asked} times");
    let outcomes = run.finish();
    assert!(outcomes["mine"].is_ok());
    let error = outcomes["theirs"].as_ref().unwrap_err();
    assert_eq!(error.error_code(), Some(ErrorCode::GroupAuthorizationFailed));
}

/// Fetches the offsets of 2,000 groups. Brokers 1 and 2 each coordinate half of them.
fn many_groups() -> (Run<ListGroupOffsets>, Cluster) {
    let names: Vec<String> = (0..2_000).map(|number| number.to_string()).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let coordinators = (0..).zip(&names).map(|(at, name)| found(name, Ok(1 + at % 2)));
    (offsets_of(&names), cluster(&[]).after_coordinators(coordinators.collect()))
}

#[test]
fn many_keys_are_routed_once_and_a_hanging_broker_delays_only_its_own() {
    let (mut run, mut cluster) = many_groups();
    let (mut answered, mut hanging) = (0, Vec::new());
    while let Action::Send { call, route, .. } = run.poll(0, &cluster) {
        // A second pass over the keys would find no route.
        cluster = Cluster::default();
        if route == Route::Broker(BrokerId(1)) {
            hanging.push(call);
        } else {
            run.handle_response(0, call, Ok((broker(2), 7, OffsetFetchResponse::default())));
            answered += 1;
        }
    }
    assert_eq!((answered, hanging.len()), (1_000, 128));
    for call in hanging {
        run.handle_response(0, call, Err(lost(headwater_protocol::ApiKey::OffsetFetch)));
    }
    let Action::FindCoordinators(groups) = run.poll(5_000, &cluster) else { panic!("no lookup") };
    assert_eq!(groups.len(), 1_000, "the unsent requests are routed again too");
}

#[test]
fn the_deadline_also_fails_unsent_requests() {
    let (mut run, cluster) = many_groups();
    sent(&mut run, 0, &cluster);
    assert_eq!(run.poll(POLICY.deadline_ms, &cluster), Action::Done);
    assert_eq!(run.finish().values().filter(|outcome| outcome.is_err()).count(), 2_000);
}

#[test]
fn a_request_that_is_too_large_for_the_controller_is_split() {
    for (message, expected) in [
        ("Excessively large number of partitions per request.", [true, false, true, true]),
        ("Unable to perform excessively large batch operation.", [true, false, true, true]),
        ("Our policy forbids this.", [false; 4]),
    ] {
        let sizes = BTreeMap::from([("a", 4_000), ("b", 20_000), ("c", 4_000), ("d", 4_000)]);
        let topics = sizes.keys().map(|&name| (name.to_owned(), NewTopic::default())).collect();
        let mut run = Run::new(Arc::new(CreateTopics { topics, ..Default::default() }), POLICY, 0);
        while let Action::Send { call, keys, .. } = run.poll(0, &cluster(&[])) {
            let fits = keys.iter().map(|name| sizes[name.as_str()]).sum::<i32>() <= 10_000;
            let topics = keys.iter().map(|name| CreatableTopicResult {
                name: name.as_str().into(),
                error_code: if fits { 0 } else { ErrorCode::PolicyViolation.code() },
                error_message: Some(message.into()),
                ..Default::default()
            });
            let response = CreateTopicsResponse { topics: topics.collect(), ..Default::default() };
            run.handle_response(0, call, Ok((broker(3), 7, response)));
        }
        assert_eq!(run.finish().values().map(Result::is_ok).collect::<Vec<_>>(), expected);
    }
}
