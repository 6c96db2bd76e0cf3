//! Copies the files of a backup, except those that hold the original's identity.

use super::{Directory, META, METADATA, NO_CONTENT, UNFINISHED, refusal};
use crate::{Error, Progress};
use headwater_log::check::keep_time;
use headwater_log::{DirEntry, Disk, DiskTask, OpenMode};
use std::path::Path;

const BUFFER_BYTES: u64 = 1 << 20;

/// A copy leaves this fraction of its size free, because the original cluster may use the same disk.
const SPARE_SPACE_DIVISOR: u64 = 10;

pub(super) struct Copier<'a> {
    pub from: &'a dyn Disk,
    pub to: &'a dyn Disk,
    pub directories: &'a [Directory],
}

impl Copier<'_> {
    pub fn copy_all(&self, progress: &mut dyn Progress) -> Result<(), Error> {
        let sizes = self.directories.iter().map(|it| self.size_bytes(&it.backup));
        let sizes = sizes.collect::<Result<Vec<_>, _>>()?;
        progress.begin(sizes.iter().sum());
        for (Directory { backup, target }, size) in self.directories.iter().zip(sizes) {
            let needed = size.saturating_add(size / SPARE_SPACE_DIVISOR);
            if let Some(space) = self.to.space(target).ok().filter(|it| it.usable_bytes < needed) {
                let [needed, free] = [needed, space.usable_bytes].map(|bytes| bytes >> 20);
                let problem =
                    format!("{} needs {needed} MiB, and has {free} MiB", target.display());
                return Err(refusal(problem, "give the drill a larger disk"));
            }
            self.copy(backup, target, progress)?;
        }
        Ok(())
    }

    /// Copies a tree durably.
    pub fn copy(&self, from: &Path, to: &Path, progress: &mut dyn Progress) -> Result<(), Error> {
        self.to.create_folder(to)?;
        for entry in self.entries(from)? {
            let (from, to) = (from.join(&entry.name), to.join(&entry.name));
            match entry.is_folder {
                true => self.copy(&from, &to, progress)?,
                false => self.copy_file(&from, &to, &entry, progress)?,
            }
        }
        Ok(self.to.run(&DiskTask::SyncFolder(to.to_owned()))?)
    }

    fn copy_file(
        &self,
        from: &Path,
        to: &Path,
        entry: &DirEntry,
        progress: &mut dyn Progress,
    ) -> Result<(), Error> {
        let source = self.from.open(from, OpenMode::Read)?;
        let target = self.to.open(to, OpenMode::Truncate)?;
        let mut buffer = vec![0; entry.length.clamp(1, BUFFER_BYTES) as usize];
        let mut position = 0;
        while let read @ 1.. = source.read_at(&mut buffer, position)? {
            target.write_at(&[buffer.get(..read).unwrap_or_default()], position)?;
            position += read as u64;
            progress.advance(read as u64);
        }
        keep_time(&*target, entry);
        Ok(target.sync()?)
    }

    fn size_bytes(&self, dir: &Path) -> Result<u64, Error> {
        let size = |entry: &DirEntry| match entry.is_folder {
            true => self.size_bytes(&dir.join(&entry.name)),
            false => Ok(entry.length),
        };
        self.entries(dir)?.iter().map(size).sum()
    }

    fn entries(&self, dir: &Path) -> Result<Vec<DirEntry>, Error> {
        let mut entries = self.from.list(dir)?;
        entries.retain(|entry| {
            let (name, path) = (entry.name.as_str(), dir.join(&entry.name));
            let is_left_out = [META, METADATA, UNFINISHED].contains(&name)
                || NO_CONTENT.contains(&name)
                || self.directories.iter().any(|it| it.backup == path);
            !is_left_out
        });
        Ok(entries)
    }
}
