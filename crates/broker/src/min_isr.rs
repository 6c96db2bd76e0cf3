//! Warns if the cluster does not use the `min.insync.replicas` from this node's settings.
//!
//! The controller records its own `min.insync.replicas` as the cluster's value once, when the second broker registers.
//! A later change of the configuration files has no effect.

use headwater_metadata::config::ServerConfig;
use headwater_metadata::image::{ConfigResource, Image};

const NAME: &str = "min.insync.replicas";

/// Warns if this node's `min.insync.replicas` is ignored under the `new` metadata, but was not under the `old`.
pub(crate) fn warn(server: &ServerConfig, old: &Image, new: &Image) {
    if let Some(warning) = ignored(server, new).filter(|_| ignored(server, old).is_none()) {
        tracing::warn!("{warning}");
    }
}

/// Returns a warning if the `min.insync.replicas` in this node's static config is not the cluster-wide value.
pub(crate) fn ignored(server: &ServerConfig, image: &Image) -> Option<String> {
    let own = server.given().get(NAME)?.trim();
    let common = image.configs(&ConfigResource::all_brokers()).and_then(|all| all.get(NAME));
    let reason = match common {
        Some(common) if common.trim() != own => format!("the cluster has recorded {common}"),
        None if image.broker_count() > 1 => "the controller has not recorded it".to_owned(),
        _ => return None,
    };
    Some(format!(
        "{NAME}={own} of this node's settings is not the cluster's value, because {reason}: \
         `headwater config alter --cluster --set {NAME}={own}` sets it for all nodes"
    ))
}
