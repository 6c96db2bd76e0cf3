//! Tests of manifest ownership, uploads, retention and elections.

use super::log::{Log, batch};
use super::memory::{HookedStore, Outcome};
use super::metadata::MemoryMetadata;
use super::{Leader, assert_no_orphans, new_store, read_all, spans, test_location};
use crate::{
    Access, Error, ErrorKind, LocalLog, LocalState, Manifest, RETENTION_CONFIG, Store,
    UploadSource, Uploader, delete_topic, load, replica_start, stored_manifests, stored_topics,
    take_over_store, take_over_topic,
};
use bytes::Bytes;
use headwater_types::{EndOffset, LeaderEpoch, Offset};
use std::cell::{Cell, RefCell};
use std::sync::Arc;

#[test]
fn only_stable_segments_are_uploaded_and_an_idle_step_calls_nothing() {
    let (store, mut leader) = (new_store(), Leader::first(&[10, 20, 30]));
    (leader.log.local.start, leader.log.unstable) = (Offset(3), 2);
    leader.log.local.is_copy_disabled = true;
    assert_eq!(leader.settle(&store).end(), EndOffset(3));
    leader.log.local.is_copy_disabled = false;
    leader.log.local.configs.insert("a\"b".to_owned(), "c\n".to_owned());
    let manifest = leader.settle(&store);
    assert_eq!(spans(&manifest.segments), [(3, 10), (10, 20)]);
    assert_eq!(manifest.configs, leader.log.local.configs);
    assert_eq!(load(&store, &test_location()).unwrap(), *manifest);
    let idle = leader.step(&HookedStore::new(&store, || panic!("a call"))).unwrap();
    assert!(Arc::ptr_eq(&idle.manifest, &manifest) && !idle.has_more);
}

#[test]
fn a_delayed_segment_stays_on_disk_until_either_lag_has_passed() {
    let (store, mut leader) = (new_store(), Leader::first(&[10, 20, 30]));
    // A segment's last record has arrived at the time of its end offset.
    leader.now_ms = 109;
    leader.log.local.local_retention.ms = Some(0);
    leader.log.local.copy_lag = crate::CopyLag { ms: Some(100), bytes: None };
    assert_eq!((leader.settle(&store).end(), leader.log.local.start), (EndOffset(0), Offset(0)));
    leader.now_ms = 110;
    assert_eq!(leader.settle(&store).end(), EndOffset(10));

    let local = leader.log.state().unwrap();
    let newer_bytes = local.active_bytes + local.segments.last().unwrap().bytes;
    for (bytes, end) in [(newer_bytes + 1, 10), (newer_bytes, 20)] {
        leader.log.local.copy_lag.bytes = Some(bytes);
        assert_eq!(leader.settle(&store).end(), EndOffset(end));
    }
    leader.now_ms = 29;
    assert_eq!(
        leader.settle(&store).end(),
        EndOffset(30),
        "an arrival in the future delays nothing"
    );
}

#[test]
fn a_new_replica_starts_at_the_first_intact_snapshot() {
    let (store, mut leader) = (new_store(), Leader::first(&[10, 20, 30]));
    let manifest = leader.settle(&store);
    let key = |number: usize| test_location().key(&manifest.segments[number], "snapshot");
    let start = |from: i64| {
        let mut skipped = Vec::new();
        let mut message = |error: Error| skipped.push(error.kind);
        let (offset, snapshot) =
            replica_start(&store, &test_location(), Offset(from), &mut message).unwrap();
        (offset.0, snapshot, skipped)
    };
    let at = |offset: i64| Some(Bytes::from(format!("producers at {offset}")));
    assert_eq!(start(11), (20, at(20), vec![]));
    assert_eq!(start(31), (31, None, vec![]));
    store.delete(&key(1)).unwrap();
    assert_eq!(start(11), (30, at(30), vec![ErrorKind::NotFound]));
    store.set(&key(2), "changed");
    assert_eq!(start(11), (11, None, vec![ErrorKind::NotFound, ErrorKind::Damaged]));

    let mut outcomes = [Outcome::Succeeds, Outcome::FailsWithoutEffect].into_iter();
    let failing = HookedStore::new(&store, move || outcomes.next().unwrap());
    let failed =
        replica_start(&failing, &test_location(), Offset(0), &mut |error| panic!("{error}"));
    assert_eq!(failed.unwrap_err().kind, ErrorKind::Unavailable);
}

