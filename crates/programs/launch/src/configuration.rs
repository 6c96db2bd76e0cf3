//! From the command line, the environment and a file to a checked configuration.

use crate::arguments::{BrokerArguments, ForeignEnvironment};
use crate::services::Reader;
use crate::{folders, zookeeper};
use headwater_metadata::config::{ServerConfig, ServerConfigBuilder, ServerConfigError, Warning};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::Path;

/// Where Apache Kafka's container images look for a file.
const KAFKA_IMAGE_FILE: &str = "/mnt/shared/config/server.properties";

/// How variables begin that can be settings: always, then those that count with `--env kafka` alone.
const PREFIXES: [&str; 3] = ["HEADWATER_", "KAFKA_", "CLUSTER_ID"];

/// Variables with such a name that hold a path. A path need not be UTF-8.
const PATHS: [&str; 2] = ["HEADWATER_CONFIG", "HEADWATER_PROFILES"];

type Settings = BTreeMap<String, String>;

/// A checked configuration.
#[derive(Debug)]
pub struct Loaded {
    /// The settings of the broker.
    pub server: ServerConfig,
    /// Warnings about stores and login modules. A start logs them itself.
    pub security_warnings: Vec<String>,
    /// The settings of the platform's services, with the values of config providers. A broker alone gets none.
    pub services: Settings,
}

/// Reads and checks everything, logs the warnings about settings, and records those that take no effect.
///
/// # Errors
/// All that is wrong, and where, for the user: a line each.
pub fn load(arguments: &BrokerArguments, reader: Reader) -> Result<Loaded, String> {
    let builder = gather(arguments)?.strict(arguments.strict);
    let names = reader.of_services(&builder.names());
    let mut ineffective = builder.repeats();
    let mut own = builder.clone().file_settings();
    own.retain(|name, _| !names.contains(name));
    ineffective.extend(headwater_settings::commented(&own).iter().map(ToString::to_string));
    ineffective.iter().for_each(|text| tracing::warn!("{text}"));
    let mut server = builder.unchecked(names.clone()).build_or_errors().map_err(|faults| {
        let lines: Vec<String> = faults.all().map(ToString::to_string).collect();
        lines.join("\n")
    })?;
    let with_value = |name: String| server.setting(&name).map(|value| (name, value));
    let mut services: Settings = names.into_iter().filter_map(with_value).collect();
    arguments.add_scram.iter().try_for_each(|user| server.add_scram(user))?;
    let alone = zookeeper::check(&server, folders::has_metadata(&server))?;
    for warning in summarize(&server.warnings).into_iter().chain(alone) {
        tracing::warn!("{warning}");
    }
    let unknown = server.warnings.iter().filter(|warning| warning.is_ineffective());
    ineffective.extend(unknown.map(ToString::to_string));
    headwater_settings::record_ineffective("broker", ineffective);
    for doubt in &server.doubts {
        tracing::warn!("{doubt}");
    }
    // A bad store or login module is a fault of the configuration.
    let security_warnings = headwater_broker::internal::check_security(&server)?;
    if reader == Reader::Broker && !services.is_empty() {
        let names: Vec<String> = std::mem::take(&mut services).into_keys().collect();
        tracing::warn!("without effect, because no service runs here: {}", names.join(", "));
    }
    Ok(Loaded { server, security_warnings, services })
}

