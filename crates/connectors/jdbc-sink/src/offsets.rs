//! The table of offsets. A task moves an offset in the transaction of its rows, and only from the value that it knows.

use crate::catalogue;
use crate::config::Config;
use headwater_connector::{ByteString, Error, Record, SinkContext, TopicPartition};
use headwater_postgres::{classify, quote_name, quote_text};
use std::collections::BTreeMap;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Statement};

/// The meaning of a row. A task refuses a greater one.
const VERSION: i16 = 1;

const COLUMNS: &str = "connector text, topic text, partition integer, topic_id text, \
    next_offset bigint NOT NULL, version smallint NOT NULL, PRIMARY KEY (connector, topic, partition)";

/// A partition's row as this task has last seen it.
#[derive(Clone, Default)]
struct Known {
    /// The column `next_offset`, if the row exists.
    next: Option<i64>,
    topic_id: Option<String>,
}

/// The rows after a transaction.
pub(crate) struct Moves(BTreeMap<TopicPartition, Known>);

pub(crate) struct Offsets {
    read: Statement,
    swap: Statement,
    known: BTreeMap<TopicPartition, Known>,
}

/// The quoted name of the table, if the config uses one.
pub(crate) fn table(config: &Config) -> Option<String> {
    let names = config.offsets_table.as_ref()?.split('.');
    Some(names.map(quote_name).collect::<Vec<_>>().join("."))
}

/// Whether the user may read and write the existing table.
pub(crate) async fn is_usable(client: &Client, table: &str) -> Result<bool, tokio_postgres::Error> {
    let query = "SELECT bool_and(has_table_privilege($1::text, r)) \
        FROM unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) r";
    client.query_one(query, &[&table]).await?.try_get(0)
}

pub(crate) fn cure(table: &str) -> String {
    format!(
        "the user may not create or write the table {table}: grant CREATE on its schema, or all rights on the table"
    )
}

impl Offsets {
    /// Creates the table if it is missing. `None` means that Kafka alone keeps the offsets.
    pub async fn start(
        client: &Client,
        config: &Config,
        context: &SinkContext,
    ) -> Result<Option<Self>, Error> {
        context.progress.set("delivery", "at-least-once");
        let Some(table) = table(config) else { return Ok(None) };
        match Self::prepare(client, &table).await {
            Ok(Some(offsets)) => {
                context.progress.set("delivery", "exactly-once");
                context.progress.set("warning", serde_json::Value::Null);
                return Ok(Some(offsets));
            }
            Err(error) if error.code() != Some(&SqlState::INSUFFICIENT_PRIVILEGE) => {
                return Err(classify(&error));
            }
            _ if config.requires_once => return Err(Error::fatal(cure(&table))),
            _ => {}
        }
        let warning = format!("a crash may write records twice, because {}", cure(&table));
        tracing::warn!(connector = context.name, "{warning}");
        context.progress.set("warning", warning);
        Ok(None)
    }

