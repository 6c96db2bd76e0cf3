//! Finds rows by the column `_kafka`, in the files of any writer.
//!
//! It ignores delete files, so a row that was only marked as deleted is still found.

use crate::fence::with_checksum;
use crate::manifest_list::{bytes, get};
use crate::table::Table;
use apache_avro::types::Value;
use bytes::{Buf, Bytes};
use headwater_connector::Error;
use parquet::basic::{Compression, Type};
use parquet::column::reader::{ColumnReader, get_column_reader};
use parquet::errors::ParquetError;
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaDataReader};
use parquet::file::reader::{ChunkReader, Length};
use parquet::file::serialized_reader::SerializedPageReader;
use parquet::file::statistics::Statistics;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

const OFFSET: &str = "_kafka.offset";
const PARTITION: &str = "_kafka.partition";
const TIMESTAMP: &str = "_kafka.timestamp";
const COLUMNS: [&str; 3] = [OFFSET, PARTITION, TIMESTAMP];
const DAMAGED_FOOTER: &str = "its footer is damaged";
/// The status of a manifest entry whose file has left the table.
const DELETED: i32 = 2;
/// A Parquet file ends with the length of its footer and a magic number.
const TAIL_BYTES: u64 = 8;
const ROWS_AT_ONCE: usize = 8_192;

/// An offset and its partition.
pub(crate) type Place = (i64, i32);
/// A place, and the timestamp in milliseconds.
pub(crate) type RowId = (Place, Option<i64>);

/// The id of a record's row. The column is null if the timestamp overflows in microseconds.
pub(crate) fn row_id(place: Place, timestamp: Option<i64>) -> RowId {
    (place, timestamp.filter(|it| it.checked_mul(1_000).is_some()))
}

/// The rows of the loaded snapshot that have one of these places.
pub(crate) async fn find_rows(
    table: &Table,
    wanted: &BTreeSet<Place>,
) -> Result<BTreeSet<RowId>, Error> {
    let (rows, damaged) = find_readable_rows(table, wanted).await?;
    damaged.first().map_or(Ok(rows), |(file, reason)| Err(unreadable(&file.location, reason)))
}

/// The same, with the missing or damaged files that may have further rows, and the reason for each.
pub(crate) async fn find_readable_rows(
    table: &Table,
    wanted: &BTreeSet<Place>,
) -> Result<(BTreeSet<RowId>, Vec<(File, String)>), Error> {
    let overlaps = |offsets: &RangeInclusive<i64>| {
        let first = wanted.range((*offsets.start(), i32::MIN)..).next();
        first.is_some_and(|it| it.0 <= *offsets.end())
    };
    let (mut found, mut damaged) = (BTreeSet::new(), Vec::new());
    for file in files(table, overlaps).await? {
        let visit = |place, time_us: Option<i64>| {
            found.extend(wanted.get(&place).map(|it| (*it, time_us.map(|it| it / 1_000))));
        };
        match (Reader { table, file: &file, content: None }).read(TIMESTAMP, overlaps, visit).await
        {
            Ok(()) => {}
            Err(Failure::Damaged(reason)) => damaged.push((file, reason)),
            Err(Failure::Other(error)) => return Err(error),
        }
    }
    Ok((found, damaged))
}

fn unreadable(location: &str, reason: impl Display) -> Error {
    Error::fatal(format_args!("the table's file {location} cannot be read: {reason}"))
}

fn field_id(table: &Table, path: &str) -> Option<i32> {
    Some(table.layout.leaves.iter().find(|it| it.path == path)?.id)
}

/// A data file, as its manifest describes it.
#[derive(Clone)]
pub(crate) struct File {
    pub location: String,
    pub bytes: u64,
    pub rows: u64,
    is_parquet: bool,
    /// The bounds of its rows' offsets.
    pub offsets: RangeInclusive<i64>,
    /// The bounds of their timestamps.
    pub times_us: RangeInclusive<i64>,
}

impl File {
    /// The whole content, once its size and its checksum are right.
    pub async fn read(&self, table: &Table) -> Result<Bytes, Failure> {
        let damaged = |reason: &str| Failure::Damaged(reason.to_owned());
        let found = table.store.find(&self.location).await.map_err(Failure::Other)?;
        let found = found.ok_or_else(|| damaged("it is missing"))?;
        let is_right = found.len() as u64 == self.bytes
            && (!table.is_built_in || with_checksum(&self.location, &found) == self.location);
        if is_right { Ok(found.into()) } else { Err(damaged("its size or checksum is wrong")) }
    }
}

