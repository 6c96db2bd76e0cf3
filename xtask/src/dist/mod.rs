//! `cargo xtask dist`: the release archive and the Python wheel. The same programs and commit give the same bytes.

mod archive;
mod licences;

use crate::arguments::Arguments;
use crate::commands::{self, output};
use anyhow::{Context, Result, bail, ensure};
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

const HELP: &str = "\
cargo xtask dist [--profile NAME | --programs DIRECTORY] [--out DIRECTORY]
cargo xtask dist --licences DIRECTORY

Runs `cargo build --release --locked`, and packs headwater-VERSION-TARGET.tar.gz for this machine.
It needs gzip and strip.
It also packs optimised programs into a Python wheel. That needs Python 3.9, and readelf on Linux.

  --profile NAME        builds with another Cargo profile, such as dist
  --programs DIRECTORY  builds nothing, and takes programs that were built from this checkout
  --out DIRECTORY       receives the archive, the wheel and their checksums (default: target/archive)
  --licences DIRECTORY  builds and packs nothing, and writes only LICENSE and licenses/ there
";

const PROGRAMS: [&str; 3] = ["headwater", "headwater-broker", "headwater-platform"];

/// Files of the checkout, and their paths in the archive.
const COPIES: [(&str, &str); 6] = [
    ("CHANGELOG.md", "CHANGELOG.md"),
    ("docs/getting-started/installing.md", "INSTALL.md"),
    ("packaging/server.properties", "config/server.properties"),
    ("packaging/platform.env", "config/platform.env"),
    ("packaging/headwater-broker.service", "systemd/headwater-broker.service"),
    ("packaging/headwater-platform.service", "systemd/headwater-platform.service"),
];

/// The same for licence files.
const LICENCES: [(&str, &str); 2] = [
    ("LICENSE", "LICENSE"),
    ("crates/services/console/pages/licenses.txt", "licenses/console.txt"),
];

/// Each shell, and the path where it looks for completions.
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "share/bash-completion/completions/headwater"),
    ("fish", "share/fish/vendor_completions.d/headwater.fish"),
    ("zsh", "share/zsh/site-functions/_headwater"),
];

/// Builds the programs, packs them, and prints the sizes.
///
/// # Errors
///
/// A tool fails, the programs have different versions, or a linked crate has no licence text.
pub fn run(arguments: &mut Arguments) -> Result<()> {
    if arguments.flag("--help") {
        print!("{HELP}");
        return Ok(());
    }
    if let Some(top) = arguments.value("--licences")? {
        arguments.finish()?;
        return write_licences(Path::new(&top));
    }
    let (profile, programs) = (arguments.value("--profile")?, arguments.value("--programs")?);
    let out = match arguments.value("--out")? {
        Some(out) => PathBuf::from(out),
        None => commands::target_folder()?.join("archive"),
    };
    arguments.finish()?;
    for tool in ["gzip", "strip"] {
        ensure!(commands::on_path(tool), "`{tool}` is not on PATH");
    }
    let programs = match (profile, programs) {
        (Some(_), Some(_)) => bail!("--programs builds nothing, so it takes no --profile"),
        (None, Some(programs)) => PathBuf::from(programs),
        (profile, None) => build(profile.as_deref().unwrap_or("release"))?,
    };
    let name = format!("headwater-{}-{}", version(&programs)?, rustc("host-tuple")?);
    let stage = tempfile::tempdir()?;
    let top = stage.path().join(&name);
    fill(&top, &programs)?;
    let timestamp = timestamp()?;
    let archive = archive::pack(stage.path(), &name, timestamp, &out)?;
    // The archive is useful without the wheel, which needs more tools and optimised programs.
    let wheel = pack_wheel(&top, timestamp, &out)
        .inspect_err(|reason| eprintln!("no wheel was made: {reason:#}"));
    let stripped = PROGRAMS.map(|program| top.join("bin").join(program));
    for path in stripped.iter().chain(&wheel).chain([&archive]) {
        let size_mb = path.metadata()?.len() as f64 / 1e6;
        println!("{size_mb:>7.1} MB  {}", path.strip_prefix(&top).unwrap_or(path).display());
    }
    Ok(())
}

/// Runs the user's own build command, so an earlier build is reused. Returns the programs' directory.
fn build(profile: &str) -> Result<PathBuf> {
    ensure!(
        std::env::var_os("CARGO_BUILD_TARGET").is_none(),
        "CARGO_BUILD_TARGET moves the programs: unset it, or use --programs"
    );
    let choice: &[&str] =
        if profile == "release" { &["--release"] } else { &["--profile", profile] };
    commands::run(commands::cargo(&["build"])?.args(choice).arg("--locked"))?;
    Ok(commands::target_folder()?.join(match profile {
        "dev" | "test" => "debug",
        "bench" => "release",
        other => other,
    }))
}

