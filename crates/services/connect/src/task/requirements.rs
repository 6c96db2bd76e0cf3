//! Finds the permissions that a connector's config needs. It has no I/O.
//!
//! A connector's table does not mark the settings that name files, so their names decide.

use super::guard::Requirement;
use super::{Environment, clients};
use crate::connector_config::{CLASS, ConnectorConfig, DEAD_TOPIC, NAME, TOPICS};
use crate::plugins::{Plugin, Plugins};
use headwater_client::Security;
use headwater_connector::Properties;
use headwater_security::jaas;
use percent_encoding::percent_decode_str;

/// The endings, in lower case, of settings and URL options that name a file.
const FILE_ENDINGS: [&str; 9] = [
    "file",
    "filename",
    "keystore",
    "keystoreurl",
    "location",
    "sslcert",
    "sslkey",
    "sslrootcert",
    "truststore",
];

/// These overrides give a client the connector's own login.
const OWN_LOGIN: [&str; 3] = ["sasl.jaas.config", "sasl.password", "sasl.username"];

/// A connector may repeat the worker's value of these settings, because they hold no secret.
const REPEATABLE: [&str; 3] = ["bootstrap.servers", "sasl.mechanism", "security.protocol"];

/// Without this setting, a connector for AWS logs in with the worker's credentials.
const AWS_KEY: &str = "aws.access.key.id";

/// The requirement of a config that uses the worker's secrets or files. Check it before the config is read, because
/// reading resolves references and opens key stores.
pub(super) fn before_reading(
    worker: &Environment,
    plugins: &Plugins,
    given: &Properties,
) -> Option<Requirement> {
    of_settings(worker, given).or_else(|| {
        let plugin = plugins.find(given.get(CLASS.name)?).ok()?;
        let key = plugin.connector().settings().iter().find(|it| it.name == AWS_KEY)?;
        let has_key = given.iter().any(|(name, it)| key.has_name(name) && !it.trim().is_empty());
        let reason = format!("without {AWS_KEY} the connector uses the worker's credentials");
        (!has_key).then_some(Requirement::Worker(reason))
    })
}

/// The same for some settings alone.
pub(super) fn of_settings(worker: &Environment, given: &Properties) -> Option<Requirement> {
    given.iter().find_map(|(name, value)| {
        let reason = if worker.providers.has_reference(value) {
            "refers to a config provider"
        } else if names_file(name, value) || url_names_file(value) {
            "names a file of the worker"
        } else if jaas_sets_tls(name, value) {
            "has a TLS option, which can name a file of the worker"
        } else if changes_connection(&worker.properties, name, value) {
            "changes the address or the security of the worker's client"
        } else {
            return None;
        };
        Some(Requirement::Worker(format!("{name} {reason}")))
    })
}

/// The topics and the group that the config names. A running task finds the others.
pub(super) fn of_config(config: &ConnectorConfig) -> Vec<Requirement> {
    let (common, given) = (&config.common, config.common.given());
    let text = |name| given.get(name).map_or("", |it: &String| it.trim());
    let mut all = Vec::new();
    if let Plugin::Sink(_) = config.plugin {
        all.extend(common.list(TOPICS).into_iter().map(|it| Requirement::ReadTopic(it.into())));
        all.extend(common.get(DEAD_TOPIC).map(|it| Requirement::WriteTopic(it.into())));
        all.extend(other_group(config).map(Requirement::ReadGroup));
        return all;
    }
    // A transform may choose another topic.
    if text("transforms").is_empty() {
        let topic = crate::builtin::topic(config.plugin.connector(), &config.own);
        all.extend(topic.map(|it| Requirement::WriteTopic(it.into())));
    }
    let signals = text("signal.kafka.topic");
    if !signals.is_empty() && text("signal.enabled.channels").contains("kafka") {
        all.push(Requirement::ReadTopic(signals.into()));
    }
    all
}

/// A sink's group, unless it is the one that stands for the connector in the ACLs.
pub(super) fn other_group(config: &ConnectorConfig) -> Option<String> {
    let (group, name) = (config.clients.group_id()?, config.common.given().get(NAME.name)?);
    (group.strip_prefix("connect-") != Some(name.as_str())).then(|| group.to_owned())
}

fn names_file(name: &str, value: &str) -> bool {
    let name = name.trim().to_lowercase();
    match value.trim() {
        "" => false,
        // An option such as MySQL's `allowLoadLocalInfile` is off.
        "false" if name != "file" => false,
        "system" if name.ends_with("sslrootcert") => false,
        _ => FILE_ENDINGS.iter().any(|ending| name.ends_with(ending)),
    }
}

/// The URLs of JDBC and MongoDB take files as options, and MongoDB's host may be a Unix socket.
fn url_names_file(value: &str) -> bool {
    let url = percent_decode_str(value.trim()).decode_utf8_lossy().to_lowercase();
    let (address, query) = url.split_once('?').unwrap_or((&url, ""));
    let mut options = query.split(['?', '&', ';']).filter_map(|it| it.split_once('='));
    let is_socket = |host: &str| host.split(':').any(|it| it.ends_with(".sock"));
    (address.starts_with("mongodb") && url.split([',', '/', '?']).any(is_socket))
        || options.any(|(name, value)| names_file(name, value))
}

