//! Code shared by the config APIs: resource types, authorization, and the common part of AlterConfigs and
//! IncrementalAlterConfigs.

use super::support::{
    CLUSTER_NOT_ALLOWED, GROUP_NOT_ALLOWED, Refusal, TOPIC_NOT_ALLOWED, code_and_message, outcome,
    refusal_of,
};
use crate::authorizer::{Operation, Resource};
use crate::call::Call;
use crate::outbox::Wake;
use headwater_metadata::command::{CommandReply, ConfigChange, ConfigOp, ResourceChanges};
use headwater_metadata::config::is_tiered;
use headwater_metadata::effect;
use headwater_metadata::image::{ConfigResource, ConfigResourceKind, Configs};
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The resource type of a broker's loggers (KIP-412). Log levels are not metadata: they are not stored, and are lost
/// when the broker stops.
pub(super) const BROKER_LOGGER: i8 = 8;

/// The config that names the log directories that get no new replicas.
const CORDONED: &str = "cordoned.log.dirs";

/// Builds configs from name-value pairs. Null values are ignored.
///
/// # Errors
/// A name has two values. Kafka would take the last one.
pub(super) fn overrides_of<'a>(
    pairs: impl Iterator<Item = (&'a Str, &'a Option<Str>)>,
) -> Result<Configs, Refusal> {
    let mut configs = Configs::new();
    for (name, value) in pairs {
        let Some(value) = value.as_deref() else { continue };
        let earlier = configs.insert(Arc::from(&**name), Arc::from(value));
        if earlier.is_some_and(|earlier| *earlier != *value) {
            let text = format!("{:.255} has two values. Give it once.", &**name);
            return Err((ErrorCode::InvalidConfig, Some(Str::from(text))));
        }
    }
    Ok(configs)
}

/// Checks that the requester is authorized for `operation` on a resource's configs.
///
/// # Errors
/// Kafka's authorization error and message for that resource type.
pub(super) fn check_allowed(
    call: &Call<'_>,
    operation: Operation,
    kind: Option<ConfigResourceKind>,
    name: &str,
) -> Result<(), Refusal> {
    let (resource, code, text) = match kind {
        Some(ConfigResourceKind::Topic) => {
            (Resource::Topic(name), ErrorCode::TopicAuthorizationFailed, TOPIC_NOT_ALLOWED)
        }
        Some(ConfigResourceKind::Group) => {
            (Resource::Group(name), ErrorCode::GroupAuthorizationFailed, GROUP_NOT_ALLOWED)
        }
        // A `kind` of `None` means the BROKER_LOGGER resource type.
        Some(ConfigResourceKind::Broker | ConfigResourceKind::ClientMetrics) | None => {
            (Resource::Cluster, ErrorCode::ClusterAuthorizationFailed, CLUSTER_NOT_ALLOWED)
        }
    };
    if call.allows(operation, resource) { Ok(()) } else { Err((code, Some(text))) }
}

/// One resource of an AlterConfigs or IncrementalAlterConfigs request.
pub(super) struct AlteredResource {
    pub resource_type: i8,
    pub name: Str,
    /// The changes in request order, or the error for an invalid one.
    pub changes: Result<Vec<ConfigChange>, Refusal>,
}

/// A config change request, split into the results decided on this broker and the changes for the controller.
pub(super) struct PreprocessedConfigs {
    /// One result for each resource, in request order.
    pub refusals: Vec<(i8, Str, Refusal)>,
    /// The changes to send to the controller.
    pub changes: Vec<ResourceChanges>,
    /// For each entry of `changes`, its index in `refusals`.
    result_indexes: Vec<usize>,
}

