//! One connection's protocol: it turns requests into frames, and received bytes into responses.
//!
//! The shell opens the socket, writes the result of [`Connection::take_output`], reads into [`Connection::space`],
//! calls [`Connection::received`], and handles the events. A connection first negotiates API versions, and accepts
//! requests after [`Event::Ready`]. Responses arrive in request order, so one wrong or late response makes the
//! connection unusable. Every in-flight request then fails, and [`Event::Closed`] has the cause.
//!
//! `T` is the token by which the shell finds a request's caller: a channel, or a number in simulation.

use super::codec::{body_of, correlation_id, encode_request};
use super::error::{ConnectionError, SendError};
use super::inbox::Inbox;
use super::limits;
use super::negotiation::{ExpectedBroker, Negotiation, Step};
use super::versions::{BrokerVersions, Unsupported, VersionRange};
use bytes::{Bytes, BytesMut};
use headwater_protocol::messages::api_versions::ApiVersionsRequest;
use headwater_protocol::wire::Str;
use headwater_protocol::{ApiKey, Request};
use std::collections::VecDeque;
use std::sync::Arc;

/// The client's identity and the limits of a connection.
#[derive(Clone, Debug)]
pub struct ConnectionConfig {
    /// Kafka's `client.id`, which quotas and the broker's logs use.
    pub client_id: Option<Str>,
    /// The name of the client software, for the broker's metrics (KIP-511): letters, digits,
    /// dots and hyphens.
    ///
    /// A Headwater broker advertises its non-Kafka APIs only to clients whose software name begins with `headwater`.
    pub software_name: Str,
    /// The version of the client software. It may contain the same characters as `software_name`.
    pub software_version: Str,
    /// The maximum size of a response, in bytes.
    pub response_bytes_max: usize,
    /// The maximum number of in-flight requests.
    pub in_flight_max: usize,
    /// The timeout for the ApiVersions exchange.
    pub negotiation_timeout_ms: u64,
    /// How long the connection may be idle before it is closed. `u64::MAX` keeps it open. It should be less than the
    /// broker's own limit (10 minutes in Kafka), because a request is lost if the broker is just closing the
    /// connection.
    pub idle_ms_max: u64,
}

impl Default for ConnectionConfig {
    fn default() -> Self {
        Self {
            client_id: Some(Str::from_static("headwater")),
            software_name: Str::from_static("headwater"),
            software_version: Str::from_static(env!("CARGO_PKG_VERSION")),
            response_bytes_max: limits::RESPONSE_BYTES_MAX,
            in_flight_max: limits::IN_FLIGHT_MAX,
            negotiation_timeout_ms: 10_000,
            idle_ms_max: limits::IDLE_MS_MAX,
        }
    }
}

/// How one request is sent.
#[derive(Clone, Copy, Debug)]
pub struct SendOptions {
    /// The API version: the result of [`Connection::version`], or a lower one that both sides support.
    pub version: i16,
    /// The timeout for the response, in milliseconds from now.
    pub timeout_ms: u64,
}

/// A response without its header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RawResponse {
    /// The API.
    pub api: ApiKey,
    /// The API version of the request and of this response.
    pub version: i16,
    /// The body, a slice of the frame it came in.
    pub body: Bytes,
}

/// An event that the connection reports to its shell.
#[derive(Debug, PartialEq, Eq)]
pub enum Event<T> {
    /// The versions are negotiated, and the connection now accepts requests.
    Ready(Arc<BrokerVersions>),
    /// A request was answered.
    Answered {
        /// The caller's token.
        token: T,
        /// The response.
        answer: RawResponse,
    },
    /// An accepted request will never get a response. The broker may have acted on it.
    Failed {
        /// The caller's token.
        token: T,
        /// The request's API key.
        api: ApiKey,
        /// The cause.
        error: ConnectionError,
    },
    /// The connection has closed. No further event follows.
    Closed(ConnectionError),
}

/// The connection's lifecycle state. There is no state for a SASL login, because re-authentication happens while
/// requests are in flight. Instead, the shell holds new requests back during a login.
#[derive(Debug)]
enum Phase {
    Negotiating { negotiation: Negotiation, started_ms: u64 },
    Ready(Arc<BrokerVersions>),
    Closed(ConnectionError),
}

