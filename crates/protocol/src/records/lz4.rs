//! LZ4 frames, by lz4_flex.

use super::CompressionError;
use super::codec::{damaged, read_limited};
use super::unpack::{Piece, Unpack, make_room};
use bytes::Bytes;
use lz4_flex::block::decompress_into;
use lz4_flex::frame::{BlockMode, BlockSize, FrameDecoder, FrameEncoder, FrameInfo};
use std::io::Write;

/// The position of the frame descriptor, which the header checksum covers.
const DESCRIPTOR_AT: usize = 4;

/// The magic number at the start of a frame.
const MAGIC: [u8; 4] = [0x04, 0x22, 0x4d, 0x18];

// Flags of a frame.
const VERSION: u8 = 0xc0;
const VERSION_1: u8 = 0x40;
const INDEPENDENT_BLOCKS: u8 = 0x20;
const HAS_BLOCK_CHECKSUMS: u8 = 0x10;
/// The frame has an 8-byte content size field.
const HAS_CONTENT_SIZE: u8 = 0x08;
const HAS_CONTENT_CHECKSUM: u8 = 0x04;
const RESERVED_OR_DICTIONARY: u8 = 0x03;

/// The block size that marks the end of the frame.
const END_MARK: u32 = 0;
/// A flag in a block's size field: the block is uncompressed.
const NOT_COMPRESSED: u32 = 1 << 31;

pub(super) fn compress(input: &[u8]) -> Result<Bytes, CompressionError> {
    // Java reads nothing but independent blocks.
    let info = FrameInfo::new()
        .block_mode(BlockMode::Independent)
        .block_size(BlockSize::Max64KB)
        .content_checksum(false)
        .block_checksums(false);
    let output = Vec::with_capacity(input.len() / 2 + 64);
    let mut encoder = FrameEncoder::with_frame_info(info, output);
    encoder.write_all(input).map_err(damaged)?;
    encoder.finish().map(Bytes::from).map_err(damaged)
}

pub(super) fn decompress(input: &[u8], limit_bytes: usize) -> Result<Bytes, CompressionError> {
    read_limited(FrameDecoder::new(input), input.len().saturating_mul(3), limit_bytes)
}

/// Whether a frame's blocks need those before them. Java clients cannot read such frames.
pub(super) fn links_blocks(input: &[u8]) -> bool {
    input.get(DESCRIPTOR_AT).is_some_and(|flags| flags & INDEPENDENT_BLOCKS == 0)
}

/// Reads a frame as Java clients do: it requires independent blocks, ignores everything after the first frame, and does
/// not verify the content checksum.
pub(super) struct Blocks<'a> {
    rest: &'a [u8],
    block_bytes_max: usize,
    has_block_checksums: bool,
    has_content_checksum: bool,
}

impl<'a> Blocks<'a> {
    pub fn open(input: &'a [u8]) -> Result<Self, CompressionError> {
        let cut_short = || damaged("the frame's header is cut short");
        if !input.starts_with(&MAGIC) {
            return Err(damaged("no frame of LZ4"));
        }
        let descriptor = input.get(DESCRIPTOR_AT..).ok_or_else(cut_short)?;
        let &[flags, block_size, ..] = descriptor else { return Err(cut_short()) };
        if flags & (VERSION | RESERVED_OR_DICTIONARY) != VERSION_1 {
            return Err(damaged("the frame is of an unknown kind"));
        }
        if flags & INDEPENDENT_BLOCKS == 0 {
            return Err(damaged("the frame's blocks depend on each other"));
        }
        let block_bytes_max = match block_size {
            0x40 => 64 * 1024,
            0x50 => 256 * 1024,
            0x60 => 1024 * 1024,
            0x70 => 4 * 1024 * 1024,
            _ => return Err(damaged("the frame names no size of its blocks")),
        };
        let descriptor_bytes = if flags & HAS_CONTENT_SIZE != 0 { 10 } else { 2 };
        let (descriptor, behind) =
            descriptor.split_at_checked(descriptor_bytes).ok_or_else(cut_short)?;
        let (checksum, rest) = behind.split_first().ok_or_else(cut_short)?;
        if *checksum != (xxh32(descriptor) >> 8) as u8 {
            return Err(damaged("the frame's header has a wrong checksum"));
        }
        Ok(Self {
            rest,
            block_bytes_max,
            has_block_checksums: flags & HAS_BLOCK_CHECKSUMS != 0,
            has_content_checksum: flags & HAS_CONTENT_CHECKSUM != 0,
        })
    }

