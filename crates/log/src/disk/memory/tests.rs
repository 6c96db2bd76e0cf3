//! Tests of the disk's state after a crash, after a kill, and when it is full.

use super::*;

fn disk_with_dir() -> (MemoryDisk, PathBuf) {
    let disk = MemoryDisk::new();
    let dir = PathBuf::from("/data");
    disk.create_folder(&dir).unwrap();
    disk.run(&DiskTask::SyncFolder("/".into())).unwrap();
    let disk = disk.crash(|_| Fate::Kept);
    (disk, dir)
}

fn content(disk: &MemoryDisk, path: &Path) -> Option<Vec<u8>> {
    super::super::read_whole(disk, path, 1 << 20).unwrap().map(|bytes| bytes.to_vec())
}

#[test]
fn only_synced_changes_are_sure_to_survive_a_crash() {
    let (disk, dir) = disk_with_dir();
    let path = dir.join("f");
    let file = disk.open(&path, OpenMode::Create).unwrap();
    file.write_at(&[b"one"], 0).unwrap();
    file.sync().unwrap();
    assert_eq!(content(&disk.crash(|_| Fate::Lost), &path), None, "its name was not synced");
    disk.run(&DiskTask::SyncFolder(dir)).unwrap();
    file.write_at(&[b"two"], 3).unwrap();
    assert_eq!(content(&disk.crash(|_| Fate::Lost), &path).unwrap(), b"one");
    assert_eq!(content(&disk.crash(|_| Fate::Kept), &path).unwrap(), b"onetwo");
    assert_eq!(content(&disk.crash(|_| Fate::Cut(1)), &path).unwrap(), b"onet");
}

#[test]
fn an_operation_fails_by_its_ordinal() {
    let (disk, dir) = disk_with_dir();
    let file = disk.open(&dir.join("f"), OpenMode::Create).unwrap();
    let next = disk.operations();
    disk.plan_failures(|plan| {
        plan.by_ordinal.insert(next + 1, io::ErrorKind::Other);
    });
    assert!(file.write_at(&[b"x"], 0).is_ok());
    assert!(file.sync().is_err());
    assert!(file.sync().is_ok());
}

#[test]
fn lost_power_is_set_once_an_operation_fails_from_it() {
    let (disk, dir) = disk_with_dir();
    let next = disk.operations();
    disk.plan_failures(|plan| plan.all_from = Some(next + 1));
    let file = disk.open(&dir.join("f"), OpenMode::Create).unwrap();
    assert!(!disk.lost_power());
    assert!(file.write_at(&[b"x"], 0).is_err());
    assert!(disk.lost_power());
    assert!(!disk.crash(|_| Fate::Kept).lost_power(), "power is back");
}

#[test]
fn a_kill_keeps_unsynced_writes_pending() {
    let (disk, dir) = disk_with_dir();
    let path = dir.join("f");
    let file = disk.open(&path, OpenMode::Create).unwrap();
    file.write_at(&[b"one"], 0).unwrap();
    file.sync().unwrap();
    file.write_at(&[b"two"], 3).unwrap();
    let left = disk.kill();
    assert_eq!(left.pending(), disk.pending());
    assert_eq!(content(&left, &path).unwrap(), b"onetwo");
    assert_eq!(content(&left.crash(|_| Fate::Lost), &path), None);
    // The restarted process can make the killed process's writes durable, by fsyncing the file and its directory.
    left.open(&path, OpenMode::ReadWrite).unwrap().sync().unwrap();
    left.run(&DiskTask::SyncFolder(dir)).unwrap();
    assert_eq!(content(&left.crash(|_| Fate::Lost), &path).unwrap(), b"onetwo");
    assert_eq!(content(&disk.crash(|_| Fate::Lost), &path), None, "the first disk stays");
}

