//! A partition's part as the leader of its followers: it answers their fetches, and reviews which of them are in
//! sync.

use super::phase::{Phase, Serving};
use super::waiters::Waiters;
use super::{Partition, PartitionError, PartitionRead, ReplicaRead, State, check_epoch, epoch_end};
use crate::fetch_session::NO_SESSION;
use crate::outbox::Outbox;
use crate::replica_session::{ReplicaSession, Urgency};
use crate::replication_throttle::is_listed;
use headwater_log::{Log, ReadError, ReadLimit};
use headwater_metadata::command::PartitionAlteration;
use headwater_metadata::config::{Mirroring, TopicConfig};
use headwater_metadata::image::{Image, PartitionImage};
use headwater_replication::{
    Durability, EpochEnd, FetchRefused, Fetched, FollowerRun, InSyncAnswer, InSyncLimits,
    InSyncTerms, InSyncWish, Leader, RemovedMarkers, Role,
};
use headwater_types::{BrokerId, LeaderEpoch, Now, Offset};
use std::sync::Arc;

/// How late a follower's next fetch may be, in ms. Until then its last one shows that the follower does not lead.
const FETCH_DELAY_MAX_MS: u64 = 500;

/// The space that is left in the response to a follower.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Room {
    pub bytes: usize,
    /// Whether the response has no records yet. Then it takes one batch of any size (KIP-74).
    pub is_empty: bool,
    /// The part of it that throttled replicas may take. `None` if there is no limit.
    pub throttled_bytes: Option<usize>,
}

/// A partition's part of the response to a follower.
pub(crate) enum ReplicaNews {
    /// The data for the response. The partition has left the session.
    Read { read: PartitionRead, removed: RemovedMarkers, wants_sync: bool, is_throttled: bool },
    /// A task reads the records first, and then queues the partition again.
    Cold,
    /// The throttle allows no records now.
    Throttled,
    /// The next batch does not fit into this response.
    NoRoom,
}

