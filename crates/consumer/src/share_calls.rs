//! Sends the requests of a share consumer's core to the brokers.

use crate::calls::Connections;
use crate::core::share::{Call, Outcome};
use crate::membership::calls::forget_if_moved;
use headwater_client::internal::calls::{self, Brokers, Link, connection, refresh};
use headwater_client::{CallError, Destination, Route};
use headwater_protocol::messages::share_acknowledge::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse,
};
use headwater_protocol::messages::share_fetch::{ShareFetchRequest, ShareFetchResponse};
use headwater_types::BrokerId;
use std::time::Duration;

/// The first version of ShareFetch with a strict limit of records (KIP-1206).
const ACQUIRE_MODE_FROM: i16 = 2;

/// Executes a call. A share session ends with its connection, so ShareFetch and ShareAcknowledge both use
/// `connections.fetching`.
pub async fn execute<B: Brokers>(connections: Connections<B>, call: Call) -> Outcome {
    match call {
        Call::Refresh(topics) => Outcome::Refreshed(refresh(&connections.plain, &topics).await),
        Call::Heartbeat(request) => {
            let coordinator = Destination::Coordinator { group: request.group_id.to_string() };
            let response = calls::call(&connections.group, &coordinator, &request).await;
            let code = response.as_ref().ok().map(|response| response.error_code);
            forget_if_moved(&connections.group, &request.group_id, code);
            Outcome::Heartbeat(response)
        }
        Call::Fetch(broker, request) => {
            Outcome::Fetched(broker, fetch(&connections.fetching, broker, request).await)
        }
        Call::Acknowledge(broker, request) => Outcome::Acknowledged(
            broker,
            acknowledge(&connections.fetching, broker, &request).await,
        ),
    }
}

async fn fetch<B: Brokers>(
    brokers: &B,
    broker: BrokerId,
    mut request: ShareFetchRequest,
) -> Result<(i16, ShareFetchResponse), CallError> {
    let connection = connection(brokers, Route::Broker(broker)).await?;
    let version = connection.version::<ShareFetchRequest>()?;
    if version < ACQUIRE_MODE_FROM {
        request.share_acquire_mode = 0;
    }
    let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
    let timeout = brokers.config().request_timeout + wait;
    Ok((version, connection.call(&request, version, timeout).await?))
}

async fn acknowledge<B: Brokers>(
    brokers: &B,
    broker: BrokerId,
    request: &ShareAcknowledgeRequest,
) -> Result<ShareAcknowledgeResponse, CallError> {
    let connection = connection(brokers, Route::Broker(broker)).await?;
    let version = connection.version::<ShareAcknowledgeRequest>()?;
    connection.call(request, version, brokers.config().request_timeout).await
}
