//! Finds the offset at which a partition's copy has diverged from its source. It does no I/O.
//!
//! The search walks back through the copy's leader epochs until it finds one that the source has too (KIP-101). The
//! epochs that it passes are those of the tail.

use headwater_types::{EndOffset, LeaderEpoch, Offset};

/// An answer to OffsetForLeaderEpoch: the largest epoch up to the requested one, and its end. `None` if the leader knows
/// no such epoch.
pub(super) type EpochEnd = Option<(LeaderEpoch, EndOffset)>;

/// The records that the copy has and the source lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Tail {
    pub offset: Offset,
    pub end: EndOffset,
    /// Each epoch with its first offset in the tail, in ascending order.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Continue(Search),
    /// The source has all records of the copy.
    Same,
    Diverged(Tail),
    /// The epochs do not tell the copy's records from those of the source.
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Search {
    /// The copy's epoch that is looked up next.
    pub epoch: LeaderEpoch,
    /// The end of `epoch` in the copy.
    epoch_end: EndOffset,
    log_start: Offset,
    log_end: EndOffset,
    /// The epoch in which the source writes now.
    source_epoch: Option<LeaderEpoch>,
    source_start: Offset,
    /// The epochs after `epoch`, the latest first.
    passed: Vec<(LeaderEpoch, Offset)>,
}

impl Search {
    pub fn new(
        log_start: Offset,
        (epoch, log_end): (LeaderEpoch, EndOffset),
        source_epoch: Option<LeaderEpoch>,
        source_start: Offset,
    ) -> Self {
        let (epoch_end, passed) = (log_end, Vec::new());
        Self { epoch, epoch_end, log_start, log_end, source_epoch, source_start, passed }
    }

    /// A source reports its log start as the end of each epoch that it has deleted, so the logs may differ before that.
    /// A cut right there could leave a transaction open that the source never ends. After an earlier cut, the copy
    /// restarts at the source's start instead, without its producers.
    fn before_source_start(&self, epoch: LeaderEpoch, end: EndOffset) -> EndOffset {
        let is_within = end.0 > 0 && end.next() >= self.log_start && end < self.log_end;
        let is_deleted = end.next() == self.source_start && Some(epoch) != self.source_epoch;
        if is_within && is_deleted { EndOffset(end.0 - 1) } else { end }
    }

    /// Takes the source's answer for `epoch`, and the copy's answer for the epoch before it.
    pub fn step(mut self, theirs: EpochEnd, previous: EpochEnd) -> Outcome {
        let theirs = theirs.map(|(epoch, end)| (epoch, self.before_source_start(epoch, end)));
        let previous =
            previous.filter(|(epoch, end)| *epoch < self.epoch && end.next() > self.log_start);
        let start = previous.map_or(self.log_start, |(_, end)| end.next());
        if let Some((_, end)) = theirs.filter(|(epoch, _)| *epoch == self.epoch) {
            if end >= self.epoch_end {
                let offset = self.epoch_end.next();
                return self.found(offset);
            }
            // The source has lost records, and will write others in the same epoch.
            if self.source_epoch.is_none_or(|current| current <= self.epoch) {
                return Outcome::Unknown;
            }
            if end.next() > start {
                self.passed.push((self.epoch, end.next()));
                return self.found(end.next());
            }
        }
        match (previous, theirs) {
            (Some((epoch, epoch_end)), _) => {
                self.passed.push((self.epoch, start));
                Outcome::Continue(Self { epoch, epoch_end, ..self })
            }
            // The copy's earlier records have expired. The logs differ at the latest where the source's epoch ends.
            (None, Some((_, end))) => {
                let offset = start.min(end.next());
                self.passed.push((self.epoch, offset));
                self.found(offset)
            }
            (None, None) if self.log_start.as_end() == self.log_end => Outcome::Same,
            (None, None) => Outcome::Unknown,
        }
    }

