//! The caller of a request. The proxy has its own login at the brokers and the registry, so it checks the caller's ACLs.

use crate::limits::PERMISSIONS_AGE_MAX;
use crate::refusal::{Outcome, Refusal, code};
use crate::server::Shared;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, header};
use headwater_http::{Operation, PeerAddress, Permissions, Resource};
use headwater_registry_client::formats::framing::SchemaId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::ops::Deref;
use std::sync::Arc;
use tokio::time::Instant;

pub(crate) struct Caller {
    pub shared: Arc<Shared>,
    permissions: Permissions,
    address: IpAddr,
    /// The request's header `Authorization`.
    login: Option<HeaderValue>,
    /// From this time on, [`Caller::renew`] checks the login and reads the permissions again.
    pub expiry: Instant,
    /// The decisions by id and subject, so that a denial does not cost a call to the registry for each record.
    pub schemas: Mutex<BTreeMap<SchemaId, BTreeMap<String, Outcome<()>>>>,
}

impl Caller {
    /// `None` if the server has not checked the request.
    pub fn of(shared: &Arc<Shared>, head: &mut Parts) -> Option<Self> {
        Some(Self {
            shared: Arc::clone(shared),
            permissions: head.extensions.remove::<Permissions>()?,
            address: head.extensions.get::<PeerAddress>()?.0,
            login: head.headers.get(header::AUTHORIZATION).cloned(),
            expiry: Instant::now() + PERMISSIONS_AGE_MAX,
            schemas: Mutex::default(),
        })
    }

    /// A long request calls this before each step, and then checks its permissions again.
    pub async fn renew(&mut self, action: &'static str) -> Outcome<()> {
        if Instant::now() < self.expiry {
            return Ok(());
        }
        let login = HeaderMap::from_iter(self.login.clone().map(|it| (header::AUTHORIZATION, it)));
        if !self.shared.config.http.still_admits(&login).await {
            let message = "The password or token is no longer valid, or no broker can check it";
            return Err(Refusal::new(code::UNAUTHENTICATED, message));
        }
        let permissions = self.shared.authorizer.permissions(self.principal()).await?;
        self.permissions = permissions.at(self.address).doing(action);
        self.expiry = Instant::now() + PERMISSIONS_AGE_MAX;
        self.schemas.get_mut().clear();
        Ok(())
    }

    pub fn may_describe(&self, topic: &str) -> bool {
        self.allows(Operation::Describe, Resource::Topic(topic))
    }

    pub fn may_read(&self, topic: &str) -> bool {
        self.allows(Operation::Read, Resource::Topic(topic))
    }

    pub fn need_topic(&self, operation: Operation, topic: &str) -> Outcome<()> {
        Ok(self.need(operation, Resource::Topic(topic))?)
    }

    pub fn need_to_read(&self, topics: impl IntoIterator<Item: AsRef<str>>) -> Outcome<()> {
        topics.into_iter().try_for_each(|topic| self.need_topic(Operation::Read, topic.as_ref()))
    }
}

impl Deref for Caller {
    type Target = Permissions;

    fn deref(&self) -> &Permissions {
        &self.permissions
    }
}
