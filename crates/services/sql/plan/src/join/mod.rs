//! Joins of streams and tables, from left to right.
//!
//! Each step reads its condition (`condition`), brings equal keys to one partition (`side`), and
//! adds an operator of the crate `streams`. A result's row is the left row and then the right row.
//!
//! The names of the stores and topics of step N begin with `join-N`. A stored query finds its
//! state by these names, so they must not change.

mod condition;
mod key;
mod side;

pub(crate) use self::condition::operands;
use self::condition::{Condition, Method};
use self::side::{Content, Placement, Side};
use crate::data::{Key, Row};
use crate::relation::{Context, Input, Relation};
use crate::{Calculation, Field, FieldKind, Scope};
use headwater_formats::Value;
use headwater_sql_formats::Format;
use headwater_sql_syntax::{Expr, Join, JoinKind, Query, SqlError, SqlType, Within};
use headwater_streams::{DAY, JoinWindow};
use std::time::Duration;

/// The name of a key that no column of a source holds.
const SYNTHETIC_KEY: &str = "ROWKEY";

/// Joins the sources. `inputs` has the source after FROM, and then one for each JOIN.
pub(crate) fn join(
    cx: &Context<'_>,
    inputs: Vec<Input>,
    query: &Query,
) -> Result<Relation, SqlError> {
    let topics = Vec::from_iter(inputs.iter().map(|input| input.source.topic.clone()));
    let mut sides = inputs.into_iter().map(|input| -> Result<Side, SqlError> {
        let is_shared = topics.iter().filter(|topic| **topic == input.source.topic).count() > 1;
        let mut side = Side::new(cx, input)?;
        // If only one side of a self-join moved, a task would read its own records, without watermarks.
        if is_shared {
            side.displace();
        }
        Ok(side)
    });
    let mut left = sides.next().ok_or_else(|| SqlError::new("the query has no source"))??;
    let mut key_type = None;
    for (index, (right, clause)) in sides.zip(&query.joins).enumerate() {
        let right = right?;
        let condition = Condition::read(cx, clause, &left, &right)?;
        if condition.method != Method::Foreign {
            key_type = Some(condition.left.value.ty().clone());
        }
        let merge = Merge { left: left.scope.fields.len(), right: right.scope.fields.len() };
        left = Step { cx, name: format!("join-{}", index + 1), clause, condition, merge }
            .run(left, right)?;
    }
    Ok(finish(left, key_type))
}

/// One JOIN clause.
struct Step<'a> {
    cx: &'a Context<'a>,
    name: String,
    clause: &'a Join,
    condition: Condition,
    merge: Merge,
}

