//! Both versions produce in all formats, and refuse bad input.

use crate::support::*;
use headwater_broker::testing::TestBroker;
use headwater_harness::wait::until;
use headwater_http::testing::OpenPost;
use serde_json::{Value, json};

#[tokio::test]
async fn version_2_writes_and_reads_every_format() {
    let site = Site::start(&[]).await;
    let order = json!({"id": i64::MAX, "note": {"string": "é"}, "raw": "ab\u{ff}\u{0}", "at": 17});
    for (format, schema, value) in [
        ("binary", None, json!("AP8=")),
        ("json", None, json!({"a b": ["\" \\", u64::MAX]})),
        ("avro", Some(AVRO), order),
        ("protobuf", Some(PROTOBUF), json!({"id": i64::MAX.to_string(), "note": "x"})),
        ("jsonschema", Some(JSON_SCHEMA), json!({"id": i64::MAX})),
    ] {
        site.create(format, 1).await;
        let (path, records) =
            (format!("/topics/{format}"), json!([{"key": value, "value": value}]));
        let body = json!({"key_schema": schema, "value_schema": schema, "records": records});
        let (status, first) = site.produce(&path, format, format!("{body:#}")).await;
        let place = json!([{"partition": 0, "offset": 0, "error_code": null, "error": null}]);
        assert_eq!((status, &first["offsets"]), (200, &place), "{first}");
        assert_eq!(first["value_schema_id"].is_number(), schema.is_some());
        let records = json!([{"value": value}, {"value": null}]);
        let body = json!({"value_schema_id": first["value_schema_id"], "records": records});
        assert_eq!(site.produce(&path, format, body).await.1["offsets"][1]["offset"], 2);

        let instance = site.assigned(json!({"format": format}), format).await;
        let read = site.fetch(&instance, "", 3).await;
        let whole =
            json!({"topic": format, "key": value, "value": value, "partition": 0, "offset": 0});
        assert_eq!(read[0], whole);
        assert_eq!(column(&read[1..], "/value"), json!([value, null]));
    }
    // Avro's own bytes: the id, the union's second branch with "é", four bytes, and 17.
    let raw = site.lines("GET", "~/topics/avro/records?limit=1&value_format=binary", "").await;
    assert_eq!(raw[0]["value"]["data"], "AAAAAAH+//////////8BAgTDqQhhYv8AIg==");
}

