//! The logins that have ended before their cookies expire.

use super::{now_ms, random};
use crate::failure::Outcome;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::time::Duration;

const REVOKED_MAX: usize = 100_000;

/// Names one login on all consoles. It is no secret. Ids sort by their expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct LoginId {
    expires_ms: u64,
    random: u64,
}

impl LoginId {
    pub fn new(lifetime: Duration) -> Outcome<LoginId> {
        let lifetime_ms = u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX);
        let expires_ms = now_ms().saturating_add(lifetime_ms);
        Ok(LoginId { expires_ms, random: u64::from_be_bytes(random()?) })
    }

    pub fn time_left(self) -> Duration {
        Duration::from_millis(self.expires_ms.saturating_sub(now_ms()))
    }
}

#[derive(Default)]
pub(super) struct Revoked {
    ids: BTreeSet<LoginId>,
    /// The last id that a full list has dropped. All ids up to it count as revoked, so no logout is forgotten.
    dropped: Option<LoginId>,
}

impl Revoked {
    pub fn add(&mut self, id: LoginId, now_ms: u64) {
        self.ids.insert(id);
        while self.ids.first().is_some_and(|first| first.expires_ms <= now_ms) {
            self.ids.pop_first();
        }
        if self.ids.len() > REVOKED_MAX {
            self.dropped = self.dropped.max(self.ids.pop_first());
        }
    }

    /// Whether a login has neither expired nor been revoked.
    pub fn allows(&self, id: LoginId, now_ms: u64) -> bool {
        now_ms < id.expires_ms && Some(id) > self.dropped && !self.ids.contains(&id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(expires_ms: usize) -> LoginId {
        LoginId { expires_ms: expires_ms as u64, random: 7 }
    }

    #[test]
    fn a_login_ends_at_its_expiry_or_its_revocation() {
        let mut revoked = Revoked::default();
        revoked.add(id(20), 0);
        assert!(revoked.allows(id(10), 9));
        assert!(!revoked.allows(id(10), 10));
        assert!(!revoked.allows(id(20), 0));
        revoked.add(id(30), 20);
        assert_eq!(revoked.ids, BTreeSet::from([id(30)]));
    }

    #[test]
    fn a_full_list_forgets_no_logout() {
        let mut revoked = Revoked::default();
        (1..=REVOKED_MAX + 2).for_each(|it| revoked.add(id(it), 0));
        assert_eq!(revoked.ids.len(), REVOKED_MAX);
        assert!((1..=3).all(|it| !revoked.allows(id(it), 0)));
        assert!(revoked.allows(id(REVOKED_MAX + 3), 0));
    }
}
