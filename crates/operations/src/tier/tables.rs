//! Restores the Iceberg tables whose positions carry the id of a cluster before the lost one.
//!
//! A table's connector starts as soon as its topic has a mode, and normally needs no group offsets. But only those name
//! such an earlier cluster. Without them it would write all records again, so the topic gets its mode after the offsets.

use super::offsets::Groups;
use crate::Error;
use crate::internal::iceberg::{self, MODE};
use headwater_client::AdminClient;
use headwater_client::core::admin::{AlterConfigs, ConfigChange, ConfigOperation, ConfigResource};
use headwater_tier::internal::SavedTopic;
use std::collections::{BTreeMap, BTreeSet};

/// The modes that are set after the offsets, by topic.
pub(super) type Modes = BTreeMap<String, String>;

pub(super) fn inherited<'a>(
    topics: impl Iterator<Item = &'a SavedTopic>,
    groups: &Groups,
) -> Modes {
    let heirs = groups.iter().filter(|(_, offsets)| {
        offsets.values().any(|it| iceberg::inherited_id(&it.metadata).is_some())
    });
    let heirs: BTreeSet<&String> = heirs.map(|(group, _)| &group.name).collect();
    topics
        .filter(|topic| heirs.contains(&iceberg::group_name(&topic.name)))
        .filter_map(|topic| Some((topic.name.clone(), topic.configs.get(MODE)?.clone())))
        .collect()
}

/// Sets the mode of each topic that has no table yet.
pub(super) async fn enable(admin: &AdminClient, modes: &Modes) -> Result<(), Error> {
    let mut resources = BTreeMap::new();
    for (topic, settings) in iceberg::settings(admin, &Vec::from_iter(modes.keys().cloned())).await
    {
        if let (None, Some(mode)) = (settings?, modes.get(&topic)) {
            let change = ConfigChange {
                name: MODE.to_owned(),
                operation: ConfigOperation::Set(mode.clone()),
            };
            resources.insert(ConfigResource::topic(topic), vec![change]);
        }
    }
    let outcomes = admin.alter_configs(AlterConfigs { resources, validate_only: false }).await;
    outcomes.into_values().find_map(Result::err).map_or(Ok(()), |error| Err(error.into()))
}
