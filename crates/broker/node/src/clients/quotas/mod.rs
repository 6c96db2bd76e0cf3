//! Client quotas (KIP-13, KIP-124, KIP-219, KIP-599, KIP-612). Each broker measures usage independently.
//!
//! Clients that share a quota share a [`Meter`], which tracks their usage. Each connection caches its meters in a
//! [`Throttle`], so a request takes no broker-wide lock. In a cluster without quotas no connection has a throttle.

mod bucket;
mod throttle;

pub use bucket::QuotaUsage;
pub(crate) use throttle::{Excess, Throttle};

use crate::node::Node;
use bucket::{Bucket, Limit};
use headwater_metadata::config::BrokerConfig;
use headwater_metadata::extension::{QuotaEntity, QuotaKey};
use headwater_settings::Budget;
use headwater_types::Now;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of meters (quota usage trackers) on a broker. Beyond it, each user's new client ids under a default
/// quota share one meter. After a quarter more, new users do too.
const METERS_MAX: usize = 50_000;
/// The memory of a meter with its user and client id. A memory limit lowers the number of meters.
const METER_BYTES: usize = 600;
/// The minimum time between two sweeps of unused meters.
const SWEEP_EVERY_MS: u64 = 10_000;
/// The maximum number of clients whose usage the metrics report for each quota type.
const LISTED_MAX: usize = 2_000;

#[derive(Clone, Debug, Default)]
struct Meter(Arc<Mutex<Bucket>>);

impl Meter {
    fn at(&self, now: Now) -> MutexGuard<'_, Bucket> {
        let mut bucket = self.0.lock();
        bucket.drain(now.monotonic_ms);
        bucket
    }
}

/// All quota usage meters of a broker, by quota type and client.
#[derive(Default)]
pub(crate) struct Meters {
    all: BTreeMap<(QuotaKey, QuotaEntity), Meter>,
    swept_ms: u64,
}

impl Meters {
    /// Returns the meter that tracks a client's quota usage. `set` is the entity for which the quota is configured,
    /// which may be a default entity.
    fn get(
        &mut self,
        key: QuotaKey,
        client: &QuotaEntity,
        (rate, set): (f64, QuotaEntity),
        settings: &BrokerConfig,
        now: Now,
    ) -> Meter {
        self.sweep(now);
        let own = QuotaEntity {
            user: set.user.as_ref().and(client.user.clone()),
            client_id: set.client_id.as_ref().and(client.client_id.clone()),
            ip: client.ip.clone(),
        };
        let mut name = (key, own);
        let meters_max = settings.memory.cap_count(Budget::Quotas, METER_BYTES, METERS_MAX);
        if self.all.len() >= meters_max && !self.all.contains_key(&name) {
            name.1.client_id.clone_from(&set.client_id);
        }
        if self.all.len() >= meters_max + meters_max / 4 && !self.all.contains_key(&name) {
            name = (key, set);
        }
        let meter = self.all.entry(name).or_default();
        meter.at(now).set_limit(Limit::new(key, rate, settings));
        meter.clone()
    }

    /// Removes unused meters. A meter outlives its connections until its bucket has drained, so a client gains nothing
    /// by reconnecting.
    fn sweep(&mut self, now: Now) {
        if now.monotonic_ms.saturating_sub(self.swept_ms) >= SWEEP_EVERY_MS {
            self.swept_ms = now.monotonic_ms;
            self.all
                .retain(|_, meter| Arc::strong_count(&meter.0) > 1 || !meter.at(now).is_empty());
        }
    }
}

impl Node {
    /// Counts a new connection.
    ///
    /// # Errors
    /// The peer's address has exceeded its `connection_creation_rate`. The shell closes the connection after the
    /// returned delay.
    pub fn admit_connection(&self, peer: IpAddr, now: Now) -> Result<(), Duration> {
        let (view, key) = (self.view(), QuotaKey::Connection);
        if view.image.quotas().is_empty() {
            return Ok(());
        }
        let client = QuotaEntity {
            ip: Some(peer.to_canonical().to_string().into()),
            ..QuotaEntity::default()
        };
        let Some(quota) = view.image.quotas().find(&client, key) else { return Ok(()) };
        let meter = self.clients.quotas.lock().get(key, &client, quota, &view.settings, now);
        meter.at(now).try_add(1.0).map_err(Duration::from_millis)
    }

    /// Returns the clients with the highest usage of one quota type, highest first.
    pub fn quota_usages(&self, key: QuotaKey, now: Now) -> Vec<(QuotaEntity, QuotaUsage)> {
        let mut meters = self.clients.quotas.lock();
        meters.sweep(now);
        let of_key = meters.all.iter().filter(|((kind, _), _)| *kind == key);
        let mut usages: Vec<_> =
            of_key.map(|((_, entity), meter)| (entity.clone(), meter.at(now).usage())).collect();
        drop(meters);
        usages.sort_by(|(_, one), (_, other)| other.rate.total_cmp(&one.rate));
        usages.truncate(LISTED_MAX);
        usages
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_metadata::config::{Layers, ServerConfig};

    #[test]
    fn many_client_ids_take_bounded_memory_and_spare_named_clients() {
        let settings = BrokerConfig::resolve(Layers::at_start(&ServerConfig::default()));
        let entity = |id: &str| QuotaEntity { client_id: Some(id.into()), ..Default::default() };
        let mut meters = Meters::default();
        let mut produce = |id: &str, set: &str, monotonic_ms| {
            let now = Now { wall_ms: 0, monotonic_ms };
            let meter =
                meters.get(QuotaKey::Produce, &entity(id), (1.0, entity(set)), &settings, now);
            (meter.at(now).try_add(11.0), meters.all.len())
        };
        for id in 0..=METERS_MAX {
            assert_eq!(produce(&id.to_string(), "", 0), (Ok(()), id + 1));
        }
        assert_eq!(produce("late", "", 0), (Err(1000), METERS_MAX + 1));
        assert_eq!(produce("named", "named", 0), (Ok(()), METERS_MAX + 2));
        assert_eq!(produce("late", "", 2 * SWEEP_EVERY_MS), (Ok(()), 1));
    }

    #[test]
    fn one_user_s_client_ids_make_no_other_user_share_a_meter() {
        let settings = BrokerConfig::resolve(Layers::at_start(&ServerConfig::default()));
        let entity = |user: &str, id: &str| QuotaEntity {
            user: Some(user.into()),
            client_id: Some(id.into()),
            ip: None,
        };
        let (mut meters, now) = (Meters::default(), Now { wall_ms: 0, monotonic_ms: 0 });
        let mut produce = |user: &str, id: usize| {
            let (client, quota) = (entity(user, &id.to_string()), (1.0, entity("", "")));
            meters
                .get(QuotaKey::Produce, &client, quota, &settings, now)
                .at(now)
                .try_add(11.0)
                .is_ok()
        };
        assert_eq!((0..2 * METERS_MAX).filter(|id| produce("a", *id)).count(), METERS_MAX + 1);
        assert!(produce("b", 0));
    }
}
