//! A server, and a worker that keeps records and offsets in memory.
//!
//! The server notices only later that a client has left, and keeps that client's slot until then. So each way to run
//! a task ends only when the server has ended all sessions of that task.

use futures_util::future::select_all;
use headwater_connector::testing::{PATIENCE, Recorder, Scanned, during};
pub use headwater_connector::testing::{encode, json, until};
use headwater_connector::{Connector, Error, Finding, Json, Properties, Settings};
use headwater_postgres::testing::Server;
use headwater_postgres_source::PostgresSource;
use std::cell::RefCell;
use std::ops::Deref;
use std::process::Command;
use std::rc::Rc;
use tokio_postgres::{Client, SimpleQueryMessage};

pub struct Database {
    pub server: Server,
    client: RefCell<Rc<Client>>,
}

impl Database {
    pub async fn start(settings: &[&str]) -> Self {
        let server = Server::start_with(settings);
        Self { client: RefCell::new(server.client().await.into()), server }
    }

    /// Starts the stopped or killed server.
    pub async fn start_again(&self) {
        self.server.start_again(&[]);
        self.client.replace(self.server.client().await.into());
    }

    /// Crashes the server and copies its files, which then stand for a standby that has replayed the log up to here.
    pub async fn make_standby(&self) {
        self.server.kill();
        let data = self.server.data_folder();
        let copy =
            Command::new("cp").arg("-a").arg(&data).arg(data.with_file_name("standby")).status();
        assert!(copy.unwrap().success());
        self.start_again().await;
    }

    /// Crashes the server, and starts its standby at the same address. Without an earlier
    /// [`make_standby`](Self::make_standby), the standby has all of the log.
    pub async fn start_standby(&self) {
        self.replace_files();
        std::fs::write(self.server.data_folder().join("standby.signal"), "").unwrap();
        self.start_again().await;
    }

    /// Crashes the server, and starts the copy of [`make_standby`](Self::make_standby) on the same timeline.
    pub async fn restore(&self) {
        self.replace_files();
        self.start_again().await;
    }

    fn replace_files(&self) {
        self.server.kill();
        let data = self.server.data_folder();
        let standby = data.with_file_name("standby");
        if standby.exists() {
            std::fs::remove_dir_all(&data).unwrap();
            std::fs::rename(standby, &data).unwrap();
        }
    }

    /// Returns the position at which the new timeline forks.
    pub async fn promote(&self) -> u64 {
        self.run("select pg_promote(true, 600)").await;
        self.text("select pg_last_wal_replay_lsn() - '0/0'").await.parse().unwrap()
    }

    pub async fn fail_over(&self) -> u64 {
        self.start_standby().await;
        self.promote().await
    }

    pub async fn has_version(&self, major: u32) -> bool {
        self.text("show server_version_num").await.parse::<u32>().unwrap() >= major * 10_000
    }

    pub fn client(&self) -> Rc<Client> {
        self.client.borrow().clone()
    }

    pub async fn run(&self, sql: &str) {
        self.client().batch_execute(sql).await.unwrap();
    }

    /// The first column of the first row.
    pub async fn text(&self, sql: &str) -> String {
        let first = |message: &SimpleQueryMessage| match message {
            SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
            _ => None,
        };
        self.client().simple_query(sql).await.unwrap().iter().find_map(first).unwrap_or_default()
    }

    pub async fn until(&self, condition: &str) {
        let sql = format!("select {condition}");
        until(condition, async || self.text(&sql).await == "t").await;
    }

    /// A server that is down has no sessions.
    async fn until_tasks_have_left(&self) {
        let sql = "select from pg_stat_activity where application_name = 'headwater' \
            union all select from pg_replication_slots where active";
        let has_any = async || self.client().query(sql, &[]).await.map(|rows| !rows.is_empty());
        until("the tasks have left", async || match has_any().await {
            Ok(has_any) => !has_any,
            Err(error) => error.as_db_error().is_none() || panic!("{error:?}"),
        })
        .await;
    }

    pub fn worker(&self, more: &[(&str, &str)]) -> Worker<'_> {
        let port = self.server.port().to_string();
        let login = [("database.port", port.as_str()), ("database.password", Server::PASSWORD)];
        let settings = settings(&[&login, more].concat()).unwrap();
        Worker { database: self, settings, recorder: Recorder::default() }
    }
}

