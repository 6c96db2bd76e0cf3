//! The operator's rules for topics, from the setting `topic.rules`, and deletion protection.
//!
//! A rule is `TOPICS:NAME=ALLOWED`, such as `team.*:partitions=..50`. This module parses rules and compares values with
//! them. The controller enforces them, and the tools report on existing topics with the same
//! [`TopicRules::violations`].

use crate::config::{ConfigType, TOPIC_CONFIGS, Value};
use headwater_types::topics::{DELETION_PROTECTION, INTERNAL_TOPICS, check_name, is_service_state};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The broker setting with the rules.
pub const TOPIC_RULES: &str = "topic.rules";

const PARTITIONS: &str = "partitions";
const REPLICAS: &str = "replicas";
const TOTAL_PARTITIONS: &str = "total.partitions";
const AUTO_CREATE: &str = "auto.create";

/// The rules in force, sorted by their topics and names.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicRules(Vec<TopicRule>);

/// The values that some topics may have for one config or count.
#[derive(Clone, Debug, PartialEq)]
pub struct TopicRule {
    /// A topic's name, or a prefix that ends with `*`.
    pub topics: String,
    /// A topic config, `partitions`, `total.partitions`, `replicas` or `auto.create`.
    pub name: String,
    /// The allowed values, as the operator has written them.
    pub allowed: String,
    /// Whether the rule comes from the node's own settings, and not from the cluster's dynamic config.
    pub is_static: bool,
    choices: Vec<Choice>,
}

#[derive(Clone, Debug, PartialEq)]
enum Choice {
    Any,
    Exactly(String),
    /// Both ends are inclusive, and infinite if they are left out.
    Range(f64, f64),
}

/// A value that a rule does not allow.
#[derive(Clone, Debug, PartialEq)]
pub struct Violation<'a> {
    /// The rule.
    pub rule: &'a TopicRule,
    /// The value.
    pub value: String,
}

/// The properties of a topic that rules can restrict.
#[derive(Clone, Copy)]
pub struct TopicFacts<'a> {
    /// The partition count.
    pub partitions: usize,
    /// The replication factor.
    pub replicas: usize,
    /// Returns the effective value of a config, or `None` if it is unknown.
    pub config: &'a dyn Fn(&str) -> Option<String>,
}

impl TopicRules {
    /// Merges the node's rules with the cluster's, which replace those with the same topics and name. It skips invalid
    /// rules, because a controller of another release may have stored them.
    pub fn new(of_node: Option<&str>, of_cluster: Option<&str>) -> Self {
        let mut rules = BTreeMap::new();
        for (list, is_static) in [(of_node, true), (of_cluster, false)] {
            for rule in entries(list.unwrap_or_default()).flat_map(TopicRule::parse) {
                let key = (rule.topics.clone(), rule.name.clone());
                rules.insert(key, TopicRule { is_static, ..rule });
            }
        }
        Self(rules.into_values().collect())
    }

    /// All rules.
    pub fn iter(&self) -> impl Iterator<Item = &TopicRule> {
        self.0.iter()
    }

    /// The most specific rule of each name for a topic. The cluster needs its internal topics, so only their protection
    /// follows the rules.
    pub fn of_topic(&self, topic: &str) -> BTreeMap<&str, &TopicRule> {
        let is_exempt = INTERNAL_TOPICS.contains(&topic);
        let mut found: Vec<_> = self.iter().filter(|rule| rule.matches(topic)).collect();
        found.retain(|rule| !is_exempt || rule.name == DELETION_PROTECTION);
        found.sort_by_key(|rule| rule.prefix().map_or(usize::MAX, str::len));
        found.into_iter().map(|rule| (rule.name.as_str(), rule)).collect()
    }

