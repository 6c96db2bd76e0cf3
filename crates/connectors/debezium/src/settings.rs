//! The settings that all of Debezium's sources for tables have.

use crate::filter::{Filter, Patterns};
use crate::mask::{Mask, Masks};
use crate::modes::{BinaryMode, DecimalMode, TimeMode};
use crate::names::{self, Adjustment};
use bytestring::ByteString;
use headwater_connector::internal::Needed;
use headwater_connector::{Finding, Kind, Setting, Settings, Syntax};
use std::time::Duration;

const ADJUSTMENTS: &[&str] = &["none", "avro", "avro_unicode"];

pub(crate) const PREFIX: Setting = Setting::text(
    "topic.prefix",
    "The first part of each topic's name. The offsets are stored under it.",
)
.required()
.also(&["database.server.name"])
.of(Syntax::TopicPart);
const DELIMITER: Setting =
    Setting::text("topic.delimiter", "The text between the parts of a topic's name.")
        .or(".")
        .of(Syntax::TopicPart);
const TABLE_INCLUDE: Setting = Setting::list(
    "table.include.list",
    "Regular expressions for the `schema.table` names to capture.",
)
.also(&["table.whitelist"])
.of(Syntax::Pattern);
const TABLE_EXCLUDE: Setting = Setting::list(
    "table.exclude.list",
    "Regular expressions for the `schema.table` names to leave out.",
)
.also(&["table.blacklist"])
.of(Syntax::Pattern);
const COLUMN_INCLUDE: Setting = Setting::list(
    "column.include.list",
    "Regular expressions for the `schema.table.column` names that records have. It needs the columns of the key, unless they are hashed.",
)
.also(&["column.whitelist"]).of(Syntax::Pattern);
pub(super) const COLUMN_EXCLUDE: Setting = Setting::list(
    "column.exclude.list",
    "Regular expressions for the `schema.table.column` names that values lack. A column of the key must also be hashed.",
)
.also(&["column.blacklist"]).of(Syntax::Pattern);
pub(super) const MASK: Setting = Setting::list(
    "column.mask.with.*.chars",
    "The text columns whose values become so many asterisks. A column of the key is refused.",
)
.of(Syntax::Pattern);
pub(super) const HASH: Setting = Setting::list(
    "column.mask.hash.*",
    "The text columns whose values become a hash, also in keys. The name continues with `[v2.]ALGORITHM.with.salt.SALT`.",
).of(Syntax::Pattern);
pub(super) const TRUNCATE: Setting = Setting::list(
    "column.truncate.to.*.chars",
    "The columns whose texts or bytes are cut to this length. Below 255, a column of the key is refused.",
)
.of(Syntax::Pattern);
const KEY_COLUMNS: Setting = Setting::text(
    "message.key.columns",
    "Keys other than the primary key, as in `public.orders:shop,number;public.logs:id`.",
);
const KEEPS_PARTITIONS: Setting = Setting::flag(
    "partition.by.first.key.schema",
    "A row stays in its partition when the schema of its key changes, as from `int` to `bigint`.",
)
.or("true");
const SNAPSHOTS_AFTER_DDL: Setting = Setting::flag(
    "snapshot.after.ddl",
    "An incremental snapshot sends a table again after DDL has filled or converted a column. The default is `false` with the outbox transform, and for a connector whose offset began with Debezium or with release 0.1.2 or older.",
)
.or("true");
const DDL_ROWS_MAX: Setting = Setting::new(
    "snapshot.after.ddl.rows.max",
    Kind::Long,
    "A table with a greater estimate of its rows gets a warning instead of that snapshot.",
)
.between(0, i64::MAX)
.or("1000000");
const SNAPSHOT_TABLES: Setting = Setting::list(
    "snapshot.include.collection.list",
    "Regular expressions for the captured tables that a snapshot reads. The default is all.",
)
.of(Syntax::Pattern);
const OVERRIDDEN: Setting = Setting::list(
    "snapshot.select.statement.overrides",
    "The tables that a snapshot reads with a query of your own.",
);
const OVERRIDE: Setting =
    Setting::text("snapshot.select.statement.overrides.*", "The query for one of those tables.");
