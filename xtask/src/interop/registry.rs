//! Builds the programs for the rounds of the schema registry: those of the platform, and a client in Go.

use super::{Plan, python, succeeds};
use crate::commands;
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::process::Command;

const PLATFORM: &str = "headwater-platform";

/// The example that writes and reads typed records.
const EXAMPLE: &str = "orders";

/// The platform's binary: the named one, the one beside the named broker, or a new one. Cargo puts the example beside it.
pub fn platform(named: Option<&str>, broker: Option<&str>) -> Result<PathBuf> {
    if let Some(path) = named {
        return Path::new(path).canonicalize().with_context(|| format!("--platform {path}"));
    }
    let beside = broker.and_then(|it| Path::new(it).with_file_name(PLATFORM).canonicalize().ok());
    if let Some(path) = beside {
        return Ok(path);
    }
    let words =
        ["build", "--release", "--locked", "--workspace", "--bin", PLATFORM, "--example", EXAMPLE];
    commands::run(&mut commands::cargo(&words)?)?;
    Ok(commands::target_folder()?.join("release").join(PLATFORM))
}

/// Names the missing one among the foreign clients.
pub fn missing(plan: &Plan) -> Option<String> {
    let mut probe = Command::new(python(plan));
    probe.args(["-c", "import confluent_kafka, fastavro, google.protobuf, jsonschema"]);
    let for_node = plan.state.join("node/node_modules/@kafkajs/confluent-schema-registry");
    if !succeeds(&mut probe) || !for_node.is_dir() {
        return Some("no serializers (xtask/interop/install installs them)".to_owned());
    }
    ["go", "node"].iter().find(|it| !commands::on_path(it)).map(|it| format!("no {it}"))
}

/// Tells the round where the platform's programs are.
pub fn tell(command: &mut Command, plan: &Plan) -> Result<()> {
    let platform = plan.platform.as_deref().context("no platform binary")?;
    let example = platform.with_file_name("examples").join(EXAMPLE);
    command.env("HEADWATER_PLATFORM", platform).env("HEADWATER_ORDERS", example);
    Ok(())
}
