//! The sink on a real PostgreSQL, through the trait that the worker uses.

#![expect(clippy::unwrap_used, reason = "these are tests")]

mod debezium;
mod login;
mod offsets;
mod rows;

use headwater_connector::{
    Connector, Data, Origin, Properties, Record, Settings, Sink, SinkContext, SinkTask,
};
use headwater_formats::{Schema, SchemaBuilder, Type, Value};
use headwater_jdbc_sink::JdbcSink;
use headwater_postgres::testing::Server;
use tokio_postgres::{Client, SimpleQueryMessage};

const UPSERT: &str = "insert.mode=upsert pk.mode=record_key delete.enabled=true auto.create=true";

struct Database {
    server: Server,
    client: Client,
}

impl Database {
    async fn start() -> Self {
        let server = Server::start();
        Self { client: server.client().await, server }
    }

    /// The rows of the statements, each with `|` between its columns.
    async fn ask(&self, sql: &str) -> Vec<String> {
        let line = |message| match message {
            SimpleQueryMessage::Row(row) => {
                let cells: Vec<_> = (0..row.len()).map(|at| row.get(at).unwrap_or("∅")).collect();
                Some(cells.join("|"))
            }
            _ => None,
        };
        self.client.simple_query(sql).await.unwrap().into_iter().filter_map(line).collect()
    }

    async fn types(&self, table: &str) -> String {
        let query = format!(
            "SELECT format_type(atttypid, atttypmod) FROM pg_attribute \
             WHERE attrelid = '{table}'::regclass AND attnum > 0 ORDER BY attnum"
        );
        self.ask(&query).await.join(", ")
    }

    /// `more` has pairs such as `a=b`, between spaces.
    fn settings(&self, more: &str) -> Settings {
        let all = format!(
            "connector.class=io.confluent.connect.jdbc.JdbcSinkConnector connection.user=postgres \
             connection.url=jdbc:postgresql://127.0.0.1:{}/postgres connection.password={} \
             connection.loginTimeout=600 {more}",
            self.server.port(),
            Server::PASSWORD
        );
        let mut given = Properties::new();
        for (name, value) in all.split_whitespace().map(|pair| pair.split_once('=').unwrap()) {
            given.insert(name.to_owned(), value.to_owned());
        }
        Settings::parse(JdbcSink::default().settings(), &given).unwrap()
    }

    async fn task_in(&self, more: &str, context: &SinkContext) -> Box<dyn SinkTask> {
        JdbcSink::default().start(&self.settings(more), context.clone()).await.unwrap()
    }

    /// A task that tolerates errors, and has the partition 0 of the topic `t`.
    async fn task(&self, more: &str) -> Box<dyn SinkTask> {
        let mut task = self.task_in(more, &context(true)).await;
        task.open(&[("t".into(), 0)]).await.unwrap();
        task
    }
}

fn context(tolerates_errors: bool) -> SinkContext {
    let mut context = SinkContext::default();
    "it's".clone_into(&mut context.name);
    context.tolerates_errors = tolerates_errors;
    context
}

fn optional(kind: Type) -> SchemaBuilder {
    SchemaBuilder::new(kind).optional()
}

fn fields(fields: Vec<(&str, SchemaBuilder, Value)>) -> Data {
    named("Value", fields)
}

fn named(name: &str, fields: Vec<(&str, SchemaBuilder, Value)>) -> Data {
    let (mut schema, mut values) = (optional(Type::Struct).name(name), Vec::new());
    for (name, field, value) in fields {
        schema = schema.field(name, field.build().unwrap());
        values.push(value);
    }
    Data::new(schema.build().unwrap(), Value::Struct(values))
}

fn array(items: SchemaBuilder) -> SchemaBuilder {
    let items: Schema = items.build().unwrap();
    SchemaBuilder::array(items).optional()
}

fn keyed(id: i32, value: Data) -> Record {
    Record::new("t", fields(vec![("id", SchemaBuilder::new(Type::Int32), id.into())]), value)
}

fn row(id: i32, text: &str) -> Record {
    keyed(id, fields(vec![("v", optional(Type::String), text.into())]))
}

fn tombstone(id: i32) -> Record {
    keyed(id, Data::NULL)
}

/// Gives the records their offsets.
fn from(first: i64, records: impl IntoIterator<Item = Record>) -> Vec<Record> {
    let place = |(mut record, offset): (Record, i64)| {
        record.origin = Some(Origin::new("t", 0, offset));
        record
    };
    records.into_iter().zip(first..).map(place).collect()
}

/// Writes the records, and gives the places of the rejected ones.
async fn put(task: &mut Box<dyn SinkTask>, first: i64, records: Vec<Record>) -> Vec<usize> {
    let written = task.put(&from(first, records)).await.unwrap();
    written.rejected.iter().map(|rejected| rejected.index).collect()
}
