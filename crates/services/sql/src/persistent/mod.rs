//! The persistent queries on this server. Each server runs all of them, and their groups share the partitions.
//!
//! [`Queries::reconcile`] tells each query's task what the catalog wants, and `keeper` is that task.

mod cleanup;
mod creator;
mod failover;
pub(crate) mod failures;
mod folder;
mod keeper;
mod live_keys;
mod peers;
mod progress;
mod reset;
pub(crate) mod statistics;
pub(crate) mod warnings;
mod writers;

pub(crate) use cleanup::{clean_up, remove_ended};
pub use folder::check_state_dir;
pub(crate) use keeper::streams_config;
pub(crate) use progress::{check as check_progress, check_sink, renew_paused};

use crate::catalogue::{Content, Run};
use crate::config::SqlConfig;
use crate::shared::Shared;
use folder::Folder;
use futures_util::FutureExt;
use headwater_http::Principal;
use headwater_sql_formats::Registry;
use headwater_sql_plan::{Query, TableStore};
use headwater_streams::{StreamThreads, StreamsHandle, TaskPhase, TaskStatus};
use parking_lot::Mutex;
use peers::Peers;
use statistics::Statistics;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;
use tokio::task::JoinSet;

pub(crate) struct Queries {
    threads: StreamThreads,
    /// It gives up soon, because the queries share their threads.
    registry: Arc<dyn Registry>,
    tasks: Mutex<Tasks>,
    peers: Mutex<Peers>,
    folder: Folder,
}

#[derive(Default)]
struct Tasks {
    /// By the query's id.
    slots: BTreeMap<String, Arc<Slot>>,
    keepers: JoinSet<()>,
    is_closed: bool,
}

/// A query as the catalog has it.
pub(crate) struct Wanted {
    pub query: Query,
    /// `None` if its record is damaged.
    run: Option<Run>,
    pub store: OnceLock<Arc<TableStore>>,
    /// The warnings that the query has given on this server.
    warnings: watch::Sender<Vec<String>>,
}

impl Wanted {
    fn creator(&self) -> Option<&Principal> {
        self.run.as_ref()?.creator.as_ref().map(|user| &user.0)
    }
}

/// The link between a query's task and the rest of the server.
#[derive(Default)]
pub(crate) struct Slot {
    /// `None` ends the task.
    wanted: watch::Sender<Option<Arc<Wanted>>>,
    status: watch::Sender<Status>,
}

#[derive(Default)]
struct Status {
    /// The application that runs, with its query.
    running: Option<(StreamsHandle, Arc<Wanted>)>,
    /// The application has not run well since its last failure.
    has_failed: bool,
    /// The reason why the creator's permissions keep the query from running.
    denial: Option<String>,
    /// The newest comes last.
    failures: VecDeque<String>,
    /// The counts of the applications that have ended.
    ended: Statistics,
}

impl Status {
    fn end_run(&mut self) {
        if let Some((handle, _)) = self.running.take() {
            self.ended.merge(Statistics::counts_of(&handle.progress()));
        }
    }
}

impl Queries {
    pub fn new(config: &SqlConfig, registry: Arc<dyn Registry>) -> Result<Self, String> {
        let folder = Folder::open(config)?;
        let threads = StreamThreads::new(&config.streams).map_err(|error| error.to_string())?;
        Ok(Self { threads, registry, tasks: Mutex::default(), peers: Mutex::default(), folder })
    }

    /// Deletes the state of the queries that have ended while the server was away. No query may run yet.
    pub fn sweep(&self, content: &Content) {
        self.folder.keep_only(content.runs.values().map(|run| run.application.as_str()));
    }

    /// Starts, replaces and stops queries, so that they are those of the catalog. It does not wait for them.
    pub fn reconcile(shared: &Arc<Shared>) {
        let Tasks { slots, keepers, is_closed } = &mut *shared.queries.tasks.lock();
        if *is_closed {
            return;
        }
        while keepers.try_join_next().is_some() {}
        let content = shared.catalogue.now();
        let queries: BTreeMap<_, _> = content.catalog.queries().map(|it| (&it.id, it)).collect();
        for (_, slot) in slots.iter().filter(|(id, _)| !queries.contains_key(id)) {
            slot.wanted.send_if_modified(|wanted| wanted.take().is_some());
        }
        for (id, query) in queries {
            let slot = slots.entry(id.clone()).or_insert_with(|| {
                let slot = Arc::<Slot>::default();
                keepers
                    .spawn(keeper::keep(Arc::clone(shared), id.clone(), Arc::clone(&slot)).boxed());
                slot
            });
            let run = content.runs.get(id);
            if !slot.wanted().is_some_and(|it| it.query == *query && it.run.as_ref() == run) {
                let (query, run, (store, warnings)) =
                    (query.clone(), run.cloned(), Default::default());
                let wanted = Wanted { query, run, store, warnings };
                slot.wanted.send_replace(Some(Arc::new(wanted)));
            }
        }
    }

