//! PostgreSQL's replication messages, and the texts of its values.

#![no_main]
#![allow(dead_code, reason = "the connector uses the rest")]

#[path = "../../../crates/connectors/postgres-source/src/fields.rs"]
mod fields;
#[path = "../../../crates/connectors/postgres-source/src/pgoutput.rs"]
mod pgoutput;
#[path = "../../../crates/connectors/postgres-source/src/text.rs"]
mod text;

/// A row reserves room for as many cells as it claims.
const ROW_BYTES_MAX: usize = size_of::<fields::Cell>() << 16;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    headwater_fuzz::within(ROW_BYTES_MAX + 8192 + 1024 * data.len(), || message(data));
    if let Ok(value) = str::from_utf8(data) {
        let _ = (text::date(value), text::timestamp(value), text::zoned_time(value));
        let _ = (text::interval(value), text::bytea(value), text::bits(value));
        let _ = (text::money(value, 2), text::array(value), text::hstore(value));
        let quoted = value.replace('\\', "\\\\").replace('"', "\\\"");
        let items = text::array(&format!("{{\"{quoted}\",NULL}}"));
        assert_eq!(items, Some(vec![Some(value.to_owned()), None]));
    }
});

/// A message that is cut short never reads as a different one.
fn message(data: &[u8]) {
    let read = |data| pgoutput::frame(fields::Fields([b"w", &[0; 24][..], data].concat().into()));
    if let (Ok(whole), [start @ .., _]) = (read(data), data) {
        assert!(read(start).ok().is_none_or(|it| it == whole));
    }
}
