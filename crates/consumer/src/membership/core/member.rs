//! JoinGroup, SyncGroup and Heartbeat with metadata and assignments that only the caller understands.
//!
//! The member never joins a new generation before the caller says so. So the caller can finish its work first.

mod session;

use super::{Answer, Call};
use bytes::Bytes;
use headwater_client::internal::core::Backoff;
use headwater_client::{AdminError, CallError, Disposition, Refusal, Subject};
use headwater_protocol::ApiKey;
use headwater_protocol::messages::join_group::{
    JoinGroupRequest, JoinGroupRequestProtocol, JoinGroupResponse,
};
use headwater_protocol::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use headwater_protocol::wire::Str;
use headwater_types::ErrorCode;

/// How long the member waits for a response beyond the rebalance timeout, in milliseconds.
const JOIN_GRACE_MS: u64 = 5_000;

/// The group and the timers of a [`Member`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// `group.id`
    pub group_id: Str,
    /// The kind of group, such as `consumer`, `connect` or `sr`.
    pub protocol_type: Str,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<Str>,
    /// The coordinator removes a member that has sent no heartbeat for this long.
    pub session_timeout_ms: i32,
    /// The coordinator removes a member that has not joined a rebalance within this time.
    pub rebalance_timeout_ms: i32,
    /// The time between two heartbeats.
    pub heartbeat_interval_ms: u64,
    /// Whether the member retries an unanswered JoinGroup or SyncGroup after the session timeout instead of the
    /// rebalance timeout. A coordinator that has lost power never responds, and a retry does no harm.
    pub repeats_early: bool,
}

impl Settings {
    /// The defaults of Kafka Connect's workers.
    pub fn new(group_id: &str, protocol_type: &str) -> Self {
        Self {
            group_id: group_id.into(),
            protocol_type: protocol_type.into(),
            instance_id: None,
            session_timeout_ms: 10_000,
            rebalance_timeout_ms: 60_000,
            heartbeat_interval_ms: 3_000,
            repeats_early: true,
        }
    }

    /// No rebalance takes longer than this, in milliseconds.
    pub fn rebalance_ms_max(&self) -> u64 {
        u64::try_from(self.rebalance_timeout_ms).unwrap_or(0).saturating_add(JOIN_GRACE_MS)
    }

    fn session_ms(&self) -> u64 {
        u64::try_from(self.session_timeout_ms).unwrap_or(0)
    }
}

/// A member as the group's leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Candidate {
    /// The member id.
    pub id: String,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// The member's metadata for the chosen protocol. It comes from another program, so it may be invalid.
    pub metadata: Bytes,
}

impl Candidate {
    /// A member that is not static, for tests of an assignor.
    pub fn new(id: impl Into<String>, metadata: impl Into<Bytes>) -> Self {
        Self { id: id.into(), instance_id: None, metadata: metadata.into() }
    }
}

/// An event for the caller of a [`Member`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// The group rebalances. Finish the work, and call [`Member::join`]. Heartbeats go on meanwhile.
    Rebalancing,
    /// The assignment may already belong to other members. Abandon the work, and call [`Member::join`].
    Lost,
    /// This member leads. Call [`Member::assign`].
    #[non_exhaustive]
    Lead {
        /// All members.
        members: Vec<Candidate>,
        /// A static leader has returned, and all members keep their assignments (KIP-814). Assign nothing.
        skip_assignment: bool,
    },
    /// The leader's assignment for this member.
    Assigned(Bytes),
}

#[derive(Debug, PartialEq)]
enum Phase {
    /// Waits for [`Member::join`].
    Outside,
    Joining,
    /// Waits for [`Member::assign`].
    Leading,
    Syncing(Vec<SyncGroupRequestAssignment>),
    Stable,
    /// Waits for [`Member::join`], and sends heartbeats.
    Rebalancing,
}

