//! The files of one table, in a bucket or in an allowed local directory.

mod objects;

pub(crate) use objects::{Listed, TEMPORARY};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use headwater_connector::internal::{Folders, READ_ONLY};
use headwater_connector::{Error, Properties};
use headwater_s3_sink::{client, explain};
use object_store::ObjectStoreExt;
use object_store::aws::AmazonS3;
use object_store::path::Path;
use std::collections::BTreeMap;
use std::io::Read;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use tokio::sync::Mutex;

/// The largest file, or answer of a catalog, that the sink reads.
pub(crate) const READ_BYTES_MAX: u64 = 64 << 20;
const DELETES_AT_ONCE: usize = 8;

/// Iceberg's properties, and the settings of the S3 sink for them.
const NAMES: [(&str, &str); 10] = [
    ("s3.access-key-id", "aws.access.key.id"),
    ("s3.secret-access-key", "aws.secret.access.key"),
    ("s3.session-token", "aws.session.token"),
    ("s3.endpoint", "store.url"),
    ("s3.path-style-access", "s3.path.style.access.enabled"),
    ("client.region", "s3.region"),
    ("s3.ssl.truststore.certificates", "s3.ssl.truststore.certificates"),
    ("client.assume-role.arn", "s3.credentials.provider.sts.role.arn"),
    ("client.assume-role.external-id", "s3.credentials.provider.sts.role.external.id"),
    ("client.assume-role.session-name", "s3.credentials.provider.sts.role.session.name"),
];

pub(crate) struct Store {
    pub properties: Properties,
    folders: Folders,
    buckets: Mutex<BTreeMap<String, AmazonS3>>,
}

enum Place {
    Object(AmazonS3, Path),
    File(Folders, PathBuf),
}

pub(crate) fn region(properties: &Properties) -> String {
    let names = ["client.region", "s3.region", "client.assume-role.region"];
    let given = names.into_iter().find_map(|it| properties.get(it).cloned());
    given.or_else(|| std::env::var("AWS_REGION").ok()).unwrap_or_else(|| "us-east-1".to_owned())
}

/// The client of a bucket, from Iceberg's properties.
pub(crate) fn bucket(name: &str, properties: &Properties) -> Result<AmazonS3, Error> {
    let get = |name: &str| properties.get(name).cloned();
    let (encryption, key) = match get("s3.sse.type").map(|it| it.to_lowercase()).as_deref() {
        None | Some("none") => ("", None),
        Some("s3") => ("AES256", None),
        Some("kms") => ("aws:kms", Some("s3.sse.kms.key.id")),
        Some("dsse-kms") => ("aws:kms:dsse", Some("s3.sse.kms.key.id")),
        Some("custom") if properties.contains_key("s3.sse.key") => {
            ("AES256", Some("s3.sse.customer.key"))
        }
        Some(_) => return Err(Error::fatal("s3.sse.type is unknown, or needs s3.sse.key")),
    };
    let usual = [
        ("s3.bucket.name", name.to_owned()),
        ("s3.region", region(properties)),
        ("s3.ssea.name", encryption.to_owned()),
        // The certificate of Amazon's hosts does not cover a bucket with a dot.
        ("s3.path.style.access.enabled", name.contains('.').to_string()),
    ];
    let given = NAMES.into_iter().filter_map(|(own, other)| Some((other, get(own)?)));
    let all = usual.into_iter().chain(given).chain(key.zip(get("s3.sse.key")));
    let all = all.map(|(name, value)| (name.to_owned(), value)).collect();
    client(&all).map_err(|it| in_our_terms(&Error::fatal(it)))
}

/// Replaces the names of the S3 sink's settings in a message.
fn in_our_terms(error: &Error) -> Error {
    let text = error.to_string().replace(", or change s3.bucket.name", "");
    let text = NAMES
        .iter()
        .fold(text, |text, (own, other)| text.replace(other, &format!("iceberg.catalog.{own}")));
    if error.is_transient() { Error::transient(text) } else { Error::fatal(text) }
}

/// The name of [`READ_ONLY`] among a store's properties.
pub(crate) fn read_only_property() -> &'static str {
    READ_ONLY.trim_start_matches("iceberg.catalog.")
}

fn cannot_read(path: &std::path::Path, error: &std::io::Error) -> Error {
    Error::transient(format_args!("{} cannot be read: {error}", path.display()))
}

/// Another writer may just have expired the file, so the error is transient.
fn missing(location: &str) -> Error {
    Error::transient(format_args!("the table's file {location} is missing"))
}

fn too_long(location: &str) -> Error {
    Error::fatal(format_args!("{location} has more than {READ_BYTES_MAX} bytes"))
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    tokio::task::spawn_blocking(work).await.map_err(Error::transient)?
}

impl Store {
    pub fn new(properties: Properties, folders: Folders) -> Self {
        Self { properties, folders, buckets: Mutex::default() }
    }

    /// Fails if the sink may not or cannot write there. It sends no request.
    pub async fn check(&self, location: &str) -> Result<(), Error> {
        match self.place(location).await? {
            Place::Object(..) => Ok(()),
            Place::File(folders, path) => blocking(move || folders.locate(&path).map(drop)).await,
        }
    }

