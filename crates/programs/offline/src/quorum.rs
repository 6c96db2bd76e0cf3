//! Makes a stopped survivor the only voter, after most voters are lost for good.

use crate::locks::lock;
use crate::{Error, system};
use headwater_controller::recovery::{Recovery, RecoveryError};
use headwater_controller::shell::OtherControllers;
use headwater_controller::storage::{METADATA_TOPIC, find_lost_entries};
use headwater_log::check::{LogDirIdentity, log_dir_identity};
use headwater_log::{Disk, LockGuard};
use headwater_metadata::image::Image;
use headwater_types::BrokerId;
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Where the survivor keeps its metadata.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Its `metadata.log.dir`, if that is not the log folder.
    pub metadata_dir: Option<PathBuf>,
}

/// A recovery that has changed nothing yet. The survivor cannot start while the plan exists.
#[derive(Debug)]
pub struct Plan {
    disk: Arc<dyn Disk>,
    metadata: PathBuf,
    survivor: Stopped,
    report: Report,
    _locks: Vec<Box<dyn LockGuard>>,
}

/// Reads the metadata of the survivor with this log folder.
///
/// # Errors
/// The node runs, or the folders hold no usable metadata of it.
pub fn plan(folder: &Path, options: &Options) -> Result<Plan, Error> {
    let disk = system::disk()?;
    let LogDirIdentity { node, cluster_id, .. } =
        log_dir_identity(&*disk, folder)?.ok_or_else(|| Error::NoIdentity(folder.to_owned()))?;
    let mut locks = vec![lock(&*disk, folder)?];
    let metadata = options.metadata_dir.as_deref().unwrap_or(folder).to_owned();
    if !system::same_file(&metadata, folder) {
        locks.push(lock(&*disk, &metadata)?);
    }
    let lost = find_lost_entries(&*disk, &metadata)?;
    let survivor = match lost {
        Some(_) => Stopped::read(&disk, &metadata, node)?,
        None => Stopped::of(&open(&disk, &metadata, node)?, node),
    };
    let mut report = describe(&survivor);
    let log_end = report.log_end.unsigned_abs();
    report.lost_entries = lost.map_or(0, |lost| lost.committed.saturating_sub(log_end));
    if let Some(own) = cluster_id.filter(|own| *own != report.cluster_id) {
        return Err(Error::OtherCluster(own, report.cluster_id));
    }
    Ok(Plan { disk, metadata, survivor, report, _locks: locks })
}

impl Plan {
    /// The survivor's metadata, and the data at risk.
    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Asks the other controllers that the survivor knows.
    ///
    /// # Errors
    /// One of them runs. It may have a majority, or newer metadata.
    pub fn check(&self) -> Result<(), Error> {
        self.survivor.refuse_running()
    }

    /// Makes the survivor the only voter.
    ///
    /// # Errors
    /// [`Plan::check`] refuses, or the disk fails. An interrupted recovery must be repeated.
    pub fn execute(self) -> Result<Report, Error> {
        self.check()?;
        open(&self.disk, &self.metadata, self.survivor.node)?.carry_out(system::now_ms())?;
        Ok(Report { recovered: true, ..self.report })
    }
}

/// The survivor's metadata before the recovery.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// Its cluster.
    pub cluster_id: String,
    /// The survivor.
    pub node: i32,
    /// The epoch of its last entry.
    pub epoch: i32,
    /// The end of its metadata log.
    pub log_end: i64,
    /// Entries that are not known to be committed. The recovery keeps them.
    pub unconfirmed_entries: u64,
    /// Committed entries that the log no longer holds, because it is damaged.
    pub lost_entries: u64,
    /// The number of topics.
    pub topics: usize,
    /// The other voters and observers.
    pub other_members: Vec<i32>,
    /// The addresses that [`Plan::check`] asks. A controller that cannot be reached passes for stopped.
    #[serde(skip)]
    pub other_controllers: Vec<String>,
    /// The members that [`Plan::check`] cannot ask, because the survivor has not learnt their addresses.
    #[serde(skip)]
    pub members_without_address: Vec<i32>,
    /// Partitions whose acknowledged records this node need not have.
    pub partitions_elsewhere: Vec<String>,
    /// Whether the plan was executed.
    pub recovered: bool,
}

/// A stopped node's knowledge of its cluster.
#[derive(Debug)]
pub(crate) struct Stopped {
    pub node: BrokerId,
    pub image: Image,
    /// `None` if the node is the only member of its quorum.
    pub others: Option<OtherControllers>,
    undescribed_members: Vec<i32>,
    unconfirmed_entries: u64,
}

impl Stopped {
    /// Reads a copy of the metadata, because opening cuts a damaged log.
    pub fn read(disk: &Arc<dyn Disk>, metadata: &Path, node: BrokerId) -> Result<Self, Error> {
        let copy = system::copy_metadata(&**disk, metadata)?;
        match open(disk, copy.path(), node) {
            Err(Error::Quorum(RecoveryError::NoQuorum(_))) => {
                Err(RecoveryError::NoQuorum(metadata.join(format!("{METADATA_TOPIC}-0"))).into())
            }
            opened => Ok(Self::of(&opened?, node)),
        }
    }

    fn of(opened: &Recovery, node: BrokerId) -> Self {
        Self {
            node,
            image: opened.image().clone(),
            others: OtherControllers::of(opened),
            undescribed_members: opened.undescribed_members().map(|id| id.0).collect(),
            unconfirmed_entries: opened.unconfirmed_entries(),
        }
    }

    /// Fails if another controller of the cluster answers.
    pub fn refuse_running(&self) -> Result<(), Error> {
        let Some(others) = &self.others else { return Ok(()) };
        let running = others.running().map_err(|error| Error::System("thread", error))?;
        if running.is_empty() { Ok(()) } else { Err(Error::ControllersRun(running)) }
    }
}

fn open(disk: &Arc<dyn Disk>, metadata: &Path, node: BrokerId) -> Result<Recovery, Error> {
    Ok(Recovery::open(Arc::clone(disk), metadata, node, system::random_id()?, system::now_ms())?)
}

fn describe(survivor: &Stopped) -> Report {
    let (image, node) = (&survivor.image, survivor.node);
    let elsewhere = image.topics_by_name().flat_map(|topic| {
        let partitions = topic
            .partitions()
            .filter(|(_, one)| !one.isr.contains(&node) && !one.elr.contains(&node));
        partitions.map(|(index, _)| format!("{}-{index}", topic.name))
    });
    let mut other_members = survivor.undescribed_members.clone();
    other_members.extend(image.members().map(|one| one.node.0).filter(|id| *id != node.0));
    other_members.sort_unstable();
    Report {
        cluster_id: image.cluster_id().map(ToString::to_string).unwrap_or_default(),
        node: node.0,
        epoch: image.position().epoch.0,
        log_end: image.position().end.0,
        unconfirmed_entries: survivor.unconfirmed_entries,
        lost_entries: 0,
        topics: image.topic_count(),
        other_members,
        members_without_address: survivor.undescribed_members.clone(),
        other_controllers: image
            .members()
            .filter(|one| one.node != node)
            .filter_map(|one| Some(one.endpoint.as_ref()?.address()))
            .collect(),
        partitions_elsewhere: elsewhere.collect(),
        recovered: false,
    }
}
