//! Warns about records that a reader accepts although they do not fit the columns.
//!
//! Sparse JSON and records from before a new column are ordinary, and must cause no warning.

use crate::layout::contains;
use crate::{Layout, infinity};
use headwater_formats::Value;
use headwater_sql_syntax::{Identifier, SqlType};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};

/// A JSON reader watches so many of the used columns and their fields.
pub(crate) const WATCHED_MAX: usize = Bits::BITS as usize;

/// Partitions beyond this count share their histories.
const HISTORIES_MAX: usize = 64;

/// A warning lists so many columns.
const NAMES_MAX: usize = 5;

/// The most warnings of one reader.
const WARNINGS_MAX: usize = 16;

/// The start of the year 10000. Microseconds pass it if their time is after 1978.
const FAR_MS: u64 = 253_402_300_800_000;

/// One bit for each watched column or field.
pub(crate) type Bits = u128;

/// The warnings of one reader. Each text comes once.
pub struct Watch {
    topic: String,
    /// By column: its name, if the query reads it.
    pub(crate) used: Vec<Option<String>>,
    /// The columns whose numbers count milliseconds since 1970.
    timestamps: Vec<usize>,
    /// By bit: the path of a column or field in JSON.
    pub(crate) paths: Vec<String>,
    partitions: Vec<Partition>,
    /// The records are the keys of a table, and none has been rounded so far.
    is_exact_key: AtomicBool,
    warned: Mutex<BTreeSet<String>>,
    warn: Box<dyn Fn(&str) + Send + Sync>,
}

/// The alignment keeps the threads of two partitions out of each other's cache lines.
#[derive(Default)]
#[repr(align(128))]
struct Partition {
    /// The fingerprint of the records that no longer change the history, or 0. They need no lock.
    settled: AtomicU64,
    history: Mutex<History>,
}

/// The columns and fields that one JSON record has.
#[derive(Clone, Copy, Default)]
pub(crate) struct Presence {
    pub found: Bits,
    /// The fields of all objects that the record has.
    pub expected: Bits,
    /// The members that are columns or their fields.
    pub declared_count: usize,
    /// The other members.
    pub spare_count: usize,
    /// The record carries its schema, and `found` includes the fields of that.
    pub has_schema: bool,
    /// A time has lost digits.
    pub is_rounded: bool,
}

impl Presence {
    /// A hash of all that a history reads. It is never 0.
    #[inline]
    fn fingerprint(&self) -> u64 {
        let rest = ((self.spare_count as u64) << 2)
            | (u64::from(self.declared_count > 0) << 1)
            | u64::from(self.has_schema);
        let words = [self.found, self.found >> 64, self.expected, self.expected >> 64, rest.into()];
        let mix = |hash: u64, word: Bits| {
            (hash ^ word as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(32)
        };
        words.into_iter().fold(0, mix).max(1)
    }
}

impl Watch {
    /// A watch for the used columns of a layout. `clock` names the column with the time of a row.
    pub fn new(
        layout: Layout<'_>,
        is_used: &dyn Fn(usize) -> bool,
        clock: Option<&str>,
        warn: impl Fn(&str) + Send + Sync + 'static,
    ) -> Self {
        let (mut used, mut timestamps) = (Vec::new(), Vec::new());
        for (index, column) in layout.columns.iter().enumerate() {
            let is_clock = clock == Some(&*column.name);
            let has_millis = contains(&column.ty, |ty| *ty == SqlType::Timestamp)
                || is_clock && !layout.spec.times.contains_key(&column.name);
            let is_used = is_clock || is_used(index);
            used.push(is_used.then(|| Identifier(&column.name).to_string()));
            timestamps.extend((is_used && has_millis).then_some(index));
        }
        Self {
            topic: layout.topic.to_owned(),
            used,
            timestamps,
            paths: Vec::new(),
            partitions: (0..HISTORIES_MAX).map(|_| Partition::default()).collect(),
            is_exact_key: AtomicBool::new(false),
            warned: Mutex::default(),
            warn: Box::new(warn),
        }
    }

    /// Makes the watch warn about a rounded time, because that may merge two rows of a table.
    #[must_use]
    pub fn for_primary_key(self) -> Self {
        Self { is_exact_key: AtomicBool::new(true), ..self }
    }

    pub(crate) fn name(&self, column: usize) -> Option<&str> {
        self.used.get(column)?.as_deref()
    }

    /// Takes the values of a record's columns.
    #[inline]
    pub(crate) fn check_times(&self, values: &[Value]) {
        for index in &self.timestamps {
            let is_far = match values.get(*index) {
                Some(Value::Int64(millis)) => is_far(&Value::Timestamp(*millis)),
                other => other.is_some_and(is_far),
            };
            if is_far {
                self.far(self.name(*index).unwrap_or_default());
            }
        }
    }

    /// Takes the next JSON record of a partition.
    #[inline]
    pub(crate) fn check_json(&self, partition: i32, record: &Presence) {
        self.check_rounding(|| record.is_rounded);
        if let Some(partition) =
            self.partitions.get(partition.unsigned_abs() as usize % HISTORIES_MAX)
            && partition.settled.load(Relaxed) != record.fingerprint()
        {
            self.step(partition, record);
        }
    }

