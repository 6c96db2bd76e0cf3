//! PostgreSQL's catalog, types and open transactions.
//!
//! Each request is a transaction with its own settings, because a pooler may give the next one to another session.

use crate::config::Config;
use crate::layout::{Column, Kind};
use crate::position::FILTERED;
use crate::session::{Activity, Identities, Session, Stage, mask, reword};
use crate::settings::{
    CATALOG, NUMERIC, NUMERIC_BY_PRECISION, NUMERIC_UNCONSTRAINED, ROW_SECURITY, SCHEMA,
};
use crate::spool::{Row, Spool};
use crate::tables::TableId;
use crate::time::Clock;
use bytes::Bytes;
use futures_util::TryStreamExt;
use headwater_connector::{Error, Settings, async_trait};
use headwater_formats::Type;
use headwater_postgres::{Target, classify, quote_text};
use jiff::SignedDuration;
use std::pin::pin;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, SimpleQueryMessage, SimpleQueryRow, Statement, types};

/// Other tasks know by this name that a transaction only reads.
const APPLICATION: &str = "headwater-jdbc-source";
const RELATIONS: &str =
    "pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace";
/// A whole number of so many digits fits into 64 bits.
const INTEGER_DIGITS_MAX: u32 = 18;

pub(crate) struct Postgres<'a> {
    config: &'a Config<'a>,
    target: Target,
    client: Client,
    /// The first statements of each transaction.
    setup: String,
    /// A pooler has lost one of the driver's prepared statements.
    loses_statements: bool,
}

impl<'a> Postgres<'a> {
    pub(crate) async fn open(config: &'a Config<'a>, target: &Target) -> Result<Self, Error> {
        // Without row security, a query fails where a policy would hide rows.
        let row_security = config.settings.text(ROW_SECURITY) == "filter";
        let mut setup = format!(
            "SET TRANSACTION ISOLATION LEVEL READ COMMITTED, READ ONLY; SET LOCAL row_security = {row_security}; \
             SET LOCAL timezone = 'UTC'; SET LOCAL datestyle = 'ISO'; SET LOCAL bytea_output = 'hex'; \
             SET LOCAL extra_float_digits = 3; SET LOCAL application_name = '{APPLICATION}'"
        );
        let mut target = target.clone();
        if let Some(schemas) = config.url.option("currentSchema").filter(|it| !it.is_empty()) {
            // A pooler rejects this setting at the login.
            target.options = config.url.option("options").map(str::to_owned);
            let name = |name: &str| match name.trim() {
                name if name.starts_with('"') => quote_text(name.trim_matches('"')),
                name => quote_text(&name.to_ascii_lowercase()),
            };
            let path: Vec<_> = schemas.split(',').map(name).collect();
            setup += &format!("; SET LOCAL search_path = {}", path.join(", "));
        }
        Ok(Self { config, client: target.connect().await?, target, setup, loses_statements: false })
    }

    fn explain(&self, error: &tokio_postgres::Error) -> Error {
        let classified = classify(error);
        match error.as_db_error().map(|it| (it.code(), it.message())) {
            Some((code, _)) if self.config.is_query_masked() => mask(&classified, code.code()),
            // The next start no longer lists a dropped table.
            Some((&SqlState::UNDEFINED_TABLE, _)) => Error::transient(classified),
            Some((_, message)) if message.contains("row-level security") => reword(
                &classified,
                format!(
                    "PostgreSQL says: {message}: give the user BYPASSRLS, or set row.security.action=filter to send only the rows that it may see"
                ),
            ),
            _ => classified,
        }
    }

    async fn rows(&self, sql: &str) -> Result<Vec<SimpleQueryRow>, Error> {
        let messages = self.client.simple_query(sql).await.map_err(|it| self.explain(&it))?;
        let row =
            |message| if let SimpleQueryMessage::Row(row) = message { Some(row) } else { None };
        Ok(messages.into_iter().filter_map(row).collect())
    }

    /// The statements of one message form one transaction.
    async fn transact(&self, sql: &str) -> Result<Vec<SimpleQueryRow>, Error> {
        self.rows(&format!("{}; {sql}", self.setup)).await
    }

