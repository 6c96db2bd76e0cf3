//! Calls a cluster's controllers on behalf of a node that has not started yet.
//!
//! The `Report` sent with these calls names no quorum and does not ask to join one, so sending it changes nothing on a
//! controller.

use super::links::no_leader;
use crate::core::MEMBERS_MAX;
use crate::driver::refusal_of_survivor;
use crate::first_start::Report;
use crate::grpc::dial::{DialError, Purpose, Target};
use crate::grpc::{CONNECT_TIMEOUT, CommandRequest, Credentials, Peer};
use crate::recovery::Recovery;
use headwater_client::Security;
use headwater_metadata::command::{Command, CommandError, CommandOutcome, decode_outcome};
use headwater_metadata::image::{Endpoint, SecurityProtocol};
use headwater_types::{BrokerId, ErrorCode};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// How long a controller may take to answer a tool.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a command waits for an active controller to be elected. An election is needed if the stopped node was the
/// quorum's leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause between two searches for the active controller.
const SEARCH_PAUSE: Duration = Duration::from_millis(200);

/// A blocking client for the other controllers that a stopped node's metadata lists.
#[derive(Debug)]
pub struct OtherControllers {
    own: Report,
    /// The node's broker epoch in its own metadata, or 0. It shows the controller whether the directory is an old copy.
    broker_epoch: i64,
    recorded: BTreeMap<BrokerId, Endpoint>,
    credentials: Arc<Credentials>,
    addresses: BTreeSet<String>,
    /// The address of the controller that accepted the last command.
    active: Option<String>,
}

impl OtherControllers {
    /// The controllers in a stopped node's metadata. `None` if the node is the only member of its quorum.
    pub fn of(stopped: &Recovery) -> Option<Self> {
        let own = stopped.report_to_others()?.clone();
        let others = stopped.image().members().filter(|member| member.node != own.node);
        let recorded: BTreeMap<_, _> =
            others.filter_map(|one| Some((one.node, one.endpoint.clone()?))).collect();
        let addresses = recorded.values().map(Endpoint::address).collect();
        let broker_epoch = stopped.image().broker(own.node).map_or(0, |broker| broker.epoch);
        let credentials = Arc::default();
        Some(Self { own, broker_epoch, recorded, credentials, addresses, active: None })
    }

    /// Sets the TLS and SASL settings for connecting to the controllers. They are ignored if the metadata lists only
    /// PLAINTEXT controller listeners, because a tool's settings may be meant for the brokers.
    #[must_use]
    pub fn with_security(self, security: Security) -> Self {
        let is_closed =
            self.recorded.values().any(|one| one.security_protocol != SecurityProtocol::Plaintext);
        let listeners = Vec::from_iter(is_closed.then(|| (String::new(), security)));
        Self { credentials: Arc::new(Credentials { listeners, ..Credentials::default() }), ..self }
    }

    /// The running controllers of this cluster, with their addresses. A controller also counts as running if it rejects
    /// the caller, or if its listener uses TLS or SASL and its port is open.
    ///
    /// # Errors
    /// The OS cannot provide a thread or a file handle.
    pub fn running(&self) -> io::Result<BTreeMap<BrokerId, String>> {
        let responses = block_on(fetch_reports(
            &self.own,
            &self.addresses,
            &self.credentials,
            RESPONSE_TIMEOUT,
        ))?;
        let closed = self.recorded.iter().filter(|(_, endpoint)| {
            match responses.errors.get(&endpoint.address()) {
                Some(DialError::Rejected(_)) => true,
                Some(DialError::NoController) => {
                    endpoint.security_protocol != SecurityProtocol::Plaintext
                }
                _ => false,
            }
        });
        let open =
            responses.reports.iter().map(|(address, _, report)| (report.node, address.clone()));
        Ok(closed.map(|(node, endpoint)| (*node, endpoint.address())).chain(open).collect())
    }

    /// Submits a command to the active controller of the node's quorum.
    ///
    /// # Errors
    /// The controller's error. `NotController` if none is active, and `RequestTimedOut` if the outcome is unknown.
    /// `ClusterAuthorizationFailed` if the controllers reject the caller.
    pub fn submit(&mut self, command: &Command) -> CommandOutcome {
        let request = CommandRequest {
            cluster_id: self.own.quorum().ok_or_else(no_leader)?.name(),
            broker_id: self.own.node.0,
            broker_epoch: self.broker_epoch,
            command: command.encode().into(),
        };
        let outcome = block_on(async {
            let deadline = Instant::now() + ELECTION_TIMEOUT;
            let mut last_error = no_leader();
            while Instant::now() < deadline && !self.addresses.is_empty() {
                if let Some((address, peer)) = self.find_active().await? {
                    match submit_at(&address, &peer, request.clone()).await {
                        Err(error) if error.code == ErrorCode::NotController => {}
                        // The controller needs a moment to notice that this node has stopped.
                        Err(error) if error.code == ErrorCode::DuplicateBrokerRegistration => {
                            last_error = error;
                        }
                        outcome => return outcome,
                    }
                }
                sleep(SEARCH_PAUSE).await;
            }
            Err(last_error)
        });
        outcome
            .map_err(|error| CommandError::new(ErrorCode::UnknownServerError, error.to_string()))?
    }

