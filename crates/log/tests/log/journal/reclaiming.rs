//! Tests that with many logs, the fsyncs that free a journal file for reuse are spread over time.

use super::*;

const LOGS: usize = 300;
const FILE_BYTES: u64 = 64 * 1024;

/// Appends to the logs round-robin, and commits after each append. With `has_threads`, the background tasks run after
/// each commit. Returns the highest fsync count of any one commit, and of the tasks after any one commit.
fn rounds(world: &mut World, appends: std::ops::Range<usize>, has_threads: bool) -> (u64, u64) {
    let (mut of_commit, mut of_tasks) = (0, 0);
    for append in appends {
        world.append(append % LOGS, 100);
        of_commit = of_commit.max(world.commit());
        let before = world.disk.syncs();
        while has_threads && world.disk.run_submitted().is_some() {}
        of_tasks = of_tasks.max(world.disk.syncs() - before);
    }
    (of_commit, of_tasks)
}

fn assert_a_power_cut_takes_nothing(world: &World) {
    let after = World::on(world.disk.crash(|_| Fate::Lost), LOGS as i32, FILE_BYTES);
    assert_eq!(after.ends(), world.ends());
    for (found, written) in after.logs.iter().zip(&world.logs) {
        assert_eq!(read_all(found, Offset(0)), read_all(written, Offset(0)));
    }
}

#[test]
fn the_syncs_of_many_logs_are_spread_and_no_commit_waits_for_them() {
    let mut world = World::new(LOGS as i32, FILE_BYTES);
    for start in (0..3_500).step_by(700) {
        let (of_commit, of_tasks) = rounds(&mut world, start..start + 700, true);
        // Switching journal files takes two syncs in addition to the commit's own.
        assert!(of_commit <= 3, "{of_commit}");
        // Background fsyncs must be spread over many commits. Each new log needs up to four, which become due as the
        // journal file fills. Allow 5 % of the total after one commit, because the preamble alone fills 5 % of this
        // small file.
        assert!((1..=4 * LOGS as u64 / 20).contains(&of_tasks), "{of_tasks}");
        assert_a_power_cut_takes_nothing(&world);
    }
    let bytes = world.files_length(".headwater-journal");
    assert!((2 * FILE_BYTES + 1..=16 * FILE_BYTES).contains(&bytes), "{bytes} bytes");
}

#[test]
fn a_file_stops_growing_if_the_background_syncs_do_not_run() {
    let mut world = World::new(LOGS as i32, FILE_BYTES);
    let (of_commit, _) = rounds(&mut world, 0..4_500, false);
    assert!(of_commit >= LOGS as u64, "{of_commit}");
    for name in [".headwater-journal-0", ".headwater-journal-1"] {
        assert!(world.files_length(name) <= 8 * FILE_BYTES);
    }
    assert_a_power_cut_takes_nothing(&world);
}

/// Deleting a partition frees disk space, but must be recorded in the journal. If the journal could not switch files,
/// the disk would stay full.
#[test]
fn the_journal_switches_files_if_the_current_one_cannot_grow_on_a_full_disk() {
    let mut world = World::new(LOGS as i32, FILE_BYTES);
    for append in 0..4_500 {
        if world.files_length(".headwater-journal") > 2 * FILE_BYTES {
            break;
        }
        rounds(&mut world, append..append + 1, false);
    }
    world.disk.plan_failures(|plan| plan.capacity_bytes = Some(0));
    assert!(world.log_dir.forget_end(&identity_of(0)).is_err(), "the file has tried to grow");
    world.log_dir.forget_end(&identity_of(0)).unwrap();
    assert_a_power_cut_takes_nothing(&world);
}
