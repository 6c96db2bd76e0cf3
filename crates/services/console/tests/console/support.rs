//! A broker, consoles beside it, stand-ins for the services, and a client that acts like a page.

use axum::http::{StatusCode, Uri};
use axum::response::IntoResponse;
use axum::{Extension, Router};
use headwater_broker::testing::{TestBroker, TestSecurity};
use headwater_client::AdminClient;
use headwater_client::acl::{Acl, AclFilter, Operation, Resource, ResourceType};
use headwater_client::admin::{CreateTopics, NewTopic};
use headwater_console::{Console, ConsoleConfig};
use headwater_harness::wait::until;
use headwater_http::testing::basic;
use headwater_http::{Authorizer, HttpSettings, Need, Principal, Route, Server, Service};
use headwater_producer::{Producer, Record};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Once;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Only a failing test waits for this long.
const PATIENCE: Duration = Duration::from_secs(180);

/// A broker with the PLAIN users `broker`, `alice` and `bob`. Each password is `NAME-secret`.
pub struct Site {
    pub broker: TestBroker,
    security: TestSecurity,
    pub admin: AdminClient,
    directory: tempfile::TempDir,
}

impl Site {
    pub fn with_acls() -> Site {
        Site::start("org.apache.kafka.metadata.authorizer.StandardAuthorizer")
    }

    pub fn start(authorizer: &str) -> Site {
        keep_log();
        let security = TestSecurity::new().user("alice", "alice-secret").user("bob", "bob-secret");
        let more = [
            ("authorizer.class.name", authorizer),
            ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
        ];
        let broker = TestBroker::start_with(security.settings().chain(more));
        let admin = AdminClient::from_properties(properties(&broker, &security)).unwrap();
        Site { broker, security, admin, directory: tempfile::tempdir().unwrap() }
    }

    /// The settings of the super user's clients.
    pub fn properties(&self) -> Vec<(String, String)> {
        properties(&self.broker, &self.security)
    }

    /// Creates a topic with these keys and values.
    pub async fn fill(&self, topic: &str, records: &[(&str, &str)]) {
        let topics = [(topic.to_owned(), NewTopic::default())].into();
        let created = self.admin.create_topics(CreateTopics { topics, ..Default::default() }).await;
        assert!(created.values().all(Result::is_ok), "{created:?}");
        until(async || self.admin.describe_topics([topic.to_owned()]).await[topic].is_ok()).await;
        let producer = Producer::from_properties(self.properties()).unwrap();
        for (key, value) in records {
            producer.send(Record::to(topic).key(*key).value(*value)).await.unwrap().await.unwrap();
        }
    }

    /// Gives users ACLs such as `READ topic orders, DESCRIBE cluster`.
    pub async fn allow(&self, grants: &[(&str, &str)]) {
        let mut acls = Vec::new();
        for (user, list) in grants {
            for one in list.split(", ").filter(|it| !it.is_empty()) {
                let words: Vec<_> = one.split(' ').collect();
                let kind = ResourceType::parse(words[1]).unwrap();
                let resource =
                    words.get(2).map_or(Resource::CLUSTER, |it| Resource::literal(kind, it));
                let operation = Operation::parse(words[0]).unwrap();
                acls.push(Acl::allow(&format!("User:{user}"), operation, resource).unwrap());
            }
        }
        assert!(self.admin.create_acls(acls.clone()).await.iter().all(Result::is_ok));
        until(async || {
            let known = self.admin.describe_acls(AclFilter::default()).await.unwrap();
            acls.iter().all(|acl| known.contains(acl))
        })
        .await;
    }

    /// The settings of a server's login at the broker.
    pub fn kafka_login(&self) -> String {
        format!(
            "authentication.method=KAFKA authentication.kafka.bootstrap.servers={} \
             authentication.kafka.security.protocol=SASL_PLAINTEXT",
            self.broker.bootstrap()
        )
    }

