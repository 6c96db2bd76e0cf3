//! The program's modes, and the order of its start and end.

use crate::child::Runner;
use crate::cleanup::{self, Directory, LOG_FILE};
use crate::cluster::Cluster;
use crate::control::{self, Control, write_line};
use crate::interceptor::Faults;
use crate::options::{NAME, Options};
use crate::protocol::{self, VERSION};
use crate::services::{self, Kind, Platform, Settings, Surroundings};
use crate::{environment, readiness, report, tasks};
use clap::{ArgMatches, FromArgMatches};
use headwater_broker::internal::testing::{self, TestResult};
use parking_lot::Mutex;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};
use std::error::Error;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::sync::{Arc, mpsc};
use std::time::Duration;

/// The exit codes of the platform's other commands.
const BAD_CONFIGURATION: u8 = 2;
const CANNOT_START: u8 = 3;

/// A shell's exit codes for a command that it cannot run.
const NOT_EXECUTABLE: u8 = 126;
const NOT_FOUND: u8 = 127;

/// The end waits this long for a control command or a seeded fault that is under way.
const END_WAIT_MAX: Duration = Duration::from_secs(2);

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

fn cannot_run(program: &OsStr, error: &io::Error) -> Failure {
    let code = if error.kind() == ErrorKind::NotFound { NOT_FOUND } else { NOT_EXECUTABLE };
    Failure(code, format!("cannot run {}: {error}", program.display()).into())
}

/// The standard error that the program was started with. The log takes over its descriptor.
struct Console(File);

impl Console {
    fn say(&self, text: &str) {
        // The exit code remains if the output is closed.
        let _ = (&self.0).write_all(format!("{NAME}: {text}\n").as_bytes());
    }
}

/// Runs the test cluster, if the command line asks for it.
pub fn run(all: &ArgMatches, platform: &Platform) -> Option<ExitCode> {
    let matches = all.subcommand_matches(NAME)?;
    let Ok(console) = io::stderr().as_fd().try_clone_to_owned().map(|it| Console(it.into())) else {
        return Some(ExitCode::from(CANNOT_START));
    };
    let code = run_mode(matches, platform, &console).unwrap_or_else(|Failure(code, error)| {
        if matches.subcommand().is_some() || matches.contains_id("command") {
            console.say(&error.to_string());
        } else {
            let line = json!({ "ok": false, "version": VERSION, "error": error.to_string() });
            // The exit code remains if the output is closed.
            let _ = write_line(io::stdout(), &line);
        }
        code
    });
    Some(ExitCode::from(code))
}

fn run_mode(matches: &ArgMatches, platform: &Platform, console: &Console) -> Result<u8, Failure> {
    if let Some(matches) = matches.subcommand_matches(control::NAME) {
        return Ok(u8::from(!control::send(matches)?));
    }
    let mut options = Options::from_arg_matches(matches).map_err(bad_configuration)?;
    if options.cleanup {
        cleanup::run()?;
        return Ok(0);
    }
    if let (Some(limit), [program, arguments @ ..]) = (options.open_files, &*options.command) {
        let limit = Rlimit { current: Some(limit), ..getrlimit(Resource::Nofile) };
        setrlimit(Resource::Nofile, limit)?;
        return Err(cannot_run(program, &Command::new(program).args(arguments).exec()));
    }
    if let (Some(count), None) = (options.seeds, options.one_seed) {
        return run_seeds(options.faults.unwrap_or(1), count, console);
    }
    options.faults = options.one_seed.or(options.faults);
    // A background job or the user's command may outlive its shell, which can end before this process looks at it.
    let has_input = options.command.is_empty() && control::has_input()?;
    if has_input || options.one_seed.is_some() {
        cleanup::exit_with_parent()?;
    }
    let directory = Directory::create()?;
    tempfile::env::override_temp_dir(&directory.path)
        .map_err(|_| "the program has started twice")?;
    // A pipe that the test does not read would block the brokers.
    let log = directory.path.join(LOG_FILE);
    rustix::stdio::dup2_stderr(File::options().append(true).open(&log)?)?;
    let level = matches.get_one::<String>("log-level").map_or("", String::as_str);
    headwater_service::logging::start(level).map_err(bad_configuration)?;
    let open_files = getrlimit(Resource::Nofile).current;
    headwater_service::open_files::raise_limit();

    let started = start(&options, platform, &directory).map_err(|Failure(code, error)| {
        Failure(code, [vec![error.to_string()], report::warnings(&log)].concat().join("\n").into())
    })?;
    let outcome = match options.command.is_empty() {
        true => serve(&started, &directory, has_input).map(|()| 0).map_err(Failure::from),
        false => run_command(&options, open_files, &started, &directory, console),
    };
    drop(started.services);
    // The brokers must stop writing before the directory is removed.
    match started.cluster.try_lock_for(END_WAIT_MAX) {
        Some(mut cluster) => {
            cluster.discard()?;
            // No task or control command may start a broker again.
            std::mem::forget(cluster);
        }
        // The cleanup process then removes the directory after this process has ended.
        None => std::mem::forget(directory),
    }
    outcome
}

/// A cluster that is ready for clients.
struct Started {
    cluster: Arc<Mutex<Cluster>>,
    faults: Arc<Faults>,
    services: services::Running,
    variables: Settings,
    /// The fields of the first line.
    ready: Value,
}

