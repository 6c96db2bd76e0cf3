//! The file `rival-term`. A node writes it on learning that a recovery has replaced its quorum, and stores the new
//! quorum's first term there. If this node is itself recovered later, its epochs and ids must exceed that quorum's,
//! because logs and clients may hold those values.

use headwater_log::{Disk, DiskError, read_whole, write_whole_durably};
use std::io::ErrorKind;
use std::path::Path;

const FILE: &str = "rival-term";

/// The file's first line, which holds the format version. The term follows on the second line.
const VERSION_LINE: &str = "1\n";

const FILE_BYTES_MAX: u64 = 64;

/// The highest initial term of any recovered quorum that this node has seen, or 0 if it has seen none.
pub(crate) fn rival_term(disk: &dyn Disk, dir: &Path) -> Result<u64, DiskError> {
    let path = dir.join(FILE);
    let Some(bytes) = read_whole(disk, &path, FILE_BYTES_MAX)? else { return Ok(0) };
    let text = String::from_utf8_lossy(&bytes);
    let term = text.strip_prefix(VERSION_LINE).and_then(|term| term.trim_end().parse().ok());
    term.ok_or_else(|| DiskError::new("read", &path, ErrorKind::InvalidData))
}

/// Durably raises the stored term to at least `term`.
pub(crate) fn record_rival_term(disk: &dyn Disk, dir: &Path, term: u64) -> Result<(), DiskError> {
    let term = term.max(rival_term(disk, dir).unwrap_or(0));
    write_whole_durably(disk, &dir.join(FILE), format!("{VERSION_LINE}{term}\n").as_bytes())
}
