//! The settings of both classes, and their meaning for one connector.

use crate::database::{Dialect, TableName};
use headwater_connector::{Finding, Setting, Settings, Syntax};
use headwater_jdbc::{CONNECTION, Target, Url, finding};
use std::sync::LazyLock;

const MODE: Setting = Setting::text("insert.mode", "The statement for a record.")
    .or("insert")
    .one_of(&["insert", "upsert", "update"]);
const DELETES: Setting = Setting::flag(
    "delete.enabled",
    "A tombstone, or Debezium's delete event, deletes the row of its key.",
);
const TRUNCATES: Setting =
    Setting::flag("truncate.enabled", "Debezium's truncate event empties the table.");
const KEY_MODE: Setting = Setting::text("pk.mode", "The source of the primary key.")
    .or("none")
    .one_of(&["none", "kafka", "record_key", "record_value"])
    .also(&["primary.key.mode"]);
const KEY_FIELDS: Setting = Setting::list(
    "pk.fields",
    "The fields of the primary key; all by default. For a key that is no struct, the column's name.",
)
.also(&["primary.key.fields"]).of(Syntax::Name);
const INCLUDE: Setting = Setting::list(
    "field.include.list",
    "Only these fields are written, each as `field` or `topic:field`.",
)
.also(&["fields.whitelist"])
.of(Syntax::Name);
const EXCLUDE: Setting = Setting::list(
    "field.exclude.list",
    "These fields are not written, each as `field` or `topic:field`.",
)
.of(Syntax::Name);
const VALUE_COLUMN: Setting = Setting::text(
    "string.output.value.column.name",
    "Confluent's class writes a value that is a string, and not a struct, to this column.",
)
.or("record_value");
const ALLOWS_LOSS: Setting = Setting::flag(
    "allow.precision.loss",
    "The database rounds a value to its column's precision, and drops the parts of a time that the column lacks. With `false` such a record is rejected.",
)
.or("true");
const TABLE: Setting = Setting::text(
    "collection.name.format",
    "The table, as `table` or `schema.table`, with `${topic}` and Debezium's `${source.table}` and the like.",
)
.or("${topic}")
.also(&["table.name.format"]);
const NAMING: Setting = Setting::text(
    "collection.naming.strategy",
    "Debezium's default replaces the dots of a topic's name with `_`.",
)
.one_of(&[
    "io.debezium.sink.naming.DefaultCollectionNamingStrategy",
    "io.debezium.connector.jdbc.naming.DefaultTableNamingStrategy",
])
.also(&["table.naming.strategy"]);
const CREATES: Setting = Setting::flag("auto.create", "The connector creates a missing table.");
const WIDENS: Setting =
    Setting::flag("auto.evolve", "The connector adds, widens and relaxes columns.");
const EVOLUTION: Setting = Setting::text(
    "schema.evolution",
    "`basic` creates missing tables, and adds, widens and relaxes columns.",
)
.or("none")
.one_of(&["none", "basic"]);
const QUOTES: Setting = Setting::flag(
    "quote.identifiers",
    "Debezium's class keeps the capitals in PostgreSQL's names only with `true`.",
);
const QUOTES_SQL: Setting = Setting::text(
    "quote.sql.identifiers",
    "Confluent's class turns the capitals in PostgreSQL's names into small letters with `never`.",
)
.or("always")
.one_of(&["always", "never"]);
const ZONE: Setting = Setting::text(
    "db.timezone",
    "The time zone of columns without one, such as `timestamp` in PostgreSQL and `datetime` in MySQL.",
)
.or("UTC")
.also(&["use.time.zone", "database.time_zone"]);
const DEFAULTS: Setting = Setting::flag(
    "replace.null.with.default",
    "Confluent's class writes a field's default in place of null. For keys the default is `true`.",
);
const HIDES: Setting = Setting::flag(
    "trim.sensitive.log",
    "The reason for a rejected record leaves out the server's message.",
);
pub(crate) const ONCE: Setting = Setting::text(
    "exactly.once",
    "`auto` keeps the offsets in the database if the user may, and `required` fails otherwise.",
)
.or("auto")
.one_of(&["auto", "required", "off"]);
const OFFSETS: Setting =
    Setting::text("offsets.table", "The table for the offsets, as `table` or `schema.table`.")
        .or("headwater_sink_offsets");

