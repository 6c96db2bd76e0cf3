//! Copies the effective configs of the source's topics, including values inherited from the source's broker defaults.

use super::findings::{Findings, Side};
use super::{Pass, split_outcomes};
use crate::shared::submit;
use headwater_client::admin::{self, ConfigEntry, ConfigSource, DescribeConfigs};
use headwater_metadata::command::{
    Command, CommandReply, ConfigChange, ConfigOp, IncrementalAlterConfigs, ResourceChanges,
};
use headwater_metadata::config::{ConfigTable, Layers, TableRules, describe_topic};
use headwater_metadata::decide::ConfigRules;
use headwater_metadata::extension::MirrorTopic;
use headwater_metadata::image::{ConfigResource, Configs};
use headwater_protocol::extension::mirror::finding;
use headwater_types::topics::{DELETION_PROTECTION, RETENTION_FROM_ARRIVAL};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const TOPICS_PER_COMMAND_MAX: usize = 200;

/// Configs that always get a topic-level override, even if the source's value equals this cluster's default. A later
/// change of that default could otherwise delete records.
const ALWAYS_SET: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];

/// Before Kafka 3.6, one limit applies to timestamps in both directions. Until 4.0 it applies wherever the newer limit
/// has its default.
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";
const TIMESTAMP_LIMITS: [&str; 2] =
    ["message.timestamp.after.max.ms", "message.timestamp.before.max.ms"];

const REGISTRY_URL: &str = "confluent.schema.registry.url";
const TIERING: &str = "remote.storage.enable";
const LOCAL_RETENTION_PREFIX: &str = "local.retention.";

const TABLE_PREFIX: &str = "headwater.iceberg.";
const TABLE_MODE: &str = "headwater.iceberg.mode";
/// With it, Connect's workers write no table while the topic is a read-only copy.
const TABLE_IS_MIRRORED: &str = "headwater.iceberg.mirrored";

/// Whether a config restricts what clients may write. Such a config is copied even if Apache Kafka lacks it.
fn is_protection(name: &str) -> bool {
    name.starts_with("confluent.key.")
        || name.starts_with("confluent.value.")
        || name == "errors.deadletterqueue.group.enable"
}

/// Whether a topic config is specific to one cluster, and so is not mirrored.
fn is_cluster_specific(name: &str) -> bool {
    ["min.insync.replicas", "unclean.leader.election.enable", "message.format.version"]
        .contains(&name)
        || name.ends_with(".throttled.replicas")
        || name.starts_with("remote.")
        || name.starts_with(LOCAL_RETENTION_PREFIX)
        || (!is_protection(name) && ConfigTable::get().topic(name).is_some_and(|spec| spec.own))
}

/// Replaces the old limit for timestamps by the two that have succeeded it.
fn translate_timestamp_limit(mut entries: Vec<ConfigEntry>) -> Vec<ConfigEntry> {
    let Some(at) = entries.iter().position(|entry| entry.name == TIMESTAMP_DIFFERENCE) else {
        return entries;
    };
    let (old, unlimited) = (entries.remove(at), Some(i64::MAX.to_string()));
    for name in TIMESTAMP_LIMITS {
        entries.retain(|entry| entry.name != name || entry.value != unlimited);
        if !entries.iter().any(|entry| entry.name == name) {
            entries.push(ConfigEntry { name: name.to_owned(), ..old.clone() });
        }
    }
    entries
}

/// The topic-level config overrides that make the local topic behave like the source topic.
#[derive(Default)]
pub(super) struct DesiredConfigs {
    set: Configs,
    /// The configs for which the local topic must use the default instead of an override.
    inherited: BTreeSet<String>,
    /// Configs that were set explicitly at the source and that this cluster rejects, as `name=value`.
    refused: Vec<String>,
    /// The source topic's overrides that are specific to its cluster.
    left_out: BTreeMap<String, String>,
    /// The overrides that only a new copy gets.
    initial: BTreeMap<String, String>,
    /// The source's overrides for its Iceberg table.
    table: BTreeMap<String, String>,
}

