//! The admin calls for SCRAM users, quotas and delegation tokens. Each is one request to any broker.
//!
//! If a call's future is dropped before it completes, its change may still take effect.

use super::built_in::{BuiltIn, built_in};
use super::{AdminClient, single_result};
use crate::core::admin::{DelegationToken, NewDelegationToken, QuotaEntity};
use crate::core::{
    AdminError, Advice, Answers, CallError, Operation, Refusal, SendError, Subject,
    controller_advice, key_result, single_key,
};
use bytes::Bytes;
use headwater_protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, EntityData, EntryData, OpData,
};
use headwater_protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use headwater_protocol::messages::create_delegation_token::{
    CreatableRenewers, CreateDelegationTokenRequest,
};
use headwater_protocol::messages::describe_client_quotas::{
    ComponentData, DescribeClientQuotasRequest,
};
use headwater_protocol::messages::describe_delegation_token::DescribeDelegationTokenRequest;
use headwater_protocol::messages::describe_user_scram_credentials::DescribeUserScramCredentialsRequest;
use headwater_protocol::messages::expire_delegation_token::ExpireDelegationTokenRequest;
use headwater_protocol::messages::renew_delegation_token::RenewDelegationTokenRequest;
use headwater_protocol::wire::Str;
use headwater_protocol::{ApiKey, Request};
use headwater_security::sasl::{Random, SCRAM_ITERATIONS, ScramHash};
use headwater_security::{Principal, Secret};
use headwater_types::ErrorCode;
use std::collections::BTreeMap;
use std::time::Duration;

/// Values of `match_type` in a DescribeClientQuotas filter component.
const MATCH_NAME: i8 = 0;
const MATCH_DEFAULT: i8 = 1;

impl AdminClient {
    /// All SCRAM users, each with its mechanisms and their iterations.
    ///
    /// # Errors
    /// No broker answers, or the caller may not describe the cluster.
    pub async fn describe_scram_users(
        &self,
    ) -> Result<BTreeMap<String, BTreeMap<ScramHash, i32>>, AdminError> {
        // An empty list selects all users. So does null, but Kafka 4.3.1 sends no response when it rejects a request
        // with null.
        let users = Some(Vec::new());
        let request = DescribeUserScramCredentialsRequest { users, ..Default::default() };
        let response = self
            .send_single(request, Subject::Cluster, |all| {
                Some((all.error_code, all.error_message.clone()))
            })
            .await?;
        let users =
            response.results.iter().filter(|user| !user.credential_infos.is_empty()).map(|user| {
                let known = user
                    .credential_infos
                    .iter()
                    .filter_map(|one| Some((ScramHash::from_code(one.mechanism)?, one.iterations)));
                (user.user.to_string(), known.collect())
            });
        Ok(users.collect())
    }

    /// Creates a user, or changes the user's password for one SCRAM mechanism. The broker gets only a salted hash of
    /// the password.
    ///
    /// # Errors
    /// The password is empty, the iterations are not from 4096 to 16384, or the cluster rejects the request or does not
    /// respond.
    pub async fn set_scram_password(
        &self,
        user: &str,
        hash: ScramHash,
        password: &str,
        iterations: u32,
    ) -> Result<(), AdminError> {
        let api = ApiKey::AlterUserScramCredentials;
        if password.is_empty() || !SCRAM_ITERATIONS.contains(&iterations) {
            let message =
                Some("a password must not be empty, and needs 4096 to 16384 iterations".to_owned());
            let code = ErrorCode::UnacceptableCredential.code();
            return Err(
                Refusal { api, broker: None, subject: user_subject(user), code, message }.into()
            );
        }
        let mut salt = Random::default();
        getrandom::fill(&mut salt).map_err(|error| {
            let cause =
                SendError::Encode { api, version: 0, reason: format!("no random salt: {error}") };
            CallError::Send { broker: Default::default(), api, cause }
        })?;
        let upsertion = ScramCredentialUpsertion {
            name: Str::from(user),
            mechanism: hash.code(),
            iterations: i32::try_from(iterations).unwrap_or(i32::MAX),
            salt: Bytes::copy_from_slice(&salt),
            salted_password: exposed(&hash.salted_password(password.as_bytes(), &salt, iterations)),
            ..Default::default()
        };
        self.alter_user(
            user,
            AlterUserScramCredentialsRequest { upsertions: vec![upsertion], ..Default::default() },
        )
        .await
    }

    /// Deletes a user's password for one mechanism. The user's open connections last until their sessions end.
    ///
    /// # Errors
    /// The user has no such password, or the cluster rejects the request or does not respond.
    pub async fn delete_scram_password(
        &self,
        user: &str,
        hash: ScramHash,
    ) -> Result<(), AdminError> {
        let deletion = ScramCredentialDeletion {
            name: Str::from(user),
            mechanism: hash.code(),
            ..Default::default()
        };
        self.alter_user(
            user,
            AlterUserScramCredentialsRequest { deletions: vec![deletion], ..Default::default() },
        )
        .await
    }

