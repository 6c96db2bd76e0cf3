//! A pool that reuses the buffers of completed batches. Getting a large buffer from the system again costs more than
//! writing all its records, because each page is zeroed.

use bytes::{Bytes, BytesMut};

/// The maximum number of pooled buffers: twice what a producer uses with the default `buffer.memory` and 1 MiB batches.
const BUFFERS_MAX: usize = 64;

/// How long an idle producer keeps its pooled buffers, in ms.
const KEPT_MS: u64 = 1_000;

/// A reused buffer may be at most this many times larger than requested.
const OVERSIZE_FACTOR_MAX: usize = 4;

#[derive(Debug, Default)]
pub(super) struct BufferPool {
    buffers: Vec<BytesMut>,
    /// The last time at which records were pending.
    busy_ms: u64,
}

impl BufferPool {
    /// A buffer with a capacity of at least `bytes`.
    pub fn take(&mut self, bytes: usize) -> BytesMut {
        let fits = |buffer: &BytesMut| {
            buffer.capacity() >= bytes && buffer.capacity() / OVERSIZE_FACTOR_MAX <= bytes
        };
        self.buffers.pop().filter(fits).unwrap_or_else(|| BytesMut::with_capacity(bytes))
    }

    /// Returns a batch's buffer to the pool, unless it is still shared.
    pub fn recycle(&mut self, bytes: Bytes) {
        if self.buffers.len() < BUFFERS_MAX
            && let Ok(mut buffer) = bytes.try_into_mut()
        {
            buffer.clear();
            self.buffers.push(buffer);
        }
    }

    /// Frees all buffers once the producer has been idle for `KEPT_MS`. Returns the time of the next check.
    pub fn free_if_idle(&mut self, now_ms: u64, idle: bool) -> u64 {
        if !idle {
            self.busy_ms = now_ms;
        }
        let until_ms = self.busy_ms.saturating_add(KEPT_MS);
        if now_ms >= until_ms {
            self.buffers = Vec::new();
        }
        if idle && !self.buffers.is_empty() { until_ms } else { u64::MAX }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_that_fits_is_used_again() {
        let mut spare = BufferPool::default();
        let mut buffer = spare.take(1_000);
        buffer.extend_from_slice(b"records");
        let address = buffer.as_ptr();
        spare.recycle(buffer.freeze());
        let again = spare.take(900);
        assert_eq!((again.as_ptr(), again.len()), (address, 0));
        spare.recycle(again.freeze());
        assert!(spare.take(10).capacity() < 900, "a small batch does not hold a large buffer");
    }

    #[test]
    fn an_idle_producer_frees_its_buffers() {
        let mut spare = BufferPool::default();
        assert_eq!(spare.free_if_idle(5_000, false), u64::MAX);
        spare.recycle(Bytes::from(vec![7; 100]));
        assert_eq!(spare.free_if_idle(5_500, true), 6_000);
        assert_eq!(spare.buffers.len(), 1);
        assert_eq!(spare.free_if_idle(6_000, true), u64::MAX);
        assert!(spare.buffers.is_empty());
    }

    #[test]
    fn a_shared_buffer_is_not_reused() {
        let mut spare = BufferPool::default();
        let bytes = Bytes::from(vec![7; 100]);
        spare.recycle(bytes.clone());
        let other = spare.take(100);
        assert_ne!(other.as_ptr(), bytes.as_ptr());
        for _ in 0..2 * BUFFERS_MAX {
            spare.recycle(Bytes::from(vec![7; 100]));
        }
        assert_eq!(spare.buffers.len(), BUFFERS_MAX);
    }
}
