//! Runs the simulation with many random seeds, and prints the failures. `cargo xtask simulate` starts this program.

#![allow(clippy::print_stderr, reason = "it talks to a person")]

use headwater_simulation::Outcome;
use headwater_simulation::faults::Fault;
use headwater_simulation::internal::{MachineId, Plan, Simulation, Trace, shrink_plan};
use std::collections::BTreeMap;
use std::io::{self, Write, stdout};
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Uses mimalloc, because a simulation run would spend about a seventh of its time in the system allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const HELP: &str = "\
simulate [OPTIONS]

  --machines N so many machines in each run (default: as the seed draws)
  --calm       without faults
  --long       ten times as long, under a light load
  --shares     with a share group, in place of most other clients
  --balancer   with the balancer on
  --without K  without faults of these kinds, for example Kill,Rot
  --with K     only the seeds that draw a fault of this kind
  --part D     only the first D-th part of each run's time
  --seeds N    how many runs (default 100)
  --from S     the first seed (default 0)
  --minutes M  begin no run after so many minutes
  --twice      run each seed twice: if the runs differ, fail and name the first event that does
  --hashes     print each seed's hash
  --expect H   the hash that a single seed had: another one means that the seed comes from other sources
  --shrink     leave out the machines, faults and clients that a failing seed does not need
  --trace      print every event (of a single seed)
  --machine N  with --trace: leave out the events of other machines (the first is 0)
";

/// The maximum number of machines in a run.
const MACHINES_MAX: u64 = 9;

/// The maximum number of reruns in one search for a smaller input that still fails.
const SHRINK_TRIES: usize = 200;

struct Options {
    machines: Option<usize>,
    machine: Option<MachineId>,
    with: Option<String>,
    without: String,
    calm: bool,
    long: bool,
    shares: bool,
    balancer: bool,
    part: u64,
    seeds: u64,
    from: u64,
    minutes: Option<u64>,
    expect: Option<u64>,
    twice: bool,
    hashes: bool,
    shrink: bool,
    trace: bool,
}

fn main() -> ExitCode {
    match options() {
        Ok(options) => run(&options).unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::BrokenPipe {
                eprintln!("{error}");
            }
            ExitCode::FAILURE
        }),
        Err(problem) => {
            eprint!("{problem}\n\n{HELP}");
            ExitCode::FAILURE
        }
    }
}

fn options() -> Result<Options, String> {
    let mut options = Options {
        machines: None,
        machine: None,
        with: None,
        without: String::new(),
        calm: false,
        long: false,
        shares: false,
        balancer: false,
        part: 1,
        seeds: 100,
        from: 0,
        minutes: None,
        expect: None,
        twice: false,
        hashes: false,
        shrink: false,
        trace: false,
    };
    let mut words = std::env::args().skip(1);
    while let Some(word) = words.next() {
        let mut number = || {
            let value = words.next().ok_or_else(|| format!("{word} needs a number"))?;
            value.parse::<u64>().map_err(|error| format!("{word} {value}: {error}"))
        };
        match word.as_str() {
            "--calm" => options.calm = true,
            "--long" => options.long = true,
            "--balancer" => options.balancer = true,
            "--shares" => options.shares = true,
            "--part" => options.part = number()?.max(1),
            "--machines" => match number()? {
                count @ 1..=MACHINES_MAX => options.machines = usize::try_from(count).ok(),
                _ => return Err(format!("--machines needs a number from 1 to {MACHINES_MAX}")),
            },
            "--machine" => options.machine = usize::try_from(number()?).ok().map(MachineId),
            "--with" => options.with = Some(words.next().ok_or("--with needs a kind of faults")?),
            "--without" => {
                options.without = words.next().ok_or("--without needs kinds of faults")?
            }
            "--seeds" => options.seeds = number()?,
            "--from" => options.from = number()?,
            "--minutes" => options.minutes = Some(number()?),
            "--expect" => {
                let hash = words.next().and_then(|hash| u64::from_str_radix(&hash, 16).ok());
                options.expect = Some(hash.ok_or("--expect needs a hexadecimal hash")?);
            }
            "--twice" => options.twice = true,
            "--hashes" => options.hashes = true,
            "--shrink" => options.shrink = true,
            "--trace" => options.trace = true,
            other => return Err(format!("{other} is not known")),
        }
    }
    if options.expect.is_some() && options.seeds != 1 {
        return Err("--expect needs --seeds 1".to_owned());
    }
    Ok(options)
}