    /// The setting of a file with these users.
    pub fn users_file<'a>(&self, users: impl Iterator<Item = &'a str>) -> String {
        let path = self.directory.path().join("users");
        std::fs::write(&path, users.map(|it| format!("{it}: {it}-secret\n")).collect::<String>())
            .unwrap();
        format!("authentication.users.file={}", path.display())
    }

    /// A console with the login form. Only its last mechanism takes the PLAIN users.
    pub async fn console_with_form(&self, more: &str) -> Page {
        console(&format!(
            "bootstrap.servers={} client.security.protocol=SASL_PLAINTEXT \
             client.sasl.mechanism=OAUTHBEARER,SCRAM-SHA-512,SCRAM-SHA-256,PLAIN {more}",
            self.broker.bootstrap()
        ))
        .await
    }

    /// A console that connects as the super user.
    pub async fn console_as_node(&self, more: &str) -> Page {
        let own = "client.sasl.mechanism=PLAIN client.sasl.username=broker client.sasl.password=broker-secret";
        self.console_with_form(&format!("{own} {more}")).await
    }

    /// The console's settings for a stand-in of all three services, which checks ACLs as Headwater's services do.
    pub async fn own_services(&self, lines: &str) -> String {
        const ROUTES: &[Route] = &[
            Route::new("GET", "/subjects", "list", Need::Login),
            Route::new(
                "GET",
                "/subjects/{subject}/versions",
                "list",
                Need::Subject(Operation::Describe),
            ),
            Route::new("POST", "/ksql", "run", Need::Login),
            Route::new("POST", "/query", "query", Need::Login),
        ];
        let settings = http_settings(lines);
        let authorizer = Authorizer::new("stand-in", self.admin.clone(), &settings);
        services(settings, |service| service.guarded(authorizer, ROUTES)).await
    }
}

fn properties(broker: &TestBroker, security: &TestSecurity) -> Vec<(String, String)> {
    let bootstrap = ("bootstrap.servers".to_owned(), broker.bootstrap().to_owned());
    security.client_properties("broker").into_iter().chain([bootstrap]).collect()
}

/// A later setting wins.
pub fn settings(lines: &str) -> BTreeMap<String, String> {
    let pairs = lines.split_whitespace().map(|pair| pair.split_once('=').unwrap());
    pairs.map(|(name, value)| (name.into(), value.into())).collect()
}

fn http_settings(lines: &str) -> HttpSettings {
    HttpSettings::from_properties(&settings(lines), 0).unwrap()
}

/// The console's settings for a stand-in of all three services, which knows no ACLs.
pub async fn foreign_services() -> String {
    services(http_settings(""), |service| service).await
}

async fn services(settings: HttpSettings, guard: impl FnOnce(Service) -> Service) -> String {
    let server = Server::bind(settings).await.unwrap();
    let url = server.urls()[0].to_string();
    let service = Service::new("stand-in", Router::new().fallback(answer))
        .errors(|status, text| (status, json!({"message": text}).to_string()).into_response());
    let service = guard(service);
    tokio::spawn(server.serve(service, std::future::pending()));
    format!("schema.registry.url={url} connect.url={url} sql.url={url}")
}

/// The config record of a connector.
pub const CONNECTOR: &str =
    r#"{"properties":{"connector.class":"Feed","pin":"not-for-viewers","key":"${env:KEY}"}}"#;

/// A task and a query have failed. A `SELECT` gives its caller. Each stream's topic has the stream's name.
async fn answer(
    Extension(caller): Extension<Principal>,
    uri: Uri,
    body: String,
) -> (StatusCode, String) {
    let request: Value = serde_json::from_str(&body).unwrap_or_default();
    let statement = request["ksql"].as_str().unwrap_or_default();
    let answer = match (uri.path(), statement.split(' ').next().unwrap()) {
        ("/subjects", _) => json!(["orders-value"]),
        ("/subjects/orders%2Dvalue/versions", _) => json!([1]),
        ("/connectors", _) => {
            let tasks = json!([{"id": 0, "state": "FAILED"}]);
            json!({"feed": {"status": {"connector": {"state": "RUNNING"}, "tasks": tasks}}})
        }
        ("/ksql", "LIST") => json!([{"queries": [{"id": "CTAS_1", "state": "ERROR"}]}]),
        ("/ksql", "DESCRIBE") => {
            json!([{"sourceDescription": {"topic": statement.split('`').nth(1)}}])
        }
        ("/ksql", _) => json!([]),
        ("/query", "PRINT") => {
            let line =
                format!("rowtime: N/A, key: connector-feed, value: {CONNECTOR}, partition: 0\n");
            return (StatusCode::OK, line);
        }
        ("/query", _) => {
            json!([{"header": {"schema": "`C` STRING"}}, {"row": {"columns": [caller.as_str()]}}])
        }
        _ => return (StatusCode::NOT_FOUND, "{}".to_owned()),
    };
    (StatusCode::OK, answer.to_string())
}

pub async fn console(lines: &str) -> Page {
    let config = ConsoleConfig::from_properties(settings(&format!("port=0 {lines}"))).unwrap();
    let console = Console::bind(config).await.unwrap();
    let address = console.url().trim_start_matches("http://").to_owned();
    tokio::spawn(console.serve(std::future::pending()));
    Page { address, prefix: String::new(), login: String::new() }
}

/// A client of one console.
#[derive(Clone)]
pub struct Page {
    address: String,
    /// The part of each path before `/api`.
    prefix: String,
    /// A header, with its line break.
    login: String,
}

