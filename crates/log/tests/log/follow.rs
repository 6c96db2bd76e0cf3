//! Tests a log as its replica switches between the follower and leader roles.

use crate::common::*;
use headwater_log::*;
use headwater_protocol::records::ValidBatch;
use headwater_types::*;

fn led(log: &mut Log, epoch: i32, count: usize) {
    for _ in 0..count {
        let batches = vec![records(1, 100).valid()];
        let options = AppendOptions::default();
        log.append_as_leader(batches, LeaderEpoch(epoch), T0, options).unwrap();
    }
}

fn placed(base: i64, epoch: i32) -> ValidBatch {
    valid(records(1, 100).placed(base, epoch))
}

fn epoch_end(log: &Log, epoch: i32) -> Option<(i32, i64)> {
    log.epoch_end(LeaderEpoch(epoch)).map(|end| (end.epoch.0, end.end.0))
}

#[test]
fn an_epoch_without_records_begins_at_the_end_of_the_log() {
    let (disk, mut log) = new_log(small());
    led(&mut log, 1, 3);
    log.begin_leadership(LeaderEpoch(5)).unwrap();
    let check = |log: &Log| {
        assert_eq!(log.latest_epoch(), Some(LeaderEpoch(5)));
        let ends = [1, 3, 5, 6].map(|epoch| epoch_end(log, epoch));
        assert_eq!(ends, [Some((1, 3)), Some((1, 3)), Some((5, 3)), None]);
    };
    check(&log);
    assert!(log.is_dirty(), "the next sync makes it durable");
    sync(&mut log, &disk);
    log.begin_leadership(LeaderEpoch(5)).unwrap();
    assert!(!log.is_dirty(), "it costs nothing again");
    let refused = log.begin_leadership(LeaderEpoch(4)).unwrap_err();
    assert!(matches!(refused, LeadError::OlderEpoch { latest: LeaderEpoch(5), .. }));
    check(&log);
    let crashed = disk.crash(|_| Fate::Lost);
    let known = log.close_clean().unwrap();
    for (disk, kind) in [
        (&disk, OpenKind::AfterCleanStop(known)),
        (&disk, OpenKind::AfterCrash(known)),
        (&crashed, OpenKind::UNKNOWN),
    ] {
        let mut log = open_on(&disk.crash(|_| Fate::Kept), small(), kind).unwrap();
        check(&log);
        log.begin_leadership(LeaderEpoch(5)).unwrap();
        led(&mut log, 5, 2);
        assert_eq!([1, 5].map(|epoch| epoch_end(&log, epoch)), [Some((1, 3)), Some((5, 5))]);
    }
}

#[test]
fn a_log_without_files_writes_its_epoch_with_its_first_record() {
    let (disk, mut log) = new_log(small());
    log.begin_leadership(LeaderEpoch(2)).unwrap();
    assert!(disk.list(&partition_dir()).is_err(), "it makes no folder");
    assert_eq!(epoch_end(&log, 2), Some((2, 0)));
    led(&mut log, 2, 1);
    assert_eq!(epoch_end(&log, 2), Some((2, 1)));
}

/// If the empty epoch were kept, the follower would ask its leader about it and truncate in an endless loop.
#[test]
fn truncation_forgets_an_epoch_that_had_no_records() {
    for to in [3, 9] {
        let (disk, mut log) = new_log(small());
        led(&mut log, 1, 3);
        log.begin_leadership(LeaderEpoch(5)).unwrap();
        log.truncate_to(EndOffset(to), T0).unwrap();
        assert_eq!((log.log_end(), log.latest_epoch()), (EndOffset(3), Some(LeaderEpoch(1))));
        // The truncation dropped epoch 5, so the log must accept the next leader's records from the lower epoch 4.
        log.append_fetched(vec![placed(3, 4)], LeaderEpoch(6), T0).unwrap();
        sync(&mut log, &disk);
        let log = open_on(&disk.crash(|_| Fate::Lost), small(), OpenKind::UNKNOWN).unwrap();
        assert_eq!(log.latest_epoch(), Some(LeaderEpoch(4)));
    }
}

