//! Brings back the segments that an unclean election or a failback has cut from a partition.

use super::{explained, request, unsigned};
use crate::Error;
use crate::layout::Layout;
use headwater_client::AdminClient;
use headwater_protocol::extension::tier::action;
use headwater_protocol::messages::tier::TierRequest;
use headwater_types::BrokerId;

/// Copies a partition's cut segments within the store, and creates the topic `into` from them. Each run of adjacent
/// segments becomes one partition, with its old offsets. `progress` gets the bytes that were copied so far, and the result
/// is their sum. An interrupted call can be repeated. It needs ALTER on the cluster, and CREATE on `into`.
///
/// # Errors
/// The partition has no cut segments, `into` exists, or the store cannot be used.
pub async fn restore_cut(
    admin: &AdminClient,
    topic: &str,
    partition: i32,
    into: &str,
    mut progress: impl FnMut(u64),
) -> Result<u64, Error> {
    let broker = Layout::read_brokers(admin).await?.active().next().unwrap_or(BrokerId(-1));
    let (names, mut bytes) = ([topic.to_owned(), into.to_owned()], 0);
    loop {
        let copy = TierRequest { partition, ..request(action::COPY_CUT, &names) };
        let response = admin.tier(broker, copy).await.map_err(explained)?;
        bytes += unsigned(response.verified_bytes);
        progress(bytes);
        if response.next_offset < 0 {
            let tier_id = response.topics.first().map(|one| one.tier_id).unwrap_or_default();
            let restore = TierRequest { tier_id, ..request(action::RESTORE, &[into.to_owned()]) };
            admin.tier(broker, restore).await?;
            return Ok(bytes);
        }
    }
}
