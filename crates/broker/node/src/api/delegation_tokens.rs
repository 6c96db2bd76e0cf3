//! The four APIs of delegation tokens (KIP-48, KIP-373).
//!
//! A token's secret is never stored in the metadata. Brokers derive it from the token's id and
//! `delegation.token.secret.key`.

use super::support::{controller_deadline, outcome};
use crate::call::{AwaitCommand, Call, HandlerResult};
use crate::outbox::Wake;
use crate::parked::{Parked, Progress};
use crate::security::login::Login;
use bytes::Bytes;
use headwater_metadata::KnownUsers;
use headwater_metadata::command::{Command, CommandReply};
use headwater_metadata::config::Layers;
use headwater_metadata::effect;
use headwater_metadata::extension::DelegationToken;
use headwater_protocol::Refuse;
use headwater_protocol::messages::create_delegation_token::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse,
};
use headwater_protocol::messages::describe_delegation_token::{
    DescribeDelegationTokenRequest, DescribeDelegationTokenResponse, DescribedDelegationToken,
    DescribedDelegationTokenRenewer,
};
use headwater_protocol::messages::expire_delegation_token::{
    ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
};
use headwater_protocol::messages::renew_delegation_token::{
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use headwater_protocol::wire::Str;
use headwater_security::acl::{Operation, ResourceType};
use headwater_security::sasl::token_hmac;
use headwater_security::{Principal, Secret};
use headwater_types::ErrorCode;
use std::collections::BTreeSet;
use std::sync::Arc;

const LIFETIME: &str = "delegation.token.max.lifetime.ms";
const PERIOD: &str = "delegation.token.expiry.time.ms";

/// The first version that names the requester of a token.
const REQUESTER_FROM: i16 = 3;

/// The maximum number of renewers per token. This bounds memory use, because any user may create thousands of tokens
/// and every node keeps them all.
const RENEWERS_MAX: usize = 64;
/// The limit on the total size of one token's renewer principals.
const RENEWER_BYTES_MAX: usize = 4096;

pub(super) fn create(
    call: &mut Call<'_>,
    request: CreateDelegationTokenRequest,
) -> HandlerResult<CreateDelegationTokenResponse> {
    let requester = call.context.principal.to_string();
    let owner = match request.owner_principal_name.as_deref() {
        None | Some("") => requester.clone(),
        Some(name) => {
            format!("{}:{name}", request.owner_principal_type.as_deref().unwrap_or_default())
        }
    };
    let mut response = request.refused(ErrorCode::None, None);
    (response.principal_type, response.principal_name) = split(&owner);
    (response.token_requester_principal_type, response.token_requester_principal_name) =
        split_requester(call, &requester);
    let with_code = move |error: ErrorCode| CreateDelegationTokenResponse {
        error_code: error.code(),
        ..response.clone()
    };

    let renewers =
        request.renewers.iter().map(|one| format!("{}:{}", one.principal_type, one.principal_name));
    let renewers: Vec<String> = renewers.take(RENEWERS_MAX + 1).collect();
    let key = match check_creation(call, &owner, &renewers) {
        Ok(key) => key,
        Err(error) => return HandlerResult::Now(with_code(error)),
    };
    let (lifetime_ms, period_ms) =
        (capped_ms(call, LIFETIME, request.max_lifetime_ms), capped_ms(call, PERIOD, -1));
    call.command(Command::CreateToken { owner, requester, renewers, lifetime_ms, period_ms });
    AwaitCommand::park(controller_deadline(call), move |_, wake| {
        match outcome(wake, CommandReply::into_token) {
            Err(error) => with_code(error.code),
            Ok(token) => CreateDelegationTokenResponse {
                issue_timestamp_ms: token.issued_ms,
                expiry_timestamp_ms: token.expiry_ms,
                max_timestamp_ms: token.max_ms,
                hmac: Bytes::copy_from_slice(token_hmac(&key, &token.id).expose()),
                token_id: token.id.into(),
                ..with_code(ErrorCode::None)
            },
        }
    })
}

/// Checks whether the caller may create this token, and returns the secret key.
fn check_creation(call: &Call<'_>, owner: &str, renewers: &[String]) -> Result<Secret, ErrorCode> {
    check_connection(call)?;
    if owner != &*call.context.principal
        && !call.allows_acl(Operation::CreateTokens, ResourceType::User, owner)
    {
        return Err(ErrorCode::DelegationTokenAuthorizationFailed);
    }
    if !renewers
        .iter()
        .map(String::as_str)
        .chain([owner])
        .all(|principal| principal.starts_with("User:"))
    {
        return Err(ErrorCode::InvalidPrincipalType);
    }
    let bytes: usize = renewers.iter().map(String::len).sum();
    if renewers.len() > RENEWERS_MAX || bytes > RENEWER_BYTES_MAX {
        return Err(ErrorCode::InvalidRequest);
    }
    let named = renewers.iter().map(String::as_str).chain([owner]);
    for principal in named.filter(|principal| *principal != &*call.context.principal) {
        effect::check_principal(&call.view.image, principal)
            .map_err(|_| ErrorCode::InvalidPrincipalType)?;
    }
    secret_key(call)
}

pub(super) fn renew(
    call: &mut Call<'_>,
    request: RenewDelegationTokenRequest,
) -> HandlerResult<RenewDelegationTokenResponse> {
    let change = ExpiryChange {
        hmac: request.hmac.into(),
        has_caught_up: false,
        period_ms: capped_ms(call, PERIOD, request.renew_period_ms),
        command: |id, by, period_ms| Command::RenewToken { id, by, period_ms },
        response: |error, expiry_timestamp_ms| RenewDelegationTokenResponse {
            error_code: error.code(),
            expiry_timestamp_ms,
            ..Default::default()
        },
    };
    change.begin(call)
}

pub(super) fn expire(
    call: &mut Call<'_>,
    request: ExpireDelegationTokenRequest,
) -> HandlerResult<ExpireDelegationTokenResponse> {
    let change = ExpiryChange {
        hmac: request.hmac.into(),
        has_caught_up: false,
        period_ms: request.expiry_time_period_ms,
        command: |id, by, period_ms| Command::ExpireToken { id, by, period_ms },
        response: |error, expiry_timestamp_ms| ExpireDelegationTokenResponse {
            error_code: error.code(),
            expiry_timestamp_ms,
            ..Default::default()
        },
    };
    change.begin(call)
}

/// A request that identifies a token by its HMAC, and changes its expiry time.
struct ExpiryChange<T> {
    hmac: Secret,
    /// Whether this broker's metadata has caught up with the controller, so that it has every token created before the
    /// request.
    has_caught_up: bool,
    period_ms: i64,
    command: fn(String, String, i64) -> Command,
    response: fn(ErrorCode, i64) -> T,
}

impl<T: 'static> ExpiryChange<T> {
    fn begin(self, call: &mut Call<'_>) -> HandlerResult<T> {
        match check_connection(call).and_then(|()| self.search(call)) {
            Ok(()) => HandlerResult::Later {
                parked: Box::new(self),
                deadline_ms: controller_deadline(call),
            },
            Err(error) => HandlerResult::Now((self.response)(error, -1)),
        }
    }

    /// Looks up the token's id in a background job, because that computes one HMAC per token.
    fn search(&self, call: &mut Call<'_>) -> Result<(), ErrorCode> {
        let (key, image, hmac) =
            (secret_key(call)?, Arc::clone(&call.view.image), self.hmac.clone());
        call.job(Box::new(move || {
            let mut ids = image.delegation_tokens().map(|token| &token.id);
            Box::new(ids.find(|id| token_hmac(&key, id) == hmac).cloned())
        }));
        Ok(())
    }

    fn submit(&self, call: &mut Call<'_>, id: String) -> HandlerResult<T> {
        call.command((self.command)(id, call.context.principal.to_string(), self.period_ms));
        let response = self.response;
        AwaitCommand::park(controller_deadline(call), move |_, wake| {
            match outcome(wake, CommandReply::into_token) {
                Ok(token) => response(ErrorCode::None, token.expiry_ms),
                Err(error) => response(error.code, -1),
            }
        })
    }
}