#[test]
fn handles_of_a_killed_process_do_not_affect_the_new_disk() {
    let (disk, dir) = disk_with_dir();
    let (path, lock) = (dir.join("f"), dir.join(".lock"));
    let file = disk.open(&path, OpenMode::Create).unwrap();
    file.write_at(&[b"one"], 0).unwrap();
    let guard = disk.lock(&lock).unwrap();
    disk.submit(7, DiskTask::Unlink(path.clone())).unwrap();
    disk.plan_failures(|plan| plan.all_from = Some(0));
    let left = disk.kill();
    let again = left.lock(&lock).unwrap();
    drop(guard);
    assert!(left.lock(&lock).is_err(), "it is the new process's");
    drop(again);
    disk.plan_failures(|plan| plan.all_from = None);
    file.write_at(&[b"two"], 0).unwrap();
    file.set_length(1).unwrap();
    disk.run(&DiskTask::Unlink(path.clone())).unwrap();
    assert!(left.take_submitted().is_none());
    assert!(disk.take_submitted().is_none(), "it would keep the disk in memory");
    assert_eq!(content(&left, &path).unwrap(), b"one");
    assert!(!left.lost_power());
}

#[test]
fn submitted_tasks_are_taken_in_order_and_run_only_on_request() {
    let (disk, dir) = disk_with_dir();
    let path = dir.join("f");
    let file = disk.open(&path, OpenMode::Create).unwrap();
    disk.submit(1, DiskTask::Sync { files: vec![file], folders: vec![] }).unwrap();
    disk.submit(2, DiskTask::SyncFolder(dir)).unwrap();
    let (first, _) = disk.take_submitted().unwrap();
    let (second, sync_folder) = disk.take_submitted().unwrap();
    assert_eq!([first, second], [1, 2]);
    assert!(disk.take_submitted().is_none());
    assert_eq!(content(&disk.crash(|_| Fate::Lost), &path), None, "taken is not run");
    disk.run(&sync_folder).unwrap();
    assert!(content(&disk.crash(|_| Fate::Lost), &path).is_some());
}

#[test]
fn a_write_to_a_full_disk_is_partial() {
    let (disk, dir) = disk_with_dir();
    disk.plan_failures(|plan| plan.capacity_bytes = Some(4));
    let file = disk.open(&dir.join("f"), OpenMode::Create).unwrap();
    assert!(file.write_at(&[b"abc"], 0).is_ok());
    assert!(file.write_at(&[b"def"], 3).unwrap_err().is_full());
    assert_eq!(content(&disk, &dir.join("f")).unwrap(), b"abcd");
}

#[test]
fn a_torn_write_persists_its_length_and_sectors_independently() {
    let (disk, dir) = disk_with_dir();
    let path = dir.join("f");
    let file = disk.open(&path, OpenMode::Create).unwrap();
    file.write_at(&[&[1; 600]], 0).unwrap();
    file.sync().unwrap();
    disk.run(&DiskTask::SyncFolder(dir)).unwrap();
    // This write spans three sectors, and covers only part of the first and the last.
    file.write_at(&[&[2; 1000]], 500).unwrap();
    let found = |sectors| content(&disk.crash(|_| Fate::Sectors(sectors)), &path).unwrap();
    let old = [[1; 600].as_slice(), &[0; 900]].concat();
    assert_eq!(found(0), old, "only the length");
    let expected = [&old[..512], &[2; 512], &[0; 476]].concat();
    assert_eq!(found(0b010), expected);
    let expected = [&old[..500], &[2; 12], &old[512..1024], &[2; 476]].concat();
    assert_eq!(found(0b101), expected);
}

#[test]
fn a_trace_gives_the_crashes_of_every_moment() {
    let (disk, dir) = disk_with_dir();
    disk.record();
    let path = dir.join("f");
    let mut expected = Vec::new();
    let mut note = |disk: &MemoryDisk| {
        let every_other = |kept: usize| {
            let mut nth = kept;
            disk.crash(move |_| {
                nth += 1;
                if nth.is_multiple_of(2) { Fate::Kept } else { Fate::Lost }
            })
        };
        expected.push([every_other(0).fingerprint(), every_other(1).fingerprint()]);
    };
    note(&disk);
    let file = disk.open(&path, OpenMode::Create).unwrap();
    note(&disk);
    file.write_at(&[b"one"], 0).unwrap();
    note(&disk);
    file.sync().unwrap();
    note(&disk);
    disk.rename(&path, &dir.join("g")).unwrap();
    note(&disk);
    disk.run(&DiskTask::SyncFolder(dir)).unwrap();
    note(&disk);
    let trace = disk.take_trace();
    let mut moment = trace.start();
    let mut found = Vec::new();
    for step in [None].into_iter().chain(trace.steps().iter().map(Some)) {
        step.into_iter().for_each(|step| moment.advance(step));
        let count = moment.pending().len();
        let fates: Vec<Fate> =
            [Fate::Lost, Fate::Kept].into_iter().cycle().take(count + 1).collect();
        let crash = |fates: &[Fate]| moment.crash(fates).fingerprint();
        found.push([crash(&fates[..count]), crash(&fates[1..])]);
    }
    assert_eq!(found, expected);
}

