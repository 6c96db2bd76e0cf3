//! The one counter for memory that clients control.
//!
//! Each kind of work counts its bytes in an [`Account`]. It always gets its reserve, and borrows the rest from the pool.
//! Counts are estimates, so the pool of a program also looks at the resident memory before it refuses anything.

use super::ledger::{Ledger, ROOMY_PERCENT};
use super::{Budget, Memory, Servers};
use parking_lot::Mutex;
use std::fmt;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock, Weak};

/// [`Pool::tick`] reports a budget's refusals at most this often.
const REPORT_PAUSE_MS: u64 = 60_000;
/// [`Usage::holders`] has at most this many entries.
const HOLDERS_MAX: usize = 5;
/// A longer name of a holder is cut.
const HOLDER_CHARS_MAX: usize = 200;
/// The value of [`Counter::max`] without a fixed maximum.
const NO_MAX: usize = usize::MAX - 1;

/// Names, each with its bytes.
pub type Holders = Vec<(String, usize)>;

/// The memory that all budgets of a process, or of an embedded broker, share. Clones are the same pool.
#[derive(Clone)]
pub struct Pool(Arc<Shared>);

struct Shared {
    ledger: Mutex<Ledger>,
    /// Measures the process. An embedded broker has none, because its program uses memory too.
    resident: fn() -> Option<usize>,
    /// Measures the machine's free memory.
    free: OnceLock<fn() -> Option<usize>>,
    accounts: Mutex<Vec<Weak<Counter>>>,
}

/// The memory of one kind of work. Clones are the same account.
#[derive(Clone)]
pub struct Account(Arc<Counter>);

struct Counter {
    pool: Pool,
    budget: Budget,
    name: &'static str,
    /// It changes only under the ledger's lock.
    used: AtomicUsize,
    max: AtomicUsize,
    refusals: AtomicU64,
    details: Mutex<Details>,
}

#[derive(Default)]
struct Details {
    setting: Option<Arc<str>>,
    holders: Option<Arc<dyn Fn() -> Holders + Send + Sync>>,
    /// The count of refusals at the last tick, and at the last report.
    seen: u64,
    reported: u64,
    refused_ms: Option<u64>,
    reported_ms: Option<u64>,
}

/// Bytes that return to their account when this is dropped.
#[derive(Debug)]
pub struct Charge {
    account: Account,
    bytes: usize,
}

/// A refusal. Its text is a sentence that names the limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shortage {
    name: &'static str,
    used_bytes: usize,
    /// The fixed maximum with its setting, or else the process's limit.
    limit_bytes: usize,
    setting: Option<Arc<str>>,
    /// The size of the refused charge, or 0 if the caller has decided.
    wanted_bytes: usize,
}

/// The state of one account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Usage {
    /// The account's budget.
    pub budget: Budget,
    /// The account's name, such as `groups`.
    pub name: &'static str,
    /// The estimated memory in use.
    pub used_bytes: usize,
    /// The size to which it could grow now. It is `None` without a limit.
    pub ceiling_bytes: Option<usize>,
    /// The setting that has fixed its ceiling.
    pub setting: Option<Arc<str>>,
    /// The number of refusals since the start.
    pub refusals: u64,
    /// The time of the [`Pool::tick`] that followed the last refusal.
    pub refused_ms: Option<u64>,
    /// Its largest holders, the largest first.
    pub holders: Holders,
}

impl Pool {
    /// A pool that goes by its counts alone.
    pub fn new(memory: Memory) -> Self {
        Self::measured(memory, || None)
    }

    pub(super) fn measured(memory: Memory, resident: fn() -> Option<usize>) -> Self {
        let ledger = Mutex::new(Ledger::new(memory));
        Self(Arc::new(Shared {
            ledger,
            resident,
            free: OnceLock::new(),
            accounts: Mutex::default(),
        }))
    }

    /// The limit that it divides.
    pub fn memory(&self) -> Memory {
        self.0.ledger.lock().memory()
    }

    /// Changes the limit, as after the resize of a container. A limit below 1 means none.
    pub fn resize(&self, limit: i64) {
        self.0.ledger.lock().resize(limit);
    }

