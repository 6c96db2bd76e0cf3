//! Lets a test see each client request before the broker handles it, and inject a fault at exactly that point.

use super::refusal::{Api, api_of, refuse};
use crate::dial::CLIENT_ID_PREFIXES;
use bytes::Bytes;
use headwater_node::{Node, Reply};
use headwater_protocol::header::RequestHeader;
use headwater_protocol::messages::produce::ProduceRequest;
use headwater_protocol::wire::Reader;
use headwater_protocol::{ApiKey, Request};
use headwater_types::ErrorCode;
use std::fmt::Debug;
use tokio::sync::oneshot;

/// The memory that a decoded request may take. A larger one gets no fault.
const DECODED_BYTES_MAX: usize = 16 << 20;

/// Chooses the fault of each client request. It runs on the broker's worker thread, so it must not block.
pub trait Interceptor: Debug + Send + Sync {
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

/// A request that does not come from another broker.
#[derive(Debug)]
pub struct ClientRequest {
    /// The request's header.
    pub header: RequestHeader,
    frame: Bytes,
}

impl ClientRequest {
    pub(crate) fn parse(frame: &Bytes) -> Option<Self> {
        let header = RequestHeader::decode(&mut Reader::new(frame.clone())).ok()?;
        let client_id = header.client_id.as_deref().unwrap_or_default();
        let is_from_broker = CLIENT_ID_PREFIXES.iter().any(|it| client_id.starts_with(it));
        (!is_from_broker).then(|| Self { header, frame: frame.clone() })
    }

    /// The API, if its requests can be refused.
    pub fn api(&self) -> Option<Api> {
        api_of(ApiKey::from_code(self.header.api_key)?)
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
        let response = refuse(self.api()?, self.frame.clone(), code)?;
        Some((Interception::Respond(response.reply), response.has_code))
    }
}
