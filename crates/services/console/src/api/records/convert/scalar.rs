//! Numbers as Kafka's serializers write them (big-endian), and UUIDs.

use headwater_formats::java::write_float;
use std::fmt::{Debug, UpperExp};

/// The bytes of a type with a fixed size. `name` has its article.
pub fn sized<const N: usize>(bytes: &[u8], name: &str) -> Result<[u8; N], String> {
    bytes.try_into().map_err(|_| format!("{name} has {N} bytes, but these are {}", bytes.len()))
}

/// A number as JSON. JSON has no infinity and no NaN, so those become strings.
pub fn float(number: impl Debug + UpperExp + Into<f64> + Copy) -> String {
    let (wide, mut text): (f64, _) = (number.into(), Vec::new());
    write_float(number, &mut text);
    let text = String::from_utf8_lossy(&text);
    if wide.is_finite() { text.into_owned() } else { format!("\"{text}\"") }
}

/// A JSON string for 16 bytes, or for the text that Kafka's `UUIDSerializer` writes.
pub fn uuid(bytes: &[u8]) -> Result<String, String> {
    const DASHES: [usize; 4] = [8, 13, 18, 23];
    let fits = |(at, byte): (usize, &u8)| match DASHES.contains(&at) {
        true => *byte == b'-',
        false => byte.is_ascii_hexdigit(),
    };
    if bytes.len() == 36 && bytes.iter().enumerate().all(fits) {
        return Ok(format!("\"{}\"", String::from_utf8_lossy(bytes)));
    }
    let mut text = hex::encode(sized::<16>(bytes, "A binary UUID")?);
    DASHES.into_iter().for_each(|at| text.insert(at, '-'));
    Ok(format!("\"{text}\""))
}