    async fn text(&self, sql: &str) -> Result<String, Error> {
        Ok(self.transact(sql).await?.first().map_or("", |row| text(row, 0)).to_owned())
    }

    /// Begins a transaction and describes the query in it. The query's locks keep the description true.
    async fn begin(&mut self, sql: &str) -> Result<Statement, Error> {
        let begin = format!("BEGIN; {}", self.setup);
        self.rows(&begin).await?;
        let mut prepared = self.client.prepare(sql).await;
        // The driver keeps a prepared statement to look up user-defined types. A new client prepares it again.
        let lost = [SqlState::INVALID_SQL_STATEMENT_NAME, SqlState::DUPLICATE_PSTATEMENT];
        if prepared.as_ref().is_err_and(|it| it.code().is_some_and(|code| lost.contains(code))) {
            self.rows("ROLLBACK").await?;
            (self.client, self.loses_statements) = (self.target.connect().await?, true);
            self.rows(&format!("{begin}; DEALLOCATE ALL")).await?;
            prepared = self.client.prepare(sql).await;
        }
        prepared.map_err(|it| self.explain(&it))
    }

    async fn columns(&self, statement: Statement) -> Result<Vec<Column>, Error> {
        let place = |it: &tokio_postgres::Column| {
            format!("({}::oid, {})", it.table_oid().unwrap_or(0), it.column_id().unwrap_or(0))
        };
        let places: Vec<_> = statement.columns().iter().map(place).collect();
        if places.is_empty() {
            return Err(Error::fatal("it has no columns: use a SELECT that has some"));
        }
        let sql = format!(
            "SELECT a.attrelid, a.attnum, a.attnotnull OR t.typnotnull, \
               a.attidentity <> '' OR pg_get_expr(d.adbin, d.adrelid) LIKE '%nextval(%' \
             FROM pg_catalog.pg_attribute a JOIN pg_catalog.pg_type t ON t.oid = a.atttypid \
             LEFT JOIN pg_catalog.pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum \
             WHERE (a.attrelid, a.attnum) IN (VALUES {})",
            places.join(", ")
        );
        let rows = self.rows(&sql).await?;
        let described = |row: &SimpleQueryRow| format!("({}::oid, {})", text(row, 0), text(row, 1));
        let described: Vec<_> = rows.iter().map(described).collect();
        let column = |(column, place): (&tokio_postgres::Column, &String)| {
            let row = described.iter().position(|it| it == place).and_then(|index| rows.get(index));
            let is = |index| row.is_some_and(|row| text(row, index) == "t");
            Column {
                name: column.name().to_owned(),
                kind: kind(self.config.settings, column.type_(), column.type_modifier()),
                is_optional: !is(2),
                is_auto_increment: is(3),
            }
        };
        Ok(statement.columns().iter().zip(&places).map(column).collect())
    }

    async fn copy(&mut self, sql: &str, spool: &mut Spool) -> Result<Vec<Column>, Error> {
        let statement = self.begin(sql).await?;
        let columns = self.columns(statement).await?;
        let mut messages =
            pin!(self.client.simple_query_raw(sql).await.map_err(|it| self.explain(&it))?);
        while let Some(message) = messages.try_next().await.map_err(|it| self.explain(&it))? {
            let SimpleQueryMessage::Row(row) = message else { continue };
            for index in 0..columns.len() {
                spool.push(row.try_get(index).map_err(|it| self.explain(&it))?.map(str::as_bytes));
            }
            spool.end_row().await?;
        }
        Ok(columns)
    }
}

