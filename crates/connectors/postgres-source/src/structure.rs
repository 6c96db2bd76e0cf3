//! The part of an audit that finds the changes for which the log has no complete rows.
//!
//! It reads the catalog without a lock. It reads a table only after DDL, to learn whether that has met any row.

use crate::catalog::{self, Listed, Streamed, named, oid_array};
use crate::fingerprint::{Column, Inner, Leaf, Structure, Suspect};
use crate::labels::{Label, Labels};
use crate::settings::{Config, SnapshotMode};
use crate::task::Task;
use crate::wire::Wire;
use headwater_connector::{Error, Json};
use headwater_debezium::gaps::Cause;
use headwater_debezium::hiding::Names;
use headwater_postgres::{quote_name, quote_text};
use std::collections::{BTreeMap, BTreeSet};

/// The stream stands still during a query of a table's rows.
const LIMITS: &str = "set local lock_timeout = '1s'; set local statement_timeout = '2s'; set local row_security = off";

/// The status names so many columns of the type `char(n)`.
const PADDED_MAX: usize = 1_000;

/// The captured tables as they are now.
#[derive(Default)]
pub(crate) struct Structures {
    by_oid: BTreeMap<u32, Structure>,
    /// The tables whose records have a key that is unique only at the end of a statement or a transaction.
    deferrable: BTreeSet<u32>,
    /// The tables for which `message.key.columns` may give two rows one key.
    ambiguous: BTreeSet<u32>,
    /// By the OID of their enum.
    labels: BTreeMap<u32, Vec<Label>>,
}

impl Structures {
    /// `wire` has an open transaction.
    pub(crate) async fn read(
        wire: &mut Wire,
        config: &Config,
        tables: &[&Listed],
    ) -> Result<Self, Error> {
        let (mut own, oids) = (Self::default(), oid_array(tables.iter().map(|it| &it.oid)));
        let sql = format!(
            "select t.oid, case when not a.attisdropped then a.attname end, a.atttypid, a.atttypmod, a.atthasmissing, \
                a.atthasdef or a.attnotnull, a.attidentity <> '' or a.attgenerated = 's', a.attstorage <> 'p', \
                a.xmin, array_position(key.numbers, a.attnum), not key.is_immediate, \
                a.attgenerated = '' and coalesce((select a.attnum = any (i.indkey) from pg_index i \
                    join pg_class c on c.oid = i.indrelid where i.indrelid = t.oid and case c.relreplident \
                        when 'd' then i.indisprimary when 'i' then i.indisreplident end limit 1), true) \
            from unnest({oids}) t (oid) {} join pg_attribute a on a.attrelid = t.oid and a.attnum > 0 \
            order by a.attnum",
            catalog::KEY_JOIN
        );
        let mut keys = BTreeMap::<u32, BTreeMap<u32, String>>::new();
        for row in wire.query(&sql).await? {
            let (oid, name) = (row.parse(0)?, row.text(1).to_owned());
            if let Ok(place) = row.parse(9) {
                keys.entry(oid).or_default().insert(place, name.clone());
                own.deferrable.extend(row.flag(10).then_some(oid));
            }
            own.by_oid.entry(oid).or_default().columns.push(Column {
                name,
                type_oid: row.parse(2)?,
                modifier: row.parse(3)?,
                has_missing: row.flag(4),
                has_default_or_not_null: row.flag(5),
                is_generated: row.flag(6),
                may_be_large: row.flag(7),
                is_in_deletes: row.flag(11),
                inner: None,
                xid: row.parse(8)?,
            });
        }
        own.read_inner_types(wire, &oids).await?;
        for table in tables {
            let Some(now) = own.by_oid.get_mut(&table.oid) else { continue };
            let names = now.columns.iter().map(|it| it.name.as_str());
            let names: Vec<_> = names.filter(|it| !it.is_empty()).collect();
            let custom = config.common.custom_key(&table.full_name(), &names);
            let unique = Vec::from_iter(keys.remove(&table.oid).unwrap_or_default().into_values());
            now.key = if custom.is_empty() {
                unique.clone()
            } else {
                own.deferrable.remove(&table.oid);
                custom.iter().filter_map(|it| names.get(*it)).map(|it| (*it).to_owned()).collect()
            };
            if unique.is_empty() || !unique.iter().all(|it| now.key.contains(it)) {
                own.ambiguous.insert(table.oid);
            }
            let is_char = |it: &Column| matches!(it.inner, Some(Inner::Char { .. }));
            now.has_trimmed_key = config.trims_chars == Some(true)
                && now.columns.iter().any(|it| is_char(it) && now.key.contains(&it.name));
        }
        own.read_leaves(wire, &oids).await?;
        own.read_missing_of_partitions(wire).await?;
        Ok(own)
    }

