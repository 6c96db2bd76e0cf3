//! Notes a gap for each statement that changes a captured table's rows without an event for them.

use crate::column::{Definition, Kind};
use crate::name::Name;
use crate::schema::Alteration;
use crate::session::Spare;
use crate::settings::SnapshotMode;
use crate::sql::{Clause, Ddl, Dialect, Parser};
use crate::tables::Tables;
use crate::task::Task;
use crate::{cascades, catalog};
use headwater_connector::{Error, Json};
use headwater_debezium::gaps::{Cause, load_field};
use headwater_debezium::key_hashes;
use headwater_debezium::keys::is_convertible;
use std::collections::{BTreeMap, BTreeSet};

/// The offset's member. It is JSON in a text: the version, and then the dropped names.
const MEMBER: &str = "headwater_dropped";
const VERSION: u64 = 1;
/// The offset has only the newest names.
const DROPPED_MAX: usize = 100;
/// The task knows of no more tables that they are empty.
const EMPTY_MAX: usize = 10_000;
/// gh-ost and pt-online-schema-change give their copies of `t` names such as `_t_gho`.
const COPY_SUFFIXES: [&str; 4] = ["gho", "del", "new", "old"];

/// The definitions of the captured tables that a statement names, before it.
pub(crate) type Before = BTreeMap<Name, Definition>;

#[derive(Default)]
pub(crate) struct Gaps {
    /// The full names of dropped tables and columns. A new one of that name would find old records in the topic.
    dropped: Vec<String>,
    /// The tables that were created in this run, and have had no row.
    empty: BTreeSet<Name>,
    /// The tables whose values the last statement has changed, with their estimated rows. The stream sends them again.
    pub outdated: Vec<(String, u64)>,
}

impl Gaps {
    pub(crate) fn load(offset: Option<&Json>) -> Result<Self, Error> {
        let parse = |text: &str| {
            let list: Json = text.parse().ok()?;
            let (_, names) = list.as_array()?.split_first().filter(|it| *it.0 == VERSION)?;
            names.iter().map(|it| it.as_str().map(str::to_owned)).collect::<Option<Vec<_>>>()
        };
        let dropped = load_field(offset, MEMBER, parse)?.unwrap_or_default();
        Ok(Self { dropped, ..Self::default() })
    }

    /// Adds the task's gaps, its keys' schemas and the dropped names to an offset.
    pub(crate) fn store(&self, task: &Task<'_>, offset: &mut Json) {
        task.warnings.store_gaps(offset);
        task.keys.store(offset);
        key_hashes::store(&task.config.common, offset);
        if let Some(members) = offset.as_object_mut().filter(|_| !self.dropped.is_empty()) {
            let names = self.dropped.iter().map(|it| Json::from(it.as_str()));
            let list = Json::from_iter([VERSION.into()].into_iter().chain(names));
            members.insert(MEMBER.to_owned(), list.to_string().into());
        }
    }

    /// The log has a row of the table.
    pub(crate) fn note_row(&mut self, name: &Name) {
        self.empty.remove(name);
    }

    /// The task skips a `TRUNCATE`.
    pub(crate) fn truncate(&self, task: &Task<'_>, name: &Name) {
        if !task.config.common.skips("d") {
            self.note(task, name, Cause::Truncate);
        }
    }

