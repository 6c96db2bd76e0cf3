//! A disk that can be filled: a tmpfs, which shrinks to what it holds.

use super::sandbox::Sandbox;
use anyhow::{Result, bail};
use headwater_harness::commands::output;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Its size while it has room, as a share of the machine's memory.
const ROOMY: &str = "50%";

/// A tmpfs cannot shrink below its content, and the broker writes meanwhile. A file takes what is left of this margin.
const MARGIN_BYTES: u64 = 128 << 20;

pub struct Disk {
    path: PathBuf,
}

impl Disk {
    pub fn mount(_: &Sandbox, path: &Path) -> Result<Self> {
        output(Command::new("mount").args(["--no-mtab", "-t", "tmpfs", "disk"]).arg(path))?;
        Ok(Self { path: path.to_owned() })
    }

    pub fn fill(&self) -> Result<()> {
        let space = rustix::fs::statvfs(&self.path)?;
        let size = (space.f_blocks - space.f_bfree) * space.f_frsize + MARGIN_BYTES;
        self.resize(&size.to_string())?;
        let mut zeros = std::io::repeat(0).take(size + 1);
        match std::io::copy(&mut zeros, &mut File::create(self.ballast())?) {
            Err(error) if error.kind() == ErrorKind::StorageFull => Ok(()),
            other => bail!("{} did not fill up: {other:?}", self.path.display()),
        }
    }

    /// Whether less is free than any broker's reserve.
    pub fn is_full(&self) -> Result<bool> {
        let space = rustix::fs::statvfs(&self.path)?;
        Ok(space.f_bavail * space.f_frsize < MARGIN_BYTES / 32)
    }

    pub fn make_room(&self) -> Result<()> {
        self.resize(ROOMY)?;
        Ok(std::fs::remove_file(self.ballast())?)
    }

    /// Copies the content to a folder beside the disk, because a tmpfs ends with the run.
    pub fn save(&self) -> Result<()> {
        let copy = self.path.with_extension("saved");
        output(Command::new("cp").arg("-a").arg(&self.path).arg(copy)).map(drop)
    }

    fn ballast(&self) -> PathBuf {
        self.path.join("ballast")
    }

    fn resize(&self, size: &str) -> Result<()> {
        let options = format!("remount,size={size}");
        let words = ["--no-mtab", "--options-mode", "ignore", "-o", &options];
        output(Command::new("mount").args(words).arg(&self.path)).map(drop)
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // A mount point would keep the run's folder from being removed.
        let _ = output(Command::new("umount").args(["--no-mtab", "--lazy"]).arg(&self.path));
    }
}
