//! The task that keeps one worker in the application's group.
//!
//! It runs beside the worker and not on its thread, so a slow closure delays no heartbeat.

mod classic;
mod eviction;

pub(super) use eviction::{Eviction, address};

use super::application::{Application, Link};
use super::{StreamsError, topics};
use crate::runtime::assignor::Tasks;
use crate::runtime::layout::TaskKey;
use headwater_client::internal::core::Backoff;
use headwater_client::protocol::extension::group::{ask_for_session_timeout, session_timeout_ms};
use headwater_client::protocol::messages::streams_group_heartbeat::{
    Status, StreamsGroupHeartbeatRequest, Subtopology, Topology,
};
use headwater_client::{Client, ErrorCode, Str, environment};
use headwater_consumer::ConsumerError;
use headwater_consumer::internal::calls::streams_heartbeat;
use headwater_consumer::internal::core::membership::{StreamsEvent, StreamsMember};
use headwater_consumer::internal::membership::calls::coordinate;
use headwater_consumer::internal::membership::core::Call;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::{sleep, timeout, timeout_at};

/// Members of another protocol may hold the group for so long. Java's stay until their sessions end.
const OTHER_PROTOCOL_MS_MAX: u64 = 120_000;

/// The heartbeat interval after an eviction.
const HURRIED_HEARTBEAT_MS: u64 = 200;

/// Kafka's shortest session of a streams group by default, less its heartbeat interval. Headwater tells the real one.
const STREAMS_SESSION_MS: u64 = 40_000;

const SESSION_CHECK_MS_MAX: u64 = 5_000;

const FAREWELL_TIME_MAX: Duration = Duration::from_secs(5);

/// Kafka's numbers of the coordinator's remarks.
const MISSING_SOURCE_TOPICS: i8 = 1;
const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
const MISSING_INTERNAL_TOPICS: i8 = 3;
const SHUTDOWN_APPLICATION: i8 = 4;

enum Farewell {
    Streams(Box<StreamsGroupHeartbeatRequest>),
    Classic(Box<Call>),
}

pub(super) struct Member {
    application: Arc<Application>,
    link: Arc<Link>,
    client: Client,
    farewell: Option<Farewell>,
    refused_since_ms: Option<u64>,
    /// How long a heartbeat may stay unanswered before the session may end, with the current protocol.
    session_ms: Arc<AtomicU64>,
}

impl Member {
    pub fn new(application: Arc<Application>, link: Arc<Link>) -> Self {
        let client = application.client.with_own_connections();
        let session_ms = Arc::new(AtomicU64::new(STREAMS_SESSION_MS));
        Self { application, link, client, farewell: None, refused_since_ms: None, session_ms }
    }

    /// Stays in the group until the worker has ended. A worker that hangs is out of the group meanwhile.
    pub async fn run(mut self, worker: impl Future<Output = Result<(), StreamsError>>) {
        let (application, link) = (Arc::clone(&self.application), Arc::clone(&self.link));
        let patience = Duration::from_millis(application.settings.consumer.poll_interval_max_ms);
        let session_ms = Arc::clone(&self.session_ms);
        let stay = async {
            loop {
                let reason = tokio::select! {
                    biased;
                    Err(error) = self.stay() => {
                        link.lose();
                        application.fail(error);
                        return std::future::pending().await;
                    }
                    () = async { while link.take_sign_of_life() { sleep(patience).await } } => {
                        "a thread has hung for max.poll.interval.ms"
                    }
                    () = session_end(&application.client, &link, &session_ms) => {
                        "the coordinator has not answered within the session timeout"
                    }
                };
                tracing::warn!("{reason}; other copies get its tasks");
                link.lose();
                self.leave().await;
                while !link.is_confirmed() {
                    link.member.notified().await;
                }
            }
        };
        let outcome = tokio::select! { biased; outcome = worker => outcome, never = stay => never };
        outcome.unwrap_or_else(|error| application.fail(error));
        self.leave().await;
    }