#[derive(Debug)]
struct InFlight<T> {
    correlation_id: i32,
    api: ApiKey,
    version: i16,
    sent_ms: u64,
    deadline_ms: u64,
    /// The token that identifies the caller. `None` for the ApiVersions requests that the connection sends itself.
    token: Option<T>,
}

/// One connection to one broker.
#[derive(Debug)]
pub struct Connection<T> {
    config: ConnectionConfig,
    phase: Phase,
    inbox: Inbox,
    /// The requests that await a response, oldest first. `send` accepts at most `config.in_flight_max`.
    in_flight: VecDeque<InFlight<T>>,
    next_correlation_id: i32,
    outbox: Vec<Bytes>,
    outbox_bytes: usize,
    events: VecDeque<Event<T>>,
    throttled_until_ms: u64,
    /// The time of the last request or response.
    last_used_ms: u64,
}

impl<T> Connection<T> {
    /// A connection over a newly opened socket. Its ApiVersions request is already in the output.
    pub fn new(config: ConnectionConfig, now_ms: u64) -> Self {
        Self::expecting(None, config, now_ms)
    }

    /// Like [`Connection::new`], but the connection fails if a broker other than `expected` responds.
    pub(crate) fn expecting(
        expected: Option<ExpectedBroker>,
        config: ConnectionConfig,
        now_ms: u64,
    ) -> Self {
        let mut connection = Self {
            inbox: Inbox::new(config.response_bytes_max),
            phase: Phase::Negotiating {
                negotiation: Negotiation::new(expected),
                started_ms: now_ms,
            },
            in_flight: VecDeque::new(),
            next_correlation_id: 0,
            outbox: Vec::new(),
            outbox_bytes: 0,
            events: VecDeque::new(),
            throttled_until_ms: 0,
            last_used_ms: now_ms,
            config,
        };
        connection.send_api_versions(now_ms);
        connection
    }

    /// The highest version of a request that both sides know.
    ///
    /// # Errors
    /// [`SendError::NotReady`] before [`Event::Ready`], [`SendError::Unsupported`] when there is
    /// no common version.
    pub fn version<R: Request>(&self) -> Result<i16, SendError> {
        match &self.phase {
            Phase::Negotiating { .. } => Err(SendError::NotReady),
            Phase::Ready(versions) => versions.best::<R>().map_err(SendError::Unsupported),
            Phase::Closed(error) => Err(SendError::Closed(error.clone())),
        }
    }

    /// Queues a request. Its response or failure arrives as an event with `token`.
    ///
    /// # Errors
    /// If the connection cannot accept the request. Nothing was sent.
    pub fn send<R: Request>(
        &mut self,
        now_ms: u64,
        request: &R,
        options: SendOptions,
        token: T,
    ) -> Result<(), SendError> {
        self.check_version::<R>(options.version)?;
        if self.in_flight.len() >= self.config.in_flight_max {
            return Err(SendError::Full { in_flight: self.in_flight.len() });
        }
        self.push_request(now_ms, request, options, Some(token))
    }

    /// Queues a SASL request, even at the in-flight limit. The broker answers the earlier requests first, so this
    /// request's timeout starts only after all their deadlines.
    #[cfg(feature = "net")]
    pub(crate) fn send_login<R: Request>(
        &mut self,
        now_ms: u64,
        request: &R,
        token: T,
    ) -> Result<(), SendError> {
        let version = self.version::<R>()?;
        let turn_ms =
            self.in_flight.iter().map(|waiting| waiting.deadline_ms).fold(now_ms, u64::max);
        let timeout_ms = (turn_ms - now_ms).saturating_add(self.config.negotiation_timeout_ms);
        self.push_request(now_ms, request, SendOptions { version, timeout_ms }, Some(token))
    }

    /// The reason why the connection closed, if it has.
    #[cfg(feature = "net")]
    pub(crate) fn close_reason(&self) -> Option<&ConnectionError> {
        match &self.phase {
            Phase::Closed(error) => Some(error),
            Phase::Negotiating { .. } | Phase::Ready(_) => None,
        }
    }

