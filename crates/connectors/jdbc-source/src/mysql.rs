//! The catalog, types and open transactions of MySQL and MariaDB.
//!
//! The session keeps the server's time zone, as it does with Java's drivers. So each time is read in `db.timezone`.

use crate::config::Config;
use crate::layout::{Column, Kind};
use crate::position::FILTERED;
use crate::session::{Activity, Identities, Session, Stage, mask};
use crate::settings::{CATALOG, SCHEMA};
use crate::spool::{Row, Spool};
use crate::tables::TableId;
use crate::time::{self, Clock};
use headwater_connector::{Error, async_trait};
use headwater_formats::Type;
use headwater_jdbc::URL;
use headwater_mysql::{Fault, Target};
use jiff::SignedDuration;
use mysql_async::Value;
use mysql_async::consts::{ColumnFlags, ColumnType::*};
use std::collections::BTreeMap;
use std::time::Duration;

/// A query may sort a large table before its first row. TCP's probes find a dead server sooner.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(86_400);
const BINARY_CHARSET: u16 = 63;
/// A statement with one of these words may add a row.
const WRITES: [&str; 6] = ["insert", "update", "replace", "load", "call", "execute"];

pub(crate) struct Mysql<'a> {
    config: &'a Config<'a>,
    target: &'a Target,
    session: headwater_mysql::Session,
    options: Options,
    is_mariadb: bool,
    /// It makes each query for the open transactions unique.
    requests: u64,
}

/// The options of Java's drivers that change records. The defaults depend on the URL's driver.
#[derive(Clone, Copy)]
struct Options {
    is_mariadb_driver: bool,
    tiny_is_bit: bool,
    bit_is_boolean: bool,
    year_is_date: bool,
    only_own_database: bool,
    zero_date: ZeroDate,
}

#[derive(Clone, Copy)]
enum ZeroDate {
    Fail,
    Null,
    Round,
}

impl Options {
    fn new(config: &Config<'_>) -> Self {
        let is_mariadb = config.settings.text(URL).starts_with("jdbc:mariadb:");
        let option = |name| config.url.option(name).map(str::to_ascii_lowercase);
        let flag = |name, default| {
            option(name).map_or(default, |it| !matches!(it.as_str(), "false" | "no" | "0"))
        };
        Self {
            is_mariadb_driver: is_mariadb,
            tiny_is_bit: flag("tinyInt1isBit", true),
            bit_is_boolean: flag("transformedBitIsBoolean", is_mariadb),
            year_is_date: flag("yearIsDateType", true),
            only_own_database: flag(
                "nullDatabaseMeansCurrent",
                flag("nullCatalogMeansCurrent", false),
            ),
            zero_date: match option("zeroDateTimeBehavior").as_deref() {
                Some("convert_to_null" | "converttonull") => ZeroDate::Null,
                Some("round") => ZeroDate::Round,
                None if is_mariadb => ZeroDate::Null,
                _ => ZeroDate::Fail,
            },
        }
    }

