//! `--demo`: its flow of orders, its folders and its refusals.

use crate::support::*;
use std::time::Instant;
use tempfile::TempDir;

/// The options for a demo on free ports. Its temporary folder is in the test's folder.
fn demo(folder: &TempDir, options: &str) -> std::process::Command {
    let ports = BROKER.replace("--sql-set ksql.streams.state.dir=sql-state", "");
    let line = format!("--demo {ports} --registry-listen 0 {options}");
    let mut command = program(folder, &line);
    command.env("TMPDIR", folder.path());
    command
}

fn temporary_folders(folder: &TempDir) -> usize {
    let names = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name());
    names.filter(|name| name.to_string_lossy().starts_with("headwater-")).count()
}

/// Waits until the table has counted more than `least` orders, and gives their number.
fn await_orders(sql: &str, least: u64) -> u64 {
    let began = Instant::now();
    loop {
        // This query ends with the next order.
        let next = r#"{"sql": "SELECT product FROM orders EMIT CHANGES LIMIT 1;"}"#;
        assert_eq!(ask(sql, "POST /query-stream", "", next).0, 200);
        let query = r#"{"sql": "SELECT SUM(orders) FROM revenue_by_product WHERE revenue > 0;"}"#;
        let (_, answer) = ask(sql, "POST /query-stream", "", query);
        let row = answer.lines().nth(1).map(|row| row.trim_matches(['[', ']']).parse());
        match row {
            Some(Ok(orders)) if orders > least => return orders,
            _ => assert!(began.elapsed() < PATIENCE, "{answer}"),
        }
    }
}

#[test]
fn orders_reach_the_table_and_the_stop_removes_the_data() {
    let folder = TempDir::new().unwrap();
    let mut all = Running::start(&mut demo(&folder, ""));
    let console = all.after("open http://");
    assert_eq!(console, all.after("console   listens on  http://"));
    assert_eq!(ask(&console, "GET /", "", "").0, 200);
    await_orders(&all.sql(), 0);
    assert!(ask(&all.registry(), "GET /subjects", "", "").1.contains("orders-value"));
    let topics = ask(&all.sql(), "POST /ksql", "", r#"{"ksql": "LIST TOPICS;"}"#).1;
    assert!(topics.contains(r#""name":"orders","replicaInfo":[1,1,1]"#), "{topics}");
    assert!(all.after("broker    stores in").contains("/headwater-demo-"));
    assert_eq!(temporary_folders(&folder), 1);
    let (code, said) = all.stop();
    assert_eq!((code, temporary_folders(&folder)), (0, 0), "{said}");
    assert!(!said.contains(" INFO "), "{said}");
    // Cargo names the directory after the profile.
    let notices = usize::from(
        env!("CARGO_BIN_EXE_headwater-platform").ends_with("/debug/headwater-platform"),
    );
    assert_eq!(said.matches("this build is not optimised").count(), notices, "{said}");
}

#[test]
fn a_second_start_goes_on_in_a_named_folder() {
    let folder = TempDir::new().unwrap();
    let mut counted = 0;
    for _ in 0..2 {
        let mut all = Running::start(&mut demo(&folder, "--set log.dirs=kept --without console"));
        assert!(all.after("run headwater sql http://").starts_with(&all.sql()));
        counted = await_orders(&all.sql(), counted + 10);
        let (code, said) = all.stop();
        assert!(code == 0 && folder.path().join("kept/orders-2").exists(), "{said}");
        // With the id in there, a start after a crash need not wait for its predecessor's session to end.
        assert!(folder.path().join("kept/.sql-state").exists());
    }
}

#[test]
fn the_demo_keeps_away_from_other_data() {
    let folder = TempDir::new().unwrap();
    let line = "broker --listen 0 --set metrics.listener= --set log.dirs=own";
    let mut broker = Running::start(&mut program(&folder, line));
    broker.broker();
    assert_eq!(broker.stop().0, 0);
    let quorum = "--set listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0 \
                  --set controller.listener.names=CONTROLLER --set node.id=1 \
                  --set controller.quorum.voters=1@127.0.0.1:1,2@127.0.0.1:2";
    for (options, expected) in [
        ("--set log.dirs=own", "own holds data that --demo did not create"),
        ("--set log.dir=own", "own holds data that --demo did not create"),
        ("--set metadata.log.dir=own", "own holds data that --demo did not create"),
        (quorum, "no other cluster"),
        ("--without broker --bootstrap-server kafka:9092", "no other cluster"),
        ("--connect-set producer.bootstrap.servers=kafka:9092", "producer.bootstrap.servers"),
        ("--sql-set ksql.connect.url=http://connect:8083", "ksql.connect.url"),
        ("--without broker", "needs the embedded part broker"),
        ("--without sql", "needs the embedded part sql"),
    ] {
        let mut command = program(&folder, &format!("--demo --check {options}"));
        let (code, said) = finish(command.env("TMPDIR", folder.path()));
        assert!(code == 2 && said.contains(expected), "{options}: {code} {said}");
    }
    assert_eq!(temporary_folders(&folder), 0);
}
