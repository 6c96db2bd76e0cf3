//! Stores, as layouts on an ordered map of bytes.
//!
//! Callers name a row by its key in the changelog, which is Java's. Processing and restoring both
//! write through [`Open::put`], so a restored store equals the store that wrote the changelog.

pub(crate) mod buffer;
mod bytes;
mod open;
mod scan;
mod versioned;

pub use bytes::{ByteStore, MemoryStore};
pub(crate) use open::{Marks, Open, Put, WindowRow};
pub use scan::Page;

use crate::data::{Data, RawRecord};
use crate::error::StoreError;
use crate::typed::FormatError;
use std::any::TypeId;
use std::fmt::Display;
use std::str::FromStr;

/// The version of the layouts. A shell rebuilds a store of another version from its changelog.
pub const STORE_FORMAT: u32 = 1;

/// The layout of a store. Times are in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields have the names of Java's settings")]
#[non_exhaustive]
pub enum StoreKind {
    /// The changelog's key is the key.
    KeyValue,
    /// The changelog's key is the key, the window's start and a sequence number.
    Window { size: i64, retention: i64 },
    /// The changelog's key is the key, the session's end and its start.
    Session { retention: i64 },
    /// The changelog's key is the key, and its timestamp names the version.
    Versioned { retention: i64 },
    /// The updates that `suppress` holds back.
    Buffer,
}

/// A store of a topology.
#[derive(Clone, Debug)]
pub struct StoreSpec {
    /// Unique in the topology.
    pub name: String,
    /// The layout.
    pub kind: StoreKind,
    /// The topic that restores the store. For a global table this is its source.
    pub changelog: Option<usize>,
    /// Every copy of the application holds all partitions.
    pub global: bool,
    /// The store has no file.
    pub in_memory: bool,
    /// Updates pass the record cache.
    pub cached: bool,
    pub(crate) scanned: bool,
    /// Its updates lead to a table in which a stream looks up the row of its time.
    pub(crate) feeds_lookup: bool,
    /// The changelog gets the headers of the input. Java does this in the stores of joins.
    pub(crate) logs_headers: bool,
    /// The node that forwards the store's updates.
    pub(crate) table: Option<usize>,
    pub(crate) key_text: Option<TextForm>,
    pub(crate) value_text: Option<TextForm>,
}

/// A row that a query found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The start and the end.
    pub window: Option<(i64, i64)>,
    /// The encoded value.
    pub value: Vec<u8>,
    /// The row's timestamp.
    pub timestamp: i64,
}

impl StoreSpec {
    /// Applies records of the changelog. It ignores records without a key, as Java does.
    pub fn restore(
        &self,
        store: &mut dyn ByteStore,
        records: &mut dyn Iterator<Item = RawRecord<'_>>,
    ) -> Result<(), StoreError> {
        let restore = || {
            let marks = &mut Marks::load(self.kind, store)?;
            // The writer may have kept these rows. A task that does not will not see them.
            marks.is_inclusive = true;
            let mut open = Open { kind: self.kind, marks, bytes: store };
            for record in records {
                let Some(key) = record.key else { continue };
                if self.kind == StoreKind::Buffer && record.value.is_some() {
                    buffer::check_version(record.headers)?;
                }
                open.put(key, record.value, record.timestamp)?;
            }
            open.save()
        };
        restore().map_err(|error| StoreError::new(format_args!("restoring {}: {error}", self.name)))
    }

    /// Gives the key's value, or all its windows.
    pub fn read(&self, store: &mut dyn ByteStore, key: &[u8]) -> Result<Vec<Found>, StoreError> {
        let marks = &mut Marks::load(self.kind, store)?;
        let mut found = Vec::new();
        match self.kind {
            StoreKind::Buffer => {}
            StoreKind::KeyValue | StoreKind::Versioned { .. } => {
                let mut value = Vec::new();
                let time =
                    Open { kind: self.kind, marks, bytes: store }.get(key, None, &mut value)?;
                found.extend(time.map(|timestamp| Ok(Found { window: None, value, timestamp })));
            }
            StoreKind::Window { .. } | StoreKind::Session { .. } => {
                let (mut from, mut to) = (Vec::new(), Vec::new());
                let mut ranges = marks.ranges(self.kind, 0..=i64::MAX);
                while ranges.next(key, &mut from, &mut to) {
                    store.scan(&from, Some(&to), &mut |key, value| {
                        found.push(WindowRow::parse(self.kind, key, value).map(|row| Found {
                            window: Some((row.start, row.end)),
                            value: row.value.to_vec(),
                            timestamp: row.timestamp,
                        }));
                        true
                    })?;
                }
            }
        }
        found.into_iter().collect::<Result<_, _>>().map_err(damaged)
    }

    /// Encodes a number if the keys are numbers. Other keys are the text's own bytes.
    pub fn key_from_text(&self, text: &str) -> Result<Vec<u8>, FormatError> {
        self.key_text.map_or_else(|| Ok(text.into()), |form| (form.parse)(text))
    }

    /// Prints the value if the values are numbers or truth values.
    pub fn value_as_text(&self, value: &[u8]) -> Option<String> {
        (self.value_text?.print)(value)
    }

    /// False if the operators call only `get` and `put`.
    pub fn is_scanned(&self) -> bool {
        self.scanned || self.kind != StoreKind::KeyValue
    }
}

fn damaged(error: FormatError) -> StoreError {
    StoreError::new(format_args!("a row does not have this store's format: {error}"))
}

/// Converts between the bytes and the text of a number.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TextForm {
    parse: fn(&str) -> Result<Vec<u8>, FormatError>,
    print: fn(&[u8]) -> Option<String>,
}

impl TextForm {
    pub fn of(id: TypeId) -> Option<Self> {
        let forms = [
            Self::when::<i16>,
            Self::when::<i32>,
            Self::when::<i64>,
            Self::when::<f32>,
            Self::when::<f64>,
            Self::when::<bool>,
        ];
        forms.iter().find_map(|form| form(id))
    }

    fn when<T: Data + Display + FromStr<Err: Display>>(id: TypeId) -> Option<Self> {
        [TypeId::of::<T>(), TypeId::of::<Option<T>>()].contains(&id).then_some(Self {
            parse: |text| {
                let number: T = text.parse().map_err(FormatError::new)?;
                Ok(number.serialize()?.as_bytes().unwrap_or_default().to_vec())
            },
            print: |bytes| Some(T::deserialize(Some(bytes)).ok()?.to_string()),
        })
    }
}
