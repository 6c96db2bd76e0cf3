//! The one place where a broker opens a connection to another broker.
//!
//! A host name may still resolve to an address that now belongs to another node or cluster. So callers get a connection
//! only after the peer has identified itself as the expected cluster and node. Each attempt resolves the name again,
//! and tries all its addresses.

use crate::shared::Shared;
use headwater_client::internal::names::{Fallback, look_up};
use headwater_client::{Address, CallError, Connection, ConnectionConfig, Security, TcpTransport};
use headwater_node::replica_fetch::ReplicaIdentity;
use headwater_node::{PeerConnection, PeerIdentity, View};
use headwater_protocol::Request;
use headwater_types::{BrokerId, DirectoryId, ErrorCode};
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// The timeout for the DNS lookup and for connecting to each address, unless `socket.connection.setup.timeout.ms` is
/// set.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a broker may take to identify itself.
const IDENTITY_TIMEOUT: Duration = Duration::from_secs(10);

/// The `client.id` prefixes that identify connections from other brokers.
pub(crate) const CLIENT_ID_PREFIXES: [&str; 6] = [
    "headwater-replica-",
    "headwater-verifications-",
    "headwater-markers-",
    "headwater-transactional-ids-",
    "headwater-shares-",
    "headwater-lag-",
];

/// The `client.id` of a broker's connection.
pub(crate) fn client_id(me: BrokerId, connection: PeerConnection) -> String {
    let [replica, verifications, markers, ids, shares, lag] = CLIENT_ID_PREFIXES;
    match connection {
        PeerConnection::Records => format!("{replica}{me}"),
        PeerConnection::Reports => format!("{replica}{me}-reports"),
        PeerConnection::Loads => format!("{replica}{me}-loads"),
        PeerConnection::Probes => format!("{replica}{me}-probes"),
        PeerConnection::Clocks => format!("{replica}{me}-clocks"),
        PeerConnection::Comparisons => format!("{replica}{me}-comparisons"),
        PeerConnection::Verifications => format!("{verifications}{me}"),
        PeerConnection::Markers => format!("{markers}{me}"),
        PeerConnection::TransactionalIds => format!("{ids}{me}"),
        PeerConnection::ConsumerLag => format!("{lag}{me}"),
        PeerConnection::ShareState(_)
        | PeerConnection::ShareOffsets
        | PeerConnection::DeadLetters => format!("{shares}{me}"),
    }
}

/// Why a request has not reached another broker.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PeerError {
    #[error("the metadata names no address of it")]
    NoAddress,
    #[error("its address has changed")]
    AddressChanged,
    #[error("it does not know this broker's registration")]
    NotRegistered,
    #[error("it has not answered in time")]
    Timeout,
    #[error("{0}: {1}")]
    Lookup(Address, std::io::Error),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("{found} answers at {at}")]
    WrongNode { at: SocketAddr, found: String },
}

impl PeerError {
    /// Warns if a connection has reached the wrong node. The caller reports the other errors.
    pub fn warn_if_wrong_node(&self, broker: BrokerId, shared: &Shared) {
        if let Self::WrongNode { at, found } = self
            && shared.warning_limiter.should_log(
                &format!("connections for broker {broker} that reached another node"),
                shared.clock.monotonic_ms(),
            )
        {
            tracing::warn!(
                %broker, %at, found,
                "a connection for a broker has reached another node and was closed; if that lasts, check the name \
                 server and advertised.listeners"
            );
        }
    }
}

/// Another broker as the metadata describes it, and the settings of connections to it.
#[derive(Clone)]
pub(crate) struct Target {
    pub me: BrokerId,
    /// This broker's registration, which the other broker must know.
    pub registration: Option<ReplicaIdentity>,
    pub broker: BrokerId,
    pub address: Address,
    pub cluster_id: Arc<str>,
    pub directory_ids: Vec<DirectoryId>,
    pub connect_timeout: Duration,
    pub receive_buffer_bytes: Option<usize>,
    pub security: Security,
}

/// The [`Target`] of one broker, which is looked up again only after the metadata has changed.
pub(crate) struct CurrentTarget {
    broker: BrokerId,
    /// The weak reference keeps the view's address from being reused.
    view: Weak<View>,
    target: Option<Target>,
}

impl CurrentTarget {
    pub fn new(broker: BrokerId) -> Self {
        Self { broker, view: Weak::new(), target: None }
    }

    pub fn get(&mut self, shared: &Shared) -> Option<&Target> {
        let view = shared.node.view();
        if self.view.as_ptr() != Arc::as_ptr(&view) || self.target.is_none() {
            (self.view, self.target) = (Arc::downgrade(&view), Target::of(shared, self.broker));
        }
        self.target.as_ref()
    }
}

impl Target {
    pub fn of(shared: &Shared, broker: BrokerId) -> Option<Self> {
        let (view, (host, port)) = (shared.node.view(), shared.node.address_of(broker)?);
        let timeout_ms = view.settings.socket_connection_setup_timeout_set_ms;
        Some(Self {
            me: shared.node.me(),
            registration: shared.node.own_registration(&view.image).map(|own| ReplicaIdentity {
                broker: own.id,
                epoch: own.epoch,
                incarnation: own.incarnation_id,
            }),
            broker,
            address: Address { host, port },
            cluster_id: Arc::clone(view.image.cluster_id()?),
            directory_ids: view.image.broker(broker)?.log_dirs.clone(),
            connect_timeout: timeout_ms.map_or(CONNECT_TIMEOUT, Duration::from_millis),
            receive_buffer_bytes: view.settings.replica_socket_receive_buffer_bytes,
            security: shared.peer_security.brokers.clone(),
        })
    }

