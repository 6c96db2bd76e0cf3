//! The statements that create, change or remove something. Each rule starts after the first word.

use super::unsupported::unsupported;
use super::{Distinct, Parsed, Parser, types};
use crate::lexer::Kind;
use crate::{
    Column, ConnectorKind, Create, CreateAs, CreateTables, Derived, Name, Property, Query,
    Relation, SourceKind, Statement,
};

impl Parser<'_> {
    pub(super) fn create(&mut self) -> Parsed<Statement> {
        let or_replace = self.eat_phrase("OR REPLACE")?;
        let read_only = self.eat("SOURCE");
        if !or_replace {
            if read_only && self.eat("CONNECTOR") {
                return self.create_connector(ConnectorKind::Source);
            } else if !read_only && self.eat_phrase("SINK CONNECTOR")? {
                return self.create_connector(ConnectorKind::Sink);
            } else if !read_only && self.eat("TYPE") {
                return self.create_type();
            }
        }
        if !read_only && self.view_words()? {
            return self.create_view(or_replace);
        }
        if !read_only && self.eat("TABLES") {
            let if_not_exists = self.condition("IF NOT EXISTS")?;
            self.expect("FROM CONNECTOR")?;
            let (connector, properties) = (self.name("the name of a connector")?, self.with()?);
            let create = CreateTables { connector, or_replace, if_not_exists, properties };
            return Ok(Statement::CreateTables(create));
        }
        let kind = self.source_kind()?;
        let if_not_exists = self.condition("IF NOT EXISTS")?;
        let name = self.name("a name")?;
        let mut columns = Vec::new();
        if self.eat("(") {
            columns = self.columns(Some(kind))?;
            self.expect(")")?;
        }
        let properties = self.with()?;
        if columns.is_empty() && !read_only && self.eat("AS") {
            let query = if kind == SourceKind::Table { self.query() } else { self.plain_query() }?;
            return Ok(Statement::CreateAs(CreateAs {
                kind,
                is_view: false,
                name,
                or_replace,
                if_not_exists,
                properties,
                query,
            }));
        }
        Ok(Statement::Create(Create {
            kind,
            name,
            or_replace,
            read_only,
            if_not_exists,
            columns,
            properties,
        }))
    }

    /// Takes `MATERIALIZED VIEW` if it is next.
    fn view_words(&mut self) -> Parsed<bool> {
        if self.peek().is("VIEW") {
            let advice = "Write MATERIALIZED VIEW, or name the query with WITH.";
            return Err(unsupported(self.peek(), "A view that is not materialized", advice));
        }
        Ok(self.peek().is("MATERIALIZED") && self.eat_phrase("MATERIALIZED VIEW")?)
    }

    fn create_view(&mut self, or_replace: bool) -> Parsed<Statement> {
        let if_not_exists = self.condition("IF NOT EXISTS")?;
        let (name, columns, properties) =
            (self.name("a name")?, self.column_names()?, self.with()?);
        self.expect("AS")?;
        // The new names make it a subquery.
        self.queries += usize::from(!columns.is_empty());
        let mut query = self.query()?;
        if !columns.is_empty() {
            let from = Relation::derived(name.position, Derived::Query(query));
            query = Box::new(Query::all_of(Relation {
                alias: Some(name.text.clone()),
                columns,
                ..from
            }));
        }
        let (kind, is_view) = (SourceKind::Table, true);
        let create = CreateAs { kind, is_view, name, or_replace, if_not_exists, properties, query };
        Ok(Statement::CreateAs(create))
    }

    fn create_connector(&mut self, kind: ConnectorKind) -> Parsed<Statement> {
        let if_not_exists = self.condition("IF NOT EXISTS")?;
        let name = self.name("the name of a connector")?;
        self.expect("WITH")?;
        Ok(Statement::CreateConnector { kind, name, if_not_exists, properties: self.properties()? })
    }

    fn create_type(&mut self) -> Parsed<Statement> {
        let if_not_exists = self.condition("IF NOT EXISTS")?;
        let name = self.name("the name of a type")?;
        if types::built_in().any(|word| word == name.text) {
            return Err(
                name.error(format!("{} is a built-in type. Choose another name.", name.text))
            );
        }
        self.expect("AS")?;
        Ok(Statement::CreateType { name, ty: self.ty()?, if_not_exists })
    }

    pub(super) fn alter(&mut self) -> Parsed<Statement> {
        let (kind, name) = (self.source_kind()?, self.name("a name")?);
        let mut names = Distinct::default();
        let added = self.list(&mut |parser| {
            parser.expect("ADD")?;
            parser.eat("COLUMN");
            Ok(Column::value(names.add(parser.name("the name of a column")?)?.text, parser.ty()?))
        })?;
        Ok(Statement::Alter { kind, name, added })
    }

    pub(super) fn drop(&mut self) -> Parsed<Statement> {
        if self.eat("TYPE") {
            Ok(Statement::DropType {
                if_exists: self.condition("IF EXISTS")?,
                name: self.name("the name of a type")?,
            })
        } else if self.eat("CONNECTOR") {
            let if_exists = self.condition("IF EXISTS")?;
            Ok(Statement::DropConnector { if_exists, name: self.name("the name of a connector")? })
        } else {
            let is_view = self.view_words()?;
            Ok(Statement::Drop {
                kind: if is_view { SourceKind::Table } else { self.source_kind()? },
                if_exists: self.condition("IF EXISTS")?,
                name: self.name("a name")?,
                delete_topic: self.eat_phrase("DELETE TOPIC")? || is_view,
                is_view,
            })
        }
    }

    pub(super) fn insert(&mut self) -> Parsed<Statement> {
        self.expect("INTO")?;
        let target = self.name("the name of a stream or table")?;
        if self.peek().is("WITH") || self.peek().is("SELECT") {
            return Ok(Statement::InsertInto {
                target,
                properties: self.with()?,
                query: self.plain_query()?,
            });
        }
        self.expected.extend(["WITH", "SELECT", "("]);
        let columns = self.column_names()?;
        let start = self.peek();
        self.expect("VALUES (")?;
        let values = self.list_until(")", &mut Self::expr)?;
        if !columns.is_empty() && columns.len() != values.len() {
            return Err(start.error(format!(
                "Expected as many values as columns, which is {}, but found {}.",
                columns.len(),
                values.len()
            )));
        }
        Ok(Statement::InsertValues { target, columns, values })
    }

    fn source_kind(&mut self) -> Parsed<SourceKind> {
        self.choose(&[("STREAM", SourceKind::Stream), ("TABLE", SourceKind::Table)])
            .ok_or_else(|| self.error())
    }

    /// Takes `IF EXISTS` or `IF NOT EXISTS`. `IF` alone is a name.
    fn condition(&mut self, phrase: &'static str) -> Parsed<bool> {
        let second = self.ahead(1);
        Ok((second.is("NOT") || second.is("EXISTS")) && self.eat_phrase(phrase)?)
    }

    pub(super) fn with(&mut self) -> Parsed<Vec<Property>> {
        Ok(self.after("WITH", Self::properties)?.unwrap_or_default())
    }

    fn properties(&mut self) -> Parsed<Vec<Property>> {
        let mut names = Distinct::default();
        self.bracketed(&mut |parser| {
            let token = parser.peek();
            let name = names.add(match token.kind {
                Kind::Text if token.text != "''" => {
                    Name { text: parser.text()?, position: token.position }
                }
                _ => parser.any_name("the name of a setting")?,
            })?;
            parser.expect("=")?;
            // The error does not repeat the token, because it may be a password without its quotes.
            let missing =
                parser.peek().error("Expected a text in single quotes, a number, TRUE or FALSE.");
            Ok(Property { name, value: parser.literal()?.ok_or(missing)? })
        })
    }
}
