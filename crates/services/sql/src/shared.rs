//! The things that all requests and queries of a server use.

use crate::budgets::Budgets;
use crate::catalogue::Catalogue;
use crate::config::SqlConfig;
use crate::log::ProcessingLog;
use crate::persistent::Queries;
use crate::refusal::{Outcome, Refusal};
use crate::session::Session;
use crate::statements::Commands;
use crate::throttle::Throttle;
use crate::topics::Topics;
use crate::transient::Pushes;
use headwater_client::AdminClient;
use headwater_http::{Authorizer, Forwarder};
use headwater_producer::Producer;
use headwater_sql_formats::Registry;
use headwater_sql_plan::pull::PlanCache;
use headwater_sql_plan::{Environment, Runtime};
use std::sync::Arc;
use tokio::sync::{Semaphore, watch};

pub(crate) struct Shared {
    pub config: SqlConfig,
    pub budgets: Budgets,
    pub admin: AdminClient,
    /// Writes inserted rows, and creates no topic.
    pub producer: Producer,
    /// Writes the processing log, whose topic the brokers may create again after a deletion.
    pub log_producer: Producer,
    pub cluster_id: String,
    pub catalogue: Catalogue,
    pub queries: Queries,
    pub pushes: Pushes,
    pub plans: PlanCache,
    pub scans: Arc<Semaphore>,
    pub commands: Commands,
    pub setting_warnings: Throttle,
    pub authorizer: Authorizer,
    pub log: ProcessingLog,
    /// For callers that may wait long.
    pub registry: Arc<dyn Registry>,
    pub forwarder: Forwarder,
    /// The scheme of all servers of the service.
    pub scheme: String,
    /// `HOST:PORT`, as the other servers know this one.
    pub address: String,
    /// It turns true or closes when the server stops.
    pub stopping: watch::Receiver<bool>,
}

impl Shared {
    /// For work on a thread of its own that passes on every update.
    pub fn runtime(&self, query: &str) -> Runtime {
        Runtime {
            functions: Arc::clone(&self.config.functions),
            registry: Arc::clone(&self.registry),
            log: self.log.of(query),
            cached: false,
        }
    }

    /// Lends `plan` the facts for one statement. The planner may block on the registry.
    pub fn with_environment<T>(
        &self,
        session: &Session,
        topics: &Topics,
        sequence: u64,
        plan: impl FnOnce(&Environment<'_>) -> T,
    ) -> T {
        plan(&Environment {
            functions: Arc::clone(&self.config.functions),
            registry: Arc::clone(&self.registry),
            settings: &session.settings,
            topics: &topics.iter().map(|(name, topic)| (name.clone(), topic.size)).collect(),
            sequence,
            now_ms: now_ms(),
        })
    }

    pub async fn stopped(&self) {
        drop(self.stopping.clone().wait_for(|stops| *stops).await);
    }
}

/// Runs work that may block.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Outcome<T> + Send + 'static,
) -> Outcome<T> {
    tokio::task::spawn_blocking(work).await.map_err(Refusal::failed)?
}

pub(crate) fn now_ms() -> i64 {
    headwater_client::environment::wall_time().as_millis().try_into().unwrap_or(i64::MAX)
}
