//! Bounds the memory of the connections that wait for their client: idle ones, those with a partial request, and those
//! with an unread response.
//!
//! Beyond the budget, the process closes the connections that have been silent for the longest time. So abandoned
//! connections never keep a new client out. The limit on connections bounds those whose request is being handled.
//! Responses that slow clients are still reading have a separate, larger limit.

use crate::limits::{
    CONNECTION_BYTES, INPUT_BYTES_MAX, LARGE_RESPONSES_MAX, SENDING_FACTOR, STALL_GRACE,
    STREAM_BYTES,
};
use crate::memory_budget::MemoryBudget;
use headwater_client::internal::Page;
use headwater_settings::{Budget, Memory};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

static OF_PROCESS: LazyLock<Option<Arc<Pool>>> =
    LazyLock::new(|| Memory::of_process().bytes(Budget::HttpConnections).map(Pool::new));

/// The connections of all servers.
pub(crate) struct Pool {
    limit: usize,
    budget: Arc<MemoryBudget>,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    connections: BTreeMap<u64, State>,
    /// The sum of [`State::bytes`].
    bytes: usize,
    /// It counts the events of all connections.
    clock: u64,
}

struct State {
    /// Zero if the operator has chosen the number of connections. Then only unread responses count.
    idle_bytes: usize,
    /// The input since the last response, and its maximum. The read buffer keeps that size.
    input_bytes: usize,
    input_bytes_max: usize,
    /// The length of the last response, and the part of it that counts against the budget.
    response_length: usize,
    response_bytes: usize,
    /// Those of the responses that wait in the server's write buffer.
    receipts: Vec<Receipt>,
    /// The requests under way, without those that wait for their body.
    handled: isize,
    /// Since then the socket has taken no output.
    stalled_at: Option<Instant>,
    active_at: u64,
    /// Dropping it closes the connection.
    _open: oneshot::Sender<()>,
}

impl State {
    fn bytes(&self) -> usize {
        let buffers = match self.idle_bytes {
            0 => 0,
            idle_bytes => idle_bytes + self.input_bytes_max.min(INPUT_BYTES_MAX),
        };
        match (self.stalled_at.is_some(), self.handled) {
            (true, _) => buffers.max(self.response_bytes),
            (false, 1..) => 0,
            (false, _) => buffers,
        }
    }

    /// Whether its client has lately taken a part of an unfinished response.
    fn is_sending(&self, now: Instant) -> bool {
        self.stalled_at.is_some_and(|at| now < at + STALL_GRACE)
    }
}

impl Pool {
    /// It is `None` without a memory limit.
    pub fn of_process() -> Option<&'static Arc<Pool>> {
        OF_PROCESS.as_ref()
    }

    fn new(limit: usize) -> Arc<Pool> {
        let budget = MemoryBudget::new("http_connections", Some(limit));
        Arc::new(Pool { limit, budget, table: Mutex::default() })
    }

    pub fn add_metrics(&self, service: &str, page: &mut Page) {
        self.budget.add_metrics(service, || self.table.lock().bytes, page);
    }

    /// Adds a connection. The receiver ends when the connection must close.
    pub fn add(self: &Arc<Self>, idle_bytes: usize) -> (Usage, oneshot::Receiver<()>) {
        let (_open, closed) = oneshot::channel();
        let id = {
            let mut table = self.table.lock();
            table.clock += 1;
            let state = State {
                idle_bytes,
                input_bytes: 0,
                input_bytes_max: 0,
                response_length: CONNECTION_BYTES,
                response_bytes: CONNECTION_BYTES,
                receipts: Vec::new(),
                handled: 0,
                stalled_at: None,
                active_at: table.clock,
                _open,
            };
            table.bytes += state.bytes();
            let id = table.clock;
            table.connections.insert(id, state);
            id
        };
        self.update(id, |_| {});
        (Usage(Some(Arc::new(Entry { pool: Arc::clone(self), id }))), closed)
    }

    /// Notes an event of one connection, and closes others until all fit.
    fn update(&self, id: u64, change: impl FnOnce(&mut State)) {
        let table = &mut *self.table.lock();
        let Some(state) = table.connections.get_mut(&id) else { return };
        table.bytes -= state.bytes();
        change(state);
        table.bytes += state.bytes();
        table.clock += 1;
        state.active_at = table.clock;
        while table.bytes > self.limit {
            let now = Instant::now();
            let sending = table.connections.values().filter(|it| it.is_sending(now));
            let (bytes, length) = sending.fold((0, 0_usize), |(bytes, length), it| {
                (bytes + it.bytes(), length.saturating_add(it.response_length))
            });
            let closes_sending = table.bytes - bytes <= self.limit;
            if closes_sending && (bytes <= self.limit || length / SENDING_FACTOR <= self.limit) {
                return;
            }
            let others = table.connections.iter().filter(|(other, it)| {
                **other != id && it.bytes() > 0 && it.is_sending(now) == closes_sending
            });
            let Some((&oldest, _)) = others.min_by_key(|it| it.1.active_at) else { return };
            table.remove(oldest);
            self.budget.count_rejection();
        }
    }
}

impl Table {
    fn remove(&mut self, id: u64) {
        self.bytes -= self.connections.remove(&id).map_or(0, |state| state.bytes());
    }
}

