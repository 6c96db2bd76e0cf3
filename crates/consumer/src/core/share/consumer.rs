//! The share consumer's state machine, which connects the member, the sessions and the application.
//!
//! Nothing is prefetched, because a record's lock timer starts when it is acquired, and each expiry uses up one of its
//! delivery attempts. So the consumer fetches only while the application waits for records.

use super::Key;
use super::action::{Action, Call, Outcome, Output, batch};
use super::member::Member;
use super::record::{Acknowledgement, ShareRecord};
use super::session::{FetchLimits, Session, lock_lost};
use crate::core::consumer::member_id;
use crate::core::limits::CLOSE_MS;
use crate::core::metadata_refresher::MetadataRefresher;
use crate::core::{ConsumerError, Settings, TopicPartition};
use headwater_client::internal::core::Backoff;
use headwater_client::{Cluster, Disposition, MetadataRequestFor};
use headwater_types::BrokerId;
use std::collections::{BTreeMap, VecDeque};

/// The settings that only share consumers have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Whether `share.acknowledgement.mode` is `explicit`.
    pub is_explicit: bool,
    /// Whether `share.acquire.mode` is `record_limit`.
    pub is_strict: bool,
    /// Whether acquisition locks are renewed automatically until their records are acknowledged. If so,
    /// `max.poll.interval.ms` is not enforced.
    pub renews: bool,
}

/// A member of a share group. After every input, call [`Consumer::poll`] until it says to wait.
#[derive(Debug)]
pub struct Consumer {
    settings: Settings,
    options: Options,
    member: Member,
    sessions: BTreeMap<BrokerId, Session>,
    refresher: MetadataRefresher,
    out: Output,
    /// Acquired records that the application has not taken yet.
    records: VecDeque<ShareRecord>,
    /// Records that the application took in implicit acknowledgement mode, and that are not acknowledged yet.
    taken: BTreeMap<(u64, Key, i64), ShareRecord>,
    /// The number of records that the application is waiting for.
    demand: usize,
    /// When the application last asked for records, or stopped waiting for them.
    active_ms: u64,
    serial: u64,
    is_draining: bool,
    close_by_ms: Option<u64>,
    has_close_timed_out: bool,
    poll_timeouts: u64,
}

impl Consumer {
    /// A consumer without a subscription. The member id is derived from `settings.seed`.
    pub fn new(group: &str, settings: Settings, options: Options, now_ms: u64) -> Self {
        let backoff = Backoff::new(settings.backoff, settings.seed);
        Self {
            options,
            member: Member::new(group, &member_id(settings.seed, 0), &settings),
            sessions: BTreeMap::new(),
            refresher: MetadataRefresher::new(now_ms, settings.metadata_age_max_ms.max(1), backoff),
            out: Output::default(),
            records: VecDeque::new(),
            taken: BTreeMap::new(),
            demand: 0,
            active_ms: now_ms,
            serial: settings.seed,
            is_draining: false,
            close_by_ms: None,
            has_close_timed_out: false,
            poll_timeouts: 0,
            settings,
        }
    }

    /// Changes the options. Unacknowledged records that the application took in implicit mode are accepted, and all
    /// others are released.
    pub fn set_options(&mut self, options: Options) {
        self.accept_taken();
        self.sessions.values_mut().for_each(Session::release_all);
        (self.options, self.demand) = (options, 0);
    }

    /// Replaces the subscription. Without topics the member leaves its group.
    pub fn subscribe(&mut self, now_ms: u64, topics: impl IntoIterator<Item = String>) {
        self.member.topics = topics.into_iter().collect();
        self.active_ms = now_ms;
        self.out.needs_metadata = true;
    }

    /// How many partitions the group has assigned to this member.
    pub fn assigned(&self) -> usize {
        self.member.assignment.len()
    }

    /// Returns at most `count` records. If none are buffered, it requests a fetch for that many.
    ///
    /// # Errors
    /// The oldest error that has not been reported yet.
    pub fn take(&mut self, now_ms: u64, count: usize) -> Result<Vec<ShareRecord>, ConsumerError> {
        (self.active_ms, self.demand) = (now_ms, 0);
        if self.is_draining {
            return Err(ConsumerError::Closed);
        }
        if self.member.topics.is_empty() {
            return Err(ConsumerError::NothingToRead);
        }
        if let Some(error) = self.out.errors.pop_front() {
            return Err(error);
        }
        let mut records = Vec::new();
        while records.len() < count
            && let Some(record) = self.records.pop_front()
        {
            if !self.holds(now_ms, &record) {
                continue;
            }
            if !self.options.is_explicit {
                self.taken.insert((record.serial, record.key, record.offset()), record.clone());
            }
            records.push(record);
        }
        if records.is_empty() {
            self.demand = count;
        }
        Ok(records)
    }