impl DesiredConfigs {
    /// Computes the desired overrides from the source topic's config `entries`. `defaults` has the config values of a
    /// local topic without overrides.
    fn of(
        entries: &[ConfigEntry],
        defaults: &BTreeMap<String, String>,
        rules: &TableRules,
    ) -> Self {
        let (mut desired, resource) = (Self::default(), ConfigResource::topic(""));
        for entry in &translate_timestamp_limit(entries.to_vec()) {
            let (name, Some(text)) = (entry.name.as_str(), entry.value.as_deref()) else {
                continue;
            };
            if name.starts_with(TABLE_PREFIX) {
                if entry.source == ConfigSource::DynamicTopic && name != TABLE_IS_MIRRORED {
                    desired.table.insert(name.to_owned(), text.to_owned());
                }
                continue;
            } else if name == DELETION_PROTECTION {
                // The copy gets the source's protection, but never loses its own.
                if entry.source == ConfigSource::DynamicTopic && text == "true" {
                    desired.set.insert(name.into(), text.into());
                }
                continue;
            } else if name == RETENTION_FROM_ARRIVAL {
                // A copy always counts from the arrival, also in a cluster whose level lacks this config.
                continue;
            } else if is_cluster_specific(name) {
                if entry.source == ConfigSource::DynamicTopic {
                    desired.left_out.insert(name.to_owned(), text.to_owned());
                }
                continue;
            }
            let parsed = ConfigTable::get().topic(name).and_then(|spec| spec.parse(text).ok());
            if let Some(value) = parsed.map(|value| value.to_text()) {
                let is_set =
                    entry.source == ConfigSource::DynamicTopic || ALWAYS_SET.contains(&name);
                if !is_set && defaults.get(name) == Some(&value) {
                    desired.inherited.insert(name.to_owned());
                    continue;
                }
                desired.set.insert(name.into(), value.into());
                if rules.validate(&resource, &desired.set, &Configs::new()).is_ok() {
                    continue;
                }
                desired.set.remove(name);
            }
            if entry.source != ConfigSource::Default {
                desired.refused.push(format!("{name}={text}"));
            }
        }
        desired
    }

    /// Makes a new copy a tiered topic with the source's local retention, unless it is compacted.
    fn tier(&mut self, entries: &[ConfigEntry]) {
        if self.set.get("cleanup.policy").is_some_and(|policy| policy.contains("compact")) {
            return;
        }
        self.initial.insert(TIERING.to_owned(), "true".to_owned());
        for entry in entries.iter().filter(|entry| entry.source != ConfigSource::Default) {
            if entry.name.starts_with(LOCAL_RETENTION_PREFIX) {
                self.initial.extend(entry.value.clone().map(|value| (entry.name.clone(), value)));
            }
        }
    }

    /// Keeps the protections that only the local topic has, and returns them. The source of a reverse mirror may be a
    /// copy from an older release, which never got them.
    fn keep_protections(&mut self, existing: &Configs) -> Vec<String> {
        let own = existing.iter().filter(|(name, _)| is_protection(name));
        let kept = own.filter(|(name, _)| self.inherited.remove(&***name));
        kept.map(|(name, value)| format!("{name}={value}")).collect()
    }

    /// The source's overrides that the local topic does not get and does not have, as `name=value`.
    fn not_copied(&self, existing: Option<&Configs>) -> Vec<String> {
        let has = |name: &str, value: &str| match existing {
            Some(existing) => existing.get(name).is_some_and(|own| **own == *value),
            None => self.initial.get(name).is_some_and(|own| own == value),
        };
        let left_out = self.left_out.iter().filter(|(name, value)| !has(name, value));
        let left_out = left_out.map(|(name, value)| format!("{name}={value}"));
        self.refused.iter().cloned().chain(left_out).collect()
    }

