//! `headwater partition elect`.

use super::Selection;
use crate::exit::Failures;
use crate::layout::Layout;
use crate::options::Format;
use crate::output::{JsonError, NOT_EXECUTED, Table, alarming, conclude, joined, noted};
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::core::admin::{ElectLeaders, ElectionType, PartitionDescription};
use headwater_types::BrokerId;
use serde::Serialize;
use std::io::{self, Write};

/// Elects leaders.
#[derive(Debug, Args)]
pub struct Elect {
    #[command(flatten)]
    selection: Selection,

    /// Give partitions without a leader any living replica. Records that it lacks are lost
    #[arg(long)]
    unclean: bool,

    /// Carry the plan out; without this nothing changes
    #[arg(long)]
    execute: bool,
}

#[derive(Debug, Serialize)]
struct Report {
    partitions: Vec<Row>,
}

#[derive(Debug, Serialize)]
struct Row {
    topic: String,
    partition: i32,
    /// Before the election.
    leader: Option<i32>,
    candidates: Vec<i32>,
    status: &'static str,
    error: Option<JsonError>,
}

impl Elect {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let layout = Layout::read(admin).await?;
        let needed = self.selection.keys(&layout)?.into_iter().filter_map(|key| {
            let partition = layout.partitions.get(&key)?;
            Some((key, partition.leader, self.candidates(&layout, partition)?))
        });
        let needed: Vec<_> = needed.collect();
        let call = ElectLeaders {
            election: if self.unclean { ElectionType::Unclean } else { ElectionType::Preferred },
            partitions: needed.iter().map(|(key, ..)| key.clone()).collect(),
            ..Default::default()
        };
        let mut outcomes =
            if self.execute { admin.elect_leaders(call).await } else { Default::default() };
        let mut failures = Vec::new();
        let rows = needed.into_iter().map(|(key, leader, candidates)| {
            let (status, error) = match outcomes.remove(&key) {
                None if candidates.is_empty() => ("unavailable", None),
                None => ("planned", None),
                Some(Ok(())) => ("elected", None),
                Some(Err(error)) => ("failed", Some(noted(&mut failures, error))),
            };
            let (topic, partition, leader) = (key.topic, key.partition, leader.map(|id| id.0));
            Row { topic, partition, leader, candidates, status, error }
        });
        let report = Report { partitions: rows.collect() };
        conclude(format, failures, &report, |report, out| self.table(report, out))
    }

    /// The brokers that can win. `None` if the partition needs no election.
    fn candidates(&self, layout: &Layout, partition: &PartitionDescription) -> Option<Vec<i32>> {
        if self.unclean {
            let lives = |id: &&BrokerId| layout.is_active(**id) && !partition.offline.contains(id);
            let living = partition.replicas.iter().filter(lives);
            return partition.leader.is_none().then(|| living.map(|id| id.0).collect());
        }
        let preferred = partition.replicas.first().filter(|&&id| Some(id) != partition.leader)?;
        Some(partition.in_sync.iter().filter(|&id| id == preferred).map(|id| id.0).collect())
    }

    fn table(&self, report: &Report, out: &mut dyn Write) -> io::Result<()> {
        if report.partitions.is_empty() {
            return writeln!(out, "No partition needs an election.");
        }
        let mut table = Table::new(["TOPIC", ">PARTITION", "FROM", "TO", "STATUS"]);
        for row in &report.partitions {
            let (from, to) = (joined(row.leader), joined(&row.candidates));
            table.row([
                row.topic.clone(),
                row.partition.to_string(),
                from,
                to,
                row.status.to_owned(),
            ]);
        }
        table.write_outcomes(out)?;
        if self.execute {
            return Ok(());
        }
        if self.unclean {
            writeln!(
                out,
                "\n{}: acknowledged records that the new leader lacks will be lost.",
                alarming("Warning")
            )?;
        }
        writeln!(out, "\n{NOT_EXECUTED}")
    }
}
