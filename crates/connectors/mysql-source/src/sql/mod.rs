//! Parses the statements of the log. It does no I/O.
//!
//! The server has run each statement, so the parser need not validate it. It reads the parts that decide a table's
//! columns and key, and skips expressions and partitions. Any other part that it does not know fails the statement.

mod clause;
mod column;
mod parser;
mod statement;
mod tokens;

pub(crate) use clause::{Clause, Index, PRIMARY, Part, Placement};
pub(crate) use column::{Declared, Literal, Type};
pub(crate) use parser::Parser;
pub(crate) use statement::{Creation, Ddl, Environment, Statement};
pub(crate) use tokens::Dialect;
