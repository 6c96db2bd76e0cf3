//! The task that takes part in elections and, while this registry leads, makes all changes one after the other.
//!
//! Safety does not rest on the election. A new writer fences the old one and reads the whole topic before it decides.

use crate::api::{Decision, Request};
use crate::config::{Fence, RegistryConfig};
use crate::election::{Elected, Elector, Identity, PROTOCOL_TYPE, Role};
use crate::error::{Code, Refusal};
use crate::failover::Failover;
use crate::reservation;
use crate::shared::{Decided, Shared};
use crate::store::NOOP_KEY;
use headwater_client::{AdminClient, ErrorCode};
use headwater_consumer::internal::membership::{Event, GroupOptions, Membership};
use headwater_settings::full_name;
use headwater_state_topic::{Error as TopicError, Fencing, WriteError, Writer};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until, timeout};

/// The pause before a leader tries again to become the topic's writer, and after an error of the group.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The registry checks this often that its group knows of its obstacle.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);

/// The time that a stopping leader gives its last record.
const LAST_RECORD_TIME_MAX: Duration = Duration::from_secs(2);

/// A change, with the decision that its handler has reached.
pub(crate) struct Job {
    pub request: Arc<Request>,
    pub decided: Decided,
    pub reply: oneshot::Sender<Result<Vec<u8>, Failure>>,
}

/// A change got no answer from a leader.
pub(crate) enum Failure {
    /// A repeat would end alike.
    Refused(Refusal),
    /// The change was not made, and may be tried again.
    NotMade(Refusal),
    /// The change may have been made.
    InDoubt(Refusal),
}

pub(crate) struct Leader {
    shared: Arc<Shared>,
    identity: Identity,
    membership: Membership,
    has_led: Arc<AtomicBool>,
    fence: Fence,
    /// Tells the group whether `fence` uses transactions.
    fences: Arc<AtomicBool>,
    announced: Arc<Mutex<Option<&'static str>>>,
    transactional_id: String,
    topic: String,
    /// It is elected. `Role::Leader` is published only when it also has a writer.
    is_elected: bool,
    writer: Option<Writer>,
    retry_at: Instant,
    failover: Failover,
    /// Watches the leader of the last election, if that is another registry.
    leader_watch: JoinSet<()>,
}

impl Leader {
    pub(crate) fn join(shared: Arc<Shared>, config: &RegistryConfig, identity: Identity) -> Self {
        let options = GroupOptions::new(&config.group_id, PROTOCOL_TYPE)
            .session_timeout(config.session_timeout)
            .heartbeat_interval(config.heartbeat_interval)
            .rebalance_timeout(config.rebalance_timeout);
        let has_led = Arc::new(AtomicBool::new(false));
        let fences = Arc::new(AtomicBool::new(config.fence != Fence::None));
        let announced = Arc::new(Mutex::new(None));
        let elector = Elector {
            shared: shared.clone(),
            announced: announced.clone(),
            identity: identity.clone(),
            has_led: has_led.clone(),
            fences: fences.clone(),
        };
        Self {
            shared,
            identity,
            membership: Membership::join(config.connect.client(), options, elector),
            has_led,
            fence: config.fence,
            fences,
            announced,
            transactional_id: config.transactional_id(),
            topic: config.topic_name.clone(),
            is_elected: false,
            writer: None,
            retry_at: Instant::now(),
            failover: Failover {
                admin: AdminClient::on(config.connect.client()),
                group: config.group_id.clone(),
                interval: config.heartbeat_interval,
            },
            leader_watch: JoinSet::new(),
        }
    }

