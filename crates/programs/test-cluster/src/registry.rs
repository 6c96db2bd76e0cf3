//! The cluster's schema registry.

use crate::cluster::WAIT_MAX;
use crate::services::Settings;
use headwater_broker::internal::testing::poll_until;
use headwater_registry::{Registry, RegistryConfig};
use std::any::Any;
use tokio::runtime::Runtime;

/// Returns when the registry accepts schemas.
pub(crate) fn start(runtime: &Runtime, mut settings: Settings) -> Result<Box<dyn Any>, String> {
    // A write must outlast a failover on a busy machine.
    settings.insert("kafkastore.timeout.ms".to_owned(), WAIT_MAX.as_millis().to_string());
    let config = RegistryConfig::from_properties(settings).map_err(|it| it.to_string())?;
    let registry = runtime.block_on(Registry::start(config)).map_err(|it| it.to_string())?;
    poll_until(WAIT_MAX, "its election", || Ok(registry.is_leader().then_some(())))
        .map_err(|it| it.to_string())?;
    Ok(Box::new(registry))
}
