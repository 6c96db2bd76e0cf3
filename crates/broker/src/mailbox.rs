//! Passes messages from other threads to a worker, with a queue and a wake-up.

use crate::connection_quotas::ConnectionSlot;
use headwater_node::{Ticket, Wake};
use parking_lot::Mutex;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::Notify;

/// A message to a worker.
pub(crate) enum Message {
    /// A connection that the acceptor assigned to this worker.
    Accepted {
        /// The socket, non-blocking.
        stream: TcpStream,
        /// The name of the listener that accepted the connection.
        listener: Arc<str>,
        /// The client's address.
        peer: SocketAddr,
        /// Counts the connection against the connection limits until it is dropped.
        slot: ConnectionSlot,
    },
    /// Wakes a parked request.
    Resume(Ticket, Wake),
    /// Recheck every connection and every deadline, for example after a test has injected a fault.
    Recheck,
    /// The users or the delegation tokens have changed.
    ReviewLogins,
    /// Tells the worker to send any responses that it still can, close its connections and exit.
    Stop,
}

/// One worker's message queue.
#[derive(Default)]
pub(crate) struct Mailbox {
    queue: Mutex<Vec<Message>>,
    arrived: Notify,
    /// Whether the worker has exited.
    ended: AtomicBool,
}

impl Mailbox {
    /// Queues messages, and wakes the worker once for all of them.
    pub fn send(&self, messages: impl IntoIterator<Item = Message>) {
        self.queue.lock().extend(messages);
        self.arrived.notify_one();
    }

    /// Waits for messages and takes them all, in arrival order. If some are already queued, yields to the thread's
    /// other tasks first, because messages may arrive faster than they are handled.
    pub async fn receive(&self, into: &mut Vec<Message>) {
        self.take(into);
        if !into.is_empty() {
            return tokio::task::yield_now().await;
        }
        while into.is_empty() {
            self.arrived.notified().await;
            self.take(into);
        }
    }

    /// Records that the worker has exited.
    pub fn end(&self) {
        self.ended.store(true, Ordering::Release);
    }

    /// Whether the worker has exited, so that further messages are never read.
    pub fn has_ended(&self) -> bool {
        self.ended.load(Ordering::Acquire)
    }

    fn take(&self, into: &mut Vec<Message>) {
        into.append(&mut self.queue.lock());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use std::rc::Rc;
    use tokio::task::LocalSet;

    #[test]
    fn a_constant_stream_of_messages_does_not_starve_other_tasks() {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        let turns = Rc::new(Cell::new(0));
        let counted = Rc::clone(&turns);
        LocalSet::new().block_on(&runtime, async move {
            tokio::task::spawn_local(async move {
                loop {
                    counted.set(counted.get() + 1);
                    tokio::task::yield_now().await;
                }
            });
            let mailbox = Mailbox::default();
            let mut messages = Vec::new();
            mailbox.send([Message::Stop]);
            for _ in 0..1_000 {
                mailbox.receive(&mut messages).await;
                assert_eq!(messages.drain(..).count(), 1);
                mailbox.send([Message::Stop]);
            }
        });
        assert!(turns.get() > 1, "{}", turns.get());
    }
}
