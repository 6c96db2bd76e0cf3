//! A node in a networked quorum: it bootstraps a quorum or joins one, then runs as a voter or an observer.

use super::handle::{ControllerHandle, ControllerRequest, OnCommitted, QUEUE_MAX, Shared, lock};
use super::input_queue::{Input, InputQueue, refuse};
use super::links::{INTRODUCE_EVERY, LinkConfig, Links};
use super::other_controllers::check_survivor;
use super::runner::{Runner, StartError, ThreadEnvironment, random_id};
use crate::core::{MEMBERS_MAX, QuorumTimeouts};
use crate::driver::{ControllerOptions, Incarnation, Membership, OpenError, PeerSettings};
use crate::first_start::{
    FirstStart, FirstVoters, MetadataDir, MetadataDirError, Next, Obstacle, Profile, Stage,
    VoterSet,
};
use crate::grpc::{Acceptor, Credentials, Guard, Metadata, Peer, router, url};
use headwater_client::Security;
use headwater_metadata::command::CommandError;
use headwater_metadata::image::Endpoint;
use headwater_types::{BrokerId, ErrorCode, Uuid};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{TcpListener, ToSocketAddrs, UdpSocket};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::Instant;

/// The maximum number of connections to a controller listener. It allows four per member: up to three in use, and one
/// left over from before the member restarted.
const CONNECTIONS_MAX: usize = 4 * MEMBERS_MAX;

/// The shortest interval at which a node asks the other first voters.
const INTRODUCE_EVERY_MIN: Duration = Duration::from_millis(2);

/// How a node finds its quorum, and its role in it.
#[derive(Debug)]
pub struct QuorumOptions {
    /// `host:port` of each voter in `controller.quorum.voters`. This node's own is not used.
    pub voters: BTreeMap<BrokerId, String>,
    /// `host:port` of each of `controller.quorum.bootstrap.servers`.
    pub bootstrap: BTreeSet<String>,
    /// Whether a node with an empty metadata directory may bootstrap a cluster. Otherwise it only joins one.
    pub may_begin: bool,
    /// The controller listener that other nodes connect to. `None` for a broker-only node.
    pub listener: Option<TcpListener>,
    /// The node's description of itself.
    pub profile: Profile,
    /// While this node is the active controller, it fences a broker that sends no heartbeat for this long.
    pub session_timeout: Duration,
    /// The timeouts of elections and requests.
    pub timeouts: QuorumTimeouts,
}

/// Additional network settings of a quorum member.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct QuorumNetwork {
    /// Additional listeners that work like [`QuorumOptions::listener`], but are not advertised.
    pub more_listeners: Vec<TcpListener>,
    /// The timeout for connecting to one address. The default is 2 s.
    pub connect_timeout: Option<Duration>,
    /// The name of the listener that brokers use between themselves.
    pub broker_listener: String,
    /// The TLS and SASL settings for connecting to each listener in `controller.listener.names`, in that order. If
    /// empty, this node uses plain TCP.
    pub credentials: Vec<(String, Security)>,
    /// Each listener's authentication and authorization: first for [`QuorumOptions::listener`], then for
    /// `more_listeners`. If empty, all listeners admit any caller.
    pub guards: Vec<Arc<dyn Guard>>,
}

impl QuorumOptions {
    fn first_voters(&self) -> FirstVoters {
        if !self.may_begin || self.listener.is_none() {
            FirstVoters::None
        } else if self.voters.len() <= 1 && !self.bootstrap.is_empty() {
            // Prefer the bootstrap servers to a list of one voter, which may be left over from when this node was a
            // single-node cluster.
            FirstVoters::At(self.bootstrap.clone())
        } else {
            FirstVoters::Nodes(self.voters.keys().copied().collect())
        }
    }