#[tokio::test]
async fn numbers_keep_their_digits_and_keys_lose_their_spaces() {
    let site = Site::start(&[]).await;
    let body =
        r#"{"records":[{"key": { "k" : 1 }, "value":[123456789012345678901234567890, 0.10]}]}"#;
    assert_eq!(site.produce("/topics/t", "json", body).await.0, 200);
    let (_, text) = site.send("GET", "~/topics/t/records?key_format=string", &[], "").await;
    assert!(text.contains("[123456789012345678901234567890,0.1]"), "{text}");
    assert!(text.contains(r#""{\"k\":1}""#), "{text}");
}

#[tokio::test]
async fn a_bad_request_of_version_2_writes_nothing() {
    let site = Site::start(&[]).await;
    let avro = |value: Value| {
        json!({"value_schema": r#""int""#, "records": [{"value": 1}, {"value": value}]}).to_string()
    };
    let many = format!(r#"{{"records":[{}{{}}]}}"#, "{},".repeat(50_000));
    for (format, body, expected) in [
        ("binary", r#"{"records":[{"value":"AA=="},{"val"#, 400),
        ("binary", r#"{"records":[{"value":"AA=="},{"value":"no base64!"}]}"#, 400),
        ("binary", r#"{"records":[{"value":7}]}"#, 400),
        ("json", r#"{"records":[{"vaule":7}]}"#, 422),
        ("json", r#"{"records":[]}"#, 422),
        ("json", "{}", 422),
        ("json", &many, 422),
        ("json", r#"{"records":[{"value":1},{"value":1,"partition":2}]}"#, 40402),
        ("json", r#"{"records":[{"value":1,"partition":-1}]}"#, 40402),
        ("xml", r#"{"records":[{"value":1}]}"#, 415),
        ("avro", r#"{"records":[{"key":1}]}"#, 42201),
        ("avro", r#"{"records":[{"value":1}]}"#, 42202),
        ("avro", &avro(json!("text")), 400),
        ("avro", r#"{"value_schema":"{","records":[{"value":1}]}"#, 42205),
        ("avro", r#"{"value_schema_id":77,"records":[{"value":1}]}"#, 42207),
        ("protobuf", r#"{"value_schema_id":1,"records":[{"value":{}}]}"#, 42205),
    ] {
        let answer = site.produce("/topics/t", format, body).await;
        assert_eq!(code(answer), expected, "{}", &body[..body.len().min(80)]);
    }
    assert!(site.lines("GET", "~/topics/t/records", "").await.is_empty());
}

#[tokio::test]
async fn a_record_that_kafka_refuses_has_its_own_error() {
    let site = Site::start(&[]).await;
    let records = json!([{"value": 1}, {"value": "x".repeat(2 << 20)}, {"value": 3}]);
    let (status, answer) =
        site.produce("/topics/t/partitions/1", "json", json!({"records": records})).await;
    let places = answer["offsets"].as_array().unwrap();
    assert_eq!((status, column(places, "/offset")), (200, json!([0, null, 1])));
    assert_eq!(column(places, "/error_code"), json!([null, 50002, null]));
}

#[tokio::test]
async fn a_missing_topic_is_not_found_if_the_broker_creates_none() {
    let broker = TestBroker::start_with([("auto.create.topics.enable", "false")]);
    let site = Site::with(properties(&[("bootstrap.servers", broker.bootstrap())]), vec![]).await;
    let body = json!({"records": [{"value": 1}]});
    assert_eq!(code(site.produce("/topics/absent", "json", &body).await), 40403);
    assert_eq!(code(site.produce("/topics/no%20name", "json", &body).await), 40403);
    let without_registry = site.refused("POST", "/consumers/g", json!({"format": "avro"})).await;
    assert_eq!(without_registry, 422);
}

#[tokio::test]
async fn version_3_reports_on_each_request_of_a_body() {
    let site = Site::start(&[]).await;
    let order = json!({"id": 1, "note": null, "raw": "", "at": 0});
    let requests = [
        json!({"key": {"type": "STRING", "data": "é"}, "value": {"type": "JSON", "data": {"a": 1}},
            "headers": [{"name": "h", "value": "AP8="}, {"name": "none"}], "timestamp": "2026-05-01T12:00:00Z"}),
        json!({"value": {"type": "BINARY", "data": "?"}}),
        json!({"value": {"type": "AVRO", "schema": AVRO, "data": order}}),
        json!({"value": {"data": order}}),
        json!({"value": {"schema_version": 1, "data": order}}),
        json!({"value": {"schema_id": 1, "data": order}}),
        json!({"value": {"schema_id": 1, "data": {"id": "x"}}}),
        json!({"value": {"type": "PROTOBUF", "schema": PROTOBUF, "subject_name_strategy": "TOPIC_RECORD_NAME", "data": {"id": 5}}}),
        json!({"value": {"type": "JSONSCHEMA", "schema": JSON_SCHEMA, "subject": "own", "data": {"id": 5}}}),
        json!({"value": {"type": "JSON", "schema_id": 1, "data": 1}}),
        json!({"value": {"type": "BINARY", "data": "AP8="}}),
    ];
    let mut body = String::new();
    for mut request in requests {
        request["partition_id"] = 1.into();
        body += &request.to_string();
    }
    let reports = site.lines("POST", "~/topics/t/records", &(body + r#" {"value": {"ty"#)).await;
    let codes = json!([200, 400, 200, 200, 200, 200, 400, 200, 200, 400, 200, 400]);
    assert_eq!(column(&reports, "/error_code"), codes, "{reports:?}");
    assert_eq!(reports[0]["key"], json!({"type": "STRING", "size": 2}));
    assert_eq!(reports[0]["timestamp"], "2026-05-01T12:00:00Z");
    let avro = json!({"type": "AVRO", "subject": "t-value", "schema_id": 1, "schema_version": 1, "size": 9});
    assert_eq!(column(&reports[2..6], "/value"), json!([avro, avro, avro, avro]));
    assert_eq!(column(&reports[7..9], "/value/subject"), json!(["t-Order", "own"]));
    assert_eq!((&reports[10]["partition_id"], &reports[10]["offset"]), (&json!(1), &json!(7)));

    let read = site.lines("GET", "~/topics/t/records", "").await;
    let types = json!(["JSON", "AVRO", "AVRO", "AVRO", "AVRO", "PROTOBUF", "JSONSCHEMA", "BINARY"]);
    assert_eq!(column(&read, "/value/type"), types);
    let first = json!({"topic_name": "t", "partition_id": 1, "offset": 0, "timestamp": "2026-05-01T12:00:00Z",
        "headers": [{"name": "h", "value": "AP8="}, {"name": "none", "value": null}],
        "key": {"type": "STRING", "data": "é"}, "value": {"type": "JSON", "data": {"a": 1}}});
    assert_eq!(read[0], first);
    assert_eq!(read[1]["value"], json!({"type": "AVRO", "schema_id": 1, "data": order}));

    assert_eq!(site.send("POST", "~/topics/t/records", &[], r#"{"value": {"#).await.0, 400);
    assert_eq!(site.send("POST", "~/topics/t/records", &[], &"{}".repeat(50_001)).await.0, 413);
    // A wait for each of them would outlast the request.
    let body = r#"{"partition_id": 9}"#.repeat(5_000);
    let beyond = site.lines("POST", "~/topics/t/records", &body).await;
    assert_eq!(column(&beyond, "/error_code"), json!(vec![40402; 5_000]));
}

#[tokio::test]
async fn a_body_may_have_the_forms_that_java_reads() {
    let site = Site::start(&[]).await;
    let broker = site.get("/brokers").await["brokers"][0].clone();
    let configs = json!([{"name": "retention.ms", "value": 77_000_000}]);
    for (name, replicas) in [
        ("map", json!({"0": [broker], "1": [broker]})),
        (
            "list",
            json!([{"partition_id": 0, "broker_ids": [broker]}, {"partition_id": 1, "broker_ids": [broker]}]),
        ),
    ] {
        let new = json!({"topic_name": name, "replicas_assignments": replicas, "configs": configs});
        assert_eq!(site.ok("POST", "~/topics", new).await["partitions_count"], 2);
    }
    site.expect("~/topics/map/configs/retention.ms", "/value", "77000000".into()).await;

    let body = "\u{feff}".to_owned() + r#"{"records":[{"partition":"1"},{"partition":1.0}]}"#;
    let (_, answer) = site.produce("/topics/t", "json", body).await;
    assert_eq!(column(answer["offsets"].as_array().unwrap(), "/partition"), json!([1, 1]));
    for wrong in [json!(0.5), json!("one"), json!(1_u64 << 32), json!([1])] {
        let body = json!({"records": [{"partition": wrong}]});
        assert_eq!(code(site.produce("/topics/t", "json", body).await), 422, "{wrong}");
    }
}

async fn open_body(site: &Site) -> OpenPost {
    OpenPost::begin(&site.proxy.url(), &format!("{}/topics/t/records", site.v3), &[]).await
}

/// Reads up to `end`, and gives the reports on the way.
async fn reports_until(post: &mut OpenPost, end: &str) -> Vec<Value> {
    let text = post.read_until(end).await;
    text.lines()
        .filter(|it| it.starts_with('{'))
        .map(|it| serde_json::from_str(it).unwrap())
        .collect()
}

/// The end of an answer's last report, of its chunk, and of the answer.
const LAST: &str = "}\r\n\r\n0\r\n\r\n";
const GOOD: &str = r#"{"partition_id": 0, "value": {"type": "JSON", "data": {"a": "}"}}}"#;

#[tokio::test]
async fn an_open_body_of_version_3_gets_each_report_at_once() {
    let site = Site::start(&[("request.body.timeout.ms", "600000")]).await;
    let (mut post, mut reports) = (open_body(&site).await, Vec::new());
    let more = "}\r\n";
    for (request, end) in
        [(GOOD, more), (r#"{"valeu": {}}"#, more), (GOOD, more), ("{no json}", LAST)]
    {
        post.write(request).await;
        reports.extend(reports_until(&mut post, end).await);
    }
    assert_eq!(column(&reports, "/error_code"), json!([200, 400, 200, 400]));
    assert_eq!(column(&reports, "/offset"), json!([0, null, 1, null]));
}

#[tokio::test]
async fn a_client_that_reads_only_after_a_long_body_gets_all_reports() {
    let site = Site::start(&[("idle.timeout.ms", "600000")]).await;
    let mut post = open_body(&site).await;
    post.write(GOOD).await;
    post.read_until("}\r\n").await;
    // The reports of these fill the sockets' buffers one way, and the spaces would fill them the other way.
    post.write(&GOOD.repeat(30_000)).await;
    post.write(&format!("{GOOD:50000}").repeat(500)).await;
    post.write("").await;
    let reports = reports_until(&mut post, LAST).await;
    assert!(column(&reports, "/offset") == Value::from_iter(1..=30_500));
}

#[tokio::test]
async fn a_full_producer_ends_an_open_body() {
    let mut site = Site::start(&[
        ("producer.buffer.memory", "4000"),
        ("producer.batch.size", "1000"),
        ("producer.max.request.size", "2000"),
        ("producer.max.block.ms", "100"),
        ("producer.request.timeout.ms", "10000"),
        ("producer.delivery.timeout.ms", "12000"),
    ])
    .await;
    let path = "~/topics/t/records";
    // The producer must know the topic.
    until(async || site.send("POST", path, &[], GOOD).await.1.contains("offset").then_some(()))
        .await;
    site.registry.as_mut().unwrap().broker().pause();
    let mut post = open_body(&site).await;
    let request = json!({"value": {"type": "JSON", "data": "x".repeat(800)}});
    post.write(&request.to_string().repeat(8)).await;
    let answer = post.read_until("\r\n\r\n").await;
    // An answer with a length takes no further piece.
    assert!(answer.contains("content-length"), "{answer}");
    for _ in 0..8 {
        assert_ne!(reports_until(&mut post, "}\r\n").await[0]["error_code"], 200);
    }
    site.registry.as_mut().unwrap().broker().resume();
}
