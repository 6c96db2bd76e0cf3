//! Turns the node's effects into delayed work of its process.

use super::{Process, Step};
use crate::agenda::{MS, Micros};
use crate::compat::lane_of;
use crate::machine::controller::Waiter;
use crate::machine::{Clock, Errand, Observed, Todo};
use headwater_metadata::internal::OpenCommand;
use headwater_node::internal::{OutboundRequest, Shell, Wake};
use headwater_node::{Asker, Due, Pool, Task, Ticket};

/// One delivery of the outbox.
pub(super) struct Delivery<'a> {
    pub process: &'a mut Process,
    pub clock: &'a Clock,
    pub now: Micros,
    pub step: &'a mut Step,
}

impl Shell for Delivery<'_> {
    fn wake(&mut self, ticket: Ticket, wake: Wake) {
        self.process.mail(ticket, wake, self.step);
    }

    fn submit(&mut self, command: OpenCommand, asker: Option<Asker>) {
        let waiter = match asker {
            Some(Asker::Request(ticket)) => Waiter::Request(ticket),
            Some(Asker::InSync(proposal)) => {
                self.step.observed.extend(proposal.partitions.into_iter().map(Observed::Wish));
                Waiter::InSync
            }
            Some(other) => unreachable!("the simulation has no waiter for {other:?}"),
            None => Waiter::Nobody,
        };
        self.process.commands.push_back((waiter, command));
        if !self.process.commands_due {
            self.process.commands_due = true;
            self.step.todo.push((self.process.random.around(100), Todo::Commands));
        }
    }

    fn run(&mut self, pool: Option<Pool>, task: Task) {
        let delay = match pool {
            None => self.process.jobs_delay(self.now),
            Some(Pool::Open) => self.process.opening_delay(self.now),
            Some(Pool::Background) => self.process.background_delay(self.now),
            Some(Pool::Clean) => self.process.random.around(5 * MS),
        };
        let errand: Errand = Box::new(move |out| {
            task(out);
            None
        });
        self.step.todo.push((delay, Todo::Errand(errand)));
    }

    fn schedule(&mut self, due: Due, at_ms: Option<u64>) {
        let delay = at_ms.map_or(0, |at_ms| self.clock.when(at_ms).saturating_sub(self.now));
        // Traces name these two kinds.
        let todo = match due {
            Due::Groups(partition) => Todo::Attend(partition),
            Due::Replication(leader) => Todo::Replicate(leader),
            due => Todo::Due(due),
        };
        self.step.todo.push((delay, todo));
    }

    fn send_to_peer(&mut self, request: Box<OutboundRequest>) {
        let key = self.process.peers.take(request, self.step);
        self.process.asked_at.insert(key, self.now);
        self.step.todo.push((self.process.random.around(30), Todo::Lane(lane_of(key))));
    }
}
