//! A durable log for programs that need no broker. It is one [`Log`] in a [`LogDir`] of its own, and does the work
//! that the broker does for those: locking, syncing, checkpoints, retention and the clean shutdown.

mod options;
mod reader;

pub use options::{EmbeddedError, EmbeddedOptions};
pub use reader::{EmbeddedRecord, EmbeddedRecords};

use crate::disk::{Disk, DiskOptions, RealDisk};
use crate::log::{AppendOptions, Damage, Log, LogIdentity};
use crate::log_dir::{LogDir, LogDirOptions, PartitionCheckpoint};
use crate::reserve::SpaceUse;
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord, ValidBatch};
use headwater_types::{BrokerId, EndOffset, LeaderEpoch, Offset, PartitionIndex, Uuid};
use options::Convert;
use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

/// It marks the directory and the version of its format, so that a broker and an embedded log refuse each other's.
const CLUSTER_ID: &str = "embedded-log-1";

/// Appended records are buffered until they have this many bytes.
const BATCH_BYTES: usize = 128 << 10;
/// The size limit of a record's value.
const VALUE_BYTES_MAX: usize = 16 << 20;
/// An upper bound on the bytes that a batch adds to one value.
const OVERHEAD_BYTES_MAX: usize = 128;
/// The size of each of the journal's two files. Larger files are slower, because they are filled with zeros first.
const JOURNAL_BYTES: u64 = 4 << 20;
/// Appends leave this much of the disk free, so that a full log can still be trimmed and closed.
const RESERVE_BYTES: u64 = 1 << 20;
/// The shortest time between two checks of the retention and the free space, in ms.
const MAINTENANCE_MS: u64 = 1_000;
/// The checkpoints are written after this many appended bytes. Recovery after a crash reads about this much.
const CHECKPOINT_BYTES: usize = 64 << 20;

/// An append-only sequence of records in a directory. Each record has an offset, counted from 0.
///
/// A record is durable once [`sync`](Self::sync) has returned. After a crash, [`open`](Self::open) removes a torn tail
/// of unsynced records. A synced record that is damaged stays, and reading it gives an error.
///
/// All calls block. Dropping the log [closes](Self::close) it, but cannot report an error.
#[derive(Debug)]
pub struct EmbeddedLog {
    log: Log,
    dir: LogDir,
    options: EmbeddedOptions,
    /// A batch that has its offsets, but that the disk had no room for.
    refused: Option<ValidBatch>,
    buffer: BatchBuilder,
    end: u64,
    maintained_ms: i64,
    bytes_since_checkpoint: usize,
    is_closed: bool,
}

impl EmbeddedLog {
    /// Opens the log in `directory`, or creates it if that is missing or empty. It keeps all records until they are
    /// [trimmed](Self::trim).
    ///
    /// # Errors
    /// [`EmbeddedError::Locked`] if the log is open already, in any process. [`EmbeddedError::Damaged`] if a checkpoint
    /// or the journal was damaged or lost, so that the log may lack its newest records or have trimmed ones. Only the first
    /// call reports that, and the next one opens the log as it is.
    pub fn open(directory: impl AsRef<Path>) -> Result<Self, EmbeddedError> {
        Self::open_with(directory, EmbeddedOptions::default())
    }

