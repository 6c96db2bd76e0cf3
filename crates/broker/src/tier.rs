//! Gives `headwater-tiering` the broker's threads, clock and controller.

use crate::clock::Clock;
use crate::options::BrokerOptions;
use crate::shared::Shared;
use headwater_client::{Address, AdminClient, ClientConfig};
use headwater_metadata::command::{Command, CommandOutcome};
use headwater_node::{Node, Now, Outbox};
use headwater_tiering::{Host, Runtime};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

pub(crate) use headwater_tiering::{Bucket, Tier};

const BACKUP_CLIENT_ID: &str = "headwater-backup";
const BACKUP_CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Validates the object store's settings as startup does, without contacting the store.
///
/// # Errors
/// The error with which a start would fail.
pub fn check_store_settings(options: &BrokerOptions) -> Result<(), String> {
    Bucket::open(&options.server, options.open_cloud_store).map(drop)
}

impl Host for Shared {
    fn node(&self) -> &Arc<Node> {
        &self.node
    }

    fn deliver(self: Arc<Self>, out: &mut Outbox) {
        Shared::deliver(&self, out);
    }

    fn submit(self: Arc<Self>, command: Command, reply: Box<dyn FnOnce(CommandOutcome) + Send>) {
        let Some(controller) = self.controller.get() else { return };
        let weak = Arc::downgrade(&self);
        let reply = move |outcome: CommandOutcome| {
            if let Some(shared) = weak.upgrade() {
                shared.applier.then(move || reply(outcome));
            }
        };
        controller.submit_to_leader(command, Box::new(reply));
    }

    fn should_log(&self, kind: &str) -> bool {
        self.warning_limiter.should_log(kind, self.clock.monotonic_ms())
    }

    fn set_fatal_error(&self, why: &'static str) {
        Shared::set_fatal_error(self, why);
    }

    fn disk_ids(&self) -> Vec<String> {
        let dirs = self.node.server().log_dirs.iter();
        dirs.filter_map(|dir| file_id(&dir.join("meta.properties"))).collect()
    }
}

/// A file's inode and birth time, which no copy of it keeps. The device is left out, because its number changes when a
/// volume is attached again.
fn file_id(path: &Path) -> Option<String> {
    let metadata = std::fs::metadata(path).ok()?;
    let born = metadata.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    Some(format!("{}-{}", metadata.ino(), born.unwrap_or_default().as_nanos()))
}

/// Runs the jobs of tiered storage on threads of their own.
pub(crate) struct Threads(pub Clock);

impl Runtime for Threads {
    fn now(&self) -> Now {
        self.0.now()
    }

    fn monotonic_ms(&self) -> u64 {
        self.0.monotonic_ms()
    }

    fn seed(&self) -> u64 {
        headwater_client::environment::seed()
    }

    fn has_threads(&self) -> bool {
        true
    }

    fn spawn(&self, work: Box<dyn FnOnce() + Send>) -> io::Result<()> {
        std::thread::Builder::new().name("headwater-tier".to_owned()).spawn(work).map(drop)
    }

    fn sleep(&self, time: Duration) {
        std::thread::park_timeout(time);
    }

    fn wait(&self, timeout: Duration, poll: &mut dyn FnMut(Duration) -> bool) {
        poll(timeout);
    }
}

/// Starts the thread that saves topics, schemas and offsets in the store. It ends by itself when the broker stops.
pub(crate) fn start_backups(shared: &Arc<Shared>) -> io::Result<()> {
    if !shared.tier.has_store() {
        return Ok(());
    }
    let (tier, node) = (Arc::clone(&shared.tier), Arc::downgrade(&shared.node));
    let security = shared.peer_security.brokers.clone();
    let connect = move || -> Result<AdminClient, String> {
        let address = node.upgrade().and_then(|node| node.address_of(node.me()));
        let (host, port) = address.ok_or("this broker has no address for other brokers")?;
        let config = ClientConfig::new(vec![Address { host, port }]).client_id(BACKUP_CLIENT_ID);
        Ok(AdminClient::with_security(config.call_timeout(BACKUP_CALL_TIMEOUT), security.clone()))
    };
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_io().enable_time().build()?;
    let run = move || {
        runtime.block_on(tier.save_backups(connect));
        runtime.shutdown_background();
    };
    std::thread::Builder::new().name("headwater-backup".to_owned()).spawn(run).map(drop)
}