    /// The quotas of all entities that match every component of `filter`. The default filter matches all entities.
    ///
    /// # Errors
    /// The cluster rejects the request or does not respond.
    pub async fn describe_quotas(
        &self,
        filter: &QuotaEntity,
    ) -> Result<BTreeMap<QuotaEntity, BTreeMap<String, f64>>, AdminError> {
        let components = filter.parts().map(|(kind, name)| ComponentData {
            entity_type: Str::from(kind),
            match_type: if name.is_some() { MATCH_NAME } else { MATCH_DEFAULT },
            match_: name.map(Str::from),
            ..Default::default()
        });
        let request =
            DescribeClientQuotasRequest { components: components.collect(), ..Default::default() };
        let response = self
            .send_single(request, Subject::Cluster, |all| {
                Some((all.error_code, all.error_message.clone()))
            })
            .await?;
        let entries = response.entries.iter().flatten().map(|entry| {
            let parts = entry.entity.iter();
            let entity = parts.fold(QuotaEntity::default(), |entity, part| {
                entity.with(&part.entity_type, part.entity_name.as_deref())
            });
            (
                entity,
                entry.values.iter().map(|quota| (quota.key.to_string(), quota.value)).collect(),
            )
        });
        Ok(entries.collect())
    }

    /// Sets an entity's quotas, each identified by its Kafka name such as `producer_byte_rate`. A value of `None`
    /// removes that quota.
    ///
    /// # Errors
    /// The cluster rejects the request or does not respond.
    pub async fn alter_quotas(
        &self,
        entity: &QuotaEntity,
        quotas: &[(&str, Option<f64>)],
    ) -> Result<(), AdminError> {
        let parts = entity.parts().map(|(kind, name)| EntityData {
            entity_type: Str::from(kind),
            entity_name: name.map(Str::from),
            ..Default::default()
        });
        let changes = quotas.iter().map(|(name, value)| OpData {
            key: Str::from(*name),
            value: value.unwrap_or_default(),
            remove: value.is_none(),
            ..Default::default()
        });
        let entry =
            EntryData { entity: parts.collect(), ops: changes.collect(), ..Default::default() };
        let request = AlterClientQuotasRequest { entries: vec![entry], ..Default::default() };
        let subject = Subject::Resource(entity.to_string());
        self.send_single(request, subject, |all| {
            all.entries.first().map(|one| (one.error_code, one.error_message.clone()))
        })
        .await
        .map(drop)
    }

    /// Creates a delegation token.
    ///
    /// # Errors
    /// The cluster has tokens turned off, rejects the caller, or does not respond.
    pub async fn create_delegation_token(
        &self,
        new: NewDelegationToken,
    ) -> Result<DelegationToken, AdminError> {
        let renewers = new.renewers.iter().map(|renewer| CreatableRenewers {
            principal_type: Str::from(renewer.kind()),
            principal_name: Str::from(renewer.name()),
            ..Default::default()
        });
        // Send at least 1 ms, because a broker treats 0 as its maximum lifetime.
        let max_lifetime_ms = new.lifetime_max.map_or(-1, |time| millis(time).max(1));
        let mut request = CreateDelegationTokenRequest {
            renewers: renewers.collect(),
            max_lifetime_ms,
            ..Default::default()
        };
        if let Some(owner) = &new.owner {
            request.owner_principal_type = Some(Str::from(owner.kind()));
            request.owner_principal_name = Some(Str::from(owner.name()));
        }
        let token = self
            .send_single(request, token_subject(), |token| Some((token.error_code, None)))
            .await?;
        Ok(DelegationToken {
            id: token.token_id.to_string(),
            hmac: Secret::from(token.hmac),
            owner: principal(&token.principal_type, &token.principal_name)
                .unwrap_or_else(Principal::anonymous),
            requester: principal(
                &token.token_requester_principal_type,
                &token.token_requester_principal_name,
            ),
            renewers: new.renewers,
            issued_ms: token.issue_timestamp_ms,
            expires_ms: token.expiry_timestamp_ms,
            expires_ms_max: token.max_timestamp_ms,
        })
    }

    /// The delegation tokens that the caller may see.
    ///
    /// # Errors
    /// As [`AdminClient::create_delegation_token`].
    pub async fn describe_delegation_tokens(&self) -> Result<Vec<DelegationToken>, AdminError> {
        let request = DescribeDelegationTokenRequest { owners: None, ..Default::default() };
        let response =
            self.send_single(request, token_subject(), |all| Some((all.error_code, None))).await?;
        let tokens = response.tokens.into_iter().map(|token| DelegationToken {
            id: token.token_id.to_string(),
            hmac: Secret::from(token.hmac),
            owner: principal(&token.principal_type, &token.principal_name)
                .unwrap_or_else(Principal::anonymous),
            requester: principal(
                &token.token_requester_principal_type,
                &token.token_requester_principal_name,
            ),
            renewers: token
                .renewers
                .iter()
                .filter_map(|one| principal(&one.principal_type, &one.principal_name))
                .collect(),
            issued_ms: token.issue_timestamp,
            expires_ms: token.expiry_timestamp,
            expires_ms_max: token.max_timestamp,
        });
        Ok(tokens.collect())
    }