    async fn find_active(&mut self) -> Result<Option<(String, Peer)>, CommandError> {
        let asked = self.active.take().map_or_else(|| self.addresses.clone(), |last| [last].into());
        let responses = fetch_reports(&self.own, &asked, &self.credentials, RESPONSE_TIMEOUT).await;
        if let Some(why) = responses.rejection().filter(|_| responses.reports.is_empty()) {
            return Err(CommandError::new(ErrorCode::ClusterAuthorizationFailed, why));
        }
        let mut active = None;
        for (address, peer, report) in responses.reports {
            if report.quorum() != self.own.quorum() {
                continue;
            }
            if report.is_leader() {
                (self.active, active) = (Some(address.clone()), Some((address, peer)));
            }
            // Add the controllers that this report names, because the leader may have joined after this node stopped.
            let room = MEMBERS_MAX.saturating_sub(self.addresses.len());
            self.addresses.extend(report.view.controllers.into_values().take(room));
        }
        Ok(active)
    }
}

/// Returns the reason, if any, why a node must not start after a quorum recovery, for example that the old quorum is
/// still running. Call this before the node becomes leader. Once it leads, clients cache its new epochs.
pub(super) async fn check_survivor(
    own: &Report,
    credentials: &Arc<Credentials>,
    timeout: Duration,
) -> Option<String> {
    let mut addresses = credentials.configured.clone();
    if let Some(endpoint) = &own.profile.endpoint {
        addresses.remove(&endpoint.address());
    }
    let responses = fetch_reports(own, &addresses, credentials, timeout).await;
    let unknown = responses.rejection().map(|why| {
        format!("{why}. It may belong to the quorum before the recovery: stop it, or correct the settings")
    });
    responses.reports.iter().find_map(|(.., other)| refusal_of_survivor(own, other)).or(unknown)
}

/// The results of a request to several addresses.
#[derive(Default)]
struct Responses {
    /// The reports of the controllers that have metadata of the node's cluster.
    reports: Vec<(String, Peer, Report)>,
    errors: BTreeMap<String, DialError>,
}

impl Responses {
    fn rejection(&self) -> Option<String> {
        let (address, why) =
            self.errors.iter().find(|(_, why)| matches!(why, DialError::Rejected(_)))?;
        Some(format!("the controller at {address} cannot be asked: {why}"))
    }
}

async fn fetch_reports(
    own: &Report,
    addresses: &BTreeSet<String>,
    credentials: &Arc<Credentials>,
    patience: Duration,
) -> Responses {
    let mut responses = Responses::default();
    let Some(set) = own.quorum() else { return responses };
    let mut calls = JoinSet::new();
    for address in addresses {
        let target = Target {
            address: address.clone(),
            node: None,
            quorum_name: set.name(),
            purpose: Purpose::Introductions,
            connect_timeout: CONNECT_TIMEOUT,
            credentials: Arc::clone(credentials),
        };
        calls.spawn(async move {
            let outcome = timeout(patience, target.connect_once(patience)).await;
            (target.address, outcome.unwrap_or(Err(DialError::NoController)))
        });
    }
    let is_ours =
        |report: &Report| report.quorum().is_some_and(|one| one.cluster_id == set.cluster_id);
    for (address, outcome) in calls.join_all().await {
        match outcome {
            Ok((peer, report)) if is_ours(&report) => {
                responses.reports.push((address, peer, report))
            }
            Ok(_) => {}
            Err(problem) => drop(responses.errors.insert(address, problem)),
        }
    }
    responses
}

async fn submit_at(address: &str, peer: &Peer, request: CommandRequest) -> CommandOutcome {
    let response = timeout(RESPONSE_TIMEOUT, peer.submit(request)).await.ok().and_then(Result::ok);
    let outcome = response.and_then(|response| decode_outcome(&response.reply).ok());
    outcome.unwrap_or_else(|| {
        let text =
            format!("The controller at {address} did not answer, so the outcome is unknown.");
        Err(CommandError::new(ErrorCode::RequestTimedOut, text))
    })
}

/// Runs `calls` to completion on a new thread, because the caller may already be inside a tokio runtime, and runtimes
/// cannot nest.
fn block_on<T: Send>(calls: impl Future<Output = T> + Send) -> io::Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let outcome = runtime.block_on(calls);
            // Do not wait for the runtime's tasks, because a DNS lookup may hang.
            runtime.shutdown_background();
            Ok(outcome)
        })?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
