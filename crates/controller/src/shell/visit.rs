//! Calls to the controllers of a cluster on behalf of a node that does not run yet.
//!
//! The question carries a record that belongs to no quorum and asks to join none, so it changes nothing at a controller.

use super::links::no_leader;
use crate::core::MEMBERS_MAX;
use crate::driver::refusal_of_survivor;
use crate::first_start::Report;
use crate::grpc::{CommandRequest, Peer, url};
use crate::recovery::Recovery;
use headwater_metadata::command::{Command, CommandError, CommandReply, decode_outcome};
use headwater_types::{BrokerId, ErrorCode};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

/// How long a controller may take to answer a tool.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a command waits for an active controller. The node that has just stopped may have led.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause between two searches for the active controller.
const SEARCH_PAUSE: Duration = Duration::from_millis(200);

/// The other controllers that a stopped node knows. All calls block.
#[derive(Debug)]
pub struct OtherControllers {
    own: Report,
    addresses: BTreeSet<String>,
    /// The address of the controller that has taken the last command.
    active: Option<String>,
}

impl OtherControllers {
    /// The controllers in a stopped node's metadata. `None` if the node is the only member of its quorum.
    pub fn of(stopped: &Recovery) -> Option<Self> {
        let own = stopped.report_to_others()?.clone();
        let others = stopped.image().members().filter(|member| member.node != own.node);
        let addresses = others.filter_map(|one| Some(one.endpoint.as_ref()?.address())).collect();
        Some(Self { own, addresses, active: None })
    }

    /// The controllers that run with metadata of this cluster, and their addresses.
    ///
    /// # Errors
    /// The system refuses a thread or a file handle.
    pub fn running(&self) -> io::Result<BTreeMap<BrokerId, String>> {
        let answers = block_on(ask(&self.own, &self.addresses, ANSWER_TIMEOUT))?;
        Ok(answers.into_iter().map(|(address, report)| (report.node, address)).collect())
    }

    /// Has the active controller of the node's quorum decide a command.
    ///
    /// # Errors
    /// The controller's refusal. `NotController` if none is active, and `RequestTimedOut` if the outcome is unknown.
    pub fn submit(&mut self, command: &Command) -> Result<CommandReply, CommandError> {
        let request = CommandRequest {
            cluster_id: self.own.quorum().ok_or_else(no_leader)?.name(),
            command: command.encode().into(),
            ..Default::default()
        };
        let outcome = block_on(async {
            let deadline = Instant::now() + ELECTION_TIMEOUT;
            while Instant::now() < deadline && !self.addresses.is_empty() {
                if let Some(address) = self.find_active().await {
                    match submit_at(&address, request.clone()).await {
                        Err(error) if error.code == ErrorCode::NotController => {}
                        outcome => return outcome,
                    }
                }
                sleep(SEARCH_PAUSE).await;
            }
            Err(no_leader())
        });
        outcome
            .map_err(|error| CommandError::new(ErrorCode::UnknownServerError, error.to_string()))?
    }

    async fn find_active(&mut self) -> Option<String> {
        let asked = self.active.take().map_or_else(|| self.addresses.clone(), |last| [last].into());
        for (address, report) in ask(&self.own, &asked, ANSWER_TIMEOUT).await {
            if report.quorum() != self.own.quorum() {
                continue;
            }
            if report.leads() {
                self.active = Some(address);
            }
            // A controller that has joined since the node stopped may lead.
            let room = MEMBERS_MAX.saturating_sub(self.addresses.len());
            self.addresses.extend(report.view.controllers.into_values().take(room));
        }
        self.active.clone()
    }
}

/// Why a recovered node must not begin its quorum, if it must not. It asks before it leads anything, because clients would
/// keep its epochs, and because members of release 0.1.0 stop when they see its own record.
pub(super) async fn check_survivor(
    own: &Report,
    mut addresses: BTreeSet<String>,
    patience: Duration,
) -> Option<String> {
    if let Some(endpoint) = &own.profile.endpoint {
        addresses.remove(&endpoint.address());
    }
    let answers = ask(own, &addresses, patience).await;
    answers.iter().find_map(|(_, other)| refusal_of_survivor(own, other))
}

/// The reports of the controllers at these addresses that have metadata of the node's cluster.
async fn ask(
    own: &Report,
    addresses: &BTreeSet<String>,
    patience: Duration,
) -> Vec<(String, Report)> {
    let Some(set) = own.quorum() else { return Vec::new() };
    let question = Report::anonymous().to_wire();
    let mut calls = JoinSet::new();
    for address in addresses {
        let (address, question) = (address.clone(), question.clone());
        calls.spawn(async move {
            let peer = Peer::new(url(&address)).ok()?;
            let answer = timeout(patience, peer.introduce(question)).await.ok()?.ok()?;
            Some((address, Report::from_wire(answer)?))
        });
    }
    let is_ours =
        |report: &Report| report.quorum().is_some_and(|one| one.cluster_id == set.cluster_id);
    calls.join_all().await.into_iter().flatten().filter(|(_, report)| is_ours(report)).collect()
}

async fn submit_at(address: &str, request: CommandRequest) -> Result<CommandReply, CommandError> {
    let peer = Peer::new(url(address)).map_err(|_| no_leader())?;
    let response = timeout(ANSWER_TIMEOUT, peer.submit(request)).await.ok().and_then(Result::ok);
    response.and_then(|response| decode_outcome(&response.reply).ok()).unwrap_or_else(|| {
        let text =
            format!("The controller at {address} did not answer, so the outcome is unknown.");
        Err(CommandError::new(ErrorCode::RequestTimedOut, text))
    })
}

/// Runs calls on a thread of their own, because the caller's thread may belong to a runtime.
fn block_on<T: Send>(calls: impl Future<Output = T> + Send) -> io::Result<T> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let outcome = runtime.block_on(calls);
            // The lookup of a name may hang.
            runtime.shutdown_background();
            Ok(outcome)
        })?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
