//! The caller of a request. The proxy has its own login at the brokers and the registry, so it checks the caller's ACLs.

use crate::limits::PERMISSIONS_AGE_MAX;
use crate::refusal::Outcome;
use crate::server::Shared;
use headwater_http::internal::{Operation, Permissions, Resource};
use headwater_registry_client::formats::framing::SchemaId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use tokio::time::Instant;

pub(crate) struct Caller {
    pub shared: Arc<Shared>,
    permissions: Permissions,
    /// From this time on, [`Caller::renew`] asks the authorizer.
    pub expiry: Instant,
    /// The decisions on schemas, so that a denial does not cost a call to the registry for each record.
    pub schemas: Mutex<BTreeMap<SchemaId, Outcome<()>>>,
}

impl Caller {
    pub fn new(shared: &Arc<Shared>, permissions: Permissions) -> Self {
        let expiry = Instant::now() + PERMISSIONS_AGE_MAX;
        Self { shared: Arc::clone(shared), permissions, expiry, schemas: Mutex::default() }
    }

    /// A long request calls this before each step, and then checks its permissions again.
    pub async fn renew(&mut self, action: &'static str) -> Outcome<()> {
        if Instant::now() >= self.expiry {
            let permissions = self.shared.authorizer.permissions(self.principal()).await?;
            *self = Self::new(&self.shared, permissions.doing(action));
        }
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