    /// Queues a request that gets no response: Produce with acks=0.
    ///
    /// # Errors
    /// If the connection cannot accept the request. Nothing was sent.
    pub fn send_unanswered<R: Request>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<(), SendError> {
        self.check_version::<R>(version)?;
        let correlation_id = self.next_correlation_id;
        self.push_frame(request, version, correlation_id)
    }

    /// The buffer that the shell reads into before it calls [`Connection::received`].
    pub fn space(&mut self) -> &mut BytesMut {
        self.inbox.space()
    }

    /// Processes the bytes that were read into [`Connection::space`].
    pub fn received(&mut self, now_ms: u64) {
        while !self.is_closed() {
            match self.inbox.next_frame() {
                Ok(Some(frame)) => {
                    if let Err(error) = self.handle_frame(now_ms, frame) {
                        self.close(error);
                    }
                }
                Ok(None) => break,
                Err(error) => self.close(error.into()),
            }
        }
    }

    /// Like [`Connection::received`], but copies the bytes from another buffer.
    pub fn received_bytes(&mut self, now_ms: u64, bytes: &[u8]) {
        if !self.is_closed() {
            self.inbox.push(bytes);
            self.received(now_ms);
        }
    }

    /// Takes the buffers to write to the socket, in order. Empty if there is nothing to write.
    pub fn take_output(&mut self) -> Vec<Bytes> {
        self.outbox_bytes = 0;
        std::mem::take(&mut self.outbox)
    }

    /// Bytes that wait for [`Connection::take_output`].
    pub fn output_bytes(&self) -> usize {
        self.outbox_bytes
    }

    /// Returns the next pending event.
    pub fn poll_event(&mut self) -> Option<Event<T>> {
        self.events.pop_front()
    }

    /// The deadline for the next call of [`Connection::tick`]. `None` once the connection has closed.
    pub fn deadline_ms(&self) -> Option<u64> {
        let answer = self.in_flight.iter().map(|waiting| waiting.deadline_ms).min();
        answer.or_else(|| {
            let idle_ms = self.last_used_ms.saturating_add(self.config.idle_ms_max);
            (!self.is_closed() && idle_ms < u64::MAX).then_some(idle_ms)
        })
    }

    /// Closes the connection if a response is overdue, or if it has been idle for too long.
    pub fn tick(&mut self, now_ms: u64) {
        let idle_ms = now_ms.saturating_sub(self.last_used_ms);
        if self.in_flight.is_empty() && idle_ms >= self.config.idle_ms_max {
            self.close(ConnectionError::Closed);
        }
        let overdue = self.in_flight.iter().find(|waiting| waiting.deadline_ms <= now_ms);
        if let Some(waiting) = overdue {
            let waited_ms = now_ms.saturating_sub(waiting.sent_ms);
            let error = ConnectionError::TimedOut { api: waiting.api, waited_ms };
            self.close(error);
        }
    }

    /// Applies a response's `throttle_time_ms` (KIP-219).
    pub fn throttled(&mut self, now_ms: u64, throttle_ms: u64) {
        let throttle_ms = throttle_ms.min(limits::THROTTLE_MS_MAX);
        self.throttled_until_ms = self.throttled_until_ms.max(now_ms.saturating_add(throttle_ms));
    }

    /// The time until which the broker has throttled this connection.
    pub fn throttled_until_ms(&self) -> u64 {
        self.throttled_until_ms
    }

    /// Closes the connection, and fails all in-flight requests with `error`. A second call does nothing.
    pub fn close(&mut self, error: ConnectionError) {
        if self.is_closed() {
            return;
        }
        self.phase = Phase::Closed(error.clone());
        self.outbox = Vec::new();
        self.outbox_bytes = 0;
        self.inbox = Inbox::new(0);
        for waiting in std::mem::take(&mut self.in_flight) {
            if let Some(token) = waiting.token {
                let api = waiting.api;
                self.events.push_back(Event::Failed { token, api, error: error.clone() });
            }
        }
        self.events.push_back(Event::Closed(error));
    }

    /// Whether the connection has closed.
    pub fn is_closed(&self) -> bool {
        matches!(self.phase, Phase::Closed(_))
    }

    /// The broker's supported API versions, once they are negotiated.
    pub fn versions(&self) -> Option<&Arc<BrokerVersions>> {
        match &self.phase {
            Phase::Ready(versions) => Some(versions),
            Phase::Negotiating { .. } | Phase::Closed(_) => None,
        }
    }

