//! A parser by recursive descent. This file has the entry points and the steps that all rules share.
//!
//! Each failed attempt to take a token notes what it wanted, and each taken token clears the notes. So an
//! error lists all that could stand at its place. An error never repeats a quoted text, which may be a secret.

mod definition;
mod expr;
mod from;
mod interval;
mod literal;
mod query;
mod statement;
mod types;
mod unsupported;

use std::collections::BTreeSet;

use crate::bounds::{PRINTED_BYTES_MAX, SHOWN_CHARS_MAX};
use crate::keywords::is_reserved;
use crate::lexer::{FIRST, Kind, Lexer, Token};
use crate::{Column, Expr, Name, Position, SqlError, SqlType, Statement, Types, nearest};

type Parsed<T> = Result<T, SqlError>;

/// Parses one statement that has no variables, such as a printed one. The semicolon is optional.
///
/// # Errors
/// The text is not one statement, passes a bound, or uses an unknown type.
pub fn parse_statement(text: &str, types: &Types) -> Result<Statement, SqlError> {
    parse_at(text, FIRST, types)
}

pub(crate) fn parse_at(text: &str, start: Position, types: &Types) -> Parsed<Statement> {
    let mut parser = Parser::new(text, start, types)?;
    let statement = parser.statement()?;
    parser.eat_quietly(";");
    parser.finish(statement)
}

/// Parses an expression.
///
/// # Errors
/// The text is not one expression, passes a bound, or uses an unknown type.
pub fn parse_expr(text: &str, types: &Types) -> Result<Expr, SqlError> {
    parse_all(text, types, |parser| parser.expr())
}

/// Parses a type, such as `ARRAY<INT>`.
///
/// # Errors
/// The text is not one known type, or passes a bound.
pub fn parse_type(text: &str, types: &Types) -> Result<SqlType, SqlError> {
    parse_all(text, types, |parser| parser.ty())
}

/// Parses a schema, such as `ID INT KEY, CITY STRING`. `KEY` and `PRIMARY KEY` mean the same.
///
/// # Errors
/// The text is not a list of columns with different names, or passes a bound.
pub fn parse_columns(text: &str, types: &Types) -> Result<Vec<Column>, SqlError> {
    parse_all(
        text,
        types,
        |parser| if parser.is_at_end() { Ok(Vec::new()) } else { parser.columns(None) },
    )
}

/// Parses a name that stands in a setting: `city` gives `CITY`, and `` `city` `` gives `city`.
///
/// # Errors
/// The text is not one name. The error has no position.
pub fn parse_name(text: &str) -> Result<String, SqlError> {
    parse_all(text, &Types::new(), |parser| parser.any_name("a name"))
        .map(|name| name.text)
        .map_err(|error| SqlError::new(error.message))
}

/// Parses a length of time that stands in a setting, such as `30 SECONDS`, into milliseconds.
///
/// # Errors
/// The text is not a whole number and a unit. The error has no position.
pub fn parse_duration_ms(text: &str) -> Result<i64, SqlError> {
    parse_all(text, &Types::new(), |parser| parser.duration_ms())
        .map_err(|error| SqlError::new(error.message))
}

fn parse_all<T>(text: &str, types: &Types, rule: fn(&mut Parser<'_>) -> Parsed<T>) -> Parsed<T> {
    let mut parser = Parser::new(text, FIRST, types)?;
    let parsed = rule(&mut parser)?;
    parser.finish(parsed)
}

struct Parser<'a> {
    tokens: Vec<Token<'a>>,
    end: Token<'a>,
    /// The index of the next token.
    at: usize,
    /// All that could stand at the next token: keywords, symbols, and descriptions in lower case.
    expected: Vec<&'static str>,
    /// The token before the next one, if the parser took it as an alias without `AS`.
    bare_alias: Option<Token<'a>>,
    types: &'a Types,
    named_types_bytes: usize,
    regexp_calls: usize,
    joins: usize,
    /// The queries and bracketed joins that are begun and not finished.
    queries: usize,
    /// The parameters of the enclosing lambdas.
    parameters: Vec<String>,
    /// The levels of the expression that are begun and not finished.
    nesting: usize,
    /// The open brackets that only group.
    brackets: usize,
    /// The levels of the deepest finished part of the current expression.
    height: usize,
}