    /// The rules that a topic violates, apart from [`Self::totals`].
    pub fn violations(&self, topic: &str, facts: TopicFacts<'_>) -> Vec<Violation<'_>> {
        let rules = self.of_topic(topic).into_values();
        rules.filter_map(|rule| rule.violation(facts.value(&rule.name)?)).collect()
    }

    /// The limits on the sum of partitions. Each applies to all topics that it [counts](TopicRule::counts), even if a
    /// more specific one applies too.
    pub fn totals(&self) -> impl Iterator<Item = &TopicRule> {
        self.iter().filter(|rule| rule.name == TOTAL_PARTITIONS)
    }

    /// Whether a Metadata request may create this topic.
    pub fn allows_auto_creation(&self, topic: &str) -> bool {
        self.of_topic(topic).get(AUTO_CREATE).is_none_or(|rule| rule.allows("true"))
    }

    /// The rule that protects a topic from deletion, whatever its own config says.
    pub fn protecting(&self, topic: &str) -> Option<&TopicRule> {
        self.of_topic(topic).remove(DELETION_PROTECTION).filter(|rule| !rule.allows("false"))
    }

    /// Whether a rule or its own config protects a topic from deletion. A service's state is protected unless one of them
    /// says `false`.
    pub fn is_protected(&self, topic: &str, configs: &BTreeMap<Arc<str>, Arc<str>>) -> bool {
        let rule = self.of_topic(topic).remove(DELETION_PROTECTION);
        if rule.is_some_and(|rule| !rule.allows("false")) {
            return true;
        }
        match configs.get(DELETION_PROTECTION) {
            Some(own) => own.trim().eq_ignore_ascii_case("true"),
            None => is_service_state(topic) && rule.is_none_or(|rule| rule.allows("true")),
        }
    }
}

impl Violation<'_> {
    /// The allowed value that is nearest to the rejected one. For a retention of -1 it is the longest allowed one.
    pub fn nearest(&self) -> Option<String> {
        // Distances from infinity are all equal, so a number beyond any real limit stands in for it.
        let position = |text: &str| number(&self.rule.name, text).map_or(0.0, |n| n.min(1e18));
        let wanted = position(&self.value);
        let allowed = self.rule.choices.iter().map(|choice| match choice {
            Choice::Any => self.value.clone(),
            Choice::Exactly(value) => value.clone(),
            Choice::Range(least, most) => wanted.clamp(*least, *most).to_string(),
        });
        let distance = |text: &str| (position(text) - wanted).abs();
        allowed.min_by(|one, other| distance(one).total_cmp(&distance(other)))
    }
}

/// Reads the controller's refusal of a new topic. Returns the violated rule, and the nearest value that it allows.
///
/// A service learns the rules in this way, because it may lack the permission to list them.
pub fn nearest_allowed(refusal: &str) -> Option<(TopicRule, String)> {
    let (change, rest) = refusal.split_once(", but the rule '")?;
    let rule = TopicRule::parse(rest.split_once("' allows ")?.0).ok()?;
    let value = change.split_once(&format!(" {}=", rule.name))?.1;
    let nearest = rule.violation(value.to_owned())?.nearest()?;
    Some((rule, nearest))
}

impl TopicFacts<'_> {
    /// The configs that decide the value for a rule with this name.
    pub fn configs_for(name: &str) -> [&str; 2] {
        match name {
            "segment.bytes" => [name, "internal.segment.bytes"],
            _ => [name, name.strip_prefix("local.").unwrap_or(name)],
        }
    }

    fn value(&self, name: &str) -> Option<String> {
        let config = self.config;
        match name {
            PARTITIONS => Some(self.partitions.to_string()),
            REPLICAS => Some(self.replicas.to_string()),
            TOTAL_PARTITIONS | AUTO_CREATE => None,
            "segment.bytes" => config("internal.segment.bytes").or_else(|| config(name)),
            _ => match (config(name)?, name.strip_prefix("local.")) {
                (value, Some(whole)) if value == "-2" => config(whole),
                (value, _) => Some(value),
            },
        }
    }
}

