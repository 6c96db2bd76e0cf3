//! Takes damage out of logs, and rebuilds the files that follow from them. Damaged bytes stay beside their segment.

use crate::folder::{self, Offline, OpenTransactions};
use crate::quorum::Stopped;
use crate::system::{self, Target};
use crate::{Error, Progress};
use headwater_log::Disk;
use headwater_log::check::{
    CheckpointedState, PartitionReport, RepairPlan, RepairStep, Severity, check_journal,
    check_log_dir, log_dir_identity, plan_repair,
};
use headwater_log::internal::without_alias;
use headwater_metadata::config::is_tiered;
use headwater_types::topics::INTERNAL_TOPICS;
use headwater_types::{Offset, PartitionIndex};
use serde::Serialize;
use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// How logs are repaired.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Give up records also if another replica in a running cluster, or tiered storage, may have them.
    pub force: bool,
    /// Also give up all records before this offset. It needs the folder of one partition.
    pub start_offset: Option<i64>,
}

/// The partitions that a repair covers.
#[derive(Debug)]
pub struct Plan {
    disk: Arc<dyn Disk>,
    by_folder: ByFolder,
    options: Options,
}

/// Finds the partitions in log folders or folders of partitions.
///
/// # Errors
/// A path cannot be read, or is no such folder.
pub fn plan(paths: &[PathBuf], options: &Options) -> Result<Plan, Error> {
    let disk = system::disk()?;
    let mut by_folder = ByFolder::new();
    for path in paths {
        collect(&*disk, path, &mut by_folder)?;
    }
    if options.start_offset.is_some() {
        let is_partition = |path| matches!(system::target(path), Ok(Target::Partition(_)));
        if !matches!(paths, [path] if is_partition(path)) || by_folder.contains_key(&None) {
            return Err(Error::NeedsOnePartition);
        }
    }
    Ok(Plan { disk, by_folder, options: options.clone() })
}

impl Plan {
    /// Reads the logs and lists the steps. It changes nothing.
    #[must_use]
    pub fn preview(&self, progress: &mut dyn Progress) -> Report {
        self.walk(Report::default(), progress)
    }

    /// Locks the folders, reads the logs and repairs them.
    #[must_use]
    pub fn execute(self, progress: &mut dyn Progress) -> Report {
        self.walk(Report { executed: true, ..Report::default() }, progress)
    }

    fn walk(&self, mut report: Report, progress: &mut dyn Progress) -> Report {
        let Self { disk, by_folder, options } = self;
        let Report { executed, partitions: rows, errors } = &mut report;
        progress.begin(
            by_folder.values().flatten().map(|folder| system::size_bytes(&**disk, folder)).sum(),
        );
        for (data, folders) in by_folder {
            let member = LazyCell::new(|| member_of_running_cluster(disk, data.as_ref()?));
            let guard = |plan: &RepairPlan| match options.force || plan.lost().is_empty() {
                true => Ok(()),
                false => {
                    member.as_ref().map_or(Ok(()), |member| refuse_replica(member, plan.report()))
                }
            };
            match data {
                Some(data) if *executed => {
                    errors.extend(within(disk, data, folders, &guard, rows, progress).err())
                }
                _ => errors.extend(folders.iter().filter_map(|folder| {
                    let data = data.clone().unwrap_or_else(|| system::parent(folder));
                    alone(disk, &data, folder, *executed, &guard, rows, progress).err()
                })),
            }
            if let (Some(start), Some(data), [folder], [row], []) =
                (options.start_offset, data, &folders[..], &mut rows[..], &errors[..])
            {
                let start = Offset(start);
                errors
                    .extend(raise_start(disk, data, folder, start, options, *executed, row).err());
            }
        }
        report
    }
}

/// The steps of a repair.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    /// Whether the plan was executed, and not only previewed.
    pub executed: bool,
    /// The partitions that were checked.
    pub partitions: Vec<Partition>,
    /// The steps that failed. The other steps were carried out.
    #[serde(skip)]
    pub errors: Vec<Error>,
}

/// The repair of one log.
#[derive(Debug, Serialize)]
pub struct Partition {
    /// Its folder.
    pub folder: String,
    /// The changes, in words.
    pub steps: Vec<String>,
    /// The offsets `[first, end)` that are given up. The end may be unknown.
    pub lost: Vec<(i64, Option<i64>)>,
    /// The findings that a repair cannot mend.
    pub left: Vec<String>,
    /// Whether it was done.
    pub repaired: bool,
}

/// Partitions by the log folder that they are in; `None` where that is no broker's.
type ByFolder = BTreeMap<Option<PathBuf>, Vec<PathBuf>>;

