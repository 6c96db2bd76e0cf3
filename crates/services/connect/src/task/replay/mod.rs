//! Gives the dead letters of a topic's table to its sink again. It writes nothing to Kafka and keeps no state.
//!
//! The sink skips the records that its table has, so a replay is safe to repeat or to interrupt. A dead letter counts
//! only if the topic has the same record, because other users may write to the dead letter topic.

mod letter;
mod log;
mod verify;

pub(super) use log::Log;

use super::mark::Mark;
use super::supervisor::guarded;
use super::tolerance::backoff;
use super::{Pipeline, Runtime, admin_error, hide_error, table};
use crate::connector_config::{ConnectorConfig, DEAD_TOPIC, TOPICS};
use crate::iceberg::converter;
use crate::plugins::Plugin;
use headwater_client::admin::ListGroupOffsets;
use headwater_client::{AdminClient, ErrorCode, TopicId};
use headwater_connector::internal::{DeadLetter, Replay, Replayed};
use headwater_connector::{
    ByteString, Data, Error, Json, Origin, Progress, Properties, Record, Sink, SinkContext,
    SinkPosition, TopicPartition, json,
};
use headwater_consumer::Record as Raw;
use headwater_operations::iceberg::{self, MARKER, ReplayFailure, ReplayOptions, ReplayReport};
use letter::Letter;
use std::collections::BTreeMap;
use std::ops::Range;

/// One commit takes at most so many dead letters, and about so many bytes.
const BATCH_LETTERS_MAX: usize = 10_000;
const BATCH_BYTES_MAX: usize = 8 << 20;
/// A record from the topic keeps its whole fetch in memory, so it counts as at least so many bytes.
const ORIGINAL_BYTES_MIN: usize = 1 << 20;
/// A batch is tried so often after a conflict or another transient error.
const ATTEMPTS_MAX: usize = 5;
/// The report has the reasons for so many dead letters, each with at most so many characters.
const FAILURES_MAX: usize = 20;
const REASON_CHARS_MAX: usize = 500;

const NO_PLACE: &str =
    "its headers name no record of the topic; the topic may have been created again";
const OTHER_RECORD: &str = "the topic has another record at this offset";
const NO_VALUE: &str = "the topic no longer has the record, and the dead letter lacks its value";
const UNVERIFIED: &str =
    "the topic no longer has the record; --trust-dead-letters writes the dead letter's copy";

impl Runtime {
    /// Returns the report. `config` is that of a topic's connector.
    pub async fn replay(
        &self,
        config: &Properties,
        options: ReplayOptions,
        progress: &Progress,
    ) -> Result<Json, Error> {
        let (config, pipeline) = self.0.read(config)?;
        let replaying = async {
            let worker = &self.0.worker;
            let context = table::context(&self.0, &config).await?;
            let mut run = Run::new(&config, context, pipeline, options)?;
            check_mode(&run.admin, &run.topic, config.common.given()).await?;
            let letters =
                Log::open(worker, config.own.given(), config.common.text(DEAD_TOPIC)).await?;
            // The topic's ends come second, so that they lie past the record of each dead letter.
            let mut originals = Log::open(worker, config.own.given(), &run.topic).await?;
            if originals.id.map(|it| it.to_string()).as_ref() != config.common.given().get(MARKER) {
                return Err(Error::transient("the topic was deleted or created again"));
            }
            run.replay(letters, &mut originals, progress).await?;
            let ReplayReport { written, present, failed, .. } = run.report;
            tracing::info!(
                topic = &*run.topic,
                written,
                present,
                failed,
                "dead letters are replayed"
            );
            Ok(json!(run.report))
        };
        guarded(replaying).await.map_err(|error| hide_error(&config.secrets, &error))
    }
}

struct Run<'a> {
    config: &'a ConnectorConfig,
    sink: &'a dyn Sink,
    context: SinkContext,
    pipeline: Pipeline,
    options: ReplayOptions,
    topic: ByteString,
    group: String,
    admin: AdminClient,
    report: ReplayReport,
}

