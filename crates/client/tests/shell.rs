//! Tests the tokio shell against in-memory brokers. The clock is paused and advances only when all tasks are idle, so
//! no test waits in real time. Only `tcp` uses real sockets.

// Tests may panic on unexpected results.
#![allow(clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)]

mod failures;
mod fake;
mod misrouting;
mod sessions;
mod sweeps;
mod tcp;

use fake::{Handler, MemoryTransport, ReceivedRequest, Reply, api_versions, handler, metadata};
use headwater_client::admin::{
    CreateTopics, DescribeCluster, ListOffsets, NewTopic, OffsetSpec, PartitionKey,
};
use headwater_client::{
    Address, AdminClient, AdminError, CallError, Client, ClientConfig, ConnectFuture, Connection,
    ConnectionConfig, ConnectionError, Destination, Disposition, FrameError, LeaderHint,
    MetadataRequestFor, Route, Streams, Transport,
};
use headwater_protocol::ApiKey;
use headwater_protocol::messages::create_topics::{
    CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse,
};
use headwater_protocol::messages::describe_cluster::{
    DescribeClusterRequest, DescribeClusterResponse,
};
use headwater_protocol::messages::list_offsets::{
    ListOffsetsPartitionResponse, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopicResponse,
};
use headwater_protocol::messages::metadata::MetadataResponse;
use headwater_protocol::wire::Str;
use headwater_types::{BrokerId, ErrorCode, LeaderEpoch};
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Poll;
use std::time::Duration;
use tokio::io::AsyncReadExt;

const SECOND: Duration = Duration::from_secs(1);

fn address(text: &str) -> Address {
    let (host, port) = text.split_once(':').unwrap();
    Address { host: host.to_owned(), port: port.parse().unwrap() }
}

fn config(bootstrap: &[&str]) -> ClientConfig {
    ClientConfig {
        seed: Some(7),
        request_timeout: 5 * SECOND,
        ..ClientConfig::new(bootstrap.iter().map(|text| address(text)).collect())
    }
}

fn client(brokers: &MemoryTransport, bootstrap: &[&str]) -> Client {
    Client::with_transport(config(bootstrap), Box::new(brokers.clone()))
}

async fn open(
    brokers: &MemoryTransport,
    config: ConnectionConfig,
) -> Result<Connection, CallError> {
    Connection::open(brokers, &address("one:1"), None, config, SECOND).await
}

/// Builds a fake broker that advertises `apis` and handles Metadata itself. The `answer` closure handles the other
/// requests.
fn broker(
    apis: &'static [ApiKey],
    answer: impl Fn(&ReceivedRequest) -> Reply + Send + Sync + 'static,
) -> Handler {
    handler(move |received| match received.api {
        ApiKey::ApiVersions => api_versions(received, apis),
        ApiKey::Metadata => metadata(received),
        _ => answer(received),
    })
}

const DESCRIBE: &[ApiKey] = &[ApiKey::Metadata, ApiKey::DescribeCluster];

fn described(received: &ReceivedRequest, id: &'static str) -> Reply {
    received.respond(&DescribeClusterResponse {
        cluster_id: Str::from_static(id),
        ..Default::default()
    })
}

fn created(received: &ReceivedRequest) -> Reply {
    let request: CreateTopicsRequest = received.decode();
    let result = |name: Str| CreatableTopicResult { name, ..Default::default() };
    received.respond(&CreateTopicsResponse {
        topics: request.topics.into_iter().map(|topic| result(topic.name)).collect(),
        ..Default::default()
    })
}

fn creation(topics: &[&str]) -> CreateTopics {
    let topics = topics.iter().map(|name| ((*name).to_owned(), NewTopic::default()));
    CreateTopics { topics: topics.collect(), ..Default::default() }
}

