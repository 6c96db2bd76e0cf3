//! Tells a migration which configs of another cluster matter, and which of them this cluster would honour.

use super::protections;
use super::rules::TableRules;
use super::table::ConfigTable;
use super::topic::broker_names;
use crate::decide::ConfigRules;
use crate::image::{ConfigResource, ConfigResourceKind, Configs};
use headwater_settings::config::{ConfigSpec, Status};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The beginnings of the broker settings that describe one installation: its ids, paths, addresses and logins.
const OF_INSTALLATION: [&str; 19] = [
    "advertised.",
    "broker.id",
    "broker.rack",
    "cluster.id",
    "config.providers",
    "controller.",
    "cordoned.log.dirs",
    "inter.broker.",
    "listener",
    "log.dir",
    "metadata.log.dir",
    "metrics.",
    "node.id",
    "process.roles",
    "sasl.",
    "security.inter.broker.protocol",
    "ssl.",
    "worker.threads",
    "zookeeper.",
];

/// The exceptions, which decide a client's principal and so its ACLs.
const OF_PRINCIPALS: [&str; 4] = [
    "principal.builder.class",
    "sasl.oauthbearer.sub.claim.name",
    "ssl.client.auth",
    "ssl.principal.mapping.rules",
];

/// The definition of a broker setting, which may have a listener's prefix.
pub fn broker_spec(name: &str) -> Option<&'static ConfigSpec> {
    super::listener_settings::find_spec(name)
}

/// Whether clients can notice that a new cluster lacks this broker setting of the old one. That includes unknown names.
pub fn is_portable(name: &str) -> bool {
    match broker_spec(name) {
        Some(spec) if OF_PRINCIPALS.contains(&spec.name) => true,
        Some(spec) if protections::is_unsupported(spec.name) => true,
        Some(spec) if spec.status == Status::Inapplicable => false,
        _ => !OF_INSTALLATION.iter().any(|beginning| name.starts_with(beginning)),
    }
}

/// Whether a broker setting is the default of a topic config.
pub fn is_topic_default(name: &str) -> bool {
    let mut topics = ConfigTable::get().topics();
    topics.any(|spec| broker_names(spec.name).iter().any(|broker| broker.name == name))
}

impl TableRules {
    /// Splits a resource's configs into those that this cluster accepts together, and the reason against each other one.
    pub fn honoured(
        &self,
        resource: &ConfigResource,
        configs: &Configs,
    ) -> (Configs, BTreeMap<Arc<str>, String>) {
        let (mut accepted, none) = (Configs::new(), Configs::new());
        // A config may be valid only together with a later one.
        loop {
            let (count, mut refused) = (accepted.len(), BTreeMap::new());
            for (name, value) in configs {
                if accepted.contains_key(name) {
                    continue;
                }
                accepted.insert(Arc::clone(name), Arc::clone(value));
                let reason = match self.validate(resource, &accepted, &none) {
                    Ok(()) if has_effect(resource.kind, name) => continue,
                    Ok(()) => "Headwater does not implement it".to_owned(),
                    Err(error) => error.message.unwrap_or_default(),
                };
                accepted.remove(name);
                refused.insert(Arc::clone(name), reason);
            }
            if accepted.len() == count || refused.is_empty() {
                return (accepted, refused);
            }
        }
    }
}

/// A tuning setting counts too, because it changes no result.
fn has_effect(kind: ConfigResourceKind, name: &str) -> bool {
    super::spec_of(kind, name).is_some_and(|spec| spec.status != Status::Later)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(kind: ConfigResourceKind, name: &str, pairs: &[(&str, &str)]) -> Vec<String> {
        let configs = pairs.iter().map(|&(name, value)| (name.into(), value.into())).collect();
        let resource = ConfigResource { kind, name: name.into() };
        let (accepted, refused) = TableRules::default().honoured(&resource, &configs);
        assert_eq!(accepted.len() + refused.len(), pairs.len());
        refused.keys().map(ToString::to_string).collect()
    }

    #[test]
    fn each_config_without_effect_is_named() {
        let topic = [("a.vendors", "1"), ("retention.ms", "5"), ("segment.ms", "soon")];
        assert_eq!(refused(ConfigResourceKind::Topic, "t", &topic), ["a.vendors", "segment.ms"]);
        let cluster = [("log.retention.ms", "5"), ("num.io.threads", "9"), ("plugin.x", "1")];
        assert_eq!(refused(ConfigResourceKind::Broker, "", &cluster), ["plugin.x"]);
    }

    #[test]
    fn only_settings_that_clients_notice_are_portable() {
        let names = ["log.retention.hours", "vendor.x", "log.dirs", "num.io.threads"];
        assert_eq!(names.map(is_portable), [true, true, false, false]);
        assert_eq!(names.map(is_topic_default), [true, false, false, false]);
        let of_listener = ["listener.name.a.ssl.client.auth", "listener.name.a.ssl.key.password"];
        assert_eq!(of_listener.map(is_portable), [true, false]);
        assert!(is_portable("create.topic.policy.class.name"));
    }
}
