//! The settings in force for one listener: `listener.name.NAME.SETTING` wins over `SETTING`.

use super::layers::{Layers, Overrides};
use super::listeners::{SecurityProtocol, parse_protocol_map};
use super::rules::PER_LISTENER_ONLY;
use super::secrets::Redacted;
use super::server::ServerConfig;
use super::table::ConfigTable;
use headwater_settings::config::{ConfigSpec, split_list};

/// The prefixes of the settings that a listener inherits from its node.
const INHERITED: [&str; 4] = ["ssl.", "sasl.", "connection", "max.connection"];

pub(super) const CLIENT_AUTH: &str = "ssl.client.auth";

/// The security settings and the limits of one listener. `Debug` hides the passwords.
///
/// ```
/// use headwater_metadata::config::ServerConfig;
///
/// let server = ServerConfig::builder()
///     .set("max.connections", "100")
///     .set("listener.name.plaintext.max.connections", "10")
///     .build()?;
/// let settings = server.listener_settings("PLAINTEXT");
/// assert_eq!(settings.get("max.connections").as_deref(), Some("10"));
/// # Ok::<(), headwater_metadata::config::ServerConfigError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerSettings {
    name: String,
    protocol: SecurityProtocol,
    /// The listener's own settings, without their prefix.
    own: Redacted,
    inherited: Redacted,
}

impl ListenerSettings {
    /// The listener's name, in capitals.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The listener's protocol.
    pub fn protocol(&self) -> SecurityProtocol {
        self.protocol
    }

    /// The text of a setting, if it is set for this listener or for the node. The name may have a SASL mechanism as a
    /// prefix, as in `plain.sasl.jaas.config`.
    pub fn get(&self, name: &str) -> Option<String> {
        self.own(name).or_else(|| trimmed(&self.inherited.0, name))
    }

    /// The text of a setting, if it is set with this listener's prefix.
    pub fn own(&self, name: &str) -> Option<String> {
        trimmed(&self.own.0, name)
    }
}

impl Layers<'_> {
    /// The settings in force for a listener.
    pub fn listener(&self, name: &str) -> ListenerSettings {
        let name = name.to_ascii_uppercase();
        let (mut own, mut inherited) = (Redacted::default(), Redacted::default());
        // Use only the overrides that are allowed to be dynamic. An earlier release stored arbitrary ones, which could
        // weaken the listener's security.
        let dynamic =
            self.cluster_default.iter().chain(self.broker).filter(|(name, _)| is_dynamic(name));
        for (setting, text) in self.server.given().iter().chain(dynamic) {
            if let Some(rest) = strip_listener(setting, &name) {
                own.0.insert(rest.to_ascii_lowercase().into(), text.clone());
            } else if INHERITED.iter().any(|begin| setting.starts_with(begin)) {
                inherited.0.insert(setting.clone(), text.clone());
            }
        }
        let protocol = self.server.protocol_of(&name);
        // KIP-684: SASL clients need a certificate only if the listener's own setting requires one.
        if protocol == SecurityProtocol::SaslSsl {
            inherited.0.remove(CLIENT_AUTH);
        }
        ListenerSettings { name, protocol, own, inherited }
    }
}

impl ServerConfig {
    /// The settings of a listener, without dynamic changes.
    pub fn listener_settings(&self, name: &str) -> ListenerSettings {
        Layers::at_start(self).listener(name)
    }

    /// The text of a setting, if the node was started with it.
    pub fn setting(&self, name: &str) -> Option<String> {
        trimmed(self.given(), name)
    }

    /// The names in `controller.listener.names`. A node uses the first one to connect to controllers.
    pub fn controller_listener_names(&self) -> Vec<String> {
        let names = self.setting("controller.listener.names").unwrap_or_default();
        split_list(&names.to_ascii_uppercase())
    }

    /// The settings of all listeners that this node opens or connects to.
    pub fn listeners_in_use(&self) -> Vec<ListenerSettings> {
        let own = self.listeners.iter().map(|one| one.name.clone());
        let of_controllers =
            self.controller_listener_names().into_iter().filter(|_| self.uses_quorum_network());
        own.chain(of_controllers).map(|name| self.listener_settings(&name)).collect()
    }

    /// A listener's security protocol. Falls back to `listener.security.protocol.map` for a listener that this node
    /// lacks, such as the controller listener on a broker-only node.
    fn protocol_of(&self, name: &str) -> SecurityProtocol {
        let mut own = self.listeners.iter().chain(&self.controller_listeners);
        let mapped = || {
            let map = Layers::at_start(self).text("listener.security.protocol.map")?;
            parse_protocol_map(map).ok()?.remove(name)
        };
        let listened = own.find(|one| one.name == name).map(|one| one.security_protocol);
        listened.or_else(mapped).unwrap_or(SecurityProtocol::Plaintext)
    }
}

/// Whether a listener setting can be changed without restarting the broker.
fn is_dynamic(name: &str) -> bool {
    find_spec(name).is_some_and(|row| {
        PER_LISTENER_ONLY.contains(&row.name) || row.name.starts_with("max.connection")
    })
}

fn trimmed(settings: &Overrides, name: &str) -> Option<String> {
    settings.get(name).map(|text| text.trim().to_owned())
}

/// The part of a setting's name after `listener.name.LISTENER.`.
pub(super) fn strip_listener<'a>(setting: &'a str, listener: &str) -> Option<&'a str> {
    let (name, rest) = setting.strip_prefix("listener.name.")?.split_at_checked(listener.len())?;
    rest.strip_prefix('.').filter(|_| name.eq_ignore_ascii_case(listener))
}

/// The table entry of a setting, even if its name has a listener prefix and a SASL mechanism.
pub(super) fn find_spec(name: &str) -> Option<&'static ConfigSpec> {
    let table = ConfigTable::get();
    let Some(rest) = name.strip_prefix("listener.name.") else { return table.broker(name) };
    let (_listener, rest) = rest.split_once('.')?;
    table.broker(rest).or_else(|| {
        let (_mechanism, rest) = rest.split_once('.')?;
        let may_differ = rest.starts_with("sasl.") || rest == "connections.max.reauth.ms";
        table.broker(rest).filter(|_| may_differ)
    })
}
