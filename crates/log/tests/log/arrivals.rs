//! Tests that the log's timers count from the broker's time of an append, whatever the records' timestamps are.

use crate::common::*;
use crate::compaction::{clean, map};
use headwater_log::*;
use headwater_types::*;
use std::path::PathBuf;
use std::sync::Arc;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
const WEEK_MS: i64 = 7 * DAY_MS;
const MONTH_AGO: i64 = T0 - 30 * DAY_MS;

/// The config of a topic that sets nothing.
fn default() -> LogConfig {
    LogConfig {
        retention_by_timestamp: false,
        timestamp_after_max_ms: i64::MAX,
        ..LogConfig::default()
    }
}

fn stamped(timestamp: i64) -> Spec {
    Spec { records: vec![(timestamp, 10)], ..Spec::default() }
}

fn stamped_by(producer: i64, timestamp: i64) -> Spec {
    Spec { producer: Some((producer, 0, 0)), ..stamped(timestamp) }
}

fn write(log: &mut Log, spec: &Spec, now_ms: i64) -> Appended {
    let epoch = log.latest_epoch().unwrap_or(LeaderEpoch(0));
    let origin = if spec.marker.is_some() { Origin::Coordinator } else { Origin::Client };
    log.append_as_leader(
        vec![spec.valid()],
        epoch,
        now_ms,
        AppendOptions { origin, ..AppendOptions::default() },
    )
    .unwrap()
}

fn start_after_retention(log: &mut Log, now_ms: i64) -> i64 {
    log.apply_retention(now_ms, log.log_end()).unwrap();
    log.log_start().0
}

fn producers_after_retention(log: &mut Log, now_ms: i64) -> Vec<i64> {
    log.apply_retention(now_ms, log.log_end()).unwrap();
    log.active_producers().iter().map(|one| one.producer.0).collect()
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Stop {
    Clean,
    Kill,
}

fn restart(disk: &MemoryDisk, mut log: Log, stop: Stop, now_ms: i64) -> Log {
    let kind = match stop {
        Stop::Clean => OpenKind::AfterCleanStop(log.close_clean().unwrap()),
        Stop::Kill => OpenKind::UNKNOWN,
    };
    let config = Arc::clone(log.config());
    drop(log);
    Log::open(Arc::new(disk.clone()), &partition_dir(), identity(), config, now_ms, kind).unwrap()
}

fn file() -> PathBuf {
    partition_dir().join("headwater-arrivals-v1")
}

#[test]
fn retention_counts_from_the_later_of_timestamp_and_arrival() {
    let micros = T0 * 1000;
    for (timestamp, from_ms) in
        [(MONTH_AGO, T0), (-1, T0), (T0 + DAY_MS, T0 + DAY_MS), (micros, T0)]
    {
        let (_, mut log) = new_log(default());
        write(&mut log, &stamped(timestamp), T0);
        assert_eq!(start_after_retention(&mut log, from_ms + WEEK_MS), 0, "{timestamp}");
        assert_eq!(start_after_retention(&mut log, from_ms + WEEK_MS + 1), 1, "{timestamp}");
    }
}

#[test]
fn retention_by_timestamp_ignores_the_arrival() {
    let (_, mut log) = new_log(LogConfig { retention_by_timestamp: true, ..default() });
    write(&mut log, &stamped(MONTH_AGO), T0);
    write(&mut log, &stamped(T0 * 1000), T0);
    assert_eq!(start_after_retention(&mut log, T0), 1);
    assert_eq!(start_after_retention(&mut log, T0 + 100 * WEEK_MS), 1);
}

#[test]
fn restarts_neither_shorten_nor_extend_retention_and_producer_expiry() {
    for stop in [Stop::Clean, Stop::Kill] {
        let (disk, mut log) = new_log(default());
        for hour in 0..=2 * 7 * 24 {
            let now_ms = T0 + hour * HOUR_MS;
            log = restart(&disk, log, stop, now_ms);
            // Producer 0 writes in hour 0, and producer 10 in hour 10, each to a segment of its own.
            if hour == 0 || hour == 10 {
                log.roll(now_ms).unwrap();
                write(&mut log, &stamped_by(hour, MONTH_AGO), now_ms);
            }
            let alive: Vec<_> =
                [0, 10].into_iter().filter(|at| (*at..at + 24).contains(&hour)).collect();
            assert_eq!(producers_after_retention(&mut log, now_ms), alive, "{stop:?} {hour}");
            let expired = [0, 10].iter().filter(|at| hour > *at + 7 * 24).count();
            assert_eq!(log.log_start().0, expired as i64, "{stop:?} {hour}");
        }
    }
}

#[test]
fn records_without_a_stored_arrival_count_as_new_once() {
    // No file is also the state that an earlier release leaves.
    for content in [None, Some(&b""[..]), Some(&[0; 24][..])] {
        let (disk, mut log) = new_log(default());
        write(&mut log, &stamped_by(7, MONTH_AGO), T0);
        let kind = OpenKind::AfterCleanStop(log.close_clean().unwrap());
        match content {
            Some(bytes) => write_whole_durably(&disk, &file(), bytes).unwrap(),
            None => disk.run(&DiskTask::Unlink(file())).unwrap(),
        }
        let (opened_ms, config) = (T0 + WEEK_MS, Arc::new(default()));
        let shared = Arc::new(disk.clone());
        let mut log =
            Log::open(shared, &partition_dir(), identity(), config, opened_ms, kind).unwrap();
        assert_eq!(start_after_retention(&mut log, opened_ms + DAY_MS - 1), 0);
        assert!(write(&mut log, &stamped_by(7, MONTH_AGO), opened_ms + DAY_MS - 1).duplicate);
        let mut log = restart(&disk, log, Stop::Kill, opened_ms + WEEK_MS);
        assert_eq!(start_after_retention(&mut log, opened_ms + WEEK_MS), 0);
        assert_eq!(start_after_retention(&mut log, opened_ms + WEEK_MS + 1), 1);
    }
}

#[test]
fn closed_segments_of_an_earlier_release_count_from_their_modification_time() {
    for (second, start) in [(MONTH_AGO, 2), (T0 * 1000, 1)] {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("orders-3");
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::start(DiskOptions::default()).unwrap());
        let open = |now_ms, kind| {
            Log::open(Arc::clone(&disk), &dir, identity(), Arc::new(default()), now_ms, kind)
                .unwrap()
        };
        let mut log = open(T0, OpenKind::UNKNOWN);
        for timestamp in [MONTH_AGO, second, MONTH_AGO] {
            log.roll(T0).unwrap();
            write(&mut log, &stamped(timestamp), T0);
        }
        let kind = OpenKind::AfterCleanStop(log.close_clean().unwrap());
        std::fs::remove_file(dir.join("headwater-arrivals-v1")).unwrap();
        let written = std::time::UNIX_EPOCH + std::time::Duration::from_millis(T0 as u64);
        for base in 0..3 {
            let segment =
                std::fs::File::options().write(true).open(dir.join(format!("{base:020}.log")));
            segment.unwrap().set_modified(written).unwrap();
        }
        let mut log = open(T0 + DAY_MS, kind);
        assert_eq!(start_after_retention(&mut log, T0 + WEEK_MS), 0);
        assert_eq!(start_after_retention(&mut log, T0 + WEEK_MS + 1), start);
        assert_eq!(start_after_retention(&mut log, T0 + DAY_MS + WEEK_MS + 1), 3);
    }
}

