//! Reads the remote tier through the cache. A read never blocks: on a cache miss it starts a download, and the parked
//! request is woken when that ends.

use super::Tier;
use super::cache::{Cache, Download, Limits, Use};
use super::pool::Pool;
use bytes::Bytes;
use headwater_metadata::config::BrokerConfig;
use headwater_node::{RemoteLookup, RemoteRead, Throttle};
use headwater_tier::{
    CHUNKS_PER_REQUEST, Chunk, Error, ErrorKind, Index, Manifest, RemoteLocation, Segment,
};
use headwater_types::{EndOffset, LeaderEpoch, Offset, Ticket, TopicPartition};
use parking_lot::Mutex;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// A read-ahead request starts when its first chunk is at most this many chunks ahead of the reader.
const AHEAD_CHUNKS: usize = 4;
/// The read-ahead distance once the reader has finished a chunk, if the cache has spare room and no quota applies.
const FAR_AHEAD_CHUNKS: usize = 8;
/// The cache's bookkeeping overhead per object, in bytes.
const ENTRY_BYTES: usize = 512;

pub(super) struct Reader {
    /// The cache of downloaded indexes and chunks. Lock order: the node takes this lock while it holds a partition's
    /// lock.
    cache: Mutex<Cache<Key, Job, Object>>,
    downloads: Pool,
    throttle: Mutex<Throttle>,
}

/// A cache key. It identifies a remote segment's index, or one chunk of the segment's data.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    base: Offset,
    chunk: Option<usize>,
    term: u64,
    /// The cached object has nothing after this end. A manifest shortens a segment until a backup is resumed.
    end: EndOffset,
    location: RemoteLocation,
}

/// The segment and, for a chunk download, the segment's index.
type Job = (Segment, Option<Arc<Index>>);

#[derive(Clone)]
enum Object {
    Index(Arc<Index>),
    Chunk(Arc<Chunk>),
}

/// The reason why a read has no result yet.
pub(super) enum Missing {
    Pending,
    Failed(Error),
}

/// The context of one remote read by the node.
pub(super) struct ReadContext<'a> {
    pub tier: &'a Tier,
    pub manifest: &'a Manifest,
    pub ticket: Option<Ticket>,
}

pub(super) fn lookup<T>(result: Result<T, Missing>) -> RemoteLookup<T> {
    match result {
        Ok(value) => RemoteLookup::Ready(value),
        Err(Missing::Pending) => RemoteLookup::Pending,
        Err(Missing::Failed(error)) => RemoteLookup::Failed(error),
    }
}

impl Reader {
    pub fn new(settings: &BrokerConfig) -> Self {
        let cache = Mutex::new(Cache::new(limits(settings)));
        Self { cache, downloads: Pool::default(), throttle: Mutex::default() }
    }

    pub fn cache_bytes(&self) -> usize {
        self.cache.lock().bytes()
    }
}

fn limits(settings: &BrokerConfig) -> Limits {
    Limits {
        bytes: settings.remote_reader_cache_bytes,
        downloads: settings.remote_reader_threads,
        queued: settings.remote_reader_pending_max,
    }
}

impl Key {
    pub fn is_in(&self, manifest: &Manifest) -> bool {
        manifest.location == self.location
            && manifest.segment_of(self.base).is_some_and(|segment| segment.term == self.term)
    }
}

