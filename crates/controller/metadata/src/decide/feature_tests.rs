//! Example-based tests of feature updates.

use super::tests::TestCluster;
use super::*;
use crate::command::*;

#[test]
fn a_feature_downgrade_must_be_requested_explicitly() {
    let range = crate::image::FeatureRange { min_level: 0, max_level: 2 };
    let policy = Policy { features: vec![("group.version".into(), range)], ..Policy::free() };
    let mut cluster = TestCluster::default();
    let mut update = |name: &str, level, upgrade_type| {
        let updates = vec![FeatureUpdate { name: name.into(), level, upgrade_type }];
        let command = UpdateFeatures { updates, validate_only: false };
        cluster.run_under(Command::UpdateFeatures(command), &policy).map(|_| ()).map_err(|e| e.code)
    };
    assert_eq!(update("group.version", 2, UpgradeType::Upgrade), Ok(()));
    assert_eq!(
        update("group.version", 1, UpgradeType::Upgrade),
        Err(ErrorCode::InvalidUpdateVersion)
    );
    assert_eq!(update("group.version", 0, UpgradeType::SafeDowngrade), Ok(()));
    assert_eq!(
        update("group.version", 3, UpgradeType::Upgrade),
        Err(ErrorCode::InvalidUpdateVersion)
    );
    assert_eq!(update("nope", 1, UpgradeType::Upgrade), Err(ErrorCode::InvalidUpdateVersion));
    let updates = vec![FeatureUpdate {
        name: "group.version".into(),
        level: 5,
        upgrade_type: UpgradeType::Upgrade,
    }];
    let command = UpdateFeatures { updates, validate_only: true };
    let error = cluster.run_under(Command::UpdateFeatures(command), &policy).unwrap_err();
    assert_eq!(
        error.message.as_deref(),
        Some(
            "The update failed for all features since the following feature had an error: Invalid \
             update version 5 for feature group.version. Local controller 0 only supports versions \
             0-2"
        )
    );
}
