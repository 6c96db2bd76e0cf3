//! Checks the builds that users make.
//!
//! Tests build the whole workspace, where each crate gets the features that any other crate asks for. A user builds one program
//! or client, which may then fail to compile. Worse, it may compile and behave differently.

use crate::arguments::Arguments;
use crate::commands;
use crate::tidy::packages::{self, Kind, Package};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

/// The platform without cloud storage and the connectors for other systems.
const SERVICES: [&str; 2] = ["--no-default-features", "--features=services"];

/// The arguments of `cargo demo` that choose its features.
const DEMO: [&str; 2] = ["--no-default-features", "--features=services,shared-build"];

/// These crates choose the connectors and the object stores, so a larger build has to compile them again.
const REBUILT_AFTER_DEMO: [&str; 2] = ["headwater_launch", "headwater_parts"];

/// The broker alone, with the feature that it has in packages.
const CLOUD_BROKER: [&str; 2] = ["--package=headwater-server", "--features=cloud-storage"];

/// The gate compiles each of these alone.
const COMPILED_ALONE: [&str; 5] = ["server", "client", "producer", "consumer", "streams"];

/// Features of our direct dependencies that tests have and a user's build may lack. Each adds API or speed, and changes no result
/// of the calls that we make. A feature that changes results belongs in the manifest instead.
const OPTIONAL: &[(&str, &str)] = &[
    // The codecs are for container files, which only the Iceberg sink reads. It asks for them.
    ("apache-avro", "derive snappy zstandard"),
    ("aws-lc-rs", "alloc ring-io ring-sig-verify"),
    ("axum", "query"),
    ("base64", "simd-unsafe"),
    ("bigdecimal", "serde"),
    ("clap", "unstable-ext"),
    ("crc-fast", "ffi panic-handler"),
    ("fancy-regex", "perf"),
    ("flate2", "runtime_detection"),
    ("futures-core", "alloc std"),
    (
        "futures-util",
        "async-await async-await-macro channel futures-channel futures-io futures-macro futures-sink io memchr sink",
    ),
    ("getrandom", "std sys_rng"),
    ("hashbrown", "allocator-api2 default-hasher equivalent inline-more raw-entry"),
    ("hyper-util", "client client-legacy client-proxy http1 http2 server server-auto service"),
    ("hyper", "http2 server"),
    // The crates that look up time zones ask for it.
    ("jiff", "tzdb-zoneinfo"),
    ("md-5", "alloc oid"),
    ("mysql_async", "binlog"),
    ("mysql_common", "binlog bitvec"),
    ("object_store", "azure azure-base gcp gcp-base httparse"),
    ("prost-reflect", "serde"),
    ("regex", "perf perf-backtrack perf-cache perf-inline perf-literal perf-onepass"),
    ("rustix", "event param stdio system termios time"),
    ("rustls", "log logging"),
    ("serde", "alloc rc"),
    ("serde_core", "alloc rc result"),
    ("serde_json", "alloc raw_value"),
    ("sha1", "alloc oid"),
    ("sha2", "alloc oid"),
    ("siphasher", "std"),
    ("smallvec", "const_generics const_new"),
    // These only turn on features of rustls.
    ("tokio-rustls", "aws-lc-rs aws_lc_rs logging tls12"),
    (
        "tokio",
        "bytes fs io-util macros net process rt rt-multi-thread signal signal-hook-registry socket2 sync test-util tokio-macros",
    ),
    ("toml", "display"),
    ("tracing", "attributes tracing-attributes"),
    ("twox-hash", "xxhash32 xxhash64"),
    ("zeroize", "derive zeroize_derive"),
    // `legacy` reads formats from before zstd 0.8, which are older than any Kafka client with zstd.
    ("zstd", "arrays legacy zdict_builder"),
];

/// The features of each crate, by its name and version.
type Features = BTreeMap<(String, String), BTreeSet<String>>;

