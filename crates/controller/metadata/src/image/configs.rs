//! Config resources and their overrides.

use crate::config::Redacted;
use rpds::RedBlackTreeMapSync;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The configs that were set for one resource, by name.
pub type Configs = BTreeMap<Arc<str>, Arc<str>>;

/// The configs of several resources. `Debug` hides the passwords of brokers.
#[derive(Clone, Default, PartialEq)]
pub(super) struct ByResource(pub RedBlackTreeMapSync<ConfigResource, Arc<Configs>>);

impl fmt::Debug for ByResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut map = f.debug_map();
        for (resource, configs) in &self.0 {
            match resource.kind {
                ConfigResourceKind::Broker => {
                    map.entry(resource, &Redacted(Configs::clone(configs)))
                }
                _ => map.entry(resource, configs),
            };
        }
        map.finish()
    }
}

/// The kinds of resources whose configs are kept in the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum ConfigResourceKind {
    /// A topic, by name.
    Topic = 2,
    /// A broker, named by its node id in decimal. An empty name means the default for all brokers.
    Broker = 4,
    /// A subscription to client metrics, by name.
    ClientMetrics = 16,
    /// A group, by id.
    Group = 32,
}

impl ConfigResourceKind {
    /// Kafka's numeric code for this resource type.
    pub const fn code(self) -> i8 {
        self as i8
    }

    /// Converts Kafka's config resource type code. Returns `None` for an unsupported type.
    pub const fn from_code(code: i8) -> Option<Self> {
        match code {
            2 => Some(Self::Topic),
            4 => Some(Self::Broker),
            16 => Some(Self::ClientMetrics),
            32 => Some(Self::Group),
            _ => None,
        }
    }
}

/// A resource that has configs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConfigResource {
    /// The resource type.
    pub kind: ConfigResourceKind,
    /// The resource name.
    pub name: Arc<str>,
}

impl ConfigResource {
    /// The config resource for a topic.
    pub fn topic(name: impl Into<Arc<str>>) -> Self {
        Self { kind: ConfigResourceKind::Topic, name: name.into() }
    }

    /// The config resource of the broker with this id.
    pub fn broker(id: headwater_types::BrokerId) -> Self {
        Self { kind: ConfigResourceKind::Broker, name: id.to_string().into() }
    }

    /// The config resource for the cluster-wide broker defaults.
    pub fn all_brokers() -> Self {
        Self { kind: ConfigResourceKind::Broker, name: "".into() }
    }
}
