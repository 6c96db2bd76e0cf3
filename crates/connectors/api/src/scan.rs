//! The part of a source that lets the worker compare tables with their topics.

use crate::{ByteString, Json, SourceContext};
use headwater_formats::Schema;
use std::fmt::{self, Display};

/// The worker's side of [`Source::scan`](crate::Source::scan).
///
/// It is a [`SourceContext`], so that a scan can share the code of a snapshot. `send` takes the rows and ignores the
/// offsets. `offset` and `committed` give the connector's stored offsets. No status shows the `progress`.
pub trait ScanContext: SourceContext {
    /// Names a captured table, and returns whether the scan must send its rows.
    fn wants(&self, table: ScanTable) -> bool;

    /// Whether the scan must give each table its schemas, and must call `note_table`.
    fn wants_schemas(&self) -> bool {
        false
    }
}

/// A captured table or collection.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScanTable {
    /// The full name, such as `public.orders`.
    pub name: String,
    /// The topic of its records, before transforms.
    pub topic: ByteString,
    /// An estimate of its rows for the progress bar, or 0.
    pub rows_estimate: u64,
    /// The text that stands for a value that a change's record lacks.
    pub placeholder: Option<ByteString>,
    /// The reason why the table cannot be compared, such as a missing permission. The worker then wants no rows.
    pub unreadable: Option<String>,
    /// The differences that the connector's config causes, each with a reason. The worker does not judge such keys.
    pub expected: Vec<(Difference, String)>,
    /// A possible cause of differences, which the report shows beside them.
    pub hints: Vec<(Difference, String)>,
    /// The schemas of its records, or the reason why it has none.
    pub schemas: Option<Result<TableSchemas, String>>,
}

/// The schemas of a table's records, before transforms.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableSchemas {
    /// The schema or database, and the table.
    pub names: [String; 2],
    /// A table without a key has none.
    pub key: Option<Schema>,
    /// Debezium's envelope.
    pub envelope: Schema,
    /// The fields that the database pads with spaces.
    pub padded: Vec<String>,
}

impl TableSchemas {
    /// A table without padded fields.
    pub fn new(names: [&str; 2], key: Option<Schema>, envelope: Schema) -> Self {
        Self { names: names.map(str::to_owned), key, envelope, padded: Vec::new() }
    }
}

/// The ways in which a topic can differ from its table for one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Difference {
    /// Only the table has the key.
    Missing,
    /// Only the topic has the key.
    Extra,
    /// The values differ.
    Different,
}

impl ScanTable {
    /// A table whose topic should equal it.
    pub fn new(name: impl Into<String>, topic: impl Into<ByteString>, rows_estimate: u64) -> Self {
        Self {
            name: name.into(),
            topic: topic.into(),
            rows_estimate,
            placeholder: None,
            unreadable: None,
            expected: Vec::new(),
            hints: Vec::new(),
            schemas: None,
        }
    }

    /// Sets [`unreadable`](Self::unreadable).
    #[must_use]
    pub fn unreadable(self, reason: impl Display) -> Self {
        Self { unreadable: Some(reason.to_string()), ..self }
    }

    /// Adds to [`expected`](Self::expected).
    #[must_use]
    pub fn expecting(mut self, differences: &[Difference], reason: impl Display) -> Self {
        self.expected.extend(differences.iter().map(|it| (*it, reason.to_string())));
        self
    }
}

/// The end of the database's log at some moment.
pub struct Watermark {
    partition: Json,
    is_reached: Box<dyn Fn(&Json) -> bool + Send + Sync>,
}

impl Watermark {
    /// `is_reached` gets an offset of `partition`. It returns true if the task had sent each change before the moment
    /// when it sent that offset. It returns false for the offset of an unfinished snapshot.
    ///
    /// A running task must reach the watermark even if nobody writes to the database.
    pub fn new(
        partition: Json,
        is_reached: impl Fn(&Json) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self { partition, is_reached: Box::new(is_reached) }
    }

    /// The partition whose offsets show the task's progress.
    pub fn partition(&self) -> &Json {
        &self.partition
    }

    /// Whether all changes before the moment precede this offset.
    pub fn is_reached(&self, offset: &Json) -> bool {
        (self.is_reached)(offset)
    }
}

impl fmt::Debug for Watermark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watermark").field("partition", &self.partition).finish_non_exhaustive()
    }
}
