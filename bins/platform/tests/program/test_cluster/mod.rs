//! `headwater-platform test-cluster`. The wheel's checks in `packaging/` use it with foreign clients.

mod command;
mod control;
mod fields;
mod options;
mod seeded;

use crate::support::{PATIENCE, ask, finish, program};
use headwater_client::admin::{ConfigResource, ConfigResourceKind, DescribeConfigs};
use headwater_client::protocol::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use headwater_client::{AdminClient, Destination};
use headwater_consumer::{Consumer, ConsumerConfig, OffsetReset, StartAt};
use headwater_harness::child::{Process, RUN_TIME_MAX, TimeLimited};
use headwater_producer::{Producer, ProducerConfig, Record};
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Lines, Write};
use std::process::{ChildStdout, Stdio};
use tempfile::TempDir;

struct Cluster {
    process: Process,
    lines: Lines<BufReader<ChildStdout>>,
    ready: Value,
}

impl Cluster {
    fn start(temporary: &TempDir, options: &str) -> Self {
        let mut command = program(temporary, &format!("test-cluster {options}"));
        command.env("TMPDIR", temporary.path()).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.start();
        let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
        let ready: Value = lines.next().unwrap().unwrap().parse().unwrap();
        assert!(ready["ok"] == true && ready["version"] == 1, "{ready}");
        Self { process, lines, ready }
    }

    fn text(&self, field: &str) -> &str {
        self.ready[field].as_str().unwrap()
    }

    fn send(&mut self, line: impl AsRef<[u8]>) -> Value {
        self.process.stdin.as_mut().unwrap().write_all(&[line.as_ref(), b"\n"].concat()).unwrap();
        self.lines.next().unwrap().unwrap().parse().unwrap()
    }

    fn try_run(&mut self, command: &str, mut fields: Value) -> Value {
        fields["command"] = command.into();
        self.send(fields.to_string())
    }

    fn run(&mut self, command: &str, fields: Value) -> Value {
        let response = self.try_run(command, fields);
        assert_eq!(response["ok"], true, "{command}: {response}");
        response
    }

    fn producer(&self) -> Producer {
        let config = ProducerConfig::new(self.text("bootstrap_servers"));
        Producer::new(config.delivery_timeout(RUN_TIME_MAX)).unwrap()
    }

    /// The values in the topic `t`. It appends a record to find the end.
    async fn values(&self) -> Vec<String> {
        let producer = self.producer();
        producer.send(Record::to("t").value("end")).await.unwrap().await.unwrap();
        let config = ConsumerConfig::new(self.text("bootstrap_servers")).unwrap().group("reader");
        let mut consumer = Consumer::new(config.offset_reset(OffsetReset::Earliest)).unwrap();
        consumer.assign([(("t", 0), StartAt::Committed)]);
        let mut values = Vec::new();
        loop {
            let record = tokio::time::timeout(PATIENCE, consumer.poll_one()).await;
            match record.unwrap().unwrap().value_as::<&str>().unwrap() {
                "end" => return values,
                value => values.push(value.to_owned()),
            }
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = std::fs::read(self.text("log")).unwrap_or_default();
            let _ = std::io::stderr().write_all(&log[log.len().saturating_sub(20_000)..]);
        }
    }
}

fn entries(directory: &TempDir) -> usize {
    directory.path().read_dir().unwrap().count()
}

