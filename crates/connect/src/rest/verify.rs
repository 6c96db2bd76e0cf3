//! `POST /connectors/NAME/verify`. The answer is a stream of JSON lines: the progress, and then the report or an error.

use super::answer::{Outcome, Refusal};
use super::{Api, limited};
use crate::task::VerifyOptions;
use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use headwater_connector::{Json, Progress, Properties, json};
use headwater_http::internal::Permissions;
use serde::Deserialize;
use std::convert::Infallible;
use std::time::Duration;
use tokio::sync::mpsc;

/// A worker runs so many verifications at once. Each scans a database, and needs about 40 MB.
pub(super) const VERIFICATIONS_MAX: usize = 2;
const DEFAULT_WAIT_MS: u64 = 300_000;
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "an object with tables and wait_ms")]
struct Request {
    tables: Vec<String>,
    wait_ms: Option<u64>,
}

impl Api {
    pub(super) fn verify(
        &self,
        caller: &Permissions,
        name: &str,
        config: Properties,
        body: &str,
    ) -> Outcome {
        let Request { tables, wait_ms } = match body.trim() {
            "" => Request::default(),
            body => serde_json::from_str(body).map_err(Refusal::invalid)?,
        };
        let wait = Duration::from_millis(wait_ms.unwrap_or(DEFAULT_WAIT_MS));
        let permit = self.verifications.clone().try_acquire_owned().map_err(|_| {
            let message = format!(
                "This worker already runs {VERIFICATIONS_MAX} verifications. Try again later."
            );
            Refusal::Answer(StatusCode::TOO_MANY_REQUESTS, message)
        })?;
        let (runtime, name, caller) = (self.runtime.clone(), name.to_owned(), limited(caller));
        let (sender, mut lines) = mpsc::channel(1);
        tokio::spawn(async move {
            let (progress, options) = (Progress::default(), VerifyOptions { tables, wait, caller });
            let last = tokio::select! {
                outcome = Box::pin(runtime.verify(&name, config, &options, &progress)) => match outcome {
                    Ok(report) => json!({"report": report}),
                    Err(error) => json!({"error": error.to_string()}),
                },
                () = send_progress(&sender, &progress) => return,
            };
            drop(permit);
            drop(sender.send(last).await);
        });
        let lines = futures_util::stream::poll_fn(move |context| {
            lines
                .poll_recv(context)
                .map(|line| line.map(|it| Ok::<_, Infallible>(format!("{it}\n"))))
        });
        let kind = [(header::CONTENT_TYPE, "application/x-ndjson")];
        Ok((kind, Body::from_stream(lines)).into_response())
    }
}

/// Ends when the caller has gone. The regular lines also keep proxies from closing the connection.
async fn send_progress(sender: &mpsc::Sender<Json>, progress: &Progress) {
    loop {
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        if sender.send(Json::from_iter(progress.all())).await.is_err() {
            return;
        }
    }
}
