//! The cluster's schema registry.

use crate::cluster::WAIT_MAX;
use crate::interceptor::REGISTRY_CLIENT_ID;
use headwater_broker::internal::testing::{TestResult, poll_until};
use headwater_registry::{Registry, RegistryConfig};
use tokio::runtime::{Builder, Runtime};

/// Returns when the registry accepts schemas. It runs until the result is dropped.
pub(crate) fn start(url: &str, bootstrap: &str) -> TestResult<(Registry, Runtime)> {
    let timeout_ms = WAIT_MAX.as_millis().to_string();
    let settings = [
        ("listeners", url),
        ("kafkastore.bootstrap.servers", bootstrap),
        ("kafkastore.client.id", REGISTRY_CLIENT_ID),
        // A write must outlast a failover on a busy machine.
        ("kafkastore.timeout.ms", &timeout_ms),
    ];
    let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let config = RegistryConfig::from_properties(settings.into())?;
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let registry = runtime.block_on(Registry::start(config));
    let registry = registry.map_err(|error| format!("the registry cannot start: {error}"))?;
    poll_until(WAIT_MAX, "the registry", || Ok(registry.is_leader().then_some(())))?;
    Ok((registry, runtime))
}
