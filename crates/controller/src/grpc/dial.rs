//! The one place where a node opens a connection to a controller.
//!
//! A host name may still resolve to an address that now belongs to another node or cluster. So each new connection
//! first requests the controller's report, and no caller gets a connection to the wrong node. Each attempt resolves the
//! name again, and tries all its addresses. A channel never reconnects by itself, because that would skip the check.

use super::caller::{Credentials, authenticate};
use super::client::{Peer, endpoint, url};
use super::connection::Connection;
use super::incarnation::TOO_OLD;
use crate::first_start::{Report, VoterSet};
use headwater_client::Security;
use headwater_client::internal::names::{Fallback, look_up};
use headwater_types::BrokerId;
use hyper_util::rt::TokioIo;
use std::cmp::Reverse;
use std::future::{Ready, ready};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::codegen::http::Uri;

/// The maximum number of addresses tried for one host name.
const ADDRESSES_MAX: usize = 16;

/// How long a controller may take to identify itself with its `Report`. A completely unresponsive connection closes
/// earlier.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a connection is reused for `Introduce` calls. The host name is then resolved again, because it may now lead
/// to a more suitable controller.
const INTRODUCTION_CONNECTION_TTL: Duration = Duration::from_secs(2);

/// The pause after a rejected handshake or login. Each attempt costs both sides CPU.
const REJECTED_BACKOFF: Duration = Duration::from_millis(500);

/// The controller that a `LazyConnection` must connect to.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    /// `host:port`.
    pub address: String,
    /// `None` for a bootstrap server, which may be any node.
    pub node: Option<BrokerId>,
    /// The name of this node's quorum; empty before it has one.
    pub quorum_name: String,
    pub purpose: Purpose,
    /// The timeout for the DNS lookup, and for connecting to each resolved address.
    pub connect_timeout: Duration,
    pub credentials: Arc<Credentials>,
}

/// The kind of calls that a `LazyConnection` carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Calls between members of one quorum.
    Members,
    /// `Introduce` calls, in which two nodes exchange their `Report`s. It is safe to send them to another quorum's
    /// controller, because each side checks the other's quorum identity.
    Introductions,
}

/// The reason why a `LazyConnection` could not connect, so nothing was sent. If several addresses fail, the variant declared last
/// is reported.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum DialError {
    #[error("the name has no address ({0})")]
    Lookup(String),
    #[error("the address cannot be reached ({0})")]
    Network(String),
    #[error("nothing listens there, so the node is down or has another port")]
    Refused,
    #[error("the machine does not answer")]
    Silent,
    #[error(
        "the port is open, but no controller answers: it may be the port for clients, or the node hangs"
    )]
    NoController,
    #[error("node {found} answers there instead of node {wanted}")]
    OtherNode { wanted: BrokerId, found: BrokerId },
    #[error("the controller there belongs to quorum {found:?} instead of {wanted:?}")]
    OtherQuorum { wanted: String, found: String },
    #[error("the controller there has not joined a quorum yet")]
    NoQuorum,
    #[error("TLS, the login or the authorization has failed ({0})")]
    Rejected(String),
    #[error("{TOO_OLD}")]
    TooOld,
}

/// One connection to a controller, opened whenever a caller needs it. Clones share it.
#[derive(Clone)]
pub(crate) struct LazyConnection {
    target: Arc<Target>,
    state: watch::Sender<State>,
}

#[derive(Default)]
struct State {
    open: Option<OpenConnection>,
    is_opening: bool,
    /// The number of finished connection attempts.
    attempts: u64,
    /// The error of the last attempt.
    last_error: Option<DialError>,
}

struct OpenConnection {
    peer: Peer,
    /// Shows whether the socket is still open: the socket holds this semaphore's only permit until it closes.
    socket: Arc<Semaphore>,
    /// The session lifetime. The controller closes the connection this long after the login.
    session: Option<Duration>,
}

impl LazyConnection {
    pub fn new(target: Target) -> Self {
        Self { target: Arc::new(target), state: watch::Sender::default() }
    }