    /// `tables` has applied the statement.
    pub(crate) async fn ddl(
        &mut self,
        task: &Task<'_>,
        spare: &mut Spare,
        (sql, ddl): (&str, &Ddl),
        (before, tables): (&Before, &Tables),
    ) -> Result<(), Error> {
        let fold = |name: &Name| task.server.fold(name);
        match ddl {
            Ddl::Create { name, is_conditional, .. } => {
                let name = fold(name);
                if *is_conditional && before.contains_key(&name) {
                    return Ok(());
                }
                before.keys().filter(|it| **it == name).for_each(|it| self.drop_table(task, it));
                if self.take_dropped(&name.to_string()) {
                    self.note(task, &name, Cause::Replaced);
                } else if tables.definition(task, &name).is_some()
                    && task.config.captures(&name)
                    && self.empty.len() < EMPTY_MAX
                {
                    self.empty.insert(name);
                }
            }
            Ddl::Alter(name, clauses) => {
                let name = fold(name);
                for clause in clauses {
                    let other = match clause {
                        Clause::MovesRows(other) => other.as_ref(),
                        Clause::OtherTable(other) => Some(other),
                        _ => continue,
                    };
                    for name in other.map(fold).iter().chain([&name]) {
                        self.empty.remove(name);
                        self.note(task, name, Cause::Partition);
                    }
                }
                if let (Some(before), Some(after)) =
                    (before.get(&name), tables.definition(task, &name))
                {
                    self.alter(task, spare, &name, Alteration { before, after: &after, clauses })
                        .await?;
                }
            }
            Ddl::Drop(_) => before.keys().for_each(|it| self.drop_table(task, it)),
            Ddl::Rename(_) | Ddl::Unknown(_) => {}
        }
        let pairs = ddl.renamed_tables().into_iter().map(|(from, to)| (fold(from), fold(to)));
        let pairs: Vec<_> = pairs.collect();
        self.rename(task, spare, pairs, (before, tables)).await?;
        let parser = Parser::new(sql, Dialect::default());
        if parser.has_cascade()
            && let Some(name) = ddl.names().first().map(fold).filter(|it| task.config.captures(it))
        {
            // Some servers ignore `REFERENCES` in the declaration of a column.
            match parser.has("foreign") {
                true => cascades::note(task, &[&name]),
                false => cascades::check(task, spare.get(task).await?, &name).await?,
            }
        }
        Ok(())
    }

    async fn alter(
        &mut self,
        task: &Task<'_>,
        spare: &mut Spare,
        name: &Name,
        alteration: Alteration<'_>,
    ) -> Result<(), Error> {
        if self.empty.contains(name) {
            return Ok(());
        }
        let (common, full) = (&task.config.common, |column: &str| format!("{name}.{column}"));
        let [old_key, new_key] = [alteration.before, alteration.after].map(|definition| {
            let key = task.key(name, definition);
            Vec::from_iter(key.iter().filter_map(|it| definition.columns.get(*it)))
        });
        let schema = |kind: &Kind| kind.schema(task.config).ok()?.build().ok();
        let has_same_names =
            old_key.iter().map(|it| &it.name).eq(new_key.iter().map(|it| &it.name));
        let stays_in_partition = task.keys.has(&name.to_string());
        let has_new_type = old_key.iter().zip(&new_key).any(|(old, new)| {
            match (schema(&old.kind), schema(&new.kind)) {
                (Some(old), Some(new)) if stays_in_partition => !is_convertible(&old, &new),
                (old, new) => old != new,
            }
        });
        // A row that was deleted under the new key has left the old one in the topic.
        if !has_same_names && (!old_key.is_empty() || has_rows(task, spare, name).await?) {
            self.note(task, name, Cause::Key);
        } else if has_new_type {
            self.note(task, name, Cause::KeyType);
        }
        let changed = alteration.changed_columns(|it| self.dropped.contains(&full(it)));
        // A snapshot would add the new keys to the old ones.
        if has_same_names && new_key.iter().any(|it| changed.contains(&it.name.as_str())) {
            if !has_new_type {
                self.note(task, name, Cause::Key);
            }
        } else if changed.into_iter().any(|it| common.columns.allows(&full(it)))
            && has_rows(task, spare, name).await?
        {
            use SnapshotMode::{Always, Initial, WhenNeeded};
            if matches!(task.config.snapshot, Always | Initial | WhenNeeded) {
                let rows = catalog::estimate(spare.get(task).await?, name).await?;
                self.outdated.push((name.to_string(), rows));
            } else {
                self.note(task, name, Cause::Values);
            }
        }
        alteration.dropped_columns().for_each(|it| self.remember(full(it)));
        Ok(())
    }

