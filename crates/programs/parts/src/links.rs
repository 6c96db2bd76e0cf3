//! The links between the services of one process: the URL, the trust and the login of each.

use crate::node::{HOST_CHECK, KEY, Node, Settings, TRUST, authority, below, only};
use crate::properties::Properties;
use headwater_http::{NODE_LOGIN, Ports};

/// The settings with which one service calls another.
pub(crate) struct Link {
    /// The part that it calls.
    pub to: &'static str,
    /// The beginning of `url`, `ssl.*` and `basic.auth.user.info`.
    pub prefix: &'static str,
    /// The service passes on its caller's password, and has no setting for one of its own.
    pub passes_password: bool,
}

impl Link {
    pub const fn new(to: &'static str, prefix: &'static str) -> Link {
        Link { to, prefix, passes_password: false }
    }
}

/// An embedded service, as the services that call it see it.
#[derive(Clone)]
pub(crate) struct Target {
    ports: Ports,
    is_https: bool,
    /// Present if the node has decided how the service listens. Otherwise the user sets the link's security.
    access: Option<Access>,
}

#[derive(Clone)]
struct Access {
    /// The name in its certificate. Without one the link stays on loopback.
    host: Option<String>,
    /// The settings that check its certificate.
    trust: Settings,
    needs_login: bool,
    takes_certificate: bool,
    takes_password: bool,
}

impl Target {
    pub fn new(properties: &Properties, ports: Ports, is_managed: bool) -> Target {
        let names = properties.names;
        let is_https = properties.urls().first().is_some_and(|url| url.is_https);
        let host = properties.get(names.host_name).filter(|_| is_https).map(str::to_owned);
        let tls = below(&properties.given, names.https);
        let mut trust = only(&tls, &[TRUST, &[HOST_CHECK]].concat());
        if host.is_none() {
            // The certificate seldom names loopback, and this process holds the port.
            trust.insert(HOST_CHECK.to_owned(), String::new());
        }
        let is_off = |wish: &str| ["none", "false"].contains(&&*wish.to_ascii_lowercase());
        let asks = properties.client_authentication().is_some_and(|wish| !is_off(wish));
        let access = Access {
            host,
            trust,
            needs_login: properties.needs_login(),
            takes_certificate: is_https && asks && !properties.needs_password(),
            takes_password: properties.get(NODE_LOGIN).is_some(),
        };
        Target { ports, is_https, access: is_managed.then_some(access) }
    }

    /// Waits until the service has its ports.
    pub async fn url(&self) -> String {
        let first = self.ports.first().await.reachable();
        let host = self.access.as_ref().and_then(|it| it.host.as_ref()).unwrap_or(&first.host);
        format!("{}://{}", first.scheme, authority(host, first.port))
    }

    /// The settings with which the embedded broker calls the registry as the node.
    #[cfg(feature = "broker")]
    pub async fn settings_for(&self, node: &Node) -> Settings {
        let mut settings = Settings::from([("schema.registry.url".to_owned(), self.url().await)]);
        let Some(access) = &self.access else { return settings };
        if self.is_https {
            settings.extend(access.trust.clone());
        }
        if let Some(listener) = node.tls_listener().filter(|_| access.takes_certificate) {
            settings.extend(only(&listener.settings, KEY));
        }
        let password = node.identity.as_ref().ok().and_then(|it| it.password.clone());
        let password = password.filter(|_| access.takes_password);
        settings.extend(password.map(|it| ("basic.auth.user.info".to_owned(), it)));
        settings
    }

    /// A URL with the right scheme, so that a check can read the link's other settings.
    pub fn placeholder(&self) -> String {
        format!("{}://127.0.0.1:1", if self.is_https { "https" } else { "http" })
    }
}

impl Properties {
    /// Points the link to an embedded service, unless the settings name another.
    pub fn link(&mut self, link: &Link, target: &Target, node: Option<&Node>) {
        let Link { to, prefix, passes_password } = *link;
        let url = format!("{prefix}url");
        // The REST proxy also takes the URL behind the prefix of a client.
        let is_own =
            |name: &String| *name == url || (self.names.part == "rest" && name.ends_with(&url));
        if self.given.keys().any(is_own) {
            return;
        }
        self.links.push((url, target.clone()));
        let Some(access) = &target.access else { return };
        if target.is_https {
            self.inherit_store(prefix, &access.trust, TRUST);
            self.inherit_each(prefix, &access.trust, &[HOST_CHECK]);
        }
        if self.has_login_form() || self.has_login_for(prefix) {
            return;
        }
        let node = node.filter(|_| self.identity.is_some());
        let stores = node.and_then(Node::tls_listener).filter(|_| access.takes_certificate);
        if let Some(listener) = stores {
            self.inherit_store(prefix, &listener.settings, KEY);
        }
        let password = self.identity.as_ref().and_then(|it| it.password.clone());
        match password.filter(|_| access.takes_password) {
            _ if passes_password => {}
            Some(password) => self.set_default(prefix, "basic.auth.user.info", &password),
            None if stores.is_some() || !access.needs_login => {}
            None => self.warnings.push(format!(
                "it has no login for the service {to}: set {}.{prefix}basic.auth.user.info",
                self.names.part
            )),
        }
    }

    fn has_login_for(&self, prefix: &str) -> bool {
        let is_login =
            |name: &str| name.starts_with("basic.auth.") || name.starts_with("bearer.auth.");
        let mut names = self.given.keys().map(|name| name.strip_prefix(prefix).unwrap_or(name));
        names.any(is_login) || self.has_any(prefix, KEY)
    }
}
