//! The proxy stores and answers as Confluent's does.
//!
//! The expected values are those of Confluent's proxy 8.3.1.

use crate::support::*;
use serde_json::{Value, json};

/// Writes one value with a schema to a new topic, and gives it as a consumer instance reads it.
async fn round_trip(site: &Site, topic: &str, format: &str, schema: &str, value: Value) -> Value {
    site.create(topic, 1).await;
    let body = json!({"value_schema": schema, "records": [{"value": value}]});
    let (status, answer) = site.produce(&format!("/topics/{topic}"), format, body).await;
    assert_eq!(status, 200, "{topic}: {answer}");
    let instance = site.assigned(json!({"format": format}), topic).await;
    site.fetch(&instance, "", 1).await[0]["value"].take()
}

/// The stored keys of two spellings of one JSON key.
async fn stored_keys(site: &Site) -> Value {
    let body = r#"{"records": [{"key": ["M\u00fcller", 1.50]}, {"key": ["Müller", 1.5]}]}"#;
    assert_eq!(site.produce("/topics/t/partitions/0", "json", body).await.0, 200);
    let path = "~/topics/t/records?key_format=string&partition=0&limit=2";
    column(&site.lines("GET", path, "").await, "/key/data")
}

/// The time that a record gets for a `timestamp`.
async fn stored_time(site: &Site, timestamp: Value) -> Value {
    let body = json!({"partition_id": 1, "timestamp": timestamp}).to_string();
    site.lines("POST", "~/topics/t/records", &body).await[0]["timestamp"].take()
}

/// The partition of a record that names 1, in a request whose path names 0.
async fn chosen_partition(site: &Site) -> Value {
    let body = json!({"records": [{"partition": 1}]});
    site.produce("/topics/t/partitions/0", "json", body).await.1["offsets"][0]["partition"].take()
}

/// The status for values under a content type that names no format.
async fn generic_status(site: &Site, values: &[&str]) -> u16 {
    let records: Value = values.iter().map(|value| json!({"value": value})).collect();
    let (headers, body) = ([("content-type", "application/json")], json!({"records": records}));
    site.send("POST", "/topics/t/partitions/1", &headers, &body.to_string()).await.0
}

const NAMED_FIELDS: &str = r#"syntax = "proto3";
    message Order { int64 order_id = 1; string customer_name = 2 [json_name = "buyer"]; }"#;

