//! The checks that need foreign clients, servers, other platforms or an optimised build. Each belongs to one area.

use super::{chore, keep_only, script, step};
use crate::commands::{self, cargo};
use crate::steps::{Lane, Step};
use crate::{interop, tidy};
use anyhow::Result;
use std::process::Command;

/// A part of the product with its own checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Area {
    Broker,
    Clients,
    Connect,
    Sql,
    Services,
    Packaging,
}

impl Area {
    pub const ALL: [Self; 6] =
        [Self::Broker, Self::Clients, Self::Connect, Self::Sql, Self::Services, Self::Packaging];

    pub fn name(self) -> &'static str {
        match self {
            Self::Broker => "broker",
            Self::Clients => "clients",
            Self::Connect => "connect",
            Self::Sql => "sql",
            Self::Services => "services",
            Self::Packaging => "packaging",
        }
    }
}

/// The rounds of `cargo xtask interop --bounded`, by area. All others belong to the clients.
const ROUNDS: [(Area, &[&str]); 4] = [
    (
        Area::Broker,
        &[
            "process",
            "folders",
            "compaction",
            "security",
            "acls",
            "cluster-tools",
            "mirror",
            "migration",
            "tier",
        ],
    ),
    (
        Area::Connect,
        &[
            "connectors-under-fire",
            "iceberg",
            "iceberg-current-rows",
            "iceberg-gaps",
            "iceberg-values",
            "iceberg-warehouse",
        ],
    ),
    (Area::Sql, &["sql", "pipelines"]),
    (Area::Services, &["registry", "registry-under-fire", "rest", "tutorial", "headwater-cli"]),
];

/// The ignored tests: the area, the step and its package. The broker's step "other ignored tests" runs those of all other packages.
const IGNORED_TESTS: [(Area, &str, &str); 19] = [
    (Area::Connect, "PostgreSQL source", "postgres-source"),
    (Area::Connect, "JDBC source", "jdbc-source"),
    (Area::Connect, "JDBC sink", "jdbc-sink"),
    (Area::Connect, "MySQL source", "mysql-source"),
    (Area::Connect, "MongoDB source", "mongodb-source"),
    (Area::Connect, "MongoDB sink", "mongodb-sink"),
    (Area::Connect, "S3 sink", "s3-sink"),
    (Area::Connect, "Iceberg sink", "iceberg-sink"),
    (Area::Connect, "search sink", "search-sink"),
    (Area::Services, "platform", "platform"),
    (Area::Services, "command line", "cli"),
    (Area::Services, "schemas beside Java", "schemas"),
    (Area::Clients, "clients on Kafka", "client-tests"),
    (Area::Clients, "consumer on Kafka", "consumer"),
    (Area::Clients, "producer on Kafka", "producer"),
    (Area::Clients, "state topics on Kafka", "state-topic"),
    (Area::Clients, "Streams beside Java", "streams"),
    (Area::Clients, "rdkafka and rskafka", "foreign-clients"),
    (Area::Sql, "ksqlDB cases", "sql-test"),
];

/// Apache Kafka and its tools live only seconds here. Without Java's optimising compiler they need half the processor time.
const SHORT_LIVED_JAVA: (&str, &str) = ("JDK_JAVA_OPTIONS", "-XX:TieredStopAtLevel=1");

/// Simulated runs: the step's name, the machines, the first seed, the number of seeds, and further options. With
/// `--twice` each seed is run again and compared.
const SIMULATIONS: [(&str, &str, &str, &str, &[&str]); 10] = [
    ("simulate 1", "1", "10", "50", &[]),
    ("simulate 3", "3", "10", "40", &[]),
    ("simulate 5", "5", "50", "10", &[]),
    ("simulate 3 long", "3", "0", "4", &["--long"]),
    ("simulate 1 twice", "1", "0", "10", &["--twice"]),
    ("simulate 3 twice", "3", "0", "10", &["--twice"]),
    ("simulate 1 shares", "1", "0", "3", &["--shares"]),
    ("simulate 3 shares", "3", "0", "8", &["--shares"]),
    ("simulate 3 balancer", "3", "0", "8", &["--balancer", "--twice"]),
    ("simulate 5 balancer", "5", "0", "6", &["--balancer"]),
];

/// The number of seeds with two clusters, mirrors and tiered storage.
const MIRROR_SEEDS: &str = "12";

/// The number of seeds that run with the balancer on and off.
const BALANCING_SEEDS: &str = "16";

/// Runs of each protocol of the log whose crash states are tried.
const CRASH_RUNS: &str = "2";

/// Bits that are flipped in files of a log.
const CRASH_FLIPS: &str = "20000";