const SKIPPED: Setting = Setting::list(
    "skipped.operations",
    "The changes to leave out: `c` (insert), `u` (update), `d` (delete), `t` (truncate), or `none`.",
)
.or("t");
const SKIP_UNCHANGED: Setting = Setting::flag(
    "skip.messages.without.change",
    "Leaves out an update that changes no captured column. It needs the whole old row.",
);
const TOMBSTONES: Setting =
    Setting::flag("tombstones.on.delete", "A tombstone follows each delete.").or("true");
const HEADERS: Setting =
    Setting::flag("extended.headers.enabled", "Each change has the `__debezium.context.` headers.")
        .or("true");
const DECIMALS: Setting = Setting::text("decimal.handling.mode", "The form of exact numbers.")
    .one_of(&["precise", "double", "string"])
    .or("precise");
const TIMES: Setting = Setting::text("time.precision.mode", "The form of dates and times.")
    .one_of(&[
        "adaptive",
        "adaptive_time_microseconds",
        "connect",
        "isostring",
        "microseconds",
        "nanoseconds",
    ])
    .or("adaptive");
const BINARIES: Setting = Setting::text("binary.handling.mode", "The form of bytes.")
    .one_of(&["bytes", "base64", "base64-url-safe", "hex"])
    .or("bytes");
const FAILURES: Setting = Setting::text(
    "event.converting.failure.handling.mode",
    "A value that its field cannot hold stops the task (`fail`), or becomes null with or without a warning.",
)
.one_of(&["fail", "warn", "skip"])
.or("warn");
const PLACEHOLDER: Setting = Setting::text(
    "unavailable.value.placeholder",
    "The stand-in for a large value that an update did not change, and that the log lacks.",
)
.also(&["toasted.value.placeholder"])
.or("__debezium_unavailable_value");
const SCHEMA_NAMES: Setting =
    Setting::text("schema.name.adjustment.mode", "Makes the names of schemas valid for Avro.")
        .one_of(ADJUSTMENTS)
        .or("none");
const FIELD_NAMES: Setting =
    Setting::text("field.name.adjustment.mode", "Makes the names of fields valid for Avro.")
        .one_of(ADJUSTMENTS)
        .or("none");
const HEARTBEAT: Setting =
    Setting::new("heartbeat.interval.ms", Kind::Int, "The time between heartbeats. 0 sends none.")
        .between(0, i32::MAX as i64)
        .or("0");
const HEARTBEAT_PREFIX: Setting =
    Setting::text("topic.heartbeat.prefix", "The first part of the name of the heartbeats' topic.")
        .also(&["heartbeat.topics.prefix"])
        .or("__debezium-heartbeat")
        .of(Syntax::TopicPart);
const HEARTBEAT_QUERY: Setting =
    Setting::text("heartbeat.action.query", "A statement that runs with each heartbeat.");
const TRANSACTIONS: Setting = Setting::flag(
    "provide.transaction.metadata",
    "Sends a record at the start and the end of each transaction, and numbers its changes.",
);
const TRANSACTION_TOPIC: Setting =
    Setting::text("topic.transaction", "The last part of the name of those records' topic.")
        .or("transaction")
        .of(Syntax::TopicPart);
const SNAPSHOT_DELAY: Setting = Setting::new(
    "snapshot.delay.ms",
    Kind::Long,
    "The wait before a snapshot at the task's start.",
)
.between(0, i32::MAX as i64)
.or("0");
const STREAMING_DELAY: Setting = Setting::new(
    "streaming.delay.ms",
    Kind::Long,
    "The wait between that snapshot and the stream.",
)
.between(0, i32::MAX as i64)
.or("0");

const NO_CLASSES: &str = "the worker runs no Java classes";
const NO_SOURCE_TYPES: &str = "the connector adds no source types to schemas";

