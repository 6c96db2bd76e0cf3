//! UpdateFeatures: changes the finalised levels of features, all of them or none (KIP-584, KIP-1022).

use super::members::alter_cluster;
use super::support::{Refusal, early_refusal};
use crate::call::{Call, HandlerResult};
use crate::features;
use headwater_metadata::command::{Command, FeatureUpdate, UpdateFeatures, UpgradeType};
use headwater_metadata::limits;
use headwater_protocol::messages::update_features::{
    UpdatableFeatureResult, UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use headwater_types::ErrorCode;

pub(super) fn handle(
    call: &mut Call<'_>,
    request: UpdateFeaturesRequest,
) -> HandlerResult<UpdateFeaturesResponse> {
    let command = parse(call, &request).map(Command::UpdateFeatures);
    let deadline_ms = Some(call.now.deadline_after(i64::from(request.timeout_ms)));
    alter_cluster(call, command, deadline_ms, move |(error, error_message)| {
        let updated = request.feature_updates.iter().filter(|_| error == ErrorCode::None);
        let results = updated.map(|update| UpdatableFeatureResult {
            feature: update.feature.clone(),
            error_message: None,
            ..Default::default()
        });
        UpdateFeaturesResponse {
            error_code: error.code(),
            error_message,
            results: results.collect(),
            ..Default::default()
        }
    })
}

/// Validates the request and builds the controller command. Features whose level cannot change are left out of it.
fn parse(call: &Call<'_>, request: &UpdateFeaturesRequest) -> Result<UpdateFeatures, Refusal> {
    if let Some(refusal) = early_refusal(request.feature_updates.len(), request.timeout_ms) {
        return Err(refusal);
    }
    let mut updates = Vec::new();
    for update in &request.feature_updates {
        let (name, level) = (&*update.feature, update.max_version_level);
        if name.len() > limits::CONFIG_NAME_BYTES_MAX {
            return Err((
                ErrorCode::InvalidRequest,
                Some("The name of a feature is too long.".into()),
            ));
        }
        if !features::is_in_metadata(name)
            && features::SUPPORTED.iter().any(|known| known.name == name)
        {
            check_fixed(call, name, level)?;
            continue;
        }
        let upgrade_type = match update.allow_downgrade {
            true => UpgradeType::SafeDowngrade,
            false => UpgradeType::from_code(update.upgrade_type),
        };
        updates.push(FeatureUpdate { name: name.to_owned(), level, upgrade_type });
    }
    Ok(UpdateFeatures { updates, validate_only: request.validate_only })
}

fn check_fixed(call: &Call<'_>, name: &str, level: i16) -> Result<(), Refusal> {
    let fixed = features::finalized(&call.view.image).find(|(known, _)| *known == name);
    let fixed = fixed.map_or(0, |(_, level)| level);
    if level == fixed {
        return Ok(());
    }
    let text = format!(
        "Invalid update version {level} for feature {name}. Headwater keeps it at level {fixed}."
    );
    Err((ErrorCode::InvalidUpdateVersion, Some(text.into())))
}