    #[inline]
    pub(crate) fn check_rounding(&self, is_rounded: impl FnOnce() -> bool) {
        if self.is_exact_key.load(Relaxed) && is_rounded() {
            self.rounded();
        }
    }

    fn step(&self, partition: &Partition, record: &Presence) {
        let mut history = partition.history.lock();
        let before = *history;
        let lost = history.step(record);
        partition.settled.store(if *history == before { record.fingerprint() } else { 0 }, Relaxed);
        let may_be_nested = !history.has_matched;
        drop(history);
        if lost != 0 {
            let paths = self.paths.iter().enumerate().filter(|(bit, _)| lost >> bit & 1 == 1);
            self.lacks(&mut paths.map(|(_, path)| path), may_be_nested);
        }
    }

    /// `may_be_nested` says that the records may be change events, which hold the row in a field.
    #[cold]
    pub(crate) fn lacks(&self, paths: &mut dyn Iterator<Item = &String>, may_be_nested: bool) {
        let hint = if may_be_nested {
            "If they are change events with before, after and op, give their connector the \
             transform ExtractNewRecordState. "
        } else {
            ""
        };
        let names = Vec::from_iter(paths.take(NAMES_MAX).map(String::as_str)).join(", ");
        if !names.is_empty() {
            self.once(format!(
                "Records of the topic '{}' have no field for {names}, so the query reads NULL. \
                 {hint}If a field was renamed, declare both names, and replace the query with one that reads \
                 COALESCE(new, old). If it was dropped, remove its column from the query.",
                self.topic
            ));
        }
    }

    #[cold]
    fn far(&self, column: &str) {
        self.once(format!(
            "The column {column} of the topic '{}' holds a time beyond the year 9999. If its numbers \
             count microseconds, read them with their schema, or declare a BIGINT and use \
             FROM_UNIXTIME({column} / 1000). If they have a schema already, run RESET QUERY.",
            self.topic
        ));
    }

    #[cold]
    fn rounded(&self) {
        self.is_exact_key.store(false, Relaxed);
        self.once(format!(
            "A time in a key of the topic '{}' is more precise than its column, so two rows may \
             become one. Declare that column as BIGINT, or as STRING if it holds text.",
            self.topic
        ));
    }

    fn once(&self, warning: String) {
        let mut warned = self.warned.lock();
        if warned.len() < WARNINGS_MAX && warned.insert(warning.clone()) {
            (self.warn)(&warning);
        }
    }
}

fn is_far(value: &Value) -> bool {
    match value {
        Value::Timestamp(millis) => millis.unsigned_abs() >= FAR_MS && infinity(*millis).is_none(),
        Value::Array(items) | Value::Struct(items) => items.iter().any(is_far),
        Value::Map(entries) => entries.iter().any(|(_, value)| is_far(value)),
        _ => false,
    }
}

/// The JSON records of one partition so far. A field counts as lost in three cases:
///
/// - Three records had it, and the next three have a further member in its place. With envelopes, one
///   record is enough on each side. Without a further member, a source may only be repeating old records.
/// - The schema of an envelope lacks it, and all earlier records had it.
/// - The first three records have members, and none of them is a column.
#[derive(Clone, Copy, Default, PartialEq)]
struct History {
    /// The fields that at least one, two and three records had.
    seen: [Bits; 3],
    /// The fields that the last record lacked, and that the last two lacked.
    lacked: [Bits; 2],
    /// The fields that a record lacked before the first one had them.
    added: Bits,
    /// The fields that come and go.
    sparse: Bits,
    /// The spare members of the last record that lacked nothing.
    spare_count: usize,
    /// The records without any column, before the first that had one.
    blank_count: u8,
    has_matched: bool,
}

impl History {
    /// Gives the fields that are lost with this record.
    fn step(&mut self, record: &Presence) -> Bits {
        let absent = record.expected & !record.found;
        let ([once, twice, thrice], [last, last_two]) = (self.seen, self.lacked);
        self.seen =
            [once | record.found, twice | once & record.found, thrice | twice & record.found];
        self.added |= absent & !once;
        self.has_matched |= record.declared_count > 0;
        if !self.has_matched && record.spare_count > 0 {
            self.blank_count = self.blank_count.saturating_add(1);
            return if self.blank_count == 3 { absent } else { 0 };
        }
        self.sparse |= last & record.found;
        let steady = match (record.has_schema, record.spare_count > self.spare_count) {
            (true, true) => once,
            (true, false) => once & !self.added,
            (false, true) => thrice,
            (false, false) => 0,
        };
        self.sparse |= absent & once & !steady;
        let lacked = absent & once & !self.sparse;
        if lacked == 0 {
            self.spare_count = record.spare_count;
        }
        let lost = if record.has_schema { lacked } else { lacked & last_two };
        self.lacked = [lacked, lacked & last];
        self.sparse |= lost;
        lost
    }
}