#[test]
fn sizes_count_each_byte_once_and_local_data_waits_for_the_metadata() {
    let (store, mut leader) = (new_store(), Leader::first(&[10, 20, 30, 40]));
    let size = leader.log.bytes(0, 10).len() as u64;
    leader.log.unstable = 2;
    leader.settle(&store);
    leader.log.local.local_retention.bytes = Some(0);
    leader.log.local.has_uploads = false;
    assert_eq!(leader.step(&store).unwrap().local_start, Offset(0));
    leader.log.local.local_retention.bytes = Some(2 * size);
    assert_eq!(leader.step(&store).unwrap().local_start, Offset(20));
    leader.log.local.local_retention.bytes = Some(0);
    assert_eq!(leader.step(&store).unwrap().local_start, Offset(30));
    for (bytes, start) in [(3 * size + 1, 0), (3 * size, 10), (0, 30)] {
        leader.log.local.retention.bytes = Some(bytes);
        let manifest = leader.settle(&store);
        assert_eq!(manifest.start, Offset(start));
        assert_no_orphans(&store, &manifest);
    }
    (leader.log.unstable, leader.log.local.is_copy_disabled) = (0, true);
    assert_eq!(leader.settle(&store).start, Offset(40));
}

#[test]
fn future_timestamps_keep_a_segment_in_the_store_but_not_on_disk() {
    // The segments were written at 10, 20, 30 and 40 ms. Their largest record timestamps are at least 90 ms, which is
    // still in the future at 50 ms.
    let (store, mut leader) = (new_store(), Leader::first(&[10, 20, 30, 40]));
    leader.settle(&store);
    leader.now_ms = 50;
    leader.log.local.local_retention.ms = Some(25);
    leader.log.local.retention.ms = Some(25);
    let step = leader.step(&store).unwrap();
    assert_eq!((step.manifest.start, step.local_start), (Offset(0), Offset(20)));
}

#[test]
fn an_uploaded_backfill_stays_from_its_arrival_unless_the_topic_counts_timestamps() {
    for (by_timestamp, now_ms, start) in [(false, 1_050, 0), (false, 1_051, 20), (true, 160, 10)] {
        let (store, mut leader) = (new_store(), Leader::first(&[10, 20]));
        leader.log.arrived_ms = Some(1_000);
        leader.settle(&store);
        // The manifest alone must know the arrival, because a later leader may never have had the segments.
        (leader.log.arrived_ms, leader.now_ms) = (None, now_ms);
        leader.log.local.retention.ms = Some(50);
        leader.log.local.retention_by_timestamp = by_timestamp;
        assert_eq!(leader.settle(&store).start, Offset(start), "{by_timestamp} {now_ms}");
    }
}

#[test]
fn a_segment_of_an_earlier_release_stays_from_its_upload() {
    let (mut store, mut old) = (new_store(), Leader::first(&[10, 20]));
    old.settle(&store);
    store.written_ms = 1_000;
    let mut log = old.log;
    log.local.retention.ms = Some(50);
    log.local.configs.insert(RETENTION_CONFIG.to_owned(), log.local.retention.to_config());

    // A store that refuses writes still applies retention.
    let mut leader = Leader::new(2, log.clone());
    leader.access = Access::Delete;
    for (now_ms, start) in [(1_050, None), (1_051, Some(Offset(20)))] {
        leader.now_ms = now_ms;
        assert_eq!(leader.step(&store).unwrap().start_to_record, start);
    }
    for (epoch, now_ms, start) in [(3, 1_000, 0), (4, 1_050, 0), (5, 1_051, 20)] {
        let mut leader = Leader::new(epoch, log.clone());
        leader.now_ms = now_ms;
        assert_eq!(leader.settle(&store).start, Offset(start), "{now_ms}");
        // The manifest has the times now, so a copy of the objects changes nothing.
        store.written_ms = 9_000;
    }
}

#[test]
fn an_arrival_in_the_future_is_lowered_once_the_clock_is_trusted() {
    for (trusted_now_ms, start) in [(None, 0), (Some(1_000), 20)] {
        let (store, mut leader) = (new_store(), Leader::first(&[10, 20]));
        leader.log.arrived_ms = Some(1 << 40);
        leader.settle(&store);
        (leader.log.local.trusted_now_ms, leader.log.local.retention.ms) =
            (trusted_now_ms, Some(50));
        leader.now_ms = 301_050;
        assert_eq!(leader.settle(&store).start, Offset(0));
        leader.now_ms = 301_051;
        assert_eq!(leader.settle(&store).start, Offset(start));
    }
}

