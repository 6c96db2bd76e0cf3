//! Decides how much a budget may grow. It has no lock and measures nothing.
//!
//! A budget that borrows keeps a quarter of its share as its reserve, and lends the rest. So the sum of all counts
//! stays within the sum of the shares, unless the process is measured to be small.

use super::budgets::{BUDGETS, Kind, Row};
use super::{Budget, Memory};

/// A budget leaves this fraction of the memory that the others have not borrowed, so that a latecomer can borrow too.
const LEFT_DIVISOR: usize = 8;
/// Nothing is refused while the process uses less than this percentage of its limit. The rest holds the reserves, the
/// fixed budgets, the copies of the requests that are being handled, and the code.
pub(super) const ROOMY_PERCENT: usize = 52;
const ROOMY_EVICTABLE_PERCENT: usize = 55;
/// Promised memory keeps resident state from at most this percentage of the limit, because most of it is either never
/// allocated, or resident already.
const PROMISED_PERCENT_MAX: usize = 25;

pub(super) struct Ledger {
    memory: Memory,
    /// The arrays are in the order of [`BUDGETS`].
    used: [usize; BUDGETS.len()],
    reserves: [usize; BUDGETS.len()],
    /// The memory that the budgets can borrow.
    common: usize,
}

impl Ledger {
    pub fn new(memory: Memory) -> Self {
        let reserves = BUDGETS.map(|row| memory.reserve(row.budget));
        let lending = BUDGETS.iter().filter(|row| row.kind != Kind::Fixed);
        let lent = |row: &Row| Some(memory.bytes(row.budget)? / 100 * (100 - row.buffers_percent));
        let shares: usize = lending.filter_map(lent).sum();
        let common = shares - reserves.iter().sum::<usize>();
        Self { memory, used: [0; BUDGETS.len()], reserves, common }
    }

    pub fn memory(&self) -> Memory {
        self.memory
    }

    pub fn resize(&mut self, limit: i64) {
        *self = Self { used: self.used, ..Self::new(Memory::new(limit, self.memory.servers)) };
    }

    pub fn record(&mut self, budget: Budget, before: usize, after: usize) {
        if let Some(used) = self.used.get_mut(budget as usize) {
            *used = used.saturating_sub(before).saturating_add(after);
        }
    }

    /// The sum of all counts.
    pub fn used(&self) -> usize {
        self.used.iter().fold(0, |sum, used| sum.saturating_add(*used))
    }

    /// How much a budget may grow, in a process with this resident memory.
    pub fn room(&self, budget: Budget, resident: Option<usize>) -> usize {
        let Some(limit) = self.memory.limit() else { return usize::MAX };
        let (mut own, mut free, mut promised) = ((0, 0), self.common, 0usize);
        for ((row, used), reserve) in BUDGETS.iter().zip(self.used).zip(self.reserves) {
            if row.budget == budget {
                own = (used, reserve);
            } else {
                free = free.saturating_sub(used.saturating_sub(reserve));
            }
            if matches!(row.kind, Kind::Fixed | Kind::Promised) {
                promised = promised.saturating_add(used.saturating_sub(reserve));
            }
        }
        let (used, reserve) = own;
        let by_counts = (reserve + free - free / LEFT_DIVISOR).saturating_sub(used);
        let Some(resident) = resident else { return by_counts };
        let below = |percent: usize| (limit / 100 * percent).saturating_sub(resident);
        let measured = match budget.row().map(|row| row.kind) {
            Some(Kind::Evictable) => below(ROOMY_EVICTABLE_PERCENT),
            Some(Kind::Resident) => {
                let promised = promised.min(limit / 100 * PROMISED_PERCENT_MAX);
                let of_share = self.memory.bytes(budget).unwrap_or(0).saturating_sub(used);
                below(ROOMY_PERCENT)
                    .saturating_sub(promised)
                    .max(below(ROOMY_PERCENT).min(of_share))
            }
            _ => below(ROOMY_PERCENT).saturating_sub(promised),
        };
        by_counts.max(measured)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::Servers;
    use headwater_types::SplitMix64;

    const LIMITS: [usize; 3] = [64 << 20, 256 << 20, 1 << 30];

    #[test]
    fn in_any_order_of_demands_the_sum_fits_and_each_budget_gets_its_reserve() {
        for seed in 0..60 {
            let mut random = SplitMix64::new(seed);
            let servers =
                [Servers::Broker, Servers::Services, Servers::Both][seed as usize / 3 % 3];
            let memory = Memory::new(LIMITS[seed as usize % 3] as i64, servers);
            let mut ledger = Ledger::new(memory);
            let lending = BUDGETS.iter().filter(|row| row.kind != Kind::Fixed);
            let shares: usize = lending.map(|row| memory.bytes(row.budget).unwrap()).sum();
            for _ in 0..500 {
                let index = random.draw() as usize % BUDGETS.len();
                let (budget, used) = (BUDGETS[index].budget, ledger.used[index]);
                let room = ledger.room(budget, None);
                assert!(used + room >= memory.reserve(budget), "seed {seed}");
                let after = if random.draw().is_multiple_of(4) { used / 2 } else { used + room };
                ledger.record(budget, used, after);
                assert!(ledger.used.iter().sum::<usize>() <= shares, "seed {seed}");
            }
        }
    }

    #[test]
    fn one_budget_can_borrow_far_more_than_its_share_and_leaves_some() {
        let memory = Memory::new(256 << 20, Servers::Broker);
        let mut ledger = Ledger::new(memory);
        let room = ledger.room(Budget::Transactions, None);
        assert!(room > 8 * memory.bytes(Budget::Transactions).unwrap());
        ledger.record(Budget::Transactions, 0, room);
        assert!(ledger.room(Budget::Groups, None) > 2 * memory.reserve(Budget::Groups));
    }

    #[test]
    fn memory_that_is_promised_counts_although_it_is_not_resident() {
        let mut ledger = Ledger::new(Memory::new(256 << 20, Servers::Broker));
        ledger.record(Budget::Replicas, 0, 150 << 20);
        assert_eq!(ledger.room(Budget::Replicas, Some(10 << 20)), 0);
        assert!(ledger.room(Budget::Groups, Some(10 << 20)) > 55 << 20);
        assert!(ledger.room(Budget::Connections, Some(10 << 20)) > 128 << 20);
    }

    #[test]
    fn connections_can_grow_after_stored_state_has_stopped() {
        let mut ledger = Ledger::new(Memory::new(256 << 20, Servers::Broker));
        ledger.record(Budget::Groups, 0, 100 << 20);
        ledger.record(Budget::Connections, 0, 40 << 20);
        assert_eq!(ledger.room(Budget::Groups, Some(134 << 20)), 0);
        assert!(ledger.room(Budget::Connections, Some(134 << 20)) > 6 << 20);
    }
}
