//! Recognises the topics of the registry, Connect and SQL, and reads their replication factors from the services' settings.

use std::collections::BTreeMap;

/// The services' default for the topics that they create themselves.
const USUAL_FACTOR: usize = 3;

const SCHEMAS: &str = "_schemas";
pub(crate) const SQL_PREFIX: &str = "_headwater-sql-";
pub(crate) const KSQLDB_PREFIX: &str = "_confluent-ksql-";
const SQL_CATALOG_ENDING: &str = "_catalog";
const SQL_LOG_ENDING: &str = "ksql_processing_log";

/// The start of each topic's settings, and the end of its default name.
const OF_CONNECT: [(&str, &str, TopicKind); 3] = [
    ("config", "configs", TopicKind::ConnectConfigs),
    ("offset", "offsets", TopicKind::ConnectOffsets),
    ("status", "status", TopicKind::ConnectStatus),
];

/// The content of a service's topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicKind {
    /// The registry's schemas.
    Schemas,
    /// The connectors' configs, with their passwords.
    ConnectConfigs,
    /// The offsets of source connectors.
    ConnectOffsets,
    /// The states of connectors and tasks.
    ConnectStatus,
    /// SQL's streams, tables and queries.
    SqlCatalog,
    /// A changelog or repartition topic of a query.
    SqlQuery,
    /// SQL's processing log.
    SqlLog,
    /// An internal topic of Confluent's ksqlDB.
    Ksqldb,
}

impl TopicKind {
    /// The service, as a message names it.
    pub fn service(self) -> &'static str {
        match self {
            Self::Schemas => "the schema registry",
            Self::ConnectConfigs | Self::ConnectOffsets | Self::ConnectStatus => "Connect",
            Self::SqlCatalog | Self::SqlQuery | Self::SqlLog | Self::Ksqldb => "SQL",
        }
    }

    /// The service's name in JSON and in tables: `registry`, `connect` or `sql`.
    pub fn service_id(self) -> &'static str {
        match self {
            Self::Schemas => "registry",
            Self::ConnectConfigs | Self::ConnectOffsets | Self::ConnectStatus => "connect",
            Self::SqlCatalog | Self::SqlQuery | Self::SqlLog | Self::Ksqldb => "sql",
        }
    }
}

/// The replication factor that a service wants for a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Factor {
    Of(usize),
    /// The brokers' `default.replication.factor`.
    ClusterDefault,
}

/// The names of the services' topics. The default knows only the usual names.
#[derive(Clone, Debug, Default)]
pub struct ServiceTopics(Vec<Entry>);

#[derive(Clone, Debug)]
struct Entry {
    /// For [`TopicKind::SqlQuery`] it is a prefix.
    name: String,
    kind: TopicKind,
    /// `None` if the service's settings are unknown.
    factor: Option<Factor>,
}

impl ServiceTopics {
    /// Adds the topic of a registry with these settings.
    pub fn add_registry(&mut self, settings: &BTreeMap<String, String>) {
        let name = text(settings, "kafkastore.topic").unwrap_or(SCHEMAS);
        let factor = factor(settings, "kafkastore.topic.replication.factor");
        self.push(name, TopicKind::Schemas, factor.unwrap_or(Factor::Of(USUAL_FACTOR)));
    }

    /// Adds the topics of a worker with these settings. A standalone worker has none.
    pub fn add_connect(&mut self, settings: &BTreeMap<String, String>) {
        let has = |name| text(settings, name).is_some();
        if has("offset.storage.file.filename") && !has("config.storage.topic") {
            return;
        }
        let group = text(settings, "group.id").filter(|group| *group != "connect-cluster");
        for (start, ending, kind) in OF_CONNECT {
            let usual = format!("{}-{ending}", group.unwrap_or("connect"));
            let name = text(settings, &format!("{start}.storage.topic")).unwrap_or(&usual);
            let factor = factor(settings, &format!("{start}.storage.replication.factor"));
            self.push(name, kind, factor.unwrap_or(Factor::Of(USUAL_FACTOR)));
        }
    }

    /// Adds the topics of a SQL server with these settings, and those of its queries.
    pub fn add_sql(&mut self, settings: &BTreeMap<String, String>) {
        let id = text(settings, "ksql.service.id").unwrap_or("default_");
        let own = factor(settings, "ksql.internal.topic.replicas");
        let name = format!("{SQL_PREFIX}{id}{SQL_CATALOG_ENDING}");
        self.push(&name, TopicKind::SqlCatalog, own.unwrap_or(Factor::Of(USUAL_FACTOR)));

        let names = ["ksql.streams.replication.factor", "replication.factor"];
        let own = names.into_iter().find_map(|name| factor(settings, name));
        let prefix = format!("{SQL_PREFIX}{id}query_");
        self.push(&prefix, TopicKind::SqlQuery, own.unwrap_or(Factor::ClusterDefault));

        let usual = format!("{id}{SQL_LOG_ENDING}");
        let name = text(settings, "ksql.logging.processing.topic.name").unwrap_or(&usual);
        let own = factor(settings, "ksql.logging.processing.topic.replication.factor");
        match text(settings, "ksql.logging.processing.topic.auto.create") {
            // An operator has created the topic, and has chosen its factor.
            Some(creates) if creates.eq_ignore_ascii_case("false") => {
                self.add(name, TopicKind::SqlLog);
            }
            _ => self.push(name, TopicKind::SqlLog, own.unwrap_or(Factor::ClusterDefault)),
        }
    }

