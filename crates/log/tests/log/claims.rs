//! Tests that the log does not trust a batch header that contradicts its records, whether the batch is new or was
//! stored by an earlier version.

use crate::common::*;
use headwater_log::*;
use headwater_protocol::records::{Codec, ValidBatch, compress};
use headwater_types::*;
use std::sync::Arc;

const HOUR_MS: i64 = 3_600_000;

/// A batch with the header of `spec`, and `payload` instead of its records.
fn with_payload(spec: &Spec, codec: Codec, payload: &[u8]) -> ValidBatch {
    let mut bytes = [&spec.bytes()[..61], payload].concat();
    let length = i32::try_from(bytes.len() - 12).unwrap();
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    bytes[22] |= codec.bits();
    let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &bytes[21..]) as u32;
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    valid(bytes.into())
}

fn payload_of(spec: &Spec) -> Vec<u8> {
    spec.bytes()[61..].to_vec()
}

fn append_batch(log: &mut Log, batch: ValidBatch) -> Result<Appended, AppendError> {
    log.append_as_leader(vec![batch], LeaderEpoch(0), T0, AppendOptions::default())
}

/// A batch of three records whose header has no max timestamp. The second record is the newest.
fn without_largest(at: i64) -> Spec {
    let records = vec![(at, 20), (at + 9, 20), (at + 3, 20)];
    Spec { records, claimed_timestamp: Some(-1), ..Spec::default() }
}

#[test]
fn a_missing_max_timestamp_is_computed() {
    for record_validation in [RecordValidation::Full, RecordValidation::Header] {
        for codec in Codec::ALL {
            let (_disk, mut log) = new_log(LogConfig { record_validation, ..small() });
            let spec = without_largest(T0);
            let payload = compress(codec.into(), &payload_of(&spec)).unwrap();
            append_batch(&mut log, with_payload(&spec, codec, &payload)).unwrap();
            let stored = valid(read_all(&log, Offset(0)).into());
            assert_eq!(stored.header().max_timestamp, T0 + 9, "{codec} {record_validation:?}");
            assert_eq!(stored.payload(), payload, "the records are as they came");
        }
    }
}

#[test]
fn timestamps_count_from_the_headers_base_and_not_from_the_first_record() {
    for record_validation in [RecordValidation::Full, RecordValidation::Header] {
        for base in [0, T0 - 7, T0 + 50] {
            let config = LogConfig { record_validation, timestamp_before_max_ms: 1000, ..small() };
            let (disk, mut log) = new_log(config);
            let records = vec![(T0, 10), (T0 + 9, 10), (T0 + 3, 10)];
            let spec = Spec { records, base_timestamp: Some(base), ..Spec::default() };
            append(&mut log, &spec).unwrap();
            sync(&mut log, &disk);
            assert_eq!(valid(read_all(&log, Offset(0)).into()).header().max_timestamp, T0 + 9);
            for (from, found) in [(T0, (Offset(0), T0)), (T0 + 1, (Offset(1), T0 + 9))] {
                let record = log.offset_for_timestamp(from, log.log_end()).unwrap().unwrap();
                assert_eq!((record.offset, record.timestamp), found, "{base} {from}");
            }
        }
    }
}

#[test]
fn timestamps_below_minus_1_count_as_none() {
    let (_disk, mut log) = new_log(small());
    let spec = Spec { records: vec![(-7, 10), (-5, 10)], ..Spec::default() };
    append(&mut log, &spec).unwrap();
    assert_eq!(valid(read_all(&log, Offset(0)).into()).header().max_timestamp, -1);
}

