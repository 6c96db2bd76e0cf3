//! `headwater partition move-disk`: moves replicas between the log directories of one broker (KIP-113).

use super::selection::Selection;
use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::output::{JsonError, NOT_EXECUTED, Table, conclude, noted};
use crate::progress::{Progress, shown_bytes};
use clap::Args;
use headwater_client::admin::{
    AlterReplicaLogDirs, DescribeLogDirs, LogDirDescription, PartitionKey,
};
use headwater_client::{AdminClient, AdminError};
use headwater_operations::{Error, Status};
use headwater_types::{BrokerId, ErrorCode};
use serde::Serialize;
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

/// The time between two looks at the running moves.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Moves replicas to another log directory.
#[derive(Debug, Args)]
pub struct MoveDisk {
    #[command(flatten)]
    selection: Selection,

    /// The broker whose replicas move
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    broker: i32,

    /// Only the replicas in this log directory
    #[arg(long, value_name = "DIRECTORY")]
    from: Option<String>,

    /// The target: one of the broker's log.dirs. Without it, show the replicas' directories and moves
    #[arg(long, value_name = "DIRECTORY")]
    to: Option<String>,

    /// Move the replicas, and wait until they have arrived; without this nothing changes
    #[arg(long, requires = "to")]
    execute: bool,

    /// Return as soon as the moves have begun
    #[arg(long, requires = "to")]
    no_wait: bool,
}

#[derive(Serialize)]
struct Report {
    broker: i32,
    partitions: Vec<Row>,
}

#[derive(Serialize)]
struct Row {
    topic: String,
    partition: i32,
    from: String,
    /// `None` for a replica that stays.
    to: Option<String>,
    bytes: u64,
    bytes_left: Option<u64>,
    status: Option<Status>,
    error: Option<JsonError>,
}

impl MoveDisk {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let broker = BrokerId(self.broker);
        let directories = describe(admin, broker, None).await?;
        let mut rows = self.select(&directories)?;
        if let Some(to) = &self.to {
            plan(&mut rows, self.directory(&directories, to)?)?;
        }
        let mut failures = Vec::new();
        if self.execute {
            start(admin, broker, &mut rows, &mut failures).await;
            if !self.no_wait {
                wait(admin, broker, &mut rows, &mut failures).await?;
            }
        }
        conclude(format, failures, &Report { broker: self.broker, partitions: rows }, table)
    }

    /// The selected replicas, as they are now.
    fn select(&self, directories: &[LogDirDescription]) -> Result<Vec<Row>, Failure> {
        let from = self.from.as_ref().map(|path| self.directory(directories, path)).transpose()?;
        let held: BTreeSet<_> = directories.iter().flat_map(|it| it.replicas.keys()).collect();
        if let Some(missing) = self.selection.first_missing(&held) {
            let text = format!("broker {} has no online replica of {missing}", self.broker);
            let remedy = "`headwater topic describe TOPIC` shows the brokers of each partition";
            return Err(Failure::failed(text).with_remedy(remedy));
        }
        let selected = held.into_iter().filter(|key| self.selection.contains(key));
        let rows = selected.filter_map(|key| Row::find(directories, key));
        Ok(rows.filter(|row| from.is_none_or(|from| from.path == row.from)).collect())
    }

    fn directory<'a>(
        &self,
        directories: &'a [LogDirDescription],
        path: &str,
    ) -> Result<&'a LogDirDescription, Failure> {
        let Some(found) = directories.iter().find(|it| Path::new(&it.path) == Path::new(path))
        else {
            let paths: Vec<&str> = directories.iter().map(|it| it.path.as_str()).collect();
            let text = format!("broker {} has no log directory {path}", self.broker);
            let remedy = format!("name one of its log.dirs: {}", paths.join(", "));
            return Err(Failure::failed(text).with_remedy(remedy));
        };
        found.error.clone().map_or(Ok(found), |refusal| Err(AdminError::from(refusal).into()))
    }
}

impl Row {
    /// A replica and its running move, unless the replica is offline or elsewhere.
    fn find(directories: &[LogDirDescription], key: &PartitionKey) -> Option<Self> {
        let log = |is_future: bool| {
            directories.iter().find_map(|directory| {
                let log = directory.replicas.get(key).filter(|log| log.future == is_future)?;
                Some((directory.path.clone(), u64::try_from(log.size_bytes).unwrap_or(0)))
            })
        };
        let ((from, bytes), (to, copied_bytes)) = (log(false)?, log(true).unzip());
        Some(Self {
            topic: key.topic.clone(),
            partition: key.partition,
            status: to.is_some().then_some(Status::Moving),
            bytes_left: copied_bytes.map(|copied| bytes.saturating_sub(copied)),
            from,
            to,
            bytes,
            error: None,
        })
    }

    fn key(&self) -> PartitionKey {
        PartitionKey::new(&self.topic, self.partition)
    }

    fn is(&self, status: Status) -> bool {
        self.status == Some(status)
    }
}

