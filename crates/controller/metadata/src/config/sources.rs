//! Reads settings from properties files, TOML files, environment variables and `KEY=VALUE` arguments.
//!
//! Each source yields names and text values. This module does not validate them.

use super::secrets::printable;
use super::server::ServerConfigError;
use headwater_types::properties;
use std::fmt;

/// Where one setting was found; shown in every warning and error about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SourceLocation {
    /// A file, with the line number if the format provides one.
    File {
        /// The file's name as the user gave it.
        file: String,
        /// The line number, starting at 1.
        line: Option<usize>,
    },
    /// An environment variable.
    Environment {
        /// The variable's name.
        variable: String,
    },
    /// A `--set` option on the command line.
    CommandLine,
    /// The program that embeds the broker.
    Program,
}

impl fmt::Display for SourceLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SourceLocation::File { file, line: Some(line) } => write!(f, "{file}:{line}"),
            SourceLocation::File { file, line: None } => f.write_str(file),
            SourceLocation::Environment { variable } => {
                write!(f, "environment variable {variable}")
            }
            SourceLocation::CommandLine => f.write_str("--set"),
            SourceLocation::Program => f.write_str("program"),
        }
    }
}

/// One setting as a source gave it.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Setting {
    pub name: String,
    pub value: String,
    pub location: SourceLocation,
}

impl Setting {
    /// Builds the startup error for this setting, prefixed with where the setting was found.
    pub fn error(&self, why: impl fmt::Display) -> ServerConfigError {
        ServerConfigError::Demand(format!("{}: {why}", self.location))
    }
}

impl fmt::Debug for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}={}", self.location, self.name, printable(&self.name, &self.value))
    }
}

/// Why a configuration source cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SourceError {
    /// A `\u` escape is not followed by four hexadecimal digits.
    #[error("{place}: malformed \\uxxxx encoding (write \\\\ for a backslash)")]
    Escape {
        /// The location of the malformed escape sequence.
        place: SourceLocation,
    },
    /// The file has the wrong encoding.
    #[error("{file}: {error}")]
    Encoding {
        /// The file.
        file: String,
        /// The line of the first invalid byte.
        error: headwater_types::text::EncodingError,
    },
    /// The file is not valid TOML.
    #[error("{file}: {what}")]
    Toml {
        /// The file.
        file: String,
        /// The parser's message, with the line number.
        what: String,
    },
    /// A TOML value that no config can hold.
    #[error(
        "{file}: {name} holds {what}; expected a text, a number, true, false, or a list of them"
    )]
    TomlValue {
        /// The TOML file that contains the value.
        file: String,
        /// The setting's name.
        name: String,
        /// The kind of TOML value that was found.
        what: &'static str,
    },
    /// `--set` without `=`.
    #[error("--set {text}: expected KEY=VALUE, e.g. --set log.dirs=/var/lib/headwater")]
    NoEquals {
        /// The malformed argument of `--set`.
        text: String,
    },
}

/// Parses the contents of a properties file. `file` is its name, for source locations.
pub(super) fn from_properties(file: &str, text: &str) -> Result<Vec<Setting>, SourceError> {
    let place = |line| SourceLocation::File { file: file.to_owned(), line: Some(line) };
    let entries =
        properties::parse(text).map_err(|bad| SourceError::Escape { place: place(bad.line) })?;
    Ok(entries
        .into_iter()
        .map(|entry| Setting { name: entry.key, value: entry.value, location: place(entry.line) })
        .collect())
}

/// A text for each name that has two different values among the settings of one source.
pub(super) fn repeats<'a>(settings: impl Iterator<Item = &'a Setting>) -> Vec<String> {
    let (mut source, mut items) = (String::new(), Vec::new());
    for Setting { name, value, location } in settings {
        let (place, line) = match location {
            SourceLocation::File { file, line } => (file.clone(), *line),
            other => (other.to_string(), None),
        };
        source = place;
        items.push((name.as_str(), value.as_str(), line));
    }
    properties::repeats(items).iter().map(|repeat| repeat.warning(&source)).collect()
}

