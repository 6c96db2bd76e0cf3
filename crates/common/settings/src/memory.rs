//! Divides a process's memory limit among the uses that clients control.
//!
//! [`Memory`] gives each [`Budget`] a share, which sizes caches and buffers. State that grows with the clients' work is
//! counted in the [`Pool`], where a budget borrows what the others do not use.
//!
//! Only the programs set a limit for the process. A broker that is embedded in another program has none, unless its
//! settings name one.

mod budgets;
mod cgroup;
mod ledger;
mod pool;
mod resident;

pub use budgets::Budget;
pub use pool::{Account, Charge, Holders, Pool, Shortage, Usage};
pub use resident::free_machine_bytes;

use budgets::Kind;
use std::sync::OnceLock;

/// The part of a limit that code, threads and small caches take.
const BASE_BYTES: usize = 48 << 20;
/// The budgets share at least this much, however small the limit is.
const SHARED_BYTES_MIN: usize = 16 << 20;
/// The broker's part if services run in its process, in percent.
const BROKER_PERCENT: usize = 60;
/// A budget that lends keeps this fraction of its share.
const RESERVE_DIVISOR: usize = 4;
/// One request or batch may take this fraction of a server's part.
const ITEM_DIVISOR: usize = 4;

static OF_PROCESS: OnceLock<Pool> = OnceLock::new();

/// The servers that run in a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Servers {
    /// A broker alone.
    #[default]
    Broker,
    /// Services without a broker.
    Services,
    /// A broker and services.
    Both,
}

/// A memory limit with its budgets. The default has no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    limit: Option<usize>,
    servers: Servers,
    broker_bytes: usize,
    services_bytes: usize,
}

impl Memory {
    /// Divides a limit in bytes. A limit below 1 means none.
    pub fn new(limit: i64, servers: Servers) -> Self {
        let Some(limit) = usize::try_from(limit).ok().filter(|limit| *limit > 0) else {
            return Self { servers, ..Self::default() };
        };
        let shared = limit.saturating_sub(BASE_BYTES).max(SHARED_BYTES_MIN);
        let broker_bytes = match servers {
            Servers::Broker => shared,
            Servers::Services => 0,
            Servers::Both => shared / 100 * BROKER_PERCENT,
        };
        Self { limit: Some(limit), servers, broker_bytes, services_bytes: shared - broker_bytes }
    }

    /// Sets the limit of this process, from `setting` or else from its cgroup. Only the first call has an effect.
    pub fn limit_process(setting: Option<i64>, servers: Servers) {
        let cgroup_limit = || cgroup::read_limit().ok().flatten();
        let memory = || Self::new(setting.or_else(cgroup_limit).unwrap_or(-1), servers);
        OF_PROCESS.get_or_init(|| Pool::measured(memory(), resident::bytes));
    }

    /// Reads the cgroup again, because a container can be resized in place. Returns the new limit if it has changed.
    /// Do not call it if a setting has fixed the limit.
    pub fn follow_cgroup() -> Option<Self> {
        let pool = OF_PROCESS.get()?;
        let before = pool.memory();
        // A failed read, as without free file descriptors, must not lift the limit.
        pool.resize(cgroup::read_limit().ok()?.unwrap_or(-1));
        let after = pool.memory();
        if after == before { None } else { Some(after) }
    }

    /// The limit of this process.
    pub fn of_process() -> Self {
        OF_PROCESS.get().map(Pool::memory).unwrap_or_default()
    }

    /// The limit of a broker with this value of `memory.limit.bytes`. A program has included it in that of the process.
    pub fn of_broker(setting: Option<i64>) -> Self {
        let embedded = || Self::new(setting.unwrap_or(-1), Servers::Broker);
        OF_PROCESS.get().map_or_else(embedded, Pool::memory)
    }

    /// The whole limit, in bytes.
    pub fn limit(self) -> Option<usize> {
        self.limit
    }

    /// A budget's share, in bytes. It is `None` without a limit.
    pub fn bytes(self, budget: Budget) -> Option<usize> {
        self.limit?;
        let (of_broker, of_services) = budget.row()?.percent;
        Some(self.broker_bytes / 100 * of_broker + self.services_bytes / 100 * of_services)
    }

    /// The part of a budget's share that no other can borrow, in bytes.
    pub fn reserve(self, budget: Budget) -> usize {
        match (self.bytes(budget), budget.row()) {
            (Some(bytes), Some(row)) if row.kind == Kind::Evictable => bytes,
            (Some(bytes), Some(row)) if row.kind != Kind::Fixed => bytes / RESERVE_DIVISOR,
            _ => 0,
        }
    }

    /// The most that the broker holds for one request or batch, in bytes. It is `None` without a limit.
    pub fn item_bytes_max(self) -> Option<usize> {
        self.limit.map(|_| self.broker_bytes / ITEM_DIVISOR)
    }

    /// The largest decompressed batch that the services can read, if they share a limit with the broker.
    pub fn services_batch_bytes_max(self) -> Option<usize> {
        match (self.limit, self.servers) {
            (Some(_), Servers::Both) => Some(self.services_bytes / ITEM_DIVISOR),
            _ => None,
        }
    }

    /// Lowers a size to its budget.
    pub fn cap(self, budget: Budget, usual_bytes: usize) -> usize {
        self.cap_count(budget, 1, usual_bytes)
    }

    /// Lowers a count until that many items of `item_bytes` fit their budget. It leaves at least one.
    pub fn cap_count(self, budget: Budget, item_bytes: usize, usual_count: usize) -> usize {
        let fitting = self.bytes(budget).and_then(|bytes| bytes.checked_div(item_bytes));
        fitting.map_or(usual_count, |count| count.max(1).min(usual_count))
    }
}

impl Pool {
    /// The pool of this process. Without [`Memory::limit_process`], it is a new one without a limit.
    pub fn of_process() -> Self {
        Self::of_broker(Memory::default())
    }

    /// The pool of this process, or a new one for an embedded broker with this limit.
    pub fn of_broker(memory: Memory) -> Self {
        OF_PROCESS.get().cloned().unwrap_or_else(|| Self::new(memory))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_budgets_fit_the_limit() {
        for limit in [64 << 20, 256 << 20, 1 << 30, 1 << 40] {
            for servers in [Servers::Broker, Servers::Services, Servers::Both] {
                let memory = Memory::new(limit, servers);
                let all = budgets::BUDGETS.iter();
                let sum: usize = all.map(|row| memory.bytes(row.budget).unwrap()).sum();
                assert!(BASE_BYTES + sum / 9 * 10 <= limit as usize, "{memory:?}");
            }
        }
    }

    #[test]
    fn a_limit_only_lowers_the_usual_values() {
        for (limit, expected) in [(-1, 1_000), (0, 1_000), (1, 1), (148 << 20, 8), (1 << 40, 1_000)]
        {
            let memory = Memory::new(limit, Servers::Broker);
            assert_eq!(memory.cap_count(Budget::Groups, 1 << 20, 1_000), expected, "{limit}");
        }
    }
}
