//! What the producer's handles and tasks share, and the one way in which the core's decisions are
//! carried out.

use super::clock::WallClock;
use super::completion::{Completion, Delivery};
use super::figures::Figures;
use super::lane;
use super::queue::{Place, Queue};
use crate::calls;
use crate::core::{
    self, Accepted, Action, Answer, Dispatch, Opening, ProduceError, ProducerInterceptor, Record,
    Refused, Written,
};
use headwater_client::Client;
use headwater_client::core::{LeaderHint, MetadataRequestFor, Refusal, Subject};
use headwater_protocol::ApiKey;
use headwater_types::BrokerId;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Waker;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;
use tracing::Span;
use tracing::field::Empty;
use tracing::level_filters::LevelFilter;

pub(super) type Token = Arc<Completion>;

pub(super) struct Shared {
    state: Mutex<State>,
    pub client: Client,
    pub interceptors: Vec<Arc<dyn ProducerInterceptor>>,
    pub figures: Figures,
    runtime: Handle,
    threads: Threads,
    /// Whether others use what the client knows of topics.
    shares_metadata: bool,
    /// Whether a broker may create a missing topic for this producer.
    pub creates_topics: AtomicBool,
    started: Instant,
    /// The timekeeper must wake up earlier.
    earlier: Notify,
    /// A topic is known, or batches are settled.
    pub news: Notify,
    /// Batches wait until the coordinator has added their partitions to the transaction.
    pub unadded: Notify,
}

struct State {
    core: core::Producer<Token>,
    /// For records that bring no time of their own.
    clock: WallClock,
    /// Who sends to a broker. Dispatches enter while the lock is held, and so in order.
    lanes: BTreeMap<BrokerId, mpsc::UnboundedSender<Dispatch>>,
    /// Until when the timekeeper sleeps.
    timer_ms: u64,
    queue: Queue,
    /// Numbers of those who tell interceptors of outcomes just now.
    telling: BTreeSet<u64>,
    next_telling: u64,
}

/// Whose the runtime's threads are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Threads {
    /// The program's, which has other use for them.
    Lent,
    /// The producer's own: nobody suffers when an interceptor blocks one.
    Own,
}

/// The client beneath a producer.
pub(super) enum Beneath {
    Own(Client),
    /// Others use it too, so the producer must not make it forget topics.
    Lent(Client),
}

/// Who lets the core decide.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Caller {
    /// It will sleep until the core says.
    Timekeeper,
    /// It wakes the timekeeper where that sleeps too long.
    Other,
}

impl Shared {
    /// Starts the producer's tasks.
    pub fn start(
        core: core::Producer<Token>,
        client: Beneath,
        runtime: Handle,
        threads: Threads,
    ) -> Arc<Self> {
        let shares_metadata = matches!(client, Beneath::Lent(_));
        let (Beneath::Own(client) | Beneath::Lent(client)) = client;
        let shared = Arc::new(Self {
            interceptors: core.config().interceptors.clone(),
            figures: Figures::new(),
            state: Mutex::new(State {
                core,
                clock: WallClock::new(),
                lanes: BTreeMap::new(),
                timer_ms: 0,
                queue: Queue::default(),
                telling: BTreeSet::new(),
                next_telling: 0,
            }),
            client,
            runtime,
            threads,
            shares_metadata,
            creates_topics: AtomicBool::new(true),
            started: Instant::now(),
            earlier: Notify::new(),
            news: Notify::new(),
            unadded: Notify::new(),
        });
        shared.runtime.spawn(keep_time(LastRites(Arc::clone(&shared))));
        shared
    }

    /// Puts a record into its batch, if it can be taken now and nobody waits for room who came before
    /// `place`.
    pub fn push(
        self: &Arc<Self>,
        record: &Record<'_>,
        place: Option<&Place>,
    ) -> Result<Delivery, Refused> {
        let opening = || Opening { token: Token::default(), now_ms: self.now_ms() };
        let mut guard = self.state.lock();
        let state = &mut *guard;
        if state.queue.is_ahead_of(place) {
            let refused = state.core.stand_back(record);
            self.turn(guard, Caller::Other);
            return Err(refused);
        }
        let timestamp_ms = record.timestamp_ms.unwrap_or_else(|| state.clock.now_ms());
        match state.core.push(record, timestamp_ms, opening) {
            Ok(Accepted { token, index, poll }) => {
                if poll {
                    self.turn(guard, Caller::Other);
                } else {
                    drop(guard);
                }
                Ok(Delivery::new(token, index, timestamp_ms, span_of(record)))
            }
            Err(refused) => {
                state.queue.full_bytes = state.core.used_bytes();
                if !matches!(refused, Refused::Error(_)) {
                    self.turn(guard, Caller::Other);
                }
                Err(refused)
            }
        }
    }

