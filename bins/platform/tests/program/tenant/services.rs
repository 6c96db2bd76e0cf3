//! The careless tenant's requests to the services.

use super::client::{Client, when_ready};
use super::{ASKED_BYTES_MAX, Shape};
use crate::support::{PATIENCE, Running, ask};
use headwater_harness::wait::block_until;
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::io::{Read, Write};
use std::net::TcpStream;

/// The topic that the tenant reads, and the one that it writes.
const TOPIC: &str = "svc";
const OUTPUT: &str = "svc.out";
const RECORDS: usize = 400;
const RECORD_BYTES: usize = 50_000;
/// A schema or a config must fit a record of its service's topic.
const TEXT_BYTES_MAX: usize = 800_000;
/// A record of the catalog has each column twice.
const COLUMNS_BYTES_MAX: usize = 300_000;
const COLUMNS_MAX: usize = 1_000;
/// The buffers of a query or a consumer without a memory limit.
const READER_BYTES: usize = 4 << 20;
/// This is more than a service keeps while the pool is short, and less than the usual limit on open files.
const CONNECTIONS_MAX: usize = 500;
const UNREAD_RESPONSES_MAX: usize = 16;
/// The processing log's stream and the tenant's first one stay, and so do the test's own connections.
const LEFT_BYTES_MAX: usize = 128 << 10;

#[derive(Clone, Copy, Debug)]
pub enum Kind {
    Schemas,
    SubjectConfigs,
    Connectors,
    Streams,
    PersistentQueries,
    AbandonedPushQueries,
    GroupedPushQuery,
    SortedPullQuery,
    RestRecords,
    RestConsumers,
    AbandonedDownloads,
    PartialRequests,
    UnreadResponses,
}

pub const KINDS: [Kind; 13] = [
    Kind::Schemas,
    Kind::SubjectConfigs,
    Kind::Connectors,
    Kind::Streams,
    Kind::PersistentQueries,
    Kind::AbandonedPushQueries,
    Kind::GroupedPushQuery,
    Kind::SortedPullQuery,
    Kind::RestRecords,
    Kind::RestConsumers,
    Kind::AbandonedDownloads,
    Kind::PartialRequests,
    Kind::UnreadResponses,
];

pub struct Tenant {
    registry: String,
    connect: String,
    sql: String,
    rest: String,
    console: String,
    names_count: usize,
    /// The address, the request and the body that delete each object.
    deletions: Vec<(String, String, String)>,
    push_queries: Vec<TcpStream>,
    downloads: Vec<TcpStream>,
    connections: VecDeque<TcpStream>,
}

impl Tenant {
    pub fn new(running: &mut Running) -> Tenant {
        let tenant = Tenant {
            registry: running.registry(),
            connect: running.connect(),
            sql: running.sql(),
            rest: running.after("rest      listens on  http://"),
            console: running.after("console   listens on  http://"),
            names_count: 0,
            deletions: Vec::new(),
            push_queries: Vec::new(),
            downloads: Vec::new(),
            connections: VecDeque::new(),
        };
        let (mut client, value) = (Client::connect(&running.broker()), [b'x'; RECORD_BYTES]);
        for topic in [TOPIC, OUTPUT] {
            client.create_topic(topic, 1).unwrap();
        }
        for _ in 0..RECORDS {
            when_ready(|| client.produce(TOPIC, 1, None, &value)).unwrap();
        }
        let create = format!(
            "CREATE STREAM svc (v VARCHAR) WITH (kafka_topic='{TOPIC}', value_format='KAFKA');"
        );
        let created = ask(&tenant.sql, "POST /ksql", "", &statement(&create));
        assert_eq!(created.0, 200, "{created:?}");
        tenant.read_wide_topic(&mut client);
        tenant
    }

