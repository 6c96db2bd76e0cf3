//! ShareFetch: applies acknowledgements, waits for their writes, and then acquires records.
//!
//! A fetch that has acquired records is answered at once, because their lock timeouts are already running.

use super::leader_hints::{LeaderHints, node_endpoints};
use super::share_acknowledge::{
    Acknowledgements, AcksByPartition, admit, check_partition, config_of, connection, id_of,
    invalid, leader_hint,
};
use super::support::Refusal;
use crate::authorizer::{Operation, Resource};
use crate::call::{AwaitCommand, Call, HandlerResult};
use crate::node::Node;
use crate::outbox::Wake;
use crate::parked::{Parked, Progress};
use crate::share::{Delivery, Demand, Entry, Env, NoRecords, Session};
use headwater_log::ReadSlice;
use headwater_protocol::messages::share_fetch::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchRequest,
    ShareFetchResponse, ShareFetchableTopicResponse,
};
use headwater_protocol::wire::{Records, RecordsPart};
use headwater_share::{Ack, SessionRequest, ShareKey};
use headwater_types::{ErrorCode, Ticket, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The upper limit for a fetch's `max_wait_ms`.
const WAIT_MAX_MS: i64 = 86_400_000;
/// The ShareFetch acquire mode in which `MaxRecords` is a strict limit (KIP-1206). In mode 0, it is rounded up to whole
/// batches.
const RECORD_LIMIT: i8 = 1;
/// How many times one fetch may open a share partition's in-memory state (`Entry`). Retries are needed because the
/// broker can drop that state while the fetch waits.
const ENTRIES_MAX: u8 = 3;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: ShareFetchRequest,
) -> HandlerResult<ShareFetchResponse> {
    let Some(ticket) = call.ticket() else { return HandlerResult::Close };
    let wait_ms = i64::from(request.max_wait_ms).clamp(0, WAIT_MAX_MS);
    let deadline_ms = Some(call.now.deadline_after(wait_ms));
    match begin(call, ticket, &request) {
        Ok(mut fetch) => match fetch.advance(call) {
            Some(response) => HandlerResult::Now(response),
            None => HandlerResult::Later { parked: Box::new(fetch), deadline_ms },
        },
        Err((error, error_message)) => {
            let response = ShareFetchResponse {
                error_code: error.code(),
                error_message,
                ..ShareFetchResponse::default()
            };
            // As in Kafka, delay SHARE_SESSION_LIMIT_REACHED by the fetch's wait time, so that the client does not
            // retry in a tight loop.
            if error == ErrorCode::ShareSessionLimitReached && wait_ms > 0 {
                return AwaitCommand::park(deadline_ms, move |_: &mut Call<'_>, _: Wake| {
                    response.clone()
                });
            }
            HandlerResult::Now(response)
        }
    }
}

fn begin(
    call: &mut Call<'_>,
    ticket: Ticket,
    request: &ShareFetchRequest,
) -> Result<Fetch, Refusal> {
    let (group, member) = admit(call, request.group_id.as_deref(), request.member_id.as_deref())?;
    let limits = [request.max_bytes, request.min_bytes, request.max_records, request.max_wait_ms];
    if request.is_renew_ack && limits != [0; 4] {
        return Err(invalid(
            "With IsRenewAck, MaxBytes, MinBytes, MaxRecords and MaxWaitMs must be 0.",
        ));
    }
    if !(0..=RECORD_LIMIT).contains(&request.share_acquire_mode) {
        return Err(invalid("ShareAcquireMode must be 0 or 1."));
    }
    let (named, sent) = partitions_of(request);
    let forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| id_of(topic.topic_id, *partition))
    });
    let forgotten: Vec<_> = forgotten.collect();
    let session = SessionRequest {
        group,
        member,
        epoch: request.share_session_epoch,
        connection: connection(call, ticket),
        is_fetch: true,
        has_acks: !sent.is_empty(),
        named: &named,
        forgotten: &forgotten,
    };
    let (step, session) = call
        .node
        .shares
        .partitions
        .step_session(&session, &call.view.settings)
        .map_err(|error| (error, None))?;
    // Each partition's `Slot` must wait for a share state write (`required_write`) before it acquires records. Create
    // the slots first, so that the write that stores the acknowledgements also ends this wait, which saves a write.
    let added: BTreeSet<_> = step.added.iter().collect();
    let wanted = step.partitions.iter().filter(|_| !step.is_final);
    let slots = wanted.map(|id| Slot::new(call, &step.group, *id, added.contains(id))).collect();
    let acknowledgements = Acknowledgements::apply(call, &step, &sent, request.is_renew_ack);
    let size = |requested: i32| usize::try_from(requested).unwrap_or(0);
    let bytes_max = size(request.max_bytes.min(call.view.settings.fetch_max_bytes))
        .min(call.fetch_quota().map_or(0, |bytes| bytes.max(1)));
    let params = FetchParams {
        ticket,
        session,
        member: Arc::clone(&step.member),
        records_max: size(request.max_records),
        bytes_min: size(request.min_bytes).min(bytes_max),
        bytes_max,
        batch_size: if request.batch_size > 0 { size(request.batch_size) } else { size(i32::MAX) },
        is_strict: request.share_acquire_mode == RECORD_LIMIT,
        is_expired: request.max_wait_ms <= 0 || request.min_bytes <= 0,
    };
    Ok(Fetch { group: Arc::clone(&step.group), params, slots, acknowledgements })
}

