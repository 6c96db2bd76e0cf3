//! The way to a worker: its address, its login, and its answers as failures.

use crate::exit::Failure;
use crate::login::{self, CONNECT};
use crate::options::Global;
use clap::Args;
use headwater_client::internal::http::{Call, ServiceClient, StreamingResponse};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use std::io;
use std::time::Duration;
use tokio::time::Instant;

const ANSWER_BYTES_MAX: usize = 64 << 20;
/// The pause before a request is repeated that a rebalance has held up.
const RETRY_PAUSE: Duration = Duration::from_millis(300);

#[derive(Args)]
pub struct Address {
    /// HOST:PORT or URL of a worker, with USER:PASSWORD@ for a login [env: HEADWATER_CONNECT] [default: 127.0.0.1:8083]
    #[arg(long, global = true, value_name = "URL")]
    connect: Option<String>,
}

/// A URL may hold a password.
impl std::fmt::Debug for Address {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Address").finish_non_exhaustive()
    }
}

pub struct Worker<'a> {
    client: ServiceClient,
    global: &'a Global,
}

impl<'a> Worker<'a> {
    pub fn new(address: Address, global: &'a Global) -> Result<Self, Failure> {
        Ok(Self { client: login::client(CONNECT, address.connect, global)?, global })
    }

    pub async fn get(&self, path: &str) -> Result<Value, Failure> {
        Ok(self.ask("GET", path, None).await?.1)
    }

    /// The status and the body of an answer that is a success.
    pub async fn ask(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(u16, Value), Failure> {
        let began = Instant::now();
        loop {
            let (status, answer) = self.send(method, path, body).await?;
            if (200..300).contains(&status) {
                return Ok((status, answer));
            }
            let message = text(&answer, "/message");
            let is_rebalance = status == 409 && !message.contains("already exists");
            if is_rebalance && began.elapsed() < self.global.timeout {
                tokio::time::sleep(RETRY_PAUSE).await;
                continue;
            }
            return Err(self.refusal(status, &answer, path));
        }
    }

    /// Sends a request whose answer is a stream of JSON lines.
    pub async fn post_for_lines(&self, path: &str, body: &Value) -> Result<Lines<'_>, Failure> {
        let opened = self.client.open(self.call("POST", path, Some(body))).await;
        let answer = opened.map_err(|error| self.unreachable(&error))?;
        let (status, mut lines) =
            (answer.status, Lines { worker: self, answer, buffer: Vec::new() });
        match status {
            200 => Ok(lines),
            _ => Err(self.refusal(status, &lines.next().await.unwrap_or_default(), path)),
        }
    }

    fn refusal(&self, status: u16, answer: &Value, path: &str) -> Failure {
        let failure = match text(answer, "/message").as_str() {
            "" => Failure::failed(format!("{} answers {status}", self.client.url())),
            message => Failure::failed(message),
        };
        failure.with_better_remedy(match status {
            401 | 403 => Some(CONNECT.login_remedy()),
            _ => remedy(status, path).map(str::to_owned),
        })
    }

    fn call<'b>(&self, method: &'b str, path: &'b str, body: Option<&Value>) -> Call<'b> {
        let json = || "application/json".to_owned();
        Call {
            method,
            headers: vec![("accept", json()), ("content-type", json())],
            body: body.map(|body| body.to_string().into_bytes()).unwrap_or_default(),
            timeout: self.global.timeout,
            bytes_max: ANSWER_BYTES_MAX,
            ..Call::get(path)
        }
    }

    fn unreachable(&self, error: &io::Error) -> Failure {
        let remedy = match error.kind() {
            io::ErrorKind::InvalidData => {
                "use a name that the worker's certificate has, and give its CA certificate: -X security.protocol=SSL -X ssl.ca.location=FILE"
            }
            _ => "start the worker, or name it with --connect",
        };
        Failure::unreachable(format!("no answer from {}: {error}", self.client.url()))
            .with_remedy(remedy)
    }

    fn not_json(&self) -> Failure {
        Failure::failed(format!("{} does not answer in JSON", self.client.url()))
            .with_remedy("name a Connect worker with --connect")
    }

    async fn send(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<(u16, Value), Failure> {
        let answer = self.client.send(self.call(method, path, body)).await;
        let answer = answer.map_err(|error| self.unreachable(&error))?;
        match serde_json::from_slice(&answer.body) {
            Ok(json) => Ok((answer.status, json)),
            Err(_) if answer.body.is_empty() || answer.status >= 300 => {
                Ok((answer.status, Value::Null))
            }
            Err(_) => Err(self.not_json()),
        }
    }
}

/// An answer that arrives line by line. Dropping it ends the worker's work.
pub struct Lines<'a> {
    worker: &'a Worker<'a>,
    answer: StreamingResponse,
    buffer: Vec<u8>,
}

impl Lines<'_> {
    /// The next line. `--timeout` limits the worker's silence, and the end of the answer is an error.
    pub async fn next(&mut self) -> Result<Value, Failure> {
        let mut searched = 0;
        let length = loop {
            if let Some(at) = self.buffer.iter().skip(searched).position(|it| *it == b'\n') {
                break searched + at + 1;
            }
            searched = self.buffer.len();
            let more = tokio::time::timeout(self.worker.global.timeout, self.answer.next()).await;
            match more.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                Ok(Some(_)) if searched > ANSWER_BYTES_MAX => return Err(self.worker.not_json()),
                Ok(Some(bytes)) => self.buffer.extend_from_slice(&bytes),
                Ok(None) if searched > 0 => break searched,
                Ok(None) => {
                    return Err(self.worker.unreachable(&io::ErrorKind::UnexpectedEof.into()));
                }
                Err(error) => return Err(self.worker.unreachable(&error)),
            }
        };
        let line = self.buffer.drain(..length);
        serde_json::from_slice(line.as_slice()).map_err(|_| self.worker.not_json())
    }
}

fn remedy(status: u16, path: &str) -> Option<&'static str> {
    match status {
        404 if path.ends_with("/verify") => {
            Some("`headwater connector list` shows the connectors; Java's workers cannot verify")
        }
        404 if ["/verify-table", "/replay", "/take-over"].iter().any(|it| path.ends_with(it)) => {
            Some("`headwater iceberg status` shows the tables")
        }
        404 if path.starts_with("/connectors/") => {
            Some("`headwater connector list` shows the connectors")
        }
        404 if path.starts_with("/connector-plugins/") => {
            Some("`headwater connector plugins` shows the plugins")
        }
        404 => Some("name a Connect worker with --connect"),
        409 if path == "/connectors" => Some("`headwater connector apply` replaces a config"),
        _ => None,
    }
}

/// A name as one segment of a path.
pub fn segment(name: &str) -> String {
    utf8_percent_encode(name, NON_ALPHANUMERIC).to_string()
}

pub fn path_of(connector: &str) -> String {
    format!("/connectors/{}", segment(connector))
}

/// The value at a JSON pointer, for people. A missing value is empty.
pub fn text(json: &Value, pointer: &str) -> String {
    match json.pointer(pointer) {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(text)) => text.clone(),
        Some(other) => other.to_string(),
    }
}

/// The items of the array at a JSON pointer.
pub fn items<'a>(json: &'a Value, pointer: &str) -> &'a [Value] {
    json.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}