impl TopicRule {
    /// Parses `TOPICS:NAME=ALLOWED`.
    ///
    /// # Errors
    /// The rule is invalid. The text says why.
    pub fn parse(text: &str) -> Result<Self, String> {
        if text.contains(',') {
            return Err("a rule cannot contain a comma; join the allowed values with |".to_owned());
        }
        let parts = text.split_once('=');
        let parts = parts.and_then(|(key, allowed)| Some((key.split_once(':')?, allowed.trim())));
        let ((topics, name), allowed) =
            parts.ok_or("a rule is TOPICS:NAME=ALLOWED, such as team.*:partitions=..50")?;
        let (topics, name) = (topics.trim(), name.trim());
        // A letter in place of the star makes a valid prefix a valid name.
        let example = topics.strip_suffix('*').map(|prefix| format!("{prefix}a"));
        check_name(example.as_deref().unwrap_or(topics))
            .map_err(|_| format!("'{topics}' is neither a topic's name nor a prefix with a *"))?;
        let choices = allowed.split('|').map(|choice| Choice::parse(name, choice.trim()));
        let rule = Self {
            topics: topics.to_owned(),
            name: name.to_owned(),
            allowed: allowed.to_owned(),
            is_static: false,
            choices: choices.collect::<Result<_, _>>()?,
        };
        if name == TOTAL_PARTITIONS && !(rule.choices.len() == 1 && rule.allows("0")) {
            return Err(format!("{name} takes only an upper limit, such as ..500"));
        }
        Ok(rule)
    }

    /// The prefix, unless the rule names one topic.
    pub fn prefix(&self) -> Option<&str> {
        self.topics.strip_suffix('*')
    }

    /// Whether a topic's partitions count towards this total.
    pub fn counts(&self, topic: &str) -> bool {
        self.matches(topic) && !INTERNAL_TOPICS.contains(&topic)
    }

    /// Returns a violation unless the rule allows `value`.
    pub fn violation(&self, value: String) -> Option<Violation<'_>> {
        (!self.allows(&value)).then_some(Violation { rule: self, value })
    }

    /// The allowed values in words, such as `at most 50`.
    pub fn allowed_in_words(&self) -> String {
        let words = self.choices.iter().map(|choice| match choice {
            Choice::Any => "any value".to_owned(),
            Choice::Exactly(value) => value.clone(),
            Choice::Range(least, most) if least.is_infinite() => format!("at most {most}"),
            Choice::Range(least, most) if most.is_infinite() => format!("at least {least}"),
            Choice::Range(least, most) => format!("{least} to {most}"),
        });
        words.collect::<Vec<_>>().join(" or ")
    }

    fn matches(&self, topic: &str) -> bool {
        self.prefix().map_or(self.topics == topic, |prefix| topic.starts_with(prefix))
    }

    /// Each item of a list must be allowed.
    fn allows(&self, value: &str) -> bool {
        value.split(',').all(|item| {
            self.choices.iter().any(|choice| match choice {
                Choice::Any => true,
                Choice::Exactly(allowed) => allowed.eq_ignore_ascii_case(item),
                Choice::Range(least, most) => {
                    number(&self.name, item).is_some_and(|n| (*least..=*most).contains(&n))
                }
            })
        })
    }
}

impl fmt::Display for TopicRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}={}", self.topics, self.name, self.allowed)
    }
}

impl Choice {
    fn parse(name: &str, text: &str) -> Result<Self, String> {
        let spec = TOPIC_CONFIGS.iter().find(|spec| spec.name == name);
        let kind = match name {
            PARTITIONS | TOTAL_PARTITIONS | REPLICAS => ConfigType::Int,
            AUTO_CREATE => ConfigType::Boolean,
            _ => spec.map(|spec| spec.kind).ok_or_else(|| {
                format!(
                    "'{name}' is not a topic config, {PARTITIONS}, {TOTAL_PARTITIONS}, {REPLICAS} or {AUTO_CREATE}"
                )
            })?,
        };
        let is_numeric = matches!(kind, ConfigType::Int | ConfigType::Long | ConfigType::Double);
        let hint = if is_numeric { "; numbers take no unit" } else { "" };
        let wrong = || format!("'{text}' is not a value or a range of {name}{hint}");
        match text.split_once("..") {
            _ if text == "*" => Ok(Self::Any),
            _ if text.is_empty() || text == ".." => Err(wrong()),
            Some((least, most)) if is_numeric => {
                let end = |text: &str, open| match text.trim() {
                    "" => Some(open),
                    text => number(name, text),
                };
                match (end(least, f64::NEG_INFINITY), end(most, f64::INFINITY)) {
                    (Some(least), Some(most)) if least <= most && least < f64::INFINITY => {
                        Ok(Self::Range(least, most))
                    }
                    _ => Err(wrong()),
                }
            }
            _ => {
                let value = match spec {
                    Some(spec) => spec.parse(text).ok(),
                    None if is_numeric => text.parse::<u32>().ok().map(|n| Value::Int(n.into())),
                    None => text.parse().ok().map(Value::Bool),
                };
                value.map(|value| Self::Exactly(value.to_text())).ok_or_else(wrong)
            }
        }
    }
}

