//! Marks the topics that gain replicas as brokers join, because nobody has chosen their replication factor.
//!
//! The balancer plans and throttles the new replicas. The controller only records which topics may get them.

use super::emit;
use crate::command::{CommandError, NewTopic};
use crate::decide::{DecideContext, Emitter};
use crate::extension::Record;
use crate::version;
use headwater_types::TopicId;
use headwater_types::topics::DEFAULT_REPLICATION_FACTOR_MAX;

/// Marks a new topic that has got too few replicas from the default.
pub(in crate::decide) fn mark_new(
    out: &mut Emitter,
    id: TopicId,
    requested: &NewTopic,
    context: &DecideContext<'_>,
) -> Result<(), CommandError> {
    let is_chosen = requested.replication_factor != -1
        || !requested.assignments.is_empty()
        || context.policy.configs.set_at_start("default.replication.factor").is_some();
    let replicas = out.image().topic(id).map_or(0, |topic| topic.replication_factor());
    // An operator may hold the level back, so a new topic must not raise it.
    let is_recordable = out.image().feature_level(version::FEATURE) >= version::GROWTH;
    if is_chosen || replicas >= DEFAULT_REPLICATION_FACTOR_MAX || !is_recordable {
        return Ok(());
    }
    out.uncounted(|out| emit(out, &Record::GrowthMark { topic: id, is_set: true }))
}

/// Ends a topic's growth, because an operator has chosen its number of replicas.
pub(in crate::decide) fn unmark(out: &mut Emitter, topic: TopicId) -> Result<(), CommandError> {
    if !out.image().is_growing(topic) {
        return Ok(());
    }
    out.uncounted(|out| emit(out, &Record::GrowthMark { topic, is_set: false }))
}
