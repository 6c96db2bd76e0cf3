//! The syntax of streaming SQL: types, the tree of a statement, and the parser.
//!
//! This crate is a part of `headwater-sql`. Any release may change its items.
//!
//! [`split`] cuts a script into statements, and [`Piece::parse`] parses one of them. The two steps are
//! separate because a statement may use the types and variables that earlier ones define.
//!
//! ```
//! use headwater_sql_syntax::{Statement, Types, Variables, split};
//!
//! let mut variables = Variables::default();
//! let mut printed = Vec::new();
//! for piece in split("DEFINE least = '10'; select city from orders where total > ${least};")? {
//!     match piece.parse(&Types::new(), &variables)? {
//!         Statement::Define { name, value } => variables.define(&name, &value),
//!         other => printed.push(other.to_string()),
//!     }
//! }
//! assert_eq!(printed, ["SELECT CITY FROM ORDERS WHERE TOTAL > 10"]);
//! # Ok::<(), headwater_sql_syntax::SqlError>(())
//! ```
//!
//! # Internals
//!
//! The parser bounds the depth of a tree, so walks over it may recurse. A tree prints as text that parses to the
//! same tree. The crate does no I/O. It must not use ksqlDB's code, grammar or wording, which are not open source.

mod ast;
mod bounds;
mod error;
mod keywords;
mod lexer;
mod parser;
mod print;
mod script;
mod types;
mod variables;

pub use ast::*;
pub use bounds::{DECIMAL_DIGITS_MAX, DEPTH_MAX, STATEMENT_BYTES_MAX};
pub use error::{Position, SqlError, nearest};
pub use keywords::keywords;
pub use parser::{
    parse_columns, parse_duration_ms, parse_expr, parse_name, parse_statement, parse_type,
};
pub use print::{Identifier, Quoted, Text};
pub use script::{Piece, is_complete, split};
pub use types::{Column, Role, SqlType, Types};
pub use variables::Variables;
