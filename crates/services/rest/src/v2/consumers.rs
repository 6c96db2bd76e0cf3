//! The requests that create, steer and delete a consumer instance. `fetch` reads its records.

use super::instances::Instance;
use super::source::{Pattern, Source};
use crate::call::{Call, answer, escaped, no_content};
use crate::format::Format;
use crate::lenient;
use crate::limits::{NAME_BYTES_MAX, SOURCES_MAX};
use crate::lookup::is_topic_name;
use crate::members::Members;
use crate::refusal::{Outcome, Refusal, code};
use headwater_consumer::{
    CommittedOffset, Consumer, Isolation, OffsetReset, StartAt, TopicPartition,
};
use headwater_http::{Operation, Resource};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;
use std::str::FromStr;
use std::time::Duration;
use tokio::time::Instant;

/// The proxy ignores the settings that only tune a consumer, such as `auto.commit.interval.ms`.
const SETTINGS: Members = Members {
    known: &[
        "name",
        "format",
        "key.format",
        "auto.offset.reset",
        "auto.commit.enable",
        "enable.auto.commit",
        "auto.commit.interval.ms",
        "isolation.level",
        "fetch.min.bytes",
        "consumer.request.timeout.ms",
    ],
    prefixes: &["format", "offset", "commit", "autocommit", "isolation"],
};

#[derive(Deserialize)]
struct Subscription {
    topics: Option<Vec<String>>,
    topic_pattern: Option<String>,
}

#[derive(Deserialize)]
struct Partitions {
    partitions: Vec<Place>,
}

/// A misspelt `offsets` must not commit everything, so other fields are errors.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Offsets {
    offsets: Option<Vec<Place>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Positions {
    offsets: Option<Vec<Place>>,
    timestamps: Option<Vec<Place>>,
}

#[derive(Deserialize)]
struct Place {
    topic: String,
    #[serde(deserialize_with = "lenient::number")]
    partition: i32,
    #[serde(default, deserialize_with = "lenient::optional")]
    offset: Option<i64>,
    timestamp: Option<String>,
    metadata: Option<String>,
}

impl Place {
    /// Denies a topic that the caller may not read.
    fn partition(&self, call: &Call) -> Outcome<TopicPartition> {
        call.caller.need_topic(Operation::Read, &self.topic)?;
        match is_topic_name(&self.topic) && self.partition >= 0 {
            true => Ok(TopicPartition::new(self.topic.as_str(), self.partition)),
            false => Err(Refusal::new(422, "A topic's name or a partition's number is invalid")),
        }
    }

    fn offset(&self) -> Outcome<i64> {
        self.offset.ok_or_else(|| Refusal::new(422, "An entry lacks its offset"))
    }
}

pub(crate) async fn create(call: Call) -> Outcome {
    let (settings, config) = (Settings(call.json()?), &call.shared.config);
    SETTINGS.check(&call.body)?;
    let name = match settings.text("id").or_else(|| settings.text("name")) {
        Some(name) => name,
        None => {
            let number = getrandom::u64().map_err(|error| Refusal::new(500, error))?;
            format!("rest-consumer-{number:016x}")
        }
    };
    let group = call.name("group");
    if [group, &name].iter().any(|it| !(1..=NAME_BYTES_MAX).contains(&it.len())) {
        let message = format!("A group and an instance need names of 1 to {NAME_BYTES_MAX} bytes");
        return Err(Refusal::new(code::CONSUMER_CONFIG, message));
    }
    let format = settings.read("format", Format::of_name)?.unwrap_or(Format::Binary);
    let key_format = settings.read("key.format", Format::of_name)?;
    if format.schema_type().or(key_format.and_then(Format::schema_type)).is_some() {
        call.shared.registry()?;
    }
    let mut own = config.consumer.1.clone().group(group);
    let isolation = settings.read("isolation.level", |value| match value {
        "read_committed" => Some(Isolation::ReadCommitted),
        "read_uncommitted" => Some(Isolation::ReadUncommitted),
        _ => None,
    })?;
    own.settings.isolation = isolation.unwrap_or(own.settings.isolation);
    let commits_by_default = own.settings.auto_commit_ms.take().is_some();
    let reset = settings.read("auto.offset.reset", |value| match value {
        "earliest" | "smallest" => Some(OffsetReset::Earliest),
        "latest" | "largest" => Some(OffsetReset::Latest),
        "none" => Some(OffsetReset::None),
        _ => None,
    })?;
    match reset {
        Some(reset) => own.settings.offset_reset = reset,
        None if config.has_offset_reset => {}
        None => {
            own.settings.offset_reset = OffsetReset::Earliest;
            own.settings.fails_out_of_range = true;
        }
    }
    own.settings.reads_added_partitions = own.settings.offset_reset == OffsetReset::Latest;
    let commits = settings.parsed("auto.commit.enable")?.or(settings.parsed("enable.auto.commit")?);
    let wait =
        settings.parsed("consumer.request.timeout.ms")?.or(settings.parsed("requestWaitMs")?);
    let bytes_min = settings.parsed("fetch.min.bytes")?.or(settings.parsed("responseMinBytes")?);
    let bytes_min: i64 = bytes_min.unwrap_or(config.fetch_bytes_min);
    call.shared.instances.insert(&call, &name, |listed| {
        let consumer = Consumer::with_security(own, config.consumer.0.clone());
        Ok(Instance {
            consumer: consumer.map_err(|error| Refusal::new(code::CONSUMER_CONFIG, error))?,
            format,
            key_format,
            source: Source::Nothing,
            commits: commits.unwrap_or(commits_by_default),
            fetch_wait: wait.map_or(config.fetch_wait, Duration::from_millis),
            fetch_bytes_min: usize::try_from(bytes_min).unwrap_or_default(),
            unreported: None,
            last_page: None,
            stopped: Default::default(),
            paused: Default::default(),
            used: Instant::now(),
            listed,
        })
    })?;
    let url =
        format!("{}/consumers/{}/instances/{}", call.base_url(), escaped(group), escaped(&name));
    Ok(answer(&json!({ "instance_id": name, "base_uri": url })))
}

