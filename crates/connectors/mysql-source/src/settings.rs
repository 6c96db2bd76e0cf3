//! The connector's table of settings, and their checked values.

use crate::converters::{CONVERTERS, Converters};
use crate::name::Name;
use headwater_connector::{Finding, Json, Kind, Setting, Settings, Syntax, json};
use headwater_debezium::filter::Filter;
use headwater_debezium::incremental::{self, Signals};
use headwater_debezium::modes::TimeMode;
use headwater_debezium::settings::{COMMON, Common};
use headwater_mysql::{SettingNames, SslMode, Store, Target};
use std::sync::LazyLock;
use std::time::Duration;

const SYSTEM_DATABASES: [&str; 4] = ["mysql", "information_schema", "performance_schema", "sys"];

const fn millis(name: &'static str, doc: &'static str) -> Setting {
    Setting::new(name, Kind::Int, doc).between(0, i32::MAX as i64)
}

pub(crate) const HOST: Setting =
    Setting::text("database.hostname", "The server's name or address.").required();
const PORT: Setting =
    Setting::new("database.port", Kind::Int, "The server's port.").between(1, 65535).or("3306");
pub(crate) const USER: Setting =
    Setting::text("database.user", "A user who may read the binary log and the tables.").required();
const PASSWORD: Setting = Setting::new("database.password", Kind::Password, "The user's password.");
const SERVER_ID: Setting = Setting::new(
    "database.server.id",
    Kind::Long,
    "The connector's id as a replica. No other replica or connector of the server may have it.",
)
.between(1, u32::MAX as i64)
.required();
const SSL_MODE: Setting =
    Setting::text(
    "database.ssl.mode",
    "The use of TLS, by the names of MySQL or of MariaDB. The default is `verify_identity` for a public address, and else `preferred`.",
).one_of(SslMode::NAMES);
const TRUSTSTORE: Setting = Setting::text(
    "database.ssl.truststore",
    "The file with the trusted authorities, in PEM, JKS or PKCS12. With it, each mode checks the server's chain.",
);
const TRUSTSTORE_PASSWORD: Setting =
    Setting::new("database.ssl.truststore.password", Kind::Password, "Its password.");
const KEYSTORE: Setting = Setting::text(
    "database.ssl.keystore",
    "The file with the client's key and certificate, in PEM, JKS or PKCS12.",
);
const KEYSTORE_PASSWORD: Setting =
    Setting::new("database.ssl.keystore.password", Kind::Password, "Its password.");
const USE_SSL: Setting = Setting::flag(
    "database.useSSL",
    "The JDBC driver's old name for `database.ssl.mode=preferred`, or a stronger mode.",
);
const REQUIRE_SSL: Setting = Setting::flag("database.requireSSL", "The same for `required`.");
const VERIFY_SERVER: Setting =
    Setting::flag("database.verifyServerCertificate", "The same for `verify_ca`.");
const STATEMENTS: Setting = Setting::text(
    "database.initial.statements",
    "Statements between semicolons that each new connection runs. `;;` is a semicolon within one.",
);
const CONNECT_TIMEOUT: Setting =
    millis("connect.timeout.ms", "The longest wait for a login. 0 sets no limit.").or("30000");
const QUERY_TIMEOUT: Setting = millis(
    "database.query.timeout.ms",
    "The longest wait for an answer, or for the next row of a snapshot. 0 sets no limit.",
)
.or("600000");
const SILENCE: Setting = millis(
    "connect.keep.alive.interval.ms",
    "The task connects again if the binary log brings neither events nor heartbeats for so long.",
)
.between(2000, i32::MAX as i64)
.or("60000");
const DATABASE_INCLUDE: Setting =
    Setting::list("database.include.list", "Regular expressions for the databases to capture.")
        .also(&["database.whitelist"])
        .of(Syntax::Pattern);
const DATABASE_EXCLUDE: Setting =
    Setting::list("database.exclude.list", "Regular expressions for the databases to leave out.")
        .also(&["database.blacklist"])
        .of(Syntax::Pattern);
const BUILTIN: Setting =
    Setting::flag("table.ignore.builtin", "Leaves out the server's own databases.").or("true");
