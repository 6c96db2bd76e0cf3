//! The embedded log beside a plain file, on the file system of the temporary directory. Both get 64 records for each
//! sync. The file gets one write for each sync, which is its best case.

#![allow(clippy::unwrap_used, clippy::print_stdout)]

use headwater_log::EmbeddedLog;
use std::io::Write;
use std::time::Instant;

const RECORDS_PER_SYNC: usize = 64;
const SYNCS: usize = 1_500;
/// Pairs of runs.
const ROUNDS: usize = 5;

fn main() {
    println!("{:>12} {:>14} {:>14} {:>6}", "record bytes", "file, 1/s", "log, 1/s", "ratio");
    for bytes in [100, 1_000] {
        let value = vec![b'v'; bytes];
        for _ in 0..ROUNDS {
            let directory = tempfile::tempdir().unwrap();
            let mut file = std::fs::File::create(directory.path().join("plain")).unwrap();
            let plain = rate(|| {
                file.write_all(&value.repeat(RECORDS_PER_SYNC)).unwrap();
                file.sync_data().unwrap();
            });
            let mut log = EmbeddedLog::open(directory.path().join("log")).unwrap();
            let embedded = rate(|| {
                (0..RECORDS_PER_SYNC).for_each(|_| _ = log.append(&value).unwrap());
                log.sync().unwrap();
            });
            println!("{bytes:>12} {plain:>14.0} {embedded:>14.0} {:>6.2}", embedded / plain);
        }
    }
}

/// Records per second.
fn rate(mut write_and_sync: impl FnMut()) -> f64 {
    let began = Instant::now();
    (0..SYNCS).for_each(|_| write_and_sync());
    (SYNCS * RECORDS_PER_SYNC) as f64 / began.elapsed().as_secs_f64()
}
