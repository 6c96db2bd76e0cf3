//! The one place where a node opens a connection to a controller.
//!
//! A host name may still resolve to an address that now belongs to another node or cluster. So each new connection
//! first requests the controller's report, and no caller gets a connection to the wrong node. Each attempt resolves the
//! name again, and tries all its addresses. A channel never reconnects by itself, because that would skip the check.

use super::caller::{Credentials, enter};
use super::client::{Peer, endpoint, url};
use super::connection::Connection;
use crate::first_start::{Report, VoterSet};
use headwater_client::Security;
use headwater_client::names::{Fallback, look_up};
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

/// How long a controller may take for its report. A connection without any sign of life ends earlier.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a connection for introductions is reused. After that, the name may resolve to a better controller.
const INTRODUCTIONS_LAST: Duration = Duration::from_secs(2);

/// The pause after a rejected handshake or login. Each attempt costs both sides CPU.
const REJECTED_PAUSE: Duration = Duration::from_millis(500);

/// The controller that a `Line` must connect to.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    /// `host:port`.
    pub address: String,
    /// `None` for a bootstrap server, which may be any node.
    pub node: Option<BrokerId>,
    /// The name of this node's quorum; empty before it has one.
    pub quorum_name: String,
    pub purpose: Purpose,
    /// The timeout for the name lookup, and for each address.
    pub connect_timeout: Duration,
    pub credentials: Arc<Credentials>,
}

/// The kind of calls that a `Line` carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Calls between members of one quorum.
    Members,
    /// Introductions. They may reach another quorum, because each side sends its quorum's identity and checks the
    /// other's.
    Introductions,
}

/// The reason why a `Line` could not connect, so nothing was sent. If several addresses fail, the variant declared last
/// is reported.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum Unreached {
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
}

/// One connection to a controller, opened whenever a caller needs it. Clones share it.
#[derive(Clone)]
pub(crate) struct Line {
    target: Arc<Target>,
    state: watch::Sender<State>,
}

#[derive(Default)]
struct State {
    open: Option<Open>,
    is_opening: bool,
    /// The number of finished connection attempts.
    attempts: u64,
    /// The error of the last attempt.
    problem: Option<Unreached>,
}

struct Open {
    peer: Peer,
    /// The socket holds the only permit until it is closed.
    socket: Arc<Semaphore>,
    /// The session lifetime. The controller closes the connection this long after the login.
    session: Option<Duration>,
}

impl Line {
    pub fn new(target: Target) -> Self {
        Self { target: Arc::new(target), state: watch::Sender::default() }
    }

    /// Returns a client for the verified controller, for one call. Cancel-safe: a connection attempt continues for the
    /// next caller.
    pub async fn peer(&self) -> Result<Peer, Unreached> {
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
        peer.ok_or_else(|| self.problem().unwrap_or(Unreached::Silent))
    }

    /// The failure of the last attempt to connect.
    pub fn problem(&self) -> Option<Unreached> {
        self.state.borrow().problem.clone()
    }

    async fn open(self) {
        if matches!(self.problem(), Some(Unreached::Rejected(_))) {
            tokio::time::sleep(REJECTED_PAUSE).await;
        }
        let outcome = self.target.dial().await;
        let problem = outcome.as_ref().err().cloned();
        if let Some(news) = problem.as_ref().filter(|_| problem != self.problem()) {
            self.target.tell(news);
        }
        let lasts = outcome.as_ref().ok().and_then(|open| match self.target.purpose {
            Purpose::Introductions => Some(INTRODUCTIONS_LAST),
            // Move to a new connection early, so that the session's expiry does not interrupt a command.
            Purpose::Members => open.session.map(|session| session / 5 * 4),
        });
        let attempts = self.state.borrow().attempts + 1;
        self.state.send_replace(State { open: outcome.ok(), is_opening: false, attempts, problem });
        if let Some(lasts) = lasts {
            tokio::time::sleep(lasts).await;
            self.state
                .send_modify(|state| drop(state.open.take_if(|_| state.attempts == attempts)));
        }
    }
}

