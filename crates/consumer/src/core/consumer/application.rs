//! The application's side of the consumer: assignment, record delivery, positions and commits.

use super::super::action::Next;
use super::super::commits::CommitId;
use super::super::error::ConsumerError;
use super::super::fetched::Fetched;
use super::super::finished::Finished;
use super::super::group::Topics;
use super::super::offsets::CommittedOffset;
use super::super::partition::TopicPartition;
use super::super::positions::{FetchState, PartitionState, Position};
use super::super::record::Record;
use super::super::settings::StartAt;
use super::{Closing, Consumer, DeliveredPosition, SubscriptionType, check_offset};
use headwater_client::{GroupMember, Refusal};
use headwater_types::{BrokerId, LeaderEpoch};
use std::collections::BTreeMap;

impl Consumer {
    /// Replaces the assignment with these partitions and start positions.
    pub fn assign(&mut self, partitions: impl IntoIterator<Item = (TopicPartition, StartAt)>) {
        self.end_subscription();
        self.subscription = SubscriptionType::Assigned;
        self.assign_more(partitions);
    }

    /// Removes a manually assigned partition. It has no effect on a subscription.
    pub fn unassign(&mut self, partition: &TopicPartition) {
        if matches!(self.subscription, SubscriptionType::Assigned) {
            self.positions.remove(partition);
        }
    }

    /// Adds partitions to the manual assignment. Any subscription ends.
    pub fn assign_more(&mut self, partitions: impl IntoIterator<Item = (TopicPartition, StartAt)>) {
        if !matches!(self.subscription, SubscriptionType::Assigned) {
            return self.assign(partitions);
        }
        for (partition, start) in partitions {
            self.add(partition, start);
        }
        self.missing.schedule_check();
    }

    /// Subscribes to `topics`. The group divides their partitions among its members.
    ///
    /// # Errors
    /// [`ConsumerError::NoGroup`] if `group.id` is not set.
    pub fn subscribe(&mut self, now_ms: u64, topics: Topics) -> Result<(), ConsumerError> {
        if self.settings.group.is_none() {
            return Err(ConsumerError::NoGroup);
        }
        self.missing.schedule_check();
        if let SubscriptionType::Group { topics: before, .. } = &mut self.subscription {
            *before = topics;
            return Ok(());
        }
        self.end_subscription();
        self.last_poll_ms = self.last_poll_ms.map(|_| now_ms);
        self.subscription = SubscriptionType::Group { topics, member: None };
        self.join();
        Ok(())
    }

    /// Ends the subscription or manual assignment, and releases all partitions.
    pub fn unsubscribe(&mut self) {
        self.end_subscription();
        self.subscription = SubscriptionType::None;
    }

    /// Ends the subscription or assignment. With auto-commit, it commits the processed records first.
    fn end_subscription(&mut self) {
        if self.is_auto_commit_enabled() {
            let offsets = self.uncommitted_offsets(|_| true);
            if !offsets.is_empty() {
                self.push_commit(offsets);
            }
        }
        self.report_unfinished(|_| true);
        self.defer_leave();
        self.leave();
    }

    /// Starts an application poll, which marks all earlier records as processed. Returns whether the shell's task has
    /// new work.
    pub fn begin_poll(&mut self) -> bool {
        self.mark_processed();
        self.last_poll_ms = None;
        let is_away = matches!(self.subscription, SubscriptionType::Group { member: None, .. });
        if is_away {
            self.join();
        }
        is_away
    }

    /// Ends an application poll, whether or not it returned records.
    pub fn end_poll(&mut self, now_ms: u64) {
        (self.last_poll_ms, self.polled_ms) = (Some(now_ms), now_ms);
    }

    /// Marks all delivered records as processed.
    pub fn mark_processed(&mut self) {
        for DeliveredPosition { source, generation, position } in self.delivered.drain(..) {
            let Some(assigned) = self.positions.get_mut(&source) else { continue };
            assigned.in_progress.finish_polled();
            if assigned.generation == generation {
                assigned.processed = Some(position);
            }
        }
    }

