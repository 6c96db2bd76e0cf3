//! `cargo xtask interop`: foreign, unmodified clients against a broker that is started for each.
//!
//! What a client needs may be missing on a person's machine: its round is then left out with a
//! line. At the gate (`CI=true`) a missing tool, or a test that skips and is not known to skip on
//! Apache Kafka too, is a failure: absent features hide in skips.

mod java_suite;
mod members;
mod outcome;
mod registry;
mod rounds;
mod share_groups;

use crate::arguments::Arguments;
use crate::brokers::{self, Broker, Kind};
use crate::{commands, verify};
use anyhow::{Context, Result, bail};
use headwater_harness::ports::{LANE_PORTS, default_port};
use outcome::{Counts, Line};
use rounds::{Program, Round};
use rustix::process::{Pid, Signal, kill_process_group};
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

const HELP: &str = "\
cargo xtask interop [OPTIONS]

  --bounded           the rounds that the gate runs
  --only NAME[,NAME]  these rounds
  --list              their names
  --bootstrap H:P     against a broker that runs already
  --against kafka     against Apache Kafka, which judges the rounds themselves
  --broker PATH       our broker's binary (default: built in release mode)
  --cli PATH          our command line's binary (default: beside --broker, or built in release mode)
  --platform PATH     our platform's binary, with examples/orders beside it (default: as for --cli)
  --clients DIR       the directory with the example group_member (default: built in debug mode)
  --port N            first port to try (default 19800)
  --fire SECONDS      how long groups are under fire (default 40)
  --verbose           every test's line, not only those of failures and skips
";

/// Rounds that run side by side, each on a broker of its own: they mostly wait for timers.
const LANES: u16 = 2;

/// The tool that runs librdkafka's tests.
const LIBRDKAFKA_SUITE: &str = "librdkafka-suite";

/// The tool that runs Apache Kafka's integration tests.
const JAVA_SUITE: &str = "kafka-java-suite";

/// The Python with the clients of the connectors' servers.
const CONNECT_PYTHON: &str = "connect/bin/python3";

/// The Python with the readers of Iceberg tables.
const ICEBERG_PYTHON: &str = "iceberg/bin/python3";

/// All rounds, the quickest first.
fn rounds() -> impl DoubleEndedIterator<Item = &'static Round> {
    java_suite::ROUNDS.iter().chain(share_groups::ROUNDS).chain(rounds::ROUNDS)
}

struct Plan {
    bootstrap: Option<String>,
    kind: Option<Kind>,
    /// Our command line, where it was built.
    cli: Option<PathBuf>,
    /// Our platform's binary, if a round needs it.
    platform: Option<PathBuf>,
    /// The directory of clients that were built before.
    clients: Option<PathBuf>,
    port: u16,
    verbose: bool,
    /// For how many seconds groups are under fire, where that was said.
    fire_s: Option<u64>,
    /// Where the environments of Python and Node are, and where the rounds' output goes.
    state: PathBuf,
    suites: PathBuf,
}

/// Runs the rounds asked for.
///
/// # Errors
///
/// A test failed; at the gate also: something was left out.
pub fn run(arguments: &mut Arguments) -> Result<()> {
    if arguments.flag("--help") {
        print!("{HELP}");
        return Ok(());
    }
    if arguments.flag("--list") {
        for round in rounds() {
            println!("{}", round.name);
        }
        return Ok(());
    }
    let bounded = arguments.flag("--bounded");
    let only = arguments.value("--only")?;
    let bootstrap = arguments.value("--bootstrap")?;
    let against = arguments.value("--against")?;
    let binary = arguments.value("--broker")?;
    let cli = arguments.value("--cli")?;
    let platform = arguments.value("--platform")?;
    let clients = arguments.value("--clients")?.map(PathBuf::from);
    let port = arguments.value("--port")?.map_or(Ok(default_port()), |port| port.parse())?;
    let verbose = arguments.flag("--verbose");
    let fire_s: Option<u64> = arguments.value("--fire")?.map(|text| text.parse()).transpose()?;
    arguments.finish()?;

    let suites = brokers::suites()?;
    let suites = suites.canonicalize().unwrap_or(suites);
    let chosen = choose(only.as_deref(), bounded)?;
    let kind = match (&bootstrap, against.as_deref(), &binary) {
        (Some(_), None, None) => None,
        (None, Some("kafka"), None) => Some(Kind::Kafka(suites.join("apache-kafka"))),
        (None, None, Some(path)) => Some(Kind::Headwater(Path::new(&path).canonicalize()?)),
        (None, None, None) => Some(Kind::Headwater(brokers::built("headwater-broker")?)),
        _ => bail!("--bootstrap, --against and --broker exclude each other\n\n{HELP}"),
    };
    let cli = match cli {
        Some(path) => Some(Path::new(&path).canonicalize()?),
        None if matches!(kind, Some(Kind::Headwater(_))) => {
            Some(verify::command_line(binary.as_deref())?)
        }
        None if chosen.iter().any(|round| needs_command_line(&round.program)) => {
            Some(brokers::built("headwater")?)
        }
        None => None,
    };
    let platform = (chosen.iter().any(|round| needs_platform(&round.program)))
        .then(|| registry::platform(platform.as_deref(), binary.as_deref()))
        .transpose()?;
    let state = commands::root()?.join("target/interop");
    std::fs::create_dir_all(state.join("logs"))?;
    let plan =
        Plan { bootstrap, kind, cli, platform, clients, port, verbose, fire_s, state, suites };
    play(&plan, &chosen)
}

