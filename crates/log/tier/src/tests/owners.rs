//! Tests of heartbeats, of take-overs, and of taking a store back.

use super::memory::{HookedStore, MemoryStore, Outcome};
use super::metadata::MemoryMetadata;
use super::{CLUSTER, Leader, new_store, read_all, spans, test_location};
use crate::format::{load_with_version, save};
use crate::topics::resume_manifest;
use crate::{
    Error, ErrorKind, FormerOwners, Heartbeat, Member, Origin, Precedence, Signs, Standing, Store,
    check_current, decide, delete_topic, load, missing_segments, position, recreate_manifest,
    renew, resume_store, take_over_store,
};
use headwater_types::{LeaderEpoch, Offset};
use std::sync::Arc;

fn member(id: i32, address: &str, disk: &str, incarnation: &str) -> Member {
    let disks = Vec::from_iter((!disk.is_empty()).then(|| disk.to_owned()));
    Member { id, address: address.into(), incarnation: incarnation.into(), disks }
}

fn heartbeat(id: &str, brokers: &[Member]) -> Heartbeat {
    let brokers = brokers.iter().map(|it| Member { disks: Vec::new(), ..it.clone() }).collect();
    Heartbeat {
        cluster_id: CLUSTER.into(),
        id: id.into(),
        interval_ms: 5_000,
        brokers,
        ..Heartbeat::default()
    }
}

fn owner_of(store: &MemoryStore) -> MemoryMetadata {
    let metadata = MemoryMetadata::of(CLUSTER);
    renew(store, &metadata, 0).unwrap();
    metadata
}

fn taken_by(store: &MemoryStore, cluster_id: &str) -> MemoryMetadata {
    let taker = MemoryMetadata::of(cluster_id);
    take_over_store(store, &taker, &mut || Ok(())).unwrap();
    renew(store, &taker, 0).unwrap();
    taker
}

/// Resumes with a take-over, and returns the precedence.
fn take_back(store: &dyn Store, metadata: &MemoryMetadata) -> Result<Option<Precedence>, Error> {
    let mut found = None;
    resume_store(store, metadata, true, &mut || Ok(()), &mut |precedence| {
        found = precedence;
        Ok(())
    })?;
    Ok(found)
}

#[test]
fn one_broker_beats_and_another_steps_in_and_both_keep_their_disks() {
    let (store, all) = (new_store(), [member(1, "a:1", "d1", "i1"), member(2, "b:1", "d2", "i2")]);
    let mut seen = [String::new(), String::new()];
    let turns = [0, 1, 0, 1, 0, 1, 0, 0, 0].into_iter().enumerate();
    let wrote = turns
        .map(|(turn, at)| heartbeat(&turn.to_string(), &all).beat(&store, &all[at], &mut seen[at]));
    let wrote: Vec<bool> = wrote.map(Result::unwrap).collect();
    assert_eq!(wrote, [true, true, false, true, false, true, false, true, true]);

    let stored = Signs::read(&store).unwrap().heartbeat().unwrap();
    assert_eq!(stored.brokers, all);
    for (starting, origin) in [
        (member(1, "a:1", "d1", "new"), Origin::Same),
        (member(1, "c:1", "d1", "new"), Origin::Moved),
        (member(1, "a:1", "d9", "new"), Origin::Moved),
        (member(1, "c:1", "", "new"), Origin::Moved),
        (member(1, "c:1", "d9", "new"), Origin::Other),
        (member(1, "c:1", "d9", "i1"), Origin::Same),
        (member(3, "c:1", "d1", "new"), Origin::Other),
    ] {
        assert_eq!(stored.origin_of(&starting), origin, "{starting:?}");
    }
}

#[test]
fn an_owner_without_a_heartbeat_is_watched_for_longer_than_its_renewals_take() {
    let (store, me) = (new_store(), member(1, "a:1", "d1", "i1"));
    let silence_ms = || Signs::read(&store).unwrap().silence_ms(&store).unwrap();
    owner_of(&store);
    assert_eq!(silence_ms(), 75_000);
    heartbeat("first", std::slice::from_ref(&me)).beat(&store, &me, &mut String::new()).unwrap();
    assert_eq!(silence_ms(), 20_000);

    // An older broker drops the field when it renews the generation.
    let text = String::from_utf8(store.object("cluster.json").unwrap().to_vec()).unwrap();
    let mut json: serde_json::Value = serde_json::from_str(&text).unwrap();
    assert_eq!(json["version"], 2, "older brokers must still read it");
    json.as_object_mut().unwrap().remove("heartbeat").unwrap();
    store.set("cluster.json", json.to_string());
    assert_eq!(silence_ms(), 75_000);
}