/// Refuses the repair of one log.
type Guard<'g> = dyn Fn(&RepairPlan) -> Result<(), Error> + 'g;

/// The node of a log folder, if another controller of its cluster answers. Unreadable metadata must not prevent a repair.
fn member_of_running_cluster(disk: &Arc<dyn Disk>, data: &Path) -> Option<Stopped> {
    let node = log_dir_identity(&**disk, data).ok()??.node;
    Stopped::read(disk, data, node)
        .ok()
        .filter(|member| matches!(member.refuse_running(), Err(Error::ControllersRun(_))))
}

/// A repaired replica looks sound, so its broker would never copy the lost records from another one.
fn refuse_replica(member: &Stopped, log: &PartitionReport) -> Result<(), Error> {
    let other = log.partition.as_ref().and_then(|(topic, index)| {
        let partition = member.image.topic_named(topic)?.partition(*index)?;
        partition.isr.iter().copied().find(|broker| *broker != member.node)
    });
    other.map_or(Ok(()), |broker| Err(Error::OtherReplica(log.folder.clone(), broker)))
}

fn collect(disk: &dyn Disk, path: &Path, by_folder: &mut ByFolder) -> Result<(), Error> {
    match system::target(path)? {
        Target::Segment(file) => Err(Error::NeedsPartition(file)),
        Target::Partition(folder) => {
            let data = system::parent(&folder);
            let owned = log_dir_identity(disk, &data)?.is_some();
            by_folder.entry(owned.then_some(data)).or_default().push(folder);
            Ok(())
        }
        Target::Data(data) => {
            let report = check_log_dir(disk, &data)?;
            let owned = report.identity.is_some().then_some(data);
            let partitions = report.partitions.iter().chain(report.lost_partitions());
            let folders = partitions.map(|(_, _, folder)| folder.clone());
            by_folder.entry(owned).or_default().extend(folders);
            Ok(())
        }
    }
}

/// Repairs partitions of a broker's log folder under its lock.
fn within(
    disk: &Arc<dyn Disk>,
    data: &Path,
    folders: &[PathBuf],
    guard: &Guard<'_>,
    rows: &mut Vec<Partition>,
    progress: &mut dyn Progress,
) -> Result<(), Error> {
    let mut offline = Offline::open(disk, data, progress)?;
    let mut outcome = Ok(());
    for folder in folders {
        let done = mend(disk, &mut offline, folder, guard, rows, progress);
        outcome = outcome.and(done);
    }
    offline.close()?;
    outcome
}

fn mend(
    disk: &Arc<dyn Disk>,
    offline: &mut Offline,
    folder: &Path,
    guard: &Guard<'_>,
    rows: &mut Vec<Partition>,
    progress: &mut dyn Progress,
) -> Result<(), Error> {
    let name = folder.file_name().map(|name| name.to_string_lossy().into_owned());
    let parts = name.as_deref().and_then(|name| without_alias(name).rsplit_once('-'));
    let parts = parts.and_then(|(topic, index)| Some((topic, PartitionIndex(index.parse().ok()?))));
    let (around, known_id) = match parts {
        Some((topic, index)) => offline.surroundings_and_id(topic, index)?,
        None => (CheckpointedState::default(), None),
    };
    let plan = plan_one(&**disk, folder, &around, progress)?;
    let mut row = Partition::of(&plan);
    if plan.is_empty() {
        rows.push(row);
        return Ok(());
    }
    guard(&plan)?;
    let mut after = execute(&**disk, plan, progress)?;
    // A folder that was lost does not say of which topic it was.
    after.topic_id = after.topic_id.or(known_id);
    // The metadata's own log is opened by the controller alone.
    let is_metadata = name.is_some_and(|name| name == METADATA_FOLDER);
    if !is_metadata && let Some(identity) = folder::identity_of(&after) {
        offline.note_whole(&identity, &after)?;
        offline.recover(identity)?;
    }
    row.repaired = true;
    rows.push(row);
    Ok(())
}