/// The files of the loaded snapshot whose offsets are wanted.
pub(crate) async fn files(
    table: &Table,
    is_wanted: impl Fn(&RangeInclusive<i64>) -> bool,
) -> Result<Vec<File>, Error> {
    let Some(head) = table.metadata.head(&table.scope.branch) else { return Ok(Vec::new()) };
    let [Some(offset_id), Some(_), Some(time_id)] = COLUMNS.map(|it| field_id(table, it)) else {
        return Err(table.unusable(format_args!(
            "a replay or a take-over needs the columns {}",
            COLUMNS.join(", ")
        )));
    };
    let mut all = Vec::new();
    for manifest in table.read_list(&head.manifest_list).await? {
        if manifest.content == 0 && manifest.live_files() > 0 {
            let files =
                parse_manifest(&table.store.get(&manifest.path).await?, [offset_id, time_id]);
            let files = files.filter(|it| it.len() as i64 == manifest.live_files());
            let files = files.ok_or_else(|| unreadable(&manifest.path, "it is damaged"))?;
            all.extend(files.into_iter().filter(|it| is_wanted(&it.offsets)));
        }
    }
    Ok(all)
}

fn parse_manifest(manifest: &[u8], [offset_id, time_id]: [i32; 2]) -> Option<Vec<File>> {
    let mut files = Vec::new();
    for entry in apache_avro::Reader::new(manifest).ok()? {
        let entry = entry.ok()?;
        if *get(&entry, "status")? == Value::Int(DELETED) {
            continue;
        }
        let file = get(&entry, "data_file")?;
        let bound = |name, id| {
            let Value::Array(all) = get(file, name)? else { return None };
            let pair = all.iter().find(|it| get(it, "key") == Some(&Value::Int(id)))?;
            Some(i64::from_le_bytes(bytes(pair, "value")?.try_into().ok()?))
        };
        let count = |name| match get(file, name)? {
            Value::Long(count) => u64::try_from(*count).ok(),
            _ => None,
        };
        let Value::String(location) = get(file, "file_path")? else { return None };
        files.push(File {
            location: location.clone(),
            bytes: count("file_size_in_bytes")?,
            is_parquet: matches!(get(file, "file_format")?, Value::String(it) if it.eq_ignore_ascii_case("parquet")),
            rows: count("record_count")?,
            offsets: bounds(bound("lower_bounds", offset_id), bound("upper_bounds", offset_id)),
            times_us: bounds(bound("lower_bounds", time_id), bound("upper_bounds", time_id)),
        });
    }
    Some(files)
}

fn bounds(lower: Option<i64>, upper: Option<i64>) -> RangeInclusive<i64> {
    lower.unwrap_or(i64::MIN)..=upper.unwrap_or(i64::MAX)
}

pub(crate) enum Failure {
    /// The file's content is wrong.
    Damaged(String),
    /// The store has not given it, or the sink cannot read its format.
    Other(Error),
}

impl From<ParquetError> for Failure {
    fn from(error: ParquetError) -> Self {
        Self::Damaged(error.to_string())
    }
}

pub(crate) struct Reader<'a> {
    pub table: &'a Table,
    pub file: &'a File,
    /// With the whole file, the reader also checks the pages of all other columns.
    pub content: Option<Bytes>,
}