/// A member of a classic group of any protocol type.
#[derive(Debug)]
pub struct Member {
    settings: Settings,
    phase: Phase,
    protocols: Vec<JoinGroupRequestProtocol>,
    /// Empty until the coordinator has given one.
    id: Str,
    /// -1 while the member is not in a generation.
    generation: i32,
    protocol: Str,
    leader: Str,
    /// The earliest time for the next JoinGroup.
    resume_ms: u64,
    /// The time of the next heartbeat.
    beat_ms: u64,
    /// A lower bound on the time at which the coordinator last renewed the session.
    renewed_ms: u64,
    /// The time of the first JoinGroup of this rebalance.
    joining_since_ms: Option<u64>,
    backoff: Backoff,
}

impl Member {
    /// A member that waits for [`Member::join`].
    pub fn new(settings: Settings, backoff: Backoff) -> Self {
        Self {
            settings,
            phase: Phase::Outside,
            protocols: Vec::new(),
            id: Str::new(),
            generation: -1,
            protocol: Str::new(),
            leader: Str::new(),
            resume_ms: 0,
            beat_ms: 0,
            renewed_ms: 0,
            joining_since_ms: None,
            backoff,
        }
    }

    /// Joins the next generation with the names and the metadata of its protocols, the preferred one first. The member
    /// retries by itself. A further call replaces the protocols.
    pub fn join(&mut self, now_ms: u64, protocols: impl IntoIterator<Item = (Str, Bytes)>) {
        let protocol =
            |(name, metadata)| JoinGroupRequestProtocol { name, metadata, ..Default::default() };
        self.protocols = protocols.into_iter().map(protocol).collect();
        self.joining_since_ms.get_or_insert(now_ms);
        self.phase = Phase::Joining;
    }

    /// The leader's answer to [`Change::Lead`]: an assignment for each member id.
    pub fn assign(&mut self, assignments: impl IntoIterator<Item = (Str, Bytes)>) {
        let each = assignments.into_iter().map(|(member_id, assignment)| {
            SyncGroupRequestAssignment { member_id, assignment, ..Default::default() }
        });
        self.phase = Phase::Syncing(each.collect());
    }

    /// The time of the next request. It is `u64::MAX` while the member only waits for its caller.
    pub fn due_ms(&self) -> u64 {
        match self.phase {
            Phase::Outside | Phase::Leading => u64::MAX,
            Phase::Joining => self.resume_ms,
            Phase::Syncing(_) => 0,
            Phase::Stable | Phase::Rebalancing => self.beat_ms,
        }
    }

    /// The next request. It is `None` while the member only waits for its caller.
    pub fn request(&self) -> Option<Call> {
        let settings = &self.settings;
        let (group_id, group_instance_id) =
            (settings.group_id.clone(), settings.instance_id.clone());
        let (member_id, generation_id) = (self.id.clone(), self.generation);
        let wait_ms = if settings.repeats_early {
            settings.session_ms()
        } else {
            settings.rebalance_ms_max()
        };
        Some(match &self.phase {
            Phase::Outside | Phase::Leading => return None,
            Phase::Joining => {
                let request = JoinGroupRequest {
                    group_id,
                    session_timeout_ms: settings.session_timeout_ms,
                    rebalance_timeout_ms: settings.rebalance_timeout_ms,
                    member_id,
                    group_instance_id,
                    protocol_type: settings.protocol_type.clone(),
                    protocols: self.protocols.clone(),
                    ..Default::default()
                };
                Call::Join { request, wait_ms }
            }
            Phase::Syncing(assignments) => {
                let request = SyncGroupRequest {
                    group_id,
                    generation_id,
                    member_id,
                    group_instance_id,
                    protocol_type: Some(settings.protocol_type.clone()),
                    protocol_name: Some(self.protocol.clone()),
                    assignments: assignments.clone(),
                    ..Default::default()
                };
                Call::Sync { request, wait_ms }
            }
            Phase::Stable | Phase::Rebalancing => self.heartbeat().1,
        })
    }