    fn check_addresses(&self, own: BrokerId) -> Result<(), MemberError> {
        let voters =
            self.voters.iter().filter(|(node, _)| **node != own).map(|(_, address)| address);
        let advertised = self.profile.endpoint.as_ref().map(Endpoint::address);
        voters.chain(&self.bootstrap).chain(&advertised).try_for_each(|address| {
            Peer::check(&url(address)).map_err(|error| MemberError::Address {
                address: address.clone(),
                reason: error.to_string(),
            })
        })
    }
}

/// Why a quorum member failed to start.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    /// The controller cannot start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// An address cannot be used.
    #[error("the address {address:?} of a controller cannot be used: {reason}")]
    Address {
        /// The address.
        address: String,
        /// Why it cannot be used.
        reason: String,
    },
    /// The listener cannot be used.
    #[error("the controller's listener cannot be used: {0}")]
    Listener(std::io::Error),
}

/// Why a member stopped before it belonged to a quorum.
#[derive(Debug, thiserror::Error)]
enum FirstStartError {
    #[error(transparent)]
    MetadataDir(#[from] MetadataDirError),
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error("the controller's listener cannot be used: {0}")]
    Listener(#[from] std::io::Error),
    #[error("{0}")]
    Refused(String),
}

impl ControllerHandle {
    /// Starts a member of a quorum that other nodes can join.
    ///
    /// This returns before there is a leader. Commands are rejected until then. `on_committed` is called on the
    /// controller's thread.
    ///
    /// # Errors
    ///
    /// Another controller uses the directory, an address cannot be used, or the thread cannot be started.
    /// [`ControllerHandle::failure`] reports an unusable metadata directory.
    pub fn start_member(
        options: ControllerOptions,
        quorum: QuorumOptions,
        on_committed: OnCommitted,
    ) -> Result<(Self, JoinHandle<()>), MemberError> {
        let on_committed = super::lock::with_lock(&options, on_committed)?;
        Self::start_member_with(options, quorum, QuorumNetwork::default(), on_committed)
    }

    /// [`ControllerHandle::start_member`] with further settings. The caller must lock the log directory, as
    /// [`LogDir`](headwater_log::LogDir) does.
    ///
    /// # Errors
    ///
    /// The same as for `start_member`.
    pub fn start_member_with(
        options: ControllerOptions,
        quorum: QuorumOptions,
        network: QuorumNetwork,
        on_committed: OnCommitted,
    ) -> Result<(Self, JoinHandle<()>), MemberError> {
        quorum.check_addresses(options.node)?;
        for listener in quorum.listener.iter().chain(&network.more_listeners) {
            listener.set_nonblocking(true).map_err(MemberError::Listener)?;
        }
        let (sender, requests) = mpsc::channel(QUEUE_MAX);
        let shared = Arc::new(Shared::default());
        let seed = getrandom::u64().map_err(StartError::Random)?;
        let member = Member { options, quorum, network, seed, shared: Arc::clone(&shared) };
        let thread = std::thread::Builder::new()
            .name("headwater-controller".to_owned())
            .spawn(move || member.run(on_committed, requests))
            .map_err(StartError::Thread)?;
        Ok((Self::new(sender, shared), thread))
    }
}

/// A node that has not opened its metadata log yet.
struct Member {
    options: ControllerOptions,
    quorum: QuorumOptions,
    network: QuorumNetwork,
    seed: u64,
    shared: Arc<Shared>,
}

impl Member {
    fn run(self, on_committed: OnCommitted, mut requests: mpsc::Receiver<ControllerRequest>) {
        let shared = Arc::clone(&self.shared);
        let outcome = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let failure = match outcome {
            Ok(runtime) => {
                let outcome = runtime.block_on(self.become_member(on_committed, &mut requests));
                match outcome {
                    Ok(Some(runner)) => return runner.run_in(&runtime, requests),
                    Ok(None) => None,
                    Err(error) => Some(error.to_string()),
                }
            }
            Err(error) => Some(error.to_string()),
        };
        if let Some(error) = &failure {
            tracing::error!(error, "the controller stops");
        }
        *lock(&shared.failure) = failure;
        Runner::refuse_all(&mut requests);
    }

