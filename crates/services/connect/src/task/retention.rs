//! Keeps the rows of tables in their topics, and warns where retention removes them.
//!
//! A new topic of a keyed table is compacted, but only after the brokers' retention time. So it keeps each record that
//! the default would keep. The worker changes an existing topic only to take that compaction back.

use super::clients::admin_error;
use super::creation::{create_missing, missing};
use super::guard::Requirement;
use super::positions::Started;
use super::routes::{Routed, Routes};
use super::status::{Status, now_ms};
use super::supervisor::Task;
use crate::connector_config::{ConnectorConfig, KEEPS_ROWS};
use headwater_client::admin::{
    AlterConfigs, ConfigChange, ConfigOperation, ConfigResource, ConfigSource, DescribeConfigs,
    ListOffsets, NewTopic, OffsetSpec, PartitionKey,
};
use headwater_client::{AdminClient, AdminError, ErrorCode};
use headwater_connector::internal::Needed;
use headwater_connector::{ByteString, Error};
use headwater_consumer::TopicPartition;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::slice;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

const POLICY: &str = "cleanup.policy";
const TIME: &str = "retention.ms";
const SIZE: &str = "retention.bytes";
const TIERED: &str = "remote.storage.enable";
const LAG: &str = "min.compaction.lag.ms";
const TOMBSTONE_TIME: &str = "delete.retention.ms";

const UNFIT: &str = "the last record of each key may not give all rows of its table";

const DAY_MS: i64 = 86_400_000;
/// With these configs a topic takes each record, and keeps it.
const KEEPS_ALL: [(&str, &str); 3] = [(POLICY, "delete"), (TIME, "-1"), (SIZE, "-1")];

/// A task follows so many tables. The topics of further ones get the brokers' defaults.
const TABLES_MAX: usize = 100_000;
/// The status names so many topics. The log has all.
const WARNINGS_MAX: usize = 10;
/// One request describes so many topics.
const TOPICS_AT_ONCE: usize = 1_000;
/// A source checks its topics so often, and soon after it has named a new table.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
const CHECK_PAUSE: Duration = Duration::from_secs(1);
/// The worker waits so long until a broker shows a topic's new configs.
const ALTER_PATIENCE: Duration = Duration::from_secs(10);
const ALTER_POLL: Duration = Duration::from_millis(50);

/// The tables of one run of a source.
pub(super) struct Tables<'a> {
    config: &'a ConnectorConfig,
    admin: AdminClient,
    /// It is `None` if the user has turned the feature off.
    known: Option<Mutex<Known>>,
    has_changed: Notify,
    /// The warnings about the topics whose compaction this run has ended.
    ended: Mutex<BTreeSet<String>>,
}

struct Known {
    routes: Routes,
    /// By the topic before the transforms.
    tables: BTreeMap<ByteString, Needed>,
    /// The tables of each topic after the transforms.
    topics: BTreeMap<String, BTreeMap<ByteString, Routed>>,
}

impl<'a> Tables<'a> {
    pub fn new(config: &'a ConnectorConfig) -> Self {
        let routes = Routes::new(config.common.given()).filter(|_| config.common.flag(KEEPS_ROWS));
        let known = |routes| Known { routes, tables: BTreeMap::new(), topics: BTreeMap::new() };
        let (admin, has_changed) = (config.clients.producer_admin(), Notify::new());
        Self {
            config,
            admin,
            known: routes.map(known).map(Mutex::new),
            has_changed,
            ended: Mutex::default(),
        }
    }

    pub fn note(&self, table: &ByteString, needed: Needed) {
        let Some(mut known) = self.known.as_ref().map(Mutex::lock) else { return };
        if known.tables.len() >= TABLES_MAX
            || known.tables.insert(table.clone(), needed) == Some(needed)
        {
            return;
        }
        if let Some((topic, routed)) = known.routes.follow(table, needed) {
            known.topics.entry(topic).or_default().insert(table.clone(), routed);
            self.has_changed.notify_one();
        }
    }

    fn needed(&self, topic: &str) -> Needed {
        let Some(known) = self.known.as_ref().map(Mutex::lock) else { return Needed::Nothing };
        let Some(tables) = known.topics.get(topic) else { return Needed::Nothing };
        let has_only = |needed| tables.values().all(|it| it.needed == needed);
        let marks = BTreeSet::from_iter(tables.values().map(|it| &it.marks));
        if has_only(Needed::Nothing) {
            Needed::Nothing
        } else if has_only(Needed::LastOfKey) && marks.len() == tables.len() {
            Needed::LastOfKey
        } else {
            Needed::All
        }
    }

