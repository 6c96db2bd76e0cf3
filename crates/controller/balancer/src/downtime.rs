//! Counts how long each broker has been down.
//!
//! A return does not reset the count. It falls as fast as it has risen, so a broker that is down more than half of the
//! time is healed in the end.

use crate::Settings;
use headwater_types::BrokerId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The count of a broker that is down, or has returned lately.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Downtime {
    /// The time that it was down or out of sync, less the time that it was well.
    pub broker: Duration,
    /// The time that it has had replicas in a failed log directory.
    pub log_dir: Duration,
    /// The time since it has caught up.
    pub up: Duration,
}

/// A broker's state in one round.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Condition {
    pub is_down: bool,
    pub is_behind: bool,
    pub has_replicas: bool,
    pub has_failed_log_dir: bool,
    /// Whether its downtime does not count, because of maintenance or a large outage.
    pub is_excused: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Downtimes {
    /// Each count, with the state in which the last round has found its broker.
    brokers: BTreeMap<BrokerId, (Downtime, Condition)>,
    /// The brokers that were up in the last round.
    active: BTreeSet<BrokerId>,
    last_round: Option<Duration>,
}

impl Downtimes {
    /// Adds the time since the last round. A change of a broker starts a round, so the old states have held until now.
    pub fn update(
        &mut self,
        conditions: impl Iterator<Item = (BrokerId, Condition)>,
        settings: &Settings,
        now: Duration,
    ) {
        let passed = now.saturating_sub(self.last_round.replace(now).unwrap_or(now));
        let mut before = std::mem::take(&mut self.brokers);
        let was_active = std::mem::take(&mut self.active);
        for (id, condition) in conditions {
            self.active.extend((!condition.is_down).then_some(id));
            // A new broker is fenced while it starts, and has not failed.
            let has_failed = condition.has_replicas || was_active.contains(&id);
            let is_new = condition.is_down && has_failed || condition.has_failed_log_dir;
            let Some((mut time, was)) = before.remove(&id).or(is_new.then(Default::default)) else {
                continue;
            };
            if was.is_down || was.is_behind {
                time.broker = time.broker.saturating_add(passed);
            } else if !is_new || time != Downtime::default() {
                let counted = time.broker.min(settings.heal_after.unwrap_or_default());
                time.broker = counted.saturating_sub(passed);
                time.up = time.up.saturating_add(passed);
            }
            if was.has_failed_log_dir {
                time.log_dir = time.log_dir.saturating_add(passed);
            }
            if condition.is_down {
                time.up = Duration::ZERO;
            } else if !condition.has_failed_log_dir {
                time.log_dir = Duration::ZERO;
            }
            if condition.is_excused || was.is_excused {
                (time.broker, time.log_dir) = (Duration::ZERO, Duration::ZERO);
            }
            if condition.has_failed_log_dir || !time.broker.is_zero() || time.up < settings.rest {
                self.brokers.insert(id, (time, condition));
            }
        }
    }

    /// `None` if the broker is stable.
    pub fn of(&self, id: BrokerId) -> Option<Downtime> {
        self.brokers.get(&id).map(|(time, _)| *time)
    }

    pub fn all(&self) -> Vec<(BrokerId, Downtime)> {
        self.brokers.iter().map(|(id, (time, _))| (*id, *time)).collect()
    }

    /// Takes over a count of an earlier balancer, before the first round.
    pub fn inherit(&mut self, id: BrokerId, time: Downtime) {
        if self.last_round.is_none() {
            let (own, _) = self.brokers.entry(id).or_insert((time, Condition::default()));
            (own.broker, own.log_dir) =
                (own.broker.max(time.broker), own.log_dir.max(time.log_dir));
            own.up = own.up.min(time.up);
        }
    }
}
