//! Checks a caller against the cluster's ACLs, because the server uses the brokers and the registry as itself.
//!
//! `rules` lists the statements, `objects` decides on the objects of the catalog, and `statement` checks a statement.

mod hidden;
mod objects;
mod rules;
mod schemas;
mod statement;

pub(crate) use rules::Rule;
pub use rules::statements_in_markdown;
pub(crate) use schemas::SchemaAccess;
pub(crate) use statement::{check_effects, check_names, check_schema_id, sources_of};

use crate::config::VALIDATOR;
use crate::limits::{AUDITED_NAME_CHARS_MAX, PERMISSIONS_INTERVAL};
use crate::refusal::{Outcome, Refusal};
use crate::shared::Shared;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, header};
use futures_util::FutureExt;
use headwater_http::{Operation, PeerAddress, Permissions, Principal, Resource};
use std::net::IpAddr;
use std::sync::Arc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// The server's name in metrics and in the audit log.
pub(crate) const SERVICE: &str = "sql";

/// The sender of a request, or the user for whom another service has sent it.
#[derive(Clone)]
pub(crate) struct Caller {
    permissions: Permissions,
    refreshed: Instant,
    address: Option<IpAddr>,
    /// The header with the request's password or token.
    login: HeaderMap,
    action: &'static str,
}

impl FromRequestParts<Arc<Shared>> for Caller {
    type Rejection = Refusal;

    async fn from_request_parts(head: &mut Parts, shared: &Arc<Shared>) -> Outcome<Self> {
        let permissions = head.extensions.get::<Permissions>().cloned();
        let permissions =
            permissions.ok_or_else(|| Refusal::failed("the request has no caller"))?;
        if shared.config.guards.needs_authorizer && !permissions.is_enforced() {
            return Err(Refusal::unavailable(format_args!(
                "the cluster has no authorizer, but {VALIDATOR}=on requires one"
            )));
        }
        let address = head.extensions.get::<PeerAddress>().map(|it| it.0);
        let mut login = HeaderMap::new();
        if let Some(value) = head.headers.get(header::AUTHORIZATION) {
            login.insert(header::AUTHORIZATION, value.clone());
        }
        Ok(Self { address, login, ..Self::new(permissions) })
    }
}

impl Caller {
    fn new(permissions: Permissions) -> Self {
        let (refreshed, login) = (Instant::now(), HeaderMap::new());
        Self { permissions, refreshed, address: None, login, action: "" }
    }

    /// The server itself. Only the brokers check it.
    pub fn server() -> Self {
        Self::new(Permissions::unrestricted(SERVICE, Principal::anonymous()))
    }

    pub fn principal(&self) -> &Principal {
        self.permissions.principal()
    }

    /// The principal, if the server checks permissions.
    pub fn checked_principal(&self) -> Option<&Principal> {
        self.permissions.is_enforced().then(|| self.principal())
    }

    /// Names the action in the audit log.
    pub fn begin(&mut self, action: &'static str) {
        (self.permissions, self.action) = (self.permissions.clone().doing(action), action);
    }

    /// Takes the newest ACLs if the request has run for a while.
    pub async fn refresh(&mut self, shared: &Shared) -> Outcome {
        if self.refreshed.elapsed() >= PERMISSIONS_INTERVAL {
            let new = shared.authorizer.permissions(self.principal()).await?.doing(self.action);
            self.permissions = self.address.into_iter().fold(new, Permissions::at);
            self.refreshed = Instant::now();
        }
        Ok(())
    }

    pub fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.permissions.allows(operation, resource)
    }

    /// A caller with `ALTER` on the cluster could add any ACL. Without ACLs, every caller is an administrator.
    pub fn is_administrator(&self) -> bool {
        self.allows(Operation::Alter, Resource::Cluster)
    }

    /// The audit log gets a denial.
    pub fn need(&self, operation: Operation, resource: Resource<'_>) -> Outcome {
        Ok(self.permissions.need(operation, resource)?)
    }

    pub fn need_on_topics<'a>(
        &self,
        operation: Operation,
        topics: impl IntoIterator<Item = &'a String>,
    ) -> Outcome {
        topics.into_iter().try_for_each(|topic| self.need_on_source(operation, topic))
    }

    /// Waits until the caller has lost the permission on one of the topics, or the login.
    pub async fn revoked(
        self,
        shared: &Arc<Shared>,
        operation: Operation,
        topics: &[String],
    ) -> Refusal {
        // A check of a login holds locks that other requests need. So it must go on while this request is blocked.
        let (shared, topics, mut task) = (Arc::clone(shared), topics.to_vec(), JoinSet::new());
        task.spawn(async move { self.watch(&shared, operation, &topics).await }.boxed());
        let denial = task.join_next().await.and_then(Result::ok);
        denial
            .unwrap_or_else(|| Refusal::failed("the check of the caller's permissions has failed"))
    }

    async fn watch(mut self, shared: &Shared, operation: Operation, topics: &[String]) -> Refusal {
        loop {
            sleep(PERMISSIONS_INTERVAL).await;
            if !shared.config.http.still_admits(&self.login).await {
                return Refusal::new(
                    40100,
                    "the password or token of the request is no longer valid",
                );
            }
            let refreshed = self.refresh(shared).await;
            if let Err(refusal) = refreshed.and_then(|()| self.need_on_topics(operation, topics)) {
                return refusal;
            }
        }
    }

    /// Logs the outcome of a change. The line has no error text, because that may quote a secret.
    pub fn audit<T>(&self, object: &str, outcome: &Outcome<T>) {
        let outcome = match outcome {
            Ok(_) => "succeeded".to_owned(),
            // `need` has logged it.
            Err(refusal) if refusal.is_denial() => return,
            Err(refusal) => format!("failed with {}", refusal.status().as_u16()),
        };
        self.permissions.audit(
            self.action,
            &format!("{object:.AUDITED_NAME_CHARS_MAX$}"),
            &outcome,
        );
    }
}
