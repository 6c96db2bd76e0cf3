//! Decides to how many replicas a topic with the default replication factor may grow.

use crate::node::View;
use headwater_metadata::image::{
    MIN_IN_SYNC_UNSET, PartitionImage, TopicImage, default_min_in_sync,
};
use headwater_settings::topic_rules::TopicFacts;
use headwater_types::topics::DEFAULT_REPLICATION_FACTOR_MAX;

/// Whether a partition could get a replica, or is getting one. The rounds then run even if the balancer is off.
pub(super) fn is_pending(view: &View) -> bool {
    let wanted = factor_max(view).min(view.image.broker_count());
    let is_short = |state: &PartitionImage| state.replicas.len() < wanted;
    let is_adding =
        |state: &PartitionImage| state.adding_replicas.len() > state.removing_replicas.len();
    view.image.automatic_moves().any(|(_, state)| is_adding(state))
        || view.image.growing_topics().flat_map(TopicImage::partitions).any(|it| is_short(it.1))
}

/// The numbers of replicas that the topic may grow to. `min_in_sync` is its `min.insync.replicas`.
///
/// That config never exceeds the number of replicas. So at or below it, each new replica would be one more broker whose
/// restart stops the producers.
pub(super) fn steps(view: &View, topic: &TopicImage, min_in_sync: usize) -> Vec<usize> {
    if !view.image.is_growing(topic.id) {
        return Vec::new();
    }
    let needed = |replicas| match min_in_sync == usize::from(MIN_IN_SYNC_UNSET) {
        true => default_min_in_sync(replicas),
        false => min_in_sync,
    };
    let violations = |replicas| {
        let config =
            |name: &str| (name == "min.insync.replicas").then(|| needed(replicas).to_string());
        let facts = TopicFacts { partitions: topic.partition_count(), replicas, config: &config };
        view.settings.topic_rules.violations(&topic.name, facts)
    };
    let known = violations(topic.replication_factor());
    let adds_violation = |replicas| violations(replicas).iter().any(|one| !known.contains(one));
    (2..=factor_max(view))
        .filter(|&count| needed(count) < count && !adds_violation(count))
        .collect()
}

/// The operator may have set a default since the topic was created, or only in the brokers' files.
fn factor_max(view: &View) -> usize {
    match view.settings.default_replication_factor {
        Some(set) => usize::try_from(set).unwrap_or(0).min(DEFAULT_REPLICATION_FACTOR_MAX),
        None => DEFAULT_REPLICATION_FACTOR_MAX,
    }
}
