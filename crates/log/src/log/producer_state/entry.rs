//! A log's state for one producer.

use crate::log::head::ParsedHeader;
use headwater_types::Offset;

/// The number of batches kept per producer: as many as it may have in flight.
pub(crate) const BATCHES_MAX: usize = 5;

/// A batch that a producer appended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct BatchMetadata {
    pub first_sequence: i32,
    pub last_sequence: i32,
    pub first: Offset,
    pub last: Offset,
    pub timestamp: i64,
}

impl BatchMetadata {
    pub fn of(head: &ParsedHeader) -> Self {
        Self {
            first_sequence: head.base_sequence,
            last_sequence: head.last_sequence(),
            first: Offset(head.base),
            last: Offset(head.last),
            timestamp: head.largest_timestamp(),
        }
    }
}

/// A producer's most recent batches, oldest first. Up to [`BATCHES_MAX`] are stored inline, without a heap allocation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RecentBatches {
    /// The batches, with the newest last. Unused slots are at the front.
    slots: [BatchMetadata; BATCHES_MAX],
    /// The number of slots in use, at most `BATCHES_MAX`.
    count: usize,
}

impl RecentBatches {
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &BatchMetadata> {
        self.slots.iter().skip(BATCHES_MAX - self.count)
    }

    pub fn newest(&self) -> Option<&BatchMetadata> {
        self.iter().next_back()
    }

    pub fn oldest(&self) -> Option<&BatchMetadata> {
        self.iter().next()
    }

    pub fn is_full(&self) -> bool {
        self.count == BATCHES_MAX
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Adds the newest batch. If all slots are in use, the oldest batch is dropped.
    pub fn push(&mut self, batch: BatchMetadata) {
        self.slots.rotate_left(1);
        if let Some(last) = self.slots.last_mut() {
            *last = batch;
        }
        self.count = (self.count + 1).min(BATCHES_MAX);
    }

    /// Adds an older batch, if there is room.
    pub fn push_oldest(&mut self, batch: BatchMetadata) {
        let place = BATCHES_MAX.checked_sub(self.count + 1);
        if let Some(place) = place.and_then(|place| self.slots.get_mut(place)) {
            *place = batch;
            self.count += 1;
        }
    }

    pub fn clear(&mut self) {
        *self = Self::default();
    }
}

/// A producer's latest batches, all of one epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ProducerEntry {
    /// The latest producer epoch, or -1 if none has been seen.
    pub epoch: i16,
    pub batches: RecentBatches,
    /// The coordinator epoch of the last transaction marker, or -1.
    pub coordinator_epoch: i32,
    /// The timestamp of the last batch or marker, or -1.
    pub last_timestamp: i64,
    /// The broker's time of the last batch or marker. Snapshots do not store it, so it is `None` while the state is being
    /// loaded.
    pub written_ms: Option<i64>,
    /// The first offset of the producer's open transaction, if it has one.
    pub transaction_first: Option<i64>,
    /// Whether the oldest of `batches` came from a producer snapshot. A snapshot keeps one batch per producer, so up to
    /// four older batches may be in the log but missing here.
    pub history_unknown: bool,
    /// The offset of the last transaction marker that this log appended as leader without a producer epoch bump, or -1.
    /// Snapshots do not store it.
    pub last_marker_offset: i64,
}

impl Default for ProducerEntry {
    fn default() -> Self {
        Self {
            epoch: -1,
            batches: RecentBatches::default(),
            coordinator_epoch: -1,
            last_timestamp: -1,
            written_ms: None,
            transaction_first: None,
            history_unknown: false,
            last_marker_offset: -1,
        }
    }
}

impl ProducerEntry {
    pub fn last_sequence(&self) -> i32 {
        self.batches.newest().map_or(-1, |batch| batch.last_sequence)
    }

    /// Sets the producer epoch. If it changes, the batches of the old epoch are dropped.
    pub fn update_epoch(&mut self, epoch: i16) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batches.clear();
            self.history_unknown = false;
        }
    }

    pub fn add(&mut self, batch: BatchMetadata) {
        self.batches.push(batch);
        self.last_timestamp = batch.timestamp;
        if self.batches.is_full() {
            self.history_unknown = false;
        }
    }

    /// Returns the recent batch that `head` duplicates: it has the same producer epoch and sequence range.
    pub fn duplicate_of(&self, head: &ParsedHeader) -> Option<BatchMetadata> {
        if self.epoch != head.producer_epoch {
            return None;
        }
        let last = head.last_sequence();
        let same = |batch: &&BatchMetadata| {
            batch.first_sequence == head.base_sequence && batch.last_sequence == last
        };
        self.batches.iter().find(same).copied()
    }

    /// Checks that a batch has the next expected sequence number. `Err` holds the last known one.
    pub fn check_sequence(&self, head: &ParsedHeader) -> Result<(), i32> {
        let last = self.last_sequence();
        let follows = if self.epoch == -1 {
            // Accept any sequence from an unknown producer, because retention may have removed all of its batches.
            true
        } else if self.epoch != head.producer_epoch {
            head.base_sequence == 0
        } else {
            match last {
                i32::MAX => head.base_sequence == 0,
                last => head.base_sequence == last + 1,
            }
        };
        if follows { Ok(()) } else { Err(last) }
    }
}
