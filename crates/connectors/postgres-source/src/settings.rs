//! The connector's table of settings, and their checked values.

use crate::wire::Wire;
use headwater_connector::{Error, Finding, Json, Kind, Setting, Settings, Syntax, json};
use headwater_debezium::filter::Filter;
use headwater_debezium::incremental::{self, Signals};
use headwater_debezium::settings::{COMMON, Common};
use headwater_postgres::{SslMode, Target};
use std::sync::LazyLock;

/// The longest name of a slot or a publication.
pub(crate) const NAME_BYTES_MAX: usize = 63;

pub(crate) const HOST: Setting =
    Setting::text("database.hostname", "The server's name or address.").required();
const PORT: Setting =
    Setting::new("database.port", Kind::Int, "The server's port.").between(1, 65535).or("5432");
pub(crate) const USER: Setting =
    Setting::text("database.user", "A role that may replicate, and may read the tables.")
        .required();
const PASSWORD: Setting = Setting::new("database.password", Kind::Password, "The role's password.");
const DATABASE: Setting = Setting::text("database.dbname", "The database.").required();
const SSL_MODE: Setting = Setting::text(
    "database.sslmode",
    "The use of TLS, as in libpq. The default is `verify-full` for a public address, and else `prefer` without a password in clear text.",
)
.one_of(SslMode::NAMES);
const SSL_ROOT: Setting =
    Setting::text("database.sslrootcert", "The file with the trusted certificates.");
const SSL_CERT: Setting =
    Setting::text("database.sslcert", "The file with the client's certificate.");
const SSL_KEY: Setting = Setting::text("database.sslkey", "The file with the client's key.");
const SSL_PASSWORD: Setting =
    Setting::new("database.sslpassword", Kind::Password, "The password of that key.");
const STATEMENTS: Setting = Setting::text(
    "database.initial.statements",
    "Statements between semicolons that each new connection runs. `;;` is a semicolon within one.",
);
pub(crate) const SLOT: Setting =
    Setting::text("slot.name", "The replication slot. Each connector needs its own.")
        .or("debezium");
const FAILOVER: Setting =
    Setting::flag("slot.failover", "A new slot is copied to standbys. It needs PostgreSQL 17.");
const PLUGIN: Setting =
    Setting::text("plugin.name", "The connector reads `pgoutput`, whichever of these is given.")
        .one_of(&["pgoutput", "decoderbufs"])
        .or("pgoutput");
const MISMATCH: Setting = Setting::text(
    "offset.mismatch.strategy",
    "A slot that is past the stored offset stops the task. With `trust_greater_lsn` the task continues at the slot.",
)
.one_of(&["no_validation", "trust_offset", "trust_greater_lsn"])
.or("trust_offset");
pub(crate) const PUBLICATION: Setting =
    Setting::text("publication.name", "The publication.").or("dbz_publication");
const AUTOCREATE: Setting = Setting::text(
    "publication.autocreate.mode",
    "The tables of a new publication. `filtered` also adds the captured tables to an existing one, and removes the others unless the database has another slot.",
)
.one_of(&["all_tables", "filtered", "no_tables", "disabled"])
.or("all_tables");
const VIA_ROOT: Setting = Setting::flag(
    "publish.via.partition.root",
    "A new publication sends the changes of partitions under the name of their root.",
);
const SNAPSHOT: Setting =
    Setting::text("snapshot.mode", "The starts at which the connector reads all rows.")
        .one_of(&["initial", "no_data", "never", "always", "initial_only", "when_needed"])
        .or("initial");
const SCHEMA_INCLUDE: Setting =
    Setting::list("schema.include.list", "Regular expressions for the schemas to capture.")
        .also(&["schema.whitelist"])
        .of(Syntax::Pattern);
const SCHEMA_EXCLUDE: Setting =
    Setting::list("schema.exclude.list", "Regular expressions for the schemas to leave out.")
        .also(&["schema.blacklist"])
        .of(Syntax::Pattern);
const NOTE_INCLUDE: Setting = Setting::list(
    "message.prefix.include.list",
    "Regular expressions for the prefixes of `pg_logical_emit_message` to capture.",
);
const NOTE_EXCLUDE: Setting = Setting::list(
    "message.prefix.exclude.list",
    "Regular expressions for the prefixes to leave out.",
);
const HSTORE: Setting = Setting::text("hstore.handling.mode", "The form of `hstore`.")
    .one_of(&["json", "map"])
    .or("json");
