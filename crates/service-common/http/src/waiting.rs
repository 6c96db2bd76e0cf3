//! Bounds the memory of the connections that wait for their client: idle ones, those with a partial request, and those
//! with an unread response.
//!
//! The connections borrow from the pool. If that is short and they exceed their own share, the process closes those that
//! have been silent for the longest time. So abandoned connections never keep a new client out. Responses that slow
//! clients are still reading have a separate, larger limit.

use crate::limits::{
    BORROWING_CONNECTIONS_MAX, CONNECTION_BYTES, HANDLED_BYTES, INPUT_BYTES_MAX,
    LARGE_RESPONSE_FACTOR, LARGE_RESPONSES_MAX, SENDING_FACTOR, STALL_GRACE, STREAM_BYTES,
};
use headwater_settings::{Account, Budget, Charge, Holders, Pool};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

/// A response counts with at most this length, so that no sum overflows.
const LENGTH_MAX: usize = u32::MAX as usize;

static OF_PROCESS: LazyLock<Option<Arc<Waiting>>> = LazyLock::new(|| {
    let pool = Pool::of_process();
    let share = pool.memory().bytes(Budget::HttpConnections)?;
    Some(Waiting::new(pool.account(Budget::HttpConnections), share))
});

/// The connections of all servers.
pub(crate) struct Waiting {
    /// The memory that they keep while the pool is short.
    share: usize,
    account: Account,
    table: Mutex<Table>,
}

struct Table {
    connections: BTreeMap<u64, State>,
    /// The sum of [`State::closable_bytes`].
    closable_bytes: usize,
    /// The sum of [`State::bytes`]. The charge has this size between two events.
    bytes: usize,
    charge: Charge,
    /// It counts the events of all connections.
    clock: u64,
}

struct State {
    address: IpAddr,
    /// Zero if the operator has chosen the number of connections. Then only unread responses count.
    idle_bytes: usize,
    /// The input since the last response, and its maximum. The read buffer keeps that size.
    input_bytes: usize,
    input_bytes_max: usize,
    /// The length of the last response, and the part of it that counts against the share.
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
    /// The estimated memory.
    fn bytes(&self) -> usize {
        match (self.stalled_at.is_some(), self.handled) {
            (true, _) => self.buffer_bytes().max(self.response_length),
            (false, 1..) => self.buffer_bytes() + HANDLED_BYTES,
            (false, _) => self.buffer_bytes(),
        }
    }

    /// The part that counts against the share. It is zero if the connection must stay open.
    fn closable_bytes(&self) -> usize {
        match (self.stalled_at.is_some(), self.handled) {
            (true, _) => self.buffer_bytes().max(self.response_bytes),
            (false, 1..) => 0,
            (false, _) => self.buffer_bytes(),
        }
    }

    fn buffer_bytes(&self) -> usize {
        match self.idle_bytes {
            0 => 0,
            idle_bytes => idle_bytes + self.input_bytes_max.min(INPUT_BYTES_MAX),
        }
    }

    /// Whether its client has lately taken a part of an unfinished response.
    fn is_sending(&self, now: Instant) -> bool {
        self.stalled_at.is_some_and(|at| now < at + STALL_GRACE)
    }
}

