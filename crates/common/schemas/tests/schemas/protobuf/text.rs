//! The stored text, the normalized text, and the refusals of bad texts.

use headwater_schemas::limits::PROTOBUF_DEPTH_MAX;
use headwater_schemas::{ParsedSchema, SchemaType};
use proptest::prelude::*;

use super::{EVERYTHING, parse, proto3, refusal};

#[test]
fn the_canonical_text_has_confluents_layout() {
    // A nested message indents its empty lines too. A tilde stands for the end of such a line.
    let expected = r#"syntax = "proto2";
package shop.v1;

import "google/protobuf/descriptor.proto";
import public "b.proto";

option java_package = "com.shop";

message Order {
  reserved 20, 10 to 12;

  option deprecated = false;

  map<string, Line> lines = 3;
  optional bytes mark = 2 [
    deprecated = true,
    default = "\377\000a\n",
    json_name = "m"
  ];
  optional float tax = 1 [
    (rule).min = 1.50,
    (rule).tags = "a"
  ];
  optional State state = 5 [(rule) = {
    tags: [
      "x",
      "y"
    ],
    inner: {
      min: 010
    }
  }];

  oneof payer {
    string card = 9;
    Line line = 8;
  }

  repeated group Part = 4 {
    optional double weight = 1 [default = -inf];
  }

  extensions 100 to 199, 300;

  message Line {
    required int32 count = 1;
  ~
    message Note {}
  }
  enum Size {
    S = 0;
  }
}
message Rule {
  optional double min = 1;
  repeated string tags = 2;
  optional Rule inner = 3;
}
enum State {
  reserved 7 to max, 5;
  reserved "GONE";
  option allow_alias = true;
  OPEN = 0;
  NEW = 0 [deprecated = true];
  LOST = -2;
}

extend google.protobuf.FieldOptions {
  optional Rule rule = 5000;
}

service Till {
  option deprecated = true;

  rpc Pay (stream Order) returns (Order);
  rpc Undo (Order) returns (stream .shop.v1.Order) {
    option deprecated = true;
  };
}
"#
    .replace('~', "");
    let schema = parse(EVERYTHING);
    schema.validate().unwrap();
    assert_eq!(schema.canonical(), expected);
    assert_eq!(parse(&expected).canonical(), expected);
    assert_eq!(schema.name().unwrap(), "shop.v1.Order");
    assert_eq!(schema.field_names()[..2], ["lines", "mark"]);
}

#[test]
fn normalizing_sorts_and_qualifies_and_is_a_fixed_point() {
    let normalized = parse(EVERYTHING).normalized();
    for part in [
        "message Order {\n  reserved 10 to 12;\n  reserved 20;\n",
        "tax = 1 [(shop.v1.rule) = {\n    min: 1.5,\n    tags: \"a\"\n  }];\n  optional bytes mark",
        "    default = \"\\377\\000a\\n\",\n    deprecated = true,\n",
        "  map<string, .shop.v1.Order.Line> lines = 3;\n",
        "    inner: {\n      min: 8\n    },\n    tags: [\n",
        "    .shop.v1.Order.Line line = 8;\n    string card = 9;\n",
        "  extensions 100 to 199;\n  extensions 300;\n",
        "  LOST = -2;\n  NEW = 0 [deprecated = true];\n  OPEN = 0;\n",
        "extend .google.protobuf.FieldOptions {",
        "rpc Pay (stream .shop.v1.Order) returns (.shop.v1.Order);",
    ] {
        assert!(normalized.contains(part), "{part} is not in {normalized}");
    }
    assert!(normalized.starts_with("package shop.v1;\n"));
    assert_eq!(parse(&normalized).normalized(), normalized);
}

#[test]
fn ignore_extensions_keeps_only_standard_options_and_confluents() {
    let text = parse(EVERYTHING).formatted("ignore_extensions").unwrap();
    assert!(!text.contains("(rule)") && !text.contains("exten") && text.contains("json_name"));
    let schema = proto3("message A { int32 a = 1 [(x) = 1, (confluent.field_meta).doc = 'd']; }");
    let text = schema.formatted("ignore_extensions").unwrap();
    assert!(text.contains("int32 a = 1 [(confluent.field_meta).doc = \"d\"];"), "{text}");
    assert_eq!(schema.formatted("resolved"), None);
}

