//! A small thread pool for work that may block for a long time, such as opening or deleting a directory, or computing
//! its size.

use headwater_node::{Outbox, Task};
use parking_lot::Mutex;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SendError, Sender, channel};
use std::thread::JoinHandle;

/// The settings of a thread pool.
pub(crate) struct JobOptions {
    /// The maximum number of threads. The pool starts with one, and grows when all are busy.
    pub threads: usize,
    /// The prefix of the thread names.
    pub name: &'static str,
    /// The maximum number of queued jobs. Beyond it a job runs on the caller's thread, which applies backpressure.
    pub queued_max: usize,
}

/// A job together with its completion callback.
type Work = Box<dyn FnOnce() + Send>;

/// The threads and their queue.
pub(crate) struct JobPool {
    options: JobOptions,
    queue: Mutex<Option<Sender<Work>>>,
    state: Arc<PoolState>,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

/// The state that the threads share.
struct PoolState {
    work: Mutex<Receiver<Work>>,
    /// The number of queued jobs that no thread has taken yet.
    queued: AtomicUsize,
    /// The number of idle threads.
    idle: AtomicUsize,
}

impl JobPool {
    pub fn start(options: JobOptions) -> std::io::Result<Self> {
        let (queue, work) = channel::<Work>();
        let state = PoolState {
            work: Mutex::new(work),
            queued: AtomicUsize::new(0),
            idle: AtomicUsize::new(0),
        };
        let jobs = Self {
            options,
            queue: Mutex::new(Some(queue)),
            state: Arc::new(state),
            threads: Mutex::new(Vec::new()),
        };
        jobs.add_thread(&mut jobs.threads.lock())?;
        Ok(jobs)
    }

    fn add_thread(&self, threads: &mut Vec<JoinHandle<()>>) -> std::io::Result<()> {
        let state = Arc::clone(&self.state);
        let name = format!("{}-{}", self.options.name, threads.len());
        state.idle.fetch_add(1, Ordering::Relaxed);
        let spawned = std::thread::Builder::new().name(name).spawn(move || state.run());
        if spawned.is_err() {
            self.state.idle.fetch_sub(1, Ordering::Relaxed);
        }
        threads.push(spawned?);
        Ok(())
    }

    /// Starts another thread if all are busy and the pool is below its limit.
    fn grow_if_busy(&self) {
        if self.state.queued.load(Ordering::Relaxed) <= self.state.idle.load(Ordering::Relaxed) {
            return;
        }
        let mut threads = self.threads.lock();
        // An empty thread list means that the pool has stopped, so do not add a thread to it.
        if (1..self.options.threads).contains(&threads.len())
            && let Err(error) = self.add_thread(&mut threads)
        {
            tracing::warn!(%error, "there is no further thread for I/O jobs, they wait");
        }
    }

    /// Queues a task. When the task has run, the same thread calls `done` with the outbox that the task filled.
    pub fn run_task(&self, task: Task, done: impl FnOnce(&mut Outbox) + Send + 'static) {
        self.queue(Box::new(move || {
            let mut out = Outbox::new();
            if catch_unwind(AssertUnwindSafe(|| task(&mut out))).is_err() {
                tracing::error!("an I/O task panicked");
            }
            done(&mut out);
        }));
    }

    fn queue(&self, work: Work) {
        let refused = match self.queue.lock().as_ref() {
            Some(queue) if self.state.queued.load(Ordering::Relaxed) < self.options.queued_max => {
                self.state.queued.fetch_add(1, Ordering::Relaxed);
                queue.send(work).err().map(|SendError(work)| work)
            }
            _ => Some(work),
        };
        match refused {
            Some(work) => work(),
            None => self.grow_if_busy(),
        }
    }

    /// Waits for the queued jobs to finish and the threads to exit.
    pub fn stop(&self) {
        self.queue.lock().take();
        for thread in std::mem::take(&mut *self.threads.lock()) {
            if thread.join().is_err() {
                tracing::error!("an I/O job panicked");
            }
        }
    }
}

impl PoolState {
    /// The main loop of a pool thread: runs queued jobs until the pool stops.
    fn run(&self) {
        while let Some(work) = self.next() {
            self.idle.fetch_sub(1, Ordering::Relaxed);
            self.queued.fetch_sub(1, Ordering::Relaxed);
            if catch_unwind(AssertUnwindSafe(work)).is_err() {
                tracing::error!("the result of an I/O job could not be delivered");
            }
            self.idle.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn next(&self) -> Option<Work> {
        self.work.lock().recv().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;

    /// Only a failing test reaches this timeout.
    const WAIT_MAX: std::time::Duration = std::time::Duration::from_secs(120);

    fn jobs(queued_max: usize) -> JobPool {
        JobPool::start(JobOptions { threads: 1, name: "test-job", queued_max }).expect("a thread")
    }

    #[test]
    fn the_pool_grows_when_all_threads_are_busy() {
        let options = JobOptions { threads: 3, name: "test-job", queued_max: usize::MAX };
        let jobs = JobPool::start(options).expect("a thread");
        let (sender, receiver) = channel();
        let gates: Vec<_> = (0..3)
            .map(|_| {
                let (go, wait) = channel::<()>();
                let sender = sender.clone();
                let task = move |_: &mut Outbox| {
                    sender.send(()).expect("heard");
                    // Block this job until the test drops `go`.
                    let _ = wait.recv();
                };
                jobs.run_task(Box::new(task), |_| {});
                go
            })
            .collect();
        for _ in 0..3 {
            receiver.recv_timeout(WAIT_MAX).expect("all three run at once");
        }
        drop(gates);
        jobs.stop();
    }

    #[test]
    fn a_job_runs_on_the_callers_thread_when_the_queue_is_full() {
        let jobs = jobs(1);
        let (go, wait) = channel::<()>();
        let (started, has_started) = channel();
        let first = Box::new(move |_: &mut Outbox| {
            started.send(()).expect("heard");
            wait.recv_timeout(WAIT_MAX).expect("told");
        });
        jobs.run_task(first, |_| {});
        has_started.recv_timeout(WAIT_MAX).expect("the thread is busy now");
        jobs.run_task(Box::new(|_| {}), |_| {});
        let here = std::thread::current().id();
        let (sender, receiver) = channel();
        let third = move |_: &mut Outbox| {
            sender.send(std::thread::current().id()).expect("heard");
        };
        jobs.run_task(Box::new(third), |_| {});
        assert_eq!(receiver.try_recv(), Ok(here));
        go.send(()).expect("heard");
        jobs.stop();
    }

    #[test]
    fn a_job_that_panics_still_completes_and_the_next_one_runs() {
        let jobs = jobs(8);
        let (sender, receiver) = channel();
        let tasks: [Task; 2] = [Box::new(|_| panic!("on purpose")), Box::new(|_| {})];
        for (number, task) in tasks.into_iter().enumerate() {
            let sender = sender.clone();
            jobs.run_task(task, move |_| sender.send(number).expect("heard"));
        }
        assert_eq!([receiver.recv(), receiver.recv()], [Ok(0), Ok(1)]);
        jobs.stop();
    }
}