/// Parses settings from TOML. Keys may be dotted or nested in tables. Lists become comma-separated strings.
pub(super) fn from_toml(file: &str, text: &str) -> Result<Vec<Setting>, SourceError> {
    let table: toml::Table = text.parse().map_err(|error: toml::de::Error| SourceError::Toml {
        file: file.to_owned(),
        what: toml_message(text, &error),
    })?;
    let mut settings = Vec::new();
    flatten(file, "", &table, &mut settings)?;
    Ok(settings)
}

/// Formats the location and the error on one line. The parser's own message spans several lines, because it shows the
/// source.
fn toml_message(text: &str, error: &toml::de::Error) -> String {
    let before = error.span().and_then(|span| text.get(..span.start));
    let line = before.map_or(1, |before| before.matches('\n').count() + 1);
    format!("line {line}: {}", error.message().replace('\n', ", "))
}

fn flatten(
    file: &str,
    prefix: &str,
    table: &toml::Table,
    out: &mut Vec<Setting>,
) -> Result<(), SourceError> {
    for (key, value) in table {
        let name = if prefix.is_empty() { key.clone() } else { format!("{prefix}.{key}") };
        if let toml::Value::Table(inner) = value {
            // This recursion is bounded, because the TOML parser limits the nesting depth.
            flatten(file, &name, inner, out)?;
            continue;
        }
        let value = match value {
            toml::Value::Array(parts) => parts
                .iter()
                .map(|part| scalar(file, &name, part))
                .collect::<Result<Vec<String>, SourceError>>()?
                .join(","),
            single => scalar(file, &name, single)?,
        };
        let location = SourceLocation::File { file: file.to_owned(), line: None };
        out.push(Setting { name, value, location });
    }
    Ok(())
}

fn scalar(file: &str, name: &str, value: &toml::Value) -> Result<String, SourceError> {
    let what = match value {
        toml::Value::String(text) => return Ok(text.clone()),
        toml::Value::Integer(n) => return Ok(n.to_string()),
        toml::Value::Float(n) => return Ok(n.to_string()),
        toml::Value::Boolean(b) => return Ok(b.to_string()),
        toml::Value::Datetime(_) => "a date",
        toml::Value::Array(_) => "a list in a list",
        toml::Value::Table(_) => "a table in a list",
    };
    Err(SourceError::TomlValue { file: file.to_owned(), name: name.to_owned(), what })
}

/// The prefix of Headwater's environment variables.
pub(super) const ENVIRONMENT_PREFIX: &str = "HEADWATER_";

/// The prefix of the variables of Apache Kafka's container images. Bitnami's use `KAFKA_CFG_`.
pub(super) const KAFKA_PREFIX: &str = "KAFKA_";
pub(super) const BITNAMI_PREFIX: &str = "KAFKA_CFG_";
const BITNAMI_CLUSTER_ID: &str = "KAFKA_KRAFT_CLUSTER_ID";

/// `KAFKA_` variables that are not broker settings, neither here nor in Kafka's container images.
const KAFKA_RESERVED: &[&str] = &[
    "KAFKA_GC_LOG_OPTS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_HOME",
    "KAFKA_JMX_HOSTNAME",
    "KAFKA_JMX_OPTS",
    "KAFKA_JMX_PORT",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_LOG4J_LOGGERS",
    "KAFKA_LOG4J_OPTS",
    "KAFKA_LOG4J_ROOT_LOGLEVEL",
    "KAFKA_OPTS",
    "KAFKA_TOOLS_LOG4J_LOGLEVEL",
    "KAFKA_VERSION",
];

/// `HEADWATER_` variables that are not broker settings, such as those of the command-line tools.
const ENVIRONMENT_RESERVED: &[&str] = &[
    "HEADWATER_BOOTSTRAP_SERVER",
    "HEADWATER_CONFIG",
    "HEADWATER_CONNECT",
    "HEADWATER_LOG_LEVEL",
    "HEADWATER_PROFILE",
    "HEADWATER_PROFILES",
    "HEADWATER_REGISTRY",
    "HEADWATER_SQL",
    "HEADWATER_STRICT",
    "HEADWATER_UPDATE_DOCS",
];

