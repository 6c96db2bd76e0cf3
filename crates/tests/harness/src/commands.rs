//! Starting other programs, and where things lie.

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// Cargo's option that also builds the tests and programs that need librdkafka.
pub const FOREIGN_CLIENTS: &str = "--features=headwater-foreign-clients/foreign-clients";

/// The folder that holds the workspace's `Cargo.toml`.
pub fn root() -> Result<PathBuf> {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    Ok(here.ancestors().nth(3).context("this package is in the workspace")?.to_path_buf())
}

/// `cargo`, as the one that runs this chore, in the workspace's root.
pub fn cargo(arguments: &[&str]) -> Result<Command> {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(arguments).current_dir(root()?);
    Ok(command)
}

/// Prints the command, runs it with this process's output, and fails when it fails.
///
/// # Errors
///
/// The program does not start, or ends with anything but success.
pub fn run(command: &mut Command) -> Result<()> {
    let shown = show(command);
    println!("+ {shown}");
    let began = Instant::now();
    let status = command.status().with_context(|| format!("starting `{shown}`"))?;
    if !status.success() {
        bail!("`{shown}`: {status}");
    }
    println!("  {} s", began.elapsed().as_secs());
    Ok(())
}

/// Runs the command, and returns its standard output.
///
/// # Errors
///
/// As [`run`].
pub fn output(command: &mut Command) -> Result<String> {
    let shown = show(command);
    let output = command.output().with_context(|| format!("starting `{shown}`"))?;
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    let complaint = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "`{shown}`: {}: {said}{}", output.status, complaint.trim());
    Ok(said)
}

/// The command as a person would type it.
pub fn show(command: &Command) -> String {
    let program = Path::new(command.get_program());
    let mut text =
        program.file_name().unwrap_or(command.get_program()).to_string_lossy().into_owned();
    for argument in command.get_args() {
        text.push(' ');
        text.push_str(&argument.to_string_lossy());
    }
    text
}

/// What `cargo metadata` says; with `dependencies` of everything that is built, else of the
/// workspace's own packages.
///
/// # Errors
///
/// Cargo fails, or says something that is no JSON.
pub fn metadata(dependencies: bool) -> Result<Value> {
    let mut command = cargo(&["metadata", "--format-version", "1", "--locked"])?;
    if !dependencies {
        command.arg("--no-deps");
    }
    serde_json::from_str(&output(&mut command)?).context("reading what `cargo metadata` printed")
}

/// Where cargo puts what it builds.
///
/// # Errors
///
/// As [`metadata`].
pub fn target_folder() -> Result<PathBuf> {
    // The gate asks once for each step, and cargo takes a moment to answer.
    static KNOWN: OnceLock<PathBuf> = OnceLock::new();
    if let Some(known) = KNOWN.get() {
        return Ok(known.clone());
    }
    let metadata = metadata(false)?;
    let folder = metadata.get("target_directory").and_then(Value::as_str);
    let folder = folder.context("`cargo metadata` names no target directory")?;
    Ok(KNOWN.get_or_init(|| folder.into()).clone())
}

/// Builds examples of `foreign-clients`, and returns their directory.
///
/// # Errors
///
/// One does not build.
pub fn build_clients<'n>(names: impl IntoIterator<Item = &'n str>) -> Result<PathBuf> {
    let mut build = cargo(&["build", "--locked", "--workspace", FOREIGN_CLIENTS])?;
    run(build.args(names.into_iter().flat_map(|name| ["--example", name])))?;
    Ok(target_folder()?.join("debug/examples"))
}

/// Whether the program answers from `PATH`.
pub fn on_path(program: &str) -> bool {
    std::env::var_os("PATH").is_some_and(|path| {
        std::env::split_paths(&path).any(|folder| folder.join(program).is_file())
    })
}

/// Whether this run is the gate's, where nothing may be left out.
pub fn under_ci() -> bool {
    std::env::var("CI").is_ok_and(|value| value == "true" || value == "1")
}

/// A seed that no earlier run had. It is printed, so that the run can be had again.
pub fn seed_from_clock() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(1, |since| since.as_millis() as u64)
}

/// The sorted relative paths of all files.
pub fn files_below(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        let name = PathBuf::from(entry.file_name());
        if entry.file_type()?.is_dir() {
            files.extend(files_below(&entry.path())?.iter().map(|file| name.join(file)));
        } else {
            files.push(name);
        }
    }
    files.sort();
    Ok(files)
}
