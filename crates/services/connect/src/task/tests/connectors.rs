//! A source and a sink in memory, with faults that a test chooses.

use headwater_connector::formats::{SchemaBuilder, Type, Value};
use headwater_connector::internal::{Needed, Template};
use headwater_connector::{
    Batch, Connector, Data, Error, Finding, Header, Json, Kind, Record, Setting, Settings, Sink,
    SinkContext, SinkPosition, SinkStart, SinkTask, Source, SourceContext, StartReason,
    TopicPartition, Written, async_trait, json,
};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::SeqCst};
use tokio::sync::watch;

const COUNT: Setting = Setting::new("count", Kind::Long, "").or("100");
const STRIDE: Setting = Setting::new("offset.every", Kind::Long, "").or("1");
const KEY_BYTES: Setting = Setting::new("key.bytes", Kind::Long, "").or("1");
const HUGE_AT: Setting = Setting::new("huge.at", Kind::Long, "").or("-1");
const PANIC_AT: Setting = Setting::new("panic.at", Kind::Long, "").or("-1");
const TOPIC: Setting = Setting::text("topic", "").or("numbers");
const LOGIN: Setting = Setting::new("login", Kind::Password, "");
const OWN_OFFSETS: Setting = Setting::new("own.offsets", Kind::Boolean, "").or("false");
const OWN_POSITIONS: Setting = Setting::new("own.positions", Kind::Boolean, "").or("false");
const USES_KEYS: Setting = Setting::flag("uses.keys", "");
const TOPICS: Setting = Setting::new("first.topics", Kind::Long, "").or("0");
const TEMPLATES: Setting = Setting::new("first.templates", Kind::Boolean, "").or("false");
const WIDENS: Setting = Setting::flag("first.widens", "");
/// Each is `topic:last`, `topic:pair`, `topic:keyless`, `topic:all` or `topic:none`. A table gets one record, unless its name ends with `quiet`.
const TABLES: Setting = Setting::list("first.tables", "");
const COPIES: Setting = Setting::flag("copies.tables", "");

pub fn partition() -> Json {
    json!({"a": 1, "b": 2})
}

/// Three rows of each of the tables `a` and `b`, for the topic `rows`.
fn rows_with_templates() -> Vec<Record> {
    let [text, number] = [Type::String, Type::Int32].map(|it| SchemaBuilder::new(it).build());
    let source = SchemaBuilder::new(Type::Struct).field("table", text.unwrap());
    let source = source.field("row", number.unwrap()).build().unwrap();
    let schema = SchemaBuilder::new(Type::Struct).field("source", source).build().unwrap();
    let mut records = Vec::new();
    for table in ["a", "b"] {
        let headers = vec![Header::new("table", Data::schemaless(table))];
        let block = Value::Struct(vec![table.into(), Value::Null]);
        let template = Template::new(headers.into(), [0, 1], block);
        for row in 0..3 {
            let value = Data::new(schema.clone(), Value::Struct(vec![Value::Int32(row)]));
            let mut record = Record::new("rows", Data::NULL, value);
            record.template = Some(Arc::clone(&template));
            records.push(record);
        }
    }
    records
}

/// Twenty rows for the topic `rows`, and their tombstones after the key has grown.
fn rows_with_a_wider_key() -> Vec<Record> {
    let key = |kind, id: Value| {
        let id_schema = SchemaBuilder::new(kind).build().unwrap();
        let schema = SchemaBuilder::new(Type::Struct).field("id", id_schema).build().unwrap();
        Data::new(schema, Value::Struct(vec![id]))
    };
    let row = |id: i32| {
        let old = Record::new("rows", key(Type::Int32, id.into()), Data::schemaless(id));
        let mut new = Record::new("rows", key(Type::Int64, i64::from(id).into()), Data::NULL);
        new.former_keys.push(old.key.clone());
        [old, new]
    };
    (0..20).flat_map(row).collect()
}

/// Sends the numbers from 0, one in each batch.
pub struct Numbers {
    /// It fails once before each of these.
    pub faults: Mutex<BTreeSet<i64>>,
    /// It sends only numbers below this.
    pub limit: watch::Sender<i64>,
    pub sent: AtomicI64,
}

impl Default for Numbers {
    fn default() -> Self {
        Self { faults: Mutex::default(), limit: watch::Sender::new(i64::MAX), sent: 0.into() }
    }
}

