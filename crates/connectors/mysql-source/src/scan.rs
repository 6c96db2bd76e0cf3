//! Reads the captured tables, so that the worker can compare them with their topics.

use crate::catalog::{self, Listed};
use crate::layout::Layout;
use crate::position::{Place, Position};
use crate::settings::{Config, SnapshotMode};
use crate::task::Task;
use crate::{permissions, snapshot};
use headwater_connector::Difference::{Different, Extra, Missing};
use headwater_connector::{Error, Json, ScanContext, ScanTable, Watermark};
use headwater_debezium::scan::{self, Initial};

pub(crate) async fn run(config: &Config, context: &dyn ScanContext) -> Result<Watermark, Error> {
    let initial = match config.snapshot {
        SnapshotMode::InitialOnly => {
            return Err(Error::fatal(
                "with snapshot.mode=initial_only, no change reaches the topics",
            ));
        }
        SnapshotMode::NoData | SnapshotMode::Never | SnapshotMode::Recovery => Initial::NoSnapshot,
        _ => Initial::Snapshot,
    };
    let mut session = config.connect().await?;
    let task = Task::new(config, context, &mut session).await?;
    let listed = catalog::tables(&mut session, config).await?;
    let estimates = catalog::estimates(&mut session).await?;
    let all: Vec<_> = listed.iter().map(|it| &it.name).collect();
    let denied = permissions::unreadable(&mut session, &all).await?;
    let schema = catalog::define(&task, &mut session, &all).await?;
    let mut names = Vec::new();
    for Listed { name, has_transactions } in &listed {
        let rows = estimates.get(name).copied().unwrap_or_default();
        let mut table = scan::table(&config.common, [&name.database, &name.table], rows, initial);
        let definition = schema.table(name).map(|it| it.resolve(&task.charsets));
        let layout = definition.map(|it| Layout::new(&task, name, &it));
        if context.wants_schemas() {
            table.schemas = layout.as_ref().map(|layout| match layout {
                Ok(layout) => Ok(layout.table.schemas([&name.database, &name.table])),
                Err(error) => Err(error.to_string()),
            });
        }
        if denied.contains(&name) {
            table = table.unreadable("the user lacks the permission SELECT");
        } else if !has_transactions {
            table = table.unreadable("it has no transactions, so a scan would block its writers");
        } else if let Some(Ok(layout)) = layout {
            table = expect_two_forms(table, &layout);
        }
        names.extend(context.wants(table).then_some(name));
    }
    task.server.lift_time_limit(&mut session).await?;
    session.query("set session transaction isolation level read committed, read only").await?;
    let tables = snapshot::Contents { names: &names, schema: &schema, estimates: &estimates };
    let no_offset = Json::Null;
    let records = tables.send(&task, &mut session, &Place::default(), &no_offset).await?;
    task.send(records, no_offset).await?;
    let end = task.server.end(&mut session).await?;
    Ok(Watermark::new(config.partition(), move |offset| {
        Position::parse(offset).is_ok_and(|it| !it.is_in_snapshot && it.has_reached(&end))
    }))
}

/// A topic has such a key in the form of a snapshot or of the log, so no single form of the scan fits all keys.
fn expect_two_forms(table: ScanTable, layout: &Layout) -> ScanTable {
    let Some(column) = layout.key_column_with_two_forms() else { return table };
    table.expecting(
        &[Missing, Extra, Different],
        format_args!("snapshots and changes print the column {column} in different ways"),
    )
}
