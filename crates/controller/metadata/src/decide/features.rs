//! Finalised feature levels.

use super::{DecideContext, Emitter, check_item_count};
use crate::command::{CommandError, CommandReply, FeatureUpdate, UpdateFeatures, UpgradeType};
use crate::image::{FeatureRange, Image};
use crate::record::{FeatureLevelRecord, Kind};
use crate::version;
use headwater_types::ErrorCode;

/// Kafka's feature for its metadata format. It can never be disabled.
const METADATA_VERSION: &str = "metadata.version";

pub(super) fn update(
    out: &mut Emitter,
    command: &UpdateFeatures,
    context: &DecideContext<'_>,
) -> Result<CommandReply, CommandError> {
    check_item_count(command.updates.len())?;
    for update in &command.updates {
        check(out.image(), update, context)?;
        if out.image().feature_level(&update.name) != update.level {
            set_level(out, &update.name, update.level)?;
        }
    }
    if command.validate_only {
        out.discard();
    }
    Ok(CommandReply::Done)
}

/// Validates a feature update with Kafka's checks, in Kafka's order and with its messages.
fn check(
    image: &Image,
    update: &FeatureUpdate,
    context: &DecideContext<'_>,
) -> Result<(), CommandError> {
    let failed = |reason: String| {
        let text = format!(
            "The update failed for all features since the following feature had an error: {reason}"
        );
        Err(CommandError::new(ErrorCode::InvalidUpdateVersion, text))
    };
    let refuse = |reason: String| {
        failed(format!(
            "Invalid update version {} for feature {}. {reason}",
            update.level, update.name
        ))
    };
    if update.upgrade_type == UpgradeType::Unknown {
        return refuse("The controller does not support the given upgrade type.".to_owned());
    }
    if update.level < 0 {
        return refuse("A feature version cannot be less than 0.".to_owned());
    }
    let supported = context.policy.features.iter().find(|(name, _)| **name == *update.name);
    let who = format!("Local controller {}", context.controller);
    if let Some(reason) = unsupported(&who, supported.map(|(_, range)| *range), update.level) {
        return refuse(reason);
    }
    if let Some(reason) = unsupported_by_node(image, &update.name, update.level) {
        return refuse(reason);
    }
    if update.name == version::SHARE_FEATURE
        && update.level > 0
        && let Some(broker) = image.brokers().find(|broker| {
            broker.features.get(version::SHARE_FEATURE).is_none_or(|range| range.max_level < 2)
        })
    {
        return refuse(format!("Broker {} has no share groups. Upgrade it first.", broker.id));
    }
    let current = image.feature_level(&update.name);
    if update.level < current && update.upgrade_type == UpgradeType::Upgrade {
        return refuse(
            "Can't downgrade the version of this feature without setting the upgrade type to \
             either safe or unsafe downgrade."
                .to_owned(),
        );
    }
    if update.level > current && update.upgrade_type != UpgradeType::Upgrade {
        return refuse("Can't downgrade to a newer version.".to_owned());
    }
    if [METADATA_VERSION, version::FEATURE].contains(&update.name.as_str())
        && update.level < current
    {
        return failed(format!(
            "Unsupported {} downgrade from {current} to {}. Refusing to perform the \
             requested downgrade because it might delete metadata information.",
            update.name, update.level
        ));
    }
    Ok(())
}

/// Upgrades `headwater.version` to `level` if it is lower. Call it before emitting a record that needs that level.
pub(super) fn require(out: &mut Emitter, level: i16) -> Result<(), CommandError> {
    if is_below(out.image(), level) {
        check_nodes_support(out.image(), level)?;
        set_level(out, version::FEATURE, level)?;
    }
    Ok(())
}

/// Changes a feature's level. If only the old level said that the balancer has been on, a record takes that over.
fn set_level(out: &mut Emitter, name: &str, level: i16) -> Result<(), CommandError> {
    let had_used_balancer = out.image().has_used_balancer();
    out.emit(Kind::FeatureLevel(FeatureLevelRecord {
        name: name.to_owned(),
        level: level.into(),
    }))?;
    if had_used_balancer && !out.image().has_used_balancer() {
        out.uncounted(|out| out.emit(Image::balancer_used_record()))?;
    }
    Ok(())
}

/// Whether `headwater.version` is set and below `level`. A program that embeds the controller may run it without this
/// feature.
pub(super) fn is_below(image: &Image, level: i16) -> bool {
    (version::FIRST..level).contains(&image.feature_level(version::FEATURE))
}