#[async_trait]
impl Connector for Numbers {
    fn classes(&self) -> &'static [&'static str] {
        &["test.NumbersConnector"]
    }

    fn settings(&self) -> &'static [Setting] {
        &[
            COUNT, STRIDE, KEY_BYTES, HUGE_AT, PANIC_AT, TOPIC, TOPICS, TEMPLATES, WIDENS, TABLES,
            LOGIN,
        ]
    }

    async fn validate(&self, settings: &Settings) -> Vec<Finding> {
        let login = settings.get(LOGIN).into_iter();
        login.map(|it| Finding::new("login", format!("{it} is wrong"))).collect()
    }
}

#[async_trait]
impl Source for Numbers {
    async fn run(&self, settings: &Settings, context: &dyn SourceContext) -> Result<(), Error> {
        if settings.number(TOPICS) > 0 {
            let record = |it| Record::new(format!("t{it}"), Data::NULL, Data::schemaless(it));
            context.send(Batch::new((0..settings.number(TOPICS)).map(record).collect())).await?;
            context.progress().count_dropped(2, "they are odd");
        }
        let mut rows = Vec::new();
        for (topic, needed) in settings.list(TABLES).iter().filter_map(|it| it.split_once(':')) {
            let (needed, key) = match needed {
                "last" => (Needed::LastOfKey, Data::schemaless("k")),
                "pair" => (Needed::LastOfCompositeKey, Data::schemaless("k")),
                "keyless" => (Needed::LastOfKey, Data::NULL),
                "all" => (Needed::All, Data::NULL),
                _ => (Needed::Nothing, Data::NULL),
            };
            context.note_table(&topic.into(), needed);
            if !topic.ends_with("quiet") {
                rows.push(Record::new(topic, key, Data::schemaless(1)));
            }
        }
        if !rows.is_empty() {
            context.send(Batch::new(rows)).await?;
        }
        if settings.flag(TEMPLATES) {
            context.send_with_templates(Batch::new(rows_with_templates())).await?;
        }
        if settings.flag(WIDENS) {
            context.store_offset(partition(), json!({"next": 0})).await?;
            let first = context.first_timestamp("rows").await?;
            context.progress().set("first", json!([first, context.first_timestamp("none").await?]));
            context.send(Batch::new(rows_with_a_wider_key())).await?;
        }
        let stored = context.offset(&partition()).await?;
        for number in stored.map_or(0, |it| it["next"].as_i64().unwrap())..settings.number(COUNT) {
            let committed = context.committed(&partition());
            assert!(committed.is_none_or(|it| it["next"].as_i64() <= Some(number)));
            self.limit.subscribe().wait_for(|limit| number < *limit).await.unwrap();
            assert_ne!(number, settings.number(PANIC_AT), "login {}", settings.text(LOGIN));
            if self.faults.lock().remove(&number) {
                return Err(Error::transient(format!("no luck with {}", settings.text(LOGIN))));
            }
            let is_huge = number == settings.number(HUGE_AT);
            let key = "k".repeat(if is_huge { 5_000 } else { settings.number(KEY_BYTES) as usize });
            let (key, value) = (Data::schemaless(key), Data::schemaless(number));
            let mut batch = Batch::new(vec![Record::new(settings.text(TOPIC), key, value)]);
            if (number + 1) % settings.number(STRIDE) == 0 {
                batch = batch.offset(partition(), json!({"next": number + 1}));
            }
            context.send(batch).await?;
            self.sent.fetch_add(1, SeqCst);
        }
        Ok(())
    }

    fn is_exactly_once(&self, _: &Settings) -> bool {
        true
    }

    fn check_offset(&self, _: &Settings, _: &Json, offset: &Json) -> Result<(), Error> {
        offset["next"].as_i64().map(drop).ok_or_else(|| Error::fatal("next is missing"))
    }
}

#[derive(Default)]
pub struct Content {
    pub rows: Vec<i64>,
    pub offsets: BTreeMap<TopicPartition, i64>,
    pub positions: BTreeMap<TopicPartition, SinkPosition>,
    /// The reason of each start.
    pub reasons: Vec<StartReason>,
    pub readers: BTreeSet<String>,
    /// It fails once.
    pub fails_to_resume: bool,
    /// It fails once when it flushes each of these.
    pub faults: BTreeSet<i64>,
    /// The task that has each partition.
    pub owners: BTreeMap<TopicPartition, usize>,
    pub opens: usize,
    pub puts: usize,
    pub ticks: usize,
    /// A commit of offsets leaves the buffer as it is. Each number must be its own offset in partition 0 of `in`.
    pub holds: bool,
}

/// Keeps numbers, and rejects negative ones. Without its own offsets it buffers them until a flush.
#[derive(Default)]
pub struct Table {
    pub content: Arc<Mutex<Content>>,
    /// A task waits for this before it stores anything.
    pub gate: Arc<tokio::sync::Mutex<()>>,
}

