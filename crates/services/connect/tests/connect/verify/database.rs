//! A database in memory, and its source. A change can be lost on the way to the log.

use headwater_connect::formats::{Schema, SchemaBuilder, Type, Value};
use headwater_connect::{
    Batch, Connector, Data, Error, Record, ScanContext, ScanTable, Setting, Settings, Source,
    SourceContext, Watermark, async_trait, json,
};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub const PLACEHOLDER: &str = "unavailable";
/// A row with this text has null there. The column has a default.
pub const NULL: &str = "null";
const TABLES: [&str; 3] = ["a", "b", "keyless"];

/// A text and a decimal.
pub type Row = (String, String);

#[derive(Clone)]
pub struct Change {
    pub table: &'static str,
    pub operation: &'static str,
    pub id: i32,
    pub row: Option<Row>,
}

#[derive(Default)]
pub struct State {
    pub rows: BTreeMap<(&'static str, i32), Row>,
    pub log: Vec<Change>,
    /// The scan's rows have a column that no record has.
    pub has_new_column: bool,
    /// These changes happen during each scan: the first before its rows are read, and the others after.
    pub during_scan: Vec<Change>,
}

impl State {
    /// Changes only the table.
    pub fn lose(&mut self, change: &Change) {
        match (change.operation, &change.row) {
            ("t", _) => self.rows.retain(|(table, _), _| *table != change.table),
            (_, None) => drop(self.rows.remove(&(change.table, change.id))),
            (_, Some(row)) => drop(self.rows.insert((change.table, change.id), row.clone())),
        }
    }

    pub fn apply(&mut self, change: Change) {
        self.lose(&change);
        self.log.push(change);
    }
}

pub fn write(table: &'static str, id: i32, text: &str, price: &str) -> Change {
    Change { table, operation: "u", id, row: Some((text.to_owned(), price.to_owned())) }
}

pub fn remove(table: &'static str, operation: &'static str, id: i32) -> Change {
    Change { table, operation, id, row: None }
}

#[derive(Clone, Default)]
pub struct Database(pub Arc<Mutex<State>>);

impl Connector for Database {
    fn classes(&self) -> &'static [&'static str] {
        &["Database"]
    }

    fn settings(&self) -> &'static [Setting] {
        &[]
    }
}

#[async_trait]
impl Source for Database {
    async fn run(&self, _: &Settings, context: &dyn SourceContext) -> Result<(), Error> {
        let stored = context.offset(&json!({"p": 0})).await?;
        let mut next = stored.map_or(0, |it| it["next"].as_u64().unwrap() as usize);
        let mut pace = tokio::time::interval(Duration::from_millis(20));
        loop {
            let mut batch = Batch::default();
            for change in self.0.lock().log.iter().skip(next) {
                next += 1;
                let record = record(context.name(), change, next, false);
                let tombstone = Record::new(record.topic.clone(), record.key.clone(), Data::NULL);
                batch.records.push(record);
                batch.records.extend((change.operation == "d").then_some(tombstone));
            }
            if !batch.records.is_empty() {
                context.send(batch.offset(json!({"p": 0}), json!({"next": next}))).await?;
            }
            pace.tick().await;
        }
    }

    async fn scan(&self, _: &Settings, context: &dyn ScanContext) -> Result<Watermark, Error> {
        let name = context.name();
        let wanted = Vec::from_iter(TABLES.into_iter().filter(|table| {
            let mut table = ScanTable::new(*table, format!("{name}.{table}"), 0);
            table.placeholder = Some(PLACEHOLDER.into());
            context.wants(table)
        }));
        let (rows, end) = {
            let mut state = self.0.lock();
            let mut changes = state.during_scan.clone().into_iter().filter(|_| !wanted.is_empty());
            changes.next().into_iter().for_each(|it| state.apply(it));
            let rows = state.rows.iter().filter(|((table, _), _)| wanted.contains(table));
            let rows = Vec::from_iter(rows.map(|(&(table, id), row)| {
                let read = Change { table, operation: "r", id, row: Some(row.clone()) };
                record(name, &read, 0, state.has_new_column)
            }));
            changes.for_each(|it| state.apply(it));
            (rows, state.log.len() as u64)
        };
        context.send(Batch::new(rows)).await?;
        Ok(Watermark::new(json!({"p": 0}), move |offset| offset["next"].as_u64() >= Some(end)))
    }
}

fn record(prefix: &str, change: &Change, time: usize, has_new_column: bool) -> Record {
    let of = |kind| SchemaBuilder::new(kind).build().unwrap();
    let named = |name: &str, fields: Vec<(&str, Schema)>| {
        let builder = SchemaBuilder::new(Type::Struct).name(format!("t.{name}"));
        fields.into_iter().fold(builder, |all, (name, it)| all.field(name, it))
    };
    let price = SchemaBuilder::decimal(2).build().unwrap();
    let text = SchemaBuilder::new(Type::String).optional().default_value("none").build().unwrap();
    let mut columns = vec![("id", of(Type::Int32)), ("text", text), ("price", price)];
    columns.extend(has_new_column.then(|| ("new", of(Type::Int32))));
    let row = named("Value", columns).optional().build().unwrap();
    let source =
        named("Source", vec![("connector", of(Type::String)), ("table", of(Type::String))]);
    let envelope = vec![
        ("before", row.clone()),
        ("after", row),
        ("source", source.build().unwrap()),
        ("op", of(Type::String)),
        ("ts_ns", of(Type::Int64)),
    ];
    let image = |(text, price): &Row| {
        let text = Some(text.as_str()).filter(|it| *it != NULL);
        let values = [change.id.into(), text.into(), Value::Decimal(price.parse().unwrap())];
        Value::Struct(values.into_iter().chain(has_new_column.then_some(1.into())).collect())
    };
    let before = (change.operation == "d").then(|| image(&(String::new(), "0.00".to_owned())));
    let value = Value::Struct(vec![
        before.into(),
        change.row.as_ref().map(image).into(),
        Value::Struct(vec!["test".into(), change.table.into()]),
        change.operation.into(),
        (time as i64).into(),
    ]);
    let key = named("Key", vec![("id", of(Type::Int32))]).build().unwrap();
    let key = match change.table == "keyless" || change.operation == "t" {
        true => Data::NULL,
        false => Data::new(key, Value::Struct(vec![change.id.into()])),
    };
    let value = Data::new(named("Envelope", envelope).build().unwrap(), value);
    Record::new(format!("{prefix}.{}", change.table), key, value)
}