    pub fn slot(&self, id: &str) -> Option<Arc<Slot>> {
        self.tasks.lock().slots.get(id).cloned()
    }

    fn handles(&self) -> Vec<StreamsHandle> {
        self.tasks.lock().slots.values().filter_map(|slot| slot.handle()).collect()
    }

    pub fn reachable_peers(&self) -> BTreeSet<String> {
        self.peers.lock().reachable()
    }

    /// The other servers in the queries' groups, and former members that are still reachable.
    pub fn known_peers(&self) -> BTreeSet<String> {
        self.handles().iter().flat_map(StreamsHandle::peers).chain(self.reachable_peers()).collect()
    }

    /// Whether queries run here, and none of their groups has or had this server.
    pub async fn is_stranger(&self, server: &str) -> bool {
        if self.known_peers().contains(server) {
            return false;
        }
        let handles = self.handles();
        for handle in &handles {
            if handle.has_peer(server).await {
                return false;
            }
        }
        !handles.is_empty()
    }

    /// Has all queries commit and leave their groups. They keep their files.
    pub async fn close(&self) {
        let mut keepers = {
            let mut tasks = self.tasks.lock();
            tasks.is_closed = true;
            tasks.slots.values().for_each(|slot| drop(slot.wanted.send_replace(None)));
            std::mem::take(&mut tasks.keepers)
        };
        while keepers.join_next().await.is_some() {}
    }

    /// Waits until the queries are dropped, so that another server can use their folder.
    pub fn dropped(&self) -> impl Future<Output = ()> + use<> {
        let mut held = self.folder.held.subscribe();
        async move { drop(held.changed().await) }
    }

    pub fn abort(&self) {
        let mut tasks = self.tasks.lock();
        tasks.is_closed = true;
        tasks.keepers.abort_all();
    }
}

impl Slot {
    pub fn wanted(&self) -> Option<Arc<Wanted>> {
        self.wanted.borrow().clone()
    }

    pub fn handle(&self) -> Option<StreamsHandle> {
        self.status.borrow().running.as_ref().map(|it| it.0.clone())
    }

    /// `None` also while a failed query restarts: its rows are old, and it may fail at the same record again.
    pub fn healthy_handle(&self) -> Option<StreamsHandle> {
        self.handle().filter(|_| !self.status.borrow().has_failed)
    }

    /// The state by ksqlDB's name.
    pub fn state(&self) -> &'static str {
        let is_paused = self.wanted().is_some_and(|it| it.query.paused);
        let status = self.status.borrow();
        match () {
            () if is_paused => "PAUSED",
            () if status.has_failed || status.denial.is_some() => "ERROR",
            () => "RUNNING",
        }
    }

    fn statistics(&self) -> Statistics {
        let status = self.status.borrow();
        let mut all = status.ended.clone();
        if let Some((handle, _)) = &status.running {
            // An application knows no lag until it has tasks, and they have asked for their offsets.
            let tasks = handle.tasks();
            let has_asked = |it: &TaskStatus| {
                it.phase != TaskPhase::Restoring || it.lag > 0 || it.remaining > 0
            };
            all.merge(match !tasks.is_empty() && tasks.iter().all(has_asked) {
                true => Statistics::of_running(handle.progress()),
                false => Statistics::counts_of(&handle.progress()),
            });
        }
        all
    }

    /// The reason for the state `ERROR`.
    pub fn current_failure(&self) -> Option<String> {
        let status = self.status.borrow();
        status.denial.as_ref().or(status.failures.back().filter(|_| status.has_failed)).cloned()
    }

    fn is_denied(&self) -> bool {
        self.status.borrow().denial.is_some()
    }

    pub fn failures(&self) -> Vec<String> {
        let status = self.status.borrow();
        status.failures.iter().chain(&status.denial).cloned().collect()
    }

    /// Waits until no application runs that the catalog no longer wants.
    pub async fn stopped(&self) {
        let is_wanted = |ran: &Arc<Wanted>| self.wanted().is_some_and(|it| Arc::ptr_eq(&it, ran));
        let is_so = |status: &Status| status.running.as_ref().is_none_or(|it| is_wanted(&it.1));
        drop(self.status.subscribe().wait_for(is_so).await);
    }
}

/// Keeps the queries in step with the catalog and with the other servers.
pub(crate) async fn follow(shared: Arc<Shared>) {
    tokio::join!(
        follow_catalogue(&shared),
        failures::publish(&shared),
        failover::watch_peers(&shared),
        failover::request_standbys(&shared)
    );
}

async fn follow_catalogue(shared: &Arc<Shared>) {
    let mut content = shared.catalogue.content.clone();
    loop {
        Queries::reconcile(shared);
        if content.changed().await.is_err() {
            return;
        }
    }
}