const SNAPSHOT: Setting =
    Setting::text("snapshot.mode", "The starts at which the connector reads all rows.")
        .one_of(&[
            "initial",
            "no_data",
            "schema_only",
            "recovery",
            "schema_only_recovery",
            "never",
            "always",
            "initial_only",
            "when_needed",
        ])
        .or("initial");
const LOCKING: Setting = Setting::text(
    "snapshot.locking.mode",
    "A snapshot holds writers back while it starts (`minimal`), until it ends (`extended`), or never (`none`).",
)
.one_of(&["minimal", "minimal_percona", "minimal_percona_no_table_locks", "extended", "none"])
.or("minimal");
const LOCK_TIMEOUT: Setting =
    millis("snapshot.lock.timeout.ms", "The longest wait for a lock.").or("10000");
const BIGINT: Setting = Setting::text(
    "bigint.unsigned.handling.mode",
    "`BIGINT UNSIGNED` becomes a signed number that may wrap around (`long`), or a decimal (`precise`).",
)
.one_of(&["long", "precise"])
.or("long");
const ADJUSTER: Setting =
    Setting::flag("enable.time.adjuster", "The years 0 to 99 become 1970 to 2069.").or("true");
const SCHEMA_CHANGES: Setting = Setting::flag(
    "include.schema.changes",
    "Sends the DDL statements of captured tables to the topic that `topic.prefix` names.",
)
.or("true");
const COMMENTS: Setting =
    Setting::flag("include.schema.comments", "A column's comment becomes the `doc` of its field.");
pub(crate) const QUERY: Setting = Setting::flag(
    "include.query",
    "`source.query` has the statement of a change. It needs MySQL with `binlog_rows_query_log_events=ON`, and a config without masks and lists of columns.",
);
const UNREADABLE: Setting = Setting::text(
    "event.processing.failure.handling.mode",
    "A change of a captured table that the connector cannot read stops the task (`fail`), or is lost with a warning.",
)
.one_of(&["fail", "warn", "skip"])
.or("fail");
const XA: Setting = Setting::text(
    "xa.handling.mode",
    "An XA transaction on a captured table stops the task (`fail`). `prepare` sends its changes before its outcome is known, as Debezium does.",
)
.one_of(&["fail", "prepare"])
.or("fail");

const USE_TLS: &str = "use database.ssl.mode, database.ssl.truststore and database.ssl.keystore";
const NO_SCHEMAS: &str = "MySQL has no schemas; use database.include.list or database.exclude.list";

const OWN: &[Setting] = &[
    HOST,
    PORT,
    USER,
    PASSWORD,
    SERVER_ID,
    SSL_MODE,
    TRUSTSTORE,
    TRUSTSTORE_PASSWORD,
    KEYSTORE,
    KEYSTORE_PASSWORD,
    USE_SSL,
    REQUIRE_SSL,
    VERIFY_SERVER,
    STATEMENTS,
    CONNECT_TIMEOUT,
    QUERY_TIMEOUT,
    SILENCE,
    DATABASE_INCLUDE,
    DATABASE_EXCLUDE,
    BUILTIN,
    SNAPSHOT,
    LOCKING,
    LOCK_TIMEOUT,
    BIGINT,
    ADJUSTER,
    SCHEMA_CHANGES,
    COMMENTS,
    CONVERTERS,
    Setting::ignored("*.type").also(&[
        "*.selector",
        "*.selector.boolean",
        "*.selector.real",
        "*.length.checker",
        "*.treat.real.as.double",
    ]),
    QUERY,
    UNREADABLE,
    XA,
    Setting::refused("topic.naming.strategy", "use the transform RegexRouter to rename topics")
        .or("io.debezium.schema.DefaultTopicNamingStrategy"),
    Setting::refused("gtid.source.includes", "the connector reads the changes of all servers")
        .also(&["gtid.source.excludes"]),
    Setting::refused("gtid.ignore.on.recovery", "remove gtids from the offset").or("false"),
    Setting::refused("schema.include.list", NO_SCHEMAS).also(&["schema.exclude.list"]),
    Setting::refused("database.sslMode", USE_TLS).also(&[
        "database.sslmode",
        "database.trustCertificateKeyStore*",
        "database.clientCertificateKeyStore*",
        "database.serverSslCert",
        "database.tls*",
        "database.enabledTLSProtocols",
        "driver.ssl*",
        "driver.tls*",
        "driver.*SSL",
        "driver.verifyServerCertificate",
        "driver.trustCertificateKeyStore*",
        "driver.clientCertificateKeyStore*",
    ]),
    Setting::refused("database.allowPublicKeyRetrieval", "set database.ssl.mode=verify_identity")
        .also(&["driver.allowPublicKeyRetrieval"])
        .or("true"),
    Setting::ignored("database.connectionTimeZone"),
    Setting::ignored("database.serverTimezone"),
    Setting::ignored("database.server.id.offset"),
    Setting::ignored("database.jdbc.driver"),
    Setting::ignored("database.protocol"),
    Setting::ignored("connect.keep.alive"),
    // The connector always removes the changes that a transaction rolls back.
    Setting::ignored("binlog.buffer.size"),
    Setting::ignored("binlog.net.*"),
    Setting::ignored("ddl.parser.type"),
    Setting::ignored("event.deserialization.failure.handling.mode"),
    Setting::ignored("inconsistent.schema.handling.mode"),
    Setting::ignored("gtid.source.filter.dml.events"),
    Setting::ignored("min.row.count.to.stream.results"),
    Setting::ignored("use.nongraceful.disconnect"),
];