/// The version number of the programs. They must be of this checkout's commit.
fn version(programs: &Path) -> Result<String> {
    let mut versions = Vec::new();
    for program in PROGRAMS {
        let line = output(Command::new(programs.join(program)).arg("--version"))?;
        versions.push(line.trim_start_matches(program).trim().to_owned());
    }
    versions.dedup();
    let [version] = &versions[..] else { bail!("the programs differ: {}", versions.join(", ")) };
    println!("packing {version}");
    let own = env!("CARGO_PKG_VERSION");
    ensure!(version.split(' ').next() == Some(own), "this checkout has version {own}");
    let given = std::env::var("SOURCE_COMMIT").ok().filter(|id| !id.is_empty());
    let mut git = Command::new("git");
    git.args(["--git-dir", ".git", "rev-parse", "HEAD"]).current_dir(commands::root()?);
    // Sources outside a repository have no commit to compare.
    if let Some(commit) = given.or_else(|| output(&mut git).ok()) {
        let commit = format!("commit {commit:.8}");
        ensure!(
            version.contains(&commit),
            "this checkout is at {commit}: build the programs again"
        );
    }
    Ok(own.to_owned())
}

/// Writes the archive's files below `top`.
fn fill(top: &Path, programs: &Path) -> Result<()> {
    for (from, to) in COPIES {
        copy(&commands::root()?.join(from), top, to)?;
    }
    write_licences(top)?;
    for program in PROGRAMS {
        let stripped = place(top, &format!("bin/{program}"))?;
        output(Command::new("strip").arg("-o").arg(stripped).arg(programs.join(program)))?;
    }
    let cli = || Command::new(programs.join("headwater"));
    for (shell, path) in COMPLETIONS {
        // The script calls the program as it was called here, so it must not see a path.
        fs::write(
            place(top, path)?,
            output(cli().arg0("headwater").args(["completions", shell]))?,
        )?;
    }
    output(cli().arg("manual").arg(top.join("share/man/man1")))?;
    Ok(())
}

fn write_licences(top: &Path) -> Result<()> {
    for (from, to) in LICENCES {
        copy(&commands::root()?.join(from), top, to)?;
    }
    let of_std = Path::new(&rustc("sysroot")?).join("share/doc/rust/COPYRIGHT-library.html");
    copy(&of_std, top, "licenses/rust-std.html").context("the toolchain must come from rustup")?;
    Ok(fs::write(place(top, "licenses/crates.txt")?, licences::of_linked_crates()?)?)
}

fn copy(from: &Path, top: &Path, name: &str) -> Result<u64> {
    fs::copy(from, place(top, name)?).with_context(|| format!("copying {}", from.display()))
}

/// The path of a file below `top`. Creates its directory.
fn place(top: &Path, name: &str) -> Result<PathBuf> {
    let path = top.join(name);
    fs::create_dir_all(path.parent().unwrap_or(top))?;
    Ok(path)
}

/// Packs the programs and licences below `top` into a wheel in `out`, with a checksum beside it.
fn pack_wheel(top: &Path, timestamp: u64, out: &Path) -> Result<PathBuf> {
    let built = Command::new("python3")
        .args(["-B", "-E"])
        .arg(commands::root()?.join("packaging/python/build_wheel.py"))
        .args(["--timestamp", &timestamp.to_string()])
        .args([top, &std::path::absolute(out)?])
        .output()
        .context("starting `python3`")?;
    let reason = String::from_utf8_lossy(&built.stderr);
    ensure!(built.status.success(), "{} ({})", reason.trim(), built.status);
    Ok(String::from_utf8_lossy(&built.stdout).trim_end().into())
}

/// The time of all files, in seconds since 1970.
fn timestamp() -> Result<u64> {
    if let Ok(seconds) = std::env::var("SOURCE_DATE_EPOCH") {
        return seconds.parse().context("reading SOURCE_DATE_EPOCH");
    }
    let mut git = Command::new("git");
    git.args(["log", "-1", "--no-show-signature", "--format=format:%ct"]);
    let seconds = output(git.current_dir(commands::root()?));
    Ok(seconds.context("outside a checkout, set SOURCE_DATE_EPOCH")?.parse()?)
}

fn rustc(fact: &str) -> Result<String> {
    let text =
        output(Command::new("rustc").args(["--print", fact]).current_dir(commands::root()?))?;
    Ok(text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copied_files_exist() {
        for (from, _) in COPIES.into_iter().chain(LICENCES) {
            assert!(commands::root().unwrap().join(from).is_file(), "{from}");
        }
    }
}
