//! Reads tables and their columns from `information_schema`, as they are now.

use crate::name::Name;
use crate::schema::{Schema, Table};
use crate::settings::{Config, is_system};
use crate::sql::{Declared, Dialect, Index, Literal, Parser, Part, Type};
use crate::task::Task;
use headwater_mysql::{Fault, Row, Session};
use std::collections::{BTreeMap, BTreeSet};

/// One query asks about no more tables.
const NAMES_MAX: usize = 250;
/// A start reads no more definitions of uncaptured tables. A migration may rename such a table to a captured name.
const UNCAPTURED_MAX: usize = 2000;

pub(crate) struct Listed {
    pub name: Name,
    pub has_transactions: bool,
}

const BASE_TABLES: &str = "information_schema.tables where table_type in ('BASE TABLE', 'SYSTEM VERSIONED') \
    and table_schema <> 'performance_schema'";

async fn visible(session: &mut Session) -> Result<Vec<Listed>, Fault> {
    let sql = format!(
        "select table_schema, table_name, engine in (select engine from information_schema.engines \
         where transactions = 'YES') from {BASE_TABLES}"
    );
    let listed = |row: &Row| Listed { name: name(row), has_transactions: row.number(2) == 1 };
    let mut tables: Vec<_> = session.query(&sql).await?.iter().map(listed).collect();
    tables.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(tables)
}

fn name(row: &Row) -> Name {
    Name::new(row.text(0), row.text(1))
}

/// The captured tables that the user can see, by name.
pub(crate) async fn tables(session: &mut Session, config: &Config) -> Result<Vec<Listed>, Fault> {
    let mut tables = visible(session).await?;
    tables.retain(|it| config.captures(&it.name));
    Ok(tables)
}

/// The estimated rows of one table.
pub(crate) async fn estimate(session: &mut Session, name: &Name) -> Result<u64, Fault> {
    let sql = "select cast(coalesce(max(table_rows), 0) as char) from information_schema.tables \
        where table_schema = ? and table_name = ?";
    let mut rows = session.select(sql, &[name.database.as_str(), name.table.as_str()]).await?;
    let mut estimate = 0;
    while let Some(row) = rows.next().await?.map(Row::new) {
        estimate = row.number(0);
    }
    Ok(estimate)
}

/// The estimated rows of each table. The server may have to open each table for it.
pub(crate) async fn estimates(session: &mut Session) -> Result<BTreeMap<Name, u64>, Fault> {
    let sql = format!("select table_schema, table_name, table_rows from {BASE_TABLES}");
    Ok(session.query(&sql).await?.iter().map(|row| (name(row), row.number(2))).collect())
}

/// All databases, and the tables of those in which the connector reads one.
pub(crate) async fn schema(task: &Task<'_>, session: &mut Session) -> Result<Schema, Fault> {
    let names: Vec<_> = visible(session).await?.into_iter().map(|it| it.name).collect();
    let (mut wanted, others): (Vec<_>, Vec<_>) = names.iter().partition(|it| task.config.reads(it));
    let read: BTreeSet<_> = wanted.iter().map(|it| it.database.as_str()).collect();
    let filled: BTreeSet<_> = names.iter().map(|it| it.database.as_str()).collect();
    let others: Vec<_> = others.into_iter().filter(|it| read.contains(&*it.database)).collect();
    wanted.extend(others.iter().take(UNCAPTURED_MAX));
    wanted.sort();
    let mut schema = define(task, session, &wanted).await?;
    others.iter().skip(UNCAPTURED_MAX).for_each(|it| schema.forget(it));
    let sql = "select schema_name, default_character_set_name from information_schema.schemata";
    for row in session.query(sql).await? {
        let database = row.text(0);
        if read.contains(database) || !is_system(database) {
            let is_listed = read.contains(database) || !filled.contains(database);
            schema.set_database(database, row.get(1), is_listed);
        }
    }
    Ok(schema)
}

