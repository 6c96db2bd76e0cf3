//! The move from Confluent's registry and back, with a scripted one in its place.

use crate::{broker, call, call_with, get, register, schema, start};
use axum::Router;
use axum::extract::Request;
use headwater_broker::testing::TestBroker;
use headwater_consumer::internal::membership::{
    Assignor, Bytes, Candidate, Event, GroupOptions, Membership,
};
use headwater_harness::wait::until;
use headwater_http::{HttpSettings, Server, Service};
use headwater_state_topic::{Connect, Entry, Fencing, State, StateTopic, TopicSpec};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

const NOOP: &str = r#"{"keytype":"NOOP","magic":0}"#;

/// The id of each subject in a topic.
#[derive(Default)]
struct Ids(BTreeMap<String, i64>);

impl State for Ids {
    fn apply(&mut self, entry: &Entry<'_>) {
        let json = |bytes: Option<&[u8]>| serde_json::from_slice::<Value>(bytes?).ok();
        if let (Some(key), Some(value)) = (json(entry.key), json(entry.value))
            && key.get("keytype") == Some(&json!("SCHEMA"))
            && let Some(subject) = value.get("subject").and_then(Value::as_str)
        {
            self.0
                .extend(value.get("id").and_then(Value::as_i64).map(|id| (subject.to_owned(), id)));
        }
    }
}

#[cfg(test)]
async fn open(broker: &TestBroker, name: &str) -> StateTopic<Ids> {
    let spec = TopicSpec::new(name).timeout(crate::PATIENCE);
    StateTopic::open(Connect::new(broker.bootstrap()).unwrap(), spec, Ids::default()).await.unwrap()
}

/// Confluent's registry writes without transactions.
#[cfg(test)]
async fn write(topic: &StateTopic<Ids>, key: &str, value: Option<Value>) {
    let record = (key.to_owned().into(), value.map(|it| it.to_string().into()));
    topic.writer(Fencing::none()).await.unwrap().write(vec![record]).await.unwrap();
}

async fn write_schema(topic: &StateTopic<Ids>, subject: &str, value: Value) {
    let key = format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":1,"magic":1}}"#);
    write(topic, &key, Some(value)).await;
}

/// Registers as Confluent's leader does. It finds the topic's end with a `NOOP` record.
async fn register_there(topic: &StateTopic<Ids>, name: &str) -> i64 {
    write(topic, NOOP, None).await;
    let id = topic.read(|ids| ids.0.values().max().map_or(1, |highest| highest + 1));
    let text = schema(name).get("schema").cloned();
    let value = json!({"subject": name, "version": 1, "id": id, "schema": text, "deleted": false});
    write_schema(topic, name, value).await;
    id
}

/// Confluent's election: the eligible member with the lowest URL leads. It drops the members that it does not know.
struct Election(Value);

#[cfg(test)]
impl Assignor for Election {
    fn protocols(&mut self) -> Vec<(String, Bytes)> {
        vec![("v0".to_owned(), self.0.to_string().into())]
    }

    fn assign(&mut self, _: &str, _: &str, members: &[Candidate]) -> Vec<(String, Bytes)> {
        let identities = members.iter().map(|member| {
            let sent: Value = serde_json::from_slice(&member.metadata).unwrap();
            let known = ["version", "host", "port", "master_eligibility", "scheme"];
            (
                &member.id,
                known.map(|name| (name, sent[name].clone())).into_iter().collect::<Value>(),
            )
        });
        let (master, identity) = identities
            .filter(|(_, it)| it["master_eligibility"] == true)
            .min_by_key(|(_, it)| format!("{}://{}:{}", it["scheme"], it["host"], it["port"]))
            .unwrap();
        let text = json!({"error": 0, "master": master, "master_identity": identity, "version": 1});
        members.iter().map(|member| (member.id.clone(), text.to_string().into())).collect()
    }
}

/// A member of the registries' group that takes registrations over HTTP.
struct Confluent {
    port: u16,
    topic: StateTopic<Ids>,
    /// The last assignment.
    assignment: watch::Receiver<Value>,
    stop: oneshot::Sender<()>,
    tasks: JoinSet<()>,
}

#[cfg(test)]
impl Confluent {
    async fn start(broker: &TestBroker) -> Self {
        let topic = open(broker, "_schemas").await;
        let server = Server::bind(HttpSettings::loopback()).await.unwrap();
        let port = server.urls()[0].port;
        let served = topic.clone();
        let router = Router::new().fallback(move |request: Request| {
            let (topic, (parts, _)) = (served.clone(), request.into_parts());
            async move {
                assert_eq!(parts.headers["x-forward"], "true");
                let name = parts.uri.path().split('/').nth(2).unwrap().to_owned();
                json!({"id": register_there(&topic, &name).await}).to_string()
            }
        });
        let identity = json!({
            "host": "127.0.0.1", "port": port, "master_eligibility": true, "scheme": "http", "version": 1,
        });
        let options = GroupOptions::new("schema-registry", "sr")
            .session_timeout(Duration::from_secs(60))
            .heartbeat_interval(Duration::from_millis(100))
            .rebalance_timeout(Duration::from_secs(60));
        let client = Connect::new(broker.bootstrap()).unwrap().client();
        let mut membership = Membership::join(client, options, Election(identity));
        let (assigned, assignment) = watch::channel(Value::Null);
        let (stop, mut stopped) = oneshot::channel::<()>();
        let (left, has_left) = oneshot::channel::<()>();
        let mut tasks = JoinSet::new();
        tasks
            .spawn(server.serve(Service::new("confluent", router), async { drop(has_left.await) }));
        tasks.spawn(async move {
            loop {
                tokio::select! {
                    event = membership.next() => if let Event::Assigned { assignment, .. } = event.unwrap() {
                        assigned.send_replace(serde_json::from_slice(&assignment).unwrap());
                    },
                    _ = &mut stopped => break,
                }
            }
            membership.leave().await;
            drop(left);
        });
        Self { port, topic, assignment, stop, tasks }
    }

