//! Finds the items of a broker's list that take no effect.

use headwater_security::acl::effect::{NoEffect, quoted};
use headwater_settings::config::split_list;
use headwater_settings::topic_rules::{TOPIC_RULES, TopicRule};
use headwater_types::topics::{DELETION_PROTECTION, INTERNAL_TOPICS, check_name};

const EXCLUDED_NAMES: &str = "confluent.balancer.exclude.topic.names";
const EXCLUDED_PREFIXES: &str = "confluent.balancer.exclude.topic.prefixes";

/// The broker configs whose items name topics.
pub(super) const LISTS: [&str; 3] = [EXCLUDED_NAMES, EXCLUDED_PREFIXES, TOPIC_RULES];

#[derive(Debug, PartialEq)]
pub(super) struct Item {
    pub why: NoEffect,
    /// The option of `headwater config alter` that removes the item, and its operand.
    pub repair: (&'static str, String),
}

pub(super) fn ineffective_items(name: &str, list: &str) -> Vec<Item> {
    let (suffix, remedy) = match name {
        TOPIC_RULES => return ineffective_rules(list),
        EXCLUDED_NAMES => {
            ("", format!("separate names by commas, and put prefixes into {EXCLUDED_PREFIXES}"))
        }
        // A letter makes a valid prefix a valid name.
        EXCLUDED_PREFIXES => {
            ("a", "separate prefixes by commas, and write them without a '*'".to_owned())
        }
        _ => return Vec::new(),
    };
    let mut items = split_list(list);
    items.retain(|item| !item.is_empty() && check_name(&format!("{item}{suffix}")).is_err());
    let ineffective = |item: String| Item {
        why: NoEffect::new(format!("{} would match no topic", quoted(&item)), remedy.clone()),
        repair: ("subtract", item),
    };
    items.into_iter().map(ineffective).collect()
}

fn ineffective_rules(list: &str) -> Vec<Item> {
    let (mut found, mut in_force) = (Vec::new(), Vec::<TopicRule>::new());
    // The last rule for the same topics and name counts.
    for text in split_list(list).into_iter().rev().filter(|text| !text.is_empty()) {
        let invalid = |why: &str| {
            NoEffect::bare(format!(
                "Invalid value {text:.300} for configuration {TOPIC_RULES}: {why:.300}"
            ))
        };
        let rule = match TopicRule::parse(&text) {
            Ok(rule) => rule,
            Err(why) => {
                found.push(Item { why: invalid(&why), repair: ("subtract", text) });
                continue;
            }
        };
        let later = in_force.iter().find(|it| it.topics == rule.topics && it.name == rule.name);
        if INTERNAL_TOPICS.contains(&rule.topics.as_str()) && rule.name != DELETION_PROTECTION {
            let why = invalid(&format!(
                "an internal topic follows only a rule for {DELETION_PROTECTION}"
            ));
            found.push(Item { why, repair: ("subtract", text) });
        } else if let Some(later) = later.filter(|later| later.allowed != rule.allowed) {
            let why =
                invalid(&format!("{later} replaces it. To allow both, join the values with |"));
            // An appended rule replaces all that have its topics and name.
            found.push(Item { why, repair: ("append", later.to_string()) });
        } else {
            in_force.push(rule);
        }
    }
    found.reverse();
    found
}