impl<'a> Run<'a> {
    fn new(
        config: &'a ConnectorConfig,
        context: SinkContext,
        pipeline: Pipeline,
        options: ReplayOptions,
    ) -> Result<Self, Error> {
        let Plugin::Sink(sink) = &config.plugin else {
            return Err(Error::fatal("only a sink has dead letters"));
        };
        let (topic, (group, admin)) = (config.common.text(TOPICS), config.clients.sink_group()?);
        let (topic, report) = (topic.into(), ReplayReport::default());
        Ok(Self { config, sink: &**sink, context, pipeline, options, topic, group, admin, report })
    }

    async fn replay(
        &mut self,
        mut letters: Log,
        originals: &mut Log,
        progress: &Progress,
    ) -> Result<(), Error> {
        let total: i64 = letters.partitions.values().map(|it| it.end - it.start).sum();
        for (partition, mut left) in letters.partitions.clone() {
            let start = left.start;
            self.report.done_before.insert(partition, left.end);
            while !left.is_empty() {
                let done = self.report.written + self.report.present + self.report.failed;
                progress.set("progress", json!({"done": done, "total": total}));
                let (mut batch, mut bytes) = (Vec::new(), 0_usize);
                while batch.len() < BATCH_LETTERS_MAX
                    && bytes < crate::memory::buffer_bytes(BATCH_BYTES_MAX)
                {
                    let raw = letters.first(partition, left.clone()).await?;
                    left.start = raw.as_ref().map_or(left.end, |it| it.offset() + 1);
                    let Some(raw) = raw else { break };
                    let letter = Letter::parse(&raw, &self.topic).filter(|it| {
                        originals
                            .partitions
                            .get(&it.partition)
                            .is_some_and(|log| it.offset < log.end)
                    });
                    let omitted = letter.as_ref().and_then(|it| it.omitted_bytes);
                    bytes += letter::size(&raw)
                        + omitted.map_or(0, |it| it.clamp(ORIGINAL_BYTES_MIN, BATCH_BYTES_MAX));
                    match letter {
                        Some(letter) => batch.push(letter),
                        None => self.fail(&raw, None, NO_PLACE),
                    }
                }
                self.replay_batch(batch, originals).await?;
            }
            self.report.done_before.retain(|index, end| *index != partition || *end > start);
        }
        Ok(())
    }

    async fn replay_batch(
        &mut self,
        mut batch: Vec<Letter>,
        originals: &mut Log,
    ) -> Result<(), Error> {
        if batch.is_empty() {
            return Ok(());
        }
        batch.sort_by_key(|it| (it.partition, it.offset));
        let mut replay = Replay::default();
        for letter in &batch {
            replay.letters.push(self.convert(letter, originals).await?);
        }
        let outcomes = self.send(replay, originals).await?;
        for (letter, outcome) in batch.iter().zip(outcomes) {
            match outcome {
                Replayed::Written => self.report.written += 1,
                Replayed::Present => self.report.present += 1,
                Replayed::Failed(reason) => self.fail(&letter.raw, Some(letter), &reason),
            }
        }
        Ok(())
    }

    async fn send(&mut self, mut replay: Replay, originals: &Log) -> Result<Vec<Replayed>, Error> {
        let (mut pauses, mut attempts) = (backoff(self.config), 1);
        loop {
            replay.skipped =
                skipped(&self.admin, &self.group, originals.id, &originals.partitions).await?;
            let starting = self.sink.start(&self.config.own, self.context.clone());
            match async { starting.await?.replay(&replay).await }.await {
                Err(error) if error.is_transient() && attempts < ATTEMPTS_MAX => attempts += 1,
                outcomes => return outcomes,
            }
            tokio::time::sleep(pauses.next_pause()).await;
        }
    }

