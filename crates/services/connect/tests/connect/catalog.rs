//! The worker's side of the built-in catalog. A warehouse in memory stands in for the sink's.
#![cfg(test)]

use crate::iceberg::{CATALOG, Table, admin, create, set_mode};
use crate::support::*;
use headwater_broker::testing::TestBroker;
use headwater_connect::{Error, Json, RunningWorker, Worker, WorkerConfig, async_trait, json};
use headwater_connector::internal::{TableVersion, Warehouse};
use headwater_harness::wait::until_equal;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

pub const IN_S3: &str = "iceberg.warehouse=s3://lake/tables/ iceberg.refresh.interval.ms=20
    iceberg.catalog.s3.endpoint=http://127.0.0.1:1 iceberg.catalog.s3.access-key-id=hunter1
    iceberg.catalog.s3.secret-access-key=hunter2";

/// The topic id of the table `shop`, and whether it has rows of a deleted topic.
pub static SHOP: Mutex<(Option<String>, bool)> = Mutex::new((None, false));
/// The tag of the table `history`.
static TAG: Mutex<&str> = Mutex::new("first");
const LARGE_BYTES: usize = 9 << 20;

/// It ignores case, as some file systems do.
pub struct Stored;

#[async_trait]
impl Warehouse for Stored {
    async fn tables(&self, _: &str) -> Result<Vec<String>, Error> {
        Ok(["web_clicks__h", "lost+found", "orders"].map(str::to_owned).into())
    }

