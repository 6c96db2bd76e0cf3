//! Values as the REST API spells them in JSON.
//!
//! Times are ISO 8601 in UTC, bytes are Base64, and structs and maps are objects.

use crate::Error;
use crate::json::{self, Dialect, JsonReader};
use crate::scalar::mismatch;
use bytes::Bytes;
use headwater_formats::Value;
use headwater_sql_syntax::Column;

/// Appends a row as an array. An error leaves `out` as it was.
///
/// # Errors
///
/// A value does not have the type of its column.
pub fn write_row(row: &[Value], columns: &[Column], out: &mut Vec<u8>) -> Result<(), Error> {
    crate::writer::check_count(row, columns.len())?;
    let start = out.len();
    out.push(b'[');
    for (value, column) in row.iter().zip(columns) {
        json::write_value(value, &column.ty, Dialect::Rest, out)
            .inspect_err(|_| out.truncate(start))?;
        out.push(b',');
    }
    out.pop_if(|last| *last == b',');
    out.push(b']');
    Ok(())
}

/// Reads objects whose members are columns, as `/inserts-stream` takes them.
pub struct ObjectReader(JsonReader);

impl ObjectReader {
    /// The reader for these columns.
    pub fn new(columns: &[Column]) -> Self {
        Self(JsonReader::of_columns(columns, Dialect::Rest))
    }

    /// Returns one value for each column. A missing column is null.
    ///
    /// # Errors
    ///
    /// The text is not an object, a name is unknown or repeated, or a value does not fit its column.
    pub fn read(&self, json: &Bytes) -> Result<Vec<Value>, Error> {
        let mut row = Vec::new();
        if self.0.read(json, &mut row)?.is_none() {
            return Err(mismatch("a JSON object", "null").into());
        }
        Ok(row)
    }
}
