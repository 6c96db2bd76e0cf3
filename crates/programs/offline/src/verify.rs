//! Checks logs. It changes nothing, so it also works beside a running broker.

use crate::system::{self, Target};
use crate::{Error, Progress};
use headwater_controller::storage::{METADATA_TOPIC, find_lost_entries};
use headwater_log::Disk;
use headwater_log::check::{
    self, CheckOptions, LogDirReport, PartitionReport, Severity, check_journal, check_log_dir,
    check_partition, check_segment, find_damaged_files,
};
use serde::Serialize;
use std::path::{Path, PathBuf};

/// How logs are checked.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Also decompress and decode every record.
    pub deep: bool,
}

/// Checks log folders, folders of partitions, or single segments.
///
/// # Errors
/// The system refuses a thread. The errors of single paths are in the report.
pub fn run(
    paths: &[PathBuf],
    options: &Options,
    progress: &mut dyn Progress,
) -> Result<Report, Error> {
    let disk = system::disk()?;
    let mut outcome = Report::default();
    let mut jobs = Vec::new();
    for path in paths {
        if let Err(error) = find_jobs(&*disk, path, &mut jobs, &mut outcome) {
            outcome.errors.push(error);
        }
    }
    progress.begin(jobs.iter().map(|job| job.size_bytes(&*disk)).sum());
    let options = CheckOptions { deep: options.deep };
    for job in jobs {
        match job.check(&*disk, options, &mut |bytes| progress.advance(bytes)) {
            Ok(report) => {
                let lost = lost_metadata(&*disk, &report).unwrap_or_else(|error| {
                    outcome.errors.push(error);
                    None
                });
                outcome.add(&report, lost);
            }
            Err(error) => outcome.errors.push(error.into()),
        }
    }
    outcome.count();
    Ok(outcome)
}

/// The result of a verification.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    /// The log folders.
    pub folders: Vec<Folder>,
    /// The partitions and single segments.
    pub partitions: Vec<Partition>,
    /// The totals.
    pub summary: Summary,
    /// The paths that could not be checked.
    pub errors: Vec<Error>,
}

/// A log folder.
#[derive(Debug, Serialize)]
pub struct Folder {
    /// Its path.
    pub path: String,
    /// Whether its broker stopped cleanly.
    pub clean_stop: bool,
    /// The findings in its own files.
    pub findings: Vec<Finding>,
}

/// A partition's log.
#[derive(Debug, Serialize)]
pub struct Partition {
    /// Its folder.
    pub folder: String,
    /// The topic in the folder's name.
    pub topic: Option<String>,
    /// The index in the folder's name.
    pub partition: Option<i32>,
    /// The id in `partition.metadata`.
    pub topic_id: Option<String>,
    /// The number of segments.
    pub segments: usize,
    /// The number of batches.
    pub batches: u64,
    /// The number of records, after a deep check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub records: Option<u64>,
    /// The size of the segments.
    pub bytes: u64,
    /// The first offset.
    pub first_offset: i64,
    /// The offset behind the last record.
    pub end_offset: i64,
    /// The number of gaps between offsets.
    pub gaps: u64,
    /// The findings in its files.
    pub findings: Vec<Finding>,
}

/// A finding in a file.
#[derive(Debug, Serialize)]
pub struct Finding {
    /// The file.
    pub file: String,
    /// The first byte concerned.
    pub position: Option<u64>,
    /// The number of bytes concerned.
    pub bytes: Option<u64>,
    /// The first offset concerned.
    pub first_offset: Option<i64>,
    /// The offset behind the last one concerned.
    pub end_offset: Option<i64>,
    /// The name of its kind.
    pub meaning: &'static str,
    /// `note`, `minor` or `damage`.
    pub severity: &'static str,
    /// The problem in words.
    pub problem: String,
    /// The whole finding in one line.
    #[serde(skip)]
    pub text: String,
}

/// The totals of a verification.
#[derive(Debug, Default, Serialize)]
pub struct Summary {
    /// The number of partitions.
    pub partitions: usize,
    /// The number of segments.
    pub segments: usize,
    /// The number of batches.
    pub batches: u64,
    /// The number of records, after a deep check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub records: Option<u64>,
    /// The size of the segments.
    pub bytes: u64,
    /// Findings that need no action.
    pub notes: usize,
    /// Findings that cost no record.
    pub minor: usize,
    /// Findings that cost records.
    pub damage: usize,
}

impl Finding {
    fn of(finding: &check::Finding) -> Self {
        Self {
            file: finding.file.display().to_string(),
            position: finding.position,
            bytes: finding.bytes,
            first_offset: finding.offsets.map(|offsets| offsets.first.0),
            end_offset: finding.offsets.and_then(|offsets| offsets.end).map(|end| end.0),
            meaning: finding.meaning.name(),
            severity: match finding.severity() {
                Severity::Note => "note",
                Severity::Minor => "minor",
                Severity::Damage => "damage",
            },
            problem: finding.problem.clone(),
            text: finding.to_string(),
        }
    }
}

/// What is to be checked.
enum Job {
    Partition { folder: PathBuf, data: PathBuf },
    Segment(PathBuf),
}

