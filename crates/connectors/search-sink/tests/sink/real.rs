//! The sink against a real OpenSearch and a real Elasticsearch. Each starts once, because that is costly.

use crate::{records, rejected, start_before};
use headwater_client::internal::http::Call;
use headwater_connector::testing::Server;
use headwater_connector::{Data, Json, SinkTask, json};
use headwater_formats::{Decimal, Logical, SchemaBuilder, Type, Value};
use std::time::Duration;

/// OpenSearch ignores it.
const LOGIN: &str = "connection.username=connect connection.password=connect-secret";
const AIVEN: &str = "connector.class=io.aiven.kafka.connect.opensearch.OpensearchSinkConnector";

#[tokio::test]
#[ignore = "needs OpenSearch"]
async fn documents_reach_a_real_opensearch() {
    let server = Server::start("opensearch", &[]);
    let url = &format!("http://127.0.0.1:{}", server.port());
    check_indices(url).await;
    the_schema_gives_the_mapping_of_a_data_stream(url).await;
    a_data_stream_tells_a_replay_from_another_event(url).await;
    let stream = format!("{AIVEN} data.stream.enabled=true");
    a_recreated_topic_keeps_the_documents_of_its_offsets(url, "kept-events", &stream).await;
    an_ingest_pipeline_rejects_one_document(url).await;
}

/// This build of Elasticsearch has no data streams and no ingest processors.
#[tokio::test]
#[ignore = "needs Elasticsearch"]
async fn documents_reach_a_real_elasticsearch() {
    let server = Server::start("elasticsearch", &[]);
    let url = &format!("http://127.0.0.1:{}", server.port());
    check_indices(url).await;
    let wrong = crate::start(url, "connection.username=connect connection.password=wrong").await;
    assert!(wrong.err().unwrap().to_string().contains("check connection.username"));
}

async fn check_indices(url: &str) {
    inserts_and_upserts_keep_the_last_value(url).await;
    a_replay_is_no_conflict_but_a_recreated_topic_is(url).await;
    a_recreated_topic_keeps_the_documents_of_its_offsets(url, "kept", "").await;
    routing_finds_the_stored_document(url).await;
    dates_keep_their_day(url).await;
    a_topic_goes_to_its_existing_alias(url).await;
}

async fn start(url: &str, pairs: &str) -> Box<dyn SinkTask> {
    start_before(1000, url, &format!("{LOGIN} {pairs}")).await.0
}

async fn call(method: &str, url: &str, path: &str, body: &str) -> Json {
    let url = format!("{url}/{path}");
    let login = "Basic Y29ubmVjdDpjb25uZWN0LXNlY3JldA==";
    let headers =
        vec![("authorization", login.into()), ("content-type", "application/json".into())];
    let timeout = Duration::from_secs(120);
    let call = Call { method, headers, body: body.into(), timeout, ..Call::get(&url) };
    let answer = call.send().await.unwrap();
    let body = serde_json::from_slice(&answer.body).unwrap();
    assert!(answer.status < 300, "{method} {path}: {body}");
    body
}

async fn get(url: &str, path: &str) -> Json {
    call("GET", url, path, "").await
}

async fn put(url: &str, path: &str, body: Json) {
    call("PUT", url, path, &body.to_string()).await;
}

fn name(case: &str) -> String {
    format!("headwater-real-{case}")
}

/// The documents by their ids.
async fn documents(url: &str, index: &str) -> Json {
    get(url, &format!("{index}/_refresh")).await;
    let found = get(url, &format!("{index}/_search")).await;
    let hits = found["hits"]["hits"].as_array().unwrap_or_else(|| panic!("{found}")).iter();
    hits.map(|hit| (hit["_id"].as_str().unwrap(), hit["_source"].clone())).collect()
}