    /// The fast path for polling one record: marks the previous one as processed, and returns the next from the current
    /// batch. `None` means that the caller must take the full path: `begin_poll`, [`Consumer::take_next`], then `end_poll`.
    pub fn read_on(&mut self, now_ms: u64) -> Option<Record> {
        self.check_session(now_ms);
        if self.closing != Closing::No || self.ownership.has_events() {
            return None;
        }
        let fetched = self.fetcher.peek_fetched(&self.positions)?;
        let record = fetched.take_inner()?;
        let position = Position { offset: fetched.next_offset(), epoch: fetched.epoch() };
        let generation = fetched.generation;
        self.mark_processed();
        let source = record.source().clone();
        if let Some(assigned) = self.positions.current(&source, generation) {
            assigned.next = Some(position);
            assigned.in_progress.polled.push_back(record.offset());
        }
        self.delivered.push(DeliveredPosition { source, generation, position });
        (self.last_poll_ms, self.polled_ms) = (Some(now_ms), now_ms);
        Some(record)
    }

    /// The next rebalance event, error or records for the application.
    pub fn take_next(&mut self) -> Next {
        let notice = self.take_notice();
        if !matches!(notice, Next::Nothing) {
            return notice;
        }
        match self.fetcher.next_fetched(&self.positions) {
            Some((broker, fetched)) => Next::Records(broker, fetched),
            None if self.reads_nothing() => Next::Error(ConsumerError::NothingToRead),
            None => Next::Nothing,
        }
    }

    /// The next rebalance event or error.
    pub(crate) fn take_notice(&mut self) -> Next {
        if self.closing != Closing::No {
            return Next::Error(ConsumerError::Closed);
        }
        if let Some(rebalance) = self.ownership.next_event() {
            return Next::Rebalance(rebalance);
        }
        self.fetcher.next_error().map_or(Next::Nothing, Next::Error)
    }

    /// Whether no record can ever arrive, because nothing is subscribed or assigned.
    pub(super) fn reads_nothing(&self) -> bool {
        match &self.subscription {
            SubscriptionType::None => true,
            SubscriptionType::Assigned => self.positions.iter().next().is_none(),
            SubscriptionType::Group { topics: Topics::Names(names), .. } => names.is_empty(),
            SubscriptionType::Group { topics: Topics::Pattern(_), .. } => false,
        }
    }

    /// Advances the position after the application has read from the result of [`Consumer::take_next`].
    pub fn read(&mut self, broker: BrokerId, mut fetched: Box<Fetched>) {
        let generation = fetched.generation;
        let source = fetched.source().clone();
        let Some(assigned) = self.positions.current(&source, generation) else { return };
        let position = Position { offset: fetched.next_offset(), epoch: fetched.epoch() };
        assigned.next = Some(position);
        if std::mem::take(&mut fetched.has_voided) {
            assigned.finished = Finished::starting_at(position.offset);
            self.fetcher.void_finished(&source);
        }
        let delivered = self.delivered.iter_mut().find(|delivered| delivered.source == source);
        if let Some(delivered) = delivered {
            (delivered.generation, delivered.position) = (generation, position);
        } else if fetched.has_delivered() {
            self.delivered.push(DeliveredPosition { source, generation, position });
        } else {
            // No record was visible to the application, so the position counts as processed at once.
            assigned.processed = Some(position);
        }
        if !fetched.is_exhausted() {
            self.fetcher.put_back(broker, fetched);
        }
    }

    /// Rewinds a partition to `offset` within the last delivered records, so that the records from there on are
    /// delivered again. The records before `offset` count as processed at the next poll. Returns `false` and changes
    /// nothing if the position was moved since the delivery.
    pub fn give_back(&mut self, partition: &TopicPartition, offset: i64) -> bool {
        let delivered = self.delivered.iter_mut().find(|delivered| delivered.source == *partition);
        let Some(delivered) = delivered else { return false };
        let position = Position::at(offset);
        let generation = self.positions.rewind(partition, delivered.generation, position);
        let Some(generation) = generation else { return false };
        (delivered.generation, delivered.position) = (generation, position);
        true
    }

    /// Stops reading a partition whose next record cannot be decoded, until the application seeks.
    pub fn damaged(&mut self, source: &TopicPartition) {
        self.positions.require_seek(source);
    }

