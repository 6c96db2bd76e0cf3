//! The program against a real broker in this process.

// A test that meets what it does not expect ends there.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use headwater_broker::{Broker, BrokerOptions, ServerConfig};
use headwater_client::Destination;
use headwater_harness::child::{RUN_TIME_MAX, TimeLimited, raise_open_files_limit};
use headwater_harness::wait::block_until;
use headwater_producer::{Record, TransactionalProducer};
use headwater_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, TopicProduceData,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord, RecordHeader};
use serde_json::{Value, json};
use std::io::Write;
use std::net::TcpStream;
use std::process::{Command, Output, Stdio};

struct Cluster {
    broker: Broker,
}

impl Cluster {
    async fn start() -> Self {
        raise_open_files_limit();
        let broker = Broker::start(BrokerOptions::ephemeral().unwrap()).await.unwrap();
        Self { broker }
    }

    fn headwater(&self, arguments: &str) -> Output {
        Command::new(env!("CARGO_BIN_EXE_headwater"))
            .args(arguments.split(' '))
            .env("HEADWATER_BOOTSTRAP_SERVER", self.broker.bootstrap())
            .finish()
    }

    /// The document of a command that works.
    fn json(&self, arguments: &str) -> Value {
        let (code, document, errors) = self.failing(arguments);
        assert_eq!(code, 0, "{arguments}: {errors}");
        assert_eq!(errors, "", "{arguments}");
        document
    }

    /// Exit code, document and standard error of a command that may not work.
    fn failing(&self, arguments: &str) -> (i32, Value, String) {
        let output = self.headwater(&format!("{arguments} -o json"));
        let errors = String::from_utf8(output.stderr).unwrap();
        let document = serde_json::from_slice(&output.stdout).unwrap();
        (output.status.code().unwrap(), document, errors)
    }

    fn topics(&self) -> Vec<String> {
        names(&self.json("topic list")["topics"])
    }
}

fn names(list: &Value) -> Vec<String> {
    let name = |each: &Value| each["name"].as_str().unwrap().to_owned();
    list.as_array().unwrap().iter().map(name).collect()
}