impl Reader<'_> {
    /// Gives each row's place and its number in the column `third`. It skips the row groups that are not wanted.
    pub async fn read(
        &self,
        third: &str,
        is_wanted: impl Fn(&RangeInclusive<i64>) -> bool,
        mut visit: impl FnMut(Place, Option<i64>),
    ) -> Result<(), Failure> {
        let end = self.file.bytes.saturating_sub(TAIL_BYTES);
        let tail = self.part(end..self.file.bytes).await?;
        if !self.file.is_parquet || tail.ends_with(b"PARE") {
            return Err(self.unsupported("it is not plain Parquet"));
        }
        let length = tail.strip_suffix(b"PAR1").and_then(|it| it.try_into().ok());
        let start = length.and_then(|it| end.checked_sub(u32::from_le_bytes(it).into()));
        let start = start.ok_or_else(|| Failure::Damaged("it is not Parquet".to_owned()))?;
        let footer = ParquetMetaDataReader::decode_metadata(&self.part(start..end).await?)?;
        let ids = [OFFSET, PARTITION, third].map(|it| field_id(self.table, it));
        for group in footer.row_groups() {
            let mut left = usize::try_from(group.num_rows()).unwrap_or(usize::MAX);
            for chunk in group.columns().iter().filter(|_| self.content.is_some()) {
                self.pages(chunk, left).await?.try_for_each(|page| page.map(drop))?;
                tokio::task::yield_now().await;
            }
            let chunks = ids.map(|id| {
                group.columns().iter().find(|it| {
                    let info = it.column_descr().self_type().get_basic_info();
                    info.has_id() && Some(info.id()) == id
                })
            });
            // The file is older than the column, so its rows come from no topic.
            let [Some(offsets), Some(partitions), third] = chunks else { continue };
            if let Some(Statistics::Int64(it)) = offsets.statistics()
                && !is_wanted(&bounds(it.min_opt().copied(), it.max_opt().copied()))
            {
                continue;
            }
            let is_integer =
                |it: &&ColumnChunkMetaData| matches!(it.column_type(), Type::INT32 | Type::INT64);
            if ![offsets, partitions].iter().chain(&third).all(is_integer) {
                return Err(self.unsupported("a field of _kafka has another type"));
            }
            let (mut offsets, mut partitions) =
                (self.column(offsets, left).await?, self.column(partitions, left).await?);
            let mut third = match third {
                Some(chunk) => Some(self.column(chunk, left).await?),
                None => None,
            };
            while left > 0 {
                let count = left.min(ROWS_AT_ONCE);
                let thirds = third.as_mut().map(|it| it.read(count)).transpose()?;
                let thirds = thirds.into_iter().flatten().chain(std::iter::repeat(None));
                let places = offsets.read(count)?.into_iter().zip(partitions.read(count)?);
                for ((offset, partition), third) in places.zip(thirds) {
                    let place = offset.zip(partition.and_then(|it| i32::try_from(it).ok()));
                    place.into_iter().for_each(|it| visit(it, third));
                }
                left -= count;
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    /// Such a file is not damaged, so it must never be taken out of the table.
    fn unsupported(&self, reason: impl Display) -> Failure {
        Failure::Other(unreadable(&self.file.location, reason))
    }

    async fn part(&self, range: Range<u64>) -> Result<Bytes, Failure> {
        match &self.content {
            _ if range.end > self.file.bytes => Err(Failure::Damaged(DAMAGED_FOOTER.to_owned())),
            Some(all) if range.end <= all.len() as u64 => {
                Ok(all.slice(range.start as usize..range.end as usize))
            }
            _ => match self.table.store.get_range(&self.file.location, range).await {
                Ok(bytes) => Ok(bytes),
                // Only the whole file tells damage from an outage.
                Err(error) => Err(match self.file.read(self.table).await {
                    Err(damage @ Failure::Damaged(_)) => damage,
                    _ => Failure::Other(error),
                }),
            },
        }
    }

    async fn pages(
        &self,
        chunk: &ColumnChunkMetaData,
        rows: usize,
    ) -> Result<SerializedPageReader<Window>, Failure> {
        if chunk.dictionary_page_offset().unwrap_or(chunk.data_page_offset()) < 0
            || chunk.compressed_size() < 0
        {
            return Err(Failure::Damaged(DAMAGED_FOOTER.to_owned()));
        }
        match chunk.compression() {
            Compression::UNCOMPRESSED
            | Compression::SNAPPY
            | Compression::GZIP(_)
            | Compression::ZSTD(_) => {}
            other => return Err(self.unsupported(format_args!("the sink lacks the codec {other}"))),
        }
        let (start, length) = chunk.byte_range();
        let bytes = self.part(start..start + length).await?;
        Ok(SerializedPageReader::new(Arc::new(Window { start, bytes }), chunk, rows, None)?)
    }

    async fn column(&self, chunk: &ColumnChunkMetaData, rows: usize) -> Result<Column, Failure> {
        let pages = Box::new(self.pages(chunk, rows).await?);
        let defined = chunk.column_descr().max_def_level();
        Ok(Column { reader: get_column_reader(chunk.column_descr_ptr(), pages), defined })
    }
}

/// The integers of one column in one row group.
struct Column {
    reader: ColumnReader,
    /// The definition level of a value that is not null.
    defined: i16,
}

impl Column {
    fn read(&mut self, count: usize) -> Result<Vec<Option<i64>>, ParquetError> {
        let (mut levels, mut ints, mut longs) = (Vec::new(), Vec::new(), Vec::new());
        let (read, ..) = match &mut self.reader {
            ColumnReader::Int32ColumnReader(it) => {
                it.read_records(count, Some(&mut levels), None, &mut ints)?
            }
            ColumnReader::Int64ColumnReader(it) => {
                it.read_records(count, Some(&mut levels), None, &mut longs)?
            }
            _ => return Err(ParquetError::General("a field of _kafka has another type".into())),
        };
        if read < count {
            return Err(ParquetError::EOF("a column lacks rows".into()));
        }
        // A required column has no levels.
        levels.resize(count, self.defined);
        let mut values = ints.into_iter().map(i64::from).chain(longs);
        Ok(levels.iter().map(|it| if *it == self.defined { values.next() } else { None }).collect())
    }
}

/// The bytes of a file from `start` on.
struct Window {
    start: u64,
    bytes: Bytes,
}

impl Length for Window {
    fn len(&self) -> u64 {
        self.start + self.bytes.remaining() as u64
    }
}

impl ChunkReader for Window {
    type T = <Bytes as ChunkReader>::T;

    fn get_read(&self, start: u64) -> Result<Self::T, ParquetError> {
        self.bytes.get_read(start.saturating_sub(self.start))
    }

    fn get_bytes(&self, start: u64, length: usize) -> Result<Bytes, ParquetError> {
        self.bytes.get_bytes(start.saturating_sub(self.start), length)
    }
}
