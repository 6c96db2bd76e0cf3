//! Broker liveness, as the active controller sees it.
//!
//! A broker keeps its session alive with heartbeats. Time is measured in ticks. Sessions exist only in memory, so a new
//! active controller gives each broker a fresh one. The exception is the quorum's previous leader, because every voter
//! knows how long it has been silent.
//!
//! A killed process is detected before its session expires, because its OS immediately refuses connections to its port.
//! Every node tracks its peers' refused connections, because it may take over from a killed active controller.

use headwater_metadata::command::CommandError;
use headwater_metadata::image::{BrokerImage, Image};
use headwater_types::{BrokerId, EndOffset, ErrorCode};
use std::collections::BTreeMap;

/// A node counts as dead if its port refuses connections and it has sent nothing for this many ticks. A live node is
/// never silent that long, because it responds to Raft heartbeats.
const REFUSED_TICKS: u32 = 3;

/// Ticks after which a refused connection is forgotten. While a port stays closed, a new attempt is refused every few
/// ticks.
const REFUSAL_TICKS: u32 = 20;

/// Ticks within which a new active controller hears from every live node. The nodes respond to Raft's heartbeats, and a
/// broken connection needs half a second to reconnect.
const FIRST_CONTACT_TICKS: u32 = 10;

/// A broker's heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// The broker.
    pub broker: BrokerId,
    /// The broker epoch that it received when it registered.
    pub epoch: i64,
    /// The metadata log offset up to which the broker has applied records (exclusive).
    pub applied: EndOffset,
}

/// The active controller's response to a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionState {
    /// The broker may lead partitions.
    Active,
    /// The broker is fenced. One of its next heartbeats unfences it.
    Fenced,
}

/// Why a broker is to be fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FenceReason {
    /// The broker's session has expired.
    SessionExpired,
    /// Connections to the broker are refused, so its process is gone.
    ConnectionRefused,
    /// Its disk hangs.
    DiskHangs,
}

/// The brokers that are active in the metadata, but that this controller has not heard from since it became active.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SilentBrokers {
    /// The controller has only just become active, so the brokers' messages may still arrive.
    TooEarly,
    /// These brokers are presumed dead or unreachable.
    Gone(Vec<BrokerId>),
}

/// The result of a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The broker stays in this state.
    Unchanged(SessionState),
    /// The broker has applied the metadata that fenced it, and may be unfenced.
    Unfence,
}

/// The sessions of all brokers.
#[derive(Debug)]
pub(crate) struct Sessions {
    timeout_ticks: u32,
    /// Each broker's session. Empty while this node is not the active controller.
    brokers: BTreeMap<BrokerId, Session>,
    /// The liveness of each other voter's process.
    nodes: BTreeMap<BrokerId, Process>,
    /// The most recent quorum leader other than this node. Because it sent Raft heartbeats to this node, its broker
    /// session times out relative to its last message, even one from before the election.
    last_leader: Option<BrokerId>,
    /// Ticks since this node became the active controller; 0 while it is not.
    active_ticks: u32,
}

#[derive(Debug)]
struct Session {
    epoch: i64,
    /// Ticks since the last heartbeat.
    silent_ticks: u32,
    /// For a fenced broker: the metadata offset that it must reach before it is unfenced, so that it knows the
    /// decisions made in its absence.
    must_apply: Option<EndOffset>,
    /// Whether a heartbeat has arrived, which shows that the registration belongs to a process of this cluster.
    has_heartbeat: bool,
    /// Whether a new process of the broker has asked to register.
    has_restarted: bool,
}

#[derive(Debug, Default)]
struct Process {
    /// Ticks since the last message from this process.
    silent_ticks: u32,
    /// Ticks since a connection to this process was refused; `None` if none was.
    refused_ticks: Option<u32>,
    /// The epoch of its broker at the last tick.
    broker_epoch: Option<i64>,
}

impl Process {
    fn tick(&mut self) {
        self.silent_ticks = self.silent_ticks.saturating_add(1);
        // Expire the record of a refused connection. The peer may have restarted without contacting this node, and must
        // not count as dead forever.
        self.refused_ticks =
            self.refused_ticks.map(|ticks| ticks + 1).filter(|&ticks| ticks < REFUSAL_TICKS);
    }

