//! Performs the network calls for an [`Action`](crate::core::Action), over any kind of connection. Both the tokio shell
//! and the simulation send the core's requests through here.

mod coordinator;

pub use coordinator::Coordinator;

use crate::core::{Dispatch, ProduceError, ProduceOutcome, ProducerIdAndEpoch};
use headwater_client::internal::calls::{Brokers, Link, connection, mark_suspect};
use headwater_client::{Broker, CallError, ConnectionError, Refusal, Route, Subject};
use headwater_protocol::Request;
use headwater_protocol::messages::api_versions::ApiVersionsRequest;
use headwater_protocol::messages::init_producer_id::InitProducerIdRequest;
use headwater_protocol::messages::produce::ProduceRequest;
use headwater_types::{ErrorCode, ProducerEpoch, ProducerId};
use std::time::Duration;

/// A Produce request that has been sent and awaits its outcome.
pub struct Sent<L: Link> {
    connection: L,
    pending: PendingResponse<L>,
    /// Makes the client avoid a broker when it next refreshes metadata.
    mark_suspect: Box<dyn Fn(&Broker) + Send + Sync>,
}

enum PendingResponse<L: Link> {
    /// With acks=1 or acks=all, the pending Produce response.
    Expected(L::Pending<ProduceRequest>),
    /// With acks=0 the broker sends no Produce response. This holds the pending ApiVersions request sent right after
    /// the Produce, if any; its response shows that the broker has read the Produce.
    NoAcks(Option<L::Pending<ApiVersionsRequest>>),
}

/// Sends a `Dispatch` (one Produce request) to its broker. Calls for the same broker must run one after the other.
///
/// A few connection attempts can take minutes. If a batch `has_expired` by then, its records were reported as failed, so
/// the request is not sent.
///
/// # Errors
/// There is no connection, a batch has expired, or the connection does not accept the request. Nothing was sent.
pub async fn send<B: Brokers>(
    brokers: &B,
    dispatch: &mut Dispatch,
    has_expired: impl FnOnce() -> bool,
) -> Result<Sent<B::Link>, CallError> {
    let connection = connection(brokers, Route::Broker(dispatch.broker())).await?;
    if has_expired() {
        let reason = "no connection was open within delivery.timeout.ms".to_owned();
        return Err(CallError::Connect { broker: connection.broker().clone(), reason });
    }
    dispatch.seal();
    let version = connection.version::<ProduceRequest>()?.min(dispatch.version_max());
    let request = dispatch.request(version);
    let timeout = brokers.config().request_timeout;
    let end = if dispatch.is_answered() {
        PendingResponse::Expected(connection.send(&request, version, timeout).await?)
    } else {
        connection.send_unanswered(&request, version).await?;
        let version = connection.version::<ApiVersionsRequest>()?;
        let echo = ApiVersionsRequest::default();
        PendingResponse::NoAcks(connection.send(&echo, version, timeout).await.ok())
    };
    let brokers = brokers.clone();
    Ok(Sent {
        connection,
        pending: end,
        mark_suspect: Box::new(move |broker| mark_suspect(&brokers, broker)),
    })
}

impl<L: Link> Sent<L> {
    /// Waits for the request's outcome.
    pub async fn answer(self) -> ProduceOutcome {
        let answer = match self.pending {
            PendingResponse::Expected(pending) => pending.await.map(|response| {
                if let Ok(throttle @ 1..) = u64::try_from(response.throttle_time_ms) {
                    self.connection.throttled(Duration::from_millis(throttle));
                }
                ProduceOutcome::Response(self.connection.broker().clone(), response)
            }),
            // Never retry an acks=0 request once it is sent, because a retry might write it twice.
            PendingResponse::NoAcks(Some(pending)) => {
                Ok(ProduceOutcome::Unanswered { hung_up: pending.await.is_err() })
            }
            PendingResponse::NoAcks(None) => Ok(ProduceOutcome::Unanswered { hung_up: true }),
        };
        let answer = answer.unwrap_or_else(ProduceOutcome::Failed);
        if has_timed_out(&answer) {
            (self.mark_suspect)(self.connection.broker());
        }
        answer
    }
}

/// Whether the write timed out. A leader that is cut off from its followers times out every write, but still reports
/// itself as the leader.
fn has_timed_out(answer: &ProduceOutcome) -> bool {
    match answer {
        ProduceOutcome::Response(_, response) => (response.responses.iter())
            .flat_map(|topic| &topic.partition_responses)
            .any(|partition| partition.error_code == ErrorCode::RequestTimedOut.code()),
        ProduceOutcome::Failed(CallError::Connection { cause, .. }) => {
            matches!(cause, ConnectionError::TimedOut { .. })
        }
        ProduceOutcome::Failed(_)
        | ProduceOutcome::NotSent(_)
        | ProduceOutcome::Unanswered { .. } => false,
    }
}

/// Requests a producer id for idempotence from any broker. After a failure the next call tries another broker, because
/// a broker that is cut off from the controllers cannot allocate ids.
///
/// # Errors
/// The request failed, or the broker rejected it.
pub async fn request_producer_id<B: Brokers>(
    brokers: &B,
) -> Result<ProducerIdAndEpoch, ProduceError> {
    let connection = connection(brokers, Route::AnyBroker).await;
    let connection = connection.map_err(|cause| ProduceError::NoProducerId { cause })?;
    let identity = send_init_producer_id(&connection, brokers.config().request_timeout).await;
    identity.inspect_err(|_| mark_suspect(brokers, connection.broker()))
}

async fn send_init_producer_id(
    connection: &impl Link,
    timeout: Duration,
) -> Result<ProducerIdAndEpoch, ProduceError> {
    let request = InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: i32::MAX,
        ..Default::default()
    };
    let no_id = |cause| ProduceError::NoProducerId { cause };
    let version = connection.version::<InitProducerIdRequest>().map_err(no_id)?;
    let answer = connection.call(&request, version, timeout).await.map_err(no_id)?;
    let subject = || Subject::Request;
    match Refusal::from_code(InitProducerIdRequest::KEY, subject, answer.error_code, None) {
        Some(refusal) => Err(ProduceError::ProducerIdRefused(refusal)),
        None => Ok(ProducerIdAndEpoch {
            id: ProducerId(answer.producer_id),
            epoch: ProducerEpoch(answer.producer_epoch),
        }),
    }
}
