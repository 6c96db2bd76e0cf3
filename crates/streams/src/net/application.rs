//! The things that the parts of one application share, and the link between a worker and its group member.

use super::config::Settings;
use super::group::address;
use super::handle::Control;
use super::memory::{Memory, Tenant};
use super::metrics::Report;
use super::state::{Folder, State};
use super::watermarks::Watermarks;
use super::worker::Idle;
use super::{ReadError, StreamsError};
use crate::internal::{Page, Plan, Subtopology, TopicKind};
use crate::runtime::assignor::Tasks;
use crate::runtime::layout::{Layout, TaskKey};
use headwater_client::protocol::messages::streams_group_heartbeat as wire;
use headwater_client::{Client, ErrorCode};
use headwater_consumer::{GroupMember, OffsetReset};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::{Notify, oneshot};

pub(super) struct Application {
    pub id: String,
    pub plan: Arc<Plan>,
    /// The plan as the group knows it.
    pub wire: Vec<wire::Subtopology>,
    pub settings: Settings,
    pub client: Client,
    pub tenant: Tenant,
    pub folder: Arc<Folder>,
    pub control: Arc<Control>,
    pub links: Vec<Arc<Link>>,
    pub layout: Mutex<Arc<Layout>>,
    /// Asks for a new look at the cluster's topics.
    pub topics_in_doubt: Notify,
    pub watermarks: Watermarks,
    pub endpoint: Option<wire::Endpoint>,
    pub endpoints: Mutex<Vec<wire::EndpointToPartitions>>,
    /// The global tables, while they are loaded.
    pub global: Mutex<Option<State>>,
    /// The state of tasks that were revoked at that time. The group revokes a standby before it makes the task active.
    pub parked: Mutex<BTreeMap<TaskKey, (State, u64)>>,
    pub failure: Mutex<Option<StreamsError>>,
}

impl Application {
    pub fn layout(&self) -> Arc<Layout> {
        Arc::clone(&self.layout.lock())
    }

    /// The endpoints of the other copies in the group.
    pub fn peers(&self) -> Vec<String> {
        let own = self.settings.endpoint.as_ref().map(ToString::to_string);
        let endpoints = self.endpoints.lock();
        let all = endpoints.iter().map(|it| address(&it.user_endpoint.host, it.user_endpoint.port));
        all.filter(|it| Some(it) != own.as_ref()).collect()
    }

    pub fn memory(&self) -> &Arc<Memory> {
        &self.tenant.0
    }

    pub fn check_memory(&self) -> Result<(), StreamsError> {
        self.memory().check().or_else(|_| {
            self.parked.lock().clear();
            self.memory().check()
        })
    }

    /// A task's subtopology with its index in the plan.
    pub fn subtopology(&self, task: TaskKey) -> Option<(usize, &Subtopology)> {
        self.plan
            .subtopologies
            .iter()
            .enumerate()
            .find(|(_, one)| one.id as usize == task.subtopology)
    }

    pub fn topic(&self, index: usize) -> &str {
        self.plan.topics.get(index).map_or("", |topic| &topic.name)
    }

    pub fn is_kind(&self, topic: usize, kind: TopicKind) -> bool {
        self.plan.topics.get(topic).is_some_and(|it| it.kind == kind)
    }

    pub fn offset_reset(&self, topic: &str) -> OffsetReset {
        let is_internal =
            self.plan.topics.iter().any(|it| it.name == topic && it.kind != TopicKind::External);
        if is_internal { OffsetReset::Earliest } else { self.settings.consumer.offset_reset }
    }

    pub fn has_global_tables(&self) -> bool {
        self.plan.stores.iter().any(|store| store.global)
    }

    /// Closes the application. The first error counts.
    pub fn fail(&self, error: StreamsError) {
        self.failure.lock().get_or_insert(error);
        self.control.close();
    }
}

/// The tasks that the group wants a worker to have.
#[derive(Clone, Default)]
pub(super) struct Assignment {
    /// Grows with each change of the tasks.
    pub version: u64,
    /// The version that the worker has carried out.
    pub confirmed: u64,
    /// Grows when the tasks are lost. A worker must not commit the work of an earlier session.
    pub session: u64,
    pub is_settled: bool,
    pub active: Tasks,
    pub standby: Tasks,
    pub member: Option<GroupMember>,
}

