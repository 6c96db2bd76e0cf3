//! The quotas that operators have set, and which of them applies to a client (KIP-546).

use rpds::RedBlackTreeMapSync;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// The rate that a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuotaKey {
    /// Bytes of Produce requests a second.
    Produce,
    /// Bytes of Fetch responses a second.
    Fetch,
    /// Percent of one thread's time.
    Request,
    /// Partitions created or deleted a second.
    Mutation,
    /// New connections a second.
    Connection,
}

impl QuotaKey {
    pub const ALL: [Self; 5] =
        [Self::Produce, Self::Fetch, Self::Request, Self::Mutation, Self::Connection];

    /// Kafka's name.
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
    /// As [`IpAddr`] prints it. It excludes the other two.
    pub ip: Option<Arc<str>>,
}

/// Sets or removes quotas of one entity.
#[derive(Clone, Debug, PartialEq)]
pub struct QuotaChange {
    pub entity: QuotaEntity,
    /// `None` removes the quota.
    pub values: Vec<(QuotaKey, Option<f64>)>,
}

/// All quotas of a cluster. A copy costs a pointer.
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

    /// Whether one is an unchanged copy of the other.
    pub fn is_same(&self, other: &Self) -> bool {
        self.0.ptr_eq(&other.0)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&QuotaEntity, &BTreeMap<QuotaKey, f64>)> {
        self.0.iter()
    }

    /// The value that is set for exactly this entity.
    pub fn get(&self, entity: &QuotaEntity, key: QuotaKey) -> Option<f64> {
        self.0.get(entity)?.get(&key).copied()
    }

    /// The quota of a client by Kafka's precedence, and the clients that share it.
    pub fn of_client(
        &self,
        key: QuotaKey,
        user: &Arc<str>,
        client_id: &Arc<str>,
    ) -> Option<(f64, QuotaEntity)> {
        let choices = |name: &Arc<str>| [Some(Arc::clone(name)), Some(Arc::default()), None];
        choices(user).into_iter().find_map(|set_user| {
            choices(client_id).into_iter().find_map(|set_id| {
                let set = QuotaEntity { user: set_user.clone(), client_id: set_id, ip: None };
                let limit = self.get(&set, key)?;
                let user = set.user.map(|_| Arc::clone(user));
                let client_id = set.client_id.map(|_| Arc::clone(client_id));
                Some((limit, QuotaEntity { user, client_id, ip: None }))
            })
        })
    }

    /// The rate at which an address may connect, and the address as an entity.
    pub fn of_address(&self, address: IpAddr) -> Option<(f64, QuotaEntity)> {
        let entity = |ip| QuotaEntity { ip: Some(ip), ..QuotaEntity::default() };
        let own = entity(address.to_canonical().to_string().into());
        let limit = |entity: &QuotaEntity| self.get(entity, QuotaKey::Connection);
        Some((limit(&own).or_else(|| limit(&entity(Arc::default())))?, own))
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
