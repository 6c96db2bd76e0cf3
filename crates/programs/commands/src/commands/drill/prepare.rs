//! `headwater drill prepare`.

use crate::commands::log::Watcher;
use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{conclude, joined};
use clap::Args;
use headwater_offline::drill::{self, Directory, Node};
use headwater_offline::verify;
use headwater_types::BrokerId;
use std::path::PathBuf;

/// Makes the directories of one node. Nodes that get the same name and backups of one cluster form one drill.
#[derive(Debug, Args)]
pub struct Prepare {
    /// The drill's name, from which it gets its cluster id. Give each drill a new one
    #[arg(value_name = "NAME")]
    name: String,

    /// The backups of the node's log.dirs and metadata.log.dir, separated by commas. They do not change
    #[arg(long, value_name = "DIR", value_delimiter = ',', required_unless_present = "node_id")]
    backup: Vec<PathBuf>,

    /// The drill's directories, empty or missing: one for each backup, in the same order
    #[arg(long, value_name = "DIR", value_delimiter = ',', required = true)]
    into: Vec<PathBuf>,

    /// Format empty log directories of this node, for a drill from the store alone
    #[arg(long, value_name = "ID", conflicts_with = "backup",
          value_parser = clap::value_parser!(i32).range(0..))]
    node_id: Option<i32>,

    /// Do not read and check every segment
    #[arg(long)]
    no_verify: bool,
}

impl Prepare {
    pub fn run(self, format: Format) -> Result<(), Failures> {
        let (node, damage) = match self.node_id {
            Some(id) => (drill::format(&self.into, BrokerId(id), &self.name)?, Vec::new()),
            None if self.backup.len() == self.into.len() => {
                let pairs = self.backup.into_iter().zip(self.into);
                let directories = pairs.map(|(backup, target)| Directory { backup, target });
                copy(&Vec::from_iter(directories), &self.name, !self.no_verify)?
            }
            None => return Err(Failure::usage("--into needs one directory for each backup").into()),
        };
        conclude(format, damage.into_iter().map(Failure::failed).collect(), &node, |node, out| {
            writeln!(
                out,
                "Node {} belongs to the drill {}. Set:\n",
                node.node_id, node.cluster_id
            )?;
            for (name, value) in directory_settings(node) {
                writeln!(out, "{name}={value}")?;
            }
            writeln!(
                out,
                "\nGive it the drill's own addresses. With a store, also set remote.log.storage.scratch.url.\n\
                 Start all nodes, and run `headwater drill restore`."
            )
        })
    }
}

/// Copies one node's backup. Also returns the damage in its logs.
pub fn copy(
    directories: &[Directory],
    name: &str,
    verifies: bool,
) -> Result<(Node, Vec<String>), Failures> {
    let node = drill::prepare(directories, name, &mut Watcher::new("copying"))?;
    if !verifies {
        return Ok((node, Vec::new()));
    }
    let options = verify::Options::default();
    let report = verify::run(&node.log_dirs, &options, &mut Watcher::new("checking"))?;
    let damage = report.findings().filter(|it| it.severity == "damage").map(|it| it.text.clone());
    let texts = damage.chain(report.errors.iter().map(ToString::to_string));
    let texts = texts.map(|text| format!("the backup of node {} is damaged: {text}", node.node_id));
    let texts = texts.collect();
    Ok((node, texts))
}

/// The settings that name a prepared node and its directories.
pub fn directory_settings(node: &Node) -> Vec<(&'static str, String)> {
    let log_dirs = joined(node.log_dirs.iter().map(|dir| dir.display()));
    let mut settings = vec![("node.id", node.node_id.to_string()), ("log.dirs", log_dirs)];
    let metadata = node.metadata_log_dir.iter().filter(|dir| node.log_dirs.first() != Some(dir));
    settings.extend(metadata.map(|dir| ("metadata.log.dir", dir.display().to_string())));
    settings
}