    /// The value of a config in the user's own rule for a topic.
    fn chosen(&self, topic: &str, name: &str) -> Option<&str> {
        self.config.creation.rule(topic)?.configs.get(name).map(|it| it.trim())
    }

    fn topics(&self) -> Vec<String> {
        self.known.as_ref().map_or_else(Vec::new, |it| it.lock().topics.keys().cloned().collect())
    }

    /// Whether the user's own rule leaves a topic's cleanup to the worker.
    fn is_left_open(&self, topic: &str) -> bool {
        [POLICY, TIME, SIZE].iter().all(|it| self.chosen(topic, it).is_none())
            && self.chosen(topic, TIERED).is_none_or(|it| it.eq_ignore_ascii_case("false"))
    }

    fn suits_compaction(&self, topic: &str) -> bool {
        self.needed(topic) == Needed::LastOfKey && self.is_left_open(topic)
    }

    /// The settings for those of the topics that the worker would create compacted. It must be able to take that back.
    async fn compactions(
        &self,
        mut topics: Vec<String>,
    ) -> Result<BTreeMap<String, NewTopic>, Error> {
        topics.retain(|it| self.suits_compaction(it));
        let mut new = BTreeMap::new();
        for topics in topics.chunks(TOPICS_AT_ONCE) {
            // A broker checks the permission before it looks for the topic.
            let trial = AlterConfigs { validate_only: true, ..keeping_all(topics) };
            let (altered, described) =
                tokio::join!(self.admin.alter_configs(trial), describe(&self.admin, topics));
            let Some(history_ms) = history_ms(&self.admin).await? else { break };
            for (ConfigResource { name, .. }, altered) in altered {
                let errors =
                    [altered.as_ref().err(), described.get(&name).and_then(|it| it.as_ref().err())];
                let mut errors = errors.into_iter().flatten();
                match errors.find(|it| it.error_code() != Some(ErrorCode::UnknownTopicOrPartition))
                {
                    Some(error) => give_up(error)?,
                    None => {
                        let topic = compacted(self.config.creation.rule(&name), history_ms);
                        new.insert(name, topic);
                    }
                }
            }
        }
        Ok(new)
    }

    /// Gives the settings with which the source would create a topic.
    pub async fn rules(&self) -> Result<impl Fn(&str) -> NewTopic, Error> {
        let new = self.compactions(self.topics()).await?;
        Ok(move |topic: &str| {
            new.get(topic).or_else(|| self.config.creation.rule(topic)).cloned().unwrap_or_default()
        })
    }

    /// Creates the missing topics that compaction suits. If the brokers refuse, the topics are created as all others.
    pub async fn create(&self, topics: &[String]) -> Result<(), Error> {
        let topics = Vec::from_iter(topics.iter().filter(|it| self.suits_compaction(it)).cloned());
        if topics.is_empty() {
            return Ok(());
        }
        let creating = async {
            let new = self.compactions(missing(&self.admin, topics).await?).await?;
            if new.is_empty() {
                return Ok(());
            }
            let rule = |topic: &str| new.get(topic).cloned();
            create_missing(&self.admin, new.keys().cloned().collect(), rule).await
        };
        match creating.await {
            Err(error) if !error.is_transient() => {
                let error = self.config.secrets.hide(&error.to_string());
                tracing::warn!(error, "the worker cannot create a compacted topic for a table");
                Ok(())
            }
            outcome => outcome,
        }
    }

    /// Whether a topic has the configs that the worker gives it if the brokers' retention is the value of `history`.
    fn has_own_configs(&self, topic: &str, configs: &Configs, history: &str) -> bool {
        let Some(history_ms) = configs.number(history) else { return false };
        let given = compacted(self.config.creation.rule(topic), history_ms).configs;
        let is_given = |name: &str| {
            configs.of_topic.contains(name)
                && given.get(name).is_some_and(|it| it.trim() == configs.text(name))
        };
        self.is_left_open(topic)
            && [TIME, SIZE].iter().all(|it| !configs.of_topic.contains(*it))
            && [POLICY, LAG, TOMBSTONE_TIME].into_iter().all(is_given)
    }

