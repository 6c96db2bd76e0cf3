//! The commands and options of releases 0.1.1 and 0.1.2 are still there.

use crate::support::{finish, program};

#[test]
fn every_released_option_is_known() {
    let directory = tempfile::tempdir().unwrap();
    for line in concat!(include_str!("released.txt"), include_str!("released-0.1.2.txt")).lines() {
        let (command, options) = line.split_once(':').unwrap();
        let (code, help) = finish(&mut program(&directory, &format!("{command} --help")));
        assert!(
            code == 0 && help.contains(&format!("Usage: headwater-platform {command}")),
            "{help}"
        );
        // The program stops at an unknown option before it reaches `--help`.
        let is_known = |option: &str| {
            let (_, said) = finish(&mut program(&directory, &format!("{command} {option} --help")));
            !said.contains("unexpected argument")
        };
        assert!(!is_known("--nonsense"), "{command}");
        for option in options.split_whitespace() {
            assert!(is_known(option), "{command} {option}");
        }
    }
}
