//! Writes to MySQL and MariaDB.
//!
//! Values are literals in the text protocol, so one request carries many statements. The session is in strict mode.

mod literal;
mod sql;
mod types;

pub(crate) use literal::quote_text;
pub(crate) use sql::alteration;
pub(crate) use types::members;

use crate::column_type::Declaration;
use crate::config::Config;
use crate::constraints::{Constraint, Kind};
use crate::database::{
    ColumnTypes, Constraints, Database, Failure, IDLE_SECONDS_MAX, TableName, fields,
};
use crate::layout::Column;
use crate::rows::{Row, Rows};
use headwater_connector::{Error, async_trait};
use headwater_formats::Value;
use headwater_mysql::{Fault, Target, classify, quote_name};
use jiff::fmt::temporal::DateTimeParser;
use jiff::tz::TimeZone;
use mysql_async::Conn;
use mysql_async::prelude::Queryable;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::Charsets;

/// A statement takes no further row, and a request no further statement, once it has this size.
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// The part of `max_allowed_packet` that the protocol may need.
const PACKET_OVERHEAD_BYTES: usize = 64;
/// The longest wait for a table's lock. An `ALTER TABLE` that waits blocks all other users of the table.
const LOCK_WAIT_SECONDS: u32 = 10;

/// The name of the lock that the tasks take to alter a table.
const LOCK: &str = "'headwater.alter'";

/// A lock's timeout, a deadlock and a killed statement.
const INTERRUPTED: [u16; 3] = [1205, 1213, 1317];
const DUPLICATE_COLUMN: u16 = 1060;
const NO_DATABASE: u16 = 1046;
const TABLE_DENIED: u16 = 1142;
/// The guard of an upsert raises it.
const SEVERAL_ROWS: u16 = 1242;
/// A row has no parent, or a parent has rows. The first two codes hide the foreign key from a user without permissions.
const OF_FOREIGN_KEY: [u16; 4] = [1216, 1217, 1451, 1452];
const DUPLICATE_ENTRY: u16 = 1062;
/// Errors of a record that have no SQLSTATE for bad data: a field's name or count, the row's size, a cut value, a
/// column without a default, a bad value, a view's check, no partition, a trigger's `SIGNAL` and a constraint.
const OF_RECORD: [u16; 14] =
    [1103, 1117, 1118, 1166, 1265, 1300, 1364, 1366, 1369, 1411, 1525, 1526, 1644, 3819];
/// Errors that repeat until a person acts: a table that cannot be created or updated, a trigger's conflict, the format
/// of the binary log, a generated column and a missing primary key.
const FATAL: [u16; 7] = [1005, 1288, 1442, 1471, 1665, 1906, 3750];

pub(crate) struct Mysql {
    connection: Conn,
    config: Arc<Config>,
    zone: TimeZone,
    session: Session,
}

/// The facts that the server gives at the login.
#[derive(Default)]
struct Session {
    /// The account, as `GRANT` needs it.
    user: String,
    packet_bytes_max: usize,
    /// The server's own values, as literals.
    time_zone: String,
    wait_timeout: String,
    charsets: Charsets,
}

impl Mysql {
    pub async fn connect(target: &Target, config: Arc<Config>) -> Result<Self, Error> {
        let zone = match config.zone.as_str() {
            "UTC" => TimeZone::UTC,
            name => DateTimeParser::new().parse_time_zone(name).map_err(|_| {
                Error::fatal(format_args!(
                    "the worker does not know the time zone {name}: install tzdata, or give an offset such as +02:00"
                ))
            })?,
        };
        let connection = target.connect().await?;
        let mut this = Self { connection, config, zone, session: Session::default() };
        for statement in this.config.url.statements.clone() {
            this.query(&statement).await?;
        }
        // The mode replaces the server's, which may cut values, turn the key 0 into the next number, or read
        // backslashes differently.
        let setup = format!(
            "SET NAMES utf8mb4, sql_mode = 'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO,NO_ENGINE_SUBSTITUTION', \
             autocommit = 1, completion_type = 0, sql_safe_updates = 0, sql_select_limit = {}, \
             sql_quote_show_create = 1, lock_wait_timeout = {LOCK_WAIT_SECONDS}",
            u64::MAX
        );
        this.query(&setup).await?;
        let facts = "SELECT current_user(), @@max_allowed_packet, @@time_zone, @@wait_timeout, @@binlog_format, \
            @@character_set_database, (SELECT collation_name FROM information_schema.collations \
            WHERE collation_name IN ('utf8mb4_0900_bin', 'utf8mb4_nopad_bin') LIMIT 1)";
        let [user, packet, time_zone, wait_timeout, log_format, charset, collation] =
            fields(this.query(facts).await?.concat())?;
        // This level takes no gap locks, on which tasks would deadlock. A log of statements forbids it.
        if log_format != "STATEMENT" {
            this.query("SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED").await?;
        }
        let (name, host) = user.rsplit_once('@').unwrap_or((&user, "%"));
        let packet_bytes: usize = packet.parse().map_err(Error::fatal)?;
        this.session = Session {
            user: format!("{}@{}", quote_name(name), quote_name(host)),
            packet_bytes_max: packet_bytes.saturating_sub(PACKET_OVERHEAD_BYTES),
            time_zone: quote_text(&time_zone),
            wait_timeout,
            charsets: Charsets::new(&charset, &collation),
        };
        Ok(this)
    }

