//! Writes to PostgreSQL.
//!
//! A session keeps no state between transactions: no named statement and no `SET`. So a pooler such as PgBouncer may
//! give each transaction another session.

mod sql;
mod types;

pub(crate) use sql::alteration;

use crate::column_type::{ColumnType, Declaration};
use crate::config::Config;
use crate::constraints::{Constraint, Kind};
use crate::database::{
    ColumnTypes, Constraints, Database, Failure, IDLE_SECONDS_MAX, TableName, fields,
};
use crate::layout::Column;
use crate::rows::{Row, Rows, Run, cells};
use crate::text;
use bytes::{BufMut, BytesMut};
use futures_util::future::maybe_done;
use futures_util::{FutureExt, TryStreamExt};
use headwater_connector::{Error, async_trait};
use headwater_formats::Value;
use headwater_postgres::{Target, classify, quote_name, quote_text};
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use tokio_postgres::types::{IsNull, ToSql, Type, to_sql_checked};
use tokio_postgres::{Client, SimpleQueryMessage};

/// A statement takes no further row once it has this size.
const STATEMENT_BYTES_MAX: usize = 8 << 20;
/// The count of statements that wait for their answers.
const IN_FLIGHT_MAX: usize = 64;

/// The tasks take it for DDL. It ends with the transaction.
const LOCK: &str = "SELECT pg_advisory_xact_lock(hashtext('headwater'))";

pub(crate) struct Postgres {
    client: Client,
    config: Arc<Config>,
    /// The quoted name of the role.
    user: String,
    /// The statement that sets `currentSchema` for one transaction, if the URL has that option.
    search_path: String,
}

impl Postgres {
    pub async fn connect(target: &Target, config: Arc<Config>) -> Result<Self, Error> {
        // PostgreSQL reads the sign in `GMT+2` the other way round than Java.
        if config.zone.contains(['+', '-']) && !config.zone.contains('/') {
            return Err(Error::fatal(
                "the time zone is an offset: give a name such as Europe/Paris",
            ));
        }
        let schemas = config.url.option("currentSchema").filter(|it| !it.is_empty());
        // Unlike `SET`, this takes the whole list as one text. It returns no row.
        let set = |it| format!("SELECT WHERE set_config('search_path', {it}, true) IS NULL;");
        let search_path = schemas.map(quote_text).map(set).unwrap_or_default();
        let (client, user) = (target.connect().await?, quote_name(&target.user));
        let mut this = Self { client, config, user, search_path };
        // This checks the time zone.
        this.begin(Constraints::AsDeclared).await?;
        this.end("ROLLBACK").await?;
        Ok(this)
    }

    fn failure(&self, error: &tokio_postgres::Error) -> Failure {
        let Some(of_server) = error.as_db_error() else { return classify(error).into() };
        let state = of_server.code().code();
        // Two rows of one key, bad values, constraints, a view's check, a limit, and a trigger's RAISE.
        let is_of_row = matches!(state.get(..2), Some("21" | "22" | "23" | "44"))
            // A server that has run out of transaction ids names a limit too.
            || (state.starts_with("54") && !of_server.routine().is_some_and(|it| it.starts_with("GetNew")))
            || state == "P0001"
            // Without a position in the statement, this is the syntax of a value, such as an hstore.
            || (state == "42601" && of_server.position().is_none());
        let of_row =
            || Failure::of_row(&self.config, of_server.message(), format_args!("SQLSTATE {state}"));
        match state {
            // PostgreSQL 18 has its own code for a foreign key with `RESTRICT`.
            "23001" | "23503" => of_row().of_constraint(true, of_server.constraint()),
            "23505" => of_row().of_constraint(false, of_server.constraint()),
            _ if is_of_row => of_row(),
            "42501" => Failure::Denied(classify(error)),
            "42P10" => Failure::Task(Error::fatal(format_args!(
                "{}: give the table a primary key of the key's fields",
                classify(error)
            ))),
            _ => classify(error).into(),
        }
    }