pub fn settings(more: &[(&str, &str)]) -> Result<Settings, Vec<Finding>> {
    let base = [
        ("database.hostname", "127.0.0.1"),
        ("database.user", Server::USER),
        ("database.dbname", Server::USER),
        ("topic.prefix", "shop"),
    ];
    let pairs =
        base.iter().chain(more).map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    Settings::parse(PostgresSource.settings(), &pairs.collect::<Properties>())
}

#[track_caller]
pub fn assert_says(text: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| text.contains(part)), "{text}");
}

/// A busy machine may keep a login from ending in time. A real worker tries again too.
fn is_late_login(error: &str) -> bool {
    error.contains("the login in time") || error.contains("(timed out)")
}

pub struct Worker<'a> {
    database: &'a Database,
    settings: Settings,
    recorder: Recorder,
}

impl Deref for Worker<'_> {
    type Target = Recorder;

    fn deref(&self) -> &Recorder {
        &self.recorder
    }
}

/// Runs the tasks of these workers until `work` is done.
pub async fn during_all(workers: &[&Worker<'_>], work: impl Future<Output = ()>) {
    let tasks = select_all(workers.iter().map(|worker| Box::pin(worker.task())));
    during(async { tasks.await.0 }, work).await;
    workers[0].database.until_tasks_have_left().await;
}

impl Worker<'_> {
    /// Runs a task without a time limit, and does not wait for its sessions.
    pub async fn task(&self) -> Result<(), Error> {
        loop {
            match self.recorder.run(&PostgresSource, &self.settings).await {
                Err(error) if is_late_login(&error.to_string()) => {}
                outcome => return outcome,
            }
        }
    }

    /// Runs a task from the stored offset to its end.
    pub async fn run(&self) -> Result<(), Error> {
        let outcome = tokio::time::timeout(PATIENCE, self.task()).await.unwrap();
        self.database.until_tasks_have_left().await;
        outcome
    }

    /// Runs a task until `work` is done.
    pub async fn during(&self, work: impl Future<Output = ()>) {
        during_all(&[self], work).await;
    }

    /// The error with which a task stops for good.
    pub async fn failure(&self) -> String {
        let error = self.run().await.unwrap_err();
        assert!(!error.is_transient(), "{error}");
        error.to_string()
    }

    pub async fn validate(&self) -> Vec<String> {
        loop {
            let findings = PostgresSource.validate(&self.settings).await;
            let findings: Vec<_> = findings.iter().map(ToString::to_string).collect();
            if !findings.iter().any(|finding| is_late_login(finding)) {
                return findings;
            }
        }
    }

    /// Waits until the offset is past all that has committed.
    pub async fn catch_up(&self) {
        let end = self.database.text("select pg_current_wal_lsn() - '0/0'").await;
        let end: u64 = end.parse().unwrap();
        until("the offset is at the end", async || {
            self.state
                .lock()
                .offset
                .as_ref()
                .is_some_and(|it| it["lsn_commit"].as_u64() >= Some(end))
        })
        .await;
    }

    /// Runs a task until it has caught up.
    pub async fn drain(&self) {
        self.during(self.catch_up()).await;
    }

    /// Runs a task, and stops it after so many batches with records. Returns false if it caught up before.
    pub async fn cut_after(&self, batches: usize) -> bool {
        self.during(self.cut(batches, self.catch_up())).await;
        self.end_cut()
    }

    pub async fn scan(&self) -> Scanned {
        loop {
            match self.recorder.scan(&PostgresSource, &self.settings).await {
                Err(error) if is_late_login(&error.to_string()) => {}
                outcome => return outcome.unwrap(),
            }
        }
    }

    /// The warnings about tables, one a line.
    pub fn warnings(&self) -> String {
        let status = self.status();
        let warnings = status["table_warnings"].as_array().into_iter().flatten();
        warnings.map(|it| it.as_str().unwrap()).collect::<Vec<_>>().join("\n")
    }

    /// Takes the records so far, each as its operation and its new `id`.
    pub fn take_operations(&self) -> Vec<String> {
        let show =
            |value: &Json| format!("{}{}", value["op"].as_str().unwrap(), value["after"]["id"]);
        self.take_values().iter().map(show).collect()
    }

    /// Takes the values of the records so far, without their schemas.
    pub fn take_values(&self) -> Vec<Json> {
        self.take().iter().map(|record| json(&record.value, false)).collect()
    }
}