    /// Changes the core and carries out what follows.
    pub fn with<R>(
        self: &Arc<Self>,
        change: impl FnOnce(&mut core::Producer<Token>, u64) -> R,
    ) -> R {
        let mut state = self.state.lock();
        let changed = change(&mut state.core, self.now_ms());
        self.turn(state, Caller::Other);
        changed
    }

    /// Looks at the core.
    pub fn look<R>(&self, look: impl FnOnce(&core::Producer<Token>) -> R) -> R {
        look(&self.state.lock().core)
    }

    /// Changes the queue of those who wait for room.
    pub fn queue<R>(&self, change: impl FnOnce(&mut Queue) -> R) -> R {
        change(&mut self.state.lock().queue)
    }

    /// Waits until every record before this number has its outcome, and interceptors know.
    pub async fn told(&self, end: u64) {
        self.until(|state| state.core.is_settled(end)).await;
        // Who tells of them has begun to when they were settled. Later ones tell of others, and under
        // load there is always one.
        let tellings = self.state.lock().next_telling;
        self.until(|state| state.telling.first().is_none_or(|&first| first >= tellings)).await;
    }

    /// Waits until no batch waits and none is under way.
    pub async fn quiet(&self) {
        self.until(|state| state.core.is_quiet()).await;
    }

    async fn until(&self, is_so: impl Fn(&State) -> bool) {
        loop {
            let mut news = pin!(self.news.notified());
            news.as_mut().enable();
            if is_so(&self.state.lock()) {
                return;
            }
            news.await;
        }
    }

    /// A dispatch is back from its lane.
    pub fn answered(self: &Arc<Self>, dispatch: Dispatch, answer: Answer) {
        self.with(|core, now_ms| core.answered(now_ms, dispatch, answer));
    }

    /// Lets the core decide and hands out its actions; says when to come again.
    fn turn(self: &Arc<Self>, mut guard: MutexGuard<'_, State>, caller: Caller) -> u64 {
        let mut actions = Vec::new();
        let state = &mut *guard;
        let next_ms = state.core.poll(self.now_ms(), &mut actions);
        let mut wakers = Vec::new();
        let mut told = Vec::new();
        let mut settled = false;
        let mut hints = Vec::new();
        for action in actions {
            match action {
                Action::Send(dispatch) => self.dispatch(&mut state.lanes, dispatch),
                Action::Refresh(topics) => {
                    self.runtime.spawn(refresh(Arc::clone(self), topics));
                }
                Action::Identify => {
                    self.runtime.spawn(identify(Arc::clone(self)));
                }
                Action::Hint(hint) => hints.push(hint),
                Action::Settle { token, records, outcome } => {
                    let count = records.end.saturating_sub(records.start);
                    self.figures.settled(count, &outcome);
                    if !self.interceptors.is_empty() {
                        told.push((count, outcome.clone()));
                    }
                    // Under the lock: whoever sees that a batch is settled must find its outcome.
                    wakers.extend(token.settle(records, outcome));
                    settled = true;
                }
            }
        }
        // Once everything is done the timekeeper ends, and all tasks and connections with it.
        let sleeps_too_long = next_ms < state.timer_ms || state.core.is_over();
        let wake = caller == Caller::Other && sleeps_too_long;
        if wake || caller == Caller::Timekeeper {
            state.timer_ms = next_ms;
        }
        let telling = state.next_telling;
        if !told.is_empty() {
            state.next_telling += 1;
            state.telling.insert(telling);
        }
        let has_room = state.core.used_bytes() < state.queue.full_bytes || state.core.is_closed();
        let first = if has_room { state.queue.first() } else { None };
        // The answer to batches that were given up settles nothing, and an abort waits for it.
        settled |= state.core.transaction_failure().is_some();
        let has_unadded = state.core.has_partitions_to_add();
        drop(guard);
        if has_unadded {
            self.unadded.notify_one();
        }
        if let Some(first) = first {
            first.notify_one();
        }
        if wake {
            self.earlier.notify_one();
        }
        wakers.into_iter().for_each(Waker::wake);
        if settled {
            self.news.notify_waiters();
        }
        if !told.is_empty() {
            for (count, outcome) in told {
                self.tell_interceptors(count, outcome.as_ref());
            }
            self.state.lock().telling.remove(&telling);
            self.news.notify_waiters();
        }
        if !hints.is_empty() {
            self.take_hints(&hints);
        }
        next_ms
    }

    /// So many records have this outcome. An interceptor that panics does not take the producer's
    /// tasks with it.
    pub fn tell_interceptors(&self, records: u32, outcome: Result<&Written, &ProduceError>) {
        self.call_out(|| {
            for interceptor in &self.interceptors {
                let told = AssertUnwindSafe(|| interceptor.on_acknowledgement(records, outcome));
                if catch_unwind(told).is_err() {
                    tracing::error!("an interceptor has panicked");
                }
            }
        });
    }

