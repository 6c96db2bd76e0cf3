//! Checks that dependencies point down the floors of the architecture page, and that they break none of a few bans.

use super::Finding;
use super::packages::{Dependency, Kind, Package};

/// The folders of `crates/`, from the lowest floor to the highest. All packages outside `crates/` stand above them.
const FLOORS: [&[&str]; 9] = [
    &["common", "protobuf-build"],
    &["protocol", "replication"],
    &["client", "group", "log"],
    &["connectors", "consumer", "controller", "producer", "registry-client"],
    &["broker", "exactly-once", "service-common"],
    &["simulation", "streams"],
    &["services"],
    &["programs"],
    &["tests"],
];

/// The folders that hold or run the broker's state.
const SERVER: [&str; 5] = ["broker", "controller", "group", "replication", "simulation"];

/// The folders whose crates are ordinary Kafka clients, and use no part of the [`SERVER`].
const CLIENTS: [&str; 8] = [
    "connectors",
    "consumer",
    "exactly-once",
    "producer",
    "registry-client",
    "service-common",
    "services",
    "streams",
];

/// It plans the moves of a drain for `headwater-operations`, and holds no state.
const PLANNER: &str = "headwater-balancer";

/// Crates whose time, chance and wakefulness come from outside: what they list in `Cargo.toml`
/// cannot bring any of the three.
const PURE: [&str; 17] = [
    "headwater-balancer",
    "headwater-tier",
    "headwater-formats",
    "headwater-schemas",
    "headwater-security",
    "headwater-settings",
    "headwater-types",
    "headwater-history",
    "headwater-protocol",
    "headwater-log",
    "headwater-metadata",
    "headwater-replication",
    "headwater-coordinator",
    "headwater-group",
    "headwater-share",
    "headwater-transaction",
    "headwater-node",
];

/// Crates with a core and a shell: the shell's needs sit behind a feature.
const FEATURED: [&str; 6] = [
    "headwater-client",
    "headwater-consumer",
    "headwater-controller",
    "headwater-producer",
    "headwater-simulation",
    "headwater-streams",
];

/// Libraries that the command line shares with other programs, and the crates of a terminal, which they may not use.
const WITHOUT_TERMINAL: [&str; 2] = ["headwater-operations", "headwater-offline"];
const TERMINAL: [&str; 3] = ["anyhow", "clap", "indicatif"];

const IMPURE: [&str; 17] = [
    "async-std",
    "chrono",
    "crossbeam-channel",
    "fastrand",
    "futures",
    "getrandom",
    "hyper",
    "libc",
    "mio",
    "polling",
    "rand",
    "reqwest",
    "smol",
    "socket2",
    "time",
    "tokio",
    "tonic",
];

/// Findings about what one package of ours depends on. Tests may use any crate.
pub fn check(package: &Package, own: &[Package]) -> Vec<Finding> {
    let mut findings = Vec::new();
    // It has no code, and its dependencies only choose features.
    if package.name == "headwater-demo-features" {
        return findings;
    }
    let place = format!("{}/Cargo.toml", package.folder);
    if floor(package).is_none() {
        findings.push(Finding::new(&place, "its folder has no floor: move it into a family"));
    }
    for dependency in package.dependencies.iter().filter(|one| one.kind == Kind::Normal) {
        if let Some(used) = own.iter().find(|it| it.name == dependency.name)
            && let Some(reason) = ban(package, dependency, used)
        {
            let message = format!("`{}` may not use `{}`: {reason}", package.name, used.name);
            findings.push(Finding::new(&place, message));
        }
        if WITHOUT_TERMINAL.contains(&package.name.as_str())
            && TERMINAL.contains(&dependency.name.as_str())
        {
            let message = format!("`{}` belongs in `headwater-commands`", dependency.name);
            findings.push(Finding::new(&place, message));
        }
        let impure = IMPURE.contains(&dependency.name.as_str());
        if impure && PURE.contains(&package.name.as_str()) {
            findings.push(Finding::new(
                &place,
                format!(
                    "`{}` is a core: `{}` has no place in it; time, seeds and completions are inputs",
                    package.name, dependency.name
                ),
            ));
        } else if impure && !dependency.optional && FEATURED.contains(&package.name.as_str()) {
            findings.push(Finding::new(
                &place,
                format!("`{}` must be optional: only the shell may need it", dependency.name),
            ));
        }
    }
    findings
}