/// A client takes the stores for an OAuth server from the options of its JAAS line.
fn jaas_sets_tls(name: &str, value: &str) -> bool {
    let sets_tls = |it: &jaas::Module| it.options().any(|(name, _)| name.contains("ssl."));
    name.contains("sasl.jaas.config")
        && jaas::parse_line(value).is_ok_and(|all| all.iter().any(sets_tls))
}

/// Whether an override could send the worker's login elsewhere, or weaken its protection.
fn changes_connection(worker: &Properties, name: &str, value: &str) -> bool {
    let of_client = match name.strip_prefix("signal.consumer.") {
        Some(setting) => Some(("consumer", setting)),
        None if name == "signal.kafka.bootstrap.servers" => Some(("consumer", "bootstrap.servers")),
        None => name.split_once(".override."),
    };
    let Some((kind @ ("admin" | "consumer" | "producer"), setting)) = of_client else {
        return false;
    };
    let inherited = worker.get(&format!("{kind}.{setting}")).or(worker.get(setting));
    let is_repeated = REPEATABLE.contains(&setting) && inherited.is_some_and(|it| it == value);
    (Security::reads(setting) || clients::REDIRECTIONS.contains(&setting))
        && !OWN_LOGIN.contains(&setting)
        && !is_repeated
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::WorkerConfig;
    use crate::task::tests::properties;
    use headwater_connector::{
        Connector, Error, Setting, Settings, Source, SourceContext, async_trait,
    };

    struct Bucket;

    impl Connector for Bucket {
        fn classes(&self) -> &'static [&'static str] {
            &["Bucket"]
        }

        fn settings(&self) -> &'static [Setting] {
            const KEY: Setting = Setting::text(AWS_KEY, "").also(&["aws_access_key_id"]);
            &[KEY]
        }
    }

    #[async_trait]
    impl Source for Bucket {
        async fn run(&self, _: &Settings, _: &dyn SourceContext) -> Result<(), Error> {
            Ok(())
        }
    }

    #[test]
    fn only_the_workers_secrets_files_and_connections_need_the_cluster() {
        let worker = properties("bootstrap.servers=kafka:9092 security.protocol=PLAINTEXT");
        let worker = Environment::new(&WorkerConfig::from_properties(worker).unwrap()).unwrap();
        let mut plugins = Plugins::default();
        plugins.add_source(std::sync::Arc::new(Bucket));
        let restricted = "password=${env:A} url=a${b${file:/a:b}c file=false database.sslkey=k
            database.sslrootcert=ca database.ssl.keystore=k connection.serverSslCert=ca
            connection.trustCertificateKeyStoreUrl=file:ca elastic.https.ssl.keystore.location=k
            value.converter.schema.registry.ssl.key.location=k
            connection.url=jdbc:postgresql://db/shop?user=a&sslcert=c
            connection.url=jdbc:mariadb://db/shop?KEYSTORE=k
            connection.uri=mongodb://db/?tls=true;tlsCertificateKeyFile=k
            connection.uri=mongodb://%2Ftmp%2Fdb.sock
            producer.override.bootstrap.servers=other:9092 admin.override.metadata.broker.list=other:1
            consumer.override.ssl.endpoint.identification.algorithm= producer.override.sasl.mechanism=PLAIN
            signal.consumer.sasl.oauthbearer.token.endpoint.url=http://other
            signal.kafka.bootstrap.servers=other:9092 connector.class=Bucket";
        let free = "topic.format=${topic}-${timestamp} database.sslrootcert=system file=
            database.ssl.keystore.password=p hstore.handling.mode=map store.url=http://s3
            connection.url=jdbc:mysql://db/shop?sslMode=REQUIRED&allowLoadLocalInfile=false
            connection.uri=mongodb://db.socks.example/ producer.override.linger.ms=5
            producer.override.sasl.jaas.config=own consumer.override.security.protocol=PLAINTEXT
            signal.kafka.bootstrap.servers=kafka:9092 topic.override.ssl.collection=c";
        for (settings, expected) in [(restricted, true), (free, false)] {
            for setting in settings.split_whitespace() {
                let found = before_reading(&worker, &plugins, &properties(setting));
                assert_eq!(found.is_some(), expected, "{setting}");
            }
        }
        for (option, expected) in [("ssl.keystore.location=k", true), ("clientId=\"ssl.a\"", false)]
        {
            let line = format!("a.OAuthBearerLoginModule required {option};");
            let given = [("producer.override.sasl.jaas.config".to_owned(), line)].into();
            assert_eq!(of_settings(&worker, &given).is_some(), expected, "{option}");
        }
        let with_key = properties("connector.class=Bucket aws_access_key_id=a");
        assert_eq!(before_reading(&worker, &plugins, &with_key), None);
    }
}
