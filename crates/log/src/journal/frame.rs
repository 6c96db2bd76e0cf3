//! The format of a journal file: a header, then frames up to the first invalid bytes.
//!
//! ```text
//! header   8 bytes "HWJRNL01", generation (u64), seed (u64), CRC-32 of all three (u32)
//! frame    length of what follows the checksum (u32), CRC-32 (u32), kind (u8), partition (i32),
//!          topic id (16 bytes), length of the topic's name (u16), the name, three numbers (i64),
//!          data
//! ```
//!
//! Numbers are big-endian. A frame's checksum starts from its file's seed, which changes at every reuse, so that stale
//! frames from an earlier use are never valid.
//!
//! The first write after a sync begins with a *sync mark*, a frame which proves that all earlier bytes were synced. So
//! invalid bytes are damage if a sync mark follows them, and a torn write otherwise. A sync mark is encoded as a
//! `Durable` frame (kind 2) with no topic, whose third number is the frame's own position. It reuses that kind because
//! an earlier release would stop reading at an unknown kind.

use crate::disk::{DiskError, DiskFile};
use crate::log::LogIdentity;
use bytes::Bytes;
use crc32fast::Hasher;
use headwater_types::{EndOffset, PartitionIndex, Uuid};
use memchr::memmem::Finder;

const MAGIC: &[u8; 8] = b"HWJRNL01";
/// The size of a journal file's header, in bytes.
pub(super) const HEADER_BYTES: usize = 28;
/// The size in bytes of a frame's prefix, which precedes the checksummed part.
const PREFIX_BYTES: usize = 8;
/// The size of a frame's fixed fields: kind, partition, topic id, topic name length and three `i64` values.
const FIXED_BYTES: usize = 1 + 4 + 16 + 2 + 3 * 8;
/// The maximum length of a topic name.
const NAME_BYTES_MAX: usize = 249;
/// The largest valid frame: the largest journaled append plus the frame's fields.
const FRAME_BYTES_MAX: usize = super::JOURNALED_BYTES_MAX + FIXED_BYTES + NAME_BYTES_MAX;
/// The size of a sync mark, the frame that begins the first write after each sync.
pub(super) const MARK_BYTES: usize = PREFIX_BYTES + FIXED_BYTES;
/// The first bytes of every sync mark: its length field.
const MARK_START: [u8; 4] = (FIXED_BYTES as u32).to_be_bytes();
/// The frame kind of [`LogEvent::Durable`], which sync marks also use.
const DURABLE_KIND: u8 = 2;
/// The size of one read, unless a frame is larger.
const WINDOW_BYTES: usize = 128 * 1024;

/// The partition event that a frame records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogEvent {
    /// The frame's data belongs at `position` in the segment `base`, and ends at the offset `end`.
    Appended { base: i64, position: u64, end: EndOffset },
    /// Everything before `end` is durable, in the log's own files or in earlier frames. Everything before
    /// `recovery_point` is durable in the log's own files.
    Durable { end: EndOffset, recovery_point: EndOffset },
    /// The segment `base` was truncated at `position`, and all later segments were removed. The log ends at `end`.
    Truncated { base: i64, position: u64, end: EndOffset },
    /// All segments with a base offset below `base` were deleted.
    StartMoved { base: i64 },
    /// The partition's log was removed from this log directory.
    Removed,
    /// The segments with base offsets in `base..end` are durable in their own files. Earlier frames for them must not
    /// be replayed.
    SegmentsSynced { base: i64, end: i64 },
}

impl LogEvent {
    fn to_parts(self) -> (u8, [i64; 3]) {
        match self {
            Self::Appended { base, position, end } => (1, [base, position as i64, end.0]),
            Self::Durable { end, recovery_point } => (DURABLE_KIND, [end.0, recovery_point.0, 0]),
            Self::Truncated { base, position, end } => (3, [base, position as i64, end.0]),
            Self::StartMoved { base } => (4, [base, 0, 0]),
            Self::Removed => (5, [0; 3]),
            Self::SegmentsSynced { base, end } => (6, [base, end, 0]),
        }
    }

    fn from_parts(kind: u8, [a, b, c]: [i64; 3]) -> Option<Self> {
        let position = || u64::try_from(b).ok();
        Some(match kind {
            1 => Self::Appended { base: a, position: position()?, end: EndOffset(c) },
            DURABLE_KIND => Self::Durable { end: EndOffset(a), recovery_point: EndOffset(b) },
            3 => Self::Truncated { base: a, position: position()?, end: EndOffset(c) },
            4 => Self::StartMoved { base: a },
            5 => Self::Removed,
            6 => Self::SegmentsSynced { base: a, end: b },
            _ => return None,
        })
    }
}

