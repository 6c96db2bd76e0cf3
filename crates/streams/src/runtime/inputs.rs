//! The records that wait for one task, and the choice of the next one: the oldest timestamp comes first (KIP-695).

use std::collections::VecDeque;

/// The records of one partition.
pub struct Queue<R> {
    pub records: VecDeque<R>,
    /// Whether the broker has no records beside these, as of its last answer.
    pub is_caught_up: bool,
    /// The greatest timestamp that the task has taken from here, or -1.
    pub time: i64,
    /// The partition's records wait in a reorder buffer instead.
    pub(crate) is_unused: bool,
    head_time: Option<i64>,
    idle_since_ms: Option<u64>,
}

/// The records that wait for one task.
pub struct Inputs<R> {
    /// One for each partition.
    pub queues: Vec<Queue<R>>,
    /// `max.task.idle.ms`; `None` stands for -1.
    idle_ms_max: Option<u64>,
    /// Records that were taken while another partition had none.
    pub enforced: u64,
}

#[derive(Debug, PartialEq)]
/// The next step of a task.
pub enum Next<R> {
    /// A record with the index of its queue.
    Record(usize, R),
    /// Nothing before that time, unless records come.
    Wait(u64),
}

impl<R> Inputs<R> {
    /// One queue for each partition, with the time that the partition has reached.
    pub fn new(times: impl IntoIterator<Item = i64>, idle_ms_max: Option<u64>) -> Self {
        let queue = |time| Queue {
            records: VecDeque::new(),
            is_caught_up: false,
            time,
            is_unused: false,
            head_time: None,
            idle_since_ms: None,
        };
        Self { queues: times.into_iter().map(queue).collect(), idle_ms_max, enforced: 0 }
    }

    /// `time_of` sees each record once, when it has become the first of its queue.
    pub fn next(&mut self, now_ms: u64, time_of: impl FnMut(usize, &R) -> i64) -> Next<R> {
        match self.oldest(now_ms, time_of) {
            (None, _) => Next::Wait(u64::MAX),
            (_, ready_ms) if ready_ms > now_ms => Next::Wait(ready_ms),
            (Some((time, index)), _) => self
                .take(time, index)
                .map_or(Next::Wait(u64::MAX), |record| Next::Record(index, record)),
        }
    }

    /// The time and the queue of the oldest record, and when the wait for the empty queues ends.
    pub(crate) fn oldest(
        &mut self,
        now_ms: u64,
        mut time_of: impl FnMut(usize, &R) -> i64,
    ) -> (Option<(i64, usize)>, u64) {
        let (mut oldest, mut ready_ms) = (None, 0);
        for (index, queue) in self.queues.iter_mut().enumerate().filter(|it| !it.1.is_unused) {
            let idle_since_ms = queue.idle_since_ms.take();
            if let Some(head) = queue.records.front() {
                let time = *queue.head_time.get_or_insert_with(|| time_of(index, head));
                if oldest.is_none_or(|(oldest, _)| time < oldest) {
                    oldest = Some((time, index));
                }
                continue;
            }
            ready_ms = ready_ms.max(match self.idle_ms_max {
                None => 0,
                Some(_) if !queue.is_caught_up => u64::MAX,
                Some(idle_ms) => queue
                    .idle_since_ms
                    .insert(idle_since_ms.unwrap_or(now_ms))
                    .saturating_add(idle_ms),
            });
        }
        (oldest, ready_ms)
    }

    pub(crate) fn take(&mut self, time: i64, index: usize) -> Option<R> {
        self.enforced +=
            u64::from(self.queues.iter().any(|it| !it.is_unused && it.records.is_empty()));
        let queue = self.queues.get_mut(index)?;
        (queue.time, queue.head_time) = (queue.time.max(time), None);
        queue.records.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inputs(idle_ms_max: Option<u64>) -> Inputs<i64> {
        let mut inputs = Inputs::new([-1, -1], idle_ms_max);
        inputs.queues[0].records.extend([1, 5]);
        inputs.queues[1].records.extend([3]);
        assert_eq!(inputs.next(0, |_, time| *time), Next::Record(0, 1));
        assert_eq!(inputs.next(0, |_, time| *time), Next::Record(1, 3));
        inputs
    }

    #[test]
    fn a_task_waits_for_records_at_the_broker_and_then_for_the_idle_time() {
        assert_eq!(inputs(None).next(0, |_, time| *time), Next::Record(0, 5));
        let mut inputs = inputs(Some(100));
        assert_eq!(inputs.next(500, |_, time| *time), Next::Wait(u64::MAX));
        inputs.queues[1].is_caught_up = true;
        assert_eq!(inputs.next(600, |_, time| *time), Next::Wait(700));
        assert_eq!(inputs.next(700, |_, time| *time), Next::Record(0, 5));
        assert_eq!(inputs.enforced, 1);
    }
}