/// All sources of settings.
fn gather(arguments: &BrokerArguments) -> Result<ServerConfigBuilder, String> {
    let told = |error: ServerConfigError| error.to_string();
    let is_kafkas = arguments.env == Some(ForeignEnvironment::Kafka);
    let prefixes = if is_kafkas { &PREFIXES[..] } else { &PREFIXES[..1] };
    let variables = environment(std::env::vars_os(), prefixes)?;
    let mut builder =
        ServerConfig::builder().files(|path| fs::read(path)).environment(variables.clone());
    let mut config = arguments.config.as_deref();
    if is_kafkas {
        builder = builder.kafka_environment(variables);
        config = config.or(Some(Path::new(KAFKA_IMAGE_FILE)).filter(|file| may_exist(file)));
    }
    if let Some(path) = config {
        builder = builder.file(&path.display().to_string(), read(path)?).map_err(told)?;
    }
    for default in &arguments.default {
        let (name, value) = default.split_once('=').ok_or_else(|| {
            format!("--default {default}: expected KEY=VALUE, e.g. --default log.dirs=/data")
        })?;
        builder = builder.preset(name.trim(), value);
    }
    for assignment in &arguments.set {
        builder = builder.assignment(assignment).map_err(told)?;
    }
    if is_kafkas {
        builder = headwater_broker::use_kafka_volume(builder).map_err(told)?;
    }
    Ok(builder)
}

/// Whether a file is there, or cannot be reached: reading it then tells why. A broker that took the latter
/// for absent would start without the user's settings.
fn may_exist(file: &Path) -> bool {
    !matches!(file.try_exists(), Ok(false))
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    if path.as_os_str().is_empty() {
        return Err(
            "--config or HEADWATER_CONFIG is empty: name a file, or leave it out".to_owned()
        );
    }
    let shown = path.display();
    fs::read(path)
        .map_err(|error| format!("the configuration file {shown} cannot be read: {error}"))
}

/// The variables that can be settings.
///
/// # Errors
/// One that begins like a setting is not UTF-8. A broker that passed it over could start an empty cluster in
/// its default folder.
fn environment(
    variables: impl Iterator<Item = (OsString, OsString)>,
    prefixes: &[&str],
) -> Result<Vec<(String, String)>, String> {
    let is_setting = |name: &OsString| {
        let begins = |prefix: &&str| name.as_encoded_bytes().starts_with(prefix.as_bytes());
        prefixes.iter().any(begins) && !PATHS.iter().any(|path| name == path)
    };
    let mut settings = Vec::new();
    for (name, value) in variables {
        match (name.to_str(), value.to_str()) {
            (Some(name), Some(value)) => settings.push((name.to_owned(), value.to_owned())),
            _ if is_setting(&name) => {
                let name = name.to_string_lossy();
                return Err(format!(
                    "the environment variable {name} is not UTF-8: write it in UTF-8, or remove it"
                ));
            }
            _ => {}
        }
    }
    Ok(settings)
}

