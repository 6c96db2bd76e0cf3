//! The three converters of a registry, against a real one.

use super::*;
use headwater_registry::testing::start;
use headwater_registry_client::{Config, Definition, Deleted, RegistryClient};
use serde_json::json;
use std::time::{Duration, Instant};

const FORMATS: [&str; 3] = ["Avro", "Protobuf", "JsonSchema"];

/// An update in the form of Debezium's source for PostgreSQL.
fn change() -> Data {
    let text = || of(Type::String);
    let variable = [("scale", of(Type::Int32)), ("value", of(Type::Bytes))];
    let columns = [
        ("id", of(Type::Int32).default_value(0)),
        ("small", of(Type::Int16).optional()),
        ("status", text().optional().default_value("new")),
        ("price", SchemaBuilder::decimal(2).parameter("connect.decimal.precision", "9").optional()),
        ("any", record("io.debezium.data.VariableScaleDecimal", variable).version(1).optional()),
        ("at", of(Type::Int64).name("io.debezium.time.MicroTimestamp").version(1).optional()),
        ("day", SchemaBuilder::date().optional()),
        ("stamp", SchemaBuilder::timestamp().optional()),
        ("tags", SchemaBuilder::array(text().optional().build().unwrap()).optional()),
        ("extra", SchemaBuilder::map(plain(Type::String), plain(Type::Int8)).optional()),
        ("ratio", of(Type::Float32).optional()),
    ];
    let row = record("shop.public.orders.Value", columns).optional().build().unwrap();
    let snapshot = text().name("io.debezium.data.Enum").parameter("allowed", "true,last,false");
    let source =
        [("snapshot", snapshot.optional().default_value("false")), ("lsn", of(Type::Int64))];
    let envelope = [
        ("before", row.to_builder()),
        ("after", row.to_builder()),
        ("source", record("io.debezium.connector.postgresql.Source", source)),
        ("transaction", record("event.block", [("id", text())]).optional()),
        ("op", text()),
    ];
    let after = vec![
        7.into(),
        3_i16.into(),
        Value::Null,
        Value::Decimal("12.50".parse().unwrap()),
        Value::Struct(vec![1.into(), Bytes::from_static(&[1]).into()]),
        5_i64.into(),
        Value::Date(1),
        Value::Timestamp(1_000),
        Value::Array(vec!["a".into(), "b".into()]),
        Value::Map(vec![("k".into(), 1_i8.into())]),
        1.5_f32.into(),
    ];
    let source = Value::Struct(vec![Value::Null, 99_i64.into()]);
    let values = vec![Value::Null, Value::Struct(after), source, Value::Null, "u".into()];
    data(record("shop.public.orders.Envelope", envelope).version(2), values)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_envelope_of_debezium_comes_back_in_each_format() {
    let registry = start().await.unwrap();
    let client = RegistryClient::new(&registry.url()).unwrap();
    let expected = "Struct{after=Struct{id=7,small=3,status=new,price=12.50,\
        any=Struct{scale=1,value=AQ==},at=5,day=Fri Jan 02 00:00:00 UTC 1970,\
        stamp=Thu Jan 01 00:00:01 UTC 1970,tags=[a, b],extra={k=1},ratio=1.5},\
        source=Struct{snapshot=false,lsn=99},op=u}";
    for format in FORMATS {
        let url = format!("schema.registry.url={}", registry.url());
        let javas = format!("{url} ignore.default.for.nullables=false");
        let (mut writer, mut reader) = (converter(format, &javas), converter(format, &url));
        let mut back = Data::NULL;
        for topic in [format, format, &format!("{format}2")] {
            let mut out = Vec::new();
            assert_eq!(writer.encode(topic, &change(), &mut out).await, Ok(true), "{format}");
            back = reader.decode(topic, Some(&out.into())).await.unwrap();
            assert_eq!(shown(&back), expected, "{format}");
            let versions = client.versions(&format!("{topic}-value"), Deleted::Hidden).await;
            assert_eq!(versions.unwrap(), [1]);
        }
        // A record that a sink has read can be written again, in each format.
        for other in FORMATS {
            let (mut out, topic) = (Vec::new(), format!("{format}-{other}"));
            converter(other, &url).encode(&topic, &back, &mut out).await.expect(&topic);
            assert_eq!(shown(&reader.decode("t", Some(&out.into())).await.unwrap()), expected);
        }
        let nulls = match format {
            "Protobuf" => ["optional.for.nullables=true", "wrapper.for.nullables=true"],
            _ => ["", "normalize.schemas=true"],
        };
        for (index, nulls) in nulls.into_iter().enumerate() {
            let settings = format!("{url} ignore.default.for.nullables=true {nulls}");
            let (mut both, mut out) = (converter(format, &settings), Vec::new());
            both.encode(&format!("{format}-{index}"), &change(), &mut out).await.unwrap();
            let back = both.decode("t", Some(&out.into())).await.unwrap();
            let expected = expected.replace("status=new,", "").replace("snapshot=false,", "");
            assert_eq!(shown(&back), expected, "{format} {nulls}");
        }
        assert_eq!(round_trip(&mut writer, &Data::NULL).await, Data::NULL);
        let error = encode(&mut writer, &Data::schemaless("x")).await.unwrap_err();
        assert!(!error.is_transient() && error.to_string().contains("no schema"));
        for bytes in [&b""[..], b"{}", &[0, 0, 0, 9, 9, 0], &[0, 0, 0, 0, 1, 255]] {
            let error = reader.decode("t", Some(&bytes.into())).await.unwrap_err();
            assert!(!error.is_transient(), "{error}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn primitives_subjects_and_lookups_follow_confluent() {
    let registry = start().await.unwrap();
    let client = RegistryClient::new(&registry.url()).unwrap();
    let url = format!("schema.registry.url={}", registry.url());
    let bytes = Data::new(plain(Type::Bytes), Bytes::from_static(&[b'r'; 200]));
    let optional = Data::new(of(Type::Int64).optional().build().unwrap(), 7_i64);
    for format in FORMATS {
        let mut keys = Converter::new(format, &properties(&url), Part::Key).unwrap();
        for (index, key) in [&bytes, &optional].into_iter().enumerate() {
            let (mut out, topic) = (Vec::new(), format!("{format}{index}"));
            keys.encode(&topic, key, &mut out).await.unwrap();
            assert!((format, index) != ("Avro", 0) || out[5..] == [b'r'; 200], "{out:?}");
            assert_eq!(keys.decode("t", Some(&out.into())).await.unwrap().value, key.value);
            client.versions(&format!("{topic}-key"), Deleted::Hidden).await.unwrap();
        }
    }
    let order = |kind, value| data(record("a.Order", [("id", of(kind))]).optional(), vec![value]);
    let (first, second) = (order(Type::Int32, 1.into()), order(Type::String, "1".into()));
    for (strategy, subject) in [("Record", "a.Order"), ("TopicRecord", "t-a.Order")] {
        let settings = format!("{url} value.subject.name.strategy=x.{strategy}NameStrategy");
        let mut lookup = converter("Avro", &format!("{settings} auto.register.schemas=false"));
        assert!(encode(&mut lookup, &first).await.unwrap_err().to_string().contains(subject));
        let mut writer = converter("Avro", &settings);
        assert_eq!(encode(&mut writer, &first).await, encode(&mut lookup, &first).await);
        client.versions(subject, Deleted::Hidden).await.unwrap();
        for refused in [&second, &optional] {
            assert!(!encode(&mut writer, refused).await.unwrap_err().is_transient());
        }
        let error = encode(&mut writer, &order(Type::Int32, "x".into())).await.unwrap_err();
        assert!(error.to_string().starts_with("id: "), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_schema_of_the_registry_gets_the_fields_by_name() {
    let registry = start().await.unwrap();
    let client = RegistryClient::new(&registry.url()).unwrap();
    let url = format!("schema.registry.url={}", registry.url());
    let text = r#"{"type":"record","name":"Order","fields":[{"name":"name","type":"string"},
        {"name":"added","type":"int","default":4},{"name":"id","type":"long"}]}"#;
    let id = client.register("t-value", &Definition::new(SchemaType::Avro, text)).await.unwrap();
    let order = |spare: Value| {
        let spare_field = ("spare", of(Type::Int8).optional());
        let fields = [("id", of(Type::Int32)), spare_field, ("name", of(Type::String))];
        data(record("Order", fields), vec![1.into(), spare, "n".into()])
    };
    for (choice, strict) in [("latest.version=true", "latest"), (&format!("schema.id={id}"), "id")]
    {
        let settings = format!("{url} auto.register.schemas=false use.{choice}");
        let mut writer = converter("Avro", &settings);
        let expected = "Struct{name=n,added=4,id=1}";
        assert_eq!(shown(&round_trip(&mut writer, &order(Value::Null)).await), expected);
        let error = encode(&mut writer, &order(1_i8.into())).await.unwrap_err();
        assert!(error.to_string().starts_with("spare: "), "{error}");
        let mut lax = converter("Avro", &format!("{settings} {strict}.compatibility.strict=false"));
        assert_eq!(shown(&round_trip(&mut lax, &order(1_i8.into())).await), expected);
    }

    // The codec of Protobuf puts a oneof first. The type is recursive, and has a default to fill.
    let pay = [("card", of(Type::String).optional()), ("cash", of(Type::Int32).optional())];
    let fields = [
        ("id", of(Type::Int32).default_value(9)),
        ("pay", record("io.confluent.connect.protobuf.Union.pay", pay).optional()),
        ("next", SchemaBuilder::reference(0).optional()),
    ];
    let node = record("Node", fields).build().unwrap();
    let node = node.clone().with_definitions(vec![node]).unwrap();
    let cash = Value::Struct(vec![Value::Null, 5.into()]);
    let inner = Value::Struct(vec![Value::Null, cash, Value::Null]);
    let list = Data::new(node, Value::Struct(vec![1.into(), Value::Null, inner]));
    let mut writer =
        converter("Protobuf", &format!("{url} value.subject.name.strategy=RecordNameStrategy"));
    let back = round_trip(&mut writer, &list).await;
    assert_eq!(shown(&back), "Struct{id=1,next=Struct{pay_0=Struct{cash=5},id=9}}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_registry_that_is_down_is_not_the_fault_of_the_record() {
    // The socket keeps the port, and does not listen.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let settings = format!("schema.registry.url={} max.retries=0", socket.local_addr().unwrap());
    let mut both = converter("Avro", &settings);
    assert!(encode(&mut both, &change()).await.unwrap_err().is_transient());
    let framed = Bytes::from_static(&[0, 0, 0, 0, 1, 2]);
    assert!(both.decode("t", Some(&framed)).await.unwrap_err().is_transient());
}

#[test]
fn a_setting_that_cannot_be_honoured_is_refused_without_its_secret() {
    assert_eq!(refusal("Avro", ""), "schema.registry.url: it is required");
    for line in [
        "rule.executors._default_.param.secret=hunter2",
        "basic.auth.user.info=hunter2",
        "bearer.auth.client.secret=hunter2",
        "value.subject.name.strategy=Mine",
        "int.for.enums=true",
        "optional.for.nullables=true wrapper.for.nullables=true",
    ] {
        let text = refusal("Protobuf", &format!("schema.registry.url=localhost:1 {line}"));
        assert!(!text.contains("hunter2"), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sink_learns_avros_finer_times_and_takes_the_settings_of_writers() {
    let registry = start().await.unwrap();
    let text = r#"{"type":"record","name":"R","fields":[
        {"name":"at","type":{"type":"long","logicalType":"timestamp-micros"}}]}"#;
    let client = RegistryClient::new(&registry.url()).unwrap();
    let id = client.register("t-value", &Definition::new(SchemaType::Avro, text)).await.unwrap();
    let given = format!("schema.registry.url={} connect.meta.data=false", registry.url());
    assert!(refusal("Avro", &given).contains("connect.meta.data"));
    let mut sink = Converter::new("Avro", &for_reading(&properties(&given)), Part::Value).unwrap();
    let bytes = [&[0][..], &id.to_be_bytes(), &[2]].concat();
    let schema = sink.decode("t", Some(&bytes.into())).await.unwrap().schema.unwrap();
    let at = schema.field("at").unwrap().schema();
    assert_eq!(at.parameter(headwater_formats::Logical::AVRO_TIME), Some("timestamp-micros"));
    let (again, _) = headwater_formats::schema_text(&schema, SchemaType::Avro).unwrap();
    assert!(again.contains(r#"{"type":"long","logicalType":"timestamp-micros"}"#), "{again}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_topics_subject_gives_the_context_and_the_rules() {
    let registry = start().await.unwrap();
    let client = RegistryClient::new(&registry.url()).unwrap();
    let debit_first = r#"{"type":"record","name":"Pay","fields":[{"name":"debit","type":"int"},{"name":"credit","type":"int"}]}"#;
    let credit_first = r#"{"type":"record","name":"Pay","fields":[{"name":"credit","type":"int"},{"name":"debit","type":"int"}]}"#;
    for (subject, text) in [("ledger-value", debit_first), (":.eu:pay-value", credit_first)] {
        let id = client.register(subject, &Definition::new(SchemaType::Avro, text)).await;
        assert_eq!(id.unwrap(), 1);
    }
    let url = format!("schema.registry.url={}", registry.url());
    let (mut reader, bytes) = (converter("Avro", &url), Bytes::from_static(&[0, 0, 0, 0, 1, 2, 4]));
    let ledger = reader.decode("ledger", Some(&bytes)).await.unwrap();
    assert_eq!(shown(&ledger), "Struct{debit=1,credit=2}");
    assert_eq!(
        shown(&reader.decode("pay", Some(&bytes)).await.unwrap()),
        "Struct{credit=1,debit=2}"
    );
    let write = async |choice: &str| {
        let (mut writer, mut out) = (converter("Avro", &format!("{url} {choice}")), Vec::new());
        writer.encode("pay", &ledger, &mut out).await.map(|_| out)
    };
    let choices = ["use.schema.id=1", "use.latest.version=true"];
    for choice in choices {
        assert_eq!(write(choice).await.unwrap(), [0, 0, 0, 0, 1, 4, 2], "{choice}");
    }

    let mut config = Config::default();
    let rule = json!({"name": "hide", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT"});
    config.others.insert("defaultRuleSet".into(), json!({"domainRules": [rule]}));
    client.set_config(Some(":.eu:pay-value"), &config).await.unwrap();
    client.set_config(Some("pay-value"), &config).await.unwrap();
    for choice in choices.into_iter().chain(["auto.register.schemas=true"]) {
        let error = write(choice).await.unwrap_err();
        // A skipped record would reach the dead letter queue as plain text.
        assert!(error.is_transient() && error.to_string().contains("the rule hide"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_converter_notices_a_new_rule() {
    let registry = start().await.unwrap();
    let settings = format!("schema.registry.url={} latest.cache.ttl.sec=1", registry.url());
    let (mut writer, change) = (converter("Avro", &settings), change());
    encode(&mut writer, &change).await.unwrap();
    let mut config = Config::default();
    let rule = json!({"name": "hide", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT"});
    config.others.insert("defaultRuleSet".into(), json!({"domainRules": [rule]}));
    let client = RegistryClient::new(&registry.url()).unwrap();
    client.set_config(Some("t-value"), &config).await.unwrap();
    let (began, mut ticks) = (Instant::now(), tokio::time::interval(Duration::from_millis(20)));
    while encode(&mut writer, &change).await.is_ok() {
        assert!(began.elapsed() < Duration::from_secs(180), "the converter ignores the rule");
        ticks.tick().await;
    }
    let error = encode(&mut writer, &change).await.unwrap_err();
    assert!(error.is_transient() && error.to_string().contains("the rule hide"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sink_may_ask_for_protobufs_microseconds() {
    let registry = start().await.unwrap();
    let text = "syntax = 'proto3'; import 'google/protobuf/timestamp.proto';
        message M { google.protobuf.Timestamp at = 1; }";
    let client = RegistryClient::new(&registry.url()).unwrap();
    let definition = Definition::new(SchemaType::Protobuf, text);
    let id = client.register("t-value", &definition).await.unwrap();
    let bytes = [&[0][..], &id.to_be_bytes(), &[0, 0x0a, 5, 0x08, 1, 0x10, 0xe8, 0x07]].concat();
    for (flag, expected) in [(true, Value::Int64(1_000_001)), (false, Value::Timestamp(1000))] {
        let given = format!("schema.registry.url={} protobuf.precise.types={flag}", registry.url());
        let mut sink = Converter::new("Avro", &properties(&given), Part::Value).unwrap();
        let data = sink.decode("t", Some(&bytes.clone().into())).await.unwrap();
        assert_eq!(data.value, Value::Struct(vec![expected]));
    }
}