/// The type checks for other platforms: the step, the target, and the options that choose the packages. The programs are the default.
const PLATFORMS: [(&str, &str, &[&str]); 3] = [
    ("macOS on Arm", "aarch64-apple-darwin", &["--bins", "--test=*"]),
    ("Linux on Arm", "aarch64-unknown-linux-gnu", &["--bins", "--test=*"]),
    (
        "clients on Windows",
        "x86_64-pc-windows-msvc",
        &["-pheadwater-client", "-pheadwater-producer", "-pheadwater-consumer"],
    ),
];

/// The steps that a check with foreign tools and debug programs needs.
const PREPARED: &[&str] = &["foreign tools", "test build"];

/// The same with other projects' test suites and the optimised broker.
const OPTIMISED: &[&str] = &["foreign suites", "test build", "optimised build"];

/// The checks of these areas, after the builds that they need.
pub fn steps(chosen: &[Area]) -> Result<Vec<Step>> {
    let checks = [searches()?, ignored_tests()?, rounds()?, other_clients()?, packaging()?];
    let checks = checks.into_iter().flatten().filter(|(area, _)| chosen.contains(area));
    let checks: Vec<Step> = checks.map(|(_, step)| step).collect();
    let names = checks.iter().map(|step| step.name).collect();
    let mut steps = builds()?;
    steps.extend(checks);
    keep_only(&mut steps, names)?;
    for step in &mut steps {
        step.command.envs([SHORT_LIVED_JAVA]);
    }
    Ok(steps)
}

type Checks = Vec<(Area, Step)>;

fn builds() -> Result<Vec<Step>> {
    // This profile is optimised and has debug assertions, which see what real clients do. `targets` must name a test or an
    // example. Otherwise cargo chooses other features, and builds the crates again.
    let optimised = |targets: &[&str]| {
        cargo(&[&["build", "--profile", "simulate", "--locked", "--workspace"], targets].concat())
    };
    let broker = optimised(&["--bin", "headwater-broker", "--test", "crash"])?;
    let simulators =
        optimised(&["--example", "simulate", "--example", "mirrors", "--example", "balancing"])?;
    Ok(vec![
        step("foreign tools", Lane::Clients, &[], script("xtask/interop/install", &["tools"])?),
        step(
            "foreign suites",
            Lane::Tests,
            &["foreign tools"],
            script("xtask/interop/install", &[])?,
        ),
        step("test build", Lane::Tests, &[], chore(&["ignored-tests", "--build-only"])?),
        step("optimised build", Lane::Clients, &[], broker),
        step("simulator build", Lane::Searches, &["optimised build"], simulators),
    ])
}

/// Crash states and simulations.
fn searches() -> Result<Checks> {
    let crash = chore(&["crash", "--runs", CRASH_RUNS, "--flips", CRASH_FLIPS])?;
    let mut steps = vec![step("crash", Lane::Cores, &["optimised build"], crash)];
    let simulation = |name, command| step(name, Lane::Searches, &["simulator build"], command);
    for (name, machines, from, seeds, options) in SIMULATIONS {
        let mut command =
            chore(&["simulate", "--machines", machines, "--from", from, "--seeds", seeds])?;
        command.args(options);
        steps.push(simulation(name, command));
    }
    let mirrors = chore(&["simulate", "--mirrors", "--twice", "--seeds", MIRROR_SEEDS])?;
    steps.push(simulation("simulate mirrors", mirrors));
    let balancing = chore(&["simulate", "--balancing", "--seeds", BALANCING_SEEDS])?;
    steps.push(simulation("simulate balancing", balancing));
    steps.push(simulation("simulate ledger", chore(&["simulate", "--ledger"])?));
    Ok(steps.into_iter().map(|step| (Area::Broker, step)).collect())
}

fn ignored_tests() -> Result<Checks> {
    let mut others = chore(&["ignored-tests", "--no-build", "--except"])?;
    let mut checks = Vec::new();
    for (area, name, package) in IGNORED_TESTS {
        others.arg(package);
        let command = chore(&["ignored-tests", "--no-build", package])?;
        checks.push((area, step(name, Lane::Tests, PREPARED, command)));
    }
    checks.push((Area::Broker, step("other ignored tests", Lane::Tests, PREPARED, others)));
    Ok(checks)
}

fn rounds() -> Result<Checks> {
    let platform = commands::target_folder()?.join("debug/headwater-platform");
    let mut checks = Vec::new();
    for round in interop::bounded() {
        let listed = ROUNDS.iter().find(|(_, names)| names.contains(&round.name));
        let area = listed.map_or(Area::Clients, |(area, _)| *area);
        let mut command = chore(&["interop", "--only", round.name, "--platform"])?;
        command.arg(&platform);
        checks.push(with_programs(area, round.name, command)?);
    }
    Ok(checks)
}

