//! One task: it sends one request at a time, and returns when the server has judged each document.

use crate::action::{Action, ByPosition, Refusal, Verb};
use crate::answer::{Answer, Verdict};
use crate::config::{Config, RESOURCES};
use crate::outcome::Outcomes;
use crate::replay::{Replays, partition};
use crate::servers::Servers;
use crate::time::Mapped;
use crate::{document, index, position};
use headwater_client::internal::ExponentialBackoff;
use headwater_connector::{
    Error, Json, Origin, Record, SinkContext, SinkTask, TopicPartition, Written, async_trait, json,
};
use headwater_formats::Value;
use headwater_formats::json::JsonCodec;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// The wait for a shard ends before the usual time for a request does.
const BULK: &str = "_bulk?timeout=30s&filter_path=items.*.status,items.*.error";
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// The task remembers so many fields of all indices. A router by time makes new names for ever.
const PREPARED_FIELDS_MAX: usize = 50_000;

pub(crate) struct Task {
    config: Config,
    servers: Servers,
    context: SinkContext,
    codec: JsonCodec,
    /// The indices that exist and have their mapping.
    prepared: BTreeMap<String, Mapped>,
    prepared_fields: usize,
    /// It falls when the server finds a request too large.
    bytes_max: usize,
    outcomes: Outcomes,
    replays: Replays,
    /// The ends of the partitions when the task last asked.
    ends: BTreeMap<TopicPartition, i64>,
    /// The offset after each partition's last record. Only `linger.ms` needs it.
    positions: BTreeMap<TopicPartition, i64>,
}

impl Task {
    pub fn new(config: Config, servers: Servers, context: SinkContext) -> Self {
        Self {
            bytes_max: config.bytes_max,
            outcomes: Outcomes::new(&config, &context),
            config,
            servers,
            context,
            codec: JsonCodec::schemaless(),
            prepared: BTreeMap::new(),
            prepared_fields: 0,
            replays: Replays::default(),
            ends: BTreeMap::new(),
            positions: BTreeMap::new(),
        }
    }

    /// Prepares the record's index. The inner error rejects the record alone.
    async fn action(
        &mut self,
        place: usize,
        record: &Record,
    ) -> Result<Result<Option<Action>, Refusal>, Error> {
        let topic = &*record.topic;
        let name = match &self.config.resources {
            Some(names) => names.get(topic).cloned().ok_or_else(|| {
                Error::fatal(format!(
                    "the topic {topic} has no index: add it to {}",
                    RESOURCES.name
                ))
            })?,
            None => match index::name(&self.config.target, topic) {
                Ok(name) => name,
                Err(reason) => return Ok(Err(Refusal::Invalid(reason))),
            },
        };
        // Only a document gives a mapping.
        let is_document = matches!(record.value.value, Value::Struct(_) | Value::Map(_));
        if is_document && !self.prepared.contains_key(&name) {
            let mapping = document::mapping(&self.config, record);
            let mapped = index::prepare(&mut self.servers, &self.config, &name, mapping).await?;
            if self.prepared_fields >= PREPARED_FIELDS_MAX {
                (self.prepared, self.prepared_fields) = (BTreeMap::new(), 0);
            }
            self.prepared_fields += mapped.count();
            self.prepared.insert(name.clone(), mapped);
        }
        let mapped = self.prepared.get(&name);
        Ok(Action::of(&self.config, &self.codec, (place, record), (name, mapped)))
    }