#[tokio::test]
async fn a_record_is_stored_as_its_request_means_it() {
    let site = Site::start(&[]).await;
    assert_eq!(stored_keys(&site).await, json!([r#"["Müller",1.5]"#, r#"["Müller",1.5]"#]));
    for (timestamp, expected) in [
        (json!(1_700_000_000), "2023-11-14T22:13:20Z"),
        (json!("1700000000.25"), "2023-11-14T22:13:20.25Z"),
        (json!(1_700_000_000_123_i64), "2023-11-14T22:13:20.123Z"),
    ] {
        assert_eq!(stored_time(&site, timestamp).await, expected);
    }
    assert_eq!(chosen_partition(&site).await, 1);
    for (values, expected) in [
        (&["test"][..], 415),
        (&["Site"], 415),
        (&["AP8=", "no base64"], 415),
        (&["AP8=", "test"], 200),
        (&["S2Fma2Eh"], 200),
        (&["AAAAAAEC"], 200),
        (&["CJYBEgdUZXN0/4AB"], 200),
        (&["orderWasReturned"], 415),
    ] {
        assert_eq!(generic_status(&site, values).await, expected, "{values:?}");
    }
}

#[tokio::test]
async fn values_with_schemas_have_confluents_json() {
    let site = Site::start(&[]).await;
    let record = |name, field_type| avro_record(name, &[("a", field_type)]);
    let (int, numbers) = (record("A", json!("int")), record("A", json!(["null", "float", "long"])));
    let union = format!("[{int}, {}]", record("B", json!("int")));
    let text = r#"syntax = "proto3"; message M { string s = 1; bool b = 2; }"#;
    let defaults = r#"{"type": "object", "properties": {"a": {"type": "integer", "default": 7}}}"#;
    let order = json!({"orderId": "7", "buyer": "x"});
    for (topic, format, schema, value, expected) in [
        ("names", "protobuf", NAMED_FIELDS, order.clone(), order),
        ("scalars", "protobuf", text, json!({"s": 5, "b": "true"}), json!({"s": "5", "b": true})),
        ("union", "avro", union.as_str(), json!({"B": {"a": 1}}), json!({"a": 1})),
        ("whole", "avro", int.as_str(), json!({"a": 1.0}), json!({"a": 1})),
        (
            "digits",
            "avro",
            numbers.as_str(),
            json!({"a": 1234567891}),
            json!({"a": {"long": 1234567891}}),
        ),
        ("defaults", "jsonschema", defaults, json!({}), json!({"a": 7})),
    ] {
        assert_eq!(round_trip(&site, topic, format, schema, value).await, expected, "{topic}");
    }
}

#[tokio::test]
async fn a_member_that_an_avro_record_lacks_is_rejected() {
    let schema = avro_record("A", &[("id", json!("int")), ("discount", json!("int"))]);
    let site = Site::start(&[("avro.unknown.fields", "ignore")]).await;
    let value = json!({"id": 1, "discount": 0, "discont": 30});
    let body = json!({"value_schema": schema, "records": [{"value": value}]});
    let (status, of_v2) = site.produce("/topics/t", "avro", body).await;
    let body = json!({"value": {"type": "AVRO", "schema": schema, "data": value}});
    let of_v3 = site.lines("POST", "~/topics/t/records", &body.to_string()).await.remove(0);
    assert_eq!((status, &of_v3["error_code"]), (400, &json!(400)));
    for answer in [of_v2, of_v3] {
        let words = "discont: the schema has no such field; did you mean `discount`?";
        assert!(answer["message"].as_str().unwrap().contains(words), "{answer}");
    }
    let twice = r#"{"records": [{"value": 1, "value": 2}]}"#;
    for body in [r#"{"records": [{"vaule": 1}]}"#, twice] {
        assert_eq!(site.produce("/topics/t", "json", body).await.0, 422, "{body}");
    }
    assert!(site.lines("GET", "~/topics/t/records", "").await.is_empty());

    for (value, count) in [("reject", 0), ("ignore", 1)] {
        let (given, mut warnings) = (properties(&[("avro.unknown.fields", value)]), Vec::new());
        headwater_rest::RestConfig::read(&given, &mut warnings).unwrap();
        assert_eq!(warnings.iter().filter(|it| it.is_ineffective).count(), count, "{value}");
    }
}

/// The partitions are those that the proxy of 0.1.4 chose for the same requests with `api.compatibility=0.1.1`.
#[tokio::test]
async fn a_key_that_is_sent_as_its_stored_text_or_bytes_keeps_its_partition() {
    let site = Site::start(&[]).await;
    site.create("k", 16).await;
    let partition = async |format: &str, body: String| {
        let (status, mut answer) = site.produce("/topics/k", format, body).await;
        assert_eq!(status, 200, "{answer}");
        answer["offsets"][0]["partition"].take()
    };
    let typed = |format: &str, key: &str| {
        json!({"key_format": format, "records": [{"key": key}]}).to_string()
    };
    for (stored, expected) in
        [(r#""M\u00fcller""#, 10), (r#"{"id":1.50,"in":"a b"}"#, 1), (r#""😀""#, 5)]
    {
        let as_json = format!(r#"{{"records": [{{"key": {stored}}}]}}"#);
        assert_ne!(partition("json", as_json).await, expected, "{stored} needs no step");
        assert_eq!(partition("json", typed("string", stored)).await, expected, "{stored}");
        let of_v3 = json!({"key": {"type": "STRING", "data": stored}}).to_string();
        let lines = site.lines("POST", "~/topics/k/records", &of_v3).await;
        assert_eq!(lines[0]["partition_id"], expected, "{stored}");
    }

    let schema = json!(
        r#"{"type":"object","properties":{"a":{"type":"integer","default":7},"b":{"type":"number"}}}"#
    );
    let with_schema =
        format!(r#"{{"key_schema": {schema}, "records": [{{"key": {{"b": 1.50}}}}]}}"#);
    assert_ne!(partition("jsonschema", with_schema).await, 15);
    // A zero byte, the schema's id 1 in four bytes, and `{"b":1.50}`.
    assert_eq!(partition("jsonschema", typed("binary", "AAAAAAF7ImIiOjEuNTB9")).await, 15);
}

#[tokio::test]
async fn an_unknown_member_is_an_error_if_it_asks_for_another_result() {
    let site = Site::start(&[]).await;
    let misspelt = json!([{"name": "retention.ms", "vaule": "1"}]);
    for (method, path, body) in [
        ("POST", "~/topics", json!({"topic_name": "n", "partitions": 6})),
        ("POST", "~/topics", json!({"topic_name": "n", "numReplicas": 3})),
        ("POST", "~/topics", json!({"topic_name": "n", "configs": misspelt})),
        ("PATCH", "~/topics/t", json!({"partitions_count": 3, "validate_only": true})),
        ("POST", "~/topics/t/configs:alter", json!({"data": [], "validateOnly": true})),
        ("POST", "/consumers/g", json!({"isolation_level": "read_committed"})),
        ("POST", "/consumers/g", json!({"auto_offset_reset": "earliest"})),
    ] {
        assert_eq!(site.refused(method, path, body.clone()).await, 422, "{body}");
    }
    let header = json!({"headers": [{"name": "h", "data": "AP8="}]}).to_string();
    assert_eq!(site.lines("POST", "~/topics/t/records", &header).await[0]["error_code"], 400);

    let topic = json!({"topic_name": "n", "department": "sales", "partitions": null});
    site.ok("POST", "~/topics", topic).await;
    let tuned = json!({"isolation.level": "read_uncommitted", "auto.commit.interval.ms": 1, "max.poll.records": 1});
    site.instance(tuned).await;
}

#[tokio::test]
async fn json_may_have_the_encodings_of_windows() {
    let site = Site::start(&[]).await;
    // ASCII with a zero after each byte is UTF-16.
    let body = r#"{"records": [{"value": 1}]}"#.chars().flat_map(|it| [it, '\0']);
    assert_eq!(
        site.produce("/topics/t/partitions/0", "json", String::from_iter(body)).await.0,
        200
    );
    // 2 in UTF-8 and 3 in UTF-16, each after a byte order mark.
    let marked = json!({"records": [{"value": "77u/Mg=="}, {"value": "//4zAA=="}]});
    site.produce("/topics/t/partitions/0", "binary", marked).await;
    let one = site.assigned(json!({"format": "json"}), "t").await;
    assert_eq!(column(&site.fetch(&one, "", 3).await, "/value"), json!([1, 2, 3]));
}
