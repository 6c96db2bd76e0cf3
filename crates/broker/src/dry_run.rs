//! A dry run of startup: reports what would prevent a start on a broker's log directories, without changing them.
//!
//! A real startup writes to disk when it claims new directories and recovers the metadata. So the dry run uses an
//! in-memory copy of what startup reads: each log directory's listing and small files, each partition's identity, and
//! the metadata log. Topic data is not copied.

use crate::acceptor::bind;
use crate::log_dir_check;
use crate::metadata::{controller_options, is_alone};
use crate::min_isr;
use crate::start::{StartError, endpoints, open_log_dirs, random_u64};
use headwater_controller::rehearsal::{self, LastKnown};
use headwater_controller::storage::{METADATA_TOPIC, RAFT_STATE_FILE};
use headwater_controller::{ControllerHandle, VoterStatus};
use headwater_log::{
    Disk, DiskError, DiskOptions, LogDirError, MemoryDisk, OpenMode, RealDisk, read_whole,
};
use headwater_metadata::config::{Layers, ServerConfig, lowered_settings};
use headwater_metadata::image::{Endpoint, Image, delta};
use headwater_node::authorizer::AllowAll;
use headwater_node::quorum::NoQuorum;
use headwater_node::{Node, NodeStart, Outbox, start};
use headwater_types::BrokerId;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The largest file whose content the dry run copies; larger files are copied as empty. The only larger file that
/// startup reads is the journal, and a broker can start without it.
const SMALL_FILE_BYTES_MAX: u64 = 1024 * 1024;
/// The file that says which topic a partition belongs to.
const PARTITION_IDENTITY: &str = "partition.metadata";

/// The findings of [`check_start`] about a node that can start.
#[derive(Debug)]
#[non_exhaustive]
pub struct StartCheck {
    /// The addresses that the node will advertise to clients and other nodes.
    pub advertised: Vec<Endpoint>,
    /// The voters as this node last knew them. Empty if it has joined no quorum.
    pub voters: Vec<BrokerId>,
    /// The warnings that the node will report at startup, each with its remedy.
    pub warnings: Vec<String>,
}

/// Checks whether the node could start, as far as this machine can tell: [`check_log_dirs`], the roles, and the
/// listeners' IP addresses. Changes nothing on disk and contacts no other node. A port in use is no error, because the
/// node may be running.
///
/// # Errors
/// The error with which a start would fail.
pub fn check_start(server: &ServerConfig) -> Result<StartCheck, StartError> {
    check_hosts(server)?;
    let (node, known, of_folders) = dry_run_on_copy(server)?;
    if !server.is_controller() && known.as_ref().is_some_and(|known| known.is_voter) {
        let me = server.node_id;
        return Err(StartError::CannotJoin(format!(
            "node {me} is a voter by its own metadata, and process.roles lacks controller: keep that role until \
             `headwater quorum remove {me}` has succeeded while this node runs"
        )));
    }
    let mut warnings = start::missing_copies(&node);
    warnings.extend(of_folders);
    warnings.extend(min_isr::ignored(server, &node.view().image));
    let lowered = lowered_settings(Layers::at_start(server));
    warnings.extend(lowered.iter().filter(|one| one.is_set).map(ToString::to_string));
    let mut advertised = server.advertised_listeners.clone();
    advertised
        .extend(server.advertised_controller.clone().filter(|_| server.uses_quorum_network()));
    let voters = known.iter().flat_map(|known| &known.quorum.voters).map(VoterStatus::node);
    Ok(StartCheck { advertised: endpoints(&advertised, &[]), voters: voters.collect(), warnings })
}

/// Checks that this machine has the addresses on which the node must listen.
fn check_hosts(server: &ServerConfig) -> Result<(), StartError> {
    let needs_quorum = !server.is_broker() || server.names_other_controllers();
    let controllers = server.controller_listeners.iter().filter(|_| needs_quorum);
    let listeners = server.listeners.iter().chain(controllers).map(|one| (&*one.name, &one.host));
    for (name, host) in
        listeners.chain(server.metrics_listener.iter().map(|one| ("metrics", &one.host)))
    {
        // Check only literal IP addresses, because a host name may not resolve until the node's container runs.
        if host.parse::<std::net::IpAddr>().is_ok() {
            bind(name, host, 0, 1)?;
        }
    }
    Ok(())
}

/// Checks that startup would accept the configured log directories: that they belong to this node and to one cluster,
/// and, on a single node, that they hold everything that the metadata lists. It changes nothing on disk, so a broker
/// may be running on them.
///
/// # Errors
/// The error with which a start would fail.
pub fn check_log_dirs(server: &ServerConfig) -> Result<(), StartError> {
    dry_run_on_copy(server).map(drop)
}

