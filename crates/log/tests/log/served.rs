//! Tests reads from corrupt files. The log must never serve altered data, and must still serve the batches before and
//! after the damage.

use crate::common::*;
use headwater_log::*;
use headwater_types::*;
use proptest::prelude::*;
use std::path::{Path, PathBuf};

/// A batch as it was written.
struct Written {
    base: i64,
    last: i64,
    /// The base offset of the segment that holds the batch.
    segment: i64,
    position: usize,
    bytes: Vec<u8>,
}

/// A disk with a cleanly closed log, and the batches that were written to that log.
struct Fixture {
    disk: MemoryDisk,
    known: Checkpointed,
    batches: Vec<Written>,
}

fn log_file(segment: i64) -> PathBuf {
    partition_dir().join(format!("{segment:020}.log"))
}

fn content(disk: &MemoryDisk, path: &Path) -> Vec<u8> {
    read_whole(disk, path, 1 << 24).unwrap().unwrap().to_vec()
}

fn overwrite(disk: &MemoryDisk, path: &Path, bytes: &[u8]) {
    let file = disk.open(path, OpenMode::Truncate).unwrap();
    file.write_at(&[bytes], 0).unwrap();
}

/// Builds a log with three leader epochs, transactions, records of many sizes and several segments.
fn new_fixture(config: LogConfig, count: i32) -> Fixture {
    let (disk, mut log) = new_log(config);
    let mut batches: Vec<Written> = Vec::new();
    let (mut segment, mut position) = (0, 0);
    for n in 0..count {
        let spec = match n % 4 {
            0 => from_producer(1, 0, n / 4 * 2, 2),
            1 => transactional(2, 0, n / 4, 1),
            2 => marker(2, 0, (n / 4 % 2) as i16, 0),
            _ => records(1 + n as usize % 5, 40 + n as usize % 90),
        };
        let epoch = n * 3 / count;
        let origin = if spec.marker.is_some() { Origin::Coordinator } else { Origin::Client };
        let options = AppendOptions { origin, ..AppendOptions::default() };
        let appended =
            log.append_as_leader(vec![spec.valid()], LeaderEpoch(epoch), T0, options).unwrap();
        if appended.rolled {
            (segment, position) = (appended.first.0, 0);
        }
        let bytes = spec.placed(appended.first.0, epoch).to_vec();
        let (base, last) = (appended.first.0, appended.last.0);
        batches.push(Written { base, last, segment, position, bytes });
        position += batches.last().unwrap().bytes.len();
    }
    let known = log.close_clean().unwrap();
    Fixture { disk, known, batches }
}

impl Fixture {
    fn end(&self) -> i64 {
        self.batches.last().unwrap().last + 1
    }

    fn segments(&self) -> Vec<i64> {
        let mut segments: Vec<i64> = self.batches.iter().map(|batch| batch.segment).collect();
        segments.dedup();
        segments
    }

    fn holding(&self, offset: i64) -> usize {
        self.batches.partition_point(|batch| batch.last < offset)
    }

    /// Reads from every offset. Each read must return the written data, and only offsets in `damaged` may fail. Returns
    /// the number of failed reads.
    fn check(&self, log: &Log, damaged: std::ops::Range<i64>, max_bytes: usize) -> usize {
        let mut refused = 0;
        for from in 0..self.end() {
            let limit = ReadLimit { max_bytes, at_least_one: true, upper: EndOffset(self.end()) };
            let read = match log.read(Offset(from), limit) {
                Ok(read) => read,
                Err(error) => {
                    assert!(damaged.contains(&from), "{from} is not within {damaged:?}: {error}");
                    refused += 1;
                    continue;
                }
            };
            assert!(read.bytes > 0, "nothing at {from}, and no error");
            let bytes = bytes_of(&read);
            let first = self.holding(from);
            assert_eq!(read.first.0, self.batches[first].base);
            let behind = self.holding(read.next.0);
            let written: Vec<u8> =
                self.batches[first..behind].iter().flat_map(|batch| batch.bytes.clone()).collect();
            assert_eq!(bytes, written, "from {from} on");
            let next = self.batches.get(behind).map_or(self.end(), |batch| batch.base);
            assert_eq!(read.next.0, next, "from {from} on");
        }
        refused
    }

    /// Returns a copy of the disk that a test can corrupt without affecting the original.
    fn copy(&self) -> MemoryDisk {
        self.disk.crash(|_| Fate::Kept)
    }
}

fn config() -> LogConfig {
    LogConfig { segment_bytes: 3000, index_interval_bytes: 300, ..small() }
}

