//! Reuses the buffers of downloads. Mapping new memory for each chunk would cost as much as receiving it.

use bytes::Bytes;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The memory limit for idle buffers.
const IDLE_BYTES_MAX: usize = 32 << 20;
/// Buffers smaller than this are not pooled.
const BUFFER_BYTES_MIN: usize = 1 << 20;

#[derive(Clone, Default)]
pub(crate) struct BufferPool(Arc<Mutex<VecDeque<Vec<u8>>>>);

struct PooledBuffer(Vec<u8>, BufferPool);

impl BufferPool {
    /// Returns an empty buffer for `length` bytes. Its capacity is at most an eighth larger, because the cache of
    /// downloaded data accounts only for the length.
    pub fn take(&self, length: usize) -> Vec<u8> {
        let (mut spare, fitting) = (self.idle(), length..=length + length / 8);
        let found = spare.iter().position(|one| fitting.contains(&one.capacity()));
        let found = found.and_then(|at| spare.remove(at));
        drop(spare);
        found.unwrap_or_else(|| Vec::with_capacity(length + length / 16))
    }

    /// Wraps a buffer in `Bytes`. Unless it is small, the buffer goes back to the pool when its last slice is dropped.
    pub fn wrap(&self, buffer: Vec<u8>) -> Bytes {
        if buffer.len() < BUFFER_BYTES_MIN {
            return Bytes::from(buffer);
        }
        Bytes::from_owner(PooledBuffer(buffer, self.clone()))
    }

    fn idle(&self) -> MutexGuard<'_, VecDeque<Vec<u8>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl AsRef<[u8]> for PooledBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for PooledBuffer {
    fn drop(&mut self) {
        self.0.clear();
        let mut spare = self.1.idle();
        spare.push_back(std::mem::take(&mut self.0));
        while spare.iter().map(Vec::capacity).sum::<usize>() > IDLE_BYTES_MAX {
            spare.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LENGTH: usize = 4 << 20;

    fn filled(buffers: &BufferPool, length: usize) -> Bytes {
        let mut buffer = buffers.take(length);
        assert!(buffer.is_empty());
        buffer.resize(length, 1);
        buffers.wrap(buffer)
    }

    #[test]
    fn a_buffer_is_used_again_for_a_similar_length_once_its_slices_are_gone() {
        let buffers = BufferPool::default();
        let slice = filled(&buffers, LENGTH).slice(..1);
        let address = slice.as_ptr();
        assert!(buffers.idle().is_empty());
        drop(slice);
        assert!(buffers.take(LENGTH / 2).capacity() < LENGTH);
        assert_eq!(buffers.idle().len(), 1);
        assert_eq!(filled(&buffers, LENGTH + 1).as_ptr(), address);
    }

    #[test]
    fn spare_memory_is_limited() {
        let buffers = BufferPool::default();
        drop([LENGTH; 10].map(|length| filled(&buffers, length)));
        assert_eq!(buffers.idle().len(), 7);
        drop(filled(&buffers, IDLE_BYTES_MAX));
        assert!(buffers.idle().is_empty());
    }
}