const INTERVAL: Setting = Setting::text("interval.handling.mode", "The form of `interval`.")
    .one_of(&["numeric", "string"])
    .or("numeric");
const CHARS: Setting = Setting::text(
    "char.handling.mode",
    "The form of `char(n)`, with or without its trailing spaces. Without this setting the values are padded, and the status warns.",
)
.one_of(&["padded", "trimmed"]);
const MONEY: Setting = Setting::new("money.fraction.digits", Kind::Int, "The scale of `money`.")
    .between(0, 18)
    .or("2");
const UNKNOWN: Setting = Setting::flag(
    "include.unknown.datatypes",
    "A column of an unknown type is sent as the bytes of its text. Otherwise it is left out.",
);

const ONE_DATABASE: &str = "the connector reads only the database of database.dbname";
const CONFIRMS: &str =
    "the connector always confirms the slot up to the offset that Kafka has stored";

const OWN: &[Setting] = &[
    HOST,
    PORT,
    USER,
    PASSWORD,
    DATABASE,
    SSL_MODE,
    SSL_ROOT,
    SSL_CERT,
    SSL_KEY,
    SSL_PASSWORD,
    STATEMENTS,
    SLOT,
    FAILOVER,
    PLUGIN,
    MISMATCH,
    PUBLICATION,
    AUTOCREATE,
    VIA_ROOT,
    SNAPSHOT,
    SCHEMA_INCLUDE,
    SCHEMA_EXCLUDE,
    NOTE_INCLUDE,
    NOTE_EXCLUDE,
    HSTORE,
    INTERVAL,
    CHARS,
    MONEY,
    UNKNOWN,
    Setting::refused("database.include.list", ONE_DATABASE).also(&["database.whitelist"]),
    Setting::refused("database.exclude.list", ONE_DATABASE).also(&["database.blacklist"]),
    Setting::refused("database.sslfactory", "set database.sslmode and database.sslrootcert"),
    Setting::refused("database.ssl.mode", "its name for PostgreSQL is database.sslmode"),
    Setting::refused("database.options", "use database.initial.statements")
        .also(&["driver.options"]),
    Setting::refused("driver.ssl*", "use the settings database.sslmode and so on"),
    Setting::refused("database.channelBinding", "use database.sslmode=verify-full").or("prefer"),
    Setting::refused("slot.drop.on.stop", "a restart would lose changes; drop the slot yourself")
        .or("false"),
    Setting::refused("slot.stream.params", "the connector sets the options of pgoutput itself"),
    Setting::refused(
        "replica.identity.autoset.values",
        "run ALTER TABLE ... REPLICA IDENTITY yourself",
    ),
    Setting::refused("flush.lsn.source", CONFIRMS).or("true"),
    Setting::text(
        "lsn.flush.mode",
        "Both modes confirm the slot up to the offset that Kafka has stored.",
    )
    .one_of(&["connector", "connector_and_driver"]),
    Setting::ignored("lsn.flush.timeout.*"),
    Setting::ignored("database.tcpKeepAlive"),
    Setting::ignored("database.query.timeout.ms"),
    Setting::ignored("database.server.id"),
    Setting::ignored("schema.refresh.mode"),
    Setting::ignored("slot.max.retries"),
    Setting::ignored("slot.retry.delay.ms"),
    Setting::ignored("status.update.interval.ms"),
];

