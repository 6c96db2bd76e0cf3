//! Reads the captured tables for the checks of `headwater_debezium::hiding`, and follows renamed columns and tables.

use crate::catalog::{self, Listed};
use crate::cell::Cell;
use crate::column::Definition;
use crate::gaps::Before;
use crate::layout::Layout;
use crate::name::Name;
use crate::settings::{Config, SnapshotMode};
use crate::sql::{Clause, Ddl};
use crate::task::Task;
use headwater_connector::{Error, Finding, Json};
use headwater_debezium::hiding::{self, Names, Preview, Unmatched};
use headwater_debezium::incremental::Incremental;
use headwater_debezium::mask::can_truncate;
use headwater_mysql::Session;

/// The masks and lists of columns that would not hide what they name.
pub(crate) async fn validate(
    session: &mut Session,
    config: &Config,
    tables: &[Listed],
) -> Result<Vec<Finding>, Error> {
    let Some(setting) = config.common.withholding_setting() else { return Ok(Vec::new()) };
    let context = Preview::default();
    let task = Task::new(config, &context, session).await?;
    let (mut findings, mut unmatched) = (Vec::new(), Unmatched::new(&config.common));
    for (name, definition) in define(&task, session, tables).await? {
        for column in &definition.columns {
            let schema = column.kind.schema(config)?.build()?;
            unmatched.see(&format!("{name}.{}", column.name), can_truncate(&schema));
        }
        if let Err(error) = Layout::new(&task, name, &definition) {
            findings.push(Finding::new(setting, error));
        }
    }
    findings.extend(unmatched.findings());
    Ok(findings)
}

/// It must precede the task's first offset.
pub(crate) async fn check_start(
    task: &Task<'_>,
    session: &mut Session,
    (tables, offset): (&[Listed], Option<&Json>),
    snapshots: &mut Incremental<Vec<Cell>>,
) -> Result<(), Error> {
    use SnapshotMode::{Never, NoData};
    let common = &task.config.common;
    if !hiding::needs_check(common, offset) {
        return Ok(());
    }
    let mut names = Vec::new();
    for (name, definition) in define(task, session, tables).await? {
        let columns: Vec<_> = definition.columns.iter().map(|it| it.name.clone()).collect();
        let key =
            task.key(name, &definition).iter().filter_map(|it| columns.get(*it).cloned()).collect();
        names.push(Names { table: [name.database.clone(), name.table.clone()], columns, key });
    }
    let emptied =
        hiding::check_start(common, (task.context, &task.warnings), offset, &names).await?;
    if !matches!(task.config.snapshot, Never | NoData) {
        for table in emptied {
            task.warnings.refill(common, &table, snapshots);
        }
    }
    Ok(())
}

/// Stops before a statement that gives a hidden column a name which the config does not hide.
pub(crate) fn check_renames(config: &Config, ddl: &Ddl) -> Result<(), Error> {
    let (Ddl::Alter(table, clauses), common) = (ddl, &config.common) else { return Ok(()) };
    for clause in clauses {
        let (old, new) = match clause {
            Clause::RenameColumn { old, new, .. } => (old, new),
            Clause::Column { old: Some(old), new, .. } => (old, &new.name),
            _ => continue,
        };
        let (before, after) = (format!("{table}.{old}"), format!("{table}.{new}"));
        if config.captures(table) && common.hides(&before) && !common.hides(&after) {
            return Err(Error::fatal(format!(
                "the config hides {before}, but records would show its values as {after}: write {table}.({old}|{new}) \
                 in column.exclude.list or in the mask"
            )));
        }
    }
    Ok(())
}

/// The same for a statement that renames tables.
pub(crate) fn check_table_renames(
    task: &Task<'_>,
    ddl: &Ddl,
    before: &Before,
) -> Result<(), Error> {
    let (config, common) = (task.config, &task.config.common);
    let renames = ddl.renamed_tables().into_iter();
    let renames: Vec<_> =
        renames.map(|(from, to)| (task.server.fold(from), task.server.fold(to))).collect();
    for (old, definition) in before {
        let new = renames.iter().fold(old, |name, (from, to)| if from == name { to } else { name });
        // An online migration replaces the table, and sets the original aside under an unused name.
        let is_set_aside =
            renames.iter().any(|(_, to)| to == old) && renames.iter().all(|(from, _)| from != new);
        if is_set_aside || !config.captures(new) {
            continue;
        }
        for column in definition.columns.iter().map(|it| &it.name) {
            let (hidden, shown) = (format!("{old}.{column}"), format!("{new}.{column}"));
            if common.hides(&hidden) && !common.hides(&shown) && common.columns.allows(&shown) {
                return Err(Error::fatal(format!(
                    "the config hides {hidden}, but records would show its values as {shown}: write \
                     ({old}|{new}).{column} in column.exclude.list or in the mask"
                )));
            }
        }
    }
    Ok(())
}

async fn define<'a>(
    task: &Task<'_>,
    session: &mut Session,
    tables: &'a [Listed],
) -> Result<Vec<(&'a Name, Definition)>, Error> {
    let names: Vec<_> = tables.iter().map(|it| &it.name).collect();
    let schema = catalog::define(task, session, &names).await?;
    let define = |name| Some((name, schema.table(name)?.resolve(&task.charsets)));
    Ok(names.into_iter().filter_map(define).collect())
}
