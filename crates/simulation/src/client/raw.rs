//! A client that sends the raw requests built by a workload. It opens one connection to each machine that it needs,
//! using the client crate's connection state machine.

use super::workload::{Role, Workload, WorkloadContext};
use super::{BACKOFF, CONNECT_TIME_MAX, Client, NetworkAction, bytes_of, check_disconnect};
use crate::agenda::{MS, Micros};
use crate::network::{MachineId, PipeId};
use crate::oracle::Oracle;
use crate::random::Random;
use headwater_client::internal::core::{Connection, Event};
use headwater_client::{ConnectionConfig, ConnectionError};
use std::collections::{BTreeMap, VecDeque};

/// The state of the connection to one machine.
#[derive(Debug)]
enum Session {
    Idle { not_before: Micros },
    Requested,
    Opening { pipe: PipeId, until: Micros },
    Open { pipe: PipeId, connection: Box<Connection<u64>> },
}

/// The connections of one client.
#[derive(Debug)]
pub(super) struct Sessions {
    by_machine: BTreeMap<MachineId, Session>,
    /// The default machine, for requests that any broker can handle.
    home: MachineId,
    /// Connections that were requested and have no `PipeId` yet.
    requested: VecDeque<MachineId>,
    /// How many machines there are.
    machines: usize,
}

impl Sessions {
    fn new(home: MachineId, machines: usize) -> Self {
        let by_machine = BTreeMap::from([(home, Session::Idle { not_before: 0 })]);
        Self { by_machine, home, requested: VecDeque::new(), machines }
    }

    /// The default machine, for requests that any broker can handle.
    pub(super) fn home(&self) -> MachineId {
        self.home
    }

    /// Schedules a connection to a machine, unless there is one.
    pub(super) fn ensure_connection(&mut self, machine: MachineId, now: Micros) {
        self.by_machine.entry(machine).or_insert(Session::Idle { not_before: now });
    }

    /// The connection to a machine, if there is one.
    pub(super) fn connection(&mut self, machine: MachineId) -> Option<&mut Connection<u64>> {
        match self.by_machine.get_mut(&machine)? {
            Session::Open { connection, .. } => Some(connection),
            _ => None,
        }
    }

    /// Removes a closed or failed connection. If it led to the default machine, the next machine becomes the default.
    fn end(&mut self, machine: MachineId, now: Micros) {
        if machine != self.home {
            self.by_machine.remove(&machine);
            return;
        }
        self.by_machine.remove(&machine);
        self.home = MachineId((machine.0 + 1) % self.machines.max(1));
        let idle = Session::Idle { not_before: now + BACKOFF };
        self.by_machine.entry(self.home).or_insert(idle);
    }

    fn machine_of(&self, pipe: PipeId) -> Option<MachineId> {
        let has = |session: &Session| match session {
            Session::Opening { pipe: own, .. } | Session::Open { pipe: own, .. } => *own == pipe,
            Session::Idle { .. } | Session::Requested => false,
        };
        self.by_machine.iter().find(|(_, session)| has(session)).map(|(machine, _)| *machine)
    }

    /// The next event of any connection.
    fn poll_event(&mut self) -> Option<(MachineId, PipeId, Event<u64>)> {
        self.by_machine.iter_mut().find_map(|(machine, session)| match session {
            Session::Open { pipe, connection } => Some((*machine, *pipe, connection.poll_event()?)),
            _ => None,
        })
    }
}

/// A client that runs one workload.
pub struct RawClient {
    sessions: Sessions,
    workload: Box<dyn Workload>,
    random: Random,
    /// When the workload wants to be woken.
    wake_at: Option<Micros>,
}

impl RawClient {
    /// A client that has not connected yet. `home` is its default machine, and `machines` is the cluster size.
    pub fn new(
        workload: Box<dyn Workload>,
        random: Random,
        home: MachineId,
        machines: usize,
    ) -> Self {
        let sessions = Sessions::new(home, machines);
        Self { sessions, workload, random, wake_at: Some(0) }
    }

    /// Passes connection events to the workload, and collects the bytes to send.
    fn dispatch_events(
        &mut self,
        now: Micros,
        oracle: &mut Oracle,
        actions: &mut Vec<NetworkAction>,
    ) {
        while let Some((machine, pipe, event)) = self.sessions.poll_event() {
            let mut closed = None;
            let mut context =
                WorkloadContext::new(now, &mut self.random, oracle, &mut self.sessions);
            match event {
                Event::Ready(_) => self.workload.ready(&mut context),
                Event::Answered { token, answer: response } => {
                    self.workload.answered(token, response, &mut context);
                }
                Event::Failed { token, .. } => self.workload.failed(token, &mut context),
                Event::Closed(error) => closed = Some(error),
            }
            let wake_at = context.wake_at();
            self.wake_at = [self.wake_at, wake_at].into_iter().flatten().min();
            if let Some(error) = closed {
                check_disconnect(&error, Some(machine), || self.workload.name(), oracle);
                actions.push(NetworkAction::Close(pipe));
                self.sessions.end(machine, now);
            }
        }
        for session in self.sessions.by_machine.values_mut() {
            if let Session::Open { pipe, connection } = session
                && let Some(bytes) = bytes_of(connection.take_output())
            {
                actions.push(NetworkAction::Send(*pipe, bytes));
            }
        }
    }