    /// Sends until the queue is empty.
    async fn drain(
        &mut self,
        queue: &mut VecDeque<Action>,
        records: &[Record],
    ) -> Result<(), Error> {
        let (mut retries, mut count_max) = (0, usize::MAX);
        let mut backoff = ExponentialBackoff::new(self.config.pause, PAUSE_MAX);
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
                        self.outcomes.refuse(action.place, malformed(&answer));
                    }
                    count_max = usize::MAX;
                    (Vec::new(), None)
                }
                Ok(answer) if answer.may_pass() => (batch, Some(answer.error("write"))),
                Ok(answer) => self.settle(batch, answer.items(count)?, records).await?,
            };
            if again.len() < count {
                retries = 0;
                backoff.reset();
            }
            again.into_iter().rev().for_each(|action| queue.push_front(action));
            if let Some(error) = cause {
                if retries >= self.config.retries {
                    return Err(error);
                }
                tokio::time::sleep(backoff.next_pause()).await;
                self.servers.prefer(1);
                retries += 1;
            }
        }
        Ok(())
    }

    /// Gives the actions that must go again, and the cause.
    ///
    /// The later actions of the same id go again too, even if the server took them. So the last one stays the last.
    async fn settle(
        &mut self,
        batch: Vec<Action>,
        items: Vec<Answer>,
        records: &[Record],
    ) -> Result<(Vec<Action>, Option<Error>), Error> {
        let origin = |action: &Action| records.get(action.place)?.origin.as_ref();
        let pairs = batch.iter().zip(&items);
        let conflicts = pairs.filter(|(action, it)| it.verdict(action.verb) == Verdict::Conflict);
        let (created, versioned): (Vec<_>, Vec<_>) =
            conflicts.partition(|(action, _)| action.verb == Verb::Create);
        let stored = self.already_stored(&created).await?;
        if self.config.version_header.is_none() {
            let by_key = versioned.iter().filter(|(action, _)| action.by_position.is_none());
            let beyond = by_key.filter_map(|(action, item)| {
                let partition = partition(origin(action)?);
                (item.stored_version() >= self.ends.get(&partition).copied()).then_some(partition)
            });
            let beyond = BTreeSet::from_iter(beyond);
            self.read_ends(Vec::from_iter(beyond)).await?;
        }
        let (mut again, mut cause, mut waiting) = (Vec::new(), None, BTreeSet::new());
        for (action, item) in batch.into_iter().zip(items) {
            let deed = || format!("write to {}", action.index);
            let key = || Some((action.index.clone(), action.id.clone()?));
            let Some(origin) = origin(&action) else { continue };
            for offset in self.replays.pass(origin, action.document()) {
                self.disprove(
                    records,
                    Origin::new(origin.topic.clone(), origin.partition, offset),
                )?;
            }
            match item.verdict(action.verb) {
                Verdict::Fatal => return Err(item.error(&deed())),
                Verdict::Gone => return Err(Error::transient(item.error(&deed()))),
                Verdict::Malformed => self.outcomes.refuse(action.place, malformed(&item)),
                Verdict::Retry => {
                    cause.get_or_insert_with(|| Error::transient(item.error(&deed())));
                    waiting.extend(key());
                    again.push(action);
                }
                _ if cause.is_some() && key().is_some_and(|it| waiting.contains(&it)) => {
                    again.push(action);
                }
                Verdict::Conflict if stored.contains(&action.place) => self.outcomes.replay(),
                Verdict::Conflict => match (action.by_position, item.stored_version()) {
                    (None, _) => self.judge(&action, &item, origin),
                    (Some(ByPosition::Extended), _) => self.outcomes.replay(),
                    (Some(ByPosition::Plain { timestamp }), Some(stored))
                        if action.verb == Verb::Index
                            && position::is_version_of(stored, timestamp) =>
                    {
                        self.outcomes.replay();
                    }
                    (Some(ByPosition::Plain { timestamp }), _) => {
                        self.outcomes.extend_id(&action.index);
                        let broken = || Error::fatal("a document's id cannot be extended");
                        again.push(action.extended(timestamp).ok_or_else(broken)?);
                    }
                },
                Verdict::Written => {}
            }
        }
        Ok((again, cause))
    }

    /// The places of the records that a data stream has as they are.
    async fn already_stored(
        &mut self,
        conflicts: &[(&Action, &Answer)],
    ) -> Result<BTreeSet<usize>, Error> {
        if conflicts.is_empty() {
            return Ok(BTreeSet::new());
        }
        let wanted = conflicts.iter().map(|(action, item)| {
            let routing = action.routing.as_ref().or(action.id.as_ref());
            json!({"_index": item.index(), "_id": action.id, "routing": routing})
        });
        let body = json!({"docs": Json::from_iter(wanted)}).to_string();
        let answer = self.servers.call("POST", "_mget", body.as_bytes()).await?;
        if answer.may_pass() {
            return Err(answer.error("read documents"));
        }
        let found = answer.body.get("docs").and_then(Json::as_array).into_iter().flatten();
        let is_same = |action: &Action, found: &Json| {
            found.get("_source").is_some_and(|source| action.is_stored_as(source))
        };
        let same = conflicts.iter().zip(found).filter(|((action, _), it)| is_same(action, it));
        Ok(same.map(|((action, _), _)| action.place).collect())
    }

    fn judge(&mut self, action: &Action, item: &Answer, origin: &Origin) {
        let index = &action.index;
        let reason = if action.verb == Verb::Create {
            format!(
                "the data stream {index} has another document with this id, or the user may not read it; \
                 set key.ignore=true"
            )
        } else if self.config.version_header.is_some() {
            return self.outcomes.outdated(index);
        } else {
            let end = self.ends.get(&partition(origin)).copied();
            let admit = |version| self.replays.admit(origin, action.document(), version, end);
            if item.stored_version().is_some_and(admit) {
                return self.outcomes.replay();
            }
            foreign_version(origin)
        };
        self.outcomes.refuse(action.place, Refusal::Conflict(reason));
    }

    /// A record that has counted as replayed is a conflict.
    fn disprove(&mut self, records: &[Record], origin: Origin) -> Result<(), Error> {
        let place = records.iter().position(|it| it.origin.as_ref() == Some(&origin));
        self.outcomes.revoke_replay(place, foreign_version(&origin))
    }

    async fn read_ends(&mut self, partitions: Vec<TopicPartition>) -> Result<(), Error> {
        if let Some(topics) = self.context.topics.as_ref().filter(|_| !partitions.is_empty()) {
            self.ends.extend(topics.ends(&partitions).await?);
        }
        Ok(())
    }

    /// Lets the next records gather in Kafka, unless some are waiting already.
    ///
    /// The task holds no records back itself, because it can reject only those of the current call.
    async fn linger(&mut self, records: &[Record]) {
        let Some(pause) = self.config.linger else { return };
        let origins = records.iter().filter_map(|it| it.origin.as_ref());
        self.positions.extend(origins.map(|it| (partition(it), it.offset + 1)));
        // The last offset of a partition may be a transaction's marker.
        let is_behind =
            |(key, next): (_, &i64)| self.ends.get(key).is_some_and(|end| next + 1 < *end);
        if records.len() >= self.config.documents_max || self.positions.iter().any(is_behind) {
            return;
        }
        tokio::time::sleep(pause).await;
        if let Err(error) = self.read_ends(self.positions.keys().cloned().collect()).await {
            tracing::debug!(%error, "the ends of the partitions are unknown");
        }
    }
}

