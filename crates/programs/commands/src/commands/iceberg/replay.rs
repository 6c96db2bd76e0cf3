//! `headwater iceberg replay`: a worker writes the dead letters to the table, and then the command deletes them.

use super::answer::Request;
use super::cell;
use crate::commands::connector::worker::Worker;
use crate::exit::{Failure, Failures};
use crate::options::Global;
use crate::output::{Table, conclude};
use clap::Args;
use headwater_client::AdminClient;
use headwater_client::admin::{DeleteRecords, PartitionKey};
use headwater_operations::iceberg::{ReplayOptions, ReplayReport, dead_letter_topic};
use headwater_types::EndOffset;

#[derive(Debug, Args)]
pub(super) struct Replay {
    /// The table's topic
    topic: String,
    /// Also write dead letters whose record has left the topic, so that they cannot be checked
    #[arg(long)]
    trust_dead_letters: bool,
    /// Do not delete the dead letters that the table now has
    #[arg(long)]
    keep: bool,
}

impl Replay {
    pub async fn run(
        self,
        global: &Global,
        admin: &AdminClient,
        worker: &Worker<'_>,
    ) -> Result<(), Failures> {
        let (report, dead) = (self.ask(worker).await?, dead_letter_topic(&self.topic));
        let mut failures = Vec::new();
        if report.failed > 0 {
            let problem =
                format!("the table still lacks {} of the dead letters in {dead}", report.failed);
            failures.push(Failure::failed(problem).with_remedy(format!(
                "fix the cause and replay again. To dismiss them, run `headwater topic delete-records {dead} \
                 --execute`, and then `headwater iceberg verify {} --accept --execute`",
                self.topic
            )));
        }
        if !self.keep && !report.done_before.is_empty() {
            let before = report
                .done_before
                .iter()
                .map(|(index, end)| (PartitionKey::new(&dead, *index), Some(EndOffset(*end))));
            let outcomes = admin
                .delete_records(DeleteRecords { before: before.collect(), timeout_ms: 0 })
                .await;
            failures.extend(outcomes.into_values().filter_map(Result::err).map(|error| {
                Failure::failed(format!("the replayed dead letters were not deleted: {error}"))
                    .with_remedy(format!(
                        "replay again with DELETE on the topic {dead}, or with --keep"
                    ))
            }));
        }
        conclude(global.output, failures, &report, |report, out| {
            let ReplayReport { written, present, failed, .. } = report;
            writeln!(out, "{written} written, {present} already in the table, {failed} failed")?;
            if report.failures.is_empty() {
                return Ok(());
            }
            let mut table = Table::new([">DEAD-LETTER", ">PARTITION", ">OFFSET", "REASON"]);
            for it in &report.failures {
                let reason = it.reason.replace(char::is_control, " ");
                table.row([
                    it.dead_letter_offset.to_string(),
                    cell(it.partition),
                    cell(it.offset),
                    reason,
                ]);
            }
            table.write(out)
        })
    }

    async fn ask(&self, worker: &Worker<'_>) -> Result<ReplayReport, Failure> {
        let options = ReplayOptions { trust_dead_letters: self.trust_dead_letters };
        let request = Request { topic: &self.topic, action: "replay", label: "replaying" };
        request.send(worker, options).await?.map_err(|error| {
            Failure::failed(error)
                .with_remedy("fix it and replay again; no record is written twice")
        })
    }
}
