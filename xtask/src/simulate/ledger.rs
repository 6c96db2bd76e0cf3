//! `cargo xtask simulate --ledger`: runs every seed that once found a bug. The table in `xtask/simulate/ledger.md` lists them.

use super::jobs::options_of;
use super::{Options, build, example_of, simulate};
use crate::commands;
use anyhow::{Context, Result, ensure};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

const HEADING: &str = "# Seeds that found a bug";

/// Runs the seeds one after the other.
///
/// # Errors
///
/// A seed fails, or the table cannot be read.
pub fn run() -> Result<()> {
    let mut programs = BTreeMap::new();
    for (words, from) in seeds()? {
        let program = match programs.entry(example_of(&words)) {
            Entry::Occupied(built) => built.into_mut(),
            Entry::Vacant(missing) => missing.insert(build(example_of(&words))?),
        };
        simulate(
            program,
            &Options { seeds: 1, from, minutes: None, jobs: 1, words, builds: false },
        )?;
    }
    Ok(())
}

/// Each seed behind its options.
fn seeds() -> Result<Vec<(Vec<String>, u64)>> {
    let page = std::fs::read_to_string(commands::root()?.join("xtask/simulate/ledger.md"))?;
    let (_, section) = page.split_once(HEADING).context("the ledger lacks its heading")?;
    let lines = section.lines().take_while(|line| !line.starts_with('#'));
    let mut all = Vec::new();
    for row in lines.filter(|line| line.starts_with('|')).skip(2) {
        let mut cells = row.split('|').skip(1).map(str::trim);
        let wrong = || format!("the ledger's row is not `| machines | seeds | ...`: {row}");
        let (machines, seeds) = cells.next().zip(cells.next()).with_context(wrong)?;
        for seed in seeds.split(", ") {
            all.push((options_of(machines), seed.parse().with_context(wrong)?));
        }
    }
    ensure!(!all.is_empty(), "the ledger is empty");
    Ok(all)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_ledger_can_be_read() {
        let seeds = super::seeds().unwrap();
        let told: Vec<_> = seeds.iter().map(|(words, seed)| (words.join(" "), *seed)).collect();
        for (words, seed) in
            [("--machines 1", 66), ("--machines 3", 10235), ("--machines 3 --long", 131)]
        {
            assert!(told.contains(&(words.to_owned(), seed)), "{told:?}");
        }
    }
}
