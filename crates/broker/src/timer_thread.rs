//! A dedicated thread for periodic work.

use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::sync::oneshot;

pub(crate) struct TimerThread {
    /// Dropping these senders stops the thread.
    _stop: (mpsc::Sender<()>, oneshot::Sender<()>),
    thread: JoinHandle<io::Result<()>>,
}

/// Tells a [`TimerThread`] when to exit.
pub(crate) struct StopSignal(mpsc::Receiver<()>, oneshot::Receiver<()>);

impl TimerThread {
    pub fn spawn(
        name: &str,
        body: impl FnOnce(StopSignal) -> io::Result<()> + Send + 'static,
    ) -> io::Result<Self> {
        let (blocking, awaited) = (mpsc::channel(), oneshot::channel());
        let signal = StopSignal(blocking.1, awaited.1);
        let thread = std::thread::Builder::new().name(name.to_owned()).spawn(|| body(signal))?;
        Ok(Self { _stop: (blocking.0, awaited.0), thread })
    }

    pub fn is_finished(&self) -> bool {
        self.thread.is_finished()
    }

    /// Tells the thread to exit, and returns its handle.
    pub fn stop(self) -> JoinHandle<io::Result<()>> {
        self.thread
    }
}

impl StopSignal {
    /// Returns false as soon as the thread must exit. It wakes the thread once, where a long sleep of tokio does twice.
    pub fn sleep(&self, time: Duration) -> bool {
        self.0.recv_timeout(time) == Err(RecvTimeoutError::Timeout)
    }

    /// Runs an endless timer loop until the thread must exit.
    pub fn run(self, timer: impl Future<Output = ()>) -> io::Result<()> {
        tokio::runtime::Builder::new_current_thread().enable_time().build()?.block_on(async {
            tokio::select! {
                () = timer => Ok(()),
                _ = self.1 => Ok(()),
            }
        })
    }
}