    pub fn for_new_topic(&self) -> Vec<(String, Option<String>)> {
        let set = self.set.iter().map(|(name, value)| (name.to_string(), value.to_string()));
        set.chain(self.initial.clone()).map(|(name, value)| (name, Some(value))).collect()
    }

    fn changes(&self, existing: &Configs) -> Vec<ConfigChange> {
        let set = self.set.iter().filter(|(name, value)| existing.get(*name) != Some(*value));
        let set = set.map(|(name, value)| ConfigChange {
            name: name.to_string(),
            op: ConfigOp::Set,
            value: Some(value.to_string()),
        });
        let dropped = self.inherited.iter().filter(|name| existing.contains_key(name.as_str()));
        let dropped = dropped.map(|name| ConfigChange {
            name: name.clone(),
            op: ConfigOp::Delete,
            value: None,
        });
        set.chain(dropped).collect()
    }

    /// The changes that give a copy the source's table after the cut-over. A mode that somebody has set on the copy
    /// stays, because that table follows the copy already. Only a reverse mirror replaces it.
    fn table_changes(&self, existing: &Configs, is_reverse: bool) -> Vec<ConfigChange> {
        let is_mirrored = existing.get(TABLE_IS_MIRRORED).is_some_and(|it| &**it == "true");
        let has_mode = self.table.contains_key(TABLE_MODE);
        if !(is_mirrored || (has_mode && (is_reverse || !existing.contains_key(TABLE_MODE)))) {
            return Vec::new();
        }
        let mut wanted = self.table.clone();
        wanted.extend(has_mode.then(|| (TABLE_IS_MIRRORED.to_owned(), "true".to_owned())));
        let own = existing.keys().map(|name| &**name).filter(|it| it.starts_with(TABLE_PREFIX));
        let names: BTreeSet<&str> = own.chain(wanted.keys().map(String::as_str)).collect();
        let change = |name: &str| {
            let value = wanted.get(name).cloned();
            let op = if value.is_some() { ConfigOp::Set } else { ConfigOp::Delete };
            let differs = value.as_deref() != existing.get(name).map(|it| &**it);
            differs.then(|| ConfigChange { name: name.to_owned(), op, value })
        };
        names.into_iter().filter_map(change).collect()
    }
}

fn defaults(layers: Layers<'_>) -> BTreeMap<String, String> {
    let all = describe_topic(layers, &Configs::new());
    all.into_iter().filter_map(|config| Some((config.name, config.value?))).collect()
}

/// Reads topic configs from the source, and omits topics whose configs cannot be read. With `is_needed`, such a failure
/// blocks the cut-over.
pub(super) async fn read(
    pass: &Pass<'_>,
    names: Vec<String>,
    is_needed: bool,
    findings: &mut Findings,
) -> BTreeMap<String, DesiredConfigs> {
    let resources = names.into_iter().map(|name| (admin::ConfigResource::topic(name), None));
    let call = DescribeConfigs { resources: resources.collect(), ..Default::default() };
    let (described, error) = split_outcomes(pass.source.describe_configs(call).await);
    if let Some(error) = error {
        findings.record_failure(Side::Source, "read the configs of topics", &error, is_needed);
    }
    let (image, server, none) = (pass.image(), pass.shared.node.server(), Configs::new());
    let cluster_default = image.configs(&ConfigResource::all_brokers()).map_or(&none, |set| &**set);
    // Ignore this broker's own dynamic configs, so that the defaults do not change if another broker takes over the
    // config sync.
    let defaults = defaults(Layers { server, cluster_default, broker: &none });
    let rules = TableRules::of((**server).clone());
    let mut all = BTreeMap::new();
    for (resource, entries) in described {
        let (name, mut desired) = (resource.name, DesiredConfigs::of(&entries, &defaults, &rules));
        let existing = image.topic_named(&name).map(|topic| &*topic.configs);
        if pass.config.tiers_copies {
            desired.tier(&entries);
        }
        let not_copied = desired.not_copied(existing).join(", ");
        if !not_copied.is_empty() {
            let text = format!("These configs of topic '{name}' are not copied: {not_copied}");
            findings.warn(finding::UNSUPPORTED, &name, text);
        }
        // The message names no topic, so that the operator accepts the loss of a config once for all topics.
        for config in &desired.refused {
            findings.differ(
                "",
                format!("Topics of the source have {config}, which this cluster refuses."),
            );
        }
        if let Some(existing) = existing.filter(|_| pass.mirror.settings.is_reverse()) {
            for kept in desired.keep_protections(existing) {
                let text = format!("Topic '{name}' keeps {kept}, which the source's topic lacks.");
                findings.warn(finding::UNSUPPORTED, &name, text);
            }
        }
        let validates = |(name, value): (&Arc<str>, &Arc<str>)| {
            name.ends_with(".schema.validation") && &**value == "true"
        };
        if desired.set.iter().any(validates) && server.setting(REGISTRY_URL).is_none() {
            let text = format!(
                "Topic '{name}' validates schemas, so it rejects writes here until the brokers have {REGISTRY_URL}."
            );
            findings.warn(finding::UNSUPPORTED, &name, text);
        }
        all.insert(name, desired);
    }
    all
}

