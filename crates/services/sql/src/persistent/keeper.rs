//! The task that keeps one query running: it starts the application, watches its topics, and restarts it.

use super::{Slot, Wanted, creator, progress, reset, warnings, writers};
use crate::limits::{
    FAILURES_MAX, RENEWAL_TIME_MAX, RESTART_PAUSE_MAX, RESTART_PAUSE_MIN, TOPICS_INTERVAL,
};
use crate::refusal::{Outcome, Refusal};
use crate::session::OF_STREAMS;
use crate::shared::{Shared, blocking};
use crate::topics::{self, Topics};
use headwater_client::internal::ExponentialBackoff;
use headwater_producer::murmur2;
use headwater_sql_plan::{Query, QueryKind, Runtime};
use headwater_sql_syntax::SourceKind;
use headwater_streams::{Streams, StreamsConfig, StreamsError, StreamsState};
use std::pin::pin;
use std::sync::Arc;
use tokio::time::{Instant, sleep, timeout};

/// A row waits for a commit at each repartition, and a view's join has one before it and one after it.
const VIEW_COMMIT_INTERVAL_MS: u32 = 50;

/// A fetch that waits delays joins and repartitions, which pause and resume partitions. Other queries lose nothing by it.
const FETCH_WAIT_MS: u32 = 1_000;

pub(super) async fn keep(shared: Arc<Shared>, id: String, slot: Arc<Slot>) {
    let mut accepts_new_sink = false;
    loop {
        let wanted = {
            let mut tasks = shared.queries.tasks.lock();
            let Some(wanted) = slot.wanted() else {
                tasks.slots.remove(&id);
                return;
            };
            wanted
        };
        let keeper = Keeper { shared: &shared, slot: &slot, wanted: &wanted, accepts_new_sink };
        accepts_new_sink = true;
        match wanted.query.paused {
            true => keeper.outdated().await,
            false => tokio::select! {
                biased;
                () = keeper.run_and_restart() => {}
                never = warnings::follow(&shared, &wanted) => match never {},
            },
        }
        drop(timeout(RENEWAL_TIME_MAX, warnings::store(&shared, &wanted)).await);
        slot.status.send_modify(|status| (status.has_failed, status.denial) = (false, None));
        let application = |it: &Wanted| Some(it.run.as_ref()?.application.clone());
        let next = slot.wanted().and_then(|next| application(&next));
        let is_closed = shared.queries.tasks.lock().is_closed;
        if let Some(application) = application(&wanted).filter(|it| Some(it) != next.as_ref())
            && !is_closed
        {
            slot.status.send_modify(|status| status.failures.clear());
            let shared = Arc::clone(&shared);
            drop(
                tokio::task::spawn_blocking(move || shared.queries.folder.remove(&application))
                    .await,
            );
        }
    }
}

/// The settings of a query's application, apart from its start and its folder.
pub(crate) fn streams_config(shared: &Shared, query: &Query) -> StreamsConfig {
    let mut config = shared.config.streams.clone();
    let has_repartitions = query.view.is_some() && query.partitions.values().any(|it| *it > 1);
    if has_repartitions && shared.config.query_defaults.get("commit.interval.ms").is_none() {
        config = config.set("commit.interval.ms", VIEW_COMMIT_INTERVAL_MS);
    }
    let own = OF_STREAMS.iter().filter_map(|name| Some((name, query.settings.get(name)?)));
    let config = own.fold(config, |it, (name, value)| it.set(name, value));
    config
        .set("main.consumer.auto.offset.reset", "earliest")
        .set("application.server", &shared.address)
        .set("http.listener", "none")
        .require_sinks()
}

fn partition_of(key: &[u8], partitions: i32) -> i32 {
    (murmur2(key) & i32::MAX).checked_rem(partitions).unwrap_or(0)
}

struct Keeper<'a> {
    shared: &'a Arc<Shared>,
    slot: &'a Slot,
    wanted: &'a Arc<Wanted>,
    /// A statement has restarted the query. The start of a server does not accept a recreated sink.
    accepts_new_sink: bool,
}

