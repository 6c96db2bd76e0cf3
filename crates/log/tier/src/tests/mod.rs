//! Tests the whole crate with an in-memory object store and an in-memory log.

mod copies;
mod crashes;
mod log;
mod memory;
mod metadata;
mod overlay;
mod owners;
mod reads;
mod stores;
mod uploads;

use crate::{
    Access, Chunk, Error, ErrorKind, Index, LogMessage, Manifest, RemoteLocation, Segment,
    Standing, Step, Store, Uploader, check_store,
};
use headwater_types::{LeaderEpoch, PartitionIndex, Uuid};
use log::Log;
use memory::MemoryStore;
use metadata::MemoryMetadata;
use std::sync::Arc;

const CLUSTER: &str = "ours";

fn test_location() -> RemoteLocation {
    RemoteLocation { topic: "clicks".into(), tier_id: Uuid([7; 16]), partition: PartitionIndex(0) }
}

fn new_store() -> MemoryStore {
    let store = MemoryStore::default();
    check_store(&store, &MemoryMetadata::of(CLUSTER), 1).unwrap();
    store
}

struct Leader {
    uploader: Uploader,
    metadata: Arc<MemoryMetadata>,
    access: Access,
    log: Log,
    now_ms: i64,
    losses: Vec<String>,
}

impl Leader {
    fn new(epoch: i32, mut log: Log) -> Self {
        log.begin(epoch);
        let uploader = Uploader::new(test_location(), CLUSTER.to_owned(), LeaderEpoch(epoch));
        let metadata = Arc::new(MemoryMetadata::of(CLUSTER));
        Self { uploader, metadata, access: Access::Write, log, now_ms: 0, losses: Vec::new() }
    }

    /// Creates the leader of a recorded unclean election.
    fn unclean(epoch: i32, mut log: Log) -> Self {
        log.local.events.unclean_epoch = Some(LeaderEpoch(epoch));
        Self::new(epoch, log)
    }

    /// Creates a leader in epoch 1, whose log has one closed segment for each end offset in `ends`.
    fn first(ends: &[i64]) -> Self {
        let mut leader = Self::new(1, Log::new());
        leader.log.fill(ends);
        leader
    }

    fn step(&mut self, store: &dyn Store) -> Result<Step, Error> {
        let guard = self.metadata.guard(store);
        let step =
            self.uploader.step(&guard, &self.log, self.access, self.now_ms, &mut |_| Ok(()))?;
        if let Standing::Behind(reason) = &step.standing {
            return Err(Error::new(ErrorKind::Outdated, reason));
        }
        assert!(step.local_start <= step.manifest.end().next());
        for message in &step.messages {
            if let LogMessage::Loss(text) = message {
                self.losses.push(text.clone());
            }
        }
        if step.standing == Standing::Settled {
            self.log.local.start = self.log.local.start.max(step.local_start);
        }
        self.log.local.has_uploads |= !step.manifest.segments.is_empty();
        Ok(step)
    }

    fn settle(&mut self, store: &dyn Store) -> Arc<Manifest> {
        let mut steps = (0..100).map(|_| self.step(store).unwrap());
        steps.find(|step| !step.has_more).unwrap().manifest
    }
}

fn spans(segments: &[Segment]) -> Vec<(i64, i64)> {
    segments.iter().map(|one| (one.base.0, one.end.0)).collect()
}

fn load_chunks(
    store: &dyn Store,
    location: &RemoteLocation,
    segment: &Segment,
    index: &Index,
    numbers: std::ops::Range<usize>,
) -> Vec<Result<Chunk, Error>> {
    let mut all = Vec::new();
    Chunk::load(store, location, segment, index, numbers, &mut |chunk| all.push(chunk));
    all
}

/// The batches of all segments from the manifest's start on, read as a consumer would.
fn read_all(store: &dyn Store, manifest: &Manifest) -> Result<Vec<u8>, Error> {
    let mut all = Vec::new();
    for segment in &manifest.segments {
        let index = Index::load(store, &manifest.location, segment)?;
        let mut from = segment.base.max(manifest.start);
        while let Some(number) = index.chunk_of(from) {
            let chunk = load_chunks(store, &manifest.location, segment, &index, number..number + 1)
                .remove(0)?;
            let (bytes, next) = chunk.read(from, manifest.end(), usize::MAX, true);
            assert!(next > from);
            all.extend_from_slice(&bytes);
            from = next;
        }
    }
    Ok(all)
}

/// Asserts that the store has only the partition's manifest and the objects of the segments that it lists.
fn assert_no_orphans(store: &dyn Store, manifest: &Manifest) {
    let mut expected = vec!["manifest.json".to_owned()];
    for one in manifest.segments.iter().chain(&manifest.cut) {
        let name = |extension: &str| format!("{:020}-{}.{extension}", one.base.0, one.term);
        expected.extend(["log", "chunks", "snapshot"].map(name));
    }
    expected.sort();
    expected.dedup();
    assert_eq!(store.list(&manifest.location.prefix()).unwrap(), expected);
}
