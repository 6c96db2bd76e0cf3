//! `headwater group reset-offsets`: where a group goes on, as a plan first.

mod file;
mod target;

use super::places::{ends, places};
use super::selection::{TopicPartitions, existing};
use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{JsonError, Table, conclude, printable};
use crate::time::{before_now_ms, parse_moment_ms, parse_span_ms};
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::core::admin::{
    AlterGroupOffsets, CommittedOffset, GroupOffsets, GroupState, ListGroupOffsets, OffsetSpec,
    PartitionKey,
};
use headwater_types::ErrorCode;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::PathBuf;
use target::{Known, Target};

/// Resets offsets.
#[derive(Debug, Args)]
pub struct ResetOffsets {
    /// The group; it begins to exist if it does not yet
    group: String,

    #[command(flatten)]
    scope: Scope,

    #[command(flatten)]
    place: Place,

    /// Also write the plan to a file, as lines of TOPIC,PARTITION,OFFSET
    #[arg(long, value_name = "FILE")]
    to_file: Option<PathBuf>,

    /// Do it; without this nothing is changed
    #[arg(long)]
    execute: bool,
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

#[derive(Debug, Serialize)]
struct Report {
    group: String,
    executed: bool,
    partitions: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    topic: String,
    partition: i32,
    current: Option<i64>,
    new: i64,
    /// Records from there to the end.
    lag: Option<i64>,
    error: Option<JsonError>,
}

impl ResetOffsets {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let mut failures = Vec::new();
        let file = self.scope.from_file.as_deref();
        let listed = file.map(|path| file::read(path, &self.group)).transpose()?;
        let target = match listed {
            Some(offsets) => Target::Each(offsets),
            None => self.place.target()?,
        };
        let current = committed(admin, &self.group).await?;
        let is_new = current.is_empty() && !exists(admin, &self.group).await?;
        if self.scope.all_topics && current.is_empty() {
            let why = if is_new { "does not exist" } else { "has committed no offsets" };
            let text = format!("group {} {why}: there is nothing to reset", self.group);
            let remedy =
                "`headwater group list` shows the groups; --topic names topics to begin with";
            return Err(Failure::failed(text).with_remedy(remedy).into());
        }
        let partitions = self.scope.partitions(admin, &target, &current, &mut failures).await;
        let plan = plan(admin, &target, &partitions, &current, &mut failures).await;
        if let Some(path) = &self.to_file {
            file::write(path, &plan)?;
        }
        let ends = ends(admin, &partitions, &mut failures).await;
        let row = |(key, &new): (&PartitionKey, &i64)| Row {
            topic: key.topic.clone(),
            partition: key.partition,
            current: current.get(key).map(|place| place.offset),
            new,
            lag: ends.get(key).map(|end| end.saturating_sub(new).max(0)),
            error: None,
        };
        let mut report = Report {
            group: self.group.clone(),
            // All or nothing: a plan with a hole in it is not what was meant.
            executed: self.execute && failures.is_empty() && !plan.is_empty(),
            partitions: plan.iter().map(row).collect(),
        };
        if report.executed {
            check_inactive(admin, &self.group).await?;
            execute(admin, &self.group, &plan, &mut report, &mut failures).await;
        }
        conclude(format, failures, &report, |report, out| {
            table(report, out)?;
            match (report.executed, is_new) {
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

impl Scope {
    async fn partitions(
        &self,
        admin: &AdminClient,
        target: &Target,
        current: &GroupOffsets,
        failures: &mut Vec<Failure>,
    ) -> BTreeSet<PartitionKey> {
        if self.all_topics {
            return current.keys().cloned().collect();
        }
        match target {
            Target::Each(offsets) => {
                let named = offsets.keys().map(|key| TopicPartitions {
                    topic: key.topic.clone(),
                    partitions: Some([key.partition].into()),
                });
                existing(admin, &named.collect::<Vec<_>>(), failures).await
            }
            _ => existing(admin, &self.topics, failures).await,
        }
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

async fn committed(admin: &AdminClient, group: &str) -> Result<GroupOffsets, Failures> {
    let call = ListGroupOffsets { groups: vec![group.to_owned()], require_stable: false };
    let outcome = admin.list_group_offsets(call).await.into_values().next();
    Ok(outcome.transpose()?.unwrap_or_default())
}

/// Whether there is such a group, with members or without.
async fn exists(admin: &AdminClient, group: &str) -> Result<bool, Failures> {
    match admin.describe_groups([group.to_owned()]).await.into_values().next() {
        Some(Err(error)) if error.error_code() == Some(ErrorCode::GroupIdNotFound) => Ok(false),
        Some(Err(error)) => Err(error.into()),
        // Brokers before Kafka 4 describe a group that does not exist as one that is dead.
        Some(Ok(group)) => Ok(group.state != GroupState::Dead),
        None => Ok(false),
    }
}

/// Where the group shall go on in each partition that has such a place.
async fn plan(
    admin: &AdminClient,
    target: &Target,
    partitions: &BTreeSet<PartitionKey>,
    current: &GroupOffsets,
    failures: &mut Vec<Failure>,
) -> BTreeMap<PartitionKey, i64> {
    let earliest = places(admin, partitions, OffsetSpec::Earliest, failures).await;
    let latest = places(admin, partitions, OffsetSpec::Latest, failures).await;
    let since = match target {
        Target::Since(ms) => places(admin, partitions, OffsetSpec::Timestamp(*ms), failures).await,
        _ => BTreeMap::new(),
    };
    let offset = |places: &BTreeMap<PartitionKey, _>, key: &PartitionKey| {
        places.get(key).and_then(|place: &headwater_client::core::admin::ListedOffset| place.offset)
    };
    let mut plan = BTreeMap::new();
    for key in partitions {
        let (Some(start), Some(end)) = (offset(&earliest, key), offset(&latest, key)) else {
            failures.push(Failure::failed(format!("{key} has no log that could be asked")));
            continue;
        };
        let current = current.get(key).map(|place| place.offset);
        let known = Known { start, end, current, since: offset(&since, key) };
        match target.offset(key, known) {
            Ok(offset) => {
                plan.insert(key.clone(), offset);
            }
            Err(text) => failures.push(Failure::failed(format!("{key}: {text}"))),
        }
    }
    plan
}

/// Members that read would go on where they are and commit that again.
async fn check_inactive(admin: &AdminClient, group: &str) -> Result<(), Failures> {
    let described = admin.describe_groups([group.to_owned()]).await.into_values().next();
    match described {
        Some(Ok(group)) if !group.state.is_inactive() => {
            let text = format!(
                "group {} is {} and has members: nothing was changed",
                group.group, group.state
            );
            Err(Failure::failed(text).with_remedy("stop its members first").into())
        }
        Some(Err(error)) if error.error_code() != Some(ErrorCode::GroupIdNotFound) => {
            Err(error.into())
        }
        Some(_) | None => Ok(()),
    }
}

async fn execute(
    admin: &AdminClient,
    group: &str,
    plan: &BTreeMap<PartitionKey, i64>,
    report: &mut Report,
    failures: &mut Vec<Failure>,
) {
    let offsets = plan.iter().map(|(key, &offset)| (key.clone(), CommittedOffset::new(offset)));
    let call = AlterGroupOffsets { group: group.to_owned(), offsets: offsets.collect() };
    let outcomes = admin.alter_group_offsets(call).await;
    for (key, error) in
        outcomes.into_iter().filter_map(|(key, outcome)| Some((key, outcome.err()?)))
    {
        let row = report
            .partitions
            .iter_mut()
            .find(|row| row.topic == key.topic && row.partition == key.partition);
        if let Some(row) = row {
            row.error = Some(JsonError::from(&error));
        }
        failures.push(error.into());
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
            number(row.lag),
            status.to_owned(),
        ]);
    }
    table.write(out)
}
