//! Decompresses a batch piece by piece, for callers that scan its records without keeping them.
//!
//! Each thread keeps one buffer for the pieces, so that small batches cost no allocation.

#![cfg_attr(not(feature = "lz4"), allow(dead_code, reason = "only LZ4 uses all of this module"))]

use super::decompressed::count_decompressed;
use super::{Codec, CompressionError};
use std::cell::Cell;

/// The size of a piece, for codecs that do not dictate one.
#[cfg(any(feature = "gzip", feature = "zstd"))]
pub(super) const PIECE_BYTES: usize = 64 * 1024;

/// The largest buffer that a thread keeps for the next batch. This is LZ4's largest block size, which some clients
/// declare for every batch. Untouched pages use no physical memory.
const KEPT_BYTES_MAX: usize = 4 * 1024 * 1024;

thread_local! {
    static BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Some decompressed bytes.
#[derive(Clone, Copy)]
pub(super) enum Piece<'a> {
    /// This many bytes at the start of the buffer.
    Buffered(usize),
    /// A slice of the input that was stored uncompressed because it is incompressible.
    Stored(&'a [u8]),
}

impl Piece<'_> {
    fn bytes(&self) -> usize {
        match self {
            Piece::Buffered(bytes) => *bytes,
            Piece::Stored(bytes) => bytes.len(),
        }
    }
}

/// A streaming decompressor.
pub(super) trait Unpack<'a> {
    /// Returns the next piece, or an empty one at the end. Enlarges `buffer` if necessary. Rejects a piece that
    /// declares more than `limit_bytes`.
    fn next_piece(
        &mut self,
        buffer: &mut Vec<u8>,
        limit_bytes: usize,
    ) -> Result<Piece<'a>, CompressionError>;
}

/// Decompressed bytes that are read once, from front to end.
pub(super) struct Unpacked<'a, 'input> {
    unpack: &'a mut dyn Unpack<'input>,
    buffer: &'a mut Vec<u8>,
    piece: Piece<'input>,
    /// Bytes of the piece that were read.
    from: usize,
    limit_bytes: usize,
    /// The remaining part of `limit_bytes`.
    left_bytes: usize,
}

impl Unpacked<'_, '_> {
    pub fn ready(&self) -> &[u8] {
        let piece = match self.piece {
            Piece::Buffered(bytes) => self.buffer.get(..bytes).unwrap_or_default(),
            Piece::Stored(bytes) => bytes,
        };
        piece.get(self.from..).unwrap_or_default()
    }

    pub fn pass(&mut self, bytes: usize) {
        self.from += bytes;
    }

    #[cold]
    pub fn refill(&mut self) -> Result<bool, CompressionError> {
        let limit_bytes = self.limit_bytes;
        let piece = self.unpack.next_piece(self.buffer, self.left_bytes);
        // On an error, count the whole buffer, because the codecs do not report how much they decompressed.
        count_decompressed(piece.as_ref().map_or(self.buffer.len(), Piece::bytes));
        self.piece = piece.map_err(|error| error.with_limit(limit_bytes))?;
        self.from = 0;
        let bytes = self.piece.bytes();
        let left_bytes = self.left_bytes.checked_sub(bytes);
        self.left_bytes = left_bytes.ok_or(CompressionError::TooLarge { limit_bytes })?;
        Ok(bytes > 0)
    }
}

/// Calls `read` with the decompressed stream of `input`, limited to `limit_bytes`.
pub(super) fn unpack<T>(
    codec: Codec,
    input: &[u8],
    limit_bytes: usize,
    read: impl FnOnce(Unpacked<'_, '_>) -> T,
) -> Result<T, CompressionError> {
    match codec {
        #[cfg(feature = "gzip")]
        Codec::Gzip => Ok(read_from(&mut super::gzip::unpack(input), limit_bytes, read)),
        #[cfg(feature = "snappy")]
        Codec::Snappy => Ok(read_from(&mut super::snappy::Blocks::new(input), limit_bytes, read)),
        #[cfg(feature = "lz4")]
        Codec::Lz4 => Ok(read_from(&mut super::lz4::Blocks::open(input)?, limit_bytes, read)),
        #[cfg(feature = "zstd")]
        Codec::Zstd => super::zstd::unpack(input, |unpack| read_from(unpack, limit_bytes, read)),
        other => {
            let _ = (input, limit_bytes, read);
            Err(CompressionError::NotBuilt(other))
        }
    }
}

