//! A simulated network of byte streams. Each direction of a connection delivers bytes in order, in fragments and with
//! delays, and delivers nothing while a fault blocks it.
//!
//! The network knows nothing about requests. Sent bytes arrive in fragments of any size, each with its own delay. Order
//! is kept within a connection, but not between connections.

use crate::agenda::{MS, Micros, SECOND};
use crate::random::Random;
use bytes::Bytes;
use headwater_types::BrokerId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A client's index in a simulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClientId(pub usize);

/// A machine's index in a simulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MachineId(pub usize);

impl MachineId {
    /// The name by which others reach the machine.
    pub fn host(self) -> String {
        format!("machine-{}", self.0)
    }

    /// The machine on which a broker runs.
    pub fn of_broker(broker: BrokerId) -> Option<Self> {
        usize::try_from(broker.0).ok()?.checked_sub(1).map(Self)
    }

    /// The id of the broker that runs on this machine.
    pub fn broker(self) -> BrokerId {
        BrokerId(i32::try_from(self.0 + 1).unwrap_or(i32::MAX))
    }

    /// Parses a machine's host name.
    pub fn of_host(host: &str) -> Option<Self> {
        host.strip_prefix("machine-")?.parse().ok().map(Self)
    }
}

/// A participant in the simulated network, which can be one end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Party {
    /// A client, which opens connections but accepts none.
    Client(ClientId),
    /// A machine: it accepts connections, and connects to other machines.
    Machine(MachineId),
}

/// A port of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Port {
    /// The broker's listener, for clients and other brokers.
    Broker,
    /// The controller listener, to which the other voters connect.
    Controller,
}

/// Identifies a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PipeId(pub u64);

/// A side of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Side {
    /// The side that opened the connection.
    Client,
    /// The machine that accepts the connection.
    Server,
}

impl Side {
    /// The opposite side.
    pub fn other(self) -> Self {
        match self {
            Self::Client => Self::Server,
            Self::Server => Self::Client,
        }
    }
}

/// An item that a connection delivers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece {
    /// At the server, a connection request. At the client, its acceptance.
    Open,
    /// The next fragment of the connection's byte stream.
    Bytes(Bytes),
    /// The peer has closed or refused the connection.
    End,
}

/// The scheduled arrival of a `Piece` (bytes, an open or a close) at one side of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrival {
    /// The arrival time.
    pub at: Micros,
    /// The connection.
    pub pipe: PipeId,
    /// The receiving side.
    pub to: Side,
}

/// The parties of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ends {
    /// The party that connected.
    pub client: Party,
    /// The machine that accepted the connection.
    pub server: MachineId,
    /// The server's port.
    pub port: Port,
}

impl Ends {
    /// Returns the party at the given end of the connection.
    pub fn at(&self, side: Side) -> Party {
        match side {
            Side::Client => self.client,
            Side::Server => Party::Machine(self.server),
        }
    }
}

/// The network's one-way latency and fragmentation settings.
#[derive(Clone, Copy, Debug)]
pub struct Speed {
    /// The typical one-way latency.
    pub delay: Micros,
    /// The probability, per mille, that a fragment of the sent bytes is split again.
    pub split_per_mille: u64,
}

/// The longest time from a send until the sender learns that its peer has silently vanished.
pub(crate) const SILENCE_MAX: Micros = 3 * SECOND;

/// The interval at which a connection attempt to an unresponsive machine is retried.
const CONNECT_RETRY: Micros = SECOND;

/// The network between all clients and machines.
///
/// A connection attempt has three possible outcomes:
///
/// * The machine responds. It accepts the connection, or refuses it because the port is closed.
/// * The machine has no power, or a link is cut. There is no response until the fault ends.
/// * The connection succeeds, but the machine loses power later, so the connection *vanishes*. The peer notices only
///   after it sends data and a delay passes.
#[derive(Debug)]
pub struct Network {
    pipes: BTreeMap<PipeId, Pipe>,
    opened: u64,
    /// The faults on the route from one party to another.
    route_faults: BTreeMap<(Party, Party), RouteFaults>,
    /// The time until which each machine is isolated.
    isolated_until: BTreeMap<MachineId, Micros>,
    /// Machines without power.
    powered_off: BTreeSet<MachineId>,
    speed: Speed,
    random: Random,
}

