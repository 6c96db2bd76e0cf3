//! Records in Avro, Protobuf and JSON: any bytes are refused, or they give a value of the schema.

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

libfuzzer_sys::fuzz_target!(|input: (u8, &[u8])| {
    let (choice, bytes) = input;
    std::sync::LazyLock::force(&garbage::CODECS);
    headwater_fuzz::within(garbage::allowed_bytes(bytes), || garbage::record(choice, bytes));
});
