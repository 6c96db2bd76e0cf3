//! The numbered metadata files of a built-in table. A commit creates the next `vN.metadata.json` if that name is free.
//!
//! Old versions are removed, so a slow writer may create one of them again. Therefore the current version is the
//! highest one in a listing, and another listing confirms each read and each write. `version-hint.text` serves readers
//! that open the table by its path. It may lag, but it is never ahead.
//!
//! Versions are removed oldest first. So a version is still current if it has no successor and its own file is unchanged.

#[cfg(test)]
mod tests;

use crate::store::{Listed, TEMPORARY};
use bytes::Bytes;
use headwater_connector::{Error, async_trait};
use std::collections::BTreeMap;

/// The newest versions always stay. All writers of a table rely on this number, so no release may lower it.
const KEPT_MIN: u64 = 10;
/// Up to this count, a replaced version stays for [`AGE_MIN_MS`].
const KEPT_MAX: u64 = 100;
/// The metadata log goes back so far. DuckDB looks there for the version at the start of its transaction.
const LOGGED_MS: i64 = 15 * 60_000;
/// A reader may just have taken a version from the hint or the log.
const AGE_MIN_MS: i64 = LOGGED_MS + 60_000;
/// A temporary file of this age is left from a kill.
const TEMPORARY_MS: i64 = 60_000;
/// The limit of attempts while other writers commit.
const TRIES_MAX: usize = 4;

/// The count of earlier versions that the metadata log may name, because they still exist. `ages_ms` begins with the
/// newest one.
pub(super) fn logged_count(ages_ms: impl Iterator<Item = i64>) -> usize {
    let young = ages_ms.take_while(|it| *it < LOGGED_MS).count();
    (young + 1).clamp(KEPT_MIN as usize - 1, KEPT_MAX as usize - 1)
}

/// The operations that the versions need of a store. A failed write may still take effect, even later.
#[async_trait]
pub(crate) trait Objects: Sync {
    /// The files in a directory whose names begin with `prefix`.
    async fn describe(&self, directory: &str, prefix: &'static str) -> Result<Vec<Listed>, Error>;
    /// Whether `next` is missing, and `file` has this tag after that. A store whose listings are cheap gives false.
    async fn is_last(&self, file: &str, tag: &str, next: &str) -> Result<bool, Error>;
    async fn read(&self, location: &str) -> Result<Option<Vec<u8>>, Error>;
    /// Creates a file atomically. Returns false if it exists, or if another write of it is under way.
    async fn create(&self, location: &str, bytes: Bytes) -> Result<bool, Error>;
    /// Writes a file atomically.
    async fn replace(&self, location: &str, bytes: Bytes) -> Result<(), Error>;
    async fn remove(&self, location: &str) -> Result<(), Error>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Version {
    pub number: u64,
    /// It tells the file from an earlier one of the same name.
    tag: String,
}

pub(super) struct Current {
    pub version: Version,
    /// `None` if the caller knows this version.
    pub bytes: Option<Vec<u8>>,
    pub is_hinted: bool,
}

struct Listing {
    versions: BTreeMap<u64, Listed>,
    /// The files of writes that are under way, or that a kill has ended.
    temporary: Vec<Listed>,
}

impl Listing {
    fn newest(&self) -> u64 {
        self.versions.keys().next_back().copied().unwrap_or(0)
    }

    fn current(&self) -> Option<Version> {
        self.recent(self.newest())
    }

    /// The version of this number, if it is so recent that no writer can have removed it before.
    fn recent(&self, number: u64) -> Option<Version> {
        let file = self.versions.get(&number).filter(|_| self.newest() - number < KEPT_MIN)?;
        Some(Version { number, tag: file.tag.clone() })
    }

    fn confirms(&self, version: &Version) -> bool {
        self.recent(version.number).as_ref() == Some(version)
    }

    /// The files to remove. Their age is measured with the store's own clock.
    fn outdated(&self) -> Vec<&Listed> {
        let Some((newest, last)) = self.versions.last_key_value() else { return Vec::new() };
        let age_ms = |it: &Listed| last.modified_ms.saturating_sub(it.modified_ms);
        let is_old = |it: &Listed| age_ms(it) >= AGE_MIN_MS;
        let is_outdated = |number: &u64| match newest - number {
            ..KEPT_MIN => false,
            KEPT_MIN..KEPT_MAX => self.versions.get(&(number + 1)).is_none_or(is_old),
            _ => true,
        };
        let versions = self.versions.iter().take_while(|it| is_outdated(it.0)).map(|it| it.1);
        versions.chain(self.temporary.iter().filter(|it| age_ms(it) >= TEMPORARY_MS)).collect()
    }
}

pub(super) struct Versions<'a> {
    pub objects: &'a dyn Objects,
    /// The table's `metadata` directory.
    pub directory: String,
}

impl Versions<'_> {
    /// Finds the current version, and reads it unless it is `known`. It writes nothing.
    pub async fn current(&self, known: Option<&Version>) -> Result<Option<Current>, Error> {
        let mut problem = String::new();
        for _ in 0..TRIES_MAX {
            let hint = self.objects.read(&self.hint()).await?;
            let hinted = hint.and_then(|it| str::from_utf8(&it).ok()?.trim().parse().ok());
            if let Some(known) = known.filter(|it| hinted == Some(it.number))
                && self.is_last(known).await?
            {
                return Ok(Some(Current { version: known.clone(), bytes: None, is_hinted: true }));
            }
            let (hinted, listing) = (hinted.unwrap_or(0), self.list().await?);
            let number = listing.newest();
            if hinted > number {
                problem =
                    format!("{} is missing, but {} names it", self.location(hinted), self.hint());
                continue;
            }
            let Some(version) = listing.current() else { return Ok(None) };
            let (location, is_hinted) = (self.location(number), hinted == number);
            if number > 1 && !is_hinted && listing.recent(number - 1).is_none() {
                problem = format!(
                    "{location} follows no version; remove it if it is left from a dropped table"
                );
                continue;
            }
            if known == Some(&version) {
                return Ok(Some(Current { version, bytes: None, is_hinted }));
            }
            let bytes = self.objects.read(&location).await?;
            if bytes.is_some() && self.list().await?.confirms(&version) {
                return Ok(Some(Current { version, bytes, is_hinted }));
            }
            problem = format!("{location} was replaced during the read");
        }
        Err(Error::transient(problem))
    }