#[test]
fn a_renamed_directory_keeps_its_files() {
    let (disk, dir) = disk_with_dir();
    let (old, new) = (dir.join("old"), dir.join("new"));
    disk.create_folder(&old).unwrap();
    disk.open(&old.join("f"), OpenMode::Create).unwrap();
    disk.run(&DiskTask::SyncFolder(dir.clone())).unwrap();
    disk.rename(&old, &new).unwrap();
    disk.create_folder(&old).unwrap();
    let holding = |disk: &MemoryDisk, dir: &Path| disk.list(dir).map(|all| all.len());
    assert_eq!(holding(&disk, &new).unwrap(), 1);
    assert_eq!(holding(&disk, &old).unwrap(), 0);
    disk.run(&DiskTask::SyncFolder(new.clone())).unwrap();
    let crashed = disk.crash(|_| Fate::Lost);
    assert_eq!(holding(&crashed, &old).unwrap(), 1, "its own name was not synced");
    assert!(holding(&crashed, &new).is_err());
    disk.run(&DiskTask::RemoveFolder(new.clone())).unwrap();
    assert!(holding(&disk, &new).is_err());
}

#[test]
fn files_come_in_the_order_of_paths() {
    let (disk, dir) = disk_with_dir();
    for name in ["b", "a.x", "a/z", "a/y/x"] {
        let path = dir.join(name);
        disk.create_folder(path.parent().unwrap()).unwrap();
        disk.open(&path, OpenMode::Create).unwrap().write_at(&[name.as_bytes()], 0).unwrap();
    }
    let expected = [("/data/a/y/x", 5), ("/data/a/z", 3), ("/data/a.x", 3), ("/data/b", 1)];
    assert_eq!(disk.files(), expected.map(|(path, length)| (PathBuf::from(path), length)));
    assert!(disk.files().is_sorted());
}

#[test]
fn a_flipped_bit_survives_every_crash_outcome() {
    let (disk, dir) = disk_with_dir();
    let path = dir.join("f");
    let file = disk.open(&path, OpenMode::Create).unwrap();
    file.write_at(&[&[0; 600]], 0).unwrap();
    file.sync().unwrap();
    disk.run(&DiskTask::SyncFolder(dir.clone())).unwrap();
    file.write_at(&[&[0xf0; 4]], 510).unwrap();
    let pending = disk.pending().len();
    assert!(disk.flip_bit(&path, 8 * 511 + 2));
    assert!(disk.flip_bit(&path, 8 * 599 + 7));
    assert_eq!(disk.pending().len(), pending, "as unsynced as before");
    let at = |disk: &MemoryDisk, position: usize| content(disk, &path).unwrap()[position];
    assert_eq!([at(&disk, 510), at(&disk, 511), at(&disk, 599)], [0xf0, 0xf4, 0x80]);
    let lost = disk.crash(|_| Fate::Lost);
    assert_eq!([at(&lost, 510), at(&lost, 511), at(&lost, 599)], [0, 0x04, 0x80]);
    file.sync().unwrap();
    let lost = disk.crash(|_| Fate::Lost);
    assert_eq!([at(&lost, 510), at(&lost, 511), at(&lost, 599)], [0xf0, 0xf4, 0x80]);
    assert!(!disk.flip_bit(&path, 8 * 600), "the file ends there");
    assert!(!disk.flip_bit(&dir, 0), "a folder");
    assert!(!disk.flip_bit(&dir.join("g"), 0), "no such file");
}

