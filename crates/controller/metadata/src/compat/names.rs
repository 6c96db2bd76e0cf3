//! Keeps the former names of public methods, for compatibility with earlier releases.

use crate::config::{ServerConfig, ServerConfigBuilder, ServerConfigErrors};

impl ServerConfig {
    /// The former name of [`Self::expected_brokers`].
    pub fn promised_brokers(&self) -> usize {
        self.expected_brokers()
    }
}

impl ServerConfigBuilder {
    /// The former name of [`Self::build_or_errors`].
    ///
    /// # Errors
    /// As [`Self::build_or_errors`].
    pub fn build_or_faults(self) -> Result<ServerConfig, ServerConfigErrors> {
        self.build_or_errors()
    }
}