impl<T: 'static> Parked for ExpiryChange<T> {
    type Response = T;

    fn resume(&mut self, call: &mut Call<'_>, wake: Wake) -> Progress<T> {
        let goes_on = match wake {
            Wake::Job(found) => match found.downcast::<Option<String>>().map(|id| *id) {
                Ok(Some(id)) => return Progress::Handled(self.submit(call, id)),
                Ok(None) if self.has_caught_up => Err(ErrorCode::DelegationTokenNotFound),
                // The token is unknown here, but may just have been created through another broker. Send the controller
                // a harmless command and then search again, because this broker's metadata has caught up once the
                // command completes.
                Ok(None) => {
                    call.command(Command::RemoveExpiredTokens);
                    Ok(())
                }
                Err(_) => Err(ErrorCode::UnknownServerError),
            },
            wake => {
                self.has_caught_up = true;
                outcome(wake, Some).map_err(|error| error.code).and_then(|_| self.search(call))
            }
        };
        goes_on
            .map_or_else(|error| Progress::Done((self.response)(error, -1)), |()| Progress::Pending)
    }
}

pub(super) fn describe(
    call: &mut Call<'_>,
    request: DescribeDelegationTokenRequest,
) -> HandlerResult<DescribeDelegationTokenResponse> {
    let key = match check_connection(call).and_then(|()| secret_key(call)) {
        Ok(key) => key,
        Err(error) => return HandlerResult::Now(request.refused(error, None)),
    };
    let named: Option<BTreeSet<String>> = request.owners.map(|owners| {
        owners.iter().map(|one| format!("{}:{}", one.principal_type, one.principal_name)).collect()
    });
    let tokens = call.view.image.delegation_tokens();
    let tokens = tokens
        .filter(|token| {
            named
                .as_ref()
                .is_none_or(|named| principals_of(token).any(|party| named.contains(party)))
        })
        .filter(|token| {
            principals_of(token).any(|party| **party == *call.context.principal)
                || call.would_allow_acl(
                    Operation::Describe,
                    ResourceType::DelegationToken,
                    &token.id,
                )
                || call.would_allow_acl(Operation::DescribeTokens, ResourceType::User, &token.owner)
        })
        .map(|token| describe_token(call, token, &key));
    HandlerResult::Now(DescribeDelegationTokenResponse {
        tokens: tokens.collect(),
        ..Default::default()
    })
}