    /// Handles the outcome of the last request.
    ///
    /// # Errors
    /// The coordinator rejected the member, or the call failed with a fatal error. If the caller continues, the member
    /// retries.
    pub fn answered(
        &mut self,
        now_ms: u64,
        outcome: Result<Answer, CallError>,
    ) -> Result<Option<Change>, AdminError> {
        let answer = match outcome {
            Ok(answer) => answer,
            Err(error) if error.disposition() == Disposition::Fatal => {
                return Err(self.fail(now_ms, error.into()));
            }
            Err(_) => return Ok(self.retry(now_ms)),
        };
        match (ErrorCode::from_code(answer.code()), answer) {
            // The first round only hands out the id (KIP-394).
            (Some(ErrorCode::MemberIdRequired), Answer::Join(joined)) => {
                self.id = joined.member_id;
                Ok(None)
            }
            (Some(ErrorCode::None), Answer::Join(joined)) => self.joined(now_ms, joined),
            (Some(ErrorCode::None), Answer::Sync(synced)) => {
                (self.phase, self.renewed_ms) = (Phase::Stable, now_ms);
                Ok(Some(Change::Assigned(synced.assignment)))
            }
            (Some(ErrorCode::None), Answer::Heartbeat(_)) => {
                self.renew(now_ms);
                self.backoff.succeeded();
                Ok(None)
            }
            (Some(ErrorCode::RebalanceInProgress), Answer::Heartbeat(_)) => {
                self.renew(now_ms);
                Ok(self.rebalance())
            }
            (_, Answer::Leave(_)) => Ok(None),
            (Some(code @ (ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration)), _) => {
                if code == ErrorCode::UnknownMemberId {
                    self.id = Str::new();
                }
                self.resume_ms = now_ms.saturating_add(self.backoff.failed());
                Ok(Some(self.lose()))
            }
            (
                Some(
                    ErrorCode::RebalanceInProgress
                    | ErrorCode::CoordinatorLoadInProgress
                    | ErrorCode::CoordinatorNotAvailable
                    | ErrorCode::NotCoordinator
                    | ErrorCode::RequestTimedOut,
                ),
                _,
            ) => Ok(self.retry(now_ms)),
            (_, answer) => Err(self.refused(now_ms, answer.api(), answer.code())),
        }
    }

    /// Starts a rebalance at the caller's request. It has no effect unless the member is stable.
    pub fn rebalance(&mut self) -> Option<Change> {
        (self.phase == Phase::Stable).then(|| {
            self.phase = Phase::Rebalancing;
            Change::Rebalancing
        })
    }

    /// The earliest time at which the session may expire, unless a heartbeat succeeds first. The caller should then
    /// call [`Member::lose`]. It is `u64::MAX` while the member sends no heartbeats.
    pub fn expires_ms(&self) -> u64 {
        match self.is_assigned() {
            true => self.session_ends_ms(),
            false => u64::MAX,
        }
    }

    /// Gives the generation up. The member keeps its id, and waits for [`Member::join`].
    pub fn lose(&mut self) -> Change {
        (self.phase, self.generation) = (Phase::Outside, -1);
        Change::Lost
    }

    /// The LeaveGroup request for this member. A static member sends none, because the group expects it back.
    pub fn farewell(&self) -> Option<Call> {
        let (group, member_id) = (self.settings.group_id.clone(), self.id.clone());
        (!member_id.is_empty() && self.settings.instance_id.is_none())
            .then_some(Call::Leave { group, member_id })
    }

    /// Returns the [`Member::farewell`]. If there is one, the member forgets its id and its generation.
    pub fn leave(&mut self) -> Option<Call> {
        let farewell = self.farewell()?;
        self.id = Str::new();
        self.lose();
        Some(farewell)
    }

    /// Whether the member has the assignment of its generation, and sends heartbeats.
    pub fn is_assigned(&self) -> bool {
        matches!(self.phase, Phase::Stable | Phase::Rebalancing)
    }

