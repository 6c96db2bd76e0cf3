//! Sends requests to other brokers, on threads that start on demand.
//!
//! Each leader gets a fetcher thread, which also appends the fetched records. So an append does not delay fetches from
//! other leaders, and records reach the log without a thread hop. One thread sends the requests of share groups,
//! because their responses cause appends too. One more sends all other requests.
//!
//! If the next fetch waits for a short sync, the fetcher thread runs that commit too. Should the disk stall, the node
//! soon stops waiting and sends a fetch. A new thread then takes over, so that the leader still hears from this broker.

mod idle;

use crate::dial::{CurrentTarget, PeerError, Target, call};
use crate::shared::Shared;
use headwater_client::{Address, CallError, Connection};
use headwater_log::Completion;
use headwater_node::{
    ConnectionKey, OutboundRequest, Outbox, PeerConnection, PeerRequest, PeerResponse, RequestId,
};
use headwater_types::BrokerId;
use idle::{IdleConnection, PendingResponse};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::mpsc;

/// The threads that send requests to other brokers. Their queues need no bound, because the node has one request in
/// flight per connection.
#[derive(Default)]
pub(crate) struct Peers(Mutex<Threads>);

#[derive(Default)]
struct Threads {
    running: BTreeMap<Traffic, Thread>,
    connections: BTreeMap<ConnectionKey, Weak<IdleConnection>>,
    /// Fetcher threads that were replaced during a commit. They end after it.
    replaced: Vec<JoinHandle<()>>,
    is_stopped: bool,
}

type Thread = (mpsc::UnboundedSender<Box<OutboundRequest>>, JoinHandle<()>);

/// A class of inter-broker requests. Each class has its own sender thread.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Traffic {
    Records(BrokerId),
    Shares,
    /// Decoding the loads of a large cluster must not delay the followers' reports.
    Loads,
    Other,
}

impl Peers {
    pub fn send(&self, shared: &Arc<Shared>, request: Box<OutboundRequest>) {
        let idle = self.0.lock().connections.get(&request.id.key()).and_then(Weak::upgrade);
        let sent = match idle {
            Some(idle) if !idle.accepts_request() => {
                self.replace_fetcher(request.id.key(), &idle);
                Err(request)
            }
            Some(idle) if !shared.faults.is_paused() => idle.try_send(request),
            _ => Err(request),
        };
        if let Err(request) = sent {
            self.queue(shared, request);
        }
    }

    fn replace_fetcher(&self, key @ (leader, _): ConnectionKey, stalled: &IdleConnection) {
        let threads = &mut *self.0.lock();
        if !threads.connections.get(&key).is_some_and(|one| std::ptr::eq(one.as_ptr(), stalled)) {
            return;
        }
        threads.connections.remove(&key);
        threads.replaced.retain(|thread| !thread.is_finished());
        let running = threads.running.remove(&Traffic::Records(leader));
        threads.replaced.extend(running.map(|(_, thread)| thread));
    }

    fn queue(&self, shared: &Arc<Shared>, request: Box<OutboundRequest>) {
        let mut threads = self.0.lock();
        if threads.is_stopped {
            return;
        }
        let traffic = match request.id.connection {
            PeerConnection::Records => Traffic::Records(request.id.broker),
            connection if connection.is_for_share_groups() => Traffic::Shares,
            PeerConnection::Loads
            | PeerConnection::ConsumerLag
            | PeerConnection::Probes
            | PeerConnection::Comparisons => Traffic::Loads,
            _ => Traffic::Other,
        };
        let (requests, _) = match threads.running.entry(traffic) {
            Entry::Occupied(running) => running.into_mut(),
            Entry::Vacant(place) => match start(shared, traffic) {
                Ok(thread) => place.insert(thread),
                Err(_) => {
                    return shared.set_fatal_error("a thread for other brokers cannot be started");
                }
            },
        };
        // Ignore a failed send. A thread in `running` ends only after a panic that it has already reported.
        let _ = requests.send(request);
    }

    /// Stops the threads. No response reaches the node afterwards.
    pub fn stop(&self) {
        let stopped = Threads { is_stopped: true, ..Threads::default() };
        let threads = std::mem::replace(&mut *self.0.lock(), stopped);
        let handles: Vec<_> = threads.running.into_values().map(|(_, handle)| handle).collect();
        for handle in handles.into_iter().chain(threads.replaced) {
            // Ignore the join error, because a thread that panicked has already reported its panic.
            let _ = handle.join();
        }
    }
}

