//! Copies one local segment to the store, chunk by chunk. It does not touch the manifest.

use crate::batches::{self, NO_TIMESTAMP};
use crate::chunk::CHUNK_BYTES;
use crate::error::{Error, ErrorKind};
use crate::index::{Entry, Index};
use crate::local::{LocalSegment, UploadSource};
use crate::manifest::{BlobDigest, RemoteLocation, Segment, SegmentName};
use crate::store::{Store, ThrottleFn};
use bytes::Bytes;
use headwater_protocol::records::{LENGTH_OVERHEAD_BYTES, crc32c};
use headwater_types::Offset;
use std::io::{self, Read};

/// Extra buffer capacity for a chunk's last batch, which may extend past `CHUNK_BYTES`. A larger batch makes the buffer
/// grow.
const SPARE_BYTES: usize = 1 << 20;

/// Uploads the batches, index and producer snapshot of the segment `name`, and returns its manifest entry.
pub(crate) fn upload(
    store: &dyn Store,
    location: &RemoteLocation,
    name: SegmentName,
    local: LocalSegment,
    source: UploadSource,
    pace: &mut ThrottleFn<'_>,
) -> Result<Segment, Error> {
    let (base, term) = name;
    let mut chunks =
        Chunker { file: source.batches, local, base, next: base, position: 0, entries: Vec::new() };
    store.upload(&location.key_of(name, "log"), &mut || {
        let chunk = chunks.next_chunk().map_err(|reason| {
            let (topic, partition, end) = (&location.topic, location.partition, local.end);
            let segment = format!("the local segment {}..{end} of {topic}-{partition}", local.base);
            Error::new(ErrorKind::Local, format!("{segment} cannot be uploaded: {reason}"))
        })?;
        if let Some(chunk) = &chunk {
            pace(chunk.len())?;
        }
        Ok(chunk)
    })?;

    let Chunker { mut entries, position: bytes, .. } = chunks;
    let (end, max_timestamp) = (local.end, NO_TIMESTAMP);
    let empty = Entry { position: 0, length: 0, end, max_timestamp, crc: crc32c(&[]) };
    // Extend the last chunk to the segment's end offset, because compaction may have removed the batches at the end.
    let last = Entry { end, ..entries.pop().unwrap_or(empty) };
    entries.push(last);
    let max_timestamp = entries.iter().map(|one| one.max_timestamp).fold(max_timestamp, i64::max);

    let mut put = |extension: &str, bytes: Bytes| -> Result<BlobDigest, Error> {
        pace(bytes.len())?;
        let blob = BlobDigest::of(&bytes);
        let mut rest = Some(bytes);
        store.upload(&location.key_of(name, extension), &mut || Ok(rest.take()))?;
        Ok(blob)
    };
    let index = put("chunks", Index::encode(&entries, &source.aborted))?;
    let snapshot = source.snapshot.map(|bytes| put("snapshot", bytes)).transpose()?;
    let newest_ms = local.newest_ms.max(local.modified_ms);
    Ok(Segment { base, end, term, bytes, max_timestamp, newest_ms, index, snapshot })
}

/// Splits a segment file into chunks, and checks their batches.
struct Chunker {
    file: Box<dyn Read + Send>,
    local: LocalSegment,
    /// The first offset to upload.
    base: Offset,
    /// The offset and the byte position at which the next chunk begins.
    next: Offset,
    position: u64,
    entries: Vec<Entry>,
}

impl Chunker {
    /// Reads and validates the next chunk. On failure, returns a short reason that the caller embeds in its error
    /// message.
    fn next_chunk(&mut self) -> Result<Option<Bytes>, String> {
        let bytes = Bytes::from(self.read().map_err(|error| error.to_string())?);
        let batches = batches::check(&bytes, self.next, self.local.end)?;
        let (Some(first), Some(last)) = (batches.first(), batches.last()) else {
            let is_short = self.base <= self.local.base && self.position < self.local.bytes;
            return if is_short { Err("its file is cut short".to_owned()) } else { Ok(None) };
        };
        if self.position > 0 && first.base < self.next {
            return Err(format!("its offsets fall at {}", self.next));
        }
        let max_timestamp =
            batches.iter().map(|one| one.max_timestamp).fold(NO_TIMESTAMP, i64::max);
        let (position, length, end) = (self.position, bytes.len() as u64, last.end);
        self.entries.push(Entry { position, length, end, max_timestamp, crc: crc32c(&bytes) });
        (self.position, self.next) = (position + length, end.next());
        Ok(Some(bytes))
    }

    /// Reads `CHUNK_BYTES`, and then on to the end of the current batch. Stops early at an invalid batch length, which
    /// the batch validation then reports.
    fn read(&mut self) -> io::Result<Vec<u8>> {
        let left = self.local.bytes.saturating_sub(self.position);
        let left = usize::try_from(left).unwrap_or(usize::MAX);
        let mut bytes = Vec::with_capacity(left.min(CHUNK_BYTES + SPARE_BYTES));
        self.fill(&mut bytes, CHUNK_BYTES)?;
        let mut at = 0;
        while at < bytes.len() {
            self.fill(&mut bytes, at + LENGTH_OVERHEAD_BYTES)?;
            let length = bytes.get(at + size_of::<i64>()..).and_then(<[u8]>::first_chunk::<4>);
            let Some(length) = length.map(|length| u32::from_be_bytes(*length)) else { break };
            at = (at + LENGTH_OVERHEAD_BYTES).saturating_add(length as usize);
            if at > left {
                break;
            }
            self.fill(&mut bytes, at)?;
        }
        Ok(bytes)
    }

    /// Reads until there are `length` bytes, or the file has ended.
    fn fill(&mut self, bytes: &mut Vec<u8>, length: usize) -> io::Result<()> {
        if length > bytes.len() {
            let missing = (length - bytes.len()) as u64;
            Read::take(&mut self.file, missing).read_to_end(bytes)?;
        }
        Ok(())
    }
}
