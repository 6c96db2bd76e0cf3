//! The table of settings.

use headwater_connector::{Kind, Setting, Syntax};
use headwater_jdbc::CONNECTION;
use std::sync::LazyLock;

const fn number(name: &'static str, doc: &'static str) -> Setting {
    Setting::new(name, Kind::Long, doc)
}

pub(crate) const MODE: Setting = Setting::text(
    "mode",
    "`bulk` sends all rows at each poll. The other modes send the rows beyond the stored position.",
)
.one_of(&["bulk", "incrementing", "timestamp", "timestamp+incrementing"])
.required();
pub(crate) const TOPIC_PREFIX: Setting = Setting::text(
    "topic.prefix",
    "The start of each table's topic, or the whole topic of a query.",
)
.of(Syntax::TopicPart);
pub(crate) const QUERY: Setting =
    Setting::text("query", "A SELECT that the connector reads instead of tables.");
pub(crate) const QUERY_MASKED: Setting = Setting::new(
    "query.masked",
    Kind::Password,
    "The same as `query`, but no error or log shows it.",
);
pub(crate) const QUERY_SUFFIX: Setting = Setting::text(
    "query.suffix",
    "A text at the end of the query for rows. Outside the mode `bulk`, `LIMIT n` sets the size of a page.",
);
pub(crate) const WHITELIST: Setting =
    Setting::list("table.whitelist", "The tables to read, each with or without its schema.");
pub(crate) const BLACKLIST: Setting =
    Setting::list("table.blacklist", "The tables to leave out, each with or without its schema.")
        .of(Syntax::Name);
pub(crate) const INCLUDE: Setting =
    Setting::list("table.include.list", "Regular expressions for the `schema.table` to read.")
        .of(Syntax::Pattern);
pub(crate) const EXCLUDE: Setting =
    Setting::list("table.exclude.list", "Regular expressions for the `schema.table` to leave out.")
        .of(Syntax::Pattern);
pub(crate) const TABLE_TYPES: Setting = Setting::list(
    "table.types",
    "Any of TABLE, VIEW, PARTITIONED TABLE, MATERIALIZED VIEW and FOREIGN TABLE.",
)
.or("TABLE");
pub(crate) const CATALOG: Setting =
    Setting::text("catalog.pattern", "The connector reads only the database of this name.");
pub(crate) const SCHEMA: Setting = Setting::text(
    "schema.pattern",
    "A pattern of SQL's LIKE for the schemas of PostgreSQL, or for the databases of MySQL.",
);
pub(crate) const QUALIFY: Setting = Setting::flag(
    "table.names.qualify",
    "Aiven's setting. With `false`, an offset names its table without the schema.",
)
.or("true");
pub(crate) const ID_COLUMN: Setting = Setting::text(
    "incrementing.column.name",
    "The column whose number grows with each new row. The default is the table's auto-increment column.",
);
pub(crate) const ID_MAPPING: Setting = Setting::list(
    "incrementing.column.mapping",
    "The incrementing column by table, as `regex:column`. Each table must match one entry.",
);
pub(crate) const ID_INITIAL: Setting =
    number("incrementing.initial", "Without an offset, the connector starts after this number.");
pub(crate) const TIME_COLUMNS: Setting = Setting::list(
    "timestamp.column.name",
    "The columns with the time of a row's last change. The first that is not NULL counts.",
);
pub(crate) const TIME_MAPPING: Setting = Setting::list(
    "timestamp.columns.mapping",
    "The timestamp columns by table, as `regex:[first|second]`. Each table must match one entry.",
);
pub(crate) const TIME_INITIAL: Setting = number(
    "timestamp.initial",
    "Without an offset, the connector starts after this time, in milliseconds since 1970. -1 means now.",
);
pub(crate) const TIME_INITIAL_MS: Setting =
    number("timestamp.initial.ms", "Aiven's name for `timestamp.initial`. Here -1 is a time.");
pub(crate) const TIME_DELAY: Setting = number(
    "timestamp.delay.interval.ms",
    "The connector sends a row only once its timestamp is so old.",
)
.or("0")
.between(0, i64::MAX);
pub(crate) const NON_NULL: Setting = Setting::flag(
    "validate.non.null",
    "A table's incrementing column, and one of its timestamp columns, must be NOT NULL.",
)
.or("true");
pub(crate) const WAIT_MAX: Setting = number(
    "transaction.wait.max.ms",
    "The longest wait for an open transaction, or -1 for no limit. The connector may miss the rows of a transaction that takes longer.",
)
.or("-1")
.between(-1, i64::MAX);
pub(crate) const MISMATCH: Setting = Setting::text(
    "offset.mismatch.action",
    "The action when a table no longer fits its offset, as after a restore: fail, read the whole table again, or continue with a warning.",
)
.one_of(&["fail", "reread", "continue"])
.or("fail");
pub(crate) const ROW_SECURITY: Setting = Setting::text(
    "row.security.action",
    "The action when PostgreSQL's row-level security applies to the user: fail, or read only the rows that the policies show.",
)
.one_of(&["fail", "filter"])
.or("fail");
pub(crate) const NUMERIC: Setting = Setting::text(
    "numeric.mapping",
    "The type of PostgreSQL's `numeric` columns. `none` gives decimals.",
)
.one_of(&["none", "precision_only", "best_fit", "best_fit_eager_double"]);
pub(crate) const NUMERIC_BY_PRECISION: Setting =
    Setting::flag("numeric.precision.mapping", "The old form of `numeric.mapping=precision_only`.");
