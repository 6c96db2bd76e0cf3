//! Handles the controller commands that alter configs.
//!
//! The caller supplies the rules for individual configs ([`ConfigRules`](super::ConfigRules)). This module has the
//! common rules: which resources may have configs, which operations exist, and that a resource changes atomically.

use super::admission::{self, Admission, GUARDS, TopicState};
use super::extensions::tiers;
use super::placement::CORDONED;
use super::topics::check_topic_name;
use super::transition::change_topic;
use super::{DecideContext, Emitter, check_item_count};
use crate::command::{
    AlterConfigs, CommandError, CommandReply, ConfigChange, ConfigOp, IncrementalAlterConfigs,
    ItemResult, ResourceChanges,
};
use crate::config::is_tiered;
use crate::image::{
    ConfigResource, ConfigResourceKind, Configs, Image, MIN_IN_SYNC_UNSET, PartitionImage,
    TopicImage,
};
use crate::limits;
use crate::record::{ConfigRecord, Kind};
use headwater_settings::topic_rules::{TOPIC_RULES, rules_without};
use headwater_types::topics::CONFIG_VALUE_BYTES_MAX;
use headwater_types::{BrokerId, ErrorCode};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) fn alter(
    out: &mut Emitter,
    command: &AlterConfigs,
    context: &mut DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    alter_all(out, &command.resources, command.validate_only, context, |changes, existing, _| {
        let mut configs = Configs::new();
        let mut touched = Vec::with_capacity(changes.changes.len());
        for change in &changes.changes {
            if let Some(value) = &change.value {
                configs.insert(change.name.as_str().into(), value.as_str().into());
                touched.push(Arc::from(change.name.as_str()));
            }
        }
        // Configs that the request omits revert to their defaults. Rules and protection stay, because a tool that does
        // not know them would lift them by accident.
        for (name, value) in GUARDS.iter().filter_map(|name| existing.get_key_value(*name)) {
            configs.entry(Arc::clone(name)).or_insert_with(|| Arc::clone(value));
        }
        let dropped = existing.keys().filter(|name| !configs.contains_key(*name));
        touched.extend(dropped.cloned().collect::<Vec<_>>());
        Ok(PlannedConfigs { configs, touched })
    })
}

pub(super) fn incremental_alter(
    out: &mut Emitter,
    command: &IncrementalAlterConfigs,
    context: &mut DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    alter_all(
        out,
        &command.resources,
        command.validate_only,
        context,
        |changes, existing, context| {
            let mut configs = existing.clone();
            let mut touched = Vec::with_capacity(changes.changes.len());
            for change in &changes.changes {
                let name: Arc<str> = change.name.as_str().into();
                match changed_value(&changes.resource, change, existing, context)? {
                    Some(value) => configs.insert(Arc::clone(&name), value.into()),
                    None => configs.remove(&name),
                };
                touched.push(name);
            }
            Ok(PlannedConfigs { configs, touched })
        },
    )
}

/// The configs that affect which replicas may lead a partition.
const ELECTION_CONFIGS: [&str; 2] = [MIN_IN_SYNC, UNCLEAN_ELECTION];
const DURABILITY: &str = "durability";
const MIN_IN_SYNC: &str = "min.insync.replicas";
const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";

/// A resource's configs after the change.
struct PlannedConfigs {
    configs: Configs,
    /// The names of the configs that the command lists, or removes by omitting them.
    touched: Vec<Arc<str>>,
}

