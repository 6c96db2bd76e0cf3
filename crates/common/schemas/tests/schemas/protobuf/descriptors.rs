//! Schemas as descriptors: the base64 form, imports, and the order of messages.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use headwater_schemas::protobuf::{ProtobufSchema, is_built_in};
use headwater_schemas::{Import, ParsedSchema};
use prost::Message;
use prost_reflect::FileDescriptor;

use super::{EVERYTHING, parse, proto3, with_imports};

fn descriptor(schema: &ParsedSchema) -> FileDescriptor {
    schema.as_protobuf().unwrap().descriptor().unwrap()
}

/// Compiles the text with protox alone, as a client's build would.
fn compiled(text: &str) -> FileDescriptor {
    let mut pool = prost_reflect::DescriptorPool::global();
    let file = protox::file::File::from_source("a.proto", text).unwrap();
    pool.add_file_descriptor_proto(file.into()).unwrap();
    pool.get_file_by_name("a.proto").unwrap()
}

#[test]
fn a_descriptor_keeps_map_entries_in_their_place() {
    let text = "syntax = 'proto3'; package p; option go_package = 'g'; option java_multiple_files = true;
        message A { map<string, B> by_id = 1; message B {} optional int32 n = 2; oneof o { B b = 3; } }";
    let mut proto = compiled(text).file_descriptor_proto().clone();
    proto.message_type[0].field.iter_mut().for_each(|field| field.json_name = None);
    proto.message_type[0].nested_type[0].field.iter_mut().for_each(|field| field.json_name = None);
    let schema = parse(&STANDARD.encode(proto.encode_to_vec()));
    let expected = "syntax = \"proto3\";\npackage p;\n
option java_multiple_files = true;\noption go_package = \"g\";\n
message A {
  repeated .p.A.ByIdEntry by_id = 1;\n  optional int32 n = 2;\n
  oneof o {\n    .p.A.B b = 3;\n  }\n
  message ByIdEntry {
    option map_entry = true;\n  \n    string key = 1;\n    .p.A.B value = 2;\n  }
  message B {}\n}\n";
    assert_eq!(schema.canonical(), expected);
    assert_eq!(ProtobufSchema::text_of(&compiled(text)).unwrap(), expected);
    assert_eq!(parse(&schema.formatted("serialized").unwrap()).canonical(), expected);
    assert_eq!(schema.normalized(), parse(text).normalized());

    // The indexes of a record count the messages that the text declares.
    let children = |schema: &ParsedSchema| -> Vec<_> {
        let outer = descriptor(schema).messages().next().unwrap();
        assert!(outer.get_field(1).unwrap().is_map());
        outer.child_messages().map(|it| it.name().to_owned()).collect()
    };
    assert_eq!(children(&schema), ["ByIdEntry", "B"]);
    assert_eq!(children(&parse(text)), ["B", "ByIdEntry"]);
}

#[test]
fn the_canonical_text_compiles_to_the_same_options() {
    let source = EVERYTHING.replace("import public \"b.proto\";", "");
    let [before, after] = [&source, parse(&source).canonical()].map(|text| {
        let schema = parse(&ProtobufSchema::text_of(&compiled(text)).unwrap());
        let mut lines: Vec<_> = schema.normalized().lines().map(str::to_owned).collect();
        lines.sort();
        lines
    });
    assert_eq!(before, after);
    assert!(before.iter().any(|line| line.contains("(shop.v1.rule)")));
}

#[test]
fn the_serialized_form_keeps_defaults_ranges_and_confluents_options() {
    let text = parse(&parse(EVERYTHING).formatted("serialized").unwrap()).canonical().to_owned();
    for part in [r#"default = "\377\000a\n""#, "json_name = \"m\"", "7 to max", "10 to 12"] {
        assert!(text.contains(part), "{part} is not in {text}");
    }
    let schema = proto3(
        "message A { confluent.type.Decimal d = 1 [(confluent.field_meta).tags = 'PII',
         (confluent.field_meta) = { params: [{ key: 'scale' value: '2' }] rules { name: 'r' } unknown: 1 }]; }",
    );
    let text = parse(&schema.formatted("serialized").unwrap()).canonical().to_owned();
    let flat = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let option = r#"{ params: [ { value: "2", key: "scale" } ], tags: [ "PII" ], rules: [ { name: "r" } ] }"#;
    assert!(flat.contains(option), "{flat}");
}

#[test]
fn imports_may_be_missing_indirect_or_in_base64() {
    let inner = proto3("package c; message C { google.type.Money m = 1; }");
    let imports = [
        Import::new("c.proto", inner.formatted("serialized").unwrap()),
        Import::new("../b", "syntax = 'proto3'; import public 'c.proto'; message B { c.C c = 1; }"),
    ];
    let schema = with_imports(
        "syntax = 'proto3'; import 'missing.proto'; import '../b'; import '../b'; option (gone) = 1;
         option unknown = 2; message A { B b = 1 [(validate.rules).x = 1]; c.C c = 2; int32 n = 3 [default = 1]; }",
        &imports,
    );
    schema.validate().unwrap();
    let file = descriptor(&schema);
    assert_eq!(file.file_descriptor_proto().dependency, ["../b", "c.proto"]);
    assert!(file.parent_pool().get_message_by_name("google.type.Money").is_some());
}

#[test]
fn imports_in_a_circle_end() {
    let imports = [
        Import::new("a", "import public 'b'; message A { optional B b = 1; }"),
        Import::new("b", "import public 'a'; message B { optional A a = 1; }"),
    ];
    let schema = with_imports("import 'a'; message C { optional B b = 1; }", &imports);
    assert_eq!(descriptor(&schema).parent_pool().files().len(), 3);
    assert_eq!(schema.differences(&schema), []);
}

#[test]
fn every_built_in_file_compiles() {
    let types = "calendar_period color date datetime dayofweek decimal expr fraction interval \
        latlng money month phone_number postal_address quaternion timeofday";
    let well_known = "any api descriptor duration empty field_mask source_context struct \
        timestamp type wrappers";
    let names: Vec<_> = (types.split(' ').map(|it| format!("google/type/{it}.proto")))
        .chain(well_known.split(' ').map(|it| format!("google/protobuf/{it}.proto")))
        .chain(["meta", "type/decimal", "type/variant"].map(|it| format!("confluent/{it}.proto")))
        .collect();
    assert!(names.iter().all(|name| is_built_in(name)));
    assert!(!is_built_in("google/api/annotations.proto"));
    let text: String = names.iter().map(|name| format!("import '{name}';")).collect();
    assert_eq!(descriptor(&parse(&text)).file_descriptor_proto().dependency, names);
}

#[test]
fn a_schema_that_protoc_rejects_has_a_descriptor_but_no_serialized_form() {
    let schema = proto3("enum E { U = 0; } enum F { U = 1; } message M { F f = 1; }");
    schema.validate().unwrap();
    let field = descriptor(&schema).messages().next().unwrap().get_field(1).unwrap();
    assert_eq!(field.default_value().as_enum_number(), Some(1));
    assert_eq!(schema.formatted("serialized"), None);
}
