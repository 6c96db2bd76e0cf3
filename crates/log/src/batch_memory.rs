//! Borrows the memory that decompression needs from the broker's pool.
//!
//! Most readers stream a batch, and hold only its codec's window. Recompression, compaction and dead letters hold all of
//! its records. A shortage is never a [`BatchError`], because the batch is not at fault.

use crate::batch::{BatchError, Codec, CompressionError, DECOMPRESSED_BYTES_MAX, ValidBatch};
use crate::error::AppendError;
use headwater_protocol::records::BatchRecords;
use headwater_settings::{Account, Budget, Charge, Memory, Pool, Shortage};
use std::sync::Arc;

/// A window up to this size needs no loan, because each thread keeps such a buffer anyway.
const FREE_WINDOW_BYTES: usize = 4 << 20;
/// Records up to this size need no loan. The default batches of all common clients are smaller.
const FREE_RECORDS_BYTES: usize = 2 << 20;
/// A reader that holds a batch also builds a copy of its records.
const COPIES: usize = 2;
/// The memory that the cleaner needs for each record, besides its bytes.
const RECORD_BYTES: usize = 24;

/// The source of memory for decompression. The default has no limit.
#[derive(Clone, Debug, Default)]
pub struct BatchMemory(Option<Arc<Lender>>);

#[derive(Debug)]
struct Lender {
    pool: Pool,
    account: Account,
}

/// How the log will read a new batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchUse {
    /// It only scans the records.
    Streamed,
    /// It recompresses or compacts them.
    Held,
}

/// The permission to scan a new batch.
#[derive(Debug)]
pub struct ScanLoan {
    limit_bytes: usize,
    _window: Option<Charge>,
}

/// Decompressed records with their loan.
#[derive(Debug)]
pub struct HeldRecords {
    /// The records.
    pub records: BatchRecords,
    /// Keep it as long as the records.
    pub loan: Option<Charge>,
}

/// Why the records of a batch cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum DecompressError {
    /// The batch is damaged, or larger than the caller's limit.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// The memory is short. The caller can try again later.
    #[error(transparent)]
    Memory(#[from] Shortage),
}

impl BatchMemory {
    /// Opens the account for decompression.
    pub fn new(pool: &Pool) -> Self {
        let account = pool.account(Budget::Decompression);
        Self(Some(Arc::new(Lender { pool: pool.clone(), account })))
    }

    /// Borrows the window of a new batch. The loan's limit keeps out a batch that a later reader could never hold.
    ///
    /// # Errors
    /// The memory is short.
    #[inline]
    pub fn admit(&self, batch: &ValidBatch, usage: BatchUse) -> Result<ScanLoan, Shortage> {
        match &self.0 {
            Some(lender) if batch.codec() != Codec::None => lender.admit(batch, usage),
            _ => Ok(ScanLoan { limit_bytes: DECOMPRESSED_BYTES_MAX, _window: None }),
        }
    }

    /// The error for a new batch that decompresses to more than its loan's limit.
    pub fn refuse(&self, limit_bytes: usize) -> AppendError {
        let mut memory_limit_bytes = None;
        if let Some(lender) = &self.0
            && limit_bytes < DECOMPRESSED_BYTES_MAX
        {
            // The broker logs the account's refusals.
            lender.account.refuse();
            memory_limit_bytes = lender.pool.memory().limit();
        }
        AppendError::RecordsTooLarge { limit_bytes, memory_limit_bytes }
    }

    /// The largest decompressed size at which the limit still allows holding this batch.
    pub fn held_bytes_max(&self, batch: &ValidBatch) -> usize {
        held_bytes_max(self.memory(), batch)
    }

    /// Decompresses a whole batch to at most `limit_bytes`.
    ///
    /// # Errors
    /// The batch is damaged or too large, or the memory is short.
    pub fn hold(
        &self,
        batch: &ValidBatch,
        limit_bytes: usize,
    ) -> Result<HeldRecords, DecompressError> {
        self.hold_with(batch, limit_bytes, Account::try_charge)
    }

    /// As [`Self::hold`], but a batch that was admitted always passes while no other is held. Otherwise the cleaner's own
    /// key map could keep it from ever finishing. A batch with a record above `record_bytes_max` is never held.
    pub(crate) fn hold_for_cleaner(
        &self,
        batch: &ValidBatch,
        record_bytes_max: Option<usize>,
    ) -> Result<HeldRecords, DecompressError> {
        if let Some(max) = record_bytes_max {
            self.stream(batch, DECOMPRESSED_BYTES_MAX, |limit| {
                batch.check_record_sizes(limit, max)
            })?;
        }
        self.hold_with(batch, DECOMPRESSED_BYTES_MAX, |account, bytes| {
            if self.memory().item_bytes_max().is_none_or(|max| bytes <= max) {
                let charge = account.charge(bytes);
                if account.used() == bytes {
                    return Ok(charge);
                }
            }
            account.try_charge(bytes)
        })
    }