/// The definitions of tables, whose names are sorted. A table that is gone or hidden from the user is unknown.
pub(crate) async fn define(
    task: &Task<'_>,
    session: &mut Session,
    names: &[&Name],
) -> Result<Schema, Fault> {
    let mut schema = task.server.empty_schema();
    let dialect = Dialect { is_mariadb: task.server.is_mariadb, sql_mode: 0 };
    names.iter().for_each(|it| schema.forget(it));
    for names in names.chunk_by(|a, b| a.database == b.database).flat_map(|it| it.chunks(NAMES_MAX))
    {
        let columns = "column_name, column_type, is_nullable, column_default, extra, character_set_name, \
            column_comment, column_key, generation_expression, ordinal_position from information_schema.columns";
        let indexes = "index_name, non_unique, column_name, sub_part, index_type, seq_in_index \
            from information_schema.statistics";
        let options = "table_collation, table_type from information_schema.tables";
        let mut columns = by_table(session, columns, names).await?;
        let mut indexes = by_table(session, indexes, names).await?;
        for (name, options) in by_table(session, options, names).await? {
            let (Some(options), Some(columns)) = (options.first(), columns.remove(&name)) else {
                continue;
            };
            let indexes = indexes.remove(&name).unwrap_or_default();
            schema.set_table(&name, Some(&table(options, columns, &indexes, dialect)));
        }
    }
    Ok(schema)
}

/// The rows of a view for tables of one database. The first two columns are the table's name.
async fn by_table(
    session: &mut Session,
    view: &str,
    names: &[&Name],
) -> Result<BTreeMap<Name, Vec<Row>>, Fault> {
    let marks = vec!["?"; names.len()].join(", ");
    let sql = format!(
        "select table_schema, table_name, {view} where table_schema = ? and table_name in ({marks})"
    );
    let database = names.first().map(|it| it.database.as_str());
    let texts: Vec<_> = database.into_iter().chain(names.iter().map(|it| &*it.table)).collect();
    let (mut rows, mut tables) = (session.select(&sql, &texts).await?, BTreeMap::new());
    while let Some(row) = rows.next().await?.map(Row::new) {
        tables.entry(name(&row)).or_insert_with(Vec::new).push(row);
    }
    Ok(tables)
}

fn table(options: &Row, mut columns: Vec<Row>, parts: &[Row], dialect: Dialect) -> Table {
    columns.sort_by_key(|row| row.number(11));
    let mut indexes = Vec::<Index>::new();
    for first in parts.iter().filter(|row| row.number(7) == 1) {
        let mut rows: Vec<_> = parts.iter().filter(|row| row.text(2) == first.text(2)).collect();
        rows.sort_by_key(|row| row.number(7));
        // A column that is hidden from the user counts as an expression.
        let part = |row: &&Row| Part {
            column: match columns.iter().any(|it| it.text(2) == row.text(4)) {
                true => row.text(4).to_owned(),
                false => String::new(),
            },
            prefix: row.text(5).parse().ok(),
        };
        indexes.push(Index {
            name: first.text(2).to_owned(),
            parts: rows.iter().map(part).collect(),
            is_unique: first.number(3) == 0,
            is_hashed: dialect.is_mariadb && first.text(6) == "HASH",
        });
    }
    // The view has no order, but the server marks the columns of the index that it takes as the key.
    let key: Vec<_> =
        columns.iter().filter(|it| it.text(9) == "PRI").map(|it| it.text(2)).collect();
    indexes.sort_by_key(|it| {
        it.parts.len() != key.len() || it.parts.iter().any(|it| !key.contains(&&*it.column))
    });
    Table {
        columns: columns.iter().map(|it| column(it, dialect)).collect(),
        indexes,
        charset: options.get(2).and_then(|it| it.split('_').next()).map(str::to_owned),
        is_versioned: options.text(3) == "SYSTEM VERSIONED",
    }
}

fn column(row: &Row, dialect: Dialect) -> Declared {
    let mut kind = Parser::new(row.text(3), dialect).kind().unwrap_or(Type::UNKNOWN);
    kind.charset = kind.is_text().then(|| row.get(7).unwrap_or("binary").to_owned());
    Declared {
        name: row.text(2).to_owned(),
        is_optional: row.text(4) == "YES",
        default: row.get(5).and_then(|given| default(given, row.text(6), &kind, dialect)),
        comment: row.get(8).filter(|it| !it.is_empty()).map(str::to_owned),
        is_row_end: row.text(10) == "ROW END",
        kind,
    }
}

/// MariaDB shows a default as SQL. MySQL shows most constants as plain text, and marks an expression.
fn default(given: &str, extra: &str, kind: &Type, dialect: Dialect) -> Option<Literal> {
    let is_sql = match kind.name {
        _ if dialect.is_mariadb => true,
        "datetime" | "timestamp" if given.starts_with("CURRENT_TIMESTAMP") => true,
        _ if extra.contains("DEFAULT_GENERATED") => return None,
        "binary" | "varbinary" => given.starts_with("0x"),
        name => name == "bit",
    };
    if !is_sql {
        return Some(Literal::Text(given.to_owned()));
    }
    let mut parser = Parser::new(given, dialect);
    parser.default()?.filter(|_| parser.is_at_end())
}
