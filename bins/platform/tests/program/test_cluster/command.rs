//! `test-cluster -- COMMAND`. The command is a shell script, and the test is its Kafka client.
//! `packaging/check/manual/test_command.py` covers the terminal.

use super::entries;
use crate::support::{PATIENCE, finish, program};
use headwater_harness::child::{Process, TimeLimited, reset_sighup_for_children};
use headwater_harness::wait::block_until;
use headwater_producer::{Producer, ProducerConfig, Record};
use rustix::process::Signal;
use std::io::{BufRead, BufReader, Read};
use std::process::{ChildStdout, Command, Stdio};
use tempfile::TempDir;

/// The script finds the program in `$0`.
fn script(temporary: &TempDir, options: &str, script: &str) -> Command {
    let mut command = program(temporary, &format!("test-cluster {options} -- /bin/sh -c"));
    command.args([script, env!("CARGO_BIN_EXE_headwater-platform")]);
    command.env("TMPDIR", temporary.path()).env("PATH", "/usr/bin:/bin");
    command
}

/// Returns after the script's first line.
fn start(mut command: Command) -> (Process, BufReader<ChildStdout>, String) {
    let mut process =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).start();
    let (mut output, mut line) = (BufReader::new(process.stdout.take().unwrap()), String::new());
    output.read_line(&mut line).unwrap();
    (process, output, line.trim().to_owned())
}

#[test]
fn the_command_gets_the_addresses_and_its_outputs_and_gives_the_exit_code() {
    let temporary = TempDir::new().unwrap();
    let text = r#"for it in "$KAFKA_BOOTSTRAP_SERVERS" "$KAFKA_BROKERS" "$MINE" "$SCHEMA_REGISTRY_URL"
        do echo "$it"; done; echo own error >&2; exit 42"#;
    let output = script(&temporary, "--registry --bootstrap-env MINE", text).finish();
    let (lines, errors) =
        (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap());
    let lines = Vec::from_iter(lines.lines());
    assert_eq!((output.status.code(), lines.len()), (Some(42), 4), "{lines:?} {errors}");
    assert!(lines[0].starts_with("127.0.0.1:") && lines[1..3] == [lines[0]; 2], "{lines:?}");
    assert!(lines[3].starts_with("http://127.0.0.1:"), "{lines:?}");
    assert!(errors.starts_with("own error\n") && errors.contains("exit code 42"), "{errors}");
    assert!(errors.contains("no Kafka client connected"), "the registry does not count: {errors}");
    assert_eq!(entries(&temporary), 0);
}

#[test]
fn a_command_that_cannot_run_gives_a_shells_exit_code() {
    let temporary = TempDir::new().unwrap();
    for (options, expected, text) in [
        ("-- /no/such/program", 127, "cannot run /no/such/program"),
        ("-- /dev/null", 126, "cannot run /dev/null"),
        ("--set num.partitons=1 -- /bin/sh", 2, "did you mean num.partitions"),
        ("--seeds 2 -- /no/such/program", 127, "cannot run /no/such/program"),
        ("--seeds 2 --set num.partitons=1 -- /bin/sh", 2, "did you mean num.partitions"),
        ("--seeds 2", 2, "COMMAND"),
        ("--seeds 2 --faults 18446744073709551615 -- /bin/sh", 2, "too large"),
        ("--bootstrap-env A=b -- /bin/sh", 2, "only the name"),
    ] {
        let mut command = program(&temporary, &format!("test-cluster {options}"));
        let output = command.env("TMPDIR", temporary.path()).finish();
        let errors = String::from_utf8(output.stderr).unwrap();
        assert!(
            output.status.code() == Some(expected) && errors.contains(text),
            "{options}: {errors}"
        );
        assert!(!errors.contains("the first that fails"), "{options}: {errors}");
        assert!(output.stdout.is_empty() && entries(&temporary) == 0, "{options}");
    }
    assert_eq!(finish(&mut script(&temporary, "", "kill -9 $$")).0, 137);
}

#[tokio::test]
async fn only_a_failure_prints_the_faults_and_the_warnings() {
    for code in [0, 1] {
        let temporary = TempDir::new().unwrap();
        let text = format!("echo $KAFKA_BROKERS; read line; exit {code}");
        // The broker warns that it ignores this setting.
        let options = "--faults 1 --set zookeeper.connect=z:1";
        let (process, _, bootstrap) = start(script(&temporary, options, &text));
        let producer =
            Producer::new(ProducerConfig::new(&bootstrap).delivery_timeout(PATIENCE)).unwrap();
        for _ in 0..3 {
            producer.send(Record::to("t").value("a")).await.unwrap().await.unwrap();
        }
        let output = process.output();
        let errors = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(code), "{errors}");
        assert!(
            errors.contains("faults of seed 1: ") && !errors.contains("no Kafka client"),
            "{errors}"
        );
        assert_eq!(errors.contains("Produce request"), code == 1, "{errors}");
        assert_eq!(errors.contains("zookeeper.connect"), code == 1, "{errors}");
    }
}

