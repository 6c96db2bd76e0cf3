//! Simulates a quorum of controllers in one process, with virtual time and seeded randomness. The network loses, delays
//! and duplicates encoded messages, links are cut, disks stall, and power fails in the middle of a write.
//!
//! After every event, `InvariantChecker` checks the invariants. At the end, all nodes must agree.

use super::invariants::InvariantChecker;
use crate::core::{Committed, QuorumTimeouts, SnapshotEvery, node_of};
use crate::driver::{
    ChunkJob, ControllerOptions, DiskJob, Driver, DriverEnvironment, EndedJob, Incarnation,
    PeerSettings,
};
use crate::first_start::{MetadataDirRecord, Profile, Report, Stage, Voter, VoterSet};
use crate::generated::controller::{RaftMessage, SnapshotChunk, SnapshotRequest};
use crate::sessions::Heartbeat;
use crate::storage::SnapshotJob;
use headwater_log::{Disk, Fate, MemoryDisk, PendingEffect};
use headwater_metadata::command::{
    Command, CommandError, CommandReply, CreateTopics, InitializeCluster, NewTopic, RegisterBroker,
};
use headwater_metadata::decide::Policy;
use headwater_metadata::image::{Endpoint, SecurityProtocol};
use headwater_types::{BrokerId, SplitMix64, Uuid};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

/// The tick interval in ms, as in the real controller.
const TICK_MS: u64 = 100;

/// `FAULTS_MS` is how long faults are injected. The cluster then gets `CONVERGE_MS` to converge.
pub(super) const FAULTS_MS: u64 = 40_000;
const CONVERGE_MS: u64 = 10_000;

/// An encoded message in flight between two nodes.
#[derive(Clone)]
pub(super) enum Packet {
    Message(Vec<u8>),
    Request(Vec<u8>),
    Chunk(Vec<u8>),
    Introduction(Vec<u8>),
    IntroductionResponse(Vec<u8>),
}

/// A packet with its addresses. The port of an address is the machine's id.
#[derive(Clone)]
pub(super) struct Envelope {
    from: String,
    pub(super) to: String,
    sender: Incarnation,
    packet: Packet,
}

pub(super) enum Event {
    Tick(u64),
    Deliver(Envelope),
    /// A disk job finishes. `incarnation` is the node's incarnation, which each power cut increments.
    JobEnds {
        node: u64,
        incarnation: u64,
    },
    SnapshotEnds {
        node: u64,
        incarnation: u64,
    },
    Start(u64),
    ClientRequest,
    Fault,
}

/// The environment of one driver. It records the driver's effects.
pub(super) struct TestEnvironment {
    now_ms: u64,
    random: SplitMix64,
    sent: Vec<(u64, Packet)>,
    jobs: Vec<DiskJob>,
    snapshots: Vec<SnapshotJob>,
    committed: Vec<Committed>,
    pub(super) snapshots_refused: usize,
    responses: Vec<(u64, Result<CommandReply, CommandError>)>,
}

impl DriverEnvironment for TestEnvironment {
    type Ticket = u64;

    fn now_ms(&mut self) -> i64 {
        self.now_ms as i64
    }

    fn random_id(&mut self) -> [u8; 16] {
        let mut id = [0; 16];
        id[..8].copy_from_slice(&self.random.draw().to_be_bytes());
        id
    }

    fn committed(&mut self, committed: &Committed) {
        self.committed.push(committed.clone());
    }

    fn respond(&mut self, ticket: u64, outcome: Result<CommandReply, CommandError>) {
        self.responses.push((ticket, outcome));
    }

    fn snapshot_refused(&mut self, _: &str) {
        self.snapshots_refused += 1;
    }

    fn stalled(&mut self, _: Option<&str>) {}

    fn write_snapshot(&mut self, job: SnapshotJob) {
        self.snapshots.push(job);
    }

    fn send(&mut self, message: RaftMessage) {
        self.sent.push((message.to, Packet::Message(message.encode_to_vec())));
    }