    fn take(&mut self, bytes: usize) -> Result<&'a [u8], CompressionError> {
        let split = self.rest.split_at_checked(bytes);
        let (taken, rest) = split.ok_or_else(|| damaged("the frame is cut short"))?;
        self.rest = rest;
        Ok(taken)
    }

    fn take_u32(&mut self) -> Result<u32, CompressionError> {
        Ok(self.take(4)?.iter().rev().fold(0, |value, byte| value << 8 | u32::from(*byte)))
    }
}

impl<'a> Unpack<'a> for Blocks<'a> {
    fn next_piece(
        &mut self,
        buffer: &mut Vec<u8>,
        _: usize,
    ) -> Result<Piece<'a>, CompressionError> {
        loop {
            let field = self.take_u32()?;
            let size = field & !NOT_COMPRESSED;
            // As in Java, the flag makes no difference to the end mark.
            if size == END_MARK {
                if self.has_content_checksum {
                    self.take_u32()?;
                }
                return Ok(Piece::Buffered(0));
            }
            let block = self.take_block(size as usize)?;
            if field & NOT_COMPRESSED != 0 {
                return Ok(Piece::Stored(block));
            }
            make_room(buffer, self.block_bytes_max);
            // The buffer may be larger, because the thread keeps it from frames with larger blocks.
            let room = buffer.get_mut(..self.block_bytes_max).unwrap_or_default();
            match decompress_into(block, room).map_err(damaged)? {
                // A block that decompresses to nothing is not the end.
                0 => {}
                bytes => return Ok(Piece::Buffered(bytes)),
            }
        }
    }
}

impl<'a> Blocks<'a> {
    fn take_block(&mut self, bytes: usize) -> Result<&'a [u8], CompressionError> {
        if bytes > self.block_bytes_max {
            return Err(damaged("a block is larger than the frame allows"));
        }
        let block = self.take(bytes)?;
        if self.has_block_checksums && self.take_u32()? != xxh32(block) {
            return Err(damaged("a block has a wrong checksum"));
        }
        Ok(block)
    }
}

/// As [`decompress`], for messages of format 0, whose writers computed the header's checksum over
/// the wrong bytes (KAFKA-3160).
pub(super) fn decompress_misheaded(
    input: &[u8],
    limit_bytes: usize,
) -> Result<Bytes, CompressionError> {
    let descriptor_bytes = match input.get(DESCRIPTOR_AT) {
        Some(flags) if flags & HAS_CONTENT_SIZE != 0 => 10,
        _ => 2,
    };
    let mut mended = input.to_vec();
    let checksum_at = DESCRIPTOR_AT + descriptor_bytes;
    let checksum = input.get(DESCRIPTOR_AT..checksum_at).map(|bytes| xxh32(bytes) >> 8);
    if let (Some(checksum), Some(stored)) = (checksum, mended.get_mut(checksum_at)) {
        *stored = checksum as u8;
    }
    decompress(&mended, limit_bytes)
}

