//! Reads the body of a request into memory, within the limits on one body and on all bodies together.
//!
//! A body takes memory as its bytes arrive. A length that the client only claims reserves nothing.

use crate::limits::{self, Limits, PROCESS_BODIES_BYTES, SMALL_BODY_BYTES};
use crate::request::Refusal;
use axum::http::StatusCode;
use bytes::Bytes;
use headwater_settings::{Account, Budget, Charge, Memory, Pool};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};
use parking_lot::Mutex;
use std::sync::LazyLock;

/// The large bodies of all servers.
static IN_PROCESS: LazyLock<Account> =
    LazyLock::new(|| Pool::of_process().account(Budget::HttpBodies));
/// A body holds this lock from its check of both accounts until it has charged them.
static GROWING: Mutex<()> = Mutex::new(());

/// The large bodies of one server.
pub(crate) struct Bodies {
    /// Its pool has no limit, because `in_process` counts the same bytes.
    in_server: Account,
    in_process: Account,
}

/// A body and its charges. They end when the handler drops the last slice of the body.
pub(crate) struct Held {
    bytes: Vec<u8>,
    in_server: Charge,
    in_process: Charge,
    /// The server only reads it ahead, and can stop.
    is_optional: bool,
}

impl Bodies {
    pub fn new() -> Self {
        Self::in_account(IN_PROCESS.clone())
    }

    fn in_account(in_process: Account) -> Self {
        Self { in_server: Pool::new(Memory::default()).account(Budget::HttpBodies), in_process }
    }

    pub fn account(&self) -> &Account {
        &self.in_process
    }

    pub fn used(&self) -> usize {
        self.in_server.used()
    }

    pub fn hold(&self) -> Held {
        let [in_server, in_process] = [&self.in_server, &self.in_process].map(|it| it.charge(0));
        Held { bytes: Vec::new(), in_server, in_process, is_optional: false }
    }

    /// A buffer that leaves half of the free memory to other bodies. A failure to grow counts as no refusal.
    pub fn hold_ahead(&self) -> Held {
        Held { is_optional: true, ..self.hold() }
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

    /// Gives the bytes away, with their charges.
    pub fn take(&mut self) -> Bytes {
        let [in_server, in_process] =
            [&self.in_server, &self.in_process].map(|it| it.account().charge(0));
        let empty =
            Held { bytes: Vec::new(), in_server, in_process, is_optional: self.is_optional };
        Bytes::from_owner(std::mem::replace(self, empty))
    }

    fn grow(&mut self, capacity: usize, limits: &Limits) -> Result<(), Refusal> {
        if capacity > SMALL_BODY_BYTES {
            // A request that waited here would keep its charge, and two such requests could block each other.
            self.charge(capacity, limits).map_err(|reason| {
                Refusal::new(StatusCode::SERVICE_UNAVAILABLE, format!("{reason} Try again"))
            })?;
        }
        self.bytes.reserve_exact(capacity - self.bytes.len());
        Ok(())
    }

    fn charge(&mut self, capacity: usize, limits: &Limits) -> Result<(), String> {
        let _growing = GROWING.lock();
        let more = capacity - self.in_server.bytes();
        let [in_server, in_process] =
            [&self.in_server, &self.in_process].map(|it| it.account().used() + more);
        let is_assured = in_process <= limits.assured_bodies_bytes;
        let takes_over_half = || !self.in_process.account().has_room(more + in_process);
        if in_server > limits.bodies_bytes
            || in_process > limits.bodies_bytes.max(PROCESS_BODIES_BYTES)
            || (self.is_optional && !is_assured && takes_over_half())
        {
            let name = limits::BODIES_BYTES;
            return Err(format!("The server holds too many large bodies ({name})."));
        }
        if is_assured || self.is_optional {
            self.in_process.resize(capacity);
        } else {
            self.in_process.try_resize(capacity).map_err(|shortage| shortage.to_string())?;
        }
        self.in_server.resize(capacity);
        Ok(())
    }
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_settings::Servers;

    #[test]
    fn bodies_borrow_until_the_pool_is_short_unless_a_setting_assures_them() {
        let memory = Memory::new(256 << 20, Servers::Both);
        let pool = Pool::new(memory);
        let bodies = Bodies::in_account(pool.account(Budget::HttpBodies));
        let (share, usual) = (memory.bytes(Budget::HttpBodies).unwrap(), Limits::DEFAULT);
        let mut held = [(); 4].map(|()| bodies.hold());
        assert!(held.iter_mut().all(|body| body.charge(share, &usual).is_ok()));

        let _others = pool.account(Budget::Groups).charge(256 << 20);
        assert!(bodies.hold_ahead().charge(share, &usual).is_err());
        assert!(bodies.hold().charge(share, &usual).unwrap_err().contains("http_bodies"));
        assert_eq!(bodies.account().refusals(), 1);
        let set = Limits { assured_bodies_bytes: 5 * share, ..usual };
        assert_eq!(bodies.hold().charge(share, &set), Ok(()));
        drop(held);
        assert_eq!((bodies.used(), bodies.account().used()), (0, 0));
    }
}
