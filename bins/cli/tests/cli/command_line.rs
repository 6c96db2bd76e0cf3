//! The program as a script sees it: exit codes, standard output and standard error.

// A test that meets what it does not expect ends there.
#![allow(clippy::unwrap_used)]

use headwater_harness::child::TimeLimited;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::process::{Command, Output, Stdio};
use tokio::net::TcpSocket;

fn headwater(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_headwater"));
    command.args(arguments).env_remove("HEADWATER_BOOTSTRAP_SERVER").stdin(Stdio::null());
    command
}

fn run(arguments: &[&str]) -> Output {
    headwater(arguments).finish()
}

fn code(output: &Output) -> i32 {
    output.status.code().unwrap()
}

fn stderr(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

/// An address where nobody listens. Nobody else gets it while the socket is there.
pub(crate) fn closed_port() -> (Option<TcpSocket>, String) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let address = socket.local_addr().unwrap().to_string();
    // macOS does not refuse a connection to a bound port, but lets it time out.
    (cfg!(target_os = "linux").then_some(socket), address)
}

#[test]
fn help_and_version_are_asked_for() {
    for arguments in [&["--help"][..], &["--version"], &["topic", "create", "--help"]] {
        let output = run(arguments);
        assert_eq!(code(&output), 0, "{arguments:?}");
        assert!(!output.stdout.is_empty() && output.stderr.is_empty(), "{arguments:?}");
    }
}

#[test]
fn only_the_long_help_has_the_examples() {
    for (line, has_example) in
        [("feature list --help", true), ("help feature list", true), ("feature list -h", false)]
    {
        let output = run(&Vec::from_iter(line.split(' ')));
        let help = String::from_utf8_lossy(&output.stdout);
        assert!(code(&output) == 0 && help.contains("--bootstrap-server"), "{line}: {help}");
        assert_eq!(help.contains("\n  $ headwater feature list"), has_example, "{line}: {help}");
    }
}

#[test]
fn a_wrong_command_line_is_told_from_a_failure() {
    let wrong = [
        &[][..],
        &["topics"],
        &["topic", "create"],
        &["topic", "create", "a", "--partitions", "0"],
        &["topic", "create", "a", "--partitions", "2", "--assignment", "1,2"],
        &["topic", "create", "a", "--config", "retention.ms"],
        &["topic", "alter", "a"],
        &["topic", "delete"],
        &["topic", "list", "--timeout", "0"],
        &["topic", "list", "-o", "yaml"],
        &["topic", "list", "-b", ":9092"],
        &["topic", "list", "-b", ""],
        &["config", "describe"],
        &["config", "alter", "--topic", "a"],
        &["config", "alter", "--topic", "a", "--set", "x=1", "--delete", "x"],
        &["group", "members"],
        &["group", "delete"],
        &["group", "delete-offsets", "g"],
        &["group", "describe", "--watch=0s"],
        &["group", "reset-offsets", "g", "--to-latest"],
        &["group", "reset-offsets", "g", "--topic", "a"],
        &["group", "reset-offsets", "g", "--topic", "a:x", "--to-latest"],
        &["group", "reset-offsets", "g", "--topic", "a", "--to-latest", "--to-earliest"],
        &["group", "reset-offsets", "g", "--from-file", "plan", "--to-latest"],
        &["group", "reset-offsets", "g", "--topic", "a", "--to-datetime", "soon"],
        &["group", "list", "--state", "foo"],
        &["group", "list", "--type", "foo"],
        &["mirror", "create", "m"],
        &["mirror", "alter", "m"],
        &["mirror", "stop", "m", "--force", "--fence-source"],
        &["tier", "restore", "--replication-factor", "0"],
        &["consume", "a", "--from", "@soon"],
        &["produce", "a", "--key-separator", ""],
    ];
    for arguments in wrong {
        let output = run(arguments);
        assert_eq!(code(&output), 2, "{arguments:?}: {}", stderr(&output));
        assert!(output.stdout.is_empty(), "{arguments:?}");
        assert!(!output.stderr.is_empty(), "{arguments:?}");
    }
}