#[test]
fn no_owner_changes_without_a_permit() {
    let store = new_store();
    let owner = owner_of(&store);
    let backup = owner.backup();
    renew(&store, &owner, 1).unwrap();
    let (before, refusal) = (store.snapshot(), Error::new(ErrorKind::Misconfigured, "it runs"));
    let refuse = &mut || Err(refusal.clone());
    for new in [MemoryMetadata::of("other"), MemoryMetadata::of(CLUSTER)] {
        assert_eq!(take_over_store(&store, &new, refuse), Err(refusal.clone()));
    }
    for takes_over in [false, true] {
        let resumed =
            resume_store(&store, &backup, takes_over, refuse, &mut |_| panic!("prepared"));
        assert_eq!(resumed, Err(refusal.clone()));
    }
    assert_eq!(store.snapshot(), before);
}

#[test]
fn a_former_owner_takes_the_store_back_after_a_failure_at_any_step() {
    for takers in [&["other"][..], &[CLUSTER], &["second", "third"], &[]] {
        for failing in 0..12 {
            let store = new_store();
            let former = owner_of(&store);
            let backup = former.backup();
            renew(&store, &former, 1).unwrap();
            let taker = takers.iter().map(|id| taken_by(&store, id)).collect::<Vec<_>>().pop();
            let taker = taker.unwrap_or_else(|| {
                let copy = backup.backup();
                assert_eq!(take_back(&store, &copy), Ok(Some(Precedence::LocalRecords)));
                copy
            });
            assert!(!position(&store, &backup).unwrap().is_former_owner);
            let refused = take_over_store(&store, &former, &mut || Ok(())).unwrap_err();
            assert!(refused.message.contains("`headwater tier resume --take-over`"), "{refused}");

            let mut calls = 0..;
            let hook = move || match calls.next() == Some(failing) {
                true => Outcome::FailsAfterEffect,
                false => Outcome::Succeeds,
            };
            let first = take_back(&HookedStore::new(&store, hook), &former);
            for precedence in [first.ok().flatten(), take_back(&store, &former).unwrap()] {
                assert!(
                    precedence.is_none_or(|it| it == Precedence::LocalLog),
                    "{takers:?} {failing}"
                );
            }
            assert!(check_current(&store, &former).is_ok());
            assert_eq!(check_current(&store, &taker).unwrap_err().kind, ErrorKind::Outdated);
            assert!(position(&store, &taker).unwrap().is_former_owner);
        }
    }
}

/// The former owner has uploaded 0..20, and keeps 10..26 on its disk. A taker has uploaded its own 20..40.
fn forked() -> (MemoryStore, Leader) {
    let (store, mut former) = (new_store(), Leader::first(&[10, 20]));
    former.settle(&store);
    let mut taker = Leader::new(1_001, former.log.clone());
    taker.log.fill(&[30, 40]);
    taker.settle(&store);
    while former.log.local.end.0 < 26 {
        former.log.append(b"acknowledged");
    }
    former.log.local.start = Offset(10);
    former.log.local.events.resume_epoch = Some(LeaderEpoch(3_000));
    (store, Leader::new(3_000, former.log))
}