    /// The process's anonymous resident memory, if this pool measures it.
    pub fn resident_bytes(&self) -> Option<usize> {
        (self.0.resident)()
    }

    /// Sets the function behind [`free_machine_bytes`](Self::free_machine_bytes). Only the first call has an effect.
    pub fn watch_machine(&self, free_bytes: fn() -> Option<usize>) {
        self.0.free.get_or_init(|| free_bytes);
    }

    /// The machine's free memory, if this pool watches it. Without a limit, only it can show a shortage.
    pub fn free_machine_bytes(&self) -> Option<usize> {
        self.0.free.get()?()
    }

    /// Opens an account with the budget's name. All accounts of a budget share its reserve.
    pub fn account(&self, budget: Budget) -> Account {
        self.named_account(budget, budget.name())
    }

    /// Opens an account with another name, for one of several uses of a budget.
    pub fn named_account(&self, budget: Budget, name: &'static str) -> Account {
        let (used, refusals, details) = Default::default();
        let (pool, max) = (self.clone(), NO_MAX.into());
        let counter = Arc::new(Counter { pool, budget, name, used, max, refusals, details });
        let mut accounts = self.0.accounts.lock();
        accounts.retain(|account| account.strong_count() > 0);
        accounts.push(Arc::downgrade(&counter));
        Account(counter)
    }

    /// The state of all open accounts. Those of one name are added up.
    pub fn usage(&self) -> Vec<Usage> {
        Usage::merge(self.accounts().iter().map(Account::usage))
    }

    /// The sum of all charges, and the size to which it could grow now. That is `None` without a limit.
    pub fn used_and_ceiling(&self) -> (usize, Option<usize>) {
        let resident = self.resident_bytes();
        let ledger = self.0.ledger.lock();
        // This budget has no reserve and no account, so its room is the memory that anybody can borrow.
        let free = ledger.room(Budget::Decoding, resident);
        (ledger.used(), ledger.memory().limit().map(|_| ledger.used().saturating_add(free)))
    }

    /// Whether a broker shares it. Otherwise the services must call [`tick`](Self::tick).
    pub fn has_broker(&self) -> bool {
        self.memory().servers != Servers::Services
    }

    /// Notes the time of new refusals, and returns those that are due for a log line. Call it about once a second.
    pub fn tick(&self, now_ms: u64) -> Vec<Shortage> {
        let mut accounts = self.accounts();
        accounts.retain(|account| account.0.details.lock().tick(account.refusals(), now_ms));
        accounts.iter().map(Account::shortage).collect()
    }

    fn accounts(&self) -> Vec<Account> {
        self.0.accounts.lock().iter().filter_map(Weak::upgrade).map(Account).collect()
    }
}

impl Details {
    /// Returns whether a report is due.
    fn tick(&mut self, refusals: u64, now_ms: u64) -> bool {
        if refusals > self.seen {
            (self.seen, self.refused_ms) = (refusals, Some(now_ms));
        }
        let is_paused = self.reported_ms.is_some_and(|at_ms| now_ms < at_ms + REPORT_PAUSE_MS);
        if is_paused || refusals == self.reported {
            return false;
        }
        (self.reported, self.reported_ms) = (refusals, Some(now_ms));
        true
    }
}

impl Account {
    /// Replaces the pool's decision by the value of a setting, or with `None` returns to it. `usize::MAX` stands for
    /// no limit. The other accounts still leave room for this one's bytes.
    pub fn set_max(&self, max_bytes: Option<usize>, setting: &str) {
        self.0.details.lock().setting = max_bytes.map(|_| setting.into());
        self.0.max.store(max_bytes.unwrap_or(NO_MAX), Relaxed);
    }

    /// Sets the function that lists the holders, in any order. It must not own this account.
    pub fn report_holders(&self, holders: impl Fn() -> Holders + Send + Sync + 'static) {
        self.0.details.lock().holders = Some(Arc::new(holders));
    }

    /// The sum of its charges.
    pub fn used(&self) -> usize {
        self.0.used.load(Relaxed)
    }

    /// The number of its refusals.
    pub fn refusals(&self) -> u64 {
        self.0.refusals.load(Relaxed)
    }

