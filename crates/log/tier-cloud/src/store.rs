//! Implements the blocking `Store` trait on top of the async `object_store` client, with a deadline for each call.

use crate::buffers::BufferPool;
use crate::explain::{Action, explain, is_throttled, too_short};
use crate::options::Cloud;
use crate::pacing::Pacing;
use bytes::Bytes;
use headwater_tier::{Error, ErrorKind, Parts, Store, Version, WriteTimes};
use object_store::path::Path;
use object_store::{
    GetOptions, MultipartUpload, ObjectStore, ObjectStoreExt, PutMode, PutOptions, PutPayload,
    UpdateVersion,
};
use std::future::poll_fn;
use std::ops::Range;
use std::sync::OnceLock;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

/// The part size of a multipart upload. All parts but the last have exactly this size, because some stores require
/// equal parts. A smaller object is uploaded with one PUT.
pub(crate) const PART_BYTES: usize = 8 << 20;

/// The time limit for one store call or one part of a multipart upload, including retries, pagination and
/// authentication.
const CALL_TIME_MAX: Duration = Duration::from_secs(300);

/// The maximum number of runtime threads. Few are needed, because they only drive connections; signing and copying
/// happen on the callers' threads.
const THREADS_MAX: usize = 4;

/// The maximum attempts of a change that the store throttles.
const THROTTLED_TRIES_MAX: usize = 10;

pub(crate) struct CloudStore {
    client: Box<dyn ObjectStore>,
    prefix: String,
    buffers: BufferPool,
    pacing: Pacing,
    /// Whether `If-Match` takes a tag only without its quotes, as on Ceph. It is set once a write has shown that.
    has_bare_tags: OnceLock<bool>,
    runtime: OnceLock<BackgroundRuntime>,
}

/// Wraps a Tokio runtime so that dropping it does not block, which makes it safe to drop in an async task.
struct BackgroundRuntime(Option<Runtime>);

impl Drop for BackgroundRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl Store for CloudStore {
    fn get(&self, key: &str, bytes_max: u64) -> Result<(Bytes, Version), Error> {
        let found = self.run(Action::Read, key, self.client.get(&self.path(key)?))?;
        if found.meta.size > bytes_max {
            let message =
                format!("the object {key} is damaged: it is larger than {bytes_max} bytes");
            return Err(Error::new(ErrorKind::Damaged, message));
        }
        let version = Version { tag: found.meta.e_tag.clone(), id: found.meta.version.clone() };
        Ok((self.run(Action::Read, key, found.bytes())?, version))
    }

    fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        let (path, length) = (self.path(key)?, range.end.saturating_sub(range.start));
        if length == 0 {
            return Ok(Bytes::new());
        }
        let bytes = self.run(Action::Read, key, self.client.get_range(&path, range))?;
        if length == bytes.len() as u64 { Ok(bytes) } else { Err(too_short(key)) }
    }

    fn get_ranges(
        &self,
        key: &str,
        start: u64,
        lengths: &[u64],
        each: &mut dyn FnMut(Bytes),
    ) -> Result<(), Error> {
        let (path, range) = (self.path(key)?, start..start + lengths.iter().sum::<u64>());
        let get = self.client.get_opts(&path, GetOptions::new().with_range(Some(range)));
        let (mut body, mut rest) = (self.run(Action::Read, key, get)?.into_stream(), Bytes::new());
        for length in lengths {
            let length = usize::try_from(*length).map_err(|_| too_short(key))?;
            let mut bytes = self.buffers.take(length);
            self.run(Action::Read, key, async {
                while bytes.len() < length {
                    if rest.is_empty() {
                        let next = poll_fn(|context| body.as_mut().poll_next(context)).await;
                        let Some(next) = next else { break };
                        rest = next?;
                    }
                    bytes.extend_from_slice(&rest.split_to(rest.len().min(length - bytes.len())));
                }
                Ok(())
            })?;
            if bytes.len() < length {
                return Err(too_short(key));
            }
            each(self.buffers.wrap(bytes));
        }
        // Read the response body to its end, because otherwise the connection is not reused.
        let end = poll_fn(|context| body.as_mut().poll_next(context));
        self.run(Action::Read, key, async { end.await.transpose() }).map(drop)
    }

    fn put_if(
        &self,
        key: &str,
        bytes: Bytes,
        expected: Option<&Version>,
    ) -> Result<Version, Error> {
        let (path, known) = (self.path(key)?, self.has_bare_tags.get().copied());
        let put = |is_bare: bool| {
            let mode = expected.cloned().map_or(PutMode::Create, |Version { tag, id }| {
                let bare =
                    tag.as_ref().filter(|_| is_bare).map(|it| it.trim_matches('"').to_owned());
                PutMode::Update(UpdateVersion { e_tag: bare.or(tag), version: id })
            });
            let written = self.change(Action::WriteIf, key, || {
                let options = PutOptions::from(mode.clone());
                self.client.put_opts(&path, PutPayload::from(bytes.clone()), options)
            })?;
            if expected.is_some() {
                self.has_bare_tags.get_or_init(|| is_bare);
            }
            Ok(Version { tag: written.e_tag, id: written.version })
        };
        let written: Result<Version, Error> = put(known.unwrap_or(false));
        let is_conflict = written.as_ref().is_err_and(|error| error.kind == ErrorKind::Conflict);
        let quoted = expected.and_then(|it| it.tag.as_ref()).filter(|tag| tag.starts_with('"'));
        // Try the bare form only if the refused tag is the object's, because another store might ignore that form. The
        // broker's check of the store then tests it with an outdated tag.
        if is_conflict && known.is_none() && quoted.is_some() {
            let found = self.run(Action::Read, key, self.client.head(&path));
            if found.is_ok_and(|found| found.e_tag.as_ref() == quoted) {
                return put(true);
            }
        }
        written
    }

    fn upload(&self, key: &str, parts: &mut Parts<'_>) -> Result<(), Error> {
        let (path, mut rest) = (self.path(key)?, Bytes::new());
        let mut next = || next_part(parts, &mut rest);
        let first = next()?;
        if first.content_length() < PART_BYTES {
            return self
                .change(Action::Write, key, || self.client.put(&path, first.clone()))
                .map(drop);
        }
        let mut upload = self.run(Action::Write, key, self.client.put_multipart(&path))?;
        let sent = self.send_parts(key, &mut *upload, first, &mut next);
        if sent.is_err() {
            // Abort the multipart upload. If that fails too, the bucket's lifecycle rule removes the uploaded parts.
            let _ = self.run(Action::Write, key, upload.abort());
        }
        sent
    }

    fn list(&self, dir: &str) -> Result<Vec<String>, Error> {
        let path = self.path(dir)?;
        let listed = self.run(Action::List, dir, self.client.list_with_delimiter(Some(&path)))?;
        let dirs = listed.common_prefixes.iter().filter_map(Path::filename);
        // Skip the marker object that some tools create under a directory's own name.
        let objects = listed.objects.iter().map(|one| &one.location).filter(|one| **one != path);
        let objects = objects.filter_map(Path::filename).map(str::to_owned);
        let mut names: Vec<String> = dirs.map(|name| format!("{name}/")).chain(objects).collect();
        names.sort();
        Ok(names)
    }

    fn write_times(&self, dir: &str) -> Result<WriteTimes, Error> {
        let path = self.path(dir)?;
        let listed = self.run(Action::List, dir, self.client.list_with_delimiter(Some(&path)))?;
        let objects = listed.objects.iter().filter(|one| one.location != path);
        let times = objects.filter_map(|one| {
            Some((one.location.filename()?.to_owned(), one.last_modified.timestamp_millis()))
        });
        Ok(times.collect())
    }

    fn delete(&self, key: &str) -> Result<(), Error> {
        let path = self.path(key)?;
        match self.change(Action::Delete, key, || self.client.delete(&path)) {
            Err(error) if error.kind == ErrorKind::NotFound => Ok(()),
            other => other,
        }
    }
}

