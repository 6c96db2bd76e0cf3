//! The application's side of the consumer: where it reads, what it gets, and how far it has come.

use super::super::action::Next;
use super::super::commits::CommitId;
use super::super::error::ConsumerError;
use super::super::fetched::Fetched;
use super::super::group::Topics;
use super::super::offsets::CommittedOffset;
use super::super::partition::TopicPartition;
use super::super::positions::{Assigned, Fetching, Place};
use super::super::record::Record;
use super::super::settings::StartAt;
use super::{Closing, Consumer, Given, Source, check_offset};
use headwater_client::core::{GroupMember, Refusal};
use headwater_types::{BrokerId, LeaderEpoch};
use std::collections::BTreeMap;

impl Consumer {
    /// Reads these partitions, and no others, from these places on.
    pub fn assign(&mut self, partitions: impl IntoIterator<Item = (TopicPartition, StartAt)>) {
        self.turn_away();
        self.source = Source::Assigned;
        self.assign_more(partitions);
    }

    /// Stops reading a partition that was assigned. The partitions of a subscription stay.
    pub fn unassign(&mut self, partition: &TopicPartition) {
        if matches!(self.source, Source::Assigned) {
            self.positions.remove(partition);
        }
    }

    /// Reads these partitions beside those that were assigned before. A subscription ends.
    pub fn assign_more(&mut self, partitions: impl IntoIterator<Item = (TopicPartition, StartAt)>) {
        if !matches!(self.source, Source::Assigned) {
            return self.assign(partitions);
        }
        for (partition, start) in partitions {
            self.add(partition, start);
        }
        self.missing.look_again();
    }

    /// Shares the partitions of these topics with the other members of the group.
    ///
    /// # Errors
    /// [`ConsumerError::NoGroup`]
    pub fn subscribe(&mut self, now_ms: u64, topics: Topics) -> Result<(), ConsumerError> {
        if self.settings.group.is_none() {
            return Err(ConsumerError::NoGroup);
        }
        self.missing.look_again();
        if let Source::Group { topics: before, .. } = &mut self.source {
            *before = topics;
            return Ok(());
        }
        self.turn_away();
        self.away_since_ms = self.away_since_ms.map(|_| now_ms);
        self.source = Source::Group { topics, member: None };
        self.join();
        Ok(())
    }

    /// Gives all partitions up.
    pub fn unsubscribe(&mut self) {
        self.turn_away();
        self.source = Source::Nowhere;
    }

    /// Ends whatever the consumer reads; what the application has done with is committed, where the
    /// consumer does that by itself.
    fn turn_away(&mut self) {
        if self.commits_by_itself() {
            let offsets = self.dirty(|_| true);
            if !offsets.is_empty() {
                // Too many commits wait already: some records are read again.
                let _ = self.commits.push(offsets);
            }
        }
        self.leave();
    }

    /// The application comes for records: it has done with all that it got before. Says whether
    /// the shell's task has something new to do.
    pub fn come(&mut self) -> bool {
        self.settle();
        self.away_since_ms = None;
        let is_away = matches!(self.source, Source::Group { member: None, .. });
        if is_away {
            self.join();
        }
        is_away
    }

    /// The application goes, with records or without.
    pub fn go(&mut self, now_ms: u64) {
        self.away_since_ms = Some(now_ms);
    }

    /// The application has done with all that it got.
    pub fn settle(&mut self) {
        for Given { source, generation, place } in self.given.drain(..) {
            if let Some(assigned) = self.positions.current(&source, generation) {
                assigned.processed = Some(place);
            }
        }
    }

    /// The next record, for an application that comes for one at a time and has done with the one
    /// before. `None` says only that there is more to it than reading on in a batch: then the
    /// application comes, asks [`Consumer::take_next`], and goes.
    pub fn read_on(&mut self, now_ms: u64) -> Option<Record> {
        if self.closing != Closing::No || self.ownership.has_news() {
            return None;
        }
        let fetched = self.fetcher.peek_fetched(&self.positions)?;
        let record = fetched.take_inner()?;
        let place = Place { offset: fetched.next_offset(), epoch: fetched.epoch() };
        let generation = fetched.generation;
        self.settle();
        let source = record.source().clone();
        if let Some(assigned) = self.positions.current(&source, generation) {
            assigned.next = Some(place);
        }
        self.given.push(Given { source, generation, place });
        self.away_since_ms = Some(now_ms);
        Some(record)
    }

