//! One task: it sends one request at a time, and returns when the server has judged each document.

use crate::action::{Action, Refusal};
use crate::answer::{Answer, Verdict};
use crate::config::Config;
use crate::servers::Servers;
use crate::{document, index};
use headwater_connector::{Error, Record, SinkContext, SinkTask, Written, async_trait};
use headwater_formats::json::JsonCodec;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// The wait for a shard ends before the usual time for a request does.
const BULK: &str = "_bulk?timeout=30s&filter_path=items.*.status,items.*.error";
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// A router by time makes new names for ever.
const PREPARED_MAX: usize = 10_000;

pub(crate) struct Task {
    config: Config,
    servers: Servers,
    context: SinkContext,
    codec: JsonCodec,
    /// The indices that exist and have their mapping.
    prepared: BTreeSet<String>,
    /// It falls when the server finds a request too large.
    bytes_max: usize,
    repeats: u64,
    dropped: u64,
}

impl Task {
    pub fn new(config: Config, servers: Servers, context: SinkContext) -> Self {
        let (bytes_max, codec) = (config.bytes_max, JsonCodec::schemaless());
        let prepared = BTreeSet::new();
        Self { config, servers, context, codec, prepared, bytes_max, repeats: 0, dropped: 0 }
    }

    /// Rejects the record. The settings may say to drop it where a rejection would fail the task.
    fn refuse(&mut self, place: usize, refusal: Refusal, written: &mut Written) {
        let (reason, may_drop, logs) = match refusal {
            Refusal::Invalid(reason) => (reason, self.config.drops_invalid, true),
            Refusal::Malformed(reason) => {
                (reason, self.config.drops_malformed, self.config.logs_malformed)
            }
        };
        if self.context.tolerates_errors || !may_drop {
            return written.reject(place, reason);
        }
        self.dropped += 1;
        self.context.progress.set("dropped_records", self.dropped);
        if logs {
            tracing::warn!(connector = %self.context.name, ?reason, "the sink drops a record");
        }
    }

    async fn prepare(&mut self, name: &str, record: &Record) -> Result<(), Error> {
        // A tombstone has no schema for the mapping.
        if self.prepared.contains(name) || record.value.value.is_null() {
            return Ok(());
        }
        let mapping = document::mapping(&self.config, record);
        index::prepare(&mut self.servers, &self.config.target, name, mapping).await?;
        if self.prepared.len() >= PREPARED_MAX {
            self.prepared.clear();
        }
        self.prepared.insert(name.to_owned());
        Ok(())
    }

    /// Sends until the queue is empty.
    async fn drain(
        &mut self,
        queue: &mut VecDeque<Action>,
        written: &mut Written,
    ) -> Result<(), Error> {
        let (mut retries, mut count_max) = (0, usize::MAX);
        while !queue.is_empty() {
            let (mut body, mut batch) = (Vec::new(), Vec::new());
            while batch.len() < count_max
                && let Some(next) = queue.front()
                && (batch.is_empty() || body.len() + next.lines.len() <= self.bytes_max)
            {
                body.extend_from_slice(&next.lines);
                batch.extend(queue.pop_front());
            }
            let count = batch.len();
            let (again, cause) = match self.servers.call("POST", BULK, &body).await {
                Err(error) => (batch, Some(error)),
                Ok(answer) if answer.needs_split() && count > 1 => {
                    if answer.status == 413 {
                        self.bytes_max = body.len() / 2;
                    }
                    count_max = count / 2;
                    (batch, None)
                }
                Ok(answer) if answer.needs_split() => {
                    for action in batch {
                        self.refuse(action.place, malformed(&answer), written);
                    }
                    count_max = usize::MAX;
                    (Vec::new(), None)
                }
                Ok(answer) if answer.may_pass() => (batch, Some(answer.error("write"))),
                Ok(answer) => self.settle(batch, answer.items(count)?, written)?,
            };
            if again.len() < count {
                retries = 0;
            }
            again.into_iter().rev().for_each(|action| queue.push_front(action));
            if let Some(error) = cause {
                if retries >= self.config.retries {
                    return Err(error);
                }
                let pause = self.config.pause.saturating_mul(2_u32.saturating_pow(retries));
                tokio::time::sleep(pause.min(PAUSE_MAX)).await;
                self.servers.prefer(1);
                retries += 1;
            }
        }
        Ok(())
    }

    /// Gives the actions that must go again, and the cause.
    ///
    /// The later actions of the same id go again too, even if the server took them. So the last one stays the last.
    fn settle(
        &mut self,
        batch: Vec<Action>,
        items: Vec<Answer>,
        written: &mut Written,
    ) -> Result<(Vec<Action>, Option<Error>), Error> {
        let (mut again, mut cause, mut waiting) = (Vec::new(), None, BTreeSet::new());
        for (action, item) in batch.into_iter().zip(items) {
            let deed = || format!("write to {}", action.index);
            let key = || Some((action.index.clone(), action.id.clone()?));
            match item.verdict(action.verb) {
                Verdict::Fatal => return Err(item.error(&deed())),
                Verdict::Gone => return Err(Error::transient(item.error(&deed()))),
                Verdict::Malformed => self.refuse(action.place, malformed(&item), written),
                Verdict::Retry => {
                    cause.get_or_insert_with(|| Error::transient(item.error(&deed())));
                    waiting.extend(key());
                    again.push(action);
                }
                _ if cause.is_some() && key().is_some_and(|it| waiting.contains(&it)) => {
                    again.push(action);
                }
                Verdict::Repeat => {
                    self.repeats += 1;
                    self.context.progress.set("version_conflicts", self.repeats);
                    if self.config.logs_conflicts {
                        let (connector, index) = (&self.context.name, &action.index);
                        tracing::warn!(%connector, %index, "the server keeps its version of a document");
                    }
                }
                Verdict::Written => {}
            }
        }
        Ok((again, cause))
    }
}

fn malformed(answer: &Answer) -> Refusal {
    Refusal::Malformed(format!("the server refuses the document: {}", answer.reason()))
}

#[async_trait]
impl SinkTask for Task {
    async fn put(&mut self, records: &[Record]) -> Result<Written, Error> {
        let (mut written, mut queue, mut bytes) = (Written::default(), VecDeque::new(), 0);
        for (place, record) in records.iter().enumerate() {
            match Action::of(&self.config, &self.codec, place, record) {
                Ok(Some(action)) => {
                    self.prepare(&action.index, record).await?;
                    if queue.len() >= self.config.documents_max
                        || bytes + action.lines.len() > self.bytes_max
                    {
                        self.drain(&mut queue, &mut written).await?;
                        bytes = 0;
                    }
                    bytes += action.lines.len();
                    queue.push_back(action);
                }
                Ok(None) => {}
                Err(refusal) => self.refuse(place, refusal, &mut written),
            }
        }
        self.drain(&mut queue, &mut written).await?;
        written.rejected.sort_by_key(|rejected| rejected.index);
        Ok(written)
    }
}
