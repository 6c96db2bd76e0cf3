//! The offset of the PostgreSQL source, and the offsets that the sink keeps in its database. Together they copy a table.

use super::support::*;
use crate::support::Running;
use headwater_connector::testing::Server;
use headwater_harness::wait::until_equal;
use serde_json::{Value, json};
use std::fs::File;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

pub const PASSWORD: &str = "headwater-test";
const SERVER_OPTIONS: [&str; 2] = ["-c", "wal_sender_timeout=0"];
const WAL_SEGMENT_BYTES: i64 = 16 << 20;

pub async fn write(platform: &Platform) {
    let server = new_database(None);
    insert(&server, 0);
    let end = last_change(&server);
    let mut running = start(platform, &server, "no_data");
    // The copy has no key, so a repeated record becomes a second row.
    let sink = json!({
        "connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector",
        "connection.url": "jdbc:postgresql://127.0.0.1:${env:PORT}/postgres",
        "connection.username": "postgres", "connection.password": PASSWORD,
        "topics": "shop.public.orders", "insert.mode": "insert", "exactly.once": "required",
    });
    psql(&server, "CREATE TABLE shop_public_orders (id bigint)");
    call(&running.connect(), "PUT /connectors/source/config", source());
    call(&running.connect(), "PUT /connectors/sink/config", sink);
    await_confirmation(&server, &end).await;
    await_copy(running, &server, 0).await;
    save_slot(platform, &server);

    let tables = ["--table=shop_public_orders", "--table=headwater_sink_offsets"];
    let dump = output(client("pg_dump", &server).args(["--inserts", "--no-owner"]).args(tables));
    // These lines depend on the version of PostgreSQL.
    let is_portable = |line: &&str| !["--", "\\", "SET "].iter().any(|it| line.starts_with(it));
    let dump: String = dump.split_inclusive('\n').filter(is_portable).collect();
    std::fs::write(platform.path("sink.sql"), dump).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "starts PostgreSQL"]
async fn source_and_sink_continue_at_their_offsets() {
    for platform in Platform::upgraded("postgres") {
        // From format 4 on, the source checks the server's identity and the commits that the slot has not confirmed.
        let (system, confirmed) = load_slot(&platform).unzip();
        let server = new_database(system);
        // A source without its offset would repeat these rows: from the slot in format 3, and later from a snapshot.
        insert_rows(&server, 0);
        psql(&server, &std::fs::read_to_string(platform.path("sink.sql")).unwrap());
        insert(&server, 1);
        if let Some(lsn) = confirmed {
            advance_slot(&server, &lsn);
        } else {
            // From format 4 on, the sink would take this for a reset of its offsets.
            platform.delete_group_of("sink").await;
        }
        await_copy(start(&platform, &server, "initial"), &server, 1).await;
    }
}

pub fn source() -> Value {
    json!({
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "database.hostname": "127.0.0.1", "database.port": "${env:PORT}", "database.dbname": "postgres",
        "database.user": "postgres", "database.password": PASSWORD,
        "topic.prefix": "shop", "table.include.list": "public.orders", "snapshot.mode": "${env:SNAPSHOT_MODE}",
    })
}

/// The position of the slot's last change. The source must not run.
pub fn last_change(server: &Server) -> String {
    psql(
        server,
        "SELECT max(lsn) FROM pg_logical_slot_peek_binary_changes('debezium', NULL, NULL, \
         'proto_version', '1', 'publication_names', 'dbz_publication')",
    )
}

pub async fn await_confirmation(server: &Server, end: &str) {
    let is_confirmed =
        format!("SELECT confirmed_flush_lsn >= '{}' FROM pg_replication_slots", end.trim());
    until_equal(true, async || psql(server, &is_confirmed) == "t\n").await;
}

pub fn save_slot(platform: &Platform, server: &Server) {
    let slot = "SELECT json_build_array(system_identifier, confirmed_flush_lsn) \
                FROM pg_control_system(), pg_replication_slots";
    std::fs::write(platform.path("slot.json"), psql(server, slot)).unwrap();
}