impl<'a> Parser<'a> {
    fn new(text: &'a str, start: Position, types: &'a Types) -> Parsed<Self> {
        if text.len() > PRINTED_BYTES_MAX {
            return Err(SqlError::at(
                start,
                format!("The text has more than {PRINTED_BYTES_MAX} bytes."),
            ));
        }
        let mut lexer = Lexer::new(text, start);
        let mut tokens = Vec::new();
        while let Some(token) = lexer.next()? {
            tokens.push(token);
        }
        Ok(Self {
            tokens,
            end: lexer.end(),
            at: 0,
            expected: Vec::new(),
            bare_alias: None,
            types,
            named_types_bytes: 0,
            regexp_calls: 0,
            joins: 0,
            queries: 0,
            parameters: Vec::new(),
            nesting: 0,
            brackets: 0,
            height: 0,
        })
    }

    fn finish<T>(mut self, parsed: T) -> Parsed<T> {
        if self.peek().kind == Kind::End { Ok(parsed) } else { Err(self.unexpected("the end")) }
    }

    fn peek(&self) -> Token<'a> {
        self.ahead(0)
    }

    fn ahead(&self, count: usize) -> Token<'a> {
        self.tokens.get(self.at + count).copied().unwrap_or(self.end)
    }

    fn is_at_end(&self) -> bool {
        self.peek().kind == Kind::End
    }

    fn advance(&mut self) -> Token<'a> {
        let token = self.peek();
        self.at += 1;
        self.expected.clear();
        self.bare_alias = None;
        token
    }

    /// Takes a keyword or symbol if it is next. An error does not list it.
    fn eat_quietly(&mut self, word: &str) -> bool {
        let found = self.peek().is(word);
        if found {
            self.advance();
        }
        found
    }

    /// Takes a keyword or symbol if it is next.
    fn eat(&mut self, word: &'static str) -> bool {
        self.expected.push(word);
        self.eat_quietly(word)
    }

    /// Takes keywords or symbols, given with spaces between them.
    fn expect(&mut self, words: &'static str) -> Parsed<()> {
        match words.split(' ').all(|word| self.eat(word)) {
            true => Ok(()),
            false => Err(self.error()),
        }
    }

    /// Takes several words if the first one is next.
    fn eat_phrase(&mut self, words: &'static str) -> Parsed<bool> {
        let (first, rest) = words.split_once(' ').unwrap_or((words, ""));
        if !self.eat(first) {
            return Ok(false);
        }
        if !rest.is_empty() {
            self.expect(rest)?;
        }
        Ok(true)
    }

    /// Parses by `rule` if the phrase is next.
    fn after<T>(
        &mut self,
        phrase: &'static str,
        rule: fn(&mut Self) -> Parsed<T>,
    ) -> Parsed<Option<T>> {
        if self.eat_phrase(phrase)? { rule(self).map(Some) } else { Ok(None) }
    }

    /// Takes one of the words if it is next, and returns its meaning.
    fn choose<T: Copy>(&mut self, choices: &[(&'static str, T)]) -> Option<T> {
        choices.iter().find(|(word, _)| self.eat(word)).map(|(_, meaning)| *meaning)
    }

    /// One or more items with commas between them.
    fn list<T>(&mut self, item: &mut dyn FnMut(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        let mut items = Vec::new();
        loop {
            items.push(item(self)?);
            if !self.eat(",") {
                return Ok(items);
            }
        }
    }

    /// Any number of items, and the closing bracket.
    fn list_until<T>(
        &mut self,
        closing: &'static str,
        item: &mut dyn FnMut(&mut Self) -> Parsed<T>,
    ) -> Parsed<Vec<T>> {
        if self.eat(closing) {
            return Ok(Vec::new());
        }
        let items = self.list(item)?;
        self.expect(closing)?;
        Ok(items)
    }

    /// One or more items in round brackets.
    fn bracketed<T>(&mut self, item: &mut dyn FnMut(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        self.expect("(")?;
        let items = self.list(item)?;
        self.expect(")")?;
        Ok(items)
    }

    /// A name that is no reserved word. `what` describes it in an error.
    fn name(&mut self, what: &'static str) -> Parsed<Name> {
        let token = self.peek();
        if token.kind == Kind::Word && is_reserved(token.text) {
            let mut error = self.unexpected(what);
            error.message.push_str(" A reserved word needs backticks to be a name.");
            return Err(error);
        }
        self.any_name(what)
    }

    /// A name at a place where no keyword can stand.
    fn any_name(&mut self, what: &'static str) -> Parsed<Name> {
        let token = self.peek();
        let text = match token.kind {
            Kind::Word => token.text.to_ascii_uppercase(),
            Kind::QuotedName if token.text.len() > "``".len() => token.unquoted(),
            Kind::QuotedName => return Err(token.error("A name may not be empty.")),
            _ => return Err(self.unexpected(what)),
        };
        self.advance();
        Ok(Name { text, position: token.position })
    }

    /// The error for the next token, which is not `what` and nothing else that was tried.
    fn unexpected(&mut self, what: &'static str) -> SqlError {
        self.expected.push(what);
        self.error()
    }

    fn error(&self) -> SqlError {
        if let Some(error) = self.unsupported_construct() {
            return error;
        }
        let mut seen = BTreeSet::new();
        let expected: Vec<_> =
            self.expected.iter().copied().filter(|what| seen.insert(*what)).collect();
        let keywords =
            || expected.iter().filter(|what| what.bytes().all(|byte| byte.is_ascii_uppercase()));
        // In `SELECT a FORM t`, the mistake is the word that passed as an alias.
        let token = self
            .bare_alias
            .filter(|alias| nearest(alias.text, keywords()).is_some())
            .unwrap_or(self.peek());
        let shown = |what: &&str| {
            if what.contains(char::is_alphabetic) {
                (*what).to_owned()
            } else {
                format!("'{what}'")
            }
        };
        let mut choices: Vec<_> = expected.iter().map(shown).collect();
        let last = choices.pop().unwrap_or_default();
        let choices =
            if choices.is_empty() { last } else { format!("{} or {last}", choices.join(", ")) };
        let error = token.error(format!("Expected {choices}, but found {}.", describe(token)));
        if token.kind == Kind::Word { error.suggest(token.text, keywords()) } else { error }
    }
}

fn describe(token: Token<'_>) -> String {
    let shown = || {
        token.text.chars().take(SHOWN_CHARS_MAX).flat_map(char::escape_debug).collect::<String>()
    };
    match token.kind {
        Kind::End => "the end".to_owned(),
        Kind::Text => "a text in single quotes".to_owned(),
        Kind::QuotedName => "a name in quotes".to_owned(),
        Kind::Symbol => format!("'{}'", shown()),
        Kind::Word | Kind::Number | Kind::Variable => shown(),
    }
}

fn is_name(token: Token<'_>) -> bool {
    token.kind == Kind::QuotedName || (token.kind == Kind::Word && !is_reserved(token.text))
}

/// The names of one list, which must differ from each other.
#[derive(Default)]
struct Distinct(BTreeSet<String>);

impl Distinct {
    fn add(&mut self, name: Name) -> Parsed<Name> {
        match self.0.insert(name.text.clone()) {
            true => Ok(name),
            false => Err(name.error(format!("The name {name} occurs twice in this list."))),
        }
    }
}
