//! Verification over HTTP, of a source whose database is in memory.
#![cfg(test)]

pub mod database;

use crate::support::*;
use database::{Database, NULL, PLACEHOLDER, remove, write};
use headwater_client::AdminClient;
use headwater_client::admin::{DeleteRecords, PartitionKey};
use headwater_client::internal::http::Call;
use headwater_connect::{Json, RunningWorker, json};
use headwater_harness::wait::until_equal;
use headwater_producer::{Producer, ProducerConfig, Record, TransactionalProducer};

const SOURCE: &str = "connector.class=Database topic.creation.default.partitions=3
    topic.creation.default.replication.factor=1";
/// Two such decimals round to the same floating-point number.
const LARGE: [&str; 2] = ["123456789012345678.01", "123456789012345678.02"];

async fn start_with_registry(
    registry: &headwater_registry::testing::TestRegistry,
    directory: &tempfile::TempDir,
    database: &Database,
) -> RunningWorker {
    let settings = format!(
        "bootstrap.servers={} schema.registry.url={} offset.storage.file.filename={}
        listeners=http://127.0.0.1:0 offset.flush.interval.ms=20 request.timeout.ms=60000",
        registry.bootstrap(),
        registry.url(),
        directory.path().join("offsets").display()
    );
    let config = headwater_connect::WorkerConfig::from_properties(properties(&settings)).unwrap();
    headwater_connect::Worker::new(config).with(database.clone()).start().await.unwrap()
}

/// The last line of the answer.
async fn verify(worker: &RunningWorker, name: &str, body: Json) -> Json {
    let (status, answer) = call(worker, &format!("POST /connectors/{name}/verify"), body).await;
    assert_eq!(status, 200, "{answer}");
    let last = answer.as_str().map(|lines| lines.lines().last().unwrap());
    last.map_or(answer.clone(), |line| serde_json::from_str(line).unwrap())
}

