//! Finds and reads the JAAS file that is named in the JVM options, such as `KAFKA_OPTS`.

use super::external::ExternalSources;
use super::server::ServerConfig;
use headwater_security::jaas;
use std::collections::BTreeMap;

/// The environment variables that pass JVM options to Kafka, lowest precedence first.
const VARIABLES: [&str; 3] = ["JAVA_TOOL_OPTIONS", "EXTRA_ARGS", "KAFKA_OPTS"];

impl ServerConfig {
    /// A listener's login modules in the JAAS file: the section `LISTENER.KafkaServer`, else `KafkaServer`.
    pub fn jaas_modules(&self, listener: &str) -> &[jaas::Module] {
        self.jaas.of_listener(listener)
    }
}

/// Collects the Java system properties (`-DNAME=VALUE`) from the environment variables.
fn properties(external: &ExternalSources) -> BTreeMap<&str, &str> {
    let quotes = ['"', '\''];
    let options = VARIABLES.iter().filter_map(|name| external.variable(name));
    let pairs = options.flat_map(str::split_whitespace).filter_map(|option| {
        let (name, value) =
            option.trim_start_matches(quotes).strip_prefix("-D")?.split_once('=')?;
        Some((name, value.trim_matches(quotes)))
    });
    pairs.collect()
}

/// The path of the JAAS file. As in Java, it may be a `file:` URL, and may start with an extra `=`.
pub(super) fn configured_path(external: &ExternalSources) -> Option<String> {
    let path = properties(external).remove("java.security.auth.login.config")?;
    Some(path.trim_start_matches('=').trim_start_matches("file:").to_owned())
}

/// Reads the JAAS file. As in Java, `${NAME}` is replaced with the value of the option `-DNAME`. A listener rejects any
/// unresolved `${NAME}`.
pub(super) fn read(path: &str, external: &ExternalSources) -> Result<jaas::File, String> {
    let mut text =
        external.text(path).map_err(|why| format!("java.security.auth.login.config: {why}"))?;
    for (name, value) in properties(external) {
        text = text
            .replace(&format!("${{{name}}}"), &value.replace('\\', "\\\\").replace('"', "\\\""));
    }
    jaas::File::parse(&text).map_err(|error| format!("the JAAS file {path}: {error}"))
}