/// Returns the request's partitions, and its acknowledgements grouped by partition.
fn partitions_of(request: &ShareFetchRequest) -> (Vec<TopicPartition>, AcksByPartition<'_>) {
    let (mut named, mut sent) = (Vec::new(), AcksByPartition::new());
    for topic in &request.topics {
        for one in &topic.partitions {
            let id = id_of(topic.topic_id, one.partition_index);
            named.push(id);
            for batch in &one.acknowledgement_batches {
                let (first, last) = (batch.first_offset, batch.last_offset);
                sent.entry(id).or_default().push(Ack {
                    first,
                    last,
                    types: &batch.acknowledge_types,
                });
            }
        }
    }
    (named, sent)
}

struct Fetch {
    group: Arc<str>,
    params: FetchParams,
    /// The session's partitions. The first partition rotates from fetch to fetch.
    slots: Vec<Slot>,
    acknowledgements: Acknowledgements,
}

struct FetchParams {
    ticket: Ticket,
    session: Session,
    member: Arc<str>,
    records_max: usize,
    bytes_min: usize,
    bytes_max: usize,
    batch_size: usize,
    is_strict: bool,
    is_expired: bool,
}

impl FetchParams {
    fn demand(&self, bytes_max: usize) -> Demand<'_> {
        Demand {
            ticket: self.ticket,
            session: &self.session,
            member: &self.member,
            records_max: self.records_max,
            bytes_max,
            batch_size: self.batch_size,
            is_strict: self.is_strict,
            is_response_empty: true,
            is_expired: self.is_expired,
        }
    }
}

impl Fetch {
    /// Advances the fetch as far as possible. Returns `None` if the fetch must wait; it is then woken when it may be
    /// able to continue.
    fn advance(&mut self, call: &mut Call<'_>) -> Option<ShareFetchResponse> {
        let may_acquire = self.params.records_max > 0
            && self.params.bytes_max > 0
            && !self.params.session.has_ended()
            && call.would_allow(Operation::Read, Resource::Group(&self.group));
        if may_acquire {
            self.slots.iter_mut().for_each(|slot| slot.check_idle(&self.params));
            self.request_state_writes(call);
        }
        if !self.acknowledgements.are_done(call, self.params.ticket) {
            return None;
        }
        if may_acquire {
            let is_enough = self.has_min_bytes(call) || self.is_urgent();
            if !is_enough || !self.acquire(call) {
                return None;
            }
        }
        Some(self.respond(call))
    }

    /// Requests the share state write that each partition needs before it may acquire records. It stops once enough
    /// partitions are covered to fill the response.
    fn request_state_writes(&self, call: &mut Call<'_>) {
        let mut wanted = self.params.records_max;
        for slot in self.slots.iter().filter(|slot| !slot.is_idle) {
            if let Some(entry) =
                slot.entry.as_ref().filter(|_| slot.required_write > 0 && wanted > 0)
            {
                wanted =
                    wanted.saturating_sub(entry.prepare(&mut Env::of(call), slot.required_write));
            }
        }
    }

    /// Whether the partitions have at least `MinBytes` available. Also true if `MinBytes` is at most 1, or the wait
    /// time has passed.
    fn has_min_bytes(&mut self, call: &mut Call<'_>) -> bool {
        if self.params.bytes_min <= 1 || self.params.is_expired {
            return true;
        }
        let mut demand = self.params.demand(self.params.bytes_min);
        for slot in &mut self.slots {
            let bytes = slot.with_entry(call, demand.ticket, |entry, env, _| {
                entry.available_bytes(env, &demand)
            });
            demand.bytes_max = demand.bytes_max.saturating_sub(bytes.unwrap_or(0));
            if demand.bytes_max == 0 {
                return true;
            }
        }
        false
    }

