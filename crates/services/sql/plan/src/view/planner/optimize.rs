//! Moves each condition as far down as it can go, finds the keys of the joins, and drops unread columns and nodes.

use super::Planner;
use super::subquery::boolean;
use crate::group::check_key_type;
use crate::view::graph::{ColumnId, ColumnSet, Join, JoinKey, JoinKind, Node, Op, Sql};
use headwater_sql_syntax::{CompareOp, Expr, ExprKind};

/// The terms of an `OR` are compared in pairs only up to this count of their parts.
const COMPARED_TERMS_MAX: usize = 256;

/// A larger filter stays above a `UNION`, because each input would get a copy.
const COPIED_PARTS_MAX: usize = 256;

/// Splits a condition at `AND`. A term that all branches of an `OR` share becomes a condition of its own.
pub(super) fn conjuncts(condition: Expr) -> Vec<Expr> {
    match condition.kind {
        ExprKind::And(terms) => terms.into_iter().flat_map(conjuncts).collect(),
        ExprKind::Or(ref branches) => {
            let branches = Vec::from_iter(branches.iter().map(|it| match &it.kind {
                ExprKind::And(terms) => terms.as_slice(),
                _ => std::slice::from_ref(it),
            }));
            let is_small = branches.iter().map(|it| it.len()).sum::<usize>() <= COMPARED_TERMS_MAX;
            let is_shared = |term: &&Expr| {
                is_small
                    && branches.iter().all(|it| it.contains(term))
                    && term.walk().all(|it| it.subquery().is_none())
            };
            let shared = Vec::from_iter(branches[0].iter().filter(is_shared).cloned());
            shared.into_iter().flat_map(conjuncts).chain([condition]).collect()
        }
        _ if condition == boolean(true) => Vec::new(),
        _ => vec![condition],
    }
}

/// The columns that are not NULL if a condition holds.
pub(super) fn non_null_if(condition: &Expr) -> ColumnSet {
    let mut open = match &condition.kind {
        ExprKind::Compare { op: CompareOp::Distinct | CompareOp::NotDistinct, .. } => Vec::new(),
        ExprKind::Compare { .. } | ExprKind::Like { .. } | ExprKind::Between { .. } => {
            condition.children()
        }
        ExprKind::In { value, .. } => vec![&**value],
        ExprKind::Not(inner) if matches!(inner.kind, ExprKind::IsNull(_)) => inner.children(),
        _ => Vec::new(),
    };
    let mut columns = ColumnSet::new();
    while let Some(expr) = open.pop() {
        columns.extend(ColumnId::of(expr));
        if matches!(
            expr.kind,
            ExprKind::Arithmetic { .. } | ExprKind::Negate(_) | ExprKind::Cast { .. }
        ) {
            open.extend(expr.children());
        }
    }
    columns
}