/// A source joins these, `incremental::SETTINGS` and its own settings to one table.
pub const COMMON: &[Setting] = &[
    PREFIX,
    DELIMITER,
    TABLE_INCLUDE,
    TABLE_EXCLUDE,
    COLUMN_INCLUDE,
    COLUMN_EXCLUDE,
    MASK,
    HASH,
    TRUNCATE,
    KEY_COLUMNS,
    KEEPS_PARTITIONS,
    SNAPSHOTS_AFTER_DDL,
    DDL_ROWS_MAX,
    SNAPSHOT_TABLES,
    OVERRIDDEN,
    OVERRIDE,
    SKIPPED,
    SKIP_UNCHANGED,
    TOMBSTONES,
    HEADERS,
    DECIMALS,
    TIMES,
    BINARIES,
    FAILURES,
    PLACEHOLDER,
    SCHEMA_NAMES,
    FIELD_NAMES,
    HEARTBEAT,
    HEARTBEAT_PREFIX,
    HEARTBEAT_QUERY,
    TRANSACTIONS,
    TRANSACTION_TOPIC,
    SNAPSHOT_DELAY,
    STREAMING_DELAY,
    Setting::refused("converters", NO_CLASSES),
    Setting::refused("post.processors", NO_CLASSES),
    Setting::refused("transaction.metadata.factory", NO_CLASSES)
        .or("io.debezium.pipeline.txmetadata.DefaultTransactionMetadataFactory"),
    Setting::refused("topic.naming.strategy", "use the transform RegexRouter to rename topics")
        .or("io.debezium.schema.SchemaTopicNamingStrategy"),
    Setting::refused("snapshot.query.mode", NO_CLASSES).or("select_all"),
    Setting::refused("notification.enabled.channels", "the task's status shows the progress"),
    Setting::refused("column.propagate.source.type", NO_SOURCE_TYPES),
    Setting::refused("datatype.propagate.source.type", NO_SOURCE_TYPES),
    Setting::refused("sanitize.field.names", "set field.name.adjustment.mode=avro").or("false"),
    Setting::refused("guardrail.collections.max", "the connector does not count tables").or("0"),
    Setting::ignored("database.history*"),
    Setting::ignored("schema.history.*"),
    Setting::ignored("include.schema.changes"),
    // Debezium puts comments only into its descriptions of tables and beside propagated source types.
    Setting::ignored("include.schema.comments"),
    Setting::ignored("max.batch.size"),
    Setting::ignored("max.queue.size*"),
    Setting::ignored("poll.interval.ms"),
    Setting::ignored("query.fetch.size"),
    Setting::ignored("snapshot.fetch.size"),
    Setting::ignored("snapshot.max.threads"),
    Setting::ignored("snapshot.lock*"),
    Setting::ignored("snapshot.isolation.mode"),
    Setting::ignored("errors.max.retries"),
    Setting::ignored("retriable.restart.connector.wait.ms"),
    Setting::ignored("table.ignore.builtin"),
    Setting::ignored("topic.cache.size"),
];

/// The values of [`COMMON`].
pub struct Common {
    pub prefix: ByteString,
    delimiter: String,
    pub tables: Filter,
    pub columns: Filter,
    pub masks: Masks,
    keys: Vec<(Patterns, Vec<Patterns>)>,
    pub(crate) partitions_by_first_key: bool,
    /// A transform may send a table's records to another topic.
    pub(crate) has_router: bool,
    /// `None` leaves it to the connector's age.
    pub(crate) snapshots_after_ddl: Option<bool>,
    pub(crate) ddl_rows_max: u64,
    snapshot_tables: Patterns,
    overrides: Vec<(String, String)>,
    skipped: Vec<String>,
    pub skips_unchanged: bool,
    pub has_tombstones: bool,
    pub has_headers: bool,
    pub decimals: DecimalMode,
    pub times: TimeMode,
    pub binaries: BinaryMode,
    pub fails_on_bad_values: bool,
    pub warns_of_bad_values: bool,
    pub placeholder: ByteString,
    pub schema_names: Adjustment,
    pub field_names: Adjustment,
    pub heartbeat: Option<Duration>,
    pub heartbeat_topic: ByteString,
    pub heartbeat_query: Option<String>,
    pub transaction_topic: Option<ByteString>,
    /// The source sleeps so long before it starts an initial snapshot, while it holds no lock and no transaction.
    pub snapshot_delay: Duration,
    /// The source sleeps so long after it has sent that snapshot, unless no stream follows.
    pub streaming_delay: Duration,
}