    fn column(self, column: &mysql_async::Column) -> Column {
        let has = |flag| column.flags().contains(flag);
        let (length, is_unsigned) = (column.column_length(), has(ColumnFlags::UNSIGNED_FLAG));
        let by_sign = |signed, unsigned| Kind::Plain(if is_unsigned { unsigned } else { signed });
        let is_boolean = length == 1 && self.bit_is_boolean;
        let kind = match column.column_type() {
            MYSQL_TYPE_TINY
                if is_boolean && self.tiny_is_bit && (self.is_mariadb_driver || !is_unsigned) =>
            {
                Kind::Plain(Type::Boolean)
            }
            MYSQL_TYPE_BIT if is_boolean && self.is_mariadb_driver => Kind::Plain(Type::Boolean),
            MYSQL_TYPE_BIT => Kind::Plain(if length < 8 { Type::Int8 } else { Type::Int64 }),
            MYSQL_TYPE_TINY => by_sign(Type::Int8, Type::Int16),
            MYSQL_TYPE_SHORT => by_sign(Type::Int16, Type::Int32),
            MYSQL_TYPE_INT24 | MYSQL_TYPE_LONG => by_sign(Type::Int32, Type::Int64),
            MYSQL_TYPE_LONGLONG => Kind::Plain(Type::Int64),
            MYSQL_TYPE_FLOAT => Kind::Plain(Type::Float32),
            MYSQL_TYPE_DOUBLE => Kind::Plain(Type::Float64),
            MYSQL_TYPE_DECIMAL | MYSQL_TYPE_NEWDECIMAL => {
                // The length counts the sign and the point.
                let marks = u32::from(!is_unsigned) + u32::from(column.decimals() > 0);
                Kind::Decimal {
                    precision: length.saturating_sub(marks),
                    scale: column.decimals().into(),
                }
            }
            MYSQL_TYPE_YEAR if !self.year_is_date => Kind::Plain(Type::Int16),
            MYSQL_TYPE_YEAR | MYSQL_TYPE_DATE | MYSQL_TYPE_NEWDATE => Kind::Date,
            MYSQL_TYPE_TIME => Kind::Time,
            MYSQL_TYPE_DATETIME | MYSQL_TYPE_TIMESTAMP => Kind::Timestamp(Clock::Local),
            MYSQL_TYPE_NULL => Kind::Unsupported,
            MYSQL_TYPE_JSON => Kind::Plain(Type::String),
            _ if column.character_set() == BINARY_CHARSET => Kind::Plain(Type::Bytes),
            _ => Kind::Plain(Type::String),
        };
        Column {
            name: column.name_str().into_owned(),
            kind,
            is_optional: !has(ColumnFlags::NOT_NULL_FLAG),
            is_auto_increment: has(ColumnFlags::AUTO_INCREMENT_FLAG),
        }
    }

    /// A value in the form that its kind expects.
    fn text(self, kind: Kind, value: Value) -> Option<Vec<u8>> {
        let text = match (value, kind) {
            (Value::NULL, _) => return None,
            // The bytes of a BIT column.
            (Value::Bytes(bytes), Kind::Plain(Type::Boolean | Type::Int8 | Type::Int64)) => {
                bytes.iter().fold(0_i64, |bits, byte| (bits << 8) | i64::from(*byte)).to_string()
            }
            (Value::Bytes(bytes), _) => return Some(bytes),
            (Value::Date(0, 0, 0, ..), _) | (Value::Int(0) | Value::UInt(0), Kind::Date) => {
                match self.zero_date {
                    ZeroDate::Fail => "0000-00-00".to_owned(),
                    ZeroDate::Null => return None,
                    ZeroDate::Round => "0001-01-01".to_owned(),
                }
            }
            (Value::Int(year), Kind::Date) => format!("{year:04}-01-01"),
            (Value::UInt(year), Kind::Date) => format!("{year:04}-01-01"),
            (Value::Int(number), _) => number.to_string(),
            (Value::UInt(number), _) => number.to_string(),
            (Value::Float(number), _) => number.to_string(),
            (Value::Double(number), _) => number.to_string(),
            (Value::Date(year, month, day, hour, minute, second, micros), _) => {
                format!(
                    "{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}.{micros:06}"
                )
            }
            (Value::Time(false, 1, 0, 0, 0, 0), _) => "24:00:00".to_owned(),
            (Value::Time(is_negative, days, hour, minute, second, micros), _) => {
                let (sign, hours) =
                    (if is_negative { "-" } else { "" }, u64::from(days) * 24 + u64::from(hour));
                format!("{sign}{hours:02}:{minute:02}:{second:02}.{micros:06}")
            }
        };
        Some(text.into_bytes())
    }
}