/// A disk with two synced files of 1024 bytes each. The first is filled with the byte 1, the second with the byte 2.
fn disk_with_two_files() -> (MemoryDisk, [PathBuf; 2]) {
    let (disk, dir) = disk_with_dir();
    let paths = [dir.join("f"), dir.join("g")];
    for (path, byte) in paths.iter().zip([1, 2]) {
        let file = disk.open(path, OpenMode::Create).unwrap();
        file.write_at(&[&[byte; 1024]], 0).unwrap();
        file.sync().unwrap();
    }
    disk.run(&DiskTask::SyncFolder(dir)).unwrap();
    (disk, paths)
}

#[test]
fn a_misdirected_write_replaces_what_it_hits_and_leaves_a_hole() {
    let (disk, [path, other]) = disk_with_two_files();
    let file = disk.open(&path, OpenMode::ReadWrite).unwrap();
    let write = disk.writes() + 1;
    let misdirect = Misdirect { write, file: None, sector: 1 };
    disk.plan_failures(|plan| plan.misdirect = Some(misdirect));
    file.write_at(&[&[7; 100]], 1024).unwrap();
    file.write_at(&[&[8; 40], &[9; 60]], 1124).unwrap();
    file.write_at(&[&[7; 100]], 1224).unwrap();
    let hit = [&[1; 512][..], &[8; 40], &[9; 60], &[1; 412]].concat();
    let expected = [&hit[..], &[7; 100], &[0; 100], &[7; 100]].concat();
    assert_eq!(content(&disk, &path).unwrap(), expected);
    assert_eq!(content(&disk.crash(|_| Fate::Lost), &path).unwrap(), hit);
    file.sync().unwrap();
    assert_eq!(content(&disk.crash(|_| Fate::Lost), &path).unwrap(), expected);
    assert_eq!(content(&disk, &other).unwrap(), [2; 1024]);
}

#[test]
fn a_misdirected_write_hits_another_file_without_extending_it() {
    let (disk, [path, other]) = disk_with_two_files();
    let file = disk.open(&path, OpenMode::ReadWrite).unwrap();
    let misdirected = |to: &Path, sector| {
        let misdirect = Misdirect { write: disk.writes(), file: Some(to.to_owned()), sector };
        disk.plan_failures(|plan| plan.misdirect = Some(misdirect));
        file.write_at(&[&[7; 600]], 0).unwrap();
    };
    misdirected(&other, 1);
    assert_eq!(content(&disk, &other).unwrap(), [[2; 512], [7; 512]].concat());
    misdirected(&other, 2);
    misdirected(&other, u64::MAX);
    misdirected(&other.join("none"), 0);
    let found = disk.crash(|_| Fate::Lost);
    assert_eq!(content(&found, &other).unwrap(), [[2; 512], [7; 512]].concat());
    assert_eq!(content(&disk, &path).unwrap(), [1; 1024], "nothing came where it should");
}

#[test]
fn a_disk_and_its_trace_agree_on_the_pending_effects() {
    let (disk, dir) = disk_with_dir();
    let dirs = ["x", "y", "z"].map(|name| dir.join(name));
    dirs.iter().for_each(|dir| disk.create_folder(dir).unwrap());
    disk.record();
    let mut drawn = 1u64;
    let mut below = |bound: u64| {
        drawn = drawn.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (drawn >> 33) % bound
    };
    let mut expected = Vec::new();
    let mut lost = Vec::new();
    for _ in 0..800 {
        let kind = below(8);
        let mut name = || dirs[below(3) as usize].join(format!("f{}", below(4)));
        let (path, other) = (name(), name());
        let dir = path.parent().unwrap();
        match kind {
            0..=3 => {
                let file = disk.open(&path, OpenMode::Create).unwrap();
                match kind {
                    0 => file.sync().unwrap(),
                    1 => file.set_length(below(2000)).unwrap(),
                    _ => file.write_at(&[&[kind as u8; 700]], below(2000)).unwrap(),
                }
            }
            4 => disk.run(&DiskTask::Unlink(path)).unwrap(),
            5 | 6 => drop(disk.rename(&path, &other)),
            _ => disk.run(&DiskTask::SyncFolder(dir.to_owned())).unwrap(),
        }
        disk.mark(0);
        expected.push(disk.pending());
        lost.push(disk.crash(|_| Fate::Lost).fingerprint());
    }
    let trace = disk.take_trace();
    let mut moment = trace.start();
    let (mut found, mut found_lost) = (Vec::new(), Vec::new());
    for step in trace.steps() {
        moment.advance(step);
        if let TraceStep::Mark(_) = step {
            found.push(moment.pending().to_vec());
            found_lost.push(moment.crash(&[]).fingerprint());
        }
    }
    assert!(expected.iter().any(|pending| pending.len() > 20));
    assert!(found == expected);
    assert_eq!(found_lost, lost);
}