    /// Bootstraps or joins a quorum, then opens the metadata directory. Returns `None` if the node is stopped before
    /// that.
    async fn become_member(
        self,
        on_committed: OnCommitted,
        requests: &mut mpsc::Receiver<ControllerRequest>,
    ) -> Result<Option<Runner>, FirstStartError> {
        let Self { mut options, quorum, network, seed, shared } = self;
        let first = quorum.first_voters();
        let QuorumOptions {
            mut voters,
            bootstrap,
            listener,
            profile,
            session_timeout,
            timeouts,
            ..
        } = quorum;
        voters.remove(&options.node);
        let settings = PeerSettings { voters: voters.clone(), bootstrap: bootstrap.clone() };
        let incarnation = Incarnation::new(seed);
        let addresses = voters.values().chain(&bootstrap).cloned().collect();
        let is_only_local =
            bootstrap.len() == 1 && bootstrap.iter().all(|address| is_local(address));
        let (input_queue, mut inputs) = InputQueue::open(Arc::clone(&shared), incarnation);
        let QuorumNetwork { more_listeners, connect_timeout, broker_listener, credentials, guards } =
            network;
        let metadata = Some(newest_image(&shared));
        let credentials = Arc::new(Credentials {
            listeners: credentials,
            configured: addresses,
            metadata,
            incarnation,
        });
        let configured = LinkConfig {
            voters,
            bootstrap,
            connect_timeout,
            broker_listener,
            credentials: Arc::clone(&credentials),
        };
        let mut links = Links::open(configured, timeouts, input_queue.clone());
        let listens = listener.is_some();
        let mut guards = guards.into_iter();
        for listener in listener.into_iter().chain(more_listeners) {
            serve(listener, guards.next(), input_queue.clone(), Arc::clone(&shared))?;
        }
        let new = (Uuid::from_random(random_id()), options.initialize.cluster_id.clone());
        let (folder, record) =
            MetadataDir::open(Arc::clone(&options.disk), &options.log_folder, options.node, new)?;
        let mut first_start = FirstStart::with_profile(options.node, first, record, profile);
        if is_only_local {
            first_start.trust_single_address();
        }
        let agreed = form_or_join_quorum(
            &mut first_start,
            &folder,
            &mut links,
            &mut inputs,
            requests,
            &shared,
        );
        let Some(set) = agreed.await? else { return Ok(None) };
        if folder.is_newly_recovered(&set)?
            && let Some(reason) =
                check_survivor(&first_start.report(), &credentials, timeouts.request).await
        {
            return Err(FirstStartError::Refused(reason));
        }
        options.initialize.cluster_id = set.cluster_id.clone();
        first_start.fit_level(&mut options.initialize);
        let membership = Membership { timeouts, ..first_start.membership(&set) };
        input_queue.identify_as(first_start.report());
        links.join(set.name(), (!listens).then_some(membership.raft_id));
        let env = ThreadEnvironment::member(on_committed, shared, links, inputs);
        let mut runner = Runner::open_member(options, membership, settings, seed, env)?;
        runner.keep_sessions(session_timeout);
        Ok(Some(runner))
    }
}

/// Whether `host:port` resolves only to this machine's own interfaces. This is checked by binding a socket, which
/// succeeds only for a local address.
fn is_local(address: &str) -> bool {
    address.to_socket_addrs().is_ok_and(|mut all| {
        all.all(|one| one.ip().is_loopback() || UdpSocket::bind((one.ip(), 0)).is_ok())
    })
}

fn newest_image(shared: &Arc<Shared>) -> Metadata {
    let shared = Arc::clone(shared);
    Arc::new(move || Arc::clone(&lock(&shared.image)))
}

/// The newest image, or an empty one while the controller catches up, because stale metadata may lack a deny ACL.
fn caught_up_image(shared: &Arc<Shared>) -> Metadata {
    let (shared, newest, empty) = (Arc::clone(shared), newest_image(shared), Arc::default());
    Arc::new(move || if shared.caught_up.get().is_some() { newest() } else { Arc::clone(&empty) })
}

/// Spawns the gRPC server that handles requests from other nodes. It runs until the Tokio runtime shuts down.
fn serve(
    listener: TcpListener,
    guard: Option<Arc<dyn Guard>>,
    input_queue: InputQueue,
    shared: Arc<Shared>,
) -> Result<(), std::io::Error> {
    let (metadata, permits) = (newest_image(&shared), Arc::new(Semaphore::new(CONNECTIONS_MAX)));
    let acls = caught_up_image(&shared);
    let refused = move |reason, detail: &str| shared.refused.record(reason, detail);
    let incoming = Acceptor { guard, metadata, acls, permits, on_refused: refused }
        .open(tokio::net::TcpListener::from_std(listener)?);
    let server = router(Arc::new(input_queue)).serve_with_incoming(incoming);
    tokio::spawn(async move {
        if let Err(error) = server.await {
            tracing::error!(%error, "the controller's listener has failed");
        }
    });
    Ok(())
}

/// Polls the controllers until this node has formed a quorum with them, or their quorum has added it.
async fn form_or_join_quorum(
    first_start: &mut FirstStart,
    dir: &MetadataDir,
    links: &mut Links,
    inputs: &mut mpsc::Receiver<Input>,
    requests: &mut mpsc::Receiver<ControllerRequest>,
    shared: &Shared,
) -> Result<Option<VoterSet>, FirstStartError> {
    let (mut progressed, mut asked) = (Instant::now(), None);
    let mut logged = String::new();
    loop {
        if let Some(reason) = first_start.failure() {
            return Err(FirstStartError::Refused(reason));
        }
        let obstacles = match first_start.next() {
            Next::Vote(set) => return Ok(Some(set)),
            Next::Write(record) => {
                dir.save(&record)?;
                if let Stage::Prepared(set) = &record.stage {
                    let voters: Vec<_> = set.voters.iter().map(|voter| voter.node.0).collect();
                    tracing::info!(id = set.cluster_id, ?voters, "a new cluster begins");
                }
                first_start.written(record);
                progressed = Instant::now();
                continue;
            }
            Next::Wait(obstacles) => obstacles,
        };
        let reason = first_start.describe_with(&obstacles, &links.dial_errors());
        // Voters that start together are only moments apart, so the interval starts short. A node that joins keeps the
        // full interval, because it counts the leader's refusals to measure time.
        let is_forming = !obstacles.is_empty()
            && obstacles.values().all(|it| matches!(it, Obstacle::Silent | Obstacle::NotReady))
            && first_start.controllers().is_empty();
        let shortest = if is_forming { INTRODUCE_EVERY_MIN } else { INTRODUCE_EVERY };
        let turn = asked.map_or(progressed, |at: Instant| {
            at + (at.saturating_duration_since(progressed) / 2).clamp(shortest, INTRODUCE_EVERY)
        });
        tokio::select! {
            () = tokio::time::sleep_until(turn) => {
                asked = Some(Instant::now());
                links.route(first_start.controllers());
                links.introduce_to_all(&first_start.report());
                if reason != logged {
                    tracing::info!("the first start waits: {reason}");
                    logged = reason;
                }
            }
            input = inputs.recv() => match input {
                Some(Input::Report(address, _, report)) => first_start.take_from(&address, *report),
                Some(Input::Introduction(_, _, reply)) => {
                    let _ = reply.send(Ok(first_start.report().to_wire()));
                }
                Some(Input::Command(_, _, reply, _)) => refuse(reply, waiting(&reason)),
                // All other inputs need a quorum, and there is none yet.
                _ => {}
            },
            request = requests.recv() => match request {
                Some(request) => request.refuse(waiting(&reason)),
                None => return Ok(None),
            },
            () = shared.stop.notified() => return Ok(None),
        }
    }
}

fn waiting(reason: &str) -> CommandError {
    CommandError::new(
        ErrorCode::NotController,
        format!("The controllers have not started yet: {reason}"),
    )
}