    async fn rename(
        &mut self,
        task: &Task<'_>,
        spare: &mut Spare,
        pairs: Vec<(Name, Name)>,
        (before, tables): (&Before, &Tables),
    ) -> Result<(), Error> {
        // Each table's last name with its first one.
        let mut moves = BTreeMap::new();
        for (from, to) in pairs {
            let first = moves.remove(&from).unwrap_or(from);
            moves.insert(to, first);
        }
        for (name, first) in moves.iter().filter(|it| it.0 != it.1 && task.config.captures(it.0)) {
            if is_copy(first, name) && before.contains_key(name) {
                if let (Some(before), Some(after)) =
                    (before.get(name), tables.definition(task, name))
                {
                    self.alter(
                        task,
                        spare,
                        name,
                        Alteration { before, after: &after, clauses: &[] },
                    )
                    .await?;
                }
            } else if !is_copy(name, first) {
                let has_records = self.take_dropped(&name.to_string())
                    || (before.contains_key(name) && !self.empty.contains(name));
                self.empty.remove(name);
                if has_records
                    || (!self.empty.contains(first) && has_rows(task, spare, name).await?)
                {
                    self.note(task, name, Cause::Replaced);
                }
            }
            cascades::check(task, spare.get(task).await?, name).await?;
        }
        let vacated =
            moves.values().filter(|it| !moves.contains_key(*it) && before.contains_key(*it));
        vacated.for_each(|it| self.drop_table(task, it));
        Ok(())
    }

    /// A dropped table has nothing that could differ from its topic, until its name is used again.
    fn drop_table(&mut self, task: &Task<'_>, name: &Name) {
        let full_name = name.to_string();
        task.warnings.retain_gaps(|it| it != full_name);
        if !self.empty.remove(name) {
            self.remember(full_name);
        }
    }

    fn remember(&mut self, name: String) {
        self.take_dropped(&name);
        self.dropped.push(name);
        self.dropped.drain(..self.dropped.len().saturating_sub(DROPPED_MAX));
    }

    fn take_dropped(&mut self, name: &str) -> bool {
        self.dropped.iter().position(|it| it == name).map(|it| self.dropped.remove(it)).is_some()
    }

    fn note(&self, task: &Task<'_>, name: &Name, cause: Cause) {
        if task.config.captures(name) && !self.empty.contains(name) {
            task.warnings.note_gap(&name.to_string(), cause);
        }
    }
}

/// The definitions that [`Gaps::ddl`] needs. `names` are those of the statement.
pub(crate) fn before(task: &Task<'_>, tables: &Tables, names: &[Name]) -> Before {
    let names = names.iter().flat_map(|it| tables.covered(it));
    let captured = names.filter(|it| task.config.captures(it));
    captured
        .filter_map(|it| tables.definition(task, &it).map(|definition| (it, definition)))
        .collect()
}

fn is_copy(copy: &Name, of: &Name) -> bool {
    COPY_SUFFIXES.iter().any(|it| copy.table == format!("_{}_{it}", of.table))
}

/// The stream waits at most a second for a lock. If the table does not answer, it may have rows.
async fn has_rows(task: &Task<'_>, spare: &mut Spare, name: &Name) -> Result<bool, Error> {
    let select = match task.server.is_mariadb {
        true => "set statement lock_wait_timeout = 1 for select",
        false => "select /*+ set_var(lock_wait_timeout = 1) */",
    };
    let sql = format!("{select} 1 from {} limit 1", name.quoted());
    match spare.get(task).await?.query(&sql).await {
        Err(fault) if fault.code == 0 => Err(fault.error),
        answer => Ok(answer.map_or(true, |rows| !rows.is_empty())),
    }
}
