//! The mapping between Avro and Connect's schemas and values.

use super::{body, chain, codec, record};
use headwater_formats::{Decimal, Schema, SchemaBuilder, Type, Value, schema_text};
use headwater_schemas::SchemaType;

fn plain(kind: Type) -> Schema {
    SchemaBuilder::new(kind).build().unwrap()
}

fn text(schema: &Schema) -> String {
    schema_text(schema, SchemaType::Avro).unwrap().0
}

#[test]
fn a_schema_of_connect_has_the_text_of_the_converter_and_comes_back() {
    let by_int = |values| SchemaBuilder::map(plain(Type::Int32), plain(values));
    let price = SchemaBuilder::decimal(2).default_value(Decimal::new(255, 2).unwrap());
    let unnamed = |name| SchemaBuilder::new(Type::Struct).field(name, plain(Type::Boolean));
    for (builder, expected) in [
        (SchemaBuilder::new(Type::Int8), r#"{"type":"int","connect.type":"int8"}"#),
        (SchemaBuilder::new(Type::String).optional(), r#"["null","string"]"#),
        (
            SchemaBuilder::new(Type::Int16)
                .optional()
                .default_value(7_i16)
                .doc("d")
                .parameter("k", "v"),
            r#"[{"type":"int","connect.doc":"d","connect.parameters":{"k":"v"},"connect.default":7,"connect.type":"int16"},"null"]"#,
        ),
        (
            price,
            r#"{"type":"bytes","scale":2,"precision":64,"connect.version":1,"connect.parameters":{"scale":"2"},"connect.default":"\u0000ÿ","connect.name":"org.apache.kafka.connect.data.Decimal","logicalType":"decimal"}"#,
        ),
        (
            SchemaBuilder::timestamp(),
            r#"{"type":"long","connect.version":1,"connect.name":"org.apache.kafka.connect.data.Timestamp","logicalType":"timestamp-millis"}"#,
        ),
        (
            by_int(Type::String),
            r#"{"type":"array","items":{"type":"record","name":"MapEntry","namespace":"io.confluent.connect.avro","fields":[{"name":"key","type":"int"},{"name":"value","type":"string"}]}}"#,
        ),
        (
            SchemaBuilder::new(Type::Struct)
                .name("a.R")
                .field("f", unnamed("x").optional().build().unwrap()),
            r#"{"type":"record","name":"R","namespace":"a","fields":[{"name":"f","type":["null",{"type":"record","name":"ConnectDefault","namespace":"io.confluent.connect.avro","fields":[{"name":"x","type":"boolean"}]}],"default":null}],"connect.name":"a.R"}"#,
        ),
    ] {
        let schema = builder.build().unwrap();
        assert_eq!((text(&schema).as_str(), codec(expected).schema()), (expected, &schema));
    }
    let parts =
        [by_int(Type::String), by_int(Type::Int64), unnamed("x"), unnamed("y"), unnamed("x")];
    let all = (0..).zip(parts).fold(SchemaBuilder::new(Type::Struct), |all, (index, part)| {
        all.field(format!("f{index}"), part.build().unwrap())
    });
    let all = all.build().unwrap();
    assert_eq!(codec(&text(&all)).schema(), &all);
}

#[test]
fn unions_enums_and_entries_have_the_values_of_connect() {
    let entry = record(
        "io.confluent.connect.avro.MapEntry",
        r#"{"name":"key","type":"int"},{"name":"value","type":"boolean"}"#,
    );
    let codec = codec(&record(
        "R",
        &format!(
            r#"{{"name":"u","type":["int","null",{{"type":"enum","name":"a.E","symbols":["X"]}}]}},
               {{"name":"m","type":{{"type":"array","items":{entry}}}}},{{"name":"n","type":"int","default":5}}"#
        ),
    ));
    let union = codec.schema().field("u").unwrap().schema();
    assert_eq!(
        (union.name(), union.is_optional()),
        (Some("io.confluent.connect.avro.Union"), true)
    );
    assert_eq!(union.fields().map(|field| field.name()).collect::<Vec<_>>(), ["int", "E"]);
    assert_eq!(codec.schema().field("n").unwrap().schema().default_value(), Some(&Value::Int32(5)));

    let value = |members: [Value; 2], last| {
        Value::Struct(vec![
            Value::Struct(members.into()),
            Value::Map(vec![(1.into(), true.into())]),
            last,
        ])
    };
    let body = body(&codec, r#"{"u":"X","m":[{"key":1,"value":true}]}"#);
    assert_eq!(codec.decode(&body).unwrap(), value([Value::Null, "X".into()], 5.into()));
    let encode = |value| {
        let mut out = Vec::new();
        codec.encode(&value, &mut out).map(|()| out).map_err(|error| error.to_string())
    };
    assert_eq!(encode(value([Value::Null, "X".into()], Value::Null)).unwrap(), body);
    assert_eq!(
        encode(value([Value::Null, "Y".into()], 5.into())).unwrap_err(),
        "u.E: the enum has no symbol `Y`"
    );
    assert_eq!(
        encode(value([1.into(), "X".into()], 5.into())).unwrap_err(),
        "u: exactly one field of a union must have a value"
    );
    assert_eq!(
        encode(value([1.into(), Value::Null], "5".into())).unwrap_err(),
        "n: expected int32, found string"
    );
}

#[test]
fn a_recursive_type_comes_back() {
    let list = codec(&record("a.List", r#"{"name":"next","type":["null","List"],"default":null}"#));
    assert_eq!(list.schema().field("next").unwrap().schema().name(), Some("a.List"));
    assert_eq!(codec(&text(list.schema())).schema(), list.schema());
}

#[test]
fn a_long_chain_of_named_types_has_a_schema() {
    let codec = codec(&chain(3_000, r#"{"name":"a","type":"@"},{"name":"b","type":"@"}"#));
    let mut schema = codec.schema().field("R2999").unwrap().schema().into_owned();
    for _ in 0..2_999 {
        schema = schema.field("b").unwrap().schema().into_owned();
    }
    assert_eq!(schema.name(), Some("R0"));
}

#[test]
fn a_name_that_avro_cannot_have_is_refused() {
    let named = |field| {
        SchemaBuilder::new(Type::Struct).name("R").field(field, plain(Type::Int32)).build().unwrap()
    };
    let refusal = |schema| schema_text(&schema, SchemaType::Avro).unwrap_err().to_string();
    assert!(refusal(named("a-b")).starts_with(r#"the name "a-b" in R is not valid"#));
    let both = SchemaBuilder::new(Type::Struct).field("a", named("x")).field("b", named("y"));
    assert_eq!(refusal(both.build().unwrap()), "b: two different types are named `R`");
}