    fn fetch(&mut self, from: u64, request: SnapshotRequest) {
        self.sent.push((from, Packet::Request(request.encode_to_vec())));
    }

    fn run(&mut self, job: DiskJob) -> Option<EndedJob> {
        self.jobs.push(job);
        None
    }
}

pub(super) struct Machine {
    pub(super) disk: MemoryDisk,
    /// `None` while the machine is off.
    pub(super) driver: Option<Driver<u64>>,
    env: TestEnvironment,
    incarnation: u64,
    /// The id of the node's current metadata directory.
    directory_id: Uuid,
    pub(super) profile: Profile,
    pub(super) settings: PeerSettings,
    /// The running process, as its peers see it.
    pub(super) process: Incarnation,
    /// Whether the quorum has yet to admit this metadata directory.
    awaits_admission: bool,
    /// The node's simulated disk is stalled until this time.
    pub(super) stalled_until_ms: u64,
}

impl Machine {
    pub(super) fn address(&self) -> String {
        self.profile.endpoint.as_ref().unwrap().address()
    }
}

/// The fault rates, each per thousand messages.
#[derive(Clone, Copy)]
pub(super) struct FaultRates {
    pub(super) lost: u64,
    pub(super) repeated: u64,
    pub(super) late: u64,
    pub(super) faults: bool,
}

pub(super) const NO_FAULTS: FaultRates =
    FaultRates { lost: 0, repeated: 0, late: 0, faults: false };

pub(super) struct Cluster {
    random: SplitMix64,
    pub(super) now_ms: u64,
    events: BTreeMap<(u64, u64), Event>,
    pub(super) events_count: u64,
    pub(super) machines: BTreeMap<u64, Machine>,
    /// The links that drop all messages, each in one direction.
    pub(super) cut: BTreeSet<(u64, u64)>,
    fault_rates: FaultRates,
    pub(super) checker: InvariantChecker,
    pub(super) timeouts: QuorumTimeouts,
    /// The voters with which the quorum began.
    pub(super) first: VoterSet,
    /// The outcome of the last [`Cluster::command`].
    pub(super) outcome: Option<Result<CommandReply, CommandError>>,
    /// The number of client requests sent so far. Each request uses this counter as its ticket, and as part of its
    /// topic name.
    pub(super) request_count: u64,
    pub(super) acknowledged: BTreeSet<String>,
    pub(super) snapshots_fetched: u64,
    /// The brokers' session timeout. `None` disables sessions.
    pub(super) session_ticks: Option<u32>,
    /// The packets for addresses that no machine of this cluster has.
    pub(super) foreign: Vec<Envelope>,
}

impl Cluster {
    pub(super) fn new(nodes: u64, seed: u64, fault_rates: FaultRates) -> Self {
        Self::growing(nodes, nodes, seed, fault_rates)
    }

