//! The worker's sizes under a memory limit, and the estimated memory of a connector.
//!
//! The sources' unacknowledged records get a quarter of the budget's share. The connectors with their tasks borrow from the pool.
//! All tasks of the group count, because one worker may have to run them after the others have failed.

use crate::config::WorkerConfig;
use headwater_connector::Properties;
use headwater_http::StoredState;
use headwater_producer::ProducerConfig;
use headwater_settings::{Budget, Memory};

/// A task's clients, without their prefetched records.
const TASK_BYTES: usize = 128 << 10;
/// A consumer fetches so many bytes ahead of its sink.
const PREFETCH_BYTES: usize = 4 << 20;
/// Under a memory limit it gets the minimum up to this budget. Beyond it, both the prefetch and the number of tasks grow
/// with the square root of the budget.
const SMALL_BUDGET_BYTES: usize = 64 << 20;
const PREFETCH_BYTES_MIN: usize = 128 << 10;
/// A worker with an Iceberg catalog keeps this fraction of the connectors' budget for tables.
const TABLES_FRACTION: usize = 4;
/// A replay, a verification and the schemas of a converter each get this fraction of the budget.
const BUFFER_FRACTION: usize = 16;
/// The tables that the built-in catalog is loading or sending get so many bytes, or this fraction of the budget.
const CATALOG_BYTES: usize = 256 << 20;
const CATALOG_FRACTION: usize = 8;

/// The copies of a config that the worker keeps for the connector, and again for each task.
const CONFIG_COPIES: usize = 4;
const SETTING_BYTES: usize = 96;
/// A config counts in steps of this size, so a small edit, such as a new password, is rarely growth.
const CONFIG_STEP_BYTES: usize = 4 << 10;

pub(crate) fn budget(config: &WorkerConfig) -> StoredState {
    StoredState::new("connect", Budget::Connectors, "connectors", &config.http)
}

/// The memory that other connectors must leave to the tables.
pub(crate) fn tables_bytes(budget: &StoredState) -> usize {
    let share = || Memory::of_process().bytes(Budget::Connectors);
    budget.account().max().or_else(share).unwrap_or(0) / TABLES_FRACTION
}

/// A connector without tasks counts as one with a single task.
pub(crate) fn connector_bytes(config: &Properties, tasks: usize, batch_bytes: usize) -> usize {
    let settings = config.iter().map(|(name, value)| SETTING_BYTES + name.len() + value.len());
    let copies = CONFIG_COPIES * settings.sum::<usize>().next_multiple_of(CONFIG_STEP_BYTES);
    // A sink holds the records that it writes, and the next ones.
    let task = copies + TASK_BYTES + 2 * prefetch_bytes() + batch_bytes;
    task.saturating_mul(tasks.max(1)).saturating_add(copies)
}

pub(crate) fn source_buffer_bytes(usual: usize) -> usize {
    Memory::of_process().cap_count(Budget::Connectors, 4, usual)
}

pub(crate) fn prefetch_bytes() -> usize {
    Memory::of_process().bytes(Budget::Connectors).map_or(PREFETCH_BYTES, prefetch_within)
}

fn prefetch_within(budget: usize) -> usize {
    let square =
        budget.saturating_mul(PREFETCH_BYTES_MIN / (SMALL_BUDGET_BYTES / PREFETCH_BYTES_MIN));
    square.isqrt().clamp(PREFETCH_BYTES_MIN, PREFETCH_BYTES)
}

/// Under a memory limit, a producer's default buffer still holds the largest record.
pub(crate) fn fit_largest_record(producer: &mut ProducerConfig) {
    if Memory::of_process().limit().is_some() {
        producer.buffer_bytes = producer.buffer_bytes.max(producer.request_bytes_max);
    }
}

pub(crate) fn buffer_bytes(usual: usize) -> usize {
    Memory::of_process().cap_count(Budget::Connectors, BUFFER_FRACTION, usual)
}

pub(crate) fn catalog_bytes() -> usize {
    Memory::of_process().cap_count(Budget::Connectors, CATALOG_FRACTION, CATALOG_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_tasks_grows_with_the_budget() {
        let tasks = |budget: usize| budget / (TASK_BYTES + 2 * prefetch_within(budget));
        for budget in [16 << 20, 64 << 20, 256 << 20, 1 << 30] {
            assert!(tasks(4 * budget) >= 2 * tasks(budget), "{budget}");
        }
    }
}