#[tokio::test]
async fn a_wrong_command_gets_an_error_and_the_cluster_stays_usable() {
    let temporary = TempDir::new().unwrap();
    let mut cluster = Cluster::start(&temporary, "");
    cluster.run("create_topic", json!({ "topic": "t", "partitions": 1.0, "configs": null }));
    for (line, expected) in [
        (b"kill".to_vec(), "expected a JSON object"),
        (b"{\"command\":\"\xff\"}".to_vec(), "expected a JSON object"),
        (b"{\"a\":".repeat(10_000), "recursion limit"),
        (vec![b'x'; 3 << 20], "longer than 1048576 bytes"),
        (b"{\"command\":0}".to_vec(), "must be a string"),
    ] {
        let response = cluster.send(line);
        assert!(response["error"].as_str().unwrap().contains(expected), "{response}");
    }
    for (command, mut fields, expected) in [
        ("kil", json!({}), "unknown name `kil`"),
        ("kill", json!({ "version": 2 }), "supports version 1, not 2"),
        ("kill", json!({ "brokre": 1 }), "unknown field `brokre`"),
        ("shutdown", json!({ "broker": 1 }), "unknown field `broker`"),
        ("kill", json!({ "broker": 0 }), "no broker 0"),
        ("restart", json!({ "broker": 2 }), "no broker 2"),
        ("advance", json!({ "ms": u64::MAX }), "at most 100 years"),
        ("delay", json!({ "ms": -1 }), "expected a non-negative"),
        ("advance", json!({ "ms": 1.5 }), "expected a non-negative integer"),
        ("lose_disk", json!({ "broker": 1 }), "three or more brokers"),
        ("refuse", json!({ "api": "Produce", "error": "NONE" }), "unknown error NONE"),
        ("lose_response", json!({ "api": "Metadata" }), "choose one of Produce, Fetch"),
        ("set", json!({ "name": "num.partitons", "value": "1" }), "did you mean num.partitions"),
        ("set", json!({ "name": "num.partitions", "value": "x" }), "num.partitions"),
        ("set", json!({ "name": "log.dirs", "value": "x" }), "chooses log.dirs itself"),
        ("create_topic", json!({ "topic": "t" }), "TOPIC_ALREADY_EXISTS"),
        ("create_topic", json!({ "topic": "a b" }), "INVALID_TOPIC"),
        ("create_topic", json!({ "topic": "u", "partitions": i32::MAX }), "partitions"),
        ("leader", json!({ "topic": "t", "partition": -1 }), "does not exist"),
        ("move_leader", json!({ "topic": "t" }), "no other healthy broker"),
        ("expel_member", json!({ "group": "g" }), "has no members"),
        ("expel_member", json!({ "group": "g", "member": "m" }), "has no member m"),
    ] {
        fields["id"] = expected.into();
        let response = cluster.try_run(command, fields);
        assert!(response["ok"] == false && response["id"] == expected, "{response}");
        assert!(response["error"].as_str().unwrap().contains(expected), "{response}");
    }
    assert_eq!(cluster.send("\n\u{feff}{\"command\":\"restart\"}\r"), json!({ "ok": true }));
    assert!(cluster.values().await.is_empty());
    assert!(cluster.process.wait().success());
    assert_eq!(entries(&temporary), 0);
}

#[test]
fn a_wrong_setting_gets_an_error_line_and_leaves_nothing() {
    let temporary = TempDir::new().unwrap();
    for (options, expected) in [
        ("--brokers 3 --set num.partitons=1", "did you mean num.partitions"),
        ("--set num.partitions", "KEY=VALUE"),
        ("--set listeners=PLAINTEXT://127.0.0.1:0", "chooses listeners itself"),
        ("--log-level loud", "no log level"),
    ] {
        let mut command = program(&temporary, &format!("test-cluster {options}"));
        let (code, line) = finish(command.env("TMPDIR", temporary.path()));
        assert!(code == 2 && line.contains(expected), "{code} {line}");
        assert_eq!(line.parse::<Value>().unwrap()["ok"], false);
        assert_eq!(entries(&temporary), 0);
    }
    let (code, line) = finish(program(&temporary, "test-cluster").env("TMPDIR", "missing"));
    assert!(code == 3 && line.contains("cannot create a directory in missing"), "{code} {line}");
}

#[test]
fn a_start_removes_only_abandoned_directories() {
    let temporary = TempDir::new().unwrap();
    let running = Cluster::start(&temporary, "");
    for name in ["headwater-test-cluster-abandoned", "other"] {
        std::fs::create_dir(temporary.path().join(name)).unwrap();
        std::fs::write(temporary.path().join(name).join("cluster.log"), "").unwrap();
    }
    assert!(Cluster::start(&temporary, "").process.wait().success());
    assert_eq!(entries(&temporary), 2);
    assert!(
        temporary.path().join("other").exists() && std::fs::exists(running.text("log")).unwrap()
    );
}

#[tokio::test]
async fn only_delays_and_internal_topics_differ_from_the_defaults() {
    let temporary = TempDir::new().unwrap();
    let cluster = Cluster::start(&temporary, "--set offsets.topic.num.partitions=2");
    let plain = headwater_broker::testing::TestBroker::start();
    let configs = async |bootstrap: &str| {
        let admin = AdminClient::from_properties([("bootstrap.servers", bootstrap)]).unwrap();
        let resource = ConfigResource { kind: ConfigResourceKind::Broker, name: "1".to_owned() };
        let call = DescribeConfigs { resources: [(resource, None)].into(), ..Default::default() };
        let configs = admin.describe_configs(call).await.pop_first().unwrap().1.unwrap();
        let lines = configs.into_iter().map(|it| it.name + "=" + &it.value.unwrap_or_default());
        std::collections::BTreeSet::from_iter(lines.filter(|line| !line.contains('/')))
    };
    let changed =
        &configs(cluster.text("bootstrap_servers")).await - &configs(plain.bootstrap()).await;
    let expected = [
        "group.initial.rebalance.delay.ms=0",
        "group.streams.initial.rebalance.delay.ms=0",
        "offsets.topic.num.partitions=2",
        "share.coordinator.state.topic.num.partitions=1",
        "transaction.state.log.num.partitions=1",
    ];
    assert_eq!(Vec::from_iter(changed), expected);
}