    /// Returns a client for one call to the verified controller, connecting first if needed. Cancel-safe: if the future
    /// is dropped, the connection attempt continues for the next caller.
    pub async fn peer(&self) -> Result<Peer, DialError> {
        let attempts = {
            let state = self.state.borrow();
            match state.open.as_ref().filter(|open| open.socket.available_permits() == 0) {
                Some(open) => return Ok(open.peer.clone()),
                None => state.attempts,
            }
        };
        if self.state.send_if_modified(|state| !std::mem::replace(&mut state.is_opening, true)) {
            tokio::spawn(self.clone().open());
        }
        // `self` holds a sender of the channel, so the wait cannot fail.
        let _ = self.state.subscribe().wait_for(|state| state.attempts > attempts).await;
        let peer = self.state.borrow().open.as_ref().map(|open| open.peer.clone());
        peer.ok_or_else(|| self.last_error().unwrap_or(DialError::Silent))
    }

    /// The failure of the last attempt to connect.
    pub fn last_error(&self) -> Option<DialError> {
        self.state.borrow().last_error.clone()
    }

    async fn open(self) {
        if matches!(self.last_error(), Some(DialError::Rejected(_) | DialError::TooOld)) {
            tokio::time::sleep(REJECTED_BACKOFF).await;
        }
        let outcome = self.target.dial().await;
        let problem = outcome.as_ref().err().cloned();
        if let Some(news) = problem.as_ref().filter(|_| problem != self.last_error()) {
            self.target.log_error(news);
        }
        let lasts = outcome.as_ref().ok().and_then(|open| match self.target.purpose {
            Purpose::Introductions => Some(INTRODUCTION_CONNECTION_TTL),
            // Reconnect after 80% of the SASL session lifetime, so that its expiry does not interrupt a command.
            Purpose::Members => open.session.map(|session| session / 5 * 4),
        });
        let attempts = self.state.borrow().attempts + 1;
        self.state.send_replace(State {
            open: outcome.ok(),
            is_opening: false,
            attempts,
            last_error: problem,
        });
        if let Some(lasts) = lasts {
            tokio::time::sleep(lasts).await;
            self.state
                .send_modify(|state| drop(state.open.take_if(|_| state.attempts == attempts)));
        }
    }
}

impl Target {
    /// Opens a one-off connection without a `LazyConnection`. `timeout` is the timeout of the name lookup.
    pub async fn connect_once(&self, timeout: Duration) -> Result<(Peer, Report), DialError> {
        let found = addresses_of(&self.address, timeout).await;
        let found = found.map_err(|error| DialError::Lookup(error.to_string()))?;
        self.dial_any(found).await.map(|(open, report)| (open.peer, report))
    }

    async fn dial(&self) -> Result<OpenConnection, DialError> {
        let found = addresses_of(&self.address, self.connect_timeout).await;
        Ok(self.dial_any(found.map_err(|error| DialError::Lookup(error.to_string()))?).await?.0)
    }

    /// Dials all addresses at once, and keeps the first node that `is_best` accepts. If there is none, keeps the node
    /// with the largest quorum. This stops a new node from always connecting to itself through a host name that
    /// resolves to all controllers.
    async fn dial_any(
        &self,
        addresses: Vec<SocketAddr>,
    ) -> Result<(OpenConnection, Report), DialError> {
        let attempt = |(index, at)| {
            let target = self.clone();
            async move { (index, target.dial_at(at).await) }
        };
        let mut attempts: JoinSet<_> =
            addresses.into_iter().take(ADDRESSES_MAX).enumerate().map(attempt).collect();
        let (mut others, mut problem) = (Vec::new(), None);
        while let Some(Ok((index, outcome))) = attempts.join_next().await {
            match outcome {
                Ok((open, report)) if self.is_best(&report) => return Ok((open, report)),
                Ok((open, report)) => {
                    others.push(((Reverse(report.view.members.len()), index), (open, report)))
                }
                Err(error) => problem = problem.max(Some(error)),
            }
        }
        let best = others.into_iter().min_by_key(|(rank, _)| *rank);
        best.map(|(_, open)| open).ok_or(problem.unwrap_or(DialError::Silent))
    }

    /// Whether to use the node that sent `report` without waiting for the host name's other addresses. A bootstrap
    /// address may resolve to this node itself, so there the report must show a leader and more than one member.
    fn is_best(&self, report: &Report) -> bool {
        let has_company = report.view.leader.is_some() && report.view.members.len() > 1;
        report.quorum().is_some_and(|set| set.name() == self.quorum_name)
            && (self.node.is_some() || has_company)
    }

