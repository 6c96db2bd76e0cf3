//! The `FROM` clause: scans, derived tables, and the order of the joins.

use super::names::{Entry, Names};
use super::optimize::conjuncts;
use super::subquery::{call, compare};
use super::{Output, OutputKind, Planner, Table};
use crate::view::graph::{ColumnId, Join, JoinKind, Op, Sql};
use crate::{FieldKind, Scope};
use headwater_sql_syntax::{
    self as ast, CompareOp, Derived, Expr, ExprKind, JoinForm, Name, Relation, SourceKind, SqlError,
};

/// A table or a join in `FROM`.
pub(super) struct Item {
    pub node: usize,
    pub entries: Vec<Entry>,
}

impl Planner<'_> {
    /// The parts of `FROM` between its commas.
    pub(super) fn items(
        &mut self,
        first: &Relation,
        joins: &[ast::Join],
        outer: Option<&Names<'_>>,
    ) -> Result<Vec<Item>, SqlError> {
        let (mut items, mut last) = (Vec::<Item>::new(), self.relation(first, outer)?);
        for join in joins {
            let right = self.relation(&join.right, outer)?;
            let is_taken = |table: &&str| {
                items
                    .iter()
                    .chain([&last])
                    .any(|it| Names { entries: &it.entries, outer }.has_table(table))
            };
            if let Some(table) =
                right.entries.iter().filter_map(|it| it.table.as_deref()).find(is_taken)
            {
                return Err(join
                    .right
                    .name
                    .error(format!("two sources of the query are named {table}")));
            }
            match join.form {
                JoinForm::Comma => items.push(std::mem::replace(&mut last, right)),
                _ => last = self.written_join(last, right, join, outer)?,
            }
        }
        items.push(last);
        Ok(items)
    }

    /// Joins the nodes in their order, but first takes one that an equality connects with those before it.
    pub(super) fn cross(
        &mut self,
        mut nodes: Vec<usize>,
        conditions: &[Expr],
    ) -> Result<usize, SqlError> {
        let mut left = nodes.remove(0);
        while !nodes.is_empty() {
            let is_connected = |right: &usize| {
                conditions.iter().any(|it| {
                    matches!(it.kind, ExprKind::Compare { op: CompareOp::Equal, .. })
                        && self.operands(it, [left, *right]).is_some()
                })
            };
            let right = nodes.remove(nodes.iter().position(is_connected).unwrap_or(0));
            left = self.join(JoinKind::Inner, [left, right], Vec::new())?;
        }
        Ok(left)
    }

    pub(super) fn join(
        &mut self,
        kind: JoinKind,
        inputs: [usize; 2],
        conditions: Vec<Expr>,
    ) -> Result<usize, SqlError> {
        for condition in &conditions {
            self.require(&inputs, condition)?;
            self.check_condition(condition)?;
        }
        let [left, right] = inputs.map(|input| self.nodes[input].columns.as_slice());
        let added =
            if let JoinKind::Mark(mark) = &kind { std::slice::from_ref(mark) } else { right };
        let (columns, conditions) =
            ([left, added].concat(), conditions.into_iter().map(Sql).collect());
        self.add(
            Op::Join(Join { kind, inputs, keys: Vec::new(), conditions, range: None }),
            columns,
        )
    }

    fn written_join(
        &mut self,
        left: Item,
        right: Item,
        join: &ast::Join,
        outer: Option<&Names<'_>>,
    ) -> Result<Item, SqlError> {
        if join.within.is_some() {
            return Err(join
                .right
                .name
                .error("WITHIN is not supported in a view: write CREATE STREAM"));
        }
        let kind = match join.kind {
            ast::JoinKind::Inner => JoinKind::Inner,
            ast::JoinKind::Left => JoinKind::Left,
            ast::JoinKind::Right => JoinKind::Right,
            ast::JoinKind::Full => JoinKind::Full,
        };
        match &join.form {
            JoinForm::Using(names) => return self.join_using(kind, [left, right], names),
            JoinForm::Natural => {
                let shown = |item: &Item| {
                    let shown = item.entries.iter().filter(|it| it.is_shown());
                    let position = join.right.name.position;
                    Vec::from_iter(shown.map(|it| Name { text: it.column.name.clone(), position }))
                };
                let (mut names, others) = (shown(&left), shown(&right));
                names.retain(|name| others.contains(name));
                return self.join_using(kind, [left, right], &names);
            }
            JoinForm::On | JoinForm::Cross | JoinForm::Comma => {}
        }
        let (mut inputs, entries) =
            ([left.node, right.node], [left.entries, right.entries].concat());
        let names = Names { entries: &entries, outer };
        let mut conditions = conjuncts(self.resolve(&join.on, names)?);
        if kind != JoinKind::Inner {
            // The subqueries of an outer join must be known before it, on the side whose columns they read.
            for condition in &mut conditions {
                *condition = self.attach_to_either(&mut inputs, names, condition)?;
            }
            return Ok(Item { node: self.join(kind, inputs, conditions)?, entries });
        }
        let mut node = self.join(kind, inputs, Vec::new())?;
        for condition in conditions {
            let condition = self.attach_to_filter(&mut node, names, &condition)?;
            self.filter(node, condition)?;
        }
        Ok(Item { node, entries })
    }

    /// Each named column occurs once in the result, before the others.
    fn join_using(
        &mut self,
        kind: JoinKind,
        sides: [Item; 2],
        names: &[Name],
    ) -> Result<Item, SqlError> {
        let mut pairs = Vec::new();
        for name in names {
            let column = Expr { position: name.position, ..Expr::column(None, &name.text) };
            let [left, right] = sides.each_ref().map(|side| {
                let found = Names { entries: &side.entries, outer: None }.find_here(&column)?;
                let found = found.ok_or_else(|| {
                    name.error(format!("a side of the join has no column {name}"))
                })?;
                Ok::<_, SqlError>(Expr { position: name.position, ..found.column.id.expr() })
            });
            pairs.push([left?, right?]);
        }
        let equal =
            |[left, right]: &[Expr; 2]| compare(CompareOp::Equal, left.clone(), right.clone());
        let [left, right] = sides;
        let mut node =
            self.join(kind.clone(), [left.node, right.node], pairs.iter().map(equal).collect())?;
        let mut merged = Vec::new();
        for (name, mut pair) in names.iter().zip(pairs) {
            self.unify(&mut pair)?;
            let [left, right] = pair;
            merged.push((
                name.text.as_str(),
                match kind {
                    JoinKind::Full => call("COALESCE", vec![left, right]),
                    JoinKind::Right => right,
                    _ => left,
                },
            ));
        }
        let ids = self.calculate(&mut node, merged)?;
        let mut entries = Vec::from_iter(names.iter().zip(ids).map(|(name, id)| {
            let (name, position) = (name.text.clone(), name.position);
            Entry {
                table: None,
                column: Output { name, id, kind: OutputKind::Plain, position },
                is_merged: false,
            }
        }));
        for entry in left.entries.into_iter().chain(right.entries) {
            let is_merged = entry.is_merged || names.iter().any(|it| it.text == entry.column.name);
            entries.push(Entry { is_merged, ..entry });
        }
        Ok(Item { node, entries })
    }

    fn relation(
        &mut self,
        relation: &Relation,
        outer: Option<&Names<'_>>,
    ) -> Result<Item, SqlError> {
        let Relation { name, alias, .. } = relation;
        let mut table = match relation.derived.as_deref() {
            None => self.named(name, relation.label())?,
            Some(Derived::Query(query)) => self.table(query, outer)?,
            Some(Derived::Set(first, rest)) => self.set(first, rest, outer)?,
            Some(Derived::Joins(first, joins)) => {
                let items = self.items(first, joins, outer)?;
                let node = self.cross(items.iter().map(|it| it.node).collect(), &[])?;
                let entries = items.into_iter().flat_map(|it| it.entries);
                if alias.is_none() {
                    return Ok(Item { node, entries: entries.collect() });
                }
                Table {
                    node,
                    columns: entries.filter(Entry::is_shown).map(|it| it.column).collect(),
                }
            }
        };
        table.rename(&relation.columns)?;
        let label = Some(relation.label().to_owned()).filter(|it| !it.is_empty());
        let entry = |column| Entry { table: label.clone(), column, is_merged: false };
        Ok(Item { node: table.node, entries: table.columns.into_iter().map(entry).collect() })
    }

    /// A use of a common table expression, a table or a stream.
    fn named(&mut self, name: &Name, label: &str) -> Result<Table, SqlError> {
        if let Some((_, table)) = self.ctes.iter().rfind(|(known, _)| *known == name.text) {
            return self.copy(&table.clone(), label);
        }
        let source = self.catalog.source(name)?;
        let mut table = match self.scans.get(&source.name) {
            Some((_, table)) => self.copy(&table.clone(), label)?,
            None => {
                let Table { node, columns } = self.scan(name)?;
                let op = Op::Map { input: node, values: Vec::new() };
                Table { node: self.add(op, self.nodes[node].columns.clone())?, columns }
            }
        };
        table.columns.iter_mut().for_each(|column| column.position = name.position);
        let keys =
            Vec::from_iter(table.columns.iter().take(source.keys_count()).map(|it| it.id.clone()));
        if let Some(first) = keys.first().filter(|_| source.kind == SourceKind::Table) {
            self.primary_keys.insert(first.label().to_owned(), keys);
        }
        if let Some(cdc) = &source.cdc {
            cdc.restore_order(&mut table.columns);
        }
        Ok(table)
    }

    fn scan(&mut self, name: &Name) -> Result<Table, SqlError> {
        let source = self.catalog.source(name)?;
        if source.window.is_some() {
            return Err(name
                .error(format!("a view cannot read {}, because it has windows", source.title())));
        }
        if let Some((other, _)) = self.scans.values().find(|(it, _)| it.topic == source.topic) {
            return Err(name.error(format!(
                "the query reads the topic '{}' through two sources: use only {name} or {}",
                source.topic,
                other.title()
            )));
        }
        let (label, mut columns) = (self.label(&source.name), Vec::new());
        for field in Scope::of(source, &label).fields {
            let is_generated = field.kind == FieldKind::Key && source.generated_key.is_some();
            let is_hidden = is_generated || field.kind == FieldKind::Pseudo;
            columns.push(Output {
                id: self.define(&label, &field.name, (field.ty, field.times))?,
                name: field.name,
                kind: if is_hidden { OutputKind::Hidden } else { OutputKind::Plain },
                position: name.position,
            });
        }
        let ids = columns.iter().map(|it| it.id.clone()).collect();
        let table = Table {
            node: self.add(Op::Scan { source: source.name.clone(), label }, ids)?,
            columns,
        };
        self.scans.insert(source.name.clone(), (source, table.clone()));
        Ok(table)
    }

    /// The same rows with new ids, so that they can be joined with themselves.
    fn copy(&mut self, table: &Table, label: &str) -> Result<Table, SqlError> {
        let (label, mut values, mut columns) =
            (self.label(label), Vec::<(ColumnId, Sql)>::new(), Vec::new());
        for column in &table.columns {
            let field = &self.fields[&column.id];
            let id = self.define(&label, &column.name, (field.ty.clone(), field.times.clone()))?;
            values.push((id.clone(), Sql(column.id.expr())));
            columns.push(Output { id, ..column.clone() });
        }
        Ok(Table { node: self.project(table.node, values)?, columns })
    }
}

impl Table {
    /// Gives the first columns new names.
    pub(super) fn rename(&mut self, names: &[Name]) -> Result<(), SqlError> {
        let mut columns = self.columns.iter_mut().filter(|it| it.kind != OutputKind::Hidden);
        for name in names {
            let column =
                columns.next().ok_or_else(|| name.error("there are more names than columns"))?;
            (column.name, column.position) = (name.text.clone(), name.position);
        }
        Ok(())
    }
}
