//! The server's sizes under a memory limit. Without one, each has its usual value.
//!
//! `Budget::PersistentQueries` gives half to the catalog with its queries, three eighths to their buffers, caches and
//! stores, and the rest to the processing log, the producers and the last commands. `Budget::PushQueries` gives half
//! to the state of push and pull queries, and the rest to their buffers and to the plans.

use crate::access::SERVICE;
use crate::config::SqlConfig;
use crate::limits::{
    LOG_LINES_MAX, LOG_MESSAGE_CHARS_MAX, LOG_RECORDS_BYTES_MAX, PREFETCH_BYTES,
    PUSH_CACHE_BYTES_MAX, PUSH_QUERIES_MAX,
};
use crate::refusal::Refusal;
use headwater_http::{Charge, MemoryBudget, Shape, text_cost};
use headwater_producer::ProducerConfig;
use headwater_settings::Budget::{PersistentQueries, PushQueries};
use headwater_settings::Memory;
use headwater_sql_plan::{Catalog, Query};
use headwater_sql_syntax::SourceKind;
use std::fmt::Display;
use std::sync::Arc;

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
/// The state of one query gets at most this fraction of the budget.
const STATE_FRACTION: usize = 2;

pub(crate) struct Budgets {
    pub catalog: Arc<MemoryBudget>,
    /// The stores, groups, sorted rows and queued records of push and pull queries.
    pub transient: Arc<MemoryBudget>,
    /// The operator has not chosen the number of persistent queries.
    counts_queries: bool,
}

impl Budgets {
    pub fn new(config: &SqlConfig) -> Self {
        let half = |budget| Memory::of_process().bytes(budget).map(|bytes| bytes / 2);
        Self {
            catalog: MemoryBudget::of_state(
                SERVICE,
                "sql_catalog",
                &config.http,
                half(PersistentQueries),
            ),
            transient: MemoryBudget::new("transient_queries", half(PushQueries)),
            counts_queries: config.guards.persistent_queries_max.is_none(),
        }
    }

    /// The memory of a catalog whose records weigh `records_bytes`. A paused query counts, so that it can resume.
    pub fn catalog_bytes(&self, catalog: &Catalog, records_bytes: usize) -> usize {
        let queries = catalog.queries().filter(|_| self.counts_queries);
        records_bytes + queries.map(query_bytes).sum::<usize>()
    }
}

/// The stores, groups or sorted rows of one push or pull query.
pub(crate) struct StateCharge {
    budget: Arc<MemoryBudget>,
    charge: Charge,
    bytes: usize,
}

impl StateCharge {
    pub fn new(budget: &Arc<MemoryBudget>) -> Self {
        Self { budget: Arc::clone(budget), charge: budget.charge(), bytes: 0 }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The error continues a sentence such as "The queries".
    pub fn resize(&mut self, bytes: usize) -> Result<(), String> {
        let beyond = bytes.saturating_sub(FREE_STATE_BYTES);
        if let Some(most) = self.budget.limit().map(|limit| limit / STATE_FRACTION)
            && beyond > most
        {
            self.budget.count_rejection();
            return Err(format!("need more than {} KiB of memory for one query", most >> 10));
        }
        self.charge.resize(beyond).map_err(|over| over.to_string())?;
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
pub(crate) fn query_too_large(over: impl Display) -> Refusal {
    Refusal::bad_statement(format_args!(
        "the push and pull queries of this server {over}; read fewer rows or partitions, or keep the result in a table"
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

pub(crate) fn push_queries_max() -> usize {
    Memory::of_process().cap_count(PushQueries, 2 * QUERY_BYTES, PUSH_QUERIES_MAX)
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
        let budget = MemoryBudget::new("a", Some(2 << 20));
        let [mut one, mut two, mut small] = [(); 3].map(|()| StateCharge::new(&budget));
        let half = FREE_STATE_BYTES + (1 << 20);
        assert!(one.resize(half + 1).is_err());
        assert!(one.resize(half).is_ok() && two.resize(half).is_ok());
        assert!(
            small.resize(FREE_STATE_BYTES).is_ok() && small.resize(FREE_STATE_BYTES + 1).is_err()
        );
    }
}
