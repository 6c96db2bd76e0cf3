//! Cuts a long response off when the password or token of its request ends.

use crate::login::Login;
use axum::body::{Body, Bytes};
use axum::http::HeaderValue;
use hyper::body::Frame;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::task::JoinSet;

const CHECK_EVERY: Duration = Duration::from_secs(2);

/// An extension of a response. The server then checks the caller's login until the body ends. A handler that can report
/// the failure in its own format uses [`still_admits`](crate::HttpSettings::still_admits) instead.
#[derive(Clone, Copy, Debug)]
pub struct EndsWithLogin;

struct Watched {
    body: Body,
    /// Ends with the login. It is a task, because a check holds locks and must go on while the client does not read.
    check: JoinSet<()>,
}

pub(crate) fn watch(body: Body, login: Arc<Login>, authorization: HeaderValue) -> Body {
    let mut check = JoinSet::new();
    check.spawn(async move {
        while login.still_admits(&authorization).await {
            tokio::time::sleep(CHECK_EVERY).await;
        }
    });
    Body::new(Watched { body, check })
}

impl hyper::body::Body for Watched {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.check.poll_join_next(context).is_ready() {
            return Poll::Ready(Some(Err(axum::Error::new("the caller's login has ended"))));
        }
        Pin::new(&mut self.body).poll_frame(context)
    }
}
