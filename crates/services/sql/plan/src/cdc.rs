//! Reads the rows of a database's table from the records of a CDC connector.
//!
//! The planner sees only plain columns. Just the reader knows that a key is a struct, and that a value may be an envelope.

use crate::runtime::refusal;
use crate::{Log, Problem, ProblemKind, Runtime, Source};
use headwater_formats::Value;
use headwater_sql_formats::{Error, Format, FormatSpec, Layout, Part, RowReader, infinity};
use headwater_sql_syntax::{Column, Identifier, Role, SourceKind, SqlError, SqlType};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Mutex, PoisonError};

/// The field of an envelope that has the row.
pub(crate) const AFTER: &str = "AFTER";
/// The field with which a transform marks a delete.
const DELETED: &str = "__DELETED";
/// That field is among the last ones, so it lies within so many bytes of a record's end.
const TAIL_BYTES_MAX: usize = 128;

/// The form of a table's records. The catalog stores it, so its serde names stay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cdc {
    /// A value is a change event. Otherwise it is the row.
    pub(crate) is_envelope: bool,
    /// A key is its one column, without a struct.
    pub(crate) is_key_bare: bool,
    /// The columns whose trailing spaces do not count.
    pub(crate) padded: BTreeSet<String>,
    /// The text that stands for a large value that an update lacks.
    pub(crate) placeholder: Option<String>,
    /// The place of each key column among the database's columns, because a source lists its keys first.
    pub(crate) key_places: Vec<usize>,
}

impl Cdc {
    /// Puts items for the source's columns into the database's order. Further items stay behind them.
    pub(crate) fn restore_order<T>(&self, items: &mut Vec<T>) {
        let keys = items.drain(..self.key_places.len().min(items.len()));
        let mut keys = Vec::from_iter(self.key_places.iter().zip(keys));
        keys.sort_by_key(|(place, _)| **place);
        for (place, key) in keys {
            items.insert(items.len().min(*place), key);
        }
    }
}

/// Turns the fields of records into the columns of a table. It reads only the columns that a query uses.
pub(crate) struct Unpacker {
    /// The table with the fields of its records as columns, and those that a record must have.
    pub records: Source,
    pub expected: Vec<bool>,
    cdc: Cdc,
    /// By column of the table: its name, and whether it is padded.
    columns: Vec<(String, bool)>,
    /// The place in the table of each field of the row.
    places: Vec<usize>,
    has_warned: AtomicBool,
    log: Log,
}

impl Unpacker {
    /// Gives `None` for any source that `CREATE TABLES` has not made.
    pub fn new(source: &Source, used: &[bool], log: &Log) -> Option<Self> {
        let (cdc, mut records) = (source.cdc.clone()?, source.clone());
        let values = source.columns.iter().enumerate().filter(|(_, it)| it.role == Role::Value);
        let values = values.filter(|(at, it)| used.get(*at) == Some(&true) || it.name == DELETED);
        let (places, row): (Vec<_>, Vec<_>) = values.map(|(at, it)| (at, it.clone())).unzip();
        records.columns = source.part(Part::Key);
        if records.columns.len() == 1 && !cdc.is_key_bare {
            records.key_format.wrap = Some(true);
        }
        let mut expected = vec![true; records.columns.len() + row.len() + 2];
        if cdc.is_envelope {
            records.columns.push(Column::value("OP", SqlType::String));
            let fields = Vec::from_iter(row.into_iter().map(|it| (it.name, it.ty)));
            let after = (!fields.is_empty()).then(|| Column::value(AFTER, SqlType::Struct(fields)));
            records.columns.extend(after);
        } else {
            records.columns.extend(row);
            expected.truncate(records.columns.len());
            if records.columns.iter().all(|it| it.name != DELETED) {
                records.columns.push(Column::value(DELETED, SqlType::String));
            }
        }
        expected.resize(records.columns.len(), false);
        let columns =
            source.columns.iter().map(|it| (it.name.clone(), cdc.padded.contains(&it.name)));
        let (columns, has_warned, log) = (columns.collect(), false.into(), log.clone());
        Some(Self { records, expected, cdc, columns, places, has_warned, log })
    }

    pub fn clean_key(&self, key: &mut [Value]) {
        key.iter_mut().enumerate().for_each(|(place, value)| self.clean(place, value));
    }

    /// Adds the value's columns to a row that has those of the key. Gives false for a delete.
    pub fn unpack(&self, mut fields: Vec<Value>, row: &mut Vec<Value>) -> Result<bool, Error> {
        if self.cdc.is_envelope {
            match fields.first().and_then(Value::as_str) {
                Some("d") => return Ok(false),
                Some(_) => {}
                None => return Err(Error::Record("it is no change event".to_owned())),
            }
            fields = if let Some(Value::Struct(after)) = fields.pop() { after } else { Vec::new() };
        } else if fields.get(self.places.len()).and_then(Value::as_str) == Some("true") {
            return Ok(false);
        }
        row.resize(self.columns.len(), Value::Null);
        for (place, mut value) in self.places.iter().zip(fields) {
            self.clean(*place, &mut value);
            if let Some(slot) = row.get_mut(*place) {
                *slot = value;
            }
        }
        Ok(true)
    }

