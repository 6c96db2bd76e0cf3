//! A registry on a mirrored topic. It serves reads, and takes part in elections only after the cut-over.

use crate::config::RegistryConfig;
use crate::election::{Identity, Role};
use crate::leader::{Job, Leader};
use crate::shared::Shared;
use crate::store::GLOBAL_CONTEXT;
use crate::watch::{RESERVE_PAUSE, reserve_ids};
use headwater_client::AdminClient;
use headwater_state_topic::ReadOnly;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::time::sleep;

/// The reason why such a registry has no leader.
pub(crate) const MIRRORED: &str = "the registry's topic is a read-only copy; \
    use the registry of the mirror's source until `headwater mirror stop`";

/// Runs until the last sender of jobs is gone.
pub(crate) async fn lead_after_stop(
    read_only: ReadOnly,
    shared: Arc<Shared>,
    config: RegistryConfig,
    identity: Identity,
    mut jobs: mpsc::Receiver<Job>,
) {
    let writable = async {
        let admin = AdminClient::on(config.connect.client());
        read_only.wait(&admin, std::slice::from_ref(&config.topic_name)).await;
        let ids = [(GLOBAL_CONTEXT, config.id_min - 1)];
        while let Err(error) = reserve_ids(&shared.topic, &ids).await {
            tracing::warn!(%error, "the registry cannot store schema.id.min yet");
            sleep(RESERVE_PAUSE).await;
        }
    };
    tokio::select! {
        () = writable => {}
        // Only a leader gets jobs.
        None = jobs.recv() => return,
    }
    shared.role.send_replace(Role::Undecided);
    Leader::join(shared, &config, identity).run(jobs).await;
}