impl ReadContext<'_> {
    pub fn batches(
        &self,
        from: Offset,
        upper: EndOffset,
        bytes_max: usize,
        at_least_one: bool,
    ) -> Result<RemoteRead, Missing> {
        let nothing = |next| Ok(RemoteRead { bytes: Bytes::new(), next, aborted: Vec::new() });
        let (upper, mut at) = (upper.min(self.manifest.end()), from);
        while upper.covers(at) {
            let segment = self.manifest.segment_of(at).ok_or_else(|| self.gap(at))?;
            let index = self.index(segment)?;
            let Some(number) = index.chunk_of(at) else {
                at = segment.end.next();
                continue;
            };
            let chunk = self.chunk(segment, &index, number);
            if !matches!(chunk, Err(Missing::Failed(_))) {
                self.read_ahead(segment, number, AHEAD_CHUNKS);
            }
            let (bytes, next) = chunk?.read(at, upper.min(segment.end), bytes_max, at_least_one);
            if !bytes.is_empty() {
                let has_more = segment.end.covers(next) && index.chunk_of(next) == Some(number);
                self.touch(
                    segment,
                    Some(number),
                    if has_more { Use::ReadInPart } else { Use::ReadToEnd },
                );
                if !has_more && !self.tier.has_download_quota() {
                    self.read_ahead(segment, number, FAR_AHEAD_CHUNKS);
                }
                return Ok(RemoteRead { bytes, next, aborted: index.aborted(at..next) });
            }
            if next <= at {
                return nothing(from);
            }
            self.touch(segment, Some(number), Use::ReadInPart);
            at = next;
        }
        nothing(upper.next().max(from))
    }

    pub fn find_time(
        &self,
        timestamp_ms: i64,
        upper: EndOffset,
    ) -> Result<Option<(Offset, i64, LeaderEpoch)>, Missing> {
        let segments = self.manifest.segments.iter().take_while(|one| upper.covers(one.base));
        for segment in segments.filter(|one| one.max_timestamp >= timestamp_ms) {
            let (mut at, end) = (segment.base.max(self.manifest.start), segment.end.min(upper));
            let index = self.index(segment)?;
            while let Some(number) =
                index.chunk_at_time(timestamp_ms, at).filter(|_| end.covers(at))
            {
                let chunk = self.chunk(segment, &index, number)?;
                // Keep the chunk cached, because a consumer often fetches from the offset that it has just looked up.
                self.touch(segment, Some(number), Use::ReadInPart);
                match chunk.find_time(timestamp_ms, at, end) {
                    Ok(found) => return Ok(Some(found)),
                    Err(next) if next > at => at = next,
                    Err(_) => break,
                }
            }
        }
        Ok(None)
    }

    fn gap(&self, at: Offset) -> Missing {
        let key = self.manifest.location.manifest_key();
        let text = format!("Offset {at} is lost: no segment in {key} has it.");
        Missing::Failed(Error::new(ErrorKind::NotFound, text))
    }

    fn key(&self, segment: &Segment, chunk: Option<usize>) -> Key {
        Key {
            base: segment.base,
            chunk,
            term: segment.term,
            end: segment.end,
            location: self.manifest.location.clone(),
        }
    }

    fn index_download(&self, segment: &Segment) -> Download<Key, Job> {
        let bytes = usize::try_from(segment.index.bytes).unwrap_or(0);
        Download { key: self.key(segment, None), job: (*segment, None), bytes, is_index: true }
    }

    fn chunk_download(
        &self,
        segment: &Segment,
        index: &Arc<Index>,
        number: usize,
    ) -> Download<Key, Job> {
        let (key, job) = (self.key(segment, Some(number)), (*segment, Some(Arc::clone(index))));
        Download { key, job, bytes: index.chunk_bytes(number), is_index: false }
    }

    fn index(&self, segment: &Segment) -> Result<Arc<Index>, Missing> {
        let Object::Index(index) = self.get(self.index_download(segment))? else {
            return Err(Missing::Pending);
        };
        self.touch(segment, None, Use::Lookup);
        Ok(index)
    }

    fn chunk(
        &self,
        segment: &Segment,
        index: &Arc<Index>,
        number: usize,
    ) -> Result<Arc<Chunk>, Missing> {
        match self.get(self.chunk_download(segment, index, number))? {
            Object::Chunk(chunk) => Ok(chunk),
            Object::Index(_) => Err(Missing::Pending),
        }
    }

    fn get(&self, download: Download<Key, Job>) -> Result<Object, Missing> {
        let (now_ms, mut cache) = (self.tier.now_ms(), self.tier.reader.cache.lock());
        if let Some(known) = cache.get(&download.key, now_ms) {
            return known.map_err(Missing::Failed);
        }
        cache.demand(download, self.ticket);
        drop(cache);
        self.tier.start_downloads();
        Err(Missing::Pending)
    }

    fn touch(&self, segment: &Segment, chunk: Option<usize>, how: Use) {
        self.tier.reader.cache.lock().touch(&self.key(segment, chunk), how, self.tier.now_ms());
        if how == Use::ReadToEnd {
            self.tier.start_downloads();
        }
    }

    /// Starts downloading the chunks after chunk `number` of segment `first`. An uncached index counts as one chunk
    /// towards `ahead_max`.
    fn read_ahead(&self, first: &Segment, number: usize, ahead_max: usize) {
        let (now_ms, segments) = (self.tier.now_ms(), &self.manifest.segments);
        let before = segments.partition_point(|one| one.base < first.base);
        let (mut started, mut ahead) = (Vec::new(), 0);
        let mut cache = self.tier.reader.cache.lock();
        for segment in segments.iter().skip(before) {
            let index = cache.get(&self.key(segment, None), now_ms);
            let mut start = |objects: Vec<Download<Key, Job>>| {
                let is_far = ahead > AHEAD_CHUNKS;
                ahead += objects.len();
                started.push(cache.start_ahead(objects, is_far, now_ms));
                ahead <= ahead_max
            };
            let goes_on = if let Some(Ok(Object::Index(index))) = index {
                let from = if segment.base == first.base { number } else { 0 };
                requests(from, index.chunk_count()).all(|numbers| {
                    start(numbers.map(|one| self.chunk_download(segment, &index, one)).collect())
                })
            } else {
                start(vec![self.index_download(segment)])
            };
            if !goes_on {
                break;
            }
        }
        drop(cache);
        started.retain(|objects| !objects.is_empty());
        started.into_iter().for_each(|objects| self.tier.spawn_download(objects));
    }
}

