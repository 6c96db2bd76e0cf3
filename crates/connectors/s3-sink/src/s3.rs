//! Commits in S3: multipart uploads, and records that are replaced with `If-Match`.

use crate::bucket::{Bucket, explain};
use crate::claim::Claim;
use crate::ledger::{Ledger, RECORD_BYTES_MAX, Upload};
use crate::name::path;
use crate::settings::CONDITIONAL;
use crate::store::{Put, Store};
use futures_util::TryStreamExt;
use headwater_connector::{Error, async_trait};
use object_store::multipart::{MultipartStore, PartId};
use object_store::path::Path;
use object_store::{Error as StoreError, ObjectStore, ObjectStoreExt, PutMode, UpdateVersion};

#[async_trait]
impl Store for Bucket {
    async fn probe(&self, folder: &Path) -> Result<(), Error> {
        let (client, path) = (&self.client, folder.clone().join("+probe"));
        let failed = |action, error: StoreError| explain(&error, action, path.as_ref());
        client.put(&path, "probe".into()).await.map_err(|it| failed("s3:PutObject", it))?;
        client.get(&path).await.map_err(|it| failed("s3:GetObject", it))?;
        let stale = UpdateVersion { e_tag: Some(format!("\"{:032}\"", 0)), version: None };
        let modes = [PutMode::Create, PutMode::Update(stale)];
        for mode in modes.into_iter().filter(|_| self.is_conditional) {
            match client.put_opts(&path, "probe".into(), mode.into()).await {
                Err(error) if is_conflict(&error) => continue,
                Err(error) => match failed("s3:PutObject", error) {
                    error if error.is_transient() => return Err(error),
                    _ => {}
                },
                Ok(_) => {}
            }
            return Err(ignores_conditions());
        }
        Ok(())
    }

    async fn read(&self, path: Path) -> Result<Ledger, Error> {
        let failed = |error: StoreError| explain(&error, "s3:GetObject", path.as_ref());
        let found = match self.client.get(&path).await {
            Ok(found) => found,
            Err(StoreError::NotFound { .. }) => return Ok(Ledger::empty(path)),
            // Amazon says this about a missing object too, if the login may not list the bucket.
            Err(error @ StoreError::PermissionDenied { .. }) if self.is_conditional => {
                let ledger = Ledger::empty(path.clone());
                let put = self.put(&ledger).await?;
                return match put {
                    Put::Done(tag) => Ok(Ledger { tag, ..ledger }),
                    Put::Conflict(_) => Err(failed(error)),
                };
            }
            Err(error) => return Err(failed(error)),
        };
        let tag = found.meta.e_tag.clone();
        let json = match found.meta.size <= RECORD_BYTES_MAX {
            true => found.bytes().await.map_err(failed)?,
            false => Default::default(),
        };
        Ledger::parse(path, tag, &json)
    }

    async fn put(&self, ledger: &Ledger) -> Result<Put, Error> {
        let known = self.has_bare_tags.get().copied();
        let tag = ledger.tag.as_deref().filter(|_| self.is_conditional);
        let mut put = self.put_with(ledger, tag, known.unwrap_or(false)).await?;
        if let Some(tag) = tag.filter(|tag| known.is_none() && tag.starts_with('"'))
            && is_refused(&put)
            && let Some(again) = self.put_with_bare_tag(ledger, tag).await?
        {
            put = again;
        }
        let failed = |error: StoreError| explain(&error, "s3:PutObject", ledger.path.as_ref());
        match put {
            Ok(tag) => Ok(Put::Done(tag)),
            Err(error) if is_conflict(&error) => Ok(Put::Conflict(failed(error))),
            Err(error) => Err(failed(error)),
        }
    }

    async fn list(&self, folder: &Path) -> Result<Vec<Path>, Error> {
        let listed = self.client.list(Some(folder)).try_collect::<Vec<_>>().await;
        let listed = listed.map_err(|it| explain(&it, "s3:ListBucket", folder.as_ref()))?;
        Ok(listed.into_iter().map(|it| it.location).collect())
    }

    async fn send(&self, claim: &Claim, upload: &mut Upload, part: Vec<u8>) -> Result<(), Error> {
        let Upload { key, id, parts, .. } = upload;
        if id.is_empty() {
            let (path, started) = claim.start(self).await?;
            (*key, *id) = (path.to_string(), started);
        }
        let path = path(key).map_err(Error::fatal)?;
        let sent = self.client.put_part(&path, id, parts.len(), part.into()).await;
        parts.push(sent.map_err(|it| explain(&it, "s3:PutObject", key))?.content_id);
        Ok(())
    }

