//! Reads and changes the operator's rules for topics, and finds the existing topics that violate them.

use crate::Error;
use headwater_client::AdminClient;
use headwater_client::admin::{
    AlterConfigs, ConfigChange, ConfigEntry, ConfigOperation, ConfigResource, ConfigSource,
    DescribeConfigs, TopicListing,
};
use headwater_settings::topic_rules::{TOPIC_RULES, TopicFacts, TopicRules, Violation};
use headwater_types::ErrorCode;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// A broker limits the configs in one response.
const TOPICS_PER_REQUEST_MAX: usize = 1_000;

/// The rules, and the topics that do not follow them.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// The rules in force.
    pub rules: Vec<Rule>,
    /// The violations of topics that the caller may describe.
    pub violations: Vec<Violated>,
    /// The number of topics whose configs could not be read.
    pub unchecked_topics: usize,
}

/// One rule.
#[derive(Clone, Debug, Serialize)]
pub struct Rule {
    /// A topic's name, or a prefix that ends with `*`.
    pub topics: String,
    /// The config or count that it restricts.
    pub name: String,
    /// The allowed values.
    pub allowed: String,
    /// `static` for a rule from the node's own settings, and `dynamic` otherwise.
    pub source: &'static str,
}

/// A value of an existing topic that a rule does not allow.
#[derive(Clone, Debug, Serialize)]
pub struct Violated {
    /// The topic, or the rule's prefix for a total.
    pub topic: String,
    /// The value.
    pub value: String,
    /// The whole rule.
    pub rule: String,
}

/// Reads the rules that a broker applies. Apache Kafka has none.
///
/// # Errors
/// The caller lacks `DESCRIBE_CONFIGS` on the cluster, or no broker answers.
pub async fn read(admin: &AdminClient) -> Result<TopicRules, Error> {
    let cluster = admin.describe_cluster(Default::default()).await?;
    let mut failure = None;
    // Only a single broker's configs include the static rules.
    for broker in &cluster.brokers {
        let resource = (ConfigResource::broker(broker.id), Some(vec![TOPIC_RULES.to_owned()]));
        let call =
            DescribeConfigs { resources: [resource].into(), synonyms: true, ..Default::default() };
        match admin.describe_configs(call).await.into_values().next() {
            Some(Ok(entries)) => {
                let from = |source| {
                    let mut synonyms = entries.iter().flat_map(|entry| &entry.synonyms);
                    synonyms.find(|one| one.source == source)?.value.as_deref()
                };
                let of_cluster = from(ConfigSource::DynamicDefaultBroker);
                return Ok(TopicRules::new(from(ConfigSource::StaticBroker), of_cluster));
            }
            Some(Err(error)) => failure = Some(error),
            None => {}
        }
    }
    failure.map_or_else(|| Ok(TopicRules::default()), |error| Err(error.into()))
}

/// Appends to the cluster's rules, or subtracts from them. The controller merges the lists, so no concurrent change is
/// lost.
///
/// # Errors
/// The cluster has rejected the change.
pub async fn change(admin: &AdminClient, operation: ConfigOperation) -> Result<(), Error> {
    let changes = vec![ConfigChange { name: TOPIC_RULES.to_owned(), operation }];
    let resources = [(ConfigResource::cluster_default(), changes)].into();
    let outcomes = admin.alter_configs(AlterConfigs { resources, validate_only: false }).await;
    Ok(outcomes.into_values().collect::<Result<(), _>>()?)
}

/// Compares the topics with the rules. It leaves out the topics that `is_visible` rejects.
///
/// # Errors
/// The rules or the topics cannot be listed.
pub async fn report(
    admin: &AdminClient,
    is_visible: impl Fn(&str) -> bool,
) -> Result<Report, Error> {
    let rules = read(admin).await?;
    let listed = rules.iter().map(|rule| Rule {
        topics: rule.topics.clone(),
        name: rule.name.clone(),
        allowed: rule.allowed.clone(),
        source: if rule.is_static { "static" } else { "dynamic" },
    });
    let mut report = Report { rules: listed.collect(), ..Report::default() };
    if report.rules.is_empty() {
        return Ok(report);
    }
    let mut topics = admin.list_topics().await?;
    topics.retain(|topic| is_visible(&topic.name) && !rules.of_topic(&topic.name).is_empty());
    for rule in rules.totals() {
        let counted = topics.iter().filter(|topic| rule.counts(&topic.name));
        let sum: usize = counted.map(|topic| topic.partitions).sum();
        report.add(&rule.topics, rule.violation(sum.to_string()));
    }
    for topics in topics.chunks(TOPICS_PER_REQUEST_MAX) {
        let resources = topics.iter().map(|topic| {
            let names = rules.of_topic(&topic.name).into_keys().flat_map(TopicFacts::configs_for);
            let names: BTreeSet<_> = names.map(str::to_owned).collect();
            (ConfigResource::topic(&topic.name), Some(Vec::from_iter(names)))
        });
        let resources: BTreeMap<_, _> = resources.collect();
        let mut described =
            admin.describe_configs(DescribeConfigs { resources, ..Default::default() }).await;
        for topic in topics {
            match described.remove(&ConfigResource::topic(&topic.name)) {
                Some(Ok(entries)) => report.check(&rules, topic, &entries),
                Some(Err(error))
                    if error.error_code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
                _ => {
                    report.unchecked_topics += 1;
                    report.check(&rules, topic, &[]);
                }
            }
        }
    }
    Ok(report)
}

impl Report {
    fn check(&mut self, rules: &TopicRules, topic: &TopicListing, entries: &[ConfigEntry]) {
        let config = |name: &str| entries.iter().find(|entry| entry.name == name)?.value.clone();
        let (partitions, replicas) = (topic.partitions, topic.replication_factor);
        let facts = TopicFacts { partitions, replicas, config: &config };
        self.add(&topic.name, rules.violations(&topic.name, facts));
    }

    fn add<'a>(&mut self, topic: &str, violations: impl IntoIterator<Item = Violation<'a>>) {
        self.violations.extend(violations.into_iter().map(|Violation { rule, value }| Violated {
            topic: topic.to_owned(),
            value,
            rule: rule.to_string(),
        }));
    }
}