    fn is_gone(&self) -> bool {
        self.refused_ticks.is_some() && self.silent_ticks >= REFUSED_TICKS
    }
}

impl Sessions {
    /// A broker is fenced after `timeout_ticks` without a heartbeat.
    pub(crate) fn new(timeout_ticks: u32) -> Self {
        let (brokers, nodes) = (BTreeMap::new(), BTreeMap::new());
        Self { timeout_ticks, brokers, nodes, last_leader: None, active_ticks: 0 }
    }

    /// Records that another node leads the quorum.
    pub(crate) fn record_leader(&mut self, leader: BrokerId) {
        self.last_leader = Some(leader);
    }

    /// Records that a message arrived from another node, which shows that its process is alive.
    pub(crate) fn record_contact(&mut self, node: BrokerId) {
        self.nodes.insert(node, Process::default());
    }

    /// Records that a connection to `node` was refused.
    pub(crate) fn record_refused_connection(&mut self, node: BrokerId) {
        self.nodes.entry(node).or_default().refused_ticks = Some(0);
    }

    /// Forgets the refused connections of the brokers that have registered again since. They talk only to the active
    /// controller, so its successor would take them for dead.
    pub(crate) fn record_registrations(&mut self, committed: &Image) {
        for (id, node) in &mut self.nodes {
            let epoch = committed.broker(*id).map(|broker| broker.epoch);
            if std::mem::replace(&mut node.broker_epoch, epoch).is_some_and(|it| Some(it) != epoch)
            {
                node.refused_ticks = None;
            }
        }
    }

    /// Advances by one tick. `image` is the committed metadata if this node is the active controller. Returns the
    /// brokers to fence, and keeps returning them until the metadata shows them as fenced.
    pub(crate) fn tick(&mut self, image: Option<&Image>) -> Vec<(BrokerId, FenceReason)> {
        self.nodes.values_mut().for_each(Process::tick);
        let Some(image) = image else {
            self.brokers.clear();
            self.active_ticks = 0;
            return Vec::new();
        };
        self.active_ticks = self.active_ticks.saturating_add(1);
        self.brokers.retain(|&id, session| {
            image.broker(id).is_some_and(|known| known.epoch == session.epoch)
        });
        // Wait `FIRST_CONTACT_TICKS` after becoming active before fencing the previous quorum leader. It may only have
        // seemed silent because this node was isolated.
        let has_session_ended = |node: &Process| {
            self.active_ticks >= FIRST_CONTACT_TICKS && node.silent_ticks > self.timeout_ticks
        };
        let silent_leader =
            self.last_leader.filter(|id| self.nodes.get(id).is_some_and(has_session_ended));
        let mut dead = Vec::new();
        for broker in image.brokers().filter(|broker| !broker.fenced) {
            let session =
                self.brokers.entry(broker.id).or_insert_with(|| Session::new(broker.epoch));
            session.must_apply = None;
            session.silent_ticks = session.silent_ticks.saturating_add(1);
            if self.nodes.get(&broker.id).is_some_and(Process::is_gone) {
                dead.push((broker.id, FenceReason::ConnectionRefused));
            } else if session.silent_ticks > self.timeout_ticks || silent_leader == Some(broker.id)
            {
                dead.push((broker.id, FenceReason::SessionExpired));
            }
        }
        dead
    }

    /// Finds the brokers that died before this node became the active controller. `image` is the committed metadata.
    /// The brokers in `living` are known to be alive.
    pub(crate) fn silent_brokers(&self, image: &Image, living: &[BrokerId]) -> SilentBrokers {
        let active = image.brokers().filter(|broker| broker.is_active()).map(|broker| broker.id);
        let unheard = active.filter(|id| !living.contains(id) && !self.was_heard(*id));
        let unheard: Vec<_> = unheard.collect();
        if unheard.is_empty() || self.active_ticks >= FIRST_CONTACT_TICKS {
            SilentBrokers::Gone(unheard)
        } else {
            SilentBrokers::TooEarly
        }
    }

    /// Whether a node has sent anything since this one became the active controller.
    fn was_heard(&self, node: BrokerId) -> bool {
        self.nodes.get(&node).is_some_and(|node| node.silent_ticks < self.active_ticks)
    }