pub(crate) static TABLE: LazyLock<Vec<Setting>> =
    LazyLock::new(|| [OWN, COMMON, incremental::SETTINGS].concat());

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotMode {
    Initial,
    NoData,
    Always,
    InitialOnly,
    WhenNeeded,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Autocreate {
    AllTables,
    Filtered,
    NoTables,
    Disabled,
}

pub(crate) struct Config {
    pub common: Common,
    pub signals: Signals,
    pub target: Target,
    statements: Vec<String>,
    pub slot: String,
    pub slot_fails_over: bool,
    pub trusts_slot: bool,
    pub publication: String,
    pub autocreate: Autocreate,
    pub publishes_via_root: bool,
    pub snapshot: SnapshotMode,
    schemas: Filter,
    pub notes: Filter,
    pub hstore_is_map: bool,
    pub interval_is_text: bool,
    /// `None` means that the user has not chosen.
    pub trims_chars: Option<bool>,
    pub money_scale: i32,
    pub includes_unknown: bool,
}

impl Config {
    pub(crate) fn new(settings: &Settings) -> Result<Self, Finding> {
        let (slot, publication) = (settings.text(SLOT), settings.text(PUBLICATION));
        let is_legal = |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || it == b'_';
        if slot.len() > NAME_BYTES_MAX || !slot.bytes().all(is_legal) {
            let rule =
                format!("it may only have up to {NAME_BYTES_MAX} small letters, digits and '_'");
            return Err(Finding::new(SLOT.name, rule));
        }
        if publication.len() > NAME_BYTES_MAX {
            return Err(Finding::new(
                PUBLICATION.name,
                format!("it is longer than {NAME_BYTES_MAX} bytes"),
            ));
        }
        let owned = |setting| settings.get(setting).map(str::to_owned);
        let port = settings.number(PORT) as u16;
        let mut target =
            Target::new(settings.text(HOST), port, settings.text(DATABASE), settings.text(USER));
        target.password = owned(PASSWORD);
        target.ssl_mode_setting = SSL_MODE.name;
        if let Some(mode) = settings.get(SSL_MODE) {
            target.ssl_mode = mode.parse().map_err(|error| Finding::new(SSL_MODE.name, error))?;
            target.is_ssl_mode_given = true;
        }
        target.ssl_root_cert = owned(SSL_ROOT);
        target.ssl_cert = owned(SSL_CERT);
        target.ssl_key = owned(SSL_KEY);
        target.ssl_password = owned(SSL_PASSWORD);
        let statements = settings.text(STATEMENTS).replace(";;", "\0");
        let statements = statements.split(';').filter(|it| !it.trim().is_empty());
        Ok(Self {
            common: Common::new(settings)?,
            signals: Signals::new(settings),
            target,
            statements: statements.map(|it| it.replace('\0', ";")).collect(),
            slot: slot.to_owned(),
            slot_fails_over: settings.flag(FAILOVER),
            trusts_slot: settings.text(MISMATCH) == "trust_greater_lsn",
            // Debezium passes the name without quotes, so the server folds it.
            publication: publication.to_ascii_lowercase(),
            autocreate: match settings.text(AUTOCREATE) {
                "filtered" => Autocreate::Filtered,
                "no_tables" => Autocreate::NoTables,
                "disabled" => Autocreate::Disabled,
                _ => Autocreate::AllTables,
            },
            publishes_via_root: settings.flag(VIA_ROOT),
            snapshot: match settings.text(SNAPSHOT) {
                "no_data" | "never" => SnapshotMode::NoData,
                "always" => SnapshotMode::Always,
                "initial_only" => SnapshotMode::InitialOnly,
                "when_needed" => SnapshotMode::WhenNeeded,
                _ => SnapshotMode::Initial,
            },
            schemas: Filter::new(settings, SCHEMA_INCLUDE, SCHEMA_EXCLUDE)?,
            notes: Filter::new(settings, NOTE_INCLUDE, NOTE_EXCLUDE)?,
            hstore_is_map: settings.text(HSTORE) == "map",
            interval_is_text: settings.text(INTERVAL) == "string",
            trims_chars: settings.get(CHARS).map(|it| it == "trimmed"),
            money_scale: settings.number(MONEY) as i32,
            includes_unknown: settings.flag(UNKNOWN),
        })
    }

    /// The key of the connector's offset.
    pub(crate) fn partition(&self) -> Json {
        json!({"server": &*self.common.prefix})
    }

    pub(crate) fn captures(&self, schema: &str, table: &str) -> bool {
        // PostGIS fills `spatial_ref_sys`, and Debezium leaves it out.
        table != "spatial_ref_sys"
            && self.schemas.allows(schema)
            && self.common.tables.allows(&format!("{schema}.{table}"))
    }

    /// Whether an exclude list names the table.
    pub(crate) fn excludes(&self, schema: &str, table: &str) -> bool {
        self.schemas.excludes(schema) || self.common.tables.excludes(&format!("{schema}.{table}"))
    }

    /// Whether the inserts into the table are signals.
    pub(crate) fn listens_to(&self, schema: &str, table: &str) -> bool {
        self.signals.is_channel(&format!("{schema}.{table}"))
    }

    pub(crate) async fn connect(&self) -> Result<Wire, Error> {
        Wire::connect(&self.target, &self.statements, false).await
    }

    pub(crate) async fn connect_to_replicate(&self) -> Result<Wire, Error> {
        Wire::connect(&self.target, &self.statements, true).await
    }
}
