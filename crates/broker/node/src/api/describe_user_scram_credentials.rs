//! DescribeUserScramCredentials (KIP-554): the mechanisms and iterations of users, never their keys.

use super::support::{CLUSTER_NOT_ALLOWED, RESPONSE_ITEMS_MAX, repeated};
use crate::authorizer::Operation;
use crate::call::{Call, HandlerResult};
use headwater_protocol::Refuse;
use headwater_protocol::messages::describe_user_scram_credentials::{
    CredentialInfo, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
    DescribeUserScramCredentialsResult,
};
use headwater_protocol::wire::Str;
use headwater_security::sasl::ScramHash;
use headwater_types::ErrorCode;
use std::collections::BTreeSet;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: DescribeUserScramCredentialsRequest,
) -> HandlerResult<DescribeUserScramCredentialsResponse> {
    if !call.allows_on_cluster(Operation::Describe) {
        let error = ErrorCode::ClusterAuthorizationFailed;
        return HandlerResult::Now(request.refused(error, Some(CLUSTER_NOT_ALLOWED)));
    }
    let users = request.users.unwrap_or_default();
    let names = || users.iter().take(RESPONSE_ITEMS_MAX).map(|user| user.name.clone());
    let twice = repeated(names());
    let image = &call.view.image;
    let each: BTreeSet<Str> = match users.is_empty() {
        true => image.scram_users().map(Str::from).collect(),
        false => names().collect(),
    };
    let results = each.into_iter().map(|user| {
        let info = |hash: ScramHash| {
            let iterations = i32::try_from(image.scram(hash, &user)?.iterations).ok()?;
            Some(CredentialInfo { mechanism: hash.code(), iterations, ..Default::default() })
        };
        let credential_infos: Vec<_> = ScramHash::ALL.into_iter().filter_map(info).collect();
        let (error, text) = if twice.contains(&user) {
            (
                ErrorCode::DuplicateResource,
                "Cannot describe SCRAM credentials for the same user twice in a single request",
            )
        } else if credential_infos.is_empty() {
            (
                ErrorCode::ResourceNotFound,
                "Attempt to describe a user credential that does not exist",
            )
        } else {
            return DescribeUserScramCredentialsResult {
                user,
                credential_infos,
                ..Default::default()
            };
        };
        DescribeUserScramCredentialsResult {
            error_code: error.code(),
            error_message: Some(format!("{text}: {user}").into()),
            user,
            ..DescribeUserScramCredentialsResult::default()
        }
    });
    HandlerResult::Now(DescribeUserScramCredentialsResponse {
        results: results.collect(),
        ..DescribeUserScramCredentialsResponse::default()
    })
}
