//! Runs async programs on the network: the operator, and the mirror tasks of each broker.

use super::{Event, World};
use crate::addresses::{cluster_of, is_copy};
use crate::context::{self, Checked};
use crate::empty_fetches::Proxy;
use crate::hosts::Life;
use crate::operator;
use headwater_simulation::Micros;
use headwater_simulation::faults::Side;
use headwater_simulation::internal::{
    ClientId, Ends, MS, MachineId, NetworkAction, Party, Piece, PipeId, Port, Process, Random,
    System,
};

/// The longest time between two turns of a program. A request that a timer triggers is sent up to this much later.
const TURN_INTERVAL: Micros = 20 * MS;

pub(super) struct Program {
    process: Process,
    /// The machine whose addresses the program uses. The operator has none.
    pub machine: Option<MachineId>,
    /// The broker, if these are its mirror tasks.
    pub broker: Option<Life>,
    next_turn: Micros,
}

impl World {
    pub(super) fn start_operator(&mut self) {
        self.start_program(None, None, operator::run(self.plan));
    }

    pub(super) fn start_program(
        &mut self,
        machine: Option<MachineId>,
        broker: Option<Life>,
        main: impl Future<Output = Checked> + 'static,
    ) -> ClientId {
        let id = ClientId(usize::try_from(self.next_serial()).unwrap_or(usize::MAX));
        let system = System::new(Random::new(self.random.draw()), usize::MAX);
        let main = Box::pin(async {
            main.await.unwrap_or_else(context::report);
            Ok(())
        });
        match Process::new(main, system, self.now()) {
            Ok(process) => {
                let next_turn = Micros::MAX;
                self.programs.insert(id, Program { process, machine, broker, next_turn });
                self.wake(id);
            }
            Err(error) => context::report(context::violation("tokio starts", error.to_string())),
        }
        id
    }

    pub(super) fn end_program(&mut self, id: ClientId) {
        self.programs.remove(&id);
        for (pipe, side) in self.network.pipes_of(Party::Client(id)) {
            self.close(pipe, side);
        }
    }

    /// Gives a program its next turn as soon as possible.
    pub(super) fn wake(&mut self, id: ClientId) {
        let Some(program) = self.programs.get_mut(&id) else { return };
        let at = program.process.next_turn_min().max(self.queue.now());
        if at < program.next_turn {
            program.next_turn = at;
            self.queue.at(at, Event::Turn(id));
        }
    }

    pub(super) fn take_turn(&mut self, id: ClientId) {
        let now = self.now();
        let program = self.programs.get_mut(&id).filter(|program| program.next_turn == now);
        let Some(program) = program else { return };
        let machine = program.machine;
        let exit = context::on_machine(machine, || program.process.take_turn(now));
        program.next_turn = now + TURN_INTERVAL;
        self.queue.at(program.next_turn, Event::Turn(id));
        let (system, broker) = (program.process.system.clone(), program.broker.clone());
        if let Some(broker) = &broker {
            // A planned crash may have happened while the tasks wrote to the disk.
            self.deliver(broker, headwater_node::Outbox::new());
            if broker.has_ended() {
                return;
            }
        }
        for action in system.take_actions() {
            match action {
                NetworkAction::Connect(address) => {
                    let server = self.resolve(address);
                    let ends = Ends { client: Party::Client(id), server, port: Port::Broker };
                    let (pipe, arrival) = self.network.connect(now, ends);
                    self.arrivals.push(arrival);
                    system.connecting(pipe);
                    if broker
                        .as_ref()
                        .is_some_and(|it| cluster_of(it.machine) != cluster_of(server))
                    {
                        self.proxies.insert(pipe, Proxy::default());
                    }
                    if machine.is_some_and(is_copy) && !is_copy(server) {
                        self.isolation.watch_client(pipe, server);
                    }
                }
                NetworkAction::Send(pipe, bytes) => {
                    if let Some(proxy) = self.proxies.get_mut(&pipe) {
                        proxy.observe_requests(&bytes);
                    }
                    self.isolation.check_requests(pipe, &bytes);
                    self.network.send(now, pipe, Side::Client, bytes, &mut self.arrivals);
                }
                NetworkAction::Close(pipe) => self.close(pipe, Side::Client),
            }
        }
        if exit.is_some() {
            self.has_ended |= machine.is_none();
            self.end_program(id);
        }
    }

    pub(super) fn program_receives(&mut self, id: ClientId, pipe: PipeId, piece: &Piece) {
        let Some(program) = self.programs.get(&id) else { return };
        let system = &program.process.system;
        match piece {
            Piece::Open => system.connected(pipe),
            Piece::Bytes(bytes) => system.receive(pipe, bytes),
            Piece::End => system.closed(pipe),
        }
        self.wake(id);
    }
}
