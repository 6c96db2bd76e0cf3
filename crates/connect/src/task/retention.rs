//! Keeps the rows of tables in their topics, and warns where retention removes them.
//!
//! A new topic of a keyed table is compacted, but only after the brokers' retention time. So it keeps each record that
//! the default would keep. The worker never changes an existing topic.

use super::clients::admin_error;
use super::creation::{create_missing, missing};
use super::environment::below;
use super::guard::Requirement;
use super::positions::Started;
use super::status::{Status, now_ms};
use super::supervisor::Task;
use super::verify::drops_deletes;
use crate::connector_config::{ConnectorConfig, KEEPS_ROWS};
use headwater_client::admin::{
    ConfigResource, DescribeConfigs, ListOffsets, NewTopic, OffsetSpec, PartitionKey,
};
use headwater_client::{AdminClient, AdminError, ErrorCode};
use headwater_connector::internal::Needed;
use headwater_connector::{ByteString, Data, Error, Properties, Record};
use headwater_consumer::TopicPartition;
use headwater_transforms::Chain;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

const POLICY: &str = "cleanup.policy";
const TIME: &str = "retention.ms";
const SIZE: &str = "retention.bytes";
const TIERED: &str = "remote.storage.enable";
const LAG: &str = "min.compaction.lag.ms";
const TOMBSTONE_TIME: &str = "delete.retention.ms";

const DAY_MS: i64 = 86_400_000;
/// Kafka's default retention. It applies if the worker may not read the brokers' configs.
const HISTORY_MS: i64 = 7 * DAY_MS;

/// A task follows so many tables. The topics of further ones get the brokers' defaults.
const TABLES_MAX: usize = 100_000;
/// The status names so many topics. The log has all.
const WARNINGS_MAX: usize = 10;
/// One request describes so many topics.
const TOPICS_AT_ONCE: usize = 1_000;
/// A source checks its topics so often, and soon after it has named a new table.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
const CHECK_PAUSE: Duration = Duration::from_secs(1);

/// The tables of one run of a source.
pub(super) struct Tables<'a> {
    config: &'a ConnectorConfig,
    admin: AdminClient,
    /// It is `None` if the user has turned the feature off.
    known: Option<Mutex<Known>>,
    has_changed: Notify,
}

struct Known {
    routes: Routes,
    /// By the topic before the transforms.
    tables: BTreeMap<ByteString, Needed>,
    /// The tables of each topic after the transforms.
    topics: BTreeMap<String, BTreeMap<ByteString, Needed>>,
}

impl<'a> Tables<'a> {
    pub fn new(config: &'a ConnectorConfig) -> Self {
        let routes = Routes::new(config.common.given()).filter(|_| config.common.flag(KEEPS_ROWS));
        let known = |routes| Known { routes, tables: BTreeMap::new(), topics: BTreeMap::new() };
        let (admin, has_changed) = (config.clients.producer_admin(), Notify::new());
        Self { config, admin, known: routes.map(known).map(Mutex::new), has_changed }
    }

    pub fn note(&self, table: &ByteString, needed: Needed) {
        let Some(mut known) = self.known.as_ref().map(Mutex::lock) else { return };
        if known.tables.len() >= TABLES_MAX
            || known.tables.insert(table.clone(), needed) == Some(needed)
        {
            return;
        }
        if let Some((topic, needed)) = known.routes.follow(table, needed) {
            known.topics.entry(topic).or_default().insert(table.clone(), needed);
            self.has_changed.notify_one();
        }
    }

    fn needed(&self, topic: &str) -> Needed {
        let Some(known) = self.known.as_ref().map(Mutex::lock) else { return Needed::Nothing };
        let Some(tables) = known.topics.get(topic) else { return Needed::Nothing };
        let has_only = |needed| tables.values().all(|it| *it == needed);
        if has_only(Needed::Nothing) {
            Needed::Nothing
        } else if has_only(Needed::LastOfKey) && (tables.len() == 1 || known.routes.separates_keys)
        {
            Needed::LastOfKey
        } else {
            Needed::All
        }
    }

    /// The value of a config in the user's own rule for a topic.
    fn chosen(&self, topic: &str, name: &str) -> Option<&str> {
        self.config.creation.rule(topic)?.configs.get(name).map(|it| it.trim())
    }

    fn suits_compaction(&self, topic: &str) -> bool {
        self.needed(topic) == Needed::LastOfKey
            && [POLICY, TIME, SIZE].iter().all(|it| self.chosen(topic, it).is_none())
            && self.chosen(topic, TIERED).is_none_or(|it| it.eq_ignore_ascii_case("false"))
    }

    /// Gives the settings with which the source would create a topic.
    pub async fn rules(&self) -> impl Fn(&str) -> NewTopic {
        let history_ms = history_ms(&self.admin).await;
        move |topic| {
            let rule = self.config.creation.rule(topic);
            match history_ms.filter(|_| self.suits_compaction(topic)) {
                Some(history_ms) => compacted(rule, history_ms),
                None => rule.cloned().unwrap_or_default(),
            }
        }
    }

