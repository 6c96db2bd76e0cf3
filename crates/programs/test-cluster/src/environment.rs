//! The credentials of a secured cluster, and the variables in which a command finds the cluster.

use crate::cleanup::Directory;
use crate::options::Options;
use crate::services::{Service, Settings};
use headwater_broker::internal::testing::TestResult;
use headwater_broker::testing::TestSecurity;
use std::fs;

pub(crate) const SOCKET_VARIABLE: &str = "TEST_CLUSTER_SOCKET";
const PROPERTIES_VARIABLE: &str = "TEST_CLUSTER_PROPERTIES";

const USER: &str = "test";
const PASSWORD: &str = "test-secret";

/// Each client property, and the variables that public test suites, Spring Boot and `headwater` read it from.
const VARIABLES: [(&str, &[&str]); 6] = [
    (
        "bootstrap.servers",
        &[
            "KAFKA_BOOTSTRAP_SERVERS",
            "KAFKA_BROKERS",
            "TEST_KAFKA_BROKER",
            "SPRING_KAFKA_BOOTSTRAP_SERVERS",
            "HEADWATER_BOOTSTRAP_SERVER",
        ],
    ),
    ("security.protocol", &["KAFKA_SECURITY_PROTOCOL"]),
    ("sasl.mechanism", &["KAFKA_SASL_MECHANISM"]),
    ("sasl.username", &["KAFKA_SASL_USERNAME"]),
    ("sasl.password", &["KAFKA_SASL_PASSWORD"]),
    ("ssl.ca.location", &["KAFKA_SSL_CA_LOCATION"]),
];

/// The security that `--sasl` and `--tls` ask for.
pub(crate) fn security(options: &Options) -> TestSecurity {
    let security = if options.tls { TestSecurity::new().tls() } else { TestSecurity::new() };
    if options.sasl { security.user(USER, PASSWORD) } else { security }
}

/// A client's settings, under librdkafka's names. It writes the authority's certificate to a file.
pub(crate) fn client_properties(
    security: &TestSecurity,
    bootstrap: &str,
    directory: &Directory,
) -> TestResult<Settings> {
    let mut properties = Settings::from_iter(security.client_properties(USER));
    properties.insert("bootstrap.servers".to_owned(), bootstrap.to_owned());
    if let Some(certificate) = properties.remove("ssl.ca.pem") {
        let path = directory.path.join("ca.pem");
        fs::write(&path, certificate)?;
        properties.insert("ssl.ca.location".to_owned(), path.to_string_lossy().into_owned());
    }
    Ok(properties)
}

/// The command's variables. It writes the file that one of them names.
pub(crate) fn variables(
    options: &Options,
    properties: &Settings,
    services: &[Service],
    directory: &Directory,
) -> TestResult<Settings> {
    let file = directory.path.join("client.properties");
    fs::write(&file, java_properties(properties))?;
    let (file, socket) = (file.to_string_lossy(), directory.socket.to_string_lossy());
    let mut variables = vec![(PROPERTIES_VARIABLE, &*file), (SOCKET_VARIABLE, &*socket)];
    for (property, names) in VARIABLES {
        let Some(value) = properties.get(property) else { continue };
        let more = options.bootstrap_env.iter().filter(|_| property == "bootstrap.servers");
        let names = names.iter().copied().chain(more.map(String::as_str));
        variables.extend(names.map(|name| (name, value.as_str())));
    }
    for service in services {
        variables.extend(service.kind.variables().map(|name| (name, service.url.as_str())));
    }
    Ok(variables.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
}

/// The same settings as a file for Apache Kafka's clients and tools.
fn java_properties(properties: &Settings) -> String {
    let line = |(name, value): (&String, &String)| match name.as_str() {
        "ssl.ca.location" => {
            format!("ssl.truststore.type=PEM\nssl.truststore.location={}\n", escape(value))
        }
        "sasl.username" => format!(
            "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
             username=\"{USER}\" password=\"{PASSWORD}\";\n"
        ),
        "sasl.password" => String::new(),
        _ => format!("{name}={value}\n"),
    };
    properties.iter().map(line).collect()
}

/// Java reads a properties file as Latin-1, so a path's other characters need escapes.
fn escape(value: &str) -> String {
    let escape = |unit| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii_graphic() && byte != b'\\' => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    value.encode_utf16().map(escape).collect()
}
