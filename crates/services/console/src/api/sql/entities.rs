//! Turns an answer of `/ksql` into a sentence or a table. An answer of an unknown kind shows as JSON.

use super::SqlColumn;
use super::rows::Batch;
use super::run::SqlEvent;
use serde_json::Value;

/// A heading, and the JSON pointer to its value.
type Member = (&'static str, &'static str);

const NAME: Member = ("Name", "/name");
const TYPE: Member = ("Type", "/type");
const STATE: Member = ("State", "/state");
const TOPIC: Member = ("Topic", "/topic");
const KEYS: Member = ("Key format", "/keyFormat");
const VALUES: Member = ("Value format", "/valueFormat");
const STATISTICS: Member = ("Statistics", "/statistics");
const SOURCE: &[Member] = &[NAME, TYPE, TOPIC, KEYS, VALUES];
const SETTING: &[Member] = &[NAME, ("Value", "/value")];
const FIELD: &[Member] = &[NAME, ("Type", "/schema"), ("Role", "/type")];
const TOPICS: &[Member] = &[NAME, ("Replicas by partition", "/replicaInfo")];

#[rustfmt::skip]
const QUERY: &[Member] = &[
    ("Id", "/id"), ("Type", "/queryType"), STATE, ("Reads", "/sources"), ("Writes", "/sinks"),
    STATISTICS, ("Errors", "/queryErrors"), ("Warnings", "/warnings"), ("Statement", "/statementText"),
];

/// The kind of an answer, the pointer to its list, and the columns.
#[rustfmt::skip]
const LISTS: &[(&str, &str, &[Member])] = &[
    ("streams", "/streams", SOURCE),
    ("tables", "/tables", SOURCE),
    ("source_descriptions", "/sourceDescriptions", &[NAME, TYPE, TOPIC, KEYS, VALUES, ("Statement", "/statement")]),
    ("sourceDescription", "/sourceDescription/fields", FIELD),
    ("queries", "/queries", &[("Id", "/id"), ("Type", "/queryType"), STATE, ("Writes", "/sinks"), ("Statement", "/queryString")]),
    ("query_descriptions", "/queryDescriptions", QUERY),
    ("queryDescription", "/queryDescription/fields", FIELD),
    ("kafka_topics", "/topics", TOPICS),
    ("kafka_topics_extended", "/topics", TOPICS),
    ("function_names", "/functions", &[NAME, TYPE, ("Category", "/category")]),
    ("describe_function", "/functions", &[("Arguments", "/arguments"), ("Result", "/returnType")]),
    ("properties", "/properties", SETTING),
    ("variables", "/variables", SETTING),
    ("connector_list", "/connectors", &[NAME, TYPE, ("Class", "/className"), STATE]),
    ("connector_plugins_list", "/connectorsPlugins", &[("Class", "/className"), TYPE, ("Version", "/version")]),
    ("connector_description", "/status/tasks", &[("Task", "/id"), STATE, ("Worker", "/worker_id")]),
];

pub(super) fn events(entity: &Value) -> Vec<SqlEvent> {
    let (kind, said) = (text(entity, "/@type"), |pointer| text(entity, pointer));
    let list = LISTS.iter().find(|(known, ..)| *known == kind);
    let existence = if said("/exists") == "true" { "exists" } else { "does not exist" };
    let sentence = match kind.as_str() {
        "currentStatus" => said("/commandStatus/message"),
        "warning_entity" => said("/message"),
        "terminateQuery" => format!("Terminated {}.", said("/queryId")),
        // ksqlDB's answer has the connector's secrets.
        "connector_info" => format!("Created the connector {}.", said("/info/name")),
        "drop_connector" => format!("Dropped the connector {}.", said("/connectorName")),
        "assert_topic" => format!("The topic {} {existence}.", said("/topicName")),
        "assert_schema" => format!("The schema {existence}."),
        "describe_function" => said("/description"),
        "connector_description" => facts(entity, "/status/connector", &[STATE]),
        "sourceDescription" => facts(
            entity,
            "/sourceDescription",
            &[TYPE, TOPIC, KEYS, VALUES, ("Statement", "/statement"), STATISTICS],
        ),
        "queryDescription" => format!(
            "{}\n\n{}",
            facts(entity, "/queryDescription", QUERY),
            said("/queryDescription/topology").trim_end()
        ),
        _ if list.is_some() => String::new(),
        _ => format!("{entity:#}"),
    };
    let warnings =
        items(entity, "/warnings").iter().map(|it| format!("Warning: {}", text(it, "/message")));
    let sentences = [sentence].into_iter().chain(warnings).filter(|it| !it.is_empty());
    let mut events: Vec<_> = sentences.map(|text| SqlEvent::Said { text }).collect();
    if let Some((_, pointer, members)) = list {
        let column = |(name, _): &Member| SqlColumn {
            name: (*name).to_owned(),
            kind: String::new(),
            is_key: false,
        };
        events.push(SqlEvent::Columns {
            columns: members.iter().map(column).collect(),
            is_live: false,
        });
        let mut batch = Batch::default();
        for row in items(entity, pointer) {
            let cell = |(_, at): &Member| {
                Some(if *at == "/schema" { type_name(row, at) } else { text(row, at) })
            };
            batch.add(members.iter().map(cell), false);
        }
        events.push(batch.take());
    }
    events
}

/// A line `Label: value` for each member that has a value.
fn facts(entity: &Value, object: &str, members: &[Member]) -> String {
    let values = members.iter().map(|(label, at)| (label, text(entity, &format!("{object}{at}"))));
    let lines =
        values.filter(|it| !it.1.is_empty()).map(|(label, value)| format!("{label}: {value}"));
    lines.collect::<Vec<_>>().join("\n")
}

/// The type at a JSON pointer, as SQL writes it.
pub(super) fn type_name(json: &Value, pointer: &str) -> String {
    let Some(schema) = json.pointer(pointer) else { return "STRING".to_owned() };
    let (inner, said) = (|at| type_name(schema, at), |at| text(schema, at));
    match said("/type").as_str() {
        "ARRAY" => format!("ARRAY<{}>", inner("/memberSchema")),
        "MAP" => format!("MAP<{}, {}>", inner("/keySchema"), inner("/memberSchema")),
        "DECIMAL" => {
            format!("DECIMAL({}, {})", said("/parameters/precision"), said("/parameters/scale"))
        }
        "STRUCT" => {
            let field = |it| format!("{} {}", text(it, "/name"), type_name(it, "/schema"));
            format!(
                "STRUCT<{}>",
                items(schema, "/fields").iter().map(field).collect::<Vec<_>>().join(", ")
            )
        }
        plain => plain.to_owned(),
    }
}

/// The value at a JSON pointer, for people. A missing value is empty.
pub(super) fn text(json: &Value, pointer: &str) -> String {
    match json.pointer(pointer) {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(text)) => text.clone(),
        Some(Value::Array(items)) => {
            items.iter().map(|it| text(it, "")).collect::<Vec<_>>().join(", ")
        }
        // A query's error, or a function's argument.
        Some(it @ Value::Object(_)) => {
            ["/errorMessage", "/name", "/type"].map(|at| text(it, at)).join(" ").trim().to_owned()
        }
        Some(other) => other.to_string(),
    }
}

pub(super) fn items<'a>(json: &'a Value, pointer: &str) -> &'a [Value] {
    json.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}
