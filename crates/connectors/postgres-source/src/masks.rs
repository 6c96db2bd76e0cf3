//! Reads the captured tables for the checks of `headwater_debezium::hiding`.

use crate::settings::{Config, SnapshotMode};
use crate::structure::Structures;
use crate::task::Task;
use crate::wire::Wire;
use crate::{partitions, snapshot};
use headwater_connector::{Error, Finding, Json};
use headwater_debezium::hiding::{self, Preview, Unmatched};
use headwater_debezium::mask::can_truncate;

/// The masks and lists of columns that would not hide what they name.
pub(crate) async fn validate(wire: &mut Wire, config: &Config) -> Result<Vec<Finding>, Error> {
    let Some(setting) = config.common.withholding_setting() else { return Ok(Vec::new()) };
    let context = Preview::default();
    let task = Task::new(config, &context, None)?;
    let (mut findings, mut unmatched) = (Vec::new(), Unmatched::new(&config.common));
    for group in partitions::streamed(wire, config).await?.chunks(snapshot::GROUP_TABLES_MAX) {
        let oids: Vec<_> = group.iter().map(|table| table.oid).collect();
        let (definitions, types) = snapshot::define(&task, wire, &oids).await?;
        for (table, definition) in group.iter().zip(definitions) {
            for column in definition.columns.iter().map(|it| &it.attribute) {
                let schema =
                    types.kind(config, column.type_oid, column.modifier).schema()?.build()?;
                unmatched
                    .see(&format!("{}.{}", table.full_name(), column.name), can_truncate(&schema));
            }
            if let Err(error) = snapshot::layout(&task, table, definition, &types) {
                findings.push(Finding::new(setting, error));
            }
        }
    }
    findings.extend(unmatched.findings());
    Ok(findings)
}

/// It waits for no lock, and must precede the task's first offset.
pub(crate) async fn check_start(
    task: &Task<'_>,
    wire: &mut Wire,
    offset: Option<&Json>,
) -> Result<(), Error> {
    let (config, common) = (task.config, &task.config.common);
    if !hiding::needs_check(common, offset) {
        return Ok(());
    }
    wire.query(snapshot::BEGIN).await?;
    let tables = partitions::streamed(wire, config).await?;
    let tables: Vec<_> = tables.iter().collect();
    let names = Structures::read(wire, config, &tables).await?.names(&tables);
    wire.query("commit").await?;
    let emptied =
        hiding::check_start(common, (task.context, &task.warnings), offset, &names).await?;
    if config.snapshot != SnapshotMode::NoData {
        for table in emptied {
            task.warnings.refill(common, &table, &mut task.incremental.lock());
        }
    }
    Ok(())
}
