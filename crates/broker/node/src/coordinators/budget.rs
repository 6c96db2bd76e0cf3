//! Limits the memory of one kind of coordinator on a broker.
//!
//! Each request that may add state first adds its estimate to a counter. Nothing subtracts from that counter. When it
//! comes close to the budget, the state machines are measured, and the result replaces it.
//!
//! The last quarter of the budget is a reserve, of which one principal may take a quarter. So a tenant that has filled
//! the rest does not lock out the others. Loading is never refused, so a broker starts with more than its budget too.
//!
//! Existing groups and transactional ids must survive restarts and rebalances, in which they grow for a while. So they
//! get a larger part of the reserve, and an overdraft beyond the budget.

use super::{Coordinator, CoordinatorKind, HostedMachine};
use crate::events::NodeEvent;
use crate::node::Node;
use headwater_coordinator::Shard;
use headwater_group::{Api, Groups, Response};
use headwater_metadata::config::BrokerConfig;
use headwater_settings::Budget;
use headwater_share::ShareStates;
use headwater_transaction::Transactions;
use headwater_types::Now;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

const RESERVE_DIVISOR: usize = 4;
/// One principal may take this fraction of the budget from the reserve.
const PRINCIPAL_DIVISOR: usize = 16;
/// A principal's existing groups or ids may take this many such parts. That leaves one part for another principal.
const EXISTING_PARTS: usize = 3;
/// Existing groups or ids may exceed the budget by this fraction of it.
const OVERDRAFT_DIVISOR: usize = 4;
/// After a rejection, similar requests cause no measurement for this time, in ms.
const MEASUREMENT_PAUSE_MS: u64 = 100;
/// A measurement is repeated after this time, in ms, because state also expires.
const MEASUREMENT_AGE_MAX_MS: u64 = 1_000;
/// The responses that wait for one partition's commit may take this fraction of the budget, and one more response.
const DEFERRED_DIVISOR: usize = 64;
/// The memory of a partition or a listed group in a response, without its texts.
const RESPONSE_ITEM_BYTES: usize = 100;
/// The most memory that one byte of a group's record takes. A partition has four bytes in an assignment.
const GROUP_RECORD_FACTOR: usize = 32;
/// The keys of the two record types for offsets begin with these bytes.
const OFFSET_KEYS: [[u8; 2]; 2] = [[0, 0], [0, 1]];

/// The group id or transactional id of a request that may add state, and the estimated bytes.
type Growth<'r> = Option<(&'r str, usize)>;

/// A state machine that can estimate its memory.
pub(crate) trait Measured: headwater_coordinator::Machine {
    /// The event for the budget's first rejection, if the response has no field for a message.
    const FIRST_REJECTION: Option<NodeEvent> = None;

    fn coordinator(node: &Node) -> &Coordinator<Self>
    where
        Self: CoordinatorKind;

    fn budget_bytes(settings: &BrokerConfig) -> Option<usize>;

    fn all_bytes(&self) -> usize;

    fn bytes_of(&self, key: &str) -> usize;

    fn growth_by<'r>(&self, request: &'r Self::Request, in_transaction: bool) -> Growth<'r>;

    /// Whether the response to a request copies state.
    fn copies_state(_: &Self::Request) -> bool {
        false
    }

    /// The memory of such a response.
    fn copied_bytes(&self, _: &Self::Response) -> usize {
        0
    }

    /// The memory of a record whose transaction is open.
    fn pending_bytes(_: &Self::Record) -> usize {
        0
    }

    /// The memory that a written record may take beyond the growth of its request.
    fn written_bytes(_: &headwater_coordinator::LogRecord) -> usize {
        0
    }
}

#[derive(Default)]
pub(super) struct MemoryBudget {
    /// The last measurement, plus all that may have been added since.
    estimate: AtomicUsize,
    /// The lowest measurement since the last loading. If it exceeds the budget, the overdraft begins there.
    loaded: AtomicUsize,
    rejections: AtomicU64,
    /// This lock is taken before those of the state machines.
    reserve: Mutex<Reserve>,
}

#[derive(Default)]
struct Reserve {
    measured_bytes: usize,
    measured_ms: Option<u64>,
    by_principal: BTreeMap<Box<str>, Taken>,
    /// When a request was rejected right after a measurement, by its principal and by whether its key exists.
    rejected_ms: BTreeMap<(Box<str>, bool), u64>,
}

/// One principal's use of the reserve.
#[derive(Default)]
struct Taken {
    bytes: usize,
    /// The size of each key before the principal made it grow, by partition and key.
    sizes_before: BTreeMap<(i32, Box<str>), usize>,
}

impl MemoryBudget {
    pub(super) fn add_loaded(&self, bytes: usize) {
        self.loaded.store(self.estimate.fetch_add(bytes, Relaxed) + bytes, Relaxed);
    }

    pub(super) fn add(&self, bytes: usize) {
        if bytes > 0 {
            self.estimate.fetch_add(bytes, Relaxed);
        }
    }
}