pub(crate) static TABLE: LazyLock<Vec<Setting>> = LazyLock::new(|| {
    let shared = COMMON.iter().chain(incremental::SETTINGS);
    let shared = shared.filter(|it| !OWN.iter().any(|own| own.name == it.name));
    OWN.iter().chain(shared).copied().collect()
});

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotMode {
    Initial,
    /// Without an offset, the stream starts at the end of the log.
    NoData,
    /// Without an offset, the stream starts at the oldest file of the log.
    Never,
    /// The task needs an offset.
    Recovery,
    Always,
    InitialOnly,
    WhenNeeded,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Locking {
    None,
    Minimal,
    Extended,
}

pub(crate) struct Config {
    pub common: Common,
    pub signals: Signals,
    /// The value of `source.connector`. It follows the class, and not the server.
    pub connector: &'static str,
    pub target: Target,
    pub statements: Vec<String>,
    pub server_id: u32,
    pub query_timeout: Duration,
    pub silence_max: Duration,
    pub lock_seconds: i64,
    databases: Filter,
    ignores_builtin: bool,
    pub snapshot: SnapshotMode,
    pub locking: Locking,
    pub is_bigint_precise: bool,
    pub adjusts_years: bool,
    pub converters: Converters,
    pub includes_comments: bool,
    pub sends_ddl: bool,
    pub includes_query: bool,
    pub fails_on_unreadable: bool,
    pub sends_prepared: bool,
}

impl Config {
    pub(crate) fn new(settings: &Settings) -> Result<Self, Finding> {
        let mut common = Common::new(settings)?;
        // A value of `TIME` has up to 838 hours, which do not fit into 32 bits of milliseconds.
        if common.times == TimeMode::Adaptive {
            common.times = TimeMode::AdaptiveTimeMicros;
        }
        if settings.flag(QUERY) && common.withholding_setting().is_some() {
            let fix =
                "a statement shows the columns that masks and lists hide: set include.query=false";
            return Err(Finding::new(QUERY.name, fix));
        }
        let class = settings.given().get("connector.class");
        let is_mariadb = class.is_some_and(|it| it.to_ascii_lowercase().contains("mariadb"));
        let limit = |setting| match settings.number(setting) {
            0 => Duration::MAX,
            millis => Duration::from_millis(millis.unsigned_abs()),
        };
        let mut target = target(settings)?;
        target.connect_timeout = limit(CONNECT_TIMEOUT);
        target.keepalive = target.keepalive.min(limit(SILENCE));
        let statements = settings.text(STATEMENTS).replace(";;", "\0");
        let statements = statements.split(';').filter(|it| !it.trim().is_empty());
        Ok(Self {
            common,
            signals: Signals::new(settings),
            connector: if is_mariadb { "mariadb" } else { "mysql" },
            target,
            statements: statements.map(|it| it.replace('\0', ";")).collect(),
            server_id: settings.number(SERVER_ID) as u32,
            query_timeout: limit(QUERY_TIMEOUT),
            silence_max: limit(SILENCE),
            lock_seconds: (settings.number(LOCK_TIMEOUT) / 1000).max(1),
            databases: Filter::new(settings, DATABASE_INCLUDE, DATABASE_EXCLUDE)?,
            ignores_builtin: settings.flag(BUILTIN),
            snapshot: match settings.text(SNAPSHOT) {
                "no_data" | "schema_only" => SnapshotMode::NoData,
                "never" => SnapshotMode::Never,
                "recovery" | "schema_only_recovery" => SnapshotMode::Recovery,
                "always" => SnapshotMode::Always,
                "initial_only" => SnapshotMode::InitialOnly,
                "when_needed" => SnapshotMode::WhenNeeded,
                _ => SnapshotMode::Initial,
            },
            locking: match settings.text(LOCKING) {
                "none" => Locking::None,
                "extended" => Locking::Extended,
                _ => Locking::Minimal,
            },
            is_bigint_precise: settings.text(BIGINT) == "precise",
            adjusts_years: settings.flag(ADJUSTER),
            converters: Converters::new(settings)?,
            includes_comments: settings.flag(COMMENTS),
            sends_ddl: settings.flag(SCHEMA_CHANGES),
            includes_query: settings.flag(QUERY),
            fails_on_unreadable: settings.text(UNREADABLE) == "fail",
            sends_prepared: settings.text(XA) == "prepare",
        })
    }

    /// The key of the connector's offset.
    pub(crate) fn partition(&self) -> Json {
        json!({"server": &*self.common.prefix})
    }

    pub(crate) fn captures_database(&self, database: &str) -> bool {
        !(self.ignores_builtin && is_system(database)) && self.databases.allows(database)
    }

    pub(crate) fn captures(&self, name: &Name) -> bool {
        self.captures_database(&name.database) && self.common.tables.allows(&name.to_string())
    }

    /// Whether the connector reads the table's changes, for records or for signals.
    pub(crate) fn reads(&self, name: &Name) -> bool {
        self.captures(name) || self.signals.is_channel(&name.to_string())
    }
}

fn target(settings: &Settings) -> Result<Target, Finding> {
    let text = |setting| settings.get(setting).map(str::to_owned);
    let store = |path, password| Some(Store { path: text(path)?, password: text(password) });
    let port = settings.number(PORT) as u16;
    let mut target = Target::new(settings.text(HOST), port, settings.text(USER));
    target.password = text(PASSWORD);
    if let Some(mode) = settings.get(SSL_MODE) {
        target.ssl_mode = mode.parse().map_err(|error| Finding::new(SSL_MODE.name, error))?;
    }
    let old_names = [
        (USE_SSL, SslMode::Preferred),
        (REQUIRE_SSL, SslMode::Required),
        (VERIFY_SERVER, SslMode::VerifyCa),
    ];
    for (setting, mode) in old_names.into_iter().filter(|it| settings.flag(it.0)) {
        if target.ssl_mode == SslMode::Disabled {
            return Err(Finding::new(setting.name, "it needs another database.ssl.mode"));
        }
        target.ssl_mode = target.ssl_mode.max(mode);
    }
    target.is_ssl_mode_given =
        settings.get(SSL_MODE).is_some() || target.ssl_mode >= SslMode::Required;
    target.truststore = store(TRUSTSTORE, TRUSTSTORE_PASSWORD);
    target.keystore = store(KEYSTORE, KEYSTORE_PASSWORD);
    target.names = SettingNames {
        login: "database.user and database.password",
        ssl_mode: SSL_MODE.name,
        truststore: TRUSTSTORE.name,
        keystore: KEYSTORE.name,
    };
    target.check().map(|()| target)
}

pub(crate) fn is_system(database: &str) -> bool {
    SYSTEM_DATABASES.iter().any(|it| it.eq_ignore_ascii_case(database))
}
