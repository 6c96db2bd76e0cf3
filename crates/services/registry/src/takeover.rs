//! Notices that a mirror has replaced the running registry's topic, or has taken it over.
//!
//! That is no loss, because the mirror's source has the schemas. The registry ends, and its successor follows the copy.

use crate::election::Role;
use crate::mirror::MIRRORED;
use crate::shared::Shared;
use headwater_state_topic::Error;

/// Waits until a topic that took writes has become read-only.
pub(crate) async fn noticed(shared: &Shared) -> Error {
    let mut roles = shared.role.subscribe();
    drop(roles.wait_for(|role| *role != Role::Leaderless(MIRRORED)).await);
    shared.topic.mirrored().await
}

/// Whether a mirror explains why the registry cannot follow its topic. A failover may have come before the registry
/// has noticed the replacement.
pub(crate) async fn has_happened(shared: &Shared) -> bool {
    let origin = shared.topic.mirror_origin().await;
    origin.is_some_and(|origin| origin.is_read_only || shared.store().schemas_count() == 0)
}