    /// Runs `scan` with a limit of decompressed bytes, while the window is borrowed. `scan` may run twice.
    pub(crate) fn stream<T>(
        &self,
        batch: &ValidBatch,
        limit_bytes: usize,
        mut scan: impl FnMut(usize) -> Result<T, BatchError>,
    ) -> Result<T, DecompressError> {
        let Some(Lender { pool, account }) = self.0.as_deref() else {
            return Ok(scan(limit_bytes)?);
        };
        let window_bytes = batch.window_bytes().min(limit_bytes);
        if window_bytes <= FREE_WINDOW_BYTES {
            return Ok(scan(limit_bytes)?);
        }
        // The window is only an upper bound, so first try the part that an admitted batch can fill.
        let admitted_bytes = window_bytes_max(pool.memory());
        if window_bytes > admitted_bytes {
            let _window = account.try_charge(admitted_bytes)?;
            match scan(admitted_bytes) {
                Err(error) if is_too_large(&error) => {}
                outcome => return Ok(outcome?),
            }
        }
        let _window = account.try_charge(window_bytes)?;
        Ok(scan(limit_bytes)?)
    }

    fn hold_with(
        &self,
        batch: &ValidBatch,
        limit_bytes: usize,
        borrow: impl FnOnce(&Account, usize) -> Result<Charge, Shortage>,
    ) -> Result<HeldRecords, DecompressError> {
        let account = match &self.0 {
            Some(lender) if batch.codec() != Codec::None && lender.account.is_limited() => {
                &lender.account
            }
            _ => return Ok(HeldRecords { records: batch.records(limit_bytes)?, loan: None }),
        };
        match batch.records(limit_bytes.min(FREE_RECORDS_BYTES)) {
            Err(error) if is_too_large(&error) && limit_bytes > FREE_RECORDS_BYTES => {}
            small => return Ok(HeldRecords { records: small?, loan: None }),
        }
        let bytes = self.stream(batch, limit_bytes, |limit| batch.records_bytes(limit))?;
        let loan = borrow(account, (COPIES * bytes).saturating_add(overhead_bytes(batch)))?;
        Ok(HeldRecords { records: batch.records(bytes)?, loan: Some(loan) })
    }

    fn memory(&self) -> Memory {
        self.0.as_ref().map(|lender| lender.pool.memory()).unwrap_or_default()
    }
}

impl PartialEq for BatchMemory {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_ref().map(Arc::as_ptr) == other.0.as_ref().map(Arc::as_ptr)
    }
}

impl Eq for BatchMemory {}

impl Lender {
    fn admit(&self, batch: &ValidBatch, usage: BatchUse) -> Result<ScanLoan, Shortage> {
        let (memory, mut limit_bytes) = (self.pool.memory(), DECOMPRESSED_BYTES_MAX);
        if memory.limit().is_none() {
            return Ok(ScanLoan { limit_bytes, _window: None });
        }
        if usage == BatchUse::Held {
            limit_bytes = held_bytes_max(memory, batch);
        }
        // The services' consumers hold whole batches.
        if let Some(bytes) = memory.services_batch_bytes_max() {
            limit_bytes = limit_bytes.min(bytes.max(FREE_RECORDS_BYTES));
        }
        let window_bytes = batch.window_bytes();
        if window_bytes > window_bytes_max(memory) {
            limit_bytes = limit_bytes.min(window_bytes_max(memory));
        }
        let window = match window_bytes.min(limit_bytes) {
            ..=FREE_WINDOW_BYTES => None,
            bytes => Some(self.account.try_charge(bytes)?),
        };
        Ok(ScanLoan { limit_bytes, _window: window })
    }
}

impl ScanLoan {
    /// The most that the batch may decompress to.
    pub fn limit_bytes(&self) -> usize {
        self.limit_bytes
    }
}

pub(crate) fn is_too_large(error: &BatchError) -> bool {
    matches!(error, BatchError::Compression { source: CompressionError::TooLarge { .. }, .. })
}

fn window_bytes_max(memory: Memory) -> usize {
    memory.item_bytes_max().unwrap_or(usize::MAX).max(FREE_WINDOW_BYTES)
}

fn held_bytes_max(memory: Memory, batch: &ValidBatch) -> usize {
    let Some(item_bytes) = memory.item_bytes_max() else { return DECOMPRESSED_BYTES_MAX };
    let bytes = item_bytes.saturating_sub(overhead_bytes(batch)) / COPIES;
    bytes.clamp(FREE_RECORDS_BYTES, DECOMPRESSED_BYTES_MAX)
}

fn overhead_bytes(batch: &ValidBatch) -> usize {
    usize::try_from(batch.header().records_count).unwrap_or(0).saturating_mul(RECORD_BYTES)
}
