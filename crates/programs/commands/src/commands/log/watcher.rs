//! Shows the progress of work on a folder.

use crate::progress::Progress;
use std::io::{self, Write};
use std::path::Path;

/// Draws a bar until it is dropped, and prints warnings.
pub struct Watcher {
    verb: &'static str,
    bar: Option<Progress>,
}

impl Watcher {
    pub fn new(verb: &'static str) -> Self {
        Self { verb, bar: None }
    }
}

impl headwater_offline::Progress for Watcher {
    fn begin(&mut self, total_bytes: u64) {
        self.bar = Some(Progress::new(self.verb, total_bytes));
    }

    fn advance(&mut self, bytes: u64) {
        if let Some(bar) = &mut self.bar {
            bar.add(bytes);
        }
    }

    fn damaged_file(&mut self, file: &Path) {
        // The work goes on if nobody reads this.
        let _ = writeln!(
            io::stderr(),
            "headwater: {} was damaged, so logs may lack their newest records, or serve deleted records again",
            file.display()
        );
    }
}