    async fn load(&self, namespace: &str, table: &str) -> Result<Option<TableVersion>, Error> {
        let table = table.to_lowercase();
        let location = format!("s3://lake/tables/{namespace}/{table}");
        let metadata = match table.as_str() {
            "orders" | "web_clicks__h" | "shop" => json!({"location": location}).to_string(),
            "large" => {
                format!(r#"{{"location": "{location}", "a": "{}"}}"#, "a".repeat(LARGE_BYTES))
            }
            "history" => {
                let [a, b, c] = [1, 2, 3].map(|id| json!({"snapshot-id": id}));
                let (all, refs) = (json!([a, b, c]), json!({"main": c, "tag": a}));
                json!({"location": location, "snapshots": all, "snapshot-log": all, "refs": refs})
                    .to_string()
            }
            "torn" => "{".to_owned(),
            "missing" => return Ok(None),
            _ => return Err(Error::transient(format_args!("{location} rejects hunter2"))),
        };
        let mut version = TableVersion::new(format!("{location}/v1.json"), metadata.into());
        if table == "shop" {
            (version.topic_id, version.has_deleted_topic) = SHOP.lock().clone();
        }
        Ok(Some(version))
    }

    async fn peek(&self, namespace: &str, table: &str) -> Result<Option<TableVersion>, Error> {
        Ok(self.load(namespace, table).await?.map(|mut version| {
            version.file_bytes = std::mem::take(&mut version.metadata).len();
            version.tag = if table == "history" { TAG.lock().to_string() } else { String::new() };
            version
        }))
    }
}

async fn start(broker: &TestBroker, settings: &str) -> (RunningWorker, Table) {
    let table = Table::default();
    (worker(broker, settings).with(table.clone()).start().await.unwrap(), table)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_catalog_answers_reads_and_refuses_writes() {
    let broker = broker();
    let (worker, _) = start(&broker, &format!("{IN_S3} iceberg.namespace=a.b")).await;
    let send =
        async |line: &str| call(&worker, &line.replacen(' ', " /iceberg/v1/", 1), Json::Null).await;
    let defaults = json!({"headwater.namespace": "a.b", "headwater.location": "s3://lake/tables/a.b",
        "s3.endpoint": "http://127.0.0.1:1"});
    let (_, config) = send("GET config?warehouse=any").await;
    assert_eq!(config["defaults"], defaults);
    for endpoint in config["endpoints"].as_array().unwrap() {
        let line = endpoint.as_str().unwrap().replace("/v1/{prefix}/", "");
        let line = line.replace("{namespace}", "a%1Fb").replace("{table}", "orders");
        assert_eq!(send(&line).await.0, if line.starts_with("HEAD") { 204 } else { 200 }, "{line}");
    }
    let listed = ["orders", "web_clicks__h"].map(|it| json!({"namespace": ["a", "b"], "name": it}));
    let loaded = json!({"metadata-location": "s3://lake/tables/a.b/orders/v1.json", "config": {},
        "metadata": {"location": "s3://lake/tables/a.b/orders"}});
    for (path, expected) in [
        ("?parent=&pageToken=", json!({"namespaces": [["a"]]})),
        ("?parent=a", json!({"namespaces": [["a", "b"]]})),
        ("?parent=a%1Fb", json!({"namespaces": []})),
        ("/a", json!({"namespace": ["a"], "properties": {}})),
        ("/a/tables", json!({"identifiers": []})),
        ("/a.b/tables/", json!({"identifiers": listed})),
        ("/a%1Fb/tables/orders?snapshots=all", loaded),
    ] {
        assert_eq!(send(&format!("GET namespaces{path}")).await, (200, expected), "{path}");
    }
    assert_eq!(send("POST namespaces/a.b/tables/orders/metrics").await.0, 204);
    assert_eq!(send("HEAD namespaces/a.b/tables/missing").await.0, 404);

    let fails = async |line: &str, code: u16, kind: &str| {
        let (status, answer) = send(line).await;
        let error = &answer["error"];
        assert!(
            status == code && error["code"] == code && error["type"] == kind,
            "{line}: {answer}"
        );
        error["message"].as_str().unwrap().to_owned()
    };
    for path in ["?parent=b", "/b", "/../tables", "/a%1Fb%1Fc/tables"] {
        fails(&format!("GET namespaces{path}"), 404, "NoSuchNamespaceException").await;
    }
    for table in [
        "missing",
        "Orders",
        "..",
        "..%2Forders",
        "web-clicks",
        "a__",
        "a_b__u",
        "%ff",
        &"a".repeat(250),
    ] {
        fails(&format!("GET namespaces/a.b/tables/{table}"), 404, "NoSuchTableException").await;
    }
    fails("GET namespaces/a%1Fb%1Forders/tables/snapshots", 404, "NoSuchTableException").await;
    fails("GET namespaces/a.b/tables/orders/credentials", 404, "NotFoundException").await;
    let down = fails("GET namespaces/a.b/tables/down", 503, "ServiceUnavailableException").await;
    assert_eq!(down, "s3://lake/tables/a.b/down rejects [hidden]");
    let torn = fails("GET namespaces/a.b/tables/torn", 500, "ServiceFailureException").await;
    assert!(torn.contains("torn/v1.json is damaged"), "{torn}");
    for line in [
        "POST namespaces",
        "DELETE namespaces/a.b",
        "POST namespaces/a.b/properties",
        "POST namespaces/a.b/tables",
        "POST namespaces/a.b/register",
        "POST namespaces/a.b/views",
        "POST namespaces/a.b/tables/orders",
        "DELETE namespaces/a.b/tables/orders?purgeRequested=true",
        "POST tables/rename",
        "POST transactions/commit",
    ] {
        fails(line, 406, "UnsupportedOperationException").await;
    }

    let own = json!({"connector.class": "IcebergSink", "topics": "a", "iceberg.catalog.type": " Headwater"});
    let (status, answer) = call(&worker, "PUT /connectors/own/config", own).await;
    assert!(status == 400 && answer.to_string().contains("only topics use"), "{answer}");
    worker.shutdown().await;
}

/// A response whose body is still unread.
pub struct Head {
    pub status: u16,
    /// Java's client looks for this very spelling.
    pub etag: String,
    length: usize,
    rest: BufReader<TcpStream>,
}

impl Head {
    /// Each line of `headers` ends with CRLF.
    pub async fn of(worker: &RunningWorker, table: &str, headers: &str) -> Self {
        let host = worker.url().replace("http://", "");
        let mut rest = BufReader::new(TcpStream::connect(&host).await.unwrap());
        let request = format!(
            "GET /iceberg/v1/namespaces/headwater/tables/{table} HTTP/1.1\r\nHost: {host}\r\n{headers}\r\n"
        );
        rest.write_all(request.as_bytes()).await.unwrap();
        let mut head = String::new();
        while rest.read_line(&mut head).await.unwrap() > 2 {}
        let value = |name| head.lines().find_map(|it| it.strip_prefix(name)).unwrap_or_default();
        let (status, etag) = (head[9..12].parse().unwrap(), value("ETag: ").to_owned());
        Self { status, etag, length: value("content-length: ").parse().unwrap_or(0), rest }
    }

    async fn json(mut self) -> std::io::Result<Json> {
        let mut body = vec![0; self.length];
        self.rest.read_exact(&mut body).await?;
        Ok(serde_json::from_slice(&body)?)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_gets_only_the_snapshots_and_the_versions_that_it_lacks() {
    let broker = broker();
    let (worker, _) = start(&broker, IN_S3).await;
    let load = async |query: &str, known: &str| {
        Head::of(&worker, &format!("history?{query}"), &format!("If-None-Match: {known}\r\n")).await
    };
    let (all, refs) = (load("", "\"0\"").await, load("snapshots=refs", "\"0\"").await);
    let (of_all, of_refs) = (all.etag.clone(), refs.etag.clone());
    let mut expected = all.json().await.unwrap();
    assert_eq!(
        expected["metadata"]["snapshots"].as_array_mut().unwrap().remove(1)["snapshot-id"],
        2
    );
    assert_eq!(refs.json().await.unwrap(), expected);

    let unchanged = load("snapshots=all", &of_all).await;
    assert_eq!((unchanged.status, &unchanged.etag), (304, &of_all));
    assert_eq!(load("snapshots=refs", &format!("\"0\", W/{of_refs}")).await.status, 304);
    assert_eq!(load("snapshots=all", &of_refs).await.status, 200);
    assert_eq!(load("snapshots=some", &of_all).await.status, 400);
    // A rebuilt table has a new file under the old name.
    *TAG.lock() = "second";
    assert_eq!(load("", &of_all).await.status, 200);
    worker.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_that_do_not_read_stall_nobody() {
    let broker = broker();
    let (worker, _) = start(&broker, IN_S3).await;
    // They exceed the share of one caller.
    let mut unread = Vec::new();
    for _ in 0..12 {
        unread.push(Head::of(&worker, "large", "").await);
    }
    assert_eq!(Head::of(&worker, "orders", "").await.status, 200);
    let last = unread.pop().unwrap().json().await.unwrap();
    assert_eq!(last["metadata"]["a"].as_str().unwrap().len(), LARGE_BYTES);
    assert_eq!(
        unread.remove(0).json().await.unwrap_err().kind(),
        std::io::ErrorKind::UnexpectedEof
    );
    drop(unread);
    worker.shutdown().await;
}

/// The worker must refuse to write the table of `orders`, also after it has changed the config itself.
async fn until_refused(broker: &TestBroker, worker: &RunningWorker, table: &Table) {
    until_states(worker, "iceberg-orders", "FAILED FAILED").await;
    set_mode(&admin(broker), "orders", "value_json").await;
    let has = async |path: &str, text: &str| {
        ask(worker, &format!("GET /connectors/iceberg-orders/{path}"))
            .await
            .to_string()
            .contains(text)
    };
    until_equal(true, async || has("config", "JsonConverter").await).await;
    assert!(!has("config", "s3://").await);
    until_equal(true, async || has("status", "headwater connector delete iceberg-orders").await)
        .await;
    assert!(table.0.lock().0.is_empty());
    let load = "GET /iceberg/v1/namespaces/headwater/tables/orders";
    assert_eq!(call(worker, load, Json::Null).await.0, 500);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_worker_with_another_directory_of_the_same_path_writes_no_table() {
    let (broker, directory) = (broker(), tempfile::tempdir().unwrap());
    let [path, aside] = ["lake", "aside"].map(|it| directory.path().join(it));
    let settings = format!("iceberg.warehouse={} iceberg.refresh.interval.ms=20", path.display());
    create(&admin(&broker), "orders", "key_value").await;
    let (first, _) = start(&broker, &settings).await;
    until_states(&first, "iceberg-orders", "RUNNING RUNNING").await;

    std::fs::rename(&path, &aside).unwrap();
    let (second, table) = start(&broker, &settings).await;
    first.shutdown().await;
    until_refused(&broker, &second, &table).await;
    second.shutdown().await;

    std::fs::write(path.join(".headwater-warehouse"), "").unwrap();
    let error = worker(&broker, &settings).with(table).start().await.unwrap_err().to_string();
    assert!(error.contains(".headwater-warehouse is damaged"), "{error}");
    std::fs::remove_dir_all(&path).unwrap();
    std::fs::rename(&aside, &path).unwrap();
    let (first, _) = start(&broker, &settings).await;
    until_states(&first, "iceberg-orders", "RUNNING RUNNING").await;
    first.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_moves_to_another_catalog_only_when_its_connector_is_deleted() {
    let broker = broker();
    create(&admin(&broker), "orders", "key_value").await;
    let (external, _) = start(&broker, CATALOG).await;
    until_states(&external, "iceberg-orders", "RUNNING RUNNING").await;
    assert_eq!(call(&external, "GET /iceberg/v1/config", Json::Null).await.0, 404);
    external.shutdown().await;

    let (worker, table) = start(&broker, &format!("{IN_S3} iceberg.tables.write-props.a=b")).await;
    until_refused(&broker, &worker, &table).await;
    ask(&worker, "DELETE /connectors/iceberg-orders").await;
    until_equal(false, async || table.0.lock().0.is_empty()).await;
    let config = table.0.lock().0.clone();
    assert_eq!(config["iceberg.catalog.type"], "headwater");
    assert_eq!(config["iceberg.catalog.warehouse"], "s3://lake/tables");
    assert_eq!(config["iceberg.tables.write-props.a"], "b");
    worker.shutdown().await;
}

#[test]
fn an_unusable_warehouse_stops_the_start() {
    let forms =
        ["gs://a/b", "s3:/a", "s3://", "s3://a//b", "s3://a/../b", "s3://k:s@a", "file://a/b"];
    let others = [
        ("a iceberg.catalog.uri=b", "iceberg.catalog.uri is for an external one"),
        ("a iceberg.catalog.warehouse=b", "iceberg.catalog.warehouse is for an external one"),
        ("~/lake", "without quotes, ~"),
        ("a%20b", "none of the characters"),
        ("/", "root directory"),
        ("/ iceberg.catalog.type=headwater", "set the worker's iceberg.warehouse"),
        ("Cargo.toml/a", "not a directory"),
    ];
    for (value, reason) in forms.map(|it| (it, "s3://BUCKET/PREFIX")).into_iter().chain(others) {
        let settings = properties(&format!("iceberg.warehouse={value}"));
        let error = WorkerConfig::from_properties(settings).unwrap_err().to_string();
        assert!(error.contains(reason), "{value}: {error}");
    }
    let without_sink = Worker::new(WorkerConfig::from_properties(properties(IN_S3)).unwrap());
    let error = without_sink.check_clients().unwrap_err();
    assert!(error.starts_with("iceberg.warehouse: this worker has no connector"), "{error}");
}
