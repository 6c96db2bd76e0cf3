//! The options for starting a broker.

use crate::faults::InjectedFaults;
use crate::schemas::EmbeddedRegistry;
use headwater_log::Disk;
use headwater_metadata::config::{ServerConfig, ServerConfigError};
use headwater_node::authorizer::{AllowAll, Authorizer};
use headwater_tier::OpenStore;
use std::sync::Arc;

/// Changes the process's log level, or returns the reason why it cannot.
pub type SetLogLevel = Arc<dyn Fn(&str) -> Result<(), String> + Send + Sync>;

/// Returns the process's log level, in the form that [`SetLogLevel`] accepts.
pub type GetLogLevel = Arc<dyn Fn() -> String + Send + Sync>;

/// A function with which a test wraps a broker's disk.
pub(crate) type WrapDisk = dyn Fn(Arc<dyn Disk>) -> Arc<dyn Disk> + Send + Sync;

/// The options for starting a broker: its configuration, and hooks that only the embedding program can provide.
#[derive(Clone)]
#[non_exhaustive]
pub struct BrokerOptions {
    /// The configuration.
    pub server: ServerConfig,
    /// Whether data lives in a temporary directory that is deleted when the broker is dropped.
    pub temporary: bool,
    /// The authorizer. The default allows everything.
    pub authorizer: Arc<dyn Authorizer>,
    /// The callback for `PUT /log-level`. Without it the level cannot be changed.
    pub set_log_level: Option<SetLogLevel>,
    /// The callback for `GET /log-level`. Without it the level cannot be read.
    pub get_log_level: Option<GetLogLevel>,
    /// The built-in schema registry, which schema validation uses unless the settings specify another one.
    pub(crate) embedded_registry: Option<EmbeddedRegistry>,
    /// Opens a store for tiered storage whose URL does not begin with `file:`.
    pub(crate) open_cloud_store: Option<OpenStore>,
    /// The faults that a test injects.
    pub(crate) faults: Arc<InjectedFaults>,
    /// A test's wrapper around the disk.
    pub(crate) wrap_disk: Option<Arc<WrapDisk>>,
}

impl BrokerOptions {
    /// A broker for a test or a demo: one worker, a free port on loopback, a temporary directory and no metrics port.
    ///
    /// # Errors
    /// Never fails in practice, because the settings are hard-coded.
    pub fn ephemeral() -> Result<Self, ServerConfigError> {
        let server = ServerConfig::embedded().build()?;
        Ok(Self { temporary: true, ..Self::from(server) })
    }
}

impl From<ServerConfig> for BrokerOptions {
    fn from(server: ServerConfig) -> Self {
        Self {
            server,
            temporary: false,
            authorizer: Arc::new(AllowAll),
            set_log_level: None,
            get_log_level: None,
            embedded_registry: None,
            open_cloud_store: None,
            faults: Arc::default(),
            wrap_disk: None,
        }
    }
}

/// Gives the broker the built-in schema registry.
pub fn set_embedded_registry(options: &mut BrokerOptions, registry: EmbeddedRegistry) {
    options.embedded_registry = Some(registry);
}

/// Sets the function that opens a store for tiered storage whose URL does not begin with `file:`.
pub fn set_cloud_store(options: &mut BrokerOptions, open: OpenStore) {
    options.open_cloud_store = Some(open);
}
