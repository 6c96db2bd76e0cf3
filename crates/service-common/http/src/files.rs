//! Reads the files that settings name, and notices when they change.

use crate::limits::FILE_BYTES_MAX;
use parking_lot::Mutex;
use std::fs::{self, File};
use std::io::{self, Read};
use std::time::SystemTime;

pub(crate) fn read(path: &str) -> io::Result<Vec<u8>> {
    let (mut file, mut bytes) = (File::open(path)?.take(FILE_BYTES_MAX), Vec::new());
    file.read_to_end(&mut bytes)?;
    if file.limit() == 0 { Err(io::ErrorKind::FileTooLarge.into()) } else { Ok(bytes) }
}

/// The time of the last change and the length. A missing file has none.
type Stamp = Option<(SystemTime, u64)>;

/// Some files and their last known state. The caller makes it before it reads them, so it misses no change.
#[derive(Debug)]
pub(crate) struct Watched {
    paths: Vec<String>,
    stamps: Mutex<Vec<Stamp>>,
}

impl Watched {
    pub fn new(paths: Vec<String>) -> Watched {
        Watched { stamps: Mutex::new(stamps(&paths)), paths }
    }

    /// Whether a file has changed since the last call.
    pub fn has_changed(&self) -> bool {
        let now = stamps(&self.paths);
        std::mem::replace(&mut *self.stamps.lock(), now.clone()) != now
    }
}

fn stamps(paths: &[String]) -> Vec<Stamp> {
    let stamp = |path| {
        let facts = fs::metadata(path).ok()?;
        Some((facts.modified().ok()?, facts.len()))
    };
    paths.iter().map(stamp).collect()
}
