//! Judges a partition by its size just before retention deletes a segment.
//!
//! Partitions with equal traffic differ by up to a segment at any moment, and moves would chase that difference for ever.

use crate::disk::Amount;
use crate::history::{Key, key};
use crate::model::Part;
use std::collections::BTreeMap;
use std::time::Duration;

/// The largest recent size of each partition that is being written.
#[derive(Debug, Default)]
pub(crate) struct Peaks {
    last: BTreeMap<Key, Amount>,
    next: BTreeMap<Key, Amount>,
}

impl Peaks {
    /// Forgets the partitions that the last model has not estimated.
    pub fn begin_model(&mut self) {
        self.last = std::mem::take(&mut self.next);
    }

    /// Sets the bytes by which a partition will grow until its next deletion.
    pub fn estimate(&mut self, part: &mut Part<'_>) {
        let (rate, size) = (Amount::from(part.input.bytes_in_per_second), part.size());
        let Some(retention) = part.topic.retention.filter(|_| rate > 0) else { return };
        let written_in = |time: Duration| rate.saturating_mul(time.as_secs().into());
        let segment = Amount::from(retention.segment_bytes);
        let retained = retention.bytes.map(Amount::from).filter(|bytes| size >= *bytes);
        let expected =
            retained.map(|bytes| bytes + segment.min(written_in(retention.segment_time)));
        // A larger fall is a real change, such as a shorter retention.
        let fall_max = segment.saturating_add(written_in(retention.check_interval));
        let seen = self.last.get(&key(part)).copied().filter(|peak| peak - size <= fall_max);
        part.headroom = (seen.max(expected).unwrap_or(0) - size).clamp(0, fall_max);
        self.next.insert(key(part), size + part.headroom);
    }
}
