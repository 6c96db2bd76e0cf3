//! The quotas that operators have set, and which of them applies to a client (KIP-546).

use rpds::RedBlackTreeMapSync;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The rate that a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaKey {
    /// The rate of Produce requests, in bytes per second.
    Produce,
    /// The rate of Fetch responses, in bytes per second.
    Fetch,
    /// Request handling time, as a percentage of one thread.
    Request,
    /// The number of partitions created or deleted per second.
    Mutation,
    /// New connections per second.
    Connection,
}

impl QuotaKey {
    pub const ALL: [Self; 5] =
        [Self::Produce, Self::Fetch, Self::Request, Self::Mutation, Self::Connection];

    /// The quota's config name in Kafka.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Produce => "producer_byte_rate",
            Self::Fetch => "consumer_byte_rate",
            Self::Request => "request_percentage",
            Self::Mutation => "controller_mutation_rate",
            Self::Connection => "connection_creation_rate",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|key| key.name() == name)
    }
}

/// The clients that a quota is for. The empty name stands for the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct QuotaEntity {
    pub user: Option<Arc<str>>,
    pub client_id: Option<Arc<str>>,
    /// The client's IP address, in the `Display` format of `IpAddr`. An entity with an IP address cannot also have a
    /// user or a client id.
    pub ip: Option<Arc<str>>,
}

/// Sets or removes quotas of one entity.
#[derive(Clone, Debug, PartialEq)]
pub struct QuotaChange {
    pub entity: QuotaEntity,
    /// The new value of each quota to change. A value of `None` removes that quota.
    pub values: Vec<(QuotaKey, Option<f64>)>,
}

/// All quotas of a cluster. Cloning copies only a pointer.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Quotas(RedBlackTreeMapSync<QuotaEntity, BTreeMap<QuotaKey, f64>>);

impl Quotas {
    /// The number of entities.
    pub fn len(&self) -> usize {
        self.0.size()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether `self` and `other` point to the same map. If so, no quota has changed between them.
    pub fn is_same(&self, other: &Self) -> bool {
        self.0.ptr_eq(&other.0)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&QuotaEntity, &BTreeMap<QuotaKey, f64>)> {
        self.0.iter()
    }

    /// The quota that is set on exactly this entity. Unlike `find`, it does not fall back to defaults.
    pub fn get(&self, entity: &QuotaEntity, key: QuotaKey) -> Option<f64> {
        self.0.get(entity)?.get(&key).copied()
    }

    /// Finds the quota that applies to a client under Kafka's precedence rules, and the entity that it is set on.
    /// `client` has either a user and a client id, or an IP address.
    pub fn find(&self, client: &QuotaEntity, key: QuotaKey) -> Option<(f64, QuotaEntity)> {
        let choices = |name: &Option<Arc<str>>| {
            let set = name.clone().map(|name| [Some(name), Some(Arc::default())]);
            set.into_iter().flatten().chain([None])
        };
        for user in choices(&client.user) {
            for client_id in choices(&client.client_id) {
                for ip in choices(&client.ip) {
                    let set = QuotaEntity { user: user.clone(), client_id: client_id.clone(), ip };
                    if let Some(limit) = self.get(&set, key) {
                        return Some((limit, set));
                    }
                }
            }
        }
        None
    }

    pub(crate) fn apply(&mut self, change: QuotaChange) {
        let mut values = self.0.get(&change.entity).cloned().unwrap_or_default();
        for (key, value) in change.values {
            match value {
                Some(value) => values.insert(key, value),
                None => values.remove(&key),
            };
        }
        if values.is_empty() {
            self.0.remove_mut(&change.entity);
        } else {
            self.0.insert_mut(change.entity, values);
        }
    }
}