struct TableTask {
    table: Table,
    context: SinkContext,
    has_offsets: bool,
    has_positions: bool,
    buffer: Vec<i64>,
}

impl Connector for Table {
    fn classes(&self) -> &'static [&'static str] {
        &["test.Table"]
    }

    fn settings(&self) -> &'static [Setting] {
        &[OWN_OFFSETS, OWN_POSITIONS, USES_KEYS, COPIES]
    }
}

#[async_trait]
impl Sink for Table {
    fn uses_keys(&self, settings: &Settings) -> bool {
        settings.flag(USES_KEYS)
    }

    fn copies_tables(&self, settings: &Settings) -> bool {
        settings.flag(COPIES)
    }

    async fn start(
        &self,
        settings: &Settings,
        context: SinkContext,
    ) -> Result<Box<dyn SinkTask>, Error> {
        let table = Table { content: self.content.clone(), gate: self.gate.clone() };
        let has_positions = settings.flag(OWN_POSITIONS);
        let has_offsets = settings.flag(OWN_OFFSETS) || has_positions;
        self.content.lock().readers.insert(context.reader.clone());
        context.progress.set("delivery", has_offsets.then_some("exactly-once"));
        Ok(Box::new(TableTask { table, context, has_offsets, has_positions, buffer: Vec::new() }))
    }
}

#[async_trait]
impl SinkTask for TableTask {
    async fn open(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        let mut content = self.table.content.lock();
        for partition in partitions {
            let before = content.owners.insert(partition.clone(), self.context.task);
            assert!(before.is_none_or(|it| it == self.context.task), "another task has it open");
        }
        content.opens += 1;
        Ok(content.offsets.clone())
    }

    async fn positions(
        &mut self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, SinkPosition>, Error> {
        let offsets = self.open(partitions).await?.into_iter();
        Ok(match self.has_positions {
            true => self.table.content.lock().positions.clone(),
            false => offsets.map(|(it, next)| (it, SinkPosition::new(next, None))).collect(),
        })
    }

    async fn resume(&mut self, starts: &BTreeMap<TopicPartition, SinkStart>) -> Result<(), Error> {
        let mut content = self.table.content.lock();
        if std::mem::take(&mut content.fails_to_resume) {
            return Err(Error::transient("the table is away"));
        }
        for (partition, start) in starts {
            content.reasons.push(start.reason);
            content.positions.insert(partition.clone(), start.position.clone());
        }
        Ok(())
    }

    async fn put(&mut self, records: &[Record]) -> Result<Written, Error> {
        let mut written = Written::default();
        for (index, record) in records.iter().enumerate() {
            match record.value.value {
                Value::Int64(number) if number >= 0 => self.buffer.push(number),
                _ => written.reject(index, "it is negative"),
            }
        }
        if self.has_offsets {
            self.context.report(&mut written).await?;
        }
        self.table.content.lock().puts += 1;
        drop(self.table.gate.lock().await);
        if self.has_offsets {
            self.flush().await?;
            let origins = records.iter().map(|it| it.origin.clone().unwrap());
            let mut content = self.table.content.lock();
            for origin in origins {
                let partition = (origin.topic.clone(), origin.partition);
                content.offsets.insert(partition.clone(), origin.offset + 1);
                content.positions.insert(partition, origin.position());
            }
        }
        Ok(written)
    }

    async fn flush(&mut self) -> Result<(), Error> {
        let mut content = self.table.content.lock();
        if self.buffer.iter().any(|number| content.faults.remove(number)) {
            return Err(Error::transient("the table is away"));
        }
        content.rows.append(&mut self.buffer);
        Ok(())
    }

    async fn pre_commit(&mut self) -> Result<BTreeMap<TopicPartition, i64>, Error> {
        if !self.table.content.lock().holds {
            self.flush().await?;
        }
        Ok(self.buffer.first().map(|first| (("in".into(), 0), *first)).into_iter().collect())
    }

    async fn tick(&mut self) -> Result<(), Error> {
        let mut content = self.table.content.lock();
        content.ticks += 1;
        match content.holds && self.buffer.iter().any(|number| content.faults.remove(number)) {
            true => Err(Error::transient("the table is away")),
            false => Ok(()),
        }
    }

    async fn close(&mut self, partitions: &[TopicPartition]) -> Result<(), Error> {
        assert!(self.buffer.is_empty(), "the worker flushes before it closes");
        self.table.content.lock().owners.retain(|it, _| !partitions.contains(it));
        Ok(())
    }
}
