//! Finds a column of today's schema in a file with an older one, by field ids, and translates its levels.

use parquet::basic::Repetition;
use parquet::schema::types::Type;
use std::collections::BTreeMap;

/// A field on the way from the row to a column. The repeated group of a list or a map has no id.
#[derive(Clone, Copy)]
pub(super) struct Step {
    id: Option<i32>,
    repetition: Repetition,
}

/// The columns of a Parquet schema.
#[derive(Default)]
pub(super) struct Columns {
    pub paths: Vec<Vec<Step>>,
    /// The first column of each field.
    by_id: BTreeMap<i32, usize>,
}

/// The way to read one column from an older file.
pub(super) struct Mapping {
    /// The file's column. If the file lacks the field, it is a neighbor that shows which parents are null and how long
    /// the lists are.
    pub column: usize,
    pub has_values: bool,
    /// The new definition level for each old one.
    definitions: Vec<i16>,
    /// Entries above this level repeat a list that only the neighbor is in.
    repetition_max: i16,
}

impl Columns {
    pub fn of(schema: &Type) -> Self {
        let mut columns = Self::default();
        columns.visit(schema, &mut Vec::new());
        columns
    }

    fn visit(&mut self, group: &Type, path: &mut Vec<Step>) {
        for field in group.get_fields() {
            let info = field.get_basic_info();
            path.push(Step { id: info.has_id().then(|| info.id()), repetition: info.repetition() });
            if field.is_group() {
                self.visit(field, path);
            } else {
                for id in path.iter().filter_map(|it| it.id) {
                    self.by_id.entry(id).or_insert(self.paths.len());
                }
                self.paths.push(path.clone());
            }
            path.pop();
        }
    }

    /// Whether each column is also in `newer`. The sink drops no column, so any other one means damage.
    pub fn are_within(&self, newer: &Self) -> bool {
        let ids = self.paths.iter().map(|it| it.last()?.id);
        ids.enumerate().all(|(index, id)| {
            id.is_some_and(|id| {
                newer.by_id.contains_key(&id) && self.by_id.get(&id) == Some(&index)
            })
        })
    }

    /// Gives `None` if Iceberg allows no such change of a schema.
    pub fn find(&self, wanted: &[Step]) -> Option<Mapping> {
        let nearest = wanted.iter().rev().find_map(|it| self.by_id.get(&it.id?));
        let column = nearest.copied().unwrap_or(0);
        let (mut definitions, mut level, mut repetition_max, mut shared) = (Vec::new(), 0, 0, 0);
        for (old, new) in self.paths.get(column)?.iter().zip(wanted) {
            match (old.repetition, new.repetition) {
                _ if old.id != new.id => break,
                (Repetition::REQUIRED, Repetition::REQUIRED | Repetition::OPTIONAL) => {}
                (Repetition::OPTIONAL, Repetition::OPTIONAL)
                | (Repetition::REPEATED, Repetition::REPEATED) => definitions.push(level),
                _ => return None,
            }
            level += i16::from(new.repetition != Repetition::REQUIRED);
            repetition_max += i16::from(new.repetition == Repetition::REPEATED);
            shared += 1;
        }
        let mut rest = self.paths.get(column)?.iter().skip(shared);
        let missing = wanted.get(shared..)?;
        let is_new = |it: &Step| it.id.is_none_or(|id| !self.by_id.contains_key(&id));
        let fits = match missing.first() {
            Some(first) => first.repetition == Repetition::OPTIONAL && missing.iter().all(is_new),
            None => rest.next().is_none(),
        };
        definitions.push(level);
        definitions.extend(rest.filter(|it| it.repetition != Repetition::REQUIRED).map(|_| level));
        let has_values = missing.is_empty();
        fits.then_some(Mapping { column, has_values, definitions, repetition_max })
    }
}

impl Mapping {
    /// Whether the column is null in each row, so that nothing must be read.
    pub fn is_absent(&self) -> bool {
        !self.has_values && self.definitions.last() == Some(&0)
    }

    /// Gives `None` for a level that the old schema does not have.
    pub fn translate(&self, definitions: &mut Vec<i16>, repetitions: &mut Vec<i16>) -> Option<()> {
        if !self.has_values {
            let mut kept = repetitions.iter().map(|it| *it <= self.repetition_max);
            definitions.retain(|_| kept.next() == Some(true));
            repetitions.retain(|it| *it <= self.repetition_max);
        }
        for level in definitions {
            *level = *self.definitions.get(usize::try_from(*level).ok()?)?;
        }
        Some(())
    }
}
