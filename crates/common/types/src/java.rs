//! Java's number formatting and hash codes, for stored or sent bytes that must match Java's.

use std::fmt::{Debug, UpperExp};
use std::io::Write;

/// The text of `Double.toString`, such as `12.0` and `1.5E-7`.
pub fn double_text(number: f64) -> String {
    let mut text = Vec::with_capacity(24);
    write_float(number, &mut text);
    String::from_utf8(text).unwrap_or_default()
}

/// Appends the text of `Double.toString` or `Float.toString`, as of Java 19.
pub fn write_float(number: impl Debug + UpperExp + Into<f64> + Copy, out: &mut Vec<u8>) {
    let (wide, start): (f64, _) = (number.into(), out.len());
    // Writing to a vector cannot fail.
    if wide.is_infinite() {
        _ = out.write_all(if wide < 0.0 { b"-Infinity" } else { b"Infinity" });
    } else if wide.is_nan() || is_plain(wide) {
        _ = write!(out, "{number:?}");
    } else {
        _ = write!(out, "{number:E}");
        // Java prints at least two digits, and takes the nearest two.
        if !out.iter().skip(start).any(|byte| *byte == b'.') {
            out.truncate(start);
            _ = write!(out, "{number:.1E}");
        }
    }
}

/// Whether Java prints the number as digits without an exponent.
#[inline]
pub fn is_plain(number: f64) -> bool {
    number == 0.0 || (1e-3..1e7).contains(&number.abs())
}

/// `String.hashCode`.
pub fn hash(text: &str) -> i32 {
    text.encode_utf16().fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()))
}

/// Sorts entries into the order of a `HashMap` that got them one by one.
pub fn sort_as_hash_map<K: AsRef<str>, V>(entries: &mut [(K, V)]) {
    let buckets = (entries.len() * 4).div_ceil(3).next_power_of_two().max(16);
    entries.sort_by_cached_key(|(key, _)| {
        let hash = hash(key.as_ref()).cast_unsigned();
        (hash ^ (hash >> 16)) as usize % buckets
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_print_as_in_java() {
        let texts =
            "0.0 -0.0 12.0 0.001 9.9E-4 9999999.0 1.0E7 -1.5E-7 4.9E-324 NaN Infinity -Infinity";
        for text in texts.split(' ') {
            assert_eq!(double_text(text.parse().unwrap()), text);
        }
        for text in ["0.1", "1.0E10", "1.4E-45", "3.4028235E38"] {
            let mut out = b"0.".to_vec();
            write_float(text.parse::<f32>().unwrap(), &mut out);
            assert_eq!(&out[2..], text.as_bytes());
        }
    }

    #[test]
    fn hash_codes_match_java() {
        assert_eq!(hash("polygenelubricants"), i32::MIN);
        assert_eq!(hash("billing"), -109_829_509);
        // A character beyond 16 bits counts as two UTF-16 units.
        assert_eq!(hash("\u{1f600}"), 0xd83d * 31 + 0xde00);
    }
}
