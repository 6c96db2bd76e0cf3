//! Records under a JSON Schema, and the mapping to and from Connect's schemas.

use bytes::Bytes;
use headwater_formats::{Codec, Schema, SchemaBuilder, Type, Value, schema_text};
use headwater_schemas::{Import, ParsedSchema, SchemaType};

fn codec(text: &str) -> Codec {
    Codec::new(&ParsedSchema::parse(SchemaType::Json, text, &[]).unwrap()).unwrap()
}

fn scalar(kind: Type) -> Schema {
    SchemaBuilder::new(kind).build().unwrap()
}

fn text_of(schema: &Schema) -> String {
    schema_text(schema, SchemaType::Json).unwrap().0
}

/// Reads a record, checks the value, and checks that writing it gives the record again.
fn round_trip(codec: &Codec, record: &str) -> Value {
    let value = codec.decode(&Bytes::copy_from_slice(record.as_bytes())).unwrap();
    codec.schema().check(&value).unwrap();
    let mut out = Vec::new();
    codec.encode(&value, &mut out).unwrap();
    assert_eq!(str::from_utf8(&out).unwrap(), record);
    value
}

fn branch(codec: &Codec, record: &str) -> usize {
    let Value::Struct(branches) = round_trip(codec, record) else { panic!("{record}") };
    branches.iter().position(|branch| !branch.is_null()).unwrap()
}

#[test]
fn the_text_has_the_words_and_the_order_of_confluents_converter() {
    let note = SchemaBuilder::new(Type::String).optional().build().unwrap();
    let key = SchemaBuilder::new(Type::Struct).name("Key").field("topic", scalar(Type::String));
    let key = key.field("id", scalar(Type::Int32)).field("label", note).build().unwrap();
    assert_eq!(
        text_of(&key),
        concat!(
            r#"{"type":"object","title":"Key","properties":{"#,
            r#""topic":{"type":"string","connect.index":0},"#,
            r#""id":{"type":"integer","connect.index":1,"connect.type":"int32"},"#,
            r#""label":{"connect.index":2,"oneOf":[{"type":"null"},{"type":"string"}]}}}"#
        )
    );
    assert_eq!(
        text_of(&SchemaBuilder::decimal(2).build().unwrap()),
        concat!(
            r#"{"type":"number","title":"org.apache.kafka.connect.data.Decimal","#,
            r#""connect.version":1,"connect.type":"bytes","connect.parameters":{"scale":"2"}}"#
        )
    );
}

