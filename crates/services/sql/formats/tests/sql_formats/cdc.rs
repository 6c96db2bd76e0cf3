//! The default encodings of CDC: envelopes, times and decimals.

use crate::{Topic, decimal};
use headwater_formats::Value::{self, Date, Int32, Int64, Null, Struct, Time, Timestamp};
use headwater_formats::framing::{self, SchemaId};
use headwater_formats::json::{JsonCodec, JsonOptions};
use headwater_formats::{Codec, Logical, Schema, SchemaBuilder, Type, schema_text};
use headwater_sql_formats::{Format, ParsedSchema, SchemaType};

/// 2031-03-04T05:06:07.089Z.
const MS: i64 = 1_930_367_167_089;
const DAYS: i32 = 22_342;
const CLOCK_MS: i32 = 18_367_089;

fn debezium(kind: Type, name: &str) -> SchemaBuilder {
    SchemaBuilder::new(kind).name(format!("io.debezium.time.{name}"))
}

fn avro(name: &str) -> SchemaBuilder {
    SchemaBuilder::new(Type::Int64).parameter(Logical::AVRO_TIME, name)
}

fn record(name: &str, field: SchemaBuilder) -> Schema {
    let field = field.optional().build().unwrap();
    SchemaBuilder::new(Type::Struct).name("Row").field(name, field).build().unwrap()
}

/// The row that a topic reads from a value of this schema, as Connect's converters write it.
fn read(topic: &Topic, schema: &Schema, value: &Value) -> Vec<Value> {
    let (mut bytes, mut options) = (Vec::new(), JsonOptions::default());
    options.replace_null_with_default = false;
    let Some(kind) = topic.spec.format.schema_type() else {
        JsonCodec::new(schema, options).encode_envelope(value, &mut bytes).unwrap();
        return topic.row(bytes);
    };
    let text = schema_text(schema, kind).unwrap().0;
    framing::write(SchemaId::Id(topic.add_schema(kind, &text)), None, &mut bytes);
    let codec = Codec::new(&ParsedSchema::parse(kind, &text, &[]).unwrap()).unwrap();
    codec.encode(value, &mut bytes).unwrap();
    topic.row(bytes)
}

#[test]
fn a_declared_column_reads_each_encoding() {
    let (int, long, text) = (Type::Int32, Type::Int64, Type::String);
    let part = |kind| SchemaBuilder::new(kind).build().unwrap();
    let variable = SchemaBuilder::new(Type::Struct)
        .name("io.debezium.data.VariableScaleDecimal")
        .field("scale", part(int))
        .field("value", part(Type::Bytes));
    let unscaled = Struct(vec![Int32(1), Value::Bytes(vec![0xff, 0x83].into())]);
    let (micros, clock) = (MS * 1000 + 999, i64::from(CLOCK_MS));
    for (field, value, ty, expected) in [
        (debezium(int, "Date"), Int32(DAYS), "DATE", Date(DAYS)),
        (debezium(int, "Date"), Int32(DAYS), "TIMESTAMP", Timestamp(MS - clock)),
        (debezium(int, "Time"), Int32(CLOCK_MS), "TIME", Time(CLOCK_MS)),
        (debezium(long, "MicroTime"), Int64(clock * 1000), "TIME", Time(CLOCK_MS)),
        (debezium(long, "NanoTime"), Int64(clock * 1_000_000), "TIME", Time(CLOCK_MS)),
        (debezium(long, "Timestamp"), Int64(MS), "TIMESTAMP", Timestamp(MS)),
        (debezium(long, "MicroTimestamp"), Int64(micros), "TIMESTAMP", Timestamp(MS)),
        (debezium(long, "MicroTimestamp"), Int64(-1), "TIMESTAMP", Timestamp(-1)),
        (debezium(long, "MicroTimestamp"), Int64(micros), "DATE", Date(DAYS)),
        (debezium(long, "MicroTimestamp"), Int64(micros), "TIME", Time(CLOCK_MS)),
        (debezium(long, "MicroTimestamp"), Int64(micros), "BIGINT", Int64(micros)),
        (debezium(long, "NanoTimestamp"), Int64(micros * 1000), "TIMESTAMP", Timestamp(MS)),
        (
            debezium(text, "ZonedTimestamp"),
            "2031-03-04T07:06:07.089999+02:00".into(),
            "TIMESTAMP",
            Timestamp(MS),
        ),
        (debezium(text, "ZonedTimestamp"), "9999-12-31T23:59:59Z".into(), "DATE", Date(2_932_896)),
        (debezium(text, "ZonedTime"), "05:06:07.089Z".into(), "TIME", Time(CLOCK_MS)),
        (debezium(text, "IsoDate"), "2031-03-04Z".into(), "DATE", Date(DAYS)),
        (SchemaBuilder::new(text), "2031-03-04 05:06:07.089".into(), "TIMESTAMP", Timestamp(MS)),
        (avro("timestamp-micros"), Int64(micros), "TIMESTAMP", Timestamp(MS)),
        (avro("local-timestamp-nanos"), Int64(micros * 1000), "TIMESTAMP", Timestamp(MS)),
        (avro("time-micros"), Int64(clock * 1000), "TIME", Time(CLOCK_MS)),
        (SchemaBuilder::date(), Date(DAYS), "TIMESTAMP", Timestamp(MS - clock)),
        (SchemaBuilder::decimal(2), decimal("-12.50"), "DECIMAL(5, 2)", decimal("-12.50")),
        (variable, unscaled, "DECIMAL(5, 2)", decimal("-12.50")),
        (SchemaBuilder::new(Type::Int16), Value::Int16(-7), "INT", Int32(-7)),
        (SchemaBuilder::new(int).default_value(10), Null, "INT", Null),
    ] {
        let (schema, value) = (record("x", field), Struct(vec![value]));
        for format in [Format::Json, Format::Avro, Format::JsonSr] {
            let found = read(&Topic::values(format, &format!("X {ty}")), &schema, &value);
            assert_eq!(found, std::slice::from_ref(&expected), "{format}: {value:?} as {ty}");
        }
    }
}