    /// Creates a cluster of `nodes` nodes. The first `voters` form the initial quorum, and the others join later.
    pub(super) fn growing(voters: u64, nodes: u64, seed: u64, fault_rates: FaultRates) -> Self {
        let first =
            (1..=voters).map(|id| Voter { node: node_of(id), folder: Uuid([id as u8; 16]) });
        let first = VoterSet { cluster_id: "c".into(), voters: first.collect(), recovered_term: 0 };
        let mut random = SplitMix64::new(seed);
        let addresses = (1..=nodes).map(|id| (node_of(id), format!("host:{id}")));
        let settings = PeerSettings { voters: addresses.collect(), ..PeerSettings::default() };
        let machines = (1..=nodes).map(|id| {
            let disk = MemoryDisk::new();
            disk.create_folder(Path::new("/data")).unwrap();
            let env = TestEnvironment {
                now_ms: 0,
                random: SplitMix64::new(random.draw()),
                sent: Vec::new(),
                jobs: Vec::new(),
                snapshots: Vec::new(),
                committed: Vec::new(),
                snapshots_refused: 0,
                responses: Vec::new(),
            };
            let disk = disk.crash(|_| Fate::Kept);
            let (dir, is_outside, driver) = (Uuid([id as u8; 16]), id > voters, None);
            let endpoint = Endpoint {
                name: "CONTROLLER".into(),
                host: "host".into(),
                port: id as u16,
                security_protocol: SecurityProtocol::Plaintext,
            };
            let profile =
                Profile { endpoint: Some(endpoint), is_broker: false, ..Profile::default() };
            (
                id,
                Machine {
                    disk,
                    driver,
                    env,
                    incarnation: 0,
                    directory_id: dir,
                    profile,
                    settings: settings.clone(),
                    process: Incarnation::default(),
                    awaits_admission: is_outside,
                    stalled_until_ms: 0,
                },
            )
        });
        let machines = machines.collect();
        let mut cluster = Self {
            random,
            now_ms: 0,
            events: BTreeMap::new(),
            events_count: 0,
            machines,
            cut: BTreeSet::new(),
            fault_rates,
            checker: InvariantChecker::default(),
            timeouts: QuorumTimeouts::default(),
            first,
            outcome: None,
            request_count: 0,
            acknowledged: BTreeSet::new(),
            snapshots_fetched: 0,
            session_ticks: None,
            foreign: Vec::new(),
        };
        for id in 1..=nodes {
            cluster.after(0, Event::Start(id));
            let skew = cluster.below(TICK_MS);
            cluster.after(skew, Event::Tick(id));
        }
        cluster.after(500, Event::ClientRequest);
        cluster.after(3_000, Event::Fault);
        cluster
    }

    fn below(&mut self, end: u64) -> u64 {
        self.random.draw() % end
    }

    pub(super) fn after(&mut self, delay_ms: u64, event: Event) {
        self.events_count += 1;
        self.events.insert((self.now_ms + delay_ms, self.events_count), event);
    }

