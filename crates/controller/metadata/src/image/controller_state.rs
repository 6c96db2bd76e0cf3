//! Facts that the controller stores for itself: the progress of the wait for a raise of `headwater.version`, and
//! whether the balancer has been on.
//!
//! They are configs of a broker resource that no request can name, because its name is not a broker id. So they are no
//! settings, and every release keeps them.

use super::{ConfigResource, ConfigResourceKind, Image};
use crate::record::{ConfigRecord, Kind};
use crate::version;
use std::time::Duration;

const RESOURCE: &str = "controller-state";

/// `LEVEL:MILLISECONDS`. It names the level, so that time on one release never counts for the next.
const RAISE_WAIT: &str = "raise.wait";

const BALANCER_USED: &str = "balancer.used";

impl ConfigResource {
    /// The resource with the facts that the controller stores for itself.
    pub fn controller_state() -> Self {
        Self { kind: ConfigResourceKind::Broker, name: RESOURCE.into() }
    }
}

impl Image {
    /// Whether the balancer is or was on. Below [`version::BALANCER_MARK`], the level itself says so.
    pub fn has_used_balancer(&self) -> bool {
        (version::BALANCER..version::BALANCER_MARK).contains(&self.feature_level(version::FEATURE))
            || self.controller_state(BALANCER_USED).is_some()
    }

    /// The record that makes [`Image::has_used_balancer`] true.
    pub(crate) fn balancer_used_record() -> Kind {
        record(BALANCER_USED, Some(true.to_string()))
    }

    /// The level that the cluster waits for, and how long all nodes have run a release that supports it.
    pub(crate) fn raise_wait(&self) -> Option<(i16, Duration)> {
        let (level, waited_ms) = self.controller_state(RAISE_WAIT)?.split_once(':')?;
        Some((level.parse().ok()?, Duration::from_millis(waited_ms.parse().ok()?)))
    }

    /// The record that sets or removes [`Image::raise_wait`].
    pub(crate) fn raise_wait_record(wait: Option<(i16, Duration)>) -> Kind {
        record(RAISE_WAIT, wait.map(|(level, waited)| format!("{level}:{}", waited.as_millis())))
    }

    fn controller_state(&self, name: &str) -> Option<&str> {
        Some(self.configs(&ConfigResource::controller_state())?.get(name)?)
    }
}

fn record(name: &str, value: Option<String>) -> Kind {
    Kind::Config(ConfigRecord {
        resource_type: ConfigResourceKind::Broker.code().into(),
        topic_id: None,
        resource_name: RESOURCE.to_owned(),
        name: name.to_owned(),
        value,
    })
}
