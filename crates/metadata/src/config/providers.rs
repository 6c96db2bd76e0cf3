//! Applies `config.providers` to the broker's settings.

use super::outside::Outside;
use super::server::ServerConfigError;
use super::sources::Setting;
use headwater_settings::internal::{PROVIDERS, Providers};
use std::collections::BTreeMap;

/// Replaces all references to the listed providers, and returns the faults.
pub(super) fn resolve(
    settings: &mut BTreeMap<String, Setting>,
    outside: &Outside,
) -> Vec<ServerConfigError> {
    let Some(list) = settings.get(PROVIDERS) else { return Vec::new() };
    let given = settings.values().map(|it| (it.name.clone(), it.value.clone())).collect();
    let providers = match Providers::parse(&given) {
        Ok(providers) => providers,
        Err(finding) => return vec![list.fault(finding)],
    };
    let mut faults = Vec::new();
    for setting in settings.values_mut() {
        match providers.replace(&setting.value, outside, |_| Ok(())) {
            Ok(value) => setting.value = value,
            Err(why) => faults.push(setting.fault(format!("{}: {why}", setting.name))),
        }
    }
    faults
}

/// Whether a text still holds something like `${NAME:KEY}`.
pub(super) fn has_reference(text: &str) -> bool {
    let mut names =
        text.split("${").skip(1).filter_map(|rest| rest.split_once('}')?.0.split_once(':'));
    names.any(|(name, _)| name.len() > 2 && name.chars().all(|c| c.is_ascii_alphabetic()))
}