    fn failure(&self, error: mysql_async::Error) -> Failure {
        let mysql_async::Error::Server(of_server) = &error else { return classify(&error).into() };
        let (code, class) = (of_server.code, of_server.state.get(..2));
        let of_row = |message| Failure::of_row(&self.config, message, format_args!("error {code}"));
        match code {
            SEVERAL_ROWS => of_row("it conflicts with the row of another key in a unique index")
                .of_constraint(false, None),
            DUPLICATE_ENTRY => {
                // MySQL puts the table's name before that of the index.
                let name = of_server.message.rsplit(['\'', '.']).nth(1);
                of_row(&of_server.message).of_constraint(false, name)
            }
            _ if OF_FOREIGN_KEY.contains(&code) => {
                let name = of_server.message.split_once(", CONSTRAINT `");
                let name = name.and_then(|it| it.1.split('`').next());
                of_row(&of_server.message).of_constraint(true, name)
            }
            _ if OF_RECORD.contains(&code) || matches!(class, Some("22" | "23")) => {
                of_row(&of_server.message)
            }
            NO_DATABASE => {
                Error::fatal("connection.url names no database: add it after the port").into()
            }
            _ if FATAL.contains(&code) => Error::fatal(classify(&error)).into(),
            _ => match Fault::from(error) {
                fault if fault.is_denied() => Failure::Denied(fault.error),
                fault => Failure::Task(fault.error),
            },
        }
    }

    async fn execute(&mut self, sql: &[u8]) -> Result<(), Failure> {
        self.connection.query_drop(sql).await.map_err(|error| self.failure(error))
    }

    /// Runs DDL. Its defaults for `timestamp` columns are in UTC.
    async fn define(&mut self, ddl: &str) -> Result<(), Failure> {
        match self.connection.query_drop(format!("SET time_zone = {}; {ddl}", sql::UTC)).await {
            Err(mysql_async::Error::Server(error)) if error.code == DUPLICATE_COLUMN => Ok(()),
            outcome => outcome.map_err(|error| self.failure(error)),
        }
    }

    /// The table's `CREATE TABLE`, with one line for each column. It is empty if the user may not read it.
    async fn creation(&mut self, table: &TableName) -> Result<String, Failure> {
        self.execute(format!("SET time_zone = {}", sql::UTC).as_bytes()).await?;
        match self.query(&format!("SHOW CREATE TABLE {table}")).await {
            Ok(rows) => Ok(rows.into_iter().flatten().nth(1).unwrap_or_default()),
            Err(Failure::Denied(_)) => Ok(String::new()),
            Err(failure) => Err(failure),
        }
    }

    /// The columns of each unique index.
    async fn unique_indexes(
        &mut self,
        table: &TableName,
    ) -> Result<BTreeMap<String, Vec<String>>, Failure> {
        let query = format!(
            "SELECT index_name, column_name FROM information_schema.statistics WHERE {} AND non_unique = 0",
            is_table(table)
        );
        let mut indexes = BTreeMap::<_, Vec<_>>::new();
        for row in self.query(&query).await? {
            let [index, column] = fields(row)?;
            indexes.entry(index).or_default().push(column);
        }
        Ok(indexes)
    }

    /// The server checks the permissions for a statement when it prepares it.
    async fn is_denied(&mut self, statement: String) -> Result<bool, Failure> {
        match self.connection.prep(statement).await {
            Ok(_) => Ok(false),
            Err(mysql_async::Error::Server(error)) => Ok(error.code == TABLE_DENIED),
            Err(error) => Err(self.failure(error)),
        }
    }
}

/// The condition for a table's rows in `information_schema`.
fn is_table(table: &TableName) -> String {
    names_table("", table)
}

/// The same for the columns whose names have a prefix.
fn names_table(prefix: &str, table: &TableName) -> String {
    let mut names = table.parts.iter().rev().map(|name| quote_text(name));
    let (name, schema) = (names.next().unwrap_or_default(), names.next());
    let schema = schema.as_deref().unwrap_or("database()");
    format!("{prefix}table_schema = {schema} AND {prefix}table_name = {name}")
}