    fn clean(&self, place: usize, value: &mut Value) {
        let Some((name, is_padded)) = self.columns.get(place) else { return };
        let placeholder = self.cdc.placeholder.as_deref();
        match value {
            Value::String(text) if placeholder == Some(text) => self.warn_of_placeholder(name),
            Value::Bytes(bytes) if placeholder.map(str::as_bytes) == Some(bytes) => {
                self.warn_of_placeholder(name);
            }
            Value::String(text) if *is_padded => *text = text.slice_ref(text.trim_end_matches(' ')),
            Value::Timestamp(millis) => *millis = infinity(*millis).unwrap_or(*millis),
            Value::Array(items) => items.iter_mut().for_each(|item| self.clean(place, item)),
            _ => {}
        }
    }

    #[cold]
    fn warn_of_placeholder(&self, column: &str) {
        if !self.has_warned.swap(true, Relaxed) {
            let (topic, column) = (&self.records.topic, Identifier(column));
            warn(
                &self.log,
                topic,
                &format!(
                    "An update in the topic '{topic}' lacks the large value of {column}, so the query reads a \
                 placeholder. Run ALTER TABLE .. REPLICA IDENTITY FULL in the database, and send the \
                 connector a signal for a snapshot."
                ),
            );
        }
    }
}

/// Warns if an ordinary table gets a record with `__deleted`, and no tombstone follows it.
pub(crate) struct DeleteCheck {
    topic: String,
    /// The bytes of the text `true` in the format. Most records need no second look.
    mark: &'static [u8],
    reader: RowReader,
    /// The partitions whose last record had the field.
    waiting: Mutex<BTreeSet<i32>>,
    has_waited: AtomicBool,
    has_warned: AtomicBool,
    log: Log,
}

impl DeleteCheck {
    pub fn new(source: &Source, runtime: &Runtime) -> Result<Option<Self>, SqlError> {
        let mark: &[u8] = match source.value_format.format {
            _ if !source.needs_tombstones() => return Ok(None),
            Format::Json | Format::JsonSr => b"\"true\"",
            Format::Avro => b"\x08true",
            _ => return Ok(None),
        };
        let (spec, topic) = (&FormatSpec::new(source.value_format.format), &source.topic);
        let columns = &[Column::value(DELETED, SqlType::String)];
        let reader = Layout { topic, part: Part::Value, spec, columns }.reader(&runtime.registry);
        Ok(Some(Self {
            topic: topic.clone(),
            mark,
            reader: reader.map_err(refusal)?,
            waiting: Mutex::default(),
            has_waited: false.into(),
            has_warned: false.into(),
            log: runtime.log.clone(),
        }))
    }

    /// Takes the value of a partition's next record, or `None` for a tombstone.
    pub fn check(&self, partition: i32, value: Option<&[u8]>) {
        if self.has_warned.load(Relaxed) {
            return;
        }
        let is_flagged = value.is_some_and(|bytes| self.is_flagged(bytes));
        if !is_flagged && !self.has_waited.load(Relaxed) {
            return;
        }
        self.has_waited.store(true, Relaxed);
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        let lacks_tombstone = waiting.remove(&partition) && value.is_some();
        waiting.extend(is_flagged.then_some(partition));
        drop(waiting);
        if lacks_tombstone && !self.has_warned.swap(true, Relaxed) {
            let topic = &self.topic;
            warn(
                &self.log,
                topic,
                &format!(
                    "The query keeps deleted rows, because the topic '{topic}' marks them with __deleted and \
                 has no tombstones. Declare the table with CREATE TABLES FROM CONNECTOR, or add the column \
                 __deleted STRING and filter by it."
                ),
            );
        }
    }

    fn is_flagged(&self, bytes: &[u8]) -> bool {
        let tail = bytes.get(bytes.len().saturating_sub(TAIL_BYTES_MAX)..).unwrap_or_default();
        let mut row = Vec::new();
        tail.windows(self.mark.len()).any(|it| it.first() == self.mark.first() && it == self.mark)
            && self.reader.read(bytes, &mut row).is_ok()
            && row.first().and_then(Value::as_str) == Some("true")
    }
}

impl Source {
    /// Whether it is a table from which only a tombstone removes a row, and whose queries cannot see `__deleted`.
    pub fn needs_tombstones(&self) -> bool {
        self.kind == SourceKind::Table
            && self.cdc.is_none()
            && !self.columns.iter().any(|it| it.name.eq_ignore_ascii_case(DELETED))
    }
}

fn warn(log: &Log, topic: &str, warning: &str) {
    let problem = Problem::new(ProblemKind::Read, warning, Some(topic));
    log(problem.with_target(Part::Value).with_warning(warning));
}
