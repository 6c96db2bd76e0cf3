//! Restores the topic of a schema registry. A running registry follows its topic, so it needs no restart.
//!
//! An id must never name two schemas. So the restore refuses a registry that has given one of the lost cluster's ids to
//! another schema, and it reserves more ids than the backup has.

use crate::Error;
use headwater_client::internal::schema_ids::{
    HISTORY_KEY, History, RESERVATION_KEY, RESERVED_IDS, reservation,
};
use headwater_client::{
    AdminClient, AdminError, Answers, Destination, MetadataRequestFor, Operation, Refusal, Subject,
    environment,
};
use headwater_consumer::{Consumer, ConsumerError, Isolation, Settings, StartAt};
use headwater_protocol::ApiKey;
use headwater_protocol::messages::produce::{
    PartitionProduceData, ProduceRequest, ProduceResponse, TopicProduceData,
};
use headwater_protocol::records::{BatchBuilder, BatchOptions, NewRecord, ValidBatch};
use headwater_protocol::wire::Records;
use headwater_tier::SavedRecord;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// A batch has at most so many bytes, unless it has only one record.
const BATCH_BYTES: usize = 256 << 10;

const PRODUCE_TIMEOUT_MS: i32 = 30_000;

/// The last version of Produce that names topics.
const PRODUCE_VERSION_MAX: i16 = 12;

/// A registry's topic, as compaction leaves it.
#[derive(Clone, Debug, Default)]
pub(super) struct SchemaLog {
    /// The last record of each key, with its place in the log.
    records: BTreeMap<String, (usize, SavedRecord)>,
    count: usize,
    /// Whether any record has the key of a registry.
    has_registry_key: bool,
    /// The highest id in any context, also of deleted schemas.
    highest_id: i32,
    /// The highest id that is reserved in all contexts.
    reservation: i32,
    timestamp: i64,
    /// Whether it is a later state of the registry that it is restored into. It may have deleted schemas of that one.
    pub is_later_state: bool,
}

/// A registered schema. Equal ones may share an id.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Registered {
    context: String,
    id: i64,
    text: String,
}

impl SchemaLog {
    pub async fn read(admin: &AdminClient, topic: &str) -> Result<Self, Error> {
        // The client may still have a refusal from before the caller got its permission.
        let topics = MetadataRequestFor::Topics(vec![topic.to_owned()]);
        admin.client().refresh(&topics).await.map_err(AdminError::from)?;
        let reading = async {
            let settings = Settings { isolation: Isolation::ReadCommitted, ..Settings::default() };
            let mut consumer = Consumer::on(admin.client().clone(), settings);
            consumer.assign([((topic, 0), StartAt::Earliest)]);
            let (mut log, mut rest) = (Self::default(), consumer.until_end().await?);
            while let Some(batch) = rest.next_batch().await? {
                for record in batch {
                    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                    let (key, value) =
                        (text(record.key().unwrap_or_default()), record.value().map(text));
                    log.add(SavedRecord { key, value, timestamp: record.timestamp() });
                }
            }
            Ok::<_, ConsumerError>(log)
        };
        let outcome = reading.await;
        // The client reports a topic that the caller may not describe as unknown.
        let code = admin.client().cluster().topic_error(topic).filter(|_| outcome.is_err());
        let subject = || Subject::Topic(topic.to_owned());
        if let Some(refusal) =
            Refusal::from_code(ApiKey::Metadata, subject, code.unwrap_or(0), None)
        {
            return Err(AdminError::from(refusal).into());
        }
        outcome.map_err(|error| match error {
            ConsumerError::Call(error) => error.into(),
            ConsumerError::Refused(refusal) => AdminError::from(refusal).into(),
            error => Error::NotRestored(format!("topic {topic} cannot be read: {error}")),
        })
    }

