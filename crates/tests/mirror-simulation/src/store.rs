//! An object store in memory. Its calls take time and fail, and it checks each write and deletion.

use crate::addresses::{COPY, is_copy};
use crate::context::{self, Call, Checked, ensure};
use crate::hosts::Life;
use crate::ownership::{self, Ownership};
use crate::topics::TIERED;
use crate::world;
use bytes::Bytes;
use headwater_client::admin::PartitionKey;
use headwater_simulation::Micros;
use headwater_simulation::internal::{MS, SECOND};
use headwater_tier::{
    Error, ErrorKind, Manifest, Parts, RemoteLocation, Store, StoreSettings, Version, WriteTimes,
    load,
};
use headwater_types::{EndOffset, PartitionIndex};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

const KEEPS_RECORDS: &str = "the bucket loses records only on purpose";
const ONLY_CURRENT: &str = "an older copy of a cluster neither writes nor deletes in the bucket";

/// The store in which a drill keeps its changes.
pub const SCRATCH_URL: &str = "s3://scratch";

/// The share of slow requests and responses. With many more, new jobs would keep the earlier ones from continuing.
const SLOW_PER_MILLE: u64 = 3;

/// The bucket of one site.
#[derive(Default)]
pub struct Bucket {
    objects: BTreeMap<String, (Bytes, u64)>,
    writes: u64,
    /// The current fault, and its end.
    pub fault: Option<(StoreFault, Micros)>,
    /// The end of the uploaded records of each partition of the topic `TIERED`.
    pub uploaded: BTreeMap<PartitionKey, i64>,
    /// The starts that only the site's metadata has, because the bucket was full when it deleted the segments.
    pub unwritten_starts: BTreeMap<PartitionKey, EndOffset>,
    /// Whether a segment was added since the last backup.
    pub has_grown: bool,
    /// Whether the site runs from a backup that is older than the bucket.
    pub is_ahead: bool,
    /// Whether the operator has allowed the site to cut or delete the topic `TIERED`.
    pub may_cut: bool,
    pub may_delete: bool,
    pub ownership: Ownership,
    /// The manifests that a copy has written, and to which the site has added no segment since. The site may cut them.
    foreign_manifests: BTreeSet<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreFault {
    /// All calls fail.
    Down,
    /// Some calls fail. A failed call may have its effect anyway, also later.
    Flaky,
    /// Writes fail.
    Full,
}

pub fn with_bucket<T>(site: usize, work: impl FnOnce(&mut Bucket) -> T) -> T {
    context::with(|context| {
        let [first, second, scratch] = &mut context.buckets;
        work(match site {
            0 => first,
            1 => second,
            _ => scratch,
        })
    })
}

thread_local! {
    static OPENING: RefCell<Option<Life>> = const { RefCell::new(None) };
}

/// Returns the function with which this broker opens its store.
pub fn opener(life: &Life) -> fn(&StoreSettings) -> Result<Arc<dyn Store>, Error> {
    OPENING.set(Some(life.clone()));
    |settings| {
        let life = OPENING.with_borrow(Clone::clone).ok_or_else(unavailable)?;
        let site = if settings.url == SCRATCH_URL { COPY } else { life.site };
        Ok(Arc::new(Client { site, life: Some(life) }))
    }
}

fn unavailable() -> Error {
    Error::new(ErrorKind::Unavailable, "the store does not answer")
}

fn version(number: u64) -> Version {
    Version { tag: Some(number.to_string()), id: None }
}

/// A broker's client of the store. Without a broker, its calls take no time and never fail.
#[derive(Clone)]
struct Client {
    site: usize,
    life: Option<Life>,
}

impl Client {
    /// Runs `effect` after a delay, unless a fault prevents it.
    fn call<T>(
        &self,
        is_write: bool,
        effect: impl FnOnce(&Self) -> Result<T, Error> + 'static,
    ) -> Result<T, Error> {
        let Some(life) = &self.life else { return effect(self) };
        let wait = || {
            let is_slow = context::draw(|random| random.per_mille(SLOW_PER_MILLE));
            let time = context::draw(|random| random.below(if is_slow { SECOND / 2 } else { MS }));
            world::run_for(time, || life.has_ended());
            if life.has_ended() { Err(unavailable()) } else { Ok(()) }
        };
        wait()?;
        let now = context::now();
        let fault = with_bucket(self.site, |bucket| bucket.fault.filter(|(_, end)| *end > now));
        match fault.map(|(fault, _)| fault) {
            Some(StoreFault::Down) => {}
            Some(StoreFault::Full) if is_write => {}
            Some(StoreFault::Flaky) if context::draw(|random| random.per_mille(300)) => {
                match context::draw(|random| random.below(3)) {
                    0 => {}
                    1 => drop(effect(self)),
                    _ => {
                        let client = self.clone();
                        let delay = context::draw(|random| random.below(2 * SECOND));
                        context::call(Call::Run(delay, Box::new(move || drop(effect(&client)))));
                    }
                }
            }
            _ => {
                let result = effect(self);
                return wait().and(result);
            }
        }
        Err(unavailable())
    }

