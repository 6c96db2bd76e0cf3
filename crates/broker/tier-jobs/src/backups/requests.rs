//! Answers the requests by which a restore reads the backups of lost clusters.

use crate::Tier;
use crate::admin::failure;
use crate::host::Shared;
use headwater_metadata::command::CommandError;
use headwater_protocol::extension::tier::{action, backup_tag};
use headwater_protocol::messages::tier::{TierRequest, TierResponse, TierTopicStatus};
use headwater_tier::{ErrorKind, foreign_backups, mark_restored, read_page};
use headwater_types::ErrorCode;

/// Adds the answer to `response`.
pub(crate) fn handle(
    shared: &Shared,
    tier: &Tier,
    request: &TierRequest,
    mut response: TierResponse,
) -> Result<TierResponse, CommandError> {
    let store = &**tier.store().map_err(failure)?;
    let own = shared.node.view().image.tier_store().map(|it| it.id);
    match (request.action, own) {
        (action::LIST_BACKUPS, _) => {
            for backup in foreign_backups(store, own).map_err(failure)? {
                let (tier_id, is_in_use) = (backup.id, backup.is_restored);
                let mut listed = TierTopicStatus { tier_id, is_in_use, ..Default::default() };
                listed.unknown_tagged_fields.insert(backup_tag::CONTENT, backup.index);
                response.topics.push(listed);
            }
        }
        (action::READ_BACKUP, _) => {
            let name = request.topics.first().map_or("", |name| &**name);
            let page =
                read_page(store, request.tier_id, name).map_err(|error| match error.kind {
                    ErrorKind::NotFound | ErrorKind::Damaged => {
                        CommandError::new(ErrorCode::ResourceNotFound, error.message)
                    }
                    _ => failure(error),
                })?;
            response.unknown_tagged_fields.insert(backup_tag::CONTENT, page);
        }
        (_, Some(own)) => {
            let (guard, now_ms) = (tier.guard_now().map_err(failure)?, tier.runtime.now().wall_ms);
            mark_restored(&guard, request.tier_id, own, now_ms).map_err(failure)?;
        }
        // A cluster that cannot record its store yet has restored no topic with its id either.
        (_, None) => {}
    }
    Ok(response)
}