/// Splits the resources into those that this broker handles or rejects itself, and those whose changes go to the
/// controller.
pub(super) fn preprocess(
    call: &Call<'_>,
    resources: Vec<AlteredResource>,
    twice: &BTreeSet<(i8, Str)>,
    loggers: fn(&Call<'_>, &AlteredResource) -> Result<(), Refusal>,
) -> PreprocessedConfigs {
    let mut sorted = PreprocessedConfigs {
        refusals: Vec::new(),
        changes: Vec::new(),
        result_indexes: Vec::new(),
    };
    for altered in resources {
        let invalid = |text| (ErrorCode::InvalidRequest, Some(Str::from_static(text)));
        let checked = if twice.contains(&(altered.resource_type, altered.name.clone())) {
            Err(invalid("Each resource must appear at most once."))
        } else if altered.resource_type == BROKER_LOGGER {
            loggers(call, &altered).map(|()| None)
        } else {
            to_metadata(call, &altered).map(Some)
        };
        let AlteredResource { resource_type, name, .. } = altered;
        let refusal = match checked {
            Err(refusal) => refusal,
            Ok(None) => (ErrorCode::None, None),
            Ok(Some(changes)) => {
                sorted.result_indexes.push(sorted.refusals.len());
                sorted.changes.push(changes);
                (ErrorCode::UnknownServerError, None)
            }
        };
        sorted.refusals.push((resource_type, name, refusal));
    }
    sorted
}

/// Authorizes and validates one resource's config changes, and converts them for the controller. It is for resources
/// whose configs are stored in the cluster metadata.
fn to_metadata(call: &Call<'_>, altered: &AlteredResource) -> Result<ResourceChanges, Refusal> {
    let kind = ConfigResourceKind::from_code(altered.resource_type).ok_or_else(|| {
        let text = format!("Unknown resource type {}", altered.resource_type);
        (ErrorCode::InvalidRequest, Some(Str::from(text)))
    })?;
    // Authorize first, because the other checks reveal information about the broker's files (CVE-2026-112375).
    check_allowed(call, Operation::AlterConfigs, Some(kind), &altered.name)?;
    let changes = altered.changes.clone()?;
    if kind == ConfigResourceKind::Broker && !altered.name.is_empty() {
        check_is_this_broker(call, &altered.name)?;
        check_cordoned_log_dirs(call, &changes)?;
    }
    if kind == ConfigResourceKind::Topic {
        let set = changes.iter().filter(|change| change.op == ConfigOp::Set);
        let set =
            set.filter_map(|it| Some((Arc::from(&*it.name), Arc::from(it.value.as_deref()?))));
        check_store(call, &altered.name, &set.collect())?;
    }
    if kind == ConfigResourceKind::Group {
        check_dead_letter_prefix(call, &changes)?;
    }
    let resource = ConfigResource { kind, name: Arc::from(&*altered.name) };
    let changes = ResourceChanges { resource, changes };
    effect::check_configs(call.node.server(), &call.view.image, &changes).map_err(refusal_of)?;
    Ok(changes)
}

/// Checks the prefix of a dead-letter topic's name. The broker does this, because the prefix can change at runtime and
/// the controller's validation sees only the startup settings.
fn check_dead_letter_prefix(call: &Call<'_>, changes: &[ConfigChange]) -> Result<(), Refusal> {
    let name = "errors.deadletterqueue.topic.name";
    let prefix = call.view.settings.dead_letter_topic_prefix.as_str();
    let set = changes.iter().filter(|change| change.name == name && change.op == ConfigOp::Set);
    let mut topics = set.filter_map(|change| change.value.as_deref()).map(str::trim);
    if topics.all(|topic| topic.is_empty() || topic.starts_with(prefix)) {
        return Ok(());
    }
    let text = format!("{name} must begin with {prefix} (the brokers' {name}.prefix)");
    Err((ErrorCode::InvalidConfig, Some(Str::from(text))))
}

/// Rejects enabling tiered storage for a topic while this broker's object store is misconfigured, because the topic
/// would fill the local disks.
pub(super) fn check_store(call: &Call<'_>, topic: &str, configs: &Configs) -> Result<(), Refusal> {
    let image = &call.view.image;
    if !is_tiered(configs) || image.topic_id(topic).and_then(|id| image.tier_topic(id)).is_some() {
        return Ok(());
    }
    let Some(problem) = call.node.remote_tier().and_then(|tier| tier.misconfiguration()) else {
        return Ok(());
    };
    let text = format!("Tiered storage does not work on broker {}: {problem}", call.node.me().0);
    Err((ErrorCode::InvalidConfig, Some(Str::from(text))))
}

/// Checks that `name` is this broker's id. A per-broker config change must be sent to the affected broker, because only
/// that broker knows its static configuration.
fn check_is_this_broker(call: &Call<'_>, name: &str) -> Result<(), Refusal> {
    let me = call.node.me().0;
    let text = match name.parse::<i32>() {
        Ok(id) if id == me => return Ok(()),
        Ok(_) => format!("Unexpected broker id, expected {me}, but received {name}"),
        Err(_) => format!("Node id must be an integer, but it is: {name}"),
    };
    Err((ErrorCode::InvalidRequest, Some(Str::from(text))))
}

/// Checks that every log directory to be cordoned is one of this broker's.
fn check_cordoned_log_dirs(call: &Call<'_>, changes: &[ConfigChange]) -> Result<(), Refusal> {
    let named = changes
        .iter()
        .filter(|change| change.name == CORDONED && change.op != ConfigOp::Subtract)
        .filter_map(|change| change.value.as_deref());
    let missing: Vec<&str> = named.flat_map(|list| call.node.unknown_log_dirs(list)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let text = format!(
        "requirement failed: All entries in cordoned.log.dirs must be present in log.dirs or \
         log.dir. Missing entries : {}",
        missing.join(", ")
    );
    Err((ErrorCode::InvalidRequest, Some(Str::from(text))))
}

impl PreprocessedConfigs {
    /// Merges the controller's decisions into the results.
    pub fn finish(&mut self, wake: Wake) -> Vec<(i8, Str, Refusal)> {
        let mut refusals = std::mem::take(&mut self.refusals);
        let outcomes = outcome(wake, |reply| match reply {
            CommandReply::ConfigsAltered(outcomes) => Some(outcomes),
            _ => None,
        });
        let decided: Vec<Refusal> = match outcomes {
            Ok(outcomes) => {
                outcomes.into_iter().map(|(_, outcome)| code_and_message(outcome)).collect()
            }
            Err(error) => vec![refusal_of(error); self.result_indexes.len()],
        };
        for (&index, decided) in self.result_indexes.iter().zip(decided) {
            if let Some((_, _, refusal)) = refusals.get_mut(index) {
                *refusal = decided;
            }
        }
        refusals
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_config_must_keep_its_value() {
        let configs = |last: &'static str| {
            let given = [("a", Some("1")), ("b", None), ("a", Some(last))]
                .map(|(name, value)| (Str::from_static(name), value.map(Str::from_static)));
            overrides_of(given.iter().map(|(name, value)| (name, value)))
        };
        assert_eq!(configs("1"), Ok(Configs::from([("a".into(), "1".into())])));
        assert_eq!(configs("2").unwrap_err().0, ErrorCode::InvalidConfig);
    }
}