    /// The maximum that a setting has fixed.
    pub fn max(&self) -> Option<usize> {
        match self.0.max.load(Relaxed) {
            NO_MAX => None,
            max => Some(max),
        }
    }

    /// Whether it can refuse anything.
    pub fn is_limited(&self) -> bool {
        match self.max() {
            Some(max) => max != usize::MAX,
            None => self.0.pool.memory().limit().is_some(),
        }
    }

    /// How much it could grow now. This measures the process, so prefer [`has_room`](Self::has_room) for each request.
    pub fn room(&self) -> usize {
        let resident = self.0.pool.resident_bytes();
        self.room_in(&self.0.pool.0.ledger.lock(), resident)
    }

    /// The size to which it could grow now. It is `None` without a limit.
    pub fn ceiling(&self) -> Option<usize> {
        match self.max() {
            _ if !self.is_limited() => None,
            None => Some(self.used().saturating_add(self.room())),
            max => max,
        }
    }

    /// Whether it could grow by `bytes` now. The answer counts as no refusal.
    pub fn has_room(&self, bytes: usize) -> bool {
        self.if_room(bytes, |_| ())
    }

    /// How much of `wanted` it could grow by now.
    pub fn room_up_to(&self, wanted: usize) -> usize {
        if self.has_room(wanted) { wanted } else { self.room().min(wanted) }
    }

    /// Takes bytes that are already in use, and so cannot be refused.
    pub fn charge(&self, bytes: usize) -> Charge {
        let mut charge = Charge { account: self.clone(), bytes: 0 };
        charge.resize(bytes);
        charge
    }

    /// Takes bytes if there is room.
    ///
    /// # Errors
    /// The memory is short, which counts as a refusal.
    pub fn try_charge(&self, bytes: usize) -> Result<Charge, Shortage> {
        let mut charge = self.charge(0);
        charge.try_resize(bytes).map(|()| charge)
    }

    /// Counts a refusal that the caller has decided.
    pub fn refuse(&self) -> Shortage {
        self.0.refusals.fetch_add(1, Relaxed);
        self.shortage()
    }

    /// Its state.
    pub fn usage(&self) -> Usage {
        let holders = self.0.details.lock().holders.clone();
        let mut usage = self.usage_without_holders();
        usage.set_holders(holders.map_or_else(Vec::new, |list| list()));
        usage
    }

    /// Its state, without a walk through its holders.
    pub fn usage_without_holders(&self) -> Usage {
        let (setting, refused_ms) = {
            let details = self.0.details.lock();
            (details.setting.clone(), details.refused_ms)
        };
        Usage {
            budget: self.0.budget,
            name: self.0.name,
            used_bytes: self.used(),
            ceiling_bytes: self.ceiling(),
            setting,
            refusals: self.refusals(),
            refused_ms,
            holders: Vec::new(),
        }
    }

    fn shortage(&self) -> Shortage {
        let limit_bytes = self.max().or_else(|| self.0.pool.memory().limit()).unwrap_or(0);
        let setting = self.0.details.lock().setting.clone();
        Shortage {
            name: self.0.name,
            used_bytes: self.used(),
            limit_bytes,
            setting,
            wanted_bytes: 0,
        }
    }

    fn room_in(&self, ledger: &Ledger, resident: Option<usize>) -> usize {
        match self.max() {
            Some(max) => max.saturating_sub(self.used()),
            None => ledger.room(self.0.budget, resident),
        }
    }

    /// Runs `then` under the lock of the decision. The process is measured only if the counts leave no room.
    fn if_room(&self, bytes: usize, then: impl FnOnce(&mut Ledger)) -> bool {
        let pool = &self.0.pool;
        let mut ledger = pool.0.ledger.lock();
        let fits = bytes <= self.room_in(&ledger, None)
            || self.max().is_none() && bytes <= self.room_in(&ledger, pool.resident_bytes());
        if fits {
            then(&mut ledger);
        }
        fits
    }

    fn record(&self, ledger: &mut Ledger, before: usize, after: usize) {
        let used = self.used().saturating_sub(before).saturating_add(after);
        self.0.used.store(used, Relaxed);
        ledger.record(self.0.budget, before, after);
    }
}

impl Charge {
    /// Its size.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Its account.
    pub fn account(&self) -> &Account {
        &self.account
    }

