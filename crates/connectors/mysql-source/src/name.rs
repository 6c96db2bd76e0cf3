//! The full name of a table.

use headwater_mysql::quote_name;
use std::fmt::{self, Display};

/// A name without a table stands for a database.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Name {
    pub database: String,
    pub table: String,
}

impl Name {
    pub(crate) fn new(database: &str, table: &str) -> Self {
        Self { database: database.to_owned(), table: table.to_owned() }
    }

    pub(crate) fn quoted(&self) -> String {
        format!("{}.{}", quote_name(&self.database), quote_name(&self.table))
    }

    pub(crate) fn lowercase(&self) -> Self {
        Self { database: self.database.to_lowercase(), table: self.table.to_lowercase() }
    }

    /// Whether DDL on this table or database may concern `other`.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        is_same(&self.database, &other.database)
            && (self.table.is_empty() || is_same(&self.table, &other.table))
    }
}

impl Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.database, self.table)
    }
}

/// Compares without regard to case, as the server does for columns and indexes.
pub(crate) fn is_same(one: &str, other: &str) -> bool {
    one.eq_ignore_ascii_case(other)
        || (!one.is_ascii() && one.to_lowercase() == other.to_lowercase())
}
