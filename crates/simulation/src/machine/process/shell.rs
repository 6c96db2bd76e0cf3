//! Implements the node's `Shell` in the simulation, by scheduling each effect as delayed work of the simulated process.

use super::{Process, Step};
use crate::agenda::{MS, Micros};
use crate::machine::controller::Waiter;
use crate::machine::{Clock, Observed, ScheduledTask};
use headwater_metadata::command::Command;
use headwater_node::{OutboundRequest, Outbox, Pool, Requester, Shell, Task, Ticket, Timer, Wake};

/// Implements the node's `Shell` for one pass over the effects in its outbox.
pub(super) struct Delivery<'a> {
    pub process: &'a mut Process,
    pub clock: &'a Clock,
    pub now: Micros,
    pub step: &'a mut Step,
}

impl Process {
    pub(in crate::machine) fn queue_command(
        &mut self,
        waiter: Waiter,
        command: Command,
        step: &mut Step,
    ) {
        self.commands.push_back((waiter, command));
        if !self.commands_due {
            self.commands_due = true;
            step.tasks.push((self.random.around(100), ScheduledTask::Commands));
        }
    }

    /// Carries out the effects in the outbox of a task outside the machine.
    pub(in crate::machine) fn deliver_for_task(
        &mut self,
        out: &mut Outbox,
        clock: &Clock,
        now: Micros,
        step: &mut Step,
    ) {
        out.deliver(&mut Delivery { process: self, clock, now, step });
        self.end_step(clock, now, step);
    }
}

impl Shell for Delivery<'_> {
    fn wake(&mut self, ticket: Ticket, wake: Wake) {
        self.process.post_wake(ticket, wake, self.step);
    }

    fn submit(&mut self, command: Command, asker: Option<Requester>) {
        let waiter = match asker {
            Some(Requester::Request(ticket)) => Waiter::Request(ticket),
            Some(Requester::InSync(proposal)) => {
                self.step.observed.extend(proposal.partitions.into_iter().map(Observed::Wish));
                Waiter::AlterPartition
            }
            None => Waiter::Nobody,
        };
        self.process.queue_command(waiter, command, self.step);
    }

    fn run(&mut self, pool: Option<Pool>, task: Task) {
        let delay = match pool {
            None => self.process.jobs_delay(self.now),
            Some(Pool::Open) => self.process.opening_delay(self.now),
            Some(Pool::Background) => self.process.background_delay(self.now),
            Some(Pool::Clean) => self.process.random.around(5 * MS),
        };
        self.step.tasks.push((delay, ScheduledTask::Errand(task)));
    }

    fn schedule(&mut self, due: Timer, at_ms: Option<u64>) {
        let delay = at_ms.map_or(0, |at_ms| self.clock.when(at_ms).saturating_sub(self.now));
        // These two timers have their own task kinds, so that traces show them by name.
        let task = match due {
            Timer::Groups(partition) => ScheduledTask::Attend(partition),
            Timer::Replication(leader) => ScheduledTask::Replicate(leader),
            due => ScheduledTask::Due(due),
        };
        self.step.tasks.push((delay, task));
    }

    fn send_to_peer(&mut self, request: Box<OutboundRequest>) {
        let key = self.process.peers.enqueue(request, self.step);
        self.process.requested_at.insert(key, self.now);
        self.step.tasks.push((self.process.random.around(30), ScheduledTask::Peer(key)));
    }
}