    /// Returns the buffered records, even if errors are queued. Their locks may have ended.
    #[cfg(feature = "net")]
    pub(super) fn take_buffered(&mut self) -> Vec<ShareRecord> {
        std::mem::take(&mut self.records).into()
    }

    pub(super) fn is_fetching(&self) -> bool {
        self.sessions.values().any(|session| session.reserved() > 0)
    }

    /// Sets how many records to fetch. The fetches in flight count toward that.
    pub fn set_demand(&mut self, count: usize) {
        self.demand = count;
    }

    /// Fetches no records of these partitions, unless they are all that the member has. Returns false in that case.
    #[cfg(feature = "net")]
    pub(super) fn set_paused(&mut self, mut paused: std::collections::BTreeSet<Key>) -> bool {
        let has_others = !self.member.assignment.is_subset(&paused);
        if !has_others {
            paused.clear();
        }
        self.sessions.values_mut().for_each(|session| session.paused.clone_from(&paused));
        has_others
    }

    #[cfg(feature = "net")]
    pub(crate) fn poll_interval_max_ms(&self) -> u64 {
        self.settings.poll_interval_max_ms
    }

    /// Whether this delivery is still locked, and not acknowledged.
    pub fn holds(&mut self, now_ms: u64, record: &ShareRecord) -> bool {
        self.sessions.get_mut(&record.broker).is_some_and(|session| session.holds(now_ms, record))
    }

    /// Whether the record's broker supports lock renewals, and has not refused the last one.
    pub fn can_renew(&self, record: &ShareRecord) -> bool {
        self.sessions.get(&record.broker).is_some_and(Session::grants_renewals)
    }

    /// Whether no fetch is in flight, and no acknowledgement is queued or in flight.
    pub fn is_idle(&self) -> bool {
        !self.is_fetching() && self.sessions.values().all(Session::is_settled)
    }

    /// How many records the next poll or commit would accept in implicit mode.
    pub fn unaccepted(&self) -> usize {
        self.taken.len()
    }

    /// How often the member has left its group because of `max.poll.interval.ms`.
    pub fn poll_timeouts(&self) -> u64 {
        self.poll_timeouts
    }

    /// Whether records or errors are queued for [`Consumer::take`].
    pub fn has_something(&self) -> bool {
        !self.records.is_empty() || !self.out.errors.is_empty()
    }

    /// In implicit mode, accepts the records that were taken and not acknowledged.
    pub fn accept_taken(&mut self) {
        for record in std::mem::take(&mut self.taken).into_values() {
            self.acknowledge(&record, Acknowledgement::Accept);
        }
    }

    /// Prevents implicit acknowledgement mode from accepting this record automatically.
    pub fn exempt(&mut self, record: &ShareRecord) {
        self.taken.remove(&(record.serial, record.key, record.offset()));
    }

    /// Queues an acknowledgement. An [`Action::Acknowledged`] reports its outcome later.
    pub fn acknowledge(&mut self, record: &ShareRecord, acknowledgement: Acknowledgement) {
        if acknowledgement != Acknowledgement::Renew {
            self.exempt(record);
        }
        let queued = match self.sessions.get_mut(&record.broker) {
            Some(session) => session.acknowledge(record, acknowledgement),
            None => Err(lock_lost(record)),
        };
        if queued.is_err() {
            let batches = vec![batch(record.offset(), record.offset(), acknowledgement as i8)];
            self.out.acknowledged(record.source(), batches, queued);
        }
    }

    /// Whether [`Consumer::poll`] has reported the outcome of every acknowledgement.
    pub fn is_settled(&self) -> bool {
        self.out.actions.is_empty() && self.sessions.values().all(Session::is_settled)
    }

    /// Stops fetching for good, and releases the records that the application has not taken.
    pub fn drain(&mut self) {
        (self.is_draining, self.demand) = (true, 0);
    }

    /// Releases all unacknowledged records, closes the sessions and leaves the group.
    pub fn close(&mut self, now_ms: u64) {
        self.close_by(now_ms.saturating_add(CLOSE_MS));
    }

