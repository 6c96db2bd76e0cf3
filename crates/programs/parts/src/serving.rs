//! Gives an embedded service its HTTP settings: those of `services.*`, and the node's host, stores and logins.
//!
//! A setting of the service's own always wins. A service must admit nobody whom the broker would reject.

use crate::node::{
    CLIENT_AUTH, HOST_CHECK, KEY, MAPPING_RULES, Node, RENEWAL, SHARED, Settings, TRUST, TUNING,
    authority, only,
};
use crate::options::Names;
use crate::properties::{LISTENERS, LOOPBACK, METHOD, Properties};
use headwater_http::{HttpSettings, NODE_LOGIN};
use std::net::IpAddr;

const USERS_FILE: &str = "authentication.users.file";
const CLIENT_AUTHENTICATION: &str = "ssl.client.authentication";
const HOST: &str = "host";
const HOST_NAME: &str = "host.name";

const WAYS_TO_LOG_IN: &str = "give the broker a SASL listener, or set services.authentication.users.file, or let \
                              everybody in with services.authentication.method=OPEN";

/// Checks the names of `services.*`, and gives the unknown ones.
pub(crate) fn unknown_shared(node: &Node) -> Result<Vec<String>, String> {
    let shared = node.settings_of(SHARED);
    if let Some(name) = [LISTENERS, "port"].iter().find(|name| shared.contains_key(**name)) {
        return Err(format!(
            "{SHARED}{name} would give all services one port: set {SHARED}{HOST}, or the port of one \
             service, such as registry.port"
        ));
    }
    let is_known = |name: &str| [HOST, HOST_NAME].contains(&name) || HttpSettings::knows(name);
    Ok(shared.keys().filter(|it| !is_known(it)).map(|it| format!("{SHARED}{it}")).collect())
}

impl Properties {
    /// Tells whether the node has decided how the service listens. Otherwise it listens as it would alone.
    pub fn serve_on(&mut self, node: &Node, inherits: bool) -> Result<bool, String> {
        let (own, shared) = (self.given.clone(), node.settings_of(SHARED));
        let is_managed =
            inherits || node.services_host().is_some() || !only(&shared, KEY).is_empty();
        let is_open = |it: &String| it.trim().eq_ignore_ascii_case("OPEN");
        let is_open = own.get(METHOD).or(shared.get(METHOD)).is_some_and(is_open);
        self.take_shared(&shared, is_open);
        if is_managed {
            self.listen(node, node.services_host().unwrap_or(LOOPBACK));
            let has_node_trust = self.inherit_stores(node);
            self.inherit_logins(node, has_node_trust);
            self.check_login(node, is_open, own.contains_key(LISTENERS))?;
            self.advertise(node);
        }
        let checks_acls = node.checks_acls && !self.is("authorization.enabled", "false");
        let lists_users = self.get("oidc.allowed.users").is_some();
        if self.has_single_sign_on() && self.uses_node() && !checks_acls && !lists_users {
            let text = "no ACLs apply, so the console refuses every user of single sign-on: list them in \
                        console.oidc.allowed.users, or enable ACLs";
            self.warnings.push(text.to_owned());
        }
        if self.names.shares_tls {
            self.separate_tls(&own);
        }
        Ok(is_managed)
    }

    fn take_shared(&mut self, shared: &Settings, is_open: bool) {
        let Names { https, host_name, is_for_browsers, .. } = *self.names;
        // The console may have its own login, and a console without a login is never open.
        let skips_login = self.has_own_login() || (is_for_browsers && is_open);
        self.inherit_store(https, shared, KEY);
        self.inherit_store(https, shared, TRUST);
        for (name, value) in shared {
            match name.as_str() {
                HOST_NAME => self.set_default("", host_name, value),
                store if KEY.contains(&store) || TRUST.contains(&store) => {}
                unknown if !HttpSettings::knows(unknown) => {}
                login if login.starts_with("authentication.") && skips_login => {}
                tls if tls.starts_with("ssl.") => self.set_default(https, name, value),
                _ => self.set_default("", name, value),
            }
        }
    }

    fn listen(&mut self, node: &Node, host: &str) {
        // A node without a password can prove itself to its services only by its certificate.
        let needs_certificate = node.certificate_listener().is_some()
            && self.identity.as_ref().is_some_and(|it| it.password.is_none());
        let wants_tls = node.services_host().is_some() || needs_certificate;
        let has_key = self.has_any(self.names.https, KEY);
        let is_https = has_key || (wants_tls && node.tls_listener().is_some());
        let scheme = if is_https { "https" } else { "http" };
        self.set_default("", LISTENERS, &format!("{scheme}://{}", authority(host, self.port())));
    }

    /// Tells whether a listener has got the node's trust store.
    fn inherit_stores(&mut self, node: &Node) -> bool {
        let Some(listener) = node.tls_listener() else { return false };
        if !self.urls().iter().any(|url| url.is_https) {
            return false;
        }
        let https = self.names.https;
        let has_own_trust = self.has_any(https, TRUST);
        self.inherit_store(https, &listener.settings, KEY);
        self.inherit_store(https, &listener.settings, TRUST);
        self.inherit_each(https, &listener.settings, &[TUNING, RENEWAL].concat());
        !has_own_trust
    }

