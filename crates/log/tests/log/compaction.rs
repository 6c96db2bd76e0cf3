//! Tests which records compaction keeps and removes, and how it handles concurrent changes to the log.

use crate::common::*;
use headwater_log::*;
use headwater_protocol::records::*;
use headwater_types::*;
use std::sync::Arc;

pub const NOW: i64 = T0 + 1_000_000;
pub const RETENTION_MS: u64 = 5000;

pub fn compacted() -> LogConfig {
    LogConfig {
        cleanup_compact: true,
        cleanup_delete: false,
        delete_retention_ms: RETENTION_MS,
        file_delete_delay_ms: 0,
        segment_bytes: 4000,
        ..small()
    }
}

/// A record's key and value. A `None` value is a tombstone.
pub type Pair<'a> = (&'a str, Option<&'a str>);

/// Builds a batch of these records, as a producer would send it.
pub fn batch(records: &[Pair<'_>], options: BatchOptions) -> ValidBatch {
    let mut builder = BatchBuilder::new(options);
    for (n, (key, value)) in records.iter().enumerate() {
        let record = NewRecord {
            timestamp: T0 + n as i64,
            key: Some(key.as_bytes()),
            value: value.map(str::as_bytes),
            headers: &[RecordHeader { key: b"h", value: Some(b"1") }],
        };
        builder.push(record).unwrap();
    }
    builder.finish().unwrap()
}

pub fn stamped(id: i64, epoch: i16, base_sequence: i32) -> BatchOptions {
    let (id, epoch) = (ProducerId(id), ProducerEpoch(epoch));
    let producer = Some(ProducerStamp { id, epoch, base_sequence });
    BatchOptions { producer, ..BatchOptions::default() }
}

pub fn put(log: &mut Log, records: &[Pair<'_>], options: BatchOptions) -> Appended {
    let sent = vec![batch(records, options)];
    log.append_as_leader(sent, LeaderEpoch(0), NOW, AppendOptions::default()).unwrap()
}

pub fn map() -> KeyMap {
    KeyMap::new(1 << 16, 0.9, [1, 2])
}

/// Compacts the cleanable part of the log in small steps.
pub fn clean(log: &mut Log, map: &mut KeyMap, now_ms: i64) -> Result<CleaningStats, CleanError> {
    let Some(mut cleaning) = log.begin_cleaning(log.log_end(), now_ms).unwrap() else {
        return Ok(CleaningStats::default());
    };
    finish(log, &mut cleaning, map, now_ms)
}

fn finish(
    log: &mut Log,
    cleaning: &mut Cleaning,
    map: &mut KeyMap,
    now_ms: i64,
) -> Result<CleaningStats, CleanError> {
    cleaning.read_at_once(0);
    loop {
        if let CleaningStep::Ready { .. } = cleaning.step(map, 1, now_ms)? {
            match log.take_cleaned(cleaning, now_ms).unwrap() {
                Taken::More => {}
                Taken::Finished => return Ok(cleaning.stats()),
                Taken::Outdated => panic!("nobody else changed the log"),
            }
        }
    }
}

/// Rolls the active segment and syncs the log, so that all records are eligible for compaction.
pub fn close(log: &mut Log, disk: &dyn Disk) {
    log.roll(NOW).unwrap();
    sync(log, disk);
}

pub fn batches(log: &Log) -> Vec<ValidBatch> {
    let bytes = read_all(log, log.log_start());
    let batches = ReceivedBatches::parse(bytes.into(), BatchLimits::NONE).unwrap();
    batches.into_iter().map(|batch| batch.validate().unwrap()).collect()
}

/// Returns the offset, key and value of every record in the log, except control records.
pub fn contents(log: &Log) -> Vec<(i64, String, Option<String>)> {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let mut found = Vec::new();
    for batch in batches(log).iter().filter(|batch| !batch.header().attributes.is_control()) {
        for record in batch.records(1 << 20).unwrap().views() {
            let record = record.unwrap();
            assert_eq!(record.headers().count(), 1);
            let key = text(record.key.unwrap());
            found.push((record.offset.0, key, record.value.map(text)));
        }
    }
    found
}

pub fn found(log: &Log) -> Vec<(i64, String)> {
    contents(log).into_iter().map(|(offset, key, _)| (offset, key)).collect()
}

pub fn expect(records: &[(i64, &str)]) -> Vec<(i64, String)> {
    records.iter().map(|(offset, key)| (*offset, key.to_string())).collect()
}

/// Asserts that every offset belongs to some batch, so that consumers, followers and recovery see no gap.
pub fn assert_gapless(log: &Log) {
    let mut next = None;
    for batch in batches(log) {
        let header = batch.header();
        assert!(next.is_none_or(|next| next == header.base_offset.0), "a gap before {header:?}");
        next = Some(header.last_offset().0 + 1);
    }
    assert_eq!(next.unwrap_or(log.log_start().0), log.log_end().0);
}

#[test]
fn the_newest_record_of_each_key_keeps_its_offset() {
    for codec in Codec::ALL {
        let (disk, mut log) = new_log(compacted());
        let options = BatchOptions { compression: codec.into(), ..BatchOptions::default() };
        put(&mut log, &[("a", Some("1")), ("b", Some("1")), ("c", Some("1"))], options);
        put(&mut log, &[("a", Some("2")), ("a", Some("3"))], options);
        put(&mut log, &[("d", Some("1"))], options);
        close(&mut log, &disk);
        put(&mut log, &[("d", Some("2"))], options);
        let before = batches(&log);

        let stats = clean(&mut log, &mut map(), NOW).unwrap();
        assert_eq!(found(&log), expect(&[(1, "b"), (2, "c"), (4, "a"), (5, "d"), (6, "d")]));
        assert_eq!((stats.keys, stats.records_read, stats.records_written), (4, 6, 4));
        let after = batches(&log);
        assert_eq!(after[2], before[2], "what loses nothing is not touched");
        assert_eq!(after[0].codec(), codec);
        assert_eq!(after[0].header().last_offset(), Offset(2));
        assert_gapless(&log);

        let kind = OpenKind::AfterCleanStop(log.close_clean().unwrap());
        let again = open_on(&disk, compacted(), kind).unwrap();
        assert_eq!(batches(&again), after);
        assert_eq!(again.cleaned_to(), Offset(6));
    }
}

#[test]
fn a_tombstone_removes_the_value_and_stays_until_its_delete_horizon() {
    let (disk, mut log) = new_log(compacted());
    put(&mut log, &[("a", Some("1")), ("b", Some("1"))], BatchOptions::default());
    put(&mut log, &[("a", None)], BatchOptions::default());
    close(&mut log, &disk);
    clean(&mut log, &mut map(), NOW).unwrap();
    assert_eq!(found(&log), expect(&[(1, "b"), (2, "a")]));
    let horizon = NOW + RETENTION_MS as i64;
    assert_eq!(batches(&log)[1].header().delete_horizon_ms(), Some(horizon));
    assert_eq!(batches(&log)[1].header().max_timestamp, T0);

    // Append a record before each further compaction, because compaction only runs if there are new records.
    let again = |log: &mut Log, now_ms| {
        put(log, &[("c", Some("1"))], BatchOptions::default());
        close(log, &disk);
        clean(log, &mut map(), now_ms).unwrap();
        found(log).iter().any(|(_, key)| key == "a")
    };
    assert!(again(&mut log, horizon - 1));
    assert!(!again(&mut log, horizon));
    assert_gapless(&log);
}

#[test]
fn a_producer_continues_after_its_records_are_compacted_away() {
    let (disk, mut log) = new_log(compacted());
    put(&mut log, &[("a", Some("1")), ("a", Some("2"))], stamped(7, 1, 0));
    put(&mut log, &[("a", Some("3")), ("b", Some("1"))], stamped(7, 1, 2));
    put(&mut log, &[("a", Some("4")), ("b", Some("2"))], BatchOptions::default());
    close(&mut log, &disk);
    clean(&mut log, &mut map(), NOW).unwrap();
    assert_eq!(found(&log), expect(&[(4, "a"), (5, "b")]));
    assert_gapless(&log);
    // Delete the snapshots, so that producer state must be rebuilt from the batches.
    for file in disk.list(&partition_dir()).unwrap() {
        if file.name.ends_with(".snapshot") {
            disk.run(&DiskTask::Unlink(partition_dir().join(file.name))).unwrap();
        }
    }
    let mut log = open_on(&disk, compacted(), OpenKind::UNKNOWN).unwrap();
    assert!(put(&mut log, &[("a", Some("3")), ("b", Some("1"))], stamped(7, 1, 2)).duplicate);
    assert!(!put(&mut log, &[("c", Some("1"))], stamped(7, 1, 4)).duplicate);
}

#[test]
fn a_producer_may_retry_five_compacted_batches_after_a_restart() {
    let send = |log: &mut Log, sequence| put(log, &[("a", Some("1"))], stamped(7, 0, sequence));
    for restarts_before in [false, true] {
        let (disk, mut log) = new_log(compacted());
        let restart = |mut log: Log| {
            let closed = log.close_clean().unwrap();
            open_on(&disk, compacted(), OpenKind::AfterCleanStop(closed)).unwrap()
        };
        for sequence in 0..9 {
            send(&mut log, sequence);
        }
        close(&mut log, &disk);
        if restarts_before {
            log = restart(log);
        }
        clean(&mut log, &mut map(), NOW).unwrap();
        assert_eq!(found(&log), expect(&[(8, "a")]));
        assert_eq!(batches(&log).len(), 6, "one stands for the first four");
        let mut log = restart(log);
        for sequence in 4..9 {
            let repeated = send(&mut log, sequence);
            assert_eq!((repeated.duplicate, repeated.first), (true, Offset(sequence.into())));
        }
    }
}

#[test]
fn aborted_records_are_removed_at_once_and_markers_after_their_delete_horizon() {
    let (disk, mut log) = new_log(compacted());
    let sent = |id, sequence| BatchOptions { transactional: true, ..stamped(id, 0, sequence) };
    put(&mut log, &[("a", Some("old"))], BatchOptions::default());
    put(&mut log, &[("a", Some("aborted"))], sent(7, 0));
    put(&mut log, &[("b", Some("committed"))], sent(8, 0));
    append(&mut log, &marker(7, 0, 0, 3)).unwrap();
    append(&mut log, &marker(8, 0, 1, 3)).unwrap();
    // Append another data batch for each producer, because compaction keeps a transaction marker if the producer's
    // state depends on it.
    put(&mut log, &[("c", Some("1"))], stamped(7, 0, 1));
    put(&mut log, &[("b", Some("2"))], stamped(8, 0, 1));
    close(&mut log, &disk);
    clean(&mut log, &mut map(), NOW).unwrap();
    assert_eq!(found(&log), expect(&[(0, "a"), (5, "c"), (6, "b")]));
    let aborted = log.aborted_transactions(Offset(0)..Offset(7)).unwrap();
    assert_eq!(aborted, [], "there is nothing left to hide");
    let markers = |log: &Log| {
        let batches = batches(log);
        let markers = batches.iter().filter(|batch| batch.header().attributes.is_control());
        markers.map(|marker| marker.header().delete_horizon_ms()).collect::<Vec<_>>()
    };
    assert_eq!(markers(&log), [None, None], "their batches were there until now");

    // With `keep_markers`, compaction keeps expired transaction markers, because a lagging follower may still need
    // them. Otherwise it removes them, and reports the offset of the last one removed.
    let late = NOW + RETENTION_MS as i64;
    for (now_ms, keeps, expected) in [(NOW, false, 2), (late, true, 2), (late, false, 0)] {
        put(&mut log, &[("d", Some("1"))], BatchOptions::default());
        close(&mut log, &disk);
        let mut cleaning = log.begin_cleaning(log.log_end(), now_ms).unwrap().unwrap();
        if keeps {
            cleaning.keep_markers();
        }
        finish(&mut log, &mut cleaning, &mut map(), now_ms).unwrap();
        assert_eq!(cleaning.last_removed_marker(), (expected == 0).then_some(Offset(4)));
        let horizon = Some(NOW + RETENTION_MS as i64);
        assert_eq!(markers(&log), vec![horizon; expected]);
    }
}

#[test]
fn open_transactions_and_recent_or_unsynced_records_are_not_compacted() {
    let lag_ms = 10_000;
    let config = LogConfig { min_compaction_lag_ms: lag_ms, ..compacted() };
    let (disk, mut log) = new_log(config.clone());
    for _ in 0..3 {
        put(&mut log, &[("a", Some("1"))], BatchOptions::default());
        log.roll(NOW).unwrap();
    }
    let bounds = |log: &Log, high_watermark, now_ms| {
        log.cleanable(EndOffset(high_watermark), now_ms).unwrap().first_uncleanable.0
    };
    let due_ms = NOW + lag_ms as i64;
    assert_eq!(bounds(&log, 3, due_ms), 0, "nothing is durable");
    sync(&mut log, &disk);
    assert_eq!(bounds(&log, 3, due_ms), 3);
    assert_eq!(bounds(&log, 2, due_ms), 2);
    assert_eq!(bounds(&log, 3, due_ms - 1), 0);
    put(&mut log, &[("a", Some("1"))], BatchOptions { transactional: true, ..stamped(7, 0, 0) });
    close(&mut log, &disk);
    assert_eq!(bounds(&log, 4, due_ms), 3, "a transaction is open");

    let all = log.cleanable(log.log_end(), due_ms).unwrap();
    assert_eq!((all.clean_bytes, all.compaction_delay_ms), (0, 0));
    assert!(all.cleanable_bytes > all.uncleanable_bytes && all.dirty_ratio() == 1.0);
    log.set_config(Arc::new(LogConfig { max_compaction_lag_ms: lag_ms - 5, ..config }));
    assert_eq!(log.cleanable(log.log_end(), due_ms).unwrap().compaction_delay_ms, 5);
    clean(&mut log, &mut map(), due_ms).unwrap();
    assert_eq!(log.cleanable(log.log_end(), due_ms).unwrap().dirty_ratio(), 0.0);
}

#[test]
fn a_log_with_nothing_cleanable_is_not_dirty() {
    let (disk, mut log) = new_log(compacted());
    for _ in 0..3 {
        put(&mut log, &[("a", Some("1"))], BatchOptions::default());
    }
    sync(&mut log, &disk);
    // Move the log start offset into the middle of the active segment.
    log.delete_records(Offset(1), log.log_end()).unwrap();
    assert!(log.begin_cleaning(log.log_end(), NOW).unwrap().is_none());
    let cleanable = log.cleanable(log.log_end(), NOW).unwrap();
    assert_eq!((cleanable.cleanable_bytes, cleanable.dirty_ratio()), (0, 0.0));
    assert_eq!(cleanable.uncleanable_bytes, log.size_bytes());
}

#[test]
fn keys_that_do_not_fit_the_map_are_left_for_the_next_compaction() {
    let (disk, mut log) = new_log(compacted());
    for round in ["1", "2"] {
        for n in 0..60 {
            put(&mut log, &[(&format!("key {n}"), Some(round))], BatchOptions::default());
        }
    }
    close(&mut log, &disk);
    let mut map = KeyMap::new(16 * 32, 0.9, [1, 2]);
    let mut rounds = 0;
    while log.cleanable(log.log_end(), NOW).unwrap().cleanable_bytes > 0 {
        let before = log.cleaned_to();
        let stats = clean(&mut log, &mut map, NOW).unwrap();
        assert!(log.cleaned_to() > before && stats.keys <= 32);
        rounds += 1;
    }
    assert!(rounds > 3);
    let left: Vec<i64> = found(&log).into_iter().map(|(offset, _)| offset).collect();
    assert_eq!(left, (60..120).collect::<Vec<i64>>());
}

#[test]
fn batches_may_be_larger_than_the_read_buffer() {
    let config = LogConfig { segment_bytes: 64 << 20, ..compacted() };
    let config = LogConfig { max_message_bytes: 16 << 20, ..config };
    let (disk, mut log) = new_log(config);
    let value = |bytes| "v".repeat(bytes);
    for bytes in [4000, 5_000_000, 20_000, 100] {
        let value = value(bytes);
        put(&mut log, &[("a", Some(&value)), ("b", Some(&value))], BatchOptions::default());
    }
    put(&mut log, &[("a", Some(&value(1_000_000)))], BatchOptions::default());
    close(&mut log, &disk);

    let stats = clean(&mut log, &mut map(), NOW).unwrap();
    assert_eq!((stats.records_read, stats.records_written), (9, 2));
    let left = contents(&log).into_iter().map(|(offset, _, value)| (offset, value.unwrap().len()));
    assert_eq!(left.collect::<Vec<_>>(), [(7, 100), (8, 1_000_000)]);
    assert_gapless(&log);
}

#[test]
fn small_segments_are_merged_and_large_ones_are_not() {
    let (disk, mut log) = new_log(compacted());
    for n in 0..12 {
        let value = "v".repeat(700);
        put(&mut log, &[(&format!("key {n}"), Some(&value))], BatchOptions::default());
        log.roll(NOW).unwrap();
    }
    sync(&mut log, &disk);
    assert_eq!(log.segments_count(), 13);
    clean(&mut log, &mut map(), NOW).unwrap();
    assert_eq!(log.segments_count(), 4, "five of them fit into 4000 bytes");
    assert_eq!(found(&log).len(), 12);

    // Segments that compaction does not change are not replaced.
    log.tidy_up(NOW, log.log_end()).unwrap();
    while disk.run_submitted().is_some() {}
    put(&mut log, &[("new", Some("1"))], BatchOptions::default());
    close(&mut log, &disk);
    clean(&mut log, &mut map(), NOW).unwrap();
    let files = disk.list(&partition_dir()).unwrap();
    let replaced = files.iter().filter(|file| file.name.ends_with(".log.deleted"));
    let replaced: Vec<&str> = replaced.map(|file| &file.name[..20]).collect();
    assert_eq!(replaced, ["00000000000000000010", "00000000000000000012"]);
}

#[test]
fn large_segments_that_shrink_are_merged() {
    let (disk, mut log) = new_log(compacted());
    for _ in 0..6 {
        let value = "v".repeat(3500);
        put(&mut log, &[("a", Some(&value))], BatchOptions::default());
        log.roll(NOW).unwrap();
    }
    sync(&mut log, &disk);
    clean(&mut log, &mut map(), NOW).unwrap();
    assert_eq!(log.segments_count(), 2, "with the one that is written");
    assert_eq!(found(&log), expect(&[(5, "a")]));
    assert_gapless(&log);
}

#[test]
fn damage_stops_the_compaction_and_nothing_else() {
    let (disk, mut log) = new_log(compacted());
    put(&mut log, &[("a", Some("1"))], BatchOptions::default());
    put(&mut log, &[("a", Some("2"))], BatchOptions::default());
    close(&mut log, &disk);
    let path = partition_dir().join("00000000000000000000.log");
    let file = disk.open(&path, OpenMode::ReadWrite).unwrap();
    let second = log.size_bytes() / 2;
    let mut byte = [0];
    file.read_at(&mut byte, second + 70).unwrap();
    file.write_at(&[&[byte[0] ^ 4]], second + 70).unwrap();
    let error = clean(&mut log, &mut map(), NOW).unwrap_err();
    let CleanError::Unreadable { file: named, position, offset, .. } = &error else {
        panic!("{error}");
    };
    assert_eq!((named, *position, *offset), (&path, second, Offset(1)));

    file.write_at(&[&byte], second + 70).unwrap();
    assert_eq!(found(&log), expect(&[(0, "a"), (1, "a")]));
    put(&mut log, &[("a", Some("3"))], BatchOptions::default());
    let left: Vec<String> =
        disk.list(&partition_dir()).unwrap().into_iter().map(|one| one.name).collect();
    assert!(!left.iter().any(|name| name.contains("cleaned")), "{left:?}");
}

#[test]
fn a_compaction_does_not_spread_a_damaged_epoch() {
    const EPOCH: u64 = 12;
    let (disk, mut log) = new_log(compacted());
    for key in ["a", "b", "b"] {
        put(&mut log, &[(key, Some("1"))], BatchOptions::default());
        close(&mut log, &disk);
    }
    assert!(disk.flip_bit(&partition_dir().join("00000000000000000000.log"), EPOCH * 8));
    let error = clean(&mut log, &mut map(), NOW).unwrap_err();
    let CleanError::Unreadable { offset, .. } = error else { panic!("{error}") };
    log.check_around(offset).unwrap();
    assert_eq!(log.damage().map(|damage| damage.offset), Some(Offset(0)));
}

#[test]
fn a_change_to_the_log_invalidates_a_running_compaction() {
    type Change = fn(&mut Log);
    let changes: [(&str, Change); 4] = [
        ("truncated", |log| log.truncate_to(EndOffset(2), NOW).unwrap()),
        ("emptied", |log| log.truncate_fully_and_start_at(Offset(9), NOW).unwrap()),
        ("deleted from", |log| {
            log.delete_records(Offset(2), log.log_end()).unwrap();
            assert_eq!(log.apply_retention(NOW, log.log_end()).unwrap().segments_removed, 1);
        }),
        ("not compacted any more", |log| log.set_config(Arc::new(small()))),
    ];
    for (name, change) in changes {
        for steps in 0..12 {
            let (disk, mut log) = new_log(compacted());
            for _ in 0..3 {
                put(&mut log, &[("a", Some("1")), ("b", Some("1"))], BatchOptions::default());
                log.roll(NOW).unwrap();
            }
            sync(&mut log, &disk);
            let mut map = map();
            let mut cleaning = log.begin_cleaning(log.log_end(), NOW).unwrap().unwrap();
            let mut is_ready = false;
            for _ in 0..steps {
                let step = cleaning.step(&mut map, 1, NOW).unwrap();
                is_ready |= matches!(step, CleaningStep::Ready { .. });
            }
            change(&mut log);
            let before = batches(&log);
            while !is_ready {
                let step = cleaning.step(&mut map, 1, NOW).unwrap();
                is_ready = matches!(step, CleaningStep::Ready { .. });
            }
            let taken = log.take_cleaned(&mut cleaning, NOW).unwrap();
            assert_eq!(taken, Taken::Outdated, "{name} after {steps} steps");
            drop(cleaning);
            assert_eq!(batches(&log), before, "{name} after {steps} steps");
            let log = open_on(&disk, compacted(), OpenKind::UNKNOWN).unwrap();
            assert_eq!(batches(&log), before, "{name} after {steps} steps");
        }
    }
}

#[test]
fn a_map_and_a_log_serve_one_compaction_at_a_time() {
    let begin = || {
        let (disk, mut log) = new_log(compacted());
        put(&mut log, &[("a", Some("1")), ("a", Some("2"))], BatchOptions::default());
        close(&mut log, &disk);
        let first = log.begin_cleaning(log.log_end(), NOW).unwrap();
        assert!(log.begin_cleaning(log.log_end(), NOW).unwrap().is_none(), "one at a time");
        first.unwrap()
    };
    let (mut first, mut second, mut map) = (begin(), begin(), map());
    first.step(&mut map, 1, NOW).unwrap();
    second.step(&mut map, 1, NOW).unwrap();
    assert!(matches!(first.step(&mut map, 1, NOW), Err(CleanError::OtherMap)));
}

#[test]
fn a_read_of_a_replaced_segment_still_completes() {
    let (disk, mut log) = new_log(compacted());
    for value in ["1", "2", "3"] {
        put(&mut log, &[("a", Some(value))], BatchOptions::default());
    }
    close(&mut log, &disk);
    log.release_caches();
    let limit = ReadLimit { max_bytes: 1 << 20, at_least_one: true, upper: log.log_end() };
    let read = log.read(Offset(0), limit).unwrap();
    let before = bytes_of(&read);
    assert!(matches!(read.slices[..], [ReadSlice::File(_)]));
    clean(&mut log, &mut map(), NOW).unwrap();
    log.tidy_up(NOW, log.log_end()).unwrap();
    while disk.run_submitted().is_some() {}
    assert_eq!(bytes_of(&read), before);
    assert_eq!(found(&log), expect(&[(2, "a")]));
}

#[test]
fn a_consumer_read_skips_empty_batches_to_return_a_record() {
    let (disk, mut log) = new_log(compacted());
    // Write the same key in 12 leader epochs. Compaction will remove all of these records, leaving only empty batches
    // that preserve the epochs.
    for epoch in 0..12 {
        let sent = vec![batch(&[("a", Some("old"))], BatchOptions::default())];
        log.append_as_leader(sent, LeaderEpoch(epoch), NOW, AppendOptions::default()).unwrap();
    }
    close(&mut log, &disk);
    let large = "x".repeat(3500);
    put(&mut log, &[("a", Some(&large))], BatchOptions::default());
    close(&mut log, &disk);
    clean(&mut log, &mut map(), NOW).unwrap();
    assert_eq!(found(&log), expect(&[(12, "a")]));
    let limit = ReadLimit { max_bytes: 1 << 20, at_least_one: true, upper: log.log_end() };
    assert_eq!(log.read(Offset(0), limit).unwrap().next, Offset(12), "nothing but empty batches");
    for from in 0..=12 {
        let read = log.read_records(Offset(from), limit).unwrap();
        assert_eq!((read.first, read.next), (Offset(12), Offset(13)), "from {from}");
    }
    // Limit the read as if the record at offset 12 were not committed yet. The read must stop before it.
    let limit = ReadLimit { upper: EndOffset(12), ..limit };
    assert_eq!(log.read_records(Offset(0), limit).unwrap().next, Offset(12));
}

#[test]
fn a_consumer_read_continues_past_the_compacted_tail_of_a_batch() {
    let (disk, mut log) = new_log(compacted());
    let (small, large) = ("x".repeat(300), "x".repeat(3800));
    put(&mut log, &[("first", Some(&small)), ("a", Some("old"))], BatchOptions::default());
    close(&mut log, &disk);
    put(&mut log, &[("a", Some(&large))], BatchOptions::default());
    close(&mut log, &disk);
    clean(&mut log, &mut map(), NOW).unwrap();
    assert_eq!(found(&log), expect(&[(0, "first"), (2, "a")]));
    // Compaction removed the record at offset 1, but the first batch's offset range still includes it. So
    // `read_records` must continue into the next batch.
    for max_bytes in [1, 1 << 20] {
        let limit = ReadLimit { max_bytes, at_least_one: true, upper: log.log_end() };
        assert_eq!(log.read(Offset(1), limit).unwrap().next, Offset(2));
        let read = log.read_records(Offset(1), limit).unwrap();
        assert_eq!((read.first, read.next), (Offset(0), Offset(3)));
    }
}

#[test]
fn gaps_from_kafkas_compaction_are_not_damage_after_a_policy_change() {
    let (disk, mut log) = new_log(compacted());
    let placed = |base| BatchOptions {
        base_offset: Offset(base),
        leader_epoch: LeaderEpoch(0),
        ..BatchOptions::default()
    };
    for base in [0, 5, 9] {
        log.append_fetched(vec![batch(&[("a", Some("1"))], placed(base))], LeaderEpoch(9), NOW)
            .unwrap();
    }
    close(&mut log, &disk);
    let closed = log.close_clean().unwrap();
    let compacted_by_kafka = Checkpointed { cleaned_to: Offset(10), ..closed };
    for kind in
        [OpenKind::AfterCleanStop(compacted_by_kafka), OpenKind::AfterCrash(compacted_by_kafka)]
    {
        let log = open_on(&disk, small(), kind).unwrap();
        assert_eq!(found(&log), expect(&[(0, "a"), (5, "a"), (9, "a")]));
    }
    // Unlike Kafka's compaction, Headwater's fills offset gaps with empty batches.
    let mut log = open_on(&disk, compacted(), OpenKind::AfterCleanStop(closed)).unwrap();
    clean(&mut log, &mut map(), NOW).unwrap();
    assert_gapless(&log);
    assert_eq!(found(&log), expect(&[(9, "a")]));
}

#[test]
fn timestamps_stay_correct_when_the_newest_record_is_compacted_away() {
    let (disk, mut log) = new_log(compacted());
    let at = |times: &[i64], first_key| Spec {
        records: times.iter().map(|time| (T0 + time, 10)).collect(),
        first_key: Some(first_key),
        ..Spec::default()
    };
    append(&mut log, &at(&[300, 500], b'a')).unwrap();
    append(&mut log, &at(&[100], b'b')).unwrap();
    let check = |log: &Log, youngest: (i64, i64), state: &str| {
        let found = log.max_timestamp().unwrap().unwrap();
        assert_eq!((found.offset.0, found.timestamp - T0), youngest, "{state}");
        let find = |time| {
            let found = log.offset_for_timestamp(T0 + time, log.log_end()).unwrap();
            found.map(|found| found.offset.0)
        };
        assert_eq!((find(300), find(youngest.1 + 1)), (Some(0), None), "{state}");
    };
    close(&mut log, &disk);
    check(&log, (1, 500), "written");
    clean(&mut log, &mut map(), NOW).unwrap();
    check(&log, (0, 300), "compacted");
    let known = log.close_clean().unwrap();
    for kind in [OpenKind::AfterCleanStop(known), OpenKind::AfterCrash(known), OpenKind::UNKNOWN] {
        let log = open_on(&disk.crash(|_| Fate::Kept), compacted(), kind).unwrap();
        check(&log, (0, 300), &format!("{kind:?}"));
    }
}

/// Encodes a message in the legacy format (magic 0 or 1) that clients used before Kafka 0.11.
fn old_message(offset: i64, magic: u8, key: &str, value: Option<&str>) -> Vec<u8> {
    let mut covered = vec![magic, 0];
    if magic == 1 {
        covered.extend((T0 + offset).to_be_bytes());
    }
    for field in [Some(key), value] {
        covered.extend(field.map_or(-1, |field| field.len() as i32).to_be_bytes());
        covered.extend(field.unwrap_or_default().bytes());
    }
    let mut message = offset.to_be_bytes().to_vec();
    message.extend((covered.len() as i32 + 4).to_be_bytes());
    message.extend(crc32fast::hash(&covered).to_be_bytes());
    message.extend(covered);
    message
}

#[test]
fn messages_from_before_kafka_0_11_are_compacted_too() {
    let (disk, mut log) = new_log(compacted());
    put(&mut log, &[("a", Some("1"))], BatchOptions::default());
    sync(&mut log, &disk);
    log.close_clean().unwrap();
    let bytes = [
        old_message(0, 0, "a", Some("1")),
        old_message(1, 0, "b", Some("1")),
        old_message(2, 1, "c", Some("1")),
        old_message(5, 1, "a", Some("2")),
        old_message(6, 1, "d", Some("1")),
    ]
    .concat();
    let file =
        disk.open(&partition_dir().join("00000000000000000000.log"), OpenMode::Truncate).unwrap();
    file.write_at(&[&bytes], 0).unwrap();
    file.sync().unwrap();
    let known = Checkpointed {
        recovery_point: EndOffset(7),
        known_end: EndOffset(7),
        log_start: Offset(0),
        cleaned_to: Offset(7),
    };
    let mut log = open_on(&disk, compacted(), OpenKind::AfterCrash(known)).unwrap();
    assert_eq!((log.log_end(), log.damage()), (EndOffset(7), None));
    log.roll(NOW).unwrap();
    put(&mut log, &[("d", Some("2"))], BatchOptions::default());
    close(&mut log, &disk);
    clean(&mut log, &mut map(), NOW).unwrap();
    let mut found = Vec::new();
    for batch in batches(&log) {
        for record in batch.records(1 << 20).unwrap() {
            let record = record.unwrap();
            found.push((record.offset.0, record.key.unwrap(), record.timestamp));
        }
    }
    let expected = [(0, "a", -1), (1, "b", -1), (2, "c", T0 + 2), (5, "a", T0 + 5), (7, "d", T0)];
    // An already compacted record is removed only if its key has been written again.
    assert_eq!(found, expected.map(|(offset, key, time)| (offset, key.into(), time)));
    assert_gapless(&log);
    let kind = OpenKind::AfterCleanStop(log.close_clean().unwrap());
    assert_eq!(batches(&open_on(&disk, compacted(), kind).unwrap()), batches(&log));
}

#[test]
fn a_check_accepts_an_index_that_names_compacted_records() {
    let (disk, mut log) = new_log(compacted());
    put(
        &mut log,
        &[("a", Some("aborted"))],
        BatchOptions { transactional: true, ..stamped(7, 0, 0) },
    );
    close(&mut log, &disk);
    append(&mut log, &marker(7, 1, 0, 3)).unwrap();
    sync(&mut log, &disk);
    clean(&mut log, &mut map(), NOW).unwrap();
    close(&mut log, &disk);
    assert_eq!(found(&log), []);
    let (checkpointed_state, options) = Default::default();
    let report =
        check::check_partition(&disk, &partition_dir(), &checkpointed_state, options, &mut |_| {})
            .unwrap();
    assert_eq!(report.findings, []);
}

#[test]
fn a_log_knows_copied_gaps_also_after_its_own_compaction() {
    // Each record has the timestamp `T0`.
    for (first_ms, last_ms, is_copy) in
        [(T0 - 1, NOW, false), (NOW, NOW, true), (T0 - 1, T0 - 1, true)]
    {
        let (disk, mut log) = new_log(compacted());
        let copy = |log: &mut Log, base, key, written_ms| {
            let (base_offset, leader_epoch) = (Offset(base), LeaderEpoch(0));
            let options = BatchOptions { base_offset, leader_epoch, ..BatchOptions::default() };
            let batches = vec![batch(&[(key, Some("1"))], options)];
            log.append_fetched(batches, leader_epoch, written_ms).unwrap();
        };
        copy(&mut log, 0, "a", first_ms);
        assert!(!log.has_compacted_copy(Offset(4)).unwrap());
        copy(&mut log, 2, "b", first_ms);
        assert!(log.has_compacted_copy(Offset(3)).unwrap());
        close(&mut log, &disk);
        clean(&mut log, &mut map(), NOW).unwrap();
        assert!(log.has_compacted_copy(Offset(4)).unwrap(), "it has not reached the offset");
        copy(&mut log, 3, "c", last_ms);
        assert_eq!(log.has_compacted_copy(Offset(4)).unwrap(), is_copy);
    }
}
