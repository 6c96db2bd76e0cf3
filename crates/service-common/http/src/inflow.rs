//! The bytes of a body in pieces, as they arrive or as the server has read them ahead.

use crate::body::{Held, torn};
use crate::limits::{LINGER_PAUSE, Limits};
use crate::request::Refusal;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::time::timeout;

/// `None` is the end of the body.
type Next = Result<Option<Bytes>, Refusal>;

/// Its futures are cancel-safe.
pub(crate) struct Inflow {
    body: Incoming,
    ahead: Held,
    /// It follows `ahead`, and has ended the reading ahead.
    kept: Option<Next>,
}

impl Inflow {
    pub fn new(body: Incoming, ahead: Held) -> Inflow {
        Inflow { body, ahead, kept: None }
    }

    pub async fn next(&mut self) -> Next {
        if !self.ahead.as_ref().is_empty() {
            return Ok(Some(self.ahead.take()));
        }
        match self.kept.take() {
            Some(next) => next,
            None => self.receive().await,
        }
    }

    /// Reads to the end, or as much as one body may have. It leaves half of the budget to other bodies.
    pub async fn read_ahead(&mut self, limits: &Limits) {
        let half = Limits { bodies_bytes: limits.bodies_bytes / 2, ..*limits };
        while self.kept.is_none() {
            match self.receive().await {
                Ok(Some(data)) if self.ahead.push(&data, half.body_bytes, &half).is_ok() => {}
                next => self.kept = Some(next),
            }
        }
    }

    /// Reads until the client ends or pauses.
    pub async fn discard(mut self) {
        while let Ok(Ok(Some(_))) = timeout(LINGER_PAUSE, self.next()).await {}
    }

    async fn receive(&mut self) -> Next {
        let frame = self.body.frame().await.transpose().map_err(torn)?;
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }
}
