//! Turns the records of a source's topic into rows.

use crate::cdc::{AFTER, DeleteCheck, Unpacker};
use crate::data::{Key, Row, Rows};
use crate::key_check::KeyCheck;
use crate::relation::Context;
use crate::runtime::{failure, refusal};
use crate::settings::{FAIL_ON_BAD_TIME, FAIL_ON_READ, STRICT_BOOLEANS};
use crate::source::{Clock, checked_time};
use crate::write::handle_rejected;
use crate::{Log, Problem, ProblemKind, Runtime, Settings, Source, Windowing};
use bytes::Bytes;
use headwater_formats::Value;
use headwater_sql_formats::{Error, Part, RowReader, Watch};
use headwater_sql_syntax::{Identifier, Role, SourceKind, SqlError};
use headwater_streams::internal::{RawRecord, RawTime};
use headwater_streams::{Header, Topology};
use std::sync::Arc;

/// The pseudo columns, the bounds of a window, and a field that a later step adds.
const SPARE_FIELDS: usize = 6;

/// Adds a source to a topology. A column that is not `used` may be `NULL` in the rows.
pub(crate) fn rows(
    cx: &Context<'_>,
    source: &Source,
    used: &[bool],
    topology: &mut Topology,
) -> Result<Rows, SqlError> {
    // A source table has a changelog and no sink, so the rule is set here.
    handle_rejected(cx, topology)?;
    let new = |used| -> Result<_, SqlError> {
        let mut reader =
            SourceReader::of(source, used, cx.runtime, cx.settings)?.only(source, used);
        if cx.keeps_units {
            reader.keys.keep_units();
            reader.values.keep_units();
        }
        Ok(reader)
    };
    let mut reader = new(used)?;
    let (records, expected) =
        reader.unpacker.as_ref().map_or((source, used), |it| (&it.records, &it.expected));
    reader.keys.watch(watch(cx, records, Part::Key, expected));
    reader.values.watch(watch(cx, records, Part::Value, expected));
    let mut time: Option<RawTime> = None;
    if reader.clock.is_some() {
        // A task asks for the time first, to choose among its partitions. It also commits that time.
        let peeker = new(&[])?;
        time = Some(Arc::new(move |record| {
            let decoded = peeker.decode(record, 0).ok().filter(|it| !peeker.lacks_key(it));
            decoded.and_then(|decoded| peeker.time(&decoded, record).ok()).unwrap_or(-1)
        }));
    }
    let (check, deletes) = (KeyCheck::new(cx, source)?, DeleteCheck::new(source, cx.runtime)?);
    Ok(topology.raw_source(&source.topic, time, move |record, partition, offset| {
        let found = reader.read(record, partition, offset).map_err(failure)?;
        if let Some((check, (key, ..))) = check.as_ref().zip(found.as_ref()) {
            check.check(key, record.key, partition, offset);
        }
        if let Some((deletes, (_, row, _))) = deletes.as_ref().zip(found.as_ref()) {
            deletes.check(partition, record.value.filter(|_| row.is_some()));
        }
        Ok(found)
    }))
}

/// Turns the findings of a reader about the key, or about the `used` columns, into warnings of the query.
pub(crate) fn watch(cx: &Context<'_>, source: &Source, part: Part, used: &[bool]) -> Watch {
    let (log, topic) = (cx.runtime.log.clone(), source.topic.clone());
    let warn = move |warning: &str| {
        let problem = Problem::new(ProblemKind::Read, warning, Some(&topic));
        log(problem.with_target(part).with_warning(warning));
    };
    let values = source.columns.iter().zip(used).filter(|(it, _)| it.role == Role::Value);
    let values = Vec::from_iter(values.map(|(_, is_used)| *is_used));
    let is_used = |index: usize| part == Part::Key || values.get(index) == Some(&true);
    let clock = source.timestamp.as_ref().map(|it| it.column.as_str());
    let watch = source.with_layout(part, |layout| Watch::new(layout, &is_used, clock, warn));
    if (source.kind, part) == (SourceKind::Table, Part::Key) {
        watch.for_primary_key()
    } else {
        watch
    }
}

/// Reads the records of one stream or table.
pub struct SourceReader {
    topic: String,
    kind: SourceKind,
    keys: RowReader,
    values: RowReader,
    unpacker: Option<Unpacker>,
    /// The names of the key's columns, and of the value's.
    names: [Vec<String>; 2],
    keys_count: usize,
    /// Whether a row needs a copy of the key's values.
    copies_key: bool,
    columns_count: usize,
    /// The place of each column of headers. `None` stands for all headers.
    headers: Vec<(usize, Option<String>)>,
    window: Option<Windowing>,
    clock: Option<Clock>,
    fails_on_bad_record: bool,
    fails_on_bad_time: bool,
    log: Log,
}

/// A record without its pseudo columns.
struct Decoded {
    key: Key,
    /// Without a value, only the key's columns.
    row: Vec<Value>,
    has_value: bool,
}

