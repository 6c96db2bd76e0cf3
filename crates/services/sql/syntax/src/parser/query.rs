//! `SELECT` and its clauses.

use super::unsupported::unsupported;
use super::{Distinct, Parsed, Parser, is_name};
use crate::bounds::QUERY_DEPTH_MAX;
use crate::lexer::Kind;
use crate::{
    Cte, Derived, Emit, Expr, Name, OrderBy, Query, Relation, SelectItem, SetOp, SqlError, Window,
    WindowKind,
};

const SET_OPS: [(&str, SetOp); 3] =
    [("UNION", SetOp::Union), ("INTERSECT", SetOp::Intersect), ("EXCEPT", SetOp::Except)];

/// The first words of the clauses that end a query, and apply to a whole `UNION`.
const LAST_CLAUSES: [&str; 5] = ["ORDER", "EMIT", "LIMIT", "OFFSET", "FETCH"];

impl Parser<'_> {
    /// A query of any statement but that of a view.
    pub(super) fn plain_query(&mut self) -> Parsed<Box<Query>> {
        let query = self.query()?;
        let Some((construct, position)) = query.view_construct() else { return Ok(query) };
        let message = format!(
            "Only a view can have {construct}. Write CREATE MATERIALIZED VIEW name AS before the \
             query, and select from the view."
        );
        Err(SqlError::at(position, message))
    }

    pub(super) fn query(&mut self) -> Parsed<Box<Query>> {
        self.nested(Self::compound)
    }

    /// A query, and the bracket that closes it.
    pub(super) fn enclosed_query(&mut self) -> Parsed<Box<Query>> {
        let query = self.query()?;
        self.expect(")")?;
        Ok(query)
    }

    /// Every recursion of queries and joins passes here.
    pub(super) fn nested<T>(&mut self, rule: fn(&mut Self) -> Parsed<T>) -> Parsed<T> {
        if self.queries == QUERY_DEPTH_MAX {
            let message =
                format!("A query may have at most {QUERY_DEPTH_MAX} levels of subqueries.");
            return Err(self.peek().error(message));
        }
        self.queries += 1;
        let parsed = rule(self)?;
        self.queries -= 1;
        Ok(parsed)
    }

    /// Whether a query begins so many tokens ahead. `(SELECT ..) + 1` and `(SELECT ..) JOIN t` are none.
    pub(super) fn is_at_query(&self, ahead: usize) -> bool {
        let opened = (0..QUERY_DEPTH_MAX).take_while(|it| self.ahead(ahead + it).is("(")).count();
        let first = self.ahead(ahead + opened);
        if !first.is("SELECT") && !first.is("WITH") {
            return false;
        }
        let (mut at, mut open, mut lowest) = (ahead + opened, opened, opened);
        while lowest > 0 && self.ahead(at).kind != Kind::End {
            let (token, next) = (self.ahead(at), self.ahead(at + 1));
            open = open + usize::from(token.is("(")) - usize::from(token.is(")"));
            if open < lowest {
                let mut words = SET_OPS.iter().map(|it| it.0).chain(LAST_CLAUSES).chain([")"]);
                if !words.any(|word| next.is(word)) {
                    return false;
                }
                lowest = open;
            }
            at += 1;
        }
        true
    }

    fn compound(&mut self) -> Parsed<Box<Query>> {
        let (with, start) = (self.ctes()?, self.peek());
        let (mut query, mut rest) = (self.operand_query()?, Vec::new());
        while let Some(op) = self.set_op()? {
            rest.push((op, *self.operand_query()?));
        }
        let has_more = !with.is_empty() || LAST_CLAUSES.iter().any(|word| self.peek().is(word));
        if !rest.is_empty() || (start.is("(") && has_more) {
            let set = Relation::derived(start.position, Derived::Set(query, rest));
            query = Box::new(Query::all_of(set));
        } else if start.is("(") {
            return Ok(query);
        }
        query.with = with;
        self.last_clauses(&mut query)?;
        Ok(query)
    }

    fn ctes(&mut self) -> Parsed<Vec<Cte>> {
        if !self.eat_quietly("WITH") {
            return Ok(Vec::new());
        }
        if self.peek().is("RECURSIVE") && is_name(self.ahead(1)) {
            return Err(unsupported(self.peek(), "WITH RECURSIVE", ""));
        }
        let mut names = Distinct::default();
        self.list(&mut |parser| {
            let (name, columns) = (names.add(parser.name("a name")?)?, parser.column_names()?);
            parser.expect("AS")?;
            // PostgreSQL's hints for its planner.
            parser.eat_quietly("NOT");
            parser.eat_quietly("MATERIALIZED");
            parser.expect("(")?;
            Ok(Cte { name, columns, query: *parser.enclosed_query()? })
        })
    }

    /// Names in brackets, if a bracket is next.
    pub(super) fn column_names(&mut self) -> Parsed<Vec<Name>> {
        if !self.peek().is("(") {
            return Ok(Vec::new());
        }
        let mut names = Distinct::default();
        self.bracketed(&mut |parser| names.add(parser.name("the name of a column")?))
    }

    fn set_op(&mut self) -> Parsed<Option<SetOp>> {
        let token = self.peek();
        let Some((_, op)) = SET_OPS.into_iter().find(|(word, _)| self.eat_quietly(word)) else {
            return Ok(None);
        };
        if self.eat_quietly("DISTINCT") || !self.eat_quietly("ALL") {
            return Ok(Some(op));
        }
        match op {
            SetOp::Union => Ok(Some(SetOp::UnionAll)),
            _ => Err(unsupported(token, &format!("{op} ALL"), "")),
        }
    }

    fn operand_query(&mut self) -> Parsed<Box<Query>> {
        if self.eat_quietly("(") { self.enclosed_query() } else { self.select() }
    }

    fn select(&mut self) -> Parsed<Box<Query>> {
        if self.peek().is("VALUES") {
            return Err(unsupported(self.peek(), "VALUES as a query", ""));
        }
        self.expect("SELECT")?;
        let distinct = self.eat_quietly("DISTINCT");
        if distinct && self.peek().is("ON") {
            return Err(unsupported(self.peek(), "DISTINCT ON", ""));
        }
        let select = self.list(&mut Self::select_item)?;
        if self.peek().is(")") || self.peek().is("WHERE") || self.is_at_clause() {
            return Err(unsupported(self.peek(), "A SELECT without FROM", ""));
        }
        self.expect("FROM")?;
        let mut query = Box::new(Query::all_of(self.relation()?));
        (query.distinct, query.select, query.joins) = (distinct, select, self.joins()?);
        self.middle_clauses(&mut query)?;
        Ok(query)
    }

    fn middle_clauses(&mut self, query: &mut Query) -> Parsed<()> {
        query.window = self.after("WINDOW", Self::window)?;
        query.filter = self.after("WHERE", Self::expr)?;
        query.group_by = self.after("GROUP BY", |it| it.keys(Self::expr))?.unwrap_or_default();
        query.partition_by =
            self.after("PARTITION BY", |it| it.keys(Self::value))?.unwrap_or_default();
        query.having = self.after("HAVING", Self::expr)?;
        Ok(())
    }

    fn last_clauses(&mut self, query: &mut Query) -> Parsed<()> {
        query.order_by =
            self.after("ORDER BY", |parser| parser.list(&mut Self::order_by))?.unwrap_or_default();
        query.emit = self.after("EMIT", Self::emit)?;
        query.offset = self.offset()?;
        let limit =
            |it: &mut Self| if it.eat_quietly("ALL") { Ok(None) } else { it.count().map(Some) };
        query.limit = self.after("LIMIT", limit)?.flatten();
        if query.limit.is_none() && self.eat_quietly("FETCH") {
            self.choose(&[("FIRST", ()), ("NEXT", ())]).ok_or_else(|| self.error())?;
            query.limit = Some(if self.peek().kind == Kind::Number { self.count()? } else { 1 });
            self.choose(&[("ROWS", ()), ("ROW", ())]).ok_or_else(|| self.error())?;
            self.expect("ONLY")?;
        }
        if query.offset.is_none() {
            query.offset = self.offset()?;
        }
        Ok(())
    }

    fn offset(&mut self) -> Parsed<Option<u64>> {
        if !self.eat_quietly("OFFSET") {
            return Ok(None);
        }
        let count = self.count()?;
        let _ = self.eat_quietly("ROWS") || self.eat_quietly("ROW");
        Ok(Some(count))
    }

    /// Whether the next word begins a clause. It is no reserved word, so it may also be an alias.
    fn is_at_clause(&self) -> bool {
        let (first, second) = (self.peek(), self.ahead(1));
        let follows = |words: &[&str]| words.iter().any(|word| second.is(word));
        (SET_OPS.iter().any(|it| first.is(it.0)) && follows(&["SELECT", "ALL", "DISTINCT", "("]))
            || (first.is("CROSS") && follows(&["JOIN"]))
            || (first.is("NATURAL") && follows(&["JOIN", "INNER", "LEFT", "RIGHT", "FULL"]))
            || (first.is("USING") && follows(&["("]))
            || (first.is("FETCH") && follows(&["FIRST", "NEXT"]))
            || (first.is("OFFSET") && second.kind == Kind::Number)
    }

    fn select_item(&mut self) -> Parsed<SelectItem> {
        if self.eat("*") {
            return Ok(SelectItem::All(None));
        }
        if self.ahead(1).is(".") && self.ahead(2).is("*") {
            let source = self.name("the name of a stream or table")?;
            self.expect(". *")?;
            return Ok(SelectItem::All(Some(source)));
        }
        let expr = self.expr()?;
        if self.eat_quietly("->") {
            self.expect("*")?;
            return Ok(SelectItem::Fields(expr));
        }
        Ok(SelectItem::Expr { expr, alias: self.alias()? })
    }

    pub(super) fn alias(&mut self) -> Parsed<Option<String>> {
        let token = self.peek();
        let explicit = self.eat("AS");
        let is_clause = token.is("EMIT") || token.is("PARTITION") || self.is_at_clause();
        if !explicit && (!is_name(token) || is_clause) {
            return Ok(None);
        }
        let alias = self.name("an alias")?;
        self.bare_alias = (!explicit).then_some(token);
        Ok(Some(alias.text))
    }

    fn window(&mut self) -> Parsed<Window> {
        if self.ahead(1).is("AS") {
            return Err(unsupported(self.peek(), "A window function (WINDOW .. AS)", ""));
        }
        // The window's name has no use.
        if is_name(self.peek()) && is_name(self.ahead(1)) && self.ahead(2).is("(") {
            self.advance();
        }
        let kind = if let Some(size_ms) = self.after("TUMBLING ( SIZE", Self::duration_ms)? {
            WindowKind::Tumbling { size_ms }
        } else if let Some(size_ms) = self.after("HOPPING ( SIZE", Self::duration_ms)? {
            self.expect(", ADVANCE BY")?;
            WindowKind::Hopping { size_ms, advance_ms: self.duration_ms()? }
        } else {
            self.expect("SESSION (")?;
            WindowKind::Session { gap_ms: self.duration_ms()? }
        };
        let mut window = Window { kind, retention_ms: None, grace_ms: None };
        while (window.retention_ms.is_none() || window.grace_ms.is_none()) && self.eat(",") {
            if window.retention_ms.is_none() && self.eat("RETENTION") {
                window.retention_ms = Some(self.duration_ms()?);
            } else if window.grace_ms.is_none() && self.eat_phrase("GRACE PERIOD")? {
                window.grace_ms = Some(self.duration_ms()?);
            } else {
                return Err(self.error());
            }
        }
        self.expect(")")?;
        Ok(window)
    }

    /// The list of `GROUP BY` or `PARTITION BY`. The whole list may stand in brackets.
    fn keys(&mut self, mut key: fn(&mut Self) -> Parsed<Expr>) -> Parsed<Vec<Expr>> {
        if self.peek().is("(") && self.ahead(1).is(")") {
            return Err(unsupported(self.peek(), "An empty list of keys", "Leave the clause out."));
        }
        if self.is_at_bracketed_list() && !self.is_at_query(1) {
            self.bracketed(&mut key)
        } else {
            self.list(&mut key)
        }
    }

    /// Tells `(a, b)` from `(a + b) * c`.
    fn is_at_bracketed_list(&self) -> bool {
        let mut open = 0_usize;
        for token in self.tokens.iter().skip(self.at) {
            match token.text {
                "(" | "[" => open += 1,
                ")" | "]" => open = open.saturating_sub(1),
                "," if open == 1 => return true,
                _ => {}
            }
            if open == 0 {
                break;
            }
        }
        false
    }

    fn order_by(&mut self) -> Parsed<OrderBy> {
        let expr = self.expr()?;
        let descending = self.choose(&[("ASC", false), ("DESC", true)]).unwrap_or(false);
        let mut nulls_first = None;
        if self.eat_quietly("NULLS") {
            let place = self.choose(&[("FIRST", true), ("LAST", false)]);
            nulls_first = Some(place.ok_or_else(|| self.error())?);
        }
        Ok(OrderBy { expr, descending, nulls_first })
    }

    fn emit(&mut self) -> Parsed<Emit> {
        self.choose(&[("CHANGES", Emit::Changes), ("FINAL", Emit::Final)])
            .ok_or_else(|| self.error())
    }
}
