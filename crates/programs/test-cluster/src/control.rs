//! Serves the control commands on standard input and on a Unix socket, and is that socket's client.
//!
//! The socket lies in a directory that only this user can enter. Each connection has a thread, so a client that stalls
//! delays no other.

use crate::cluster::Cluster;
use crate::commands;
use crate::environment::SOCKET_VARIABLE;
use crate::protocol::{self, Command};
use clap::{Arg, ArgMatches, value_parser};
use headwater_broker::internal::testing::TestResult;
use parking_lot::Mutex;
use rustix::fs::FileType;
use serde_json::Value;
use std::fs::{self, Permissions};
use std::io::{self, BufRead, BufReader, IsTerminal, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::thread::Builder;
use std::time::Duration;
use tokio::sync::Semaphore;

pub(crate) const NAME: &str = "control";

/// Each connection may buffer one line of the protocol's greatest length.
const CONNECTIONS_MAX: usize = 128;

/// The pause after a failed `accept`, as when the process has run out of files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(crate) struct Control {
    pub cluster: Arc<Mutex<Cluster>>,
    /// Ends the program. It is `None` if the program ends with the user's command.
    pub end: Option<Sender<()>>,
}

impl Control {
    pub fn listen(&self, path: &Path) -> TestResult<()> {
        let listener = UnixListener::bind(path)
            .map_err(|error| format!("cannot listen on {}: {error}", path.display()))?;
        fs::set_permissions(path, Permissions::from_mode(0o600))?;
        let (control, places) = (self.clone(), Arc::new(Semaphore::new(CONNECTIONS_MAX)));
        Builder::new().name(NAME.to_owned()).spawn(move || {
            for stream in listener.incoming() {
                if let Err(error) = stream.and_then(|it| control.admit(it, &places)) {
                    tracing::warn!(%error, "cannot accept a control connection");
                    std::thread::park_timeout(ACCEPT_PAUSE);
                }
            }
        })?;
        Ok(())
    }

    fn admit(&self, stream: UnixStream, places: &Arc<Semaphore>) -> io::Result<()> {
        let Ok(place) = Arc::clone(places).try_acquire_owned() else {
            let error = format!("{CONNECTIONS_MAX} control connections are already open");
            // The client may have left.
            let _ = write_line(&stream, &protocol::response(None, Err(error.into())));
            return Ok(());
        };
        let control = self.clone();
        let serve = move || {
            if let Err(error) = control.serve(BufReader::new(&stream), &stream) {
                tracing::debug!(%error, "a control connection has failed");
            }
            // A client that sees the close can connect again at once.
            drop((place, stream));
        };
        Builder::new().name(NAME.to_owned()).spawn(serve).map(drop)
    }

    /// The end of the input ends the program.
    pub fn serve_standard_input(&self) -> io::Result<()> {
        let control = self.clone();
        let serve = move || {
            if let Err(error) = control.serve(io::stdin().lock(), io::stdout()) {
                tracing::info!(%error, "the test has closed its pipes");
            }
            control.end_program();
        };
        Builder::new().name("input".to_owned()).spawn(serve).map(drop)
    }

    fn serve(&self, mut input: impl BufRead, mut output: impl Write) -> io::Result<()> {
        while let Some((id, command)) = protocol::read(&mut input)? {
            let is_shutdown = matches!(command, Ok(Command::Shutdown {}));
            let outcome = match command {
                _ if is_shutdown && self.end.is_none() => {
                    Err("the cluster ends with its command".into())
                }
                command => command.and_then(|it| commands::execute(&self.cluster, it)),
            };
            let written = write_line(&mut output, &protocol::response(id, outcome));
            if is_shutdown && self.end.is_some() {
                self.end_program();
                break;
            }
            written?;
        }
        Ok(())
    }

    fn end_program(&self) {
        // The program may be ending already.
        let _ = self.end.as_ref().map(|it| it.send(()));
    }
}

/// Whether commands can come from standard input.
pub(crate) fn has_input() -> io::Result<bool> {
    let input = io::stdin();
    // A shell gives a background job /dev/null, or a terminal that would suspend the job at its first read.
    Ok(if input.is_terminal() {
        !rustix::termios::tcgetpgrp(&input).is_ok_and(|it| it != rustix::process::getpgrp())
    } else {
        !FileType::from_raw_mode(rustix::fs::fstat(&input)?.st_mode).is_char_device()
    })
}

pub(crate) fn write_line(mut output: impl Write, line: &Value) -> io::Result<()> {
    output.write_all(format!("{line}\n").as_bytes())
}

/// The client's subcommand.
pub(crate) fn command() -> clap::Command {
    let socket = Arg::new("socket")
        .long("socket")
        .value_name(SOCKET_VARIABLE)
        .env(SOCKET_VARIABLE)
        .required(true)
        .value_parser(value_parser!(PathBuf))
        .help("The field `control` of the cluster's first line");
    let request = Arg::new("request")
        .value_name("JSON")
        .required(true)
        .value_parser(|text: &str| text.parse::<Value>())
        .help("The command");
    clap::Command::new(NAME)
        .about("Send one command to a running test cluster, and print the response")
        .after_help(
            "Exit codes: 0 done; 1 the command has failed; 2 wrong command line; 3 no cluster.",
        )
        .args([socket, request])
}

/// Runs the client. Returns whether the command has succeeded.
pub(crate) fn send(matches: &ArgMatches) -> TestResult<bool> {
    let path = matches.get_one::<PathBuf>("socket").ok_or("--socket is missing")?;
    let request = matches.get_one::<Value>("request").ok_or("the command is missing")?;
    let stream = UnixStream::connect(path)
        .map_err(|error| format!("no test cluster listens on {}: {error}", path.display()))?;
    // A cluster that rejects the connection has written its reason, so read before reporting a failed write.
    let written = write_line(&stream, request);
    let line = BufReader::new(&stream).lines().next();
    let response: Value = match line {
        Some(line) => line?.parse()?,
        None => return Err(written.map_or_else(Into::into, |()| "the cluster has ended".into())),
    };
    write_line(io::stdout(), &response)?;
    Ok(response.get("ok") == Some(&Value::Bool(true)))
}
