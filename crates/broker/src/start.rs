//! The steps that turn options into a running broker.

use crate::acceptor::{BoundListener, ListenError, bind};
use crate::applier::Applier;
use crate::clock::Clock;
use crate::command_budget::CommandBudget;
use crate::connection_memory::ConnectionMemory;
use crate::connection_quotas::ConnectionQuotas;
use crate::frame_budget::FrameBudget;
use crate::hanging_disks::HangingDisks;
use crate::idleness::Idleness;
use crate::jobs::{JobOptions, JobPool};
use crate::latency::Latencies;
use crate::log_dir_check;
use crate::logins::Logins;
use crate::mailbox::Mailbox;
use crate::mirror::Mirrors;
use crate::options::BrokerOptions;
use crate::peers::Peers;
use crate::schemas::{self, Lookups};
use crate::security::Certificates;
use crate::shared::Shared;
use crate::tier::{Bucket, Threads, Tier};
use crate::timers::Timers;
use crate::trust::PeerSecurity;
use crate::warning_limiter::WarningLimiter;
use crate::worker::WorkerState;
use headwater_log::{Disk, DiskOptions, LogDir, LogDirError, LogDirOptions, RealDisk};
use headwater_metadata::config::{
    BrokerConfig, Layers, Listener, MetricsListener, ServerConfig, lowered_settings,
};
use headwater_metadata::image::{Endpoint, SecurityProtocol};
use headwater_node::quorum::QuorumSource;
use headwater_node::start::{self, OpenLogDirsError, OpenedLogDirs};
use headwater_node::{BrokerLogDir, CLEANERS_MAX, Node, NodeStart};
use headwater_types::Uuid;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock, Weak};
use thiserror::Error;

/// The thread pool for jobs that may block, such as deleting directories and measuring their size.
const JOBS: JobOptions = JobOptions { threads: 1, name: "headwater-job", queued_max: 1024 };
/// The thread pool for opening logs, which reads a lot after a crash. Its queue has no limit, because a full queue
/// would run the task on a worker. Each partition queues at most one task.
const OPENING: JobOptions =
    JobOptions { threads: 4, name: "headwater-open", queued_max: usize::MAX };
/// The number of threads for background disk operations. Each log directory adds one more thread for its group commits.
const DISK_THREADS: usize = 2;
/// The thread pool for moving replicas between log directories. Each move queues one task at a time.
const MOVING: JobOptions =
    JobOptions { threads: 1, name: "headwater-move", queued_max: usize::MAX };
/// The thread pool for log compaction, whose tasks are queued one after the other.
const CLEANING: JobOptions =
    JobOptions { threads: CLEANERS_MAX, name: "headwater-clean", queued_max: usize::MAX };
/// The maximum number of worker threads. No measurement has shown a benefit from more.
const WORKERS_MAX: usize = 64;