fn start(shared: &Arc<Shared>, traffic: Traffic) -> std::io::Result<Thread> {
    let (requests, receiver) = mpsc::unbounded_channel();
    let name = match traffic {
        Traffic::Records(leader) => format!("fetcher-{leader}"),
        Traffic::Shares => "share-peers".to_owned(),
        Traffic::Loads => "balancer-loads".to_owned(),
        Traffic::Other => "headwater-peers".to_owned(),
    };
    let weak = Arc::downgrade(shared);
    Ok((requests, std::thread::Builder::new().name(name).spawn(move || run(&weak, receiver))?))
}

fn run(shared: &Weak<Shared>, requests: mpsc::UnboundedReceiver<Box<OutboundRequest>>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime {
        Ok(runtime) => runtime.block_on(serve(shared, requests)),
        Err(_) => {
            if let Some(shared) = shared.upgrade() {
                shared.set_fatal_error("the thread for other brokers has no runtime");
            }
        }
    }
}

/// Dispatches each request to a task for its connection. Those tasks end when this function returns.
async fn serve(shared: &Weak<Shared>, mut requests: mpsc::UnboundedReceiver<Box<OutboundRequest>>) {
    let mut queues = BTreeMap::new();
    while let Some(request) = requests.recv().await {
        let queue = queues.entry(request.id.key()).or_insert_with(|| {
            let (queue, receiver) = mpsc::unbounded_channel();
            tokio::spawn(run_connection(Weak::clone(shared), request.id.key(), receiver));
            queue
        });
        let _ = queue.send(request);
    }
}

/// Sends the requests of one connection. A newer request replaces one that is still in flight.
async fn run_connection(
    shared: Weak<Shared>,
    key: ConnectionKey,
    mut requests: mpsc::UnboundedReceiver<Box<OutboundRequest>>,
) {
    let (mut connection, mut last, idle) = (None, 0, Arc::new(IdleConnection::new()));
    let mut next = next_request(&mut requests, &mut last).await.map(|request| (request, None));
    let Some(broker) = shared.upgrade() else { return };
    let faults = Arc::clone(&broker.faults);
    broker.peers.0.lock().connections.insert(key, Arc::downgrade(&idle));
    let mut target = CurrentTarget::new(key.0);
    let mut out = Outbox::new();
    drop(broker);
    while let Some((request, sent)) = next.take() {
        last = request.id.number;
        faults.until_resumed().await;
        let Some(target) = shared.upgrade().map(|shared| target.get(&shared)) else { return };
        let newer = next_request(&mut requests, &mut last);
        let exchanging = exchange(&mut connection, target, &request, sent, newer);
        let outcome = if request.id.connection.is_for_share_groups() {
            // Include the time to connect in the timeout, because the callers of share group requests have deadlines.
            let timeout = Duration::from_millis(request.timeout_ms);
            let outcome = tokio::time::timeout(timeout, exchanging).await;
            outcome.unwrap_or(Err(PeerError::Timeout)).inspect_err(|_| connection = None)
        } else {
            exchanging.await
        };
        let answer = match outcome {
            Ok(Exchange::Response(response)) => Ok(response),
            Ok(Exchange::Replaced(newer)) => {
                next = newer.map(|request| (request, None));
                continue;
            }
            Err(error) => Err(error),
        };
        let (id, open) = (request.id, connection.as_ref().map(|(_, open)| open));
        if id.connection == PeerConnection::Markers {
            let (shared, idle) = (Weak::clone(&shared), Arc::clone(&idle));
            let handle = move || handle_response(&shared, &idle, id, answer, &mut Outbox::new());
            // Handle this response on a blocking thread, because it may write further transaction markers to disk.
            // Requests to other brokers must not wait for that.
            drop(tokio::task::spawn_blocking(handle).await);
        } else {
            idle.offer(open, last).await;
            handle_response(&shared, &idle, id, answer, &mut out);
        }
        next = idle.next_request(open, last, next_request(&mut requests, &mut last)).await;
    }
}

/// Returns the next request whose number is above `last`, and drops older ones. Several threads queue requests, so a
/// request may arrive after the one that replaced it. The node expects no response to a replaced request.
///
/// Cancel-safe.
async fn next_request(
    requests: &mut mpsc::UnboundedReceiver<Box<OutboundRequest>>,
    last: &mut u64,
) -> Option<Box<OutboundRequest>> {
    loop {
        let request = requests.recv().await?;
        if request.id.number > *last {
            *last = request.id.number;
            return Some(request);
        }
    }
}