#[tokio::test(start_paused = true)]
async fn requests_of_many_callers_share_one_connection_in_order() {
    let count = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&count);
    let brokers = MemoryTransport::default().with(
        "one:1",
        broker(DESCRIBE, move |received| {
            let number = counted.fetch_add(1, Ordering::Relaxed);
            received.respond(&DescribeClusterResponse {
                controller_id: i32::try_from(number).unwrap(),
                ..Default::default()
            })
        }),
    );
    // Allow 10 requests in flight. Up to that limit, a caller sends without waiting for earlier responses; further
    // callers wait for a free slot.
    let config = ConnectionConfig { in_flight_max: 10, ..Default::default() };
    let connection = open(&brokers, config).await.unwrap();
    let mut calls = Vec::new();
    for _ in 0..10 {
        let request = DescribeClusterRequest::default();
        calls.push(connection.send(&request, 0, 5 * SECOND).await.unwrap());
    }
    let mut numbers = Vec::new();
    for call in calls {
        numbers.push(call.await.unwrap().controller_id);
    }
    assert_eq!(numbers, (0..10).collect::<Vec<_>>());
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..100 {
        let connection = connection.clone();
        tasks.spawn(async move {
            connection.call(&DescribeClusterRequest::default(), 0, 5 * SECOND).await
        });
    }
    let answers = tasks.join_all().await;
    assert!(answers.iter().all(Result::is_ok));
    assert_eq!(count.load(Ordering::Relaxed), 110);
    assert_eq!(brokers.opened("one:1"), 1);
}

#[tokio::test(start_paused = true)]
async fn dropping_one_caller_does_not_affect_other_responses() {
    let brokers = MemoryTransport::default()
        .with("one:1", broker(DESCRIBE, |received| described(received, "c")));
    let connection = open(&brokers, ConnectionConfig::default()).await.unwrap();
    let request = DescribeClusterRequest::default();
    let first = connection.send(&request, 0, SECOND).await.unwrap();
    let second = connection.send(&request, 0, SECOND).await.unwrap();
    drop(first);
    assert_eq!(second.await.unwrap().cluster_id, "c");
    assert!(!connection.is_closed());
}

#[tokio::test(start_paused = true)]
async fn a_pending_response_outlives_its_connection_handle() {
    let brokers = MemoryTransport::default()
        .with("one:1", broker(DESCRIBE, |received| described(received, "c")));
    let connection = open(&brokers, ConnectionConfig::default()).await.unwrap();
    let pending = connection.send(&DescribeClusterRequest::default(), 0, SECOND).await.unwrap();
    drop(connection);
    assert_eq!(pending.await.unwrap().cluster_id, "c");
}

