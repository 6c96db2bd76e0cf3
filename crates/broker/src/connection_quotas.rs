//! Connection limits: in total, per listener and per IP address.

use headwater_node::NetworkSettings;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use thiserror::Error;

/// Why a connection is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum Refusal {
    /// The `max.connections` limit is reached.
    #[error("max.connections={max} are open")]
    TooMany { max: usize },
    /// The `max.connections.per.ip` limit is reached.
    #[error("max.connections.per.ip={max} are open from this address")]
    TooManyFromAddress { max: usize },
}

/// Counts the open connections.
#[derive(Debug, Default)]
pub(crate) struct ConnectionQuotas {
    counts: Arc<Mutex<Counts>>,
}

#[derive(Debug, Default)]
struct Counts {
    all: usize,
    by_address: BTreeMap<IpAddr, usize>,
    by_listener: BTreeMap<Arc<str>, usize>,
    /// When the next connection may be accepted, if the rate is limited.
    next_accept: Option<Instant>,
}

/// One connection's slot. Dropping it releases the slot.
#[derive(Debug)]
pub(crate) struct ConnectionSlot {
    counts: Arc<Mutex<Counts>>,
    address: IpAddr,
    listener: Arc<str>,
}

impl ConnectionQuotas {
    /// How long to wait before the next accept, to stay within `rate` connections per second
    /// (`max.connection.creation.rate`).
    pub fn accept_delay(&self, rate: usize) -> Duration {
        let Some(apart) =
            Duration::from_secs(1).checked_div(u32::try_from(rate).unwrap_or(u32::MAX))
        else {
            return Duration::ZERO;
        };
        if apart < Duration::from_micros(1) {
            return Duration::ZERO;
        }
        let now = Instant::now();
        let mut counts = self.counts.lock();
        let next = counts.next_accept.map_or(now, |next| next.max(now));
        counts.next_accept = Some(next + apart);
        next.saturating_duration_since(now)
    }

    /// Whether the broker has reached its `max.connections` limit.
    pub fn is_full(&self, settings: &NetworkSettings) -> bool {
        self.counts.lock().all >= settings.connections_max
    }

    /// How many connections a listener has.
    pub fn listener_count(&self, listener: &str) -> usize {
        self.counts.lock().by_listener.get(listener).copied().unwrap_or(0)
    }

    /// Takes a slot for a connection from `address`.
    pub fn acquire(
        &self,
        listener: &Arc<str>,
        address: IpAddr,
        settings: &NetworkSettings,
    ) -> Result<ConnectionSlot, Refusal> {
        let mut counts = self.counts.lock();
        if counts.all >= settings.connections_max {
            return Err(Refusal::TooMany { max: settings.connections_max });
        }
        let from_address = counts.by_address.get(&address).copied().unwrap_or(0);
        let max = settings
            .connections_per_ip_overrides
            .get(&address)
            .copied()
            .unwrap_or(settings.connections_per_ip_max);
        if from_address >= max {
            return Err(Refusal::TooManyFromAddress { max });
        }
        counts.all += 1;
        *counts.by_listener.entry(Arc::clone(listener)).or_default() += 1;
        counts.by_address.insert(address, from_address + 1);
        Ok(ConnectionSlot {
            counts: Arc::clone(&self.counts),
            address,
            listener: Arc::clone(listener),
        })
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut counts = self.counts.lock();
        counts.all = counts.all.saturating_sub(1);
        if let Some(count) = counts.by_listener.get_mut(&self.listener) {
            *count -= 1;
        }
        if let Some(count) = counts.by_address.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                counts.by_address.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    fn settings(all: usize, per_ip: usize) -> NetworkSettings {
        NetworkSettings {
            connections_max: all,
            connections_per_ip_max: per_ip,
            ..NetworkSettings::default()
        }
    }

    #[test]
    fn connection_slots_are_limited_and_released() {
        let quotas = ConnectionQuotas::default();
        let one = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 1));
        let other = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 2));
        let settings = settings(3, 2);
        let first = quotas.acquire(&"A".into(), one, &settings).expect("the first");
        let _second = quotas.acquire(&"A".into(), one, &settings).expect("the second");
        let refused = quotas.acquire(&"A".into(), one, &settings).expect_err("two an address");
        assert_eq!(refused, Refusal::TooManyFromAddress { max: 2 });
        let _third = quotas.acquire(&"A".into(), other, &settings).expect("another address");
        let refused = quotas.acquire(&"A".into(), other, &settings).expect_err("three in all");
        assert_eq!(refused, Refusal::TooMany { max: 3 });
        drop(first);
        assert_eq!((quotas.listener_count("A"), quotas.listener_count("B")), (2, 0));
        quotas.acquire(&"A".into(), one, &settings).expect("a place was given back");
    }

    #[test]
    fn an_override_sets_the_connection_limit_of_one_address() {
        let quotas = ConnectionQuotas::default();
        let one = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 1));
        let settings = NetworkSettings {
            connections_per_ip_overrides: BTreeMap::from([(one, 1)]),
            ..settings(10, 10)
        };
        let _first = quotas.acquire(&"A".into(), one, &settings).expect("the first");
        assert!(quotas.acquire(&"A".into(), one, &settings).is_err());
    }

    #[test]
    fn a_rate_limit_spaces_out_accepts() {
        let quotas = ConnectionQuotas::default();
        assert_eq!(quotas.accept_delay(1), Duration::ZERO, "the first comes at once");
        assert!(quotas.accept_delay(1) > Duration::from_millis(500));
        let unlimited = ConnectionQuotas::default();
        assert_eq!(unlimited.accept_delay(i32::MAX as usize), Duration::ZERO);
        assert_eq!(unlimited.accept_delay(i32::MAX as usize), Duration::ZERO);
    }
}
