//! Runs a program with text on its standard input, and tests the time limit of child processes.

#![allow(clippy::unwrap_used, reason = "tests")]

use headwater_harness::child::{Process, TimeLimited};
use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

/// Exit code, standard output and standard error.
pub(crate) fn run_with_input(command: &mut Command, input: &str) -> (i32, String, String) {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.start();
    // A program that refuses its command line does not read.
    let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
    let output = child.output();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code().unwrap(), text(&output.stdout), text(&output.stderr))
}

#[test]
#[should_panic(expected = "timed out")]
fn a_child_that_hangs_is_killed_and_fails_its_test() {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", "trap '' TERM; read line"]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = Process::start(&mut command, Duration::from_millis(200));
    assert_eq!(std::io::read_to_string(child.stdout.take().unwrap()).unwrap(), "");
    child.wait();
}
