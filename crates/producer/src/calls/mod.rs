//! The way from an [`Action`](crate::core::Action) to its outcome, for whatever opens connections:
//! tokio's shell and the simulation both send what the core asks for through here.

mod coordinator;

pub use coordinator::Coordinator;

use crate::core::{Answer, Dispatch, Identity, ProduceError};
use headwater_client::calls::{Brokers, Link, call, connection};
use headwater_client::core::{CallError, Destination, Refusal, Route, Subject};
use headwater_protocol::Request;
use headwater_protocol::messages::api_versions::ApiVersionsRequest;
use headwater_protocol::messages::init_producer_id::InitProducerIdRequest;
use headwater_protocol::messages::produce::ProduceRequest;
use headwater_types::{ProducerEpoch, ProducerId};
use std::time::Duration;

/// A request that was handed over, and how its end is learnt.
pub struct Sent<L: Link> {
    connection: L,
    end: End<L>,
}

enum End<L: Link> {
    /// The broker answers.
    Answered(L::Pending<ProduceRequest>),
    /// It does not (acks=0); but it answers what was sent behind it, if that went, and has read it by
    /// then.
    Unanswered(Option<L::Pending<ApiVersionsRequest>>),
}

/// Hands a dispatch over to its broker. Those of one broker must go one after the other.
///
/// # Errors
/// When there is no connection, or it does not take the request; nothing was sent then.
pub async fn send<B: Brokers>(
    brokers: &B,
    dispatch: &mut Dispatch,
) -> Result<Sent<B::Link>, CallError> {
    let connection = connection(brokers, Route::Broker(dispatch.broker())).await?;
    dispatch.seal();
    let version = connection.version::<ProduceRequest>()?.min(dispatch.version_max());
    let request = dispatch.request(version);
    let timeout = brokers.config().request_timeout;
    let end = if dispatch.is_answered() {
        End::Answered(connection.send(&request, version, timeout).await?)
    } else {
        connection.send_unanswered(&request, version).await?;
        let version = connection.version::<ApiVersionsRequest>()?;
        let echo = ApiVersionsRequest::default();
        End::Unanswered(connection.send(&echo, version, timeout).await.ok())
    };
    Ok(Sent { connection, end })
}

impl<L: Link> Sent<L> {
    /// Waits for what comes of it.
    pub async fn answer(self) -> Answer {
        let answer = match self.end {
            End::Answered(pending) => pending.await.map(|response| {
                if let Ok(throttle @ 1..) = u64::try_from(response.throttle_time_ms) {
                    self.connection.throttled(Duration::from_millis(throttle));
                }
                Answer::Response(self.connection.broker().clone(), response)
            }),
            // What was handed over is gone, whatever comes: another try might write it twice.
            End::Unanswered(Some(pending)) => {
                Ok(Answer::Unanswered { hung_up: pending.await.is_err() })
            }
            End::Unanswered(None) => Ok(Answer::Unanswered { hung_up: true }),
        };
        answer.unwrap_or_else(Answer::Failed)
    }
}

/// Asks any broker for the id that makes a producer idempotent.
///
/// # Errors
/// Why there is none.
pub async fn identify<B: Brokers>(brokers: &B) -> Result<Identity, ProduceError> {
    let request = InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: i32::MAX,
        ..Default::default()
    };
    let answer = call(brokers, &Destination::AnyBroker, &request).await;
    let answer = answer.map_err(|cause| ProduceError::NoProducerId { cause })?;
    let subject = || Subject::Request;
    match Refusal::from_code(InitProducerIdRequest::KEY, subject, answer.error_code, None) {
        Some(refusal) => Err(ProduceError::ProducerIdRefused(refusal)),
        None => Ok(Identity {
            id: ProducerId(answer.producer_id),
            epoch: ProducerEpoch(answer.producer_epoch),
        }),
    }
}
