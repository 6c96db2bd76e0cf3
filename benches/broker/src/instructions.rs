//! `cargo xtask instructions`: counts what produce and fetch cost the broker's worker, under Callgrind.
//!
//! Unlike times, these counts repeat on a busy machine. So the gate can refuse a change that makes requests dearer.

use super::wire;
use anyhow::{Context, Result, ensure};
use headwater_harness::arguments::Arguments;
use headwater_harness::brokers::{self, Broker, Kind};
use headwater_harness::commands;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

const HELP: &str = "\
cargo xtask instructions --broker PATH [--record]

  --broker PATH   our broker, as the gate builds it: target/simulate/headwater-broker
  --record        writes the counts to xtask/instructions.txt, instead of comparing them with it
";

/// How far a count may exceed the recorded one. It leaves room for other compilers and processors.
const TOLERANCE_PERCENT: u64 = 10;

/// Requests over which each count is averaged.
const REQUESTS: u16 = 300;

/// The batches: a name, the number of records, and the bytes of each value.
const BATCHES: [(&str, u16, u16); 3] =
    [("1x100B", 1, 100), ("15x1KB", 15, 1024), ("500x100B", 500, 100)];

const RECORDED: &str = "xtask/instructions.txt";

/// Counts, and compares or records.
///
/// # Errors
///
/// A request takes too many instructions, or Valgrind is missing.
pub fn run(arguments: &mut Arguments) -> Result<()> {
    if arguments.flag("--help") {
        print!("{HELP}");
        return Ok(());
    }
    let (records, binary) = (arguments.flag("--record"), arguments.value("--broker")?);
    arguments.finish()?;
    let counts = count(&Path::new(&binary.context(HELP)?).canonicalize()?)?;
    let lines: String = counts.iter().map(|(name, count)| format!("{name} {count}\n")).collect();
    print!("{lines}");
    let path = commands::root()?.join(RECORDED);
    match records {
        true => Ok(std::fs::write(path, lines)?),
        false => compare(&counts, &std::fs::read_to_string(path)?),
    }
}

fn compare(counts: &[(String, u64)], recorded: &str) -> Result<()> {
    for (name, count) in counts {
        let known = recorded.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        let known: u64 = known.with_context(|| format!("{RECORDED} lacks {name}"))?.parse()?;
        ensure!(
            count * 100 <= known * (100 + TOLERANCE_PERCENT),
            "{name} takes {count} instructions, over {TOLERANCE_PERCENT} % more than the {known} of {RECORDED}. \
             Make it cheaper, or run this with --record and give the reason in the commit"
        );
    }
    Ok(())
}

/// The instructions for one request of each kind.
fn count(binary: &Path) -> Result<Vec<(String, u64)>> {
    let folder = tempfile::tempdir()?;
    let dumps = tempfile::tempdir()?;
    let output = format!("--callgrind-out-file={}/counts", dumps.path().display());
    let tool = [
        "valgrind",
        "-q",
        "--tool=callgrind",
        "--separate-threads=yes",
        "--fair-sched=yes",
        &output,
    ];
    let kind = Kind::Headwater(brokers::under(&tool, binary, folder.path())?);
    // Syncs would make the counts depend on which thread is faster.
    let settings = [("durability", "replicated"), ("worker.threads", "1"), ("num.partitions", "1")];
    let broker = Broker::start(&kind, 19_700, &settings)?;
    let pid = broker.pid().context("the broker runs")?;
    let port = broker.bootstrap().parse::<std::net::SocketAddr>()?.port();
    let mut counts = Vec::new();
    for (topic, records, value_bytes) in BATCHES {
        let mut stream = wire::produce_one(port, topic, Duration::from_secs(120))?;
        let batch = wire::batch(records, value_bytes);
        let produce = per_request(pid, dumps.path(), |_| {
            let code = wire::produce(&mut stream, topic, &batch)?;
            ensure!(code == 0, "produce was answered with error {code}");
            Ok(())
        })?;
        // One batch and a half fit, so each answer has one.
        let bytes_max = i32::try_from(batch.len() * 3 / 2)?;
        let fetch = per_request(pid, dumps.path(), |number| {
            let offset = 1 + i64::from(number) * i64::from(records);
            let bytes = wire::fetch(&mut stream, topic, offset, bytes_max)?;
            ensure!(bytes > batch.len(), "a fetch at offset {offset} has brought no batch");
            Ok(())
        })?;
        counts.extend([(format!("produce-{topic}"), produce), (format!("fetch-{topic}"), fetch)]);
    }
    Ok(counts)
}

/// The instructions of the busiest thread for each of [`REQUESTS`] requests.
fn per_request(pid: u32, dumps: &Path, request: impl FnMut(u16) -> Result<()>) -> Result<u64> {
    tell_callgrind(pid, "zero")?;
    (0..REQUESTS).try_for_each(request)?;
    tell_callgrind(pid, "dump")?;
    let mut most = 0;
    for file in std::fs::read_dir(dumps)? {
        let path = file?.path();
        let dump = std::fs::read_to_string(&path)?;
        // Callgrind keeps an empty file for its last dump.
        if let Some(total) = dump.lines().find_map(|line| line.strip_prefix("totals: ")) {
            most = most.max(total.trim().parse()?);
            std::fs::remove_file(path)?;
        }
    }
    ensure!(most > 0, "Callgrind has counted nothing");
    Ok(most / u64::from(REQUESTS))
}

/// Returns when Callgrind has done it.
fn tell_callgrind(pid: u32, order: &str) -> Result<()> {
    let mut vgdb = Command::new("vgdb");
    let output = vgdb.args([&format!("--pid={pid}"), order]).stdin(Stdio::null()).output();
    let output = output.context("running Valgrind's vgdb")?;
    ensure!(output.status.success(), "vgdb: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_may_rise_by_the_tolerance_only() {
        let passes = |count| compare(&[("a".to_owned(), count)], "ab 9000\na 1000\n").is_ok();
        assert_eq!([500, 1_100, 1_101].map(passes), [true, true, false]);
        assert!(compare(&[("b".to_owned(), 1)], "a 1000\n").is_err());
    }
}
