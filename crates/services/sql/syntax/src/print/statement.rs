//! Prints statements.

use std::fmt::{self, Display, Formatter};

use super::{Clause, Length, Quoted, Text, commas, list, when};
use crate::{
    Column, ConnectorKind, Create, CreateAs, Describe, Listing, Name, Property, Role, SourceKind,
    Statement,
};

impl Display for Statement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let if_exists = |given: &bool| when(*given, "IF EXISTS ");
        let if_not_exists = |given: &bool| when(*given, "IF NOT EXISTS ");
        let assertion = |exists: &bool| if *exists { "ASSERT" } else { "ASSERT NOT EXISTS" };
        let timeout = |timeout_ms: &Option<i64>| Clause(" TIMEOUT", timeout_ms.map(Length));
        let query_id = |id: &Option<Name>| id.as_ref().map_or("ALL".to_owned(), Name::to_string);
        match self {
            Self::Query(query) => query.fmt(f),
            Self::Create(create) => create.fmt(f),
            Self::CreateAs(create) => create.fmt(f),
            Self::CreateTables(it) => {
                write!(f, "CREATE {}TABLES ", when(it.or_replace, "OR REPLACE "))?;
                let (condition, with) = (if_not_exists(&it.if_not_exists), With(&it.properties));
                write!(f, "{condition}FROM CONNECTOR {}{with}", it.connector)
            }
            Self::InsertInto { target, properties, query } => {
                write!(f, "INSERT INTO {target}{} {query}", With(properties))
            }
            Self::InsertValues { target, columns, values } if columns.is_empty() => {
                write!(f, "INSERT INTO {target} VALUES ({})", commas(values))
            }
            Self::InsertValues { target, columns, values } => {
                write!(f, "INSERT INTO {target} ({}) VALUES ({})", commas(columns), commas(values))
            }
            Self::Alter { kind, name, added } => {
                write!(
                    f,
                    "ALTER {kind} {name} {}",
                    list(added, |column, f| write!(f, "ADD COLUMN {column}"))
                )
            }
            Self::Drop { name, if_exists: given, is_view: true, .. } => {
                write!(f, "DROP MATERIALIZED VIEW {}{name}", if_exists(given))
            }
            Self::Drop { kind, name, if_exists: given, delete_topic, .. } => {
                write!(
                    f,
                    "DROP {kind} {}{name}{}",
                    if_exists(given),
                    when(*delete_topic, " DELETE TOPIC")
                )
            }
            Self::CreateType { name, ty, if_not_exists: given } => {
                write!(f, "CREATE TYPE {}{name} AS {ty}", if_not_exists(given))
            }
            Self::DropType { name, if_exists: given } => {
                write!(f, "DROP TYPE {}{name}", if_exists(given))
            }
            Self::CreateConnector { kind, name, if_not_exists: given, properties } => {
                write!(
                    f,
                    "CREATE {kind} CONNECTOR {}{name}{}",
                    if_not_exists(given),
                    With(properties)
                )
            }
            Self::DropConnector { name, if_exists: given } => {
                write!(f, "DROP CONNECTOR {}{name}", if_exists(given))
            }
            Self::List(listing) => write!(f, "LIST {listing}"),
            Self::Describe(describe) => write!(f, "DESCRIBE {describe}"),
            Self::Explain(statement) => write!(f, "EXPLAIN {statement}"),
            Self::ExplainQuery(id) => write!(f, "EXPLAIN {id}"),
            Self::Print { topic, from_beginning, interval, limit } => {
                write!(f, "PRINT {}{}", Text(topic), when(*from_beginning, " FROM BEGINNING"))?;
                write!(f, "{}{}", Clause(" INTERVAL", *interval), Clause(" LIMIT", *limit))
            }
            Self::Set { name, value } => write!(f, "SET {} = {}", Text(name), Text(value)),
            Self::Unset(name) => write!(f, "UNSET {}", Text(name)),
            Self::Define { name, value } => write!(f, "DEFINE {name} = {}", Text(value)),
            Self::Undefine(name) => write!(f, "UNDEFINE {name}"),
            Self::RunScript(path) => write!(f, "RUN SCRIPT {}", Text(path)),
            Self::AssertTopic { topic, properties, exists, timeout_ms } => {
                write!(
                    f,
                    "{} TOPIC {}{}{}",
                    assertion(exists),
                    Text(topic),
                    With(properties),
                    timeout(timeout_ms)
                )
            }
            Self::AssertSchema { subject, id, exists, timeout_ms } => {
                let subject = Clause(" SUBJECT", subject.as_deref().map(Text));
                write!(
                    f,
                    "{} SCHEMA{subject}{}{}",
                    assertion(exists),
                    Clause(" ID", *id),
                    timeout(timeout_ms)
                )
            }
            Self::Pause(id) => write!(f, "PAUSE {}", query_id(id)),
            Self::ResetQuery { id, is_forced } => {
                write!(f, "RESET QUERY {id}{}", when(*is_forced, " FORCE"))
            }
            Self::Resume(id) => write!(f, "RESUME {}", query_id(id)),
            Self::Terminate(id) => write!(f, "TERMINATE {}", query_id(id)),
        }
    }
}

