//! TLS and SASL for test brokers, with the settings that their clients need.

use super::must;
use headwater_security::issue::{Authority, Issued};
use headwater_security::jaas::quote;
use std::collections::BTreeMap;
use std::time::SystemTime;

/// The SASL user name and certificate common name with which the brokers connect to each other.
const NODE: &str = "broker";
const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

/// Secures a [`TestBroker`](super::TestBroker) or a [`TestCluster`](super::TestCluster) with TLS, SASL/PLAIN or both.
///
/// ```
/// use headwater_broker::testing::{TestBroker, TestSecurity};
///
/// let security = TestSecurity::new().tls().user("alice", "secret");
/// let broker = TestBroker::start_with(security.settings());
/// for (name, value) in security.client_properties("alice") {
///     println!("{name}={value}");
/// }
/// ```
///
/// The brokers authenticate as the super user `User:broker`. A certificate for `alice` gives the principal
/// `User:alice`. The listener keeps its name `PLAINTEXT`.
#[derive(Default)]
#[must_use]
pub struct TestSecurity {
    authority: Option<Authority>,
    is_mutual: bool,
    passwords: BTreeMap<String, String>,
    settings: BTreeMap<String, String>,
}

impl TestSecurity {
    /// Creates settings with neither TLS nor SASL enabled.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds TLS, with a new certificate authority.
    ///
    /// # Panics
    /// The operating system's random number source fails.
    pub fn tls(mut self) -> Self {
        let authority =
            must("make an authority", Authority::new("Headwater test CA", SystemTime::now()));
        let own = issue(&authority, NODE);
        self.set("ssl.keystore.key", own.key());
        self.set("ssl.keystore.certificate.chain", own.certificate());
        self.set("ssl.truststore.certificates", authority.certificate());
        self.set("ssl.principal.mapping.rules", "RULE:^CN=(.*)$/$1/");
        self.set("listener.name.controller.ssl.client.auth", "required");
        self.authority = Some(authority);
        self.with_protocol()
    }

    /// Adds TLS, and demands a certificate from each client.
    ///
    /// # Panics
    /// The operating system's random number source fails.
    pub fn mutual_tls(mut self) -> Self {
        self.is_mutual = true;
        self.set("listener.name.plaintext.ssl.client.auth", "required");
        self.tls()
    }

    /// Adds a SASL/PLAIN user, and requires every client to authenticate.
    pub fn user(mut self, name: &str, password: &str) -> Self {
        self.passwords.insert(name.to_owned(), password.to_owned());
        let own = quote(
            self.passwords.entry(NODE.to_owned()).or_insert_with(|| "broker-secret".to_owned()),
        );
        let users = self.passwords.iter().map(|(name, password)| {
            format!(" {}={}", quote(&format!("user_{name}")), quote(password))
        });
        let line =
            format!("{PLAIN_MODULE} username={NODE} password={own}{};", users.collect::<String>());
        self.set("listener.name.plaintext.plain.sasl.jaas.config", &line);
        self.set("listener.name.controller.plain.sasl.jaas.config", &line);
        self.set("sasl.enabled.mechanisms", "PLAIN");
        self.set("sasl.mechanism.inter.broker.protocol", "PLAIN");
        self.set("sasl.mechanism.controller.protocol", "PLAIN");
        self.with_protocol()
    }

    /// The broker settings to pass to `start_with`. Use `chain` to add other settings.
    pub fn settings(&self) -> impl Iterator<Item = (&str, &str)> {
        self.settings.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Returns the settings of a client that connects as `user`, without `bootstrap.servers`. They use librdkafka's
    /// property names, which Headwater's clients also accept.
    ///
    /// # Panics
    /// If the brokers require SASL authentication and `user` was not added.
    #[track_caller]
    pub fn client_properties(&self, user: &str) -> Vec<(String, String)> {
        let mut properties = Vec::new();
        let mut set =
            |name: &str, value: &str| properties.push((name.to_owned(), value.to_owned()));
        set("security.protocol", self.protocol());
        if let Some(authority) = &self.authority {
            set("ssl.ca.pem", authority.certificate());
            if self.is_mutual {
                let own = issue(authority, user);
                set("ssl.key.pem", own.key());
                set("ssl.certificate.pem", own.certificate());
            }
        }
        if !self.passwords.is_empty() {
            set("sasl.mechanism", "PLAIN");
            set("sasl.username", user);
            set(
                "sasl.password",
                must("find the user", self.passwords.get(user).ok_or(user)).as_str(),
            );
        }
        properties
    }

    fn protocol(&self) -> &'static str {
        match (self.passwords.is_empty(), &self.authority) {
            (true, None) => "PLAINTEXT",
            (true, Some(_)) => "SSL",
            (false, None) => "SASL_PLAINTEXT",
            (false, Some(_)) => "SASL_SSL",
        }
    }

    fn with_protocol(mut self) -> Self {
        self.set(
            "listener.security.protocol.map",
            &format!("PLAINTEXT:{0},CONTROLLER:{0}", self.protocol()),
        );
        self.set("inter.broker.listener.name", "PLAINTEXT");
        self.set("super.users", &format!("User:{NODE}"));
        self
    }

    fn set(&mut self, name: &str, value: &str) {
        self.settings.insert(name.to_owned(), value.to_owned());
    }
}

impl std::fmt::Debug for TestSecurity {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("TestSecurity").field(&self.protocol()).finish()
    }
}

fn issue(authority: &Authority, name: &str) -> Issued {
    must("make a certificate", authority.issue(name, &["localhost", "127.0.0.1"]))
}