    /// What there is for the application now.
    pub fn take_next(&mut self) -> Next {
        if self.closing != Closing::No {
            return Next::Error(ConsumerError::Closed);
        }
        if let Some(rebalance) = self.ownership.next_news() {
            return Next::Rebalance(rebalance);
        }
        if let Some(error) = self.fetcher.next_error() {
            return Next::Error(error);
        }
        match self.fetcher.next_fetched(&self.positions) {
            Some((broker, fetched)) => Next::Records(broker, fetched),
            None if self.reads_nothing() => Next::Error(ConsumerError::NothingToRead),
            None => Next::Nothing,
        }
    }

    /// Whether records can never come, since the application has not said of what.
    fn reads_nothing(&self) -> bool {
        match &self.source {
            Source::Nowhere => true,
            Source::Assigned => self.positions.iter().next().is_none(),
            Source::Group { topics: Topics::Names(names), .. } => names.is_empty(),
            Source::Group { topics: Topics::Pattern(_), .. } => false,
        }
    }

    /// The application has read some of what [`Consumer::take_next`] gave.
    pub fn read(&mut self, broker: BrokerId, fetched: Box<Fetched>) {
        let generation = fetched.generation;
        let source = fetched.source().clone();
        let Some(assigned) = self.positions.current(&source, generation) else { return };
        let place = Place { offset: fetched.next_offset(), epoch: fetched.epoch() };
        assigned.next = Some(place);
        let given = self.given.iter_mut().find(|given| given.source == source);
        if let Some(given) = given {
            (given.generation, given.place) = (generation, place);
        } else if fetched.has_given() {
            self.given.push(Given { source, generation, place });
        } else {
            // There was nothing that the application sees, and so nothing to be done with.
            assigned.processed = Some(place);
        }
        if !fetched.is_exhausted() {
            self.fetcher.give_back(broker, fetched);
        }
    }

    /// The application gives back records that it has not looked at: of its last ones of that partition
    /// those from this offset on. They come again. Those before them are done when the application comes
    /// for more, and not sooner. False if reading has gone elsewhere meanwhile: then nothing changes.
    pub fn give_back(&mut self, partition: &TopicPartition, offset: i64) -> bool {
        let given = self.given.iter_mut().find(|given| given.source == *partition);
        let Some(given) = given else { return false };
        let place = Place::at(offset);
        let generation = self.positions.go_back(partition, given.generation, place);
        let Some(generation) = generation else { return false };
        (given.generation, given.place) = (generation, place);
        true
    }

    /// The next record of that partition cannot be read: the application must seek.
    pub fn damaged(&mut self, source: &TopicPartition) {
        self.positions.get_lost(source);
    }

    /// The application knows of the last [`Next::Rebalance`] and has done with partitions that go.
    pub fn heard(&mut self) {
        let Some(leaving) = self.ownership.heard() else { return };
        if self.settings.auto_commit_ms.is_some() {
            let offsets = self.dirty(|partition| leaving.contains(partition));
            // Too many commits wait already: the next owner reads some records again.
            let _ = self.commits.push(offsets);
        }
        self.letting_go = self.commits.now();
    }

    /// Whether offsets are committed without being asked for.
    pub fn commits_by_itself(&self) -> bool {
        self.settings.auto_commit_ms.is_some() && self.settings.group.is_some()
    }

    /// Commits up to where the application has done its work ([`Consumer::settle`]).
    ///
    /// # Errors
    /// Without a group, or with too many commits waiting. Where the partitions were lost since the
    /// application came last, the commit comes to [`ConsumerError::Rebalanced`].
    pub fn commit(&mut self) -> Result<CommitId, ConsumerError> {
        if self.ownership.has_lost() {
            return Ok(self.commits.push_lost());
        }
        let offsets = self.dirty(|_| true);
        self.commits.push(offsets)
    }

