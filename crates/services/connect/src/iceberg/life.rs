//! Shows in the warehouse that this cluster runs, and describes the cluster for the decision about a table's owner.
//!
//! Every worker shows life for all tables of its cluster, so a rebalance or a stopped connector causes no gap. A worker
//! whose brokers do not answer shows none, because it must not hold up a failover.

use super::catalog::Catalog;
use super::config::{HELD, TABLES, is_managed};
use crate::herder::Herder;
use crate::task::admin_error;
use headwater_client::{AdminClient, MetadataRequestFor};
use headwater_connector::internal::{Presence, Warehouse};
use headwater_connector::{Error, Properties};
use headwater_types::drill::is_drill;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, UNIX_EPOCH};
use tokio::time::{MissedTickBehavior, interval, timeout};

/// A worker shows life so often. Other clusters rely on it, so no release may raise it.
const INTERVAL: Duration = Duration::from_secs(4);
/// An owner that has missed three signs is gone.
const SILENCE: Duration = Duration::from_secs(14);
/// A worker remembers so many leaders of its group.
const LEADERS_MAX: usize = 16;

/// The facts that tell this worker's cluster from a copy. The tasks share them.
#[derive(Default)]
pub(crate) struct Identity {
    anchors: BTreeSet<String>,
    leaders: Mutex<Vec<String>>,
    /// The worker may not read the group of requests, so it asks only for a refused table.
    pub is_denied: AtomicBool,
}

impl Identity {
    /// A worker on a node has that node's `log_directory`. This call blocks.
    pub fn new(log_directory: Option<&Path>, bootstrap: &str, is_standalone: bool) -> Self {
        let anchors = match log_directory {
            Some(directory) => BTreeSet::from_iter(directory_id(directory)),
            None => host_names(bootstrap),
        };
        let own = format!("{}-{}", std::process::id(), jiff::Timestamp::now());
        let leaders = Mutex::new(Vec::from_iter(is_standalone.then_some(own)));
        Self { anchors, leaders, ..Self::default() }
    }

    pub fn note_leader(&self, member_id: &str) {
        let mut leaders = self.leaders.lock();
        leaders.retain(|it| it != member_id);
        if leaders.len() == LEADERS_MAX {
            leaders.remove(0);
        }
        leaders.push(member_id.to_owned());
    }

    pub async fn presence(&self, admin: &AdminClient) -> Result<Presence, Error> {
        let refreshed = admin.client().refresh(&MetadataRequestFor::NoTopics).await;
        refreshed.map_err(|error| admin_error(&error.into()))?;
        let cluster = admin.client().cluster();
        let cluster_id = cluster.cluster_id().filter(|it| !is_drill(it));
        let cluster_id = cluster_id.ok_or_else(|| Error::transient("the cluster is a drill"))?;
        let brokers = cluster.brokers().map(|it| (it.id.0, format!("{}:{}", it.host, it.port)));
        Ok(Presence {
            cluster_id: cluster_id.to_owned(),
            brokers: brokers.collect(),
            anchors: self.anchors.clone(),
            leaders: self.leaders.lock().clone(),
            silence: SILENCE,
        })
    }
}

/// A volume keeps it on another machine, but a copy of the files gets a new one.
fn directory_id(directory: &Path) -> Option<String> {
    let metadata = directory.metadata().ok()?;
    let created = metadata.created().ok()?.duration_since(UNIX_EPOCH).ok()?;
    Some(format!("directory {} {}", metadata.ino(), created.as_nanos()))
}

/// The names in `bootstrap.servers`, apart from those that every machine has.
fn host_names(bootstrap: &str) -> BTreeSet<String> {
    let hosts = bootstrap.split(',').filter_map(|it| Some(it.trim().rsplit_once(':')?.0));
    let hosts = hosts.filter_map(|it| it.rsplit("://").next());
    let is_name =
        |it: &&str| *it != "localhost" && it.trim_matches(['[', ']']).parse::<IpAddr>().is_err();
    hosts.filter(is_name).map(|it| format!("host {it}")).collect()
}

/// The loop of a worker that has the built-in catalog.
pub(crate) struct Life {
    pub catalog: Catalog,
    pub warehouse: Arc<dyn Warehouse>,
    pub admin: AdminClient,
    pub herder: Herder,
}

impl Life {
    /// Runs until it is dropped.
    pub async fn run(self) {
        let (mut ticks, mut has_failed) = (interval(INTERVAL), false);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let late =
                |_| Err(Error::transient("the brokers or the store have not answered in time"));
            let failure = timeout(INTERVAL * 2, self.show()).await.unwrap_or_else(late).err();
            if let Some(error) = failure.as_ref().filter(|_| !has_failed) {
                tracing::warn!(%error, "the worker cannot show life, so another cluster may take its tables over");
            }
            has_failed = failure.is_some();
        }
    }

    async fn show(&self) -> Result<(), Error> {
        let names = self.herder.connectors().into_iter();
        let configs = names.filter_map(|name| Some(self.herder.connector(&name)?.config));
        let is_wanted = |it: &Properties| {
            is_managed(it) && !it.contains_key(HELD) && self.catalog.check_warehouse(it).is_ok()
        };
        let tables =
            Vec::from_iter(configs.filter(is_wanted).filter_map(|mut it| it.remove(TABLES)));
        if tables.is_empty() {
            return Ok(());
        }
        self.warehouse.show_life(&self.catalog.identity.presence(&self.admin).await?, &tables).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_hosts_outlive_a_change_of_addresses() {
        let names = host_names("localhost:1, SSL://kafka.shop:2,10.0.0.1:3,[::1]:4");
        assert_eq!(Vec::from_iter(names), ["host kafka.shop"]);
    }
}
