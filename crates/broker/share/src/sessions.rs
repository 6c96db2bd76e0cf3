//! Share sessions: the partitions that each member fetches from this broker, and the order of its requests.

use crate::state::GROUP_ID_BYTES_MAX;
use headwater_types::{ErrorCode, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The maximum number of partitions in one session.
pub const SESSION_PARTITIONS_MAX: usize = 10_000;

/// The size limit of a member id. Clients use a UUID.
const MEMBER_ID_BYTES_MAX: usize = 255;

/// The estimated memory of a session without its group id, and of each of its partitions.
const SESSION_BYTES: usize = 2 << 10;
const PARTITION_BYTES: usize = 48;

const OPENING_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;

/// Identifies a connection by its worker's number and its connection number.
pub type ConnectionKey = (u16, u64);

/// The fields of a ShareFetch or ShareAcknowledge request that affect the share session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionRequest<'a> {
    /// The group's id.
    pub group: &'a str,
    /// The member's id.
    pub member: &'a str,
    /// 0 opens a session and -1 closes it.
    pub epoch: i32,
    /// The connection on which the request arrived.
    pub connection: ConnectionKey,
    /// Whether the request is a ShareFetch. A ShareAcknowledge cannot change the session's partitions.
    pub is_fetch: bool,
    /// Whether the request carries acknowledgements.
    pub has_acks: bool,
    /// The partitions to add.
    pub named: &'a [TopicPartition],
    /// The partitions to remove.
    pub forgotten: &'a [TopicPartition],
}

/// The session state for an accepted request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SessionStep {
    /// The group's id.
    pub group: Arc<str>,
    /// The member's id.
    pub member: Arc<str>,
    /// The partitions to fetch, rotated by one at each fetch. An acknowledgement or a final request has none.
    pub partitions: Vec<TopicPartition>,
    /// The partitions that this request has added to the session.
    pub added: Vec<TopicPartition>,
    /// Whether this request closed the session. If so, the caller must release the member's locks.
    pub is_final: bool,
}

/// All share sessions of a broker.
#[derive(Debug, Default)]
pub struct Sessions {
    /// The sessions, by group id and member id. A group without sessions has no entry.
    groups: BTreeMap<Arc<str>, BTreeMap<Arc<str>, Session>>,
    /// The estimated memory of all sessions.
    bytes: usize,
    /// A request that would raise `bytes` above this gets SHARE_SESSION_LIMIT_REACHED.
    pub bytes_max: Option<usize>,
}

#[derive(Debug)]
struct Session {
    group: Arc<str>,
    member: Arc<str>,
    /// The epoch of the next request.
    epoch: i32,
    connection: ConnectionKey,
    partitions: BTreeSet<TopicPartition>,
    fetches: usize,
}

impl Sessions {
    /// Opens, continues or closes the session of a request.
    ///
    /// # Errors
    /// The error for the whole request. Nothing has changed.
    pub fn step(
        &mut self,
        request: &SessionRequest<'_>,
        sessions_max: usize,
    ) -> Result<SessionStep, ErrorCode> {
        if !(1..=GROUP_ID_BYTES_MAX).contains(&request.group.len())
            || !(1..=MEMBER_ID_BYTES_MAX).contains(&request.member.len())
        {
            return Err(ErrorCode::InvalidRequest);
        }
        if request.epoch == OPENING_EPOCH {
            return self.open(request, sessions_max);
        }
        let members = self.groups.get_mut(request.group).ok_or(ErrorCode::ShareSessionNotFound)?;
        let session = members.get_mut(request.member).ok_or(ErrorCode::ShareSessionNotFound)?;
        let others = self.bytes - session.memory_bytes();
        if request.epoch != FINAL_EPOCH {
            let step = session.advance(request, room(self.bytes_max, others))?;
            self.bytes = others + session.memory_bytes();
            return Ok(step);
        }
        self.bytes = others;
        let step = SessionStep { is_final: true, ..session.empty_step() };
        members.remove(request.member);
        if members.is_empty() {
            self.groups.remove(request.group);
        }
        Ok(step)
    }

