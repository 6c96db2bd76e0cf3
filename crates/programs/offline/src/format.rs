//! Makes an empty folder a log folder.

use crate::locks::{LOCK, lock};
use crate::{Error, system};
use headwater_log::check::log_dir_identity;
use headwater_log::{Disk, DiskTask, LogDir, LogDirOptions, write_whole_durably};
use headwater_metadata::config::FirstUser;
use headwater_types::{BrokerId, DirectoryId};
use serde::Serialize;
use std::path::Path;

/// The `node.id` of a broker that sets none.
const DEFAULT_NODE: BrokerId = BrokerId(1);

const META: &str = "meta.properties";

/// The identity that a folder gets.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The broker's `node.id`. By default it is the one that the folder names, else 1.
    pub node: Option<BrokerId>,
    /// The id of a lost folder that this one replaces. Its partitions start empty.
    pub directory_id: Option<DirectoryId>,
    users: Vec<FirstUser>,
}

impl Options {
    /// Adds a user that a new cluster begins with: `SCRAM-SHA-256=[name=alice,password=secret]`.
    ///
    /// # Errors
    /// The text does not have the syntax of `kafka-storage --add-scram`.
    pub fn add_scram(&mut self, text: &str) -> Result<(), &'static str> {
        self.users.push(text.parse()?);
        Ok(())
    }
}

/// Formats a folder that is missing, or holds no log.
///
/// # Errors
/// The folder is in use, holds logs, or has served another node.
pub fn run(folder: &Path, options: &Options) -> Result<Report, Error> {
    let disk = system::disk()?;
    let named = log_dir_identity(&*disk, folder)?.map(|identity| identity.node);
    let known = options.node.or(named);
    let node = known.unwrap_or(DEFAULT_NODE);
    if named.is_some_and(|named| named != node) {
        undo_format(&*disk, folder)?;
    }
    let id = options.directory_id.map_or_else(system::random_id, Ok)?;
    LogDir::format(&*disk, folder, LogDirOptions::new(node, None, id))?;
    if !options.users.is_empty() {
        let users = options.users.iter().map(|user| Ok(user.derive(&system::random_id()?.0)));
        let bytes = FirstUser::to_file(users.collect::<Result<_, Error>>()?);
        write_whole_durably(&*disk, &folder.join(FirstUser::FILE), &bytes)?;
    }
    Ok(Report {
        folder: folder.display().to_string(),
        node_id: node.0,
        directory_id: id.to_string(),
        is_node_assumed: known.is_none(),
    })
}

/// A formatted folder.
#[derive(Debug, Serialize)]
pub struct Report {
    /// Its path.
    pub folder: String,
    /// Its node.
    pub node_id: i32,
    /// Its `directory.id`.
    pub directory_id: String,
    /// Neither the caller nor the folder has named the node.
    #[serde(skip)]
    pub is_node_assumed: bool,
}

/// Removes the identity of a folder that was only formatted, so that a wrong node can be corrected.
fn undo_format(disk: &dyn Disk, folder: &Path) -> Result<(), Error> {
    let _lock = lock(disk, folder)?;
    let is_of_format = |name: &str| {
        name.starts_with(LOCK) || [META, FirstUser::FILE, "lost+found"].contains(&name)
    };
    let has_cluster = log_dir_identity(disk, folder)?.is_some_and(|own| own.cluster_id.is_some());
    if !has_cluster && disk.list(folder)?.iter().all(|entry| is_of_format(&entry.name)) {
        disk.run(&DiskTask::Unlink(folder.join(META)))?;
    }
    Ok(())
}
