//! Rows as JSON, in records and in the REST API.

mod copy;
mod envelope;
mod read;
mod time;
mod write;

pub use copy::{Content, JsonCopier, Places};
pub(crate) use envelope::{Envelopes, parse_schema};
pub(crate) use read::JsonReader;
pub(crate) use write::{JsonWriter, write_value};

use headwater_formats::Value;
use headwater_sql_syntax::SqlType;

/// Reads the text of a time in a record. PostgreSQL also has `infinity` and `-infinity`.
pub(crate) fn parse_time(text: &str, ty: &SqlType) -> Option<Value> {
    time::parse(text, ty).or_else(|| crate::cdc::parse_infinity(text, ty))
}

/// The place in which JSON stands.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// A record. Times are numbers, and may also be read from text. The reader skips unknown names and cuts the fraction off an
    /// integer.
    Record,
    /// The REST API. Times are text. Names may be quoted. The reader refuses such fractions, unknown names and repeated ones.
    Rest,
}
