//! Security and policy settings that Headwater cannot honour.
//!
//! Ignoring one of them would remove a protection that the user configured, so the broker refuses to start. Key stores
//! and login modules are not checked here, but when the broker reads them.

use super::lints::LintWarning;
use super::listener_settings::{CLIENT_AUTH, find_spec, strip_listener};
use super::listeners::{SecurityProtocol, parse_protocol_map};
use super::providers::has_reference;
use super::rules::PER_LISTENER_ONLY;
use super::server::{ServerConfig, ServerConfigError};
use super::sources::{Setting, SourceLocation};
use headwater_security::acl::Policy;
use headwater_settings::PROVIDERS;
use headwater_settings::config::ConfigType;
use std::collections::BTreeMap;

const AUTHORIZER: &str = "authorizer.class.name";
const PROTOCOL_MAP: &str = "listener.security.protocol.map";

/// The unsupported settings, each with the consequence of ignoring it.
const PROTECTIONS: &[(&str, &str)] = &[
    ("create.topic.policy.class.name", "clients could create topics against the policy"),
    ("alter.config.policy.class.name", "clients could change configs against the policy"),
    ("client.quota.callback.class", "only the quotas of `headwater quota` would apply"),
    ("group.streams.topology.description.plugin.class", "brokers store no topology descriptions"),
];

/// Security settings that select a Java plugin, which Headwater cannot run. Each row has the setting, the values that
/// are accepted because they change nothing, and the suggested fix.
const JAVA_PLUGINS: &[(&str, &[&str], &str)] = &[
    (
        "principal.builder.class",
        &["org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"],
        "name the users with ssl.principal.mapping.rules or sasl.oauthbearer.sub.claim.name",
    ),
    (
        "ssl.engine.factory.class",
        &["org.apache.kafka.common.security.ssl.DefaultSslEngineFactory"],
        USE_STORES,
    ),
    ("ssl.provider", &["SunJSSE"], USE_STORES),
    ("ssl.keymanager.algorithm", &["SunX509", "NewSunX509", "PKIX"], USE_STORES),
    ("ssl.trustmanager.algorithm", &["SunX509", "SunPKIX", "PKIX", "X509", "X.509"], USE_STORES),
    ("security.providers", &[], USE_STORES),
];

const USE_STORES: &str = "use stores of the type JKS, PKCS12 or PEM";

/// Rejects a security setting that this broker does not support, unless its value is empty.
pub(super) fn check(setting: &Setting) -> Result<(), ServerConfigError> {
    match unsupported_reason(&setting.name, &setting.value) {
        Some(why) => {
            Err(ServerConfigError::NotYetSupported(format!("{}: {why}", setting.location)))
        }
        None => Ok(()),
    }
}

/// Rejects a multi-line private key whose lines were parsed as separate settings. Otherwise the warnings about unknown
/// names would print the key.
pub(super) fn split_key_error(setting: &Setting) -> Option<ServerConfigError> {
    let Setting { name, value, .. } = setting;
    let is_torn = name == "-----END" && value.contains("PRIVATE KEY");
    is_torn.then(|| {
        setting.error("a private key spans several lines: end each but the last with \\n\\")
    })
}

/// Whether a setting names a Java class that guards a cluster, and that Headwater cannot run.
pub(super) fn is_unsupported(name: &str) -> bool {
    PROTECTIONS.iter().any(|(protection, _)| *protection == name)
}

fn unsupported_reason(name: &str, value: &str) -> Option<String> {
    let (_, without) = PROTECTIONS.iter().find(|(protection, _)| *protection == name)?;
    let remedy = match name.ends_with(".policy.class.name") {
        true => "state the policy in topic.rules (see `headwater rule set --help`), and remove it",
        false => "remove it if that is acceptable",
    };
    let why = format!("{name} is not yet supported, and without it {without}: {remedy}");
    (!value.trim().is_empty()).then_some(why)
}

/// Returns an error message if this is a security setting that a running broker cannot apply.
pub(super) fn needs_restart(name: &str, value: &str) -> Option<String> {
    let row = find_spec(name).filter(|_| !value.trim().is_empty())?;
    let is_refused = match row.name {
        store if PER_LISTENER_ONLY.contains(&store) => has_reference(value),
        "listeners" | PROTOCOL_MAP => value.contains("SSL") || value.contains("SASL"),
        PROVIDERS | AUTHORIZER | "principal.builder.class" | "connections.max.reauth.ms" => true,
        // Allow Kerberos settings. No listener uses Kerberos, so ignoring them weakens nothing.
        kerberos if kerberos.starts_with("sasl.kerberos.") => false,
        // Allow the settings that only tune Java's implementation.
        "ssl.secure.random.implementation" => false,
        refresh if refresh.starts_with("sasl.login.refresh.") => false,
        other => other.starts_with("ssl.") || other.starts_with("sasl."),
    };
    let why = format!(
        "A running broker cannot apply this {name}: put it into the broker's settings, and restart it."
    );
    is_refused.then_some(why)
}