#[async_trait]
impl Database for Mysql {
    async fn query(&mut self, sql: &str) -> Result<Vec<Vec<String>>, Failure> {
        let rows = self.connection.query::<mysql_async::Row, _>(sql).await;
        let texts = |row: mysql_async::Row| {
            headwater_mysql::Row::new(row.unwrap())
                .0
                .into_iter()
                .map(Option::unwrap_or_default)
                .collect()
        };
        Ok(rows.map_err(|error| self.failure(error))?.into_iter().map(texts).collect())
    }

    async fn begin(&mut self, _: Constraints) -> Result<(), Failure> {
        let sql = format!("SET wait_timeout = {IDLE_SECONDS_MAX}; START TRANSACTION");
        self.execute(sql.as_bytes()).await
    }

    async fn end(&mut self, statement: &str) -> Result<(), Failure> {
        let sql = format!("{statement}; SET wait_timeout = {}", self.session.wait_timeout);
        self.execute(sql.as_bytes()).await
    }

    fn write_cell(&self, column: &Column, value: &Value, out: &mut Vec<u8>) -> Result<(), String> {
        literal::write(&self.config, &self.zone, column, value, out)
    }

    async fn send(&mut self, rows: &Rows, part: &[Row]) -> Result<(), Failure> {
        let packet_bytes_max = self.session.packet_bytes_max;
        let bytes_max = REQUEST_BYTES_MAX.min(packet_bytes_max / 2);
        let (mut part, mut request) = (part, Vec::new());
        while let Some(run) = rows.next_run(&mut part, bytes_max) {
            for statement in sql::statements(&run, &self.session.time_zone) {
                if statement.len() > packet_bytes_max {
                    return Err(Failure::Record(format!(
                        "the row needs a statement of {} bytes: raise the server's max_allowed_packet",
                        statement.len()
                    )));
                }
                if !request.is_empty() && request.len() + statement.len() > bytes_max {
                    self.execute(&request).await?;
                    request.clear();
                }
                request.extend(statement);
            }
        }
        if request.is_empty() { Ok(()) } else { self.execute(&request).await }
    }

    async fn columns(&mut self, table: &TableName) -> Result<Option<ColumnTypes>, Failure> {
        let query = format!(
            "SELECT column_name, column_type, is_nullable, column_key, extra, \
             column_default IS NOT NULL AND (column_default <> 'NULL' OR is_nullable = 'NO') \
             FROM information_schema.columns WHERE {}",
            is_table(table)
        );
        let rows = self.query(&query).await?;
        // A name with a line break could pose as the definition of another column.
        let has_lines = rows.iter().filter_map(|row| row.first()).any(|name| name.contains('\n'));
        let creation =
            if rows.is_empty() || has_lines { String::new() } else { self.creation(table).await? };
        let indexes =
            creation.lines().filter(|line| !line.starts_with("  `") && line.contains("KEY "));
        let (indexes, mut types) = (Vec::from_iter(indexes), ColumnTypes::new());
        for row in rows {
            let [column, declared, is_nullable, key, extra, has_default] = fields(row)?;
            let name = quote_name(&column);
            let start = format!("  {name} {declared}");
            let attributes = creation.lines().find_map(|line| line.strip_prefix(&start));
            let is_generated =
                ["auto_increment", " generated"].iter().any(|it| extra.to_lowercase().contains(it));
            let mut stored = types::parse(declared);
            stored.declaration = Declaration {
                column: column.clone(),
                capacity: types::capacity(&stored),
                is_relaxable: is_nullable == "NO" && !is_generated && key != "PRI",
                has_default: has_default == "1",
                is_indexed: indexes.iter().any(|line| line.contains(&name)),
                attributes: attributes.map(|it| it.strip_suffix(',').unwrap_or(it).to_owned()),
            };
            types.insert(self.config.column_key(&column), stored);
        }
        Ok(Some(types).filter(|types| !types.is_empty()))
    }

    async fn constraints(&mut self, table: &TableName) -> Result<Vec<Constraint>, Failure> {
        let (own, referred) = (is_table(table), names_table("referenced_", table));
        let mut all = Vec::new();
        let query = format!(
            "SELECT DISTINCT constraint_name, table_schema, table_name, {own} FROM information_schema.key_column_usage \
             WHERE @@foreign_key_checks AND referenced_table_name IS NOT NULL AND ({own} OR {referred})"
        );
        for row in self.query(&query).await? {
            let [name, schema, table, is_own] = fields(row)?;
            let table = format!("{}.{}", quote_name(&schema), quote_name(&table));
            let removal = format!("ALTER TABLE {table} DROP FOREIGN KEY {}", quote_name(&name));
            let kind = if is_own == "1" { Kind::Foreign } else { Kind::Referring };
            all.push(Constraint { name, table, kind, removal });
        }
        for (name, columns) in self.unique_indexes(table).await? {
            let removal = format!("ALTER TABLE {table} DROP INDEX {}", quote_name(&name));
            let kind = Kind::Unique { is_primary: name == "PRIMARY", columns };
            all.push(Constraint { name, table: table.to_string(), kind, removal });
        }
        Ok(all)
    }