#[test]
fn all_of_connects_types_come_back_from_their_text() {
    let optional = |kind| SchemaBuilder::new(kind).optional().build().unwrap();
    let union = "io.confluent.connect.json.OneOf";
    let symbols = "io.confluent.connect.json.Enum";
    let fields = [
        (SchemaBuilder::new(Type::Int8).default_value(3_i8).doc("A doc"), "1"),
        (SchemaBuilder::new(Type::Int16).optional().default_value(3_i16), "null"),
        (SchemaBuilder::new(Type::Int32).name("n").version(2).parameter("a", "b"), "3"),
        (SchemaBuilder::new(Type::Int64), "9007199254740993"),
        (SchemaBuilder::new(Type::Float32), "0.1"),
        (SchemaBuilder::new(Type::Float64), "1.0E10"),
        (SchemaBuilder::new(Type::Boolean), "true"),
        (SchemaBuilder::new(Type::Bytes), "\"AAE=\""),
        (
            SchemaBuilder::new(Type::String)
                .parameter(symbols, "")
                .parameter(format!("{symbols}.a"), "a"),
            "\"a\"",
        ),
        (SchemaBuilder::decimal(2).optional(), "12345678901234567890.10"),
        (SchemaBuilder::date(), "19000"),
        (SchemaBuilder::time(), "1"),
        (SchemaBuilder::timestamp(), "-1"),
        (SchemaBuilder::array(optional(Type::String)), "[null,\"x\"]"),
        (SchemaBuilder::map(scalar(Type::String), scalar(Type::Int8)), r#"{"k":1}"#),
        (
            SchemaBuilder::map(optional(Type::String), scalar(Type::Int8)),
            r#"[{"key":null,"value":1}]"#,
        ),
        (SchemaBuilder::new(Type::Struct).optional().field("a", scalar(Type::Int8)), r#"{"a":1}"#),
        (
            SchemaBuilder::new(Type::Struct)
                .name(union)
                .optional()
                .field(format!("{union}.field.0"), optional(Type::Int8))
                .field(format!("{union}.field.1"), optional(Type::String)),
            "\"text\"",
        ),
    ];
    let (mut all, mut members) = (SchemaBuilder::new(Type::Struct), Vec::new());
    for (index, (field, json)) in fields.into_iter().enumerate() {
        all = all.field(format!("f{index}"), field.build().unwrap());
        members.push(format!("\"f{index}\":{json}"));
    }
    let all = all.build().unwrap();
    let codec = codec(&text_of(&all));
    assert_eq!(codec.schema(), &all);
    let record = format!("{{{}}}", members.join(","));
    round_trip(&codec, &record);
    codec.from_json(record.as_bytes(), &mut Vec::new()).unwrap();
}

#[test]
fn an_empty_struct_can_be_written_under_its_own_text() {
    let mut out = Vec::new();
    codec(&text_of(&scalar(Type::Struct))).encode(&Value::Struct(vec![]), &mut out).unwrap();
    assert_eq!(out, b"{}");
}

#[test]
fn a_property_that_is_not_required_may_be_missing() {
    let codec = codec(
        r#"{"properties":{"id":{"type":"integer"},"name":{"type":"string"},
            "note":{"type":["string","null"]},"size":{"type":"number","default":"wrong"}},
            "required":["id"]}"#,
    );
    assert_eq!(
        format!("{:?}", codec.schema()),
        "struct {id: int64, name: string?, note: string?, size: float64?}"
    );
    round_trip(&codec, r#"{"id":1,"note":null}"#);
    let error = codec.decode(&"{}".into()).unwrap_err();
    assert_eq!(error.to_string(), "id: the required field is missing");
}

#[test]
fn a_union_takes_the_branch_that_fits() {
    let union = codec(
        r#"{"anyOf":[{"type":"integer"},{"type":"number"},{"type":"string"},
            {"properties":{"a":{"type":"string"}},"required":["a"]},
            {"properties":{"a":{"type":"integer"},"b":{"type":"integer"}},"required":["b"]},
            {"properties":{"a":{"type":"integer"}}},
            {"items":{"type":"string"}},{"items":{"type":"integer"}},
            {"oneOf":[{"type":"boolean"},{"type":"string"}]}]}"#,
    );
    let records = [
        "1",
        "1.5",
        "\"x\"",
        r#"{"a":"x"}"#,
        r#"{"a":1,"b":2}"#,
        r#"{"a":1}"#,
        "[\"x\"]",
        "[1]",
        "true",
    ];
    assert_eq!(records.map(|record| branch(&union, record)), [0, 1, 2, 3, 4, 5, 6, 7, 8]);
    let list = codec(r#"{"type":["null","boolean","string"]}"#);
    assert_eq!((branch(&list, "\"x\""), round_trip(&list, "null")), (1, Value::Null));
    assert_eq!(list.decode(&"1".into()).unwrap_err().to_string(), "no branch takes this number");
}

#[test]
fn references_reach_imports_and_all_of_merges_properties() {
    let base =
        Import::new("base.json", r#"{"properties":{"id":{"type":"integer"}},"required":["id"]}"#);
    let text = r#"{"allOf":[{"$ref":"base.json"},{"properties":{"tags":{"type":"object",
        "additionalProperties":{"type":"boolean"}}}}]}"#;
    let codec = Codec::new(&ParsedSchema::parse(SchemaType::Json, text, &[base]).unwrap()).unwrap();
    assert_eq!(format!("{:?}", codec.schema()), "struct {id: int64, tags: map? {string, boolean}}");
    round_trip(&codec, r#"{"id":1,"tags":{"a":true}}"#);
}

#[test]
fn recursive_types_work_in_both_directions() {
    let tree = codec(
        r##"{"title":"Tree","properties":{"next":{"oneOf":[{"type":"null"},{"$ref":"#"}]},
            "children":{"type":"array","items":{"$ref":"#"}}},"required":["children"]}"##,
    );
    let record = r#"{"next":{"next":null,"children":[]},"children":[{"next":null,"children":[]}]}"#;
    let again = codec(&text_of(tree.schema()));
    assert_eq!(again.schema(), tree.schema());
    assert_eq!(round_trip(&again, record), round_trip(&tree, record));
}