#[test]
fn a_refusal_names_the_place() {
    for (body, reason) in [
        ("\nmessage A { int32 a = ; }", "line 2, column 23: expected an integer"),
        ("message A { int32 a = 1 }", "expected ';', found '}'"),
        ("message A { int32 a = 1;", "found the end of the text"),
        ("message A { required int32 a = 1; }", "proto3 has no required fields"),
        ("message A { repeated map<int32, int32> a = 1; }", "takes no label"),
        ("option a = 'b", "a string has no end"),
        ("/* message A {}", "a comment without an end"),
        ("message A { B b = 1; }", "A.b: neither the schema nor its references declare the type B"),
        ("import '/etc/hosts'; message A { map<int32, B> b = 1; }", "declare the type B"),
        ("message A { int32 a = 1; oneof o { int32 b = 1; } }", "A.b: field a has the number 1"),
        ("message A { int32 a = 1; int32 a = 2; }", "A.a: the message has two fields"),
        ("message A { int32 a = 0; }", "A.a: the number 0 is not between"),
        ("message A { map<float, A> a = 1; }", "cannot have the type float"),
        ("message A {} enum A { X = 0; }", "declares this type twice"),
    ] {
        let found = refusal(&format!("syntax = 'proto3'; {body}"));
        assert!(found.contains(reason), "{body}: {found}");
    }
    assert!(refusal("message A { int32 a = 1; }").contains("expected 'optional'"));
    assert!(refusal("edition = '2023';").contains("editions are not supported"));
    for text in ["not a schema", "abcd", "eAE=", r#"{"type":"string"}"#] {
        assert!(refusal(text).starts_with("line 1, column 1"), "{text}");
    }
}

#[test]
fn nesting_and_names_are_bounded() {
    let nested = |depth: usize| "message A {".repeat(depth) + &"}".repeat(depth);
    let deepest = parse(&nested(PROTOBUF_DEPTH_MAX));
    deepest.validate().unwrap();
    // Like protoc, protox compiles at most 31 levels.
    assert!(deepest.as_protobuf().unwrap().descriptor().is_err());
    let compiled = parse(&nested(31));
    assert_eq!(parse(&compiled.formatted("serialized").unwrap()).canonical(), compiled.canonical());
    assert_eq!(deepest.differences(&deepest), []);
    for text in [
        nested(PROTOBUF_DEPTH_MAX + 1),
        nested(100_000),
        format!("option a = {}", "[".repeat(100_000)),
        format!("option a = {}", "{a".repeat(100_000)),
        format!("option (a){} = 1;", ".a".repeat(100_000)),
        format!("message A {{ {}", "optional group A = 1 {".repeat(50_000)),
    ] {
        assert!(refusal(&text).contains("nested deeper"));
    }
    let name = "N".repeat(600);
    assert!(refusal(&format!("message {name}{name} {{}}")).contains("longer than"));
    assert!(refusal(&format!("package {name}; message {name} {{}}")).contains("longer than"));
}

proptest! {
    #[test]
    fn a_damaged_text_is_refused_or_has_a_fixed_point(
        at in 0..EVERYTHING.len() - 12,
        cut in 0..12_usize,
        insert in "[-{}<>\\[\\]().,:;='\"\\\\/*a1 ]{0,2}",
    ) {
        let text = format!("{}{insert}{}", &EVERYTHING[..at], &EVERYTHING[at + cut..]);
        if let Ok(schema) = ParsedSchema::parse(SchemaType::Protobuf, &text, &[]) {
            let again = parse(schema.canonical());
            prop_assert_eq!(again.canonical(), schema.canonical());
            prop_assert_eq!(again.normalized(), schema.normalized());
            prop_assert_eq!(again.formatted("serialized"), schema.formatted("serialized"));
            prop_assert_eq!(again.differences(&schema), []);
        }
    }
}
