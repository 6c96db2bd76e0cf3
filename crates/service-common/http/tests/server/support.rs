//! A service for the tests, and a client that sends exact bytes.

use axum::body::Body;
use axum::extract::Request;
use axum::response::IntoResponse;
use axum::routing::{any, get, post};
use axum::{Extension, Router};
use bytes::Bytes;
use futures_util::StreamExt;
use headwater_http::{Endpoint, HttpSettings, Pieces, Principal, Server, Service, SettingsError};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::JoinHandle;

/// Only a failing test waits for this long.
pub const PATIENCE: Duration = Duration::from_secs(180);

/// Reads lines of `NAME=VALUE`. The server gets a free loopback port unless they name another listener.
pub fn settings(lines: &str) -> Result<HttpSettings, SettingsError> {
    let pairs = lines.lines().filter_map(|line| line.trim().split_once('='));
    HttpSettings::from_properties(&pairs.map(|(k, v)| (k.into(), v.into())).collect(), 0)
}

/// Writes a file and gives its path.
pub fn file(folder: &tempfile::TempDir, name: &str, text: &str) -> String {
    let path = folder.path().join(name);
    std::fs::write(&path, text).unwrap();
    path.display().to_string()
}

/// Stops the clock of the test and of its servers, so that a stall of the machine ends no time limit.
pub struct StoppedClock {
    _release: std::sync::mpsc::Sender<()>,
}

pub fn stop_clock() -> StoppedClock {
    tokio::time::pause();
    let (_release, released) = std::sync::mpsc::channel();
    // While a blocking task runs, tokio does not skip to the next timer.
    tokio::task::spawn_blocking(move || released.recv_timeout(PATIENCE));
    StoppedClock { _release }
}

/// Steers the handler of `/wait`.
#[derive(Default)]
pub struct Gate {
    pub entered: Notify,
    pub open: Notify,
    pub passed: Notify,
    /// The rest of the last body.
    pub pieces: parking_lot::Mutex<Option<Pieces>>,
}

pub struct Running {
    pub url: Endpoint,
    pub gate: Arc<Gate>,
    pub forwarder: headwater_http::Forwarder,
    pub stop: oneshot::Sender<()>,
    pub ended: JoinHandle<()>,
}

pub async fn start(lines: &str) -> Running {
    let lines = format!("idle.timeout.ms=600000\n{lines}");
    let server = Server::bind(settings(&lines).unwrap()).await.unwrap();
    let gate = Arc::new(Gate::default());
    let (of_wait, of_stream) = (Arc::clone(&gate), Arc::clone(&gate));
    let wait = move |rest: Option<Extension<Pieces>>, body: Bytes| async move {
        let _held = body;
        *of_wait.pieces.lock() = rest.map(|it| it.0);
        of_wait.entered.notify_one();
        of_wait.open.notified().await;
        of_wait.passed.notify_one();
        "passed"
    };
    let stream = move || async move {
        let chunks = futures_util::stream::unfold(of_stream, |gate| async {
            gate.open.notified().await;
            Some((Ok::<_, Infallible>("chunk"), gate))
        });
        Body::from_stream(chunks)
    };
    let watched = || async {
        let silence = futures_util::stream::pending::<Result<Bytes, Infallible>>();
        (Extension(headwater_http::EndsWithLogin), Body::from_stream(silence))
    };
    let endless = || async {
        let chunk = Ok::<_, Infallible>(Bytes::from(vec![0; 1 << 16]));
        Body::from_stream(futures_util::stream::repeat(chunk))
    };
    let echo = |request: Request| async {
        let (parts, body) = request.into_parts();
        let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
        let is_forwarded = headwater_http::is_forwarded(&parts);
        ([("echo", "yes")], format!("{} {} {body:?} {is_forwarded}", parts.method, parts.uri))
    };
    let pieces = |rest: Option<Extension<Pieces>>, first: Bytes| async move {
        let (answer, mut further) = mpsc::channel(1);
        tokio::spawn(async move {
            let Some(Extension(rest)) = rest else { return };
            while let Some(piece) = rest.next().await.transpose() {
                let is_last = piece.is_err();
                let piece =
                    piece.unwrap_or_else(|(it, text)| format!("{} {text}", it.as_u16()).into());
                if rest.answering(answer.send(piece)).await.is_err() || is_last {
                    return;
                }
            }
        });
        let further = futures_util::stream::poll_fn(move |it| further.poll_recv(it));
        let all = futures_util::stream::iter([first]).chain(further);
        let marked = all.map(|piece| format!("«{}»", str::from_utf8(&piece).unwrap()));
        Body::from_stream(marked.map(Ok::<_, Infallible>))
    };
    async fn bug() {
        panic!("a bug");
    }
    let who = |Extension(principal): Extension<Principal>| async move { principal.to_string() };
    let router = Router::new()
        .route("/length", post(|body: Bytes| async move { body.len().to_string() }))
        .route("/wait", any(wait))
        .route("/stream", get(stream))
        .route("/watched", get(watched))
        .route("/endless", get(endless))
        .route("/echo", any(echo))
        .route("/pieces", post(pieces))
        .route("/panic", any(bug))
        .fallback(who);
    let service = Service::new("test", router)
        .with_http2()
        .in_pieces(|path| ["/pieces", "/wait"].contains(&path))
        .ready(|| Err("still loading".to_owned()))
        .metrics(|out| out.push_str("own_metric 7\n"))
        .errors(|status, message| (status, format!("<{message}>")).into_response());
    let (stop, stopped) = oneshot::channel();
    let (url, forwarder) = (server.urls()[0].clone(), server.forwarder());
    let ended = tokio::spawn(server.serve(service, async { drop(stopped.await) }));
    Running { url, gate, forwarder, stop, ended }
}

