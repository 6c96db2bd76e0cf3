//! Fetch: returns records from many partitions, and waits for new ones if necessary.
//!
//! The broker responds at once if there is enough data, if it has an error or a hint to report, or if the consumer does
//! not want to wait. Otherwise the request is parked, and wakes whenever the high watermark of one of its partitions
//! moves. A download from tiered storage wakes it too, and never delays the other partitions.
//!
//! This file has the waits. [`in_session`], [`repeated`] and [`sessionless`] choose the partitions to read,
//! [`read_pass`] reads them within the response's limits, and [`response`] builds the response. Followers replicate
//! with the same request: see [`replica`].

mod in_session;
mod read_partition;
mod read_pass;
mod repeated;
mod replica;
mod response;
mod sessionless;

use super::opening::OPEN_WAIT_MAX_MS;
use crate::call::{Call, HandlerResult};
use crate::clients::fetch_session::{
    FetchKey, NO_SESSION, PartitionFetch, SessionFetch, SessionPlan, SessionRequest,
};
use crate::node::Node;
use crate::outbox::Wake;
use crate::parked::{Parked, Progress};
use crate::partition::{ColdData, Isolation, Partition};
use crate::waiting::wait_for;
use headwater_protocol::messages::fetch::{FetchRequest, FetchResponse};
use headwater_protocol::wire::Str;
use headwater_types::{LeaderEpoch, Offset, Ticket};
use read_pass::{ReadOptions, ReadPass};
use repeated::Repeated;
use sessionless::Sessionless;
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
    if let SessionPlan::InSession(SessionFetch { superseded: Some(ticket), .. }) = plan {
        call.out.wake(ticket);
    }
    let Some(quota_bytes) = quota_bytes else {
        return HandlerResult::Now(FetchResponse {
            session_id: plan.session_id(),
            ..FetchResponse::default()
        });
    };
    let selects = call.view.settings.selects_replica_by_rack && !request.rack_id.is_empty();
    // A memory limit lowers `fetch.max.bytes`, and whole batches rarely fill a response exactly.
    let bytes_min = match call.view.settings.connection_memory_bytes {
        Some(_) => request.min_bytes.min(call.view.settings.fetch_max_bytes / 2),
        None => request.min_bytes,
    };
    let options = ReadOptions {
        bytes_min: usize::try_from(bytes_min).unwrap_or(0),
        bytes_max: usize::try_from(request.max_bytes)
            .unwrap_or(0)
            .min(quota_bytes)
            .min(usize::try_from(call.view.settings.fetch_max_bytes).unwrap_or(0)),
        isolation: if request.isolation_level == READ_COMMITTED {
            Isolation::ReadCommitted
        } else {
            Isolation::ReadUncommitted
        },
        rack: selects.then(|| owned(&request.rack_id)),
    };
    let wait_ms = i64::from(request.max_wait_ms).clamp(0, WAIT_MAX_MS);
    match plan {
        SessionPlan::Full { requested } => match Repeated::begin(call, requested) {
            Ok(scope) => {
                when_readable(call, ConsumerFetch::new(scope, options), wait_ms, DISK_WAITS_MAX)
            }
            Err(requested) => {
                let fetch = ConsumerFetch::new(Sessionless::new(requested), options);
                when_readable(call, fetch, wait_ms, DISK_WAITS_MAX)
            }
        },
        SessionPlan::InSession(scope) => {
            when_readable(call, ConsumerFetch::new(scope, options), wait_ms, DISK_WAITS_MAX)
        }
    }
}

