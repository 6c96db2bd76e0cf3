//! Decides whether a dynamic config of a broker, or of all brokers, takes effect.
//!
//! Kafka accepts any name, because its plug-ins define their own, and Headwater has none. A tuning setting of Kafka's
//! passes, because it changes no result.

use super::layers::Overrides;
use super::listener_settings::find_spec;
use super::protections::needs_restart;
use super::rules::{BrokerScope, PER_IP, PER_LISTENER_ONLY, validate_broker_configs};
use super::server::ServerConfig;
use super::spelling::right_name;
use super::table::ConfigTable;
use crate::image::{ConfigResourceKind, Image};
use headwater_security::acl::effect::{NoEffect, quoted};
use headwater_settings::config::{ConfigSpec, Status, UpdateMode, split_list};
use headwater_settings::topic_rules::TOPIC_RULES;
use headwater_types::nearest;
use headwater_types::topics::{DELETION_PROTECTION, check_name};
use std::collections::BTreeSet;

const RESTART: &str = "put it into the broker's settings, and restart it";

/// Checks one config by itself. No error quotes a password, or the value of an unknown name.
pub(crate) fn check_dynamic(
    server: &ServerConfig,
    image: &Image,
    scope: BrokerScope,
    (name, value): (&str, &str),
) -> Result<(), NoEffect> {
    let spec = find_spec(name).ok_or_else(|| unknown(name))?;
    // The limit for each address is valid only together with its overrides, so the controller checks it.
    if name != PER_IP {
        let alone = Overrides::from([(name.into(), value.into())]);
        validate_broker_configs(scope, &alone).map_err(|problem| NoEffect {
            message: problem.message,
            remedy: dynamic_name(name).map(|right| format!("set {right} instead")),
        })?;
    }
    // An empty value is a value too: it turns the check of host names off, for example.
    if let Some(why) = needs_restart(name, if value.trim().is_empty() { "none" } else { value }) {
        return Err(NoEffect::bare(why));
    }
    if let Some((listener, _)) =
        name.strip_prefix("listener.name.").and_then(|it| it.split_once('.'))
    {
        return check_listener(server, image, scope, listener, spec);
    }
    match spec.name {
        _ if spec.status == Status::Later => {
            Err(NoEffect::bare(format!("Headwater does not implement {name}")))
        }
        "listeners" | "listener.security.protocol.map" => {
            Err(NoEffect::new(format!("a running broker cannot apply {name}"), RESTART))
        }
        "metric.reporters"
            if split_list(value).iter().any(|it| Some(&**it) != spec.default_text()) =>
        {
            let text = format!("{name} needs Java, which Headwater does not run");
            Err(NoEffect::new(text, "read the metrics at metrics.listener"))
        }
        "errors.deadletterqueue.topic.name.prefix"
            if check_name(&format!("{}a", value.trim())).is_err() =>
        {
            let text = format!("no topic's name begins with {}", quoted(value));
            Err(NoEffect::new(text, "give one prefix, without a '*'"))
        }
        _ if scope == BrokerScope::OneBroker && is_for_cluster_only(name) => {
            Err(NoEffect::bare(format!("{name} is set for the whole cluster.")))
        }
        _ => Ok(()),
    }
}

/// The controller reads these only from the cluster's configs, and any broker may come to run the balancer. Each broker
/// applies the balancer's throttle itself.
fn is_for_cluster_only(name: &str) -> bool {
    let is_of_balancer = name.starts_with("balancer.") || name.starts_with("confluent.balancer.");
    (is_of_balancer && name != "confluent.balancer.throttle.bytes.per.second")
        || [TOPIC_RULES, "unclean.leader.election.enable"].contains(&name)
}

/// Another name for the same thing, which a running broker takes.
fn dynamic_name(name: &str) -> Option<&'static str> {
    let is_dynamic =
        |name: &&str| find_spec(name).is_some_and(|it| it.update != UpdateMode::ReadOnly);
    right_name(ConfigResourceKind::Broker, name).filter(is_dynamic)
}

fn unknown(name: &str) -> NoEffect {
    let table = ConfigTable::get();
    let remedy = match right_name(ConfigResourceKind::Broker, name) {
        Some(right) if dynamic_name(name).is_some() => format!("write {right}"),
        Some(right) => format!("write {right} into the brokers' settings, and restart them"),
        None if name == DELETION_PROTECTION => {
            format!("set it on a topic, or for all with `headwater rule set '*' {name}=true`")
        }
        None if table.topic(name).is_some() => "set it on each topic".to_owned(),
        None if table.group(name).is_some() => "set it on each group".to_owned(),
        None => match nearest(name, table.brokers().map(|spec| spec.name)) {
            Some(near) => format!("did you mean {near}?"),
            None => "`headwater config list brokers` shows the names".to_owned(),
        },
    };
    NoEffect::new(format!("brokers have no config {}", quoted(name)), remedy)
}

/// Checks `listener.name.LISTENER.SETTING`.
fn check_listener(
    server: &ServerConfig,
    image: &Image,
    scope: BrokerScope,
    listener: &str,
    spec: &ConfigSpec,
) -> Result<(), NoEffect> {
    let mut names = BTreeSet::new();
    let which = if PER_LISTENER_ONLY.contains(&spec.name) {
        let with_tls = server.listeners_in_use().into_iter().filter(|it| it.protocol().uses_tls());
        names.extend(with_tls.map(|it| it.name().to_ascii_lowercase()));
        if server.setting("metrics.ssl.enable").is_some_and(|it| it.eq_ignore_ascii_case("true")) {
            names.insert("metrics".to_owned());
        }
        "with TLS"
    } else if spec.status == Status::Inapplicable
        || ["max.connections", "max.connection.creation.rate"].contains(&spec.name)
    {
        names.extend(server.listeners.iter().map(|it| it.name.to_ascii_lowercase()));
        if scope == BrokerScope::ClusterDefault {
            let of_all = image.brokers().flat_map(|broker| &broker.endpoints);
            names.extend(of_all.map(|it| it.name.to_ascii_lowercase()));
        }
        "for clients"
    } else {
        let text = format!("a running broker cannot apply {} to one listener", spec.name);
        return Err(match spec.update {
            UpdateMode::ClusterWide => NoEffect::new(text, "leave the listener's prefix out"),
            UpdateMode::PerBroker | UpdateMode::ReadOnly => NoEffect::new(text, RESTART),
        });
    };
    if names.contains(&listener.to_ascii_lowercase()) {
        return Ok(());
    }
    let text = format!("there is no listener {} {which}", quoted(listener));
    let remedy = format!("name one of [{}]", Vec::from_iter(names).join(", "));
    Err(NoEffect::new(text, remedy))
}