/// Does a dry run of startup on an in-memory copy of the log directories. Also returns the warning from the check of
/// the real directories, if any.
fn dry_run_on_copy(
    server: &ServerConfig,
) -> Result<(Node, Option<LastKnown>, Option<String>), StartError> {
    let options = DiskOptions { threads: 1, ..DiskOptions::default() };
    let disk = RealDisk::start(options).map_err(StartError::Thread)?;
    let warning = log_dir_check::check(server, &disk)?;
    // Make the paths absolute, because the in-memory copy has no working directory.
    let mut server = server.clone();
    for dir in server.log_dirs.iter_mut().chain([&mut server.metadata_log_dir]) {
        *dir = std::path::absolute(&dir).unwrap_or_else(|_| dir.clone());
    }
    let copy = copy_for_start(&disk, &server).map_err(LogDirError::from)?;
    let (node, known) = dry_run(Arc::new(server), Arc::new(copy))?;
    Ok((node, known, warning))
}

/// Runs the startup steps that come before the partition logs are opened.
fn dry_run(
    server: Arc<ServerConfig>,
    disk: Arc<dyn Disk>,
) -> Result<(Node, Option<LastKnown>), StartError> {
    let (dirs, cluster_id) = open_log_dirs(&server, &disk)?;
    let node = Node::new(NodeStart {
        me: server.node_id,
        server: Arc::clone(&server),
        folders: dirs,
        authorizer: Arc::new(AllowAll),
        quorum: Arc::new(NoQuorum),
        seed: random_u64()?,
    });
    let options = controller_options(&server, &disk, &cluster_id);
    let (image, known) = if server.uses_quorum_network() {
        let known = rehearsal::dry_run(options)
            .map_err(|error| StartError::CannotJoin(error.to_string()))?;
        let Some(known) = known else { return Ok((node, None)) };
        (Arc::clone(&known.image), Some(known))
    } else {
        let (controller, thread) = ControllerHandle::start_unlocked(options, Box::new(|_| {}))?;
        let image = controller.image();
        controller.shutdown();
        thread.join().map_err(|_| StartError::Panicked)?;
        (image, None)
    };
    // Apply the metadata, but discard the outbox, because a dry run must not run the work that the node queues there.
    node.apply_image(Arc::clone(&image), &delta(&Image::default(), &image), &mut Outbox::new());
    if server.is_broker() && known.as_ref().is_none_or(|known| is_alone(&node, &known.quorum)) {
        start::check_directories(&node)?;
    }
    start::adopt_cluster(&node, cluster_id)?;
    Ok((node, known))
}

fn copy_for_start(disk: &dyn Disk, server: &ServerConfig) -> Result<MemoryDisk, DiskError> {
    let copy = MemoryDisk::new();
    let mut dirs: Vec<&PathBuf> = server.log_dirs.iter().collect();
    if !dirs.contains(&&server.metadata_log_dir) {
        dirs.push(&server.metadata_log_dir);
    }
    for dir in dirs {
        copy_dir(disk, &copy, dir)?;
    }
    Ok(copy)
}

fn copy_dir(disk: &dyn Disk, copy: &MemoryDisk, dir: &Path) -> Result<(), DiskError> {
    let entries = match disk.list(dir) {
        // A missing directory is no error, because startup would create it.
        Err(error) if error.is_not_found() => return Ok(()),
        entries => entries?,
    };
    copy.create_folder(dir)?;
    for entry in entries {
        let path = dir.join(&entry.name);
        if !entry.is_folder {
            match is_read(&entry.name) && entry.length <= SMALL_FILE_BYTES_MAX {
                true => copy_file(disk, copy, &path)?,
                false => write(copy, &path, &[])?,
            }
            continue;
        }
        copy.create_folder(&path)?;
        if entry.name != format!("{METADATA_TOPIC}-0") {
            if may_be_partition(&entry.name) {
                copy_file(disk, copy, &path.join(PARTITION_IDENTITY))?;
            }
            continue;
        }
        // Copy the Raft state first. A running broker may commit meanwhile, and the copied log must reach the copied
        // commit index.
        copy_file(disk, copy, &path.join(RAFT_STATE_FILE))?;
        for file in
            disk.list(&path)?.iter().filter(|file| !file.is_folder && file.name != RAFT_STATE_FILE)
        {
            copy_file(disk, copy, &path.join(&file.name))?;
        }
    }
    Ok(())
}

/// Whether startup reads this file of a log directory. Other files may belong to another user and be unreadable.
fn is_read(name: &str) -> bool {
    name == "meta.properties" || name.starts_with('.') || name.ends_with("-checkpoint")
}

/// Whether a directory is named like a partition. This excludes directories such as `lost+found`, which may be
/// unreadable.
fn may_be_partition(name: &str) -> bool {
    name.rsplit_once('-').is_some_and(|(_, number)| number.parse::<u32>().is_ok())
}

/// Copies a file's current content. Skips a file that has been deleted meanwhile.
fn copy_file(disk: &dyn Disk, copy: &MemoryDisk, path: &Path) -> Result<(), DiskError> {
    match read_whole(disk, path, u64::MAX)? {
        Some(content) => write(copy, path, &content),
        None => Ok(()),
    }
}

fn write(copy: &MemoryDisk, path: &Path, content: &[u8]) -> Result<(), DiskError> {
    copy.open(path, OpenMode::Create)?.write_at(&[content], 0)
}