    /// The topic is larger than the budget of the queries. A query must still read each record once.
    fn read_wide_topic(&self, client: &mut Client) {
        const PARTITIONS: usize = 12;
        const BATCH_RECORDS: usize = 100;
        client.create_topic("svc.wide", PARTITIONS).unwrap();
        when_ready(|| client.produce("svc.wide", PARTITIONS, None, b"")).unwrap();
        let create =
            "CREATE STREAM wide (v VARCHAR) WITH (kafka_topic='svc.wide', value_format='KAFKA');";
        assert!(accepted(&self.sql, "POST /ksql", &statement(create)));
        let body = json!({"records": vec![json!({"value": "eHh4".repeat(1_700)}); BATCH_RECORDS]});
        for partition in 0..PARTITIONS {
            let request = format!("POST /topics/svc.wide/partitions/{partition}");
            let (status, answer) = ask(&self.rest, &request, "", &body.to_string());
            assert_eq!(status, 200, "{answer:.500}");
        }
        let count = statement("SELECT COUNT(*) FROM wide WHERE LEN(v) > 0;");
        let (_, answer) = ask(&self.sql, "POST /query", "", &count);
        assert!(answer.contains(&format!("[{}]", PARTITIONS * BATCH_RECORDS)), "{answer:.500}");
        assert!(accepted(&self.sql, "POST /ksql", &statement("DROP STREAM wide;")));
    }

    /// Sends one request. Returns the memory that it asks for, and whether it was accepted.
    pub fn send(&mut self, kind: Kind, shape: Shape) -> (usize, bool) {
        let Shape { name_bytes, count, frame_bytes } = shape;
        let (name, short_name) = (self.name(name_bytes), self.name(name_bytes.min(200)));
        let text = "x".repeat((count * name_bytes).min(frame_bytes).min(TEXT_BYTES_MAX));
        match kind {
            Kind::Schemas => {
                let schema = json!({"type": "record", "name": short_name, "doc": text, "fields": []});
                let (path, body) = (format!("/subjects/{name}"), json!({"schema": schema.to_string()}));
                let is_accepted = accepted(&self.registry, &format!("POST {path}/versions"), &body.to_string());
                if is_accepted {
                    self.delete_later(self.registry.clone(), &format!("{path}?permanent=true"));
                    self.delete_later(self.registry.clone(), &path);
                }
                (name_bytes + text.len(), is_accepted)
            }
            Kind::SubjectConfigs => {
                // The registry copies metadata more often than a schema, and would reject the request for its size.
                let text = &text[..text.len() / 4];
                let body = json!({"compatibility": "FULL", "defaultMetadata": {"properties": {"note": text}}});
                let path = format!("/config/{name}");
                let is_accepted = accepted(&self.registry, &format!("PUT {path}"), &body.to_string());
                if is_accepted {
                    self.delete_later(self.registry.clone(), &path);
                }
                (name_bytes + text.len(), is_accepted)
            }
            Kind::Connectors => {
                let config = json!({
                    "connector.class": "headwater.GeneratorConnector",
                    "kafka.topic": OUTPUT,
                    "iterations": "1",
                    "tasks.max": count.to_string(),
                    "confluent.topic": text,
                });
                let path = format!("/connectors/{short_name}");
                let is_accepted = accepted(&self.connect, &format!("PUT {path}/config"), &config.to_string());
                if is_accepted {
                    self.delete_later(self.connect.clone(), &path);
                }
                (4 * text.len(), is_accepted)
            }
            Kind::Streams => {
                let count = count.min(COLUMNS_MAX).min(COLUMNS_BYTES_MAX / name_bytes);
                let columns: Vec<_> = (0..count).map(|_| self.name(name_bytes) + " INT").collect();
                let columns = columns.join(", ");
                let rest = format!("({columns}) WITH (kafka_topic='{OUTPUT}', value_format='JSON')");
                (2 * columns.len(), self.create_stream(&short_name, &rest))
            }
            Kind::PersistentQueries => {
                let rest = format!("WITH (kafka_topic='{OUTPUT}') AS SELECT * FROM svc WHERE v = '{name}'");
                (READER_BYTES, self.create_stream(&short_name, &rest))
            }
            Kind::AbandonedPushQueries => {
                let query = statement(&format!("SELECT * FROM svc WHERE v != '{name}' EMIT CHANGES;"));
                let stream = abandon(&self.sql, "POST /query", &query);
                let is_accepted = stream.is_some();
                self.push_queries.extend(stream);
                (READER_BYTES, is_accepted)
            }
            Kind::GroupedPushQuery => self.outgrow(&format!(
                "SELECT ROWOFFSET, LATEST_BY_OFFSET({}) FROM svc GROUP BY ROWOFFSET HAVING COUNT(*) > 1 EMIT CHANGES;",
                long_value()
            )),
            Kind::SortedPullQuery => {
                self.outgrow(&format!("SELECT {} AS c FROM svc ORDER BY c;", long_value()))
            }
            Kind::RestRecords => {
                let record = json!({"value": "eHh4".repeat(name_bytes / 4)});
                let body = json!({"records": vec![record; count.min(frame_bytes / name_bytes)]});
                // The proxy keeps nothing of it, so one request is enough.
                (ASKED_BYTES_MAX, accepted(&self.rest, &format!("POST /topics/{OUTPUT}"), &body.to_string()))
            }
            Kind::RestConsumers => (READER_BYTES, self.abandon_consumer(&short_name)),
            Kind::AbandonedDownloads => {
                let export = json!({"query": records_query(), "kind": "jsonl"});
                let stream = abandon(&self.console, "POST /api/records/export", &export.to_string());
                let is_accepted = stream.is_some();
                self.downloads.extend(stream);
                // A rejection takes some seconds, so one is enough.
                (if is_accepted { READER_BYTES } else { ASKED_BYTES_MAX }, is_accepted)
            }
            Kind::PartialRequests => {
                for _ in 0..count.min(CONNECTIONS_MAX) {
                    let mut stream = TcpStream::connect(&self.registry).unwrap();
                    // The server may have closed the connection for a newer one.
                    let _ = write!(stream, "GET /subjects/{name}");
                    self.keep(stream);
                }
                (count.max(2) * ASKED_BYTES_MAX / CONNECTIONS_MAX, true)
            }
            Kind::UnreadResponses => {
                // The registry refuses a listing for which the pool has no room. A part of it is then long enough.
                let listing = |request| abandon(&self.registry, request, "");
                let stream = listing("GET /schemas").or_else(|| listing("GET /schemas?limit=2"));
                self.keep(stream.unwrap());
                (ASKED_BYTES_MAX / UNREAD_RESPONSES_MAX, true)
            }
        }
    }

