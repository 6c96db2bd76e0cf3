//! Tests that misbehaving or idle connections do not affect other clients.

#![allow(clippy::expect_used, clippy::indexing_slicing, reason = "helpers of tests")]

use headwater_broker::{Broker, BrokerOptions};
use headwater_protocol::Request;
use headwater_protocol::header::encode_request;
use headwater_protocol::messages::api_versions::ApiVersionsRequest;
use headwater_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use headwater_protocol::messages::delete_topics::DeleteTopicsRequest;
use headwater_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use headwater_protocol::wire::Writer;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::{Duration, Instant};

/// A timeout that is long enough even on a busy machine. Only a failing test reaches it.
const PATIENCE: Duration = Duration::from_secs(60);

async fn broker() -> Broker {
    let options = BrokerOptions::ephemeral().expect("the settings are fixed");
    Broker::start(options).await.expect("a broker starts")
}

fn connect(broker: &Broker) -> TcpStream {
    let stream = TcpStream::connect(broker.bootstrap()).expect("the broker listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    stream
}

/// Encodes a request as a length-prefixed frame with correlation id 7.
fn framed<R: Request>(request: &R, version: i16) -> Vec<u8> {
    let mut writer = Writer::new();
    encode_request(&mut writer, request, version, 7, None).expect("it can be said");
    let frame = writer.into_bytes().expect("no external parts");
    let length = u32::try_from(frame.len()).expect("a small frame");
    [&length.to_be_bytes()[..], &frame[..]].concat()
}

/// Returns a valid ApiVersions request frame.
fn good_frame() -> Vec<u8> {
    framed(&ApiVersionsRequest::default(), 0)
}

/// Sends an ApiVersions request, and returns whether the response has the matching correlation id.
fn is_served(mut stream: &TcpStream) -> bool {
    stream.write_all(&good_frame()).expect("sent");
    gets_response(stream)
}

/// Reads one whole response, and returns whether it has the expected correlation id.
fn gets_response(mut stream: &TcpStream) -> bool {
    let mut length = [0; 4];
    stream.read_exact(&mut length).expect("an answer in time");
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut response).expect("all of it");
    response[..4] == 7i32.to_be_bytes()
}