/// Checks the settings against the listeners and the authorizer. Adds warnings to `server`, and returns the errors.
pub(super) fn check_node(
    server: &mut ServerConfig,
    settings: &BTreeMap<String, Setting>,
) -> Vec<ServerConfigError> {
    let policy = Policy::from_settings(&|name| server.setting(name));
    let refusal = policy.as_ref().err().zip(settings.get(AUTHORIZER));
    let mut errors = Vec::from_iter(refusal.map(|(why, setting)| setting.error(why)));
    let mut listeners = server.listeners_in_use();
    let has_https = server
        .setting("metrics.ssl.enable")
        .is_some_and(|text| !text.eq_ignore_ascii_case("false"));
    listeners.extend(has_https.then(|| server.listener_settings("metrics")));
    let mut doubt = |location: &SourceLocation, text| {
        server.doubts.push(LintWarning { place: location.clone(), text })
    };
    let has_tls = has_https || listeners.iter().any(|one| one.protocol().uses_tls());
    let has_sasl = listeners.iter().any(|one| one.protocol().uses_sasl());
    for (name, protocol, is_used) in
        [("ssl.keystore.location", "TLS", has_tls), ("sasl.enabled.mechanisms", "SASL", has_sasl)]
    {
        if let Some(setting) = settings.get(name).filter(|_| !is_used) {
            doubt(
                &setting.location,
                format!(
                    "{name} is set, but none of the listeners uses {protocol}: see {PROTOCOL_MAP}"
                ),
            );
        }
    }
    if matches!(policy, Ok(None)) {
        for setting in ["super.users", "allow.everyone.if.no.acl.found"]
            .iter()
            .filter_map(|name| settings.get(*name))
        {
            let name = &setting.name;
            doubt(
                &setting.location,
                format!(
                    "{name} has no effect without {AUTHORIZER}: every client may do everything"
                ),
            );
        }
        if !has_tls && !has_sasl {
            return errors;
        }
    }
    if let Some(setting) = settings.get(CLIENT_AUTH).filter(|one| one.value.trim() == "required") {
        let with_login = listeners.iter().filter(|one| one.protocol() == SecurityProtocol::SaslSsl);
        for listener in with_login.filter(|one| one.own(CLIENT_AUTH).is_none()) {
            let name = listener.name().to_ascii_lowercase();
            let text = format!(
                "as in Kafka, {CLIENT_AUTH} does not count on a SASL_SSL listener: set listener.name.{name}.{CLIENT_AUTH}"
            );
            doubt(&setting.location, text);
        }
    }
    // Tolerate settings for any listener in the protocol map. Nodes may share one config file, so the listener may
    // belong to another node.
    let mapped = settings.get(PROTOCOL_MAP).and_then(|map| parse_protocol_map(&map.value).ok());
    let mapped = mapped.unwrap_or_default();
    for setting in settings.values().filter(|one| !one.value.trim().is_empty()) {
        let name = &setting.name;
        let is_for = |listener: &str| strip_listener(name, listener).is_some();
        if !name.starts_with("listener.name.") || listeners.iter().any(|one| is_for(one.name())) {
            errors.extend(check_value(setting).err().map(|why| setting.error(why)));
        } else if !mapped.keys().any(|one| is_for(one)) {
            let text = format!("{name} names no listener: correct the name, or remove the setting");
            match name.ends_with(CLIENT_AUTH) && setting.value.trim() == "required" {
                true => errors.push(setting.error(text)),
                false => doubt(&setting.location, text),
            }
        }
    }
    errors
}

/// Checks one setting of a node that uses TLS, SASL or an authorizer.
fn check_value(Setting { name, value, .. }: &Setting) -> Result<(), String> {
    let (Some(row), value) = (find_spec(name), value.trim()) else {
        // Catch a misspelt `ssl.client.auth`, such as one whose listener prefix lacks the listener's name.
        // `confluent.*` settings are exempt, because they configure Confluent's HTTP ports.
        return match name.contains("client.auth")
            && name.contains("ssl.")
            && !name.starts_with("confluent.")
        {
            true => Err(format!(
                "{name} is unknown, so clients would need no certificate: write {CLIENT_AUTH}"
            )),
            false => Ok(()),
        };
    };
    row.parse(value).map_err(|problem| problem.message)?;
    if row.kind == ConfigType::Password && has_reference(value) {
        return Err(format!("{name} refers to a provider that {PROVIDERS} does not list"));
    }
    match JAVA_PLUGINS.iter().find(|(part, ..)| *part == row.name) {
        Some((_, usual, remedy)) if !usual.iter().any(|one| one.eq_ignore_ascii_case(value)) => {
            Err(format!(
                "{name}={value} needs Java, which Headwater does not run: remove it, and {remedy}"
            ))
        }
        _ => Ok(()),
    }
}