#[async_trait]
impl Session for Postgres<'_> {
    async fn tables(&mut self) -> Result<Vec<(TableId, String)>, Error> {
        let settings = self.config.settings;
        let sql = format!(
            "SELECT n.nspname, c.relname, CASE c.relkind WHEN 'r' THEN 'TABLE' WHEN 'v' THEN 'VIEW' \
               WHEN 'p' THEN 'PARTITIONED TABLE' WHEN 'm' THEN 'MATERIALIZED VIEW' ELSE 'FOREIGN TABLE' END \
             FROM {RELATIONS} WHERE c.relkind IN ('r', 'v', 'p', 'm', 'f') AND n.nspname !~ '^pg_' \
               AND n.nspname <> 'information_schema' AND n.nspname LIKE {} AND current_database() = {}",
            quote_text(settings.get(SCHEMA).unwrap_or("%")),
            settings.get(CATALOG).map_or("current_database()".to_owned(), quote_text)
        );
        Ok(self.transact(&sql).await?.iter().map(table_and_text).collect())
    }

    async fn identities(&mut self, tables: &[TableId]) -> Result<Identities, Error> {
        // The name of a WAL file starts with the timeline, which each promotion changes.
        let sql = "SELECT system_identifier || '/' || CASE WHEN pg_is_in_recovery() THEN 'standby' \
            ELSE left(pg_walfile_name(pg_current_wal_lsn()), 8) END FROM pg_control_system()";
        let server = match self.text(sql).await {
            // Some hosted servers lack these functions.
            Err(error) if !error.is_transient() => String::new(),
            server => server?,
        };
        let names: Vec<_> = tables.iter().map(|it| quote_text(&it.name)).collect();
        // Each refresh gives a materialized view a new file.
        let sql = format!(
            "SELECT n.nspname, c.relname, \
               CASE WHEN c.relkind IN ('v', 'm') OR row_security_active(c.oid) THEN '{FILTERED}' ELSE '' END \
                 || c.oid || '/' || CASE c.relkind WHEN 'm' THEN 0::oid ELSE c.relfilenode END \
             FROM {RELATIONS} WHERE c.relname = ANY (ARRAY[{}]::name[])",
            names.join(", ")
        );
        Ok(Identities {
            server,
            tables: self.transact(&sql).await?.iter().map(table_and_text).collect(),
        })
    }

    async fn now(&mut self) -> Result<SignedDuration, Error> {
        let micros = self.text("SELECT (extract(epoch FROM now()) * 1000000)::int8").await?;
        micros.parse().map(SignedDuration::from_micros).map_err(Error::fatal)
    }

    async fn activity(&mut self, stage: Stage) -> Result<Activity, Error> {
        let sql = match stage {
            Stage::Early => {
                // `now()` is the start of a transaction, so one that has only read so far can still write an old
                // timestamp. A transaction that has drawn an id holds a lock on the sequence or on the table.
                let lock = if self.config.uses_time {
                    "l.locktype = 'virtualxid'"
                } else {
                    "l.mode = 'RowExclusiveLock'"
                };
                format!(
                    "SELECT 'transaction ' || l.virtualtransaction || ' of the process ' || l.pid \
                     FROM pg_catalog.pg_locks l JOIN pg_catalog.pg_stat_activity a ON a.pid = l.pid \
                     WHERE {lock} AND a.datname = current_database() AND a.usesysid IS NOT NULL \
                       AND a.application_name NOT IN ('{APPLICATION}', 'pg_dump') AND NOT pg_is_in_recovery()"
                )
            }
            Stage::Late if self.text("SELECT pg_is_in_recovery()").await? == "t" => {
                return Ok(Activity::Unknown(
                    "a standby does not show the primary's transactions: connect to the primary",
                ));
            }
            Stage::Late => {
                "SELECT 'prepared transaction ' || transaction FROM pg_catalog.pg_prepared_xacts \
                WHERE database = current_database()"
                    .to_owned()
            }
        };
        Ok(Activity::Open(
            self.transact(&sql).await?.iter().map(|row| text(row, 0).to_owned()).collect(),
        ))
    }

    async fn row(&mut self, sql: &str) -> Result<Option<(Vec<String>, Row)>, Error> {
        let Some(row) = self.transact(sql).await?.pop() else { return Ok(None) };
        let cell = |index| Ok(row.try_get(index)?.map(|it: &str| Bytes::from(it.to_owned())));
        let cells =
            (0..row.len()).map(cell).collect::<Result<_, _>>().map_err(|it| self.explain(&it))?;
        Ok(Some((row.columns().iter().map(|it| it.name().to_owned()).collect(), cells)))
    }

    async fn read(&mut self, sql: &str, spool: &mut Spool) -> Result<Vec<Column>, Error> {
        let columns = self.copy(sql, spool).await;
        // The driver's statements must not pile up in the pooler's sessions.
        let end = if self.loses_statements && columns.is_ok() {
            "DEALLOCATE ALL; ROLLBACK"
        } else {
            "ROLLBACK"
        };
        let ended = self.rows(end).await;
        columns.and_then(|columns| ended.map(|_| columns))
    }
}

