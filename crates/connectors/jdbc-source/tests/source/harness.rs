//! One server of each kind, which the tests use in turn, and a stand-in for the worker.

pub use headwater_connector::testing::until;
use headwater_connector::testing::{PATIENCE, POLL, Server};
use headwater_connector::{
    Batch, Connector, Error, Json, Progress, Properties, Record, Settings, Source, SourceContext,
    async_trait,
};
use headwater_formats::json::{JsonCodec, JsonOptions};
use headwater_jdbc::{Target, Url};
use headwater_jdbc_source::JdbcSource;
use mysql_async::prelude::Queryable;
use std::collections::BTreeMap;
use tokio::sync::{Mutex, MutexGuard};
use tokio_postgres::SimpleQueryMessage;

pub const ALL: [&str; 3] = ["postgres", "mysql", "mariadb"];

static SERVERS: [Mutex<Option<Server>>; 3] = [const { Mutex::const_new(None) }; 3];

pub enum Client {
    Postgres(tokio_postgres::Client),
    Mysql(Mutex<mysql_async::Conn>),
}

impl Client {
    /// Runs the statements one by one, and returns the first column of the last one.
    pub async fn run(&self, statements: &str) -> Vec<String> {
        let mut texts = Vec::new();
        for sql in statements.split(';') {
            texts = match self {
                Self::Postgres(client) => {
                    let messages =
                        client.simple_query(sql).await.unwrap_or_else(|it| panic!("{sql}: {it:?}"));
                    let text = |message| match message {
                        SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
                        _ => None,
                    };
                    messages.into_iter().filter_map(text).collect()
                }
                Self::Mysql(client) => {
                    client.lock().await.query(sql).await.unwrap_or_else(|it| panic!("{sql}: {it}"))
                }
            };
        }
        texts
    }
}

/// A server with an empty schema or database `shop`.
pub struct Database {
    pub kind: &'static str,
    server: MutexGuard<'static, Option<Server>>,
    pub client: Client,
}

impl Database {
    pub async fn take(kind: &'static str) -> Self {
        let mut server = SERVERS[ALL.iter().position(|it| *it == kind).unwrap()].lock().await;
        let port = server.get_or_insert_with(|| Server::start(kind, &[])).port();
        let database = Self { kind, server, client: connect(&url(kind, port)).await };
        let reset = database.either(
            "drop schema if exists shop cascade; create schema shop",
            "drop database shop; create database shop; use shop",
        );
        database.run(reset).await;
        database
    }

    pub fn server(&self) -> &Server {
        self.server.as_ref().unwrap()
    }

    pub fn url(&self) -> String {
        url(self.kind, self.server().port())
    }

    pub async fn connect(&self) -> Client {
        connect(&self.url()).await
    }

    pub fn either<'a>(&self, postgres: &'a str, mysql: &'a str) -> &'a str {
        if self.kind == "postgres" { postgres } else { mysql }
    }

    pub async fn run(&self, statements: &str) -> Vec<String> {
        self.client.run(statements).await
    }

    /// Creates a table with an id, a name and the time `at`, which keeps whole seconds.
    pub async fn create(&self, table: &str) {
        let id = self.either("serial", "int auto_increment");
        let at = "timestamp(0) not null default current_timestamp";
        self.run(&format!("create table {table} (id {id} primary key, name varchar(20), at {at})"))
            .await;
    }

    pub async fn insert(&self, table: &str, names: &str) {
        let rows: Vec<_> = names.split(' ').map(|name| format!("('{name}')")).collect();
        self.run(&format!("insert into {table} (name) values {}", rows.join(", "))).await;
    }

    /// The names in a table, sorted.
    pub async fn names(&self, table: &str) -> String {
        sorted(self.run(&format!("select name from {table}")).await)
    }

    pub fn worker(&self, mode: &str, more: &[(&str, &str)]) -> Worker {
        let mut worker = Worker { task: (0, 1), ..Worker::default() };
        worker.set(&[
            ("connection.url", &self.url()),
            ("mode", mode),
            ("topic.prefix", "db-"),
            ("timestamp.column.name", "at"),
            ("poll.interval.ms", "100"),
        ]);
        worker.set(more);
        worker
    }
}

pub fn url(kind: &str, port: u16) -> String {
    match kind {
        "postgres" => format!(
            "jdbc:postgresql://127.0.0.1:{port}/postgres?user=postgres&password=headwater-test"
        ),
        _ => format!(
            "jdbc:{kind}://127.0.0.1:{port}/shop?user=connect&password=connect&sslMode=DISABLED"
        ),
    }
}

async fn connect(url: &str) -> Client {
    let given = Properties::from([("connection.url".to_owned(), url.to_owned())]);
    match Url::new(&Settings::parse(&[headwater_jdbc::URL], &given).unwrap()).unwrap().target {
        Target::Postgres(target) => {
            let client = Client::Postgres(target.connect().await.unwrap());
            client.run("set search_path = shop").await;
            client
        }
        Target::Mysql(target) => Client::Mysql(Mutex::new(target.connect().await.unwrap())),
    }
}

