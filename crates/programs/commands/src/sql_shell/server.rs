//! Requests to the server, and its refusals as errors.

use std::io;
use std::time::Duration;

use headwater_client::internal::http::{Call, ServiceClient, StreamingResponse};
use serde_json::Value;

use crate::sql_shell::ShellError;
use crate::sql_shell::entities::text;

/// The size of a whole answer of `/ksql`, and of one line of a query's answer.
const ANSWER_BYTES_MAX: usize = 64 << 20;

/// The way to a server.
#[derive(Clone)]
pub struct Server {
    /// Its URL, login and TLS.
    pub client: ServiceClient,
    /// The time for a statement, and for the start of a query's answer.
    pub timeout: Duration,
}

impl Server {
    /// Sends statements to `/ksql`, and returns their answers. The server gets `more_time` above the timeout.
    pub(crate) async fn execute(
        &self,
        request: &Value,
        more_time: Duration,
    ) -> Result<Vec<Value>, ShellError> {
        let call =
            Call { timeout: self.timeout.saturating_add(more_time), ..self.call("/ksql", request) };
        let answer = self.client.send(call).await.map_err(|error| self.unreachable(error))?;
        match serde_json::from_slice(&answer.body) {
            Ok(Value::Array(entities)) if answer.status == 200 => Ok(entities),
            _ => Err(self.refusal(answer.status, &answer.body)),
        }
    }

    /// Sends a `SELECT` or a `PRINT` to `/query`.
    pub(crate) async fn query(&self, request: &Value) -> Result<Lines<'_>, ShellError> {
        let answer = self.client.open(self.call("/query", request)).await;
        let answer = answer.map_err(|error| self.unreachable(error))?;
        let mut lines = Lines { server: self, answer, partial: Vec::new() };
        if lines.answer.status == 200 {
            return Ok(lines);
        }
        let whole = async { while let Ok(true) = lines.read_more().await {} };
        // The status alone makes an error, so a body that stalls does not matter.
        let _ = tokio::time::timeout(self.timeout, whole).await;
        Err(self.refusal(lines.answer.status, &lines.partial))
    }

    fn call<'a>(&self, path: &'a str, request: &Value) -> Call<'a> {
        let json = || "application/vnd.ksql.v1+json".to_owned();
        Call {
            headers: vec![("accept", json()), ("content-type", json())],
            body: request.to_string().into_bytes(),
            timeout: self.timeout,
            bytes_max: ANSWER_BYTES_MAX,
            ..Call::post(path)
        }
    }

    fn unreachable(&self, error: io::Error) -> ShellError {
        ShellError::Unreachable { url: self.client.url().to_owned(), error }
    }

    fn refusal(&self, status: u16, body: &[u8]) -> ShellError {
        let message = match text(&serde_json::from_slice(body).unwrap_or_default(), "/message") {
            message if !message.is_empty() => message,
            _ => format!(
                "{} answers with the status {status}, and not as an SQL server does",
                self.client.url()
            ),
        };
        if status == 401 { ShellError::Login(message) } else { ShellError::Refused(message) }
    }
}

/// The lines of an answer that still arrives. Dropping it ends the query.
pub(crate) struct Lines<'a> {
    server: &'a Server,
    answer: StreamingResponse,
    /// The bytes after the last line that was handed out.
    partial: Vec<u8>,
}

impl Lines<'_> {
    /// The next whole lines, or `None` at the end.
    pub(crate) async fn next(&mut self) -> Result<Option<String>, ShellError> {
        let whole_bytes = loop {
            let searched = self.partial.len();
            if !self.read_more().await? {
                break searched;
            }
            let added = self.partial.get(searched..).unwrap_or_default();
            if let Some(last) = added.iter().rposition(|byte| *byte == b'\n') {
                break searched + last + 1;
            }
        };
        let whole: Vec<u8> = self.partial.drain(..whole_bytes).collect();
        Ok((!whole.is_empty()).then(|| String::from_utf8_lossy(&whole).into_owned()))
    }

    /// Returns false at the end of the answer.
    async fn read_more(&mut self) -> Result<bool, ShellError> {
        if self.partial.len() > ANSWER_BYTES_MAX {
            return Err(ShellError::Refused(format!(
                "A row has more than {ANSWER_BYTES_MAX} bytes."
            )));
        }
        let bytes = self.answer.next().await.map_err(|error| self.server.unreachable(error))?;
        Ok(bytes.map(|bytes| self.partial.extend_from_slice(&bytes)).is_some())
    }
}
