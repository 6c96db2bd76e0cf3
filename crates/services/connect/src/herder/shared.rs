//! The state that the herder's tasks share, and their start and stop.

use super::Herder;
use super::leader::Leader;
use super::member::Member;
use super::reporter::{self, Reports};
use crate::config::{Mode, WorkerConfig};
use crate::storage::Log;
use crate::storage::config::Configs;
use crate::storage::status::Statuses;
use crate::task::{Runtime, TaskHandle};
use futures_util::FutureExt;
use headwater_client::AdminClient;
use headwater_http::{Endpoint, PeerGroup, StartError, StoredState};
use headwater_state_topic::Fencing;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::task::JoinSet;

/// The changes that wait for the leader's task. Further requests wait for a place.
const JOBS_MAX: usize = 64;

/// This worker's place in the group. It stays during a rebalance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// It is no member, for this reason.
    Outside(String),
    /// Each assignment has a new `round`.
    Leader { round: u64 },
    /// The leader has this URL.
    Follower(String),
}

pub(super) struct Shared {
    pub configs: Log<Configs>,
    pub statuses: Log<Statuses>,
    pub runtime: Runtime,
    pub budget: StoredState,
    pub reports: Reports,
    /// The tasks of this worker, by connector and number.
    pub handles: Mutex<BTreeMap<(String, usize), TaskHandle>>,
    pub role: watch::Sender<Role>,
    pub peers: PeerGroup,
    /// The connectors that may have a task on some worker.
    pub active: watch::Sender<BTreeSet<String>>,
    /// The leader asks for a new election.
    pub doubts: Notify,
    /// The leader cannot honour the worker's settings on this cluster.
    pub fault: watch::Sender<Option<StartError>>,
    pub worker_id: String,
    /// The URL of the worker's registry, if that is on the worker's node.
    pub node_registry: Option<String>,
    /// A source's tasks start only after the leader has fenced the earlier ones.
    pub fences: bool,
    pub tracks_topics: bool,
    pub resets_topics: bool,
}

impl Shared {
    /// Tells the tasks which registries the workers have announced.
    pub fn update_node_registries(&self) {
        if let Some(own) = &self.node_registry {
            // The topic may still have this worker's URL from before its restart.
            self.statuses.read(|it| {
                let others = it.other_registries(&self.worker_id);
                self.runtime.set_node_registries(others.chain([own.clone()]));
            });
        }
    }
}

/// The herder's tasks. If it is dropped, they end at once.
pub(crate) struct Crew {
    shared: Arc<Shared>,
    leader: JoinSet<()>,
    member: JoinSet<()>,
    reporter: JoinSet<()>,
    /// It is dropped after the tasks, so a dropped crew begins no clean stop.
    stop: oneshot::Sender<()>,
    /// The outcome of the first attempt to join the group.
    joined: Option<oneshot::Receiver<Result<(), StartError>>>,
}

impl Crew {
    /// Loads the configs and the statuses, and begins to join the group. `own` is the address for other workers.
    pub(crate) async fn start(
        config: &WorkerConfig,
        runtime: Runtime,
        own: &Endpoint,
        cluster_id: &str,
    ) -> Result<(Self, Herder), StartError> {
        let failed =
            |error: headwater_state_topic::Error| StartError::new(&error, !error.is_timeout());
        let empty = Configs::of_cluster(cluster_id);
        let (configs, statuses) = match &config.mode {
            Mode::Standalone { .. } => (Log::in_memory(empty), Log::in_memory(Statuses::default())),
            Mode::Distributed { config: configs, status, .. } => tokio::try_join!(
                Log::open(&config.connect, configs.clone(), empty),
                Log::open_as_found(&config.connect, status.clone()),
            )
            .map_err(failed)?,
        };
        let status_writer = statuses.writer(Fencing::none()).await.map_err(failed)?;
        let url = own.to_string();
        let worker_id = url.split_once("://").map_or(&*url, |(_, address)| address).to_owned();
        let shared = Arc::new(Shared {
            configs,
            statuses,
            node_registry: runtime.registry_on(&own.host),
            runtime,
            budget: crate::memory::budget(config),
            reports: Reports::new(&worker_id),
            handles: Mutex::default(),
            role: watch::Sender::new(Role::Outside("The worker is joining its group.".to_owned())),
            peers: PeerGroup::new(AdminClient::on(config.connect.client()), &config.group_id),
            active: watch::Sender::default(),
            doubts: Notify::new(),
            fault: watch::Sender::new(None),
            worker_id,
            fences: config.fences,
            tracks_topics: config.tracks_topics,
            resets_topics: config.resets_topics,
        });
        shared.update_node_registries();
        let ((jobs, queue), (stop, stopped)) = (mpsc::channel(JOBS_MAX), oneshot::channel());
        let (has_joined, joined) = oneshot::channel();
        let (mut leader, mut member, mut reporter) =
            (JoinSet::new(), JoinSet::new(), JoinSet::new());
        reporter.spawn(reporter::run(shared.clone(), status_writer).boxed());
        leader.spawn(Leader::new(shared.clone(), config).run(queue).boxed());
        member.spawn(Member::new(shared.clone(), config, url, has_joined).run(stopped).boxed());
        let herder = Herder { shared: shared.clone(), jobs };
        Ok((Self { shared, stop, leader, member, reporter, joined: Some(joined) }, herder))
    }

    /// Waits until the worker has its first assignment, or the group has refused it.
    pub(crate) async fn joined(&mut self) -> Result<(), StartError> {
        let Some(joined) = self.joined.take() else { return Ok(()) };
        joined.await.unwrap_or_else(|_| Err(StartError::new("the worker has stopped", false)))
    }

    /// Waits until the worker cannot follow one of its topics any more, or cannot lead as its settings demand.
    pub(crate) async fn failed(&self) -> StartError {
        let mut faults = self.shared.fault.subscribe();
        let fault = async { faults.wait_for(Option::is_some).await.ok()?.clone() };
        tokio::select! {
            Some(fault) = fault => fault,
            error = self.shared.configs.failed() => StartError::new(error, false),
            error = self.shared.statuses.failed() => StartError::new(error, false),
        }
    }

    /// Stops this worker's tasks, hands them to the others, and leaves the group. Each step is bounded in time.
    pub(crate) async fn shutdown(mut self) {
        self.leader.shutdown().await;
        self.shared.reports.set_cleans(false);
        drop(self.stop);
        self.member.join_next().await;
        self.reporter.shutdown().await;
        tokio::join!(self.shared.configs.close(), self.shared.statuses.close());
    }
}