impl Step<'_> {
    fn run(&self, mut left: Side, mut right: Side) -> Result<Side, SqlError> {
        right.take_window(left.window);
        if let Some(conversion) = &self.condition.conversion {
            right.convert_keys(conversion.clone());
        }
        if let Some(key) = self.nullable_key(&left)
            && matches!(self.clause.kind, JoinKind::Inner | JoinKind::Right)
        {
            left.remove_nulls(key);
        }
        self.place(&mut left, &mut right)?;
        left.content = match self.condition.method {
            Method::Streams(within) => self.streams(&left, &right, within),
            Method::Lookup => self.lookup(&left, &right),
            Method::Tables => self.tables(&left, &right),
            Method::Foreign => self.foreign(&left, &right),
        };
        if self.condition.method != Method::Foreign {
            let Condition { left: one, right: other, .. } = &self.condition;
            let mut equals =
                left.keys.pop().filter(|_| one.is_key && !left.is_full).unwrap_or_default();
            equals.push(one.expr.clone());
            if matches!(self.clause.kind, JoinKind::Right | JoinKind::Full) {
                left.nullable_keys.clone_from(&equals);
            }
            if matches!(self.clause.kind, JoinKind::Left | JoinKind::Full) {
                left.nullable_keys.push(other.expr.clone());
            }
            equals.extend(self.condition.conversion.is_none().then(|| other.expr.clone()));
            left.keys = vec![equals];
            left.is_full = self.clause.kind == JoinKind::Full;
        }
        if left.key_format.format == Format::None {
            left.key_format = right.key_format;
        }
        left.scope.fields.extend(right.scope.fields);
        Ok(left)
    }

    /// The left operand, if it stands for the key but can be NULL. Such a row has no partner.
    fn nullable_key(&self, left: &Side) -> Option<Calculation> {
        let Condition { left: one, method, .. } = &self.condition;
        let is_nullable = one.is_key && left.nullable_keys.contains(&one.expr);
        (is_nullable && *method != Method::Foreign).then(|| one.value.clone())
    }

    /// The joiner of a LEFT join with a table.
    fn left_joiner(&self, left: &Side) -> impl Fn(&Row, Option<&Row>) -> Row + use<> {
        let (key, merge) = (self.nullable_key(left), self.merge);
        move |a, b| {
            let has_key = key.as_ref().is_none_or(|key| key.value(&a.0) != Value::Null);
            merge.rows(Some(a), b.filter(|_| has_key))
        }
    }

    /// Moves as few sides as possible, so that one task gets the partners of both.
    fn place(&self, left: &mut Side, right: &mut Side) -> Result<(), SqlError> {
        let Condition { left: one, right: other, method, .. } = &self.condition;
        let [left_name, right_name] = self.names();
        if *method == Method::Foreign {
            // A left row sends its request to the partition of our own bytes of the foreign key.
            right.move_to(self.cx, &right_name, &Placement::Internal, None)?;
            let target = left.placement().cloned().unwrap_or(Placement::Internal);
            return left.move_to(self.cx, &left_name, &target, None);
        }
        if left.partitions != right.partitions
            && self.condition.conversion.is_none()
            && !self.cx.repartitions_sources()?
        {
            // A repartition topic gets as many partitions as the other side needs.
            left.displace();
            left.partitions = None;
        }
        // The stream follows the table. A table that moves could arrive after the rows that need it.
        let stays_left = left.placement().filter(|_| one.is_key && *method != Method::Lookup);
        let stays_right = right.placement().filter(|_| other.is_key);
        let target = stays_left.or(stays_right).cloned().unwrap_or(Placement::Internal);
        if right.must_move(self.cx) {
            // Of two rows with one timestamp, that of the earlier topic comes first. A lookup needs the table's row first.
            right.move_to(self.cx, &right_name, &target, other.new_key())?;
            return left.move_to(self.cx, &left_name, &target, one.new_key());
        }
        left.move_to(self.cx, &left_name, &target, one.new_key())?;
        right.move_to(self.cx, &right_name, &target, other.new_key())
    }

    fn names(&self) -> [String; 2] {
        ["left", "right"].map(|side| format!("{}-{side}", self.name))
    }

    fn streams(&self, left: &Side, right: &Side, within: Within) -> Content {
        let keeps_left = matches!(self.clause.kind, JoinKind::Left | JoinKind::Full);
        // A row with NULL in ON goes around the join, because it would find partners by its key.
        let (left, alone) = match self.nullable_key(left).filter(|_| keeps_left) {
            Some(key) => {
                let (left, alone) =
                    left.stream().split(move |_, row| key.value(&row.0) != Value::Null);
                (left, Some(alone))
            }
            None => (left.stream(), None),
        };
        let (right, merge, name) = (right.stream(), self.merge, &self.name);
        let Within { before_ms, after_ms, grace_ms } = within;
        let window = join_window(before_ms, after_ms, grace_ms);
        let rows = match self.clause.kind {
            JoinKind::Inner => {
                left.join(name, &right, window, move |a, b| merge.rows(Some(a), Some(b)))
            }
            JoinKind::Left => {
                left.left_join(name, &right, window, move |a, b| merge.rows(Some(a), b))
            }
            JoinKind::Right => {
                let window = join_window(after_ms, before_ms, grace_ms);
                right.left_join(name, &left, window, move |b, a| merge.rows(a, Some(b)))
            }
            JoinKind::Full => left.outer_join(name, &right, window, move |a, b| merge.rows(a, b)),
        };
        let rows = match alone {
            Some(alone) => rows.merge(&alone.map_values(move |a| merge.rows(Some(&a), None))),
            None => rows,
        };
        Content::Rows(rows.map_values(Some))
    }

    fn lookup(&self, left: &Side, right: &Side) -> Content {
        let ([_, right_name], merge, joiner) = (self.names(), self.merge, self.left_joiner(left));
        let (left, right) = (left.stream(), right.table(self.cx, &right_name));
        Content::Rows(if self.clause.kind == JoinKind::Left {
            left.left_join_table(&self.name, &right, move |a, b| Some(joiner(a, b)))
        } else {
            left.join_table(&self.name, &right, move |a, b| Some(merge.rows(Some(a), Some(b))))
        })
    }

    fn tables(&self, left: &Side, right: &Side) -> Content {
        let ([left_name, right_name], merge) = (self.names(), self.merge);
        let joiner = self.left_joiner(left);
        let (left, right) = (left.table(self.cx, &left_name), right.table(self.cx, &right_name));
        Content::Table(match self.clause.kind {
            JoinKind::Inner => left.join(&right, move |a, b| merge.rows(Some(a), Some(b))),
            JoinKind::Left => left.left_join(&right, joiner),
            JoinKind::Right => right.left_join(&left, move |b, a| merge.rows(a, Some(b))),
            JoinKind::Full => left.outer_join(&right, move |a, b| merge.rows(a, b)),
        })
    }

    fn foreign(&self, left: &Side, right: &Side) -> Content {
        let ([left_name, right_name], merge) = (self.names(), self.merge);
        let (left, right) = (left.table(self.cx, &left_name), right.table(self.cx, &right_name));
        let (store, value) = (self.cx.store(&self.name), self.condition.left.value.clone());
        let select =
            move |row: &Row| Some(Key::new(vec![value.value(&row.0)])).filter(|key| !key.is_null());
        Content::Table(if self.clause.kind == JoinKind::Left {
            left.left_join_foreign(store, &right, select, move |a, b| merge.rows(Some(a), b))
        } else {
            left.join_foreign(store, &right, select, move |a, b| merge.rows(Some(a), Some(b)))
        })
    }
}

