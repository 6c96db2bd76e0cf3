//! The file in which a former member notes the recovered quorum that it has met. If this node is recovered later, its
//! counters must pass those of that quorum, because logs and clients may hold them.

use headwater_log::{Disk, DiskError, read_whole, write_whole_durably};
use std::io::ErrorKind;
use std::path::Path;

const FILE: &str = "rival-term";

/// The first line is the format's version. The second line is the term.
const VERSION_LINE: &str = "1\n";

const FILE_BYTES_MAX: u64 = 64;

/// The highest term with which such a quorum began; 0 if the node has met none.
pub(crate) fn rival_term(disk: &dyn Disk, folder: &Path) -> Result<u64, DiskError> {
    let path = folder.join(FILE);
    let Some(bytes) = read_whole(disk, &path, FILE_BYTES_MAX)? else { return Ok(0) };
    let text = String::from_utf8_lossy(&bytes);
    let term = text.strip_prefix(VERSION_LINE).and_then(|term| term.trim_end().parse().ok());
    term.ok_or_else(|| DiskError::new("read", &path, ErrorKind::InvalidData))
}

/// Raises that term durably.
pub(crate) fn note_rival_term(disk: &dyn Disk, folder: &Path, term: u64) -> Result<(), DiskError> {
    let term = term.max(rival_term(disk, folder).unwrap_or(0));
    write_whole_durably(disk, &folder.join(FILE), format!("{VERSION_LINE}{term}\n").as_bytes())
}
