//! The signs of life in a warehouse, and the requests that they have made void.
//!
//! Each worker rewrites one file regularly, which names all tables of its cluster. So the cost does not grow with the
//! count of tables. Another cluster only watches whether such a file changes, and compares no clocks.

use super::owner::{Addresses, Owner};
use super::{Objects, Warehouse};
use crate::random;
use crate::store::{Listed, TEMPORARY};
use headwater_connector::internal::Presence;
use headwater_connector::{Error, json};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// No namespace begins with a dot.
const DIRECTORY: &str = ".headwater-owners";
const LIFE: &str = "life-";
const VERSION: u32 = 1;
/// A worker removes its cluster's files that have not changed for so long, by the store's own clock.
const AGE_MAX_MS: i64 = 30 * 24 * 3_600_000;

/// The content of a worker's file. A later release may only add fields.
#[derive(Deserialize, Serialize)]
struct Sign {
    version: u32,
    addresses: Addresses,
    anchors: BTreeSet<String>,
    leader: Option<String>,
    tables: Vec<String>,
    random: u64,
}

impl Sign {
    fn is_of(&self, owner: &Owner) -> bool {
        owner.addresses.as_ref().is_none_or(|it| it.matches(&self.addresses))
    }
}

/// The tags of a cluster's files, by name.
pub(super) type Tags = BTreeMap<String, String>;

pub(super) fn digest(text: &str) -> String {
    let hash = |seed| murmur3::murmur3_32_of_slice(text.as_bytes(), seed);
    format!("{:08x}{:08x}", hash(0), hash(1))
}

impl Warehouse {
    pub(super) async fn write_sign(&self, own: &Presence, tables: &[String]) -> Result<(), Error> {
        let Some(table) = tables.first() else { return Ok(()) };
        let mut last = self.last_sign.lock().await;
        if last.is_none() {
            self.check(table).await?;
        }
        let sign = Sign {
            version: VERSION,
            addresses: Addresses::new(&own.brokers),
            anchors: own.anchors.clone(),
            leader: own.leaders.last().cloned(),
            tables: tables.to_vec(),
            random: random()? as u64,
        };
        let place = digest(&json!([sign.addresses, sign.anchors]).to_string());
        let name = format!("{LIFE}{}-{place}.json", digest(&own.cluster_id));
        self.store.replace(&self.beside(&name), json!(sign).to_string().into()).await?;
        let outdated = match last.replace(name.clone()) {
            Some(earlier) => Vec::from_iter(Some(earlier).filter(|it| *it != name)),
            None => {
                let files = self.files_of(&own.cluster_id).await?;
                let now_ms = files.iter().map(|it| it.modified_ms).max().unwrap_or(0);
                let is_old = |it: &Listed| now_ms.saturating_sub(it.modified_ms) > AGE_MAX_MS;
                files.into_iter().filter(is_old).map(|it| it.name).collect()
            }
        };
        self.store.delete(outdated.iter().map(|it| self.beside(it)).collect()).await;
        Ok(())
    }

    pub(super) async fn tags(&self, owner: &Owner) -> Result<Tags, Error> {
        let Some(source) = &owner.source else { return Ok(Tags::new()) };
        let files = self.files_of(&source.cluster_id).await?.into_iter();
        let files = files.filter(|it| !it.name.ends_with(TEMPORARY));
        Ok(files.map(|it| (it.name, it.tag)).collect())
    }

    /// Whether a worker of the owner has named the table since `tags`, which it updates. This worker's group does not
    /// count.
    pub(super) async fn has_shown_life(
        &self,
        owner: &Owner,
        table: &str,
        own: &Presence,
        tags: &mut Tags,
    ) -> Result<bool, Error> {
        let before = std::mem::replace(tags, self.tags(owner).await?);
        for (name, _) in tags.iter().filter(|(name, tag)| before.get(*name) != Some(*tag)) {
            let Some(bytes) = self.store.find(&self.beside(name)).await? else { continue };
            // Some worker has just written this file, so it counts even if it cannot be read.
            let Ok(sign) = serde_json::from_slice::<Sign>(&bytes) else { return Ok(true) };
            let is_own = sign.leader.as_ref().is_some_and(|it| own.leaders.contains(it));
            if !is_own && sign.is_of(owner) && sign.tables.iter().any(|it| it == table) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a worker with one of these anchors has run at the owner's addresses.
    pub(super) async fn has_moved(&self, owner: &Owner, own: &Presence) -> Result<bool, Error> {
        for name in self.tags(owner).await?.keys() {
            let bytes = self.store.find(&self.beside(name)).await?.unwrap_or_default();
            let sign = serde_json::from_slice::<Sign>(&bytes);
            if sign.is_ok_and(|it| it.is_of(owner) && !it.anchors.is_disjoint(&own.anchors)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Records for good that the owner has shown life after these requests.
    pub(super) async fn void(&self, table: &str, requests: &[String]) -> Result<(), Error> {
        for request in requests {
            let content = json!({"version": VERSION, "table": table, "request": request});
            self.store.create(&self.void_file(table, request), content.to_string().into()).await?;
        }
        Ok(())
    }

    pub(super) async fn are_void(&self, table: &str, requests: &[String]) -> Result<bool, Error> {
        for request in requests {
            if self.store.find(&self.void_file(table, request)).await?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn void_file(&self, table: &str, request: &str) -> String {
        self.beside(&format!("void-{}.json", digest(&format!("{table} {request}"))))
    }

    async fn files_of(&self, cluster_id: &str) -> Result<Vec<Listed>, Error> {
        let mut files = self.store.describe(&self.owners_directory(), LIFE).await?;
        let prefix = format!("{LIFE}{}-", digest(cluster_id));
        files.retain(|it| it.name.starts_with(&prefix));
        Ok(files)
    }

    pub(super) fn beside(&self, name: &str) -> String {
        format!("{}/{name}", self.owners_directory())
    }

    pub(super) fn owners_directory(&self) -> String {
        format!("{}/{DIRECTORY}", self.root)
    }
}