    /// Runs until the last sender of jobs is gone.
    pub(crate) async fn run(mut self, mut jobs: mpsc::Receiver<Job>) {
        let mut announcements = interval(ANNOUNCE_INTERVAL);
        announcements.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            // After a loss, each new writer would fail.
            let needs_writer = self.is_elected
                && !self.writer.as_ref().is_some_and(Writer::is_settled)
                && self.shared.loss.borrow().is_none();
            tokio::select! {
                biased;
                event = self.membership.next() => match event {
                    Ok(Event::Assigned { assignment, member_id, .. }) => {
                        self.shared.peers.set_member_id(&member_id);
                        self.take_assignment(&assignment);
                    }
                    Ok(_) => self.take_role(Role::Undecided),
                    Err(error) => {
                        tracing::error!(%error, "the registry cannot take part in the election of a leader");
                        self.take_role(Role::Leaderless("the registry cannot join its group; its log has the reason"));
                        sleep_until(Instant::now() + RETRY_PAUSE).await;
                    }
                },
                _ = announcements.tick() => {
                    if self.shared.obstacle_kind() != *self.announced.lock() {
                        self.membership.rejoin();
                    }
                }
                () = sleep_until(self.retry_at), if needs_writer => self.become_writer().await,
                job = jobs.recv() => match job {
                    Some(job) if job.reply.is_closed() => {}
                    Some(Job { request, decided, reply }) => drop(reply.send(self.change(&request, decided).await)),
                    None => break,
                },
            }
        }
        if self.writer.take().is_some() && self.fence != Fence::None {
            drop(timeout(LAST_RECORD_TIME_MAX, self.write_last_record()).await);
        }
        self.membership.leave().await;
    }

    /// Karapace gets ready only when it has read a record at the topic's last offset, and a commit's marker is none.
    async fn write_last_record(&self) -> Option<()> {
        let mut writer = self.shared.topic.writer(Fencing::none()).await.ok()?;
        writer.write(vec![(NOOP_KEY.into(), None)]).await.ok()
    }

    fn take_assignment(&mut self, assignment: &[u8]) {
        let role = self.identity.role(assignment);
        self.leader_watch = JoinSet::new();
        if let (Role::Follower(_), Some(leader)) = (&role, Elected::removable(assignment)) {
            self.leader_watch.spawn(self.failover.clone().watch(leader));
        }
        self.take_role(role);
    }

    fn take_role(&mut self, role: Role) {
        match &role {
            Role::Undecided => {}
            Role::Leader => {
                tracing::info!(url = self.identity.url(), "this registry is the leader")
            }
            Role::Follower(leader) => tracing::info!(%leader, "this registry follows"),
            Role::Leaderless(reason) => tracing::warn!(reason, "this registry refuses changes"),
        }
        (self.is_elected, self.writer) = (role == Role::Leader, None);
        if matches!(role, Role::Follower(_)) {
            self.shared.is_write_denied.store(false, Ordering::Relaxed);
        }
        if role != Role::Undecided {
            self.has_led.store(self.is_elected, Ordering::Relaxed);
        }
        self.shared.role.send_replace(if self.is_elected { Role::Undecided } else { role });
    }

    async fn become_writer(&mut self) {
        if let Some(writer) = &mut self.writer {
            match writer.settle().await {
                Ok(()) => drop(self.shared.role.send_replace(Role::Leader)),
                Err(WriteError::Fenced) => self.step_down(),
                Err(_) => self.retry_at = Instant::now() + RETRY_PAUSE,
            }
            return;
        }
        let fencing = match self.fence {
            Fence::None => Fencing::none(),
            Fence::Auto | Fence::Transactions => Fencing::transactional_id(&self.transactional_id),
        };
        match self.shared.topic.writer(fencing).await {
            Ok(mut writer) => {
                let store = self.shared.store();
                let notes = store.encode(&store.endangered_ids()).unwrap_or_default();
                drop(store);
                let written = if notes.is_empty() { Ok(()) } else { writer.write(notes).await };
                self.writer = Some(writer);
                self.shared.role.send_replace(Role::Leader);
                if let Err(error) = written {
                    self.write_failed(&error);
                } else {
                    // After a failure, the next registration tries again.
                    drop(self.reserve_lost_ids().await);
                }
            }
            Err(error) if self.fence == Fence::Auto && error.is_unavailable_here() => {
                tracing::warn!(
                    %error,
                    transactional_id = self.transactional_id,
                    "the cluster gives the registry no transactions, so a leader cannot fence its predecessor; \
                     allow the transactional id, or set {}=none", full_name("registry", "kafkastore.fencing")
                );
                self.fence = Fence::None;
                // The followers must learn that they may not remove this leader.
                self.fences.store(false, Ordering::Relaxed);
                self.step_down();
            }
            Err(error) => {
                tracing::warn!(%error, "the leader cannot write to its topic yet");
                self.retry_at = Instant::now() + RETRY_PAUSE;
            }
        }
    }

    /// Handles the stop of a mirror once. After a failover, that reserves ids.
    async fn reserve_lost_ids(&mut self) -> Result<(), Failure> {
        if !self.writer.as_ref().is_some_and(Writer::is_settled) {
            return Ok(());
        }
        let origin = reservation::origin(&self.failover.admin, &self.topic).await;
        let origin = origin.map_err(Failure::NotMade)?;
        // A mirror or `headwater schema reserve-ids` may have appended records since this writer began.
        let caught_up = self.shared.topic.catch_up().await;
        caught_up.map_err(|error| Failure::NotMade(Code::Timeout.because(error)))?;
        let Some(origin) = origin else { return Ok(()) };
        let records = reservation::records(&self.shared.store(), &origin);
        let Some(writer) = self.writer.as_mut().filter(|_| !records.is_empty()) else {
            return Ok(());
        };
        let written = writer.write(records).await;
        written.map_err(|error| self.write_failed(&error))
    }

    async fn change(
        &mut self,
        request: &Arc<Request>,
        mut decided: Decided,
    ) -> Result<Vec<u8>, Failure> {
        self.shared.check_topic_is_safe().map_err(Failure::Refused)?;
        if request.is_registration() {
            self.reserve_lost_ids().await?;
        }
        let Some(writer) = self.writer.as_mut().filter(|writer| writer.is_settled()) else {
            return Err(Failure::NotMade(
                Code::UnknownLeader.because("This registry does not lead now."),
            ));
        };
        // Without fencing an old leader may still write, so this one reads as late as it can.
        if self.fence == Fence::None && !request.is_registration() {
            let caught_up = self.shared.topic.catch_up().await;
            caught_up.map_err(|error| Failure::NotMade(Code::Timeout.because(error)))?;
        }
        if decided.applied != self.shared.store().applied {
            decided = self.shared.decide(request).await;
        }
        let Decision { records, body, .. } = decided.outcome.map_err(Failure::Refused)?;
        if records.is_empty() {
            return Ok(body);
        }
        let encoded = self.shared.store().encode(&records);
        let encoded = encoded.map_err(|error| Failure::Refused(Code::Store.because(error)))?;
        let count = encoded.len() as u64;
        let written = writer.write(encoded).await;
        if written.is_ok() {
            self.shared.is_write_denied.store(false, Ordering::Relaxed);
        }
        match written {
            // The records have offsets that this registry has read before.
            Ok(()) if self.shared.store().applied == decided.applied => {
                self.shared.report_rollback();
                Err(Failure::InDoubt(Code::Store.because("The registry's topic has lost records.")))
            }
            // A record of another writer may have taken the id. The registration is decided again, and finds its outcome.
            Ok(())
                if request.is_registration()
                    && self.shared.store().applied != decided.applied + count =>
            {
                Err(Failure::NotMade(
                    Code::Store.because("Another program writes to the registry's topic."),
                ))
            }
            Ok(()) => Ok(body),
            Err(error) => Err(self.write_failed(&error)),
        }
    }

    fn write_failed(&mut self, error: &WriteError) -> Failure {
        if error.is_too_large() {
            return Failure::Refused(Code::SchemaTooLarge.because(format_args!(
                "The schema is too large for the registry's topic: {error}"
            )));
        }
        tracing::warn!(%error, "a write to the registry's topic has failed");
        if let WriteError::Refused(TopicError::Produce(cause))
        | WriteError::InDoubt(TopicError::Produce(cause)) = error
            && cause.error_code() == Some(ErrorCode::TopicAuthorizationFailed)
        {
            self.shared.is_write_denied.store(true, Ordering::Relaxed);
        }
        let message = format!("The write to the registry's topic has failed: {error}");
        if !self.writer.as_ref().is_some_and(Writer::is_settled) {
            self.shared.role.send_replace(Role::Undecided);
        }
        match error {
            WriteError::Fenced => {
                self.step_down();
                Failure::NotMade(Code::Store.because(message))
            }
            WriteError::Refused(TopicError::Outdated { .. }) => {
                Failure::NotMade(Code::Store.because(message))
            }
            WriteError::Refused(_) => Failure::Refused(Code::Store.because(message)),
            _ => Failure::InDoubt(Code::Timeout.because(message)),
        }
    }

    /// Stops writing. A new election says whose turn it is.
    fn step_down(&mut self) {
        self.take_role(Role::Undecided);
        self.membership.rejoin();
    }
}