    pub fn add(&mut self, record: SavedRecord) {
        let value = json(record.value.as_deref().unwrap_or_default());
        let number = |name: &str| {
            value.get(name).and_then(Value::as_i64).and_then(|it| i32::try_from(it).ok())
        };
        let id = number("id").or(number("highestId")).unwrap_or(0);
        (self.count, self.highest_id) = (self.count + 1, self.highest_id.max(id));
        self.timestamp = self.timestamp.max(record.timestamp);
        self.has_registry_key |= record.key.contains(r#""keytype""#);
        if record.key == RESERVATION_KEY {
            self.reservation = self.reservation.max(id);
        } else if value.is_null() {
            self.records.remove(&record.key);
        } else {
            self.records.insert(record.key.clone(), (self.count, record));
        }
    }

    pub fn versions(&self) -> usize {
        self.schemas().count()
    }

    /// The last id that a restore keeps from new schemas.
    pub fn reserved_id(&self) -> i32 {
        self.highest_id.saturating_add(RESERVED_IDS)
    }

    /// The records that `present` lacks, in their order. The error says why it cannot take them.
    pub fn missing_in(&self, present: &Self, topic: &str) -> Result<Vec<SavedRecord>, String> {
        let by_key = BTreeMap::from_iter(self.schemas());
        let known = BTreeSet::from_iter(by_key.values());
        let ids = BTreeSet::from_iter(known.iter().map(|it| (it.context.clone(), it.id)));
        for (key, schema) in present.schemas() {
            let is_used = match self.is_later_state {
                true => ids.contains(&(schema.context.clone(), schema.id)),
                false => schema.id <= i64::from(self.reserved_id()),
            };
            let takes_id = is_used && !known.contains(&schema);
            if takes_id || by_key.get(key).is_some_and(|saved| *saved != schema) {
                let subject = json(key).get("subject").cloned().unwrap_or_default();
                return Err(format!(
                    "the registry has registered id {} under the subject {subject}, and the lost cluster may have used \
                     that id or version for another schema: stop the registry and its clients, run \
                     `headwater config alter --topic {topic} --set deletion.protection=false`, and delete the topic {topic}",
                    schema.id
                ));
            }
        }
        let mut missing =
            Vec::from_iter(self.records.iter().filter(|it| !present.records.contains_key(it.0)));
        missing.sort_by_key(|(_, (place, _))| *place);
        // The reservation comes first, so that the registry gives out no id while the others arrive.
        let first = (present.reservation < self.reserved_id()).then(|| SavedRecord {
            key: RESERVATION_KEY.to_owned(),
            value: Some(reservation(self.reserved_id())),
            timestamp: self.timestamp,
        });
        Ok(first.into_iter().chain(missing.into_iter().map(|(_, (_, it))| it.clone())).collect())
    }

    /// The versions of all subjects, by their keys.
    fn schemas(&self) -> impl Iterator<Item = (&str, Registered)> {
        self.records.iter().filter_map(|(key, (_, record))| {
            let (name, value) = (json(key), json(record.value.as_deref()?));
            let subject = name.get("subject")?.as_str()?;
            let context = subject.strip_prefix(":.").and_then(|it| it.split_once(':'));
            let schema = Registered {
                context: context.map_or("", |it| it.0).to_owned(),
                id: value.get("id")?.as_i64()?,
                text: value.get("schema")?.as_str()?.to_owned(),
            };
            Some((key.as_str(), schema))
        })
    }
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_default()
}

/// Appends the missing records, and then checks that no client has registered a schema in between.
pub(super) async fn restore(
    admin: &AdminClient,
    topic: &str,
    saved: &SchemaLog,
) -> Result<(), Error> {
    append(admin, topic, &missing(admin, topic, saved).await?).await?;
    match missing(admin, topic, saved).await?.len() {
        0 => Ok(()),
        count => {
            Err(Error::NotRestored(format!("topic {topic} lacks {count} of the saved records")))
        }
    }
}

/// Reserves the ids that a registry may have assigned after the backup of its topic, and returns the next id.
///
/// # Errors
/// The topic is missing or belongs to no registry, or the caller may not read and write it.
pub async fn reserve_schema_ids(admin: &AdminClient, topic: &str) -> Result<i32, Error> {
    let log = SchemaLog::read(admin, topic).await?;
    if log.count > 0 && !log.has_registry_key {
        return Err(Error::NotRestored(format!("topic {topic} belongs to no schema registry")));
    }
    let stored = log.records.get(HISTORY_KEY).and_then(|(_, it)| it.value.as_deref());
    let stored = json(stored.unwrap_or_default());
    let mut history = History::parse(|name| stored.get(name)?.as_i64());
    let now = environment::wall_time();
    let last_id = history.reserve(log.highest_id, 1, now);
    let timestamp = i64::try_from(now.as_millis()).unwrap_or(0);
    let records = [(RESERVATION_KEY, reservation(last_id)), (HISTORY_KEY, history.value())]
        .map(|(key, value)| SavedRecord { key: key.to_owned(), value: Some(value), timestamp });
    append(admin, topic, &records).await?;
    Ok(last_id.saturating_add(1))
}

async fn append(admin: &AdminClient, topic: &str, records: &[SavedRecord]) -> Result<(), Error> {
    let mut records = records.iter().peekable();
    while records.peek().is_some() {
        let unwritable =
            |error| Error::NotRestored(format!("a saved schema cannot be written: {error}"));
        let mut batch = BatchBuilder::new(BatchOptions::default());
        while let Some(record) = records
            .next_if(|it| batch.is_empty() || batch.size_bytes_with(&new_record(it)) <= BATCH_BYTES)
        {
            batch.push(new_record(record)).map_err(unwritable)?;
        }
        let append = Append { topic: topic.to_owned(), batch: batch.finish().map_err(unwritable)? };
        admin.run(append).await.into_values().collect::<Result<(), _>>()?;
    }
    Ok(())
}

async fn missing(
    admin: &AdminClient,
    topic: &str,
    saved: &SchemaLog,
) -> Result<Vec<SavedRecord>, Error> {
    let present = SchemaLog::read(admin, topic).await?;
    saved.missing_in(&present, topic).map_err(Error::NotRestored)
}

fn new_record(saved: &SavedRecord) -> NewRecord<'_> {
    let (key, value) = (Some(saved.key.as_bytes()), saved.value.as_deref().map(str::as_bytes));
    NewRecord { timestamp: saved.timestamp, key, value, headers: &[] }
}

