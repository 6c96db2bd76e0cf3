//! Reads a body of JSON objects in pieces, so that a handler can answer while its client still sends.

use crate::body::{Held, too_large, too_late};
use crate::connection::Caller;
use crate::inflow::Inflow;
use crate::limits::{FIRST_PIECE, Gathering, LATER_PIECE, PIECE_VALUES_MAX, READ_AHEAD_AFTER};
use crate::memory::Reservation;
use crate::request::Refusal;
use crate::scan::Scan;
use axum::http::StatusCode;
use bytes::Bytes;
use hyper::body::Incoming;
use std::fmt;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout, timeout_at};

/// The rest of a body that is still arriving; see [`Service::in_pieces`](crate::Service::in_pieces).
#[derive(Clone)]
pub struct Pieces(Arc<Mutex<Reader>>);

impl Pieces {
    /// Gives the first piece, and the rest unless the body has ended.
    pub(crate) async fn begin(
        caller: &Arc<Caller>,
        path: &str,
        body: Incoming,
    ) -> Result<(Bytes, Option<Pieces>), Refusal> {
        let mut reader = Reader {
            caller: Arc::clone(caller),
            body: Some(Inflow::new(body, caller.shared.bodies.hold_ahead())),
            unscanned: Bytes::new(),
            held: caller.shared.bodies.hold(),
            scan: Scan::default(),
            path: path.to_owned(),
            reservation: Reservation::default(),
        };
        let first = reader.next(FIRST_PIECE).await?.unwrap_or_default();
        Ok((first, reader.body.is_some().then(|| Pieces(Arc::new(reader.into())))))
    }

    /// Waits for up to 50,000 further objects. A piece of valid JSON has only whole ones. `None` is the end.
    ///
    /// # Errors
    /// A status and a message: the body is torn, an object is too long or too late, the piece gets no memory, or the
    /// server stops.
    pub async fn next(&self) -> Result<Option<Bytes>, (StatusCode, String)> {
        let mut reader = self.0.lock().await;
        reader.reservation = Reservation::default();
        if reader.body.is_none() {
            return Ok(None);
        }
        let mut stopping = reader.caller.stopping.clone();
        let stops = async { drop(stopping.wait_for(|stops| *stops).await) };
        tokio::select! {
            biased;
            () = stops => Err((StatusCode::SERVICE_UNAVAILABLE, "The server stops".to_owned())),
            piece = reader.next_reserved() => piece.map_err(|it| (it.status, it.message.into_owned())),
        }
    }

    /// Whether a part of the next object has arrived. If not, a handler may call [`Pieces::next`] again after its timeout.
    pub async fn is_within_object(&self) -> bool {
        !self.0.lock().await.held.as_ref().trim_ascii().is_empty()
    }

    /// Waits until the client takes a part of the answer. Many clients read nothing before they have sent all, so a long
    /// wait reads the body ahead, up to the limit on a body's size.
    pub async fn answering<T>(&self, taken: impl Future<Output = T>) -> T {
        let mut taken = pin!(taken);
        if let Ok(outcome) = timeout(READ_AHEAD_AFTER, &mut taken).await {
            return outcome;
        }
        let read_ahead = async {
            let Reader { caller, body, reservation, .. } = &mut *self.0.lock().await;
            // A client that reads slowly must not keep other requests from their memory.
            *reservation = Reservation::default();
            if let Some(body) = body {
                body.read_ahead(&caller.shared.settings.limits).await;
            }
        };
        tokio::select! {
            outcome = &mut taken => outcome,
            () = read_ahead => taken.await,
        }
    }
}

impl fmt::Debug for Pieces {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Pieces").finish_non_exhaustive()
    }
}

struct Reader {
    /// It holds the connection's place.
    caller: Arc<Caller>,
    /// `None` after its end.
    body: Option<Inflow>,
    unscanned: Bytes,
    /// The scanned bytes that no piece has had yet.
    held: Held,
    scan: Scan,
    path: String,
    /// For the piece that the handler works on. The request itself reserves for the first one.
    reservation: Reservation,
}

impl Reader {
    async fn next_reserved(&mut self) -> Result<Option<Bytes>, Refusal> {
        let Some(piece) = self.next(LATER_PIECE).await? else { return Ok(None) };
        let shared = &self.caller.shared;
        let (tier, bytes) = (shared.service.estimate)(&self.path, &piece);
        self.reservation = shared.memory.reserve(tier, bytes).await?;
        Ok(Some(piece))
    }

    async fn next(&mut self, gathering: Gathering) -> Result<Option<Bytes>, Refusal> {
        let limits = self.caller.shared.settings.limits;
        let (mut deadline, mut first) = (Instant::now() + limits.body_time, None);
        // The first `whole` bytes of `held` are so many whole objects.
        let (mut values, mut whole) = (0, 0);
        while values < PIECE_VALUES_MAX && whole < gathering.bytes {
            let Some(body) = &mut self.body else { return Ok(None) };
            if self.unscanned.is_empty() {
                match timeout_at(deadline, body.next()).await {
                    Ok(Ok(Some(data))) => self.unscanned = data,
                    Ok(Err(torn)) => return Err(torn),
                    Ok(Ok(None)) => {
                        self.body = None;
                        self.caller.has_unread.store(false, Relaxed);
                        whole = self.held.as_ref().len();
                        break;
                    }
                    Err(_) if values > 0 => break,
                    Err(_) => return Err(too_late(&limits)),
                }
            }
            let mut scan = self.scan;
            let end = scan.end_of_value(&self.unscanned);
            let length = end.unwrap_or(self.unscanned.len());
            if self.held.as_ref().len() + length > limits.body_bytes {
                if values == 0 {
                    return Err(too_large(&limits));
                }
                break;
            }
            self.scan = scan;
            self.held.push(&self.unscanned.split_to(length), limits.body_bytes, &limits)?;
            if end.is_some() {
                let now = Instant::now();
                deadline = (now + gathering.pause).min(*first.get_or_insert(now) + gathering.time);
                (values, whole) = (values + 1, self.held.as_ref().len());
            }
        }
        let mut piece = self.held.take();
        self.held.push(&piece.split_off(whole), limits.body_bytes, &limits)?;
        Ok(Some(piece).filter(|piece| !piece.trim_ascii().is_empty()))
    }
}

/// A handler that gives up ends its answer with the reason. A client that reads only after its body gets that far only if
/// the server takes the rest.
impl Drop for Reader {
    fn drop(&mut self) {
        let (Some(body), Ok(runtime)) = (self.body.take(), Handle::try_current()) else { return };
        let caller = Arc::clone(&self.caller);
        runtime.spawn(async move {
            let mut stopping = caller.stopping.clone();
            tokio::select! {
                _ = timeout(caller.shared.settings.limits.body_time, body.discard()) => {}
                _ = stopping.wait_for(|stops| *stops) => {}
            }
        });
    }
}
