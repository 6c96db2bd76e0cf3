//! Protobuf schemas: their texts, their descriptors and the rules of compatibility.

mod descriptors;
mod rules;
mod text;

use headwater_schemas::{Import, ParsedSchema, SchemaType};

fn with_imports(text: &str, imports: &[Import]) -> ParsedSchema {
    ParsedSchema::parse(SchemaType::Protobuf, text, imports)
        .unwrap_or_else(|e| panic!("{e}: {text}"))
}

fn parse(text: &str) -> ParsedSchema {
    with_imports(text, &[])
}

fn proto3(body: &str) -> ParsedSchema {
    parse(&format!("syntax = 'proto3'; {body}"))
}

/// The reason why the registry would refuse the text as a new schema.
fn refusal(text: &str) -> String {
    let parsed = ParsedSchema::parse(SchemaType::Protobuf, text, &[]);
    parsed.and_then(|schema| schema.validate()).expect_err(text).to_string()
}

/// Uses nearly the whole grammar, in a careless layout.
const EVERYTHING: &str = r#"
// A comment.
syntax = 'proto2'; import public "b.proto"; import "google/protobuf/descriptor.proto";
package shop.v1; /* another */ option java_package = "com." 'shop';
service Till { option deprecated = true; rpc Pay(stream Order) returns (Order) {}
  rpc Undo(Order) returns (stream .shop.v1.Order) { option deprecated = true; } }
enum State { option allow_alias = true; reserved 7 to max, 5; reserved "GONE";
  OPEN = 0; NEW = 0 [deprecated = true]; LOST = -0x2; }
extend google.protobuf.FieldOptions { optional Rule rule = 5000; }
message Order {
  enum Size { S = 0; }
  message Line { required int32 count = 1; message Note {} }
  oneof payer { string card = 9; Line line = 8; }
  map<string,Line> lines = 3;
  optional bytes mark = 2 [json_name = "m", default = "\xff\0a\n", deprecated = true];
  repeated group Part = 4 { optional double weight = 1 [default = -inf]; }
  optional float tax = 1 [(rule).min = 1.50, (rule).tags = "a"];
  optional State state = 5 [(rule) = { tags: "x" tags: ["y"] inner { min: 010 } }];
  extensions 100 to 199, 300; reserved 20, 10 to 12; option deprecated = false;;
}
message Rule { optional double min = 1; repeated string tags = 2; optional Rule inner = 3; }
"#;