    /// Lets a table's topic that the worker has compacted take a record without a key.
    pub async fn admit_keyless(&self, topic: &str) -> Result<(), Error> {
        if self.known.as_ref().is_none_or(|it| !it.lock().topics.contains_key(topic)) {
            return Ok(());
        }
        let configs = match describe(&self.admin, &[topic.to_owned()]).await.remove(topic) {
            Some(Err(error)) => return give_up(&error),
            configs => configs.and_then(Result::ok).unwrap_or_default(),
        };
        // The brokers may have had another retention when the topic was created.
        if [TIME, LAG].iter().any(|it| self.has_own_configs(topic, &configs, it)) {
            self.end_compaction(topic.to_owned(), "a record has no key").await?;
        }
        Ok(())
    }

    /// Lets a topic keep all records. It returns false if the brokers refuse.
    async fn end_compaction(&self, topic: String, reason: &str) -> Result<bool, Error> {
        let topics = slice::from_ref(&topic);
        if let Some(Err(error)) =
            self.admin.alter_configs(keeping_all(topics)).await.values().next()
        {
            return give_up(error).map(|()| false);
        }
        let warning = format!(
            "the worker has ended the compaction of {topic}, because {reason}, so the topic keeps all records and grows \
             without a limit: set its {TIME} if consumers need no old rows"
        );
        tracing::warn!("{warning}");
        self.ended.lock().insert(warning);
        self.check_soon();
        let is_compacted = |it: &Configs| it.text(POLICY) == "compact";
        let spreading = async {
            while describe(&self.admin, topics).await.values().flatten().any(is_compacted) {
                sleep(ALTER_POLL).await;
            }
        };
        let _ = timeout(ALTER_PATIENCE, spreading).await;
        Ok(true)
    }

    /// Gives a run that has ended a compaction one more try, because a leader may have learnt of that too late.
    pub fn excuse(&self, error: Error) -> Error {
        if self.ended.lock().is_empty() { error } else { Error::transient(error) }
    }

    /// The task has sent its first record to a topic, which the brokers may just have created.
    pub fn check_soon(&self) {
        self.has_changed.notify_one();
    }

    /// Keeps `topic_warnings` in the status up to date.
    pub async fn watch(&self, task: &Task) -> Infallible {
        let mut shown = BTreeSet::new();
        loop {
            let _ = timeout(CHECK_INTERVAL, self.has_changed.notified()).await;
            sleep(CHECK_PAUSE).await;
            let warnings = match self.check(task).await {
                Ok(warnings) => warnings,
                Err(error) => {
                    tracing::debug!(
                        error = task.status.hide(&error),
                        "the topics were not checked"
                    );
                    continue;
                }
            };
            for warning in warnings.difference(&shown).filter(|it| !self.ended.lock().contains(*it))
            {
                tracing::warn!("{warning}");
            }
            let mut first: Vec<_> = warnings.iter().take(WARNINGS_MAX).cloned().collect();
            let more = warnings.len() - first.len();
            first.extend((more > 0).then(|| format!("the log names {more} more topics")));
            task.status.progress.set("topic_warnings", (!first.is_empty()).then_some(first));
            shown = warnings;
        }
    }

    async fn check(&self, task: &Task) -> Result<BTreeSet<String>, Error> {
        let mut topics = self.topics();
        topics.retain(|it| {
            self.needed(it) != Needed::Nothing
                && self.chosen(it, POLICY).is_none_or(|policy| policy == "compact")
        });
        if !topics.is_empty()
            && let Some(author) = task.guard.permissions().await?
        {
            topics.retain(|it| Requirement::WriteTopic(it.clone()).is_met(&author));
        }
        let (mut warnings, mut denied) = (BTreeSet::new(), Vec::new());
        for (topic, configs) in describe(&self.admin, &topics).await {
            match configs.map_err(|error| (error.error_code(), error)) {
                Ok(configs) => {
                    let needed = self.needed(&topic);
                    let has_ended = needed == Needed::All
                        && self.has_own_configs(&topic, &configs, TIME)
                        && self.end_compaction(topic.clone(), UNFIT).await?;
                    warnings.extend(configs.warning(&topic, needed).filter(|_| !has_ended));
                }
                Err((Some(ErrorCode::UnknownTopicOrPartition), _)) => {}
                Err((Some(ErrorCode::TopicAuthorizationFailed), _)) => denied.push(topic),
                Err((_, error)) => return Err(admin_error(&error)),
            }
        }
        warnings.extend(denied.first().map(|topic| {
            format!(
                "the worker cannot check whether retention deletes rows from topics such as {topic}: give it \
                 DESCRIBE_CONFIGS on them, or set {}=false",
                KEEPS_ROWS.name
            )
        }));
        warnings.extend(self.ended.lock().iter().cloned());
        Ok(warnings)
    }
}

