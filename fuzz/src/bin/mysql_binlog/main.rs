//! MySQL's binary log. The first byte chooses among an event, a table with its rows, binary JSON, a set of GTIDs and
//! a script of DDL.

#![no_main]
#![allow(dead_code, unused_imports, reason = "the connector uses the rest")]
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
    pub mod name;
    pub mod position;
    pub mod schema;
    pub mod sql;
    pub mod table_map;
}
mod stubs;

use bytes::Bytes;
use headwater_connector::Error;
use input::Input;
use source::{
    cell, charset, column, event, gtid, input, jsonb, name, position, schema, sql, table_map,
};
use stubs::{CHARSETS, Session, Value, quote_name};

libfuzzer_sys::fuzz_target!(init: std::sync::LazyLock::force(&CHARSETS), |data: &[u8]| {
    // A compressed event may be a thousand times as long as its bytes.
    headwater_fuzz::within((64 << 20) + 8192 * data.len(), || read(data));
});

fn read(data: &[u8]) {
    match data {
        [b'E', code, rest @ ..] => {
            let header = event::Header { code: *code, server: 1, ..Default::default() };
            drop(event::Event::parse(header, rest, &CHARSETS, *code > 127));
        }
        [b'D', mode, rest @ ..] => {
            let sql_mode = u64::from(mode & 5) | u64::from(mode & 8) << 17;
            migrate(
                &String::from_utf8_lossy(rest),
                sql::Dialect { is_mariadb: mode & 2 != 0, sql_mode },
            );
        }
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

/// Applies each line, and then undoes all. Each stored definition must give the same text again.
fn migrate(script: &str, dialect: sql::Dialect) {
    let environment = sql::Environment { dialect, database: "d", server_charset: Some("latin1") };
    let (mut all, mut applied) = (schema::Schema::new(dialect.is_mariadb, false), Vec::new());
    all.set_database("d", Some("utf8mb4"), true);
    for line in script.lines() {
        let sql::Statement::Ddl(ddl) = sql::Statement::parse(line, environment) else { continue };
        all.apply(&ddl);
        for table in ddl.names().iter().filter_map(|it| all.table(it)) {
            let again =
                schema::Table::parse(&table.to_string(), sql::Dialect { sql_mode: 0, ..dialect });
            assert_eq!(again.expect("the stored form").columns, table.columns);
            let definition = table.resolve(&CHARSETS);
            assert!(definition.key.iter().all(|it| *it < definition.columns.len()));
        }
        applied.push(ddl);
    }
    applied.iter().rev().for_each(|it| all.undo(it));
}

/// Reads a table map after its length, and then values of its columns to the end.
fn rows(bytes: &Bytes, is_mariadb: bool) -> Result<(), Error> {
    let mut input = Input(bytes);
    let mut head = Input(input.counted()?);
    table_map::name(&mut head)?;
    let Some(map) = table_map::TableMap::read(head, is_mariadb)? else { return Ok(()) };
    let table = map.define(&column::Definition::default(), &CHARSETS);
    assert_eq!(map.define(&table, &CHARSETS), table);
    assert!(map.check(table.clone(), &CHARSETS).is_none_or(|it| it == table));
    for (logged, column) in map.columns.iter().zip(&table.columns).cycle().take(bytes.len()) {
        cell::Cell::of_log(logged.storage, &column.kind, &mut input, bytes)?;
    }
    Ok(())
}