/// Writes one batch to the first partition. A retry may write it twice, which changes no schema.
struct Append {
    topic: String,
    batch: ValidBatch,
}

impl Operation for Append {
    type Key = ();
    type Value = ();
    type Request = ProduceRequest;

    fn keys(&self) -> Vec<()> {
        vec![()]
    }

    fn subject(&self, (): &()) -> Subject {
        Subject::Topic(self.topic.clone())
    }

    fn destination(&self, (): &()) -> Destination {
        Destination::Leader { topic: self.topic.clone(), partition: 0 }
    }

    fn version_max(&self) -> i16 {
        PRODUCE_VERSION_MAX
    }

    fn request(&self, _keys: &[()], _version: i16) -> Result<ProduceRequest, &'static str> {
        let records = Some(Records::in_memory(self.batch.bytes().clone()));
        let data = TopicProduceData {
            name: self.topic.as_str().into(),
            partition_data: vec![PartitionProduceData { records, ..Default::default() }],
            ..Default::default()
        };
        let (acks, timeout_ms) = (-1, PRODUCE_TIMEOUT_MS);
        Ok(ProduceRequest { acks, timeout_ms, topic_data: vec![data], ..Default::default() })
    }

    fn answered(&self, _keys: &[()], response: ProduceResponse, _version: i16) -> Answers<Self> {
        let partitions = response.responses.iter().flat_map(|it| &it.partition_responses);
        let answers = partitions.map(|it| {
            let (subject, message) = (|| self.subject(&()), it.error_message.as_deref());
            (
                (),
                Refusal::from_code(ApiKey::Produce, subject, it.error_code, message)
                    .map_or(Ok(()), Err),
            )
        });
        answers.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each version is a subject, an id and a text. An empty text deletes the version.
    fn log(versions: &[(&str, i32, &str)]) -> SchemaLog {
        let mut log = SchemaLog::default();
        for (subject, id, text) in versions {
            let key =
                format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":1,"magic":1}}"#);
            let value = (!text.is_empty()).then(|| format!(r#"{{"id":{id},"schema":"{text}"}}"#));
            log.add(SavedRecord { key, value, timestamp: 0 });
        }
        log
    }

    #[test]
    fn the_ids_of_deleted_and_unsaved_schemas_are_reserved_once() {
        let saved = log(&[("b", 1, "x"), ("a", 2, "y"), ("c", 7, "z"), ("c", 0, "")]);
        let (mut present, mut values) = (log(&[("b", 1, "x")]), Vec::new());
        for record in saved.missing_in(&present, "t").unwrap() {
            values.push(record.value.clone().unwrap());
            present.add(record);
        }
        assert_eq!(values, [r#"{"format":1,"highestId":100007}"#, r#"{"id":2,"schema":"y"}"#]);
        assert_eq!((saved.missing_in(&present, "t"), saved.versions()), (Ok(vec![]), 2));
    }

    #[test]
    fn a_registry_that_has_used_an_id_or_a_version_of_the_lost_cluster_is_refused() {
        let saved = log(&[("a", 1, "x")]);
        let fits = |version| saved.missing_in(&log(&[version]), "t").is_ok();
        assert_eq!([("b", 1, "x"), ("b", 100_002, "y")].map(fits), [true; 2]);
        let conflicts = [("b", 1, "y"), ("b", 2, "y"), ("a", 100_002, "y"), (":.c:a", 1, "x")];
        assert_eq!(conflicts.map(fits), [false; 4]);
    }
}
