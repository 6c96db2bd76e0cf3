//! The offset of the MySQL source, with its schema history.
//!
//! The definition of `large` is in a checkpoint page, and that of `altered` in the offset itself. Each transaction has a
//! fixed GTID, so the source sees the test's server as a replica of the release's.

use super::sources::*;
use super::support::*;
use crate::support::Running;
use headwater_connector::testing::Server;
use serde_json::{Value, json};
use std::ops::Range;
use std::process::Command;

const TABLES: [&str; 2] = ["large", "altered"];
const GTID_SOURCE: &str = "11111111-1111-1111-1111-111111111111";
/// The rest of round 0 comes from the binlog.
const SNAPSHOT_ROWS: i64 = 6;

pub async fn write(platform: &Platform) {
    let mut database = Database::new();
    let mut running = start_worker(platform, "PORT", database.server.port());
    let config = json!({
        "connector.class": "io.debezium.connector.mysql.MySqlConnector",
        "database.hostname": "127.0.0.1", "database.port": "${env:PORT}", "database.server.id": "5401",
        "database.user": "connect", "database.password": "connect",
        "topic.prefix": "cdc", "database.include.list": "shop",
    });
    create_source(&mut running, "source", &["cdc.shop.large", "cdc.shop.altered"], config).await;
    await_tables(&mut running, database.rows()).await;
    database.finish_round_0();
    await_tables(&mut running, database.rows()).await;

    let stored = get(&running.connect(), "/connectors/source/offsets");
    let offsets = stored["offsets"].as_array().unwrap();
    let position = offsets.iter().find(|it| it["partition"]["schema_page"].is_null());
    let position = position.unwrap().to_string();
    assert!(position.contains("headwater_schema_checkpoint"), "{position}");
    assert!(position.contains("`altered`") && !position.contains("`large`"), "{position}");
    stop(running);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "starts MySQL"]
async fn the_source_continues_with_its_schema_history() {
    for platform in Platform::upgraded_since(4, "mysql") {
        let mut database = Database::new();
        database.finish_round_0();
        database.insert(input(1));
        let rows = database.rows();
        // After this, only the stored definitions have the name of the column.
        for table in TABLES {
            database.commit(&format!("ALTER TABLE {table} DROP COLUMN amount"));
        }
        let mut running = start_worker(&platform, "PORT", database.server.port());
        await_tables(&mut running, rows).await;
        stop(running);
    }
}

async fn await_tables(running: &mut Running, rows: [Vec<Value>; 2]) {
    for (table, rows) in TABLES.into_iter().zip(rows) {
        let row_of = |it: Value| json!([it["op"], it["after"]["id"], it["after"]["amount"]]);
        await_topic(running, &format!("cdc.shop.{table}"), rows, row_of).await;
    }
}

struct Database {
    server: Server,
    transactions: u32,
}

impl Database {
    /// A server with the rows of the snapshot. Its binlog has no column names.
    fn new() -> Self {
        let server = Server::start("mysql", &["--binlog-row-metadata=MINIMAL"]);
        let mut database = Database { server, transactions: 0 };
        // An offset holds at most 8 KiB of definitions.
        let labels = Vec::from_iter((0..100).map(|n| format!("'{n:x>100}'"))).join(",");
        let columns = "id bigint PRIMARY KEY, amount bigint";
        database.commit(&format!("CREATE TABLE large ({columns}, label enum({labels}))"));
        database.commit(&format!("CREATE TABLE altered ({columns})"));
        database.insert(0..SNAPSHOT_ROWS);
        database
    }

    fn finish_round_0(&mut self) {
        self.commit("ALTER TABLE altered MODIFY amount bigint FIRST");
        self.insert(SNAPSHOT_ROWS..input(0).end);
    }

    fn insert(&mut self, ids: Range<i64>) {
        let rows = Vec::from_iter(ids.map(|id| format!("({id}, {})", id * 100))).join(",");
        for table in TABLES {
            self.commit(&format!("INSERT INTO {table} (id, amount) VALUES {rows}"));
        }
    }

    /// The rows of each table, with the operation that their change events must have.
    fn rows(&self) -> [Vec<Value>; 2] {
        let row = format!("JSON_ARRAY(IF(id < {SNAPSHOT_ROWS}, 'r', 'c'), id, amount)");
        TABLES.map(|table| json_lines(&self.run(&format!("SELECT {row} FROM {table} ORDER BY id"))))
    }

    fn commit(&mut self, statement: &str) {
        self.transactions += 1;
        self.run(&format!("SET gtid_next = '{GTID_SOURCE}:{}'; {statement}", self.transactions));
    }

    fn run(&self, sql: &str) -> String {
        let mut client = Command::new(server_home("mysql").join("bin/mysql"));
        client.args(["--no-defaults", "-h127.0.0.1", "-uconnect", "-pconnect", "-BN", "shop"]);
        output(client.arg(format!("-P{}", self.server.port())).args(["-e", sql]))
    }
}
