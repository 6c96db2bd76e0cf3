//! SQL scripts: any text is refused, or its statements can be printed and parsed again.

#![no_main]

#[path = "../../../crates/services/sql/syntax/tests/syntax/garbage.rs"]
mod garbage;

libfuzzer_sys::fuzz_target!(|text: &str| {
    garbage::script(text);
});