    /// Runs statements as one transaction of their own.
    async fn query_alone(&mut self, sql: &str) -> Result<Vec<Vec<String>>, Failure> {
        self.query(&format!("{}{sql}", self.search_path)).await
    }

    /// Runs DDL while no other task does, because `IF NOT EXISTS` fails in a race.
    async fn define(&mut self, ddl: &str) -> Result<(), Failure> {
        self.query_alone(&format!("{LOCK}; SET LOCAL client_min_messages = warning; {ddl}"))
            .await
            .map(drop)
    }
}

#[async_trait]
impl Database for Postgres {
    async fn query(&mut self, sql: &str) -> Result<Vec<Vec<String>>, Failure> {
        let messages = self.client.simple_query(sql).await.map_err(|it| self.failure(&it))?;
        let rows = messages.into_iter().filter_map(|message| {
            let SimpleQueryMessage::Row(row) = message else { return None };
            let cell = |place| row.try_get(place).ok().flatten().unwrap_or_default().to_owned();
            Some((0..row.len()).map(cell).collect())
        });
        Ok(rows.collect())
    }

    async fn begin(&mut self, constraints: Constraints) -> Result<(), Failure> {
        let (zone, search_path) = (quote_text(&self.config.zone), &self.search_path);
        let mut sql = format!(
            "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL timezone = {zone}; SET LOCAL client_min_messages = warning; \
             {search_path} SET LOCAL idle_in_transaction_session_timeout = '{IDLE_SECONDS_MAX}s'"
        );
        if constraints == Constraints::Immediate {
            sql += "; SET CONSTRAINTS ALL IMMEDIATE";
        }
        self.client.batch_execute(&sql).await.map_err(|error| classify(&error).into())
    }

    async fn end(&mut self, statement: &str) -> Result<(), Failure> {
        self.query(statement).await.map(drop)
    }

    fn write_cell(&self, column: &Column, value: &Value, out: &mut Vec<u8>) -> Result<(), String> {
        let start = out.len();
        column.write(&self.config, value, out)?;
        if out.get(start..).is_some_and(|text| text.contains(&0)) {
            return Err("PostgreSQL cannot store the character NUL in a text".to_owned());
        }
        Ok(())
    }

    /// It does not wait for one answer before it sends the next statement.
    async fn send(&mut self, rows: &Rows, part: &[Row]) -> Result<(), Failure> {
        let (mut part, mut waiting) = (part, VecDeque::new());
        loop {
            while waiting.len() < IN_FLIGHT_MAX
                && let Some(run) = rows.next_run(&mut part, STATEMENT_BYTES_MAX)
            {
                let request = execute(&self.client, sql::statement(&run), arrays(&run));
                let mut request = Box::pin(maybe_done(request));
                // The first poll puts the request into the connection's queue, which fixes the order.
                request.as_mut().now_or_never();
                waiting.push_back(request);
            }
            let Some(mut request) = waiting.pop_front() else { return Ok(()) };
            request.as_mut().await;
            request.as_mut().take_output().transpose().map_err(|it| self.failure(&it))?;
        }
    }