impl<'a> Mysql<'a> {
    pub(crate) async fn open(config: &'a Config<'a>, target: &'a Target) -> Result<Self, Error> {
        let mut session = headwater_mysql::Session::open(target, ANSWER_TIME_MAX).await?;
        for statement in &config.url.statements {
            session.query(statement).await?;
        }
        // A default of the server must not hide rows, show uncommitted ones, or keep a transaction open.
        session
            .query(&format!("SET NAMES utf8mb4, autocommit = 1, sql_select_limit = {}", u64::MAX))
            .await?;
        session.query("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY").await?;
        let is_mariadb = session.row("SELECT version()").await?.text(0).contains("MariaDB");
        Ok(Self { config, target, session, options: Options::new(config), is_mariadb, requests: 0 })
    }

    async fn select(
        &mut self,
        sql: &str,
        texts: &[&str],
    ) -> Result<Vec<headwater_mysql::Row>, Fault> {
        let (mut rows, mut all) = (self.session.select(sql, texts).await?, Vec::new());
        while let Some(row) = rows.next().await? {
            all.push(headwater_mysql::Row::new(row));
        }
        Ok(all)
    }

    async fn copy(&mut self, sql: &str, spool: &mut Spool) -> Result<Vec<Column>, Fault> {
        let (options, mut rows) = (self.options, self.session.select(sql, &[]).await?);
        let columns: Vec<_> = rows.columns().iter().map(|it| options.column(it)).collect();
        while let Some(row) = rows.next().await? {
            for (column, value) in columns.iter().zip(row) {
                spool.push(options.text(column.kind, value).as_deref());
            }
            spool.end_row().await?;
        }
        Ok(columns)
    }

    /// A statement has its timestamp before InnoDB knows its transaction.
    async fn statements(&mut self) -> Result<Activity, Fault> {
        let sql = "SELECT id, crc32(info), lower(left(info, 4096)) FROM information_schema.processlist \
            WHERE info IS NOT NULL AND id <> connection_id()";
        let mut rows = self.session.query(sql).await?;
        let is_separator = |it: char| !it.is_alphanumeric() && it != '_';
        rows.retain(|row| row.text(2).split(is_separator).any(|word| WRITES.contains(&word)));
        let name = |row: &headwater_mysql::Row| {
            format!("statement {:x} of the connection {}", row.number(1), row.text(0))
        };
        Ok(Activity::Open(rows.iter().map(name).collect()))
    }

    async fn transactions(&mut self) -> Result<Activity, Fault> {
        if !matches!(self.session.row("SELECT @@read_only").await?.text(0), "0" | "OFF") {
            return Ok(Activity::Unknown(
                "a replica does not show the primary's transactions: connect to the primary",
            ));
        }
        // The server refreshes this table only after 100 ms without a reader. A fresh copy lists this very query.
        self.requests += 1;
        let marker = format!("request {};", self.requests);
        let sql = format!(
            "SELECT locate('{marker}', trx_query) > 0 AND trx_mysql_thread_id = connection_id(), \
               trx_rows_modified, trx_id, trx_mysql_thread_id FROM information_schema.innodb_trx"
        );
        self.session.query("START TRANSACTION WITH CONSISTENT SNAPSHOT").await?;
        let rows = self.session.query(&sql).await;
        self.session.query("ROLLBACK").await?;
        let name = |row: &headwater_mysql::Row| {
            format!("transaction {} of the connection {}", row.text(2), row.text(3))
        };
        Ok(match rows {
            Ok(rows) if rows.iter().any(|row| row.number(0) == 1) => {
                Activity::Open(rows.iter().filter(|row| row.number(1) > 0).map(name).collect())
            }
            Ok(_) => Activity::Stale,
            Err(fault) if fault.is_denied() => Activity::Unknown(
                "the user cannot see open transactions: grant it the permission PROCESS",
            ),
            Err(fault) => return Err(fault),
        })
    }
}