fn start(
    options: &Options,
    platform: &Platform,
    directory: &Directory,
) -> Result<Started, Failure> {
    for kind in Kind::ALL.into_iter().filter(|it| it.port(options).is_some()) {
        kind.start(platform).map_err(bad_configuration)?;
    }
    let layout = options.layout().map_err(bad_configuration)?;
    let given = options.settings().map_err(bad_configuration)?;
    let (task_sender, task_receiver) = mpsc::channel();
    let faults = Arc::new(Faults::new(options, task_sender).map_err(bad_configuration)?);
    let mut cluster = Cluster::new(layout, Arc::clone(&faults))?;
    let services = services::reserve(options)?;
    let security = environment::security(options);
    let registry = services::url_of(&services, Kind::Registry);
    let own = security.settings().chain(registry.map(|it| ("confluent.schema.registry.url", it)));
    let own = own.map(|(name, value)| (name.to_owned(), value.to_owned()));
    cluster.set(None, &Vec::from_iter(own.chain(given))).map_err(bad_configuration)?;
    let first = cluster.select(None)?.next().ok_or("the cluster has no broker")?;
    let server = testing::server_config(first)?;
    server.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    cluster.start_new()?;
    readiness::start_coordinators(&cluster.brokers)?;

    let bootstrap = cluster.brokers.bootstrap();
    let around = Surroundings {
        server,
        bootstrap: &bootstrap,
        brokers: options.brokers,
        directory: &directory.path,
    };
    let addresses: Vec<_> = testing::brokers(&mut cluster.brokers)
        .map(|(id, broker)| json!({ "id": id.0, "address": broker.bootstrap() }))
        .collect();
    let running = services::start(&services, platform, &around)?;
    let properties = environment::client_properties(&security, &bootstrap, directory)?;
    let variables = environment::variables(options, &properties, &services, directory)?;
    let ready = json!({
        "version": VERSION,
        "bootstrap_servers": bootstrap,
        "brokers": addresses,
        "registry_url": registry,
        "connect_url": services::url_of(&services, Kind::Connect),
        "sql_url": services::url_of(&services, Kind::Sql),
        "client_properties": properties,
        "environment": variables,
        "control": directory.socket.to_string_lossy(),
        "log": directory.path.join(LOG_FILE).to_string_lossy(),
    });
    let cluster = Arc::new(Mutex::new(cluster));
    tasks::spawn(Arc::clone(&cluster), task_receiver)?;
    Ok(Started { cluster, faults, services: running, variables, ready })
}

/// Prints the first line, and serves control commands until the input ends or one of them is `shutdown`.
fn serve(started: &Started, directory: &Directory, has_input: bool) -> TestResult<()> {
    let (end, ended) = mpsc::channel();
    let control = Control { cluster: Arc::clone(&started.cluster), end: Some(end) };
    control.listen(&directory.socket)?;
    if let Err(error) =
        write_line(io::stdout(), &protocol::response(None, Ok(started.ready.clone())))
    {
        tracing::info!(%error, "the test has closed its pipes");
        return Ok(());
    }
    if has_input {
        control.serve_standard_input()?;
    }
    Ok(ended.recv()?)
}

/// `open_files` is the limit that this program was started with.
fn run_command(
    options: &Options,
    open_files: Option<u64>,
    started: &Started,
    directory: &Directory,
    console: &Console,
) -> Result<u8, Failure> {
    Control { cluster: Arc::clone(&started.cluster), end: None }.listen(&directory.socket)?;
    let (program, arguments) = options.command.split_first().ok_or("the command is missing")?;
    let mut command = Command::new(program);
    // Only unsafe code could set a child's limit, so a copy of this program lowers it and then becomes the command.
    if let Some(limit) = open_files.filter(|_| open_files != getrlimit(Resource::Nofile).current) {
        command = Command::new(std::env::current_exe()?);
        command.args([NAME, "--open-files", &limit.to_string(), "--"]).arg(program);
    }
    command.args(arguments).envs(&started.variables).stderr(console.0.try_clone()?);
    let mut runner = Runner::new()?;
    let code = runner.run(&mut command, Some(directory)).map_err(|it| cannot_run(program, &it))?;
    let log = directory.path.join(LOG_FILE);
    report::after_command(code, &started.faults, &log).iter().for_each(|it| console.say(it));
    // Only this process can tell the command's exit code from that of a failed start.
    if let (Some(seed), None) = (options.one_seed, runner.interruption())
        && ![0, NOT_EXECUTABLE, NOT_FOUND].contains(&code)
    {
        console
            .say(&format!("seed {seed} is the first that fails: repeat it with --faults {seed}"));
    }
    Ok(code)
}

/// Runs this program once for each seed, so that no seed sees another's data.
fn run_seeds(first: u64, count: u64, console: &Console) -> Result<u8, Failure> {
    let last =
        first.checked_add(count - 1).ok_or_else(|| bad_configuration("--seeds is too large"))?;
    let (program, mut runner) = (std::env::current_exe()?, Runner::new()?);
    for seed in first..=last {
        let mut command = Command::new(&program);
        command.args([NAME, "--one-seed", &seed.to_string()]);
        command.args(std::env::args_os().skip(1).skip_while(|it| it != NAME).skip(1));
        let code = runner.run(&mut command, None)?;
        match (runner.interruption(), code) {
            (Some(code), _) => return Ok(code),
            (None, 0) => {}
            (None, _) => return Ok(code),
        }
    }
    console.say(&format!("the seeds {first} to {last} passed"));
    Ok(0)
}