/// Why a broker does not start.
#[derive(Debug, Error)]
pub enum StartError {
    /// A listener cannot be opened.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The log directories cannot be used.
    #[error(transparent)]
    Folders(#[from] OpenLogDirsError),
    /// A log directory cannot be written.
    #[error(transparent)]
    Folder(#[from] LogDirError),
    /// The metadata cannot be read or written.
    #[error("the metadata cannot be used: {0}")]
    Controller(#[from] headwater_controller::StartError),
    /// The controller cannot take part in its quorum.
    #[error(transparent)]
    Quorum(#[from] headwater_controller::MemberError),
    /// The broker hit a fatal error before it had joined its cluster.
    #[error("{0}")]
    CannotJoin(String),
    /// The broker was stopped before it had joined its cluster.
    #[error("the broker was stopped before it had joined its cluster")]
    Abandoned,
    /// The controller rejected this broker.
    #[error("the cluster refuses this broker: {0}")]
    Refused(headwater_metadata::command::CommandError),
    /// The temporary directory cannot be created.
    #[error("the temporary directory cannot be made: {0}")]
    Temporary(#[source] std::io::Error),
    /// A thread or its runtime cannot be started.
    #[error("a thread cannot be started: {0}")]
    Thread(#[source] std::io::Error),
    /// The operating system's random number source failed.
    #[error("the system gives no random numbers: {0}")]
    Random(#[from] getrandom::Error),
    /// A thread of the broker has panicked, which is a bug.
    #[error("a thread of the broker has panicked")]
    Panicked,
}

/// The information that the `Broker` handle keeps about a running broker.
#[derive(Debug)]
pub(crate) struct StartedBroker {
    pub addresses: Vec<(String, SocketAddr)>,
    pub metrics: Option<SocketAddr>,
    pub log_dirs: Vec<PathBuf>,
    pub cluster_id: String,
    /// The broker's shared state. This weak reference cannot be upgraded once the broker has stopped.
    pub shared: Weak<Shared>,
    /// The temporary data directory, if any. It is deleted when the `Broker` handle is dropped.
    pub temporary: Option<tempfile::TempDir>,
}

/// The parts of a broker before its threads run.
pub(crate) struct PreparedBroker {
    pub shared: Arc<Shared>,
    pub listeners: Vec<BoundListener>,
    /// The listener for metrics and health checks, if enabled.
    pub admin: Option<BoundListener>,
    /// The controller's listeners for other nodes, if any. The first is advertised.
    pub controller_listeners: Vec<BoundListener>,
    /// Whether this node uses the metadata quorum's network: it connects to other controllers, or accepts connections
    /// from other nodes.
    pub is_member: bool,
    pub endpoints: Vec<Endpoint>,
    /// The cluster id to use, unless the metadata already has a different one.
    pub cluster_id: String,
    /// A random id that identifies this run of the broker process.
    pub incarnation_id: Uuid,
    pub server: Arc<ServerConfig>,
    pub disk: Arc<dyn Disk>,
    pub temporary: Option<tempfile::TempDir>,
}

/// Opens the log directories and listeners, and builds the node. Blocks on disk I/O.
pub(crate) fn prepare(
    options: &BrokerOptions,
    quorum: Arc<dyn QuorumSource>,
    in_use: std::sync::mpsc::Sender<()>,
) -> Result<PreparedBroker, StartError> {
    let mut server = options.server.clone();
    let temporary = match options.temporary {
        true => Some(tempfile::tempdir().map_err(StartError::Temporary)?),
        false => None,
    };
    if let Some(log_dir) = &temporary {
        server.log_dirs = vec![log_dir.path().to_owned()];
        server.metadata_log_dir = log_dir.path().to_owned();
    }
    server.first_credentials = crate::first_users::gather(&server)?;
    let server = Arc::new(server);
    let certificates = Certificates::load(&server).map_err(StartError::CannotJoin)?;
    certificates.warnings(&server).iter().for_each(|text| tracing::warn!("{text}"));
    let lowered = lowered_settings(Layers::at_start(&server));
    lowered.iter().filter(|one| one.is_set).for_each(|setting| tracing::warn!("{setting}"));
    let logins = Logins::new(&server).map_err(StartError::CannotJoin)?;
    let peer_security =
        PeerSecurity::new(&server, &certificates, &logins).map_err(StartError::CannotJoin)?;
    schemas::checked_settings(&server).map_err(StartError::CannotJoin)?;
    let bucket = Bucket::open(&server, options.open_cloud_store).map_err(StartError::CannotJoin)?;
    peer_security.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    // Bind the ports first, so that a broker that cannot listen writes nothing to disk.
    let backlog = BrokerConfig::resolve(Layers::at_start(&server)).socket_listen_backlog_size;
    let listeners = server
        .listeners
        .iter()
        .map(|listener| bind(&listener.name, &listener.host, listener.port, backlog))
        .collect::<Result<Vec<_>, _>>()?;
    let admin = server
        .metrics_listener
        .as_ref()
        .map(|listener| open_admin(&server, listener))
        .transpose()?;
    let controller_listeners = open_controller_listeners(&server, backlog)?;
    let is_member = !controller_listeners.is_empty() || !server.is_controller();
    let clock = Clock::start(Arc::clone(&options.faults.ahead_ms));
    let completes_to: Arc<OnceLock<Weak<Shared>>> = Arc::new(OnceLock::new());
    let disk: Arc<dyn Disk> = Arc::new(
        RealDisk::start(DiskOptions {
            threads: DISK_THREADS + server.log_dirs.len(),
            sink: crate::commits::completion_sink(Arc::clone(&completes_to)),
            ..DiskOptions::default()
        })
        .map_err(StartError::Thread)?
        .with_clock(std::time::Instant::now),
    );
    let disk = match &options.wrap_disk {
        Some(wrap) => wrap(disk),
        None => disk,
    };
    // Do these fallible steps before opening the log directories. Once the directories are open, a failed start must
    // restore their previous state.
    let start_jobs = |options| JobPool::start(options).map_err(StartError::Thread);
    let (jobs, opening) = (start_jobs(JOBS)?, start_jobs(OPENING)?);
    let (moving, cleaning) = (start_jobs(MOVING)?, start_jobs(CLEANING)?);
    let (seed, incarnation_id) = (random_u64()?, random_uuid()?);
    if let Some(warning) = log_dir_check::check(&server, &*disk)? {
        tracing::warn!("{warning}");
    }
    let (log_dirs, cluster_id) = open_log_dirs(&server, &disk)?;
    log_dir_check::close_to_others(&server, &*disk);
    for log_dir in &log_dirs {
        log_replay(log_dir.storage());
    }
    let workers = worker_count(&server);
    let node = Node::new(NodeStart {
        me: server.node_id,
        server: Arc::clone(&server),
        folders: log_dirs,
        authorizer: Arc::clone(&options.authorizer),
        quorum,
        seed,
    });
    node.memory().watch_machine(headwater_settings::free_machine_bytes);
    let clock = clock.steadied_by(&node);
    let settings = Arc::clone(&node.view().settings);
    let budget = FrameBudget::new(node.memory());
    let connection_memory = ConnectionMemory::new(node.memory(), settings.connection_memory_bytes);
    let command_budget = CommandBudget::new(node.memory());
    let shared = Arc::new_cyclic(|shared| Shared {
        tier: Tier::new(
            Weak::<Shared>::clone(shared),
            Arc::new(Threads(clock.clone())),
            settings,
            bucket,
        ),
        node: Arc::new(node),
        clock,
        faults: Arc::clone(&options.faults),
        workers: (0..workers).map(|index| Arc::new(WorkerState::new(index).into())).collect(),
        mailboxes: (0..workers).map(|_| Arc::new(Mailbox::default())).collect(),
        loads: (0..workers).map(|_| AtomicUsize::new(0)).collect(),
        latencies: (0..workers).map(|_| Latencies::default()).collect(),
        idleness: Idleness::default(),
        controller: OnceLock::new(),
        applier: Applier::default(),
        disks: HangingDisks::default(),
        has_started: AtomicBool::new(false),
        jobs,
        moving,
        cleaning,
        opening,
        certificates,
        logins,
        schema_lookups: Lookups::default(),
        mirrors: Mirrors::default(),
        budget,
        connection_memory,
        command_budget,
        connection_quotas: ConnectionQuotas::default(),
        timers: Timers::default(),
        peers: Peers::default(),
        peer_security,
        refused_connections: AtomicU64::new(0),
        failed_auto_creations: AtomicU64::new(0),
        warning_limiter: WarningLimiter::default(),
        fatal: OnceLock::new(),
        has_failed: Default::default(),
        log_dir_failed: Default::default(),
        metadata_applied: Default::default(),
        _in_use: in_use,
    });
    *shared.faults.broker.lock() = Arc::downgrade(&shared);
    shared.node.set_remote_tier(Arc::clone(&shared.tier) as _);
    // Tell the disk where to deliver its completions. The reference is weak, so the disk does not keep the broker
    // alive.
    let _ = completes_to.set(Arc::downgrade(&shared));
    let endpoints = endpoints(&server.advertised_listeners, &listeners);
    Ok(PreparedBroker {
        shared,
        listeners,
        admin,
        controller_listeners,
        is_member,
        endpoints,
        cluster_id,
        incarnation_id,
        server,
        disk,
        temporary,
    })
}

/// Opens the controller listeners. If that fails, a broker whose settings name no other controllers starts without
/// them.
fn open_controller_listeners(
    server: &ServerConfig,
    backlog: i32,
) -> Result<Vec<BoundListener>, ListenError> {
    let listeners = server.controller_listeners.iter().filter(|_| server.uses_quorum_network());
    let loopback = server.controller_loopback();
    match listeners
        .map(|one| bind(&one.name, loopback.unwrap_or(&one.host), one.port, backlog))
        .collect()
    {
        Err(error) if server.is_broker() && !server.names_other_controllers() => {
            tracing::warn!(%error, "the controller listener stays closed, so no other node can join this one");
            Ok(Vec::new())
        }
        opened => opened,
    }
}

/// Opens the metrics port. If `metrics.listener` is not set and the default port is in use, for example by another
/// broker, falls back to any free port.
fn open_admin(
    server: &ServerConfig,
    listener: &MetricsListener,
) -> Result<BoundListener, ListenError> {
    let opened = crate::admin::open(&listener.host, listener.port);
    let is_chosen = server.given().contains_key("metrics.listener");
    match opened {
        Err(error) if error.source.kind() == ErrorKind::AddrInUse && !is_chosen => {
            let free = crate::admin::open(&listener.host, 0)?;
            tracing::warn!(
                wanted = error.address,
                taken = %free.address,
                "another program has the default port for metrics, a free one was taken: set \
                 metrics.listener to have the same one each time"
            );
            Ok(free)
        }
        opened => opened,
    }
}

fn worker_count(server: &ServerConfig) -> usize {
    let cores = || std::thread::available_parallelism().map_or(1, usize::from);
    server.worker_threads.unwrap_or_else(cores).clamp(1, WORKERS_MAX)
}

/// Logs a log directory's damaged files, and its journal replay after a crash.
fn log_replay(folder: &LogDir) {
    for name in folder.damaged_files() {
        tracing::error!(
            file = %folder.path().join(name).display(),
            "a file is damaged; check the disk. Replicas in its directory catch up with the others before they lead. A partition \
             without other replicas may lack its newest records, or serve deleted records again"
        );
    }
    let headwater_log::ReplaySummary { frames, partitions, restored_bytes } = folder.replayed();
    if frames > 0 && folder.clean_shutdown().is_none() {
        tracing::info!(
            folder = %folder.path().display(),
            frames,
            partitions,
            restored_bytes,
            "the journal of a directory was read after a crash"
        );
    }
}

/// Opens every log directory. Generates a cluster id if neither they nor the settings have one.
pub(crate) fn open_log_dirs(
    server: &ServerConfig,
    disk: &Arc<dyn Disk>,
) -> Result<(Vec<Arc<BrokerLogDir>>, String), StartError> {
    let mut ids = Vec::new();
    for _ in &server.log_dirs {
        ids.push(random_uuid()?);
    }
    let mut ids = ids.into_iter();
    let OpenedLogDirs { folders: log_dirs, cluster_id } =
        start::open_log_dirs(server, disk, || {
            LogDirOptions::new(server.node_id, None, ids.next().unwrap_or(Uuid::ZERO))
        })?;
    let cluster_id = match (cluster_id, &server.cluster_id) {
        (Some(id), wanted) => {
            if let Some(wanted) = wanted.as_ref().filter(|wanted| **wanted != id) {
                tracing::warn!(id, wanted, "the cluster exists and keeps its id");
            }
            id
        }
        (None, Some(wanted)) => wanted.clone(),
        (None, None) => random_uuid()?.to_string(),
    };
    Ok((log_dirs, cluster_id))
}

/// The endpoints to advertise. The bound port replaces port 0, and this machine's name replaces an empty host.
pub(crate) fn endpoints(advertised: &[Listener], bound: &[BoundListener]) -> Vec<Endpoint> {
    advertised
        .iter()
        .map(|advertised| {
            let listener = bound.iter().find(|one| *one.name == *advertised.name);
            let port = match advertised.port {
                0 => listener.map_or(0, |one| one.address.port()),
                port => port,
            };
            let host = match advertised.host.as_str() {
                "" => this_host(),
                host => host.to_owned(),
            };
            Endpoint {
                name: Arc::from(advertised.name.as_str()),
                host: Arc::from(host),
                port,
                security_protocol: SecurityProtocol::from_code(i32::from(
                    advertised.security_protocol.id(),
                ))
                .unwrap_or(SecurityProtocol::Plaintext),
            }
        })
        .collect()
}

/// This machine's host name, or `localhost` if it has none.
fn this_host() -> String {
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    if name.is_empty() { "localhost".to_owned() } else { name }
}

fn random_uuid() -> Result<Uuid, getrandom::Error> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)?;
    Ok(Uuid::from_random(bytes))
}

pub(crate) fn random_u64() -> Result<u64, getrandom::Error> {
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes)?;
    Ok(u64::from_le_bytes(bytes))
}