/// Lists the configs of `topics` that differ between the clusters, and changes nothing.
pub(super) async fn compare(pass: &Pass<'_>, topics: &[MirrorTopic], findings: &mut Findings) {
    let names = topics.iter().map(|topic| topic.name.clone()).collect();
    let (all, image) = (read(pass, names, true, findings).await, pass.image());
    for MirrorTopic { name, id, .. } in topics {
        let Some((desired, local)) = all.get(name).zip(image.topic(*id)) else { continue };
        let mut changes = desired.changes(&local.configs);
        changes.extend(desired.table_changes(&local.configs, pass.mirror.settings.is_reverse()));
        for ConfigChange { name: config, value, .. } in changes {
            let theirs = value.as_deref().unwrap_or("the default");
            let ours = local.configs.get(config.as_str()).map_or("the default", |own| &**own);
            let text = format!(
                "The {config} of topic '{name}' is {theirs} at the source, and {ours} here."
            );
            findings.differ(name, text);
        }
    }
}

pub(super) async fn copy(pass: &Pass<'_>, topics: &[MirrorTopic], findings: &mut Findings) {
    let names = topics.iter().map(|topic| topic.name.clone()).collect();
    let (all, is_reverse) =
        (read(pass, names, false, findings).await, pass.mirror.settings.is_reverse());
    alter(pass, topics, findings, |name, own| Some(all.get(name)?.changes(own))).await;
    // The controller may reject a table's configs, which must not hold up the others.
    alter(pass, topics, findings, |name, own| Some(all.get(name)?.table_changes(own, is_reverse)))
        .await;
}

