//! Requests that wait for a partition's log to grow, or for its high watermark to move.

use super::consuming::VisibleState;
use super::watches::{ReplicaRead, Watches};
use crate::clients::consumer_session::EntryId;
use crate::outbox::Outbox;
use crate::replication::replica_session::Urgency;
use crate::shell::Timer;
use headwater_types::{EndOffset, Ticket};

/// The requests that wait for one partition.
///
/// A producer waits for one end offset and is woken once. A reader stays on the list until it removes itself. Only the
/// first high watermark move after each registration wakes it, so that a busy partition does not pile up wake-ups for a
/// slow reader.
#[derive(Debug, Default)]
pub(super) struct Waiters {
    /// Requests that wait for the log to open, for data to be loaded from disk, or for a manifest change. Each is woken
    /// once.
    openers: Vec<Ticket>,
    producers: Vec<(EndOffset, Ticket)>,
    readers: Vec<Reader>,
    /// A wrapping count of the changes that wake readers. It reveals a change between a read and the registration.
    changes_count: u32,
    /// The consumers' fetch sessions.
    pub consumers: Watches<EntryId>,
    /// The state that the last idle read has seen. `None` if all sessions were notified since.
    pub seen_by_idle: Option<VisibleState>,
    /// The followers' waiting fetches. An append wakes them at once, before its records are committed.
    pub followers: Watches<ReplicaRead>,
    /// Waiting DeleteRecords requests. Each is woken once, when the low watermark may have advanced.
    deleters: Vec<Ticket>,
    /// The timer that wakes this partition's coordinator. Set while the coordinator waits for its records to be
    /// committed.
    coordinator: Option<Timer>,
    /// Whether a transaction marker from this broker's own transaction coordinator is waiting to be committed.
    has_marker: bool,
}

#[derive(Debug)]
struct Reader {
    ticket: Ticket,
    /// Whether this reader was woken and has not registered again.
    woken: bool,
}

impl Reader {
    fn wake(&mut self, out: &mut Outbox) {
        if !std::mem::replace(&mut self.woken, true) {
            out.wake(self.ticket);
        }
    }
}

impl Waiters {
    /// Wakes `ticket` once the log is open, or has failed to open.
    pub fn add_opener(&mut self, ticket: Ticket) {
        if self.openers.last() != Some(&ticket) {
            self.openers.push(ticket);
        }
    }

    /// Wakes `ticket` once the log is open or has failed to open. Unlike `add_opener`, this checks the whole list for a
    /// duplicate.
    pub fn keep_opener(&mut self, ticket: Ticket) {
        if !self.openers.contains(&ticket) {
            self.openers.push(ticket);
        }
    }

    /// Wakes the affected requests after the manifest was loaded, changed or dropped.
    pub fn tier_changed(&mut self, out: &mut Outbox) {
        self.wake_openers(out);
        self.wake_readers(out);
        self.wake_deleters(out);
    }

    /// Wakes the requests that wait for the log to open, whether or not opening succeeded. They are woken in arrival
    /// order, so that one connection's requests stay in order.
    pub fn wake_openers(&mut self, out: &mut Outbox) {
        for ticket in self.openers.drain(..) {
            out.wake(ticket);
        }
    }

    /// Wakes `ticket` once everything before `end` is committed.
    pub fn add_producer(&mut self, end: EndOffset, ticket: Ticket) {
        self.producers.push((end, ticket));
    }

    /// Like `add_producer`, for a request that was woken and must keep waiting. Does nothing if the request is still
    /// registered.
    pub fn keep_producer(&mut self, end: EndOffset, ticket: Ticket) {
        if !self.producers.contains(&(end, ticket)) {
            self.producers.push((end, ticket));
        }
    }

    /// Registers `ticket` to be woken once, when the high watermark next moves. A request that names the partition
    /// several times is registered only once. Returns the count of changes so far.
    pub fn add_reader(&mut self, ticket: Ticket) -> u32 {
        match self.readers.iter_mut().rev().find(|reader| reader.ticket == ticket) {
            Some(reader) => reader.woken = false,
            None => self.readers.push(Reader { ticket, woken: false }),
        }
        self.changes_count
    }

    pub fn changes_count(&self) -> u32 {
        self.changes_count
    }

    /// The number of registered readers and consumers' sessions.
    pub fn readers_count(&self) -> usize {
        self.readers.len() + self.consumers.iter().count()
    }

    fn wake_readers(&mut self, out: &mut Outbox) {
        self.changes_count = self.changes_count.wrapping_add(1);
        self.readers.iter_mut().for_each(|reader| reader.wake(out));
        self.notify_consumers(Urgency::Now, out);
    }

