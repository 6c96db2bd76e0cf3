//! News for the caller while long work runs.

use std::path::Path;

/// Watches long work. `()` ignores all news.
pub trait Progress {
    /// Work on about so many bytes begins.
    fn begin(&mut self, _total_bytes: u64) {}

    /// So many more bytes are done.
    fn advance(&mut self, _bytes: u64) {}

    /// A journal or a checkpoint was damaged and is written anew. Logs may lack their newest records, or serve deleted ones.
    fn damaged_file(&mut self, _file: &Path) {}
}

impl Progress for () {}
