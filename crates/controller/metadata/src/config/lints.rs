//! Warnings about valid settings that probably do not do what the user intended.

use super::listeners::{SecurityProtocol, parse_protocol_map};
use super::merged::MergedSettings;
use super::quorum::{BOOTSTRAP, VOTERS};
use super::server::Role;
use super::sources::{KAFKA_PREFIX, Setting, SourceLocation};
use super::table::ConfigTable;
use headwater_settings::config::split_list;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A warning about one suspicious setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LintWarning {
    /// Where the setting was specified.
    pub place: SourceLocation,
    /// The setting's effect, and a suggested fix.
    pub text: String,
}

impl fmt::Display for LintWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.place, self.text)
    }
}

/// Settings that the controller uses, each with its usual default and the operations that it affects.
const CONTROLLER_SETTINGS: [(&str, &str, &str); 4] = [
    ("num.partitions", "1", "topics that an admin client creates"),
    ("default.replication.factor", "3", "topics that an admin client creates"),
    ("unclean.leader.election.enable", "false", "elections"),
    ("delete.topic.enable", "true", "deletions"),
];

/// Returns the warnings about all suspicious settings.
pub(super) fn check(merged: &MergedSettings) -> Vec<LintWarning> {
    let mut lints = Vec::new();
    let mut doubt = |name: &str, text: String| {
        lints.push(LintWarning { place: merged.location(name), text });
    };
    for name in ["log.dirs", "log.dir", "metadata.log.dir"] {
        let dirs = split_list(merged.text(name).unwrap_or_default());
        if let Some(dir) = dirs.iter().find(|dir| is_windows_path(dir)) {
            doubt(
                name,
                format!(
                    "{name} names the directory {dir:?}, which looks like a path of Windows: here it \
                     is a directory below the current one (in a properties file a backslash is an escape)"
                ),
            );
        }
        if let Some(dir) = dirs.iter().find(|dir| has_shell_syntax(dir)) {
            doubt(
                name,
                format!(
                    "{name} names the directory {dir}, and the broker takes quotes, ~ and $ as part of the name: \
                     write the full path without them"
                ),
            );
        }
    }
    for (name, default, scope) in CONTROLLER_SETTINGS {
        let is_changed = merged.text(name).is_some_and(|text| !text.eq_ignore_ascii_case(default));
        if is_changed && !merged.roles().contains(&Role::Controller) {
            doubt(
                name,
                format!(
                    "the controller's {name} counts for {scope}: set it on the controllers too"
                ),
            );
        }
    }
    let replicas = "default.replication.factor";
    let nodes = merged.nodes_count();
    let too_many = |count: &i64| usize::try_from(*count).is_ok_and(|count| count > nodes);
    if let Some(count) =
        merged.int(replicas).filter(too_many).filter(|_| !merged.is_cluster_size_unknown())
    {
        let nodes = if nodes == 1 { "one node".to_owned() } else { format!("{nodes} nodes") };
        doubt(
            replicas,
            format!(
                "{replicas}={count}: {nodes} cannot hold {count} replicas, so topics can only be \
                 created with a number of replicas of their own (remove the line)"
            ),
        );
    }
    let servers: BTreeSet<String> =
        split_list(merged.text(BOOTSTRAP).unwrap_or_default()).into_iter().collect();
    let is_remote =
        |server: &String| !server.starts_with("localhost:") && !server.starts_with("127.");
    let cannot_join = merged.is_single_node() && !merged.has_controller_listener();
    if (servers.len() > 1 || servers.iter().any(is_remote))
        && cannot_join
        && merged.text(VOTERS).is_none_or(str::is_empty)
    {
        doubt(
            BOOTSTRAP,
            format!(
                "{BOOTSTRAP} names controllers, but this node begins a cluster of its own: to join them, \
                 give it a controller listener, or set process.roles=broker"
            ),
        );
    }
    let (heartbeat, session) = ("broker.heartbeat.interval.ms", "broker.session.timeout.ms");
    if let (Some(interval_ms), Some(session_ms), false) =
        (merged.int(heartbeat), merged.int(session), merged.is_single_node())
        && interval_ms >= session_ms
    {
        let name = if merged.text(heartbeat).is_some() { heartbeat } else { session };
        doubt(
            name,
            format!(
                "{heartbeat}={interval_ms} is not less than {session}={session_ms}: the controller \
                 takes a broker for dead between two of its reports"
            ),
        );
    }
    if let Some(missing) = missing_controller_listener(merged).filter(|_| merged.is_single_node()) {
        doubt(
            "controller.listener.names",
            format!(
                "controller.listener.names has {missing}, which is not in listeners: Apache Kafka \
                 would not start so (one node of Headwater needs no controller listener)"
            ),
        );
    }
    lints
}

