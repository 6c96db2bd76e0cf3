//! `headwater partition reassign`.

use super::moves::{Execution, Moves};
use super::plan::{Planner, Targets};
use super::{Selection, check_exists};
use crate::exit::{Failure, Failures};
use crate::layout::{Layout, no_such_node};
use crate::options::Format;
use clap::{ArgGroup, Args};
use headwater_client::AdminClient;
use headwater_client::core::admin::PartitionKey;
use headwater_types::BrokerId;
use serde::Deserialize;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::path::{Path, PathBuf};

/// Moves replicas.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change"))]
pub struct Reassign {
    #[command(flatten)]
    selection: Selection,

    /// Put the partitions on these brokers, the preferred leader first: 2,3,4
    #[arg(
        long,
        group = "change",
        value_name = "BROKERS",
        value_delimiter = ',',
        requires = "topics"
    )]
    to: Vec<i32>,

    /// Add or remove replicas until each partition has so many
    #[arg(long, short, group = "change", value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    replication_factor: Option<u16>,

    /// Spread replicas and leaders evenly over brokers and racks
    #[arg(long, group = "change")]
    balance: bool,

    /// Take the plan from a JSON file of kafka-reassign-partitions or of `--output json`
    #[arg(long, group = "change", value_name = "FILE", conflicts_with = "topics")]
    file: Option<PathBuf>,

    /// Cancel running moves: the partitions stay on their old brokers
    #[arg(long, group = "change", conflicts_with_all = ["throttle", "no_wait"])]
    cancel: bool,

    #[command(flatten)]
    execution: Execution,
}

impl Reassign {
    pub async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let mut layout = Layout::read(admin).await?;
        layout.probe(admin).await;
        let keys = self.selection.keys(&layout)?;
        let targets = self.targets(admin, &layout, &keys).await?;
        let moves = Moves::plan(admin, &layout, targets).await;
        if self.cancel {
            return moves.cancel(&self.execution, format).await;
        }
        moves.run(&self.execution, format).await
    }

    async fn targets(
        &self,
        admin: &AdminClient,
        layout: &Layout,
        keys: &[PartitionKey],
    ) -> Result<Targets, Failures> {
        if let Some(count) = self.replication_factor {
            return Ok(Planner::new(admin, layout).await?.resize(keys, count.into())?);
        }
        if self.balance {
            return Ok(Planner::new(admin, layout).await?.balance(keys));
        }
        if let Some(file) = &self.file {
            return checked(layout, read_plan(file)?);
        }
        if self.to.is_empty() {
            return Ok(keys.iter().map(|key| (key.clone(), layout.target(key))).collect());
        }
        let replicas: Vec<_> = self.to.iter().copied().map(BrokerId).collect();
        checked(layout, keys.iter().map(|key| (key.clone(), replicas.clone())).collect())
    }
}

/// Refuses the whole plan of a user if the controller would refuse a part of it.
fn checked(layout: &Layout, targets: Targets) -> Result<Targets, Failures> {
    for (key, replicas) in &targets {
        check_exists(layout, key)?;
        if let Some(&unknown) = replicas.iter().find(|id| !layout.brokers.contains_key(id)) {
            return Err(no_such_node(unknown));
        }
        if replicas.is_empty() || replicas.iter().collect::<BTreeSet<_>>().len() < replicas.len() {
            return Err(
                Failure::usage(format!("{key} needs at least one broker, and none twice")).into()
            );
        }
    }
    Ok(targets)
}

#[derive(Deserialize)]
struct PlanFile {
    partitions: Vec<PlannedPartition>,
}

#[derive(Deserialize)]
struct PlannedPartition {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    #[serde(default)]
    log_dirs: Vec<String>,
}

fn read_plan(path: &Path) -> Result<Targets, Failure> {
    let wrong = |problem: &dyn Display| Failure::usage(format!("{}: {problem}", path.display()));
    let text = crate::text_file::read(path).map_err(|error| wrong(&error))?;
    let plan: PlanFile = serde_json::from_str(&text).map_err(|error| wrong(&error))?;
    let mut targets = Targets::new();
    for one in plan.partitions {
        let key = PartitionKey::new(one.topic, one.partition);
        if one.log_dirs.iter().any(|folder| folder != "any") {
            let remedy = "kafka-reassign-partitions moves replicas between log folders";
            return Err(wrong(&format!("{key} names a log folder")).with_remedy(remedy));
        }
        if targets.insert(key.clone(), one.replicas.into_iter().map(BrokerId).collect()).is_some() {
            return Err(wrong(&format!("{key} is named twice")));
        }
    }
    Ok(targets)
}
