//! Saves the offsets of all groups.

use super::Failure;
use super::writer::Writer;
use headwater_client::admin::{GroupType, ListGroupOffsets, PartitionKey};
use headwater_client::{AdminClient, AdminError};
use headwater_metadata::image::Image;
use headwater_protocol::extension::tier::action;
use headwater_protocol::messages::tier::TierRequest;
use headwater_tier::{Entry, SavedOffset};
use headwater_types::hidden::is_alias;
use headwater_types::{BrokerId, ErrorCode};
use std::collections::BTreeSet;

/// The offsets of so many groups are in memory at a time.
const GROUPS_AT_ONCE_MAX: usize = 64;

pub(super) async fn save(
    admin: &AdminClient,
    image: &Image,
    me: BrokerId,
    writer: &mut Writer,
) -> Result<(), Failure> {
    let mut section = writer.begin();
    check_permissions(admin, image, me).await?;
    let (mut groups, mut shares) = (BTreeSet::new(), BTreeSet::new());
    for listed in admin.list_groups(Vec::new(), Vec::new()).await?.into_values() {
        for one in listed? {
            if one.kind == GroupType::Share { &mut shares } else { &mut groups }.insert(one.group);
        }
    }
    // The image is older than the offsets, so an offset never gets the id of a later topic of the same name.
    let saved = |group: &str, key: &PartitionKey, offset| {
        Some(SavedOffset {
            group: group.to_owned(),
            is_share: false,
            topic_id: image.topic_named(&key.topic)?.id.to_string(),
            partition: key.partition,
            offset,
            epoch: None,
            metadata: String::new(),
        })
    };
    for groups in Vec::from_iter(groups).chunks(GROUPS_AT_ONCE_MAX) {
        let call = ListGroupOffsets { groups: groups.to_vec(), require_stable: false };
        for (group, offsets) in admin.list_group_offsets(call).await {
            for (key, committed) in unless_deleted(offsets)? {
                let Some(one) = saved(&group, &key, committed.offset) else { continue };
                let (epoch, metadata) = (committed.leader_epoch.map(|it| it.0), committed.metadata);
                let entry = Entry::Offset(SavedOffset { epoch, metadata, ..one });
                writer.add(&mut section, &entry).await?;
            }
        }
    }
    for groups in Vec::from_iter(shares).chunks(GROUPS_AT_ONCE_MAX) {
        for (group, offsets) in admin.list_share_group_offsets(groups.to_vec()).await {
            for (key, offset) in unless_deleted(offsets)? {
                let start = unless_deleted(offset.map(|it| it.start))?;
                let Some(one) = start.and_then(|start| saved(&group, &key, start)) else {
                    continue;
                };
                let entry = Entry::Offset(SavedOffset { is_share: true, ..one });
                writer.add(&mut section, &entry).await?;
            }
        }
    }
    writer.finish(section, |index| &mut index.offsets).await
}

/// The brokers silently leave out the groups and topics that the caller may not describe. The status of tiered storage
/// needs the same permissions, and has such a topic under its alias.
async fn check_permissions(
    admin: &AdminClient,
    image: &Image,
    me: BrokerId,
) -> Result<(), Failure> {
    const ADVICE: &str = "list the nodes' principal in super.users";
    let status = admin.tier(me, TierRequest { action: action::STATUS, ..Default::default() }).await;
    let status = status.map_err(|error| match error.error_code() {
        Some(ErrorCode::ClusterAuthorizationFailed) => format!("{error}; {ADVICE}"),
        _ => error.to_string(),
    })?;
    let visible: BTreeSet<_> =
        status.topics.iter().filter(|it| !is_alias(&it.name)).map(|it| it.tier_id).collect();
    let hidden = image.tier_topics().find(|it| !visible.contains(&it.tier_id));
    match hidden.and_then(|it| image.topic(it.topic_id)) {
        Some(topic) => Err(format!("the broker may not describe {}; {ADVICE}", topic.name).into()),
        None => Ok(()),
    }
}

fn unless_deleted<T: Default>(outcome: Result<T, AdminError>) -> Result<T, AdminError> {
    use ErrorCode::{GroupIdNotFound, UnknownTopicOrPartition};
    outcome.or_else(|error| match error.error_code() {
        Some(GroupIdNotFound | UnknownTopicOrPartition) => Ok(T::default()),
        _ => Err(error),
    })
}