impl SourceReader {
    /// A reader for the source.
    ///
    /// # Errors
    /// The definition or a setting is not valid.
    pub fn new(source: &Source, runtime: &Runtime, settings: &Settings) -> Result<Self, SqlError> {
        Self::of(source, &vec![true; source.columns.len()], runtime, settings)
    }

    fn of(
        source: &Source,
        used: &[bool],
        runtime: &Runtime,
        settings: &Settings,
    ) -> Result<Self, SqlError> {
        let unpacker = Unpacker::new(source, used, &runtime.log);
        let records = unpacker.as_ref().map_or(source, |it| &it.records);
        let is_strict = settings.flag(STRICT_BOOLEANS)?.unwrap_or(false);
        let reader = |part| {
            let reader = records.with_layout(part, |layout| layout.reader(&runtime.registry));
            reader.map(|it| if is_strict { it.with_strict_booleans() } else { it })
        };
        let headers = source.columns.iter().enumerate().filter_map(|(index, it)| match &it.role {
            Role::Headers => Some((index, None)),
            Role::Header(name) => Some((index, Some(name.clone()))),
            Role::Key | Role::Value => None,
        });
        Ok(Self {
            topic: source.topic.clone(),
            kind: source.kind,
            keys: reader(Part::Key).map_err(refusal)?,
            values: reader(Part::Value).map_err(refusal)?,
            unpacker,
            names: [Part::Key, Part::Value]
                .map(|part| source.part(part).into_iter().map(|it| it.name).collect()),
            keys_count: source.keys_count(),
            copies_key: true,
            columns_count: source.columns.len(),
            headers: headers.collect(),
            window: source.window,
            clock: source.clock()?,
            fails_on_bad_record: settings.flag(FAIL_ON_READ)?.unwrap_or(false),
            fails_on_bad_time: settings.flag(FAIL_ON_BAD_TIME)?.unwrap_or(false),
            log: runtime.log.clone(),
        })
    }

    /// The row of a record, as [`Scope::of`](crate::Scope::of) describes it. A record without a value
    /// gives `None`. So does a bad record, which goes to the processing log.
    ///
    /// # Errors
    /// The registry does not answer, or a setting forbids to skip a bad record.
    pub fn row(
        &self,
        record: RawRecord<'_>,
        partition: i32,
        offset: i64,
    ) -> Result<Option<Vec<Value>>, SqlError> {
        let found = self.read(record, partition, offset).map_err(refusal)?;
        Ok(found.and_then(|(_, row, _)| Some(row?.0)))
    }

    /// Saves the work on the columns that neither the query nor the clock reads.
    fn only(mut self, source: &Source, used: &[bool]) -> Self {
        let clock = self.clock.as_ref().map(|clock| clock.index);
        let is_used = |index: usize| used.get(index) == Some(&true) || clock == Some(index);
        let values = source.columns.iter().enumerate().filter(|(_, it)| it.role == Role::Value);
        let values = Vec::from_iter(values.map(|(index, _)| is_used(index)));
        if self.unpacker.is_none() {
            self.values.ignore(&|index| values.get(index) == Some(&false));
        }
        self.copies_key = (0..self.keys_count).any(is_used);
        self
    }

    fn lacks_key(&self, decoded: &Decoded) -> bool {
        self.kind == SourceKind::Table && decoded.key.is_null()
    }

    fn read(
        &self,
        record: RawRecord<'_>,
        partition: i32,
        offset: i64,
    ) -> Result<Option<(Key, Option<Row>, i64)>, Error> {
        let bad = |part: Part, cause: &str, warning: String, fails: bool| {
            let topic = &self.topic;
            let message = format!(
                "offset {offset} of {topic}-{partition}: the {part} cannot be read: {cause}"
            );
            let bytes = if part == Part::Key { record.key } else { record.value };
            let problem = Problem::new(ProblemKind::Read, &message, Some(topic));
            let problem = if fails { problem } else { problem.with_warning(warning) };
            (self.log)(problem.with_target(part).with_cause(cause).with_bytes(bytes));
            if fails { Err(Error::Record(message)) } else { Ok(None) }
        };
        let decoded = match self.decode(record, partition) {
            Err((part, Error::Record(reason))) => {
                return bad(part, &reason, self.misfit(part, &reason), self.fails_on_bad_record);
            }
            other => other.map_err(|(_, error)| error)?,
        };
        if self.lacks_key(&decoded) {
            let warning = self.skips("that have no key", "Give them one, or declare a STREAM.");
            return bad(Part::Key, "a row of a table needs a key", warning, false);
        }
        let time = match self.time(&decoded, record) {
            Ok(time) => time,
            Err(reason) => {
                let is_in_key = self.clock.as_ref().is_some_and(|it| it.index < self.keys_count);
                let part = if is_in_key { Part::Key } else { Part::Value };
                let fix = "Correct them, or choose another TIMESTAMP column.";
                let warning = self.skips("that have no valid time", fix);
                return bad(part, &reason, warning, self.fails_on_bad_time);
            }
        };
        let Decoded { key, mut row, has_value } = decoded;
        row.extend([time.into(), partition.into(), offset.into()]);
        if self.window.is_some() {
            let (start, end) = key.window.unzip();
            row.extend([start.into(), end.into()]);
        }
        Ok(Some((key, has_value.then_some(Row(row)), time)))
    }

