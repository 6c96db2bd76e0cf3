//! Tests that a fatal error stops the broker, and that a partial failure stays contained.

#![allow(clippy::expect_used, clippy::panic, clippy::indexing_slicing, reason = "helpers of tests")]

use headwater_broker::authorizer::{Authorizer, Operation, Resource, Verdict};
use headwater_broker::{
    Broker, BrokerOptions, RequestContext, ServerConfig, StartError, StopError, check_start,
};
use headwater_log::{Disk, DiskOptions, RealDisk};
use headwater_protocol::Request;
use headwater_protocol::header::{decode_response, encode_request};
use headwater_protocol::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use headwater_protocol::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use headwater_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord};
use headwater_protocol::wire::{Reader, Records, Writer};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// A timeout long enough for a loaded machine. Only a failing test reaches it.
const PATIENCE: Duration = Duration::from_secs(60);

struct Client {
    stream: TcpStream,
}

impl Client {
    fn connect(broker: &Broker) -> Self {
        let stream = TcpStream::connect(broker.bootstrap()).expect("the broker listens");
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        Self { stream }
    }

    fn send<R: Request>(&mut self, request: &R, version: i16) {
        self.try_send(request, version).expect("sent");
    }

    /// Sends a request. Returns an error if the broker has closed the connection.
    fn try_send<R: Request>(&mut self, request: &R, version: i16) -> std::io::Result<()> {
        let mut writer = Writer::new();
        encode_request(&mut writer, request, version, 1, None).expect("it can be said");
        let frame = writer.into_bytes().expect("no external parts");
        let length = u32::try_from(frame.len()).expect("a small frame").to_be_bytes();
        self.stream.write_all(&length)?;
        self.stream.write_all(&frame)
    }

    /// Reads the response, or returns `None` if the broker closed the connection.
    fn receive<R: Request>(&mut self, version: i16) -> Option<R::Response> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length).ok()?;
        let mut response = vec![0; u32::from_be_bytes(length) as usize];
        self.stream.read_exact(&mut response).ok()?;
        let mut reader = Reader::new(response.into());
        Some(decode_response::<R>(&mut reader, version).expect("well-formed").1)
    }

    fn create_topic(&mut self, name: &str) -> i16 {
        self.try_create_topic(name, false).expect("an answer")
    }

    /// Creates a topic and returns the error code, or `None` if the broker closed the connection.
    fn try_create_topic(&mut self, name: &str, validate_only: bool) -> Option<i16> {
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic {
                name: name.into(),
                num_partitions: 1,
                replication_factor: 1,
                ..CreatableTopic::default()
            }],
            timeout_ms: 60_000,
            validate_only,
            ..CreateTopicsRequest::default()
        };
        self.try_send(&request, 5).ok()?;
        Some(self.receive::<CreateTopicsRequest>(5)?.topics[0].error_code)
    }

    fn produce(&mut self, topic: &str) -> i16 {
        self.begin_produce(topic);
        let response = self.receive::<ProduceRequest>(9).expect("an answer");
        response.responses[0].partition_responses[0].error_code
    }

    fn begin_produce(&mut self, topic: &str) {
        let mut batch = BatchBuilder::new(BatchOptions::default());
        let record = NewRecord { value: Some(b"a"), ..NewRecord::default() };
        batch.push(record).expect("a small record");
        let records = Records::in_memory(batch.finish().expect("a batch").into_bytes());
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: 60_000,
            topic_data: vec![TopicProduceData {
                name: topic.into(),
                partition_data: vec![PartitionProduceData {
                    index: 0,
                    records: Some(records),
                    ..PartitionProduceData::default()
                }],
                ..TopicProduceData::default()
            }],
            ..ProduceRequest::default()
        };
        self.send(&request, 9);
    }

    /// Sends a fetch that a few records cannot satisfy, without waiting for the response.
    fn begin_fetch(&mut self, topic: &str, max_wait_ms: i32) {
        let request = FetchRequest {
            replica_id: -1,
            max_wait_ms,
            min_bytes: 1 << 20,
            max_bytes: 1 << 20,
            session_epoch: -1,
            topics: vec![FetchTopic {
                topic: topic.into(),
                partitions: vec![FetchPartition {
                    partition_max_bytes: 1 << 20,
                    ..FetchPartition::default()
                }],
                ..FetchTopic::default()
            }],
            ..FetchRequest::default()
        };
        self.send(&request, 12);
    }
}