#[test]
fn the_arrival_of_truncated_records_does_not_date_their_successors() {
    let (disk, mut log) = new_log(default());
    write(&mut log, &stamped(MONTH_AGO), T0);
    log.store_arrivals(T0);
    log.truncate_to(EndOffset(0), T0 + WEEK_MS).unwrap();
    log.begin_leadership(LeaderEpoch(1)).unwrap();
    write(&mut log, &stamped(MONTH_AGO), T0 + WEEK_MS);
    let mut log = restart(&disk, log, Stop::Kill, T0 + WEEK_MS);
    assert_eq!(start_after_retention(&mut log, T0 + 2 * WEEK_MS), 0);
    assert_eq!(start_after_retention(&mut log, T0 + 2 * WEEK_MS + 1), 1);
}

#[test]
fn a_clock_that_has_gone_back_makes_no_record_older() {
    let (disk, mut log) = new_log(default());
    write(&mut log, &stamped(MONTH_AGO), T0);
    let mut log = restart(&disk, log, Stop::Clean, MONTH_AGO);
    write(&mut log, &stamped(MONTH_AGO), MONTH_AGO);
    assert_eq!(start_after_retention(&mut log, MONTH_AGO + HOUR_MS), 0);
    let mut log = restart(&disk, log, Stop::Clean, T0 + DAY_MS);
    assert_eq!(start_after_retention(&mut log, T0 + WEEK_MS), 0);
    assert_eq!(start_after_retention(&mut log, T0 + WEEK_MS + 1), 2);
}

#[test]
fn a_clock_that_was_ahead_stops_no_timer() {
    let (disk, mut log) = new_log(default());
    write(&mut log, &stamped_by(7, T0), T0 + 100 * WEEK_MS);
    log.lower_future_arrivals(T0);
    assert_eq!(producers_after_retention(&mut log, T0 + DAY_MS), [7]);
    assert_eq!(producers_after_retention(&mut log, T0 + DAY_MS + HOUR_MS), [0; 0]);
    let mut log = restart(&disk, log, Stop::Kill, T0 + WEEK_MS);
    assert_eq!(start_after_retention(&mut log, T0 + WEEK_MS), 0);
    assert_eq!(start_after_retention(&mut log, T0 + WEEK_MS + HOUR_MS), 1);
}