    async fn columns(&mut self, table: &TableName) -> Result<Option<ColumnTypes>, Failure> {
        let table = format!("to_regclass({})", quote_text(&table.to_string()));
        if self.query_alone(&format!("SELECT WHERE {table} IS NOT NULL")).await?.is_empty() {
            return Ok(None);
        }
        // The recursion goes through domains and arrays to the type of a single value.
        let is_wrapper = "(typtype = 'd' OR typcategory = 'A' AND typelem <> 0)";
        let query = format!(
            "WITH RECURSIVE c(name, type, modifier, array_type) AS (
                SELECT attname::text, atttypid, atttypmod, NULL::text FROM pg_attribute
                WHERE attrelid = {table} AND attnum > 0 AND NOT attisdropped
                UNION ALL SELECT name, CASE typtype WHEN 'd' THEN typbasetype ELSE typelem END,
                    greatest(modifier, typtypmod),
                    coalesce(array_type, CASE WHEN typtype <> 'd' THEN format_type(type, -1) END)
                FROM c JOIN pg_type t ON t.oid = type AND {is_wrapper})
            SELECT name, array_type, format_type(type, -1), format_type(type, modifier), typcategory,
                type = atttypid, atthasdef, attnotnull AND attidentity = '' AND NOT EXISTS (
                    SELECT FROM pg_index WHERE indrelid = attrelid AND indisprimary AND attnum = ANY (indkey)),
                (SELECT format(' COLLATE %s.%I', collnamespace::regnamespace, collname)
                    FROM pg_collation l WHERE l.oid = attcollation AND l.oid <> typcollation)
            FROM c JOIN pg_type t ON t.oid = type AND NOT {is_wrapper}
            JOIN pg_attribute ON attrelid = {table} AND attname = name"
        );
        let mut types = ColumnTypes::new();
        for row in self.query_alone(&query).await? {
            let [
                column,
                array,
                item,
                declared,
                category,
                is_plain,
                has_default,
                is_relaxable,
                collation,
            ] = fields(row)?;
            let mut declaration = Declaration {
                column: column.clone(),
                is_relaxable: is_relaxable == "t",
                has_default: has_default == "t",
                attributes: Some(collation),
                ..Declaration::default()
            };
            // An array keeps its type, and so does a domain, whose constraints would be lost.
            if is_plain == "t" {
                declaration.capacity = types::capacity(&item, &declared);
            }
            let (class, is_array) = (types::class(&item, &declared, &category), !array.is_empty());
            let (name, declared) =
                if is_array { (array, declared + "[]") } else { (item, declared) };
            types.insert(column, ColumnType { class, is_array, name, declared, declaration });
        }
        Ok(Some(types))
    }

    async fn constraints(&mut self, table: &TableName) -> Result<Vec<Constraint>, Failure> {
        let own = format!("to_regclass({})", quote_text(&table.to_string()));
        let query = format!(
            "SELECT CASE conrelid WHEN {own} THEN 'foreign' ELSE 'referring' END, conname, conrelid::regclass, '',
                format('ALTER TABLE %s DROP CONSTRAINT %I', conrelid::regclass, conname)
            FROM pg_constraint WHERE contype = 'f' AND conparentid = 0 AND {own} IN (conrelid, confrelid)
                AND current_setting('session_replication_role') <> 'replica'
            UNION ALL SELECT CASE WHEN indisprimary THEN 'primary' END, relname, indrelid::regclass,
                (SELECT string_agg(attname, E'\\n') FROM pg_attribute
                    WHERE attrelid = indrelid AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1])),
                CASE WHEN EXISTS (SELECT FROM pg_constraint WHERE conindid = indexrelid AND contype = 'u')
                    THEN format('ALTER TABLE %s DROP CONSTRAINT %I', indrelid::regclass, relname)
                    ELSE format('DROP INDEX %s', indexrelid::regclass) END
            FROM pg_index JOIN pg_class c ON c.oid = indexrelid WHERE indrelid = {own} AND indisunique"
        );
        let mut all = Vec::new();
        for row in self.query_alone(&query).await? {
            let [kind, name, table, columns, removal] = fields(row)?;
            let columns = columns.lines().map(str::to_owned).collect();
            let kind = match kind.as_str() {
                "foreign" => Kind::Foreign,
                "referring" => Kind::Referring,
                kind => Kind::Unique { is_primary: kind == "primary", columns },
            };
            all.push(Constraint { name, table, kind, removal });
        }
        Ok(all)
    }

    fn definition(&self, column: &Column) -> Result<String, String> {
        let (mut definition, form) = types::new_type(&column.schema, &self.config)?;
        if let Some(default) = column.schema.default_value() {
            let text = text::of(&form, default)?;
            if text.contains('\0') {
                return Err("its default has the character NUL".to_owned());
            }
            definition += &format!(" DEFAULT {}", quote_text(&text));
        }
        if column.is_required(&self.config) {
            definition += " NOT NULL";
        }
        Ok(definition)
    }

    async fn create(&mut self, table: &TableName, definitions: &str) -> Result<(), Failure> {
        self.define(&format!("CREATE TABLE IF NOT EXISTS {table} ({definitions})")).await
    }

    async fn add_columns(&mut self, table: &TableName, columns: &[String]) -> Result<(), Failure> {
        let add = "ADD COLUMN IF NOT EXISTS";
        self.define(&format!("ALTER TABLE {table} {add} {}", columns.join(&format!(", {add} "))))
            .await
    }

    async fn lock_tables(&mut self) -> Result<(), Failure> {
        self.begin(Constraints::AsDeclared).await?;
        self.query(LOCK).await.map(drop)
    }

    /// After an error this rolls back.
    async fn unlock_tables(&mut self) -> Result<(), Failure> {
        self.end("COMMIT").await
    }

    async fn alter(&mut self, statement: &str) -> Result<(), Failure> {
        self.query(statement).await.map(drop)
    }

    async fn missing_grants(
        &mut self,
        table: &TableName,
        permissions: &[&str],
    ) -> Result<Vec<String>, Failure> {
        let (name, list) = (quote_text(&table.to_string()), permissions.join(","));
        let query = format!(
            "SELECT p FROM unnest('{{{list}}}'::text[]) p WHERE NOT CASE WHEN p IN ('DELETE', 'TRUNCATE')
             THEN has_table_privilege({name}, p) ELSE has_any_column_privilege({name}, p) END"
        );
        let missing = self.query_alone(&query).await?.into_iter().flatten();
        Ok(missing.map(|it| format!("GRANT {it} ON {table} TO {}", self.user)).collect())
    }

    async fn creation_fix(&mut self, table: &TableName) -> Result<Option<String>, Failure> {
        let named = table.parts.iter().rev().nth(1).map_or("NULL".to_owned(), |it| quote_text(it));
        let query = format!(
            "SELECT s, (SELECT has_schema_privilege(oid, 'CREATE') FROM pg_namespace WHERE nspname = s)
             FROM coalesce({named}, current_schema()::text, 'public') s"
        );
        let [schema, is_allowed] = fields(self.query_alone(&query).await?.concat())?;
        let schema = quote_name(&schema);
        Ok(match is_allowed.as_str() {
            "t" => None,
            "f" => Some(format!("GRANT CREATE ON SCHEMA {schema} TO {}", self.user)),
            _ => Some(format!("CREATE SCHEMA {schema}")),
        })
    }
}