#[test]
fn local_retention_keeps_a_backfill_from_its_arrival() {
    let (store, mut leader) = (new_store(), Leader::first(&[10, 20]));
    leader.log.arrived_ms = Some(1_000);
    leader.settle(&store);
    leader.log.local.local_retention.ms = Some(50);
    for (now_ms, start) in [(1_050, 0), (1_051, 20)] {
        leader.now_ms = now_ms;
        assert_eq!(leader.step(&store).unwrap().local_start, Offset(start));
    }
}

#[test]
fn two_unclean_elections_truncate_the_manifest_and_keep_the_objects() {
    let (store, mut first) = (new_store(), Leader::first(&[10, 20, 30]));
    first.settle(&store);
    let mut second = Leader::unclean(2, first.log.replica(14));
    second.log.fill(&[24]);
    let manifest = second.settle(&store);
    assert_eq!(spans(&manifest.segments), [(0, 10), (10, 14), (14, 24)]);
    assert_eq!(spans(&manifest.cut), [(10, 20), (20, 30)]);
    assert_eq!(manifest.segments[1].snapshot, None);
    assert_eq!(read_all(&store, &manifest).unwrap(), second.log.bytes(0, 24));
    assert!(second.losses[0].contains("14..30"), "{:?}", second.losses);
    first.log.local.requested_start = Offset(30);
    assert_eq!(first.step(&store).unwrap_err().kind, ErrorKind::Conflict);
    assert_eq!(first.step(&store).unwrap_err().kind, ErrorKind::Outdated);

    let mut third = Leader::unclean(3, first.log.replica(18));
    third.log.fill(&[26]);
    let manifest = third.settle(&store);
    assert_eq!(spans(&manifest.segments), [(0, 10), (10, 14), (14, 26)]);
    assert_eq!(spans(&manifest.cut), [(10, 20), (20, 30), (14, 24)]);
    assert_eq!(read_all(&store, &manifest).unwrap(), third.log.bytes(0, 26));
    let epochs = [17, 18].map(|offset| manifest.epoch_of(Offset(offset)).unwrap().0);
    assert_eq!(epochs, [1, 3]);
    for (start, cut) in [(14, 3), (26, 1)] {
        third.log.local.requested_start = Offset(start);
        let manifest = third.settle(&store);
        assert_eq!(manifest.cut.len(), cut);
        assert_no_orphans(&store, &manifest);
    }

    // A new leader's log ends below the remote start offset. That offset must move back, or the leader's next records
    // would count as deleted.
    assert_eq!(Leader::unclean(4, first.log.replica(4)).settle(&store).start, Offset(4));
}

#[test]
fn a_leader_that_has_deleted_the_diverged_offsets_leaves_a_gap() {
    let (store, mut first) = (new_store(), Leader::first(&[10, 20, 30]));
    first.settle(&store);
    let mut second = Leader::unclean(2, first.log.replica(14));
    second.log.fill(&[18]);
    second.settle(&store);
    let mut third = Leader::unclean(3, first.log.clone());
    third.log.local.start = Offset(20);
    assert_eq!(spans(&third.settle(&store).segments), [(0, 10), (10, 14), (20, 30)]);
    assert!(third.losses.iter().any(|message| message.contains("14..20 are in neither tier")));
    (third.now_ms, third.log.local.retention.ms) = (300, Some(50));
    assert_eq!(third.settle(&store).start, Offset(20));
}