#[test]
fn records_that_contradict_the_header_are_rejected() {
    let spec = records(3, 10);
    let (few, many) = (payload_of(&records(2, 10)), payload_of(&records(4, 10)));
    let garbage = vec![0xff; 40];
    let config = |compression| LogConfig { compression, ..small() };
    let choices = [
        CompressionChoice::Producer,
        CompressionChoice::Uncompressed,
        CompressionChoice::Gzip(-1),
        CompressionChoice::Zstd(3),
    ];
    for choice in choices {
        for codec in Codec::ALL {
            let (_disk, mut log) = new_log(config(choice));
            let mut code = |payload: &[u8]| {
                let refused = append_batch(&mut log, with_payload(&spec, codec, payload));
                refused.unwrap_err().code()
            };
            for wrong in [&few, &many, &garbage] {
                let packed = compress(codec.into(), wrong).unwrap();
                assert_eq!(code(&packed), ErrorCode::InvalidRecord, "{choice:?} {codec}");
            }
            if codec != Codec::None {
                let unreadable = ErrorCode::UnknownServerError;
                assert_eq!(code(&garbage), unreadable, "{choice:?} {codec}");
                // Cut more bytes from an LZ4 frame, to reach the records. Its last bytes are only a trailer, which
                // recompression would replace.
                let cut_bytes = if codec == Codec::Lz4 { 5 } else { 3 };
                let packed = compress(codec.into(), &payload_of(&spec)).unwrap();
                let cut = &packed[..packed.len() - cut_bytes];
                assert_eq!(code(cut), unreadable, "{choice:?} {codec} cut short");
            }
            assert_eq!(log.log_end(), EndOffset(0));
        }
    }
}

#[test]
fn a_topic_that_recompresses_stores_no_fewer_records_than_it_acknowledges() {
    let record_validation = RecordValidation::Header;
    let compression = CompressionChoice::Zstd(3);
    let (_disk, mut log) = new_log(LogConfig { record_validation, compression, ..small() });
    let few = compress(Codec::Gzip.into(), &payload_of(&records(2, 10))).unwrap();
    let refused = append_batch(&mut log, with_payload(&records(3, 10), Codec::Gzip, &few));
    assert_eq!(refused.unwrap_err().code(), ErrorCode::InvalidRecord);
}

#[test]
fn lz4_blocks_that_depend_on_each_other_are_rejected() {
    let spec = records(3, 10);
    let mut packed = compress(Codec::Lz4.into(), &payload_of(&spec)).unwrap().to_vec();
    packed[4] &= !0x20;
    for record_validation in [RecordValidation::Full, RecordValidation::Header] {
        let (_disk, mut log) = new_log(LogConfig { record_validation, ..small() });
        let refused = append_batch(&mut log, with_payload(&spec, Codec::Lz4, &packed));
        assert_eq!(refused.unwrap_err().code(), ErrorCode::UnknownServerError);
    }
}

/// Builds a log as an earlier release could have written it: one batch that is 50 hours old, then recent batches whose
/// headers have no max timestamp.
fn log_of_an_earlier_version(config: LogConfig) -> (MemoryDisk, Log) {
    let (disk, mut log) = new_log(config);
    let old = Spec { records: vec![(T0 - 50 * HOUR_MS, 10)], ..Spec::default() };
    log.append_fetched(vec![valid(old.placed(0, 0))], LeaderEpoch(9), T0).unwrap();
    for n in 0..5 {
        let young =
            Spec { producer: Some((9, 0, n * 3)), ..without_largest(T0 + i64::from(n) * 100) };
        let base = 1 + i64::from(n) * 3;
        log.append_fetched(vec![valid(young.placed(base, 0))], LeaderEpoch(9), T0).unwrap();
    }
    (disk, log)
}

/// Runs `check` on the log in six states: not restarted, reopened after a clean shutdown, and reopened after a crash,
/// each with and without a segment roll beforehand.
fn in_every_state(config: &LogConfig, check: impl Fn(Log)) {
    for is_closed in [false, true] {
        for start in ["none", "clean", "crash"] {
            let (disk, mut log) = log_of_an_earlier_version(config.clone());
            if is_closed {
                log.roll(T0).unwrap();
            }
            sync(&mut log, &disk);
            let log = match start {
                "none" => log,
                "clean" => {
                    let known = log.close_clean().unwrap();
                    open_on(&disk, config.clone(), OpenKind::AfterCleanStop(known)).unwrap()
                }
                _ => open_on(&disk, config.clone(), OpenKind::UNKNOWN).unwrap(),
            };
            check(log);
        }
    }
}

