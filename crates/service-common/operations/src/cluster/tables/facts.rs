//! Reads the statuses of the tasks that write a table.

use crate::iceberg::gaps::{GAPS, GapSummary};
use serde::Deserialize;
use serde_json::Value;

/// A sink's fact: the time to read its lag at its recent pace. It is absent without a lag, or without progress.
pub const BACKLOG_MS: &str = "backlog_ms";

/// A sink with a shorter backlog keeps up.
const KEEPS_UP_MS: u64 = 10_000;

/// The progress of a table's tasks. The worst comes last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pace {
    /// No task has reported its lag.
    #[default]
    Unknown,
    /// The tasks read each record within seconds.
    KeepsUp,
    /// The tasks need so many milliseconds for the records that the topic has now.
    Behind(u64),
    /// A task does not run, or has a lag and reads nothing.
    Stalled,
}

/// The facts of a table's tasks that can need attention.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableFacts {
    /// The gaps that nobody has accepted.
    pub gaps: Option<GapSummary>,
    /// The data files that the tasks have found missing or damaged.
    pub damaged_files: u64,
    /// The progress of the slowest task.
    pub pace: Pace,
}

impl TableFacts {
    /// Each status has a task's `state` and `details`.
    pub fn of<'a>(statuses: impl IntoIterator<Item = &'a Value>) -> Self {
        let of_task = |status: &Value| {
            let state = status.get("state").and_then(Value::as_str).unwrap_or_default();
            Self::of_task(state, status.get("details"))
        };
        statuses.into_iter().map(of_task).fold(Self::default(), Self::merge)
    }

    /// The facts of one task.
    pub fn of_task(state: &str, details: Option<&Value>) -> Self {
        let fact = |name: &str| details.and_then(|it| it.get(name)).unwrap_or(&Value::Null);
        let waits = fact("restarting") == true || fact("refused").is_string();
        let pace = match (fact("lag").as_u64(), fact(BACKLOG_MS).as_u64()) {
            _ if waits || matches!(state, "PAUSED" | "FAILED") => Pace::Stalled,
            (None, _) => Pace::Unknown,
            (Some(0), _) | (_, Some(..=KEEPS_UP_MS)) => Pace::KeepsUp,
            (_, Some(backlog_ms)) => Pace::Behind(backlog_ms),
            (_, None) => Pace::Stalled,
        };
        Self {
            gaps: GapSummary::deserialize(fact(GAPS)).ok().filter(|it| it.count > 0),
            damaged_files: fact("damaged_files").as_u64().unwrap_or(0),
            pace,
        }
    }

    /// Each task reports the whole table, but some may have an older view. The worse view counts.
    pub fn merge(self, other: Self) -> Self {
        let size = |it: &GapSummary| {
            (it.offsets.values().fold(0_u64, |sum, it| sum.saturating_add(*it)), it.count)
        };
        Self {
            gaps: self.gaps.into_iter().chain(other.gaps).max_by_key(size),
            damaged_files: self.damaged_files.max(other.damaged_files),
            pace: self.pace.max(other.pace),
        }
    }

    /// The missing offsets by reason. While the dead letter topic has records, its own warning covers their gaps.
    pub fn missing(&self, has_dead_letters: bool) -> impl Iterator<Item = (&str, u64)> {
        let all = self.gaps.iter().flat_map(|it| &it.offsets);
        all.map(|(reason, count)| (reason.as_str(), *count))
            .filter(move |(reason, _)| !has_dead_letters || *reason != "dead_letter")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_slowest_task_gives_the_pace() {
        let pace = |state, details| TableFacts::of_task(state, Some(&details)).pace;
        assert_eq!(pace("RUNNING", json!({})), Pace::Unknown);
        assert_eq!(pace("RUNNING", json!({"lag": 0})), Pace::KeepsUp);
        assert_eq!(pace("RUNNING", json!({"lag": 9, "backlog_ms": 10_000})), Pace::KeepsUp);
        assert_eq!(pace("RUNNING", json!({"lag": 9, "backlog_ms": 10_001})), Pace::Behind(10_001));
        assert_eq!(pace("RUNNING", json!({"lag": 9})), Pace::Stalled);
        assert_eq!(pace("RUNNING", json!({"lag": 0, "restarting": true})), Pace::Stalled);
        assert_eq!(pace("PAUSED", json!({"lag": 0})), Pace::Stalled);
        let tasks = [json!({"details": {"lag": 0}}), json!({"state": "FAILED"}), json!(7)];
        assert_eq!(TableFacts::of(&tasks).pace, Pace::Stalled);
    }

    #[test]
    fn the_gaps_of_several_tasks_are_not_added() {
        let task = |missing: u64| {
            let offsets = json!({"retention": missing, "dead_letter": 1});
            json!({"details": {"gaps": {"count": 2, "offsets": offsets, "first": []}}})
        };
        let facts = TableFacts::of(&[task(5), task(8), json!({"details": {"gaps": null}})]);
        assert_eq!(Vec::from_iter(facts.missing(false)), [("dead_letter", 1), ("retention", 8)]);
        assert_eq!(Vec::from_iter(facts.missing(true)), [("retention", 8)]);
    }
}