    /// Whether the next request is a SyncGroup.
    pub fn is_syncing(&self) -> bool {
        matches!(self.phase, Phase::Syncing(_))
    }

    /// The earliest time for the next JoinGroup.
    pub fn resume_ms(&self) -> u64 {
        self.resume_ms
    }

    /// The group and the timers.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The member id. It is empty until the coordinator has given one.
    pub fn id(&self) -> &Str {
        &self.id
    }

    /// The generation that the member has joined last, or -1.
    pub fn generation(&self) -> i32 {
        self.generation
    }

    /// The protocol of that generation.
    pub fn protocol(&self) -> &str {
        &self.protocol
    }

    /// The member id of that generation's leader.
    pub fn leader(&self) -> &str {
        &self.leader
    }

    fn joined(
        &mut self,
        now_ms: u64,
        joined: JoinGroupResponse,
    ) -> Result<Option<Change>, AdminError> {
        self.backoff.succeeded();
        (self.joining_since_ms, self.renewed_ms) = (None, now_ms);
        (self.id, self.generation, self.leader) =
            (joined.member_id, joined.generation_id, joined.leader);
        self.beat_ms = now_ms.saturating_add(self.settings.heartbeat_interval_ms);
        let is_offered = |name: &Str| self.protocols.iter().any(|offer| offer.name == *name);
        let Some(protocol) = joined.protocol_name.filter(is_offered) else {
            let code = ErrorCode::InconsistentGroupProtocol.code();
            return Err(self.refused(now_ms, ApiKey::JoinGroup, code));
        };
        self.protocol = protocol;
        if self.leader != self.id {
            self.assign([]);
            return Ok(None);
        }
        self.phase = Phase::Leading;
        let members = joined.members.into_iter().map(|member| Candidate {
            id: member.member_id.to_string(),
            instance_id: member.group_instance_id.map(|id| id.to_string()),
            metadata: member.metadata,
        });
        let skip_assignment = joined.skip_assignment;
        Ok(Some(Change::Lead { members: members.collect(), skip_assignment }))
    }

    /// Counts the session from the heartbeat's due time. That is a safe lower bound, because the heartbeat was not sent
    /// earlier.
    fn renew(&mut self, now_ms: u64) {
        self.renewed_ms = self.renewed_ms.max(self.beat_ms);
        self.beat_ms = now_ms.saturating_add(self.settings.heartbeat_interval_ms);
    }

    fn retry(&mut self, now_ms: u64) -> Option<Change> {
        self.back_off(now_ms);
        // After the longest possible rebalance, other members have the assignment. In Apache Kafka a KIP-848 group does
        // not report this: it readmits a removed member under its old id.
        let waited_ms = now_ms.saturating_sub(self.joining_since_ms?);
        (waited_ms >= self.settings.rebalance_ms_max()).then(|| {
            self.phase = Phase::Outside;
            Change::Lost
        })
    }

    fn refused(&mut self, now_ms: u64, api: ApiKey, code: i16) -> AdminError {
        let subject = Subject::Group(self.settings.group_id.to_string());
        self.fail(now_ms, Refusal { api, broker: None, subject, code, message: None }.into())
    }

    fn fail(&mut self, now_ms: u64, error: AdminError) -> AdminError {
        self.back_off(now_ms);
        error
    }

    /// A failed SyncGroup is not repeated, because its generation may be over.
    fn back_off(&mut self, now_ms: u64) {
        let again_ms = now_ms.saturating_add(self.backoff.failed());
        match self.phase {
            Phase::Stable | Phase::Rebalancing => self.beat_ms = again_ms,
            Phase::Joining | Phase::Syncing(_) => {
                (self.phase, self.resume_ms) = (Phase::Joining, again_ms);
            }
            Phase::Outside | Phase::Leading => self.resume_ms = again_ms,
        }
    }
}