/// The unit in which a disk writes.
const SECTOR_BYTES: usize = 512;

#[derive(Clone, Debug)]
enum DamageKind {
    Flip {
        at: usize,
        bit: u8,
    },
    Zero {
        at: usize,
        length: usize,
    },
    Cut {
        at: usize,
    },
    Append {
        bytes: Vec<u8>,
    },
    Empty,
    Remove,
    /// Swaps the file with the corresponding file of the next segment.
    Swap,
    /// Overwrites the file with a copy of the next segment's corresponding file.
    CopyOfNext,
    /// A misdirected write: whole sectors are copied to the wrong position. Arbitrary byte ranges are not used, because
    /// they could overwrite a batch's CRC and contents with those of another batch of the same size, which cannot be
    /// detected.
    Misdirected {
        from: usize,
        to: usize,
        sectors: usize,
    },
}

fn damage_kind() -> impl Strategy<Value = DamageKind> {
    let at = any::<usize>;
    prop_oneof![
        3 => (at(), 0..8u8).prop_map(|(at, bit)| DamageKind::Flip { at, bit }),
        2 => (at(), 1..600usize).prop_map(|(at, length)| DamageKind::Zero { at, length }),
        2 => at().prop_map(|at| DamageKind::Cut { at }),
        1 => prop::collection::vec(any::<u8>(), 1..200).prop_map(|bytes| DamageKind::Append { bytes }),
        1 => Just(DamageKind::Empty),
        1 => Just(DamageKind::Remove),
        2 => Just(DamageKind::Swap),
        1 => Just(DamageKind::CopyOfNext),
        2 => (at(), at(), 1..3usize)
            .prop_map(|(from, to, sectors)| DamageKind::Misdirected { from, to, sectors }),
    ]
}

/// Damages a segment's log file. Returns the position before which the file is unchanged.
fn damage(disk: &MemoryDisk, segment: i64, next: i64, way: &DamageKind) -> usize {
    let path = log_file(segment);
    let before = content(disk, &path);
    let mut bytes = before.clone();
    let size = bytes.len();
    match way {
        DamageKind::Flip { at, bit } => bytes[at % size] ^= 1 << bit,
        DamageKind::Zero { at, length } => {
            let at = at % size;
            bytes[at..(at + length).min(size)].fill(0);
        }
        DamageKind::Cut { at } => bytes.truncate(at % size),
        DamageKind::Append { bytes: more } => bytes.extend(more),
        DamageKind::Empty => bytes.clear(),
        DamageKind::Remove => {
            disk.run(&DiskTask::Unlink(path)).unwrap();
            return 0;
        }
        DamageKind::Swap => {
            let other = content(disk, &log_file(next));
            overwrite(disk, &log_file(next), &bytes);
            bytes = other;
        }
        DamageKind::CopyOfNext => bytes = content(disk, &log_file(next)),
        DamageKind::Misdirected { from, to, sectors } => {
            let sector = |at: &usize| at % size / SECTOR_BYTES * SECTOR_BYTES;
            let (from, to) = (sector(from), sector(to));
            let length = (sectors * SECTOR_BYTES).min(size - from.max(to));
            let block = bytes[from..from + length].to_vec();
            bytes[to..to + length].copy_from_slice(&block);
        }
    }
    overwrite(disk, &path, &bytes);
    before.iter().zip(&bytes).take_while(|(before, after)| before == after).count()
}

