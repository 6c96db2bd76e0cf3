//! Reads the body of a request into memory, within the limits on one body and on all bodies together.
//!
//! A body takes memory as its bytes arrive. A length that the client only claims reserves nothing.

use crate::limits::{self, Limits, PROCESS_BODIES_BYTES, SMALL_BODY_BYTES};
use crate::request::Refusal;
use axum::http::StatusCode;
use bytes::Bytes;
use headwater_settings::Budget::HttpBodies;
use headwater_settings::Memory;
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// The bytes that the large bodies of all servers hold.
static IN_PROCESS: AtomicUsize = AtomicUsize::new(0);

/// The bytes that the large bodies of one server hold.
#[derive(Default)]
pub(crate) struct Budget(Arc<AtomicUsize>);

/// A body and its share of the budget. The share returns when the handler drops the last slice of the body.
pub(crate) struct Held {
    bytes: Vec<u8>,
    share: usize,
    used: Arc<AtomicUsize>,
}

impl Budget {
    pub fn used(&self) -> usize {
        self.0.load(Relaxed)
    }

    pub fn hold(&self) -> Held {
        Held { bytes: Vec::new(), share: 0, used: Arc::clone(&self.0) }
    }

    pub async fn read(&self, body: &mut Incoming, limits: &Limits) -> Result<Bytes, Refusal> {
        let read = tokio::time::timeout(limits.body_time, self.collect(body, limits));
        read.await.map_err(|_| too_late(limits))?
    }

    async fn collect(&self, body: &mut Incoming, limits: &Limits) -> Result<Bytes, Refusal> {
        let claimed = body.size_hint().exact().map(|n| usize::try_from(n).unwrap_or(usize::MAX));
        let longest = claimed.unwrap_or(limits.body_bytes);
        if longest > limits.body_bytes {
            return Err(too_large(limits));
        }
        let mut held = self.hold();
        while let Some(frame) = body.frame().await {
            let Ok(data) = frame.map_err(torn)?.into_data() else { continue };
            held.push(&data, longest, limits)?;
        }
        Ok(Bytes::from_owner(held))
    }
}

pub(crate) fn too_late(limits: &Limits) -> Refusal {
    let (ms, name) = (limits.body_time.as_millis(), limits::BODY_TIME);
    let message = format!("The body did not arrive within {ms} ms ({name})");
    Refusal::new(StatusCode::REQUEST_TIMEOUT, message)
}

pub(crate) fn too_large(limits: &Limits) -> Refusal {
    let (most, name) = (limits.body_bytes, limits::BODY_BYTES);
    let message = format!("The body is longer than {most} bytes ({name})");
    Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, message)
}

pub(crate) fn torn(_: hyper::Error) -> Refusal {
    Refusal::new(StatusCode::BAD_REQUEST, "The body is torn or malformed")
}

impl Held {
    /// Appends bytes to a body that may have `longest` bytes.
    pub fn push(&mut self, data: &[u8], longest: usize, limits: &Limits) -> Result<(), Refusal> {
        let needed = self.bytes.len() + data.len();
        if needed > longest {
            return Err(too_large(limits));
        }
        if needed > self.bytes.capacity() {
            self.grow(needed.next_power_of_two().min(longest), limits)?;
        }
        self.bytes.extend_from_slice(data);
        Ok(())
    }

    /// Gives the bytes away, with their share.
    pub fn take(&mut self) -> Bytes {
        let empty = Held { bytes: Vec::new(), share: 0, used: Arc::clone(&self.used) };
        Bytes::from_owner(std::mem::replace(self, empty))
    }

    fn grow(&mut self, capacity: usize, limits: &Limits) -> Result<(), Refusal> {
        if capacity > SMALL_BODY_BYTES {
            let more = capacity - self.share;
            let take = |used: &AtomicUsize, most: usize| {
                let add = |used: usize| Some(used + more).filter(|sum| *sum <= most);
                used.fetch_update(Relaxed, Relaxed, add)
            };
            let taken = take(&self.used, limits.bodies_bytes).and_then(|_| {
                let usual = Memory::of_process().cap(HttpBodies, PROCESS_BODIES_BYTES);
                take(&IN_PROCESS, limits.bodies_bytes.max(usual)).inspect_err(|_| {
                    self.used.fetch_sub(more, Relaxed);
                })
            });
            // A request that waited here would keep its share, and two such requests could block each other.
            taken.map_err(|_| {
                let name = limits::BODIES_BYTES;
                let message = format!("The server holds too many large bodies ({name}). Try again");
                Refusal::new(StatusCode::SERVICE_UNAVAILABLE, message)
            })?;
            self.share = capacity;
        }
        self.bytes.reserve_exact(capacity - self.bytes.len());
        Ok(())
    }
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if self.share > 0 {
            self.used.fetch_sub(self.share, Relaxed);
            IN_PROCESS.fetch_sub(self.share, Relaxed);
        }
    }
}
