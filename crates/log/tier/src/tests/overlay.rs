//! Tests of a drill's store.

use super::memory::MemoryStore;
use super::stores::keeps_the_contract;
use super::{CLUSTER, Leader, new_store, read_all, test_location};
use crate::{
    DELETED_BY_ORIGINAL, ErrorKind, Overlay, Store, StoreSettings, delete_topic, load,
    open_file_store, owner, stored_topics,
};
use bytes::Bytes;
use std::fs::File;
use std::sync::Arc;
use std::time::SystemTime;

const DRILL: &str = "drill";

fn overlay(original: &Arc<MemoryStore>, has_used_store: bool) -> Overlay {
    Overlay::new(original.clone(), Arc::new(MemoryStore::default()), DRILL, has_used_store)
}

#[test]
fn an_overlay_keeps_the_contract_and_leaves_the_original_empty() {
    let original = Arc::new(MemoryStore::default());
    keeps_the_contract(&overlay(&original, false));
    assert!(original.snapshot().is_empty());
}

#[test]
fn a_drill_keeps_its_view_and_its_deletions_while_the_original_goes_on() {
    let (original, location) = (Arc::new(new_store()), test_location());
    let mut leader = Leader::first(&[10, 20]);
    let first = leader.settle(&*original);
    original.set("backups/id/index.json", "first");
    original.set("backups/id/1-page.jsonl", "page");
    let before = original.snapshot();

    let of_backup = overlay(&original, true);
    assert_eq!(owner(&of_backup).unwrap().unwrap(), DRILL);
    let manifest = load(&of_backup, &location).unwrap();
    assert_eq!((manifest.cluster_id.as_str(), &manifest.segments), (DRILL, &first.segments));

    let drill = overlay(&original, false);
    assert_eq!(owner(&drill).unwrap().unwrap(), CLUSTER);
    let manifest = load(&drill, &location).unwrap();
    assert_eq!(read_all(&drill, &manifest).unwrap(), leader.log.bytes(0, 20));
    let created = drill.put_if("backups/id/1-page.jsonl", Bytes::new(), None);
    assert_eq!(created.unwrap_err().kind, ErrorKind::Conflict);
    assert!(delete_topic(&drill, "clicks", location.tier_id, 100).unwrap());
    assert_eq!(load(&drill, &location).unwrap_err().kind, ErrorKind::NotFound);
    assert_eq!(original.snapshot(), before);
    original.set(&format!("{}{:020}-1.log", location.prefix(), 20), "a later upload");
    assert_eq!(stored_topics(&drill).unwrap(), []);

    let drill = overlay(&original, false);
    let manifest = load(&drill, &location).unwrap();
    drill.get("backups/id/index.json", 100).unwrap();
    original.set("backups/id/index.json", "second");
    original.delete("backups/id/1-page.jsonl").unwrap();
    assert_eq!(drill.get("backups/id/index.json", 100).unwrap().0, "first");
    assert_eq!(drill.get("backups/id/1-page.jsonl", 100).unwrap().0, "page");

    let is_explained = || {
        let error = read_all(&drill, &manifest).unwrap_err();
        error.message.contains(DELETED_BY_ORIGINAL)
    };
    original.delete(&location.key(&first.segments[0], "log")).unwrap();
    assert!(!is_explained(), "the original's manifest still lists the segment");
    delete_topic(&*original, "clicks", location.tier_id, 100).unwrap();
    assert!(is_explained());
}

#[test]
fn a_scratch_store_must_be_empty_or_the_drills_own() {
    let (original, scratch) = (Arc::new(new_store()), Arc::new(MemoryStore::default()));
    let list = |scratch: &Arc<MemoryStore>, id| {
        Overlay::new(original.clone(), scratch.clone(), id, false).list("")
    };
    assert!(list(&scratch, DRILL).is_ok() && list(&scratch, DRILL).is_ok());
    for (scratch, reason) in
        [(&scratch, "belongs to the drill"), (&original, "holds other objects")]
    {
        let before = scratch.snapshot();
        assert!(list(scratch, "another").unwrap_err().message.contains(reason));
        let other = Overlay::new(original.clone(), scratch.clone(), "another", false);
        assert!(other.delete("a").is_err() && other.upload("a", &mut || Ok(None)).is_err());
        assert_eq!(scratch.snapshot(), before);
    }
}

#[test]
fn a_read_only_directory_keeps_its_old_temporary_files() {
    let root = tempfile::tempdir().unwrap();
    let (url, old) = (format!("file://{}", root.path().display()), root.path().join("~new-1"));
    File::create(&old).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    let settings = StoreSettings { url, is_read_only: true, ..StoreSettings::default() };
    assert!(open_file_store(&settings).unwrap().list("").unwrap().is_empty());
    assert!(old.exists());
}
