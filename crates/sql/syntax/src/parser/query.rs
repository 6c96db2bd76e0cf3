//! `SELECT` and its clauses.

use super::{Parsed, Parser, is_name};
use crate::bounds::JOINS_MAX;
use crate::{
    Emit, Expr, Join, JoinKind, OrderBy, Query, Relation, SelectItem, Window, WindowKind, Within,
};

impl Parser<'_> {
    pub(super) fn query(&mut self) -> Parsed<Box<Query>> {
        self.expect("SELECT")?;
        let select = self.list(&mut Self::select_item)?;
        self.expect("FROM")?;
        Ok(Box::new(Query {
            select,
            from: self.relation()?,
            joins: self.joins()?,
            window: self.after("WINDOW", Self::window)?,
            filter: self.after("WHERE", Self::expr)?,
            group_by: self.after("GROUP BY", Self::keys)?.unwrap_or_default(),
            partition_by: self.after("PARTITION BY", Self::keys)?.unwrap_or_default(),
            having: self.after("HAVING", Self::expr)?,
            order_by: self
                .after("ORDER BY", |parser| parser.list(&mut Self::order_by))?
                .unwrap_or_default(),
            emit: self.after("EMIT", Self::emit)?,
            limit: self.after("LIMIT", Self::count)?,
        }))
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

    fn alias(&mut self) -> Parsed<Option<String>> {
        let token = self.peek();
        let explicit = self.eat("AS");
        if !explicit && (!is_name(token) || token.is("EMIT") || token.is("PARTITION")) {
            return Ok(None);
        }
        let alias = self.name("an alias")?;
        self.bare_alias = (!explicit).then_some(token);
        Ok(Some(alias.text))
    }

    fn relation(&mut self) -> Parsed<Relation> {
        Ok(Relation { name: self.name("the name of a stream or table")?, alias: self.alias()? })
    }

    fn joins(&mut self) -> Parsed<Vec<Join>> {
        let mut joins = Vec::new();
        loop {
            let start = self.peek();
            let outer =
                [("LEFT", JoinKind::Left), ("RIGHT", JoinKind::Right), ("FULL", JoinKind::Full)];
            let kind = if self.eat("JOIN") || self.eat_phrase("INNER JOIN")? {
                JoinKind::Inner
            } else if let Some(kind) = self.choose(&outer) {
                self.eat("OUTER");
                self.expect("JOIN")?;
                kind
            } else {
                return Ok(joins);
            };
            if joins.len() == JOINS_MAX {
                return Err(start.error(format!("A query may have at most {JOINS_MAX} joins.")));
            }
            let (right, within) = (self.relation()?, self.after("WITHIN", Self::within)?);
            self.expect("ON")?;
            joins.push(Join { kind, right, within, on: self.expr()? });
        }
    }

    fn within(&mut self) -> Parsed<Within> {
        let is_pair = self.eat("(");
        let before_ms = self.duration_ms()?;
        let mut after_ms = before_ms;
        if is_pair {
            self.expect(",")?;
            after_ms = self.duration_ms()?;
            self.expect(")")?;
        }
        Ok(Within { before_ms, after_ms, grace_ms: self.after("GRACE PERIOD", Self::duration_ms)? })
    }

    fn window(&mut self) -> Parsed<Window> {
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
    fn keys(&mut self) -> Parsed<Vec<Expr>> {
        if self.is_at_bracketed_list() {
            self.bracketed(&mut Self::value)
        } else {
            self.list(&mut Self::value)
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
        Ok(OrderBy {
            expr: self.expr()?,
            descending: self.choose(&[("ASC", false), ("DESC", true)]).unwrap_or(false),
        })
    }

    fn emit(&mut self) -> Parsed<Emit> {
        self.choose(&[("CHANGES", Emit::Changes), ("FINAL", Emit::Final)])
            .ok_or_else(|| self.error())
    }
}