    fn object(&self, key: &str) -> Result<(Bytes, u64), Error> {
        let found = with_bucket(self.site, |bucket| bucket.objects.get(key).cloned());
        found.ok_or_else(|| Error::new(ErrorKind::NotFound, format!("{key} is missing")))
    }

    /// Writes or deletes an object, and checks the change.
    fn change(&self, key: &str, bytes: Option<Bytes>) -> u64 {
        // An upload of a segment changes no manifest.
        let is_checked =
            |location: &RemoteLocation| bytes.is_none() || key == location.manifest_key();
        let is_of_copy = self.life.as_ref().is_some_and(|life| is_copy(life.machine));
        let location = location_of(key).filter(|it| !is_of_copy && is_checked(it));
        let direct = Self { site: self.site, life: None };
        let read = || location.as_ref().and_then(|location| load(&direct, location).ok());
        let (before, is_deletion) = (read(), bytes.is_none());
        let number = with_bucket(self.site, |bucket| {
            bucket.writes += 1;
            match bytes {
                Some(bytes) => bucket.objects.insert(key.to_owned(), (bytes, bucket.writes)),
                None => bucket.objects.remove(key),
            };
            bucket.writes
        });
        let verb = if is_deletion { "deletes" } else { "writes" };
        tracing::debug!(site = self.site, "STORE {verb} {key}");
        let (life, now) = (self.life.as_ref(), context::now());
        if is_of_copy {
            if location_of(key).is_some_and(|location| key == location.manifest_key()) {
                with_bucket(self.site, |bucket| bucket.foreign_manifests.insert(key.to_owned()));
            }
            if self.site != COPY {
                ownership::check_change_by_copy(self.site, verb, key)
                    .unwrap_or_else(context::report);
            }
            return number;
        }
        let is_old = with_bucket(self.site, |bucket| {
            bucket.ownership.record_change_by_site(now);
            bucket.is_ahead && life.is_some_and(|life| !life.has_ended())
        });
        let checked = ensure(!is_old, ONLY_CURRENT, || format!("it {verb} {key}"));
        let checked = checked.and_then(|()| match (before, read()) {
            (before, Some(after)) if !is_deletion => {
                self.check_write(before.as_ref().unwrap_or(&after), &after)
            }
            (Some(before), _) => self.check_deletion(key, &before),
            (None, _) => Ok(()),
        });
        checked.unwrap_or_else(context::report);
        number
    }

    fn check_write(&self, before: &Manifest, after: &Manifest) -> Checked {
        let key = PartitionKey::new(TIERED, after.location.partition.0);
        let deleted = context::with(|context| context.deleted_before.get(&key).copied());
        let may_cut = with_bucket(self.site, |bucket| {
            bucket.has_grown |= after.end() > before.end() && !after.segments.is_empty();
            bucket.uploaded.insert(key.clone(), after.end().0);
            bucket.unwritten_starts.retain(|at, start| *at != key || start.covers(after.start));
            let manifest = after.location.manifest_key();
            if after.end() > before.end() {
                bucket.foreign_manifests.remove(&manifest);
            }
            bucket.may_cut || bucket.foreign_manifests.contains(&manifest)
        });
        let keeps_start = after.start.0 <= before.start.0.max(deleted.unwrap_or(0));
        ensure(keeps_start && (may_cut || after.end() >= before.end()), KEEPS_RECORDS, || {
            let range = |manifest: &Manifest| manifest.start.0..manifest.end().0;
            format!(
                "{key} of site {} had {:?}, and has {:?}",
                self.site,
                range(before),
                range(after)
            )
        })
    }

