//! The checker's entry point: it reconstructs the order of each key, and then runs each check on it.

use crate::history::History;
use crate::log::Log;
use crate::report::{Report, sorted};
use crate::{graph, losses, polls, sends};

/// Options of the checker. The history itself defines which anomalies are legal, through the flags of its operations
/// and the declarations about its keys.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// How many anomalies of each kind are reported with evidence. All of them are counted.
    pub evidence_max: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self { evidence_max: 16 }
    }
}

/// Checks a history. Time and memory are linear in its size, except for sorting.
pub fn check(history: &History, options: &Options) -> Report {
    let mut report = Report {
        operations: history.operations.len() as u64,
        sends: history.sends.len() as u64,
        reads: history.reads.len() as u64,
        evidence_max: options.evidence_max,
        ..Report::default()
    };
    let log = Log::of(history);
    losses::check(&log, &mut report);
    polls::check(&log, &mut report);
    sends::check(&log, &mut report);
    graph::check(&log, &mut report);
    sorted(report)
}