    /// Whether a node has sent something a moment ago, or this active controller is too new to tell.
    pub(crate) fn may_run(&self, node: BrokerId) -> bool {
        let silent_ticks = self.nodes.get(&node).map_or(u32::MAX, |node| node.silent_ticks);
        silent_ticks.min(self.active_ticks) < FIRST_CONTACT_TICKS
    }

    /// Records that a new process asks to replace this registration.
    pub(crate) fn record_restart(&mut self, known: &BrokerImage) {
        self.session(known.id, known.epoch).has_restarted = true;
    }

    /// Whether this active controller has received a heartbeat under this registration.
    pub(crate) fn has_heartbeat(&self, known: &BrokerImage) -> bool {
        self.brokers.get(&known.id).is_some_and(|one| one.epoch == known.epoch && one.has_heartbeat)
    }

    /// Finds the unfenced brokers with addresses that no heartbeat has confirmed, other than `registering`. `own` is this
    /// node. The restarted ones come last, so that an ISR does not end with dead brokers alone.
    pub(crate) fn unconfirmed_brokers(
        &self,
        image: &Image,
        own: BrokerId,
        registering: BrokerId,
    ) -> SilentBrokers {
        let unconfirmed = image.brokers().filter(|one| {
            let is_listed = !one.fenced && !one.endpoints.is_empty();
            is_listed && one.id != registering && !self.has_heartbeat(one)
        });
        let (mut gone, mut restarted) = (Vec::new(), Vec::new());
        for known in unconfirmed {
            let session = self.brokers.get(&known.id).filter(|one| one.epoch == known.epoch);
            if session.is_some_and(|one| one.has_restarted) {
                restarted.push(known.id);
            } else if known.id == own
                || self.was_heard(known.id)
                || self.active_ticks < FIRST_CONTACT_TICKS
            {
                // The broker will send a heartbeat or register again, or else its session will expire.
                return SilentBrokers::TooEarly;
            } else {
                gone.push(known.id);
            }
        }
        gone.append(&mut restarted);
        SilentBrokers::Gone(gone)
    }

    fn session(&mut self, broker: BrokerId, epoch: i64) -> &mut Session {
        let session = self.brokers.entry(broker).or_insert_with(|| Session::new(epoch));
        if session.epoch != epoch {
            *session = Session::new(epoch);
        }
        session
    }

    /// Handles a heartbeat on the active controller. `image` is the committed metadata.
    ///
    /// # Errors
    /// The broker is not registered, or another incarnation of it has registered since.
    pub(crate) fn heartbeat(
        &mut self,
        heartbeat: &Heartbeat,
        image: &Image,
    ) -> Result<Verdict, CommandError> {
        let Heartbeat { broker, epoch, applied } = *heartbeat;
        let Some(known) = image.broker(broker) else {
            let text = format!("Broker ID {broker} is not currently registered");
            return Err(CommandError::new(ErrorCode::BrokerIdNotRegistered, text));
        };
        if known.epoch != epoch {
            let text =
                format!("Expected broker epoch {}, but got broker epoch {epoch}", known.epoch);
            return Err(CommandError::new(ErrorCode::StaleBrokerEpoch, text));
        }
        self.record_contact(broker);
        let session = self.session(broker, epoch);
        (session.silent_ticks, session.has_heartbeat) = (0, true);
        if !known.fenced {
            return Ok(Verdict::Unchanged(SessionState::Active));
        }
        let must_apply = *session.must_apply.get_or_insert(image.position().end);
        match applied >= must_apply && !known.in_controlled_shutdown {
            true => Ok(Verdict::Unfence),
            false => Ok(Verdict::Unchanged(SessionState::Fenced)),
        }
    }
}

