//! AlterUserScramCredentials (KIP-554). The broker derives the SCRAM keys itself, so the salted password is never sent
//! to the controller.

use super::support::{
    CLUSTER_NOT_ALLOWED, RESPONSE_ITEMS_MAX, Refusal, code_and_message, controller_deadline,
    outcome, refusal_of, refusal_of_size, repeated,
};
use crate::authorizer::Operation;
use crate::call::{AwaitCommand, Call, HandlerResult};
use headwater_metadata::command::{Command, CommandReply};
use headwater_metadata::effect;
use headwater_metadata::extension::ScramChange;
use headwater_metadata::image::Image;
use headwater_protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    AlterUserScramCredentialsResult, ScramCredentialUpsertion,
};
use headwater_protocol::wire::Str;
use headwater_security::sasl::{SCRAM_ITERATIONS, ScramCredential, ScramHash};
use headwater_types::ErrorCode;
use std::collections::BTreeMap;

const DUPLICATE_USER: Str =
    Str::from_static("A user credential cannot be altered twice in the same request");

pub(super) fn handle(
    call: &mut Call<'_>,
    request: AlterUserScramCredentialsRequest,
) -> HandlerResult<AlterUserScramCredentialsResponse> {
    let AlterUserScramCredentialsRequest { deletions, upsertions, .. } = &request;
    let users =
        || deletions.iter().map(|one| &one.name).chain(upsertions.iter().map(|one| &one.name));
    let refusal = match call.allows_on_cluster(Operation::Alter) {
        true => refusal_of_size(users().count()),
        false => Some((ErrorCode::ClusterAuthorizationFailed, Some(CLUSTER_NOT_ALLOWED))),
    };
    if let Some(refusal) = refusal {
        return HandlerResult::Now(response(
            users().take(RESPONSE_ITEMS_MAX).map(|user| (user.clone(), refusal.clone())).collect(),
        ));
    }

    let twice = repeated(users());
    let parsed = deletions
        .iter()
        .map(|one| deletion(&one.name, one.mechanism))
        .chain(upsertions.iter().map(|one| upsertion(&call.view.image, one)));
    let (mut results, mut requested, mut changes) = (BTreeMap::new(), Vec::new(), Vec::new());
    for (user, change) in users().zip(parsed) {
        match if twice.contains(user) {
            Err((ErrorCode::DuplicateResource, Some(DUPLICATE_USER)))
        } else {
            change
        } {
            Ok(change) => {
                requested.push(user.clone());
                changes.push(change);
            }
            Err(refusal) => {
                results.insert(user.clone(), refusal);
            }
        }
    }
    if changes.is_empty() {
        return HandlerResult::Now(response(results));
    }
    call.command(Command::AlterScram(changes));
    AwaitCommand::park(controller_deadline(call), move |_, wake| {
        let decided = match outcome(wake, CommandReply::into_items) {
            Ok(items) => items.into_iter().map(code_and_message).collect(),
            Err(error) => vec![refusal_of(error); requested.len()],
        };
        results.extend(requested.drain(..).zip(decided));
        response(std::mem::take(&mut results))
    })
}

fn deletion(user: &str, mechanism: i8) -> Result<ScramChange, Refusal> {
    if user.is_empty() {
        return Err(unacceptable("Username must not be empty"));
    }
    let unknown = || (ErrorCode::UnsupportedSaslMechanism, Some("Unknown SCRAM mechanism".into()));
    let hash = ScramHash::from_code(mechanism).ok_or_else(unknown)?;
    Ok(ScramChange { user: user.to_owned(), hash, credential: None })
}

fn upsertion(image: &Image, requested: &ScramCredentialUpsertion) -> Result<ScramChange, Refusal> {
    let change = deletion(&requested.name, requested.mechanism)?;
    effect::check_user(image, &change.user).map_err(refusal_of)?;
    let iterations = u32::try_from(requested.iterations).unwrap_or(0);
    if iterations < *SCRAM_ITERATIONS.start() {
        return Err(unacceptable("Too few iterations"));
    }
    if iterations > *SCRAM_ITERATIONS.end() {
        return Err(unacceptable("Too many iterations"));
    }
    // Reject an empty salted password, because anyone could derive the SCRAM keys from it.
    if requested.salted_password.is_empty() {
        return Err(unacceptable("Salted password must not be empty"));
    }
    let credential = ScramCredential::from_salted(
        change.hash,
        &requested.salted_password,
        &requested.salt,
        iterations,
    );
    Ok(ScramChange { credential: Some(credential), ..change })
}

fn unacceptable(text: &str) -> Refusal {
    (ErrorCode::UnacceptableCredential, Some(text.into()))
}

fn response(results: BTreeMap<Str, Refusal>) -> AlterUserScramCredentialsResponse {
    let results =
        results.into_iter().map(|(user, (error, error_message))| AlterUserScramCredentialsResult {
            user,
            error_code: error.code(),
            error_message,
            ..Default::default()
        });
    AlterUserScramCredentialsResponse { results: results.collect(), ..Default::default() }
}
