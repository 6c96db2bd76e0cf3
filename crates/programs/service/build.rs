//! Finds the commit that `--version` names, and the optimisation level.

use std::path::Path;
use std::process::Command;

/// So many characters of the commit's id are shown.
const ID_LENGTH: usize = 8;

fn main() {
    println!("cargo::rerun-if-env-changed=SOURCE_COMMIT");
    let given = std::env::var("SOURCE_COMMIT").ok().filter(|id| !id.is_empty());
    let commit = given.or_else(of_package).or_else(of_checkout).unwrap_or("unknown".to_owned());
    println!("cargo::rustc-env=BUILT_FROM={commit:.ID_LENGTH$}");
    let level = std::env::var("OPT_LEVEL").unwrap_or_default();
    let flags = std::env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    // RUSTFLAGS override the profile.
    let forced = flags.rsplit('\x1f').find_map(|flag| Some(flag.split_once("opt-level=")?.1));
    println!("cargo::rustc-env=BUILT_AT_LEVEL={}", forced.unwrap_or(&level));
}

/// `cargo package` notes the commit in a file.
fn of_package() -> Option<String> {
    let note = std::fs::read_to_string(".cargo_vcs_info.json").ok()?;
    Some(note.split_once("\"sha1\"")?.1.split('"').nth(1)?.to_owned())
}

fn of_checkout() -> Option<String> {
    // An unpacked archive may lie inside another project's checkout.
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    for name in ["HEAD", "logs/HEAD"] {
        let file = git(&["rev-parse", "--git-path", name])?;
        if Path::new(&file).exists() {
            println!("cargo::rerun-if-changed={file}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
