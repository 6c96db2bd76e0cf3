//! Chooses the next log to compact, as Apache Kafka does.

use headwater_log::Cleanable;

/// A log that could be compacted next.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Candidate {
    /// How much of the log can be compacted.
    pub cleanable: Cleanable,
    /// `min.cleanable.dirty.ratio`.
    pub dirty_ratio_min: f64,
    /// Whether compaction was explicitly requested.
    pub is_requested: bool,
}

impl Candidate {
    /// Whether compaction is due: the log is dirty enough, `max.compaction.lag.ms` has passed, or compaction was
    /// requested.
    fn is_due(&self) -> bool {
        let is_late = self.cleanable.compaction_delay_ms > 0;
        self.cleanable.cleanable_bytes > 0
            && (is_late || self.is_requested || self.cleanable.dirty_ratio() > self.dirty_ratio_min)
    }
}

/// The log to compact next: explicitly requested logs first, then the dirtiest.
pub(crate) fn choose<T>(candidates: impl IntoIterator<Item = (T, Candidate)>) -> Option<T> {
    let due = candidates.into_iter().filter(|(_, candidate)| candidate.is_due());
    let rank = |candidate: &Candidate| (candidate.is_requested, candidate.cleanable.dirty_ratio());
    let dirtiest = due.reduce(|best, next| match rank(&next.1) > rank(&best.1) {
        true => next,
        false => best,
    });
    dirtiest.map(|(which, _)| which)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidate(clean_bytes: u64, cleanable_bytes: u64) -> Candidate {
        let cleanable = Cleanable { clean_bytes, cleanable_bytes, ..Cleanable::default() };
        Candidate { cleanable, dirty_ratio_min: 0.5, is_requested: false }
    }

    fn overdue(mut candidate: Candidate) -> Candidate {
        candidate.cleanable.compaction_delay_ms = 1;
        candidate
    }

    #[test]
    fn the_dirtiest_log_above_its_minimum_ratio_is_next() {
        let logs = [("clean", candidate(10, 0)), ("half", candidate(5, 5))];
        assert_eq!(choose(logs), None, "a ratio of just the least one is not above it");
        let dirty = ("dirty", candidate(4, 6));
        let dirtier = ("dirtier", candidate(0, 1));
        assert_eq!(choose([logs[1], dirty, dirtier]), Some("dirtier"));
        assert_eq!(choose([dirtier, dirty]), Some("dirtier"));
    }

    #[test]
    fn an_overdue_log_is_compacted_at_any_ratio() {
        let late = ("late", overdue(candidate(99, 1)));
        assert_eq!(choose([late]), Some("late"));
        assert_eq!(choose([late, ("dirty", candidate(1, 9))]), Some("dirty"));
        assert_eq!(choose([("nothing", overdue(candidate(9, 0)))]), None);
    }

    #[test]
    fn a_requested_compaction_comes_first() {
        let requested = ("wanted", Candidate { is_requested: true, ..candidate(99, 1) });
        assert_eq!(choose([("dirty", candidate(0, 9)), requested]), Some("wanted"));
        let empty = ("empty", Candidate { is_requested: true, ..candidate(99, 0) });
        assert_eq!(choose([empty]), None);
    }
}
