//! Adapts the release's tests to hidden items that have changed.

use anyhow::{Context, Result, ensure};
use std::path::Path;

/// Replaces each occurrence of a text.
pub struct Replacement {
    /// A Rust file of the release, or a directory with such files at any depth.
    pub path: String,
    pub from: String,
    pub to: String,
    pub reason: String,
}

impl Replacement {
    /// Edits the release's files in `tree`. Fails if none has the text.
    pub fn apply(&self, tree: &Path) -> Result<()> {
        let Self { path, from, .. } = self;
        let edited = self.edit(&tree.join(path)).with_context(|| format!("editing {path}"))?;
        ensure!(edited > 0, "{path}: stale replacement: {from:?} matches nothing");
        Ok(())
    }

    /// Returns the number of edited files.
    fn edit(&self, path: &Path) -> Result<usize> {
        if path.is_dir() {
            return std::fs::read_dir(path)?.map(|entry| self.edit(&entry?.path())).sum();
        }
        if path.extension().is_some_and(|it| it == "rs") {
            let text = std::fs::read_to_string(path)?;
            if text.contains(&self.from) {
                std::fs::write(path, text.replace(&self.from, &self.to))?;
                return Ok(1);
            }
        }
        Ok(0)
    }
}
