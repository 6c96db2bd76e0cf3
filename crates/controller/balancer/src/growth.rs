//! Adds replicas: for an operator's plan, and for the topics that took the default number in a smaller cluster.

use crate::disk::Amount;
use crate::even::DISK_MARGIN_PERCENT;
use crate::model::{Model, Part};
use crate::problems::Problems;
use crate::{ProblemKind, Reason, Refusal};

impl Model<'_> {
    /// Gives each partition the largest of its topic's growth steps for which there are brokers with room.
    pub fn grow(&mut self, problems: &mut Problems) {
        for topic in self.topics.clone() {
            let Some(first) = self.parts[topic.clone()].first() else { continue };
            let steps = &first.topic.growth_steps;
            let Some(&wanted) = steps.last() else { continue };
            let mut counts = self.topic_counts(topic.clone(), usize::MAX);
            for index in topic {
                let before = self.parts[index].to.len();
                if before >= wanted || !self.is_ready_to_grow(&self.parts[index]) {
                    continue;
                }
                let outcome = self.add_replicas(index, Reason::Growth, wanted, &mut counts);
                let found = self.parts[index].to.len();
                let step = steps.iter().copied().rfind(|&step| step <= found);
                let count = step.map_or(before, |step| step.max(before));
                self.parts[index].to[count..].iter().for_each(|&node| counts[node] -= 1);
                self.assign(index, Reason::Growth, |to| to.truncate(count));
                let part = &mut self.parts[index];
                if count > before {
                    (part.is_growth, part.is_movable) = (true, false);
                } else {
                    part.reason = None;
                }
                if matches!(outcome, Err(Refusal::NoRoom { .. })) {
                    problems.note_partition(ProblemKind::NoRoomToGrow, part);
                }
            }
        }
    }

    /// All replicas must be in sync, because `min.insync.replicas` may rise with their number.
    fn is_ready_to_grow(&self, part: &Part<'_>) -> bool {
        part.is_movable
            && part.reason.is_none()
            && part.input.reassignment.is_none()
            && part.bytes.is_some()
            && self.copies(part) == part.to.len()
    }

    /// Whether a node may get an additional replica. Its free space must be known.
    pub fn may_grow(&self, part: &Part<'_>, node: usize) -> bool {
        self.nodes[node].has_loads
            && self.accepts(part, node, self.disk_percent_max - DISK_MARGIN_PERCENT)
    }

    /// Adds replicas until a partition has `wanted`. After a refusal it keeps those that it has got.
    pub fn add_replicas(
        &mut self,
        index: usize,
        reason: Reason,
        wanted: usize,
        topic_counts: &mut [Amount],
    ) -> Result<(), Refusal> {
        while self.parts[index].to.len() < wanted {
            let part = &self.parts[index];
            let node = self.choose_target(part, reason, &part.to, wanted, topic_counts)?;
            self.assign(index, reason, |to| to.push(node));
            topic_counts[node] += 1;
        }
        Ok(())
    }
}
