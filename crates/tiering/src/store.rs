//! Opens the remote store for tiered storage, and periodically checks that it is usable and belongs to this cluster.

use super::pool::Pool;
use super::{Tier, backoff_ms};
use headwater_metadata::config::{Layers, ServerConfig, Value};
use headwater_tier::internal::{
    Error, ErrorKind, OpenStore, Store, StoreSettings, check_owner, check_store, open_file_store,
};
use parking_lot::Mutex;
use std::sync::Arc;

/// The interval between health checks of a working store, and also a check's timeout.
const CHECK_EVERY_MS: u64 = 60_000;

/// The broker's object store for tiered storage, if one is configured, and its health state.
#[derive(Default)]
pub struct Bucket {
    url: String,
    node_id: i32,
    store: Option<Arc<dyn Store>>,
    health: Mutex<Health>,
    checks: Pool,
}

#[derive(Default)]
struct Health {
    /// Whether the store has passed `check_store`. Any later error except unavailability resets this.
    is_checked: bool,
    problem: Option<Error>,
    failures: u32,
    due_ms: u64,
    running_since_ms: Option<u64>,
}

impl Bucket {
    /// Opens the store without sending a request.
    ///
    /// # Errors
    /// The settings are invalid. The error is a message for the operator.
    pub fn open(server: &ServerConfig, open_cloud: Option<OpenStore>) -> Result<Self, String> {
        let layers = Layers::at_start(server);
        let text = |name: &str| {
            let text = layers.text(&format!("remote.log.storage.{name}"))?.trim();
            (!text.is_empty()).then(|| text.to_owned())
        };
        let is_enabled =
            layers.value("remote.log.storage.system.enable") == Some(Value::Bool(true));
        if !is_enabled || !server.is_broker() {
            return Ok(Self::default());
        }
        let Some(url) = text("url") else {
            tracing::warn!("tiered storage stays off, because remote.log.storage.url is not set");
            return Ok(Self::default());
        };
        let settings = StoreSettings {
            url,
            endpoint: text("endpoint"),
            region: text("region"),
            access_key_id: text("access.key.id"),
            secret_access_key: text("secret.access.key"),
            options: text("options"),
        };
        let opened = match open_cloud {
            _ if settings.url.starts_with("file:") => open_file_store(&settings),
            Some(open) => open(&settings),
            None => Err(Error::new(
                ErrorKind::Misconfigured,
                "remote.log.storage.url must be file:///PATH in this program. For s3://, gs:// and az://, \
                 use a packaged program, or build it with the Cargo feature `cloud-storage`.",
            )),
        };
        let store = opened.map_err(|error| format!("tiered storage cannot be used: {error}"))?;
        let (url, node_id) = (settings.url, server.node_id.0);
        Ok(Self { url, node_id, store: Some(store), ..Self::default() })
    }

    /// Returns the error from the object store's last health check, if it failed.
    pub(super) fn problem(&self) -> Option<Error> {
        self.health.lock().problem.clone()
    }
}

impl Tier {
    pub(super) fn store(&self) -> Result<&Arc<dyn Store>, Error> {
        self.bucket.store.as_ref().ok_or_else(|| {
            Error::new(
                ErrorKind::Misconfigured,
                "This broker has no store for tiered topics. Set remote.log.storage.system.enable=true \
                 and remote.log.storage.url, and restart it.",
            )
        })
    }

    /// The store's URL, or an empty string if the broker has no store.
    pub(super) fn url(&self) -> &str {
        &self.bucket.url
    }

    pub(super) fn store_problem(&self) -> Option<String> {
        self.bucket.problem().map(|error| error.message)
    }

    pub(super) fn is_store_up(&self) -> bool {
        let health = self.bucket.health.lock();
        health.is_checked && health.problem.is_none()
    }

    /// Checks now, on the calling thread, that the store works and belongs to this cluster.
    pub(super) fn check_store_now(&self) -> Result<(), Error> {
        let checked = check_store(&**self.store()?, self.cluster_id(), self.bucket.node_id);
        self.record_check(checked.clone());
        checked
    }

    /// Schedules an early health check if an error may affect the whole store.
    pub(super) fn suspect_store(&self, error: &Error) {
        if matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Misconfigured) {
            let soon_ms = self.now_ms().saturating_add(backoff_ms(&self.settings(), 1));
            let mut health = self.bucket.health.lock();
            if health.problem.is_none() {
                health.due_ms = health.due_ms.min(soon_ms);
            }
        }
    }

    pub(super) fn tick_store(&self, is_needed: bool) {
        let (now_ms, mut health) = (self.now_ms(), self.bucket.health.lock());
        if let Err(error) = self.store() {
            if is_needed && health.problem.is_none() {
                tracing::error!(%error, "the cluster has tiered topics");
            }
            health.problem = is_needed.then_some(error);
        } else if let Some(since_ms) = health.running_since_ms {
            if now_ms >= since_ms + CHECK_EVERY_MS {
                health.running_since_ms = Some(now_ms);
                drop(health);
                let text = "The store has not answered a check for a minute.";
                self.record_check(Err(Error::new(ErrorKind::Unavailable, text)));
            }
        } else if now_ms >= health.due_ms {
            health.running_since_ms = Some(now_ms);
            let is_checked = health.is_checked;
            self.run(&self.bucket.checks, 1, move |tier| {
                match tier.store() {
                    Ok(store) if is_checked => {
                        tier.record_check(check_owner(&**store, tier.cluster_id()))
                    }
                    _ => drop(tier.check_store_now()),
                }
                tier.bucket.health.lock().running_since_ms = None;
            });
        }
    }

    fn record_check(&self, checked: Result<(), Error>) {
        let (now_ms, settings, url) = (self.now_ms(), self.settings(), self.url());
        let mut health = self.bucket.health.lock();
        let was_up = health.is_checked && health.problem.is_none();
        let before = health.problem.take();
        let pause_ms = match checked {
            Ok(()) => {
                if before.is_some() {
                    tracing::info!(url, "the store for tiered topics works again");
                }
                (health.is_checked, health.failures) = (true, 0);
                CHECK_EVERY_MS
            }
            Err(error) => {
                if before.is_none_or(|known| known.kind != error.kind) {
                    tracing::error!(
                        url,
                        %error,
                        "the store for tiered topics cannot be used; local records are still served, and stay on disk"
                    );
                }
                health.is_checked &= error.kind == ErrorKind::Unavailable;
                health.failures = health.failures.saturating_add(1);
                health.problem = Some(error);
                backoff_ms(&settings, health.failures).min(settings.remote_task_interval_ms)
            }
        };
        health.due_ms = now_ms.saturating_add(pause_ms);
        if !health.is_checked {
            self.schedule(|schedule, _| schedule.pause());
        } else if !was_up && health.problem.is_none() {
            self.schedule(|schedule, out| schedule.resume(out));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(is_enabled: &str, url: &str) -> Result<bool, String> {
        let server = ServerConfig::embedded()
            .set("remote.log.storage.system.enable", is_enabled)
            .set("remote.log.storage.url", url);
        Bucket::open(&server.build().unwrap(), None).map(|bucket| bucket.store.is_some())
    }

    #[test]
    fn only_a_url_that_the_program_cannot_use_is_an_error() {
        assert_eq!(open("true", "file:///not/mounted"), Ok(true));
        assert_eq!(open("true", ""), Ok(false));
        assert_eq!(open("false", "s3://bucket"), Ok(false));
        let error = open("true", "s3://me:hunter2@bucket").unwrap_err();
        assert!(error.contains("`cloud-storage`") && !error.contains("hunter2"), "{error}");
    }
}