impl Partition {
    /// Handles a follower's fetch of this partition: the leader records the follower's position, and the partition
    /// joins its session. If the follower must truncate first, the partition does not join, and this returns the
    /// response.
    ///
    /// # Errors
    /// The follower gets no records. If its log end is outside this log, the error has the log start. If this log is
    /// not open yet, opening begins.
    pub(crate) fn join_session(
        self: &Arc<Self>,
        session: &Arc<ReplicaSession>,
        run: FollowerRun,
        read: ReplicaRead,
        now: Now,
        out: &mut Outbox,
    ) -> Result<Option<PartitionRead>, PartitionError> {
        self.idleness.note_use();
        let mut state = self.state.lock();
        self.begin_opening(&mut state, now, out);
        self.open_if_new(&mut state, now)?;
        let State { phase, waiters, image, config, distrusted, .. } = &mut *state;
        let serving = phase.serving()?;
        serving.check_restored()?;
        let leader = serving.role.leader_mut().ok_or(PartitionError::NotLeader)?;
        let (fetch, current) = (read.fetch, leader.epoch());
        let offset = fetch.log.log_end.next();
        // A log without epochs cannot diverge, but after an unclean election it may start beyond this log's end.
        let is_ahead = fetch.log.latest_epoch == LeaderEpoch::NONE
            && fetch.log.log_end > serving.log.log_end();
        if fetch.epoch == current && (offset < serving.log.log_start() || is_ahead) {
            serving.tier.as_ref().map_or(Ok(()), |tier| tier.check_start_for_replica())?;
            return Err(out_of_range(&serving.log, offset).into());
        }
        // A mirror's leader begins no epoch. A follower may have a later epoch from the previous leader, and must
        // truncate it.
        let known = epoch_end(&serving.log, fetch.log.latest_epoch).or_else(|| {
            (config.mirroring == Mirroring::ReadOnly).then_some(EpochEnd {
                epoch: serving.log.latest_epoch().unwrap_or(LeaderEpoch::NONE),
                end: serving.log.log_end(),
            })
        });
        match leader.fetched(run, &fetch, known, now.monotonic_ms) {
            Ok(Fetched::InStep { moved: Some(high_watermark) }) => {
                waiters.moved(high_watermark, out);
            }
            Ok(Fetched::InStep { moved: None }) => {}
            Ok(Fetched::Diverged(end)) => {
                serving.log.check_epoch_end(fetch.log.latest_epoch)?;
                // Only a replica that has all committed records can take over.
                let is_complete = !fetch.log.is_damaged
                    && image.isr.iter().chain(&image.elr).any(|id| *id == run.replica);
                if read.refuses_cut && is_complete {
                    *distrusted = Some(current);
                }
                let empty = serving.local_ends().without_records(offset);
                return Ok(Some(PartitionRead { divergence: Some(end), ..empty }));
            }
            Err(refused) => return Err(refusal(refused, fetch.epoch, current)),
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

    /// Reads for a follower: from the end of its log to the end of this one, including the empty batches that
    /// compaction left.
    ///
    /// # Errors
    /// The follower gets no records, and the partition has left the session.
    pub(crate) fn read_for_replica(
        self: &Arc<Self>,
        session: &ReplicaSession,
        room: Room,
        out: &mut Outbox,
    ) -> Result<ReplicaNews, PartitionError> {
        let state = &mut *self.state.lock();
        let wanted = state.waiters.followers.of(session).ok_or(PartitionError::NotLeader)?.read;
        if self.begin_warming(state, wanted.fetch.log.log_end.next(), wanted.bytes_max, out) {
            state.waiters.followers.dequeued(session);
            return Ok(ReplicaNews::Cold);
        }
        let State { phase, waiters, config, image, .. } = state;
        let news =
            phase.serving().and_then(|serving| self.news_for(serving, config, &wanted, room));
        if let Err(PartitionError::Read(ReadError::Disk(error))) = &news {
            self.disk_failed(image, error);
        }
        if matches!(news, Ok(ReplicaNews::Read { .. }) | Err(_)) {
            // Record the fetch time now: an idle partition's last ISR review was seconds ago, and the next one will not
            // find this session.
            if let Some(leader) = phase.serving().ok().and_then(|one| one.role.leader_mut())
                && leader.epoch() == wanted.fetch.epoch
            {
                leader.heard(session.run, session.heard_ms());
            }
            waiters.followers.remove(session);
        }
        news
    }

    fn news_for(
        &self,
        serving: &Serving,
        config: &TopicConfig,
        wanted: &ReplicaRead,
        room: Room,
    ) -> Result<ReplicaNews, PartitionError> {
        let leader = check_epoch(serving.role.leader(), wanted.fetch.epoch)?;
        let (ends, from) = (serving.local_ends(), wanted.fetch.log.log_end);
        let mut read = ends.without_records(from.next());
        // Producers may wait for a follower that has all committed records.
        let allowance = room.throttled_bytes.filter(|_| {
            from < ends.high_watermark
                && is_listed(
                    &config.leader_replication_throttled_replicas,
                    self.id.partition,
                    self.me,
                )
        });
        // A fetch of zero bytes only reports the follower's position.
        if from < ends.log_end && wanted.bytes_max > 0 {
            if allowance == Some(0) {
                return Ok(ReplicaNews::Throttled);
            }
            let max_bytes = wanted.bytes_max.min(room.bytes).min(allowance.unwrap_or(usize::MAX));
            let limit = ReadLimit { max_bytes, at_least_one: room.is_empty, upper: ends.log_end };
            let records = serving.log.read(from.next(), limit);
            self.note_damage(&serving.log);
            read.records = records?;
            if read.records.bytes == 0 && !room.is_empty {
                return Ok(ReplicaNews::NoRoom);
            }
        }
        Ok(ReplicaNews::Read {
            read,
            removed: serving.removed_markers,
            wants_sync: leader.wants_sync_of(&wanted.fetch.log),
            is_throttled: allowance.is_some(),
        })
    }

    /// Reviews the ISR, if this broker leads and there are other replicas. Returns the change to propose to the
    /// controller, if any.
    pub(crate) fn review_in_sync(
        &self,
        now: Now,
        limits: &InSyncLimits,
        cluster: &Image,
        out: &mut Outbox,
    ) -> Option<PartitionAlteration> {
        let State { phase, image, waiters, .. } = &mut *self.state.try_lock()?;
        let Phase::Serving(serving) = phase else { return None };
        let leader = serving.role.leader_mut().filter(|_| image.replicas.len() > 1)?;
        let before = leader.high_watermark();
        note_quiet_fetches(leader, waiters);
        let may_join = |id: BrokerId, epoch: i64| {
            let broker = cluster.broker(id).filter(|_| image.replicas.contains(&id));
            broker.is_some_and(|one| image.is_online_on(one) && (epoch == -1 || epoch == one.epoch))
        };
        let mut wish = leader.review_in_sync(now.monotonic_ms, limits, may_join);
        if wish.is_none() && serving.full_disk.is_acute(now) {
            wish = leader.hand_over();
        }
        if leader.high_watermark() > before {
            waiters.moved(leader.high_watermark(), out);
        }
        let InSyncWish { leader_epoch, partition_epoch, members } = wish?;
        self.idleness.note_use();
        Some(PartitionAlteration {
            partition: self.id,
            leader_epoch,
            partition_epoch,
            new_isr: members,
            leader_recovering: false,
        })
    }

    /// Whether another broker may have led the partition since this one began to.
    ///
    /// In that case an offset beyond this log may be committed. The broker must not reject it as out of range, because
    /// a consumer would reset its position and so repeat or skip records.
    pub(crate) fn may_be_replaced(&self, now: Now) -> bool {
        self.may_be_replaced_in(&mut self.state.lock(), now)
    }

    pub(super) fn may_be_replaced_in(&self, state: &mut State, now: Now) -> bool {
        let Phase::Serving(serving) = &mut state.phase else { return true };
        let Some(leader) = serving.role.leader_mut() else { return true };
        note_quiet_fetches(leader, &state.waiters);
        let silence_ms = u64::from(self.replica_fetch_wait_ms) + FETCH_DELAY_MAX_MS;
        leader.may_be_replaced(&state.image.elr, now.monotonic_ms.saturating_sub(silence_ms))
    }

    /// Handles the controller's response to a proposed ISR change, or the loss of that response.
    pub(crate) fn in_sync_answered(
        &self,
        asked: &PartitionAlteration,
        answer: &InSyncAnswer,
        out: &mut Outbox,
    ) {
        let State { phase, waiters, .. } = &mut *self.state.lock();
        let Phase::Serving(serving) = phase else { return };
        let Some(leader) = serving.role.leader_mut() else { return };
        let (leader_epoch, partition_epoch) = (asked.leader_epoch, asked.partition_epoch);
        let moved = leader.in_sync_answered(leader_epoch, partition_epoch, answer);
        if let Some(high_watermark) = moved {
            waiters.moved(high_watermark, out);
        }
    }
}

/// Credits followers for incremental fetches that omitted this partition because their position is unchanged.
pub(super) fn note_quiet_fetches(leader: &mut Leader, waiters: &Waiters) {
    let epoch = leader.epoch();
    let watches = waiters.followers.iter().filter(|watch| watch.read.fetch.epoch == epoch);
    for session in watches.filter_map(|watch| watch.session.upgrade()) {
        leader.heard(session.run, session.heard_ms());
    }
}

pub(super) fn out_of_range(log: &Log, offset: Offset) -> ReadError {
    ReadError::OutOfRange { offset, start: log.log_start(), end: log.log_end() }
}

fn refusal(refused: FetchRefused, asked: LeaderEpoch, current: LeaderEpoch) -> PartitionError {
    match refused {
        FetchRefused::Fenced => PartitionError::FencedEpoch { asked, current },
        FetchRefused::UnknownEpoch => PartitionError::UnknownEpoch { asked, current },
        // The follower retries after this error.
        FetchRefused::NotBegun | FetchRefused::Restarted => PartitionError::NotLeader,
    }
}

/// The parameters of a partition's ISR, from the metadata and the configuration.
pub(super) fn terms(image: &PartitionImage, config: &TopicConfig) -> InSyncTerms {
    let configured = usize::try_from(config.min_insync_replicas).unwrap_or(1);
    InSyncTerms {
        partition_epoch: image.partition_epoch,
        min: image.min_in_sync(configured),
        has_eligible: !image.elr.is_empty(),
    }
}

/// Applies newer metadata to a leader. Returns false if this broker does not lead in the same epoch, and so needs a new
/// role.
pub(super) fn leads_on(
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
    leader.follow_metadata(&image.isr, terms(image, config));
    true
}