impl Display for Create {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "CREATE {}{}",
            when(self.or_replace, "OR REPLACE "),
            when(self.read_only, "SOURCE ")
        )?;
        write!(f, "{} {}{}", self.kind, when(self.if_not_exists, "IF NOT EXISTS "), self.name)?;
        match self.kind {
            _ if self.columns.is_empty() => {}
            SourceKind::Stream => write!(f, " ({})", commas(&self.columns))?,
            SourceKind::Table => write!(f, " ({})", list(&self.columns, table_column))?,
        }
        With(&self.properties).fmt(f)
    }
}

fn table_column(column: &Column, f: &mut Formatter<'_>) -> fmt::Result {
    match column.role {
        Role::Key => write!(f, "{} {} PRIMARY KEY", Quoted(&column.name), column.ty),
        _ => column.fmt(f),
    }
}

impl Display for CreateAs {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let kind: &dyn Display = if self.is_view { &"MATERIALIZED VIEW" } else { &self.kind };
        write!(f, "CREATE {}{kind} ", when(self.or_replace, "OR REPLACE "))?;
        write!(f, "{}{}", when(self.if_not_exists, "IF NOT EXISTS "), self.name)?;
        write!(f, "{} AS {}", With(&self.properties), self.query)
    }
}

struct With<'a>(&'a [Property]);

impl Display for With<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return Ok(());
        }
        write!(
            f,
            " WITH ({})",
            list(self.0, |Property { name, value }, f| write!(f, "{name}={value}"))
        )
    }
}

impl Display for Listing {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (words, extended) = match *self {
            Self::Streams { extended } => ("STREAMS", extended),
            Self::Tables { extended } => ("TABLES", extended),
            Self::Topics { all: true, extended } => ("ALL TOPICS", extended),
            Self::Topics { all: false, extended } => ("TOPICS", extended),
            Self::Queries { extended } => ("QUERIES", extended),
            Self::Functions => ("FUNCTIONS", false),
            Self::Types => ("TYPES", false),
            Self::Properties => ("PROPERTIES", false),
            Self::Variables => ("VARIABLES", false),
            Self::Connectors(None) => ("CONNECTORS", false),
            Self::Connectors(Some(kind)) => return write!(f, "{kind} CONNECTORS"),
            Self::ConnectorPlugins => ("CONNECTOR PLUGINS", false),
        };
        write!(f, "{words}{}", when(extended, " EXTENDED"))
    }
}

impl Display for Describe {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Source { name, extended } => write!(f, "{name}{}", when(*extended, " EXTENDED")),
            Self::Sources { kind, extended } => {
                write!(f, "{kind}S{}", when(*extended, " EXTENDED"))
            }
            Self::Function(name) => write!(f, "FUNCTION {name}"),
            Self::Connector(name) => write!(f, "CONNECTOR {name}"),
        }
    }
}

impl Display for SourceKind {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Stream => "STREAM",
            Self::Table => "TABLE",
        })
    }
}

impl Display for ConnectorKind {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Source => "SOURCE",
            Self::Sink => "SINK",
        })
    }
}
