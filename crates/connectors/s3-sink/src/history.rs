//! The files that one connector has written from one log. It does no I/O.
//!
//! A file's name has its first offset. If a replay starts a file at each offset where an earlier commit began, each old
//! file is replaced by one of the same name, and no record is in the bucket twice.

use headwater_connector::SinkPosition;
use serde::{Deserialize, Serialize};

/// It bounds the size of a commit record. Commits of equal length share a run.
const RUNS_MAX: usize = 256;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct History {
    /// Each file has it in its metadata.
    pub id: String,
    /// The offset after the last record that was ever written.
    pub end: i64,
    /// The worker's proof for `end`. It outlives a reset of the offsets.
    checkpoint: Option<String>,
    /// The offset after the last commit. It lies before `end` during a replay.
    reached: i64,
    /// Release 0.1.1 has written the files before this offset, so they lack the id.
    pub unmarked_end: i64,
    /// The runs have all commits from this offset on.
    known_from: i64,
    /// The first offsets of the commits. Runs may overlap.
    runs: Vec<Run>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Run {
    first: i64,
    last: i64,
    step: i64,
}

impl Run {
    /// Its least offset from `offset` on.
    fn from(self, offset: i64) -> Option<i64> {
        let offset = offset.max(self.first);
        let missing = self.first.checked_sub(offset)?.checked_rem_euclid(self.step)?;
        offset.checked_add(missing).filter(|it| *it <= self.last)
    }
}

impl History {
    pub fn new(id: u64, unmarked_end: i64) -> Self {
        let (id, end) = (format!("{id:016x}"), unmarked_end);
        let (checkpoint, runs) = (None, Vec::new());
        Self { id, end, checkpoint, reached: end, unmarked_end, known_from: end, runs }
    }

    /// The position after the last record that was ever written.
    pub fn position(&self) -> SinkPosition {
        SinkPosition::new(self.end, self.checkpoint.clone())
    }

    /// The first offset of the next known commit after `offset`.
    pub fn boundary_after(&self, offset: i64) -> Option<i64> {
        self.runs.iter().filter_map(|it| it.from(offset.saturating_add(1))).min()
    }

    /// A warning if the bucket will not have each record once when a task starts at `offset`.
    pub fn risk(&self, offset: i64, has_stable_names: bool) -> Option<String> {
        let (reached, last) = (self.reached, self.end - 1);
        let replaces_all =
            has_stable_names && offset >= self.known_from && self.has_boundary(offset);
        if offset < reached && !replaces_all {
            Some(format!(
                "the offsets {offset} to {last} were written before, and the new files may not replace all old ones; \
                 delete the old files of these offsets, or their records are in the bucket twice"
            ))
        } else if reached <= last && last < offset {
            Some(format!(
                "a replay has ended at offset {reached}, so its last file may have replaced a longer one; \
                 set the offset to {reached} to finish it"
            ))
        } else {
            None
        }
    }

    pub fn add_commit(&mut self, first: i64, position: &SinkPosition) {
        self.reached = position.next;
        if position.next >= self.end {
            (self.end, self.checkpoint) = (position.next, position.checkpoint.clone());
        }
        if self.has_boundary(first) {
            return;
        }
        match self.runs.last_mut().map(|run| (first.saturating_sub(run.last), run)) {
            Some((step @ 1.., run)) if run.first == run.last || run.step == step => {
                (run.last, run.step) = (first, step);
            }
            _ => self.runs.push(Run { first, last: first, step: 1 }),
        }
        if self.runs.len() > RUNS_MAX {
            self.known_from = self.known_from.max(self.runs.remove(0).last.saturating_add(1));
        }
    }

    fn has_boundary(&self, offset: i64) -> bool {
        self.runs.iter().any(|it| it.from(offset) == Some(offset))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_knows_each_boundary_until_it_forgets_the_oldest() {
        let mut history = History::new(0, 0);
        for first in [0, 100, 200, 300, 350, 450, 120, 100] {
            history.add_commit(first, &SinkPosition::new(first + 1, None));
        }
        let all = std::iter::successors(Some(0), |it| history.boundary_after(*it));
        assert_eq!(Vec::from_iter(all), [0, 100, 120, 200, 300, 350, 450]);
        assert_eq!((history.runs.len(), history.end), (3, 451));
        let is_safe = |history: &History, offset| history.risk(offset, true).is_none();
        assert_eq!([0, 50, 101, 451].map(|it| is_safe(&history, it)), [true, false, true, false]);
        assert!(history.risk(0, false).is_some());
        for it in 100..1000 {
            history.add_commit(it * it, &SinkPosition::new(it * it + 1, None));
        }
        assert_eq!(history.runs.len(), RUNS_MAX);
        assert_eq!([0, 990 * 990].map(|it| is_safe(&history, it)), [false, true]);
    }
}
