//! An application from its start to its end.

use super::application::{Application, Link};
use super::config::COMMIT_INTERVAL_MS;
use super::group::Member;
use super::handle::Control;
use super::memory::Tenant;
use super::state::Folder;
use super::watermarks::{self, Watermarks};
use super::worker::Worker;
use super::{
    StreamThreads, StreamsConfig, StreamsError, StreamsHandle, StreamsState, global, topics,
};
use crate::internal::TopicKind;
use crate::runtime::layout::Layout;
use crate::runtime::watermark::Stages;
use crate::{OnError, Topology};
use headwater_client::ConfigError;
use headwater_client::protocol::messages::streams_group_heartbeat::Endpoint;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::Instrument;

/// The application looks at its topics and its unused state so often,
const REVIEW_INTERVAL_MS: u64 = 30_000;
/// and at most so often.
const REVIEW_PAUSE: Duration = Duration::from_secs(1);

/// One copy of an application. Copies with the same application id share the work.
///
/// ```no_run
/// # async fn example() -> Result<(), headwater_streams::StreamsError> {
/// use headwater_streams::{Streams, StreamsConfig, Topology};
///
/// let mut clicks = Topology::new("clicks");
/// clicks.stream::<String, String>("clicks").group_by_key().count("per-user").to("counts");
/// Streams::new(clicks, StreamsConfig::new("localhost:9092"))?.run().await
/// # }
/// ```
pub struct Streams {
    application: Arc<Application>,
    threads: StreamThreads,
    #[cfg(feature = "http")]
    listener: Option<super::http::Port>,
}

impl Streams {
    /// Checks the topology and the settings, and locks the state folder. Nothing is connected yet.
    ///
    /// # Errors
    /// The topology or a setting cannot work, or the state folder cannot be used.
    pub fn new(topology: Topology, mut config: StreamsConfig) -> Result<Self, StreamsError> {
        if config.get("client.id").is_none() {
            config = config.set("client.id", &topology.plan()?.application_id);
        }
        Self::on(&StreamThreads::new(&config)?, topology, config)
    }

    /// The same on threads that other applications use too. The threads' number, connections and memory limit count instead of
    /// those in `config`.
    ///
    /// # Errors
    /// As [`Streams::new`], or `config` names another cluster or other security than that of the threads.
    pub fn on(
        threads: &StreamThreads,
        mut topology: Topology,
        config: StreamsConfig,
    ) -> Result<Self, StreamsError> {
        let id = topology.plan()?.application_id.clone();
        if let Some(other) = config.get("application.id").filter(|other| *other != id) {
            return Err(
                ConfigError::value("application.id", other, "the id of the topology").into()
            );
        }
        config.check_fits(&threads.config)?;
        let mut settings = config.parse(&id)?;
        if let Some(topic) = settings.dead_letter_topic.take() {
            topology.on_error(OnError::DeadLetter(topic));
        }
        let plan = topology.plan()?;
        config.check_starts(&plan)?;
        let stages = if settings.watermarks { Stages::of(&plan) } else { Stages::default() };
        if !stages.is_empty() && config.get("commit.interval.ms").is_none() {
            settings.commit_interval_ms = COMMIT_INTERVAL_MS;
        }
        let folder = Arc::new(Folder::open(settings.state_dir.as_deref(), &id)?);
        #[cfg(feature = "http")]
        let listener = super::http::bind(&mut settings)?;
        let workers = if plan.subtopologies.is_empty() { 0 } else { threads.threads.len() };
        let application = Arc::new(Application {
            id,
            wire: topics::describe(&plan, &settings),
            plan,
            endpoint: settings.endpoint.as_ref().map(|it| Endpoint {
                host: it.host.as_str().into(),
                port: it.port,
                ..Default::default()
            }),
            settings,
            client: threads.client.with_own_connections(),
            tenant: Tenant::new(&threads.memory),
            folder,
            control: Arc::new(Control::default()),
            links: (1..=workers).map(|number| Arc::new(Link::new(number))).collect(),
            layout: Default::default(),
            topics_in_doubt: Default::default(),
            watermarks: Watermarks { stages, ..Watermarks::default() },
            endpoints: Default::default(),
            global: Default::default(),
            parked: Default::default(),
            failure: Default::default(),
        });
        Ok(Self {
            application,
            threads: threads.clone(),
            #[cfg(feature = "http")]
            listener,
        })
    }

    /// A handle that reads the stores and the metrics, and closes the application.
    pub fn handle(&self) -> StreamsHandle {
        StreamsHandle::new(&self.application)
    }

    /// Processes records until [`StreamsHandle::close`]. The caller's runtime sends the heartbeats, so nothing may block it.
    ///
    /// If the future is dropped, the application ends as in a crash: it commits nothing more, and stays in its group.
    ///
    /// # Errors
    /// The reason why the application has stopped. Once it has started, it outlasts any outage of the cluster.
    pub async fn run(self) -> Result<(), StreamsError> {
        let (application, control) = (&self.application, &self.application.control);
        control.begin();
        let mut parts = JoinSet::new();
        #[cfg(feature = "http")]
        if let Some(listener) = self.listener {
            parts.spawn(super::http::serve(Arc::clone(application), listener));
        }
        tokio::select! {
            biased;
            () = control.closing() => {}
            Err(error) = supervise(application, &self.threads, &mut parts) => application.fail(error),
            never = watermarks::follow(application) => match never {},
        }
        while let Some(ended) = parts.join_next().await {
            ended.unwrap_or_else(|cause| application.fail(StreamsError::system(cause)));
        }
        let failure = application.failure.lock().take();
        control.end(if failure.is_some() { StreamsState::Error } else { StreamsState::NotRunning });
        failure.map_or(Ok(()), Err)
    }

