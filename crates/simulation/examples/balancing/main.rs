//! Runs each seed with the balancer on and off, and checks that the cluster's own decisions do no harm.
//! `cargo xtask simulate --balancing` starts this program, and `docs/contributing/simulation.md` describes it.
//!
//! Start reading at `plan.rs` for the choices of a seed, and at `checks.rs` for the rules.

#![allow(clippy::print_stderr, reason = "it talks to a person")]

mod checks;
mod clients;
mod operator;
mod plan;
mod world;

use checks::Outcome;
use plan::Plan;
use std::error::Error;
use std::io::{Write, stdout};
use std::process::ExitCode;
use std::time::Instant;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

type Attempt<T = ()> = Result<T, Box<dyn Error>>;

fn main() -> ExitCode {
    run().unwrap_or_else(|error| {
        eprintln!("{error}");
        ExitCode::FAILURE
    })
}

fn run() -> Attempt<ExitCode> {
    let (mut seeds, mut from, mut minutes, mut traces) = (100, 0, u64::MAX, false);
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or_else(|| format!("{word} needs a number"));
        match word.as_str() {
            "--seeds" => seeds = value()?.parse()?,
            "--from" => from = value()?.parse()?,
            "--minutes" => minutes = value()?.parse()?,
            "--trace" => traces = true,
            // `cargo xtask simulate` passes on the option that selects this program.
            "--balancing" | "--hashes" => {}
            other => return Err(format!("{other} is not known").into()),
        }
    }
    let began = Instant::now();
    let (mut runs, mut failed, mut seconds, mut events, mut moves) = (0, 0, 0, 0, 0);
    for seed in (from..).take(seeds).take_while(|_| began.elapsed().as_secs() / 60 < minutes) {
        let plan = Plan::draw(seed);
        let violations = match run_both(&plan, traces) {
            Ok([on, off]) => {
                (seconds, events) = (seconds + on.seconds + off.seconds, events + on.events);
                moves += on.moves;
                writeln!(stdout(), "seed {seed} hash {:016x} events {}", on.hash, on.events)?;
                checks::compare(&on, &off)
            }
            Err(error) => vec![error.to_string()],
        };
        for violation in &violations {
            writeln!(stdout(), "seed {seed} fails: {violation}\n  {plan:?}")?;
            let replay = "cargo xtask simulate --balancing --trace --seeds 1 --from";
            writeln!(stdout(), "  {replay} {seed}")?;
        }
        (runs, failed) = (runs + 1, failed + u64::from(!violations.is_empty()));
    }
    let (hours, took) = (seconds as f64 / 3_600.0, began.elapsed().as_secs_f64());
    let sums = format!("{runs} runs, {failed} failed; {hours:.3} hours in {took:.1} s");
    writeln!(stdout(), "{sums}; {events} events\ncounts: {moves} automatic moves")?;
    Ok(if failed > 0 { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

fn run_both(plan: &Plan, traces: bool) -> Attempt<[Outcome; 2]> {
    Ok([operator::run(plan, true, traces)?, operator::run(plan, false, traces)?])
}

#[test]
fn the_balancer_does_no_harm() {
    let [on, off] = run_both(&Plan::draw(0), false).unwrap();
    assert_eq!(checks::compare(&on, &off), [""; 0]);
    assert!(on.moves > 0 && off.moves == 0);
}
