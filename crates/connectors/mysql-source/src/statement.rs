//! Tells what a statement of the log does, and to which tables. It is no parser of DDL.

use crate::catalog::Name;

/// The connector reads no further in a statement. A list of tables is far shorter.
const TOKENS_MAX: usize = 100_000;

#[derive(Debug, PartialEq)]
pub(crate) enum Token<'a> {
    Word(&'a str),
    /// A name in backticks, or in double quotes.
    Quoted(String),
    Text(String),
    Sign(char),
}

impl Token<'_> {
    pub(crate) fn into_text(self) -> Option<String> {
        if let Self::Text(text) = self { Some(text) } else { None }
    }

    /// Whether it is one of the words between the spaces.
    fn is(&self, words: &str) -> bool {
        matches!(self, Self::Word(own) if words.split(' ').any(|it| own.eq_ignore_ascii_case(it)))
    }

    fn name(&self) -> Option<&str> {
        match self {
            Self::Word(name) => Some(name),
            Self::Quoted(name) => Some(name),
            _ => None,
        }
    }
}

pub(crate) struct Tokens<'a>(&'a str);

impl<'a> Tokens<'a> {
    pub(crate) fn new(sql: &'a str) -> Self {
        Self(sql)
    }

    fn skip_comments(&mut self) {
        loop {
            let text = self.0.trim_start();
            let after = |text: &'a str, end| text.split_once(end).map_or("", |(_, rest)| rest);
            // The server runs the content of a comment that starts with `!`.
            self.0 = if let Some(rest) = text.strip_prefix("/*!").or(text.strip_prefix("/*M!")) {
                rest.trim_start_matches(|it: char| it.is_ascii_digit())
            } else if let Some(comment) = text.strip_prefix("/*") {
                after(comment, "*/")
            } else if let Some(rest) = text.strip_prefix("*/") {
                rest
            } else if ["#", "-- ", "--\t", "--\n", "--\r"].iter().any(|it| text.starts_with(it)) {
                after(text, "\n")
            } else {
                self.0 = text;
                return;
            };
        }
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        self.skip_comments();
        let is_letter =
            |it: char| it.is_ascii_alphanumeric() || "_$".contains(it) || !it.is_ascii();
        let mut chars = self.0.chars();
        let first = chars.next()?;
        if is_letter(first) {
            let (word, rest) =
                self.0.split_at(self.0.find(|it| !is_letter(it)).unwrap_or(self.0.len()));
            self.0 = rest;
            return Some(Token::Word(word));
        }
        let mut text = String::new();
        while let Some(next) = "`\"'".contains(first).then(|| chars.next()).flatten() {
            text.extend(match next {
                '\\' if first != '`' => chars.next().map(|it| match it {
                    'n' => '\n',
                    'r' => '\r',
                    '0' => '\0',
                    other => other,
                }),
                _ if next != first => Some(next),
                _ if chars.as_str().starts_with(first) => chars.next(),
                _ => break,
            });
        }
        self.0 = chars.as_str();
        Some(match first {
            '\'' => Token::Text(text),
            '`' | '"' => Token::Quoted(text),
            sign => Token::Sign(sign),
        })
    }
}

#[derive(Debug, PartialEq)]
pub(crate) enum Statement {
    Begin {
        is_xa: bool,
    },
    Commit,
    /// The server logs a rollback only if the transaction has also changed a table that cannot roll back.
    Rollback {
        is_whole: bool,
    },
    Truncate(Name),
    /// A name without a table stands for a database. With `keeps_columns`, each earlier column keeps its place, name
    /// and type.
    Ddl {
        names: Vec<Name>,
        keeps_columns: bool,
    },
    /// A change of rows in the statement format, with the tables that it may name.
    Write(Vec<Name>),
    Other,
}

struct Parser<'a> {
    rest: &'a [Token<'a>],
    database: &'a str,
}

impl Statement {
    /// `database` is the session's default.
    pub(crate) fn parse(sql: &str, database: &str) -> Self {
        if sql == "BEGIN" {
            return Self::Begin { is_xa: false };
        }
        let tokens: Vec<_> = Tokens::new(sql).take(TOKENS_MAX).collect();
        Parser { rest: &tokens, database }.statement()
    }
}

