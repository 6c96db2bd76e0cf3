//! Shows a plan of reassignments, starts it, and follows it to its end.

use super::plan::Targets;
use super::throttle::{self, parse_rate};
use crate::exit::{Failure, Failures};
use crate::layout::{LOOK_EVERY, Layout, without};
use crate::options::Format;
use crate::output::{JsonError, NOT_EXECUTED, Table, conclude, counted, joined, noted, print};
use crate::progress::shown_bytes;
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::core::admin::{AlterPartitionReassignments, PartitionKey};
use headwater_types::BrokerId;
use serde::Serialize;
use std::collections::BTreeMap;
use std::io::{self, Write};

/// Looks in a row that must find a partition at rest on other brokers than planned. One is not enough, because a
/// broker's metadata may be a moment behind.
const LOOKS_ASTRAY_MAX: u32 = 10;

/// Looks in a row that must fail before the command stops waiting.
const LOOKS_FAILED_MAX: u32 = 5;

/// Whether and how a plan is carried out.
#[derive(Debug, Args)]
pub struct Execution {
    /// Carry the plan out and wait for its end; without this nothing changes
    #[arg(long)]
    pub execute: bool,

    /// Bytes a second that each broker may copy, e.g. 50M
    #[arg(long, value_name = "RATE", value_parser = parse_rate)]
    throttle: Option<i64>,

    /// Return as soon as the moves have begun
    #[arg(long)]
    no_wait: bool,
}

/// The reassignments of one command.
pub struct Moves<'a> {
    admin: &'a AdminClient,
    layout: &'a Layout,
    moves: BTreeMap<PartitionKey, Move>,
    failures: Vec<Failure>,
}

struct Move {
    from: Vec<BrokerId>,
    to: Vec<BrokerId>,
    status: Status,
    /// For all new replicas together; `None` if no broker has told the partition's size.
    bytes_left: Option<u64>,
    looks_astray: u32,
    error: Option<JsonError>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Status {
    Planned,
    Moving,
    Done,
    Cancelled,
    Failed,
}

impl<'a> Moves<'a> {
    /// Takes the partitions that are not at their targets yet.
    pub async fn plan(admin: &'a AdminClient, layout: &'a Layout, targets: Targets) -> Self {
        let moves = targets.into_iter().filter_map(|(key, to)| {
            let status = match to == layout.target(&key) {
                true => layout.moving.contains_key(&key).then_some(Status::Moving)?,
                false => Status::Planned,
            };
            let from = layout.original(&key);
            Some((key, Move { from, to, status, bytes_left: None, looks_astray: 0, error: None }))
        });
        let mut moves = Self { admin, layout, moves: moves.collect(), failures: Vec::new() };
        moves.measure(layout).await;
        moves
    }

    /// Shows the plan, and carries it out if the user has asked for that.
    pub async fn run(mut self, execution: &Execution, format: Format) -> Result<(), Failures> {
        if !execution.execute || self.moves.is_empty() {
            let is_plan = self.with(Status::Planned).next().is_some();
            return self.show(format, is_plan);
        }
        let targets: Targets =
            self.moves.iter().map(|(key, one)| (key.clone(), one.to.clone())).collect();
        if let Some(rate) = execution.throttle {
            throttle::set(self.admin, self.layout, &targets, rate).await?;
        }
        let planned =
            self.with(Status::Planned).map(|(key, one)| (key.clone(), Some(one.to.clone())));
        self.alter(planned.collect(), Status::Moving).await;
        if execution.no_wait {
            return self.show(format, false);
        }
        if format == Format::Table {
            // The command waits also if nobody reads its output. The last write reports the error.
            let _ = print(format, &self.report(), table);
        }
        let layout = self.wait(format).await?;
        if execution.throttle.is_some() {
            throttle::release(self.admin, &layout, &targets).await?;
        }
        let (report, done) = (self.report(), self.with(Status::Done).count());
        conclude(format, self.failures, &report, |_, out| {
            writeln!(out, "\n{} moved.", counted(done, "partition"))
        })
    }

    /// Shows the running moves, and cancels them if the user has asked for that.
    pub async fn cancel(mut self, execution: &Execution, format: Format) -> Result<(), Failures> {
        if execution.execute {
            let all = self.moves.keys().map(|key| (key.clone(), None)).collect();
            self.alter(all, Status::Cancelled).await;
        }
        let is_plan = self.with(Status::Moving).next().is_some();
        self.show(format, is_plan)
    }

    fn with(&self, status: Status) -> impl Iterator<Item = (&PartitionKey, &Move)> {
        self.moves.iter().filter(move |(_, one)| one.status == status)
    }

    async fn alter(
        &mut self,
        partitions: BTreeMap<PartitionKey, Option<Vec<BrokerId>>>,
        then: Status,
    ) {
        let call = AlterPartitionReassignments { partitions, ..Default::default() };
        for (key, outcome) in self.admin.alter_partition_reassignments(call).await {
            let Some(one) = self.moves.get_mut(&key) else { continue };
            one.error = outcome.err().map(|error| noted(&mut self.failures, error));
            one.status = if one.error.is_none() { then } else { Status::Failed };
        }
    }

