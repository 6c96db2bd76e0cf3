//! Reads a snapshot's manifests and their entries, and checks them against the counts above them.

use crate::data_file::DataFile;
use crate::datum::{Datum, put_optional, take_bytes, take_long};
use crate::layout::Layout;
use crate::manifest::{self, Blocks, Entry};
use crate::manifest_list::{self, Manifest};
use crate::metadata::{Snapshot, Spec};
use crate::schema::{Field, Kind, decimal_bytes};
use crate::store::Store;
use headwater_connector::Error;
use std::sync::Arc;

/// The parts of a snapshot that maintenance needs in the background.
pub(super) struct List {
    pub location: String,
    pub files: i64,
}

impl List {
    pub fn of(snapshot: &Snapshot) -> Self {
        let files = snapshot.summary.get("total-data-files").and_then(|it| it.parse().ok());
        Self { location: snapshot.manifest_list.clone(), files: files.unwrap_or(-1) }
    }

    pub async fn read(&self, store: &Store) -> Result<Vec<Manifest>, Error> {
        let refuse = |reason: &str| {
            Error::fatal(format_args!("the manifest list {} {reason}", self.location))
        };
        let all = manifest_list::read(&store.get(&self.location).await?);
        let all = all.map_err(|it| refuse(&format!("cannot be read: {it}")))?;
        if all.iter().any(|it| it.content != 0 || !it.name().starts_with(manifest::OURS)) {
            Err(refuse("has a manifest of another writer"))
        } else if all.iter().map(Manifest::live_files).fold(0, i64::saturating_add) != self.files {
            Err(refuse("does not have the snapshot's count of files"))
        } else {
            Ok(all)
        }
    }
}

/// All entries of a manifest. Their partitions get the types of `layout`.
pub(super) async fn read(
    store: &Store,
    source: &Manifest,
    layout: &Arc<Layout>,
) -> Result<Vec<Entry>, Error> {
    parse(&store.get(&source.path).await?, source, layout)
        .ok_or_else(|| Error::fatal(format_args!("the manifest {} is damaged", source.path)))
}

fn parse(bytes: &[u8], source: &Manifest, layout: &Arc<Layout>) -> Option<Vec<Entry>> {
    let blocks = Blocks::parse(bytes)?;
    let kinds = |it: &Layout| Vec::from_iter(it.parts.iter().map(|it| it.kind));
    let kinds = if source.name().starts_with(&manifest::name_prefix(layout)) {
        kinds(layout)
    } else {
        // A column of the partition has been promoted since.
        let row = Field::parse_row(&serde_json::from_slice(blocks.schema).ok()?)?;
        kinds(&Layout::new(row, 0, Spec::clone(&layout.spec)).ok()?)
    };
    let entries = blocks.entries.iter().map(|it| parse_entry(it, source, &kinds, layout));
    let entries: Vec<_> = entries.collect::<Option<_>>()?;
    let is_whole = bytes.len() as i64 == source.length
        && source.spec_id == i64::from(layout.spec.spec_id)
        && entries.len() as i64 == source.live_files().saturating_add(source.deleted_files);
    is_whole.then_some(entries)
}

fn parse_entry(
    mut bytes: &[u8],
    source: &Manifest,
    kinds: &[Kind],
    layout: &Arc<Layout>,
) -> Option<Entry> {
    let rest = &mut bytes;
    // A manifest of ours has either only deleted files or none.
    take_long(rest).filter(|it| (*it == manifest::DELETED) == (source.deleted_files > 0))?;
    let snapshot_id = take_optional(rest, take_long)??;
    let sequence = take_optional(rest, take_long)?.unwrap_or(source.sequence);
    take_optional(rest, take_long)?;
    let record = *rest;
    take_long(rest).filter(|content| *content == 0)?;
    let location = str::from_utf8(take_bytes(rest)?).ok()?.to_owned();
    take_bytes(rest).filter(|it| it == b"PARQUET")?;
    let mut entry = record.get(..record.len() - rest.len())?.to_vec();
    let partition = kinds.iter().map(|kind| take_optional(rest, |it| take_datum(it, *kind)));
    let partition: Vec<_> = partition.collect::<Option<_>>()?;
    entry.extend(partition_key(layout, &partition));
    entry.extend_from_slice(rest);
    let (rows, bytes) = (take_long(rest)?, take_long(rest)?);
    let file = DataFile { layout: Arc::clone(layout), location, partition, rows, bytes, entry };
    Some(Entry { snapshot_id, sequence, file })
}

/// The partition in Avro.
pub(super) fn partition_key(layout: &Layout, partition: &[Option<Datum>]) -> Vec<u8> {
    let mut key = Vec::new();
    for (part, value) in layout.parts.iter().zip(partition) {
        put_optional(value.as_ref(), &mut key, |it, out| it.put_avro(part.kind, out));
    }
    key
}

/// The statistics of one column of whole numbers in a manifest entry.
#[derive(Clone, Copy, Default)]
pub(super) struct Statistics {
    pub nulls: Option<i64>,
    pub bounds: Option<(i64, i64)>,
}

impl Statistics {
    /// Gives `None` for a damaged entry.
    pub fn of(file: &DataFile, column_id: i32) -> Option<Self> {
        let rest = &mut file.entry.as_slice();
        let _head = (take_long(rest)?, take_bytes(rest)?, take_bytes(rest)?);
        rest.split_off(..partition_key(&file.layout, &file.partition).len())?;
        let _rows_and_bytes = (take_long(rest)?, take_long(rest)?);
        let mut count = || take_map_value(rest, column_id, take_long);
        let (_sizes, _values, nulls, _nans) = (count()?, count()?, count()?, count()?);
        let number = |it: &mut &[u8]| Some(take_bytes(it)?.try_into().ok().map(i64::from_le_bytes));
        let mut bound = || Some(take_map_value(rest, column_id, number)?.flatten());
        Some(Self { nulls, bounds: bound()?.zip(bound()?) })
    }
}

/// Reads an optional map, and gives the value of one key.
fn take_map_value<T>(
    rest: &mut &[u8],
    key: i32,
    take: impl Fn(&mut &[u8]) -> Option<T>,
) -> Option<Option<T>> {
    let map = take_optional(rest, |rest| {
        let mut found = None;
        while let count @ 1.. = u64::try_from(take_long(rest)?).ok()? {
            for _ in 0..count {
                let (id, value) = (take_long(rest)?, take(rest)?);
                found = found.or((id == i64::from(key)).then_some(value));
            }
        }
        Some(found)
    });
    map.map(Option::flatten)
}

/// Reads a union of null and a value.
fn take_optional<T>(
    rest: &mut &[u8],
    take: impl FnOnce(&mut &[u8]) -> Option<T>,
) -> Option<Option<T>> {
    match take_long(rest)? {
        0 => Some(None),
        1 => take(rest).map(Some),
        _ => None,
    }
}

fn take_datum(rest: &mut &[u8], kind: Kind) -> Option<Datum> {
    let length = match kind {
        Kind::Boolean => 1,
        Kind::Float => 4,
        Kind::Double => 8,
        Kind::Uuid => 16,
        Kind::Fixed(length) => length.into(),
        Kind::Decimal { precision, .. } => decimal_bytes(precision),
        Kind::String | Kind::Binary => usize::try_from(take_long(rest)?).ok()?,
        _ => return Some(Datum::Number(take_long(rest)?.into())),
    };
    Datum::from_bound(kind, rest.split_off(..length)?)
}
