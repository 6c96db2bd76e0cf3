//! `headwater log format`.

use super::offline;
use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::print;
use clap::Args;
use headwater_log::{FolderOptions, LogFolder};
use headwater_types::{BrokerId, DirectoryId};
use serde::Serialize;
use std::path::PathBuf;

/// Makes an empty folder a broker's log folder.
///
/// A broker does that by itself at its first start, unless log.dirs.create.enable is false.
#[derive(Debug, Args)]
pub struct FormatFolder {
    /// The folder, empty or missing
    #[arg(value_name = "DIR")]
    folder: PathBuf,

    /// The broker's node.id
    #[arg(long, value_name = "ID", default_value_t = 1, value_parser = clap::value_parser!(i32).range(0..))]
    node_id: i32,

    /// Take the place of a log folder that is lost: its partitions start empty
    #[arg(long, value_name = "ID")]
    directory_id: Option<DirectoryId>,
}

#[derive(Debug, Serialize)]
struct Report {
    folder: String,
    node_id: i32,
    directory_id: String,
}

impl FormatFolder {
    pub fn run(self, format: Format) -> Result<(), Failures> {
        let id = match self.directory_id {
            Some(id) => id,
            None => offline::random_id()?,
        };
        let options = FolderOptions::new(BrokerId(self.node_id), None, id);
        let disk = offline::disk()?;
        LogFolder::format(&*disk, &self.folder, options).map_err(Failure::failed)?;
        let report = Report {
            folder: self.folder.display().to_string(),
            node_id: self.node_id,
            directory_id: id.to_string(),
        };
        print(format, &report, |report, out| {
            let Report { folder, node_id, directory_id } = report;
            writeln!(out, "{folder} is a log folder of node {node_id}, directory.id={directory_id}")
        })
    }
}
