//! The `FROM` clause: tables, derived tables and joins.

use super::unsupported::unsupported;
use super::{Parsed, Parser};
use crate::bounds::JOINS_MAX;
use crate::{Derived, Expr, ExprKind, Join, JoinForm, JoinKind, Literal, Relation, Within};

impl Parser<'_> {
    pub(super) fn relation(&mut self) -> Parsed<Relation> {
        let start = self.peek();
        let mut relation = if self.eat_quietly("(") {
            let derived = match self.is_at_query(0) || self.peek().is("VALUES") {
                true => Derived::Query(self.query()?),
                false => self.nested(|it| Ok(Derived::Joins(it.relation()?, it.joins()?)))?,
            };
            self.expect(")")?;
            Relation::derived(start.position, derived)
        } else {
            self.table()?
        };
        relation.alias = self.alias()?;
        if relation.alias.is_some() {
            relation.columns = self.column_names()?;
        }
        Ok(relation)
    }

    fn table(&mut self) -> Parsed<Relation> {
        let start = self.peek();
        let name = self.name("the name of a stream or table")?;
        if start.is("LATERAL") && (self.peek().is("(") || self.ahead(1).is("(")) {
            return Err(unsupported(start, "LATERAL", ""));
        }
        if self.peek().is("(") {
            return Err(unsupported(start, "A function in FROM", ""));
        }
        if self.peek().is(".") {
            return Err(unsupported(start, "A schema before the name of a table", "Leave it out."));
        }
        Ok(Relation { name, derived: None, alias: None, columns: Vec::new() })
    }

    pub(super) fn joins(&mut self) -> Parsed<Vec<Join>> {
        let mut joins = Vec::new();
        loop {
            let start = self.peek();
            let Some((kind, form)) = self.join_words()? else { return Ok(joins) };
            if self.joins == JOINS_MAX {
                return Err(start.error(format!("A query may have at most {JOINS_MAX} joins.")));
            }
            self.joins += 1;
            let on = Expr::new(ExprKind::Literal(Literal::Boolean(true)));
            joins.push(Join { kind, right: self.relation()?, within: None, on, form });
            if let Some(join) = joins.last_mut().filter(|join| join.form == JoinForm::On) {
                self.join_condition(join)?;
            }
        }
    }

    /// The words before a joined table.
    fn join_words(&mut self) -> Parsed<Option<(JoinKind, JoinForm)>> {
        if self.eat_quietly(",") {
            return Ok(Some((JoinKind::Inner, JoinForm::Comma)));
        }
        if self.eat_quietly("CROSS") {
            self.expect("JOIN")?;
            return Ok(Some((JoinKind::Inner, JoinForm::Cross)));
        }
        let form = if self.eat_quietly("NATURAL") { JoinForm::Natural } else { JoinForm::On };
        let outer =
            [("LEFT", JoinKind::Left), ("RIGHT", JoinKind::Right), ("FULL", JoinKind::Full)];
        if self.eat("JOIN") || self.eat_phrase("INNER JOIN")? {
            Ok(Some((JoinKind::Inner, form)))
        } else if let Some(kind) = self.choose(&outer) {
            self.eat("OUTER");
            self.expect("JOIN")?;
            Ok(Some((kind, form)))
        } else if form == JoinForm::On {
            Ok(None)
        } else {
            Err(self.error())
        }
    }

    fn join_condition(&mut self, join: &mut Join) -> Parsed<()> {
        join.within = self.after("WITHIN", Self::within)?;
        if self.ahead(1).is("(") && self.eat_quietly("USING") {
            join.form = JoinForm::Using(self.column_names()?);
        } else if ["JOIN", "INNER", "LEFT", "RIGHT", "FULL"].iter().any(|word| self.peek().is(word))
        {
            let advice = "Write ON first, or put the inner join in brackets.";
            return Err(unsupported(self.peek(), "A join before the ON of another", advice));
        } else {
            self.expect("ON")?;
            join.on = self.expr()?;
        }
        Ok(())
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
}