/// Groups the chunks `from..count` into requests to the store. Groups are aligned to multiples of `CHUNKS_PER_REQUEST`,
/// so they do not shift as the reader advances.
fn requests(from: usize, count: usize) -> impl Iterator<Item = Range<usize>> {
    let starts = (from - from % CHUNKS_PER_REQUEST..count).step_by(CHUNKS_PER_REQUEST);
    starts.map(move |start| start.max(from)..count.min(start + CHUNKS_PER_REQUEST))
}

impl Tier {
    pub(super) fn tick_reader(&self) {
        let limits = limits(&self.settings());
        self.reader.cache.lock().limits = limits;
        self.start_downloads();
    }

    fn has_download_quota(&self) -> bool {
        self.settings().remote_fetch_bytes_per_second < i64::MAX.unsigned_abs()
    }

    fn start_downloads(&self) {
        let next = || self.reader.cache.lock().start_next(self.now_ms());
        std::iter::from_fn(next).for_each(|download| self.spawn_download(vec![download]));
    }

    /// Starts downloading a segment index or adjacent chunks on a background thread. The pool needs no thread limit,
    /// because the cache limits concurrent downloads.
    fn spawn_download(&self, objects: Vec<Download<Key, Job>>) {
        self.run(&self.reader.downloads, usize::MAX, move |tier| {
            let mut left = objects.iter();
            let begun = tier.download(&objects, &mut |result| {
                if let Some(object) = left.next() {
                    tier.finish_download(object, result);
                }
            });
            if let Err(error) = begun {
                left.for_each(|object| tier.finish_download(object, Err(error.clone())));
            }
        });
    }

    /// Downloads `objects` in one request, and calls `each` with each object's result. Returns an error instead if the
    /// request cannot start.
    fn download(
        &self,
        objects: &[Download<Key, Job>],
        each: &mut dyn FnMut(Result<Object, Error>),
    ) -> Result<(), Error> {
        let Some(Download { key, job: (segment, index), .. }) = objects.first() else {
            return Ok(());
        };
        let (store, bytes) = (&**self.store()?, objects.iter().map(|one| one.bytes).sum());
        self.wait_for_quota(
            &self.reader.throttle,
            |it| it.remote_fetch_bytes_per_second,
            bytes,
            || Ok(()),
        )?;
        match index.as_ref().zip(key.chunk) {
            Some((index, first)) => {
                let numbers = first..first + objects.len();
                Chunk::load(store, &key.location, segment, index, numbers, &mut |chunk| {
                    each(chunk.map(|chunk| Object::Chunk(Arc::new(chunk))));
                });
            }
            None => {
                each(
                    Index::load(store, &key.location, segment)
                        .map(|it| Object::Index(Arc::new(it))),
                );
            }
        }
        Ok(())
    }

    fn finish_download(&self, download: &Download<Key, Job>, result: Result<Object, Error>) {
        self.record_download(&download.key, result.as_ref().err());
        let result = result.map(|object| {
            self.counters.downloaded_bytes.fetch_add(download.bytes as u64, Relaxed);
            let bytes = match &object {
                Object::Index(index) => index.memory_bytes(),
                Object::Chunk(chunk) => chunk.memory_bytes(),
            };
            (object, bytes + ENTRY_BYTES)
        });
        let tickets = self.reader.cache.lock().finish(download.key.clone(), result, self.now_ms());
        self.wake(tickets);
        self.start_downloads();
    }

    /// Counts and logs a failure. A missing or damaged object is reported as its partition's problem until it is read
    /// successfully or deleted.
    fn record_download(&self, object: &Key, error: Option<&Error>) {
        let (topic, partition) = (&*object.location.topic, object.location.partition);
        let damage = error.filter(|it| matches!(it.kind, ErrorKind::NotFound | ErrorKind::Damaged));
        let id = self.with_node(|shared| shared.node.view().image.topic_id(topic)).flatten();
        let is_new_damage =
            id.filter(|_| error.is_none() || damage.is_some()).is_some_and(|topic| {
                let key = TopicPartition { topic, partition };
                self.schedule(|schedule, _| schedule.record_read(key, object, damage))
            });
        let Some(error) = error else { return };
        self.count_error("read", error);
        if is_new_damage || self.should_log("failed reads of the remote tier") {
            let partition = partition.0;
            tracing::error!(topic, partition, %error, "the remote tier cannot be read");
        }
    }
}
