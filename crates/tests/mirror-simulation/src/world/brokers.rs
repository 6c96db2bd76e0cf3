//! Runs the machines, and gives each broker process its mirror tasks and its tiered storage.

use super::{Event, World};
use crate::addresses::is_copy;
use crate::context::{self, Call, Reply};
use crate::hosts::{Life, TierHost, micros};
use crate::plan::SitePlan;
use crate::store;
use headwater_client::{Address, AdminClient, ClientConfig};
use headwater_metadata::command::Command;
use headwater_mirror::{Status, supervise};
use headwater_node::Outbox;
use headwater_simulation::Micros;
use headwater_simulation::faults::Side;
use headwater_simulation::internal::{
    Arrival, ClientId, Clock, End, Ends, Machine, MachineConfig, MachineId, Output, Party, Piece,
    PipeId, Random, StepEffects, Timer,
};
use headwater_tiering::{Bucket, Tier};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The last octet of the addresses from which machines and programs connect.
const PEER_OF_MACHINES: u8 = 250;
const PEER_OF_PROGRAMS: u8 = 1;

pub(super) struct Server {
    pub machine: Machine,
    /// The site whose bucket the broker uses.
    pub site: usize,
    pub plan: SitePlan,
    serial: u64,
    /// The identity of the file system. A copy of its files has another one, and a snapshot of its blocks has the same.
    pub disk_id: u64,
    /// Whether the operator keeps the broker down.
    pub is_off: bool,
    shell: Option<Shell>,
}

/// The parts of a broker process that `Machine` lacks.
struct Shell {
    life: Life,
    host: Arc<TierHost>,
    tier: Arc<Tier>,
    /// The time of the next tick of tiered storage, once the broker has joined its cluster.
    tick_at: Option<Micros>,
    /// The program with the mirror tasks and the backups.
    tasks: Option<(ClientId, Arc<Status>)>,
    /// The callbacks of the commands in flight.
    replies: BTreeMap<u64, Reply>,
}

impl World {
    /// Adds a machine with an empty disk. It stays down.
    pub(super) fn add_server(&mut self, site: usize, plan: SitePlan, config: MachineConfig) {
        let id = config.id;
        let clock = Clock::new(0, i64::try_from(self.random.below(200)).unwrap_or(0) - 100);
        let machine = Machine::new(config, clock, Random::new(self.random.draw()));
        let serial = self.next_serial();
        self.servers.insert(
            id,
            Server { machine, site, plan, serial, disk_id: serial, is_off: true, shell: None },
        );
    }

    pub(super) fn start(&mut self, id: MachineId) {
        let Some(server) = self.servers.get_mut(&id) else { return };
        server.is_off = false;
        let timer = Timer::Start { life: server.machine.incarnation() };
        self.queue.after(0, Event::Timer(id, server.serial, timer));
    }

    /// Lets a machine take a step, and carries out its effects.
    pub(super) fn step_machine(
        &mut self,
        id: MachineId,
        step: impl FnOnce(&mut Machine, Micros) -> StepEffects,
    ) {
        let now = self.now();
        let Some(server) = self.servers.get_mut(&id) else { return };
        let effects = context::on_machine(Some(id), || step(&mut server.machine, now));
        let serial = server.serial;
        self.isolation.check_metadata(id, &server.machine);
        for (rule, what) in effects.broken {
            // A copy may refuse to run beside its original.
            if is_copy(id) && rule == "a sound broker starts" {
                tracing::info!(machine = id.0, "REFUSES {what}");
            } else {
                context::report(context::violation(rule, format!("{}: {what}", id.host())));
            }
        }
        for event in effects.facts {
            tracing::debug!(machine = id.0, "NOTE {event:?}");
        }
        for (at, timer) in effects.alarms {
            self.queue.at(at, Event::Timer(id, serial, timer));
        }
        for output in effects.outputs {
            self.handle_output(id, output);
        }
        if let Some(ended) = effects.ended {
            tracing::info!(machine = id.0, "ENDED by {:?}: {:?}", ended.end, ended.why);
            if let Some(why) = ended.why.filter(|_| !is_copy(id)) {
                context::report(context::violation("a broker goes on while its disk works", why));
            }
            self.end_life(id);
            match ended.end {
                End::PowerCut { .. } => self.network.power_off(id),
                End::Kill | End::Stop => {
                    for (pipe, side) in self.network.pipes_of(Party::Machine(id)) {
                        self.close(pipe, side);
                    }
                }
            }
        }
        self.update_shell(id);
    }

