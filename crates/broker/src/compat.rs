//! Aliases that keep the former names of renamed public methods working.

use crate::testing::TestBroker;
use std::path::Path;

impl TestBroker {
    /// The former name of [`Self::log_dir`].
    pub fn folder(&self) -> &Path {
        self.log_dir()
    }
}
