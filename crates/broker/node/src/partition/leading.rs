//! A partition's leader logic: serves the followers' fetches, and proposes ISR changes.

use super::phase::{OpenLog, Phase};
use super::waiters::Waiters;
use super::{Partition, PartitionError, PartitionRead, ReplicaRead, State, check_epoch, epoch_end};
use crate::clients::fetch_session::NO_SESSION;
use crate::outbox::Outbox;
use crate::replication::replica_session::{ReplicaSession, Urgency};
use crate::replication::replication_throttle::is_listed;
use headwater_log::{Log, ReadError, ReadLimit};
use headwater_metadata::command::PartitionAlteration;
use headwater_metadata::config::{Mirroring, TopicConfig};
use headwater_metadata::image::{Image, PartitionImage};
use headwater_replication::{
    Durability, EpochEnd, FetchRefused, Fetched, FollowerRun, IsrLimits, IsrMetadata, IsrResponse,
    Leader, RemovedMarkers, Role,
};
use headwater_types::{BrokerId, LeaderEpoch, Now, Offset};
use std::sync::Arc;

/// How late a follower's next fetch may be beyond the fetch wait time, in ms. Until then, the leader assumes that the
/// follower has not replaced it as leader.
const FETCH_DELAY_MAX_MS: u64 = 500;

/// The space that is left in the response to a follower.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ResponseCapacity {
    pub bytes: usize,
    /// Whether the response has no records yet. If so, the first batch is included even if it exceeds the size limit
    /// (KIP-74).
    pub is_empty: bool,
    /// The part of `bytes` that throttled replicas may use. `None` if there is no limit.
    pub throttled_bytes: Option<usize>,
    /// The balancer's limit for the next partition, if it is adding this replica.
    pub move_bytes: Option<usize>,
}

/// A partition's part of the response to a follower.
pub(crate) enum ReplicaUpdate {
    /// The data for the response. The partition has been removed from the fetch session, and is added back when the
    /// follower sends its next position.
    Read {
        read: PartitionRead,
        removed: RemovedMarkers,
        wants_sync: bool,
        is_throttled: bool,
        /// When the records arrived, if the follower is catching up.
        arrived_ms: Option<i64>,
    },
    /// The records must be loaded from disk first. A background task does that, and then queues the partition in the
    /// session again.
    Cold,
    /// The throttle allows no records now, or the follower is full and about to leave the ISR.
    Throttled,
    /// The next batch does not fit into this response.
    ResponseFull,
}