    async fn dial_at(&self, at: SocketAddr) -> Result<(OpenConnection, Report), DialError> {
        let (open, report) = self.try_listeners(at).await?;
        if let Some(wanted) = self.node.filter(|node| *node != report.node) {
            return Err(DialError::OtherNode { wanted, found: report.node });
        }
        if self.purpose == Purpose::Members {
            let found = report.quorum().map(VoterSet::name).ok_or(DialError::NoQuorum)?;
            if found != self.quorum_name {
                return Err(DialError::OtherQuorum { wanted: self.quorum_name.clone(), found });
            }
        }
        Ok((open, report))
    }

    /// Tries the security settings of each listener that may be at this address, until a handshake succeeds.
    async fn try_listeners(&self, at: SocketAddr) -> Result<(OpenConnection, Report), DialError> {
        let mut problem = DialError::NoController;
        for security in self.credentials.for_address(&self.address) {
            let stream = connect(at, self.connect_timeout).await?;
            match timeout(REPORT_TIMEOUT, self.handshake(stream, &security)).await {
                Ok(Ok(greeted)) => return Ok(greeted),
                Ok(Err(error)) => problem = problem.max(error),
                Err(_) => {}
            }
        }
        Err(problem)
    }

    /// Authenticates, starts HTTP/2, and requests the `Report` with which the controller identifies itself.
    async fn handshake(
        &self,
        stream: TcpStream,
        security: &Security,
    ) -> Result<(OpenConnection, Report), DialError> {
        let (streams, session) =
            authenticate(stream, &self.address, security, REPORT_TIMEOUT).await?;
        let socket = Arc::new(Semaphore::new(1));
        let permit =
            Arc::clone(&socket).try_acquire_owned().map_err(|_| DialError::NoController)?;
        let connection = Connection::new(streams, permit);
        let refusal = Arc::clone(&connection.refusal);
        let endpoint = endpoint(url(&self.address)).map_err(|_| DialError::NoController)?;
        let channel = endpoint.connect_with_connector_lazy(OneShotConnector(Some(connection)));
        let peer = Peer::over(channel.clone(), channel, self.credentials.incarnation);
        let response = peer.introduce(Report::anonymous().to_wire()).await;
        if response.as_ref().is_err_and(|status| status.code() == tonic::Code::FailedPrecondition) {
            return Err(DialError::TooOld);
        }
        match response.ok().and_then(Report::from_wire) {
            Some(report) => Ok((OpenConnection { peer, socket, session }, report)),
            None => Err(refusal
                .get()
                .cloned()
                .flatten()
                .map_or(DialError::NoController, DialError::Rejected)),
        }
    }

    /// Logs the connection errors that an operator may have to fix. The first-start code reports its own connection
    /// errors.
    fn log_error(&self, problem: &DialError) {
        let address = &self.address;
        match problem {
            DialError::OtherNode { .. } | DialError::OtherQuorum { .. } => tracing::warn!(
                address, %problem,
                "a connection for a controller has reached another node and was closed; if that lasts, check the \
                 name server, node.id and controller.quorum.*"
            ),
            DialError::Rejected(_) => tracing::warn!(
                address, %problem,
                "this node and a controller do not accept each other; compare the settings of their controller listeners"
            ),
            DialError::TooOld => {
                tracing::error!(address, %problem, "this node refuses a controller")
            }
            DialError::Lookup(_) | DialError::NoController if !self.quorum_name.is_empty() => {
                tracing::info!(address, %problem, "a controller cannot be reached");
            }
            _ => {}
        }
    }
}

/// Resolves `host:port` to socket addresses.
pub(crate) async fn addresses_of(address: &str, limit: Duration) -> io::Result<Vec<SocketAddr>> {
    let parsed = headwater_client::parse_bootstrap(address).map_err(io::Error::other)?;
    look_up(parsed.first().ok_or(io::ErrorKind::InvalidInput)?, Fallback::Any, limit).await
}

/// Opens a TCP connection to `at`, with `limit` as the timeout.
pub(crate) async fn connect(at: SocketAddr, limit: Duration) -> Result<TcpStream, DialError> {
    let outcome = timeout(limit, TcpStream::connect(at)).await.map_err(|_| DialError::Silent)?;
    outcome.map_err(|error| match error.kind() {
        io::ErrorKind::ConnectionRefused => DialError::Refused,
        _ => DialError::Network(error.to_string()),
    })
}

/// The error of a call that was not sent, because the connection had ended just before.
#[derive(Debug, thiserror::Error)]
#[error("the connection has ended")]
struct Ended;