impl Waiting {
    /// It is `None` without a memory limit.
    pub fn of_process() -> Option<&'static Arc<Waiting>> {
        OF_PROCESS.as_ref()
    }

    fn new(account: Account, share: usize) -> Arc<Waiting> {
        let (connections, charge) = (BTreeMap::new(), account.charge(0));
        let table =
            Mutex::new(Table { connections, closable_bytes: 0, bytes: 0, charge, clock: 0 });
        let waiting = Arc::new(Waiting { share, account, table });
        let weak = Arc::downgrade(&waiting);
        waiting
            .account
            .report_holders(move || weak.upgrade().map_or_else(Vec::new, |it| it.holders()));
        waiting
    }

    pub fn account(&self) -> &Account {
        &self.account
    }

    /// Whether new connections must wait, because the memory is short and closing others would free too little.
    pub fn is_busy(&self) -> bool {
        let table = self.table.lock();
        let handled = || table.connections.values().filter(|it| it.handled > 0).count();
        // So many requests may run in any case.
        let assured = self.share / (CONNECTION_BYTES / 2);
        table.connections.len() > assured
            && !self.account.has_room(CONNECTION_BYTES + HANDLED_BYTES)
            && handled() > assured
    }

    fn holders(&self) -> Holders {
        let mut sums = BTreeMap::<IpAddr, usize>::new();
        for state in self.table.lock().connections.values() {
            *sums.entry(state.address).or_default() += state.bytes();
        }
        sums.into_iter().map(|(address, bytes)| (address.to_string(), bytes)).collect()
    }

    /// Adds a connection. The receiver ends when the connection must close.
    pub fn add(
        self: &Arc<Self>,
        address: IpAddr,
        idle_bytes: usize,
    ) -> (Usage, oneshot::Receiver<()>) {
        let (_open, closed) = oneshot::channel();
        let id = {
            let mut table = self.table.lock();
            table.clock += 1;
            let state = State {
                address,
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
            table.closable_bytes += state.closable_bytes();
            let id = table.clock;
            table.connections.insert(id, state);
            id
        };
        self.update(id, |_| {});
        (Usage(Some(Arc::new(Entry { waiting: Arc::clone(self), id }))), closed)
    }

    /// Notes an event of one connection, and closes others until all fit.
    fn update(&self, id: u64, change: impl FnOnce(&mut State)) {
        let table = &mut *self.table.lock();
        let Some(state) = table.connections.get_mut(&id) else { return };
        table.bytes -= state.bytes();
        table.closable_bytes -= state.closable_bytes();
        change(state);
        table.bytes += state.bytes();
        table.closable_bytes += state.closable_bytes();
        table.clock += 1;
        state.active_at = table.clock;
        while table.closable_bytes > self.share
            && !table.borrow()
            && let Some(oldest) = table.next_to_close(id, self.share)
        {
            table.remove(oldest);
            self.account.refuse();
        }
        table.charge.resize(table.bytes);
    }
}

impl Table {
    /// Returns whether the pool covers all connections.
    fn borrow(&mut self) -> bool {
        // The pool refuses only growth, so this asks for at least one byte.
        self.charge.resize(self.charge.bytes().min(self.bytes.saturating_sub(1)));
        self.connections.len() <= BORROWING_CONNECTIONS_MAX
            && self.charge.resize_if_room(self.bytes)
    }

    /// The connection that has been silent for the longest time. Those that still send go last, beyond their own limit.
    fn next_to_close(&self, spared: u64, share: usize) -> Option<u64> {
        let now = Instant::now();
        let sending = self.connections.values().filter(|it| it.is_sending(now));
        let (bytes, length) = sending.fold((0, 0_usize), |(bytes, length), it| {
            (bytes + it.closable_bytes(), length.saturating_add(it.response_length))
        });
        let closes_sending = self.closable_bytes - bytes <= share;
        if closes_sending && (bytes <= share || length / SENDING_FACTOR <= share) {
            return None;
        }
        let others = self.connections.iter().filter(|(id, it)| {
            **id != spared && it.closable_bytes() > 0 && it.is_sending(now) == closes_sending
        });
        others.min_by_key(|it| it.1.active_at).map(|(id, _)| *id)
    }

    fn remove(&mut self, id: u64) {
        if let Some(state) = self.connections.remove(&id) {
            self.bytes -= state.bytes();
            self.closable_bytes -= state.closable_bytes();
        }
    }
}

/// Reports the events of one connection. The default reports nothing.
#[derive(Clone, Default)]
pub(crate) struct Usage(Option<Arc<Entry>>);

struct Entry {
    waiting: Arc<Waiting>,
    id: u64,
}

impl Drop for Entry {
    fn drop(&mut self) {
        let table = &mut *self.waiting.table.lock();
        table.remove(self.id);
        table.charge.resize(table.bytes);
    }
}

