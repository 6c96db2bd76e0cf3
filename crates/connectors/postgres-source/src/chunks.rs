//! Reads one chunk of the snapshot that a signal has asked for.

use crate::catalog::{self, Listed};
use crate::fields::{Cell, malformed};
use crate::layout::Layout;
use crate::position::Lsn;
use crate::task::Task;
use crate::wire::{Answer, Wire};
use crate::{rights, snapshot};
use headwater_connector::{Error, Json, json};
use headwater_debezium::incremental::{Chunk, Request};
use headwater_postgres::{quote_name, quote_text};
use std::collections::BTreeSet;

/// The stream stands still during a chunk, so a chunk does not wait long for a lock.
const BEGIN: &str =
    "begin read only isolation level read committed; set local lock_timeout = '100ms'";

/// The end of the log. The server sends only the part that it has flushed, and on a quiet server the next flush may
/// be far away. A transaction that takes an id brings that flush about with its commit.
const WATERMARK: &str = "select lsn, case when pg_is_in_recovery() then null \
        when lsn > pg_current_wal_flush_lsn() then txid_current() end \
    from (select case when pg_is_in_recovery() then pg_last_wal_replay_lsn() \
        else pg_current_wal_insert_lsn() end offset 0) log (lsn)";

/// The table of a chunk, at the time of its query.
pub(crate) struct Shape {
    pub layout: Layout,
    oid: u32,
    /// The columns that order the rows, and that tell the row of a change.
    pub key: Vec<String>,
}

pub(crate) struct Read {
    pub shape: Shape,
    pub chunk: Chunk<Vec<Cell>>,
    pub cursor: Option<Json>,
    pub watermark: u64,
}

/// `last` is the shape of the chunk before. Its schemas are kept while the table stays the same.
pub(crate) async fn read(
    task: &Task<'_>,
    wire: &mut Wire,
    table: &Listed,
    request: &Request,
    last: Option<Shape>,
) -> Result<Read, Error> {
    rights::demand_rows(task, table)?;
    wire.query(BEGIN).await?;
    // The lock keeps DDL away until the watermark.
    let sql = format!("{} select {}::regclass::oid", table.lock(), quote_text(&table.quoted()));
    let oid = wire.row(&sql).await?;
    if oid.parse::<u32>(0)? != table.oid {
        return Err(Error::transient("another table has taken its name"));
    }
    let definition = catalog::definition(wire, task.config, table.oid).await?;
    let layout = match last.filter(|it| it.oid == table.oid && it.layout.definition == definition) {
        Some(last) if last.layout.table.name == request.table => last.layout,
        _ => {
            let oids = definition.columns.iter().map(|it| it.attribute.type_oid).collect();
            let types = catalog::types(wire, oids).await?;
            snapshot::layout(task, table, definition, &types)?
        }
    };
    let shape = Shape { layout, oid: table.oid, key: key(wire, table.oid).await? };
    let mut chunk = Chunk::new(request);
    chunk.has_secret_order =
        shape.key.iter().any(|it| task.config.common.withholds(&format!("{}.{it}", request.table)));
    let cursor = shape.fill(task, wire, table, request, &mut chunk).await?;
    let watermark = end_of_log(wire).await?;
    Ok(Read { shape, chunk, cursor, watermark })
}

/// Ends the transaction. Returns a position after each visible change, which the stream reaches soon.
pub(crate) async fn end_of_log(wire: &mut Wire) -> Result<u64, Error> {
    let sql = format!("set local synchronous_commit = local; {WATERMARK}; commit");
    Ok(wire.row(&sql).await?.parse::<Lsn>(0)?.0)
}

/// The log has the replica identity of each changed row, so that index comes first.
async fn key(wire: &mut Wire, table: u32) -> Result<Vec<String>, Error> {
    let sql = format!(
        "with key as (select numbers from pg_index i, \
                lateral (select (string_to_array(i.indkey::text, ' ')::int2[])[1:i.indnkeyatts]) k (numbers) \
            where i.indrelid = {table} and i.indisunique and i.indisvalid and i.indpred is null \
                and i.indexprs is null and not exists (select from pg_attribute where attrelid = {table} \
                    and attnum = any (numbers) and (not attnotnull or attgenerated <> '')) \
            order by i.indisreplident desc, i.indisprimary desc, i.indexrelid limit 1) \
        select attname from pg_attribute, key where attrelid = {table} and attnum = any (numbers) \
        order by array_position(numbers, attnum)"
    );
    let key: Vec<_> = wire.query(&sql).await?.iter().map(|row| row.text(0).to_owned()).collect();
    if key.is_empty() {
        return Err(Error::fatal(
            "it needs a primary key or a unique index, on columns that are NOT NULL and not generated",
        ));
    }
    Ok(key)
}

