//! The broker and its controller: how committed metadata reaches the node, and how the broker registers.
//!
//! Without a quorum in its settings the node is standalone, and its metadata is complete once its controller has
//! started. Otherwise the broker waits for an active controller, and registers with it.

use crate::acceptor::BoundListener;
use crate::mailbox::Message;
use crate::shared::Shared;
use crate::start::{PreparedBroker, StartError, endpoints};
use crate::trust::guards;
use crate::{changes, first_users, min_isr};
use headwater_controller::core::SnapshotEvery;
use headwater_controller::first_start::Profile;
use headwater_controller::{
    Committed, ControllerHandle, ControllerOptions, QuorumNetwork, QuorumOptions, QuorumTimeouts,
    VoterStatus,
};
use headwater_log::{Disk, LogDirError, inspect_log_dir};
use headwater_metadata::command::{Command, CommandError, CommandOutcome, CommandReply};
use headwater_metadata::config::{BrokerConfig, Layers, ServerConfig};
use headwater_metadata::image::{Endpoint, Image, Vote};
use headwater_node::quorum::{QuorumReplica, QuorumSource, QuorumStatus};
use headwater_node::{Node, Outbox, start};
use headwater_types::{BrokerId, DirectoryId, ErrorCode};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The backoff before a broker retries a request that the quorum could not serve.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);
const RETRY_BACKOFF_MIN: Duration = Duration::from_millis(1);

/// Reads the metadata quorum's state from this node's controller, once that controller has started.
#[derive(Default)]
pub(crate) struct QuorumView {
    source: OnceLock<Source>,
}

struct Source {
    controller: ControllerHandle,
    me: BrokerId,
    directory: DirectoryId,
    /// The endpoint of this node's controller, or `None` if it has no listener.
    endpoint: Option<Endpoint>,
}

impl QuorumSource for QuorumView {
    fn is_left_behind(&self) -> bool {
        self.source.get().is_some_and(|Source { controller, .. }| {
            (controller.stalled().is_some() || controller.disk().hangs())
                && controller.quorum().high_watermark > controller.image().position().end
        })
    }

    fn epoch_with_two_leaders(&self) -> Option<i32> {
        Some(self.source.get()?.controller.metrics().epoch_with_two_leaders?.0)
    }

    fn status(&self) -> QuorumStatus {
        let Some(source) = self.source.get() else { return QuorumStatus::default() };
        let quorum = source.controller.quorum();
        let image = source.controller.image();
        let replica = |one: &VoterStatus| {
            let node = one.node();
            let recorded = image.member(node).map(|member| member.directory);
            let own = (node == source.me).then_some(source.directory);
            QuorumReplica {
                node,
                directory: recorded.or(own).unwrap_or(DirectoryId::ZERO),
                log_end: one.log_end.0,
                last_fetch_ms: -1,
                last_caught_up_ms: -1,
            }
        };
        QuorumStatus {
            leader: quorum.leader_node(),
            epoch: quorum.epoch.0,
            high_watermark: quorum.high_watermark.0,
            voters: quorum.voters.iter().map(replica).collect(),
            observers: quorum.observers.iter().map(replica).collect(),
            endpoints: source.endpoint.iter().map(|own| (source.me, vec![own.clone()])).collect(),
        }
    }
}

/// Builds the options for this node's controller. `cluster_id` is used only to bootstrap a new cluster.
pub(crate) fn controller_options(
    server: &ServerConfig,
    disk: &Arc<dyn Disk>,
    cluster_id: &str,
) -> ControllerOptions {
    let settings = BrokerConfig::resolve(Layers::at_start(server));
    ControllerOptions {
        disk: Arc::clone(disk),
        log_folder: server.metadata_log_dir.clone(),
        node: server.node_id,
        initialize: start::initialize(cluster_id.to_owned()),
        policy: start::policy(server),
        snapshot_every: SnapshotEvery {
            bytes: settings.metadata_snapshot_bytes,
            ..SnapshotEvery::default()
        },
    }
}

