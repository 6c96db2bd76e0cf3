//! Tells what a statement of the log does, and to which tables.

use super::clause::{Clause, Index};
use super::parser::Parser;
use super::tokens::{Dialect, Token};
use crate::name::Name;

#[derive(Debug, PartialEq)]
pub(crate) enum Statement {
    Begin {
        is_xa: bool,
    },
    Commit,
    /// The name is in small letters.
    Savepoint(String),
    /// The server logs a rollback only if the transaction has also done something that cannot roll back.
    Rollback {
        savepoint: Option<String>,
    },
    Truncate(Name),
    Ddl(Ddl),
    /// A change of rows in the statement format, with the tables that it may name.
    Write(Vec<Name>),
    Other,
}

/// A name without a table stands for a database.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Ddl {
    /// With `is_conditional`, an existing table or database stays as it is.
    Create {
        name: Name,
        creation: Creation,
        is_conditional: bool,
    },
    Alter(Name, Vec<Clause>),
    Rename(Vec<(Name, Name)>),
    Drop(Vec<Name>),
    /// The statement may have changed these in any way.
    Unknown(Vec<Name>),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Creation {
    Clauses(Vec<Clause>),
    Like(Name),
}

/// The state of the session that ran a statement.
#[derive(Clone, Copy, Default)]
pub(crate) struct Environment<'a> {
    pub dialect: Dialect,
    pub database: &'a str,
    /// The default for a new database.
    pub server_charset: Option<&'a str>,
}

impl Statement {
    pub(crate) fn parse(sql: &str, environment: Environment<'_>) -> Self {
        if sql == "BEGIN" {
            return Self::Begin { is_xa: false };
        }
        let mut parser = Parser::new(sql, environment.dialect);
        parser.database = environment.database;
        match parser.statement(environment.server_charset) {
            Self::Ddl(ddl) if parser.is_truncated => Self::Ddl(Ddl::Unknown(ddl.names())),
            statement => statement,
        }
    }

    pub(crate) fn ends_transaction(&self) -> bool {
        matches!(self, Self::Commit | Self::Rollback { savepoint: None })
    }
}

impl Ddl {
    /// The old and the new names of tables, in the order in which the server renames them.
    pub(crate) fn renamed_tables(&self) -> Vec<(&Name, &Name)> {
        match self {
            Self::Rename(pairs) => pairs.iter().map(|(from, to)| (from, to)).collect(),
            Self::Alter(name, clauses) => clauses
                .iter()
                .filter_map(|clause| match clause {
                    Clause::RenameTable(new) => Some((name, new)),
                    _ => None,
                })
                .collect(),
            Self::Create { .. } | Self::Drop(_) | Self::Unknown(_) => Vec::new(),
        }
    }

    /// The tables and databases that it changes.
    pub(crate) fn names(&self) -> Vec<Name> {
        match self {
            Self::Create { name, .. } => vec![name.clone()],
            Self::Alter(name, clauses) => {
                let others = clauses.iter().filter_map(|clause| match clause {
                    Clause::RenameTable(other) | Clause::OtherTable(other) => Some(other),
                    _ => None,
                });
                std::iter::once(name).chain(others).cloned().collect()
            }
            Self::Rename(pairs) => pairs.iter().cloned().flat_map(<[Name; 2]>::from).collect(),
            Self::Drop(names) | Self::Unknown(names) => names.clone(),
        }
    }
}