    fn found(mut self, offset: Offset) -> Outcome {
        self.passed.reverse();
        match self.log_end.covers(offset) {
            true => Outcome::Diverged(Tail { offset, end: self.log_end, epochs: self.passed }),
            false => Outcome::Same,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A log as its epochs with their starts, and its end.
    type Log<'a> = (&'a [(i32, i64)], i64);

    /// Answers as a Kafka leader does.
    fn end_of((epochs, end): Log<'_>, epoch: i32) -> EpochEnd {
        let floor = epochs.iter().rfind(|one| one.0 <= epoch).map(|one| one.0);
        let end = match epochs.iter().find(|one| one.0 > epoch) {
            Some(next) => next.1,
            None if floor == Some(epoch) => end,
            None => return None,
        };
        (epoch >= 0).then_some((LeaderEpoch(floor.unwrap_or(epoch)), EndOffset(end)))
    }

    fn search(copy: Log<'_>, source: Log<'_>) -> Outcome {
        let latest = |log: Log<'_>| LeaderEpoch(log.0.last().unwrap().0);
        let end = (latest(copy), EndOffset(copy.1));
        let mut search =
            Search::new(Offset(copy.0[0].1), end, Some(latest(source)), Offset(source.0[0].1));
        loop {
            let epoch = search.epoch.0;
            match search.step(end_of(source, epoch), end_of(copy, epoch - 1)) {
                Outcome::Continue(next) => search = next,
                outcome => return outcome,
            }
        }
    }

    fn tail(epochs: &[(i32, i64)], end: i64) -> Outcome {
        let epochs: Vec<_> =
            epochs.iter().map(|&(epoch, start)| (LeaderEpoch(epoch), Offset(start))).collect();
        Outcome::Diverged(Tail { offset: epochs[0].1, end: EndOffset(end), epochs })
    }

    const STANDBY: Log<'static> = (&[(0, 0), (1100, 100)], 110);

    #[test]
    fn the_tail_of_an_old_primary_begins_where_the_standby_stopped() {
        assert_eq!(search((&[(0, 0)], 103), STANDBY), tail(&[(0, 100)], 103));
        assert_eq!(search((&[(0, 0), (1, 100)], 101), STANDBY), tail(&[(1, 100)], 101));
        let restarted: Log<'_> = (&[(0, 0), (1, 103), (4, 120)], 121);
        assert_eq!(search(restarted, STANDBY), tail(&[(0, 100), (1, 103), (4, 120)], 121));
    }

    #[test]
    fn a_standby_that_took_writes_diverges_where_its_own_epoch_begins() {
        assert_eq!(search(STANDBY, (&[(0, 0)], 150)), tail(&[(1100, 100)], 110));
    }

    #[test]
    fn a_copy_that_is_only_behind_has_not_diverged() {
        assert_eq!(search((&[(0, 0)], 100), STANDBY), Outcome::Same);
        assert_eq!(search((&[(0, 0), (1100, 100)], 105), STANDBY), Outcome::Same);
        assert_eq!(search((&[(1, 100)], 100), STANDBY), Outcome::Same);
    }

    #[test]
    fn a_divergence_before_the_log_start_is_found_by_the_source_alone() {
        assert_eq!(search((&[(0, 102)], 103), STANDBY), tail(&[(0, 100)], 103));
        assert_eq!(search((&[(1, 103)], 103), STANDBY), tail(&[(1, 100)], 103));
    }

    #[test]
    fn a_tail_begins_before_the_start_of_a_source_that_has_deleted_the_common_records() {
        let purged: Log<'_> = (&[(1100, 102)], 110);
        assert_eq!(search((&[(0, 0)], 105), purged), tail(&[(0, 101)], 105));
        assert_eq!(search((&[(0, 0), (1, 102)], 105), purged), tail(&[(0, 101), (1, 102)], 105));
        assert_eq!(search((&[(0, 0)], 102), purged), Outcome::Same);
        assert_eq!(search(STANDBY, (&[(0, 100)], 100)), tail(&[(1100, 100)], 110));
    }

    #[test]
    fn a_source_that_reuses_the_epoch_or_knows_none_has_no_common_prefix() {
        assert_eq!(search((&[(0, 0)], 103), (&[(0, 0)], 100)), Outcome::Unknown);
        assert_eq!(search((&[(1100, 105)], 110), (&[(0, 0)], 150)), Outcome::Unknown);
    }
}