impl Keeper<'_> {
    /// Waits until the catalog wants something else.
    async fn outdated(&self) {
        let is_other =
            |now: &Option<_>| !now.as_ref().is_some_and(|it| Arc::ptr_eq(it, self.wanted));
        drop(self.slot.wanted.subscribe().wait_for(is_other).await);
    }

    /// Waits until the query must stop, although it has not failed.
    async fn interrupted(&self) {
        tokio::select! {
            biased;
            () = self.outdated() => {}
            () = creator::denied(self.shared, self.wanted) => {}
        }
    }

    async fn run_and_restart(&self) {
        let mut backoff = ExponentialBackoff::new(RESTART_PAUSE_MIN, RESTART_PAUSE_MAX);
        let mut known = Topics::new();
        loop {
            tokio::select! {
                biased;
                () = self.outdated() => return,
                () = creator::permitted(self.shared, self.slot, self.wanted) => {}
            }
            let began = Instant::now();
            let outcome = self.run(&mut known).await;
            self.slot.status.send_modify(|status| {
                status.end_run();
                let Err(Refusal { message, .. }) = &outcome else { return };
                status.has_failed = true;
                if status.failures.back() != Some(message) {
                    status
                        .failures
                        .drain(..(status.failures.len() + 1).saturating_sub(FAILURES_MAX));
                    status.failures.push_back(message.clone());
                }
            });
            let Err(error) = outcome else { continue };
            if began.elapsed() > RESTART_PAUSE_MAX * 2 {
                backoff.reset();
            }
            let (query, pause) = (&self.wanted.query.id, backoff.next_pause());
            tracing::warn!(query, %error, ?pause, "a query has failed; it restarts after a pause");
            if timeout(pause, self.outdated()).await.is_ok() {
                return;
            }
        }
    }

    /// Runs the application until it fails or is interrupted. `known` has the topics that the query has seen.
    async fn run(&self, known: &mut Topics) -> Outcome {
        let streams = tokio::select! {
            biased;
            () = self.interrupted() => return Ok(()),
            streams = self.prepare(known) => streams?,
        };
        let handle = streams.handle();
        let own = (handle.clone(), Arc::clone(self.wanted));
        self.slot.status.send_modify(|status| status.running = Some(own));
        let mut running = pin!(streams.run());
        let reason = tokio::select! {
            biased;
            never = writers::follow(self.shared, &self.wanted.query, &handle) => match never {},
            ended = &mut running => {
                let Err(error) = ended else { return Ok(()) };
                return Err(self.explain(error, known).await);
            }
            () = self.interrupted() => Ok(()),
            deleted = self.watch(known) => Err(deleted),
        };
        handle.close();
        if reason.is_err() {
            // The last commit may wait for the deleted topic.
            drop(timeout(TOPICS_INTERVAL, running).await);
            return reason;
        }
        let ended = running.await;
        self.put_aside(known).await;
        ended.map_err(Refusal::failed)
    }

    /// The application takes a recreated source for lost offsets.
    async fn explain(&self, error: StreamsError, known: &Topics) -> Refusal {
        if matches!(error, StreamsError::OffsetsLost { .. })
            && let Ok(now) = topics::find(&self.shared.admin, self.topics()).await
            && let Some(topic) = topics::deleted(known, &now)
        {
            return Refusal::failed(format_args!("the topic {topic} was deleted"));
        }
        progress::explain(&self.wanted.query, error)
    }

    /// Prepares a query that has stopped for a long rest. The offset of a quiet partition may be old already.
    async fn put_aside(&self, known: &Topics) {
        let Wanted { query, run: Some(run), .. } = &**self.wanted else { return };
        let content = self.shared.catalogue.now();
        if content.runs.get(&query.id).is_none_or(|it| it.application != run.application) {
            return;
        }
        let note = async {
            if let Ok(now) = topics::find(&self.shared.admin, self.topics()).await
                && topics::deleted(known, &now).is_none()
            {
                self.note(&now).await;
            }
        };
        let renew = progress::renew(self.shared, [&*run.application].into());
        let _ = tokio::join!(timeout(RENEWAL_TIME_MAX, note), renew);
    }

    async fn note(&self, now: &Topics) {
        let Wanted { query, run: Some(run), .. } = &**self.wanted else { return };
        if let Err(error) = progress::note(self.shared, query, run, now).await {
            tracing::info!(query = query.id, %error, "the note of a query's progress must wait");
        }
    }

    async fn prepare(&self, known: &mut Topics) -> Outcome<Streams> {
        let Wanted { query, run: Some(run), .. } = &**self.wanted else {
            let reason = "the catalog's record of its run is damaged; terminate the query";
            return Err(Refusal::failed(reason));
        };
        if !run.replaces.is_empty() {
            match reset::finish(self.shared, query, run).await? {}
        }
        progress::check(self.shared, query, run).await?;
        let now = topics::find(&self.shared.admin, self.topics()).await?;
        // A new source is read from its beginning. A new sink would lack the earlier results.
        known.retain(|name, _| query.sources.iter().all(|source| source.topic != *name));
        let noted = self.shared.catalogue.now().progress.get(&query.id).cloned();
        let sink = &query.sink.topic;
        let noted_sink =
            noted.as_ref().and_then(|it| it.topics.get(sink)).filter(|_| !self.accepts_new_sink);
        let is_sink_deleted = query.sources.iter().all(|source| source.topic != *sink)
            && now
                .get(sink)
                .is_none_or(|now| noted_sink.is_some_and(|it| it.topic_id != now.id.to_string()));
        if let Some(topic) = topics::deleted(known, &now).or(is_sink_deleted.then_some(sink)) {
            if run.internal_topics.contains(topic) {
                return Err(progress::state_lost(&query.id, topic));
            }
            return Err(Refusal::failed(format_args!(
                "the topic {topic} was deleted; RESET QUERY {} recomputes its records; to continue without them, create it \
                 with its former partitions and cleanup.policy, then PAUSE and RESUME the query",
                query.id
            )));
        }
        progress::check_sink(self.shared, query, &now).await?;
        for topic in self.topics().iter().filter(|it| !run.internal_topics.contains(it)) {
            topics::existing(&now, topic)?;
        }
        let mut config =
            streams_config(self.shared, query).state_dir(&self.shared.queries.folder.path);
        // A join can read such a table, and needs each row as it was at the time of its own.
        if query.sink.kind == SourceKind::Table && query.sink.window.is_none() {
            config = config.keep_history();
        }
        if noted.is_some() {
            config = config.offsets_checked();
        }
        if query.sources.len() == 1
            && !run.internal_topics.iter().any(|it| it.ends_with("-repartition"))
        {
            config = config.set("fetch.max.wait.ms", FETCH_WAIT_MS);
        }
        for (name, start) in &run.starts {
            if now.get(name).is_some_and(|topic| topic.id.to_string() == start.topic_id) {
                config = config.start_at(name, start.offsets.clone());
            }
        }
        *known = now;
        let (shared, wanted) = (Arc::clone(self.shared), Arc::clone(self.wanted));
        let application = run.application.clone();
        blocking(move || {
            let registry = Arc::clone(&shared.queries.registry);
            let log = warnings::log(&shared, &wanted);
            let runtime =
                Runtime { registry, log, cached: true, ..shared.runtime(&wanted.query.id) };
            let topology = wanted.query.checked_topology(&application, &runtime, partition_of)?;
            Streams::on(&shared.queries.threads, topology, config).map_err(Refusal::failed)
        })
        .await
    }

    /// Waits until a topic is deleted. Another client might create it again, so the ids count.
    async fn watch(&self, known: &mut Topics) -> Refusal {
        let mut was_running = false;
        loop {
            sleep(TOPICS_INTERVAL).await;
            // A query that has only just started may not have reached the record at which it failed.
            let is_running =
                self.slot.handle().is_some_and(|it| it.state() == StreamsState::Running);
            if std::mem::replace(&mut was_running, is_running) && is_running {
                self.slot.status.send_modify(|status| status.has_failed = false);
            }
            let Ok(now) = topics::find(&self.shared.admin, self.topics()).await else { continue };
            if let Some(topic) = topics::deleted(known, &now) {
                return Refusal::failed(format_args!("the topic {topic} was deleted"));
            }
            *known = now;
            self.note(known).await;
        }
    }

    fn topics(&self) -> Vec<String> {
        let Wanted { query, run, .. } = &**self.wanted;
        let sink = Some(&query.sink).filter(|_| !matches!(query.kind, QueryKind::SourceTable));
        let external = query.sources.iter().chain(sink).map(|source| &source.topic);
        let mut names: Vec<_> =
            external.chain(run.iter().flat_map(|run| &run.internal_topics)).cloned().collect();
        names.sort();
        names.dedup();
        names
    }
}
