//! From a `.proto` text to Connect's schema, and back.

use super::{decode, encode, parse, proto3, row};
use headwater_formats::{Codec, ProtobufNulls, Schema, SchemaBuilder, Type, Value, schema_text};
use headwater_schemas::SchemaType;

fn text(schema: &Schema) -> String {
    schema_text(schema, SchemaType::Protobuf).unwrap().0
}

fn of(kind: Type) -> Schema {
    SchemaBuilder::new(kind).build().unwrap()
}

fn record<const N: usize>(fields: [(&str, Schema); N]) -> SchemaBuilder {
    fields
        .into_iter()
        .fold(SchemaBuilder::new(Type::Struct), |it, (name, schema)| it.field(name, schema))
}

#[test]
fn a_schema_keeps_protobufs_details_through_both_directions() {
    let codec = proto3(
        "package p; enum Color { RED = 0; } message Other { enum Light { RED = 0; OFF = 4; } Node node = 1; }
         message Node { uint32 size = 9; oneof pick { string word = 3; Node next = 2; }
           map<string, Other> by_id = 4; repeated sint64 numbers = 5; Color color = 6; Other.Light light = 7;
           int32 tiny = 8 [(confluent.field_meta).params = { key: 'connect.type' value: 'int8' }];
           confluent.type.Decimal sum = 1 [(confluent.field_meta) = {
             params: [{ key: 'scale' value: '2' }, { key: 'precision' value: '9' }] }]; }",
    );
    let node = codec.schema().field("node").unwrap().schema();
    let fields: Vec<_> = node.fields().map(|it| format!("{} {}", it.name(), it.schema())).collect();
    assert_eq!(
        fields.join(", "),
        "pick_0 struct, size int64, by_id map, numbers array, color string, light string, tiny int8, sum decimal"
    );
    let part = |name| node.field(name).unwrap().schema();
    assert!(node.fields().all(|field| field.schema().is_optional()));
    assert_eq!(part("pick_0").name(), Some("io.confluent.connect.protobuf.Union.pick"));
    assert_eq!(part("by_id").name(), Some("by_id"));
    for (field, parameter, value) in [
        ("size", "io.confluent.connect.protobuf.Tag", "9"),
        ("size", "io.confluent.connect.protobuf.Type", "uint32"),
        ("light", "io.confluent.connect.protobuf.Enum.OFF", "4"),
        ("sum", "scale", "2"),
        ("sum", "connect.decimal.precision", "9"),
    ] {
        assert_eq!(part(field).parameter(parameter), Some(value));
    }
    assert_eq!(Codec::new(&parse(&text(codec.schema()))).unwrap().schema(), codec.schema());
}

#[test]
fn a_schema_without_parameters_gets_confluents_names_and_numbers() {
    let inner = record([("n", of(Type::Int16))]).build().unwrap();
    let map = SchemaBuilder::map(of(Type::String), inner).build().unwrap();
    let days = SchemaBuilder::array(SchemaBuilder::date().build().unwrap()).build().unwrap();
    let schema = record([("m", map), ("days", days)]).build().unwrap();
    let expected = r#"syntax = "proto3"; import "google/type/date.proto"; message ConnectDefault1 {
        repeated ConnectDefault2Entry m = 1; repeated google.type.Date days = 2;
        message ConnectDefault2Entry { string key = 1; ConnectDefault3 value = 2;
          message ConnectDefault3 { int32 n = 1 [(confluent.field_meta) = {
            params: [{ key: "connect.type", value: "int16" }] }]; } } }"#;
    assert_eq!(text(&schema), parse(expected).canonical());
    let codec = Codec::new(&parse(expected)).unwrap();
    let entries = vec![("a".into(), row([(-3_i16).into()])), ("b".into(), Value::Null)];
    let value = row([Value::Map(entries), Value::Array(vec![Value::Date(-1)])]);
    assert_eq!(decode(&codec, &encode(&codec, &value).unwrap()).unwrap(), value);
}

#[test]
fn two_types_of_one_name_stay_apart() {
    let named = |kind| record([("x", of(kind))]).name("a.T").build().unwrap();
    let outer = record([("t", named(Type::Int32))]).name("Outer").build().unwrap();
    let fields = [("o", outer), ("same", named(Type::Int32)), ("other", named(Type::String))];
    let text = text(&record(fields).name("p.Root").build().unwrap());
    assert!(text.contains(".p.Root.Outer.T same = 2;") && text.contains("T2 other = 3;"), "{text}");
}

#[test]
fn nulls_take_the_chosen_form() {
    let optional = SchemaBuilder::new(Type::Int32).optional().build().unwrap();
    let schema = record([("a", optional), ("b", of(Type::Int32))]).build().unwrap();
    for (nulls, line, read) in [
        (ProtobufNulls::Zero, "  int32 a = 1;", 0.into()),
        (ProtobufNulls::Optional, "optional int32 a = 1;", Value::Null),
        (ProtobufNulls::Wrapper, "google.protobuf.Int32Value a = 1;", Value::Null),
    ] {
        let text = nulls.schema_text(&schema).unwrap();
        assert!(text.contains(line) && text.contains("  int32 b = 2;"), "{text}");
        let codec = Codec::with_protobuf_nulls(&parse(&text), &[0], nulls).unwrap();
        let again = |a| decode(&codec, &encode(&codec, &row([a, 1.into()])).unwrap()).unwrap();
        assert_eq!(again(Value::Null), row([read, 1.into()]));
        assert_eq!(again(0.into()), row([0.into(), 1.into()]));
    }
}

