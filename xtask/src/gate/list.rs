//! The steps of the gate, each with its inputs. A step without inputs always runs.

use super::ignored;
use super::inputs::Input::{self, Built, Files, Tested};
use crate::commands::{self, cargo};
use crate::interop;
use crate::steps::{Lane, Step};
use anyhow::Result;
use std::process::Command;
use std::time::Duration;

/// A step that takes longer hangs. It fails, so that the run ends and shows the step's output.
const STEP_LIMIT: Duration = Duration::from_secs(90 * 60);

/// Apache Kafka and its tools live only seconds here. Without Java's optimising compiler they need half the processor time.
const SHORT_LIVED_JAVA: (&str, &str) = ("JDK_JAVA_OPTIONS", "-XX:TieredStopAtLevel=1");

/// The seed of all property tests.
const PROPERTY_SEED: &str = "20241223";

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

/// Runs of each protocol of the log whose crash states are tried.
const CRASH_RUNS: &str = "2";

/// Bits that are flipped in files of a log.
const CRASH_FLIPS: &str = "20000";

/// The fast checks. If one fails, nothing is built.
const FAST: &[&str] = &["format", "style", "generated code"];

/// The command line counts too, because it verifies each broker's log directory.
const BROKER: [Input; 2] = [Built("server"), Built("cli")];

/// The platform's program without its services.
const PLATFORM: [Input; 2] = [Files("bins/platform/"), Files("crates/programs/parts/")];

const CONNECTORS: [Input; 3] = [Built("connect"), Built("registry"), Files("crates/connectors/")];

/// The ignored tests that are too costly for each run: the step, its package, and files of other packages' tests that it
/// includes. The step "other ignored tests" runs the rest.
const IGNORED_TESTS: [(&str, &str, &[Input]); 17] = [
    ("PostgreSQL source", "postgres-source", &[]),
    ("JDBC source", "jdbc-source", &[]),
    ("JDBC sink", "jdbc-sink", &[]),
    ("MySQL source", "mysql-source", &[]),
    ("MongoDB source", "mongodb-source", &[]),
    ("MongoDB sink", "mongodb-sink", &[]),
    ("S3 sink", "s3-sink", &[]),
    ("Iceberg sink", "iceberg-sink", &[]),
    ("search sink", "search-sink", &[]),
    (
        "platform",
        "platform",
        &[Built("cli"), Files("bins/cli/tests/shared/"), Files("docs/operating/production.md")],
    ),
    ("clients on Kafka", "client-tests", &[]),
    ("consumer on Kafka", "consumer", &[]),
    ("producer on Kafka", "producer", &[Files("crates/client/tests/fake/")]),
    ("state topics on Kafka", "state-topic", &[]),
    ("Streams beside Java", "streams", &[]),
    ("schemas beside Java", "schemas", &[]),
    ("ksqlDB cases", "sql-test", &[]),
];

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

/// A step and its inputs.
pub struct Check {
    pub step: Step,
    pub inputs: Option<Vec<Input>>,
}

impl Check {
    fn new(
        name: &'static str,
        lane: Lane,
        after: &'static [&'static str],
        command: Command,
    ) -> Self {
        let step = Step { name, lane, after, command, limit: Some(STEP_LIMIT), cached: None };
        Self { step, inputs: None }
    }

    fn reads(mut self, inputs: &[Input]) -> Self {
        self.inputs.get_or_insert_default().extend(inputs);
        self
    }
}

/// This program with another chore.
fn chore(words: &[&str]) -> Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(words).current_dir(commands::root()?);
    Ok(command)
}

