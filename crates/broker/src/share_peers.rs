//! Carries the requests of share groups to other brokers.

use crate::dial::{PeerError, SHARES_CLIENT_ID_PREFIX, Target, call};
use crate::peers::{Open, tell};
use crate::shared::Shared;
use headwater_client::{CallError, Connection};
use headwater_node::internal::{ShareAsk, ShareRequest, ShareResponse};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::mpsc;

/// Sends the requests of one connection (lane), and passes each result to the node.
pub(crate) async fn carry(shared: Weak<Shared>, mut asks: mpsc::UnboundedReceiver<Box<ShareAsk>>) {
    let Some(interference) = shared.upgrade().map(|shared| Arc::clone(&shared.interference)) else {
        return;
    };
    let mut open = None;
    while let Some(ask) = asks.recv().await {
        interference.until_resumed().await;
        let Some(target) = shared.upgrade().map(|shared| Target::of(&shared, ask.broker)) else {
            return;
        };
        let timeout = Duration::from_millis(ask.timeout_ms);
        let answer = tokio::time::timeout(timeout, exchange(&mut open, target, &ask)).await;
        let answer = answer.unwrap_or(Err(PeerError::Silent));
        tell(&shared, |shared, out| {
            warn(shared, &ask, &answer);
            let answer = answer.map_err(|error| error.to_string());
            shared.node.share_answered(&ask, answer, shared.clock.now(), out);
        });
    }
}

/// Sends one request. Keeps the connection open only if a response arrives.
async fn exchange(
    open: &mut Option<Open>,
    target: Option<Target>,
    ask: &ShareAsk,
) -> Result<ShareResponse, PeerError> {
    let target = target.ok_or(PeerError::NoAddress)?;
    let connection = match open.take() {
        Some((known, connection)) if known == target.address && !connection.is_closed() => {
            connection
        }
        _ => {
            let client_id = format!("{SHARES_CLIENT_ID_PREFIX}{}", target.me);
            target.dial_as(client_id, ask.answer_bytes_max).await?
        }
    };
    let response = send(&connection, ask).await?;
    *open = Some((target.address, connection));
    Ok(response)
}

async fn send(to: &Connection, ask: &ShareAsk) -> Result<ShareResponse, CallError> {
    let timeout = Duration::from_millis(ask.timeout_ms);
    Ok(match &ask.request {
        ShareRequest::Initialize(it) => ShareResponse::Initialize(call(to, it, timeout).await?),
        ShareRequest::Read(it) => ShareResponse::Read(call(to, it, timeout).await?),
        ShareRequest::Write(it) => ShareResponse::Write(call(to, it, timeout).await?),
        ShareRequest::Delete(it) => ShareResponse::Delete(call(to, it, timeout).await?),
        ShareRequest::Summary(it) => ShareResponse::Summary(call(to, it, timeout).await?),
        ShareRequest::Progress(it) => ShareResponse::Progress(call(to, it, timeout).await?),
        ShareRequest::Produce(it) => ShareResponse::Produce(call(to, it, timeout).await?),
    })
}

fn warn(shared: &Shared, ask: &ShareAsk, answer: &Result<ShareResponse, PeerError>) {
    let broker = ask.broker;
    let is_news = |outcome: &str| {
        let what = format!("requests of share groups to broker {broker} that {outcome}");
        shared.repeats.is_news(&what, shared.clock.monotonic_ms())
    };
    match answer {
        Ok(response) if response.is_denied() && is_news("were denied") => tracing::error!(
            %broker,
            "a broker has denied a request of share groups; grant the brokers' principal CLUSTER_ACTION on the cluster"
        ),
        Ok(_) => {}
        Err(error @ PeerError::Stranger { .. }) => error.tell_of_stranger(broker, shared),
        Err(error) if is_news("failed") => {
            tracing::warn!(%broker, %error, "a request of share groups has not reached a broker");
        }
        Err(_) => {}
    }
}