#[test]
fn nobody_listens() {
    let (_socket, address) = closed_port();
    for arguments in [
        &["topic", "list"][..],
        &["topic", "describe"],
        &["topic", "describe", "a"],
        &["topic", "create", "a"],
        &["topic", "alter", "a", "-p", "3"],
        &["topic", "delete", "a"],
        &["config", "describe", "--topic", "a"],
        &["config", "alter", "--topic", "a", "--set", "x=1"],
        &["cluster", "describe"],
        &["mirror", "list"],
        &["tier", "status"],
        &["group", "list"],
        &["group", "describe", "g"],
        &["group", "reset-offsets", "g", "--topic", "a", "--to-latest"],
        &["group", "delete", "g"],
        &["produce", "a"],
        &["consume", "a"],
        &["consume", "a", "--group", "g"],
        &["perf", "produce", "a"],
        &["perf", "consume", "a"],
        &["perf", "end-to-end", "a"],
        &["perf", "end-to-end", "a", "--rate", "1"],
    ] {
        let output = run(&[arguments, &["--bootstrap-server", &address]].concat());
        assert_eq!(code(&output), 3, "{arguments:?}: {}", stderr(&output));
        let text = stderr(&output);
        assert!(text.contains(&address), "{arguments:?}: {text}");
        assert!(text.contains("help: start the broker"), "{arguments:?}: {text}");
    }
}

#[test]
fn the_bootstrap_server_may_come_from_the_environment() {
    let (_socket, address) = closed_port();
    let output = headwater(&["topic", "list"]).env("HEADWATER_BOOTSTRAP_SERVER", &address).finish();
    assert_eq!(code(&output), 3);
    assert!(stderr(&output).contains(&address), "{}", stderr(&output));
}

#[test]
fn configs_are_listed_without_a_broker() {
    let output = run(&["config", "list", "-o", "json"]);
    assert_eq!(code(&output), 0, "{}", stderr(&output));
    let listed: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let configs = listed["configs"].as_array().unwrap();
    let retention = configs.iter().find(|config| config["name"] == "retention.ms").unwrap();
    assert_eq!((&retention["type"], &retention["default"]), (&"long".into(), &"604800000".into()));
    let brokers = String::from_utf8(run(&["config", "list", "brokers"]).stdout).unwrap();
    assert!(brokers.contains("\nlog.dirs "), "{brokers}");
}

#[test]
fn a_broken_file_of_profiles_is_shown_in_lines_and_stops_only_who_needs_it() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("profiles.toml");
    std::fs::write(&path, "current = 'a'\n[profiles.a]\nserver = 'x'\n").unwrap();
    let with_it =
        |arguments: &[&str]| headwater(arguments).env("HEADWATER_PROFILES", &path).finish();
    let output = with_it(&["topic", "list"]);
    let text = stderr(&output);
    assert_eq!(code(&output), 1, "{text}");
    assert!(text.contains("\n  3 | server = 'x'\n") && !text.contains("\\n"), "{text}");
    let logs = with_it(&["log", "verify", folder.path().to_str().unwrap()]);
    assert!(!stderr(&logs).contains("profiles.toml"), "{}", stderr(&logs));
}

#[test]
fn a_server_that_accepts_and_says_nothing_costs_the_timeout_and_no_more() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    // The system accepts the connection. A call of `accept` would hang if the program timed out first.
    let output = run(&["topic", "list", "-b", &address, "--timeout", "200ms"]);
    assert_eq!(code(&output), 3, "{}", stderr(&output));
}

#[test]
fn a_web_server_is_no_broker() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let server = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut request = [0; 8];
        stream.read_exact(&mut request).unwrap();
        stream.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").unwrap();
        // Held open until the program has ended, because a close with unread bytes resets the connection.
        stream
    });
    let output = run(&["topic", "list", "-b", &address]);
    assert_eq!(code(&output), 1, "{}", stderr(&output));
    assert!(stderr(&output).contains("PLAINTEXT listener"), "{}", stderr(&output));
    // After the checks, because the thread ends only if the program has connected.
    server.join().unwrap();
}