/// Passes a transient error on, so that the task tries again. After any other, the worker leaves the topic as it is.
fn give_up(error: &AdminError) -> Result<(), Error> {
    let error = admin_error(error);
    if error.is_transient() {
        return Err(error);
    }
    tracing::info!(%error, "the worker cannot manage the compaction of a topic");
    Ok(())
}

fn keeping_all(topics: &[String]) -> AlterConfigs {
    let changes = KEEPS_ALL.map(|(name, value)| ConfigChange {
        name: name.to_owned(),
        operation: ConfigOperation::Set(value.to_owned()),
    });
    let resources = topics.iter().map(|it| (ConfigResource::topic(it), changes.to_vec()));
    AlterConfigs { resources: resources.collect(), validate_only: false }
}

/// The user's own configs win.
fn compacted(rule: Option<&NewTopic>, history_ms: i64) -> NewTopic {
    let mut topic = rule.cloned().unwrap_or_default();
    let [lag, life] = [history_ms, history_ms.max(DAY_MS)].map(|it| it.to_string());
    for (name, value) in [(POLICY, "compact".to_owned()), (LAG, lag), (TOMBSTONE_TIME, life)] {
        topic.configs.entry(name.to_owned()).or_insert(value);
    }
    topic
}

/// The brokers' default retention. It is `None` if they keep records for ever, compact nothing, or do not tell.
async fn history_ms(admin: &AdminClient) -> Result<Option<i64>, Error> {
    const CLEANER: &str = "log.cleaner.enable";
    const TIMES: [(&str, i64); 3] = [
        ("log.retention.ms", 1),
        ("log.retention.minutes", 60_000),
        ("log.retention.hours", 3_600_000),
    ];
    let names = TIMES.iter().map(|it| it.0).chain([CLEANER]);
    let broker = admin.client().cluster().brokers().next().map(|it| ConfigResource::broker(it.id));
    let found = ask(admin, broker, names).await.into_values().next();
    let configs = match found.ok_or_else(|| Error::transient("no broker is known yet"))? {
        Ok(configs) => configs,
        Err(error) => return give_up(&error).map(|()| None),
    };
    let time =
        TIMES.iter().find_map(|(name, unit)| Some(configs.number(name)?.saturating_mul(*unit)));
    Ok(time.filter(|it| *it >= 0 && configs.text(CLEANER) != "false"))
}

/// Some configs of a topic or a broker.
#[derive(Default)]
struct Configs {
    values: BTreeMap<String, String>,
    /// The names of those that are set on the topic itself.
    of_topic: BTreeSet<String>,
}

impl Configs {
    fn text(&self, name: &str) -> &str {
        self.values.get(name).map_or("", String::as_str)
    }

    fn number(&self, name: &str) -> Option<i64> {
        self.text(name).parse().ok()
    }

    /// The text for a topic that loses the rows of its table.
    fn warning(&self, topic: &str, needed: Needed) -> Option<String> {
        let [time, size] = [TIME, SIZE].map(|it| self.number(it).filter(|limit| *limit >= 0));
        if needed == Needed::All && self.text(POLICY).contains("compact") {
            let changes = KEEPS_ALL.map(|(name, value)| format!("--set {name}={value}")).join(" ");
            return Some(format!(
                "compaction can remove rows or values from {topic}, because {UNFIT}: run `headwater config alter \
                 --topic {topic} {changes}`; if the last records are enough, set {}=false",
                KEEPS_ROWS.name
            ));
        }
        if !self.text(POLICY).contains("delete") || time.or(size).is_none() {
            return None;
        }
        let changes =
            match time.filter(|_| needed == Needed::LastOfKey && self.text(TIERED) != "true") {
                Some(lag) => format!(
                    "{POLICY}=compact --set {LAG}={lag} --set {TOMBSTONE_TIME}={}",
                    lag.max(DAY_MS)
                ),
                None => format!("{TIME}=-1 --set {SIZE}=-1"),
            };
        Some(format!(
            "retention deletes the rows that do not change from {topic}, so a new query or copy lacks them: run \
             `headwater config alter --topic {topic} --set {changes}`, and send a signal for a snapshot if rows are \
             gone; if consumers need only the changes, set {}=false",
            KEEPS_ROWS.name
        ))
    }
}