/// The warnings as few lines: what has no effect is named once for all.
fn summarize(warnings: &[Warning]) -> Vec<String> {
    let mut lines = Vec::new();
    let mut no_effect = Vec::new();
    let mut not_yet = Vec::new();
    for warning in warnings {
        match warning {
            Warning::Inapplicable { name, .. } => no_effect.push(name.as_str()),
            Warning::NotYet { name, .. } => not_yet.push(name.as_str()),
            Warning::Unknown { .. }
            | Warning::Removed { .. }
            | Warning::ControllerListener { .. } => lines.push(warning.to_string()),
        }
    }
    if !no_effect.is_empty() {
        lines.push(format!("without effect in Headwater: {}", no_effect.join(", ")));
    }
    if !not_yet.is_empty() {
        lines.push(format!("not implemented yet, so ignored: {}", not_yet.join(", ")));
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_without_effect_are_gathered() {
        let text = "num.io.threads=1\nnum.network.threads=1\ntelemetry.max.bytes=1\nlog.dris=x";
        let config = ServerConfig::builder().properties("f", text).unwrap().build().unwrap();
        assert_eq!(
            summarize(&config.warnings),
            [
                "f:4: unknown configuration key log.dris; did you mean log.dirs?",
                "without effect in Headwater: num.io.threads, num.network.threads",
                "not implemented yet, so ignored: telemetry.max.bytes",
            ]
        );
        assert!(summarize(&[]).is_empty());
    }

    #[test]
    fn only_repeats_and_names_that_should_have_an_effect_are_ineffective() {
        let text = "num.partitions=1\nnum.io.threads=1\nzookeeper.session.timeout.ms=1\nnum.partitions=2\n\
                    confluent.support.metrics.enable=false\nretention.ms=-1\nport=9093\nnode.id=1";
        let variables = [("HEADWATER_NODE_ID", "2"), ("HEADWATER_OF_A_SCRIPT", "a")];
        let mut builder = ServerConfig::builder().properties("f", text).unwrap();
        builder = builder.environment(variables.map(|(name, it)| (name.into(), it.into())));
        for assignment in ["node.id=3", "broker.rack=a", "broker.rack=b"] {
            builder = builder.assignment(assignment).unwrap();
        }
        let repeats = builder.repeats();
        assert_eq!(
            Vec::from_iter(repeats.iter().filter_map(|it| it.split(';').next())),
            [
                "f: num.partitions has two values, in lines 1 and 4",
                "--set: broker.rack has two values"
            ]
        );
        let mut warnings = builder.build().unwrap().warnings;
        warnings.retain(Warning::is_ineffective);
        let texts = summarize(&warnings).join("\n");
        assert!(warnings.len() == 2 && texts.contains("f:6") && texts.contains("f:7"), "{texts}");
        let toml = ServerConfig::builder().toml("t", "'a.b' = 1\n[a]\nb = 2").unwrap();
        assert_eq!(toml.repeats().len(), 1);
    }

    #[cfg(unix)]
    #[test]
    fn a_setting_that_is_not_utf_8_is_refused_and_other_variables_are_passed_over() {
        use std::os::unix::ffi::OsStringExt;
        let read = |name: &[u8], value: &[u8], prefixes| {
            let text = |bytes: &[u8]| OsString::from_vec(bytes.to_vec());
            environment([(text(name), text(value))].into_iter(), prefixes)
        };
        let ours = &PREFIXES[..1];
        let given = read(b"HEADWATER_LOG_DIRS", "/dönd".as_bytes(), ours).unwrap();
        assert_eq!(given, [("HEADWATER_LOG_DIRS".to_owned(), "/dönd".to_owned())]);
        let error = read(b"HEADWATER_LOG_DIRS", b"/d\xf6nd", ours).unwrap_err();
        assert!(error.contains("HEADWATER_LOG_DIRS is not UTF-8"), "{error}");
        assert!(read(b"HEADWATER_LOG_DIRS\xf6", b"/d", ours).is_err());
        for other in [&b"HEADWATER_CONFIG"[..], b"KAFKA_LOG_DIRS", b"CLUSTER_ID", b"HOME"] {
            assert_eq!(read(other, b"/d\xf6nd", ours), Ok(Vec::new()));
        }
        assert!(read(b"KAFKA_LOG_DIRS", b"/d\xf6nd", &PREFIXES).is_err());
        assert!(read(b"CLUSTER_ID", b"\xf6", &PREFIXES).is_err());
    }

    #[test]
    fn the_addresses_of_the_services_are_no_settings() {
        let names = ["HEADWATER_CONNECT", "HEADWATER_REGISTRY", "HEADWATER_SQL"];
        let variables = names.map(|name| (name.to_owned(), "x".to_owned()));
        let config = ServerConfig::builder().environment(variables).strict(true).build().unwrap();
        assert!(config.warnings.is_empty());
    }

    #[test]
    fn a_secured_and_strict_node_hands_the_services_their_settings() {
        let folder = tempfile::tempdir().unwrap();
        let place = folder.path().display();
        fs::write(folder.path().join("secret"), "hunter2\n").unwrap();
        let text = format!(
            "listeners=SASL_PLAINTEXT://127.0.0.1:0\nsasl.enabled.mechanisms=SCRAM-SHA-512\n\
             config.providers=dir\n\
             config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider\n\
             services.ssl.client.authentication=REQUIRED\nsql.ssl.key.password=${{dir:{place}:secret}}"
        );
        let config = Some(folder.path().join("node.properties"));
        fs::write(config.as_ref().unwrap(), text).unwrap();
        let (set, default, add_scram) = Default::default();
        let mut arguments =
            BrokerArguments { config, set, default, env: None, add_scram, strict: true };
        let services = load(&arguments, Reader::Platform).unwrap().services;
        assert_eq!(
            Vec::from_iter(services.iter().map(|(name, value)| format!("{name}={value}"))),
            ["services.ssl.client.authentication=REQUIRED", "sql.ssl.key.password=hunter2"]
        );
        assert!(load(&arguments, Reader::Broker).unwrap().server.warnings.is_empty());

        arguments.set.push("log.dris=x".to_owned());
        let unknown = "--set: unknown configuration key log.dris; did you mean log.dirs?";
        assert_eq!(load(&arguments, Reader::Platform).unwrap_err(), unknown);
        arguments.set.push("num.partitions=many".to_owned());
        let both = load(&arguments, Reader::Platform).unwrap_err();
        assert!(both.lines().count() == 2 && both.contains(unknown), "{both}");
    }

    #[test]
    fn a_toml_table_may_hold_a_services_setting_for_client_certificates() {
        let folder = tempfile::tempdir().unwrap();
        let config = Some(folder.path().join("node.toml"));
        let write = |table: &str| {
            let secured = "listeners = 'SASL_PLAINTEXT://127.0.0.1:0'\nsasl.enabled.mechanisms = 'SCRAM-SHA-512'";
            fs::write(
                folder.path().join("node.toml"),
                format!("{secured}\n[{table}]\nauth = 'required'"),
            )
            .unwrap();
        };
        let (set, default, add_scram) = Default::default();
        let arguments =
            BrokerArguments { config, set, default, env: None, add_scram, strict: false };
        write("sql.ssl.client");
        assert_eq!(
            load(&arguments, Reader::Platform).unwrap().services["sql.ssl.client.auth"],
            "required"
        );
        write("slq.ssl.client");
        assert!(load(&arguments, Reader::Platform).unwrap_err().contains("no certificate"));
    }

    #[test]
    fn a_file_that_cannot_be_reached_does_not_count_as_absent() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("server.properties");
        assert!(!may_exist(&file));
        fs::write(&file, "").unwrap();
        assert!(may_exist(&file));
        // Permissions do not keep root out; a file in the place of a folder does.
        let unreachable = file.join("server.properties");
        assert!(may_exist(&unreachable));
        assert!(read(&unreachable).unwrap_err().contains("cannot be read"));
    }

    #[test]
    fn a_file_may_be_in_utf_16_and_only_properties_in_latin_1() {
        let folder = tempfile::tempdir().unwrap();
        let settings = |name: &str, bytes: &[u8]| {
            let file = folder.path().join(name);
            fs::write(&file, bytes).unwrap();
            let builder = ServerConfig::builder().file(name, read(&file).unwrap());
            builder.map(|it| it.file_settings()).map_err(|error| error.to_string())
        };
        let utf_16 = "\u{feff}broker.rack=München".encode_utf16().flat_map(u16::to_le_bytes);
        for bytes in [b"broker.rack=M\xfcnchen\n".to_vec(), utf_16.collect()] {
            assert_eq!(settings("a.properties", &bytes).unwrap()["broker.rack"], "München");
        }
        let error = settings("a.toml", b"\nbroker.rack='M\xfcnchen'").unwrap_err();
        assert!(error.contains("a.toml: line 2 is not UTF-8: save the file as UTF-8"), "{error}");
        let error = settings("a.properties", b"a\0=\0b\0").unwrap_err();
        assert!(error.contains("a.properties: line 1 is not UTF-8"), "{error}");
        let missing = read(&folder.path().join("none")).unwrap_err();
        assert!(missing.contains("cannot be read"), "{missing}");
    }
}
