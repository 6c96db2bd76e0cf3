//! A small REST catalogue on this machine, whose tables are local files or in its own bucket in memory.

use crate::model;
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

#[derive(Default)]
pub struct State {
    pub tables: BTreeMap<String, Json>,
    /// The start of the only `Authorization` that is accepted. OAuth gives it out.
    pub login: Option<String>,
    /// The next commit is applied, but gets this status.
    pub false_status: Option<u16>,
    /// The next commits are not applied, and get these statuses, from last to first.
    pub refusals: Vec<u16>,
    /// The `storage-credentials` of each table.
    pub vended: Json,
    pub location: String,
    /// With these properties of each namespace, a new table needs a location, as in AWS Glue.
    pub glue: Option<Json>,
    /// A request for a table's keys is refused, as by Polaris without STS.
    pub cannot_vend: bool,
    /// The docs of columns are not stored.
    pub drops_docs: bool,
    /// The catalog knows the update `remove-schemas`.
    pub removes_schemas: bool,
    /// The objects of the bucket `lake`, by their location.
    pub objects: BTreeMap<String, Vec<u8>>,
    /// The bucket honours `If-None-Match`.
    pub has_conditional_writes: bool,
    pub failed_upload: Option<FailedUpload>,
    pub traffic: Traffic,
    created: usize,
}

/// The answer to the next upload whose name has this suffix.
#[derive(Clone, Copy, Debug)]
pub struct FailedUpload {
    pub suffix: &'static str,
    pub status: u16,
    pub code: &'static str,
    pub is_stored: bool,
}

/// The requests to the catalogue and the bucket, and the bytes of their bodies as the sink sees them.
#[derive(Debug, Default)]
pub struct Traffic {
    pub requests: usize,
    pub uploads: usize,
    pub deletions: usize,
    pub bytes_read: usize,
    pub bytes_written: usize,
}

pub struct Mock {
    pub port: u16,
    pub folder: tempfile::TempDir,
    pub state: Arc<Mutex<State>>,
}

impl Mock {
    pub async fn start() -> Self {
        let (listener, folder) =
            (TcpListener::bind("127.0.0.1:0").await.unwrap(), tempfile::tempdir().unwrap());
        let location = format!("file://{}", folder.path().display());
        let state = Arc::new(Mutex::new(State { location, ..State::default() }));
        let (port, shared) = (listener.local_addr().unwrap().port(), Arc::clone(&state));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, Arc::clone(&shared)));
            }
        });
        Self { port, folder, state }
    }

    pub fn table(&self, name: &str) -> Json {
        self.state.lock().tables[name].clone()
    }
}

async fn serve(stream: TcpStream, state: Arc<Mutex<State>>) -> Option<()> {
    stream.set_nodelay(true).ok()?;
    let mut stream = BufReader::new(stream);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            stream.read_line(&mut head).await.ok().filter(|it| *it > 0)?;
        }
        let mut body =
            vec![0; header(&head, "content-length: ").map_or(0, |it| it.parse().unwrap())];
        stream.read_exact(&mut body).await.ok()?;
        let (method, path) = (head.split(' ').next()?, head.split(' ').nth(1)?);
        let reply = state.lock().reply(method, path, &head, &body);
        stream.write_all(&reply).await.ok()?;
    }
}

fn header<'a>(head: &'a str, name: &str) -> Option<&'a str> {
    head.lines().find_map(|it| it.strip_prefix(name))
}

impl State {
    fn reply(&mut self, method: &str, path: &str, head: &str, body: &[u8]) -> Vec<u8> {
        let wants_keys = header(head, "x-iceberg-access-delegation: ").is_some();
        let (status, answer) = if path.starts_with("/lake") {
            self.answer_as_bucket(method, path, head, body)
        } else if wants_keys && self.cannot_vend && path.contains("/tables") {
            let answer =
                json!({"error": {"message": "Credential vending was requested for table db.t"}});
            (400, answer.to_string().into_bytes())
        } else {
            let (status, answer) = self.answer(path, header(head, "authorization: "), body);
            (status, answer.to_string().into_bytes())
        };
        self.traffic.requests += 1;
        self.traffic.bytes_read += answer.len();
        self.traffic.bytes_written += body.len();
        let head =
            format!("HTTP/1.1 {status} X\r\netag: 0\r\ncontent-length: {}\r\n\r\n", answer.len());
        [head.into_bytes(), answer].concat()
    }