    async fn convert(&mut self, letter: &Letter, originals: &mut Log) -> Result<DeadLetter, Error> {
        let &Letter { partition, offset, .. } = letter;
        let original = originals.first(partition, offset..offset + 1).await?;
        let verified = original.as_ref().filter(|it| letter.is_copy_of(it));
        let timestamp = Some(verified.unwrap_or(&letter.raw).timestamp()).filter(|it| *it >= 0);
        let source = match (verified, letter.omitted_bytes) {
            (Some(original), Some(_)) => Ok((original, usize::MAX)),
            (None, _) if original.is_some() => Err(OTHER_RECORD),
            (None, Some(_)) => Err(NO_VALUE),
            (None, None) if !self.options.trust_dead_letters => Err(UNVERIFIED),
            (_, None) => Ok((&letter.raw, letter.own_headers)),
        };
        let record = match source {
            Err(reason) => Err(reason.to_owned()),
            Ok((raw, headers)) => self.decode(raw, headers, (partition, offset, timestamp)).await?,
        };
        let partition = (self.topic.clone(), partition);
        Ok(DeadLetter { partition, offset, timestamp, is_verified: verified.is_some(), record })
    }

    /// Gives the record its original place and timestamp, and only its first `headers`.
    async fn decode(
        &mut self,
        raw: &Raw,
        headers: usize,
        (partition, offset, timestamp): (i32, i64, Option<i64>),
    ) -> Result<Result<Record, String>, Error> {
        let mut record = Record::new(self.topic.clone(), Data::NULL, Data::NULL);
        Ok(match self.pipeline.decode(raw, &mut record).await {
            Err(fault) if fault.is_transient => return Err(Error::transient(fault.message)),
            Err(fault) => Err(fault.message),
            Ok(()) => {
                record.headers.truncate(headers);
                (record.partition, record.timestamp) = (Some(partition), timestamp);
                record.origin = Some(Origin::new(self.topic.clone(), partition, offset));
                Ok(record)
            }
        })
    }

    fn fail(&mut self, raw: &Raw, letter: Option<&Letter>, reason: &str) {
        let report = &mut self.report;
        report.failed += 1;
        report.done_before.entry(raw.partition()).and_modify(|it| *it = raw.offset().min(*it));
        if report.failures.len() < FAILURES_MAX {
            let (partition, offset) = letter.map(|it| (it.partition, it.offset)).unzip();
            let reason = self.config.secrets.hide(reason).chars().take(REASON_CHARS_MAX).collect();
            report.failures.push(ReplayFailure {
                dead_letter_offset: raw.offset(),
                partition,
                offset,
                reason,
            });
        }
    }
}

/// The connector gets a topic's new mode only after some seconds. Rows in the old mode would stay for good.
async fn check_mode(admin: &AdminClient, topic: &str, config: &Properties) -> Result<(), Error> {
    let used = config.get("value.converter").map(String::as_str);
    match iceberg::settings(admin, &[topic.to_owned()]).await.remove(topic) {
        Some(Ok(Some(settings))) if used != Some(converter(&settings.mode)) => {
            Err(Error::transient("the connector lacks the topic's new mode; wait a few seconds"))
        }
        Some(Err(error)) => Err(Error::transient(format_args!(
            "the worker cannot read the topic's mode: {}",
            admin_error(&error)
        ))),
        _ => Ok(()),
    }
}

/// The records before the group's offsets that the sink has not taken.
async fn skipped(
    admin: &AdminClient,
    group: &str,
    topic: Option<TopicId>,
    logs: &BTreeMap<i32, Range<i64>>,
) -> Result<BTreeMap<TopicPartition, (i64, SinkPosition)>, Error> {
    let call = ListGroupOffsets { groups: vec![group.to_owned()], require_stable: false };
    let offsets = match admin.list_group_offsets(call).await.into_values().next().transpose() {
        Err(error) if error.error_code() == Some(ErrorCode::GroupIdNotFound) => None,
        offsets => offsets.map_err(|error| admin_error(&error))?,
    };
    let ranges = offsets.into_iter().flatten().filter_map(|(key, committed)| {
        let mark = Mark::decode(&committed.metadata, committed.offset)
            .filter(|it| Some(it.scope.topic) == topic)?;
        // The sink cannot get the records before the log's start either.
        let start = if mark.taken <= logs.get(&key.partition)?.start { 0 } else { mark.taken };
        Some((
            (key.topic.into(), key.partition),
            (start, SinkPosition::new(mark.next, Some(mark.encode()))),
        ))
    });
    Ok(ranges.collect())
}
