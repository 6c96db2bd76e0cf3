//! The timers of processors. Java calls them punctuators.

use super::Cx;
use std::collections::BTreeMap;

/// The time that drives a timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Clock {
    /// The largest timestamp that the task has seen. It stands still without records. The timer
    /// fires after the first record, and then when the time passes a multiple of the interval.
    Stream,
    /// The time of the machine. The timer first fires after one interval.
    Wall,
}

/// Names a timer of a processor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timer(u64);

#[derive(Default)]
pub(crate) struct Timers {
    /// By clock: the node and the interval of each timer, in the order in which they are due.
    queues: [BTreeMap<(i64, Timer), (usize, i64)>; 2],
    count: u64,
    /// The node whose processor is starting. No rule skips its error.
    pub(super) starting: Option<usize>,
}

impl Timers {
    pub fn next(&self, clock: Clock) -> Option<i64> {
        self.queues[clock as usize].first_key_value().map(|((due, _), _)| *due)
    }

    pub fn cancel(&mut self, timer: Timer) {
        for queue in &mut self.queues {
            queue.retain(|(_, other), _| *other != timer);
        }
    }
}

impl Cx<'_> {
    pub fn schedule(&mut self, clock: Clock, interval: i64) -> Timer {
        let due = match clock {
            Clock::Stream => 0,
            Clock::Wall => self.state.wall_time.saturating_add(interval),
        };
        let timers = &mut self.state.timers;
        timers.count += 1;
        timers.queues[clock as usize].insert((due, Timer(timers.count)), (self.node, interval));
        Timer(timers.count)
    }

    pub(super) fn run_timers(&mut self, clock: Clock) {
        let now = match clock {
            Clock::Stream => self.state.stream_time,
            Clock::Wall => self.state.wall_time,
        };
        if self.state.timers.next(clock).is_none_or(|due| due > now) {
            return;
        }
        // A timer that a timer schedules waits for the next round, so each round ends.
        let ready = self.state.timers.queues[clock as usize].range(..=(now, Timer(u64::MAX)));
        for (due, timer) in ready.map(|(key, _)| *key).collect::<Vec<_>>() {
            let queue = &mut self.state.timers.queues[clock as usize];
            let Some((node, interval)) = queue.remove(&(due, timer)) else { continue };
            // The timer leaves out the intervals that it has missed.
            let next = (now - (now - due) % interval).saturating_add(interval);
            queue.insert((next, timer), (node, interval));
            self.at(now).wake(node, Some(timer));
        }
    }

    pub(super) fn wake(&mut self, node: usize, timer: Option<Timer>) {
        if let Some(wake) = &self.plan.nodes[node].wake {
            self.state.timers.starting = timer.is_none().then_some(node);
            self.guard_in(node, |cx| wake(cx, timer));
            self.state.timers.starting = None;
        }
    }
}
