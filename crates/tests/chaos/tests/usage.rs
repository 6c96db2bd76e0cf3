//! The command line. Because this test exists, `cargo test` builds the program, which the gate then runs by its path.

use std::process::Command;

#[test]
fn an_error_is_printed_and_fails_the_run() {
    let output = Command::new(env!("CARGO_BIN_EXE_headwater-chaos"))
        .args(["--brokers", "2"])
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(String::from_utf8_lossy(&output.stderr), "xtask: --brokers takes 3 to 9\n");
}
