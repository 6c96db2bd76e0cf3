//! Streaming SQL, through the REST API of ksqlDB. This file reads the catalogue; `script` runs a user's statements.

mod entities;
mod keys;
mod rows;
mod run;
mod script;
mod secrets;

use crate::calls::{Calls, Nothing};
use crate::failure::Outcome;
use crate::services::{Kind, Link};
use crate::session::Session;
use entities::{items, text, type_name};
use headwater_client::acl::Operation;
use headwater_sql_syntax::{Identifier, keywords};
use serde::Serialize;
use serde_json::{Value, json};
use std::sync::Arc;
use ts_rs::TS;

pub(super) fn add(calls: &mut Calls) {
    calls.read("sql.catalogue", catalogue);
    calls.read("sql.words", words);
    calls.stream("sql.run", run::run);
}

/// Sends statements of the console's own, and gives their answers.
async fn ask(sql: &Link, statements: &str) -> Outcome<Value> {
    sql.call("POST", "/ksql", Some(&json!({"ksql": statements, "streamsProperties": {}}))).await
}

#[derive(Serialize, TS)]
struct SqlColumn {
    name: String,
    kind: String,
    is_key: bool,
}

#[derive(Serialize, TS)]
struct SqlSource {
    name: String,
    /// The name as a statement needs it.
    quoted: String,
    is_table: bool,
    /// Whether a query keeps the table's rows, so that a pull query can read them.
    is_written: bool,
    topic: String,
    /// Their names are quoted where a statement needs that.
    columns: Vec<SqlColumn>,
}

/// A persistent query's place in the flow of records.
#[derive(Serialize, TS)]
pub(super) struct QueryLinks {
    pub id: String,
    pub state: String,
    pub source_topics: Vec<String>,
    pub sink_topics: Vec<String>,
    /// The name of the stream or table that the query writes.
    pub sink: Option<String>,
    pub is_table: bool,
    /// The query's application id, which is also its group. Only `links` fills it.
    pub group: String,
    pub text: String,
    pub statistics: String,
}

#[derive(Serialize, TS)]
struct SqlCatalogue {
    sources: Vec<SqlSource>,
    queries: Vec<QueryLinks>,
}

async fn catalogue(session: Arc<Session>, _: Nothing) -> Outcome<SqlCatalogue> {
    read_catalogue(session.service(Kind::Sql, Operation::Describe).await?).await
}

async fn read_catalogue(sql: &Link) -> Outcome<SqlCatalogue> {
    let answers =
        ask(sql, "LIST STREAMS EXTENDED; LIST TABLES EXTENDED; LIST QUERIES EXTENDED;").await?;
    let described =
        ["/0/sourceDescriptions", "/1/sourceDescriptions"].map(|it| items(&answers, it));
    let sources: Vec<_> = described.into_iter().flatten().map(source).collect();
    let query = |query: &Value| {
        let named = |list| {
            let find = |name: &Value| sources.iter().find(|source| *name == *source.name);
            items(query, list).iter().filter_map(find).collect::<Vec<_>>()
        };
        let topics = |list| named(list).iter().map(|it| it.topic.clone()).collect();
        let sink = named("/sinks").pop();
        QueryLinks {
            id: text(query, "/id"),
            state: text(query, "/state"),
            source_topics: topics("/sources"),
            sink_topics: topics("/sinks"),
            sink: sink.map(|it| it.name.clone()),
            is_table: sink.is_some_and(|it| it.is_table),
            group: String::new(),
            text: text(query, "/statementText"),
            statistics: text(query, "/statistics"),
        }
    };
    let all = items(&answers, "/2/queryDescriptions").iter();
    let queries = all.filter(|it| text(it, "/queryType") == "PERSISTENT").map(query).collect();
    Ok(SqlCatalogue { sources, queries })
}

fn source(source: &Value) -> SqlSource {
    let column = |field: &Value| SqlColumn {
        name: Identifier(&text(field, "/name")).to_string(),
        kind: type_name(field, "/schema"),
        is_key: text(field, "/type") == "KEY",
    };
    let name = text(source, "/name");
    SqlSource {
        quoted: Identifier(&name).to_string(),
        name,
        is_table: text(source, "/type") == "TABLE",
        is_written: !items(source, "/writeQueries").is_empty(),
        topic: text(source, "/topic"),
        columns: items(source, "/fields").iter().map(column).collect(),
    }
}

pub(super) async fn links(session: &Session) -> Outcome<Vec<QueryLinks>> {
    let sql = session.service(Kind::Sql, Operation::Describe).await?;
    let info: Value = sql.call("GET", "/info", None).await?;
    let is_ksqldb = info.pointer("/KsqlServerInfo/headwaterVersion").is_none();
    let prefix = if is_ksqldb { "_confluent-ksql-" } else { "_headwater-sql-" };
    let service = text(&info, "/KsqlServerInfo/ksqlServiceId");
    let with_group =
        |it: QueryLinks| QueryLinks { group: format!("{prefix}{service}query_{}", it.id), ..it };
    Ok(read_catalogue(sql).await?.queries.into_iter().map(with_group).collect())
}

/// The ids of the queries that have failed.
pub(super) async fn failed(session: &Session) -> Outcome<Vec<String>> {
    let answers =
        ask(session.service(Kind::Sql, Operation::Describe).await?, "LIST QUERIES;").await?;
    let failed = items(&answers, "/0/queries").iter().filter(|it| text(it, "/state") == "ERROR");
    Ok(failed.map(|it| text(it, "/id")).collect())
}

/// The words that the editor colours and completes.
#[derive(Serialize, TS)]
struct SqlWords {
    keywords: Vec<&'static str>,
    functions: Vec<String>,
}

async fn words(session: Arc<Session>, _: Nothing) -> Outcome<SqlWords> {
    let answers =
        ask(session.service(Kind::Sql, Operation::Describe).await?, "LIST FUNCTIONS;").await?;
    let functions = items(&answers, "/0/functions").iter().map(|it| text(it, "/name")).collect();
    Ok(SqlWords { keywords: keywords().collect(), functions })
}
