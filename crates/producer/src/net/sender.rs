//! The task that sends to one broker. It sends requests in the order in which the core issued them, with several in
//! flight.

use super::shared::Shared;
use crate::calls::{self, Sent};
use crate::core::{Dispatch, ProduceOutcome};
use headwater_client::Connection;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::time::Instant;

type InFlightRequest = (Dispatch, Sent<Connection>, Instant);

/// Sends one broker's Produce requests and handles their responses, until the producer shuts down.
pub(super) async fn serve(shared: Arc<Shared>, mut dispatches: mpsc::UnboundedReceiver<Dispatch>) {
    let (sent, mut waiting) = mpsc::unbounded_channel::<InFlightRequest>();
    let sending = async {
        // Move the channel's sender into this block, so that the channel closes and the `answers` loop ends once
        // sending is done.
        let sent = sent;
        while let Some(mut dispatch) = dispatches.recv().await {
            match calls::send(&shared.client, &mut dispatch).await {
                // The channel send cannot fail, because the `answers` loop drains the channel before it ends.
                Ok(handed_over) => {
                    let now = Instant::now();
                    let sealed = dispatch.sealed();
                    shared.metrics.record_request(now, &sealed);
                    if sealed.records_again > 0
                        && !shared.read_core(|core| core.config().idempotence)
                    {
                        shared.failures.log_retry(shared.now_ms(), sealed.records_again);
                    }
                    drop(sent.send((dispatch, handed_over, now)));
                }
                Err(error) => handle_response(&shared, dispatch, ProduceOutcome::NotSent(error)),
            }
        }
    };
    let answers = async {
        // Await the requests in send order, which is also their completion order: responses arrive in order, and a
        // broken connection fails its remaining requests before a new connection opens.
        while let Some((dispatch, sent, since)) = waiting.recv().await {
            let outcome = sent.answer().await;
            if matches!(outcome, ProduceOutcome::Response(..)) {
                shared.metrics.record_response(since);
            }
            handle_response(&shared, dispatch, outcome);
        }
    };
    tokio::join!(sending, answers);
}

fn handle_response(shared: &Arc<Shared>, dispatch: Dispatch, outcome: ProduceOutcome) {
    if let ProduceOutcome::Failed(error) | ProduceOutcome::NotSent(error) = &outcome {
        tracing::debug!(broker = %dispatch.broker(), %error, "a Produce request failed");
    }
    shared.handle_response(dispatch, outcome);
}
