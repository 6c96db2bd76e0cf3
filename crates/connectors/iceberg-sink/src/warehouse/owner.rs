//! Decides whether a cluster may change a built-in table. It has no I/O.
//!
//! A table names its owner by ids and by the brokers' addresses, because a backup has all ids of its original. A backup
//! at the same addresses differs only in its log, so a task proves that the log has the records that other processes
//! have committed. Every other cluster needs a request, and each request counts once. `take_over.rs` carries that out.
//!
//! Release 0.1.3 reads the same property. Its commits drop the fields that it does not know, and its workers refuse a
//! source that is in `former`.

#[cfg(test)]
mod tests;

use crate::metadata::Metadata;
use crate::offsets::{Offsets, Position, Scope};
use headwater_connector::internal::Request;
use headwater_connector::{TopicPartition, json};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub(super) const PROPERTY: &str = "headwater.owner";
const VERSION: u32 = 1;
/// A table remembers so many former sources, and so many used requests.
const HISTORY_MAX: usize = 100;
/// A table remembers the addresses of so many brokers.
const BROKERS_MAX: usize = 32;

/// The log from which a table gets its records.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Source {
    pub cluster_id: String,
    pub topic_id: String,
}

/// The addresses of a cluster's brokers, by id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Addresses(BTreeMap<i32, String>);

impl Addresses {
    pub fn new(brokers: &BTreeMap<i32, String>) -> Self {
        Self(brokers.iter().take(BROKERS_MAX).map(|(id, it)| (*id, it.clone())).collect())
    }

    /// Whether at least half of the brokers that both have are at the same address.
    pub fn matches(&self, other: &Self) -> bool {
        let common = self.0.iter().filter_map(|(id, it)| Some(other.0.get(id)? == it));
        let common = Vec::from_iter(common);
        let same = common.iter().filter(|it| **it).count();
        self == other || (same > 0 && same * 2 >= common.len())
    }

    /// It keeps the brokers that are down at the moment.
    fn after(&self, now: &Self) -> Self {
        let mut all = self.0.clone();
        all.extend(now.0.clone());
        if all.len() <= BROKERS_MAX && self.matches(now) { Self(all) } else { now.clone() }
    }
}

#[derive(Clone)]
pub(crate) struct Writer {
    pub reader: String,
    /// `None` for a person who sets the offsets. That keeps the owner.
    pub source: Option<Source>,
    pub addresses: Addresses,
    pub requests: Vec<Request>,
    /// A random id of the worker's process, which no backup has.
    pub process: u64,
}

/// The table's property.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub(super) struct Owner {
    version: u32,
    reader: String,
    pub source: Option<Source>,
    pub former: Vec<Source>,
    /// The process that has last moved each partition's offset, since `source` took the table over.
    processes: BTreeMap<i32, u64>,
    /// It is `None` after a commit of release 0.1.3, whose workers show no life.
    #[serde(default)]
    pub addresses: Option<Addresses>,
    /// The ids of the requests that owners have had.
    #[serde(default)]
    requests: Vec<String>,
    /// The highest offset that a partition had before its offset went back. Rows may reach up to there.
    #[serde(default)]
    pub ends: BTreeMap<i32, i64>,
    /// A random number while the offsets still belong to the former owner's log, and else 0. Only a commit that has
    /// this token is admitted, and that commit removes it.
    #[serde(default)]
    pub token: u64,
    /// Whether a topic has continued the table without its predecessor's records. It is `None` after a commit of
    /// release 0.1.3.
    #[serde(default)]
    is_recreated: Option<bool>,
}

/// A writer's relation to the owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    Owner,
    /// The same ids at other addresses: a backup, or the owner after a move.
    Elsewhere,
    /// Another topic of a cluster with the id of an owner that has stored no addresses.
    OtherTopic,
    Foreign,
}

impl Owner {
    /// Gives `None` for a new table.
    pub fn of(table: &Metadata) -> Result<Option<Self>, String> {
        let Some(text) = table.properties.get(PROPERTY) else { return Ok(None) };
        let owner = serde_json::from_str(text).ok().filter(|it: &Self| it.version == VERSION);
        owner.map(Some).ok_or_else(|| format!("{PROPERTY} is damaged, or from a later release"))
    }

    pub fn encode(&self) -> String {
        json!(self).to_string()
    }

    pub fn positions(
        &self,
        table: &Metadata,
    ) -> Result<BTreeMap<TopicPartition, Position>, String> {
        positions(table, &self.reader)
    }

    /// Whether the table has rows of a topic that was deleted before `source` was created.
    pub fn has_deleted_topic(&self) -> bool {
        self.is_recreated.unwrap_or_else(|| {
            let mut changes =
                self.former.iter().zip(self.former.iter().skip(1).chain(&self.source));
            changes
                .any(|(old, new)| old.cluster_id == new.cluster_id && old.topic_id != new.topic_id)
        })
    }

    pub fn describe(&self) -> String {
        let Some(Source { cluster_id, topic_id }) = &self.source else {
            return "another cluster".to_owned();
        };
        let address = self.addresses.as_ref().and_then(|it| it.0.values().next());
        let at = address.map(|it| format!(" at {it}")).unwrap_or_default();
        format!("the topic with the id {topic_id} in the cluster {cluster_id}{at}")
    }
}

fn remember<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.push(item);
        list.drain(..list.len().saturating_sub(HISTORY_MAX));
    }
}