    /// Opens a connection to the target broker, and verifies its identity. Cancel-safe.
    pub async fn dial(
        &self,
        kind: PeerConnection,
        answer_bytes_max: usize,
    ) -> Result<Connection, PeerError> {
        let config = ConnectionConfig {
            client_id: Some(client_id(self.me, kind).into()),
            // Disable the idle timeout. No request is sent while the node processes the last response, and a slow node
            // must not lose its connection for that.
            idle_ms_max: u64::MAX,
            response_bytes_max: answer_bytes_max,
            ..ConnectionConfig::default()
        };
        let found = look_up(&self.address, Fallback::Any, self.connect_timeout).await;
        let found = found.map_err(|error| PeerError::Lookup(self.address.clone(), error))?;
        // Each fetch names its registration itself.
        let is_for_fetches = matches!(kind, PeerConnection::Records | PeerConnection::Reports);
        let registration = self.registration.filter(|_| !is_for_fetches);
        Self { registration, ..self.clone() }.dial_any(&found, &config).await
    }

    async fn dial_any(
        &self,
        addresses: &[SocketAddr],
        config: &ConnectionConfig,
    ) -> Result<Connection, PeerError> {
        let mut failure = PeerError::NoAddress;
        for at in addresses {
            match self.dial_at(*at, config.clone()).await {
                Ok(connection) => return Ok(connection),
                Err(_) if matches!(failure, PeerError::WrongNode { .. }) => {}
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    async fn dial_at(
        &self,
        at: SocketAddr,
        config: ConnectionConfig,
    ) -> Result<Connection, PeerError> {
        let transport =
            self.security.clone().over(TcpTransport::pinned(at, self.receive_buffer_bytes));
        let connection = Connection::open(
            &transport,
            &self.address,
            Some(self.broker),
            config,
            self.connect_timeout,
        )
        .await?;
        let request = self
            .registration
            .as_ref()
            .map_or_else(PeerIdentity::request, PeerIdentity::request_from);
        let response = call(&connection, &request, IDENTITY_TIMEOUT).await?;
        if response.error_code == ErrorCode::StaleBrokerEpoch.code() {
            return Err(PeerError::NotRegistered);
        }
        let has_known_folder = |peer: &PeerIdentity| {
            self.directory_ids.is_empty()
                || self.directory_ids.iter().any(|id| peer.folders.contains(id))
        };
        let found = match PeerIdentity::read_from(&response) {
            _ if *response.cluster_id != *self.cluster_id => {
                format!("a broker of cluster {:?}", &*response.cluster_id)
            }
            Some(peer) if peer.broker != self.broker => format!("broker {}", peer.broker),
            Some(peer) if !has_known_folder(&peer) => {
                "a broker with the same ids and other log directories".to_owned()
            }
            Some(_) => return Ok(connection),
            None => "a broker that does not identify itself".to_owned(),
        };
        Err(PeerError::WrongNode { at, found })
    }
}

/// Sends a request in the newest version that both brokers know.
pub(crate) async fn call<R: Request>(
    connection: &Connection,
    request: &R,
    timeout: Duration,
) -> Result<R::Response, CallError> {
    connection.call(request, connection.version::<R>()?, timeout).await
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::testing::TestBroker;

    /// Returns a connection target that expects broker 1 of the cluster `ours` at `address`.
    pub fn target(address: &str) -> Target {
        Target {
            me: BrokerId(2),
            registration: None,
            broker: BrokerId(1),
            address: headwater_client::parse_bootstrap(address).unwrap().remove(0),
            cluster_id: "ours".into(),
            directory_ids: Vec::new(),
            connect_timeout: Duration::from_secs(300),
            receive_buffer_bytes: None,
            security: Security::default(),
        }
    }

    #[tokio::test]
    async fn a_broker_rejects_a_connection_from_a_copy_of_its_peer() {
        let broker = TestBroker::start();
        let real = Target::of(&broker.shared(), BrokerId(1)).unwrap();
        real.dial(PeerConnection::Markers, 1 << 20).await.unwrap();
        let incarnation = headwater_types::Uuid([7; 16]);
        let registration = real.registration.map(|own| ReplicaIdentity { incarnation, ..own });
        let copy = Target { registration, ..real };
        let error = copy.dial(PeerConnection::Markers, 1 << 20).await.unwrap_err();
        assert!(matches!(error, PeerError::NotRegistered), "{error}");
    }

    #[tokio::test]
    async fn dial_skips_addresses_that_lead_to_the_wrong_broker() {
        let brokers = [("theirs", "1"), ("ours", "3"), ("ours", "1"), ("ours", "1")].map(
            |(cluster, node)| TestBroker::start_with([("cluster.id", cluster), ("node.id", node)]),
        );
        let addresses: Vec<SocketAddr> =
            brokers.iter().map(|one| one.bootstrap().parse().unwrap()).collect();
        let directory_ids =
            brokers[3].image().unwrap().broker(BrokerId(1)).unwrap().log_dirs.clone();
        let target = Target { directory_ids, ..target(brokers[3].bootstrap()) };
        let config = ConnectionConfig::default();
        for (at, found) in
            addresses.iter().zip(["cluster \"theirs\"", "broker 3", "other log directories"])
        {
            let error = target.dial_any(&[*at], &config).await.unwrap_err().to_string();
            assert!(error.ends_with(&format!("{found} answers at {at}")), "{error}");
        }
        let connection = target.dial_any(&addresses, &config).await.unwrap();
        let response = call(&connection, &PeerIdentity::request(), IDENTITY_TIMEOUT).await.unwrap();
        assert_eq!(PeerIdentity::read_from(&response).unwrap().folders, target.directory_ids);
    }
}