#[test]
fn another_cluster_takes_a_topic_over_with_a_blank_log() {
    let (store, mut old) = (new_store(), Leader::first(&[10, 20]));
    old.settle(&store);
    let tier_id = test_location().tier_id;
    assert_eq!(stored_topics(&store).unwrap(), [("clicks".to_owned(), tier_id)]);
    let mut new = Leader::new(3, Log::new());
    new.uploader = Uploader::new(test_location(), "new".to_owned(), LeaderEpoch(3));
    let metadata = Arc::new(MemoryMetadata::of("new"));
    new.metadata = Arc::clone(&metadata);
    (new.log.local.has_uploads, new.log.local.retention.bytes) = (true, Some(0));
    assert_eq!(new.step(&store).unwrap_err().kind, ErrorKind::Misconfigured);
    let take_over = || take_over_topic(&metadata.guard(&store), "new", "clicks", tier_id);
    assert_eq!(take_over().unwrap_err().kind, ErrorKind::Misconfigured);
    take_over_store(&store, &*metadata, &mut || Ok(())).unwrap();
    assert_eq!(take_over().unwrap()[0].leader_epoch, LeaderEpoch(2));
    old.log.local.requested_start = Offset(20);
    assert_eq!(old.step(&store).unwrap_err().kind, ErrorKind::Misconfigured);
    assert_eq!(old.step(&store).unwrap_err().kind, ErrorKind::Misconfigured);
    let refused = delete_topic(&old.metadata.guard(&store), "clicks", tier_id, 9);
    assert_eq!(refused.unwrap_err().kind, ErrorKind::Misconfigured);

    assert_eq!(spans(&new.settle(&store).segments), [(0, 10), (10, 20)]);
    (new.log.local.start, new.log.local.end) = (Offset(20), EndOffset(20));
    (new.log.bases, new.log.local.retention.bytes) = (vec![20], None);
    new.log.fill(&[24]);
    let read = read_all(&store, &new.settle(&store)).unwrap();
    assert_eq!(read, [old.log.bytes(0, 20), new.log.bytes(20, 24)].concat());

    // A replica that has lost its disk becomes the leader. The uploaded segments must stay, but without their producer
    // snapshots.
    let mut blank = Leader::new(4, Log::new());
    blank.uploader = Uploader::new(test_location(), "new".to_owned(), LeaderEpoch(4));
    (blank.metadata, blank.log.local.has_uploads) = (Arc::clone(&metadata), true);
    let manifest = blank.settle(&store);
    assert_eq!(manifest.end(), EndOffset(24));
    assert!(manifest.segments.iter().all(|one| one.snapshot.is_none()));

    assert_eq!(delete_topic(&metadata.guard(&store), "clicks", tier_id, 8), Ok(false));
    assert_eq!(store.list(&test_location().prefix()).unwrap().len(), 1);
    assert_eq!(delete_topic(&metadata.guard(&store), "clicks", tier_id, 1), Ok(true));
    assert_eq!(store.list("").unwrap(), ["cluster.json"]);
}

#[test]
fn a_missing_manifest_is_never_recreated() {
    let (store, mut first) = (new_store(), Leader::first(&[10]));
    first.settle(&store);
    store.delete(&test_location().manifest_key()).unwrap();
    let error = stored_manifests(&store, "clicks", test_location().tier_id).unwrap_err();
    assert!(error.message.contains(&test_location().manifest_key()), "{error}");
    for (store, has_uploads) in [(store, false), (new_store(), true)] {
        let (before, mut next) = (store.snapshot(), Leader::new(2, first.log.clone()));
        next.log.local.has_uploads = has_uploads;
        let error = next.step(&store).unwrap_err();
        assert_eq!(error.kind, ErrorKind::NotFound);
        assert!(error.message.contains(&test_location().manifest_key()), "{error}");
        assert_eq!(store.snapshot(), before);
    }
}

#[test]
fn a_manifest_that_was_rolled_back_destroys_nothing() {
    for ends in [vec![], vec![10]] {
        let (store, mut first) = (new_store(), Leader::first(&ends));
        first.settle(&store);
        let old = store.object(&test_location().manifest_key()).unwrap();
        first.log.fill(&[20, 30]);
        first.log.local.local_retention.bytes = Some(0);
        let good = first.settle(&store);
        store.set(&test_location().manifest_key(), old);
        first.log.fill(&[40]);
        assert_eq!(first.step(&store).unwrap_err().kind, ErrorKind::Conflict);
        assert_eq!(first.step(&store).unwrap_err().kind, ErrorKind::Damaged);
        let manifest = Leader::new(2, first.log.clone()).settle(&store);
        assert_eq!((manifest.start, manifest.end()), (Offset(0), EndOffset(40)));
        assert_eq!(read_all(&store, &good).unwrap(), first.log.bytes(0, 30));
    }
}

#[test]
fn the_start_follows_a_log_that_jumps_without_segments() {
    let (store, mut leader) = (new_store(), Leader::first(&[10]));
    leader.settle(&store);
    leader.log.local.requested_start = Offset(50);
    assert_eq!(leader.settle(&store).start, Offset(10));
    (leader.log.local.start, leader.log.local.end) = (Offset(60), EndOffset(60));
    assert_eq!(leader.settle(&store).start, Offset(60));
}

