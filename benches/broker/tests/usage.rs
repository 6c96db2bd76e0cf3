//! The command line. Because this test exists, `cargo test` builds the program, which the gate then runs by its path.

use std::process::Command;

#[test]
fn the_first_argument_chooses_the_command() {
    let program = env!("CARGO_BIN_EXE_headwater-broker-bench");
    let help = |name| Command::new(program).args([name, "--help"]).output().unwrap();
    for name in ["bench", "instructions"] {
        assert!(help(name).stdout.starts_with(format!("cargo xtask {name} ").as_bytes()), "{name}");
    }
    assert_eq!(help("other").status.code(), Some(1));
}