fn text(row: &SimpleQueryRow, index: usize) -> &str {
    row.try_get(index).ok().flatten().unwrap_or_default()
}

fn table_and_text(row: &SimpleQueryRow) -> (TableId, String) {
    (TableId { schema: text(row, 0).into(), name: text(row, 1).into() }, text(row, 2).into())
}

fn kind(settings: &Settings, of: &types::Type, modifier: i32) -> Kind {
    Kind::Plain(match of.name() {
        _ if matches!(of.kind(), types::Kind::Enum(_)) => Type::String,
        _ if of.schema() != "pg_catalog" => return Kind::Unsupported,
        "bool" => Type::Boolean,
        "bit" if modifier == 1 => Type::Boolean,
        "bit" if (2..=8).contains(&modifier) => return Kind::Bits,
        "bit" => Type::Bytes,
        "int2" => Type::Int16,
        "int4" => Type::Int32,
        "int8" | "oid" => Type::Int64,
        "float4" => Type::Float32,
        "float8" => Type::Float64,
        "char" | "bpchar" | "varchar" | "text" | "name" | "json" | "jsonb" | "uuid" | "xml" => {
            Type::String
        }
        "numeric" => return numeric(settings, modifier),
        "money" => return Kind::Money,
        "bytea" => return Kind::Hex,
        "date" => return Kind::Date,
        "time" | "timetz" => return Kind::Time,
        "timestamp" => return Kind::Timestamp(Clock::Local),
        "timestamptz" => return Kind::Timestamp(Clock::Utc),
        _ => return Kind::Unsupported,
    })
}

fn numeric(settings: &Settings, modifier: i32) -> Kind {
    let (precision, scale) = match (modifier - 4, settings.text(NUMERIC_UNCONSTRAINED)) {
        // The scale is a signed number of 11 bits.
        (bits @ 0.., _) => (bits.unsigned_abs() >> 16, ((bits & 0x7ff) ^ 0x400) - 0x400),
        (_, "double") => return Kind::Plain(Type::Float64),
        (_, "string") => return Kind::Plain(Type::String),
        _ => (0, 0),
    };
    let by_precision = settings.flag(NUMERIC_BY_PRECISION).then_some("precision_only");
    let digits = precision + scale.min(0).unsigned_abs();
    Kind::Plain(match (settings.get(NUMERIC).or(by_precision).unwrap_or("none"), scale) {
        ("best_fit_eager_double", 1..) => Type::Float64,
        _ if digits > INTEGER_DIGITS_MAX => return Kind::Decimal { precision, scale },
        ("best_fit", 1..) => Type::Float64,
        ("precision_only", 0) | ("best_fit" | "best_fit_eager_double", _) => match digits {
            0..=2 => Type::Int8,
            3..=4 => Type::Int16,
            5..=9 => Type::Int32,
            _ => Type::Int64,
        },
        _ => return Kind::Decimal { precision, scale },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::tests::settings;

    #[test]
    fn numerics_map_by_precision_and_scale() {
        for (mapping, precision, scale, expected) in [
            ("none", 4, 0, None),
            ("precision_only", 2, 0, Some(Type::Int8)),
            ("precision_only", 18, 0, Some(Type::Int64)),
            ("precision_only", 5, 2, None),
            ("best_fit", 9, 0, Some(Type::Int32)),
            ("best_fit", 2, -2, Some(Type::Int16)),
            ("best_fit", 18, 2, Some(Type::Float64)),
            ("best_fit", 19, 2, None),
            ("best_fit_eager_double", 30, 2, Some(Type::Float64)),
            ("best_fit_eager_double", 19, 0, None),
        ] {
            let modifier = (((precision as i32) << 16) | (scale & 0x7ff)) + 4;
            let expected = expected.map_or(Kind::Decimal { precision, scale }, Kind::Plain);
            assert_eq!(numeric(&settings(&[("numeric.mapping", mapping)]), modifier), expected);
        }
    }
}
