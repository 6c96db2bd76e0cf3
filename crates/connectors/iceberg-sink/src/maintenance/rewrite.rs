//! Copies Parquet files into one with today's schema, and can leave out old rows. It has no I/O.
//!
//! The inputs stay compressed until they fill a row group. Then they are copied one column at a time, in batches.

use super::levels::{Columns, Mapping, Step};
use super::old_rows::{Cutoff, KeptRows};
use crate::data_file::{CHUNK_METADATA_BYTES, FileOptions, ROW_GROUP_BYTES};
use crate::layout::Layout;
use bytes::Bytes;
use parquet::column::reader::{ColumnReader, ColumnReaderImpl};
use parquet::column::writer::{ColumnWriter, ColumnWriterImpl};
use parquet::data_type::{DataType, FixedLenByteArray};
use parquet::errors::{ParquetError, Result as Parquet};
use parquet::file::reader::{FileReader, SerializedFileReader};
use parquet::file::writer::SerializedFileWriter;
use std::convert::identity;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

/// A batch has about this many entries of a column.
pub(super) const BATCH_ENTRIES: i64 = 1024;
/// The output takes no further file at this size, which includes its footer in memory.
const OUTPUT_BYTES_MAX: usize = 40 << 20;
/// Only the written part of the buffer is resident. Below 32 MiB, glibc would keep a freed one for each thread.
const BUFFER_BYTES: usize = 64 << 20;

pub(super) struct Rewrite {
    writer: SerializedFileWriter<Vec<u8>>,
    columns: Columns,
    /// The row groups that make up the next one, and the memory that copying them may need.
    waiting: Vec<(Arc<Input>, usize, Option<KeptRows>)>,
    waiting_bytes: usize,
    cutoff: Option<Cutoff>,
    pub removed_rows: i64,
}

struct Input {
    location: String,
    reader: SerializedFileReader<Bytes>,
    columns: Columns,
}

pub(super) struct Failure {
    /// The location of the input that is at fault.
    pub input: Option<String>,
    pub reason: ParquetError,
}

impl From<ParquetError> for Failure {
    fn from(reason: ParquetError) -> Self {
        Self { input: None, reason }
    }
}

pub(super) fn invalid(reason: &str) -> ParquetError {
    ParquetError::General(reason.to_owned())
}

/// Blames an input for a failure. Parquet's decoders panic on some damaged pages.
fn reading<T>(location: &str, work: impl FnOnce() -> Parquet<T>) -> Result<T, Failure> {
    catch_unwind(AssertUnwindSafe(work))
        .unwrap_or_else(|_| Err(invalid("it cannot be decoded")))
        .map_err(|reason| Failure { input: Some(location.to_owned()), reason })
}

impl Rewrite {
    pub fn new(layout: &Layout, options: &FileOptions, cutoff: Option<Cutoff>) -> Parquet<Self> {
        let writer = options.start(layout, &[], Vec::with_capacity(BUFFER_BYTES))?;
        let columns = Columns::of(&layout.parquet);
        Ok(Self { writer, columns, waiting: Vec::new(), waiting_bytes: 0, cutoff, removed_rows: 0 })
    }

    pub fn is_full(&self) -> bool {
        let chunks = self.writer.flushed_row_groups().len() * self.columns.paths.len();
        self.writer.bytes_written() + chunks * CHUNK_METADATA_BYTES >= OUTPUT_BYTES_MAX
    }

    /// `rows` is the manifest's count.
    pub fn add(&mut self, location: &str, content: Vec<u8>, rows: i64) -> Result<(), Failure> {
        let input = reading(location, || {
            let reader = SerializedFileReader::new(Bytes::from(content))?;
            let columns = Columns::of(reader.metadata().file_metadata().schema());
            let mut groups = reader.metadata().row_groups().iter();
            let add = |sum: i64, rows: i64| sum.checked_add(rows).filter(|_| rows >= 0);
            if groups.try_fold(0, |sum, it| add(sum, it.num_rows())) != Some(rows) {
                return Err(invalid("its row count differs from the manifest's"));
            } else if !columns.are_within(&self.columns) {
                return Err(invalid("it has a column that the table lacks"));
            }
            Ok(Arc::new(Input { location: location.to_owned(), reader, columns }))
        })?;
        for (index, group) in input.reader.metadata().row_groups().iter().enumerate() {
            let find =
                |it| reading(location, || KeptRows::find(&*input.reader.get_row_group(index)?, it));
            let kept = self.cutoff.map(find).transpose()?;
            if let Some(kept) = &kept {
                self.removed_rows += group.num_rows() - kept.count();
                if kept.count() == 0 {
                    continue;
                }
            }
            // A dictionary makes repeated values look small, but the output may have to store them plain.
            let sizes = group.columns().iter().map(|it| {
                let plain = it.unencoded_byte_array_data_bytes().unwrap_or(0);
                it.uncompressed_size().max(plain / 4).clamp(0, ROW_GROUP_BYTES as i64) as usize
            });
            let bytes: usize = sizes.map(|it| it + CHUNK_METADATA_BYTES).sum();
            if self.waiting_bytes + bytes > ROW_GROUP_BYTES {
                self.end_row_group()?;
            }
            self.waiting.push((Arc::clone(&input), index, kept));
            self.waiting_bytes += bytes;
        }
        // A large input must not stay in memory beside the next one.
        if input.reader.num_row_groups() > self.waiting.len() {
            self.end_row_group()?;
        }
        Ok(())
    }

