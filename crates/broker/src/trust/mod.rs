//! Authentication between nodes: builds this node's credentials for outgoing connections, and checks incoming
//! connections on its controller listeners.
//!
//! As in Kafka, a node connects with the settings of the listener that it connects to.

mod guard;
#[cfg(test)]
mod tests;

pub(crate) use guard::guards;

use crate::logins::Logins;
use crate::security::Certificates;
use headwater_client::Security;
use headwater_metadata::config::{ListenerSettings, SecurityProtocol, ServerConfig};
use headwater_security::jaas;
use headwater_security::sasl::Mechanism;
use std::net::IpAddr;

const BROKER_MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
const CONTROLLER_MECHANISM: &str = "sasl.mechanism.controller.protocol";

/// The TLS settings and SASL credentials for this node's outgoing connections.
#[derive(Default)]
pub(crate) struct PeerSecurity {
    pub brokers: Security,
    /// The settings for connecting to controllers, one for each name in `controller.listener.names`.
    pub controllers: Vec<(String, Security)>,
    pub warnings: Vec<String>,
}

impl PeerSecurity {
    /// Builds this node's credentials. An error is a message for the operator.
    pub fn new(
        server: &ServerConfig,
        certificates: &Certificates,
        logins: &Logins,
    ) -> Result<Self, String> {
        let mut peer_security = Self::default();
        let mut security = |name: &str, setting: &str| {
            let listener = server.listener_settings(name);
            let mut security = Security::default();
            if let Some(tls) = certificates.of(name) {
                security = security.with_tls_config(move || tls.get().client_config());
            }
            if listener.protocol().uses_sasl() {
                let problem =
                    |why| format!("listener {name}: this node cannot log in to other nodes: {why}");
                match with_login(security.clone(), server, &listener, setting, logins) {
                    Ok(with_login) => security = with_login,
                    Err(why) if server.names_other_controllers() => return Err(problem(why)),
                    // On a single node, unusable SASL credentials cause at most a warning, because the node needs them
                    // only once another node joins.
                    Err(why) => peer_security
                        .warnings
                        .extend(server.uses_quorum_network().then(|| problem(why))),
                }
            }
            Ok::<_, String>(security)
        };
        if server.is_broker() {
            peer_security.brokers = security(&server.inter_broker_listener, BROKER_MECHANISM)?;
        }
        if server.uses_quorum_network() {
            for name in server.controller_listener_names() {
                peer_security
                    .controllers
                    .push((name.clone(), security(&name, CONTROLLER_MECHANISM)?));
            }
            peer_security.warnings.extend(insecure_listener_warnings(server));
        }
        Ok(peer_security)
    }
}

/// Loads the TLS stores and the SASL login modules as startup does, and returns the warnings.
///
/// # Errors
/// If the security settings would prevent the node from starting. The error gives the reason.
pub fn check_security(server: &ServerConfig) -> Result<Vec<String>, String> {
    let certificates = Certificates::load(server)?;
    let mut warnings = certificates.warnings(server);
    let logins = Logins::new(server)?;
    crate::schemas::checked_settings(server)?;
    for (name, listener) in logins.all() {
        warnings.extend(
            listener
                .server
                .settings()
                .warnings()
                .iter()
                .map(|text| format!("listener {name}: {text}")),
        );
    }
    warnings.extend(PeerSecurity::new(server, &certificates, &logins)?.warnings);
    Ok(warnings)
}

fn with_login(
    security: Security,
    server: &ServerConfig,
    listener: &ListenerSettings,
    setting: &str,
    logins: &Logins,
) -> Result<Security, String> {
    // Default to the first enabled mechanism, because Kafka's default, Kerberos, is not supported.
    let first =
        || Some(listener.get("sasl.enabled.mechanisms")?.split(',').next()?.trim().to_owned());
    let name =
        listener.get(setting).or_else(first).ok_or_else(|| format!("{setting} is not set"))?;
    let mechanism = Mechanism::parse(&name).map_err(|error| format!("{error} in {setting}"))?;
    if logins
        .of(listener.name())
        .is_some_and(|own| !own.server.settings().mechanisms().contains(&mechanism))
    {
        return Err(format!("{setting} must be included in sasl.enabled.mechanisms"));
    }
    let prefix = name.to_ascii_lowercase();
    let line_name =
        format!("listener.name.{}.{prefix}.sasl.jaas.config", listener.name().to_ascii_lowercase());
    let filled = |name: &str| listener.get(name).filter(|text| !text.is_empty());
    let of_file =
        Some(server.jaas_modules(listener.name())).filter(|all| !all.is_empty()).map(jaas::to_line);
    let line = filled(&format!("{prefix}.sasl.jaas.config")).or(of_file);
    let line = line.ok_or_else(|| format!("set {line_name}"))?;
    let lookup = |wanted: &str| match wanted {
        "sasl.mechanism" => Some(name.clone()),
        "sasl.jaas.config" => Some(line.clone()),
        _ => filled(&format!("{prefix}.{wanted}")).or_else(|| filled(wanted)),
    };
    security
        .with_sasl(&lookup)
        .map_err(|error| format!("{error} (see {line_name}, or the JAAS file)"))
}

/// Returns a warning for each insecure controller listener. A loopback controller listener is exempt if all broker
/// listeners are PLAINTEXT anyway.
fn insecure_listener_warnings(server: &ServerConfig) -> impl Iterator<Item = String> {
    let is_open =
        server.listeners.iter().all(|one| one.security_protocol == SecurityProtocol::Plaintext);
    server.controller_listeners.iter().filter_map(move |listener| {
        let host = server.controller_loopback().unwrap_or(&listener.host);
        let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        let client_auth = server.listener_settings(&listener.name).get("ssl.client.auth");
        let anonymous = "every caller is User:ANONYMOUS, and unless the authorizer denies that user, it can read and change";
        let (lack, danger) = match listener.security_protocol {
            _ if is_local && is_open => return None,
            SecurityProtocol::Plaintext => ("is PLAINTEXT", anonymous),
            SecurityProtocol::Ssl if client_auth.as_deref() != Some("required") => ("demands no certificate", anonymous),
            SecurityProtocol::SaslPlaintext if !is_local => ("has no TLS", "anyone on the way can read"),
            _ => return None,
        };
        Some(format!(
            "the controller listener {listener} {lack}: {danger} all metadata, with its ACLs, SCRAM credentials and \
             passwords; use SASL_SSL, or SSL with ssl.client.auth=required, or a private network"
        ))
    })
}