#[derive(Clone, Copy, Debug, Default)]
struct RouteFaults {
    cut_until: Micros,
    clogged_until: Micros,
}

#[derive(Debug)]
struct Pipe {
    ends: Ends,
    to_client: DeliveryQueue,
    to_server: DeliveryQueue,
    /// The side that disappeared without closing the connection.
    vanished: Option<Side>,
}

#[derive(Debug, Default)]
struct DeliveryQueue {
    pieces: VecDeque<Piece>,
    /// The arrival time of the last queued item.
    last_at: Micros,
    /// Whether this direction has ended, so that nothing more is queued.
    ended: bool,
}

impl Network {
    /// Creates a network with no open connections.
    pub fn new(speed: Speed, random: Random) -> Self {
        Self {
            pipes: BTreeMap::new(),
            opened: 0,
            route_faults: BTreeMap::new(),
            isolated_until: BTreeMap::new(),
            powered_off: BTreeSet::new(),
            speed,
            random,
        }
    }

    /// Starts a connection attempt. Returns its pipe, and the arrival of the request at the server.
    pub fn connect(&mut self, now: Micros, ends: Ends) -> (PipeId, Arrival) {
        self.opened += 1;
        let id = PipeId(self.opened);
        let (to_client, to_server) = (DeliveryQueue::default(), DeliveryQueue::default());
        self.pipes.insert(id, Pipe { ends, to_client, to_server, vanished: None });
        let mut arrivals = Vec::new();
        self.push(now, id, Side::Server, Piece::Open, &mut arrivals);
        let arrival = arrivals.pop().unwrap_or(Arrival { at: now, pipe: id, to: Side::Server });
        (id, arrival)
    }

    /// Accepts a connection request on the server side, and schedules the reply's arrival at the client.
    pub fn accept(&mut self, now: Micros, pipe: PipeId, arrivals: &mut Vec<Arrival>) {
        self.push(now, pipe, Side::Client, Piece::Open, arrivals);
    }

    /// Sends bytes from one side of a connection to the other.
    pub fn send(
        &mut self,
        now: Micros,
        pipe: PipeId,
        from: Side,
        mut bytes: Bytes,
        arrivals: &mut Vec<Arrival>,
    ) {
        let lost = self.pipes.get_mut(&pipe).filter(|pipe| pipe.vanished == Some(from.other()));
        if let Some(lost) = lost {
            lost.vanished = None;
            let at = now + self.random.between(200 * MS, SILENCE_MAX);
            let queue = lost.queue(from);
            queue.ended = false;
            queue.last_at = queue.last_at.max(at);
            return self.push(now, pipe, from, Piece::End, arrivals);
        }
        while bytes.len() > 1 && self.random.per_mille(self.speed.split_per_mille) {
            let at = usize::try_from(self.random.between(1, bytes.len() as u64)).unwrap_or(1);
            let first = bytes.split_to(at);
            self.push(now, pipe, from.other(), Piece::Bytes(first), arrivals);
        }
        if !bytes.is_empty() {
            self.push(now, pipe, from.other(), Piece::Bytes(bytes), arrivals);
        }
    }

    /// Closes a connection from one side, e.g. when its process ends. Bytes that this side has already sent still
    /// arrive.
    pub fn close(&mut self, now: Micros, pipe: PipeId, from: Side, arrivals: &mut Vec<Arrival>) {
        if let Some(lost) = self.pipes.get(&pipe)
            && let Some(gone) = lost.vanished
        {
            // One side has lost the connection's state without closing it, as in a power cut. Only the other side can
            // still close the connection.
            if from != gone {
                self.pipes.remove(&pipe);
            }
            return;
        }
        self.push(now, pipe, from.other(), Piece::End, arrivals);
        if let Some(pipe) = self.pipes.get_mut(&pipe) {
            // The closing side receives nothing more.
            let queue = pipe.queue(from);
            queue.pieces.clear();
            queue.ended = true;
        }
    }