#[test]
fn a_primitive_record_is_a_wrapper() {
    let codec = Codec::new(&parse(&text(&of(Type::String)))).unwrap();
    assert_eq!(codec.schema(), &of(Type::String));
    assert_eq!(encode(&codec, &"a".into()).unwrap(), b"\x0a\x01a");
    assert_eq!(decode(&codec, b"").unwrap(), "".into());
}

#[test]
fn a_schema_that_protobuf_cannot_express_is_refused() {
    let array = |items| SchemaBuilder::array(items).build().unwrap();
    let deep = (0..100).fold(of(Type::Int32), |it, _| record([("a", it)]).build().unwrap());
    for (schema, reason) in [
        (array(of(Type::Int32)), "must be a struct"),
        (record([("a", array(array(of(Type::Int32))))]).build().unwrap(), "directly in an array"),
        (record([("a b", of(Type::Int32))]).build().unwrap(), "not a valid name"),
        (deep, "messages deep"),
    ] {
        let error = schema_text(&schema, SchemaType::Protobuf).unwrap_err();
        assert!(error.reason().contains(reason), "{error}");
    }
}

#[test]
fn indexes_count_the_declared_messages() {
    let schema = parse(
        "package p; message A {} message B { map<int32, A> m = 1; message C {} message D {} }",
    );
    assert_eq!(Codec::new(&schema).unwrap().indexes(), Some(&[0][..]));
    assert_eq!(Codec::with_message(&schema, "p.B.D").unwrap().indexes(), Some(&[1, 1][..]));
    assert_eq!(Codec::with_indexes(&schema, &[1, 0]).unwrap().schema().name(), Some("C"));
    assert!(Codec::with_indexes(&schema, &[2]).is_err());
    assert!(Codec::with_message(&schema, "B").is_err());
    assert!(Codec::new(&parse("enum E { X = 0; }")).is_err());
}

#[test]
fn a_long_chain_of_types_resolves() {
    let link = |it| format!("message T{it} {{ T{0} a = 1; T{0} b = 2; }}", it + 1);
    let codec = proto3(&((0..2_000).map(link).collect::<String>() + "message T2000 {}"));
    assert_eq!(decode(&codec, b"").unwrap(), row([Value::Null, Value::Null]));
}

#[test]
fn a_oneof_avoids_the_name_of_a_field() {
    let schema = parse("syntax = 'proto3'; message M { oneof a { bool b = 1; } bool a_0 = 2; }");
    let codec = Codec::new(&schema).unwrap();
    assert_eq!(Vec::from_iter(codec.schema().fields().map(|it| it.name())), ["a_0_", "a_0"]);
}

#[test]
fn a_precise_codec_keeps_microseconds_and_reads_a_struct_as_json() {
    let schema = parse(
        "syntax = 'proto3'; import 'google/protobuf/timestamp.proto';
         import 'google/protobuf/struct.proto'; import 'google/type/timeofday.proto';
         message M { google.protobuf.Timestamp at = 1; google.protobuf.Struct more = 2;
           google.type.TimeOfDay time = 3; }",
    );
    let at: &[u8] = &[0x0a, 5, 0x08, 1, 0x10, 0xe8, 0x07];
    let more: &[u8] = &[0x12, 9, 0x0a, 7, 0x0a, 1, b'a', 0x12, 2, 0x20, 1];
    let time: &[u8] = &[0x1a, 5, 0x18, 2, 0x20, 0xe8, 0x07];
    let codec = Codec::with_precise_protobuf(&schema, &[], ProtobufNulls::Zero).unwrap();
    let expected = [Value::Int64(1_000_001), r#"{"a":true}"#.into(), Value::Int64(2_000_001)];
    assert_eq!(decode(&codec, &[at, more, time].concat()).unwrap(), row(expected));
    let part = |name| codec.schema().field(name).unwrap().schema();
    assert_eq!(part("at").parameter("logicalType"), Some("timestamp-micros"));
    assert_eq!(part("time").parameter("logicalType"), Some("time-micros"));
    assert_eq!(part("more").kind(), Type::String);
    let usual = decode(&Codec::new(&schema).unwrap(), at).unwrap();
    assert_eq!(usual, row([Value::Timestamp(1000), Value::Null, Value::Null]));
}

#[test]
fn a_precise_codec_reads_extensions() {
    let schema = parse(
        "syntax = 'proto2'; package p; message M { optional int32 a = 1; extensions 2 to 9; }
         extend M { optional M inner = 2; repeated int32 a = 3; }",
    );
    let codec = Codec::with_precise_protobuf(&schema, &[], ProtobufNulls::Zero).unwrap();
    let names = Vec::from_iter(codec.schema().fields().map(|it| it.name()));
    assert_eq!(names, ["a", "ext2_inner", "ext3_a"]);
    let inner = row([Value::Null, Value::Null, Value::Array(vec![Value::Int32(7)])]);
    let expected = row([Value::Int32(1), inner, Value::Array(Vec::new())]);
    assert_eq!(decode(&codec, &[0x08, 1, 0x12, 2, 0x18, 7]).unwrap(), expected);
}
