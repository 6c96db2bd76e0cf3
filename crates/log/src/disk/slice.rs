//! A range of a file to send over the network.

use super::{DiskError, DiskFile};
use bytes::Bytes;
use std::os::fd::BorrowedFd;
use std::sync::Arc;

/// The size of each read in [`FileSlice::load`], in bytes.
const LOADED_BYTES: usize = 64 * 1024;

/// A range of an open file. The file stays open (and, when it is removed meanwhile, stays readable)
/// as long as the slice lives.
#[derive(Clone, Debug)]
pub struct FileSlice {
    /// The file.
    pub file: Arc<dyn DiskFile>,
    /// Where the range starts, in bytes.
    pub position: u64,
    /// The length of the range, in bytes.
    pub length: u32,
}

impl FileSlice {
    /// The file descriptor for sendfile, if the file has one.
    pub fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.file.fd()
    }

    /// Whether the range's last byte is missing from the page cache, so that sending the range would block on the disk.
    /// The check itself never blocks. Returns false if the OS cannot tell.
    pub fn is_uncached(&self) -> bool {
        #[cfg(target_os = "linux")]
        if let (Some(fd), Some(last)) = (self.fd(), self.length.checked_sub(1)) {
            use rustix::io::{Errno, ReadWriteFlags, preadv2};
            let (mut byte, position) = ([0], self.position + u64::from(last));
            let into = &mut [std::io::IoSliceMut::new(&mut byte)];
            return preadv2(fd, into, position, ReadWriteFlags::NOWAIT) == Err(Errno::AGAIN);
        }
        self.fd().is_none() && headwater_types::buggify::fires("log: data is not cached")
    }

    /// Reads the range into the page cache. Stops silently at an error, because the next read will report it.
    pub fn load(mut self) {
        let mut piece = vec![0; LOADED_BYTES];
        while self.length > 0
            && let Ok(read @ 1..) = self.file.read_at(&mut piece, self.position)
        {
            self.consume(read);
        }
    }

    /// Advances the start of the slice by `bytes`, for example after they were sent.
    pub fn consume(&mut self, bytes: usize) {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(self.length);
        self.length -= bytes;
        self.position += u64::from(bytes);
    }

    /// Reads up to `bytes_max` bytes from the start of the slice. Returns fewer if the slice or the file ends first.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn read(&self, bytes_max: usize) -> Result<Bytes, DiskError> {
        let wanted = usize::try_from(self.length).unwrap_or(usize::MAX).min(bytes_max);
        let mut bytes = vec![0; wanted];
        let read = self.file.read_at(&mut bytes, self.position)?;
        bytes.truncate(read);
        Ok(Bytes::from(bytes))
    }

    /// Advises the kernel to evict the range from the page cache. The kernel starts writeback of dirty pages instead of
    /// evicting them, so this may block on the disk.
    pub fn evict(&self) {
        #[cfg(target_os = "linux")]
        if let (Some(fd), Some(length)) = (self.fd(), std::num::NonZero::new(self.length.into())) {
            // Ignore errors: the pages just stay cached for longer, and the next sync reports any failed write-back.
            let _ =
                rustix::fs::fadvise(fd, self.position, Some(length), rustix::fs::Advice::DontNeed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, DiskOptions, MemoryDisk, OpenMode, RealDisk};
    use std::path::Path;

    #[test]
    fn without_a_descriptor_the_whole_range_can_be_read() {
        let disk = MemoryDisk::new();
        let file = disk.open(Path::new("/f"), OpenMode::Create).unwrap();
        file.write_at(&[b"abcdefgh"], 0).unwrap();
        let mut slice = FileSlice { file, position: 2, length: 5 };
        assert!(slice.fd().is_none());
        assert_eq!(slice.read(usize::MAX).unwrap(), b"cdefg".as_slice());
        slice.consume(3);
        assert_eq!(slice.read(usize::MAX).unwrap(), b"fg".as_slice());
        assert_eq!(slice.read(1).unwrap(), b"f".as_slice());
    }

    #[test]
    fn an_eviction_changes_neither_synced_nor_dirty_bytes() {
        let dir = tempfile::tempdir().unwrap();
        let disk = RealDisk::start(DiskOptions::default()).unwrap();
        let file = disk.open(&dir.path().join("f"), OpenMode::Create).unwrap();
        let bytes: Vec<u8> = (0..200_000).map(|n| (n % 251) as u8).collect();
        file.write_at(&[&bytes[..70_001]], 0).unwrap();
        file.sync().unwrap();
        file.write_at(&[&bytes[70_001..]], 70_001).unwrap();
        let slice = FileSlice { file, position: 0, length: 200_000 };
        slice.evict();
        assert!(slice.read(usize::MAX).unwrap() == bytes);
    }
}
