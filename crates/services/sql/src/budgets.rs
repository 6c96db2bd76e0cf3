//! The server's sizes under a memory limit. Without one, each has its usual value.
//!
//! The catalog, the queries and the state of push and pull queries borrow from the pool. Half of the share of
//! `Budget::PersistentQueries` sizes the queries' buffers, caches and stores, the processing log, the producers and the last
//! commands. Half of the share of `Budget::PushQueries` sizes their caches and the plans.

use crate::access::SERVICE;
use crate::config::SqlConfig;
use crate::limits::{
    LOG_LINES_MAX, LOG_MESSAGE_CHARS_MAX, LOG_RECORDS_BYTES_MAX, PREFETCH_BYTES,
    PUSH_CACHE_BYTES_MAX, PUSH_QUERIES_MAX,
};
use crate::refusal::Refusal;
use headwater_http::{BATCH_BYTES, Shape, StoredState, text_cost};
use headwater_producer::ProducerConfig;
use headwater_settings::Budget::{PersistentQueries, PushQueries};
use headwater_settings::{Account, Charge, Holders, Memory, Pool, Shortage};
use headwater_sql_plan::{Catalog, Query};
use headwater_sql_syntax::SourceKind;

/// The estimated memory of a running query's clients and of their smallest buffers.
const QUERY_BYTES: usize = 512 << 10;
/// The same for one partition of a source, without and with a store.
const PARTITION_BYTES: usize = 4 << 10;
const STATEFUL_PARTITION_BYTES: usize = 32 << 10;
/// An object of the catalog, and a word or sign of its record.
const OBJECT_BYTES: usize = 1 << 10;
const TOKEN_BYTES: usize = 16;
/// Less would make fetches too small.
const PREFETCH_BYTES_MIN: usize = 128 << 10;
/// So much state is a part of the cost of each push or pull query, so a small one runs while the budget is full.
const FREE_STATE_BYTES: usize = 256 << 10;
/// The state of one query gets at most this fraction of the budget's ceiling.
const STATE_FRACTION: usize = 2;
/// The charge for a state changes in steps of this size, so that few rows take the pool's lock.
const STATE_STEP_BYTES: usize = 64 << 10;

pub(crate) struct Budgets {
    pub catalog: StoredState,
    /// The clients and buffers of push queries.
    pub pushes: Account,
    /// The stores, groups, sorted rows and queued records of push and pull queries.
    pub transient: Account,
    /// The operator has not chosen the number of persistent queries.
    counts_queries: bool,
    /// The same for push queries.
    counts_pushes: bool,
}

impl Budgets {
    pub fn new(config: &SqlConfig) -> Self {
        let pool = Pool::of_process();
        Self {
            catalog: StoredState::new(SERVICE, PersistentQueries, "sql_catalog", &config.http),
            pushes: pool.account(PushQueries),
            transient: pool.named_account(PushQueries, "transient_queries"),
            counts_queries: config.guards.persistent_queries_max.is_none(),
            counts_pushes: config.guards.push_queries_max.is_none(),
        }
    }

    /// The memory of a catalog whose records weigh `records_bytes`. A paused query counts, so that it can resume.
    pub fn catalog_bytes(&self, catalog: &Catalog, records_bytes: usize) -> usize {
        records_bytes + self.queries(catalog).map(|(_, bytes)| bytes).sum::<usize>()
    }

    /// The parts of [`Self::catalog_bytes`].
    pub fn catalog_holders(&self, catalog: &Catalog, records_bytes: usize) -> Holders {
        let queries = self.queries(catalog).map(|(query, bytes)| (query.id.to_string(), bytes));
        queries.chain([("the definitions".to_owned(), records_bytes)]).collect()
    }

    fn queries<'a>(&self, catalog: &'a Catalog) -> impl Iterator<Item = (&'a Query, usize)> {
        let batch_bytes = self.catalog.batch_bytes();
        let queries = catalog.queries().filter(|_| self.counts_queries);
        queries.map(move |query| (query, query_bytes(query) + batch_bytes))
    }

    /// Takes the memory of a push query's clients.
    pub fn charge_push(&self) -> Result<Charge, Shortage> {
        let bytes = QUERY_BYTES + BATCH_BYTES;
        if self.counts_pushes {
            self.pushes.try_charge(bytes)
        } else {
            Ok(self.pushes.charge(bytes))
        }
    }
}

