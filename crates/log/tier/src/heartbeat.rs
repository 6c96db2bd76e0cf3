//! Manages `heartbeat.json`, which shows that the store's owner runs, and where.
//!
//! Each broker reads it once an interval, and writes it only if it has not changed since. So one broker writes, and
//! another one steps in within two intervals. It is no part of `cluster.json`, because a change there needs a record
//! in the metadata.
//!
//! A copy of a stopped cluster has the current generation. But it has neither the addresses nor the disks that the
//! heartbeat lists.

use crate::backup::BackupIndex;
use crate::error::{Error, ErrorKind, if_found};
use crate::owner::{self, Owner, unless_conflict};
use crate::store::{Store, Version};
use crate::take_over::Position;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

const KEY: &str = "heartbeat.json";
const VERSION: u64 = 1;
const BYTES_MAX: u64 = 4 << 20;

/// The number of topics that a heartbeat or a description names.
pub const NAMED_TOPICS_MAX: usize = 10;

/// An owner counts as gone after so many intervals without a heartbeat, within the bounds of [`SILENCE_MS`].
const SILENT_INTERVALS: u64 = 4;
const SILENCE_MS: (u64, u64) = (10_000, 75_000);

/// The content of `heartbeat.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The owner's id.
    pub cluster_id: String,
    /// The store's id, once the owner has recorded it.
    pub store_id: Option<String>,
    /// A random id, so that no two heartbeats are equal.
    pub id: String,
    /// The writer's wall clock. It is only shown, and never compared.
    pub written_ms: i64,
    /// The time between two heartbeats.
    pub interval_ms: u64,
    /// The owner's registered brokers.
    pub brokers: Vec<Member>,
    /// The first of its tiered topics, and the number of all.
    pub topics: (Vec<String>, usize),
}

/// One process of a broker.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its node id.
    pub id: i32,
    /// Its address for other brokers.
    pub address: String,
    /// The random id of the process.
    pub incarnation: String,
    /// Ids of its directories that a copy of the files does not keep. Only the broker itself knows them.
    pub disks: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct Versioned {
    version: u64,
    #[serde(flatten)]
    heartbeat: Heartbeat,
}

/// A starting broker's relation to the brokers in the heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// It has the listed address and disks, or a running broker has listed this process.
    Same,
    /// It has only one of the two. It has moved or was restored in place, unless the listed broker still runs.
    Moved,
    /// It has neither. It is a copy, unless it joins a running cluster.
    Other,
}

impl Heartbeat {
    /// Compares a starting broker with its entry.
    pub fn origin_of(&self, me: &Member) -> Origin {
        let Some(listed) = self.brokers.iter().find(|one| one.id == me.id) else {
            return Origin::Other;
        };
        let has_disk = listed.disks.iter().any(|disk| me.disks.contains(disk));
        match (listed.address == me.address, has_disk || me.disks.is_empty()) {
            _ if listed.incarnation == me.incarnation => Origin::Same,
            (true, true) => Origin::Same,
            (true, false) if listed.disks.is_empty() => Origin::Same,
            (true, false) | (false, true) => Origin::Moved,
            (false, false) => Origin::Other,
        }
    }

    /// Writes this heartbeat, unless another broker has written one since `seen` and that one lists `me`. `seen`
    /// becomes the id of the stored heartbeat. Returns whether it wrote. `store` must be a `Guard`.
    pub fn beat(
        mut self,
        store: &dyn Store,
        me: &Member,
        seen: &mut String,
    ) -> Result<bool, Error> {
        let (bytes, version) = read(store)?.unzip();
        let stored = bytes.as_deref().and_then(decode).unwrap_or_default();
        let is_ours = (&stored.cluster_id, &stored.store_id) == (&self.cluster_id, &self.store_id);
        if is_ours && stored.id != *seen && stored.brokers.contains(me) {
            *seen = stored.id;
            return Ok(false);
        }
        let known =
            stored.brokers.iter().filter(|_| stored.cluster_id == self.cluster_id).chain([me]);
        for broker in &mut self.brokers {
            let is_it = |one: &&Member| (one.id, &one.address) == (broker.id, &broker.address);
            broker.disks =
                known.clone().rfind(is_it).map(|one| one.disks.clone()).unwrap_or_default();
        }
        let id = self.id.clone();
        let json = serde_json::json!(Versioned { version: VERSION, heartbeat: self });
        let written =
            unless_conflict(store.put_if(KEY, json.to_string().into(), version.as_ref()))?;
        if written.is_some() {
            *seen = id;
        }
        Ok(written.is_some())
    }
}

/// The objects that a running owner changes regularly, at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Signs {
    owner: Option<Bytes>,
    heartbeat: Option<Bytes>,
}

impl Signs {
    /// Reads `cluster.json` and `heartbeat.json`.
    pub fn read(store: &dyn Store) -> Result<Self, Error> {
        let owner = if_found(store.get(owner::KEY, owner::BYTES_MAX))?.map(|(bytes, _)| bytes);
        Ok(Self { owner, heartbeat: read(store)?.map(|(bytes, _)| bytes) })
    }

    fn owner(&self) -> Option<Owner> {
        owner::decode(self.owner.as_deref()?).ok()
    }