    /// Opens the connections that are due, and times out overdue attempts and requests.
    fn run_timers(&mut self, now: Micros, actions: &mut Vec<NetworkAction>) {
        let mut late = Vec::new();
        for (machine, session) in &mut self.sessions.by_machine {
            match session {
                Session::Idle { not_before } if *not_before <= now => {
                    if self.workload.is_done() {
                        // The workload is done, so do not reconnect.
                        *not_before = Micros::MAX;
                        continue;
                    }
                    *session = Session::Requested;
                    self.sessions.requested.push_back(*machine);
                    actions.push(NetworkAction::Connect(*machine));
                }
                Session::Opening { pipe, until } if *until <= now => {
                    actions.push(NetworkAction::Close(*pipe));
                    late.push(*machine);
                }
                Session::Open { connection, .. } => connection.tick(now / MS),
                Session::Idle { .. } | Session::Requested | Session::Opening { .. } => {}
            }
        }
        for machine in late {
            self.sessions.end(machine, now);
        }
    }
}

impl Client for RawClient {
    fn name(&self) -> String {
        self.workload.name()
    }

    fn role(&self) -> Role {
        self.workload.role()
    }

    fn missing(&self) -> Option<String> {
        self.workload.missing()
    }

    fn wind_down(&mut self) {
        self.workload.wind_down();
    }

    fn wakes_at(&self) -> Option<Micros> {
        let due = |session: &Session| match session {
            Session::Idle { not_before } => Some(*not_before),
            Session::Requested => None,
            Session::Opening { until, .. } => Some(*until),
            Session::Open { connection, .. } => {
                connection.deadline_ms().map(|deadline_ms| deadline_ms.saturating_mul(MS))
            }
        };
        let of_sessions = self.sessions.by_machine.values().filter_map(due);
        of_sessions.chain(self.wake_at).min()
    }

    fn wake(&mut self, now: Micros, oracle: &mut Oracle) -> Vec<NetworkAction> {
        let mut actions = Vec::new();
        self.run_timers(now, &mut actions);
        if self.wake_at.is_some_and(|at| at <= now) {
            self.wake_at = None;
            let mut context =
                WorkloadContext::new(now, &mut self.random, oracle, &mut self.sessions);
            self.workload.wake(&mut context);
            self.wake_at = context.wake_at();
        }
        self.dispatch_events(now, oracle, &mut actions);
        actions
    }

    fn connecting(&mut self, pipe: PipeId, now: Micros) {
        let machine = self.sessions.requested.pop_front();
        let session = machine.and_then(|machine| self.sessions.by_machine.get_mut(&machine));
        if let Some(session @ Session::Requested) = session {
            *session = Session::Opening { pipe, until: now + CONNECT_TIME_MAX };
        }
    }

    fn connected(&mut self, pipe: PipeId, now: Micros, oracle: &mut Oracle) -> Vec<NetworkAction> {
        let mut actions = Vec::new();
        let machine = self.sessions.machine_of(pipe);
        let session = machine.and_then(|machine| self.sessions.by_machine.get_mut(&machine));
        if let Some(session @ Session::Opening { .. }) = session {
            let connection = Box::new(Connection::new(ConnectionConfig::default(), now / MS));
            *session = Session::Open { pipe, connection };
        }
        self.dispatch_events(now, oracle, &mut actions);
        actions
    }

    fn receive(
        &mut self,
        pipe: PipeId,
        bytes: &[u8],
        now: Micros,
        oracle: &mut Oracle,
    ) -> Vec<NetworkAction> {
        let mut actions = Vec::new();
        if let Some(machine) = self.sessions.machine_of(pipe)
            && let Some(connection) = self.sessions.connection(machine)
        {
            connection.received_bytes(now / MS, bytes);
        }
        self.dispatch_events(now, oracle, &mut actions);
        actions
    }

    fn closed(&mut self, pipe: PipeId, now: Micros, oracle: &mut Oracle) -> Vec<NetworkAction> {
        let mut actions = Vec::new();
        if let Some(machine) = self.sessions.machine_of(pipe) {
            match self.sessions.connection(machine) {
                Some(connection) => connection.close(ConnectionError::ClosedByPeer),
                None => {
                    actions.push(NetworkAction::Close(pipe));
                    self.sessions.end(machine, now);
                }
            }
        }
        self.dispatch_events(now, oracle, &mut actions);
        actions
    }
}