/// xxHash with seed 0.
fn xxh32(bytes: &[u8]) -> u32 {
    const P1: u32 = 2_654_435_761;
    const P2: u32 = 2_246_822_519;
    const P3: u32 = 3_266_489_917;
    const P4: u32 = 668_265_263;
    const P5: u32 = 374_761_393;
    let (stripes, rest) = bytes.as_chunks::<16>();
    let mut hash = P5;
    if !stripes.is_empty() {
        let mut lanes = [P1.wrapping_add(P2), P2, 0, 0u32.wrapping_sub(P1)];
        for stripe in stripes {
            for (lane, word) in lanes.iter_mut().zip(stripe.as_chunks::<4>().0) {
                *lane = lane.wrapping_add(u32::from_le_bytes(*word).wrapping_mul(P2));
                *lane = lane.rotate_left(13).wrapping_mul(P1);
            }
        }
        let rotated = lanes.iter().zip([1, 7, 12, 18]).map(|(lane, by)| lane.rotate_left(by));
        hash = rotated.fold(0, u32::wrapping_add);
    }
    hash = hash.wrapping_add(bytes.len() as u32);
    let (words, rest) = rest.as_chunks::<4>();
    for word in words {
        hash = hash.wrapping_add(u32::from_le_bytes(*word).wrapping_mul(P3));
        hash = hash.rotate_left(17).wrapping_mul(P4);
    }
    for byte in rest {
        hash = hash.wrapping_add(u32::from(*byte).wrapping_mul(P5));
        hash = hash.rotate_left(11).wrapping_mul(P1);
    }
    hash = (hash ^ (hash >> 15)).wrapping_mul(P2);
    hash = (hash ^ (hash >> 13)).wrapping_mul(P3);
    hash ^ (hash >> 16)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_independent_and_of_version_1() {
        let packed = compress(&vec![7; 200_000]).unwrap();
        let flags = packed[DESCRIPTOR_AT];
        assert_eq!(flags >> 6, 1, "the version");
        assert_ne!(flags & 0x20, 0, "independent blocks");
        assert_eq!(packed[DESCRIPTOR_AT + 1] >> 4, 4, "blocks of 64 KiB");
    }

    #[test]
    fn the_wrong_header_checksum_of_old_writers_is_repaired() {
        let text = b"hello hello hello hello hello hello".repeat(20);
        let mut packed = compress(&text).unwrap().to_vec();
        assert_eq!(packed[6], (xxh32(&packed[4..6]) >> 8) as u8);
        packed[6] ^= 0x55;
        assert!(decompress(&packed, text.len()).is_err());
        assert_eq!(decompress_misheaded(&packed, text.len()).unwrap(), text);
    }

    fn unpacked(packed: &[u8]) -> Result<Vec<u8>, CompressionError> {
        let mut blocks = Blocks::open(packed)?;
        let (mut buffer, mut output) = (Vec::new(), Vec::new());
        loop {
            match blocks.next_piece(&mut buffer, usize::MAX)? {
                Piece::Buffered(0) => return Ok(output),
                Piece::Buffered(bytes) => output.extend_from_slice(&buffer[..bytes]),
                Piece::Stored(bytes) => output.extend_from_slice(bytes),
            }
        }
    }

    #[test]
    fn blocks_are_read_as_java_reads_them() {
        let noise = (0..200_000u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 24) as u8);
        let text: Vec<u8> = noise.chain([7; 100_000]).collect();
        for checksums in [false, true] {
            let info = FrameInfo::new()
                .block_mode(BlockMode::Independent)
                .block_size(BlockSize::Max256KB)
                .content_size(Some(text.len() as u64))
                .content_checksum(checksums)
                .block_checksums(checksums);
            let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
            encoder.write_all(&text).unwrap();
            let packed = encoder.finish().unwrap();
            assert_eq!(unpacked(&packed).unwrap(), text);
            assert_eq!(unpacked(&packed.repeat(2)).unwrap(), text, "the first frame alone");
            assert!(unpacked(&packed[..packed.len() - 1]).is_err(), "the end is missing");
            for at in [3, 4, 5, 6, 9, 14] {
                let mut damaged = packed.clone();
                damaged[at] ^= 0x10;
                assert!(unpacked(&damaged).is_err(), "byte {at}");
            }
            if checksums {
                let mut damaged = packed.clone();
                damaged[1000] ^= 1;
                assert!(unpacked(&damaged).is_err(), "a block's checksum");
            }
        }
    }

    /// A frame of format version 1 whose blocks may hold 64 KiB.
    fn frame_of_64_kib(blocks: &[u8]) -> Vec<u8> {
        let descriptor = [VERSION_1 | INDEPENDENT_BLOCKS, 0x40];
        let checksum = (xxh32(&descriptor) >> 8) as u8;
        [&MAGIC[..], &descriptor, &[checksum], blocks].concat()
    }

    #[test]
    fn an_oversized_block_is_rejected_even_with_a_large_reused_buffer() {
        let block = lz4_flex::block::compress(&vec![7; 64 * 1024 + 1]);
        let size = (block.len() as u32).to_le_bytes();
        let packed = frame_of_64_kib(&[&size[..], &block, &[0; 4]].concat());
        for kept_bytes in [0, 4 * 1024 * 1024] {
            let mut buffer = vec![0; kept_bytes];
            let piece = Blocks::open(&packed).unwrap().next_piece(&mut buffer, usize::MAX);
            assert!(piece.is_err(), "with a buffer of {kept_bytes} bytes");
        }
    }

    #[test]
    fn the_end_mark_may_carry_the_uncompressed_flag() {
        let stored = (NOT_COMPRESSED | 3).to_le_bytes();
        for end in [END_MARK, NOT_COMPRESSED] {
            let blocks = [&stored[..], b"abc", &end.to_le_bytes(), b"behind"].concat();
            assert_eq!(unpacked(&frame_of_64_kib(&blocks)).unwrap(), b"abc", "{end:#x}");
        }
    }

    #[test]
    fn linked_blocks_are_detected() {
        let info = FrameInfo::new().block_mode(BlockMode::Linked);
        let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(&[7; 1000]).unwrap();
        let packed = encoder.finish().unwrap();
        assert!(links_blocks(&packed));
        assert!(unpacked(&packed).is_err());
        assert!(!links_blocks(&compress(&[7; 1000]).unwrap()));
    }
}
