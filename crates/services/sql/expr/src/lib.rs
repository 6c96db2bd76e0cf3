//! Typed expressions and the functions of streaming SQL.
//!
//! This crate is a part of `headwater-sql`. Any release may change its items.
//!
//! `bind` checks the types of an expression once. The result, a [`Bound`], computes a value for
//! each row. [`Functions`] is the one table of scalar, aggregate and table functions.
//!
//! ```
//! use headwater_formats::Value;
//! use headwater_sql_expr::{Category, Functions, bind};
//! use headwater_sql_syntax::{Column, SqlType, Types, parse_expr};
//!
//! let mut functions = Functions::new();
//! functions
//!     .define("HALF", Category::Mathematical, "Divides a number by two.")
//!     .scalar("(number DOUBLE) -> DOUBLE", |args| Ok((args.double(0)? / 2.0).into()));
//! functions.check()?;
//!
//! let columns = vec![Column::value("SEATS", SqlType::Integer)];
//! let bound = bind(&parse_expr("half(seats + 1)", &Types::new())?, &columns, &functions)?;
//! assert_eq!(bound.eval(&[Value::Int32(4)])?, Value::Float64(2.5));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Internals
//!
//! A new scalar function is one entry in `scalar`, and `cargo xtask codegen` adds it to the docs. The crate does no
//! I/O. It must not use ksqlDB's code or wording, which are not open source.

mod aggregate;
mod bind;
mod bounds;
mod cast;
mod clock;
mod constant;
mod decimal;
mod error;
mod eval;
mod functions;
mod order;
mod scalar;
mod table;
mod text;
mod types;

pub use aggregate::{
    Aggregate, BoundAggregate, LIMIT_WARNING, Multiset, NoMultiset, bind_aggregate, sort_key,
};
pub use bind::{Bound, Scope, bind, bind_condition, comparison_type};
pub use bounds::{ITEMS_MAX, VALUE_BYTES_MAX, weight};
pub(crate) use bounds::{check_bytes, check_items};
pub use cast::cast;
pub use constant::{constant_as, key_as, keys_as};
pub use error::EvalError;
pub(crate) use error::OVERFLOW_WRAPS;
pub use functions::{Args, Call, Category, Function, FunctionKind, Functions, Scalar, Signature};
pub use order::{compare, compare_rows, equal};
pub use scalar::TimePattern;
pub use table::{BoundTable, bind_table};
pub use text::to_text;