impl Target {
    /// Opens a one-off connection without a `Line`. `patience` is the timeout of the name lookup.
    pub async fn visit(&self, patience: Duration) -> Result<(Peer, Report), Unreached> {
        let found = addresses_of(&self.address, patience).await;
        let found = found.map_err(|error| Unreached::Lookup(error.to_string()))?;
        self.dial_any(found).await.map(|(open, report)| (open.peer, report))
    }

    async fn dial(&self) -> Result<Open, Unreached> {
        let found = addresses_of(&self.address, self.connect_timeout).await;
        Ok(self.dial_any(found.map_err(|error| Unreached::Lookup(error.to_string()))?).await?.0)
    }

    /// Tries all addresses at once. If none belongs to this node's quorum, introductions go to the largest quorum. So a
    /// new node does not keep reaching itself through a name that resolves to all controllers.
    async fn dial_any(&self, addresses: Vec<SocketAddr>) -> Result<(Open, Report), Unreached> {
        let attempt = |(place, at)| {
            let target = self.clone();
            async move { (place, target.dial_at(at).await) }
        };
        let mut attempts: JoinSet<_> =
            addresses.into_iter().take(ADDRESSES_MAX).enumerate().map(attempt).collect();
        let (mut others, mut problem) = (Vec::new(), None);
        while let Some(Ok((place, outcome))) = attempts.join_next().await {
            match outcome {
                Ok((open, report)) if self.is_best(&report) => return Ok((open, report)),
                Ok((open, report)) => {
                    others.push(((Reverse(report.view.members.len()), place), (open, report)))
                }
                Err(error) => problem = problem.max(Some(error)),
            }
        }
        let best = others.into_iter().min_by_key(|(rank, _)| *rank);
        best.map(|(_, open)| open).ok_or(problem.unwrap_or(Unreached::Silent))
    }

    /// Whether no other address can be better. A bootstrap server without a leader may be this node itself.
    fn is_best(&self, report: &Report) -> bool {
        let has_company = report.view.leader.is_some() && report.view.members.len() > 1;
        report.quorum().is_some_and(|set| set.name() == self.quorum_name)
            && (self.node.is_some() || has_company)
    }

    async fn dial_at(&self, at: SocketAddr) -> Result<(Open, Report), Unreached> {
        let (open, report) = self.reach(at).await?;
        if let Some(wanted) = self.node.filter(|node| *node != report.node) {
            return Err(Unreached::OtherNode { wanted, found: report.node });
        }
        if self.purpose == Purpose::Members {
            let found = report.quorum().map(VoterSet::name).ok_or(Unreached::NoQuorum)?;
            if found != self.quorum_name {
                return Err(Unreached::OtherQuorum { wanted: self.quorum_name.clone(), found });
            }
        }
        Ok((open, report))
    }

    /// Connects with the settings of each listener that may have this address.
    async fn reach(&self, at: SocketAddr) -> Result<(Open, Report), Unreached> {
        let mut problem = Unreached::NoController;
        for security in self.credentials.for_address(&self.address) {
            let stream = connect(at, self.connect_timeout).await?;
            match timeout(REPORT_TIMEOUT, self.greet(stream, &security)).await {
                Ok(Ok(greeted)) => return Ok(greeted),
                Ok(Err(error)) => problem = problem.max(error),
                Err(_) => {}
            }
        }
        Err(problem)
    }

    /// Logs in, begins HTTP/2, and asks for the controller's report.
    async fn greet(
        &self,
        stream: TcpStream,
        security: &Security,
    ) -> Result<(Open, Report), Unreached> {
        let (streams, session) = enter(stream, &self.address, security, REPORT_TIMEOUT).await?;
        let socket = Arc::new(Semaphore::new(1));
        let place = Arc::clone(&socket).try_acquire_owned().map_err(|_| Unreached::NoController)?;
        let connection = Connection::new(streams, place);
        let refusal = Arc::clone(&connection.refusal);
        let endpoint = endpoint(url(&self.address)).map_err(|_| Unreached::NoController)?;
        let channel = endpoint.connect_with_connector_lazy(Once(Some(connection)));
        let peer = Peer::over(channel.clone(), channel);
        match peer.introduce(Report::anonymous().to_wire()).await.ok().and_then(Report::from_wire) {
            Some(report) => Ok((Open { peer, socket, session }, report)),
            None => Err(refusal
                .get()
                .cloned()
                .flatten()
                .map_or(Unreached::NoController, Unreached::Rejected)),
        }
    }

