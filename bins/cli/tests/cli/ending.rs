//! How `headwater consume` and `headwater produce` end, and what they say while their broker is away.

// A test that meets what it does not expect ends there.
#![allow(clippy::unwrap_used, clippy::indexing_slicing)]

use headwater_broker::testing::TestBroker;
use headwater_broker::{Broker, BrokerOptions, ServerConfig};
use headwater_harness::child::{TimeLimited, raise_open_files_limit, reset_sighup_for_children};
#[cfg(target_os = "linux")]
use headwater_harness::wait::block_until;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Read, Write};
use std::path::Path;
use std::process::{Command, Stdio};

fn headwater(broker: &Broker, arguments: &str) -> Command {
    headwater_at(&broker.bootstrap(), arguments)
}

fn headwater_at(address: &str, arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_headwater"));
    command
        .args(arguments.split(' '))
        .env("HEADWATER_BOOTSTRAP_SERVER", address)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
}

/// The standard output of a command that works.
fn text(broker: &Broker, arguments: &str) -> String {
    let output = headwater(broker, arguments).finish();
    let errors = String::from_utf8(output.stderr).unwrap();
    assert_eq!((output.status.code(), errors.as_str()), (Some(0), ""), "{arguments}");
    String::from_utf8(output.stdout).unwrap()
}

fn document(broker: &Broker, arguments: &str) -> Value {
    serde_json::from_str(&text(broker, &format!("{arguments} -o json"))).unwrap()
}

/// Writes lines to partition 0 of topic `t`.
fn produce(broker: &Broker, lines: impl Iterator<Item = String>) {
    let mut child = headwater(broker, "produce t").stdin(Stdio::piped()).start();
    let mut input = child.stdin.take().unwrap();
    lines.for_each(|line| writeln!(input, "{line}").unwrap());
    drop(input);
    assert!(child.wait().success());
}

async fn broker() -> Broker {
    raise_open_files_limit();
    Broker::start(BrokerOptions::ephemeral().unwrap()).await.unwrap()
}

