//! A cluster with servers, and a client for them.

use headwater_broker::testing::TestBroker;
use headwater_client::admin::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, DeleteTopics, TopicKey,
};
use headwater_client::internal::http::Call;
use headwater_client::{AdminClient, Security};
use headwater_harness::wait::until_equal;
use headwater_http::testing::{OpenPost, basic};
use headwater_producer::{Producer, Record};
use headwater_sql::{SqlConfig, SqlServer};
use serde_json::{Value as Json, json};
use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines};
use tokio::net::TcpStream;

/// Only a failing test waits for this long.
pub const PATIENCE: Duration = Duration::from_secs(180);

pub const ORDERS: &str = "CREATE STREAM orders (id BIGINT KEY, city VARCHAR, total DOUBLE) \
                          WITH (kafka_topic='orders', value_format='json', partitions=4);";
pub const PER_CITY: &str =
    "CREATE TABLE per_city AS SELECT city, COUNT(*) AS n FROM orders GROUP BY city;";

/// Groups form quickly, and the internal topics are small.
pub const QUICK: [(&str, &str); 7] = [
    ("group.streams.assignment.interval.ms", "0"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("group.streams.min.heartbeat.interval.ms", "100"),
    ("group.streams.heartbeat.interval.ms", "300"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
];

pub struct Cluster {
    /// The settings of its clients.
    pub properties: Vec<(String, String)>,
    pub folder: TempDir,
    _broker: TestBroker,
}

impl Cluster {
    pub fn start() -> Self {
        Self::on(TestBroker::start_with(QUICK), Vec::new())
    }

    pub fn on(broker: TestBroker, mut properties: Vec<(String, String)>) -> Self {
        properties.push(("bootstrap.servers".into(), broker.bootstrap().into()));
        Self { properties, folder: TempDir::new().unwrap(), _broker: broker }
    }

    pub fn config(&self, name: &str, more: &[(&str, &str)]) -> SqlConfig {
        let state = self.folder.path().join(name);
        let own = [
            ("listeners", "http://127.0.0.1:0"),
            ("ksql.streams.state.dir", state.to_str().unwrap()),
            // These outlast the stalls of a busy machine.
            ("idle.timeout.ms", "180000"),
            ("ksql.streams.transaction.timeout.ms", "60000"),
        ];
        let own = own.iter().chain(more).map(|(name, value)| (name.to_string(), value.to_string()));
        SqlConfig::from_properties(self.properties.iter().cloned().chain(own).collect()).unwrap()
    }

    pub async fn server(&self, name: &str, more: &[(&str, &str)]) -> (SqlServer, Client) {
        // A shutdown gives up on a thread that waits for the registry, and that thread holds the folder's lock.
        if let Ok(state) = File::open(self.state(name)) {
            until_equal(true, async || state.try_lock().is_ok()).await;
        }
        start(self.config(name, more)).await
    }

    /// The folder with the state of a server's queries.
    pub fn state(&self, name: &str) -> PathBuf {
        self.folder.path().join(name).join("_headwater-sql-default_")
    }

    pub fn admin(&self) -> AdminClient {
        AdminClient::from_properties(self.properties.clone()).unwrap()
    }

    pub async fn topics(&self, part: &str) -> Vec<String> {
        let names = self.admin().list_topics().await.unwrap().into_iter().map(|it| it.name);
        names.filter(|name| name.contains(part)).collect()
    }

    pub async fn delete_protected(&self, topic: &str) {
        let operation = ConfigOperation::Set("false".to_owned());
        let lift = ConfigChange { name: "deletion.protection".to_owned(), operation };
        let resources = [(ConfigResource::topic(topic), vec![lift])].into();
        let call = AlterConfigs { resources, validate_only: false };
        self.admin().alter_configs(call).await.into_values().for_each(Result::unwrap);
        self.delete(topic).await;
    }

    pub async fn delete(&self, topic: &str) {
        let call =
            DeleteTopics { topics: vec![TopicKey::Name(topic.into())], ..Default::default() };
        self.admin().delete_topics(call).await.into_values().for_each(Result::unwrap);
    }

    pub async fn write(&self, record: Record<'_>) {
        let producer = Producer::from_properties(self.properties.clone()).unwrap();
        producer.send(record).await.unwrap().await.unwrap();
    }
}

pub async fn start(config: SqlConfig) -> (SqlServer, Client) {
    let server = SqlServer::start(config).await.unwrap();
    let client = Client { url: server.url(), login: None, tls: None };
    (server, client)
}

#[derive(Clone)]
pub struct Client {
    pub url: String,
    /// The value of `Authorization`.
    pub login: Option<String>,
    pub tls: Option<Security>,
}

impl Client {
    /// The client of a user whose password is the user's name.
    pub fn of(&self, user: &str) -> Self {
        Self { login: Some(basic(user, user)), ..self.clone() }
    }

    pub async fn send(&self, method: &str, path: &str, body: String) -> (u16, String) {
        let url = format!("{}{path}", self.url);
        let headers = Vec::from_iter(self.login.clone().map(|it| ("authorization", it)));
        let call = Call {
            method,
            headers,
            body: body.into(),
            tls: self.tls.as_ref(),
            timeout: PATIENCE,
            ..Call::get(&url)
        };
        let answer = call.send().await.unwrap();
        (answer.status, String::from_utf8(answer.body.into()).unwrap())
    }

    pub async fn post(&self, path: &str, sql: &str) -> (u16, String) {
        self.send("POST", path, json!({"ksql": sql}).to_string()).await
    }

    /// Runs statements, and gives the answer to the last one.
    pub async fn run(&self, sql: &str) -> Json {
        let (status, text) = self.post("/ksql", sql).await;
        assert_eq!(status, 200, "{text}");
        serde_json::from_str::<Vec<Json>>(&text).unwrap().pop().unwrap_or_default()
    }

    /// Gives the id of the query that the last statement has started.
    pub async fn create(&self, sql: &str) -> String {
        self.run(sql).await["commandStatus"]["queryId"].as_str().unwrap().to_owned()
    }

    pub async fn refused(&self, path: &str, sql: &str, status: u16, reason: &str) {
        let answer = self.post(path, sql).await;
        assert!(answer.0 == status && answer.1.contains(reason), "{sql}: {answer:?}");
    }

    pub async fn order(&self, cities: &[&str]) {
        let each = cities
            .iter()
            .enumerate()
            .map(|(id, city)| format!("INSERT INTO orders VALUES ({id}, '{city}', 2.5);"));
        self.run(&each.collect::<String>()).await;
    }

    /// Waits until a pull query gives these rows.
    pub async fn expect(&self, sql: &str, rows: Json) {
        let ask = async || match self.post("/query-stream", sql).await {
            (200, text) => {
                let rows = text.lines().skip(1).map(|it| serde_json::from_str(it).unwrap());
                Json::Array(rows.collect())
            }
            (_, text) => text.into(),
        };
        until_equal(rows, ask).await;
    }

    /// Waits until a query has this state, and a failure with this text.
    pub async fn await_state(&self, id: &str, state: &str, reason: &str) {
        let ask = async || {
            let query = self.run(&format!("EXPLAIN {id};")).await["queryDescription"].take();
            let is_so =
                query["state"] == state && query["queryErrors"].to_string().contains(reason);
            (!is_so).then(|| format!("{} {}", query["state"], query["queryErrors"]))
        };
        until_equal(None, ask).await;
    }

    /// Starts a query, and gives the lines of its answer when it has begun.
    pub async fn open(&self, path: &str, body: Json) -> Answer {
        let mut stream = TcpStream::connect(&self.url["http://".len()..]).await.unwrap();
        let body = body.to_string();
        let login =
            String::from_iter(self.login.iter().map(|it| format!("authorization: {it}\r\n")));
        let request =
            format!("POST {path} HTTP/1.0\r\n{login}content-length: {}\r\n\r\n{body}", body.len());
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = Answer(BufReader::new(stream).lines());
        assert_eq!(answer.line().await.unwrap(), "HTTP/1.0 200 OK");
        while !answer.line().await.unwrap().is_empty() {}
        answer
    }
}

/// A request to `/inserts-stream` whose body is still open.
pub struct Inserts(OpenPost);

impl Inserts {
    /// Names the target, and waits for the head of the answer.
    pub async fn open(client: &Client, target: &str) -> Self {
        let login = client.login.as_ref().map(|it| format!("authorization: {it}"));
        let mut post =
            OpenPost::begin(&client.url, "/inserts-stream", login.as_deref().as_slice()).await;
        post.write(&json!({"target": target}).to_string()).await;
        assert!(post.read_until("\r\n\r\n").await.starts_with("HTTP/1.1 200"));
        Self(post)
    }

    /// Sends a row, and waits for its acknowledgement.
    pub async fn send(&mut self, row: Json) -> Json {
        self.0.write(&row.to_string()).await;
        self.next().await
    }

    /// Waits for the next line of the answer.
    pub async fn next(&mut self) -> Json {
        let text = self.0.read_until("}\n").await;
        serde_json::from_str(&text[text.find('{').unwrap()..]).unwrap()
    }
}

pub struct Answer(Lines<BufReader<TcpStream>>);

impl Answer {
    pub async fn line(&mut self) -> Option<String> {
        tokio::time::timeout(PATIENCE, self.0.next_line()).await.unwrap().unwrap()
    }

    pub async fn json(&mut self) -> Json {
        serde_json::from_str(&self.line().await.unwrap()).unwrap()
    }

    pub async fn rest(mut self) -> String {
        let mut text = String::new();
        while let Some(line) = self.line().await {
            text += &line;
        }
        text
    }
}
