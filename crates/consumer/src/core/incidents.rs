//! Collects the events that lose, skip or repeat records, so that the shell can log and count them.

#![cfg_attr(not(feature = "net"), allow(dead_code))]

use std::collections::BTreeMap;
use std::fmt::{Display, Write};

/// Once the details of one kind of incident are this long, further incidents are only counted.
const DETAILS_BYTES_MAX: usize = 1 << 10;

/// A kind of event that loses, skips or repeats records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Incident {
    OffsetReset,
    Truncation,
    TopicRecreated,
    PollTimeout,
    SessionExpired,
    PartitionLost,
    CommitFailed,
    Abandoned,
    Unfinished,
    Skipped,
    HandlerFailed,
    HandlerStalled,
    ListShortened,
    DeadLetter,
    DeadLetterFailed,
    DeadLetterShortened,
    DeadLetterLoop,
}

/// The count and the details of each kind of incident that the shell has not taken yet.
#[derive(Debug, Default)]
pub(crate) struct Incidents(BTreeMap<Incident, (usize, String)>);

impl Incidents {
    pub(crate) fn add(&mut self, incident: Incident, count: usize, detail: impl Display) {
        let (total, details) = self.0.entry(incident).or_default();
        *total = total.saturating_add(count);
        if details.len() < DETAILS_BYTES_MAX {
            let separator = if details.is_empty() { "" } else { "; " };
            // Writing to a string cannot fail.
            let _ = write!(details, "{separator}{detail}");
        }
    }

    pub(crate) fn pop(&mut self) -> Option<(Incident, (usize, String))> {
        self.0.pop_first()
    }
}
