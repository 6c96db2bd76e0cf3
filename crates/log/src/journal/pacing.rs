//! Paces the segment syncs that must finish before the inactive journal file can be reused.
//!
//! A journal file may hold writes of thousands of segments. If they were all synced at once, commits would wait behind
//! them, and under high load the current journal file would fill up before they finished. So they are synced one by one
//! between commits, and the current journal file may grow meanwhile. A longer journal file also means that each segment
//! sync makes more records durable.

/// The current journal file may grow to this multiple of its usual size while the other file cannot be reused yet.
const GROWTH_MAX: u64 = 8;
/// The current journal file may grow to `usual size * pending syncs / SYNCS_PER_GROWTH`.
const SYNCS_PER_GROWTH: u64 = 128;
/// If at most this many syncs are pending, they run immediately, one after the other. With so few segments, each is
/// large and was mostly synced in the background.
const IMMEDIATE_SYNCS_MAX: usize = 16;
/// Unless syncs are overdue, one sync runs per this many journal writes.
const WRITES_PER_SYNC: u32 = 4;

/// Tracks the write position in the current journal file, and the syncs that the inactive file needs before reuse.
#[derive(Debug, Default)]
pub(super) struct Pacing {
    /// The number of fsyncs that were needed before the inactive journal file could be reused, counted when the current
    /// file was started. It is 0 if they are few enough to run at once, without pacing.
    syncs: u64,
    /// The size limit of the current journal file while the inactive one still has pending syncs.
    bytes_max: u64,
    position: u64,
    /// The number of journal writes since the last background sync task began.
    writes: u32,
    has_task: bool,
}

impl Pacing {
    /// Starts pacing for a new journal file whose normal size is `file_bytes`. `syncs` is the number of syncs needed
    /// before the inactive journal file can be reused.
    pub fn begin_file(&mut self, file_bytes: u64, syncs: usize) {
        let syncs = if syncs > IMMEDIATE_SYNCS_MAX { syncs as u64 } else { 0 };
        let parts = syncs.clamp(SYNCS_PER_GROWTH, SYNCS_PER_GROWTH * GROWTH_MAX);
        let bytes_max = file_bytes.saturating_mul(parts) / SYNCS_PER_GROWTH;
        *self = Self { syncs, bytes_max, has_task: self.has_task, ..Self::default() };
    }

    pub fn is_spread(&self) -> bool {
        self.syncs > 0
    }

    pub fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// Records a write to the current file at `position`.
    pub fn record_write(&mut self, position: u64) {
        self.position = position;
        self.writes = self.writes.saturating_add(1);
    }

    /// Returns whether the caller must start a background sync task now, with `left` syncs still to do. The task calls
    /// [`end_task`](Self::end_task) when it finishes.
    pub fn begin_task(&mut self, left: usize) -> bool {
        let is_due = self.writes >= WRITES_PER_SYNC || self.overdue(left) > 0;
        let begins = self.is_spread() && left > 0 && is_due && !self.has_task;
        if begins {
            (self.writes, self.has_task) = (0, true);
        }
        begins
    }

    pub fn end_task(&mut self) {
        self.has_task = false;
    }

    /// How many of the `left` remaining syncs are behind schedule. The syncs are spread evenly, so that all are done
    /// when the current file reaches 7/8 of its size limit.
    pub fn overdue(&self, left: usize) -> usize {
        let deadline = self.bytes_max - self.bytes_max / 8;
        let room = deadline.saturating_sub(self.position);
        let allowed = self.syncs.saturating_mul(room).div_ceil(deadline.max(1));
        left.saturating_sub(usize::try_from(allowed).unwrap_or(usize::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE_BYTES: u64 = 32 << 20;

    /// Simulates journal writes until all `syncs` pending fsyncs have run. Returns the journal file's final size, and
    /// the largest number of fsyncs after any single write.
    fn run(syncs: usize, write_bytes: u64) -> (u64, usize) {
        let (mut pacing, mut left, mut position, mut most) = (Pacing::default(), syncs, 0, 0);
        pacing.begin_file(FILE_BYTES, syncs);
        while left > 0 {
            pacing.record_write(position);
            position += write_bytes;
            if pacing.begin_task(left) {
                assert!(!pacing.begin_task(left), "one task runs at a time");
                let count = pacing.overdue(left).max(1);
                (left, most) = (left - count, most.max(count));
                pacing.end_task();
            }
        }
        assert!(position <= pacing.bytes_max());
        (position, most)
    }

    #[test]
    fn a_file_grows_only_under_a_high_load_on_many_logs() {
        assert_eq!(run(1_000, 1_000), (4_000_000, 1));
        assert_eq!(run(1_000, 16_000), (64_000_000, 1));
        assert_eq!(run(100, 50_000), (20_000_000, 1));
        let (bytes, most) = run(1_000, 1_000_000);
        assert!(bytes > 6 * FILE_BYTES && most == 5, "{bytes}, {most}");
        assert!(run(100_000, 1_000_000).0 <= GROWTH_MAX * FILE_BYTES);
    }

    #[test]
    fn few_syncs_are_not_spread() {
        let mut pacing = Pacing::default();
        for (syncs, is_spread, grows) in [
            (0, false, false),
            (16, false, false),
            (17, true, false),
            (128, true, false),
            (129, true, true),
        ] {
            pacing.begin_file(FILE_BYTES, syncs);
            assert_eq!((pacing.is_spread(), pacing.bytes_max() > FILE_BYTES), (is_spread, grows));
        }
    }
}
