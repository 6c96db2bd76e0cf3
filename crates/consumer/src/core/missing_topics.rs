//! Detects wanted topics that are unavailable, e.g. because of a misspelt name or a missing permission. Otherwise the
//! application would wait forever without an error.

use super::error::ConsumerError;
use headwater_client::{Cluster, Disposition, Refusal, Subject};
use headwater_protocol::ApiKey;
use headwater_types::ErrorCode;
use std::collections::BTreeSet;

/// Tracks which wanted topics are missing.
#[derive(Debug, Default)]
pub(super) struct MissingTopics {
    /// Whether the wanted topics or the metadata have changed since the last check.
    has_changed: bool,
    /// The topics whose metadata was already requested, so that each is requested only once.
    requested: BTreeSet<String>,
    /// Topics already found not to exist.
    unknown: BTreeSet<String>,
    /// Unknown topics that have not been reported yet.
    unreported: Vec<String>,
}

impl MissingTopics {
    /// Schedules a new check, after the wanted topics or the metadata have changed.
    pub(super) fn schedule_check(&mut self) {
        self.has_changed = true;
    }

    /// Checks the wanted topics against the metadata. Returns the fatal errors, and the topics whose metadata has not
    /// been requested yet.
    pub(super) fn check(
        &mut self,
        wanted: impl FnOnce() -> BTreeSet<String>,
        cluster: &Cluster,
    ) -> (Vec<ConsumerError>, BTreeSet<String>) {
        let (mut refused, mut unasked) = (Vec::new(), BTreeSet::new());
        if !std::mem::take(&mut self.has_changed) {
            return (refused, unasked);
        }
        let wanted = wanted();
        self.requested.retain(|topic| wanted.contains(topic));
        self.unknown.retain(|topic| wanted.contains(topic) && cluster.topic(topic).is_none());
        for topic in wanted {
            let Some(code) = cluster.topic_error(&topic) else {
                if cluster.topic(&topic).is_none() && self.requested.insert(topic.clone()) {
                    unasked.insert(topic);
                }
                continue;
            };
            if code == ErrorCode::UnknownTopicOrPartition.code() {
                // This is not fatal: the topic is consumed once it is created.
                if self.unknown.insert(topic.clone()) {
                    self.unreported.push(topic);
                }
                continue;
            }
            let subject = Subject::Topic(topic);
            let api = ApiKey::Metadata;
            let refusal = Refusal { api, broker: None, subject, code, message: None };
            if refusal.disposition() == Disposition::Fatal {
                refused.push(refusal.into());
            }
        }
        (refused, unasked)
    }

    /// Topics that turned out not to exist since the last call.
    pub(super) fn take_unknown(&mut self) -> Vec<String> {
        std::mem::take(&mut self.unreported)
    }
}
