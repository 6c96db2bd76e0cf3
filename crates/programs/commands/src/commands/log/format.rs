//! `headwater log format`.

use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::print;
use clap::Args;
use headwater_offline::format::{self, Options, Report};
use headwater_types::{BrokerId, DirectoryId};
use std::io::{self, Write};
use std::path::PathBuf;

/// Makes an empty directory a broker's log directory.
///
/// A broker does that by itself at its first start, unless log.dirs.create.enable is false.
#[derive(Debug, Args)]
pub struct FormatFolder {
    /// The directory, empty or missing
    #[arg(value_name = "DIR")]
    folder: PathBuf,

    /// The broker's node.id; by default the one that the directory names, else 1
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    node_id: Option<i32>,

    /// A user that a new cluster begins with: 'SCRAM-SHA-256=[name=NAME,password=PASSWORD]'. Give all controllers the same
    /// users; may be repeated
    #[arg(long, value_name = "USER")]
    add_scram: Vec<String>,

    /// Take the place of a log directory that is lost: its partitions start empty
    #[arg(long, value_name = "ID")]
    directory_id: Option<DirectoryId>,
}

impl FormatFolder {
    pub fn run(self, format: Format) -> Result<(), Failures> {
        let mut options = Options::default();
        options.node = self.node_id.map(BrokerId);
        options.directory_id = self.directory_id;
        for user in &self.add_scram {
            options
                .add_scram(user)
                .map_err(|error| Failure::usage(format!("--add-scram: {error}")))?;
        }
        let report = format::run(&self.folder, &options)?;
        if report.is_node_assumed {
            // The folder is formatted even if nobody reads this.
            let _ = writeln!(
                io::stderr(),
                "headwater: only a broker with node.id={} can use this directory; for another one, repeat the command \
                 with --node-id",
                report.node_id
            );
        }
        print(format, &report, |report, out| {
            let Report { folder, node_id, directory_id, .. } = report;
            writeln!(
                out,
                "{folder} is a log directory of node {node_id}, directory.id={directory_id}"
            )
        })
    }
}
