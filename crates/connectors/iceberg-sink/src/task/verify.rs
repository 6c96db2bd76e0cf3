//! Runs a verification in a task of its own, while the connector's tasks go on.

use super::Task;
use super::replay::new_token;
use crate::align::key_of;
use crate::commit::Positions;
use crate::gaps::Change;
use crate::offsets::TOKEN_TOPIC;
use crate::table::{Shared, Table};
use crate::verify::{Found, Verification};
use headwater_connector::internal::Verify;
use headwater_connector::{Error, Json, SinkTask, json};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Task {
    /// Compares the table with its topic, stores the gaps, and returns the report.
    pub(super) async fn run_verification(&mut self, options: Verify) -> Result<Json, Error> {
        let source = Arc::clone(
            self.context
                .table_source
                .as_ref()
                .ok_or_else(|| Error::fatal("the table belongs to no topic"))?,
        );
        let mut logs = source.logs().await?;
        self.positions(&Vec::from_iter(logs.keys().map(|it| key_of(&self.shared, *it)))).await?;
        let Some(table) = self.tables.values_mut().flatten().next() else {
            return Err(Error::fatal("the table does not exist yet; it begins with its first row"));
        };
        let (before, mut changes) = (table.coverage(&self.shared)?, Vec::new());
        let mut unread = 0;
        for (&partition, log) in &mut logs {
            let key = key_of(&self.shared, partition);
            let floor = table.floors.get(&key).copied();
            unread += (log.end - log.start.max(floor.unwrap_or(0))).max(0);
            log.end = log.end.min(floor.unwrap_or(0));
            let position = table.base.get(&key).and_then(Option::as_ref);
            let position = position.filter(|it| Some(it.next) == floor);
            if let Some((position, topic_id)) = position.zip(self.shared.config.topic_id.as_ref()) {
                changes.extend(before.overtaken(partition, position, topic_id, log.start));
            }
        }
        // A replay changes the token, and makes this comparison void.
        let token = (TOKEN_TOPIC.into(), 0);
        table.base = Positions::from([(token.clone(), table.offsets()?.get(&token).cloned())]);
        let mut found = Found::default();
        if options.compares {
            let (progress, known) = (&self.context.progress, before.with(&changes));
            found = Verification::new(table, &self.shared, &*source, progress, known, logs)
                .run()
                .await?;
        }
        changes.append(&mut found.changes);
        changes.extend(options.accepts.then_some(Change::Accept));
        if before.with(&changes) != before {
            table.commit(&self.shared, new_token()?, changes, &mut 0).await?;
        }
        // The gaps come first, because only the files' entries tell which rows they had.
        let damaged = BTreeSet::from_iter(found.damaged.iter().map(|it| it.0.location.clone()));
        if options.removes_damaged_files && !damaged.is_empty() {
            table.remove_files(&self.shared, &damaged).await?;
            tracing::warn!(
                table = &*table.name,
                ?damaged,
                "damaged files were taken out of the table"
            );
        }
        report(table, &self.shared, &found, unread)
    }
}

fn report(table: &Table, shared: &Shared, found: &Found, unread: i64) -> Result<Json, Error> {
    let damaged = found.damaged.iter().map(
        |(file, reason)| json!({"location": file.location, "rows": file.rows, "reason": reason}),
    );
    Ok(json!({
        "files": found.files,
        "rows": found.rows,
        "records": found.records,
        "duplicates": found.duplicates,
        "unread": unread,
        "filled": 0,
        "fillable": found.fillable,
        "to_fill": found.to_fill,
        "damaged": Vec::from_iter(damaged),
        "gaps": table.coverage(shared)?.gaps,
    }))
}
