//! Sets the task's facts about damage, failed maintenance, and the topic's settings that its table does not follow.

use super::Maintenance;
use super::old_rows::RowRetention;
use crate::config::{Config, TOPIC_PARTITION_BY, TOPIC_RETENTION};
use crate::table::Table;
use headwater_connector::Progress;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) fn report(
    tables: &BTreeMap<Arc<str>, Option<Table>>,
    maintained: &BTreeMap<Arc<str>, Maintenance>,
    config: &Config,
    progress: &Progress,
) {
    if config.topic_id.is_none() {
        return;
    }
    let damages = maintained.values().filter_map(|it| it.damage.warning(&config.topic));
    let failures = maintained.values().filter_map(Maintenance::warning);
    let ignored = tables
        .values()
        .flatten()
        .flat_map(|it| [ignored_retention(it, config), ignored_partitioning(it, config)]);
    let all = Vec::from_iter(damages.chain(failures).chain(ignored.flatten()));
    progress.set("maintenance_warning", (!all.is_empty()).then(|| all.join("; ")));
    let damaged: usize = maintained.values().map(|it| it.damage.count()).sum();
    progress.set("damaged_files", (damaged > 0).then_some(damaged));
}

fn ignored_retention(table: &Table, config: &Config) -> Option<String> {
    let reason = RowRetention::of(config, &table.layout).err()?;
    Some(format!("{TOPIC_RETENTION} removes no rows, because {reason}"))
}

fn ignored_partitioning(table: &Table, config: &Config) -> Option<String> {
    let (wanted, layout) = (config.partitioning(&table.name), &table.layout);
    // An engine may keep a dropped field with the transform `void`.
    let fields = Vec::from_iter(layout.spec.fields.iter().filter(|it| it.transform != "void"));
    let is_same = wanted.len() == fields.len()
        && wanted.iter().zip(fields).all(|(term, field)| {
            let source = layout.leaves.iter().find(|it| it.id == field.source_id);
            term.transform.to_string() == field.transform
                && source.is_some_and(|it| config.rules.is_same(&it.path, &term.column))
        });
    let fix = if table.is_built_in { "rebuild the table" } else { "change them with your engine" };
    (!wanted.is_empty() && !is_same).then(|| {
        format!(
            "{TOPIC_PARTITION_BY} applies only to a new table, so {} keeps its partitions: {fix}, or delete the setting",
            table.name
        )
    })
}
