//! Checks `EmbeddedLog` through its public calls alone: a power cut at every step of a seeded run, and flipped bits.

use crate::enumerate::fates_of;
use crate::protocols::empty;
use crate::random::Random;
use headwater_log::{EmbeddedError, EmbeddedLog, EmbeddedOptions, MemoryDisk, TraceStep};
use std::sync::Arc;
use std::time::Instant;

const CALLS: usize = 40;
const FLIPS: usize = 40;

/// The offsets that the program may rely on, between two calls.
#[derive(Clone, Copy, Debug, Default)]
struct Promise {
    /// The start after the last trim that has returned.
    start_min: u64,
    /// The start after the last trim that has begun.
    start_max: u64,
    synced_end: u64,
}

/// Runs `count` seeds from `first` on, prints the failures, and returns whether all passed.
pub fn check(first: u64, count: u64) -> bool {
    let (began, mut states, mut failures) = (Instant::now(), 0, 0);
    for seed in first..first + count {
        match std::panic::catch_unwind(|| run(seed)).unwrap_or(Err("a panic".to_owned())) {
            Ok(checked) => states += checked,
            Err(problem) => {
                println!("FAILED --embedded 1 --seed {seed}: {problem}");
                failures += 1;
            }
        }
    }
    let seconds = began.elapsed().as_secs_f64();
    println!("embedded log: {states} states in {seconds:.1} s, {failures} failures");
    failures == 0
}

fn open(disk: &MemoryDisk) -> Result<EmbeddedLog, EmbeddedError> {
    let options = EmbeddedOptions::default().segment_bytes(1_024).disk(Arc::new(disk.clone()));
    EmbeddedLog::open_with("/data", options)
}

/// A record's value follows from its offset. Some values are larger than a segment.
fn value(offset: u64) -> Vec<u8> {
    let bytes = [0, 20, 150, 400, 1_500][Random::new(offset).below(5)];
    offset.to_string().into_bytes().into_iter().cycle().take(bytes).collect()
}

fn run(seed: u64) -> Result<usize, String> {
    let (mut random, disk) = (Random::new(seed), empty());
    disk.record();
    let (mut promise, mut promises) = (Promise::default(), vec![Promise::default()]);
    let mut publish = |promise| {
        disk.mark(promises.len() as u64);
        promises.push(promise);
    };
    let text = |error: EmbeddedError| error.to_string();
    let mut log = open(&disk).map_err(text)?;
    for _ in 0..CALLS {
        match random.below(12) {
            0..6 => drop(log.append(value(log.end())).map_err(text)?),
            6..9 => {
                log.sync().map_err(text)?;
                promise.synced_end = log.end();
            }
            9 => {
                promise.start_max = random.within(log.start() as usize, log.end() as usize) as u64;
                publish(promise);
                log.trim(promise.start_max).map_err(text)?;
                promise.start_min = promise.start_max;
            }
            10 => while disk.run_submitted().is_some() {},
            _ => {
                promise.synced_end = log.end();
                log.close().map_err(text)?;
                publish(promise);
                while disk.run_submitted().is_some() {}
                log = open(&disk).map_err(text)?;
            }
        }
        publish(promise);
    }
    let trace = disk.take_trace();
    let (mut moment, mut current, mut states) = (trace.start(), promises[0], 0);
    for (number, step) in trace.steps().iter().enumerate() {
        moment.advance(step);
        if let TraceStep::Mark(mark) = step {
            current = promises[*mark as usize];
        }
        let bias = random.below(3);
        let draw = |fates: Vec<_>| match bias < 2 && !random.once_in(8) {
            true => fates[bias],
            false => fates[random.below(fates.len())],
        };
        let fates: Vec<_> = moment.pending().iter().map(fates_of).map(draw).collect();
        let crashed = if random.once_in(5) { moment.kill() } else { moment.crash(&fates) };
        recover(&crashed, current).map_err(|it| format!("step {number}, {current:?}: {it}"))?;
        states += 1;
    }
    log.sync().map_err(text)?;
    promise.synced_end = log.end();
    let crashed = disk.crash(|_| headwater_log::Fate::Kept);
    log.close().map_err(text)?;
    for _ in 0..FLIPS {
        let damaged = [&crashed, &disk][random.below(2)].crash(|_| headwater_log::Fate::Kept);
        let files: Vec<_> = damaged.files().into_iter().filter(|it| it.1 > 0).collect();
        let (path, length) = &files[random.below(files.len())];
        // A journal is mostly unused space.
        let bit = random.below(8 * (*length).min(20_000) as usize) as u64;
        assert!(damaged.flip_bit(path, bit));
        read_damaged(&damaged, promise).map_err(|it| format!("bit {bit} of {path:?}: {it}"))?;
    }
    Ok(states + FLIPS)
}

/// After a crash, the log has all promised records and no error. It takes another record, which survives a power cut.
fn recover(disk: &MemoryDisk, promise: Promise) -> Result<(), String> {
    let text = |error: EmbeddedError| error.to_string();
    let mut log = open(disk).map_err(text)?;
    let (start, end) = (log.start(), log.end());
    if !(promise.start_min..=promise.start_max).contains(&start) || end < promise.synced_end {
        return Err(format!("the log has the offsets {start}..{end}"));
    }
    log.append(value(end)).and_then(|_| log.sync()).map_err(text)?;
    let mut log = open(&disk.crash(|_| headwater_log::Fate::Lost)).map_err(text)?;
    let records = log.read(start).map_err(text)?.map(|it| it.map(|it| (it.offset, it.value)));
    let expected = (start..=end).map(|offset| (offset, value(offset).into()));
    match records.collect::<Result<Vec<_>, _>>().map_err(text)?.into_iter().eq(expected) {
        true => Ok(()),
        false => Err(format!("the records of {start}..={end} differ")),
    }
}

/// After a flipped bit, each record is right, and an error precedes each gap.
fn read_damaged(disk: &MemoryDisk, promise: Promise) -> Result<(), String> {
    let Ok(mut log) = open(disk) else { return Ok(()) };
    let Ok(records) = log.read(promise.start_min) else { return Err("the start moved".to_owned()) };
    let (mut next, mut has_failed) = (promise.start_min, false);
    for record in records {
        match record {
            Ok(it) if it.value == value(it.offset) && (it.offset == next || has_failed) => {
                (next, has_failed) = (it.offset + 1, false);
            }
            Ok(it) => return Err(format!("offset {} came for {next}", it.offset)),
            Err(_) => has_failed = true,
        }
    }
    match next == promise.synced_end || has_failed {
        true => Ok(()),
        false => Err(format!("the records end silently at {next}, not {}", promise.synced_end)),
    }
}