#[test]
fn a_full_disk_creates_nothing_but_overwrites_renames_and_removes() {
    let (disk, dir) = disk_with_dir();
    let paths = ["f", "g", "h"].map(|name| dir.join(name));
    let file = disk.open(&paths[0], OpenMode::Create).unwrap();
    disk.plan_failures(|plan| plan.capacity_bytes = Some(8));
    assert!(file.reserve(8).is_ok());
    assert!(file.reserve(9).unwrap_err().is_full());
    file.write_at(&[b"abcdefgh"], 0).unwrap();
    assert!(disk.open(&paths[1], OpenMode::Create).unwrap_err().is_full());
    assert!(disk.open(&paths[1], OpenMode::Read).unwrap_err().is_not_found(), "no name is left");
    assert!(disk.create_folder(&paths[1]).unwrap_err().is_full());
    file.write_at(&[b"BC"], 1).unwrap();
    assert!(file.write_at(&[b"Hi"], 7).unwrap_err().is_full());
    let pending = disk.pending().len();
    assert!(file.write_at(&[b"i"], 8).unwrap_err().is_full());
    assert_eq!(disk.pending().len(), pending, "nothing was written");
    disk.rename(&paths[0], &paths[1]).unwrap();
    assert_eq!(content(&disk, &paths[1]).unwrap(), b"aBCdefgH");
    file.set_length(7).unwrap();
    disk.open(&paths[2], OpenMode::Create).unwrap();
    assert_eq!(disk.space(&dir).unwrap().usable_bytes, 1);
}

#[test]
fn a_removed_file_takes_room_until_it_is_closed() {
    let (disk, dir) = disk_with_dir();
    let (path, other) = (dir.join("f"), dir.join("g"));
    disk.plan_failures(|plan| plan.capacity_bytes = Some(100));
    let usable = |disk: &MemoryDisk| disk.space(&dir).unwrap().usable_bytes;
    let file = disk.open(&path, OpenMode::Create).unwrap();
    file.write_at(&[&[1; 60]], 0).unwrap();
    disk.run(&DiskTask::Unlink(path.clone())).unwrap();
    let mut byte = [0];
    assert_eq!(file.read_at(&mut byte, 59).unwrap(), 1);
    assert_eq!(usable(&disk), 40);
    let left = disk.kill();
    left.plan_failures(|plan| plan.capacity_bytes = Some(100));
    assert_eq!(usable(&left), 100, "the process closed it");
    drop(file);
    assert_eq!(usable(&disk), 100);
    // Renaming over an existing file frees the replaced file's space.
    for path in [&path, &other] {
        disk.open(path, OpenMode::Create).unwrap().write_at(&[&[2; 30]], 0).unwrap();
    }
    disk.rename(&path, &other).unwrap();
    assert_eq!(usable(&disk), 70);
    disk.rename(&other, &other).unwrap();
    assert_eq!(content(&disk, &other).unwrap(), [2; 30]);
    disk.run(&DiskTask::RemoveFolder(dir.clone())).unwrap();
    assert_eq!(usable(&disk), 100);
}

#[test]
fn a_rename_replaces_only_an_entry_of_the_same_kind() {
    let (disk, dir) = disk_with_dir();
    let [file, empty, holding] = ["f", "e", "h"].map(|name| dir.join(name));
    disk.open(&file, OpenMode::Create).unwrap();
    disk.create_folder(&empty).unwrap();
    disk.create_folder(&holding.join("below")).unwrap();
    let kind = |from: &Path, to: &Path| disk.rename(from, to).unwrap_err().kind();
    assert_eq!(kind(&file, &empty), io::ErrorKind::IsADirectory);
    assert_eq!(kind(&empty, &file), io::ErrorKind::NotADirectory);
    assert_eq!(kind(&empty, &holding), io::ErrorKind::DirectoryNotEmpty);
    disk.rename(&holding, &empty).unwrap();
    assert_eq!(disk.list(&empty).unwrap().len(), 1);
}

