//! `headwater log copy`, `move` and `delete`.

use super::watcher::Watcher;
use crate::exit::Failures;
use crate::options::Format;
use crate::output::{print, printable};
use crate::progress::shown_bytes;
use clap::Args;
use headwater_offline::files;
use serde::Serialize;
use std::path::PathBuf;

/// The paths of a copy or a move.
#[derive(Debug, Args, Serialize)]
pub struct Transfer {
    /// A log directory, a partition's directory, or a file in one
    #[arg(value_name = "FROM")]
    from: PathBuf,

    /// Its new path, which must not exist
    #[arg(value_name = "TO")]
    to: PathBuf,
}

impl Transfer {
    pub fn copy(self, format: Format) -> Result<(), Failures> {
        files::copy(&self.from, &self.to, &mut Watcher::new("copying"))?;
        print(format, &self, |it, out| writeln!(out, "copied to {}", it.to.display()))
    }

    pub fn rename(self, format: Format) -> Result<(), Failures> {
        files::rename(&self.from, &self.to)?;
        print(format, &self, |it, out| writeln!(out, "moved to {}", it.to.display()))
    }
}

/// Deletes a log directory, or a part of one.
#[derive(Debug, Args)]
pub struct Delete {
    /// A log directory, a partition's directory, or a file in one
    #[arg(value_name = "PATH")]
    path: PathBuf,

    /// Do it
    #[arg(long)]
    execute: bool,
}

#[derive(Debug, Serialize)]
struct Deletion {
    executed: bool,
    path: String,
    bytes: u64,
}

impl Delete {
    pub fn run(self, format: Format) -> Result<(), Failures> {
        let bytes = files::delete(&self.path, self.execute)?;
        let path = self.path.display().to_string();
        print(format, &Deletion { executed: self.execute, path, bytes }, |it, out| {
            let (path, size) = (printable(&it.path), shown_bytes(it.bytes));
            match it.executed {
                true => writeln!(out, "deleted {path}, {size}"),
                false => {
                    writeln!(out, "delete {path}, {size}\nnothing was done; --execute does it")
                }
            }
        })
    }
}
