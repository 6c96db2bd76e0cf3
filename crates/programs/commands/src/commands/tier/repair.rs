//! `headwater tier resume` and `headwater tier restore-cut`.

use super::{TakeOver, write_problems, write_status, write_warning};
use crate::exit::Failures;
use crate::options::Format;
use crate::output::{NOT_EXECUTED, Table, conclude, print, printable};
use crate::progress::Progress;
use crate::remedies::failures_of;
use clap::Args;
use headwater_client::AdminClient;
use headwater_operations::shown_bytes;
use headwater_operations::tier::{self, Loss, ResumeOptions, Resumed};
use serde::Serialize;
use std::io::{self, Write};

/// Continues behind the end of the store.
#[derive(Debug, Args)]
pub struct Resume {
    /// Take the store back with this cluster's records, or accept one that is empty or is not the one that it has used
    #[arg(long)]
    take_over: bool,

    /// Take the store even if its owner runs, which stops the writes to that cluster's tiered topics
    #[arg(long)]
    force: bool,

    /// Resume although this cluster's retention deletes stored records that the store's last owner would keep
    #[arg(long)]
    accept_losses: bool,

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
        let options = ResumeOptions {
            takes_over: self.take_over,
            force: self.force,
            accepts_losses: self.accept_losses,
        };
        let mut resumed = tier::plan_resume(admin, options).await?;
        if self.execute {
            if let Some(take_over) = self.take_over_of(&resumed) {
                take_over.announce();
            }
            resumed = tier::resume(admin, options).await?;
        }
        conclude(format, failures_of(&resumed.status.errors), &resumed, |resumed, out| {
            write_status(&resumed.status, out)?;
            resumed.warnings.iter().try_for_each(|text| write_warning(text, out))?;
            if self.execute {
                self.write_result(resumed, out)
            } else {
                self.write_plan(resumed, out)
            }
        })
    }

    fn take_over_of<'a>(&self, resumed: &'a Resumed) -> Option<TakeOver<'a>> {
        let owner = resumed.owner.as_ref()?;
        if resumed.refusal.is_some() || self.is_held_by_losses(resumed) {
            return None;
        }
        Some(TakeOver { owner, force: self.force, execute: self.execute })
    }

    fn is_held_by_losses(&self, resumed: &Resumed) -> bool {
        !resumed.losses.is_empty() && !self.accept_losses
    }

    fn write_plan(&self, plan: &Resumed, out: &mut dyn Write) -> io::Result<()> {
        if plan.refusal.is_some() {
            write_problems(plan.refusal.as_slice(), out)?;
            return writeln!(out, "\nnothing was changed, and --execute would be refused");
        } else if !plan.changed {
            return writeln!(out, "\nNo broker has found that the store is ahead of it.");
        } else if plan.takes_back {
            writeln!(
                out,
                "\nEach partition keeps its log. The other cluster's records become cut segments."
            )?;
        } else if self.take_over {
            writeln!(
                out,
                "\nA partition with records that the store lacks keeps its log, and cuts the store's."
            )?;
            writeln!(out, "Each other partition continues at the store's end.")?;
        } else {
            writeln!(
                out,
                "\nEach partition that is behind the store continues at the store's end."
            )?;
        }
        writeln!(out, "This cluster's retention settings then apply to the store.")?;
        write_losses(&plan.losses, out)?;
        if self.is_held_by_losses(plan) {
            writeln!(
                out,
                "\nTo keep these records, run this first. Otherwise give --accept-losses."
            )?;
            for Loss { topic, config, keeping_value, .. } in &plan.losses {
                let topic = printable(topic);
                writeln!(
                    out,
                    "  headwater config alter --topic {topic} --set {config}={keeping_value}"
                )?;
            }
            return writeln!(out, "\nnothing was changed, and --execute would be refused");
        }
        self.take_over_of(plan).map_or(Ok(()), |take_over| take_over.write(out))?;
        writeln!(out, "\n{NOT_EXECUTED}")
    }

    fn write_result(&self, resumed: &Resumed, out: &mut dyn Write) -> io::Result<()> {
        if !resumed.changed {
            return writeln!(
                out,
                "\nThis cluster is the store's current owner already, so nothing was changed."
            );
        } else if resumed.takes_back {
            writeln!(out, "\nThis cluster is the store's current owner again, with its own logs.")?;
            writeln!(
                out,
                "Records that the other cluster deleted from the store are gone, so check START."
            )?;
            writeln!(
                out,
                "`headwater tier restore` lists the topics that only the other cluster had."
            )?;
        } else {
            writeln!(out, "\nThis cluster is the store's current owner, and has its schemas.")?;
            writeln!(out, "After a start from a backup, run `headwater tier restore` next.")?;
        }
        write_losses(&resumed.losses, out)?;
        self.take_over_of(resumed).map_or(Ok(()), |take_over| take_over.write(out))
    }
}

fn write_losses(losses: &[Loss], out: &mut dyn Write) -> io::Result<()> {
    if losses.is_empty() {
        return Ok(());
    }
    writeln!(out, "\nThese limits delete stored records that the store's last owner would keep:")?;
    let mut table = Table::new(["TOPIC", "LIMIT", "DELETES-AT-ONCE"]);
    for Loss { topic, config, value, bytes_at_once, .. } in losses {
        table.row([topic.clone(), format!("{config}={value}"), shown_bytes(*bytes_at_once)]);
    }
    table.write(out)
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
