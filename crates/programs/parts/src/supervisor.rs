//! Runs each part in a task of its own, runs a failed part again, and stops the parts in reverse order.
//!
//! Only the first start of a part can end the program. Later its failure never touches the other parts.

use crate::part::{Fault, Part, Run, Stop};
use crate::status::Statuses;
use headwater_client::internal::ExponentialBackoff;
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
pub(crate) struct Supervisor {
    parts: Vec<Supervised>,
    statuses: Statuses,
}

struct Supervised {
    name: &'static str,
    stop: watch::Sender<bool>,
    /// Gives the outcome of the stop.
    task: JoinHandle<Result<(), Fault>>,
}

impl Supervisor {
    pub fn new(statuses: Statuses) -> Supervisor {
        Supervisor { parts: Vec::new(), statuses }
    }

    /// Begins to run the part. Its status tells when it serves.
    pub fn start(&mut self, name: &'static str, part: Arc<dyn Part>) {
        self.statuses.add(name);
        let (stop, wish) = watch::channel(false);
        let task = tokio::spawn(keep_running(name, part, Stop(wish), self.statuses.clone()));
        self.parts.push(Supervised { name, stop, task });
    }

    /// Stops all parts, and gives a line for each part that did not stop cleanly.
    pub async fn stop(self) -> Vec<String> {
        let mut faults = Vec::new();
        for Supervised { name, stop, task } in self.parts.into_iter().rev() {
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
    statuses: Statuses,
) -> Result<(), Fault> {
    let mut has_served = false;
    let mut backoff = ExponentialBackoff::new(PAUSE_MIN, PAUSE_MAX);
    loop {
        let (started, report) = oneshot::channel();
        // A task of its own turns a panic into a fault.
        let run = tokio::spawn(Arc::clone(&part).run(Run { started, stop: stop.clone() }));
        let serves_since = report.await.ok().map(|facts| {
            tracing::info!(part = name, ?facts, "started");
            has_served = true;
            statuses.change(name, |status| {
                status.facts.get_or_insert(facts);
                (status.is_up, status.fault) = (true, None);
            });
            Instant::now()
        });
        let ended = run.await.unwrap_or_else(|error| Err(Fault::passing(error)));
        if stop.is_wished() {
            return ended;
        }
        let fault = ended.err().unwrap_or_else(|| Fault::passing("the part has ended"));
        let gives_up = !has_served && part.ends_program(&fault);
        statuses.change(name, |status| {
            (status.is_up, status.has_given_up) = (false, gives_up);
            status.fault = Some(fault.clone());
            status.restarts += 1;
        });
        if gives_up {
            return Ok(());
        }
        if serves_since.is_some_and(|since| since.elapsed() >= SETTLED) {
            backoff.reset();
        }
        let pause = backoff.next_pause();
        tracing::error!(
            part = name,
            error = fault.text,
            ?pause,
            "failed; it restarts after a pause"
        );
        if tokio::time::timeout(pause, stop.wished()).await.is_ok() {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::part::{Facts, Running};
    use crate::status::Reporter;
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
        fn ends_program(&self, fault: &Fault) -> bool {
            fault.is_permanent && self.name != SERVICE
        }

        fn run(self: Arc<Self>, Run { started, mut stop }: Run) -> Running {
            Box::pin(async move {
                let note = |verb| {
                    let ms = self.began.elapsed().as_millis();
                    self.events.send(format!("{} {verb} {ms}", self.name)).unwrap();
                };
                note("runs");
                let step = self.steps.get(self.runs.fetch_add(1, Ordering::Relaxed)).copied();
                if let Some(Step::Refuse { is_permanent }) = step {
                    return Err(Fault::new("refused", is_permanent));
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

    /// Like a service beside other parts, this part survives a permanent fault.
    const SERVICE: &str = "s";

    /// Starts the parts together, and stops them after `time`. Gives the events, and the failed stops.
    async fn play(parts: &[(&'static str, &[Step])], time: Duration) -> Vec<String> {
        let (events, mut noted) = mpsc::unbounded_channel();
        let (statuses, began) = (Statuses::default(), Instant::now());
        let mut supervisor = Supervisor::new(statuses.clone());
        for &(name, steps) in parts {
            let (steps, events) = (steps.to_vec(), events.clone());
            let part = Scripted { name, steps, runs: 0.into(), events, began };
            supervisor.start(name, Arc::new(part));
        }
        let note = |text: String| {
            events.send(format!("{text} {}", began.elapsed().as_millis())).unwrap();
        };
        let mut reporter =
            Reporter::new(&statuses, |name: &str, _: &Facts| note(format!("{name} said")));
        let all = async {
            let (name, text) = match reporter.settle().await {
                Ok(()) => reporter.follow(|down| note(format!("down {down:?}"))).await,
                Err(refusal) => refusal,
            };
            note(format!("{name} {text}"));
        };
        let _ = tokio::time::timeout(time, all).await;
        let faults = supervisor.stop().await;
        std::iter::from_fn(|| noted.try_recv().ok()).chain(faults).collect()
    }

    fn having(events: &[String], words: &[&str]) -> Vec<String> {
        events.iter().filter(|it| words.iter().any(|word| it.contains(word))).cloned().collect()
    }

    /// The times of the events that begin with `start`, in milliseconds.
    fn times(events: &[String], start: &str) -> Vec<u64> {
        events.iter().filter_map(|it| it.strip_prefix(start)?.trim().parse().ok()).collect()
    }

    /// Checks the pauses between the runs, which have a jitter of a fifth.
    fn assert_pauses(runs: &[u64], expected: &[u64]) {
        assert_eq!(runs.len(), expected.len() + 1, "{runs:?}");
        for (pair, ms) in runs.windows(2).zip(expected) {
            let bounds = (ms * 4 / 5).max(250)..=(ms * 6 / 5).min(15_000);
            assert!(bounds.contains(&(pair[1] - pair[0])), "{runs:?}");
        }
    }

    const PASSING: Step = Step::Refuse { is_permanent: false };
    const PERMANENT: Step = Step::Refuse { is_permanent: true };

    #[tokio::test(start_paused = true)]
    async fn a_failed_part_restarts_alone_and_the_parts_stop_in_reverse_order() {
        let b = [PASSING, Step::Panic, PERMANENT, Step::FailAfter(SETTLED)];
        let events = play(&[("a", &[]), ("b", &b)], SETTLED * 2).await;
        let mut runs = times(&events, "b runs");
        // The fourth run has served for that time.
        runs[4] -= 60_000;
        assert_pauses(&runs, &[250, 500, 1_000, 250]);
        let rest = having(&events, &["a runs", "b runs 0", "stops"]);
        assert_eq!(rest, ["a runs 0", "b runs 0", "b stops 120000", "a stops 120000"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_permanent_fault_ends_the_first_start() {
        let events = play(&[("a", &[]), ("b", &[PASSING, PERMANENT])], SETTLED).await;
        let ms = times(&events, "b runs")[1];
        let expected = [format!("b refused {ms}"), format!("a stops {ms}")];
        assert_eq!(having(&events, &["refused", "stops"]), expected);
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_part_delays_only_the_lines_of_the_later_ones() {
        let events = play(&[("a", &[PASSING]), ("b", &[])], SETTLED).await;
        let ms = times(&events, "a runs")[1];
        let expected = ["b runs 0".to_owned(), format!("a said {ms}"), format!("b said {ms}")];
        assert_eq!(having(&events, &["b runs", "said"]), expected);
    }

    #[tokio::test(start_paused = true)]
    async fn a_rejected_service_is_reported_as_down_and_retries() {
        let events = play(&[(SERVICE, &[PERMANENT; 2]), ("b", &[])], SETTLED).await;
        let ms = times(&events, "s runs")[2];
        assert_eq!(having(&events, &["said"]), ["b said 0".to_owned(), format!("s said {ms}")]);
        let told = having(&events, &["down"]);
        assert!(told.ends_with(&["down [\"s\"] 0".into(), format!("down [] {ms}")]), "{told:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn the_pause_has_a_bound_and_a_stop_ends_it() {
        let events = play(&[("a", &[PASSING; 20])], SETTLED).await;
        let runs = times(&events, "a runs");
        assert_pauses(&runs[..9], &[250, 500, 1_000, 2_000, 4_000, 8_000, 15_000, 15_000]);
        assert!(runs.len() == events.len() && runs.iter().all(|ms| *ms <= 60_000), "{events:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn an_unclean_stop_is_reported_and_the_other_parts_stop_too() {
        let events = play(&[("a", &[]), ("b", &[Step::StopBadly])], SETTLED).await;
        assert_eq!(events[4..], ["b stops 60000", "a stops 60000", "b: broken"]);
    }
}
