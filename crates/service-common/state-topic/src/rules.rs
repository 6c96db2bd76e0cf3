//! Fits a service's topic for logs or dead letters to the operator's rules.
//!
//! No name exempts a topic, because a tenant could choose that name. Do not use this for a topic with state, which
//! would lose records under another retention.

use headwater_client::admin::{CreateTopics, NewTopic};
use headwater_client::{AdminClient, AdminError};
use headwater_settings::topic_rules::nearest_allowed;

/// A refusal names one rule, and each rule takes at most two attempts.
const ATTEMPTS_MAX: usize = 32;

/// Changes a topic to be created until the rules allow it. If that is impossible, its creation reports the rule.
pub async fn fit_to_rules(admin: &AdminClient, name: &str, mut topic: NewTopic) -> NewTopic {
    for _ in 0..ATTEMPTS_MAX {
        let topics = [(name.to_owned(), topic.clone())].into();
        let call = CreateTopics { topics, validate_only: true, ..Default::default() };
        let Some(Err(AdminError::Refused(refusal))) = admin.create_topics(call).await.remove(name)
        else {
            break;
        };
        let Some((rule, value)) = refusal.message.as_deref().and_then(nearest_allowed) else {
            break;
        };
        match rule.name.as_str() {
            "partitions" => topic.partitions = value.parse().ok(),
            "replicas" => topic.replication_factor = value.parse().ok(),
            // Compaction would reject the records without a key, and drop others.
            "cleanup.policy" if value != "delete" => break,
            // Try the cluster's default first. A topic's own retention would delete records with old timestamps at once.
            config if topic.configs.contains_key(config) => _ = topic.configs.remove(config),
            // The cluster's default is not allowed either. With the broker's timestamps, the retention counts from the arrival.
            "retention.ms" => {
                topic.configs.insert("retention.ms".to_owned(), value);
                topic
                    .configs
                    .insert("message.timestamp.type".to_owned(), "LogAppendTime".to_owned());
            }
            config => _ = topic.configs.insert(config.to_owned(), value),
        }
        tracing::warn!(topic = name, %rule, "a rule changes the settings of a new topic");
    }
    topic
}
