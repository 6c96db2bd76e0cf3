//! The pull queries of streaming SQL, and the JSON forms of the server's answers.
//!
//! This module has no I/O and no clock, so the server and the test runner share it. A [`PullQuery`]
//! has two halves. A [`Scan`] filters rows where their partitions are, and one [`Merge`] groups,
//! sorts and limits what the scans give. A [`PlanCache`] saves most of the planning. An [`Answer`]
//! prints the rows, and [`entity`] describes the catalog.
//!
//! ```
//! use headwater_sql_plan::pull::{Answer, Form};
//! use headwater_sql_syntax::{Column, SqlType};
//!
//! let answer = Answer::new(Form::Query, &[Column::key("CITY", SqlType::String)])?;
//! assert_eq!(answer.row(&["Bremen".into()])?, r#"{"row":{"columns":["Bremen"]}}"#);
//! # Ok::<(), headwater_sql_plan::pull::PullError>(())
//! ```

mod access;
mod answer;
mod cache;
pub mod entity;
mod groups;
mod merge;
mod query;

pub use access::Access;
pub use answer::{Answer, Ending, Form, push_id_prefix};
pub use cache::PlanCache;
pub use merge::Merge;
pub use query::{PullQuery, Scan};

use std::fmt;
use std::time::Duration;

/// The most memory that one pull query holds for `ORDER BY` and `GROUP BY`.
const PULL_BYTES_MAX: usize = 256 << 20;

/// The longest time for one pull query. The caller has the clock, and ends the query.
pub const PULL_TIME_MAX: Duration = Duration::from_secs(10);

/// One value for each column.
pub type Row = Vec<headwater_formats::Value>;

/// The reason why a query ended early.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PullError(String);

impl PullError {
    fn new(reason: impl fmt::Display) -> Self {
        Self(reason.to_string())
    }
}

impl fmt::Display for PullError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for PullError {}
