//! The proxy takes the right schema: by context and subject, with its rules, and while the registry is down.

use crate::support::*;
use headwater_broker::testing::TestBroker;
use headwater_harness::wait::until;
use headwater_registry_client::{Definition, Deletion, RegistryClient, SchemaType};
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// An Avro record whose fields are numbers.
fn record(name: &str, fields: &[&str]) -> Definition {
    let fields: Vec<_> = fields.iter().map(|field| (*field, json!("int"))).collect();
    Definition::new(SchemaType::Avro, avro_record(name, &fields))
}

fn client(site: &Site) -> RegistryClient {
    RegistryClient::new(&site.registry.as_ref().unwrap().url()).unwrap()
}

async fn produce_by_id(site: &Site, topic: &str, id: i32, value: Value) -> (u16, Value) {
    let body = json!({"value_schema_id": id, "records": [{"value": value}]});
    site.produce(&format!("/topics/{topic}/partitions/0"), "avro", body).await
}

/// Produces one value to `t-0` with version 3, and gives its report.
async fn produce(site: &Site, value: Value) -> Value {
    let body = json!({"partition_id": 0, "value": value}).to_string();
    site.lines("POST", "~/topics/t/records", &body).await.remove(0)
}

#[tokio::test]
async fn an_id_counts_in_the_context_of_its_subject() {
    let site = Site::start(&[]).await;
    let (registry, value) = (client(&site), json!({"credit": 1, "debit": 2}));
    // Both schemas get the id 1. The bytes have it, and then the two numbers.
    for (topic, subject, fields, bytes) in [
        ("ledger", "ledger-value", ["debit", "credit"], "AAAAAAEEAg=="),
        ("pay", ":.eu:pay-value", ["credit", "debit"], "AAAAAAECBA=="),
    ] {
        assert_eq!(registry.register(subject, &record("Pay", &fields)).await.unwrap(), 1);
        site.create(topic, 1).await;
        assert_eq!(produce_by_id(&site, topic, 1, value.clone()).await.0, 200);
        let path = format!("~/topics/{topic}/records");
        let stored = site.lines("GET", &format!("{path}?value_format=binary"), "").await;
        assert_eq!(stored[0]["value"]["data"], bytes);
        assert_eq!(site.lines("GET", &path, "").await[0]["value"]["data"], value);
        let instance = site.assigned(json!({"format": "avro"}), topic).await;
        assert_eq!(site.fetch(&instance, "", 1).await[0]["value"], value);
    }
    for mut choice in [json!({}), json!({"schema_id": 1}), json!({"schema_version": 1})] {
        (choice["subject"], choice["data"]) = (json!(":.eu:pay-value"), value.clone());
        assert_eq!(produce(&site, choice).await["error_code"], 200);
    }
    let stored = site.lines("GET", "~/topics/t/records?value_format=binary", "").await;
    assert_eq!(column(&stored, "/value/data"), Value::from(vec!["AAAAAAECBA=="; 3]));
}

#[tokio::test]
async fn an_id_must_not_bypass_the_compatibility_check() {
    let site = Site::start(&[]).await;
    let registry = client(&site);
    let register = async |subject: &str, name: &str| {
        registry.register(subject, &record(name, &["a"])).await.unwrap()
    };
    let deleted = register("t-value", "Old").await;
    registry.delete_subject("t-value", Deletion::Soft).await.unwrap();
    let (own, foreign) =
        (register("t-value", "Order").await, register("users-value", "User").await);
    let named = [register("Refund", "Refund").await, register("t-Return", "Return").await];
    for id in [own, deleted, named[0], named[1]] {
        assert_eq!(produce_by_id(&site, "t", id, json!({"a": 1})).await.0, 200, "{id}");
    }
    assert_eq!(code(produce_by_id(&site, "t", foreign, json!({"a": 1})).await), 42207);
    let report = produce(&site, json!({"schema_id": foreign, "data": {"a": 1}})).await;
    assert_eq!(report["error_code"], 400, "{report}");
    let text = record("Order", &["a", "b"]).schema;
    let incompatible = json!({"value_schema": text, "records": [{"value": {"a": 1, "b": 2}}]});
    assert_eq!(code(site.produce("/topics/t", "avro", incompatible).await), 42207);

    // A topic without a subject has no check.
    site.create("free", 1).await;
    assert_eq!(produce_by_id(&site, "free", foreign, json!({"a": 1})).await.0, 200);
}