    /// Creates the missing topics that compaction suits. If the brokers refuse, the topics are created as all others.
    pub async fn create(&self, topics: &[String]) -> Result<(), Error> {
        let topics = Vec::from_iter(topics.iter().filter(|it| self.suits_compaction(it)).cloned());
        if topics.is_empty() {
            return Ok(());
        }
        let creating = async {
            let topics = missing(&self.admin, topics).await?;
            if topics.is_empty() {
                return Ok(());
            }
            let Some(history_ms) = history_ms(&self.admin).await else { return Ok(()) };
            let rule =
                |topic: &str, _| Some(compacted(self.config.creation.rule(topic), history_ms));
            create_missing(&self.admin, topics, rule).await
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
            for warning in warnings.difference(&shown) {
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
        let known = self.known.as_ref().map(|it| Vec::from_iter(it.lock().topics.keys().cloned()));
        let mut topics = known.unwrap_or_default();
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
                Ok(configs) => warnings.extend(configs.warning(&topic, self.needed(&topic))),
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
        Ok(warnings)
    }
}

/// The effect of a connector's transforms on the topics and keys of tables.
struct Routes {
    /// It chooses the topic, and drops the records that become events.
    topics: Chain,
    /// It also drops the records that get another key.
    keys: Chain,
    drops_deletes: bool,
    /// Two tables in one topic have no key in common.
    separates_keys: bool,
}

impl Routes {
    fn new(config: &Properties) -> Option<Self> {
        let (mut topics, mut keys, mut separates_keys) = (Vec::new(), Vec::new(), false);
        let mut probing = config.clone();
        let aliases = config.get("transforms").into_iter().flat_map(|it| it.split(','));
        for alias in aliases.map(str::trim) {
            let prefix = format!("transforms.{alias}.");
            let own = below(config, &prefix);
            let class = own.get("type").and_then(|it| it.trim().rsplit('.').next());
            let has_route = own.get("route.by.field").is_some_and(|it| !it.trim().is_empty());
            let is_filter = match class.unwrap_or_default() {
                "RegexRouter" | "Filter" => false,
                "ByLogicalTableRouter" | "ToLogicalTopicRouter" => {
                    separates_keys = true;
                    false
                }
                "EventRouter" | "MongoEventRouter" | "TimestampRouter" | "ValueToKey" => true,
                _ if has_route => true,
                _ => continue,
            };
            if is_filter {
                for name in own.keys().filter(|it| !["predicate", "negate"].contains(&it.as_str()))
                {
                    probing.remove(&format!("{prefix}{name}"));
                }
                probing.insert(format!("{prefix}type"), "Filter".to_owned());
            }
            topics.extend((class != Some("ValueToKey")).then_some(alias));
            keys.push(alias);
        }
        let mut chain = |aliases: Vec<&str>| {
            probing.insert("transforms".to_owned(), aliases.join(","));
            Chain::new(&probing).ok()
        };
        let (topics, keys) = (chain(topics)?, chain(keys)?);
        Some(Self { topics, keys, drops_deletes: drops_deletes(config), separates_keys })
    }

    fn follow(&mut self, table: &ByteString, needed: Needed) -> Option<(String, Needed)> {
        let probe = Record::new(table.clone(), Data::NULL, Data::schemaless(true));
        let keeps_key = matches!(self.keys.apply(probe.clone()), Ok(Some(_)));
        let needed = match needed {
            Needed::LastOfKey if self.drops_deletes || !keeps_key => Needed::All,
            needed => needed,
        };
        Some((self.topics.apply(probe).ok()??.topic.to_string(), needed))
    }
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

/// The brokers' default retention. It is `None` if they keep records for ever, or compact nothing.
async fn history_ms(admin: &AdminClient) -> Option<i64> {
    const CLEANER: &str = "log.cleaner.enable";
    const TIMES: [(&str, i64); 3] = [
        ("log.retention.ms", 1),
        ("log.retention.minutes", 60_000),
        ("log.retention.hours", 3_600_000),
    ];
    let names = TIMES.iter().map(|it| it.0).chain([CLEANER]);
    let broker = admin.client().cluster().brokers().next().map(|it| ConfigResource::broker(it.id));
    let found = ask(admin, broker, names).await.into_values().next();
    let Some(Ok(configs)) = found else { return Some(HISTORY_MS) };
    let time =
        TIMES.iter().find_map(|(name, unit)| Some(configs.number(name)?.saturating_mul(*unit)));
    Some(time.unwrap_or(HISTORY_MS)).filter(|it| *it >= 0 && configs.text(CLEANER) != "false")
}

/// Some configs of a topic or a broker.
#[derive(Default)]
struct Configs(BTreeMap<String, String>);

impl Configs {
    fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    fn number(&self, name: &str) -> Option<i64> {
        self.text(name).parse().ok()
    }

    /// The text for a topic that loses the rows of its table.
    fn warning(&self, topic: &str, needed: Needed) -> Option<String> {
        let [time, size] = [TIME, SIZE].map(|it| self.number(it).filter(|limit| *limit >= 0));
        if !self.text(POLICY).contains("delete") || time.or(size).is_none() {
            return None;
        }
        let changes = if needed == Needed::LastOfKey && self.text(TIERED) != "true" {
            let lag = time.unwrap_or(HISTORY_MS);
            format!("{POLICY}=compact --set {LAG}={lag} --set {TOMBSTONE_TIME}={}", lag.max(DAY_MS))
        } else {
            format!("{TIME}=-1 --set {SIZE}=-1")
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
        let values = entries.map(|all| all.into_iter().filter_map(|it| Some((it.name, it.value?))));
        found.insert(resource.name, values.map(|it| Configs(it.collect())));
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
                "{partition}: the copy may lack rows, because the topic has lost its records before offset {}; set \
                 {POLICY}=compact on the topic, and let its source send a snapshot",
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