    /// Checks that each service answers a small read.
    pub fn serves_others(&self, context: &str) {
        let (topic, pull) =
            (format!("GET /topics/{TOPIC}"), statement("SELECT LEN(v) FROM svc LIMIT 1;"));
        for (address, request, body, expected) in [
            (&self.registry, "GET /config", "", "BACKWARD"),
            (&self.connect, "GET /connectors", "", "["),
            (&self.sql, "POST /query", &pull, &*format!("[{RECORD_BYTES}]")),
            (&self.rest, &topic, "", TOPIC),
            (&self.console, "POST /api/records/one", &records_query().to_string(), "xxxx"),
        ] {
            let (status, answer) = ask(address, request, "", body);
            assert!(
                status == 200 && answer.contains(expected),
                "{context}: {request}: {status} {answer:.500}"
            );
        }
    }

    /// Closes the connections and deletes the objects. Then the budgets must be free for new ones.
    pub fn clean_up(mut self) {
        (self.push_queries, self.downloads, self.connections) = Default::default();
        self.delete_all();
        for (address, budget) in [
            (&self.registry, "schemas"),
            (&self.registry, "http_connections"),
            (&self.connect, "connectors"),
            (&self.sql, "sql_catalog"),
            (&self.sql, "push_queries"),
            (&self.sql, "transient_queries"),
            (&self.rest, "rest_consumers"),
            (&self.console, "console_reads"),
            (&self.console, "console_long_reads"),
        ] {
            until(budget, || used_bytes(address, budget) < LEFT_BYTES_MAX);
        }
        let small = Shape { name_bytes: 12, count: 1, frame_bytes: 1 << 10 };
        for kind in [Kind::Schemas, Kind::PersistentQueries, Kind::Connectors, Kind::RestConsumers]
        {
            assert!(self.send(kind, small).1, "{kind:?} after the cleanup");
        }
        self.delete_all();
    }

    fn name(&mut self, bytes: usize) -> String {
        self.names_count += 1;
        format!("svc{:07}{}", self.names_count, "n".repeat(bytes - 10))
    }

    fn keep(&mut self, stream: TcpStream) {
        self.connections.truncate(CONNECTIONS_MAX - 1);
        self.connections.push_front(stream);
    }