impl CloudStore {
    pub fn new(client: Box<dyn ObjectStore>, prefix: String, cloud: Cloud) -> Self {
        Self {
            client,
            prefix,
            buffers: BufferPool::default(),
            pacing: Pacing::new(cloud == Cloud::Google),
            has_bare_tags: if cloud == Cloud::Amazon { OnceLock::new() } else { false.into() },
            runtime: OnceLock::new(),
        }
    }

    /// Writes or deletes an object within the store's rate limit. A throttled request has no effect, so it is repeated.
    fn change<T, F: Future<Output = object_store::Result<T>>>(
        &self,
        action: Action,
        key: &str,
        request: impl Fn() -> F,
    ) -> Result<T, Error> {
        self.run(action, key, async {
            let mut tries = 1;
            loop {
                let pause = self.pacing.pause(key);
                if !pause.is_zero() {
                    tokio::time::sleep(pause).await;
                }
                match request().await {
                    Err(failure) if is_throttled(&failure) && tries < THROTTLED_TRIES_MAX => {
                        self.pacing.throttled(key);
                        tries += 1;
                    }
                    result => return result.inspect(|_| self.pacing.changed(key)),
                }
            }
        })
    }

    fn path(&self, key: &str) -> Result<Path, Error> {
        Path::parse(format!("{}/{key}", self.prefix)).map_err(|_| {
            Error::new(ErrorKind::Misconfigured, format!("{key:?} is no key of an object"))
        })
    }

    fn send_parts(
        &self,
        key: &str,
        upload: &mut dyn MultipartUpload,
        mut part: PutPayload,
        next: &mut dyn FnMut() -> Result<PutPayload, Error>,
    ) -> Result<(), Error> {
        while part.content_length() > 0 {
            let is_last = part.content_length() < PART_BYTES;
            self.run(Action::Write, key, upload.put_part(part))?;
            part = if is_last { PutPayload::default() } else { next()? };
        }
        self.run(Action::Write, key, upload.complete()).map(|_| ())
    }

    fn run<T>(
        &self,
        action: Action,
        key: &str,
        work: impl Future<Output = object_store::Result<T>>,
    ) -> Result<T, Error> {
        let unavailable = |reason: String| {
            Error::new(ErrorKind::Unavailable, format!("cannot {} {key}: {reason}", action.verb()))
        };
        let runtime = self.runtime().map_err(|error| unavailable(error.to_string()))?;
        // Create the timeout inside the async block, because its timer needs the runtime's context.
        let timed = async move { tokio::time::timeout(CALL_TIME_MAX, work).await };
        match runtime.block_on(timed) {
            Ok(result) => result.map_err(|failure| explain(&failure, action, key)),
            Err(_) => Err(unavailable(format!("no answer came in {CALL_TIME_MAX:?}"))),
        }
    }

    fn runtime(&self) -> std::io::Result<&Runtime> {
        if self.runtime.get().is_none() {
            let cores = std::thread::available_parallelism().map_or(1, usize::from);
            let runtime = Builder::new_multi_thread()
                .worker_threads(cores.min(THREADS_MAX))
                .thread_name("tier-cloud")
                .enable_all()
                .build()?;
            // Ignore the error. It means that another thread created a runtime first, and that one is used.
            let _ = self.runtime.set(BackgroundRuntime(Some(runtime)));
        }
        let runtime = self.runtime.get().and_then(|background| background.0.as_ref());
        runtime.ok_or_else(|| std::io::Error::other("the store is closed"))
    }
}

/// Returns the next part of a multipart upload without copying: `PART_BYTES` bytes, or fewer at the end. `rest` keeps
/// the bytes that did not fit.
fn next_part(parts: &mut Parts<'_>, rest: &mut Bytes) -> Result<PutPayload, Error> {
    let (mut pieces, mut room) = (Vec::new(), PART_BYTES);
    while room > 0 {
        if rest.is_empty() {
            let Some(bytes) = parts()? else { break };
            *rest = bytes;
        }
        let length = room.min(rest.len());
        pieces.push(rest.split_to(length));
        room -= length;
    }
    Ok(pieces.into_iter().collect())
}