#[test]
fn a_producer_expires_and_is_evicted_by_the_time_of_its_append() {
    for timestamp in [MONTH_AGO, T0 + WEEK_MS, -1] {
        for follows in [false, true] {
            let (_, mut log) = new_log(default());
            let spec = stamped_by(7, timestamp);
            match follows {
                true => {
                    log.append_fetched(vec![valid(spec.placed(0, 0))], LeaderEpoch(0), T0).unwrap()
                }
                false => write(&mut log, &spec, T0),
            };
            assert_eq!(log.evict_producers(0, EndOffset(1), &(T0..T0 + 1)), 0);
            // A truncation loads the producers again.
            write(&mut log, &stamped(timestamp), T0 + HOUR_MS);
            log.truncate_to(EndOffset(1), T0 + HOUR_MS).unwrap();
            assert_eq!(producers_after_retention(&mut log, T0 + DAY_MS - 1), [7]);
            assert!(write(&mut log, &spec, T0 + DAY_MS - 1).duplicate);
            assert_eq!(producers_after_retention(&mut log, T0 + DAY_MS), [0; 0]);
        }
    }
}

#[test]
fn a_reopened_log_counts_a_producers_idleness_from_its_marker() {
    let (disk, mut log) = new_log(default());
    write(&mut log, &Spec { records: vec![(MONTH_AGO, 10)], ..transactional(7, 0, 0, 1) }, T0);
    let ended_ms = T0 + HOUR_MS;
    write(&mut log, &Spec { records: vec![(ended_ms, 0)], ..marker(7, 0, 1, 0) }, ended_ms);
    let mut log = restart(&disk, log, Stop::Clean, T0 + DAY_MS);
    assert_eq!(producers_after_retention(&mut log, ended_ms + DAY_MS - 1), [7]);
    assert_eq!(producers_after_retention(&mut log, ended_ms + DAY_MS), [0; 0]);
}

#[test]
fn a_segment_rolls_by_the_arrival_of_its_first_record() {
    for step_ms in [0, -30 * DAY_MS, 30 * DAY_MS] {
        let (disk, mut log) = new_log(default());
        for day in 0..=8 {
            let now_ms = T0 + day * DAY_MS;
            log = restart(&disk, log, Stop::Kill, now_ms);
            let rolled = write(&mut log, &stamped(T0 + day * step_ms), now_ms).rolled;
            assert_eq!(rolled, day == 8, "{step_ms} {day}");
            log.store_arrivals(now_ms);
        }
    }
}

#[test]
fn the_compaction_lags_count_from_the_arrival() {
    for timestamp in [MONTH_AGO, T0 * 1000] {
        let (disk, mut log) = new_log(LogConfig {
            cleanup_compact: true,
            min_compaction_lag_ms: HOUR_MS as u64,
            max_compaction_lag_ms: DAY_MS as u64,
            ..default()
        });
        write(&mut log, &stamped(timestamp), T0);
        log.roll(T0).unwrap();
        sync(&mut log, &disk);
        for (waited_ms, end, delay_ms) in [(HOUR_MS - 1, 0, 0), (HOUR_MS, 1, 0), (DAY_MS + 5, 1, 5)]
        {
            let found = log.cleanable(EndOffset(1), T0 + waited_ms).unwrap();
            assert_eq!((found.first_uncleanable.0, found.compaction_delay_ms), (end, delay_ms));
        }
    }
}

#[test]
fn compaction_keeps_the_arrival() {
    let (disk, mut log) = new_log(LogConfig { cleanup_compact: true, ..default() });
    for now_ms in [T0, T0 + DAY_MS] {
        write(&mut log, &stamped(MONTH_AGO), now_ms);
        log.roll(now_ms).unwrap();
    }
    sync(&mut log, &disk);
    clean(&mut log, &mut map(), T0 + 2 * DAY_MS).unwrap();
    assert_eq!(log.segments_count(), 2, "the closed segments are merged");
    let mut log = restart(&disk, log, Stop::Clean, T0 + 3 * DAY_MS);
    assert_eq!(start_after_retention(&mut log, T0 + DAY_MS + WEEK_MS), 0);
    assert_eq!(start_after_retention(&mut log, T0 + DAY_MS + WEEK_MS + 1), 2);
}

#[test]
fn the_stored_arrivals_stay_few() {
    let (disk, mut log) = new_log(LogConfig { retention_ms: None, ..default() });
    for hour in 0..1000 {
        write(&mut log, &stamped(T0), T0 + hour * HOUR_MS);
        log.store_arrivals(T0 + hour * HOUR_MS);
    }
    let bytes = read_whole(&disk, &file(), u64::MAX).unwrap().unwrap();
    assert!(bytes.len() / 20 <= 2 * log.segments_count() + 25, "{}", bytes.len());
    let closed: Vec<_> = log.closed_segments().map(|one| (one.end.0, one.modified_ms)).collect();
    assert_eq!(closed.len(), 5);
    assert!(closed.iter().all(|(end, at_ms)| *at_ms == T0 + (end - 1) * HOUR_MS), "{closed:?}");
}