/// The rounds of the gate, the longest first.
pub fn bounded() -> impl Iterator<Item = &'static Round> {
    rounds().rev().filter(|round| round.bounded)
}

fn needs_command_line(program: &Program) -> bool {
    matches!(
        program,
        Program::CommandLine { .. } | Program::Folders { .. } | Program::Registry { .. }
    )
}

/// Whether a round starts `headwater-platform`.
fn needs_platform(program: &Program) -> bool {
    matches!(
        program,
        Program::Registry { .. } | Program::Connectors { .. } | Program::Iceberg { .. }
    )
}

fn choose(only: Option<&str>, bounded: bool) -> Result<Vec<&'static Round>> {
    let Some(only) = only else {
        return Ok(rounds().filter(|round| round.bounded || !bounded).collect());
    };
    let named = only.split(',').map(|name| {
        rounds().find(|round| round.name == name).with_context(|| format!("no round `{name}`"))
    });
    named.collect()
}

/// How a round went: what it counted, and what is wrong.
type Outcome = (Counts, Vec<String>);

/// Whether the tests of the round are another project's. Some of those fail now and then on any broker, so
/// a failed round of theirs is run once more. A round of our own has to pass at once.
fn may_be_repeated(program: &Program) -> bool {
    matches!(program, Program::Suite(_) | Program::Librdkafka(_) | Program::JavaSuite)
}

fn play(plan: &Plan, chosen: &[&Round]) -> Result<()> {
    let began = Instant::now();
    // A broker that is there already has room for one round at a time.
    let lanes = if plan.bootstrap.is_some() || chosen.len() == 1 { 1 } else { LANES };
    let next = AtomicUsize::new(0);
    // The longest stand last, and are begun first, so that no lane is idle for long.
    let take = || chosen.iter().rev().nth(next.fetch_add(1, Ordering::Relaxed));
    let run_lane = |lane: u16| -> Vec<Outcome> {
        let port = plan.port.saturating_add(lane * LANE_PORTS);
        std::iter::from_fn(take).map(|round| one(plan, round, port)).collect()
    };
    let outcomes = std::thread::scope(|scope| -> Result<Vec<Outcome>> {
        let lanes: Vec<_> = (0..lanes).map(|lane| scope.spawn(move || run_lane(lane))).collect();
        let ended = lanes.into_iter().map(|lane| lane.join().ok().context("a lane has panicked"));
        Ok(ended.collect::<Result<Vec<_>>>()?.into_iter().flatten().collect())
    })?;
    let mut total = Counts::default();
    let mut complaints = Vec::new();
    for (counts, wrong) in outcomes {
        total.add(counts);
        complaints.extend(wrong);
    }
    println!("\n{} rounds in {} s", chosen.len(), began.elapsed().as_secs());
    for complaint in &complaints {
        println!("FAILED {}", complaint.lines().next().unwrap_or_default());
    }
    println!("{total}");
    if total.failed > 0 || !complaints.is_empty() {
        bail!("interop: {} complaints; full output below target/interop/logs", complaints.len());
    }
    Ok(())
}

