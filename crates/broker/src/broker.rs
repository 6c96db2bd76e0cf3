//! The handle by which a program starts and stops a broker.

use crate::control;
use crate::mailbox::Message;
use crate::options::BrokerOptions;
use crate::start::{StartError, StartedBroker};
use crate::testing::verify_log_dir;
use headwater_metadata::image::Image;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use thiserror::Error;
use tokio::sync::oneshot;

/// A broker did not shut down cleanly. Acknowledged data is still safe, because the next start recovers as after a
/// crash.
#[derive(Debug, Error)]
pub enum StopError {
    /// A log directory could not be closed cleanly.
    #[error("the logs could not be closed cleanly: {0}")]
    Close(#[from] headwater_log::LogDirError),
    /// A thread of the broker has panicked, which is a bug.
    #[error("a thread of the broker has panicked")]
    Panicked,
    /// The broker stopped itself after a fatal error.
    #[error("the broker could not continue: {cause}")]
    Died {
        /// A description of the fatal error.
        cause: String,
    },
}

/// A broker whose startup is in progress. Dropping it stops the parts that already run.
struct Starting {
    ready: oneshot::Receiver<Result<StartedBroker, StartError>>,
    stop: Option<oneshot::Sender<()>>,
    ended: Option<oneshot::Receiver<Result<(), StopError>>>,
    control: Option<JoinHandle<()>>,
}

impl Starting {
    fn begin(options: BrokerOptions) -> Result<Self, StartError> {
        let (told, ready) = oneshot::channel();
        let (stop, stopped) = oneshot::channel();
        let (end, ended) = oneshot::channel();
        let control = std::thread::Builder::new()
            .name("headwater-control".to_owned())
            .spawn(move || control::run(options, told, stopped, end))
            .map_err(StartError::Thread)?;
        Ok(Self { ready, stop: Some(stop), ended: Some(ended), control: Some(control) })
    }

    async fn wait(&mut self) -> Result<Broker, StartError> {
        let started = (&mut self.ready).await.map_err(|_| StartError::Panicked)??;
        let (stop, ended, control) = (self.stop.take(), self.ended.take(), self.control.take());
        Ok(Broker { started, stop, ended, control })
    }
}

/// A running broker. Dropping it also stops the broker, but does not wait or report errors.
#[derive(Debug)]
pub struct Broker {
    started: StartedBroker,
    stop: Option<oneshot::Sender<()>>,
    ended: Option<oneshot::Receiver<Result<(), StopError>>>,
    control: Option<JoinHandle<()>>,
}

impl Broker {
    /// Starts a broker and waits until it serves.
    ///
    /// Cancel-safe: dropping the future stops the broker that was starting.
    ///
    /// # Errors
    /// If the broker cannot start. Each error names the cause.
    pub async fn start(options: impl Into<BrokerOptions>) -> Result<Self, StartError> {
        Starting::begin(options.into())?.wait().await
    }

    /// Starts a broker as [`Broker::start`] does, unless `stop` completes first. In that case, waits for the partly
    /// started broker to stop and returns `None`. A cluster's first start may wait a long time for the other voters.
    ///
    /// # Errors
    /// If the broker cannot start. Each error names the cause.
    pub async fn start_until(
        options: impl Into<BrokerOptions>,
        stop: impl Future<Output = ()>,
    ) -> Result<Option<Self>, StartError> {
        let mut starting = Starting::begin(options.into())?;
        tokio::select! {
            started = starting.wait() => return started.map(Some),
            () = stop => {}
        }
        starting.stop.take();
        if let Some(control) = starting.control.take() {
            // Wait for the control thread to exit. It stops the broker even if the start has just succeeded.
            let _ = tokio::task::spawn_blocking(move || control.join()).await;
        }
        Ok(None)
    }

    /// The bootstrap address for clients: `host:port` of the first listener.
    pub fn bootstrap(&self) -> String {
        self.started.addresses.first().map(|(_, address)| address.to_string()).unwrap_or_default()
    }

    /// Every listener's name with the address it is bound to.
    pub fn addresses(&self) -> &[(String, SocketAddr)] {
        &self.started.addresses
    }

    /// The address that serves metrics and health checks, if enabled.
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.started.metrics
    }

    /// The log directories in use.
    pub fn log_dirs(&self) -> &[PathBuf] {
        &self.started.log_dirs
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> &str {
        &self.started.cluster_id
    }

    /// Runs all work that became due because a test advanced the clocks.
    pub(crate) async fn catch_up(&self) {
        if let Some(shared) = self.started.shared.upgrade() {
            // Ignore the result, because this fails only if the broker is stopping.
            let _ = control::catch_up(&shared).await;
        }
    }

    /// The broker's metadata image, or `None` once it has stopped.
    pub(crate) fn image(&self) -> Option<Arc<Image>> {
        self.started.shared.upgrade().map(|shared| Arc::clone(&shared.node.view().image))
    }

    pub(crate) fn shared(&self) -> Option<Arc<crate::shared::Shared>> {
        self.started.shared.upgrade()
    }

    /// Sends the same message to every worker.
    pub(crate) fn notify_workers(&self, message: impl Fn() -> Message) {
        if let Some(shared) = self.started.shared.upgrade() {
            shared.mailboxes.iter().for_each(|mailbox| mailbox.send([message()]));
        }
    }

    /// Waits until the broker stops itself after a fatal error: it can no longer store its metadata, or one of its
    /// threads has ended. Never returns while the broker is healthy.
    ///
    /// Cancel-safe.
    pub async fn stopped_by_itself(&mut self) -> StopError {
        let Some(ended) = &mut self.ended else { return std::future::pending().await };
        let outcome = ended.await;
        self.ended = None;
        outcome.unwrap_or(Ok(())).err().unwrap_or(StopError::Panicked)
    }

    /// Shuts the broker down cleanly. It stops accepting requests, sends the responses that are ready and syncs
    /// everything, so the next start finds the same state.
    ///
    /// Not cancel-safe: the shutdown continues if the future is dropped.
    ///
    /// # Errors
    /// Some part of the broker could not be shut down cleanly.
    pub async fn shutdown(mut self) -> Result<(), StopError> {
        self.stop.take();
        let outcome = match self.ended.take() {
            Some(ended) => ended.await.unwrap_or(Err(StopError::Panicked)),
            None => Ok(()),
        };
        if let Some(control) = self.control.take()
            && control.join().is_err()
        {
            return Err(StopError::Panicked);
        }
        // In debug builds, verify temporary log directories after a clean shutdown. Tests use such directories, so each
        // test also checks that the files are valid.
        if cfg!(debug_assertions) && outcome.is_ok() && self.started.temporary.is_some() {
            self.started.log_dirs.iter().for_each(|log_dir| verify_log_dir(log_dir));
        }
        outcome
    }
}
