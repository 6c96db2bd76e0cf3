//! Has the sink compare a table with its topic, and replays the records of its gaps that the topic still has.

use super::{ATTEMPTS_MAX, BATCH_BYTES_MAX, BATCH_LETTERS_MAX, Log, Run, check_mode, letter};
use crate::task::supervisor::guarded;
use crate::task::tolerance::backoff;
use crate::task::{Runtime, hide_error, table};
use headwater_connector::internal::{DeadLetter, Replay, Replayed, Verify};
use headwater_connector::{Error, Json, Progress, Properties, json};
use headwater_operations::iceberg::gaps::{Gap, VerifyOptions, VerifyReport};
use headwater_operations::iceberg::{MARKER, ReplayOptions};
use serde::Deserialize;
use std::ops::Range;

/// The sink's answer.
#[derive(Deserialize)]
struct Found {
    #[serde(flatten)]
    report: VerifyReport,
    /// The offsets of the missing records that the topic has.
    to_fill: Vec<Gap>,
}

impl Runtime {
    /// Returns the report. `config` is that of a topic's connector, whose tasks may run.
    pub async fn verify_table(
        &self,
        config: &Properties,
        options: VerifyOptions,
        progress: Progress,
    ) -> Result<Json, Error> {
        let (config, pipeline) = self.0.read(config)?;
        let verifying = async {
            let mut context = table::context(&self.0, &config).await?;
            context.progress = progress;
            let mut run = Run::new(&config, context, pipeline, ReplayOptions::default())?;
            let (removes_damaged_files, accepts) = (options.fill || options.accept, options.accept);
            let first =
                Verify { compares: true, removes_damaged_files, accepts: accepts && !options.fill };
            let Found { mut report, to_fill } = run.verify(first).await?;
            if options.fill {
                check_mode(&run.admin, &run.topic, config.common.given()).await?;
                if report.fillable > 0 {
                    let mut log = Log::open(&self.0.worker, config.own.given(), &run.topic).await?;
                    if log.id.map(|it| it.to_string()).as_ref() != config.common.given().get(MARKER)
                    {
                        return Err(Error::transient("the topic was deleted or created again"));
                    }
                    report.filled = run.fill(&to_fill, &report, &mut log).await?;
                }
                // A merged gap keeps the offsets that never had a record.
                let compares = report.filled > 0 && report.gaps.iter().any(|it| it.is_merged);
                let last = run.verify(Verify { compares, removes_damaged_files, accepts }).await?;
                report.gaps = last.report.gaps;
                report.rows += report.filled;
                report.rows =
                    report.rows.saturating_sub(report.damaged.iter().map(|it| it.rows).sum());
                report.fillable = report.fillable.saturating_sub(report.filled);
            }
            let (topic, gaps, damaged) = (&*run.topic, report.gaps.len(), report.damaged.len());
            tracing::info!(topic, gaps, damaged, report.filled, accepts, "the table is verified");
            Ok(json!(report))
        };
        guarded(verifying).await.map_err(|error| hide_error(&config.secrets, &error))
    }
}

impl Run<'_> {
    async fn verify(&mut self, options: Verify) -> Result<Found, Error> {
        let (mut pauses, mut attempts) = (backoff(self.config), 1);
        loop {
            let starting = self.sink.start(&self.config.own, self.context.clone());
            match async { starting.await?.verify_table(options).await }.await {
                Err(error) if error.is_transient() && attempts < ATTEMPTS_MAX => attempts += 1,
                report => return serde_json::from_value(report?).map_err(Error::fatal),
            }
            tokio::time::sleep(pauses.next_pause()).await;
        }
    }

    /// Returns the number of new rows. The sink skips the records that it has.
    async fn fill(
        &mut self,
        gaps: &[Gap],
        report: &VerifyReport,
        log: &mut Log,
    ) -> Result<u64, Error> {
        let (mut replay, mut bytes, mut written) = (Replay::default(), 0, 0);
        for (partition, mut left) in within(gaps, log) {
            while let Some(raw) = log.first(partition, left.clone()).await? {
                let (offset, timestamp) =
                    (raw.offset(), Some(raw.timestamp()).filter(|it| *it >= 0));
                (left.start, bytes) = (offset + 1, bytes + letter::size(&raw));
                let record = self.decode(&raw, usize::MAX, (partition, offset, timestamp)).await?;
                let partition = (self.topic.clone(), partition);
                replay.letters.push(DeadLetter {
                    partition,
                    offset,
                    timestamp,
                    is_verified: true,
                    record,
                });
                if replay.letters.len() >= BATCH_LETTERS_MAX
                    || bytes >= crate::memory::buffer_bytes(BATCH_BYTES_MAX)
                {
                    written += self.write(std::mem::take(&mut replay), log).await?;
                    bytes = 0;
                    let (done, total) = (report.rows + written, report.rows + report.fillable);
                    self.context.progress.set("progress", json!({"done": done, "total": total}));
                }
            }
        }
        Ok(written + self.write(replay, log).await?)
    }

    async fn write(&mut self, replay: Replay, log: &Log) -> Result<u64, Error> {
        if replay.letters.is_empty() {
            return Ok(0);
        }
        let outcomes = self.send(replay, log).await?;
        Ok(outcomes.iter().filter(|it| **it == Replayed::Written).count() as u64)
    }
}

/// The offsets of the open gaps that lie within the log. Somebody may have deleted the rows of an accepted one on purpose.
fn within(gaps: &[Gap], log: &Log) -> Vec<(i32, Range<i64>)> {
    let clip = |gap: &Gap| {
        let log = log.partitions.get(&gap.partition)?;
        Some((gap.partition, gap.start.max(log.start)..gap.end?.min(log.end)))
    };
    gaps.iter()
        .filter(|it| !it.is_accepted)
        .filter_map(clip)
        .filter(|it| !it.1.is_empty())
        .collect()
}