#[tokio::test]
async fn a_field_that_must_be_encrypted_is_not_written() {
    let site = Site::start(&[]).await;
    let field = json!({"name": "card", "type": "string", "confluent:tags": ["PII"]});
    let text = json!({"type": "record", "name": "Payment", "fields": [field]}).to_string();
    let mut schema = Definition::new(SchemaType::Avro, &text);
    let rule = json!({"name": "hide", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT", "tags": ["PII"]});
    schema.rule_set = Some(json!({"domainRules": [rule]}));
    let id = client(&site).register("t-value", &schema).await.unwrap();
    let data = json!({"card": "4111"});
    assert_eq!(code(produce_by_id(&site, "t", id, data.clone()).await), 422);
    for value in [json!({"data": data}), json!({"type": "AVRO", "schema": text, "data": data})] {
        let report = produce(&site, value).await;
        assert!(report["message"].as_str().unwrap().contains("requires encryption"), "{report}");
    }
    let untagged = text.replace("confluent:tags", "other");
    let body = json!({"value_schema": untagged, "records": [{"value": data}]});
    assert_eq!(code(site.produce("/topics/t", "avro", body).await), 422);
    let versions =
        client(&site).versions("t-value", headwater_registry_client::Deleted::Included).await;
    assert_eq!(versions.unwrap(), [1]);
    assert!(site.lines("GET", "~/topics/t/records", "").await.is_empty());
}

#[tokio::test]
async fn a_new_field_of_the_latest_schema_counts_at_once() {
    let site = Site::start(&[]).await;
    let registry = client(&site);
    registry.register("t-value", &record("Order", &["a"])).await.unwrap();
    assert_eq!(produce(&site, json!({"data": {"a": 1}})).await["value"]["schema_version"], 1);
    let fields = json!([{"name": "a", "type": "int"}, {"name": "b", "type": "int", "default": 0}]);
    let wider = json!({"type": "record", "name": "Order", "fields": fields}).to_string();
    registry.register("t-value", &Definition::new(SchemaType::Avro, wider)).await.unwrap();
    let report = produce(&site, json!({"data": {"a": 1, "b": 2}})).await;
    assert_eq!(report["value"]["schema_version"], 2);

    // The proxy asks again a moment later, also for data that fits the cached version.
    registry.delete_subject("t-value", Deletion::Soft).await.unwrap();
    until(async || {
        (produce(&site, json!({"data": {"a": 1}})).await["error_code"] == 400).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_known_schema_outlasts_the_registry() {
    let (server, broker) =
        (headwater_registry::testing::start().await.unwrap(), TestBroker::start());
    let registry = RegistryClient::new(&server.url()).unwrap();
    registry.register("t-value", &record("Order", &["a"])).await.unwrap();
    let settings = properties(&[
        ("bootstrap.servers", broker.bootstrap()),
        ("schema.registry.url", &server.url()),
        ("schema.registry.max.retries", "0"),
        ("schema.registry.http.read.timeout.ms", "10000"),
    ]);
    let site = Site::with(settings, Vec::new()).await;
    site.create("t", 1).await;
    let latest = json!({"data": {"a": 1}});
    assert_eq!(produce(&site, latest.clone()).await["error_code"], 200);
    drop(server);
    let unknown = json!({"schema_version": 1, "data": {"a": 1}, "subject": "other"});
    until(async || (produce(&site, unknown.clone()).await["error_code"] == 40801).then_some(()))
        .await;

    // The renewal of the latest schema is due after a second.
    let down_since = Instant::now();
    until(async || {
        let is_past_renewal = down_since.elapsed() > Duration::from_millis(1_500);
        assert_eq!(produce(&site, latest.clone()).await["error_code"], 200);
        is_past_renewal.then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_value_with_a_schema_may_have_a_plain_key() {
    let site = Site::start(&[]).await;
    for (format, schema, value) in [
        ("avro", r#""int""#, json!(1)),
        ("protobuf", PROTOBUF, json!({"id": "1", "note": "x"})),
        ("jsonschema", JSON_SCHEMA, json!({"id": 1})),
    ] {
        site.create(format, 1).await;
        let records = json!([{"key": "é", "value": value}]);
        let body = json!({"key_format": "string", "value_schema": schema, "records": records});
        assert_eq!(site.produce(&format!("/topics/{format}"), format, body).await.0, 200);
        for (key_format, key) in [(Value::Null, "é"), (json!("binary"), "w6k=")] {
            let settings =
                json!({"format": format, "key.format": key_format, "auto.commit.enable": false});
            let read = site.fetch(&site.assigned(settings, format).await, "", 1).await;
            assert_eq!((&read[0]["key"], &read[0]["value"]), (&json!(key), &value));
        }
    }
}

#[tokio::test]
async fn a_value_that_cannot_fit_a_record_fails_alone() {
    let site = Site::start(&[("producer.max.request.size", "20000")]).await;
    let records = json!([{"value": 1}, {"value": vec![0; 30_000]}, {"value": 2}]);
    let body = json!({"value_schema": "{}", "records": records});
    let (status, answer) = site.produce("/topics/t/partitions/0", "jsonschema", body).await;
    assert_eq!(status, 200, "{answer}");
    let places = answer["offsets"].as_array().unwrap();
    assert_eq!(column(places, "/offset"), json!([0, null, 1]));
    assert_eq!(column(places, "/error_code"), json!([null, 50002, null]));
}

#[tokio::test]
async fn a_value_of_many_small_objects_needs_no_memory_for_a_tree() {
    let site = Site::start(&[("max.request.memory.size", "67108864")]).await;
    let schema = format!(r#"{{"type": "array", "items": {}}}"#, record("A", &["b"]).schema);
    let id = client(&site).register("t-value", &Definition::new(SchemaType::Avro, schema)).await;
    let (status, answer) =
        produce_by_id(&site, "t", id.unwrap(), vec![json!({"b": 1}); 250_000].into()).await;
    assert_eq!((status, &answer["offsets"][0]["offset"]), (200, &json!(0)), "{answer}");
}