    /// Finds the columns with `char(n)` or an enum, and the labels of those enums.
    async fn read_inner_types(&mut self, wire: &mut Wire, oids: &str) -> Result<(), Error> {
        let sql = format!(
            "with recursive used (owner, name, type, modifier, is_array) as (\
                select attrelid, attname, atttypid, atttypmod, false from pg_attribute \
                where attrelid = any ({oids}) and attnum > 0 and not attisdropped \
                union all select owner, name, case typtype when 'd' then typbasetype else typelem end, \
                    greatest(modifier, typtypmod), is_array or typtype <> 'd' \
                from used join pg_type t on t.oid = type where typtype = 'd' or typcategory = 'A') \
            select owner, name, type, typtype = 'e', is_array, modifier = 5 \
            from used join pg_type t on t.oid = type where typtype = 'e' or type = 'pg_catalog.bpchar'::regtype"
        );
        for row in wire.query(&sql).await? {
            let inner = if row.flag(3) {
                self.labels.insert(row.parse(2)?, Vec::new());
                Inner::Enum(row.parse(2)?)
            } else {
                Inner::Char { is_array: row.flag(4), has_one_character: row.flag(5) }
            };
            let columns =
                self.by_oid.get_mut(&row.parse(0)?).into_iter().flat_map(|it| &mut it.columns);
            columns.filter(|it| it.name == row.text(1)).for_each(|it| it.inner = Some(inner));
        }
        if self.labels.is_empty() {
            return Ok(());
        }
        let sql = format!(
            "select enumtypid, oid, enumlabel, xmin from pg_enum where enumtypid = any ({})",
            oid_array(self.labels.keys())
        );
        for row in wire.query(&sql).await? {
            let label =
                Label { oid: row.parse(1)?, text: row.text(2).to_owned(), xid: row.parse(3)? };
            self.labels.entry(row.parse(0)?).or_default().push(label);
        }
        Ok(())
    }

    /// The catalog has the value of a partitioned table's new column only with the partitions.
    async fn read_missing_of_partitions(&mut self, wire: &mut Wire) -> Result<(), Error> {
        let mut roots = BTreeMap::new();
        for (root, now) in &self.by_oid {
            roots.extend(now.leaves.iter().filter(|it| it.oid != *root).map(|it| (it.oid, *root)));
        }
        if roots.is_empty() {
            return Ok(());
        }
        let sql = format!(
            "select attrelid, attname from pg_attribute where atthasmissing and attrelid = any ({})",
            oid_array(roots.keys())
        );
        for row in wire.query(&sql).await? {
            let root = roots.get(&row.parse(0)?).and_then(|it| self.by_oid.get_mut(it));
            for column in root.into_iter().flat_map(|it| &mut it.columns) {
                column.has_missing |= column.name == row.text(1);
            }
        }
        Ok(())
    }