impl Parser<'_> {
    fn statement(&mut self, server_charset: Option<&str>) -> Statement {
        if self.eat("set") {
            if !self.eat("statement") {
                return Statement::Other;
            }
            self.skip_past("for");
        }
        if self.eat("begin") {
            Statement::Begin { is_xa: false }
        } else if self.eat_phrase("xa start") || self.eat_phrase("xa begin") {
            Statement::Begin { is_xa: true }
        } else if self.eat("commit") {
            Statement::Commit
        } else if self.eat("savepoint") {
            Statement::Savepoint(self.last_word())
        } else if self.eat("rollback") {
            Statement::Rollback { savepoint: self.has("to").then(|| self.last_word()) }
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
            self.ddl(server_charset).unwrap_or(Statement::Other)
        }
    }

    fn last_word(&mut self) -> String {
        std::iter::from_fn(|| self.word()).last().unwrap_or_default().to_lowercase()
    }

    fn ddl(&mut self, server_charset: Option<&str>) -> Option<Statement> {
        let verb = self.rest.pop_front().filter(|it| it.is("create alter drop rename"))?;
        let replaces = self.eat_phrase("or replace");
        while self.eat("online offline ignore fulltext spatial vector") {}
        let is_unique = self.eat("unique");
        let object = self.rest.pop_front()?;
        let is_conditional = self.eat_phrase("if not exists") || self.eat_phrase("if exists");
        let ddl = if object.is("database schema") {
            self.database_ddl(&verb, is_conditional, server_charset)?
        } else if object.is("index") {
            let index = Index { name: self.word()?, is_unique, ..Index::default() };
            let mut clauses = Vec::from_iter(
                (replaces || verb.is("drop")).then(|| Clause::DropIndex(index.name.clone())),
            );
            let is_hashed = self.eat_phrase("using hash") && self.dialect.is_mariadb;
            self.skip_past("on");
            let name = self.name()?;
            if verb.is("create") {
                let Some(index) = self.index(Index { is_hashed, ..index }) else {
                    return Some(Statement::Ddl(Ddl::Unknown(vec![name])));
                };
                clauses.push(Clause::AddIndex { index, is_conditional });
            }
            Ddl::Alter(name, clauses)
        } else if !object.is("table tables") {
            return None;
        } else if verb.is("create") {
            let name = self.name()?;
            // In the row format, the server logs the new table's columns in place of the query.
            if self.has("select") {
                return Some(Statement::Write(vec![name]));
            }
            match self.creation() {
                Some(creation) => Ddl::Create { name, creation, is_conditional },
                None => Ddl::Unknown(vec![name]),
            }
        } else if verb.is("alter") {
            self.alter_table()?
        } else if verb.is("drop") {
            Ddl::Drop(self.names(""))
        } else {
            let names = self.names("");
            match names.as_chunks() {
                (pairs, []) => Ddl::Rename(pairs.iter().cloned().map(Into::into).collect()),
                _ => Ddl::Unknown(names),
            }
        };
        Some(Statement::Ddl(ddl))
    }

    fn database_ddl(
        &mut self,
        verb: &Token<'_>,
        is_conditional: bool,
        server_charset: Option<&str>,
    ) -> Option<Ddl> {
        let lacks_name = verb.is("alter") && self.is_at("default character char charset collate");
        let database = if lacks_name { self.database.to_owned() } else { self.word()? };
        let (name, mut charset) = (Name::new(&database, ""), None);
        while !self.is_at_end() {
            match self.charset() {
                Some(given) => charset = given.or(charset),
                None => drop(self.rest.pop_front()),
            }
        }
        let charset = match charset.as_deref() {
            None if verb.is("alter") => return Some(Ddl::Alter(name, Vec::new())),
            None | Some("default") => server_charset,
            given => given,
        };
        let clauses = Vec::from_iter(charset.map(|it| Clause::Charset(it.to_owned())));
        Some(if verb.is("create") {
            Ddl::Create { name, creation: Creation::Clauses(clauses), is_conditional }
        } else if verb.is("alter") {
            Ddl::Alter(name, clauses)
        } else {
            Ddl::Drop(vec![name])
        })
    }

    fn creation(&mut self) -> Option<Creation> {
        if self.rest.iter().take(2).any(|it| it.is("like")) {
            self.skip_past("like");
            return self.name().map(Creation::Like);
        }
        self.table().map(Creation::Clauses)
    }

    fn alter_table(&mut self) -> Option<Ddl> {
        let name = self.name()?;
        if self.eat("wait") {
            self.skip();
        }
        self.eat("nowait");
        let mut clauses = Vec::new();
        if self.alterations(&mut clauses).is_some() {
            return Some(Ddl::Alter(name, clauses));
        }
        // The table is unknown under its new name too.
        while !self.rest.is_empty() {
            self.skip_past("rename");
            clauses.extend(self.renaming());
        }
        Some(Ddl::Unknown(Ddl::Alter(name, clauses).names()))
    }

    /// Each name before the word `end` that stands where the name of a table can.
    fn names(&mut self, end: &str) -> Vec<Name> {
        const BEFORE: &str = "from join straight_join using to update low_priority ignore";
        let (mut names, mut is_due) = (Vec::new(), true);
        while let Some(token) = self.rest.front().filter(|it| !it.is(end)) {
            // `QUICK` is no reserved word.
            let leads = token.is(BEFORE)
                || (end == "where" && token.is("quick"))
                || matches!(token, Token::Sign(',' | '('));
            if is_due && !leads {
                names.extend(self.name());
            } else {
                self.rest.pop_front();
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
        match Statement::parse(sql, Environment { database: "d", ..Environment::default() }) {
            Statement::Ddl(Ddl::Unknown(names)) => format!("unknown{}", list(names)),
            Statement::Ddl(ddl) => format!("changes{}", list(ddl.names())),
            Statement::Write(names) => format!("writes{}", list(names)),
            Statement::Truncate(name) => format!("truncates {name}"),
            other => format!("{other:?}"),
        }
    }

    #[test]
    fn a_statement_names_its_tables() {
        for (sql, expected) in [
            ("/* x */ TRUNCATE `a``b` . `c`", "truncates a`b.c"),
            ("-- x\n# y\nset statement a=1 for truncate table t", "truncates d.t"),
            ("/*/ x */ truncate t", "truncates d.t"),
            ("/*!40000 ALTER TABLE t DISABLE KEYS */", "changes d.t"),
            ("alter table t add c decimal(4,1) comment 'first', drop index i", "changes d.t"),
            ("alter table t rename to e.u", "changes d.t e.u"),
            ("alter table t add c money", "unknown d.t"),
            ("alter table t shuffle columns", "unknown d.t"),
            ("alter table t rename u, add c money", "unknown d.t d.u"),
            ("alter table t add c money, rename column a to b, rename to e.u", "unknown d.t e.u"),
            ("rename table a to b, e.c to a", "changes d.a d.b e.c d.a"),
            ("DROP TABLE IF EXISTS `a`,`b` /* generated by server */", "changes d.a d.b"),
            ("create table if not exists t (a int)", "changes d.t"),
            ("create table t (a int) as table u", "unknown d.t"),
            ("create unique index i on e.t (a)", "changes e.t"),
            ("drop database if exists e", "changes e."),
            ("alter database charset latin1", "changes d."),
            ("create table t select 1", "writes d.t"),
            ("insert ignore into e.t values ('it\\'s')", "writes e.t"),
            ("update ignore a x join e.b on x.i = b.i set c = 1, f = 2", "writes d.a e.b"),
            ("delete from a where b in (1, c)", "writes d.a"),
            ("load data infile 'table' into table t", "writes d.t"),
            ("SELECT `d`.`f`()", "writes"),
            ("create user u identified by 'secret'", "Other"),
            ("drop temporary table t", "Other"),
            ("ROLLBACK TO `S`", "Rollback { savepoint: Some(\"s\") }"),
            ("XA START X'61',X'',1", "Begin { is_xa: true }"),
            ("alter table", "Other"),
            ("'", "Other"),
        ] {
            assert_eq!(meaning(sql), expected, "{sql}");
        }
    }
}
