//! CSV and JSON arrays as the input of `produce`, the hints at options, and the errors for wrong JSON files.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::command_line::closed_port;
use crate::desk::Desk;
use headwater_broker::testing::TestBroker;
use headwater_harness::child::TimeLimited;
use std::io::Write;
use std::process::{Command, Stdio};

const CSV: &str = "id,note\n007,\"a, \"\"b\"\"\nc\"\n8,\n";
const ROWS: &str = r#"007 {"id":"007","note":"a, \"b\"\nc"}
8 {"id":"8","note":""}
"#;
const ARRAY: &str = "[\n  {\n    \"id\": \"a\",\n    \"n\": 1.50\n  },\n  {\"id\": 2, \"s\": \"], \\\" \\\\\"}\n]\n";

/// Writes the input to a new topic, and gives its keys and values.
fn written(desk: &Desk, topic: &str, options: &str, input: &str) -> String {
    desk.ok(&format!("topic create {topic} -p 1"), "");
    desk.ok(&format!("produce {topic} {options}"), input);
    desk.ok(&format!(r"consume {topic} -e --read-committed -f %k\x20%s\n"), "")
}

#[test]
fn each_form_of_csv_gives_the_same_objects() {
    let broker = TestBroker::start();
    let desk = Desk::at(broker.bootstrap());
    let row = "\"a, \"\"b\"\"\nc\"";
    for (at, (options, input)) in [
        ("--csv", CSV.to_owned()),
        ("--csv --transactional-id t", CSV.to_owned()),
        ("--csv", format!("\u{feff}\r\n\"id\";note;\r\n007;{row};\r\n;;\r\n8;;")),
        ("--csv", format!("sep=;\nid;note\r007;{row}\r8;\r")),
        ("--csv", format!("id\tnote\n007\t{row}\n\n8\t\n")),
        ("--csv --delimiter :", format!("id:note\n007:{row}\n8:\"\"")),
    ]
    .into_iter()
    .enumerate()
    {
        let options = format!("{options} --key-column id");
        assert_eq!(written(&desk, &format!("t{at}"), &options, &input), ROWS, "{input}");
    }
    written(&desk, "gone", "--csv --key-field id -Z", CSV);
    assert_eq!(desk.ok("consume gone -e -o 1 -f %k=%S", ""), "8=-1");
}

#[test]
fn an_array_gives_its_elements_with_all_their_digits() {
    let broker = TestBroker::start();
    let desk = Desk::at(broker.bootstrap());
    let expected = r#"a {"id":"a","n":1.50}
2 {"id":2,"s":"], \" \\"}
"#;
    assert_eq!(written(&desk, "a", "--json-array --key-field id", ARRAY), expected);
    let pages = "\u{feff}[1e400, [ 2 ]]\r\n[]\r\n[\"x\"]";
    assert_eq!(written(&desk, "b", "--json-array", pages), " 1e400\n [2]\n \"x\"\n");
}

#[test]
fn records_are_written_before_the_input_ends() {
    let broker = TestBroker::start();
    let desk = Desk::at(broker.bootstrap());
    for (option, start, end) in [("csv", "a\n1\n", "2\n"), ("json-array", "[{\"a\":\"1\"},", "2]")]
    {
        desk.ok(&format!("topic create {option} -p 1"), "");
        let mut command = Command::new(env!("CARGO_BIN_EXE_headwater"));
        command.args(["produce", option, &format!("--{option}"), "--timeout", "2m"]);
        command.env("HEADWATER_BOOTSTRAP_SERVER", broker.bootstrap());
        command.env("HEADWATER_PROFILES", desk.path("none"));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).start();
        child.stdin.as_mut().unwrap().write_all(start.as_bytes()).unwrap();
        assert_eq!(desk.ok(&format!("consume {option} -n 1"), ""), "{\"a\":\"1\"}\n");
        child.stdin.as_mut().unwrap().write_all(end.as_bytes()).unwrap();
        assert!(child.wait().success());
    }
}