impl Parser<'_> {
    fn statement(mut self) -> Statement {
        if self.eat("set") {
            if !self.eat("statement") {
                return Statement::Other;
            }
            self.skip_past("for");
        }
        if self.eat("begin") {
            Statement::Begin { is_xa: false }
        } else if self.eat("xa") {
            if self.eat("start begin") {
                Statement::Begin { is_xa: true }
            } else {
                Statement::Other
            }
        } else if self.eat("commit") {
            Statement::Commit
        } else if self.eat("rollback") {
            Statement::Rollback { is_whole: !self.has("to") }
        } else if self.eat("truncate") {
            self.eat("table");
            self.name().map_or(Statement::Other, Statement::Truncate)
        } else if self.eat("insert replace") {
            while self.eat("low_priority delayed high_priority ignore into") {}
            Statement::Write(Vec::from_iter(self.name()))
        } else if self.eat("load") {
            self.skip_past("table");
            Statement::Write(Vec::from_iter(self.name()))
        } else if self.eat("update") {
            Statement::Write(self.names("set"))
        } else if self.eat("delete") {
            Statement::Write(self.names("where"))
        } else if self.eat("with") {
            Statement::Write(self.names(""))
        } else if self.eat("select do call") {
            Statement::Write(Vec::new())
        } else {
            self.ddl().unwrap_or(Statement::Other)
        }
    }

    fn ddl(&mut self) -> Option<Statement> {
        let verb = self.rest.split_off_first().filter(|it| it.is("create alter drop rename"))?;
        let replaces = self.eat("or") && self.eat("replace");
        let only_creates = verb.is("create") && !replaces;
        while self.eat("online offline ignore unique fulltext spatial") {}
        let object = self.rest.split_off_first()?;
        while self.eat("if not exists") {}
        let (names, keeps_columns) = if object.is("database schema") {
            (vec![Name::new(self.rest.first()?.name()?, "")], only_creates || verb.is("alter"))
        } else if object.is("index") {
            self.skip_past("on");
            (vec![self.name()?], true)
        } else if !object.is("table tables") {
            return None;
        } else if verb.is("create") {
            let names = vec![self.name()?];
            // In the row format, the server logs the new table's columns in place of the query.
            if self.has("select") {
                return Some(Statement::Write(names));
            }
            (names, only_creates)
        } else if verb.is("alter") {
            self.alter()?
        } else {
            (self.names(""), false)
        };
        Some(Statement::Ddl { names, keeps_columns })
    }

    fn alter(&mut self) -> Option<(Vec<Name>, bool)> {
        let (mut names, mut keeps_columns, mut depth) = (vec![self.name()?], true, 0);
        let ends_clause = |token: &Token<'_>| {
            depth += i32::from(*token == Token::Sign('(')) - i32::from(*token == Token::Sign(')'));
            depth == 0 && *token == Token::Sign(',')
        };
        for rest in self.rest.split(ends_clause) {
            let mut clause = Parser { rest, database: self.database };
            keeps_columns &= if clause.eat("add") {
                !clause.has("first after primary")
            } else if clause.eat("drop") {
                clause.eat("index key foreign check constraint partition")
            } else if clause.eat("rename") {
                let is_index = clause.eat("index key");
                if !is_index && !clause.eat("column") {
                    clause.eat("to as");
                    names.extend(clause.name());
                }
                is_index
            } else {
                clause
                    .eat("alter algorithm lock engine comment auto_increment force disable enable")
            };
        }
        Some((names, keeps_columns))
    }

    fn eat(&mut self, words: &str) -> bool {
        self.rest.first().is_some_and(|it| it.is(words)) && self.rest.split_off_first().is_some()
    }

    fn has(&self, words: &str) -> bool {
        self.rest.iter().any(|it| it.is(words))
    }

    fn skip_past(&mut self, word: &str) {
        while self.rest.split_off_first().is_some_and(|it| !it.is(word)) {}
    }

    fn name(&mut self) -> Option<Name> {
        let first = self.rest.split_off_first()?.name()?;
        let [Token::Sign('.'), second, rest @ ..] = self.rest else {
            return Some(Name::new(self.database, first));
        };
        self.rest = rest;
        Some(Name::new(first, second.name()?))
    }

    /// Each name before the word `end` that stands where the name of a table can.
    fn names(&mut self, end: &str) -> Vec<Name> {
        const BEFORE: &str = "from join straight_join using to update low_priority quick ignore";
        let (mut names, mut is_due) = (Vec::new(), true);
        while let Some(token) = self.rest.first().filter(|it| !it.is(end)) {
            let leads = token.is(BEFORE) || matches!(token, Token::Sign(',' | '('));
            if is_due && !leads {
                names.extend(self.name());
            } else {
                self.rest.split_off_first();
            }
            is_due = leads;
        }
        names
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn meaning(sql: &str) -> String {
        let list = |names: Vec<Name>| names.iter().map(|it| format!(" {it}")).collect::<String>();
        match Statement::parse(sql, "d") {
            Statement::Ddl { names, keeps_columns: true } => format!("keeps{}", list(names)),
            Statement::Ddl { names, .. } => format!("changes{}", list(names)),
            Statement::Write(names) => format!("writes{}", list(names)),
            Statement::Truncate(name) => format!("truncates {name}"),
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn a_statement_names_its_tables() {
        for (sql, expected) in [
            ("/* x */ TRUNCATE `a``b` . \"c\"", "truncates a`b.c"),
            ("-- x\n# y\nset statement a=1 for truncate table t", "truncates d.t"),
            ("/*/ x */ truncate t", "truncates d.t"),
            ("/*!40000 ALTER TABLE t DISABLE KEYS */", "keeps d.t"),
            ("alter table t add c decimal(4,1) comment 'first', drop index i", "keeps d.t"),
            ("alter table t add c int after b", "changes d.t"),
            ("alter table t add c int, drop b", "changes d.t"),
            ("alter table t rename column a to b", "changes d.t"),
            ("alter table t rename to e.u", "changes d.t e.u"),
            ("rename table a to b, e.c to a", "changes d.a d.b e.c d.a"),
            ("DROP TABLE IF EXISTS `a`,`b` /* generated by server */", "changes d.a d.b"),
            ("create table if not exists t (a int)", "keeps d.t"),
            ("create or replace table t (a int)", "changes d.t"),
            ("create unique index i on e.t (a)", "keeps e.t"),
            ("drop database if exists e", "changes e."),
            ("create table t select 1", "writes d.t"),
            ("insert ignore into e.t values ('it\\'s')", "writes e.t"),
            ("update ignore a x join e.b on x.i = b.i set c = 1, f = 2", "writes d.a e.b"),
            ("delete from a where b in (1, c)", "writes d.a"),
            ("load data infile 'table' into table t", "writes d.t"),
            ("SELECT `d`.`f`()", "writes"),
            ("create user u identified by 'secret'", "Other"),
            ("drop temporary table t", "Other"),
            ("ROLLBACK TO `s`", "Rollback { is_whole: false }"),
            ("XA START X'61',X'',1", "Begin { is_xa: true }"),
            ("alter table", "Other"),
            ("'", "Other"),
        ] {
            assert_eq!(meaning(sql), expected, "{sql}");
        }
    }
}
