//! A running registry: its start and its stop.

use crate::api::Policy;
use crate::config::{Fence, RegistryConfig};
use crate::election::{Identity, Role};
use crate::leader::Leader;
use crate::mirror::{self, MIRRORED};
use crate::serve::Handler;
use crate::shared::{Current, Shared};
use crate::store::{GLOBAL_CONTEXT, Keys, Store};
use crate::takeover;
use crate::watch::{is_loss, reserve_ids, watch_topic};
use headwater_client::AdminClient;
use headwater_client::admin::DescribeCluster;
use headwater_client::internal::BoxFuture;
use headwater_http::{Authorizer, PeerGroup, Principal, Server, StartError};
use headwater_state_topic::{
    Entry, Error as TopicError, Fencing, ReadOnly, State, StateTopic, TopicSpec,
};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

/// The changes that wait for the leader's task. Further handlers wait for a place.
const JOBS_MAX: usize = 64;

/// A change waits for the old leader's session to end, and then this long.
const PATIENCE_AFTER_SESSION: Duration = Duration::from_secs(15);

/// The time for the last requests and for leaving the group.
const STOP_TIME_MAX: Duration = Duration::from_secs(30);

/// The subjects that one error names.
const NAMED_SUBJECTS_MAX: usize = 100;

/// A schema registry in this process. If it is dropped, it ends at once.
pub struct Registry {
    url: String,
    shared: Arc<Shared>,
    stop: oneshot::Sender<()>,
    /// The server and the leader's task. They end after `stop`.
    tasks: JoinSet<()>,
    watch: JoinSet<()>,
}

impl Registry {
    /// Loads all schemas, and then serves. Changes wait until the registries have elected a leader.
    ///
    /// While a mirror keeps the topic read-only, the registry serves reads and refuses changes.
    ///
    /// # Errors
    /// The port is in use, the topic could lose schemas, or the cluster does not answer or refuses the registry.
    /// The port is free again then. The error is permanent only if the settings, the port or the topic must change,
    /// because the brokers may come back, or get the registry's user and its ACLs.
    pub async fn start(config: RegistryConfig) -> Result<Self, StartError> {
        Self::boxed_start(config).await
    }

    /// Compiles the future once, in this crate.
    #[inline(never)]
    fn boxed_start(config: RegistryConfig) -> BoxFuture<'static, Result<Self, StartError>> {
        Box::pin(Self::launch(config))
    }

    async fn launch(config: RegistryConfig) -> Result<Self, StartError> {
        let server = Server::bind(config.http.clone()).await.map_err(StartError::permanent)?;
        let began = Instant::now();
        let topic = load(&config).await?;
        if topic.lost_records() > 0 {
            tracing::warn!(
                topic = config.topic_name,
                records = topic.lost_records(),
                "the brokers have deleted the first records of the registry's topic, so schemas may be missing; \
                 restore them with `headwater schema import` before new ones take their ids"
            );
        }
        let admin = AdminClient::on(config.connect.client());
        let read_only = ReadOnly::find(&admin, std::slice::from_ref(&config.topic_name)).await;
        let read_only = read_only.map_err(|it| StartError::new(it, false))?;
        if read_only.is_none() {
            reserve_ids(&topic, &[(GLOBAL_CONTEXT, config.id_min - 1)]).await.map_err(|error| {
                StartError::new(format_args!("cannot store schema.id.min: {error}"), false)
            })?;
        }
        // This fences a running leader, which then starts a new writer.
        if config.fence == Fence::Transactions && config.may_lead && read_only.is_none() {
            let writer = topic.writer(Fencing::transactional_id(config.transactional_id())).await;
            writer.map_err(|error| {
                let is_permanent = matches!(error, TopicError::TransactionsUnsupported(_));
                StartError::new(
                    format_args!("kafkastore.fencing=transactions: {error}"),
                    is_permanent,
                )
                .rejected(error.is_unavailable_here())
            })?;
        }
        let cluster = admin.describe_cluster(DescribeCluster::default()).await;
        let policy = Policy {
            defaults: config.defaults.clone(),
            mode_is_mutable: config.mode_is_mutable,
            cluster_id: cluster
                .map_err(|it| StartError::new(it, false))?
                .cluster_id
                .unwrap_or_default(),
            group_id: config.group_id.clone(),
            budget: crate::api::store_budget(&config.http),
        };
        let peers = PeerGroup::new(admin.clone(), &config.group_id);
        // A registry that cannot read the ACLs would be ready, and deny each request.
        let authorizer = Authorizer::new("registry", admin, &config.http);
        authorizer
            .permissions(&Principal::anonymous())
            .await
            .map_err(|it| StartError::new(it, false))?;
        let shared = Arc::new(Shared::new(topic, policy, peers));
        let own = server.advertised(config.host_name.as_deref(), config.peer_scheme.as_deref());
        let url = server.urls().first().unwrap_or(&own).reachable().to_string();
        let (schemas, ms) = (shared.store().schemas_count(), began.elapsed().as_millis());
        tracing::info!(url, schemas, ms, "the registry has loaded its schemas");

        let identity = Identity::new(own.scheme, &own.host, own.port, config.may_lead);
        let (jobs, queue) = mpsc::channel(JOBS_MAX);
        let (stop, stopped) = oneshot::channel();
        let patience = config.session_timeout + PATIENCE_AFTER_SESSION;
        let handler =
            Handler { shared: shared.clone(), jobs, forwarder: server.forwarder(), patience };
        let (mut tasks, mut watch) = (JoinSet::new(), JoinSet::new());
        if let Some(read_only) = read_only {
            shared.role.send_replace(Role::Leaderless(MIRRORED));
            let (shared, config) = (shared.clone(), config.clone());
            tasks.spawn(mirror::lead_after_stop(read_only, shared, config, identity, queue));
        } else {
            tasks.spawn(Leader::join(shared.clone(), &config, identity).run(queue));
        }
        tasks.spawn(server.serve(handler.into_service(authorizer), async { drop(stopped.await) }));
        watch.spawn(watch_topic(shared.clone(), config));
        Ok(Self { url, shared, stop, tasks, watch })
    }

    /// The URL of its first listener, for a client on this machine.
    pub fn url(&self) -> String {
        self.url.clone()
    }

    /// Whether this registry makes the changes now.
    pub fn is_leader(&self) -> bool {
        self.shared.leads()
    }

    /// Waits until the registry cannot follow its topic any more. A new registry must then load it again.
    ///
    /// A deleted or restored topic is no such failure. The registry then has the last copy of the schemas, and serves it.
    /// A mirror that replaces the topic or takes it over is one.
    pub async fn failed(&self) -> StartError {
        tokio::select! {
            error = takeover::noticed(&self.shared) => StartError::new(error, false),
            error = self.topic_failed() => error,
        }
    }

    async fn topic_failed(&self) -> StartError {
        let error = self.shared.topic.failed().await;
        // The source has the schemas of a mirrored topic, and `headwater mirror recover` replaces the copy.
        let is_lost = is_loss(&error)
            && !self.shared.is_mirrored()
            && !takeover::has_happened(&self.shared).await;
        if is_lost || self.shared.loss.borrow().is_some() {
            return std::future::pending().await;
        }
        StartError::new(error, false)
    }

    /// Answers the requests under way and leaves the group, so that another registry leads at once.
    pub async fn shutdown(mut self) {
        // The watch would report the closed topic as a failure.
        self.watch.shutdown().await;
        drop(self.stop);
        let ended = async { while self.tasks.join_next().await.is_some() {} };
        if timeout(STOP_TIME_MAX, ended).await.is_err() {
            tracing::warn!("the registry stops before its last change has ended");
        }
        self.shared.topic.close().await;
    }
}