/// Runs the chore.
///
/// # Errors
///
/// A build does not compile, or lacks a feature that the tests have.
pub fn run(arguments: &mut Arguments) -> Result<()> {
    let checks_each = arguments.flag("--each");
    arguments.finish()?;
    let metadata = commands::metadata(false)?;
    let own = packages::own(&metadata, &commands::root()?)?;
    let tested = resolve(&["--workspace", "--edges=normal,dev,no-proc-macro"])?;
    let mut builds = vec![SERVICES.to_vec(), CLOUD_BROKER.to_vec()];
    builds.extend(own.iter().filter(|it| it.is_product()).map(|it| vec!["--package", &it.name]));
    let mut findings = BTreeMap::new();
    for build in builds {
        let built = resolve(&[&build[..], &["--edges=normal,no-proc-macro"]].concat())?;
        findings.extend(lacking(&built, &tested, &own).into_iter().map(|it| (it, build.join(" "))));
    }
    for (feature, build) in &findings {
        println!("`cargo build {build}` lacks {feature}, which the tests have");
    }
    ensure!(findings.is_empty(), "ask for these features, or list them in xtask/src/features.rs");

    let has_tests = |it: &&Package| {
        it.targets.iter().any(|target| target.runs_tests && target.required_features.is_empty())
    };
    check_shared_build(own.iter().filter(has_tests).map(|it| it.name.as_str()))?;
    for name in COMPILED_ALONE {
        check(&[&format!("--package=headwater-{name}")])?;
    }
    if checks_each { check_each_feature(&own) } else { Ok(()) }
}

/// Fails if the demo, `cargo smoke` or `cargo xtask test` with one of `packages` compiles a library with other features than
/// `cargo test --workspace`.
fn check_shared_build<'a>(packages: impl Iterator<Item = &'a str>) -> Result<()> {
    let tested = libraries(commands::cargo(&["test", "--workspace"])?)?;
    let mut builds = vec![
        commands::cargo(&[&["build"], &DEMO[..]].concat())?,
        commands::cargo(&[&["test", "--test=*"], &DEMO[..]].concat())?,
    ];
    for package in packages {
        builds.push(crate::test::command(package)?);
    }
    for build in builds {
        let shown = commands::show(&build);
        let mut differing = &libraries(build)? - &tested;
        differing.retain(|(name, ..)| {
            !(shown.contains(&DEMO.join(" ")) && REBUILT_AFTER_DEMO.contains(&name.as_str()))
        });
        ensure!(
            differing.is_empty(),
            "`{shown}` gives these libraries other features than `cargo test --workspace`. Add the missing ones in crates/programs/demo-features: {differing:#?}"
        );
    }
    Ok(())
}

/// The name, package id and features of each library that a build compiles. `cargo tree` would also list those that it only resolves.
fn libraries(mut build: Command) -> Result<BTreeSet<(String, String, Vec<String>)>> {
    build.args(["--unit-graph", "-Zunstable-options"]).env("RUSTC_BOOTSTRAP", "1");
    let graph: Value = serde_json::from_str(&commands::output(&mut build)?)?;
    let mut libraries = BTreeSet::new();
    for unit in packages::list(&graph, "units") {
        let target = unit.get("target").context("a unit has no target")?;
        if packages::texts(target, "kind").any(|kind| kind == "lib") {
            let [name, id] = [packages::text(target, "name")?, packages::text(unit, "pkg_id")?];
            let features = packages::texts(unit, "features").collect();
            libraries.insert((name.to_owned(), id.to_owned(), features));
        }
    }
    ensure!(!libraries.is_empty(), "`{}` builds no library", commands::show(&build));
    Ok(libraries)
}

fn check(build: &[&str]) -> Result<()> {
    commands::run(commands::cargo(&["check", "--locked", "--quiet"])?.args(build))
}

fn check_each_feature(own: &[Package]) -> Result<()> {
    for package in own.iter().filter(|package| package.is_product()) {
        for feature in package.features.iter().map(String::as_str).chain([""]) {
            check(&["--package", &package.name, "--no-default-features", "--features", feature])?;
        }
    }
    Ok(())
}