/// Starts the controller, and has the node apply the committed metadata. If this node is the only voter, it has all
/// metadata when this returns.
pub(crate) fn start_controller(
    prepared: &mut PreparedBroker,
    quorum: &QuorumView,
) -> Result<std::thread::JoinHandle<()>, StartError> {
    let mut listeners = std::mem::take(&mut prepared.controller_listeners).into_iter();
    let member =
        prepared.is_member.then(|| quorum_options(prepared, listeners.next())).transpose()?;
    let endpoint = member.as_ref().and_then(|member| member.profile.endpoint.clone());
    let PreparedBroker { shared, server, disk, cluster_id, .. } = prepared;
    let options = controller_options(server, disk, cluster_id);
    let follower = Arc::clone(shared);
    let (controller, thread) = match member {
        None => {
            let on_committed = Box::new(move |committed: &Committed| {
                // Do not log changes that arrive before the controller handle is set, because they were committed
                // before this start.
                let should_log = follower.controller.get().is_some();
                apply_metadata(&follower, committed, should_log);
            });
            ControllerHandle::start_unlocked(options, on_committed)?
        }
        Some(member) => {
            let apply = move |shared: &Arc<Shared>, committed: &Committed| {
                // Wait until the controller handle is set, because applying metadata may make the node send a command
                // to the controller.
                shared.controller.wait();
                // Do not log changes until this broker has registered, because it is only catching up on old metadata.
                let should_log = is_registered(shared);
                apply_metadata(shared, committed, should_log);
            };
            let mut network = quorum_network(server, listeners);
            (network.credentials, network.guards) =
                (shared.peer_security.controllers.clone(), guards(shared)?);
            shared.applier.start(shared, apply).map_err(StartError::Thread)?;
            let on_committed =
                Box::new(move |committed: &Committed| follower.applier.apply(committed.clone()));
            ControllerHandle::start_member_with(options, member, network, on_committed)?
        }
    };
    let directory = shared.node.log_dirs().first().map_or(DirectoryId::ZERO, |one| one.id());
    // `set` cannot fail, because this is the only place that starts a controller.
    let _ = quorum.source.set(Source {
        controller: controller.clone(),
        me: server.node_id,
        directory,
        endpoint,
    });
    let _ = shared.controller.set(controller);
    Ok(thread)
}

/// Applies committed metadata to the node.
fn apply_metadata(shared: &Arc<Shared>, committed: &Committed, should_log: bool) {
    let mut out = Outbox::new();
    if should_log {
        changes::log_changes(&shared.node.view().image, &committed.image, &committed.delta);
    }
    // Warn about an ignored `min.insync.replicas` only once the broker has begun to register, because its metadata may
    // be stale before that.
    if shared.node.incarnation().is_some() {
        min_isr::warn(shared.node.server(), &shared.node.view().image, &committed.image);
    }
    let has_same_credentials = shared.node.view().image.shares_credentials_with(&committed.image);
    shared.node.apply_image(Arc::clone(&committed.image), &committed.delta, &mut out);
    if !has_same_credentials {
        shared.mailboxes.iter().for_each(|mailbox| mailbox.send([Message::ReviewLogins]));
    }
    shared.deliver(&mut out);
}

/// Whether any log directory has belonged to a cluster. If so, the node must not bootstrap a cluster even if its
/// metadata directory is empty: the new cluster would have the old cluster's id but none of its topics.
fn was_in_cluster(server: &ServerConfig, disk: &dyn Disk) -> Result<bool, LogDirError> {
    server.log_dirs.iter().try_fold(false, |was, path| {
        let log_dir = inspect_log_dir(disk, path)?;
        Ok(was || log_dir.partitions > 0 || (log_dir.cluster_id.is_some() && log_dir.has_own_files))
    })
}

/// Builds the options that say how this node finds the metadata quorum and which role it takes there.
fn quorum_options(
    prepared: &PreparedBroker,
    listener: Option<BoundListener>,
) -> Result<QuorumOptions, StartError> {
    let PreparedBroker { shared, server, disk, .. } = prepared;
    let settings = BrokerConfig::resolve(Layers::at_start(server));
    let log_dirs = shared.node.log_dirs();
    let of_metadata =
        server.log_dirs.iter().zip(log_dirs).find(|(path, _)| **path == server.metadata_log_dir);
    let wants_vote = server.quorum.auto_join_enable || server.voters.contains_key(&server.node_id);
    let profile = Profile {
        directory: of_metadata.map_or(DirectoryId::ZERO, |(_, log_dir)| log_dir.id()),
        endpoint: endpoints(server.advertised_controller.as_slice(), listener.as_slice()).pop(),
        is_broker: server.is_broker(),
        vote: match (server.is_controller(), wants_vote) {
            (false, _) => Vote::Never,
            (true, false) => Vote::OnRequest,
            (true, true) => Vote::Wanted,
        },
        cluster_id: log_dirs
            .iter()
            .find_map(|one| one.storage().cluster_id())
            .or_else(|| server.cluster_id.clone()),
        ..Profile::default()
    };
    let has_others = server.names_other_controllers();
    let bootstrap = server.bootstrap_controllers.iter().filter(|_| has_others);
    let ms = Duration::from_millis;
    Ok(QuorumOptions {
        voters: server.voters.iter().map(|(node, address)| (*node, address.to_string())).collect(),
        bootstrap: bootstrap.map(ToString::to_string).collect(),
        may_begin: !was_in_cluster(server, &**disk)?,
        listener: listener.map(|listener| listener.socket),
        profile,
        session_timeout: ms(settings.broker_session_timeout_ms),
        timeouts: QuorumTimeouts {
            fetch: ms(server.quorum.fetch_timeout_ms),
            election: ms(server.quorum.election_timeout_ms),
            election_backoff_max: ms(server.quorum.election_backoff_max_ms),
            request: ms(server.quorum.request_timeout_ms),
            retry_backoff: ms(server.quorum.retry_backoff_ms),
        },
    })
}

