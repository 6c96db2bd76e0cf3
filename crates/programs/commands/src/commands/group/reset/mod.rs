//! `headwater group reset-offsets`: where a group goes on, as a plan first.

mod file;

use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{Table, conclude, printable};
use crate::remedies::failures_of;
use crate::service_state::guard_groups;
use crate::time::{before_now_ms, parse_moment_ms, parse_span_ms};
use clap::Args;
use headwater_client::AdminClient;
use headwater_operations::groups::TopicPartitions;
use headwater_operations::groups::reset::{self, Report, Target};
use std::io::{self, Write};
use std::path::PathBuf;

/// Resets offsets.
#[derive(Debug, Args)]
pub struct ResetOffsets {
    /// The group; it begins to exist if it does not yet
    group: String,

    #[command(flatten)]
    scope: Scope,

    #[command(flatten)]
    place: Place,

    /// Create a share group if the group does not exist yet
    #[arg(long)]
    share: bool,

    /// Also write the plan to a file, as lines of TOPIC,PARTITION,OFFSET
    #[arg(long, value_name = "FILE")]
    to_file: Option<PathBuf>,

    /// Do it; without this nothing is changed
    #[arg(long)]
    execute: bool,

    /// Do not ask, even if a service keeps its state in the group
    #[arg(long)]
    force: bool,
}

/// Which partitions.
#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Scope {
    /// A topic, or some of its partitions as orders:0,2; may be given several times
    #[arg(long = "topic", value_name = "TOPIC[:PARTITION,...]")]
    topics: Vec<TopicPartitions>,

    /// Every partition that the group has an offset for
    #[arg(long)]
    all_topics: bool,

    /// The partitions and offsets in a file of lines TOPIC,PARTITION,OFFSET
    #[arg(long, value_name = "FILE", conflicts_with = "Place")]
    from_file: Option<PathBuf>,
}

/// Which place in each.
#[derive(Debug, Args)]
#[group(required = false, multiple = false)]
struct Place {
    /// To the first record that is there
    #[arg(long)]
    to_earliest: bool,

    /// Behind the last record
    #[arg(long)]
    to_latest: bool,

    /// To this offset
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    to_offset: Option<i64>,

    /// To the first record since then, e.g. 2026-02-28T12:30:00 (UTC) or 2026-02-28T12:30+02:00
    #[arg(long, value_name = "TIME", value_parser = parse_moment_ms, allow_hyphen_values = true)]
    to_datetime: Option<i64>,

    /// To the first record of the last 90s, 1h30m or 7d
    #[arg(long, value_name = "TIME", value_parser = parse_span_ms)]
    by_duration: Option<u64>,

    /// So many records forward, or back with a minus
    #[arg(long, value_name = "RECORDS", allow_hyphen_values = true)]
    shift_by: Option<i64>,

    /// Where the group is, and behind the last record where it is nowhere
    #[arg(long)]
    to_current: bool,
}

impl ResetOffsets {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let file = self.scope.from_file.as_deref();
        let listed = file.map(|path| file::read(path, &self.group)).transpose()?;
        let target = match listed {
            Some(offsets) => Target::Each(offsets),
            None => self.place.target()?,
        };
        let (group, topics) = (&self.group, &self.scope.topics);
        if self.execute && !self.force {
            guard_groups(admin, std::slice::from_ref(group), "Change the offsets?").await?;
        }
        let plan = if self.share {
            reset::plan_share(admin, group, topics, &target).await?
        } else {
            reset::plan(admin, group, topics, &target).await?
        };
        if let Some(path) = &self.to_file {
            file::write(path, plan.offsets())?;
        }
        let report = if self.execute { plan.execute(admin).await? } else { plan.report().clone() };
        conclude(format, failures_of(&report.errors), &report, |report, out| {
            table(report, out)?;
            match (report.executed, report.is_new) {
                (true, _) => Ok(()),
                (false, false) => writeln!(out, "nothing was changed; --execute does it"),
                (false, true) => {
                    let group = printable(&report.group);
                    writeln!(out, "there is no group {group} yet; --execute creates it")
                }
            }
        })
    }
}

impl Place {
    fn target(&self) -> Result<Target, Failure> {
        let targets = [
            self.to_earliest.then_some(Target::Earliest),
            self.to_latest.then_some(Target::Latest),
            self.to_offset.map(Target::Offset),
            self.to_datetime.map(|ms| Target::Since(ms.max(0))),
            self.by_duration.map(|ms| Target::Since(before_now_ms(ms))),
            self.shift_by.map(Target::Shift),
            self.to_current.then_some(Target::Current),
        ];
        targets.into_iter().flatten().next().ok_or_else(|| {
            Failure::usage("where to? Name one of --to-earliest, --to-latest, --to-offset, --to-datetime, --by-duration, --shift-by and --to-current")
        })
    }
}

fn table(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    let mut table = Table::new(["TOPIC", ">PARTITION", ">CURRENT", ">NEW", ">LAG", "STATUS"]);
    for row in &report.partitions {
        let number = |number: Option<i64>| number.map(|n| n.to_string()).unwrap_or_default();
        let status = match (&row.error, report.executed) {
            (Some(_), _) => "failed",
            (None, true) => "reset",
            (None, false) => "planned",
        };
        table.row([
            row.topic.clone(),
            row.partition.to_string(),
            number(row.current),
            row.new.to_string(),
            format!("{}{}", if row.lag_is_estimate { "~" } else { "" }, number(row.lag)),
            status.to_owned(),
        ]);
    }
    table.write(out)
}