#[tokio::test]
async fn topics_from_creation_to_deletion() {
    let cluster = Cluster::start().await;
    assert_eq!(cluster.topics(), [""; 0]);
    let made = cluster.json("topic create orders payments -p 3 --config retention.ms=60000");
    assert_eq!(names(&made["topics"]), ["orders", "payments"]);
    for topic in made["topics"].as_array().unwrap() {
        assert_eq!(topic["created"], true);
        assert_eq!(topic["partitions"], 3);
        assert_eq!(topic["replication_factor"], 1);
        assert_eq!(topic["id"].as_str().unwrap().len(), 22);
    }
    assert_eq!(cluster.topics(), ["orders", "payments"]);

    let described = cluster.json("topic describe orders --offsets");
    let topic = &described["topics"][0];
    assert_eq!(topic["id"], made["topics"][0]["id"]);
    assert_eq!(topic["configs"], json!({ "retention.ms": "60000" }));
    let partitions = topic["partitions"].as_array().unwrap();
    assert_eq!(partitions.len(), 3);
    for (index, partition) in partitions.iter().enumerate() {
        assert_eq!(partition["partition"], index);
        assert_eq!(partition["isr"], partition["replicas"]);
        assert_eq!(partition["leader"], partition["replicas"][0]);
        assert_eq!(partition["elr"], json!([]));
        assert_eq!(partition["offsets"], json!({ "earliest": 0, "latest": 0 }));
    }

    cluster.json("topic alter orders --partitions 5 --validate-only");
    assert_eq!(cluster.json("topic list")["topics"][0]["partitions"], 3);
    cluster.json("topic alter orders --partitions 5");
    assert_eq!(cluster.json("topic list")["topics"][0]["partitions"], 5);

    cluster.json("topic delete payments");
    let id = made["topics"][0]["id"].as_str().unwrap();
    let deleted = cluster.json(&format!("topic delete --id {id}"));
    assert_eq!(deleted["topics"][0]["id"], id);
    assert_eq!(cluster.topics(), [""; 0]);
    cluster.broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn what_the_broker_refuses_is_told_for_each_topic() {
    let cluster = Cluster::start().await;
    cluster.json("topic create taken");
    let (code, document, errors) = cluster.failing("topic create taken free");
    assert_eq!(code, 1);
    let by_name = |name: &str| {
        let topics = document["topics"].as_array().unwrap();
        topics.iter().find(|topic| topic["name"] == name).unwrap()
    };
    assert_eq!(by_name("free")["created"], true);
    assert_eq!(by_name("taken")["error"]["code"], "TOPIC_ALREADY_EXISTS");
    assert_eq!(by_name("taken")["error"]["retriable"], false);
    assert!(errors.contains("topic taken: ") && errors.contains("help: "), "{errors}");
    assert!(!errors.contains("topic free"), "{errors}");

    let again = cluster.json("topic create taken --if-not-exists");
    assert_eq!(again["topics"][0]["created"], false);
    for (arguments, error) in [
        ("topic create x --replication-factor 3", "INVALID_REPLICATION_FACTOR"),
        ("topic create bad/name", "INVALID_TOPIC_EXCEPTION"),
        ("topic create x --config retention.ms=soon", "INVALID_CONFIG"),
        ("topic create x --config no.such.config=1", "INVALID_CONFIG"),
        ("topic create x --assignment 77", "INVALID_REPLICA_ASSIGNMENT"),
        ("topic create x --assignment 77 --validate-only", "INVALID_REPLICA_ASSIGNMENT"),
        ("topic alter taken --partitions 1", "INVALID_PARTITIONS"),
        ("topic alter absent --partitions 1", "UNKNOWN_TOPIC_OR_PARTITION"),
        ("topic delete absent", "UNKNOWN_TOPIC_OR_PARTITION"),
        ("topic delete --id 8zxbTgHVSvyDmFSkvVTuAw", "UNKNOWN_TOPIC_ID"),
        ("topic describe absent", "UNKNOWN_TOPIC_OR_PARTITION"),
    ] {
        let (code, document, errors) = cluster.failing(arguments);
        assert_eq!(code, 1, "{arguments}: {errors}");
        assert_eq!(document["topics"][0]["error"]["code"], error, "{arguments}");
        assert!(errors.contains(error), "{arguments}: {errors}");
    }
    cluster.json("topic delete absent --if-exists");
    cluster.json("topic create x --validate-only");
    assert_eq!(cluster.topics(), ["free", "taken"]);
    cluster.broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn configs_of_topics_brokers_and_the_cluster() {
    let cluster = Cluster::start().await;
    cluster.json("topic create a");
    let brokers = cluster.json("cluster describe")["brokers"].clone();
    let id = brokers[0]["id"].as_i64().unwrap();

    let configs = |arguments: &str| {
        let document = cluster.json(&format!("config describe {arguments}"));
        let configs = document["resources"][0]["configs"].as_array().unwrap().clone();
        let pair = |config: Value| {
            let text = |field: &str| config[field].as_str().unwrap_or("null").to_owned();
            (text("name"), text("value"), text("source"))
        };
        configs.into_iter().map(pair).collect::<Vec<_>>()
    };
    let owned = |name: &str, value: &str, source: &str| {
        (name.to_owned(), value.to_owned(), source.to_owned())
    };

    cluster.json(
        "config alter --topic a --set max.message.bytes=2000 --append cleanup.policy=compact",
    );
    assert_eq!(
        configs("--topic a"),
        [
            owned("cleanup.policy", "delete,compact", "topic"),
            owned("max.message.bytes", "2000", "topic"),
        ]
    );
    cluster
        .json("config alter --topic a --subtract cleanup.policy=delete --delete max.message.bytes");
    assert_eq!(configs("--topic a"), [owned("cleanup.policy", "compact", "topic")]);
    cluster.json("config alter --topic a --set retention.ms=1 --validate-only");
    let default = owned("retention.ms", "604800000", "default");
    assert_eq!(configs("--topic a retention.ms"), [default]);
    let all = configs("--topic a --all");
    assert!(all.len() > 20, "{}", all.len());

    cluster.json("config alter --cluster --set log.retention.ms=77");
    assert_eq!(configs("--topic a retention.ms"), [owned("retention.ms", "77", "cluster")]);
    cluster.json(&format!("config alter --broker {id} --set log.retention.ms=78"));
    let described = cluster.json(&format!(
        "config describe --broker {id} log.retention.ms --synonyms --documentation"
    ));
    let config = &described["resources"][0]["configs"][0];
    assert_eq!((&config["value"], &config["source"]), (&json!("78"), &json!("broker")));
    assert_eq!(config["type"], "long");
    let sources: Vec<&Value> =
        config["synonyms"].as_array().unwrap().iter().map(|each| &each["source"]).collect();
    assert_eq!(sources.first(), Some(&&json!("broker")));
    assert!(sources.contains(&&json!("cluster")), "{sources:?}");
    assert!(!config["documentation"].as_str().unwrap().is_empty());

    let (code, document, errors) =
        cluster.failing("config alter --topic a --topic absent --set retention.ms=5");
    assert_eq!(code, 1, "{errors}");
    let altered: Vec<&Value> = document["resources"].as_array().unwrap().iter().collect();
    assert_eq!(altered[0]["altered"], true);
    assert_eq!(altered[1]["error"]["code"], "UNKNOWN_TOPIC_OR_PARTITION");
    let (code, _, errors) = cluster.failing("config describe --broker 4711");
    assert_eq!(code, 1);
    assert!(errors.contains("broker 4711 is not in the cluster"), "{errors}");
    let (code, _, errors) = cluster.failing("config describe --topic a no.such.config");
    assert_eq!(code, 1);
    assert!(errors.contains("no.such.config"), "{errors}");
    cluster.broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn the_cluster_and_its_log_folders() {
    let cluster = Cluster::start().await;
    cluster.json("topic create a -p 2");
    let described = cluster.json("cluster describe --fenced --log-dirs");
    assert_eq!(described["cluster_id"], cluster.broker.cluster_id());
    let broker = &described["brokers"][0];
    assert_eq!(described["controller"], broker["id"]);
    let address = format!("{}:{}", broker["host"].as_str().unwrap(), broker["port"]);
    assert_eq!(address, cluster.broker.bootstrap());
    assert_eq!(broker["fenced"], false);
    let folder = &broker["log_dirs"][0];
    assert_eq!(folder["path"], cluster.broker.log_dirs()[0].to_str().unwrap());
    assert!(folder["total_bytes"].as_i64().unwrap() >= folder["usable_bytes"].as_i64().unwrap());
    assert_eq!(folder["error"], Value::Null);
    let features = names(&described["features"]);
    assert!(features.contains(&"metadata.version".to_owned()), "{features:?}");
    cluster.broker.shutdown().await.unwrap();
}

/// Writes records to a topic's partition 0, a batch each; gives their time.
async fn write(cluster: &Cluster, topic: &str, values: &[&str]) -> i64 {
    // Records of another time would be deleted for their age, or refused.
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    let timestamp = i64::try_from(now.as_millis()).unwrap();
    let address = headwater_client::parse_bootstrap(&cluster.broker.bootstrap()).unwrap();
    let client = headwater_client::Client::new(headwater_client::ClientConfig::new(address));
    for value in values {
        let mut builder = BatchBuilder::new(BatchOptions::default());
        let header = RecordHeader { key: b"h", value: Some(b"\xff") };
        let record = NewRecord {
            timestamp,
            key: Some(b"k"),
            value: Some(value.as_bytes()),
            headers: &[header],
        };
        builder.push(record).unwrap();
        let data = PartitionProduceData {
            records: Some(builder.finish().unwrap().into_bytes().into()),
            ..Default::default()
        };
        let data = TopicProduceData {
            name: topic.into(),
            partition_data: vec![data],
            ..Default::default()
        };
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: 30_000,
            topic_data: vec![data],
            ..Default::default()
        };
        let place = Destination::Leader { topic: topic.to_owned(), partition: 0 };
        let connection = client.connection_to(&place).await.unwrap();
        let answer = connection.call(&request, 12, std::time::Duration::from_secs(60)).await;
        assert_eq!(answer.unwrap().responses[0].partition_responses[0].error_code, 0);
    }
    timestamp
}

#[tokio::test]
async fn records_are_read_from_anywhere_to_the_end() {
    let cluster = Cluster::start().await;
    cluster.json("topic create a empty");
    let written = write(&cluster, "a", &["one", "two", "three"]).await;
    let text = |arguments: &str| {
        let output = cluster.headwater(arguments);
        let errors = String::from_utf8(output.stderr).unwrap();
        assert_eq!((output.status.code(), errors.as_str()), (Some(0), ""), "{arguments}");
        String::from_utf8(output.stdout).unwrap()
    };
    assert_eq!(text("consume a empty --until-end"), "one\ntwo\nthree\n");
    assert_eq!(text("consume a -e --from -2"), "two\nthree\n");
    assert_eq!(text("consume a -e --from @1970-01-01T00:00:00.007 --count 1"), "one\n");
    assert_eq!(
        text(r"consume a -e --from 1 --format %t/%p@%o=%k:%s(%S)\n"),
        "a/0@1=k:two(3)\na/0@2=k:three(5)\n"
    );
    assert_eq!(text("consume a -e --from end"), "");
    assert_eq!(text("consume a -e --from 5000"), "", "the records there are all older");
    let record: Value = serde_json::from_str(&text("consume a --count 1 -o json")).unwrap();
    let expected = json!({
        "topic": "a", "partition": 0, "offset": 0, "timestamp": written,
        "key": "k", "value": "one", "headers": [["h", { "hex": "ff" }]],
    });
    assert_eq!(record, expected);
    let output = cluster.headwater("consume nothing -e");
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8(output.stderr).unwrap().contains("topic nothing"));
    let report = cluster.json("perf consume a --count 3");
    assert!(report["records_per_second"].as_f64().unwrap() < 1e12, "{report}");
    assert_eq!((&report["records"], &report["bytes"]), (&json!(3), &json!(14)));
    assert_eq!(cluster.json("perf end-to-end new --count 20")["records"], 20, "it makes its topic");
    cluster.broker.shutdown().await.unwrap();
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_member_of_a_group_commits_what_was_printed_and_no_more() {
    let cluster = Cluster::start().await;
    cluster.json("topic create a");
    write(&cluster, "a", &["one", "two", "three"]).await;
    let consume = |count: u32| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_headwater"));
        command
            .args(["consume", "a", "--group", "g", "--count", &count.to_string()])
            .env("HEADWATER_BOOTSTRAP_SERVER", cluster.broker.bootstrap());
        command
    };
    let full = std::fs::File::options().write(true).open("/dev/full").unwrap();
    assert!(!consume(3).stdout(full).start().wait().success(), "nobody got a record");
    assert_eq!(consume(2).finish().stdout, b"one\ntwo\n");
    assert_eq!(consume(1).finish().stdout, b"three\n");
    cluster.broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn people_get_tables() {
    let cluster = Cluster::start().await;
    cluster.json("topic create a -p 2 --config retention.ms=5");
    let text = |arguments: &str| {
        let output = cluster.headwater(arguments);
        assert_eq!(output.status.code(), Some(0), "{arguments}");
        String::from_utf8(output.stdout).unwrap()
    };
    let list = text("topic list");
    let words: Vec<Vec<&str>> =
        list.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(words[0], ["TOPIC", "PARTITIONS", "REPLICAS", "ID"]);
    assert_eq!(words[1][..3], ["a", "2", "1"]);
    let described = text("topic describe");
    assert!(described.starts_with("a\n  id "), "{described}");
    assert!(described.contains("configs  retention.ms=5\n"), "{described}");
    assert_eq!(described.lines().count(), 7, "{described}");
    assert!(text("config describe --topic a").contains("retention.ms  5      topic"));
    assert!(text("cluster describe").starts_with("cluster     "));
    cluster.broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_health_check_asks_one_node_and_an_order_for_another_node_is_refused() {
    use std::io::{Read, Write};
    let server = ServerConfig::embedded().set("metrics.listener", "127.0.0.1:0").build().unwrap();
    let mut options = BrokerOptions::from(server);
    options.temporary = true;
    let cluster = Cluster { broker: Broker::start(options).await.unwrap() };
    let metrics = cluster.broker.metrics_address().unwrap();
    cluster.json("topic create t --config cleanup.policy=compact");
    assert_eq!(cluster.json(&format!("node alive --metrics {metrics}"))["answer"], "ok");
    assert_eq!(cluster.json(&format!("node ready --metrics {metrics}"))["answer"], "ready");
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let line = format!("node ready --timeout 100ms --metrics {}", silent.local_addr().unwrap());
    assert_eq!(cluster.headwater(&line).status.code(), Some(1));

    let (mut stream, mut answer) = (std::net::TcpStream::connect(metrics).unwrap(), String::new());
    stream.set_read_timeout(Some(RUN_TIME_MAX)).unwrap();
    stream
        .write_all(
            b"POST /compact HTTP/1.1\r\nheadwater-node: other/1\r\ncontent-length: 1\r\n\r\nt",
        )
        .unwrap();
    stream.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 421"), "{answer}");
    cluster.broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_topic_is_compacted_when_somebody_asks_for_it() {
    let server = ServerConfig::embedded().set("metrics.listener", "127.0.0.1:0").build().unwrap();
    let mut options = BrokerOptions::from(server);
    options.temporary = true;
    let cluster = Cluster { broker: Broker::start(options).await.unwrap() };
    let metrics = cluster.broker.metrics_address().unwrap();
    cluster.json("topic create table --config cleanup.policy=compact");
    cluster.json("topic create stream");
    let asked = cluster.json(&format!("log compact table --metrics {metrics}"));
    assert_eq!(asked["topic"], "table");
    let told = &cluster.json("topic describe table")["topics"][0]["partitions"][0]["compaction"];
    assert_eq!((&told["dirty_ratio"], &told["uncleanable"]), (&json!(0.0), &json!(false)));
    let stream = &cluster.json("topic describe stream")["topics"][0]["partitions"][0];
    assert_eq!(stream.get("compaction"), None);
    for (topic, problem) in [("stream", "cleanup.policy"), ("absent", "no such topic")] {
        let output = cluster.headwater(&format!("log compact {topic} --metrics {metrics}"));
        assert_eq!(output.status.code(), Some(1));
        let errors = String::from_utf8(output.stderr).unwrap();
        assert!(errors.contains(problem), "{errors}");
    }
    let nobody = cluster.headwater("log compact table --metrics 127.0.0.1:1");
    assert_eq!(nobody.status.code(), Some(3));
    cluster.broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_groups_offsets_from_a_plan_to_their_deletion() {
    let cluster = Cluster::start().await;
    cluster.json("topic create orders -p 2");
    let plan = cluster.json("group reset-offsets billing --topic orders --to-latest");
    assert_eq!(plan["executed"], false);
    assert_eq!(cluster.json("group list")["groups"], json!([]), "a plan changes nothing");
    let done = cluster.json("group reset-offsets billing --topic orders:1 --to-offset 9 --execute");
    assert_eq!(done["partitions"][0]["new"], 0, "nothing is there yet");

    let group = &cluster.json("group describe")["groups"][0];
    assert_eq!((&group["group"], &group["state"]), (&json!("billing"), &json!("Empty")));
    assert_eq!((&group["lag"], &group["partitions"][0]["partition"]), (&json!(0), &json!(1)));
    assert_eq!(cluster.json("group list --state stable")["groups"], json!([]));

    let (code, report, errors) = cluster.failing("group delete-offsets billing --topic payments");
    assert_eq!((code, &report["partitions"]), (1, &json!([])), "{errors}");
    cluster.json("group delete-offsets billing --topic orders");
    cluster.json("group reset-offsets billing --topic orders --to-earliest --execute");
    assert_eq!(cluster.json("group delete billing")["groups"][0]["deleted"], true);
    let (code, report, _) = cluster.failing("group delete billing");
    assert_eq!(code, 1);
    assert_eq!(report["groups"][0]["error"]["code"], "GROUP_ID_NOT_FOUND");
}

#[tokio::test]
async fn offsets_of_a_group_that_does_not_exist_are_no_plan() {
    let cluster = Cluster::start().await;
    cluster.json("topic create a");
    write(&cluster, "a", &["one", "two"]).await;
    let (code, _, errors) = cluster.failing("group reset-offsets typo --topic a:7 --to-earliest");
    assert_eq!(code, 1, "{errors}");
    let nothing = cluster.headwater("group reset-offsets typo --all-topics --to-earliest");
    let errors = String::from_utf8(nothing.stderr).unwrap();
    assert!(errors.contains("group typo does not exist"), "{errors}");
    let plan = cluster.headwater("group reset-offsets typo --topic a --to-earliest");
    let plan = String::from_utf8(plan.stdout).unwrap();
    assert!(plan.ends_with("there is no group typo yet; --execute creates it\n"), "{plan}");
    cluster.broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_slip_in_a_configs_name_is_told() {
    let cluster = Cluster::start().await;
    cluster.json("topic create a");
    for arguments in [
        "topic create b --config retentoin.ms=5",
        "config alter --topic a --set retentoin.ms=5",
        "config describe --topic a retentoin.ms",
    ] {
        let output = cluster.headwater(arguments);
        let errors = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1), "{arguments}: {errors}");
        assert!(errors.contains("did you mean retention.ms?"), "{arguments}: {errors}");
    }
    cluster.broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_view_of_groups_goes_on_until_nobody_reads_it() {
    let cluster = Cluster::start().await;
    let mut watching = Command::new(env!("CARGO_BIN_EXE_headwater"))
        .args(["group", "describe", "--watch=10ms", "-o", "json"])
        .env("HEADWATER_BOOTSTRAP_SERVER", cluster.broker.bootstrap())
        .stdout(Stdio::piped())
        .start();
    let views = serde_json::Deserializer::from_reader(watching.stdout.take().unwrap());
    let views: Vec<Value> = views.into_iter().take(3).map(Result::unwrap).collect();
    assert_eq!(views, vec![json!({ "groups": [] }); 3]);
    assert!(watching.wait().success(), "its reader has gone");
}

#[tokio::test(flavor = "multi_thread")]
async fn lag_counts_no_markers_and_no_deleted_records() {
    let config = ServerConfig::embedded().assignment("metrics.listener=127.0.0.1:0").unwrap();
    let mut options = BrokerOptions::ephemeral().unwrap();
    options.server = config.build().unwrap();
    let cluster = Cluster { broker: Broker::start(options).await.unwrap() };
    cluster.json("topic create paid -p 1");
    let settings =
        [("bootstrap.servers", cluster.broker.bootstrap()), ("transactional.id", "t".into())];
    let mut producer = TransactionalProducer::from_properties(settings).await.unwrap();
    // The offsets 0 to 2 are committed, and 4 to 6 aborted. The markers are at 3 and 7.
    for commits in [true, false] {
        let open = producer.begin();
        for _ in 0..3 {
            open.send(Record::to("paid").value("v")).await.unwrap().await.unwrap();
        }
        if commits { open.commit().await.unwrap() } else { open.abort().await.unwrap() }
    }
    let row = || cluster.json("group describe g")["groups"][0]["partitions"][0].clone();
    let metric = |name: &str| {
        let mut stream = TcpStream::connect(cluster.broker.metrics_address().unwrap()).unwrap();
        stream.set_read_timeout(Some(RUN_TIME_MAX)).unwrap();
        stream
            .write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
            .unwrap();
        let page = std::io::read_to_string(stream).unwrap();
        let line = page.lines().find(|line| line.starts_with(&format!("{name}{{"))).unwrap();
        line.rsplit(' ').next().unwrap().parse::<i64>().unwrap()
    };
    cluster.json("group reset-offsets g --topic paid --to-offset 1 --execute");
    // The coordinator writes the last marker after it has answered.
    block_until(|| if row()["end"] != 8 { Err(format!("{}", row())) } else { Ok(()) });
    assert_eq!((&row()["lag"], &row()["lag_is_estimate"]), (&json!(2), &json!(false)));
    assert!(metric("kafka_consumergroup_lag") >= 2);
    cluster.json("group reset-offsets g --topic paid --to-offset 3 --execute");
    assert_eq!((&row()["lag"], metric("kafka_consumergroup_lag")), (&json!(0), 0));

    cluster.json("group reset-offsets g --topic paid --to-offset 1 --execute");
    assert_eq!(cluster.json("topic delete-records paid")["partitions"][0]["status"], "planned");
    assert_eq!((&row()["start"], &row()["out_of_range"]), (&json!(0), &json!(false)));
    cluster.json("topic delete-records paid --execute");
    assert_eq!((&row()["lag"], &row()["out_of_range"]), (&json!(0), &json!(true)));
    let table = String::from_utf8(cluster.headwater("group describe g").stdout).unwrap();
    assert!(table.contains("out of range in 1 partition"), "{table}");
    assert_eq!(metric("kafka_consumergroup_lag"), 0);
    assert_eq!(metric("headwater_consumergroup_offsets_out_of_range"), 1);

    for arguments in ["paid -p 1", "absent", "_schemas"] {
        let output = cluster.headwater(&format!("topic delete-records {arguments} --execute"));
        assert_eq!(output.status.code(), Some(1), "{arguments}");
    }
    cluster.json("topic create latest --config cleanup.policy=compact");
    let preview = cluster.headwater("topic delete-records latest");
    assert_eq!(preview.status.code(), Some(1));
    assert!(String::from_utf8(preview.stderr).unwrap().contains("latest is compacted"));
    cluster.json("topic create both --config cleanup.policy=compact,delete");
    assert_eq!(cluster.json("topic delete-records both")["partitions"], json!([]));
    drop(producer);
    cluster.broker.shutdown().await.unwrap();
}
