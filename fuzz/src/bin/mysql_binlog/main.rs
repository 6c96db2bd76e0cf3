//! MySQL's binary log. The first byte chooses among an event, a table with its rows, binary JSON and a set of GTIDs.

#![no_main]
#![allow(dead_code, reason = "the connector uses the rest")]
#![allow(clippy::expect_used, reason = "a panic reports a finding")]

extern crate self as headwater_mysql;
extern crate self as mysql_async;

#[path = "../../../../crates/connectors/mysql-source/src"]
mod source {
    pub mod cell;
    pub mod charset;
    pub mod column;
    pub mod event;
    pub mod gtid;
    pub mod input;
    pub mod jsonb;
    pub mod position;
    pub mod statement;
    pub mod table_map;
}
mod stubs;

use bytes::Bytes;
use headwater_connector::Error;
use input::Input;
use source::{cell, charset, column, event, gtid, input, jsonb, position, statement, table_map};
use stubs::{self as catalog, CHARSETS, GnoInterval, Session, Sid, Value};

libfuzzer_sys::fuzz_target!(init: std::sync::LazyLock::force(&CHARSETS), |data: &[u8]| {
    // A compressed event may be a thousand times as long as its bytes.
    headwater_fuzz::within((64 << 20) + 8192 * data.len(), || read(data));
});

fn read(data: &[u8]) {
    match data {
        [b'E', code, rest @ ..] => drop(event::Event::parse(*code, 0, 1, rest, &CHARSETS)),
        [flavor @ (b'R' | b'M'), rest @ ..] => {
            drop(rows(&Bytes::copy_from_slice(rest), *flavor == b'M'))
        }
        [b'J', rest @ ..] => {
            let Ok(json) = jsonb::print(rest) else { return };
            assert!(json.len() <= 1024 + 128 * rest.len(), "{} bytes", json.len());
            serde_json::from_str::<&serde_json::value::RawValue>(&json).expect(&json);
        }
        [b'G', rest @ ..] => {
            let Some(set) = gtid::GtidSet::parse(&String::from_utf8_lossy(rest)) else { return };
            assert!(set.contains(&set));
            assert_eq!(gtid::GtidSet::parse(&set.to_string()), Some(set));
        }
        _ => {}
    }
}

/// Reads a table map after its length, and then values of its columns to the end.
fn rows(bytes: &Bytes, is_mariadb: bool) -> Result<(), Error> {
    let mut input = Input(bytes);
    let mut head = Input(input.counted()?);
    table_map::name(&mut head)?;
    let Some(map) = table_map::TableMap::read(head, is_mariadb)? else { return Ok(()) };
    let table = map.define(&column::Definition::default(), &CHARSETS);
    assert_eq!(map.define(&table, &CHARSETS), table);
    let is_known = table.columns.iter().all(|it| it.kind != column::Kind::Unknown);
    assert_eq!(map.borrow(&table).is_some(), is_known);
    for (logged, column) in map.columns.iter().zip(&table.columns).cycle().take(bytes.len()) {
        cell::Cell::of_log(logged.storage, &column.kind, &mut input, bytes)?;
    }
    Ok(())
}
