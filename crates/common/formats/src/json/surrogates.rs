//! Counts and logs the halves of surrogate pairs that U+FFFD replaces in records, because that changes data.
//!
//! Codecs know neither their service nor their topic, so the process has one count.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

static REPLACED: AtomicU64 = AtomicU64::new(0);

/// The replacements since the start of the process. A string counts again each time that it is read.
pub fn replaced_surrogates() -> u64 {
    REPLACED.load(Relaxed)
}

#[cold]
pub(super) fn count_replacement() {
    let total = REPLACED.fetch_add(1, Relaxed) + 1;
    if total.is_power_of_two() {
        tracing::warn!(total, "U+FFFD replaces half of a surrogate pair in a JSON string");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::scan::{Scanner, StrictScanner};

    /// No other unit test of this crate may read half of a pair, because they share the count.
    #[test]
    fn only_a_replacement_in_a_record_counts() {
        for (json, text, count) in [
            (r#""\ud83d\ude00 \ufffd \\ud83d""#, "\u{1f600} \u{fffd} \\ud83d", 0),
            (r#""cut \ud83d""#, "cut \u{fffd}", 1),
            (r#""\ude00\ud83d\u0041""#, "\u{fffd}\u{fffd}A", 2),
        ] {
            let before = replaced_surrogates();
            assert_eq!(Scanner::new(json).skip(0).unwrap(), json);
            assert_eq!(StrictScanner::new(json).string().unwrap(), text);
            assert_eq!(Scanner::new(json).string().unwrap(), text);
            assert_eq!(replaced_surrogates() - before, count, "{json}");
        }
    }
}