fn quorum_network(
    server: &ServerConfig,
    more_listeners: impl Iterator<Item = BoundListener>,
) -> QuorumNetwork {
    let timeout_ms =
        BrokerConfig::resolve(Layers::at_start(server)).socket_connection_setup_timeout_set_ms;
    let mut network = QuorumNetwork::default();
    network.more_listeners = more_listeners.map(|listener| listener.socket).collect();
    network.connect_timeout = timeout_ms.map(Duration::from_millis);
    network.broker_listener.clone_from(&server.inter_broker_listener);
    network
}

/// Registers a standalone broker with its own controller. When this returns, the node's image has the registration.
pub(crate) async fn register(prepared: &PreparedBroker) -> Result<(), StartError> {
    let PreparedBroker { shared, endpoints, incarnation_id, .. } = prepared;
    let Some(controller) = shared.controller.get() else { return Err(StartError::Panicked) };
    min_isr::warn(&prepared.server, &Image::default(), &shared.node.view().image);
    let registration = start::registration(&shared.node, endpoints.clone(), *incarnation_id);
    let outcome = submit(controller, Command::RegisterBroker(registration)).await;
    outcome.map_err(StartError::Refused)?;
    first_users::warn_of_missing(&shared.node);
    // A standalone broker need not report lost records to the controller, because no other replica could have them.
    start::mark_losses_reported(&shared.node)?;
    Ok(())
}