/// A negative retention means no limit, so it is larger than any other.
fn number(name: &str, text: &str) -> Option<f64> {
    let n: f64 = text.parse().ok()?;
    Some(if n < 0.0 && name.contains("retention.") { f64::INFINITY } else { n })
}

fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|entry| !entry.is_empty())
}

/// Returns the first invalid rule of a list, and the reason.
pub fn first_invalid(list: &str) -> Option<(&str, String)> {
    entries(list).find_map(|entry| Some((entry, TopicRule::parse(entry).err()?)))
}

/// The rules of `list` whose topics and name differ from those of all `others`.
pub fn rules_without<'a>(list: &'a str, others: &str) -> Vec<&'a str> {
    let key = |entry: &str| entry.split('=').next().unwrap_or_default().replace(' ', "");
    let others: Vec<_> = entries(others).map(key).collect();
    entries(list).filter(|entry| !others.contains(&key(entry))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_allows_its_values_and_ranges() {
        for (rule, allowed, refused) in [
            ("partitions=2..4|8", &["2", "4", "8"][..], &["1", "5", "9000"][..]),
            ("retention.ms=..1000", &["0", "1000"], &["1001", "-1"]),
            ("retention.ms=1000..", &["1000", "-1"], &["999"]),
            ("retention.bytes=-1", &["-1"], &["1"]),
            ("min.cleanable.dirty.ratio=0.1..0.5", &["0.1", "0.5"], &["0.6", "NaN"]),
            ("cleanup.policy=delete", &["delete"], &["compact,delete", ""]),
            ("cleanup.policy=delete | compact", &["compact,delete"], &[""]),
            ("preallocate=FALSE", &["false"], &["true"]),
            ("cleanup.policy=*", &["compact", ""], &[]),
        ] {
            let rule = TopicRule::parse(&format!("*:{rule}")).unwrap();
            assert!(allowed.iter().all(|value| rule.allows(value)), "{rule}");
            assert!(!refused.iter().any(|value| rule.allows(value)), "{rule}");
        }
    }

    #[test]
    fn an_invalid_rule_is_explained() {
        for (rule, reason) in [
            ("partitions=3", "TOPICS:NAME=ALLOWED"),
            ("a:partitions", "TOPICS:NAME=ALLOWED"),
            ("a:cleanup.policy=compact,delete", "join the allowed values with |"),
            (":partitions=3", "neither"),
            ("*.a:partitions=3", "neither"),
            ("a:partition=3", "not a topic config"),
            ("a:partitions=", "not a value"),
            ("a:partitions=..", "not a value"),
            ("a:partitions=5..3", "not a value"),
            ("a:partitions=-1", "not a value"),
            ("a:retention.ms=..7d", "numbers take no unit"),
            ("a:retention.ms=-1..", "not a value"),
            ("a:cleanup.policy=a..z", "not a value"),
            ("a:auto.create=no", "not a value"),
            ("a:total.partitions=500", "upper limit"),
        ] {
            assert!(TopicRule::parse(rule).unwrap_err().contains(reason), "{rule}");
        }
    }

    #[test]
    fn the_most_specific_rule_wins_and_the_cluster_overrides_the_node() {
        let of_node = "*:replicas=1,a*:replicas=2,ab:replicas=3,b*:replicas=4";
        let rules = TopicRules::new(Some(of_node), Some("ab*:replicas=5, b*:replicas=6,invalid"));
        let allowed = |topic| rules.of_topic(topic).get(REPLICAS).map(|rule| &*rule.allowed);
        let found = ["z", "a", "ab", "abc", "b", "__consumer_offsets"].map(allowed);
        assert_eq!(found, [Some("1"), Some("2"), Some("3"), Some("5"), Some("6"), None]);
    }
}