pub(crate) static SETTINGS: LazyLock<Vec<Setting>> = LazyLock::new(|| [CONNECTION, OWN].concat());

const OWN: &[Setting] = &[
    MODE,
    DELETES,
    TRUNCATES,
    KEY_MODE,
    KEY_FIELDS,
    INCLUDE,
    EXCLUDE,
    VALUE_COLUMN,
    ALLOWS_LOSS,
    TABLE,
    NAMING,
    CREATES,
    WIDENS,
    EVOLUTION,
    QUOTES,
    QUOTES_SQL,
    ZONE,
    DEFAULTS,
    HIDES,
    ONCE,
    OFFSETS,
    Setting::refused("column.naming.strategy", "rename fields with the transform ReplaceField")
        .or("io.debezium.connector.jdbc.naming.DefaultColumnNamingStrategy"),
    Setting::refused("collection.table.format", "use collection.name.format").or("${table}"),
    Setting::refused("timestamp.fields.list", "use the transform TimestampConverter"),
    Setting::ignored("batch.size"),
    Setting::ignored("connection.pool.*"),
    Setting::ignored("connection.provider"),
    Setting::ignored("connection.restart.on.errors"),
    Setting::ignored("dialect.postgres.*"),
    Setting::ignored("flush.max.retries"),
    Setting::ignored("flush.retry.delay.ms"),
    Setting::ignored("max.retries"),
    Setting::ignored("retry.backoff.ms"),
    Setting::ignored("table.types"),
    Setting::ignored("use.reduction.buffer"),
];

/// PostgreSQL cuts a longer name.
const POSTGRES_NAME_BYTES_MAX: usize = 63;
const MYSQL_NAME_CHARS_MAX: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Insert,
    Upsert,
    Update,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyMode {
    None,
    Kafka,
    RecordKey,
    RecordValue,
}

#[derive(Debug)]
pub(crate) struct Config {
    pub url: Url,
    pub dialect: Dialect,
    pub is_debezium: bool,
    pub mode: Mode,
    pub key_mode: KeyMode,
    pub key_fields: Vec<String>,
    pub deletes: bool,
    pub truncates: bool,
    pub creates: bool,
    pub widens: bool,
    pub table_format: String,
    pub value_column: String,
    pub allows_loss: bool,
    pub zone: String,
    pub replaces_null: bool,
    pub replaces_null_key: bool,
    pub hides_values: bool,
    /// `None` leaves the offsets to Kafka.
    pub offsets_table: Option<TableName>,
    pub requires_once: bool,
    keeps_capitals: bool,
    include: Vec<String>,
    exclude: Vec<String>,
}