    /// Commits these offsets.
    ///
    /// # Errors
    /// Without a group, with too many commits waiting, or [`ConsumerError::NegativeOffset`]. Where the
    /// partitions were lost since the application came last, the commit comes to
    /// [`ConsumerError::Rebalanced`].
    pub fn commit_offsets(
        &mut self,
        offsets: BTreeMap<TopicPartition, CommittedOffset>,
    ) -> Result<CommitId, ConsumerError> {
        for (partition, committed) in &offsets {
            check_offset(partition, committed.offset)?;
        }
        let is_outside = matches!(self.source, Source::Group { member: None, .. });
        if is_outside || self.ownership.has_lost() {
            return Ok(self.commits.push_lost());
        }
        let offsets = offsets.into_iter().map(|(partition, offset)| (partition.key(), offset));
        self.commits.push(offsets.collect())
    }

    /// The member in whose name a transaction commits offsets. `None` while the group is sharing its partitions anew.
    ///
    /// # Errors
    /// [`ConsumerError::NoGroup`], or [`ConsumerError::Rebalanced`] if the application has yet to hear of lost partitions.
    pub fn group_member(&self) -> Result<Option<GroupMember>, ConsumerError> {
        let mut told =
            GroupMember::outside(&*self.settings.group.as_ref().ok_or(ConsumerError::NoGroup)?.id);
        for (partition, assigned) in self.positions.iter() {
            if let Some(next) = assigned.next {
                told.set_position(partition.key(), next.offset, LeaderEpoch(next.epoch));
            }
        }
        let Source::Group { member, .. } = &self.source else { return Ok(Some(told)) };
        let member = member.as_ref().filter(|_| !self.ownership.has_lost());
        let Some(identity) = member.ok_or(ConsumerError::Rebalanced)?.identity() else {
            return Ok(None);
        };
        (told.member_id, told.epoch) = (identity.member_id.to_string(), identity.epoch);
        told.instance_id = identity.instance_id.map(|id| id.to_string());
        Ok(Some(told))
    }

    /// Seeks in the partitions that the application believes to have. If they were lost meanwhile, nothing changes, because
    /// other members may have committed more.
    pub fn seek_unless_lost(
        &mut self,
        places: impl IntoIterator<Item = (TopicPartition, StartAt)>,
    ) {
        if !self.ownership.has_lost() {
            // An error says that the partition is not assigned, so there is nothing to read again.
            places.into_iter().for_each(|(partition, to)| drop(self.seek(&partition, to)));
        }
    }

    /// The same towards the group's offsets. A partition that has none goes to the offset that is given.
    pub fn seek_to_committed_or(
        &mut self,
        offsets: impl IntoIterator<Item = (TopicPartition, i64)>,
    ) {
        for (partition, offset) in offsets {
            if !self.ownership.has_lost()
                && self.seek(&partition, StartAt::Committed).is_ok()
                && let Some(assigned) = self.positions.get_mut(&partition)
            {
                assigned.fallback = Some(offset.max(0));
            }
        }
    }

    /// Goes on elsewhere in a partition.
    ///
    /// # Errors
    /// [`ConsumerError::NotAssigned`], or there is no such place.
    pub fn seek(&mut self, partition: &TopicPartition, to: StartAt) -> Result<(), ConsumerError> {
        self.positions.get(partition).ok_or_else(|| not_assigned(partition))?;
        let to = self.possible(partition, to)?;
        self.given.retain(|given| given.source != *partition);
        self.positions.go_to(partition, to);
        Ok(())
    }

    /// Gives no more records of a partition, or gives them again.
    ///
    /// # Errors
    /// [`ConsumerError::NotAssigned`]
    pub fn pause(&mut self, partition: &TopicPartition, paused: bool) -> Result<(), ConsumerError> {
        let assigned = self.positions.get_mut(partition);
        assigned.ok_or_else(|| not_assigned(partition))?.paused = paused;
        Ok(())
    }

    /// The partitions, with the offset of the next record that the application gets, where that is
    /// known.
    pub fn assignment(&self) -> BTreeMap<TopicPartition, Option<i64>> {
        let next = |place: Option<Place>| place.map(|place| place.offset);
        self.positions.iter().map(|(at, assigned)| (at.clone(), next(assigned.next))).collect()
    }

    /// The offset of the next record that the application gets of a partition, where that is known.
    pub fn position(&self, partition: &TopicPartition) -> Option<i64> {
        Some(self.positions.get(partition)?.next?.offset)
    }