    /// As [`Consumer::close`], with its own deadline. Only the first deadline counts.
    pub fn close_by(&mut self, deadline_ms: u64) {
        self.drain();
        self.taken.clear();
        self.close_by_ms.get_or_insert(deadline_ms);
    }

    /// Whether the deadline for closing passed before the brokers had responded.
    pub fn has_close_timed_out(&self) -> bool {
        self.has_close_timed_out
    }

    /// Handles the outcome of a call.
    pub fn handle_response(&mut self, now_ms: u64, outcome: Outcome) {
        let out = &mut self.out;
        match outcome {
            Outcome::Refreshed(Ok(())) => self.refresher.handle_response(now_ms, true),
            Outcome::Refreshed(Err(error)) => {
                self.refresher.handle_response(now_ms, false);
                if error.disposition() != Disposition::Fatal
                    && self.refresher.record_failure(&error)
                {
                    out.report_error(error.clone().into());
                }
                out.handle_failure(error.into());
            }
            Outcome::Heartbeat(outcome) => self.member.handle_response(now_ms, outcome, out),
            Outcome::Fetched(broker, outcome) => {
                let Some(session) = self.sessions.get_mut(&broker) else { return };
                self.serial = self.serial.wrapping_add(1);
                session.handle_fetch_response(now_ms, self.serial, outcome, &mut self.records, out);
            }
            Outcome::Acknowledged(broker, outcome) => {
                let Some(session) = self.sessions.get_mut(&broker) else { return };
                session.handle_acknowledge_response(now_ms, outcome, out);
            }
        }
    }

    /// Returns the next action for the caller to carry out.
    pub fn poll(&mut self, now_ms: u64, cluster: &Cluster) -> Action {
        if let Some(action) = self.out.actions.pop_front() {
            return action;
        }
        self.route(cluster);
        self.has_close_timed_out |= self.close_by_ms.is_some_and(|ms| ms <= now_ms)
            && !(self.member.has_left() && self.sessions.values().all(Session::is_over));
        let renewal_ms = self.maintain_locks(now_ms);
        if let Some(action) = self.out.actions.pop_front() {
            return action;
        }
        if let Some(close_by_ms) = self.close_by_ms
            && self.sessions.is_empty()
            && (self.member.has_left() || close_by_ms <= now_ms)
        {
            return Action::Finished;
        }
        let is_reading = self.close_by_ms.is_none() && !self.member.topics.is_empty();
        if is_reading && let Some(topics) = self.refresh(now_ms, cluster) {
            return Action::Call(Call::Refresh(topics));
        }
        if let Some(call) = self.fetch(now_ms) {
            return Action::Call(call);
        }
        for (&broker, session) in &mut self.sessions {
            if let Some(request) = session.acknowledgements(&self.member) {
                return Action::Call(Call::Acknowledge(broker, request));
            }
        }
        // Leave the group if the application stops polling, because this member may be the only one assigned to some
        // partitions.
        let stalls_ms = (self.demand == 0 && !self.options.renews)
            .then_some(self.active_ms.saturating_add(self.settings.poll_interval_max_ms));
        let stays = match self.close_by_ms {
            Some(_) => !self.sessions.is_empty() && !self.member.has_left(),
            None => is_reading && stalls_ms.is_none_or(|ms| ms > now_ms),
        };
        if let Some(request) = self.member.poll(now_ms, stays) {
            self.poll_timeouts += u64::from(is_reading && !stays);
            return Action::Call(Call::Heartbeat(request));
        }
        let refresh_ms = self.refresher.wait_ms().filter(|_| is_reading);
        let times =
            [self.member.wait_ms(stays), refresh_ms, renewal_ms, stalls_ms, self.close_by_ms];
        let resumes = self.sessions.values().map(|session| session.resume_ms);
        let coming = times.into_iter().flatten().chain(resumes).filter(|&ms| ms > now_ms);
        Action::Wait { until_ms: coming.min().unwrap_or(u64::MAX) }
    }

