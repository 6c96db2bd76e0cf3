//! Fetch: returns records from many partitions, and waits for new ones if necessary.
//!
//! The broker responds at once if there is enough data, if it has an error or a hint to report, or if the consumer does
//! not want to wait. Otherwise the request is parked, and wakes whenever the high watermark of one of its partitions
//! moves. It then reads again, except for partitions that were empty and have not moved. A download from tiered storage
//! wakes it too, and never delays the other partitions.
//!
//! This file has the session and the waits. [`read_pass`] reads all partitions within the response's limits,
//! [`read_partition`] reads one, and [`response`] builds the response. Followers replicate with the same request: see
//! [`replica`].

mod read_partition;
mod read_pass;
mod replica;
mod response;

use super::opening::OPEN_WAIT_MAX_MS;
use crate::call::{Call, HandlerResult};
use crate::clients::fetch_session::{
    FetchKey, NO_SESSION, PartitionFetch, SessionPlan, SessionRequest,
};
use crate::node::Node;
use crate::outbox::Wake;
use crate::parked::{Parked, Progress};
use crate::partition::{Isolation, Partition};
use crate::waiting::wait_for;
use headwater_protocol::messages::fetch::{FetchRequest, FetchResponse};
use headwater_protocol::wire::Str;
use headwater_types::{LeaderEpoch, Offset, Ticket};
use read_partition::PartitionResult;
use read_pass::{ColdData, Limits, ReadPass};
use std::collections::BTreeSet;
use std::sync::Arc;

/// First version that names topics by id alone.
const BY_ID_FROM: i16 = 13;
/// The cap on a fetch's wait time, in ms. Kafka has none; a day keeps a mistaken request from staying parked forever.
const WAIT_MAX_MS: i64 = 86_400_000;
/// How many times a fetch may wait for background disk tasks: once for logs to open, and once for cold data (not read
/// since its log was opened).
const DISK_WAITS_MAX: u8 = 2;
/// The isolation level of consumers that read only committed transactions.
const READ_COMMITTED: i8 = 1;

pub(super) fn handle(call: &mut Call<'_>, request: FetchRequest) -> HandlerResult<FetchResponse> {
    if request.replica_id >= 0 || request.replica_state.replica_id >= 0 {
        return replica::handle(call, &request);
    }
    let quota_bytes = call.fetch_quota();
    let session = SessionRequest {
        principal: &call.context.principal,
        id: request.session_id,
        // Open no fetch session for a throttled fetch, because it gets an empty response. Epoch -1 means a sessionless
        // fetch.
        epoch: if quota_bytes.is_none() && request.session_epoch == 0 {
            -1
        } else {
            request.session_epoch
        },
        by_id: call.api_version >= BY_ID_FROM,
    };
    let forgotten: Vec<_> = request
        .forgotten_topics_data
        .iter()
        .flat_map(|topic| {
            topic.partitions.iter().map(|&partition| FetchKey {
                topic_id: topic.topic_id,
                topic_name: owned(&topic.topic),
                partition,
            })
        })
        .collect();
    let now_ms = call.now.monotonic_ms;
    let mut named = requested_partitions(&request);
    if named.len() > call.view.image.partition_count() {
        remove_duplicates(&mut named);
    }
    let plan = call.node.clients.fetch_sessions.begin(session, named, &forgotten, now_ms);
    let plan = match plan {
        Ok(plan) => plan,
        Err(error) => {
            return HandlerResult::Now(FetchResponse {
                error_code: error.code(),
                session_id: NO_SESSION,
                ..FetchResponse::default()
            });
        }
    };
    let Some(quota_bytes) = quota_bytes else {
        return HandlerResult::Now(FetchResponse {
            session_id: session_id(&plan),
            ..FetchResponse::default()
        });
    };
    let limits = Limits {
        bytes_min: usize::try_from(request.min_bytes).unwrap_or(0),
        bytes_max: usize::try_from(request.max_bytes)
            .unwrap_or(0)
            .min(quota_bytes)
            .min(usize::try_from(call.view.settings.fetch_max_bytes).unwrap_or(0)),
        isolation: if request.isolation_level == READ_COMMITTED {
            Isolation::ReadCommitted
        } else {
            Isolation::ReadUncommitted
        },
    };
    let selects = call.view.settings.selects_replica_by_rack && !request.rack_id.is_empty();
    let rack = selects.then(|| owned(&request.rack_id));
    let fetch = ConsumerFetch { plan, limits, rack, registered: Vec::new(), empty: Vec::new() };
    let wait_ms = i64::from(request.max_wait_ms).clamp(0, WAIT_MAX_MS);
    when_readable(call, fetch, wait_ms, DISK_WAITS_MAX)
}