    /// Acquires records in each partition. Returns whether to respond now.
    fn acquire(&mut self, call: &mut Call<'_>) -> bool {
        let mut demand = self.params.demand(self.params.bytes_max);
        let mut is_soon = false;
        for slot in self.slots.iter_mut().filter(|slot| !slot.is_idle) {
            let changes_count = slot.entry.as_ref().map(|entry| entry.log.changes_count());
            let outcome = slot.with_entry(call, demand.ticket, |entry, env, required_write| {
                entry.acquire(env, &demand, required_write)
            });
            // The opening of a log counts as no change.
            let is_empty =
                matches!(outcome, Err(NoRecords::AwaitingRecords)) && !slot.has_waited_for_log;
            slot.empty_at = changes_count.filter(|_| is_empty);
            match outcome {
                Ok(delivery) => {
                    demand.is_response_empty &= delivery.ranges.is_empty();
                    demand.records_max = demand.records_max.saturating_sub(delivery.records);
                    demand.bytes_max = demand.bytes_max.saturating_sub(delivery.bytes);
                    slot.delivery = delivery;
                    if slot.delivery.ends_response
                        || demand.records_max == 0
                        || demand.bytes_max == 0
                    {
                        break;
                    }
                }
                // Do not acquire from later partitions while this partition waits for its state write, or a partition
                // with a slower coordinator would never be served.
                Err(NoRecords::Unconfirmed) => return false,
                Err(outcome) => is_soon |= outcome == NoRecords::AwaitingState,
            }
        }
        !demand.is_response_empty || self.is_urgent() || (self.params.is_expired && !is_soon)
    }

    /// Whether an error requires an immediate response. As in Fetch, an unknown partition does not end the wait while
    /// other partitions can still get records.
    fn is_urgent(&self) -> bool {
        use ErrorCode::{TopicAuthorizationFailed, UnknownTopicId, UnknownTopicOrPartition};
        let is_unknown = |slot: &Slot| {
            matches!(
                slot.error,
                UnknownTopicId | UnknownTopicOrPartition | TopicAuthorizationFailed
            )
        };
        // `UnknownServerError` means that the broker has reached its limit of share partitions. Keep waiting, because a
        // quick retry would not help.
        let can_wait =
            |slot: &Slot| matches!(slot.error, ErrorCode::None | ErrorCode::UnknownServerError);
        !self.slots.iter().any(can_wait)
            || self.slots.iter().any(|slot| !is_unknown(slot) && !can_wait(slot))
    }

    fn respond(&mut self, call: &mut Call<'_>) -> ShareFetchResponse {
        let mut parts: BTreeMap<TopicPartition, PartitionData> = BTreeMap::new();
        for mut slot in std::mem::take(&mut self.slots) {
            let has_records = !slot.delivery.ranges.is_empty();
            if let Some(entry) = slot.entry.as_ref().filter(|_| has_records) {
                entry.log.count_answered(slot.delivery.bytes, false);
                call.charge_fetch(slot.delivery.bytes);
            }
            slot.stop_waiting(call, self.params.ticket);
            if has_records || slot.is_added || slot.error != ErrorCode::None {
                parts.insert(slot.key.partition, partition_data(call, slot.error, slot.delivery));
            }
        }
        for (id, (error, message)) in std::mem::take(&mut self.acknowledgements.results) {
            let data = parts.entry(id).or_default();
            (data.acknowledge_error_code, data.acknowledge_error_message) = (error.code(), message);
        }
        let mut responses: Vec<ShareFetchableTopicResponse> = Vec::new();
        let mut hints = LeaderHints::default();
        for (id, mut data) in parts {
            data.partition_index = id.partition.0;
            if [data.error_code, data.acknowledge_error_code]
                .contains(&ErrorCode::NotLeaderOrFollower.code())
            {
                let (leader_id, leader_epoch) = leader_hint(call, &mut hints, id);
                data.current_leader =
                    LeaderIdAndEpoch { leader_id, leader_epoch, ..LeaderIdAndEpoch::default() };
            }
            match responses.last_mut() {
                Some(last) if last.topic_id == id.topic => last.partitions.push(data),
                _ => responses.push(ShareFetchableTopicResponse {
                    topic_id: id.topic,
                    partitions: vec![data],
                    ..ShareFetchableTopicResponse::default()
                }),
            }
        }
        ShareFetchResponse {
            acquisition_lock_timeout_ms: config_of(call, &self.group).record_lock_duration_ms,
            responses,
            node_endpoints: node_endpoints!(NodeEndpoint, hints, call),
            ..ShareFetchResponse::default()
        }
    }
}

impl Parked for Fetch {
    type Response = ShareFetchResponse;

    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> Progress<ShareFetchResponse> {
        self.params.is_expired |= matches!(wake, Wake::Deadline);
        self.advance(call).map_or(Progress::Pending, Progress::Done)
    }

    fn unregister(&mut self, node: &Node, ticket: Ticket) {
        for entry in self.slots.drain(..).filter_map(|slot| slot.entry) {
            entry.abandon_fetch(node, ticket);
        }
    }
}