#[cfg(any(feature = "gzip", feature = "snappy", feature = "lz4", feature = "zstd"))]
fn read_from<'input, T>(
    unpack: &mut dyn Unpack<'input>,
    limit_bytes: usize,
    read: impl FnOnce(Unpacked<'_, 'input>) -> T,
) -> T {
    // Take the buffer out of the thread-local, because `read` may decompress something else.
    let mut buffer = BUFFER.take();
    let done = read(Unpacked {
        unpack,
        buffer: &mut buffer,
        piece: Piece::Buffered(0),
        from: 0,
        limit_bytes,
        left_bytes: limit_bytes,
    });
    if buffer.len() <= KEPT_BYTES_MAX {
        BUFFER.set(buffer);
    }
    done
}

/// Makes a buffer large enough.
pub(super) fn make_room(buffer: &mut Vec<u8>, bytes: usize) {
    if buffer.len() < bytes {
        // Allocate a new buffer, because resizing would write zeros to all of it.
        *buffer = vec![0; bytes];
    }
}

/// A codec behind [`std::io::Read`].
#[cfg(any(feature = "gzip", feature = "zstd"))]
pub(super) struct Reading<R>(pub R);

#[cfg(any(feature = "gzip", feature = "zstd"))]
impl<'a, R: std::io::Read> Unpack<'a> for Reading<R> {
    fn next_piece(
        &mut self,
        buffer: &mut Vec<u8>,
        _: usize,
    ) -> Result<Piece<'a>, CompressionError> {
        make_room(buffer, PIECE_BYTES);
        self.0.read(buffer).map(Piece::Buffered).map_err(super::codec::damaged)
    }
}

#[cfg(all(test, feature = "gzip", feature = "snappy", feature = "lz4", feature = "zstd"))]
mod tests {
    use super::super::{compress, decompressed_bytes};
    use super::*;
    use lz4_flex::frame::{BlockSize, FrameEncoder, FrameInfo};
    use std::io::Write;

    /// Non-repeating data that is larger than a piece of any codec.
    fn text() -> Vec<u8> {
        (0..200_000u32).flat_map(u32::to_le_bytes).collect()
    }

    fn read_all(codec: Codec, packed: &[u8]) -> Result<Vec<u8>, CompressionError> {
        unpack(codec, packed, usize::MAX, |mut unpacked| {
            let mut output = Vec::new();
            while unpacked.refill()? {
                output.extend_from_slice(unpacked.ready());
            }
            Ok(output)
        })?
    }

    #[test]
    fn an_abandoned_decompression_does_not_affect_the_next_batch() {
        let text = text();
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let packed = compress(codec.into(), &text).unwrap();
            let given_up = unpack(codec, &packed, usize::MAX, |mut unpacked| unpacked.refill());
            assert_eq!(given_up, Ok(Ok(true)), "{codec}");
            assert!(read_all(codec, &packed).unwrap() == text, "{codec}");
            assert!(read_all(codec, &packed[..packed.len() / 2]).is_err(), "{codec} cut short");
            assert!(read_all(codec, &packed).unwrap() == text, "{codec}");
        }
    }

    #[test]
    fn an_lz4_frame_is_read_after_one_with_larger_blocks() {
        let text = text();
        let info = FrameInfo::new().block_size(BlockSize::Max4MB);
        let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(&text).unwrap();
        let large_blocks = encoder.finish().unwrap();
        let small_blocks = compress(Codec::Lz4.into(), &text).unwrap();
        assert!(read_all(Codec::Lz4, &large_blocks).unwrap() == text);
        assert!(read_all(Codec::Lz4, &small_blocks).unwrap() == text);
    }

    #[test]
    fn streaming_and_full_decompression_are_both_counted() {
        let text = text();
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            let packed = compress(codec.into(), &text).unwrap();
            let before = decompressed_bytes();
            read_all(codec, &packed).unwrap();
            assert_eq!(decompressed_bytes() - before, text.len() as u64, "{codec}");
            super::super::decompress(codec, &packed, text.len()).unwrap();
            assert_eq!(decompressed_bytes() - before, 2 * text.len() as u64, "{codec}");
        }
    }
}