    /// Queues the partition in the consumers' fetch sessions.
    pub fn notify_consumers(&mut self, urgency: Urgency, out: &mut Outbox) {
        self.seen_by_idle = None;
        self.consumers.notify(urgency, out);
    }

    /// Wakes `ticket` at the next [`Waiters::wake_deleters`].
    pub fn add_deleter(&mut self, ticket: Ticket) {
        if !self.deleters.contains(&ticket) {
            self.deleters.push(ticket);
        }
    }

    /// Wakes the DeleteRecords requests, because the lowest log start of the replicas may have moved.
    pub fn wake_deleters(&mut self, out: &mut Outbox) {
        self.deleters.drain(..).for_each(|ticket| out.wake(ticket));
    }

    /// Registers a one-shot timer for this partition's coordinator. It fires when the high watermark next moves.
    pub fn watch(&mut self, timer: Timer) {
        self.coordinator = Some(timer);
    }

    /// Requests one poll of the node's transaction marker queue when the high watermark next advances.
    pub fn watch_markers(&mut self) {
        self.has_marker = true;
    }

    fn schedule_coordinators(&mut self, out: &mut Outbox) {
        let markers = std::mem::take(&mut self.has_marker).then_some(Timer::Markers);
        for timer in self.coordinator.take().into_iter().chain(markers) {
            out.schedule(timer, None);
        }
    }

    /// Removes a request from all wait lists.
    pub fn remove(&mut self, ticket: Ticket) {
        self.openers.retain(|waiting| *waiting != ticket);
        self.producers.retain(|(_, waiting)| *waiting != ticket);
        self.readers.retain(|reader| reader.ticket != ticket);
        self.deleters.retain(|waiting| *waiting != ticket);
    }

    /// Wakes the requests that wait for the high watermark to advance. Consumers and followers are woken before
    /// producers, because they are waiting for the new records.
    pub fn high_watermark_moved(&mut self, high_watermark: EndOffset, out: &mut Outbox) {
        self.wake_readers(out);
        self.followers.notify_of_commit(out);
        self.schedule_coordinators(out);
        self.wake_committed(high_watermark, out);
    }

    fn wake_committed(&mut self, high_watermark: EndOffset, out: &mut Outbox) {
        self.producers.retain(|(end, ticket)| {
            let reached = *end <= high_watermark;
            if reached {
                out.wake(*ticket);
            }
            !reached
        });
    }

    /// Wakes requests when the log is back in service after a move between log directories. Requests that arrived
    /// during the move may have found no log.
    pub fn wake_after_move(&mut self, before: EndOffset, after: EndOffset, out: &mut Outbox) {
        self.wake_openers(out);
        if after > before {
            self.high_watermark_moved(after, out);
        } else {
            self.schedule_coordinators(out);
            self.wake_committed(after, out);
        }
    }

    /// Wakes producers after an ISR change, so that they can check whether to keep waiting. They stay registered as
    /// waiters.
    pub fn isr_changed(&self, out: &mut Outbox) {
        for (_, ticket) in &self.producers {
            out.wake(*ticket);
        }
    }

    /// Wakes all requests, because the partition is gone, broken, or led by another broker.
    pub fn wake_all(&mut self, out: &mut Outbox) {
        self.wake_openers(out);
        self.schedule_coordinators(out);
        for (_, ticket) in self.producers.drain(..) {
            out.wake(ticket);
        }
        self.wake_readers(out);
        self.followers.notify(Urgency::Now, out);
        self.wake_deleters(out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_types::WorkerId;

    fn ticket(index: u32) -> Ticket {
        Ticket { worker: WorkerId(0), place: index, generation: 0 }
    }

    fn wakes(waiters: &mut Waiters, high_watermark: i64) -> usize {
        let mut out = Outbox::new();
        waiters.high_watermark_moved(EndOffset(high_watermark), &mut out);
        out.take_effects().count()
    }

    #[test]
    fn a_reader_is_woken_once_until_it_registers_again() {
        let mut waiters = Waiters::default();
        waiters.add_reader(ticket(1));
        waiters.add_reader(ticket(1));
        assert_eq!(wakes(&mut waiters, 1), 1, "listed once");
        assert_eq!(wakes(&mut waiters, 2), 0, "it has not looked yet");
        waiters.add_reader(ticket(1));
        assert_eq!(wakes(&mut waiters, 3), 1);
        waiters.remove(ticket(1));
        assert_eq!(wakes(&mut waiters, 4), 0);
    }

    #[test]
    fn a_producer_is_woken_when_its_end_is_reached() {
        let mut waiters = Waiters::default();
        waiters.add_producer(EndOffset(5), ticket(1));
        assert_eq!(wakes(&mut waiters, 4), 0);
        assert_eq!(wakes(&mut waiters, 5), 1);
        assert_eq!(wakes(&mut waiters, 6), 0);
    }
}
