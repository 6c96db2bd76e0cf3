//! The services still know their released settings. These tests connect to nothing.

use super::{lines_of, properties};
use std::collections::BTreeSet;

/// A line has a service, a setting with a valid value, and any settings that the first one needs.
const SETTINGS: &str = released!("settings.txt");

/// The warnings and the error with which a service reads these settings.
fn complaints(service: &str, pairs: &str) -> String {
    fn error<T>(outcome: Result<T, impl ToString>) -> String {
        outcome.err().map(|error| error.to_string()).unwrap_or_default()
    }
    let log = tempfile::NamedTempFile::new().unwrap();
    let logger = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN);
    let logger = logger.with_writer(log.reopen().unwrap()).finish();
    let given = properties(pairs);
    let error = tracing::subscriber::with_default(logger, || match service {
        "registry" => error(headwater_registry::RegistryConfig::from_properties(given)),
        "connect" => error(headwater_connect::WorkerConfig::from_properties(given)),
        "sql" => error(headwater_sql::SqlConfig::from_properties(given)),
        "rest" => error(headwater_rest::RestConfig::from_properties(given)),
        _ => error(headwater_console::ConsoleConfig::from_properties(given)),
    });
    std::fs::read_to_string(log).unwrap() + &error
}

#[test]
fn each_service_takes_its_settings_without_a_warning() {
    for service in ["registry", "connect", "sql", "rest", "console"] {
        assert!(complaints(service, "nonsense=1").contains("nonsense"), "{service}");
        for line in lines_of(service, SETTINGS) {
            assert_eq!(complaints(service, line), "", "{service} {line}");
        }
    }
    for name in lines_of("http", SETTINGS) {
        assert!(headwater_http::HttpSettings::knows(name), "{name}");
    }
}

/// The SQL server takes an unknown `ksql.*` in silence, so these settings need another proof.
#[test]
fn the_sql_server_notices_a_wrong_value_or_suggests_the_name() {
    for line in lines_of("sql", SETTINGS).into_iter().filter(|line| line.starts_with("ksql.")) {
        let (name, _) = line.split_once('=').unwrap();
        let misspelt = format!("{}#=1", &name[..name.len() - 1]);
        let suggested = name.trim_start_matches("ksql.streams.");
        assert!(
            !complaints("sql", &line.replacen('=', "=#", 1)).is_empty()
                || complaints("sql", &misspelt).contains(suggested),
            "{name}"
        );
    }
}

/// A test of `headwater-parts` keeps the page equal to the tables, so this program need not link the connectors.
/// The list has classes, settings and `setting=choice`. A setting with `?` may be without effect.
#[test]
fn connect_and_its_plugins_keep_their_classes_and_settings() {
    let quoted = |text: &str| -> Vec<String> {
        text.split('`').skip(1).step_by(2).map(str::to_owned).collect()
    };
    let mut sections: Vec<&str> = Vec::new();
    let mut known = BTreeSet::new();
    for line in include_str!("../../../../../../docs/reference/connect-settings.md").lines() {
        let mut names = quoted(line);
        if line.starts_with('#') {
            // The rows below "Shared by A, B" count for the plugins A and B, and for no other.
            let title = line.trim_start_matches(['#', ' ']);
            sections = title.trim_start_matches("Shared by ").split(", ").collect();
        } else if line.starts_with("| `") {
            let (row, aliases) = line.split_once(" Other names: ").unwrap_or((line, ""));
            let choices = quoted(row.split_once(" Values: ").unwrap_or_default().1);
            let choices = choices.iter().map(|choice| format!("{}={choice}", names[0]));
            names = choices.chain(quoted(aliases)).chain([names[0].clone()]).collect();
        }
        for &section in &sections {
            known.extend(names.iter().map(|name| (section, format!("?{name}"))));
            if !line.starts_with("Accepted without effect") && !line.contains("**Refused:**") {
                known.extend(names.iter().map(|name| (section, name.clone())));
            }
        }
    }
    for line in released!("connect.txt").lines() {
        let (section, names) = line.split_once(": ").unwrap();
        for name in names.split(' ') {
            assert!(known.contains(&(section, name.to_owned())), "{section}: {name}");
        }
    }
}