/// Reports the events of one connection. The default reports nothing.
#[derive(Clone, Default)]
pub(crate) struct Usage(Option<Arc<Entry>>);

struct Entry {
    pool: Arc<Pool>,
    id: u64,
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.pool.table.lock().remove(self.id);
    }
}

/// An extension of an HTTP/1 response. It tells the service whether the socket has taken the whole response.
#[derive(Clone, Debug)]
pub struct Receipt(watch::Sender<bool>);

impl Receipt {
    /// The receiver gets `true`, or closes if the response is cut off. It is `None` without a memory limit.
    pub fn under_limit() -> Option<(Receipt, watch::Receiver<bool>)> {
        Pool::of_process()
            .map(|_| watch::channel(false))
            .map(|(sender, sent)| (Receipt(sender), sent))
    }
}

/// A phase of a request. It ends when this is dropped.
pub(crate) struct Phase {
    usage: Usage,
    handled: isize,
    pub receipt: Option<Receipt>,
}

impl Drop for Phase {
    fn drop(&mut self) {
        self.usage.update(|state| {
            state.handled -= self.handled;
            state.receipts.extend(self.receipt.take());
        });
    }
}

impl Usage {
    pub fn is_counted(&self) -> bool {
        self.0.is_some()
    }

    /// Lasts until the server has taken the whole response from the handler.
    pub fn begin_request(&self) -> Phase {
        self.begin(1)
    }

    /// Lasts while a request waits for its body.
    pub fn begin_upload(&self) -> Phase {
        self.begin(-1)
    }

    pub fn note_input(&self, bytes: usize) {
        self.update(|state| {
            state.input_bytes = state.input_bytes.saturating_add(bytes);
            state.input_bytes_max = state.input_bytes_max.max(state.input_bytes);
        });
    }

    /// A streamed response has no length.
    pub fn note_response(&self, length: Option<u64>) {
        let Some(entry) = &self.0 else { return };
        let length = length.map_or(STREAM_BYTES, |it| usize::try_from(it).unwrap_or(usize::MAX));
        let bytes = length.min(entry.pool.limit / LARGE_RESPONSES_MAX);
        self.update(|state| {
            (state.input_bytes, state.response_length, state.response_bytes) = (0, length, bytes);
        });
    }

    pub fn note_output(&self) {
        self.update(|state| state.stalled_at = None);
    }

    /// The socket has taken all that the server has written.
    pub fn note_flush(&self) {
        let Some(entry) = &self.0 else { return };
        if let Some(state) = entry.pool.table.lock().connections.get_mut(&entry.id) {
            for Receipt(sender) in state.receipts.drain(..) {
                sender.send_replace(true);
            }
        }
    }

    /// The socket takes no more output.
    pub fn note_stall(&self) {
        self.update(|state| state.stalled_at = Some(Instant::now()));
    }

    fn begin(&self, handled: isize) -> Phase {
        self.update(|state| state.handled += handled);
        Phase { usage: self.clone(), handled, receipt: None }
    }

    fn update(&self, change: impl FnOnce(&mut State)) {
        if let Some(entry) = &self.0 {
            entry.pool.update(entry.id, change);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot::error::TryRecvError;

    fn open(all: &mut [(Usage, oneshot::Receiver<()>)]) -> Vec<bool> {
        all.iter_mut().map(|it| it.1.try_recv() == Err(TryRecvError::Empty)).collect()
    }

    #[test]
    fn the_longest_silent_connection_closes_unless_its_request_is_being_handled() {
        let pool = Pool::new(30);
        let mut all: Vec<_> = (0..3).map(|_| pool.add(10)).collect();
        let request = all[0].0.begin_request();
        all.push(pool.add(10));
        all[1].0.note_output();
        all.push(pool.add(10));
        assert_eq!(open(&mut all), [true, true, false, true, true]);
        let upload = all[0].0.begin_upload();
        all[0].0.note_input(10);
        assert_eq!(open(&mut all), [true, false, false, false, true]);
        drop((upload, request, all));
        assert_eq!(pool.table.lock().bytes, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_readers_stay_and_close_no_idle_connection_until_they_stop_reading() {
        let pool = Pool::new(400);
        let mut all: Vec<_> = (0..9).map(|_| pool.add(10)).collect();
        for (usage, _) in &all[..8] {
            usage.note_response(Some(100));
            usage.note_stall();
        }
        assert_eq!(open(&mut all), [true; 9]);
        tokio::time::advance(STALL_GRACE / 2).await;
        all[0].0.note_output();
        all[0].0.note_stall();
        tokio::time::advance(STALL_GRACE / 2).await;
        all[8].0.note_input(0);
        assert_eq!(open(&mut all), [true, false, false, false, false, true, true, true, true]);
    }

    #[test]
    fn a_few_unread_responses_of_any_size_fit() {
        let pool = Pool::new(100 * LARGE_RESPONSES_MAX);
        let mut all: Vec<_> = (0..=LARGE_RESPONSES_MAX).map(|_| pool.add(10)).collect();
        for (usage, _) in &all {
            usage.note_response(Some(u64::MAX));
            usage.note_stall();
        }
        assert_eq!(open(&mut all), [vec![false], vec![true; LARGE_RESPONSES_MAX]].concat());
    }
}