/// Clients give numbers and flags as strings, or as they are.
struct Settings(Map<String, Value>);

impl Settings {
    fn text(&self, name: &str) -> Option<String> {
        match self.0.get(name)? {
            Value::Null => None,
            Value::String(text) => Some(text.clone()),
            other => Some(other.to_string()),
        }
    }

    fn read<T>(&self, name: &str, read: fn(&str) -> Option<T>) -> Outcome<Option<T>> {
        let Some(text) = self.text(name) else { return Ok(None) };
        let wrong = || Refusal::new(code::CONSUMER_CONFIG, format_args!("{name} cannot be {text}"));
        read(&text.to_ascii_lowercase()).map(Some).ok_or_else(wrong)
    }

    fn parsed<T: FromStr>(&self, name: &str) -> Outcome<Option<T>> {
        self.read(name, |text| text.parse().ok())
    }
}

pub(crate) async fn delete(call: Call) -> Outcome {
    let mut instance = call.shared.instances.remove(&call).await?;
    instance.commit_before_leaving(&call).await;
    instance.consumer.close().await?;
    Ok(no_content())
}

impl Instance {
    /// After a failed commit the group reads some records again, as with Java's automatic commits.
    async fn commit_before_leaving(&mut self, call: &Call) {
        self.unreported = None;
        if self.commits
            && call.caller.allows(Operation::Read, Resource::Group(call.name("group")))
            && let Err(error) = self.commit(&call.caller).await
        {
            tracing::warn!(%error, "a consumer instance could not commit its offsets");
        }
    }

    fn go_to(&mut self, places: Vec<(TopicPartition, StartAt)>) -> Outcome {
        for (partition, to) in places {
            self.consumer.seek(&partition, to)?;
        }
        self.unreported = None;
        Ok(no_content())
    }
}

fn exclusive() -> Refusal {
    let message = "An instance has topics, a pattern or partitions, and only one of them";
    Refusal::new(code::ILLEGAL_STATE, message)
}

fn check_count(count: usize) -> Outcome<()> {
    let refusal = || Refusal::new(422, format_args!("A list may have {SOURCES_MAX} entries"));
    (count <= SOURCES_MAX).then_some(()).ok_or_else(refusal)
}

pub(crate) async fn subscribe(call: Call) -> Outcome {
    let (wanted, mut instance) = (call.json::<Subscription>()?, call.instance().await?);
    match (wanted.topics, wanted.topic_pattern, &instance.source) {
        (None, None, _) => return Err(Refusal::new(422, "Give topics or a topic_pattern")),
        (Some(topics), None, _) if topics.is_empty() => {
            instance.commit_before_leaving(&call).await;
            instance.consumer.unsubscribe();
            instance.source = Source::NoTopics;
        }
        (Some(topics), None, Source::Nothing | Source::NoTopics | Source::Topics(_)) => {
            check_count(topics.len())?;
            if let Some(wrong) = topics.iter().find(|name| !is_topic_name(name)) {
                return Err(Refusal::new(422, format_args!("No topic can have the name {wrong}")));
            }
            call.caller.need_to_read(&topics)?;
            instance.consumer.subscribe(topics.iter().map(String::as_str))?;
            instance.source = Source::Topics(topics);
        }
        (None, Some(text), Source::Nothing | Source::NoTopics | Source::Pattern(_)) => {
            let pattern = Pattern::subscribe(&call, &mut instance.consumer, &text).await?;
            instance.source = Source::Pattern(pattern);
        }
        _ => return Err(exclusive()),
    }
    Ok(no_content())
}