/// The reason why `package` may not depend on `used`.
fn ban(package: &Package, dependency: &Dependency, used: &Package) -> Option<&'static str> {
    let (from, to) = (top_folder(package)?, top_folder(used).unwrap_or_default());
    if from != to && floor(used) >= floor(package) {
        return Some("a folder uses only lower floors");
    }
    let is_for_tests = dependency.optional && package.name == "headwater-registry";
    if CLIENTS.contains(&from) && SERVER.contains(&to) && used.name != PLANNER && !is_for_tests {
        return Some(
            "it is a client, and only the registry's feature `testing` may use the broker",
        );
    }
    None
}

/// The entry of `crates/` that holds the package.
fn top_folder(package: &Package) -> Option<&str> {
    package.folder.strip_prefix("crates/")?.split('/').next()
}

fn floor(package: &Package) -> Option<usize> {
    match top_folder(package) {
        Some(folder) => FLOORS.iter().position(|floor| floor.contains(&folder)),
        None => Some(FLOORS.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::sample_package;
    use super::*;

    fn own() -> Vec<Package> {
        let folders = [
            "crates/broker",
            "crates/broker/node",
            "crates/client",
            "crates/controller/metadata",
            "crates/log",
            "crates/programs/commands",
            "crates/service-common/operations",
            "crates/services/registry",
            "crates/services/rest",
            "crates/unknown",
            "bins/cli",
        ];
        let name = |folder: &str| format!("headwater-{}", folder.rsplit('/').next().unwrap());
        folders.map(|folder| sample_package(&name(folder), folder)).into()
    }

    fn with(name: &str, kind: Kind, optional: bool, dependency: &str) -> Vec<Finding> {
        let mut package = own().into_iter().find(|it| it.name == name).unwrap();
        package.dependencies.push(Dependency {
            name: dependency.to_owned(),
            kind,
            optional,
            is_packaged: true,
        });
        check(&package, &own())
    }

    #[test]
    fn a_folder_uses_only_itself_and_lower_floors() {
        assert_eq!(with("headwater-node", Kind::Normal, false, "headwater-log"), []);
        assert_eq!(with("headwater-broker", Kind::Normal, false, "headwater-node"), []);
        assert_eq!(with("headwater-cli", Kind::Normal, false, "headwater-commands"), []);
        for used in ["headwater-node", "headwater-client", "headwater-cli"] {
            let findings = with("headwater-log", Kind::Normal, false, used);
            assert_eq!(findings.len(), 1);
            assert!(findings[0].message.contains(&format!("may not use `{used}`")));
        }
        assert_eq!(with("headwater-log", Kind::Development, false, "headwater-node"), []);
    }

    #[test]
    fn a_service_uses_the_broker_only_for_tests() {
        assert_eq!(with("headwater-registry", Kind::Normal, true, "headwater-broker"), []);
        assert_eq!(with("headwater-registry", Kind::Normal, false, "headwater-broker").len(), 1);
        assert_eq!(with("headwater-rest", Kind::Normal, true, "headwater-node").len(), 1);
        assert_eq!(
            with("headwater-operations", Kind::Normal, false, "headwater-metadata").len(),
            1
        );
    }

    #[test]
    fn only_the_commands_know_the_terminal() {
        assert_eq!(with("headwater-commands", Kind::Normal, false, "clap"), []);
        assert_eq!(with("headwater-operations", Kind::Normal, false, "clap").len(), 1);
    }

    #[test]
    fn a_new_folder_needs_a_floor() {
        let findings = with("headwater-unknown", Kind::Normal, false, "bytes");
        assert!(findings[0].message.contains("has no floor"));
    }

    #[test]
    fn a_core_lists_nothing_that_ticks_or_rolls_dice() {
        assert_eq!(with("headwater-node", Kind::Normal, false, "bytes"), []);
        assert_eq!(with("headwater-node", Kind::Normal, true, "tokio").len(), 1);
        assert_eq!(with("headwater-metadata", Kind::Normal, false, "rand").len(), 1);
        assert_eq!(with("headwater-node", Kind::Development, false, "tokio"), []);
        assert_eq!(with("headwater-broker", Kind::Normal, false, "tokio"), []);
    }

    #[test]
    fn the_shell_of_a_client_is_optional() {
        assert_eq!(with("headwater-client", Kind::Normal, true, "tokio"), []);
        assert_eq!(with("headwater-client", Kind::Normal, false, "tokio").len(), 1);
    }
}
