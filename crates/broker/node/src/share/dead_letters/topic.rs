//! Defines a share group's new dead letter topic within the operator's rules. No client would see a refusal.

use crate::node::{Node, View};
use crate::settings::{described_topic, layers};
use headwater_metadata::command::NewTopic;
use headwater_metadata::image::Configs;
use headwater_settings::topic_rules::TopicFacts;
use headwater_types::topics::DEFAULT_REPLICATION_FACTOR_MAX;

/// The topic config with which a topic accepts dead letters.
pub(super) const OPT_IN_CONFIG: &str = "errors.deadletterqueue.group.enable";

/// The topic with the cluster's defaults. Each default that violates a rule becomes the nearest allowed value.
///
/// # Errors
/// A rule allows no topic that keeps dead letters. The text names it.
pub(super) fn new_topic(node: &Node, view: &View, name: &str) -> Result<NewTopic, String> {
    let (settings, own) = (&view.settings, Configs::from([(OPT_IN_CONFIG.into(), "true".into())]));
    let partitions = usize::try_from(settings.num_partitions).unwrap_or(1);
    let replicas = match settings.default_replication_factor {
        Some(set) => usize::try_from(set).unwrap_or(1),
        None => view.image.broker_count().min(DEFAULT_REPLICATION_FACTOR_MAX),
    };
    let layers = layers(node.server(), &view.image, node.me());
    let described = described_topic(layers, &settings.topic_rules, name, &own, replicas);
    let config = |config: &str| described.iter().find(|one| one.name == config)?.value.clone();
    let facts = TopicFacts { partitions, replicas, config: &config };

    let configs = vec![(OPT_IN_CONFIG.to_owned(), Some("true".to_owned()))];
    let mut topic = NewTopic { name: name.to_owned(), configs, ..NewTopic::default() };
    for violation in settings.topic_rules.violations(name, facts) {
        let (rule, value) = (violation.rule, violation.nearest().unwrap_or_default());
        match rule.name.as_str() {
            "partitions" => topic.partitions = value.parse().unwrap_or(-1),
            "replicas" => topic.replication_factor = value.parse().unwrap_or(-1),
            config
                if config == OPT_IN_CONFIG || config == "cleanup.policy" && value != "delete" =>
            {
                return Err(format!("the rule '{rule}' allows no such topic"));
            }
            config => topic.configs.push((config.to_owned(), Some(value))),
        }
    }
    Ok(topic)
}