    fn side_of(&self, pipe: PipeId, id: MachineId) -> Side {
        let has_opened = self.network.ends(pipe).is_some_and(|it| it.client == Party::Machine(id));
        if has_opened { Side::Client } else { Side::Server }
    }

    fn handle_output(&mut self, id: MachineId, output: Output) {
        let now = self.now();
        match output {
            Output::Send(pipe, mut bytes) => {
                if let Some(proxy) = self.proxies.get_mut(&pipe) {
                    bytes = proxy.forward_responses(&bytes, now < self.empty_fetches_until);
                }
                let from = self.side_of(pipe, id);
                self.network.send(now, pipe, from, bytes, &mut self.arrivals);
            }
            Output::Close(pipe) => self.close(pipe, self.side_of(pipe, id)),
            Output::Connect(line, server, port) => {
                let ends = Ends { client: Party::Machine(id), server, port };
                let (pipe, arrival) = self.network.connect(now, ends);
                self.arrivals.push(arrival);
                if let Some(server) = self.servers.get_mut(&id) {
                    server.machine.connecting(line, pipe, now);
                }
            }
            Output::Dies(_) | Output::Refuses(_) | Output::Stopped => {}
        }
    }

    pub(super) fn handle_timer(&mut self, id: MachineId, serial: u64, timer: Timer) {
        let Some(server) = self.servers.get(&id).filter(|it| it.serial == serial) else { return };
        if let Timer::Start { life } = timer {
            if server.is_off || life != server.machine.incarnation() {
                return;
            }
            self.network.power_on(id);
        }
        self.step_machine(id, |machine, now| machine.handle_timer(timer, now));
    }

    pub(super) fn machine_receives(
        &mut self,
        id: MachineId,
        arrival: Arrival,
        ends: Ends,
        piece: &Piece,
    ) {
        let pipe = arrival.pipe;
        match piece {
            Piece::Open if arrival.to == Side::Client => {
                self.step_machine(id, |machine, now| machine.connected(pipe, ends.server, now));
            }
            Piece::Open => {
                let is_machine = matches!(ends.client, Party::Machine(_));
                let peer = if is_machine { PEER_OF_MACHINES } else { PEER_OF_PROGRAMS };
                let server = self.servers.get_mut(&id);
                if server.is_some_and(|server| server.machine.accept(pipe, ends.port, peer)) {
                    self.network.accept(self.queue.now(), pipe, &mut self.arrivals);
                } else {
                    self.close(pipe, arrival.to);
                }
            }
            Piece::Bytes(bytes) if super::isolation::joins_copy_and_site(ends) => {
                self.receive_across(id, pipe, bytes);
            }
            Piece::Bytes(bytes) => {
                self.step_machine(id, |machine, now| machine.receive(pipe, bytes, now));
            }
            Piece::End => {
                self.step_machine(id, |machine, now| machine.closed(pipe, now));
                self.close(pipe, arrival.to);
            }
        }
    }

    pub(super) fn deliver(&mut self, life: &Life, mut out: Outbox) {
        if !life.has_ended() {
            self.step_machine(life.machine, |machine, now| machine.deliver(&mut out, now));
        }
    }

    pub(super) fn submit(&mut self, life: &Life, command: Command, reply: Reply) {
        let number = self.next_serial();
        let Some(shell) = self.shell_of(life) else { return };
        shell.replies.insert(number, reply);
        tracing::debug!(machine = life.machine.0, "COMMAND {command:?}");
        self.step_machine(life.machine, |machine, now| machine.submit(number, command, now));
    }

    fn shell_of(&mut self, life: &Life) -> Option<&mut Shell> {
        self.servers.get_mut(&life.machine)?.shell.as_mut().filter(|_| !life.has_ended())
    }

