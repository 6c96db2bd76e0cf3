//! Counts the memory that clients make a service keep beyond a request, and reports the accounts of a service.
//!
//! A broker logs the shortages of its whole process, and reports them to `cluster health`. Without one, [`Watch`] does.

use crate::limits::STATE_BYTES;
use crate::settings::HttpSettings;
use headwater_client::internal::Page;
use headwater_client::protocol::extension::memory::BudgetMemory;
use headwater_settings::{Account, Budget, Charge, Holders, Pool, Shortage, Usage, full_name};
use parking_lot::Mutex;
use std::sync::{Arc, LazyLock};
use std::time::Instant;

/// A client holds at least one whole batch, however small its buffers are. This is the usual size of the largest.
pub const BATCH_BYTES: usize = 1 << 20;

/// All servers of a process tick its pool on this clock.
static STARTED: LazyLock<Instant> = LazyLock::new(Instant::now);

/// The charge for state that a service loads from a topic and measures itself. Clones are the same charge.
#[derive(Clone, Debug)]
pub struct StoredState {
    account: Account,
    charge: Arc<Mutex<Charge>>,
}

impl StoredState {
    /// Opens an account in the pool of this process. `max.state.memory.size` gives it a fixed maximum.
    pub fn new(service: &str, budget: Budget, name: &'static str, settings: &HttpSettings) -> Self {
        let account = Pool::of_process().named_account(budget, name);
        account.set_max(settings.limits.state_bytes, &full_name(service, STATE_BYTES.name));
        Self::of(account)
    }

    /// An empty state in this account.
    pub fn of(account: Account) -> Self {
        Self { charge: Arc::new(Mutex::new(account.charge(0))), account }
    }

    /// Its account.
    pub fn account(&self) -> &Account {
        &self.account
    }

    /// Whether it can be refused anything.
    pub fn is_limited(&self) -> bool {
        self.account.is_limited()
    }

    /// The memory to add to the estimate of each running task or query. A setting bounds the estimates without it.
    pub fn batch_bytes(&self) -> usize {
        if self.is_limited() && self.account.max().is_none() { BATCH_BYTES } else { 0 }
    }

    /// Decides on a change of the state's size, before its records are written. A state may always stay or shrink.
    ///
    /// # Errors
    /// The state would grow, and the memory is short.
    pub fn admit(&self, before: usize, after: usize) -> Result<(), Shortage> {
        let mut charge = self.charge.lock();
        charge.resize(before);
        charge.try_resize(after)
    }
}

/// One account of a service.
pub(crate) struct Reported {
    account: Account,
    /// The account has only a weak reference to it, because it owns the service's state, which owns the account.
    _holders: Arc<dyn Fn() -> Holders + Send + Sync>,
    /// Other servers change a stored state too, so its charge must follow it.
    measure: Option<Box<dyn Fn() + Send + Sync>>,
}

impl Reported {
    pub fn new(account: Account, holders: impl Fn() -> Holders + Send + Sync + 'static) -> Self {
        let holders: Arc<dyn Fn() -> Holders + Send + Sync> = Arc::new(holders);
        let weak = Arc::downgrade(&holders);
        account.report_holders(move || weak.upgrade().map_or_else(Vec::new, |list| list()));
        Self { account, _holders: holders, measure: None }
    }

    pub fn measured(
        state: StoredState,
        used: impl Fn() -> usize + Send + Sync + 'static,
        holders: impl Fn() -> Holders + Send + Sync + 'static,
    ) -> Self {
        let reported = Self::new(state.account.clone(), holders);
        let measure = move || {
            let bytes = used();
            state.charge.lock().resize(bytes);
        };
        Self { measure: Some(Box::new(measure)), ..reported }
    }

    /// The account, with a fresh count.
    pub fn refreshed(&self) -> Account {
        if let Some(measure) = &self.measure {
            measure();
        }
        self.account.clone()
    }
}

/// An account without a ceiling has no metrics.
pub(crate) fn add_metrics(service: &str, accounts: &[Account], page: &mut Page) {
    let service = ("service", service);
    if let Some(bytes) = Pool::of_process().memory().limit() {
        page.add("headwater_service_memory_limit_bytes", &[service], bytes);
    }
    let limited = accounts.iter().filter(|account| account.is_limited());
    for usage in Usage::merge(limited.map(Account::usage)) {
        let budget = ("budget", usage.name);
        let ceiling = usage.ceiling_bytes.unwrap_or_default();
        page.add("headwater_service_memory_budget_bytes", &[service, budget], ceiling);
        page.add("headwater_service_memory_used_bytes", &[service, budget], usage.used_bytes);
        page.add("headwater_service_memory_rejections_total", &[service, budget], usage.refusals);
        for (holder, bytes) in &usage.holders {
            let labels = [service, budget, ("holder", holder.as_str())];
            page.add("headwater_service_memory_holder_bytes", &labels, *bytes);
        }
    }
}

