//! The former names of released methods.

use crate::testing::TestBroker;
use std::path::Path;

impl TestBroker {
    /// The former name of [`Self::log_dir`].
    pub fn folder(&self) -> &Path {
        self.log_dir()
    }
}