fn resolve(build: &[&str]) -> Result<Features> {
    let mut tree = commands::cargo(&["tree", "--locked", "--prefix=none", "--format=,{f} {p}"])?;
    Ok(parse(&commands::output(tree.args(build))?))
}

fn parse(tree: &str) -> Features {
    let entry = |line: &str| {
        let mut words = line.split(' ');
        let features = words.next()?.split(',').filter(|it| !["", "default"].contains(it));
        let id = (words.next()?.to_owned(), words.next()?.to_owned());
        Some((id, features.map(str::to_owned).collect()))
    };
    tree.lines().filter_map(entry).collect()
}

/// Each `crate/feature` that the tests have, and that a direct dependency of our crates lacks in a build.
fn lacking(built: &Features, tested: &Features, own: &[Package]) -> Vec<String> {
    let direct: BTreeSet<&String> = own
        .iter()
        .filter(|package| built.keys().any(|(name, _)| *name == package.name))
        .flat_map(|package| &package.dependencies)
        .filter(|it| it.kind == Kind::Normal && !it.name.starts_with("headwater-"))
        .map(|it| &it.name)
        .collect();
    let mut lacking = Vec::new();
    for (id @ (name, _), features) in built.iter().filter(|((name, _), _)| direct.contains(name)) {
        let optional = OPTIONAL.iter().find(|(of, _)| of == name).map_or("", |(_, list)| list);
        let more = tested.get(id).into_iter().flat_map(|all| all.difference(features));
        let needed = more.filter(|feature| !optional.split(' ').any(|it| it == *feature));
        lacking.extend(needed.map(|feature| format!("{name}/{feature}")));
    }
    lacking
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_without_unicode_patterns_is_found() {
        let own = packages::own(&commands::metadata(false).unwrap(), &commands::root().unwrap());
        let tested = parse(",default,perf,std,unicode regex v1.0.0\n,more indirect v1.0.0");
        let built = parse(
            ", headwater-transaction v0.1.0 (/a b)\n,std regex v1.0.0 (*)\n, indirect v1.0.0",
        );
        assert_eq!(lacking(&built, &tested, &own.unwrap()), ["regex/unicode"]);
    }

    #[test]
    fn only_the_production_build_compiles_cloud_storage() {
        let has_it = |build: &[&str]| {
            let built = resolve(&[build, &["--edges=normal"]].concat()).unwrap();
            built.keys().any(|(name, _)| name == "headwater-tier-cloud")
        };
        assert!(has_it(&[]) && has_it(&CLOUD_BROKER));
        assert!(!has_it(&SERVICES) && !has_it(&["--package=headwater-server"]));
    }

    #[test]
    fn the_tests_reuse_the_libraries_of_the_demo() {
        check_shared_build(["headwater-node", "headwater-sql"].into_iter()).unwrap();
    }

    /// A crate at level "s" reuses generic functions from its dependencies, so level 0 would reach the path of records.
    #[test]
    fn the_broker_and_sql_depend_on_nothing_unoptimised() {
        let path = commands::root().unwrap().join("Cargo.toml");
        let manifest: toml::Table = std::fs::read_to_string(path).unwrap().parse().unwrap();
        let levels = manifest["profile"]["release"]["package"].as_table().unwrap();
        let built =
            resolve(&[&CLOUD_BROKER[..], &["--package=headwater-sql", "--edges=normal"]].concat());
        let unoptimised =
            |name: &String| levels.get(name).is_some_and(|it| it["opt-level"] == 0.into());
        let names: Vec<_> =
            built.unwrap().into_keys().map(|(name, _)| name).filter(unoptimised).collect();
        // Only the programs' own crates depend on the parser of their command line.
        assert_eq!(names, ["clap_builder"]);
    }

    #[test]
    fn the_aliases_have_the_features_of_the_demo() {
        let path = commands::root().unwrap().join(".cargo/config.toml");
        let config: toml::Table = std::fs::read_to_string(path).unwrap().parse().unwrap();
        for alias in ["demo", "headwater", "smoke", "tutorial"] {
            assert!(config["alias"][alias].as_str().unwrap().contains(&DEMO.join(" ")), "{alias}");
        }
    }
}
