//! The time limits for a cluster to recover after its faults are healed.

use crate::agenda::{Micros, SECOND};

/// After faults are healed, the cluster recovers in bounded time (invariant I15). Each phase of a run defines when the
/// cluster counts as recovered.
#[derive(Clone, Copy, Debug)]
pub struct Settles {
    rule: &'static str,
    deadline: Micros,
}

impl Settles {
    /// The time limit for a majority of the machines to recover while the rest stay unavailable.
    pub const MAJORITY_TIME_MAX: Micros = 60 * SECOND;
    /// The time limit for the cluster to recover once all machines are healed.
    const TIME_MAX: Micros = 120 * SECOND;

    /// The recovery deadline for a cluster in which a majority of the machines were healed at `since`.
    pub fn with_majority(since: Micros) -> Self {
        let deadline = since.saturating_add(Self::MAJORITY_TIME_MAX);
        Self { rule: "a majority of the machines is enough", deadline }
    }

    /// The deadline for the cluster to settle, given that all machines have been healthy from `since` on.
    pub fn with_all(since: Micros) -> Self {
        let deadline = since.saturating_add(Self::TIME_MAX);
        Self { rule: "everything comes to rest once faults are over", deadline }
    }

    /// A short description of the rule.
    pub fn rule(self) -> &'static str {
        self.rule
    }

    /// Whether the deadline for recovery has passed.
    pub fn is_overdue(self, now: Micros) -> bool {
        now > self.deadline
    }
}
