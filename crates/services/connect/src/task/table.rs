//! The worker's side of a topic's table: it holds the task back where no table may be written, and answers the sink's
//! questions about the owner and the log.

use super::inherited::{Inherited, id_in_positions};
use super::mark::{Mark, Scope};
use super::positions::{self, ClusterTopics};
use super::replay::Log;
use super::status::now_ms;
use super::supervisor::guarded;
use super::{Runtime, Shared, admin_error, hide_error};
use crate::connector_config::{ConnectorConfig, TOPICS};
use crate::iceberg::{Identity, is_managed};
use crate::plugins::Plugin;
use futures_util::future::BoxFuture;
use headwater_client::admin::{AlterGroupOffsets, CommittedOffset, ListGroupOffsets, PartitionKey};
use headwater_client::{AdminClient, Disposition, ErrorCode};
use headwater_connector::internal::{Presence, Request, TableSource, TakeOver, TakenOver};
use headwater_connector::{
    Error, Json, Progress, Properties, Settings, Sink, SinkContext, SinkPosition, StartReason,
    async_trait, json,
};
use headwater_consumer::{Checkpoint, Isolation, TopicIdentity, TopicPartition, Verdict};
use headwater_operations::iceberg::{
    self, Hold, MARKER, REQUEST_GROUP, TakeOverOptions, TakeOverReport, TakeOverRequest,
};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

/// The fact of a task that is held back. Its value is the name of the reason.
const HELD: &str = "held";
/// A held task asks again so often.
const HOLD_INTERVAL: Duration = Duration::from_secs(2);
/// A task that does not need the requests waits so long for their group's coordinator.
const REQUESTS_TIME_MAX: Duration = Duration::from_secs(3);

async fn hold(config: &ConnectorConfig, admin: &AdminClient) -> Result<Option<Hold>, Error> {
    if !is_managed(config.common.given()) {
        return Ok(None);
    }
    let held = iceberg::held(admin, &[config.common.text(TOPICS).to_owned()]).await;
    Ok(held.map_err(|error| admin_error(&error))?.into_values().next())
}

/// Returns once this cluster may write the connector's table. A user's connector does not wait.
pub(super) async fn until_released(
    config: &ConnectorConfig,
    admin: &AdminClient,
    progress: &Progress,
) -> Result<(), Error> {
    loop {
        let hold = hold(config, admin).await?;
        progress.set(HELD, hold.map(Hold::name));
        if hold.is_none() {
            return Ok(());
        }
        sleep(HOLD_INTERVAL).await;
    }
}

/// The context for a call of a table's sink outside its tasks. It fails where no table may be written.
pub(super) async fn context(
    shared: &Arc<Shared>,
    config: &ConnectorConfig,
) -> Result<SinkContext, Error> {
    let (topic, (group, admin)) = (config.common.text(TOPICS), config.clients.sink_group()?);
    match hold(config, &admin).await? {
        Some(Hold::Drill) => Err(Error::fatal("this cluster is a drill, so it changes no table")),
        Some(Hold::Standby) => Err(Error::fatal(format_args!(
            "the topic {topic} is a read-only copy, so its table waits for `headwater mirror stop`"
        ))),
        None => Ok(()),
    }?;
    let inherited = Inherited::find(&admin, &group, vec![topic.to_owned()]).await?;
    let mut context = SinkContext::default();
    context.reader = positions::reader(&admin, &group, inherited.as_ref());
    context.topics = Some(Arc::new(ClusterTopics(admin.clone())));
    context.table_source = source(shared, config, (&group, &admin), inherited);
    Ok(context)
}

/// Gives `None` for a user's connector.
pub(super) fn source(
    shared: &Arc<Shared>,
    config: &ConnectorConfig,
    (group, admin): (&str, &AdminClient),
    inherited: Option<Inherited>,
) -> Option<Arc<dyn TableSource>> {
    Some(Arc::new(Topic {
        id: config.common.given().get(MARKER)?.clone(),
        identity: Arc::clone(&shared.worker.catalog.as_ref()?.identity),
        name: config.common.text(TOPICS).to_owned(),
        shared: Arc::clone(shared),
        config: config.own.given().clone(),
        admin: admin.clone(),
        group: group.to_owned(),
        inherited,
        log: Mutex::default(),
    }))
}

