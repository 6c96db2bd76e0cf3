//! `headwater quorum recover`.

use crate::commands::log::{lock, offline};
use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{counted, joined, print};
use clap::Args;
use headwater_controller::recovery::Recovery;
use headwater_controller::storage::find_lost_entries;
use headwater_log::check::{FolderIdentity, folder_identity};
use headwater_types::BrokerId;
use serde::Serialize;
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tempfile::TempDir;

/// Partitions at risk that the text names. JSON has all.
const NAMED_MAX: usize = 20;

/// Recovers a quorum.
#[derive(Debug, Args)]
pub struct Recover {
    /// The survivor's log folder: the first of log.dirs
    folder: PathBuf,

    /// Its metadata.log.dir, if that is another folder
    #[arg(long, value_name = "FOLDER")]
    metadata_dir: Option<PathBuf>,

    /// Recover without asking; otherwise only a terminal is asked, and a script gets the plan
    #[arg(long)]
    execute: bool,
}

#[derive(Debug, Serialize)]
struct Report {
    cluster_id: String,
    node: i32,
    epoch: i32,
    log_end: i64,
    unconfirmed_entries: u64,
    /// Committed entries that the log no longer holds, because it is damaged.
    lost_entries: u64,
    topics: usize,
    other_members: Vec<i32>,
    /// Partitions whose acknowledged records this node need not have.
    partitions_elsewhere: Vec<String>,
    recovered: bool,
}

impl Recover {
    pub fn run(self, format: Format) -> Result<(), Failures> {
        let disk = offline::disk()?;
        let identity = folder_identity(&*disk, &self.folder).map_err(Failure::failed)?;
        let unused = || Failure::failed(format!("no node has run on {}", self.folder.display()));
        let FolderIdentity { node, cluster_id, .. } = identity.ok_or_else(unused)?;
        let _lock = lock(&*disk, &self.folder)?;
        let metadata = self.metadata_dir.as_ref().unwrap_or(&self.folder);
        let is_apart = metadata.canonicalize().ok() != self.folder.canonicalize().ok();
        let _metadata_lock = is_apart.then(|| lock(&*disk, metadata)).transpose()?;
        let new_id = offline::random_id()?;
        let open = |folder: &Path| {
            Recovery::open(Arc::clone(&disk), folder, node, new_id, offline::now_ms())
        };
        let lost = find_lost_entries(&*disk, metadata).map_err(Failure::failed)?;
        // Opening cuts a damaged log, so the plan comes from a copy.
        let copy = lost.as_ref().map(|_| offline::copy_metadata(&*disk, metadata)).transpose()?;
        let planned = open(copy.as_ref().map_or(metadata, TempDir::path));
        let mut report = plan(&planned.map_err(Failure::failed)?, node);
        let log_end = report.log_end.unsigned_abs();
        report.lost_entries = lost.map_or(0, |lost| lost.committed.saturating_sub(log_end));
        if let Some(own) = cluster_id.filter(|own| *own != report.cluster_id) {
            let text = format!(
                "the log folder belongs to cluster {own}, the metadata to {}",
                report.cluster_id
            );
            return Err(Failure::failed(text).into());
        }
        let asks = !self.execute && io::stdin().is_terminal() && io::stderr().is_terminal();
        if self.execute || (asks && is_confirmed(&report).map_err(Failure::failed)?) {
            open(metadata)
                .and_then(|recovery| recovery.carry_out(offline::now_ms()))
                .map_err(Failure::failed)?;
            report.recovered = true;
        }
        print(format, &report, |report, out| {
            if !asks {
                write_plan(report, out)?;
            }
            match report.recovered {
                true => writeln!(
                    out,
                    "Node {node} is the only voter now. On every other node, move __cluster_metadata-0 out of\nits log folder. Then start all nodes."
                ),
                false => writeln!(out, "The quorum was not changed. --execute recovers it."),
            }
        })
    }
}

fn plan(recovery: &Recovery, node: BrokerId) -> Report {
    let image = recovery.image();
    let elsewhere = image.topics_by_name().flat_map(|topic| {
        let partitions = topic
            .partitions()
            .filter(|(_, one)| !one.isr.contains(&node) && !one.elr.contains(&node));
        partitions.map(|(index, _)| format!("{}-{index}", topic.name))
    });
    Report {
        cluster_id: image.cluster_id().map(ToString::to_string).unwrap_or_default(),
        node: node.0,
        epoch: image.position().epoch.0,
        log_end: image.position().end.0,
        unconfirmed_entries: recovery.unconfirmed_entries(),
        lost_entries: 0,
        topics: image.topic_count(),
        other_members: image.members().map(|one| one.node.0).filter(|id| *id != node.0).collect(),
        partitions_elsewhere: elsewhere.collect(),
        recovered: false,
    }
}

fn write_plan(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    let Report { cluster_id, node, epoch, log_end, unconfirmed_entries, .. } = report;
    writeln!(out, "cluster        {cluster_id}")?;
    writeln!(out, "survivor       node {node}, with {}", counted(report.topics, "topic"))?;
    writeln!(
        out,
        "metadata log   epoch {epoch}, end {log_end}, unconfirmed entries {unconfirmed_entries}"
    )?;
    if report.lost_entries > 0 {
        writeln!(out, "damage         committed entries that are lost: {}", report.lost_entries)?;
    }
    writeln!(out, "other members  {}\n", joined(&report.other_members))?;
    writeln!(out, "A recovery may lose:")?;
    writeln!(
        out,
        "- changes of topics, configs and replicas that were decided after entry {log_end}"
    )?;
    writeln!(out, "- acknowledged records, if a replica has fallen out of sync since then")?;
    let elsewhere = &report.partitions_elsewhere;
    if !elsewhere.is_empty() {
        let (count, named) =
            (counted(elsewhere.len(), "partition"), joined(elsewhere.iter().take(NAMED_MAX)));
        let more = if elsewhere.len() > NAMED_MAX { ",..." } else { "" };
        writeln!(
            out,
            "- {count} without an in-sync replica here, unless another broker returns: {named}{more}"
        )?;
    }
    writeln!(
        out,
        "\nStop all nodes first. Recover one controller: that with the highest epoch, then the highest end.\n"
    )
}

fn is_confirmed(report: &Report) -> io::Result<bool> {
    let mut out = io::stderr().lock();
    write_plan(report, &mut out)?;
    write!(out, "Type yes to make node {} the only voter: ", report.node)?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(answer.trim() == "yes")
}
