//! A table's columns and key, whether the catalog or the log has described them.

use crate::cell::Cell;
use crate::charset::Charset;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Kind {
    Int {
        bytes: usize,
        is_unsigned: bool,
    },
    /// Debezium sends `FLOAT(M,D)` with 64 bits.
    Float {
        has_scale: bool,
    },
    Double,
    Decimal {
        precision: u8,
        scale: u8,
    },
    Bit(usize),
    Year,
    Date,
    /// The three kinds of times have their digits after the point.
    Time(usize),
    DateTime(usize),
    Timestamp(usize),
    /// The length is the most characters of `CHAR` and `VARCHAR`.
    Text {
        charset: Charset,
        length: Option<usize>,
    },
    /// `BINARY` is filled with zeros up to its length. Other bytes have 0 here.
    Binary {
        filled: usize,
    },
    Enum(Vec<String>),
    Set(Vec<String>),
    Json,
    Point,
    Geometry,
    Vector,
    /// MariaDB's `UUID`, and its `INET4` and `INET6` with their bytes. The log has them as `BINARY`.
    Uuid,
    Inet(usize),
    Unknown,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Column {
    pub name: String,
    pub kind: Kind,
    pub is_optional: bool,
    /// `Null` also stands for an expression.
    pub default: Cell,
    /// The most bytes of `CHAR`, `VARCHAR`, `BINARY` and `VARBINARY`.
    pub bytes_max: Option<usize>,
    /// `TINYINT(1)`, for which `BOOLEAN` stands.
    pub is_boolean: bool,
    pub comment: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Definition {
    pub columns: Vec<Column>,
    /// The places of the primary key's columns, or else those of a unique key without nulls.
    pub key: Vec<usize>,
    /// In a system-versioned table, the place of the column that ends a row's life. It may be a hidden one.
    pub row_end: Option<usize>,
    /// The log has up to so many hidden columns at the end, for MariaDB's long unique keys.
    pub hashes_max: usize,
}

impl Definition {
    /// Bytes that are equal for two states of one row, whether a query or the log has brought them.
    pub(crate) fn identity(&self, cells: &[Cell]) -> Vec<u8> {
        let key: Vec<_> = self.key.iter().map(|place| cells.get(*place)).collect();
        format!("{key:?}").into_bytes()
    }
}
