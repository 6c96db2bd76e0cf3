//! The parser and the printer, through their public interface.

// A test that meets what it does not expect ends there.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::panic)]

mod bounds;
mod errors;
mod garbage;
mod random;
mod scripts;
mod standard;
mod statements;
mod views;

use headwater_sql_syntax::{Expr, Types, parse_expr};

fn expr(text: &str) -> Expr {
    parse_expr(text, &Types::new()).unwrap_or_else(|error| panic!("{text}: {error}"))
}
