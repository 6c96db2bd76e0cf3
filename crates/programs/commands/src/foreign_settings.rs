//! Addresses and logins under the names of rpk and of frameworks.
//!
//! Other unknown settings are ignored with a warning. In `-X` these must not be, because the command would then run on
//! another cluster or as another user. A file may keep them, because it also serves an application.
//! No message shows a value, which may be a password.

use crate::client_settings::Pairs;
use crate::exit::Failure;
use crate::options::Given;
use headwater_client::Security;
use headwater_registry_client::RegistryClient;

const BOOTSTRAP: &str = "bootstrap.servers";
/// librdkafka's name.
const BROKER_LIST: &str = "metadata.broker.list";
/// rpk's names.
const BROKERS: &str = "brokers";
const REGISTRY_HOSTS: &str = "registry.hosts";

/// rpk's settings for security, and their replacements. They are not translated, because rpk derives the protocol from
/// them, and a derived protocol could turn off the TLS of a profile.
const OF_SECURITY: &[(&[&str], &str)] = &[
    (
        &["user", "username", "pass", "password"],
        "-X sasl.username=USER -X sasl.password=PASSWORD -X sasl.mechanism=SCRAM-SHA-256 \
         -X security.protocol=SASL_SSL",
    ),
    (&["tls.enabled"], "-X security.protocol=SSL, or SASL_SSL with a login"),
    (&["tls.ca"], "-X ssl.ca.location=FILE -X security.protocol=SSL"),
    (&["tls.cert", "tls.key"], "-X ssl.certificate.location=FILE -X ssl.key.location=FILE"),
    (
        &["tls.insecure_skip_verify"],
        "-X ssl.ca.location=FILE, because certificates are always checked",
    ),
    (&["registry.tls.enabled"], "--registry https://HOST:PORT"),
    (
        &["registry.tls.ca", "registry.tls.insecure_skip_verify"],
        "-X schema.registry.ssl.ca.location=FILE",
    ),
    (
        &["registry.tls.cert", "registry.tls.key"],
        "-X schema.registry.ssl.certificate.location=FILE -X schema.registry.ssl.key.location=FILE",
    ),
];

/// The endings of names for a cluster's address, without separators.
const ADDRESS_ENDINGS: [&str; 7] = [
    "broker",
    "brokers",
    "brokerlist",
    "bootstrap",
    "bootstrapserver",
    "bootstrapservers",
    "seeds",
];
/// Further whole names. As endings they belong to an application, as in `application.server` or `db.host`.
const ADDRESS_NAMES: [&str; 9] = [
    "host",
    "hosts",
    "adminhosts",
    "server",
    "servers",
    "address",
    "addresses",
    "cluster",
    "profile",
];

/// Whether a setting of `-X` concerns the whole command, and not only its producer. A producer's `bootstrap.servers`
/// becomes [`Given::producer_address`].
pub fn is_for_all_clients(name: &str) -> bool {
    [BROKER_LIST, BROKERS, REGISTRY_HOSTS].contains(&name)
        || Security::reads(name)
        || RegistryClient::reads(name)
        || replacement(name).is_some()
}

/// Whether a producer must leave a setting of `-X` to the global options, which have renamed it.
pub fn is_renamed(name: &str) -> bool {
    [BROKER_LIST, BROKERS, REGISTRY_HOSTS].contains(&name)
}

fn replacement(name: &str) -> Option<&'static str> {
    let is_it = |known: &&str| known.eq_ignore_ascii_case(name);
    OF_SECURITY.iter().find(|(names, _)| names.iter().any(is_it)).map(|(_, ours)| *ours)
}

/// Gives the addresses in `-X` our names. `brokers` becomes `--bootstrap-server`.
///
/// # Errors
/// Two options name different brokers, or a setting is one of rpk's for security.
pub fn translated(mut given: Given) -> Result<Given, Failure> {
    let mut brokers = None;
    for (name, value) in std::mem::take(&mut given.settings.0) {
        if let Some(ours) = replacement(&name) {
            let is_off = value.trim().eq_ignore_ascii_case("false");
            let remedy = match name.to_ascii_lowercase().as_str() {
                "tls.enabled" if is_off => {
                    "write -X security.protocol=PLAINTEXT, or SASL_PLAINTEXT with a login"
                        .to_owned()
                }
                "registry.tls.enabled" if is_off => "write --registry http://HOST:PORT".to_owned(),
                name if is_off && name.ends_with("skip_verify") => {
                    "leave it out, because certificates are always checked".to_owned()
                }
                _ => format!("write {ours}"),
            };
            return Err(Failure::usage(format!("there is no setting {name}")).with_remedy(remedy));
        }
        match name.as_str() {
            BROKERS => brokers = Some(value),
            // Under its own name it would lose against the `bootstrap.servers` of a file.
            BROKER_LIST => given.settings.0.push((BOOTSTRAP.to_owned(), value)),
            REGISTRY_HOSTS => given.settings.0.push((crate::registry::URL.to_owned(), value)),
            _ => given.settings.0.push((name, value)),
        }
    }
    let Some(brokers) = brokers else { return Ok(given) };
    let others =
        [given.bootstrap_server.take(), given.settings.bootstrap(), given.producer_address.take()];
    if others.into_iter().flatten().any(|other| other != brokers) {
        let text = "-X brokers and another option name different brokers";
        return Err(Failure::usage(text).with_remedy("name the cluster once"));
    }
    Ok(Given { bootstrap_server: Some(brokers), is_rpk_address: true, ..given })
}

/// Refuses a setting of `-X` that seems to name other brokers than `address`, which the user has not chosen for this command.
///
/// # Errors
/// There is such a setting.
pub fn check_addresses(settings: &Pairs, address: &str) -> Result<(), Failure> {
    let found = settings.0.iter().find(|(name, value)| {
        let letters = name.to_ascii_lowercase().replace(['.', '_', '-'], "");
        let is_address = ADDRESS_NAMES.contains(&letters.as_str())
            || ADDRESS_ENDINGS.iter().any(|ending| letters.ends_with(ending));
        is_address
            && ![BOOTSTRAP, BROKER_LIST].contains(&name.as_str())
            && !Security::reads(name)
            && !RegistryClient::reads(name)
            && !["", address].contains(&value.trim())
    });
    let Some((name, _)) = found else { return Ok(()) };
    let text =
        format!("the setting {name} selects no cluster, so the command would go to {address}");
    Err(Failure::usage(text).with_remedy("name the brokers with -b HOST:PORT"))
}
