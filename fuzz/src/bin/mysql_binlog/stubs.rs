//! Replaces the driver and the server, so that the parsers build without them.

use crate::charset::Charsets;
use headwater_connector::Error;
use std::pin::pin;
use std::sync::LazyLock;
use std::task::{Context, Poll, Waker};

/// A collation's id is the index of its character set.
const NAMES: [&str; 7] = ["utf8mb4", "binary", "utf32", "utf16", "gbk", "latin1", "sjis"];

pub(crate) static CHARSETS: LazyLock<Charsets> = LazyLock::new(|| {
    match pin!(Charsets::read(&mut Session)).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(Ok(charsets)) => charsets,
        _ => unreachable!("the session neither waits nor fails"),
    }
});

pub struct Session;

impl Session {
    /// Lists the character sets or the collations.
    pub async fn query(&mut self, _: &str) -> Result<Vec<Row>, Fault> {
        Ok((0..).zip(NAMES).map(|(id, name)| Row(id, name.to_owned())).collect())
    }

    /// Converts each code that the connector asks about to the same character.
    pub async fn row(&mut self, sql: &str) -> Result<Row, Fault> {
        Ok(Row(0, "é".repeat(if sql.contains("sjis") { 188 } else { 256 })))
    }
}

pub struct Row(u64, String);

impl Row {
    pub fn text(&self, _: usize) -> &str {
        &self.1
    }

    pub fn number(&self, index: usize) -> u64 {
        if index == 0 { self.0 } else { 1 }
    }
}

pub struct Fault {
    pub error: Error,
}

impl From<Fault> for Error {
    fn from(fault: Fault) -> Self {
        fault.error
    }
}

pub fn quote_name(name: &str) -> String {
    format!("`{}`", name.replace('`', "``"))
}

#[allow(clippy::upper_case_acronyms, reason = "the driver's spelling")]
pub enum Value {
    NULL,
    Int(i64),
    UInt(u64),
    Float(f32),
    Double(f64),
    Bytes(Vec<u8>),
    Date(u16, u8, u8, u8, u8, u8, u32),
    Time(bool, u32, u8, u8, u8, u32),
}
