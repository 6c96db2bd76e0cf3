//! The rules that may come with a schema. The registry checks and stores them; clients run them.

use super::contract::{Layer, text_of};
use md5::{Digest, Md5};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const MIGRATION_MODES: [&str; 3] = ["UPGRADE", "DOWNGRADE", "UPDOWN"];
const RECORD_MODES: [&str; 3] = ["WRITE", "READ", "WRITEREAD"];

/// The lists of a rule set in the order of the hash, each with the modes that its rules may have.
const LISTS: [(&str, [&str; 3]); 3] = [
    ("migrationRules", MIGRATION_MODES),
    ("domainRules", RECORD_MODES),
    ("encodingRules", RECORD_MODES),
];

/// The members of a rule in the order of the hash. `disabled` follows them.
const MEMBERS: [&str; 10] =
    ["name", "doc", "kind", "mode", "type", "tags", "params", "expr", "onSuccess", "onFailure"];

const DEFAULTS: [(&str, &str); 2] = [("kind", "TRANSFORM"), ("mode", "WRITEREAD")];

const NAME_CHARS_MAX: usize = 64;

/// Lists of rules under names such as `domainRules`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct RuleSet(BTreeMap<String, Value>);

impl Layer for RuleSet {
    fn cover(&mut self, upper: &Self) {
        for (list, rules) in upper.0.iter().filter(|(_, rules)| !rules.is_null()) {
            match (self.0.entry(list.clone()).or_default(), rules) {
                (Value::Array(own), Value::Array(rules)) => {
                    let names: BTreeSet<_> = rules.iter().map(name_of).collect();
                    own.retain(|rule| !names.contains(&name_of(rule)));
                    own.extend(rules.iter().cloned());
                }
                (own, _) => *own = rules.clone(),
            }
        }
    }
}

fn name_of(rule: &Value) -> Option<&str> {
    rule.get("name")?.as_str()
}

impl RuleSet {
    /// The rules in a form for comparisons. Each client leaves out other members that have their default.
    pub(crate) fn essence(&self) -> Value {
        without_defaults(Value::Object(self.completed().0.into_iter().collect()))
    }

    pub(crate) fn has_type(&self, name: &str) -> bool {
        let mut rules = self.0.values().filter_map(Value::as_array).flatten();
        rules.any(|rule| rule.get("type").is_some_and(|own| own == name))
    }

    /// Checks a new rule set as Confluent's registry does.
    pub(crate) fn validate(&self) -> Result<(), String> {
        let (completed, mut names) = (self.completed(), BTreeSet::new());
        for (list, modes) in LISTS {
            let rules = match completed.0.get(list) {
                None | Some(Value::Null) => continue,
                Some(Value::Array(rules)) => rules,
                Some(_) => return Err(format!("{list} must be a list")),
            };
            for rule in rules {
                let name = name_of(rule).ok_or_else(|| format!("a rule in {list} has no name"))?;
                if !names.insert(name) {
                    return Err(format!("two rules have the name '{name}'"));
                }
                validate_rule(rule, name, modes)
                    .map_err(|reason| format!("the rule '{name}' in {list} {reason}"))?;
            }
        }
        Ok(())
    }

    /// Hashes the rules as Confluent's registry does.
    pub(super) fn hash_into(&self, hash: &mut Md5) {
        for rule in self.completed().rules() {
            hash_members(rule, hash, text_of);
            if is_disabled(rule) {
                hash.update([1_u8]);
            }
        }
    }

    /// Hashes the rules as release 0.1.1 did.
    pub(super) fn legacy_hash_into(&self, hash: &mut Md5) {
        for rule in self.rules() {
            hash_members(rule, hash, |value| value.as_str().unwrap_or_default().to_owned());
            hash.update([u8::from(is_disabled(rule))]);
        }
    }

    fn rules(&self) -> impl Iterator<Item = &Value> {
        LISTS.iter().filter_map(|(list, _)| self.0.get(*list)?.as_array()).flatten()
    }

    /// A copy in which each rule has a kind and a mode.
    fn completed(&self) -> Self {
        let mut completed = self.clone();
        let rules = completed.0.values_mut().filter_map(Value::as_array_mut).flatten();
        for rule in rules.filter_map(Value::as_object_mut) {
            for (member, default) in DEFAULTS {
                if rule.get(member).is_none_or(Value::is_null) {
                    rule.insert(member.to_owned(), default.into());
                }
            }
        }
        completed
    }
}

/// The error continues a sentence that begins with the rule's name.
fn validate_rule(rule: &Value, name: &str, modes: [&str; 3]) -> Result<(), String> {
    let text = |member: &str| rule.get(member).and_then(Value::as_str).unwrap_or_default();
    let [.., both_directions] = modes;
    let has_two_actions = text("onSuccess").contains(',') || text("onFailure").contains(',');
    if !name.starts_with(|first: char| first.is_alphabetic() || first == '_')
        || !name.chars().all(|it| it.is_alphanumeric() || matches!(it, '_' | '-'))
        || name.chars().count() > NAME_CHARS_MAX
    {
        Err(format!(
            "needs a name of at most {NAME_CHARS_MAX} letters, digits, _ and -, with a letter or _ first"
        ))
    } else if !rule.get("type").is_some_and(Value::is_string) {
        Err("has no type".to_owned())
    } else if !matches!(text("kind"), "TRANSFORM" | "CONDITION") {
        Err("needs the kind TRANSFORM or CONDITION".to_owned())
    } else if !modes.contains(&text("mode")) {
        Err(format!("needs one of the modes {}", modes.join(", ")))
    } else if has_two_actions && text("mode") != both_directions {
        Err(format!("has two actions, so it needs the mode {both_directions}"))
    } else {
        Ok(())
    }
}

fn is_disabled(rule: &Value) -> bool {
    rule.get("disabled") == Some(&Value::Bool(true))
}

/// `text` gives the text of a parameter. A JSON object iterates in the order of its keys.
fn hash_members(rule: &Value, hash: &mut Md5, text: fn(&Value) -> String) {
    for member in MEMBERS.iter().filter_map(|member| rule.get(member)) {
        match member {
            Value::Array(tags) => {
                let tags: BTreeSet<_> = tags.iter().filter_map(Value::as_str).collect();
                tags.iter().for_each(|tag| hash.update(tag));
            }
            Value::Object(parameters) => parameters.iter().for_each(|(key, value)| {
                hash.update(key);
                hash.update(text(value));
            }),
            other => hash.update(other.as_str().unwrap_or_default()),
        }
    }
}

/// A value that says nothing becomes `null`. The parser of JSON has bounded the depth.
fn without_defaults(value: Value) -> Value {
    match value {
        Value::Object(members) => {
            let members = members.into_iter().map(|(name, mut value)| {
                if let ("tags", Value::Array(tags)) = (name.as_str(), &mut value) {
                    tags.sort_by(|one, other| one.as_str().cmp(&other.as_str()));
                }
                (name, without_defaults(value))
            });
            let kept: serde_json::Map<_, _> = members.filter(|(_, it)| !it.is_null()).collect();
            if kept.is_empty() { Value::Null } else { Value::Object(kept) }
        }
        Value::Array(items) if !items.is_empty() => {
            items.into_iter().map(without_defaults).collect()
        }
        Value::Array(_) | Value::Bool(false) => Value::Null,
        other => other,
    }
}
