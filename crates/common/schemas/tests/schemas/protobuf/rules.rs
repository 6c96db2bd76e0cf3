//! The rules of compatibility.

use headwater_schemas::json::Json;
use headwater_schemas::{Import, ParsedSchema};

use super::{parse, proto3, with_imports};

/// Each difference as rule and path, sorted. An incompatible one begins with "!".
fn changes(writer: &ParsedSchema, reader: &ParsedSchema) -> Vec<String> {
    let found = reader.differences(writer).into_iter();
    let mut lines: Vec<_> = found
        .map(|it| format!("{}{} {}", if it.compatible { "" } else { "!" }, it.rule, it.path))
        .collect();
    lines.sort();
    lines
}

#[test]
fn each_rule_has_its_path_and_verdict() {
    let table = "
        int32 a = 1; | int32 b = 1; int32 c = 2; | FIELD_ADDED #/M/2, FIELD_NAME_CHANGED #/M/1
        int32 a = 1; | reserved 1; | FIELD_REMOVED #/M/1
        int32 a = 1; | M a = 1; | !FIELD_KIND_CHANGED #/M/1
        M a = 1; | map<int32, M> a = 1; | !FIELD_KIND_CHANGED #/M/1
        M a = 1; message N {} | N a = 1; message N {} | !FIELD_NAMED_TYPE_CHANGED #/M/1
        M a = 1; | repeated .M a = 1; |
        map<int32, string> a = 1; | map<int64, bytes> a = 1; |
        map<int32, M> a = 1; | map<string, M> a = 1; | !FIELD_SCALAR_KIND_CHANGED #/M/1
        map<int32, M> a = 1; | map<int32, bool> a = 1; | !FIELD_KIND_CHANGED #/M/1
        map<bool, M> a = 1; | repeated AEntry a = 1; message AEntry { option map_entry = true; bool key = 1; M value = 2; } |
        optional bool a = 1; | repeated bool a = 1; | !FIELD_NUMERIC_LABEL_CHANGED #/M/1
        optional bytes a = 1; | repeated string a = 1; | FIELD_STRING_OR_BYTES_LABEL_CHANGED #/M/1
        bool a = 1; | repeated bool a = 1; |
        bool a = 1; | E a = 1; enum E { X = 0; } | ENUM_ADDED #/M/E
        enum E { X = 0; } | | ENUM_REMOVED #/M/E
        enum E { X = 0; Y = 1; } | enum E { Z = 0; Y = 2; } | ENUM_CONST_ADDED #/M/E/2, ENUM_CONST_CHANGED #/M/E/0, ENUM_CONST_REMOVED #/M/E/1
        message A {} message B {} | message B {} message C {} | !MESSAGE_REMOVED #/M/A, MESSAGE_ADDED #/M/C, MESSAGE_MOVED #/M/B
        bool a = 1; | oneof o { bool a = 1; bool b = 2; } | ONEOF_ADDED #/M/o, ONEOF_FIELD_ADDED #/M/o/2
        bool a = 1; | oneof o { float a = 1; } | !FIELD_SCALAR_KIND_CHANGED #/M/o/1, ONEOF_ADDED #/M/o
        bool a = 1; bool b = 2; | oneof o { bool a = 1; bool b = 2; } | !MULTIPLE_FIELDS_MOVED_TO_ONEOF #/M/o, ONEOF_ADDED #/M/o
        bool a = 1; oneof o { bool b = 2; } | oneof o { bool a = 1; bool b = 2; } | !FIELD_MOVED_TO_EXISTING_ONEOF #/M/o
        oneof o { bool a = 1; bool b = 2; } | | ONEOF_REMOVED #/M/o
        oneof o { bool a = 1; } | oneof o { bool b = 2; } | !ONEOF_FIELD_REMOVED #/M/o/1, ONEOF_FIELD_ADDED #/M/o/2
        oneof o { bool a = 1; bool b = 2; } | bool a = 1; | !ONEOF_FIELD_REMOVED #/M/o/2, ONEOF_FIELD_MOVED_TO_TOP_LEVEL #/M/1, ONEOF_REMOVED #/M/o
        google.protobuf.Timestamp a = 1; | google.protobuf.Duration a = 1; | !FIELD_NAMED_TYPE_CHANGED #/M/1";
    for row in table.lines().skip(1) {
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        let [writer, reader] = [0, 1].map(|it| proto3(&format!("message M {{ {} }}", cells[it])));
        assert_eq!(changes(&writer, &reader).join(", "), cells[2], "{row}");
    }
    let (without, with) = (parse("message M {}"), parse("message M { required bool a = 1; }"));
    assert_eq!(changes(&without, &with), ["!REQUIRED_FIELD_ADDED #/M/1"]);
    assert_eq!(changes(&with, &without), ["!REQUIRED_FIELD_REMOVED #/M/1"]);
    assert!(with.differences(&without)[0].message.contains("field M.a"));
    assert_eq!(changes(&without, &parse("package p; message M {}")), ["!PACKAGE_CHANGED #/"]);
}

