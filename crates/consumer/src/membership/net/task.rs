//! The task that drives a [`Member`]: it sends the requests, watches the session and calls the assignor.

use super::{Assignor, Error, Event, GroupOptions, Wishes};
use crate::membership::calls::{coordinate, forget_if_moved};
use crate::membership::core::{Answer, Change, Member};
use bytes::Bytes;
use headwater_client::internal::calls::Brokers;
use headwater_client::internal::core::Backoff;
use headwater_client::{AdminError, CallError, Client, Disposition, Str, Unroutable};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep_until, timeout};

/// How long a leaving member waits for the coordinator. After that, its request continues in the background.
const LEAVE_TIME_MAX: Duration = Duration::from_secs(5);

type Events = mpsc::UnboundedSender<Result<Event, Error>>;

pub(super) async fn run(
    client: Client,
    options: GroupOptions,
    assignor: Box<dyn Assignor>,
    events: Events,
    mut wishes: watch::Receiver<Wishes>,
) {
    let settings = match options.check() {
        Ok(settings) => settings,
        Err(reason) => return drop(events.send(Err(Error::Options(reason)))),
    };
    let mut task = Task {
        group: settings.group_id.clone(),
        member: Member::new(settings, Backoff::new(client.config().backoff, client.seed())),
        client: client.with_own_connections(),
        assignor,
        events,
        sent: 0,
        rejoins: 0,
        must_join: true,
        has_work: false,
    };
    let others = wishes.clone();
    tokio::select! {
        biased;
        _ = wishes.wait_for(|wishes| wishes.leaves) => {}
        () = task.stay(others) => {}
    }
    if let Some(call) = task.member.leave() {
        // Use a new connection, because a pending JoinGroup may still block the old one.
        let (client, group) = (client.with_own_connections(), task.group.clone());
        let leaving = tokio::spawn(async move { coordinate(&client, &group, call).await });
        if !matches!(timeout(LEAVE_TIME_MAX, leaving).await, Ok(Ok(Ok(_)))) {
            tracing::warn!(group = %task.group, "the coordinator has not confirmed that the member left");
        }
    }
}

struct Task {
    group: Str,
    member: Member,
    client: Client,
    assignor: Box<dyn Assignor>,
    events: Events,
    /// The number of events and errors sent to the caller.
    sent: u64,
    /// The number of the caller's `rejoin` calls, as of the last join.
    rejoins: u64,
    must_join: bool,
    /// Whether the caller got an assignment since the last [`Event::Lost`].
    has_work: bool,
}

impl Task {
    async fn stay(&mut self, mut wishes: watch::Receiver<Wishes>) {
        loop {
            let wished = *wishes.borrow_and_update();
            self.follow(wished);
            let expires_ms = if self.has_work { self.member.session_ends_ms() } else { u64::MAX };
            let expiry = self.client.at(expires_ms);
            tokio::select! {
                biased;
                () = sleep_until(expiry) => { self.expire(); continue }
                changed = wishes.changed() => if changed.is_ok() { continue } else { return },
                () = sleep_until(self.client.at(self.member.due_ms())) => {}
            }
            let Some(call) = self.member.request() else { continue };
            let session = async {
                if self.has_work && !self.member.is_assigned() {
                    keep_session(&mut self.member, &self.client, &self.group).await;
                } else {
                    sleep_until(expiry).await;
                }
            };
            let outcome = tokio::select! {
                biased;
                () = session => None,
                outcome = coordinate(&self.client, &self.group, call) => Some(outcome),
            };
            match outcome {
                Some(outcome) => self.answered(outcome),
                None => self.expire(),
            }
        }
    }

    fn follow(&mut self, wishes: Wishes) {
        if wishes.rejoins != self.rejoins
            && let Some(change) = self.member.rebalance()
        {
            self.take(change);
        }
        if self.must_join && wishes.handled == self.sent {
            (self.must_join, self.rejoins) = (false, wishes.rejoins);
            self.member.join(self.client.now_ms(), on_wire(self.assignor.protocols()));
        }
    }

    fn answered(&mut self, outcome: Result<Answer, CallError>) {
        match &outcome {
            Ok(answer) => {
                tracing::trace!(group = %self.group, code = answer.code(), "the coordinator answered");
            }
            Err(error) => {
                tracing::warn!(group = %self.group, %error, "the coordinator is out of reach");
            }
        }
        match self.member.answered(self.client.now_ms(), outcome) {
            Ok(None) => {}
            Ok(Some(change)) => self.take(change),
            // The coordinator's broker has left the cluster, and another one takes the group over.
            Err(AdminError::Call(CallError::Unroutable(
                Unroutable::NoBroker | Unroutable::UnknownBroker { .. },
            ))) => {}
            Err(error) if error.disposition() == Disposition::Retriable => {}
            Err(error) => {
                let lost = self.member.lose();
                self.take(lost);
                self.send(Err(Error::Refused(error)));
            }
        }
    }

    fn expire(&mut self) {
        // The old connection may still wait for an answer.
        self.client = self.client.with_own_connections();
        forget_if_moved(&self.client, &self.group, None);
        let lost = self.member.lose();
        self.take(lost);
    }

    fn take(&mut self, change: Change) {
        let member = &mut self.member;
        match change {
            Change::Rebalancing => {
                self.must_join = true;
                self.send(Ok(Event::Revoked));
            }
            Change::Lost => {
                self.must_join = true;
                if std::mem::take(&mut self.has_work) {
                    tracing::warn!(group = %self.group, "the member has lost its place in the group");
                    self.send(Ok(Event::Lost));
                }
            }
            Change::Lead { skip_assignment: true, .. } => member.assign([]),
            Change::Lead { members, .. } => {
                let assignments = self.assignor.assign(member.protocol(), member.id(), &members);
                member.assign(on_wire(assignments));
            }
            Change::Assigned(assignment) => {
                let generation = member.generation();
                tracing::info!(group = %self.group, generation, "joined the group");
                let event = Event::Assigned {
                    generation,
                    assignment,
                    protocol: member.protocol().to_owned(),
                    member_id: member.id().to_string(),
                    leader: member.leader().to_owned(),
                };
                self.has_work = true;
                self.send(Ok(event));
            }
        }
    }

    fn send(&mut self, event: Result<Event, Error>) {
        self.sent += 1;
        // If the caller is gone, the task ends at its next wait.
        drop(self.events.send(event));
    }
}

/// Sends heartbeats on a second connection while a JoinGroup or SyncGroup blocks the first. Returns when the session
/// expires.
async fn keep_session(member: &mut Member, client: &Client, group: &str) {
    let client = client.with_own_connections();
    loop {
        let (due_ms, call) = member.heartbeat();
        let beat = async {
            sleep_until(client.at(due_ms)).await;
            coordinate(&client, group, call).await
        };
        tokio::select! {
            biased;
            () = sleep_until(client.at(member.session_ends_ms())) => return,
            outcome = beat => member.answered_beside(client.now_ms(), outcome),
        }
    }
}

fn on_wire(pairs: Vec<(String, Bytes)>) -> impl Iterator<Item = (Str, Bytes)> {
    pairs.into_iter().map(|(name, bytes)| (name.into(), bytes))
}
