//! Tests of backups, of wrong and full stores, and of recorded cuts.

use super::log::Log;
use super::memory::{HookedStore, MemoryStore, Outcome};
use super::metadata::MemoryMetadata;
use super::{CLUSTER, Leader, assert_no_orphans, new_store, read_all, spans, test_location};
use crate::{
    Access, Error, ErrorKind, Standing, check_current, check_store, copy_cut, load, renew,
    resume_store, stored_manifests, take_over_store,
};
use headwater_types::{EndOffset, LeaderEpoch, Offset};

fn renewed(store: &MemoryStore) -> MemoryMetadata {
    let metadata = MemoryMetadata::of(CLUSTER);
    assert_eq!(renew(store, &metadata, 0), Ok(1));
    metadata
}

fn verdict(store: &MemoryStore, metadata: &MemoryMetadata) -> Result<Option<u64>, ErrorKind> {
    check_current(store, metadata).map_err(|error| error.kind)
}

fn resume(store: &MemoryStore, metadata: &MemoryMetadata, takes_over: bool) -> Result<(), Error> {
    resume_store(store, metadata, takes_over, &mut || Ok(()), &mut |_| Ok(()))
}

#[test]
fn of_two_copies_only_the_first_to_renew_is_current_until_the_other_resumes() {
    let (store, before_upgrade) = (new_store(), MemoryMetadata::of(CLUSTER));
    let first = renewed(&store);
    let (second, old) = (first.backup(), first.committed.lock().clone());
    // The second copy records its token, but its write arrives after the first copy's.
    let mut outcomes = [Outcome::Succeeds, Outcome::Succeeds, Outcome::ActsLate].into_iter();
    renew(&HookedStore::new(&store, move || outcomes.next().unwrap()), &second, 1).unwrap_err();
    assert_eq!((second.generation(), verdict(&store, &second)), (2, Ok(Some(1))));
    assert_eq!(renew(&store, &first, 1), Ok(2));
    store.apply_late_writes();
    *first.lagging.lock() = Some(old);
    assert_eq!(verdict(&store, &first), Ok(Some(2)), "a broker that lags catches up");
    for copy in [&second, &before_upgrade] {
        assert_eq!(verdict(&store, copy), Err(ErrorKind::Outdated));
    }

    assert_eq!(
        take_over_store(&store, &second, &mut || Ok(())).unwrap_err().kind,
        ErrorKind::Outdated
    );
    resume(&store, &second, false).unwrap();
    assert_eq!(
        [&first, &second].map(|it| verdict(&store, it)),
        [Err(ErrorKind::Outdated), Ok(Some(3))]
    );
    resume(&store, &before_upgrade, false).unwrap();
    assert_eq!(verdict(&store, &before_upgrade), Ok(Some(0)));
    assert_eq!(verdict(&store, &second), Err(ErrorKind::Outdated));
}

#[test]
fn a_cluster_with_a_store_adopts_no_other_one_without_a_take_over() {
    let (store, unrecorded) = (new_store(), MemoryMetadata::of(CLUSTER));
    let metadata = renewed(&store);
    unrecorded.committed.lock().has_uploads = true;
    let empty = MemoryStore::default();
    assert_eq!(check_store(&empty, &unrecorded, 1).unwrap_err().kind, ErrorKind::NotFound);
    for wrong in [empty, new_store()] {
        let before = wrong.snapshot();
        for refused in [check_store(&wrong, &metadata, 1), resume(&wrong, &metadata, false)] {
            assert!(refused.unwrap_err().message.contains("remote.log.storage.url"));
        }
        assert_eq!(wrong.snapshot(), before);
        resume(&wrong, &metadata, true).unwrap();
        assert_eq!(verdict(&wrong, &metadata), Ok(Some(1)));
    }
    assert!(resume(&store, &MemoryMetadata::of("other"), true).is_err());
}

