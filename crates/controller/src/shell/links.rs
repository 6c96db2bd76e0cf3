//! A controller's connections to the other members. All queues are bounded: messages that do not fit are dropped, and
//! Raft resends them.

use super::handle::{PendingCommand, SessionAnswer, stopped};
use super::input_queue::{Input, InputQueue};
use super::probes::Probes;
use crate::core::{MEMBERS_MAX, QuorumTimeouts, TICK, node_of, overloaded, unknown_outcome};
use crate::driver::Driver;
use crate::first_start::Report;
use crate::grpc::dial::{DialError, LazyConnection, Purpose, Target, is_unsent};
use crate::grpc::{
    CONNECT_TIMEOUT, CommandRequest, CommandResponse, Credentials, FollowRequest, HeartbeatRequest,
    HeartbeatResponse, RaftMessage, STREAM_QUEUE_MAX, SnapshotRequest,
};
use crate::sessions::{Heartbeat, SessionState};
use headwater_metadata::command::{CommandError, CommandOutcome, decode_outcome};
use headwater_types::{BrokerId, ErrorCode};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::Status;

/// The minimum and maximum backoff before a link reconnects.
const BACKOFF_MIN: Duration = Duration::from_millis(10);
const BACKOFF_MAX: Duration = Duration::from_millis(500);

/// If a stream breaks after lasting this long, it reconnects at once and its backoff is reset.
const BACKOFF_RESET_AFTER: Duration = Duration::from_secs(2);

/// How often a node sends its `Report` to the controllers until the leader confirms that it is a member.
pub(super) const INTRODUCE_EVERY: Duration = TICK.saturating_mul(2);

/// The maximum number of forwarded commands that wait for the leader's response.
const FORWARDS_MAX: usize = 1_000;

/// A safety limit on this broker's heartbeats in flight. Normally there is at most one.
const HEARTBEATS_MAX: usize = 16;

/// How long a forwarded command may take.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(30);

/// How long the response to a forwarded command waits for this node's own metadata to catch up.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// The backoff before a command is forwarded again, after the other node did not accept it.
const FORWARD_BACKOFF: Duration = Duration::from_millis(50);

/// The configured controller addresses (`host:port`), and the settings for connecting to them.
#[derive(Debug, Default)]
pub(super) struct LinkConfig {
    /// The addresses from `controller.quorum.voters`. They override the addresses in the metadata.
    pub(super) voters: BTreeMap<BrokerId, String>,
    pub(super) bootstrap: BTreeSet<String>,
    pub(super) connect_timeout: Option<Duration>,
    pub(super) broker_listener: String,
    pub(super) credentials: Arc<Credentials>,
}

/// This node's connections to the other quorum members.
pub(super) struct Links {
    config: LinkConfig,
    timeouts: QuorumTimeouts,
    links: BTreeMap<BrokerId, Link>,
    /// The connections to the bootstrap servers. They are keyed by address, because any node may be behind an address.
    bootstrap: BTreeMap<String, Introducer>,
    probes: Probes,
    /// The streams that observers without a listener have opened, by Raft id.
    observers: BTreeMap<u64, mpsc::Sender<Result<RaftMessage, Status>>>,
    /// The name of this node's quorum, once it has one.
    quorum_name: String,
    /// This node's Raft id, set only if it has no controller listener. It then receives its Raft messages through
    /// `Follow` calls to the controllers.
    follows_as: Option<u64>,
    input_queue: InputQueue,
    /// Limits the number of forwarded commands in flight.
    forwards: Arc<Semaphore>,
    /// Heartbeats have their own permits, so that commands cannot delay them.
    heartbeats: Arc<Semaphore>,
}

/// The connections to one controller. Its tasks end when it is dropped.
struct Link {
    address: String,
    connection: LazyConnection,
    /// A separate connection for commands. Each connection allows only so many concurrent calls, and slow commands must
    /// not block the other calls.
    commands: LazyConnection,
    introducer: Introducer,
    queue: mpsc::Sender<RaftMessage>,
    _tasks: JoinSet<()>,
}

/// A connection over which this node exchanges `Report`s with the controller at one address.
struct Introducer {
    connection: LazyConnection,
    /// Allows only one report exchange in flight, so that responses arrive in order.
    in_flight: Arc<Semaphore>,
}

