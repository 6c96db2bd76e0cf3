//! The listings and atomic writes that only the built-in catalog needs.

use super::{Place, Store, blocking, in_our_terms};
use crate::random;
use crate::warehouse::Objects;
use bytes::Bytes;
use headwater_connector::internal::Folders;
use headwater_connector::{Error, async_trait};
use headwater_s3_sink::explain;
use object_store::aws::AmazonS3;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::{ListResult, ObjectStore, PutMode};
use std::fs::Metadata;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The suffix of a local file that does not have its final name yet.
pub(crate) const TEMPORARY: &str = ".tmp";
const NAMES_AT_ONCE: usize = 1000;

pub(crate) struct Listed {
    pub name: String,
    pub modified_ms: i64,
    /// It changes with the file's content.
    pub tag: String,
}

impl Store {
    /// Visits the names of the files in a directory. A missing directory is empty.
    pub async fn list(
        &self,
        directory: &str,
        mut each: impl FnMut(&str) + Send,
    ) -> Result<(), Error> {
        match self.place(directory).await? {
            Place::Object(client, key) => {
                let visit = |page: ListResult| {
                    // Some tools create an empty object for the directory itself.
                    let files = page.objects.iter().filter(|it| it.location != key);
                    files.filter_map(|it| it.location.filename()).for_each(&mut each);
                };
                pages(&client, &format!("{key}/"), directory, visit).await
            }
            Place::File(folders, path) => {
                let mut names = blocking(move || folders.names(&path)).await?;
                loop {
                    let read = move || {
                        let page: Result<Vec<_>, _> = names.by_ref().take(NAMES_AT_ONCE).collect();
                        Ok((page?, names))
                    };
                    let (page, rest) = blocking(read).await?;
                    page.iter().for_each(|it| each(it));
                    if page.len() < NAMES_AT_ONCE {
                        return Ok(());
                    }
                    names = rest;
                }
            }
        }
    }

    /// The files in a directory whose names begin with `prefix`, and their sizes in bytes.
    pub async fn sizes(
        &self,
        directory: &str,
        prefix: &'static str,
    ) -> Result<Vec<(Listed, u64)>, Error> {
        match self.place(directory).await? {
            Place::Object(client, key) => {
                let mut files = Vec::new();
                let visit = |page: ListResult| {
                    files.extend(page.objects.into_iter().map(|it| {
                        (
                            Listed {
                                name: it.location.filename().unwrap_or_default().to_owned(),
                                modified_ms: it.last_modified.timestamp_millis(),
                                tag: it
                                    .e_tag
                                    .unwrap_or_else(|| format!("{} {}", it.size, it.last_modified)),
                            },
                            it.size,
                        )
                    }));
                };
                pages(&client, &format!("{key}/{prefix}"), directory, visit).await?;
                Ok(files)
            }
            Place::File(folders, path) => {
                blocking(move || describe_files(&folders, &path, prefix)).await
            }
        }
    }

    /// The names of the directories in a directory.
    pub async fn directories(&self, directory: &str) -> Result<Vec<String>, Error> {
        match self.place(directory).await? {
            Place::Object(client, key) => {
                let mut names = Vec::new();
                let visit = |page: ListResult| {
                    names.extend(
                        page.common_prefixes
                            .iter()
                            .filter_map(|it| Some(it.filename()?.to_owned())),
                    );
                };
                pages(&client, &format!("{key}/"), directory, visit).await?;
                Ok(names)
            }
            Place::File(folders, path) => {
                let read = move || {
                    let mut names = folders.names(&path)?.collect::<Result<Vec<_>, _>>()?;
                    names.retain(|it| path.join(it).is_dir());
                    Ok(names)
                };
                blocking(read).await
            }
        }
    }
}

#[async_trait]
impl Objects for Store {
    async fn describe(&self, directory: &str, prefix: &'static str) -> Result<Vec<Listed>, Error> {
        Ok(self.sizes(directory, prefix).await?.into_iter().map(|it| it.0).collect())
    }