#[tokio::test]
async fn a_member_that_is_asked_to_end_commits_what_it_printed_and_leaves() {
    reset_sighup_for_children();
    let broker = broker().await;
    // Many times what a pipe holds: the member is in the middle of a batch when the signal comes.
    let line = |number: usize| format!("{number:0>1000}");
    let mut next = 0;
    for (round, kind) in [Signal::TERM, Signal::HUP, Signal::INT].into_iter().enumerate() {
        // A slow signal may leave none of the earlier ones.
        produce(&broker, (round * 2_000..(round + 1) * 2_000).map(line));
        let mut member = headwater(&broker, "consume t --group g").start();
        let mut output = BufReader::new(member.stdout.take().unwrap());
        let mut first = String::new();
        output.read_line(&mut first).unwrap();
        assert_eq!(first.trim_end(), line(next), "{kind:?}");
        // `timeout` does so, too.
        member.signal(kind);
        member.signal(kind);
        let mut rest = String::new();
        output.read_to_string(&mut rest).unwrap();
        assert_eq!(member.wait().code(), Some(0), "{kind:?}");
        // The last record may have been printed in part.
        next += 1 + rest.matches('\n').count();
        let group = &document(&broker, "group describe g")["groups"][0];
        assert_eq!(group["partitions"][0]["committed"], next, "{kind:?}");
        assert_eq!(group["members"], 0, "{kind:?}");
    }
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_member_whose_reader_goes_away_ends_and_commits_nothing() {
    let broker = broker().await;
    produce(&broker, (0..3).map(|number| number.to_string()));
    let mut member = headwater(&broker, "consume t --group g").start();
    let mut output = BufReader::new(member.stdout.take().unwrap());
    let mut first = String::new();
    output.read_line(&mut first).unwrap();
    drop(output);
    // No further record comes that could not be written.
    assert_eq!(member.wait().code(), Some(0));
    assert_eq!(
        text(&broker, "consume t --group g --count 1"),
        first,
        "nobody knows who has seen it"
    );
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn records_that_a_reader_leaves_in_the_pipe_are_not_committed() {
    let broker = broker().await;
    // Many times what a pipe holds.
    produce(&broker, (0..1_000).map(|number| format!("{number:0>1000}")));
    let mut member = headwater(&broker, "consume t --group g").start();
    let mut output = BufReader::new(member.stdout.take().unwrap());
    let mut first = String::new();
    output.read_line(&mut first).unwrap();
    // Ctrl-C ends both sides of a pipeline, and the reader may be the later one.
    member.signal(Signal::INT);
    drop(output);
    assert_eq!(member.wait().code(), Some(0));
    assert_eq!(text(&broker, "consume t --group g --count 1"), first);
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn at_the_end_records_that_a_reader_leaves_in_the_pipe_are_not_committed() {
    let broker = broker().await;
    produce(&broker, (0..3).map(|number| number.to_string()));
    let mut member = headwater(&broker, "consume t --group g --until-end").start();
    let mut output = member.stdout.take().unwrap();
    // Without a buffer, which would take the other records out of the pipe.
    let mut first = [0; 2];
    output.read_exact(&mut first).unwrap();
    drop(output);
    assert_eq!((member.wait().code(), &first), (Some(0), b"0\n"));
    assert_eq!(text(&broker, "consume t --group g --count 1"), "0\n");
    broker.shutdown().await.unwrap();
}

#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "needs the script program of util-linux"]
async fn a_member_whose_terminal_closes_commits_what_it_showed() {
    reset_sighup_for_children();
    let broker = broker().await;
    produce(&broker, (0..3).map(|number| number.to_string()));
    // `script` gives the program a terminal, which closes when `script` is killed.
    let member = format!("{} consume t --group g", env!("CARGO_BIN_EXE_headwater"));
    let mut terminal = Command::new("script")
        .args(["--quiet", "--command", &member, "/dev/null"])
        .env("HEADWATER_BOOTSTRAP_SERVER", broker.bootstrap())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .start();
    let shown = BufReader::new(terminal.stdout.take().unwrap()).lines().take(3);
    assert_eq!(shown.map(Result::unwrap).collect::<Vec<_>>(), ["0", "1", "2"]);
    drop(terminal);
    let group = block_until(|| {
        let group = document(&broker, "group describe g")["groups"][0].take();
        if group["members"] == 0 {
            return Ok(group);
        }
        Err(format!("the member has not left: {group}"))
    });
    assert_eq!(group["partitions"][0]["committed"], 3);
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_member_says_which_topics_do_not_exist() {
    let broker = broker().await;
    produce(&broker, ["one".to_owned()].into_iter());
    let mut member = headwater(&broker, "consume typo t --group g").start();
    let mut errors = BufReader::new(member.stderr.take().unwrap()).lines();
    let said = errors.next().unwrap().unwrap();
    assert_eq!(said, "headwater: topic typo does not exist; waiting for it");
    let mut output = BufReader::new(member.stdout.take().unwrap());
    output.read_line(&mut String::new()).unwrap();
    member.signal(Signal::TERM);
    assert_eq!(member.wait().code(), Some(0));
    assert_eq!(errors.count(), 0, "topic t exists");
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_group_is_drained() {
    let broker = broker().await;
    produce(&broker, (0..3).map(|number| number.to_string()));
    assert_eq!(text(&broker, "consume t --group g --until-end"), "0\n1\n2\n");
    assert_eq!(text(&broker, "consume t --group g --until-end"), "", "there is nothing left");
    produce(&broker, ["3".to_owned()].into_iter());
    assert_eq!(text(&broker, "consume t --group g -e"), "3\n");
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn an_interrupted_producer_says_what_it_has_written() {
    let broker = broker().await;
    text(&broker, "topic create t");
    let mut producer = headwater(&broker, "produce t -o json").stdin(Stdio::piped()).start();
    let mut input = producer.stdin.take().unwrap();
    input.write_all(b"one\ntwo\n").unwrap();
    assert_eq!(text(&broker, "consume t -n 2"), "one\ntwo\n");
    producer.signal(Signal::TERM);
    let output = producer.output();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&report["written"], output.status.code()), (&json!(2), Some(1)));
    let errors = String::from_utf8(output.stderr).unwrap();
    assert!(errors.contains("the rest of the input was not read"), "{errors}");
    drop(input);
    broker.shutdown().await.unwrap();
}

/// A broker on a folder that outlives it.
async fn broker_on(folder: &Path) -> Broker {
    let server = ServerConfig::embedded()
        .set("log.dirs", folder.to_str().unwrap())
        .set("listeners", "PLAINTEXT://127.0.0.1:0")
        .set("offsets.topic.num.partitions", "1")
        .build();
    Broker::start(BrokerOptions::from(server.unwrap())).await.unwrap()
}

#[tokio::test]
async fn a_member_hears_that_its_group_is_out_of_service() {
    let folder = tempfile::tempdir().unwrap();
    let broker = broker_on(folder.path()).await;
    produce(&broker, ["one".to_owned()].into_iter());
    assert_eq!(text(&broker, "consume t --group g -n 1"), "one\n");
    broker.shutdown().await.unwrap();
    std::fs::remove_dir_all(folder.path().join("__consumer_offsets-0")).unwrap();

    let broker = broker_on(folder.path()).await;
    let mut member = headwater(&broker, "consume t --group g").start();
    let mut lines = BufReader::new(member.stderr.take().unwrap()).lines();
    let said = lines.next().unwrap().unwrap();
    assert!(said.starts_with("headwater: the group is out of service: group g: "), "{said}");
    assert!(said.contains("trying again"), "{said}");
    member.signal(Signal::TERM);
    member.wait();
    assert_eq!(lines.count(), 0, "said once");
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn an_interrupted_producer_writes_what_it_has_read() {
    let broker = broker().await;
    text(&broker, "topic create t");
    let mut producer =
        headwater(&broker, "produce t --rate 10 -o json").stdin(Stdio::piped()).start();
    let mut input = producer.stdin.take().unwrap();
    input.write_all(b"0\n1\n2\n3\n4\n5\n6\n7\n8\n9\n").unwrap();
    assert_eq!(text(&broker, "consume t -n 1"), "0\n");
    producer.signal(Signal::INT);
    let output = producer.output();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&report["written"], &report["failed"]), (&json!(10), &json!(0)));
    assert_eq!(output.status.code(), Some(1), "there may have been more to read");
    drop(input);
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn an_interrupted_measurement_says_what_it_has_measured() {
    let broker = broker().await;
    text(&broker, "topic create t");
    // The second record is due in three hours.
    let measuring = headwater(&broker, "perf produce t -n 2 --rate 0.0001 -o json").start();
    text(&broker, "consume t -n 1");
    measuring.signal(Signal::INT);
    let output = measuring.output();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!((&report["written"], output.status.code()), (&json!(1), Some(0)));
    broker.shutdown().await.unwrap();
}

#[tokio::test]
async fn a_failure_counts_if_nobody_reads_the_output() {
    let broker = broker().await;
    text(&broker, "topic create t");
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let output = headwater(&broker, "topic create t -o json").stdout(writer).start().output();
    let errors = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(1), "{errors}");
    assert!(errors.contains("already exists"), "{errors}");
    broker.shutdown().await.unwrap();
}

#[test]
fn who_waits_hears_that_the_broker_is_away_and_back() {
    let mut broker = TestBroker::start();
    let address = broker.bootstrap().to_owned();
    assert!(headwater_at(&address, "topic create t").finish().status.success());
    let mut reader = headwater_at(&address, "consume t").start();
    let mut writer = headwater_at(&address, "produce t").stdin(Stdio::piped()).start();
    let mut input = writer.stdin.take().unwrap();
    let mut output = BufReader::new(reader.stdout.take().unwrap()).lines();
    let mut heard: Vec<_> = [reader.stderr.take(), writer.stderr.take()]
        .map(|stream| BufReader::new(stream.unwrap()).lines())
        .into();
    writeln!(input, "before").unwrap();
    assert_eq!(output.next().unwrap().unwrap(), "before");

    broker.stop();
    writeln!(input, "meanwhile").unwrap();
    for lines in &mut heard {
        let away = lines.next().unwrap().unwrap();
        assert!(away.contains(&address) && away.ends_with("trying again"), "{away}");
    }
    broker.restart();
    for lines in &mut heard {
        let back = lines.next().unwrap().unwrap();
        assert!(back.ends_with("is back"), "{back}");
    }
    assert_eq!(output.next().unwrap().unwrap(), "meanwhile");
    drop(input);
    assert!(writer.wait().success());
    reader.signal(Signal::TERM);
    assert!(reader.wait().success());
    broker.stop();
}

#[test]
fn produce_reports_an_outage_that_began_before_its_first_record() {
    let mut broker = TestBroker::start();
    let address = broker.bootstrap().to_owned();
    let mut writer = headwater_at(&address, "produce t --json-lines").stdin(Stdio::piped()).start();
    let mut input = writer.stdin.take().unwrap();
    let mut heard = BufReader::new(writer.stderr.take().unwrap()).lines();
    // Empty lines are no records. A pipe holds fewer, so the command has started when they are written.
    input.write_all(&vec![b'\n'; 200_000]).unwrap();
    broker.stop();
    input.write_all(b"{\"value\":\"first\"}\n").unwrap();
    let away = heard.next().unwrap().unwrap();
    assert!(away.contains(&address) && away.ends_with("trying again"), "{away}");
    broker.restart();
    let back = heard.next().unwrap().unwrap();
    assert!(back.ends_with("is back"), "{back}");
    drop(input);
    assert!(writer.wait().success());
    broker.stop();
}
