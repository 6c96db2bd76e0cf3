//! The private runtime behind the blocking clients.

use super::environment;
use crate::core::ConfigError;
use std::future::Future;
use tokio::runtime::{Builder, EnterGuard, Handle, Runtime};

/// A single-threaded tokio runtime, for a client in a program that has no runtime of its own.
///
/// It may be dropped anywhere, even in async code. The drop does not wait for its tasks, which end soon after.
#[derive(Debug)]
pub struct OwnRuntime {
    handle: Handle,
    /// `None` only during `drop`.
    runtime: Option<Runtime>,
}

impl OwnRuntime {
    /// Starts the runtime on a new thread.
    ///
    /// # Errors
    /// The thread cannot be started, or the program is running in a simulation.
    pub fn start(thread_name: &str) -> Result<Self, ConfigError> {
        if environment::simulated().is_some() {
            // Fail in simulation, because the new thread would use the real network.
            let reason = "a simulated program must use the async clients".to_owned();
            return Err(ConfigError::NoThread { reason });
        }
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name(thread_name)
            .enable_all()
            .build()
            .map_err(|error| ConfigError::NoThread { reason: error.to_string() })?;
        Ok(Self { handle: runtime.handle().clone(), runtime: Some(runtime) })
    }

    /// Makes this the current runtime until the guard is dropped.
    pub fn enter(&self) -> EnterGuard<'_> {
        self.handle.enter()
    }

    /// Blocks the calling thread until `future` completes.
    ///
    /// # Panics
    /// If called from async code, which must not block.
    pub fn wait<F: Future>(&self, future: F) -> F::Output {
        self.handle.block_on(future)
    }
}

impl Drop for OwnRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // Shut down without waiting. A plain drop waits for the runtime's threads, which panics in async code.
            runtime.shutdown_background();
        }
    }
}