/// Encodes a journal file's header. `generation` increases each time that either of the two files is started anew.
pub(super) fn header(generation: u64, seed: u64) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.extend(generation.to_be_bytes());
    bytes.extend(seed.to_be_bytes());
    bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
    bytes
}

/// Parses a journal file's header, and returns its generation and checksum seed.
fn parse_header(bytes: &[u8]) -> Option<(u64, u64)> {
    let (generation, rest) = bytes.get(MAGIC.len()..)?.split_first_chunk()?;
    let generation = u64::from_be_bytes(*generation);
    let seed = u64::from_be_bytes(*rest.first_chunk()?);
    (bytes == header(generation, seed)).then_some((generation, seed))
}

/// Whether an invalid header is damaged, rather than torn or absent. A header is written over zeros and cleared with
/// zeros, so a torn header begins or ends with a zero.
pub(super) fn has_damaged_header(file: &dyn DiskFile) -> Result<bool, DiskError> {
    let mut bytes = [0; HEADER_BYTES];
    file.read_at(&mut bytes, 0)?;
    Ok(!matches!(bytes, [0, ..] | [.., 0]))
}

/// Encodes the sync mark for `position`: a frame which proves that all earlier bytes were synced.
pub(super) fn mark(seed: u64, position: u64) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(MARK_BYTES);
    put_mark(&mut bytes, seed, position);
    bytes
}

pub(super) fn put_mark(out: &mut Vec<u8>, seed: u64, position: u64) {
    let nothing =
        LogIdentity { topic: String::new(), topic_id: Uuid::ZERO, partition: PartitionIndex(-1) };
    put_parts(out, seed, &nothing, (DURABLE_KIND, [0, 0, position as i64]), &[]);
}

/// The encoded size of a frame with `data_bytes` of data.
pub(super) fn frame_bytes(identity: &LogIdentity, data_bytes: usize) -> usize {
    PREFIX_BYTES + FIXED_BYTES + identity.topic.len() + data_bytes
}

/// Appends an encoded frame to `out`, except for the `data` payload itself.
pub(super) fn put_frame(
    out: &mut Vec<u8>,
    seed: u64,
    identity: &LogIdentity,
    event: LogEvent,
    data: &[Bytes],
) {
    put_parts(out, seed, identity, event.to_parts(), data);
}

fn put_parts(
    out: &mut Vec<u8>,
    seed: u64,
    identity: &LogIdentity,
    (kind, numbers): (u8, [i64; 3]),
    data: &[Bytes],
) {
    let data_bytes: usize = data.iter().map(Bytes::len).sum();
    let length = frame_bytes(identity, data_bytes) - PREFIX_BYTES;
    out.extend((length as u32).to_be_bytes());
    let checksum_at = out.len();
    out.extend([0; 4]);
    out.push(kind);
    out.extend(identity.partition.0.to_be_bytes());
    out.extend(identity.topic_id.0);
    out.extend((identity.topic.len() as u16).to_be_bytes());
    out.extend(identity.topic.as_bytes());
    out.extend(numbers.map(i64::to_be_bytes).as_flattened());
    if let Some((checksum, head)) = out.split_at_mut(checksum_at).1.split_first_chunk_mut() {
        let mut hasher = begin_checksum(seed);
        hasher.update(head);
        data.iter().for_each(|piece| hasher.update(piece));
        *checksum = hasher.finalize().to_be_bytes();
    }
}

fn begin_checksum(seed: u64) -> Hasher {
    let mut hasher = Hasher::new();
    hasher.update(&seed.to_be_bytes());
    hasher
}

/// A frame that was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Frame {
    pub identity: LogIdentity,
    pub event: LogEvent,
    /// The position of its data in the journal file.
    pub data_at: u64,
    pub data_bytes: usize,
}

/// Reads the frames of a file, one after the other.
pub(super) struct FrameReader<'a> {
    file: &'a dyn DiskFile,
    pub generation: u64,
    pub seed: u64,
    /// Where the next frame would begin.
    pub position: u64,
    /// Whether the reader has skipped damaged bytes.
    pub is_damaged: bool,
    window: Vec<u8>,
    window_at: u64,
}

impl<'a> FrameReader<'a> {
    /// Opens a reader on a journal file. Returns `None` if the file has no valid header, because it was never used or
    /// its first write was interrupted.
    pub fn open(file: &'a dyn DiskFile) -> Result<Option<Self>, DiskError> {
        let mut bytes = [0; HEADER_BYTES];
        let read = file.read_at(&mut bytes, 0)?;
        let header = bytes.get(..read).and_then(parse_header);
        Ok(header.map(|(generation, seed)| Self {
            file,
            generation,
            seed,
            position: HEADER_BYTES as u64,
            is_damaged: false,
            window: Vec::new(),
            window_at: 0,
        }))
    }

