//! Gives an embedded service its way to the brokers, and the defaults of its check of Kafka's users.
//!
//! A setting of the service's own always wins. The node's credentials go only to the node's own cluster.

use crate::node::{
    CLIENT_AUTH, HOST_CHECK, Listener, MECHANISMS, Node, PROTOCOL, SUBJECT_CLAIM, TRUST, TUNING,
};
use crate::options::Names;
use crate::properties::{METHOD, Properties};
use headwater_client::Security;
use std::sync::Arc;

const KAFKA_LOGIN: &str = "authentication.kafka.";
/// The beginning of the settings of a console's further clusters.
const OTHER_CLUSTERS: &str = "clusters.";
const BOOTSTRAP: &str = "bootstrap.servers";

impl Properties {
    /// Chooses the listener of the embedded broker. Tells whether the service has inherited its security.
    pub fn connect_to(&mut self, node: &Node) -> Result<bool, String> {
        let Names { bootstrap, client, replicas, .. } = *self.names;
        if self.given.contains_key(bootstrap) {
            return Ok(false);
        }
        // A service that has used an open listener keeps it, because its callers have no login yet.
        let is_open = node.listeners.iter().any(|listener| listener.protocol() == "PLAINTEXT");
        let may_inherit =
            !self.has_own_connection() && (node.services_host().is_some() || !is_open);
        // With single sign-on people have no passwords, so the console connects as the node.
        let of_form =
            node.login_listener().filter(|it| it.takes_passwords() && !self.has_single_sign_on());
        let own = node.listeners.first().filter(|_| may_inherit);
        let listener = match (own, of_form.filter(|_| self.names.is_for_browsers)) {
            (None, _) => self.matching_listener(node)?,
            (Some(_), Some(listener)) => {
                self.set_default(client, "sasl.mechanism", listener.get(MECHANISMS));
                self.inherit_each(
                    client,
                    &listener.settings,
                    &[TRUST, TUNING, &[PROTOCOL]].concat(),
                );
                listener
            }
            (Some(own), None) => {
                let identity = node.identity.clone();
                let identity = identity.map_err(|why| format!("{why}. Or {}", self.advice(own)))?;
                identity.client.iter().for_each(|(name, it)| self.set_default(client, name, it));
                self.identity = Some(identity);
                own
            }
        };
        self.addresses.push((bootstrap.to_owned(), Arc::clone(&listener.address)));
        for name in replicas.iter().filter(|_| node.is_alone) {
            self.set_default("", name, "1");
        }
        Ok(own.is_some())
    }

    /// Whether the settings say how or where its clients connect.
    fn has_own_connection(&self) -> bool {
        let mut own = self.of_client();
        // A listener's stores say nothing about the brokers.
        own.retain(|name, _| {
            let is_prefixed = self.has_any(self.names.client, &[name]);
            Security::reads(name)
                && name != CLIENT_AUTH
                && (is_prefixed || !name.starts_with("ssl."))
        });
        let names_brokers = |name: &String| {
            name.ends_with(BOOTSTRAP)
                && !name.starts_with(KAFKA_LOGIN)
                && !name.starts_with(OTHER_CLUSTERS)
        };
        !own.is_empty() || self.given.keys().any(names_brokers)
    }

    /// The listener that speaks the service's own protocol.
    fn matching_listener<'a>(&self, node: &'a Node) -> Result<&'a Listener, String> {
        let protocol = self.protocol();
        let matching = node.listeners.iter().find(|listener| listener.protocol() == protocol);
        matching.ok_or_else(|| match node.listeners.first() {
            None => format!("the embedded node is no broker: set {}", self.names.bootstrap),
            Some(own) => format!(
                "the embedded broker has no {protocol} listener. Remove this service's security settings, so \
                 that it connects as the node, or {}",
                self.advice(own)
            ),
        })
    }

    /// Names the settings for a listener.
    fn advice(&self, listener: &Listener) -> String {
        let Names { part, client, .. } = self.names;
        let mut lines = vec![
            format!("set these keys with --{part}-set, or in the file of --{part}-config:"),
            format!("  {client}security.protocol={}", listener.protocol()),
        ];
        if listener.uses_sasl() {
            lines.push(format!("  {client}sasl.mechanism and {client}sasl.jaas.config"));
        }
        if listener.protocol().ends_with("SSL") {
            lines.push(format!("  {client}ssl.truststore.location"));
            lines.push(format!(
                "  {client}ssl.keystore.location, if the broker asks for a certificate"
            ));
        }
        lines.join("\n")
    }

    /// Completes `authentication.kafka.*` from the node's SASL listener, or else from the service's own client.
    pub fn complete_kafka_login(&mut self, node: Option<&Node>) {
        if !self.is(METHOD, "KAFKA") {
            return;
        }
        let listener = node.filter(|_| self.uses_node()).and_then(Node::login_listener);
        let from = listener.map_or_else(|| self.of_client(), |it| it.settings.clone());
        if !self.has_any(KAFKA_LOGIN, &[BOOTSTRAP]) {
            match listener {
                Some(listener) => {
                    let name = format!("{KAFKA_LOGIN}{BOOTSTRAP}");
                    self.addresses.push((name, Arc::clone(&listener.address)));
                }
                // The service reports the missing setting.
                None if self.uses_node() || !self.protocol().starts_with("SASL") => return,
                None => self.set_default(KAFKA_LOGIN, BOOTSTRAP, &self.own_brokers()),
            }
            self.inherit_each(KAFKA_LOGIN, &from, &[PROTOCOL, MECHANISMS, SUBJECT_CLAIM]);
        }
        if !self.is(&format!("{KAFKA_LOGIN}{PROTOCOL}"), "SASL_PLAINTEXT") {
            self.inherit_store(KAFKA_LOGIN, &from, TRUST);
            self.inherit_each(KAFKA_LOGIN, &from, &[HOST_CHECK]);
        }
    }

    /// The service's brokers, without the protocol that may stand in front of each.
    fn own_brokers(&self) -> String {
        let (client, protocol) = (self.of_client(), self.protocol());
        let list = client.get(BOOTSTRAP).map(String::as_str).or(self.get(self.names.bootstrap));
        let entries = list.unwrap_or("localhost:9092").split(',').map(str::trim);
        let usable = entries.filter_map(|entry| match entry.split_once("://") {
            Some((own, address)) => own.eq_ignore_ascii_case(&protocol).then_some(address),
            None => Some(entry),
        });
        usable.collect::<Vec<_>>().join(",")
    }
}
