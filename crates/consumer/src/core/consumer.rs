//! The consumer as one state machine. Application calls and broker responses go in; requests, records and rebalance
//! events come out.
//!
//! It has two users. The shell's task calls [`Consumer::poll`] until that says to wait, and passes each call's outcome
//! to [`Consumer::handle_response`]. The application takes records with [`Consumer::take_next`], in `application`. Polling
//! again means that it has processed the previous records. Only then are their offsets auto-committed and revoked
//! partitions released to other members.

use super::action::{Action, Call, Outcome, SIDE_HEARTBEAT};
use super::commits::{CommitBarrier, Commits, Committed, Offsets};
use super::error::ConsumerError;
use super::fetcher::{Fetcher, MetadataChanges, is_transient};
use super::group::{
    ClassicMember, ConsumerMember, GroupCall, Member, Step, Topics, coordinator_error,
};
use super::incidents::Incident;
use super::limits::CLOSE_MS;
use super::metadata_refresher::MetadataRefresher;
use super::missing_topics::MissingTopics;
use super::offsets::{FetchOffsets, Identity};
use super::ownership::Ownership;
use super::partition::TopicPartition;
use super::positions::{Position, Positions};
use super::settings::{GroupProtocol, Isolation, Settings, StartAt};
use headwater_client::admin::ListOffsets;
use headwater_client::internal::core::Backoff;
use headwater_client::{Cluster, Disposition, LeaderHint, MetadataRequestFor};
use headwater_types::{SplitMix64, Uuid};
use std::collections::{BTreeSet, VecDeque};

mod acks;
mod application;
mod rejoining;
mod session;
#[cfg(feature = "net")]
mod shell;
#[cfg(feature = "net")]
mod worker;