    /// The next partition event; `None` at the end. After damaged bytes, reading resumes at the next sync mark.
    pub fn next(&mut self) -> Result<Option<Frame>, DiskError> {
        let mut retried = None;
        loop {
            match self.read()? {
                Some(mark) if mark.identity.topic.is_empty() => {}
                Some(frame) => return Ok(Some(frame)),
                None => {
                    let Some(mark) = self.find_mark()? else { return Ok(None) };
                    // Invalid bytes before a later sync mark suggest damage. Read them once more first, because a
                    // running broker may have written both the frame and the sync mark since the first read.
                    self.window.clear();
                    if retried.replace(self.position) == Some(self.position) {
                        (self.position, self.is_damaged) = (mark + MARK_BYTES as u64, true);
                    }
                }
            }
        }
    }

    /// The position of the next sync mark.
    fn find_mark(&mut self) -> Result<Option<u64>, DiskError> {
        let (finder, seed) = (Finder::new(&MARK_START), self.seed);
        let mut at = self.position;
        loop {
            let window = self.window_from(at, MARK_BYTES)?;
            let Some(last) = window.len().checked_sub(MARK_BYTES) else { return Ok(None) };
            let is_mark = |skip: &usize| {
                let position = at + *skip as u64;
                window.get(*skip..skip + MARK_BYTES).is_some_and(|bytes| {
                    bytes.ends_with(&position.to_be_bytes()) && bytes == mark(seed, position)
                })
            };
            if let Some(skip) = finder.find_iter(window).find(is_mark) {
                return Ok(Some(at + skip as u64));
            }
            at += last as u64 + 1;
        }
    }

    /// Reads the frame at the current position, if it is valid. It may be a sync mark.
    fn read(&mut self) -> Result<Option<Frame>, DiskError> {
        let at = self.position;
        let Some(length) = self.bytes(at, PREFIX_BYTES)?.and_then(length_of) else {
            return Ok(None);
        };
        let whole = PREFIX_BYTES + length;
        let seed = self.seed;
        let Some(bytes) = self.bytes(at, whole)? else { return Ok(None) };
        let Some(mut frame) = parse_frame(bytes, seed) else { return Ok(None) };
        let data_from = whole - frame.data_bytes;
        frame.data_at = at.saturating_add(data_from as u64);
        self.position = at.saturating_add(whole as u64);
        Ok(Some(frame))
    }

    /// Reads `wanted` bytes from file position `at`. Returns `None` if the file is too short.
    fn bytes(&mut self, at: u64, wanted: usize) -> Result<Option<&[u8]>, DiskError> {
        Ok(self.window_from(at, wanted)?.get(..wanted))
    }

    /// Returns the buffered bytes from file position `at` on, refilling the buffer if needed. The result has at least
    /// `wanted` bytes, unless the file ends first.
    fn window_from(&mut self, at: u64, wanted: usize) -> Result<&[u8], DiskError> {
        let skip = |window_at| usize::try_from(at - window_at).unwrap_or(usize::MAX);
        let end = self.window_at.saturating_add(self.window.len() as u64);
        if at < self.window_at || at.saturating_add(wanted as u64) > end {
            // Allocate a new buffer instead of clearing the old one. A zeroed allocation touches no memory, and the
            // file is usually too short to fill it.
            self.window = vec![0; WINDOW_BYTES.max(wanted)];
            let read = self.file.read_at(&mut self.window, at)?;
            self.window.truncate(read);
            self.window_at = at;
        }
        Ok(self.window.get(skip(self.window_at)..).unwrap_or_default())
    }
}

/// The length of a frame's checksummed part, if it is in the valid range.
fn length_of(prefix: &[u8]) -> Option<usize> {
    let length = usize::try_from(u32::from_be_bytes(*prefix.first_chunk()?)).ok()?;
    (FIXED_BYTES..=FRAME_BYTES_MAX).contains(&length).then_some(length)
}

