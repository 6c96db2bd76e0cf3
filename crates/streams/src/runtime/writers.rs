//! Follows the other applications that write a source topic.
//!
//! A source that has no further records has caught up only if its writers have too. Otherwise a writer's backlog would
//! arrive late. The inputs of all writers form one list of steps, and each step must commit the results of those before it.

use super::watermark::{Input, Moment, Target};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A topic that a writer reads.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct WriterInput {
    pub(crate) group: String,
    pub(crate) topic: String,
    pub(crate) starts: Vec<i64>,
}

impl WriterInput {
    /// `group` is the writer's application id. `starts` has its offsets until it commits, or is empty for 0.
    pub fn new(group: &str, topic: &str, starts: Vec<i64>) -> Self {
        Self { group: group.to_owned(), topic: topic.to_owned(), starts }
    }
}

/// The answers of one poll about a writer's input.
#[derive(Clone, PartialEq)]
pub(crate) struct Step {
    pub input: WriterInput,
    /// By partition: the committed offset, and the end if the leader has answered.
    pub offsets: Vec<(i64, Option<i64>)>,
}

/// The writers of one source.
#[derive(Default)]
pub(super) struct Writers {
    steps: Vec<WriterInput>,
    /// By step and partition.
    inputs: BTreeMap<(usize, usize), Input>,
}

impl Writers {
    /// Gives the last moment whose input has passed all steps.
    pub fn observe(&mut self, now_ms: u64, now: &Arc<Moment>, steps: &[Step]) -> Arc<Moment> {
        let names = || steps.iter().map(|step| &step.input);
        if !names().eq(&self.steps) {
            *self = Self { steps: names().cloned().collect(), inputs: BTreeMap::new() };
        }
        let mut passed = Arc::clone(now);
        for (index, step) in steps.iter().enumerate() {
            let moment = Arc::clone(&passed);
            for (partition, &(offset, end)) in step.offsets.iter().enumerate() {
                let input = self.inputs.entry((index, partition)).or_default();
                let target = |end| Target { end, moment: Arc::clone(&moment), set_ms: now_ms };
                if let Some(reached) = input.reach(offset, end.map(target)) {
                    input.caught_up = reached.moment;
                }
                if input.caught_up.poll < passed.poll {
                    passed = Arc::clone(&input.caught_up);
                }
            }
        }
        passed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_passes_when_each_step_has_committed_the_results_of_the_one_before() {
        let mut writers = Writers::default();
        // The committed offset and the end of the source, and of the repartition topic behind it.
        for (poll, source, repartition, passed) in [
            (1, (0, 10), (0, 0), 0),
            (2, (10, 20), (0, 10), 0),
            (3, (10, 20), (10, 10), 1),
            (4, (20, 20), (10, 20), 1),
            (5, (20, 20), (20, 20), 5),
        ] {
            let steps = [("source", source), ("repartition", repartition)].map(|(name, at)| Step {
                input: WriterInput::new("writer", name, Vec::new()),
                offsets: vec![(at.0, Some(at.1))],
            });
            let now = Arc::new(Moment { poll, ..Moment::default() });
            assert_eq!(writers.observe(0, &now, &steps).poll, passed, "poll {poll}");
        }
    }
}
