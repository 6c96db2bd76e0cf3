//! A quorum loses its majority, and an operator recovers it from one survivor.
//!
//! The survivor stops first, so it misses the decisions of the others' stop. No client writes meanwhile, because a recovery
//! may lose such records by design.

use super::{Event, Phase, Simulation};
use crate::agenda::{Micros, SECOND};
use crate::machine::{Alarm, Machine};
use crate::network::MachineId;

/// How long a stopped broker stays down by itself: longer than the recovery takes.
const DOWN_TIME: Micros = 600 * SECOND;

impl Simulation {
    /// Stops the survivor.
    pub(super) fn begin_recovery(&mut self, survivor: MachineId, now: Micros) {
        self.trace.say(now, || format!("FAULT only {} keeps its metadata", survivor.host()));
        self.phase = Phase::Recovering { survivor, others_stop: false };
        self.stop(survivor, DOWN_TIME, now);
    }

    /// Takes the next step, if it is due. Returns whether the quorum is recovered, and all machines start.
    pub(super) fn recover(&mut self, survivor: MachineId, others_stop: bool, now: Micros) -> bool {
        self.oracle.trouble(now + self.aftermath);
        let runs = |id: MachineId| self.machines.get(id.0).and_then(Machine::node).is_some();
        if runs(survivor) || others_stop && self.machine_ids().any(runs) {
            return false;
        }
        if !others_stop {
            self.phase = Phase::Recovering { survivor, others_stop: true };
            self.machine_ids().for_each(|id| self.stop(id, DOWN_TIME, now));
            return false;
        }
        self.oracle.note_recovery();
        for (id, machine) in (0..).map(MachineId).zip(&mut self.machines) {
            let outcome = if id == survivor {
                machine.recover_quorum(now).map_err(|error| error.to_string())
            } else {
                machine.remove_metadata().map_err(|error| error.to_string())
            };
            if let Err(error) = outcome {
                self.oracle.violated("one survivor is enough to recover a quorum", error);
            }
            self.agenda.at(now, Event::Alarm(id, Alarm::Start { life: machine.life() }));
        }
        true
    }
}
