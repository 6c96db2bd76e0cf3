//! A leader's append. [`Partition::append_locked`] lists its steps.

use super::phase::OpenLog;
use super::{LOG_DIR_FAILED, Partition, PartitionError, State, check_epoch, leading};
use crate::outbox::Outbox;
use crate::replication::replica_session::Urgency;
use headwater_log::{AppendError, AppendOptions, Appended, Log, Origin};
use headwater_metadata::config::Mirroring;
use headwater_protocol::records::ValidBatch;
use headwater_replication::{Durability, Leader};
use headwater_types::{LeaderEpoch, Now};
use std::sync::Arc;

/// The conditions of an append.
#[derive(Clone, Copy, Debug)]
pub(super) struct Append {
    /// The expected leader epoch. [`LeaderEpoch::NONE`] matches any.
    pub epoch: LeaderEpoch,
    /// The ISR size that `acks=all` needs.
    pub min_in_sync: Option<usize>,
    /// The size of the records. `None` for a transaction marker.
    pub bytes: Option<usize>,
    pub source: Source,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// A client or a coordinator.
    Client { has_sequences: bool },
    /// The topic's mirror.
    Mirror,
}

/// The outcome of an append for a client or a coordinator.
#[derive(Debug)]
pub(crate) struct LeaderAppended {
    pub appended: Appended,
    /// Whether the records may be acknowledged before their commit.
    pub acknowledges_early: bool,
}

impl Append {
    pub fn of_mirror(epoch: LeaderEpoch, bytes: Option<usize>) -> Self {
        Self { epoch, min_in_sync: None, bytes, source: Source::Mirror }
    }
}

impl Partition {
    /// Appends batches as the leader. Consumers see the new records once they are committed.
    ///
    /// # Errors
    /// On any error, no batch was appended.
    pub fn append(
        self: &Arc<Self>,
        batches: Vec<ValidBatch>,
        min_in_sync: Option<usize>,
        now: Now,
        out: &mut Outbox,
    ) -> Result<Appended, PartitionError> {
        let appended = self.append_in_epoch(LeaderEpoch::NONE, batches, min_in_sync, now, out);
        appended.map(|done| done.appended)
    }

    /// Appends batches if this broker leads the partition in `epoch`. [`LeaderEpoch::NONE`] matches any epoch.
    ///
    /// # Errors
    /// Nothing was appended.
    pub(crate) fn append_in_epoch(
        self: &Arc<Self>,
        epoch: LeaderEpoch,
        batches: Vec<ValidBatch>,
        min_in_sync: Option<usize>,
        now: Now,
        out: &mut Outbox,
    ) -> Result<LeaderAppended, PartitionError> {
        let state = &mut *self.state.lock();
        let bytes = batches.iter().map(ValidBatch::size_bytes).sum();
        let has_sequences = batches.iter().any(|batch| batch.header().producer_id.0 >= 0);
        let source = Source::Client { has_sequences };
        let options = self.append_options(Origin::Client);
        let write =
            |log: &mut Log, epoch| log.append_as_leader(batches, epoch, now.wall_ms, options);
        let append = Append { epoch, min_in_sync, bytes: Some(bytes), source };
        let appended = self.append_locked(state, append, write, now, out);
        state.counters.count_produce(bytes, &appended);
        Ok(LeaderAppended {
            appended: appended?,
            acknowledges_early: state
                .leader()
                .is_some_and(|leader| self.acknowledges_early(leader)),
        })
    }

    pub(super) fn append_options(&self, origin: Origin) -> AppendOptions {
        AppendOptions { origin, clock_behind_ms: self.broker.clock.behind_ms() }
    }

    /// Runs `write` on the log, if this broker may append to it.
    pub(super) fn append_locked(
        self: &Arc<Self>,
        state: &mut State,
        append: Append,
        write: impl FnOnce(&mut Log, LeaderEpoch) -> Result<Appended, AppendError>,
        now: Now,
        out: &mut Outbox,
    ) -> Result<Appended, PartitionError> {
        self.admit_source(state, append.source, now, out)?;
        let epoch = self.check_leadership(state, append)?;
        let write = |log: &mut Log| write(log, epoch);
        let written = self.write_if_room(state, append.bytes, write, now);
        let mut appended = self.check_sequence_error(state, append.source, written)?;
        self.publish(state, append, out)?;
        appended.log_start = state.phase.serving()?.log_start();
        self.record_cached(state, appended.bytes, now, out);
        Ok(appended)
    }