    pub(super) fn run_for(&mut self, duration_ms: u64) {
        let end = self.now_ms + duration_ms;
        while self.events.first_key_value().is_some_and(|((at, _), _)| *at <= end) {
            let ((at, _), event) = self.events.pop_first().unwrap();
            self.now_ms = at;
            self.handle(event);
        }
        self.now_ms = end;
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Tick(id) => {
                self.after(TICK_MS, Event::Tick(id));
                self.with(id, |driver, _| driver.tick());
                let driver = self.machines[&id]
                    .driver
                    .as_ref()
                    .filter(|_| (self.now_ms / TICK_MS).is_multiple_of(2));
                let Some((driver, request)) =
                    driver.and_then(|one| Some((one, one.introduction()?)))
                else {
                    return;
                };
                let mut addresses = self.machines[&id].settings.bootstrap.clone();
                let others = driver.controllers().into_iter().filter(|one| one.0 != node_of(id));
                addresses.extend(others.map(|(_, address)| address));
                for to in addresses {
                    self.send(id, &to, Packet::Introduction(request.encode()));
                }
            }
            Event::Deliver(envelope) => self.deliver(envelope),
            Event::JobEnds { node, incarnation } => {
                let machine = self.machines.get_mut(&node).unwrap();
                if machine.incarnation != incarnation || machine.env.jobs.is_empty() {
                    return;
                }
                if machine.stalled_until_ms > self.now_ms {
                    let rest = machine.stalled_until_ms - self.now_ms;
                    self.after(rest, Event::JobEnds { node, incarnation });
                    return;
                }
                let ended = machine.env.jobs.remove(0).run();
                self.with(node, |driver, env| driver.job_ended(ended, env).unwrap());
            }
            Event::SnapshotEnds { node, incarnation } => {
                let machine = self.machines.get_mut(&node).unwrap();
                if machine.incarnation == incarnation {
                    let outcome = machine.env.snapshots.remove(0).run();
                    self.with(node, |driver, _| driver.snapshot_ended(outcome, 0));
                }
            }
            Event::Start(id) => self.start(id),
            Event::ClientRequest => {
                self.send_request();
                let pause = 50 + self.below(200);
                self.after(pause, Event::ClientRequest);
            }
            Event::Fault => {
                if self.fault_rates.faults {
                    self.fail();
                }
                let pause = 500 + self.below(4_000);
                self.after(pause, Event::Fault);
            }
        }
    }

    fn deliver(&mut self, envelope: Envelope) {
        let id_of = |address: &str| address.rsplit_once(':').unwrap().1.parse::<u64>().unwrap();
        let (from, to) = (id_of(&envelope.from), id_of(&envelope.to));
        if self.machines[&to].address() != envelope.to {
            return self.foreign.push(envelope);
        }
        let Envelope { from: address, sender, packet, .. } = envelope;
        match packet {
            _ if self.cut.contains(&(from, to)) => {}
            Packet::Message(bytes) => {
                let message = RaftMessage::decode(&*bytes).unwrap();
                self.with(to, |driver, env| {
                    // Ignore a rejection, because a message from before a restart may contradict the node's current
                    // state.
                    let _ = driver.receive_from(sender, message, env);
                });
            }
            Packet::Introduction(bytes) => {
                let (request, mut answer) = (Report::decode(&bytes).unwrap(), None);
                self.with(to, |driver, _| answer = driver.handle_introduction(sender, &request));
                if let Some(answer) = answer {
                    self.send(to, &address, Packet::IntroductionResponse(answer.encode()));
                }
            }
            Packet::IntroductionResponse(bytes) => {
                let response = Report::decode(&bytes).unwrap();
                self.with(to, |driver, _| driver.take_report(&address, sender, response));
            }
            Packet::Request(bytes) => {
                let request = SnapshotRequest::decode(&*bytes).unwrap();
                let mut job = None;
                self.with(to, |driver, _| job = Some(driver.read_snapshot_chunk(&request)));
                if let Some(Ok(chunk)) = job.map(ChunkJob::run) {
                    self.send(to, &address, Packet::Chunk(chunk.encode_to_vec()));
                }
            }
            Packet::Chunk(bytes) => {
                self.snapshots_fetched += 1;
                let chunk = SnapshotChunk::decode(&*bytes).unwrap();
                let from = self.raft_id(from);
                self.with(to, |driver, env| {
                    driver.handle_snapshot_chunk(from, chunk, env).unwrap()
                });
            }
        }
    }

    /// Runs `act` on a node's driver, lets the driver work, and then processes and checks its effects.
    pub(super) fn with(
        &mut self,
        id: u64,
        act: impl FnOnce(&mut Driver<u64>, &mut TestEnvironment),
    ) {
        let machine = self.machines.get_mut(&id).unwrap();
        let Some(driver) = &mut machine.driver else { return };
        machine.env.now_ms = self.now_ms;
        let (jobs, snapshots) = (machine.env.jobs.len(), machine.env.snapshots.len());
        let operations = machine.disk.operations();
        let had_peers = driver.has_peers();
        act(driver, &mut machine.env);
        driver.work(&mut machine.env).unwrap();
        let operations = machine.disk.operations() - operations;
        assert!(
            operations == 0 || !had_peers || !driver.has_peers(),
            "the thread that sends heartbeats waits for the disk"
        );
        self.checker.check(id, driver, &mut machine.env.committed);
        let (incarnation, checks) = (machine.incarnation, driver.take_peer_checks());
        let routes = driver.controllers();
        let jobs = machine.env.jobs.len() - jobs;
        let snapshots = machine.env.snapshots.len() - snapshots;
        let sent = std::mem::take(&mut machine.env.sent);
        for (_, packet) in &sent {
            if let Packet::Message(bytes) = packet {
                let message = RaftMessage::decode(&**bytes).unwrap();
                self.checker.check_durable(&message, driver, &machine.disk);
            }
        }
        for (ticket, outcome) in std::mem::take(&mut machine.env.responses) {
            if let Ok(CommandReply::TopicsCreated(topics)) = &outcome
                && topics.iter().all(Result::is_ok)
            {
                self.acknowledged.insert(format!("t{ticket}"));
            }
            if ticket == 0 {
                self.outcome = Some(outcome);
            }
        }
        for _ in 0..jobs {
            let delay = 1 + self.below(20);
            self.after(delay, Event::JobEnds { node: id, incarnation });
        }
        for _ in 0..snapshots {
            let delay = 1 + self.below(200);
            self.after(delay, Event::SnapshotEnds { node: id, incarnation });
        }
        for (to, packet) in sent {
            if let Some(address) = routes.get(&node_of(to)) {
                self.send(id, address, packet);
            }
        }
        if let Some((report, addresses)) = checks {
            for address in addresses {
                self.send(id, &address, Packet::Introduction(report.encode()));
            }
        }
    }

    fn send(&mut self, from: u64, to: &str, packet: Packet) {
        let machine = &self.machines[&from];
        let envelope = Envelope {
            from: machine.address(),
            to: to.to_owned(),
            sender: machine.process,
            packet,
        };
        let FaultRates { lost, repeated, late, .. } = self.fault_rates;
        if self.below(1000) < lost {
            return;
        }
        let copies = if self.below(1000) < repeated { 2 } else { 1 };
        for _ in 0..copies {
            let range = if self.below(1000) < late { 3_000 } else { 10 };
            let delay = 1 + self.below(range);
            self.after(delay, Event::Deliver(envelope.clone()));
        }
    }

    fn start(&mut self, id: u64) {
        if self.machines[&id].driver.is_none() && !self.try_join(id) {
            return self.after(200, Event::Start(id));
        }
        let seed = self.random.draw();
        let machine = self.machines.get_mut(&id).unwrap();
        if machine.driver.is_some() {
            return;
        }
        self.checker.restarted(id);
        let options = ControllerOptions {
            disk: Arc::new(machine.disk.clone()),
            log_folder: "/data".into(),
            node: BrokerId(id as i32 - 1),
            initialize: InitializeCluster { cluster_id: "c".into(), features: Vec::new() },
            policy: Policy::free(),
            snapshot_every: SnapshotEvery { entries: 40, bytes: u64::MAX },
        };
        let mut membership = self.first.membership(node_of(id), machine.directory_id);
        membership.report.as_mut().unwrap().profile = machine.profile.clone();
        membership.timeouts = self.timeouts;
        let opened = Driver::open_member(options, membership, seed, &mut machine.env);
        let mut driver = opened.unwrap_or_else(|error| panic!("node {id}: {error}"));
        driver.verify_peers(machine.settings.clone());
        machine.process = Incarnation::new(seed);
        if let Some(ticks) = self.session_ticks {
            driver.keep_sessions(ticks);
        }
        machine.driver = Some(driver);
        let (life, jobs, snapshots) =
            (machine.incarnation, machine.env.jobs.len(), machine.env.snapshots.len());
        (0..jobs).for_each(|_| self.after(10, Event::JobEnds { node: id, incarnation: life }));
        (0..snapshots)
            .for_each(|_| self.after(10, Event::SnapshotEnds { node: id, incarnation: life }));
        self.with(id, |_, _| {});
    }

    /// Sends a command to the active controller without waiting for the response.
    pub(super) fn command(&mut self, command: &Command) {
        let leader = self.leader().expect("somebody leads");
        self.with(leader, |driver, env| driver.submit(0, command.clone(), env));
    }

    /// Sends a broker's heartbeat to the active controller.
    pub(super) fn heartbeat(&mut self, broker: BrokerId) {
        let leader = self.leader().expect("somebody leads");
        self.with(leader, |driver, _| {
            let (epoch, applied) = match driver.image().broker(broker) {
                Some(known) => (known.epoch, driver.image().position().end),
                None => panic!("broker {broker} is not registered"),
            };
            driver.heartbeat(&Heartbeat { broker, epoch, applied }).unwrap();
        });
    }

    fn raft_id(&self, id: u64) -> u64 {
        self.first.raft_id(node_of(id), self.machines[&id].directory_id)
    }

    pub(super) fn driver(&self, id: u64) -> &Driver<u64> {
        self.machines[&id].driver.as_ref().unwrap()
    }

    /// Builds the `Report` with which a node introduces itself when its metadata directory is empty.
    pub(super) fn newcomer(&self, id: u64, dir: Uuid) -> Report {
        let record =
            MetadataDirRecord { folder: dir, cluster_id: "new".into(), stage: Stage::Empty };
        Report::new(node_of(id), record, self.machines[&id].profile.clone())
    }

    pub(super) fn introduce(&mut self, to: u64, report: &Report) -> Option<Report> {
        let mut answer = None;
        self.with(to, |driver, _| answer = driver.handle_introduction(Incarnation::new(1), report));
        answer
    }

    /// Asks the active controller to admit a machine's metadata directory. Returns whether the machine is now a quorum
    /// member.
    fn try_join(&mut self, id: u64) -> bool {
        let Machine { directory_id: dir, awaits_admission: is_outside, .. } = self.machines[&id];
        let Some(leader) = self.leader().filter(|_| is_outside) else { return !is_outside };
        let answer = self.introduce(leader, &self.newcomer(id, dir)).unwrap();
        let is_member = answer.view.members.contains(&self.raft_id(id));
        self.machines.get_mut(&id).unwrap().awaits_admission = !is_member;
        is_member
    }

    /// Replaces a machine's disk with an empty one, or with `older`, a disk that it lost earlier.
    pub(super) fn replace_disk(
        &mut self,
        id: u64,
        older: Option<(MemoryDisk, Uuid)>,
    ) -> (MemoryDisk, Uuid) {
        self.cut_power(id);
        let mut dir = [0; 16];
        dir[..8].copy_from_slice(&self.random.draw().to_be_bytes());
        let machine = self.machines.get_mut(&id).unwrap();
        // A node with a new, empty disk must wait until the leader admits it to the quorum. A node that gets an old
        // disk back was already admitted, so it starts at once.
        machine.awaits_admission = older.is_none();
        let (disk, dir) = older.unwrap_or_else(|| {
            let disk = MemoryDisk::new();
            disk.create_folder(Path::new("/data")).unwrap();
            (disk.crash(|_| Fate::Kept), Uuid(dir))
        });
        let lost = std::mem::replace(&mut machine.disk, disk);
        let lost = (lost, std::mem::replace(&mut machine.directory_id, dir));
        self.after(100, Event::Start(id));
        lost
    }

    /// Whether the active controller's voter set consists of exactly the cluster's machines.
    pub(super) fn all_vote(&self) -> bool {
        let Some(leader) = self.leader() else { return false };
        let quorum = self.machines[&leader].driver.as_ref().unwrap().quorum();
        let voters: BTreeSet<_> = quorum.voters.iter().map(|voter| voter.raft_id).collect();
        voters == self.machines.keys().map(|id| self.raft_id(*id)).collect()
    }

    /// Simulates a power loss on machine `id`, possibly in the middle of a write.
    pub(super) fn cut_power(&mut self, id: u64) {
        let (steps, seed) = (self.below(12), self.random.draw());
        let machine = self.machines.get_mut(&id).unwrap();
        machine.driver = None;
        machine.incarnation += 1;
        let from = machine.disk.operations() + steps;
        machine.disk.plan_failures(|plan| plan.all_from = Some(from));
        for job in std::mem::take(&mut machine.env.jobs) {
            drop(job.run());
        }
        machine.env.snapshots.clear();
        let mut fates = SplitMix64::new(seed);
        machine.disk = machine.disk.crash(|effect| match (fates.draw() % 3, effect) {
            (0, _) => Fate::Kept,
            (1, PendingEffect::Write { bytes, .. }) => Fate::Cut(bytes.len() / 2),
            _ => Fate::Lost,
        });
        machine.stalled_until_ms = 0;
    }

    fn fail(&mut self) {
        let nodes = self.machines.len() as u64;
        let node = 1 + self.below(nodes);
        match self.below(7) {
            0 => {
                self.cut_power(node);
                let pause = 100 + self.below(5_000);
                self.after(pause, Event::Start(node));
            }
            1 => {
                for id in 1..=nodes {
                    self.cut_power(id);
                    let pause = 100 + self.below(2_000);
                    self.after(pause, Event::Start(id));
                }
            }
            2 => {
                let other = 1 + self.below(nodes);
                self.cut.insert((node, other));
            }
            3 => self.cut.extend((1..=nodes).flat_map(|id| [(node, id), (id, node)])),
            4 => {
                let until = self.now_ms + self.below(5_000);
                self.machines.get_mut(&node).unwrap().stalled_until_ms = until;
            }
            _ => self.cut.clear(),
        }
    }

    pub(super) fn leader(&self) -> Option<u64> {
        let leads = |(id, machine): (&u64, &Machine)| {
            machine.driver.as_ref().is_some_and(|driver| driver.core.is_active()).then_some(*id)
        };
        // Pick the highest epoch, because a deposed leader may still think that it leads.
        self.machines
            .iter()
            .filter_map(leads)
            .max_by_key(|id| self.machines[id].driver.as_ref().map(|driver| driver.quorum().epoch))
    }

    /// Sends a client's command to the leader, or sometimes to a node that may not lead.
    fn send_request(&mut self) {
        let nodes = self.machines.len() as u64;
        let anyone = 1 + self.below(nodes);
        let to = self.leader().filter(|_| anyone != 1).unwrap_or(anyone);
        self.request_count += 1;
        let ticket = self.request_count;
        self.with(to, |driver, env| {
            let command = if driver.image().brokers().next().is_none() {
                register(BrokerId(0), 3)
            } else {
                create(&format!("t{ticket}"))
            };
            driver.submit(ticket, command, env);
        });
    }

    /// Keeps all machines off until a test starts them.
    pub(super) fn cancel_starts(&mut self) {
        self.events.retain(|_, event| !matches!(event, Event::Start(_)));
    }

    /// Stops the clients' requests.
    pub(super) fn stop_requests(&mut self) {
        self.events.retain(|_, event| !matches!(event, Event::ClientRequest));
    }

    /// Ends all faults, and asserts that the nodes converge.
    pub(super) fn heal(&mut self) {
        self.fault_rates = NO_FAULTS;
        self.cut.clear();
        for id in 1..=self.machines.len() as u64 {
            self.machines.get_mut(&id).unwrap().stalled_until_ms = 0;
            self.after(0, Event::Start(id));
        }
        let before = self.acknowledged.len();
        self.run_for(CONVERGE_MS);
        assert!(self.acknowledged.len() > before + 10, "nothing is answered in peace");
        self.stop_requests();
        self.run_for(2_000);
        let images: Vec<_> = self
            .machines
            .values()
            .map(|machine| Arc::clone(machine.driver.as_ref().unwrap().image()))
            .collect();
        for id in self.machines.keys() {
            assert_eq!(self.driver(*id).epoch_with_two_leaders(), None, "node {id}");
        }
        for image in &images {
            assert_eq!(image.position(), images[0].position());
            for name in &self.acknowledged {
                assert!(image.topic_named(name).is_some(), "{name} was acknowledged and is lost");
            }
        }
    }
}

/// Builds the `RegisterBroker` command for one incarnation of a broker.
pub(super) fn register(broker: BrokerId, incarnation: u8) -> Command {
    Command::RegisterBroker(RegisterBroker {
        broker,
        cluster_id: None,
        incarnation_id: Uuid([incarnation; 16]),
        endpoints: Vec::new(),
        features: Vec::new(),
        rack: None,
        log_dirs: vec![Uuid([0x44 + broker.0 as u8; 16])],
        fenced: false,
    })
}

pub(super) fn create(name: &str) -> Command {
    let topics = vec![NewTopic { name: name.to_owned(), ..NewTopic::default() }];
    Command::CreateTopics(CreateTopics { topics, validate_only: false })
}