#[test]
fn unreachable_files_are_garbage_collected() {
    let (disk, dir) = disk_with_dir();
    let kept = dir.join("kept");
    disk.open(&kept, OpenMode::Create).unwrap().write_at(&[b"kept"], 0).unwrap();
    let mut most = 0;
    for n in 0..500 {
        let (below, renamed) = (dir.join(format!("d{n}")), dir.join(format!("r{n}")));
        disk.create_folder(&below).unwrap();
        let file = disk.open(&below.join("f"), OpenMode::Create).unwrap();
        file.write_at(&[&[1; 100]], 0).unwrap();
        if n % 2 == 0 {
            file.sync().unwrap();
            disk.run(&DiskTask::SyncFolder(below.clone())).unwrap();
        }
        drop(file);
        disk.rename(&below, &renamed).unwrap();
        disk.run(&DiskTask::SyncFolder(dir.clone())).unwrap();
        disk.run(&DiskTask::RemoveFolder(renamed)).unwrap();
        let state = disk.state.lock();
        most = most.max(state.pending.in_order().len() + state.durable.node_count());
    }
    assert!(most < 250, "{most}");
    assert_eq!(content(&disk.crash(|_| Fate::Kept), &kept).unwrap(), b"kept");
    let lost = disk.crash(|_| Fate::Lost);
    let last = dir.join("r499");
    assert_eq!(lost.list(&dir).unwrap().len(), 2, "its removal was not synced");
    assert_eq!(lost.list(&last).unwrap().len(), 0);
}

#[test]
fn garbage_collection_does_not_change_crash_outcomes() {
    let (disk, dir) = disk_with_dir();
    let (remembering, _) = disk_with_dir();
    remembering.record();
    let mut drawn = 7u64;
    let mut below = |bound: u64| {
        drawn = drawn.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (drawn >> 33) % bound
    };
    let kept = |salt: u64| {
        move |effect: &PendingEffect| {
            let text = format!("{effect:?}");
            let mixed = text
                .bytes()
                .fold(salt, |mixed, byte| (mixed ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3));
            if mixed >> 40 & 1 == 1 { Fate::Kept } else { Fate::Lost }
        }
    };
    for step in 0..700 {
        let kind = below(9);
        let mut name = || dir.join(format!("d{}", below(3)));
        let (path, other) = (name(), name());
        let (path, other) = match kind {
            5..=7 => (path, other),
            _ => (path.join(format!("f{}", below(3))), other.join(format!("f{}", below(3)))),
        };
        let (position, above) = (below(2000), below(2) == 0);
        for disk in [&disk, &remembering] {
            match kind {
                0..=2 => {
                    disk.create_folder(path.parent().unwrap()).unwrap();
                    let file = disk.open(&path, OpenMode::Create).unwrap();
                    file.write_at(&[&[step as u8; 700]], position).unwrap();
                    if kind == 0 {
                        file.sync().unwrap();
                    }
                }
                3 => disk.run(&DiskTask::Unlink(path.clone())).unwrap(),
                4 | 5 => drop(disk.rename(&path, &other)),
                6 => disk.run(&DiskTask::RemoveFolder(path.clone())).unwrap(),
                _ => {
                    let synced = if above { dir.clone() } else { path.clone() };
                    drop(disk.run(&DiskTask::SyncFolder(synced)));
                }
            }
        }
        assert_eq!(disk.fingerprint(), remembering.fingerprint());
        if step % 20 == 0 {
            for salt in 0..3 {
                let found = disk.crash(kept(salt)).fingerprint();
                assert_eq!(found, remembering.crash(kept(salt)).fingerprint(), "step {step}");
            }
        }
    }
    assert!(disk.pending().len() < remembering.pending().len() / 2);
}
