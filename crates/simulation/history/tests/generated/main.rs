//! Valid histories by the thousand, of which none may be flagged, and planted anomalies, all of
//! which must be.
//!
//! `cargo test -p headwater-history --test generated` tries a few of each. In a release build,
//! `--histories N` and `--plants N` say how many, `--seed S` where to begin, `--show S` prints the
//! history of a seed and its report, `--show-plant S` that of a planted one. Start reading at
//! [`world`], then [`plant`].

#![allow(
    clippy::expect_used,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a test that prints what it found"
)]

mod partitions;
mod plant;
mod random;
mod script;
mod world;

use headwater_history::{History, Options, Report, check};
use plant::{PLANTS, Plant, Planter};
use random::Random;
use script::{Line, play};
use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Instant;
use world::{Wanted, any, generate};

/// One of this many histories also goes through its text form.
const AS_TEXT_ONE_IN: u64 = 20;

struct Asked {
    histories: u64,
    plants: u64,
    seed: u64,
    show: Option<u64>,
    show_plant: Option<u64>,
}

fn main() -> ExitCode {
    // `cargo test -- --ignored` asks every test program. This one has no ignored tests.
    if std::env::args().any(|word| word == "--ignored") {
        return ExitCode::SUCCESS;
    }
    let mut asked = Asked { histories: 2_000, plants: 500, seed: 0, show: None, show_plant: None };
    let words: Vec<String> = std::env::args().skip(1).collect();
    for pair in words.chunks(2) {
        let [name, number] = pair else { continue };
        let Ok(number) = number.parse() else {
            eprintln!("{name} needs a number");
            return ExitCode::FAILURE;
        };
        match name.as_str() {
            "--histories" => asked.histories = number,
            "--plants" => asked.plants = number,
            "--seed" => asked.seed = number,
            "--show" => asked.show = Some(number),
            "--show-plant" => asked.show_plant = Some(number),
            other => {
                eprintln!("{other} is not known");
                return ExitCode::FAILURE;
            }
        }
    }
    if let Some(seed) = asked.show {
        show(&any(seed));
        return ExitCode::SUCCESS;
    }
    if let Some(seed) = asked.show_plant {
        let (plant, lines) = planted(seed);
        println!("# {}", plant.name);
        show(&lines);
        return ExitCode::SUCCESS;
    }
    let valid = valid_histories(&asked);
    let planted = plants(&asked);
    if valid && planted { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn judge(lines: &[Line]) -> Report {
    check(&play(lines), &Options::default())
}

fn show(lines: &[Line]) {
    print!("{}", play(lines));
    println!("# {}", judge(lines).to_string().replace('\n', "\n# "));
}

fn valid_histories(asked: &Asked) -> bool {
    let began = Instant::now();
    let mut failures = 0_u64;
    let (mut operations, mut sends, mut reads) = (0, 0, 0);
    let mut legal: BTreeMap<String, u64> = BTreeMap::new();
    for seed in asked.seed..asked.seed + asked.histories {
        let lines = any(seed);
        let report = judge(&lines);
        operations += report.operations;
        sends += report.sends;
        reads += report.reads;
        for (kind, counts) in &report.counts {
            *legal.entry(kind.to_string()).or_default() += counts.legal;
        }
        let mut wrong = !report.is_valid();
        if seed % AS_TEXT_ONE_IN == 0 {
            let text = play(&lines).to_string();
            let again = History::parse(&text).expect("what is printed can be read");
            wrong |= check(&again, &Options::default()) != report || again.to_string() != text;
        }
        if wrong {
            failures += 1;
            if failures <= 3 {
                println!("FAILED --show {seed}\n{report}");
            }
        }
    }
    println!(
        "valid: {} histories ({operations} operations, {sends} values, {reads} reads) in {:.1} s, \
         {failures} false alarms; legal: {legal:?}",
        asked.histories,
        began.elapsed().as_secs_f64()
    );
    failures == 0
}

/// The history of a seed with its anomaly.
fn planted(seed: u64) -> (&'static Plant, Vec<Line>) {
    let mut random = Random::new(seed ^ 0x77);
    let plant = &PLANTS[random.below(PLANTS.len())];
    for attempt in 0.. {
        let wanted = Wanted {
            steps: random.between(20, 200),
            partitions: random.between(1, 4),
            calm: true,
            final_readers: 2,
        };
        let lines = generate(seed.wrapping_mul(1_000_003) + attempt, wanted);
        let mut planter = Planter::new(lines, Random::new(seed + attempt));
        if (plant.how)(&mut planter).is_some() {
            return (plant, planter.lines);
        }
    }
    unreachable!("attempts have no end");
}

fn plants(asked: &Asked) -> bool {
    let began = Instant::now();
    let mut found: BTreeMap<&str, u64> = BTreeMap::new();
    let mut failures = 0_u64;
    for seed in asked.seed..asked.seed + asked.plants {
        let (plant, lines) = planted(seed);
        let report = judge(&lines);
        if plant.kinds.iter().any(|kind| report.illegal(*kind) > 0) {
            *found.entry(plant.name).or_default() += 1;
            continue;
        }
        failures += 1;
        if failures <= 3 {
            println!("MISSED {} --show-plant {seed}\n{report}", plant.name);
        }
    }
    println!(
        "planted: {} in {:.1} s, {failures} missed; {found:?}",
        asked.plants,
        began.elapsed().as_secs_f64()
    );
    failures == 0
}
