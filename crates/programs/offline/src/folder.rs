//! Opens and closes a log folder and its logs without a broker.

use crate::error::Cause;
use crate::system::{now_ms, random_id};
use crate::{Error, Progress};
use headwater_controller::storage::METADATA_TOPIC;
use headwater_log::check::{CheckpointedState, PartitionReport, check_log_dir, log_dir_identity};
use headwater_log::{
    AppendOptions, Damage, Disk, Log, LogConfig, LogDir, LogDirOptions, LogIdentity, OpenKind,
    Origin, PartitionCheckpoint,
};
use headwater_protocol::records::EndTransactionMarker;
use headwater_types::{EndOffset, LeaderEpoch, Offset, PartitionIndex, TopicId};
use std::path::Path;
use std::sync::Arc;

/// No producer expires here, because only the broker knows when they do.
fn config() -> Arc<LogConfig> {
    Arc::new(LogConfig {
        producer_id_expiration_ms: u64::MAX,
        segment_ms: i64::MAX,
        retention_ms: None,
        ..LogConfig::default()
    })
}

/// A log folder that no broker uses, locked.
pub struct Offline {
    disk: Arc<dyn Disk>,
    folder: LogDir,
    closed: Vec<(LogIdentity, PartitionCheckpoint)>,
    failed: bool,
}

impl Offline {
    /// Takes a folder for this process alone. It reports a damaged journal or checkpoint, because closing writes them anew.
    pub fn open(
        disk: &Arc<dyn Disk>,
        path: &Path,
        progress: &mut dyn Progress,
    ) -> Result<Self, Error> {
        let identity = log_dir_identity(&**disk, path)?;
        let identity = identity.ok_or_else(|| Error::NoIdentity(path.to_owned()))?;
        let id = random_id()?;
        let options = LogDirOptions::new(identity.node, identity.cluster_id.clone(), id);
        let folder = LogDir::open(Arc::clone(disk), path, options)?;
        for name in folder.damaged_files() {
            progress.damaged_file(&path.join(name));
        }
        Ok(Self { disk: Arc::clone(disk), folder, closed: Vec::new(), failed: false })
    }

    /// The folder.
    pub fn folder(&self) -> &LogDir {
        &self.folder
    }

    /// Whether it was stopped cleanly before it was opened here.
    pub fn was_clean(&self) -> bool {
        self.folder.clean_shutdown().is_some()
    }