fn run(options: &Options) -> io::Result<ExitCode> {
    let begun = Instant::now();
    let limit = options.minutes.map(|minutes| Duration::from_secs(minutes * 60));
    let mut sum = Totals::default();
    for seed in options.from..options.from.saturating_add(options.seeds) {
        if limit.is_some_and(|limit| begun.elapsed() >= limit) {
            break;
        }
        let machines = options.machines.unwrap_or_else(|| Plan::machines_of(seed));
        let plan = plan_of(seed, machines, options)?;
        if options
            .with
            .as_ref()
            .is_some_and(|kind| plan.faults.iter().all(|one| kind_of(one) != *kind))
        {
            writeln!(stdout(), "seed {seed} is skipped")?;
            continue;
        }
        let trace = match (options.trace, options.machine) {
            (true, Some(machine)) => Trace::followed().of_machine(machine),
            (true, None) => Trace::followed(),
            (false, _) => Trace::default(),
        };
        let trace = if options.twice { trace.recorded() } else { trace };
        let (outcome, trace, counts) = simulation(&plan, trace, options).run_and_count();
        if options.hashes {
            writeln!(stdout(), "seed {seed} hash {:016x} events {}", outcome.hash, outcome.events)?;
        }
        if options.expect.is_some_and(|hash| hash != outcome.hash) {
            eprintln!("seed {seed} comes from other sources: this is not the recorded run");
        }
        if options.twice {
            let (_, again) = simulation(&plan, Trace::default().recorded(), options).run();
            if let Some([first, second]) = trace.first_difference(&again) {
                writeln!(
                    stdout(),
                    "seed {seed} is not the same twice\n  first run:  {first}\n  second run: {second}"
                )?;
                sum.failed += 1;
            }
        }
        if !outcome.violations.is_empty() {
            print_outcome(&outcome, machines, options)?;
            if options.shrink {
                print_shrunk(&plan, &outcome, options)?;
            }
        }
        sum.add(&outcome, counts);
    }
    sum.print(begun.elapsed())?;
    Ok(if sum.failed > 0 { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

fn plan_of(seed: u64, machines: usize, options: &Options) -> io::Result<Plan> {
    let draw = if options.shares { Plan::draw_for_share_group } else { Plan::draw_with_machines };
    let plan = draw(seed, machines)
        .and_then(|plan| if options.balancer { plan.with_balancer() } else { Ok(plan) })
        .and_then(|plan| if options.long { plan.long() } else { Ok(plan) })
        .map_err(|error| io::Error::other(format!("seed {seed}: {error}")))?
        .shortened(options.part);
    let mut plan = if options.calm { plan.calm() } else { plan };
    plan.faults.retain(|fault| options.without.split(',').all(|kind| kind != kind_of(fault)));
    Ok(plan)
}

fn simulation(plan: &Plan, trace: Trace, options: &Options) -> Simulation {
    let simulation = Simulation::new(plan.clone(), trace);
    if options.shares { simulation.with_share_group() } else { simulation }
}

fn kind_of(fault: &Fault) -> String {
    format!("{:?}", fault.kind).split_whitespace().next().unwrap_or_default().to_owned()
}

fn print_outcome(outcome: &Outcome, machines: usize, options: &Options) -> io::Result<()> {
    let words = [
        Some(format!("--machines {machines}")),
        options.calm.then(|| "--calm".to_owned()),
        options.long.then(|| "--long".to_owned()),
        options.balancer.then(|| "--balancer".to_owned()),
        options.shares.then(|| "--shares".to_owned()),
        (options.part > 1).then(|| format!("--part {}", options.part)),
        (!options.without.is_empty()).then(|| format!("--without {}", options.without)),
        Some(format!("--expect {:016x}", outcome.hash)),
    ];
    let words = words.into_iter().flatten().collect::<Vec<_>>().join(" ");
    let seed = outcome.seed;
    let Some(first) = outcome.violations.first() else { return Ok(()) };
    writeln!(
        stdout(),
        "seed {seed} fails after {:.3} s: {}: {}\n  cargo xtask simulate --seeds 1 --from {seed} {words} --shrink",
        seconds(first.at),
        first.rule,
        first.what
    )?;
    for violation in outcome.violations.iter().skip(1) {
        writeln!(stdout(), "  also {}: {}", violation.rule, violation.what)?;
    }
    Ok(())
}

fn print_shrunk(plan: &Plan, outcome: &Outcome, options: &Options) -> io::Result<()> {
    let Some(first) = outcome.violations.first() else { return Ok(()) };
    let rule = first.rule;
    let redraw = |machines| plan_of(plan.seed, machines, options).ok();
    let small = shrink_plan(plan, SHRINK_TRIES, redraw, |plan| {
        let (outcome, _) = simulation(plan, Trace::default(), options).run();
        outcome.violations.iter().any(|violation| violation.rule == rule)
    });
    writeln!(
        stdout(),
        "  it needs {} machines, {} producers, {} readers, {} members, {} programs, and these faults:",
        small.machines.len(),
        small.producers.len(),
        small.readers.len(),
        small.members.len(),
        small.producer_programs.len() + small.consumer_programs.len()
    )?;
    for fault in &small.faults {
        writeln!(
            stdout(),
            "    {:>10.3} s machine-{} {:?}",
            seconds(fault.at),
            fault.machine,
            fault.kind
        )?;
    }
    let (outcome, trace) = simulation(&small, Trace::in_words(), options).run();
    for violation in &outcome.violations {
        writeln!(
            stdout(),
            "  {:.3} s {}: {}",
            seconds(violation.at),
            violation.rule,
            violation.what
        )?;
    }
    writeln!(stdout(), "  the last events before it:")?;
    let lines: Vec<&str> = trace.lines().collect();
    for line in lines.iter().rev().take(40).rev() {
        writeln!(stdout(), "    {line}")?;
    }
    Ok(())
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
    fn add(&mut self, outcome: &Outcome, counts: BTreeMap<&'static str, u64>) {
        self.runs += 1;
        self.failed += u64::from(!outcome.violations.is_empty());
        self.time += outcome.time;
        self.events += outcome.events;
        let work = [
            ("operations", outcome.tally.operations),
            ("records acknowledged", outcome.tally.acknowledged),
            ("records read", outcome.tally.read),
            ("offsets committed", outcome.tally.committed),
        ];
        for (name, count) in counts.into_iter().chain(work) {
            *self.counts.entry(name).or_default() += count;
        }
        for fault in &outcome.faults {
            *self.faults.entry(kind_of(fault)).or_default() += 1;
        }
    }

    fn print(&self, took: Duration) -> io::Result<()> {
        let Self { runs, failed, events, .. } = self;
        let (time, took) = (seconds(self.time), took.as_secs_f64());
        let (hours, speed) = (time / 3_600.0, time / took.max(1e-9));
        writeln!(
            stdout(),
            "{runs} runs, {failed} failed; {hours:.3} hours in {took:.1} s ({speed:.0} times as fast); {events} events"
        )?;
        writeln!(stdout(), "counts: {}", list(&self.counts))?;
        writeln!(stdout(), "faults: {}", list(&self.faults))
    }
}

fn list(counts: &BTreeMap<impl std::fmt::Display, u64>) -> String {
    counts.iter().map(|(name, count)| format!("{count} {name}")).collect::<Vec<_>>().join(", ")
}