/// Loads the schemas. Only a topic with encrypted metadata needs the keys, and is then loaded a second time.
async fn load(config: &RegistryConfig) -> Result<StateTopic<Current>, StartError> {
    let topic = open(config, Store::default()).await?;
    if incomplete_subjects(&topic).is_none() {
        return Ok(topic);
    }
    topic.close().await;
    let keys = match load_keys(config).await {
        Ok(keys) => keys,
        Err(TopicError::Missing { .. }) => Keys::default(),
        Err(error) => {
            let subjects = incomplete_subjects(&topic).unwrap_or_default();
            let text =
                format!("cannot load the keys for the encrypted metadata of {subjects}: {error}");
            if !config.decryption.omits_unreadable || error.is_timeout() {
                return Err(StartError::new(text, false).rejected(!error.is_timeout()));
            }
            tracing::warn!(%error, "the registry cannot load the keys for encrypted metadata");
            Keys::default()
        }
    };
    drop(topic);
    let topic = open(config, Store::with_keys(keys)).await?;
    match incomplete_subjects(&topic) {
        Some(subjects) if !config.decryption.omits_unreadable => {
            Err(StartError::permanent(format!(
                "cannot decrypt the sensitive metadata of {subjects}; set metadata.encoder.old.secret to the \
             metadata.encoder.secret of Confluent's registry, and check that the topic {} has its keys, \
             or set metadata.encoder.omit.unreadable=true to serve these schemas without the sensitive properties",
                config.decryption.topic
            )))
        }
        _ => Ok(topic),
    }
}

async fn open(config: &RegistryConfig, store: Store) -> Result<StateTopic<Current>, StartError> {
    let topic =
        StateTopic::open(config.connect.clone(), config.topic.clone(), Current(Arc::new(store)));
    topic.await.map_err(|error| {
        StartError::new(&error, error.is_unsuitable()).rejected(!error.is_timeout())
    })
}

/// The names of the subjects with metadata that no key has decrypted, if there are any.
fn incomplete_subjects(topic: &StateTopic<Current>) -> Option<String> {
    let store = topic.read(|current| current.0.clone());
    let subjects = store.incomplete_subjects();
    let mut names: Vec<_> =
        subjects.iter().take(NAMED_SUBJECTS_MAX).map(|it| format!("'{it}'")).collect();
    if subjects.len() > names.len() {
        names.push(format!("and {} more subjects", subjects.len() - names.len()));
    }
    (!names.is_empty()).then(|| names.join(", "))
}

/// The values in the topic of keysets.
#[derive(Default)]
struct Keysets(Vec<Vec<u8>>);

impl State for Keysets {
    fn apply(&mut self, entry: &Entry<'_>) {
        self.0.extend(entry.value.map(<[u8]>::to_vec));
    }
}

async fn load_keys(config: &RegistryConfig) -> Result<Keys, TopicError> {
    let spec = TopicSpec::new(&config.decryption.topic).create(false).check(false);
    let topic = StateTopic::open(config.connect.clone(), spec, Keysets::default()).await?;
    Ok(topic.read(|keysets| Keys::from_keysets(&keysets.0, &config.decryption.secrets)))
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Registry").field("url", &self.url).finish_non_exhaustive()
    }
}