/// Whether `status` proves that the failed call was never sent.
pub(crate) fn is_unsent(status: &tonic::Status) -> bool {
    std::iter::successors(std::error::Error::source(status), |error| error.source())
        .any(|error| error.is::<Ended>())
}

/// A connector that hands out one existing connection.
struct OneShotConnector(Option<Connection>);

impl tonic::codegen::Service<Uri> for OneShotConnector {
    type Response = TokioIo<Connection>;
    type Error = Ended;
    type Future = Ready<Result<Self::Response, Ended>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Ended>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        ready(self.0.take().map(TokioIo::new).ok_or(Ended))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grpc::CommandRequest;
    use crate::grpc::mock::{MockController, OldController, quorum_name, report};

    fn target(at: SocketAddr) -> Target {
        Target {
            address: at.to_string(),
            node: Some(BrokerId(1)),
            quorum_name: quorum_name("ours"),
            purpose: Purpose::Members,
            connect_timeout: Duration::from_secs(300),
            credentials: Arc::default(),
        }
    }

    #[tokio::test]
    async fn no_call_reaches_the_next_owner_of_an_address() {
        let (controller, at) = MockController::start(report(1, Some("ours")));
        let connection = LazyConnection::new(target(at));
        let first = connection.peer().await.unwrap();
        controller.cut();
        let socket = Arc::clone(&connection.state.borrow().open.as_ref().unwrap().socket);
        drop(socket.acquire().await);
        for (owner, problem) in [
            (
                report(2, Some("ours")),
                DialError::OtherNode { wanted: BrokerId(1), found: BrokerId(2) },
            ),
            (
                report(1, Some("theirs")),
                DialError::OtherQuorum {
                    wanted: quorum_name("ours"),
                    found: quorum_name("theirs"),
                },
            ),
            (report(1, None), DialError::NoQuorum),
        ] {
            *controller.report.lock().unwrap() = owner;
            assert_eq!(connection.peer().await.unwrap_err(), problem);
            assert!(is_unsent(&first.submit(CommandRequest::default()).await.unwrap_err()));
        }
        assert!(controller.commands.lock().unwrap().is_empty());
        *controller.report.lock().unwrap() = report(1, Some("ours"));
        connection.peer().await.unwrap();
    }

    #[tokio::test]
    async fn a_controller_of_a_release_before_0_1_4_is_refused_with_the_upgrade_step() {
        let at = OldController(report(1, Some("ours"))).start();
        for purpose in [Purpose::Members, Purpose::Introductions] {
            let error =
                LazyConnection::new(Target { purpose, ..target(at) }).peer().await.unwrap_err();
            assert_eq!(error, DialError::TooOld);
            assert!(error.to_string().contains("to 0.1.4 first, or stop all nodes"), "{error}");
        }
    }

    #[tokio::test]
    async fn all_addresses_of_a_name_are_tried() {
        let reports = [
            report(1, None),
            report(1, Some("theirs")),
            report(2, Some("ours")),
            report(1, Some("ours")),
        ];
        let addresses = reports.clone().map(|report| MockController::start(report).1);
        let reached = async |target: Target, count: usize| {
            let (open, _) = target.dial_any(addresses[..count].to_vec()).await.unwrap();
            let answer = open.peer.introduce(Report::anonymous().to_wire()).await.unwrap();
            reports.iter().position(|report| report.to_wire() == answer).unwrap()
        };
        let member = target(addresses[0]);
        let asking = Target { purpose: Purpose::Introductions, ..member.clone() };
        let newcomer = Target { node: None, quorum_name: String::new(), ..asking.clone() };
        assert_eq!(reached(member, 4).await, 3);
        assert_eq!(reached(asking.clone(), 4).await, 3);
        assert_eq!(
            reached(asking, 3).await,
            1,
            "a member must learn that its voter is in another cluster"
        );
        assert_eq!(reached(newcomer, 2).await, 1, "an empty node prefers a quorum to itself");
    }

    #[tokio::test]
    async fn a_closed_port_differs_from_the_port_of_another_service() {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let connection = LazyConnection::new(target(socket.local_addr().unwrap()));
        assert_eq!(connection.peer().await.unwrap_err(), DialError::Refused);
        let _silent = socket.listen(1).unwrap();
        assert_eq!(connection.peer().await.unwrap_err(), DialError::NoController);
    }
}
