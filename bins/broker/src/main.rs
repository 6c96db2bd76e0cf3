//! The Headwater broker as a program: reads its configuration, starts the broker, waits for a
//! signal, stops.
//!
//! What it says to its user (where it listens, where it stores, what to try next) goes to standard
//! output; its log goes to standard error. [`Outcome`] lists how it can end.

#![allow(clippy::print_stderr, reason = "a program tells its user what went wrong")]

mod arguments;
mod greeting;

use arguments::Arguments;
use clap::Parser;
use headwater_broker::{Broker, ServerConfig};
use headwater_launch::{
    Loaded, Servers, check_folders, check_new_folders, limit_memory, with_remedy,
};
use headwater_service::{Signals, logging, open_files, systemd};
use std::process::ExitCode;
use std::sync::Arc;

/// glibc keeps most freed pages for good. `.cargo/config.toml` has jemalloc's options.
#[cfg(all(feature = "jemalloc", target_os = "linux"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// How the program ends; the number is the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// It was asked to stop, and everything was closed cleanly.
    Stopped = 0,
    /// It stopped, but not everything was closed cleanly; the next start recovers.
    UncleanStop = 1,
    /// The command line or the configuration is wrong.
    BadConfiguration = 2,
    /// The broker could not be started: a port, a directory, the system.
    CannotStart = 3,
    /// It could not go on and has stopped by itself; the next start recovers.
    Died = 4,
    /// It was asked to stop a second time and did not wait; the next start recovers.
    Hurried = 130,
}

impl From<Outcome> for ExitCode {
    fn from(outcome: Outcome) -> ExitCode {
        ExitCode::from(outcome as u8)
    }
}

fn main() -> ExitCode {
    let arguments = match Arguments::try_parse() {
        Ok(arguments) => arguments,
        // Help and version are asked for, and go to standard output with success.
        Err(error) => {
            // Nobody is left to tell when that fails.
            let _ = error.print();
            if let Some(file) = arguments::stray_file(&error) {
                eprintln!("\n  tip: a configuration file is named by '--config {file}'");
            }
            let outcome =
                if error.use_stderr() { Outcome::BadConfiguration } else { Outcome::Stopped };
            return outcome.into();
        }
    };
    match run(&arguments) {
        Ok(outcome) => outcome.into(),
        Err(failure) => {
            for line in failure.text.lines() {
                eprintln!("headwater-broker: {line}");
            }
            failure.outcome.into()
        }
    }
}

/// An end that the user must be told the reason of.
struct Failure {
    outcome: Outcome,
    text: String,
}

impl Failure {
    fn new(outcome: Outcome, text: impl std::fmt::Display) -> Failure {
        Failure { outcome, text: text.to_string() }
    }
}

fn run(arguments: &Arguments) -> Result<Outcome, Failure> {
    let bad = |text: String| Failure::new(Outcome::BadConfiguration, text);
    let log_level = logging::start(&arguments.log_level).map_err(|error| bad(error.to_string()))?;
    let Loaded { server, security_warnings, .. } =
        headwater_launch::load(&arguments.broker, headwater_launch::Reader::Broker).map_err(bad)?;
    if arguments.check && arguments.broker.strict {
        headwater_service::refuse_ineffective_settings().map_err(bad)?;
    }
    limit_memory(&server, Servers::Broker);
    if arguments.check {
        security_warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        greeting::checked(&server, &check_folders(&server).map_err(bad)?);
        return Ok(Outcome::Stopped);
    }
    headwater_service::warn_if_unoptimised();
    open_files::raise_limit();
    check_new_folders(&server).map_err(|text| Failure::new(Outcome::CannotStart, text))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| {
        Failure::new(Outcome::CannotStart, format!("the system refuses to run us: {error}"))
    })?;
    runtime.block_on(serve(server, log_level))
}

async fn serve(server: ServerConfig, log_level: logging::Level) -> Result<Outcome, Failure> {
    // Before the broker starts, so that a signal during the start is not lost.
    let mut signals = Signals::for_server().map_err(|error| {
        Failure::new(Outcome::CannotStart, format!("signals cannot be received: {error}"))
    })?;
    let node_id = server.node_id;
    let mut options = headwater_launch::broker_options(server.clone());
    let log_level = Arc::new(log_level);
    let changed = Arc::clone(&log_level);
    options.set_log_level =
        Some(Arc::new(move |level| changed.set(level).map_err(|error| error.to_string())));
    options.get_log_level = Some(Arc::new(move || log_level.text()));
    let started = Broker::start_until(options, signals.next()).await;
    let started = started
        .map_err(|error| Failure::new(Outcome::CannotStart, with_remedy(&error, &server)))?;
    let Some(mut broker) = started else { return Ok(Outcome::Stopped) };
    greeting::started(&broker, &server);
    tracing::info!(
        node = %node_id,
        cluster = broker.cluster_id(),
        listeners = ?broker.addresses(),
        folders = ?broker.log_dirs(),
        "the broker has started"
    );
    systemd::notify("READY=1");

    tokio::select! {
        () = signals.next() => {}
        error = broker.stopped_by_itself() => {
            systemd::notify("STOPPING=1");
            return Err(Failure::new(
                Outcome::Died, error.to_string()
            ));
        }
    }
    tracing::info!("stopping; once more to stop at once");
    systemd::notify("STOPPING=1");
    tokio::select! {
        stopped = broker.shutdown() => match stopped {
            Ok(()) => {
                tracing::info!("stopped");
                Ok(Outcome::Stopped)
            }
            Err(error) => Err(Failure::new(
                Outcome::UncleanStop,
                format!("{error}; acknowledged records are safe, the next start recovers the rest"),
            )),
        },
        () = signals.next() => Err(Failure::new(
            Outcome::Hurried,
            "stopped at once; acknowledged records are safe, the next start recovers the rest",
        )),
    }
}