#[test]
fn json_without_a_schema_takes_iso_text_and_variable_decimals() {
    let topic = Topic::values(Format::Json, "AT TIMESTAMP, D DATE, N DECIMAL(4, 2)");
    let json =
        r#"{"at":"2031-03-04T05:06:07.089Z","d":"2031-03-04","n":{"scale":2,"value":"BOI="}}"#;
    assert_eq!(topic.row(json), [Timestamp(MS), Date(DAYS), decimal("12.50")]);
    assert!(topic.refusal(r#"{"at":"soon"}"#).contains("expected TIMESTAMP"));
    assert!(topic.refusal(r#"{"n":{"scale":2}}"#).contains("expected DECIMAL"));
}

#[test]
fn a_key_comes_out_of_its_envelope_unless_it_is_a_text() {
    let (schema, key) = (record("id", SchemaBuilder::new(Type::Int32)), Struct(vec![Int32(7)]));
    let found = read(&Topic::keys(Format::Json, "K STRUCT<ID INT>"), &schema, &key);
    assert_eq!(found, [key]);
    let number = r#"{"payload": 7, "schema": {"type": "int32"}}"#;
    assert_eq!(Topic::keys(Format::Json, "K INT").row(number), [Int32(7)]);
    let text = r#"{"schema":{"type":"string"},"payload":"a"}"#;
    assert_eq!(Topic::keys(Format::Json, "K STRING").row(text), [text.into()]);
    let payload = Topic::keys(Format::Json, "K STRUCT<PAYLOAD STRING>").row(text);
    assert_eq!(payload, [Struct(vec!["a".into()])]);
}

#[test]
fn columns_may_take_the_envelope_itself() {
    let row = |columns, json| Topic::values(Format::Json, columns).read(json).unwrap();
    let outbox = r#"{"schema":{"type":"struct","fields":[{"field":"payload","type":"string"}]},
        "payload":{"id":7,"payload":"a"}}"#;
    assert_eq!(row("PAYLOAD STRUCT<ID INT>", outbox), Some(vec![Struct(vec![Int32(7)])]));
    assert_eq!(row("ID INT, PAYLOAD STRING", outbox), Some(vec![Int32(7), "a".into()]));
    assert_eq!(row("ID INT", r#"{"schema":null,"payload":{"id":7}}"#), Some(vec![Int32(7)]));
    assert_eq!(row("ID INT", r#"{"schema":null,"payload":null}"#), None);
    for other in [
        r#"{"schema":"v1","payload":{"id":7}}"#,
        r#"{"schema":{"type":"order"},"payload":{"id":7}}"#,
        r#"{"schema":null,"payload":{"id":7},"more":1}"#,
    ] {
        assert_eq!(row("ID INT", other), Some(vec![Null]), "{other}");
    }
}

#[test]
fn a_column_keeps_its_unit_when_the_schema_changes() {
    let mut topic = Topic::values(Format::Avro, "AT BIGINT");
    let field = |name| record("at", debezium(Type::Int64, name));
    topic.add_schema(
        SchemaType::Avro,
        &schema_text(&field("Timestamp"), SchemaType::Avro).unwrap().0,
    );
    let inferred =
        headwater_sql_formats::infer_columns(&*topic.registry, "trips", topic.part, &topic.spec);
    (topic.columns, topic.spec.times) = inferred.unwrap().unwrap();
    assert_eq!(
        read(&topic, &field("MicroTimestamp"), &Struct(vec![Int64(MS * 1000)])),
        [Int64(MS)]
    );
}