/// Chaos, instruction counts and the browser.
fn other_clients() -> Result<Checks> {
    let (root, built) = (commands::root()?, commands::target_folder()?);
    // `cargo xtask` would wait for cargo's lock to build these two programs, and "test build" has built them.
    let mut chaos = Command::new(built.join("debug/headwater-chaos"));
    chaos.args(["--single", "--rounds", "10", "--seed", "1"]).current_dir(&root);
    let mut instructions = Command::new(built.join("debug/headwater-broker-bench"));
    instructions.args(["instructions", "--broker"]).arg(built.join("simulate/headwater-broker"));
    instructions.current_dir(&root);
    let mut browser = Command::new("npm");
    browser.args(["test", "--silent", "--", "--project", "headwater"]);
    browser.current_dir(root.join("crates/services/console/web"));
    browser.env("PLATFORM", built.join("debug/headwater-platform"));
    browser.env("CLI", built.join("debug/headwater"));
    Ok(vec![
        with_programs(Area::Broker, "chaos", chaos)?,
        (Area::Broker, step("instructions", Lane::Clients, OPTIMISED, instructions)),
        (Area::Services, step("console", Lane::Clients, PREPARED, browser)),
    ])
}

/// Gives a command the broker, the command line and the clients. The broker is optimised only in the areas that test it.
fn with_programs(area: Area, name: &'static str, mut command: Command) -> Result<(Area, Step)> {
    let built = commands::target_folder()?;
    let (profile, after) = match area {
        Area::Broker | Area::Clients => ("simulate", OPTIMISED),
        Area::Connect | Area::Sql | Area::Services | Area::Packaging => ("debug", PREPARED),
    };
    command.arg("--broker").arg(built.join(profile).join("headwater-broker"));
    command.arg("--cli").arg(built.join("debug/headwater"));
    command.arg("--clients").arg(built.join("debug/examples"));
    Ok((area, step(name, Lane::Clients, after, command)))
}

fn packaging() -> Result<Checks> {
    // Whether each library's package is complete; the other steps build what it holds.
    let mut packages = cargo(&["package", "--no-verify", "--allow-dirty", "--quiet"])?;
    let own = tidy::packages::own(&commands::metadata(false)?, &commands::root()?)?;
    packages.args(own.iter().filter(|it| it.published).map(|it| format!("--package={}", it.name)));
    let mut steps = vec![
        step("packages", Lane::Cores, &["test build"], packages),
        step("features", Lane::Cores, &[], chore(&["features"])?),
    ];
    for (name, target, packages) in PLATFORMS {
        let command = script("xtask/tools/cross-check", &[&[target], packages].concat())?;
        steps.push(step(name, Lane::Cores, &[], command));
    }
    // A release build is too costly here, so these take the debug programs. `cargo xtask release` checks the real ones.
    for (name, path) in
        [("packaging", "packaging/check/run.py"), ("wheel", "packaging/check/wheel/run")]
    {
        let mut command = script(path, &[])?;
        command.arg(commands::target_folder()?.join("debug"));
        steps.push(step(name, Lane::Clients, PREPARED, command));
    }
    steps.push(step(
        "deployment",
        Lane::Clients,
        &[],
        script("packaging/check/deployment.py", &[])?,
    ));
    Ok(steps.into_iter().map(|step| (Area::Packaging, step)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn names(areas: &[Area]) -> Vec<&'static str> {
        steps(areas).unwrap().iter().map(|step| step.name).collect()
    }

    #[test]
    fn each_check_belongs_to_one_area() {
        let builds: Vec<_> = builds().unwrap().iter().map(|step| step.name).collect();
        let mut checks: Vec<_> = Area::ALL.iter().flat_map(|area| names(&[*area])).collect();
        checks.retain(|name| !builds.contains(name));
        let distinct: BTreeSet<_> = checks.iter().collect();
        assert_eq!(distinct.len(), checks.len());
        assert_eq!(names(&Area::ALL).len(), builds.len() + checks.len());
        let listed = ROUNDS.iter().flat_map(|(_, names)| names.iter().copied());
        for round in interop::bounded().map(|round| round.name).chain(listed) {
            assert!(checks.contains(&round), "{round}");
        }
    }

    #[test]
    fn an_area_makes_only_the_builds_that_it_needs() {
        for area in Area::ALL {
            let has = |name| names(&[area]).contains(&name);
            assert_eq!(has("optimised build"), matches!(area, Area::Broker | Area::Clients));
            assert_eq!(has("simulator build"), area == Area::Broker);
        }
        for step in super::super::every_change::steps().unwrap() {
            let line = commands::show(&step.command);
            assert!(!line.contains("--release") && !line.contains("--profile"), "{line}");
        }
    }
}