    /// Changes its size, whatever the room.
    pub fn resize(&mut self, bytes: usize) {
        if bytes != self.bytes {
            self.account.record(&mut self.account.0.pool.0.ledger.lock(), self.bytes, bytes);
            self.bytes = bytes;
        }
    }

    /// Changes its size if there is room, and returns whether it did. It is for a caller that waits or makes do with
    /// less, so a failure counts as no refusal.
    pub fn resize_if_room(&mut self, bytes: usize) -> bool {
        let Self { account, bytes: before } = self;
        if bytes == *before {
            return true;
        }
        account.if_room(bytes.saturating_sub(*before), |ledger| {
            account.record(ledger, *before, bytes);
            *before = bytes;
        })
    }

    /// Changes its size. It can always shrink.
    ///
    /// # Errors
    /// The memory is short, which counts as a refusal. The charge keeps its size.
    pub fn try_resize(&mut self, bytes: usize) -> Result<(), Shortage> {
        if self.resize_if_room(bytes) {
            Ok(())
        } else {
            Err(Shortage { wanted_bytes: bytes, ..self.account.refuse() })
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.resize(0);
    }
}

impl Usage {
    /// Adds up the entries of each name. They borrow the same free memory, so only the largest room counts.
    pub fn merge(all: impl IntoIterator<Item = Usage>) -> Vec<Usage> {
        let mut merged: Vec<Usage> = Vec::new();
        for usage in all {
            let Some(sum) = merged.iter_mut().find(|sum| sum.name == usage.name) else {
                merged.push(usage);
                continue;
            };
            let room = |it: &Usage| Some(it.ceiling_bytes?.saturating_sub(it.used_bytes));
            let room = room(sum).zip(room(&usage)).map(|(one, other)| one.max(other));
            sum.used_bytes = sum.used_bytes.saturating_add(usage.used_bytes);
            sum.ceiling_bytes = room.map(|room| sum.used_bytes.saturating_add(room));
            sum.setting = sum.setting.take().or(usage.setting);
            sum.refusals += usage.refusals;
            sum.refused_ms = sum.refused_ms.max(usage.refused_ms);
            let holders = [std::mem::take(&mut sum.holders), usage.holders].concat();
            sum.set_holders(holders);
        }
        merged
    }

    /// Keeps the largest of these holders.
    pub fn set_holders(&mut self, mut holders: Holders) {
        holders.retain(|(_, bytes)| *bytes > 0);
        holders.sort_unstable_by(|one, other| other.1.cmp(&one.1).then(one.0.cmp(&other.0)));
        holders.truncate(HOLDERS_MAX);
        for (name, _) in &mut holders {
            if let Some((end, _)) = name.char_indices().nth(HOLDER_CHARS_MAX) {
                name.truncate(end);
            }
        }
        self.holders = holders;
    }
}

impl Shortage {
    /// If the refused charge would not even fit an empty pool: the lowest memory limit under which it could, in bytes.
    pub fn needed_limit_bytes(&self) -> Option<usize> {
        let needed = (self.wanted_bytes / ROOMY_PERCENT).saturating_mul(100);
        if self.setting.is_none() && needed > self.limit_bytes { Some(needed) } else { None }
    }
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let size = |bytes: usize, decimals: usize| match bytes {
            ..0x10_0000 => format!("{bytes} bytes"),
            _ => format!("{:.decimals$} MiB", bytes as f64 / f64::from(1 << 20)),
        };
        write!(f, "The memory budget \"{}\" is full at {}: ", self.name, size(self.used_bytes, 1))?;
        match &self.setting {
            Some(setting) => write!(f, "{setting} allows {}.", size(self.limit_bytes, 1)),
            None => write!(
                f,
                "the process's memory limit of {} leaves no more.",
                size(self.limit_bytes, 0)
            ),
        }
    }
}

impl std::error::Error for Shortage {}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Pool").field(&self.memory()).finish()
    }
}

