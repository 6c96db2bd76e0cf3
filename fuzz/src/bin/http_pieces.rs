//! A body of JSON values: their ends do not depend on the size of the chunks, and a JSON parser finds the same ends.

#![no_main]

#[path = "../../../crates/service-common/http/src/scan.rs"]
mod scan;

use serde_json::{Deserializer, Value};

libfuzzer_sys::fuzz_target!(|input: (u8, &[u8])| {
    let (chunk_bytes, body) = input;
    let found = ends(body, usize::MAX);
    assert_eq!(ends(body, usize::from(chunk_bytes) + 1), found);
    let (mut values, mut found) =
        (Deserializer::from_slice(body).into_iter::<Value>(), found.into_iter());
    while let Some(Ok(value)) = values.next() {
        if value.is_object() || value.is_array() {
            assert_eq!(found.next(), Some(values.byte_offset()));
        }
    }
});

fn ends(body: &[u8], chunk_bytes: usize) -> Vec<usize> {
    let (mut scan, mut ends, mut received) = (scan::Scan::default(), Vec::new(), 0);
    for mut chunk in body.chunks(chunk_bytes) {
        received += chunk.len();
        while let Some(end) = scan.end_of_value(chunk) {
            chunk = chunk.split_at(end).1;
            ends.push(received - chunk.len());
        }
    }
    ends
}