impl Links {
    /// Creates the links to the controllers. Each connects only when it has something to send. Must be called within a
    /// tokio runtime.
    pub(super) fn open(
        config: LinkConfig,
        mut timeouts: QuorumTimeouts,
        input_queue: InputQueue,
    ) -> Self {
        timeouts.retry_backoff = timeouts.retry_backoff.clamp(BACKOFF_MIN, BACKOFF_MAX);
        timeouts.request = timeouts.request.max(TICK);
        let mut links = Self {
            config,
            timeouts,
            links: BTreeMap::new(),
            bootstrap: BTreeMap::new(),
            probes: Probes::default(),
            observers: BTreeMap::new(),
            quorum_name: String::new(),
            follows_as: None,
            input_queue,
            forwards: Arc::new(Semaphore::new(FORWARDS_MAX)),
            heartbeats: Arc::new(Semaphore::new(HEARTBEATS_MAX)),
        };
        links.reconnect_all();
        links
    }

    /// Records that this node has joined a quorum, and reconnects under that quorum's name.
    pub(super) fn join(&mut self, quorum_name: String, follows_as: Option<u64>) {
        (self.quorum_name, self.follows_as) = (quorum_name, follows_as);
        self.reconnect_all();
    }

    /// Replaces all connections, so that they verify peers against this node's current quorum.
    fn reconnect_all(&mut self) {
        let bootstrap = self.config.bootstrap.iter();
        self.bootstrap = bootstrap
            .map(|address| (address.clone(), self.new_introducer(address, None)))
            .collect();
        let known = std::mem::take(&mut self.links).into_iter();
        self.route(known.map(|(node, link)| (node, link.address)).collect());
    }

    /// Updates the links to match `controllers` plus the configured voters, and drops all other links.
    pub(super) fn route(&mut self, mut controllers: BTreeMap<BrokerId, String>) {
        controllers.extend(self.config.voters.clone());
        self.links.retain(|node, link| controllers.get(node) == Some(&link.address));
        controllers.retain(|node, _| !self.links.contains_key(node));
        for (node, address) in controllers {
            self.links.insert(node, self.new_link(node, address));
        }
    }

    fn new_link(&self, node: BrokerId, address: String) -> Link {
        let [connection, commands] =
            [(); 2].map(|()| self.new_connection(&address, Some(node), Purpose::Members));
        let (queue, waiting) = mpsc::channel(STREAM_QUEUE_MAX);
        let (mut tasks, pause) = (JoinSet::new(), self.timeouts.retry_backoff);
        tasks.spawn(send_messages(
            address.clone(),
            connection.clone(),
            waiting,
            self.inputs().clone(),
            pause,
        ));
        if let Some(from) = self.follows_as {
            let request = FollowRequest { cluster_id: self.quorum_name.clone(), from };
            tasks.spawn(follow(connection.clone(), request, self.input_queue.clone(), pause));
        }
        Link {
            introducer: self.new_introducer(&address, Some(node)),
            address,
            connection,
            commands,
            queue,
            _tasks: tasks,
        }
    }

    fn new_introducer(&self, address: &str, node: Option<BrokerId>) -> Introducer {
        Introducer {
            connection: self.new_connection(address, node, Purpose::Introductions),
            in_flight: Arc::new(Semaphore::new(1)),
        }
    }

    fn new_connection(
        &self,
        address: &str,
        node: Option<BrokerId>,
        purpose: Purpose,
    ) -> LazyConnection {
        LazyConnection::new(Target {
            address: address.to_owned(),
            node,
            quorum_name: self.quorum_name.clone(),
            purpose,
            connect_timeout: self.config.connect_timeout.unwrap_or(CONNECT_TIMEOUT),
            credentials: Arc::clone(&self.config.credentials),
        })
    }

    /// Returns each address to which this node sends its `Report`, with the connection to use.
    fn introducers(&self) -> impl Iterator<Item = (&String, &Introducer)> {
        let others = self.links.values().filter(|link| !self.bootstrap.contains_key(&link.address));
        others.map(|link| (&link.address, &link.introducer)).chain(&self.bootstrap)
    }

    /// The last connection error for each address to which this node could not send its `Report`.
    pub(super) fn dial_errors(&self) -> BTreeMap<String, String> {
        self.introducers()
            .filter_map(|(address, introducer)| {
                Some((address.clone(), introducer.connection.last_error()?.to_string()))
            })
            .collect()
    }

    /// The controllers at an address.
    pub(super) fn nodes_at(&self, address: &str) -> impl Iterator<Item = BrokerId> {
        self.links.iter().filter(move |(_, link)| link.address == address).map(|(node, _)| *node)
    }

    fn link(&self, raft_id: u64) -> Option<&Link> {
        self.links.get(&node_of(raft_id))
    }