    fn delete_later(&mut self, address: String, path: &str) {
        self.deletions.push((address, format!("DELETE {path}"), String::new()));
    }

    fn delete_all(&mut self) {
        while let Some((address, request, body)) = self.deletions.pop() {
            let (status, answer) = ask(&address, &request, "", &body);
            // An idle consumer may have expired.
            let has_expired = status == 404 && address == self.rest;
            assert!(
                status < 300 || has_expired,
                "{request:.50} {body:.50}: {status} {answer:.500}"
            );
        }
    }

    fn create_stream(&mut self, name: &str, rest: &str) -> bool {
        let is_accepted =
            accepted(&self.sql, "POST /ksql", &statement(&format!("CREATE STREAM {name} {rest};")));
        if is_accepted {
            let drop = statement(&format!("DROP STREAM {name};"));
            self.deletions.push((self.sql.clone(), "POST /ksql".to_owned(), drop));
        }
        is_accepted
    }

    /// Runs a query whose state would take 320 MB.
    fn outgrow(&mut self, query: &str) -> (usize, bool) {
        until("a place for the query", || {
            let (status, answer) = ask(&self.sql, "POST /query", "", &statement(query));
            if status == 429 {
                self.push_queries.pop();
                return false;
            }
            assert!(answer.contains("queries of this server need more than"), "{answer:.500}");
            true
        });
        (ASKED_BYTES_MAX, false)
    }

    /// The consumer has read once, and so has fetched ahead.
    fn abandon_consumer(&mut self, name: &str) -> bool {
        let settings =
            json!({"name": name, "auto.offset.reset": "earliest", "auto.commit.enable": false});
        if !accepted(&self.rest, &format!("POST /consumers/{name}"), &settings.to_string()) {
            return false;
        }
        let path = format!("/consumers/{name}/instances/{name}");
        self.delete_later(self.rest.clone(), &path);
        let partitions = json!({"partitions": [{"topic": TOPIC, "partition": 0}]});
        accepted(&self.rest, &format!("POST {path}/assignments"), &partitions.to_string())
            && accepted(&self.rest, &format!("GET {path}/records?max_bytes=1"), "")
    }
}

/// Whether the service has carried the request out. Any error must name a limit.
fn accepted(address: &str, request: &str, body: &str) -> bool {
    let (status, answer) = ask(address, request, "", body);
    let is_limit = matches!(status, 413 | 429) || answer.contains("The memory budget");
    assert!(status < 300 || is_limit, "{request:.50}: {status} {answer:.500}");
    status < 300
}

/// Reads only the status of the answer. Returns the connection if the request was accepted.
fn abandon(address: &str, request: &str, body: &str) -> Option<TcpStream> {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let headers = format!("content-type: application/json\r\ncontent-length: {}", body.len());
    stream.write_all(format!("{request} HTTP/1.0\r\n{headers}\r\n\r\n{body}").as_bytes()).unwrap();
    let mut start = [0; 12];
    stream.read_exact(&mut start).unwrap();
    let status = str::from_utf8(&start[9..]).unwrap();
    assert!(["200", "400", "429", "503"].contains(&status), "{request}: {status}");
    (status == "200").then_some(stream)
}

fn statement(text: &str) -> String {
    json!({"ksql": text, "streamsProperties": {"auto.offset.reset": "earliest"}}).to_string()
}

fn long_value() -> String {
    format!("CONCAT({})", ["v"; 16].join(", "))
}

fn records_query() -> Value {
    let formats = json!({"key": "detect", "value": "detect", "headers": "detect"});
    json!({"topic": TOPIC, "start": "oldest", "is_committed_only": false, "formats": formats})
}

fn used_bytes(address: &str, budget: &str) -> usize {
    let (_, metrics) = ask(address, "GET /metrics", "", "");
    let used =
        metrics.lines().filter(|line| line.starts_with("headwater_service_memory_used_bytes"));
    let mut values = used.filter_map(|line| line.split_once(&format!("budget=\"{budget}\"}} ")));
    values.next().unwrap().1.parse().unwrap()
}

fn until(goal: &str, mut is_reached: impl FnMut() -> bool) {
    block_until(|| if !is_reached() { Err(format!("waited in vain for {goal}")) } else { Ok(()) });
}
