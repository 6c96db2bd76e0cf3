//! Other users of the machine cannot read a broker's directories.

#![allow(clippy::unwrap_used, reason = "tests")]

use headwater_broker::testing::TestBroker;
use headwater_types::private::is_open;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

fn mode(path: &Path) -> u32 {
    path.metadata().unwrap().permissions().mode() & 0o7777
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

fn entries(dir: &Path) -> Vec<PathBuf> {
    fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect()
}

fn open_entries(dir: &Path) -> Vec<PathBuf> {
    entries(dir).into_iter().filter(|path| is_open(path)).collect()
}

#[test]
fn new_directories_are_private_and_their_parent_keeps_its_mode() {
    let parent = tempfile::tempdir().unwrap();
    set_mode(parent.path(), 0o755);
    let [logs, metadata] = ["logs", "metadata"].map(|name| parent.path().join(name));
    let mut broker = TestBroker::start_with([
        ("log.dirs", logs.to_str().unwrap()),
        ("metadata.log.dir", metadata.to_str().unwrap()),
    ]);
    broker.create_topic("orders", 1);
    broker.stop();
    assert_eq!([parent.path(), &logs, &metadata].map(mode), [0o755, 0o700, 0o700]);
    assert_eq!([&logs, &metadata].map(|dir| open_entries(dir).len()), [0, 0]);

    set_mode(&logs, 0o755);
    set_mode(&metadata, 0o2775);
    broker.restart();
    assert_eq!([parent.path(), &logs, &metadata].map(mode), [0o755, 0o750, 0o2770]);
}

#[test]
fn a_shared_directory_keeps_its_mode_and_its_entries_are_closed() {
    let mut broker = TestBroker::start();
    broker.create_topic("orders", 1);
    broker.stop();
    let (dir, outside) = (broker.log_dir().to_owned(), tempfile::tempdir().unwrap());
    entries(&dir).iter().for_each(|path| set_mode(path, mode(path) | 0o004));
    set_mode(&dir, 0o1777);
    set_mode(outside.path(), 0o755);
    let link = dir.join(".link");
    std::os::unix::fs::symlink(outside.path(), &link).unwrap();
    broker.restart();
    assert_eq!([&dir, outside.path()].map(mode), [0o1777, 0o755]);
    assert_eq!(open_entries(&dir), [link]);
}
