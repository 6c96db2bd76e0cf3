//! Finds what holds for all rows of each node: its unique keys, its columns without NULL, and its partitioning.
//!
//! A missing fact costs only a generated key or a repartition. A wrong one would lose rows.

use super::Planner;
use super::optimize::non_null_if;
use crate::Source;
use crate::view::graph::{ColumnId, ColumnSet, Join, JoinKind, Node, Op, Sql};
use headwater_sql_formats::{Format, Part};
use headwater_sql_syntax::{CompareOp, Expr, ExprKind, SourceKind, SqlType};

/// Each join can multiply the count of keys, so a node keeps only so many of the shortest.
const KEYS_MAX: usize = 8;

#[derive(Clone, Default)]
pub(super) struct Facts {
    /// No two rows are equal in all columns of one key. NULL equals NULL here. An empty key means at most one row.
    pub keys: Vec<ColumnSet>,
    pub non_null: ColumnSet,
    /// Rows that are equal in these columns come from one task.
    pub placed: Option<ColumnSet>,
}

impl Planner<'_> {
    /// Marks the aggregations that need no repartition, and gives the facts of the result.
    pub(super) fn place(&mut self) -> Facts {
        let mut all = self.facts();
        for node in &mut self.nodes {
            if let Op::Aggregate { input, keys, is_local, .. } = &mut node.op {
                *is_local = all[*input].is_placed_by(keys);
            }
        }
        all.pop().unwrap_or_default()
    }

    /// Whether each left row of the last node, which is a join, has at most one match. It optimizes a copy, to find the join's keys.
    pub(super) fn has_one_match(&mut self) -> bool {
        let is_proven = |planner: &Self| {
            let last = planner.nodes.last().map(|node| &node.op);
            matches!(last, Some(Op::Join(join)) if planner.is_unique(join, 1, &planner.facts()))
        };
        is_proven(self) || {
            let nodes = self.nodes.clone();
            self.optimize(nodes.len() - 1, &[]);
            let is_proven = is_proven(self);
            self.nodes = nodes;
            is_proven
        }
    }

    /// Whether each expression is a column that is never NULL in its node.
    pub(super) fn are_never_null(&self, values: [(usize, &Expr); 2]) -> bool {
        let all = self.facts();
        values
            .iter()
            .all(|(node, it)| ColumnId::of(it).is_some_and(|id| all[*node].non_null.contains(&id)))
    }

    fn facts(&self) -> Vec<Facts> {
        let mut all = Vec::<Facts>::new();
        for node in &self.nodes {
            let facts = match &node.op {
                Op::Scan { source, label } => of_source(self.scans[source].0, label),
                Op::Map { input, values } => all[*input].renamed(values, &node.columns),
                Op::Join(join) => self.of_join(join, &all),
                Op::Aggregate { input, keys, .. } => {
                    let (input, key) = (&all[*input], ColumnSet::from_iter(keys.iter().cloned()));
                    Facts {
                        non_null: &input.non_null & &key,
                        placed: if input.is_placed_by(keys) {
                            input.placed.clone()
                        } else {
                            Some(key.clone())
                        },
                        keys: input
                            .keys
                            .iter()
                            .filter(|it| it.is_subset(&key))
                            .chain([&key])
                            .cloned()
                            .collect(),
                    }
                }
                Op::Union { .. } => Facts::default(),
                Op::Limit { input, limit, .. } => {
                    let mut facts = Facts { placed: Some(ColumnSet::new()), ..all[*input].clone() };
                    facts.keys.extend((*limit <= 1).then(ColumnSet::new));
                    facts
                }
            };
            all.push(self.finish_facts(facts, node));
        }
        all
    }

    fn finish_facts(&self, mut facts: Facts, Node { filter, columns, .. }: &Node) -> Facts {
        for Sql(condition) in filter {
            facts.non_null.extend(non_null_if(condition));
            if let Some(constant) = self.constant_column(condition) {
                facts.keys.iter_mut().for_each(|key| _ = key.remove(&constant));
            }
        }
        let columns = ColumnSet::from_iter(columns.iter().cloned());
        facts.keys.retain(|key| key.is_subset(&columns));
        facts.keys.sort_by(|a, b| (a.len(), a).cmp(&(b.len(), b)));
        facts.keys.dedup();
        facts.keys.truncate(KEYS_MAX);
        facts.non_null.retain(|id| columns.contains(id));
        Facts { placed: facts.placed.filter(|placed| placed.is_subset(&columns)), ..facts }
    }

    /// The column of `column = constant`, if only one of its values can pass.
    fn constant_column(&self, condition: &Expr) -> Option<ColumnId> {
        let ExprKind::Compare { op: CompareOp::Equal, left, right } = &condition.kind else {
            return None;
        };
        let mut operands = [[left, right], [right, left]]
            .into_iter()
            .find(|[_, it]| ColumnId::all_in(it).next().is_none())?
            .map(|it| Expr::clone(it));
        self.unify(&mut operands).ok()?;
        self.determined(&operands[0])
    }

    /// The column whose value follows from that of the expression.
    fn determined(&self, expr: &Expr) -> Option<ColumnId> {
        let ExprKind::Cast { value, ty: SqlType::BigInt | SqlType::Decimal { .. } } = &expr.kind
        else {
            return ColumnId::of(expr);
        };
        ColumnId::of(value)
            .filter(|id| matches!(self.fields[id].ty, SqlType::Integer | SqlType::BigInt))
    }

    /// Whether a row of the other side matches at most one row of this side.
    fn is_unique(&self, join: &Join, side: usize, all: &[Facts]) -> bool {
        let compared = join.keys.iter().filter_map(|key| {
            // A failed cast gives NULL for many values.
            let operand = &key.operands[side].0;
            if key.matches_nulls { ColumnId::of(operand) } else { self.determined(operand) }
        });
        let compared = ColumnSet::from_iter(compared);
        all[join.inputs[side]].keys.iter().any(|key| key.is_subset(&compared))
    }

    fn of_join(&self, join: &Join, all: &[Facts]) -> Facts {
        let (sides, preserves) = (join.inputs.map(|input| &all[input]), join.kind.preserves());
        let mut facts =
            Facts { placed: join.keys.is_empty().then(ColumnSet::new), ..Facts::default() };
        // A side is padded with NULL if the other one is preserved.
        for side in [1, 0].into_iter().filter(|side| !preserves[1 - side]) {
            let operands = join.keys.iter().map(|key| &key.operands[side].0);
            facts.placed = Some(operands.flat_map(ColumnId::all_in).collect());
            facts.non_null.extend(sides[side].non_null.iter().cloned());
            if matches!(join.kind, JoinKind::Mark(_)) || self.is_unique(join, 1 - side, all) {
                facts.keys.extend_from_slice(&sides[side].keys);
            }
        }
        if matches!(join.kind, JoinKind::Inner | JoinKind::Left | JoinKind::Right) {
            facts.keys.extend(
                sides[0].keys.iter().flat_map(|a| sides[1].keys.iter().map(move |b| a | b)),
            );
        }
        if join.kind == JoinKind::Inner {
            let operands =
                join.keys.iter().filter(|key| !key.matches_nulls).flat_map(|key| &key.operands);
            facts.non_null.extend(operands.filter_map(|it| ColumnId::of(&it.0)));
        }
        facts
    }
}

