//! Tracks the share sessions of group members. Each has a flag that lets a waiting fetch detect that its session has
//! ended.

use headwater_metadata::config::BrokerConfig;
use headwater_settings::{Budget, Charge, Pool};
use headwater_share::{ConnectionKey, SessionRequest, SessionStep, Sessions};
use headwater_types::ErrorCode;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A member's share session. `has_ended` is set before the session's record locks are released. So a fetch that checks
/// `has_ended` under the share partition's lock never acquires records after that release.
#[derive(Clone, Default)]
pub(crate) struct Session {
    has_ended: Arc<AtomicBool>,
}

impl Session {
    pub fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Acquire)
    }
}

/// The group id and member id that own a share session.
type Owner = (Arc<str>, Arc<str>);

pub(super) struct OpenSessions {
    sessions: Sessions,
    charge: Charge,
    flags: BTreeMap<Owner, Session>,
    /// Sessions that were lost with their connection.
    pub evictions: u64,
}

impl OpenSessions {
    pub fn new(pool: &Pool) -> Self {
        let charge = pool.account(Budget::ShareSessions).charge(0);
        Self { sessions: Sessions::default(), charge, flags: BTreeMap::new(), evictions: 0 }
    }

    pub fn step(
        &mut self,
        request: &SessionRequest<'_>,
        settings: &BrokerConfig,
    ) -> Result<(SessionStep, Session), ErrorCode> {
        // One request may add at most the budget's share.
        let wanted = settings.memory.bytes(Budget::ShareSessions);
        let room = wanted.map(|wanted| self.charge.account().room_up_to(wanted));
        self.sessions.bytes_max = room.map(|room| self.charge.bytes() + room);
        let step = self.sessions.step(request, settings.group_share_max_share_sessions);
        self.charge.resize(self.sessions.memory_bytes());
        if room < wanted && matches!(step, Err(ErrorCode::ShareSessionLimitReached)) {
            self.charge.account().refuse();
        }
        let step = step?;
        let owner = (Arc::clone(&step.group), Arc::clone(&step.member));
        if step.is_final {
            return Ok((step, self.end(&owner)));
        }
        if request.epoch == 0 {
            self.end(&owner);
        }
        Ok((step, self.flags.entry(owner).or_default().clone()))
    }

    pub fn disconnect(&mut self, connection: ConnectionKey) -> Vec<Owner> {
        let closed = self.sessions.disconnect(connection);
        self.charge.resize(self.sessions.memory_bytes());
        for owner in &closed {
            self.end(owner);
            self.evictions += 1;
        }
        closed
    }

    /// The number of sessions, and the total number of partitions in them.
    pub fn counts(&self) -> (usize, usize) {
        self.sessions.counts()
    }

    fn end(&mut self, owner: &Owner) -> Session {
        let session = self.flags.remove(owner).unwrap_or_default();
        session.has_ended.store(true, Ordering::Release);
        session
    }
}