    /// A rewrite rebuilds each index, and little else changes an index's row in the catalog. The statistics stand for
    /// the size of a TOAST table, because asking for that would wait for DDL.
    async fn read_leaves(&mut self, wire: &mut Wire, oids: &str) -> Result<(), Error> {
        let sql = format!(
            "with recursive tree (root, oid, attached) as (select oid, oid, null::xid from unnest({oids}) t (oid) \
                union all select root, inhrelid, i.xmin from tree join pg_inherits i on inhparent = tree.oid \
                    join pg_class p on p.oid = tree.oid and p.relkind = 'p') \
            select root, c.oid, n.nspname, c.relname, c.relfilenode, \
                coalesce((select i.xmin from pg_index x join pg_class i on i.oid = x.indexrelid \
                    where x.indrelid = c.oid order by age(i.xmin) desc limit 1), c.xmin), \
                nullif(attached, (select xmin from pg_type where oid = c.reltype)), \
                c.relreplident <> 'f' and (select reltuples > 0 or pg_stat_get_live_tuples(oid) > 0 \
                    from pg_class where oid = c.reltoastrelid), \
                greatest(c.reltuples::int8, pg_stat_get_live_tuples(c.oid), 0) \
            from tree join pg_class c on c.oid = tree.oid join pg_namespace n on n.oid = c.relnamespace \
            where c.relkind = 'r'"
        );
        for row in wire.query(&sql).await? {
            self.by_oid.entry(row.parse(0)?).or_default().leaves.push(Leaf {
                oid: row.parse(1)?,
                name: (row.text(2).to_owned(), row.text(3).to_owned()),
                file: row.parse(4)?,
                file_xid: row.parse(5)?,
                attach_xid: row.parse(6).ok(),
                has_large_values: row.flag(7),
                rows: row.parse(8)?,
            });
        }
        Ok(())
    }

    /// Names each table's topic to the worker, and shows the columns of the type `char(n)`. Returns a warning about those.
    pub(crate) fn describe(&self, task: &Task<'_>, tables: &[&Listed]) -> Option<String> {
        let (common, mut scalars, mut padded) = (&task.config.common, Vec::new(), Vec::new());
        for table in tables {
            let Some(now) = self.by_oid.get(&table.oid) else { continue };
            let is_whole = now.columns.iter().all(|it| it.is_in_deletes || !now.key.contains(&it.name))
                && !self.ambiguous.contains(&table.oid)
                // Only an older record has the value of a placeholder.
                && large_leaves(task.config, table, now).is_empty()
                && !task.warnings.has_gap(&table.full_name(), Cause::Placeholder);
            let topic = common.topic(&[&table.schema, &table.name]);
            task.context.note_table(&topic, common.needed(now.key.len(), is_whole));
            for Column { name, inner, .. } in &now.columns {
                let Some(Inner::Char { is_array, has_one_character }) = *inner else { continue };
                let full_name = format!("{}.{name}", table.full_name());
                if common.columns.allows(&full_name) || now.key.contains(name) {
                    scalars.extend((!is_array).then(|| (table.full_name(), name.as_str())));
                    padded.extend((!has_one_character).then_some(full_name));
                }
            }
        }
        let mut by_table = BTreeMap::<_, Vec<_>>::new();
        for (table, column) in scalars.into_iter().take(PADDED_MAX) {
            by_table.entry(table).or_default().push(column);
        }
        let by_table = (!by_table.is_empty()).then(|| Json::from_iter(by_table));
        task.context.progress().set("padded_columns", by_table);
        let names = named(padded.iter()).filter(|_| task.config.trims_chars.is_none())?;
        Some(format!(
            "PostgreSQL pads {names} with spaces, so a consumer finds 'a' and 'a  ' different: set \
             char.handling.mode=trimmed, and send a signal for a snapshot, or refill the topic if its key has such a \
             column; char.handling.mode=padded keeps the spaces"
        ))
    }

    /// The names of the tables' columns and keys.
    pub(crate) fn names(&self, tables: &[&Listed]) -> Vec<Names> {
        let names = |table: &&Listed| {
            let now = self.by_oid.get(&table.oid)?;
            let columns = now.columns.iter().map(|it| it.name.clone()).filter(|it| !it.is_empty());
            let table = [table.schema.clone(), table.name.clone()];
            Some(Names { table, columns: columns.collect(), key: now.key.clone() })
        };
        tables.iter().filter_map(names).collect()
    }

