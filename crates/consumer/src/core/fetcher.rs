//! Prefetches records from the partitions' leaders, within a memory limit.
//!
//! Each broker has one fetch in flight at a time. The next is sent once the last is answered and that broker's buffered
//! bytes are low enough. It covers all of the broker's partitions, so that the fetch session rarely changes.

mod buffer;

pub(super) use buffer::BufferState;

use super::error::ConsumerError;
use super::fetched::Fetched;
use super::incidents::{Incident, Incidents};
use super::limits::{ERRORS_MAX, FETCH_BYTES_MIN, REPLICA_MS};
use super::partition::TopicPartition;
use super::positions::{FetchState, Position, Positions};
use super::session::{FetchParams, Session};
use super::settings::{Isolation, Settings, StartAt};
use buffer::is_deliverable;
use bytes::Bytes;
use headwater_client::internal::core::Backoff;
use headwater_client::{
    Broker, BrokerAddress, CallError, Cluster, Disposition, LeaderHint, Refusal, Subject,
};
use headwater_protocol::messages::fetch::{FetchRequest, FetchResponse, PartitionData};
use headwater_protocol::wire::Str;
use headwater_protocol::{ApiKey, Request};
use headwater_types::{BrokerId, ErrorCode, LeaderEpoch, TopicId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The shortest long poll of a fetch that leaves out a partition of the worker loop, in ms.
const SHORT_WAIT_MS_MIN: u64 = 25;

/// The fetch state of one broker.
#[derive(Debug)]
struct BrokerFetchState {
    session: Session,
    in_flight: bool,
    /// Whether the broker's Fetch responses identify topics by id. Kafka 2.8 to 3.0 has topic ids but fetches by name,
    /// so a successful fetch there does not prove that the topic id is current.
    fetches_by_id: bool,
    /// No fetch is sent to the broker before this time.
    resume_ms: u64,
    backoff: Backoff,
}

/// Metadata changes that a fetch response revealed.
#[derive(Debug, Default)]
pub(super) struct MetadataChanges {
    /// Hints about new leaders (KIP-951).
    pub hints: Vec<LeaderHint>,
    /// Topics that need a metadata refresh.
    pub outdated: BTreeSet<String>,
}

/// Fetches and buffers the records of all assigned partitions.
#[derive(Debug)]
pub(super) struct Fetcher {
    settings: Settings,
    brokers: BTreeMap<BrokerId, BrokerFetchState>,
    /// Records that wait for the application, with the broker they came from, oldest first.
    buffered: VecDeque<(BrokerId, Box<Fetched>)>,
    errors: VecDeque<ConsumerError>,
    pub(super) incidents: Incidents,
    /// Whether the application wants an event at each partition's end.
    pub(super) tracks_ends: bool,
    /// Whether the worker loop reads the records.
    pub(super) is_worker: bool,
    /// Whether the application has ever paused a partition.
    pub(super) has_paused: bool,
    /// When the current partition's turn began.
    #[cfg_attr(not(feature = "net"), allow(dead_code))]
    turn_ms: u64,
    /// When a turn last ended early.
    #[cfg_attr(not(feature = "net"), allow(dead_code))]
    early_turn_ms: u64,
}

impl Fetcher {
    pub(super) fn new(settings: Settings) -> Self {
        Self {
            settings,
            brokers: BTreeMap::new(),
            buffered: VecDeque::new(),
            errors: VecDeque::new(),
            incidents: Incidents::default(),
            tracks_ends: false,
            is_worker: false,
            has_paused: false,
            turn_ms: 0,
            early_turn_ms: 0,
        }
    }

    /// The next request to send, if there is one. Topics whose leader is not known are added to
    /// `outdated`.
    pub(super) fn next_request(
        &mut self,
        now_ms: u64,
        positions: &mut Positions,
        cluster: &Cluster,
        outdated: &mut BTreeSet<String>,
    ) -> Option<(BrokerId, FetchRequest)> {
        self.trim_buffer(positions);
        let mut partition_params: BTreeMap<BrokerId, BTreeMap<TopicPartition, FetchParams>> =
            BTreeMap::new();
        let enough = self.buffered_enough();
        // When the worker loop last read a partition that the broker's fetch leaves out.
        let mut left_out: BTreeMap<BrokerId, u64> = BTreeMap::new();
        for (source, assigned) in positions.iter() {
            let FetchState::At(position) = assigned.fetch_state else { continue };
            if assigned.paused || assigned.pending_revocation || assigned.resume_ms > now_ms {
                continue;
            }
            let Some((leader, epoch)) = cluster.leader(&source.topic, source.partition) else {
                outdated.insert(source.topic.to_string());
                continue;
            };
            let replica = assigned.preferred_replica.filter(|(broker, until_ms)| {
                *until_ms > now_ms && cluster.broker(*broker).is_some()
            });
            let broker = replica.map_or(leader, |(broker, _)| broker);
            if !self.can_fetch(broker, now_ms) {
                continue;
            }
            if assigned.buffer.is_evicted || enough.contains(source) {
                let read_ms = left_out.entry(broker).or_default();
                *read_ms = assigned.buffer.read_ms.max(*read_ms);
                continue;
            }
            let bytes_max = assigned.buffer.fetch_bytes_max.unwrap_or(i32::MAX);
            let params = FetchParams {
                topic_id: cluster.topic(&source.topic).map_or(TopicId::ZERO, |topic| topic.id),
                offset: position.offset,
                leader_epoch: epoch.0,
                last_epoch: position.epoch,
                bytes_max: self.settings.partition_fetch_bytes.min(bytes_max),
                generation: assigned.generation,
                from_follower: broker != leader,
            };
            partition_params.entry(broker).or_default().insert(source.clone(), params);
        }
        let share = self.prefetch_bytes_per_broker(cluster);
        let (broker, partition_params) = partition_params
            .into_iter()
            .find(|(broker, _)| self.buffered_bytes(*broker, positions) < share.div_ceil(2))?;
        let settings = &self.settings;
        let seed = settings.seed;
        let source = self.brokers.entry(broker).or_insert_with(|| BrokerFetchState {
            session: Session::default(),
            in_flight: false,
            fetches_by_id: false,
            resume_ms: 0,
            backoff: Backoff::new(settings.backoff, seed),
        });
        source.in_flight = true;
        // Omit `client.rack` while the leader must confirm a log divergence. With a rack, Apache Kafka's leader may
        // return a preferred read replica, and then it skips the divergence check.
        let may_diverge = |at| positions.get(at).is_some_and(|assigned| assigned.may_diverge);
        let rack = settings.rack.as_deref().filter(|_| !partition_params.keys().any(may_diverge));
        let session = source.session.request(partition_params);
        let share = i32::try_from(share).unwrap_or(i32::MAX);
        // A partition that is left out may soon need records, and must not wait for a long poll of the others.
        let wait_ms = left_out.get(&broker).map(|&read_ms| now_ms.saturating_sub(read_ms));
        let wait_ms = wait_ms.and_then(|it| i32::try_from(it.max(SHORT_WAIT_MS_MIN)).ok());
        let request = FetchRequest {
            max_wait_ms: settings.fetch_max_wait_ms.min(wait_ms.unwrap_or(i32::MAX)),
            min_bytes: settings.fetch_min_bytes,
            max_bytes: settings.fetch_max_bytes.min(share),
            isolation_level: i8::from(settings.isolation == Isolation::ReadCommitted),
            session_id: session.session_id,
            session_epoch: session.session_epoch,
            topics: session.topics,
            forgotten_topics_data: session.forgotten,
            rack_id: rack.map(Str::from).unwrap_or_default(),
            ..Default::default()
        };
        Some((broker, request))
    }

    /// Handles the outcome of a request from [`Fetcher::next_request`].
    pub(super) fn handle_response(
        &mut self,
        now_ms: u64,
        broker: BrokerId,
        outcome: Result<FetchResponse, CallError>,
        positions: &mut Positions,
    ) -> MetadataChanges {
        let mut changes = MetadataChanges::default();
        let Some(source) = self.brokers.get_mut(&broker) else { return changes };
        source.in_flight = false;
        let response = match outcome {
            Ok(response) => response,
            Err(error) => {
                source.session.handle_error(None);
                positions.forget_replica(broker);
                source.resume_ms = now_ms.saturating_add(source.backoff.failed());
                // The failed broker's partitions may have new leaders by now, so refresh the metadata.
                let topics = positions.iter().map(|(at, _)| at.topic.to_string());
                changes.outdated.extend(topics);
                if !is_transient(&error) {
                    self.report_error(error.into());
                }
                return changes;
            }
        };
        let throttle = u64::try_from(response.throttle_time_ms).unwrap_or(0);
        source.resume_ms = now_ms.saturating_add(throttle);
        if response.error_code != ErrorCode::None.code() {
            let code = ErrorCode::from_code(response.error_code);
            source.session.handle_error(code);
            let known = matches!(
                code,
                Some(
                    ErrorCode::FetchSessionIdNotFound
                        | ErrorCode::InvalidFetchSessionEpoch
                        | ErrorCode::FetchSessionTopicIdError
                )
            );
            if !known {
                positions.forget_replica(broker);
                source.resume_ms = now_ms.saturating_add(source.backoff.failed());
                self.report_error(
                    refused(broker, Subject::Broker(broker), response.error_code).into(),
                );
            }
            return changes;
        }
        source.backoff.succeeded();
        source.session.handle_response(response.session_id);
        let mut answers = Vec::new();
        for topic in response.responses {
            source.fetches_by_id = !topic.topic_id.is_zero();
            for data in topic.partitions {
                let params =
                    source.session.params(&topic.topic, topic.topic_id, data.partition_index);
                // Ignore a partition that was not requested.
                if let Some((at, params)) = params {
                    answers.push((at, params, data));
                }
            }
        }
        // An incremental response omits an unchanged partition, even if it was revoked and assigned again meanwhile.
        // Only a full fetch then gives its end.
        let lacks_end = |at| {
            positions.get(at).is_some_and(|assigned| assigned.end.is_none())
                && !answers.iter().any(|(answered, ..)| answered == at)
        };
        if self.tracks_ends && source.session.partitions().keys().any(lacks_end) {
            source.session.handle_error(None);
        }
        for (at, params, data) in answers {
            changes.hints.extend(hint(&at, &data, &response.node_endpoints));
            self.handle_partition_data(
                now_ms,
                broker,
                (&at, params),
                data,
                positions,
                &mut changes,
            );
        }
        // Record the topic id of each error-free partition in the fetch session, so that a recreated topic can be
        // detected later. This includes partitions that an incremental response omits, because the broker has accepted
        // their ids too.
        let source = self.brokers.get(&broker).filter(|it| it.fetches_by_id);
        for (at, params) in source.into_iter().flat_map(|it| it.session.partitions()) {
            if let Some(assigned) = positions.current(at, params.generation)
                && assigned.refused.is_none()
                && !params.topic_id.is_zero()
            {
                assigned.topic_id.get_or_insert(params.topic_id);
            }
        }
        changes
    }

    /// The next error to report to the application.
    pub(super) fn next_error(&mut self) -> Option<ConsumerError> {
        self.errors.pop_front()
    }

    /// Queues an error for the application. If the queue is full, the error is dropped, because it will recur.
    pub(super) fn report_error(&mut self, error: ConsumerError) {
        if self.errors.len() < ERRORS_MAX && !self.errors.contains(&error) {
            self.errors.push_back(error);
        }
    }

    /// Like `report_error`, but first removes the queued errors that this one supersedes.
    pub(super) fn replace_error(
        &mut self,
        error: ConsumerError,
        is_outdated: impl Fn(&ConsumerError) -> bool,
    ) {
        self.errors.retain(|told| !is_outdated(told));
        self.report_error(error);
    }

    /// Removes and returns the oldest records that can be delivered now.
    pub(super) fn next_fetched(
        &mut self,
        positions: &Positions,
    ) -> Option<(BrokerId, Box<Fetched>)> {
        let at =
            self.buffered.iter().position(|(_, fetched)| is_deliverable(fetched, positions))?;
        self.buffered.remove(at)
    }

    /// Like `next_fetched`, but leaves the records queued. Also returns `None` if an error must be reported first.
    pub(super) fn peek_fetched(&mut self, positions: &Positions) -> Option<&mut Fetched> {
        if !self.errors.is_empty() {
            return None;
        }
        let mut waiting = self.buffered.iter_mut();
        waiting
            .find(|(_, fetched)| is_deliverable(fetched, positions))
            .map(|(_, fetched)| &mut **fetched)
    }

    /// Skips no more records of the partition as finished.
    pub(super) fn void_finished(&mut self, source: &TopicPartition) {
        let of_source = self.buffered.iter_mut().filter(|(_, it)| it.source() == source);
        of_source.for_each(|(_, fetched)| fetched.finished = None);
    }

    /// Puts partly read records back at the front of the queue.
    pub(super) fn put_back(&mut self, broker: BrokerId, fetched: Box<Fetched>) {
        self.buffered.push_front((broker, fetched));
    }

    /// Whether any fetched data or errors are buffered for the application.
    pub(super) fn has_records_or_errors(&self) -> bool {
        !self.buffered.is_empty() || !self.errors.is_empty()
    }

    /// The earliest time at which a broker's backoff or throttle ends.
    pub(super) fn resume_ms(&self, now_ms: u64) -> Option<u64> {
        let resting = self.brokers.values().filter(|source| !source.in_flight);
        resting.map(|source| source.resume_ms).filter(|&at| at > now_ms).min()
    }

    /// Applies `auto.offset.reset`, and reports either the incident or the error.
    fn reset(
        &mut self,
        positions: &mut Positions,
        at: &TopicPartition,
        incident: Incident,
        error: ConsumerError,
    ) {
        match positions.reset(at, error.clone()) {
            Some(error) => self.report_error(error),
            None => self.incidents.add(incident, 1, error),
        }
    }

    fn can_fetch(&self, broker: BrokerId, now_ms: u64) -> bool {
        let source = self.brokers.get(&broker);
        source.is_none_or(|source| !source.in_flight && source.resume_ms <= now_ms)
    }

    /// One broker's share of the prefetch limit, in bytes. The limit is split in advance, because the pending fetches
    /// to all brokers could return records at the same time.
    fn prefetch_bytes_per_broker(&self, cluster: &Cluster) -> usize {
        let brokers = self.brokers.len().clamp(1, cluster.brokers().len().max(1));
        (self.settings.prefetch_bytes / brokers).max(FETCH_BYTES_MIN)
    }

    fn handle_partition_data(
        &mut self,
        now_ms: u64,
        broker: BrokerId,
        (at, params): (&TopicPartition, FetchParams),
        data: PartitionData,
        positions: &mut Positions,
        changes: &mut MetadataChanges,
    ) {
        let Some(assigned) = positions.current(at, params.generation) else { return };
        if !matches!(assigned.fetch_state, FetchState::At(position) if position.offset == params.offset)
        {
            // Ignore this stale response. The partition has moved to another broker, whose response arrived first and
            // advanced the position.
            return;
        }
        let retry_ms = now_ms.saturating_add(self.settings.backoff.initial_ms);
        let rest_ms = now_ms.saturating_add(self.settings.backoff.max_ms);
        // The errors handled below may reset or stop the partition. Delay that until the application has processed all
        // fetched records, or the next commit would skip them. Meanwhile, repeat the fetch after a backoff.
        let is_done_so_far = assigned.processed.is_some_and(|done| done.offset >= params.offset);
        let code = ErrorCode::from_code(data.error_code);
        let is_recreated = matches!(code, Some(ErrorCode::None | ErrorCode::OffsetOutOfRange))
            && assigned
                .topic_id
                .is_some_and(|id| id != params.topic_id && !params.topic_id.is_zero());
        if is_recreated && params.offset == 0 {
            // Offset 0 is equally valid in the recreated topic, so adopt the new topic id without a reset.
            assigned.topic_id = Some(params.topic_id);
        } else if is_recreated && !is_done_so_far {
            assigned.resume_ms = rest_ms;
            return;
        } else if is_recreated {
            positions.forget_topic(at);
            let error =
                ConsumerError::TopicRecreated { partition: at.clone(), offset: params.offset };
            self.reset(positions, at, Incident::TopicRecreated, error);
            return;
        }
        if code != Some(ErrorCode::None) {
            if code == Some(ErrorCode::OffsetOutOfRange) {
                if assigned.preferred_replica.take().is_some() || params.from_follower {
                    // Do not reset the position yet. The error came from a follower, which may be lagging, so fetch
                    // from the leader next.
                    return;
                }
                if assigned.awaits_newer_leader(params.leader_epoch, now_ms) {
                    assigned.resume_ms = rest_ms;
                    changes.outdated.insert(at.topic.to_string());
                    return;
                }
                if !is_done_so_far {
                    assigned.resume_ms = rest_ms;
                    return;
                }
                let log_start = data.log_start_offset;
                let partition = at.clone();
                let offset = params.offset;
                let error = ConsumerError::OffsetOutOfRange { partition, offset, log_start };
                positions.forget_records(at);
                self.reset(positions, at, Incident::OffsetReset, error);
                return;
            }
            assigned.resume_ms = retry_ms;
            assigned.preferred_replica = None;
            let refusal = refused(broker, partition_subject(at), data.error_code);
            assigned.refused = Some(refusal.clone());
            let error = ConsumerError::Refused(refusal);
            if error.disposition() == Disposition::Retriable
                || code == Some(ErrorCode::FencedLeaderEpoch)
                || code == Some(ErrorCode::UnknownLeaderEpoch)
                // Retry UNKNOWN_SERVER_ERROR too, as the Java consumer does, because it may affect only this one
                // request.
                || code == Some(ErrorCode::UnknownServerError)
            {
                changes.outdated.insert(at.topic.to_string());
            } else {
                // Report the error for as long as it persists, but wait the maximum backoff between fetches.
                assigned.resume_ms = rest_ms;
                if is_done_so_far {
                    self.report_error(error);
                }
            }
            return;
        }
        assigned.refused = None;
        assigned.may_diverge = data.diverging_epoch.epoch >= 0;
        if assigned.may_diverge {
            assigned.preferred_replica = None;
            if params.from_follower {
                // Fetch from the leader next, because only it can confirm a log divergence. An Apache Kafka follower
                // also reports a diverging epoch when it merely lags.
                return;
            }
            if !is_done_so_far {
                assigned.resume_ms = rest_ms;
                return;
            }
            let end = data.diverging_epoch.end_offset;
            let partition = at.clone();
            let error = ConsumerError::Truncated { partition, offset: params.offset, end };
            if let Some(error) = positions.reset(at, error.clone()) {
                return self.report_error(error);
            }
            // After compaction a replica may not know the last record's epoch, although it has lost nothing.
            if end < params.offset {
                self.incidents.add(Incident::Truncation, 1, error);
                positions.forget_records(at);
            }
            // Resume at the point of divergence, because the log up to there matches the records that were read.
            positions.reposition(at, StartAt::Offset(end));
            return;
        }
        if data.preferred_read_replica >= 0 {
            let named = BrokerId(data.preferred_read_replica);
            if assigned
                .preferred_replica
                .is_some_and(|(broker, until_ms)| broker == named && until_ms > now_ms)
            {
                // The leader named the same preferred replica again, which means that the replica is missing from the
                // cached metadata. Refresh the metadata and back off.
                changes.outdated.insert(at.topic.to_string());
                assigned.resume_ms = retry_ms;
            }
            assigned.preferred_replica = Some((named, now_ms.saturating_add(REPLICA_MS)));
        }
        assigned.end = Some(match self.settings.isolation {
            Isolation::ReadCommitted => data.last_stable_offset,
            Isolation::ReadUncommitted => data.high_watermark,
        });
        let records = data.records.and_then(|records| records.into_memory()).unwrap_or_default();
        if records.is_empty() {
            // The partition has caught up, or its next batch is too large for a smaller fetch.
            assigned.buffer.fetch_bytes_max = None;
            return;
        }
        // Records that may wait for long must not keep the other partitions' part of the response in memory.
        let may_wait = self.is_worker || self.has_paused;
        let records = if may_wait { Bytes::copy_from_slice(&records) } else { records };
        let aborted = match self.settings.isolation {
            Isolation::ReadCommitted => Some(data.aborted_transactions.unwrap_or_default()),
            Isolation::ReadUncommitted => None,
        };
        match Fetched::new(at.clone(), params.generation, params.offset, records, aborted) {
            Ok(None) => {}
            Ok(Some((mut fetched, end))) => {
                fetched.finished = assigned.finished.list_for_fetch(params.topic_id, params.offset);
                assigned.compacted_end = assigned.compacted_end.max(fetched.compacted_end());
                let position = Position { offset: end.offset.max(params.offset), epoch: end.epoch };
                assigned.fetch_state = FetchState::At(position);
                self.buffered.push_back((broker, Box::new(fetched)));
            }
            Err(_) if !is_done_so_far => assigned.resume_ms = rest_ms,
            Err(cause) => {
                positions.require_seek(at);
                let (partition, offset) = (at.clone(), params.offset);
                self.report_error(ConsumerError::Damaged { partition, offset, cause });
            }
        }
    }
}

/// Whether the error is transient, so that it need not be reported to the application.
pub(super) fn is_transient(error: &CallError) -> bool {
    // A routing error is transient too: the partitions of a removed broker get new leaders, which a metadata refresh
    // will show.
    error.disposition() == Disposition::Retriable || matches!(error, CallError::Unroutable(_))
}

fn partition_subject(at: &TopicPartition) -> Subject {
    Subject::Partition { topic: at.topic.to_string(), partition: at.partition }
}

fn refused(broker: BrokerId, subject: Subject, code: i16) -> Refusal {
    let api: ApiKey = FetchRequest::KEY;
    let broker = Some(Broker { id: Some(broker), address: String::new() });
    Refusal { api, broker, subject, code, message: None }
}

/// The new leader that a Fetch response names, if any (KIP-951).
fn hint(
    at: &TopicPartition,
    data: &PartitionData,
    endpoints: &[headwater_protocol::messages::fetch::NodeEndpoint],
) -> Option<LeaderHint> {
    let leader = &data.current_leader;
    if leader.leader_id < 0 || leader.leader_epoch < 0 {
        return None;
    }
    let address = endpoints.iter().find(|endpoint| endpoint.node_id == leader.leader_id);
    let address = address.and_then(|endpoint| {
        Some(BrokerAddress {
            id: BrokerId(endpoint.node_id),
            host: endpoint.host.to_string(),
            port: u16::try_from(endpoint.port).ok()?,
            rack: endpoint.rack.as_ref().map(|rack| rack.to_string()),
        })
    });
    Some(LeaderHint {
        topic: at.topic.to_string(),
        partition: at.partition,
        leader: BrokerId(leader.leader_id),
        epoch: LeaderEpoch(leader.leader_epoch),
        address,
    })
}