#[test]
fn scalars_are_compatible_within_their_family() {
    let families = "int32 int64 uint32 uint64 bool,sint32 sint64,string bytes,fixed32 sfixed32,\
        fixed64 sfixed64,float,double";
    let all = || families.split(',').flat_map(|it| it.split(' ').map(move |name| (it, name)));
    let schema = |name| proto3(&format!("message M {{ {name} a = 1; }}"));
    for (family, from) in all() {
        for (other, to) in all() {
            assert_eq!(changes(&schema(from), &schema(to)).is_empty(), family == other);
        }
    }
}

#[test]
fn a_change_at_the_end_of_a_long_chain_of_imported_types_breaks_the_field() {
    // Each link has two fields, so a walk of every path would never end.
    let schema = |last: &str| {
        let link = |it| format!("message T{it} {{ T{0} a = 1; T{0} b = 2; }}", it + 1);
        let links: String = (0..3_000).map(link).collect();
        let text =
            format!("syntax = 'proto3'; {links} message T3000 {{ T0 a = 1; {last} b = 2; }}");
        with_imports("import 't'; message M { optional T0 t = 1; }", &[Import::new("t", text)])
    };
    assert_eq!(changes(&schema("int32"), &schema("int64")), [""; 0]);
    let found = changes(&schema("int32"), &schema("string"));
    assert!(found.contains(&"!FIELD_SCALAR_KIND_CHANGED #/T3000/2".to_owned()));
    assert!(found.contains(&"!FIELD_NAMED_TYPE_CHANGED #/M/1".to_owned()));
}

#[test]
#[ignore = "needs Confluent's examples"]
fn confluents_examples_agree() {
    let cases = crate::shared_cases("protobuf/diff-schema-examples.json");
    assert!(!cases.is_empty());
    for case in &cases {
        let text = |it: &Json, key: &str| it.get(key).unwrap().as_str().unwrap().to_owned();
        let list = |key: &str| case.get(key).and_then(Json::as_array).unwrap_or_default();
        let [writer, reader] = ["original", "update"].map(|side| {
            let imports = list(&format!("{side}_dependencies")).iter();
            let imports = imports.map(|it| Import::new(text(it, "name"), text(it, "dependency")));
            let schema =
                with_imports(&text(case, &format!("{side}_schema")), &Vec::from_iter(imports));
            schema.validate().unwrap();
            assert!(schema.formatted("serialized").is_some());
            schema
        });
        let found = reader.differences(&writer);
        let compatible = found.iter().all(|it| it.compatible);
        let mut found: Vec<_> = found.iter().map(|it| format!("{} {}", it.rule, it.path)).collect();
        let mut expected: Vec<_> = list("changes").iter().map(|it| it.as_str().unwrap()).collect();
        found.sort();
        expected.sort();
        let name = text(case, "description");
        assert_eq!(found, expected, "{name}");
        assert_eq!(Some(compatible), case.get("compatible").unwrap().as_bool(), "{name}");
    }
}