#[tokio::test]
async fn a_restart_on_a_taken_port_can_be_repeated() {
    let temporary = TempDir::new().unwrap();
    let mut cluster = Cluster::start(&temporary, "");
    cluster.run("stop", json!({}));
    let address = cluster.text("bootstrap_servers");
    let bound = tokio::net::TcpSocket::new_v4().unwrap().bind(address.parse().unwrap());
    assert!(bound.is_err() || !cfg!(target_os = "linux"), "Linux reserves the port");
    // This sets SO_REUSEADDR, so it gets the port on Linux too.
    let thief = std::net::TcpListener::bind(address).unwrap();
    let response = cluster.try_run("restart", json!({}));
    assert!(response["error"].as_str().unwrap().contains("cannot listen"), "{response}");
    // A child that another test is spawning may hold a copy of the socket, so closing it is not enough.
    let _ = std::net::TcpStream::from(std::os::fd::OwnedFd::from(thief))
        .shutdown(std::net::Shutdown::Both);
    cluster.run("restart", json!({}));
    assert!(cluster.values().await.is_empty());
}

#[test]
fn the_registry_gets_no_request_faults_and_survives_the_others() {
    let temporary = TempDir::new().unwrap();
    let mut cluster = Cluster::start(&temporary, "--brokers 3 --registry --faults 1");
    cluster.run("refuse", json!({ "api": "Produce", "error": "INVALID_RECORD", "count": 100 }));
    let steps = [
        ("now", json!({})),
        ("advance", json!({ "ms": 30 * 86_400_000_u64 })),
        ("restart", json!({})),
    ];
    for (id, (command, fields)) in (1..).zip(steps) {
        cluster.run(command, fields);
        let schema = json!({ "type": "fixed", "name": "f", "size": id }).to_string();
        let address = cluster.text("registry_url").trim_start_matches("http://");
        let (request, body) =
            (format!("POST /subjects/{command}/versions"), json!({ "schema": schema }));
        let (status, body) = ask(address, &request, "", &body.to_string());
        assert!(status == 200 && body.parse::<Value>().unwrap()["id"] == id, "{command}: {body}");
    }
    assert_eq!(cluster.run("faults", json!({}))["faults"], json!([]));
}

#[test]
fn waiting_for_replicas_names_the_partitions_without_a_leader() {
    let temporary = TempDir::new().unwrap();
    let mut cluster = Cluster::start(&temporary, "--brokers 3 --set default.replication.factor=1");
    cluster.run("create_topic", json!({ "topic": "t", "partitions": 1 }));
    let leader = cluster.run("leader", json!({ "topic": "t" }))["broker"].clone();
    cluster.run("kill", json!({ "broker": leader }));
    let response = cluster.try_run("wait_until_in_sync", json!({}));
    assert_eq!(response["error"], "these partitions have no leader: t-0");
    cluster.run("start", json!({}));
    cluster.run("wait_until_in_sync", json!({}));
}

#[tokio::test]
async fn an_automatic_topic_is_missing_from_the_first_response_unless_it_is_instant() {
    for (options, is_known) in [("", false), ("--auto-topics instant", true)] {
        let temporary = TempDir::new().unwrap();
        let cluster = Cluster::start(&temporary, options);
        let client = cluster.producer().client().clone();
        let topics = vec![MetadataRequestTopic { name: Some("new".into()), ..Default::default() }];
        let request = MetadataRequest {
            topics: Some(topics),
            allow_auto_topic_creation: true,
            ..Default::default()
        };
        let response = client.call(&Destination::AnyBroker, &request).await.unwrap();
        assert_eq!(response.topics[0].error_code == 0, is_known, "{options}: {response:?}");
    }
}

#[tokio::test]
async fn a_reset_deletes_protected_topics_too() {
    let temporary = TempDir::new().unwrap();
    let mut cluster = Cluster::start(&temporary, "");
    cluster.run("create_topic", json!({ "topic": "connect-configs" }));
    let configs = json!({ "deletion.protection": "true" });
    cluster.run("create_topic", json!({ "topic": "orders", "configs": configs }));
    cluster.run("reset", json!({}));
    let topics = AdminClient::on(cluster.producer().client().clone()).list_topics().await.unwrap();
    assert!(topics.iter().all(|topic| topic.name.starts_with('_')), "{topics:?}");
}