impl Common {
    pub fn new(settings: &Settings) -> Result<Self, Finding> {
        let (prefix, delimiter) = (settings.text(PREFIX), settings.text(DELIMITER));
        if names::topic(prefix) != prefix {
            return Err(Finding::new(
                PREFIX.name,
                "it may only have letters, digits, '.', '_' and '-'",
            ));
        }
        let skipped: Vec<_> = settings.list(SKIPPED).iter().map(|it| it.to_lowercase()).collect();
        if let Some(bad) = skipped.iter().find(|it| !["c", "u", "d", "t", "none"].contains(&&***it))
        {
            return Err(Finding::new(
                SKIPPED.name,
                format!("'{bad}' is not one of c, u, d, t, none"),
            ));
        }
        if settings.text(PLACEHOLDER).starts_with("hex:") {
            return Err(Finding::new(
                PLACEHOLDER.name,
                "the form 'hex:' is not supported; give a text",
            ));
        }
        let topic =
            |first, last| ByteString::from(names::topic(&format!("{first}{delimiter}{last}")));
        crate::incremental::check_channels(settings)?;
        let millis = |setting| Duration::from_millis(settings.number(setting).unsigned_abs());
        let heartbeat = millis(HEARTBEAT);
        let given = settings.given();
        let has_transform = |class: &str| {
            let aliases = given.get("transforms").into_iter().flat_map(|it| it.split(','));
            let mut classes =
                aliases.filter_map(|it| given.get(&format!("transforms.{}.type", it.trim())));
            classes.any(|it| it.trim().ends_with(class))
        };
        let snapshots_after_ddl = match given.get(SNAPSHOTS_AFTER_DDL.name) {
            Some(text) if !text.trim().is_empty() => Some(settings.flag(SNAPSHOTS_AFTER_DDL)),
            // A snapshot would publish the events in an outbox again.
            _ => has_transform("EventRouter").then_some(false),
        };
        Ok(Self {
            prefix: prefix.into(),
            delimiter: delimiter.to_owned(),
            tables: Filter::new(settings, TABLE_INCLUDE, TABLE_EXCLUDE)?,
            columns: Filter::new(settings, COLUMN_INCLUDE, COLUMN_EXCLUDE)?,
            masks: Masks::new(settings)?,
            keys: keys(settings.text(KEY_COLUMNS))?,
            // That transform ignores the former keys, so a new type needs the warning.
            partitions_by_first_key: settings.flag(KEEPS_PARTITIONS)
                && !has_transform("ValueToKey"),
            has_router: has_transform("Router")
                || given.keys().any(|it| it.ends_with(".route.by.field")),
            snapshots_after_ddl,
            ddl_rows_max: settings.number(DDL_ROWS_MAX).unsigned_abs(),
            snapshot_tables: Patterns::parse(SNAPSHOT_TABLES.name, settings.text(SNAPSHOT_TABLES))?,
            overrides: overrides(settings)?,
            skipped,
            skips_unchanged: settings.flag(SKIP_UNCHANGED),
            has_tombstones: settings.flag(TOMBSTONES),
            has_headers: settings.flag(HEADERS),
            decimals: DecimalMode::new(settings.text(DECIMALS)),
            times: TimeMode::new(settings.text(TIMES)),
            binaries: BinaryMode::new(settings.text(BINARIES)),
            fails_on_bad_values: settings.text(FAILURES) == "fail",
            warns_of_bad_values: settings.text(FAILURES) == "warn",
            placeholder: settings.text(PLACEHOLDER).into(),
            schema_names: Adjustment::new(settings.text(SCHEMA_NAMES)),
            field_names: Adjustment::new(settings.text(FIELD_NAMES)),
            heartbeat: (!heartbeat.is_zero()).then_some(heartbeat),
            heartbeat_topic: topic(settings.text(HEARTBEAT_PREFIX), prefix),
            heartbeat_query: settings.get(HEARTBEAT_QUERY).map(str::to_owned),
            transaction_topic: settings
                .flag(TRANSACTIONS)
                .then(|| topic(prefix, settings.text(TRANSACTION_TOPIC))),
            snapshot_delay: millis(SNAPSHOT_DELAY),
            streaming_delay: millis(STREAMING_DELAY),
        })
    }