/// The state of one memory budget, for metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BudgetUsage {
    /// The budget's name.
    pub name: &'static str,
    /// Its size.
    pub budget_bytes: usize,
    /// The estimated memory in use.
    pub used_bytes: usize,
    /// The number of rejected requests since the broker started.
    pub rejections: u64,
}

impl Node {
    /// Measures the coordinators that have a memory budget.
    pub fn coordinator_memory(&self, now: Now) -> Vec<BudgetUsage> {
        let settings = &self.view().settings;
        let all = [
            self.groups.coordinator.usage("groups", settings, now),
            self.transactions.coordinator.usage("transactions", settings, now),
            self.shares.coordinator.usage("share_states", settings, now),
        ];
        all.into_iter().flatten().collect()
    }
}

impl<K: CoordinatorKind> Coordinator<K> {
    /// Whether a request fits the budget. The caller must not hold the lock of a state machine.
    ///
    /// The requests for share states have no principal, so each group counts as one.
    pub(super) fn admit(
        &self,
        hosted: &HostedMachine<K>,
        principal: Option<&str>,
        (request, in_transaction): (&K::Request, bool),
        limit: usize,
        now: Now,
    ) -> bool {
        let mut growth = None;
        hosted.with_machine(|machine| growth = machine.growth_by(request, in_transaction));
        let Some((key, bytes)) = growth else { return true };
        let (budget, share) = (&self.budget, limit / PRINCIPAL_DIVISOR);
        let needs_reserve = || budget.estimate.load(Relaxed) + bytes > unreserved(limit);
        if needs_reserve() {
            let mut reserve = budget.reserve.lock();
            // A share group's states are spread over all partitions.
            let exists = hosted.bytes_of(key) > 0
                || principal.is_none() && self.all().iter().any(|one| one.bytes_of(key) > 0);
            let principal = principal.unwrap_or(key);
            let fits = |reserve: &Reserve| {
                let (own_max, all_max) = if exists {
                    let start = limit.max(budget.loaded.load(Relaxed));
                    (share * EXISTING_PARTS, start.saturating_add(limit / OVERDRAFT_DIVISOR))
                } else {
                    (share, limit)
                };
                let taken = reserve.by_principal.get(principal).map_or(0, |taken| taken.bytes);
                taken + bytes <= own_max && budget.estimate.load(Relaxed) + bytes <= all_max
            };
            let unmeasured = budget.estimate.load(Relaxed).saturating_sub(reserve.measured_bytes);
            let age_ms = |at_ms: u64| now.monotonic_ms.saturating_sub(at_ms);
            let sender = (Box::from(principal), exists);
            let rejected_ms = reserve.rejected_ms.get(&sender);
            let is_paused = rejected_ms.is_some_and(|at_ms| age_ms(*at_ms) < MEASUREMENT_PAUSE_MS);
            // An estimate alone never causes a sender's first rejection.
            let must_measure = reserve
                .measured_ms
                .is_none_or(|at_ms| age_ms(at_ms) >= MEASUREMENT_AGE_MAX_MS)
                || if fits(&reserve) { unmeasured > share } else { unmeasured > 0 && !is_paused };
            if must_measure {
                self.measure(&mut reserve, limit, now);
            }
            if needs_reserve() {
                if !fits(&reserve) {
                    if must_measure {
                        reserve
                            .rejected_ms
                            .retain(|_, at_ms| age_ms(*at_ms) < MEASUREMENT_PAUSE_MS);
                        reserve.rejected_ms.insert(sender, now.monotonic_ms);
                    }
                    if budget.rejections.fetch_add(1, Relaxed) == 0
                        && let Some(event) = K::FIRST_REJECTION
                    {
                        hosted.events.record(event);
                    }
                    return false;
                }
                let taken = reserve.by_principal.entry(principal.into()).or_default();
                taken.bytes += bytes;
                let size = || hosted.bytes_of(key);
                taken.sizes_before.entry((hosted.index(), key.into())).or_insert_with(size);
            }
        }
        budget.add(bytes);
        true
    }

    fn measure(&self, reserve: &mut Reserve, limit: usize, now: Now) {
        let replaced = self.budget.estimate.load(Relaxed);
        let bytes = self.all().iter().map(|hosted| hosted.memory_bytes()).sum();
        // Other threads may have added to the estimate meanwhile.
        self.budget.estimate.fetch_add(bytes, Relaxed);
        self.budget.estimate.fetch_sub(replaced, Relaxed);
        self.budget.loaded.fetch_min(bytes, Relaxed);
        (reserve.measured_bytes, reserve.measured_ms) = (bytes, Some(now.monotonic_ms));
        reserve.by_principal.retain(|_, Taken { bytes: taken, sizes_before }| {
            *taken = 0;
            sizes_before.retain(|(partition, key), before| {
                let size = self.hosted(*partition).map_or(0, |hosted| hosted.bytes_of(key));
                *taken += size.saturating_sub(*before);
                size > 0
            });
            bytes > unreserved(limit) && !sizes_before.is_empty()
        });
    }

