//! The table of the calls that pages make. It gives both the routes and the TypeScript types.
//!
//! Each call is `POST /api/NAME` with a JSON body, so the HTTP server keeps pages of other sites away from all of them.
//! No handler runs without a [`Session`], and no change runs in a console that is read-only.

use crate::failure::{Failure, Outcome, json};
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
        text.trim().parse().map(Long).map_err(|_| format!("{text:?} is no whole number"))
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
    Arc<dyn Fn(Arc<Session>, Bytes) -> BoxFuture<'static, Outcome<Response>> + Send + Sync>;

impl Calls {
    /// Adds a call that changes nothing.
    pub fn read<I, O, F>(&mut self, name: &'static str, handler: fn(Arc<Session>, I) -> F)
    where
        I: DeserializeOwned + TS + 'static,
        O: Serialize + TS + 'static,
        F: Future<Output = Outcome<O>> + Send + 'static,
    {
        self.declare::<I, O>("Reads", name);
        self.add(name, false, adapt(handler, |output| json(&output)));
    }

    /// Adds a call that changes something. The log gets its name and its user, but never its input.
    pub fn change<I, O, F>(&mut self, name: &'static str, handler: fn(Arc<Session>, I) -> F)
    where
        I: DeserializeOwned + TS + 'static,
        O: Serialize + TS + 'static,
        F: Future<Output = Outcome<O>> + Send + 'static,
    {
        self.declare::<I, O>("Changes", name);
        self.add(name, true, adapt(handler, |output| json(&output)));
    }

    /// Adds a call whose answer comes in pieces. If it may change something, it calls [`Session::may_change`].
    pub fn stream<I, O, F>(&mut self, name: &'static str, handler: fn(Arc<Session>, I) -> F)
    where
        I: DeserializeOwned + TS + 'static,
        O: Serialize + TS + Send + 'static,
        F: Future<Output = Outcome<Items<O>>> + Send + 'static,
    {
        self.declare::<I, O>("Streams", name);
        self.add(name, false, adapt(handler, lines));
    }

    /// Adds a route of another shape, such as a download. Its handler takes a [`Session`] from [`Caller`].
    pub fn route(&mut self, name: &str, route: MethodRouter<Arc<Shared>>) {
        self.router = std::mem::take(&mut self.router).route(&format!("/api/{name}"), route);
    }

    /// Gives the pages the types of a call.
    pub fn declare<I: TS + 'static, O: TS + 'static>(&mut self, kind: &'static str, name: &str) {
        if let Some(types) = &mut self.types {
            types.call::<I, O>(kind, name);
        }
    }

    fn add(&mut self, name: &'static str, is_change: bool, handler: Handler) {
        let answer = move |Caller(session): Caller, body: Bytes| async move {
            if is_change {
                session.may_change(name)?;
            }
            let ended = session.ended();
            let response = handler(Arc::clone(&session), body).await;
            if is_change {
                session.history.invalidate();
            }
            let response = response?;
            // A live view must not outlast the login.
            Ok::<_, Failure>(match response.extensions().get::<IsStreamed>() {
                Some(_) => {
                    response.map(|it| Body::from_stream(it.into_data_stream().take_until(ended)))
                }
                None => response,
            })
        };
        self.route(name, post(answer));
    }
}

pub(crate) use crate::logins::Caller;

#[derive(Clone)]
struct IsStreamed;

pub(crate) fn parse<I: DeserializeOwned>(body: &[u8]) -> Outcome<I> {
    serde_json::from_slice(body)
        .map_err(|error| Failure::bad(format!("The input is wrong: {error}")))
}

fn adapt<I, O, F>(handler: fn(Arc<Session>, I) -> F, answer: fn(O) -> Response) -> Handler
where
    I: DeserializeOwned + 'static,
    O: 'static,
    F: Future<Output = Outcome<O>> + Send + 'static,
{
    Arc::new(move |session, body| match parse(&body) {
        Ok(input) => handler(session, input).map(move |outcome| outcome.map(answer)).boxed(),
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
    (headers, axum::Extension(IsStreamed), Body::from_stream(lines)).into_response()
}