/// One partition of a fetch.
struct Slot {
    key: ShareKey,
    /// The share partition's in-memory state, or `None` if `error` is set.
    entry: Option<Arc<Entry>>,
    error: ErrorCode,
    required_write: u64,
    /// Whether this fetch has added the partition to its session.
    is_added: bool,
    entries_tried: u8,
    has_waited_for_log: bool,
    /// The log's count of changes before the last attempt, if that found no records.
    empty_at: Option<u32>,
    /// Whether the current pass skips the partition, because it still has no records.
    is_idle: bool,
    delivery: Delivery,
}

impl Slot {
    fn new(
        call: &mut Call<'_>,
        group: &Arc<str>,
        partition: TopicPartition,
        is_added: bool,
    ) -> Self {
        let mut slot = Self {
            key: ShareKey { group: Arc::clone(group), partition },
            entry: None,
            error: ErrorCode::None,
            required_write: 0,
            is_added,
            entries_tried: 0,
            has_waited_for_log: false,
            empty_at: None,
            is_idle: false,
            delivery: Delivery::default(),
        };
        slot.error = slot.open(call).err().unwrap_or(ErrorCode::None);
        slot
    }

    /// A wake is usually for one partition, so the others need no further attempt.
    fn check_idle(&mut self, params: &FetchParams) {
        let known = self.entry.as_ref().zip(self.empty_at).filter(|_| !params.is_expired);
        self.is_idle = known.is_some_and(|(entry, changes_count)| {
            entry.log.changes_count() == changes_count && entry.is_idle_for(params.ticket)
        });
    }

    fn open(&mut self, call: &mut Call<'_>) -> Result<(), ErrorCode> {
        check_partition(call, self.key.partition)?;
        call.node.check_may_lead()?;
        self.entries_tried += 1;
        if self.entries_tried > ENTRIES_MAX {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let shares = &call.node.shares.partitions;
        let env = &mut Env::of(call);
        let entry = shares.open(env, self.key.clone())?;
        self.required_write = entry.register_fetch(env, self.is_added);
        self.entry = Some(entry);
        Ok(())
    }

    /// Runs `step` with the slot's `entry` and `required_write`. Replaces a dropped entry, starts opening the log if
    /// needed, and stores any error in the slot.
    fn with_entry<T>(
        &mut self,
        call: &mut Call<'_>,
        ticket: Ticket,
        step: impl Fn(&Arc<Entry>, &mut Env<'_>, u64) -> Result<T, NoRecords>,
    ) -> Result<T, NoRecords> {
        while let Some(entry) = &self.entry {
            // Authorize again, because the ACLs may have changed while the fetch was parked.
            let result = match call.would_allow(Operation::Read, Resource::Topic(entry.log.name()))
            {
                true => step(entry, &mut Env::of(call), self.required_write),
                false => Err(NoRecords::Failed(ErrorCode::TopicAuthorizationFailed)),
            };
            let error = match result {
                Err(NoRecords::Dropped) => {
                    self.stop_waiting(call, ticket);
                    self.open(call).err()
                }
                Err(NoRecords::Unopened)
                    if !self.has_waited_for_log || entry.log.is_being_opened() =>
                {
                    self.has_waited_for_log = true;
                    if !entry.log.wait_for_open(ticket, call.now, call.out) {
                        call.out.wake(ticket);
                    }
                    return Err(NoRecords::AwaitingRecords);
                }
                Err(NoRecords::Unopened) => Some(ErrorCode::NotLeaderOrFollower),
                Err(NoRecords::Failed(error)) => {
                    entry.log.count_answered(0, true);
                    Some(error)
                }
                result => return result,
            };
            if let Some(error) = error {
                self.stop_waiting(call, ticket);
                self.error = error;
            }
        }
        Err(NoRecords::Failed(self.error))
    }

    fn stop_waiting(&mut self, call: &mut Call<'_>, ticket: Ticket) {
        if let Some(entry) = self.entry.take() {
            entry.unregister_fetch(&mut Env::of(call), ticket);
        }
    }
}

fn partition_data(call: &mut Call<'_>, error: ErrorCode, delivery: Delivery) -> PartitionData {
    let parts = delivery.slices.into_iter().map(|slice| match slice {
        ReadSlice::Memory(bytes) => RecordsPart::Memory(bytes),
        ReadSlice::File(slice) => call.file_part(slice),
    });
    let ranges = delivery.ranges.iter().map(|range| AcquiredRecords {
        first_offset: range.first.0,
        last_offset: range.last.0,
        delivery_count: range.delivery_count,
        ..AcquiredRecords::default()
    });
    PartitionData {
        error_code: error.code(),
        records: Records { parts: parts.collect() },
        acquired_records: ranges.collect(),
        ..PartitionData::default()
    }
}