/// How the consumer gets its partitions.
#[derive(Debug)]
enum SubscriptionType {
    None,
    /// The application assigns the partitions manually.
    Assigned,
    /// The group assigns the partitions. `member` is `None` after the consumer has left the group, until the
    /// application polls again.
    Group {
        topics: Topics,
        member: Option<Box<dyn Member>>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Closing {
    No,
    /// The consumer waits for its final commits, at most until `until_ms`. The first `poll` in this state sets that
    /// deadline.
    Committing {
        until_ms: Option<u64>,
    },
    Leaving,
    Finished,
}

/// A member that waits for its offset commits to complete before it leaves the group. Otherwise the coordinator would
/// reject those commits.
#[derive(Debug)]
struct LeavingMember {
    /// The member id and epoch for the remaining commits. `None` if the group does not know the member, which then
    /// cannot commit.
    identity: Option<Identity>,
    /// The member leaves once all commits before this barrier have completed.
    after: CommitBarrier,
    /// The request to leave the group. `None` if no request is needed, e.g. for a static member that is expected to
    /// return.
    leave_request: Option<Call>,
    /// Holds the `member_serial` of a join heartbeat that is still in flight, if any. The leave request waits for its
    /// response: if the coordinator saw the leave before the join, it would keep a dead member until its session times
    /// out.
    joining: Option<u64>,
    /// Set while the member must finish a rebalance before it can commit.
    rejoining: Option<rejoining::Rejoining>,
}

/// The position up to which a partition's records were delivered to the application.
#[derive(Debug)]
struct DeliveredPosition {
    source: TopicPartition,
    generation: u64,
    position: Position,
}

/// The consumer's state machine. It does no I/O itself.
#[derive(Debug)]
pub struct Consumer {
    settings: Settings,
    subscription: SubscriptionType,
    /// Identifies the current group membership, and grows each time the consumer leaves. It is used to ignore responses
    /// for an earlier membership.
    member_serial: u64,
    /// The membership that the consumer is ending. It is kept until its pending commits have completed and the leave
    /// request can be sent.
    leaving: Option<LeavingMember>,
    /// The serial number of the leave request that has no response yet.
    leave_in_flight: Option<u64>,
    /// Why the coordinator is not serving this member, according to its last response.
    coordinator_error: Option<ConsumerError>,
    ownership: Ownership,
    /// Commits before this barrier must complete before revoked partitions are released.
    revocation_barrier: CommitBarrier,
    /// When the current revocation stops waiting for unfinished records.
    revocation_deadline_ms: u64,
    draining: Option<acks::Draining>,
    /// Whether the application has ever taken an ack.
    uses_acks: bool,
    /// Whether the application has called `commit` since its last rebalance callback began.
    has_callback_committed: bool,
    /// Whether the application has ever called `commit`.
    #[cfg_attr(not(feature = "net"), allow(dead_code))]
    has_committed: bool,
    /// Whether the partitions are lost when the session may have ended.
    checks_session: bool,
    /// When the application last got records.
    polled_ms: u64,
    /// The number of rebalances that have changed this consumer's assignment.
    rebalances: u64,
    positions: Positions,
    fetcher: Fetcher,
    commits: Commits,
    auto_commit_ms: u64,
    refresher: MetadataRefresher,
    missing: MissingTopics,
    calls: VecDeque<Call>,
    hints: VecDeque<LeaderHint>,
    /// The positions up to which records were delivered. The application may still be processing those records.
    delivered: Vec<DeliveredPosition>,
    /// When the application last stopped polling; `None` while it is waiting for records.
    last_poll_ms: Option<u64>,
    closing: Closing,
    /// When a closing consumer finishes, even with requests in flight.
    close_deadline_ms: u64,
}

impl Consumer {
    /// Creates a consumer with no subscription and no assigned partitions.
    pub fn new(settings: Settings, now_ms: u64) -> Self {
        let backoff = Backoff::new(settings.backoff, settings.seed);
        let group = settings.group.as_ref().map(|group| group.id.clone());
        let mut positions = Positions::new(settings.offset_reset);
        positions.began_ms = settings.began_ms;
        positions.fails_out_of_range = settings.fails_out_of_range;
        Self {
            subscription: SubscriptionType::None,
            member_serial: 0,
            leaving: None,
            leave_in_flight: None,
            coordinator_error: None,
            ownership: Ownership::default(),
            revocation_barrier: CommitBarrier::default(),
            revocation_deadline_ms: 0,
            draining: None,
            uses_acks: false,
            has_callback_committed: false,
            has_committed: false,
            checks_session: false,
            polled_ms: now_ms,
            rebalances: 0,
            positions,
            fetcher: Fetcher::new(settings.clone()),
            commits: Commits::new(group, backoff.clone()),
            auto_commit_ms: now_ms.saturating_add(settings.auto_commit_ms.unwrap_or(0)),
            refresher: MetadataRefresher::new(now_ms, settings.metadata_age_max_ms, backoff),
            missing: MissingTopics::default(),
            calls: VecDeque::new(),
            hints: VecDeque::new(),
            delivered: Vec::new(),
            last_poll_ms: Some(now_ms),
            closing: Closing::No,
            close_deadline_ms: u64::MAX,
            settings,
        }
    }

    // ---- Methods that the I/O layer calls ----

    /// Returns the next action. Call it again until it says to wait.
    pub fn poll(&mut self, now_ms: u64, cluster: &Cluster) -> Action {
        if let Some(hint) = self.hints.pop_front() {
            return Action::Learn(hint);
        }
        self.positions.record_topic_ids(cluster);
        if self.closing != Closing::No {
            return self.poll_closing(now_ms, cluster);
        }
        self.refresher.observe(cluster);
        if self.refresher.needs_bootstrap() {
            // No broker has returned metadata yet, so request it first. If the cluster is unreachable, any other call
            // would retry for a long time without reporting an error.
            self.request_full_refresh();
        }
        self.check_missing_topics(cluster);
        self.check_poll_interval(now_ms);
        self.check_session(now_ms);
        let mut until_ms = self.poll_member(now_ms, cluster);
        until_ms = until_ms.min(self.poll_session(now_ms));
        until_ms = until_ms.min(self.poll_commits(now_ms));
        if let Some(call) = self.calls.pop_front() {
            return Action::Call(call);
        }
        if let Some(lookups) = self.positions.lookups(now_ms) {
            let ticket = lookups.ticket;
            if !lookups.committed.is_empty()
                && let Some(group) = &self.settings.group
            {
                let call = FetchOffsets { group: group.id.clone(), partitions: lookups.committed };
                self.calls.push_back(Call::FetchOffsets { ticket, call });
            }
            if !lookups.listed.is_empty() {
                let read_committed = self.settings.isolation == Isolation::ReadCommitted;
                let call =
                    ListOffsets { partitions: lookups.listed, read_committed, timeout_ms: 0 };
                self.calls.push_back(Call::ListOffsets { ticket, call });
            }
            if let Some(call) = self.calls.pop_front() {
                return Action::Call(call);
            }
        }
        let mut outdated = BTreeSet::new();
        let request =
            self.fetcher.next_request(now_ms, &mut self.positions, cluster, &mut outdated);
        if let Some((broker, request)) = request {
            return Action::Call(Call::Fetch { broker, request });
        }
        if let SubscriptionType::Group { member: Some(member), .. } = &self.subscription {
            outdated.extend(member.missing_topics(cluster));
        }
        self.request_metadata(outdated);
        if self.refresher.take_periodic_refresh(now_ms) {
            self.request_full_refresh();
        }
        if let Some(wanted) = self.refresher.next(now_ms) {
            return Action::Call(Call::Refresh(wanted));
        }
        let more = [
            self.refresher.wait_ms(),
            self.positions.resume_ms(now_ms),
            self.fetcher.resume_ms(now_ms),
            self.poll_deadline_ms(),
            self.is_draining().then_some(self.revocation_deadline_ms),
        ];
        let until_ms = more.into_iter().flatten().fold(until_ms, u64::min);
        Action::Wait { until_ms: until_ms.max(now_ms + 1) }
    }

    /// Handles the outcome of a call.
    pub fn handle_response(&mut self, now_ms: u64, outcome: Outcome) {
        let retry_ms = now_ms.saturating_add(self.settings.backoff.max_ms);
        let errors = match outcome {
            Outcome::Refreshed(outcome) => {
                self.refresher.handle_response(now_ms, outcome.is_ok());
                self.missing.schedule_check();
                let error = outcome
                    .err()
                    .filter(|it| !is_transient(it) || self.refresher.record_failure(it));
                error.into_iter().for_each(|error| self.fetcher.report_error(error.into()));
                Vec::new()
            }
            Outcome::Fetched(broker, outcome) => {
                let changes =
                    self.fetcher.handle_response(now_ms, broker, outcome, &mut self.positions);
                let MetadataChanges { hints, outdated } = changes;
                self.hints.extend(hints);
                self.request_metadata(outdated);
                Vec::new()
            }
            Outcome::ListedOffsets(ticket, outcomes) => {
                self.positions.handle_list_offsets(retry_ms, ticket, outcomes)
            }
            Outcome::FetchedOffsets(ticket, outcomes) => {
                self.positions.handle_committed_offsets(retry_ms, ticket, outcomes)
            }
            Outcome::Committed(outcomes) => {
                let chars_max = self.commits.metadata_chars_max();
                for (key, offset) in self.commits.handle_response(now_ms, outcomes) {
                    if let Some(assigned) = self.positions.get_mut(&TopicPartition::from(&key)) {
                        assigned.set_committed(offset);
                    }
                }
                let lower = self.commits.metadata_chars_max();
                if lower < chars_max {
                    let detail = format_args!("the list is now limited to {lower} bytes");
                    self.fetcher.incidents.add(Incident::ListShortened, 1, detail);
                }
                Vec::new()
            }
            Outcome::Group(member, outcome) => {
                if member == self.member_serial
                    && let SubscriptionType::Group { member: Some(member), .. } =
                        &mut self.subscription
                {
                    let group = self.settings.group.as_ref().map(|group| group.id.as_str());
                    self.coordinator_error = coordinator_error(group.unwrap_or_default(), &outcome);
                    member.handle_response(now_ms, outcome);
                } else if member == self.member_serial | SIDE_HEARTBEAT
                    && let SubscriptionType::Group { member: Some(member), .. } =
                        &mut self.subscription
                {
                    member.handle_side_response(now_ms, outcome);
                } else if self.leave_in_flight == Some(member) {
                    self.leave_in_flight = None;
                } else if let Some(leaving) = &mut self.leaving
                    && leaving.joining == Some(member)
                {
                    // The joining heartbeat has ended, so the leave request may follow. Send it even after a failure,
                    // because the join may have succeeded and only its response was lost.
                    leaving.joining = None;
                } else if let Some(LeavingMember { rejoining: Some(rejoining), .. }) =
                    &mut self.leaving
                    && rejoining.serial == member
                {
                    rejoining.member.handle_response(now_ms, outcome);
                }
                Vec::new()
            }
        };
        for error in errors {
            // Report only fatal errors to the application. After other errors, the offset lookup is retried until it
            // succeeds.
            if error.disposition() == Disposition::Fatal {
                self.fetcher.report_error(error);
            }
        }
    }

    /// The results of the commits that have completed since the last call.
    pub fn take_committed(&mut self) -> Vec<Committed> {
        self.commits.take_done()
    }

    /// Topics that the application wants but that do not exist, each reported once. They are consumed once they are
    /// created.
    pub fn take_unknown_topics(&mut self) -> Vec<String> {
        self.missing.take_unknown()
    }

    /// Whether records, errors or rebalance events may be waiting for the application.
    pub fn has_something(&self) -> bool {
        self.ownership.has_events() || self.fetcher.has_records_or_errors()
    }

    // ---- Helpers for both the shell's and the application's calls ----

    fn poll_closing(&mut self, now_ms: u64, cluster: &Cluster) -> Action {
        if let Closing::Committing { until_ms } = &mut self.closing {
            let limit_ms = *until_ms.get_or_insert(now_ms.saturating_add(CLOSE_MS));
            // Confirm rebalance events on behalf of the application, which no longer polls. Otherwise this member could
            // not finish the rebalance, and the group would accept no commits.
            while self.ownership.next_event().is_some() {
                self.ownership.confirm_event();
                // Pending commits must complete before the partitions move to other members.
                self.revocation_barrier = self.commits.barrier();
            }
            let member_ms = self.poll_member(now_ms, cluster);
            let commits_ms = self.poll_commits_now(now_ms);
            let refresh = || self.refresher.next(now_ms).map(Call::Refresh);
            if let Some(call) = self.calls.pop_front().or_else(refresh) {
                return Action::Call(call);
            }
            if !self.commits.is_idle() && now_ms < limit_ms {
                let refresh_ms = self.refresher.wait_ms().unwrap_or(u64::MAX);
                let until_ms = member_ms.min(commits_ms).min(refresh_ms).min(limit_ms);
                return Action::Wait { until_ms: until_ms.max(now_ms + 1) };
            }
            self.leave();
            self.subscription = SubscriptionType::None;
            self.closing = Closing::Leaving;
        }
        if self.closing == Closing::Leaving
            && let Some(leaving) = self.leaving.take_if(|leaving| leaving.joining.is_none())
        {
            // The commits have completed or timed out, so leave now.
            self.calls.extend(leaving.leave_request);
            if let Some(mut rejoining) = leaving.rejoining
                && let Some(call) = rejoining.member.leave()
            {
                self.leave_in_flight = Some(rejoining.leave_serial);
                self.calls.push_back(Call::Group { member: rejoining.leave_serial, call });
            }
        }
        if let Some(call) = self.calls.pop_front() {
            return Action::Call(call);
        }
        if self.closing == Closing::Leaving
            && self.leave_in_flight.is_some()
            && now_ms < self.close_deadline_ms
        {
            return Action::Wait { until_ms: self.close_deadline_ms };
        }
        if self.closing == Closing::Leaving && !self.commits.is_idle() {
            self.fetcher.incidents.add(Incident::CommitFailed, 1, "it timed out at shutdown");
        }
        self.closing = Closing::Finished;
        Action::Finished
    }

    /// Drives the group membership state machine, and returns the time at which to poll it again.
    fn poll_member(&mut self, now_ms: u64, cluster: &Cluster) -> u64 {
        if let Some(until_ms) = self.poll_rejoining(now_ms, cluster) {
            return until_ms;
        }
        self.maybe_send_leave();
        if self.leaving.is_some() {
            return u64::MAX;
        }
        self.poll_draining(now_ms);
        if !self.is_draining()
            && self.ownership.can_apply_target()
            && self.commits.is_complete(self.revocation_barrier)
        {
            self.apply_assignment(now_ms);
        }
        // Do not let a fenced member rejoin while one of its commits is in flight. It rejoins with the same member id,
        // and a recreated group may give it the same epoch. The coordinator could then accept a retry of the stale
        // commit.
        while !self.refresher.is_member_waiting() && !self.commits.has_lost_in_flight() {
            let SubscriptionType::Group { topics, member: Some(member) } = &mut self.subscription
            else {
                break;
            };
            match member.poll(now_ms, topics, cluster) {
                Step::Send(call) => {
                    if matches!(call, GroupCall::Join { .. }) {
                        self.commits.note_join();
                    }
                    self.calls.push_back(Call::Group { member: self.member_serial, call });
                }
                Step::Reconcile(target) => {
                    if let Some(leaving) = self.ownership.set_target(target) {
                        // The group waits for `max.poll.interval.ms`. The other half is left for the commit.
                        self.revocation_deadline_ms =
                            now_ms.saturating_add(self.settings.poll_interval_max_ms / 2);
                        for partition in leaving {
                            if let Some(assigned) = self.positions.get_mut(&partition) {
                                assigned.pending_revocation = true;
                            }
                        }
                    } else {
                        self.apply_assignment(now_ms);
                    }
                }
                Step::PartitionsLost => {
                    self.commits.fail_lost();
                    member.set_owned(now_ms, &BTreeSet::new());
                    self.lose_partitions();
                }
                Step::Refresh(wanted) => self.refresher.request_for_member(wanted),
                Step::Unsupported => self.join_classic(),
                Step::Failed(error) => {
                    let group = self.settings.group.as_ref().map(|group| group.id.as_str());
                    self.fetcher
                        .report_error(error.with_coordinator(group.unwrap_or_default(), cluster));
                    self.leave_until_next_poll();
                }
                Step::Wait(until_ms) => return until_ms,
            }
        }
        u64::MAX
    }

    /// Applies the new assignment once no revocation or commit blocks it.
    fn apply_assignment(&mut self, now_ms: u64) {
        let (gone, come) = self.ownership.apply_target();
        self.rebalances += u64::from(!gone.is_empty() || !come.is_empty());
        for partition in &gone {
            if let Some(assigned) = self.positions.get(partition)
                && let Some(stored) = assigned.committed
            {
                self.commits.remove_stored(&partition.key(), stored, &assigned.committed_list);
            }
        }
        self.commits.remove_revoked(&gone);
        if self.closing == Closing::No {
            self.report_unfinished(|partition| gone.contains(partition));
        }
        for partition in gone {
            self.positions.remove(&partition);
        }
        for partition in come {
            self.add(partition, StartAt::Committed);
        }
        if let SubscriptionType::Group { member: Some(member), .. } = &mut self.subscription {
            member.set_owned(now_ms, self.ownership.owned());
        }
    }

    fn poll_commits(&mut self, now_ms: u64) -> u64 {
        let Some(every_ms) = self.settings.auto_commit_ms else {
            return self.poll_commits_now(now_ms);
        };
        if self.settings.group.is_some() && self.auto_commit_ms <= now_ms {
            self.auto_commit_ms = now_ms.saturating_add(every_ms);
            let offsets = self.uncommitted_offsets(|_| true);
            if !offsets.is_empty() {
                self.push_commit(offsets);
            }
        }
        let auto_ms = if self.settings.group.is_some() { self.auto_commit_ms } else { u64::MAX };
        self.poll_commits_now(now_ms).min(auto_ms)
    }

    /// Queues a commit whose result nobody waits for.
    fn push_commit(&mut self, offsets: Offsets) {
        if let Err(error) = self.commits.push(offsets) {
            self.fetcher.incidents.add(Incident::CommitFailed, 1, error);
        }
    }

    /// Lets revoked partitions go once the pending commits have completed. If `commits` is set, it adds one for them.
    fn commit_revoked(&mut self, partitions: &[TopicPartition], commits: bool) {
        if commits {
            self.push_commit(self.uncommitted_offsets(|partition| partitions.contains(partition)));
        }
        self.revocation_barrier = self.commits.barrier();
    }

    fn poll_commits_now(&mut self, now_ms: u64) -> u64 {
        let identity = match (&self.leaving, &self.subscription) {
            (Some(leaving), _) => leaving.identity.clone(),
            // A subscribed consumer commits only while it is a group member. An empty group also accepts commits from
            // non-members, so a removed member could otherwise rewind the group's offsets.
            (None, SubscriptionType::Group { member, .. }) => {
                member.as_ref().and_then(|member| member.identity())
            }
            (None, SubscriptionType::None | SubscriptionType::Assigned) => {
                Some(Identity::default())
            }
        };
        let Some(identity) = identity else { return u64::MAX };
        if let Some(commit) = self.commits.next(now_ms, &identity) {
            self.calls.push_back(Call::Commit(commit));
        }
        self.commits.resume_ms().unwrap_or(u64::MAX)
    }

    /// The offsets that have not been committed yet.
    fn uncommitted_offsets(&self, which: impl Fn(&TopicPartition) -> bool) -> Offsets {
        let wanted = self.positions.iter().filter(|(partition, _)| which(partition));
        let dirty = wanted.filter_map(|(partition, assigned)| {
            let chars_max = self.commits.metadata_chars_max();
            let (commit, _) = assigned.commit(partition, self.fetcher.is_worker, chars_max)?;
            let is_stored = assigned.committed == Some(commit.offset)
                && assigned.committed_list == commit.metadata;
            (!is_stored).then(|| (partition.key(), commit))
        });
        dirty.collect()
    }

    /// Leaves the group if the application has not polled within `max.poll.interval.ms` (KIP-62).
    fn check_poll_interval(&mut self, now_ms: u64) {
        if self.poll_deadline_ms().is_none_or(|silent_ms| silent_ms > now_ms) {
            return;
        }
        let limit_ms = self.settings.poll_interval_max_ms;
        let detail =
            format_args!("the limit is {limit_ms} ms; raise it, or lower max.poll.records");
        self.fetcher.incidents.add(Incident::PollTimeout, 1, detail);
        self.leave_until_next_poll();
    }

    /// Leaves the group and drops the assignment until the application polls again.
    fn leave_until_next_poll(&mut self) {
        self.begin_leave();
        self.lose_partitions();
    }

    fn lose_partitions(&mut self) {
        self.draining = None;
        for partition in self.ownership.lose_all() {
            self.fetcher.incidents.add(Incident::PartitionLost, 1, &partition);
            self.positions.remove(&partition);
        }
    }

    fn poll_deadline_ms(&self) -> Option<u64> {
        let SubscriptionType::Group { member: Some(_), .. } = self.subscription else {
            return None;
        };
        let silent_ms = self.last_poll_ms?.saturating_add(self.settings.poll_interval_max_ms);
        Some(silent_ms)
    }

    /// Leaves the group and drops all partitions.
    fn leave(&mut self) {
        self.begin_leave();
        self.ownership = Ownership::default();
        self.draining = None;
        self.delivered.clear();
        self.positions.clear();
    }

    fn begin_leave(&mut self) {
        let SubscriptionType::Group { member, .. } = &mut self.subscription else { return };
        let Some(mut member) = member.take() else { return };
        let joining = self.member_serial;
        self.member_serial += 1;
        if self.leaving.is_some() {
            // No leave request is needed. This member never joined, because it was still waiting for the consumer's
            // previous membership to end.
            return;
        }
        let identity = member.identity();
        if identity.is_none() {
            self.commits.fail_lost();
        }
        let leave_request = member.leave();
        // If the member is still joining under KIP-848, delay the leave until the join's response, which comes at once.
        // Do not wait for a classic JoinGroup, because its response may itself be waiting for this leave request.
        let is_heartbeat = matches!(leave_request, Some(GroupCall::ConsumerHeartbeat(_)));
        let joining = (identity.is_none() && is_heartbeat).then_some(joining);
        let leave_request = leave_request.map(|call| {
            let number = self.member_serial;
            self.leave_in_flight = Some(number);
            self.member_serial += 1;
            Call::Group { member: number, call }
        });
        self.leaving = Some(LeavingMember {
            identity,
            after: self.commits.barrier(),
            leave_request,
            joining,
            rejoining: None,
        });
        self.maybe_send_leave();
    }

    /// Sends the pending request to leave the group, once the leaving member's in-flight join and offset commits have
    /// completed.
    fn maybe_send_leave(&mut self) {
        let commits = &self.commits;
        let may_go = |leaving: &mut LeavingMember| {
            leaving.joining.is_none() && commits.is_complete(leaving.after)
        };
        if let Some(leaving) = self.leaving.take_if(may_go) {
            self.calls.extend(leaving.leave_request);
        }
    }

    fn join(&mut self) {
        let Some(group) = &self.settings.group else { return };
        if group.protocol == GroupProtocol::Classic {
            return self.join_classic();
        }
        let id = member_id(self.settings.seed, self.member_serial);
        let new = ConsumerMember::new(group.clone(), &self.settings, &id);
        if let SubscriptionType::Group { member, .. } = &mut self.subscription {
            *member = Some(Box::new(new));
        }
    }

    fn join_classic(&mut self) {
        let Some(group) = &self.settings.group else { return };
        let new = ClassicMember::new(group.clone(), &self.settings);
        if let SubscriptionType::Group { member, .. } = &mut self.subscription {
            *member = Some(Box::new(new));
        }
    }

    fn add(&mut self, partition: TopicPartition, start: StartAt) {
        match self.resolve_start(&partition, start) {
            Ok(start) => self.positions.add(partition, start),
            Err(error) => {
                self.positions.add(partition.clone(), StartAt::Latest);
                self.positions.require_seek(&partition);
                self.fetcher.report_error(error);
            }
        }
    }

    /// Validates a start position. Without a group there are no committed offsets, so the reset policy applies instead.
    fn resolve_start(
        &self,
        partition: &TopicPartition,
        start: StartAt,
    ) -> Result<StartAt, ConsumerError> {
        match start {
            StartAt::Committed if self.settings.group.is_none() => {
                let position = self.settings.offset_reset.start_at();
                position.ok_or_else(|| ConsumerError::NoOffset { partition: partition.clone() })
            }
            StartAt::Offset(offset) => check_offset(partition, offset).map(|()| start),
            _ => Ok(start),
        }
    }

    /// Reports topics that cannot be read, so that the application does not wait for them silently.
    fn check_missing_topics(&mut self, cluster: &Cluster) {
        let wanted = || match &self.subscription {
            SubscriptionType::Assigned => {
                self.positions.iter().map(|(at, _)| at.topic.to_string()).collect()
            }
            SubscriptionType::Group { topics: Topics::Names(names), .. } => {
                names.iter().map(|name| name.to_string()).collect()
            }
            SubscriptionType::None | SubscriptionType::Group { topics: Topics::Pattern(_), .. } => {
                BTreeSet::new()
            }
        };
        let (refused, unasked) = self.missing.check(wanted, cluster);
        refused.into_iter().for_each(|error| self.fetcher.report_error(error));
        self.request_metadata(unasked);
    }

    fn request_metadata(&mut self, topics: BTreeSet<String>) {
        if !topics.is_empty() {
            self.refresher.request(MetadataRequestFor::Topics(topics.into_iter().collect()));
        }
    }

    /// Refreshes the metadata of all consumed topics, to find new partitions and new topics that match a pattern.
    fn request_full_refresh(&mut self) {
        match &self.subscription {
            SubscriptionType::None => {}
            SubscriptionType::Assigned => {
                let topics = self.positions.iter().map(|(at, _)| at.topic.to_string()).collect();
                self.request_metadata(topics);
            }
            SubscriptionType::Group { topics, .. } => {
                let wanted = topics.metadata();
                self.refresher.request(wanted);
            }
        }
    }
}

fn check_offset(partition: &TopicPartition, offset: i64) -> Result<(), ConsumerError> {
    let is_one = offset >= 0;
    is_one
        .then_some(())
        .ok_or(ConsumerError::NegativeOffset { partition: partition.clone(), offset })
}

/// A unique member id, derived from the consumer's seed.
pub(super) fn member_id(seed: u64, member: u64) -> String {
    let mut bytes = [0; 16];
    let mut random = SplitMix64::new(seed ^ member.rotate_left(32));
    for chunk in bytes.chunks_mut(8) {
        chunk.copy_from_slice(&random.draw().to_be_bytes());
    }
    Uuid::from_random(bytes).to_string()
}

#[cfg(test)]
#[path = "consumer_tests.rs"]
mod tests;