#[test]
fn a_damaged_local_segment_fails_each_step_but_holds_up_no_deletion() {
    let good = batch(12, 1, &[0, 0], b"value").to_vec();
    let changed = |at: usize| [&good[..at], &[good[at] ^ 1], &good[at + 1..]].concat();
    let repeated = batch(10, 1, &[0, 0], b"value").to_vec();
    for bad in [changed(3), changed(8), changed(70), good[..40].to_vec(), repeated] {
        let (store, mut leader) = (new_store(), Leader::first(&[10]));
        leader.settle(&store);
        leader.log.fill(&[20]);
        leader.log.batches.insert(12, Bytes::from(bad));
        for _ in 0..2 {
            assert_eq!(leader.step(&store).unwrap_err().kind, ErrorKind::Local);
        }
        leader.log.local.requested_start = Offset(10);
        leader.step(&store).unwrap();
        assert_no_orphans(&store, &leader.step(&store).unwrap().manifest);
        assert_eq!(leader.step(&store).unwrap_err().kind, ErrorKind::Local);
    }
}

#[test]
fn a_copy_that_does_not_read_back_or_is_stopped_is_not_recorded() {
    let (store, mut leader) = (new_store(), Leader::first(&[10]));
    let claimed = leader.step(&store).unwrap().manifest;
    let damaging = HookedStore::new(&store, || {
        for (key, bytes) in store.objects.lock().iter_mut() {
            if key.ends_with(".log") {
                *bytes = Bytes::from(vec![0u8; bytes.len()]);
            }
        }
        Outcome::Succeeds
    });
    assert_eq!(leader.step(&damaging).unwrap_err().kind, ErrorKind::Damaged);
    let stop = Error::new(ErrorKind::Fenced, "stopped");
    let stopped =
        leader.uploader.step(&store, &leader.log, Access::Write, 0, &mut |_| Err(stop.clone()));
    assert_eq!(stopped.unwrap_err(), stop);
    assert!(load(&store, &test_location()).unwrap().segments.is_empty());
    assert_no_orphans(&store, &claimed);
}

/// A log that lets a test change the requested start offset during an uploader step.
struct ChangingLog<'a> {
    log: &'a Log,
    requested_start: Cell<i64>,
    moves: RefCell<Vec<(i64, i64)>>,
}

impl LocalLog for ChangingLog<'_> {
    fn state(&self) -> Result<LocalState, Error> {
        Ok(LocalState { requested_start: Offset(self.requested_start.get()), ..self.log.state()? })
    }

    fn open(&self, from: Offset, end: EndOffset) -> Result<UploadSource, Error> {
        self.log.open(from, end)
    }

    fn batch_at(&self, offset: Offset) -> Result<Bytes, Error> {
        self.log.batch_at(offset)
    }

    fn start_moved(&self, manifest: Arc<Manifest>) {
        self.moves.borrow_mut().push((manifest.start.0, manifest.end().0));
    }
}

#[test]
fn the_start_moves_during_an_upload() {
    for (start, end_meanwhile, left) in
        [(4, 10, vec![(0, 10), (10, 20)]), (14, 14, vec![(10, 20)]), (20, 20, vec![])]
    {
        // An upload makes six transfers: it writes a segment's three objects and reads them back. Each iteration
        // advances the log start offset during a different transfer.
        for piece in 1..=6 {
            let (store, mut leader) = (new_store(), Leader::first(&[10]));
            leader.settle(&store);
            leader.log.fill(&[20]);
            let log = ChangingLog {
                log: &leader.log,
                requested_start: Cell::new(0),
                moves: RefCell::default(),
            };
            let mut pieces = 0;
            let mut throttle = |_: usize| -> Result<(), Error> {
                pieces += 1;
                if pieces == piece {
                    log.requested_start.set(start);
                }
                Ok(())
            };
            let manifest = leader
                .uploader
                .step(&store, &log, Access::Write, 0, &mut throttle)
                .unwrap()
                .manifest;
            assert_eq!(log.moves.take(), [(start, end_meanwhile)]);
            assert_eq!((manifest.start.0, spans(&manifest.segments)), (start, left.clone()));
            assert_eq!(load(&store, &test_location()).unwrap(), *manifest);
            assert_eq!(read_all(&store, &manifest).unwrap(), leader.log.bytes(start, 20));
            assert_no_orphans(&store, &leader.settle(&store));
        }
    }
}
