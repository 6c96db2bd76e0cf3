//! The command line, the order of the program's steps, and its exit codes.
//!
//! Addresses go to standard output. The log and the reason for an early end go to standard error.

use crate::KINDS;
use crate::demo::{self, Demo};
use crate::options::{BOOTSTRAP_SERVER, STRICT, bootstrap_server};
use crate::part::{Context, Facts, Kind, Mode, Part};
use crate::status::{Refusal, Reporter, Statuses};
use crate::supervisor::Supervisor;
use clap::builder::PossibleValuesParser;
use clap::{Arg, ArgAction, ArgMatches, Command};
use headwater_service::{Signals, logging, open_files, systemd};
use headwater_settings::Servers;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

const NAME: &str = "headwater-platform";

/// The variable of the broker's setting `memory.limit.bytes`.
const MEMORY_LIMIT: &str = "HEADWATER_MEMORY_LIMIT_BYTES";

/// The start-up output and systemd wait so long for a service that neither starts nor is rejected.
const START_WAIT_MAX: Duration = Duration::from_secs(60);

const AFTER_HELP: &str = "\
Without a command all parts run in this process: the broker on 9092, the registry on 8081, the REST
proxy on 8082, Connect on 8083, SQL on 8088 and the console on 9021. docs/operating/platform.md explains the settings.

Examples:
  headwater-platform --demo
  headwater-platform
  headwater-platform --broker-listen 127.0.0.1:19092 --registry-listen 18081 --sql-listen 18088
  headwater-platform broker --set log.dirs=/var/lib/headwater
  headwater-platform registry --bootstrap-server kafka:9092 --listen 127.0.0.1:8081
  headwater-platform registry schema-registry.properties --check
  headwater-platform connect connect-distributed.properties
  headwater-platform connect connect-standalone.properties orders.json
  headwater-platform sql ksql-server.properties
  headwater-platform sql test orders-test.json
  headwater-platform rest kafka-rest.properties
  headwater-platform console --bootstrap-server kafka:9092
  headwater-platform test-cluster --brokers 3 --faults 7 -- go test ./...
  headwater-platform test-cluster --port 9092 --registry -- npm test
  headwater-platform test-cluster control --socket PATH '{\"command\":\"faults\"}'

Exit codes: 0 stopped cleanly; 1 stopped, but not cleanly; 2 wrong command line or configuration;
3 could not start; 130 stopped at once on a second signal.";

/// The exit codes of a failure. They are those of `headwater-broker`.
#[derive(Clone, Copy)]
enum Exit {
    UncleanStop = 1,
    BadConfiguration = 2,
    CannotStart = 3,
    Hurried = 130,
}

