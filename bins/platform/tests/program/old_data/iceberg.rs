//! A topic's Iceberg table, with the offsets in its snapshots. The archive has the bucket, and PyIceberg reads the rows.

use super::s3::{curl, keys};
use super::support::*;
use crate::support::{Running, ask};
use headwater_connector::testing::Server;
use headwater_harness::wait::until_equal;
use headwater_producer::{Producer, ProducerConfig, Record};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::Command;

const TABLE: &str = "/v1/namespaces/headwater/tables/orders";
const READ_ROWS: &str = r#"
import sys
from pyiceberg.table import StaticTable
table = StaticTable.from_metadata(sys.argv[1], dict(pair.split("=") for pair in sys.argv[2:]))
rows = table.scan().to_arrow().to_pylist()
print(sorted([row["id"], row["region"], row["_kafka"]["partition"], row["_kafka"]["offset"], row["_kafka"].get("generation") or 0] for row in rows))
"#;

pub async fn write(platform: &Platform) {
    let lake = Lake::start();
    let mut running = lake.start_platform(platform);
    let configs = [
        ("headwater.iceberg.mode", "value_json"),
        ("headwater.iceberg.partition.spec", "region"),
        ("headwater.iceberg.target.lag.ms", "1000"),
    ];
    create_topic(&running.broker(), "orders", &configs).await;
    let location = lake.run_round(running, 0).await;
    let keys = keys(&lake.s3);
    for (n, key) in keys.iter().enumerate() {
        output(curl(&lake.s3, key).arg("-o").arg(platform.path(&format!("object-{n}"))));
    }
    std::fs::write(platform.path("table.json"), json!([location, keys]).to_string()).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "starts an S3 server and an Iceberg catalogue"]
async fn a_table_continues_at_the_offsets_of_its_snapshot() {
    for platform in Platform::upgraded_since(4, "iceberg") {
        let lake = Lake::start();
        let table = std::fs::read(platform.path("table.json")).unwrap();
        let (location, keys): (String, Vec<String>) = serde_json::from_slice(&table).unwrap();
        for (n, key) in keys.iter().enumerate() {
            output(curl(&lake.s3, key).arg("-T").arg(platform.path(&format!("object-{n}"))));
        }
        call(&lake.address(), "POST /v1/namespaces", json!({"namespace": ["headwater"]}));
        let table = json!({"name": "orders", "metadata-location": location});
        let old = call(&lake.address(), "POST /v1/namespaces/headwater/register", table);
        platform.delete_group_of("iceberg-orders").await;
        lake.run_round(lake.start_platform(&platform), 1).await;
        assert_columns_continue(&old["metadata"], &get(&lake.address(), TABLE)["metadata"]);
        let mut running = lake.start_platform(&platform);
        let (worker, rows) = (running.connect(), input_through(1).count());
        until_equal(Ok((json!(rows), Vec::new())), async || verify(&worker)).await;
        stop(running);
    }
}

struct Lake {
    catalogue: Server,
    s3: Server,
}

