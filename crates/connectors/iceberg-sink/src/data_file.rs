//! An open Parquet file in memory, and its statistics for the manifest.

use crate::datum::{Bounds, Datum, put_array, put_optional};
use crate::fence::with_checksum;
use crate::layout::{Layout, Leaf, Row};
use crate::schema::Kind;
use headwater_connector::Properties;
use headwater_s3_sink::{put_bytes, put_long, write_column};
use parquet::basic::{Compression, Type as Physical, ZstdLevel};
use parquet::errors::ParquetError;
use parquet::file::metadata::{ColumnChunkMetaData, RowGroupMetaData};
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{ColumnDescriptor, SchemaDescriptor};
use std::sync::Arc;

/// The size of a row group before it is encoded.
pub(crate) const ROW_GROUP_BYTES: usize = 16 << 20;
/// A file stays in memory until one request uploads it.
const FILE_BYTES_MAX: usize = 128 << 20;
/// About so much memory stays for each column of each row group until the footer is written.
pub(crate) const CHUNK_METADATA_BYTES: usize = 1024;
/// Only this many columns have statistics, unless a property names them.
const MEASURED_COLUMNS_MAX: usize = 100;
const BOUND_BYTES: usize = 16;
const BOUND_BYTES_MAX: usize = 1024;
/// The first values of a column of this size decide whether it gets a dictionary.
const SAMPLED_BYTES_MIN: usize = 256 << 10;
const SAMPLED_VALUES: usize = 4096;

/// The table's properties that shape its data files.
pub(crate) struct FileOptions {
    writer: WriterProperties,
    target_bytes: usize,
    /// The properties below `write.metadata.metrics.`.
    metrics: Properties,
}

impl FileOptions {
    pub fn new(properties: &Properties) -> Result<Self, String> {
        let get = |name: &str| properties.get(name).map(|it| it.trim().to_lowercase());
        let level = get("write.parquet.compression-level").and_then(|it| it.parse().ok());
        let codec =
            match get("write.parquet.compression-codec").as_deref() {
                None | Some("zstd") => Compression::ZSTD(
                    level.and_then(|it| ZstdLevel::try_new(it).ok()).unwrap_or_default(),
                ),
                Some("gzip") => Compression::GZIP(Default::default()),
                Some("snappy") => Compression::SNAPPY,
                Some("uncompressed" | "none") => Compression::UNCOMPRESSED,
                Some(_) => return Err(
                    "write.parquet.compression-codec must be zstd, gzip, snappy or uncompressed"
                        .into(),
                ),
            };
        let target_bytes = match get("write.target-file-size-bytes") {
            Some(text) => text.parse().map_err(|_| "write.target-file-size-bytes is no number")?,
            None => FILE_BYTES_MAX,
        };
        let metrics = properties.iter().filter_map(|(name, mode)| {
            Some((name.strip_prefix("write.metadata.metrics.")?.to_owned(), mode.to_lowercase()))
        });
        let metrics: Properties = metrics.collect();
        let bound_bytes = metrics.get("default").and_then(|mode| match mode.as_str() {
            "full" => Some(BOUND_BYTES_MAX),
            _ => mode.strip_prefix("truncate(")?.strip_suffix(')')?.parse().ok(),
        });
        let bound_bytes = bound_bytes.unwrap_or(BOUND_BYTES).clamp(1, BOUND_BYTES_MAX);
        let writer = WriterProperties::builder().set_compression(codec);
        let writer = writer.set_statistics_truncate_length(Some(bound_bytes)).build();
        Ok(Self { writer, target_bytes: target_bytes.min(FILE_BYTES_MAX), metrics })
    }

    /// Starts a file in `buffer`. `columns` has its first rows, if they are known.
    pub fn start(
        &self,
        layout: &Layout,
        columns: &[Vec<u8>],
        buffer: Vec<u8>,
    ) -> Result<SerializedFileWriter<Vec<u8>>, ParquetError> {
        let mut properties = self.writer.clone().into_builder();
        if columns.iter().any(|it| it.len() >= SAMPLED_BYTES_MIN) {
            let schema = SchemaDescriptor::new(layout.parquet.clone());
            for (column, entries) in schema.columns().iter().zip(columns) {
                if entries.len() >= SAMPLED_BYTES_MIN && is_unique(column, entries) == Some(true) {
                    properties =
                        properties.set_column_dictionary_enabled(column.path().clone(), false);
                }
            }
        }
        SerializedFileWriter::new(buffer, layout.parquet.clone(), Arc::new(properties.build()))
    }

