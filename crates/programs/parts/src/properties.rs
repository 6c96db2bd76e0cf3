//! The settings of a service, with the addresses that are known only once the other parts have their ports.

use crate::links::Target;
use crate::node::{Address, Identity, PROTOCOL, Settings, below, only};
use crate::options::Names;
use crate::part::Facts;
use headwater_http::with_providers;
use headwater_settings::Providers;

pub(crate) const LISTENERS: &str = "listeners";
pub(crate) const METHOD: &str = "authentication.method";
pub(crate) const LOOPBACK: &str = "127.0.0.1";

/// The client settings that give the console a login of its own.
const OWN_LOGIN: [&str; 3] =
    ["sasl.jaas.config", "sasl.username", "sasl.oauthbearer.token.endpoint.url"];

/// The settings of a service. It has no `Debug`, because they hold passwords.
pub(crate) struct Properties {
    pub names: &'static Names,
    /// With the values of the service's config providers.
    pub given: Settings,
    /// The settings that refer to those providers, as they were written.
    references: Settings,
    /// The names of the settings that refer to an unlisted provider, if the service does not check that itself.
    pub unresolved: Vec<String>,
    /// The settings that name a listener of the embedded broker.
    pub addresses: Vec<(String, Address)>,
    /// The settings that name an embedded service.
    pub links: Vec<(String, Target)>,
    /// The node's identity, if the service connects with it.
    pub identity: Option<Identity>,
    pub warnings: Vec<String>,
}

/// One of the service's listeners.
pub(crate) struct Url {
    pub is_https: bool,
    pub host: String,
    pub port: String,
}

impl Properties {
    /// The service resolves its references itself at each start, and reports their errors.
    pub fn new(names: &'static Names, mut references: Settings) -> Properties {
        let unresolved = if names.checks_references { Vec::new() } else { unresolved(&references) };
        let given =
            with_providers(&references, Ok::<_, String>).unwrap_or_else(|_| references.clone());
        references.retain(|name, written| given.get(name) != Some(&*written));
        let (addresses, links, warnings) = Default::default();
        Properties {
            names,
            given,
            references,
            unresolved,
            addresses,
            links,
            identity: None,
            warnings,
        }
    }

    /// The settings for the next start. It waits until the services that they name have their ports, which they take
    /// before they ask the brokers anything.
    pub async fn current(&self) -> Settings {
        let mut current = self.for_check();
        for (name, target) in &self.links {
            current.insert(name.clone(), target.url().await);
        }
        current
    }

    /// The same, with placeholders for the addresses that are not known yet.
    pub fn for_check(&self) -> Settings {
        let brokers = self.addresses.iter().map(|(name, address)| {
            (name.clone(), address.get().map_or("127.0.0.1:9092", String::as_str).to_owned())
        });
        let links = self.links.iter().map(|(name, target)| (name.clone(), target.placeholder()));
        let written = self.given.clone().into_iter().chain(self.references.clone());
        written.chain(brokers).chain(links).collect()
    }

    /// The addresses that the settings name, for `--check`.
    pub fn facts(&self) -> Facts {
        let fact = |(fact, name)| Some((fact, self.get(name)?.to_owned()));
        [("listeners", LISTENERS), ("brokers", self.names.bootstrap)]
            .into_iter()
            .filter_map(fact)
            .collect()
    }

    /// Whether the service is a client of the embedded broker.
    pub fn uses_node(&self) -> bool {
        !self.addresses.is_empty()
    }

    /// An empty value counts as none.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.given.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    /// Whether a setting has this value, in any case of letters.
    pub fn is(&self, name: &str, value: &str) -> bool {
        self.get(name).is_some_and(|own| own.eq_ignore_ascii_case(value))
    }

    pub fn has_any(&self, prefix: &str, names: &[&str]) -> bool {
        names.iter().any(|name| self.given.contains_key(&format!("{prefix}{name}")))
    }

    pub fn set_default(&mut self, prefix: &str, name: &str, value: &str) {
        self.given.entry(format!("{prefix}{name}")).or_insert_with(|| value.to_owned());
    }

    /// Copies each of `names` that the service lacks.
    pub fn inherit_each(&mut self, prefix: &str, from: &Settings, names: &[&str]) {
        only(from, names).iter().for_each(|(name, value)| self.set_default(prefix, name, value));
    }

    /// Copies the settings of a store, unless the service has one of them.
    pub fn inherit_store(&mut self, prefix: &str, from: &Settings, store: &[&str]) {
        if !self.has_any(prefix, store) {
            self.inherit_each(prefix, from, store);
        }
    }

    /// The settings of its Kafka clients, without their prefix. Other settings may be among them.
    pub fn of_client(&self) -> Settings {
        let mut plain =
            if self.names.has_plain_client { self.given.clone() } else { Settings::new() };
        plain.retain(|name, _| self.names.shares_tls || !name.starts_with("ssl."));
        plain.extend(below(&self.given, self.names.client));
        plain
    }

    /// The `security.protocol` of its Kafka clients, in capitals.
    pub fn protocol(&self) -> String {
        self.of_client().get(PROTOCOL).map_or("PLAINTEXT", |it| it.trim()).to_ascii_uppercase()
    }

    /// Whether this is a console that asks each person for a password, and connects as that person.
    pub fn has_login_form(&self) -> bool {
        self.names.is_for_browsers
            && self.protocol().starts_with("SASL")
            && !self.has_any(self.names.client, &OWN_LOGIN)
    }

    /// Whether this is a console at which people log in through an identity provider.
    pub fn has_single_sign_on(&self) -> bool {
        self.names.is_for_browsers && self.get("oidc.issuer.url").is_some()
    }

    /// Whether this is a console that needs no login of the HTTP server.
    pub fn has_own_login(&self) -> bool {
        self.has_login_form() || self.has_single_sign_on()
    }

    /// The port that counts without `listeners`.
    pub fn port(&self) -> String {
        let (name, usual) = self.names.port;
        // Every service also takes `port`.
        self.get(name).or(self.get("port")).map_or_else(|| usual.to_string(), str::to_owned)
    }

    /// Its listeners. The service itself rejects a malformed one.
    pub fn urls(&self) -> Vec<Url> {
        let Some(listeners) = self.get(LISTENERS) else {
            return vec![Url { is_https: false, host: LOOPBACK.to_owned(), port: self.port() }];
        };
        let parse = |url: &str| {
            let (scheme, address) = url.trim().trim_end_matches('/').split_once("://")?;
            let (host, port) = address.rsplit_once(':')?;
            let (host, port) = (host.trim_matches(['[', ']']).to_owned(), port.to_owned());
            Some(Url { is_https: scheme.eq_ignore_ascii_case("https"), host, port })
        };
        listeners.split(',').filter_map(parse).collect()
    }
}

/// The names of the settings that refer to a provider which `config.providers` does not list.
fn unresolved(given: &Settings) -> Vec<String> {
    let is_reference = |text: &str| {
        let inner = text.split_once('}').and_then(|(inner, _)| inner.split_once(':'));
        let unlisted = inner.filter(|(name, _)| Providers::names(given).all(|it| it != *name));
        unlisted.is_some_and(|(name, _)| name.len() > 2 && name.chars().all(char::is_alphanumeric))
    };
    let found = given.iter().filter(|(_, value)| value.split("${").skip(1).any(is_reference));
    found.map(|(name, _)| name.clone()).collect()
}