/// Passes the outcome of a request to the node, and delivers the resulting effects.
fn handle_response(
    shared: &Weak<Shared>,
    idle: &IdleConnection,
    id: RequestId,
    response: Result<PeerResponse, PeerError>,
    out: &mut Outbox,
) {
    let Some(shared) = shared.upgrade() else { return };
    let handled = catch_unwind(AssertUnwindSafe(|| {
        log_failure(&shared, id, &response);
        let (node, response) = (&shared.node, response.map_err(|error| error.to_string()));
        if let Some(token) =
            node.handle_response_and_claim_commit(id, response, shared.clock.now(), out)
            && let Some((disk, task)) = node.next_commit(token, out)
        {
            shared.deliver(out);
            let result = match idle.commit(|| disk.run(&task)) {
                Some(result) => {
                    drop(task);
                    Some(result)
                }
                None => disk.submit(token, task).err().map(|refused| disk.run(&refused.0)),
            };
            if let Some(result) = result {
                node.complete(Completion { token, result }, out);
                shared.report_failed_log_dirs();
            }
        }
        shared.deliver(out);
    }));
    if handled.is_err() {
        shared.set_fatal_error("an answer of another broker could not be carried out");
    }
}

/// Logs the failure if the connection reached the wrong node or the request was made for share groups. The node handles
/// all other failures.
fn log_failure(shared: &Shared, id: RequestId, response: &Result<PeerResponse, PeerError>) {
    let broker = id.broker;
    let is_news = |outcome: &str| {
        let what = format!("requests of share groups to broker {broker} that {outcome}");
        shared.warning_limiter.should_log(&what, shared.clock.monotonic_ms())
    };
    match response {
        Err(error @ PeerError::WrongNode { .. }) => error.warn_if_wrong_node(broker, shared),
        _ if !id.connection.is_for_share_groups() => {}
        Ok(response) if response.denies_share_request() && is_news("were denied") => {
            tracing::error!(
                %broker,
                "a broker has denied a request of share groups; grant the brokers' principal CLUSTER_ACTION on the cluster"
            )
        }
        Err(error) if is_news("failed") => {
            tracing::warn!(%broker, %error, "a request of share groups has not reached a broker");
        }
        _ => {}
    }
}

/// A connection, and the address that it leads to.
type OpenConnection = (Address, Connection);

/// The outcome of a request that has not failed.
enum Exchange {
    Response(PeerResponse),
    /// The wait for the response was abandoned. Holds the newer request that replaced this one, or `None` if the broker
    /// is stopping.
    Replaced(Option<Box<OutboundRequest>>),
}

/// Sends a request unless it was `sent` already, and waits for its response or for a `newer` request. Afterwards no
/// request is in flight on `open`.
async fn exchange(
    open: &mut Option<OpenConnection>,
    target: Option<&Target>,
    request: &OutboundRequest,
    sent: Option<PendingResponse>,
    newer: impl Future<Output = Option<Box<OutboundRequest>>>,
) -> Result<Exchange, PeerError> {
    let known = open.take();
    let (target, mut newer) = (target.ok_or(PeerError::NoAddress)?, pin!(newer));
    // Box this large future, or each request would copy it.
    let dial = || Box::pin(target.dial(request.id.connection, request.response_bytes_max));
    let (address, connection) = match known.filter(|(address, _)| *address == target.address) {
        Some(known) if sent.is_some() || !known.1.is_closed() => known,
        None if sent.is_some() => return Err(PeerError::AddressChanged),
        _ => tokio::select! {
            opened = dial() => (target.address.clone(), opened?),
            newer = &mut newer => return Ok(Exchange::Replaced(newer)),
        },
    };
    let mut response = pin!(async {
        match sent {
            Some(response) => response.await,
            None => send(&connection, request).await,
        }
    });
    let (kept, outcome) = tokio::select! {
        response = &mut response => (connection.clone(), response.map(Exchange::Response)),
        // A newer request supersedes the one in flight, which the peer may keep parked. So race a new connection
        // against the old response. If the response wins, keep the old connection, because connecting may be slow or
        // fail.
        newer = newer => tokio::select! {
            _ = response => (connection.clone(), Ok(Exchange::Replaced(newer))),
            Ok(opened) = dial() => (opened, Ok(Exchange::Replaced(newer))),
        },
    };
    *open = Some((address, kept));
    Ok(outcome?)
}

