//! The first word of a statement, and the statements that ask, set or steer.

use super::{Parsed, Parser};
use crate::lexer::Kind;
use crate::{ConnectorKind, Describe, Listing, Name, SourceKind, Statement};

type Rule<'a> = fn(&mut Parser<'a>) -> Parsed<Statement>;

impl<'a> Parser<'a> {
    pub(super) fn statement(&mut self) -> Parsed<Statement> {
        if self.is_at_query(0) {
            return self.plain_query().map(Statement::Query);
        }
        self.expected.push("SELECT");
        let rules: [(&str, Rule<'a>); 19] = [
            ("CREATE", Self::create),
            ("INSERT", Self::insert),
            ("ALTER", Self::alter),
            ("DROP", Self::drop),
            ("LIST", |parser| parser.listing().map(Statement::List)),
            ("SHOW", |parser| parser.listing().map(Statement::List)),
            ("DESCRIBE", |parser| parser.describe().map(Statement::Describe)),
            ("EXPLAIN", Self::explain),
            ("PRINT", Self::print),
            ("PAUSE", |parser| parser.query_id().map(Statement::Pause)),
            ("RESUME", |parser| parser.query_id().map(Statement::Resume)),
            ("RESET", |parser| {
                parser.expect("QUERY")?;
                let id = parser.name("the id of a query")?;
                Ok(Statement::ResetQuery { id, is_forced: parser.eat("FORCE") })
            }),
            ("TERMINATE", |parser| parser.query_id().map(Statement::Terminate)),
            ("SET", |parser| {
                Ok(Statement::Set { name: parser.text()?, value: parser.assigned()? })
            }),
            ("UNSET", |parser| parser.text().map(Statement::Unset)),
            ("DEFINE", |parser| {
                Ok(Statement::Define { name: parser.variable()?, value: parser.assigned()? })
            }),
            ("UNDEFINE", |parser| parser.variable().map(Statement::Undefine)),
            ("RUN", |parser| {
                parser.expect("SCRIPT").and_then(|()| parser.text()).map(Statement::RunScript)
            }),
            ("ASSERT", Self::assert),
        ];
        let rule = self.choose(&rules).ok_or_else(|| self.error())?;
        rule(self)
    }

    fn listing(&mut self) -> Parsed<Listing> {
        let plain = [
            ("FUNCTIONS", Listing::Functions),
            ("TYPES", Listing::Types),
            ("PROPERTIES", Listing::Properties),
            ("VARIABLES", Listing::Variables),
            ("CONNECTORS", Listing::Connectors(None)),
        ];
        Ok(if self.eat("STREAMS") {
            Listing::Streams { extended: self.eat("EXTENDED") }
        } else if self.eat("TABLES") {
            Listing::Tables { extended: self.eat("EXTENDED") }
        } else if self.eat("QUERIES") {
            Listing::Queries { extended: self.eat("EXTENDED") }
        } else if self.eat("TOPICS") {
            Listing::Topics { all: false, extended: self.eat("EXTENDED") }
        } else if self.eat_phrase("ALL TOPICS")? {
            Listing::Topics { all: true, extended: self.eat("EXTENDED") }
        } else if let Some(listing) = self.choose(&plain) {
            listing
        } else if let Some(kind) =
            self.choose(&[("SOURCE", ConnectorKind::Source), ("SINK", ConnectorKind::Sink)])
        {
            self.expect("CONNECTORS")?;
            Listing::Connectors(Some(kind))
        } else {
            self.expect("CONNECTOR PLUGINS")?;
            Listing::ConnectorPlugins
        })
    }

    fn describe(&mut self) -> Parsed<Describe> {
        Ok(
            if let Some(kind) =
                self.choose(&[("STREAMS", SourceKind::Stream), ("TABLES", SourceKind::Table)])
            {
                Describe::Sources { kind, extended: self.eat("EXTENDED") }
            } else if self.eat("FUNCTION") {
                Describe::Function(self.any_name("the name of a function")?)
            } else if self.eat("CONNECTOR") {
                Describe::Connector(self.name("the name of a connector")?)
            } else {
                Describe::Source {
                    name: self.name("the name of a stream or table")?,
                    extended: self.eat("EXTENDED"),
                }
            },
        )
    }

    fn explain(&mut self) -> Parsed<Statement> {
        let second = self.ahead(1);
        if second.kind == Kind::End || second.is(";") {
            return self.name("a statement or the id of a query").map(Statement::ExplainQuery);
        }
        if self.peek().is("EXPLAIN") {
            return Err(self.unexpected("another statement"));
        }
        Ok(Statement::Explain(Box::new(self.statement()?)))
    }

    fn print(&mut self) -> Parsed<Statement> {
        let (topic, from_beginning) = (self.topic()?, self.eat_phrase("FROM BEGINNING")?);
        let start = self.peek();
        let interval =
            if self.eat("INTERVAL") || self.eat("SAMPLE") { Some(self.count()?) } else { None };
        if interval == Some(0) {
            return Err(start.error("The interval must be at least 1."));
        }
        Ok(Statement::Print {
            topic,
            from_beginning,
            interval,
            limit: self.after("LIMIT", Self::count)?,
        })
    }

    fn assert(&mut self) -> Parsed<Statement> {
        let exists = !self.eat_phrase("NOT EXISTS")?;
        if self.eat("TOPIC") {
            let (topic, properties) = (self.topic()?, self.with()?);
            let timeout_ms = self.after("TIMEOUT", Self::duration_ms)?;
            return Ok(Statement::AssertTopic { topic, properties, exists, timeout_ms });
        }
        self.expect("SCHEMA")?;
        let (subject, id) = (self.after("SUBJECT", Self::topic)?, self.after("ID", Self::count)?);
        if subject.is_none() && id.is_none() {
            return Err(self.error());
        }
        Ok(Statement::AssertSchema {
            subject,
            id,
            exists,
            timeout_ms: self.after("TIMEOUT", Self::duration_ms)?,
        })
    }

    /// The name of a topic or subject. It keeps its case.
    fn topic(&mut self) -> Parsed<String> {
        match self.peek().kind {
            Kind::Word | Kind::QuotedName | Kind::Text => Ok(self.advance().unquoted()),
            _ => Err(self.unexpected("a name")),
        }
    }

    fn query_id(&mut self) -> Parsed<Option<Name>> {
        if self.eat("ALL") { Ok(None) } else { self.name("the id of a query").map(Some) }
    }

    fn variable(&mut self) -> Parsed<String> {
        match self.peek().kind {
            Kind::Word => Ok(self.advance().unquoted()),
            _ => Err(self.unexpected("the name of a variable")),
        }
    }

    fn assigned(&mut self) -> Parsed<String> {
        self.expect("=")?;
        self.text()
    }
}
