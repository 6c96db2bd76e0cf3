//! Expressions, by precedence climbing.
//!
//! Every recursion passes [`Parser::operand`], which bounds the stack. Every node passes [`Parser::node`],
//! which bounds the tree. The functions are small because a debug build gives each temporary its own place on
//! the stack.

use super::unsupported::unsupported;
use super::{Distinct, Parsed, Parser, is_name, literal, types};
use crate::bounds::{PARAMETERS_MAX, REGEXP_CALLS_MAX};
use crate::lexer::{Kind, Token};
use crate::print::Level;
use crate::{ArithmeticOp, CompareOp, DEPTH_MAX, Expr, ExprKind, Literal, Position, SqlError};

#[derive(Clone, Copy)]
enum Infix {
    /// An operator whose whole chain becomes one node.
    Chain(fn(Vec<Expr>) -> ExprKind),
    Compare(CompareOp),
    Arithmetic(ArithmeticOp),
    /// `IS`, or `[NOT] BETWEEN`, `IN` or `LIKE`.
    Test,
    Subscript,
    Field,
    Cast,
}

const INFIX: [(&str, Level, Infix); 23] = [
    ("OR", Level::Or, Infix::Chain(ExprKind::Or)),
    ("AND", Level::And, Infix::Chain(ExprKind::And)),
    ("=", Level::Compare, Infix::Compare(CompareOp::Equal)),
    ("<>", Level::Compare, Infix::Compare(CompareOp::NotEqual)),
    ("!=", Level::Compare, Infix::Compare(CompareOp::NotEqual)),
    ("<", Level::Compare, Infix::Compare(CompareOp::Less)),
    ("<=", Level::Compare, Infix::Compare(CompareOp::LessOrEqual)),
    (">", Level::Compare, Infix::Compare(CompareOp::Greater)),
    (">=", Level::Compare, Infix::Compare(CompareOp::GreaterOrEqual)),
    ("IS", Level::Compare, Infix::Test),
    ("NOT", Level::Compare, Infix::Test),
    ("BETWEEN", Level::Compare, Infix::Test),
    ("IN", Level::Compare, Infix::Test),
    ("LIKE", Level::Compare, Infix::Test),
    ("||", Level::Concat, Infix::Chain(|args| ExprKind::Call { name: "CONCAT".to_owned(), args })),
    ("+", Level::Sum, Infix::Arithmetic(ArithmeticOp::Add)),
    ("-", Level::Sum, Infix::Arithmetic(ArithmeticOp::Subtract)),
    ("*", Level::Product, Infix::Arithmetic(ArithmeticOp::Multiply)),
    ("/", Level::Product, Infix::Arithmetic(ArithmeticOp::Divide)),
    ("%", Level::Product, Infix::Arithmetic(ArithmeticOp::Modulo)),
    ("[", Level::Atom, Infix::Subscript),
    ("->", Level::Atom, Infix::Field),
    ("::", Level::Atom, Infix::Cast),
];

const TIME_TYPES: [&str; 3] = ["DATE", "TIME", "TIMESTAMP"];