impl Lake {
    fn start() -> Self {
        let s3 = Server::start("s3", &[]);
        Lake { catalogue: Server::start("iceberg", &[&s3.port().to_string()]), s3 }
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.catalogue.port())
    }

    fn storage(&self) -> [String; 4] {
        [
            format!("s3.endpoint=http://127.0.0.1:{}", self.s3.port()),
            "s3.access-key-id=connect".into(),
            "s3.secret-access-key=connect-secret".into(),
            "client.region=us-east-1".into(),
        ]
    }

    fn start_platform(&self, platform: &Platform) -> Running {
        let mut command = platform.command(&format!("{CONNECT} --set num.partitions=2"));
        let own = [format!("uri=http://{}", self.address()), "s3.path-style-access=true".into()];
        for setting in self.storage().into_iter().chain(own) {
            command.arg("--connect-set").arg(format!("iceberg.catalog.{setting}"));
        }
        Running::start(&mut command)
    }

    /// Returns the location of the table's metadata.
    async fn run_round(&self, mut running: Running, round: i64) -> String {
        let producer = Producer::new(ProducerConfig::new(running.broker())).unwrap();
        for (n, partition) in input(round).zip([0, 1].into_iter().cycle()) {
            let value = json!({"id": n, "region": n % 3}).to_string();
            let record = Record::to("orders").partition(partition).value(&value);
            producer.send(record).await.unwrap().await.unwrap();
        }
        let worker = running.connect();
        let count = async || {
            assert_no_connector_failed(&worker);
            count_rows(&ask(&self.address(), &format!("GET {TABLE}"), "", "").1.parse().unwrap())
        };
        until_equal(Some(input_through(round).count()), count).await;
        stop(running);

        let table = get(&self.address(), TABLE);
        let location = table["metadata-location"].as_str().unwrap();
        let mut python = Command::new(format!("{WORKSPACE}/target/interop/iceberg/bin/python3"));
        python.env_clear().env("AWS_EC2_METADATA_DISABLED", "true");
        python.args(["-c", READ_ROWS, location, "s3.resolve-region=false"]).args(self.storage());
        let expected = Value::from_iter(input_through(round).map(|n| [n, n % 3, n % 2, n / 2, 0]));
        assert_eq!(output(&mut python).parse::<Value>().unwrap(), expected);
        location.to_owned()
    }
}

/// Takes a catalog's response for a table. Returns `None` until the table has a snapshot.
pub fn count_rows(table: &Value) -> Option<usize> {
    let mut snapshots = table["metadata"]["snapshots"].as_array()?.iter();
    let current =
        snapshots.find(|it| it["snapshot-id"] == table["metadata"]["current-snapshot-id"])?;
    current["summary"]["total-records"].as_str()?.parse().ok()
}

/// Each column of the `old` metadata must keep its id, name and type. The table must have `_kafka.generation` too.
pub fn assert_columns_continue(old: &Value, new: &Value) {
    let (old, new) = (columns(old), columns(new));
    assert!(old.contains_key("_kafka.offset"), "{old:?}");
    for (name, column) in &old {
        assert_eq!(new.get(name), Some(column), "{name}");
    }
    assert_eq!(new["_kafka.generation"].1, "long");
}

/// The id and the type of each column, by its path. A struct counts by its fields.
fn columns(metadata: &Value) -> BTreeMap<String, (Value, Value)> {
    let mut schemas = metadata["schemas"].as_array().unwrap().iter();
    let schema = schemas.find(|it| it["schema-id"] == metadata["current-schema-id"]).unwrap();
    let (mut found, mut structs) = (BTreeMap::new(), vec![(String::new(), schema)]);
    while let Some((prefix, parent)) = structs.pop() {
        for field in parent["fields"].as_array().unwrap() {
            let path = format!("{prefix}{}", field["name"].as_str().unwrap());
            if field["type"]["type"] == "struct" {
                structs.push((format!("{path}."), &field["type"]));
            } else {
                found.insert(path, (field["id"].clone(), field["type"].clone()));
            }
        }
    }
    found
}

/// Runs an action of the connector of `orders`. Returns its report, or else the whole response.
pub fn report(worker: &str, action: &str, options: &Value) -> Result<Value, String> {
    let request = format!("POST /connectors/iceberg-orders/{action}");
    let (_, text) = ask(worker, &request, "", &options.to_string());
    let last: Value = text.lines().last().unwrap().parse().unwrap();
    last.get("report").cloned().ok_or(text)
}

/// Verifies the table of `orders`. Returns its count of rows, and the offsets in its gaps.
pub fn verify(worker: &str) -> Result<(Value, Vec<i64>), String> {
    let report = report(worker, "verify-table", &json!({}))?;
    assert_eq!(report["damaged"], json!([]));
    let range = |gap: &Value| gap["start"].as_i64().unwrap()..gap["end"].as_i64().unwrap();
    let mut offsets = Vec::from_iter(report["gaps"].as_array().unwrap().iter().flat_map(range));
    offsets.sort_unstable();
    Ok((report["rows"].clone(), offsets))
}