    /// Confirms that the application has handled the last [`Next::Rebalance`] and has finished with the revoked
    /// partitions.
    pub fn confirm_rebalance(&mut self) {
        let Some(leaving) = self.ownership.confirm_event() else { return };
        self.commit_revoked(&leaving, self.is_auto_commit_enabled());
    }

    /// Whether auto-commit is in effect.
    pub fn is_auto_commit_enabled(&self) -> bool {
        self.settings.auto_commit_ms.is_some() && self.settings.group.is_some()
    }

    /// Commits the offsets of the processed records ([`Consumer::mark_processed`]).
    ///
    /// # Errors
    /// There is no group, or too many commits are queued. If the partitions were lost since the last poll, the commit's
    /// result is [`ConsumerError::Rebalanced`].
    pub fn commit(&mut self) -> Result<CommitId, ConsumerError> {
        (self.has_callback_committed, self.has_committed) = (true, true);
        if self.ownership.has_lost() {
            return Ok(self.commits.push_lost());
        }
        let offsets = self.uncommitted_offsets(|_| true);
        self.commits.push(offsets)
    }

    /// Commits these offsets.
    ///
    /// # Errors
    /// There is no group, too many commits are queued, or [`ConsumerError::NegativeOffset`]. If the partitions were
    /// lost since the last poll, the commit's result is [`ConsumerError::Rebalanced`].
    pub fn commit_offsets(
        &mut self,
        offsets: BTreeMap<TopicPartition, CommittedOffset>,
    ) -> Result<CommitId, ConsumerError> {
        for (partition, committed) in &offsets {
            check_offset(partition, committed.offset)?;
        }
        let is_outside = matches!(self.subscription, SubscriptionType::Group { member: None, .. });
        if is_outside || self.ownership.has_lost() {
            return Ok(self.commits.push_lost());
        }
        let offsets = offsets.into_iter().map(|(partition, offset)| (partition.key(), offset));
        self.commits.push(offsets.collect())
    }

    /// The group metadata for committing offsets in a transaction. `None` during a rebalance.
    ///
    /// # Errors
    /// [`ConsumerError::NoGroup`], or [`ConsumerError::Rebalanced`] if partitions were lost and the application has not
    /// been notified yet.
    pub fn group_member(&self) -> Result<Option<GroupMember>, ConsumerError> {
        let mut told =
            GroupMember::outside(&*self.settings.group.as_ref().ok_or(ConsumerError::NoGroup)?.id);
        for (partition, assigned) in self.positions.iter() {
            if let Some(next) = assigned.next {
                told.set_position(partition.key(), next.offset, LeaderEpoch(next.epoch));
            }
        }
        let SubscriptionType::Group { member, .. } = &self.subscription else {
            return Ok(Some(told));
        };
        let member = member.as_ref().filter(|_| !self.ownership.has_lost());
        let Some(identity) = member.ok_or(ConsumerError::Rebalanced)?.identity() else {
            return Ok(None);
        };
        (told.member_id, told.epoch) = (identity.member_id.to_string(), identity.epoch);
        told.instance_id = identity.instance_id.map(|id| id.to_string());
        Ok(Some(told))
    }

    /// Seeks in the given partitions. Does nothing if the assignment was lost meanwhile, because the new owners may
    /// have committed later offsets.
    pub fn seek_unless_lost(
        &mut self,
        positions: impl IntoIterator<Item = (TopicPartition, StartAt)>,
    ) {
        if !self.ownership.has_lost() {
            // Ignore errors: a partition that is not assigned has nothing to read again.
            positions.into_iter().for_each(|(partition, to)| drop(self.seek(&partition, to)));
        }
    }

    /// Like `seek_unless_lost`, but seeks to the committed offsets. A partition without one falls back to the given
    /// offset.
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

    /// Moves a partition's position.
    ///
    /// # Errors
    /// [`ConsumerError::NotAssigned`], or the position is invalid.
    pub fn seek(&mut self, partition: &TopicPartition, to: StartAt) -> Result<(), ConsumerError> {
        self.positions.get(partition).ok_or_else(|| not_assigned(partition))?;
        let to = self.resolve_start(partition, to)?;
        self.positions.seek(partition, to);
        Ok(())
    }