    fn observer(&self, raft_id: u64) -> Option<&mpsc::Sender<Result<RaftMessage, Status>>> {
        self.observers.get(&raft_id).filter(|stream| !stream.is_closed())
    }

    /// Whether an observer's stream is open, or there is no room for one. A second node with the same Raft id must not
    /// replace it, because that node may be running on a copied metadata directory.
    pub(super) fn refuses_observer(&mut self, raft_id: u64) -> bool {
        self.observers.retain(|_, stream| !stream.is_closed());
        self.observers.len() >= MEMBERS_MAX || self.observers.contains_key(&raft_id)
    }

    /// Registers `stream` for the Raft messages to an observer.
    pub(super) fn add_observer(
        &mut self,
        raft_id: u64,
        stream: mpsc::Sender<Result<RaftMessage, Status>>,
    ) {
        self.observers.insert(raft_id, stream);
    }

    /// Updates the probes that detect a dead broker by its closed port. Every controller runs them, because it may
    /// become the active one.
    pub(super) fn probe_brokers<T>(&mut self, driver: &Driver<T>) {
        if self.follows_as.is_none() {
            let has_stream =
                |raft_id| self.observers.get(&raft_id).is_some_and(|one| !one.is_closed());
            self.probes.update(
                driver.image(),
                &self.config.broker_listener,
                has_stream,
                |broker| driver.may_probe(broker),
                &self.input_queue.inputs,
            );
        }
    }

    pub(super) fn send(&self, message: RaftMessage) {
        if let Some(stream) = self.observer(message.to) {
            let _ = stream.try_send(Ok(message));
        } else if let Some(link) = self.link(message.to) {
            let _ = link.queue.try_send(message);
        }
    }

    /// Requests a snapshot chunk from a voter.
    pub(super) fn fetch(&self, from: u64, request: SnapshotRequest) {
        let Some(Link { connection, .. }) = self.link(from) else { return };
        let (connection, inputs, timeout) =
            (connection.clone(), self.inputs().clone(), self.timeouts.request);
        tokio::spawn(async move {
            let answer = async {
                connection.peer().await.ok()?.snapshot(request).await.ok()?.message().await.ok()?
            };
            // The driver retries if the chunk does not arrive.
            if let Ok(Some(chunk)) = tokio::time::timeout(timeout, answer).await {
                let _ = inputs.send(Input::Chunk(from, chunk)).await;
            }
        });
    }

    /// Forwards a command to the leader, without retrying. The command comes back as [`Input::NotAccepted`] if the
    /// receiver certainly did not accept it, and is rejected if too many forwarded commands are pending. `applied` is
    /// the end offset of the metadata that this node has applied.
    pub(super) fn forward(
        &self,
        leader: u64,
        mut request: PendingCommand,
        mut applied: watch::Receiver<i64>,
    ) {
        let Some(Link { commands, .. }) = self.link(leader) else {
            return request.caller.respond(Err(no_leader()));
        };
        let Ok(permit) = Arc::clone(&self.forwards).try_acquire_owned() else {
            return request.caller.respond(Err(overloaded()));
        };
        let (connection, inputs) = (commands.clone(), self.inputs().clone());
        let message = CommandRequest {
            cluster_id: self.quorum_name.clone(),
            command: request.command.encode().into(),
            ..Default::default()
        };
        request.caller.set_drop_error(unknown_outcome);
        tokio::spawn(async move {
            let (outcome, offset) = submit(&connection, message).await;
            if matches!(&outcome, Err(error) if error.code == ErrorCode::NotController) {
                request.caller.set_drop_error(stopped);
                tokio::time::sleep(FORWARD_BACKOFF).await;
                // If the receiver is gone, the request is dropped, and dropping it responds to the caller.
                let _ = inputs.send(Input::NotAccepted(request)).await;
                return;
            }
            // Wait until this node's metadata includes the command. Respond even if that times out, because the
            // command's outcome is known.
            let includes = applied.wait_for(|end| *end >= offset);
            let _ = tokio::time::timeout(APPLY_TIMEOUT, includes).await;
            request.caller.respond(outcome);
            drop(permit);
        });
    }

