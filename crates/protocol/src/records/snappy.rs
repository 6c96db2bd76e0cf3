//! Snappy in both of its shapes: one raw block, as librdkafka and franz-go write, or the framing
//! of snappy-java, as Java and Python clients write. The first bytes tell them apart.

use super::CompressionError;
use super::codec::damaged;
use super::unpack::{Piece, Unpack, make_room};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use snap::raw::{Decoder, Encoder, decompress_len};

/// The magic number of snappy-java's framing.
const MAGIC: [u8; 8] = *b"\x82SNAPPY\0";

/// Bytes of magic, version and oldest compatible version.
const HEADER_BYTES: usize = 16;

/// Input of one block, as in snappy-java.
const BLOCK_BYTES: usize = 32 * 1024;

/// An upper bound of a block's expansion factor: at best, 3 bytes decompress to 64.
const GROWTH_MAX: usize = 22;

pub(super) fn compress(input: &[u8]) -> Result<Bytes, CompressionError> {
    let mut output = BytesMut::with_capacity(HEADER_BYTES + input.len() / 2 + 64);
    output.extend_from_slice(&MAGIC);
    output.put_i32(1);
    output.put_i32(1);
    let mut encoder = Encoder::new();
    for block in input.chunks(BLOCK_BYTES) {
        let packed = encoder.compress_vec(block).map_err(damaged)?;
        let length = i32::try_from(packed.len()).map_err(damaged)?;
        output.put_i32(length);
        output.extend_from_slice(&packed);
    }
    Ok(output.freeze())
}

pub(super) fn decompress(input: &[u8], limit_bytes: usize) -> Result<Bytes, CompressionError> {
    let mut blocks = Blocks::new(input);
    let mut output = Vec::new();
    while let Some(block) = blocks.next_block()? {
        append_block(block, limit_bytes, &mut output)?;
    }
    Ok(Bytes::from(output))
}

/// The decompressed size of the largest block before the first malformed one.
pub(super) fn window_bytes(input: &[u8]) -> usize {
    let (mut blocks, mut largest) = (Blocks::new(input), 0);
    while let Ok(Some(block)) = blocks.next_block()
        && let Ok(bytes) = unpacked_bytes(block, usize::MAX)
    {
        largest = bytes.max(largest);
    }
    largest
}

/// Iterates over the blocks of raw or framed input.
pub(super) struct Blocks<'a> {
    rest: &'a [u8],
    is_framed: bool,
}

impl<'a> Blocks<'a> {
    pub fn new(input: &'a [u8]) -> Self {
        Self { rest: input, is_framed: input.starts_with(&MAGIC) }
    }

    fn next_block(&mut self) -> Result<Option<&'a [u8]>, CompressionError> {
        if !self.is_framed {
            // Return raw input once even if it is empty, so that the decoder rejects empty input as damaged.
            let only = std::mem::take(&mut self.rest);
            self.is_framed = true;
            return Ok(Some(only));
        }
        // Streams may be concatenated.
        while self.rest.starts_with(&MAGIC) {
            self.rest =
                self.rest.get(HEADER_BYTES..).ok_or_else(|| damaged("the framing is cut short"))?;
        }
        if self.rest.is_empty() {
            return Ok(None);
        }
        let length =
            self.rest.try_get_u32().map_err(|_| damaged("a block's length is cut short"))?;
        let split =
            usize::try_from(length).ok().and_then(|length| self.rest.split_at_checked(length));
        let (block, behind) = split.ok_or_else(|| damaged("a block is cut short"))?;
        self.rest = behind;
        Ok(Some(block))
    }
}

impl<'a> Unpack<'a> for Blocks<'a> {
    fn next_piece(
        &mut self,
        buffer: &mut Vec<u8>,
        limit_bytes: usize,
    ) -> Result<Piece<'a>, CompressionError> {
        while let Some(block) = self.next_block()? {
            make_room(buffer, unpacked_bytes(block, limit_bytes)?);
            let bytes = Decoder::new().decompress(block, buffer).map_err(damaged)?;
            if bytes > 0 {
                return Ok(Piece::Buffered(bytes));
            }
        }
        Ok(Piece::Buffered(0))
    }
}

/// How many bytes a block decompresses to.
fn unpacked_bytes(block: &[u8], limit_bytes: usize) -> Result<usize, CompressionError> {
    let claimed = decompress_len(block).map_err(damaged)?;
    if claimed > block.len().saturating_mul(GROWTH_MAX) {
        return Err(damaged("a block claims more than it can hold"));
    }
    match claimed {
        claimed if claimed > limit_bytes => Err(CompressionError::TooLarge { limit_bytes }),
        claimed => Ok(claimed),
    }
}

fn append_block(
    block: &[u8],
    limit_bytes: usize,
    output: &mut Vec<u8>,
) -> Result<(), CompressionError> {
    let begin = output.len();
    let claimed = unpacked_bytes(block, limit_bytes.saturating_sub(begin))
        .map_err(|error| error.with_limit(limit_bytes))?;
    output.resize(begin + claimed, 0);
    let room = output.get_mut(begin..).unwrap_or_default();
    let written = Decoder::new().decompress(block, room).map_err(damaged)?;
    output.truncate(begin + written);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn raw_and_framed_input_are_both_read() {
        let text: Vec<u8> = (0..100_000u32).map(|n| (n / 97) as u8).collect();
        let framed = compress(&text).unwrap();
        assert!(framed.starts_with(&MAGIC));
        assert_eq!(decompress(&framed, text.len()).unwrap(), text);

        let raw = Encoder::new().compress_vec(&text).unwrap();
        assert_eq!(decompress(&raw, text.len()).unwrap(), text);

        assert_eq!((window_bytes(&framed), window_bytes(&raw)), (BLOCK_BYTES, text.len()));

        let twice = [framed.as_ref(), framed.as_ref()].concat();
        assert_eq!(decompress(&twice, 2 * text.len()).unwrap().len(), 2 * text.len());
    }

    #[test]
    fn an_impossible_declared_size_is_rejected() {
        // 2 GiB claimed by six bytes.
        let claim = [0xff, 0xff, 0xff, 0xff, 0x07, 0x00];
        assert!(matches!(decompress(&claim, usize::MAX), Err(CompressionError::Damaged(_))));
    }

    #[test]
    fn the_limit_holds_over_all_blocks() {
        let zeros = vec![0; 4 * BLOCK_BYTES];
        let packed = compress(&zeros).unwrap();
        assert!(decompress(&packed, zeros.len()).is_ok());
        let limit_bytes = zeros.len() - 1;
        assert_eq!(
            decompress(&packed, limit_bytes),
            Err(CompressionError::TooLarge { limit_bytes })
        );
    }
}
