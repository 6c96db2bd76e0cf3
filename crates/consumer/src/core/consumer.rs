//! The consumer as one state machine. Application calls and broker responses go in; requests, records and rebalance
//! events come out.
//!
//! It has two users. The shell's task calls [`Consumer::poll`] until that says to wait, and passes each call's outcome
//! to [`Consumer::answered`]. The application takes records with [`Consumer::take_next`], in `application`. Polling
//! again means that it has processed the previous records. Only then are their offsets auto-committed and revoked
//! partitions released to other members.

use super::action::{Action, Call, Outcome};
use super::commits::{Commits, Committed, Moment, Offsets};
use super::error::ConsumerError;
use super::fetcher::{Fetcher, News, is_passing};
use super::group::{ClassicMember, ConsumerMember, GroupCall, Member, Step, Topics, unserved};
use super::limits::CLOSE_MS;
use super::missing::Missing;
use super::offsets::{CommittedOffset, FetchOffsets, Identity};
use super::ownership::Ownership;
use super::partition::TopicPartition;
use super::positions::{Place, Positions};
use super::refreshing::Refreshing;
use super::settings::{GroupProtocol, Isolation, Settings, StartAt};
use headwater_client::core::admin::ListOffsets;
use headwater_client::core::{Backoff, Cluster, Disposition, LeaderHint, MetadataRequestFor};
use headwater_types::{SplitMix64, Uuid};
use std::collections::{BTreeSet, VecDeque};

mod application;