/// Gives up the records before `start` in a log that is otherwise repaired, or plans to.
fn raise_start(
    disk: &Arc<dyn Disk>,
    data: &Path,
    folder: &Path,
    start: Offset,
    options: &Options,
    execution: bool,
    row: &mut Partition,
) -> Result<(), Error> {
    let log = plan_one(&**disk, folder, &CheckpointedState::default(), &mut ())?;
    let log = log.report();
    let identity = folder::identity_of(log).ok_or_else(|| Error::NoTopicId(folder.to_owned()))?;
    let around =
        check_log_dir(&**disk, data)?.checkpointed_state(&identity.topic, identity.partition);
    // After a crash, the journal may hold more records than the segments.
    if folder.ends_with(METADATA_FOLDER) || (around.clean_stop && start.0 > log.end.0) {
        return Err(Error::StartOffset(folder.to_owned(), start.0));
    }
    match is_topic_tiered(disk, data, &identity.topic) {
        Some(true) => return Err(Error::TieredStart(folder.to_owned())),
        None if !options.force => return Err(Error::MayBeTiered(folder.to_owned())),
        Some(false) | None => {}
    }
    let first = around.log_start.max(log.first);
    if start <= first {
        return Ok(());
    }
    if execution {
        let mut offline = Offline::open(disk, data, &mut ())?;
        let raised = offline.raise_start(identity, start);
        offline.close()?;
        raised?;
        row.repaired = true;
    }
    row.steps.push(format!(
        "start at offset {}: offsets {}..{} are lost",
        start.0,
        first.0,
        start.0 - 1
    ));
    row.lost.push((first.0, Some(start.0)));
    Ok(())
}

/// Returns `None` if the log directory has no readable metadata, because a log itself does not show it.
fn is_topic_tiered(disk: &Arc<dyn Disk>, data: &Path, topic: &str) -> Option<bool> {
    if INTERNAL_TOPICS.contains(&topic) {
        return Some(false);
    }
    let node = log_dir_identity(&**disk, data).ok()??.node;
    let image = Stopped::read(disk, data, node).ok()?.image;
    Some(image.topic_named(topic).is_some_and(|topic| is_tiered(&topic.configs)))
}

const METADATA_FOLDER: &str = "__cluster_metadata-0";

/// Repairs a partition that is in no broker's log folder, or plans to.
fn alone(
    disk: &Arc<dyn Disk>,
    data: &Path,
    folder: &Path,
    execution: bool,
    guard: &Guard<'_>,
    rows: &mut Vec<Partition>,
    progress: &mut dyn Progress,
) -> Result<(), Error> {
    let report = check_log_dir(&**disk, data)?;
    let mut partitions = report.partitions.iter().chain(report.lost_partitions());
    let found = partitions.find(|(_, _, path)| system::has_same_name(path, folder));
    let around = found.map(|(topic, partition, _)| report.checkpointed_state(topic, *partition));
    let around = around.unwrap_or_default();
    let mut plan = plan_one(&**disk, folder, &around, progress)?;
    if !plan.is_empty() && !around.clean_stop {
        let journal = check_journal(&**disk, data)?;
        let known = journal.complete(plan.report(), around);
        if known != around {
            plan = plan_repair(&**disk, folder, &known, &mut |_| {})?;
        }
    }
    let mut row = Partition::of(&plan);
    let allowed = guard(&plan);
    if execution && allowed.is_ok() && !plan.is_empty() {
        let after = execute(&**disk, plan, progress)?;
        if let Some(identity) = folder::identity_of(&after) {
            folder::settle(disk, folder, identity, &after, OpenTransactions::Keep)?;
        }
        row.repaired = true;
    }
    rows.push(row);
    allowed
}

fn plan_one(
    disk: &dyn Disk,
    folder: &Path,
    around: &CheckpointedState,
    progress: &mut dyn Progress,
) -> Result<RepairPlan, Error> {
    plan_repair(disk, folder, around, &mut |bytes| progress.advance(bytes)).map_err(Error::from)
}

fn execute(
    disk: &dyn Disk,
    plan: RepairPlan,
    progress: &mut dyn Progress,
) -> Result<PartitionReport, Error> {
    let known = plan.left().len();
    let after = plan.execute(disk, &mut |bytes| progress.advance(bytes))?;
    let worse: Vec<_> =
        after.findings.iter().filter(|one| one.severity() == Severity::Damage).collect();
    match worse.first() {
        // What was cut may be missing now; that was said before.
        Some(finding)
            if worse.len() > known && finding.meaning != headwater_log::check::Meaning::Missing =>
        {
            Err(Error::DamageLeft(Box::new((*finding).clone())))
        }
        _ => Ok(after),
    }
}

impl Partition {
    fn of(plan: &RepairPlan) -> Self {
        let steps = plan.steps().iter().map(RepairStep::to_string);
        Self {
            folder: plan.report().folder.display().to_string(),
            steps: steps.chain(plan.new_end().map(|new_end| new_end.to_string())).collect(),
            lost: plan
                .lost()
                .iter()
                .map(|range| (range.first.0, range.end.map(|end| end.0)))
                .collect(),
            left: plan.left().iter().map(ToString::to_string).collect(),
            repaired: false,
        }
    }
}