#[async_trait]
impl Session for Mysql<'_> {
    async fn tables(&mut self) -> Result<Vec<(TableId, String)>, Error> {
        let settings = self.config.settings;
        let own = self.target.database.as_deref().filter(|_| self.options.only_own_database);
        let catalog = settings.get(CATALOG).or(own);
        let sql = "SELECT table_schema, table_name, table_type FROM information_schema.tables \
            WHERE table_schema NOT IN ('information_schema', 'performance_schema', 'mysql', 'sys') \
              AND table_type IN ('BASE TABLE', 'SYSTEM VERSIONED', 'VIEW') AND table_schema LIKE ?";
        let rows = self.select(sql, &[settings.get(SCHEMA).unwrap_or("%")]).await?;
        let rows = rows.iter().filter(|row| catalog.is_none_or(|it| it == row.text(0)));
        Ok(rows
            .map(|row| (table(row), if row.text(2) == "VIEW" { "VIEW" } else { "TABLE" }.into()))
            .collect())
    }

    async fn identities(&mut self, tables: &[TableId]) -> Result<Identities, Error> {
        let (server, ids) = match self.is_mariadb {
            true => ("@@server_id", "innodb_sys_tables"),
            false => ("@@server_uuid", "innodb_tables"),
        };
        let server = self.session.row(&format!("SELECT {server}")).await?.text(0).to_owned();
        if tables.is_empty() {
            return Ok(Identities { server, tables: BTreeMap::new() });
        }
        let places = vec!["?"; tables.len()].join(", ");
        // Only InnoDB's id changes with TRUNCATE. It needs the permission PROCESS, and MySQL 5.7 lacks this table.
        let paths: Vec<_> = tables.iter().map(|it| format!("{}/{}", it.schema, it.name)).collect();
        let sql =
            format!("SELECT name, table_id FROM information_schema.{ids} WHERE name IN ({places})");
        let ids =
            match self.select(&sql, &paths.iter().map(String::as_str).collect::<Vec<_>>()).await {
                Err(fault) if !fault.error.is_transient() => Vec::new(),
                ids => ids?,
            };
        let ids: BTreeMap<_, _> = ids.iter().map(|row| (row.text(0), row.text(1))).collect();
        let sql = format!(
            "SELECT table_schema, table_name, unix_timestamp(create_time), table_type \
             FROM information_schema.tables WHERE table_name IN ({places})"
        );
        let rows = self
            .select(&sql, &tables.iter().map(|it| it.name.as_str()).collect::<Vec<_>>())
            .await?;
        let identity = |row: &headwater_mysql::Row| {
            let id = ids.get(format!("{}/{}", row.text(0), row.text(1)).as_str());
            let mark = if row.text(3) == "VIEW" { FILTERED } else { "" };
            (table(row), format!("{mark}{}/{}", row.text(2), id.unwrap_or(&"")))
        };
        Ok(Identities { server, tables: rows.iter().map(identity).collect() })
    }

    async fn now(&mut self) -> Result<SignedDuration, Error> {
        let now = time::parse(self.session.row("SELECT now(6)").await?.text(0));
        let now = now.ok_or_else(|| Error::fatal("the server's time cannot be read"))?;
        Ok(self.config.times.instant_at_most(now, Clock::Local))
    }

    async fn activity(&mut self, stage: Stage) -> Result<Activity, Error> {
        Ok(match stage {
            Stage::Early => self.statements().await?,
            Stage::Late => self.transactions().await?,
        })
    }

    async fn row(&mut self, sql: &str) -> Result<Option<(Vec<String>, Row)>, Error> {
        let mut spool = Spool::default();
        let names: Vec<_> =
            self.read(sql, &mut spool).await?.into_iter().map(|it| it.name).collect();
        spool.rewind().await?;
        Ok(spool.next(names.len()).await?.map(|row| (names, row)))
    }

    async fn read(&mut self, sql: &str, spool: &mut Spool) -> Result<Vec<Column>, Error> {
        self.copy(sql, spool).await.map_err(|fault| match fault.code {
            code @ 1.. if self.config.is_query_masked() => mask(&fault.error, code),
            _ if fault.is_denied() => {
                Error::fatal(format!("{}: grant the permission SELECT", fault.error))
            }
            _ => fault.error,
        })
    }
}

fn table(row: &headwater_mysql::Row) -> TableId {
    TableId { schema: row.text(0).into(), name: row.text(1).into() }
}