impl Planner<'_> {
    /// Afterwards `root` is the last node.
    pub(super) fn optimize(&mut self, root: usize, outputs: &[ColumnId]) {
        let readers = self.drop_unread(root);
        for index in (0..self.nodes.len()).rev() {
            self.push_down(index, &readers);
        }
        let mut needed = vec![ColumnSet::new(); self.nodes.len()];
        needed[self.nodes.len() - 1].extend(outputs.iter().cloned());
        for index in (0..self.nodes.len()).rev() {
            let read = prune(&mut self.nodes[index], &needed[index]);
            for input in self.nodes[index].op.inputs_mut().to_vec() {
                needed[input].extend(
                    self.nodes[input].columns.iter().filter(|id| read.contains(id)).cloned(),
                );
            }
        }
        for index in 0..self.nodes.len() {
            let range = self.range(&self.nodes[index]);
            if let Op::Join(join) = &mut self.nodes[index].op {
                join.range = range;
            }
        }
    }

    /// Gives the count of readers of each node that is left.
    fn drop_unread(&mut self, root: usize) -> Vec<usize> {
        let mut readers = vec![0; self.nodes.len()];
        readers[root] = 1;
        for (index, node) in self.nodes.iter_mut().enumerate().rev() {
            if readers[index] > 0 {
                node.op.inputs_mut().iter().for_each(|input| readers[*input] += 1);
            }
        }
        let moved = |index: usize| readers[..index].iter().filter(|count| **count > 0).count();
        let mut counts = readers.iter();
        self.nodes.retain(|_| counts.next() != Some(&0));
        self.nodes
            .iter_mut()
            .flat_map(|node| node.op.inputs_mut())
            .for_each(|input| *input = moved(*input));
        readers.retain(|count| *count > 0);
        readers
    }

    /// Moves a condition into an input, unless another node reads that too.
    fn offer(&mut self, input: usize, condition: &Expr, readers: &[usize]) -> bool {
        let fits = readers[input] == 1 && self.covers(input, condition);
        if fits {
            self.nodes[input].filter.push(Sql(condition.clone()));
        }
        fits
    }

    fn push_down(&mut self, index: usize, readers: &[usize]) {
        let mut filter = std::mem::take(&mut self.nodes[index].filter);
        let mut op = std::mem::replace(&mut self.nodes[index].op, Op::Union { inputs: Vec::new() });
        match &mut op {
            Op::Scan { .. } | Op::Limit { .. } => {}
            Op::Map { input, values } => filter.retain(|Sql(condition)| {
                let renamed = condition.rewrite(&mut |part| {
                    let value =
                        ColumnId::of(part).and_then(|id| values.iter().find(|it| it.0 == id));
                    Ok(value.and_then(|(_, value)| ColumnId::of(&value.0)).map(|id| id.expr()))
                });
                !renamed.is_ok_and(|renamed| self.offer(*input, &renamed, readers))
            }),
            Op::Aggregate { input, keys, .. } => filter.retain(|Sql(condition)| {
                let is_on_keys =
                    !keys.is_empty() && ColumnId::all_in(condition).all(|id| keys.contains(&id));
                !(is_on_keys && self.offer(*input, condition, readers))
            }),
            Op::Union { .. }
                if filter.iter().flat_map(|it| it.0.walk()).count() > COPIED_PARTS_MAX => {}
            // Each input is a projection of its own.
            Op::Union { inputs } => {
                inputs
                    .iter()
                    .for_each(|input| self.nodes[*input].filter.extend_from_slice(&filter));
                filter.clear();
            }
            Op::Join(join) => self.push_into_join(join, &mut filter, readers),
        }
        (self.nodes[index].op, self.nodes[index].filter) = (op, filter);
    }

    fn push_into_join(&mut self, join: &mut Join, filter: &mut Vec<Sql>, readers: &[usize]) {
        let [left, right] = join.inputs;
        // A filter that needs a column of one side removes the rows that lack this side.
        let needed = ColumnSet::from_iter(filter.iter().flat_map(|it| non_null_if(&it.0)));
        let is_needed =
            |input: usize| self.nodes[input].columns.iter().any(|id| needed.contains(id));
        if !matches!(join.kind, JoinKind::Mark(_)) {
            let [keeps_left, keeps_right] = join.kind.preserves();
            join.kind = match (keeps_left && !is_needed(right), keeps_right && !is_needed(left)) {
                (false, false) => JoinKind::Inner,
                (true, false) => JoinKind::Left,
                (false, true) => JoinKind::Right,
                (true, true) => JoinKind::Full,
            };
        }
        let [keeps_left, keeps_right] = join.kind.preserves();
        match join.kind {
            JoinKind::Inner => join.conditions.append(filter),
            JoinKind::Left | JoinKind::Mark(_) => {
                filter.retain(|it| !self.offer(left, &it.0, readers))
            }
            JoinKind::Right => filter.retain(|it| !self.offer(right, &it.0, readers)),
            JoinKind::Full => {}
        }
        for Sql(condition) in std::mem::take(&mut join.conditions) {
            if (!keeps_left && self.offer(left, &condition, readers))
                || (!keeps_right && self.offer(right, &condition, readers))
            {
                continue;
            }
            match self.comparison(&condition, join.inputs) {
                Some((op @ (CompareOp::Equal | CompareOp::NotDistinct), operands)) => {
                    join.keys
                        .push(JoinKey { operands, matches_nulls: op == CompareOp::NotDistinct });
                    if self.operands(&condition, join.inputs).is_some_and(|it| self.rounds(it)) {
                        join.conditions.push(Sql(condition));
                    }
                }
                _ => join.conditions.push(Sql(condition)),
            }
        }
    }

    /// The operands of a comparison between two nodes, in the order of the nodes.
    pub(super) fn operands<'e>(
        &self,
        condition: &'e Expr,
        [one, other]: [usize; 2],
    ) -> Option<[&'e Expr; 2]> {
        let ExprKind::Compare { left, right, .. } = &condition.kind else { return None };
        let reads =
            |node, expr: &Expr| ColumnId::all_in(expr).next().is_some() && self.covers(node, expr);
        [[&**left, &**right], [&**right, &**left]]
            .into_iter()
            .find(|[a, b]| reads(one, a) && reads(other, b))
    }

    /// As [`operands`](Self::operands), in one type that can be a key.
    fn comparison(&self, condition: &Expr, inputs: [usize; 2]) -> Option<(CompareOp, [Sql; 2])> {
        let ExprKind::Compare { op, .. } = condition.kind else { return None };
        let mut operands = self.operands(condition, inputs)?.map(Expr::clone);
        self.unify(&mut operands).ok()?;
        check_key_type(condition, &self.type_of(&operands[0]).ok()?.0).ok()?;
        Some((op, operands.map(Sql)))
    }

    fn range(&self, Node { op, columns, .. }: &Node) -> Option<[Sql; 2]> {
        use CompareOp::{Greater, GreaterOrEqual, Less, LessOrEqual};
        let Op::Join(Join { kind: JoinKind::Inner, inputs, conditions, .. }) = op else {
            return None;
        };
        let [Sql(only)] = conditions.as_slice() else { return None };
        let (op, operands) = self.comparison(only, *inputs)?;
        let reads_right = columns.iter().any(|id| self.nodes[inputs[1]].columns.contains(id));
        (matches!(op, Less | LessOrEqual | Greater | GreaterOrEqual) && !reads_right)
            .then_some(operands)
    }
}

/// Keeps only the needed columns, and gives those that the node then reads.
fn prune(node: &mut Node, needed: &ColumnSet) -> ColumnSet {
    node.columns.retain(|id| needed.contains(id));
    let mut read = ColumnSet::from_iter(node.columns.iter().cloned());
    read.extend(node.filter.iter().flat_map(|it| ColumnId::all_in(&it.0)));
    let mut calculated = |values: &mut Vec<(ColumnId, Sql)>| {
        values.retain(|(id, _)| read.contains(id));
        read.extend(values.iter().flat_map(|(_, value)| ColumnId::all_in(&value.0)));
    };
    match &mut node.op {
        Op::Scan { .. } | Op::Union { .. } => {}
        Op::Map { values, .. } => calculated(values),
        Op::Aggregate { keys, calls, .. } => {
            calculated(calls);
            read.extend(keys.iter().cloned());
        }
        Op::Join(Join { keys, conditions, .. }) => {
            let exprs = keys.iter().flat_map(|key| &key.operands).chain(&*conditions);
            read.extend(exprs.flat_map(|it| ColumnId::all_in(&it.0)));
        }
        Op::Limit { order, .. } => read.extend(order.iter().map(|key| key.column.clone())),
    }
    read
}
