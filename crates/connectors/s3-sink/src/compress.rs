//! Compresses a file block by block. No compressor lives between two blocks, so an open file needs little memory.

use flate2::Crc;
use flate2::write::DeflateEncoder;
use std::io::{self, Write};

/// The start of gzip, without a name and a time.
const GZIP_START: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];

/// An empty last block.
const DEFLATE_END: [u8; 2] = [3, 0];

/// The start of a stream of snappy-java, with its two versions.
const SNAPPY_START: &[u8] = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Compression {
    None,
    Gzip,
    Snappy,
    Zstd,
}

impl Compression {
    pub fn named(name: &str) -> Self {
        match name {
            "gzip" | "deflate" => Self::Gzip,
            "snappy" => Self::Snappy,
            "zstd" | "zstandard" => Self::Zstd,
            _ => Self::None,
        }
    }

    pub fn extension(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Gzip => ".gz",
            Self::Snappy => ".snappy",
            Self::Zstd => ".zst",
        }
    }

    pub fn avro_name(self) -> &'static str {
        match self {
            Self::None => "null",
            Self::Gzip => "deflate",
            Self::Snappy => "snappy",
            Self::Zstd => "zstandard",
        }
    }

    /// The data of one block of an Avro file.
    pub fn avro_block(self, plain: Vec<u8>) -> io::Result<Vec<u8>> {
        let end = match self {
            Self::Gzip => DEFLATE_END.to_vec(),
            Self::Snappy => {
                let mut crc = Crc::new();
                crc.update(&plain);
                crc.sum().to_be_bytes().to_vec()
            }
            Self::None | Self::Zstd => Vec::new(),
        };
        let mut block = self.bare(plain)?;
        block.extend(end);
        Ok(block)
    }

    /// Deflate's result ends at a byte and has no last block, so that more may follow it.
    fn bare(self, plain: Vec<u8>) -> io::Result<Vec<u8>> {
        match self {
            Self::None => Ok(plain),
            Self::Gzip => {
                let mut deflate = DeflateEncoder::new(Vec::new(), flate2::Compression::default());
                deflate.write_all(&plain)?;
                deflate.flush()?;
                Ok(std::mem::take(deflate.get_mut()))
            }
            Self::Snappy => Ok(snap::raw::Encoder::new().compress_vec(&plain)?),
            Self::Zstd => zstd::bulk::compress(&plain, zstd::DEFAULT_COMPRESSION_LEVEL),
        }
    }
}

/// The compression of one whole file. For gzip it makes one member, because some readers stop after the first.
pub(crate) struct Compressor {
    kind: Compression,
    crc: Crc,
}

impl Compressor {
    pub fn new(kind: Compression) -> Self {
        Self { kind, crc: Crc::new() }
    }

    pub fn start(&self) -> Vec<u8> {
        match self.kind {
            Compression::Gzip => GZIP_START.to_vec(),
            Compression::Snappy => SNAPPY_START.to_vec(),
            Compression::None | Compression::Zstd => Vec::new(),
        }
    }

    pub fn block(&mut self, plain: Vec<u8>) -> io::Result<Vec<u8>> {
        if plain.is_empty() {
            return Ok(plain);
        } else if self.kind == Compression::Gzip {
            self.crc.update(&plain);
        }
        let block = self.kind.bare(plain)?;
        if self.kind != Compression::Snappy {
            return Ok(block);
        }
        let length = u32::try_from(block.len()).map_err(io::Error::other)?;
        Ok([&length.to_be_bytes(), block.as_slice()].concat())
    }

    pub fn end(&self) -> Vec<u8> {
        let (sum, length) = (self.crc.sum().to_le_bytes(), self.crc.amount().to_le_bytes());
        match self.kind {
            Compression::Gzip => [&DEFLATE_END[..], &sum, &length].concat(),
            _ => Vec::new(),
        }
    }
}
