//! Collects a new cluster's initial SCRAM users from formatted log directories and from the settings.

use crate::start::StartError;
use headwater_log::LogDirError;
use headwater_metadata::config::{FirstUser, ServerConfig};
use headwater_metadata::extension::ScramChange;
use headwater_node::Node;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;
use std::path::Path;

const FILE_BYTES_MAX: u64 = 16 << 20;
const SALT_BYTES: usize = 16;

/// Collects the initial users and derives their keys. A later entry replaces an earlier one.
pub(crate) fn gather(server: &ServerConfig) -> Result<Vec<ScramChange>, StartError> {
    let mut users = Vec::new();
    let dirs: BTreeSet<_> = server.log_dirs.iter().chain([&server.metadata_log_dir]).collect();
    // Skip an unreadable directory here. Startup deals with it when it opens the directory.
    for file in dirs.iter().map(|dir| dir.join(FirstUser::FILE)).filter(|file| file.is_file()) {
        users.extend(read(&file).map_err(|reason| {
            let problem = format!(
                "{reason}; remove the file, and give a new cluster its users with --add-scram"
            );
            LogDirError::Foreign { file, problem }
        })?);
    }
    for user in server.first_users() {
        let mut salt = [0; SALT_BYTES];
        getrandom::fill(&mut salt)?;
        users.push(user.derive(&salt));
    }
    Ok(users)
}

fn read(path: &Path) -> Result<Vec<ScramChange>, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(|error| error.to_string())?;
    FirstUser::from_file(&bytes).ok_or_else(|| "it is damaged".to_owned())
}

/// Warns about SCRAM users from `--add-scram` that do not exist in the cluster. The node must have current metadata.
pub(crate) fn warn_of_missing(node: &Node) {
    for ScramChange { user, hash, .. } in &node.server().first_credentials {
        if node.view().image.scram(*hash, user).is_none() {
            tracing::warn!(
                user,
                mechanism = hash.name(),
                "the cluster lacks a user of --add-scram, which counts only on the controller that begins a cluster; \
                 `headwater user` adds users later"
            );
        }
    }
}