    /// What its checkpoints say of a partition; the proof of a clean stop counts though it is gone
    /// as long as the folder is open.
    pub fn surroundings(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<CheckpointedState, Error> {
        let report = check_log_dir(&*self.disk, self.folder.path())?;
        let around = report.checkpointed_state(topic, partition);
        let clean_stop = self.was_clean() && topic != METADATA_TOPIC;
        Ok(CheckpointedState { clean_stop, ..around })
    }

    /// The same for a partition that may have lost records, with the topic that the checkpoints are
    /// about. The journal may know of more records than the checkpoints.
    pub fn surroundings_and_id(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<(CheckpointedState, Option<TopicId>), Error> {
        let mut around = self.surroundings(topic, partition)?;
        let report = check_log_dir(&*self.disk, self.folder.path())?;
        let id = report.topic_id(topic, partition);
        if let Some(topic_id) = id {
            let identity = LogIdentity { topic: topic.to_owned(), topic_id, partition };
            let known_end = Some(self.folder.known_end(&identity)).filter(|end| end.0 > 0);
            around.recovery_point = around.recovery_point.max(known_end);
        }
        Ok((around, id))
    }

    /// Notes that a partition was mended: everything that is left of it is whole and on stable
    /// storage, and nothing behind that is to be looked for.
    pub fn note_whole(
        &self,
        identity: &LogIdentity,
        report: &PartitionReport,
    ) -> Result<(), Error> {
        let known = self.folder.checkpoint(&identity.topic, identity.partition);
        let log_start = known.log_start.min(Offset(report.end.0));
        let checkpoint = PartitionCheckpoint {
            recovery_point: report.end,
            log_start,
            high_watermark: known.high_watermark.min(report.end),
            cleaned_to: known.cleaned_to.min(Offset(report.end.0)),
        };
        self.folder.forget_end(identity)?;
        let logs = [(identity.clone(), checkpoint)];
        self.folder.write_checkpoints(&logs).map_err(Error::from)
    }

    /// Takes in a log that was closed cleanly elsewhere.
    pub fn note_closed(
        &mut self,
        identity: LogIdentity,
        checkpoint: PartitionCheckpoint,
    ) -> Result<(), Error> {
        let logs = [(identity, checkpoint)];
        self.folder.write_checkpoints(&logs)?;
        self.closed.extend(logs);
        Ok(())
    }

    /// Opens a partition's log as a start would, and closes it cleanly. Returns it as it was open.
    pub fn recover(&mut self, identity: LogIdentity) -> Result<Recovered, Error> {
        let outcome = self.try_recover(identity);
        self.failed |= outcome.is_err();
        outcome
    }

    fn try_recover(&mut self, identity: LogIdentity) -> Result<Recovered, Error> {
        let name = identity.dir_name();
        let known = self.folder.checkpoint(&identity.topic, identity.partition);
        let opened = self.folder.open_log(identity.clone(), config(), now_ms());
        let log = opened.map_err(|error| Error::OpenLog(name.clone(), error.into()))?;
        let recovered = Recovered::of(&log);
        let closed = close(log).map_err(|error| Error::CloseLog(name, error))?;
        let high_watermark = known
            .high_watermark
            .clamp(EndOffset(recovered.start.0), recovered.end.max(EndOffset(recovered.start.0)));
        let checkpoint = PartitionCheckpoint {
            recovery_point: closed.0,
            log_start: closed.1,
            high_watermark,
            cleaned_to: known.cleaned_to.min(Offset(recovered.end.0)),
        };
        self.closed.push((identity, checkpoint));
        Ok(recovered)
    }

    /// Recovers a log, and raises its start. The broker deletes the earlier segments later.
    pub fn raise_start(&mut self, identity: LogIdentity, start: Offset) -> Result<(), Error> {
        let name = identity.dir_name();
        if start.0 > self.recover(identity)?.end.0 {
            return Err(Error::StartOffset(self.folder.path().join(name), start.0));
        }
        if let Some((_, checkpoint)) = self.closed.last_mut() {
            checkpoint.log_start = checkpoint.log_start.max(start);
            checkpoint.high_watermark = checkpoint.high_watermark.max(EndOffset(start.0));
        }
        Ok(())
    }

    /// Gives the folder back. Where nothing in it is in doubt, the proof of a clean stop is left.
    pub fn close(self) -> Result<(), Error> {
        let opened = |topic: &str, partition| {
            self.closed.iter().any(|(one, _)| one.topic == topic && one.partition == partition)
        };
        let all = self.folder.found().iter().all(|found| opened(&found.topic, found.partition));
        let outcome = match (self.failed, self.folder.clean_shutdown()) {
            (false, Some(stop)) => self.folder.close_clean(&self.closed, stop.broker_epoch),
            (false, None) if all => self.folder.close_clean(&self.closed, -1),
            _ => self.folder.write_checkpoints(&self.closed),
        };
        outcome.map_err(Error::from)
    }
}

/// What opening a log came to.
#[derive(Clone, Debug)]
pub struct Recovered {
    pub start: Offset,
    pub end: EndOffset,
    pub walked_bytes: u64,
    pub cut_bytes: u64,
    pub damage: Option<Arc<Damage>>,
}

impl Recovered {
    pub fn of(log: &Log) -> Self {
        let done = log.recovered().unwrap_or_default();
        Self {
            start: log.log_start(),
            end: log.log_end(),
            walked_bytes: done.walked_bytes,
            cut_bytes: done.cut_bytes,
            damage: log.damage(),
        }
    }
}

/// Closes a log; gives its recovery point and start.
fn close(mut log: Log) -> Result<(EndOffset, Offset), Cause> {
    let known = log.close_clean()?;
    Ok((known.recovery_point, known.log_start))
}

/// What becomes of transactions that are open at the end of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenTransactions {
    /// They stay open.
    Keep,
    /// They are aborted.
    Abort,
}

/// Opens and closes a log that is in no broker's folder, all of which is known to be whole.
pub fn settle(
    disk: &Arc<dyn Disk>,
    folder: &Path,
    identity: LogIdentity,
    whole: &PartitionReport,
    transactions: OpenTransactions,
) -> Result<Recovered, Error> {
    let mut known = OpenKind::UNKNOWN.checkpointed();
    known.recovery_point = whole.end;
    known.log_start = whole.first;
    open_and_close(disk, folder, identity, OpenKind::AfterCrash(known), transactions)
}

/// The same for one of which nothing is known.
pub fn recover_alone(
    disk: &Arc<dyn Disk>,
    folder: &Path,
    identity: LogIdentity,
) -> Result<Recovered, Error> {
    open_and_close(disk, folder, identity, OpenKind::UNKNOWN, OpenTransactions::Keep)
}

fn open_and_close(
    disk: &Arc<dyn Disk>,
    folder: &Path,
    identity: LogIdentity,
    kind: OpenKind,
    transactions: OpenTransactions,
) -> Result<Recovered, Error> {
    let failed = |error| Error::CloseLog(folder.display().to_string(), error);
    let mut log = Log::open(Arc::clone(disk), folder, identity, config(), now_ms(), kind)
        .map_err(|error| failed(error.into()))?;
    if transactions == OpenTransactions::Abort {
        abort_transactions(&mut log).map_err(failed)?;
    }
    let recovered = Recovered::of(&log);
    close(log).map_err(failed)?;
    Ok(recovered)
}

/// Writes an abort marker for each open transaction, as its coordinator does when it times out.
fn abort_transactions(log: &mut Log) -> Result<(), Cause> {
    let epoch = log.latest_epoch().unwrap_or(LeaderEpoch(0));
    for open in log.active_producers() {
        if open.transaction_start.is_none() {
            continue;
        }
        let coordinator_epoch = open.coordinator_epoch.max(0);
        let marker = EndTransactionMarker { commit: false, coordinator_epoch };
        let batch = marker.to_batch(open.producer, open.epoch, now_ms())?;
        let options = AppendOptions { origin: Origin::Coordinator, ..AppendOptions::default() };
        log.append_as_leader(vec![batch], epoch, now_ms(), options)?;
    }
    Ok(())
}

/// The name of a partition with the id that its folder says.
pub fn identity_of(report: &PartitionReport) -> Option<LogIdentity> {
    let (topic, partition) = report.partition.clone()?;
    Some(LogIdentity { topic, topic_id: report.topic_id?, partition })
}