/// The counts of the fields of both sides.
#[derive(Clone, Copy)]
struct Merge {
    left: usize,
    right: usize,
}

impl Merge {
    /// An absent side has NULL in each field.
    fn rows(self, left: Option<&Row>, right: Option<&Row>) -> Row {
        let mut values = Vec::with_capacity(self.left + self.right);
        for (row, end) in [(left, self.left), (right, self.left + self.right)] {
            values.extend_from_slice(row.map_or(&[], |row| &row.0));
            values.resize(end, Value::Null);
        }
        Row(values)
    }
}

/// Without GRACE PERIOD, a join keeps rows for a day, and emits a row without a partner at once.
fn join_window(before_ms: i64, after_ms: i64, grace_ms: Option<i64>) -> JoinWindow {
    let [before, after] = [before_ms, after_ms].map(|ms| Duration::from_millis(ms.unsigned_abs()));
    let window = JoinWindow::of(before).after(after);
    match grace_ms {
        // A store that keeps rows for 0 ms could not even join rows of the same time.
        Some(0) if before.is_zero() && after.is_zero() => window.grace(Duration::from_millis(1)),
        Some(ms) => window.grace(Duration::from_millis(ms.unsigned_abs())),
        None => window.grace(DAY.saturating_sub(before + after)).eager(),
    }
}

/// Finds the columns that hold the key, and adds one if there is none.
fn finish(side: Side, key_type: Option<SqlType>) -> Relation {
    let mut rows = side.rows();
    let placed_by = match side.placement() {
        Some(Placement::Topic(source)) => Some(source.key_format.clone()),
        Some(Placement::Internal) | None => None,
    };
    let Side { kind, mut scope, keys, is_full, key_format, window, .. } = side;
    let holders = |equals: &Vec<Expr>| -> Vec<usize> {
        let mut fields = Vec::new();
        for field in equals.iter().filter(|_| !is_full).filter_map(|it| scope.find_if_column(it)) {
            if !fields.contains(&field) {
                fields.push(field);
            }
        }
        fields
    };
    let mut keys: Vec<_> = keys.iter().map(holders).collect();
    if let Some(ty) = key_type.filter(|_| keys.iter().any(Vec::is_empty)) {
        keys = vec![vec![scope.fields.len()]];
        scope.fields.push(Field {
            source: None,
            name: synthetic_name(&scope),
            ty,
            kind: FieldKind::Key,
            times: None,
        });
        rows = rows.map(|key: Key, mut row: Option<Row>| {
            if let Some(Row(values)) = &mut row {
                values.push(key.values.first().cloned().unwrap_or_default());
            }
            (key, row)
        });
    }
    let rows = rows.assume_partitioned();
    Relation { rows, kind, scope, keys, key_format, placed_by, window, store: None }
}

/// `ROWKEY`, or `ROWKEY_n` with the next number that no column has.
fn synthetic_name(scope: &Scope) -> String {
    let number_of = |field: &Field| match field.name.strip_prefix(SYNTHETIC_KEY)? {
        "" => Some(0),
        suffix => suffix.strip_prefix('_')?.parse::<u32>().ok().map(u64::from),
    };
    match scope.fields.iter().filter_map(number_of).max() {
        Some(last) => format!("{SYNTHETIC_KEY}_{}", last + 1),
        None => SYNTHETIC_KEY.to_owned(),
    }
}
