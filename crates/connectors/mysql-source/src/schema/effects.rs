//! Tells whether `ALTER TABLE` gives existing rows other values.

use crate::cell::Cell;
use crate::column::{Column, Definition, Kind};
use crate::name::is_same;
use crate::sql::Clause;

/// A table before and after the clauses.
pub(crate) struct Alteration<'a> {
    pub before: &'a Definition,
    pub after: &'a Definition,
    pub clauses: &'a [Clause],
}

impl Alteration<'_> {
    /// The columns whose values differ from those in the rows' last records. `was_dropped` knows earlier columns.
    pub(crate) fn changed_columns(&self, was_dropped: impl Fn(&str) -> bool) -> Vec<&str> {
        let is_changed = |column: &&Column| {
            let is_computed =
                |it: &Clause| matches!(it, Clause::Computed(name) if is_same(name, &column.name));
            self.clauses.iter().any(is_computed)
                || match self.source(&column.name) {
                    Some(old) => !keeps_values(&old.kind, &column.kind),
                    None => {
                        !column.is_optional
                            || column.default != Cell::Null
                            || find(self.before, &column.name).is_some()
                            || was_dropped(&column.name)
                    }
                }
        };
        self.after.columns.iter().filter(is_changed).map(|it| it.name.as_str()).collect()
    }

    /// The names that no column has any more.
    pub(crate) fn dropped_columns(&self) -> impl Iterator<Item = &str> {
        let names = self.before.columns.iter().map(|it| it.name.as_str());
        names.filter(|it| find(self.after, it).is_none())
    }

    /// The old column that has this name now.
    fn source(&self, name: &str) -> Option<&Column> {
        let mut source = find(self.before, name);
        for clause in self.clauses {
            let (old, new) = match clause {
                Clause::RenameColumn { old, new, .. } => (old, Some(new)),
                Clause::Column { old: Some(old), new, .. } => (old, Some(&new.name)),
                Clause::DropColumn { name, .. } => (name, None),
                _ => continue,
            };
            match find(self.before, old) {
                Some(column) if new.is_some_and(|it| is_same(it, name)) => return Some(column),
                _ if is_same(old, name) => source = None,
                _ => {}
            }
        }
        source
    }
}

fn find<'a>(definition: &'a Definition, name: &str) -> Option<&'a Column> {
    definition.columns.iter().find(|it| is_same(&it.name, name))
}

/// In its default mode the server rejects a value that is too long or too large, but it rounds fractions.
fn keeps_values(old: &Kind, new: &Kind) -> bool {
    use Kind::{Binary, DateTime, Decimal, Double, Enum, Float, Int, Set, Text, Time, Timestamp};
    match (old, new) {
        // A label matches by the column's collation, so `paid` becomes `PAID`. A set lists its labels in their order.
        (Enum(old), Enum(new) | Set(new)) => !is_renamed(old, new),
        (Set(old), Enum(new) | Set(new)) => {
            let kept = |it: &&String| old.contains(it) && new.contains(it);
            !is_renamed(old, new) && old.iter().filter(kept).eq(new.iter().filter(kept))
        }
        (Int { .. }, Int { .. } | Decimal { .. } | Float { .. } | Double)
        | (Decimal { scale: 0, .. }, Int { .. })
        | (Float { .. }, Double)
        | (Text { .. } | Enum(_) | Set(_), Text { .. })
        | (Binary { .. }, Binary { filled: 0 }) => true,
        (Decimal { scale: old, .. }, Decimal { scale: new, .. }) => old <= new,
        (Time(old), Time(new))
        | (DateTime(old), DateTime(new))
        | (Timestamp(old), Timestamp(new)) => old <= new,
        _ => old == new,
    }
}

/// Whether a new label may have replaced an old one.
fn is_renamed(old: &[String], new: &[String]) -> bool {
    old.iter().any(|it| !new.contains(it)) && new.iter().any(|it| !old.contains(it))
}
