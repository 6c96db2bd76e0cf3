//! Tests the real disk in a temporary directory.

use super::*;
use crate::disk::{BlockAppender, WriteMode};
use std::sync::mpsc::channel;

/// A generous timeout, which only a failing test reaches.
const WAIT_MAX: std::time::Duration = std::time::Duration::from_secs(120);

fn disk() -> (tempfile::TempDir, RealDisk) {
    let dir = tempfile::tempdir().unwrap();
    (dir, RealDisk::start(DiskOptions::default()).unwrap())
}

#[test]
fn pieces_are_written_one_after_the_other() {
    let (dir, disk) = disk();
    let file = disk.open(&dir.path().join("f"), OpenMode::Create).unwrap();
    let many: Vec<&[u8]> = std::iter::repeat_n(b"abc".as_slice(), 2000).collect();
    file.write_at(&many, 5).unwrap();
    let mut back = vec![0; 7000];
    assert_eq!(file.read_at(&mut back, 0).unwrap(), 6005);
    assert_eq!(&back[..8], b"\0\0\0\0\0abc");
    assert_eq!(&back[6002..6005], b"abc");
}

#[test]
fn zeros_replace_no_byte_of_a_file() {
    let (dir, disk) = disk();
    let path = dir.path().join("f");
    let file = disk.open(&path, OpenMode::Create).unwrap();
    file.write_at(&[b"kept"], 0).unwrap();
    file.write_zeros(1, 100_000);
    file.write_zeros(0, 2);
    assert_eq!(fs::read(&path).unwrap(), [b"kept".as_slice(), &vec![0; 99_996]].concat());
}

#[test]
fn a_failed_sync_of_a_file_stays_failed() {
    let dir = tempfile::tempdir().unwrap();
    let file = RealFile::open(&dir.path().join("f"), OpenMode::Create, &Arc::default());
    let file = file.unwrap();
    file.sync().unwrap();
    *file.failure.lock() = Some(file.error("sync", Errno::IO));
    assert!(file.sync().unwrap_err().is_sync_failure());
    assert!(file.write_blocks_durably(&[0; 4096], 0).unwrap_err().is_sync_failure());
}

#[test]
fn durable_writes_mix_with_unaligned_reads_and_writes() {
    let (dir, disk) = disk();
    let file = disk.open(&dir.path().join("f"), OpenMode::Create).unwrap();
    let (mut appender, mut all) = (BlockAppender::default(), Vec::new());
    for byte in 1..5 {
        let (syncs, bytes) = (file.syncs_count(), vec![byte; 3_000]);
        appender.append(&*file, &[&bytes], all.len() as u64, WriteMode::Durable).unwrap();
        assert_ne!(file.syncs_count(), syncs);
        all.extend(bytes);
        if byte % 2 == 0 {
            file.write_at(&[b"odd"], all.len() as u64).unwrap();
            all.extend(b"odd");
        }
        let mut back = vec![0; all.len() - 1];
        file.read_at(&mut back, 1).unwrap();
        assert_eq!(back, all[1..]);
    }
}

#[test]
fn a_directory_that_cannot_be_renamed_is_moved_file_by_file() {
    let dir = tempfile::tempdir().unwrap();
    let [from, to] = ["a", "b"].map(|name| dir.path().join(name));
    fs::create_dir_all(from.join("inner")).unwrap();
    fs::write(from.join("inner/f"), b"x").unwrap();
    move_entries(&from, &to).unwrap();
    assert_eq!((from.exists(), fs::read(to.join("inner/f")).unwrap()), (false, b"x".to_vec()));
}

#[test]
fn a_log_directory_with_an_alias_works_on_any_file_system() {
    let (dir, disk) = disk();
    let alias = format!("ORDERS-0+{:08x}", crc32fast::hash(b"ORDERS-0"));
    fs::create_dir(dir.path().join(&alias)).unwrap();
    let _lock = disk.lock(&dir.path().join(".lock")).unwrap();
    let [log, deleted] = ["ORDERS-0", "gone"].map(|name| dir.path().join(name));
    disk.open(&log.join("f"), OpenMode::Create).unwrap();
    assert_eq!(disk.list(dir.path()).unwrap()[1].name, "ORDERS-0");
    disk.run(&DiskTask::SyncFolder(log.clone())).unwrap();
    disk.rename(&log, &deleted).unwrap();
    assert!(deleted.join("f").exists() && !dir.path().join(alias).exists());
}

#[test]
fn a_second_lock_is_refused_until_the_first_is_dropped() {
    let (dir, disk) = disk();
    let path = dir.path().join(".lock");
    let first = disk.lock(&path).unwrap();
    assert!(matches!(disk.lock(&path), Err(LockError::Held { .. })));
    drop(first);
    assert!(disk.lock(&path).is_ok());
}

#[test]
fn submitted_tasks_complete_with_their_token() {
    let dir = tempfile::tempdir().unwrap();
    let (sender, ends) = channel();
    let sink: CompletionSink = Arc::new(move |end| sender.send(end).unwrap());
    let disk = RealDisk::start(DiskOptions { sink, ..DiskOptions::default() }).unwrap();
    let file = disk.open(&dir.path().join("f"), OpenMode::Create).unwrap();
    let task = DiskTask::Sync { files: vec![file], folders: vec![dir.path().to_owned()] };
    disk.submit(7, task).unwrap();
    let end = ends.recv_timeout(WAIT_MAX).unwrap();
    assert_eq!(end.token, 7);
    assert!(end.result.is_ok());
    disk.submit(8, DiskTask::SyncFolder(dir.path().join("none"))).unwrap();
    let end = ends.recv_timeout(WAIT_MAX).unwrap();
    assert!(end.result.unwrap_err().to_string().contains("none"));
}

#[test]
fn shared_handles_are_bounded_and_forgotten() {
    let (dir, _) = disk();
    let disk = RealDisk::start(DiskOptions { shared_handles_max: 4, ..Default::default() });
    let disk = disk.unwrap();
    for name in 0..20 {
        let path = dir.path().join(name.to_string());
        fs::write(&path, b"x").unwrap();
        disk.open_shared(&path).unwrap();
        assert!(disk.shared.lock().by_path.len() <= 4);
    }
    let last = dir.path().join("19");
    assert!(disk.shared.lock().by_path.contains_key(&last));
    disk.forget_shared(&last);
    assert!(!disk.shared.lock().by_path.contains_key(&last));
}

#[test]
fn a_rename_forgets_the_handles_below_both_names() {
    let (dir, disk) = disk();
    for name in ["a", "a-b", "b"] {
        let dir = dir.path().join(name);
        fs::create_dir(&dir).unwrap();
        for name in ["1", "2"] {
            fs::write(dir.join(name), b"x").unwrap();
            disk.open_shared(&dir.join(name)).unwrap();
        }
    }
    let [from, to] = ["a", "c"].map(|name| dir.path().join(name));
    disk.rename(&from, &to).unwrap();
    let left = || -> Vec<PathBuf> { disk.shared.lock().by_path.keys().cloned().collect() };
    let paths = |names: &[&str]| -> Vec<PathBuf> {
        names.iter().map(|name| dir.path().join(name)).collect()
    };
    assert_eq!(left(), paths(&["a-b/1", "a-b/2", "b/1", "b/2"]));
    disk.rename(&dir.path().join("a-b/1"), &dir.path().join("b/2")).unwrap();
    assert_eq!(left(), paths(&["a-b/2", "b/1"]));
}
