//! Commits in HDFS, which has no conditional write but an atomic rename.
//!
//! A commit record is the directory `PARTITION.commit` with one entry, whose name is the record's tag. The content is in
//! `PARTITION.commit.files/TAG.json`. A write stores the new content under a new tag, and then renames the entry. That
//! fails if another task has renamed it first. A tag is the number of the version and a random text, so none returns.
//!
//! An upload is a temporary file beside the contents, and a rename completes it. Its name begins with the number of the
//! version at its start, and only the next version can name it. So once a version without uploads is written, all files
//! with a lower number can go.

use super::client::{Answer, WebHdfs, changed};
use crate::claim::{Claim, NAMES_MAX, Replaces, crowded};
use crate::ledger::{EXTENSION, Ledger, Upload, random};
use crate::store::{Put, Store};
use headwater_connector::{Error, Json, async_trait};
use object_store::path::Path;

/// The extended attribute with the mark of a file's claim.
const MARK: &str = "user.headwater-history";

#[async_trait]
impl Store for WebHdfs {
    async fn probe(&self, folder: &Path) -> Result<(), Error> {
        let probe = format!("{folder}/+probe-{:016x}", random());
        let checked = self.check(&probe).await;
        if checked.as_ref().is_err_and(Error::is_transient) {
            return checked;
        }
        checked.and(self.delete(&probe).await)
    }

    async fn read(&self, path: Path) -> Result<Ledger, Error> {
        let names = self.names(path.as_ref()).await?;
        let tag = match names.as_slice() {
            [] => return Ok(Ledger::empty(path)),
            [tag] if version(tag).is_some() => tag,
            _ => return Ledger::parse(path, None, &[]),
        };
        let content = format!("{}/{tag}.json", files(&path));
        match self.transfer("GET", &content, "OPEN", Vec::new()).await {
            Ok(json) => Ledger::parse(path, Some(tag.clone()), &json),
            Err(error) if error != changed(&content) => Err(error),
            Err(error) => match self.names(path.as_ref()).await? == names {
                true => Ledger::parse(path, None, &[]),
                false => Err(error),
            },
        }
    }

    async fn put(&self, ledger: &Ledger) -> Result<Put, Error> {
        let (record, files) = (ledger.path.to_string(), files(&ledger.path));
        let number = ledger.tag.as_deref().and_then(version).unwrap_or(0).saturating_add(1);
        let tag = unique(number);
        self.create(&format!("{files}/{tag}.json"), ledger.json()?).await?;
        let (from, to) = match &ledger.tag {
            Some(old) => (format!("{record}/{old}"), format!("{record}/{tag}")),
            None => {
                self.make_folder(&format!("{files}/{tag}.new/{tag}")).await?;
                (format!("{files}/{tag}.new"), record.clone())
            }
        };
        if !self.rename(&from, &to, false).await? {
            return Ok(Put::Conflict(changed(&record)));
        }
        if ledger.entry.uploads.is_empty()
            && let Err(error) = self.sweep(&files, number).await
        {
            tracing::warn!(%error, "unused files stay in HDFS until the next commit");
        }
        Ok(Put::Done(Some(tag)))
    }

    async fn list(&self, folder: &Path) -> Result<Vec<Path>, Error> {
        let mut records = Vec::new();
        for topic in self.names(folder.as_ref()).await? {
            let topic = format!("{folder}/{topic}");
            for name in self.names(&topic).await? {
                if name.ends_with(EXTENSION) {
                    records.push(Path::parse(format!("{topic}/{name}")).map_err(Error::fatal)?);
                }
            }
        }
        Ok(records)
    }

    async fn send(&self, claim: &Claim, upload: &mut Upload, part: Vec<u8>) -> Result<(), Error> {
        let length = upload.bytes + part.len() as u64;
        if upload.id.is_empty() {
            let (record, tag) = &claim.record;
            let number = tag.as_deref().and_then(version).unwrap_or(0);
            upload.id = format!("{}/{}.tmp", files(record), unique(number));
            self.create(&upload.id, part).await?;
            self.set_mark(&upload.id, &claim.mark).await?;
        } else if let Err(error) = self.transfer("POST", &upload.id, "APPEND", part).await {
            let status = self.ask("GET", &upload.id, "GETFILESTATUS").await.map(|it| it.json());
            let is_coded =
                status.is_ok_and(|it| it.pointer("/FileStatus/ecBit") == Some(&Json::Bool(true)));
            return Err(if is_coded {
                self.replicate(split(claim.record.0.as_ref()).0).await
            } else {
                error
            });
        }
        upload.parts.push(String::new());
        match self.length(&upload.id).await? == Some(length) {
            true => Ok(()),
            false => Err(Error::transient(format!("{} lacks bytes that were sent", upload.id))),
        }
    }