/// The verdict and the count of equal keys for the topic of the table `a`, and then each named key.
async fn summary(worker: &RunningWorker, name: &str) -> String {
    let answer = verify(worker, name, json!({"tables": ["a"]})).await;
    assert!(!answer.to_string().contains("secret"), "{answer}");
    let topic = &answer["report"]["topics"][0];
    let keys = topic["keys"].as_array().unwrap_or_else(|| panic!("{answer}")).iter();
    let keys = keys.map(|it| {
        let detail = it["fields"].get(0).or(it.get("reason")).and_then(Json::as_str);
        format!("; {} {} {}", it["key"], it["problem"], detail.unwrap_or_default())
    });
    let keys = keys.map(|it| it.trim_end().to_owned());
    format!("{} {}{}", topic["verdict"], topic["equal"], String::from_iter(keys))
        .replace(['"', '\\'], "")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn differences_are_named_with_each_converter_while_rows_change() {
    let registry = headwater_registry::testing::start().await.unwrap();
    let directory = tempfile::tempdir().unwrap();
    let database = Database::default();
    let worker = start_with_registry(&registry, &directory, &database).await;
    {
        let mut state = database.0.lock();
        (10..20).for_each(|id| state.apply(write("a", id, "truncated", "1.00")));
        state.apply(remove("a", "t", 0));
        (1..=7).for_each(|id| state.apply(write("a", id, "secret", LARGE[0])));
        state.apply(remove("a", "d", 7));
        state.log.push(write("a", 1, PLACEHOLDER, LARGE[0]));
        state.during_scan = vec![write("a", 6, "x", "1.00"), write("a", 6, "y", "2.00")];
    }
    let formats = [
        ("json", "Json"),
        (
            "bare",
            "Json value.converter.schemas.enable=false value.converter.decimal.format=NUMERIC",
        ),
        ("avro", "Avro"),
        ("protobuf", "Protobuf"),
        ("schema", "JsonSchema"),
    ];
    for (name, format) in formats {
        let key = format.split(' ').next().unwrap();
        put(&worker, name, &format!("{SOURCE} key.converter={key} value.converter={format}")).await;
        assert_eq!(summary(&worker, name).await, "equal 6", "{name}");
    }
    {
        let mut state = database.0.lock();
        state.lose(&write("a", 2, "secret", LARGE[1]));
        state.lose(&remove("a", "d", 3));
        state.lose(&write("a", 7, "secret", "1.00"));
    }
    for (name, _) in formats {
        let expected = "different 4; {id:2} different price; {id:3} extra; {id:7} missing";
        assert_eq!(summary(&worker, name).await, expected, "{name}");
    }

    // The scan now has a schema and a topic that the connector has never written.
    let url = format!("{}/schemas", registry.url());
    let admin =
        AdminClient::from_properties([("bootstrap.servers", registry.bootstrap())]).unwrap();
    let known = async || {
        let schemas = Call { timeout: PATIENCE, ..Call::get(&url) }.send().await.unwrap();
        assert_eq!(schemas.status, 200);
        (schemas.body, admin.list_topics().await.unwrap().len())
    };
    let before = known().await;
    database.0.lock().has_new_column = true;
    database.0.lock().lose(&write("b", 1, "x", "1.00"));
    let topics = verify(&worker, "avro", Json::Null).await["report"]["topics"].take();
    let counts = [&topics[0]["different"], &topics[0]["not_judged"], &topics[1]["missing"]];
    assert_eq!(counts, [1, 4, 1], "{topics}");
    assert_eq!(known().await, before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replaced_null_is_a_difference() {
    let registry = headwater_registry::testing::start().await.unwrap();
    let directory = tempfile::tempdir().unwrap();
    let database = Database::default();
    for (id, text) in [(1, NULL), (2, "none"), (3, "")] {
        database.0.lock().apply(write("a", id, text, "1.00"));
    }
    let worker = start_with_registry(&registry, &directory, &database).await;
    let unwrap = "transforms=u transforms.u.type=ExtractNewRecordState
        transforms.u.delete.tombstone.handling.mode=rewrite";
    let cases = [
        ("value.converter=Json", "value.converter.replace.null.with.default=true"),
        ("value.converter=Avro", "value.converter.ignore.default.for.nullables=false"),
        ("value.converter=JsonSchema", "value.converter.ignore.default.for.nullables=false"),
        ("value.converter=Protobuf", "value.converter.optional.for.nullables=false"),
        (unwrap, "transforms.u.replace.null.with.default=true"),
    ];
    for (index, (usual, replaces)) in cases.into_iter().enumerate() {
        let (kept, replaced) = (format!("kept{index}"), format!("replaced{index}"));
        put(&worker, &kept, &format!("{SOURCE} {usual}")).await;
        put(&worker, &replaced, &format!("{SOURCE} {usual} {replaces}")).await;
        assert_eq!(summary(&worker, &kept).await, "equal 3", "{usual}");
        assert_eq!(
            summary(&worker, &replaced).await,
            "different 2; {id:1} different text",
            "{usual}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transforms_are_applied_or_named() {
    let (broker, database) = (broker(), Database::default());
    let worker = worker(&broker, "").with(database.clone()).start().await.unwrap();
    {
        let mut state = database.0.lock();
        (1..=3).for_each(|id| state.apply(write("a", id, "secret", "1.00")));
        state.apply(write("b", 4, "x", "1.00"));
        state.apply(remove("a", "d", 3));
        state.lose(&write("a", 2, "other secret", "2.00"));
    }
    let chain = r"transforms=merge,unwrap,mask transforms.merge.type=RegexRouter
        transforms.merge.regex=c\.[ab] transforms.merge.replacement=all
        transforms.unwrap.type=ExtractNewRecordState transforms.unwrap.add.fields=op,ts_ns
        transforms.unwrap.delete.tombstone.handling.mode=rewrite
        transforms.mask.type=MaskField$Value transforms.mask.fields=text";
    put(&worker, "c", &format!("{SOURCE} {chain}")).await;
    assert_eq!(summary(&worker, "c").await, "different 2; {id:2} different price");

    // The tables share a topic, and a truncation applies only to its own table.
    database.0.lock().apply(remove("b", "t", 0));
    let chain = r"transforms=m transforms.m.type=RegexRouter transforms.m.regex=d\.[ab] transforms.m.replacement=d";
    put(&worker, "d", &format!("{SOURCE} {chain}")).await;
    assert_eq!(summary(&worker, "d").await, "different 1; {id:2} different price");

    // After a topic has gained partitions, a tombstone may go to another one than its row.
    let chain = "transforms=u transforms.u.type=ExtractNewRecordState key.converter=Json
        key.converter.schemas.enable=false value.converter=Json value.converter.schemas.enable=false";
    put(&worker, "u", &format!("{SOURCE} {chain}")).await;
    assert_eq!(summary(&worker, "u").await, "different 1; {id:2} different price");
    let producer = Producer::new(ProducerConfig::new(broker.bootstrap())).unwrap();
    let key = r#"{"id":9}"#;
    for (partition, value) in [(0, Some(key.as_bytes())), (1, None)] {
        let record = Record { partition: Some(partition), value, ..Record::to("u.a").key(key) };
        producer.send(record).await.unwrap().await.unwrap();
    }
    assert_eq!(summary(&worker, "u").await, "different 1; {id:2} different price");

    put(&worker, "e", &format!("{SOURCE} transforms=f transforms.f.type=Flatten$Value")).await;
    let report = verify(&worker, "e", Json::Null).await["report"].take();
    assert_eq!(report["verdict"], "not_judged");
    assert!(report["topics"][0]["reasons"].to_string().contains("the transform f"), "{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn doubts_and_limits_are_reported() {
    let (broker, database) = (broker(), Database::default());
    let worker = worker(&broker, "").with(database.clone()).with(Probe::default());
    let worker = worker.start().await.unwrap();
    for change in
        [write("a", 1, "x", "1.00"), write("a", 2, "x", "1.00"), write("keyless", 1, "x", "1.00")]
    {
        database.0.lock().apply(change);
    }
    put(
        &worker,
        "c",
        "connector.class=Database key.converter=Json key.converter.schemas.enable=false",
    )
    .await;
    let report = verify(&worker, "c", Json::Null).await["report"].take();
    let verdicts = [0, 1, 2].map(|it| &report["topics"][it]["verdict"]);
    assert_eq!(verdicts, ["equal", "equal", "not_judged"], "{report}");

    let config = ProducerConfig::new(broker.bootstrap());
    let mut producer = TransactionalProducer::new(config, "other").await.unwrap();
    let transaction = producer.begin();
    transaction.send(Record::to("c.a").key(r#"{"id":1}"#)).await.unwrap().await.unwrap();
    let open = verify(&worker, "c", json!({"wait_ms": 300})).await.to_string();
    assert!(open.contains("open transaction") && !open.contains(r#":"equal""#), "{open}");
    transaction.abort().await.unwrap();
    assert_eq!(summary(&worker, "c").await, "equal 2");

    let admin = AdminClient::from_properties([("bootstrap.servers", broker.bootstrap())]).unwrap();
    let before = [(PartitionKey::new("c.a", 0), Some(headwater_types::EndOffset(1)))].into();
    let deleted = admin.delete_records(DeleteRecords { before, ..Default::default() }).await;
    assert!(deleted.values().all(Result::is_ok));
    let expired = summary(&worker, "c").await;
    assert!(
        expired.starts_with("not_judged 1; {id:1}") && expired.ends_with("expired"),
        "{expired}"
    );

    ask(&worker, "PUT /connectors/c/pause").await;
    until_states(&worker, "c", "PAUSED PAUSED").await;
    database.0.lock().apply(write("a", 2, "y", "1.00"));
    let behind = verify(&worker, "c", json!({"wait_ms": 0})).await;
    assert!(behind.to_string().contains("did not catch up"), "{behind}");

    // Two callers wait for the paused connector, and then go away.
    let url = format!("{}/connectors/c/verify", worker.url());
    let open = || Call { timeout: PATIENCE, ..Call::post(&url) }.open();
    let callers = [open().await.unwrap(), open().await.unwrap()];
    let status = async || call(&worker, "POST /connectors/c/verify", json!({"wait_ms": 0})).await.0;
    assert_eq!(status().await, 429);
    drop(callers);
    until_equal(200, status).await;

    let unknown = verify(&worker, "c", json!({"tables": ["z"]})).await;
    assert_eq!(unknown["error"], "the connector captures no table z");
    put(&worker, "p", "connector.class=Probe").await;
    assert!(
        verify(&worker, "p", Json::Null).await["error"].as_str().unwrap().contains("not support")
    );
    assert_eq!(call(&worker, "POST /connectors/none/verify", Json::Null).await.0, 404);
    assert_eq!(call(&worker, "POST /connectors/c/verify", json!({"table": 1})).await.0, 400);
}
