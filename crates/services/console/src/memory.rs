//! Estimates the memory of a call before its input is parsed, and sizes the reads under a memory limit.

use headwater_formats::limits::AVRO_OUTPUT_BYTES_MAX;
use headwater_http::{BATCH_BYTES, Shape, Tier};
use headwater_settings::{Account, Budget, Charge, Memory, Pool, Shortage};
use std::sync::LazyLock;
use std::time::Duration;
use tokio::time::Instant;

const PRODUCE_PATH: &str = "/api/records/produce";

/// The estimated memory of a read of records with the smallest buffer.
const READING_BYTES: usize = BATCH_BYTES + (512 << 10);
const RETRY_PAUSE: Duration = Duration::from_millis(20);
const BUFFER_BYTES_MIN: usize = 128 << 10;
/// A larger buffer gets this fraction of the budget.
const BUFFER_FRACTION: usize = 64;
/// The charts of a cluster get this fraction of the budget.
const HISTORY_FRACTION: usize = 4;

/// The short and the long reads of all clusters.
pub(crate) static SHORT_READINGS: LazyLock<Account> =
    LazyLock::new(|| Pool::of_process().account(Budget::ConsoleReads));
pub(crate) static LONG_READINGS: LazyLock<Account> =
    LazyLock::new(|| Pool::of_process().named_account(Budget::ConsoleReads, "console_long_reads"));

/// The number of values in the charts of a cluster.
pub(crate) fn history_values_max(usual: usize) -> usize {
    Memory::of_process().cap_count(Budget::ConsoleReads, HISTORY_FRACTION * size_of::<f64>(), usual)
}

/// Waits a while for the memory of a read. One read of each kind always fits.
pub(crate) async fn charge_reading(account: &Account, wait: Duration) -> Result<Charge, Shortage> {
    let (mut charge, deadline) = (account.charge(0), Instant::now() + wait);
    while account.used() > 0 && !charge.resize_if_room(READING_BYTES) {
        if Instant::now() >= deadline {
            return Err(account.refuse());
        }
        // The pool notifies nobody.
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    charge.resize(READING_BYTES);
    Ok(charge)
}

/// The size of a buffer for records or rows.
pub(crate) fn buffer_bytes(usual: usize) -> usize {
    Memory::of_process()
        .cap_count(Budget::ConsoleReads, BUFFER_FRACTION, usual)
        .max(BUFFER_BYTES_MIN)
}

/// Any string may be a schema, a script or a condition, apart from those of a record without a schema.
pub(crate) fn estimate(path: &str, body: &[u8]) -> (Tier, usize) {
    let shape = Shape::of(body);
    if !path.ends_with(PRODUCE_PATH) {
        return (Tier::High, shape.tree_with_strings());
    }
    // An escape may hide a letter of the format's name.
    let text = str::from_utf8(body).unwrap_or_default();
    let may_have_schema = [r#""schema""#, r"\u006", r"\u007"].iter().any(|it| text.contains(it));
    // Producing calls only the registry.
    (Tier::Middle, if may_have_schema { shape.tree_with_strings() } else { shape.tree() })
}

/// The memory to encode JSON with a stored schema. Its patterns are compiled, and its defaults may fill each object.
pub(crate) fn of_encoding(json: &str, schema_bytes: usize) -> usize {
    let defaults = Shape::of(json.as_bytes()).objects.saturating_mul(schema_bytes);
    defaults.min(AVRO_OUTPUT_BYTES_MAX).max(schema_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_value_costs_as_much_as_its_schema() {
        let huge = AVRO_OUTPUT_BYTES_MAX + 1;
        assert_eq!(of_encoding("1", huge), huge);
        assert_eq!(of_encoding("[{},{},{}]", 1 << 20), 3 << 20);
        assert_eq!(of_encoding("[{},{},{}]", AVRO_OUTPUT_BYTES_MAX), AVRO_OUTPUT_BYTES_MAX);
    }
}
