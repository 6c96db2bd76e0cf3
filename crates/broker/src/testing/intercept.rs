//! Lets a test see each client request before the broker handles it, and inject a fault at exactly that point.

use super::TestBroker;
use super::refusal::{Api, Topic, api_of, refuse, refuse_topic};
use crate::dial::CLIENT_ID_PREFIXES;
use bytes::Bytes;
use headwater_node::{Node, Reply};
use headwater_protocol::header::RequestHeader;
use headwater_protocol::messages::produce::ProduceRequest;
use headwater_protocol::wire::Reader;
use headwater_protocol::{ApiKey, Request};
use headwater_types::ErrorCode;
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::sync::oneshot;

/// The memory that a decoded request may take. A larger one gets no fault.
const DECODED_BYTES_MAX: usize = 16 << 20;

/// Chooses the fault of each client request. It runs on the broker's worker thread, so it must not block.
pub trait Interceptor: Debug + Send + Sync {
    /// Whether `intercept` needs the requests of this API. The others are not decoded for it.
    fn wants(&self, api: ApiKey) -> bool;

    /// Returns `None` to let the request pass.
    fn intercept(&self, node: &Node, request: &ClientRequest) -> Option<Interception>;
}

/// Starts work on another thread. The connection waits until that thread drops the sender.
pub type Action = Box<dyn FnOnce() -> oneshot::Receiver<()>>;

/// The fault of one request.
pub enum Interception {
    /// The broker handles the request after the action.
    Hold(Action),
    /// The broker sends this response without handling the request.
    Respond(Reply),
    /// The broker handles the request. When the response is ready, it runs the action and closes the connection.
    LoseResponse(Option<Action>),
}

/// A fault for the next requests of an API. Brokers that share it also share its count.
#[derive(Debug)]
pub struct RequestFault {
    /// The API of the requests.
    pub api: Api,
    /// The error of the response, or `None` if the response is lost.
    pub code: Option<ErrorCode>,
    /// Only requests for this topic are refused.
    pub topic: Option<String>,
    /// Whether the requests with this client id pass.
    pub spares: fn(&str) -> bool,
    /// The number of requests that will still get the fault.
    pub remaining: AtomicUsize,
}

impl RequestFault {
    /// Adds the fault to a broker's queue.
    pub fn queue(self: &Arc<Self>, broker: &TestBroker) {
        broker.faults.push(Arc::clone(self));
    }

    /// The number of requests that will still get the fault.
    pub fn remaining(&self) -> usize {
        self.remaining.load(Relaxed)
    }

    pub(crate) fn apply(&self, node: &Node, request: &ClientRequest) -> Option<Interception> {
        let (interception, counts) = match (self.code, &self.topic) {
            (None, _) => {
                request.expects_response().then_some((Interception::LoseResponse(None), true))?
            }
            (Some(code), None) => request.refusal(code)?,
            (Some(code), Some(name)) => {
                let topic = Topic { name, id: node.view().image.topic_named(name).map(|it| it.id) };
                let response = refuse_topic(self.api, request.frame.clone(), code, &topic)?;
                (Interception::Respond(response.reply), response.has_code)
            }
        };
        self.remaining.fetch_update(Relaxed, Relaxed, |it| it.checked_sub(counts.into())).ok()?;
        Some(interception)
    }
}

/// Whether a broker has this client id.
pub fn is_broker(client_id: &str) -> bool {
    CLIENT_ID_PREFIXES.iter().any(|it| client_id.starts_with(it))
}

/// A request that the broker has not handled yet.
#[derive(Debug)]
pub struct ClientRequest {
    /// The request's header.
    pub header: RequestHeader,
    frame: Bytes,
}

impl ClientRequest {
    pub(crate) fn parse(frame: &Bytes) -> Option<Self> {
        let header = RequestHeader::decode(&mut Reader::new(frame.clone())).ok()?;
        Some(Self { header, frame: frame.clone() })
    }

    /// The client id, or an empty text.
    pub fn client_id(&self) -> &str {
        self.header.client_id.as_deref().unwrap_or_default()
    }

    /// The body, if this is a valid request of that API.
    pub fn decode<R: Request>(&self) -> Option<R> {
        if self.header.api_key != R::KEY.code() {
            return None;
        }
        let mut reader = Reader::with_memory_limit(self.frame.clone(), DECODED_BYTES_MAX);
        RequestHeader::decode(&mut reader).ok()?;
        R::decode(&mut reader, self.header.api_version).ok()
    }

    /// Returns false only for Produce with acks=0.
    pub fn expects_response(&self) -> bool {
        self.decode::<ProduceRequest>().is_none_or(|it| it.acks != 0)
    }

    /// An error response, and whether it carries `code`. An incremental fetch first gets a session error.
    pub fn refusal(&self, code: ErrorCode) -> Option<(Interception, bool)> {
        let api = api_of(ApiKey::from_code(self.header.api_key)?)?;
        let response = refuse(api, self.frame.clone(), code)?;
        Some((Interception::Respond(response.reply), response.has_code))
    }
}