#[test]
fn damaged_input_is_refused_by_line_and_aborts_its_transaction() {
    let broker = TestBroker::start();
    let desk = Desk::at(broker.bootstrap());
    desk.ok("topic create t", "");
    let endless = format!("a\n\"{}", "x\n".repeat(20_000));
    for (options, input, part) in [
        ("--csv", "a,b\r\n\"1\r\n\",2\r\n3\r\n", "line 4: the row has 1 column, but"),
        ("--csv", "a,b\n1,\"x\n2,y\n", "line 2: a cell begins with a quote"),
        ("--csv", "a,b\n1,\"x\n2,\"y\"\n", "line 2: a cell begins with a quote"),
        ("--csv", "Report,\na,b\n", "column 2 has no name"),
        ("--csv", "a,a\n", "\"a\" twice"),
        ("--csv", "a,b;c\n", "--delimiter"),
        ("--csv --key-field id", "a\n", "no column \"id\""),
        ("--csv -X max.request.size=20000", &endless, "longer than 20000 bytes"),
        ("--json-array", "[1,\n2", "line 2: the input ends before"),
        ("--json-array", "[1,\n2 3]", "line 2: more text follows"),
        ("--json-array", "[1,\n]", "line 2: JSON allows no comma"),
        ("--json-array", "[{\n// a\n}]", "line 2: JSON allows no comments"),
        ("--json-array", "{\"a\": []}", "not an array"),
        ("--json-array --key-field id", "[{}]", "key field \"id\""),
        ("--json-lines", "{\"timestamp\": \"x\", \"id\": 1}", "leave out the option"),
    ] {
        desk.says(&format!("produce t --transactional-id t {options}"), input, 1, part);
    }
    assert_eq!(desk.ok("consume t -e --read-committed", ""), "");
}

