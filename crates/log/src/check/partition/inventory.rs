//! Lists and classifies the files in a partition directory.

use super::{DAMAGED, PartitionCheck};
use crate::check::finding::{Finding, Meaning};
use crate::disk::{DiskError, read_whole};
use crate::log::parts::{Coverage, METADATA, file_path};
use crate::log::{FileKind, FileName};
use crate::log_dir::parse_partition_metadata;

impl PartitionCheck<'_> {
    pub(super) fn take_inventory(&mut self) -> Result<(), DiskError> {
        let entries = match self.disk.list(&self.dir) {
            // Treat a missing directory as empty. Its records are reported as lost if the checkpoint shows that it had
            // any.
            Err(error)
                if error.is_not_found() && self.checkpointed_state.recovery_point.is_some() =>
            {
                Vec::new()
            }
            entries => entries?,
        };
        self.inventory.coverage = Coverage::read(self.disk, &self.dir, &entries)?;
        for entry in entries.into_iter().filter(|entry| !entry.is_folder) {
            let path = self.dir.join(&entry.name);
            match FileName::parse(&entry.name) {
                FileName::Live { base, kind: FileKind::Log } => {
                    self.inventory.logs.insert(base, entry.length);
                }
                FileName::Live { base, kind: FileKind::Snapshot } => {
                    self.inventory.snapshots.insert(base);
                }
                FileName::Live { base, kind } => {
                    self.inventory.indexes.insert((base, kind));
                }
                // A `.deleted` file is not a finding, because a broker keeps it for `file.delete.delay.ms`, even across
                // a clean shutdown.
                FileName::Leftover if entry.name.ends_with(".deleted") => {}
                FileName::Leftover => {
                    let problem = "a file that was being written is left";
                    self.add_finding(Finding::of(path, Meaning::Leftover, problem));
                }
                FileName::Swap { kind, .. } => {
                    self.inventory.has_swap |= kind == FileKind::Log;
                    let problem = "a rewritten file has not taken its place yet";
                    self.add_finding(Finding::of(path, Meaning::Leftover, problem));
                }
                FileName::Other if entry.name.contains(DAMAGED) => {
                    let position =
                        entry.name.rsplit_once(DAMAGED).and_then(|(_, at)| at.parse().ok());
                    let problem = "damaged bytes that a repair took out";
                    let mut finding = Finding::of(path, Meaning::KeptAside, problem);
                    finding.bytes = Some(entry.length);
                    finding.position = position;
                    self.add_finding(finding);
                }
                FileName::Other => {}
            }
        }
        let orphans: Vec<_> = self.inventory.indexes.iter().copied().collect();
        for (base, kind) in orphans {
            if !self.inventory.logs.contains_key(&base) {
                let path = file_path(&self.dir, base, kind);
                self.add_finding(Finding::of(path, Meaning::Leftover, "there is no such segment"));
            }
        }
        Ok(())
    }

    pub(super) fn check_metadata(&mut self) -> Result<(), DiskError> {
        let path = self.dir.join(METADATA);
        match read_whole(self.disk, &path, 64 * 1024)?.as_deref().map(parse_partition_metadata) {
            Some(Ok(id)) => self.report.topic_id = Some(id),
            Some(Err(problem)) => self.add_finding(Finding::of(path, Meaning::Damaged, problem)),
            // `partition.metadata` is written before the first segment, so it may be missing only while there are no
            // segments.
            None if self.inventory.logs.is_empty() => {}
            None => self.add_finding(Finding::of(path, Meaning::Rebuildable, "it is missing")),
        }
        Ok(())
    }
}