/// The stores, groups or sorted rows of one push or pull query.
pub(crate) struct StateCharge {
    charge: Charge,
    bytes: usize,
}

impl StateCharge {
    pub fn new(account: &Account) -> Self {
        Self { charge: account.charge(0), bytes: 0 }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn resize(&mut self, bytes: usize) -> Result<(), Shortage> {
        let beyond = bytes.saturating_sub(FREE_STATE_BYTES).next_multiple_of(STATE_STEP_BYTES);
        let account = self.charge.account();
        if beyond > self.charge.bytes()
            && account.ceiling().is_some_and(|most| beyond > most / STATE_FRACTION)
        {
            return Err(account.refuse());
        }
        self.charge.try_resize(beyond)?;
        self.bytes = bytes;
        Ok(())
    }
}

fn query_bytes(query: &Query) -> usize {
    let is_stateful = query.sink.kind == SourceKind::Table || query.sources.len() > 1;
    let each = if is_stateful { STATEFUL_PARTITION_BYTES } else { PARTITION_BYTES };
    let partitions: usize = query.partitions.values().map(|it| it.unsigned_abs() as usize).sum();
    QUERY_BYTES + text_cost(&query.sql) + partitions * each
}

/// The memory of the stream, table, type or query that a record holds.
pub(crate) fn record_bytes(key: &str, value: Option<&[u8]>) -> usize {
    value.map(Shape::of).map_or(0, |shape| {
        OBJECT_BYTES + 2 * (key.len() + shape.bytes) + shape.tokens * TOKEN_BYTES
    })
}

/// The error for a push or pull query that has outgrown the budget.
pub(crate) fn query_too_large(shortage: Shortage) -> Refusal {
    Refusal::bad_statement(format_args!(
        "the push and pull queries of this server need more than they can get. {shortage} Read fewer rows or partitions, or keep the result in a table"
    ))
}

pub(crate) fn streams_bytes() -> Option<usize> {
    Memory::of_process().bytes(PersistentQueries).map(|bytes| bytes / 8 * 3)
}

pub(crate) fn log_lines_max() -> usize {
    Memory::of_process().cap_count(PersistentQueries, 32 * LOG_MESSAGE_CHARS_MAX, LOG_LINES_MAX)
}

pub(crate) fn log_records_bytes_max() -> usize {
    Memory::of_process().cap_count(PersistentQueries, 32, LOG_RECORDS_BYTES_MAX)
}

pub(crate) fn commands_bytes_max() -> usize {
    Memory::of_process().cap_count(PersistentQueries, 64, usize::MAX)
}

/// The buffer still holds the largest record.
pub(crate) fn producer_bytes(usual: &ProducerConfig) -> usize {
    let bytes = Memory::of_process().cap_count(PersistentQueries, 32, usual.buffer_bytes);
    bytes.max(usual.request_bytes_max)
}

pub(crate) fn prefetch_bytes() -> usize {
    let bytes = Memory::of_process().cap_count(PushQueries, 2 * PUSH_QUERIES_MAX, PREFETCH_BYTES);
    bytes.max(PREFETCH_BYTES_MIN)
}

/// Beyond it, a query fetches only for the partitions that have no queued record.
pub(crate) fn queued_bytes_max() -> usize {
    Memory::of_process().cap_count(PushQueries, 16, usize::MAX)
}

pub(crate) fn push_cache_bytes_max() -> usize {
    Memory::of_process().cap_count(PushQueries, 2 * PUSH_QUERIES_MAX, PUSH_CACHE_BYTES_MAX)
}

pub(crate) fn plans_bytes_max() -> usize {
    Memory::of_process().cap_count(PushQueries, 16, usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_query_gets_half_of_the_budget_and_a_small_one_always_runs() {
        let budget = Pool::of_process().account(PushQueries);
        budget.set_max(Some(2 << 20), "a.setting");
        let [mut one, mut two, mut small] = [(); 3].map(|()| StateCharge::new(&budget));
        let half = FREE_STATE_BYTES + (1 << 20);
        assert!(one.resize(half + 1).is_err());
        assert!(one.resize(half).is_ok() && two.resize(half).is_ok());
        assert!(
            small.resize(FREE_STATE_BYTES).is_ok() && small.resize(FREE_STATE_BYTES + 1).is_err()
        );
    }
}