fn parse_frame(bytes: &[u8], seed: u64) -> Option<Frame> {
    let (prefix, rest) = bytes.split_at_checked(PREFIX_BYTES)?;
    let mut hasher = begin_checksum(seed);
    hasher.update(rest);
    if prefix.get(4..)? != hasher.finalize().to_be_bytes() {
        return None;
    }
    let (kind, rest) = rest.split_first()?;
    let (partition, rest) = rest.split_first_chunk::<4>()?;
    let (topic_id, rest) = rest.split_first_chunk::<16>()?;
    let (name_bytes, rest) = rest.split_first_chunk::<2>()?;
    let (name, rest) = rest.split_at_checked(usize::from(u16::from_be_bytes(*name_bytes)))?;
    let (numbers, data) = rest.split_at_checked(3 * 8)?;
    let (numbers, _) = numbers.as_chunks::<8>();
    let numbers: Vec<i64> = numbers.iter().map(|number| i64::from_be_bytes(*number)).collect();
    Some(Frame {
        identity: LogIdentity {
            topic: str::from_utf8(name).ok()?.to_owned(),
            topic_id: Uuid(*topic_id),
            partition: PartitionIndex(i32::from_be_bytes(*partition)),
        },
        event: LogEvent::from_parts(*kind, numbers.try_into().ok()?)?,
        data_at: 0,
        data_bytes: data.len(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, MemoryDisk, OpenMode};
    use std::path::Path;

    fn identity() -> LogIdentity {
        LogIdentity {
            topic: "orders".into(),
            topic_id: Uuid([7; 16]),
            partition: PartitionIndex(3),
        }
    }

    fn sample_events() -> [LogEvent; 6] {
        [
            LogEvent::Appended { base: 5, position: 77, end: EndOffset(9) },
            LogEvent::Durable { end: EndOffset(9), recovery_point: EndOffset(4) },
            LogEvent::Truncated { base: 5, position: 70, end: EndOffset(8) },
            LogEvent::StartMoved { base: 5 },
            LogEvent::Removed,
            LogEvent::SegmentsSynced { base: 5, end: 9 },
        ]
    }

    /// Builds a journal file with one frame for each kind of event. Only the `Appended` frame has a payload.
    fn file_bytes(seed: u64) -> Vec<u8> {
        let mut bytes = header(3, seed);
        for event in sample_events() {
            let data = match event {
                LogEvent::Appended { .. } => {
                    vec![Bytes::from_static(b"ab"), Bytes::from_static(b"c")]
                }
                _ => vec![],
            };
            put_frame(&mut bytes, seed, &identity(), event, &data);
            data.iter().for_each(|piece| bytes.extend_from_slice(piece));
        }
        bytes
    }

    fn read_all(bytes: &[u8]) -> Option<Vec<Frame>> {
        let disk = MemoryDisk::new();
        disk.create_folder(Path::new("/d")).unwrap();
        let file = disk.open(Path::new("/d/f"), OpenMode::Create).unwrap();
        file.write_at(&[bytes], 0).unwrap();
        let mut frames = FrameReader::open(&*file).unwrap()?;
        Some(std::iter::from_fn(|| frames.next().unwrap()).collect())
    }

    #[test]
    fn frames_round_trip() {
        let bytes = file_bytes(6);
        let frames = read_all(&bytes).unwrap();
        assert_eq!(frames.iter().map(|frame| frame.event).collect::<Vec<_>>(), sample_events());
        assert!(frames.iter().all(|frame| frame.identity == identity()));
        let first = &frames[0];
        let data = &bytes[first.data_at as usize..][..first.data_bytes];
        assert_eq!(data, b"abc");
    }

    #[test]
    fn reading_stops_before_any_flipped_bit() {
        let bytes = file_bytes(6);
        let whole = read_all(&bytes).unwrap();
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            let read = read_all(&damaged).unwrap_or_default();
            assert!(read.len() < whole.len() && whole.starts_with(&read), "bit {bit}");
        }
    }

    #[test]
    fn frames_from_an_earlier_use_of_the_file_are_invalid() {
        let mut bytes = file_bytes(6);
        bytes.splice(..HEADER_BYTES, header(3, 7));
        assert_eq!(read_all(&bytes), Some(vec![]));
        assert_eq!(read_all(b""), None);
    }

    #[test]
    fn a_mark_is_found_across_two_windows_and_only_at_its_own_position() {
        let frames = file_bytes(6).split_off(HEADER_BYTES);
        for position in WINDOW_BYTES - MARK_BYTES..WINDOW_BYTES + MARK_BYTES {
            for (seed, shift, count) in [(6, 0, sample_events().len()), (6, 1, 0), (5, 0, 0)] {
                let mut bytes = header(3, 6);
                bytes.resize(position, 0);
                bytes.extend(mark(seed, position as u64 + shift));
                bytes.extend(&frames);
                assert_eq!(read_all(&bytes).unwrap().len(), count, "at {position}");
            }
        }
    }
}
