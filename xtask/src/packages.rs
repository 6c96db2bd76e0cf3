//! `cargo xtask packages`: checks that the archives for a registry work without the workspace.

use crate::arguments::Arguments;
use crate::commands;
use crate::tidy::packages;
use anyhow::{Context, Result};
use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

const HELP: &str = "\
cargo xtask packages [PACKAGE...]

Makes the archives of the published packages, unpacks them outside the workspace, builds them
together with all features, and runs their doctests.

  PACKAGE  only this one, such as `producer`, and those that must be published before it
";

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Runs the command.
///
/// # Errors
///
/// An archive cannot be made or built, or a doctest fails.
pub fn run(arguments: &mut Arguments) -> Result<()> {
    if arguments.flag("--help") {
        print!("{HELP}");
        return Ok(());
    }
    let asked: Vec<_> = std::iter::from_fn(|| arguments.next_word()).collect();
    let (root, target) = (commands::root()?, commands::target_folder()?);
    let mut published = packages::own(&commands::metadata(false)?, &root)?;
    published.retain(|package| package.published);
    let mut names = BTreeSet::new();
    for package in packages::select(&published, &asked)? {
        names.extend(package.published_before(&published).into_keys().chain([&*package.name]));
    }
    let mut pack = commands::cargo(&["package", "--no-verify", "--allow-dirty", "--quiet"])?;
    // The build uses the workspace's lock file, and resolving one for each archive takes minutes.
    pack.arg("--exclude-lockfile");
    commands::run(pack.args(names.iter().flat_map(|name| ["-p", name])))?;

    let outside = tempfile::tempdir()?;
    for name in &names {
        // Archives have a fixed time. Without `-m`, cargo would take an earlier build for fresh.
        let archive = target.join(format!("package/{name}-{VERSION}.crate"));
        commands::output(Command::new("tar").arg("-xzmf").arg(archive).current_dir(&outside))?;
    }
    write_workspace(outside.path(), &root, &names)?;
    // With an example, the build has the features of the doctests, so each library is built once.
    for action in [
        ["build", "--lib", "--bins", "--example=empty"].as_slice(),
        &["test", "--doc", "--no-fail-fast"],
    ] {
        let mut cargo = commands::cargo(action)?;
        cargo.args(["--workspace", "--all-features"]).current_dir(&outside);
        // This reuses third-party libraries, and does not replace the workspace's programs.
        cargo
            .env("CARGO_BUILD_BUILD_DIR", &target)
            .env("CARGO_TARGET_DIR", target.join("unpacked"));
        commands::run(&mut cargo)?;
    }
    println!("  {} archives build and pass their doctests", names.len());
    Ok(())
}

/// Writes a workspace in which each unpacked archive stands in for its published form.
fn write_workspace(directory: &Path, root: &Path, names: &BTreeSet<&str>) -> Result<()> {
    let members: Vec<_> = names.iter().map(|name| format!("{name}-{VERSION}")).collect();
    let mut manifest = format!(
        "package = {{ name = 'unpacked', edition = '2024' }}\n\
         example = [{{ name = 'empty', path = 'empty.rs' }}]\n\
         workspace.members = {members:?}\n\
         [patch.crates-io]\n"
    );
    for (name, member) in names.iter().zip(&members) {
        manifest += &format!("{name}.path = {member:?}\n");
    }
    if names.contains("headwater-controller") {
        manifest += &format!("protobuf-build.path = {:?}\n", root.join("crates/protobuf-build"));
    }
    let ours = std::fs::read_to_string(root.join("Cargo.toml"))?;
    for table in ours.split("\n[").filter(|table| table.starts_with("profile.dev")) {
        manifest += &format!("\n[{table}");
    }
    std::fs::write(directory.join("Cargo.toml"), manifest)?;
    std::fs::write(directory.join("empty.rs"), "fn main() {}")?;
    std::fs::copy(root.join("Cargo.lock"), directory.join("Cargo.lock"))
        .context("copying Cargo.lock")?;
    Ok(())
}
