//! The threads that own tasks. Each has a runtime for its sockets, so a record never changes its thread.

use super::memory::Memory;
use super::{StreamsConfig, StreamsError};
use headwater_client::{Client, environment};
use std::sync::Arc;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

/// Threads, connections and one memory limit for several applications; see [`Streams::on`](super::Streams::on). The threads end
/// with the last clone and the last application.
#[derive(Clone, Debug)]
pub struct StreamThreads {
    pub(super) threads: Arc<[Thread]>,
    pub(super) memory: Arc<Memory>,
    pub(super) client: Client,
    pub(super) config: StreamsConfig,
}

#[derive(Debug)]
pub(super) struct Thread {
    /// The thread ends when the sender is dropped. A simulation has no threads, and uses the caller's runtime.
    own: Option<(Handle, oneshot::Sender<()>)>,
    pub client: Client,
}

impl StreamThreads {
    /// Starts `num.stream.threads` threads. The config also gives `memory.max.bytes` and the way to the cluster.
    ///
    /// # Errors
    /// A setting cannot work, or the system gives no thread.
    pub fn new(config: &StreamsConfig) -> Result<Self, StreamsError> {
        let (settings, client) = (config.parse("headwater-streams")?, config.client()?);
        let start = |number| {
            let own = environment::simulated().is_none().then(|| spawn(number)).transpose()?;
            Ok(Thread { own, client: client.with_own_connections() })
        };
        let threads: std::io::Result<_> = (1..=settings.threads).map(start).collect();
        let threads = threads
            .map_err(|cause| StreamsError::system(format!("cannot start a thread: {cause}")))?;
        Ok(Self {
            threads,
            memory: Arc::new(
                Memory::new(settings.memory_bytes, settings.threads)
                    .with_target(config.memory_target),
            ),
            config: config.clone(),
            client,
        })
    }
}

impl Thread {
    pub fn runtime(&self) -> Handle {
        self.own.as_ref().map_or_else(Handle::current, |(handle, _)| handle.clone())
    }
}

fn spawn(number: usize) -> std::io::Result<(Handle, oneshot::Sender<()>)> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let (handle, (alive, ended)) = (runtime.handle().clone(), oneshot::channel());
    std::thread::Builder::new()
        .name(format!("streams-{number}"))
        .spawn(move || drop(runtime.block_on(ended)))?;
    Ok((handle, alive))
}