    /// Adds the default names for the topics of a group of workers.
    pub fn add_connect_group(&mut self, group: &str) {
        for (_, ending, kind) in OF_CONNECT {
            self.add(&format!("{group}-{ending}"), kind);
        }
    }

    /// Adds a name. Such a topic does not grow.
    pub fn add(&mut self, topic: &str, kind: TopicKind) {
        self.0.push(Entry { name: topic.to_owned(), kind, factor: None });
    }

    /// `None` if the topic has neither an added name nor a usual one.
    pub fn kind(&self, topic: &str) -> Option<TopicKind> {
        self.entries(topic).map(|entry| entry.kind).next().or_else(|| usual_kind(topic))
    }

    /// `None` unless the settings of the topic's service were added.
    pub(super) fn factor(&self, topic: &str) -> Option<Factor> {
        self.entries(topic).find_map(|entry| entry.factor)
    }

    fn entries(&self, topic: &str) -> impl Iterator<Item = &Entry> {
        self.0.iter().filter(move |entry| match entry.kind {
            TopicKind::SqlQuery => topic.starts_with(&entry.name),
            _ => topic == entry.name,
        })
    }

    fn push(&mut self, name: &str, kind: TopicKind, factor: Factor) {
        self.0.push(Entry { name: name.to_owned(), kind, factor: Some(factor) });
    }
}

fn usual_kind(topic: &str) -> Option<TopicKind> {
    // Confluent's examples put these in front of Connect's names.
    let bare = ["_", "docker-"].into_iter().find_map(|prefix| topic.strip_prefix(prefix));
    let ending = bare.unwrap_or(topic).strip_prefix("connect-");
    let is_of_sql = topic.starts_with(SQL_PREFIX);
    match topic {
        SCHEMAS => Some(TopicKind::Schemas),
        _ if is_of_sql && topic.ends_with(SQL_CATALOG_ENDING) => Some(TopicKind::SqlCatalog),
        _ if is_of_sql => Some(TopicKind::SqlQuery),
        _ if topic.starts_with(KSQLDB_PREFIX) => Some(TopicKind::Ksqldb),
        _ if topic.ends_with(SQL_LOG_ENDING) => Some(TopicKind::SqlLog),
        _ => OF_CONNECT.into_iter().find(|one| Some(one.1) == ending).map(|(.., kind)| kind),
    }
}

fn text<'s>(settings: &'s BTreeMap<String, String>, name: &str) -> Option<&'s str> {
    settings.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
}

/// The value -1 stands for the default.
fn factor(settings: &BTreeMap<String, String>, name: &str) -> Option<Factor> {
    text(settings, name)?.parse().ok().filter(|&count| count > 0).map(Factor::Of)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_settings(line: &str) -> ServiceTopics {
        let pairs = line.split_whitespace().filter_map(|pair| pair.split_once('='));
        let settings = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let mut topics = ServiceTopics::default();
        topics.add_registry(&settings);
        topics.add_connect(&settings);
        topics.add_sql(&settings);
        topics
    }

    #[test]
    fn the_usual_names_are_recognised_and_grow_only_with_their_settings() {
        let (usual, known) = (ServiceTopics::default(), of_settings(""));
        let (three, default) = (Some(Factor::Of(3)), Some(Factor::ClusterDefault));
        for (topic, kind, factor) in [
            ("_schemas", Some(TopicKind::Schemas), three),
            ("connect-configs", Some(TopicKind::ConnectConfigs), three),
            ("connect-offsets", Some(TopicKind::ConnectOffsets), three),
            ("docker-connect-status", Some(TopicKind::ConnectStatus), None),
            ("_headwater-sql-default__catalog", Some(TopicKind::SqlCatalog), three),
            ("_headwater-sql-default_query_A_1-x-changelog", Some(TopicKind::SqlQuery), default),
            ("_headwater-sql-other_query_A_1-x-changelog", Some(TopicKind::SqlQuery), None),
            ("default_ksql_processing_log", Some(TopicKind::SqlLog), default),
            ("_confluent-ksql-default__command_topic", Some(TopicKind::Ksqldb), None),
            ("vpn-connect-status", None, None),
            ("shop-sums-changelog", None, None),
        ] {
            assert_eq!((usual.kind(topic), usual.factor(topic)), (kind, None), "{topic}");
            assert_eq!((known.kind(topic), known.factor(topic)), (kind, factor), "{topic}");
        }
    }

    #[test]
    fn settings_decide_names_and_factors() {
        let topics = of_settings(
            "kafkastore.topic=s kafkastore.topic.replication.factor=1 group.id=g \
             status.storage.topic=t status.storage.replication.factor=2 \
             offset.storage.replication.factor=-1 ksql.service.id=a ksql.internal.topic.replicas=4 \
             ksql.streams.replication.factor=5 ksql.logging.processing.topic.auto.create=false",
        );
        let names = [
            "s",
            "t",
            "g-offsets",
            "_headwater-sql-a_catalog",
            "_headwater-sql-aquery_B-changelog",
        ];
        assert_eq!(
            names.map(|name| topics.factor(name)),
            [1, 2, 3, 4, 5].map(|count| Some(Factor::Of(count)))
        );
        for name in ["_schemas", "g-status", "connect-configs", "aksql_processing_log"] {
            assert_eq!(topics.factor(name), None, "{name}");
        }
        assert_eq!(of_settings("offset.storage.file.filename=f").factor("connect-offsets"), None);
    }
}