    /// The warning about skipped records.
    fn skips(&self, which: &str, fix: &str) -> String {
        format!(
            "The query skips records of the topic '{}' {which}, so its results are incomplete. \
             {fix} The processing log has the details.",
            self.topic
        )
    }

    /// The warning about an unreadable key or value. It takes only a column's name from the reason,
    /// because that may quote the record.
    #[cold]
    fn misfit(&self, part: Part, reason: &str) -> String {
        let [keys, values] = &self.names;
        let inner = reason.strip_prefix(AFTER).and_then(|it| it.strip_prefix('.'));
        let reason = inner.filter(|_| self.unpacker.is_some()).unwrap_or(reason);
        let names = if part == Part::Key { keys } else { values };
        let is_at_fault = |name: &&String| {
            let rest = reason.strip_prefix(name.as_str());
            (part == Part::Key && names.len() == 1)
                || rest.is_some_and(|rest| rest.starts_with([':', '.', '[']))
        };
        let Some(name) = names.iter().find(is_at_fault) else {
            let fix = format!("Check the {part} format and the types of the columns.");
            return self.skips(&format!("whose {part} it cannot read"), &fix);
        };
        let fix = if part == Part::Key {
            "A key cannot change: drop the stream or table and its queries, and create them again \
             with the right key format and a type that holds all keys, such as BIGINT."
        } else if self.unpacker.is_some() {
            "Take the current types with CREATE OR REPLACE TABLES, and raise its NUMERIC_SCALE for more \
             digits. Then TERMINATE the query, repeat its statement with OR REPLACE, and run RESET QUERY."
        } else {
            "Declare a type that holds all values with CREATE OR REPLACE. Then TERMINATE the query, \
             repeat its statement with OR REPLACE, and run RESET QUERY."
        };
        self.skips(&format!("whose {part} does not fit the column {}", Identifier(name)), fix)
    }

    /// A record without a value keeps its own time, unless the timestamp column is in the key.
    fn time(&self, decoded: &Decoded, record: RawRecord<'_>) -> Result<i64, String> {
        match &self.clock {
            Some(clock) if clock.index < decoded.row.len() => {
                clock.time(decoded.row.get(clock.index))
            }
            _ => checked_time(record.timestamp),
        }
    }

    #[inline]
    fn read_value(
        &self,
        partition: i32,
        bytes: &[u8],
        row: &mut Vec<Value>,
    ) -> Result<bool, Error> {
        let Some(unpacker) = &self.unpacker else {
            return self.values.read_in(partition, bytes, row);
        };
        let mut fields = Vec::new();
        Ok(self.values.read_in(partition, bytes, &mut fields)? && unpacker.unpack(fields, row)?)
    }

    fn decode(&self, record: RawRecord<'_>, partition: i32) -> Result<Decoded, (Part, Error)> {
        let mut key = Key::default();
        if let Some(mut bytes) = record.key {
            if let Some(window) = self.window {
                let found = window.take_from(&mut bytes);
                key.window = Some(found.ok_or_else(|| {
                    (Part::Key, Error::Record("it is too short to hold a window".to_owned()))
                })?);
            }
            if self.keys_count > 0 {
                self.keys
                    .read_in(partition, bytes, &mut key.values)
                    .map_err(|error| (Part::Key, error))?;
            }
            if let Some(unpacker) = &self.unpacker {
                unpacker.clean_key(&mut key.values);
            }
        }
        let mut row = Vec::with_capacity(self.columns_count + SPARE_FIELDS);
        if self.copies_key {
            row.extend_from_slice(&key.values);
        }
        row.resize(self.keys_count, Value::Null);
        let has_value = match record.value {
            Some(bytes) => {
                self.read_value(partition, bytes, &mut row).map_err(|error| (Part::Value, error))?
            }
            None => false,
        };
        if has_value {
            for (index, name) in &self.headers {
                row.insert(row.len().min(*index), header(record.headers, name.as_deref()));
            }
        }
        Ok(Decoded { key, row, has_value })
    }
}

/// The last header of a name, or else all headers.
fn header(headers: &[Header], name: Option<&str>) -> Value {
    let value = |header: &Header| Value::from(header.value.as_deref().map(Bytes::copy_from_slice));
    match name {
        Some(name) => headers.iter().rfind(|header| header.name == name).map_or(Value::Null, value),
        None => {
            let entry = |it: &Header| Value::Struct(vec![it.name.as_str().into(), value(it)]);
            Value::Array(headers.iter().map(entry).collect())
        }
    }
}
