//! A temporary file that takes the bytes of open files when memory is short.
//!
//! It has no name, so the system frees it when the worker ends. Nothing in it must survive a crash.

use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::sync::Arc;

const PAGE_BYTES: usize = 16 << 10;

/// The temporary file of all tasks, in pages.
#[derive(Debug, Default)]
pub(crate) struct Disk(Mutex<Pages>);

#[derive(Debug, Default)]
struct Pages {
    file: Option<File>,
    count: u32,
    free: Vec<u32>,
}

impl Pages {
    fn used_bytes(&self) -> u64 {
        (u64::from(self.count) - self.free.len() as u64) * PAGE_BYTES as u64
    }

    fn allocate(&mut self, bytes_max: u64) -> io::Result<u32> {
        if self.used_bytes() + PAGE_BYTES as u64 > bytes_max {
            return Err(io::Error::other("the limit is reached"));
        }
        Ok(self.free.pop().unwrap_or_else(|| {
            self.count += 1;
            self.count - 1
        }))
    }

    fn release(&mut self, pages: impl Iterator<Item = u32>) {
        self.free.extend(pages);
        if self.used_bytes() == 0 {
            *self = Self::default();
        }
    }

    fn at(&mut self, page: u32, offset: usize) -> io::Result<&mut File> {
        let file = match self.file.take() {
            Some(file) => file,
            None => tempfile::tempfile()?,
        };
        let file = self.file.insert(file);
        file.seek(SeekFrom::Start(u64::from(page) * PAGE_BYTES as u64 + offset as u64))?;
        Ok(file)
    }
}

/// A queue of bytes. Its front may be on the disk, and its back is in memory.
pub(crate) struct Spool {
    disk: Arc<Disk>,
    pages: VecDeque<u32>,
    /// The first byte's place in the first page.
    start: usize,
    disk_bytes: usize,
    back: VecDeque<Bytes>,
    back_bytes: usize,
}

impl Spool {
    pub fn new(disk: &Arc<Disk>) -> Self {
        let (disk, pages, back) = (Arc::clone(disk), VecDeque::new(), VecDeque::new());
        Self { disk, pages, start: 0, disk_bytes: 0, back, back_bytes: 0 }
    }

    pub fn len(&self) -> usize {
        self.disk_bytes + self.back_bytes
    }

    pub fn disk_bytes(&self) -> usize {
        self.disk_bytes
    }

    pub fn memory_bytes(&self) -> usize {
        self.back_bytes + self.pages.capacity() * size_of::<u32>()
    }

    pub fn push(&mut self, bytes: Vec<u8>) {
        self.back_bytes += bytes.len();
        // The box frees the spare capacity.
        self.back.extend((!bytes.is_empty()).then(|| bytes.into_boxed_slice().into()));
    }

    /// Moves the back to the disk, which may hold `bytes_max` in all. After an error the rest stays in memory.
    pub fn spill(&mut self, bytes_max: u64) -> io::Result<()> {
        while let Some(bytes) = self.back.front() {
            let (mut disk, end) = (self.disk.0.lock(), self.start + self.disk_bytes);
            let page = match self.pages.get(end / PAGE_BYTES) {
                Some(page) => *page,
                None => disk.allocate(bytes_max).inspect(|page| self.pages.push_back(*page))?,
            };
            let length = bytes.len().min(PAGE_BYTES - end % PAGE_BYTES);
            disk.at(page, end % PAGE_BYTES)?.write_all(&bytes.slice(..length))?;
            self.disk_bytes += length;
            advance(&mut self.back, length);
            self.back_bytes -= length;
        }
        Ok(())
    }

    /// Removes up to `length` bytes from the front. After an error the queue is useless.
    pub fn take(&mut self, length: usize) -> io::Result<Vec<u8>> {
        let mut out = Vec::with_capacity(length);
        while out.len() < length
            && self.disk_bytes > 0
            && let Some(&page) = self.pages.front()
        {
            let (mut disk, filled) = (self.disk.0.lock(), out.len());
            let step = (length - filled).min(self.disk_bytes).min(PAGE_BYTES - self.start);
            out.resize(filled + step, 0);
            disk.at(page, self.start)?.read_exact(out.get_mut(filled..).unwrap_or_default())?;
            (self.start, self.disk_bytes) = (self.start + step, self.disk_bytes - step);
            if self.start == PAGE_BYTES || self.disk_bytes == 0 {
                self.start = 0;
                disk.release(self.pages.pop_front().into_iter());
            }
        }
        while out.len() < length
            && let Some(bytes) = self.back.front()
        {
            let step = bytes.len().min(length - out.len());
            out.extend_from_slice(&bytes.slice(..step));
            advance(&mut self.back, step);
            self.back_bytes -= step;
        }
        // The rest of a block would keep all of it in memory.
        if let Some(rest) = self.back.front_mut() {
            *rest = Bytes::copy_from_slice(rest);
        }
        Ok(out)
    }
}

fn advance(blocks: &mut VecDeque<Bytes>, length: usize) {
    match blocks.front_mut() {
        Some(first) if first.len() > length => first.advance(length),
        _ => drop(blocks.pop_front()),
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        self.disk.0.lock().release(self.pages.drain(..));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_keep_their_order_wherever_they_are() {
        const LIMIT: u64 = 8 * PAGE_BYTES as u64;
        let (disk, mut full) = (Arc::<Disk>::default(), 0);
        let mut queues = [(); 2].map(|()| (Spool::new(&disk), Vec::new()));
        for step in 0..600_usize {
            let ((spool, model), length) = (&mut queues[step % 2], step * 7919 % (3 * PAGE_BYTES));
            match step % 7 {
                0 | 2 | 3 => {
                    let bytes: Vec<_> = (0..length).map(|it| (it % 251 + step) as u8).collect();
                    model.extend_from_slice(&bytes);
                    spool.push(bytes);
                }
                1 | 5 => full += usize::from(spool.spill(LIMIT).is_err()),
                _ => {
                    let rest = model.split_off(length.min(model.len()));
                    assert!(spool.take(length).unwrap() == std::mem::replace(model, rest));
                }
            }
            assert_eq!(spool.len(), model.len());
            assert!(u64::from(disk.0.lock().count) * PAGE_BYTES as u64 <= LIMIT);
        }
        drop(queues);
        assert!(full > 0 && disk.0.lock().file.is_none());
    }
}