    /// Checks that the partition takes writes of clients, and creates the log if necessary.
    fn admit_source(
        self: &Arc<Self>,
        state: &mut State,
        source: Source,
        now: Now,
        out: &mut Outbox,
    ) -> Result<(), PartitionError> {
        let Source::Client { has_sequences } = source else { return Ok(()) };
        // A damaged log may have lost a producer's last batch, and would reject the next one or store a duplicate.
        if has_sequences && state.hands_over_for_repair(self.me) {
            return Err(PartitionError::NotLeader);
        }
        self.open_if_new(state, now)?;
        match state.config.mirroring {
            Mirroring::No => Ok(()),
            // The request handler allowed this write from a different metadata image, in which the topic is not a
            // read-only mirror. Return an error that the client retries.
            Mirroring::ReadOnly => Err(PartitionError::NotLeader),
            Mirroring::Stopped { .. } => self.finish_stop(state, now, out),
        }
    }

    /// Checks the leader epoch, the ISR and the log directory. Returns the epoch.
    fn check_leadership(
        &self,
        State { phase, waiters, .. }: &mut State,
        append: Append,
    ) -> Result<LeaderEpoch, PartitionError> {
        let serving = phase.serving()?;
        serving.check_writable()?;
        check_epoch(serving.role.leader(), append.epoch)?;
        let leader = serving.role.leader_mut().ok_or(PartitionError::NotLeader)?;
        if self.idleness.is_idle() {
            // Update the followers' caught-up times before the append. They may be seconds old, because an idle
            // partition's ISR is rarely checked.
            leading::record_idle_fetches(leader, waiters);
        }
        self.idleness.record_use();
        let in_sync = leader.in_sync_count();
        if let Some(wanted) = append.min_in_sync.filter(|wanted| in_sync < *wanted) {
            return Err(PartitionError::NotEnoughReplicas { in_sync, wanted });
        }
        if self.log_dir.load().has_failed() {
            return Err(PartitionError::Offline(Arc::from(LOG_DIR_FAILED)));
        }
        serving.log.note_committed(leader.high_watermark());
        Ok(leader.epoch())
    }

    /// Sends the producer to the next leader if the search for a duplicate batch has discovered damage.
    fn check_sequence_error(
        &self,
        state: &State,
        source: Source,
        written: Result<Appended, PartitionError>,
    ) -> Result<Appended, PartitionError> {
        match written {
            Err(PartitionError::Append(AppendError::OutOfOrderSequence { .. }))
                if source == (Source::Client { has_sequences: true })
                    && state.hands_over_for_repair(self.me) =>
            {
                Err(PartitionError::NotLeader)
            }
            written => written,
        }
    }

    /// Tells the followers, the waiting requests and the sync thread of the new records.
    fn publish(
        self: &Arc<Self>,
        State { phase, waiters, config, .. }: &mut State,
        append: Append,
        out: &mut Outbox,
    ) -> Result<(), PartitionError> {
        let serving: &mut OpenLog = phase.serving()?;
        let leader = serving.role.leader_mut().ok_or(PartitionError::NotLeader)?;
        waiters.followers.notify(Urgency::Now, out);
        if let Some(high_watermark) = leader.appended(serving.log.log_end()) {
            waiters.high_watermark_moved(high_watermark, out);
        }
        if append.bytes.is_some()
            && append.min_in_sync.is_none()
            && config.mirroring != Mirroring::ReadOnly
            && self.acknowledges_early(leader)
        {
            leader.acknowledged_early();
        }
        if leader.durability() == Durability::Fsync {
            self.log_dir.load().count_appends(1);
            self.mark_dirty(serving);
        }
        Ok(())
    }

    pub(super) fn acknowledges_early(&self, leader: &Leader) -> bool {
        leader.acknowledges_early() && !self.broker.transfers.is_stopping()
    }
}
