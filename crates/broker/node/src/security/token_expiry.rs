//! Asks the controller to remove expired delegation tokens. Logins reject them even before that.

use crate::node::View;
use crate::outbox::Outbox;
use headwater_metadata::command::Command;
use headwater_metadata::config::{Layers, ServerConfig};
use headwater_types::Now;
use std::sync::atomic::{AtomicU64, Ordering};

/// The timer of `delegation.token.expiry.check.interval.ms`.
#[derive(Default)]
pub(crate) struct TokenExpiry {
    /// The time of the next check for expired tokens, on the monotonic clock.
    due_ms: AtomicU64,
}

impl TokenExpiry {
    pub fn tick(&self, server: &ServerConfig, view: &View, now: Now, out: &mut Outbox) {
        if now.monotonic_ms < self.due_ms.load(Ordering::Relaxed) {
            return;
        }
        let interval_ms = Layers::at_start(server).int("delegation.token.expiry.check.interval.ms");
        self.due_ms.store(now.deadline_after(interval_ms.unwrap_or(0)), Ordering::Relaxed);
        if view.image.delegation_tokens().any(|token| token.expiry_ms < now.wall_ms) {
            out.submit(Command::RemoveExpiredTokens, None);
        }
    }
}
