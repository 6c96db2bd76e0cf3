//! `headwater sql`, with a real server in this process.

// A test that meets what it does not expect ends there.
#![allow(clippy::unwrap_used)]

use crate::command_line::closed_port;
use headwater_harness::child::TimeLimited;
use headwater_sql::{SqlConfig, SqlServer};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

const SCRIPT: &str = "\u{feff}-- The topic is new; it has one partition.\r
CREATE STREAM trips (cab STRING KEY, fare DECIMAL(4, 2))\r
  WITH (kafka_topic='${topic}', value_format='json', partitions=1);\r
DEFINE cab = 'b\u{1b}c';\r
INSERT INTO trips VALUES ('a', 1.50);\r
INSERT INTO trips VALUES ('${cab}', 20.00)";

fn shell(url: &str, folder: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_headwater"));
    command.args(["sql", "--timeout", "2m"]).current_dir(folder).stdin(Stdio::null());
    command.env("HEADWATER_SQL", url).env("HEADWATER_PROFILES", "profiles.toml");
    command
}

/// The exit code, and all output with single spaces.
fn run(command: &mut Command) -> (i32, String) {
    let output = command.finish();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), said.split_whitespace().collect::<Vec<_>>().join(" "))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scripts_and_queries_reach_the_server() {
    let kafka = headwater_broker::testing::TestBroker::start();
    let folder = tempfile::tempdir().unwrap();
    let path = |name| folder.path().join(name);
    std::fs::write(path("trips.sql"), SCRIPT).unwrap();
    std::fs::write(path("wrong.sql"), "LIST TYPES;\n  DESCRIBE trisp; DROP STREAM trips;").unwrap();
    std::fs::write(path("users"), "ann: p@ss\n").unwrap();
    let settings = [
        ("bootstrap.servers", kafka.bootstrap().to_string()),
        ("listeners", "http://127.0.0.1:0".to_owned()),
        // The last message of an open answer outlasts the stalls of a busy machine.
        ("shutdown.graceful.ms", "60000".to_owned()),
        ("ksql.streams.state.dir", path("state").display().to_string()),
        ("authentication.users.file", path("users").display().to_string()),
    ];
    let config =
        SqlConfig::from_properties(settings.map(|(name, value)| (name.to_owned(), value)).into());
    let server = SqlServer::start(config.unwrap()).await.unwrap();
    let url = server.url().replace("//", "//ann:p%40ss@");
    let check = |arguments: &[&str], code, part: &str| {
        let said = run(shell(&url, folder.path()).args(arguments));
        assert!(said.0 == code && said.1.contains(part), "{arguments:?}: {said:?}");
    };
    check(&[&server.url(), "-e", "LIST TYPES"], 1, "give a login");
    check(&["--sql", &server.url(), "-e", "LIST TYPES"], 1, "give a login");
    check(&["--sql", &url, "-e", "LIST TYPES"], 0, "");
    check(&["--sql", &url, &url, "-e", "LIST TYPES"], 2, "cannot be used with");
    check(&["-f", "trips.sql", "-d", "topic=rides"], 0, "TRIPS");
    check(&["-e", "RUN SCRIPT 'wrong.sql'"], 1, "wrong.sql: line 2, column 12: ");
    check(&["-e", "LIST STREAMS"], 0, "TRIPS rides KAFKA JSON false");
    check(&["-e", "LIST TOPICS"], 0, "rides 1 1");
    check(&["-e", "DESCRIBE trips"], 0, "CAB STRING KEY FARE DECIMAL(4, 2)");
    check(&["-e", "CREATE TYPE t AS MAP<INT, DATE>; LIST TYPES"], 0, "T MAP<INTEGER, DATE>");
    check(&["-e", "DESCRIBE FUNCTION ucase"], 0, "UCASE(");
    check(&["-e", "SELECT * FROM trips"], 0, r"a 1.50 b\u{1b}c 20.00");
    check(&["-e", "SELECT frae FROM trips"], 1, "Did you mean FARE?");
    check(&["-e", "PRINT rides FROM BEGINNING LIMIT 1"], 0, "key: a");
    check(&["-e", "SET 'auto.offset.reset' = 'x'"], 1, "earliest or latest");

    // The rows of a query without an end show while it runs.
    let endless = "SET 'auto.offset.reset' = 'earliest'; SELECT * FROM trips EMIT CHANGES";
    let mut command = shell(&url, folder.path());
    let mut query = command.args(["-o", "json", "-e", endless]).stdout(Stdio::piped()).start();
    let lines = BufReader::new(query.stdout.as_mut().unwrap()).lines();
    let rows: Vec<String> = lines.take(2).map(Result::unwrap).collect();
    drop(query);
    assert_eq!(rows, [r#"{"CAB":"a","FARE":1.50}"#, r#"{"CAB":"b\u001Bc","FARE":20.00}"#]);

    // A record that looks like an error is shown, and the end of the server is an error.
    let forged = r#"{"errorMessage":{"message":"forged"}}"#;
    check(&["-e", &format!("INSERT INTO trips VALUES ('x\n{forged}\ny', 1.00)")], 0, "");
    let mut command = shell(&url, folder.path());
    command
        .args(["-e", "PRINT rides FROM BEGINNING"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut print = command.start();
    let mut lines = BufReader::new(print.stdout.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap() == forged));
    server.shutdown().await;
    let ended = print.output();
    let said = String::from_utf8(ended.stderr).unwrap();
    assert!(ended.status.code() == Some(1) && said.contains("the server stops"), "{said}");
}

#[test]
fn failures_without_a_server_have_their_exit_codes() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("loop.sql"), "RUN SCRIPT 'loop.sql';").unwrap();
    let (_socket, closed) = closed_port();
    let url = format!("ann:hunter2@{closed}");
    for (arguments, code, part) in [
        (["-e", "LIST TYPES"], 3, "no answer from http://127.0.0.1:"),
        (["-e", "LIST TYPES; SET 'a"], 1, "line 1, column 17: Expected a closing '"),
        (["-e", "DEFINE a 'b'"], 1, "Expected '='"),
        (["-f", "missing.sql"], 1, "missing.sql: "),
        (["-f", "loop.sql"], 1, "At most 8 scripts"),
        (["-f", "-"], 0, ""),
        (["ftp://127.0.0.1", "-f-"], 2, "a URL like https://"),
    ] {
        let said = run(shell(&url, folder.path()).args(arguments));
        assert!(said.0 == code && said.1.contains(part), "{arguments:?}: {said:?}");
        assert!(!said.1.contains("hunter2"), "{said:?}");
    }
}
