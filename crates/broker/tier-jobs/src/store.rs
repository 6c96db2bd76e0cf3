//! Opens the remote store for tiered storage, and periodically checks that it is usable and belongs to this cluster.

use super::health::{Cluster, Comparison, Health, UNPROVEN};
use super::pool::Pool;
use super::{Tier, needs_store};
use crate::drill::Gate;
use crate::host::Shared;
use headwater_metadata::config::{BrokerConfig, Layers, ServerConfig, Value};
use headwater_metadata::decide::check_nodes_support;
use headwater_metadata::version;
use headwater_node::Ownership;
use headwater_tier::{
    Access, Error, ErrorKind, Guard, OpenStore, Store, StoreSettings, check_current, check_store,
    open_file_store, renew,
};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

/// The broker's object store for tiered storage, if one is configured, and its health state.
#[derive(Default)]
pub struct Bucket {
    url: String,
    node_id: i32,
    store: Option<Arc<dyn Store>>,
    /// The same object as `store`.
    pub(super) gate: Option<Arc<Gate>>,
    /// Lock order: it is taken before the upload schedule.
    health: Mutex<Health>,
    /// Whether `Health::ownership` is `Assumed`, so that a write to a partition takes no lock for it.
    is_assumed: AtomicBool,
    /// Whether this broker has changed the store since the last tick.
    has_changed: AtomicBool,
    checks: Pool,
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
            is_read_only: false,
        };
        let open = |settings: &StoreSettings| match open_cloud {
            _ if settings.url.starts_with("file:") => open_file_store(settings),
            Some(open) => open(settings),
            None => Err(Error::new(
                ErrorKind::Misconfigured,
                "remote.log.storage.url must be file:///PATH in this program. For s3://, gs:// and az://, \
                 use a packaged program, or build it with the Cargo feature `cloud-storage`.",
            )),
        };
        let opened = Gate::open(&settings, text("scratch.url"), open);
        let gate = opened.map_err(|error| format!("tiered storage cannot be used: {error}"))?;
        let store: Arc<dyn Store> = gate.clone();
        let (url, node_id) = (settings.url, server.node_id.0);
        Ok(Self { url, node_id, store: Some(store), gate: Some(gate), ..Self::default() })
    }

    /// Returns the error from the object store's last health check, if it failed.
    pub(super) fn problem(&self) -> Option<Error> {
        self.health.lock().failure().cloned()
    }

    pub(super) fn access(&self) -> Option<Access> {
        self.health.lock().access()
    }

    pub(super) fn ownership(&self) -> Ownership {
        match self.store.is_none() || self.is_assumed.load(Relaxed) {
            true => Ownership::Assumed,
            false => self.health.lock().ownership(),
        }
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
        let health = self.bucket.health.lock();
        let unproven = || health.is_unproven().then(|| UNPROVEN.to_owned());
        health.problem().map(|error| error.message).or_else(unproven)
    }

    /// Whether this broker has found that the store is ahead of it.
    pub(super) fn needs_resume(&self) -> bool {
        let health = self.bucket.health.lock();
        health.access() == Some(Access::Outdated)
            || health.problem().is_some_and(|error| error.kind == ErrorKind::Outdated)
    }

    pub(super) fn is_store_up(&self) -> bool {
        let health = self.bucket.health.lock();
        health.access() == Some(Access::Write) && health.failure().is_none()
    }

    /// The store for work that checks [`Bucket::access`] itself.
    pub(super) fn guarded_store(&self) -> Result<Guard<'_>, Error> {
        Ok(Guard::new(&**self.store()?, self, &self.bucket.has_changed))
    }

    /// The store for work that writes. Fails unless this broker may write now.
    pub(super) fn guard(&self) -> Result<Guard<'_>, Error> {
        let health = self.bucket.health.lock();
        if health.access() == Some(Access::Write) {
            return self.guarded_store();
        }
        let waits =
            || Error::new(ErrorKind::Unavailable, "This broker is still checking the store.");
        Err(health.problem().unwrap_or_else(waits))
    }

    /// Like `guard`, but first checks the store on the calling thread.
    pub(super) fn guard_now(&self) -> Result<Guard<'_>, Error> {
        self.check_store_now()?;
        self.guard()
    }

    /// Checks now, on the calling thread, that the store works and that this cluster is its current owner.
    pub(super) fn check_store_now(&self) -> Result<(), Error> {
        let store = &**self.store()?;
        let number = self.bucket.health.lock().begin_read();
        let read = check_current(store, self).inspect_err(|_| self.forget_silence());
        if matches!(read, Ok(None)) {
            // An empty store has no owner that this broker could be a copy of.
            self.become_original();
        }
        let read = read.and_then(|stored| Ok((stored, self.is_original()?)));
        self.update_health(|health, now_ms, settings| {
            if health.end_read(number) {
                health.read(read.clone().map(drop), now_ms, settings);
                if let Ok((_, is_original)) = read {
                    health.prove(is_original, now_ms);
                }
            } else if read.is_err() {
                health.suspect(now_ms, settings);
            }
        });
        let (stored, is_original) = read?;
        let stored = stored.unwrap_or(0);
        self.with_node(|shared| self.observe_cluster(shared));
        let (may_write, wants_probe, renewal) = self.update_health(|health, now_ms, settings| {
            (health.may_write(), health.wants_probe(), health.renewal(stored, now_ms, settings))
        });
        if !may_write || !is_original {
            return Ok(());
        }
        let write = || {
            if wants_probe {
                check_store(store, self, self.bucket.node_id)?;
                self.bucket.health.lock().probed();
            }
            if let Some(above) = renewal {
                renew(store, self, above)?;
                self.with_node(|shared| self.observe_cluster(shared));
                self.bucket.health.lock().renewed();
            }
            Ok(())
        };
        let written = write();
        self.update_health(|health, now_ms, settings| {
            health.wrote(written.clone(), now_ms, settings)
        });
        written
    }

    /// Schedules an early health check if an error may affect the whole store.
    pub(super) fn suspect_store(&self, error: &Error) {
        if !matches!(error.kind, ErrorKind::Local | ErrorKind::Conflict | ErrorKind::Fenced) {
            self.update_health(|health, now_ms, settings| health.suspect(now_ms, settings));
        }
    }

    pub(super) fn tick_store(&self, shared: &Shared) {
        let image = &shared.node.view().image;
        if let Err(error) = self.store() {
            let is_needed = needs_store(image) && shared.node.server().is_broker();
            let mut health = self.bucket.health.lock();
            if is_needed && health.failure().is_none() {
                tracing::error!(%error, "the cluster has tiered topics");
            }
            return health.set_problem(is_needed.then_some(error));
        }
        // Older metadata would make this cluster look like an older copy.
        if shared.node.own_registration(image).is_none() {
            return;
        }
        self.observe_cluster(shared);
        self.tick_heartbeat(image);
        if self.update_health(|health, now_ms, settings| health.begin_check(now_ms, settings)) {
            self.run(&self.bucket.checks, 1, |tier| {
                // The result is in the health state.
                let _ = tier.check_store_now();
                tier.bucket.health.lock().end_check();
                tier.tick_soon();
            });
        }
    }

    fn observe_cluster(&self, shared: &Shared) {
        self.update_health(|health, now_ms, _| {
            // Take the image under the lock, so that no thread observes an older one after a newer one.
            let image = &shared.node.view().image;
            let generation = check_nodes_support(image, version::RECOVERY).ok();
            let generation = generation.map(|()| image.tier_store().map_or(0, |it| it.generation));
            let cluster = Cluster { needs_store: needs_store(image), generation };
            health.observe(cluster, self.bucket.has_changed.swap(false, Relaxed), now_ms);
            // A broker gets its partitions when it becomes active.
            let progress = || match image.is_active(shared.node.me()) {
                true => self.comparison(image, shared.node.me()),
                false => Comparison::Pending,
            };
            health.compare(progress, now_ms);
        });
    }

    /// Changes the health state, and then logs and applies the difference.
    fn update_health<T>(&self, change: impl FnOnce(&mut Health, u64, &BrokerConfig) -> T) -> T {
        let (now_ms, settings, url) = (self.now_ms(), self.settings(), self.url());
        let mut health = self.bucket.health.lock();
        let (access, before) = (health.access(), health.problem().map(|error| error.kind));
        let result = change(&mut health, now_ms, &settings);
        self.bucket.is_assumed.store(health.ownership() == Ownership::Assumed, Relaxed);
        let problem = health.problem();
        let has_recovered = before.is_some() && problem.is_none();
        if has_recovered {
            tracing::info!(url, "the store for tiered topics works again");
        } else if let Some(error) = problem.filter(|error| Some(error.kind) != before) {
            tracing::error!(
                url,
                %error,
                "the store for tiered topics cannot be used; local records are still served, and stay on disk"
            );
        }
        if health.access() != access || has_recovered {
            self.schedule(|schedule, out| match health.access() {
                Some(_) => schedule.resume(out),
                None => schedule.pause(),
            });
        }
        result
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
