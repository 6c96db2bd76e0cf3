//! A cluster with a proxy, and a client for it.

use headwater_client::internal::http::{Call, StreamingResponse};
use headwater_harness::wait::until;
use headwater_registry::testing::TestRegistry;
use headwater_rest::{RestConfig, RestProxy};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

pub const PATIENCE: Duration = Duration::from_secs(120);
pub const AVRO: &str = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"},
    {"name":"note","type":["null","string"],"default":null},{"name":"raw","type":"bytes"},
    {"name":"at","type":{"type":"long","logicalType":"timestamp-millis"}}]}"#;
pub const PROTOBUF: &str = "syntax = \"proto3\"; message Order { int64 id = 1; string note = 2; }";
pub const JSON_SCHEMA: &str = r#"{"type":"object","properties":{"id":{"type":"integer"}}}"#;

pub fn properties(settings: &[(&str, &str)]) -> BTreeMap<String, String> {
    settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
}

pub fn media_type(format: &str) -> String {
    format!("application/vnd.kafka.{format}.v2+json")
}

/// The text of an Avro record with these fields and types.
pub fn avro_record(name: &str, fields: &[(&str, Value)]) -> String {
    let fields: Value =
        fields.iter().map(|(name, kind)| json!({"name": name, "type": kind})).collect();
    json!({"type": "record", "name": name, "fields": fields}).to_string()
}

pub struct Site {
    pub proxy: RestProxy,
    /// The path of the cluster in version 3.
    pub v3: String,
    /// Every request has them.
    pub headers: Vec<(&'static str, String)>,
    pub registry: Option<TestRegistry>,
}

impl Site {
    /// With a registry, and a topic `t` of two partitions.
    pub async fn start(settings: &[(&str, &str)]) -> Self {
        let registry = headwater_registry::testing::start().await.unwrap();
        let (brokers, url) = (registry.bootstrap(), registry.url());
        let mut all = properties(&[("bootstrap.servers", &brokers), ("schema.registry.url", &url)]);
        all.extend(properties(settings));
        let site = Self { registry: Some(registry), ..Self::with(all, Vec::new()).await };
        site.create("t", 2).await;
        site
    }

    /// Another proxy for the same cluster and registry.
    pub async fn sibling(&self, settings: &[(&str, &str)]) -> Self {
        let registry = self.registry.as_ref().unwrap();
        let (brokers, url) = (registry.bootstrap(), registry.url());
        let mut all = properties(&[("bootstrap.servers", &brokers), ("schema.registry.url", &url)]);
        all.extend(properties(settings));
        Self::with(all, Vec::new()).await
    }

