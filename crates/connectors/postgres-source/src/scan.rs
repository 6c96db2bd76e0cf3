//! Reads the captured tables for a comparison with their topics.

use crate::catalog::{Definition, Listed, Streamed};
use crate::coverage::Coverage;
use crate::position::{Position, Stored};
use crate::settings::{Config, SnapshotMode};
use crate::structure::Structures;
use crate::task::Task;
use crate::types::Types;
use crate::{chunks, partitions, rights, snapshot};
use headwater_connector::Difference::{Different, Extra, Missing};
use headwater_connector::internal::TableSchemas;
use headwater_connector::{Batch, Error, ScanContext, ScanTable, Watermark};
use headwater_debezium::scan::{self, Initial};

pub(crate) async fn run(config: &Config, context: &dyn ScanContext) -> Result<Watermark, Error> {
    if config.snapshot == SnapshotMode::InitialOnly {
        return Err(Error::fatal("snapshot.mode=initial_only sends no changes to compare"));
    }
    let coverage = Coverage::load(context.offset(&config.partition()).await?.as_ref())?;
    let task = Task::new(config, context, None)?;
    let mut wire = config.connect().await?;
    wire.query(snapshot::BEGIN).await?;
    let mut wanted = Vec::new();
    for group in partitions::streamed(&mut wire, config).await?.chunks(snapshot::GROUP_TABLES_MAX) {
        let oids: Vec<_> = group.iter().map(|table| table.oid).collect();
        let (definitions, types) = snapshot::define(&task, &mut wire, &oids).await?;
        if context.wants_schemas() {
            let tables = Vec::from_iter(group);
            Structures::read(&mut wire, config, &tables).await?.describe(&task, &tables);
        }
        for (table, definition) in group.iter().zip(definitions) {
            let mut described = describe(config, &coverage, table, &definition);
            described.schemas =
                context.wants_schemas().then(|| schemas(&task, table, definition, &types));
            if context.wants(described) {
                wanted.push(table.clone());
            }
        }
    }
    let (records, _) = snapshot::read(&task, &mut wire, Position::at(0), &wanted).await?;
    context.send(Batch::new(records)).await?;
    let end = chunks::end_of_log(&mut wire).await?;
    Ok(Watermark::new(
        config.partition(),
        move |offset| matches!(Stored::parse(Some(offset)), Ok(Stored::At(at)) if at.commit >= end),
    ))
}

fn schemas(
    task: &Task<'_>,
    table: &Listed,
    definition: Definition,
    types: &Types,
) -> Result<TableSchemas, String> {
    let layout = snapshot::layout(task, table, definition, types).map_err(|it| it.to_string())?;
    let mut schemas = layout.table.schemas([&table.schema, &table.name]);
    let columns = layout.definition.columns.iter().map(|it| &it.attribute);
    let padded = columns.filter(|it| types.is_padded(it.type_oid));
    let names = &task.config.common.field_names;
    schemas.padded.extend(padded.map(|it| names.field(&it.name)));
    Ok(schemas)
}

fn describe(
    config: &Config,
    coverage: &Coverage,
    table: &Listed,
    definition: &Definition,
) -> ScanTable {
    let (common, name) = (&config.common, table.full_name());
    let initial = match config.snapshot {
        SnapshotMode::NoData => Initial::NoSnapshot,
        _ => Initial::Snapshot,
    };
    let mut described = scan::table(common, [&table.schema, &table.name], table.rows, initial);
    described.unreadable = rights::unreadable(config, &[table]).pop();
    for column in definition.columns.iter().filter(|it| it.streamed == Streamed::Generated) {
        let column = format!("{name}.{}", column.attribute.name);
        if common.columns.allows(&column) {
            let reason = format_args!("the changes lack the generated column {column}");
            described = described.expecting(&[Different], reason);
        }
    }
    if coverage.has_gap(&name) {
        let hint = "the table was replaced, renamed, or outside the publication for a while";
        described.hints.extend([Missing, Extra, Different].map(|it| (it, hint.to_owned())));
    }
    described
}