async fn inserts_and_upserts_keep_the_last_value(url: &str) {
    // A repeat changes nothing, and a mapping error costs one document.
    let odd = "a/\"b\"\n?é";
    let all = records(
        &name("Insert.%é"),
        &[
            ("gone", "null"),
            (odd, r#"{"n":1}"#),
            ("b", r#"{"n":2}"#),
            ("c", r#"{"n":"x"}"#),
            (odd, r#"{"n":3}"#),
            ("b", "null"),
        ],
    );
    let mut task = start(url, "behavior.on.null.values=delete").await;
    assert_eq!(rejected(task.put(&all).await), [3]);
    assert!(rejected(task.put(&all[..3]).await).is_empty());
    assert_eq!(documents(url, &name("insert.%25%C3%A9")).await, json!({odd: {"n": 3}}));

    // An upsert merges, and a doubled field costs one document.
    let all = records(
        &name("upsert"),
        &[
            ("a", r#"{"n":1}"#),
            ("b", "{}"),
            ("c", r#"{"n":"x"}"#),
            ("a", r#"{"m":2}"#),
            ("b", "null"),
            ("d", "{}"),
        ],
    );
    let mut all = all;
    all[5].value =
        Data::schemaless(Value::Map(vec![("n".into(), 1.into()), ("n".into(), 2.into())]));
    let mut task = start(url, "write.method=upsert behavior.on.null.values=delete").await;
    assert_eq!(rejected(task.put(&all).await), [2, 5]);
    assert_eq!(documents(url, &name("upsert")).await, json!({"a": {"n": 1, "m": 2}}));
}

async fn the_schema_gives_the_mapping_of_a_data_stream(url: &str) {
    let schema = SchemaBuilder::new(Type::Struct)
        .field("price", SchemaBuilder::decimal(2).build().unwrap())
        .field("at", SchemaBuilder::timestamp().build().unwrap());
    let value = Value::Struct(vec![Decimal::new(150, 2).unwrap().into(), Value::Timestamp(5)]);
    let typed = Data::new(schema.build().unwrap(), value);
    for (case, pairs, expected) in [
        ("mapped", "", json!({"price": 1.5, "at": 5})),
        (
            "stream",
            "data.stream.enabled=true",
            json!({"price": 1.5, "at": 5, "@timestamp": 1_700_000_000_000_i64}),
        ),
        (
            "timed",
            "data.stream.enabled=true data.stream.timestamp.field=at",
            json!({"price": 1.5, "at": 5}),
        ),
    ] {
        let index = name(case);
        let mut all = records(&index, &[("", "{}")]);
        all[0].value = typed.clone();
        for _ in 0..2 {
            let mut task = start(url, &format!("key.ignore=true {pairs}")).await;
            assert!(rejected(task.put(&all).await).is_empty(), "{case}");
        }
        assert_eq!(documents(url, &index).await, json!({format!("{index}+0+0"): expected}));
        let mappings = get(url, &format!("{index}/_mapping")).await;
        let fields =
            &mappings.as_object().unwrap().values().next().unwrap()["mappings"]["properties"];
        assert_eq!([&fields["price"]["type"], &fields["at"]["type"]], ["double", "date"], "{case}");
    }

    // Confluent's form of the name reaches the same data stream.
    let pairs = "data.stream.type=headwater data.stream.dataset=real data.stream.timestamp.field=t";
    let all = records("stream", &[("a", r#"{"t":7}"#), ("b", "{}")]);
    assert_eq!(rejected(start(url, pairs).await.put(&all).await), [1]);
    assert_eq!(documents(url, &name("stream")).await["a"], json!({"t": 7, "@timestamp": 7}));

    // A data stream that is taken for an index fails the task, and makes no dead letters.
    let all = records(&name("stream"), &[("a", "{}")]);
    assert!(!start(url, "").await.put(&all).await.unwrap_err().is_transient());
}

async fn a_replay_is_no_conflict_but_a_recreated_topic_is(url: &str) {
    let (old, new) = (r#"{"n":1}"#, r#"{"n":2}"#);
    let first = records("versions", &["a", "b", "a", "c", "d"].map(|key| (key, old)));
    let aiven = format!("{LOGIN} {AIVEN}");
    for replayed in [None, Some(json!(1))] {
        let (mut task, context) = start_before(5, url, &aiven).await;
        assert!(rejected(task.put(&first).await).is_empty());
        assert_eq!(context.progress.all().remove("replayed_records"), replayed);
    }

    // The version of d is beyond the new end, and that of a is now the offset of x. The version of b is its offset.
    let second = records("versions", &["a", "b", "x", "d"].map(|key| (key, new)));
    assert_eq!(rejected(start_before(4, url, &aiven).await.0.put(&second).await), [0, 3]);
    assert_eq!(documents(url, "versions").await["b"], json!({"n": 2}));
    let (mut task, _) = start_before(4, url, &aiven).await;
    assert!(rejected(task.put(&second[..2]).await).is_empty());
    let error = task.put(&second[2..]).await.unwrap_err();
    assert!(
        !error.is_transient() && error.to_string().contains("offset 0 in versions-0"),
        "{error}"
    );

    let (mut task, context) = start_before(4, url, LOGIN).await;
    assert!(rejected(task.put(&second).await).is_empty());
    let facts = context.progress.all();
    assert_eq!([&facts["version_conflicts"], &facts["dropped"]], [2, 2]);
    assert!(facts["warning"].as_str().unwrap().contains("use a new index"));
}

async fn a_recreated_topic_keeps_the_documents_of_its_offsets(url: &str, topic: &str, pairs: &str) {
    let old = records(topic, &[("", r#"{"n":1}"#)]);
    let mut new = records(topic, &[("", r#"{"n":2}"#), ("", r#"{"n":3}"#)]);
    new.iter_mut().for_each(|it| it.timestamp = Some(1_700_000_000_001));
    let pairs = format!("key.ignore=true {pairs}");
    for all in [&old, &old, &new, &new] {
        assert!(rejected(start(url, &pairs).await.put(all).await).is_empty());
    }
    let found = documents(url, topic).await;
    let found =
        found.as_object().unwrap().iter().map(|(id, it)| (&id[topic.len()..], it["n"].clone()));
    assert_eq!(Json::from_iter(found), json!({"+0+0": 1, "+0+0+1700000000001": 2, "+0+1": 3}));
    if !pairs.contains("stream") {
        // An edit raises the version, and a replay still knows its document.
        let edit = json!({"doc": {"n": 4}}).to_string();
        call("POST", url, &format!("{topic}/_update/{topic}%2B0%2B0"), &edit).await;
        assert!(rejected(start(url, &pairs).await.put(&old).await).is_empty());
        assert_eq!(documents(url, topic).await.as_object().unwrap().len(), 3);
    }
}

async fn routing_finds_the_stored_document(url: &str) {
    put(url, "routed", json!({"settings": {"number_of_shards": 4}})).await;
    let keys = ["1", "2", "3", "4", "5", "6", "7", "8"];
    for key in keys {
        put(url, &format!("routed/_doc/{key}?routing=t"), json!({"old": true})).await;
    }
    let mut all = Vec::from(keys.map(|key| (key, r#"{"a":{"tenant":"t"}}"#)));
    all.push(("9", "{}"));
    let pairs = "write.method=upsert routing.type=value routing.type.record.value.path=/a/tenant";
    assert_eq!(rejected(start(url, pairs).await.put(&records("routed", &all)).await), [8]);
    let expected = keys.map(|key| (key, json!({"old": true, "a": {"tenant": "t"}})));
    assert_eq!(documents(url, "routed").await, Json::from_iter(expected));
    assert_eq!(get(url, "routed/_count").await["count"], 8);

    let mut task = start(url, "routing.type=key key.ignore=true").await;
    assert!(rejected(task.put(&records("routed", &[("k", "{}")])).await).is_empty());
    assert_eq!(get(url, "routed/_doc/routed%2B0%2B0?routing=k").await["_routing"], "k");
}

async fn dates_keep_their_day(url: &str) {
    let micros = SchemaBuilder::new(Type::Int64).parameter(Logical::AVRO_TIME, "timestamp-micros");
    let debezium = SchemaBuilder::new(Type::Int32).name("io.debezium.time.Date");
    let schema = SchemaBuilder::new(Type::Struct)
        .field("day", SchemaBuilder::date().build().unwrap())
        .field("at", micros.build().unwrap())
        .field("born", debezium.build().unwrap());
    let values = vec![Value::Date(19782), Value::Int64(1_709_209_801_000_001), Value::Int32(19782)];
    let data = Data::new(schema.build().unwrap(), Value::Struct(values));
    let (day, at) = ("2024-02-29", "2024-02-29T12:30:01.000001Z");
    let (date, long) = (json!({"type": "date"}), json!({"type": "long"}));
    for (index, pairs, own, expected) in [
        ("days", "", Json::Null, json!({"day": day, "at": at, "born": 19782})),
        (
            "days-own",
            "schema.ignore=true",
            json!({"day": date, "born": date, "at": date}),
            json!({"day": day, "at": at, "born": day}),
        ),
        // Release 0.1.1 has mapped microseconds as numbers.
        (
            "days-old",
            "",
            json!({"day": date, "at": long}),
            json!({"day": day, "at": 1_709_209_801_000_001_i64, "born": 19782}),
        ),
    ] {
        if !own.is_null() {
            put(url, index, json!({"mappings": {"properties": own}})).await;
        }
        let mut all = records(index, &[("1", "{}")]);
        all[0].value = data.clone();
        assert!(rejected(start(url, pairs).await.put(&all).await).is_empty());
        assert_eq!(documents(url, index).await["1"], expected);
        let found = get(url, &format!("{index}/_search?docvalue_fields=day")).await;
        assert_eq!(found["hits"]["hits"][0]["fields"]["day"][0], "2024-02-29T00:00:00.000Z");
    }
    assert_eq!(get(url, "days/_mapping").await["days"]["mappings"]["properties"]["at"], date);
}

async fn a_topic_goes_to_its_existing_alias(url: &str) {
    put(url, "behind", json!({"aliases": {"front": {}}})).await;
    let pairs =
        "external.resource.usage=ALIAS_INDEX topic.to.external.resource.mapping=t:front,u:absent";
    let mut task = start(url, pairs).await;
    assert!(rejected(task.put(&records("t", &[("a", "{}")])).await).is_empty());
    assert_eq!(documents(url, "behind").await, json!({"a": {}}));
    for (topic, expected) in [("u", "absent does not exist"), ("v", "v has no index")] {
        let error = task.put(&records(topic, &[("a", "{}")])).await.unwrap_err();
        assert!(!error.is_transient() && error.to_string().contains(expected), "{error}");
    }
}

async fn a_data_stream_tells_a_replay_from_another_event(url: &str) {
    let all = records("events", &[("a", r#"{"n":0}"#), ("a", r#"{"n":1}"#), ("b", "{}")]);
    for (pairs, expected) in [
        ("", &[1][..]),
        ("", &[1]),
        ("behavior.on.version.conflict=report", &[1]),
        ("behavior.on.version.conflict=ignore", &[]),
    ] {
        let mut task = start(url, &format!("{AIVEN} data.stream.enabled=true {pairs}")).await;
        assert_eq!(rejected(task.put(&all).await), expected, "{pairs}");
    }
}

async fn an_ingest_pipeline_rejects_one_document(url: &str) {
    let processors = json!([{"fail": {"if": "ctx.n == 1", "message": "no ones"}}]);
    put(url, "_ingest/pipeline/strict", json!({"processors": processors})).await;
    put(url, "piped", json!({"settings": {"default_pipeline": "strict"}})).await;
    let all = records("piped", &[("a", r#"{"n":1}"#), ("b", r#"{"n":2}"#)]);
    assert_eq!(rejected(start(url, "").await.put(&all).await), [0]);
    assert_eq!(documents(url, "piped").await, json!({"b": {"n": 2}}));
}