/// Reads settings from environment variables: `HEADWATER_LOG_DIRS` sets `log.dirs`. In a variable's name, `_` stands
/// for a dot, `__` for an underscore and `___` for a hyphen.
pub(super) fn from_environment(
    variables: impl IntoIterator<Item = (String, String)>,
) -> Vec<Setting> {
    let mut settings: Vec<Setting> = variables
        .into_iter()
        .filter(|(variable, _)| !ENVIRONMENT_RESERVED.contains(&variable.as_str()))
        .filter(|(variable, _)| !is_kubernetes_variable(variable))
        .filter_map(|(variable, value)| {
            let rest = variable.strip_prefix(ENVIRONMENT_PREFIX)?;
            let name = name_of_variable(rest);
            Some(Setting { name, value, location: SourceLocation::Environment { variable } })
        })
        .collect();
    settings.sort_by(|a, b| a.name.cmp(&b.name));
    settings
}

/// Extracts the settings that Apache Kafka's container images would read. Variable names map to config names as in
/// `from_environment`.
pub(super) fn from_kafka_environment(variables: &[(String, String)]) -> Vec<Setting> {
    let of = |variable: &str, name: String, value: &str| Setting {
        name,
        value: value.to_owned(),
        location: SourceLocation::Environment { variable: variable.to_owned() },
    };
    let mut settings: Vec<Setting> = variables
        .iter()
        .filter(|(variable, _)| !KAFKA_RESERVED.contains(&variable.as_str()))
        .filter(|(variable, _)| !is_kubernetes_variable(variable))
        .filter_map(|(variable, value)| {
            if variable == BITNAMI_CLUSTER_ID {
                return Some(of(variable, "cluster.id".to_owned(), value));
            }
            let name = match variable.strip_prefix(BITNAMI_PREFIX) {
                // Underscores normally become dots, but Bitnami's image keeps them in the listener names `sasl_ssl` and
                // `sasl_plaintext`.
                Some(rest) => name_of_variable(rest)
                    .replace("name.sasl.ssl.", "name.sasl_ssl.")
                    .replace("name.sasl.plaintext.", "name.sasl_plaintext."),
                None => name_of_variable(variable.strip_prefix(KAFKA_PREFIX)?),
            };
            Some(of(variable, name, value))
        })
        .collect();
    if let Some((variable, id)) = variables.iter().find(|(variable, _)| variable == "CLUSTER_ID") {
        settings.push(of(variable, "cluster.id".to_owned(), id));
    }
    settings.sort_by(|a, b| a.name.cmp(&b.name));
    settings
}

/// The default for `listeners` that Apache Kafka's images derive: if only the advertised addresses are
/// given, the broker listens on every interface.
pub(super) fn container_default_listeners(environment: &[Setting]) -> Option<Setting> {
    let advertised = environment.iter().find(|setting| setting.name == "advertised.listeners")?;
    let value = on_every_interface(&advertised.value);
    Some(Setting { name: "listeners".to_owned(), value, ..advertised.clone() })
}

/// The same listeners with `0.0.0.0` for each host.
fn on_every_interface(listeners: &str) -> String {
    let listener = |text: &str| match (text.split_once("://"), text.rsplit_once(':')) {
        (Some((name, _)), Some((_, port))) => format!("{name}://0.0.0.0:{port}"),
        _ => text.to_owned(),
    };
    listeners.split(',').map(listener).collect::<Vec<_>>().join(",")
}

/// Matches the variables that Kubernetes sets in every container for a service named `headwater` or
/// `headwater-something`. No config has such a name.
fn is_kubernetes_variable(variable: &str) -> bool {
    let port = |after: &str| after.is_empty() || after.starts_with(|c: char| c.is_ascii_digit());
    variable.contains("_SERVICE_HOST")
        || variable.contains("_SERVICE_PORT")
        || variable.ends_with("_PORT")
        || variable.split("_PORT_").skip(1).any(port)
}