/// The identity of the release's server, and the position that its slot has confirmed.
pub fn load_slot(platform: &Platform) -> Option<(i64, String)> {
    let slot = std::fs::read(platform.path("slot.json")).ok()?;
    Some(serde_json::from_slice(&slot).unwrap())
}

pub fn advance_slot(server: &Server, lsn: &str) {
    psql(server, &format!("SELECT pg_replication_slot_advance('debezium', '{lsn}')"));
}

pub fn new_database(system_identifier: Option<i64>) -> Server {
    let server = Server::start("postgres", &SERVER_OPTIONS);
    if let Some(identifier) = system_identifier {
        set_system_identifier(&server, identifier);
    }
    psql(&server, "CREATE TABLE orders (id bigint PRIMARY KEY)");
    psql(&server, "CREATE PUBLICATION dbz_publication FOR TABLE orders");
    psql(&server, "SELECT pg_create_logical_replication_slot('debezium', 'pgoutput')");
    server
}

/// The identifier is the first field of the control file. `pg_resetwal` fixes the checksum, and starts a matching WAL.
fn set_system_identifier(server: &Server, identifier: i64) {
    server.stop();
    let data = server.folder().join("data");
    let control = File::options().write(true).open(data.join("global/pg_control")).unwrap();
    control.write_all_at(&identifier.to_ne_bytes(), 0).unwrap();
    let mut reset = Command::new(server_home("postgres").join("bin/pg_resetwal"));
    let owner = control.metadata().unwrap();
    output(reset.uid(owner.uid()).gid(owner.gid()).current_dir(data).args(["--force", "."]));
    server.start_again(&SERVER_OPTIONS);
}

/// Inserts a round into a fixed WAL segment, so that an offset from one server has the same meaning on another.
pub fn insert(server: &Server, round: i64) {
    let start = (3 + round) * WAL_SEGMENT_BYTES;
    while psql(server, &format!("SELECT pg_current_wal_insert_lsn() < '0/{start:X}'")) == "t\n" {
        // PostgreSQL does not switch away from an empty segment.
        psql(server, "SELECT pg_create_restore_point('filler'), pg_switch_wal()");
    }
    insert_rows(server, round);
}

pub fn insert_rows(server: &Server, round: i64) {
    let rows = Vec::from_iter(input(round).map(|n| format!("({n})")));
    psql(server, &format!("INSERT INTO orders VALUES {}", rows.join(",")));
}

fn start(platform: &Platform, server: &Server, snapshot_mode: &str) -> Running {
    start_with(platform, CONNECT, server, snapshot_mode)
}

pub fn start_with(
    platform: &Platform,
    options: &str,
    server: &Server,
    snapshot_mode: &str,
) -> Running {
    let options = format!("{options} --connect-set exactly.once.source.support=enabled");
    let variables = [("PORT", &*server.port().to_string()), ("SNAPSHOT_MODE", snapshot_mode)];
    Running::start(platform.command(&options).envs(variables))
}

async fn await_copy(mut running: Running, server: &Server, round: i64) {
    let worker = running.connect();
    let copy = async || {
        assert_no_connector_failed(&worker);
        psql(server, "SELECT id FROM shop_public_orders ORDER BY id")
    };
    until_equal(String::from_iter(input_through(round).map(|n| format!("{n}\n"))), copy).await;
    stop(running);
}

pub fn psql(server: &Server, sql: &str) -> String {
    output(client("psql", server).args(["--no-psqlrc", "--no-align", "--tuples-only", "-c", sql]))
}

fn client(program: &str, server: &Server) -> Command {
    let directory = PathBuf::from(std::env::var_os("POSTGRES_BIN").unwrap_or_default());
    let mut command = Command::new(directory.join(program));
    let port = server.port();
    command.arg(format!("--dbname=postgresql://postgres:{PASSWORD}@127.0.0.1:{port}/postgres"));
    command
}
