//! The steps of `--check` and `--strict` that all servers share.

pub use headwater_settings::ineffective_settings;

/// The step of `--check --strict`. A start must not take it, because the file may have started an earlier release. The
/// Helm chart starts each server with `--strict`.
///
/// # Errors
/// A line for each setting of this process that takes no effect.
pub fn refuse_ineffective_settings() -> Result<(), String> {
    let lines = ineffective_settings();
    if lines.is_empty() { Ok(()) } else { Err(lines.join("\n")) }
}