fn name_of_variable(rest: &str) -> String {
    // No config name has a control character, so one can serve as a placeholder for a literal underscore.
    rest.to_ascii_lowercase()
        .replace("___", "-")
        .replace("__", "\u{1}")
        .replace('_', ".")
        .replace('\u{1}', "_")
}

/// Reads `KEY=VALUE`.
pub(super) fn from_assignment(text: &str) -> Result<Setting, SourceError> {
    let (name, value) =
        text.split_once('=').ok_or_else(|| SourceError::NoEquals { text: text.to_owned() })?;
    let (name, value) = (name.trim().to_owned(), value.to_owned());
    if name.is_empty() {
        return Err(SourceError::NoEquals { text: text.to_owned() });
    }
    Ok(Setting { name, value, location: SourceLocation::CommandLine })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(settings: Vec<Setting>) -> Vec<(String, String)> {
        settings.into_iter().map(|s| (s.name, s.value)).collect()
    }

    fn toml_pairs(text: &str) -> Vec<(String, String)> {
        let mut all = pairs(from_toml("t.toml", text).unwrap());
        all.sort();
        all
    }

    #[test]
    fn toml_keys_may_be_dotted_nested_or_quoted() {
        let expected = [("log.dirs".into(), "/a,/b".into()), ("num.partitions".into(), "4".into())];
        for text in [
            "num.partitions = 4\nlog.dirs = ['/a', '/b']",
            "\"num.partitions\" = \"4\"\n\"log.dirs\" = \"/a,/b\"",
            "[num]\npartitions = 4\n[log]\ndirs = '/a,/b'",
        ] {
            assert_eq!(toml_pairs(text), expected, "{text}");
        }
        assert_eq!(
            toml_pairs("a.b = true\nc = 0.5"),
            [("a.b".into(), "true".into()), ("c".into(), "0.5".into())]
        );
    }

    #[test]
    fn toml_errors_name_the_line_and_the_key() {
        let error = from_toml("t.toml", "a = 1\nb =\n").unwrap_err().to_string();
        assert!(error.starts_with("t.toml: line 2: "), "{error}");
        assert!(!error.contains('\n'), "{error}");
        let error = from_toml("t.toml", "a.b = 2020-01-01").unwrap_err().to_string();
        assert!(error.starts_with("t.toml: a.b holds a date; expected"), "{error}");
        assert!(from_toml("t.toml", "a = [[1]]").is_err());
        assert!(from_toml("t.toml", "a = [{b = 1}]").is_err());
    }

    #[test]
    fn variables_are_names_in_capitals_with_underscores() {
        let given = [
            ("HEADWATER_LOG_DIRS", "/a"),
            ("HEADWATER_CONFIG", "x"),
            ("HEADWATER_LOG_LEVEL", "debug"),
            ("HEADWATER_LISTENER_NAME_A__B___C_SSL_KEY", "k"),
            ("PATH", "/bin"),
            ("HEADWATER_SERVICE_HOST", "10.0.0.1"),
            ("HEADWATER_SERVICE_PORT_KAFKA", "9092"),
            ("HEADWATER_PORT", "tcp://10.0.0.1:9092"),
            ("HEADWATER_BROKER_PORT_9092_TCP_ADDR", "10.0.0.1"),
        ];
        let variables = given.map(|(k, v)| (k.to_owned(), v.to_owned()));
        assert_eq!(
            pairs(from_environment(variables)),
            [
                ("listener.name.a_b-c.ssl.key".to_owned(), "k".to_owned()),
                ("log.dirs".to_owned(), "/a".to_owned())
            ]
        );
    }

    #[test]
    fn assignments_split_at_the_first_equals() {
        let ok = |text| from_assignment(text).map(|s| (s.name, s.value)).unwrap();
        assert_eq!(ok("a=b"), ("a".into(), "b".into()));
        assert_eq!(ok("a=b=c"), ("a".into(), "b=c".into()));
        assert_eq!(ok("a="), ("a".into(), "".into()));
        for bad in ["a", "", "=b", " =b"] {
            assert!(from_assignment(bad).is_err(), "{bad:?}");
        }
    }
}
