//! Probes the other servers, evicts a dead one from the queries' groups, and asks the groups for standbys.
//!
//! The brokers would notice a crash only after the session timeout, and by default a streams group allows none below 45 s.

use crate::config::STANDBYS;
use crate::shared::Shared;
use futures_util::future::join_all;
use headwater_client::admin::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, ConfigResourceKind,
};
use headwater_streams::StreamsHandle;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// It is also the timeout of a probe.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// By then the sessions have timed out.
const EVICTION_TIME_MAX: Duration = Duration::from_secs(45);

pub(super) async fn watch_peers(shared: &Shared) {
    let (queries, mut evictions) = (&shared.queries, Vec::new());
    loop {
        let probes = join_all(queries.known_peers().into_iter().map(probe));
        let round = sleep(PROBE_INTERVAL);
        let probes = probes.await;
        let dead = queries.peers.lock().step(probes);
        for server in dead {
            tracing::warn!(server, "a server is unreachable; the others take its partitions");
            let mut tasks = JoinSet::new();
            for handle in queries.handles() {
                tasks.spawn(timeout(EVICTION_TIME_MAX, evict(handle, vec![server.clone()])));
            }
            evictions.push((server, tasks));
        }
        // A retry must not evict a server that has come back.
        let reachable = queries.reachable_peers();
        evictions.retain_mut(|(server, tasks)| {
            while tasks.try_join_next().is_some() {}
            !tasks.is_empty() && !reachable.contains(server)
        });
        round.await;
    }
}

/// The peer's kernel accepts the connection, so a busy server does not look dead.
async fn probe(peer: String) -> (String, bool) {
    let outcome = timeout(PROBE_INTERVAL, TcpStream::connect(peer.as_str())).await;
    (peer, matches!(outcome, Ok(Ok(_))))
}

/// It retries, because the group's coordinator may have died on the same machine.
async fn evict(handle: StreamsHandle, dead: Vec<String>) {
    let mut has_failed = false;
    while let Err(error) = handle.evict(&dead).await {
        if !std::mem::replace(&mut has_failed, true) {
            tracing::info!(%error, "cannot evict a server from a query's group yet");
        }
        sleep(PROBE_INTERVAL).await;
    }
}

/// A streams group ignores the setting of its members, so the server copies it to the group of each query.
pub(super) async fn request_standbys(shared: &Shared) {
    let Some(count) = &shared.config.standbys else { return };
    let (mut content, mut before) = (shared.catalogue.content.clone(), BTreeSet::<String>::new());
    loop {
        let mut now: BTreeSet<_> =
            shared.catalogue.now().runs.values().map(|run| run.application.clone()).collect();
        let mut call = AlterConfigs { resources: Default::default(), validate_only: false };
        for group in now.symmetric_difference(&before) {
            let operation = match now.contains(group) {
                true => ConfigOperation::Set(count.trim().to_owned()),
                false => ConfigOperation::Delete,
            };
            let group = ConfigResource { kind: ConfigResourceKind::Group, name: group.clone() };
            let change = ConfigChange { name: format!("streams.{STANDBYS}"), operation };
            call.resources.insert(group, vec![change]);
        }
        for (group, outcome) in shared.admin.alter_configs(call).await {
            if let Err(error) = outcome {
                tracing::warn!(group = group.name, %error, "cannot set the standbys of a streams group");
                now.remove(&group.name);
            }
        }
        before = now;
        if content.changed().await.is_err() {
            return;
        }
    }
}
