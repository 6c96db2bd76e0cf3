//! The way of an answer to its client. A full way makes the query wait, so a slow client needs no memory.
//!
//! An error before the first part becomes the HTTP status. A later one becomes the last value of the answer. If the
//! last value cannot go out, the answer breaks off, so that no client takes it for whole.

use crate::limits::{READ_TIME_MAX, REPLY_BYTES};
use crate::refusal::{Outcome, Refusal};
use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use headwater_formats::Value;
use headwater_sql_plan::pull::{Answer, Ending, Form, PullQuery};
use headwater_sql_syntax::Column;
use serde_json::json;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::mpsc;
use tokio::time::timeout;

/// The media type of one JSON value in each line.
pub(crate) const LINES: &str = "application/vnd.ksqlapi.delimited.v1";

#[derive(Clone, Copy)]
pub(crate) struct Layout {
    pub form: Form,
    /// Otherwise each value has a line.
    pub is_array: bool,
}

/// The media type, and some values. Each value is a frame of its own, because some clients parse frame by frame.
type Part = Outcome<(&'static str, Vec<Bytes>)>;

pub(crate) struct Reply {
    layout: Layout,
    media_type: &'static str,
    answer: Option<Arc<Answer>>,
    /// Each value ends its line with a comma at once, so that a client can read line by line. A last value must follow.
    is_eager: bool,
    has_values: bool,
    has_sent: bool,
    waiting: Vec<Bytes>,
    waiting_bytes: usize,
    sender: mpsc::Sender<Part>,
    is_whole: Arc<AtomicBool>,
}

impl Reply {
    /// The future gives the response when the first part is ready.
    pub fn new(layout: Layout) -> (Self, impl Future<Output = Outcome<Response>>) {
        let (sender, mut parts) = mpsc::channel::<Part>(1);
        let is_whole = Arc::<AtomicBool>::default();
        let was_whole = Arc::clone(&is_whole);
        let response = async move {
            let first = parts.recv().await.ok_or_else(|| Refusal::failed("the query has failed"));
            let (media_type, first) = first??;
            let rest = stream::poll_fn(move |cx| parts.poll_recv(cx))
                .flat_map(|part| stream::iter(part.map(|it| it.1).unwrap_or_default()));
            let broken = stream::iter([Err(io::Error::other("the answer lacks its end"))])
                .filter(move |_| std::future::ready(!was_whole.load(Ordering::Acquire)));
            let body = Body::from_stream(stream::iter(first).chain(rest).map(Ok).chain(broken));
            Ok(([(header::CONTENT_TYPE, media_type)], body).into_response())
        };
        let reply = Self {
            layout,
            media_type: if layout.is_array { "application/json" } else { LINES },
            answer: None,
            is_eager: false,
            has_values: false,
            has_sent: false,
            waiting: Vec::new(),
            waiting_bytes: 0,
            sender,
            is_whole,
        };
        (reply, response)
    }

    /// Waits until the client has left.
    pub fn left(&self) -> impl Future<Output = ()> + use<> {
        let sender = self.sender.clone();
        async move { sender.closed().await }
    }

    /// The answer is lines of text.
    pub fn begin_text(&mut self) {
        (self.layout.is_array, self.media_type) = (false, "text/plain; charset=utf-8");
    }

    pub fn begin_pull(&mut self, id: &str, query: &PullQuery) -> Outcome {
        self.begin(id, query.answer(self.layout.form)?);
        Ok(())
    }

    pub fn begin_push(&mut self, id: &str, columns: &[Column]) -> Outcome {
        self.is_eager = self.layout.form != Form::QueryStream;
        self.begin(id, Arc::new(Answer::new(self.layout.form, columns)?));
        Ok(())
    }

    fn begin(&mut self, id: &str, answer: Arc<Answer>) {
        self.add(answer.header(id));
        self.answer = Some(answer);
    }

    pub async fn row(&mut self, row: &[Value], is_tombstone: bool) -> Outcome {
        let Some(answer) = &self.answer else { return Ok(()) };
        let text = if is_tombstone { answer.tombstone(row) } else { answer.row(row) };
        self.line(text?).await;
        Ok(())
    }

    /// Adds a value, and sends the waiting values if they fill a part.
    pub async fn line(&mut self, value: String) {
        self.add(value);
        if self.waiting_bytes >= REPLY_BYTES {
            self.flush().await;
        }
    }

    pub fn add(&mut self, value: String) {
        let after = if self.is_eager { ",\n" } else { "" };
        self.put(&value, if self.layout.is_array { after } else { "\n" });
    }

    /// Cancel-safe. If the client has left, it drops the values.
    pub async fn flush(&mut self) {
        if self.waiting.is_empty() && self.has_sent {
            return;
        }
        let place = self.sender.reserve().await;
        let part = (self.media_type, std::mem::take(&mut self.waiting));
        if let Ok(place) = place {
            place.send(Ok(part));
        }
        (self.waiting_bytes, self.has_sent) = (0, true);
    }

    pub async fn end(mut self, outcome: Outcome<Option<Ending>>) {
        let last = match (outcome, &self.answer) {
            (Err(refusal), _) if !self.has_sent => return drop(self.sender.try_send(Err(refusal))),
            (Err(refusal), Some(answer)) => Some(answer.error(refusal.code, &refusal.message)),
            (Err(Refusal { code, message }), None) => {
                let error =
                    json!({"@type": "generic_error", "error_code": code, "message": message});
                Some(json!({"errorMessage": error}).to_string())
            }
            (Ok(ending), answer) => answer.as_ref().zip(ending).and_then(|it| it.0.ending(it.1)),
        };
        match (last, self.layout.is_array) {
            (Some(last), true) => self.put(&last, "]\n"),
            (Some(last), false) => self.put(&last, "\n"),
            (None, true) => self.waiting.push(if self.has_values { "]\n" } else { "[]\n" }.into()),
            (None, false) => {}
        }
        let is_sent = timeout(READ_TIME_MAX, self.flush()).await.is_ok();
        self.is_whole.store(is_sent, Ordering::Release);
    }

    fn put(&mut self, value: &str, after: &str) {
        let before = match std::mem::replace(&mut self.has_values, true) {
            _ if !self.layout.is_array => "",
            false => "[",
            true if self.is_eager => "",
            true => ",\n",
        };
        self.waiting_bytes += value.len();
        self.waiting.push([before, value, after].concat().into());
    }
}
