//! A blocking admin client for programs without an async runtime. It runs the async client on its own thread.

use super::admin::AdminClient;
use super::own_runtime::OwnRuntime;
use super::security::Security;
use crate::core::{ClientConfig, ConfigError};
use std::future::Future;
use std::ops::Deref;

/// An [`AdminClient`] for programs without a tokio runtime. Pass each call's future to [`BlockingAdminClient::wait`],
/// which blocks until it completes.
///
/// ```no_run
/// use headwater_client::{BlockingAdminClient, ClientConfig, parse_bootstrap};
///
/// let admin = BlockingAdminClient::new(ClientConfig::new(parse_bootstrap("localhost:9092")?))?;
/// for topic in admin.wait(admin.list_topics())? {
///     println!("{} has {} partitions", topic.name, topic.partitions);
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct BlockingAdminClient {
    admin: AdminClient,
    runtime: OwnRuntime,
}

impl BlockingAdminClient {
    /// Creates an admin client that uses plain TCP, and starts its thread. It does not connect yet.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn new(config: ClientConfig) -> Result<Self, ConfigError> {
        Self::with_security(config, Security::default())
    }

    /// Creates an admin client that uses TLS, SASL authentication or both.
    ///
    /// # Errors
    /// Returns the same errors as [`BlockingAdminClient::new`].
    pub fn with_security(config: ClientConfig, security: Security) -> Result<Self, ConfigError> {
        let runtime = OwnRuntime::start("headwater-admin")?;
        Ok(Self { admin: AdminClient::with_security(config, security), runtime })
    }

    /// Creates an admin client from client properties, including those of [`Security`].
    ///
    /// # Errors
    /// As [`Security::with_config`] and [`BlockingAdminClient::new`].
    pub fn from_properties<K: AsRef<str>, V: AsRef<str>>(
        properties: impl IntoIterator<Item = (K, V)>,
    ) -> Result<Self, ConfigError> {
        let (security, config) = Security::with_config(properties, ClientConfig::from_properties)?;
        Self::with_security(config, security)
    }

    /// Blocks the current thread until an admin call, or any other future, completes.
    ///
    /// # Panics
    /// If called from async code, which must not block.
    pub fn wait<F: Future>(&self, future: F) -> F::Output {
        self.runtime.wait(future)
    }
}

impl Deref for BlockingAdminClient {
    type Target = AdminClient;

    fn deref(&self) -> &AdminClient {
        &self.admin
    }
}
