//! A real server from `xtask/tools/servers`, which lists the names and logins.

#![expect(clippy::expect_used, reason = "only tests use it")]

use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../xtask/tools/servers");

/// A server on a reserved port of 127.0.0.1. It is killed when this is dropped, or when the test's process dies.
#[derive(Debug)]
pub struct Server {
    name: String,
    port: u16,
    folder: PathBuf,
    /// It reserves the port and the folder until its standard input ends.
    lease: Child,
}

impl Server {
    /// Starts a new server with further arguments, and waits until it answers.
    ///
    /// # Panics
    /// The server does not start.
    pub fn start(name: &str, arguments: &[&str]) -> Self {
        let mut command = Command::new(SCRIPT);
        // In a process group of its own, the lease outlives a signal to the test's group.
        command.args(["lease", name]).process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut lease = command.spawn().expect("xtask/tools/servers");
        let mut line = String::new();
        BufReader::new(lease.stdout.take().expect("a pipe")).read_line(&mut line).expect("a line");
        let (port, folder) = line.trim_end().split_once(' ').expect("a port and a folder");
        let port = port.parse().expect("a port");
        let server = Self { name: name.to_owned(), port, folder: folder.into(), lease };
        server.start_again(arguments);
        server
    }

    /// The port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The folder with the file `log` and the folder `data`.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Shuts the server down cleanly.
    pub fn stop(&self) {
        self.run("stop", &[]);
    }

    /// Ends the server with `kill -9`.
    pub fn kill(&self) {
        self.run("kill", &[]);
    }

    /// Starts the stopped or killed server again, on the same port and with these arguments.
    pub fn start_again(&self, arguments: &[&str]) {
        self.run("start", &[&[self.port.to_string().as_str()], arguments].concat());
    }

    fn run(&self, verb: &str, arguments: &[&str]) {
        let mut command = Command::new(SCRIPT);
        command.args([verb, &self.name]).arg(&self.folder).args(arguments);
        let output = command.output().expect("xtask/tools/servers");
        assert!(output.status.success(), "{verb}: {}", String::from_utf8_lossy(&output.stderr));
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // `wait` closes the standard input first.
        let _ = self.lease.wait();
    }
}
