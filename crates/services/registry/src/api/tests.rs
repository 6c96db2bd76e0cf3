//! The API on a store whose topic is a list. Many tests end by loading that list again after compaction.

mod access;
mod contracts;
mod deleting;
mod foreign;
mod guids;
mod memory;
mod registering;
mod settings;

use super::{Policy, Request, decide};
use crate::store::{Config, Store};
use bytes::Bytes;
use headwater_http::{Operation, Resource, StoredState, topic_of_subject};
use headwater_schemas::Compatibility;
use serde_json::{Value, json};

struct Rig {
    store: Store,
    policy: Policy,
    log: Vec<(Bytes, Option<Bytes>)>,
    /// The caller's permissions, each on a topic or on `CLUSTER`. `None` allows everything.
    grants: Option<&'static [(Operation, &'static str)]>,
}

/// The timestamp of each record.
const NOW: i64 = 1_700_000_000_000;

const CLUSTER: &str = "the cluster";

/// An Avro record with these fields. A name that ends with `?` has a default.
fn avro(fields: &[&str]) -> Value {
    let field = |name: &&str| match name.strip_suffix('?') {
        Some(name) => format!(r#"{{"name":"{name}","type":"int","default":0}}"#),
        None => format!(r#"{{"name":"{name}","type":"int"}}"#),
    };
    let fields: Vec<_> = fields.iter().map(field).collect();
    json!({"schema": format!(r#"{{"type":"record","name":"R","fields":[{}]}}"#, fields.join(","))})
}

fn with(mut body: Value, more: Value) -> Value {
    body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    body
}

/// A record that holds an `R` of version `version` of `subject`.
fn holder(subject: &str, version: i32) -> Value {
    json!({
        "schema": r#"{"type":"record","name":"H","fields":[{"name":"r","type":"R"}]}"#,
        "references": [{"name": "R", "subject": subject, "version": version}],
    })
}

impl Rig {
    fn new() -> Self {
        let defaults =
            Config { compatibility_level: Some(Compatibility::Backward), ..Config::default() };
        let policy = Policy {
            defaults,
            mode_is_mutable: true,
            cluster_id: "c".into(),
            group_id: "g".into(),
            budget: memory::budget(None),
        };
        Self { store: Store::default(), policy, log: Vec::new(), grants: None }
    }

    /// A record that another registry has written.
    fn append(&mut self, key: &str, value: Option<&str>) -> Result<(), String> {
        self.log.push((key.to_owned().into(), value.map(|it| it.to_owned().into())));
        self.store.apply(key.as_bytes(), value.map(str::as_bytes), NOW)
    }

    /// `line` is a method and a URL. A refusal comes as its code and its message.
    fn call(&mut self, line: &str, body: Value) -> Result<Value, (u16, String)> {
        let (method, url) = line.split_once(' ').unwrap();
        let (path, query) = url.split_once('?').unwrap_or((url, ""));
        let body = if body.is_null() { Bytes::new() } else { body.to_string().into() };
        let grants = self.grants;
        let allows = move |operation: Operation, resource: Resource<'_>| {
            let name = match resource {
                Resource::Subject(subject) => topic_of_subject(subject),
                _ => CLUSTER,
            };
            grants.is_none_or(|grants| grants.iter().any(|it| it.0 == operation && it.1 == name))
        };
        let request =
            Request::new(method.parse().unwrap(), path, query, body, Box::new(allows)).unwrap();
        let decision = decide(&self.store, &self.policy, &request)
            .map_err(|it| (it.code as u16, it.message))?;
        assert!(request.is_change() || decision.records.is_empty());
        for (key, value) in self.store.encode(&decision.records).unwrap() {
            self.store.apply(&key, value.as_deref(), NOW).unwrap();
            self.log.push((key, value));
        }
        Ok(serde_json::from_slice(&decision.body).unwrap_or_default())
    }

    #[track_caller]
    fn ok(&mut self, line: &str) -> Value {
        self.call(line, Value::Null).unwrap()
    }

    #[track_caller]
    fn send(&mut self, line: &str, body: Value) -> Value {
        self.call(line, body).unwrap()
    }

    #[track_caller]
    fn code(&mut self, line: &str) -> u16 {
        self.refuses(line, Value::Null)
    }

    #[track_caller]
    fn refuses(&mut self, line: &str, body: Value) -> u16 {
        self.call(line, body).unwrap_err().0
    }

    #[track_caller]
    fn register(&mut self, subject: &str, body: Value) -> Value {
        self.send(&format!("POST /subjects/{subject}/versions"), body)["id"].clone()
    }

    /// The registry that starts after compaction has removed all that it may.
    fn compacted(&self) -> Self {
        let mut next = Self::new();
        for (place, (key, value)) in self.log.iter().enumerate() {
            if value.is_some() && self.log[place + 1..].iter().all(|(later, _)| later != key) {
                drop(next.store.apply(key, value.as_deref(), NOW));
                next.log.push((key.clone(), value.clone()));
            }
        }
        next
    }

    #[track_caller]
    fn survives_compaction(mut self) -> Self {
        let mut next = self.compacted();
        for line in [
            "GET /schemas?subjectPrefix=:*:&deleted=true",
            "GET /config",
            "GET /mode",
            "GET /contexts",
        ] {
            assert_eq!(next.ok(line), self.ok(line), "{line}");
        }
        next
    }
}

#[test]
fn wrong_requests_get_confluents_codes() {
    let mut rig = Rig::new();
    rig.register("a", avro(&["x"]));
    for (line, code) in [
        ("GET /nothing", 404),
        ("PUT /subjects", 405),
        ("GET /schemas/ids/x", 404),
        ("GET /schemas/ids/2", 40403),
        ("GET /schemas/guids/x", 40403),
        ("GET /subjects/b/versions", 40401),
        ("GET /subjects/b/versions/latest", 40401),
        ("GET /subjects/a/versions/2", 40402),
        ("GET /subjects/a/versions/0", 42202),
        ("GET /subjects/a/versions/99999999999", 42202),
        ("GET /subjects?limit=x", 400),
        ("GET /config/a", 40408),
        ("GET /mode/a", 40409),
        ("DELETE /config/a", 40401),
        ("DELETE /subjects/b", 40401),
        ("POST /subjects/a/versions", 422),
    ] {
        assert_eq!(rig.code(line), code, "{line}");
    }
    let deep = format!("{}\"int\"{}", r#"{"type":"array","items":"#.repeat(1000), "}".repeat(1000));
    for (body, code) in [
        (json!([1]), 400),
        (json!({"schema": {"type": "int"}}), 400),
        (json!({}), 42201),
        (json!({"schema": "{"}), 42201),
        (json!({"schema": "\"int\"", "schemaType": "XML"}), 42201),
        (json!({"schema": deep}), 42201),
        (json!({"schema": " ".repeat(10 << 20) + "\"int\""}), 42209),
        (holder("none", 1), 42201),
        (with(avro(&[]), json!({"id": 7})), 42205),
        (with(avro(&[]), json!({"version": 7})), 42201),
    ] {
        assert_eq!(rig.refuses("POST /subjects/b/versions", body), code);
    }
    for name in ["%00", "__GLOBAL", ":.a:", ":*:a", ":.::.:b", ":.__GLOBAL:a"] {
        assert_eq!(
            rig.refuses(&format!("POST /subjects/{name}/versions"), avro(&[])),
            42208,
            "{name}"
        );
    }
    assert_eq!(rig.log.len(), 1);
}
