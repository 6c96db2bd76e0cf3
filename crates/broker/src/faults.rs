//! Fault injection into a running broker. Every broker has these hooks, but only [`crate::testing`] injects faults. A
//! broker with a hung disk also uses them to drop its own connections.

use crate::testing::intercept::{
    ClientRequest, Interception, Interceptor, RequestFault, is_broker,
};
use crate::testing::{Api, api_of};
use bytes::Bytes;
use headwater_node::Node;
use headwater_protocol::ApiKey;
use headwater_types::ErrorCode;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// How often a paused task checks whether it may resume.
const POLL_EVERY: Duration = Duration::from_millis(5);

/// The faults that a test has injected. They outlive the broker, so they still apply after a restart on the same
/// directory.
#[derive(Debug, Default)]
pub(crate) struct InjectedFaults {
    /// How far the clocks are ahead of the machine's, in ms.
    pub ahead_ms: Arc<AtomicU64>,
    /// How much longer than usual each step of a controlled shutdown may take, in ms.
    pub shutdown_grace_ms: AtomicU64,
    /// The broker's current run. A test can watch it before the start has finished.
    pub broker: Mutex<std::sync::Weak<crate::shared::Shared>>,
    /// Whether reads and writes on connections are paused.
    paused: AtomicBool,
    /// Whether a test has killed the broker, so that it stops without notifying other nodes.
    killed: AtomicBool,
    /// How long requests wait before they are handled, in ms.
    delay_ms: AtomicU64,
    /// The number of times that all connections were dropped.
    disconnect_epoch: AtomicU64,
    /// Whether the fields below may hold a fault. If not, requests skip them.
    intercepts: AtomicBool,
    queued: Mutex<Vec<Arc<RequestFault>>>,
    interceptor: OnceLock<Arc<dyn Interceptor>>,
}

impl InjectedFaults {
    pub fn advance(&self, by: Duration) {
        let by_ms = u64::try_from(by.as_millis()).unwrap_or(u64::MAX);
        self.ahead_ms.fetch_add(by_ms, Ordering::Relaxed);
    }

    /// How far the broker's clocks are ahead of the machine's.
    pub fn ahead(&self) -> Duration {
        Duration::from_millis(self.ahead_ms.load(Ordering::Relaxed))
    }

    pub fn pause(&self, paused: bool) {
        self.paused.store(paused, Ordering::Release);
    }

    pub fn is_paused(&self) -> bool {
        self.paused.load(Ordering::Acquire)
    }

    /// Waits while the broker is paused.
    pub async fn until_resumed(&self) {
        while self.is_paused() {
            tokio::time::sleep(POLL_EVERY).await;
        }
    }

    pub fn kill(&self, killed: bool) {
        self.killed.store(killed, Ordering::Release);
    }

    pub fn is_killed(&self) -> bool {
        self.killed.load(Ordering::Acquire)
    }

    pub fn set_delay(&self, delay: Duration) {
        let delay_ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
        self.delay_ms.store(delay_ms, Ordering::Relaxed);
    }

    pub fn delay(&self) -> Duration {
        Duration::from_millis(self.delay_ms.load(Ordering::Relaxed))
    }

    pub fn shutdown_grace(&self) -> Duration {
        Duration::from_millis(self.shutdown_grace_ms.load(Ordering::Relaxed))
    }

    pub fn disconnect_all(&self) {
        self.disconnect_epoch.fetch_add(1, Ordering::Release);
    }

    /// How many times all connections have been dropped. A connection closes itself once this count has changed since
    /// it opened.
    pub fn disconnect_epoch(&self) -> u64 {
        self.disconnect_epoch.load(Ordering::Acquire)
    }

    /// Queues an error response, or without a code a lost response, for the next requests of an API.
    pub fn queue(&self, api: Api, code: Option<ErrorCode>, requests: usize) {
        // A test may refuse a follower's requests, but not the LeaveGroup request that `expel_member` sends.
        let hits_brokers = code.is_some() && api != Api::LeaveGroup;
        let spares: fn(&str) -> bool = if hits_brokers { |_| false } else { is_broker };
        self.push(Arc::new(RequestFault {
            api,
            code,
            topic: None,
            spares,
            remaining: requests.into(),
        }));
    }

    pub fn push(&self, fault: Arc<RequestFault>) {
        let mut queued = self.queued.lock();
        queued.retain(|it| it.remaining() > 0);
        queued.push(fault);
        self.intercepts.store(true, Ordering::Release);
    }

    pub fn set_interceptor(&self, interceptor: Arc<dyn Interceptor>) {
        self.interceptor.get_or_init(|| interceptor);
        self.intercepts.store(true, Ordering::Release);
    }

    /// Whether requests are delayed or may be intercepted.
    pub fn affects_requests(&self) -> bool {
        self.intercepts() || self.delay_ms.load(Ordering::Relaxed) > 0
    }

    pub fn intercepts(&self) -> bool {
        self.intercepts.load(Ordering::Acquire)
    }

    /// Returns the fault that a test has injected for this request.
    pub fn intercept(&self, node: &Node, frame: &Bytes) -> Option<Interception> {
        let key = ApiKey::from_code(i16::from_be_bytes(*frame.first_chunk()?))?;
        self.take_queued(node, key, frame).or_else(|| {
            let interceptor = self.interceptor.get().filter(|it| it.wants(key))?;
            let request = ClientRequest::parse(frame).filter(|it| !is_broker(it.client_id()))?;
            interceptor.intercept(node, &request)
        })
    }

    fn take_queued(&self, node: &Node, key: ApiKey, frame: &Bytes) -> Option<Interception> {
        let (api, mut queued) = (api_of(key)?, self.queued.lock());
        queued.retain(|it| it.remaining() > 0);
        self.intercepts
            .store(!queued.is_empty() || self.interceptor.get().is_some(), Ordering::Release);
        let mut faults = queued.iter().filter(|it| it.api == api).peekable();
        let spares = faults.peek()?.spares;
        let request = ClientRequest::parse(frame).filter(|it| !spares(it.client_id()))?;
        faults.find_map(|it| it.apply(node, &request))
    }
}
