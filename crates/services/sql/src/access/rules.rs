//! The table of statements. It names each one in the audit log, and generates the reference page.
//!
//! The table is also an exhaustive `match`, so a new statement does not compile without an entry.

use headwater_sql_syntax::{CreateAs, Describe, Listing, Name, SourceKind, Statement};

/// The entry of one statement.
pub(crate) struct Rule {
    pub action: &'static str,
    /// The audit log names the object of a change. It is `None` for any other statement.
    pub changed: Option<String>,
}

/// Each row is `pattern => action, changed object, permission;`.
macro_rules! rules {
    ($($pattern:pat => $action:literal, $changed:expr, $permission:literal;)*) => {
        impl Rule {
            pub fn of(statement: &Statement) -> Self {
                match statement {
                    $($pattern => Self { action: $action, changed: $changed },)*
                }
            }
        }

        /// The statements with their permissions, as a table for the docs.
        pub fn statements_in_markdown() -> &'static str {
            concat!(
                "| statement | permission |\n|---|---|\n",
                $("| `", $action, "` | ", $permission, " |\n",)*
                "\nA caller controls a stream, table, type or query if the caller has created it, or has ALTER on the ",
                "cluster. READ and WRITE on its topic also give control of a stream or table. READ on its sources ",
                "and WRITE on its sink also give control of a query.\n\n",
                "`OR REPLACE` needs control of the old object. `KEY_SCHEMA_ID` and `VALUE_SCHEMA_ID` need DESCRIBE on ",
                "a subject that has the schema.\n\n",
                "Connect decides on the statements about connectors. If it does not apply the caller's ACLs, as Apache ",
                "Kafka's worker does not, a change needs ALTER on the cluster, and any other statement DESCRIBE.\n",
            )
        }
    };
}

rules! {
    Statement::Query(_) => "SELECT", None, "READ on the topic of each source";
    Statement::Print { .. } => "PRINT", None,
        "READ on the topic. It decodes a record only with DESCRIBE on a subject that has its schema";
    Statement::Create(it) => "CREATE STREAM/TABLE", source(it.kind, &it.name),
        "READ on the topic; CREATE if it is new. Only with WRITE does it register a schema";
    Statement::CreateTables(it) => "CREATE TABLES", named("tables of the connector", &it.connector),
        "DESCRIBE_CONFIGS on the connector. It leaves out a table without READ on its topic, or without CREATE if that is new";
    Statement::CreateAs(CreateAs { name, is_view: true, .. }) => "CREATE MATERIALIZED VIEW", named("table", name),
        "READ on the sources, WRITE on its topic; CREATE if that is new";
    Statement::Drop { name, is_view: true, .. } => "DROP MATERIALIZED VIEW", named("table", name),
        "control of it and of its query, and DELETE on its topic";
    Statement::CreateAs(it) => "CREATE AS SELECT", source(it.kind, &it.name),
        "READ on the sources, WRITE on the sink; CREATE if the sink is new";
    Statement::InsertInto { target, .. } => "INSERT SELECT", named("stream", target),
        "READ on the sources, WRITE on the sink";
    Statement::InsertValues { target, .. } => "INSERT VALUES", named("stream or table", target),
        "WRITE on the topic";
    Statement::Alter { kind, name, .. } => "ALTER STREAM/TABLE", source(*kind, name),
        "control of it, and READ on its topic";
    Statement::Drop { kind, name, delete_topic: false, .. } => "DROP STREAM/TABLE", source(*kind, name),
        "control of it and of its query";
    Statement::Drop { kind, name, delete_topic: true, .. } => "DROP DELETE TOPIC", source(*kind, name),
        "control of it and of its query, and DELETE on its topic";
    Statement::CreateType { name, .. } => "CREATE TYPE", named("type", name),
        "CREATE or ALTER on the cluster";
    Statement::DropType { name, .. } => "DROP TYPE", named("type", name), "control of the type";
    Statement::Pause(id) => "PAUSE", query(id.as_ref()), "control of each query";
    Statement::Resume(id) => "RESUME", query(id.as_ref()), "control of each query";
    Statement::Terminate(id) => "TERMINATE", query(id.as_ref()),
        "control of each query. Only its caller can end a push query";
    Statement::ResetQuery { id, .. } => "RESET QUERY", query(Some(id)),
        "control of it, READ on the sources, WRITE on the sink; CREATE if the sink was deleted";
    Statement::List(Listing::Streams { .. } | Listing::Tables { .. })
    | Statement::Describe(Describe::Sources { .. }) => "LIST STREAMS/TABLES", None,
        "shows those that the caller controls, or whose topic the caller may DESCRIBE";
    Statement::List(Listing::Queries { .. }) => "LIST QUERIES", None,
        "shows those that the caller controls, or whose sink the caller may DESCRIBE";
    Statement::List(Listing::Topics { .. }) => "LIST TOPICS", None,
        "shows those that the caller may DESCRIBE";
    Statement::List(Listing::Properties) => "LIST PROPERTIES", None,
        "shows the server's settings only with DESCRIBE_CONFIGS on the cluster";
    Statement::Describe(Describe::Source { .. }) => "DESCRIBE", None,
        "control of it, or DESCRIBE on its topic";
    Statement::ExplainQuery(_) => "EXPLAIN query", None,
        "control of it, or DESCRIBE on its sink. Its errors need control, or READ on its sources";
    Statement::Explain(_) => "EXPLAIN statement", None, "the READ and WRITE that the statement needs";
    Statement::AssertTopic { .. } => "ASSERT TOPIC", None, "DESCRIBE on the topic";
    Statement::AssertSchema { .. } => "ASSERT SCHEMA", None,
        "DESCRIBE on the subject, or on a subject that has the id";
    Statement::CreateConnector { name, .. } => "CREATE CONNECTOR", named("connector", name),
        "ALTER_CONFIGS on the connector, and all that Connect requires";
    Statement::DropConnector { name, .. } => "DROP CONNECTOR", named("connector", name),
        "DELETE on the connector";
    Statement::Describe(Describe::Connector(_)) => "DESCRIBE CONNECTOR", None, "DESCRIBE on the connector";
    Statement::List(Listing::Connectors(_)) => "LIST CONNECTORS", None,
        "shows those that the caller may DESCRIBE";
    Statement::List(Listing::ConnectorPlugins) => "LIST CONNECTOR PLUGINS", None, "as in Connect";
    Statement::List(Listing::Functions | Listing::Types | Listing::Variables)
    | Statement::Describe(Describe::Function(_)) => "LIST FUNCTIONS/TYPES/VARIABLES, DESCRIBE FUNCTION", None, "none";
    Statement::Set { .. } | Statement::Unset(_) | Statement::Define { .. } | Statement::Undefine(_)
        => "SET, UNSET, DEFINE, UNDEFINE", None, "none";
    Statement::RunScript(_) => "RUN SCRIPT", None, "none; the client sends the file's statements";
}

fn named(kind: &str, name: &Name) -> Option<String> {
    Some(format!("{kind} {}", name.text))
}

fn source(kind: SourceKind, name: &Name) -> Option<String> {
    named(&kind.to_string().to_lowercase(), name)
}

fn query(id: Option<&Name>) -> Option<String> {
    id.map_or_else(|| Some("all queries".to_owned()), |id| named("query", id))
}