/// The texts of a key's columns, if `cells` has them all.
pub(crate) fn key_texts<'a>(
    key: &[String],
    layout: &Layout,
    cells: &'a [Cell],
) -> Option<Vec<&'a str>> {
    key.iter().map(|name| cells.get(layout.place(name)?)?.text()).collect()
}

/// No text of PostgreSQL has a zero.
pub(crate) fn key_bytes(texts: &[&str]) -> Vec<u8> {
    texts.join("\0").into_bytes()
}

pub(crate) fn size(cells: &[Cell]) -> usize {
    size_of_val(cells) + cells.iter().filter_map(Cell::text).map(str::len).sum::<usize>()
}

impl Shape {
    /// Returns the cursor after the chunk, unless the table ends with it.
    async fn fill(
        &self,
        task: &Task<'_>,
        wire: &mut Wire,
        table: &Listed,
        request: &Request,
        chunk: &mut Chunk<Vec<Cell>>,
    ) -> Result<Option<Json>, Error> {
        let key: Vec<_> = self.key.iter().map(|name| quote_name(name)).collect();
        let order = key.join(", ");
        let (columns, from) = self.origin(task, table);
        // A cursor says nothing about another table or another key, so the snapshot then starts again.
        let attributes = self.layout.definition.columns.iter().map(|it| &it.attribute);
        let types = attributes.filter(|it| self.key.contains(&it.name));
        let of = json!([self.oid, self.key, types.map(|it| it.type_oid).collect::<Vec<_>>()]);
        let cursor = request.cursor.as_ref().filter(|cursor| cursor.get("of") == Some(&of));
        let last = match cursor.and_then(|cursor| cursor.get("last")) {
            Some(last) => last.clone(),
            None => {
                let down = key.join(" desc, ");
                let sql = format!("select {order} from {from} order by {down} desc limit 1");
                let Some(row) = wire.query(&sql).await?.pop() else { return Ok(None) };
                row.0.iter().map(Cell::text).collect()
            }
        };
        let mut tests = vec![format!("({order}) <= ({})", literals(&last))];
        let after = cursor.and_then(|cursor| cursor.get("after"));
        tests.extend(after.map(|after| format!("({order}) > ({})", literals(after))));
        // The line ends, because the condition may end with a comment.
        tests.extend(request.condition.iter().map(|condition| format!("({condition}\n)")));
        let (tests, limit) = (tests.join(" and "), request.rows_max);
        let sql =
            format!("select {columns} from {from} where {tests} order by {order} limit {limit}");
        wire.start_single(&sql).await?;
        let Answer::Columns(answered) = wire.answer().await? else { return Err(malformed()) };
        let places: Vec<_> = answered.iter().map(|name| self.layout.place(name)).collect();
        let mut next = None;
        loop {
            let row = match wire.answer().await? {
                Answer::Row(..) if chunk.is_full() => continue,
                Answer::Row(row, _) => row,
                Answer::End => return Ok(next),
                _ => return Err(malformed()),
            };
            let cells = self.layout.arrange(row, &places);
            let texts = key_texts(&self.key, &self.layout, &cells)
                .ok_or_else(|| Error::fatal("its query gives a row without a key"))?;
            chunk.push(key_bytes(&texts), cells.clone(), size(&cells));
            if chunk.is_full() {
                next = Some(json!({"of": of, "after": texts, "last": last}));
            }
        }
    }

    /// The columns to select, and the text after `FROM`.
    fn origin(&self, task: &Task<'_>, table: &Listed) -> (String, String) {
        if let Some(query) = task.config.common.snapshot_query(&table.full_name()) {
            let query = query.trim_end().trim_end_matches(';');
            return ("*".to_owned(), format!("({query}\n) {}", quote_name(&table.name)));
        }
        let names = self.layout.columns().chain(self.key.iter().map(String::as_str));
        let names: Vec<_> = names.collect::<BTreeSet<_>>().into_iter().map(quote_name).collect();
        let (names, source, alias) = (names.join(", "), table.source(), quote_name(&table.name));
        let from = match &self.layout.definition.filter {
            Some(filter) => format!("(select {names} from {source} where {filter}) {alias}"),
            None => source,
        };
        (names, from)
    }
}

fn literals(texts: &Json) -> String {
    let texts = texts.as_array().into_iter().flatten();
    texts.map(|text| quote_text(text.as_str().unwrap_or_default())).collect::<Vec<_>>().join(", ")
}