impl Assignment {
    fn suspend(&mut self) {
        self.standby.append(&mut self.active);
        self.is_settled = false;
    }
}

/// A read of a store. The owner of the task answers it between two transactions.
pub(super) struct Query {
    pub task: TaskKey,
    pub store: usize,
    pub lookup: Lookup,
    pub freshness: Freshness,
    pub reply: oneshot::Sender<Result<Page, ReadError>>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Freshness {
    /// Only the running task answers.
    Current,
    /// A standby answers too.
    MayLag,
}

/// The rows that a read asks for.
#[derive(Clone, Debug)]
pub enum Lookup {
    /// The value or the windows of a key. The page does not repeat the key.
    Key(Vec<u8>),
    /// The page that begins at this place. The first place is empty.
    From(Vec<u8>),
}

/// If the coordinator is silent for longer, the group may have evicted the member.
const UNANSWERED_MS_MAX: u64 = 5_000;

#[derive(Default)]
pub(super) struct Link {
    /// The worker's number, from 1.
    pub number: usize,
    pub assignment: Mutex<Assignment>,
    pub queries: Mutex<Vec<Query>>,
    /// The worker's tasks, while it waits for work. Lock it before `assignment`.
    pub idle: Mutex<Option<Idle>>,
    pub report: Mutex<Report>,
    /// Wakes the worker.
    pub worker: Notify,
    /// Wakes the member.
    pub member: Notify,
    /// The member sets it, and the worker clears it in each turn.
    pub is_silent: AtomicBool,
    /// The member expects new tasks until then.
    pub hurry_until_ms: AtomicU64,
    /// The time of the first call to the coordinator since its last answer.
    unanswered_since_ms: Mutex<Option<u64>>,
}

impl Link {
    pub fn new(number: usize) -> Self {
        Self { number, ..Self::default() }
    }

    /// Awaits a call, and notes whether the coordinator has answered it. `code` gives the answer's error code.
    pub async fn call<T, E>(
        &self,
        now_ms: u64,
        call: impl Future<Output = Result<T, E>>,
        code: fn(&T) -> i16,
    ) -> Result<T, E> {
        use ErrorCode::{CoordinatorLoadInProgress, CoordinatorNotAvailable, NotCoordinator};
        self.unanswered_since_ms.lock().get_or_insert(now_ms);
        let answer = call.await?;
        if !matches!(
            ErrorCode::from_code(code(&answer)),
            Some(NotCoordinator | CoordinatorNotAvailable | CoordinatorLoadInProgress)
        ) {
            *self.unanswered_since_ms.lock() = None;
        }
        Ok(answer)
    }

    pub fn is_unanswered(&self, now_ms: u64) -> bool {
        self.unanswered_since_ms.lock().is_some_and(|since| now_ms > since + UNANSWERED_MS_MAX)
    }

    /// Since when the coordinator has not answered, if the worker has tasks that another one could get.
    pub fn at_risk_since_ms(&self) -> Option<u64> {
        let has_tasks = !self.assignment.lock().active.is_empty();
        self.unanswered_since_ms.lock().filter(|_| has_tasks)
    }

    pub fn assign(&self, active: Tasks, standby: Tasks, member: Option<GroupMember>) {
        self.change(|it| {
            (it.active, it.standby, it.member, it.is_settled) = (active, standby, member, true)
        });
    }

    /// The worker commits, and keeps its tasks as standbys.
    pub fn suspend(&self) {
        self.change(Assignment::suspend);
    }

    /// The worker aborts, and keeps its tasks as standbys.
    pub fn lose(&self) {
        self.change(|it| {
            it.suspend();
            (it.session, it.member) = (it.session + 1, None);
        });
    }

    pub fn confirm(&self, version: u64) {
        self.assignment.lock().confirmed = version;
        self.member.notify_one();
    }

    pub fn is_confirmed(&self) -> bool {
        let assignment = self.assignment.lock();
        assignment.confirmed == assignment.version
    }

    /// Whether the worker has begun a turn since the last call.
    pub fn take_sign_of_life(&self) -> bool {
        let was_silent = self.is_silent.swap(true, Ordering::Relaxed);
        self.worker.notify_one();
        !was_silent
    }

    fn change(&self, change: impl FnOnce(&mut Assignment)) {
        let mut assignment = self.assignment.lock();
        change(&mut assignment);
        assignment.version += 1;
        self.worker.notify_one();
    }
}