    /// Resets a connection. Bytes in flight are lost, and both sides eventually see the connection close.
    pub fn reset(&mut self, now: Micros, id: PipeId, arrivals: &mut Vec<Arrival>) {
        for to in [Side::Client, Side::Server] {
            if let Some(pipe) = self.pipes.get_mut(&id) {
                // Drop everything in flight except an `End`. A direction queues its `End` only once, so the receiver
                // would otherwise never see the close.
                pipe.queue(to).pieces.retain(|piece| *piece == Piece::End);
            }
            self.push(now, id, to, Piece::End, arrivals);
        }
    }

    /// Cuts a machine's power. It stops responding, and its connections vanish silently. Each peer notices that some
    /// time after it next sends.
    pub fn power_off(&mut self, machine: MachineId) {
        self.powered_off.insert(machine);
        for (id, side) in self.pipes_of(Party::Machine(machine)) {
            self.lose_side(id, side);
        }
    }

    /// A machine has power again.
    pub fn power_on(&mut self, machine: MachineId) {
        self.powered_off.remove(&machine);
    }

    fn lose_side(&mut self, id: PipeId, gone: Side) {
        let Some(pipe) = self.pipes.get_mut(&id) else { return };
        if pipe.vanished == Some(gone.other()) {
            // Both sides are gone now.
            self.pipes.remove(&id);
            return;
        }
        if gone == Side::Server && pipe.to_server.pieces.front() == Some(&Piece::Open) {
            // The connection request has not reached the machine yet, so it is retried.
            return;
        }
        if !pipe.queue(gone.other()).ended {
            pipe.vanished = Some(gone);
        }
        let queue = pipe.queue(gone);
        queue.pieces.clear();
        queue.ended = true;
        pipe.queue(gone.other()).ended = true;
        if pipe.is_over() {
            self.pipes.remove(&id);
        }
    }

    /// Takes the item that an [`Arrival`] delivers. Returns `Err` with a retry time if that direction is blocked, and
    /// `None` if the item was lost in transit.
    pub fn arrive(&mut self, arrival: Arrival) -> Result<Option<Piece>, Micros> {
        let Some(pipe) = self.pipes.get_mut(&arrival.pipe) else { return Ok(None) };
        let ends = pipe.ends;
        let route = (ends.at(arrival.to.other()), ends.at(arrival.to));
        let of_link = self.route_faults.get(&route).map_or(0, |faults| faults.cut_until);
        let of_machine = |party| match party {
            Party::Machine(machine) => self.isolated_until.get(&machine).copied().unwrap_or(0),
            Party::Client(_) => 0,
        };
        let cut_until = of_link.max(of_machine(route.0)).max(of_machine(route.1));
        if cut_until > arrival.at {
            return Err(cut_until);
        }
        let asks =
            arrival.to == Side::Server && pipe.to_server.pieces.front() == Some(&Piece::Open);
        if asks && self.powered_off.contains(&ends.server) {
            return Err(arrival.at + CONNECT_RETRY);
        }
        let piece = pipe.queue(arrival.to).pieces.pop_front();
        if pipe.is_over() {
            self.pipes.remove(&arrival.pipe);
        }
        Ok(piece)
    }

    /// Whether the peer of side `from` went down without closing the connection, and `from` has sent nothing since.
    pub(crate) fn has_vanished(&self, pipe: PipeId, from: Side) -> bool {
        self.pipes.get(&pipe).is_some_and(|pipe| pipe.vanished == Some(from.other()))
    }

    /// The endpoints of a connection.
    pub fn ends(&self, pipe: PipeId) -> Option<Ends> {
        self.pipes.get(&pipe).map(|pipe| pipe.ends)
    }

    /// Returns a party's open and recently closed connections, each with the party's side (client or server).
    pub fn pipes_of(&self, party: Party) -> Vec<(PipeId, Side)> {
        let side_of = |pipe: &Pipe| {
            [Side::Client, Side::Server].into_iter().find(|side| pipe.ends.at(*side) == party)
        };
        self.pipes.iter().filter_map(|(id, pipe)| Some((*id, side_of(pipe)?))).collect()
    }

