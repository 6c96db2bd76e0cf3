//! The application's own operators, with stores and timers.

use super::windows::millis;
use super::{StoreId, Stream};
use crate::data::{Header, Item};
use crate::error::{BoxError, Failure, Flow, TaskError};
use crate::graph::{Node, step, wrong_type};
use crate::task::{Clock, Cx, Timer};
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

/// An operator for records of `K` and `V`. Each task has its own instance. Its fields are lost
/// when the task moves, so lasting state belongs in a store.
pub trait Processor<K, V>: Send + 'static {
    /// The key of the results.
    type Key: Item;
    /// The value of the results.
    type Value: Item;

    /// Runs when the task starts, after its stores are restored. An error stops the application.
    fn init(&mut self, _context: &mut Context<'_, Self::Key, Self::Value>) -> Result<(), BoxError> {
        Ok(())
    }

    /// Handles a record. An error follows the topology's [rule](crate::OnError).
    fn process(
        &mut self,
        context: &mut Context<'_, Self::Key, Self::Value>,
        key: K,
        value: V,
    ) -> Result<(), BoxError>;

    /// Handles a timer. [`Context::timestamp`] is the time of the timer's clock.
    fn on_timer(
        &mut self,
        _context: &mut Context<'_, Self::Key, Self::Value>,
        _timer: Timer,
    ) -> Result<(), BoxError> {
        Ok(())
    }
}

/// A processor's view of its task. `K` and `V` are the types of its results.
pub struct Context<'a, K, V> {
    pub(super) cx: Cx<'a>,
    results: PhantomData<fn(K, V)>,
}

impl<'a, K, V> Context<'a, K, V> {
    #[inline]
    pub(super) fn new(cx: &'a mut Cx<'_>) -> Self {
        Self { cx: cx.at(cx.time), results: PhantomData }
    }
}

impl<K: Item, V: Item> Context<'_, K, V> {
    /// Passes a result on, with the timestamp and the headers of the input.
    ///
    /// # Errors
    /// A later operator has stopped the task. Return the error.
    pub fn forward(&mut self, key: K, value: V) -> Result<(), TaskError> {
        self.cx.forward((key, value))
    }

    /// Passes a result on, with its own timestamp and headers.
    ///
    /// # Errors
    /// The timestamp is negative, or a later operator has stopped the task.
    pub fn forward_with(
        &mut self,
        key: K,
        value: V,
        timestamp: i64,
        headers: &[Header],
    ) -> Result<(), TaskError> {
        let mut cx = self.cx.at(checked_time(timestamp)?);
        cx.origin.record.headers = headers;
        cx.forward((key, value))
    }

    /// Starts a timer that repeats. The shortest interval is 1 ms.
    pub fn schedule(&mut self, clock: Clock, interval: Duration) -> Timer {
        self.cx.schedule(clock, millis(interval).max(1))
    }

    /// Stops a timer.
    pub fn cancel(&mut self, timer: Timer) {
        self.cx.state.timers.cancel(timer);
    }

    /// The timestamp of the record or the timer, in milliseconds since 1970.
    pub fn timestamp(&self) -> i64 {
        self.cx.time
    }

    /// The headers of the record.
    pub fn headers(&self) -> &[Header] {
        self.cx.origin.record.headers
    }

    /// The topic and the offset of the input. A timer has none.
    pub fn source(&self) -> Option<(&str, i64)> {
        Some((self.cx.topic_name()?, self.cx.origin.offset))
    }

    /// The partition of the task.
    pub fn partition(&self) -> i32 {
        self.cx.state.partition
    }

    /// The time of a clock. Stream time is -1 before the first record.
    pub fn now(&self, clock: Clock) -> i64 {
        match clock {
            Clock::Stream => self.cx.state.stream_time,
            Clock::Wall => self.cx.state.wall_time,
        }
    }
}

pub(super) fn checked_time(time: i64) -> Flow<i64> {
    if time < 0 {
        return Err(TaskError::new(Failure::Process, format_args!("the time {time} is negative")));
    }
    Ok(time)
}

impl<K: Item, V: Item> Stream<K, V> {
    /// Runs a processor that may use the listed stores. This does not repartition the input.
    pub fn process<P: Processor<K, V>>(
        &self,
        name: &str,
        stores: &[StoreId],
        make: impl Fn() -> P + Send + Sync + 'static,
    ) -> Stream<P::Key, P::Value> {
        let step = step(|cx, (key, value)| {
            lend(cx, |processor: &mut P, context| processor.process(context, key, value))
        });
        let mut node = Node::new(name, step);
        for store in stores {
            self.place.require(
                *store == StoreId::new(&self.place, store.index),
                "a processor uses a store of another topology",
            );
            node.stores.push(store.index);
        }
        node.sets_time = true;
        node.wake = Some(Arc::new(move |cx, timer| match timer {
            Some(timer) => {
                lend(cx, |processor: &mut P, context| processor.on_timer(context, timer))
            }
            None => {
                *cx.slot() = Some(Box::new(make()));
                lend(cx, P::init)
            }
        }));
        Stream::rekeyed(self.place.child(node))
    }
}

/// Takes the processor out of the task for one call, and puts it back even after a panic.
pub(super) fn lend<P: 'static, K, V>(
    cx: &mut Cx<'_>,
    call: impl FnOnce(&mut P, &mut Context<'_, K, V>) -> Result<(), BoxError>,
) -> Flow {
    let (mut slot, mut call) = (cx.slot().take(), Some(call));
    let outcome = cx.guard(&mut |cx| {
        let processor = slot.as_mut().and_then(|slot| slot.downcast_mut());
        let (processor, call) = processor.zip(call.take()).ok_or_else(wrong_type)?;
        call(processor, &mut Context::new(cx)).map_err(TaskError::returned)
    });
    *cx.slot() = slot;
    outcome
}
