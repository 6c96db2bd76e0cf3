//! The table of Debezium's settings for MongoDB.

use headwater_connector::{Kind, Setting, Syntax};
use headwater_debezium::incremental;
use headwater_debezium::settings::COMMON;
use headwater_mongodb::settings::{LOGIN, millis};
use std::sync::LazyLock;

pub(super) const DATABASE_INCLUDE: Setting =
    Setting::list("database.include.list", "Regular expressions for the databases to capture.")
        .also(&["database.whitelist"])
        .of(Syntax::Pattern);
pub(super) const DATABASE_EXCLUDE: Setting =
    Setting::list("database.exclude.list", "Regular expressions for the databases to leave out.")
        .also(&["database.blacklist"])
        .of(Syntax::Pattern);
pub(super) const COLLECTION_INCLUDE: Setting = Setting::list(
    "collection.include.list",
    "Regular expressions for the `database.collection` names to capture.",
)
.also(&["collection.whitelist"])
.of(Syntax::Pattern);
pub(super) const COLLECTION_EXCLUDE: Setting = Setting::list(
    "collection.exclude.list",
    "Regular expressions for the `database.collection` names to leave out.",
)
.also(&["collection.blacklist"])
.of(Syntax::Pattern);
pub(super) const MATCH_MODE: Setting =
    Setting::text("filters.match.mode", "With `literal`, those four lists hold exact names.")
        .one_of(&["regex", "literal"])
        .or("regex");
pub(super) const FIELD_EXCLUDE: Setting = Setting::list(
    "field.exclude.list",
    "The fields that values lack, as `database.collection.field.inner`. The first two parts may have a `*`.",
)
.also(&["field.blacklist"]).of(Syntax::Wildcard);
pub(super) const FIELD_RENAMES: Setting =
    Setting::list("field.renames", "New names for fields, as `database.collection.field:name`.");
pub(super) const CAPTURE_MODE: Setting = Setting::text(
    "capture.mode",
    "With `update_full` an update has the whole document, and with `pre_image` a change has the old one.",
)
.one_of(&[
    "change_streams",
    "change_streams_update_full",
    "change_streams_with_pre_image",
    "change_streams_update_full_with_pre_image",
])
.or("change_streams_update_full");
pub(super) const FULL_UPDATE: Setting = Setting::text(
    "capture.mode.full.update.type",
    "The whole document is the current one (`lookup`), or the one that the update made (`post_image`).",
)
.one_of(&["lookup", "post_image"])
.or("lookup");
pub(super) const START_TIME: Setting = Setting::new(
    "capture.start.op.time",
    Kind::Long,
    "The BSON timestamp, as one number, at which a task without an offset and without a snapshot starts.",
)
.between(-1, i64::MAX)
.or("-1");
pub(super) const SCOPE: Setting =
    Setting::text("capture.scope", "The part of the server that the stream watches.")
        .one_of(&["deployment", "database", "collection"])
        .or("deployment");
pub(super) const TARGET: Setting =
    Setting::text("capture.target", "That `database` or `database.collection`.");
pub(super) const SNAPSHOT_MODE: Setting =
    Setting::text("snapshot.mode", "The occasions on which the connector reads all documents.")
        .one_of(&["initial", "no_data", "never", "always", "initial_only", "when_needed"])
        .or("initial");
pub(super) const FILTERED: Setting = Setting::list(
    "snapshot.collection.filter.overrides",
    "The collections that a snapshot reads with a filter of your own.",
);
pub(super) const FILTER: Setting = Setting::text(
    "snapshot.collection.filter.overrides.*",
    "The filter for one of those collections, in JSON.",
);
pub(super) const PIPELINE: Setting = Setting::text(
    "cursor.pipeline",
    "A JSON array of stages through which the server passes each change. A snapshot does not use it.",
);
pub(super) const PIPELINE_ORDER: Setting = Setting::text(
    "cursor.pipeline.order",
    "The place of those stages relative to the stage for the include lists.",
)
.one_of(&["internal_first", "user_first", "user_only"])
.or("internal_first");
pub(super) const OVERSIZE: Setting = Setting::text(
    "cursor.oversize.handling.mode",
    "The treatment of an event over 16 MB. The default is `split` from MongoDB 7.0 on, and `fail` before.",
)
.one_of(&["fail", "skip", "split"]);
pub(super) const SKIP_BYTES: Setting = Setting::new(
    "cursor.oversize.skip.threshold",
    Kind::Int,
    "With `skip`, a change is left out if its old or new document has more bytes than this.",
)
.between(0, i32::MAX as i64);
pub(super) const WAIT: Setting = millis(
    "cursor.max.await.time.ms",
    "The server waits so long for a change before it reports its place. A change does not wait.",
)
.or("1000");

const FOR_TABLES: &str = "it is for tables; use collection.include.list or field.exclude.list";

const OWN: &[Setting] = &[
    DATABASE_INCLUDE,
    DATABASE_EXCLUDE,
    COLLECTION_INCLUDE,
    COLLECTION_EXCLUDE,
    MATCH_MODE,
    FIELD_EXCLUDE,
    FIELD_RENAMES,
    CAPTURE_MODE,
    FULL_UPDATE,
    START_TIME,
    SCOPE,
    TARGET,
    SNAPSHOT_MODE,
    FILTERED,
    FILTER,
    PIPELINE,
    PIPELINE_ORDER,
    OVERSIZE,
    SKIP_BYTES,
    WAIT,
    Setting::refused("topic.naming.strategy", "use the transform RegexRouter to rename topics")
        .or("io.debezium.schema.DefaultTopicNamingStrategy"),
    Setting::refused("field.include.list", "use field.exclude.list"),
    Setting::refused("table.*list", FOR_TABLES),
    Setting::refused("column.*", FOR_TABLES),
    Setting::refused(
        "snapshot.select.statement.overrides*",
        "use snapshot.collection.filter.overrides",
    ),
    Setting::ignored("field.name.adjustment.mode"),
];

/// The settings of `COMMON` that have a meaning without tables.
const SHARED: &str = "topic.prefix topic.delimiter snapshot.include.collection.list skipped.operations \
    tombstones.on.delete extended.headers.enabled schema.name.adjustment.mode heartbeat.interval.ms \
    topic.heartbeat.prefix provide.transaction.metadata topic.transaction converters post.processors \
    transaction.metadata.factory notification.enabled.channels guardrail.collections.max \
    snapshot.delay.ms streaming.delay.ms";

pub(super) static TABLE: LazyLock<Vec<Setting>> = LazyLock::new(|| {
    let is_shared = |it: &&Setting| it.is_ignored || SHARED.split(' ').any(|name| name == it.name);
    let shared = COMMON.iter().filter(is_shared).map(|setting| match setting.name {
        "topic.prefix" => setting.also(&["mongodb.name"]),
        _ => *setting,
    });
    shared.chain([LOGIN, OWN, incremental::SETTINGS].concat()).collect()
});
