//! Starts the cluster, and responds to commands until the input ends.

use crate::cleanup::{self, Directory, LOG_FILE};
use crate::cluster::Cluster;
use crate::interceptor::Faults;
use crate::options::{NAME, Options};
use crate::protocol::{self, Command, VERSION};
use crate::{commands, readiness, tasks};
use clap::{ArgMatches, FromArgMatches};
use headwater_broker::internal::testing::{Port, TestResult, brokers};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::error::Error;
use std::fs::File;
use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::{Arc, mpsc};

/// The exit codes of the platform's other commands.
const BAD_CONFIGURATION: u8 = 2;
const CANNOT_START: u8 = 3;

/// An exit code, and the reason for the user.
struct Failure(u8, Box<dyn Error + Send + Sync>);

impl<E: Into<Box<dyn Error + Send + Sync>>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self(CANNOT_START, error.into())
    }
}

fn bad_configuration(error: impl Into<Box<dyn Error + Send + Sync>>) -> Failure {
    Failure(BAD_CONFIGURATION, error.into())
}

/// Runs the test cluster, if the command line asks for it.
pub fn run(all: &ArgMatches) -> Option<ExitCode> {
    let Err(Failure(code, error)) = start_and_serve(all.subcommand_matches(NAME)?) else {
        return Some(ExitCode::SUCCESS);
    };
    // The exit code remains if the output is closed.
    let _ = print(&json!({ "ok": false, "version": VERSION, "error": error.to_string() }));
    Some(ExitCode::from(code))
}

fn start_and_serve(matches: &ArgMatches) -> Result<(), Failure> {
    let options = Options::from_arg_matches(matches).map_err(bad_configuration)?;
    if options.cleanup {
        return Ok(cleanup::run()?);
    }
    if options.registry && !cfg!(feature = "registry") {
        return Err(bad_configuration("this build has no registry"));
    }
    cleanup::exit_with_parent()?;
    let directory = Directory::create()?;
    tempfile::env::override_temp_dir(&directory.path)
        .map_err(|_| "the program has started twice")?;
    // A pipe that the test does not read would block the brokers.
    let log = directory.path.join(LOG_FILE);
    rustix::stdio::dup2_stderr(File::options().append(true).open(&log)?)?;
    let level = matches.get_one::<String>("log-level").map_or("", String::as_str);
    headwater_service::logging::start(level).map_err(bad_configuration)?;
    headwater_service::open_files::raise_limit();

    let registry_port = options.registry.then(Port::take).transpose()?;
    let registry_url = registry_port.as_ref().map(|it| format!("http://127.0.0.1:{}", it.number));
    let mut settings = options.settings().map_err(bad_configuration)?;
    if let Some(url) = &registry_url {
        settings.insert(0, ("confluent.schema.registry.url".to_owned(), url.clone()));
    }
    let (task_sender, task_receiver) = mpsc::channel();
    let faults = Arc::new(Faults::new(options.faults, options.brokers, task_sender));
    let mut cluster = Cluster::new(options.brokers, faults)?;
    cluster.set(None, &settings).map_err(bad_configuration)?;
    cluster.start(None)?;
    readiness::start_coordinators(&cluster.brokers)?;
    let bootstrap = cluster.brokers.bootstrap();
    #[cfg(feature = "registry")]
    let _registry =
        registry_url.as_ref().map(|url| crate::registry::start(url, &bootstrap)).transpose()?;

    let addresses: Vec<_> = brokers(&mut cluster.brokers)
        .map(|(id, broker)| json!({ "id": id.0, "address": broker.bootstrap() }))
        .collect();
    let cluster = Arc::new(Mutex::new(cluster));
    tasks::spawn(Arc::clone(&cluster), task_receiver)?;
    let ready = json!({
        "version": VERSION,
        "bootstrap_servers": bootstrap,
        "brokers": addresses,
        "registry_url": registry_url,
        "log": log.to_string_lossy(),
    });
    if let Err(error) = serve(&cluster, ready) {
        tracing::info!(%error, "the test has closed its pipes");
    }
    // The brokers must stop writing before the directory is removed. No task restarts a broker after this.
    cluster.lock().kill(None)?;
    Ok(())
}

fn serve(cluster: &Mutex<Cluster>, ready: Value) -> TestResult<()> {
    print(&protocol::response(None, Ok(ready)))?;
    while let Some((id, command)) = protocol::read(&mut io::stdin().lock())? {
        let is_last = matches!(command, Ok(Command::Shutdown {}));
        let outcome = command.and_then(|command| commands::execute(&mut cluster.lock(), command));
        print(&protocol::response(id, outcome))?;
        if is_last {
            break;
        }
    }
    Ok(())
}

fn print(line: &Value) -> io::Result<()> {
    io::stdout().write_all(format!("{line}\n").as_bytes())
}