    /// The estimated memory of all sessions.
    pub fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// Opens a share session. It replaces the member's previous session, if any.
    fn open(
        &mut self,
        request: &SessionRequest<'_>,
        sessions_max: usize,
    ) -> Result<SessionStep, ErrorCode> {
        if !request.is_fetch {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        if request.has_acks {
            return Err(ErrorCode::InvalidRequest);
        }
        let known = self.groups.get_key_value(request.group);
        let replaced = known.and_then(|(_, members)| members.get(request.member));
        let others = self.bytes - replaced.map_or(0, Session::memory_bytes);
        if replaced.is_none()
            && self.groups.values().map(BTreeMap::len).sum::<usize>() >= sessions_max
        {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        let mut session = Session {
            group: known.map_or_else(|| Arc::from(request.group), |(group, _)| Arc::clone(group)),
            member: Arc::from(request.member),
            epoch: OPENING_EPOCH,
            connection: request.connection,
            partitions: BTreeSet::new(),
            fetches: 0,
        };
        let step = session.advance(request, room(self.bytes_max, others))?;
        self.bytes = others + session.memory_bytes();
        let members = self.groups.entry(Arc::clone(&step.group)).or_default();
        members.insert(Arc::clone(&step.member), session);
        Ok(step)
    }

    /// Removes the sessions whose latest request came on this connection. Returns their group and member ids.
    pub fn disconnect(&mut self, connection: ConnectionKey) -> Vec<(Arc<str>, Arc<str>)> {
        let mut closed = Vec::new();
        self.groups.retain(|group, members| {
            members.retain(|member, session| {
                if session.connection == connection {
                    self.bytes -= session.memory_bytes();
                    closed.push((Arc::clone(group), Arc::clone(member)));
                }
                session.connection != connection
            });
            !members.is_empty()
        });
        closed
    }

    /// The number of sessions, and of the partitions in all of them.
    pub fn counts(&self) -> (usize, usize) {
        let sessions = self.groups.values().flat_map(BTreeMap::values);
        sessions.fold((0, 0), |(count, total), one| (count + 1, total + one.partitions.len()))
    }
}

/// The memory that one session may have, beside that of the others.
fn room(bytes_max: Option<usize>, others: usize) -> usize {
    bytes_max.map_or(usize::MAX, |max| max.saturating_sub(others))
}

impl Session {
    fn memory_bytes(&self) -> usize {
        self.bytes_with(self.partitions.len())
    }

    fn bytes_with(&self, partitions: usize) -> usize {
        SESSION_BYTES + self.group.len() + partitions * PARTITION_BYTES
    }

    fn advance(
        &mut self,
        request: &SessionRequest<'_>,
        bytes_max: usize,
    ) -> Result<SessionStep, ErrorCode> {
        if request.epoch != self.epoch {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        let mut step = self.empty_step();
        if request.is_fetch {
            step.added = self.update(request, bytes_max)?;
            step.partitions.extend(&self.partitions);
            let turn = self.fetches.checked_rem(step.partitions.len()).unwrap_or(0);
            step.partitions.rotate_left(turn);
            self.fetches = self.fetches.wrapping_add(1);
        }
        self.epoch = next_epoch(self.epoch);
        self.connection = request.connection;
        Ok(step)
    }

    /// Adds and removes partitions, and returns the added ones.
    fn update(
        &mut self,
        request: &SessionRequest<'_>,
        bytes_max: usize,
    ) -> Result<Vec<TopicPartition>, ErrorCode> {
        let forgotten: BTreeSet<TopicPartition> = request.forgotten.iter().copied().collect();
        let mut added = request.named.to_vec();
        added.retain(|one| !self.partitions.contains(one) && !forgotten.contains(one));
        added.sort_unstable();
        added.dedup();
        let kept = self.partitions.len() - self.partitions.intersection(&forgotten).count();
        if kept + added.len() > SESSION_PARTITIONS_MAX {
            return Err(ErrorCode::InvalidRequest);
        }
        if self.bytes_with(kept + added.len()) > bytes_max {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        for partition in &forgotten {
            self.partitions.remove(partition);
        }
        self.partitions.extend(&added);
        Ok(added)
    }

    fn empty_step(&self) -> SessionStep {
        SessionStep {
            group: Arc::clone(&self.group),
            member: Arc::clone(&self.member),
            partitions: Vec::new(),
            added: Vec::new(),
            is_final: false,
        }
    }
}

pub(crate) fn next_epoch(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}
