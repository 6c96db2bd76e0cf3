//! Runs the application's callbacks for a rebalance, and confirms the rebalance once they have finished.

use super::{Consumer, ConsumerHandle};
use crate::core::Rebalance;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};

type HookFuture = Pin<Box<dyn Future<Output = ()> + Send>>;
type HookFn = Box<dyn FnMut(ConsumerHandle, Rebalance) -> HookFuture + Send>;

/// The async rebalance hook. The mutexes are never locked; they only keep the consumer `Sync`.
#[derive(Default)]
pub(super) struct Hook {
    function: Mutex<Option<HookFn>>,
    /// The unfinished calls, oldest first. They are stored here so that they survive a cancelled poll.
    calls: Mutex<VecDeque<HookFuture>>,
    /// Whether the core waits for the confirmation of a rebalance event.
    must_confirm: bool,
}

impl Hook {
    pub(super) fn is_idle(&mut self) -> bool {
        self.calls.get_mut().is_empty()
    }

    fn call(&mut self, handle: &ConsumerHandle, rebalance: Rebalance) {
        if let Some(function) = self.function.get_mut() {
            self.calls.get_mut().push_back(function(handle.clone(), rebalance));
        }
    }
}

impl Consumer {
    /// Sets an async hook for assigned, revoked and lost partitions. It runs after the
    /// [listener](Consumer::on_rebalance).
    ///
    /// Polls drive the hook, and return no records until it has finished. If a poll is cancelled, the next one
    /// continues the hook. The consumer keeps revoked partitions meanwhile, but the group waits for
    /// `max.poll.interval.ms` at most.
    ///
    /// A shutdown reports all partitions as revoked. `unsubscribe` and `assign` cannot wait for the hook, so they report
    /// the partitions as lost.
    ///
    /// ```no_run
    /// # async fn flush(_: &[headwater_consumer::TopicPartition]) {}
    /// # fn example(consumer: &mut headwater_consumer::Consumer) {
    /// use headwater_consumer::Rebalance;
    ///
    /// consumer.on_rebalance_async(|_consumer, rebalance| async move {
    ///     if let Rebalance::Revoked(partitions) = rebalance {
    ///         flush(&partitions).await;
    ///     }
    /// });
    /// # }
    /// ```
    pub fn on_rebalance_async<H, F>(&mut self, mut hook: H)
    where
        H: FnMut(ConsumerHandle, Rebalance) -> F + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        *self.hook.function.get_mut() =
            Some(Box::new(move |handle, rebalance| Box::pin(hook(handle, rebalance))));
    }

    /// Starts the callbacks for the core's current rebalance event. `poll_callbacks` finishes them.
    pub(super) fn begin_rebalance(&mut self, rebalance: Rebalance) {
        self.notify_listener(&rebalance);
        self.hook.call(&self.handle, rebalance);
        self.hook.must_confirm = true;
    }

    /// Starts the callbacks for giving up all partitions. The hook gets the event that `for_hook` makes.
    pub(super) fn revoke_all(&mut self, for_hook: fn(Vec<crate::TopicPartition>) -> Rebalance) {
        let partitions: Vec<_> = self.reported_assignment.iter().cloned().collect();
        if !partitions.is_empty() {
            self.notify_listener(&Rebalance::Revoked(partitions.clone()));
            let is_lost = self.handle.shared.state.lock().core.has_lost();
            let for_hook = if is_lost { Rebalance::Lost } else { for_hook };
            self.hook.call(&self.handle, for_hook(partitions));
        }
    }

    pub(super) fn poll_callbacks(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let calls = self.hook.calls.get_mut();
        while let Some(mut call) = calls.pop_front() {
            if call.as_mut().poll(cx).is_pending() {
                calls.push_front(call);
                return Poll::Pending;
            }
        }
        if std::mem::take(&mut self.hook.must_confirm) {
            self.handle.change(|core| core.confirm_after_acks());
        }
        Poll::Ready(())
    }

    fn notify_listener(&mut self, rebalance: &Rebalance) {
        let (change, partitions) = match rebalance {
            Rebalance::Assigned(partitions) => ("assigned", partitions),
            Rebalance::Revoked(partitions) => ("revoked", partitions),
            Rebalance::Lost(partitions) => ("lost", partitions),
        };
        if matches!(rebalance, Rebalance::Assigned(_)) {
            self.reported_assignment.extend(partitions.iter().cloned());
        } else {
            self.reported_assignment.retain(|partition| !partitions.contains(partition));
        }
        tracing::info!(
            group = self.handle.shared.group(),
            partitions = partitions.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
            "partitions were {change}"
        );
        self.handle.shared.state.lock().core.begin_callbacks();
        if let Some(listener) = &mut self.listener {
            listener.notify(&self.handle, rebalance);
        }
    }
}