impl Runtime {
    /// Returns the report. `config` is that of a topic's connector, whose tasks may run.
    pub async fn take_over(
        &self,
        config: &Properties,
        options: TakeOverOptions,
        progress: Progress,
    ) -> Result<Json, Error> {
        let (is_forced, is_plan) = (options.force, !options.execute);
        let options = TakeOver { is_forced, is_plan, ..TakeOver::default() };
        let taken = self.ask_sink(config, |sink, settings, mut context| {
            context.progress = progress;
            sink.take_over(settings, context, options)
        });
        let taken = taken.await?;
        let mut report = TakeOverReport::default();
        (report.owner, report.is_refused, report.offsets) =
            (taken.owner, taken.is_refused, taken.offsets);
        Ok(json!(report))
    }

    /// Lets the sink note the records that this cluster lacks. Returns true if it lacks some of its own table.
    pub async fn check_table(&self, config: &Properties) -> Result<bool, Error> {
        self.ask_sink(config, |sink, settings, context| sink.check_table(settings, context)).await
    }

    async fn ask_sink<T>(
        &self,
        config: &Properties,
        ask: impl for<'a> FnOnce(
            &'a dyn Sink,
            &'a Settings,
            SinkContext,
        ) -> BoxFuture<'a, Result<T, Error>>,
    ) -> Result<T, Error> {
        let (config, _) = self.0.read(config)?;
        let asking = async {
            let Plugin::Sink(sink) = &config.plugin else {
                return Err(Error::fatal("only a sink has a table"));
            };
            ask(&**sink, &config.own, context(&self.0, &config).await?).await
        };
        guarded(asking).await.map_err(|error| hide_error(&config.secrets, &error))
    }

    /// A person who sets the offsets of a topic's connector also asks for its table.
    pub(super) async fn take_over_for_offsets(
        &self,
        config: &ConnectorConfig,
    ) -> Result<(), Error> {
        let Plugin::Sink(sink) = &config.plugin else { return Ok(()) };
        if !is_managed(config.common.given()) {
            return Ok(());
        }
        let options = TakeOver { is_for_offsets: true, ..TakeOver::default() };
        match sink.take_over(&config.own, context(&self.0, config).await?, options).await? {
            TakenOver { is_refused: true, owner, .. } => Err(Error::fatal(format_args!(
                "the table belongs to {}, which still runs: stop it, or run `headwater iceberg take-over {} --force`",
                owner.unwrap_or_default(),
                config.common.text(TOPICS)
            ))),
            _ => Ok(()),
        }
    }
}

struct Topic {
    name: String,
    /// The id that the connector was created for.
    id: String,
    identity: Arc<Identity>,
    shared: Arc<Shared>,
    config: Properties,
    admin: AdminClient,
    group: String,
    inherited: Option<Inherited>,
    log: Mutex<Option<Log>>,
}

/// The config holds keys.
impl fmt::Debug for Topic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Topic").field("name", &self.name).finish_non_exhaustive()
    }
}

fn unopened() -> Error {
    Error::fatal("the topic's log is not open")
}

impl Topic {
    fn cluster_id(&self) -> String {
        self.admin.client().cluster().cluster_id().unwrap_or_default().to_owned()
    }

    /// The offsets of a group. A worker that may not read them gets `None`.
    async fn offsets_of(
        &self,
        group: &str,
    ) -> Result<Option<BTreeMap<PartitionKey, CommittedOffset>>, Error> {
        let call = ListGroupOffsets { groups: vec![group.to_owned()], require_stable: false };
        match self.admin.list_group_offsets(call).await.into_values().next().transpose() {
            Ok(offsets) => Ok(Some(offsets.unwrap_or_default())),
            Err(error) => match error.error_code() {
                Some(ErrorCode::GroupIdNotFound) => Ok(Some(BTreeMap::new())),
                Some(ErrorCode::GroupAuthorizationFailed) => Ok(None),
                _ => Err(admin_error(&error)),
            },
        }
    }

    async fn verify(&self, partition: i32, record: &Checkpoint) -> Result<Verdict, Error> {
        let at = TopicPartition::new(&*self.name, partition);
        let verdict = record.verify(self.admin.client(), &at, Isolation::ReadUncommitted).await;
        verdict.map_err(|it| super::clients::consumer_error(&it))
    }