    fn inherit_logins(&mut self, node: &Node, has_node_trust: bool) {
        if !self.uses_node() || self.has_own_login() {
            return;
        }
        let Names { https, is_for_browsers, .. } = *self.names;
        let certificates = node.certificate_listener().filter(|_| has_node_trust);
        // A browser cannot send a token, so a console without its form prefers certificates.
        let prefers_certificates = is_for_browsers && certificates.is_some();
        let has_roles = self.has_any("", &["authentication.roles"]);
        if node.login_listener().is_some() && !prefers_certificates && !has_roles {
            self.set_default("", METHOD, "KAFKA");
        }
        if let Some(password) = node.identity.as_ref().ok().and_then(|it| it.password.as_ref()) {
            self.set_default("", NODE_LOGIN, password);
        }
        let Some(listener) = certificates else { return };
        self.inherit_each(https, &listener.settings, &[MAPPING_RULES]);
        let is_only_login = !self.has_any("", &[METHOD, USERS_FILE]);
        let counts = !is_for_browsers && !self.needs_password();
        if self.client_authentication().is_none() && (is_only_login || counts) {
            let wish = if is_only_login { "REQUIRED" } else { "REQUESTED" };
            self.set_default(https, CLIENT_AUTHENTICATION, wish);
        }
    }

    fn check_login(
        &mut self,
        node: &Node,
        is_open: bool,
        has_own_listeners: bool,
    ) -> Result<(), String> {
        if self.needs_login() || self.has_own_login() {
            return Ok(());
        }
        let exposed = node.services_host().filter(|host| !is_loopback(host) && !has_own_listeners);
        let own = node.listeners.first().filter(|_| self.identity.is_some());
        let is_proven = own.is_some_and(|it| it.uses_sasl() || it.takes_certificates());
        match exposed {
            Some(_) if is_open && self.names.is_for_browsers => {
                self.given.remove(LISTENERS);
                self.listen(node, LOOPBACK);
                self.warnings.push(format!(
                    "without a login it listens on {LOOPBACK} only: set console.{USERS_FILE}"
                ));
                Ok(())
            }
            _ if is_open && is_proven && !node.checks_acls => {
                self.warnings.push(format!(
                    "it connects as the node, so {METHOD}=OPEN is a way around the broker's login"
                ));
                Ok(())
            }
            _ if is_open => Ok(()),
            Some(host) => Err(format!(
                "{SHARED}{HOST}={host} lets other machines reach the service, and they cannot log \
                 in: {WAYS_TO_LOG_IN}"
            )),
            // ACLs are no substitute: `User:*` and `allow.everyone.if.no.acl.found` include the anonymous user.
            None if is_proven => Err(format!(
                "the service connects as the node, so without a login it would be a way around the \
                 broker's: {WAYS_TO_LOG_IN}"
            )),
            None => Ok(()),
        }
    }

    /// Names the host for the service's peers. A listener on loopback may be out of that host's reach.
    fn advertise(&mut self, node: &Node) {
        let Some(url) = self.urls().into_iter().next() else { return };
        let named = node.tls_listener().filter(|_| url.is_https).or(node.listeners.first());
        if let Some(named) = named.filter(|it| !is_loopback(&url.host) || it.host == url.host) {
            self.set_default("", self.names.host_name, &named.host);
        }
    }

    /// SQL's clients also read the stores of its listeners. An empty setting of their own hides an inherited one.
    fn separate_tls(&mut self, own: &Settings) {
        for name in [KEY, TRUST, TUNING].concat() {
            let is_of_listener = self.identity.is_some() || !own.contains_key(name);
            if is_of_listener && self.given.contains_key(name) {
                let unset = if name == HOST_CHECK { "https" } else { "" };
                self.set_default(self.names.client, name, unset);
            }
        }
    }

    /// Whether each caller must prove an identity.
    pub fn needs_login(&self) -> bool {
        let is_required = |it: &str| ["required", "true"].contains(&&*it.to_ascii_lowercase());
        let needs_certificate = self.client_authentication().is_some_and(is_required)
            && self.urls().iter().all(|url| url.is_https);
        self.is(METHOD, "KAFKA") || self.needs_password() || needs_certificate
    }

    /// Whether a users file is the login, beside which a certificate does not count.
    pub fn needs_password(&self) -> bool {
        self.is(METHOD, "BASIC") || (self.get(METHOD).is_none() && self.get(USERS_FILE).is_some())
    }

    /// The setting for client certificates, under any of its names.
    pub fn client_authentication(&self) -> Option<&str> {
        let get = |name: &str| self.get(&format!("{}{name}", self.names.https));
        get(CLIENT_AUTHENTICATION).or(get(CLIENT_AUTH)).or(self.get(CLIENT_AUTH))
    }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
}