    /// Like [`open`](Self::open), with a retention or another segment size.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn open_with(
        directory: impl AsRef<Path>,
        options: EmbeddedOptions,
    ) -> Result<Self, EmbeddedError> {
        // A relative path would follow the process to another working directory.
        let path = std::path::absolute(&directory).map_err(EmbeddedError::Io)?;
        let disk: Arc<dyn Disk> = match &options.disk {
            Some(disk) => Arc::clone(disk),
            None => {
                let disk = RealDisk::start(DiskOptions { threads: 1, ..DiskOptions::default() });
                Arc::new(disk.map_err(EmbeddedError::Io)?)
            }
        };
        let random = || u128::from(RandomState::new().hash_one(0));
        let id = Uuid::from_random((random() << 64 | random()).to_be_bytes());
        let mut of_dir = LogDirOptions::new(BrokerId(0), Some(CLUSTER_ID.to_owned()), id);
        of_dir.journal_bytes = JOURNAL_BYTES.min(u64::from(options.segment_bytes).max(64 << 10));
        let dir = LogDir::open_as(disk, &path, of_dir, true).map_err(Convert::convert)?;
        if options.disk.is_none() {
            // The log must also open on a file system without modes.
            let _ = headwater_types::private::close(&path);
        }
        let topic = String::from("records");
        let identity = LogIdentity { topic, topic_id: Uuid([1; 16]), partition: PartitionIndex(0) };
        let config = Arc::new(options.config(0));
        let mut log = dir.open_log(identity, config, now_ms()).map_err(Convert::convert)?;
        // Each sync must record its end, so that damage in the last batch is not taken for a torn tail.
        log.set_has_other_replicas(true);
        let mut opened = Self {
            end: log.log_end().0.unsigned_abs(),
            log,
            dir,
            options,
            refused: None,
            buffer: BatchBuilder::new(BatchOptions::default()),
            maintained_ms: 0,
            bytes_since_checkpoint: 0,
            is_closed: false,
        };
        // The directory remembers the damage until it is reported, even if this call fails before.
        if opened.dir.unsynced_at_open().is_none() {
            let problem = "the log may lack its newest records, or have trimmed ones".to_owned();
            let file = path.join(opened.dir.damaged_files().first().unwrap_or(&""));
            let offset = opened.log.log_end().next();
            opened.finish()?;
            opened.dir.list_unsynced(&BTreeSet::new()).map_err(Convert::convert)?;
            return Err(EmbeddedError::Damaged(Arc::new(Damage {
                file,
                position: 0,
                offset,
                problem,
            })));
        }
        opened.maintain()?;
        Ok(opened)
    }

    /// The offset of the oldest record.
    pub fn start(&self) -> u64 {
        self.log.log_start().0.unsigned_abs()
    }

    /// The offset that the next record gets.
    pub fn end(&self) -> u64 {
        self.end
    }

    /// Adds a record of at most 16 MiB, and returns its offset. A crash may lose it until the next
    /// [`sync`](Self::sync).
    ///
    /// # Errors
    /// The record was not added: it is too large, the disk is full or has failed, or the log's last synced records are
    /// damaged.
    pub fn append(&mut self, value: impl AsRef<[u8]>) -> Result<u64, EmbeddedError> {
        let value = value.as_ref();
        let too_large =
            || EmbeddedError::TooLarge { bytes: value.len(), bytes_max: VALUE_BYTES_MAX };
        if value.len() > VALUE_BYTES_MAX {
            return Err(too_large());
        }
        self.log.check_online().map_err(Convert::convert)?;
        let bytes_max = BATCH_BYTES.min(self.options.segment_bytes as usize);
        let bytes = self.buffer.size_bytes() + value.len() + OVERHEAD_BYTES_MAX;
        if bytes > bytes_max || self.refused.is_some() {
            self.write()?;
        }
        let record = NewRecord { timestamp: now_ms(), value: Some(value), ..NewRecord::default() };
        self.buffer.push(record).map_err(|_| too_large())?;
        self.end += 1;
        Ok(self.end - 1)
    }

    /// Makes all appended records durable, and applies the retention.
    ///
    /// # Errors
    /// If the disk is full, free some space or [`trim`](Self::trim) the log, and call it again. After any other
    /// failure of the disk, open the log again to see which records it has.
    pub fn sync(&mut self) -> Result<(), EmbeddedError> {
        self.write()?;
        self.sync_written()?;
        self.maintain()
    }

    /// The records from `offset` to the end, synced or not. A damaged part gives one error, and the records after it
    /// follow.
    ///
    /// # Errors
    /// [`EmbeddedError::OutOfRange`] if the offset is before the [start](Self::start) or after the [end](Self::end).
    pub fn read(&mut self, offset: u64) -> Result<EmbeddedRecords<'_>, EmbeddedError> {
        let offset = self.check_offset(offset, self.start())?;
        // A full disk must not keep a reader from the written records, because it trims those next.
        let unwritten = self.write().err();
        Ok(EmbeddedRecords::new(&self.log, offset, unwritten))
    }

    /// Durably deletes the records before `offset`. It takes several disk syncs, so trim many records at a time. Their
    /// space is free once their whole segment is deleted.
    ///
    /// # Errors
    /// [`EmbeddedError::OutOfRange`] if the offset is after the [end](Self::end), or a failure of the disk.
    pub fn trim(&mut self, offset: u64) -> Result<(), EmbeddedError> {
        let offset = self.check_offset(offset, 0)?;
        if offset > self.log.log_end().next() && self.write().is_err() {
            // The disk may be full. These records are trimmed next, so they may use the reserve.
            self.trim_written(self.log.log_end().next())?;
            self.write_batches(false)?;
        }
        self.trim_written(offset)
    }

    fn trim_written(&mut self, offset: Offset) -> Result<(), EmbeddedError> {
        self.sync_written()?;
        let start = self.log.log_start();
        self.log.delete_records(offset, self.log.durable_end()).map_err(Convert::convert)?;
        if start < offset || self.bytes_since_checkpoint >= CHECKPOINT_BYTES {
            self.checkpoint()?;
        }
        self.delete_segments()
    }

    /// Syncs the log and releases its directory. The next [`open`](Self::open) then needs no recovery.
    ///
    /// # Errors
    /// The disk is full or has failed. The records since the last successful [`sync`](Self::sync) may be lost.
    pub fn close(mut self) -> Result<(), EmbeddedError> {
        self.finish()
    }

    fn finish(&mut self) -> Result<(), EmbeddedError> {
        self.is_closed = true;
        let written = self.write();
        let closed = self.log.close_clean().map_err(Convert::convert)?;
        self.dir.close_clean(&[self.entry(closed.recovery_point)], -1).map_err(Convert::convert)?;
        written
    }

    fn check_offset(&self, offset: u64, lowest: u64) -> Result<Offset, EmbeddedError> {
        let (start, end) = (self.start(), self.end);
        let valid = i64::try_from(offset).ok().filter(|_| (lowest..=end).contains(&offset));
        valid.map(Offset).ok_or(EmbeddedError::OutOfRange { offset, start, end })
    }

    /// Writes the buffered records to the log's files.
    fn write(&mut self) -> Result<(), EmbeddedError> {
        self.write_batches(true)
    }

    fn write_batches(&mut self, keeps_reserve: bool) -> Result<(), EmbeddedError> {
        while self.refused.is_some() || !self.buffer.is_empty() {
            let batch = match self.refused.take() {
                Some(batch) => batch,
                None => {
                    let capacity_bytes = self.buffer.size_bytes().min(BATCH_BYTES);
                    let next = BatchBuilder::with_capacity(BatchOptions::default(), capacity_bytes);
                    let batch = std::mem::replace(&mut self.buffer, next).finish();
                    batch.map_err(|error| EmbeddedError::Io(std::io::Error::other(error)))?
                }
            };
            let (bytes, config) = (batch.size_bytes(), Arc::clone(self.log.config()));
            self.refused = Some(batch.clone());
            if keeps_reserve {
                self.dir.reserve().admit(SpaceUse::Records, bytes).map_err(Convert::convert)?;
            }
            // A record that is larger than a segment gets one of its own.
            if bytes > config.segment_bytes as usize {
                self.log.set_config(Arc::new(self.options.config(bytes)));
            }
            let (epoch, options) = (LeaderEpoch(0), AppendOptions::default());
            let appended = self.log.append_as_leader(vec![batch], epoch, now_ms(), options);
            self.log.set_config(config);
            appended.map_err(Convert::convert)?;
            self.refused = None;
            self.bytes_since_checkpoint = self.bytes_since_checkpoint.saturating_add(bytes);
            // A closed segment keeps its files open until they are synced.
            if self.log.sync_due(0) {
                self.sync_written()?;
            }
        }
        Ok(())
    }

    fn sync_written(&mut self) -> Result<(), EmbeddedError> {
        while let Some(plan) = self.log.begin_sync() {
            let result = self.dir.disk().run(&self.dir.commit_task([&plan]));
            self.log.complete_sync(plan, result).map_err(Convert::convert)?;
        }
        self.log.failure().map_or(Ok(()), |error| Err(error.clone().convert()))
    }

    /// Does the periodic work that is due. On a full disk it is left for the next time.
    fn maintain(&mut self) -> Result<(), EmbeddedError> {
        let mut outcome = Ok(());
        if now_ms().abs_diff(self.maintained_ms) >= MAINTENANCE_MS
            || self.options.retention_bytes.is_some()
        {
            outcome = self.delete_segments();
        }
        if outcome.is_ok() && self.bytes_since_checkpoint >= CHECKPOINT_BYTES {
            outcome = self.checkpoint();
        }
        outcome.or_else(|error| if error.is_full() { Ok(()) } else { Err(error) })
    }

    fn delete_segments(&mut self) -> Result<(), EmbeddedError> {
        let (now_ms, end) = (now_ms(), self.log.durable_end());
        if self.log.apply_retention(now_ms, end).map_err(Convert::convert)?.segments_removed > 0 {
            self.sync_written()?;
            self.log.tidy_up(now_ms, end).map_err(Convert::convert)?;
        }
        if now_ms.abs_diff(self.maintained_ms) >= MAINTENANCE_MS {
            self.maintained_ms = now_ms;
            self.dir.reserve().configure(Some(RESERVE_BYTES));
        }
        Ok(())
    }

    fn checkpoint(&mut self) -> Result<(), EmbeddedError> {
        // After a failure the checkpoints stay due, because the files may lack the offsets that are in memory.
        self.bytes_since_checkpoint = usize::MAX;
        self.dir
            .write_checkpoints(&[self.entry(self.log.recovery_point())])
            .map_err(Convert::convert)?;
        self.bytes_since_checkpoint = 0;
        Ok(())
    }

    fn entry(&self, recovery_point: EndOffset) -> (LogIdentity, PartitionCheckpoint) {
        // The high watermark is a second copy, in case the recovery point's file is lost.
        let (log_start, high_watermark) = (self.log.log_start(), recovery_point);
        let offsets =
            PartitionCheckpoint { recovery_point, log_start, high_watermark, ..Default::default() };
        (self.log.identity().clone(), offsets)
    }
}

impl Drop for EmbeddedLog {
    fn drop(&mut self) {
        if !self.is_closed {
            // A failure loses no synced record, and the next open recovers the log.
            let _ = self.finish();
        }
    }
}

fn now_ms() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}