#[tokio::test(start_paused = true)]
async fn a_timeout_on_a_silent_broker_fails_all_pending_requests() {
    let brokers = MemoryTransport::default().with("one:1", broker(DESCRIBE, |_| Reply::Silence));
    let connection = open(&brokers, ConnectionConfig::default()).await.unwrap();
    let request = DescribeClusterRequest::default();
    let patient = connection.send(&request, 0, 60 * SECOND).await.unwrap();
    let hasty = connection.send(&request, 0, SECOND).await.unwrap();
    for outcome in [hasty.await, patient.await] {
        let error = outcome.unwrap_err();
        assert_eq!(error.disposition(), Disposition::Retriable);
        let CallError::Connection { cause: ConnectionError::TimedOut { waited_ms, .. }, .. } =
            error
        else {
            panic!("{error}");
        };
        assert!((1_000..1_100).contains(&waited_ms), "{waited_ms}");
    }
    assert!(connection.is_closed());
    let refused = connection.send(&request, 0, SECOND).await.err().unwrap();
    assert!(matches!(refused, CallError::Send { .. }), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_never_negotiates_is_a_failure_to_connect() {
    let brokers = MemoryTransport::default().with("one:1", handler(|_| Reply::Silence));
    let error = open(&brokers, ConnectionConfig::default()).await.unwrap_err();
    assert!(error.is_unreachable(), "{error}");
    let brokers = MemoryTransport::default().with("one:1", handler(|_| Reply::Close));
    let error = open(&brokers, ConnectionConfig::default()).await.unwrap_err();
    assert!(error.is_unreachable(), "{error}");
    assert!(error.remedy().unwrap().contains("TLS"), "{:?}", error.remedy());
}

#[tokio::test(start_paused = true)]
async fn an_unsupported_api_versions_request_is_retried_at_a_lower_version() {
    // Kafka before 3.9 supports ApiVersions up to version 3, and reports that in a version 0 response.
    let old = handler(|received| match received.api {
        ApiKey::ApiVersions if received.version > 3 => {
            let mut answer = vec![0, 35, 0, 0, 0, 1];
            answer.extend([0, 18, 0, 0, 0, 3]);
            Reply::Body(answer)
        }
        ApiKey::ApiVersions => api_versions(received, DESCRIBE),
        _ => described(received, "old"),
    });
    let brokers = MemoryTransport::default().with("one:1", old);
    let connection = open(&brokers, ConnectionConfig::default()).await.unwrap();
    let answer = connection.call(&DescribeClusterRequest::default(), 0, SECOND).await.unwrap();
    assert_eq!(&*answer.cluster_id, "old");
    assert_eq!(brokers.opened("one:1"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_non_kafka_server_gives_a_fatal_error_with_advice() {
    let http = b"HTTP/1.1 400 Bad Request\r\n\r\n".to_vec();
    let brokers =
        MemoryTransport::default().with("one:1", handler(move |_| Reply::Raw(http.clone())));
    let error = open(&brokers, ConnectionConfig::default()).await.unwrap_err();
    assert_eq!(error.disposition(), Disposition::Fatal);
    assert!(error.remedy().unwrap().contains("PLAINTEXT listener"));
}

#[tokio::test(start_paused = true)]
async fn an_oversized_answer_is_refused() {
    let brokers = MemoryTransport::default()
        .with("one:1", broker(DESCRIBE, |_| Reply::Raw(i32::MAX.to_be_bytes().to_vec())));
    let connection = open(&brokers, ConnectionConfig::default()).await.unwrap();
    let error = connection.call(&DescribeClusterRequest::default(), 0, SECOND).await.unwrap_err();
    let cause = ConnectionError::Frame(FrameError::TooLarge {
        claimed_bytes: 0x7fff_ffff,
        limit_bytes: 100 * 1024 * 1024,
    });
    assert!(matches!(error, CallError::Connection { cause: found, .. } if found == cause));
}

#[tokio::test(start_paused = true)]
async fn create_topics_goes_to_the_controller_and_survives_a_broken_connection() {
    let apis = &[ApiKey::Metadata, ApiKey::CreateTopics];
    let brokers = MemoryTransport::default()
        .with("one:1", broker(apis, |_| panic!("broker 1 is not the controller")))
        .with(
            "two:2",
            broker(apis, |received| match received.connection {
                0 => Reply::Close,
                1 => Reply::Raw(vec![0, 0, 0, 40, 1, 2, 3]),
                _ => created(received),
            }),
        );
    // The first attempt loses its connection, the second times out on an incomplete response, and the third succeeds.
    let admin = AdminClient::on(client(&brokers, &["one:1"]));
    let outcomes = admin.create_topics(creation(&["a", "b"])).await;
    assert_eq!(outcomes.len(), 2);
    for (topic, outcome) in outcomes {
        assert!(outcome.is_ok(), "{topic}: {outcome:?}");
    }
    assert_eq!(brokers.opened("two:2"), 3);
    assert_eq!(brokers.opened("one:1"), 1);
}

#[tokio::test(start_paused = true)]
async fn list_offsets_goes_to_each_partition_leader() {
    let apis = &[ApiKey::Metadata, ApiKey::ListOffsets];
    let leader = |id: i64| {
        broker(apis, move |received| {
            let request: ListOffsetsRequest = received.decode();
            let answered = |partition_index: i32| ListOffsetsPartitionResponse {
                partition_index,
                offset: id * 100 + i64::from(partition_index),
                ..Default::default()
            };
            let topics = request.topics.into_iter().map(|topic| ListOffsetsTopicResponse {
                name: topic.name,
                partitions: topic
                    .partitions
                    .iter()
                    .map(|each| answered(each.partition_index))
                    .collect(),
                ..Default::default()
            });
            let topics = topics.collect();
            received.respond(&ListOffsetsResponse { topics, ..Default::default() })
        })
    };
    let brokers = MemoryTransport::default().with("one:1", leader(1)).with("two:2", leader(2));
    let client = client(&brokers, &["one:1"]);
    let admin = AdminClient::on(client.clone());
    let ask = || ListOffsets {
        partitions: [0, 1]
            .map(|partition| (PartitionKey::new("t", partition), OffsetSpec::Latest))
            .into(),
        ..Default::default()
    };
    let offsets = |outcomes: headwater_client::Outcomes<PartitionKey, _>| {
        let listed = |outcome: Result<headwater_client::admin::ListedOffset, AdminError>| {
            outcome.unwrap().offset.unwrap()
        };
        outcomes.into_values().map(listed).collect::<Vec<_>>()
    };
    assert_eq!(offsets(admin.list_offsets(ask()).await), [100, 201]);
    // A leader hint in a response redirects the next request.
    let hint = LeaderHint {
        topic: "t".to_owned(),
        partition: 0,
        leader: BrokerId(2),
        epoch: LeaderEpoch(1),
        address: None,
    };
    client.update_cluster(|cluster| cluster.after_hint(&hint));
    assert_eq!(offsets(admin.list_offsets(ask()).await), [200, 201]);
}

#[tokio::test(start_paused = true)]
async fn unreachable_bootstrap_servers_are_named_in_the_error() {
    let brokers = MemoryTransport::default();
    let config = ClientConfig { bootstrap_attempts_max: 1, ..config(&["one:1", "two:2"]) };
    let admin = AdminClient::on(Client::with_transport(config, Box::new(brokers.clone())));
    let error = admin.describe_cluster(DescribeCluster::default()).await.unwrap_err();
    assert!(error.is_unreachable());
    let text = error.to_string();
    assert!(text.contains("one:1") && text.contains("two:2"), "{text}");
    // Without a limit on bootstrap attempts, the client retries until the call times out, and reports the last error.
    let admin = AdminClient::on(client(&brokers, &["one:1"]));
    let error = admin.describe_cluster(DescribeCluster::default()).await.unwrap_err();
    let AdminError::Call(CallError::TimedOut { waited_ms, last, .. }) = error else {
        panic!("{error}");
    };
    assert!((60_000..60_100).contains(&waited_ms), "{waited_ms}");
    assert!(last.unwrap().to_string().contains("one:1"));
}

#[tokio::test(start_paused = true)]
async fn an_idle_connection_is_closed_and_opened_again_when_it_is_needed() {
    let brokers = MemoryTransport::default()
        .with("one:1", broker(DESCRIBE, |received| described(received, "c")));
    let admin = AdminClient::on(client(&brokers, &["one:1"]));
    admin.describe_cluster(DescribeCluster::default()).await.unwrap();
    let connection = admin.client().connection(Route::AnyBroker).await.unwrap();
    tokio::time::advance(299 * SECOND).await;
    tokio::task::yield_now().await;
    assert!(!connection.is_closed());
    tokio::time::advance(2 * SECOND).await;
    while !connection.is_closed() {
        tokio::task::yield_now().await;
    }
    admin.describe_cluster(DescribeCluster::default()).await.unwrap();
    assert_eq!(brokers.opened("one:1"), 2);
}

/// A transport on which every connection attempt times out. It records the timeout of each attempt.
#[derive(Clone, Default)]
struct Blocked(Arc<std::sync::Mutex<Vec<Duration>>>);

impl Transport for Blocked {
    fn connect<'a>(&'a self, _address: &'a Address, timeout: Duration) -> ConnectFuture<'a> {
        self.0.lock().unwrap().push(timeout);
        Box::pin(async { Err(std::io::ErrorKind::TimedOut.into()) })
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_network_is_given_more_time() {
    let network = Blocked::default();
    let client = Client::with_transport(config(&["one:1"]), Box::new(network.clone()));
    AdminClient::on(client).describe_cluster(DescribeCluster::default()).await.unwrap_err();
    let given = network.0.lock().unwrap().clone();
    assert!(given.starts_with(&[10, 20, 30, 30].map(Duration::from_secs)), "{given:?}");
}

#[tokio::test(start_paused = true)]
async fn a_bootstrap_server_that_is_not_kafka_is_skipped() {
    let http = b"HTTP/1.1 400 Bad Request\r\n\r\n".to_vec();
    let brokers = MemoryTransport::default()
        .with("one:1", handler(move |_| Reply::Raw(http.clone())))
        .with("two:2", broker(DESCRIBE, |received| described(received, "c")));
    let admin = AdminClient::on(client(&brokers, &["one:1", "two:2"]));
    admin.describe_cluster(DescribeCluster::default()).await.unwrap();
    let admin = AdminClient::on(client(&brokers, &["one:1"]));
    let error = admin.describe_cluster(DescribeCluster::default()).await.unwrap_err();
    assert_eq!(error.disposition(), Disposition::Fatal, "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_bootstrap_server_that_closes_the_connection_is_skipped() {
    // Server `one:1` accepts the connection and then closes it, like a proxy in front of a dead broker.
    let brokers = MemoryTransport::default()
        .with("one:1", handler(|_| Reply::Close))
        .with("two:2", broker(&[ApiKey::Metadata], metadata));
    let client = client(&brokers, &["one:1", "two:2"]);
    client.refresh(&MetadataRequestFor::NoTopics).await.unwrap();
    assert_eq!((brokers.opened("one:1"), brokers.opened("two:2")), (1, 1));
}

#[tokio::test(start_paused = true)]
async fn a_frozen_broker_is_skipped_after_the_request_timeout() {
    let brokers = MemoryTransport::default()
        .with("one:1", handler(|_| Reply::Silence))
        .with("two:2", broker(&[ApiKey::Metadata], metadata));
    let config = client(&brokers, &["one:1", "two:2"]).config().clone().request_timeout(SECOND);
    let client = Client::with_transport(config, Box::new(brokers.clone()));
    // The clock is paused, so the elapsed time comes only from the client's timers.
    client.refresh(&MetadataRequestFor::NoTopics).await.unwrap();
    assert!((1_000..1_100).contains(&client.now_ms()), "{}", client.now_ms());
}

/// The client must not rely on one broker for metadata, because a broker that is cut off from the controllers keeps
/// reporting itself as the leader until the network heals.
#[tokio::test(start_paused = true)]
async fn unchanged_metadata_makes_the_client_try_another_broker_if_it_responds() {
    // Three cases: the second broker is healthy, stops responding after ApiVersions, or never responds.
    for (shakes_hands, answers) in [(true, true), (true, false), (false, false)] {
        let received = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&received);
        let other = handler(move |received| match received.api {
            ApiKey::ApiVersions if shakes_hands => api_versions(received, DESCRIBE),
            _ if !answers => Reply::Silence,
            _ => {
                counter.fetch_add(1, Ordering::Relaxed);
                metadata(received)
            }
        });
        let brokers = MemoryTransport::default()
            .with("one:1", broker(DESCRIBE, metadata))
            .with("two:2", other);
        let client = client(&brokers, &["one:1"]);
        for opened in [0, 0, 0, 1] {
            client.refresh(&MetadataRequestFor::NoTopics).await.unwrap();
            assert_eq!(brokers.opened("two:2"), opened);
            tokio::time::advance(SECOND).await;
        }
        assert_eq!(received.load(Ordering::Relaxed), if answers { 2 } else { 0 });
        assert!(client.now_ms() < 5_000, "it has not waited for the request timeout");
    }
}

#[tokio::test(start_paused = true)]
async fn a_bootstrap_server_that_is_down_is_skipped() {
    let brokers = MemoryTransport::default()
        .with("two:2", broker(DESCRIBE, |received| described(received, "c")));
    let admin = AdminClient::on(client(&brokers, &["one:1", "two:2"]));
    let cluster = admin.describe_cluster(DescribeCluster::default()).await.unwrap();
    assert_eq!(cluster.cluster_id.as_deref(), Some("c"));
}

#[tokio::test(start_paused = true)]
async fn admin_calls_fall_back_to_metadata_on_an_older_broker() {
    let older = || broker(&[ApiKey::Metadata], |_| panic!("was not offered"));
    let brokers = MemoryTransport::default().with("one:1", older()).with("two:2", older());
    let admin = AdminClient::on(client(&brokers, &["one:1"]));
    let cluster = admin.describe_cluster(DescribeCluster::default()).await.unwrap();
    assert_eq!(cluster.controller, Some(BrokerId(2)));
    let topics = admin.describe_topics(["t".to_owned()]).await;
    let topic = topics["t"].as_ref().unwrap();
    assert_eq!(topic.partitions.len(), 2);
    assert_eq!(topic.partitions[0].eligible, None, "Metadata does not say");
    // CreateTopics has no fallback API, so the client reports it as unsupported and does not retry.
    let outcomes = admin.create_topics(creation(&["a"])).await;
    let error = outcomes["a"].as_ref().unwrap_err();
    assert_eq!(error.disposition(), Disposition::Fatal);
    assert!(error.to_string().contains("does not offer CreateTopics"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_throttled_client_pauses_requests_on_that_connection() {
    let apis = &[ApiKey::Metadata, ApiKey::CreateTopics];
    let brokers = MemoryTransport::default().with("one:1", broker(apis, created)).with(
        "two:2",
        broker(apis, |received| {
            let request: CreateTopicsRequest = received.decode();
            let results = request
                .topics
                .into_iter()
                .map(|topic| CreatableTopicResult { name: topic.name, ..Default::default() });
            received.respond(&CreateTopicsResponse {
                throttle_time_ms: 3_000,
                topics: results.collect(),
                ..Default::default()
            })
        }),
    );
    let admin = AdminClient::on(client(&brokers, &["one:1"]));
    let begin = tokio::time::Instant::now();
    assert!(admin.create_topics(creation(&["a"])).await["a"].is_ok());
    assert!(begin.elapsed() < SECOND, "the answer is not held back");
    assert!(admin.create_topics(creation(&["b"])).await["b"].is_ok());
    assert!(begin.elapsed() >= 3 * SECOND, "the next request is");
}

#[tokio::test(start_paused = true)]
async fn a_broken_connection_is_reopened_for_the_next_call() {
    let brokers = MemoryTransport::default().with(
        "one:1",
        broker(DESCRIBE, |received| {
            if received.connection == 0 { Reply::Close } else { described(received, "c") }
        }),
    );
    let client = client(&brokers, &["one:1"]);
    let request = DescribeClusterRequest::default();
    let first = client.call(&Destination::AnyBroker, &request).await.unwrap_err();
    assert_eq!(first.disposition(), Disposition::Retriable);
    let second = client.call(&Destination::AnyBroker, &request).await.unwrap();
    assert_eq!(second.cluster_id, "c");
    assert_eq!(brokers.opened("one:1"), 2);
}

#[tokio::test(start_paused = true)]
async fn concurrent_callers_open_only_one_connection() {
    let brokers = MemoryTransport::default()
        .with("one:1", broker(DESCRIBE, |received| described(received, "c")));
    let client = client(&brokers, &["one:1"]);
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..50 {
        let client = client.clone();
        tasks.spawn(async move { client.connection(Route::AnyBroker).await.map(drop) });
    }
    assert!(tasks.join_all().await.iter().all(Result::is_ok));
    assert_eq!(brokers.opened("one:1"), 1);
}

#[tokio::test(start_paused = true)]
async fn a_refresh_keeps_the_metadata_of_other_topics() {
    let brokers = MemoryTransport::default().with("one:1", broker(DESCRIBE, |_| Reply::Close));
    let client = client(&brokers, &["one:1"]);
    for topic in ["a", "b"] {
        client.refresh(&MetadataRequestFor::Topics(vec![topic.to_owned()])).await.unwrap();
    }
    let cluster = client.cluster();
    let names: Vec<_> = cluster.topics().map(|topic| topic.name.as_str()).collect();
    assert_eq!(names, ["a", "b"]);
    assert_eq!(cluster.topic_error("a"), None);
    assert_eq!(ErrorCode::from_code(0), Some(ErrorCode::None));
}

/// A transport that closes its first connection once `after` bytes have passed in one direction.
struct Cut {
    brokers: MemoryTransport,
    after: usize,
    outgoing: bool,
    cut: std::sync::atomic::AtomicBool,
}

impl Transport for Cut {
    fn connect<'a>(&'a self, address: &'a Address, timeout: Duration) -> ConnectFuture<'a> {
        Box::pin(async move {
            let Streams { mut reader, mut writer } = self.brokers.connect(address, timeout).await?;
            if self.cut.swap(true, Ordering::Relaxed) {
                return Ok(Streams { reader, writer });
            }
            let (outgoing, after) = (self.outgoing, u64::try_from(self.after).unwrap());
            let (ours, theirs) = tokio::io::duplex(4_096);
            tokio::spawn(async move {
                let (their_reader, mut their_writer) = tokio::io::split(theirs);
                let unlimited = u64::MAX;
                let (out, back) = if outgoing { (after, unlimited) } else { (unlimited, after) };
                let mut requests = their_reader.take(out);
                let mut answers = (&mut reader).take(back);
                // Forward bytes both ways, and close the connection when either direction ends or reaches its byte
                // limit.
                tokio::select! {
                    _ = tokio::io::copy(&mut requests, &mut writer) => {}
                    _ = tokio::io::copy(&mut answers, &mut their_writer) => {}
                }
            });
            let (reader, writer) = tokio::io::split(ours);
            Ok(Streams { reader: Box::new(reader), writer: Box::new(writer) })
        })
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_recovers_from_a_disconnect_at_any_byte() {
    for outgoing in [false, true] {
        for after in 0..400 {
            let describe = broker(DESCRIBE, |received| described(received, "c"));
            let transport = Cut {
                brokers: MemoryTransport::default().with("one:1", describe),
                after,
                outgoing,
                cut: false.into(),
            };
            let client = Client::with_transport(config(&["one:1"]), Box::new(transport));
            let admin = AdminClient::on(client);
            let described = admin.describe_cluster(DescribeCluster::default()).await;
            let id = described.map(|cluster| cluster.cluster_id);
            assert_eq!(id, Ok(Some("c".to_owned())), "cut after {after}, outgoing {outgoing}");
        }
    }
}

/// Polls a future up to `polls` times, then drops it. Returns whether it completed.
async fn dropped_after<F: Future>(polls: usize, future: F) -> bool {
    let mut future = Box::pin(future);
    let mut left = polls;
    std::future::poll_fn(|cx| {
        if left == 0 {
            return Poll::Ready(false);
        }
        left -= 1;
        match future.as_mut().poll(cx) {
            Poll::Ready(_) => Poll::Ready(true),
            Poll::Pending => Poll::Pending,
        }
    })
    .await
}

#[tokio::test(start_paused = true)]
async fn a_call_may_be_dropped_at_every_poll() {
    let brokers = MemoryTransport::default()
        .with("one:1", broker(DESCRIBE, |received| described(received, "c")));
    let client = client(&brokers, &["one:1"]);
    let request = DescribeClusterRequest::default();
    let mut ended = false;
    for polls in 0.. {
        let call = client.call(&Destination::AnyBroker, &request);
        ended = dropped_after(polls, call).await;
        // The next caller gets its own response, even if the dropped request was in flight.
        let answer = client.call(&Destination::AnyBroker, &request).await.unwrap();
        assert_eq!(answer.cluster_id, "c", "dropped after {polls}");
        if ended || polls > 100 {
            break;
        }
    }
    assert!(ended, "some number of polls is enough");
}

#[tokio::test(start_paused = true)]
async fn an_admin_call_may_be_dropped_at_every_poll() {
    let apis = &[ApiKey::Metadata, ApiKey::CreateTopics];
    for polls in 0..20 {
        let brokers = MemoryTransport::default()
            .with("one:1", broker(apis, created))
            .with("two:2", broker(apis, created));
        let admin = AdminClient::on(client(&brokers, &["one:1"]));
        dropped_after(polls, admin.create_topics(creation(&["a"]))).await;
        let outcomes = admin.create_topics(creation(&["b"])).await;
        assert!(outcomes["b"].is_ok(), "dropped after {polls}");
        assert!(brokers.opened("one:1") <= 2 && brokers.opened("two:2") <= 2, "{polls}");
    }
}

#[tokio::test(start_paused = true)]
async fn callers_waiting_for_a_slot_fail_when_the_connection_closes() {
    let brokers = MemoryTransport::default().with("one:1", broker(DESCRIBE, |_| Reply::Silence));
    let config = ConnectionConfig { in_flight_max: 1, ..Default::default() };
    let connection = open(&brokers, config).await.unwrap();
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..10 {
        let connection = connection.clone();
        tasks.spawn(
            async move { connection.call(&DescribeClusterRequest::default(), 0, SECOND).await },
        );
    }
    assert!(tasks.join_all().await.iter().all(Result::is_err));
}

#[tokio::test(start_paused = true)]
async fn an_unreachable_advertised_address_is_explained() {
    let apis = &[ApiKey::Metadata, ApiKey::CreateTopics];
    let brokers = MemoryTransport::default().with("one:1", broker(apis, created));
    let config = ClientConfig { attempts_max: 2, ..config(&["one:1"]) };
    let admin = AdminClient::on(Client::with_transport(config, Box::new(brokers)));
    let outcomes = admin.create_topics(creation(&["a"])).await;
    let error = outcomes["a"].as_ref().unwrap_err();
    assert!(error.to_string().contains("broker 2 at two:2"), "{error}");
    assert!(error.remedy().unwrap().contains("advertised.listeners"), "{:?}", error.remedy());
}

#[tokio::test(start_paused = true)]
async fn a_broker_is_listed_as_unreachable_until_it_is_back() {
    let any = || broker(&[ApiKey::Metadata], created);
    let brokers = MemoryTransport::default().with("one:1", any());
    let client = client(&brokers, &["one:1"]);
    client.refresh(&MetadataRequestFor::NoTopics).await.unwrap();
    assert_eq!(client.unreachable_brokers(), [].into());
    let second = Route::Broker(BrokerId(2));
    // Clients that share metadata also share the list of unreachable brokers.
    let error = client.with_own_connections().connection(second).await.err().unwrap();
    assert_eq!(client.unreachable_brokers(), [(BrokerId(2), error)].into());
    let _both = brokers.with("two:2", any());
    client.connection(second).await.unwrap();
    assert_eq!(client.unreachable_brokers(), [].into());
}

#[tokio::test(start_paused = true)]
async fn a_broker_may_send_the_client_back_to_the_bootstrap_servers() {
    // Broker 1 has left its cluster, and answers the second Metadata request with REBOOTSTRAP_REQUIRED.
    let asked_before = AtomicUsize::new(0);
    let leaving = handler(move |received: &ReceivedRequest| match received.api {
        ApiKey::ApiVersions => api_versions(received, DESCRIBE),
        ApiKey::Metadata if asked_before.fetch_add(1, Ordering::Relaxed) == 1 => {
            let error_code = ErrorCode::RebootstrapRequired.code();
            received.respond(&MetadataResponse { error_code, ..Default::default() })
        }
        ApiKey::Metadata => metadata(received),
        _ => described(received, "c"),
    });
    let brokers = MemoryTransport::default().with("one:1", leaving);
    let client = client(&brokers, &["one:1"]);
    client.refresh(&MetadataRequestFor::NoTopics).await.unwrap();
    assert_eq!(client.cluster().brokers().len(), 2);
    let error = client.refresh(&MetadataRequestFor::NoTopics).await.unwrap_err();
    assert!(matches!(error, CallError::Rebootstrap { .. }), "{error}");
    assert_eq!(error.disposition(), Disposition::Retriable);
    assert_eq!(client.cluster().brokers().len(), 0, "nothing it knew is believed");
    client.refresh(&MetadataRequestFor::NoTopics).await.unwrap();
    assert_eq!(brokers.opened("one:1"), 2);
}

#[tokio::test(start_paused = true)]
async fn callers_who_wait_for_one_attempt_share_its_failure() {
    let brokers = MemoryTransport::default();
    let client = client(&brokers, &["one:1"]);
    let begin = tokio::time::Instant::now();
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..100 {
        let client = client.clone();
        tasks.spawn(async move { client.connection(Route::AnyBroker).await.map(drop) });
    }
    assert!(tasks.join_all().await.iter().all(Result::is_err));
    assert!(begin.elapsed() < SECOND, "not one back-off after the other");
}