async fn send(to: &Connection, request: &OutboundRequest) -> Result<PeerResponse, CallError> {
    let timeout = Duration::from_millis(request.timeout_ms);
    match &request.body {
        PeerRequest::Fetch(it) => call(to, it, timeout).await.map(PeerResponse::Fetch),
        PeerRequest::AddPartitionsToTxn(it) => {
            call(to, it, timeout).await.map(PeerResponse::AddPartitionsToTxn)
        }
        PeerRequest::WriteTxnMarkers(it) => {
            call(to, it, timeout).await.map(PeerResponse::WriteTxnMarkers)
        }
        PeerRequest::ListTransactions(it) => {
            call(to, it, timeout).await.map(PeerResponse::ListTransactions)
        }
        PeerRequest::InitializeShareGroupState(it) => {
            call(to, it, timeout).await.map(PeerResponse::InitializeShareGroupState)
        }
        PeerRequest::ReadShareGroupState(it) => {
            call(to, it, timeout).await.map(PeerResponse::ReadShareGroupState)
        }
        PeerRequest::WriteShareGroupState(it) => {
            call(to, it, timeout).await.map(PeerResponse::WriteShareGroupState)
        }
        PeerRequest::DeleteShareGroupState(it) => {
            call(to, it, timeout).await.map(PeerResponse::DeleteShareGroupState)
        }
        PeerRequest::ReadShareGroupStateSummary(it) => {
            call(to, it, timeout).await.map(PeerResponse::ReadShareGroupStateSummary)
        }
        PeerRequest::DescribeShareGroupOffsets(it) => {
            call(to, it, timeout).await.map(PeerResponse::DescribeShareGroupOffsets)
        }
        PeerRequest::ListOffsets(it) => call(to, it, timeout).await.map(PeerResponse::ListOffsets),
        PeerRequest::Produce(it) => call(to, it, timeout).await.map(PeerResponse::Produce),
        PeerRequest::OffsetForLeaderEpoch(it) => {
            call(to, it, timeout).await.map(PeerResponse::OffsetForLeaderEpoch)
        }
        PeerRequest::DescribeLogDirs(it) => {
            call(to, it, timeout).await.map(PeerResponse::DescribeLogDirs)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dial::tests::target;
    use headwater_node::PeerIdentity;
    use headwater_protocol::header::{RequestHeader, encode_response};
    use headwater_protocol::messages::api_versions::{
        ApiVersion, ApiVersionsRequest, ApiVersionsResponse,
    };
    use headwater_protocol::messages::describe_cluster::{
        DescribeClusterRequest, DescribeClusterResponse,
    };
    use headwater_protocol::messages::fetch::{
        FetchRequest, FetchResponse, FetchableTopicResponse, PartitionData,
    };
    use headwater_protocol::wire::{Reader, Records, Writer};
    use headwater_protocol::{ApiKey, Request};
    use std::future::pending;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};

    const FETCH_VERSION: i16 = 12;

    fn encoded<R: Request>(
        response: &R::Response,
        version: i16,
        correlation_id: i32,
    ) -> bytes::Bytes {
        let mut writer = Writer::new();
        encode_response::<R>(&mut writer, response, version, correlation_id).unwrap();
        writer.into_bytes().unwrap()
    }

    fn fetch(response_bytes_max: usize) -> OutboundRequest {
        OutboundRequest {
            id: RequestId { broker: BrokerId(1), connection: PeerConnection::Records, number: 1 },
            timeout_ms: 300_000,
            response_bytes_max,
            body: PeerRequest::Fetch(FetchRequest::default()),
        }
    }

    /// Acts as a leader that answers every fetch with `response`, until the follower closes the
    /// connection.
    async fn fake_leader(mut socket: TcpStream, response: FetchResponse) -> std::io::Result<()> {
        let apis = [(ApiKey::Fetch, FETCH_VERSION), (ApiKey::DescribeCluster, 2)];
        let apis = apis.map(|(key, version)| ApiVersion {
            api_key: key.code(),
            min_version: version,
            max_version: version,
            ..ApiVersion::default()
        });
        let versions = ApiVersionsResponse { api_keys: apis.into(), ..Default::default() };
        let mut cluster =
            DescribeClusterResponse { cluster_id: "ours".into(), ..Default::default() };
        PeerIdentity { broker: BrokerId(1), folders: Vec::new() }.write_to(&mut cluster);
        loop {
            let mut request = vec![0; socket.read_u32().await? as usize];
            socket.read_exact(&mut request).await?;
            let RequestHeader { api_key, api_version, correlation_id, .. } =
                RequestHeader::decode(&mut Reader::new(request.into())).unwrap();
            let frame = match ApiKey::from_code(api_key).unwrap() {
                ApiKey::Fetch => encoded::<FetchRequest>(&response, api_version, correlation_id),
                ApiKey::DescribeCluster => {
                    encoded::<DescribeClusterRequest>(&cluster, api_version, correlation_id)
                }
                _ => encoded::<ApiVersionsRequest>(&versions, api_version, correlation_id),
            };
            socket.write_u32(u32::try_from(frame.len()).unwrap()).await?;
            socket.write_all(&frame).await?;
        }
    }

    #[tokio::test]
    async fn a_follower_rejects_a_response_above_its_size_limit() {
        let records = Some(Records::in_memory(vec![7; 10_000].into()));
        let partitions = vec![PartitionData { records, ..PartitionData::default() }];
        let responses = vec![FetchableTopicResponse { partitions, ..Default::default() }];
        let response = FetchResponse { responses, ..FetchResponse::default() };
        let answer_bytes = encoded::<FetchRequest>(&response, FETCH_VERSION, 0).len();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let leader = Some(target(&listener.local_addr().unwrap().to_string()));
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(fake_leader(socket, response.clone()));
            }
        });
        let mut open = None;
        let mut fetch = async |response_bytes_max| {
            let response =
                exchange(&mut open, leader.as_ref(), &fetch(response_bytes_max), None, pending())
                    .await;
            response
                .map(|response| matches!(response, Exchange::Response(PeerResponse::Fetch(it)) if it.responses.len() == 1))
                .map_err(|error| error.to_string())
        };
        for bound in [1_000, answer_bytes - 1] {
            let error = fetch(bound).await.unwrap_err();
            assert!(error.contains(&answer_bytes.to_string()), "{error}");
        }
        assert_eq!(fetch(answer_bytes).await, Ok(true), "the follower connects again");
    }

    #[tokio::test]
    async fn a_replaced_request_keeps_its_connection_while_no_new_one_opens() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let leader = Some(target(&listener.local_addr().unwrap().to_string()));
        // The fake leader accepts only one connection, so the requests below succeed only if they reuse it.
        tokio::spawn(async move {
            fake_leader(listener.accept().await?.0, FetchResponse::default()).await
        });
        let (mut open, request) = (None, fetch(1_000));
        for _ in 0..2 {
            let answered = exchange(&mut open, leader.as_ref(), &request, None, pending()).await;
            assert!(matches!(answered, Ok(Exchange::Response(_))));
            let newer = async { Some(Box::new(fetch(1_000))) };
            let replaced = exchange(&mut open, leader.as_ref(), &request, None, newer).await;
            assert!(matches!(replaced, Ok(Exchange::Replaced(Some(_)))));
        }
    }

    #[tokio::test]
    async fn another_thread_sends_one_newer_fetch_on_an_idle_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let leader = target(&listener.local_addr().unwrap().to_string());
        tokio::spawn(async move {
            fake_leader(listener.accept().await?.0, FetchResponse::default()).await
        });
        let connection = leader.dial(PeerConnection::Records, 1_000).await.unwrap();
        let idle = IdleConnection::new();
        let is_sent = |number| {
            let mut request = Box::new(fetch(1_000));
            request.id.number = number;
            std::thread::scope(|scope| {
                scope.spawn(|| idle.try_send(request).is_ok()).join().unwrap()
            })
        };
        assert!(!is_sent(2), "the connection is not offered yet");
        let (next, sent) = tokio::join!(
            biased;
            idle.next_request(Some(&connection), 1, pending()),
            async { [1, 2, 3].map(is_sent) }
        );
        assert_eq!(sent, [false, true, false]);
        let (request, response) = next.unwrap();
        assert_eq!(request.id.number, 2);
        assert!(matches!(response.unwrap().await, Ok(PeerResponse::Fetch(_))));
    }

    #[tokio::test]
    async fn a_request_that_arrives_after_a_newer_one_is_dropped() {
        let (requests, mut receiver) = mpsc::unbounded_channel();
        for number in [1, 3, 2, 3, 4] {
            let request = OutboundRequest {
                id: RequestId { broker: BrokerId(1), connection: PeerConnection::Records, number },
                timeout_ms: 0,
                response_bytes_max: 0,
                body: PeerRequest::Fetch(FetchRequest::default()),
            };
            assert!(requests.send(Box::new(request)).is_ok());
        }
        drop(requests);
        let (mut last, mut sent) = (0, Vec::new());
        while let Some(request) = next_request(&mut receiver, &mut last).await {
            sent.push(request.id.number);
        }
        assert_eq!(sent, [1, 3, 4]);
    }
}