fn find_jobs(
    disk: &dyn Disk,
    path: &Path,
    jobs: &mut Vec<Job>,
    outcome: &mut Report,
) -> Result<(), Error> {
    match system::target(path)? {
        Target::Segment(file) => jobs.push(Job::Segment(file)),
        Target::Partition(folder) => {
            let data = system::parent(&folder);
            jobs.push(Job::Partition { folder, data });
        }
        Target::Data(data) => {
            let mut report = check_log_dir(disk, &data)?;
            let look = || find_damaged_files(disk, &data).map_err(Error::from);
            // If a broker was beginning a file of its journal anew, a second look finds it whole.
            if !look()?.is_empty() {
                let damaged = look()?;
                report.findings.retain(|one| damaged.iter().all(|other| other.file != one.file));
                report.findings.extend(damaged);
            }
            outcome.folders.push(Folder {
                path: data.display().to_string(),
                clean_stop: report.clean_stop,
                findings: report.findings.iter().map(Finding::of).collect(),
            });
            jobs.extend(
                report
                    .partitions
                    .into_iter()
                    .map(|(_, _, folder)| Job::Partition { folder, data: data.clone() }),
            );
        }
    }
    Ok(())
}

impl Job {
    fn size_bytes(&self, disk: &dyn Disk) -> u64 {
        match self {
            Self::Partition { folder, .. } => system::size_bytes(disk, folder),
            Self::Segment(file) => std::fs::metadata(file).map_or(0, |metadata| metadata.len()),
        }
    }

    fn check(
        &self,
        disk: &dyn Disk,
        options: CheckOptions,
        progress: &mut dyn FnMut(u64),
    ) -> Result<PartitionReport, headwater_log::DiskError> {
        let (folder, data) = match self {
            Self::Segment(file) => return check_segment(disk, file, options, progress),
            Self::Partition { folder, data } => (folder, data),
        };
        // The checkpoints are read first, because the records that they promise are there afterwards too.
        let known = check_log_dir(disk, data)?;
        let around = surroundings(&known, folder);
        let mut report = check_partition(disk, folder, &around, options, progress)?;
        report.findings.extend(known.check_topic_id(&report));
        let in_doubt = report.severity().is_some_and(|worst| worst > Severity::Note);
        if around.clean_stop || !in_doubt {
            return Ok(report);
        }
        // If a broker was writing just there, a second look finds it whole. The journal tells a torn tail from damage.
        let known = check_log_dir(disk, data)?;
        let around = check_journal(disk, data)?.complete(&report, surroundings(&known, folder));
        let mut report = check_partition(disk, folder, &around, options, &mut |_| {})?;
        report.findings.extend(known.check_topic_id(&report));
        Ok(report)
    }
}

/// A gap is damage in the metadata log, if committed entries were there and no snapshot holds them.
fn lost_metadata(disk: &dyn Disk, log: &PartitionReport) -> Result<Option<Finding>, Error> {
    if log.gaps == 0 || !log.folder.ends_with(format!("{METADATA_TOPIC}-0")) {
        return Ok(None);
    }
    // The search removes unfinished snapshots, so it gets a copy.
    let copy = system::copy_metadata(disk, &system::parent(&log.folder))?;
    let Some(mut lost) = find_lost_entries(disk, copy.path())? else { return Ok(None) };
    lost.folder.clone_from(&log.folder);
    Ok(Some(Finding {
        file: log.folder.display().to_string(),
        position: None,
        bytes: None,
        first_offset: None,
        end_offset: None,
        meaning: check::Meaning::Missing.name(),
        severity: "damage",
        problem: lost.to_string(),
        text: lost.to_string(),
    }))
}

fn surroundings(data: &LogDirReport, folder: &Path) -> headwater_log::check::CheckpointedState {
    let found = data.partitions.iter().find(|(_, _, path)| system::has_same_name(path, folder));
    found
        .map(|(topic, partition, _)| data.checkpointed_state(topic, *partition))
        .unwrap_or_default()
}

impl Report {
    fn add(&mut self, report: &PartitionReport, lost: Option<Finding>) {
        self.summary.partitions += 1;
        self.summary.segments += report.segments;
        self.summary.batches += report.batches;
        self.summary.bytes += report.bytes;
        if let Some(records) = report.records {
            *self.summary.records.get_or_insert(0) += records;
        }
        let (topic, partition) = report.partition.clone().unzip();
        self.partitions.push(Partition {
            folder: report.folder.display().to_string(),
            topic,
            partition: partition.map(|partition| partition.0),
            topic_id: report.topic_id.map(|id| id.to_string()),
            segments: report.segments,
            batches: report.batches,
            records: report.records,
            bytes: report.bytes,
            first_offset: report.first.0,
            end_offset: report.end.0,
            gaps: report.gaps,
            findings: report.findings.iter().map(Finding::of).chain(lost).collect(),
        });
    }

    /// The findings in all folders and partitions.
    pub fn findings(&self) -> impl Iterator<Item = &Finding> {
        let of_folders = self.folders.iter().flat_map(|folder| &folder.findings);
        of_folders.chain(self.partitions.iter().flat_map(|partition| &partition.findings))
    }

    fn count(&mut self) {
        let count = |severity| self.findings().filter(|row| row.severity == severity).count();
        let (notes, minor, damage) = (count("note"), count("minor"), count("damage"));
        self.summary.notes = notes;
        self.summary.minor = minor;
        self.summary.damage = damage;
    }
}
