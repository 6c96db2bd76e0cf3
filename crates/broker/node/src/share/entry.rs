//! One share partition on its leader: the `SharePartition` state machine behind a lock, its state writes and its timer.
//!
//! Each change goes through [`Entry::change`], which then does the follow-up work. One write is in flight at a time,
//! and the acknowledgements that arrive meanwhile share the next one.

use super::batches::ReadSize;
use super::dead_letters::DeadLetters;
use super::loading::Load;
use super::metrics::{ShareNotice, add};
use super::queue::{Position, Queue};
use super::{Env, LedPartition, Shares, led_partition};
use crate::node::Node;
use crate::outbox::Outbox;
use crate::partition::{Partition, PartitionError};
use headwater_metadata::config::ShareGroupConfig;
use headwater_protocol::extension::share::ShareProgress;
use headwater_share::{
    Ack, Counts, Limits, Refusal, ShareKey, SharePartition, StateOp, StateResult,
};
use headwater_types::{EndOffset, ErrorCode, LeaderEpoch, Now, Offset, Ticket};
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A share partition with no pending work is unloaded when no request has used it for this many ms.
const IDLE_MAX_MS: u64 = 60_000;
/// The pause after a failed write.
const WRITE_RETRY_MS: u64 = 100;
/// The sequence number of the first state write after loading. That write stores any start offset that this leader
/// chose, so no record is delivered before it succeeds.
pub(super) const FIRST_WRITE: u64 = 1;

/// A share partition in one leader epoch. Callbacks hold a reference to the entry instead of its key, so a late
/// callback cannot affect a newer entry for the same partition.
pub(crate) struct Entry {
    pub key: ShareKey,
    pub log: Arc<Partition>,
    pub(super) epoch: LeaderEpoch,
    /// The record counts for metrics, shared by all of the group's share partitions in this topic.
    pub(super) totals: Arc<Mutex<Counts>>,
    pub(super) state: Mutex<State>,
    /// Whether a metadata image arrived while the state was locked, and has yet to be applied.
    has_deferred_image: AtomicBool,
}

pub(super) struct State {
    pub config: ShareGroupConfig,
    pub load: Load,
    /// `None` until the state is loaded.
    pub core: Option<SharePartition>,
    pub writes: Writes,
    pub dead_letters: DeadLetters,
    pub queue: Queue,
    /// The end offset of the records that the share group may read, as of the last check.
    pub end: EndOffset,
    /// The end of the offsets delivered to consumers. No record at or after this offset was delivered.
    pub delivered_end: EndOffset,
    pub read_size: ReadSize,
    /// Whether the partition has one replica, so that no other broker can take it over.
    pub is_only_replica: bool,
    pub is_dropped: bool,
    pub used_ms: u64,
    timer_ms: Option<u64>,
    is_ahead_of_log: bool,
}

/// The progress of the writes to the share coordinator. The `SharePartition` gives each write a sequence number.
#[derive(Default)]
pub(super) struct Writes {
    /// The number of the state write that was requested when the latest member began to fetch. That write detects
    /// whether the share state was reset or deleted.
    pub for_new_member: u64,
    /// Whether the last write has failed.
    pub is_failing: bool,
    last_failed: u64,
    retry_ms: Option<u64>,
    /// Requests to wake once, each with the number of the state write that it waits for. The number 0 stands for the
    /// initial state read.
    listeners: Vec<(u64, Ticket)>,
}

impl Writes {
    pub fn listen(&mut self, number: u64, ticket: Ticket) {
        if !self.listeners.contains(&(number, ticket)) {
            self.listeners.push((number, ticket));
        }
    }

    /// Wakes the requests that wait for the state write numbered `ended`, or for an earlier one.
    pub fn wake(&mut self, ended: u64, out: &mut Outbox) {
        self.listeners.retain(|(number, ticket)| {
            if *number <= ended {
                out.wake(*ticket);
            }
            *number > ended
        });
    }
}

impl State {
    pub fn position(&self) -> Option<Position> {
        Some((self.core.as_ref()?.next_offset()?, self.end))
    }

    /// The limits for a partition of `topic`. A dead letter that fails again stays in its topic, and gets no other.
    pub fn limits(&self, topic: &str) -> Limits {
        Limits {
            delivery_count: self.config.delivery_count_limit,
            record_locks: self.config.max_record_locks,
            lock_ms: self.config.record_lock_duration_ms.unsigned_abs().into(),
            has_dead_letters: self
                .config
                .dead_letter_topic
                .as_deref()
                .is_some_and(|it| it != topic),
        }
    }