/// An authorizer that panics on the second READ check of topic `boom`. A fetch checks once before it waits, and once
/// more when it is resumed.
#[derive(Default)]
struct PanickingAuthorizer {
    asked: AtomicUsize,
}

impl Authorizer for PanickingAuthorizer {
    fn authorize(&self, _: &RequestContext, operation: Operation, on: Resource<'_>) -> Verdict {
        if operation == Operation::Read && on == Resource::Topic("boom") {
            let before = self.asked.fetch_add(1, Ordering::Relaxed);
            assert!(before < 1, "on purpose");
        }
        Verdict::Allowed
    }
}

async fn broker_that_panics() -> (Broker, Arc<PanickingAuthorizer>) {
    let panics = Arc::new(PanickingAuthorizer::default());
    let mut options = BrokerOptions::ephemeral().expect("the settings are fixed");
    options.authorizer = panics.clone();
    (Broker::start(options).await.expect("a broker starts"), panics)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_panics_when_resumed_closes_only_its_connection() {
    let (broker, panics) = broker_that_panics().await;
    let (mut reader, mut other) = (Client::connect(&broker), Client::connect(&broker));
    assert_eq!(other.create_topic("boom"), 0);
    reader.begin_fetch("boom", 60_000);
    while panics.asked.load(Ordering::Relaxed) < 1 {
        tokio::task::yield_now().await;
    }
    assert_eq!(other.produce("boom"), 0, "this wakes the fetch");
    assert!(reader.receive::<FetchRequest>(12).is_none(), "closed");
    assert_eq!(other.produce("boom"), 0, "the others are served");
    broker.shutdown().await.expect("stopped cleanly");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_panics_at_its_deadline_closes_only_its_connection() {
    let (broker, _) = broker_that_panics().await;
    let (mut reader, mut other) = (Client::connect(&broker), Client::connect(&broker));
    assert_eq!(other.create_topic("boom"), 0);
    reader.begin_fetch("boom", 1);
    assert!(reader.receive::<FetchRequest>(12).is_none(), "closed");
    // After the panic, other parked requests must still time out.
    assert_eq!(other.create_topic("quiet"), 0);
    other.begin_fetch("quiet", 1);
    assert!(other.receive::<FetchRequest>(12).is_some());
    broker.shutdown().await.expect("stopped cleanly");
}

fn config_with_log_dir(dir: &Path) -> ServerConfig {
    config_with_log_dirs(&[dir])
}

fn config_with_log_dirs(dirs: &[&Path]) -> ServerConfig {
    let names: Vec<&str> =
        dirs.iter().map(|dir| dir.to_str().expect("a name in Unicode")).collect();
    ServerConfig::embedded().set("log.dirs", &names.join(",")).build().expect("sound settings")
}

/// After a shutdown, the disk thread that runs group commits must not keep the log directory locked.
#[tokio::test(flavor = "multi_thread")]
async fn pipelined_produces_are_answered_in_order_and_a_stop_releases_the_directory() {
    let place = tempfile::tempdir().expect("a folder");
    let config = ServerConfig::embedded()
        .set("log.dirs", place.path().to_str().expect("a name in Unicode"))
        .set("durability", "fsync");
    let mut next_offset = 0;
    for life in 0..3 {
        let server = config.clone().build().expect("sound settings");
        let broker = Broker::start(server).await.expect("the directory is free");
        let mut client = Client::connect(&broker);
        if life == 0 {
            assert_eq!(client.create_topic("orders"), 0);
        }
        // After several bursts of five requests, the broker may delay its next fsync until five appends have arrived.
        // The smaller bursts check that it does not wait forever.
        for in_flight in [5, 5, 5, 5, 2, 1, 5, 5] {
            (0..in_flight).for_each(|_| client.begin_produce("orders"));
            for _ in 0..in_flight {
                let response = client.receive::<ProduceRequest>(9).expect("an answer");
                let answer = &response.responses[0].partition_responses[0];
                assert_eq!((answer.error_code, answer.base_offset), (0, next_offset));
                next_offset += 1;
            }
        }
        broker.shutdown().await.expect("stopped cleanly");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_log_directory_of_a_cluster_does_not_bootstrap_a_new_cluster() {
    let place = tempfile::tempdir().expect("a folder");
    let [first, second, killed, missing] =
        ["first", "second", "killed", "missing"].map(|name| place.path().join(name));
    let broker = Broker::start(config_with_log_dir(&first)).await.expect("a broker starts");
    broker.shutdown().await.expect("stopped cleanly");

    // Restart with a second, new log directory, which holds no partitions during the test.
    let broker =
        Broker::start(config_with_log_dirs(&[&first, &second])).await.expect("a broker starts");
    // Copy the directory while the broker is running, to get the state that a kill would leave.
    std::fs::create_dir(&killed).expect("made");
    for entry in std::fs::read_dir(&second).expect("there") {
        let path = entry.expect("readable").path();
        std::fs::copy(&path, killed.join(path.file_name().expect("a name"))).expect("copied");
    }
    broker.shutdown().await.expect("stopped cleanly");
    for left in [&second, &killed] {
        let refused =
            Broker::start(config_with_log_dirs(&[&missing, left])).await.expect_err("refused");
        assert!(refused.to_string().contains("there is no metadata log in"), "{refused}");
        assert!(!missing.exists(), "nothing was written");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_metadata_log_that_a_changed_setting_has_left_behind_is_reported() {
    let place = tempfile::tempdir().expect("a folder");
    let [data, new] = ["data", "new"].map(|name| place.path().join(name));
    let broker = Broker::start(config_with_log_dir(&data)).await.expect("a broker starts");
    broker.shutdown().await.expect("stopped cleanly");
    let [old_name, new_name] = [&data, &new].map(|name| name.to_str().expect("in Unicode"));
    let config = |log_dirs: &str, metadata: &str| {
        ServerConfig::embedded().set("log.dirs", log_dirs).set("metadata.log.dir", metadata)
    };
    let fix = format!("set metadata.log.dir={old_name}.");

    let moved = config(old_name, new_name).build().expect("sound settings");
    for server in [moved, config_with_log_dirs(&[&new, &data])] {
        let refused = Broker::start(server).await.expect_err("refused").to_string();
        assert!(refused.contains(&fix), "{refused}");
        assert!(!new.exists(), "nothing was written");
    }

    // No controller needs to run at this address, because `check_start` opens no connection.
    let member = config(old_name, new_name)
        .set("node.id", "1")
        .set("process.roles", "broker")
        .set("controller.listener.names", "CONTROLLER")
        .set("controller.quorum.bootstrap.servers", "127.0.0.1:9093");
    let check = check_start(&member.build().expect("sound settings")).expect("it may start");
    assert!(check.warnings.iter().any(|warning| warning.contains(&fix)), "{check:?}");

    let fixed = config(&format!("{new_name},{old_name}"), old_name);
    let broker = Broker::start(fixed.build().expect("sound settings")).await.expect("it starts");
    broker.shutdown().await.expect("stopped cleanly");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_that_fails_leaves_nothing_running() {
    let dir = tempfile::tempdir().expect("a folder");
    let broker = Broker::start(config_with_log_dir(dir.path())).await.expect("a broker starts");
    broker.shutdown().await.expect("stopped cleanly");

    let proof = dir.path().join(".kafka_cleanshutdown");
    let proven = std::fs::read(&proof).expect("stopped cleanly");

    // Make the start fail late: give `meta.properties` a cluster id that differs from the metadata's, which startup
    // detects only after the controller has started.
    let file = dir.path().join("meta.properties");
    let right = std::fs::read_to_string(&file).expect("there");
    let wrong: String = right
        .lines()
        .map(|line| match line.starts_with("cluster.id=") {
            true => "cluster.id=another\n".to_owned(),
            false => format!("{line}\n"),
        })
        .collect();
    std::fs::write(&file, wrong).expect("written");
    let refused =
        Broker::start(config_with_log_dir(dir.path())).await.expect_err("another cluster");
    assert!(matches!(refused, StartError::Folder(_)), "{refused}");
    assert_eq!(std::fs::read(&proof).expect("still there"), proven);
    // Simulate a crash by removing the clean shutdown file. A failed startup must not recreate it.
    std::fs::remove_file(&proof).expect("removed");
    Broker::start(config_with_log_dir(dir.path())).await.expect_err("another cluster");
    assert!(!proof.exists());

    std::fs::write(&file, right).expect("written");
    let broker =
        Broker::start(config_with_log_dir(dir.path())).await.expect("the lock was given back");
    broker.shutdown().await.expect("stopped cleanly");

    // Now make the start fail because its second log directory is locked.
    let proven = std::fs::read(&proof).expect("stopped cleanly");
    let used = tempfile::tempdir().expect("a folder");
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::start(DiskOptions::default()).expect("threads"));
    let _lock = disk.lock(&used.path().join(".lock")).expect("nobody has it");
    let refused = Broker::start(config_with_log_dirs(&[dir.path(), used.path()])).await;
    assert!(refused.expect_err("in use").to_string().contains("in use by another broker"));
    assert_eq!(std::fs::read(&proof).expect("still there"), proven);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_formatted_directory_still_counts_as_new_after_a_failed_first_start() {
    let place = tempfile::tempdir().expect("a folder");
    let [data, metadata] = ["data", "metadata"].map(|name| place.path().join(name));
    std::fs::create_dir(&data).expect("made");
    // Write `meta.properties` as `kafka-storage format` does.
    let identity = "version=1\nnode.id=1\ndirectory.id=Lb8DDGUfQAi5SVSBR6iOEA\ncluster.id=c\n";
    std::fs::write(data.join("meta.properties"), identity).expect("written");
    let config = || {
        let [data, metadata] = [&data, &metadata].map(|name| name.to_str().expect("in Unicode"));
        let config = ServerConfig::embedded().set("log.dirs", data);
        config.set("metadata.log.dir", metadata).build().expect("sound settings")
    };
    // Make the first start fail, by putting a regular file where the metadata log's directory belongs.
    std::fs::create_dir(&metadata).expect("made");
    let in_the_way = metadata.join("__cluster_metadata-0");
    std::fs::write(&in_the_way, "").expect("written");
    Broker::start(config()).await.expect_err("no metadata log can be made");
    std::fs::remove_file(&in_the_way).expect("removed");
    let broker = Broker::start(config()).await.expect("the folder is still a new one");
    broker.shutdown().await.expect("stopped cleanly");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_whose_metadata_cannot_be_written_stops_by_itself() {
    let dir = tempfile::tempdir().expect("a folder");
    let log_dirs = dir.path().to_str().expect("a name in Unicode");
    let server = ServerConfig::embedded()
        .set("log.dirs", log_dirs)
        // Make the controller write a snapshot, and roll a new log segment, after each command.
        .set("metadata.log.max.record.bytes.between.snapshots", "1")
        .build()
        .expect("sound settings");
    let mut broker = Broker::start(server).await.expect("a broker starts");
    let mut client = Client::connect(&broker);
    assert_eq!(client.create_topic("first"), 0);
    // Use a validate-only request as a barrier. The controller handles commands in order, so when it returns, the
    // snapshot triggered by creating `first` has been written.
    assert_eq!(client.try_create_topic("second", true), Some(0));
    let metadata = dir.path().join("__cluster_metadata-0");
    std::fs::rename(&metadata, dir.path().join("gone")).expect("renamed");
    // At least one of these requests must be rejected, or get no response because the broker has already stopped.
    let refused =
        ["a", "b", "c"].iter().any(|name| client.try_create_topic(name, false) != Some(0));
    assert!(refused);
    let error = tokio::time::timeout(PATIENCE, broker.stopped_by_itself()).await.expect("in time");
    let StopError::Died { cause } = error else { panic!("{error}") };
    assert!(cause.starts_with("the metadata cannot be kept: "), "{cause}");
    broker.shutdown().await.expect("nothing is left to stop");
}
