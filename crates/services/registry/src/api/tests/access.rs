//! The permissions that the handlers check.

use super::{CLUSTER, Rig, avro, holder, with};
use crate::api::canonical_path;
use headwater_http::Operation::{AlterConfigs, Delete, Describe, DescribeConfigs, Write};
use serde_json::{Value, json};

/// `orders-value` (id 3) refers to `middle` (2), which refers to version 1 of `base` (1). Version 2 of `base` (4) and
/// `hr-value` (5) have no referrer.
fn shop() -> Rig {
    let mut rig = Rig::new();
    rig.register("base", avro(&["x"]));
    rig.register("middle", holder("base", 1));
    let order = json!({
        "schema": r#"{"type":"record","name":"O","fields":[{"name":"h","type":"H"}]}"#,
        "references": [{"name": "H", "subject": "middle", "version": 1}],
    });
    rig.register("orders-value", order);
    rig.register("base", avro(&["x", "y?"]));
    rig.register("hr-value", avro(&["salary"]));
    rig
}

#[test]
fn a_consumer_reads_its_schemas_and_all_that_they_refer_to() {
    let mut rig = shop();
    let guids = [1, 5].map(|id| rig.ok(&format!("GET /schemas/ids/{id}"))["guid"].clone());
    let [base, hr] = guids.map(|guid| format!("GET /schemas/guids/{}", guid.as_str().unwrap()));
    rig.ok("DELETE /subjects/orders-value");
    rig.grants = Some(&[(Describe, "orders")]);
    for line in [
        "GET /schemas/ids/3",
        "GET /schemas/ids/3?subject=orders-value&format=resolved",
        "GET /schemas/ids/1/schema",
        "GET /subjects/orders-value/versions/1?deleted=true",
        "GET /subjects/middle/versions/latest",
        "GET /subjects/base/versions/1/schema",
        "GET /config",
        "GET /mode/:.__GLOBAL:?defaultToGlobal=true",
        "GET /config/orders-value?defaultToGlobal=true",
        &base,
    ] {
        rig.ok(line);
    }
    assert_eq!(rig.send("POST /subjects/base", avro(&["x"]))["id"], 1);
    for line in [
        "GET /schemas/ids/4",
        "GET /schemas/ids/5?subject=orders-value",
        "GET /schemas/ids/5?subject=hr-value",
        "GET /schemas/ids/5/subjects",
        "GET /subjects/base/versions/2",
        "GET /subjects/base/versions/latest",
        "GET /subjects/base/versions/9",
        "GET /subjects/absent/versions/1/schema",
        "GET /config/hr-value",
        "GET /mode/base",
        &hr,
    ] {
        let (code, message) = rig.call(line, Value::Null).unwrap_err();
        assert!(code == 403 && !message.contains("hr"), "{line}: {code} {message}");
    }
    for body in [avro(&["x", "y?"]), avro(&["absent"])] {
        assert_eq!(rig.refuses("POST /subjects/base", body), 403);
    }
    assert_eq!(rig.refuses("POST /subjects/hr-value", avro(&["salary"])), 403);
    assert_eq!(rig.ok(&format!("{hr}/ids")), json!([]));
    assert_eq!(rig.code("GET /schemas/ids/6"), 40403);
}

#[test]
fn a_reference_gives_its_author_no_access() {
    let mut rig = shop();
    rig.grants = Some(&[(Describe, "orders"), (Describe, "mine"), (Write, "mine")]);
    rig.register("mine-key", holder("base", 1));
    rig.register("mine-value", avro(&[]));
    for line in [
        "POST /subjects/mine-value/versions",
        "POST /subjects/mine-value",
        "POST /compatibility/subjects/mine-value/versions?verbose=true",
    ] {
        for (subject, version) in [("hr-value", 1), ("base", 2), ("base", -1), ("absent", 1)] {
            assert_eq!(rig.refuses(line, holder(subject, version)), 403, "{line} {subject}");
        }
    }
    let line = "POST /contexts/dev/subjects/mine-value/versions";
    assert_eq!(rig.refuses(line, holder(":.:hr-value", 1)), 403);
}

#[test]
fn lists_show_only_the_subjects_of_the_caller() {
    let mut rig = shop();
    rig.register("mine-value", avro(&["salary"]));
    rig.register(":.dev:mine-value", avro(&[]));
    rig.register(":.dev:hr-value", avro(&["salary"]));
    rig.register(":.hr:hr-value", avro(&[]));
    rig.grants = Some(&[(Describe, "mine"), (Describe, "base"), (Delete, "base")]);
    assert_eq!(rig.ok("GET /subjects"), json!([":.dev:mine-value", "base", "mine-value"]));
    assert_eq!(rig.ok("GET /subjects?subjectPrefix=:*:h"), json!([]));
    assert_eq!(rig.ok("GET /schemas?offset=2&limit=1")[0]["subject"], "mine-value");
    assert_eq!(rig.ok("GET /contexts"), json!([".", ".dev"]));
    assert_eq!(rig.ok("GET /schemas/ids/5/subjects"), json!(["mine-value"]));
    assert_eq!(
        rig.ok("GET /schemas/ids/5/versions"),
        json!([{"subject": "mine-value", "version": 1}])
    );
    assert_eq!(rig.ok("GET /subjects/base/versions/1/referencedby"), json!([]));
    assert_eq!(rig.code("GET /contexts/dev/schemas/ids/2"), 403);
    assert_eq!(rig.code("GET /schemas/ids/1?subject=:.hr:"), 403);
    let (code, message) = rig.call("DELETE /subjects/base", Value::Null).unwrap_err();
    assert!(code == 42206 && !message.contains("middle"), "{message}");
    rig.grants = Some(&[(DescribeConfigs, CLUSTER)]);
    assert_eq!(rig.ok("GET /contexts"), json!([".", ".dev", ".hr"]));
}