/// Checks that `headwater.version` is already at least `level`, or that all nodes support an upgrade to it.
///
/// # Errors
///
/// A node does not support `level`. The error message names that node.
pub fn check_nodes_support(image: &Image, level: i16) -> Result<(), CommandError> {
    match unsupported_by_node(image, version::FEATURE, level).filter(|_| is_below(image, level)) {
        None => Ok(()),
        Some(reason) => {
            let reason = reason.trim_end_matches('.');
            let text = format!(
                "This change needs headwater.version {level}. {reason}. Upgrade that node, or remove it."
            );
            Err(CommandError::new(ErrorCode::UnsupportedVersion, text))
        }
    }
}

fn unsupported_by_node(image: &Image, name: &str, level: i16) -> Option<String> {
    let brokers = image
        .brokers()
        .map(|broker| (format!("Broker {}", broker.id), broker.features.get(name).copied()));
    let members = image.members().filter(|_| name == version::FEATURE).map(|member| {
        let range = FeatureRange { min_level: version::FIRST, max_level: member.version_max };
        (format!("Node {}", member.node), Some(range))
    });
    brokers.chain(members).find_map(|(who, range)| unsupported(&who, range, level))
}

/// Returns the reason if a node does not support a level. A node that does not know the feature supports only level 0.
fn unsupported(who: &str, range: Option<FeatureRange>, level: i16) -> Option<String> {
    let range = range.unwrap_or(FeatureRange { min_level: 0, max_level: 0 });
    if range.contains(level) {
        None
    } else if range.max_level == 0 {
        Some(format!("{who} does not support this feature."))
    } else {
        Some(format!("{who} only supports versions {}-{}", range.min_level, range.max_level))
    }
}

#[cfg(test)]
mod tests {
    use super::super::Policy;
    use super::super::tests::{TestCluster, broker};
    use super::*;
    use crate::command::{Command, RegisterBroker};
    use crate::record::MemberRecord;

    #[test]
    fn an_upgrade_is_rejected_while_a_controller_lacks_the_level() {
        let features = vec![(version::FEATURE.into(), FeatureRange { min_level: 1, max_level: 3 })];
        let policy = Policy { features, ..Policy::free() };
        let upgrade = |version_max| {
            let mut cluster = TestCluster::default();
            let member =
                Kind::Member(MemberRecord { node_id: 7, version_max, ..Default::default() });
            cluster.image = crate::image::apply(&cluster.image, &member.into()).unwrap();
            let update = FeatureUpdate {
                name: version::FEATURE.into(),
                level: 3,
                upgrade_type: UpgradeType::Upgrade,
            };
            cluster.run_under(
                Command::UpdateFeatures(UpdateFeatures {
                    updates: vec![update],
                    validate_only: false,
                }),
                &policy,
            )
        };
        let error = upgrade(2).unwrap_err().to_string();
        assert!(error.ends_with("Node 7 only supports versions 1-2"), "{error}");
        assert_eq!(upgrade(3), Ok(CommandReply::Done));
    }

    /// Older releases without share groups still advertise levels 0 and 1 of `share.version`, so the usual range check
    /// would accept them.
    #[test]
    fn share_groups_wait_until_the_last_broker_is_upgraded() {
        let features = vec![("share.version".into(), version::SHARE_LEVELS)];
        let policy = Policy { features, ..Policy::free() };
        let register = |cluster: &mut TestCluster, id, max_level| {
            let features = vec![("share.version".into(), FeatureRange { min_level: 0, max_level })];
            cluster
                .run(Command::RegisterBroker(RegisterBroker { features, ..broker(id) }))
                .unwrap();
        };
        let set = |cluster: &mut TestCluster, level| {
            let upgrade_type = UpgradeType::Upgrade;
            let updates = vec![FeatureUpdate { name: "share.version".into(), level, upgrade_type }];
            let command = Command::UpdateFeatures(UpdateFeatures { updates, validate_only: false });
            cluster.run_under(command, &policy)
        };
        let cluster = &mut TestCluster::default();
        register(cluster, 1, 2);
        register(cluster, 2, 1);
        let error = set(cluster, 1).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidUpdateVersion);
        let text = error.to_string();
        assert!(text.ends_with("Broker 2 has no share groups. Upgrade it first."), "{text}");
        assert_eq!(set(cluster, 2).unwrap_err().code, ErrorCode::InvalidUpdateVersion);
        assert_eq!(cluster.image.feature_level("share.version"), 0);
        assert_eq!(set(cluster, 0), Ok(CommandReply::Done));

        register(cluster, 2, 2);
        assert_eq!(set(cluster, 1), Ok(CommandReply::Done));
        assert_eq!(cluster.image.feature_level("share.version"), 1);
    }
}