#[test]
fn a_resumed_log_restarts_behind_the_store_and_saves_only_its_own_records() {
    let (store, mut original) = (new_store(), Leader::first(&[10]));
    let backup = original.log.clone();
    original.log.fill(&[20, 30]);
    let stored = original.settle(&store);
    // The copy has no writes, writes in the original's epoch, or writes in a later one.
    for (epoch, end, saved) in
        [(1, 10, None), (1, 24, Some(0)), (1, 40, Some(0)), (2, 14, Some(10))]
    {
        let mut log = backup.clone();
        log.begin(epoch);
        while log.local.end.0 < end {
            log.append(b"other");
        }
        log.local.events.resume_epoch = Some(LeaderEpoch(9));
        let mut copy = Leader::new(9, log);
        copy.access = Access::Read;
        let step = copy.step(&store).unwrap();
        assert_eq!((step.standing, step.manifest.end()), (Standing::Waiting, EndOffset(0)));
        copy.access = Access::Delete;
        assert_eq!(copy.step(&store).unwrap().standing, Standing::Restart(saved.map(Offset)));
        assert_eq!(load(&store, &test_location()).unwrap(), *stored);
    }

    let mut log = original.log.clone();
    log.append(b"value");
    log.local.events.resume_epoch = Some(LeaderEpoch(9));
    assert_eq!(Leader::new(9, log).step(&store).unwrap().standing, Standing::Settled);
}

#[test]
fn only_an_event_after_the_manifests_epoch_cuts_it() {
    let (store, mut first) = (new_store(), Leader::first(&[10, 20, 30]));
    let stored = first.settle(&store);
    let mut short = Leader::new(2, first.log.replica(14));
    short.log.local.events.unclean_epoch = Some(LeaderEpoch(1));
    short.log.local.events.cuts = vec![(Offset(4), LeaderEpoch(1))];
    assert!(short.step(&store).unwrap_err().message.contains("14..30"));
    assert_eq!(load(&store, &test_location()).unwrap(), *stored);

    // A cut before the local start leaves a blank log, which must restart at the cut.
    let mut blank = Leader::new(2, Log::new());
    blank.log.local.has_uploads = true;
    blank.log.local.events.cuts = vec![(Offset(24), LeaderEpoch(2)), (Offset(14), LeaderEpoch(2))];
    let step = blank.step(&store).unwrap();
    assert_eq!((step.standing, step.manifest.end()), (Standing::Restart(None), EndOffset(14)));
    assert_eq!(spans(&step.manifest.cut), [(10, 20), (20, 30)]);

    let copies = std::iter::repeat_with(|| copy_cut(&store, &step.manifest, "saved").unwrap());
    let (tier_id, _) = copies.take(4).find(|(_, bytes)| bytes.is_none()).unwrap();
    let saved = stored_manifests(&store, "saved", tier_id).unwrap();
    assert_eq!(saved.len(), 1);
    assert_eq!(read_all(&store, &saved[0]).unwrap(), first.log.bytes(10, 30));
}

#[test]
fn a_full_store_is_read_and_emptied_only_after_the_start_was_recorded() {
    let (store, mut first) = (new_store(), Leader::first(&[10, 20, 30]));
    first.settle(&store);
    let before = store.snapshot();
    let mut next = Leader::new(2, first.log.clone());
    (next.access, next.log.local.requested_start) = (Access::Delete, Offset(20));
    let step = next.step(&store).unwrap();
    assert_eq!(read_all(&store, &step.manifest).unwrap(), next.log.bytes(0, 30));
    assert_eq!((step.start_to_record, store.snapshot()), (Some(Offset(20)), before));

    // Another leader finds the start in the metadata.
    let mut last = Leader::new(3, first.log.clone());
    (last.access, last.log.local.events.start) =
        (Access::Delete, Some((Offset(20), LeaderEpoch(2))));
    let manifest = last.settle(&store);
    assert_eq!(spans(&manifest.segments), [(20, 30)]);
    assert_no_orphans(&store, &manifest);
    last.access = Access::Write;
    last.settle(&store);
    assert_eq!(load(&store, &test_location()).unwrap().start, Offset(20));
}

#[test]
fn a_recorded_start_beyond_the_stores_end_does_not_make_the_log_an_older_copy() {
    let (store, mut first) = (new_store(), Leader::first(&[10]));
    first.settle(&store);
    let mut next = Leader::new(2, first.log.clone());
    next.log.fill(&[20, 30]);
    next.log.local.events.start = Some((Offset(20), LeaderEpoch(2)));
    assert_eq!(spans(&next.settle(&store).segments), [(20, 30)]);
}
