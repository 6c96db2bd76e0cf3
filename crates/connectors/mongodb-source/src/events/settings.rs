//! The settings of MongoDB's own connector, and the reader's plan for them.

use crate::reader::{Plan, Snapshot};
use crate::stream::{Scope, Split, Watch};
use headwater_connector::{Finding, Kind, Setting, Settings, Syntax, json};
use headwater_mongodb::login::{Login, NO_STORES};
use headwater_mongodb::parse;
use headwater_mongodb::server::Name;
use mongodb::bson::{Bson, DateTime, Document, Timestamp};
use mongodb::options::{ConnectionString, HostInfo};
use std::time::Duration;

const FORMATS: &[&str] = &["json", "bson", "schema"];
const STRICT_JSON: &str = "com.mongodb.kafka.connect.source.json.formatter.DefaultJson";
pub(super) const CANONICAL_JSON: &str =
    "com.mongodb.kafka.connect.source.json.formatter.ExtendedJson";
pub(super) const SIMPLIFIED_JSON: &str =
    "com.mongodb.kafka.connect.source.json.formatter.SimplifiedJson";

pub(super) const URI: Setting = Setting::new(
    "connection.uri",
    Kind::Password,
    "The servers, as in `mongodb://db:27017/?replicaSet=rs0`. It may hold the login and the options for TLS.",
)
.required();
const DATABASE: Setting = Setting::text("database", "The database to watch. The default is all.");
const COLLECTION: Setting =
    Setting::text("collection", "The collection of that database to watch. The default is all.");
const PIPELINE: Setting = Setting::text(
    "pipeline",
    "A JSON array of stages through which the server passes each event, also those of a copy.",
);
const COLLATION: Setting = Setting::text("collation", "The stream's collation, in JSON.");
const FULL_DOCUMENT: Setting = Setting::text(
    "change.stream.full.document",
    "The way in which an update gets the whole document.",
)
.one_of(&["default", "updateLookup", "whenAvailable", "required"]);
const PRE_IMAGE: Setting = Setting::text(
    "change.stream.full.document.before.change",
    "The way in which a change gets the old document.",
)
.one_of(&["default", "off", "whenAvailable", "required"]);
const EXPANDED: Setting = Setting::flag(
    "change.stream.show.expanded.events",
    "Adds events for indexes and new collections.",
);
pub(super) const DOCUMENT_KEY: Setting = Setting::flag(
    "change.stream.document.key.as.key",
    "The key is the document's key. Otherwise it is the resume token.",
)
.or("true");
pub(super) const DOCUMENTS_ONLY: Setting = Setting::flag(
    "publish.full.document.only",
    "The value is the whole document. An event without one is left out.",
);
pub(super) const TOMBSTONES: Setting = Setting::flag(
    "publish.full.document.only.tombstone.on.delete",
    "Such an event becomes a tombstone.",
)
.also(&["publish.full.document.only.tombstones.on.delete"]);
pub(super) const KEY_FORMAT: Setting =
    Setting::text("output.format.key", "The form of keys.").one_of(FORMATS).or("json");
pub(super) const VALUE_FORMAT: Setting =
    Setting::text("output.format.value", "The form of values.").one_of(FORMATS).or("json");
pub(super) const FORMATTER: Setting =
    Setting::text("output.json.formatter", "The dialect of JSON.")
        .one_of(&[STRICT_JSON, CANONICAL_JSON, SIMPLIFIED_JSON])
        .or(STRICT_JSON);
pub(super) const KEY_SCHEMA: Setting = Setting::text(
    "output.schema.key",
    "The Avro schema for keys of the form `schema`. The default has the resume token.",
);
pub(super) const VALUE_SCHEMA: Setting = Setting::text(
    "output.schema.value",
    "The Avro schema for values of that form. The default has the fields of an event.",
);
pub(super) const INFER: Setting = Setting::flag(
    "output.schema.infer.value",
    "Each value of that form gets a schema that fits it.",
);
pub(super) const PREFIX: Setting =
    Setting::text("topic.prefix", "The first part of each topic's name.").of(Syntax::TopicPart);
pub(super) const SUFFIX: Setting =
    Setting::text("topic.suffix", "The last part of each topic's name.").of(Syntax::TopicPart);
pub(super) const SEPARATOR: Setting =
    Setting::text("topic.separator", "The text between the parts of a topic's name.")
        .or(".")
        .of(Syntax::TopicPart);
