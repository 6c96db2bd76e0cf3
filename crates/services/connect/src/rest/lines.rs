//! The answer to a long request. It is a stream of JSON lines: the progress, and then the report or an error.

use axum::Extension;
use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use headwater_connector::{Error, Json, Progress, json};
use headwater_http::EndsWithLogin;
use std::convert::Infallible;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// Runs the work until it ends, or until the caller has gone or has lost its login.
pub(super) fn answer<F>(permit: OwnedSemaphorePermit, work: impl FnOnce(Progress) -> F) -> Response
where
    F: Future<Output = Result<Json, Error>> + Send + 'static,
{
    let (sender, mut lines) = mpsc::channel(1);
    let progress = Progress::default();
    let work = Box::pin(work(progress.clone()));
    tokio::spawn(async move {
        let last = tokio::select! {
            outcome = work => match outcome {
                Ok(report) => json!({"report": report}),
                Err(error) => json!({"error": error.to_string()}),
            },
            () = send_progress(&sender, &progress) => return,
        };
        drop(permit);
        drop(sender.send(last).await);
    });
    let lines = futures_util::stream::poll_fn(move |context| {
        lines.poll_recv(context).map(|line| line.map(|it| Ok::<_, Infallible>(format!("{it}\n"))))
    });
    let kind = [(header::CONTENT_TYPE, "application/x-ndjson")];
    (kind, Extension(EndsWithLogin), Body::from_stream(lines)).into_response()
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