impl Parser<'_> {
    pub(super) fn expr(&mut self) -> Parsed<Expr> {
        self.operand(Level::Or).map(|expr| *expr)
    }

    /// An expression that has no comparison and no logic outside brackets.
    pub(super) fn value(&mut self) -> Parsed<Expr> {
        self.operand(Level::Concat).map(|expr| *expr)
    }

    /// An expression whose operators bind at least as tightly as `least`.
    fn operand(&mut self, least: Level) -> Parsed<Box<Expr>> {
        if self.nesting == DEPTH_MAX || self.brackets > DEPTH_MAX {
            return Err(too_deep(self.peek().position));
        }
        self.nesting += 1;
        let siblings = std::mem::take(&mut self.height);
        let mut left = self.prefix(least)?;
        while let Some((level, infix)) = self.next_infix(least) {
            left = self.infix(left, level, infix)?;
        }
        self.height = self.height.max(siblings);
        self.nesting -= 1;
        Ok(left)
    }

    /// Puts a node above all that the current operand has parsed so far.
    fn node(&mut self, position: Position, kind: ExprKind) -> Parsed<Box<Expr>> {
        self.height += 1;
        if self.height > DEPTH_MAX {
            return Err(too_deep(position));
        }
        Ok(Box::new(Expr { kind, position }))
    }

    fn next_infix(&self, least: Level) -> Option<(Level, Infix)> {
        let token = self.peek();
        // `->*` belongs to the item of the SELECT.
        if token.is("->") && self.ahead(1).is("*") {
            return None;
        }
        let (_, level, infix) =
            INFIX.iter().find(|(word, level, _)| *level >= least && token.is(word))?;
        Some((*level, *infix))
    }

    fn infix(&mut self, left: Box<Expr>, level: Level, infix: Infix) -> Parsed<Box<Expr>> {
        let operator = self.advance();
        let kind = match infix {
            Infix::Chain(make) => make(self.chain(*left, operator.text, level)?),
            Infix::Compare(op) if self.is_at_quantifier() => return self.quantified(left, op),
            Infix::Cast => {
                let ty = self.ty()?;
                self.height = self.height.max(types::levels(&ty));
                ExprKind::Cast { value: left, ty }
            }
            Infix::Compare(op) => {
                ExprKind::Compare { op, left, right: self.operand(level.tighter())? }
            }
            Infix::Arithmetic(op) => {
                ExprKind::Arithmetic { op, left, right: self.operand(level.tighter())? }
            }
            Infix::Subscript => ExprKind::Subscript { base: left, index: self.enclosed("]")? },
            Infix::Field => {
                ExprKind::Field { base: left, name: self.any_name("the name of a field")?.text }
            }
            Infix::Test => return self.test(left),
        };
        self.node(operator.position, kind)
    }

    fn is_at_quantifier(&self) -> bool {
        ["ANY", "SOME", "ALL"].iter().any(|word| self.peek().is(word))
            && self.ahead(1).is("(")
            && self.is_at_query(2)
    }

    /// `= ANY (query)` is `IN`, and `<> ALL (query)` is `NOT IN`.
    fn quantified(&mut self, value: Box<Expr>, op: CompareOp) -> Parsed<Box<Expr>> {
        let word = self.advance();
        let is_all = word.is("ALL");
        if op != if is_all { CompareOp::NotEqual } else { CompareOp::Equal } {
            let construct = format!("{op} {}", word.text.to_ascii_uppercase());
            return Err(unsupported(word, &construct, "Use EXISTS, or compare with MIN or MAX."));
        }
        self.advance();
        let query = self.enclosed_query()?;
        let is_in = self.node(word.position, ExprKind::InQuery { value, query })?;
        if is_all { self.node(word.position, ExprKind::Not(is_in)) } else { Ok(is_in) }
    }

    fn chain(&mut self, first: Expr, operator: &str, level: Level) -> Parsed<Vec<Expr>> {
        let mut terms = vec![first];
        loop {
            terms.push(*self.operand(level.tighter())?);
            if !self.eat_quietly(operator) {
                return Ok(terms);
            }
        }
    }

    fn enclosed(&mut self, closing: &'static str) -> Parsed<Box<Expr>> {
        let inner = self.operand(Level::Or)?;
        self.expect(closing)?;
        Ok(inner)
    }

    fn test(&mut self, value: Box<Expr>) -> Parsed<Box<Expr>> {
        // The operator is the first word of the test.
        self.at -= 1;
        let position = self.peek().position;
        let is = self.eat_quietly("IS");
        let negated = self.eat("NOT");
        let kind = if !is {
            self.membership(value)?
        } else if self.eat("NULL") || self.eat_quietly("UNKNOWN") {
            ExprKind::IsNull(value)
        } else {
            if self.peek().is("TRUE") || self.peek().is("FALSE") {
                let op = if negated { CompareOp::Distinct } else { CompareOp::NotDistinct };
                let right = self.operand(Level::Atom)?;
                return self.node(position, ExprKind::Compare { op, left: value, right });
            }
            self.expect("DISTINCT FROM")?;
            let op = if negated { CompareOp::NotDistinct } else { CompareOp::Distinct };
            let right = self.operand(Level::Concat)?;
            return self.node(position, ExprKind::Compare { op, left: value, right });
        };
        let plain = self.node(position, kind)?;
        if negated { self.node(position, ExprKind::Not(plain)) } else { Ok(plain) }
    }

    fn membership(&mut self, value: Box<Expr>) -> Parsed<ExprKind> {
        if self.eat("BETWEEN") {
            let low = self.operand(Level::Concat)?;
            self.expect("AND")?;
            Ok(ExprKind::Between { value, low, high: self.operand(Level::Concat)? })
        } else if self.eat("IN") {
            if self.is_at_query(1) && self.eat_quietly("(") {
                return Ok(ExprKind::InQuery { value, query: self.enclosed_query()? });
            }
            Ok(ExprKind::In { value, list: self.bracketed(&mut Self::expr)? })
        } else {
            self.expect("LIKE")?;
            Ok(ExprKind::Like {
                value,
                pattern: self.operand(Level::Concat)?,
                escape: self.after("ESCAPE", Self::character)?,
            })
        }
    }

    fn character(&mut self) -> Parsed<char> {
        let token = self.peek();
        self.text()?
            .parse()
            .map_err(|_| token.error("Expected exactly one character after ESCAPE."))
    }

    fn prefix(&mut self, least: Level) -> Parsed<Box<Expr>> {
        let position = self.peek().position;
        if self.peek().is("(") && !self.is_at_query(1) {
            self.advance();
            // The content of the brackets takes their level.
            (self.nesting, self.brackets) = (self.nesting - 1, self.brackets + 1);
            let inner = self.operand(Level::Or)?;
            self.close_bracket()?;
            (self.nesting, self.brackets) = (self.nesting + 1, self.brackets - 1);
            return Ok(inner);
        }
        let kind = match self.literal()? {
            Some(literal) => ExprKind::Literal(literal),
            None => self.prefix_rule(least)(self)?,
        };
        self.node(position, kind)
    }

    fn close_bracket(&mut self) -> Parsed<()> {
        if self.peek().is(",") {
            return Err(unsupported(
                self.peek(),
                "A row of several values",
                "Compare each of them.",
            ));
        }
        self.expect(")")
    }

    /// Takes the words that open a construct, and returns the rule for its rest.
    fn prefix_rule(&mut self, least: Level) -> fn(&mut Self) -> Parsed<ExprKind> {
        let (first, second) = (self.peek(), self.ahead(1));
        let (words, rule): (usize, fn(&mut Self) -> Parsed<ExprKind>) = if first.is("NOT")
            && least <= Level::Not
        {
            (1, |parser| parser.operand(Level::Not).map(ExprKind::Not))
        } else if first.is("-") {
            (1, |parser| parser.operand(Level::Sign).map(ExprKind::Negate))
        } else if first.is("+") {
            (1, |parser| parser.operand(Level::Sign).map(ExprKind::Plus))
        } else if first.is("(") {
            (1, |parser| parser.enclosed_query().map(ExprKind::Subquery))
        } else if first.is("EXISTS") && second.is("(") && self.is_at_query(2) {
            (2, |parser| parser.enclosed_query().map(ExprKind::Exists))
        } else if first.is("CASE") {
            (1, Self::case)
        } else if first.is("CAST") {
            (1, Self::cast)
        } else if first.is("ARRAY") && second.is("[") {
            (2, |parser| parser.list_until("]", &mut Self::expr).map(ExprKind::Array))
        } else if first.is("MAP") && second.is("(") {
            (2, |parser| parser.list_until(")", &mut |parser| parser.pair(":=")).map(ExprKind::Map))
        } else if first.is("STRUCT") && second.is("(") {
            (2, Self::structure)
        } else if first.is("INTERVAL") && matches!(second.kind, Kind::Text | Kind::Number) {
            (1, Self::interval)
        } else if second.kind == Kind::Text && TIME_TYPES.iter().any(|word| first.is(word)) {
            (0, Self::time_literal)
        } else if is_name(first) && second.is("(") {
            (0, Self::call)
        } else {
            (0, Self::reference)
        };
        for _ in 0..words {
            self.advance();
        }
        rule
    }

    fn pair(&mut self, between: &'static str) -> Parsed<(Expr, Expr)> {
        let first = self.enclosed(between)?;
        Ok((*first, self.expr()?))
    }

    fn case(&mut self) -> Parsed<ExprKind> {
        let operand = if self.eat("WHEN") { None } else { Some(self.enclosed("WHEN")?) };
        let mut branches = Vec::new();
        while branches.is_empty() || self.eat("WHEN") {
            branches.push(self.pair("THEN")?);
        }
        let otherwise = if self.eat("ELSE") { Some(self.operand(Level::Or)?) } else { None };
        self.expect("END")?;
        Ok(ExprKind::Case { operand, branches, otherwise })
    }

    fn cast(&mut self) -> Parsed<ExprKind> {
        self.expect("(")?;
        let (value, ty) = (self.enclosed("AS")?, self.ty()?);
        self.height = self.height.max(types::levels(&ty));
        self.expect(")")?;
        Ok(ExprKind::Cast { value, ty })
    }

    /// `DATE '2030-04-09'` is a `CAST` of the text.
    fn time_literal(&mut self) -> Parsed<ExprKind> {
        let (ty, token) = (self.ty()?, self.advance());
        let text = ExprKind::Literal(Literal::String(token.unquoted()));
        self.height = self.height.max(1);
        Ok(ExprKind::Cast { value: Box::new(Expr { kind: text, position: token.position }), ty })
    }

    fn structure(&mut self) -> Parsed<ExprKind> {
        let mut names = Distinct::default();
        let fields = self.list_until(")", &mut |parser| {
            let name = names.add(parser.any_name("the name of a field")?)?.text;
            parser.expect(":=")?;
            Ok((name, parser.expr()?))
        });
        fields.map(ExprKind::Struct)
    }

    fn reference(&mut self) -> Parsed<ExprKind> {
        if !is_name(self.peek()) {
            return Err(self.unexpected("an expression"));
        }
        let name = self.any_name("an expression")?.text;
        Ok(if self.eat_quietly(".") {
            ExprKind::Column {
                source: Some(name),
                name: self.any_name("the name of a column")?.text,
            }
        } else if self.parameters.contains(&name) {
            ExprKind::Variable(name)
        } else {
            ExprKind::Column { source: None, name }
        })
    }

    fn call(&mut self) -> Parsed<ExprKind> {
        let name = self.function_name()?;
        self.advance();
        self.check_arguments(&name)?;
        let mut args = self.argument_rule(&name)(self)?;
        if self.peek().is("FILTER") && self.ahead(1).is("(") && self.ahead(2).is("WHERE") {
            self.filter(&mut args)?;
        }
        Ok(ExprKind::Call { name, args })
    }

    /// The rule for the arguments of a function, with the closing bracket.
    fn argument_rule(&mut self, name: &str) -> fn(&mut Self) -> Parsed<Vec<Expr>> {
        let (first, second) = (self.peek(), self.ahead(1));
        if first.is("*") && second.is(")") {
            self.advance();
        }
        if first.is("DISTINCT") {
            Self::distinct_arguments
        } else if name == "EXTRACT"
            && matches!(first.kind, Kind::Word | Kind::Text)
            && second.is("FROM")
        {
            Self::field_and_time
        } else if name == "SUBSTRING" && !first.is(")") {
            Self::substring_arguments
        } else if name.ends_with("ADD") || name.ends_with("SUB") {
            |parser| {
                let mut is_first = true;
                parser.list_until(")", &mut |parser| parser.argument(std::mem::take(&mut is_first)))
            }
        } else {
            |parser| parser.list_until(")", &mut |parser| parser.argument(false))
        }
    }

    fn distinct_arguments(&mut self) -> Parsed<Vec<Expr>> {
        let mut args = vec![*self.modifier(ExprKind::Distinct)?];
        while self.eat(",") {
            args.push(self.argument(false)?);
        }
        self.expect(")")?;
        Ok(args)
    }

    /// `text FROM start [FOR length]`, or a plain list.
    fn substring_arguments(&mut self) -> Parsed<Vec<Expr>> {
        let mut args = self.list(&mut |parser| parser.argument(false))?;
        if args.len() == 1 && self.peek().is("FOR") {
            args.push(Expr::new(ExprKind::Literal(Literal::Integer(1))));
        }
        for (count, word) in [(1, "FROM"), (2, "FOR")] {
            if args.len() == count && self.eat_quietly(word) {
                args.push(self.expr()?);
            }
        }
        self.expect(")")?;
        Ok(args)
    }

    fn field_and_time(&mut self) -> Parsed<Vec<Expr>> {
        let token = self.advance();
        let field = ExprKind::Literal(Literal::String(token.unquoted().to_ascii_uppercase()));
        self.advance();
        Ok(vec![Expr { kind: field, position: token.position }, *self.enclosed(")")?])
    }

    fn filter(&mut self, args: &mut Vec<Expr>) -> Parsed<()> {
        self.expect("FILTER (")?;
        args.push(*self.modifier(ExprKind::Filter)?);
        self.expect(")")
    }

    /// Takes a keyword, and makes an argument of the expression after it.
    fn modifier(&mut self, wrap: fn(Box<Expr>) -> ExprKind) -> Parsed<Box<Expr>> {
        let (position, siblings) = (self.advance().position, std::mem::take(&mut self.height));
        let inner = self.operand(Level::Or)?;
        let modifier = self.node(position, wrap(inner))?;
        self.height = self.height.max(siblings);
        Ok(modifier)
    }

    fn function_name(&mut self) -> Parsed<String> {
        let mut name = self.any_name("a function")?;
        name.text.make_ascii_uppercase();
        self.regexp_calls += usize::from(name.text.starts_with("REGEXP_"));
        if self.regexp_calls > REGEXP_CALLS_MAX {
            return Err(name.error(format!(
                "A statement may have at most {REGEXP_CALLS_MAX} calls with regular expressions."
            )));
        }
        Ok(name.text)
    }

    fn argument(&mut self, unit_allowed: bool) -> Parsed<Expr> {
        let first = self.peek();
        if let Some(unit) = literal::unit(first).filter(|_| unit_allowed && self.ahead(1).is(",")) {
            self.advance();
            return self.node(first.position, ExprKind::Unit(unit)).map(|unit| *unit);
        }
        if self.is_at_lambda() { self.lambda(first) } else { self.expr() }
    }

    fn is_at_lambda(&self) -> bool {
        if !self.peek().is("(") {
            return self.ahead(1).is("=>");
        }
        let mut at = 1;
        while is_name(self.ahead(at)) && self.ahead(at + 1).is(",") {
            at += 2;
        }
        self.ahead(at + 1).is(")") && self.ahead(at + 2).is("=>")
    }

    fn lambda(&mut self, first: Token<'_>) -> Parsed<Expr> {
        let params = self.lambda_parameters(first)?;
        let (outer, siblings) = (self.parameters.len(), std::mem::take(&mut self.height));
        self.parameters.extend_from_slice(&params);
        let body = self.operand(Level::Or)?;
        self.parameters.truncate(outer);
        let lambda = self.node(first.position, ExprKind::Lambda { params, body })?;
        self.height = self.height.max(siblings);
        Ok(*lambda)
    }

    fn lambda_parameters(&mut self, first: Token<'_>) -> Parsed<Vec<String>> {
        let mut names = Distinct::default();
        let mut parameter =
            |parser: &mut Self| Ok(names.add(parser.name("the name of a parameter")?)?.text);
        let params =
            if first.is("(") { self.bracketed(&mut parameter)? } else { vec![parameter(self)?] };
        if params.len() > PARAMETERS_MAX {
            return Err(
                first.error(format!("A lambda may have at most {PARAMETERS_MAX} parameters."))
            );
        }
        self.expect("=>")?;
        Ok(params)
    }
}

fn too_deep(position: Position) -> SqlError {
    SqlError::at(
        position,
        format!("An expression may have at most {DEPTH_MAX} levels of operators and brackets."),
    )
}