    fn mode(&self, index: usize, leaf: &Leaf) -> &str {
        let own = self.metrics.get(&format!("column.{}", leaf.path));
        let usual = if index < MEASURED_COLUMNS_MAX { "truncate" } else { "none" };
        own.or(self.metrics.get("default")).map_or(usual, String::as_str)
    }
}

/// Whether the first values hardly repeat. Parquet's writer would hash a megabyte of them in each row group before it
/// gives up the dictionary.
fn is_unique(column: &ColumnDescriptor, mut entries: &[u8]) -> Option<bool> {
    let mut values = Vec::with_capacity(SAMPLED_VALUES);
    while values.len() < SAMPLED_VALUES {
        if i16::from(*entries.split_off(..2)?.last()?) == column.max_def_level() {
            let length = match column.physical_type() {
                Physical::BOOLEAN => return None,
                Physical::INT32 | Physical::FLOAT => 4,
                Physical::INT64 | Physical::DOUBLE => 8,
                _ => u32::from_le_bytes(entries.split_off(..4)?.try_into().ok()?) as usize,
            };
            values.push(entries.split_off(..length)?);
        }
    }
    values.sort_unstable();
    values.dedup();
    Some(values.len() * 100 >= SAMPLED_VALUES * 98)
}

pub(crate) struct OpenFile {
    partition: Vec<Option<Datum>>,
    /// The rows of the next row group.
    columns: Vec<Vec<u8>>,
    /// The length of `columns`, and their capacity.
    waiting_bytes: usize,
    reserved_bytes: usize,
    /// It is large, so it starts with the first row group.
    writer: Option<Box<SerializedFileWriter<Vec<u8>>>>,
}

/// An uploaded file.
pub(crate) struct DataFile {
    pub layout: Arc<Layout>,
    pub location: String,
    pub partition: Vec<Option<Datum>>,
    pub rows: i64,
    pub bytes: i64,
    /// The manifest's record `data_file`.
    pub entry: Vec<u8>,
}

impl OpenFile {
    pub fn new(row: &Row) -> Self {
        let (partition, columns) = (row.partition.clone(), vec![Vec::new(); row.columns.len()]);
        Self { partition, columns, waiting_bytes: 0, reserved_bytes: 0, writer: None }
    }

    pub fn append(&mut self, row: &Row) {
        for (column, entries) in self.columns.iter_mut().zip(&row.columns) {
            let before = column.capacity();
            column.extend_from_slice(entries);
            self.waiting_bytes += entries.len();
            self.reserved_bytes += column.capacity() - before;
        }
    }

    /// An estimate of the memory that it holds.
    pub fn memory_bytes(&self) -> usize {
        let encoded = self.writer.as_ref().map_or(0, |it| {
            let chunks = (it.flushed_row_groups().len() + 1) * (self.columns.len() + 8);
            it.inner().capacity() + chunks * CHUNK_METADATA_BYTES
        });
        encoded + self.reserved_bytes + (self.columns.len() + 16) * size_of::<Vec<u8>>()
    }

    pub fn has_full_row_group(&self, options: &FileOptions) -> bool {
        self.waiting_bytes >= ROW_GROUP_BYTES.min(options.target_bytes)
    }

    /// Whether encoding the waiting rows would free much of its memory.
    pub fn can_shrink(&self) -> bool {
        self.waiting_bytes >= ROW_GROUP_BYTES / 16 && self.reserved_bytes > self.memory_bytes() / 4
    }

    pub fn is_full(&self, options: &FileOptions) -> bool {
        self.writer.as_ref().is_some_and(|it| it.bytes_written() >= options.target_bytes)
    }

    /// Encodes the waiting rows.
    pub fn end_row_group(
        &mut self,
        layout: &Layout,
        options: &FileOptions,
    ) -> Result<&mut SerializedFileWriter<Vec<u8>>, ParquetError> {
        let writer = match self.writer.take() {
            Some(writer) => writer,
            None => Box::new(options.start(layout, &self.columns, Vec::new())?),
        };
        let writer = self.writer.insert(writer);
        if self.waiting_bytes > 0 {
            let (mut group, mut columns) = (writer.next_row_group()?, self.columns.iter_mut());
            while let Some(mut column) = group.next_column()? {
                let entries = columns.next().map(std::mem::take).unwrap_or_default();
                write_column(entries.into(), column.untyped())?;
                column.close()?;
            }
            group.close()?;
            (self.waiting_bytes, self.reserved_bytes) = (0, 0);
        }
        Ok(writer)
    }

