//! The tasks that wait for a disk's threads.
//!
//! A task wakes one thread. A channel whose receiver the threads share would wake a second one to take over the lock.

use super::{DiskTask, QueueFull};
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;

/// Tasks with their tokens, oldest first.
pub(super) struct TaskQueue {
    state: Mutex<State>,
    changed: Condvar,
    tasks_max: usize,
}

#[derive(Default)]
struct State {
    tasks: VecDeque<(u64, DiskTask)>,
    /// Threads that wait for a task.
    idle: usize,
    is_closed: bool,
}

impl TaskQueue {
    /// `tasks_max` tasks may wait while all threads are busy.
    pub fn new(tasks_max: usize) -> Self {
        Self { state: Mutex::default(), changed: Condvar::new(), tasks_max }
    }

    pub fn push(&self, token: u64, task: DiskTask) -> Result<(), QueueFull> {
        let mut state = self.state.lock();
        if state.tasks.len() >= self.tasks_max.saturating_add(state.idle) {
            return Err(QueueFull(task));
        }
        state.tasks.push_back((token, task));
        drop(state);
        self.changed.notify_one();
        Ok(())
    }

    /// Waits for a task. `None` once the queue is closed and empty.
    pub fn pop(&self) -> Option<(u64, DiskTask)> {
        let mut state = self.state.lock();
        state.idle += 1;
        self.changed.wait_while(&mut state, |state| state.tasks.is_empty() && !state.is_closed);
        state.idle -= 1;
        state.tasks.pop_front()
    }

    pub fn close(&self) {
        self.state.lock().is_closed = true;
        self.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_refuses_and_a_closed_one_gives_its_rest() {
        let queue = TaskQueue::new(2);
        let taken = [1, 2, 3].map(|token| queue.push(token, DiskTask::Unlink("f".into())).is_ok());
        assert_eq!(taken, [true, true, false]);
        queue.close();
        let tokens: Vec<_> = std::iter::from_fn(|| queue.pop()).map(|(token, _)| token).collect();
        assert_eq!(tokens, [1, 2]);
    }
}