    /// Logs the problems that an operator may have to fix. The first start reports its own.
    fn tell(&self, problem: &Unreached) {
        let address = &self.address;
        match problem {
            Unreached::OtherNode { .. } | Unreached::OtherQuorum { .. } => tracing::warn!(
                address, %problem,
                "a connection for a controller has reached another node and was closed; if that lasts, check the \
                 name server, node.id and controller.quorum.*"
            ),
            Unreached::Rejected(_) => tracing::warn!(
                address, %problem,
                "this node and a controller do not accept each other; compare the settings of their controller listeners"
            ),
            Unreached::Lookup(_) | Unreached::NoController if !self.quorum_name.is_empty() => {
                tracing::info!(address, %problem, "a controller cannot be reached");
            }
            _ => {}
        }
    }
}

/// The addresses of `host:port`.
pub(crate) async fn addresses_of(address: &str, limit: Duration) -> io::Result<Vec<SocketAddr>> {
    let parsed = headwater_client::parse_bootstrap(address).map_err(io::Error::other)?;
    look_up(parsed.first().ok_or(io::ErrorKind::InvalidInput)?, Fallback::Any, limit).await
}

/// Opens a socket.
pub(crate) async fn connect(at: SocketAddr, limit: Duration) -> Result<TcpStream, Unreached> {
    let outcome = timeout(limit, TcpStream::connect(at)).await.map_err(|_| Unreached::Silent)?;
    outcome.map_err(|error| match error.kind() {
        io::ErrorKind::ConnectionRefused => Unreached::Refused,
        _ => Unreached::Network(error.to_string()),
    })
}

/// The error of a call that was not sent, because the connection had ended just before.
#[derive(Debug, thiserror::Error)]
#[error("the connection has ended")]
struct Ended;

/// Whether a call has certainly not left this node.
pub(crate) fn is_unsent(status: &tonic::Status) -> bool {
    std::iter::successors(std::error::Error::source(status), |error| error.source())
        .any(|error| error.is::<Ended>())
}

/// A connector that hands out one existing connection.
struct Once(Option<Connection>);

impl tonic::codegen::Service<Uri> for Once {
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
    use crate::grpc::stand_in::{StandIn, quorum_name, report};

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
        let (controller, at) = StandIn::start(report(1, Some("ours")));
        let line = Line::new(target(at));
        let first = line.peer().await.unwrap();
        controller.cut();
        let socket = Arc::clone(&line.state.borrow().open.as_ref().unwrap().socket);
        drop(socket.acquire().await);
        for (owner, problem) in [
            (
                report(2, Some("ours")),
                Unreached::OtherNode { wanted: BrokerId(1), found: BrokerId(2) },
            ),
            (
                report(1, Some("theirs")),
                Unreached::OtherQuorum {
                    wanted: quorum_name("ours"),
                    found: quorum_name("theirs"),
                },
            ),
            (report(1, None), Unreached::NoQuorum),
        ] {
            *controller.report.lock().unwrap() = owner;
            assert_eq!(line.peer().await.unwrap_err(), problem);
            assert!(is_unsent(&first.submit(CommandRequest::default()).await.unwrap_err()));
        }
        assert!(controller.commands.lock().unwrap().is_empty());
        *controller.report.lock().unwrap() = report(1, Some("ours"));
        line.peer().await.unwrap();
    }

    #[tokio::test]
    async fn all_addresses_of_a_name_are_tried() {
        let reports = [
            report(1, None),
            report(1, Some("theirs")),
            report(2, Some("ours")),
            report(1, Some("ours")),
        ];
        let addresses = reports.clone().map(|report| StandIn::start(report).1);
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
        let line = Line::new(target(socket.local_addr().unwrap()));
        assert_eq!(line.peer().await.unwrap_err(), Unreached::Refused);
        let _silent = socket.listen(1).unwrap();
        assert_eq!(line.peer().await.unwrap_err(), Unreached::NoController);
    }
}
