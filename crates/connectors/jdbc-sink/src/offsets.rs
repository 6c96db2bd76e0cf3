//! The table of offsets. A task moves a position in the transaction of its rows, and only from the value that it knows.
//!
//! Both versions of a row have the same columns, because the user may lack the permission to alter the table.
//!
//! | `version` | `topic` | `topic_id` |
//! |---|---|---|
//! | 1, shared by all clusters | the topic | the topic's id, or null |
//! | 2 | the topic, `@` and the worker's `reader` | the worker's checkpoint, or null |
//!
//! A task without a row of its own offers the shared row to the worker. If the worker continues from it, the task
//! retires that row: it sets the version 2 and the offset -1. A worker of release 0.1.1 then stops, and does not write
//! the same records again.

use crate::config::Config;
use crate::constraints::Breach;
use crate::database::{self, Constraints, Database, Dialect, Failure, TableName, fields};
use headwater_connector::{
    Error, Record, Settings, SinkContext, SinkPosition, SinkStart, TopicPartition,
};
use std::collections::BTreeMap;
use std::sync::Arc;

const SHARED_VERSION: i16 = 1;
/// A task rejects a row with a greater one.
const VERSION: i16 = 2;
pub(crate) const PERMISSIONS: [&str; 4] = ["SELECT", "INSERT", "UPDATE", "DELETE"];

/// The values of the columns `topic` and `partition`.
type Key = (String, i32);

/// The rows of one connector.
struct Table {
    name: TableName,
    dialect: Dialect,
    /// The connector's name as a literal.
    connector: String,
    /// The quoted name of the column. MySQL reserves the word.
    partition: String,
}

/// A partition's position as this task has last seen it.
enum Known {
    Own(SinkPosition),
    Shared(SinkPosition),
}

/// The positions after a transaction. `None` only checks that the task still has the partition.
pub(crate) struct Moves(BTreeMap<TopicPartition, Option<SinkPosition>>);

impl Moves {
    /// The positions after the first `count` records.
    ///
    /// The partition of the next record is checked too, because a task without it must not reject that record.
    pub fn past(records: &[Record], count: usize) -> Self {
        let mut lasts = BTreeMap::new();
        for (index, record) in records.iter().enumerate().take(count + 1) {
            let Some(origin) = &record.origin else { continue };
            let last = lasts.entry((&origin.topic, origin.partition)).or_insert(None);
            if index < count {
                *last = Some(origin);
            }
        }
        let moves = lasts.into_iter().map(|((topic, partition), last)| {
            ((topic.clone(), partition), last.map(|origin| origin.position()))
        });
        Self(moves.collect())
    }
}

pub(crate) struct Offsets {
    table: Table,
    reader: String,
    known: BTreeMap<TopicPartition, Known>,
}

impl Offsets {
    /// Creates the table if it is missing. `None` means that Kafka alone keeps the offsets.
    pub async fn start(
        database: &mut dyn Database,
        config: &Config,
        context: &SinkContext,
    ) -> Result<Option<Self>, Error> {
        context.progress.set("delivery", "at-least-once");
        let Some(table) = Table::new(config, &context.name) else { return Ok(None) };
        match table.prepare(database).await {
            Ok(true) => {
                context.progress.set("delivery", "exactly-once");
                context.progress.set("warning", serde_json::Value::Null);
                let reader = context.reader.clone();
                return Ok(Some(Self { table, reader, known: BTreeMap::new() }));
            }
            Ok(false) | Err(Failure::Denied(_)) => {}
            Err(failure) => return Err(failure.into()),
        }
        let problem = format!(
            "the user may not create or write the table {}: grant CREATE on its schema, and {} on the table",
            table.name,
            PERMISSIONS.join(", ")
        );
        if config.requires_once {
            return Err(Error::fatal(problem));
        }
        let warning = format!("a crash may write records twice, because {problem}");
        tracing::warn!(connector = context.name, "{warning}");
        context.progress.set("warning", warning);
        Ok(None)
    }

