//! `cargo xtask fuzz`: every fuzz target for a while, on the stable toolchain.

use crate::arguments::Arguments;
use crate::commands;
use anyhow::{Context, Result, bail};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

/// The coverage that guides libFuzzer. A sanitizer would need a nightly compiler, and our code forbids `unsafe`.
const RUSTFLAGS: &str = "-Cpasses=sancov-module \
    -Cllvm-args=-sanitizer-coverage-level=4 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters \
    -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares \
    -Cllvm-args=-simplifycfg-branch-fold-threshold=0 \
    --cfg=fuzzing";

/// Runs each target in `fuzz/` for `--seconds` (60), or the one that `--target` names.
///
/// # Errors
///
/// A target does not build, or found something.
pub fn run(arguments: &mut Arguments) -> Result<()> {
    let seconds: u32 = arguments.value("--seconds")?.map_or(Ok(60), |text| text.parse())?;
    let only = arguments.value("--target")?;
    arguments.finish()?;
    let directory = commands::root()?.join("fuzz");
    let manifest: toml::Table = fs::read_to_string(directory.join("Cargo.toml"))?.parse()?;
    let programs = manifest.get("bin").and_then(toml::Value::as_array).into_iter().flatten();
    let targets: Vec<&str> = programs
        .filter_map(|program| program.get("name")?.as_str())
        .filter(|target| only.as_deref().is_none_or(|only| only == *target))
        .collect();
    if targets.is_empty() {
        bail!("no fuzz target{}", only.map(|only| format!(" `{only}`")).unwrap_or_default());
    }
    let host = commands::output(Command::new("rustc").arg("--print=host-tuple"))?;
    let host = host.trim();
    // With `--target`, build scripts and macros do not get the flags.
    let mut build = commands::cargo(&[
        "build",
        "--package=headwater-fuzz",
        "--profile=fuzz",
        "--target",
        host,
    ])?;
    build.arg("--features=targets,libfuzzer-sys/link_libfuzzer").env("RUSTFLAGS", RUSTFLAGS);
    commands::run(build.args(only.iter().map(|only| format!("--bin={only}"))))?;
    let built = commands::target_folder()?.join(host).join("fuzz");
    let mut failed = Vec::new();
    for target in &targets {
        let mut command = Command::new(built.join(target));
        command.current_dir(&directory).args(prepare(&directory, target)?);
        command.args([&format!("-max_total_time={seconds}"), "-rss_limit_mb=2048", "-timeout=20"]);
        if let Err(error) = commands::run(&mut command) {
            println!("{error:#}");
            failed.push(*target);
        }
    }
    println!("{} passed, {} failed", targets.len() - failed.len(), failed.len());
    if failed.is_empty() { Ok(()) } else { bail!("fuzz: {} failed", failed.join(", ")) }
}

/// Adds a target's seeds to its corpus, makes a dictionary of their words, and returns libFuzzer's arguments.
///
/// Earlier findings count as inputs, so a target fails until they are fixed.
fn prepare(directory: &Path, target: &str) -> Result<Vec<String>> {
    let (corpus, artifacts) = (format!("corpus/{target}"), format!("artifacts/{target}"));
    fs::create_dir_all(directory.join(&corpus))?;
    fs::create_dir_all(directory.join(&artifacts))?;
    let mut arguments = vec![format!("-artifact_prefix={artifacts}/"), corpus.clone(), artifacts];
    let seeds = directory.join(format!("seeds/{target}.txt"));
    if !seeds.exists() {
        return Ok(arguments);
    }
    let mut dictionary = BTreeSet::new();
    for (number, line) in (1..).zip(fs::read_to_string(&seeds)?.lines()) {
        let seed = decode(line)
            .with_context(|| format!("{}:{number}: `%` needs two hex digits", seeds.display()))?;
        let words = seed.split(|byte| !byte.is_ascii_alphanumeric() && !b"_$".contains(byte));
        let words = words.filter(|word| (2..=32).contains(&word.len()));
        dictionary.extend(words.map(|word| format!("\"{}\"\n", word.escape_ascii())));
        fs::write(directory.join(format!("{corpus}/seed-{number}")), seed)?;
    }
    if !dictionary.is_empty() {
        fs::write(directory.join(format!("{corpus}.dict")), String::from_iter(dictionary))?;
        arguments.push(format!("-dict={corpus}.dict"));
    }
    Ok(arguments)
}

/// A seed is a line in percent-encoding.
fn decode(line: &str) -> Option<Vec<u8>> {
    let mut parts = line.split('%');
    let mut bytes = Vec::from(parts.next()?);
    for part in parts {
        let (hex, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(hex, 16).ok()?);
        bytes.extend(rest.bytes());
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_may_hold_any_byte() {
        assert_eq!(decode("%00a%FF%25b").unwrap(), b"\0a\xff%b");
        assert_eq!((decode("a%0"), decode("%zz")), (None, None));
    }
}
