//! The built-in catalog, which keeps each table at `WAREHOUSE/NAMESPACE/TABLE` in a bucket or in a local directory.
//!
//! This file finds and reads the tables. `catalog.rs` changes them: `document.rs` computes the next metadata, `owner.rs`
//! admits the writer, and `versions.rs` commits. `take_over.rs` changes the owner, after it has watched `life.rs`.

mod catalog;
mod document;
mod life;
mod losses;
mod notes;
mod owner;
mod take_over;
mod versions;

pub(crate) use catalog::BuiltIn;
pub(crate) use document::is_built_in;
pub(crate) use owner::{Addresses, Source, Writer};
pub(crate) use take_over::Claim;
pub(crate) use versions::Objects;

use crate::config::check_name;
use crate::metadata::Metadata;
use crate::settings::{WAREHOUSE, catalog_properties};
use crate::store::{Listed, Store, TEMPORARY};
use headwater_connector::internal::{self, Folders, Presence, TableVersion};
use headwater_connector::{Error, Json, Settings, async_trait};
use object_store::path::Path;
use owner::Owner;
use tokio::sync::Mutex;
use versions::{Current, Version, Versions};

/// The worker's name for the location, which users know.
const SETTING: &str = "iceberg.warehouse";
const PROBE: &str = ".headwater-probe";
/// Tiered storage keeps this file at the top of its prefix.
const TIER_MARKER: &str = "cluster.json";

pub(crate) struct Warehouse {
    /// The URL, without a final slash.
    root: String,
    pub folders: Folders,
    store: Store,
    /// The name of the file in which this worker has last shown life.
    last_sign: Mutex<Option<String>>,
}

impl Warehouse {
    /// It sends no request.
    pub fn new(settings: &Settings) -> Result<Self, Error> {
        let given = settings.text(WAREHOUSE).trim_end_matches('/');
        let path = given.strip_prefix("file://").unwrap_or(given);
        let is_key = |it: &str| !it.starts_with('/') && Path::parse(it).is_ok();
        let (root, allowed) = if path.starts_with('/') {
            (format!("file://{path}"), vec![path.into()])
        } else if given.strip_prefix("s3://").is_some_and(is_key) {
            (given.to_owned(), Vec::new())
        } else {
            return Err(Error::fatal(
                "write the warehouse as s3://BUCKET/PREFIX, or as an absolute path",
            ));
        };
        let folders = Folders::new(allowed, SETTING);
        let store = Store::new(catalog_properties(settings), folders.clone());
        Ok(Self { root, store, folders, last_sign: Mutex::default() })
    }

    /// Checks that the table lies outside tiered storage, and that the store refuses to create a file twice.
    pub async fn check(&self, table: &str) -> Result<(), Error> {
        let anywhere =
            Store::new(self.store.properties.clone(), Folders::new(vec!["/".into()], SETTING));
        let location = self.location(table);
        let above = std::iter::successors(Some(&*location), |it| Some(it.rsplit_once('/')?.0));
        for directory in Vec::from_iter(above.take_while(|it| !it.ends_with('/'))) {
            let marker = match anywhere.find(&format!("{directory}/{TIER_MARKER}")).await {
                Err(error) if error.is_transient() => return Err(error),
                // The login may be limited to the warehouse.
                found => found.ok().flatten().unwrap_or_default(),
            };
            let marker: Json = serde_json::from_slice(&marker).unwrap_or_default();
            if marker.get("cluster_id").and(marker.get("version")).is_some() {
                return Err(Error::fatal(format_args!(
                    "{directory} holds tiered storage, as its {TIER_MARKER} shows: choose an {SETTING} outside it"
                )));
            }
        }
        let probe = format!("{}/{PROBE}", self.root);
        for _ in 0..2 {
            if !self.store.create(&probe, "probe".into()).await? {
                return Ok(());
            }
        }
        Err(Error::fatal(format_args!(
            "the server has ignored If-None-Match on {probe}, so commits could be lost: update it, or use a REST catalog"
        )))
    }

