//! Simulates the loss of the controller quorum's majority, and an operator's recovery from one surviving node.
//!
//! The future survivor is stopped first, so that its metadata misses later leaders, broker epochs and producer ids. No
//! client writes during that time, because a recovery may lose such records by design.

use super::{Event, Phase, Simulation};
use crate::agenda::{Micros, SECOND};
use crate::client::ProducerIdClient;
use crate::invariants::Settles;
use crate::machine::{End, Machine, Timer};
use crate::network::{ClientId, MachineId};

/// The downtime of a stopped broker. It is longer than the recovery takes, so that the broker does not restart by
/// itself.
const DOWN_TIME: Micros = 600 * SECOND;

/// The steps that set up a quorum recovery, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecoveryStep {
    SurvivorStops,
    /// The other brokers restart and allocate a producer id to this client. The survivor is stopped, so its metadata
    /// misses these changes.
    OthersGoOn(ClientId),
    OthersStop,
}

impl Simulation {
    /// Starts the quorum recovery phase by stopping `survivor`, the only machine that will keep its metadata.
    pub(super) fn begin_recovery(&mut self, survivor: MachineId, now: Micros) {
        self.trace.log(now, || format!("FAULT only {} keeps its metadata", survivor.host()));
        self.phase = Phase::Recovering { survivor, step: RecoveryStep::SurvivorStops };
        self.settles = Settles::with_all(now);
        self.stop(survivor, DOWN_TIME, now);
    }

    /// Advances the quorum recovery by one step, if that is due. Returns true once the quorum is recovered and all
    /// machines are starting.
    pub(super) fn recover(&mut self, survivor: MachineId, step: RecoveryStep, now: Micros) -> bool {
        self.oracle.record_disruption(now + self.grace_period);
        if self.settles.is_overdue(now) {
            self.oracle.violated(self.settles.rule(), format!("a recovery is stuck at {step:?}"));
        }
        let runs = |id: MachineId| self.machines.get(id.0).and_then(Machine::node).is_some();
        let has_id =
            |id: ClientId| self.clients.get(id.0).is_some_and(|one| one.missing().is_none());
        let others = self.machine_ids().filter(|id| *id != survivor);
        let step = match step {
            RecoveryStep::SurvivorStops if !runs(survivor) => {
                others.for_each(|id| self.end(id, End::Stop, 0, now));
                RecoveryStep::OthersGoOn(self.start_client(Box::<ProducerIdClient>::default()))
            }
            RecoveryStep::OthersGoOn(newcomer) if has_id(newcomer) => {
                others.for_each(|id| self.stop(id, DOWN_TIME, now));
                RecoveryStep::OthersStop
            }
            RecoveryStep::OthersStop if !self.machine_ids().any(runs) => {
                self.recover_from(survivor, now);
                return true;
            }
            waiting => waiting,
        };
        self.phase = Phase::Recovering { survivor, step };
        false
    }

    fn recover_from(&mut self, survivor: MachineId, now: Micros) {
        self.oracle.record_recovery();
        for (id, machine) in (0..).map(MachineId).zip(&mut self.machines) {
            let outcome = if id == survivor {
                machine.recover_quorum(now).map_err(|error| error.to_string())
            } else {
                machine.remove_metadata().map_err(|error| error.to_string())
            };
            if let Err(error) = outcome {
                self.oracle.violated("one survivor is enough to recover a quorum", error);
            }
            self.queue.at(now, Event::Timer(id, Timer::Start { life: machine.incarnation() }));
        }
    }
}
