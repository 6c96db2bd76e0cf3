//! The open files of one Kafka partition. They all close together, so one offset says what is in the bucket.

use crate::bucket::all;
use crate::config::Config;
use crate::encoder::{Encoder, Rows};
use crate::file::File;
use crate::ledger::{Ledger, Ledgers};
use headwater_connector::Error;
use object_store::path::Path;
use std::collections::BTreeMap;
use std::sync::Arc;

/// It bounds the size of a commit record.
const FILES_MAX: usize = 1000;

/// Amazon allows 10,000 parts in a file. The rest is room for the last rows.
const PARTS_MAX: usize = 9000;

/// To free memory, rows of this size become a block. Smaller ones would compress badly.
const WORTH_PACKING_BYTES: usize = 1 << 20;

/// A record's row for one output.
#[derive(Default)]
pub(crate) struct Row {
    /// Without it, the output has no row for this record.
    pub encoder: Option<Arc<Encoder>>,
    pub group: String,
    pub bytes: Rows,
}

/// The facts about the records since the last commit.
#[derive(Clone, Copy)]
pub(crate) struct Batch {
    pub first: i64,
    /// The time of the first record.
    time_ms: i64,
    deadline_ms: i64,
    records: i64,
    parts: usize,
}

pub(crate) struct Partition {
    pub ledger: Ledger,
    /// All records before this offset are in a file, ignored or rejected.
    pub next: Option<i64>,
    pub batch: Option<Batch>,
    /// For each output, the files by their group.
    files: Vec<BTreeMap<String, File>>,
    /// For each output, the encoder of the last record.
    pub encoders: Vec<Option<Arc<Encoder>>>,
    /// The memory of the files.
    pub bytes: usize,
}

impl Partition {
    pub fn new(ledger: Ledger, config: &Config) -> Self {
        let files = config.outputs.iter().map(|_| BTreeMap::new()).collect();
        let encoders = vec![None; config.outputs.len()];
        Self { next: ledger.entry.next, ledger, batch: None, files, encoders, bytes: 0 }
    }

    pub fn files_count(&self) -> usize {
        self.files.iter().map(BTreeMap::len).sum()
    }

    pub fn has_file(&self, output: usize, group: &str) -> bool {
        self.files.get(output).is_some_and(|it| it.contains_key(group))
    }

    /// Whether the files must close before they get these rows of a record at `time_ms`.
    pub fn ends_before(&self, config: &Config, rows: &[Row], time_ms: i64) -> bool {
        let Some(batch) = self.batch else { return false };
        let mut outputs = config.outputs.iter().zip(rows).zip(&self.encoders);
        config.span_ms.is_some_and(|span| time_ms.saturating_sub(batch.time_ms) >= span)
            || outputs.any(|((output, row), last)| match (&row.encoder, last) {
                (Some(new), Some(last)) => output.has_one_schema() && !Arc::ptr_eq(new, last),
                _ => false,
            })
    }

    /// Whether the files must close now.
    pub fn is_due(&self, config: &Config, now_ms: i64) -> bool {
        self.batch.is_some_and(|batch| {
            config.records_max.is_some_and(|most| batch.records >= most)
                || now_ms >= batch.deadline_ms
                || batch.parts >= PARTS_MAX
                || self.files_count() >= FILES_MAX
        })
    }

    /// Counts the record at `offset`, which [`append`](Self::append) then gets row by row.
    pub fn admit(&mut self, config: &Config, offset: i64, time_ms: i64, now_ms: i64) {
        let batch = self.batch.get_or_insert_with(|| {
            let deadline_ms = config.deadline_ms(now_ms);
            Batch { first: offset, time_ms, deadline_ms, records: 0, parts: 0 }
        });
        batch.records += 1;
    }

    /// Adds a row to its file. `path` names the file if the row starts it.
    pub async fn append(
        &mut self,
        (config, ledgers): (&Config, &Ledgers),
        index: usize,
        row: &Row,
        path: Option<Path>,
    ) -> Result<(), Error> {
        let (Some(encoder), Some(output), Some(files), Some(last)) = (
            &row.encoder,
            config.outputs.get(index),
            self.files.get_mut(index),
            self.encoders.get_mut(index),
        ) else {
            return Ok(());
        };
        *last = Some(Arc::clone(encoder));
        if let Some(path) = path {
            let file = File::new(path, output, encoder)?;
            self.bytes += file.bytes();
            files.insert(row.group.clone(), file);
        }
        let file = files.get_mut(&row.group).ok_or_else(|| Error::fatal("a row has no file"))?;
        let (bytes, parts) = (file.bytes(), file.upload.parts.len());
        file.append(&row.bytes)?;
        if file.has_part(config.part_bytes) {
            Box::pin(file.send_parts(&ledgers.bucket, config.part_bytes)).await?;
            self.batch.iter_mut().for_each(|it| it.parts += file.upload.parts.len() - parts);
        }
        self.bytes = self.bytes - bytes + file.bytes();
        Ok(())
    }

    /// Frees memory without closing a file. It returns false if no file has enough rows for that.
    pub async fn pack(&mut self, config: &Config, ledgers: &Ledgers) -> Result<bool, Error> {
        let files = self.files.iter_mut().flat_map(BTreeMap::values_mut);
        let largest = files.max_by_key(|it| it.loose_bytes());
        let Some(file) = largest.filter(|it| it.loose_bytes() >= WORTH_PACKING_BYTES) else {
            return Ok(false);
        };
        let (bytes, parts) = (file.bytes(), file.upload.parts.len());
        file.pack()?;
        file.send_parts(&ledgers.bucket, config.part_bytes).await?;
        self.batch.iter_mut().for_each(|it| it.parts += file.upload.parts.len() - parts);
        self.bytes = self.bytes - bytes + file.bytes();
        Ok(true)
    }

    /// Closes the files and makes them visible. Kafka must have the dead letters of the records so far.
    pub async fn commit(&mut self, config: &Config, ledgers: &Ledgers) -> Result<(), Error> {
        let Some(batch) = self.batch else { return Ok(()) };
        let closing = self.take_files().map(|it| it.close(&ledgers.bucket, config.part_bytes));
        let uploads = all(closing.collect()).await?;
        let entry = &mut self.ledger.entry;
        (entry.first, entry.next, entry.uploads) = (Some(batch.first), self.next, uploads);
        ledgers.commit(&mut self.ledger).await?;
        (self.batch, self.bytes) = (None, 0);
        Ok(())
    }

    /// Drops the files, because another task writes their records.
    pub async fn discard(mut self, ledgers: &Ledgers) {
        let uploads = self.take_files().map(|it| it.upload).filter(|it| !it.id.is_empty());
        ledgers.abort(&uploads.collect::<Vec<_>>()).await;
    }

    fn take_files(&mut self) -> impl Iterator<Item = File> {
        self.files.iter_mut().flat_map(|it| std::mem::take(it).into_values())
    }
}