#[test]
fn retention_keeps_recent_batches_without_a_max_timestamp() {
    let config = LogConfig { retention_ms: Some(24 * 3_600_000), ..small() };
    in_every_state(&config, |mut log| {
        let end = log.log_end();
        assert_eq!(log.apply_retention(T0 + HOUR_MS, end).unwrap().segments_removed, 0);
        assert_eq!(log.apply_retention(T0 + 25 * HOUR_MS, end).unwrap().segments_removed, 1);
    });
}

/// Retention must keep a segment with a recent record, even if neither the time index nor the last batch shows that
/// record. Here its batch has no max timestamp and lies between two old batches.
#[test]
fn retention_reads_every_header_before_deleting_a_segment() {
    let config = LogConfig { retention_ms: Some(24 * 3_600_000), ..small() };
    for is_closed in [false, true] {
        let (disk, mut log) = new_log(config.clone());
        let old = Spec { records: vec![(T0 - 50 * HOUR_MS, 10)], ..Spec::default() };
        for spec in [&old, &without_largest(T0), &old] {
            let batch = valid(spec.placed(log.log_end().0, 0));
            log.append_fetched(vec![batch], LeaderEpoch(0), T0).unwrap();
        }
        if is_closed {
            log.roll(T0).unwrap();
        }
        let known = log.close_clean().unwrap();
        let mut log = open_on(&disk, config.clone(), OpenKind::AfterCleanStop(known)).unwrap();
        let end = log.log_end();
        for (hours, removed) in [(1, 0), (23, 0), (25, 1)] {
            let outcome = log.apply_retention(T0 + hours * HOUR_MS, end).unwrap();
            assert_eq!(outcome.segments_removed, removed, "closed: {is_closed}, {hours} h");
        }
    }
}

#[test]
fn lookups_find_batches_without_a_max_timestamp() {
    in_every_state(&small(), |log| {
        let find = |timestamp| {
            let found = log.offset_for_timestamp(timestamp, log.log_end()).unwrap();
            found.map(|found| (found.offset.0, found.timestamp - T0))
        };
        assert_eq!(find(T0 - HOUR_MS), Some((1, 0)));
        assert_eq!(find(T0 + 1), Some((2, 9)));
        assert_eq!(find(T0 + 101), Some((5, 109)));
        assert_eq!(find(T0 + 400), Some((13, 400)));
        assert_eq!(find(T0 + HOUR_MS), None);
    });
}

#[test]
fn producers_whose_batches_have_no_max_timestamp_do_not_expire_early() {
    let config = LogConfig { producer_id_expiration_ms: 3_600_000, ..small() };
    in_every_state(&config, |mut log| {
        let end = log.log_end();
        log.apply_retention(T0 + HOUR_MS / 2, end).unwrap();
        let last = Spec { producer: Some((9, 0, 12)), ..without_largest(T0 + 400) };
        let again = append(&mut log, &last).unwrap();
        assert!(again.duplicate);
        assert_eq!(again.first, Offset(13));
        log.apply_retention(T0 + 2 * HOUR_MS, end).unwrap();
        assert!(!append(&mut log, &last).unwrap().duplicate, "it was silent for too long");
    });
}

#[test]
fn a_producer_without_timestamps_ages_from_the_first_expiration_check() {
    let config = LogConfig { producer_id_expiration_ms: 3_600_000, ..small() };
    let (_disk, mut log) = new_log(config);
    let timeless = Spec { records: vec![(-1, 10)], ..from_producer(9, 0, 0, 1) };
    append(&mut log, &timeless).unwrap();
    for (later_ms, is_known) in [(0, true), (HOUR_MS - 1, true), (HOUR_MS, false)] {
        log.apply_retention(T0 + later_ms, EndOffset(0)).unwrap();
        assert_eq!(append(&mut log, &timeless).unwrap().duplicate, is_known, "{later_ms}");
    }
}

#[test]
fn a_rejected_batch_reports_a_bounded_number_of_record_errors() {
    let (_disk, mut log) = new_log(LogConfig { cleanup_compact: true, ..small() });
    log.set_config(Arc::new(LogConfig { cleanup_compact: true, ..LogConfig::default() }));
    let error = append(&mut log, &Spec { keys: false, ..records(5000, 1) }).unwrap_err();
    assert_eq!(error.record_problems().len(), 1000);
    assert!(error.to_string().contains("due to 5000 record errors in total"), "{error}");
}
