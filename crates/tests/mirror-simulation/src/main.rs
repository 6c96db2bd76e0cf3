//! Simulates two clusters with mirrors and tiered storage, and an operator who runs the real commands in a random order.
//! `cargo xtask simulate --mirrors` starts this program, and `docs/contributing/simulation.md` describes it.
//!
//! Start reading at `operator.rs` for the scenario, and at `world/mod.rs` for the machinery.

#![allow(clippy::print_stderr, reason = "it talks to a person")]

mod addresses;
mod backups;
mod checks;
mod context;
mod copies;
mod copy_operator;
mod empty_fetches;
mod hosts;
mod load;
mod mirrors;
mod operator;
mod ownership;
mod plan;
mod site;
mod store;
mod topics;
mod world;

use headwater_simulation::internal::{MachineId, Trace};
use plan::Plan;
use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::{self, Display};
use std::io::{Write, stdout};
use std::process::ExitCode;
use std::time::Instant;
use tracing_subscriber::fmt::format::Writer;
use world::Outcome;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const HELP: &str = "\
mirrors [OPTIONS]

  --seeds N    how many runs (default 100)
  --from S     the first seed (default 0)
  --minutes M  begin no run after so many minutes
  --calm       without random faults
  --copies     most steps concern a copy of a cluster, and the first site has three machines
  --twice      run each seed twice, and fail if the runs differ
  --hashes     print each seed's hash
  --expect H   the hash that a single seed had: another one means that the seed comes from other sources
  --trace      print the commands, the faults and the brokers' logs
";

/// The stack size of a run's thread. Jobs that wait are nested on it.
const STACK_BYTES: usize = 64 << 20;

#[derive(Default)]
struct Options {
    seeds: u64,
    from: u64,
    minutes: Option<u64>,
    expect: Option<u64>,
    calm: bool,
    copies: bool,
    twice: bool,
    hashes: bool,
    trace: bool,
}

fn main() -> ExitCode {
    let outcome = match options() {
        Ok(options) => run(&options),
        Err(error) => Err(format!("{error}\n\n{HELP}").into()),
    };
    outcome.unwrap_or_else(|error| {
        eprintln!("{error}");
        ExitCode::FAILURE
    })
}

fn options() -> Result<Options, Box<dyn Error>> {
    let mut options = Options { seeds: 100, ..Options::default() };
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or_else(|| format!("{word} needs a number"));
        match word.as_str() {
            "--seeds" => options.seeds = value()?.parse()?,
            "--from" => options.from = value()?.parse()?,
            "--minutes" => options.minutes = Some(value()?.parse()?),
            "--expect" => options.expect = Some(u64::from_str_radix(&value()?, 16)?),
            // `cargo xtask simulate` passes on the option that selects this program.
            "--mirrors" => {}
            "--calm" => options.calm = true,
            "--copies" => options.copies = true,
            "--twice" => options.twice = true,
            "--hashes" => options.hashes = true,
            "--trace" => options.trace = true,
            other => return Err(format!("{other} is not known").into()),
        }
    }
    Ok(options)
}

fn run(options: &Options) -> Result<ExitCode, Box<dyn Error>> {
    if options.trace {
        let time: fn(&mut Writer<'_>) -> fmt::Result = |writer| {
            let host = context::machine().map(MachineId::host).unwrap_or_default();
            write!(writer, "{:9.3} {host:13}", seconds(context::now()))
        };
        let lines = tracing_subscriber::fmt().with_timer(time).with_target(false);
        lines.with_max_level(tracing::Level::DEBUG).with_writer(std::io::stderr).init();
    }
    // Tokio catches the panics of tasks, and the broker restarts them.
    let print_panic = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print_panic(panic);
        context::report_panic(panic.to_string());
    }));
    let (began, mut totals) = (Instant::now(), Totals::default());
    for seed in options.from..options.from.saturating_add(options.seeds) {
        if options.minutes.is_some_and(|minutes| began.elapsed().as_secs() / 60 >= minutes) {
            break;
        }
        let outcome = run_seed(seed, options)?;
        let (hash, events) = (outcome.trace.hash(), outcome.trace.events());
        if options.hashes {
            writeln!(stdout(), "seed {seed} hash {hash:016x} events {events}")?;
        }
        if options.expect.is_some_and(|expected| expected != hash) {
            eprintln!("seed {seed} comes from other sources: this is not the recorded run");
        }
        let again = options.twice.then(|| run_seed(seed, options)).transpose()?;
        let difference = again.and_then(|again| outcome.trace.first_difference(&again.trace));
        if let Some([first, second]) = &difference {
            let text = format!("  first run:  {first}\n  second run: {second}");
            writeln!(stdout(), "seed {seed} is not the same twice\n{text}")?;
        }
        if let Some(first) = outcome.violations.first() {
            let (at, calm) = (seconds(first.at), if options.calm { " --calm" } else { "" });
            writeln!(
                stdout(),
                "seed {seed} fails after {at:.3} s: {}: {}",
                first.rule,
                first.what
            )?;
            let copies = if options.copies { " --copies" } else { "" };
            let words = format!("--seeds 1 --from {seed}{calm}{copies} --expect {hash:016x}");
            writeln!(stdout(), "  cargo xtask simulate --mirrors {words} --trace")?;
        }
        totals.failed += u64::from(difference.is_some() || !outcome.violations.is_empty());
        totals.add(outcome);
    }
    totals.print(began.elapsed().as_secs_f64())?;
    Ok(if totals.failed > 0 { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

fn run_seed(seed: u64, options: &Options) -> Result<Outcome, Box<dyn Error>> {
    let plan = Plan::draw(seed, options.calm, options.copies);
    let trace = if options.twice { Trace::default().recorded() } else { Trace::default() };
    let builder = std::thread::Builder::new().stack_size(STACK_BYTES);
    let thread = builder.spawn(move || world::run(plan, trace))?;
    thread.join().map_err(|_| format!("seed {seed} has panicked").into())
}

#[expect(clippy::cast_precision_loss, reason = "for people")]
fn seconds(micros: u64) -> f64 {
    micros as f64 / 1e6
}

/// The totals of all runs.
#[derive(Default)]
struct Totals {
    runs: u64,
    failed: u64,
    time: u64,
    events: u64,
    counts: BTreeMap<&'static str, u64>,
    faults: BTreeMap<String, u64>,
}

impl Totals {
    fn add(&mut self, outcome: Outcome) {
        self.runs += 1;
        self.time += outcome.time;
        self.events += outcome.trace.events();
        for (name, count) in outcome.counts {
            *self.counts.entry(name).or_default() += count;
        }
        for (name, count) in outcome.faults {
            *self.faults.entry(name).or_default() += count;
        }
    }

    /// Prints the totals in the form that `cargo xtask simulate` reads.
    fn print(&self, took: f64) -> std::io::Result<()> {
        let Self { runs, failed, events, .. } = self;
        let hours = seconds(self.time) / 3_600.0;
        writeln!(
            stdout(),
            "{runs} runs, {failed} failed; {hours:.3} hours in {took:.1} s; {events} events"
        )?;
        writeln!(stdout(), "counts: {}\nfaults: {}", list(&self.counts), list(&self.faults))
    }
}

fn list(counts: &BTreeMap<impl Display, u64>) -> String {
    counts.iter().map(|(name, count)| format!("{count} {name}")).collect::<Vec<_>>().join(", ")
}