fn principals_of(token: &DelegationToken) -> impl Iterator<Item = &String> {
    [&token.owner, &token.requester].into_iter().chain(&token.renewers)
}

fn describe_token(
    call: &Call<'_>,
    token: &DelegationToken,
    key: &Secret,
) -> DescribedDelegationToken {
    let (principal_type, principal_name) = split(&token.owner);
    let (token_requester_principal_type, token_requester_principal_name) =
        split_requester(call, &token.requester);
    let renewers = token.renewers.iter().map(|renewer| {
        let (principal_type, principal_name) = split(renewer);
        DescribedDelegationTokenRenewer { principal_type, principal_name, ..Default::default() }
    });
    DescribedDelegationToken {
        principal_type,
        principal_name,
        token_requester_principal_type,
        token_requester_principal_name,
        issue_timestamp: token.issued_ms,
        expiry_timestamp: token.expiry_ms,
        max_timestamp: token.max_ms,
        token_id: token.id.as_str().into(),
        hmac: Bytes::copy_from_slice(token_hmac(key, &token.id).expose()),
        renewers: renewers.collect(),
        ..Default::default()
    }
}

/// Checks that the client has authenticated with SASL or a certificate. Authentication with a delegation token does not
/// count, or its holder could keep access by creating new tokens.
fn check_connection(call: &Call<'_>) -> Result<(), ErrorCode> {
    let is_allowed = match call.login.as_deref().and_then(Login::session) {
        Some(session) => !session.by_delegation_token,
        None => &*call.context.principal != Principal::anonymous().as_str(),
    };
    if is_allowed { Ok(()) } else { Err(ErrorCode::DelegationTokenRequestNotAllowed) }
}

fn secret_key(call: &Call<'_>) -> Result<Secret, ErrorCode> {
    let users = KnownUsers::new(&call.view.image, call.node.server());
    users.token_key().cloned().ok_or(ErrorCode::DelegationTokenAuthDisabled)
}

/// Returns the requested duration, capped at the broker config named `setting`. A duration of 0 or less gets that
/// config's value.
fn capped_ms(call: &Call<'_>, setting: &str, asked_ms: i64) -> i64 {
    let limit_ms = Layers::at_start(call.node.server()).int(setting).unwrap_or(0);
    if asked_ms > 0 { asked_ms.min(limit_ms) } else { limit_ms }
}

/// Splits a principal such as `User:alice` into its type and name.
fn split(principal: &str) -> (Str, Str) {
    let (kind, name) = principal.split_once(':').unwrap_or_default();
    (kind.into(), name.into())
}

fn split_requester(call: &Call<'_>, requester: &str) -> (Str, Str) {
    split(if call.api_version >= REQUESTER_FROM { requester } else { "" })
}