    /// Gives `None` for an epoch after the leader's.
    async fn epoch_end(&self, partition: i32, epoch: i32) -> Result<Option<i64>, Error> {
        let epochs = [(PartitionKey::new(&self.name, partition), epoch)].into();
        let end = self.admin.epoch_ends(epochs).await.into_values().next().transpose();
        Ok(end.map_err(|error| admin_error(&error))?.flatten())
    }

    /// The request that `tier restore` or `tier resume` has left.
    async fn stored_request(&self) -> Result<Option<Request>, Error> {
        let offsets = self.offsets_of(REQUEST_GROUP).await?;
        self.identity.is_denied.store(offsets.is_none(), Relaxed);
        let own = offsets.into_iter().flatten().filter(|it| it.0.topic == self.name);
        let own = BTreeMap::from_iter(own.map(|(key, it)| (key.partition, it)));
        let text = own.get(&0).map_or("", |it| &it.metadata);
        let stored = serde_json::from_str::<TakeOverRequest>(text).ok();
        // The other partitions may still have an earlier request.
        let has_end = stored.as_ref().is_some_and(|it| it.has_end);
        let ends = own.iter().filter(|(_, it)| has_end && it.metadata == text);
        let ends = ends.map(|(partition, it)| (*partition, it.offset)).collect();
        Ok(stored.filter(|it| it.cluster_id == self.cluster_id()).map(|it| Request {
            id: format!("{}@{}", it.cluster_id, it.time_ms),
            from: (!it.is_restore).then_some(it.cluster_id),
            topic_id: None,
            ends,
        }))
    }
}

#[async_trait]
impl TableSource for Topic {
    async fn presence(&self) -> Result<Presence, Error> {
        self.identity.presence(&self.admin).await
    }

    async fn requests(&self, are_needed: bool) -> Result<Vec<Request>, Error> {
        let origins = match self.admin.mirror_origins(std::slice::from_ref(&self.name)).await {
            Err(error) if error.disposition() == Disposition::Fatal => BTreeMap::new(),
            origins => origins.map_err(|error| admin_error(&error))?,
        };
        // Each cut-over, failover and restore of the topic has a new epoch.
        let stopped = origins.into_values().filter(|it| !it.is_read_only).map(|it| Request {
            id: format!("{}/{}/{}", self.cluster_id(), self.id, it.stop_epoch.0),
            from: Some(it.source_cluster_id),
            topic_id: it.source_id.filter(|id| !id.is_zero()).map(|id| id.to_string()),
            ends: BTreeMap::new(),
        });
        let mut requests = Vec::from_iter(stopped);
        let is_built_in =
            self.shared.worker.catalog.as_ref().is_some_and(|it| it.location.is_some());
        if are_needed {
            requests.extend(self.stored_request().await?);
        } else if is_built_in && !self.identity.is_denied.load(Relaxed) {
            let stored = timeout(REQUESTS_TIME_MAX, self.stored_request()).await;
            requests.extend(stored.ok().and_then(Result::ok).flatten());
        }
        Ok(requests)
    }

    async fn logs(&self) -> Result<BTreeMap<i32, Range<i64>>, Error> {
        let log = Log::open(&self.shared.worker, &self.config, &self.name).await?;
        if log.id.is_none_or(|it| it.to_string() != self.id) {
            return Err(Error::transient("the topic was deleted or created again"));
        }
        Ok(self.log.lock().await.insert(log).partitions.clone())
    }

    async fn records(
        &self,
        partition: i32,
        mut offsets: Range<i64>,
    ) -> Result<Vec<(i64, Option<i64>)>, Error> {
        let (mut log, mut records) = (self.log.lock().await, Vec::new());
        let log = log.as_mut().ok_or_else(unopened)?;
        while let Some(raw) = log.first(partition, offsets.clone()).await? {
            records.push((raw.offset(), Some(raw.timestamp()).filter(|it| *it >= 0)));
            offsets.start = raw.offset() + 1;
        }
        Ok(records)
    }

    async fn compacted_end(&self, partition: i32) -> i64 {
        self.log.lock().await.as_ref().map_or(0, |it| it.compacted_end(partition))
    }

    async fn committed(&self, partition: i32) -> Result<Option<i64>, Error> {
        let offsets = self.offsets_of(&self.group).await?.unwrap_or_default();
        let found = offsets.get(&PartitionKey::new(&self.name, partition));
        Ok(found.and_then(|it| Mark::decode(&it.metadata, it.offset)).map(|it| it.next))
    }

