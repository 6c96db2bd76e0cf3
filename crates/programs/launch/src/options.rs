//! The options with which a program starts its broker.

use headwater_broker::{BrokerOptions, ServerConfig};
use headwater_metadata::config::Layers;
use headwater_settings::{Memory, Servers};

/// The budgets do not shrink further below this limit.
const USABLE_BYTES_MIN: usize = 64 << 20;

/// Sets the memory limit of the process, from the broker's settings or from the cgroup.
pub fn limit_memory(server: &ServerConfig, servers: Servers) {
    headwater_service::memory_limit::set(
        Layers::at_start(server).int("memory.limit.bytes"),
        servers,
    );
    if let Some(bytes) = Memory::of_process().limit() {
        tracing::info!(bytes, "the budgets follow a memory limit");
        if bytes < USABLE_BYTES_MIN {
            tracing::warn!(
                bytes,
                "the budgets assume at least 64 MiB; memory.limit.bytes is in bytes"
            );
        }
    }
}

/// The options for these settings, with the balancer, and the stores for tiered storage that the program was built with.
pub fn broker_options(mut server: ServerConfig) -> BrokerOptions {
    server.balances_by_default = true;
    #[cfg_attr(not(feature = "cloud-storage"), allow(unused_mut))]
    let mut options = BrokerOptions::from(server);
    #[cfg(feature = "cloud-storage")]
    headwater_broker::internal::set_cloud_store(&mut options, headwater_tier_cloud::open);
    options
}