    pub async fn with(
        mut settings: BTreeMap<String, String>,
        headers: Vec<(&'static str, String)>,
    ) -> Self {
        settings.extend(properties(&[("listeners", "http://127.0.0.1:0")]));
        let proxy = RestProxy::start(RestConfig::from_properties(settings).unwrap()).await.unwrap();
        let mut site = Self { proxy, v3: String::new(), headers, registry: None };
        let clusters = site.get("/v3/clusters").await;
        site.v3 = format!("/v3/clusters/{}", clusters["data"][0]["cluster_id"].as_str().unwrap());
        site
    }

    /// Waits until the partitions have leaders.
    pub async fn create(&self, topic: &str, partitions: i32) {
        let body = json!({"topic_name": topic, "partitions_count": partitions});
        assert_eq!(self.json("POST", "~/topics", body).await.0, 201);
        let path = format!("/topics/{topic}/partitions/{}/offsets", partitions - 1);
        until(async || (self.send("GET", &path, &[], "").await.0 == 200).then_some(())).await;
    }

    /// `~` stands for the cluster's path.
    pub async fn open(
        &self,
        method: &str,
        path: &str,
        headers: &[(&'static str, &str)],
        body: &str,
    ) -> StreamingResponse {
        let url = self.proxy.url() + &path.replacen('~', &self.v3, 1);
        let headers = headers.iter().map(|(name, value)| (*name, (*value).to_owned()));
        let headers = headers.chain(self.headers.clone()).collect();
        let call =
            Call { method, headers, body: body.into(), timeout: PATIENCE, ..Call::get(&url) };
        call.open().await.unwrap()
    }

    pub async fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&'static str, &str)],
        body: &str,
    ) -> (u16, String) {
        let (mut answer, mut text) = (self.open(method, path, headers, body).await, Vec::new());
        while let Some(bytes) =
            tokio::time::timeout(PATIENCE, answer.next()).await.unwrap().unwrap()
        {
            text.extend(bytes);
        }
        (answer.status, String::from_utf8(text).unwrap())
    }

    pub async fn json(&self, method: &str, path: &str, body: Value) -> (u16, Value) {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let (status, text) = self.send(method, path, &[], &body).await;
        (status, if text.is_empty() { Value::Null } else { serde_json::from_str(&text).unwrap() })
    }

    pub async fn ok(&self, method: &str, path: &str, body: Value) -> Value {
        let (status, answer) = self.json(method, path, body).await;
        assert!(status < 300, "{method} {path}: {status} {answer}");
        answer
    }

    pub async fn get(&self, path: &str) -> Value {
        self.ok("GET", path, Value::Null).await
    }

    /// Waits until a `GET` has this value at this JSON pointer.
    pub async fn expect(&self, path: &str, pointer: &str, value: Value) {
        until(async || {
            (self.json("GET", path, Value::Null).await.1.pointer(pointer) == Some(&value))
                .then_some(())
        })
        .await;
    }

    /// The `error_code`, after a check that the status fits it.
    pub async fn refused(&self, method: &str, path: &str, body: Value) -> u64 {
        code(self.json(method, path, body).await)
    }

    /// Produces with version 2.
    pub async fn produce(&self, path: &str, format: &str, body: impl ToString) -> (u16, Value) {
        let headers = [("content-type", &*media_type(format))];
        let (status, text) = self.send("POST", path, &headers, &body.to_string()).await;
        (status, serde_json::from_str(&text).unwrap())
    }

    /// Writes JSON values to a partition of `t`.
    pub async fn fill(&self, partition: i32, values: impl IntoIterator<Item = i64>) {
        let records: Value = values.into_iter().map(|value| json!({"value": value})).collect();
        let path = format!("/topics/t/partitions/{partition}");
        let (status, answer) = self.produce(&path, "json", json!({"records": records})).await;
        assert!(status == 200 && answer["offsets"][0]["error"].is_null(), "{answer}");
    }

    /// The JSON values of an answer that has several.
    pub async fn lines(&self, method: &str, path: &str, body: &str) -> Vec<Value> {
        let (status, text) = self.send(method, path, &[], body).await;
        assert_eq!(status, 200, "{text}");
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }

    /// Creates an instance in the group `g`, and gives its path.
    pub async fn instance(&self, mut settings: Value) -> String {
        settings["auto.offset.reset"] = "earliest".into();
        let created = self.ok("POST", "/consumers/g", settings).await;
        created["base_uri"].as_str().unwrap().strip_prefix(&self.proxy.url()).unwrap().to_owned()
    }

    /// The same, with the first partition of a topic.
    pub async fn assigned(&self, settings: Value, topic: &str) -> String {
        let path = self.instance(settings).await;
        let partitions = json!({"partitions": [{"topic": topic, "partition": 0}]});
        self.ok("POST", &format!("{path}/assignments"), partitions).await;
        path
    }

    /// Fetches until it has at least so many records.
    pub async fn fetch(&self, instance: &str, query: &str, count: usize) -> Vec<Value> {
        let (mut records, began) = (Vec::new(), Instant::now());
        while records.len() < count {
            assert!(began.elapsed() < PATIENCE, "only {} records came", records.len());
            let page = self.get(&format!("{instance}/records?{query}")).await;
            records.extend(page.as_array().unwrap().clone());
        }
        records
    }

    /// The offset of the group `g` in `t-0`, or null.
    pub async fn committed(&self) -> Value {
        let path = "~/consumer-groups/g/lags/t/partitions/0";
        self.json("GET", path, Value::Null).await.1["current_offset"].clone()
    }
}

pub fn code((status, answer): (u16, Value)) -> u64 {
    let code = answer["error_code"].as_u64().unwrap_or_else(|| panic!("{status} {answer}"));
    assert!(code.to_string().starts_with(&status.to_string()), "{status} {answer}");
    code
}

/// The values at a JSON pointer.
pub fn column<'a>(rows: impl IntoIterator<Item = &'a Value>, pointer: &str) -> Value {
    rows.into_iter().map(|row| row.pointer(pointer).cloned().unwrap_or_default()).collect()
}
