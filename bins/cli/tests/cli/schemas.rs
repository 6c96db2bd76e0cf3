//! `headwater schema`, and `produce` and `consume` with a real registry in this process.

// A test that meets what it does not expect ends there.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

mod administration;

use crate::process::run_with_input;
use serde_json::{Value, json};
use std::io::Write;
use std::process::Command;
use tempfile::TempDir;

const ORDER: &str =
    r#"{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "int"}]}"#;

/// A registry with its broker, and a folder for files.
struct Desk {
    registry: headwater_registry::testing::TestRegistry,
    folder: TempDir,
}

impl Desk {
    async fn new() -> Self {
        Self {
            registry: headwater_registry::testing::start().await.unwrap(),
            folder: tempfile::tempdir().unwrap(),
        }
    }

    fn save(&self, name: &str, bytes: impl AsRef<[u8]>) {
        std::fs::write(self.folder.path().join(name), bytes).unwrap();
    }

    /// Exit code, standard output and standard error.
    fn run(&self, line: &str, input: &str) -> (i32, String, String) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_headwater"));
        command
            .args(line.split(' '))
            .args(["--timeout", "2m"])
            .current_dir(self.folder.path())
            .env("HEADWATER_BOOTSTRAP_SERVER", self.registry.bootstrap())
            .env("HEADWATER_REGISTRY", self.registry.url())
            .env("HEADWATER_PROFILES", "profiles.toml");
        run_with_input(&mut command, input)
    }

    fn ok(&self, line: &str, input: &str) -> String {
        let (code, out, errors) = self.run(line, input);
        assert_eq!((code, errors.as_str()), (0, ""), "{line}");
        out
    }

    /// The output of a `consume` that does not convert, and only hints at that.
    fn raw(&self, line: &str) -> String {
        let (code, out, errors) = self.run(line, "");
        let is_hint = errors.lines().count() == 1 && errors.contains("--schemas prints them");
        assert!(code == 0 && is_hint, "{line}: {code}: {errors}");
        out
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{line} -o json"), "")).unwrap()
    }

    fn fails(&self, line: &str, input: &str, expected: i32, words: &[&str]) {
        let (code, _, errors) = self.run(line, input);
        assert!(
            code == expected && words.iter().all(|word| errors.contains(word)),
            "{line}: {code}: {errors}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schema_in_windows_1252_is_refused_and_its_conversion_keeps_the_euro_sign() {
    let desk = Desk::new().await;
    let start = "{\"type\": \"record\", \"name\": \"Price\", \"fields\":\r\n\
                 [{\"name\": \"currency\", \"type\": \"string\", \"default\": \"";
    desk.save("price.avsc", [start.as_bytes(), b"\x80\"}]}"].concat());
    let words = ["price.avsc: line 2 is not UTF-8", "save the file as UTF-8"];
    desk.fails("schema register p price.avsc", "", 1, &words);
    desk.fails("schema get p", "", 1, &["schema list"]);

    desk.save("price.avsc", [start, "€\"}]}"].concat());
    desk.ok("schema register p price.avsc", "");
    let stored: Value = serde_json::from_str(&desk.ok("schema get p", "")).unwrap();
    assert_eq!(stored["fields"][0]["default"], "€");
}

#[tokio::test(flavor = "multi_thread")]
async fn files_are_registered_checked_compared_and_moved() {
    let desk = Desk::new().await;
    desk.save("order.avsc", format!("\u{feff}{}\r\n", ORDER.replace(", ", ",\r\n")));
    desk.save(
        "order.JSON",
        Vec::from_iter(format!("\u{feff}{ORDER}").encode_utf16().flat_map(u16::to_le_bytes)),
    );
    for file in ["order.avsc", "order.JSON"] {
        assert_eq!(desk.json(&format!("schema check o {file}"))["compatible"], true);
        assert_eq!(
            desk.json(&format!("schema register o {file}")),
            json!({ "subject": "o", "version": 1, "id": 1 })
        );
    }
    desk.save("tax.avsc", ORDER.replace("}]", r#"}, {"name": "tax", "type": "int"}]"#));
    for verb in ["check", "register"] {
        desk.fails(
            &format!("schema {verb} o tax.avsc"),
            "",
            1,
            &["tax", "READER_FIELD_MISSING_DEFAULT_VALUE"],
        );
    }
    let diff = desk.ok("schema diff o --file tax.avsc", "");
    assert!(
        diff.contains("+      \"name\": \"tax\"")
            && diff.contains("older records): not compatible"),
        "{diff}"
    );
    desk.ok("schema register o - --type avro", &ORDER.replace("int", "long"));
    let diff = desk.json("schema diff o");
    assert_eq!(
        (&diff["backward"], &diff["forward"][0]["rule"]),
        (&json!([]), &json!("TYPE_MISMATCH"))
    );
    assert_eq!(desk.ok("schema get o 1", ""), desk.ok("schema get --id 1", ""));
    assert_eq!(desk.json("schema list o")["schemas"].as_array().unwrap().len(), 2);

    desk.save("money.proto", "syntax = \"proto3\";\r\nmessage Money { int32 cents = 1; }\r\n");
    desk.save(
        "pay.proto",
        "syntax = \"proto3\"; import \"money.proto\"; message Pay { Money amount = 1; }",
    );
    desk.ok("schema register money money.proto", "");
    desk.fails("schema register a pay.proto", "", 1, &["pay.proto: ", "Money", "--reference"]);
    desk.ok("schema register a pay.proto --reference money.proto=money:1", "");
    desk.fails("schema register a -", ORDER, 2, &["--type"]);
    desk.fails("schema get nobody", "", 1, &["schema list"]);

    let other = headwater_registry::testing::start().await.unwrap();
    assert_eq!(desk.json("schema export all.json"), json!({ "subjects": 3, "versions": 4 }));
    desk.ok("profile set login --registry https://alice:secret@localhost:1", "");
    assert_eq!(desk.json("profile list")["profiles"][0]["registry"], "https://localhost:1");
    desk.ok(&format!("profile set other --registry {}", other.url()), "");
    assert_eq!(
        desk.json("schema import all.json --profile other"),
        json!({ "added": 4, "present": 0, "kept": [] })
    );
    assert_eq!(
        desk.json(&format!("schema --registry {} list", other.url())),
        desk.json("schema list")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn json_lines_become_records_of_each_format_and_come_back() {
    let desk = Desk::new().await;
    desk.save("a.avsc", ORDER);
    desk.save("a.proto", "syntax = \"proto3\"; message First {} message Order { int32 id = 1; }");
    desk.save("a.json", r#"{"type":"object","properties":{"id":{"type":"integer"}}}"#);
    for (topic, message) in [("avsc", ""), ("proto", " --message Order"), ("json", "")] {
        let produce = format!("produce {topic} --registry {}{message}", desk.registry.url());
        desk.fails(&produce, "", 1, &[&format!("{topic}-value")]);
        desk.ok(&format!("{produce} --value-schema a.{topic}"), "\u{feff}{\"id\":1}\r\n\r\nnull\n");
        desk.fails(&produce, "{\"id\":2}\n{\"id\":\"x\"}\n", 1, &["line 2", "id"]);
        assert_eq!(
            desk.ok(&format!("consume {topic} -e --schemas"), ""),
            "{\"id\":1}\nnull\n{\"id\":2}\n"
        );
        assert!(
            desk.raw(&format!("consume {topic} -e")).starts_with("\0\0\0\0"),
            "the variable alone converts nothing"
        );
    }

    desk.save("key.avsc", r#""string""#);
    desk.ok(
        "produce keyed --key-schema key.avsc --value-schema-id 1 --json-lines",
        r#"{"key":"k","value":{"id":3}}"#,
    );
    let line = desk.ok("consume keyed -e --schemas -o json", "");
    assert!(line.contains(r#""key":"k","value":{"id":3}"#), "{line}");
    desk.ok("produce keyed --schemas --value-schema-id 1 --json-lines", &line);
    desk.ok("produce keyed --value-schema-id 1 --key \"k\"", "{\"id\":3}");
    let raw = desk.raw("consume keyed -e -f %k%s\\n");
    assert_eq!(raw, "\0\0\0\0\x04\x02k\0\0\0\0\x01\x06\n".repeat(3));
}

#[tokio::test(flavor = "multi_thread")]
async fn records_without_a_schema_are_printed_as_they_are() {
    let desk = Desk::new().await;
    desk.ok("schema register t-value - --type avro", ORDER);
    let lines = r#"{"key":{"hex":"000000000000002a"},"value":{"hex":"000000000102"}}
        {"key":{"hex":"0100000000000000000000000000000000"},"value":"plain"}
        {"value":{"hex":"0000000001"}}"#;
    desk.ok("produce t --json-lines", lines);
    let (code, out, errors) = desk.run("consume t -e --schemas -o json", "");
    let rows: Vec<Value> = out.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!((code, &rows[0]["key"]), (0, &json!({ "hex": "000000000000002a" })), "{errors}");
    let values = Value::from_iter(rows.iter().map(|row| row["value"].clone()));
    assert_eq!(values, json!([{ "id": 1 }, "plain", { "hex": "0000000001" }]));
    assert!(errors.contains("the value at offset 2"), "{errors}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failing_registry_is_an_error_and_the_group_keeps_its_place() {
    let desk = Desk::new().await;
    desk.ok("produce t", "plain");
    desk.ok("schema register t-value - --type avro", ORDER);
    desk.ok("produce t --schemas", "{\"id\":1}");
    // It answers the first request, and closes all later connections.
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let failing = format!("--registry {} -X max.retries=0", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let (mut first, _) = listener.accept().unwrap();
        std::io::BufRead::lines(std::io::BufReader::new(&first))
            .find(|line| line.as_ref().unwrap().is_empty());
        first.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}").unwrap();
        // The client would reuse an open connection, and wait for its timeout.
        drop(first);
        listener.incoming().for_each(drop);
    });
    let (code, out, errors) = desk.run(&format!("consume t -e -g g {failing}"), "");
    assert_eq!((code, out.as_str()), (3, "plain\n"), "{errors}");
    assert_eq!(desk.ok("consume t -e -g g --schemas", ""), "{\"id\":1}\n");
    for command in ["consume t", "produce t", "schema list"] {
        desk.fails(&format!("{command} {failing}"), "", 3, &["cannot be reached"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_subject_of_a_topic_gives_the_context_and_the_rules() {
    let desk = Desk::new().await;
    let pay = |first: &str, second: &str| {
        let fields = [first, second].map(|name| json!({"name": name, "type": "int"}));
        json!({"type": "record", "name": "Pay", "fields": fields}).to_string()
    };
    desk.ok("schema register ledger-value - --type avro", &pay("debit", "credit"));
    desk.ok("schema register :.eu:pay-value - --type avro", &pay("credit", "debit"));
    let line = "{\"credit\":1,\"debit\":2}\n";
    desk.ok("produce pay --schemas", line);
    desk.ok("produce pay --value-schema-id 1", line);
    assert_eq!(desk.raw("consume pay -e"), "\0\0\0\0\x01\x02\x04\n".repeat(2));
    assert_eq!(desk.ok("consume pay -e --schemas", ""), line.repeat(2));
    assert_eq!(desk.ok("schema get :.eu: --id 1", ""), desk.ok("schema get :.eu:pay-value", ""));
    let mut report = desk.json("schema check-migration");
    let notes = report.as_object_mut().unwrap().remove("notes").unwrap().to_string();
    assert!(notes.contains("without versions") && notes.contains("no aliases"), "{notes}");
    assert_eq!(report, json!({"subjects": 2, "versions": 2, "findings": []}));

    let rule = json!({"name": "hide", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT"});
    let mut file = json!({"headwater_schema_export": 1, "registry": {}, "versions": []});
    file["rules"] =
        json!({":.eu:pay-value": {"config": {"defaultRuleSet": {"domainRules": [rule]}}}});
    desk.ok("schema import -", &file.to_string());
    for command in ["produce pay --schemas", "produce pay --value-schema-id 1"] {
        desk.fails(command, line, 1, &["the rule hide", ":.eu:pay-value"]);
    }
}

/// The answers of a registry with one thing of each kind that does not carry over.
fn foreign_answer(path: &str) -> Option<Value> {
    let version = |number: i32, schema: &str| json!({"subject": "s", "version": number, "id": number, "schema": schema});
    let with = |mut answer: Value, member: &str, value: Value| {
        answer[member] = value;
        answer
    };
    Some(match path {
        "/subjects" => json!(["s"]),
        "/exporters" | "/dek-registry/v1/keks" | "/associations/subjects/s" => json!(["one"]),
        "/config" => json!({"compatibilityLevel": "FULL", "compatibilityPolicy": "LENIENT"}),
        "/config/s" => json!({"aliasForDeks": "t", "compatibilityPolicy": "OTHER"}),
        "/mode" => json!({"mode": "FORWARD"}),
        "/subjects/s/versions" => json!([1, 2, 3, 4, 5]),
        "/subjects/s/versions/1" => version(1, "{"),
        "/subjects/s/versions/2" => with(version(2, "a"), "schemaType", json!("XML")),
        "/subjects/s/versions/3" => with(version(3, " \"int\""), "guid", json!("g")),
        "/subjects/s/versions/4" => version(4, &format!("\"int\"{}", " ".repeat(1 << 20))),
        "/subjects/s/versions/5" => {
            with(version(5, "\"int\""), "metadata", json!({"sensitive": ["a"]}))
        }
        _ => return None,
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_before_a_migration_lists_all_that_would_not_carry_over() {
    let desk = Desk::new().await;
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let foreign = format!("--registry {} -X max.retries=0", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            let lines = std::io::BufRead::lines(std::io::BufReader::new(&stream));
            let head = Vec::from_iter(lines.map(Result::unwrap).take_while(|it| !it.is_empty()));
            // Any other method ends the thread, and so fails the command.
            let path = head[0].strip_prefix("GET ").unwrap().split([' ', '?']).next().unwrap();
            let (status, body) = match foreign_answer(path) {
                Some(answer) => (200, answer),
                None if path.starts_with("/config") => (404, json!({"error_code": 40408})),
                None => (404, json!({})),
            };
            let body = body.to_string();
            let head = format!(
                "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}",
                body.len()
            );
            write!(stream, "{head}\r\n\r\n{body}").unwrap();
        }
    });
    let (code, out, errors) = desk.run(&format!("schema check-migration {foreign} -o json"), "");
    assert_eq!(code, 1, "{errors}");
    let report: Value = serde_json::from_str(&out).unwrap();
    let findings = report["findings"].as_array().unwrap().iter();
    let found =
        Value::from_iter(findings.map(|it| json!([it["kind"], it["subject"], it["version"]])));
    let expected = json!([
        ["exporters", null, null],
        ["encryption_keys", null, null],
        ["unsupported_mode", null, null],
        ["unsupported_config", "s", null],
        ["unsupported_config", "s", null],
        ["unreadable_schema", "s", 1],
        ["unreadable_schema", "s", 2],
        ["other_guid", "s", 3],
        ["too_large", "s", 4],
        ["sensitive_metadata", "s", null],
        ["associations", "s", null],
    ]);
    assert_eq!(found, expected);
    desk.fails(
        &format!("schema export all.json {foreign}"),
        "",
        1,
        &["version 2 of s", "check-migration"],
    );
}
