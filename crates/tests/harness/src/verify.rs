//! `headwater log verify` after a clean stop: it must find nothing wrong.

use crate::brokers;
use anyhow::{Context, Result, ensure};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The command line beside the broker that the user has named. If there is none, a release build.
///
/// # Errors
///
/// It does not build.
pub fn command_line(broker: Option<&str>) -> Result<PathBuf> {
    let beside =
        broker.and_then(|path| Path::new(path).with_file_name("headwater").canonicalize().ok());
    beside.map_or_else(|| brokers::built("headwater"), Ok)
}

/// Checks the log folder of a broker that has stopped cleanly.
///
/// # Errors
///
/// The command has findings, or cannot run.
pub fn log_folder(cli: &Path, data: &Path) -> Result<()> {
    let mut command = Command::new(cli);
    brokers::remove_variables(&mut command);
    command.args(["log", "verify"]).arg(data);
    let output = command.output().with_context(|| format!("starting {}", cli.display()))?;
    let said = [output.stdout, output.stderr].concat();
    ensure!(
        output.status.success(),
        "`headwater log verify` fails after a clean stop: {}",
        String::from_utf8_lossy(&said)
    );
    Ok(())
}