/// The steps that need no foreign tools. Builds have no inputs here, because cargo knows what is fresh.
///
/// The README's two commands run first, and the demo builds alone to show its time. "test build" then replaces the demo's programs with
/// the complete ones. The optimised build has the clients' priority, because two lanes wait for it. Clippy locks the directory of debug
/// builds, so it stands behind "packages", which lets the tests begin first.
pub fn own() -> Result<Vec<Check>> {
    let cores = |name, after, command| Check::new(name, Lane::Cores, after, command);
    let search = |name, after, command| Check::new(name, Lane::Searches, after, command);
    // The features add the fuzz targets and the foreign clients.
    let mut clippy = cargo(&["clippy", "--workspace", "--all-targets", "--all-features"])?;
    clippy.args(["--locked", "--keep-going", "--", "-D", "warnings"]);
    // Whether each library's package is complete; the other steps build what it holds.
    let mut packages =
        cargo(&["package", "--workspace", "--no-verify", "--allow-dirty", "--quiet"])?;
    packages.args([
        "--exclude=xtask",
        "--exclude=headwater-chaos",
        "--exclude=headwater-broker-bench",
    ]);
    let mut tests = cargo(&["test", "--workspace", "--locked", "--no-fail-fast"])?;
    tests.env("PROPTEST_RNG_SEED", PROPERTY_SEED);
    let programs = ["--bin", "headwater-broker", "--test", "crash"];
    let crash = chore(&["crash", "--runs", CRASH_RUNS, "--flips", CRASH_FLIPS])?;
    let mut checks = vec![
        cores("format", &[], cargo(&["fmt", "--all", "--check"])?),
        cores("style", &[], chore(&["tidy"])?),
        cores("generated code", &[], chore(&["codegen", "--check"])?),
        Check::new("demo build", Lane::Tests, FAST, cargo(&["demo", "--version"])?),
        Check::new("smoke tests", Lane::Tests, &["demo build"], cargo(&["smoke"])?),
        Check::new("test build", Lane::Tests, FAST, chore(&["ignored-tests", "--build-only"])?),
        Check::new("tests", Lane::Tests, &["test build"], tests),
        Check::new("optimised build", Lane::Clients, &["demo build"], optimised_build(&programs)?),
        cores("packages", &["test build"], packages),
        cores("clippy", FAST, clippy),
        cores("docs and released API", FAST, chore(&["api"])?),
        cores("features", FAST, chore(&["features"])?),
        search("crash", &["optimised build"], crash).reads(&[Tested("log")]),
        search(
            "simulator build",
            &["optimised build"],
            optimised_build(&["--example", "simulate", "--example", "mirrors"])?,
        ),
    ];
    let simulation =
        |name, command| search(name, &["simulator build"], command).reads(&[Tested("simulation")]);
    for (name, machines, from, seeds, options) in SIMULATIONS {
        let mut command =
            chore(&["simulate", "--machines", machines, "--from", from, "--seeds", seeds])?;
        command.args(options);
        checks.push(simulation(name, command));
    }
    let mirrors = chore(&["simulate", "--mirrors", "--twice", "--seeds", MIRROR_SEEDS])?;
    checks.push(simulation("simulate mirrors", mirrors));
    checks.push(simulation("simulate ledger", chore(&["simulate", "--ledger"])?));
    Ok(checks)
}

/// The profile of the simulator is optimised and has debug assertions, which see what real clients do.
/// `targets` must name a test or an example. Otherwise cargo chooses other features, and builds the crates again.
fn optimised_build(targets: &[&str]) -> Result<Command> {
    cargo(&[&["build", "--profile", "simulate", "--locked", "--workspace"], targets].concat())
}

/// The steps that need foreign clients or servers. Only the broker is optimised, because the other programs are too costly to
/// build twice.
pub fn foreign() -> Result<Vec<Check>> {
    let (root, built) = (commands::root()?, commands::target_folder()?);
    let broker = built.join("simulate/headwater-broker");
    let (cli, platform) = (built.join("debug/headwater"), built.join("debug/headwater-platform"));
    let clients = |name, after, command| Check::new(name, Lane::Clients, after, command);
    let on_broker = |name, mut command: Command| {
        command.arg("--broker").arg(&broker);
        clients(name, &["foreign tools", "optimised build", "test build"], command)
    };
    let with_clients = |name, mut command: Command| {
        command.arg("--cli").arg(&cli).arg("--clients").arg(built.join("debug/examples"));
        on_broker(name, command).reads(&BROKER)
    };
    let prepared: &[&str] = &["foreign tools", "test build"];

    let mut browser = Command::new("npm");
    browser.args(["test", "--silent", "--", "--project", "headwater"]);
    browser.current_dir(root.join("crates/console/web"));
    browser.envs([("PLATFORM", &platform), ("CLI", &cli)]);
    let services = ["console", "registry", "connect", "sql", "rest", "postgres-source"].map(Built);
    let mut checks = vec![
        clients("foreign tools", &["demo build"], Command::new(root.join("xtask/interop/install"))),
        clients("scripts", &["foreign tools"], Command::new(root.join("xtask/lint/run"))),
        clients("console", prepared, browser).reads(&BROKER).reads(&PLATFORM).reads(&services),
    ];

    for (name, target, packages) in PLATFORMS {
        let mut command = Command::new(root.join("xtask/tools/cross-check"));
        command.arg(target).args(packages).current_dir(&root);
        checks.push(Check::new(name, Lane::Cores, FAST, command));
    }

    let mut packaging = Command::new(root.join("packaging/check/run.py"));
    packaging.arg(built.join("debug"));
    let deployed = [Built("cli"), Files("packaging/"), Files("docs/operating/containers.md")];
    checks.push(
        clients("packaging", prepared, packaging).reads(&[Built("platform")]).reads(&deployed),
    );

    // A release build is too costly here, so this step packs the debug programs. `cargo xtask release` checks the real wheel.
    let mut wheel = Command::new(root.join("packaging/check/wheel/run"));
    wheel.arg(built.join("debug"));
    let files = ["packaging/", "docs/clients/testing.md", "xtask/tools/installed"].map(Files);
    checks.push(
        clients("wheel", prepared, wheel).reads(&BROKER).reads(&[Built("platform")]).reads(&files),
    );

    let mut others = chore(&["ignored-tests", "--no-build", "--except"])?;
    for (name, package, included) in IGNORED_TESTS {
        others.arg(package);
        let command = chore(&["ignored-tests", "--no-build", package])?;
        let check = Check::new(name, Lane::Tests, prepared, command);
        checks.push(check.reads(&[Tested(package)]).reads(included));
    }
    checks.push(Check::new("other ignored tests", Lane::Tests, prepared, others));

    for round in interop::bounded() {
        let mut command = chore(&["interop", "--only", round.name, "--platform"])?;
        command.arg(&platform);
        let check = with_clients(round.name, command);
        checks.push(match round.name {
            "groups-under-fire" => check.reads(&[Tested(ignored::FOREIGN_CLIENTS)]),
            "registry" | "registry-under-fire" => {
                check.reads(&PLATFORM).reads(&[Built("registry"), Tested("registry-client")])
            }
            "sql" | "rest" => check.reads(&PLATFORM).reads(&[Built(round.name), Built("registry")]),
            "connectors-under-fire" | "iceberg" | "iceberg-values" | "iceberg-warehouse" => {
                check.reads(&PLATFORM).reads(&CONNECTORS)
            }
            "pipelines" => check.reads(&PLATFORM).reads(&CONNECTORS).reads(&[Built("sql")]),
            "tutorial" => check.reads(&[Built("platform"), Files("docs/getting-started/")]),
            _ if interop::needs_platform(&round.program) => check.reads(&[Built("platform")]),
            _ => check,
        });
    }
    // `cargo xtask` would wait for cargo's lock to build these two programs, and "test build" has built them.
    let mut chaos = Command::new(built.join("debug/headwater-chaos"));
    chaos.args(["--single", "--rounds", "10", "--seed", "1"]).current_dir(&root);
    let mut instructions = Command::new(built.join("debug/headwater-broker-bench"));
    instructions.arg("instructions").current_dir(&root);
    checks.push(
        with_clients("chaos", chaos).reads(&[Tested(ignored::FOREIGN_CLIENTS), Built("chaos")]),
    );
    checks.push(
        on_broker("instructions", instructions).reads(&[Built("server"), Built("broker-bench")]),
    );
    for check in &mut checks {
        check.step.command.envs([SHORT_LIVED_JAVA]);
    }
    Ok(checks)
}