fn foreign_version(Origin { topic, partition, offset, .. }: &Origin) -> String {
    format!(
        "the document of offset {offset} in {topic}-{partition} has a higher version from another partition \
         or from an earlier topic; use a new index, external.version.header or write.method=upsert"
    )
}

fn malformed(answer: &Answer) -> Refusal {
    Refusal::Malformed(format!("the server rejects the document: {}", answer.reason()))
}

#[async_trait]
impl SinkTask for Task {
    async fn put(&mut self, records: &[Record]) -> Result<Written, Error> {
        let (mut queue, mut bytes) = (VecDeque::new(), 0);
        for (place, record) in records.iter().enumerate() {
            match self.action(place, record).await? {
                Ok(Some(action)) => {
                    if queue.len() >= self.config.documents_max
                        || bytes + action.lines.len() > self.bytes_max
                    {
                        self.drain(&mut queue, records).await?;
                        bytes = 0;
                    }
                    bytes += action.lines.len();
                    queue.push_back(action);
                }
                Ok(None) => self.context.progress.count_dropped(1, "a tombstone is ignored"),
                Err(refusal) => self.outcomes.refuse(place, refusal),
            }
        }
        self.drain(&mut queue, records).await?;
        self.linger(records).await;
        Ok(self.outcomes.take())
    }

    async fn close(&mut self, partitions: &[TopicPartition]) -> Result<(), Error> {
        for partition in partitions {
            self.replays.close(partition);
            self.ends.remove(partition);
            self.positions.remove(partition);
        }
        Ok(())
    }
}