    pub(super) fn wake_mirrors(&mut self, life: &Life) {
        if let Some((program, status)) = self.shell_of(life).and_then(|shell| shell.tasks.clone()) {
            status.notify();
            self.wake(program);
        }
    }

    /// Starts the async tasks of a broker that has joined its cluster.
    fn start_tasks(&mut self, life: &Life) {
        let Some(shell) = self.shell_of(life) else { return };
        let (node, tier) = (Arc::clone(&shell.host.node), Arc::clone(&shell.tier));
        let (status, own) = (Arc::<Status>::default(), life.clone());
        node.mirror_state()
            .on_change(Box::new(move || context::call(Call::WakeMirrors(own.clone()))));
        tier.start(&node, node.view().image.cluster_id().map_or("", |id| &**id));
        let mirrors = supervise(Arc::clone(&node), Box::new(life.clone()), Arc::clone(&status));
        let backups = tier.save_backups(move || {
            let (host, port) = node.address_of(node.me()).ok_or("this broker has no address")?;
            Ok(AdminClient::new(ClientConfig::new(vec![Address { host, port }])))
        });
        let program = self.start_program(Some(life.machine), Some(life.clone()), async {
            tokio::task::spawn_local(backups);
            mirrors.await;
            Ok(())
        });
        if let Some(shell) = self.shell_of(life) {
            shell.tasks = Some((program, status));
        }
    }

    /// Creates and starts the shell as the broker starts, and passes it the results of the last step.
    fn update_shell(&mut self, id: MachineId) {
        let now = self.now();
        let Some(Server { machine, site, disk_id, shell, .. }) = self.servers.get_mut(&id) else {
            return;
        };
        let Some(node) = machine.node().cloned() else { return };
        let shell = shell.get_or_insert_with(|| {
            let life = Life::new(id, *site, *machine.clock());
            let opened = Bucket::open(node.server(), Some(store::opener(&life)));
            let bucket = opened.unwrap_or_else(|error| {
                context::report(context::violation("a sound broker starts", error));
                Bucket::default()
            });
            let host = Arc::new(TierHost {
                life: life.clone(),
                node: Arc::clone(&node),
                disk_id: *disk_id,
            });
            let (weak, settings) = (Arc::downgrade(&host), Arc::clone(&node.view().settings));
            let tier = Tier::new(weak, Arc::new(life.clone()), settings, bucket);
            node.set_remote_tier(Arc::clone(&tier) as _);
            Shell { life, host, tier, tick_at: None, tasks: None, replies: BTreeMap::new() }
        });
        if shell.tasks.is_none() && machine.process().is_some_and(|process| process.serves()) {
            let life = shell.life.clone();
            self.start_tasks(&life);
            return self.update_shell(id);
        }
        if shell.tier.take_tick_request() {
            shell.tick_at = Some(now);
            self.queue.at(now, Event::TierTick(id));
        }
        let mut has_replies = false;
        for (number, outcome) in machine.take_replies() {
            has_replies = true;
            shell.replies.remove(&number).into_iter().for_each(|reply| reply(outcome.clone()));
        }
        if let Some(&(program, _)) = shell.tasks.as_ref().filter(|_| has_replies) {
            self.wake(program);
        }
    }

    pub(super) fn tick_tier(&mut self, id: MachineId) {
        let now = self.now();
        let shell = self.servers.get_mut(&id).and_then(|server| server.shell.as_mut());
        if let Some(shell) = shell.filter(|shell| shell.tick_at == Some(now))
            && let Some(pause) = context::on_machine(Some(id), || shell.tier.tick())
        {
            shell.tick_at = Some(now + micros(pause));
            self.queue.after(micros(pause), Event::TierTick(id));
        }
    }

    fn end_life(&mut self, id: MachineId) {
        let Some(shell) = self.servers.get_mut(&id).and_then(|server| server.shell.take()) else {
            return;
        };
        shell.life.end();
        shell.tier.stop();
        if let Some((program, _)) = shell.tasks {
            self.end_program(program);
        }
    }

    pub(super) fn end_lives(&mut self) {
        for id in self.servers.keys().copied().collect::<Vec<_>>() {
            self.end_life(id);
        }
    }
}