    /// Sends a broker's heartbeat to the leader.
    pub(super) fn heartbeat(&self, leader: u64, heartbeat: &Heartbeat, answer: SessionAnswer) {
        let Some(Link { connection, .. }) = self.link(leader) else {
            return answer(Err(no_leader()));
        };
        let Ok(permit) = Arc::clone(&self.heartbeats).try_acquire_owned() else {
            return answer(Err(overloaded()));
        };
        let (connection, timeout) = (connection.clone(), self.timeouts.request);
        let request = HeartbeatRequest {
            broker_id: heartbeat.broker.0,
            broker_epoch: heartbeat.epoch,
            applied_offset: heartbeat.applied.0,
            ..Default::default()
        };
        tokio::spawn(async move {
            let response = async { connection.peer().await.ok()?.heartbeat(request).await.ok() };
            answer(match tokio::time::timeout(timeout, response).await {
                Ok(Some(response)) => read_session(&response),
                Ok(None) | Err(_) => Err(no_leader()),
            });
            drop(permit);
        });
    }

    /// The channel that receives completed disk jobs.
    pub(super) fn inputs(&self) -> &mpsc::Sender<Input> {
        &self.input_queue.inputs
    }

    /// Sends this node's report to every controller.
    pub(super) fn introduce_to_all(&self, report: &Report) {
        self.introduce(report, |_| true);
    }

    /// Sends this node's report to the selected addresses, except those to which an earlier report is still in flight.
    pub(super) fn introduce(&self, report: &Report, is_selected: impl Fn(&String) -> bool) {
        let (report, timeout) = (report.to_wire(), self.timeouts.request);
        for (address, introducer) in self.introducers().filter(|(address, _)| is_selected(address))
        {
            let Ok(permit) = Arc::clone(&introducer.in_flight).try_acquire_owned() else {
                continue;
            };
            let (address, connection) = (address.clone(), introducer.connection.clone());
            let (inputs, report) = (self.inputs().clone(), report.clone());
            tokio::spawn(async move {
                if let Ok(peer) = connection.peer().await
                    && let Ok(Ok((responder, answer))) =
                        tokio::time::timeout(timeout, peer.exchange_reports(report)).await
                    && let Some(answer) = Report::from_wire(answer)
                {
                    let _ = inputs.send(Input::Report(address, responder, Box::new(answer))).await;
                }
                drop(permit);
            });
        }
    }
}

/// Sends a command once. Returns its outcome, and a metadata end offset that includes the command.
async fn submit(connection: &LazyConnection, message: CommandRequest) -> (CommandOutcome, i64) {
    let Ok(peer) = connection.peer().await else { return (Err(no_leader()), 0) };
    match tokio::time::timeout(FORWARD_TIMEOUT, peer.submit(message)).await {
        Ok(Ok(CommandResponse { reply, offset, .. })) => {
            (decode_outcome(&reply).unwrap_or_else(|_| Err(unknown_outcome())), offset)
        }
        Ok(Err(status)) if is_unsent(&status) => (Err(no_leader()), 0),
        Ok(Err(_)) | Err(_) => (Err(unknown_outcome()), 0),
    }
}

/// The error for a command that no active controller has accepted.
pub(super) fn no_leader() -> CommandError {
    CommandError::new(
        ErrorCode::NotController,
        "There is no active controller at present. An election needs most of the voters.",
    )
}

/// Converts a heartbeat's result to its wire format.
pub(super) fn write_session(state: Result<SessionState, CommandError>) -> HeartbeatResponse {
    let (error_code, fenced) = match state {
        Ok(state) => (0, state == SessionState::Fenced),
        Err(error) => (error.code.code().into(), false),
    };
    HeartbeatResponse { error_code, fenced, caught_up: !fenced, ..Default::default() }
}

fn read_session(response: &HeartbeatResponse) -> Result<SessionState, CommandError> {
    match (response.error_code, response.fenced) {
        (0, true) => Ok(SessionState::Fenced),
        (0, false) => Ok(SessionState::Active),
        (code, _) => {
            let code = i16::try_from(code).ok().and_then(ErrorCode::from_code);
            Err(CommandError::bare(code.unwrap_or(ErrorCode::UnknownServerError)))
        }
    }
}

