//! UnregisterBroker, UnregisterController, AddRaftVoter and RemoveRaftVoter: an operator changes the nodes of the
//! cluster (KIP-631, KIP-853, KIP-1312).

use super::support::{
    CLUSTER_NOT_ALLOWED, Refusal, code_and_message, controller_deadline, outcome,
};
use crate::authorizer::Operation;
use crate::call::{AwaitCommand, Call, HandlerResult};
use headwater_metadata::command::{Command, VoterKey};
use headwater_protocol::messages::add_raft_voter::{AddRaftVoterRequest, AddRaftVoterResponse};
use headwater_protocol::messages::remove_raft_voter::{
    RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use headwater_protocol::messages::unregister_broker::{
    UnregisterBrokerRequest, UnregisterBrokerResponse,
};
use headwater_protocol::messages::unregister_controller::{
    UnregisterControllerRequest, UnregisterControllerResponse,
};
use headwater_types::{BrokerId, ErrorCode};

pub(super) fn unregister_broker(
    call: &mut Call<'_>,
    request: UnregisterBrokerRequest,
) -> HandlerResult<UnregisterBrokerResponse> {
    let command = Command::UnregisterBroker(BrokerId(request.broker_id));
    alter_cluster(call, Ok(command), controller_deadline(call), |(error, error_message)| {
        UnregisterBrokerResponse { error_code: error.code(), error_message, ..Default::default() }
    })
}

pub(super) fn unregister_controller(
    call: &mut Call<'_>,
    request: UnregisterControllerRequest,
) -> HandlerResult<UnregisterControllerResponse> {
    let command = Command::UnregisterController(BrokerId(request.controller_id));
    alter_cluster(call, Ok(command), controller_deadline(call), |(error, error_message)| {
        UnregisterControllerResponse {
            error_code: error.code(),
            error_message,
            ..Default::default()
        }
    })
}

/// Handles AddRaftVoter. The request's listeners are ignored, because the new voter already reported its endpoint when
/// it joined as an observer.
pub(super) fn add_voter(
    call: &mut Call<'_>,
    request: AddRaftVoterRequest,
) -> HandlerResult<AddRaftVoterResponse> {
    let key = VoterKey { node: BrokerId(request.voter_id), directory: request.voter_directory_id };
    let command =
        check_cluster(call, request.cluster_id.as_deref()).map(|()| Command::AddVoter(key));
    let deadline_ms = Some(call.now.deadline_after(i64::from(request.timeout_ms)));
    alter_cluster(call, command, deadline_ms, |(error, error_message)| AddRaftVoterResponse {
        error_code: error.code(),
        error_message,
        ..Default::default()
    })
}

pub(super) fn remove_voter(
    call: &mut Call<'_>,
    request: RemoveRaftVoterRequest,
) -> HandlerResult<RemoveRaftVoterResponse> {
    let key = VoterKey { node: BrokerId(request.voter_id), directory: request.voter_directory_id };
    let command =
        check_cluster(call, request.cluster_id.as_deref()).map(|()| Command::RemoveVoter(key));
    alter_cluster(call, command, controller_deadline(call), |(error, error_message)| {
        RemoveRaftVoterResponse { error_code: error.code(), error_message, ..Default::default() }
    })
}

fn check_cluster(call: &Call<'_>, named: Option<&str>) -> Result<(), Refusal> {
    match (named, call.view.image.cluster_id()) {
        (Some(named), Some(own)) if named != &**own => {
            let text = format!("The request names another cluster. This one has the id {own}.");
            Err((ErrorCode::InconsistentClusterId, Some(text.into())))
        }
        _ => Ok(()),
    }
}

/// If the sender may alter the cluster, submits a command and answers with its outcome.
pub(super) fn alter_cluster<T: 'static>(
    call: &mut Call<'_>,
    command: Result<Command, Refusal>,
    deadline_ms: Option<u64>,
    respond: impl Fn(Refusal) -> T + Send + 'static,
) -> HandlerResult<T> {
    if !call.allows_on_cluster(Operation::Alter) {
        return HandlerResult::Now(respond((
            ErrorCode::ClusterAuthorizationFailed,
            Some(CLUSTER_NOT_ALLOWED),
        )));
    }
    match command {
        Ok(command) => call.command(command),
        Err(refusal) => return HandlerResult::Now(respond(refusal)),
    }
    AwaitCommand::park(deadline_ms, move |_, wake| respond(code_and_message(outcome(wake, Some))))
}
