//! `headwater tier resume` and `headwater tier restore-cut`.

use super::write_status;
use crate::exit::Failures;
use crate::options::Format;
use crate::output::{NOT_EXECUTED, conclude, print, printable};
use crate::progress::Progress;
use crate::remedies::failures_of;
use clap::Args;
use headwater_client::AdminClient;
use headwater_operations::tier;
use serde::Serialize;

/// Continues behind the end of the store.
#[derive(Debug, Args)]
pub struct Resume {
    /// Also accept a store that is empty or is not the one that this cluster has used
    #[arg(long)]
    take_over: bool,

    /// Carry the plan out; without this nothing changes
    #[arg(long)]
    execute: bool,
}

/// Restores cut segments.
#[derive(Debug, Args)]
pub struct RestoreCut {
    /// The tiered topic
    #[arg(value_name = "TOPIC")]
    topic: String,

    /// Its partition
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    partition: i32,

    /// The new topic
    #[arg(long, value_name = "TOPIC")]
    into: String,
}

#[derive(Serialize)]
struct Copied<'a> {
    topic: &'a str,
    bytes: u64,
}

impl Resume {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let status = match self.execute {
            true => tier::resume(admin, self.take_over).await?,
            false => tier::status(admin, &[]).await?,
        };
        let is_behind = status.brokers.iter().any(|one| one.needs_resume)
            || status.partitions.iter().any(|one| one.needs_resume);
        conclude(format, failures_of(&status.errors), &status, |status, out| {
            write_status(status, out)?;
            if self.execute {
                writeln!(out, "\nThis cluster is the store's current owner, and has its schemas.")?;
                return writeln!(
                    out,
                    "After a start from a backup, run `headwater tier restore` next."
                );
            } else if !is_behind && !self.take_over {
                return writeln!(out, "\nNo broker has found that the store is ahead of it.");
            }
            writeln!(
                out,
                "\nEach partition that is behind the store continues at the store's end."
            )?;
            writeln!(out, "Any other copy of this cluster loses the store, so it must be gone.")?;
            writeln!(out, "This cluster's retention settings then apply to the store.")?;
            writeln!(out, "\n{NOT_EXECUTED}")
        })
    }
}

impl RestoreCut {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let (mut bar, mut done) = (Progress::timed("copying"), 0);
        let progress = move |bytes: u64| bar.add(bytes - std::mem::replace(&mut done, bytes));
        let bytes =
            tier::restore_cut(admin, &self.topic, self.partition, &self.into, progress).await?;
        print(format, &Copied { topic: &self.into, bytes }, |copied, out| {
            writeln!(out, "created topic {} from the cut segments", printable(copied.topic))
        })
    }
}
