//! Tests many crashes in a row, so that each startup sees the leftovers of all earlier kills and power cuts.
//!
//! [`enumerate`](crate::enumerate) tries only one crash at a time. Some bugs need several: one recovery works around a
//! torn file, and a later recovery trusts that file.

use crate::enumerate::{describe, fates_of, panic_text};
use crate::protocols::{CHAIN_STEPS, config, empty};
use crate::random::Random;
use crate::recover::{self, LOG_DIR};
use crate::world::{World, identity};
use headwater_log::check::{CheckOptions, CheckpointedState, Finding, Meaning, check_partition};
use headwater_log::{Disk, Fate, Log, LogConfig, PendingEffect, TraceStep};
use headwater_types::buggify;
use std::path::Path;

/// The most crashes in one chain.
const CRASHES_MAX: usize = 10;
/// The maximum number of workload steps between a startup and the next crash.
const STEPS_MAX: usize = 12;
/// One seed in this many begins with `BURST_COMMITS` small commits. Without them, a whole-block write of the journal
/// would hardly ever follow another.
const BURST_EVERY: u64 = 16;
const BURST_COMMITS: usize = 100;

/// Runs the sequence of crashes for a seed. If `is_shown`, prints each disk change.
pub fn run(seed: u64, is_shown: bool) -> Result<(), String> {
    // Enable fault injection, because otherwise a log writes a checkpoint only after many megabytes.
    buggify::arm(seed);
    let burst = if seed.is_multiple_of(BURST_EVERY) { BURST_COMMITS } else { 0 };
    let outcome = std::panic::catch_unwind(|| run_workload(Random::new(seed), burst, is_shown));
    buggify::disarm();
    outcome.map_err(|panic| panic_text(&*panic))
}

fn run_workload(mut random: Random, mut burst: usize, is_shown: bool) {
    let config = LogConfig {
        journaled: !random.once_in(3),
        cleanup_compact: random.once_in(3),
        ..config(&mut random)
    };
    // Each sequence of crashes omits some kinds of workload steps, so that the remaining kinds interact more often.
    let mut steps = CHAIN_STEPS.to_vec();
    steps.retain(|_| random.once_in(2));
    steps.push(CHAIN_STEPS[random.below(2)]);
    let mut world = World::on(empty(), config, random);
    for partition in 0..world.random.within(1, 2) {
        world.model.log_mut(&identity("t", 1, partition as i32));
    }
    world.marks[0].model = world.model.clone();
    for _ in 0..world.random.within(2, CRASHES_MAX) {
        start(&mut world);
        for _ in 0..std::mem::take(&mut burst) {
            let log = world.any_log();
            world.append(&log, 1, 1);
            world.sync_all();
        }
        let most = world.random.within(0, STEPS_MAX);
        for _ in 0..world.random.within(0, most) {
            steps[world.random.below(steps.len())](&mut world);
        }
        if world.random.once_in(2) {
            stop_in_two_steps(&mut world);
        }
        crash(&mut world, is_shown);
        if world.random.once_in(8) {
            start_and_stop_without_logs(&mut world);
        }
    }
    start(&mut world);
    stop_and_verify(&mut world);
}

/// Opens the log directory, and checks that it has all acknowledged data and no damage.
fn start(world: &mut World) {
    world.start();
    if let Some(damage) = world.logs.values().find_map(Log::damage) {
        panic!("{damage}");
    }
}

/// Shuts down cleanly in two steps, as a broker does: first syncs the indexes, then closes the logs.
fn stop_in_two_steps(world: &mut World) {
    for log in world.logs.values_mut() {
        let Some(plan) = log.prepare_close().unwrap() else { continue };
        let synced = world.disk.run(&world.log_dir.as_ref().unwrap().closing_task([&plan]));
        log.end_close(Some(plan), synced).unwrap();
    }
    world.stop();
}

/// Opens and cleanly closes the log directory without opening any log. A broker can do this, because it opens a log
/// only once the metadata lists it.
fn start_and_stop_without_logs(world: &mut World) {
    world.allow_clean_stop();
    let opened = recover::open(&world.disk, &[], &world.config, 0xcc).unwrap();
    opened.log_dir.close_clean(&[], 7).unwrap();
}

/// Rewinds the disk to a random point since the last crash, and simulates a process kill or a power cut there.
fn crash(world: &mut World, is_shown: bool) {
    let trace = world.disk.take_trace();
    let undone_max = world.random.within(0, trace.steps().len());
    let done = trace.steps().len() - world.random.within(0, undone_max);
    let (mut moment, mut mark) = (trace.start(), 0);
    for step in &trace.steps()[..done] {
        moment.advance(step);
        match step {
            TraceStep::Mark(next) => mark = *next as usize,
            TraceStep::Effect(effect) if is_shown => println!("{}", describe(effect)),
            synced if is_shown => println!("{synced:?}"),
            _ => {}
        }
    }
    let fates: Option<Vec<Fate>> = (!world.random.once_in(3))
        .then(|| moment.pending().iter().map(|effect| fate(effect, &mut world.random)).collect());
    if is_shown {
        println!("{}", if fates.is_some() { "POWER CUT" } else { "KILL" });
        for (effect, fate) in moment.pending().iter().zip(fates.iter().flatten()) {
            println!("  {fate:?}: {}", describe(effect));
        }
    }
    world.rewind(fates.map_or_else(|| moment.kill(), |fates| moment.crash(&fates)), mark);
}

fn fate(effect: &PendingEffect, random: &mut Random) -> Fate {
    let mut fates = fates_of(effect);
    if let PendingEffect::Write { bytes, .. } = effect {
        fates.push(Fate::Cut(random.below(bytes.len())));
    }
    if random.once_in(2) { Fate::Kept } else { fates[random.below(fates.len())] }
}

/// Shuts down cleanly, and asserts that all files pass the checks of `log verify --deep`.
fn stop_and_verify(world: &mut World) {
    let place = |log: &Log| {
        let checkpointed_state = CheckpointedState {
            clean_stop: true,
            recovery_point: Some(log.log_end()),
            log_start: log.log_start(),
            high_watermark: None,
        };
        (Path::new(LOG_DIR).join(log.identity().dir_name()), checkpointed_state)
    };
    let logs: Vec<_> =
        world.logs.values().filter(|log| log.segments_count() > 0).map(place).collect();
    world.stop();
    world.run_submitted(usize::MAX);
    for (dir, checkpointed_state) in logs {
        let deep = CheckOptions { deep: true };
        let report =
            check_partition(&world.disk, &dir, &checkpointed_state, deep, &mut |_| {}).unwrap();
        if let Some(finding) = report.findings.iter().find(|finding| !is_ignored_by_starts(finding))
        {
            panic!("{finding}");
        }
    }
}

/// Whether a finding of the log check is harmless because startup handles it: leftover files are removed, and a
/// snapshot with a wrong checksum is ignored.
fn is_ignored_by_starts(finding: &Finding) -> bool {
    let is_snapshot = finding.file.extension().is_some_and(|is| is == "snapshot");
    finding.meaning == Meaning::Leftover || is_snapshot && !finding.problem.contains("offset")
}