async fn alter(
    pass: &Pass<'_>,
    topics: &[MirrorTopic],
    findings: &mut Findings,
    changes: impl Fn(&str, &Configs) -> Option<Vec<ConfigChange>>,
) {
    for topics in topics.chunks(TOPICS_PER_COMMAND_MAX) {
        let image = pass.image();
        let changed = topics.iter().filter_map(|topic| {
            image.mirror_topic_by_id(topic.id).filter(|entry| entry.state.is_copying())?;
            let changes = changes(&topic.name, &image.topic(topic.id)?.configs)?;
            let resource = ConfigResource::topic(topic.name.as_str());
            (!changes.is_empty()).then_some(ResourceChanges { resource, changes })
        });
        let resources: Vec<_> = changed.collect();
        if resources.is_empty() {
            continue;
        }
        let command = IncrementalAlterConfigs { resources, validate_only: false };
        match submit(pass.shared, Command::IncrementalAlterConfigs(command)).await {
            Ok(CommandReply::ConfigsAltered(results)) => {
                for (resource, result) in results {
                    if let Err(error) = result {
                        let name = &*resource.name;
                        let text = format!("Cannot change the configs of topic '{name}': {error}");
                        findings.warn(finding::ERROR, name, text);
                    }
                }
            }
            Ok(_) => {}
            Err(error) => {
                findings.warn(finding::ERROR, "", format!("Cannot change configs: {error}"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_client::admin::ConfigType;
    use headwater_metadata::config::ServerConfig;

    fn entries(entries: &[(&str, &str, ConfigSource)]) -> Vec<ConfigEntry> {
        let entries = entries.iter().map(|&(name, value, source)| ConfigEntry {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            source,
            read_only: false,
            sensitive: false,
            kind: ConfigType::String,
            synonyms: Vec::new(),
            documentation: None,
        });
        entries.collect()
    }

    fn wanted(given: &[(&str, &str, ConfigSource)]) -> DesiredConfigs {
        let defaults = defaults(Layers::at_start(&ServerConfig::default()));
        DesiredConfigs::of(&entries(given), &defaults, &TableRules::default())
    }

    fn configs(pairs: &[(&str, &str)]) -> Configs {
        pairs.iter().map(|&(name, value)| (name.into(), value.into())).collect()
    }

    #[test]
    fn inherited_values_are_copied_but_cluster_specific_configs_are_not() {
        let wanted = wanted(&[
            ("cleanup.policy", "delete", ConfigSource::Default),
            ("retention.ms", "-1", ConfigSource::StaticBroker),
            ("max.message.bytes", "5000000", ConfigSource::DynamicDefaultBroker),
            ("min.compaction.lag.ms", "0", ConfigSource::Default),
            ("segment.jitter.ms", "0", ConfigSource::DynamicTopic),
            ("min.insync.replicas", "2", ConfigSource::DynamicTopic),
            ("remote.storage.enable", "true", ConfigSource::DynamicTopic),
            ("record.validation", "header", ConfigSource::DynamicTopic),
        ]);
        let expected = [
            ("cleanup.policy", "delete"),
            ("max.message.bytes", "5000000"),
            ("retention.ms", "-1"),
            ("segment.jitter.ms", "0"),
        ];
        assert_eq!(wanted.set, configs(&expected));
        let existing = configs(&[("min.insync.replicas", "2")]);
        let named = ["record.validation=header", "remote.storage.enable=true"];
        assert_eq!(wanted.not_copied(Some(&existing)), named);
    }

    #[test]
    fn the_old_limit_for_timestamps_applies_where_no_newer_one_is_set() {
        let ([after, before], none) = (TIMESTAMP_LIMITS, "9223372036854775807");
        let unlimited = wanted(&[(TIMESTAMP_DIFFERENCE, none, ConfigSource::Default)]);
        assert_eq!(unlimited.set, configs(&[(after, none)]));
        let mixed = wanted(&[
            (after, "7", ConfigSource::DynamicTopic),
            (before, none, ConfigSource::Default),
            (TIMESTAMP_DIFFERENCE, "5", ConfigSource::DynamicTopic),
        ]);
        assert_eq!(mixed.set, configs(&[(after, "7"), (before, "5")]));
        assert!(mixed.not_copied(None).is_empty());
    }

    #[test]
    fn schema_validation_is_copied_and_a_reverse_mirror_never_removes_it() {
        let name = "confluent.value.schema.validation";
        let on = configs(&[(name, "true")]);
        assert_eq!(wanted(&[(name, "true", ConfigSource::DynamicTopic)]).set, on);
        let mut off = wanted(&[(name, "false", ConfigSource::Default)]);
        assert_eq!(off.changes(&on).len(), 1);
        assert_eq!(off.keep_protections(&on), [format!("{name}=true")]);
        assert!(off.changes(&on).is_empty());
    }

    #[test]
    fn deletion_protection_is_copied_and_never_lifted() {
        let on = configs(&[(DELETION_PROTECTION, "true")]);
        assert_eq!(wanted(&[(DELETION_PROTECTION, "true", ConfigSource::DynamicTopic)]).set, on);
        for source in [ConfigSource::DynamicTopic, ConfigSource::Default] {
            assert!(wanted(&[(DELETION_PROTECTION, "false", source)]).changes(&on).is_empty());
        }
    }

    #[test]
    fn only_a_new_copy_that_is_not_compacted_is_tiered() {
        for (policy, count) in [("delete", 3), ("compact,delete", 1)] {
            let given = [
                ("cleanup.policy", policy, ConfigSource::DynamicTopic),
                ("local.retention.bytes", "-2", ConfigSource::Default),
                ("local.retention.ms", "9", ConfigSource::StaticBroker),
            ];
            let mut wanted = wanted(&given);
            wanted.tier(&entries(&given));
            assert_eq!(wanted.for_new_topic().len(), count);
            assert_eq!(wanted.changes(&Configs::new()).len(), 1);
        }
    }

    #[test]
    fn a_rejected_config_is_omitted_and_reported_unless_it_is_a_default() {
        let wanted = wanted(&[
            ("max.compaction.lag.ms", "5", ConfigSource::DynamicTopic),
            ("min.compaction.lag.ms", "6", ConfigSource::DynamicTopic),
            ("vendor.feature", "on", ConfigSource::DynamicTopic),
            ("vendor.other", "off", ConfigSource::Default),
        ]);
        assert_eq!(wanted.set, configs(&[("max.compaction.lag.ms", "5")]));
        assert_eq!(wanted.refused, ["min.compaction.lag.ms=6", "vendor.feature=on"]);
    }

    #[test]
    fn a_copy_gets_the_table_of_its_source_unless_it_has_its_own() {
        let changes = |source: &[_], own: &[_], is_reverse| {
            let changes = wanted(source).table_changes(&configs(own), is_reverse).into_iter();
            let shown = changes.map(|it| format!("{}={} ", it.name, it.value.unwrap_or_default()));
            String::from_iter(shown).replace(TABLE_PREFIX, "")
        };
        let on = [(TABLE_MODE, "value_json", ConfigSource::DynamicTopic)];
        let off = [(TABLE_MODE, "disabled", ConfigSource::Default)];
        let (own, copied) = (
            [(TABLE_MODE, "key_value")],
            [(TABLE_MODE, "value_json"), (TABLE_IS_MIRRORED, "true")],
        );
        assert_eq!(changes(&on, &[], false), "mirrored=true mode=value_json ");
        assert_eq!(changes(&on, &own, true), "mirrored=true mode=value_json ");
        assert_eq!(changes(&off, &copied, false), "mirrored= mode= ");
        for unchanged in
            [changes(&on, &copied, false), changes(&on, &own, false), changes(&off, &own, true)]
        {
            assert_eq!(unchanged, "");
        }
        assert!(wanted(&on).not_copied(None).is_empty());
    }

    #[test]
    fn only_differences_are_changed() {
        let wanted = wanted(&[
            ("retention.bytes", "-1", ConfigSource::Default),
            ("retention.ms", "9", ConfigSource::DynamicTopic),
            ("min.compaction.lag.ms", "0", ConfigSource::Default),
            ("min.insync.replicas", "1", ConfigSource::Default),
        ]);
        let changes = wanted.changes(&configs(&[
            ("retention.bytes", "-1"),
            ("retention.ms", "8"),
            ("min.compaction.lag.ms", "7"),
            ("min.insync.replicas", "2"),
        ]));
        let changes: Vec<_> = changes.iter().map(|one| (one.name.as_str(), one.op)).collect();
        let expected =
            [("retention.ms", ConfigOp::Set), ("min.compaction.lag.ms", ConfigOp::Delete)];
        assert_eq!(changes, expected);
    }
}
