//! `.headwater-clock` in each log directory holds the steady time of the last save, and the gaps before it.
//!
//! The first line is the time in ms. Each further line is a gap, oldest first: its size and its age, both in ms.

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

/// Reads the file with the earliest time, which counts the least age. Ignores a file that cannot be read.
pub(super) fn read(log_dirs: &[Arc<BrokerLogDir>]) -> Option<Saved> {
    let all = log_dirs.iter().filter_map(|log_dir| {
        let bytes = read_whole(&**log_dir.disk(), &log_dir.path().join(FILE), FILE_BYTES_MAX);
        parse(str::from_utf8(&bytes.ok()??).ok()?)
    });
    all.min_by_key(|saved| saved.time_ms)
}

/// Writes the file in each working log directory. Returns whether any has it now.
pub(super) fn write(log_dirs: &[Arc<BrokerLogDir>], saved: &Saved) -> bool {
    let (text, mut is_written) = (format(saved), false);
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

fn format(saved: &Saved) -> String {
    let gaps = saved.gaps.iter().map(|gap| format!("{} {}\n", gap.size_ms, gap.age_ms));
    format!("{}\n{}", saved.time_ms, gaps.collect::<String>())
}

fn parse(text: &str) -> Option<Saved> {
    let mut lines = text.strip_suffix('\n')?.lines();
    let time_ms = lines.next()?.parse().ok()?;
    let gaps = lines.map(|line| {
        let (size, age) = line.split_once(' ')?;
        Some(SavedGap { size_ms: size.parse().ok()?, age_ms: age.parse().ok()? })
    });
    Some(Saved { time_ms, gaps: gaps.collect::<Option<_>>()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_round_trips_and_a_damaged_one_is_ignored() {
        let saved = Saved { time_ms: 1_700, gaps: vec![SavedGap { size_ms: 30, age_ms: 7 }] };
        assert_eq!(format(&saved), "1700\n30 7\n");
        assert_eq!(parse("1700\n30 7\n"), Some(saved));
        for damaged in ["", "17", "1700\n30\n", "1700\n-30 7\n", "\0\0\0\n"] {
            assert_eq!(parse(damaged), None, "{damaged:?}");
        }
    }
}