impl Partition {
    /// Records a follower's fetch position and adds this partition to its fetch session. If the follower's log has
    /// diverged, returns a response that tells it to truncate instead.
    ///
    /// # Errors
    /// The fetch cannot be served. If its offset is out of range, the error includes the log start offset. If the log
    /// is not open yet, this call starts opening it.
    pub(crate) fn join_session(
        self: &Arc<Self>,
        session: &Arc<ReplicaSession>,
        run: FollowerRun,
        read: ReplicaRead,
        now: Now,
        out: &mut Outbox,
    ) -> Result<Option<PartitionRead>, PartitionError> {
        self.idleness.record_use();
        let mut state = self.state.lock();
        self.begin_opening(&mut state, now, out);
        self.open_if_new(&mut state, now)?;
        let State { phase, waiters, image, config, repair, transfer, .. } = &mut *state;
        let serving = phase.serving()?;
        serving.check_restored()?;
        serving.skip_uploaded(run.replica, &read.fetch, image, config, now)?;
        let leader = serving.role.leader_mut().ok_or(PartitionError::NotLeader)?;
        let (fetch, current) = (read.fetch, leader.epoch());
        let offset = fetch.log.log_end.next();
        // The divergence check needs the follower's last leader epoch. If the follower has none and is ahead of this
        // log, report its offset as out of range. After an unclean election, the follower's log may even start beyond
        // this log's end.
        let is_ahead = fetch.log.latest_epoch == LeaderEpoch::NONE
            && fetch.log.log_end > serving.log.log_end();
        if fetch.epoch == current && (offset < serving.log.log_start() || is_ahead) {
            serving.tier.as_ref().map_or(Ok(()), |tier| tier.check_start_for_replica())?;
            return Err(out_of_range(&serving.log, offset).into());
        }
        // A mirrored partition's leader does not add its own epoch to the log, so a follower may have a later epoch,
        // copied from the previous leader. In that case, use this log's last epoch and end offset, so that the follower
        // truncates.
        let known = epoch_end(&serving.log, fetch.log.latest_epoch).or_else(|| {
            (config.mirroring == Mirroring::ReadOnly).then_some(EpochEnd {
                epoch: serving.log.latest_epoch().unwrap_or(LeaderEpoch::NONE),
                end: serving.log.log_end(),
            })
        });
        match leader.handle_fetch(run, &fetch, known, now.monotonic_ms) {
            Ok(Fetched::InStep { moved: Some(high_watermark) }) => {
                waiters.high_watermark_moved(high_watermark, out);
            }
            Ok(Fetched::InStep { moved: None }) => {}
            Ok(Fetched::Diverged(end)) => {
                serving.log.check_epoch_end(fetch.log.latest_epoch)?;
                // If the follower refuses to truncate, give up the leadership, but only if that follower must have all
                // committed records: it is undamaged, and in the ISR or the ELR.
                let is_complete = !fetch.log.is_damaged
                    && image.isr.iter().chain(&image.elr).any(|id| *id == run.replica);
                if read.refuses_truncation && is_complete {
                    repair.incomplete_leader_epoch = Some(current);
                }
                let empty = serving.local_offsets().without_records(offset);
                return Ok(Some(PartitionRead { divergence: Some(end), ..empty }));
            }
            Err(refused) => return Err(refusal(refused, fetch.epoch, current)),
        }
        if transfer.next_leader == Some(run.replica)
            && (leader.successor().is_none() || leader.is_transfer_due(now.monotonic_ms))
        {
            self.broker.transfers.poll_soon(out);
        }
        let waits_for_sync =
            leader.wants_sync_of(&fetch.log) && fetch.log.durable_end < fetch.log.log_end;
        waiters.wake_deleters(out);
        let urgency = if fetch.log.log_end < serving.log.log_end() {
            Some(Urgency::Now)
        } else if read.high_watermark < serving.high_watermark() {
            Some(read.commit_urgency)
        } else {
            let has_news = waits_for_sync || fetch.log.log_start < serving.log.log_start();
            (has_news || session.id == NO_SESSION).then_some(Urgency::Later)
        };
        waiters.followers.add(session, read, urgency, out);
        Ok(None)
    }

    /// Removes the partition from a follower's session.
    pub(crate) fn leave_session(&self, session: &ReplicaSession) {
        self.state.lock().waiters.followers.remove(session);
    }

    /// Reads records for a follower, from its log end offset up to the leader's. Includes the empty batches that
    /// compaction left.
    ///
    /// # Errors
    /// The partition cannot be read. It is then removed from the follower's fetch session.
    pub(crate) fn read_for_replica(
        self: &Arc<Self>,
        session: &ReplicaSession,
        capacity: ResponseCapacity,
        out: &mut Outbox,
    ) -> Result<ReplicaUpdate, PartitionError> {
        let state = &mut *self.state.lock();
        let wanted = state.waiters.followers.get(session).ok_or(PartitionError::NotLeader)?.read;
        if let Phase::Serving(serving) = &state.phase
            && wanted.bytes_max > 0
            && wanted.fetch.log.log_end < serving.log.log_end()
            && serving.role.leader().is_some_and(|leader| leader.drops_as_full(session.run.replica))
        {
            return Ok(ReplicaUpdate::Throttled);
        }
        if self.begin_warming(state, wanted.fetch.log.log_end.next(), wanted.bytes_max, out) {
            state.waiters.followers.mark_dequeued(session);
            return Ok(ReplicaUpdate::Cold);
        }
        let State { phase, waiters, config, image, .. } = state;
        let update = phase
            .serving()
            .and_then(|serving| self.update_for_replica(serving, config, &wanted, capacity));
        if let Err(PartitionError::Read(ReadError::Disk(error))) = &update {
            self.handle_disk_error(image, error);
        }
        if matches!(update, Ok(ReplicaUpdate::Read { .. }) | Err(_)) {
            // Record the follower's last fetch time before the partition leaves this fetch session. ISR checks normally
            // record it, but an idle partition's last check may have been seconds ago.
            if let Some(leader) = phase.serving().ok().and_then(|one| one.role.leader_mut())
                && leader.epoch() == wanted.fetch.epoch
            {
                leader.record_idle_fetch(session.run, session.last_fetch_ms());
            }
            waiters.followers.remove(session);
        }
        update
    }