/// Receives a controller's messages for this node, and connects again when the stream ends.
async fn follow(
    connection: LazyConnection,
    request: FollowRequest,
    input_queue: InputQueue,
    first_pause: Duration,
) {
    let mut pause = first_pause;
    loop {
        if let Ok(peer) = connection.peer().await
            && let Ok(mut messages) = peer.follow(request.clone()).await
        {
            while let Ok(Some(message)) = messages.message().await {
                input_queue.followed_message(message);
                pause = first_pause;
            }
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(BACKOFF_MAX);
    }
}

/// Carries messages to a peer, and connects again when the stream breaks. It does so even if there is no
/// message: a port that refuses the connection shows at once that the peer's process is gone.
async fn send_messages(
    address: String,
    connection: LazyConnection,
    mut queue: mpsc::Receiver<RaftMessage>,
    inputs: mpsc::Sender<Input>,
    first_pause: Duration,
) {
    let Some(mut next) = queue.recv().await.map(Some) else { return };
    let mut pause = first_pause;
    loop {
        let begun = Instant::now();
        match connection.peer().await {
            Ok(peer) => {
                let (sender, stream) = peer.messages();
                if let Some(message) = next.take() {
                    let _ = sender.try_send(message);
                }
                tokio::pin!(stream);
                loop {
                    tokio::select! {
                        _ = &mut stream => break,
                        message = queue.recv() => match message {
                            Some(message) => drop(sender.try_send(message)),
                            None => return,
                        },
                    }
                }
            }
            // Ignore a full input queue, because the next connection attempt reports the refusal again.
            Err(DialError::Refused) => {
                drop(inputs.try_send(Input::ConnectionRefused(address.clone())))
            }
            Err(_) => {}
        }
        if begun.elapsed() > BACKOFF_RESET_AFTER {
            pause = first_pause;
        } else {
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(BACKOFF_MAX);
        }
        // Keep only the newest queued message, because it supersedes the older ones.
        while let Ok(message) = queue.try_recv() {
            next = Some(message);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::handle::{Caller, Target};
    use super::*;
    use crate::core::raft_id_of;
    use crate::driver::Incarnation;
    use crate::grpc::mock::{MockController, quorum_name, report};
    use headwater_metadata::command::{Command, CommandReply, CreateTopics};
    use std::net::TcpListener;
    use std::sync::mpsc::channel;
    use tokio::sync::oneshot;

    #[tokio::test]
    async fn a_command_whose_answer_is_lost_is_not_sent_again() {
        let (leader, address) = MockController::start(report(1, Some("ours")));
        let address = address.to_string();
        let node = BrokerId(1);
        let (input_queue, mut inputs) = InputQueue::open(Arc::default(), Incarnation::new(1));
        let config = LinkConfig { voters: [(node, address)].into(), ..LinkConfig::default() };
        let mut links = Links::open(config, QuorumTimeouts::default(), input_queue);
        links.join(quorum_name("ours"), None);
        let mut forward = async |command: &Command| {
            let (answer, answered) = oneshot::channel();
            let caller = Caller::new(Box::new(move |outcome| drop(answer.send(outcome))));
            let request = PendingCommand { command: command.clone(), caller, target: Target::Here };
            links.forward(raft_id_of(node), request, watch::Sender::default().subscribe());
            tokio::select! {
                outcome = answered => outcome.unwrap(),
                _ = inputs.recv() => panic!("the command has come back to be forwarded again"),
            }
        };
        let (lost, next) =
            (Command::CreateTopics(CreateTopics::default()), Command::DescribeQuorum);
        assert_eq!(forward(&lost).await, Err(unknown_outcome()));
        assert_eq!(forward(&next).await, Ok(CommandReply::Done), "the link connects again");
        assert_eq!(*leader.commands.lock().unwrap(), [lost.encode(), next.encode()]);
    }

    #[test]
    fn forwarded_commands_are_bounded_and_all_are_answered() {
        // The leader accepts connections and never answers.
        let leader = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = leader.local_addr().unwrap().to_string();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let entered = runtime.enter();
        let node = BrokerId(1);
        let (input_queue, _inputs) = InputQueue::open(Arc::default(), Incarnation::new(1));
        let config = LinkConfig { voters: [(node, address)].into(), ..LinkConfig::default() };
        let links = Links::open(config, QuorumTimeouts::default(), input_queue);
        let command = Command::CreateTopics(CreateTopics::default());
        let (sender, answers) = channel();
        let forward = || {
            let sender = sender.clone();
            let answer = move |outcome: CommandOutcome| {
                sender.send(outcome.unwrap_err().code).unwrap();
            };
            let caller = Caller::new(Box::new(answer));
            let request = PendingCommand { command: command.clone(), caller, target: Target::Here };
            links.forward(raft_id_of(node), request, watch::Sender::default().subscribe());
        };
        (0..FORWARDS_MAX).for_each(|_| forward());
        assert!(answers.try_recv().is_err(), "all of them wait");
        forward();
        assert_eq!(answers.try_recv(), Ok(ErrorCode::ThrottlingQuotaExceeded));
        drop(entered);
        drop(runtime);
        let stopped: Vec<_> = answers.try_iter().collect();
        assert_eq!(stopped, vec![ErrorCode::RequestTimedOut; FORWARDS_MAX]);
    }
}
