//! `.headwater-clock` in each log directory holds the steady time of the last save, and the gaps before it.
//!
//! The first line is the number of the save, and the second the time in ms. Each further line is a gap, oldest first: its size and its age, both in ms.

use super::gaps::SavedGap;
use crate::storage::log_dir::BrokerLogDir;
use headwater_log::{read_whole, write_whole_durably};
use std::sync::Arc;

const FILE: &str = ".headwater-clock";
const FILE_BYTES_MAX: u64 = 4_096;

/// The state that a restart keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Saved {
    /// No stamp since the save is earlier than this.
    pub time_ms: i64,
    pub gaps: Vec<SavedGap>,
}

/// Reads the last save with its number. Ignores a file that cannot be read.
pub(super) fn read(log_dirs: &[Arc<BrokerLogDir>]) -> Option<(u64, Saved)> {
    let all = log_dirs.iter().filter_map(|log_dir| {
        let bytes = read_whole(&**log_dir.disk(), &log_dir.path().join(FILE), FILE_BYTES_MAX);
        parse(str::from_utf8(&bytes.ok()??).ok()?)
    });
    all.max_by_key(|(number, _)| *number)
}

/// Writes the file in each working log directory. Returns whether any has it now.
pub(super) fn write(log_dirs: &[Arc<BrokerLogDir>], number: u64, saved: &Saved) -> bool {
    let (text, mut is_written) = (format(number, saved), false);
    for log_dir in log_dirs.iter().filter(|log_dir| !log_dir.has_failed()) {
        match write_whole_durably(&**log_dir.disk(), &log_dir.path().join(FILE), text.as_bytes()) {
            Ok(()) => is_written = true,
            // The failed sync may have lost the directory entries of other files too.
            Err(error) if error.is_sync_failure() && !error.is_retriable_full() => {
                log_dir.mark_failed(&error);
            }
            // The older file stays, and the next save tries again.
            Err(_) => {}
        }
    }
    is_written
}

fn format(number: u64, saved: &Saved) -> String {
    let gaps = saved.gaps.iter().map(|gap| format!("{} {}\n", gap.size_ms, gap.age_ms));
    format!("{number}\n{}\n{}", saved.time_ms, gaps.collect::<String>())
}

fn parse(text: &str) -> Option<(u64, Saved)> {
    let mut lines = text.strip_suffix('\n')?.lines();
    let number = lines.next()?.parse().ok()?;
    let time_ms = lines.next()?.parse().ok()?;
    let gaps = lines.map(|line| {
        let (size, age) = line.split_once(' ')?;
        Some(SavedGap { size_ms: size.parse().ok()?, age_ms: age.parse().ok()? })
    });
    Some((number, Saved { time_ms, gaps: gaps.collect::<Option<_>>()? }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_round_trips_and_a_damaged_one_is_ignored() {
        let saved = Saved { time_ms: 1_700, gaps: vec![SavedGap { size_ms: 30, age_ms: 7 }] };
        assert_eq!(format(4, &saved), "4\n1700\n30 7\n");
        assert_eq!(parse("4\n1700\n30 7\n"), Some((4, saved)));
        for damaged in ["", "17", "4\n1700\n30\n", "4\n1700\n-30 7\n", "\0\0\0\n"] {
            assert_eq!(parse(damaged), None, "{damaged:?}");
        }
    }
}
