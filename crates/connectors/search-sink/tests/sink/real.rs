//! The sink against a real OpenSearch.

use crate::{records, rejected, start};
use headwater_client::http::Call;
use headwater_connector::testing::Server;
use headwater_connector::{Data, Json, json};
use headwater_formats::{Decimal, SchemaBuilder, Type, Value};
use std::time::Duration;

async fn get(url: &str, path: &str) -> Json {
    let url = format!("{url}/{path}");
    let call = Call { timeout: Duration::from_secs(60), ..Call::get(&url) };
    serde_json::from_slice(&call.send().await.unwrap().body).unwrap()
}

/// The documents by their ids.
async fn documents(url: &str, index: &str) -> Json {
    get(url, &format!("{index}/_refresh")).await;
    let found = get(url, &format!("{index}/_search")).await;
    let hits = found["hits"]["hits"].as_array().unwrap_or_else(|| panic!("{found}")).iter();
    hits.map(|hit| (hit["_id"].as_str().unwrap(), hit["_source"].clone())).collect()
}

#[tokio::test]
#[ignore = "needs OpenSearch"]
async fn documents_reach_a_real_opensearch() {
    let server = Server::start("opensearch", &[]);
    let url = &format!("http://127.0.0.1:{}", server.port());
    let name = |case: &str| format!("headwater-real-{case}");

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
    let mut task = start(url, "behavior.on.null.values=delete").await.unwrap();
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
    let mut task = start(url, "write.method=upsert behavior.on.null.values=delete").await.unwrap();
    assert_eq!(rejected(task.put(&all).await), [2, 5]);
    assert_eq!(documents(url, &name("upsert")).await, json!({"a": {"n": 1, "m": 2}}));

    // The schema gives the mapping, of an index and of a data stream.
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
            let mut task = start(url, &format!("key.ignore=true {pairs}")).await.unwrap();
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
    assert_eq!(rejected(start(url, pairs).await.unwrap().put(&all).await), [1]);
    assert_eq!(documents(url, &name("stream")).await["a"], json!({"t": 7, "@timestamp": 7}));

    // A data stream that is taken for an index fails the task, and makes no dead letters.
    let all = records(&name("stream"), &[("a", "{}")]);
    assert!(!start(url, "").await.unwrap().put(&all).await.unwrap_err().is_transient());
}
