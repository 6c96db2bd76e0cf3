//! Keeps the global tables up to date. All threads of the application read them under one lock.

use super::application::Application;
use super::state::{self, REBUILDS_MAX, State};
use super::worker::{PROGRESS_INTERVAL_MS, RETRY_PAUSE, TURN_MS_MAX};
use super::{StreamsError, wall_ms};
use crate::StoreError;
use crate::internal::ByteStore;
use headwater_client::Client;
use headwater_consumer::Verdict;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

/// Runs until the application closes. `loaded` hears when the tables have reached the ends of their topics.
pub(super) async fn run(
    application: Arc<Application>,
    client: Client,
    loaded: oneshot::Sender<()>,
) -> Result<(), StreamsError> {
    let (mut loaded, mut rebuilds) = (Some(loaded), 0);
    loop {
        let mut loading = None;
        let outcome = tokio::select! {
            biased;
            () = application.control.closing() => None,
            outcome = follow(&application, &client, &mut loading, &mut loaded) => Some(outcome),
        };
        // The workers need the tables for their last commit.
        let Some(outcome) = outcome else {
            return application
                .global
                .lock()
                .as_mut()
                .or(loading.as_mut())
                .map_or(Ok(()), State::save);
        };
        let tables = application.global.lock().take().or(loading);
        match (outcome, tables) {
            (Ok(()), _) => {}
            (Err(error), Some(mut tables))
                if (tables.is_damaged() || state::out_of_range(&error).is_some())
                    && rebuilds < REBUILDS_MAX =>
            {
                rebuilds += 1;
                tables.wipe(&error.to_string())?;
            }
            (Err(error), _) if error.is_passing() => {
                tracing::warn!(%error, "cannot read the global tables")
            }
            (Err(error), _) => return Err(error),
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Returns when the topics or their history have changed. The tables move from `loading` to the application when they are complete.
async fn follow(
    application: &Application,
    client: &Client,
    loading: &mut Option<State>,
    loaded: &mut Option<oneshot::Sender<()>>,
) -> Result<(), StreamsError> {
    let stores: Vec<_> = application
        .plan
        .stores
        .iter()
        .enumerate()
        .filter(|(_, store)| store.global)
        .map(|(index, _)| index)
        .collect();
    let (layout, Some(claim)) = (application.layout(), application.folder.claim("global".into()))
    else {
        return Ok(());
    };
    let tables = loading.insert(State::open(application, claim, &stores, None)?);
    let (mut consumer, keys, mut progress_ms) =
        (state::consumer(application, client), tables.changelog_keys(), 0);
    let (bounds, checkpoints) = (state::bounds(client, &keys).await?, tables.checkpoints());
    let verdicts = state::verify(client, &checkpoints).await?;
    tables.follow(application, &bounds, &verdicts, &mut consumer)?;
    // A batch that waits until the checkpoint before it is verified.
    let mut held = None;
    while Arc::ptr_eq(&layout, &application.layout()) {
        let mut in_doubt = None;
        let step = poll_fn(|cx| {
            let is_verified = held.is_some();
            let batch =
                if is_verified { held.take() } else { state::poll_batch(&mut consumer, cx)? };
            let mut shared = application.global.lock();
            let tables = shared.as_mut().or(loading.as_mut()).filter(|tables| !tables.is_damaged());
            let tables = tables
                .ok_or_else(|| StoreError::new("the file of the global tables is damaged"))?;
            let unverified = batch.as_ref().filter(|_| !is_verified);
            in_doubt = unverified.and_then(|it| tables.checkpoint_in_doubt(it, client.now_ms()));
            if in_doubt.is_some() {
                held = batch;
                return Poll::Ready(Ok(()));
            }
            batch.iter().try_for_each(|batch| tables.restore(batch))?;
            tables.advance(&consumer);
            if tables.wants_saving(wall_ms()) {
                tables.save()?;
            }
            if let Some(tables) = loading.take_if(|tables| tables.remaining() == 0) {
                *shared = Some(tables);
                loaded.take().map(|loaded| loaded.send(()));
            }
            if batch.is_some() { Poll::Ready(application.check_memory()) } else { Poll::Pending }
        });
        timeout(Duration::from_millis(TURN_MS_MAX), step).await.unwrap_or(Ok(()))?;
        let verdicts = state::verify(client, in_doubt.as_slice()).await?;
        if let Some((partition, reason)) = verdicts.iter().find(|it| *it.1 != Verdict::Unknown) {
            tracing::warn!(%partition, %reason, "loading the global tables again");
            application.topics_in_doubt.notify_one();
            break;
        }
        if let Some(tables) = loading.as_ref().filter(|_| client.now_ms() >= progress_ms) {
            tracing::info!(remaining = tables.remaining(), "restoring the global tables");
            progress_ms = client.now_ms() + PROGRESS_INTERVAL_MS;
        }
        tokio::task::yield_now().await;
    }
    Ok(())
}

/// A worker's way to one global table.
pub(super) struct GlobalStore {
    pub application: Arc<Application>,
    pub store: usize,
    /// A read has failed, so the tables are being rebuilt.
    pub has_failed: bool,
}

impl GlobalStore {
    fn read<T>(
        &mut self,
        read: impl FnOnce(&mut dyn ByteStore) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let mut tables = self.application.global.lock();
        let store = tables.as_mut().and_then(|tables| tables.store(self.store));
        store
            .ok_or_else(|| StoreError::new("the global tables are being restored"))
            .and_then(read)
            .inspect_err(|_| self.has_failed = true)
    }
}

impl ByteStore for GlobalStore {
    fn get(&mut self, key: &[u8], value: &mut Vec<u8>) -> Result<bool, StoreError> {
        self.read(|store| store.get(key, value))
    }

    fn scan(
        &mut self,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), StoreError> {
        self.read(|store| store.scan(from, to, visit))
    }

    fn put(&mut self, _: &[u8], _: Option<&[u8]>) -> Result<(), StoreError> {
        Err(StoreError::new("only its topic changes a global table"))
    }

    fn expire(&mut self, below: &[u8]) -> Result<(), StoreError> {
        self.put(below, None)
    }
}