    /// The same, and closes the application when `stop` ends. Give it `tokio::signal::ctrl_c()`, for instance.
    ///
    /// If the future is dropped, the application ends as in a crash.
    ///
    /// # Errors
    /// As [`Streams::run`].
    pub async fn run_until(self, stop: impl Future) -> Result<(), StreamsError> {
        let (handle, mut run) = (self.handle(), Box::pin(self.run()));
        tokio::select! {
            biased;
            outcome = &mut run => return outcome,
            _ = stop => handle.close(),
        }
        run.await
    }
}

/// Starts the parts of the application, and then watches its topics.
async fn supervise(
    application: &Arc<Application>,
    threads: &StreamThreads,
    parts: &mut JoinSet<()>,
) -> Result<Infallible, StreamsError> {
    if application.settings.streams_protocol {
        // A topology that the group refuses must create no topics.
        topics::topology_of_group(application).await?;
    }
    let layout = topics::prepare_writable(application).await?;
    *application.layout.lock() = Arc::new(layout);
    if let Some(thread) = threads.threads.last().filter(|_| application.has_global_tables()) {
        let (application, (loaded, is_loaded)) = (Arc::clone(application), oneshot::channel());
        let tables = spawn_on(
            &thread.runtime(),
            global::run(Arc::clone(&application), thread.client.clone(), loaded),
        );
        parts.spawn(async move { tables.await.unwrap_or_else(|error| application.fail(error)) });
        if is_loaded.await.is_err() {
            return std::future::pending().await;
        }
    }
    for (link, thread) in application.links.iter().zip(&*threads.threads) {
        let span =
            tracing::info_span!("streams", application = application.id, thread = link.number);
        let worker = Worker::run(Arc::clone(application), Arc::clone(link), thread.client.clone());
        let worker = spawn_on(&thread.runtime(), worker.instrument(span.clone()));
        parts.spawn(
            Member::new(Arc::clone(application), Arc::clone(link)).run(worker).instrument(span),
        );
    }
    loop {
        sleep(REVIEW_PAUSE).await;
        drop(
            timeout(
                Duration::from_millis(REVIEW_INTERVAL_MS),
                application.topics_in_doubt.notified(),
            )
            .await,
        );
        review(application).await?;
    }
}

async fn review(application: &Application) -> Result<(), StreamsError> {
    let now_ms = application.client.now_ms();
    application.parked.lock().retain(|_, (_, since_ms)| now_ms < *since_ms + REVIEW_INTERVAL_MS);
    let has_tasks = application.links.iter().any(|link| !link.report.lock().tasks.is_empty());
    if has_tasks && let Err(error) = application.folder.clean(application.settings.cleanup_delay) {
        tracing::warn!(%error, "cannot delete unused state");
    }
    let prepared = topics::prepare(application).await;
    let mut internal =
        application.plan.topics.iter().filter(|topic| topic.kind != TopicKind::External);
    let lost = |topic: &str| StreamsError::StateLost {
        application: application.id.clone(),
        topic: topic.to_owned(),
    };
    let (before, now) = match prepared {
        Err(error) if error.is_passing() => return Ok(()),
        Err(StreamsError::MissingTopics { topics }) => {
            let deleted = internal.find(|topic| topics.contains(&topic.name));
            return Err(deleted.map_or(StreamsError::MissingTopics { topics }, |it| lost(&it.name)));
        }
        outcome => (application.layout(), outcome?),
    };
    if let Some(topic) = internal.find(|topic| {
        before
            .ids
            .get(&topic.name)
            .is_some_and(|id| !id.is_zero() && Some(id) != now.ids.get(&topic.name))
    }) {
        return Err(lost(&topic.name));
    }
    // A broker that lags behind may name fewer partitions.
    let is_stale = before.ids == now.ids
        && before.counts.iter().all(|(topic, count)| now.count(topic) <= *count);
    if !is_stale {
        let mirror_sources = before.mirror_sources.clone();
        *application.layout.lock() = Arc::new(Layout { mirror_sources, ..now });
    }
    Ok(())
}

/// Runs work on another thread, until it ends or the returned future is dropped.
fn spawn_on<W>(runtime: &Handle, work: W) -> impl Future<Output = W::Output> + use<W>
where
    W: Future<Output = Result<(), StreamsError>> + Send + 'static,
{
    let mut task = JoinSet::new();
    task.spawn_on(work, runtime);
    async move { task.join_next().await.map_or(Ok(()), |ended| ended.map_err(StreamsError::system)?) }
}

impl std::fmt::Debug for Streams {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Streams").field("application", &self.application.id).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::internal::Lookup;
    use crate::net::ReadError;
    use crate::net::state::State;

    #[tokio::test]
    async fn a_global_table_answers_no_read_after_a_failed_save() {
        let (mut topology, folder) = (Topology::new("shop"), tempfile::tempdir().unwrap());
        topology.global_table::<String, String>("products", "names");
        // The application does not run, so it connects to nothing.
        let config = StreamsConfig::new("broker.invalid:9092").state_dir(folder.path());
        let application = Streams::new(topology, config).unwrap().application;
        let claim = application.folder.claim("global".into()).unwrap();
        let mut tables = State::open(&application, claim, &[0], None).unwrap();
        tables.store(0).unwrap().put(b"key", Some(&[0; 9])).unwrap();
        let key = Lookup::Key(b"key".into());
        assert_eq!(tables.read(0, &key).unwrap().rows.len(), 1);
        std::fs::create_dir(folder.path().join("shop/global.state")).unwrap();
        assert!(matches!(tables.save(), Err(StreamsError::Disk { .. })));
        assert!(matches!(tables.read(0, &key), Err(ReadError::Unavailable)));
    }
}
