//! Enforces the operator's rules for topics, and deletion protection.
//!
//! A change is rejected only for a violation that it adds. So a topic that is older than a rule can still be changed in
//! other ways.

use super::configs::ElectionRules;
use super::{DecideContext, Emitter, check_nodes_support, features};
use crate::command::{CommandError, ItemResult};
use crate::config::{ConfigTable, sets_recent};
use crate::image::{
    ConfigResource, Configs, Image, MIN_IN_SYNC_UNSET, TopicImage, default_min_in_sync,
};
use crate::version;
use headwater_settings::topic_rules::{TOPIC_RULES, TopicFacts, TopicRule, TopicRules, Violation};
use headwater_types::ErrorCode;
use headwater_types::topics::DELETION_PROTECTION;
use std::collections::BTreeMap;

/// The configs that a release below [`version::RULES`] would store and ignore.
pub(super) const GUARDS: [&str; 2] = [TOPIC_RULES, DELETION_PROTECTION];

/// The rules for one command.
pub(super) struct Admission {
    rules: TopicRules,
    /// The partitions that count towards each total, by the rule's topics. One command may create thousands of topics,
    /// so it counts the existing ones only once.
    totals: BTreeMap<String, usize>,
}

/// A topic before or after a change.
#[derive(Clone, Copy)]
pub(super) struct TopicState<'a> {
    pub partitions: usize,
    pub replicas: usize,
    pub configs: &'a Configs,
}

impl<'a> TopicState<'a> {
    pub(super) fn of(topic: &'a TopicImage) -> Self {
        let (partitions, replicas) = (topic.partition_count(), topic.replication_factor());
        Self { partitions, replicas, configs: &topic.configs }
    }
}

impl Admission {
    pub(super) fn new(image: &Image, context: &DecideContext<'_>) -> Self {
        let of_node = context.policy.configs.set_at_start(TOPIC_RULES);
        let of_cluster = image.configs(&ConfigResource::all_brokers());
        let of_cluster = of_cluster.and_then(|configs| configs.get(TOPIC_RULES));
        let rules = TopicRules::new(of_node.as_deref(), of_cluster.map(AsRef::as_ref));
        Self { rules, totals: BTreeMap::new() }
    }

    /// Checks a new topic, and counts its partitions if it passes.
    pub(super) fn admit_topic(
        &mut self,
        image: &Image,
        name: &str,
        new: TopicState<'_>,
        context: &DecideContext<'_>,
    ) -> ItemResult<()> {
        check_level(image, new.configs, &Configs::new())?;
        self.check(image, name, None, new, context)?;
        self.add_to_totals(image, name, new.partitions)
    }

    /// Checks a topic that replaces `old`, which `image` no longer has. It may keep the violations of `old`.
    pub(super) fn admit_replacement(
        &mut self,
        image: &Image,
        old: &TopicImage,
        new: TopicState<'_>,
        context: &DecideContext<'_>,
    ) -> ItemResult<()> {
        check_level(image, new.configs, &old.configs)?;
        self.check(image, &old.name, Some(TopicState::of(old)), new, context)?;
        match new.partitions > old.partition_count() {
            true => self.add_to_totals(image, &old.name, new.partitions),
            false => Ok(()),
        }
    }

    /// Checks additional partitions, and counts them if they pass.
    pub(super) fn admit_partitions(
        &mut self,
        image: &Image,
        topic: &TopicImage,
        additional: usize,
        context: &DecideContext<'_>,
    ) -> ItemResult<()> {
        let old = TopicState::of(topic);
        let new = TopicState { partitions: old.partitions + additional, ..old };
        self.check(image, &topic.name, Some(old), new, context)?;
        self.add_to_totals(image, &topic.name, additional)
    }

