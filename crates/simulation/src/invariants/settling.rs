//! The time limits for a cluster to recover after its faults are healed.

use crate::agenda::{Micros, SECOND};

/// After each healing the cluster settles in bounded time (I15). Each phase of a run defines when it counts as settled.
#[derive(Clone, Copy, Debug)]
pub struct Settles {
    rule: &'static str,
    deadline: Micros,
}

impl Settles {
    /// The time limit for a majority of the machines to settle without the others.
    pub const MAJORITY_TIME_MAX: Micros = 60 * SECOND;
    /// The time limit for all machines to settle.
    const TIME_MAX: Micros = 120 * SECOND;

    /// The deadline when a majority of the machines was healed at `since`.
    pub fn with_majority(since: Micros) -> Self {
        let deadline = since.saturating_add(Self::MAJORITY_TIME_MAX);
        Self { rule: "a majority of the machines is enough", deadline }
    }

    /// The deadline when all machines were healed at `since`.
    pub fn with_all(since: Micros) -> Self {
        let deadline = since.saturating_add(Self::TIME_MAX);
        Self { rule: "everything comes to rest once faults are over", deadline }
    }

    /// The rule in a few words.
    pub fn rule(self) -> &'static str {
        self.rule
    }

    /// Whether a cluster breaks the rule if it has not settled by now.
    pub fn is_overdue(self, now: Micros) -> bool {
        now > self.deadline
    }
}