    /// Gives the writer, which lacks only the footer.
    pub fn finish(mut self) -> Result<SerializedFileWriter<Vec<u8>>, Failure> {
        self.end_row_group()?;
        Ok(self.writer)
    }

    fn end_row_group(&mut self) -> Result<(), Failure> {
        if self.waiting.is_empty() {
            return Ok(());
        }
        let mut group = self.writer.next_row_group()?;
        for path in &self.columns.paths {
            let mut column = group.next_column()?.ok_or_else(|| invalid("a column is missing"))?;
            for (input, index, kept) in &self.waiting {
                reading(&input.location, || {
                    input.copy(*index, kept.as_ref(), path, column.untyped())
                })?;
            }
            column.close()?;
        }
        group.close()?;
        (self.waiting, self.waiting_bytes) = (Vec::new(), 0);
        Ok(())
    }
}

impl Input {
    /// Copies one column of one row group, and promotes its type.
    fn copy(
        &self,
        group: usize,
        kept: Option<&KeptRows>,
        path: &[Step],
        writer: &mut ColumnWriter<'_>,
    ) -> Parquet<()> {
        use {ColumnReader as R, ColumnWriter as W};
        let misfit = || invalid("its schema does not fit the table's");
        let mapping = self.columns.find(path).ok_or_else(misfit)?;
        let group = self.reader.get_row_group(group)?;
        let rows = group.metadata().num_rows();
        if mapping.is_absent() {
            let rows = kept.map_or(rows, KeptRows::count);
            return (0..rows).step_by(BATCH_ENTRIES as usize).try_for_each(|done| {
                let levels = vec![0; BATCH_ENTRIES.min(rows - done) as usize];
                write_nulls(writer, &levels, &levels)
            });
        }
        let column = group.metadata().columns().get(mapping.column).ok_or_else(misfit)?;
        let (entries, defined) = (column.num_values(), column.column_descr().max_def_level());
        let batch_rows =
            (rows.saturating_mul(BATCH_ENTRIES) / entries.max(1)).clamp(1, BATCH_ENTRIES);
        let reader = group.get_column_reader(mapping.column)?;
        let chunk =
            Chunk { mapping, kept, defined, rows: rows as usize, batch_rows: batch_rows as usize };
        if !chunk.mapping.has_values {
            return match reader {
                R::BoolColumnReader(it) => chunk.copy_levels(it, writer),
                R::Int32ColumnReader(it) => chunk.copy_levels(it, writer),
                R::Int64ColumnReader(it) => chunk.copy_levels(it, writer),
                R::FloatColumnReader(it) => chunk.copy_levels(it, writer),
                R::DoubleColumnReader(it) => chunk.copy_levels(it, writer),
                R::ByteArrayColumnReader(it) => chunk.copy_levels(it, writer),
                R::FixedLenByteArrayColumnReader(it) => chunk.copy_levels(it, writer),
                _ => Err(misfit()),
            };
        }
        match (reader, writer) {
            (R::BoolColumnReader(it), W::BoolColumnWriter(to)) => chunk.copy(it, to, identity),
            (R::Int32ColumnReader(it), W::Int32ColumnWriter(to)) => chunk.copy(it, to, identity),
            (R::Int32ColumnReader(it), W::Int64ColumnWriter(to)) => chunk.copy(it, to, i64::from),
            (R::Int64ColumnReader(it), W::Int64ColumnWriter(to)) => chunk.copy(it, to, identity),
            (R::FloatColumnReader(it), W::FloatColumnWriter(to)) => chunk.copy(it, to, identity),
            (R::FloatColumnReader(it), W::DoubleColumnWriter(to)) => chunk.copy(it, to, f64::from),
            (R::DoubleColumnReader(it), W::DoubleColumnWriter(to)) => chunk.copy(it, to, identity),
            (R::ByteArrayColumnReader(it), W::ByteArrayColumnWriter(to)) => {
                chunk.copy(it, to, identity)
            }
            // The sink creates no decimal column that is narrow enough for an integer.
            (R::FixedLenByteArrayColumnReader(it), W::FixedLenByteArrayColumnWriter(to)) => {
                let length = to.get_descriptor().type_length() as usize;
                chunk.copy(
                    it,
                    to,
                    |it| if it.len() == length { it } else { widen(it.data(), length) },
                )
            }
            _ => Err(misfit()),
        }
    }
}

