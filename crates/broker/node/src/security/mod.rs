//! Logins, authorization and the expiry of delegation tokens.
//!
//! Users, ACLs and tokens are in the metadata image. This module reads them, and touches no partition.

pub(crate) mod authorization;
mod certificates;
pub(crate) mod login;
pub(crate) mod token_expiry;
mod visibility;

use crate::authorizer::Authorizer;
use crate::node::{Node, View};
use crate::outbox::Outbox;
use authorization::Authorization;
use headwater_metadata::config::ServerConfig;
use headwater_protocol::extension::monitoring::ListenerCertificate;
use headwater_types::Now;
use parking_lot::Mutex;
use std::sync::Arc;
use token_expiry::TokenExpiry;

/// The security state that all connections share.
pub(crate) struct SecuritySubsystem {
    pub authorization: Arc<Authorization>,
    token_expiry: TokenExpiry,
    certificates: Mutex<Vec<ListenerCertificate>>,
}

impl SecuritySubsystem {
    pub fn new(server: &ServerConfig, authorizer: Arc<dyn Authorizer>) -> Self {
        let authorization = Arc::new(Authorization::new(server, authorizer));
        Self { authorization, token_expiry: TokenExpiry::default(), certificates: Mutex::default() }
    }

    /// Asks the controller to remove expired delegation tokens.
    pub fn tick(&self, node: &Node, view: &View, now: Now, out: &mut Outbox) {
        self.token_expiry.tick(node.server(), view, now, out);
    }
}