    /// The owner's heartbeat. `None` if the stored one is left from an earlier owner, or from before a downgrade.
    pub fn heartbeat(&self) -> Option<Heartbeat> {
        let heartbeat = decode(self.heartbeat.as_deref()?)?;
        let is_owners = self.owner().is_none_or(|owner| {
            owner.cluster_id == heartbeat.cluster_id
                && heartbeat.store_id.as_ref().is_none_or(|id| *id == owner.store_id.to_string())
                && (owner.has_heartbeat || owner.token.is_zero())
        });
        is_owners.then_some(heartbeat)
    }

    /// The time without a change after which the owner counts as gone.
    pub fn silence_ms(&self, store: &dyn Store) -> Result<u64, Error> {
        let silence_ms = match (self.heartbeat(), self.owner()) {
            (Some(heartbeat), _) => heartbeat.interval_ms.saturating_mul(SILENT_INTERVALS),
            // Such an owner renews its generation after two task intervals, and its backup names that interval.
            (None, Some(owner)) if !owner.token.is_zero() => {
                match BackupIndex::load(store, owner.store_id)?.0.interval_ms {
                    0 => u64::MAX,
                    interval_ms => interval_ms.saturating_mul(SILENT_INTERVALS),
                }
            }
            // There is no owner, or it changes nothing regularly.
            (None, _) => return Ok(0),
        };
        Ok(silence_ms.clamp(SILENCE_MS.0, SILENCE_MS.1))
    }

    /// Describes the owner. `None` if the store names none.
    pub fn describe(&self, store: &dyn Store) -> Result<Option<OwnerDescription>, Error> {
        let heartbeat = self.heartbeat();
        let named = heartbeat.as_ref().map(|it| it.cluster_id.clone());
        let Some(cluster_id) = named.or_else(|| self.owner().map(|it| it.cluster_id)) else {
            return Ok(None);
        };
        let (topics, topic_count) = match &heartbeat {
            Some(heartbeat) => heartbeat.topics.clone(),
            None => {
                let dirs = store.list("topics/")?;
                let names = dirs.iter().take(NAMED_TOPICS_MAX).map(|dir| dir.trim_end_matches('/'));
                (names.map(str::to_owned).collect(), dirs.len())
            }
        };
        let brokers = heartbeat.iter().flat_map(|it| &it.brokers);
        Ok(Some(OwnerDescription {
            cluster_id,
            addresses: brokers.map(|it| it.address.clone()).filter(|it| !it.is_empty()).collect(),
            topics,
            topic_count,
            last_heartbeat_ms: heartbeat.map(|it| it.written_ms),
            silence_ms: self.silence_ms(store)?,
        }))
    }
}

/// The store's owner, for the operator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerDescription {
    /// Its id.
    pub cluster_id: String,
    /// The addresses of its brokers, if it writes a heartbeat.
    pub addresses: Vec<String>,
    /// The first of its tiered topics.
    pub topics: Vec<String>,
    /// The number of all of them.
    pub topic_count: usize,
    /// The time of its last heartbeat, by its own clock.
    pub last_heartbeat_ms: Option<i64>,
    /// See [`Signs::silence_ms`].
    pub silence_ms: u64,
}

/// Names an owner, such as "cluster 'a' (brokers at h:9092; tiered topics clicks, orders)".
pub fn name_owner(
    cluster_id: &str,
    addresses: &[String],
    topics: &[String],
    topic_count: usize,
) -> String {
    let brokers = match addresses {
        [] => String::new(),
        _ => format!("brokers at {}; ", addresses.join(", ")),
    };
    let topics = match topic_count.saturating_sub(topics.len()) {
        _ if topics.is_empty() => "no tiered topics".to_owned(),
        0 => format!("tiered topics {}", topics.join(", ")),
        more => format!("tiered topics {} and {more} more", topics.join(", ")),
    };
    format!("cluster '{cluster_id}' ({brokers}{topics})")
}

/// The result of watching an owner.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Liveness {
    /// The watch has not ended yet.
    #[default]
    Unknown,
    /// The owner has changed the store during the watch.
    Running,
    /// The owner was silent for the whole watch.
    Gone,
}

/// A broker's answer to `DESCRIBE_OWNER`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerReport {
    /// The relation of the broker's cluster to the store.
    pub position: Position,
    /// `None` if the store names no owner.
    pub owner: Option<OwnerDescription>,
    /// It stays `Unknown` unless the request asks for a watch.
    pub liveness: Liveness,
}

impl OwnerReport {
    /// The report as JSON.
    pub fn encode(&self) -> Bytes {
        serde_json::json!(self).to_string().into()
    }

    /// Reads the JSON of [`OwnerReport::encode`].
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }
}

/// An object that is too large counts as missing, so that it does not keep the brokers from the store.
fn read(store: &dyn Store) -> Result<Option<(Bytes, Version)>, Error> {
    match store.get(KEY, BYTES_MAX) {
        Err(error) if error.kind == ErrorKind::Damaged => Ok(None),
        found => if_found(found),
    }
}

/// `None` if the object is damaged or has another format. The owner then replaces it.
fn decode(bytes: &[u8]) -> Option<Heartbeat> {
    let found: Versioned = serde_json::from_slice(bytes).ok()?;
    (found.version == VERSION).then_some(found.heartbeat)
}
