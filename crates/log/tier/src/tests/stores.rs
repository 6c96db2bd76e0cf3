//! Tests of the `Store` contract and of `check_store`.

use super::memory::MemoryStore;
use super::metadata::MemoryMetadata;
use super::{CLUSTER, Leader, new_store, read_all};
use crate::{
    Error, ErrorKind, Store, StoreSettings, check_current, check_store, open_file_store, owner,
};
use bytes::Bytes;
use std::fs::{self, File};
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

fn open(url: String) -> Result<Arc<dyn Store>, Error> {
    open_file_store(&StoreSettings { url, ..StoreSettings::default() })
}

fn file_store(root: &Path) -> Arc<dyn Store> {
    open(format!("file://{}", root.display())).unwrap()
}

pub(super) fn keeps_the_contract(store: &dyn Store) {
    let mut parts = ["hel", "", "lo"].into_iter().map(Bytes::from);
    store.upload("a/b/one", &mut || Ok(parts.next())).unwrap();
    let (bytes, version) = store.get("a/b/one", 5).unwrap();
    assert_eq!(bytes, "hello");
    assert_eq!(store.get_range("a/b/one", 1..5).unwrap(), "ello");
    assert_eq!(store.get("a/b/one", 4).unwrap_err().kind, ErrorKind::Damaged);
    assert_eq!(store.get_range("a/b/one", 1..6).unwrap_err().kind, ErrorKind::Damaged);
    assert_eq!(store.get("a/two", 5).unwrap_err().kind, ErrorKind::NotFound);
    let absent = store.put_if("a/two", Bytes::new(), Some(&version));
    assert_eq!(absent.unwrap_err().kind, ErrorKind::Conflict);

    let stop = Error::new(ErrorKind::Local, "stop");
    let mut parts = [Ok(Some(Bytes::from("x"))), Err(stop.clone())].into_iter();
    assert_eq!(store.upload("a/c/half", &mut || parts.next().unwrap()), Err(stop));
    store.upload("a/.empty", &mut || Ok(None)).unwrap();
    assert_eq!(store.list("a/").unwrap(), [".empty", "b/"]);
    for key in ["a/b/one", "a/b/one", "a/.empty"] {
        store.delete(key).unwrap();
    }
    assert!(store.list("a/").unwrap().is_empty());

    check_store(store, &MemoryMetadata::of(CLUSTER), 1).unwrap();
    assert_eq!(store.list("").unwrap(), ["cluster.json"]);
    let mut leader = Leader::first(&[10, 20]);
    assert_eq!(read_all(store, &leader.settle(store)).unwrap(), leader.log.bytes(0, 20));
}

#[test]
fn the_stores_keep_the_contract() {
    keeps_the_contract(&MemoryStore::default());
    let root = tempfile::tempdir().unwrap();
    keeps_the_contract(&*file_store(root.path()));
}

#[test]
fn a_file_store_lists_the_times_of_its_objects() {
    let root = tempfile::tempdir().unwrap();
    let store = file_store(root.path());
    for key in ["a/one", "a/b/two"] {
        store.put_if(key, Bytes::new(), None).unwrap();
    }
    let time = SystemTime::UNIX_EPOCH + std::time::Duration::from_millis(7_000);
    File::open(root.path().join("a/one")).unwrap().set_modified(time).unwrap();
    assert_eq!(store.write_times("a/").unwrap(), [("one".to_owned(), 7_000)].into());
    assert_eq!(store.write_times("none/").unwrap(), [].into());
}

#[test]
fn one_of_several_conditional_writes_of_a_file_wins() {
    let root = tempfile::tempdir().unwrap();
    let store = file_store(root.path());
    let mut version = None;
    for round in 0..5 {
        let write = |writer: i32| {
            store.put_if("a/key", Bytes::from(format!("{round} {writer}")), version.as_ref())
        };
        let results = std::thread::scope(|scope| {
            let threads = [1, 2, 3].map(|writer| scope.spawn(move || write(writer)));
            threads.map(|thread| thread.join().unwrap())
        });
        let winners: Vec<_> = results.into_iter().flatten().collect();
        assert_eq!(winners, [store.get("a/key", 9).unwrap().1]);
        version = winners.into_iter().next();
    }
}

#[test]
fn a_missing_root_is_unavailable_and_is_not_created() {
    let parent = tempfile::tempdir().unwrap();
    let root = parent.path().join("unmounted");
    let store = file_store(&root);
    for error in [
        store.get("a/key", 1).unwrap_err(),
        store.list("a/").unwrap_err(),
        store.delete("a/key").unwrap_err(),
        store.put_if("a/key", Bytes::new(), None).unwrap_err(),
    ] {
        assert_eq!(error.kind, ErrorKind::Unavailable, "{error}");
    }
    assert!(!root.exists());
}

#[test]
fn a_file_store_stays_below_its_root_and_removes_old_temporary_files() {
    for url in ["file://host/a", "file:a", "file:///a/../b", "file:///a?b", "s3://a"] {
        assert_eq!(open(url.to_owned()).err().unwrap().kind, ErrorKind::Misconfigured);
    }
    let root = tempfile::tempdir().unwrap();
    let store = file_store(root.path());
    for key in ["../a", "a//b", "~locks/1", ""] {
        assert_eq!(store.get(key, 1).unwrap_err().kind, ErrorKind::Misconfigured);
    }
    let (old, new) = (root.path().join("~new-1"), root.path().join("~new-2"));
    File::create(&old).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    fs::write(&new, "x").unwrap();
    assert!(store.list("").unwrap().is_empty());
    assert!(!old.exists() && new.exists());
}

#[test]
fn a_store_that_ignores_write_conditions_is_rejected() {
    for store in [
        MemoryStore { ignores_absence: true, ..MemoryStore::default() },
        MemoryStore { ignores_versions: true, ..MemoryStore::default() },
    ] {
        let error = check_store(&store, &MemoryMetadata::of(CLUSTER), 1).unwrap_err();
        assert_eq!(error.kind, ErrorKind::Misconfigured);
        assert!(error.message.contains("conditional writes"), "{error}");
        assert!(store.snapshot().is_empty());
    }
}

#[test]
fn the_prefix_of_another_cluster_is_left_alone() {
    let store = new_store();
    let before = store.snapshot();
    let other = MemoryMetadata::of("other");
    for result in [check_store(&store, &other, 1), check_current(&store, &other).map(drop)] {
        let error = result.unwrap_err();
        assert!(error.kind == ErrorKind::Misconfigured && error.message.contains(CLUSTER));
    }
    assert_eq!(store.snapshot(), before);
    assert_eq!(owner(&store), Ok(Some(CLUSTER.to_owned())));
    store.set("cluster.json", r#"{"version":3}"#);
    assert_eq!(owner(&store).unwrap_err().kind, ErrorKind::Misconfigured);
    store.set("cluster.json", "{");
    assert_eq!(owner(&store).unwrap_err().kind, ErrorKind::Damaged);
}