impl Running {
    /// Connects and sends these bytes.
    pub async fn send(&self, bytes: impl AsRef<[u8]>) -> TcpStream {
        let mut stream = TcpStream::connect(("127.0.0.1", self.url.port)).await.unwrap();
        stream.write_all(bytes.as_ref()).await.unwrap();
        stream
    }

    /// Sends a request such as `GET /` without a body.
    pub async fn ask(&self, request: &str, headers: &[&str]) -> Answer {
        Answer::read(self.send(head(request, headers)).await).await
    }

    /// Writes the whole request before it reads, as many clients do.
    pub async fn post(&self, path: &str, bytes: usize) -> Answer {
        Answer::read(self.send(with_body(path, bytes)).await).await
    }
}

pub fn head(request: &str, headers: &[&str]) -> String {
    let has_host = headers.iter().any(|header| header.starts_with("host:"));
    let host = if has_host { "" } else { "host: localhost:1\r\n" };
    let headers: String = headers.iter().flat_map(|header| [header, "\r\n"]).collect();
    format!("{request} HTTP/1.1\r\n{host}connection: close\r\n{headers}\r\n")
}

pub fn with_body(path: &str, bytes: usize) -> String {
    head(&format!("POST {path}"), &[&format!("content-length: {bytes}")]) + &"x".repeat(bytes)
}

/// Reads until the input holds `text`.
pub async fn read_until(stream: &mut TcpStream, text: &str) {
    let mut seen = Vec::new();
    while !seen.ends_with(text.as_bytes()) {
        seen.push(tokio::time::timeout(PATIENCE, stream.read_u8()).await.unwrap().unwrap());
    }
}

#[derive(Debug)]
pub struct Answer {
    /// 0 if the server has closed without an answer.
    pub status: u16,
    pub head: String,
    pub body: String,
}

impl Answer {
    /// Reads until the server closes.
    pub async fn read(mut stream: TcpStream) -> Answer {
        let mut text = String::new();
        tokio::time::timeout(PATIENCE, stream.read_to_string(&mut text)).await.unwrap().unwrap();
        let (head, body) = text.split_once("\r\n\r\n").unwrap_or_default();
        let status = head.split(' ').nth(1).map_or(0, |status| status.parse().unwrap());
        Answer { status, head: head.to_owned(), body: body.to_owned() }
    }

    pub fn brief(&self) -> (u16, &str) {
        (self.status, &self.body)
    }
}
