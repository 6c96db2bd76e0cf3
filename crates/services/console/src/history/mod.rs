//! The numbers of all topics and groups, now and over the last minutes.
//!
//! Kafka keeps no rates and no past, so each session samples the cluster in the background, and keeps what its user may describe.
//! The lists of the pages come from the latest sample and ask no broker.

mod counts;
mod groups;
mod sample;
mod series;
mod tails;
mod topics;

pub(crate) use counts::{Counted, Lag};
pub(crate) use groups::{GroupSample, is_own_topic, kind_of};
pub(crate) use sample::Sample;
pub(crate) use series::{Point, Series};
pub(crate) use topics::TopicSample;

use crate::failure::{Failure, Outcome};
use crate::session::Session;
use futures_util::FutureExt;
use headwater_client::AdminClient;
use parking_lot::Mutex;
use series::Past;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

/// The usual pause between two samples.
const PAUSE: Duration = Duration::from_secs(2);
/// The longest pause, however costly a sample is.
const PAUSE_MAX: Duration = Duration::from_secs(15);
/// A pause is so many times as long as the sample before it took.
const PAUSE_PER_COST: u32 = 10;
/// Two samples give a rate only if they are so far apart.
const SPAN_MIN: Duration = Duration::from_secs(1);
/// The sampler stops and forgets the past when no page has asked for so long.
const IDLE_MAX: Duration = Duration::from_secs(15 * 60);

/// The sampler of one session.
#[derive(Default)]
pub(crate) struct History {
    state: Mutex<State>,
    /// The latest sample, and the number of changes that came before it began.
    latest: watch::Sender<Option<(u64, Outcome<Arc<Sample>>)>>,
    wake: Notify,
}

#[derive(Default)]
struct State {
    /// The time of the last use. It is `None` while no sampler runs.
    used: Option<Instant>,
    /// Whether a page has got an [`outline`] since the sampler last ran.
    has_outlined: bool,
    changes: u64,
    past: Past,
}

impl History {
    /// Makes the next [`latest`] wait for a sample that begins after now.
    pub fn invalidate(&self) {
        self.state.lock().changes += 1;
    }
}

/// The topics without their numbers, which come much sooner than a first sample.
///
/// Only the first caller gets them, and only while no sampler runs. Its next call must wait for [`latest`].
pub(crate) async fn outline(session: &Session) -> Outcome<Option<BTreeMap<String, TopicSample>>> {
    {
        let mut state = session.history.state.lock();
        if state.used.is_some() || std::mem::replace(&mut state.has_outlined, true) {
            return Ok(None);
        }
    }
    sample::outline(session).await.map(Some)
}

/// The latest sample, or the reason why it has failed. The first call starts the sampler.
pub(crate) async fn latest(session: &Arc<Session>) -> Outcome<Arc<Sample>> {
    let history = &session.history;
    let changes = {
        let mut state = history.state.lock();
        if state.used.replace(Instant::now()).is_none() {
            tokio::spawn(run(Arc::clone(session)).boxed());
        }
        state.changes
    };
    let mut latest = history.latest.subscribe();
    let fresh = async {
        loop {
            match latest.borrow_and_update().clone() {
                Some((seen, outcome)) if seen >= changes => return Some(outcome),
                _ => history.wake.notify_one(),
            }
            latest.changed().await.ok()?;
        }
    };
    let outcome = tokio::select! { outcome = fresh => outcome, () = session.ended() => None };
    outcome.unwrap_or_else(|| Err(Failure::login_ended()))
}

/// The past of one number, the oldest point first. Only [`latest`] keeps the sampler running.
pub(crate) fn series(session: &Session, series: Series<'_>) -> Vec<Point> {
    session.history.state.lock().past.points(series)
}

async fn run(session: Arc<Session>) {
    tokio::select! {
        () = sample_until_idle(&session) => {}
        () = session.ended() => {}
    }
}

async fn sample_until_idle(session: &Session) {
    let history = &session.history;
    // A broker answers a connection's requests in turn, and no page shall wait behind a large sample.
    let admin = AdminClient::on(session.admin.client().with_own_connections());
    let mut base: Option<Arc<Sample>> = None;
    loop {
        let (began, changes) = (Instant::now(), history.state.lock().changes);
        let outcome = Sample::take(session, &admin, base.as_deref()).await.map(Arc::new);
        let pause = match (&outcome, &base) {
            (Err(_), _) => PAUSE,
            (Ok(_), None) => SPAN_MIN,
            (Ok(_), Some(_)) => (began.elapsed() * PAUSE_PER_COST).clamp(PAUSE, PAUSE_MAX),
        };
        let is_too_soon =
            |new: &Arc<Sample>| base.as_ref().is_some_and(|base| new.seconds_since(base).is_none());
        if !outcome.as_ref().is_ok_and(is_too_soon) {
            base = outcome.clone().ok();
            history.state.lock().past.push(base.as_deref());
        }
        history.latest.send_replace(Some((changes, outcome)));

        // A wake-up may be left over from a caller whom this sample has served.
        let changed = async {
            history.wake.notified().await;
            while history.state.lock().changes == changes {
                history.wake.notified().await;
            }
        };
        timeout(pause, changed).await.ok();

        let mut state = history.state.lock();
        if state.used.is_none_or(|used| used.elapsed() >= IDLE_MAX) {
            *state = State { changes: state.changes, ..State::default() };
            history.latest.send_replace(None);
            return;
        }
    }
}