pub(crate) async fn subscription(call: Call) -> Outcome {
    let instance = call.instance().await?;
    let mut topics = match &instance.source {
        Source::Topics(topics) => topics.clone(),
        Source::Pattern(_) => {
            instance.consumer.assignment().into_keys().map(|it| it.topic.to_string()).collect()
        }
        Source::Nothing | Source::NoTopics | Source::Partitions => Vec::new(),
    };
    topics.dedup();
    topics.retain(|topic| call.caller.may_read(topic));
    Ok(answer(&json!({ "topics": topics })))
}

pub(crate) async fn unsubscribe(call: Call) -> Outcome {
    let mut instance = call.instance().await?;
    instance.commit_before_leaving(&call).await;
    instance.consumer.unsubscribe();
    instance.source = Source::Nothing;
    Ok(no_content())
}

fn partitions(call: &Call) -> Outcome<Vec<TopicPartition>> {
    let Partitions { partitions } = call.json()?;
    check_count(partitions.len())?;
    partitions.iter().map(|place| place.partition(call)).collect()
}

pub(crate) async fn assign(call: Call) -> Outcome {
    let (wanted, mut instance) = (BTreeSet::from_iter(partitions(&call)?), call.instance().await?);
    if matches!(instance.source, Source::Topics(_) | Source::Pattern(_)) {
        return Err(exclusive());
    }
    instance.commit_before_leaving(&call).await;
    // As in Java, a partition that stays keeps its position.
    let before = instance.consumer.assignment();
    for gone in before.keys().filter(|partition| !wanted.contains(partition)) {
        instance.consumer.unassign(gone);
    }
    instance.source = if wanted.is_empty() { Source::Nothing } else { Source::Partitions };
    let new = wanted.into_iter().filter(|partition| !before.contains_key(partition));
    instance.consumer.assign_more(new.map(|partition| (partition, StartAt::Committed)));
    Ok(no_content())
}

pub(crate) async fn assignment(call: Call) -> Outcome {
    let assigned = call.instance().await?.readable_partitions(&call.caller).into_iter();
    let assigned = assigned.map(|it| json!({ "topic": &*it.topic, "partition": it.partition }));
    Ok(answer(&json!({ "partitions": assigned.collect::<Value>() })))
}

pub(crate) async fn seek(call: Call) -> Outcome {
    let Positions { offsets, timestamps } = call.json()?;
    let mut places = Vec::new();
    for place in offsets.unwrap_or_default() {
        places.push((place.partition(&call)?, StartAt::Offset(place.offset()?)));
    }
    for place in timestamps.unwrap_or_default() {
        let time = place.timestamp.as_deref().unwrap_or_default().parse::<jiff::Timestamp>();
        let time = time.map_err(|error| Refusal::new(422, format_args!("timestamp: {error}")))?;
        places.push((place.partition(&call)?, StartAt::Timestamp(time.as_millisecond().max(0))));
    }
    call.instance().await?.go_to(places)
}

pub(crate) async fn seek_to_beginning(call: Call) -> Outcome {
    seek_all(&call, StartAt::Earliest).await
}

pub(crate) async fn seek_to_end(call: Call) -> Outcome {
    seek_all(&call, StartAt::Latest).await
}

/// As in Java, an empty list means all assigned partitions.
async fn seek_all(call: &Call, to: StartAt) -> Outcome {
    let (mut wanted, mut instance) = (partitions(call)?, call.instance().await?);
    if wanted.is_empty() {
        wanted = instance.readable_partitions(&call.caller);
    }
    instance.go_to(wanted.into_iter().map(|partition| (partition, to)).collect())
}

/// A client names the last record that it has read. Kafka stores the offset behind it. An empty list commits nothing.
pub(crate) async fn commit(call: Call) -> Outcome {
    let Offsets { offsets } = call.json()?;
    let (wants_all, mut next) = (offsets.is_none(), Vec::new());
    for place in offsets.unwrap_or_default() {
        let (partition, offset) = (place.partition(&call)?, place.offset()?.saturating_add(1));
        let metadata = place.metadata.unwrap_or_default();
        next.push((partition, CommittedOffset { offset, leader_epoch: -1, metadata }));
    }
    let mut instance = call.instance().await?;
    match wants_all {
        true => {
            instance.authorize(&call)?;
            instance.commit(&call.caller)
        }
        false => instance.consumer.commit_offsets(next),
    }
    .await?;
    Ok(answer(&json!([])))
}

pub(crate) async fn committed(call: Call) -> Outcome {
    let (wanted, instance) = (partitions(&call)?, call.instance().await?);
    let found = instance.consumer.handle().committed(wanted).await?;
    let offsets = found.into_iter().filter_map(|(at, committed)| {
        let CommittedOffset { offset, metadata, .. } = committed?;
        let (topic, partition) = (&*at.topic, at.partition);
        Some(json!({ "topic": topic, "partition": partition, "offset": offset, "metadata": metadata }))
    });
    Ok(answer(&json!({ "offsets": offsets.collect::<Value>() })))
}