    /// Whether an error has stopped a partition until the application seeks.
    pub fn needs_seek(&self, partition: &TopicPartition) -> bool {
        self.positions.get(partition).is_some_and(|it| matches!(it.fetching, Fetching::Nowhere))
    }

    /// Whether the application has assigned the partitions.
    pub fn is_assigned(&self) -> bool {
        matches!(self.source, Source::Assigned)
    }

    /// Names the application's present reading of a partition. The number changes with each seek, and when
    /// the partition comes back after it was lost. `None` where the partition is not assigned, or the
    /// application has heard that it goes.
    pub fn reading(&self, partition: &TopicPartition) -> Option<u64> {
        let assigned = self.positions.get(partition)?;
        let has_let_go = assigned.leaving && self.ownership.may_settle();
        (!has_let_go).then_some(assigned.held_since)
    }

    /// How many records behind the last one that can be read the application is, as of the last
    /// answer; `None` where no answer came yet.
    pub fn lag(&self, partition: &TopicPartition) -> Option<i64> {
        let assigned = self.positions.get(partition)?;
        Some(assigned.end?.saturating_sub(assigned.next?.offset).max(0))
    }

    /// The partitions that cannot be read now, with the last answer of their broker.
    pub fn refused_partitions(&self) -> BTreeMap<TopicPartition, Refusal> {
        let refused = |(at, assigned): (&TopicPartition, &Assigned)| {
            Some((at.clone(), assigned.refused.clone()?))
        };
        self.positions.iter().filter_map(refused).collect()
    }

    /// Why the group's coordinator does not serve the group now; `None` while it does.
    pub fn unserved_group(&self) -> Option<&ConsumerError> {
        self.unserved.as_ref()
    }

    /// How often the group has changed the consumer's partitions.
    pub fn rebalances(&self) -> u64 {
        self.rebalances
    }

    /// A record is worked on: nothing is committed past it until [`Consumer::release`]. Gives the
    /// generation that names it with its offset; `None` where there is nothing to hold up, since the
    /// partition has gone, or was elsewhere since the record was read.
    pub fn hold(&mut self, partition: &TopicPartition, offset: i64) -> Option<u64> {
        let assigned = self.positions.get_mut(partition)?;
        // What others have committed meanwhile must not be taken back.
        assigned.first.filter(|&first| first <= offset)?;
        assigned.held.insert(offset);
        Some(assigned.held_since)
    }

    /// The work on a record is done.
    pub fn release(&mut self, partition: &TopicPartition, generation: u64, offset: i64) {
        let assigned = self.positions.get_mut(partition);
        if let Some(assigned) = assigned.filter(|assigned| assigned.held_since == generation) {
            assigned.held.remove(&offset);
        }
    }

    /// The work on a record was given up: reading goes back to it, and the application is told. Says
    /// whether that is so; not where the record comes again anyway, or is another member's by now.
    pub fn abandon(&mut self, partition: &TopicPartition, generation: u64, offset: i64) -> bool {
        if self.closing != Closing::No {
            // It stays held up, and whoever reads on gets it.
            return false;
        }
        let assigned = self.positions.get_mut(partition);
        let Some(assigned) = assigned.filter(|assigned| assigned.held_since == generation) else {
            return false;
        };
        if !assigned.held.remove(&offset) || assigned.next.is_none_or(|next| next.offset <= offset)
        {
            return false;
        }
        // Others that are worked on are held up as before.
        self.positions.follow_log(partition, StartAt::Offset(offset));
        let error = ConsumerError::Abandoned { partition: partition.clone(), offset };
        self.fetcher.tell_instead(error, |told| {
            matches!(told, ConsumerError::Abandoned { partition: of, .. } if of == partition)
        });
        true
    }

    /// Ends the consumer: what the application has done with is committed, where the consumer does
    /// that by itself; then it leaves its group.
    pub fn close(&mut self) {
        if self.closing != Closing::No {
            return;
        }
        if self.commits_by_itself() {
            let offsets = self.dirty(|_| true);
            let _ = self.commits.push(offsets);
        }
        self.closing = Closing::Committing { until_ms: None };
    }
}

fn not_assigned(partition: &TopicPartition) -> ConsumerError {
    ConsumerError::NotAssigned { partition: partition.clone() }
}
