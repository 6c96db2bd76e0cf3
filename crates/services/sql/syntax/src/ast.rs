//! The tree of a statement.
//!
//! Names are in upper case unless the user quoted them. Equality ignores positions. `Display` writes SQL
//! that parses back to an equal tree.

mod expr;
mod query;
mod standard;
mod statement;

pub use expr::*;
pub use query::*;
pub use standard::*;
pub use statement::*;
