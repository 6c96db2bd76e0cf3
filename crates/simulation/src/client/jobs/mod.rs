//! A job queue that a share group processes with raw requests.
//!
//! The [`Submitter`] sets up the group, and produces jobs with and without transactions. The [`Worker`]s are the
//! group's members. The [`Monitor`] reads the dead-letter queue and the group's lag, and ends the workload.
//! `headwater-history` checks the events that all three record.

mod locks;
mod membership;
mod monitor;
mod submitter;
mod worker;

pub use monitor::Monitor;
pub use submitter::Submitter;
pub use worker::Worker;

use super::administrator::draw_replica_count;
use super::records::{RECORD_BYTES_MAX, value_of};
use super::workload::WorkloadContext;
use crate::agenda::{MS, Micros};
use crate::faults::Hazard;
use crate::random::Random;
use headwater_history::{Key, ShareEvent, ShareHistory, Value};
use headwater_protocol::records::{ReceivedBatches, Record};
use headwater_protocol::wire::Records;
use headwater_types::ErrorCode;

const GROUP_ID: &str = "workers";
const TOPIC: &str = "jobs";
const DEAD_LETTER_TOPIC: &str = "dlq.jobs";
const DEAD_LETTER_PARTITIONS: i32 = 2;

/// The pause after an error, in ms.
const RETRY_MS: u64 = 100;

/// The settings of the share group and its topic.
#[derive(Clone, Copy, Debug)]
pub struct JobsPlan {
    /// How many members the group has.
    pub workers: u32,
    partitions: i32,
    replicas: usize,
    min_in_sync: u64,
    delivery_limit: i16,
    record_locks: u32,
    lock: Micros,
}

impl JobsPlan {
    /// Draws random settings with which the topics survive the faults of `hazard`.
    pub fn draw(hazard: Hazard, machines: usize, random: &mut Random) -> Self {
        Self {
            workers: *random.pick(&[2, 3, 4, 6]).unwrap_or(&3),
            partitions: *random.pick(&[1, 2, 3, 5]).unwrap_or(&3),
            replicas: draw_replica_count(hazard, machines, random),
            min_in_sync: hazard.copies_min(),
            delivery_limit: *random.pick(&[2, 3, 5, 10]).unwrap_or(&5),
            record_locks: *random.pick(&[100, 2_000]).unwrap_or(&100),
            lock: random.between(1_000, 4_000) * MS,
        }
    }
}

/// The state that the job queue's clients share.
#[derive(Debug, Default)]
pub struct Jobs {
    history: ShareHistory,
    /// Whether the submitter has ended its last transaction.
    is_submitted: bool,
    /// Whether the monitoring client has seen that all jobs are finished.
    is_drained: bool,
}

impl Jobs {
    /// The initial state, before any job is submitted.
    pub fn new(plan: &JobsPlan) -> Self {
        Self { history: ShareHistory::new(plan.delivery_limit), ..Self::default() }
    }
}

/// Adds an event to the history.
fn record_event(event: ShareEvent, context: &mut WorkloadContext<'_>) {
    if let Some(name) = event.counted_as() {
        context.oracle.count(name);
    }
    if let Err(anomaly) = context.oracle.jobs().history.push(event) {
        context.oracle.violated("the history is one of a queue", anomaly.to_string());
    }
}

/// Reports a violation if the error is neither retriable nor listed in `may`. Clients treat such an error as fatal.
fn check_code(code: i16, may: &[ErrorCode], request: &str, context: &mut WorkloadContext<'_>) {
    let error = ErrorCode::from_code(code);
    if code != 0 && !error.is_some_and(|error| error.is_retriable() || may.contains(&error)) {
        context
            .oracle
            .violated("a share group gets no fatal error", format!("{request}: {error:?}"));
    }
}

fn key_of(partition: i32) -> Key {
    Key(partition.unsigned_abs())
}

/// Decodes the fetched records, skipping control batches.
fn records_in(records: Records) -> Result<Vec<Record>, String> {
    let found = ReceivedBatches::parse_fetched(records.into_memory().unwrap_or_default());
    if let Some(damage) = found.damage {
        return Err(damage.to_string());
    }
    let mut all = Vec::new();
    for batch in found.batches {
        let batch = batch.validate().map_err(|error| error.to_string())?;
        if !batch.header().attributes.is_control() {
            for record in batch.records(RECORD_BYTES_MAX).map_err(|error| error.to_string())? {
                all.push(record.map_err(|error| error.to_string())?);
            }
        }
    }
    Ok(all)
}

/// Decodes the job from a record's value.
fn job_in(record: &Record) -> Result<Value, String> {
    let value = record.value.as_deref().and_then(value_of);
    value.map(Value).ok_or_else(|| format!("offset {} holds no job", record.offset))
}