/// An extension of an HTTP/1 response. It tells the service whether the socket has taken the whole response.
#[derive(Clone, Debug)]
pub struct Receipt(watch::Sender<bool>);

impl Receipt {
    /// The receiver gets `true`, or closes if the response is cut off. It is `None` without a memory limit.
    pub fn under_limit() -> Option<(Receipt, watch::Receiver<bool>)> {
        Waiting::of_process()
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
        let length = length.min(LENGTH_MAX);
        let share = entry.waiting.share;
        // A longer response copies borrowed state, so it must borrow too.
        let is_huge = length / LARGE_RESPONSE_FACTOR > share;
        let bytes = if is_huge { length } else { length.min(share / LARGE_RESPONSES_MAX) };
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
        if let Some(state) = entry.waiting.table.lock().connections.get_mut(&entry.id) {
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
            entry.waiting.update(entry.id, change);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot::error::TryRecvError;

    const ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    /// The pool lends so many bytes.
    fn waiting(share: usize, lent_bytes: usize) -> Arc<Waiting> {
        let account = Pool::new(Default::default()).account(Budget::HttpConnections);
        account.set_max(Some(lent_bytes), "lent");
        Waiting::new(account, share)
    }

    #[test]
    fn nothing_closes_while_the_pool_has_room_and_a_response_counts_in_full() {
        let pool = waiting(300, 1_000);
        let mut all: Vec<_> = (0..50).map(|_| pool.add(ADDRESS, 10)).collect();
        assert_eq!((open(&mut all), pool.account.refusals()), (vec![true; 50], 0));
        assert_eq!(pool.account.usage().holders, [(ADDRESS.to_string(), 500)]);
        all[49].0.note_response(Some(530));
        all[49].0.note_stall();
        assert_eq!(open(&mut all), [vec![false; 2], vec![true; 48]].concat());
        assert_eq!((pool.account.used(), pool.account.refusals()), (1_000, 2));
        drop(all);
        assert_eq!(pool.account.used(), 0);
    }

    fn open(all: &mut [(Usage, oneshot::Receiver<()>)]) -> Vec<bool> {
        all.iter_mut().map(|it| it.1.try_recv() == Err(TryRecvError::Empty)).collect()
    }

    #[test]
    fn the_longest_silent_connection_closes_unless_its_request_is_being_handled() {
        let pool = waiting(30, 0);
        let mut all: Vec<_> = (0..3).map(|_| pool.add(ADDRESS, 10)).collect();
        let request = all[0].0.begin_request();
        all.push(pool.add(ADDRESS, 10));
        all[1].0.note_output();
        all.push(pool.add(ADDRESS, 10));
        assert_eq!(open(&mut all), [true, true, false, true, true]);
        let upload = all[0].0.begin_upload();
        all[0].0.note_input(10);
        assert_eq!(open(&mut all), [true, false, false, false, true]);
        drop((upload, request, all));
        assert_eq!(pool.table.lock().bytes, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_readers_stay_and_close_no_idle_connection_until_they_stop_reading() {
        let pool = waiting(400, 0);
        let mut all: Vec<_> = (0..9).map(|_| pool.add(ADDRESS, 10)).collect();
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
    fn a_few_large_unread_responses_fit_but_only_one_huge_one() {
        let share = 100 * LARGE_RESPONSES_MAX;
        let large = (share * LARGE_RESPONSE_FACTOR) as u64;
        for (length, kept) in [(large, LARGE_RESPONSES_MAX), (u64::MAX, 1)] {
            let pool = waiting(share, 0);
            let mut all = Vec::new();
            for _ in 0..=LARGE_RESPONSES_MAX {
                let (usage, closed) = pool.add(ADDRESS, 0);
                usage.note_response(Some(length));
                usage.note_stall();
                all.push((usage, closed));
            }
            let closed = LARGE_RESPONSES_MAX + 1 - kept;
            assert_eq!(open(&mut all), [vec![false; closed], vec![true; kept]].concat());
        }
    }
}