    async fn check_table(&mut self, table: &TableName, upsert_key: &[&str]) -> Result<(), Failure> {
        let is_table = is_table(table);
        let query = format!(
            "SELECT engine, transactions FROM information_schema.tables JOIN information_schema.engines USING (engine) \
             WHERE {is_table}"
        );
        // A view has no engine and no indexes.
        let Some(row) = self.query(&query).await?.pop() else { return Ok(()) };
        let [engine, has_transactions] = fields(row)?;
        if has_transactions != "YES" {
            return Err(Failure::Task(Error::fatal(format_args!(
                "{table} has the engine {engine}, which cannot roll back a failed batch: ALTER TABLE {table} ENGINE=InnoDB"
            ))));
        }
        if upsert_key.is_empty() {
            return Ok(());
        }
        let key: Vec<_> = upsert_key.iter().map(|name| self.config.column_key(name)).collect();
        let indexes = self.unique_indexes(table).await?;
        let is_in_key = |column: &String| key.contains(&self.config.column_key(column));
        if indexes.values().any(|columns| columns.iter().all(is_in_key)) {
            return Ok(());
        }
        Err(Failure::Task(Error::fatal(format_args!(
            "an upsert cannot find rows in {table}: give the table a primary key of {}",
            upsert_key.join(", ")
        ))))
    }

    fn definition(&self, column: &Column) -> Result<String, String> {
        types::definition(&self.config, &self.zone, &self.session.charsets, column)
    }

    async fn create(&mut self, table: &TableName, definitions: &str) -> Result<(), Failure> {
        self.define(&format!("CREATE TABLE IF NOT EXISTS {table} ({definitions}) ENGINE=InnoDB"))
            .await
    }

    async fn add_columns(&mut self, table: &TableName, columns: &[String]) -> Result<(), Failure> {
        self.define(&format!("ALTER TABLE {table} ADD COLUMN ({})", columns.join(", "))).await
    }

    async fn lock_tables(&mut self) -> Result<(), Failure> {
        let answer = self.query(&format!("SELECT GET_LOCK({LOCK}, {IDLE_SECONDS_MAX})")).await?;
        match answer.concat() == ["1"] {
            true => Ok(()),
            false => Err(Error::transient("another task is still altering a table").into()),
        }
    }

    async fn unlock_tables(&mut self) -> Result<(), Failure> {
        self.query(&format!("SELECT RELEASE_LOCK({LOCK})")).await.map(drop)
    }

    async fn alter(&mut self, statement: &str) -> Result<(), Failure> {
        let ddl = format!("SET time_zone = {}; {statement}", sql::UTC);
        self.connection.query_drop(ddl).await.map_err(|error| match &error {
            mysql_async::Error::Server(it) if !INTERRUPTED.contains(&it.code) => {
                Error::fatal(classify(&error)).into()
            }
            _ => classify(&error).into(),
        })
    }

    async fn missing_grants(
        &mut self,
        table: &TableName,
        permissions: &[&str],
    ) -> Result<Vec<String>, Failure> {
        let columns = self.columns(table).await?.unwrap_or_default();
        let column = quote_name(columns.keys().next().map_or("", String::as_str));
        let mut grants = Vec::new();
        for permission in permissions {
            let (permission, statement) = match *permission {
                "SELECT" => ("SELECT", format!("SELECT 1 FROM {table}")),
                "INSERT" => ("INSERT", format!("INSERT INTO {table} ({column}) VALUES (?)")),
                "UPDATE" => ("UPDATE", format!("UPDATE {table} SET {column} = ?")),
                _ => ("DELETE", format!("DELETE FROM {table}")),
            };
            if self.is_denied(statement).await? {
                grants.push(format!("GRANT {permission} ON {table} TO {}", self.session.user));
            }
        }
        grants.dedup();
        Ok(grants)
    }

    async fn creation_fix(&mut self, table: &TableName) -> Result<Option<String>, Failure> {
        let is_denied =
            self.is_denied(format!("CREATE TABLE {table} (id int PRIMARY KEY)")).await?;
        Ok(is_denied.then(|| format!("GRANT CREATE ON {table} TO {}", self.session.user)))
    }
}
