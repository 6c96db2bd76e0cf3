//! Settings that protect a cluster, and that no part of Headwater honours yet.
//!
//! A broker that passed over one of them would be open where its user has closed it, so it does not
//! start.

use super::server::ServerConfigError;
use super::sources::Setting;

/// Each with what a broker without it would do.
const PROTECTIONS: &[(&str, &str)] = &[
    ("create.topic.policy.class.name", "clients could create topics against the policy"),
    ("alter.config.policy.class.name", "clients could change configs against the policy"),
    ("client.quota.callback.class", "no client would be throttled"),
    ("config.providers", "values like ${file:...} would be taken as they stand"),
];

/// Refuses a protection that was asked for; one without a value is none.
pub(super) fn check(setting: &Setting) -> Result<(), ServerConfigError> {
    match missing(&setting.name, &setting.value) {
        Some(why) => Err(ServerConfigError::NotYetSupported(format!("{}: {why}", setting.place))),
        None => Ok(()),
    }
}

/// Why this setting cannot be taken, if it asks for a protection.
pub(super) fn missing(name: &str, value: &str) -> Option<String> {
    let (_, without) = PROTECTIONS.iter().find(|(protection, _)| *protection == name)?;
    let why = format!(
        "{name} is not yet supported, and without it {without}: remove it if that is acceptable"
    );
    (!value.trim().is_empty()).then_some(why)
}
