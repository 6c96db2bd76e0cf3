//! Counts and logs the texts in records that are not UTF-8, because replacing their bytes changes data.
//!
//! Codecs know neither their service nor their topic, so the process has one count.

use std::borrow::Cow;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

static INVALID: AtomicU64 = AtomicU64::new(0);

/// The invalid texts since the start of the process. A text counts again each time that it is read.
pub fn invalid_utf8_texts() -> u64 {
    INVALID.load(Relaxed)
}

/// As in Java, U+FFFD replaces bytes that are not UTF-8.
pub fn lossy_utf8(bytes: &[u8]) -> Cow<'_, str> {
    // The strict check is the faster one.
    str::from_utf8(bytes).map_or_else(|_| replace(bytes), Cow::Borrowed)
}

#[cold]
fn replace(bytes: &[u8]) -> Cow<'_, str> {
    let total = INVALID.fetch_add(1, Relaxed) + 1;
    if total.is_power_of_two() {
        tracing::warn!(total, "U+FFFD replaces bytes of a record that are not UTF-8");
    }
    String::from_utf8_lossy(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_invalid_text_counts() {
        assert_eq!(lossy_utf8("a\u{fffd}".as_bytes()), "a\u{fffd}");
        assert_eq!(invalid_utf8_texts(), 0);
        assert_eq!(lossy_utf8(b"\xffa\xc3"), "\u{fffd}a\u{fffd}");
        assert_eq!(invalid_utf8_texts(), 1);
    }
}
