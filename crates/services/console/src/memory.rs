//! Estimates the memory of a call before its input is parsed, and sizes the reads under a memory limit.

use headwater_formats::limits::AVRO_OUTPUT_BYTES_MAX;
use headwater_http::{MemoryBudget, Shape, Tier};
use headwater_settings::{Budget, Memory};
use std::sync::{Arc, LazyLock};

const PRODUCE_PATH: &str = "/api/records/produce";

/// The estimated memory of a read of records with the smallest buffer.
pub(crate) const READING_BYTES: usize = 512 << 10;
const BUFFER_BYTES_MIN: usize = 128 << 10;
/// A larger buffer gets this fraction of the budget.
const BUFFER_FRACTION: usize = 64;
/// The charts of a cluster get this fraction of the budget.
const HISTORY_FRACTION: usize = 4;

/// The short and the long reads of all clusters.
pub(crate) static SHORT_READINGS: LazyLock<Arc<MemoryBudget>> =
    LazyLock::new(|| pool("console_reads"));
pub(crate) static LONG_READINGS: LazyLock<Arc<MemoryBudget>> =
    LazyLock::new(|| pool("console_long_reads"));

/// Half of the budget. One read always fits.
fn pool(name: &'static str) -> Arc<MemoryBudget> {
    let bytes = Memory::of_process().bytes(Budget::ConsoleReads);
    MemoryBudget::new(name, bytes.map(|bytes| (bytes / 2).max(READING_BYTES)))
}

/// The number of values in the charts of a cluster.
pub(crate) fn history_values_max(usual: usize) -> usize {
    Memory::of_process().cap_count(Budget::ConsoleReads, HISTORY_FRACTION * size_of::<f64>(), usual)
}

/// Short and long reads each get half of the budget.
pub(crate) fn readings_max(usual: usize) -> usize {
    Memory::of_process().cap_count(Budget::ConsoleReads, 2 * READING_BYTES, usual)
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