impl fmt::Debug for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Account").field(&self.0.name).field(&self.used()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::Servers;

    const MIB: usize = 1 << 20;

    fn small() -> Memory {
        Memory::new(256 << 20, Servers::Broker)
    }

    #[test]
    fn a_charge_returns_its_bytes_and_only_growth_is_refused() {
        let account = Pool::new(small()).account(Budget::Groups);
        let all = account.room();
        let mut charge = account.try_charge(all).unwrap();
        assert!(!account.has_room(MIB) && !charge.resize_if_room(all + MIB));
        assert_eq!(account.refusals(), 0);
        let refusal = charge.try_resize(all + MIB).unwrap_err().to_string();
        assert!(refusal.contains("\"groups\"") && refusal.contains("256 MiB"), "{refusal}");
        charge.resize(2 * all);
        assert!(charge.try_resize(2 * all - 1).is_ok());
        drop(charge);
        assert_eq!((account.used(), account.room(), account.refusals()), (0, all, 1));
    }

    #[test]
    fn a_setting_replaces_the_pool_and_is_named() {
        for memory in [Memory::default(), small()] {
            let account = Pool::new(memory).account(Budget::Groups);
            account.set_max(Some(500 * MIB), "some.bytes");
            let _all = account.try_charge(500 * MIB).unwrap();
            let refusal = account.try_charge(1).unwrap_err().to_string();
            assert!(refusal.ends_with("some.bytes allows 500.0 MiB."), "{refusal}");
        }
    }

    #[test]
    fn a_tiny_budget_is_named_in_bytes() {
        let account = Pool::new(small()).account(Budget::Groups);
        account.set_max(Some(4_000), "some.bytes");
        let _held = account.charge(3_900);
        let refusal = account.try_charge(200).unwrap_err().to_string();
        assert!(
            refusal.ends_with("full at 3900 bytes: some.bytes allows 4000 bytes."),
            "{refusal}"
        );
    }

    #[test]
    fn a_charge_that_can_never_fit_asks_for_a_higher_limit() {
        let pool = Pool::new(small());
        let _others = pool.account(Budget::Groups).charge(256 * MIB);
        let account = pool.account(Budget::Decompression);
        let needed = |mib: usize| account.try_charge(mib * MIB).unwrap_err().needed_limit_bytes();
        assert_eq!([needed(130), needed(260)], [None, Some(500 * MIB)]);
    }

    #[test]
    fn a_high_estimate_refuses_nothing_while_the_process_is_small() {
        let [roomy, short] = [|| Some(127 * MIB), || Some(200 * MIB)].map(|resident: fn() -> _| {
            let account = Pool::measured(small(), resident).account(Budget::Transactions);
            let _estimate = account.charge(300 * MIB);
            account.try_charge(MIB).is_ok()
        });
        assert_eq!([roomy, short], [true, false]);
    }

    #[test]
    fn refusals_are_timed_at_each_tick_and_reported_once_a_minute() {
        let pool = Pool::new(small());
        let account = pool.account(Budget::Groups);
        let reports = [0, 1_000, REPORT_PAUSE_MS].map(|now_ms| {
            account.refuse();
            pool.tick(now_ms).len()
        });
        assert_eq!(reports, [1, 0, 1]);
        assert_eq!(pool.tick(9 * REPORT_PAUSE_MS), []);
        assert_eq!(pool.usage()[0].refused_ms, Some(REPORT_PAUSE_MS));
    }

    #[test]
    fn accounts_of_one_name_are_reported_together() {
        let pool = Pool::new(small());
        let accounts = [(); 2].map(|()| pool.account(Budget::Groups));
        let _held = accounts.each_ref().map(|account| account.charge(MIB));
        let [usage] = &pool.usage()[..] else { panic!("{:?}", pool.usage()) };
        assert_eq!(usage.used_bytes, 2 * MIB);
        assert_eq!(usage.ceiling_bytes, Some(2 * MIB + accounts[0].room()));
        assert_eq!(pool.used_and_ceiling().0, 2 * MIB);
    }

    #[test]
    fn a_resize_changes_the_room() {
        let pool = Pool::new(Memory::new(-1, Servers::Broker));
        let account = pool.account(Budget::Groups);
        assert_eq!(account.ceiling(), None);
        pool.resize(256 << 20);
        assert_eq!(account.ceiling(), Pool::new(small()).account(Budget::Groups).ceiling());
    }
}