    /// Renews a token for `period` from now, or by default for the cluster's renewal period. Returns the new expiry
    /// time in milliseconds since 1970.
    ///
    /// # Errors
    /// The token is unknown or has expired, the caller may not renew it, or no broker answers.
    pub async fn renew_delegation_token(
        &self,
        hmac: &Secret,
        period: Option<Duration>,
    ) -> Result<i64, AdminError> {
        let request = RenewDelegationTokenRequest {
            hmac: exposed(hmac),
            renew_period_ms: period.map_or(-1, millis),
            ..Default::default()
        };
        Ok(self
            .send_single(request, token_subject(), |token| Some((token.error_code, None)))
            .await?
            .expiry_timestamp_ms)
    }

    /// Makes a token expire once `after` has elapsed, or at once if `after` is `None`. Returns the new expiry time in
    /// ms since the Unix epoch.
    ///
    /// # Errors
    /// Returns the same errors as [`AdminClient::renew_delegation_token`].
    pub async fn expire_delegation_token(
        &self,
        hmac: &Secret,
        after: Option<Duration>,
    ) -> Result<i64, AdminError> {
        let request = ExpireDelegationTokenRequest {
            hmac: exposed(hmac),
            expiry_time_period_ms: after.map_or(-1, millis),
            ..Default::default()
        };
        Ok(self
            .send_single(request, token_subject(), |token| Some((token.error_code, None)))
            .await?
            .expiry_timestamp_ms)
    }

    async fn alter_user(
        &self,
        user: &str,
        request: AlterUserScramCredentialsRequest,
    ) -> Result<(), AdminError> {
        self.send_single(request, user_subject(user), |all| {
            all.results.first().map(|one| (one.error_code, one.error_message.clone()))
        })
        .await
        .map(drop)
    }

    async fn send_single<R>(
        &self,
        request: R,
        subject: Subject,
        error: ErrorOf<R::Response>,
    ) -> Result<R::Response, AdminError>
    where
        R: Request<Response: Send> + Clone + Send + Sync + 'static,
        SingleRequest<R>: BuiltIn<Key = (), Value = R::Response>,
    {
        single_result(self.run_built_in(SingleRequest { request, subject, error }).await)
    }
}

/// Extracts the error code and message from a response. Returns `None` if the response has no entry for the requested
/// item.
type ErrorOf<Response> = fn(&Response) -> Option<(i16, Option<Str>)>;

/// An operation that sends one prebuilt request to any broker, regardless of the API version.
struct SingleRequest<R: Request> {
    request: R,
    subject: Subject,
    error: ErrorOf<R::Response>,
}

built_in!(
    SingleRequest<AlterClientQuotasRequest>,
    SingleRequest<AlterUserScramCredentialsRequest>,
    SingleRequest<CreateDelegationTokenRequest>,
    SingleRequest<DescribeClientQuotasRequest>,
    SingleRequest<DescribeDelegationTokenRequest>,
    SingleRequest<DescribeUserScramCredentialsRequest>,
    SingleRequest<ExpireDelegationTokenRequest>,
    SingleRequest<RenewDelegationTokenRequest>
);

impl<R: Request<Response: Send> + Clone + Send + Sync + 'static> Operation for SingleRequest<R> {
    type Value = R::Response;
    type Request = R;

    single_key!(AnyBroker, |call| call.subject.clone());

    fn request(&self, _keys: &[()], _version: i16) -> Result<R, &'static str> {
        Ok(self.request.clone())
    }

    fn answered(&self, _keys: &[()], response: R::Response, _version: i16) -> Answers<Self> {
        let error = (self.error)(&response);
        Vec::from_iter(
            error.map(|(code, message)| key_result(self, (), code, message.as_deref(), response)),
        )
    }

    fn advice(&self, refusal: &Refusal) -> Advice {
        controller_advice(refusal)
    }
}

fn user_subject(name: &str) -> Subject {
    Subject::Resource(format!("user {name}"))
}

fn token_subject() -> Subject {
    Subject::Resource("delegation token".to_owned())
}

fn principal(kind: &str, name: &str) -> Option<Principal> {
    Principal::parse(&format!("{kind}:{name}")).filter(|_| !kind.is_empty())
}

fn exposed(secret: &Secret) -> Bytes {
    Bytes::copy_from_slice(secret.expose())
}

fn millis(time: Duration) -> i64 {
    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
}