    /// The warnings about changes that would not arrive whole.
    pub(crate) fn risks(&self, config: &Config, tables: &[&Listed]) -> Vec<String> {
        let deferrable = tables.iter().filter(|it| self.deferrable.contains(&it.oid));
        let mut warnings = Vec::from_iter(named(deferrable.map(|it| it.full_name())).map(|names| {
            format!(
                "the topic loses rows of {names} when a statement moves one row to the key of another, because the \
                 key is deferrable: create the key without DEFERRABLE, and then send a signal for a snapshot"
            )
        }));
        let mut large = BTreeSet::new();
        for table in tables {
            let Some(now) = self.by_oid.get(&table.oid) else { continue };
            large.extend(large_leaves(config, table, now));
        }
        warnings.extend(named(large.iter()).map(|names| {
            format!(
                "an update of {names} may arrive with a placeholder for a large value that it does not change \
                 (TOAST): run ALTER TABLE ... REPLICA IDENTITY FULL"
            )
        }));
        warnings
    }

    /// Notes the gaps that DDL has caused since the last audit. `newest` is the greatest OID.
    pub(crate) async fn note_gaps(
        &self,
        task: &Task<'_>,
        wire: &mut Wire,
        tables: &[&Listed],
        newest: u32,
    ) -> Result<(), Error> {
        let mut gaps = BTreeMap::new();
        for table in tables {
            let Some(now) = self.by_oid.get(&table.oid) else { continue };
            let mut suspects = task.fingerprints.lock().compare(table.oid, now);
            for column in &now.columns {
                let Some(Inner::Enum(oid)) = column.inner else { continue };
                let (labels, then) =
                    (self.labels.get(&oid).into_iter().flatten(), task.labels.lock());
                let renamed = labels.filter(|it| then.is_renamed(it));
                suspects.extend(renamed.map(|it| Suspect::Label(column, it)));
            }
            for suspect in suspects {
                if matches!(suspect, Suspect::KeyType { is_convertible: true })
                    && task.keys.has(&table.full_name())
                {
                    continue;
                }
                // One statement may attach many partitions or add many columns.
                let gap = (table.full_name(), cause(&suspect, now));
                // The fix for a certain change covers a possible one.
                let is_covered = gap.1 == Cause::Rewrite
                    && [Cause::Key, Cause::Values]
                        .iter()
                        .any(|it| gaps.contains_key(&(gap.0.clone(), *it)));
                if !is_covered
                    && !gaps.contains_key(&gap)
                    && confirm(wire, task.config, table, suspect).await?
                {
                    gaps.insert(gap, now.leaves.iter().map(|it| it.rows).sum::<u64>());
                }
            }
        }
        task.fingerprints.lock().update(&self.by_oid, newest);
        *task.labels.lock() = Labels::new(self.labels.values().flatten());
        let names: BTreeSet<_> = tables.iter().map(|it| it.full_name()).collect();
        task.warnings.retain_gaps(|table| names.contains(table));
        task.keys.trim(names.iter());
        for ((table, cause), rows) in gaps {
            if cause == Cause::Values && task.config.snapshot != SnapshotMode::NoData {
                task.warnings.repair_values(
                    &task.config.common,
                    (&table, rows),
                    &mut task.incremental.lock(),
                );
            } else {
                task.warnings.note_gap(&table, cause);
            }
        }
        Ok(())
    }
}

/// The names of a table's leaves whose updates may have a placeholder.
fn large_leaves(config: &Config, table: &Listed, now: &Structure) -> Vec<String> {
    let leaves = now.leaves.iter().filter(|it| it.has_large_values && !config.common.skips("u"));
    // The catalog does not tell which column is large. With an excluded one, only a change can tell.
    let is_sent =
        |it: &Column| config.common.columns.allows(&format!("{}.{}", table.full_name(), it.name));
    let columns = now.columns.iter().filter(|it| it.may_be_large && !it.name.is_empty());
    let leaves = leaves.filter(|_| columns.clone().all(is_sent));
    leaves.map(|it| format!("{}.{}", it.name.0, it.name.1)).collect()
}

