//! The parts of a query that only a view can have. The parser rejects them in all other statements.

use super::{Expr, ExprKind, Join, Name, Query, Relation, SelectItem};
use crate::Position;

/// A common table expression: `name [(columns)] AS (query)` after `WITH`.
#[derive(Clone, Debug, PartialEq)]
pub struct Cte {
    /// Later expressions and the main query may read it. It hides a table of the same name.
    pub name: Name,
    /// New names for its first columns.
    pub columns: Vec<Name>,
    /// The query.
    pub query: Query,
}

/// The content of a derived table.
#[derive(Clone, Debug, PartialEq)]
pub enum Derived {
    /// `(SELECT ..)`.
    Query(Box<Query>),
    /// `(a JOIN b ON ..)`.
    Joins(Relation, Vec<Join>),
    /// `a UNION b ..`, in the order of the text. The parser reads it as `SELECT *` from this table.
    Set(Box<Query>, Vec<(SetOp, Query)>),
}

/// An operator between two queries. `Intersect` binds more tightly than the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetOp {
    /// `UNION [DISTINCT]`.
    Union,
    /// `UNION ALL`.
    UnionAll,
    /// `INTERSECT [DISTINCT]`.
    Intersect,
    /// `EXCEPT [DISTINCT]`.
    Except,
}

/// The ways in which a join names its condition.
#[derive(Clone, Debug, PartialEq)]
pub enum JoinForm {
    /// `ON condition`.
    On,
    /// `USING (columns)`.
    Using(Vec<Name>),
    /// `NATURAL JOIN`.
    Natural,
    /// `CROSS JOIN`.
    Cross,
    /// A comma, which binds more loosely than `JOIN`.
    Comma,
}

impl Expr {
    /// The query of a subquery, of `EXISTS` or of `IN`. No walk enters it.
    pub fn subquery(&self) -> Option<&Query> {
        match &self.kind {
            ExprKind::Subquery(query) | ExprKind::Exists(query) => Some(query),
            ExprKind::InQuery { query, .. } => Some(query),
            _ => None,
        }
    }

    /// The operands, if this call of `CONCAT` was written with `||`. It then stands behind its first operand.
    pub fn concat_operands(&self) -> Option<&[Expr]> {
        let ExprKind::Call { name, args } = &self.kind else { return None };
        let first = args.first()?.position;
        (name == "CONCAT" && first.line > 0 && first < self.position).then_some(args)
    }
}

impl Relation {
    pub(crate) fn derived(position: Position, derived: Derived) -> Self {
        let name = Name { text: String::new(), position };
        Self { name, derived: Some(Box::new(derived)), alias: None, columns: Vec::new() }
    }

    fn add_tables<'a>(&'a self, ctes: &[&Name], tables: &mut Vec<&'a Name>) {
        match self.derived.as_deref() {
            None if ctes.contains(&&self.name) => {}
            None => tables.push(&self.name),
            Some(Derived::Query(query)) => query.add_tables(ctes, tables),
            Some(Derived::Joins(first, joins)) => add_joined(first, joins, ctes, tables),
            Some(Derived::Set(first, rest)) => {
                first.add_tables(ctes, tables);
                rest.iter().for_each(|(_, query)| query.add_tables(ctes, tables));
            }
        }
    }
}

impl Query {
    /// `SELECT * FROM from`.
    pub(crate) fn all_of(from: Relation) -> Self {
        Self {
            with: Vec::new(),
            distinct: false,
            select: vec![SelectItem::All(None)],
            from,
            joins: Vec::new(),
            window: None,
            filter: None,
            group_by: Vec::new(),
            partition_by: Vec::new(),
            having: None,
            order_by: Vec::new(),
            emit: None,
            limit: None,
            offset: None,
        }
    }

    /// The streams and tables that the query and its subqueries read, once for each use.
    pub fn tables(&self) -> Vec<&Name> {
        let mut tables = Vec::new();
        self.add_tables(&[], &mut tables);
        tables
    }

    fn add_tables<'a>(&'a self, outer_ctes: &[&Name], tables: &mut Vec<&'a Name>) {
        let mut ctes = outer_ctes.to_vec();
        for Cte { name, query, .. } in &self.with {
            query.add_tables(&ctes, tables);
            ctes.push(name);
        }
        add_joined(&self.from, &self.joins, &ctes, tables);
        self.clauses().for_each(|expr| add_subqueries(expr, &ctes, tables));
    }

    /// The expressions outside of `FROM`.
    fn clauses(&self) -> impl Iterator<Item = &Expr> {
        let items = self.select.iter().filter_map(|item| match item {
            SelectItem::All(_) => None,
            SelectItem::Fields(expr) | SelectItem::Expr { expr, .. } => Some(expr),
        });
        items
            .chain(&self.filter)
            .chain(&self.group_by)
            .chain(&self.partition_by)
            .chain(&self.having)
            .chain(self.order_by.iter().map(|it| &it.expr))
    }

    /// The name and the place of a construct that only a view can have.
    pub fn view_construct(&self) -> Option<(&'static str, Position)> {
        let mut relations = [&self.from].into_iter().chain(self.joins.iter().map(|it| &it.right));
        let of_relation = |relation: &Relation| {
            let construct = match relation.derived.as_deref() {
                None if relation.columns.is_empty() => return None,
                None => "a list of columns after an alias",
                Some(Derived::Query(_)) => "a subquery",
                Some(Derived::Joins(..)) => "brackets around a join",
                Some(Derived::Set(_, rest)) if rest.is_empty() => "a subquery",
                Some(Derived::Set(..)) => "UNION, INTERSECT or EXCEPT",
            };
            Some((construct, relation.name.position))
        };
        let of_join = |join: &Join| {
            let construct = match join.form {
                JoinForm::On => return None,
                JoinForm::Using(_) => "USING",
                JoinForm::Natural => "NATURAL JOIN",
                JoinForm::Cross => "CROSS JOIN",
                JoinForm::Comma => "a comma in FROM",
            };
            Some((construct, join.right.name.position))
        };
        let mut nodes =
            self.clauses().chain(self.joins.iter().map(|it| &it.on)).flat_map(Expr::walk);
        let flags = [
            ("WITH", !self.with.is_empty()),
            ("SELECT DISTINCT", self.distinct),
            ("OFFSET", self.offset.is_some()),
            ("NULLS FIRST or NULLS LAST", self.order_by.iter().any(|it| it.nulls_first.is_some())),
        ];
        let flag = flags.into_iter().find(|(_, is_used)| *is_used);
        flag.map(|(construct, _)| (construct, self.from.name.position))
            .or_else(|| relations.find_map(of_relation))
            .or_else(|| self.joins.iter().find_map(of_join))
            .or_else(|| Some(("a subquery", nodes.find(|it| it.subquery().is_some())?.position)))
    }
}

fn add_joined<'a>(
    first: &'a Relation,
    joins: &'a [Join],
    ctes: &[&Name],
    tables: &mut Vec<&'a Name>,
) {
    first.add_tables(ctes, tables);
    for join in joins {
        join.right.add_tables(ctes, tables);
        add_subqueries(&join.on, ctes, tables);
    }
}

fn add_subqueries<'a>(expr: &'a Expr, ctes: &[&Name], tables: &mut Vec<&'a Name>) {
    expr.walk().filter_map(Expr::subquery).for_each(|query| query.add_tables(ctes, tables));
}