    /// The number of in-flight requests.
    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// The API of each in-flight request.
    #[cfg(feature = "net")]
    pub(crate) fn apis_in_flight(&self) -> impl Iterator<Item = ApiKey> {
        self.in_flight.iter().map(|waiting| waiting.api)
    }

    fn check_version<R: Request>(&self, version: i16) -> Result<(), SendError> {
        let best = self.version::<R>()?;
        let ours = VersionRange {
            min: *<R as Request>::VERSIONS.start(),
            max: *<R as Request>::VERSIONS.end(),
        };
        let theirs = self.versions().and_then(|versions| versions.range(R::KEY));
        let lowest = ours.min.max(theirs.map_or(i16::MIN, |range| range.min));
        if version < lowest || version > best {
            return Err(SendError::Unsupported(Unsupported {
                api: R::KEY,
                ours: VersionRange { min: version, max: version },
                theirs,
            }));
        }
        Ok(())
    }

    fn send_api_versions(&mut self, now_ms: u64) {
        let Phase::Negotiating { negotiation, started_ms } = &self.phase else { return };
        let version = negotiation.version();
        let deadline_ms = started_ms.saturating_add(self.config.negotiation_timeout_ms);
        let timeout_ms = deadline_ms.saturating_sub(now_ms);
        let request =
            negotiation.request(&self.config.software_name, &self.config.software_version);
        let options = SendOptions { version, timeout_ms };
        if let Err(error) = self.push_request::<ApiVersionsRequest>(now_ms, &request, options, None)
        {
            self.close(ConnectionError::MalformedApiVersions {
                version,
                reason: error.to_string(),
            });
        }
    }

    fn push_request<R: Request>(
        &mut self,
        now_ms: u64,
        request: &R,
        options: SendOptions,
        token: Option<T>,
    ) -> Result<(), SendError> {
        let correlation_id = self.next_correlation_id;
        self.push_frame(request, options.version, correlation_id)?;
        self.last_used_ms = now_ms;
        self.in_flight.push_back(InFlight {
            correlation_id,
            api: R::KEY,
            version: options.version,
            sent_ms: now_ms,
            deadline_ms: now_ms.saturating_add(options.timeout_ms),
            token,
        });
        Ok(())
    }

    fn push_frame<R: Request>(
        &mut self,
        request: &R,
        version: i16,
        correlation_id: i32,
    ) -> Result<(), SendError> {
        let client_id = self.config.client_id.clone();
        let frame = encode_request(request, version, correlation_id, client_id)?;
        self.next_correlation_id = if correlation_id == i32::MAX { 0 } else { correlation_id + 1 };
        self.outbox_bytes += frame.iter().map(Bytes::len).sum::<usize>();
        self.outbox.extend(frame);
        Ok(())
    }

    fn handle_frame(&mut self, now_ms: u64, frame: Bytes) -> Result<(), ConnectionError> {
        let got = correlation_id(&frame)?;
        let Some(waiting) = self.in_flight.front() else {
            return Err(ConnectionError::Unasked { got });
        };
        if waiting.correlation_id != got {
            let expected = waiting.correlation_id;
            return Err(ConnectionError::WrongCorrelation { expected, got });
        }
        let (api, version) = (waiting.api, waiting.version);
        let body = body_of(frame, api, version)?;
        let token = self.in_flight.pop_front().and_then(|waiting| waiting.token);
        self.last_used_ms = now_ms;
        match token {
            Some(token) => {
                let answer = RawResponse { api, version, body };
                self.events.push_back(Event::Answered { token, answer });
                Ok(())
            }
            None => self.handle_api_versions(now_ms, body),
        }
    }

    fn handle_api_versions(&mut self, now_ms: u64, body: Bytes) -> Result<(), ConnectionError> {
        let Phase::Negotiating { negotiation, .. } = &mut self.phase else { return Ok(()) };
        match negotiation.handle_response(body)? {
            Step::Retry(_) => self.send_api_versions(now_ms),
            Step::Agreed(versions) => {
                let versions = Arc::new(versions);
                self.phase = Phase::Ready(Arc::clone(&versions));
                self.events.push_back(Event::Ready(versions));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "connection_tests.rs"]
mod tests;
