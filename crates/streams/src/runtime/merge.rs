//! Chooses a task's next record among its queues and its reorder buffers.
//!
//! The order follows from the records alone: by time, then by source, then by upstream task. So the operators need
//! to know nothing of watermarks.

use super::inputs::Inputs;
use super::reorder::{Held, Processed, ReorderBuffer};
use super::stamp::Stamp;
use super::watermark::{Partition, Snapshots, Waiting};

/// The state of a source beside its queue.
pub(crate) struct Input {
    pub at: Partition,
    /// It takes the place of the queue if the topic carries watermarks.
    pub buffer: Option<ReorderBuffer>,
    pub processed: Processed,
    /// Proves that an empty queue has caught up. The consumer's lag is stale after a pause or an outage.
    pub snapshots: Option<Snapshots>,
    /// A poll that starts after the last batch has come.
    pub later_poll: Option<u64>,
}

pub(crate) struct Merge<R> {
    pub queued: Inputs<R>,
    /// In the order of the queues.
    pub inputs: Vec<Input>,
}

pub(crate) enum Choice<R> {
    /// A record with the index of its source.
    Queued(usize, R),
    Held(usize, Held),
    /// Nothing before that time, unless records come.
    Wait(u64),
    /// An earlier record may still come from this partition.
    Blocked(Partition),
}

impl<R> Merge<R> {
    pub fn new(mut queued: Inputs<R>, inputs: Vec<Input>) -> Self {
        for (queue, input) in queued.queues.iter_mut().zip(&inputs) {
            queue.is_unused = input.buffer.is_some();
        }
        Self { queued, inputs }
    }

    pub fn choose(
        &mut self,
        now_ms: u64,
        time_of: impl FnMut(usize, &R) -> i64,
        offset_of: impl Fn(&R) -> i64,
    ) -> Choice<R> {
        let (queued, ready_ms) = self.queued.oldest(now_ms, time_of);
        let held = self.buffers().filter_map(|(index, it)| Some((it.first()?.time(), index)));
        let Some((time, index)) = held.chain(queued).min() else { return Choice::Wait(u64::MAX) };
        if ready_ms > now_ms {
            return Choice::Wait(ready_ms);
        }
        match self.blocker(time, index, offset_of) {
            Some(partition) => Choice::Blocked(partition),
            None => self.take(time, index).unwrap_or(Choice::Wait(u64::MAX)),
        }
    }

    fn buffers(&self) -> impl Iterator<Item = (usize, &ReorderBuffer)> {
        self.inputs.iter().enumerate().filter_map(|(index, it)| Some((index, it.buffer.as_ref()?)))
    }

    fn blocker(&self, time: i64, index: usize, offset_of: impl Fn(&R) -> i64) -> Option<Partition> {
        let input = self.inputs.get(index).filter(|it| !it.processed.is_full())?;
        let held = input.buffer.as_ref().and_then(ReorderBuffer::first);
        let offset = match held {
            Some(held) => held.offset,
            None => offset_of(self.queued.queues.get(index)?.records.front()?),
        };
        let record =
            Waiting { at: input.at, offset, later_poll: input.later_poll.unwrap_or(u64::MAX) };
        self.inputs.iter().zip(&self.queued.queues).enumerate().find_map(
            |(number, (other, queue))| {
                if let Some(snapshots) =
                    other.snapshots.as_ref().filter(|_| queue.records.is_empty())
                {
                    return (!snapshots.has_all_before(other.at.0, record)).then_some(other.at);
                }
                let stamp = match held {
                    Some(held) if number == index => held.stamp,
                    _ => {
                        Stamp { time, partition: if number < index { i32::MAX } else { i32::MIN } }
                    }
                };
                other.buffer.as_ref().filter(|it| !it.is_ready())?.blocker(stamp, record)
            },
        )
    }

    fn take(&mut self, time: i64, index: usize) -> Option<Choice<R>> {
        let queued = self.queued.take(time, index);
        Some(match self.inputs.get_mut(index)? {
            Input { buffer: Some(buffer), processed, .. } => {
                Choice::Held(index, buffer.pop(processed)?)
            }
            Input { buffer: None, .. } => Choice::Queued(index, queued?),
        })
    }
}
