//! Statements.

use super::{Expr, Literal, Name, Query};
use crate::{Column, SqlType};

/// A statement. Its `Display` has no closing semicolon, and shows a connector's secrets.
#[derive(Clone, Debug, PartialEq)]
pub enum Statement {
    /// A bare `SELECT`: a push query with `EMIT`, and a pull query without.
    Query(Box<Query>),
    /// `CREATE STREAM` or `CREATE TABLE` over a topic.
    Create(Create),
    /// `CREATE STREAM .. AS SELECT` or `CREATE TABLE .. AS SELECT`.
    CreateAs(CreateAs),
    /// `CREATE TABLES FROM CONNECTOR`.
    CreateTables(CreateTables),
    /// `INSERT INTO target [WITH (..)] SELECT ..`.
    InsertInto {
        /// The stream.
        target: Name,
        /// `WITH`.
        properties: Vec<Property>,
        /// The query.
        query: Box<Query>,
    },
    /// `INSERT INTO target [(columns)] VALUES (values)`.
    InsertValues {
        /// The stream or table.
        target: Name,
        /// Empty if absent. Otherwise there are as many as values.
        columns: Vec<Name>,
        /// The values of one row.
        values: Vec<Expr>,
    },
    /// `ALTER STREAM|TABLE name ADD [COLUMN] name type, ...`.
    Alter {
        /// `STREAM` or `TABLE`.
        kind: SourceKind,
        /// The stream or table.
        name: Name,
        /// The new columns of the value.
        added: Vec<Column>,
    },
    /// `DROP STREAM|TABLE [IF EXISTS] name [DELETE TOPIC]`, or `DROP MATERIALIZED VIEW [IF EXISTS] name`.
    Drop {
        /// `STREAM` or `TABLE`.
        kind: SourceKind,
        /// The stream or table.
        name: Name,
        /// `IF EXISTS`.
        if_exists: bool,
        /// `DELETE TOPIC`. It is true for a view.
        delete_topic: bool,
        /// `MATERIALIZED VIEW`.
        is_view: bool,
    },
    /// `CREATE TYPE [IF NOT EXISTS] name AS type`.
    CreateType {
        /// The new name.
        name: Name,
        /// The type.
        ty: SqlType,
        /// `IF NOT EXISTS`.
        if_not_exists: bool,
    },
    /// `DROP TYPE [IF EXISTS] name`.
    DropType {
        /// The type.
        name: Name,
        /// `IF EXISTS`.
        if_exists: bool,
    },
    /// `CREATE SOURCE|SINK CONNECTOR [IF NOT EXISTS] name WITH (..)`.
    CreateConnector {
        /// `SOURCE` or `SINK`.
        kind: ConnectorKind,
        /// The connector.
        name: Name,
        /// `IF NOT EXISTS`.
        if_not_exists: bool,
        /// The settings. A name in quotes keeps its case.
        properties: Vec<Property>,
    },
    /// `DROP CONNECTOR [IF EXISTS] name`.
    DropConnector {
        /// The connector.
        name: Name,
        /// `IF EXISTS`.
        if_exists: bool,
    },
    /// `LIST ..` or `SHOW ..`.
    List(Listing),
    /// `DESCRIBE ..`.
    Describe(Describe),
    /// `EXPLAIN statement`. The statement is not an `EXPLAIN`.
    Explain(Box<Statement>),
    /// `EXPLAIN query_id`.
    ExplainQuery(Name),
    /// `PRINT topic [FROM BEGINNING] [INTERVAL|SAMPLE n] [LIMIT n]`.
    Print {
        /// The topic, in the case in which it was written.
        topic: String,
        /// `FROM BEGINNING`.
        from_beginning: bool,
        /// The server prints one in so many records. It is at least 1.
        interval: Option<u64>,
        /// `LIMIT`.
        limit: Option<u64>,
    },
    /// `SET 'name' = 'value'`.
    Set {
        /// The setting.
        name: String,
        /// Its value.
        value: String,
    },
    /// `UNSET 'name'`.
    Unset(String),
    /// `DEFINE name = 'value'`.
    Define {
        /// The variable, in the case in which it was written.
        name: String,
        /// Its value.
        value: String,
    },
    /// `UNDEFINE name`.
    Undefine(String),
    /// `RUN SCRIPT 'path'`. Only a client may run it, because the path names the client's file.
    RunScript(String),
    /// `ASSERT [NOT EXISTS] TOPIC topic [WITH (..)] [TIMEOUT ..]`.
    AssertTopic {
        /// The topic, in the case in which it was written.
        topic: String,
        /// `WITH`.
        properties: Vec<Property>,
        /// False after `NOT EXISTS`.
        exists: bool,
        /// `TIMEOUT`.
        timeout_ms: Option<i64>,
    },
    /// `ASSERT [NOT EXISTS] SCHEMA [SUBJECT 'subject'] [ID id] [TIMEOUT ..]`, with a subject or an id.
    AssertSchema {
        /// `SUBJECT`.
        subject: Option<String>,
        /// `ID`.
        id: Option<i32>,
        /// False after `NOT EXISTS`.
        exists: bool,
        /// `TIMEOUT`.
        timeout_ms: Option<i64>,
    },
    /// `PAUSE query_id`, or `PAUSE ALL` with `None`.
    Pause(Option<Name>),
    /// `RESUME query_id`, or `RESUME ALL` with `None`.
    Resume(Option<Name>),
    /// `RESET QUERY query_id [FORCE]`.
    ResetQuery {
        /// The query.
        id: Name,
        /// `FORCE`: the query may start on a table that has lost rows.
        is_forced: bool,
    },
    /// `TERMINATE query_id`, or `TERMINATE ALL` with `None`.
    Terminate(Option<Name>),
}