#[test]
fn a_failure_prints_the_faults_of_all_tests() {
    let text = r#"for it in '"cut_connections"' '"begin_test","name":"a"' '"restart"' \
        '"begin_test","name":"b"'; do "$0" test-cluster control "{\"command\":$it}"; done; exit 1"#;
    let (_, output) = finish(&mut script(&TempDir::new().unwrap(), "", text));
    let parts = ["cut_connections (manual)", "test: a", "restart (manual)", "test: b", "faults: 2"];
    let places = parts.map(|it| output.find(it));
    assert!(places[0].is_some() && places.is_sorted(), "{output}");
}

#[test]
fn the_command_keeps_the_users_limit_of_open_files() {
    let text = r#"ulimit -Sn 300; "$0" test-cluster -- /bin/sh -c 'echo "limit $(ulimit -Sn)."'
        "$0" test-cluster -- /no/such/program; echo "code $?.""#;
    let (_, output) = finish(&mut script(&TempDir::new().unwrap(), "", text));
    for expected in ["limit 300.", "cannot run /no/such/program", "code 127."] {
        assert!(output.contains(expected), "{output}");
    }
}

#[test]
fn the_seeds_stop_at_the_first_failure_and_each_has_a_new_cluster() {
    let temporary = TempDir::new().unwrap();
    let text = r#""$0" test-cluster control '{"command":"create_topic","topic":"t"}' &&
        "$0" test-cluster control '{"command":"faults"}' | grep -v '"seed":7[,}]'"#;
    let (code, output) = finish(&mut script(&temporary, "--faults 5 --seeds 9", text));
    assert!(code == 1 && output.contains("seed 7 is the first that fails"), "{output}");
    assert_eq!(output.matches(r#"{"ok":true}"#).count(), 3, "{output}");
    let (code, output) = finish(&mut script(&temporary, "--seeds 2", text));
    assert!(code == 0 && output.contains("the seeds 1 to 2 passed"), "{output}");
    assert_eq!(entries(&temporary), 0);
}

#[test]
fn a_signal_reaches_the_command_while_the_cluster_still_serves() {
    reset_sighup_for_children();
    let text = r#"trap '"$0" test-cluster control {\"command\":\"now\"} && exit 9' TERM HUP
        echo ready; while :; do sleep 0.05; done"#;
    for (options, signal, code) in
        [("", Signal::TERM, 9), ("", Signal::HUP, 9), ("--seeds 5", Signal::TERM, 143)]
    {
        let temporary = TempDir::new().unwrap();
        let (mut process, mut output, _) = start(script(&temporary, options, text));
        process.signal(signal);
        let mut rest = String::new();
        output.read_to_string(&mut rest).unwrap();
        assert!(rest.contains("now_ms") && !rest.contains("ready"), "{rest}");
        assert_eq!((process.wait().code(), entries(&temporary)), (Some(code), 0));
    }
}

/// The output stays open for as long as any of the processes runs.
#[test]
fn no_process_outlives_the_program() {
    for options in ["", "--seeds 2"] {
        let temporary = TempDir::new().unwrap();
        let text = r#""$0" test-cluster control '{"command":"now"}'; exec sleep 100000"#;
        let (process, _output, _) = start(script(&temporary, options, text));
        process.signal(Signal::KILL);
        assert_eq!(process.output().status.code(), None);
        block_until(|| if entries(&temporary) > 0 { Err("the directory stays") } else { Ok(()) });
    }
    // With a terminal, the command shares the program's process group.
    if std::fs::File::open("/dev/tty").is_err() {
        assert_eq!(finish(&mut script(&TempDir::new().unwrap(), "", "sleep 100000 &")).0, 0);
    }
}

#[test]
fn the_control_client_tells_a_failed_command_from_a_missing_cluster() {
    let temporary = TempDir::new().unwrap();
    let text = r#"for it in '{"command":"now"}' '{"command":"shutdown"}' kill; do
        "$0" test-cluster control "$it"; echo "code $?"; done
        "$0" test-cluster control --socket missing '{}'; echo "code $?""#;
    let (_, output) = finish(&mut script(&temporary, "", text));
    let codes = Vec::from_iter(output.split("code ").skip(1).map(|it| &it[..1]));
    assert_eq!(codes, ["0", "1", "2", "3"], "{output}");
    assert!(output.contains("the cluster ends with its command"), "{output}");
}