    fn list(&self, path: &str) -> Vec<u8> {
        let prefix = path.split(['?', '&']).find_map(|it| it.strip_prefix("prefix=")).unwrap();
        let prefix = prefix.replace("%2F", "/");
        let entries = self.objects.iter().filter_map(|(location, bytes)| {
            let key = location.strip_prefix("s3://lake/").filter(|it| it.starts_with(&prefix))?;
            let (size, time) = (bytes.len(), "<LastModified>2020-01-01T00:00:00Z</LastModified>");
            Some(format!("<Contents><Key>{key}</Key><Size>{size}</Size>{time}</Contents>"))
        });
        format!("<ListBucketResult>{}</ListBucketResult>", String::from_iter(entries)).into_bytes()
    }

    fn answer_as_bucket(
        &mut self,
        method: &str,
        path: &str,
        head: &str,
        body: &[u8],
    ) -> (u16, Vec<u8>) {
        let location = format!("s3:/{path}");
        let must_be_new = self.has_conditional_writes && header(head, "if-none-match: ").is_some();
        match method {
            "GET" if path.contains("list-type=2") => (200, self.list(path)),
            "GET" => self.objects.get(&location).map_or((404, Vec::new()), |it| (200, it.clone())),
            "PUT" if must_be_new && self.objects.contains_key(&location) => (412, Vec::new()),
            "PUT" => {
                self.traffic.uploads += 1;
                let failure = self.failed_upload.take_if(|it| path.ends_with(it.suffix));
                if failure.is_none_or(|it| it.is_stored) {
                    self.objects.insert(location, body.to_vec());
                }
                failure.map_or((200, Vec::new()), |it| {
                    (it.status, format!("<Error><Code>{}</Code></Error>", it.code).into_bytes())
                })
            }
            "POST" => {
                let text = String::from_utf8_lossy(body);
                let key = text.split_once("<Key>").unwrap().1.split_once('<').unwrap().0;
                self.traffic.deletions += 1;
                self.objects.remove(&format!("s3://lake/{key}"));
                let answer =
                    format!("<DeleteResult><Deleted><Key>{key}</Key></Deleted></DeleteResult>");
                (200, answer.into_bytes())
            }
            other => panic!("{other}"),
        }
    }

    fn answer(&mut self, path: &str, login: Option<&str>, body: &[u8]) -> (u16, Json) {
        if path == "/v1/oauth/tokens" {
            let form =
                b"grant_type=client_credentials&client_id=me&client_secret=s%26cret&scope=catalog";
            let token = self.login.as_ref().and_then(|it| it.strip_prefix("Bearer "));
            return if body == form {
                (200, json!({"access_token": token}))
            } else {
                (401, json!({"error": "invalid_client"}))
            };
        } else if self.login.as_ref().is_some_and(|it| !login.unwrap_or("").starts_with(it)) {
            return (401, json!({"error": {"message": "Not authorized"}}));
        }
        let mut request: Json = serde_json::from_slice(body).unwrap_or_default();
        if self.drops_docs {
            request = request.to_string().replace(r#""doc":"#, r#""ignored":"#).parse().unwrap();
        }
        match path.split('/').collect::<Vec<_>>()[2..] {
            ["config"] => (200, json!({"defaults": {}, "overrides": {"prefix": "p"}})),
            ["p", "namespaces"] => (200, request),
            ["p", "namespaces", _] => (200, json!({"properties": self.glue})),
            ["p", "namespaces", _, "tables"]
                if self.glue.is_some() != request["location"].is_string() =>
            {
                (400, json!({"error": {"message": "Location is invalid"}}))
            }
            ["p", "namespaces", namespace, "tables"] => {
                let name = format!("{namespace}.{}", request["name"].as_str().unwrap());
                self.created += 1;
                let table = model::new_table(
                    &self.created.to_string(),
                    request["location"].as_str().unwrap_or(&format!("{}/{name}", self.location)),
                    &request,
                );
                (200, json!({"metadata": self.tables.entry(name).or_insert(table)}))
            }
            ["p", "namespaces", namespace, "tables", name] => {
                let Some(table) = self.tables.get_mut(&format!("{namespace}.{name}")) else {
                    return (404, Json::Null);
                };
                let status = match body.is_empty() {
                    true => 200,
                    false if !self.refusals.is_empty() => self.refusals.pop().unwrap(),
                    false if request["updates"][0]["action"] == "remove-schemas" => {
                        let ids = request["updates"][0]["schema-ids"].as_array().unwrap();
                        let schemas = table["schemas"].as_array_mut().unwrap();
                        schemas
                            .retain(|it| !(self.removes_schemas && ids.contains(&it["schema-id"])));
                        if self.removes_schemas { 200 } else { 400 }
                    }
                    false if model::apply(table, &request) => {
                        self.false_status.take().unwrap_or(200)
                    }
                    false => 409,
                };
                (status, json!({"metadata": table, "storage-credentials": self.vended}))
            }
            _ => (404, Json::Null),
        }
    }
}