    /// Blocks the traffic from one party to another until `until`. The bytes are delayed, not lost.
    pub fn cut(&mut self, from: Party, to: Party, until: Micros) {
        let faults = self.route_faults.entry((from, to)).or_default();
        faults.cut_until = faults.cut_until.max(until);
    }

    /// Slows down the traffic from one party to another until `until`.
    pub(crate) fn clog(&mut self, from: Party, to: Party, until: Micros) {
        let faults = self.route_faults.entry((from, to)).or_default();
        faults.clogged_until = faults.clogged_until.max(until);
    }

    /// Blocks all traffic to and from a machine until `until`.
    pub fn isolate(&mut self, machine: MachineId, until: Micros) {
        let known = self.isolated_until.entry(machine).or_default();
        *known = until.max(*known);
    }

    /// Ends all blocking and slowing of traffic.
    pub fn heal(&mut self) {
        self.route_faults.clear();
        self.isolated_until.clear();
    }

    fn push(
        &mut self,
        now: Micros,
        id: PipeId,
        to: Side,
        piece: Piece,
        arrivals: &mut Vec<Arrival>,
    ) {
        let Some(pipe) = self.pipes.get_mut(&id) else { return };
        let route = (pipe.ends.at(to.other()), pipe.ends.at(to));
        let clogged =
            self.route_faults.get(&route).is_some_and(|faults| faults.clogged_until > now);
        let delay = match clogged {
            true => self.random.between(100 * MS, 2 * SECOND),
            false => self.random.around(self.speed.delay),
        };
        let queue = pipe.queue(to);
        if queue.ended {
            return;
        }
        queue.ended = piece == Piece::End;
        queue.pieces.push_back(piece);
        queue.last_at = queue.last_at.max(now.saturating_add(delay));
        arrivals.push(Arrival { at: queue.last_at, pipe: id, to });
    }
}

impl Pipe {
    fn queue(&mut self, to: Side) -> &mut DeliveryQueue {
        match to {
            Side::Client => &mut self.to_client,
            Side::Server => &mut self.to_server,
        }
    }