/// How the consumer gets its partitions.
#[derive(Debug)]
enum Source {
    Nowhere,
    /// The application assigns them manually.
    Assigned,
    /// The group assigns them. `member` is `None` while the application is not polling.
    Group {
        topics: Topics,
        member: Option<Box<dyn Member>>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Closing {
    No,
    /// The final commits are pending. The first poll in this state sets the deadline.
    Committing {
        until_ms: Option<u64>,
    },
    Leaving,
    Finished,
}

/// A member that leaves once its commits have completed. The coordinator would reject them after it has left.
#[derive(Debug)]
struct Parting {
    /// `None` if the group does not know the member, which then cannot commit.
    identity: Option<Identity>,
    /// The member leaves once all commits before this position have completed.
    after: Moment,
    /// The request to leave the group. `None` for a member that is expected back.
    farewell: Option<Call>,
    /// Set until the member's first heartbeat is answered. Otherwise the coordinator could see the leave request first,
    /// and keep a dead member until its session times out.
    joining: Option<u64>,
}

/// The position up to which a partition's records were delivered to the application.
#[derive(Debug)]
struct Given {
    source: TopicPartition,
    generation: u64,
    place: Place,
}

/// A consumer without I/O.
#[derive(Debug)]
pub struct Consumer {
    settings: Settings,
    source: Source,
    /// The current member's serial number, used to ignore responses for earlier members.
    member: u64,
    /// The member before this one, until it has left.
    parting: Option<Parting>,
    /// The serial number of the leave request that has no response yet.
    farewell: Option<u64>,
    /// Why the coordinator is not serving this member, according to its last response.
    unserved: Option<ConsumerError>,
    ownership: Ownership,
    /// Commits before this position must complete before revoked partitions are released.
    letting_go: Moment,
    /// How often the group has changed the consumer's partitions.
    rebalances: u64,
    positions: Positions,
    fetcher: Fetcher,
    commits: Commits,
    auto_commit_ms: u64,
    refreshing: Refreshing,
    missing: Missing,
    calls: VecDeque<Call>,
    hints: VecDeque<LeaderHint>,
    /// Records that were delivered to the application, but may not be processed yet.
    given: Vec<Given>,
    /// When the application last stopped polling; `None` while it is waiting for records.
    away_since_ms: Option<u64>,
    closing: Closing,
}

impl Consumer {
    /// A consumer without partitions.
    pub fn new(settings: Settings, now_ms: u64) -> Self {
        let backoff = Backoff::new(settings.backoff, settings.seed);
        let group = settings.group.as_ref().map(|group| group.id.clone());
        let mut positions = Positions::new(settings.offset_reset);
        positions.began_ms = settings.began_ms;
        Self {
            source: Source::Nowhere,
            member: 0,
            parting: None,
            farewell: None,
            unserved: None,
            ownership: Ownership::default(),
            letting_go: Moment::default(),
            rebalances: 0,
            positions,
            fetcher: Fetcher::new(settings.clone()),
            commits: Commits::new(group, backoff.clone()),
            auto_commit_ms: now_ms.saturating_add(settings.auto_commit_ms.unwrap_or(0)),
            refreshing: Refreshing::new(now_ms, settings.metadata_age_max_ms, backoff),
            missing: Missing::default(),
            calls: VecDeque::new(),
            hints: VecDeque::new(),
            given: Vec::new(),
            away_since_ms: Some(now_ms),
            closing: Closing::No,
            settings,
        }
    }

    // ---- The shell's side ----

    /// Returns the next action. Call it again until it says to wait.
    pub fn poll(&mut self, now_ms: u64, cluster: &Cluster) -> Action {
        if let Some(hint) = self.hints.pop_front() {
            return Action::Learn(hint);
        }
        self.positions.note_topic_ids(cluster);
        if self.closing != Closing::No {
            return self.poll_closing(now_ms, cluster);
        }
        self.refreshing.look_at(cluster);
        if self.refreshing.is_to_be_found() {
            // Request metadata first, because any other call would retry for a long time without reporting an error.
            self.want_everything_again();
        }
        self.look_for_topics(cluster);
        self.watch_the_application(now_ms);
        let mut until_ms = self.poll_member(now_ms, cluster);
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
        if let Source::Group { member: Some(member), .. } = &self.source {
            outdated.extend(member.missing(cluster));
        }
        self.want_topics(outdated);
        if self.refreshing.is_old(now_ms) {
            self.want_everything_again();
        }
        if let Some(wanted) = self.refreshing.next(now_ms) {
            return Action::Call(Call::Refresh(wanted));
        }
        let more = [
            self.refreshing.wait_ms(),
            self.positions.resume_ms(now_ms),
            self.fetcher.resume_ms(now_ms),
            self.silence_ms(),
        ];
        let until_ms = more.into_iter().flatten().fold(until_ms, u64::min);
        Action::Wait { until_ms: until_ms.max(now_ms + 1) }
    }

    /// Handles the outcome of a call.
    pub fn answered(&mut self, now_ms: u64, outcome: Outcome) {
        let again_ms = now_ms.saturating_add(self.settings.backoff.max_ms);
        let errors = match outcome {
            Outcome::Refreshed(outcome) => {
                self.refreshing.answered(now_ms, outcome.is_ok());
                self.missing.look_again();
                let error =
                    outcome.err().filter(|it| !is_passing(it) || self.refreshing.reports(it));
                error.into_iter().for_each(|error| self.fetcher.tell(error.into()));
                Vec::new()
            }
            Outcome::Fetched(broker, outcome) => {
                let news = self.fetcher.answered(now_ms, broker, outcome, &mut self.positions);
                let News { hints, outdated } = news;
                self.hints.extend(hints);
                self.want_topics(outdated);
                Vec::new()
            }
            Outcome::ListedOffsets(ticket, outcomes) => {
                self.positions.found_listed(again_ms, ticket, outcomes)
            }
            Outcome::FetchedOffsets(ticket, outcomes) => {
                self.positions.found_committed(again_ms, ticket, outcomes)
            }
            Outcome::Committed(outcomes) => {
                for (key, offset) in self.commits.answered(now_ms, outcomes) {
                    if let Some(assigned) = self.positions.get_mut(&TopicPartition::from(&key)) {
                        assigned.committed = Some(offset);
                    }
                }
                Vec::new()
            }
            Outcome::Group(member, outcome) => {
                if member == self.member
                    && let Source::Group { member: Some(member), .. } = &mut self.source
                {
                    let group = self.settings.group.as_ref().map(|group| group.id.as_str());
                    self.unserved = unserved(group.unwrap_or_default(), &outcome);
                    member.answered(now_ms, outcome);
                } else if self.farewell == Some(member) {
                    self.farewell = None;
                } else if let Some(parting) = &mut self.parting
                    && parting.joining == Some(member)
                {
                    // Leave regardless of the outcome: the coordinator may know the member even if the response was
                    // lost.
                    parting.joining = None;
                }
                Vec::new()
            }
        };
        for error in errors {
            // Report only fatal errors. The lookup is retried until it succeeds.
            if error.disposition() == Disposition::Fatal {
                self.fetcher.tell(error);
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

    /// Topics whose positions were reset since the last call, because the topics were recreated.
    #[cfg(feature = "net")]
    pub(crate) fn take_recreated_topics(&mut self) -> BTreeSet<String> {
        std::mem::take(&mut self.fetcher.recreated)
    }

    /// Whether there may be something for the application.
    pub fn has_something(&self) -> bool {
        self.ownership.has_news() || self.fetcher.has_something()
    }

    // ---- Shared by both sides ----

    fn poll_closing(&mut self, now_ms: u64, cluster: &Cluster) -> Action {
        if let Closing::Committing { until_ms } = &mut self.closing {
            let limit_ms = *until_ms.get_or_insert(now_ms.saturating_add(CLOSE_MS));
            // Confirm rebalance events on behalf of the closed application. A rebalancing group accepts no commits
            // until this member has done its part.
            while self.ownership.next_news().is_some() {
                self.ownership.heard();
                // Pending commits must complete before the partitions move to other members.
                self.letting_go = self.commits.now();
            }
            let member_ms = self.poll_member(now_ms, cluster);
            let commits_ms = self.poll_commits_now(now_ms);
            let refresh = || self.refreshing.next(now_ms).map(Call::Refresh);
            if let Some(call) = self.calls.pop_front().or_else(refresh) {
                return Action::Call(call);
            }
            if !self.commits.is_idle() && now_ms < limit_ms {
                let refresh_ms = self.refreshing.wait_ms().unwrap_or(u64::MAX);
                let until_ms = member_ms.min(commits_ms).min(refresh_ms).min(limit_ms);
                return Action::Wait { until_ms: until_ms.max(now_ms + 1) };
            }
            self.leave();
            self.source = Source::Nowhere;
            self.closing = Closing::Leaving;
        }
        if self.closing == Closing::Leaving
            && let Some(parting) = self.parting.take_if(|parting| parting.joining.is_none())
        {
            // The commits have completed or timed out, so leave now.
            self.calls.extend(parting.farewell);
        }
        if let Some(call) = self.calls.pop_front() {
            return Action::Call(call);
        }
        if self.closing == Closing::Leaving && self.farewell.is_some() {
            return Action::Wait { until_ms: u64::MAX };
        }
        self.closing = Closing::Finished;
        Action::Finished
    }

    /// Executes the member's steps, and returns the time at which to poll it again.
    fn poll_member(&mut self, now_ms: u64, cluster: &Cluster) -> u64 {
        self.part();
        if self.parting.is_some() {
            return u64::MAX;
        }
        if self.ownership.may_settle() && self.commits.is_settled(self.letting_go) {
            self.take_up(now_ms);
        }
        // A fenced member rejoins only after its last commit has ended. It keeps its id, and a recreated group reuses
        // the same epochs. So a retry of that commit could be mistaken for one of the new membership.
        while !self.refreshing.is_for_member() && !self.commits.has_lost_under_way() {
            let Source::Group { topics, member: Some(member) } = &mut self.source else { break };
            match member.poll(now_ms, topics, cluster) {
                Step::Send(call) => {
                    self.calls.push_back(Call::Group { member: self.member, call });
                }
                Step::Own(target) => {
                    if let Some(leaving) = self.ownership.aim(target) {
                        for partition in leaving {
                            if let Some(assigned) = self.positions.get_mut(&partition) {
                                assigned.leaving = true;
                            }
                        }
                    } else {
                        self.take_up(now_ms);
                    }
                }
                Step::Lose => {
                    self.commits.lose();
                    for partition in self.ownership.lose() {
                        self.positions.remove(&partition);
                    }
                    member.owns(now_ms, &BTreeSet::new());
                }
                Step::Refresh(wanted) => self.refreshing.want_for_member(wanted),
                Step::Unsupported => self.join_classic(),
                Step::Failed(error) => {
                    let group = self.settings.group.as_ref().map(|group| group.id.as_str());
                    self.fetcher
                        .tell(error.told_by_coordinator(group.unwrap_or_default(), cluster));
                    self.go_without_member();
                }
                Step::Wait(until_ms) => return until_ms,
            }
        }
        u64::MAX
    }

    /// Applies the new assignment once no revocation or commit blocks it.
    fn take_up(&mut self, now_ms: u64) {
        let (gone, come) = self.ownership.take_up();
        self.rebalances += u64::from(!gone.is_empty() || !come.is_empty());
        self.commits.give_up(&gone);
        for partition in gone {
            self.positions.remove(&partition);
        }
        for partition in come {
            self.add(partition, StartAt::Committed);
        }
        if let Source::Group { member: Some(member), .. } = &mut self.source {
            member.owns(now_ms, self.ownership.owned());
        }
    }

    fn poll_commits(&mut self, now_ms: u64) -> u64 {
        let Some(every_ms) = self.settings.auto_commit_ms else {
            return self.poll_commits_now(now_ms);
        };
        if self.settings.group.is_some() && self.auto_commit_ms <= now_ms {
            self.auto_commit_ms = now_ms.saturating_add(every_ms);
            let offsets = self.dirty(|_| true);
            if !offsets.is_empty() {
                let _ = self.commits.push(offsets);
            }
        }
        let auto_ms = if self.settings.group.is_some() { self.auto_commit_ms } else { u64::MAX };
        self.poll_commits_now(now_ms).min(auto_ms)
    }

    fn poll_commits_now(&mut self, now_ms: u64) -> u64 {
        let identity = match (&self.parting, &self.source) {
            (Some(parting), _) => parting.identity.clone(),
            // Commit only as a member. An empty group accepts commits from non-members, including one that it has
            // removed, which would rewind its offsets.
            (None, Source::Group { member, .. }) => {
                member.as_ref().and_then(|member| member.identity())
            }
            (None, Source::Nowhere | Source::Assigned) => Some(Identity::default()),
        };
        let Some(identity) = identity else { return u64::MAX };
        if let Some(commit) = self.commits.next(now_ms, &identity) {
            self.calls.push_back(Call::Commit(commit));
        }
        self.commits.resume_ms().unwrap_or(u64::MAX)
    }

    /// The offsets that have not been committed yet.
    fn dirty(&self, which: impl Fn(&TopicPartition) -> bool) -> Offsets {
        let wanted = self.positions.iter().filter(|(partition, _)| which(partition));
        let dirty = wanted.filter_map(|(partition, assigned)| {
            let place = assigned.committable()?;
            let offset = CommittedOffset {
                offset: place.offset,
                leader_epoch: place.epoch,
                metadata: String::new(),
            };
            (assigned.committed != Some(place.offset)).then(|| (partition.key(), offset))
        });
        dirty.collect()
    }

    /// Leaves the group if the application has not polled within `max.poll.interval.ms` (KIP-62).
    fn watch_the_application(&mut self, now_ms: u64) {
        if self.silence_ms().is_none_or(|silent_ms| silent_ms > now_ms) {
            return;
        }
        self.go_without_member();
    }

    /// Leaves the group and drops the assignment until the application polls again.
    fn go_without_member(&mut self) {
        self.say_farewell();
        for partition in self.ownership.lose() {
            self.positions.remove(&partition);
        }
    }

    fn silence_ms(&self) -> Option<u64> {
        let Source::Group { member: Some(_), .. } = self.source else { return None };
        let silent_ms = self.away_since_ms?.saturating_add(self.settings.poll_interval_max_ms);
        Some(silent_ms)
    }

    /// Leaves the group and drops all partitions.
    fn leave(&mut self) {
        self.say_farewell();
        self.ownership = Ownership::default();
        self.given.clear();
        self.positions.clear();
    }

    fn say_farewell(&mut self) {
        let Source::Group { member, .. } = &mut self.source else { return };
        let Some(mut member) = member.take() else { return };
        let joining = self.member;
        self.member += 1;
        if self.parting.is_some() {
            // The previous member has not left yet, so this one never joined.
            return;
        }
        let identity = member.identity();
        if identity.is_none() {
            self.commits.lose();
        }
        let farewell = member.leave();
        // Wait only for a joining heartbeat, which is answered at once. A classic JoinGroup may itself be waiting for
        // this leave request.
        let is_heartbeat = matches!(farewell, Some(GroupCall::ConsumerHeartbeat(_)));
        let joining = (identity.is_none() && is_heartbeat).then_some(joining);
        let farewell = farewell.map(|call| {
            let number = self.member;
            self.farewell = Some(number);
            self.member += 1;
            Call::Group { member: number, call }
        });
        self.parting = Some(Parting { identity, after: self.commits.now(), farewell, joining });
        self.part();
    }

    /// Sends the previous member's leave request once its join and its commits have completed.
    fn part(&mut self) {
        let commits = &self.commits;
        let may_go =
            |parting: &mut Parting| parting.joining.is_none() && commits.is_settled(parting.after);
        if let Some(parting) = self.parting.take_if(may_go) {
            self.calls.extend(parting.farewell);
        }
    }

    fn join(&mut self) {
        let Some(group) = &self.settings.group else { return };
        if group.protocol == GroupProtocol::Classic {
            return self.join_classic();
        }
        let id = member_id(self.settings.seed, self.member);
        let new = ConsumerMember::new(group.clone(), &self.settings, &id);
        if let Source::Group { member, .. } = &mut self.source {
            *member = Some(Box::new(new));
        }
    }

    fn join_classic(&mut self) {
        let Some(group) = &self.settings.group else { return };
        let new = ClassicMember::new(group.clone(), &self.settings);
        if let Source::Group { member, .. } = &mut self.source {
            *member = Some(Box::new(new));
        }
    }

    fn add(&mut self, partition: TopicPartition, start: StartAt) {
        match self.possible(&partition, start) {
            Ok(start) => self.positions.add(partition, start),
            Err(error) => {
                self.positions.add(partition.clone(), StartAt::Latest);
                self.positions.get_lost(&partition);
                self.fetcher.tell(error);
            }
        }
    }

    /// Validates a start position. Without a group there are no committed offsets, so the reset policy applies instead.
    fn possible(
        &self,
        partition: &TopicPartition,
        start: StartAt,
    ) -> Result<StartAt, ConsumerError> {
        match start {
            StartAt::Committed if self.settings.group.is_none() => {
                let place = self.settings.offset_reset.place();
                place.ok_or_else(|| ConsumerError::NoOffset { partition: partition.clone() })
            }
            StartAt::Offset(offset) => check_offset(partition, offset).map(|()| start),
            _ => Ok(start),
        }
    }

    /// Reports topics that cannot be read, so that the application does not wait for them silently.
    fn look_for_topics(&mut self, cluster: &Cluster) {
        let wanted = || match &self.source {
            Source::Assigned => self.positions.iter().map(|(at, _)| at.topic.to_string()).collect(),
            Source::Group { topics: Topics::Names(names), .. } => {
                names.iter().map(|name| name.to_string()).collect()
            }
            Source::Nowhere | Source::Group { topics: Topics::Pattern(_), .. } => BTreeSet::new(),
        };
        let (refused, unasked) = self.missing.look(wanted, cluster);
        refused.into_iter().for_each(|error| self.fetcher.tell(error));
        self.want_topics(unasked);
    }

    fn want_topics(&mut self, topics: BTreeSet<String>) {
        if !topics.is_empty() {
            self.refreshing.want(MetadataRequestFor::Topics(topics.into_iter().collect()));
        }
    }

    /// Refreshes the metadata of all consumed topics, to find new partitions and new topics that match a pattern.
    fn want_everything_again(&mut self) {
        match &self.source {
            Source::Nowhere => {}
            Source::Assigned => {
                let topics = self.positions.iter().map(|(at, _)| at.topic.to_string()).collect();
                self.want_topics(topics);
            }
            Source::Group { topics, .. } => {
                let wanted = topics.metadata();
                self.refreshing.want(wanted);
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