/// Continues the fetch once background tasks have opened its logs and loaded any cold data, meaning data not read since
/// its log was opened. Waits for such tasks at most `disk_waits` times.
fn when_readable(
    call: &mut Call<'_>,
    mut fetch: ConsumerFetch<impl Scope>,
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
    mut fetch: ConsumerFetch<impl Scope>,
    pass: ReadPass,
    wait_ms: i64,
) -> HandlerResult<FetchResponse> {
    let wait_ms = match pass.is_all_remote() {
        true => wait_ms.max(call.view.settings.remote_fetch_max_wait_ms),
        false => wait_ms,
    };
    if wait_ms == 0 || pass.is_satisfied(&fetch.options) {
        return HandlerResult::Now(fetch.respond(call, pass));
    }
    let Some(ticket) = call.ticket() else { return HandlerResult::Now(fetch.respond(call, pass)) };
    if let Some(response) = fetch.respond_or_park(call, pass, ticket) {
        fetch.unregister(call.node, ticket);
        return HandlerResult::Now(response);
    }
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

/// The partitions of a fetch: those of its session, or those in its request.
trait Scope: Send + 'static {
    fn read(&mut self, call: &Call<'_>, options: &ReadOptions, cold: ColdData) -> ReadPass;

    /// Registers `ticket` to be woken by a change. Returns false if there has been one since `pass` was read.
    fn park(&mut self, pass: ReadPass, ticket: Ticket) -> bool;

    /// Prepares the read after a wake. `ticket` is `None` if the wait is over.
    fn resume(&mut self, _ticket: Option<Ticket>) {}

    /// Builds the response from the last pass, which must not have skipped cold data.
    fn respond(&self, call: &mut Call<'_>, options: &ReadOptions, pass: ReadPass) -> FetchResponse;

    /// Removes `ticket` from the partitions with which it is registered.
    fn unregister(&mut self, _ticket: Ticket) {}
}

/// A consumer's fetch, from its first read until its response.
struct ConsumerFetch<S> {
    scope: S,
    options: ReadOptions,
    /// The partitions with which the fetch has registered for a download from tiered storage.
    downloading: Vec<Arc<Partition>>,
}

impl<S: Scope> ConsumerFetch<S> {
    fn new(scope: S, options: ReadOptions) -> Self {
        Self { scope, options, downloading: Vec::new() }
    }

    fn read(&mut self, call: &Call<'_>, cold: ColdData) -> ReadPass {
        self.scope.read(call, &self.options, cold)
    }

    fn respond(&self, call: &mut Call<'_>, pass: ReadPass) -> FetchResponse {
        self.scope.respond(call, &self.options, pass)
    }

    /// Returns the response if the fetch has enough. Otherwise registers `ticket` to be woken.
    fn respond_or_park(
        &mut self,
        call: &mut Call<'_>,
        mut pass: ReadPass,
        ticket: Ticket,
    ) -> Option<FetchResponse> {
        if self.register_downloads(call, &pass, ticket) {
            pass = self.read(call, ColdData::Read);
            self.register_downloads(call, &pass, ticket);
        }
        if pass.is_satisfied(&self.options) {
            return Some(self.respond(call, pass));
        }
        if !self.scope.park(pass, ticket) {
            call.out.wake(ticket);
        }
        None
    }

    /// Registers the fetch to be woken by the tiered storage downloads that it needs. Returns whether a download has
    /// already finished since `pass` was read.
    fn register_downloads(&mut self, call: &mut Call<'_>, pass: &ReadPass, ticket: Ticket) -> bool {
        if pass.remote.is_empty() || pass.is_satisfied(&self.options) {
            return false;
        }
        let mut has_ended = false;
        for (partition, offset) in &pass.remote {
            has_ended |= !partition.wait_for_remote(*offset, ticket, call.now, call.out);
            self.downloading.push(Arc::clone(partition));
        }
        self.downloading.sort_by_key(|partition| partition.id());
        self.downloading.dedup_by(|one, other| Arc::ptr_eq(one, other));
        has_ended
    }
}

impl<S: Scope> Parked for ConsumerFetch<S> {
    type Response = FetchResponse;

    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> Progress<FetchResponse> {
        let ticket = call.ticket().filter(|_| !matches!(wake, Wake::Deadline));
        self.scope.resume(ticket);
        let pass = self.read(call, ColdData::Read);
        let Some(ticket) = ticket else { return Progress::Done(self.respond(call, pass)) };
        self.respond_or_park(call, pass, ticket).map_or(Progress::Pending, Progress::Done)
    }

    fn unregister(&mut self, _node: &Node, ticket: Ticket) {
        self.scope.unregister(ticket);
        self.downloading.drain(..).for_each(|partition| partition.stop_waiting(ticket));
    }
}
