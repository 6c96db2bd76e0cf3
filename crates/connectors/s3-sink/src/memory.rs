//! The memory that the open files of all tasks share.

use crate::spill::Disk;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// The bytes that all tasks hold.
#[derive(Debug, Default)]
pub struct Pool {
    bytes: AtomicUsize,
    tasks: AtomicUsize,
    disk: Arc<Disk>,
}

/// One task's part of the pool. A drop gives it back.
pub struct Share {
    pool: Arc<Pool>,
    bytes: usize,
    limit: usize,
}

impl Pool {
    /// Adds a task that keeps the pool within `limit` bytes.
    pub fn join(self: &Arc<Self>, limit: usize) -> Share {
        self.tasks.fetch_add(1, Relaxed);
        Share { pool: Arc::clone(self), bytes: 0, limit }
    }
}

impl Share {
    /// The bytes that this task holds.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn disk(&self) -> &Arc<Disk> {
        &self.pool.disk
    }

    /// Replaces that count.
    pub fn set(&mut self, bytes: usize) {
        if bytes != self.bytes {
            // The sum wraps, so this subtracts too.
            self.pool.bytes.fetch_add(bytes.wrapping_sub(self.bytes), Relaxed);
            self.bytes = bytes;
        }
    }

    /// Whether this task must free memory.
    ///
    /// A task within its equal part never must. Otherwise a task that waits for a dead server would make all others
    /// write tiny files. So the sum stays below twice the limit, and returns to the limit at the others' next tick.
    pub fn is_over(&self) -> bool {
        self.exceeds(0)
    }

    /// Whether this task would soon have to free memory again.
    pub(crate) fn is_nearly_over(&self) -> bool {
        self.exceeds(self.equal_part() / 4)
    }

    fn exceeds(&self, more: usize) -> bool {
        self.pool.bytes.load(Relaxed) + more > self.limit && self.bytes + more > self.equal_part()
    }

    fn equal_part(&self) -> usize {
        self.limit / self.pool.tasks.load(Relaxed).max(1)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.set(0);
        self.pool.tasks.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_task_above_its_equal_part_frees_memory() {
        let pool = Arc::<Pool>::default();
        let (mut large, mut small) = (pool.join(100), pool.join(100));
        large.set(90);
        small.set(10);
        assert!(!large.is_over());
        small.set(50);
        assert_eq!((large.is_over(), small.is_over()), (true, false));
        small.set(51);
        assert!(small.is_over());
        drop(large);
        assert!(!small.is_over());
    }
}
