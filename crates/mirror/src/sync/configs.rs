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
use headwater_metadata::internal::OpenReply;
use headwater_protocol::extension::mirror::finding;
use std::collections::{BTreeMap, BTreeSet};

const TOPICS_PER_COMMAND_MAX: usize = 200;

/// Configs that always get a topic-level override, even if the source's value equals this cluster's default. A later
/// change of that default could otherwise delete records.
const ALWAYS_SET: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];

/// Whether a topic config is specific to one cluster, and so is not mirrored.
fn is_cluster_specific(name: &str) -> bool {
    ["min.insync.replicas", "unclean.leader.election.enable", "message.format.version"]
        .contains(&name)
        || name.ends_with(".throttled.replicas")
        || name.starts_with("remote.")
        || name.starts_with("local.retention.")
        || ConfigTable::get().topic(name).is_some_and(|spec| spec.own)
}

/// The topic-level config overrides that make the local topic behave like the source topic.
#[derive(Default)]
pub(super) struct DesiredConfigs {
    set: Configs,
    /// The configs for which the local topic must use the default instead of an override.
    inherited: BTreeSet<String>,
    /// Configs that were set explicitly at the source and that this cluster rejects, as `name=value`.
    refused: Vec<String>,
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
        for entry in entries.iter().filter(|entry| !is_cluster_specific(&entry.name)) {
            let (name, Some(text)) = (entry.name.as_str(), entry.value.as_deref()) else {
                continue;
            };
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

    pub fn for_new_topic(&self) -> Vec<(String, Option<String>)> {
        self.set.iter().map(|(name, value)| (name.to_string(), Some(value.to_string()))).collect()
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
        let (name, desired) = (resource.name, DesiredConfigs::of(&entries, &defaults, &rules));
        if !desired.refused.is_empty() {
            let refused = desired.refused.join(", ");
            let text = format!("These configs of topic '{name}' are not copied: {refused}");
            findings.warn(finding::UNSUPPORTED, &name, text);
        }
        all.insert(name, desired);
    }
    all
}

pub(super) async fn copy(pass: &Pass<'_>, topics: &[MirrorTopic], findings: &mut Findings) {
    let names = topics.iter().map(|topic| topic.name.clone()).collect();
    let all = read(pass, names, false, findings).await;
    for topics in topics.chunks(TOPICS_PER_COMMAND_MAX) {
        let image = pass.image();
        let changed = topics.iter().filter_map(|topic| {
            image.mirror_topic_by_id(topic.id).filter(|entry| entry.state.is_copying())?;
            let changes = all.get(&topic.name)?.changes(&image.topic(topic.id)?.configs);
            let resource = ConfigResource::topic(topic.name.as_str());
            (!changes.is_empty()).then_some(ResourceChanges { resource, changes })
        });
        let resources: Vec<_> = changed.collect();
        if resources.is_empty() {
            continue;
        }
        let command = IncrementalAlterConfigs { resources, validate_only: false };
        match submit(pass.shared, Command::IncrementalAlterConfigs(command).into()).await {
            Ok(OpenReply::Plain(CommandReply::ConfigsAltered(results))) => {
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

    fn wanted(entries: &[(&str, &str, ConfigSource)]) -> DesiredConfigs {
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
        let defaults = defaults(Layers::at_start(&ServerConfig::default()));
        DesiredConfigs::of(&entries.collect::<Vec<_>>(), &defaults, &TableRules::default())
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
        assert!(wanted.refused.is_empty());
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
