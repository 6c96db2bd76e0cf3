//! A file with a checksum before each block.
//!
//! redb checks its own checksums only in a repair, which reads the whole file. With these, each read finds damage, so a damaged
//! file cannot give a wrong result and a large one still opens at once.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// The size of redb's pages.
const BLOCK: usize = 4096;
const CHECKSUM: usize = 4;
const STORED: usize = CHECKSUM + BLOCK;

#[derive(Debug)]
pub(super) struct Blocks(pub File);

/// The block's number is part of the sum, so that a block in a wrong place is damage too.
fn checksum(number: u64, block: &[u8]) -> [u8; CHECKSUM] {
    (twox_hash::XxHash3_64::oneshot(block).wrapping_add(number) as u32).to_le_bytes()
}

/// Cuts a range into parts: the block's number, the part's start in the stored block, and its length.
fn parts(mut offset: u64, mut length: usize) -> impl Iterator<Item = (u64, usize, usize)> {
    std::iter::from_fn(move || {
        let (number, start) = (offset / BLOCK as u64, (offset % BLOCK as u64) as usize);
        let part = length.min(BLOCK - start);
        (offset, length) = (offset + part as u64, length - part);
        (part > 0).then_some((number, CHECKSUM + start, part))
    })
}

#[allow(clippy::indexing_slicing, reason = "`parts` stays within the block and the range")]
impl redb::StorageBackend for Blocks {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len() / STORED as u64 * BLOCK as u64)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length.div_ceil(BLOCK as u64) * STORED as u64)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn read(&self, offset: u64, mut out: &mut [u8]) -> io::Result<()> {
        let mut stored = [0; STORED];
        for (number, start, length) in parts(offset, out.len()) {
            self.0.read_exact_at(&mut stored, number * STORED as u64)?;
            if stored[..CHECKSUM] != checksum(number, &stored[CHECKSUM..]) {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    format!("block {number} has a wrong checksum"),
                ));
            }
            out[..length].copy_from_slice(&stored[start..start + length]);
            out = &mut out[length..];
        }
        Ok(())
    }

    fn write(&self, offset: u64, mut data: &[u8]) -> io::Result<()> {
        let mut stored = [0; STORED];
        for (number, start, length) in parts(offset, data.len()) {
            // Only redb's header is shorter than a block. It shares a sector with its checksum, so both change at once.
            if length < BLOCK {
                self.0.read_exact_at(&mut stored, number * STORED as u64)?;
            }
            stored[start..start + length].copy_from_slice(&data[..length]);
            let sum = checksum(number, &stored[CHECKSUM..]);
            stored[..CHECKSUM].copy_from_slice(&sum);
            self.0.write_all_at(&stored, number * STORED as u64)?;
            data = &data[length..];
        }
        Ok(())
    }
}
