//! `headwater iceberg take-over`: a worker makes this cluster the owner of tables, and finds their offsets.

use super::answer::Request;
use crate::commands::connector::worker::Worker;
use crate::exit::{Failure, Failures};
use crate::options::Global;
use crate::output::{NOT_EXECUTED, Table, conclude, joined};
use crate::progress::Progress;
use clap::Args;
use futures_util::{StreamExt, stream};
use headwater_client::AdminClient;
use headwater_operations::iceberg::{self, Hold, TakeOverOptions, TakeOverReport};
use serde::Serialize;
use std::collections::BTreeMap;

/// The worker watches the owners of so many tables at once.
const TABLES_AT_ONCE: usize = 32;
/// A row shows the offsets of so many partitions. The JSON has all.
const OFFSETS_SHOWN_MAX: usize = 4;

#[derive(Debug, Args)]
pub(super) struct TakeOver {
    /// The tables' topics
    #[arg(required_unless_present = "all", conflicts_with = "all")]
    topics: Vec<String>,
    /// Take all topics that have headwater.iceberg.mode
    #[arg(long)]
    all: bool,
    /// Also take a table from a cluster that still runs; that cluster stops writing it
    #[arg(long)]
    force: bool,
    /// Carry the plan out; without this nothing changes
    #[arg(long)]
    execute: bool,
}

#[derive(Serialize)]
struct Row {
    topic: String,
    status: &'static str,
    owner: Option<String>,
    offsets: BTreeMap<i32, i64>,
}

impl TakeOver {
    pub async fn run(
        self,
        global: &Global,
        admin: &AdminClient,
        worker: &Worker<'_>,
    ) -> Result<(), Failures> {
        let (mut failures, mut rows) = (Vec::new(), Vec::new());
        let (_, tables) = super::tables(admin, self.topics.clone(), &mut failures).await?;
        let topics = Vec::from_iter(tables.into_keys());
        // The worker refuses these too, but a standby's worker does not answer.
        let held = iceberg::held(admin, &topics).await?;
        let this = &self;
        let asking = stream::iter(topics).map(|topic| {
            let hold = held.get(&topic).copied();
            async move { (this.ask(worker, &topic, hold).await, topic) }
        });
        let waiting = Progress::timed("watching the owners");
        let outcomes: Vec<_> = asking.buffered(TABLES_AT_ONCE).collect().await;
        drop(waiting);
        for (outcome, topic) in outcomes {
            let report = outcome.map_err(|it| failures.push(it)).ok();
            let status = report.as_ref().map_or("failed", |it| self.status(it));
            let TakeOverReport { owner, is_refused, offsets, .. } = report.unwrap_or_default();
            if let Some(owner) = owner.as_ref().filter(|_| is_refused) {
                let problem =
                    format!("the table of topic {topic} belongs to {owner}, which still runs");
                failures.push(Failure::failed(problem).with_remedy(
                    "stop that cluster's workers, or disable the topic's mode there; with --force it stops writing the table",
                ));
            }
            rows.push(Row { topic, status, owner, offsets });
        }
        conclude(global.output, failures, &rows, |rows, out| {
            let mut table = Table::new(["TOPIC", "CONTINUES-AT", "STATUS"]);
            for Row { topic, status, offsets, .. } in rows {
                table.row([topic.clone(), shown(offsets), (*status).to_owned()]);
            }
            table.write(out)?;
            let changed =
                Vec::from_iter(rows.iter().filter(|it| matches!(it.status, "planned" | "done")));
            for Row { topic, owner, .. } in &changed {
                let Some(owner) = owner else { continue };
                let verb = if self.execute { "no longer writes" } else { "would stop writing" };
                writeln!(out, "The former owner {verb} the table of {topic}: {owner}.")?;
            }
            match (changed.is_empty(), self.execute) {
                (true, _) => writeln!(out, "nothing was changed"),
                (false, false) => writeln!(out, "{NOT_EXECUTED}"),
                (false, true) => Ok(()),
            }
        })
    }

    fn status(&self, report: &TakeOverReport) -> &'static str {
        match (report.owner.is_some() || !report.offsets.is_empty(), self.execute) {
            _ if report.is_refused => "refused",
            (false, _) => "unchanged",
            (true, false) => "planned",
            (true, true) => "done",
        }
    }

    async fn ask(
        &self,
        worker: &Worker<'_>,
        topic: &str,
        hold: Option<Hold>,
    ) -> Result<TakeOverReport, Failure> {
        let failed =
            |problem: &str| Failure::failed(format!("the table of topic {topic}: {problem}"));
        match hold {
            Some(Hold::Drill) => {
                return Err(failed("this cluster is a drill, so it changes no table"));
            }
            Some(Hold::Standby) => {
                return Err(failed("the topic is a read-only copy")
                    .with_remedy("the table follows by itself after `headwater mirror stop`"));
            }
            None => {}
        }
        let mut options = TakeOverOptions::default();
        (options.force, options.execute) = (self.force, self.execute);
        let request = Request { topic, action: "take-over", label: "comparing" };
        let outcome = request.send(worker, options).await?;
        outcome.map_err(|error| failed(&error).with_remedy("fix it and repeat the command"))
    }
}

fn shown(offsets: &BTreeMap<i32, i64>) -> String {
    let pairs =
        offsets.iter().take(OFFSETS_SHOWN_MAX).map(|(index, next)| format!("{index}:{next}"));
    let more = (offsets.len() > OFFSETS_SHOWN_MAX).then(|| "…".to_owned());
    if offsets.is_empty() { "-".to_owned() } else { joined(pairs.chain(more)) }
}
