//! Turns a task's records into the rows of their tables.

use super::Task;
use super::replay::loaded;
use crate::config::check_name;
use crate::item::{Item, TopicRow};
use crate::table::{Fit, Table};
use headwater_connector::{Error, Record, TopicPartition};
use std::borrow::Borrow;
use std::sync::Arc;

impl Task {
    fn route(&mut self, record: &Record) -> Result<(), String> {
        let config = &self.shared.config;
        // The last record's list serves again, unless it has lost a table.
        if !config.is_routed() && self.targets.len() == config.tables.len() {
            return Ok(());
        }
        self.targets.clear();
        if !config.is_routed() {
            self.targets.extend(config.tables.iter().map(|it| Arc::clone(&it.0)));
            return Ok(());
        }
        let value = Item::row(record, config.rules).text_at(&config.route, config.rules);
        let Some(value) = value.map_err(|it| it.to_string())? else { return Ok(()) };
        if config.tables.is_empty() {
            let name = value.to_lowercase();
            check_name(&name)?;
            self.targets.push(name.into());
        }
        let chosen =
            config.tables.iter().filter(|it| it.1.as_ref().is_some_and(|it| it.matches(&value)));
        self.targets.extend(chosen.map(|it| Arc::clone(&it.0)));
        Ok(())
    }

