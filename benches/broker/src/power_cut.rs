//! `cargo xtask bench --nodes 3 --power-cut GB`: how soon a cluster serves after all nodes have stopped at once.
//!
//! The nodes are killed while a producer writes, and their files leave the page cache. Unlike a real power cut, this
//! loses no unsynced write, and the file system's own structures stay cached.

use anyhow::{Context, Result, ensure};
use headwater_harness::brokers::{self, Broker, Kind};
use headwater_harness::commands;
use rustix::fs::{Advice, fadvise};
use rustix::process::Signal;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const TOPIC: &str = "power";
const PARTITIONS: &str = "10";

/// Power cuts on the same data.
const CUTS: usize = 5;

/// Each node takes at least so much between two cuts, so that a start has something to recover.
const BETWEEN_BYTES: u64 = 100_000_000;

pub fn measure(binary: &Path, cli: &Path, port: u16, nodes: u16, gb: u64) -> Result<()> {
    let kind = Kind::Headwater(binary.to_owned());
    let folders: Vec<_> = (0..nodes).map(|_| brokers::new_folder()).collect::<Result<_>>()?;
    let mut cluster = Broker::start_cluster_in(&kind, port, &folders, &[])?;
    let first = cluster.first().context("a node")?;
    let (bootstrap, data) = (first.bootstrap(), first.data());
    let headwater = |words: &[&str]| {
        let mut command = Command::new(cli);
        command.args(["-b", &bootstrap]).args(words).stdout(Stdio::null());
        command
    };
    commands::run(&mut headwater(&["topic", "create", TOPIC, "--partitions", PARTITIONS]))?;
    let mut rows = Vec::new();
    for _ in 0..CUTS {
        let wanted = gb.saturating_mul(1_000_000_000).max(size(&data)? + BETWEEN_BYTES);
        let endless = ["perf", "produce", TOPIC, "-n", "1000000000", "--size", "10000"];
        let mut writer = headwater(&endless).spawn()?;
        let killed = kill_at_size(cluster, &data, wanted, &mut writer);
        writer.kill()?;
        writer.wait()?;
        killed?;
        folders.iter().try_for_each(|folder| evict(folder.path()))?;

        let began = Instant::now();
        cluster = Broker::start_cluster_in(&kind, port, &folders, &[])?;
        let joined = began.elapsed().as_secs_f64();
        // So many keys reach every partition.
        commands::run(&mut headwater(&["perf", "produce", TOPIC, "-n", "1000", "--keys", "1000"]))?;
        let written = began.elapsed().as_secs_f64();
        commands::run(&mut headwater(&["perf", "consume", TOPIC, "--count", "1"]))?;
        let (read, gb) = (began.elapsed().as_secs_f64(), size(&data)? as f64 / 1e9);
        rows.push(format!("| {gb:.1} GB | {joined:.2} s | {written:.2} s | {read:.2} s |"));
    }
    println!(
        "\n| on a node | all nodes answer | all partitions acknowledge | an old record is read |"
    );
    println!("| --- | --- | --- | --- |\n{}", rows.join("\n"));
    Ok(())
}

/// Kills all nodes when the folder `data` holds so many bytes.
fn kill_at_size(cluster: Vec<Broker>, data: &Path, bytes: u64, writer: &mut Child) -> Result<()> {
    while size(data)? < bytes {
        ensure!(writer.try_wait()?.is_none(), "the producer has ended early");
        std::thread::park_timeout(Duration::from_millis(100));
    }
    cluster.iter().filter_map(Broker::pid).try_for_each(|pid| brokers::signal(pid, Signal::KILL))
}

/// Removes a folder's files from the page cache. The kernel drops only pages that are on the disk.
pub fn evict(folder: &Path) -> Result<()> {
    for path in files(folder)? {
        let file = File::open(path)?;
        file.sync_all()?;
        fadvise(&file, 0, None, Advice::DontNeed)?;
    }
    Ok(())
}

/// The bytes of all segments.
fn size(folder: &Path) -> Result<u64> {
    let segments =
        files(folder)?.into_iter().filter(|path| path.extension().is_some_and(|is| is == "log"));
    Ok(segments.flat_map(std::fs::metadata).map(|file| file.len()).sum())
}

fn files(folder: &Path) -> Result<Vec<PathBuf>> {
    Ok(headwater_harness::commands::files_below(folder)?
        .iter()
        .map(|file| folder.join(file))
        .collect())
}
