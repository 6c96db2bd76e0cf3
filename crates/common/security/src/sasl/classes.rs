//! The Java classes that SASL settings may name. The list is closed (CVE-2025-27819).
//!
//! Any other class is rejected rather than ignored, because it might check more than Kafka's class does.

use super::{Mechanism, SettingsError};
use crate::jaas::Module;

const PACKAGE: &str = "org.apache.kafka.common.security.";
const PLAIN: &str = "plain.PlainLoginModule";
const SCRAM: &str = "scram.ScramLoginModule";
const OAUTH: &str = "oauthbearer.OAuthBearerLoginModule";

/// For each setting, the classes of Kafka whose work is built in.
const BUILT_IN: [(&str, &[&str]); 6] = [
    (
        "sasl.login.class",
        &["authenticator.DefaultLogin", "oauthbearer.internals.OAuthBearerRefreshingLogin"],
    ),
    (
        "sasl.login.callback.handler.class",
        &[
            "oauthbearer.OAuthBearerLoginCallbackHandler",
            "oauthbearer.secured.OAuthBearerLoginCallbackHandler",
        ],
    ),
    (
        "sasl.client.callback.handler.class",
        &[
            "authenticator.SaslClientCallbackHandler",
            "oauthbearer.internals.OAuthBearerSaslClientCallbackHandler",
        ],
    ),
    (
        "sasl.server.callback.handler.class",
        &[
            "plain.internals.PlainServerCallbackHandler",
            "scram.internals.ScramServerCallbackHandler",
            "oauthbearer.OAuthBearerValidatorCallbackHandler",
            "oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
        ],
    ),
    (
        "sasl.oauthbearer.jwt.retriever.class",
        &[
            "oauthbearer.DefaultJwtRetriever",
            "oauthbearer.ClientCredentialsJwtRetriever",
            "oauthbearer.FileJwtRetriever",
        ],
    ),
    (
        "sasl.oauthbearer.jwt.validator.class",
        &[
            "oauthbearer.DefaultJwtValidator",
            "oauthbearer.BrokerJwtValidator",
            "oauthbearer.ClientJwtValidator",
        ],
    ),
];

/// Checks the `sasl.*.class` settings.
///
/// # Errors
/// One of them names a class whose work is not built in.
pub fn check_classes(lookup: &dyn Fn(&str) -> Option<String>) -> Result<(), SettingsError> {
    for (setting, built_in) in BUILT_IN {
        let class = lookup(setting).unwrap_or_default();
        let class = class.trim();
        if !class.is_empty() && !built_in.contains(&within_kafka(class)) {
            return Err(SettingsError(format!(
                "{setting} names the Java class {class}, which Headwater cannot run; remove the setting, and use \
                 PLAIN, SCRAM or OAUTHBEARER with signed tokens"
            )));
        }
    }
    Ok(())
}

/// The module with which a client logs in. As in Kafka, the modules of PLAIN and SCRAM stand in for each other.
///
/// # Errors
/// No module fits, or one is not Kafka's.
pub fn module_for(mechanism: Mechanism, modules: &[Module]) -> Result<&Module, SettingsError> {
    check_modules(mechanism, modules)?;
    let own = || modules.iter().filter(|module| serves(module, mechanism));
    let has_user = |module: &&Module| {
        mechanism != Mechanism::OAuthBearer && module.option("username").is_some()
    };
    own()
        .find(has_user)
        .or_else(|| modules.iter().find(has_user))
        .or_else(|| own().next())
        .ok_or_else(|| {
            SettingsError(format!(
                "{mechanism} needs the login module {PACKAGE}{} in sasl.jaas.config",
                class_of(mechanism)
            ))
        })
}

/// Rejects modules that are not Kafka's. A Kerberos module may be listed next to the mechanism's module, because only
/// GSSAPI uses it.
pub(super) fn check_modules(mechanism: Mechanism, modules: &[Module]) -> Result<(), SettingsError> {
    let is_served = modules.iter().any(|module| serves(module, mechanism));
    let is_harmless = |class: &str| {
        [PLAIN, SCRAM, OAUTH].contains(&within_kafka(class))
            || is_served && class.ends_with(".Krb5LoginModule")
    };
    match modules.iter().map(Module::class).find(|class| !is_harmless(class)) {
        None => Ok(()),
        Some(class) => Err(SettingsError(format!(
            "the login module {class} is a Java class that Headwater cannot run; for {mechanism} use {PACKAGE}{}",
            class_of(mechanism)
        ))),
    }
}

pub(super) fn serves(module: &Module, mechanism: Mechanism) -> bool {
    within_kafka(module.class()) == class_of(mechanism)
}

fn class_of(mechanism: Mechanism) -> &'static str {
    match mechanism {
        Mechanism::Plain => PLAIN,
        Mechanism::Scram(_) => SCRAM,
        Mechanism::OAuthBearer => OAUTH,
    }
}

/// The class name after Kafka's package prefix, or an empty string. Spark and Flink shade the package under another
/// prefix.
fn within_kafka(class: &str) -> &str {
    class.split_once(PACKAGE).unwrap_or_default().1
}