#[test]
fn a_follower_skips_batches_newer_than_its_leader_epoch() {
    let (_disk, mut log) = new_log(small());
    let sent = vec![placed(0, 1), placed(1, 2), placed(2, 3), placed(3, 3)];
    let appended = log.append_fetched(sent, LeaderEpoch(2), T0).unwrap();
    assert_eq!((appended.first, appended.last), (Offset(0), Offset(1)));
    let appended = log.append_fetched(vec![placed(2, 3)], LeaderEpoch(2), T0).unwrap();
    assert_eq!((appended.bytes, appended.end), (0, EndOffset(2)));
    assert_eq!(log.latest_epoch(), Some(LeaderEpoch(2)));
}

#[test]
fn epochs_never_decrease_within_a_log() {
    let (_disk, mut log) = new_log(small());
    log.append_fetched(vec![placed(0, 2)], LeaderEpoch(5), T0).unwrap();
    for sent in [vec![placed(1, 1)], vec![placed(1, 3), placed(2, 2)]] {
        let refused = log.append_fetched(sent, LeaderEpoch(5), T0).unwrap_err();
        assert!(matches!(refused, FollowError::OlderEpoch { .. }), "{refused}");
        assert_eq!((log.log_end(), epoch_end(&log, 2)), (EndOffset(1), Some((2, 1))));
    }
}

#[test]
fn a_follower_resumes_inside_a_placeholder_for_compacted_batches() {
    let stand_in =
        |first, last| ValidBatch::placeholder(Offset(first), Offset(last), LeaderEpoch(1)).unwrap();
    let (disk, mut log) = new_log(small());
    log.append_fetched(vec![placed(0, 1), placed(1, 1)], LeaderEpoch(1), T0).unwrap();
    let sent = vec![stand_in(1, 7), placed(8, 1)];
    let appended = log.append_fetched(sent, LeaderEpoch(1), T0).unwrap();
    assert_eq!((appended.first, appended.end), (Offset(2), EndOffset(9)));
    let rest = stand_in(2, 7);
    let expected = [placed(0, 1), placed(1, 1), rest, placed(8, 1)];
    let expected: Vec<u8> = expected.iter().flat_map(|batch| batch.bytes().to_vec()).collect();
    assert_eq!(read_all(&log, Offset(0)), expected);
    // Only a placeholder that extends past the log end may overlap the log. One entirely below the log end is rejected,
    // and so is an overlapping batch with records.
    for sent in [stand_in(1, 8), valid(records(3, 10).placed(8, 1))] {
        log.append_fetched(vec![sent], LeaderEpoch(1), T0).unwrap_err();
    }
    sync(&mut log, &disk);
    let log = open_on(&disk.crash(|_| Fate::Lost), small(), OpenKind::UNKNOWN).unwrap();
    assert_eq!(read_all(&log, Offset(0)), expected);
}

/// The leader's log start offset may be in the middle of a batch. An empty follower must still accept that whole batch.
#[test]
fn an_empty_log_begins_with_the_batch_that_holds_its_start() {
    for had_files in [false, true] {
        let (disk, mut log) = new_log(small());
        if had_files {
            led(&mut log, 0, 2);
        }
        log.truncate_fully_and_start_at(Offset(12), T0).unwrap();
        let batch = valid(records(5, 100).placed(10, 3));
        let sent = vec![batch.clone(), placed(15, 3)];
        let appended = log.append_fetched(sent, LeaderEpoch(3), T0).unwrap();
        assert_eq!((appended.log_start, appended.end), (Offset(12), EndOffset(16)));
        let check = |log: &Log| {
            assert_eq!((log.log_start(), log.log_end()), (Offset(12), EndOffset(16)));
            let limit = ReadLimit { max_bytes: 1, at_least_one: true, upper: log.log_end() };
            let read = log.read(Offset(12), limit).unwrap();
            assert_eq!(bytes_of(&read), batch.bytes()[..]);
        };
        check(&log);
        let known = log.close_clean().unwrap();
        check(&open_on(&disk, small(), OpenKind::AfterCleanStop(known)).unwrap());
        check(&open_on(&disk, small(), OpenKind::AfterCrash(known)).unwrap());
    }
}