    pub fn update_offsets(&mut self, log_start: Offset, committed: EndOffset, stable: EndOffset) {
        self.end = if self.config.is_read_committed { stable } else { committed };
        if let Some(core) = &mut self.core {
            core.log_start_moved(log_start);
        }
    }

    fn next_timer_ms(&self, now: Now) -> Option<u64> {
        let Some(core) = &self.core else {
            return self.load.retry_ms().filter(|_| !self.writes.listeners.is_empty());
        };
        let letters_ms = self.dead_letters.next_ms(core, &self.config, now);
        [core.next_deadline_ms(), self.writes.retry_ms, letters_ms].into_iter().flatten().min()
    }
}

impl Entry {
    pub(super) fn new(
        key: ShareKey,
        (log, image): LedPartition<'_>,
        config: ShareGroupConfig,
        totals: Arc<Mutex<Counts>>,
        now: Now,
    ) -> Self {
        let state = Mutex::new(State {
            config,
            load: Load::new(now),
            core: None,
            writes: Writes::default(),
            dead_letters: DeadLetters::default(),
            queue: Queue::default(),
            end: EndOffset(0),
            delivered_end: EndOffset(0),
            read_size: ReadSize::default(),
            is_only_replica: image.replicas.len() == 1,
            is_dropped: false,
            used_ms: now.monotonic_ms,
            timer_ms: None,
            is_ahead_of_log: false,
        });
        let is_behind = AtomicBool::new(false);
        Self {
            key,
            log: Arc::clone(log),
            epoch: image.leader_epoch,
            totals,
            state,
            has_deferred_image: is_behind,
        }
    }

    /// Applies a member's acknowledgements. Returns the sequence number of the share state write that must succeed
    /// before the member gets its response.
    pub fn acknowledge(
        self: &Arc<Self>,
        env: &mut Env<'_>,
        member: &str,
        acks: &[Ack<'_>],
    ) -> Option<Result<u64, Refusal>> {
        self.change(env, |state, env| {
            state.used_ms = env.now.monotonic_ms;
            let core = state.core.as_mut().filter(|_| !state.is_dropped)?;
            Some(core.acknowledge(member, acks, env.now.monotonic_ms))
        })
    }

    /// The outcome of the state write `number`. Returns `None` while it is pending; `ticket` is then woken when the
    /// caller should check again.
    pub fn outcome_of_write(&self, number: u64, ticket: Ticket) -> Option<ErrorCode> {
        let mut state = self.state.lock();
        if state.core.as_ref().is_some_and(|core| core.is_written(number)) {
            Some(ErrorCode::None)
        } else if state.is_dropped {
            Some(ErrorCode::NotLeaderOrFollower)
        } else if state.writes.last_failed >= number {
            Some(ErrorCode::CoordinatorNotAvailable)
        } else {
            state.writes.listen(number, ticket);
            None
        }
    }

    pub(super) fn release_member(self: &Arc<Self>, env: &mut Env<'_>, member: &str) {
        self.change(env, |state, _| {
            if let Some(core) = &mut state.core {
                core.release_member(member);
            }
        });
    }

    pub(super) fn progress(&self, now: Now) -> Option<ShareProgress> {
        let state = self.state.lock();
        let progress = state.core.as_ref()?.progress(now.monotonic_ms);
        let problem = state.dead_letters.problem().filter(|_| progress.dead_letters_waiting > 0);
        Some(ShareProgress { dead_letter_problem: problem.unwrap_or("").to_owned(), ..progress })
    }

    /// Handles due timers: wakes requests that wait to retry a load, expires locks, and writes dead letters.
    pub(super) fn poll(self: &Arc<Self>, env: &mut Env<'_>) {
        self.change(env, |state, env| {
            let now_ms = env.now.monotonic_ms;
            state.timer_ms.take_if(|at_ms| *at_ms <= now_ms);
            if state.load.retry_ms().is_some_and(|at_ms| at_ms <= now_ms) {
                state.writes.wake(0, env.out);
            }
            if let Some(core) = state.core.as_mut().filter(|_| !state.is_dropped) {
                core.expire(now_ms);
                self.write_dead_letters(state, env);
            }
        });
    }

    pub(super) fn tick(self: &Arc<Self>, env: &mut Env<'_>) {
        self.change(env, |state, env| {
            // Ignore the error here, because the next ShareFetch hits the same error and reports it.
            let _ = self.refresh(state, env);
            if env.now.monotonic_ms.saturating_sub(state.used_ms) >= IDLE_MAX_MS
                && state.queue.head().is_none()
                && state.core.as_ref().is_none_or(SharePartition::is_idle)
            {
                self.discard(state, &env.node.shares.partitions, env.out);
            }
        });
    }

    /// Applies a new image. Returns whether the entry needs [`Entry::poll`].
    ///
    /// This method never waits for the state lock, because a fetch holds that lock while it reads the disk.
    pub(super) fn apply_metadata(
        &self,
        shares: &Shares,
        led: Option<LedPartition<'_>>,
        config: &ShareGroupConfig,
        out: &mut Outbox,
    ) -> bool {
        let Some(mut state) = self.state.try_lock() else {
            self.has_deferred_image.store(true, Ordering::Release);
            shares.watch(&self.key);
            return true;
        };
        self.apply_metadata_locked(&mut state, shares, led, config, out)
    }

    /// Locks the state, and applies an image that [`Entry::apply_metadata`] had to defer.
    pub(super) fn lock(&self, env: &mut Env<'_>) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        if self.has_deferred_image.swap(false, Ordering::AcqRel) {
            let (node, view) = (env.node, env.node.view());
            let config = ShareGroupConfig::resolve(&view.settings, &view.image, &self.key.group);
            let led = led_partition(node.me(), &view, self.key.partition);
            self.apply_metadata_locked(&mut state, &node.shares.partitions, led, &config, env.out);
        }
        state
    }