async fn execute(
    client: &Client,
    statement: String,
    arrays: Vec<(Texts, Type)>,
) -> Result<(), tokio_postgres::Error> {
    let mut answer = pin!(client.query_typed_raw(&statement, arrays).await?);
    while answer.try_next().await?.is_some() {}
    Ok(())
}

/// One parameter for each column.
fn arrays(run: &Run<'_>) -> Vec<(Texts, Type)> {
    let empty = |_| (Texts { count: run.rows.len(), items: Vec::new() }, Type::TEXT_ARRAY);
    let mut arrays: Vec<_> = run.plan.columns.iter().map(empty).collect();
    for row in &run.rows {
        for ((array, _), cell) in arrays.iter_mut().zip(cells(row)) {
            array.items.put_i32(cell.map_or(-1, |it| i32::try_from(it.len()).unwrap_or(i32::MAX)));
            array.items.put_slice(cell.unwrap_or_default());
        }
    }
    arrays
}

/// A parameter of the type `text[]`.
#[derive(Debug)]
struct Texts {
    count: usize,
    /// In PostgreSQL's binary format.
    items: Vec<u8>,
}

impl ToSql for Texts {
    fn to_sql(
        &self,
        _: &Type,
        out: &mut BytesMut,
    ) -> Result<IsNull, Box<dyn std::error::Error + Sync + Send>> {
        // The dimensions, whether nulls may occur, the items' type, the length and the first index.
        for number in [1, 1, Type::TEXT.oid(), u32::try_from(self.count)?, 1] {
            out.put_u32(number);
        }
        out.put_slice(&self.items);
        Ok(IsNull::No)
    }

    fn accepts(kind: &Type) -> bool {
        *kind == Type::TEXT_ARRAY
    }

    to_sql_checked!();
}