/// Appends a record in the last leader epoch of a `Fixture`, and returns its offset.
fn append_one(log: &mut Log) -> i64 {
    let (batches, options) = (vec![records(1, 1).valid()], AppendOptions::default());
    log.append_as_leader(batches, LeaderEpoch(2), T0, options).unwrap().first.0
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: if cfg!(debug_assertions) { 20 } else { 1500 },
        failure_persistence: None,
        ..Default::default()
    })]

    #[test]
    fn damage_in_closed_segments_is_never_served(
        which in any::<prop::sample::Index>(),
        way in damage_kind(),
        crashed in any::<bool>(),
        before_open in any::<bool>(),
        max_bytes in prop_oneof![Just(1usize), Just(700), Just(1 << 20)],
    ) {
        let fixture = new_fixture(config(), 120);
        let segments = fixture.segments();
        let index = which.index(segments.len() - 1);
        let (segment, next) = (segments[index], segments[index + 1]);
        let disk = fixture.copy();
        let kind = if crashed {
            OpenKind::AfterCrash(fixture.known)
        } else {
            OpenKind::AfterCleanStop(fixture.known)
        };
        let mut position = 0;
        if before_open {
            position = damage(&disk, segment, next, &way);
        }
        let mut log = open_on(&disk, config(), kind).unwrap();
        if !before_open {
            position = damage(&disk, segment, next, &way);
        }
        // A missing first segment looks like one that was deleted on purpose.
        let is_gone = matches!(way, DamageKind::Remove) && index == 0 && before_open;
        // Find the segment's first batch that the damage affects.
        let whole = |batch: &&Written| {
            batch.segment != segment || batch.position + batch.bytes.len() > position
        };
        let in_segment = fixture.batches.iter().filter(|batch| batch.segment == segment);
        let sound = in_segment.clone().find(whole).map_or(next, |batch| batch.base);
        let behind = fixture.batches.iter().find(|batch| batch.segment > next);
        let behind = behind.map_or(fixture.end(), |batch| batch.segment);
        let damaged = match way {
            _ if is_gone => 0..next,
            DamageKind::Swap => sound..behind,
            _ => sound..next,
        };
        let refused = fixture.check(&log, damaged.clone(), max_bytes);
        // Garbage appended to a closed segment leaves all records readable, so no read may fail in that case.
        let is_added = matches!(way, DamageKind::Append { .. });
        prop_assert_eq!(refused > 0, sound < next && !is_added || is_gone);
        let found = log.damage();
        if found.is_some() {
            prop_assert!(log.truncate_to(EndOffset(0), T0).is_err());
        }
        let end = fixture.end();
        if matches!(way, DamageKind::Swap) && behind == end {
            prop_assert!(append(&mut log, &records(1, 1)).is_err(), "nothing sound follows");
            return Ok(());
        }
        // The tail is intact, so the log accepts appends.
        prop_assert_eq!(append_one(&mut log), end);
        // After a restart, the log finds the same damage again.
        let known = log.close_clean().unwrap();
        prop_assert_eq!(known.recovery_point, EndOffset(end + 1));
        drop(log);
        for kind in [OpenKind::AfterCleanStop(known), OpenKind::AfterCrash(known)] {
            let mut log = open_on(&disk.crash(|_| Fate::Kept), config(), kind).unwrap();
            if let Some(found) = &found {
                let again = log.damage().expect("it is looked at again");
                prop_assert!(again.offset <= found.offset);
            }
            fixture.check(&log, damaged.clone(), max_bytes);
            prop_assert_eq!(append_one(&mut log), end + 1);
        }
    }
}

/// After a bit flips anywhere in any log file, the log serves every batch except the affected one.
#[test]
fn a_flipped_bit_anywhere_is_detected() {
    let fixture = new_fixture(config(), 120);
    let wanted = if cfg!(debug_assertions) { 400 } else { 20_000 };
    let bits: usize = fixture.batches.iter().map(|batch| batch.bytes.len() * 8).sum();
    let mut done = 0;
    while done < wanted {
        // Spread the flips over the whole log with a large stride. No bit repeats if the stride is coprime with `bits`.
        let bit = done * (bits / wanted * 2 + 7919) % bits;
        done += 1;
        let (mut left, mut index) = (bit / 8, 0);
        while left >= fixture.batches[index].bytes.len() {
            left -= fixture.batches[index].bytes.len();
            index += 1;
        }
        let hit = &fixture.batches[index];
        let disk = fixture.copy();
        let file = disk.open(&log_file(hit.segment), OpenMode::ReadWrite).unwrap();
        let at = (hit.position + left) as u64;
        let mut byte = [0];
        file.read_at(&mut byte, at).unwrap();
        file.write_at(&[&[byte[0] ^ 1 << (bit % 8)]], at).unwrap();
        let kind = match done % 2 {
            0 => OpenKind::AfterCleanStop(fixture.known),
            _ => OpenKind::AfterCrash(fixture.known),
        };
        let log = open_on(&disk, config(), kind).unwrap();
        let limit = ReadLimit { max_bytes: 1, at_least_one: true, upper: log.log_end() };
        let read = log.read(Offset(hit.last), limit);
        // Bytes 12..16 hold the leader epoch. Crash recovery takes the last segment's epochs from its batches, so it
        // cannot detect a corrupted, higher epoch unless a lower one follows.
        let is_last = hit.segment == *fixture.segments().last().unwrap();
        if is_last && (12..16).contains(&left) && done % 2 == 1 && read.is_ok() {
            assert_eq!(log.damage(), None);
            continue;
        }
        assert!(
            matches!(read, Err(ReadError::Damaged(_))),
            "byte {left} of {}: {read:?}",
            hit.base
        );
        // A read from the batch's base offset must fail too, even if startup located the damage at a later offset.
        let read = log.read(Offset(hit.base), limit);
        assert!(matches!(read, Err(ReadError::Damaged(_))), "byte {left}: {read:?}");
        let damage = log.damage().unwrap();
        assert_eq!(damage.file, log_file(hit.segment));
        assert_eq!(damage.offset.0, hit.base, "byte {left}");
        assert_eq!(damage.position, hit.position as u64);
        if done % 50 == 0 {
            let refused = fixture.check(&log, hit.base..hit.last + 1, 900);
            assert_eq!(refused as i64, hit.last + 1 - hit.base, "byte {left} of {}", hit.base);
        } else if index > 0 {
            let read = log.read(Offset(fixture.batches[index - 1].base), limit).unwrap();
            assert_eq!(bytes_of(&read), fixture.batches[index - 1].bytes);
            assert_eq!(read.next.0, hit.base);
        }
    }
}

