//! Finds the nodes' directories in a backup, and checks where a drill's directories lie.

use super::{META, METADATA, has_metadata, refusal};
use crate::{Error, system};
use headwater_log::Disk;
use headwater_log::check::log_dir_identity;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// A log directory may lie this far below the directory of a backup, as in `node-1/var/lib/headwater/data`.
const DEPTH_MAX: usize = 5;

/// The directories of each node, by `node.id`. Each of `backups` lists log directories, or directories above them.
///
/// # Errors
/// A path holds no log directory, the nodes belong to several clusters, or a metadata directory fits several nodes.
pub fn find_nodes(backups: &[Vec<PathBuf>]) -> Result<BTreeMap<i32, Vec<PathBuf>>, Error> {
    let disk = system::disk()?;
    let (mut nodes, mut clusters) = (BTreeMap::<i32, Vec<PathBuf>>::new(), BTreeSet::new());
    for roots in backups {
        let (mut log_dirs, mut of_metadata) = (Vec::new(), Vec::new());
        for dir in directories(&*disk, roots)? {
            match log_dir_identity(&*disk, &dir)? {
                Some(identity) => {
                    clusters.extend(identity.cluster_id);
                    log_dirs.push((identity.node.0, dir));
                }
                None => of_metadata.push(dir),
            }
        }
        let placed = of_metadata.into_iter().map(|dir| Ok((nearest_node(&dir, &log_dirs)?, dir)));
        let placed = placed.collect::<Result<Vec<_>, Error>>()?;
        for (node, dir) in log_dirs.into_iter().chain(placed) {
            let known = nodes.entry(node).or_default();
            if !known.contains(&dir) {
                known.push(dir);
            }
        }
    }
    if clusters.len() > 1 {
        let problem =
            format!("the backup has the clusters {}", Vec::from_iter(clusters).join(", "));
        return Err(refusal(problem, "give the directories of one cluster"));
    }
    Ok(nodes)
}

fn directories(disk: &dyn Disk, roots: &[PathBuf]) -> Result<Vec<PathBuf>, Error> {
    let mut found = Vec::new();
    for root in roots {
        let before = found.len();
        let real = fs::canonicalize(root).map_err(|it| Error::Unreadable(root.clone(), it))?;
        search(disk, real, DEPTH_MAX, &mut found)?;
        if found.len() == before {
            return Err(Error::NoIdentity(root.clone()));
        }
    }
    Ok(found)
}

fn search(
    disk: &dyn Disk,
    dir: PathBuf,
    depth: usize,
    found: &mut Vec<PathBuf>,
) -> Result<(), Error> {
    let entries = disk.list(&dir)?;
    if entries.iter().any(|entry| entry.name == META) || has_metadata(disk, &dir) {
        found.push(dir.clone());
    }
    for entry in entries.iter().filter(|entry| entry.is_folder && depth > 0) {
        if ![METADATA, "lost+found"].contains(&entry.name.as_str()) {
            search(disk, dir.join(&entry.name), depth - 1, found)?;
        }
    }
    Ok(())
}

/// A separate metadata directory names no node. It belongs to the only node below its nearest parent with any.
fn nearest_node(metadata: &Path, log_dirs: &[(i32, PathBuf)]) -> Result<i32, Error> {
    let below = |parent: &Path| -> BTreeSet<i32> {
        log_dirs.iter().filter(|(_, dir)| dir.starts_with(parent)).map(|(node, _)| *node).collect()
    };
    let mut nodes = metadata.ancestors().map(below).find(|it| !it.is_empty()).unwrap_or_default();
    nodes.pop_first().filter(|_| nodes.is_empty()).ok_or_else(|| {
        let problem = format!("the node of the metadata in {} is unknown", metadata.display());
        refusal(problem, "give each node's directories in one --backup, separated by commas")
    })
}

/// Whether one path lies in the other. They need not exist.
pub fn overlaps(one: &Path, other: &Path) -> bool {
    let (one, other) = (resolved(one), resolved(other));
    one.starts_with(&other) || other.starts_with(&one)
}

/// The absolute path, without symbolic links as far as it exists.
fn resolved(path: &Path) -> PathBuf {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let through =
        |parent: &Path| Some(fs::canonicalize(parent).ok()?.join(path.strip_prefix(parent).ok()?));
    path.ancestors().find_map(through).unwrap_or_else(|| path.clone())
}

/// Refuses a target that overlaps a backup or another target, or lies in any broker's log directory.
pub(super) fn check_targets(targets: &[PathBuf], backups: &[PathBuf]) -> Result<(), Error> {
    for (index, target) in targets.iter().enumerate() {
        let mut others = backups.iter().chain(targets.iter().take(index));
        let real = resolved(target);
        let in_log_dir = real.ancestors().skip(1).find(|parent| parent.join(META).exists());
        if let Some(other) = others.find(|it| overlaps(it, target)).map(|it| &**it).or(in_log_dir) {
            let problem = format!("{} overlaps {}", target.display(), other.display());
            return Err(refusal(problem, "give the drill directories of its own"));
        }
    }
    Ok(())
}