pub(crate) const NUMERIC_UNCONSTRAINED: Setting = Setting::text(
    "numeric.unconstrained.mapping",
    "The type of a `numeric` without a precision. With `whole`, it has the original's type, and a value that does not fit fails the task.",
)
.one_of(&["whole", "double", "string"])
.or("whole");
pub(crate) const UNSUPPORTED: Setting = Setting::text(
    "unsupported.type.action",
    "The action for a column that the original drops, such as an array: send its text, or omit it.",
)
.one_of(&["string", "omit"])
.or("string");
pub(crate) const ZONE: Setting =
    Setting::text("db.timezone", "The time zone of the times that have none.").or("UTC");
pub(crate) const GRANULARITY: Setting =
    Setting::text("timestamp.granularity", "The type of a timestamp in a record.")
        .one_of(&[
            "connect_logical",
            "micros_long",
            "micros_string",
            "micros_iso_datetime_string",
            "nanos_long",
            "nanos_string",
            "nanos_iso_datetime_string",
        ])
        .or("connect_logical");
pub(crate) const CALENDAR: Setting = Setting::text(
    "date.calendar.system",
    "With `LEGACY`, a date before 1582-10-15 is a Julian date.",
)
.one_of(&["LEGACY", "PROLEPTIC_GREGORIAN"])
.or("LEGACY");
pub(crate) const POLL_INTERVAL: Setting =
    Setting::new("poll.interval.ms", Kind::Int, "The pause between two polls.")
        .or("5000")
        .between(0, i32::MAX as i64);
pub(crate) const TABLE_POLL_INTERVAL: Setting =
    number("table.poll.interval.ms", "The time between two searches for new tables.")
        .or("60000")
        .between(0, i64::MAX);
pub(crate) const BATCH_ROWS: Setting =
    Setting::new("batch.max.rows", Kind::Int, "The most rows in a batch.")
        .or("1000")
        .between(1, i32::MAX as i64);
const ISOLATION: Setting = Setting::text(
    "transaction.isolation.mode",
    "With each value, a query reads one snapshot of committed rows and locks none of them.",
)
.one_of(&["DEFAULT", "READ_UNCOMMITTED", "READ_COMMITTED", "REPEATABLE_READ", "SERIALIZABLE"]);
const CREDENTIALS: Setting = Setting::refused(
    "jdbc.credentials.provider.class",
    "The worker runs no Java class. Use a config provider in `connection.password`.",
)
.or("io.confluent.connect.jdbc.util.DefaultJdbcCredentialsProvider");

pub(crate) static TABLE: LazyLock<Vec<Setting>> = LazyLock::new(|| [CONNECTION, OWN].concat());

const OWN: &[Setting] = &[
    MODE,
    TOPIC_PREFIX,
    QUERY,
    QUERY_MASKED,
    QUERY_SUFFIX,
    WHITELIST,
    BLACKLIST,
    INCLUDE,
    EXCLUDE,
    TABLE_TYPES,
    CATALOG,
    SCHEMA,
    QUALIFY,
    ID_COLUMN,
    ID_MAPPING,
    ID_INITIAL,
    TIME_COLUMNS,
    TIME_MAPPING,
    TIME_INITIAL,
    TIME_INITIAL_MS,
    TIME_DELAY,
    NON_NULL,
    WAIT_MAX,
    MISMATCH,
    ROW_SECURITY,
    NUMERIC,
    NUMERIC_BY_PRECISION,
    NUMERIC_UNCONSTRAINED,
    UNSUPPORTED,
    ZONE,
    GRANULARITY,
    CALENDAR,
    POLL_INTERVAL,
    TABLE_POLL_INTERVAL,
    BATCH_ROWS,
    ISOLATION,
    CREDENTIALS,
    // The worker retries a task after a transient error.
    Setting::ignored("query.retry.attempts"),
    // The connector quotes the names that the database reports.
    Setting::ignored("quote.sql.identifiers"),
    Setting::ignored("sql.quote.identifiers"),
    Setting::ignored("max.buffer.size"),
    Setting::ignored("poll.linger.ms"),
    Setting::ignored("table.monitoring.startup.polling.limit.ms"),
];