    fn usage(&self, name: &'static str, settings: &BrokerConfig, now: Now) -> Option<BudgetUsage> {
        let budget_bytes = K::budget_bytes(settings)?;
        let mut reserve = self.budget.reserve.lock();
        self.measure(&mut reserve, budget_bytes, now);
        let rejections = self.budget.rejections.load(Relaxed);
        Some(BudgetUsage { name, budget_bytes, used_bytes: reserve.measured_bytes, rejections })
    }
}

/// Whether a client must repeat a request later, because earlier copies of the state still wait for a commit. They
/// outlive their connections.
pub(super) fn must_postpone<K: Measured>(
    shard: &Shard<K>,
    request: &K::Request,
    limit: usize,
) -> bool {
    let waiting = shard.deferred_responses().map(|response| shard.machine().copied_bytes(response));
    K::copies_state(request) && waiting.sum::<usize>() > limit / DEFERRED_DIVISOR
}

fn unreserved(limit: usize) -> usize {
    limit - limit / RESERVE_DIVISOR
}

impl Measured for Groups {
    fn coordinator(node: &Node) -> &Coordinator<Self> {
        &node.groups.coordinator
    }

    fn budget_bytes(settings: &BrokerConfig) -> Option<usize> {
        settings.group_memory_bytes
    }

    fn all_bytes(&self) -> usize {
        self.memory_bytes()
    }

    fn bytes_of(&self, key: &str) -> usize {
        self.group_bytes(key)
    }

    fn growth_by<'r>(&self, request: &'r Self::Request, in_transaction: bool) -> Growth<'r> {
        self.growth(request, in_transaction)
    }

    fn copies_state(request: &Self::Request) -> bool {
        matches!(
            request.api,
            Api::OffsetFetch(_)
                | Api::ListGroups(_)
                | Api::DescribeGroups(_)
                | Api::ConsumerGroupDescribe(_)
                | Api::StreamsGroupDescribe(_)
                | Api::ShareGroupDescribe(_)
        )
    }

    fn copied_bytes(&self, response: &Response) -> usize {
        let group = |id: &str| RESPONSE_ITEM_BYTES + id.len() + self.group_bytes(id);
        match response {
            Response::OffsetFetch(it) => {
                let topics = it.groups.iter().flat_map(|group| &group.topics);
                let metadata = topics.flat_map(|topic| &topic.partitions).map(|one| &one.metadata);
                metadata.map(|text| RESPONSE_ITEM_BYTES + text.as_deref().map_or(0, str::len)).sum()
            }
            Response::ListGroups(it) => {
                it.groups.iter().map(|one| RESPONSE_ITEM_BYTES + one.group_id.len()).sum()
            }
            Response::DescribeGroups(it) => it.groups.iter().map(|one| group(&one.group_id)).sum(),
            Response::ConsumerGroupDescribe(it) => {
                it.groups.iter().map(|one| group(&one.group_id)).sum()
            }
            Response::StreamsGroupDescribe(it) => {
                it.groups.iter().map(|one| group(&one.group_id)).sum()
            }
            Response::ShareGroupDescribe(groups) => {
                groups.iter().map(|one| group(&one.group_id)).sum()
            }
            _ => 0,
        }
    }

    fn pending_bytes(record: &Self::Record) -> usize {
        record.pending_bytes()
    }

    /// A short request can cause a large assignment.
    fn written_bytes(record: &headwater_coordinator::LogRecord) -> usize {
        let is_offset = OFFSET_KEYS.iter().any(|start| record.key.starts_with(start));
        let value = record.value.as_ref().filter(|_| !is_offset);
        value.map_or(0, |value| value.len() * GROUP_RECORD_FACTOR)
    }
}

impl Measured for Transactions {
    const FIRST_REJECTION: Option<NodeEvent> = Some(NodeEvent::TransactionBudgetFull);

    fn coordinator(node: &Node) -> &Coordinator<Self> {
        &node.transactions.coordinator
    }

    fn budget_bytes(settings: &BrokerConfig) -> Option<usize> {
        settings.transaction_memory_bytes
    }

    fn all_bytes(&self) -> usize {
        self.memory_bytes()
    }

    fn bytes_of(&self, key: &str) -> usize {
        self.id_bytes(key)
    }

    fn growth_by<'r>(&self, request: &'r Self::Request, _: bool) -> Growth<'r> {
        self.growth(request)
    }
}

impl Measured for ShareStates {
    fn coordinator(node: &Node) -> &Coordinator<Self> {
        &node.shares.coordinator
    }

    fn budget_bytes(settings: &BrokerConfig) -> Option<usize> {
        settings.memory.bytes(Budget::ShareStates)
    }

    fn all_bytes(&self) -> usize {
        self.memory_bytes()
    }

    fn bytes_of(&self, key: &str) -> usize {
        self.group_bytes(key)
    }

    fn growth_by<'r>(&self, request: &'r Self::Request, _: bool) -> Growth<'r> {
        self.growth(request)
    }
}