impl Writer {
    pub(super) fn standing(&self, owner: &Owner) -> Standing {
        let Some((own, theirs)) = self.source.as_ref().zip(owner.source.as_ref()) else {
            return if owner.reader == self.reader { Standing::Owner } else { Standing::Foreign };
        };
        if own.cluster_id != theirs.cluster_id || owner.former.contains(own) {
            return Standing::Foreign;
        }
        match (owner.addresses.as_ref().map(|it| it.matches(&self.addresses)), own == theirs) {
            (Some(true), _) | (None, true) => Standing::Owner,
            (Some(false), _) => Standing::Elsewhere,
            (None, false) => Standing::OtherTopic,
        }
    }

    /// The ids of the requests that are unused, and that concern this owner.
    pub(super) fn open_requests(&self, owner: &Owner) -> Vec<String> {
        let theirs = owner.source.as_ref().map(|it| &it.cluster_id);
        let is_related = owner.reader == self.reader
            || self
                .source
                .as_ref()
                .is_some_and(|own| Some(&own.cluster_id) == theirs || owner.former.contains(own));
        let applies = |it: &&Request| is_related || it.from.is_none() || it.from.as_ref() == theirs;
        let unused = self.requests.iter().filter(|it| !owner.requests.contains(&it.id));
        unused.filter(applies).map(|it| it.id.clone()).collect()
    }

    /// Whether the offsets of the owner's table may belong to another log, or are stored under another name.
    pub(super) fn needs_offsets(&self, owner: &Owner) -> bool {
        let is_other_log = owner.source.is_some() && owner.source != self.source;
        owner.reader != self.reader || (is_other_log && !self.open_requests(owner).is_empty())
    }

    /// Whether a mirror or a restore has brought the owner's records here. It may have given them another id.
    fn has_copy(&self, owner: &Owner) -> bool {
        let open = self.open_requests(owner);
        let requests = self.requests.iter().filter(|it| open.contains(&it.id));
        let originals = Vec::from_iter(requests.filter_map(|it| it.topic_id.as_ref()));
        // Old sources and old stores tell no id.
        let is_unknown = originals.is_empty() && !open.is_empty();
        is_unknown
            || owner.source.iter().chain(&owner.former).any(|it| originals.contains(&&it.topic_id))
    }

    /// The property that makes this writer the owner. A `token` other than 0 says that the offsets must be found first.
    pub(super) fn claim(&self, owner: &Owner, token: u64) -> Owner {
        let mut next = Owner { version: VERSION, reader: self.reader.clone(), ..owner.clone() };
        let sources = owner.source.as_ref().zip(self.source.as_ref());
        let is_new_topic =
            sources.is_some_and(|(old, new)| old.topic_id != new.topic_id) && !self.has_copy(owner);
        next.is_recreated = Some(owner.has_deleted_topic() || is_new_topic);
        if owner.source != self.source {
            next.former.retain(|it| Some(it) != self.source.as_ref());
            owner.source.iter().for_each(|it| remember(&mut next.former, it.clone()));
            next.source.clone_from(&self.source);
            next.processes.clear();
        }
        if token != 0 {
            next.token = token;
            next.processes.clear();
        }
        let known = owner.addresses.as_ref().filter(|_| owner.source == self.source);
        next.addresses = Some(known.unwrap_or(&self.addresses).after(&self.addresses));
        self.requests.iter().for_each(|it| remember(&mut next.requests, it.id.clone()));
        next
    }

    /// The owner after a commit of this writer, or the reason why it may not commit.
    pub(super) fn admit(&self, table: &Metadata, token: u64) -> Result<Owner, String> {
        let Some(owner) = Owner::of(table)? else { return Ok(self.claim(&Owner::default(), 0)) };
        if self.standing(&owner) != Standing::Owner || owner.reader != self.reader {
            return Err(format!("it belongs to {}", owner.describe()));
        } else if owner.token != token {
            return Err("another task has taken it over".to_owned());
        }
        let owner = Owner { token: 0, ..owner };
        Ok(match &self.source {
            None => Owner { processes: BTreeMap::new(), ..owner },
            // This writer's addresses may be older than the stored ones.
            source if *source == owner.source && owner.addresses.is_some() => owner,
            Some(_) => self.claim(&owner, 0),
        })
    }

    /// Records this writer in the version that follows `base`.
    pub(super) fn sign(
        &self,
        base: &Metadata,
        next: &mut Metadata,
        token: u64,
    ) -> Result<(), String> {
        let mut owner = self.admit(base, token)?;
        // A person may repair damaged offsets.
        let before = positions(base, &self.reader).unwrap_or_default();
        let after = positions(next, &self.reader)?;
        for (key, old) in &before {
            if after.get(key).is_none_or(|it| it.next < old.next) {
                let end = owner.ends.entry(key.1).or_default();
                *end = old.next.max(*end);
            }
        }
        if self.source.is_some() {
            let moved = after.into_iter().filter(|(key, it)| before.get(key) != Some(it));
            owner.processes.extend(moved.map(|(key, _)| (key.1, self.process)));
        }
        next.properties.insert(PROPERTY.to_owned(), owner.encode());
        Ok(())
    }

    /// The positions that this cluster's log must have.
    ///
    /// If the log lacks a position that this process has committed, it has lost its end and is no copy.
    pub(super) fn to_prove(
        &self,
        owner: &Owner,
        table: &Metadata,
    ) -> Result<BTreeMap<TopicPartition, Position>, String> {
        let mut positions = owner.positions(table)?;
        positions.retain(|key, _| {
            owner.source == self.source
                && owner.processes.get(&key.1).is_some_and(|it| *it != self.process)
        });
        Ok(positions)
    }
}

fn positions(table: &Metadata, reader: &str) -> Result<BTreeMap<TopicPartition, Position>, String> {
    Ok(Offsets::stored(table, &Scope::new(reader, "main"))?.into_positions())
}