/// The shortages of a server in a process without a broker.
#[derive(Default)]
pub(crate) struct Watch {
    /// The lines that `/readyz` adds for `cluster health`. Anybody can read them, so they name no holder.
    findings: Mutex<String>,
}

impl Watch {
    pub fn findings(&self) -> String {
        self.findings.lock().clone()
    }

    pub fn tick(&self, pool: &Pool, accounts: &[Account]) {
        let now_ms = u64::try_from(STARTED.elapsed().as_millis()).unwrap_or(u64::MAX);
        for shortage in pool.tick(now_ms) {
            tracing::warn!(%shortage, "a service has refused a client for lack of memory");
        }
        *self.findings.lock() = findings(accounts, now_ms);
    }
}

fn findings(accounts: &[Account], now_ms: u64) -> String {
    let mut lines = String::new();
    for usage in Usage::merge(accounts.iter().map(Account::usage_without_holders)) {
        let budget = BudgetMemory {
            used_bytes: usage.used_bytes as u64,
            ceiling_bytes: usage.ceiling_bytes.map(|bytes| bytes as u64),
            refused_ago_s: usage.refused_ms.map(|at_ms| now_ms.saturating_sub(at_ms) / 1_000),
            is_elastic: usage.budget == Budget::HttpRequests,
            ..BudgetMemory::default()
        };
        let kind = match (budget.has_refused_recently(), budget.is_almost_full()) {
            (true, _) => "memory_refused",
            (false, true) => "memory_low",
            (false, false) => continue,
        };
        let [used, ceiling] = [usage.used_bytes, usage.ceiling_bytes.unwrap_or_default()]
            .map(|bytes| bytes as f64 / f64::from(1 << 20));
        lines += &format!("{kind}: {} ({used:.1} MiB of {ceiling:.1} MiB)\n", usage.name);
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_client::protocol::extension::memory::RECENT_REFUSAL_S;
    use headwater_settings::{Memory, Servers};

    const MIB: usize = 1 << 20;

    #[test]
    fn a_state_borrows_from_the_pool_and_only_its_growth_is_refused() {
        let memory = Memory::new(256 << 20, Servers::Both);
        let pool = Pool::new(memory);
        let state = StoredState::of(pool.account(Budget::Schemas));
        let borrowed = 5 * memory.bytes(Budget::Schemas).unwrap();
        assert_eq!(state.admit(0, borrowed), Ok(()));
        let _others = pool.account(Budget::Groups).charge(256 * MIB);
        let admitted = [borrowed + 1, borrowed, borrowed - 1];
        assert_eq!(admitted.map(|after| state.admit(borrowed, after).is_ok()), [false, true, true]);
        assert_eq!(state.admit(0, memory.reserve(Budget::Schemas)), Ok(()));
        assert_eq!(state.account().refusals(), 1);
    }

    #[test]
    fn a_charge_follows_its_state_and_the_account_does_not_keep_the_service_alive() {
        let state = StoredState::of(Pool::new(Memory::default()).account(Budget::Schemas));
        let reported = Reported::measured(state.clone(), || 7, || vec![("a".to_owned(), 7)]);
        let usage = reported.refreshed().usage();
        assert_eq!((usage.used_bytes, usage.holders), (7, vec![("a".to_owned(), 7)]));
        drop(reported);
        assert_eq!(state.account().usage().holders, []);
    }

    #[test]
    fn readiness_names_a_low_budget_and_a_recent_refusal() {
        let pool = Pool::new(Memory::default());
        let accounts = [pool.account(Budget::Schemas)];
        accounts[0].set_max(Some(10 * MIB), "a.b");
        let mut charge = accounts[0].charge(7 * MIB);
        assert_eq!(findings(&accounts, 0), "");
        charge.resize(8 * MIB);
        assert!(charge.try_resize(11 * MIB).is_err());
        pool.tick(0);
        assert_eq!(findings(&accounts, 0), "memory_refused: schemas (8.0 MiB of 10.0 MiB)\n");
        let later = findings(&accounts, RECENT_REFUSAL_S * 1_000);
        assert_eq!(later, "memory_low: schemas (8.0 MiB of 10.0 MiB)\n");
    }
}
