//! The table of the calls that pages make. It gives both the routes and the TypeScript types.
//!
//! Each call is `POST /api/NAME` with a JSON body, so the HTTP server keeps pages of other sites away from all of them.
//! No handler runs without a [`Session`] and the permission that `routes` names. No change runs in a console that is
//! read-only.

use crate::failure::{Failure, Outcome, json};
use crate::request::{Caller, Request};
use crate::server::Shared;
use crate::session::Session;
use crate::typescript::Types;
use axum::Router;
use axum::body::{Body, Bytes};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, post};
use futures_util::future::{BoxFuture, FutureExt};
use futures_util::stream::{BoxStream, StreamExt};
use headwater_http::shortened;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use ts_rs::TS;

/// The items of a streamed answer. The server drops the stream when the page leaves. An error is the last item.
pub(crate) type Items<T> = BoxStream<'static, Outcome<T>>;

/// The input of a call that needs none.
#[derive(Deserialize, TS)]
#[ts(type = "Record<string, never>")]
pub(crate) struct Nothing {}

/// The input of a call about one topic, group, subject or the like.
#[derive(Deserialize, TS)]
pub(crate) struct Named {
    pub name: String,
}

/// A 64-bit number. It travels as text, because JavaScript would round it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, TS)]
#[serde(into = "String", try_from = "String")]
#[ts(type = "string")]
pub(crate) struct Long(pub i64);

impl From<Long> for String {
    fn from(long: Long) -> String {
        long.0.to_string()
    }
}

impl TryFrom<String> for Long {
    type Error = String;

    fn try_from(text: String) -> Result<Long, String> {
        text.trim().parse().map(Long).map_err(|_| format!("{text:?} is not an integer"))
    }
}

pub(crate) struct Calls {
    pub router: Router<Arc<Shared>>,
    /// Present only while the types are generated.
    pub types: Option<Types>,
}

/// A line of a streamed answer. `End` tells a whole answer from one that was cut off.
#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum Line<T> {
    Item(T),
    Failure(Failure),
    End(bool),
}

type Handler =
    Arc<dyn Fn(Arc<Request>, Bytes) -> BoxFuture<'static, Outcome<Response>> + Send + Sync>;

/// The first argument of a handler. Few need more than the session.
pub(crate) trait Context: 'static {
    fn of(request: &Arc<Request>) -> Self;
}

impl Context for Arc<Session> {
    fn of(request: &Arc<Request>) -> Self {
        Arc::clone(request.session())
    }
}

impl Context for Arc<Request> {
    fn of(request: &Arc<Request>) -> Self {
        Arc::clone(request)
    }
}

impl Calls {
    /// Adds a call that changes nothing.
    pub fn read<C: Context, I, O, F>(&mut self, name: &'static str, handler: fn(C, I) -> F)
    where
        I: DeserializeOwned + TS + 'static,
        O: Serialize + TS + 'static,
        F: Future<Output = Outcome<O>> + Send + 'static,
    {
        self.declare::<I, O>("Reads", name);
        self.add(name, false, adapt(handler, |_, output| json(&output)));
    }

    /// Adds a call that changes something.
    pub fn change<C: Context, I, O, F>(&mut self, name: &'static str, handler: fn(C, I) -> F)
    where
        I: DeserializeOwned + TS + 'static,
        O: Serialize + TS + 'static,
        F: Future<Output = Outcome<O>> + Send + 'static,
    {
        self.declare::<I, O>("Changes", name);
        self.add(name, true, adapt(handler, |_, output| json(&output)));
    }

    /// Adds a call whose answer comes in pieces. It makes each change through [`Request::change_of`].
    pub fn stream<C: Context, I, O, F>(&mut self, name: &'static str, handler: fn(C, I) -> F)
    where
        I: DeserializeOwned + TS + 'static,
        O: Serialize + TS + Send + 'static,
        F: Future<Output = Outcome<Items<O>>> + Send + 'static,
    {
        self.declare::<I, O>("Streams", name);
        self.add(name, false, adapt(handler, |request, items| lines(request.watch(items))));
    }

    /// Adds a route of another shape, such as a download. Its handler does its work through a [`Request`].
    pub fn route(&mut self, name: &str, handler: MethodRouter<Arc<Shared>>) {
        if let Some((route, _)) = crate::routes::find(name) {
            self.router = std::mem::take(&mut self.router).route(route.path, handler);
        }
    }

    /// Gives the pages the types of a call.
    pub fn declare<I: TS + 'static, O: TS + 'static>(&mut self, kind: &'static str, name: &str) {
        if let Some(types) = &mut self.types {
            types.call::<I, O>(kind, name);
        }
    }

    fn add(&mut self, name: &'static str, is_change: bool, handler: Handler) {
        let answer = move |caller: Caller, body: Bytes| async move {
            let request = Request::new(caller, name, &body)?;
            let work = async { handler(Arc::clone(&request), body).await };
            if is_change { request.change(work).await } else { request.read(work).await }
        };
        self.route(name, post(answer));
    }
}

pub(crate) fn parse<I: DeserializeOwned>(body: &[u8]) -> Outcome<I> {
    serde_json::from_slice(body)
        .map_err(|error| Failure::bad(format!("The input is wrong: {}", shortened(error))))
}

fn adapt<C: Context, I, O, F>(
    handler: fn(C, I) -> F,
    answer: fn(Arc<Request>, O) -> Response,
) -> Handler
where
    I: DeserializeOwned + 'static,
    O: 'static,
    F: Future<Output = Outcome<O>> + Send + 'static,
{
    Arc::new(move |request, body| match parse(&body) {
        Ok(input) => handler(C::of(&request), input)
            .map(move |outcome| outcome.map(|output| answer(request, output)))
            .boxed(),
        Err(failure) => std::future::ready(Err(failure)).boxed(),
    })
}

fn lines<O: Serialize + Send + 'static>(items: Items<O>) -> Response {
    let lines = items.map(|item| item.map_or_else(Line::Failure, Line::Item));
    let lines = lines.chain(futures_util::stream::iter([Line::End(true)])).map(|line| {
        serde_json::to_vec(&line).map(|mut bytes| {
            bytes.push(b'\n');
            bytes
        })
    });
    let headers = [
        (header::CONTENT_TYPE, "application/x-ndjson"),
        (header::CACHE_CONTROL, "no-store"),
        // Without this, nginx would hold the lines back.
        (header::HeaderName::from_static("x-accel-buffering"), "no"),
    ];
    (headers, Body::from_stream(lines)).into_response()
}