fn alter_all(
    out: &mut Emitter,
    resources: &[ResourceChanges],
    validate_only: bool,
    context: &mut DecideContext<'_>,
    plan: impl Fn(&ResourceChanges, &Configs, &DecideContext<'_>) -> ItemResult<PlannedConfigs>,
) -> Result<CommandReply, CommandError> {
    check_item_count(resources.len())?;
    let duplicates = super::topics::duplicates(resources.iter().map(|changes| &changes.resource));
    let admission = Admission::new(out.image(), context);
    let mut results = Vec::with_capacity(resources.len());
    for changes in resources {
        let resource = &changes.resource;
        let invalid = |text: &str| CommandError::new(ErrorCode::InvalidRequest, text);
        let outcome = if duplicates.contains(resource) {
            Err(invalid("Each resource must appear at most once."))
        } else {
            check_changes(changes).and_then(|()| {
                let existing = out.image().configs(resource).map(Arc::clone).unwrap_or_default();
                let planned = plan(changes, &existing, context)?;
                check_resource_name(resource)?;
                context.policy.configs.validate(resource, &planned.configs, &existing)?;
                check_sizes(&planned.configs)?;
                check_exists(out.image(), resource)?;
                super::capacity::check_settings(
                    out.image(),
                    resource,
                    &planned.configs,
                    &existing,
                )?;
                tiers::check_level(out.image(), &planned.configs)?;
                admission::check_level(out.image(), &planned.configs, &existing)?;
                check_newly_dynamic(out.image(), &planned.configs)?;
                if resource.kind == ConfigResourceKind::Topic
                    && let Some(topic) = out.image().topic_named(&resource.name)
                {
                    let old = TopicState::of(topic);
                    let new = TopicState { configs: &planned.configs, ..old };
                    admission.check(out.image(), &topic.name, Some(old), new, context)?;
                    // That change deletes the records in the store.
                    if is_tiered(old.configs) && !is_tiered(new.configs) {
                        admission.check_deletion(topic)?;
                    }
                }
                Ok((existing, planned))
            })
        };
        match outcome {
            Ok((existing, planned)) => {
                admission::require_level(out, &planned.configs, &existing)?;
                emit_changes(out, resource, &existing, &planned)?;
                if resource.kind == ConfigResourceKind::Topic {
                    tiers::handle_config_change(out, &resource.name, context)?;
                }
                let is_changed = |name: &str| existing.get(name) != planned.configs.get(name);
                if ELECTION_CONFIGS.iter().any(|name| is_changed(name)) {
                    handle_config_change(out, resource, context)?;
                }
                results.push((resource.clone(), Ok(())));
            }
            Err(error) => results.push((resource.clone(), Err(error))),
        }
    }
    if validate_only {
        out.discard();
    }
    Ok(CommandReply::ConfigsAltered(results))
}

fn emit_changes(
    out: &mut Emitter,
    resource: &ConfigResource,
    existing: &Configs,
    planned: &PlannedConfigs,
) -> Result<(), CommandError> {
    let topic_id = match resource.kind {
        ConfigResourceKind::Topic => out.image().topic_id(&resource.name),
        _ => None,
    };
    for name in &planned.touched {
        let value = planned.configs.get(name);
        // Write a broker's configs even if they are unchanged, because the broker then reloads the files (key stores)
        // that they refer to.
        if value == existing.get(name) && resource.kind != ConfigResourceKind::Broker {
            continue;
        }
        out.emit(Kind::Config(ConfigRecord {
            resource_type: resource.kind.code().into(),
            topic_id: topic_id.map(Into::into),
            resource_name: match resource.kind {
                ConfigResourceKind::Topic => String::new(),
                _ => resource.name.to_string(),
            },
            name: name.to_string(),
            value: value.map(|value| value.to_string()),
        }))?;
    }
    Ok(())
}

/// Runs the checks that apply to every config: no duplicate keys, and no null value except in a deletion.
fn check_changes(changes: &ResourceChanges) -> Result<(), CommandError> {
    let invalid = |text: String| Err(CommandError::new(ErrorCode::InvalidRequest, text));
    let mut names = BTreeSet::new();
    if !changes.changes.iter().all(|change| names.insert(change.name.as_str())) {
        return invalid("Error due to duplicate config keys".to_owned());
    }
    let nulls: Vec<&str> = changes
        .changes
        .iter()
        .filter(|change| change.op != ConfigOp::Delete && change.value.is_none())
        .map(|change| change.name.as_str())
        .collect();
    if !nulls.is_empty() {
        return invalid(format!("Null value not supported for : {}", nulls.join(", ")));
    }
    Ok(())
}

/// The value of a config after a change; `None` for the default.
fn changed_value(
    resource: &ConfigResource,
    change: &ConfigChange,
    existing: &Configs,
    context: &DecideContext<'_>,
) -> ItemResult<Option<String>> {
    let operand = change.value.as_deref().unwrap_or_default();
    match change.op {
        ConfigOp::Set => return Ok(Some(operand.to_owned())),
        ConfigOp::Delete => return Ok(None),
        ConfigOp::Append | ConfigOp::Subtract => {}
    }
    let rules = &context.policy.configs;
    if !rules.is_list(resource, &change.name) {
        let text = match resource.kind {
            ConfigResourceKind::Broker => format!(
                "Config value {} is not allowed for config key: {}",
                change.op.name().to_ascii_lowercase(),
                change.name
            ),
            _ => format!(
                "Can't {} to key {} because its type is not LIST.",
                change.op.name(),
                change.name
            ),
        };
        return Err(CommandError::new(ErrorCode::InvalidConfig, text));
    }
    let current = existing.get(change.name.as_str()).map(|value| value.to_string());
    let current = current.or_else(|| rules.default_value(resource, &change.name));
    let current = current.unwrap_or_default();
    if change.name == TOPIC_RULES {
        // A rule is identified by its topics and its name, so an appended one replaces the old one.
        let mut kept = rules_without(&current, operand);
        kept.extend((change.op == ConfigOp::Append).then_some(operand));
        return Ok((!kept.is_empty()).then(|| kept.join(",")));
    }
    let mut parts: Vec<&str> =
        current.split(',').map(str::trim).filter(|part| !part.is_empty()).collect();
    for part in operand.split(',').map(str::trim) {
        let index = parts.iter().position(|&known| known == part);
        match (change.op, index) {
            (ConfigOp::Append, None) => parts.push(part),
            (ConfigOp::Subtract, Some(index)) => {
                parts.remove(index);
            }
            _ => {}
        }
    }
    Ok(Some(parts.join(",")))
}

/// A controller of 0.1.4 refuses each change of a resource that has a config which it takes for static or unknown.
pub(super) fn check_newly_dynamic(image: &Image, configs: &Configs) -> Result<(), CommandError> {
    for (name, level) in [
        ("transactional.id.expiration.ms", crate::version::TRANSACTIONAL_ID_DELETION),
        (headwater_types::topics::RETENTION_FROM_ARRIVAL, crate::version::ARRIVALS),
    ] {
        if configs.contains_key(name) && super::features::is_below(image, level) {
            let text = format!("{name} can change at run time once headwater.version is {level}.");
            return Err(CommandError::new(ErrorCode::UnsupportedVersion, text));
        }
    }
    Ok(())
}

/// Checks Headwater's own limits on a resource's configs: their count, and the sizes of their names and values.
pub(super) fn check_sizes(configs: &Configs) -> Result<(), CommandError> {
    let refuse = |text: String| Err(CommandError::new(ErrorCode::InvalidConfig, text));
    if configs.len() > limits::CONFIGS_PER_RESOURCE_MAX {
        return refuse(format!(
            "A resource has at most {} configs.",
            limits::CONFIGS_PER_RESOURCE_MAX
        ));
    }
    for (name, value) in configs {
        if name.len() > limits::CONFIG_NAME_BYTES_MAX {
            return refuse(format!(
                "The name of a config is longer than {} bytes.",
                limits::CONFIG_NAME_BYTES_MAX
            ));
        }
        if value.len() > CONFIG_VALUE_BYTES_MAX {
            return refuse(format!(
                "The value of config {name} is longer than {} bytes.",
                CONFIG_VALUE_BYTES_MAX
            ));
        }
    }
    Ok(())
}

fn check_resource_name(resource: &ConfigResource) -> Result<(), CommandError> {
    let invalid = |text: &str| Err(CommandError::new(ErrorCode::InvalidRequest, text));
    if resource.name.len() > limits::RESOURCE_NAME_BYTES_MAX {
        return invalid("The name of the resource is too long.");
    }
    match resource.kind {
        ConfigResourceKind::Topic if resource.name.is_empty() => {
            invalid("Default topic resources are not allowed.")
        }
        ConfigResourceKind::Topic => check_topic_name(&resource.name),
        ConfigResourceKind::Broker if resource.name.is_empty() => Ok(()),
        ConfigResourceKind::Broker => match resource.name.parse::<i32>() {
            Err(_) => invalid("Unable to parse broker name as a base 10 number."),
            Ok(id) if id < 0 => invalid("Invalid negative broker ID."),
            Ok(_) => Ok(()),
        },
        ConfigResourceKind::ClientMetrics if resource.name.is_empty() => {
            invalid("Subscription name can't be empty")
        }
        ConfigResourceKind::Group if resource.name.is_empty() => {
            invalid("Default group resources are not allowed.")
        }
        ConfigResourceKind::ClientMetrics | ConfigResourceKind::Group => Ok(()),
    }
}

fn check_exists(image: &Image, resource: &ConfigResource) -> Result<(), CommandError> {
    match resource.kind {
        ConfigResourceKind::Topic if image.topic_named(&resource.name).is_none() => {
            Err(CommandError::new(
                ErrorCode::UnknownTopicOrPartition,
                format!("The topic '{}' does not exist.", resource.name),
            ))
        }
        ConfigResourceKind::Broker if !resource.name.is_empty() => {
            let id = resource.name.parse().map(BrokerId).ok();
            match id.filter(|&id| image.broker(id).is_some()) {
                Some(_) => Ok(()),
                None => Err(CommandError::new(
                    ErrorCode::BrokerIdNotRegistered,
                    format!("No node with id {} found.", resource.name),
                )),
            }
        }
        _ => Ok(()),
    }
}

/// Updates the leaders and eligible replicas after a config change.
///
/// A lower `min.insync.replicas` lets the leader commit records that the ELR members lack, so they are no longer
/// eligible. Enabling unclean elections gives a leaderless partition a leader at once.
fn handle_config_change(
    out: &mut Emitter,
    resource: &ConfigResource,
    context: &DecideContext<'_>,
) -> Result<(), CommandError> {
    let image = out.image().clone();
    let topics = match resource.kind {
        ConfigResourceKind::Topic => image.topic_named(&resource.name).into_iter().collect(),
        ConfigResourceKind::Broker => image.topics().collect(),
        ConfigResourceKind::ClientMetrics | ConfigResourceKind::Group => Vec::new(),
    };
    for topic in topics {
        let select = |one: &PartitionImage| {
            one.leader.is_none() || !one.elr.is_empty() || one.is_reassigning()
        };
        change_topic(out, context, topic, select, |_| {})?;
    }
    Ok(())
}

/// If the controller was started with `min.insync.replicas`, records it as the default of a cluster with several
/// brokers, as Apache Kafka does. It must be the same on all nodes, because leaders use it for commits and the
/// controller for elections.
pub(super) fn record_default_min_isr(
    out: &mut Emitter,
    context: &DecideContext<'_>,
) -> Result<(), CommandError> {
    let (before, all) = (out.image().clone(), ConfigResource::all_brokers());
    let value = context.policy.configs.set_at_start(MIN_IN_SYNC);
    if value.is_none()
        || before.broker_count() < 2
        || config_override(&before, &all, MIN_IN_SYNC).is_some()
    {
        return Ok(());
    }
    out.emit(Kind::Config(ConfigRecord {
        resource_type: all.kind.code().into(),
        name: MIN_IN_SYNC.to_owned(),
        value,
        ..ConfigRecord::default()
    }))?;
    handle_config_change(out, &all, context)
}

/// Clears `cordoned.log.dirs` of an unregistered broker, so that a later broker with its id can take replicas.
/// Otherwise only the removed broker could clear that config.
pub(super) fn uncordon(out: &mut Emitter, broker: BrokerId) -> Result<(), CommandError> {
    let resource = ConfigResource::broker(broker);
    if config_override(out.image(), &resource, CORDONED).is_none() {
        return Ok(());
    }
    out.emit(Kind::Config(ConfigRecord {
        resource_type: resource.kind.code().into(),
        resource_name: resource.name.to_string(),
        name: CORDONED.to_owned(),
        ..ConfigRecord::default()
    }))
}

fn config_override<'a>(
    image: &'a Image,
    resource: &ConfigResource,
    name: &str,
) -> Option<&'a Arc<str>> {
    image.configs(resource)?.get(name)
}

