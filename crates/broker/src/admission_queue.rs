//! Queues new connections while `max.connections` is reached, on a listener that clients and brokers share.
//!
//! These connections cannot wait in the listener's backlog, because replication connections would be stuck behind them.
//! So the broker accepts them, and recognises other brokers by the `client.id` of their first request. A client that
//! forges this id gains only one of a few reserved slots.

use crate::dial::CLIENT_ID_PREFIXES;
use headwater_security::tls::NODE_MARK;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::task::{AbortHandle, JoinSet};

/// The maximum number of waiting connections. When the queue is full, a new connection causes the oldest one to be
/// closed.
const WAITING_MAX: usize = 256;

/// The byte offset of the client id in a request frame. It follows the frame length, API key, version, correlation id
/// and the client id's length.
const CLIENT_ID_AT: usize = 14;

/// How many bytes of a new connection are peeked at to tell whether it comes from another broker. This is enough for
/// the start of the client id, or for a TLS ClientHello.
const PEEKED_BYTES: usize = 2048;

/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 0x16;

/// How long to wait for the rest of a TLS ClientHello.
const SECOND_PACKET_TIME: Duration = Duration::from_millis(200);

/// A task for each waiting connection. All tasks end when the queue is dropped.
#[derive(Default)]
pub(crate) struct AdmissionQueue {
    tasks: JoinSet<()>,
    oldest_first: VecDeque<AbortHandle>,
    turn: Arc<Mutex<()>>,
}

impl AdmissionQueue {
    pub fn is_empty(&self) -> bool {
        self.oldest_first.iter().all(AbortHandle::is_finished)
    }

    /// Waits until all earlier connections have left the queue.
    pub fn turn(&self) -> impl Future<Output = OwnedMutexGuard<()>> + use<> {
        Arc::clone(&self.turn).lock_owned()
    }

    /// Spawns the task in which a connection waits for admission. If the queue is full, the oldest waiting connection
    /// is dropped.
    pub fn push(&mut self, wait: impl Future<Output = ()> + Send + 'static) {
        while self.tasks.try_join_next().is_some() {}
        self.oldest_first.retain(|task| !task.is_finished());
        if self.oldest_first.len() >= WAITING_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            oldest.abort();
        }
        self.oldest_first.push_back(self.tasks.spawn(wait));
    }
}

/// Whether a new connection comes from a broker, judging by the client id in its first request. One peek is enough,
/// because a broker sends that small request in a single write. TLS hides the request, so in that case this looks for
/// `NODE_MARK`, which brokers put into their ClientHello.
pub(crate) async fn is_from_broker(stream: &TcpStream) -> bool {
    let mut bytes = [0; PEEKED_BYTES];
    let mut length = stream.peek(&mut bytes).await.unwrap_or(0);
    if bytes.starts_with(&[TLS_HANDSHAKE]) {
        // The ClientHello spans two packets, and `NODE_MARK` may be in the second. Wait for that packet with a sleep,
        // because `peek` returns at once while the first packet is unread.
        let is_marked =
            |bytes: &[u8]| bytes.windows(NODE_MARK.len()).any(|window| window == NODE_MARK);
        if !is_marked(&bytes) {
            tokio::time::sleep(SECOND_PACKET_TIME).await;
            length = stream.peek(&mut bytes).await.unwrap_or(0);
        }
        return is_marked(bytes.get(..length).unwrap_or_default());
    }
    let id = bytes.get(CLIENT_ID_AT..length).unwrap_or_default();
    CLIENT_ID_PREFIXES.iter().any(|prefix| id.starts_with(prefix.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dial::Target;
    use crate::testing::{TestCluster, TestSecurity};
    use headwater_node::PeerConnection;
    use headwater_types::BrokerId;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[tokio::test]
    async fn brokers_can_connect_to_a_full_tls_listener() {
        let security = TestSecurity::new().tls().user("alice", "secret");
        let mut cluster =
            TestCluster::start_with(1, security.settings().chain([("max.connections", "1")]));
        let target = Target::of(&cluster.broker(1).shared(), BrokerId(1)).unwrap();
        let _has_the_place = target.dial(PeerConnection::Records, 1 << 20).await.unwrap();
        target.dial(PeerConnection::Markers, 1 << 20).await.unwrap();
    }

    #[tokio::test]
    async fn brokers_overtake_waiting_clients_on_a_shared_listener() {
        const API_VERSIONS: [u8; 14] = [0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0, 0];
        let mut cluster = TestCluster::start_with(1, [("max.connections", "1")]);
        let mut clients = VecDeque::new();
        for _ in 0..WAITING_MAX + 1 {
            let mut client = TcpStream::connect(cluster.bootstrap()).await.unwrap();
            client.write_all(&API_VERSIONS).await.unwrap();
            clients.push_back(client);
        }
        let target = Target::of(&cluster.broker(1).shared(), BrokerId(1)).unwrap();
        for kind in
            [PeerConnection::Records, PeerConnection::Markers, PeerConnection::TransactionalIds]
        {
            target.dial(kind, 1 << 20).await.unwrap();
        }
        assert!(clients[0].read_u32().await.is_ok(), "the first client has the place");
        assert!(clients[1].read_u32().await.is_err(), "the oldest one in the lobby has made room");
        assert_eq!(
            clients[2].try_read(&mut [0]).unwrap_err().kind(),
            std::io::ErrorKind::WouldBlock
        );
        clients.pop_front();
        assert!(clients[1].read_u32().await.is_ok(), "the next one gets the free place");
    }
}
