//! The embedded node, as its services see it: its listeners, its identity, and their settings in its file.
//!
//! Nothing here has `Debug`, because the settings hold passwords.

pub(crate) use headwater_settings::below;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

pub(crate) type Settings = BTreeMap<String, String>;

/// `HOST:PORT`. The first start of the broker sets it, and a restart keeps the port.
pub(crate) type Address = Arc<OnceLock<String>>;

/// The prefix of the HTTP settings for all services.
pub(crate) const SHARED: &str = "services.";

pub(crate) const PROTOCOL: &str = "security.protocol";
pub(crate) const MECHANISMS: &str = "sasl.enabled.mechanisms";
pub(crate) const SUBJECT_CLAIM: &str = "sasl.oauthbearer.sub.claim.name";
pub(crate) const CLIENT_AUTH: &str = "ssl.client.auth";
pub(crate) const MAPPING_RULES: &str = "ssl.principal.mapping.rules";
pub(crate) const HOST_CHECK: &str = "ssl.endpoint.identification.algorithm";

/// The settings of a key store. They count only together.
pub(crate) const KEY: &[&str] = &[
    "ssl.keystore.location",
    "ssl.keystore.key",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.key.password",
];
/// The same for a trust store. A client also takes librdkafka's names.
pub(crate) const TRUST: &[&str] = &[
    "ssl.truststore.location",
    "ssl.truststore.certificates",
    "ssl.truststore.password",
    "ssl.truststore.type",
    "ssl.ca.location",
    "ssl.ca.pem",
];
/// The other settings of TLS that clients and servers share.
pub(crate) const TUNING: &[&str] = &["ssl.enabled.protocols", "ssl.cipher.suites", HOST_CHECK];
/// The rules for a renewed certificate.
pub(crate) const RENEWAL: &[&str] = &["ssl.allow.dn.changes", "ssl.allow.san.changes"];

pub(crate) struct Node {
    /// `None` if the brokers run elsewhere.
    pub id: Option<i32>,
    /// The inter-broker listener comes first. A node that is only a controller has none.
    pub listeners: Vec<Listener>,
    pub controller_listeners: Vec<Listener>,
    /// An error tells the user how to give the node a login.
    pub identity: Result<Identity, String>,
    /// `services.*` and the settings with a service's name in front.
    pub for_services: Settings,
    /// `--strict`: no setting is meant for another program.
    pub is_strict: bool,
    pub checks_acls: bool,
    /// Its settings name no other node.
    pub is_alone: bool,
    pub log_dirs: Vec<PathBuf>,
    /// The directories and the URL that hold the broker's data, each after the name of its setting.
    pub storage: Vec<(&'static str, String)>,
}

pub(crate) struct Listener {
    pub name: String,
    /// The advertised host. A certificate has it, and seldom the bound address.
    pub host: String,
    pub address: Address,
    /// Its protocol, and its settings for TLS and SASL if it uses them.
    pub settings: Settings,
}

/// The way in which the node connects to other brokers.
#[derive(Clone)]
pub(crate) struct Identity {
    /// The settings of a Kafka client.
    pub client: Settings,
    /// `USER:PASSWORD`, if the node logs in with PLAIN or SCRAM.
    pub password: Option<String>,
}

impl Node {
    /// The settings with this prefix, without it.
    pub fn settings_of(&self, prefix: &str) -> Settings {
        below(&self.for_services, prefix)
    }

    /// `services.host`.
    pub fn services_host(&self) -> Option<&str> {
        let host = self.for_services.get("services.host")?;
        Some(host.trim_matches(['[', ']'])).filter(|host| !host.is_empty())
    }

    /// The listener whose stores the services use for HTTPS.
    pub fn tls_listener(&self) -> Option<&Listener> {
        self.listeners.iter().find(|listener| listener.protocol().ends_with("SSL"))
    }

    /// The listener that checks the passwords and tokens of the services' callers. One that also demands a certificate
    /// is left out, because a password alone would then open more here than there.
    pub fn login_listener(&self) -> Option<&Listener> {
        let mut clients_first = self.listeners.iter().skip(1).chain(self.listeners.first());
        clients_first
            .find(|it| it.uses_sasl() && !it.client_auth().eq_ignore_ascii_case("required"))
    }

    /// A listener that takes a certificate of the services' trust store as a login.
    pub fn certificate_listener(&self) -> Option<&Listener> {
        let trust = only(&self.tls_listener()?.settings, TRUST);
        let has_store = trust.contains_key("ssl.truststore.location")
            || trust.contains_key("ssl.truststore.certificates");
        let mut all = self.listeners.iter().chain(&self.controller_listeners);
        all.find(|it| has_store && it.takes_certificates() && only(&it.settings, TRUST) == trust)
    }
}

impl Listener {
    pub fn protocol(&self) -> &str {
        self.get(PROTOCOL)
    }

    pub fn uses_sasl(&self) -> bool {
        self.protocol().starts_with("SASL")
    }

    pub fn takes_passwords(&self) -> bool {
        ["PLAIN", "SCRAM"].iter().any(|name| self.get(MECHANISMS).contains(name))
    }

    /// Whether a certificate gives a client its principal.
    pub fn takes_certificates(&self) -> bool {
        let asks = |word: &&str| self.client_auth().eq_ignore_ascii_case(word);
        self.protocol() == "SSL" && ["required", "requested"].iter().any(asks)
    }

    fn client_auth(&self) -> &str {
        self.get(CLIENT_AUTH)
    }

    /// A missing setting is empty.
    pub fn get(&self, name: &str) -> &str {
        self.settings.get(name).map_or("", String::as_str)
    }
}

/// The settings with these names.
pub(crate) fn only(settings: &Settings, names: &[&str]) -> Settings {
    let mut chosen = settings.clone();
    chosen.retain(|name, _| names.contains(&name.as_str()));
    chosen
}

/// `HOST:PORT`, with brackets around an IPv6 address.
pub(crate) fn authority(host: &str, port: impl std::fmt::Display) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}