/// An exit code, and the reason for the user.
type Failure = (Exit, String);
type Parts = Vec<(&'static str, Arc<dyn Part>)>;

/// Runs the program with the arguments and the environment of this process.
pub fn main() -> ExitCode {
    // clap exits with 2 after a mistake, and with 0 after `--help` and `--version`.
    let all = command().get_matches();
    #[cfg(feature = "sql")]
    if let Some(code) = crate::sql::test(&all) {
        return code;
    }
    #[cfg(feature = "broker")]
    if let Some(code) = headwater_test_cluster::run(&all, &crate::test_cluster::PLATFORM) {
        return code;
    }
    match run(&all) {
        Ok(()) => ExitCode::SUCCESS,
        Err((exit, text)) => {
            for line in text.lines() {
                // Nobody is left to tell when that fails.
                let _ = writeln!(io::stderr(), "{NAME}: {line}");
            }
            ExitCode::from(exit as u8)
        }
    }
}

fn command() -> Command {
    let without = Arg::new("without")
        .long("without")
        .value_name("SERVICE")
        .value_parser(PossibleValuesParser::new(KINDS.iter().map(|kind| kind.name)))
        .value_delimiter(',')
        .action(ArgAction::Append)
        .help("Leave out a service or the broker; may be repeated");
    let check = Arg::new("check")
        .long("check")
        .action(ArgAction::SetTrue)
        .help("Check the settings and exit; connect to nothing");
    let log_level = Arg::new("log-level")
        .long("log-level")
        .visible_alias("log")
        .value_name("LEVEL")
        .env("HEADWATER_LOG_LEVEL")
        .default_value(logging::DEFAULT)
        .help("The log level: off, error, warn, info, debug, trace");
    let mut command = Command::new(NAME)
        .version(headwater_service::VERSION)
        .after_help(AFTER_HELP)
        .args_conflicts_with_subcommands(true)
        .args([demo::option(), without, bootstrap_server(), check.clone()])
        // The log would bury the line that a newcomer must read.
        .arg(log_level.clone().default_value_if(demo::NAME, "true", "warn"));
    for kind in KINDS {
        let alone = (kind.options)(Command::new(kind.name), Mode::Alone).about(kind.about);
        command = (kind.options)(command.next_help_heading(kind.name), Mode::Together)
            .subcommand(alone.args([&check, &log_level]));
    }
    #[cfg(feature = "broker")]
    let command = command.subcommand(headwater_test_cluster::command().arg(log_level));
    command
        .mut_subcommands(|subcommand| with_examples(subcommand, NAME))
        // The options of a part may have replaced an earlier text.
        .about("A Kafka-compatible broker and the services around it, in one program")
}

/// Adds a subcommand's lines of [`AFTER_HELP`] to its own help.
fn with_examples(command: Command, parent: &str) -> Command {
    let path = format!("{parent} {}", command.get_name());
    let start = format!("  {path} ");
    let examples: Vec<&str> = AFTER_HELP.lines().filter(|line| line.starts_with(&start)).collect();
    let own = command.get_after_help().map(|text| format!("{text}\n\n")).unwrap_or_default();
    command
        .after_help(format!("{own}Examples:\n{}", examples.join("\n")))
        .mut_subcommands(|subcommand| with_examples(subcommand, &path))
}

fn run(all: &ArgMatches) -> Result<(), Failure> {
    let bad = |text| (Exit::BadConfiguration, text);
    let (mode, matches, kinds) = choose(all).map_err(bad)?;
    let level = matches.get_one::<String>("log-level").map_or("", String::as_str);
    let log_level = Arc::new(logging::start(level).map_err(|error| bad(error.to_string()))?);
    let names: Vec<&str> = kinds.iter().map(|kind| kind.name).collect();
    let is_demo = all.get_flag(demo::NAME);
    // The folder goes at the end of this function, after the parts have stopped.
    let temporary = is_demo.then(|| demo::folder(&names)).transpose().map_err(bad)?;
    let demo = temporary.as_ref().map(|folder| folder.path().to_owned());
    let mut context = Context {
        mode,
        log_level,
        demo,
        is_shared: kinds.len() > 1 && !is_demo,
        statuses: Statuses::default(),
        node: None,
        targets: BTreeMap::new(),
        clients_of_node: Vec::new(),
    };
    #[cfg(feature = "broker")]
    crate::broker::describe_remote(all, &mut context).map_err(bad)?;
    if !names.contains(&"broker") {
        headwater_service::memory_limit::set(memory_limit().map_err(bad)?, Servers::Services);
    }
    let mut parts = Parts::new();
    for kind in kinds {
        let part = (kind.prepare)(matches, &mut context);
        parts.push((kind.name, part.map_err(|text| bad(of_part(kind.name, &text)))?));
    }
    parts.iter().for_each(|(_, part)| part.link(&context));
    if matches.get_flag("check") {
        check_ports(&parts).map_err(bad)?;
        // A build without the broker has the option only in its subcommands.
        if matches.try_get_one::<bool>(STRICT).is_ok_and(|it| it == Some(&true)) {
            headwater_service::refuse_ineffective_settings().map_err(bad)?;
        }
        for (name, part) in parts {
            let mut facts = part.check().map_err(|text| bad(of_part(name, &text)))?;
            facts.push(("settings", "good".to_owned()));
            say(name, &facts);
        }
        let ineffective = headwater_service::ineffective_settings().into_iter();
        say("warning", &ineffective.map(|text| ("no effect", text)).collect());
        return Ok(());
    }
    parts.extend(crate::growth::part(&context).map(|part| (crate::growth::NAME, part)));
    headwater_service::warn_if_unoptimised();
    open_files::raise_limit();
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(|error| (Exit::CannotStart, format!("no threads: {error}")))?;
    let outcome = runtime.block_on(serve(parts, &context));
    // A lookup of a name that hangs must not hold up the exit.
    runtime.shutdown_background();
    outcome
}

/// The memory limit that the user has given to a process without a broker.
fn memory_limit() -> Result<Option<i64>, String> {
    let Ok(text) = std::env::var(MEMORY_LIMIT) else { return Ok(None) };
    let limit = text.trim().parse().ok().filter(|limit| *limit >= -1);
    limit.map(Some).ok_or_else(|| format!("{MEMORY_LIMIT} must be a number of bytes, or -1"))
}

/// Rejects two parts on one port.
fn check_ports(parts: &Parts) -> Result<(), String> {
    let covers = |all: &str, host: &str| ["", "0.0.0.0"].contains(&all) && !host.contains(':');
    let mut taken: Vec<(&str, String, u16)> = Vec::new();
    for (name, part) in parts {
        for (host, port) in part.addresses().into_iter().filter(|(_, port)| *port != 0) {
            let host = if host == "localhost" { "127.0.0.1".to_owned() } else { host };
            let collides = |it: &str| it == host || covers(it, &host) || covers(&host, it);
            if let Some((other, ..)) = taken.iter().find(|it| it.2 == port && collides(&it.1)) {
                return Err(format!(
                    "{name}: {other} listens on the port {port} too: choose another"
                ));
            }
            taken.push((name, host, port));
        }
    }
    Ok(())
}

/// The parts that run, and the options that count.
fn choose(all: &ArgMatches) -> Result<(Mode, &ArgMatches, Vec<&'static Kind>), String> {
    if let Some((name, own)) = all.subcommand() {
        return Ok((Mode::Alone, own, KINDS.iter().filter(|kind| kind.name == name).collect()));
    }
    let without: Vec<&String> = all.get_many("without").unwrap_or_default().collect();
    let kinds: Vec<&Kind> =
        KINDS.iter().filter(|kind| !without.iter().any(|name| *name == kind.name)).collect();
    if kinds.is_empty() {
        return Err("no part is left to run".to_owned());
    }
    #[cfg(feature = "broker")]
    if all.contains_id(crate::broker::HOSTS) && kinds.iter().any(|kind| kind.name == "broker") {
        return Err("--broker-hosts names other nodes: add --without broker".to_owned());
    }
    if all.contains_id(BOOTSTRAP_SERVER) && all.get_flag(demo::NAME) {
        return Err("--demo writes to no other cluster: remove --bootstrap-server".to_owned());
    }
    if all.contains_id(BOOTSTRAP_SERVER) && kinds.iter().any(|kind| kind.name == "broker") {
        return Err("--bootstrap-server names another cluster: add --without broker".to_owned());
    }
    Ok((Mode::Together, all, kinds))
}

async fn serve(parts: Parts, context: &Context) -> Result<(), Failure> {
    // The program listens before the first start, so it loses no signal.
    let mut signals = Signals::for_server()
        .map_err(|error| (Exit::CannotStart, format!("signals cannot be received: {error}")))?;
    if let Some(listener) = context.node.as_ref().and_then(|node| node.tls_listener()) {
        crate::renewal::follow(listener.settings.clone()).await;
    }
    let mut supervisor = Supervisor::new(context.statuses.clone());
    let refusal = tokio::select! {
        Err((name, text)) = start(&mut supervisor, parts, context) => Some(of_part(name, &text)),
        () = signals.next() => None,
    };
    tracing::info!("stopping; another signal stops at once");
    systemd::notify("STOPPING=1");
    let faults = tokio::select! {
        faults = supervisor.stop() => faults,
        () = signals.next() => {
            let text = "stopped at once; acknowledged changes are safe";
            return Err((Exit::Hurried, text.to_owned()));
        }
    };
    match refusal {
        Some(refusal) => Err((Exit::CannotStart, [vec![refusal], faults].concat().join("\n"))),
        None if faults.is_empty() => Ok(()),
        None => Err((Exit::UncleanStop, faults.join("\n"))),
    }
}

/// Starts the broker, then all services at once, and the demo last. It ends only if a first start ends the program.
async fn start(
    supervisor: &mut Supervisor,
    parts: Parts,
    context: &Context,
) -> Result<Infallible, Refusal> {
    let mut reporter = Reporter::new(&context.statuses, say);
    for (name, part) in parts {
        supervisor.start(name, part);
        // The services need the broker's ports and log directories.
        if name == "broker" {
            reporter.settle().await?;
        }
    }
    if context.is_shared {
        // A service that is down must not block a rolling restart.
        tokio::time::timeout(START_WAIT_MAX, reporter.settle()).await.unwrap_or(Ok(()))?;
    } else {
        reporter.settle().await?;
    }
    if context.demo.is_some() {
        let demo = Demo::new(&context.statuses);
        let invitation = demo.invitation();
        supervisor.start(demo::NAME, Arc::new(demo));
        reporter.settle().await?;
        // Somebody may have closed the output, which is no reason to stop.
        let _ = writeln!(io::stdout(), "\n{invitation}");
    }
    systemd::notify("READY=1");
    let tell = |down: &[&str]| match down {
        [] => systemd::notify("STATUS=all parts are up"),
        _ => systemd::notify(&format!("STATUS=down: {}", down.join(", "))),
    };
    Err(reporter.follow(tell).await)
}

fn of_part(name: &str, text: &str) -> String {
    text.lines().map(|line| format!("{name}: {line}")).collect::<Vec<_>>().join("\n")
}

fn say(name: &str, facts: &Facts) {
    let lines = facts.iter().map(|(fact, value)| format!("{name:<10}{fact:<12}{value}\n"));
    // Somebody may have closed the output, which is no reason to stop.
    let _ = io::stdout().write_all(lines.collect::<String>().as_bytes());
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_command_line_is_consistent() {
        super::command().debug_assert();
    }

    #[test]
    fn each_subcommand_has_examples_that_parse() {
        let program = super::command();
        let mut commands: Vec<_> = program.get_subcommands().collect();
        while let Some(command) = commands.pop() {
            let help = command.get_after_help().unwrap().to_string();
            let (_, examples) = help.split_once("Examples:\n").unwrap();
            assert!(examples.contains(command.get_name()), "{}: {help}", command.get_name());
            for example in examples.lines() {
                let parsed = super::command().try_get_matches_from(
                    example.split_whitespace().map(|it| it.trim_matches('\'')),
                );
                assert!(parsed.is_ok(), "{example}: {parsed:?}");
            }
            commands.extend(command.get_subcommands());
        }
    }
}
