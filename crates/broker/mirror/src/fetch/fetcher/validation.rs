//! Checks that the source still has the records of the local log, after each leader change and lost connection.
//!
//! Leader epochs alone do not prove that. Old message formats have none, and a source that starts from a backup writes
//! other records in the epochs that it has used before. So a partition appends nothing until its records are compared.

use super::{Fetcher, Logs};
use crate::sync::{CopyOutcomes, Depth};
use headwater_node::MirrorPosition;
use headwater_types::TopicPartition;

/// The next step of a partition's check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Validation {
    #[default]
    Due,
    /// The leader must tell where our last epoch ends. A newer source checks that in each fetch instead.
    ByEpoch,
    /// Our last batch must be compared with the source's.
    ByLastBatch,
    /// The last batch has proved nothing, so the shell must read both clusters.
    ByRecords(Depth),
    /// The shell is reading both clusters.
    Comparing(Depth),
    Done,
}

impl Fetcher {
    /// Returns the partitions whose records the shell must compare now. It runs one comparison of each depth at a time.
    pub fn begin_comparison(
        &mut self,
        depth: Depth,
        logs: &mut impl Logs,
        now_ms: u64,
    ) -> Vec<(TopicPartition, MirrorPosition)> {
        let mut due = Vec::new();
        for (&key, state) in &mut self.partitions {
            if state.validation != Validation::ByRecords(depth) || state.not_before_ms > now_ms {
                continue;
            }
            // The comparison reads as a consumer does, so it sees only committed records.
            let committed = logs.position(key).filter(|at| at.high_watermark == at.log_end);
            match committed.zip(logs.start(key)) {
                Some((at, log_start)) => {
                    state.validation = Validation::Comparing(depth);
                    due.push((key, MirrorPosition { log_start, ..at }));
                }
                None => state.back_off("its last records are not committed here".into(), now_ms),
            }
        }
        due
    }

    /// Takes the outcomes of a comparison. A partition whose check has started again meanwhile ignores its outcome.
    pub fn end_comparison(&mut self, depth: Depth, outcomes: CopyOutcomes, now_ms: u64) {
        for (key, outcome) in outcomes {
            let state = self.partitions.get_mut(&key);
            let Some(state) = state.filter(|one| one.validation == Validation::Comparing(depth))
            else {
                continue;
            };
            state.validation = Validation::Due;
            match outcome {
                Ok(None) => state.validation = Validation::Done,
                Ok(Some(difference)) => state.failure = Some(difference),
                Err(cause) => {
                    state.back_off(format!("its records cannot be compared: {cause}"), now_ms);
                }
            }
        }
    }
}