    /// Adds the parts that only a topic's table has.
    fn completed<'a>(&self, item: Item<'a>) -> Item<'a> {
        let Item::Envelope(record, _) = item else { return item };
        let origin = record.origin.as_ref();
        let generation = origin.and_then(|it| self.generation(it.partition, it.offset));
        let has_key = !record.decoded_key.value.is_null();
        Item::Envelope(record, generation.map(|generation| TopicRow { generation, has_key }))
    }

    /// Makes a record that does not fit the table's schema its current row. `later` has the rest of the batch.
    async fn evolve(
        &mut self,
        name: &str,
        item: Item<'_>,
        later: &[impl Borrow<Record> + Sync],
    ) -> Fit {
        let rules = self.shared.config.rules;
        let Some(keyless) = item.without_key() else { return self.fit(name, item, later).await };
        let (table, mut refusal) = (loaded(&mut self.tables, name)?, None);
        if table.may_add_key_column() && table.check_evolution(item, rules).is_ok() {
            let Err(reason) = self.fit(name, item, later).await? else { return Ok(Ok(())) };
            refusal = Some(reason);
        }
        let outcome = self.fit(name, keyless, later).await?;
        let table = loaded(&mut self.tables, name)?;
        if let (Ok(()), Some(reason)) = (&outcome, refusal) {
            table.pause_key_columns(&reason);
        }
        // The key may fit, if only the value lacked a column.
        Ok(outcome
            .and_then(|()| table.encode(item, rules).or_else(|_| table.encode(keyless, rules))))
    }

    /// Makes `item` the current row, and changes the schema if it must.
    async fn fit(
        &mut self,
        name: &str,
        item: Item<'_>,
        later: &[impl Borrow<Record> + Sync],
    ) -> Fit {
        let (rules, table) = (self.shared.config.rules, loaded(&mut self.tables, name)?);
        if table.encode(item, rules).is_ok() {
            return Ok(Ok(()));
        } else if let Err(reason) = table.check_evolution(item, rules) {
            return Ok(Err(reason));
        }
        // The later records of a route may be for other tables.
        let later = if self.shared.config.is_routed() { &[] } else { later };
        let later = later.iter().map(|it| self.completed(Item::row(it.borrow(), rules)));
        let later = Vec::from_iter(later.filter(|it| !it.is_null()));
        loaded(&mut self.tables, name)?.evolve(&self.shared, item, &later).await
    }

    /// Loads or creates a table that the task does not have.
    pub(super) async fn provide(&mut self, name: &Arc<str>, item: Item<'_>) -> Fit {
        if !self.tables.contains_key(name) {
            self.load(name).await?;
        }
        let is_missing = |task: &Self| !matches!(task.tables.get(name), Some(Some(_)));
        if is_missing(self) && self.shared.config.creates {
            let item = self.completed(item);
            let mut created = Table::create(&self.shared, name, item).await;
            if let (Ok(Err(_)), Some(item)) = (&created, item.without_key()) {
                created = Table::create(&self.shared, name, item).await;
            }
            // Another task may have created it from a better record.
            self.load(name).await?;
            if is_missing(self) {
                let lost = || Error::transient(format_args!("the new table {name} is missing"));
                return created?.err().map(Err).ok_or_else(lost);
            }
        }
        Ok(Ok(()))
    }

    /// Writes a record to all its tables, or to none.
    ///
    /// `later` has the rest of the batch.
    pub(super) async fn write(
        &mut self,
        record: &Record,
        key: &TopicPartition,
        offset: i64,
        later: &[Record],
    ) -> Fit {
        let rules = self.shared.config.rules;
        if record.value.value.is_null() && !rules.has_envelope {
            self.context.progress.count_dropped(1, "a tombstone is ignored");
            return Ok(Ok(()));
        } else if let Err(reason) = self.route(record) {
            return Ok(Err(reason));
        } else if self.targets.is_empty() {
            self.context.progress.count_dropped(1, "the route field chooses no table");
        }
        let (item, mut index) = (self.completed(Item::row(record, rules)), 0);
        let rejected = |name: &str, reason: String| Ok(Err(format!("table {name}: {reason}")));
        while let Some(name) = self.targets.get(index) {
            let Some(Some(table)) = self.tables.get_mut(name) else {
                let name = Arc::clone(name);
                if let Err(reason) = Box::pin(self.provide(&name, item)).await? {
                    return rejected(&name, reason);
                } else if !matches!(self.tables.get(&name), Some(Some(_))) {
                    self.context.progress.count_dropped(1, "the route field names a missing table");
                    self.targets.remove(index);
                }
                continue;
            };
            if table.floors.get(key).is_some_and(|floor| offset < *floor) {
                self.targets.remove(index);
                continue;
            }
            let table = match table.encode(item, rules) {
                Ok(()) => table,
                Err(reason) if !rules.evolves => return rejected(name, reason),
                Err(_) => {
                    let name = Arc::clone(name);
                    if let Err(reason) = Box::pin(self.evolve(&name, item, later)).await? {
                        return rejected(&name, reason);
                    }
                    loaded(&mut self.tables, &name)?
                }
            };
            // The last table takes the row at once, which saves a second lookup.
            if index + 1 == self.targets.len() {
                if table.push() {
                    Box::pin(table.settle(&self.shared)).await?;
                }
                break;
            }
            index += 1;
        }
        for name in self.targets.iter().take(index) {
            if let Some(Some(table)) = self.tables.get_mut(name)
                && table.push()
            {
                Box::pin(table.settle(&self.shared)).await?;
            }
        }
        Ok(Ok(()))
    }

    /// Adds a record that the task has passed earlier. `later` has the rest of the batch.
    pub(super) async fn add_row(&mut self, name: &str, record: &Record, later: &[&Record]) -> Fit {
        let rules = self.shared.config.rules;
        let item = self.completed(Item::row(record, rules));
        let mut outcome = loaded(&mut self.tables, name)?.encode(item, rules);
        if outcome.is_err() && rules.evolves {
            outcome = self.evolve(name, item, later).await?;
        }
        let table = loaded(&mut self.tables, name)?;
        if outcome.is_ok() && table.push() {
            table.settle(&self.shared).await?;
        }
        self.share.set(table.memory_bytes);
        while self.share.is_over() && table.shed(&self.shared).await? {
            self.share.set(table.memory_bytes);
        }
        Ok(outcome)
    }

    /// Sets the facts that describe the columns.
    pub(super) fn show_columns(&self) {
        if self.shared.config.topic_id.is_some() {
            let fact = self.tables.values().flatten().find_map(Table::current_rows);
            self.context.progress.set("current_rows", fact.cloned());
        }
    }
}
