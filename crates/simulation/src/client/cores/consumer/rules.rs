//! Checks the consumer library's guarantees on every request and response.

use super::{Committing, ConsumerProgram, Doing, PATIENCE, place_of};
use crate::client::cores::{Program, Scene};
use crate::invariants::Sight;
use crate::oracle::TopicKind;
use headwater_consumer::TopicPartition;
use headwater_consumer::core::{CommitOffsets, Outcome};
use headwater_protocol::messages::fetch::FetchResponse;
use headwater_types::Offset;
use std::collections::BTreeSet;

impl ConsumerProgram {
    /// Checks that a commit passes no record that this program is still processing, or that no member has processed.
    pub(super) fn check_commit(&mut self, commit: &CommitOffsets, scene: &mut Scene<'_>) {
        self.committing.clear();
        for (partition, committed) in &commit.offsets {
            let Some(place) = place_of(&TopicPartition::from(partition), scene) else { continue };
            let (key, next) = (place.key, committed.offset);
            let first = self.unfinished.get(&key).and_then(BTreeSet::first);
            let unfinished = Offset(first.copied().unwrap_or(i64::MAX));
            let process = self.plan.process;
            scene.oracle.history().commit(process, key, Offset(next), unfinished);
            let floor = scene.oracle.group_committed(&commit.group, key);
            self.committing.insert(partition.clone(), Committing { key, next, floor });
            let before = scene.oracle.processed_before(&commit.group, key);
            if next > before {
                let what = format!(
                    "{}: {partition:?} ({key}) at {next}, and nobody has done with {before}",
                    self.name()
                );
                scene.oracle.violated("a group commits what its members have done with", what);
            }
        }
    }

    /// Checks the coordinator's responses: a committed offset is never lost, and never moves back.
    pub(super) fn check_outcome(&mut self, outcome: &Outcome, scene: &mut Scene<'_>) {
        let Some(group) = self.group().map(str::to_owned) else { return };
        match outcome {
            Outcome::Committed(outcomes) => {
                for (partition, outcome) in outcomes {
                    let committing = self.committing.remove(partition);
                    let Some(Committing { key, next, floor }) = committing else { continue };
                    if outcome.is_err() {
                        continue;
                    }
                    if next < floor {
                        let what = format!("{}: {key} at {next} after {floor}", self.name());
                        scene.oracle.violated("the offset of a group never goes back", what);
                    }
                    scene.oracle.group_committed_to(&group, key, next);
                }
            }
            Outcome::FetchedOffsets(ticket, outcomes) => {
                let floors = self.floors.remove(ticket).unwrap_or_default();
                for (partition, floor) in floors {
                    let Some(Ok(found)) = outcomes.get(&partition) else { continue };
                    let found = found.as_ref().map(|found| found.offset);
                    let Some(key) =
                        place_of(&TopicPartition::from(&partition), scene).map(|place| place.key)
                    else {
                        continue;
                    };
                    scene.oracle.see(&Sight::OffsetFetched { group: &group, key, found, floor });
                }
            }
            _ => {}
        }
    }

    /// Reports the high watermarks and log start offsets of a fetch response to the oracle.
    pub(super) fn look_at(&self, response: &FetchResponse, scene: &mut Scene<'_>) {
        for topic in &response.responses {
            for partition in &topic.partitions {
                let place = scene.oracle.partition(topic.topic_id, partition.partition_index);
                let Some((key, kind)) = place.map(|place| (place.key, place.kind)) else {
                    continue;
                };
                if partition.high_watermark >= 0 {
                    scene.oracle.committed(key, partition.high_watermark);
                }
                if kind == TopicKind::Aging && partition.log_start_offset >= 0 {
                    scene.oracle.trimmed(key, partition.log_start_offset);
                }
            }
        }
    }

    /// Checks that a waiting consumer with manual assignment receives the available records.
    pub(super) fn must_not_starve(&self, scene: &mut Scene<'_>) {
        let Doing::Polls { since, .. } = self.doing else { return };
        let waited = scene.now - since;
        if waited < PATIENCE || self.group().is_some() || !scene.oracle.is_calm_for(waited) {
            return;
        }
        for (partition, next) in self.core.assignment() {
            let Some(place) = place_of(&partition, scene) else { continue };
            let told_at = next.and_then(|next| scene.oracle.told_at(place.key, next));
            if told_at.is_some_and(|at| at + PATIENCE < scene.now) {
                let what = format!("{}: {partition} at {next:?}", self.name());
                scene.oracle.violated("who waits for records gets those that are there", what);
            }
        }
    }
}