#[cfg(test)]
mod tests {
    use super::super::inputs::Workspace;
    use super::*;
    use std::collections::BTreeSet;

    fn all() -> Vec<Check> {
        own().unwrap().into_iter().chain(foreign().unwrap()).collect()
    }

    #[test]
    fn names_are_unique() {
        let checks = all();
        let names: BTreeSet<_> = checks.iter().map(|check| check.step.name).collect();
        assert_eq!(names.len(), checks.len());
    }

    #[test]
    fn a_changed_file_selects_the_steps_that_read_it() {
        let (checks, metadata) = (all(), commands::metadata(false).unwrap());
        let selected = |path: &str| -> BTreeSet<&str> {
            let [old, new] = ["old", "new"].map(|hash| {
                Workspace::new(&metadata, [(path.into(), hash.into())].into()).unwrap()
            });
            let differs =
                |inputs: &[Input]| old.key("", inputs).unwrap() != new.key("", inputs).unwrap();
            let selected =
                checks.iter().filter(|check| check.inputs.as_deref().is_none_or(differs));
            selected.map(|check| check.step.name).collect()
        };
        let always = selected("README.md");
        for name in ["format", "style", "clippy", "scripts", "docs and released API", "tests"] {
            assert!(always.contains(name), "{name}");
        }
        let costly = |path| selected(path).difference(&always).copied().collect::<Vec<_>>();
        assert_eq!(costly("docs/getting-started/tutorial.md"), ["tutorial"]);
        assert_eq!(costly("docs/getting-started/demo.md"), ["tutorial"]);
        assert_eq!(costly("docs/clients/testing.md"), ["wheel"]);
        assert_eq!(costly("crates/log/tests/crash/main.rs"), ["crash"]);
        assert_eq!(costly("crates/tests/chaos/src/main.rs"), ["chaos"]);
        assert_eq!(costly("benches/broker/src/main.rs"), ["instructions"]);
        assert_eq!(
            costly("crates/connectors/s3-sink/src/ledger.rs"),
            [
                "Iceberg sink",
                "S3 sink",
                "connectors-under-fire",
                "iceberg",
                "iceberg-values",
                "iceberg-warehouse",
                "mirror",
                "packaging",
                "pipelines",
                "platform",
                "tutorial",
                "wheel"
            ]
        );
        assert_eq!(
            costly("crates/sql/plan/src/lib.rs"),
            [
                "console",
                "ksqlDB cases",
                "mirror",
                "packaging",
                "pipelines",
                "platform",
                "sql",
                "tutorial",
                "wheel"
            ]
        );
        let of_log = costly("crates/log/src/lib.rs");
        for name in ["crash", "simulate 3", "chaos", "kcat", "sql", "clients on Kafka"] {
            assert!(of_log.contains(&name), "{name}");
        }
        let everywhere = [
            "unknown",
            "crates/new/x",
            "Cargo.lock",
            "crates/rest/Cargo.toml",
            "crates/tests/harness/src/brokers.rs",
            "xtask/tools/servers",
        ];
        for path in everywhere {
            assert_eq!(selected(path).len(), checks.len(), "{path}");
        }
    }
}
