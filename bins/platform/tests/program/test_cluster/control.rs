//! The control socket, and a cluster without a pipe as its input.

use super::{Cluster, entries};
use crate::support::program;
use headwater_harness::child::TimeLimited;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::Shutdown;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{Command, Stdio};
use tempfile::TempDir;

fn receive(stream: impl Read) -> Value {
    BufReader::new(stream).lines().next().unwrap().unwrap().parse().unwrap()
}

fn ask(mut stream: &UnixStream, command: &str) -> Value {
    stream.write_all(format!("{}\n", json!({ "command": command })).as_bytes()).unwrap();
    receive(stream)
}

#[test]
fn connections_are_private_independent_and_limited() {
    let temporary = TempDir::new().unwrap();
    let mut cluster = Cluster::start(&temporary, "");
    let path = Path::new(cluster.text("control")).to_owned();
    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!([mode(&path), mode(path.parent().unwrap())], [0o600, 0o700]);

    let connect = || UnixStream::connect(&path).unwrap();
    let mut stalled = connect();
    stalled.write_all(b"{\"command\":").unwrap();
    let answered = |stream: &UnixStream| assert_eq!(ask(stream, "now")["ok"], true);
    let others = Vec::from_iter((1..128).map(|_| connect()).inspect(answered));
    assert_eq!(receive(connect())["error"], "128 control connections are already open");
    cluster.run("now", json!({}));

    stalled.shutdown(Shutdown::Write).unwrap();
    assert!(std::io::read_to_string(&stalled).unwrap().contains("expected a JSON object"));
    answered(&connect());
    assert_eq!(ask(&others[0], "shutdown")["ok"], true);
    assert!(cluster.lines.next().is_none() && cluster.process.wait().success());
    assert_eq!(entries(&temporary), 0);
}

#[test]
fn a_cluster_without_input_serves_until_it_is_told_to_end() {
    // The directory's path is too long for a socket's address.
    let temporary = TempDir::with_prefix("x".repeat(120)).unwrap();
    let mut command = program(&temporary, "test-cluster");
    let mut process =
        command.env("TMPDIR", temporary.path()).stdin(Stdio::null()).stdout(Stdio::piped()).start();
    let ready = receive(process.stdout.take().unwrap());
    let path = Path::new(ready["control"].as_str().unwrap());
    let stream = UnixStream::connect(path).unwrap();
    for command in ["restart", "wait_until_in_sync", "shutdown"] {
        assert_eq!(ask(&stream, command)["ok"], true);
    }
    assert!(process.wait().success());
    assert!(entries(&temporary) == 0 && !path.parent().unwrap().exists());
}

#[test]
fn a_background_job_outlives_its_shell() {
    let (temporary, mut shell) = (TempDir::new().unwrap(), Command::new("/bin/sh"));
    let text = r#""$0" test-cluster & read line; exit 0"#;
    shell.args(["-c", text, env!("CARGO_BIN_EXE_headwater-platform")]);
    let mut shell =
        shell.env("TMPDIR", temporary.path()).stdin(Stdio::piped()).stdout(Stdio::piped()).start();
    let mut output = shell.stdout.take().unwrap();
    let stream = UnixStream::connect(receive(&mut output)["control"].as_str().unwrap()).unwrap();
    assert!(shell.wait().success());
    // This command lasts longer than a cluster needs to notice its parent's end.
    let slow = json!({ "command": "wait_for_assignment", "group": "g", "timeout_ms": 1000 });
    (&stream).write_all(format!("{slow}\n").as_bytes()).unwrap();
    let responses = [receive(&stream), ask(&stream, "shutdown")];
    assert_eq!(responses.map(|it| it["ok"] == true), [false, true]);
    assert_eq!(std::io::read_to_string(output).unwrap(), "");
    assert_eq!(entries(&temporary), 0);
}

#[test]
fn a_file_of_commands_ends_the_cluster_at_its_end() {
    let temporary = TempDir::new().unwrap();
    let path = temporary.path().join("commands");
    std::fs::write(&path, "{\"command\":\"now\"}\n").unwrap();
    let output =
        program(&temporary, "test-cluster").finish_with_input(std::fs::File::open(path).unwrap());
    assert!(
        output.status.success() && String::from_utf8(output.stdout).unwrap().contains("now_ms")
    );
}