    /// Runs code of the program's own. Within the producer's own runtime it may block, or use another
    /// runtime, as if there were none here.
    pub fn call_out(&self, call: impl FnOnce()) {
        // A handle of the producer may also be used in another runtime, where that could panic.
        let is_within = || Handle::try_current().is_ok_and(|now| now.id() == self.runtime.id());
        if self.threads == Threads::Own && is_within() {
            tokio::task::block_in_place(call);
        } else {
            call();
        }
    }

    fn take_hints(self: &Arc<Self>, hints: &[LeaderHint]) {
        for hint in hints {
            self.client.update_cluster(|cluster| cluster.after_hint(hint));
        }
        let cluster = self.client.cluster();
        self.with(|core, now_ms| core.learned(now_ms, &cluster));
    }

    fn dispatch(
        self: &Arc<Self>,
        lanes: &mut BTreeMap<BrokerId, mpsc::UnboundedSender<Dispatch>>,
        dispatch: Dispatch,
    ) {
        let broker = dispatch.broker();
        let lane = lanes.entry(broker).or_insert_with(|| {
            let (sender, dispatches) = mpsc::unbounded_channel();
            self.runtime.spawn(lane::serve(Arc::clone(self), dispatches));
            sender
        });
        // A lane ends before its sender only with the runtime, and then so does everything.
        let _ = lane.send(dispatch);
    }

    /// Why a topic that is asked for since `answers` answers cannot be written to, if that is final.
    pub fn topic_problem(&self, topic: &str, code: Option<i16>) -> Option<ProduceError> {
        let refusal = Refusal {
            api: ApiKey::Metadata,
            broker: None,
            subject: Subject::Topic(topic.to_owned()),
            code: code?,
            message: None,
        };
        let is_final = refusal.disposition() == headwater_client::core::Disposition::Fatal;
        is_final.then_some(ProduceError::TopicRefused(refusal))
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}

/// Wakes the core when its time has come, until the producer is over.
async fn keep_time(rites: LastRites) {
    let shared = &rites.0;
    loop {
        let next_ms = shared.turn(shared.state.lock(), Caller::Timekeeper);
        if shared.look(core::Producer::is_over) {
            return;
        }
        // A far time is as good as none, and must not overflow.
        let wait = Duration::from_millis(next_ms.min(u64::from(u32::MAX) * 1_000));
        tokio::select! {
            biased;
            () = tokio::time::sleep_until(shared.started + wait) => {}
            () = shared.earlier.notified() => {}
        }
    }
}

/// Ends the producer with its timekeeper, also when the runtime goes: nobody waits for ever.
struct LastRites(Arc<Shared>);

impl Drop for LastRites {
    fn drop(&mut self) {
        let shared = &self.0;
        shared.with(|core, _| core.abandon());
        shared.state.lock().lanes.clear();
        shared.news.notify_waiters();
    }
}

async fn refresh(shared: Arc<Shared>, topics: Vec<String>) {
    // Topics that the producer has forgotten are forgotten here as well.
    if !shared.shares_metadata {
        shared.client.update_cluster(|cluster| cluster.with_topics_only(&topics));
    }
    let wanted = match shared.creates_topics.load(Ordering::Relaxed) {
        true => MetadataRequestFor::TopicsToWrite(topics),
        false => MetadataRequestFor::Topics(topics),
    };
    let outcome = shared.client.refresh(&wanted).await;
    if let Err(error) = &outcome {
        tracing::debug!(%error, "the cluster cannot be asked about its topics");
    }
    let cluster = shared.client.cluster();
    shared.with(|core, now_ms| core.refreshed(now_ms, outcome.as_ref().map(|()| &*cluster)));
    shared.news.notify_waiters();
}

async fn identify(shared: Arc<Shared>) {
    let outcome = calls::identify(&shared.client).await;
    if let Err(error) = &outcome {
        tracing::debug!(%error, "no producer id");
    }
    shared.with(|core, now_ms| core.identified(now_ms, outcome));
}

/// The record's way to its acknowledgement, for whoever traces; nothing where nobody does.
fn span_of(record: &Record<'_>) -> Option<Box<Span>> {
    // Asked first, since also a span that nobody sees is made and dropped.
    if LevelFilter::current() < LevelFilter::DEBUG {
        return None;
    }
    let span = tracing::debug_span!(
        target: "headwater_producer::send",
        "send",
        topic = record.topic,
        partition = Empty,
        offset = Empty,
        error = Empty,
    );
    (!span.is_disabled()).then(|| Box::new(span))
}
