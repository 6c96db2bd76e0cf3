//! Zstandard, by the C library.
//!
//! Frames are decompressed in one call, into a buffer sized from the block headers. This needs no window besides the
//! output, and does not trust the frame's declared size.

use super::codec::damaged;
use super::unpack::{Reading, Unpack};
use super::{Codec, CompressionError};
use bytes::{Buf, Bytes};
use std::cell::{Cell, RefCell};
use std::io;
use zstd::bulk::{Compressor, Decompressor};
use zstd::stream::read::Decoder;
use zstd::zstd_safe::DCtx;

/// Kafka's default.
const LEVEL_DEFAULT: i32 = 3;

/// The largest window that Java clients accept, 128 MiB. Frames with larger windows are rejected, so that the broker
/// never stores data that consumers cannot read.
const WINDOW_LOG_MAX: u8 = 27;

/// The largest state that a thread keeps for the next batch. Most of it is the window: 2 MiB at the
/// default level.
const CONTEXT_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The largest decompressed size of a block.
const BLOCK_BYTES_MAX: usize = 128 * 1024;

const FRAME_MAGIC: u32 = 0xfd2f_b528;
const SKIPPABLE_MAGIC: u32 = 0x184d_2a50;

thread_local! {
    // Setting up the library's state costs more than a small batch does.
    static COMPRESSOR: RefCell<Option<(i32, Compressor<'static>)>> = const { RefCell::new(None) };
    static CONTEXT: Cell<Option<DCtx<'static>>> = const { Cell::new(None) };
    static DECOMPRESSOR: RefCell<Option<Decompressor<'static>>> = const { RefCell::new(None) };
}

pub(super) fn compress(input: &[u8], level: Option<i32>) -> Result<Bytes, CompressionError> {
    let level = level.unwrap_or(LEVEL_DEFAULT);
    if !zstd::compression_level_range().contains(&level) {
        return Err(CompressionError::Level { codec: Codec::Zstd, level });
    }
    with_compressor(level, |compressor| compressor.compress(input))
        .map(Bytes::from)
        .map_err(damaged)
}

fn with_compressor<T>(
    level: i32,
    work: impl FnOnce(&mut Compressor<'static>) -> io::Result<T>,
) -> io::Result<T> {
    COMPRESSOR.with_borrow_mut(|slot| match slot {
        Some((current, compressor)) if *current == level => work(compressor),
        _ => work(&mut slot.insert((level, Compressor::new(level)?)).1),
    })
}

fn with_decompressor<T>(
    work: impl FnOnce(&mut Decompressor<'static>) -> io::Result<T>,
) -> io::Result<T> {
    DECOMPRESSOR.with_borrow_mut(|slot| match slot {
        Some(decompressor) => work(decompressor),
        None => work(slot.insert(Decompressor::new()?)),
    })
}

pub(super) fn decompress(input: &[u8], limit_bytes: usize) -> Result<Bytes, CompressionError> {
    let possible = measure(input).ok_or_else(|| damaged("no frame of Zstandard"))?.output_bytes;
    let room = possible.min(limit_bytes);
    match with_decompressor(|decompressor| decompressor.decompress(input, room)) {
        Ok(mut output) => {
            // Frames that do not say their size need room for whole blocks.
            if output.capacity() / 2 > output.len() {
                output.shrink_to_fit();
            }
            Ok(Bytes::from(output))
        }
        // It is the only error that a smaller buffer can cause.
        Err(error) if possible > limit_bytes && error.to_string().contains("too small") => {
            Err(CompressionError::TooLarge { limit_bytes })
        }
        Err(error) => Err(damaged(error)),
    }
}

/// Calls `read` with a streaming decompressor for `input`.
pub(super) fn unpack<T>(
    input: &[u8],
    read: impl FnOnce(&mut dyn Unpack<'_>) -> T,
) -> Result<T, CompressionError> {
    // Take the context out of the thread-local, because `read` may decompress something else.
    let known = CONTEXT.take().or_else(DCtx::try_create);
    let mut context = known.ok_or_else(|| damaged("there is no memory to decompress it"))?;
    let done = read(&mut Reading(Decoder::with_context(input, &mut context)));
    if context.sizeof() <= CONTEXT_BYTES_MAX {
        CONTEXT.set(Some(context));
    }
    Ok(done)
}

/// The most memory that a streaming decompressor fills for `input`. The decompressor rejects a malformed frame only
/// when it gets there, so such input counts as the largest window.
pub(super) fn window_bytes(input: &[u8]) -> usize {
    measure(input).map_or(1 << WINDOW_LOG_MAX, |sizes| sizes.window_bytes)
}

/// Upper bounds, from the headers of frames and blocks.
#[derive(Default)]
struct Sizes {
    output_bytes: usize,
    /// The part of the largest window that its frame can fill.
    window_bytes: usize,
}

/// Measures all frames; `None` if one is malformed.
fn measure(mut input: &[u8]) -> Option<Sizes> {
    let mut all = Sizes::default();
    while !input.is_empty() {
        let magic = input.try_get_u32_le().ok()?;
        if magic & 0xffff_fff0 == SKIPPABLE_MAGIC {
            let size = usize::try_from(input.try_get_u32_le().ok()?).ok()?;
            input = input.get(size..)?;
        } else if magic == FRAME_MAGIC {
            let frame = measure_frame(&mut input)?;
            all.output_bytes = all.output_bytes.saturating_add(frame.output_bytes);
            all.window_bytes = all.window_bytes.max(frame.window_bytes);
        } else {
            return None;
        }
    }
    Some(all)
}

/// Consumes a frame after its magic number.
fn measure_frame(input: &mut &[u8]) -> Option<Sizes> {
    let descriptor = input.try_get_u8().ok()?;
    let single_segment = descriptor & 0x20 != 0;
    let has_checksum = descriptor & 0x04 != 0;
    let dictionary_bytes = match descriptor & 0x03 {
        3 => 4,
        other => usize::from(other),
    };
    let size_bytes = match descriptor >> 6 {
        0 => usize::from(single_segment),
        other => 1 << other,
    };
    // The window of a single segment is its whole content.
    let mut window_bytes = usize::MAX;
    if !single_segment {
        let window = input.try_get_u8().ok()?;
        let window_log = 10 + (window >> 3);
        if window_log > WINDOW_LOG_MAX {
            return None;
        }
        window_bytes = (8 + usize::from(window & 7)) << (window_log - 3);
    }
    *input = input.get(dictionary_bytes..)?;
    let claimed = match size_bytes {
        0 => u64::MAX,
        // The format stores a two-byte size with an offset of 256.
        2 => input.try_get_uint_le(2).ok()? + 256,
        other => input.try_get_uint_le(other).ok()?,
    };

    let mut bytes = 0usize;
    loop {
        let header = input.try_get_uint_le(3).ok()?;
        let size = usize::try_from(header >> 3).ok()?;
        let (stored, yields) = match (header >> 1) & 3 {
            0 => (size, size),
            1 => (1, size),
            2 => (size, BLOCK_BYTES_MAX),
            _ => return None,
        };
        *input = input.get(stored..)?;
        bytes = bytes.saturating_add(yields);
        if header & 1 == 1 {
            break;
        }
    }
    if has_checksum {
        *input = input.get(4..)?;
    }
    let output_bytes = bytes.min(usize::try_from(claimed).unwrap_or(usize::MAX));
    Some(Sizes { output_bytes, window_bytes: window_bytes.min(output_bytes) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn frames_without_a_size_are_read() {
        // Java writes frames like this: streamed, with a checksum. The test also concatenates two.
        let text: Vec<u8> = (0..500_000u32).map(|n| (n % 251) as u8).collect();
        let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), 3).unwrap();
        encoder.include_checksum(true).unwrap();
        encoder.write_all(&text).unwrap();
        let packed = encoder.finish().unwrap();
        assert_eq!(decompress(&packed, text.len()).unwrap(), text);
        let twice = [packed.as_slice(), packed.as_slice()].concat();
        assert_eq!(decompress(&twice, 2 * text.len()).unwrap().len(), 2 * text.len());
        let limit_bytes = text.len() - 1;
        assert_eq!(
            decompress(&packed, limit_bytes),
            Err(CompressionError::TooLarge { limit_bytes })
        );
    }

    #[test]
    fn a_window_counts_as_far_as_its_frame_fills_it() {
        let frame = |window_log, bytes| {
            let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), 1).unwrap();
            encoder.window_log(window_log).unwrap();
            encoder.write_all(&vec![0; bytes]).unwrap();
            encoder.finish().unwrap()
        };
        let (narrow, wide) = (frame(20, 8 << 20), frame(27, 8 << 20));
        assert_eq!(window_bytes(&narrow), 1 << 20);
        assert!((8 << 20..9 << 20).contains(&window_bytes(&wide)));
        assert_eq!(window_bytes(&[narrow, wide.clone()].concat()), window_bytes(&wide));
        assert_eq!(window_bytes(&wide[..wide.len() - 1]), 128 << 20);
    }

    #[test]
    fn a_window_that_java_refuses_is_refused() {
        // Window descriptor 0x90: 2^28 bytes; then one empty last block.
        let frame = |window| [0x28, 0xb5, 0x2f, 0xfd, 0x00, window, 0x01, 0x00, 0x00];
        assert!(decompress(&frame(0x88), 10).unwrap().is_empty());
        assert!(matches!(decompress(&frame(0x90), 10), Err(CompressionError::Damaged(_))));
    }
}
