//! Runs each reading on a thread of its own, so that a filter cannot starve the tasks of the runtime.

use crate::calls::Items;
use crate::failure::{Failure, Outcome};
use crate::memory::{LONG_READINGS, SHORT_READINGS, charge_reading};
use crate::session::Session;
use futures_util::stream::{self, StreamExt};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};

/// The readings of one kind that run at once for one cluster.
const READINGS_MAX: usize = 16;
/// A further reading waits so long for a place.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// Long readings have places of their own, so that they never keep a plain page out.
#[derive(Clone, Copy)]
pub(super) enum Length {
    Short,
    /// A filter, a download or a live view.
    Long,
}

/// The places of one cluster's readings, so that a cluster that hangs holds up no other. Clones share them.
#[derive(Clone)]
pub(crate) struct Readings {
    short: Arc<Semaphore>,
    long: Arc<Semaphore>,
}

impl Default for Readings {
    fn default() -> Readings {
        let places = || Arc::new(Semaphore::new(READINGS_MAX));
        Readings { short: places(), long: places() }
    }
}

/// Takes the items of a reading. It waits while the page does not read on.
pub(super) struct Out<T> {
    sender: mpsc::Sender<T>,
    patience: Duration,
}

impl<T> Out<T> {
    /// Fails if the client takes nothing for too long. Over HTTP/2 a client can leave one answer unread and keep its
    /// connection alive, so no timeout of the HTTP server would free the place.
    pub async fn send(&self, item: T) -> Outcome<()> {
        // If the page has left, `start` drops the work at its next wait.
        tokio::time::timeout(self.patience, self.sender.send(item)).await.map(drop).map_err(|_| {
            Failure::unavailable("The read timed out, because the client stopped receiving records")
                .remedy("Start it again.")
        })
    }
}

/// The item of a reading that has only one.
pub(super) async fn only<T>(mut items: Items<T>) -> Outcome<T> {
    items
        .next()
        .await
        .unwrap_or_else(|| Err(Failure::unavailable("The read ended without a result")))
}

fn busy(message: String) -> Failure {
    Failure::unavailable(message).remedy("Stop one of them, or try again later.")
}

/// Starts `work`. It ends when the caller drops the items, or when the login ends. Unless it has succeeded, the last
/// item is a failure.
pub(super) async fn start<T: Send + 'static>(
    session: Arc<Session>,
    length: Length,
    work: impl AsyncFnOnce(&Arc<Session>, Out<T>) -> Outcome<()> + Send + 'static,
) -> Outcome<Items<T>> {
    let Readings { short, long } = session.config.readings.clone();
    let (places, budget, kind) = match length {
        Length::Short => (short, &SHORT_READINGS, "reads"),
        Length::Long => (long, &LONG_READINGS, "filters, downloads and live views"),
    };
    let Ok(Ok(place)) = tokio::time::timeout(WAIT_MAX, places.acquire_owned()).await else {
        return Err(busy(format!("The console already runs {READINGS_MAX} {kind}")));
    };
    let charge = charge_reading(budget, WAIT_MAX).await;
    let charge =
        charge.map_err(|shortage| busy(format!("{shortage} The console runs too many {kind}")))?;
    let (sender, mut receiver) = mpsc::channel(1);
    let runtime = Handle::current();
    let thread = tokio::task::spawn_blocking(move || {
        let _held = (charge, place);
        let out = Out { sender: sender.clone(), patience: session.config.idle };
        runtime.block_on(async {
            tokio::select! {
                biased;
                () = session.ended() => Err(Failure::login_ended()),
                () = sender.closed() => Ok(()),
                outcome = work(&session, out) => outcome,
            }
        })
    });
    let failure = stream::once(thread)
        .filter_map(async |ended| ended.map_err(Failure::unavailable).flatten().err().map(Err));
    Ok(stream::poll_fn(move |context| receiver.poll_recv(context)).map(Ok).chain(failure).boxed())
}