#[test]
fn a_former_owner_keeps_its_log_and_cuts_the_takers_records() {
    // The taker's start, and then the former owner's start and its first cut offset.
    for (takers_start, start, first_cut) in [(0, 0, 20), (10, 10, 20), (20, 10, 20), (30, 10, 30)] {
        for precedence in [Precedence::LocalLog, Precedence::LocalRecords] {
            let (store, mut former) = forked();
            let (mut manifest, version) = load_with_version(&store, &test_location()).unwrap();
            decide::move_start(&mut manifest, Offset(takers_start));
            "taker".clone_into(&mut manifest.cluster_id);
            save(&store, &mut manifest, Some(&version)).unwrap();
            resume_manifest(&store, CLUSTER, &test_location(), precedence).unwrap();
            if precedence == Precedence::LocalRecords && takers_start > 20 {
                // Nothing shows that the log's records are not the ones that the store has deleted.
                assert_eq!(former.step(&store).unwrap().standing, Standing::Restart(None));
                continue;
            }

            former.log.fill(&[30]);
            let manifest = former.settle(&store);
            assert_eq!(read_all(&store, &manifest).unwrap(), former.log.bytes(start, 30));
            let cut = spans(&manifest.cut);
            assert_eq!((cut[0].0, cut[cut.len() - 1].1), (first_cut, 40), "{takers_start}");
            assert!(load(&store, &test_location()).unwrap().configs.is_empty());
        }
    }
}

#[test]
fn a_former_owner_gets_the_uploaded_records_back_that_a_copy_has_cut() {
    let (store, mut former) = (new_store(), Leader::first(&[10]));
    let (owner, copy) = (owner_of(&store), MemoryMetadata::of(CLUSTER));
    former.metadata = Arc::new(owner);
    let mut taker = Leader::new(1_001, former.log.clone());
    taker.metadata = Arc::new(copy);
    while taker.log.local.end.0 < 15 {
        taker.log.append(b"of the copy");
    }
    taker.log.fill(&[40]);
    former.log.fill(&[20, 30]);
    former.settle(&store);
    former.log.local.start = Offset(30);
    let resume = |leader: &mut Leader| {
        let metadata = &*leader.metadata;
        let prepare = &mut |precedence: Option<Precedence>| {
            let owners = FormerOwners::read(&store, metadata)?;
            // An interrupted resume repeats this.
            (0..2).try_for_each(|_| {
                owners.prepare(&store, CLUSTER, &test_location(), precedence.unwrap()).map(drop)
            })
        };
        resume_store(&store, metadata, true, &mut || Ok(()), prepare).unwrap();
    };
    resume(&mut taker);
    renew(&store, &*taker.metadata, 0).unwrap();
    assert_eq!(read_all(&store, &taker.settle(&store)).unwrap(), taker.log.bytes(0, 40));

    resume(&mut former);
    let metadata = former.metadata;
    let mut former = Leader::new(3_000, former.log);
    former.metadata = metadata;
    let manifest = former.settle(&store);
    assert_eq!(read_all(&store, &manifest).unwrap(), former.log.bytes(0, 30));
    assert_eq!(spans(&manifest.cut).last().unwrap().1, 40);

    // The copy has become a former owner too.
    resume(&mut taker);
    let manifest = load(&store, &test_location()).unwrap();
    assert_eq!(read_all(&store, &manifest).unwrap(), taker.log.bytes(0, 40));
}

#[test]
fn a_former_owner_goes_on_with_its_local_records_if_the_taker_has_deleted_the_topic() {
    for objects_max in [0, usize::MAX] {
        let (store, mut former) = forked();
        let location = test_location();
        delete_topic(&store, &location.topic, location.tier_id, objects_max).unwrap();
        let recreate =
            |precedence| recreate_manifest(&store, CLUSTER, &location, LeaderEpoch(1), precedence);
        if objects_max == 0 {
            assert_eq!(recreate(Precedence::LocalRecords), Ok(false));
        }
        assert_eq!(recreate(Precedence::LocalLog), Ok(true));
        former.log.fill(&[30]);
        let manifest = former.settle(&store);
        assert_eq!(read_all(&store, &manifest).unwrap(), former.log.bytes(10, 30));
    }
}

#[test]
fn a_segment_without_one_of_its_objects_is_missing() {
    let (store, mut leader) = (new_store(), Leader::first(&[10, 20, 30]));
    let manifest = leader.settle(&store);
    for (at, extension) in [(0, "chunks"), (1, "snapshot"), (2, "log")] {
        store.delete(&manifest.location.key(&manifest.segments[at], extension)).unwrap();
    }
    assert_eq!(spans(&missing_segments(&store, &manifest).unwrap()), [(0, 10), (20, 30)]);
}
