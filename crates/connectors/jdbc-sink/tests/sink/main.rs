//! The sink on real servers, through the trait that the worker uses.
//!
//! A function that takes a `Database` checks behaviour that all servers share. The tests in `mysql.rs` call it too.

#![expect(clippy::unwrap_used, reason = "these are tests")]

mod constraints;
mod debezium;
mod evolution;
mod login;
mod mysql;
mod offsets;
mod rows;
mod values;

use headwater_connector::internal::Checkpoints;
use headwater_connector::{
    Connector, Data, Origin, Properties, Record, Settings, Sink, SinkContext, SinkTask,
};
use headwater_formats::{Schema, SchemaBuilder, Type, Value};
use headwater_jdbc_sink::JdbcSink;
use headwater_postgres::testing::Server;
use mysql_async::prelude::Queryable;
use std::sync::Arc;
use tokio_postgres::SimpleQueryMessage;

const UPSERT: &str = "insert.mode=upsert pk.mode=record_key delete.enabled=true auto.create=true";

struct Database<S = Server> {
    server: S,
    client: Client,
    /// The sink's settings for the connection.
    login: String,
}

enum Client {
    Postgres(tokio_postgres::Client),
    Mysql(Box<headwater_mysql::Target>),
}

impl Database {
    async fn start() -> Self {
        let server = Server::start();
        let login = format!(
            "connection.url=jdbc:postgresql://127.0.0.1:{}/postgres connection.user=postgres \
             connection.password={} connection.loginTimeout=600",
            server.port(),
            Server::PASSWORD
        );
        Self { client: Client::Postgres(server.client().await), server, login }
    }
}

impl<S> Database<S> {
    /// The rows of the statements, each with `|` between its columns.
    async fn ask(&self, sql: &str) -> Vec<String> {
        let line = |cells: Vec<Option<&str>>| {
            Vec::from_iter(cells.into_iter().map(|cell| cell.unwrap_or("∅"))).join("|")
        };
        match &self.client {
            Client::Postgres(client) => {
                let messages = client.simple_query(sql).await.unwrap().into_iter();
                let lines = messages.filter_map(|message| {
                    let SimpleQueryMessage::Row(row) = message else { return None };
                    Some(line((0..row.len()).map(|at| row.get(at)).collect()))
                });
                lines.collect()
            }
            Client::Mysql(target) => {
                let mut client = target.connect().await.unwrap();
                let rows: Vec<mysql_async::Row> = client.query(sql).await.unwrap();
                client.disconnect().await.unwrap();
                let rows = rows.into_iter().map(|row| headwater_mysql::Row::new(row.unwrap()));
                rows.map(|row| line(row.0.iter().map(Option::as_deref).collect())).collect()
            }
        }
    }

    /// Removes all tables.
    async fn clear(&self) {
        self.ask(match self.client {
            Client::Postgres(_) => "DROP SCHEMA public CASCADE; CREATE SCHEMA public",
            Client::Mysql(_) => "DROP DATABASE shop; CREATE DATABASE shop",
        })
        .await;
    }

    async fn types(&self, table: &str) -> String {
        let query = match self.client {
            Client::Postgres(_) => format!(
                "SELECT format_type(atttypid, atttypmod) FROM pg_attribute \
                 WHERE attrelid = '{table}'::regclass AND attnum > 0 ORDER BY attnum"
            ),
            // MariaDB shows a width for integers.
            Client::Mysql(_) => format!(
                "SELECT IF(data_type LIKE '%int' OR data_type = 'year', data_type, column_type) \
                 FROM information_schema.columns WHERE table_name = '{table}' ORDER BY ordinal_position"
            ),
        };
        self.ask(&query).await.join(", ")
    }

    /// `more` has pairs such as `a=b`, between spaces.
    fn settings(&self, more: &str) -> Settings {
        let all = format!(
            "connector.class=io.confluent.connect.jdbc.JdbcSinkConnector {} {more}",
            self.login
        );
        let mut given = Properties::new();
        for (name, value) in all.split_whitespace().map(|pair| pair.split_once('=').unwrap()) {
            given.insert(name.to_owned(), value.to_owned());
        }
        Settings::parse(JdbcSink.settings(), &given).unwrap()
    }

    async fn findings(&self, more: &str) -> String {
        let findings = JdbcSink.validate(&self.settings(more)).await;
        findings.iter().map(|finding| format!("{finding}\n")).collect()
    }

    async fn task_in(&self, more: &str, context: &SinkContext) -> Box<dyn SinkTask> {
        JdbcSink.start(&self.settings(more), context.clone()).await.unwrap()
    }

    /// A task that tolerates errors, and has the partition 0 of the topic `t`.
    async fn task(&self, more: &str) -> Box<dyn SinkTask> {
        let mut task = self.task_in(more, &context(true)).await;
        task.positions(&[("t".into(), 0)]).await.unwrap();
        task
    }
}

fn context(tolerates_errors: bool) -> SinkContext {
    let mut context = SinkContext::default();
    "it's".clone_into(&mut context.name);
    "east".clone_into(&mut context.reader);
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

#[derive(Debug)]
struct Log;

impl Checkpoints for Log {
    fn after(&self, offset: i64) -> Option<String> {
        Some(format!("after {offset}"))
    }
}

/// Gives the records their offsets.
fn from(first: i64, records: impl IntoIterator<Item = Record>) -> Vec<Record> {
    let place = |(mut record, offset): (Record, i64)| {
        record.origin = Some(Origin::new("t", 0, offset).with_checkpoints(Arc::new(Log)));
        record
    };
    records.into_iter().zip(first..).map(place).collect()
}

/// Writes one record, and gives the reason for its rejection or an empty text.
async fn rejection(task: &mut Box<dyn SinkTask>, record: Record) -> String {
    let written = task.put(&[record]).await.unwrap();
    written.rejected.into_iter().map(|rejected| rejected.reason).collect()
}

/// Writes the records, and gives the places of the rejected ones.
async fn put(task: &mut Box<dyn SinkTask>, first: i64, records: Vec<Record>) -> Vec<usize> {
    let written = task.put(&from(first, records)).await.unwrap();
    written.rejected.iter().map(|rejected| rejected.index).collect()
}