    async fn claim(&self, claim: &Claim, upload: &mut Upload, last: i64) -> Result<(), Error> {
        let named = |skipped: u32| claim.name.path_to(skipped, last).map_err(Error::fatal);
        let usual = named(0)?;
        // A name that HDFS refuses must fail before a record has it.
        self.make_folder(split(usual.as_ref()).0).await?;
        if claim.is_replay {
            upload.replaces = self.earlier_file(claim).await?;
        }
        for skipped in 0..NAMES_MAX {
            upload.key = named(skipped)?.to_string();
            if upload.replaces.as_ref() == Some(&upload.key)
                || self.length(&upload.key).await?.is_none()
            {
                return Ok(());
            }
            if upload.replaces.is_none() && claim.replaces == Replaces::Any {
                upload.replaces = Some(upload.key.clone());
                return Ok(());
            }
        }
        Err(crowded(&usual))
    }

    async fn complete(&self, upload: &Upload) -> Result<Option<String>, Error> {
        let Upload { key, id, bytes, replaces, .. } = upload;
        self.make_folder(split(key).0).await?;
        // The new file takes the old one's place first, so no reader sees both, and a repetition deletes nothing.
        if let Some(old) = replaces
            && !self.rename(id, old, true).await?
            && self.length(id).await?.is_some()
        {
            return Err(changed(old));
        }
        let from = replaces.as_ref().unwrap_or(id);
        if from != key {
            if self.rename(from, key, false).await? {
                return Ok(None);
            }
            if self.length(from).await?.is_some() {
                return Err(Error::fatal(format!(
                    "{from} cannot become {key}: move the file of that name away, and restart the task"
                )));
            }
        }
        Ok((self.length(key).await? != Some(*bytes)).then(|| key.clone()))
    }

    async fn abort(&self, upload: &Upload) -> Result<(), Error> {
        // An empty path is the directory of the URL.
        if upload.id.is_empty() { Ok(()) } else { self.delete(&upload.id).await }
    }
}

impl WebHdfs {
    /// Tries each kind of write in the new directory `probe`.
    async fn check(&self, probe: &str) -> Result<(), Error> {
        let (file, folder) = (format!("{probe}/a/file"), format!("{probe}/b"));
        self.create(&file, b"probe".to_vec()).await?;
        self.check_owner(&file).await?;
        self.set_mark(&file, "probe").await?;
        self.make_folder(&folder).await?;
        match self.rename(&folder, &format!("{probe}/a"), false).await? {
            true => Err(Error::fatal("the server ignores renameoptions: connect to the NameNodes")),
            false => Ok(()),
        }
    }

    /// Turns erasure coding off for the new files below `directory`. Returns the error that ends the current upload.
    async fn replicate(&self, directory: &str) -> Error {
        let reason = "WebHDFS cannot append to an erasure-coded file";
        match self.ask("PUT", directory, "SETECPOLICY&ecpolicy=replication").await {
            Ok(_) => Error::transient(format!("{reason}, so {directory} now uses replication")),
            Err(error) if error.is_transient() => error,
            Err(error) => Error::fatal(format!(
                "{reason}: run `hdfs ec -setPolicy -replicate` on {directory} ({error})"
            )),
        }
    }

    async fn create(&self, path: &str, bytes: Vec<u8>) -> Result<(), Error> {
        self.transfer("PUT", path, "CREATE&overwrite=false", bytes).await.map(drop)
    }

    async fn set_mark(&self, path: &str, mark: &str) -> Result<(), Error> {
        let op =
            format!("SETXATTR&xattr.name={MARK}&xattr.value={}&flag=CREATE,REPLACE", hex(mark));
        self.ask("PUT", path, &op).await?.done(path).map(drop)
    }

    /// The file that the same history has begun with the same record.
    async fn earlier_file(&self, claim: &Claim) -> Result<Option<String>, Error> {
        let (start, mark) = (claim.name.start(), hex(&claim.mark));
        let (folder, start) = split(&start);
        for name in self.names_after(folder, start).await? {
            let rest = name.strip_prefix(start);
            if rest.is_none_or(|rest| rest.starts_with(|it: char| it.is_ascii_digit())) {
                continue;
            }
            let path = format!("{folder}/{name}");
            if has_mark(&self.ask("GET", &path, "GETXATTRS&encoding=HEX").await?, &mark) {
                return Ok(Some(path));
            }
        }
        Ok(None)
    }

    /// Deletes the contents and the temporary files of the versions before `number`.
    async fn sweep(&self, files: &str, number: u64) -> Result<(), Error> {
        for name in self.names(files).await? {
            if version(&name).is_some_and(|it| it < number) {
                self.delete(&format!("{files}/{name}")).await?;
            }
        }
        Ok(())
    }
}

fn has_mark(attributes: &Answer, mark: &str) -> bool {
    let json = attributes.json();
    json.get("XAttrs").and_then(Json::as_array).into_iter().flatten().any(|attribute| {
        let field = |name: &str| attribute.get(name).and_then(Json::as_str);
        field("name") == Some(MARK)
            && field("value").is_some_and(|it| it.eq_ignore_ascii_case(mark))
    })
}

fn files(record: &Path) -> String {
    format!("{record}.files")
}

fn unique(version: u64) -> String {
    format!("{version}-{:016x}", random())
}

fn version(name: &str) -> Option<u64> {
    name.split_once('-')?.0.parse().ok()
}

/// The directory and the name.
fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

fn hex(text: &str) -> String {
    format!("0x{}", hex::encode(text))
}