    /// The topic whose name has these parts after the prefix.
    pub fn topic(&self, parts: &[&str]) -> ByteString {
        let (prefix, delimiter) = (&self.prefix, &self.delimiter);
        names::topic(&format!("{prefix}{delimiter}{}", parts.join(delimiter))).into()
    }

    /// Whether the column with this full name is excluded, hashed, or masked with asterisks.
    pub fn hides(&self, column: &str) -> bool {
        self.columns.excludes(column)
            || self.masks.find(column).is_some_and(|mask| !matches!(mask, Mask::Truncate(_)))
    }

    /// Whether records may lack the column's values, or a part of them.
    pub fn withholds(&self, column: &str) -> bool {
        !self.columns.allows(column) || self.masks.find(column).is_some()
    }

    /// The name of one of the settings that withhold columns. It may hold a salt.
    pub fn withholding_setting(&self) -> Option<&str> {
        match self.masks.0.first() {
            Some(rule) => Some(&rule.setting),
            None if !self.columns.exclude.is_empty() => Some(COLUMN_EXCLUDE.name),
            None if !self.columns.include.is_empty() => Some(COLUMN_INCLUDE.name),
            None => None,
        }
    }

    pub fn skips(&self, operation: &str) -> bool {
        self.skipped.iter().any(|it| it == operation)
    }

    /// The records that a table's topic must keep. With `is_whole`, each change of a row has a unique key and all values.
    pub fn needed(&self, key_fields: usize, is_whole: bool) -> Needed {
        match key_fields {
            0 => Needed::Nothing,
            // A truncate event has no key. Without deletes, compaction would keep each row for good.
            _ if !is_whole || !self.skips("t") || self.skips("d") => Needed::All,
            1 => Needed::LastOfKey,
            _ => Needed::LastOfCompositeKey,
        }
    }

    pub fn is_in_snapshot(&self, table: &str) -> bool {
        self.snapshot_tables.is_empty() || self.snapshot_tables.matches(table)
    }

    /// The person's own query for the snapshot of a table.
    pub fn snapshot_query(&self, table: &str) -> Option<&str> {
        let exact = self.overrides.iter().find(|(name, _)| name == table);
        let loose = || self.overrides.iter().find(|(name, _)| name.eq_ignore_ascii_case(table));
        exact.or_else(loose).map(|(_, query)| query.as_str())
    }

    /// The places in `columns` that `message.key.columns` chooses for the key. Most tables have none.
    pub fn custom_key(&self, table: &str, columns: &[&str]) -> Vec<usize> {
        let rules = self.keys.iter().filter(|(tables, _)| tables.matches(table));
        let mut key = Vec::new();
        for pattern in rules.flat_map(|(_, patterns)| patterns) {
            for (index, column) in columns.iter().enumerate() {
                if pattern.matches(column) && !key.contains(&index) {
                    key.push(index);
                }
            }
        }
        key
    }
}

fn keys(text: &str) -> Result<Vec<(Patterns, Vec<Patterns>)>, Finding> {
    let parse = |text: &str| Patterns::parse(KEY_COLUMNS.name, text);
    let rule = |rule: &str| {
        let (table, columns) = rule.rsplit_once(':').ok_or_else(|| {
            Finding::new(KEY_COLUMNS.name, format!("'{rule}' does not have the form table:columns"))
        })?;
        Ok((parse(table)?, columns.split(',').map(parse).collect::<Result<_, _>>()?))
    };
    text.split(';').filter(|it| !it.trim().is_empty()).map(rule).collect()
}

/// A query may filter rows, so one that would not be used is refused.
fn overrides(settings: &Settings) -> Result<Vec<(String, String)>, Finding> {
    let tables = settings.list(OVERRIDDEN);
    let name = |table: &str| OVERRIDE.name.replace('*', table);
    if let Some(table) = tables.iter().find(|it| !settings.each(OVERRIDE).any(|own| own.0 == **it))
    {
        return Err(Finding::new(OVERRIDDEN.name, format!("{} is missing", name(table))));
    }
    let one = |(table, query): (&str, &str)| {
        if !tables.contains(&table) {
            return Err(Finding::new(name(table), format!("add {table} to {}", OVERRIDDEN.name)));
        }
        Ok((table.replace('"', ""), query.to_owned()))
    };
    settings.each(OVERRIDE).map(one).collect()
}