    /// The stored positions of the partitions.
    pub async fn open(
        &mut self,
        database: &mut dyn Database,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, SinkPosition>, Failure> {
        let keys = |partition| [key(partition, Some(&self.reader)), key(partition, None)];
        let all: Vec<Key> = partitions.iter().flat_map(keys).collect();
        database.begin(Constraints::AsDeclared).await?;
        let mut rows = self.table.lock(database, &all).await?;
        database.end("COMMIT").await?;
        let mut positions = BTreeMap::new();
        for partition in partitions {
            let own = rows.remove(&key(partition, Some(&self.reader))).map(Known::Own);
            self.known.remove(partition);
            if let Some(known) = own.or(rows.remove(&key(partition, None)).map(Known::Shared)) {
                let (Known::Own(position) | Known::Shared(position)) = &known;
                positions.insert(partition.clone(), position.clone());
                self.known.insert(partition.clone(), known);
            }
        }
        Ok(positions)
    }

    /// Stores the starts that the worker has chosen.
    pub async fn resume(
        &mut self,
        database: &mut dyn Database,
        starts: &BTreeMap<TopicPartition, SinkStart>,
    ) -> Result<(), Failure> {
        let mut moves = Moves(BTreeMap::new());
        for (partition, start) in starts {
            match self.known.get(partition) {
                Some(Known::Own(position)) if *position == start.position => continue,
                // The shared row may be another cluster's, which still needs it.
                Some(Known::Shared(_)) if start.reason.reuses_offsets() => {
                    self.known.remove(partition);
                }
                _ => {}
            }
            moves.0.insert(partition.clone(), Some(start.position.clone()));
        }
        database.begin(Constraints::AsDeclared).await?;
        self.store(database, &moves).await?;
        database.end("COMMIT").await?;
        self.confirm(moves);
        Ok(())
    }

    pub fn close(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.known.remove(partition);
        }
    }

    /// Writes the positions in the open transaction. It fails if another task has changed one of them.
    pub async fn store(&self, database: &mut dyn Database, moves: &Moves) -> Result<(), Failure> {
        let (mut keys, mut expected, mut statements) = (Vec::new(), BTreeMap::new(), String::new());
        for (partition, next) in &moves.0 {
            let (own, known) = (key(partition, Some(&self.reader)), self.known.get(partition));
            match known {
                Some(Known::Own(position)) => drop(expected.insert(own.clone(), position)),
                Some(Known::Shared(position)) => {
                    let shared = key(partition, None);
                    if next.is_some() {
                        statements += &self.table.update(&shared, &SinkPosition::new(-1, None));
                    }
                    keys.push(shared.clone());
                    expected.insert(shared, position);
                }
                None => {}
            }
            statements.extend(next.as_ref().map(|next| match known {
                Some(Known::Own(_)) => self.table.update(&own, next),
                _ => self.table.insert(&own, next, VERSION),
            }));
            keys.push(own);
        }
        let moved = |detail: &str| {
            Failure::Task(Error::transient(format_args!(
                "another task has moved this connector's offsets in the database, so the transaction was rolled back{detail}"
            )))
        };
        let rows = self.table.lock(database, &keys).await?;
        if !rows.iter().eq(expected.iter().map(|(key, position)| (key, *position))) {
            return Err(moved(""));
        }
        match run(database, &statements).await {
            // No lock keeps another task from inserting the same row.
            Err(Failure::Record(reason) | Failure::Breach(Breach { reason, .. })) => {
                Err(moved(&format!(": {reason}")))
            }
            outcome => outcome,
        }
    }

    /// The transaction of `moves` is committed.
    pub fn confirm(&mut self, moves: Moves) {
        for (partition, position) in moves.0 {
            self.known.extend(position.map(|position| (partition, Known::Own(position))));
        }
    }
}

/// Sets or removes the rows of a stopped connector, in one transaction. Without a reader it does so for all readers.
pub(crate) async fn alter(
    settings: &Settings,
    name: &str,
    reader: Option<&str>,
    offsets: Option<&BTreeMap<TopicPartition, Option<i64>>>,
) -> Result<(), Error> {
    let config = Arc::new(Config::new(settings).map_err(Error::fatal)?);
    let Some(table) = Table::new(&config, name) else { return Ok(()) };
    let mut database = database::connect(&config).await?;
    let database = &mut *database;
    if database.columns(&table.name).await?.is_none()
        || !database.missing_grants(&table.name, &PERMISSIONS).await?.is_empty()
    {
        return Ok(());
    }
    database.begin(Constraints::AsDeclared).await?;
    let mut statements = String::new();
    for key in table.read(database, "TRUE").await?.keys() {
        let (topic, owner) = key.0.split_once('@').map_or((&*key.0, None), |(a, b)| (a, Some(b)));
        let is_ours = reader.is_none() || owner.is_none() || owner == reader;
        if is_ours && offsets.is_none_or(|all| all.contains_key(&(topic.into(), key.1))) {
            statements += &table.delete(key);
        }
    }
    let version = if reader.is_some() { VERSION } else { SHARED_VERSION };
    for (partition, next) in offsets.into_iter().flatten() {
        let Some(next) = *next else { continue };
        let key = key(partition, reader);
        // `read` has left out a retired row.
        statements += &table.delete(&key);
        statements += &table.insert(&key, &SinkPosition::new(next, None), version);
    }
    run(database, &statements).await?;
    Ok(database.end("COMMIT").await?)
}