    async fn prepare(client: &Client, table: &str) -> Result<Option<Self>, tokio_postgres::Error> {
        if !catalogue::exists(client, table).await? {
            let create = format!("CREATE TABLE IF NOT EXISTS {table} ({COLUMNS})");
            catalogue::define(client, &create).await?;
        }
        if !is_usable(client, table).await? {
            return Ok(None);
        }
        // The lock waits for a transaction of the partition's earlier owner.
        let read = format!(
            "SELECT next_offset, topic_id, version FROM {table} \
             WHERE connector = $1 AND topic = $2 AND partition = $3 FOR UPDATE"
        );
        let swap = format!(
            "WITH m AS (SELECT * FROM unnest($2::text[], $3::int[], $4::text[], $5::bigint[], $6::bigint[])
                 m(topic, partition, topic_id, old, new)),
             added AS (INSERT INTO {table} (connector, topic, partition, topic_id, next_offset, version)
                 SELECT $1::text, topic, partition, topic_id, new, {VERSION} FROM m WHERE old IS NULL
                 ON CONFLICT DO NOTHING RETURNING 1),
             moved AS (UPDATE {table} t SET next_offset = m.new, topic_id = m.topic_id FROM m
                 WHERE (t.connector, t.topic, t.partition, t.next_offset) = ($1::text, m.topic, m.partition, m.old)
                 RETURNING 1)
             SELECT 1 FROM added UNION ALL SELECT 1 FROM moved"
        );
        let (read, swap) = (client.prepare(&read).await?, client.prepare(&swap).await?);
        Ok(Some(Self { read, swap, known: BTreeMap::new() }))
    }

    /// The next offsets of the partitions. A row for an earlier topic of the same name gives none.
    pub async fn open(
        &mut self,
        client: &Client,
        context: &SinkContext,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let (mut starts, mut ids) = (BTreeMap::new(), BTreeMap::new());
        for place @ (topic, partition) in partitions {
            if !ids.contains_key(topic) {
                ids.insert(topic, topic_id(context, topic).await?);
            }
            let mut known = Known { next: None, topic_id: ids.get(topic).cloned().flatten() };
            let name: &str = topic;
            let found = client.query_opt(&self.read, &[&context.name, &name, partition]).await;
            let found = found.and_then(|row| {
                row.map(|row| Ok((row.try_get(0)?, row.try_get(1)?, row.try_get(2)?))).transpose()
            });
            let found: Option<(i64, Option<String>, i16)> = found.map_err(|it| classify(&it))?;
            if let Some((next, id, version)) = found {
                if version > VERSION {
                    return Err(Error::fatal(
                        "a newer release has written the table of offsets: upgrade this worker",
                    ));
                }
                if id.is_none() || known.topic_id.is_none() || id == known.topic_id {
                    starts.insert(place.clone(), next);
                }
                known.next = Some(next);
            }
            self.known.insert(place.clone(), known);
        }
        Ok(starts)
    }

    pub fn close(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.known.remove(partition);
        }
    }

    /// Moves the offsets past the first `count` records, in the open transaction.
    ///
    /// The partition of the record after them is checked too, because a task without it must not reject that record.
    pub async fn advance(
        &self,
        client: &Client,
        context: &SinkContext,
        records: &[Record],
        count: usize,
    ) -> Result<Moves, Error> {
        let mut ends = BTreeMap::new();
        for (index, record) in records.iter().enumerate().take(count + 1) {
            let Some(origin) = &record.origin else { continue };
            let next = origin.offset.saturating_add(i64::from(index < count));
            let ends = ends.entry((&origin.topic, origin.partition));
            ends.or_insert((origin.offset, next)).1 = next;
        }
        let (mut moves, mut olds) = (BTreeMap::new(), Vec::new());
        for ((topic, partition), (first, next)) in ends {
            let place = (topic.clone(), partition);
            let mut known = self.known.get(&place).cloned().unwrap_or_default();
            // Offsets go back when the topic was made anew.
            if known.next.is_some_and(|old| first < old) {
                known.topic_id = topic_id(context, topic).await?;
            }
            olds.push(known.next.replace(next));
            moves.insert(place, known);
        }
        let topics: Vec<&str> = moves.keys().map(|(topic, _)| &**topic).collect();
        let partitions: Vec<i32> = moves.keys().map(|(_, partition)| *partition).collect();
        let ids: Vec<_> = moves.values().map(|known| known.topic_id.as_deref()).collect();
        let news: Vec<_> = moves.values().map(|known| known.next).collect();
        let name = &context.name;
        let moved =
            client.execute(&self.swap, &[name, &topics, &partitions, &ids, &olds, &news]).await;
        if moved.map_err(|error| classify(&error))? != olds.len() as u64 {
            return Err(Error::transient(
                "another task has moved this connector's offsets in the database, so the batch was rolled back",
            ));
        }
        Ok(Moves(moves))
    }

    /// The transaction of `moves` is committed.
    pub fn confirm(&mut self, moves: Moves) {
        self.known.extend(moves.0);
    }
}

async fn topic_id(context: &SinkContext, topic: &ByteString) -> Result<Option<String>, Error> {
    match &context.topics {
        Some(topics) => topics.id(topic).await,
        None => Ok(None),
    }
}

/// Sets or removes the rows of a stopped connector, in one transaction.
pub(crate) async fn alter(
    client: &Client,
    table: &str,
    name: &str,
    offsets: Option<&BTreeMap<TopicPartition, Option<i64>>>,
) -> Result<(), tokio_postgres::Error> {
    if !catalogue::exists(client, table).await? || !is_usable(client, table).await? {
        return Ok(());
    }
    let name = quote_text(name);
    let delete = format!("DELETE FROM {table} WHERE connector = {name}");
    let Some(offsets) = offsets else { return client.batch_execute(&delete).await };
    let mut statements = String::new();
    for ((topic, partition), next) in offsets {
        let topic = quote_text(topic);
        statements += &format!("{delete} AND topic = {topic} AND partition = {partition};");
        if let Some(next) = next {
            statements += &format!(
                "INSERT INTO {table} (connector, topic, partition, next_offset, version) \
                 VALUES ({name}, {topic}, {partition}, {next}, {VERSION});"
            );
        }
    }
    client.batch_execute(&statements).await
}