    /// Gives the file's description and its bytes. `key` is the partition in Avro.
    pub fn finish(
        mut self,
        layout: &Arc<Layout>,
        options: &FileOptions,
        key: &[u8],
        location: &str,
    ) -> Result<(DataFile, Vec<u8>), ParquetError> {
        let partition = std::mem::take(&mut self.partition);
        let writer = self.end_row_group(layout, options)?;
        DataFile::finish(writer, layout, options, partition, key, location)
    }
}

impl DataFile {
    /// Writes the footer, and gives the file's description and its bytes.
    pub fn finish(
        writer: &mut SerializedFileWriter<Vec<u8>>,
        layout: &Arc<Layout>,
        options: &FileOptions,
        partition: Vec<Option<Datum>>,
        key: &[u8],
        location: &str,
    ) -> Result<(Self, Vec<u8>), ParquetError> {
        let footer = writer.finish()?;
        let content = std::mem::take(writer.inner_mut());
        let location = with_checksum(location, &content);
        let (rows, bytes, mut entry) =
            (footer.file_metadata().num_rows(), content.len() as i64, vec![0]);
        put_bytes(location.as_bytes(), &mut entry);
        put_bytes(b"PARQUET", &mut entry);
        entry.extend_from_slice(key);
        put_long(rows, &mut entry);
        put_long(bytes, &mut entry);
        put_statistics(footer.row_groups(), layout, options, &mut entry);
        Ok((Self { layout: Arc::clone(layout), location, partition, rows, bytes, entry }, content))
    }
}

fn put_statistics(
    groups: &[RowGroupMetaData],
    layout: &Layout,
    options: &FileOptions,
    out: &mut Vec<u8>,
) {
    let (mut counts, mut limits) = <([Vec<(i32, i64)>; 4], [Vec<(i32, Vec<u8>)>; 2])>::default();
    for (index, leaf) in layout.leaves.iter().enumerate() {
        let mode = options.mode(index, leaf);
        if mode == "none" || leaf.is_repeated {
            continue;
        }
        let chunks = Vec::from_iter(groups.iter().filter_map(|it| it.columns().get(index)));
        let sum = |count: fn(&ColumnChunkMetaData) -> Option<i64>| -> Option<i64> {
            chunks.iter().map(|it| count(it)).sum()
        };
        let is_real = matches!(leaf.kind, Kind::Float | Kind::Double);
        let sums = [
            sum(|it| Some(it.compressed_size())),
            sum(|it| Some(it.num_values())),
            sum(|it| it.statistics()?.null_count_opt()?.try_into().ok()),
            sum(|it| it.statistics()?.nan_count_opt()?.try_into().ok()).filter(|_| is_real),
        ];
        counts.iter_mut().zip(sums).for_each(|(all, sum)| all.extend(sum.map(|it| (leaf.id, it))));
        // A cut bound of these types would have the wrong length.
        let has_bounds = mode != "counts" && !matches!(leaf.kind, Kind::Uuid | Kind::Fixed(_));
        if let Some((lower, upper)) = bounds(&chunks, leaf.kind).filter(|_| has_bounds) {
            for (all, bound) in limits.iter_mut().zip([lower, upper]) {
                all.push((leaf.id, bound.to_bound(leaf.kind)));
            }
        }
    }
    for map in &counts {
        put_map(map, out, |count, out| put_long(*count, out));
    }
    for map in &limits {
        put_map(map, out, |bound, out| put_bytes(bound, out));
    }
    let splits =
        groups.iter().filter_map(|it| it.columns().first()).map(|it| it.byte_range().0 as i64);
    put_optional(Some(Vec::from_iter(splits)), out, |all, out| {
        put_array(&all, out, |it, out| put_long(*it, out))
    });
}

fn put_map<T>(entries: &[(i32, T)], out: &mut Vec<u8>, put: impl Fn(&T, &mut Vec<u8>)) {
    put_optional(Some(entries), out, |entries, out| {
        put_array(entries, out, |(id, value), out| {
            put_long((*id).into(), out);
            put(value, out);
        });
    });
}

/// Gives `None` unless each row group with a value has usable bounds.
fn bounds(chunks: &[&ColumnChunkMetaData], kind: Kind) -> Option<(Datum, Datum)> {
    let mut bounds = Bounds::default();
    for chunk in chunks {
        let statistics = chunk.statistics()?;
        if statistics.null_count_opt() == u64::try_from(chunk.num_values()).ok() {
            continue;
        }
        for bytes in [statistics.min_bytes_opt()?, statistics.max_bytes_opt()?] {
            let value = Datum::from_plain(kind, bytes).filter(|_| bytes.len() <= BOUND_BYTES_MAX);
            bounds.include(value.filter(|it| !it.is_nan())?);
        }
    }
    bounds.0
}