    /// A bucket lists by a prefix. A local listing also reads the names of all manifests.
    async fn is_last(&self, file: &str, tag: &str, next: &str) -> Result<bool, Error> {
        let (Place::File(folders, file), Place::File(_, next)) =
            (self.place(file).await?, self.place(next).await?)
        else {
            return Ok(false);
        };
        let look = move || {
            folders.locate(&file)?;
            Ok(if metadata_of(&next)?.is_some() { None } else { metadata_of(&file)? })
        };
        Ok(blocking(look).await?.is_some_and(|it| tag_of(&it) == tag))
    }

    async fn read(&self, location: &str) -> Result<Option<Vec<u8>>, Error> {
        self.find(location).await
    }

    async fn create(&self, location: &str, bytes: Bytes) -> Result<bool, Error> {
        match self.place_to_change(location).await? {
            Place::Object(client, key) => {
                match client.put_opts(&key, bytes.into(), PutMode::Create.into()).await {
                    Ok(_) => Ok(true),
                    Err(object_store::Error::AlreadyExists { .. }) => Ok(false),
                    Err(error) => Err(in_our_terms(&explain(&error, "s3:PutObject", location))),
                }
            }
            Place::File(folders, path) => write_file(folders, path, bytes, Folders::link).await,
        }
    }

    async fn replace(&self, location: &str, bytes: Bytes) -> Result<(), Error> {
        match self.place_to_change(location).await? {
            Place::Object(..) => self.put(location, bytes.into()).await,
            Place::File(folders, path) => write_file(folders, path, bytes, Folders::rename).await,
        }
    }

    async fn remove(&self, location: &str) -> Result<(), Error> {
        self.delete_one(location).await
    }
}

async fn pages(
    client: &AmazonS3,
    prefix: &str,
    directory: &str,
    mut visit: impl FnMut(ListResult) + Send,
) -> Result<(), Error> {
    let mut options = PaginatedListOptions { delimiter: Some("/".into()), ..Default::default() };
    loop {
        let page = client.list_paginated(Some(prefix), options.clone()).await;
        let page = page.map_err(|it| in_our_terms(&explain(&it, "s3:ListBucket", directory)))?;
        visit(page.result);
        options.page_token = page.page_token.filter(|it| !it.is_empty());
        if options.page_token.is_none() {
            return Ok(());
        }
    }
}

fn describe_files(
    folders: &Folders,
    directory: &Path,
    prefix: &str,
) -> Result<Vec<(Listed, u64)>, Error> {
    let mut files = Vec::new();
    for name in folders.names(directory)? {
        let Some(name) = Some(name?).filter(|it| it.starts_with(prefix)) else { continue };
        if let Some(it) = metadata_of(&directory.join(&name))? {
            let modified_ms = it.mtime().saturating_mul(1000);
            files.push((Listed { name, modified_ms, tag: tag_of(&it) }, it.len()));
        }
    }
    Ok(files)
}

fn metadata_of(path: &Path) -> Result<Option<Metadata>, Error> {
    match path.symlink_metadata() {
        Ok(it) => Ok(Some(it)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(super::cannot_read(path, &error)),
    }
}

fn tag_of(file: &Metadata) -> String {
    format!("{} {} {} {}", file.ino(), file.len(), file.mtime(), file.mtime_nsec())
}

/// Writes a temporary file durably, and lets `publish` give it its name.
async fn write_file<T: Send + 'static>(
    folders: Folders,
    path: PathBuf,
    bytes: Bytes,
    publish: fn(&Folders, &Path, &Path) -> Result<T, Error>,
) -> Result<T, Error> {
    let temporary = PathBuf::from(format!("{}.{:032x}{TEMPORARY}", path.display(), random()?));
    let write = move || {
        folders.create(&temporary, &bytes)?;
        let outcome = publish(&folders, &temporary, &path);
        folders.remove(&temporary).and(outcome)
    };
    blocking(write).await
}