#[test]
fn a_part_without_a_connect_type_is_held_as_json_text() {
    let record = r#"{"a":[1.50,{"b":null}]}"#;
    for text in ["{}", "true", r#"{"type":"object"}"#, r#"{"not":{"type":"string"}}"#] {
        let codec = codec(text);
        assert_eq!(round_trip(&codec, record), record.into(), "{text}");
        codec.from_json(record.as_bytes(), &mut Vec::new()).unwrap();
        assert!(codec.encode(&"not JSON".into(), &mut Vec::new()).is_err());
    }
}

#[test]
fn json_for_people_keeps_all_but_white_space_and_is_checked_on_the_way_in() {
    let codec = codec(r#"{"properties":{"n":{"type":"number","minimum":1}}}"#);
    let spaced = "{ \"z\" : \"a \\\" \\\\\" ,\n \"n\": 1.50 }";
    let (mut printed, mut body) = (Vec::new(), Vec::new());
    codec.to_json(&spaced.into(), &mut printed).unwrap();
    codec.from_json(spaced.as_bytes(), &mut body).unwrap();
    assert_eq!(printed, br#"{"z":"a \" \\","n":1.50}"#);
    for refused in [r#"{"n":0}"#, r#"{"n":01}"#, "{"] {
        assert!(codec.from_json(refused.as_bytes(), &mut body).is_err(), "{refused}");
    }
    assert_eq!(body, printed);
}

#[test]
fn long_chains_and_many_paths_of_references_end() {
    let definitions = |count: usize, body: &dyn Fn(String) -> String| {
        let one = |index| {
            format!(
                r#""d{index}":{}"#,
                body(format!(r##"{{"$ref":"#/definitions/d{}"}}"##, index + 1))
            )
        };
        let all = (0..count).map(one).collect::<Vec<_>>().join(",");
        format!(
            r##"{{"$ref":"#/definitions/d0","definitions":{{{all},"d{count}":{{"type":"integer"}}}}}}"##
        )
    };
    let chain = codec(&definitions(500, &|next| format!(r#"{{"properties":{{"a":{next}}}}}"#)));
    round_trip(&chain, &("{\"a\":".repeat(120) + "{}" + &"}".repeat(120)));
    let paths =
        codec(&definitions(40, &|next| format!(r#"{{"properties":{{"l":{next},"r":{next}}}}}"#)));
    round_trip(&paths, r#"{"l":{"r":{}}}"#);
    assert!(schema_text(paths.schema(), SchemaType::Json).is_err());

    let wrap = |inner, _| SchemaBuilder::array(inner).optional().build().unwrap();
    assert!(schema_text(&(0..128).fold(scalar(Type::Int8), wrap), SchemaType::Json).is_err());
    let deep = "{\"items\":".repeat(110) + "{}" + &"}".repeat(110);
    round_trip(&codec(&deep), &("[".repeat(110) + &"]".repeat(110)));
}

#[test]
fn many_uses_of_a_large_default_share_it() {
    let uses = (0..2_000).map(|index| {
        format!(r##""p{index}":{{"$ref":"#/definitions/d","connect.index":{index}}}"##)
    });
    let (uses, zeros) = (uses.collect::<Vec<_>>().join(","), "0,".repeat(20_000));
    let codec = codec(&format!(
        r#"{{"properties":{{{uses}}},"definitions":{{"d":{{"items":{{"type":"integer"}},"default":[{zeros}0]}}}}}}"#
    ));
    let error = codec.decode(&"{}".into()).unwrap_err();
    assert!(error.reason().contains("too many fields"), "{error}");
}

#[test]
fn a_codec_that_keeps_all_values_refuses_only_invalid_records() {
    let mut codec = codec(r#"{"type":"object","properties":{"id":{"type":"integer"}}}"#);
    let (more, huge) = (r#"{"more":2,"id":1}"#.into(), r#"{"id":18446744073709551615}"#.into());
    assert_eq!(codec.decode(&more), Ok(Value::Struct(vec![Value::Int64(1)])));
    assert!(codec.decode(&huge).is_err());

    headwater_formats::keep_all_values(&mut codec);
    let undeclared = Value::Map(vec![("more".into(), Value::Int64(2))]);
    assert_eq!(codec.decode(&more), Ok(Value::Struct(vec![Value::Int64(1), undeclared])));
    let number = Value::Decimal("18446744073709551615".parse().unwrap());
    assert_eq!(codec.decode(&huge), Ok(Value::Struct(vec![number])));
    let error = codec.decode(&r#"{"id":"a"}"#.into()).unwrap_err();
    assert_eq!(error.to_string(), "id: expected int64, found string");
}