fn of_source(source: &Source, label: &str) -> Facts {
    if source.kind == SourceKind::Stream {
        return Facts::default();
    }
    let key = ColumnSet::from_iter(
        source.part(Part::Key).iter().map(|it| ColumnId::new(label, &it.name)),
    );
    // The other formats write a default for NULL.
    let keeps_nulls =
        matches!(source.value_format.format, Format::Json | Format::JsonSr | Format::Avro);
    let unique =
        source.generated_key.as_ref().and_then(|it| it.unique.as_ref()).filter(|_| keeps_nulls);
    let unique = unique.map(|names| names.iter().map(|name| ColumnId::new(label, name)).collect());
    Facts {
        keys: [key.clone()].into_iter().chain(unique).collect(),
        // A key of several columns may hold a NULL.
        non_null: if key.len() == 1 { key.clone() } else { ColumnSet::new() },
        placed: Some(key),
    }
}

impl Facts {
    fn is_placed_by(&self, columns: &[ColumnId]) -> bool {
        self.placed.as_ref().is_some_and(|placed| placed.iter().all(|id| columns.contains(id)))
    }

    /// The facts after a projection, in which a copy stands for a column that is not kept.
    fn renamed(&self, values: &[(ColumnId, Sql)], kept: &[ColumnId]) -> Self {
        let copies =
            Vec::from_iter(values.iter().filter_map(|(id, it)| Some((ColumnId::of(&it.0)?, id))));
        let rename = |id: &ColumnId| {
            let copy = copies.iter().find(|(original, copy)| {
                original == id && !kept.contains(id) && kept.contains(copy)
            });
            copy.map_or(id, |(_, copy)| copy).clone()
        };
        let rename = |set: &ColumnSet| set.iter().map(rename).collect();
        Self {
            keys: self.keys.iter().map(rename).collect(),
            non_null: rename(&self.non_null),
            placed: self.placed.as_ref().map(rename),
        }
    }
}
