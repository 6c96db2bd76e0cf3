//! The tasks that wait for a disk's threads.
//!
//! A new task wakes only the most recently active thread, because its memory is still in the CPU caches.

use super::{DiskTask, QueueFull};
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::sync::Arc;

/// Tasks with their tokens, oldest first.
pub(super) struct TaskQueue {
    state: Mutex<State>,
    tasks_max: usize,
}

#[derive(Default)]
struct State {
    tasks: VecDeque<(u64, DiskTask)>,
    /// The number of threads that are waiting for a task.
    idle: usize,
    /// The idle threads that have not been woken yet, the most recent last.
    sleeping: Vec<Arc<Condvar>>,
    is_closed: bool,
}

impl TaskQueue {
    /// Creates a queue that holds up to `tasks_max` tasks while all threads are busy.
    pub fn new(tasks_max: usize) -> Self {
        Self { state: Mutex::default(), tasks_max }
    }

    pub fn push(&self, token: u64, task: DiskTask) -> Result<(), QueueFull> {
        let mut state = self.state.lock();
        if state.tasks.len() >= self.tasks_max.saturating_add(state.idle) {
            return Err(QueueFull(task));
        }
        state.tasks.push_back((token, task));
        let sleeping = state.sleeping.pop();
        drop(state);
        if let Some(thread) = sleeping {
            thread.notify_one();
        }
        Ok(())
    }

    /// Waits for a task. `None` once the queue is closed and empty.
    pub fn pop(&self) -> Option<(u64, DiskTask)> {
        let mut state = self.state.lock();
        state.idle += 1;
        while state.tasks.is_empty() && !state.is_closed {
            let woken = Arc::new(Condvar::new());
            state.sleeping.push(Arc::clone(&woken));
            woken.wait(&mut state);
        }
        state.idle -= 1;
        state.tasks.pop_front()
    }

    pub fn close(&self) {
        let mut state = self.state.lock();
        state.is_closed = true;
        for thread in state.sleeping.drain(..) {
            thread.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_rejects_tasks_and_a_closed_one_drains() {
        let queue = TaskQueue::new(2);
        let taken = [1, 2, 3].map(|token| queue.push(token, DiskTask::Unlink("f".into())).is_ok());
        assert_eq!(taken, [true, true, false]);
        queue.close();
        let tokens: Vec<_> = std::iter::from_fn(|| queue.pop()).map(|(token, _)| token).collect();
        assert_eq!(tokens, [1, 2]);
    }
}