impl Config {
    pub fn new(settings: &Settings) -> Result<Self, Finding> {
        let given = settings.given();
        let class = given.get("connector.class").map_or("", |class| class.trim());
        // Both classes have the same short name.
        let has_its_names = ["connection.username", "primary.key.mode", "schema.evolution"]
            .iter()
            .any(|name| given.contains_key(*name));
        let is_debezium =
            class.starts_with("io.debezium.") || (!class.contains('.') && has_its_names);
        let list = |setting| settings.list(setting).into_iter().map(str::to_owned).collect();
        let evolves = settings.text(EVOLUTION) == "basic";
        let url = Url::new(settings)?;
        let dialect = match url.target {
            Target::Postgres(_) => Dialect::Postgres,
            Target::Mysql(_) => Dialect::Mysql,
        };
        let offsets_table = settings.text(OFFSETS).split('.').map(str::to_owned).collect();
        let config = Self {
            url,
            dialect,
            is_debezium,
            mode: match settings.text(MODE) {
                "upsert" => Mode::Upsert,
                "update" => Mode::Update,
                _ => Mode::Insert,
            },
            key_mode: match settings.text(KEY_MODE) {
                "kafka" => KeyMode::Kafka,
                "record_key" => KeyMode::RecordKey,
                "record_value" => KeyMode::RecordValue,
                _ => KeyMode::None,
            },
            key_fields: list(KEY_FIELDS),
            deletes: settings.flag(DELETES),
            truncates: is_debezium && settings.flag(TRUNCATES),
            creates: evolves || settings.flag(CREATES),
            widens: evolves || settings.flag(WIDENS),
            table_format: settings.text(TABLE).to_owned(),
            value_column: settings.text(VALUE_COLUMN).to_owned(),
            allows_loss: settings.flag(ALLOWS_LOSS),
            zone: settings.text(ZONE).to_owned(),
            replaces_null: !is_debezium && settings.flag(DEFAULTS),
            replaces_null_key: !is_debezium
                && (settings.flag(DEFAULTS) || !settings.given().contains_key(DEFAULTS.name)),
            hides_values: settings.flag(HIDES),
            offsets_table: (settings.text(ONCE) != "off")
                .then(|| TableName::new(dialect, offsets_table)),
            requires_once: settings.text(ONCE) == "required",
            keeps_capitals: if is_debezium {
                settings.flag(QUOTES)
            } else {
                settings.text(QUOTES_SQL) == "always"
            },
            include: list(INCLUDE),
            exclude: list(EXCLUDE),
        };
        let has = |name| given.get(name).is_some_and(|value: &String| !value.trim().is_empty());
        let (setting, rule) = match config.key_mode {
            _ if has("fields.whitelist") && has(INCLUDE.name) => {
                (INCLUDE, "fields.whitelist is set too: remove one")
            }
            KeyMode::None if config.mode != Mode::Insert => {
                (KEY_MODE, "upsert and update need a key: choose record_key, record_value or kafka")
            }
            mode if config.deletes && mode != KeyMode::RecordKey => {
                (KEY_MODE, "delete.enabled needs record_key")
            }
            KeyMode::Kafka if !is_debezium && !matches!(config.key_fields.len(), 0 | 3) => {
                (KEY_FIELDS, "give three names, for topic, partition and offset, or none")
            }
            _ => return Ok(config),
        };
        Err(finding(settings, setting, rule))
    }

    /// Whether the field lists let the field through.
    pub fn writes(&self, topic: &str, field: &str) -> bool {
        let names_it = |entry: &String| {
            entry == field || entry.split_once(':').is_some_and(|parts| parts == (topic, field))
        };
        (self.include.is_empty() || self.include.iter().any(names_it))
            && !self.exclude.iter().any(names_it)
    }

    /// The setting that lets the sink alter tables.
    pub fn evolution(&self) -> &'static str {
        if self.is_debezium { "schema.evolution=basic" } else { "auto.evolve=true" }
    }

    pub fn has_field_lists(&self) -> bool {
        !self.include.is_empty() || !self.exclude.is_empty()
    }

    /// The name as the catalog has it. Statements always quote it.
    pub fn stored_name(&self, name: &str) -> Result<String, String> {
        let is_mysql = self.dialect == Dialect::Mysql;
        let is_too_long = is_mysql && name.chars().count() > MYSQL_NAME_CHARS_MAX;
        if name.is_empty() || name.contains('\0') || is_too_long {
            return Err(format!("{name:?} cannot be the name of a table or column"));
        }
        if is_mysql {
            return Ok(name.to_owned());
        }
        let cut = (0..=POSTGRES_NAME_BYTES_MAX).rev().find_map(|end| name.get(..end));
        let cut = cut.unwrap_or_default();
        Ok(if self.keeps_capitals { cut.to_owned() } else { cut.to_ascii_lowercase() })
    }

    /// Two stored names with the same key mean the same column.
    pub fn column_key(&self, name: &str) -> String {
        if self.dialect == Dialect::Mysql { name.to_lowercase() } else { name.to_owned() }
    }
}