    fn update_for_replica(
        &self,
        serving: &OpenLog,
        config: &TopicConfig,
        wanted: &ReplicaRead,
        capacity: ResponseCapacity,
    ) -> Result<ReplicaUpdate, PartitionError> {
        let leader = check_epoch(serving.role.leader(), wanted.fetch.epoch)?;
        let (offsets, from) = (serving.local_offsets(), wanted.fetch.log.log_end);
        let mut read = offsets.without_records(from.next());
        // Do not throttle a follower that has all committed records, because producers may be waiting for it.
        let list = &config.leader_replication_throttled_replicas;
        let is_behind = from < offsets.high_watermark;
        let listed = capacity
            .throttled_bytes
            .filter(|_| is_behind && is_listed(list, self.id.partition, self.me));
        let allowance = capacity.move_bytes.filter(|_| is_behind).into_iter().chain(listed).min();
        // A fetch of zero bytes only reports the follower's position.
        if from < offsets.log_end && wanted.bytes_max > 0 {
            if allowance == Some(0) {
                return Ok(ReplicaUpdate::Throttled);
            }
            let max_bytes =
                wanted.bytes_max.min(capacity.bytes).min(allowance.unwrap_or(usize::MAX));
            let limit =
                ReadLimit { max_bytes, at_least_one: capacity.is_empty, upper: offsets.log_end };
            let records = serving.log.read(from.next(), limit);
            self.report_damage(&serving.log);
            read.records = records?;
            if read.records.bytes == 0 && !capacity.is_empty {
                return Ok(ReplicaUpdate::ResponseFull);
            }
        }
        let arrived_ms = match is_behind && read.records.bytes > 0 {
            true => serving.log.arrived_ms(Offset(read.records.next.0.saturating_sub(1))),
            false => None,
        };
        Ok(ReplicaUpdate::Read {
            read,
            arrived_ms,
            removed: serving.removed_markers,
            wants_sync: leader.wants_sync_of(&wanted.fetch.log),
            is_throttled: listed.is_some(),
        })
    }

    /// Reviews the ISR, if this broker leads and there are other replicas. Returns the change to propose to the
    /// controller, if any.
    pub(crate) fn propose_isr_change(
        &self,
        now: Now,
        limits: &IsrLimits,
        cluster: &Image,
        out: &mut Outbox,
    ) -> Option<PartitionAlteration> {
        let State { phase, image, waiters, .. } = &mut *self.state.try_lock()?;
        let Phase::Serving(serving) = phase else { return None };
        let leader = serving.role.leader_mut().filter(|_| image.replicas.len() > 1)?;
        let before = leader.high_watermark();
        record_idle_fetches(leader, waiters);
        let may_join = |id: BrokerId, epoch: i64| {
            let broker = cluster.broker(id).filter(|_| image.replicas.contains(&id));
            broker.is_some_and(|one| image.is_online_on(one) && (epoch == -1 || epoch == one.epoch))
        };
        if self.broker.transfers.is_stopping() {
            leader.set_stopping(now.monotonic_ms);
        }
        let mut proposal = leader.propose_isr_change(now.monotonic_ms, limits, may_join);
        // A new leader may have records that its predecessor acknowledged, and no other replica has yet.
        if proposal.is_none()
            && serving.full_disk.is_persistent(now)
            && !leader.lags_behind_its_start()
        {
            proposal = leader.hand_over();
        }
        let online = image.replicas.iter().copied().filter(|id| may_join(*id, -1));
        let proposal =
            proposal.or(leader.hand_over_if_cut_off(now.monotonic_ms, limits, online, &image.elr));
        if leader.high_watermark() > before {
            waiters.high_watermark_moved(leader.high_watermark(), out);
        }
        let proposal = proposal.or_else(|| leader.withdraw_resignation())?;
        if !proposal.members.iter().any(|(id, _)| *id == self.me) {
            leader.resign();
        }
        self.idleness.record_use();
        Some(self.alteration(proposal))
    }