/// Whether the peer has closed the connection without sending more bytes.
fn is_closed(mut stream: &TcpStream) -> bool {
    let mut rest = Vec::new();
    // Ignore a read error, because a TCP reset also counts as a close.
    let error = stream.read_to_end(&mut rest).err();
    rest.is_empty() && error.is_none_or(|error| error.kind() == std::io::ErrorKind::ConnectionReset)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_malformed_frame_closes_only_its_own_connection() {
    let broker = broker().await;
    let other = connect(&broker);
    assert!(is_served(&other));
    let produce_v3_of_rubbish = [&[0, 0, 0, 3, 0, 0, 0, 1, 255, 255][..], &[0xff; 40]].concat();
    let length = u32::try_from(produce_v3_of_rubbish.len()).expect("short").to_be_bytes();
    let frames: [(&str, Vec<u8>); 7] = [
        ("a negative length", vec![0x80, 0, 0, 1, 0, 18, 0, 0]),
        ("a length beyond the limit", vec![0x7f, 0xff, 0xff, 0xff, 0, 18, 0, 0]),
        ("an empty frame", vec![0, 0, 0, 0]),
        ("a frame shorter than a header", vec![0, 0, 0, 2, 0, 18]),
        ("an unknown API", vec![0, 0, 0, 10, 0x7f, 0xff, 0, 0, 0, 0, 0, 1, 0xff, 0xff]),
        ("a version of which nothing is known", vec![0, 0, 0, 10, 0, 1, 0x7f, 0, 0, 0, 0, 1, 0, 0]),
        ("a body that is none", [&length[..], &produce_v3_of_rubbish].concat()),
    ];
    for (what, frame) in frames {
        let mut stream = connect(&broker);
        assert!(is_served(&stream), "{what}: the connection is fine before it");
        stream.write_all(&frame).expect("sent");
        assert!(is_closed(&stream), "{what}");
        assert!(is_served(&other), "{what}: the others are served");
    }
    // A client that disconnects in the middle of a frame must not affect other connections either.
    let mut stream = connect(&broker);
    stream.write_all(&good_frame()[..6]).expect("sent");
    stream.shutdown(Shutdown::Write).expect("closed");
    assert!(is_closed(&stream));
    assert!(is_served(&other));
    broker.shutdown().await.expect("stopped cleanly");
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_before_a_malformed_frame_are_answered() {
    let broker = broker().await;
    let mut stream = connect(&broker);
    let both = [&good_frame()[..], &[0x80, 0, 0, 1]].concat();
    stream.write_all(&both).expect("sent");
    let mut answers = Vec::new();
    let _ = stream.read_to_end(&mut answers);
    assert_eq!(answers.get(4..8), Some(&7i32.to_be_bytes()[..]));
    broker.shutdown().await.expect("stopped cleanly");
}

/// A fetch that waits for records of an empty topic, for longer than any test lasts.
fn long_fetch(topic: &str) -> Vec<u8> {
    let partitions = vec![FetchPartition { partition_max_bytes: 1, ..FetchPartition::default() }];
    let topic = FetchTopic { topic: topic.into(), partitions, ..FetchTopic::default() };
    let request = FetchRequest {
        replica_id: -1,
        max_wait_ms: i32::MAX,
        min_bytes: 1,
        max_bytes: 1,
        session_epoch: -1,
        topics: vec![topic],
        ..FetchRequest::default()
    };
    framed(&request, 12)
}

fn delete(topics: &[&str]) -> Vec<u8> {
    let topic_names = topics.iter().map(|name| (*name).into()).collect();
    let request = DeleteTopicsRequest { topic_names, timeout_ms: 60_000, ..Default::default() };
    framed(&request, 1)
}

/// The broker can receive only four requests over 2 MiB at a time. A request that is queued behind another on its
/// connection must not take one of those slots yet.
#[tokio::test(flavor = "multi_thread")]
async fn a_large_request_reserves_no_memory_before_its_turn() {
    const WAITING: usize = 4;
    let broker = broker().await;
    let mut admin = connect(&broker);
    let topic = CreatableTopic {
        name: "quiet".into(),
        num_partitions: 1,
        replication_factor: 1,
        ..CreatableTopic::default()
    };
    let create =
        CreateTopicsRequest { topics: vec![topic], timeout_ms: 60_000, ..Default::default() };
    admin.write_all(&framed(&create, 5)).expect("sent");
    assert!(gets_response(&admin));

    // Build a DeleteTopics request of over 2 MiB. Its topics do not exist, so it changes nothing.
    let large = delete(&vec!["x".repeat(200).as_str(); 12_000]);
    assert!(large.len() > 2 << 20);
    let begun_bytes = 1_000;
    let waiting: Vec<TcpStream> = (0..WAITING)
        .map(|_| {
            let mut stream = connect(&broker);
            let sent = [&long_fetch("quiet")[..], &large[..begun_bytes]].concat();
            stream.write_all(&sent).expect("sent");
            stream
        })
        .collect();
    // One worker thread serves all connections, so a response on `admin` shows that the worker has seen the partial
    // requests above.
    assert!(is_served(&admin));
    let mut other = connect(&broker);
    other.write_all(&large).expect("sent");
    assert!(gets_response(&other), "nobody holds its room");

    // Delete the topic to end the waiting fetches, so that the large requests behind them can be read.
    admin.write_all(&delete(&["quiet"])).expect("sent");
    assert!(gets_response(&admin));
    for mut stream in waiting {
        assert!(gets_response(&stream), "the fetch");
        stream.write_all(&large[begun_bytes..]).expect("sent");
        assert!(gets_response(&stream), "the large request, whose turn has come");
    }
    broker.shutdown().await.expect("stopped cleanly");
}

/// Raises the process's open files limit. Both ends of every connection are in this process, and many systems allow
/// only 1,024 open files by default.
fn raise_open_files_limit() {
    let limit = getrlimit(Resource::Nofile);
    let enough = Some(limit.maximum.unwrap_or(8_192).min(8_192)).max(limit.current);
    setrlimit(Resource::Nofile, Rlimit { current: enough, ..limit }).expect("allowed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_idle_connections_do_not_block_an_active_one() {
    raise_open_files_limit();
    let broker = broker().await;
    let idle: Vec<_> = (0..1_000).map(|_| connect(&broker)).collect();
    let active = connect(&broker);
    assert!(is_served(&active));
    // Spot-check that the broker still serves the idle connections.
    for index in [0, 500, 999] {
        assert!(is_served(&idle[index]), "{index}");
    }
    drop(idle);
    assert!(is_served(&active));
    broker.shutdown().await.expect("stopped cleanly");
}

#[test]
fn a_connection_beyond_the_limit_waits_for_a_free_slot() {
    waits_for_a_slot("max.connections");
    waits_for_a_slot("listener.name.plaintext.max.connections");
}

fn waits_for_a_slot(limit: &str) {
    let broker = headwater_broker::testing::TestBroker::start_with([(limit, "1")]);
    let [first, mut second] =
        [0; 2].map(|_| TcpStream::connect(broker.bootstrap()).expect("it listens"));
    second.write_all(&good_frame()).expect("sent");
    assert!((0..100).all(|_| is_served(&first)));
    second.set_nonblocking(true).expect("set");
    let waits = second.read(&mut [0]).expect_err("neither answered nor closed");
    assert_eq!(waits.kind(), std::io::ErrorKind::WouldBlock);
    drop(first);
    second.set_nonblocking(false).expect("set");
    second.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    assert!(gets_response(&second));
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_at_the_limit_do_not_keep_other_brokers_out() {
    let dir = tempfile::tempdir().expect("a folder");
    let server = headwater_broker::ServerConfig::embedded()
        .set("log.dirs", &dir.path().display().to_string())
        .set("listeners", "CLIENTS://127.0.0.1:0,BROKERS://127.0.0.1:0")
        .set("listener.security.protocol.map", "CLIENTS:PLAINTEXT,BROKERS:PLAINTEXT")
        .set("inter.broker.listener.name", "BROKERS")
        .set("max.connections", "1");
    let broker = Broker::start(server.build().expect("valid")).await.expect("it starts");
    let client = connect(&broker);
    assert!(is_served(&client));
    let peer = TcpStream::connect(broker.addresses()[1].1).expect("it listens");
    peer.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    assert!(is_served(&peer));
    broker.shutdown().await.expect("stopped cleanly");
}

#[test]
fn a_listener_accepts_no_faster_than_its_own_rate() {
    let rate = ("listener.name.plaintext.max.connection.creation.rate", "10");
    let broker = headwater_broker::testing::TestBroker::start_with([rate]);
    let begun = Instant::now();
    for _ in 0..7 {
        let stream = TcpStream::connect(broker.bootstrap()).expect("it listens");
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        assert!(is_served(&stream));
    }
    // The first two connections are accepted at once, and the other five 100 ms apart. A slow machine only adds time.
    assert!(begun.elapsed() >= Duration::from_millis(500));
}
