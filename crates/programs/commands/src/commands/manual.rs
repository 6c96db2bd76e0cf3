//! `headwater manual`: the man pages, for those who package the program.

use crate::exit::{Failure, Failures};
use clap::Args;
use std::path::PathBuf;

/// Where to.
#[derive(Debug, Args)]
pub struct Manual {
    /// The directory, e.g. /usr/local/share/man/man1; it is made where it is missing
    folder: PathBuf,
}

impl Manual {
    /// Writes a page for the program and one for each of its commands, as `headwater-topic-create.1`.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn run(self, shape: clap::Command) -> Result<(), Failures> {
        let written = std::fs::create_dir_all(&self.folder)
            .and_then(|()| clap_mangen::generate_to(shape, &self.folder));
        let failed = |error| Failure::failed(format!("{}: {error}", self.folder.display())).into();
        written.map_err(failed)
    }
}