    fn check_deletion(&self, key: &str, manifest: &Manifest) -> Checked {
        let location = &manifest.location;
        // A full bucket takes no new manifest, so the old one still lists the segments that DeleteRecords has removed.
        let partition = PartitionKey::new(TIERED, location.partition.0);
        let deleted = context::with(|context| context.deleted_before.get(&partition).copied());
        let mut kept = manifest.segments.iter().filter(|it| it.end.0 > deleted.unwrap_or(0));
        let is_needed = key == location.manifest_key()
            || kept.any(|segment| location.key(segment, "log") == key);
        let listed = manifest.segments.iter().find(|segment| location.key(segment, "log") == key);
        let may_delete = with_bucket(self.site, |bucket| {
            bucket.unwritten_starts.extend(listed.map(|segment| (partition, segment.end)));
            bucket.may_delete
        });
        ensure(may_delete || !is_needed, KEEPS_RECORDS, || format!("{key} is deleted"))
    }
}

/// The partition that an object belongs to, if it is one of the topic `TIERED`.
fn location_of(key: &str) -> Option<RemoteLocation> {
    let mut parts = key.strip_prefix("topics/")?.split('/');
    let topic = parts.next().filter(|topic| *topic == TIERED)?.into();
    let tier_id = parts.next()?.parse().ok()?;
    Some(RemoteLocation { topic, tier_id, partition: PartitionIndex(parts.next()?.parse().ok()?) })
}

impl Store for Client {
    fn get(&self, key: &str, bytes_max: u64) -> Result<(Bytes, Version), Error> {
        let key = key.to_owned();
        self.call(false, move |client| {
            let (bytes, number) = client.object(&key)?;
            match bytes.len() as u64 <= bytes_max {
                true => Ok((bytes, version(number))),
                false => Err(Error::new(ErrorKind::Damaged, format!("{key} is too large"))),
            }
        })
    }

    fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, Error> {
        let (bytes, _) = self.get(key, u64::MAX)?;
        let index = |position| usize::try_from(position).unwrap_or(usize::MAX);
        let part = bytes.get(index(range.start)..index(range.end));
        let part =
            part.ok_or_else(|| Error::new(ErrorKind::Damaged, format!("{key} is too short")));
        Ok(bytes.slice_ref(part?))
    }

    fn put_if(
        &self,
        key: &str,
        bytes: Bytes,
        expected: Option<&Version>,
    ) -> Result<Version, Error> {
        let (key, expected) = (key.to_owned(), expected.cloned());
        self.call(true, move |client| {
            if client.object(&key).ok().map(|(_, number)| version(number)) != expected {
                return Err(Error::new(ErrorKind::Conflict, format!("{key} has changed")));
            }
            Ok(version(client.change(&key, Some(bytes))))
        })
    }

    fn upload(&self, key: &str, parts: &mut Parts<'_>) -> Result<(), Error> {
        let (key, mut all) = (key.to_owned(), Vec::new());
        while let Some(part) = parts()? {
            all.extend_from_slice(&part);
        }
        self.call(true, move |client| Ok(client.change(&key, Some(all.into())))).map(drop)
    }

    fn list(&self, dir: &str) -> Result<Vec<String>, Error> {
        let dir = dir.to_owned();
        self.call(false, move |client| {
            with_bucket(client.site, |bucket| {
                let below = bucket.objects.keys().filter_map(|key| key.strip_prefix(&dir));
                let names: BTreeSet<_> =
                    below.filter_map(|key| key.split_inclusive('/').next()).collect();
                Ok(names.into_iter().map(str::to_owned).collect())
            })
        })
    }

    fn write_times(&self, _: &str) -> Result<WriteTimes, Error> {
        // Only the segments of 0.1.4 need them.
        Ok(WriteTimes::new())
    }

    fn delete(&self, key: &str) -> Result<(), Error> {
        let key = key.to_owned();
        self.call(false, move |client| Ok(client.change(&key, None))).map(drop)
    }
}