    /// Each write and each removal passes here.
    async fn place_to_change(&self, location: &str) -> Result<Place, Error> {
        if self.properties.contains_key(read_only_property()) {
            return Err(Error::fatal(format_args!(
                "this cluster is a drill, so it only reads the warehouse, and does not change {location}"
            )));
        }
        self.place(location).await
    }

    async fn place(&self, location: &str) -> Result<Place, Error> {
        let unknown = || {
            Error::fatal(format_args!(
                "the sink cannot use {location}: it takes s3:// and file:// locations"
            ))
        };
        let local = location.strip_prefix("file://").or(location.strip_prefix("file:"));
        if let Some(path) = Some(local.unwrap_or(location)).filter(|it| it.starts_with('/')) {
            return Ok(Place::File(self.folders.clone(), path.into()));
        }
        let rest =
            ["s3://", "s3a://", "s3n://"].into_iter().find_map(|it| location.strip_prefix(it));
        let (name, key) = rest.and_then(|it| it.split_once('/')).ok_or_else(unknown)?;
        let mut buckets = self.buckets.lock().await;
        let client = buckets
            .get(name)
            .map_or_else(|| bucket(name, &self.properties), |it| Ok(it.clone()))?;
        buckets.insert(name.to_owned(), client.clone());
        Ok(Place::Object(client, Path::parse(key).map_err(|_| unknown())?))
    }

    pub async fn put(&self, location: &str, bytes: Vec<u8>) -> Result<(), Error> {
        match self.place_to_change(location).await? {
            Place::Object(client, key) => {
                let outcome = client.put(&key, bytes.into()).await;
                outcome
                    .map(drop)
                    .map_err(|it| in_our_terms(&explain(&it, "s3:PutObject", location)))
            }
            Place::File(folders, path) => blocking(move || folders.create(&path, &bytes)).await,
        }
    }

    pub async fn get(&self, location: &str) -> Result<Vec<u8>, Error> {
        self.find(location).await?.ok_or_else(|| missing(location))
    }

    pub async fn get_range(&self, location: &str, range: Range<u64>) -> Result<Bytes, Error> {
        let length = range.end.saturating_sub(range.start);
        if length > READ_BYTES_MAX {
            return Err(too_long(&format!("a part of {location}")));
        }
        let found = match self.place(location).await? {
            Place::Object(client, key) => match client.get_range(&key, range).await {
                Ok(bytes) => Some(bytes),
                Err(object_store::Error::NotFound { .. }) => None,
                Err(error) => return Err(in_our_terms(&explain(&error, "s3:GetObject", location))),
            },
            Place::File(folders, path) => {
                let read = move || {
                    let Some(file) = folders.open_to_read(&path)? else { return Ok(None) };
                    let mut bytes = vec![0; length as usize];
                    file.read_exact_at(&mut bytes, range.start)
                        .map_err(|it| cannot_read(&path, &it))?;
                    Ok(Some(bytes.into()))
                };
                blocking(read).await?
            }
        };
        found.ok_or_else(|| missing(location))
    }

    /// Gives `None` if the file does not exist.
    pub async fn find(&self, location: &str) -> Result<Option<Vec<u8>>, Error> {
        let failed =
            |error: object_store::Error| in_our_terms(&explain(&error, "s3:GetObject", location));
        match self.place(location).await? {
            Place::Object(client, key) => {
                let object = match client.get(&key).await {
                    Err(object_store::Error::NotFound { .. }) => return Ok(None),
                    outcome => outcome.map_err(failed)?,
                };
                if object.meta.size > READ_BYTES_MAX {
                    return Err(too_long(location));
                }
                Ok(Some(object.bytes().await.map_err(failed)?.into()))
            }
            Place::File(folders, path) => {
                let read = move || {
                    let Some(file) = folders.open_to_read(&path)? else { return Ok(None) };
                    let mut bytes = Vec::new();
                    let failed = |it| cannot_read(&path, &it);
                    file.take(READ_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(failed)?;
                    Ok(Some(bytes))
                };
                let Some(bytes) = blocking(read).await? else { return Ok(None) };
                if bytes.len() as u64 > READ_BYTES_MAX {
                    Err(too_long(location))
                } else {
                    Ok(Some(bytes))
                }
            }
        }
    }

    /// Deletes files that no snapshot uses. A failure only wastes space, so it is logged.
    pub async fn delete(&self, locations: Vec<String>) {
        let delete = |location: String| async move {
            let Err(error) = self.delete_one(&location).await else { return Ok(()) };
            tracing::warn!(%error, "an unused file of a table stays");
            // During an outage, each further file would wait for its own timeout.
            if error.is_transient() { Err(()) } else { Ok(()) }
        };
        _ = stream::iter(locations).map(Ok).try_for_each_concurrent(DELETES_AT_ONCE, delete).await;
    }

    /// A missing file is no error.
    pub async fn delete_one(&self, location: &str) -> Result<(), Error> {
        match self.place_to_change(location).await? {
            Place::Object(client, key) => match client.delete(&key).await {
                Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
                Err(error) => Err(in_our_terms(&explain(&error, "s3:DeleteObject", location))),
            },
            Place::File(folders, path) => blocking(move || folders.remove(&path)).await,
        }
    }
}
