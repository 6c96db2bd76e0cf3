//! Runs the program in a directory of its own, with its own profiles and without the user's environment.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::process::run_with_input;
use serde_json::Value;
use std::path::PathBuf;
use std::process::Command;
use tempfile::TempDir;

const PROGRAM: &str = env!("CARGO_BIN_EXE_headwater");

pub struct Desk {
    folder: TempDir,
    variables: Vec<(&'static str, String)>,
}

impl Desk {
    pub fn new() -> Self {
        Self { folder: tempfile::tempdir().unwrap(), variables: Vec::new() }
    }

    pub fn at(bootstrap: impl ToString) -> Self {
        Self::new().with("HEADWATER_BOOTSTRAP_SERVER", bootstrap)
    }

    pub fn with(mut self, variable: &'static str, value: impl ToString) -> Self {
        self.variables.push((variable, value.to_string()));
        self
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub fn save(&self, name: &str, bytes: impl AsRef<[u8]>) {
        std::fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        std::fs::write(self.path(name), bytes).unwrap();
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.folder.path()).env_clear().envs(self.variables.clone());
        command.env("PATH", std::env::var_os("PATH").unwrap()).env("HEADWATER", PROGRAM);
        command.env("HEADWATER_PROFILES", self.path("home/profiles.toml"));
        command
    }

    /// Exit code, standard output and standard error.
    pub fn run(&self, line: &str, input: &str) -> (i32, String, String) {
        run_with_input(self.command(PROGRAM).args(line.split(' ')).args(["--timeout", "2m"]), input)
    }

    /// Runs a shell's line on a pseudo-terminal, and types `keys`. It gives the exit code and the screen.
    pub fn on_terminal(&self, line: &str, keys: &str) -> (i32, String) {
        let line = line.replace("headwater ", "\"$HEADWATER\" --timeout 2m ");
        let mut command = self.command("script");
        match cfg!(target_os = "macos") {
            true => command.args(["-q", "/dev/null", "sh", "-c", &line]),
            false => command.args(["-qec", &line, "/dev/null"]),
        };
        let (code, screen, _) = run_with_input(&mut command, keys);
        (code, screen)
    }

    /// The output of a command that succeeds without a warning.
    #[track_caller]
    pub fn ok(&self, line: &str, input: &str) -> String {
        let (code, output, errors) = self.run(line, input);
        assert_eq!((code, errors.as_str()), (0, ""), "{line}");
        output
    }

    #[track_caller]
    pub fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{line} -o json"), "")).unwrap()
    }

    /// Checks the exit code, and a part of standard error.
    #[track_caller]
    pub fn says(&self, line: &str, input: &str, expected: i32, part: &str) {
        let (code, _, errors) = self.run(line, input);
        assert!(code == expected && errors.contains(part), "{line}: {code}: {errors}");
    }

    /// Whether the cluster that these options select has the topic.
    #[track_caller]
    pub fn has_topic(&self, options: &str, topic: &str) -> bool {
        let list = self.ok(format!("topic list {options}").trim_end(), "");
        list.lines().any(|line| line.split(' ').next() == Some(topic))
    }
}