    async fn stay(&mut self) -> Result<Infallible, StreamsError> {
        if self.application.settings.streams_protocol {
            self.session_ms.store(STREAMS_SESSION_MS, Ordering::Relaxed);
            let reason = self.stay_in_streams_group().await?;
            tracing::warn!(reason, "the application uses an ordinary consumer group");
            self.refused_since_ms = None;
            self.link.lose();
        }
        self.stay_in_classic_group().await
    }

    /// Returns the reason if the application cannot use a streams group.
    async fn stay_in_streams_group(&mut self) -> Result<&'static str, StreamsError> {
        let mut member =
            StreamsMember::new(self.introduction(self.application.wire.clone()), self.backoff());
        let (mut has_adopted, mut status) = (false, Vec::new());
        self.farewell = Some(Farewell::Streams(Box::new(member.leave_request())));
        loop {
            // The topology of a streams group cannot change. An empty group changes its protocol and keeps its offsets.
            if !self.application.layout().fits_streams_group(&self.application.wire) {
                self.link.suspend();
                while !self.link.is_confirmed() {
                    self.link.member.notified().await;
                }
                self.leave().await;
                return Ok("a source has gained partitions, which a streams group cannot follow");
            }
            if self.link.is_confirmed() {
                member.confirm();
            }
            if !self.is_due(member.due_ms()).await {
                continue;
            }
            let mut request = member.request();
            ask_for_session_timeout(&mut request.unknown_tagged_fields);
            let heartbeat = streams_heartbeat(&self.client, &request);
            let outcome = self.link.call(self.client.now_ms(), heartbeat, |it| it.error_code).await;
            if let Ok(response) = &outcome
                && let Some(session_ms) = session_timeout_ms(&response.unknown_tagged_fields)
            {
                self.set_session(session_ms, response.heartbeat_interval_ms.unsigned_abs().into());
            }
            match member.handle_response(self.client.now_ms(), outcome) {
                Ok(Some(StreamsEvent::Assigned(tasks))) => {
                    self.link.assign(keys(&tasks.active), keys(&tasks.standby), member.identity())
                }
                Ok(Some(StreamsEvent::Lost)) => self.link.lose(),
                Ok(Some(StreamsEvent::Unsupported)) => {
                    return Ok("the broker has no streams groups (KIP-1071)");
                }
                Ok(_) => self.link.assignment.lock().member = member.identity(),
                // The coordinator also compares the settings of topics, which Java may spell differently.
                Err(error)
                    if member.identity().is_none()
                        && !has_adopted
                        && matches!(
                            code(&error),
                            Some(
                                ErrorCode::InvalidRequest | ErrorCode::StreamsInvalidTopologyEpoch
                            )
                        ) =>
                {
                    let adopted =
                        topics::topology_of_group(&self.application).await?.ok_or(error)?;
                    (member, has_adopted) =
                        (StreamsMember::new(self.introduction(adopted), self.backoff()), true);
                }
                Err(error) => self.refused(error)?,
            }
            if let Some(endpoints) = member.take_endpoints() {
                *self.application.endpoints.lock() = endpoints;
            }
            if member.status() != status {
                status = member.status().to_vec();
                status.iter().try_for_each(|status| self.heed(status))?;
            }
        }
    }

    /// The session began up to one interval before the first unanswered heartbeat.
    fn set_session(&self, session_ms: u64, heartbeat_interval_ms: u64) {
        let unanswered_ms = session_ms.saturating_sub(heartbeat_interval_ms);
        self.session_ms.store(unanswered_ms.max(session_ms / 2).max(1), Ordering::Relaxed);
    }

    fn heed(&self, Status { status_code, status_detail, .. }: &Status) -> Result<(), StreamsError> {
        tracing::info!(status = %status_detail, "the coordinator has a remark");
        match *status_code {
            SHUTDOWN_APPLICATION => {
                return Err(StreamsError::Group { reason: status_detail.to_string() });
            }
            // The coordinator may lag behind, so the application looks for itself.
            MISSING_SOURCE_TOPICS | INCORRECTLY_PARTITIONED_TOPICS | MISSING_INTERNAL_TOPICS => {
                self.application.topics_in_doubt.notify_one()
            }
            _ => {}
        }
        Ok(())
    }

    /// Waits for the time. Returns false if the worker has news before.
    async fn is_due(&self, mut due_ms: u64) -> bool {
        let now_ms = self.client.now_ms();
        if now_ms < self.link.hurry_until_ms.load(Ordering::Relaxed) {
            due_ms = due_ms.min(now_ms + HURRIED_HEARTBEAT_MS);
        }
        timeout_at(self.client.at(due_ms), self.link.member.notified()).await.is_err()
    }

    fn refused(&mut self, error: ConsumerError) -> Result<(), StreamsError> {
        let now_ms = self.client.now_ms();
        if !matches!(
            code(&error),
            Some(ErrorCode::GroupIdNotFound | ErrorCode::InconsistentGroupProtocol)
        ) {
            return Err(error.into());
        }
        let since_ms = *self.refused_since_ms.get_or_insert_with(|| {
            tracing::warn!(%error, "waiting until the members of another protocol have left the group");
            now_ms
        });
        if now_ms - since_ms < OTHER_PROTOCOL_MS_MAX { Ok(()) } else { Err(error.into()) }
    }

    fn introduction(&self, subtopologies: Vec<Subtopology>) -> StreamsGroupHeartbeatRequest {
        let Application { id, settings, folder, endpoint, .. } = &*self.application;
        StreamsGroupHeartbeatRequest {
            group_id: id.as_str().into(),
            member_id: format!("{}-{}", folder.process_id, self.link.number).into(),
            rack_id: settings.consumer.rack.as_deref().map(Str::from),
            rebalance_timeout_ms: i32::try_from(settings.consumer.poll_interval_max_ms)
                .unwrap_or(i32::MAX),
            topology: Some(Topology { subtopologies, ..Default::default() }),
            process_id: Some(folder.process_id.as_str().into()),
            user_endpoint: endpoint.clone(),
            client_tags: Some(Vec::new()),
            ..Default::default()
        }
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(self.client.config().backoff, environment::seed())
    }

    /// If the farewell fails, the session's timeout does its work.
    async fn leave(&mut self) {
        // A JoinGroup may still wait on the old connection.
        self.client = self.client.with_own_connections();
        match self.farewell.take() {
            Some(Farewell::Streams(request)) => {
                drop(timeout(FAREWELL_TIME_MAX, streams_heartbeat(&self.client, &request)).await)
            }
            Some(Farewell::Classic(call)) => drop(
                timeout(FAREWELL_TIME_MAX, coordinate(&self.client, &self.application.id, *call))
                    .await,
            ),
            None => {}
        }
    }
}

/// Returns once the group may have given the worker's tasks to another one.
async fn session_end(client: &Client, link: &Link, session_ms: &AtomicU64) {
    loop {
        let (now_ms, session_ms) = (client.now_ms(), session_ms.load(Ordering::Relaxed));
        let waited_ms = link.at_risk_since_ms().map_or(0, |since| now_ms.saturating_sub(since));
        if waited_ms >= session_ms {
            return;
        }
        // The limit shrinks if the member falls back to the classic protocol.
        sleep(Duration::from_millis((session_ms - waited_ms).min(SESSION_CHECK_MS_MAX))).await;
    }
}

fn keys(tasks: &BTreeSet<(Str, i32)>) -> Tasks {
    tasks.iter().filter_map(|(id, partition)| TaskKey::parse(id, *partition)).collect()
}

fn code(error: &ConsumerError) -> Option<ErrorCode> {
    if let ConsumerError::Refused(refusal) = error { refusal.error_code() } else { None }
}
