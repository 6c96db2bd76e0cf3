//! A registry for a test, in one line.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
//! let registry = headwater_registry::testing::start().await?;
//! println!("schema.registry.url={} bootstrap.servers={}", registry.url(), registry.bootstrap());
//! # Ok(())
//! # }
//! ```

use crate::{Registry, RegistryConfig};
use headwater_broker::testing::TestBroker;
use headwater_client::OwnRuntime;
use std::error::Error;

/// The first registration would otherwise wait 3 s for the election.
const NO_GROUP_DELAY: (&str, &str) = ("group.initial.rebalance.delay.ms", "0");

/// A registry and a broker on free ports of this machine. They end when this is dropped, and their data is removed.
#[derive(Debug)]
pub struct TestRegistry {
    registry: Registry,
    _runtime: OwnRuntime,
    broker: TestBroker,
}

/// Starts a registry with a broker of its own. Both have their own threads, so the test may block.
///
/// # Errors
/// The registry could not start.
///
/// # Panics
/// The broker could not start.
pub async fn start() -> Result<TestRegistry, Box<dyn Error + Send + Sync>> {
    let broker = tokio::task::spawn_blocking(|| TestBroker::start_with([NO_GROUP_DELAY])).await?;
    let settings = [
        ("kafkastore.bootstrap.servers", broker.bootstrap()),
        ("listeners", "http://127.0.0.1:0"),
        // These outlast the stalls of a busy machine.
        ("kafkastore.timeout.ms", "60000"),
        ("kafkagroup.session.timeout.ms", "60000"),
        ("idle.timeout.ms", "60000"),
    ];
    let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let config = RegistryConfig::from_properties(settings.into())?;
    let runtime = OwnRuntime::start("test-registry")?;
    let starting = {
        let _inside = runtime.enter();
        tokio::spawn(Registry::start(config))
    };
    Ok(TestRegistry { registry: starting.await??, _runtime: runtime, broker })
}

impl TestRegistry {
    /// The value for `schema.registry.url`.
    pub fn url(&self) -> String {
        self.registry.url()
    }

    /// The value for `bootstrap.servers`.
    pub fn bootstrap(&self) -> String {
        self.broker.bootstrap().to_owned()
    }

    /// The broker, for a test that makes it fail.
    pub fn broker(&mut self) -> &mut TestBroker {
        &mut self.broker
    }
}