/// A segment is verified in separate chunks of 1 MiB, so intact data must be served even if another chunk is damaged.
#[test]
fn chunks_are_checked_one_by_one() {
    let config = LogConfig { segment_bytes: 5 << 20, index_interval_bytes: 4096, ..small() };
    let (disk, mut log) = new_log(config.clone());
    // The largest batch is over 2 MiB, so it covers at least one whole chunk.
    let sizes = [300_000, 1_000_000, 5_000, 2_500_000, 700_000];
    let config = LogConfig { max_message_bytes: 4 << 20, ..config };
    log.set_config(std::sync::Arc::new(config.clone()));
    let mut batches = Vec::new();
    for n in 0..15 {
        let spec = records(1, sizes[n % sizes.len()]);
        append(&mut log, &spec).unwrap();
        batches.push(spec.placed(n as i64, 0));
    }
    let known = log.close_clean().unwrap();
    let limit = |log: &Log| ReadLimit { max_bytes: 1, at_least_one: true, upper: log.log_end() };
    let bases: Vec<i64> = disk
        .list(&partition_dir())
        .unwrap()
        .iter()
        .filter_map(|entry| entry.name.strip_suffix(".log"))
        .map(|name| name.parse().unwrap())
        .collect();
    for hit in 0..15 {
        let disk = disk.crash(|_| Fate::Kept);
        let log = open_on(&disk, config.clone(), OpenKind::AfterCleanStop(known)).unwrap();
        let segment = *bases.iter().rfind(|base| **base <= hit as i64).unwrap();
        let before: usize = batches[segment as usize..hit].iter().map(|batch| batch.len()).sum();
        let file = disk.open(&log_file(segment), OpenMode::ReadWrite).unwrap();
        file.write_at(&[b"?"], (before + batches[hit].len() / 2) as u64).unwrap();
        for from in (0..15usize).rev() {
            match log.read(Offset(from as i64), limit(&log)) {
                Ok(read) => {
                    assert_ne!(from, hit);
                    assert_eq!(bytes_of(&read), batches[from], "{from}, damaged at {hit}");
                }
                Err(error) => assert_eq!(from, hit, "{error}"),
            }
        }
        assert_eq!(log.damage().unwrap().offset, Offset(hit as i64));
    }
}

/// Tests that an index is rebuilt if an entry points into the middle of a batch, even if the record value there looks
/// like a valid batch.
#[test]
fn an_index_that_points_inside_a_batch_is_rebuilt() {
    let config = LogConfig { segment_bytes: 1 << 20, ..config() };
    let (disk, mut log) = new_log(config.clone());
    append(&mut log, &records(1, 30)).unwrap();
    // Embed a batch with a valid CRC and plausible offsets in the record values, so that bytes inside the outer batch
    // look like a real batch.
    let inner = records(1, 50).placed(1, 0);
    let mut builder = headwater_protocol::records::BatchBuilder::new(Default::default());
    for _ in 0..2 {
        let record = headwater_protocol::records::NewRecord {
            timestamp: T0,
            value: Some(&inner),
            ..Default::default()
        };
        builder.push(record).unwrap();
    }
    let nested = builder.finish().unwrap();
    let all = AppendOptions::default();
    log.append_as_leader(vec![nested], LeaderEpoch(0), T0, all).unwrap();
    for _ in 0..10 {
        append(&mut log, &records(1, 200)).unwrap();
    }
    let expected = read_all(&log, Offset(0));
    let at = expected.windows(inner.len()).position(|window| window == &inner[..]).unwrap();
    for closed in [true, false] {
        if closed {
            log.roll(T0).unwrap();
            append(&mut log, &records(1, 10)).unwrap();
        }
        let expected = read_all(&log, Offset(0));
        let known = log.close_clean().unwrap();
        let disk = disk.crash(|_| Fate::Kept);
        let path = partition_dir().join("00000000000000000000.index");
        let mut entry = 1u32.to_be_bytes().to_vec();
        entry.extend((at as u32).to_be_bytes());
        overwrite(&disk, &path, &entry);
        let reopened = open_on(&disk, config.clone(), OpenKind::AfterCleanStop(known)).unwrap();
        for from in [1, 2, 3, 7] {
            let limit = ReadLimit { max_bytes: 1, at_least_one: true, upper: reopened.log_end() };
            let read = reopened.read(Offset(from), limit).unwrap();
            assert_eq!(read.first.0, if from < 3 { 1 } else { from }, "closed: {closed}");
        }
        assert_eq!(read_all(&reopened, Offset(0)), expected);
        assert_eq!(reopened.damage(), None);
        if closed {
            assert_ne!(content(&disk, &path), entry, "it is made anew");
        }
    }
}