type Described = BTreeMap<String, Result<Configs, AdminError>>;

async fn describe(admin: &AdminClient, topics: &[String]) -> Described {
    let mut found = Described::new();
    for topics in topics.chunks(TOPICS_AT_ONCE) {
        let resources = Vec::from_iter(topics.iter().map(ConfigResource::topic));
        found
            .extend(ask(admin, resources, [POLICY, TIME, SIZE, TIERED, LAG, TOMBSTONE_TIME]).await);
    }
    found
}

async fn ask(
    admin: &AdminClient,
    resources: impl IntoIterator<Item = ConfigResource>,
    names: impl IntoIterator<Item = &'static str>,
) -> Described {
    let names = Vec::from_iter(names.into_iter().map(str::to_owned));
    let resources = resources.into_iter().map(|it| (it, Some(names.clone()))).collect();
    let mut found = Described::new();
    for (resource, entries) in
        admin.describe_configs(DescribeConfigs { resources, ..Default::default() }).await
    {
        let configs = entries.map(|all| {
            let own = all.iter().filter(|it| it.source == ConfigSource::DynamicTopic);
            let of_topic = own.map(|it| it.name.clone()).collect();
            let values = all.into_iter().filter_map(|it| Some((it.name, it.value?))).collect();
            Configs { values, of_topic }
        });
        found.insert(resource.name, configs);
    }
    found
}

/// Warns of each topic that no longer has all the changes that a copy of its table lacks.
pub(super) async fn check_copy(
    admin: &AdminClient,
    status: &Status,
    started: &BTreeMap<TopicPartition, Started>,
) {
    let topics = BTreeSet::from_iter(started.keys().map(|it| it.topic.to_string()));
    for (topic, configs) in describe(admin, &Vec::from_iter(topics)).await {
        let configs = configs.unwrap_or_default();
        let own = started.iter().filter(|it| *it.0.topic == *topic);
        if configs.text(POLICY) != "compact"
            && let Some((partition, Started { start, .. })) =
                own.clone().find(|it| it.1.lacks_start)
        {
            status.warn(format!(
                "{partition}: the copy may lack rows, because the topic has lost its records before offset {}; follow \
                 the topic_warnings of its source, or set {TIME}=-1 and {SIZE}=-1 on the topic, and then let the source \
                 send a snapshot",
                start.mark.next
            ));
        } else if let Some(partition) = lacks_tombstones(admin, &configs, own).await {
            status.warn(format!(
                "{partition}: the copy may keep deleted rows, because the sink has not read for longer than the \
                 topic's {TOMBSTONE_TIME}; empty the copy, and reset the connector's offsets"
            ));
        }
    }
}

/// A partition from which compaction may have removed a tombstone since the sink last read it.
async fn lacks_tombstones<'a>(
    admin: &AdminClient,
    configs: &Configs,
    started: impl Iterator<Item = (&'a TopicPartition, &'a Started)>,
) -> Option<&'a TopicPartition> {
    let life_ms =
        configs.number(TOMBSTONE_TIME).filter(|_| configs.text(POLICY).contains("compact"));
    let life_ms = life_ms?.saturating_add(configs.number(LAG).unwrap_or(0));
    let until_ms = now_ms().checked_sub(life_ms.unsigned_abs())?;
    let idle = Vec::from_iter(started.filter(|it| it.1.read_ms.is_some_and(|it| it < until_ms)));
    let key = |it: &TopicPartition| PartitionKey::new(&*it.topic, it.partition);
    let mut ends = BTreeMap::new();
    // The later answer replaces the earlier one, unless all records are older.
    for spec in [OffsetSpec::Latest, OffsetSpec::Timestamp(until_ms.cast_signed())] {
        let partitions = idle.iter().map(|it| (key(it.0), spec)).collect();
        let listed = admin.list_offsets(ListOffsets { partitions, ..Default::default() }).await;
        ends.extend(listed.into_iter().filter_map(|(key, it)| Some((key, it.ok()?.offset?))));
    }
    let is_behind = |(partition, started): &(&TopicPartition, &Started)| {
        ends.get(&key(partition)).is_some_and(|end| started.start.mark.next < *end)
    };
    idle.into_iter().find(is_behind).map(|it| it.0)
}
