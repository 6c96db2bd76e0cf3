//! Changes a table's schema once for a batch of records, because each change stores a whole schema and ends the open files.

use super::{Fit, KEY_COLUMN_PAUSE, Shared, Table};
use crate::append::{ATTEMPTS_MAX, backoff};
use crate::catalog::Answer;
use crate::evolve::Evolution;
use crate::item::{Item, Rules};
use crate::layout::{Layout, Row};
use crate::metadata::Metadata;
use headwater_connector::{Json, json};
use std::time::Instant;

/// A schema that the table does not have yet.
struct Draft {
    layout: Layout,
    /// The highest id of a field.
    last_id: i32,
}

impl Draft {
    /// The schema that the record needs. A record that would still not fit changes no schema.
    fn new(base: &Layout, mut last_id: i32, item: Item<'_>, rules: Rules) -> Result<Self, String> {
        let mut row = Evolution::widen(base, item, rules).map_err(|it| it.to_string())?;
        // The next record then meets the columns as if the table had them.
        row.assign_ids(&mut last_id);
        let layout = Layout::new(row, 0, base.spec.clone())?.of_table(base.converts, base.changes);
        layout.encode(item, rules, &mut Row::default()).map_err(|it| it.to_string())?;
        Ok(Self { layout, last_id })
    }

    /// Adds the columns of the later records. Gives `None` if `first`, or another record that did fit, would no longer.
    async fn extended(mut self, first: Item<'_>, later: &[Item<'_>], rules: Rules) -> Option<Self> {
        let (mut row, mut fitting) = (Row::default(), vec![first]);
        for item in later {
            if self.layout.encode(*item, rules, &mut row).is_err() {
                let widen = |item| Self::new(&self.layout, self.last_id, item, rules).ok();
                let wider = widen(*item).or_else(|| widen(item.without_key()?));
                tokio::task::yield_now().await;
                let Some(wider) = wider else { continue };
                self = wider;
            }
            // Without exact values, the column of a later record may refuse an earlier one's empty list.
            fitting.extend((!rules.is_exact).then_some(*item));
        }
        fitting.iter().all(|it| self.layout.encode(*it, rules, &mut row).is_ok()).then_some(self)
    }
}

impl Table {
    fn draft(&self, item: Item<'_>, rules: Rules) -> Result<Draft, String> {
        Draft::new(&self.layout, self.metadata.last_column_id, item, rules)
    }

    /// Gives the reason if no change of the schema lets the record fit.
    pub fn check_evolution(&self, item: Item<'_>, rules: Rules) -> Result<(), String> {
        self.draft(item, rules).map(drop)
    }

    pub fn may_add_key_column(&self) -> bool {
        self.key_column_refused.is_none_or(|it| it.elapsed() >= KEY_COLUMN_PAUSE)
    }

    pub fn pause_key_columns(&mut self, reason: &str) {
        if self.key_column_refused.replace(Instant::now()).is_none() {
            let table = &*self.name;
            tracing::warn!(
                table,
                reason,
                "the catalog refuses a key's column, so such rows have only the key's bytes"
            );
        }
    }

    /// Changes the schema for the record and the `later` ones, and makes the record the current row.
    pub async fn evolve(&mut self, shared: &Shared, item: Item<'_>, mut later: &[Item<'_>]) -> Fit {
        let (rules, mut pauses) = (shared.config.rules, backoff());
        self.close_all(shared).await?;
        let mut applied: Option<Draft> = None;
        for _ in 0..ATTEMPTS_MAX {
            self.reload(shared).await?;
            // Each further attempt would add the column again.
            if let Some(column) =
                applied.as_ref().and_then(|it| it.layout.row.lost_doc(&self.layout.row))
            {
                return Err(self.unusable(format_args!(
                    "the catalog dropped the comment of the column {}, which names its field; use a catalog that keeps comments",
                    column.name
                )));
            } else if self.encode(item, rules).is_ok() {
                return Ok(Ok(()));
            }
            let draft = match self.draft(item, rules) {
                Ok(draft) => draft.extended(item, later, rules).await,
                Err(reason) => return Ok(Err(reason)),
            };
            let Some(draft) = draft else {
                later = &[];
                continue;
            };
            match shared.catalog.update(&self.name, &request(&self.metadata, &draft)).await? {
                Answer::Applied(_) => {
                    tracing::info!(table = &*self.name, "the table has a new schema");
                    applied = Some(draft);
                }
                Answer::Conflict => tokio::time::sleep(pauses.next_pause()).await,
                // The catalog may have refused another record's column.
                Answer::Invalid(_) if !later.is_empty() => later = &[],
                Answer::Invalid(error) => return Ok(Err(error.to_string())),
            }
        }
        Err(self.interrupted("its schema keeps changing"))
    }
}

/// The request that makes the draft the table's schema.
fn request(table: &Metadata, draft: &Draft) -> Json {
    let (row, last_id) = (&draft.layout.row, draft.last_id);
    let number = |it: &Json| i32::try_from(it.as_i64()?).ok();
    let newest = table.schemas.iter().filter_map(|it| number(it.get("schema-id")?)).max();
    let identifiers = table.schema().and_then(|it| it.get("identifier-field-ids")?.as_array());
    let identifiers = Vec::from_iter(identifiers.into_iter().flatten().filter_map(number));
    let schema = row.to_schema(newest.unwrap_or(0).saturating_add(1), &identifiers);
    json!({
        "requirements": [
            {"type": "assert-table-uuid", "uuid": table.table_uuid},
            {"type": "assert-current-schema-id", "current-schema-id": table.current_schema_id},
            {"type": "assert-last-assigned-field-id", "last-assigned-field-id": table.last_column_id},
        ],
        "updates": [
            {"action": "add-schema", "schema": schema, "last-column-id": last_id},
            {"action": "set-current-schema", "schema-id": -1},
        ],
    })
}