fn session_id(plan: &SessionPlan) -> i32 {
    match *plan {
        SessionPlan::Full { .. } => NO_SESSION,
        SessionPlan::Created { id, .. } | SessionPlan::Incremental { id, .. } => id,
    }
}

/// Continues the fetch once background tasks have opened its logs and loaded any cold data, meaning data not read since
/// its log was opened. Waits for such tasks at most `disk_waits` times.
fn when_readable(
    call: &mut Call<'_>,
    fetch: ConsumerFetch,
    wait_ms: i64,
    disk_waits: u8,
) -> HandlerResult<FetchResponse> {
    let pass = fetch.read(call, if disk_waits > 0 { ColdData::Skip } else { ColdData::Read });
    if pass.needs_disk.is_empty() || disk_waits == 0 {
        return respond_or_wait(call, fetch, pass, wait_ms);
    }
    let deadline_ms = call.now.deadline_after(OPEN_WAIT_MAX_MS);
    wait_for(call, pass.needs_disk, OPEN_WAIT_MAX_MS, move |call| {
        let left = if call.now.monotonic_ms < deadline_ms { disk_waits - 1 } else { 0 };
        when_readable(call, fetch, wait_ms, left)
    })
}

fn respond_or_wait(
    call: &mut Call<'_>,
    mut fetch: ConsumerFetch,
    pass: ReadPass,
    wait_ms: i64,
) -> HandlerResult<FetchResponse> {
    let wait_ms = match pass.is_all_remote() {
        true => wait_ms.max(call.view.settings.remote_fetch_max_wait_ms),
        false => wait_ms,
    };
    if wait_ms == 0 || pass.is_satisfied(&fetch.limits) {
        return HandlerResult::Now(fetch.respond(call, pass));
    }
    let Some(ticket) = call.ticket() else { return HandlerResult::Now(fetch.respond(call, pass)) };
    fetch.registered = pass.results.into_iter().map(|one| one.partition).collect();
    fetch
        .registered
        .iter()
        .flatten()
        .for_each(|partition| partition.wait_for_high_watermark(ticket));
    // Read again after registering, so that records committed since the first read are not missed.
    let pass = fetch.read(call, ColdData::Read);
    let pass = fetch.await_downloads(call, pass, ticket);
    if pass.is_satisfied(&fetch.limits) {
        let response = fetch.respond(call, pass);
        fetch.unregister(call.node, ticket);
        return HandlerResult::Now(response);
    }
    fetch.empty = pass.into_empty();
    HandlerResult::Later {
        parked: Box::new(fetch),
        deadline_ms: Some(call.now.deadline_after(wait_ms)),
    }
}

/// Copies a name out of the request. A slice would keep the whole receive buffer alive for as long as the fetch waits
/// or its session lives.
fn owned(name: &str) -> Str {
    if name.is_empty() { Str::new() } else { Str::from(name) }
}