pub(super) const TOPIC_MAP: Setting = Setting::text(
    "topic.namespace.map",
    "A JSON object from `database`, `database.collection`, `/expression` or `*` to the middle of a topic's name.",
);
const STARTUP: Setting = Setting::text("startup.mode", "The start of a task without an offset.")
    .one_of(&["latest", "timestamp", "copy_existing"]);
const COPY: Setting =
    Setting::flag("copy.existing", "The older form of `startup.mode=copy_existing`.");
const START_TIME: Setting = Setting::text(
    "startup.mode.timestamp.start.at.operation.time",
    "The time for `timestamp`: seconds since 1970, `2026-01-31T12:00:00Z`, or a BSON timestamp in JSON.",
);
pub(super) const COPY_NAMES: Setting = Setting::text(
    "startup.mode.copy.existing.namespace.regex",
    "A copy reads only the collections in whose `database.collection` this expression is found.",
)
.also(&["copy.existing.namespace.regex"]);
pub(super) const COPY_PIPELINE: Setting = Setting::text(
    "startup.mode.copy.existing.pipeline",
    "A JSON array of stages through which a copy passes the documents.",
)
.also(&["copy.existing.pipeline"]);
const PARTITION: Setting = Setting::text(
    "offset.partition.name",
    "The name under which the offset is stored. The default consists of the hosts, the database and the collection.",
);
const WAIT: Setting = Setting::new(
    "poll.await.time.ms",
    Kind::Int,
    "The server waits so long for an event before it reports its place. An event does not wait.",
)
.between(1, i32::MAX as i64)
.or("1000");
const HEARTBEAT: Setting =
    Setting::new("heartbeat.interval.ms", Kind::Int, "The time between heartbeats. 0 sends none.")
        .between(0, i32::MAX as i64)
        .or("0");
pub(super) const HEARTBEAT_TOPIC: Setting = Setting::text("heartbeat.topic.name", "Their topic.")
    .or("__mongodb_heartbeats")
    .of(Syntax::Topic);

pub(super) const TABLE: &[Setting] = &[
    URI,
    DATABASE,
    COLLECTION,
    PIPELINE,
    COLLATION,
    FULL_DOCUMENT,
    PRE_IMAGE,
    EXPANDED,
    DOCUMENT_KEY,
    DOCUMENTS_ONLY,
    TOMBSTONES,
    KEY_FORMAT,
    VALUE_FORMAT,
    FORMATTER,
    KEY_SCHEMA,
    VALUE_SCHEMA,
    INFER,
    PREFIX,
    SUFFIX,
    SEPARATOR,
    TOPIC_MAP,
    STARTUP,
    COPY,
    START_TIME,
    COPY_NAMES,
    COPY_PIPELINE,
    PARTITION,
    WAIT,
    HEARTBEAT,
    HEARTBEAT_TOPIC,
    Setting::refused("topic.mapper", "use topic.namespace.map or the transform RegexRouter")
        .or("com.mongodb.kafka.connect.source.topic.mapping.DefaultTopicMapper"),
    Setting::refused("connection.ssl.*store", NO_STORES),
    Setting::refused("mongo.custom.auth.mechanism.enable", "the worker runs no Java classes")
        .or("false"),
    Setting::refused(
        "mongo.errors.tolerance",
        "the connector skips no event and no gap in the log",
    )
    .or("none"),
    Setting::ignored("connection.ssl.*Password"),
    Setting::ignored("mongo.errors.log.enable"),
    Setting::ignored("mongo.errors.deadletterqueue.topic.name"),
    Setting::ignored("*copy.existing.max.threads"),
    Setting::ignored("*copy.existing.queue.size"),
    Setting::ignored("*copy.existing.allow.disk.use"),
    Setting::ignored("server.api.*"),
    Setting::ignored("batch.size"),
    Setting::ignored("poll.max.batch.size"),
    Setting::ignored("provider"),
];