    fn apply_metadata_locked(
        &self,
        state: &mut State,
        shares: &Shares,
        led: Option<LedPartition<'_>>,
        config: &ShareGroupConfig,
        out: &mut Outbox,
    ) -> bool {
        let same = led.filter(|&(log, image)| {
            Arc::ptr_eq(log, &self.log) && image.leader_epoch == self.epoch
        });
        let Some((_, image)) = same else {
            self.discard(state, shares, out);
            return false;
        };
        state.is_only_replica = image.replicas.len() == 1;
        let mut has_work = state.dead_letters.retry_soon();
        if state.config != *config {
            state.config = config.clone();
            // Forget the cached end offset, because it depends on the isolation level, which may have changed.
            state.end = EndOffset(0);
            let limits = state.limits(self.log.name());
            if let Some(core) = &mut state.core {
                core.set_limits(limits);
            }
            has_work = true;
        }
        if has_work {
            shares.watch(&self.key);
        }
        has_work
    }

    /// Runs `step` under the lock. Then it wakes fetches, starts a write and sets the timer as needed.
    pub(super) fn change<T>(
        self: &Arc<Self>,
        env: &mut Env<'_>,
        step: impl FnOnce(&mut State, &mut Env<'_>) -> T,
    ) -> T {
        let state = &mut *self.lock(env);
        let result = step(state, env);
        self.after_change(state, env);
        result
    }

    pub(super) fn after_change(self: &Arc<Self>, state: &mut State, env: &mut Env<'_>) {
        if state.is_dropped {
            return;
        }
        self.offer(state, env);
        self.write(state, env);
        self.report(state, env);
        if let Some(at_ms) = state.next_timer_ms(env.now)
            && state.timer_ms.is_none_or(|set_ms| at_ms < set_ms)
        {
            state.timer_ms = Some(at_ms);
            env.node.shares.partitions.set_timer(&self.key, at_ms, env.out);
        }
    }

    /// Wakes a waiting fetch if it can acquire records. Otherwise the next append wakes the first fetch in the queue.
    fn offer(&self, state: &mut State, env: &mut Env<'_>) {
        let Some(head) = state.queue.head() else { return };
        let position = state.position();
        if position.is_none() || state.queue.offer(position, env.out) {
            return;
        }
        // Register for the wakeup before checking the log end, so that no append is missed.
        self.log.wait_for_high_watermark(head);
        if self.refresh(state, env).is_ok() {
            let position = state.position();
            state.queue.offer(position, env.out);
        }
    }

    /// Refreshes the log's start and end offsets.
    pub(super) fn refresh(&self, state: &mut State, env: &Env<'_>) -> Result<(), PartitionError> {
        let offsets = self.log.offsets(self.epoch, env.now)?;
        state.update_offsets(offsets.log_start, offsets.high_watermark, offsets.last_stable);
        let Some(core) = &state.core else { return Ok(()) };
        let (start, end) = (core.start().0, offsets.log_end.0);
        if !std::mem::replace(&mut state.is_ahead_of_log, start > end) && start > end {
            let message = "a share group waits, because its start lies beyond the end of the log";
            self.notify(env, message, format!("the start is {start}, and the end is {end}"));
        }
        Ok(())
    }

    fn write(self: &Arc<Self>, state: &mut State, env: &mut Env<'_>) {
        state.writes.retry_ms.take_if(|at_ms| *at_ms <= env.now.monotonic_ms);
        let core = state.core.as_mut().filter(|_| state.writes.retry_ms.is_none());
        let Some((number, write)) = core.and_then(SharePartition::take_write) else { return };
        self.submit(env, StateOp::Write(write), move |entry, state, env, result| {
            entry.handle_write_result(state, env, number, result.err());
        });
    }

    fn handle_write_result(
        &self,
        state: &mut State,
        env: &mut Env<'_>,
        number: u64,
        error: Option<ErrorCode>,
    ) {
        use ErrorCode::{FencedLeaderEpoch, FencedStateEpoch, InvalidRequest};
        if let Some(core) = &mut state.core {
            core.complete_write(error.is_none());
        }
        match error {
            None => {}
            Some(FencedLeaderEpoch | FencedStateEpoch | InvalidRequest) => {
                self.discard(state, &env.node.shares.partitions, env.out);
            }
            Some(error) => {
                if !state.writes.is_failing {
                    let message = "the state of a share group cannot be written";
                    self.notify(env, message, error.name().to_owned());
                }
                state.writes.last_failed = number;
                state.writes.retry_ms = Some(env.now.monotonic_ms + WRITE_RETRY_MS);
            }
        }
        state.writes.is_failing = error.is_some();
        state.writes.wake(number, env.out);
    }

    /// Sends an operation to the share coordinator, and calls `then` with the result unless `State::is_dropped` is set
    /// by then.
    pub(super) fn submit(
        self: &Arc<Self>,
        env: &mut Env<'_>,
        op: StateOp,
        then: impl FnOnce(&Self, &mut State, &mut Env<'_>, StateResult) + Send + 'static,
    ) {
        let entry = Arc::clone(self);
        let done = move |node: &Node, result: StateResult, now: Now, out: &mut Outbox| {
            entry.change(&mut Env { node, now, out }, |state, env| {
                if !state.is_dropped {
                    then(&entry, state, env, result);
                }
            });
        };
        env.node.shares.persister.submit(self.key.clone(), op, env.out, Box::new(done));
    }

    fn report(&self, state: &mut State, env: &Env<'_>) {
        let Some(core) = &mut state.core else { return };
        let counts = core.take_counts();
        if counts != Counts::default() {
            add(&mut self.totals.lock(), &counts);
            add(&mut env.node.shares.partitions.stats.lock().counts, &counts);
        }
        for run in core.take_dropped() {
            let (first, last, count) = (run.first.0, run.last.0, run.delivery_count);
            let message = match state.config.dead_letter_topic {
                None => "a share group has dropped records, because it has no dead letter topic",
                Some(_) => "a share group has dropped records of its own dead letter topic",
            };
            self.notify(
                env,
                message,
                format!("offsets {first} to {last}, delivered {count} times"),
            );
        }
    }

    pub(super) fn notify(&self, env: &Env<'_>, message: &'static str, detail: String) {
        let notice = ShareNotice::new(&self.key, self.log.name(), message, detail);
        env.node.shares.partitions.stats.lock().record(notice);
    }

    /// Drops the entry. Waiting fetches open a new one if this broker still leads the partition.
    fn discard(&self, state: &mut State, shares: &Shares, out: &mut Outbox) {
        if !std::mem::replace(&mut state.is_dropped, true) {
            shares.remove(&self.key);
            state.queue.wake_all(out);
            state.writes.wake(u64::MAX, out);
        }
    }
}
