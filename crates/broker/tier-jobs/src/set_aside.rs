//! Reads truncated segments from the store for the `SetAside` API.

use crate::Tier;
use crate::admin::failure;
use crate::host::Shared;
use headwater_metadata::command::CommandError;
use headwater_protocol::extension::set_aside::TIER_PAGE_TAG;
use headwater_protocol::messages::tier::{TierRequest, TierResponse};
use headwater_tier::read_truncated;
use headwater_types::{ErrorCode, Offset};

/// Only the partition's leader has the manifest. `next_offset` is -1 after the last page.
pub(crate) fn read(
    shared: &Shared,
    tier: &Tier,
    request: &TierRequest,
) -> Result<TierResponse, CommandError> {
    let gone = || {
        let text = "The records have expired, or their partition has another leader.";
        CommandError::new(ErrorCode::ResourceNotFound, text)
    };
    let [name, id] = request.topics.as_slice() else { return Err(gone()) };
    let view = shared.node.view();
    let partition = view.image.topic_id(name).and_then(|it| view.partition(it, request.partition));
    let manifest = partition.and_then(|it| it.tier_status()?.manifest).ok_or_else(gone)?;
    let store = &**tier.store().map_err(failure)?;
    let page = read_truncated(store, &manifest, id, Offset(request.offset)).map_err(failure)?;
    let (batches, next) = page.ok_or_else(gone)?;
    let next_offset = next.map_or(-1, |next| next.0);
    let mut response = TierResponse { error_message: None, next_offset, ..Default::default() };
    response.unknown_tagged_fields.insert(TIER_PAGE_TAG, batches);
    Ok(response)
}
