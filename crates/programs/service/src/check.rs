//! The step of `--check` that all servers share.

use crate::systemd;

/// Refuses the settings of this process that take no effect.
///
/// Our units run `--check` before each start, and a file that has started an earlier release must still start. So
/// systemd's check passes.
///
/// # Errors
/// A line for each such setting.
pub fn refuse_ineffective_settings() -> Result<(), String> {
    let lines = headwater_settings::ineffective_settings();
    if lines.is_empty() || systemd::has_started_us() {
        return Ok(());
    }
    let outcome = "a server starts with these settings, but its health check fails";
    Err(format!("{}\n{outcome}", lines.join("\n")))
}