#[test]
fn a_record_set_larger_than_a_segment_is_split_across_segments() {
    let (disk, mut log) = new_log(small());
    let sent: Vec<ValidBatch> = (0..40).map(|base| placed(base, 0)).collect();
    let bytes: usize = sent.iter().map(ValidBatch::size_bytes).sum();
    assert!(bytes > 2 * small().segment_bytes as usize);
    let appended = log.append_fetched(sent, LeaderEpoch(0), T0).unwrap();
    assert_eq!((appended.first, appended.last), (Offset(0), Offset(39)));
    assert_eq!((appended.bytes, appended.records), (bytes, 40));
    assert!(log.segments_count() > 2);
    // A single batch is never split, even if it is larger than a segment.
    let large = valid(records(1, 5000).placed(40, 0));
    log.append_fetched(vec![large, placed(41, 0)], LeaderEpoch(0), T0).unwrap();
    sync(&mut log, &disk);
    let all = read_all(&log, Offset(0));
    let log = open_on(&disk.crash(|_| Fate::Lost), small(), OpenKind::UNKNOWN).unwrap();
    assert_eq!((log.log_end(), log.damage()), (EndOffset(42), None));
    assert_eq!(read_all(&log, Offset(0)), all);
}

#[test]
fn a_follower_indexes_each_batch_as_its_leader_did() {
    let config = LogConfig { segment_bytes: 1 << 20, index_interval_bytes: 100, ..small() };
    let [mut leader, mut follower] = [0; 2].map(|_| new_log(config.clone()));
    led(&mut leader.1, 1, 20);
    let batches = (0..20).map(|base| placed(base, 1)).collect();
    follower.1.append_fetched(batches, LeaderEpoch(1), T0).unwrap();
    let [led, followed] = [leader, follower].map(|(disk, mut log)| {
        log.close_clean().unwrap();
        read_whole(&disk, &partition_dir().join("00000000000000000000.index"), 1 << 20)
            .unwrap()
            .unwrap()
    });
    assert_eq!((followed.len(), followed), (19 * 8, led));
}

#[test]
fn a_new_leader_answers_five_duplicate_batches_with_their_original_offsets() {
    let (_disk, mut log) = new_log(small());
    let batch = |number: i32| from_producer(7, 0, number * 2, 2);
    let fetched = (0..6).map(|number| valid(batch(number).placed(i64::from(number) * 2, 1)));
    log.append_fetched(fetched.collect(), LeaderEpoch(1), T0).unwrap();
    log.begin_leadership(LeaderEpoch(2)).unwrap();
    for number in 1..6 {
        let again = log
            .append_as_leader(
                vec![batch(number).valid()],
                LeaderEpoch(2),
                T0,
                AppendOptions::default(),
            )
            .unwrap();
        assert_eq!((again.first, again.duplicate), (Offset(i64::from(number) * 2), true));
    }
    assert_eq!(log.log_end(), EndOffset(12));
}

#[test]
fn a_copy_of_truncated_records_does_not_fill_the_disk() {
    let (disk, mut log) = new_log(small());
    for _ in 0..30 {
        append(&mut log, &records(1, 500)).unwrap();
    }
    let all = read_all(&log, Offset(2));
    for (room, end) in [(100, None), (3000, Some(6)), (1 << 20, Some(30))] {
        let space = disk.space(&partition_dir()).unwrap();
        disk.plan_failures(|plan| {
            plan.capacity_bytes = Some(space.total_bytes - space.usable_bytes + room)
        });
        let kept = log.keep_aside(Offset(2), T0).ok();
        assert_eq!(kept.as_ref().map(|kept| kept.end.0), end);
        assert_eq!(disk.list("/data".as_ref()).unwrap().len(), 1 + kept.iter().count());
        if let Some(kept) = kept {
            let copy = read_whole(&disk, &kept.file, 1 << 20).unwrap().unwrap();
            assert!(copy == all[..all.len() / 28 * (kept.end.0 as usize - 2)]);
        }
    }
}