#[test]
fn lines_stay_lines_and_get_one_hint() {
    let broker = TestBroker::start();
    let desk = Desk::at(broker.bootstrap());
    desk.ok("topic create t -p 1", "");
    desk.says("produce t", CSV, 0, "--csv");
    desk.says("produce t", ARRAY, 0, "--json-array");
    assert_eq!(desk.ok("consume t -e", ""), format!("{CSV}{ARRAY}"));
    desk.says("produce t", r#"[{"id":1},null]"#, 0, "--json-array");
    desk.says("produce t", "[{\"a\": 1}, {\"a\": 2}]", 0, "--json-array");
    desk.save("a.csv", "1,2\n");
    assert_eq!(desk.run("produce t a.csv a.csv", "").2.matches("--csv").count(), 1);
    for input in
        ["[INFO] a\n", "hello, world\nyes, you\n", "{\"a\":1,\"b\":2}\n[1,2]\n", "1,2\n3,4\n"]
    {
        desk.ok("produce t", input);
    }
    desk.ok("produce t --raw", CSV);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schema_gives_cells_their_types_and_consume_hints_at_it() {
    let registry = headwater_registry::testing::start().await.unwrap();
    let desk = Desk::at(registry.bootstrap()).with("HEADWATER_REGISTRY", registry.url());
    desk.save("key.avsc", "\"long\"");
    desk.save(
        "v.avsc",
        r#"{"type": "record", "name": "V", "fields": [{"name": "id", "type": "long"},
            {"name": "zip", "type": "string"}, {"name": "paid", "type": ["null", "boolean"]}]}"#,
    );
    desk.save(
        "v.json",
        r#"{"type": "object", "properties": {"id": {"type": "integer"}, "zip": {"type": "string"},
            "paid": {"type": "boolean"}}}"#,
    );
    desk.save(
        "v.proto",
        "syntax = \"proto3\"; message V { int32 id = 1; string zip = 2; bool paid = 3; }",
    );
    for (topic, paid) in [("avsc", r#","paid":null"#), ("json", ""), ("proto", r#","paid":false"#)]
    {
        desk.ok(&format!("topic create {topic} -p 1"), "");
        let line = format!("produce {topic} --value-schema v.{topic} --key-schema key.avsc");
        desk.ok(&format!("{line} --csv --key-field id"), "ID,Zip,paid\n1,01234,TRUE\n2,5,\n");
        let element = r#"{"id":3,"zip":"6","paid":true}"#;
        desk.ok(&format!("{line} --json-array --key-field id"), &format!("[{element}]"));
        assert_eq!(
            desk.ok(&format!(r"consume {topic} -e --schemas -f %k\x20%s\n"), ""),
            format!(
                "1 {{\"id\":1,\"zip\":\"01234\",\"paid\":true}}\n2 {{\"id\":2,\"zip\":\"5\"{paid}}}\n3 {element}\n"
            )
        );
    }
    desk.says("produce avsc --schemas --csv", "id,zip,paid\n\"1,5\",a,\n", 1, "line 2: the value");
    desk.save(
        "day.avsc",
        r#"{"type": "record", "name": "D", "fields": [{"name": "day", "type": {"type": "int", "logicalType": "date"}}]}"#,
    );
    let days = "day\n2026-02-28\n46081\n";
    desk.says("produce days --value-schema day.avsc --csv", days, 1, "line 3: the value");
    desk.says("produce avsc --schemas", "id,zip,paid\n", 1, "--csv");

    let (code, output, errors) = desk.run("consume avsc -e -f %o", "");
    assert_eq!((code, output.as_str(), errors.matches("--schemas").count()), (0, "012", 1));
    desk.ok("produce numbers --json-lines", r#"{"value": {"hex": "0000019300000001"}}"#);
    desk.ok("consume numbers -e", "");
}

#[test]
fn a_rejected_record_gets_the_hint_for_its_cause() {
    let (_port, registry) = closed_port();
    let registry = format!("http://{registry}");
    let broker = TestBroker::start_with([("confluent.schema.registry.url", registry.as_str())]);
    let desk = Desk::at(broker.bootstrap());
    desk.ok("topic create checked --config confluent.value.schema.validation=true", "");
    desk.says("produce checked", "a\n", 1, "help: the topic validates schemas");
    desk.ok("topic create schema --config cleanup.policy=compact", "");
    desk.says("produce schema", "a\n", 1, "help: a compacted topic");
}

#[test]
fn mistakes_in_json_files_are_named() {
    let (_port, address) = closed_port();
    let desk = Desk::at(&address).with("HEADWATER_CONNECT", &address);
    let (connector, plan) = ("connector create f", "partition reassign --file f");
    for (line, text, part) in [
        (connector, "// orders\n{\"name\": \"a\"}", "JSON allows no comment"),
        (connector, "{\n  // orders\n}", "line 2, column 3: JSON allows no comments"),
        (connector, "{\"name\": \"a\",}", "no comma before"),
        (connector, "{“name”: “a”}", "straight double quotes"),
        ("connector offsets a --from-file f", "{offsets: []}", "name needs double quotes"),
        (plan, r#"{"partitions": [{"partition": "0"}]}"#, "a whole number without quotes"),
        (plan, r#"{"partitions": [{"replicas": 1}]}"#, "expected an array"),
        (plan, r#"{"partitions": ["#, "ends too early"),
        (plan, "7", "an object with the field partitions"),
    ] {
        desk.save("f", text);
        desk.says(line, "", 2, part);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tombstone_gets_a_hint_if_its_key_may_need_a_schema() {
    let registry = headwater_registry::testing::start().await.unwrap();
    let desk = Desk::at(registry.bootstrap());
    desk.says("produce av -K: -Z", "2:\n", 0, "if the keys of av have a schema");

    let desk = desk.with("HEADWATER_REGISTRY", registry.url());
    desk.ok("produce av -K: -Z", "2:\n");
    desk.save("id.avsc", "\"long\"");
    desk.ok("schema register av-key id.avsc", "");
    desk.ok("schema register av-value id.avsc", "");
    desk.says("produce av -K: -Z", "2:\n", 0, "hint: the keys of av have a schema");
    desk.ok("produce av -K: -Z --schemas", "2:\n");
}
