//! The things that a running query borrows from its server, and the processing log.

use headwater_formats::Value;
use headwater_sql_expr::{Functions, to_text};
use headwater_sql_formats::{Error, Part, Registry};
use headwater_sql_syntax::{SqlError, SqlType};
use headwater_streams::BoxError;
use headwater_streams::typed::FormatError;
use std::fmt::Display;
use std::sync::Arc;

/// A message may quote a record or an expression. This cut keeps a line of the log small.
const MESSAGE_CHARS_MAX: usize = 1_000;
/// A warning names an expression or a column, and the fix.
const WARNING_CHARS_MAX: usize = 500;
/// The log takes so much of a key or a value. In Base64 it still fits a record of 1 MiB.
const RECORD_BYTES_MAX: usize = 512 << 10;
/// The log takes about so much of a row's JSON, because each expression of a query can fail.
const ROW_JSON_BYTES_MAX: usize = 8 << 10;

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
    /// The part of the record that is at fault.
    pub target: Option<Part>,
    /// The underlying error, without the offset or the expression.
    pub cause: Option<String>,
    /// The bytes of the target after a failed read, and otherwise the row as JSON.
    pub record: Option<Vec<u8>>,
    /// The text for the query's status, if the results are now wrong or incomplete. It names the fix.
    pub warning: Option<String>,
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
    /// A topic rejects a row.
    Produce,
}

impl Problem {
    /// A problem without details.
    pub fn new(kind: ProblemKind, message: impl Display, topic: Option<&str>) -> Self {
        let (message, topic) = (cut(message, MESSAGE_CHARS_MAX), topic.map(str::to_owned));
        Self { kind, message, topic, target: None, cause: None, record: None, warning: None }
    }

    /// The status shows each text once, so the text must hold no offset and nothing of a record.
    pub fn with_warning(self, warning: impl Display) -> Self {
        Self { warning: Some(cut(warning, WARNING_CHARS_MAX)), ..self }
    }

    pub(crate) fn with_target(self, target: Part) -> Self {
        Self { target: Some(target), ..self }
    }

    pub(crate) fn with_cause(self, cause: impl Display) -> Self {
        Self { cause: Some(cut(cause, MESSAGE_CHARS_MAX)), ..self }
    }

    pub(crate) fn with_bytes(self, bytes: Option<&[u8]>) -> Self {
        Self { record: bytes.map(|it| it.get(..RECORD_BYTES_MAX).unwrap_or(it).to_vec()), ..self }
    }

    pub(crate) fn with_row(self, row: &[Value]) -> Self {
        let json = || json_array(row, &mut { ROW_JSON_BYTES_MAX }).to_string().into_bytes();
        Self { record: (!row.is_empty()).then(json), ..self }
    }
}

/// The values that fit into `bytes_left`.
fn json_array(values: &[Value], bytes_left: &mut usize) -> serde_json::Value {
    values.iter().map_while(|value| json(value, bytes_left)).collect()
}

/// A value lacks the names of its fields, so a struct is an array. A map is an array of pairs.
fn json(value: &Value, bytes_left: &mut usize) -> Option<serde_json::Value> {
    *bytes_left = bytes_left.checked_sub("null,".len())?;
    let text = match value {
        Value::Null => return Some(serde_json::Value::Null),
        Value::Boolean(flag) => return Some((*flag).into()),
        Value::Int32(number) => return Some((*number).into()),
        Value::Int64(number) => return Some((*number).into()),
        Value::Float64(number) if number.is_finite() => return Some((*number).into()),
        Value::Array(items) | Value::Struct(items) => return Some(json_array(items, bytes_left)),
        Value::Map(entries) => {
            let pairs = entries.iter().map_while(|(key, value)| {
                Some(vec![json(key, bytes_left)?, json(value, bytes_left)?])
            });
            return Some(pairs.collect());
        }
        Value::String(text) => text.chars().take(*bytes_left).collect(),
        Value::Bytes(bytes) => {
            to_text(&Value::Bytes(bytes.slice(..bytes.len().min(*bytes_left))), &SqlType::Bytes)
        }
        scalar => to_text(scalar, &SqlType::String),
    };
    *bytes_left = bytes_left.saturating_sub(text.len());
    Some(text.into())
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
