//! The directory of `headwater drill run`. Each run replaces the drill before it.

use crate::exit::Failure;
use headwater_offline::drill::overlaps;
use headwater_types::drill::is_drill;
use headwater_types::private::{self, Access};
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

/// This file marks the directory as a drill's, and is locked while the drill runs.
const LOCK: &str = "drill.lock";
const SCRATCH: &str = "scratch-store";
const NODE_PREFIX: &str = "node-";
/// The other entries that a drill makes.
const OWN_NAMES: [&str; 4] = [SCRATCH, "secrets", "client.properties", "librdkafka.properties"];

/// A locked directory without the files of an earlier drill.
pub struct Folder {
    pub path: PathBuf,
    _lock: File,
}

impl Folder {
    /// `protected` lists the original's directories and backups.
    pub fn claim(path: &Path, protected: &[PathBuf]) -> Result<Self, Failure> {
        let refuse = |reason: String| {
            Failure::failed(format!("{} {reason}", path.display()))
                .with_remedy("name another directory with --folder")
        };
        let unusable = |error: io::Error| refuse(format!("cannot be used: {error}"));
        let absolute = std::path::absolute(path).map_err(unusable)?;
        let log_dir = absolute.ancestors().find(|dir| dir.join("meta.properties").exists());
        let other = protected.iter().find(|other| overlaps(other, path)).map(PathBuf::as_path);
        if let Some(other) = other.or(log_dir) {
            return Err(refuse(format!("overlaps {}", other.display())));
        } else if absolute.to_str().is_none_or(|text| text.contains([',', '?'])) {
            return Err(refuse(
                "has a comma, a question mark or invalid UTF-8 in its path".to_owned(),
            ));
        }
        // The copies are as confidential as the backup.
        Access::Owner.create_dir(path).map_err(unusable)?;
        let real = path.canonicalize().map_err(unusable)?;
        let names = names_in(&real).map_err(unusable)?;
        if !names.iter().any(|name| name == LOCK) && names.iter().any(|name| name != "lost+found") {
            return Err(refuse("is not empty, and holds no drill".to_owned()));
        }
        if let Err(error) = private::close(&real) {
            crate::outages::tell(&format!(
                "warning: other users can read the drill's data: {error}"
            ));
        }
        let lock = File::create(real.join(LOCK)).map_err(unusable)?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => refuse("is in use by a running drill".to_owned()),
            TryLockError::Error(error) => unusable(error),
        })?;
        let own = Vec::from_iter(names.iter().filter(|it| is_own(it)).map(|it| real.join(it)));
        if let Some(other) = own.iter().find_map(|path| other_log_dir(path)) {
            return Err(refuse(format!("holds {}, which belongs to no drill", other.display())));
        }
        for path in own {
            let removed =
                if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
            removed.map_err(unusable)?;
        }
        Access::Owner.create_dir(&real.join(SCRATCH)).map_err(unusable)?;
        Ok(Self { path: real, _lock: lock })
    }

    pub fn scratch_url(&self) -> String {
        format!("file://{}", self.path.join(SCRATCH).display())
    }

    /// The directory with a node's data. Its settings and its log have the same name with an extension.
    pub fn node(&self, id: i32) -> PathBuf {
        self.path.join(format!("{NODE_PREFIX}{id}"))
    }
}

/// Whether a drill makes an entry with this name.
fn is_own(name: &str) -> bool {
    let stem = name.strip_suffix(".log").or(name.strip_suffix(".properties")).unwrap_or(name);
    OWN_NAMES.contains(&name)
        || stem.strip_prefix(NODE_PREFIX).is_some_and(|id| id.parse::<u32>().is_ok())
}

/// The log directory of a cluster that is no drill, at `path` or directly below it.
fn other_log_dir(path: &Path) -> Option<PathBuf> {
    let below = names_in(path).unwrap_or_default().into_iter().map(|name| path.join(name));
    below.chain([path.to_owned()]).find(|dir| {
        let text = fs::read_to_string(dir.join("meta.properties")).unwrap_or_default();
        text.lines().filter_map(|line| line.strip_prefix("cluster.id=")).any(|id| !is_drill(id))
    })
}

fn names_in(dir: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_types::drill::cluster_id;

    #[test]
    fn a_run_removes_only_the_files_of_an_earlier_drill() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        let write_node = |id: &str| {
            fs::create_dir_all(at("node-1/data-1")).unwrap();
            fs::write(at("node-1/data-1/meta.properties"), format!("cluster.id={id}\n")).unwrap();
        };
        assert!(Folder::claim(dir.path(), &[]).is_ok());
        write_node(&cluster_id("", "monday"));
        fs::write(at("node-1.log"), "").unwrap();
        fs::write(at("node-1-backup.tar"), "").unwrap();
        assert!(Folder::claim(dir.path(), &[]).is_ok());
        let names = ["node-1", "node-1.log", "node-1-backup.tar"];
        assert_eq!(names.map(|name| at(name).exists()), [false, false, true]);

        write_node("KL2W6yYhRQqd6s_3wsecdA");
        assert!(Folder::claim(dir.path(), &[]).is_err());
        assert!(at("node-1/data-1/meta.properties").exists());
    }
}
