//! One server of each kind, which the tests use in turn, and a task beside it.

use crate::context::{Context, Pages};
use headwater_connector::testing::{PATIENCE, Recorder, during};
pub use headwater_connector::testing::{encode, json, until};
use headwater_connector::{Connector, Error, Json, Properties, Settings, Source, json};
use headwater_mysql::testing::Server;
use headwater_mysql_source::MysqlSource;
use mysql_async::prelude::Queryable;
use mysql_async::{Conn, Row};
use std::sync::atomic::{AtomicU32, Ordering};
use tokio::sync::{Mutex, MutexGuard};

pub const BOTH: [&str; 2] = ["mysql", "mariadb"];

/// Each kind has a server for all tests, and a pair for replication.
static SERVERS: [Mutex<Option<Server>>; 6] = [const { Mutex::const_new(None) }; 6];
static NEXT_ID: AtomicU32 = AtomicU32::new(100);

/// A server with an empty database `shop`.
pub struct Database {
    pub kind: &'static str,
    number: usize,
    server: MutexGuard<'static, Option<Server>>,
    client: Mutex<Conn>,
}

impl Database {
    /// The server has its default metadata, so its log names no columns.
    pub async fn take(kind: &'static str) -> Self {
        let database = Self::numbered(kind, 0).await;
        database.run("set global binlog_row_metadata = default, global binlog_format = ROW").await;
        database.run("drop database shop; create database shop; use shop").await;
        database
    }

    pub async fn numbered(kind: &'static str, number: usize) -> Self {
        let mut server = SERVERS[2 * number + usize::from(kind == "mariadb")].lock().await;
        let start = || Server::start(kind, &arguments(kind, number).each_ref().map(String::as_str));
        let client = Mutex::new(server.get_or_insert_with(start).client().await);
        Self { kind, number, server, client }
    }

    /// Kills the server, and starts it with further arguments.
    pub async fn restart(&self, more: &[&str]) {
        let own = arguments(self.kind, self.number);
        self.server().kill();
        self.server().start_again(&[&own.each_ref().map(String::as_str)[..], more].concat());
        *self.client.lock().await = self.server().client().await;
    }

    pub fn server(&self) -> &Server {
        self.server.as_ref().unwrap()
    }

    pub async fn run(&self, sql: &str) {
        self.try_run(sql).await.unwrap_or_else(|error| panic!("{sql}: {error}"));
    }

    pub async fn try_run(&self, sql: &str) -> mysql_async::Result<()> {
        let mut client = self.client.lock().await;
        let mut result = client.query_iter(sql).await?;
        while !result.is_empty() {
            result.collect::<Row>().await?;
        }
        Ok(())
    }

    pub async fn rows(&self, sql: &str) -> Vec<Vec<String>> {
        let rows: Vec<Row> = self.client.lock().await.query(sql).await.unwrap();
        let text = |it| mysql_async::from_value::<Option<String>>(it).unwrap_or_default();
        rows.into_iter().map(|row| row.unwrap().into_iter().map(text).collect()).collect()
    }

    /// Runs the statement for this kind of server.
    pub async fn either(&self, mysql: &str, mariadb: &str) -> Vec<Vec<String>> {
        self.rows(if self.kind == "mysql" { mysql } else { mariadb }).await
    }

    pub async fn log_end(&self) -> (String, u64) {
        let row = self.either("show binary log status", "show master status").await.remove(0);
        (row[0].clone(), row[1].parse().unwrap())
    }

    /// Waits until no connection reads the log, because such a one keeps its file from being purged.
    pub async fn until_log_is_free(&self) {
        let sql = "select id from information_schema.processlist where command like 'Binlog Dump%'";
        until("no replica is left", async || self.rows(sql).await.is_empty()).await;
    }

    pub fn worker(&self, more: &[(&str, &str)]) -> Worker {
        let mut worker = Worker::default();
        worker.set(&[
            ("connector.class", self.kind),
            ("database.hostname", "127.0.0.1"),
            ("database.port", &self.server().port().to_string()),
            ("database.user", "connect"),
            ("database.password", "connect"),
            ("connect.timeout.ms", "0"),
            ("connect.keep.alive.interval.ms", "300000"),
            ("snapshot.lock.timeout.ms", "300000"),
            ("topic.prefix", "shop"),
            ("include.schema.changes", "false"),
        ]);
        worker.set(more);
        worker
    }
}