/// The key of a reader's row, or of the shared row. No topic's name has an `@`.
fn key((topic, partition): &TopicPartition, reader: Option<&str>) -> Key {
    (reader.map_or_else(|| topic.to_string(), |reader| format!("{topic}@{reader}")), *partition)
}

async fn run(database: &mut dyn Database, statements: &str) -> Result<(), Failure> {
    if statements.is_empty() { Ok(()) } else { database.query(statements).await.map(drop) }
}

impl Table {
    fn new(config: &Config, connector: &str) -> Option<Self> {
        let (name, dialect) = (config.offsets_table.clone()?, config.dialect);
        let (connector, partition) =
            (dialect.quote_text(connector), dialect.quote_name("partition"));
        Some(Self { name, dialect, connector, partition })
    }

    /// Creates the table if it is missing, and returns whether the user may read and write it.
    async fn prepare(&self, database: &mut dyn Database) -> Result<bool, Failure> {
        if database.columns(&self.name).await?.is_none() {
            // MySQL's texts would make no difference between upper and lower case.
            let text = if self.dialect == Dialect::Mysql { "varbinary(1024)" } else { "text" };
            let partition = &self.partition;
            let columns = format!(
                "connector {text}, topic {text}, {partition} integer, topic_id {text}, next_offset bigint NOT NULL, \
                 version smallint NOT NULL, PRIMARY KEY (connector, topic, {partition})"
            );
            database.create(&self.name, &columns).await?;
        }
        database.check_table(&self.name, &[]).await?;
        Ok(database.missing_grants(&self.name, &PERMISSIONS).await?.is_empty())
    }

    /// Reads these rows. The lock waits for a transaction of the partition's earlier owner.
    async fn lock(
        &self,
        database: &mut dyn Database,
        keys: &[Key],
    ) -> Result<BTreeMap<Key, SinkPosition>, Failure> {
        if keys.is_empty() {
            return Ok(BTreeMap::new());
        }
        let conditions: Vec<_> = keys.iter().map(|key| self.is_key(key)).collect();
        self.read(database, &conditions.join(" OR ")).await
    }

    /// Locks and reads the connector's rows that meet the condition, except for retired ones.
    async fn read(
        &self,
        database: &mut dyn Database,
        condition: &str,
    ) -> Result<BTreeMap<Key, SinkPosition>, Failure> {
        let Self { name, connector, partition, .. } = self;
        let query = format!(
            "SELECT topic, {partition}, next_offset, topic_id, version FROM {name} \
             WHERE connector = {connector} AND ({condition}) FOR UPDATE"
        );
        let mut rows = BTreeMap::new();
        for row in database.query(&query).await? {
            let [topic, partition, next, proof, version] = fields(row)?;
            let (Ok(partition), Ok(next), Ok(version @ ..=VERSION)) =
                (partition.parse(), next.parse(), version.parse::<i16>())
            else {
                let problem =
                    "a newer release has written the table of offsets: upgrade this worker";
                return Err(Error::fatal(problem).into());
            };
            let (mut position, proof) =
                (SinkPosition::new(next, None), Some(proof).filter(|it| !it.is_empty()));
            match version {
                SHARED_VERSION => position.topic_id = proof,
                _ if topic.contains('@') => position.checkpoint = proof,
                _ => continue,
            }
            rows.insert((topic, partition), position);
        }
        Ok(rows)
    }

    fn insert(&self, (topic, number): &Key, position: &SinkPosition, version: i16) -> String {
        let Self { name, connector, partition, .. } = self;
        let (topic, checkpoint) = (self.dialect.quote_text(topic), self.checkpoint(position));
        format!(
            "INSERT INTO {name} (connector, topic, {partition}, topic_id, next_offset, version) \
             VALUES ({connector}, {topic}, {number}, {checkpoint}, {}, {version});",
            position.next
        )
    }

    fn update(&self, key: &Key, position: &SinkPosition) -> String {
        let Self { name, connector, .. } = self;
        let (next, checkpoint, is_key) =
            (position.next, self.checkpoint(position), self.is_key(key));
        format!(
            "UPDATE {name} SET next_offset = {next}, topic_id = {checkpoint}, version = {VERSION} \
             WHERE connector = {connector} AND {is_key};"
        )
    }

    fn delete(&self, key: &Key) -> String {
        let Self { name, connector, .. } = self;
        format!("DELETE FROM {name} WHERE connector = {connector} AND {};", self.is_key(key))
    }

    fn is_key(&self, (topic, number): &Key) -> String {
        format!("topic = {} AND {} = {number}", self.dialect.quote_text(topic), self.partition)
    }

    fn checkpoint(&self, position: &SinkPosition) -> String {
        position.checkpoint.as_ref().map_or("NULL".to_owned(), |it| self.dialect.quote_text(it))
    }
}