    /// Rejects a violation that the topic would have after a change, and did not have before.
    pub(super) fn check(
        &self,
        image: &Image,
        name: &str,
        old: Option<TopicState<'_>>,
        new: TopicState<'_>,
        context: &DecideContext<'_>,
    ) -> ItemResult<()> {
        let violations = |TopicState { partitions, replicas, configs }: TopicState<'_>| {
            let config = |config: &str| match config {
                DELETION_PROTECTION if !configs.contains_key(config) => None,
                _ => effective_value(image, configs, replicas, config, context),
            };
            self.rules.violations(name, TopicFacts { partitions, replicas, config: &config })
        };
        let known = old.map(violations).unwrap_or_default();
        let Some(added) = violations(new).into_iter().find(|one| !known.contains(one)) else {
            return Ok(());
        };
        let (config, value) = (added.rule.name.as_str(), &added.value);
        let is_default =
            ConfigTable::get().topic(config).is_some() && !new.configs.contains_key(config);
        let default = if is_default { "the default " } else { "" };
        Err(refusal(&format!("Topic '{name}' would have {default}{config}={value}"), &added))
    }

    /// Rejects the deletion of a protected topic.
    pub(super) fn check_deletion(&self, topic: &TopicImage) -> ItemResult<()> {
        let name = &topic.name;
        let text = match self.rules.protecting(name) {
            Some(rule) => format!(
                "The rule '{rule}' protects topic '{name}' from deletion. Make an exception first: \
                 `headwater rule set {name} '{DELETION_PROTECTION}=*'`"
            ),
            None if self.rules.is_protected(name, &topic.configs) => format!(
                "Topic '{name}' is protected from deletion. Set its config {DELETION_PROTECTION}=false first: \
                 `headwater config alter --topic {name} --set {DELETION_PROTECTION}=false`"
            ),
            None => return Ok(()),
        };
        Err(CommandError::new(ErrorCode::PolicyViolation, text))
    }

    fn add_to_totals(&mut self, image: &Image, name: &str, additional: usize) -> ItemResult<()> {
        let mut sums = Vec::new();
        for rule in self.rules.totals().filter(|rule| rule.counts(name)) {
            let total = self.totals.entry(rule.topics.clone());
            let sum = *total.or_insert_with(|| partitions_under(image, rule)) + additional;
            if let Some(violation) = rule.violation(sum.to_string()) {
                let topics = &rule.topics;
                let change = format!("The topics '{topics}' would have {sum} partitions in all");
                return Err(refusal(&change, &violation));
            }
            sums.push((rule.topics.clone(), sum));
        }
        self.totals.extend(sums);
        Ok(())
    }
}

fn refusal(change: &str, Violation { rule, .. }: &Violation<'_>) -> CommandError {
    let text = format!("{change}, but the rule '{rule}' allows {}.", rule.allowed_in_words());
    CommandError::new(ErrorCode::PolicyViolation, text)
}

fn partitions_under(image: &Image, rule: &TopicRule) -> usize {
    let start = rule.prefix().unwrap_or(&rule.topics);
    let topics = image.topics_by_name_from(start).take_while(|topic| topic.name.starts_with(start));
    topics.filter(|topic| rule.counts(&topic.name)).map(|topic| topic.partition_count()).sum()
}

/// A topic config's own value, else the one that it inherits, else its default.
fn effective_value(
    image: &Image,
    configs: &Configs,
    replicas: usize,
    name: &str,
    context: &DecideContext<'_>,
) -> Option<String> {
    if name == "min.insync.replicas" {
        let set = ElectionRules::of_configs(image, configs, context).min_in_sync;
        let is_set = set != usize::from(MIN_IN_SYNC_UNSET);
        return Some(if is_set { set } else { default_min_in_sync(replicas) }.to_string());
    }
    let (spec, none) = (ConfigTable::get().topic(name)?, Configs::new());
    let own = configs.get(name).and_then(|text| spec.parse(text).ok());
    let of_cluster = image.configs(&ConfigResource::all_brokers()).map_or(&none, |set| &**set);
    let value = own.or_else(|| context.policy.configs.inherited(of_cluster, name));
    value.map(|value| value.to_text()).or_else(|| spec.default_text().map(str::to_owned))
}

fn has_guard(configs: &Configs) -> bool {
    let value = |name| configs.get(name).map_or("", |text| text.trim());
    !value(TOPIC_RULES).is_empty() || value(DELETION_PROTECTION).eq_ignore_ascii_case("true")
}

/// The level whose nodes enforce `configs`, if older ones would not.
fn needed_level(configs: &Configs, existing: &Configs) -> Option<i16> {
    if sets_recent(configs, existing) {
        Some(version::KAFKA_4_4_CONFIGS)
    } else if has_guard(configs) {
        Some(version::RULES)
    } else {
        None
    }
}

/// Fails while a node is too old to enforce `configs`.
pub(super) fn check_level(image: &Image, configs: &Configs, existing: &Configs) -> ItemResult<()> {
    needed_level(configs, existing).map_or(Ok(()), |level| check_nodes_support(image, level))
}

/// Raises `headwater.version` if `configs` need it, so that no older node can join and ignore them.
pub(super) fn require_level(
    out: &mut Emitter,
    configs: &Configs,
    existing: &Configs,
) -> Result<(), CommandError> {
    needed_level(configs, existing).map_or(Ok(()), |level| features::require(out, level))
}