/// Plays a round, or says why it is left out.
fn one(plan: &Plan, round: &Round, port: u16) -> Outcome {
    let name = round.name;
    if let Some(missing) = missing(plan, round) {
        println!("{name}: left out: {missing}");
        let wrong = commands::under_ci().then(|| format!("{name}: {missing}"));
        return (Counts { skipped: 1, ..Counts::default() }, wrong.into_iter().collect());
    }
    println!("{name} ...");
    let attempt = || {
        on_its_broker(plan, round, port)
            .unwrap_or_else(|error| (Counts::default(), vec![format!("{error:#}")]))
    };
    let (mut counts, mut wrong) = attempt();
    if let Some(first) = wrong.first().filter(|_| may_be_repeated(&round.program)) {
        println!("REPEATED {name}: {}", first.lines().next().unwrap_or_default());
        (counts, wrong) = attempt();
    }
    // A round that could not even report has failed once.
    counts.failed += u32::from(counts.failed == 0 && !wrong.is_empty());
    let wrong: Vec<String> = wrong.into_iter().map(|what| format!("{name}: {what}")).collect();
    wrong.iter().for_each(|complaint| println!("{complaint}"));
    (counts, wrong)
}

/// Starts a broker, runs the round, stops the broker; gives counts and what is wrong.
fn on_its_broker(plan: &Plan, round: &Round, port: u16) -> Result<Outcome> {
    let began = Instant::now();
    let kafka = Kind::Kafka(plan.suites.join("apache-kafka"));
    let kind = if round.on_kafka { Some(&kafka) } else { plan.kind.as_ref() };
    let brokers = match kind {
        Some(kind) => Broker::start_cluster(kind, port, round.nodes, round.settings)?,
        None => Vec::new(),
    };
    let bootstrap = match (brokers.first(), &plan.bootstrap) {
        (Some(broker), _) => broker.bootstrap(),
        (None, Some(bootstrap)) => bootstrap.clone(),
        (None, None) => bail!("no broker"),
    };
    let mut counts = Counts::default();
    let mut wrong = Vec::new();
    let mut log = File::create(plan.state.join("logs").join(format!("{}.txt", round.name)))?;
    let values = round.each.map_or(&[""][..], |(_, values)| values);
    for value in values {
        let mut command = command(plan, round, &bootstrap, brokers.first())?;
        if let Some((key, _)) = round.each {
            command.env(key, value);
        }
        let limit = Duration::from_secs(round.limit_s + plan.fire_s.unwrap_or(0));
        let (closing, complaints) = watch(plan, round, &mut command, &mut log, limit)?;
        counts.add(closing);
        wrong
            .extend(complaints.into_iter().map(|what| format!("{what} {value}").trim().to_owned()));
    }
    let mut resident = String::new();
    for broker in brokers {
        let ending = broker.stop_and_verify(plan.cli.as_deref())?;
        wrong.extend(ending.complaint);
        if let Some(mb) = ending.resident_mb {
            resident = format!(", broker at most {mb} MB resident");
        }
    }
    println!("{}: {counts} ({} s{resident})", round.name, began.elapsed().as_secs());
    Ok((counts, wrong))
}

/// Runs the command to its end, showing what matters; gives its closing counts and complaints.
fn watch(
    plan: &Plan,
    round: &Round,
    command: &mut Command,
    log: &mut File,
    limit: Duration,
) -> Result<(Counts, Vec<String>)> {
    let shown = commands::show(command);
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(log.try_clone()?)
        .process_group(0)
        .spawn()
        .with_context(|| format!("starting `{shown}`"))?;
    let output = child.stdout.take().context("the output is piped")?;
    let (send, lines) = channel();
    std::thread::spawn(move || {
        let mut output = BufReader::new(output);
        let mut line = Vec::new();
        while output.read_until(b'\n', &mut line).is_ok_and(|bytes| bytes > 0) {
            let _ = send.send(String::from_utf8_lossy(&line).trim_end().to_owned());
            line.clear();
        }
    });
    let mut complaints = Vec::new();
    let mut closing = None;
    let mut last = String::new();
    let deadline = Instant::now() + limit;
    loop {
        let line = match lines.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
            Ok(line) => line,
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => {
                end_group(child.id());
                complaints.push(format!("no end within {} s, after `{last}`", limit.as_secs()));
                break;
            }
        };
        writeln!(log, "{line}")?;
        closing = Counts::parse(&line).or(closing);
        let kind = outcome::line(&line);
        if plan.verbose || matches!(kind, Line::Failed | Line::Skipped | Line::PartlySkipped) {
            println!("{}: {line}", round.name);
        }
        let known =
            round.skips.iter().any(|name| line.split_whitespace().any(|word| word == *name));
        last.clone_from(&line);
        match kind {
            Line::Failed => complaints.push(line),
            Line::Skipped | Line::PartlySkipped if !known && commands::under_ci() => {
                complaints.push(format!("a skip that is not known: {line}"));
            }
            _ => {}
        }
    }
    let status = child.wait()?;
    let counts = closing.unwrap_or_default();
    if closing.is_none() {
        complaints.push(format!("`{shown}` ({status}) printed no closing line"));
    } else if !status.success() && complaints.is_empty() {
        complaints.push(format!("`{shown}`: {status}"));
    }
    Ok((counts, complaints))
}

