//! Resolves host names in such a way that a slow DNS server delays connections but does not prevent them.
//!
//! Each caller starts a lookup or joins the one in flight. A lookup completes even if its callers give up. If it is
//! slow, callers fall back to the previous result.

use crate::core::Address;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// A lookup that takes longer than this counts as slow.
const SLOW_LOOKUP: Duration = Duration::from_millis(100);

/// How long a cached DNS result counts as recent. Java caches a name for the same time.
const CACHE_TTL: Duration = Duration::from_secs(30);

/// The maximum number of host names in the process-wide DNS cache.
const NAMES_MAX: usize = 4_096;

static NAMES: Mutex<BTreeMap<Address, watch::Sender<CacheEntry>>> = Mutex::new(BTreeMap::new());

/// Which cached addresses may replace a DNS lookup. Using an old address is risky, because it may now belong to another
/// machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fallback {
    /// Use a recently cached address if the DNS lookup is slow.
    Recent,
    /// Use a cached address of any age if the lookup is slow or fails. The caller must verify the identity of the node
    /// that it reaches.
    Any,
}

#[derive(Default)]
struct CacheEntry {
    /// The start time of the lookup in flight.
    lookup_started: Option<Instant>,
    /// The last good result, and its time.
    resolved: Option<(Vec<SocketAddr>, Instant)>,
    /// The error of the last lookup, if it failed.
    failure: Option<String>,
}

impl CacheEntry {
    fn addresses(&self, fallback: Fallback) -> Option<Vec<SocketAddr>> {
        let (addresses, at) = self.resolved.as_ref()?;
        let is_recent = self.failure.is_none() && at.elapsed() < CACHE_TTL;
        (is_recent || fallback == Fallback::Any).then(|| addresses.clone())
    }

    fn end_lookup(&mut self, outcome: io::Result<Vec<SocketAddr>>) {
        (self.lookup_started, self.failure) = (None, None);
        match outcome {
            Ok(addresses) => self.resolved = Some((addresses, Instant::now())),
            Err(error) => self.failure = Some(error.to_string()),
        }
    }
}

/// All addresses of a name, in the resolver's order. Cancel-safe.
///
/// # Errors
/// The lookup failed or did not finish within `timeout`, and no cached result may be used.
pub async fn look_up(
    address: &Address,
    fallback: Fallback,
    timeout: Duration,
) -> io::Result<Vec<SocketAddr>> {
    if let Ok(ip) = address.host.parse::<IpAddr>() {
        return Ok(vec![SocketAddr::new(ip, address.port)]);
    }
    let name = {
        let mut names = NAMES.lock();
        if names.len() >= NAMES_MAX && !names.contains_key(address) {
            names.pop_first();
        }
        names.entry(address.clone()).or_default().clone()
    };
    let named = (address.host.clone(), address.port);
    start_lookup(&name, move || Ok(named.to_socket_addrs()?.collect()));
    wait(&name, fallback, timeout).await
}

/// Starts a DNS lookup unless one is in flight. It runs on its own thread, because a blocking task would delay the
/// tokio runtime's shutdown.
fn start_lookup(
    name: &watch::Sender<CacheEntry>,
    resolve: impl FnOnce() -> io::Result<Vec<SocketAddr>> + Send + 'static,
) {
    let shared = name.clone();
    let run = move || {
        let outcome = resolve();
        shared.send_modify(|name| name.end_lookup(outcome));
    };
    name.send_modify(|name| {
        if name.lookup_started.is_none() {
            match std::thread::Builder::new().name("headwater-lookup".to_owned()).spawn(run) {
                Ok(_) => name.lookup_started = Some(Instant::now()),
                Err(error) => name.end_lookup(Err(error)),
            }
        }
    });
}

async fn wait(
    name: &watch::Sender<CacheEntry>,
    fallback: Fallback,
    timeout: Duration,
) -> io::Result<Vec<SocketAddr>> {
    let mut changes = name.subscribe();
    let (begun, earlier) = {
        let name = changes.borrow_and_update();
        (name.lookup_started, name.addresses(fallback))
    };
    if let Some(since) = begun {
        let limit =
            if earlier.is_some() { SLOW_LOOKUP.saturating_sub(since.elapsed()) } else { timeout };
        if tokio::time::timeout(limit, changes.wait_for(|name| name.lookup_started != begun))
            .await
            .is_err()
        {
            return earlier.ok_or_else(|| {
                super::transport::timeout_error("the name was not resolved", timeout)
            });
        }
    }
    let name = name.borrow();
    name.addresses(fallback)
        .ok_or_else(|| io::Error::other(name.failure.clone().unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATIENCE: Duration = Duration::from_secs(300);

    fn at(host: u8) -> Vec<SocketAddr> {
        vec![SocketAddr::from(([127, 0, 0, host], 1))]
    }

    /// Starts a fake DNS lookup that blocks until the test calls the returned function with its result.
    fn hang(name: &watch::Sender<CacheEntry>) -> impl AsyncFnOnce(io::Result<Vec<SocketAddr>>) {
        let (answer, answered) = std::sync::mpsc::channel();
        start_lookup(name, move || answered.recv().unwrap());
        async move |outcome| {
            answer.send(outcome).unwrap();
            name.subscribe().wait_for(|name| name.lookup_started.is_none()).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_slow_lookup_outlives_its_caller_and_is_the_fallback_for_the_next_one() {
        let name = watch::Sender::default();
        let end = hang(&name);
        start_lookup(&name, || Ok(at(9)));
        let late = wait(&name, Fallback::Any, SLOW_LOOKUP).await.unwrap_err();
        assert_eq!(late.kind(), io::ErrorKind::TimedOut, "one lookup runs at a time");
        end(Ok(at(1))).await;
        let end = hang(&name);
        assert_eq!(wait(&name, Fallback::Recent, PATIENCE).await.unwrap(), at(1));
        end(Ok(at(2))).await;
        assert_eq!(wait(&name, Fallback::Recent, PATIENCE).await.unwrap(), at(2));
    }

    #[tokio::test]
    async fn only_a_caller_that_checks_its_peer_gets_an_old_address() {
        let found = Some((at(1), Instant::now() - CACHE_TTL));
        let name = watch::Sender::new(CacheEntry { resolved: found, ..CacheEntry::default() });
        let end = hang(&name);
        assert!(wait(&name, Fallback::Recent, SLOW_LOOKUP).await.is_err());
        assert_eq!(wait(&name, Fallback::Any, PATIENCE).await.unwrap(), at(1));
        end(Ok(at(2))).await;
        hang(&name)(Err(io::Error::other("unknown"))).await;
        assert_eq!(
            wait(&name, Fallback::Recent, PATIENCE).await.unwrap_err().to_string(),
            "unknown"
        );
        assert_eq!(wait(&name, Fallback::Any, PATIENCE).await.unwrap(), at(2));
    }
}
