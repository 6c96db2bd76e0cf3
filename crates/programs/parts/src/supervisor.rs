//! Starts the parts in their order, runs a failed part again, and stops the parts in reverse order.
//!
//! Only the first start of a part can end the program. Later its failure never touches the other parts.

use crate::part::{Facts, Fault, Part, Run, Stop};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;

const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(15);
/// A part that has served for this long begins again with the shortest pause.
const SETTLED: Duration = Duration::from_secs(60);

/// The parts that were started, in that order.
#[derive(Default)]
pub(crate) struct Supervisor(Vec<Supervised>);

struct Supervised {
    name: &'static str,
    stop: watch::Sender<bool>,
    /// Gives the outcome of the stop.
    task: JoinHandle<Result<(), Fault>>,
}

impl Supervisor {
    /// Waits until the part serves. If the caller drops the future, [`Supervisor::stop`] still stops the part.
    ///
    /// # Errors
    /// The part has met a permanent fault before it ever served.
    pub async fn start(&mut self, name: &'static str, part: Arc<dyn Part>) -> Result<Facts, Fault> {
        let (stop, wish) = watch::channel(false);
        let (first, outcome) = oneshot::channel();
        let task = tokio::spawn(keep_running(name, part, Stop(wish), first));
        self.0.push(Supervised { name, stop, task });
        outcome.await.map_err(Fault::permanent)?
    }

    /// Stops all parts, and gives a line for each part that did not stop cleanly.
    pub async fn stop(self) -> Vec<String> {
        let mut faults = Vec::new();
        for Supervised { name, stop, task } in self.0.into_iter().rev() {
            stop.send_replace(true);
            match task.await.unwrap_or_else(|error| Err(Fault::passing(error))) {
                Ok(()) => tracing::info!(part = name, "stopped"),
                Err(fault) => faults.push(format!("{name}: {}", fault.text)),
            }
        }
        faults
    }
}

async fn keep_running(
    name: &'static str,
    part: Arc<dyn Part>,
    mut stop: Stop,
    first: oneshot::Sender<Result<Facts, Fault>>,
) -> Result<(), Fault> {
    let mut first = Some(first);
    let mut pause = PAUSE_MIN;
    loop {
        let (started, report) = oneshot::channel();
        // A task of its own turns a panic into a fault.
        let run = tokio::spawn(Arc::clone(&part).run(Run { started, stop: stop.clone() }));
        let serves_since = report.await.ok().map(|facts| {
            tracing::info!(part = name, ?facts, "started");
            first.take().map(|first| first.send(Ok(facts)));
            Instant::now()
        });
        let ended = run.await.unwrap_or_else(|error| Err(Fault::passing(error)));
        if stop.is_wished() {
            return ended;
        }
        let fault = ended.err().unwrap_or_else(|| Fault::passing("the part has ended"));
        if let Some(first) = first.take_if(|_| fault.is_permanent) {
            // The caller is gone only if it has begun to stop.
            let _ = first.send(Err(fault));
            return Ok(());
        }
        if serves_since.is_some_and(|since| since.elapsed() >= SETTLED) {
            pause = PAUSE_MIN;
        }
        tracing::error!(
            part = name,
            error = fault.text,
            ?pause,
            "failed; it restarts after a pause"
        );
        if tokio::time::timeout(pause, stop.wished()).await.is_ok() {
            return Ok(());
        }
        pause = PAUSE_MAX.min(pause * 2);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::part::Running;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use tokio::sync::mpsc;

    #[derive(Clone, Copy)]
    enum Step {
        Refuse { is_permanent: bool },
        Panic,
        FailAfter(Duration),
        StopBadly,
    }

    /// Takes one step for each run. Behind the last one it serves until the stop.
    struct Scripted {
        name: &'static str,
        steps: Vec<Step>,
        runs: AtomicUsize,
        events: mpsc::UnboundedSender<String>,
        began: Instant,
    }

    impl Part for Scripted {
        fn run(self: Arc<Self>, Run { started, mut stop }: Run) -> Running {
            Box::pin(async move {
                let note = |verb| {
                    let ms = self.began.elapsed().as_millis();
                    self.events.send(format!("{} {verb} {ms}", self.name)).unwrap();
                };
                note("runs");
                let step = self.steps.get(self.runs.fetch_add(1, Ordering::Relaxed)).copied();
                if let Some(Step::Refuse { is_permanent }) = step {
                    return Err(Fault { text: "refused".to_owned(), is_permanent });
                }
                started.send(Facts::new()).unwrap();
                match step {
                    Some(Step::Panic) => panic!("a bug"),
                    Some(Step::FailAfter(time)) => {
                        assert!(tokio::time::timeout(time, stop.wished()).await.is_err());
                    }
                    _ => {
                        stop.wished().await;
                        note("stops");
                    }
                }
                step.map_or(Ok(()), |_| Err(Fault::passing("broken")))
            })
        }
    }

    /// Starts `a` and `b`, and stops them after `time`. Gives the events, the failed start and the failed stops.
    async fn play(a: &[Step], b: &[Step], time: Duration) -> Vec<String> {
        let (events, mut noted) = mpsc::unbounded_channel();
        let (mut supervisor, began) = (Supervisor::default(), Instant::now());
        let all = async {
            for (name, steps) in [("a", a.to_vec()), ("b", b.to_vec())] {
                let part = Scripted { name, steps, runs: 0.into(), events: events.clone(), began };
                if let Err(fault) = supervisor.start(name, Arc::new(part)).await {
                    return events.send(format!("{name} {}", fault.text)).unwrap();
                }
            }
            std::future::pending().await
        };
        let _ = tokio::time::timeout(time, all).await;
        let faults = supervisor.stop().await;
        std::iter::from_fn(|| noted.try_recv().ok()).chain(faults).collect()
    }

    const PASSING: Step = Step::Refuse { is_permanent: false };
    const PERMANENT: Step = Step::Refuse { is_permanent: true };

    #[tokio::test(start_paused = true)]
    async fn a_failed_part_restarts_alone_and_the_parts_stop_in_reverse_order() {
        let b = [PASSING, Step::Panic, PERMANENT, Step::FailAfter(SETTLED)];
        let runs = ["a runs 0", "b runs 0", "b runs 250", "b runs 750", "b runs 1750"];
        let rest = ["b runs 62000", "b stops 120000", "a stops 120000"];
        assert_eq!(play(&[], &b, SETTLED * 2).await, [&runs[..], &rest].concat());
    }

    #[tokio::test(start_paused = true)]
    async fn a_permanent_fault_ends_the_first_start() {
        let events = play(&[], &[PASSING, PERMANENT], SETTLED).await;
        assert_eq!(events, ["a runs 0", "b runs 0", "b runs 250", "b refused", "a stops 250"]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_pause_has_a_bound_and_a_stop_ends_it() {
        let events = play(&[PASSING; 20], &[], SETTLED).await;
        assert_eq!(events[6..], ["a runs 15750", "a runs 30750", "a runs 45750"]);
    }

    #[tokio::test(start_paused = true)]
    async fn an_unclean_stop_is_reported_and_the_other_parts_stop_too() {
        let events = play(&[], &[Step::StopBadly], SETTLED).await;
        assert_eq!(events[2..], ["b stops 60000", "a stops 60000", "b: broken"]);
    }
}