    pub async fn exist(&self) -> Result<bool, Error> {
        Ok(self.list().await?.newest() > 0)
    }

    /// Writes the version after `base`. Returns `None` if another writer has done so. After an error the outcome is
    /// unknown.
    pub async fn commit(
        &self,
        base: Option<&Version>,
        bytes: Bytes,
    ) -> Result<Option<Version>, Error> {
        let number = base.map_or(1, |it| it.number.saturating_add(1));
        let location = self.location(number);
        let unknown =
            || Error::transient(format_args!("the write of {location} cannot be confirmed"));
        // The client repeats a request whose answer is lost, so the existing file may be ours.
        let is_ours = self.objects.create(&location, bytes.clone()).await?
            || self.objects.read(&location).await?.ok_or_else(unknown)? == bytes;
        let listing = self.list().await?;
        let version = listing.recent(number).filter(|_| base.is_none_or(|it| listing.confirms(it)));
        let version = version.ok_or_else(unknown)?;
        if !is_ours {
            return Ok(None);
        }
        self.update_hint(listing.current().unwrap_or_else(|| version.clone())).await;
        for file in listing.outdated() {
            if let Err(error) =
                self.objects.remove(&format!("{}/{}", self.directory, file.name)).await
            {
                tracing::warn!(%error, "an old metadata file stays until the next commit");
                break;
            }
        }
        Ok(Some(version))
    }

    /// A failure is only logged, because each load by a task repairs the hint.
    pub async fn update_hint(&self, version: Version) {
        if let Err(error) = self.write_hint(version).await {
            tracing::warn!(%error, "readers of the table's path see an earlier version");
        }
    }

    async fn write_hint(&self, mut version: Version) -> Result<(), Error> {
        for _ in 0..TRIES_MAX {
            self.objects.replace(&self.hint(), version.number.to_string().into()).await?;
            // This write may have replaced the hint of a later commit.
            if self.is_last(&version).await? {
                break;
            }
            match self.list().await?.current() {
                Some(newest) if newest.number > version.number => version = newest,
                _ => break,
            }
        }
        Ok(())
    }

    /// After false, only a listing can tell.
    async fn is_last(&self, Version { number, tag }: &Version) -> Result<bool, Error> {
        let next = self.location(number.saturating_add(1));
        self.objects.is_last(&self.location(*number), tag, &next).await
    }

    async fn list(&self) -> Result<Listing, Error> {
        let numbered = |file: Listed| {
            let digits = file.name.strip_prefix('v')?.strip_suffix(".metadata.json")?;
            Some((digits.parse().ok().filter(|_| !digits.starts_with(['0', '+']))?, file))
        };
        let files = self.objects.describe(&self.directory, "v").await?;
        let (temporary, files): (Vec<_>, _) =
            files.into_iter().partition(|it| it.name.ends_with(TEMPORARY));
        Ok(Listing { versions: files.into_iter().filter_map(numbered).collect(), temporary })
    }

    pub fn location(&self, number: u64) -> String {
        format!("{}/v{number}.metadata.json", self.directory)
    }

    fn hint(&self) -> String {
        format!("{}/version-hint.text", self.directory)
    }
}
