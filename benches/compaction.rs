//! What compacting a log costs, in CPU time of the calling thread for each GB that was read to be written
//! anew, and how much memory the process had at most.
//!
//! `TMPDIR=/on/a/real/disk cargo bench -p headwater-benches --bench compaction -- --gb 4 --keys 10000000`.
//! Records have 1 KB and keys drawn from so many; they come in batches of 16, or of `--batch`. With
//! `--keep FOLDER` the log is written there and stays, for another broker to compact; `--only-write`
//! leaves it as it is.

#![allow(missing_docs, clippy::unwrap_used, clippy::expect_used, clippy::print_stdout)]

use headwater_log::{
    AppendOptions, CleaningStep, Disk, DiskOptions, KeyMap, Log, LogConfig, LogIdentity, OpenKind,
    RealDisk, Taken,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord};
use headwater_types::{LeaderEpoch, PartitionIndex, SplitMix64, Uuid};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

const NOW_MS: i64 = 1_700_000_000_000;
/// `log.cleaner.dedupe.buffer.size` and its load factor, as in Kafka.
const MAP_BYTES: usize = 128 << 20;
const LOAD_FACTOR: f64 = 0.9;

/// CPU time of this thread in seconds.
fn cpu_seconds() -> f64 {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    text.split(' ').next().and_then(|ns| ns.parse::<f64>().ok()).unwrap_or(0.0) / 1e9
}

/// Most memory that the process had, in MB.
fn resident_mb() -> f64 {
    let text = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kb = line.and_then(|line| line.trim().split(' ').next()?.parse::<f64>().ok());
    kb.unwrap_or(0.0) / 1000.0
}

fn open(disk: &Arc<dyn Disk>, folder: &Path, kind: OpenKind) -> Log {
    let identity = LogIdentity {
        topic: "compaction".into(),
        topic_id: Uuid([1; 16]),
        partition: PartitionIndex(0),
    };
    let config = LogConfig {
        cleanup_compact: true,
        cleanup_delete: false,
        segment_bytes: 256 << 20,
        timestamp_after_max_ms: i64::MAX,
        file_delete_delay_ms: 0,
        ..LogConfig::default()
    };
    let path = folder.join("compaction-0");
    Log::open(Arc::clone(disk), &path, identity, Arc::new(config), NOW_MS, kind).unwrap()
}

fn sync(log: &mut Log, disk: &dyn Disk) {
    while let Some(plan) = log.begin_sync() {
        let result = plan.run(disk);
        log.complete_sync(plan, result).unwrap();
    }
}

fn write(log: &mut Log, disk: &dyn Disk, bytes: u64, keys: u64, batch: usize) {
    let value = vec![b'v'; 1000];
    let mut random = SplitMix64::new(1);
    while log.size_bytes() < bytes {
        let mut builder = BatchBuilder::with_capacity(BatchOptions::default(), batch * 1_100);
        for _ in 0..batch {
            let key = format!("key-{:016}", random.draw() % keys);
            let (key, value) = (Some(key.as_bytes()), Some(value.as_slice()));
            let record = NewRecord { timestamp: NOW_MS, key, value, ..NewRecord::default() };
            builder.push(record).unwrap();
        }
        let batch = vec![builder.finish().unwrap()];
        log.append_as_leader(batch, LeaderEpoch(0), NOW_MS, AppendOptions::default()).unwrap();
        if log.sync_due(NOW_MS) {
            sync(log, disk);
        }
    }
    log.roll(NOW_MS).unwrap();
    sync(log, disk);
}

fn compact(log: &mut Log, map: &mut KeyMap) {
    let (started, before) = (Instant::now(), cpu_seconds());
    let Some(mut cleaning) = log.begin_cleaning(log.log_end(), NOW_MS).unwrap() else { return };
    loop {
        if let CleaningStep::Ready { .. } = cleaning.step(map, 8 << 20, NOW_MS).unwrap()
            && log.take_cleaned(&mut cleaning, NOW_MS).unwrap() != Taken::More
        {
            break;
        }
        log.tidy_up(NOW_MS, log.log_end()).unwrap();
    }
    let (cpu, stats) = (cpu_seconds() - before, cleaning.stats());
    let gb = stats.bytes_read as f64 / 1e9;
    println!(
        "{gb:.2} GB read, {:.2} GB written, {} keys: {cpu:.2} CPU-s, {:.3} CPU-s/GB, {:.1} s, {:.0} MB resident",
        stats.bytes_written as f64 / 1e9,
        stats.keys,
        cpu / gb,
        started.elapsed().as_secs_f64(),
        resident_mb(),
    );
}

fn main() {
    let words: Vec<String> = std::env::args().collect();
    let value = |name: &str| {
        let at = words.iter().position(|word| word == name)?;
        words.get(at + 1).cloned()
    };
    let gb: f64 = value("--gb").map_or(1.0, |text| text.parse().unwrap());
    let keys: u64 = value("--keys").map_or(1_000_000, |text| text.parse().unwrap());
    let batch: usize = value("--batch").map_or(16, |text| text.parse().unwrap());
    let temporary = tempfile::tempdir().unwrap();
    let folder = value("--keep").map_or(temporary.path().to_owned(), PathBuf::from);
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::start(DiskOptions::default()).unwrap());
    let mut log = open(&disk, &folder, OpenKind::UNKNOWN);
    write(&mut log, &*disk, (gb * 1e9) as u64, keys, batch);
    if words.iter().any(|word| word == "--only-write") {
        log.close_clean().unwrap();
        return;
    }
    let mut map = KeyMap::new(MAP_BYTES, LOAD_FACTOR, [1, 2]);
    // Where the keys do not fit it takes more than one.
    while log.cleanable(log.log_end(), NOW_MS).unwrap().cleanable_bytes > 0 {
        compact(&mut log, &mut map);
    }
}
