//! The allowed contents of a log directory after a crash: all acknowledged data, and nothing that was not written.
//!
//! A [`Model`] is the expected state at one moment. Before an operation, it is loosened to allow partial results. After
//! the operation returns, it is tightened to the operation's guarantees.

use headwater_log::LogIdentity;
use headwater_types::{DirectoryId, PartitionIndex, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// A batch as stored in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredBatch {
    pub base: i64,
    pub last: i64,
    pub hash: u64,
}

/// The model of one log, which defines the contents that recovery may produce after a crash.
#[derive(Clone, Debug, Default)]
pub struct LogModel {
    /// All written batches in order, except truncated ones.
    pub batches: Vec<StoredBatch>,
    /// All records before this offset are durable, so the log end offset must be at least this.
    pub durable: i64,
    /// After a crash, the log start offset must be in `start_min..=start_max`.
    pub start_min: i64,
    pub start_max: i64,
    /// An allowed alternative to `batches`: the log's contents once a pending swap of compacted segments takes effect.
    pub or_batches: Option<Vec<StoredBatch>>,
    /// Another allowed outcome: the log is empty, and its start offset is in one of these ranges.
    pub or_empty_at: Vec<(i64, i64)>,
}

impl LogModel {
    /// Narrows the model's possible crash outcomes to the one that recovery actually found in the log.
    pub fn narrow_to(&mut self, found: &FoundLog) {
        if let Some(others) = self.or_batches.take()
            && compare_batches(self, &self.batches, found).is_err()
        {
            self.batches = others;
        }
        self.batches.retain(|batch| batch.last < found.end);
        self.durable = found.end;
        if !std::mem::take(&mut self.or_empty_at).is_empty() && found.batches.is_empty() {
            (self.start_min, self.start_max) = (self.start_min.min(found.start), found.start);
        }
        // A later startup cannot find a higher log start offset, because this one came from a durable file name or a
        // checkpoint.
        self.start_max = self.start_max.min(found.start);
    }

    pub fn end(&self) -> i64 {
        self.batches.last().map_or(self.start_max, |batch| batch.last + 1)
    }
}

/// The expected state of a whole log directory after a crash.
#[derive(Clone, Debug, Default)]
pub struct Model {
    pub directory_id: Option<DirectoryId>,
    pub cluster_id: Option<String>,
    /// Startup has completed, and no clean shutdown has begun since.
    pub is_running: bool,
    /// The allowed contents of each partition whose topic exists.
    pub logs: BTreeMap<LogIdentity, Rc<LogModel>>,
    /// Logs whose deletion was acknowledged.
    pub deleted: BTreeSet<LogIdentity>,
    /// Logs whose topic is unknown to the broker. Their data must not be deleted.
    pub strays: BTreeSet<LogIdentity>,
}

impl Model {
    pub fn log_mut(&mut self, identity: &LogIdentity) -> &mut LogModel {
        Rc::make_mut(self.logs.entry(identity.clone()).or_default())
    }
}

/// A log's content after recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundLog {
    pub start: i64,
    pub end: i64,
    /// The batches with records at or after the log start offset.
    pub batches: Vec<StoredBatch>,
}

/// A log directory's content after recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundLogDir {
    pub directory_id: DirectoryId,
    pub cluster_id: Option<String>,
    pub was_stopped_cleanly: bool,
    pub logs: BTreeMap<LogIdentity, FoundLog>,
    /// The partitions that have a directory under their regular name, before any log is opened.
    pub partitions: BTreeSet<(TopicId, PartitionIndex)>,
    /// The topics that still have a partition directory, even a renamed one, after the logs are opened.
    pub dirs: BTreeSet<TopicId>,
}

/// Checks the recovered state against the model.
pub fn compare(model: &Model, found: &FoundLogDir) -> Result<(), String> {
    if model.directory_id.is_some_and(|id| id != found.directory_id) {
        return Err(format!("the folder's id became {}", found.directory_id));
    }
    if model.cluster_id.is_some() && model.cluster_id != found.cluster_id {
        return Err(format!("the cluster's id became {:?}", found.cluster_id));
    }
    // A crash must not look like a clean shutdown, because the controller would assume that the replica lost nothing.
    if model.is_running && found.was_stopped_cleanly {
        return Err("a crash passes for a clean stop".into());
    }
    for deleted in &model.deleted {
        if found.partitions.contains(&(deleted.topic_id, deleted.partition)) {
            return Err(format!("{} was deleted and is back", deleted.dir_name()));
        }
    }
    for stray in &model.strays {
        if !found.dirs.contains(&stray.topic_id) {
            return Err(format!("{} of a topic nobody knows is gone", stray.dir_name()));
        }
    }
    for (identity, model) in &model.logs {
        let Some(found) = found.logs.get(identity) else {
            return Err(format!("{} is not there", identity.dir_name()));
        };
        compare_log(model, found)
            .map_err(|problem| format!("{}: {problem}", identity.dir_name()))?;
    }
    Ok(())
}

fn compare_log(model: &LogModel, found: &FoundLog) -> Result<(), String> {
    let compared = compare_batches(model, &model.batches, found);
    match &model.or_batches {
        Some(others) if compared.is_err() => compare_batches(model, others, found),
        _ => compared,
    }
}

fn compare_batches(
    model: &LogModel,
    written: &[StoredBatch],
    found: &FoundLog,
) -> Result<(), String> {
    let FoundLog { start, end, batches } = found;
    let inside = |range: &&(i64, i64)| (range.0..=range.1).contains(start);
    if batches.is_empty() && start == end && model.or_empty_at.iter().find(inside).is_some() {
        return Ok(());
    }
    let (least, most) = (model.start_min, model.start_max);
    if *start < least || *start > most {
        return Err(format!("it starts at {start}, not within {least}..={most}"));
    }
    if *end < model.durable {
        return Err(format!("it ends at {end}, though all before {} is durable", model.durable));
    }
    let from = written.partition_point(|batch| batch.last < *start);
    let to = written.partition_point(|batch| batch.last < *end);
    let expected = written.get(from..to).unwrap_or_default();
    let expected_end = expected.last().map_or(*start, |batch| batch.last + 1);
    if *end != expected_end {
        return Err(format!("it ends at {end}, which is no batch's end (of {})", model.end()));
    }
    if batches != expected {
        let differs = batches.iter().zip(expected).position(|(a, b)| a != b);
        let at = differs.unwrap_or(batches.len().min(expected.len()));
        return Err(format!(
            "of {} batches in {start}..{end} the {at}. is {:?}, not {:?} of {}",
            batches.len(),
            batches.get(at),
            expected.get(at),
            expected.len()
        ));
    }
    Ok(())
}