pub(super) fn plan(settings: &Settings) -> Result<Plan, Finding> {
    let login = Login::parse(URI, settings.text(URI))?;
    let mode = settings.get(STARTUP);
    let copies = mode.map_or(settings.flag(COPY), |mode| mode == "copy_existing");
    let first_time = settings.get(START_TIME).filter(|_| mode == Some("timestamp")).map(|text| {
        let rule = "give seconds since 1970, a time such as 2026-01-31T12:00:00Z, or a $timestamp";
        start_time(text).ok_or_else(|| Finding::new(START_TIME.name, rule))
    });
    let name =
        settings.get(PARTITION).map_or_else(|| partition(settings, &login.parsed), str::to_owned);
    let heartbeat = Duration::from_millis(settings.number(HEARTBEAT).unsigned_abs());
    Ok(Plan {
        watch: watch(settings)?,
        partition: json!({"ns": name}),
        snapshot: if copies { Snapshot::Initial } else { Snapshot::Never },
        first_time: first_time.transpose()?,
        heartbeat: (!heartbeat.is_zero()).then_some(heartbeat),
        snapshot_delay: Duration::ZERO,
        streaming_delay: Duration::ZERO,
        login,
    })
}

fn watch(settings: &Settings) -> Result<Watch, Finding> {
    let owned = |setting| settings.get(setting).map(str::to_owned);
    let scope = match (owned(DATABASE), owned(COLLECTION)) {
        (None, None) => Scope::Deployment,
        (Some(database), None) => Scope::Database(database),
        (Some(database), Some(collection)) => Scope::Collection(Name { database, collection }),
        (None, Some(_)) => {
            return Err(Finding::new(DATABASE.name, "a collection needs its database"));
        }
    };
    let mut options = Document::new();
    let after =
        settings.flag(DOCUMENTS_ONLY).then_some("updateLookup").or(settings.get(FULL_DOCUMENT));
    for (name, mode) in
        [("fullDocument", after), ("fullDocumentBeforeChange", settings.get(PRE_IMAGE))]
    {
        options.extend(mode.filter(|it| *it != "default").map(|it| (name.to_owned(), it.into())));
    }
    if settings.flag(EXPANDED) {
        options.insert("showExpandedEvents", true);
    }
    let pipeline = parse::pipeline(settings.text(PIPELINE));
    let mut pipeline = pipeline.map_err(|reason| Finding::new(PIPELINE.name, reason))?;
    let collation = settings.get(COLLATION).map(parse::document).transpose();
    Ok(Watch {
        scope,
        options,
        split: Watch::take_split(&mut pipeline).unwrap_or(Split::IfPossible),
        has_user_stages: !pipeline.is_empty(),
        pipeline,
        collation: collation.map_err(|reason| Finding::new(COLLATION.name, reason))?,
        wait: Duration::from_millis(settings.number(WAIT).unsigned_abs()),
    })
}

/// The original's name for the offset. It has the hosts as they are written, in the order of the alphabet.
fn partition(settings: &Settings, login: &ConnectionString) -> String {
    let scheme =
        if matches!(login.host_info, HostInfo::DnsRecord(_)) { "mongodb+srv" } else { "mongodb" };
    let authority = settings.text(URI).trim().split(['/', '?']).nth(2).unwrap_or_default();
    let mut hosts: Vec<_> = authority.rsplit('@').next().unwrap_or_default().split(',').collect();
    hosts.sort_unstable();
    let collection = settings.get(COLLECTION).map(|it| format!(".{it}")).unwrap_or_default();
    format!("{scheme}://{}/{}{collection}", hosts.join(","), settings.text(DATABASE))
}

fn start_time(text: &str) -> Option<Timestamp> {
    let seconds = match (parse::value(text), DateTime::parse_rfc3339_str(text)) {
        (Ok(Bson::Timestamp(time)), _) => return Some(time),
        (_, Ok(date)) => u32::try_from(date.timestamp_millis() / 1000).ok(),
        _ => text.parse().ok(),
    };
    seconds.map(|time| Timestamp { time, increment: 0 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_has_three_forms() {
        for text in ["30", "1970-01-01T00:00:30Z", r#"{"$timestamp": {"t": 30, "i": 0}}"#] {
            assert_eq!(start_time(text), Some(Timestamp { time: 30, increment: 0 }), "{text}");
        }
        assert_eq!(start_time("-1"), None);
    }

    #[test]
    fn the_partition_has_the_hosts_without_the_login() {
        let given = [(URI.name, "mongodb://me:hunter2@b:1,a/x?w=1"), ("database", "shop")];
        let given = given.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let plan = plan(&Settings::parse(TABLE, &given).unwrap()).unwrap();
        assert_eq!(plan.partition, json!({"ns": "mongodb://a,b:1/shop"}));
    }
}
