//! Keeps a record in the catalog for each query that is in the state ERROR on a server. `cluster health` reads it there,
//! because a query's group looks alive while the query restarts or another server runs it.
//!
//! The record names one failing server, which removes it when it recovers. Another failing server then writes its own.

use super::Slot;
use crate::catalogue::Content;
use crate::refusal::{Outcome, Refusal};
use crate::shared::Shared;
use headwater_sql_plan::Change;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub(crate) const FAILED: &str = "progress/failed/";
const VERSION: u32 = 1;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// A server removes the record of another one that it has not seen for so long. If that one still fails, it writes the
/// record again.
const UNSEEN_TIME_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Failure {
    version: u32,
    server: String,
}

impl Failure {
    pub fn is_known(&self) -> bool {
        self.version == VERSION
    }
}

pub(super) async fn publish(shared: &Shared) {
    let mut unseen_since = BTreeMap::new();
    loop {
        sleep(CHECK_INTERVAL).await;
        let (content, peers) = (shared.catalogue.now(), shared.queries.known_peers());
        let servers = content.failures.values().map(|failure| &failure.server);
        let unseen = servers.filter(|it| **it != shared.address && !peers.contains(*it));
        let since = |server| unseen_since.get(server).copied().unwrap_or_else(Instant::now);
        unseen_since = unseen.map(|it| (it.clone(), since(it))).collect::<BTreeMap<_, _>>();
        let gone = unseen_since.iter().filter(|(_, since)| since.elapsed() > UNSEEN_TIME_MAX);
        let gone: BTreeSet<String> = gone.map(|(server, _)| server.clone()).collect();
        if let Err(error) = store(shared, &gone).await {
            tracing::debug!(%error, "the states of the queries are not stored yet");
        }
    }
}

async fn store(shared: &Shared, gone: &BTreeSet<String>) -> Outcome {
    if changes(shared, &shared.catalogue.now(), gone)?.is_empty() {
        return Ok(());
    }
    let mut turn = shared.catalogue.turn().await;
    let changes = changes(shared, &*turn.begin().await?, gone)?;
    if !changes.is_empty() {
        turn.commit(changes).await?;
    }
    Ok(())
}

fn changes(shared: &Shared, content: &Content, gone: &BTreeSet<String>) -> Outcome<Vec<Change>> {
    let queries: BTreeSet<_> = content.catalog.queries().map(|query| &query.id).collect();
    let fails_here =
        |id: &str| shared.queries.slot(id).as_deref().map(Slot::state) == Some("ERROR");
    let own = Failure { version: VERSION, server: shared.address.clone() };
    let own = serde_json::to_vec(&own).map_err(Refusal::failed)?;
    let change = |id: &str, value| Change { key: format!("{FAILED}{id}"), value };
    let new = queries.iter().filter(|id| !content.failures.contains_key(**id) && fails_here(id));
    let over = content.failures.iter().filter(|(id, failure)| {
        let has_recovered = failure.server == shared.address && !fails_here(id);
        has_recovered || !queries.contains(id) || gone.contains(&failure.server)
    });
    let new = new.map(|id| change(id, Some(own.clone())));
    Ok(new.chain(over.map(|(id, _)| change(id, None))).collect())
}