fn bytes_left(rows: &[Row]) -> u64 {
    rows.iter().filter_map(|row| row.bytes_left).fold(0, u64::saturating_add)
}

/// Gives each replica its target. A replica's own directory as the target cancels its move.
fn plan(rows: &mut [Row], target: &LogDirDescription) -> Result<(), Failure> {
    for row in rows.iter_mut().filter(|row| row.to.as_ref() != Some(&target.path)) {
        let is_there = row.from == target.path;
        let status = if is_there && row.to.is_none() { Status::Done } else { Status::Planned };
        (row.to, row.status) = (Some(target.path.clone()), Some(status));
        row.bytes_left = Some(if is_there { 0 } else { row.bytes });
    }
    let needed = bytes_left(rows);
    match target.usable_bytes.and_then(|bytes| u64::try_from(bytes).ok()) {
        Some(free) if free < needed => {
            let (needed, free) = (shown_bytes(needed), shown_bytes(free));
            let text = format!("{} would get {needed}, but has room for {free}", target.path);
            Err(Failure::failed(text).with_remedy("move fewer partitions, or add disk space"))
        }
        _ => Ok(()),
    }
}

async fn start(
    admin: &AdminClient,
    broker: BrokerId,
    rows: &mut [Row],
    failures: &mut Vec<Failure>,
) {
    let planned = rows.iter().filter(|row| row.is(Status::Planned));
    let replicas = planned.filter_map(|row| Some(((broker, row.key()), row.to.clone()?))).collect();
    let mut outcomes = admin.alter_replica_log_dirs(AlterReplicaLogDirs { replicas }).await;
    for row in rows {
        row.status = Some(match outcomes.remove(&(broker, row.key())) {
            None => continue,
            Some(Ok(())) if row.to.as_ref() == Some(&row.from) => Status::Done,
            Some(Ok(())) => Status::Moving,
            Some(Err(error)) => {
                let is_cordoned = error.error_code() == Some(ErrorCode::InvalidReplicaAssignment);
                row.error = Some(noted(failures, error));
                if is_cordoned && let Some(failure) = failures.pop() {
                    failures.push(failure.with_remedy("take the target out of cordoned.log.dirs"));
                }
                Status::Failed
            }
        });
    }
}

async fn wait(
    admin: &AdminClient,
    broker: BrokerId,
    rows: &mut [Row],
    failures: &mut Vec<Failure>,
) -> Result<(), Failure> {
    let mut left = bytes_left(rows);
    let mut progress = Progress::new("moving", left);
    // A broker may report neither a replica nor its move while it switches the directories.
    let mut missed = BTreeSet::new();
    loop {
        let moving = rows.iter().filter(|row| row.is(Status::Moving));
        let moving: Vec<PartitionKey> = moving.map(Row::key).collect();
        if moving.is_empty() {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        let directories = describe(admin, broker, Some(moving)).await?;
        let missed_before = std::mem::take(&mut missed);
        for row in rows.iter_mut().filter(|row| row.is(Status::Moving)) {
            match Row::find(&directories, &row.key()) {
                Some(now) if row.to.as_ref() == Some(&now.from) => {
                    (row.status, row.bytes_left) = (Some(Status::Done), Some(0));
                }
                Some(now) if now.to == row.to => row.bytes_left = now.bytes_left,
                _ if missed_before.contains(&row.key()) => {
                    row.status = Some(Status::Cancelled);
                    failures.push(Error::NotMoved(row.key()).into());
                }
                _ => missed.extend([row.key()]),
            }
        }
        let now_left = left.min(bytes_left(rows));
        progress.add(left - now_left);
        left = now_left;
    }
}

async fn describe(
    admin: &AdminClient,
    broker: BrokerId,
    replicas: Option<Vec<PartitionKey>>,
) -> Result<Vec<LogDirDescription>, Failure> {
    let call = DescribeLogDirs { brokers: vec![broker], replicas };
    let outcome = admin.describe_log_dirs(call).await.remove(&broker);
    Ok(outcome.ok_or(Error::NoSuchNode(broker))??)
}

fn table(report: &Report, out: &mut dyn Write) -> io::Result<()> {
    if report.partitions.is_empty() {
        return writeln!(out, "Broker {} has no such replicas.", report.broker);
    }
    let mut table =
        Table::new(["TOPIC", ">PARTITION", "FROM", "TO", ">SIZE", ">TO-COPY", "STATUS"]);
    for row in &report.partitions {
        table.row([
            row.topic.clone(),
            row.partition.to_string(),
            row.from.clone(),
            row.to.clone().unwrap_or_default(),
            shown_bytes(row.bytes),
            row.bytes_left.map(shown_bytes).unwrap_or_default(),
            row.status.map(|status| status.to_string()).unwrap_or_default(),
        ]);
    }
    table.write_outcomes(out)?;
    match report.partitions.iter().any(|row| row.is(Status::Planned)) {
        true => writeln!(out, "\n{NOT_EXECUTED}"),
        false => Ok(()),
    }
}