/// The configs of a topic that decide which replicas may lead.
#[derive(Clone, Copy, Debug)]
pub(super) struct ElectionRules {
    /// The topic's `min.insync.replicas`, to be passed to [`PartitionImage::min_in_sync`].
    pub(super) min_in_sync: usize,
    /// `unclean.leader.election.enable`.
    pub(super) unclean: bool,
}

impl ElectionRules {
    /// Reads each rule from the topic's config, else from the cluster default, else from the controller's static
    /// config.
    pub(super) fn of(image: &Image, topic: &TopicImage, context: &DecideContext<'_>) -> Self {
        Self::of_configs(image, &topic.configs, context)
    }

    /// Like `of`, for a topic that does not exist yet.
    pub(super) fn of_configs(
        image: &Image,
        configs: &Configs,
        context: &DecideContext<'_>,
    ) -> Self {
        let find = |name: &str| {
            let common = || config_override(image, &ConfigResource::all_brokers(), name);
            let set = configs.get(name).or_else(common).map(ToString::to_string);
            set.or_else(|| context.policy.configs.set_at_start(name))
        };
        let min_in_sync = find(MIN_IN_SYNC).and_then(|value| value.trim().parse().ok());
        Self {
            min_in_sync: min_in_sync.unwrap_or(MIN_IN_SYNC_UNSET.into()),
            unclean: find(UNCLEAN_ELECTION)
                .is_some_and(|one| one.trim().eq_ignore_ascii_case("true")),
        }
    }
}

/// Whether a partition commits records only after an fsync, regardless of which replica leads. `by_default` applies if
/// the metadata does not set `durability`.
pub(super) fn is_synced(
    image: &Image,
    topic: &TopicImage,
    partition: &PartitionImage,
    by_default: bool,
) -> bool {
    partition.replicas.iter().all(|&broker| {
        let own = topic.configs.get(DURABILITY);
        own.or_else(|| config_override(image, &ConfigResource::broker(broker), DURABILITY))
            .or_else(|| config_override(image, &ConfigResource::all_brokers(), DURABILITY))
            .map_or(by_default, |durability| syncs(durability))
    })
}

fn syncs(durability: &str) -> bool {
    durability.trim() == "fsync"
}