/// Extends the sign of a decimal.
fn widen(number: &[u8], length: usize) -> FixedLenByteArray {
    let sign = if number.first().is_some_and(|it| *it >= 0x80) { 0xff } else { 0 };
    let signs = std::iter::repeat_n(sign, length.saturating_sub(number.len()));
    Vec::from_iter(signs.chain(number.iter().copied())).into()
}

fn write_nulls(
    writer: &mut ColumnWriter<'_>,
    definitions: &[i16],
    repetitions: &[i16],
) -> Parquet<()> {
    use ColumnWriter as W;
    let (definitions, repetitions) = (Some(definitions), Some(repetitions));
    match writer {
        W::BoolColumnWriter(it) => it.write_batch(&[], definitions, repetitions),
        W::Int32ColumnWriter(it) => it.write_batch(&[], definitions, repetitions),
        W::Int64ColumnWriter(it) => it.write_batch(&[], definitions, repetitions),
        W::FloatColumnWriter(it) => it.write_batch(&[], definitions, repetitions),
        W::DoubleColumnWriter(it) => it.write_batch(&[], definitions, repetitions),
        W::ByteArrayColumnWriter(it) => it.write_batch(&[], definitions, repetitions),
        W::FixedLenByteArrayColumnWriter(it) => it.write_batch(&[], definitions, repetitions),
        _ => Err(invalid("Iceberg has no column of this type")),
    }
    .map(drop)
}

/// One column of one row group of an input.
struct Chunk<'a> {
    mapping: Mapping,
    kept: Option<&'a KeptRows>,
    /// The input's definition level of a value that is not null.
    defined: i16,
    rows: usize,
    batch_rows: usize,
}

impl Chunk<'_> {
    fn copy<Old: DataType, New: DataType>(
        &self,
        reader: ColumnReaderImpl<Old>,
        writer: &mut ColumnWriterImpl<'_, New>,
        promote: impl Fn(Old::T) -> New::T,
    ) -> Parquet<()> {
        let mut promoted = Vec::new();
        self.read(reader, |values, definitions, repetitions| {
            promoted.clear();
            promoted.extend(values.drain(..).map(&promote));
            writer.write_batch(&promoted, Some(definitions), Some(repetitions)).map(drop)
        })
    }

    fn copy_levels<T: DataType>(
        &self,
        reader: ColumnReaderImpl<T>,
        writer: &mut ColumnWriter<'_>,
    ) -> Parquet<()> {
        self.read(reader, |_, definitions, repetitions| {
            write_nulls(writer, definitions, repetitions)
        })
    }

    /// Calls `each` with the values and the translated levels of whole rows.
    fn read<T: DataType>(
        &self,
        mut reader: ColumnReaderImpl<T>,
        mut each: impl FnMut(&mut Vec<T::T>, &[i16], &[i16]) -> Parquet<()>,
    ) -> Parquet<()> {
        let (mut values, mut definitions, mut repetitions) = (Vec::new(), Vec::new(), Vec::new());
        let mut rows = 0;
        while rows <= self.rows {
            let (_, _, entries) = reader.read_records(
                self.batch_rows,
                Some(&mut definitions),
                Some(&mut repetitions),
                &mut values,
            )?;
            if entries == 0 {
                break;
            }
            // The reader gives no levels that can only be 0.
            definitions.resize(entries, 0);
            repetitions.resize(entries, 0);
            let first = rows;
            rows += repetitions.iter().filter(|it| **it == 0).count();
            if let Some(kept) = self.kept {
                kept.retain(first, self.defined, &mut values, [&mut definitions, &mut repetitions]);
            }
            let translated = self.mapping.translate(&mut definitions, &mut repetitions);
            translated.ok_or_else(|| invalid("a definition level is out of range"))?;
            if !definitions.is_empty() {
                each(&mut values, &definitions, &repetitions)?;
            }
            values.clear();
            definitions.clear();
            repetitions.clear();
        }
        if rows == self.rows { Ok(()) } else { Err(invalid("a column has the wrong row count")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wider_decimal_keeps_its_value() {
        for number in [i64::MIN, -1, 0, 128, i64::MAX] {
            assert_eq!(widen(&number.to_be_bytes(), 16).data(), i128::from(number).to_be_bytes());
        }
    }
}