/// Matches paths like `C:\data` and `D:/data`. It also matches any path with a control character, because a properties
/// file drops backslashes or turns them into control characters, as in `\temp`.
fn is_windows_path(dir: &str) -> bool {
    let mut characters = dir.chars();
    let drive = characters.next().is_some_and(|c| c.is_ascii_alphabetic());
    (drive && characters.next() == Some(':')) || dir.chars().any(char::is_control)
}

/// Whether a path contains unexpanded shell syntax, as in `"/data"`, `~/data` or `${DATA}`.
fn has_shell_syntax(dir: &str) -> bool {
    dir.starts_with(['"', '\'', '~']) || dir.contains('$')
}

/// Warns about each TLS or SASL listener in the file that a source with higher precedence has replaced.
pub(super) fn replaced_security(
    file: &[Setting],
    in_force: &BTreeMap<String, Setting>,
) -> Vec<LintWarning> {
    let names = ["listeners", "listener.security.protocol.map"];
    let in_file = |name: &str| file.iter().rfind(|setting| setting.name == name);
    let replacement = names.into_iter().find_map(|name| {
        in_force.get(name).filter(|new| in_file(name).is_some_and(|old| old.value != new.value))
    });
    let [listeners, protocols] = names.map(in_file);
    let (Some(new), Some(old)) = (replacement, listeners) else { return Vec::new() };
    let default = || ConfigTable::get().broker("listener.security.protocol.map")?.default_text();
    let protocols = protocols.map(|map| map.value.as_str()).or_else(default);
    let protocols = parse_protocol_map(protocols.unwrap_or_default()).unwrap_or_default();
    let [listeners_now, protocols_now] = names.map(|name| Some(in_force.get(name)?.value.as_str()));
    let protocols_now =
        parse_protocol_map(protocols_now.or_else(default).unwrap_or_default()).unwrap_or_default();
    let name_of =
        |listener: &str| listener.split("://").next().unwrap_or_default().to_ascii_uppercase();
    let is_kept = |old: &str, protocol| {
        protocols_now.get(&name_of(old)) == Some(&protocol)
            && split_list(listeners_now.unwrap_or_default())
                .iter()
                .any(|new| name_of(new) == name_of(old))
    };
    let secured = split_list(&old.value).into_iter().filter_map(|listener| {
        let protocol = *protocols.get(&listener.split_once("://")?.0.to_ascii_uppercase())?;
        let text = format!(
            "this replaces the {} listener {listener} of {}",
            protocol.name(),
            old.location
        );
        let is_lost = protocol != SecurityProtocol::Plaintext && !is_kept(&listener, protocol);
        is_lost.then(|| LintWarning { place: new.location.clone(), text })
    });
    secured.collect()
}

fn missing_controller_listener(merged: &MergedSettings) -> Option<String> {
    let listeners = split_list(merged.text_or_default("listeners"));
    let is_listened_on = |name: &String| {
        listeners.iter().any(|listener| {
            listener.split_once("://").is_some_and(|(one, _)| one.eq_ignore_ascii_case(name))
        })
    };
    let mut names = split_list(merged.text("controller.listener.names")?).into_iter();
    names.find(|name| !is_listened_on(name))
}

/// Warns that environment variables for Apache Kafka's container images are set but ignored.
pub(super) fn ignored_variables(settings: &[Setting]) -> Option<LintWarning> {
    let known = |setting: &&Setting| ConfigTable::get().broker(&setting.name).is_some();
    let variables: BTreeSet<&str> = settings
        .iter()
        .filter(known)
        .filter_map(|setting| match &setting.location {
            SourceLocation::Environment { variable } => Some(variable.as_str()),
            SourceLocation::File { .. } | SourceLocation::CommandLine | SourceLocation::Program => {
                None
            }
        })
        // Warn only about `KAFKA_` variables, because `CLUSTER_ID` may be meant for another program.
        .filter(|variable| variable.starts_with(KAFKA_PREFIX))
        .collect();
    let variables: Vec<&str> = variables.into_iter().collect();
    let (variable, others) = variables.split_first()?;
    let others = match others {
        [] => String::new(),
        others => format!(", nor are {}", others.join(", ")),
    };
    Some(LintWarning {
        place: SourceLocation::Environment { variable: (*variable).to_owned() },
        text: format!(
            "not read{others}; start with --env kafka to have the variables of Apache Kafka's images \
             read, or name them HEADWATER_..."
        ),
    })
}