    /// Seeks to an offset. The next fetch detects it if the log no longer has the epoch's records before that offset.
    #[cfg(feature = "net")]
    pub(crate) fn seek_with_epoch(
        &mut self,
        partition: &TopicPartition,
        offset: i64,
        epoch: i32,
    ) -> Result<(), ConsumerError> {
        self.seek(partition, StartAt::Offset(offset))?;
        self.positions.set_epoch(partition, crate::core::positions::Position { offset, epoch });
        Ok(())
    }

    /// Pauses or resumes a partition.
    ///
    /// # Errors
    /// [`ConsumerError::NotAssigned`] if the partition is not assigned to this consumer.
    pub fn pause(&mut self, partition: &TopicPartition, paused: bool) -> Result<(), ConsumerError> {
        let assigned = self.positions.get_mut(partition);
        assigned.ok_or_else(|| not_assigned(partition))?.paused = paused;
        self.fetcher.has_paused |= paused;
        Ok(())
    }

    /// The assigned partitions, each with the offset of the next record that the application will get, if known.
    pub fn assignment(&self) -> BTreeMap<TopicPartition, Option<i64>> {
        let next = |position: Option<Position>| position.map(|position| position.offset);
        self.positions.iter().map(|(at, assigned)| (at.clone(), next(assigned.next))).collect()
    }

    /// The offset of the next record to deliver from a partition, if it is known.
    pub fn position(&self, partition: &TopicPartition) -> Option<i64> {
        Some(self.positions.get(partition)?.next?.offset)
    }

    /// Whether an error has stopped a partition until the application seeks.
    pub fn needs_seek(&self, partition: &TopicPartition) -> bool {
        self.positions
            .get(partition)
            .is_some_and(|it| matches!(it.fetch_state, FetchState::AwaitingSeek))
    }

    /// Whether the partitions were assigned manually, rather than by a group.
    pub fn is_assigned(&self) -> bool {
        matches!(self.subscription, SubscriptionType::Assigned)
    }

    /// A generation number that stays the same while the application reads a partition without interruption. It changes
    /// with each seek, and when a lost partition is assigned again. `None` if the partition is not assigned, or the
    /// application has confirmed its revocation.
    pub fn reading(&self, partition: &TopicPartition) -> Option<u64> {
        let assigned = self.positions.get(partition)?;
        let has_let_go = assigned.pending_revocation && self.ownership.can_apply_target();
        (!has_let_go).then_some(assigned.held_since)
    }

    /// The lag from the application's position to the last readable record, as of the last fetch response. `None`
    /// before the first response.
    pub fn lag(&self, partition: &TopicPartition) -> Option<i64> {
        let assigned = self.positions.get(partition)?;
        Some(assigned.end?.saturating_sub(assigned.next?.offset).max(0))
    }

    /// The fetches since the last seek have shown no compaction from this offset on.
    #[cfg(feature = "net")]
    pub(crate) fn compacted_end(&self, partition: &TopicPartition) -> i64 {
        self.positions.get(partition).map_or(0, |assigned| assigned.compacted_end)
    }

    /// The partitions that cannot be read now, each with its broker's last error.
    pub fn refused_partitions(&self) -> BTreeMap<TopicPartition, Refusal> {
        let refused = |(at, assigned): (&TopicPartition, &PartitionState)| {
            Some((at.clone(), assigned.refused.clone()?))
        };
        self.positions.iter().filter_map(refused).collect()
    }

    /// The error that shows why the group has no working coordinator, or `None` if it has one.
    pub fn unserved_group(&self) -> Option<&ConsumerError> {
        self.coordinator_error.as_ref()
    }

    /// How many times the group has changed this consumer's assignment.
    pub fn rebalances(&self) -> u64 {
        self.rebalances
    }

    /// Closes the consumer. With auto-commit it commits the processed records first. Then it leaves its group.
    pub fn close(&mut self) {
        if self.closing != Closing::No {
            return;
        }
        if self.is_auto_commit_enabled() {
            let offsets = self.uncommitted_offsets(|_| true);
            self.push_commit(offsets);
        }
        self.report_unfinished(|_| true);
        // A revocation in progress must wait for the last commit too.
        self.revocation_barrier = self.commits.barrier();
        self.closing = Closing::Committing { until_ms: None };
    }
}

fn not_assigned(partition: &TopicPartition) -> ConsumerError {
    ConsumerError::NotAssigned { partition: partition.clone() }
}
