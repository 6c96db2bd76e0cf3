//! The things that a running query borrows from its server, and the processing log.

use headwater_sql_expr::Functions;
use headwater_sql_formats::{Error, Registry};
use headwater_sql_syntax::SqlError;
use headwater_streams::BoxError;
use headwater_streams::typed::FormatError;
use std::fmt::Display;
use std::sync::Arc;

/// A message may quote a record or an expression. This cut keeps a line of the log small.
const MESSAGE_CHARS_MAX: usize = 1_000;

/// The services of a running query.
#[derive(Clone)]
pub struct Runtime {
    /// The functions that expressions may call.
    pub functions: Arc<Functions>,
    /// If it does not answer, the task fails and skips no record.
    pub registry: Arc<dyn Registry>,
    /// The processing log.
    pub log: Log,
    /// Whether tables have a record cache. Without one, every update comes out.
    pub cached: bool,
}

/// Takes the lines of the processing log. After a crash it may get a line again.
pub type Log = Arc<dyn Fn(Problem) + Send + Sync>;

/// A line of the processing log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The step that failed.
    pub kind: ProblemKind,
    /// The reason.
    pub message: String,
    /// The topic that the query read or wrote.
    pub topic: Option<String>,
}

/// The step at which a row failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProblemKind {
    /// A record does not fit its format, or has no valid time.
    Read,
    /// An expression failed.
    Calculate,
    /// A row does not fit the format of the sink, or has no valid time.
    Write,
}

impl Problem {
    pub(crate) fn new(kind: ProblemKind, message: impl Display, topic: Option<&str>) -> Self {
        Self { kind, message: cut(message, MESSAGE_CHARS_MAX), topic: topic.map(str::to_owned) }
    }
}

/// The start of a text.
pub(crate) fn cut(text: impl Display, chars_max: usize) -> String {
    let mut text = text.to_string();
    if let Some((end, _)) = text.char_indices().nth(chars_max) {
        text.replace_range(end.., "...");
    }
    text
}

/// Refuses a statement for a reason of a format or the registry.
pub(crate) fn refusal(error: Error) -> SqlError {
    SqlError::new(error.to_string())
}

/// Stops a task. The task reports an absent registry as `Failure::Unavailable`.
pub(crate) fn failure(error: Error) -> BoxError {
    match error {
        Error::Registry(reason) => FormatError::unavailable(reason).into(),
        other => other.into(),
    }
}