    /// Whether the connection has nothing left to deliver to either side.
    fn is_over(&self) -> bool {
        let lanes = [&self.to_client, &self.to_server];
        self.vanished.is_none() && lanes.iter().all(|queue| queue.ended && queue.pieces.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn network() -> Network {
        Network::new(Speed { delay: 100, split_per_mille: 500 }, Random::new(3))
    }

    const CLIENT: Party = Party::Client(ClientId(0));
    const MACHINE: MachineId = MachineId(0);
    const ENDS: Ends = Ends { client: CLIENT, server: MACHINE, port: Port::Broker };

    fn open(network: &mut Network, ends: Ends) -> PipeId {
        let (pipe, arrival) = network.connect(0, ends);
        assert_eq!(network.arrive(arrival), Ok(Some(Piece::Open)));
        let mut arrivals = Vec::new();
        network.accept(arrival.at, pipe, &mut arrivals);
        assert_eq!(
            arrivals.pop().map(|arrival| network.arrive(arrival)),
            Some(Ok(Some(Piece::Open)))
        );
        pipe
    }

    fn bytes(network: &mut Network, arrivals: Vec<Arrival>) -> (Vec<u8>, bool) {
        let mut all = Vec::new();
        let mut ended = false;
        for arrival in arrivals {
            match network.arrive(arrival) {
                Ok(Some(Piece::Bytes(bytes))) => all.extend_from_slice(&bytes),
                Ok(Some(Piece::End)) => ended = true,
                Ok(_) | Err(_) => {}
            }
        }
        (all, ended)
    }

    #[test]
    fn bytes_arrive_in_order_however_they_are_split() {
        let mut network = network();
        let pipe = open(&mut network, ENDS);
        let mut arrivals = Vec::new();
        let sent: Vec<u8> = (0..=255).collect();
        for part in sent.chunks(50) {
            network.send(10, pipe, Side::Client, Bytes::copy_from_slice(part), &mut arrivals);
        }
        network.close(20, pipe, Side::Client, &mut arrivals);
        assert!(arrivals.len() > 6, "some were split");
        assert!(arrivals.is_sorted_by_key(|arrival| arrival.at));
        assert_eq!(bytes(&mut network, arrivals), (sent, true));
    }

    #[test]
    fn a_peer_notices_a_power_cut_only_when_it_sends() {
        let mut network = network();
        let pipe = open(&mut network, ENDS);
        let mut arrivals = Vec::new();
        network.power_off(MACHINE);
        network.power_off(MACHINE);
        network.close(5, pipe, Side::Server, &mut arrivals);
        assert_eq!(arrivals, []);
        network.send(10, pipe, Side::Client, Bytes::from_static(b"x"), &mut arrivals);
        assert_eq!(bytes(&mut network, arrivals), (Vec::new(), true));
        assert_eq!(network.ends(pipe), None);
    }

    #[test]
    fn a_machine_detects_a_vanished_peer_on_either_side_of_a_connection() {
        let peer = MachineId(1);
        let ends = Ends { client: Party::Machine(peer), server: MACHINE, port: Port::Controller };
        for gone in [Side::Client, Side::Server] {
            let mut network = network();
            let pipe = open(&mut network, ends);
            network.power_off(if gone == Side::Client { peer } else { MACHINE });
            let mut arrivals = Vec::new();
            network.send(10, pipe, gone.other(), Bytes::from_static(b"x"), &mut arrivals);
            assert_eq!(arrivals.iter().map(|one| one.to).collect::<Vec<_>>(), [gone.other()]);
            assert_eq!(bytes(&mut network, arrivals), (Vec::new(), true));
        }
        let mut network = network();
        let pipe = open(&mut network, ends);
        network.power_off(peer);
        network.power_off(MACHINE);
        assert_eq!(network.ends(pipe), None, "nobody is left");
    }

    #[test]
    fn a_machine_without_power_is_silent_until_it_is_back() {
        let mut network = network();
        network.power_off(MACHINE);
        let (pipe, arrival) = network.connect(0, ENDS);
        assert_eq!(network.arrive(arrival), Err(arrival.at + CONNECT_RETRY));
        network.power_on(MACHINE);
        assert_eq!(network.arrive(arrival), Ok(Some(Piece::Open)));
        let mut arrivals = Vec::new();
        network.close(5, pipe, Side::Server, &mut arrivals);
        assert_eq!(bytes(&mut network, arrivals), (Vec::new(), true), "refused");
    }

    #[test]
    fn an_isolated_machine_is_unreachable() {
        let mut network = network();
        let far = Ends { server: MachineId(1), ..ENDS };
        network.isolate(MACHINE, 5_000);
        let (_, arrival) = network.connect(0, ENDS);
        assert_eq!(network.arrive(arrival), Err(5_000));
        let (_, arrival) = network.connect(0, far);
        assert_eq!(network.arrive(arrival), Ok(Some(Piece::Open)));
    }

    #[test]
    fn a_cut_delays_bytes_and_a_reset_loses_them() {
        let mut network = network();
        let pipe = open(&mut network, ENDS);
        network.cut(CLIENT, Party::Machine(MACHINE), 5_000);
        let mut arrivals = Vec::new();
        network.send(10, pipe, Side::Client, Bytes::from_static(b"x"), &mut arrivals);
        let first = arrivals.remove(0);
        assert_eq!(network.arrive(first), Err(5_000));
        let later = Arrival { at: 5_000, ..first };
        assert_eq!(network.arrive(later), Ok(Some(Piece::Bytes(Bytes::from_static(b"x")))));
        network.send(6_000, pipe, Side::Server, Bytes::from_static(b"y"), &mut arrivals);
        network.reset(6_000, pipe, &mut arrivals);
        assert_eq!(bytes(&mut network, arrivals), (Vec::new(), true));
        assert_eq!(network.ends(pipe), None, "forgotten when both have learned of it");
    }

    #[test]
    fn a_reset_does_not_swallow_a_close() {
        let mut network = network();
        let (pipe, mut arrivals) = (open(&mut network, ENDS), Vec::new());
        network.close(10, pipe, Side::Server, &mut arrivals);
        network.reset(11, pipe, &mut arrivals);
        assert_eq!(bytes(&mut network, arrivals), (Vec::new(), true));
    }
}