    async fn claim(&self, claim: &Claim, upload: &mut Upload, _last: i64) -> Result<(), Error> {
        if upload.id.is_empty() {
            return Ok(());
        }
        let path = path(&upload.key).map_err(Error::fatal)?;
        match claim.is_free(self, &path).await? {
            true => Ok(()),
            false => Err(Error::transient(format!("another writer has created {path}"))),
        }
    }

    async fn complete(&self, upload: &Upload) -> Result<Option<String>, Error> {
        let (client, Upload { key, id, parts, bytes, span, .. }) = (&self.client, upload);
        let path = path(key).map_err(Error::fatal)?;
        let parts = parts.iter().map(|it| PartId { content_id: it.clone() }).collect();
        match client.complete_multipart(&path, id, parts).await {
            Ok(_) => {}
            // Another task or an earlier try has completed it, or a rule of the bucket has ended it.
            Err(StoreError::NotFound { .. }) => match client.head(&path).await {
                Ok(file) if file.size == *bytes => {}
                Ok(_) | Err(StoreError::NotFound { .. }) => return Ok(Some(key.clone())),
                Err(error) => return Err(explain(&error, "s3:GetObject", key)),
            },
            Err(error) => return Err(explain(&error, "s3:PutObject", key)),
        }
        if let Some((tagger, span)) = self.tagger.as_ref().zip(*span) {
            tagger.tag(key, span).await?;
        }
        Ok(None)
    }

    async fn abort(&self, upload: &Upload) -> Result<(), Error> {
        let Ok(path) = Path::parse(&upload.key) else { return Ok(()) };
        let aborted = self.client.abort_multipart(&path, &upload.id).await;
        aborted.map_err(|it| explain(&it, "s3:AbortMultipartUpload", &upload.key))
    }
}

/// The server's answer to a write of a commit record: the new tag, or its error.
type Answer = Result<Option<String>, StoreError>;

impl Bucket {
    async fn put_with(
        &self,
        ledger: &Ledger,
        tag: Option<&str>,
        is_bare: bool,
    ) -> Result<Answer, Error> {
        let mode = match tag.map(|tag| if is_bare { tag.trim_matches('"') } else { tag }) {
            Some(tag) => {
                PutMode::Update(UpdateVersion { e_tag: Some(tag.to_owned()), version: None })
            }
            None if self.is_conditional => PutMode::Create,
            None => PutMode::Overwrite,
        };
        let json = ledger.json()?;
        let put = self.creator.put_opts(&ledger.path, json.into(), mode.into()).await;
        if put.is_ok() && tag.is_some() {
            self.has_bare_tags.get_or_init(|| is_bare);
        }
        Ok(put.map(|put| put.e_tag))
    }

    /// Repeats a refused write without the tag's quotes. Returns `None` if the refusal was right, because the object has
    /// another tag.
    async fn put_with_bare_tag(&self, ledger: &Ledger, tag: &str) -> Result<Option<Answer>, Error> {
        let has_tag = async || {
            let found = self.client.get(&ledger.path).await;
            found.is_ok_and(|found| found.meta.e_tag.as_deref() == Some(tag))
        };
        if !has_tag().await {
            return Ok(None);
        }
        // A server that ignores the bare form would let two tasks commit the same records.
        let stale = UpdateVersion { e_tag: Some(format!("{:032}", 0)), version: None };
        let (json, mode) = (ledger.json()?, PutMode::Update(stale));
        match self.creator.put_opts(&ledger.path, json.into(), mode.into()).await {
            Err(error) if is_conflict(&error) => {}
            Err(error) => return Err(explain(&error, "s3:PutObject", ledger.path.as_ref())),
            Ok(_) => return Err(ignores_conditions()),
        }
        let put = self.put_with(ledger, Some(tag), true).await?;
        if is_refused(&put) && has_tag().await {
            return Err(ignores_conditions());
        }
        Ok(Some(put))
    }
}

/// Whether the condition has failed (412). A 409 says nothing about the tag, because it only reports a concurrent write.
fn is_refused(answer: &Answer) -> bool {
    matches!(answer, Err(StoreError::Precondition { .. }))
}

fn ignores_conditions() -> Error {
    Error::fatal(format!(
        "the server does not honour If-Match and If-None-Match: update it, or set {}=false",
        CONDITIONAL.name
    ))
}

fn is_conflict(error: &StoreError) -> bool {
    matches!(error, StoreError::Precondition { .. } | StoreError::AlreadyExists { .. })
}