    /// Waits until none of the partitions moves any more, and gives the layout then.
    async fn wait(&mut self, format: Format) -> Result<Layout, Failures> {
        let mut told = String::new();
        loop {
            let layout = self.look().await?;
            self.settle(&layout);
            if self.with(Status::Moving).next().is_none() {
                return Ok(layout);
            }
            if format == Format::Table {
                self.measure(&layout).await;
                let progress = self.progress(&layout);
                if progress != told {
                    // Nobody is left to tell if that fails.
                    let _ = writeln!(io::stderr(), "{progress}");
                    told = progress;
                }
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Reads the layout. A failover of the controller must not end a wait of hours.
    async fn look(&self) -> Result<Layout, Failures> {
        for _ in 1..LOOKS_FAILED_MAX {
            if let Ok(layout) = Layout::read(self.admin).await {
                return Ok(layout);
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
        Layout::read(self.admin).await
    }

    fn settle(&mut self, layout: &Layout) {
        for (key, one) in self.moves.iter_mut().filter(|(_, one)| one.status == Status::Moving) {
            one.looks_astray = if layout.target(key) == one.to { 0 } else { one.looks_astray + 1 };
            if one.looks_astray == 0 && !layout.moving.contains_key(key) {
                (one.status, one.bytes_left) = (Status::Done, Some(0));
            } else if one.looks_astray == LOOKS_ASTRAY_MAX {
                one.status = Status::Cancelled;
                let text = format!(
                    "{key} has not moved: its move was cancelled or replaced, or its topic deleted"
                );
                self.failures.push(Failure::failed(text));
            }
        }
    }

    /// Compares the sizes of the new replicas with those of the old ones.
    async fn measure(&mut self, layout: &Layout) {
        let open = self.with(Status::Planned).chain(self.with(Status::Moving));
        let keys = open.map(|(key, _)| key.clone()).collect();
        let mut sizes: BTreeMap<PartitionKey, BTreeMap<BrokerId, u64>> = BTreeMap::new();
        for (broker, folders) in layout.log_dirs(self.admin, keys).await {
            let replicas = folders.into_iter().flatten().flat_map(|folder| folder.replicas);
            for (key, log) in replicas.filter(|(_, log)| !log.future) {
                sizes
                    .entry(key)
                    .or_default()
                    .insert(broker, u64::try_from(log.size_bytes).unwrap_or(0));
            }
        }
        for (key, sizes) in sizes {
            let Some(one) = self.moves.get_mut(&key) else { continue };
            let whole = one.from.iter().filter_map(|id| sizes.get(id)).max();
            let copied = without(&one.to, &one.from)
                .into_iter()
                .map(|id| sizes.get(&id).copied().unwrap_or(0));
            one.bytes_left = whole.map(|whole| {
                copied.map(|has| whole.saturating_sub(has)).fold(0, u64::saturating_add)
            });
        }
    }

    fn progress(&self, layout: &Layout) -> String {
        let moving = || self.with(Status::Moving);
        let bytes = moving().filter_map(|(_, one)| one.bytes_left).fold(0, u64::saturating_add);
        let mut line =
            format!("{} and {} to go", counted(moving().count(), "partition"), shown_bytes(bytes));
        if let Some(id) = moving().flat_map(|(_, one)| &one.to).find(|id| !layout.is_active(**id)) {
            line += &format!("; broker {id} is down");
        }
        let is_leaderless =
            |key| layout.partitions.get(key).is_some_and(|one| one.leader.is_none());
        if let Some((key, _)) = moving().find(|(key, _)| is_leaderless(*key)) {
            line += &format!("; {key} has no leader to copy from");
        }
        line
    }

    fn show(self, format: Format, is_plan: bool) -> Result<(), Failures> {
        let report = self.report();
        conclude(format, self.failures, &report, |report, out| {
            table(report, out)?;
            if is_plan { writeln!(out, "\n{NOT_EXECUTED}") } else { Ok(()) }
        })
    }

    fn report(&self) -> Report {
        let numbers = |brokers: &[BrokerId]| brokers.iter().map(|id| id.0).collect();
        let rows = self.moves.iter().map(|(key, one)| Row {
            topic: key.topic.clone(),
            partition: key.partition,
            from: numbers(&one.from),
            replicas: numbers(&one.to),
            bytes_left: one.bytes_left,
            status: match one.status {
                Status::Planned => "planned",
                Status::Moving => "moving",
                Status::Done => "done",
                Status::Cancelled => "cancelled",
                Status::Failed => "failed",
            },
            error: one.error.clone(),
        });
        Report { version: 1, partitions: rows.collect() }
    }
}

/// Also a plan for `--file` and for kafka-reassign-partitions.
#[derive(Debug, Serialize)]
struct Report {
    version: u8,
    partitions: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    topic: String,
    partition: i32,
    from: Vec<i32>,
    replicas: Vec<i32>,
    bytes_left: Option<u64>,
    status: &'static str,
    error: Option<JsonError>,
}

fn table(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    if report.partitions.is_empty() {
        return writeln!(out, "No partition moves.");
    }
    let mut table = Table::new(["TOPIC", ">PARTITION", "FROM", "TO", ">TO-COPY", "STATUS"]);
    for row in &report.partitions {
        table.row([
            row.topic.clone(),
            row.partition.to_string(),
            joined(&row.from),
            joined(&row.replicas),
            row.bytes_left.map(shown_bytes).unwrap_or_default(),
            row.status.to_owned(),
        ]);
    }
    table.write_outcomes(out)
}