#[test]
fn only_an_administrator_sets_an_alias_and_it_grants_only_reads() {
    let mut rig = shop();
    let (line, alias) = ("PUT /config/mine-value", json!({"alias": "hr-value"}));
    rig.grants = Some(&[(AlterConfigs, "mine"), (Describe, "hr")]);
    assert_eq!(rig.refuses(line, alias.clone()), 403);
    rig.grants = Some(&[(AlterConfigs, "mine"), (AlterConfigs, CLUSTER)]);
    assert_eq!(rig.refuses(line, alias.clone()), 403);
    rig.grants = Some(&[(AlterConfigs, "mine"), (AlterConfigs, CLUSTER), (Describe, "hr")]);
    rig.send(line, alias.clone());

    rig.grants =
        Some(&[(Describe, "mine"), (Write, "mine"), (Delete, "mine"), (AlterConfigs, "mine")]);
    rig.send(line, with(alias, json!({"normalize": true})));
    assert_eq!(rig.ok("GET /subjects/mine-value/versions/latest")["id"], 5);
    rig.ok("GET /schemas/ids/5");
    assert_eq!(rig.refuses("POST /subjects/mine-value/versions", avro(&["salary", "a?"])), 403);
    assert_eq!(rig.code("DELETE /subjects/mine-value"), 403);
    assert_eq!(rig.code("DELETE /subjects/mine-value/versions/1"), 403);
    rig.send(line, json!({"alias": ""}));
    assert_eq!(rig.code("GET /schemas/ids/5"), 403);
}

#[test]
fn an_import_needs_the_cluster_and_removes_nothing_without_delete() {
    let mut rig = shop();
    rig.ok("DELETE /subjects/hr-value");
    let (import, body) = (json!({"mode": "IMPORT"}), with(avro(&[]), json!({"id": i32::MAX})));
    rig.grants = Some(&[(Write, "hr"), (AlterConfigs, "hr")]);
    assert_eq!(rig.refuses("PUT /mode/hr-value", import.clone()), 403);
    assert_eq!(rig.refuses("PUT /mode/:.dev:", import.clone()), 403);
    rig.send("PUT /mode/hr-value?force=true", import);
    assert_eq!(rig.refuses("POST /subjects/hr-value/versions", body.clone()), 403);
    rig.grants = Some(&[(Write, "hr"), (AlterConfigs, CLUSTER)]);
    assert_eq!(rig.register("hr-value", body), i32::MAX);
    let (code, message) = rig.call("PUT /mode", json!({"mode": "IMPORT"})).unwrap_err();
    assert!(code == 42205 && !message.contains("base"), "{message}");
}

#[test]
fn the_schema_of_a_replaced_version_stays_readable() {
    let mut rig = Rig::new();
    let key = r#"{"keytype":"SCHEMA","subject":"a-value","version":1,"magic":1}"#;
    rig.append(key, Some(r#"{"id":1,"schema":"\"int\""}"#)).unwrap();
    rig.append(key, Some(r#"{"id":2,"schema":"\"long\""}"#)).unwrap();
    rig.grants = Some(&[(Describe, "a")]);
    assert_eq!(rig.ok("GET /schemas/ids/1/schema"), "int");
    rig.grants = Some(&[]);
    assert_eq!(rig.code("GET /schemas/ids/1"), 403);
}

#[test]
fn the_server_checks_the_subject_that_the_handler_uses() {
    for (path, canonical) in [
        ("//%73ubjects//a%2Dvalue/", "/subjects/a-value"),
        ("/subjects/a%2Fb%252F/versions", "/subjects/a%2Fb%252F/versions"),
        ("/subjects/:.::.c:a-value", "/subjects/:.c:a-value"),
        ("/contexts/c/subjects/a/versions", "/subjects/:.c:a/versions"),
        ("/contexts/c/compatibility/subjects/:.:a/versions", "/compatibility/subjects/a/versions"),
        ("/contexts/c/config", "/config"),
        ("/config/:.__GLOBAL:", "/config/"),
        ("/mode/%3A.c", "/mode/"),
        ("/contexts/c", "/contexts/c"),
    ] {
        assert_eq!(canonical_path(path), canonical, "{path}");
    }
}

#[test]
fn a_read_by_id_and_a_list_of_aliases_name_only_the_subjects_of_the_caller() {
    let mut rig = shop();
    rig.register("mine-value", avro(&["salary"]));
    rig.send("PUT /config/secret", json!({"alias": "mine-value"}));
    rig.grants = Some(&[(Describe, "mine"), (Describe, "orders")]);
    for line in ["GET /schemas/ids/5", "GET /schemas/ids/5?subject=hr-value"] {
        assert_eq!(rig.ok(line)["subject"], "mine-value", "{line}");
    }
    assert_eq!(rig.ok("GET /schemas/ids/1").get("subject"), None);
    assert_eq!(rig.ok("GET /schemas?aliases=true"), rig.ok("GET /schemas"));
}

#[test]
fn a_recursive_delete_of_modes_needs_the_permission_on_each_subject() {
    let mut rig = Rig::new();
    rig.send("PUT /mode/hr-value", json!({"mode": "READONLY"}));
    rig.grants = Some(&[(AlterConfigs, CLUSTER)]);
    assert_eq!(rig.code("DELETE /mode?recursive=true"), 403);
    rig.grants = Some(&[(AlterConfigs, CLUSTER), (AlterConfigs, "hr")]);
    rig.ok("DELETE /mode?recursive=true");
}
