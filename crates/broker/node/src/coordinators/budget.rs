//! Counts the memory of one kind of coordinator on a broker.
//!
//! Each request that may add state first adds its estimate to the kind's account. When the account has no room, and
//! at each tick, the state machines are measured, and the result replaces the estimates.
//!
//! Where the pool's room ends, a reserve begins, of which one principal may take a quarter. So a tenant that has filled
//! the rest does not lock out the others. If a setting fixes the budget, its last quarter is the reserve. Loading is
//! never refused, so a broker starts with more than its budget too.
//!
//! Existing groups and transactional ids must survive restarts and rebalances, in which they grow for a while. So they
//! get a larger part of the reserve, and an overdraft beyond it.

use super::{Coordinator, CoordinatorKind, HostedMachine};
use crate::memory::Families;
use crate::node::Node;
use headwater_coordinator::Shard;
use headwater_group::{Api, Groups, Response};
use headwater_metadata::config::BrokerConfig;
use headwater_settings::{Account, Budget, Charge, Holders, Pool};
use headwater_share::ShareStates;
use headwater_transaction::Transactions;
use headwater_types::{ErrorCode, Now};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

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
/// A tick measures at least this often, in ms, and at once after growth.
const TICK_MEASUREMENT_MS: u64 = 5_000;
/// Without a limit, it measures this often.
const UNLIMITED_MEASUREMENT_MS: u64 = 60_000;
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
    const BUDGET: Budget;
    /// The setting that fixes the budget.
    const SETTING: &'static str = "";
    /// The error when the pool has no room. Clients retry it.
    const SHORTAGE_ERROR: ErrorCode = ErrorCode::CoordinatorLoadInProgress;

    fn coordinator(node: &Node) -> &Coordinator<Self>
    where
        Self: CoordinatorKind;

    /// The value of [`Self::SETTING`].
    fn max_bytes(_: &BrokerConfig) -> Option<usize> {
        None
    }

    fn sizes(&self) -> impl Iterator<Item = (&str, usize)>;

    fn bytes_of(&self, key: &str) -> usize;

    fn growth_by<'r>(&self, request: &'r Self::Request, in_transaction: bool) -> Growth<'r>;

    /// Removes the parts of a request that need memory and that the coordinator can do without. Returns whether there
    /// were any.
    fn drop_hints(_: &mut Self::Request) -> bool {
        false
    }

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

pub(super) struct MemoryBudget {
    account: Account,
    /// The last measurement, plus all that may have been added since.
    estimate: Mutex<Charge>,
    /// The lowest measurement since the last loading. If it exceeds the budget, the overdraft begins there.
    loaded: AtomicUsize,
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
    pub(super) fn new(pool: &Pool, budget: Budget) -> Self {
        let account = pool.account(budget);
        let (estimate, loaded, reserve) = (account.charge(0).into(), 0.into(), Mutex::default());
        Self { account, estimate, loaded, reserve }
    }

    pub(super) fn add_loaded(&self, bytes: usize) {
        self.add(bytes);
        self.loaded.store(self.account.used(), Relaxed);
    }

    pub(super) fn add(&self, bytes: usize) {
        if bytes > 0 {
            self.replace(0, bytes);
        }
    }

    fn replace(&self, old: usize, new: usize) {
        let estimate = &mut *self.estimate.lock();
        estimate.resize(estimate.bytes().saturating_sub(old).saturating_add(new));
    }

    /// Whether growth by `bytes` must come from the reserve.
    fn needs_reserve(&self, bytes: usize) -> bool {
        match self.account.max() {
            Some(max) => self.account.used() + bytes > max - max / RESERVE_DIVISOR,
            None => !self.account.has_room(bytes),
        }
    }

    /// The estimate at which the reserve ends for new keys, or for existing ones.
    fn reserve_end(&self, reserve: &Reserve, size: usize, exists: bool) -> usize {
        let end = match self.account.max() {
            Some(max) if exists => max.max(self.loaded.load(Relaxed)),
            Some(max) => max,
            None => {
                let taken = reserve.by_principal.values().map(|taken| taken.bytes).sum();
                self.account.used().saturating_sub(taken) + size / RESERVE_DIVISOR
            }
        };
        if exists { end.saturating_add(size / OVERDRAFT_DIVISOR) } else { end }
    }
}

