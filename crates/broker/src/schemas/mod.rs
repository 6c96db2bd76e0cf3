//! The I/O side of schema validation: sends the node's lookups to a schema registry, and logs rejected records.

mod registry;

use crate::shared::Shared;
use headwater_metadata::config::ServerConfig;
use headwater_node::{Lookup, Node, Outbox, Rejection};
use registry::Registry;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use tokio::sync::Notify;
use tokio::task::JoinSet;

/// The maximum number of concurrent schema registry lookups.
const LOOKUPS_MAX: usize = 16;

/// The prefix of the broker settings that configure its schema registry client.
const PREFIX: &str = "confluent.";

/// The schema registry client's settings, such as `schema.registry.url`, `basic.auth.user.info` and `ssl.*`.
type Settings = BTreeMap<String, String>;

/// A callback that waits until the in-process schema registry has bound its port, and returns the settings for
/// connecting to it.
pub type EmbeddedRegistry =
    Arc<dyn Fn() -> Pin<Box<dyn Future<Output = Settings> + Send>> + Send + Sync>;

/// The state that the other threads share with [`look_up`].
#[derive(Default)]
pub(crate) struct Lookups {
    pub are_due: Notify,
    pub failures: AtomicU64,
}

/// Validates and returns the broker's schema registry settings, or `None` if no registry URL is set. The error is a
/// message for the operator.
pub(crate) fn checked_settings(server: &ServerConfig) -> Result<Option<Settings>, String> {
    let given = server.given().iter();
    let settings: Settings = given
        .filter_map(|(name, text)| Some((name.strip_prefix(PREFIX)?.into(), text.trim().into())))
        .collect();
    if settings.get(registry::URL).is_none_or(String::is_empty) {
        return Ok(None);
    }
    Registry::new(&settings).map_err(|error| format!("{PREFIX}{}: {error}", registry::URL))?;
    Ok(Some(settings))
}

/// Starts the task that sends schema lookups, if the broker has a registry. A registry named in the broker's settings
/// takes precedence over the embedded one.
pub(crate) fn start(
    shared: &Arc<Shared>,
    server: &ServerConfig,
    embedded: Option<EmbeddedRegistry>,
    tasks: &mut JoinSet<()>,
) -> Result<(), String> {
    let own = checked_settings(server)?.map(|settings| -> EmbeddedRegistry {
        Arc::new(move || Box::pin(std::future::ready(settings.clone())))
    });
    if let Some(settings) = own.or(embedded) {
        shared.node.schema_cache().use_registry();
        tasks.spawn_local(look_up(Arc::clone(shared), settings));
    }
    Ok(())
}

async fn look_up(shared: Arc<Shared>, settings: EmbeddedRegistry) {
    let known = shared.node.schema_cache();
    let mut running: JoinSet<(Lookup, Result<bool, String>)> = JoinSet::new();
    // `kept` caches the registry client. After a failure the client is rebuilt, so that it reads renewed TLS stores.
    let (mut kept, mut is_failing) = (None, false);
    loop {
        while running.len() < LOOKUPS_MAX
            && let Some(lookup) = known.next_lookup()
        {
            let registry = match kept.take() {
                Some(registry) => Ok(registry),
                None => Registry::new(&settings().await),
            };
            kept = registry.clone().ok();
            running.spawn(async move {
                let response = async { registry?.is_registered(&lookup.query).await }.await;
                (lookup, response)
            });
        }
        let (lookup, response) = tokio::select! {
            Some(Ok(ended)) = running.join_next() => ended,
            () = shared.schema_lookups.are_due.notified() => continue,
        };
        match (&response, is_failing) {
            (Err(error), false) => tracing::warn!(
                error,
                "the schema registry does not answer; validated topics accept only schema ids that this broker knows"
            ),
            (Ok(_), true) => tracing::info!("the schema registry answers again"),
            _ => {}
        }
        is_failing = response.is_err();
        if is_failing {
            kept = None;
            shared.schema_lookups.failures.fetch_add(1, Relaxed);
        }
        let mut out = Outbox::new();
        known.complete_lookup(lookup, response.ok(), shared.clock.now(), &mut out);
        shared.deliver(&mut out);
    }
}

/// Logs the schema validation rejections whose warning is due at `now_ms`. Pass `u64::MAX` to log all pending ones.
pub(crate) fn log_rejections(node: &Node, now_ms: u64) {
    for rejection in node.schema_rejections().take_due(now_ms) {
        let Rejection { topic, unlogged, client, message, .. } = rejection;
        let (topic, records, error) = (&*topic, unlogged, message);
        tracing::warn!(topic, records, client, error, "schema validation has rejected records");
    }
}