fn requested_partitions(request: &FetchRequest) -> Vec<PartitionFetch> {
    let count = request.topics.iter().map(|topic| topic.partitions.len()).sum();
    let mut requested = Vec::with_capacity(count);
    for topic in &request.topics {
        let name = owned(&topic.topic);
        requested.extend(topic.partitions.iter().map(|partition| PartitionFetch {
            key: FetchKey {
                topic_id: topic.topic_id,
                topic_name: name.clone(),
                partition: partition.partition,
            },
            offset: Offset(partition.fetch_offset),
            bytes_max: partition.partition_max_bytes,
            current_leader_epoch: LeaderEpoch(partition.current_leader_epoch),
            last_fetched_epoch: LeaderEpoch(partition.last_fetched_epoch),
        }));
    }
    requested
}

/// Keeps only the last entry of each partition, as Kafka does. It is called only if the request is known to contain
/// duplicate or unknown partitions.
fn remove_duplicates(requested: &mut Vec<PartitionFetch>) {
    let mut seen = BTreeSet::new();
    requested.reverse();
    requested.retain(|one| seen.insert(one.key.clone()));
    requested.reverse();
}

/// A consumer's fetch, from its first read until its response.
struct ConsumerFetch {
    plan: SessionPlan,
    limits: Limits,
    /// The consumer's rack, if this broker selects preferred read replicas by rack.
    rack: Option<Str>,
    /// For each requested partition in `plan`, the `Partition` on which this fetch is registered as a waiter.
    registered: Vec<Option<Arc<Partition>>>,
    /// For each requested partition in `plan`, the result of its last read if that returned no records.
    empty: Vec<Option<PartitionResult>>,
}

impl ConsumerFetch {
    fn requested(&self) -> &[PartitionFetch] {
        match &self.plan {
            SessionPlan::Full { requested }
            | SessionPlan::Created { requested, .. }
            | SessionPlan::Incremental { requested, .. } => requested,
        }
    }

    /// Before the fetch is parked, registers it for the tiered storage downloads that it needs. Reads again if a
    /// download has finished since `pass` was read.
    fn await_downloads(&self, call: &mut Call<'_>, pass: ReadPass, ticket: Ticket) -> ReadPass {
        if !self.register_downloads(call, &pass, ticket) {
            return pass;
        }
        let pass = self.read(call, ColdData::Read);
        self.register_downloads(call, &pass, ticket);
        pass
    }

    /// Registers the fetch to be woken by the tiered storage downloads that it needs. Returns whether a download has
    /// already finished since `pass` was read.
    fn register_downloads(&self, call: &mut Call<'_>, pass: &ReadPass, ticket: Ticket) -> bool {
        let mut has_ended = false;
        if !pass.is_satisfied(&self.limits) {
            for (requested, one) in self.requested().iter().zip(&pass.results) {
                if let Some(partition) = one.partition.as_ref().filter(|_| one.is_remote) {
                    has_ended |=
                        !partition.wait_for_remote(requested.offset, ticket, call.now, call.out);
                }
            }
        }
        has_ended
    }
}

impl Parked for ConsumerFetch {
    type Response = FetchResponse;

    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> Progress<FetchResponse> {
        let (is_over, last) = (matches!(wake, Wake::Deadline), std::mem::take(&mut self.empty));
        let ticket = call.ticket().filter(|_| !is_over);
        // Register on each partition before reading it, so that this request wakes again if the high watermark moves
        // after the read.
        let empty = self.registered.iter().zip(last).map(|(partition, last)| {
            let has_moved = partition.as_ref()?.wait_for_next_high_watermark(ticket?);
            last.filter(|_| !has_moved)
        });
        let mut pass = self.read_with_cache(call, ColdData::Read, empty);
        if let Some(ticket) = ticket {
            pass = self.await_downloads(call, pass, ticket);
        }
        if is_over || pass.is_satisfied(&self.limits) {
            Progress::Done(self.respond(call, pass))
        } else {
            self.empty = pass.into_empty();
            Progress::Pending
        }
    }

    fn unregister(&mut self, _node: &Node, ticket: Ticket) {
        for partition in self.registered.drain(..).flatten() {
            partition.stop_waiting(ticket);
        }
    }
}
