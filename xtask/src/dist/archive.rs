//! Writes the release archive. It uses no `tar` program, because a Mac's lacks the options for reproducible archives.

use crate::commands::files_below;
use anyhow::{Context, Result, ensure};
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tar::{Builder, EntryType, Header};

/// Packs the directory `name` of `stage` into `out`, with checksums inside and beside the archive.
pub fn pack(stage: &Path, name: &str, timestamp: u64, out: &Path) -> Result<PathBuf> {
    let top = stage.join(name);
    let sums = files_below(&top)?.into_iter().map(|file| checksum_line(&top, &file));
    fs::write(top.join("SHA256SUMS"), sums.collect::<Result<String>>()?)?;
    fs::create_dir_all(out)?;
    let file = format!("{name}.tar.gz");
    let archive = std::path::absolute(out.join(&file))?;

    // This program is not optimised, so it leaves the compression to gzip.
    let mut gzip = Command::new("gzip");
    gzip.arg("-n").stdin(Stdio::piped()).stdout(File::create(&archive)?);
    let mut gzip = gzip.spawn().context("starting gzip")?;
    let mut builder = Builder::new(gzip.stdin.take().context("gzip has no input")?);
    let files: Vec<_> = files_below(&top)?.iter().map(|it| Path::new(name).join(it)).collect();
    let paths: BTreeSet<&Path> = files.iter().flat_map(|file| file.ancestors()).collect();
    for path in paths.into_iter().filter(|path| path.starts_with(name)) {
        let found = fs::metadata(stage.join(path))?;
        let mut header = Header::new_gnu();
        header.set_mtime(timestamp);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mode(if found.permissions().mode() & 0o111 == 0 { 0o644 } else { 0o755 });
        if found.is_dir() {
            header.set_entry_type(EntryType::Directory);
            header.set_size(0);
            builder.append_data(&mut header, path, std::io::empty())?;
        } else {
            header.set_entry_type(EntryType::Regular);
            header.set_size(found.len());
            builder.append_data(&mut header, path, File::open(stage.join(path))?)?;
        }
    }
    drop(builder.into_inner()?);
    ensure!(gzip.wait()?.success(), "gzip has failed");
    fs::write(out.join(format!("{file}.sha256")), checksum_line(out, file.as_ref())?)?;
    Ok(archive)
}

/// The line that `sha256sum` prints for a file.
fn checksum_line(directory: &Path, file: &Path) -> Result<String> {
    let sum = Sha256::digest(fs::read(directory.join(file))?);
    Ok(format!("{}  {}\n", hex::encode(sum), file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::output;
    use std::time::{SystemTime, UNIX_EPOCH};

    #[test]
    fn the_systems_tar_reads_the_archive() {
        let (stage, out) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let long = format!("share/{}", "n".repeat(120));
        fs::create_dir_all(stage.path().join("top/share")).unwrap();
        fs::write(stage.path().join("top").join(&long), "abc").unwrap();
        let archive = pack(stage.path(), "top", 1, out.path()).unwrap();
        output(Command::new("tar").arg("-xzf").arg(archive).current_dir(&out)).unwrap();
        let read = |name: &str| fs::read_to_string(out.path().join("top").join(name)).unwrap();
        assert_eq!(read(&long), "abc");
        // The digest of "abc" in FIPS 180-2.
        let sum = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(read("SHA256SUMS"), format!("{sum}  {long}\n"));
    }

    #[test]
    fn the_archive_does_not_depend_on_file_order_times_or_umask() {
        let packed = |names: [&str; 2], time, mode| {
            let stage = tempfile::tempdir().unwrap();
            fs::create_dir(stage.path().join("top")).unwrap();
            for name in names {
                let file = fs::File::create(stage.path().join("top").join(name)).unwrap();
                file.set_modified(time).unwrap();
                file.set_permissions(fs::Permissions::from_mode(mode)).unwrap();
            }
            fs::read(pack(stage.path(), "top", 1, stage.path()).unwrap()).unwrap()
        };
        let first = packed(["a", "b"], UNIX_EPOCH, 0o664);
        assert_eq!(first, packed(["b", "a"], SystemTime::now(), 0o600));
        assert_ne!(first, packed(["a", "b"], UNIX_EPOCH, 0o775), "programs stay executable");
    }
}