fn end_group(pid: u32) {
    if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
        let _ = kill_process_group(pid, Signal::KILL);
    }
}

fn command(
    plan: &Plan,
    round: &Round,
    bootstrap: &str,
    broker: Option<&Broker>,
) -> Result<Command> {
    let scripts = commands::root()?.join("xtask/interop");
    let scratch = plan.state.join("logs").join(round.name);
    let mut command = match round.program {
        Program::Suite(tool) => Command::new(plan.suites.join(tool)),
        Program::JavaSuite => Command::new(plan.suites.join(JAVA_SUITE)),
        Program::Librdkafka(set) => {
            let mut command = Command::new(plan.suites.join(LIBRDKAFKA_SUITE));
            command.args(["run", "--bootstrap", bootstrap, "--set", set]);
            command.arg("--out").arg(&scratch);
            command
        }
        Program::Python { script, .. }
        | Program::PythonDriving { script, .. }
        | Program::Process { script }
        | Program::Members { script }
        | Program::Clients { script }
        | Program::CommandLine { script }
        | Program::Folders { script }
        | Program::Registry { script }
        | Program::KafkaTools { script } => {
            let mut command = Command::new(python(plan));
            command.arg(scripts.join(script)).args(["--bootstrap", bootstrap]);
            command
        }
        Program::Connectors { script } => {
            let mut command = Command::new(plan.state.join(CONNECT_PYTHON));
            command.arg(scripts.join(script)).args(["--bootstrap", bootstrap]);
            command
        }
        Program::Iceberg { script } => {
            let mut command = Command::new(plan.state.join(ICEBERG_PYTHON));
            command.arg(scripts.join(script)).args(["--bootstrap", bootstrap]);
            command
        }
        Program::Node { script } => {
            let mut command = Command::new("node");
            command.arg(scripts.join(script)).args(["--bootstrap", bootstrap]);
            if commands::on_path("kcat") {
                command.env(
                    "READ_COMMAND",
                    r#"["kcat","-b","BOOTSTRAP","-C","-t","TOPIC","-p","0","-e","-q","-o","beginning"]"#,
                );
            }
            command
        }
    };
    let scratch = scratch.to_string_lossy();
    let binary = match &plan.kind {
        Some(Kind::Headwater(binary)) => binary.to_string_lossy(),
        _ => "".into(),
    };
    for word in round.words {
        let word = word.replace("{bootstrap}", bootstrap).replace("{scratch}", &scratch);
        command.arg(word.replace("{broker}", &binary));
    }
    command.env("PYTHONDONTWRITEBYTECODE", "1").env_remove("CARGO_TARGET_DIR");
    command.env("KAFKAJS_FOLDER", plan.state.join("node"));
    command.env("APACHE_KAFKA", plan.suites.join("apache-kafka"));
    if let Some(home) = kafka_home(plan) {
        command.env("KAFKA_HOME", &home).env("KAFKA_PATH", &home);
    }
    if matches!(round.program, Program::Members { .. }) {
        members::tell(&mut command, plan)?;
    }
    if needs_platform(&round.program) {
        registry::tell(&mut command, plan)?;
    }
    if matches!(round.program, Program::JavaSuite) {
        brokers::remove_variables(&mut command);
        if round.nodes > 1 {
            let script = scripts.join("java_cluster.py");
            command
                .env("KAFKA_JAVA_SUITE_CLUSTER", format!("python3 {} {binary}", script.display()));
        }
        return Ok(command);
    }
    if let Some(broker) = broker {
        command.env("HEADWATER_DATA", broker.data());
    }
    if let Some(Kind::Headwater(binary)) = &plan.kind {
        command.env("HEADWATER_BROKER", binary);
    }
    if let Some(binary) = &plan.cli {
        command.env("HEADWATER_CLI", binary);
    }
    Ok(command)
}

