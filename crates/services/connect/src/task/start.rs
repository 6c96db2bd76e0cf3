//! Decides where a sink continues in a partition. It has no I/O and no clock.
//!
//! The sink's own position wins, unless its log has changed or its group was reset. Then the group's offset counts,
//! and then the start of the log. If the cluster has recorded a loss of records, the sink continues exactly where the
//! log diverges. In doubt records come twice, and none is skipped.

use super::mark::{Mark, Scope};
use headwater_connector::StartReason::{self, Continued, Recreated, Reset, Restored};
use std::ops::Range;

/// An offset that the sink or the group has stored.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stored {
    pub next: i64,
    pub mark: Option<Mark>,
    /// An earlier release has stored another topic's id with it.
    pub is_of_other_topic: bool,
    /// The log has another record at the place of the mark's record.
    pub has_diverged: bool,
    /// The end of the leader epoch of the mark's record, if the log has diverged there.
    pub divergence: Option<i64>,
    /// It is older than the topic's last cut-over, failback or restore from tiered storage. Those never reuse a leader
    /// epoch, so `divergence` is exact. After a start from a backup it is only an upper bound.
    pub is_inherited: bool,
}

impl Stored {
    pub fn new(next: i64, mark: Option<Mark>) -> Self {
        Self {
            next,
            mark,
            is_of_other_topic: false,
            has_diverged: false,
            divergence: None,
            is_inherited: false,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Facts {
    pub scope: Scope,
    pub log: Range<i64>,
    /// The offset for `auto.offset.reset`, unless that is `none`.
    pub default: Option<i64>,
    pub own: Option<Stored>,
    /// The sink has none of the partition's records.
    pub is_empty: bool,
    /// The sink also stores the offsets that it skips, as a topic's table does.
    pub stores_gaps: bool,
    pub group: Option<Stored>,
    /// This task's last commit. A recreated topic or a restore takes it away from the group.
    pub earlier: Option<Stored>,
    /// The consumer has found that the log was truncated to this offset.
    pub truncated: Option<i64>,
    /// The brokers keep the offsets of an empty group so long.
    pub retention_ms: Option<u64>,
    pub now_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Start {
    pub mark: Mark,
    pub reason: StartReason,
    /// The offsets that retention has removed before the sink got them.
    pub expired: Range<i64>,
    /// The sink's position wins, although a person may have reset the group.
    pub overrides_group: bool,
    /// The sink continues at the point of divergence, so no record comes twice.
    pub is_exact: bool,
    /// The sink has lost the records that its group has read, and the log no longer has all of them.
    pub is_incomplete: bool,
}

/// The result of a rule, before retention is considered.
#[derive(Clone, Copy)]
struct Choice {
    next: i64,
    taken: i64,
    reason: StartReason,
    /// The mark that proves the log up to `next`.
    proof: Option<Mark>,
    overrides_group: bool,
}

impl Choice {
    fn new(next: i64, reason: StartReason) -> Self {
        Self { next, taken: next, reason, proof: None, overrides_group: false }
    }
}

impl Facts {
    /// Gives `None` if no stored offset is usable, and `auto.offset.reset=none` forbids another.
    pub fn decide(&self) -> Option<Start> {
        if self.is_empty {
            let facts = self.with_lost_records();
            let is_incomplete = facts.own.is_some() && self.log.start > 0;
            return facts.decide().map(|start| Start { is_incomplete, ..start });
        }
        let rewound = self.rewind();
        let Choice { next, taken, reason, proof, overrides_group } =
            rewound.or_else(|| self.with_current_memory().choose())?;
        let expired = next.min(self.log.start)..self.log.start;
        if !expired.is_empty() || (rewound.is_some() && reason == Restored) {
            self.default?;
        }
        let marks = || [self.own, self.group].into_iter().filter_map(|it| it?.mark);
        let newest = marks().max_by_key(|it| it.generation);
        let (generation, cause) = match newest {
            Some(mark) if reason == Continued => (mark.generation, mark.cause),
            Some(mark) => (self.now_ms.max(mark.generation.saturating_add(1)), reason),
            None => (self.now_ms, reason),
        };
        // Each commit is later than the one before it, even if the workers' clocks differ.
        let after_ms = self.group.and_then(|it| it.mark).map(|it| it.time_ms.saturating_add(1));
        let time_ms = self.now_ms.max(after_ms.unwrap_or(0));
        let (scope, record) = (self.scope, proof.and_then(|it| it.record));
        let next = next.max(self.log.start);
        let mark = Mark { scope, generation, cause, time_ms, next, taken, record };
        let is_exact = rewound.is_some();
        Some(Start { mark, reason, expired, overrides_group, is_exact, is_incomplete: false })
    }

    /// Gives an empty sink a position from which the records that its group has read come again.
    fn with_lost_records(&self) -> Self {
        let has_read = |it: &Stored| it.mark.is_some_and(|it| it.record.is_some());
        let is_valid = |it: &Stored| self.change(it).is_none() || it.divergence.is_some();
        let group = self.group.filter(|it| has_read(it) && is_valid(it));
        let first = self.default.unwrap_or(self.log.start);
        let own = group.map(|group| {
            Stored::new(first.min(group.divergence.unwrap_or(i64::MAX)).min(group.next), None)
        });
        Self { own, is_empty: false, ..self.clone() }
    }

    /// Whether the log seems to have lost a record before a stored offset.
    pub fn lacks_records(&self) -> bool {
        let mut stored = [self.own, self.group, self.earlier].into_iter().flatten();
        stored.any(|it| self.change(&it) == Some(Restored))
    }

    /// The start at the point of divergence, if the cluster has recorded the loss and nobody has reset the group.
    fn rewind(&self) -> Option<Choice> {
        let position = self.own.or(self.group).filter(|it| it.is_inherited)?;
        let end = position.divergence.filter(|end| !self.is_reset_after(&position, *end))?;
        if position.next <= end {
            return Some(Choice::new(position.next, Continued));
        }
        Some(Choice::new(end, Restored))
    }

    /// Whether somebody has reset the group since the log lost the records from `end` to `position`.
    fn is_reset_after(&self, position: &Stored, end: i64) -> bool {
        let Some(group) = self.group else { return false };
        let Some(mark) = group.mark else { return true };
        // An earlier start has followed the reset and marked the offset, but the sink has stored no position since.
        let is_later = position.mark.is_some_and(|own| own.generation < mark.generation);
        let is_elsewhere = mark.next < end || (mark.next > end && mark.record.is_none());
        is_later && is_elsewhere && mark.cause == Restored && self.change(&group).is_none()
    }

    /// Compares the task's last commit with the group's offset.
    fn with_current_memory(&self) -> Self {
        let mut facts = self.clone();
        let Some(earlier) = self.earlier else { return facts };
        let Some(group) = self.group else {
            // Nobody can delete the offset of a group that reads its topic. Brokers before Kafka 2.1 let it expire.
            let has_proof = earlier.mark.is_some_and(|it| it.record.is_some());
            facts.group = self.earlier.filter(|it| has_proof && self.change(it).is_none());
            return facts;
        };
        let order = |stored: Stored| stored.mark.map(|it| (it.generation, it.time_ms));
        // Another task may have dealt with a change since this one's last commit.
        if order(group) >= order(earlier) {
            facts.earlier = None;
        }
        if order(group) > order(earlier) && self.change(&group).is_none() {
            facts.truncated = None;
        }
        facts
    }

    fn choose(&self) -> Option<Choice> {
        let lost = self.earlier.and_then(|it| self.change(&it));
        let seen = lost.or(self.truncated.map(|_| Restored));
        let seen = seen.or_else(|| self.group.and_then(|it| self.change(&it)));
        let Some(own) = self.own else { return self.follow_group(seen.unwrap_or(Continued)) };
        // A position without a mark proves nothing, and one with a mark may come from records after a gap.
        // One from before a recorded loss cannot.
        let doubt = match own.mark {
            Some(_) if own.is_inherited => lost.filter(|it| *it != Restored),
            Some(_) => lost,
            None => seen,
        };
        if let Some(reason) = self.change(&own).or(doubt) {
            return self.follow_group(reason);
        }
        // A restore lacks the offsets that were committed after its last backup of them.
        let may_be_reset = self.group.is_some() || !own.is_inherited;
        match own.mark.filter(|_| may_be_reset).and_then(|mark| self.reset(&mark)) {
            Some(reason) => self.follow_group(reason),
            None => Some(self.follow_sink(own)),
        }
    }

    /// The reason why an offset does not belong to the log.
    fn change(&self, stored: &Stored) -> Option<StartReason> {
        let changed = stored.mark.and_then(|it| it.scope.change(self.scope));
        let changed = changed.or(stored.is_of_other_topic.then_some(Recreated));
        changed.or((stored.has_diverged || stored.next > self.log.end).then_some(Restored))
    }

    /// The reason why the group overrides the sink's valid position.
    fn reset(&self, own: &Mark) -> Option<StartReason> {
        if own.scope.group != self.scope.group {
            return Some(Reset);
        }
        let Some(group) = self.group else {
            // The offset cannot have expired yet, so somebody has deleted it.
            let age_ms = self.now_ms.saturating_sub(own.time_ms);
            return self.retention_ms.is_some_and(|it| age_ms < it).then_some(Reset);
        };
        match group.mark {
            None => (group.next != own.next).then_some(Reset),
            Some(mark) if mark.generation <= own.generation => None,
            // If two tasks take a table over at once, the group may have the mark of the one that has failed.
            Some(mark) if mark.cause == Continued => (!self.stores_gaps).then_some(Reset),
            Some(mark) => Some(mark.cause),
        }
    }

    fn follow_sink(&self, own: Stored) -> Choice {
        let choice = Choice { proof: own.mark, ..Choice::new(own.next, Continued) };
        let Some(group) = self.group else { return Choice { overrides_group: true, ..choice } };
        let is_valid = self.change(&group).is_none() && self.truncated.is_none();
        let has_only_skipped = match group.mark {
            Some(mark) => {
                mark.taken <= own.next && own.mark.is_none_or(|it| it.generation == mark.generation)
            }
            // An earlier release has committed it, after it had read the records that are gone now.
            None => own.next < self.log.start,
        };
        // A rollback has taken those gaps away, so the sink must pass their offsets again.
        let lacks_gaps = self.stores_gaps && own.mark.is_some() && self.log.start < group.next;
        if !(is_valid && has_only_skipped && own.next < group.next) || lacks_gaps {
            let overrides_group = group.mark.is_none() && group.next < own.next;
            return Choice { overrides_group, ..choice };
        }
        let next = if group.mark.is_some() { group.next } else { group.next.min(self.log.start) };
        Choice { next, proof: group.mark, ..choice }
    }

    fn follow_group(&self, reason: StartReason) -> Option<Choice> {
        let change = self.group.and_then(|it| self.change(&it));
        let reason = change.filter(|_| !reason.reuses_offsets()).unwrap_or(reason);
        // A start from a backup takes the group back too. If it has not, the epochs are the best evidence.
        // They prove nothing if they miss the divergence of the sink's own record.
        let misleads = self.own.is_some_and(|it| it.has_diverged && it.divergence.is_none());
        let lost = self.group.filter(|it| it.divergence.is_some() && !misleads);
        let positions = lost.into_iter().flat_map(|group| self.own.into_iter().chain([group]));
        let by_epochs = positions.flat_map(|it| [it.divergence, Some(it.next)]);
        let truncated = by_epochs.chain([self.truncated]).flatten().min();
        let truncated = truncated.filter(|_| reason == Restored);
        let next = match (self.group.filter(|_| change.is_none()), truncated) {
            (Some(group), end) if end.is_none_or(|end| group.next <= end) => {
                return Some(Choice { proof: group.mark, ..Choice::new(group.next, reason) });
            }
            (_, Some(end)) => self.default.and(Some(end.min(self.log.end)))?,
            // The sink has read this topic before, so `latest` must not skip its new records.
            _ if matches!(reason, Recreated | Restored) => {
                self.default.and(Some(self.log.start))?
            }
            _ => self.default?,
        };
        Some(Choice::new(next, reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_client::Uuid;
    use headwater_connector::StartReason::OtherCluster;
    use headwater_consumer::{Checkpoint, Fingerprint, TopicIdentity};

    const SCOPE: Scope = Scope { cluster: 1, group: 1, topic: Uuid([1; 16]) };

    fn plain(next: i64) -> Option<Stored> {
        Some(Stored::new(next, None))
    }

    fn marked(next: i64, change: impl FnOnce(&mut Mark)) -> Option<Stored> {
        let (scope, cause, taken) = (SCOPE, Continued, next);
        let mut mark =
            Mark { scope, generation: 5, cause, time_ms: 900, next, taken, record: None };
        change(&mut mark);
        plain(next).map(|it| Stored { mark: Some(mark), ..it })
    }

    fn at(next: i64) -> Option<Stored> {
        marked(next, |_| {})
    }

    fn diverged(stored: Option<Stored>) -> Option<Stored> {
        stored.map(|it| Stored { has_diverged: true, ..it })
    }

    /// The log has the offsets from 10 to 99, and `auto.offset.reset` is `latest`.
    fn facts(own: Option<Stored>, group: Option<Stored>) -> Facts {
        let (earlier, truncated, retention_ms) = (None, None, None);
        let (scope, log, default) = (SCOPE, 10..100, Some(100));
        Facts {
            scope,
            log,
            default,
            own,
            is_empty: false,
            stores_gaps: false,
            group,
            earlier,
            truncated,
            retention_ms,
            now_ms: 1000,
        }
    }

    fn outcome(facts: Facts) -> (i64, StartReason) {
        facts.decide().map(|it| (it.mark.next, it.reason)).unwrap()
    }

    #[test]
    fn a_table_passes_the_skipped_offsets_again_that_it_has_not_stored() {
        for (own, end, expected) in [(at(50), 60, 50), (plain(50), 60, 60), (at(5), 8, 10)] {
            let group = marked(end, |it| it.taken = own.unwrap().next);
            let start = Facts { stores_gaps: true, ..facts(own, group) }.decide().unwrap();
            assert_eq!((start.mark.next, start.expired.start), (expected, end.min(10)));
        }
    }

    #[test]
    fn a_table_takes_the_mark_of_a_failed_take_over_for_no_reset() {
        for (cause, next, expected) in [(Continued, 20, 50), (Continued, 60, 50), (Reset, 20, 20)] {
            let group = marked(next, |it| (it.generation, it.cause) = (6, cause));
            let facts = Facts { stores_gaps: true, ..facts(at(50), group) };
            assert_eq!(outcome(facts), (expected, cause));
        }
    }

    #[test]
    fn each_pair_of_offsets_has_its_start() {
        let other_topic = |it: &mut Mark| it.scope.topic = Uuid([2; 16]);
        let old_release = plain(50).map(|it| Stored { is_of_other_topic: true, ..it });
        let cases = [
            ("a first start", None, None, 100, Continued),
            ("Java's offset", None, plain(20), 20, Continued),
            ("an upgrade after a crash", plain(50), plain(40), 50, Continued),
            ("an upgrade after a restore of the sink", plain(30), plain(40), 30, Continued),
            ("an upgrade on a new topic", old_release, None, 10, Recreated),
            ("a crash", at(50), at(40), 50, Continued),
            ("skipped records", at(50), marked(60, |it| it.taken = 50), 60, Continued),
            ("a restore of the sink", at(30), marked(60, |it| it.taken = 50), 30, Continued),
            ("a reset", at(50), plain(20), 20, Reset),
            ("a reset past a record", at(50), plain(51), 51, Reset),
            ("a reset to the same place", at(50), plain(50), 50, Continued),
            ("a crash after a reset", at(50), marked(20, |it| it.generation = 6), 20, Reset),
            ("a restored group", at(50), marked(20, |it| it.generation = 4), 50, Continued),
            ("another group", marked(50, |it| it.scope.group = 2), None, 100, Reset),
            ("another cluster", marked(50, |it| it.scope.cluster = 2), plain(20), 20, OtherCluster),
            ("a new topic", marked(50, other_topic), None, 10, Recreated),
            ("a late commit for a deleted topic", None, marked(50, other_topic), 10, Recreated),
            ("a restore", diverged(at(50)), at(40), 40, Restored),
            ("a restore that is not refilled", at(150), at(40), 40, Restored),
            ("a restore of the topic alone", None, diverged(at(40)), 10, Restored),
            ("a loss after the sink's position", at(30), diverged(at(40)), 30, Continued),
        ];
        for (case, own, group, next, reason) in cases {
            assert_eq!(outcome(facts(own, group)), (next, reason), "{case}");
            assert!(reason != Restored || facts(own, group).lacks_records(), "{case}");
        }
    }

    #[test]
    fn a_sink_continues_exactly_where_a_recorded_loss_begins() {
        let inherited = |it: Option<Stored>| it.map(|it| Stored { is_inherited: true, ..it });
        let lost = |it| diverged(it).map(|it| Stored { divergence: Some(45), ..it });
        let cut = |it| inherited(lost(it));
        let later = marked(90, |it| it.generation = 6);
        for (case, own, group, next, reason) in [
            ("an older group offset", cut(at(50)), at(20), 45, Restored),
            ("no group offset", cut(at(150)), None, 45, Restored),
            ("a group that has read on in the other cluster", cut(at(50)), later, 45, Restored),
            ("a sink without positions", None, cut(at(50)), 45, Restored),
            ("lost records that were only buffered", None, cut(at(30)), 30, Continued),
            ("a loss after the sink's position", inherited(at(30)), cut(at(50)), 30, Continued),
            ("a group that was never saved", inherited(at(30)), None, 30, Continued),
            ("a reset after the loss", cut(at(50)), plain(20), 20, Restored),
            ("a backup that may reuse the epoch", lost(at(50)), at(20), 20, Restored),
            ("a backup without the group", lost(at(50)), None, 10, Restored),
            ("an unclean election", lost(at(60)), lost(at(50)), 45, Restored),
            ("an unclean election under a buffer", None, lost(at(30)), 30, Restored),
            ("a table that has lost its rows", plain(10), cut(at(50)), 10, Restored),
            ("a divergence that epochs miss", diverged(at(30)), lost(at(50)), 10, Restored),
        ] {
            let facts = Facts { retention_ms: Some(500), ..facts(own, group) };
            assert_eq!(outcome(facts), (next, reason), "{case}");
        }
        assert_eq!(Facts { default: None, ..facts(cut(at(50)), at(20)) }.decide(), None);
        for (group, next) in [(plain(20), 20), (plain(90), 90), (at(20), 45)] {
            let first = facts(cut(at(50)), group).decide().unwrap().mark;
            let again = facts(cut(at(50)), Some(Stored::new(first.next, Some(first))));
            assert_eq!((first.next, outcome(again).0), (next, next), "a second start");
        }
    }

    #[test]
    fn a_running_task_knows_more_than_the_stored_offsets() {
        let earlier = diverged(marked(50, |it| it.time_ms = 950));
        assert_eq!(outcome(Facts { earlier, ..facts(at(70), at(40)) }), (40, Restored));
        let newer = marked(60, |it| it.time_ms = 960);
        assert_eq!(outcome(Facts { earlier, ..facts(at(70), newer) }), (70, Continued));
        let truncated = Some(45);
        assert_eq!(outcome(Facts { truncated, ..facts(None, diverged(at(50))) }), (45, Restored));
        assert_eq!(outcome(Facts { truncated, ..facts(None, at(40)) }), (40, Restored));
    }

    #[test]
    fn a_change_that_another_task_has_handled_does_not_count_again() {
        let (earlier, truncated) = (diverged(at(50)), Some(45));
        let slow_clock = |it: &mut Mark| (it.generation, it.time_ms) = (6, 800);
        let (own, group) = (marked(70, slow_clock), marked(60, slow_clock));
        assert_eq!(outcome(Facts { earlier, ..facts(own, group) }), (70, Continued));
        assert_eq!(outcome(Facts { earlier, truncated, ..facts(None, group) }), (60, Continued));
        assert_eq!(outcome(Facts { earlier, truncated, ..facts(None, earlier) }), (45, Restored));
        let fast_clock = marked(50, |it| it.time_ms = 2000);
        assert_eq!(facts(None, fast_clock).decide().unwrap().mark.time_ms, 2001);
    }

    #[test]
    fn a_sink_that_has_lost_its_records_gets_those_that_the_group_has_read() {
        let identity = TopicIdentity::new("cluster", SCOPE.topic);
        let record = Checkpoint::after_write(identity, 39, Fingerprint::of(None, None), 0);
        let read = marked(40, |it| it.record = Some(record));
        for (group, default, next) in
            [(read, 10, 10), (read, 100, 40), (at(40), 10, 40), (plain(40), 10, 40), (None, 10, 10)]
        {
            let facts = Facts { default: Some(default), is_empty: true, ..facts(None, group) };
            assert_eq!(outcome(facts), (next, Continued));
        }
        for (group, first, expected) in [(read, 10, true), (read, 0, false), (None, 10, false)] {
            let facts = Facts { log: first..100, is_empty: true, ..facts(None, group) };
            assert_eq!(facts.decide().unwrap().is_incomplete, expected);
        }
        let cut =
            diverged(read).map(|it| Stored { divergence: Some(35), is_inherited: true, ..it });
        let after_failover =
            Facts { log: 10..35, default: Some(10), is_empty: true, ..facts(None, cut) };
        assert_eq!(outcome(after_failover), (10, Restored));
    }

    #[test]
    fn an_offset_that_expires_under_a_running_task_is_no_reset() {
        let identity = TopicIdentity::new("cluster", SCOPE.topic);
        let record = Checkpoint::after_write(identity, 39, Fingerprint::of(None, None), 0);
        let (earlier, retention_ms) = (marked(40, |it| it.record = Some(record)), Some(500));
        for (own, next) in [(at(50), 50), (None, 40)] {
            let facts = Facts { earlier, retention_ms, ..facts(own, None) };
            assert_eq!(outcome(facts.clone()), (next, Continued));
            assert_eq!(outcome(Facts { earlier: diverged(earlier), ..facts }), (10, Restored));
        }
    }

    #[test]
    fn a_missing_offset_is_a_reset_only_if_it_cannot_have_expired() {
        for (retention_ms, next) in [(Some(101), 100), (Some(100), 50), (None, 50)] {
            let start = Facts { retention_ms, ..facts(at(50), None) }.decide().unwrap();
            assert_eq!((start.mark.next, start.overrides_group), (next, next == 50));
        }
    }

    #[test]
    fn only_unread_offsets_count_as_expired() {
        let skipped = marked(10, |it| it.taken = 4);
        for (own, group, expired) in [
            (None, at(4), 6),
            (at(4), at(4), 6),
            (at(4), skipped, 0),
            (at(3), skipped, 7),
            (plain(4), plain(20), 0),
        ] {
            let facts = facts(own, group);
            let start = facts.decide().unwrap();
            assert_eq!((start.mark.next, start.expired.count()), (10, expired));
            assert_eq!(Facts { default: None, ..facts }.decide().is_some(), expired == 0);
        }
    }

    #[test]
    fn a_new_generation_exceeds_the_old_one_whatever_the_clock_says() {
        let own = marked(50, |it| it.generation = 7000);
        assert_eq!(facts(own, plain(20)).decide().unwrap().mark.generation, 7001);
        assert_eq!(facts(own, plain(50)).decide().unwrap().mark.generation, 7000);
    }
}