/// A stream or a table. It prints as `STREAM` or `TABLE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SourceKind {
    /// Each record is an event.
    Stream,
    /// Each record replaces the row of its key.
    Table,
}

/// The direction of a connector. It prints as `SOURCE` or `SINK`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectorKind {
    /// It writes to topics.
    Source,
    /// It reads topics.
    Sink,
}

/// `CREATE [OR REPLACE] [SOURCE] STREAM|TABLE [IF NOT EXISTS] name [(columns)] [WITH (..)]`.
#[derive(Clone, Debug, PartialEq)]
pub struct Create {
    /// `STREAM` or `TABLE`.
    pub kind: SourceKind,
    /// The new stream or table.
    pub name: Name,
    /// `OR REPLACE`.
    pub or_replace: bool,
    /// `SOURCE`: nothing may write to it.
    pub read_only: bool,
    /// `IF NOT EXISTS`.
    pub if_not_exists: bool,
    /// The columns, in the order of the text; empty if absent. The parser has checked that the names differ,
    /// and that a stream says `KEY` and a table `PRIMARY KEY`.
    pub columns: Vec<Column>,
    /// `WITH`.
    pub properties: Vec<Property>,
}

/// `CREATE [OR REPLACE] STREAM|TABLE|MATERIALIZED VIEW [IF NOT EXISTS] name [WITH (..)] AS query`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateAs {
    /// `STREAM` or `TABLE`.
    pub kind: SourceKind,
    /// `MATERIALIZED VIEW`, which makes a table.
    pub is_view: bool,
    /// The new stream or table.
    pub name: Name,
    /// `OR REPLACE`.
    pub or_replace: bool,
    /// `IF NOT EXISTS`.
    pub if_not_exists: bool,
    /// `WITH`.
    pub properties: Vec<Property>,
    /// The query.
    pub query: Box<Query>,
}

/// `CREATE [OR REPLACE] TABLES [IF NOT EXISTS] FROM CONNECTOR name [WITH (..)]`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateTables {
    /// The connector.
    pub connector: Name,
    /// `OR REPLACE`.
    pub or_replace: bool,
    /// `IF NOT EXISTS`.
    pub if_not_exists: bool,
    /// `WITH`.
    pub properties: Vec<Property>,
}

/// `name = value` in a `WITH` clause. The names of one clause differ from each other.
#[derive(Clone, Debug, PartialEq)]
pub struct Property {
    /// The name, in upper case unless it was quoted.
    pub name: Name,
    /// The value. [`Literal::text`] gives it as plain text.
    pub value: Literal,
}

/// The objects that `LIST` or `SHOW` asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listing {
    /// `STREAMS [EXTENDED]`.
    Streams {
        /// `EXTENDED`.
        extended: bool,
    },
    /// `TABLES [EXTENDED]`.
    Tables {
        /// `EXTENDED`.
        extended: bool,
    },
    /// `[ALL] TOPICS [EXTENDED]`.
    Topics {
        /// `ALL`: also internal topics.
        all: bool,
        /// `EXTENDED`.
        extended: bool,
    },
    /// `QUERIES [EXTENDED]`.
    Queries {
        /// `EXTENDED`.
        extended: bool,
    },
    /// `FUNCTIONS`.
    Functions,
    /// `TYPES`.
    Types,
    /// `PROPERTIES`.
    Properties,
    /// `VARIABLES`.
    Variables,
    /// `[SOURCE|SINK] CONNECTORS`.
    Connectors(Option<ConnectorKind>),
    /// `CONNECTOR PLUGINS`.
    ConnectorPlugins,
}

/// The object that `DESCRIBE` asks about.
#[derive(Clone, Debug, PartialEq)]
pub enum Describe {
    /// `name [EXTENDED]`.
    Source {
        /// The stream or table.
        name: Name,
        /// `EXTENDED`.
        extended: bool,
    },
    /// `STREAMS|TABLES [EXTENDED]`.
    Sources {
        /// `STREAMS` or `TABLES`.
        kind: SourceKind,
        /// `EXTENDED`.
        extended: bool,
    },
    /// `FUNCTION name`.
    Function(Name),
    /// `CONNECTOR name`.
    Connector(Name),
}