impl<K: CoordinatorKind> Coordinator<K> {
    /// The size from which the reserve derives: the fixed budget, or else the share of the memory limit. It is `None`
    /// if nothing is refused.
    pub(super) fn budget_size(&self, settings: &BrokerConfig) -> Option<usize> {
        let max = K::max_bytes(settings);
        if max != self.budget.account.max() {
            self.budget.account.set_max(max, K::SETTING);
        }
        max.or_else(|| settings.memory.bytes(K::BUDGET)).filter(|size| *size != usize::MAX)
    }

    /// The error for a request that does not fit. A fixed budget is the operator's policy, and no passing shortage.
    pub(super) fn refusal(&self) -> ErrorCode {
        match self.budget.account.max() {
            Some(_) => ErrorCode::PolicyViolation,
            None => K::SHORTAGE_ERROR,
        }
    }

    /// The memory of the state machines: the last tick's measurement, plus what may have been added since.
    pub fn account(&self) -> &Account {
        &self.budget.account
    }

    /// Replaces estimates and old measurements, which would keep other budgets from borrowing.
    pub fn tick_memory(&self, settings: &BrokerConfig, now: Now) {
        let size = self.budget_size(settings);
        let reserve = &mut *self.budget.reserve.lock();
        let age_ms = reserve.measured_ms.map(|at_ms| now.monotonic_ms.saturating_sub(at_ms));
        let has_grown = reserve.measured_bytes != self.budget.account.used();
        let is_due = match (size, age_ms) {
            (_, None) => true,
            (Some(_), Some(age_ms)) => has_grown || age_ms >= TICK_MEASUREMENT_MS,
            (None, Some(age_ms)) => age_ms >= UNLIMITED_MEASUREMENT_MS,
        };
        if is_due {
            self.measure(reserve, size.unwrap_or(0), now);
        }
    }

    /// The result of the last measurement, without the estimates since.
    pub fn measured_bytes(&self) -> usize {
        self.budget.reserve.lock().measured_bytes
    }

    /// Measures the state machines now, and returns the holders of their memory.
    pub fn measure_holders(&self, settings: &BrokerConfig, now: Now) -> Holders {
        let size = self.budget_size(settings).unwrap_or(0);
        self.measure(&mut self.budget.reserve.lock(), size, now);
        let mut families = Families::default();
        for hosted in self.all() {
            hosted.with_machine(|machine| families.extend(machine.sizes()));
        }
        families.into_holders()
    }