fn arguments(kind: &str, number: usize) -> [String; 4] {
    [
        format!("--server-id={}", number + 1),
        format!("--binlog-row-metadata={}", if kind == "mysql" { "MINIMAL" } else { "NO_LOG" }),
        "--log-slave-updates".to_owned(),
        "--performance-schema=OFF".to_owned(),
    ]
}

/// A query for the numbers `n` from 1 to `count`, which is at most 10,000.
pub fn numbers(count: usize) -> String {
    let digits: Vec<_> = (0..10).map(|it| format!("select {it} d")).collect();
    let digits = format!("({})", digits.join(" union "));
    format!(
        "(select 1 + a.d + 10 * b.d + 100 * c.d + 1000 * e.d n from {digits} a, {digits} b, {digits} c, {digits} e \
         having n <= {count} order by n limit {count}) numbers"
    )
}

#[derive(Default)]
pub struct Worker {
    config: Properties,
    pub recorder: Recorder,
    pub pages: parking_lot::Mutex<Pages>,
}

impl Worker {
    pub fn set(&mut self, more: &[(&str, &str)]) {
        self.config.extend(more.iter().map(|it| (it.0.to_owned(), it.1.to_owned())));
    }

    /// Each task has its own id, because a late request of the task before would end its connection.
    pub fn settings(&self) -> Settings {
        let (mut config, id) = (self.config.clone(), NEXT_ID.fetch_add(1, Ordering::Relaxed));
        config.insert("database.server.id".to_owned(), id.to_string());
        Settings::parse(MysqlSource.settings(), &config).unwrap()
    }

    pub async fn run(&self) -> Result<(), Error> {
        MysqlSource.run(&self.settings(), &Context::new(&self.recorder, &self.pages)).await
    }

    /// Runs a task until `work` is done.
    pub async fn during(&self, work: impl Future<Output = ()>) {
        during(self.run(), work).await;
    }

    /// Runs a task that must stop for good, with `part` in its error.
    pub async fn fails_with(&self, part: &str) {
        let error = tokio::time::timeout(PATIENCE, self.run()).await.unwrap().unwrap_err();
        assert!(!error.is_transient() && error.to_string().contains(part), "{part}: {error}");
    }

    pub async fn validate(&self) -> String {
        let findings = MysqlSource.validate(&self.settings()).await;
        findings.iter().map(|it| format!("{it}\n")).collect()
    }

    pub fn offset(&self) -> Json {
        self.recorder.state.lock().offset.clone().unwrap_or_default()
    }

    pub fn set_offset(&self, offset: Json) {
        self.recorder.state.lock().offset = Some(offset).filter(|it| !it.is_null());
    }

    /// Waits until the offset is past all that has committed.
    pub async fn catch_up(&self, database: &Database) {
        let (file, pos) = database.log_end().await;
        until("the offset is at the end", async || {
            let offset = self.offset();
            offset["snapshot"].is_null()
                && (offset["file"].as_str(), offset["pos"].as_u64()) >= (Some(&file), Some(pos))
        })
        .await;
    }

    pub async fn drain(&self, database: &Database) {
        self.during(self.catch_up(database)).await;
    }

    /// Runs a task, and stops it after one batch with records. Returns false if it caught up before.
    pub async fn cut(&self, database: &Database) -> bool {
        self.during(self.recorder.cut(1, self.catch_up(database))).await;
        self.recorder.end_cut()
    }

    /// Takes the values of the records so far, without their schemas.
    pub fn take_values(&self) -> Vec<Json> {
        self.recorder.take().iter().map(|record| json(&record.value, false)).collect()
    }

    /// Takes the records so far, each as its operation and its newest row.
    pub fn take_changes(&self) -> Json {
        let values = self.take_values().into_iter().filter(|it| !it.is_null());
        values
            .map(|it| json!([it["op"], it[if it["op"] == "d" { "before" } else { "after" }]]))
            .collect()
    }
}
