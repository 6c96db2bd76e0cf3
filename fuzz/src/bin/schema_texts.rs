//! Avro, Protobuf and JSON schemas: any text is refused, or it can be stored, compared and used.

#![no_main]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::indexing_slicing,
    reason = "a panic reports a finding"
)]

#[allow(dead_code, reason = "the other target uses the rest")]
#[path = "../../../crates/common/formats/tests/formats/garbage.rs"]
mod garbage;

libfuzzer_sys::fuzz_target!(|input: (u8, &str)| {
    let (choice, text) = input;
    std::sync::LazyLock::force(&garbage::CODECS);
    headwater_fuzz::within(garbage::allowed_bytes(text.as_bytes()), || {
        garbage::schema(choice, text)
    });
});