    /// Whether a request fits the budget. The caller must not hold the lock of a state machine.
    ///
    /// The requests for share states have no principal, so each group counts as one.
    pub(super) fn admit(
        &self,
        hosted: &HostedMachine<K>,
        principal: Option<&str>,
        (request, in_transaction): (&K::Request, bool),
        size: usize,
        now: Now,
    ) -> bool {
        let mut growth = None;
        hosted.with_machine(|machine| growth = machine.growth_by(request, in_transaction));
        let Some((key, bytes)) = growth else { return true };
        let (budget, share) = (&self.budget, size / PRINCIPAL_DIVISOR);
        if budget.needs_reserve(bytes) {
            let mut reserve = budget.reserve.lock();
            // A share group's states are spread over all partitions.
            let exists = hosted.bytes_of(key) > 0
                || principal.is_none() && self.all().iter().any(|one| one.bytes_of(key) > 0);
            let principal = principal.unwrap_or(key);
            let fits = |reserve: &Reserve| {
                let own_max = if exists { share * EXISTING_PARTS } else { share };
                let taken = reserve.by_principal.get(principal).map_or(0, |taken| taken.bytes);
                taken + bytes <= own_max
                    && budget.account.used() + bytes <= budget.reserve_end(reserve, size, exists)
            };
            let unmeasured = budget.account.used().saturating_sub(reserve.measured_bytes);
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
                self.measure(&mut reserve, size, now);
            }
            if budget.needs_reserve(bytes) {
                if !fits(&reserve) {
                    if must_measure {
                        reserve
                            .rejected_ms
                            .retain(|_, at_ms| age_ms(*at_ms) < MEASUREMENT_PAUSE_MS);
                        reserve.rejected_ms.insert(sender, now.monotonic_ms);
                    }
                    budget.account.refuse();
                    return false;
                }
                let taken = reserve.by_principal.entry(principal.into()).or_default();
                taken.bytes += bytes;
                let before = || hosted.bytes_of(key);
                taken.sizes_before.entry((hosted.index(), key.into())).or_insert_with(before);
            }
        }
        budget.add(bytes);
        true
    }

    fn measure(&self, reserve: &mut Reserve, size: usize, now: Now) {
        let replaced = self.budget.account.used();
        let bytes = self.all().iter().map(|hosted| hosted.memory_bytes()).sum();
        // Other threads may have added to the estimate meanwhile.
        self.budget.replace(replaced, bytes);
        // The pool's room can end just before a large key, so a principal keeps its debt until there is plenty.
        let plenty = if self.budget.account.max().is_some() { 0 } else { size / RESERVE_DIVISOR };
        let is_in_reserve = self.budget.needs_reserve(plenty);
        self.budget.loaded.fetch_min(bytes, Relaxed);
        (reserve.measured_bytes, reserve.measured_ms) = (bytes, Some(now.monotonic_ms));
        reserve.by_principal.retain(|_, Taken { bytes: taken, sizes_before }| {
            *taken = 0;
            sizes_before.retain(|(partition, key), before| {
                let size = self.hosted(*partition).map_or(0, |hosted| hosted.bytes_of(key));
                *taken += size.saturating_sub(*before);
                size > 0
            });
            is_in_reserve && !sizes_before.is_empty()
        });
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

impl Measured for Groups {
    const BUDGET: Budget = Budget::Groups;
    const SETTING: &'static str = "group.coordinator.memory.bytes";

    fn coordinator(node: &Node) -> &Coordinator<Self> {
        &node.groups.coordinator
    }

    fn max_bytes(settings: &BrokerConfig) -> Option<usize> {
        settings.group_memory_bytes
    }

    fn sizes(&self) -> impl Iterator<Item = (&str, usize)> {
        Self::sizes(self)
    }

    fn bytes_of(&self, key: &str) -> usize {
        self.group_bytes(key)
    }

    fn growth_by<'r>(&self, request: &'r Self::Request, in_transaction: bool) -> Growth<'r> {
        self.growth(request, in_transaction)
    }

    /// Task offsets only improve an assignment, so they must not cost a running member its heartbeat.
    fn drop_hints(request: &mut Self::Request) -> bool {
        let Api::StreamsGroupHeartbeat(it) = &mut request.api else { return false };
        let dropped = [it.task_offsets.take(), it.task_end_offsets.take()];
        dropped.iter().any(Option::is_some)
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
    const BUDGET: Budget = Budget::Transactions;
    const SETTING: &'static str = "transaction.coordinator.memory.bytes";

    fn coordinator(node: &Node) -> &Coordinator<Self> {
        &node.transactions.coordinator
    }

    fn max_bytes(settings: &BrokerConfig) -> Option<usize> {
        settings.transaction_memory_bytes
    }

    fn sizes(&self) -> impl Iterator<Item = (&str, usize)> {
        Self::sizes(self)
    }

    fn bytes_of(&self, key: &str) -> usize {
        self.id_bytes(key)
    }

    fn growth_by<'r>(&self, request: &'r Self::Request, _: bool) -> Growth<'r> {
        self.growth(request)
    }
}

impl Measured for ShareStates {
    const BUDGET: Budget = Budget::ShareStates;
    /// The group coordinator asks again later. A retriable error would keep the request in the sender's queue.
    const SHORTAGE_ERROR: ErrorCode = ErrorCode::PolicyViolation;

    fn coordinator(node: &Node) -> &Coordinator<Self> {
        &node.shares.coordinator
    }

    fn sizes(&self) -> impl Iterator<Item = (&str, usize)> {
        Self::sizes(self)
    }

    fn bytes_of(&self, key: &str) -> usize {
        self.group_bytes(key)
    }

    fn growth_by<'r>(&self, request: &'r Self::Request, _: bool) -> Growth<'r> {
        self.growth(request)
    }
}
