//! What the round of groups under fire needs besides Python: members in Go, Rust, Java and Node.

use super::{Plan, kafka_home, no_kafka_tools, python, succeeds};
use crate::commands;
use anyhow::Result;
use std::process::Command;

/// Names the missing one among Python's clients, Kafka's tools and these programs.
pub fn missing(plan: &Plan, programs: &[&str]) -> Option<String> {
    let mut probe = Command::new(python(plan));
    probe.args(["-c", "import aiokafka, confluent_kafka, kafka"]);
    if !succeeds(&mut probe) {
        return Some("no Python modules (xtask/interop/install brings them)".to_owned());
    }
    let programs = programs.iter().find(|program| !commands::on_path(program));
    programs.map(|program| format!("no {program}")).or_else(|| no_kafka_tools(plan))
}

/// Builds the members that must be built, and tells the round where all of them are.
pub fn tell(command: &mut Command, plan: &Plan) -> Result<()> {
    let franz_go = plan.state.join("franz_go_member");
    let mut go = Command::new("go");
    go.args(["build", "-o"]).arg(&franz_go).arg(".");
    commands::run(go.current_dir(commands::root()?.join("xtask/interop/members/franz_go")))?;
    let rdkafka = match &plan.clients {
        Some(directory) => directory.join("group_member"),
        None => commands::build_clients(["group_member"])?.join("group_member"),
    };
    command.env("FRANZ_GO_MEMBER", franz_go).env("RDKAFKA_MEMBER", rdkafka);
    if let Some(home) = kafka_home(plan) {
        command.env("KAFKA_HOME", home);
    }
    if let Some(seconds) = plan.fire_s {
        command.env("FIRE_S", seconds.to_string());
    }
    Ok(())
}
