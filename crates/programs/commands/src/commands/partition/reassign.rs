//! `headwater partition reassign`.

use super::moves::Execution;
use super::selection::Selection;
use crate::exit::{Failure, Failures};
use crate::options::Format;
use clap::{ArgGroup, Args};
use headwater_client::AdminClient;
use headwater_client::admin::PartitionKey;
use headwater_operations::reassign::{self, Change, Targets};
use headwater_types::BrokerId;
use serde::Deserialize;
use std::fmt::Display;
use std::num::NonZeroU16;
use std::path::{Path, PathBuf};

const PLAN_FORM: &str =
    r#"a plan is {"partitions": [{"topic": "orders", "partition": 0, "replicas": [1, 2]}]}"#;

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

    /// Spread bytes, replicas and leaders evenly over brokers and racks, and unpin the partitions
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
        let change = self.change()?;
        let plan = reassign::plan(admin, &self.selection.into(), change).await?;
        match self.cancel {
            true => self.execution.cancel(admin, plan, format).await,
            false => self.execution.run(admin, plan, format).await,
        }
    }

    fn change(&self) -> Result<Change, Failure> {
        Ok(match (self.replication_factor.and_then(NonZeroU16::new), &self.file) {
            (Some(count), _) => Change::ReplicationFactor(count),
            (_, Some(file)) => Change::Each(read_plan(file)?),
            _ if self.balance => Change::Balance,
            _ if self.to.is_empty() => Change::Running,
            _ => Change::To(self.to.iter().copied().map(BrokerId).collect()),
        })
    }
}

#[derive(Deserialize)]
#[serde(expecting = "an object with the field partitions")]
struct PlanFile {
    partitions: Vec<PlannedPartition>,
}

#[derive(Deserialize)]
#[serde(expecting = "an object with the fields topic, partition and replicas")]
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
    let plan: PlanFile =
        crate::json_file::parse(&text).map_err(|error| wrong(&error).with_remedy(PLAN_FORM))?;
    let mut targets = Targets::new();
    for one in plan.partitions {
        let key = PartitionKey::new(one.topic, one.partition);
        if one.log_dirs.iter().any(|folder| folder != "any") {
            let remedy = "`headwater partition move-disk` moves a replica between log directories";
            return Err(wrong(&format!("{key} names a log directory")).with_remedy(remedy));
        }
        if targets.insert(key.clone(), one.replicas.into_iter().map(BrokerId).collect()).is_some() {
            return Err(wrong(&format!("{key} is named twice")));
        }
    }
    Ok(targets)
}