    async fn has_position(&self, partition: i32, position: &SinkPosition) -> Result<bool, Error> {
        let Some(record) = positions::last_record(position) else { return Ok(false) };
        // Another log may have records in place of the markers that the sink has passed after this one.
        let (mut log, passed) = (self.log.lock().await, record.next_offset()..position.next);
        let log = log.as_mut().ok_or_else(unopened)?;
        if log.partitions.get(&partition).is_none_or(|it| it.end < position.next)
            || log.first(partition, passed).await?.is_some()
        {
            return Ok(false);
        }
        Ok(self.verify(partition, &record).await? == Verdict::Valid)
    }

    async fn new_epoch_start(
        &self,
        partition: i32,
        offset: i64,
        position: &SinkPosition,
    ) -> Result<Option<i64>, Error> {
        let Some(last) = positions::last_record(position) else { return Ok(None) };
        let mut log = self.log.lock().await;
        let found = log.as_mut().ok_or_else(unopened)?.first(partition, offset..offset + 1).await?;
        let epoch = found.and_then(|it| Checkpoint::after(last.identity(), &it).leader_epoch());
        let Some((epoch, stored)) = epoch.zip(last.leader_epoch()) else { return Ok(None) };
        if epoch < stored || self.verify(partition, &last).await? != Verdict::Diverged {
            return Ok(None);
        }
        // A restored cluster reuses epochs. An equal epoch is shared only if it ended before the position.
        if epoch == stored
            && self.epoch_end(partition, epoch).await? < Some(last.next_offset())
            && self.epoch_end(partition, epoch.saturating_add(1)).await?.is_some()
        {
            return Ok(None);
        }
        self.epoch_end(partition, epoch - 1).await
    }

    async fn restart_at(
        &self,
        offsets: &BTreeMap<i32, i64>,
    ) -> Result<BTreeMap<i32, SinkPosition>, Error> {
        let mut log = self.log.lock().await;
        let log = log.as_mut().ok_or_else(unopened)?;
        let (cluster_id, topic_id) = (self.cluster_id(), log.id.ok_or_else(unopened)?);
        let named = id_in_positions(self.inherited.as_ref(), &cluster_id);
        let scope = Scope::new(named, &self.group, topic_id);
        // A position of a new generation wins over the group's offset, and over any clock.
        let committed = self.offsets_of(&self.group).await?.unwrap_or_default();
        let marks = Vec::from_iter(committed.values().filter_map(|it| Mark::parse(&it.metadata)));
        let newest = marks.iter().map(|it| it.generation.max(it.time_ms)).max().unwrap_or(0);
        let generation = now_ms().max(newest.saturating_add(1));
        let (mut positions, mut for_group) = (BTreeMap::new(), BTreeMap::new());
        for (&partition, &next) in offsets {
            let last = log.first(partition, next.saturating_sub(1).max(0)..next).await?;
            let record =
                last.map(|it| Checkpoint::after(TopicIdentity::new(&cluster_id, topic_id), &it));
            let cause = StartReason::Continued;
            // With a recent time, a group without an offset would look like a reset.
            let mark = Mark { scope, generation, cause, time_ms: 0, next, taken: next, record };
            positions.insert(partition, SinkPosition::new(next, Some(mark.encode())));
            let metadata =
                Inherited::metadata(self.inherited.as_ref(), &Mark { time_ms: generation, ..mark });
            let offset = CommittedOffset { offset: next, leader_epoch: None, metadata };
            for_group.insert(PartitionKey::new(&self.name, partition), offset);
        }
        // A group with members refuses this. It needs no change if it has this cluster's marks, as those are older.
        let is_outdated = |(key, it): (&PartitionKey, &CommittedOffset)| {
            let is_own = Mark::decode(&it.metadata, it.offset).is_some_and(|it| it.scope == scope);
            is_own || !for_group.contains_key(key)
        };
        let may_stay = committed.iter().all(is_outdated);
        let call = AlterGroupOffsets { group: self.group.clone(), offsets: for_group };
        match self.admin.alter_group_offsets(call).await.into_values().find_map(Result::err) {
            Some(error) if !may_stay => Err(Error::transient(admin_error(&error))),
            _ => Ok(positions),
        }
    }
}