fn cause(suspect: &Suspect<'_>, now: &Structure) -> Cause {
    match suspect {
        Suspect::Key => Cause::Key,
        Suspect::KeyType { .. } => Cause::KeyType,
        // A snapshot would add the new keys to the old ones.
        Suspect::Values(column, _) | Suspect::Label(column, _)
            if now.key.contains(&column.name) =>
        {
            Cause::Key
        }
        Suspect::Values(..) | Suspect::Label(..) => Cause::Values,
        Suspect::Widened(..) => Cause::Rewrite,
        Suspect::RemovedLeaf | Suspect::AttachedLeaf(..) | Suspect::RewrittenLeaf(_) => {
            Cause::Partition
        }
    }
}

/// Asks whether the change has met a row. If the table does not answer, it may have.
async fn confirm(
    wire: &mut Wire,
    config: &Config,
    table: &Listed,
    suspect: Suspect<'_>,
) -> Result<bool, Error> {
    let of_leaf =
        |leaf: &Leaf| format!("{}.{}", quote_name(&leaf.name.0), quote_name(&leaf.name.1));
    let age = |xid: &u32| format!("age('{xid}'::xid)");
    // The age of a frozen row may have wrapped around.
    let has_row = |from: String, age_min: String| {
        format!("exists (select from {from} where age(xmin) not between 0 and {age_min} - 1)")
    };
    let test = match &suspect {
        // A row that was deleted under a new key has left the old one in the topic.
        Suspect::Key | Suspect::KeyType { .. } => {
            format!(
                "pg_relation_size({}) > 0 or exists (select from {})",
                table.oid,
                table.source()
            )
        }
        Suspect::Values(column, _) | Suspect::Widened(column, _) | Suspect::Label(column, _)
            if !config.common.columns.allows(&format!("{}.{}", table.full_name(), column.name)) =>
        {
            return Ok(false);
        }
        Suspect::Label(column, label) => {
            let (value, text) =
                (format!("t.{}", quote_name(&column.name)), quote_text(&label.text));
            // Domains can nest arrays to any depth, and their JSON has each label as one string.
            let string = quote_text(r#""(?:[^"\\]|\\.)*""#);
            let has_label = format!(
                "case when {value}::text not like '%}}' then {value}::text = {text} else to_json({text}::text)::text in \
                    (select (regexp_matches(to_json({value})::text, {string}, 'g'))[1]) end"
            );
            let rows =
                format!("(select xmin from {} t where {has_label}) labelled", table.source());
            has_row(rows, age(&label.xid))
        }
        Suspect::Values(_, xids) | Suspect::Widened(_, xids) => {
            let ages: Vec<_> = xids.iter().map(age).collect();
            has_row(table.source(), format!("least({})", ages.join(", ")))
        }
        Suspect::RemovedLeaf | Suspect::RewrittenLeaf(_) if config.common.skips("d") => {
            return Ok(false);
        }
        Suspect::RemovedLeaf => return Ok(true),
        Suspect::AttachedLeaf(leaf, xid) => has_row(of_leaf(leaf), age(xid)),
        Suspect::RewrittenLeaf(leaf) => {
            format!("not {}", has_row(of_leaf(leaf), format!("{} + 1", age(&leaf.file_xid))))
        }
    };
    let Ok(rows) = wire.try_query(&format!("{LIMITS}; select {test}")).await? else {
        return Ok(true);
    };
    let has_met = rows.iter().any(|row| row.flag(0));
    match suspect {
        // The definition would wait for a locked table without a limit, so it comes last.
        Suspect::Values(column, _) | Suspect::Widened(column, _) | Suspect::Label(column, _)
            if has_met =>
        {
            let known = catalog::definition(wire, config, table.oid).await?.columns;
            Ok(known
                .iter()
                .all(|it| it.attribute.name != column.name || it.streamed == Streamed::Yes))
        }
        _ => Ok(has_met),
    }
}