    fn location(&self, table: &str) -> String {
        let (namespace, name) = table.rsplit_once('.').unwrap_or_default();
        format!("{}/{namespace}/{name}", self.root)
    }

    fn versions(&self, table: &str) -> Versions<'_> {
        Versions { objects: &self.store, directory: format!("{}/metadata", self.location(table)) }
    }

    /// Returns `None` only if the table has no files, because a new table would remove them as orphans.
    async fn current(
        &self,
        table: &str,
        known: Option<&Version>,
    ) -> Result<Option<Current>, Error> {
        let versions = self.versions(table);
        if let Some(current) = versions.current(known).await? {
            return Ok(Some(current));
        }
        let (location, mut has_files) = (self.location(table), false);
        for directory in [&versions.directory, &format!("{location}/data")] {
            self.store.list(directory, |name| has_files |= !name.ends_with(TEMPORARY)).await?;
        }
        if !has_files {
            return Ok(None);
        }
        // Another task may just have created the table.
        versions.current(known).await?.map(Some).ok_or_else(|| {
            Error::transient(format_args!(
                "{location} has files, but no metadata/vN.metadata.json: restore that file, or remove the whole \
                 directory to rebuild the table"
            ))
        })
    }

    /// The error is transient, so the task continues by itself after a repair.
    fn decode(&self, table: &str, number: u64, bytes: &[u8]) -> Result<Metadata, Error> {
        document::decode(bytes, &self.location(table)).map_err(|reason| {
            let file = self.versions(table).location(number);
            Error::transient(format_args!("{file} cannot be used: {reason}"))
        })
    }
}

#[async_trait]
impl internal::Warehouse for Warehouse {
    async fn tables(&self, namespace: &str) -> Result<Vec<String>, Error> {
        // A bucket has no empty directories, so one listing is enough there.
        let (mut tables, is_bucket) = (Vec::new(), self.root.starts_with("s3://"));
        for name in self.store.directories(&format!("{}/{namespace}", self.root)).await? {
            if !name.contains('.')
                && (is_bucket || self.versions(&format!("{namespace}.{name}")).exist().await?)
            {
                tables.push(name);
            }
        }
        tables.sort();
        Ok(tables)
    }

    async fn load(&self, namespace: &str, table: &str) -> Result<Option<TableVersion>, Error> {
        let table = format!("{namespace}.{table}");
        check_name(&table).map_err(Error::fatal)?;
        let Some(current) = self.current(&table, None).await? else { return Ok(None) };
        let (number, bytes) = (current.version.number, current.bytes.unwrap_or_default());
        let owner = Owner::of(&self.decode(&table, number, &bytes)?);
        let mut version = TableVersion::new(self.versions(&table).location(number), bytes);
        // An owner that cannot be read may have had any topic.
        version.has_deleted_topic =
            owner.as_ref().map_or(true, |it| it.iter().any(Owner::has_deleted_topic));
        version.topic_id = owner.ok().flatten().and_then(|it| Some(it.source?.topic_id));
        Ok(Some(version))
    }

    async fn peek(&self, namespace: &str, table: &str) -> Result<Option<TableVersion>, Error> {
        let table = format!("{namespace}.{table}");
        check_name(&table).map_err(Error::fatal)?;
        let versions = self.versions(&table);
        let numbered = |(file, bytes): (Listed, u64)| {
            let number = file.name.strip_prefix('v')?.strip_suffix(".metadata.json")?;
            Some((number.parse::<u64>().ok()?, file.tag, bytes))
        };
        let files = self.store.sizes(&versions.directory, "v").await?;
        Ok(files.into_iter().filter_map(numbered).max().map(|(number, tag, bytes)| {
            let mut version = TableVersion::new(versions.location(number), Vec::new());
            (version.tag, version.file_bytes) = (tag, usize::try_from(bytes).unwrap_or(usize::MAX));
            version
        }))
    }

    async fn show_life(&self, own: &Presence, tables: &[String]) -> Result<(), Error> {
        self.write_sign(own, tables).await
    }
}