/// Covers an edge case: if every batch has an index entry, the index lookup lands exactly on the first batch that does
/// not fit into `max_bytes`.
#[test]
fn a_read_returns_all_batches_that_fit_even_with_a_dense_index() {
    let config = LogConfig { segment_bytes: 1 << 20, index_interval_bytes: 1, ..small() };
    let (disk, mut log) = new_log(config.clone());
    for _ in 0..40 {
        append(&mut log, &records(1, 1000)).unwrap();
    }
    log.roll(T0).unwrap();
    append(&mut log, &records(1, 10)).unwrap();
    let known = log.close_clean().unwrap();
    drop(log);
    let log = open_on(&disk, config, OpenKind::AfterCleanStop(known)).unwrap();
    let size = records(1, 1000).bytes().len();
    for fitting in 1..40 {
        for more in [0, 1, size - 1] {
            let max_bytes = fitting * size + more;
            let limit = ReadLimit { max_bytes, at_least_one: true, upper: log.log_end() };
            let read = log.read(Offset(0), limit).unwrap();
            assert_eq!((read.bytes, read.next), (fitting * size, Offset(fitting as i64)));
        }
        let upper = EndOffset(fitting as i64);
        let limit = ReadLimit { max_bytes: 1 << 20, at_least_one: true, upper };
        let read = log.read(Offset(0), limit).unwrap();
        assert_eq!((read.bytes, read.next), (fitting * size, Offset(fitting as i64)));
    }
}

#[test]
fn a_reader_of_single_batches_does_not_search_the_index() {
    let (disk, mut log) = new_log(LogConfig { segment_bytes: 1 << 20, ..small() });
    for _ in 0..20 {
        append(&mut log, &records(1, 15_000)).unwrap();
    }
    log.roll(T0).unwrap();
    let limit = ReadLimit { max_bytes: 16_384, at_least_one: true, upper: log.log_end() };
    log.read(Offset(0), limit).unwrap();
    let before = disk.operations();
    assert_eq!(log.read(Offset(1), limit).unwrap().next, Offset(2));
    assert_eq!(disk.operations() - before, 5, "three opens, its own header and the next one");
}

/// The active segment's corrupt index is rebuilt only in memory. The file stays corrupt, and must not be trusted once
/// the segment is closed.
#[test]
fn an_index_file_is_not_trusted_after_it_was_rebuilt_in_memory() {
    let config = LogConfig { segment_bytes: 4_000, index_interval_bytes: 100, ..small() };
    let (disk, mut log) = new_log(config.clone());
    for _ in 0..8 {
        append(&mut log, &records(1, 150)).unwrap();
    }
    let known = log.close_clean().unwrap();
    let path = partition_dir().join("00000000000000000000.index");
    let mut index = content(&disk, &path);
    // Corrupt the second index entry, so that it points into the middle of a batch.
    index[15] ^= 8;
    overwrite(&disk, &path, &index);
    let mut log = open_on(&disk, config, OpenKind::AfterCleanStop(known)).unwrap();
    let limit = ReadLimit { max_bytes: 1, at_least_one: true, upper: EndOffset(8) };
    assert_eq!(log.read(Offset(3), limit).unwrap().first, Offset(3));
    for _ in 0..20 {
        append(&mut log, &records(1, 150)).unwrap();
    }
    assert!(log.segments_count() > 1, "the first segment is closed");
    for offset in 0..8 {
        assert_eq!(log.read(Offset(offset), limit).unwrap().first, Offset(offset));
    }
    assert_eq!(log.damage(), None);
}