    async fn until_led_by(&self, host: &str, port: u16) {
        let is_leader = |it: &Value| it["host"] == host && it["port"] == port && it["version"] == 1;
        until(async || is_leader(&self.assignment.borrow()["master_identity"])).await;
    }

    async fn shutdown(self) {
        drop(self.stop);
        self.tasks.join_all().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ours_follows_confluents_registry_takes_over_and_hands_back() {
    let broker = broker();
    let old = Confluent::start(&broker).await;
    old.until_led_by("127.0.0.1", old.port).await;
    assert_eq!(register_there(&old.topic, "a").await, 1);

    // This name sorts after the old leader's.
    let ours = start(&broker, &[("host.name", "localhost")]).await.unwrap();
    assert_eq!(get(&ours, "/schemas/ids/1").await.1["schema"], schema("a")["schema"]);
    assert_eq!(register(&ours, "b").await, 2);
    assert!(!ours.is_leader());
    assert_eq!(register_there(&old.topic, "c").await, 3);

    old.shutdown().await;
    assert_eq!(register(&ours, "d").await, 4);
    assert!(ours.is_leader());
    assert_eq!(register(&ours, "c").await, 3);

    // Our registry assigns now, and keeps the lead. The follower forwards in the form of Java's client.
    let back = Confluent::start(&broker).await;
    back.until_led_by("localhost", ours.url().rsplit(':').next().unwrap().parse().unwrap()).await;
    let (line, mark) =
        ("POST /subjects/e/versions?normalize=false", ("x-forward", "true".to_owned()));
    assert_eq!(call_with(&ours, vec![mark], line, schema("e")).await.1["id"], 5);

    ours.shutdown().await;
    back.until_led_by("127.0.0.1", back.port).await;
    assert_eq!(register_there(&back.topic, "f").await, 6);
    let ids = back.topic.read(|ids| json!(ids.0));
    assert_eq!(ids, json!({"a": 1, "b": 2, "c": 3, "d": 4, "e": 5, "f": 6}));
    back.shutdown().await;
}

/// Google's Tink wrote the keyset and the ciphertext.
#[tokio::test(flavor = "multi_thread")]
async fn encrypted_metadata_is_decrypted_or_fails_the_start() {
    let broker = broker();
    let schemas = open(&broker, "_schemas").await;
    let metadata = |properties| json!({"properties": properties, "sensitive": ["token"]});
    let token = "AUlELKMvbKp+3wHC0Illus1Nq5FgZ1YgcYhhjljqEvxg0jkrdMFTXA==";
    let encrypted = metadata(json!({"__enc__": "true", "token": token}));
    let value = json!({"id": 1, "md5": "Zk5dZCgP3X3OaNdVifmeVQ==", "schema": "\"long\"", "metadata": encrypted});
    write_schema(&schemas, "pay", value).await;
    let secret = [("metadata.encoder.old.secret", "correct horse")];
    let fails = async |settings: &[(&str, &str)]| {
        let error = start(&broker, settings).await.unwrap_err();
        let text = error.to_string();
        assert!(
            error.is_permanent() && text.contains("'pay'") && !text.contains("horse"),
            "{text}"
        );
    };
    fails(&secret).await;

    let keyset = "xtnzhz36lXeepatuhOTo7WwOFNsQECyu7U3FJMXA3c4086+faVUWI1qv/TtL4Ew2xhPArhznQ6RdHpY4\
        SKFnZfH9HwRltae2QCbCVXB1UyAk3yiA4rK54gujJ4qTINpX39UzHsV/juTJYx6bytVBc7DUbzA0DZPF";
    let keyset = json!({"encryptedKeyset": keyset});
    write(&open(&broker, "_schema_encoders").await, "default", Some(keyset)).await;
    fails(&[("metadata.encoder.old.secret", "wrong horse")]).await;

    let registry = start(&broker, &[("metadata.encoder.omit.unreadable", "true")]).await.unwrap();
    assert_eq!(
        get(&registry, "/schemas/ids/1").await.1["metadata"],
        json!({"sensitive": ["token"]})
    );
    registry.shutdown().await;

    let registry = start(&broker, &secret).await.unwrap();
    let plain = metadata(json!({"token": "hunter2"}));
    let found = get(&registry, "/schemas/guids/664e5d64-280f-dd7d-ce68-d75589f99e55").await.1;
    assert_eq!(found["metadata"], plain);
    let body = json!({"schema": "\"long\"", "metadata": plain});
    for line in ["POST /subjects/pay", "POST /subjects/other/versions"] {
        assert_eq!(call(&registry, line, body.clone()).await.1["id"], 1, "{line}");
    }
}
