//! `headwater schema export` and `headwater schema import`.

use crate::exit::{Failure, Failures};
use crate::options::Format;
use crate::outages::tell;
use crate::output::{counted, print, printable};
use crate::progress::Progress;
use crate::schema_file::read_text;
use clap::Args;
use headwater_registry_client::{Backup, RegistryClient, RegistryError};
use serde::Serialize;
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use tempfile::NamedTempFile;

/// The longest export that `import` reads.
const EXPORT_BYTES_MAX: u64 = 2 << 30;

#[derive(Debug, Args)]
pub struct Export {
    /// The file to write, whole or not at all; - is standard output
    file: PathBuf,
}

#[derive(Debug, Args)]
pub struct Import {
    /// A file of `headwater schema export`; - is standard input
    file: PathBuf,
}

#[derive(Serialize)]
struct Exported {
    subjects: usize,
    versions: usize,
}

impl Export {
    pub async fn run(self, registry: &RegistryClient, format: Format) -> Result<(), Failures> {
        let exported = registry.export(&mut Progress::subjects("exporting")).await;
        let (backup, notes) = exported.map_err(|error| match &error {
            // The reason begins with the version that the answer was about.
            RegistryError::Answer { reason, .. } if reason.starts_with("version ") => Failure::failed(error)
                .with_remedy("`headwater schema check-migration` lists all such versions; delete them permanently"),
            _ => Failure::from(error),
        })?;
        // The notes are the same each time, so a scheduled backup stays quiet.
        for note in notes.iter().filter(|_| io::stderr().is_terminal()) {
            tell(&format!("note: {}", printable(note)));
        }
        if self.file == Path::new("-") {
            return print(Format::Json, &backup, |_, _| Ok(()));
        }
        save(&backup, &self.file).map_err(|error| {
            Failure::failed(format!("cannot write {}: {error}", self.file.display()))
        })?;
        print(
            format,
            &Exported { subjects: backup.subject_count(), versions: backup.version_count() },
            |done, out| {
                writeln!(
                    out,
                    "exported {} of {}",
                    counted(done.versions, "version"),
                    counted(done.subjects, "subject")
                )
            },
        )
    }
}

/// An older export stays whole until the new one is on the disk.
fn save(backup: &Backup, path: &Path) -> io::Result<()> {
    let text = serde_json::to_string_pretty(backup)? + "\n";
    // A rename would replace a device, a pipe or a link itself.
    let path = std::fs::canonicalize(path).or_else(|_| std::path::absolute(path))?;
    if path.metadata().is_ok_and(|found| !found.is_file()) {
        return std::fs::write(path, text);
    }
    let mut file = NamedTempFile::new_in(path.parent().unwrap_or(&path))?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    file.persist(&path).map(drop).map_err(|error| error.error)
}

impl Import {
    pub async fn run(self, registry: &RegistryClient, format: Format) -> Result<(), Failures> {
        let backup: Backup = read_text(&self.file, EXPORT_BYTES_MAX)?
            .parse()
            .map_err(|error| Failure::failed(format!("{}: {error}", self.file.display())))?;
        let imported = registry.import(&backup, &mut Progress::versions("importing")).await;
        let imported = imported.map_err(|error| match error {
            RegistryError::Conflicts(_)
            | RegistryError::Unreachable { .. }
            | RegistryError::Refused { status: 401 | 403, .. } => Failure::from(error),
            RegistryError::Schema(_) => Failure::failed(error).with_remedy(
                "after that fix, run the import again; until then its subjects may stay in IMPORT mode",
            ),
            _ => Failure::from(error).with_remedy(
                "subjects may be left in IMPORT mode; run the same import again to finish them",
            ),
        })?;
        print(format, &imported, |imported, out| {
            writeln!(
                out,
                "imported {}; the registry had {} already",
                counted(imported.added, "version"),
                imported.present
            )?;
            imported.kept.iter().try_for_each(|kept| {
                writeln!(out, "kept {}, which differs from the export", printable(kept))
            })?;
            imported.lost.iter().try_for_each(|lost| {
                writeln!(out, "warning: the registry does not have {}", printable(lost))
            })
        })
    }
}
