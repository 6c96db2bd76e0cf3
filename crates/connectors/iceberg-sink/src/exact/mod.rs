//! Rows that keep each value, as a topic's table has them.
//!
//! A value goes into the first column of its field that holds it exactly. Otherwise it gets a further column of its own
//! type, or else it is JSON text. `place.rs` decides this. `encode.rs` follows the decision, and `grow.rs` adds the
//! columns that it asks for.

mod encode;
mod fit;
mod grow;
mod place;
mod room;
mod scalar;
mod text;
mod union;

pub(crate) use grow::grown;
pub(crate) use place::{KEY_FIELD, Role, Scope, is_optional_doc};
pub(crate) use room::{Changes, Size};
pub(crate) use text::put_json;

/// The property of a table that was created under these rules, and their version. The columns of any other table keep
/// getting converted values, because queries rely on them.
pub(crate) const PROPERTY: (&str, &str) = ("headwater.exact-values.version", "1");
