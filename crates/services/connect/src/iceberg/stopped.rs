//! Checks the built-in tables whose connectors are stopped.
//!
//! A task notices at its start that the cluster was restored from a backup. A stopped connector has no task, and by the
//! time it resumes, retention may have removed the records that show the restore.

use super::config::{HELD, is_managed};
use crate::herder::Herder;
use crate::task::Runtime;
use futures_util::{StreamExt, stream};
use headwater_connector::Properties;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The leader looks so often for tables that need a check.
const ROUND_INTERVAL: Duration = Duration::from_secs(2);
/// A worker can outlive a restore of its brokers, so it repeats each check.
const CHECK_INTERVAL: Duration = Duration::from_secs(600);
const RETRY_INTERVAL: Duration = Duration::from_secs(20);
const CHECKS_AT_ONCE: usize = 8;

/// Runs until it is dropped.
pub(crate) async fn check_stopped_tables(herder: Herder, runtime: Runtime) {
    let mut due = BTreeMap::new();
    loop {
        let mut stopped = stopped_tables(&herder);
        due.retain(|name, at| stopped.contains_key(name) && Instant::now() < *at);
        stopped.retain(|name, _| !due.contains_key(name));
        let checks = stream::iter(stopped).map(|it| check(&runtime, it));
        due.extend(checks.buffer_unordered(CHECKS_AT_ONCE).collect::<Vec<_>>().await);
        sleep(ROUND_INTERVAL).await;
    }
}

/// Gives the time of the connector's next check.
async fn check(runtime: &Runtime, (connector, config): (String, Properties)) -> (String, Instant) {
    // A deposed leader looks like a backup for a moment, and only a check before retention can disprove that.
    let is_in_doubt = runtime.check_table(&config).await.unwrap_or_else(|error| {
        tracing::warn!(connector, %error, "the worker cannot check the table of a stopped connector");
        error.is_transient()
    });
    (connector, Instant::now() + if is_in_doubt { RETRY_INTERVAL } else { CHECK_INTERVAL })
}

/// The configs by connector. Only the leader has any.
fn stopped_tables(herder: &Herder) -> BTreeMap<String, Properties> {
    let names =
        herder.connectors().into_iter().filter(|it| herder.is_leader() && herder.is_stopped(it));
    let all = names.filter_map(|name| Some((herder.connector(&name)?.config, name)));
    all.filter(|(it, _)| is_managed(it) && !it.contains_key(HELD))
        .map(|(it, name)| (name, it))
        .collect()
}
