//! Keeps the topics that a caller may not describe out of denials and descriptions. A stream's name does not tell its
//! topic, and a visible query may read a hidden one.

use super::Caller;
use crate::catalogue::{Content, QUERY, SOURCE};
use crate::refusal::{Outcome, Refusal};
use headwater_client::protocol::types::hidden::{NAMELESS, redact};
use headwater_http::{Operation, Resource};
use serde_json::Value as Json;
use std::collections::BTreeMap;

/// The members of a description that may name a topic.
const MEMBERS: [&str; 9] = [
    "topic",
    "sinkKafkaTopics",
    "statement",
    "statementText",
    "queryString",
    "topology",
    "executionPlan",
    "errorMessage",
    "warnings",
];

impl Caller {
    /// Requires a permission on the topic of a stream or table. Only the audit log names a hidden topic.
    pub fn need_on_source(&self, operation: Operation, topic: &str) -> Outcome {
        self.need(operation, Resource::Topic(topic)).map_err(|Refusal { code, message }| {
            if self.allows(Operation::Describe, Resource::Topic(topic)) {
                return Refusal::new(code, message);
            }
            Refusal::new(
                code,
                redact(&message, |word| (word == topic).then(|| NAMELESS.to_owned())),
            )
        })
    }

    /// Replaces the catalog's hidden topics in an answer. The creator of an object knows its topics.
    pub fn hide_topics(&self, content: &Content, answer: &mut Json) {
        let catalog = &content.catalog;
        let sources = catalog.sources().map(|it| (format!("{SOURCE}{}", it.name), &it.topic));
        let of_queries = catalog.queries().flat_map(|query| {
            let ends = query.sources.iter().chain([&query.sink]);
            ends.map(move |it| (format!("{QUERY}{}", query.id), &it.topic))
        });
        let mut is_shown: BTreeMap<&str, bool> = BTreeMap::new();
        for (key, topic) in sources.chain(of_queries) {
            *is_shown.entry(topic).or_default() |= content.creator(&key) == Some(self.principal())
                || self.allows(Operation::Describe, Resource::Topic(topic));
        }
        if is_shown.values().any(|it| !it) {
            let shown =
                |word: &str| Some(if *is_shown.get(word)? { word } else { NAMELESS }.to_owned());
            redact_members(answer, false, &shown);
        }
    }
}

fn redact_members(json: &mut Json, may_name_topic: bool, shown: &impl Fn(&str) -> Option<String>) {
    match json {
        Json::String(text) if may_name_topic => *text = redact(text, shown),
        Json::Array(all) => all.iter_mut().for_each(|it| redact_members(it, may_name_topic, shown)),
        Json::Object(members) => {
            for (name, value) in members {
                redact_members(value, may_name_topic || MEMBERS.contains(&name.as_str()), shown);
            }
        }
        _ => {}
    }
}
