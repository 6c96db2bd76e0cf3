//! Keeps an uploaded file from being both removed and committed, in the built-in catalog.
//!
//! Each file has a time in its name. A cleanup first commits a time, the fence, and then removes only unused files from
//! before it. No later commit may add such a file. Both sides compare the same two numbers, so the rule holds with any
//! clocks and after any pause.

use crate::metadata::Metadata;
use crate::table::Table;
use crate::{now_ms, random};
use headwater_connector::{Error, Json, json};

pub(crate) const FENCE: &str = "headwater.cleanup.before-ms";

/// The end of a file's name: `TABLE-TIME-SNAPSHOT-RANDOM`.
#[derive(Clone, Copy)]
pub(crate) struct FileId {
    /// See [`table_tag`].
    pub table: u32,
    pub created_ms: i64,
    /// The snapshot for which a manifest or a list was written. A data file has 0.
    pub snapshot_id: i64,
    /// In a data file, the lower half is the checksum of the content.
    pub random: u64,
}

impl FileId {
    /// Takes a name or a location. It gives `None` for the files of other writers.
    pub fn parse(name: &str) -> Option<Self> {
        let stem = name.strip_suffix(".parquet").or(name.strip_suffix(".avro"))?;
        let mut parts = stem.rsplit(['-', '/']);
        let random = u64::from_str_radix(parts.next()?, 16).ok()?;
        let (snapshot_id, created_ms) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        let table = u32::from_str_radix(parts.next()?, 16).ok()?;
        Some(Self { table, created_ms, snapshot_id, random })
    }
}

/// Puts the checksum into the name of a built-in table's data file, because our Parquet pages have none.
pub(crate) fn with_checksum(location: &str, content: &[u8]) -> String {
    let Some((id, (start, _))) = FileId::parse(location).zip(location.rsplit_once('-')) else {
        return location.to_owned();
    };
    let checksum = murmur3::murmur3_32_of_slice(content, 0);
    format!("{start}-{:08x}{checksum:08x}.parquet", id.random >> 32)
}

/// Tells a table's files from those of an earlier table in the same directory.
pub(crate) fn table_tag(table: &Metadata) -> u32 {
    murmur3::murmur3_32_of_slice(table.table_uuid.as_bytes(), 0)
}

impl Table {
    pub fn fence_ms(&self) -> i64 {
        self.metadata.properties.get(FENCE).and_then(|it| it.parse().ok()).unwrap_or(0)
    }

    pub fn file_ids(&self) -> FileIds {
        FileIds { table: table_tag(&self.metadata), fence_ms: self.fence_ms() }
    }

    /// The unique part of a new file's name.
    pub fn file_id(&self, snapshot_id: i64) -> Result<String, Error> {
        match self.is_built_in {
            true => self.file_ids().next(snapshot_id),
            false => Ok(format!("{:032x}", random()?)),
        }
    }

    /// Fails if a cleanup may remove one of the files that a commit adds. Otherwise `body` gets the requirement that
    /// the fence has not moved.
    pub fn check_fence<'a>(
        &self,
        locations: impl IntoIterator<Item = &'a str>,
        body: &mut Json,
    ) -> Result<(), Error> {
        if !self.is_built_in {
            return Ok(());
        } else if locations.into_iter().any(|it| self.is_fenced(it)) {
            return Err(self.interrupted("a cleanup may have removed its uncommitted files"));
        }
        let requirements = body.get_mut("requirements").and_then(Json::as_array_mut);
        let value = self.metadata.properties.get(FENCE);
        requirements
            .ok_or_else(|| self.unusable("a commit has no requirements"))?
            .push(json!({"type": "assert-property", "name": FENCE, "value": value}));
        Ok(())
    }

    pub fn is_fenced(&self, location: &str) -> bool {
        FileId::parse(location).is_some_and(|it| it.created_ms < self.fence_ms())
    }
}

/// Names the new files of one table.
pub(crate) struct FileIds {
    table: u32,
    fence_ms: i64,
}

impl FileIds {
    pub fn next(&self, snapshot_id: i64) -> Result<String, Error> {
        // A worker whose clock is behind the fence must still be able to commit.
        let created_ms = now_ms().max(self.fence_ms);
        Ok(format!("{:08x}-{created_ms}-{snapshot_id}-{:016x}", self.table, random()? as u64))
    }
}