    /// Whether another broker may have become the leader since this broker did.
    ///
    /// In that case an offset beyond this log may be committed. The broker must not reject it as out of range, because
    /// a consumer would reset its position and so repeat or skip records.
    pub(crate) fn may_be_stale_leader(&self, now: Now) -> bool {
        self.may_be_stale_leader_locked(&mut self.state.lock(), now)
    }

    pub(super) fn may_be_stale_leader_locked(&self, state: &mut State, now: Now) -> bool {
        let Phase::Serving(serving) = &mut state.phase else { return true };
        let Some(leader) = serving.role.leader_mut() else { return true };
        record_idle_fetches(leader, &state.waiters);
        let silence_ms = u64::from(self.broker.replica_fetch_wait_ms) + FETCH_DELAY_MAX_MS;
        leader.may_be_replaced(&state.image.elr, now.monotonic_ms.saturating_sub(silence_ms))
    }

    /// Handles the controller's response to a proposed ISR change, or the loss of that response.
    pub(crate) fn handle_isr_response(
        &self,
        requested: &PartitionAlteration,
        response: &IsrResponse,
        out: &mut Outbox,
    ) {
        // The refusal of a hand-over says nothing about an earlier proposal whose response was lost.
        let is_hand_over = !requested.new_isr.iter().any(|(id, _)| *id == self.me);
        if is_hand_over && matches!(response, IsrResponse::Refused) {
            return;
        }
        let State { phase, waiters, .. } = &mut *self.state.lock();
        let Phase::Serving(serving) = phase else { return };
        let Some(leader) = serving.role.leader_mut() else { return };
        let (leader_epoch, partition_epoch) = (requested.leader_epoch, requested.partition_epoch);
        let moved = leader.handle_isr_response(leader_epoch, partition_epoch, response);
        if let Some(high_watermark) = moved {
            waiters.high_watermark_moved(high_watermark, out);
        }
    }
}

/// Counts each follower's latest incremental fetch as a fetch of this partition. Such a fetch omits the partition if
/// the follower's position is unchanged.
pub(super) fn record_idle_fetches(leader: &mut Leader, waiters: &Waiters) {
    let epoch = leader.epoch();
    let watches = waiters.followers.iter().filter(|watch| watch.read.fetch.epoch == epoch);
    for session in watches.filter_map(|watch| watch.session.upgrade()) {
        leader.record_idle_fetch(session.run, session.last_fetch_ms());
    }
}

pub(super) fn out_of_range(log: &Log, offset: Offset) -> ReadError {
    ReadError::OutOfRange { offset, start: log.log_start(), end: log.log_end() }
}

fn refusal(refused: FetchRefused, requested: LeaderEpoch, current: LeaderEpoch) -> PartitionError {
    match refused {
        FetchRefused::Fenced => PartitionError::FencedEpoch { asked: requested, current },
        FetchRefused::UnknownEpoch => PartitionError::UnknownEpoch { asked: requested, current },
        // Report these as `NotLeader`, because that error makes the follower retry.
        FetchRefused::NotBegun | FetchRefused::Restarted => PartitionError::NotLeader,
    }
}

/// The parameters of a partition's ISR, from the metadata and the configuration.
pub(super) fn isr_metadata_of(image: &PartitionImage, config: &TopicConfig) -> IsrMetadata {
    let configured = usize::try_from(config.min_insync_replicas).unwrap_or(1);
    IsrMetadata {
        partition_epoch: image.partition_epoch,
        min: image.min_in_sync(configured),
        has_eligible: !image.elr.is_empty(),
    }
}

/// Applies newer metadata to a leader. Returns false if this broker does not lead in the same epoch, and so needs a new
/// role.
pub(super) fn update_leader(
    role: &mut Role,
    me: BrokerId,
    image: &PartitionImage,
    config: &TopicConfig,
    durability: Durability,
) -> bool {
    let Some(leader) = role.leader_mut() else { return false };
    if image.leader != Some(me) || image.leader_epoch != leader.epoch() {
        return false;
    }
    leader.durability_changed(durability);
    leader.follow_metadata(&image.isr, isr_metadata_of(image, config));
    true
}
