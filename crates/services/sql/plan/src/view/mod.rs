//! Standard SQL as a materialized view: any joins, subqueries, set operations and top-N.
//!
//! `planner` turns the statement into a [`View`], which is a graph of relational operators. The catalog stores
//! that graph, so a better planner changes no running view. `run` builds its topology.
//!
//! Each operator takes and gives changes: a row with the count of copies that enter, or leave if it is negative. An
//! update is the old row out and the new row in. The result needs three rules:
//!
//! - A row leaves on the path on which it has entered, so no count becomes negative. Hence expressions must be
//!   deterministic.
//! - Each change arrives exactly once, so a view always runs with transactions.
//! - Changes on different paths may overtake each other. So a key of the result can have several rows for a moment.

mod graph;
mod planner;
mod run;

pub use graph::View;
pub(crate) use planner::{Planned, plan};
pub(crate) use run::build;

use crate::Settings;
use crate::settings::{PLANNER_DEFAULTS, STANDARD_FUNCTIONS};
use headwater_formats::Value;
use headwater_sql_expr::sort_key;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The key column of a view whose own columns cannot be its key. It holds a hash, and `*` leaves it out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GeneratedKey {
    /// The columns that identify a row, and that the key is the hash of. Without them, the key is the hash of the
    /// whole row, and each duplicate has a number behind it.
    pub unique: Option<Vec<String>>,
}

impl GeneratedKey {
    /// The key of the row with these values in its unique columns.
    pub fn of(values: &[Value]) -> Value {
        hash(&Vec::from_iter(values.iter().flat_map(|value| sort_key(value, false)))).into()
    }
}

/// The first 128 bits of SHA-256, in hexadecimal.
fn hash(bytes: &[u8]) -> String {
    let digest = Sha256::digest(bytes);
    format!("{:032x}", digest.first_chunk().copied().map_or(0, u128::from_be_bytes))
}

/// Overrides the settings that would make a view's result differ from that of its `SELECT`.
pub(crate) fn pin_settings(settings: &mut Settings) {
    let own = [
        ("processing.guarantee", "exactly_once_v2"),
        ("auto.offset.reset", "earliest"),
        (STANDARD_FUNCTIONS, "true"),
    ];
    for (name, value) in PLANNER_DEFAULTS.into_iter().chain(own) {
        settings.unset(&format!("ksql.streams.{name}"));
        settings.set(name, value);
    }
}