impl Page {
    /// The same console with HTTP's Basic login.
    pub fn of(&self, user: &str) -> Page {
        let login = format!("authorization: {}\r\n", basic(user, &format!("{user}-secret")));
        Page { login, ..self.clone() }
    }

    /// The same login below a sub-path or at another cluster.
    pub fn below(&self, prefix: &str) -> Page {
        Page { prefix: prefix.to_owned(), ..self.clone() }
    }

    /// The same login at another console.
    pub fn at(&self, other: &Page) -> Page {
        Page { login: self.login.clone(), ..other.clone() }
    }

    /// The status of a call that only needs a login.
    pub async fn login_status(&self) -> u16 {
        self.call("about", json!({})).await.0
    }

    /// The same console after the login form.
    pub async fn log_in(&self, user: &str) -> Page {
        let input = json!({"user": user, "password": format!("{user}-secret")});
        let (head, _) = self.open("session.login", &input).await;
        assert_eq!(status(&head), 200, "{head}");
        let cookie = head.split_once("set-cookie: ").unwrap().1.split(';').next().unwrap();
        Page { login: format!("cookie: {cookie}\r\n"), ..self.clone() }
    }

    /// The status, and the body up to its first item if it has no end.
    pub async fn call(&self, name: &str, input: Value) -> (u16, String) {
        let (head, mut body) = self.open(name, &input).await;
        let text = if name == "records/live" { line(&mut body).await } else { rest(body).await };
        (status(&head), text)
    }

    pub async fn ok(&self, name: &str, input: Value) -> String {
        let (status, text) = self.call(name, input).await;
        assert_eq!(status, 200, "{name}: {text}");
        text
    }

    /// The head of the answer, and its body. HTTP/1.0 has no chunks.
    pub async fn open(&self, name: &str, input: &Value) -> (String, BufReader<TcpStream>) {
        let prefix = &self.prefix;
        let (start, body) = match name.split_once('?') {
            Some((name, kind)) => {
                let input = input.to_string();
                let query = percent_encoding::utf8_percent_encode(
                    &input,
                    percent_encoding::NON_ALPHANUMERIC,
                );
                (format!("GET {prefix}/api/{name}?kind={kind}&query={query}"), String::new())
            }
            None => (format!("POST {prefix}/api/{name}"), input.to_string()),
        };
        let request = format!(
            "{start} HTTP/1.0\r\nhost: localhost\r\n{}content-length: {}\r\n\r\n{body}",
            self.login,
            body.len()
        );
        let mut stream = BufReader::new(TcpStream::connect(&self.address).await.unwrap());
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            let next = line(&mut stream).await;
            assert!(!next.is_empty(), "{name} has no whole answer: {head}");
            head += &next;
        }
        (head, stream)
    }
}

fn status(head: &str) -> u16 {
    head.split(' ').nth(1).unwrap().parse().unwrap()
}

pub async fn line(stream: &mut BufReader<TcpStream>) -> String {
    let mut text = String::new();
    timeout(PATIENCE, stream.read_line(&mut text)).await.unwrap().unwrap();
    text
}

pub async fn rest(mut stream: BufReader<TcpStream>) -> String {
    let mut text = String::new();
    timeout(PATIENCE, stream.read_to_string(&mut text)).await.unwrap().unwrap();
    text
}

/// The input of the calls that read records.
pub fn records_of(topic: &str) -> Value {
    let formats = json!({"key": "detect", "value": "detect", "headers": "detect"});
    json!({"topic": topic, "start": "oldest", "is_committed_only": false, "formats": formats})
}

/// The input that resends one record of partition 0.
pub fn resend(topic: &str, offset: i64, target: &str) -> Value {
    json!({
        "topic": topic, "records": [[0, offset.to_string()]], "target": target,
        "is_committed_only": false, "is_dead_letter": false, "keeps_partition": true, "keeps_timestamp": false,
    })
}

pub fn script(text: &str) -> Value {
    json!({"text": text, "from": "earliest"})
}

static LOG: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct ToLog;

impl std::io::Write for ToLog {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        LOG.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

fn keep_log() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| tracing_subscriber::fmt().with_writer(|| ToLog).init());
}

/// The console's lines in the audit log of all tests that hold `text`, each from its principal on.
pub fn audit_lines(text: &str) -> Vec<String> {
    let log = String::from_utf8_lossy(&LOG.lock()).into_owned();
    let lines = log
        .lines()
        .filter_map(|it| it.split_once(r#"headwater_audit: request service="console" "#));
    lines.map(|it| it.1.to_owned()).filter(|it| it.contains(text)).collect()
}