/// What the round needs and this machine lacks.
fn missing(plan: &Plan, round: &Round) -> Option<String> {
    match round.program {
        Program::Suite(_) | Program::Librdkafka(_) => None,
        Program::JavaSuite => match plan.kind {
            Some(Kind::Headwater(_)) => None,
            _ => Some("it starts brokers of our own".to_owned()),
        },
        Program::Python { module, .. } => {
            let mut probe = Command::new(python(plan));
            probe.args(["-c", &format!("import {module}")]);
            (!succeeds(&mut probe)).then(|| format!("no Python module {module}"))
        }
        Program::PythonDriving { program, .. } => {
            let there = commands::on_path(program) && commands::on_path("python3");
            (!there).then(|| format!("no {program}, or no python3"))
        }
        Program::CommandLine { .. } | Program::Folders { .. } if plan.cli.is_none() => {
            Some("no headwater binary (--cli names it)".to_owned())
        }
        Program::CommandLine { .. } if round.on_kafka => no_kafka_tools(plan),
        Program::CommandLine { .. } => {
            let there = commands::on_path("kcat") && commands::on_path("python3");
            (!there).then(|| "no kcat, or no python3".to_owned())
        }
        Program::Process { .. } => match plan.kind {
            Some(Kind::Headwater(_)) if commands::on_path("kcat") => None,
            Some(Kind::Headwater(_)) => Some("no kcat".to_owned()),
            _ => Some("it starts brokers of our own".to_owned()),
        },
        Program::Clients { .. } => match plan.kind {
            Some(Kind::Headwater(_)) => members::missing(plan, &["kcat", "node", "openssl"]),
            _ => Some("it starts brokers of our own".to_owned()),
        },
        Program::Members { .. } => match plan.kind {
            Some(Kind::Headwater(_)) => members::missing(plan, &["go", "node"]),
            _ => Some("it starts brokers of our own".to_owned()),
        },
        Program::Folders { .. } => match plan.kind {
            Some(Kind::Headwater(_)) if commands::on_path("kcat") => no_kafka_tools(plan),
            Some(Kind::Headwater(_)) => Some("no kcat".to_owned()),
            _ => Some("it starts brokers of its own".to_owned()),
        },
        Program::Registry { .. } => registry::missing(plan),
        Program::Connectors { .. } => (!plan.state.join(CONNECT_PYTHON).is_file())
            .then(|| "no clients of databases (xtask/interop/install installs them)".to_owned()),
        Program::Iceberg { .. } => (!plan.state.join(ICEBERG_PYTHON).is_file())
            .then(|| "no readers of Iceberg (xtask/interop/install installs them)".to_owned()),
        Program::KafkaTools { .. } => no_kafka_tools(plan),
        Program::Node { .. } => {
            let there = commands::on_path("node")
                && plan.state.join("node/node_modules/kafkajs/package.json").is_file();
            (!there).then(|| "no kafkajs (xtask/interop/install installs it)".to_owned())
        }
    }
}

fn no_kafka_tools(plan: &Plan) -> Option<String> {
    kafka_home(plan)
        .is_none_or(|home| !home.join("bin/kafka-topics.sh").is_file())
        .then(|| "no Apache Kafka (KAFKA_HOME names its folder)".to_owned())
}

fn python(plan: &Plan) -> PathBuf {
    let own = plan.state.join("python/bin/python3");
    if own.is_file() { own } else { "python3".into() }
}

/// A folder with Apache Kafka's tools: `KAFKA_HOME`, or what the suites bring.
fn kafka_home(plan: &Plan) -> Option<PathBuf> {
    if let Some(home) = std::env::var_os("KAFKA_HOME") {
        return Some(home.into());
    }
    let output = Command::new(plan.suites.join("apache-kafka")).arg("home").output().ok()?;
    let home = PathBuf::from(String::from_utf8(output.stdout).ok()?.trim());
    home.is_dir().then_some(home)
}

fn succeeds(command: &mut Command) -> bool {
    let command = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}
