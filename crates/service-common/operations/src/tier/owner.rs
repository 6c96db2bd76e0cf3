//! Asks a broker about the store's owner, and waits until that owner is known to be gone.

use super::{explained, request};
use crate::Error;
use crate::layout::LOOK_EVERY;
use headwater_client::AdminClient;
use headwater_protocol::extension::tier::{action, store_tag};
use headwater_protocol::messages::tier::TierRequest;
use headwater_protocol::wire::TaggedFields;
use headwater_tier::{Liveness, Loss, OwnerReport, Relation, name_owner};
use headwater_types::BrokerId;
use serde::Serialize;
use std::fmt;
use std::time::Duration;
use tokio::time::Instant;

/// The limit of a watch. It ends much earlier unless the store is too slow for it.
const WATCH_TIMEOUT: Duration = Duration::from_secs(180);

/// Another cluster that owns the store. It stops taking writes to its tiered topics if it loses the store.
#[derive(Clone, Debug, Serialize)]
pub struct StoreOwner {
    /// Its id. A copy of this cluster has the same one.
    pub cluster_id: String,
    /// The addresses of its brokers. They are empty if it writes no heartbeat, as release 0.1.3.
    pub addresses: Vec<String>,
    /// The first ten of its tiered topics.
    pub topics: Vec<String>,
    /// The number of all of them.
    pub topic_count: usize,
    /// The time of its last heartbeat by its own clock, in milliseconds since 1970.
    pub last_heartbeat_ms: Option<i64>,
    /// A take-over without force watches the store for so long.
    pub watch_ms: u64,
}

impl fmt::Display for StoreOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&name_owner(&self.cluster_id, &self.addresses, &self.topics, self.topic_count))
    }
}

impl StoreOwner {
    /// `None` if the store has no owner, or belongs to this cluster.
    pub(super) fn of(report: &OwnerReport) -> Option<Self> {
        let owner =
            report.owner.clone().filter(|_| report.position.relation != Relation::Current)?;
        Some(Self {
            cluster_id: owner.cluster_id,
            addresses: owner.addresses,
            topics: owner.topics,
            topic_count: owner.topic_count,
            last_heartbeat_ms: owner.last_heartbeat_ms,
            watch_ms: owner.silence_ms,
        })
    }
}

pub(super) async fn describe(admin: &AdminClient, broker: BrokerId) -> Result<OwnerReport, Error> {
    ask(admin, broker, request(action::DESCRIBE_OWNER, &[])).await
}

/// Like [`describe`], with the losses of a resume. A broker of release 0.1.4 finds none.
pub(super) async fn describe_with_losses(
    admin: &AdminClient,
    broker: BrokerId,
) -> Result<(OwnerReport, Vec<Loss>), Error> {
    let request = with_losses(request(action::DESCRIBE_OWNER, &[]));
    let fields = admin.tier(broker, request).await.map_err(explained)?.unknown_tagged_fields;
    let losses = fields.get(store_tag::LOSSES).and_then(|bytes| Loss::decode_all(bytes));
    Ok((report_in(&fields, broker)?, losses.unwrap_or_default()))
}

/// Lets a description list the losses, or a resume accept them.
pub(super) fn with_losses(mut request: TierRequest) -> TierRequest {
    request.unknown_tagged_fields.insert(store_tag::LOSSES, Vec::new().into());
    request
}

/// Returns once the owner was silent for long enough, or is this cluster.
pub(super) async fn wait_until_gone(admin: &AdminClient, broker: BrokerId) -> Result<(), Error> {
    let watch = TierRequest { takes_over: true, ..request(action::DESCRIBE_OWNER, &[]) };
    let began = Instant::now();
    loop {
        let report = ask(admin, broker, watch.clone()).await?;
        let Some(owner) = StoreOwner::of(&report) else { return Ok(()) };
        match report.liveness {
            Liveness::Gone => return Ok(()),
            Liveness::Unknown if began.elapsed() < WATCH_TIMEOUT => {
                tokio::time::sleep(LOOK_EVERY).await
            }
            Liveness::Unknown | Liveness::Running => {
                return Err(Error::StoreInUse(owner.to_string()));
            }
        }
    }
}

pub(super) fn with_force(mut request: TierRequest, force: bool) -> TierRequest {
    if force {
        request.unknown_tagged_fields.insert(store_tag::FORCE, Vec::new().into());
    }
    request
}

/// The lines of the field `MISSING`.
pub(super) fn missing(fields: &TaggedFields) -> Vec<String> {
    let text = fields.get(store_tag::MISSING).map(|bytes| String::from_utf8_lossy(bytes));
    text.unwrap_or_default().lines().map(str::to_owned).collect()
}

async fn ask(
    admin: &AdminClient,
    broker: BrokerId,
    request: TierRequest,
) -> Result<OwnerReport, Error> {
    report_in(&admin.tier(broker, request).await.map_err(explained)?.unknown_tagged_fields, broker)
}

fn report_in(fields: &TaggedFields, broker: BrokerId) -> Result<OwnerReport, Error> {
    let report = fields.get(store_tag::OWNER).and_then(|bytes| OwnerReport::decode(bytes));
    report.ok_or_else(|| {
        Error::StoreUnusable(format!("broker {broker} has sent no readable report of its owner"))
    })
}