    /// Adds each assigned partition to the share session with that partition's leader.
    fn route(&mut self, cluster: &Cluster) {
        let mut led: BTreeMap<BrokerId, Vec<(Key, &str)>> = BTreeMap::new();
        for &key in self.member.assignment.iter().filter(|_| !self.is_draining) {
            let name = cluster.topic_name(key.0);
            if name.is_some_and(|name| !self.member.topics.contains(name)) {
                continue;
            }
            match name.and_then(|name| Some((name, cluster.leader(name, key.1)?.0))) {
                Some((name, leader)) => led.entry(leader).or_default().push((key, name)),
                None => self.out.needs_metadata = true,
            }
        }
        for &broker in led.keys() {
            self.sessions.entry(broker).or_insert_with(|| Session::new(broker, &self.settings));
        }
        for (broker, session) in &mut self.sessions {
            let led = led.remove(broker).unwrap_or_default();
            if !session.wanted.keys().eq(led.iter().map(|(key, _)| key)) {
                let named =
                    led.into_iter().map(|(key, name)| (key, TopicPartition::new(name, key.1)));
                session.wanted = named.collect();
            }
        }
    }

    /// Releases, expires and renews locks. Returns when the next renewal is due.
    fn maintain_locks(&mut self, now_ms: u64) -> Option<u64> {
        self.records.retain(|record| {
            let is_wanted = !self.is_draining && self.member.topics.contains(record.topic());
            if !is_wanted && let Some(session) = self.sessions.get_mut(&record.broker) {
                // Ignore the error: if the record's lock is already lost, there is nothing to release.
                let _ = session.acknowledge(record, Acknowledgement::Release);
            }
            is_wanted
        });
        // Stop fetching once records have arrived. The application may no longer be waiting, so more are fetched only
        // when it polls again.
        if self.demand > 0 && !self.records.is_empty() {
            (self.active_ms, self.demand) = (now_ms, 0);
        }
        let mut renewal_ms = None;
        for session in self.sessions.values_mut() {
            match self.close_by_ms {
                Some(ms) if ms <= now_ms => session.end(&ConsumerError::Closed, &mut self.out),
                Some(_) => session.release_all(),
                None => {}
            }
            let due_ms = session.maintain_locks(now_ms, self.options.renews, &mut self.out);
            renewal_ms = renewal_ms.into_iter().chain(due_ms).min();
        }
        self.sessions.retain(|_, session| !session.is_over());
        renewal_ms
    }

    fn refresh(&mut self, now_ms: u64, cluster: &Cluster) -> Option<MetadataRequestFor> {
        self.refresher.observe(cluster);
        let is_old = self.refresher.take_periodic_refresh(now_ms);
        if std::mem::take(&mut self.out.needs_metadata) || is_old {
            let topics = self.member.topics.iter().cloned().collect();
            self.refresher.request(MetadataRequestFor::Topics(topics));
        }
        self.refresher.next(now_ms)
    }

    /// Builds the next ShareFetch, if one is due. The number of records that the application wants is split among the
    /// brokers, so that all fetches together stay within it.
    fn fetch(&mut self, now_ms: u64) -> Option<Call> {
        let reserved: usize = self.sessions.values().map(Session::reserved).sum();
        let free = self.demand.checked_sub(reserved).filter(|&free| free > 0)?;
        let ready = self.sessions.iter().filter(|(_, session)| session.can_fetch(now_ms));
        let ready: Vec<_> = ready.map(|(&broker, session)| (session.resume_ms, broker)).collect();
        let &(_, broker) = ready.iter().min()?;
        let mut others = self.sessions.iter().filter(|(other, _)| **other != broker);
        // If the application wants fewer records than there are brokers, not all brokers can be fetched from at once.
        // Divide `fetch.max.wait.ms` by the number of rounds needed to reach them all.
        let turns = i32::try_from(self.sessions.len().div_ceil(self.demand)).unwrap_or(i32::MAX);
        // If this broker's last fetch was empty, ask it for no more than an equal part of the wanted records. Otherwise
        // its long poll could reserve the whole demand, and leave none for a broker that is still handling
        // acknowledgements.
        let leaders = self.sessions.values().filter(|session| !session.wanted.is_empty()).count();
        let parts = if self.sessions.get(&broker)?.has_records { 1 } else { leaders };
        let limits = FetchLimits {
            records: free.div_ceil(ready.len()).min(self.demand.div_ceil(parts)),
            is_strict: self.options.is_strict,
            is_probe: others.any(|(_, other)| other.has_records && other.has_unpaused()),
            wait_ms: self.settings.fetch_max_wait_ms / turns,
        };
        let session = self.sessions.get_mut(&broker)?;
        Some(Call::Fetch(broker, session.fetch(now_ms, &self.member, &self.settings, &limits)))
    }
}