/// Joins the cluster of the other voters: waits for an active controller, checks the log directories against the
/// cluster's metadata, and registers. When this returns, the node's image has the registration. A broker with peers is
/// fenced until its first heartbeats. A controller-only node does not register.
///
/// Cancel-safe.
pub(crate) async fn join(prepared: &PreparedBroker) -> Result<(), StartError> {
    let PreparedBroker { shared, endpoints, incarnation_id, cluster_id, server, .. } = prepared;
    let Some(controller) = shared.controller.get() else { return Err(StartError::Panicked) };
    // Get the quorum's high watermark, and wait until the local metadata has reached it. The log directories must not
    // be checked against stale metadata.
    let committed = match submit_with_retries(shared, controller, Command::DescribeQuorum).await? {
        CommandReply::Quorum(quorum) => quorum.high_watermark,
        other => return Err(StartError::CannotJoin(format!("the controller answers {other:?}"))),
    };
    let is_current =
        |image: &Image| image.cluster_id().is_some() && image.position().end >= committed;
    let began = Instant::now();
    while !is_current(&shared.node.view().image) {
        back_off(began).await;
    }
    start::adopt_cluster(&shared.node, cluster_id.clone())?;
    let quorum = controller.quorum();
    if quorum.voters.len() > 1 && !server.names_other_controllers() {
        tracing::warn!(
            "the quorum has other voters, and the settings name none of them: after the loss of its disk this node would \
             begin a new cluster; list all controllers in controller.quorum.bootstrap.servers"
        );
    }
    min_isr::warn(server, &Image::default(), &shared.node.view().image);
    first_users::warn_of_missing(&shared.node);
    if !server.is_broker() {
        return Ok(());
    }
    let is_alone = is_alone(&shared.node, &quorum);
    if is_alone {
        start::check_directories(&shared.node)?;
    }
    for folder in start::begin_run(&shared.node, *incarnation_id)?.iter().filter(|_| !is_alone) {
        tracing::warn!(
            folder = %folder.display(),
            "this log directory has missed the last run of its broker; its replicas do not lead before they have caught up"
        );
    }
    let mut registration = start::registration(&shared.node, endpoints.clone(), *incarnation_id);
    registration.fenced = !is_alone;
    // Retrying the registration after a lost response is safe, because the same incarnation may register twice.
    let command = || start::registration_command(&shared.node, registration.clone());
    while let Err(error) = submit_with_retries(shared, controller, command()).await {
        // Retry only on STALE_BROKER_EPOCH, which can mean that a delayed registration from this broker's earlier
        // process reached the controller first.
        if !matches!(&error, StartError::Refused(refusal) if refusal.code == ErrorCode::StaleBrokerEpoch)
        {
            return Err(error);
        }
        if shared.warning_limiter.should_log("repeated registrations", shared.clock.monotonic_ms())
        {
            tracing::warn!(%error, "another process has just registered with this node.id; this broker registers again");
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
    let began = Instant::now();
    while !is_registered(shared) {
        back_off(began).await;
    }
    for problem in start::missing_copies(&shared.node) {
        tracing::error!("{problem}");
    }
    // Report lost log directories to the controller. The broker is still fenced, so no replica in an empty log
    // directory can have been elected leader yet.
    if let Some(lost) = start::lost_directories(&shared.node).filter(|_| !is_alone) {
        submit_with_retries(shared, controller, Command::LoseDirectories(lost)).await?;
    }
    start::mark_losses_reported(&shared.node)?;
    Ok(())
}

/// Whether the cluster has no other broker and no other controller.
pub(crate) fn is_alone(node: &Node, quorum: &headwater_controller::QuorumStatus) -> bool {
    quorum.members().count() == 1
        && quorum.voters.iter().all(|voter| voter.node() == node.me())
        && node.view().image.brokers().all(|one| one.id == node.me())
}

/// Completes with an error when the configured timeout for [`join`] expires.
pub(crate) async fn join_timeout(shared: &Shared) -> StartError {
    let limit = shared.node.view().settings.initial_broker_registration_timeout_set_ms;
    let Some(ms) = limit.filter(|_| shared.node.server().is_broker()) else {
        return std::future::pending().await;
    };
    tokio::time::sleep(Duration::from_millis(ms)).await;
    StartError::CannotJoin(format!(
        "the broker has not registered within initial.broker.registration.timeout.ms={ms}: check that most voters run, \
         and that controller.quorum.* names them"
    ))
}

/// Asks for a snapshot of the metadata every `metadata.log.max.snapshot.interval.ms`.
pub(crate) async fn request_snapshots(shared: Arc<Shared>) {
    let every_ms = shared.node.view().settings.metadata_snapshot_interval_ms;
    let Some(controller) = shared.controller.get().filter(|_| every_ms > 0) else { return };
    loop {
        tokio::time::sleep(Duration::from_millis(every_ms)).await;
        controller.request_snapshot();
    }
}

fn is_registered(shared: &Shared) -> bool {
    shared.node.own_registration(&shared.node.view().image).is_some()
}

/// Retries a command until an active controller responds, and waits until the node has applied the result.
pub(crate) async fn submit_with_retries(
    shared: &Shared,
    controller: &ControllerHandle,
    command: Command,
) -> Result<CommandReply, StartError> {
    let began = Instant::now();
    loop {
        match submit(controller, command.clone()).await {
            Ok(reply) => {
                let (sender, applied) = oneshot::channel();
                shared.applier.then(move || {
                    let _ = sender.send(());
                });
                // The sender is dropped only after a fatal error, which is reported elsewhere.
                let _ = applied.await;
                return Ok(reply);
            }
            Err(error) if is_retriable(error.code) => back_off(began).await,
            Err(error) => return Err(StartError::Refused(error)),
        }
    }
}

/// Pauses longer as a wait lasts, because most elections and commits take only milliseconds.
async fn back_off(began: Instant) {
    tokio::time::sleep((began.elapsed() / 4).clamp(RETRY_BACKOFF_MIN, RETRY_BACKOFF)).await;
}

/// Whether a retry may succeed after this error from the quorum.
fn is_retriable(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotController | ErrorCode::RequestTimedOut | ErrorCode::ThrottlingQuotaExceeded
    )
}

/// Submits a command to the active controller.
pub(crate) async fn submit(controller: &ControllerHandle, command: Command) -> CommandOutcome {
    let (sender, receiver) = oneshot::channel();
    controller.submit_to_leader(
        command,
        Box::new(move |outcome| {
            let _ = sender.send(outcome);
        }),
    );
    let stopped = CommandError::bare(ErrorCode::NotController);
    receiver.await.unwrap_or(Err(stopped))
}