fn sorted(mut names: Vec<String>) -> String {
    names.sort();
    names.join(" ")
}

#[derive(Default)]
pub struct Worker {
    config: Properties,
    pub task: (usize, usize),
    pub state: parking_lot::Mutex<State>,
    progress: Progress,
}

/// Like a transaction, it keeps records only together with a later offset.
#[derive(Default)]
pub struct State {
    pub records: Vec<Record>,
    pending: Vec<Record>,
    pub offsets: BTreeMap<String, Json>,
    /// `send` takes only so many more batches with records, and then waits.
    pub batches_left: Option<usize>,
    pub is_waiting: bool,
}

impl Worker {
    pub fn set(&mut self, more: &[(&str, &str)]) {
        self.config.extend(more.iter().map(|it| (it.0.to_owned(), it.1.to_owned())));
    }

    pub fn settings(&self) -> Settings {
        Settings::parse(JdbcSource.settings(), &self.config).unwrap()
    }

    /// Runs a task until it fails for good.
    async fn run(&self) -> Error {
        let mut pace = tokio::time::interval(POLL * 10);
        loop {
            pace.tick().await;
            self.state.lock().pending.clear();
            match JdbcSource.run(&self.settings(), self).await.unwrap_err() {
                error if error.is_transient() => println!("restart: {error}"),
                error => return error,
            }
        }
    }

    /// Runs a task until `work` is done.
    pub async fn during(&self, work: impl Future<Output = ()>) {
        self.state.lock().is_waiting = false;
        tokio::select! {
            error = self.run() => panic!("the task has failed: {error}"),
            () = work => {}
        }
    }

    pub async fn fails_with(&self, part: &str) {
        let error = tokio::time::timeout(PATIENCE, self.run()).await.unwrap();
        assert!(error.to_string().contains(part), "{part}: {error}");
    }

    pub async fn validate(&self) -> String {
        let findings = JdbcSource.validate(&self.settings()).await;
        findings.iter().map(|it| format!("{it}\n")).collect()
    }

    pub fn warning(&self) -> String {
        self.progress.all().get("warning").and_then(Json::as_str).unwrap_or_default().to_owned()
    }

    pub async fn warns(&self, part: &str) {
        until(part, async || self.warning().contains(part)).await;
    }

    /// The records as the JSON converter writes them, with their schemas.
    pub fn values(&self) -> Vec<Json> {
        let encode = |record: &Record| {
            let (schema, mut out) = (record.value.schema.as_ref().unwrap(), Vec::new());
            JsonCodec::new(schema, JsonOptions::default())
                .encode_envelope(&record.value.value, &mut out)
                .unwrap();
            serde_json::from_slice(&out).unwrap()
        };
        self.state.lock().records.iter().map(encode).collect()
    }

    /// The names in the records, sorted.
    pub fn names(&self) -> String {
        sorted(
            self.values()
                .iter()
                .map(|it| it["payload"]["name"].as_str().unwrap().to_owned())
                .collect(),
        )
    }

    pub async fn has(&self, count: usize) {
        until(&format!("{count} records"), async || self.state.lock().records.len() >= count).await;
    }

    /// Waits for as many records as there are names, and compares them.
    pub async fn gets(&self, names: &str) {
        self.has(names.split(' ').count()).await;
        assert_eq!(self.names(), names);
    }
}

#[async_trait]
impl SourceContext for Worker {
    fn name(&self) -> &str {
        "test"
    }

    fn task(&self) -> (usize, usize) {
        self.task
    }

    fn progress(&self) -> &Progress {
        &self.progress
    }

    async fn offset(&self, partition: &Json) -> Result<Option<Json>, Error> {
        Ok(self.committed(partition))
    }

    async fn send(&self, batch: Batch) -> Result<(), Error> {
        let cost = usize::from(!batch.records.is_empty());
        let may_go_on = || {
            let mut state = self.state.lock();
            state.is_waiting = state.batches_left.is_some_and(|left| left < cost);
            !state.is_waiting
        };
        let mut pace = tokio::time::interval(POLL);
        while !may_go_on() {
            pace.tick().await;
        }
        let state = &mut *self.state.lock();
        state.batches_left = state.batches_left.map(|left| left - cost);
        state.pending.extend(batch.records);
        for (partition, offset) in batch.offsets {
            JdbcSource.check_offset(&self.settings(), &partition, &offset)?;
            state.records.append(&mut state.pending);
            state.offsets.insert(partition.to_string(), offset);
        }
        Ok(())
    }

    fn committed(&self, partition: &Json) -> Option<Json> {
        self.state.lock().offsets.get(&partition.to_string()).cloned()
    }
}