impl Session {
    fn new(epoch: i64) -> Self {
        Self {
            epoch,
            silent_ticks: 0,
            must_apply: None,
            has_heartbeat: false,
            has_restarted: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_metadata::image::{BrokerImage, ImageBuilder, Position};
    use headwater_types::{LeaderEpoch, Uuid};
    use std::collections::BTreeMap;

    const TIMEOUT: u32 = 10;

    /// Builds a metadata image with end offset `end`. Each broker is given as `(id, epoch, fenced)`.
    fn image(end: i64, brokers: &[(i32, i64, bool)]) -> Image {
        let mut image = ImageBuilder::new(&Image::default());
        for &(id, epoch, fenced) in brokers {
            let broker = BrokerImage {
                id: BrokerId(id),
                epoch,
                incarnation_id: Uuid([epoch as u8; 16]),
                endpoints: Vec::new(),
                features: BTreeMap::new(),
                rack: None,
                log_dirs: vec![Uuid([0x40 + id as u8; 16])],
                fenced,
                in_controlled_shutdown: false,
            };
            image
                .apply(&headwater_metadata::record::Kind::Broker(broker.to_record()).into())
                .unwrap();
        }
        image.finish(Position { end: EndOffset(end), epoch: LeaderEpoch(1) })
    }

    fn heartbeat(id: i32, epoch: i64, applied: i64) -> Heartbeat {
        Heartbeat { broker: BrokerId(id), epoch, applied: EndOffset(applied) }
    }

    fn ticks(sessions: &mut Sessions, count: u32, image: &Image) -> Vec<(BrokerId, FenceReason)> {
        (0..count).flat_map(|_| sessions.tick(Some(image))).collect()
    }

    #[test]
    fn a_broker_without_heartbeats_is_fenced_after_its_session() {
        let (mut sessions, image) =
            (Sessions::new(TIMEOUT), image(7, &[(1, 1, false), (2, 2, false)]));
        assert_eq!(ticks(&mut sessions, TIMEOUT, &image), []);
        let active = Ok(Verdict::Unchanged(SessionState::Active));
        assert_eq!(sessions.heartbeat(&heartbeat(2, 2, 7), &image), active);
        let dead = [(BrokerId(1), FenceReason::SessionExpired)];
        assert_eq!(sessions.tick(Some(&image)), dead);
        assert_eq!(sessions.tick(Some(&image)), dead, "until the metadata says so");
        let fenced = self::image(8, &[(1, 1, true), (2, 2, false)]);
        assert_eq!(ticks(&mut sessions, TIMEOUT - 2, &fenced), []);
    }

    #[test]
    fn a_new_active_controller_gives_fresh_sessions() {
        let (mut sessions, image) = (Sessions::new(TIMEOUT), image(7, &[(1, 1, false)]));
        ticks(&mut sessions, TIMEOUT, &image);
        assert_eq!(sessions.tick(None), []);
        assert_eq!(ticks(&mut sessions, TIMEOUT, &image), []);
        assert_eq!(sessions.tick(Some(&image)).len(), 1);
    }

    #[test]
    fn the_last_leaders_session_timeout_counts_from_when_it_fell_silent() {
        let image = image(7, &[(1, 1, false), (2, 2, false)]);
        let elected_after = |election_ticks| {
            let mut sessions = Sessions::new(30);
            [1, 2].into_iter().for_each(|node| sessions.record_contact(BrokerId(node)));
            sessions.record_leader(BrokerId(1));
            (0..election_ticks).for_each(|_| drop(sessions.tick(None)));
            sessions
        };
        let dead = [(BrokerId(1), FenceReason::SessionExpired)];
        let mut sessions = elected_after(15);
        assert_eq!(ticks(&mut sessions, 15, &image), []);
        assert_eq!(sessions.tick(Some(&image)), dead, "followers send each other nothing");
        let mut sessions = elected_after(100);
        assert_eq!(ticks(&mut sessions, FIRST_CONTACT_TICKS - 1, &image), []);
        assert_eq!(sessions.tick(Some(&image)), dead);
        let mut sessions = elected_after(100);
        sessions.record_contact(BrokerId(1));
        assert_eq!(ticks(&mut sessions, 30, &image), [], "it has answered");
    }

    #[test]
    fn a_silent_broker_whose_port_refuses_connections_is_fenced() {
        let (mut sessions, image) =
            (Sessions::new(TIMEOUT), image(7, &[(1, 1, false), (2, 2, false)]));
        sessions.record_contact(BrokerId(1));
        sessions.record_refused_connection(BrokerId(1));
        assert_eq!(sessions.tick(None), [], "this node is elected later");
        assert_eq!(ticks(&mut sessions, REFUSED_TICKS - 2, &image), []);
        assert_eq!(sessions.tick(Some(&image)), [(BrokerId(1), FenceReason::ConnectionRefused)]);
        sessions.record_contact(BrokerId(1));
        assert_eq!(ticks(&mut sessions, REFUSED_TICKS, &image), [], "it has started again");
        ticks(&mut sessions, REFUSED_TICKS, &image);
        sessions.record_refused_connection(BrokerId(1));
        assert_eq!(sessions.tick(Some(&image)), [(BrokerId(1), FenceReason::ConnectionRefused)]);
    }

    #[test]
    fn a_refused_connection_from_before_a_restart_is_forgotten() {
        let (mut sessions, image) = (Sessions::new(TIMEOUT), image(7, &[(1, 1, false)]));
        sessions.record_refused_connection(BrokerId(1));
        // The broker has restarted, and talks only to the active controller, which is another node.
        (0..REFUSAL_TICKS).for_each(|_| drop(sessions.tick(None)));
        assert_eq!(ticks(&mut sessions, TIMEOUT, &image), []);
    }

    #[test]
    fn a_new_registration_voids_a_refused_connection_at_once() {
        let mut sessions = Sessions::new(TIMEOUT);
        sessions.record_refused_connection(BrokerId(1));
        let [old, new] = [1, 8].map(|epoch| image(9, &[(1, epoch, false)]));
        sessions.record_registrations(&old);
        sessions.record_registrations(&new);
        assert_eq!(ticks(&mut sessions, REFUSED_TICKS + 1, &new), []);
    }

    #[test]
    fn a_new_active_controller_waits_to_hear_from_all_brokers() {
        let (mut sessions, image) =
            (Sessions::new(TIMEOUT), image(7, &[(1, 1, false), (2, 2, false), (3, 3, true)]));
        sessions.record_contact(BrokerId(2));
        sessions.tick(None);
        let me = [BrokerId(1)];
        assert_eq!(
            sessions.silent_brokers(&image, &me),
            SilentBrokers::TooEarly,
            "2 was heard before"
        );
        sessions.tick(Some(&image));
        sessions.record_contact(BrokerId(2));
        assert_eq!(sessions.silent_brokers(&image, &me), SilentBrokers::Gone(Vec::new()));
        ticks(&mut sessions, FIRST_CONTACT_TICKS - 2, &image);
        assert_eq!(sessions.silent_brokers(&image, &[]), SilentBrokers::TooEarly);
        sessions.tick(Some(&image));
        assert_eq!(sessions.silent_brokers(&image, &[]), SilentBrokers::Gone(me.to_vec()));
    }

    #[test]
    fn a_fenced_broker_is_unfenced_once_it_has_caught_up() {
        let mut sessions = Sessions::new(TIMEOUT);
        let fenced = image(20, &[(1, 5, true)]);
        let waits = Ok(Verdict::Unchanged(SessionState::Fenced));
        assert_eq!(sessions.heartbeat(&heartbeat(1, 5, 12), &fenced), waits);
        let later = image(30, &[(1, 5, true)]);
        assert_eq!(sessions.heartbeat(&heartbeat(1, 5, 19), &later), waits);
        assert_eq!(sessions.heartbeat(&heartbeat(1, 5, 20), &later), Ok(Verdict::Unfence));
        let active = image(31, &[(1, 5, false)]);
        assert_eq!(sessions.tick(Some(&active)), []);
        let again = image(40, &[(1, 5, true)]);
        assert_eq!(sessions.heartbeat(&heartbeat(1, 5, 31), &again), waits, "it was frozen");
    }

    #[test]
    fn only_the_registered_incarnation_has_a_session() {
        let (mut sessions, image) = (Sessions::new(TIMEOUT), image(7, &[(1, 5, false)]));
        let code = |outcome: Result<Verdict, CommandError>| outcome.unwrap_err().code;
        let stale = sessions.heartbeat(&heartbeat(1, 4, 7), &image);
        assert_eq!(code(stale), ErrorCode::StaleBrokerEpoch);
        let unknown = sessions.heartbeat(&heartbeat(2, 5, 7), &image);
        assert_eq!(code(unknown), ErrorCode::BrokerIdNotRegistered);
        // A heartbeat with a stale broker epoch must not renew the current incarnation's session.
        ticks(&mut sessions, TIMEOUT, &image);
        assert!(sessions.heartbeat(&heartbeat(1, 4, 7), &image).is_err());
        assert_eq!(sessions.tick(Some(&image)).len(), 1);
    }
}
