//! Checks the consumer library's guarantees on every request and response.

use super::{Activity, ConsumerProgram, OPERATION_TIME_MAX, PendingCommit, partition_of};
use crate::client::cores::{Program, ProgramContext};
use crate::invariants::Observation;
use headwater_consumer::TopicPartition;
use headwater_consumer::internal::core::{CommitOffsets, Outcome};
use headwater_protocol::messages::fetch::FetchResponse;
use headwater_types::Offset;
use std::collections::BTreeSet;

impl ConsumerProgram {
    /// Checks that a commit skips no unprocessed record: neither one that this program is still processing, nor one
    /// that no member has processed.
    pub(super) fn check_commit(
        &mut self,
        commit: &CommitOffsets,
        context: &mut ProgramContext<'_>,
    ) {
        self.committing.clear();
        for (partition, committed) in &commit.offsets {
            let Some(place) = partition_of(&TopicPartition::from(partition), context) else {
                continue;
            };
            let (key, next) = (place.key, committed.offset);
            let first = self.unfinished.get(&key).and_then(BTreeSet::first);
            let unfinished = Offset(first.copied().unwrap_or(i64::MAX));
            let process = self.plan.process;
            context.oracle.history().commit(process, key, Offset(next), unfinished);
            let floor = context.oracle.group_committed(&commit.group, key);
            self.committing.insert(partition.clone(), PendingCommit { key, next, floor });
            let before = context.oracle.processed_before(&commit.group, key);
            if next > before {
                let what = format!(
                    "{}: {partition:?} ({key}) at {next}, and nobody has done with {before}",
                    self.name()
                );
                context.oracle.violated("a group commits what its members have done with", what);
            }
        }
    }

    /// Checks the coordinator's responses: a committed offset is never lost, and never moves back.
    pub(super) fn check_outcome(&mut self, outcome: &Outcome, context: &mut ProgramContext<'_>) {
        let Some(group) = self.group().map(str::to_owned) else { return };
        match outcome {
            Outcome::Committed(outcomes) => {
                for (partition, outcome) in outcomes {
                    let committing = self.committing.remove(partition);
                    let Some(PendingCommit { key, next, floor }) = committing else { continue };
                    if outcome.is_err() {
                        continue;
                    }
                    if next < floor {
                        let what = format!("{}: {key} at {next} after {floor}", self.name());
                        context.oracle.violated("the offset of a group never goes back", what);
                    }
                    context.oracle.group_committed_to(&group, key, next);
                }
            }
            Outcome::FetchedOffsets(ticket, outcomes) => {
                let floors = self.floors.remove(ticket).unwrap_or_default();
                for (partition, floor) in floors {
                    let Some(Ok(found)) = outcomes.get(&partition) else { continue };
                    let found = found.as_ref().map(|found| found.offset);
                    let Some(key) = partition_of(&TopicPartition::from(&partition), context)
                        .map(|place| place.key)
                    else {
                        continue;
                    };
                    context.oracle.observe(&Observation::OffsetFetched {
                        group: &group,
                        key,
                        found,
                        floor,
                    });
                }
            }
            _ => {}
        }
    }

    /// Reports the high watermarks and log start offsets of a fetch response to the oracle.
    pub(super) fn observe_fetch(&self, response: &FetchResponse, context: &mut ProgramContext<'_>) {
        for topic in &response.responses {
            for partition in &topic.partitions {
                let place = context.oracle.partition(topic.topic_id, partition.partition_index);
                let Some((key, kind)) = place.map(|place| (place.key, place.kind)) else {
                    continue;
                };
                if partition.high_watermark >= 0 {
                    context.oracle.committed(key, partition.high_watermark);
                }
                if kind.has_retention() && partition.log_start_offset >= 0 {
                    context.oracle.trimmed(key, partition.log_start_offset);
                }
            }
        }
    }

    /// Checks that a waiting consumer with manual assignment receives the available records.
    pub(super) fn check_not_starved(&self, context: &mut ProgramContext<'_>) {
        let Activity::Polling { since, .. } = self.activity else { return };
        let waited = context.now - since;
        if waited < OPERATION_TIME_MAX
            || self.group().is_some()
            || !context.oracle.is_calm_for(waited)
        {
            return;
        }
        for (partition, next) in self.core.assignment() {
            let Some(place) = partition_of(&partition, context) else { continue };
            let told_at = next.and_then(|next| context.oracle.acknowledged_at(place.key, next));
            if told_at.is_some_and(|at| at + OPERATION_TIME_MAX < context.now) {
                let what = format!("{}: {partition} at {next:?}", self.name());
                context.oracle.violated("who waits for records gets those that are there", what);
            }
        }
    }
}
