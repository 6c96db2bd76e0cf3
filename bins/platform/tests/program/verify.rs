//! Verification of the PostgreSQL source, while its tables change.

#![cfg(all(feature = "postgres-source", feature = "jdbc-sink", feature = "s3-sink"))]

use crate::old_data::postgres::{PASSWORD, psql};
use crate::support::*;
use headwater_connector::testing::Server;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, Ordering};
use tempfile::TempDir;

#[test]
#[ignore = "starts PostgreSQL"]
fn changes_that_the_publication_has_missed_are_found() {
    let server = Server::start("postgres", &["-c", "wal_sender_timeout=0"]);
    let run = |sql| drop(psql(&server, sql));
    run("CREATE TABLE t (id int PRIMARY KEY, n numeric(9, 2), large text, password text);
        ALTER TABLE t ALTER large SET STORAGE EXTERNAL;
        INSERT INTO t SELECT id, id, repeat('x', 9000), 'hunter2' FROM generate_series(1, 50) id;
        CREATE PUBLICATION dbz_publication FOR TABLE t");
    let directory = TempDir::new().unwrap();
    let line = format!("{BROKER} --without registry,sql,rest,console");
    let mut platform = Running::start(&mut program(&directory, &line));
    let worker = platform.connect();
    let config = json!({
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "database.hostname": "127.0.0.1", "database.port": server.port(), "database.dbname": "postgres",
        "database.user": "postgres", "database.password": PASSWORD,
        "topic.prefix": "shop", "column.exclude.list": "public.t.password",
    });
    assert_eq!(ask(&worker, "PUT /connectors/c/config", "", &config.to_string()).0, 201);
    let verify = || {
        let is_done = AtomicBool::new(false);
        let (_, lines) = std::thread::scope(|scope| {
            scope.spawn(|| {
                let began = std::time::Instant::now();
                while !is_done.load(Ordering::Relaxed) && began.elapsed() < PATIENCE {
                    run("UPDATE t SET n = n + 1 WHERE id BETWEEN 40 AND 50; SELECT pg_sleep(0.1)");
                }
            });
            let answer = ask(&worker, "POST /connectors/c/verify", "", "");
            is_done.store(true, Ordering::Relaxed);
            answer
        });
        let report = lines.lines().find(|it| it.starts_with(r#"{"report""#));
        let report = report.unwrap_or_else(|| panic!("{lines}"));
        serde_json::from_str::<Value>(report).unwrap()["report"]["topics"][0].take()
    };
    let topic = verify();
    assert!(topic["verdict"] == "equal" && topic["equal"] == 50, "{topic}");

    run("ALTER PUBLICATION dbz_publication SET (publish = '');
        UPDATE t SET n = 0 WHERE id = 1; UPDATE t SET password = '' WHERE id = 2;
        DELETE FROM t WHERE id = 3; INSERT INTO t VALUES (99);
        ALTER PUBLICATION dbz_publication SET (publish = 'insert, update, delete, truncate')");
    let expected = json!([
        {"key": r#"{"id":1}"#, "problem": "different", "fields": ["n"]},
        {"key": r#"{"id":3}"#, "problem": "extra", "fields": []},
        {"key": r#"{"id":99}"#, "problem": "missing", "fields": []},
    ]);
    assert_eq!(verify()["keys"], expected);
}
