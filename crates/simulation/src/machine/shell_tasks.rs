//! Lets a broker's tasks that run outside the machine, such as mirrors and tiered storage, reach its process.

use super::{Machine, MachineConfig, Step, StepEffects};
use crate::agenda::Micros;
use headwater_controller::QuorumStatus;
use headwater_log::MemoryDisk;
use headwater_metadata::command::{Command, CommandOutcome};
use headwater_node::Outbox;
use headwater_types::EndOffset;

impl Machine {
    /// Carries out the effects that a task has caused in the node.
    pub fn deliver(&mut self, out: &mut Outbox, now: Micros) -> StepEffects {
        let mut step = Step::default();
        if let Some(process) = &mut self.process {
            process.deliver_for_task(out, &self.clock, now, &mut step);
        }
        self.finish_step(step, now)
    }

    /// Submits a task's command to the controller. `take_replies` later returns its outcome with `number`.
    pub fn submit(&mut self, number: u64, command: Command, now: Micros) -> StepEffects {
        let mut step = Step::default();
        if let Some(process) = &mut self.process {
            process.queue_command(super::controller::Waiter::Task(number), command, &mut step);
        }
        self.finish_step(step, now)
    }

    /// Takes the outcomes of the tasks' commands.
    pub fn take_replies(&mut self) -> Vec<(u64, CommandOutcome)> {
        std::mem::take(&mut self.replies)
    }

    /// Gives a machine whose broker is down another disk, such as a backup.
    pub fn set_disk(&mut self, disk: MemoryDisk) {
        self.replace_disk(disk);
    }

    /// Replaces the settings. The broker reads them at its next start.
    pub fn set_config(&mut self, config: MachineConfig) {
        self.config = config;
    }

    /// The quorum as the controller knows it, and the end of its metadata log. `None` without other voters.
    pub fn quorum(&mut self) -> Option<(QuorumStatus, EndOffset)> {
        self.process.as_mut()?.member()?.quorum()
    }
}
