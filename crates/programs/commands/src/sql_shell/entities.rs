//! Prints the answers of `/ksql`. An answer of an unknown kind shows as JSON.

use std::io;

use serde_json::Value;

use crate::sql_shell::output::Printer;

/// A heading or label, and the JSON pointer to its value.
type Member = (&'static str, &'static str);

const SOURCES: &[Member] = &[
    ("NAME", "/name"),
    ("TOPIC", "/topic"),
    ("KEY FORMAT", "/keyFormat"),
    ("VALUE FORMAT", "/valueFormat"),
    ("WINDOWED", "/isWindowed"),
];

const QUERIES: &[Member] = &[
    ("ID", "/id"),
    ("TYPE", "/queryType"),
    ("STATE", "/state"),
    ("WRITES", "/sinks"),
    ("STATEMENT", "/queryString"),
];

/// The kind of an answer, the pointer to its list, and the columns.
const LISTS: [(&str, &str, &[Member]); 8] = [
    ("streams", "/streams", SOURCES),
    ("tables", "/tables", SOURCES),
    ("queries", "/queries", QUERIES),
    (
        "function_names",
        "/functions",
        &[("NAME", "/name"), ("TYPE", "/type"), ("CATEGORY", "/category")],
    ),
    ("properties", "/properties", &[("NAME", "/name"), ("VALUE", "/value")]),
    ("variables", "/variables", &[("NAME", "/name"), ("VALUE", "/value")]),
    (
        "connector_list",
        "/connectors",
        &[("NAME", "/name"), ("TYPE", "/type"), ("CLASS", "/className"), ("STATE", "/state")],
    ),
    (
        "connector_plugins_list",
        "/connectorsPlugins",
        &[("CLASS", "/className"), ("TYPE", "/type"), ("VERSION", "/version")],
    ),
];

pub(crate) fn print(entity: &Value, printer: &mut Printer<'_>) -> io::Result<()> {
    if printer.is_json() {
        return printer.json(&entity.to_string());
    }
    let kind = text(entity, "/@type");
    let at = |pointer| entity.pointer(pointer).unwrap_or(&Value::Null);
    let said = |pointer| text(entity, pointer);
    let existence = || if at("/exists") == true { "exists" } else { "does not exist" };
    match kind.as_str() {
        "currentStatus" => printer.text(&said("/commandStatus/message")),
        "warning_entity" => printer.text(&said("/message")),
        "terminateQuery" => printer.text(&format!("Terminated {}.", said("/queryId"))),
        "connector_info" => printer.text(&format!("Created the connector {}.", said("/info/name"))),
        "drop_connector" => {
            printer.text(&format!("Dropped the connector {}.", said("/connectorName")))
        }
        "assert_topic" => {
            printer.text(&format!("The topic {} {}.", said("/topicName"), existence()))
        }
        "assert_schema" => printer.text(&format!("The schema {}.", existence())),
        "kafka_topics" | "kafka_topics_extended" => {
            topics(items(entity, "/topics"), kind.ends_with("extended"), printer)
        }
        "type_list" => {
            let types = at("/types").as_object().into_iter().flatten();
            printer.table(
                &["NAME", "TYPE"],
                &types.map(|(name, ty)| vec![name.clone(), type_name(ty)]).collect::<Vec<_>>(),
            )
        }
        "sourceDescription" => source(at("/sourceDescription"), printer),
        "source_descriptions" => each(items(entity, "/sourceDescriptions"), source, printer),
        "queryDescription" => query(at("/queryDescription"), printer),
        "query_descriptions" => each(items(entity, "/queryDescriptions"), query, printer),
        "describe_function" => function(entity, printer),
        "connector_description" => connector(entity, printer),
        _ => match LISTS.iter().find(|(known, ..)| *known == kind) {
            Some((_, pointer, columns)) => table(items(entity, pointer), columns, printer),
            None => printer.text(&format!("{entity:#}")),
        },
    }?;
    let mut warnings = items(entity, "/warnings").iter();
    warnings
        .try_for_each(|warning| printer.text(&format!("Warning: {}", text(warning, "/message"))))
}

fn each(
    all: &[Value],
    one: fn(&Value, &mut Printer<'_>) -> io::Result<()>,
    printer: &mut Printer<'_>,
) -> io::Result<()> {
    all.iter().try_for_each(|item| one(item, printer).and_then(|()| printer.text("")))
}

fn table(rows: &[Value], columns: &[Member], printer: &mut Printer<'_>) -> io::Result<()> {
    let (headings, pointers): (Vec<_>, Vec<_>) = columns.iter().copied().unzip();
    let cells = |row| pointers.iter().map(|pointer| one_line(&text(row, pointer))).collect();
    printer.table(&headings, &rows.iter().map(cells).collect::<Vec<_>>())
}

/// A statement may have several lines, and a cell has one.
fn one_line(text: &str) -> String {
    text.lines().map(str::trim).collect::<Vec<_>>().join(" ")
}

/// Writes `Label: value` for each member that has a value.
fn facts(object: &Value, members: &[Member], printer: &mut Printer<'_>) -> io::Result<()> {
    members.iter().try_for_each(|(label, pointer)| match text(object, pointer) {
        value if value.is_empty() => Ok(()),
        value => printer.text(&format!("{:<14}{value}", format!("{label}:"))),
    })
}

fn topics(topics: &[Value], is_extended: bool, printer: &mut Printer<'_>) -> io::Result<()> {
    let cells = |topic| {
        let partitions = items(topic, "/replicaInfo").len().to_string();
        let [name, replicas, consumers, groups] =
            ["/name", "/replicaInfo/0", "/consumerCount", "/consumerGroupCount"]
                .map(|pointer| text(topic, pointer));
        vec![name, partitions, replicas, consumers, groups]
    };
    let mut headings = vec!["NAME", "PARTITIONS", "REPLICAS"];
    if is_extended {
        headings.extend(["CONSUMERS", "GROUPS"]);
    }
    printer.table(&headings, &topics.iter().map(cells).collect::<Vec<_>>())
}

fn source(source: &Value, printer: &mut Printer<'_>) -> io::Result<()> {
    facts(source, &[("Name", "/name"), ("Type", "/type"), ("Window", "/windowType")], printer)?;
    if source.get("extended") != Some(&Value::Bool(true)) {
        return columns(source, printer);
    }
    let members = [
        ("Topic", "/topic"),
        ("Partitions", "/partitions"),
        ("Replicas", "/replication"),
        ("Key format", "/keyFormat"),
        ("Value format", "/valueFormat"),
        ("Timestamp", "/timestamp"),
        ("Statement", "/statement"),
    ];
    facts(source, &members, printer)?;
    columns(source, printer)?;
    for (title, pointer) in
        [("\nQueries that read it:", "/readQueries"), ("\nQueries that write it:", "/writeQueries")]
    {
        if !items(source, pointer).is_empty() {
            printer.text(title)?;
            table(items(source, pointer), QUERIES, printer)?;
        }
    }
    match text(source, "/statistics") {
        lines if lines.is_empty() => Ok(()),
        lines => printer.text(&format!("\nStatistics:\n{lines}")),
    }
}

fn columns(described: &Value, printer: &mut Printer<'_>) -> io::Result<()> {
    let cells = |field| {
        let role = format!("{} {}", text(field, "/type"), text(field, "/headerKey"));
        vec![text(field, "/name"), type_at(field, "schema"), role.trim_end().to_owned()]
    };
    printer.text("")?;
    printer.table(
        &["COLUMN", "TYPE", "ROLE"],
        &items(described, "/fields").iter().map(cells).collect::<Vec<_>>(),
    )
}

fn type_at(object: &Value, member: &str) -> String {
    object.get(member).map(type_name).unwrap_or_default()
}

fn type_name(schema: &Value) -> String {
    match text(schema, "/type").as_str() {
        "ARRAY" => format!("ARRAY<{}>", type_at(schema, "memberSchema")),
        "MAP" => {
            let key = schema.get("keySchema").map_or("STRING".to_owned(), type_name);
            format!("MAP<{key}, {}>", type_at(schema, "memberSchema"))
        }
        "STRUCT" => {
            let field = |field| format!("{} {}", text(field, "/name"), type_at(field, "schema"));
            format!(
                "STRUCT<{}>",
                items(schema, "/fields").iter().map(field).collect::<Vec<_>>().join(", ")
            )
        }
        "DECIMAL" => format!(
            "DECIMAL({}, {})",
            text(schema, "/parameters/precision"),
            text(schema, "/parameters/scale")
        ),
        plain => plain.to_owned(),
    }
}

fn query(query: &Value, printer: &mut Printer<'_>) -> io::Result<()> {
    let members = [
        ("Id", "/id"),
        ("Type", "/queryType"),
        ("State", "/state"),
        ("Servers", "/ksqlHostQueryStatus"),
        ("Statistics", "/statistics"),
        ("Reads", "/sources"),
        ("Writes", "/sinks"),
        ("Settings", "/overriddenProperties"),
        ("Statement", "/statementText"),
    ];
    facts(query, &members, printer)?;
    for error in items(query, "/queryErrors") {
        facts(error, &[("Error", "/errorMessage")], printer)?;
    }
    for warning in items(query, "/warnings") {
        facts(warning, &[("Warning", "")], printer)?;
    }
    columns(query, printer)?;
    printer.text(&format!("\n{}", text(query, "/topology").trim_end()))
}

fn function(function: &Value, printer: &mut Printer<'_>) -> io::Result<()> {
    facts(
        function,
        &[("Name", "/name"), ("Type", "/type"), ("Description", "/description")],
        printer,
    )?;
    let argument = |argument: &Value| {
        let more = if text(argument, "/isVariadic") == "true" { "..." } else { "" };
        format!("{} {}{more}", text(argument, "/name"), text(argument, "/type"))
            .trim_start()
            .to_owned()
    };
    let cells = |variant| {
        let arguments: Vec<_> = items(variant, "/arguments").iter().map(argument).collect();
        vec![
            format!("{}({})", text(function, "/name"), arguments.join(", ")),
            text(variant, "/returnType"),
        ]
    };
    printer.text("")?;
    printer.table(
        &["CALL", "RESULT"],
        &items(function, "/functions").iter().map(cells).collect::<Vec<_>>(),
    )
}

fn connector(connector: &Value, printer: &mut Printer<'_>) -> io::Result<()> {
    let members = [
        ("Name", "/status/name"),
        ("Class", "/connectorClass"),
        ("Type", "/status/type"),
        ("State", "/status/connector/state"),
        ("Error", "/status/connector/trace"),
        ("Topics", "/topics"),
    ];
    facts(connector, &members, printer)?;
    printer.text("")?;
    let columns =
        [("TASK", "/id"), ("STATE", "/state"), ("WORKER", "/worker_id"), ("ERROR", "/trace")];
    table(items(connector, "/status/tasks"), &columns, printer)
}

/// The value at a JSON pointer, for people. A missing value is empty.
pub(crate) fn text(json: &Value, pointer: &str) -> String {
    let parts: Vec<String> = match json.pointer(pointer) {
        None | Some(Value::Null) => Vec::new(),
        Some(Value::String(text)) => return text.clone(),
        Some(Value::Array(items)) => items.iter().map(|item| text(item, "")).collect(),
        Some(Value::Object(members)) => {
            members.iter().map(|(name, value)| format!("{name}={}", text(value, ""))).collect()
        }
        Some(other) => return other.to_string(),
    };
    parts.join(", ")
}

/// The items of the array at a JSON pointer.
pub(crate) fn items<'a>(json: &'a Value, pointer: &str) -> &'a [Value] {
    json.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql_shell::Output;
    use serde_json::json;

    fn printed(entity: &Value) -> String {
        let mut out = Vec::new();
        print(entity, &mut Printer::new(Output::Table, &mut out)).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn nested_types_are_written_out() {
        let fare = json!({"type": "DECIMAL", "parameters": {"precision": 4, "scale": 2}});
        let fields = json!([{"name": "A", "schema": {"type": "ARRAY", "memberSchema": fare}}]);
        let types =
            json!({"@type": "type_list", "types": {"T": {"type": "STRUCT", "fields": fields}}});
        assert!(printed(&types).ends_with("\nT     STRUCT<A ARRAY<DECIMAL(4, 2)>>\n"));
    }

    #[test]
    fn warnings_and_unknown_answers_show_without_control_characters() {
        let entity = json!({"@type": "new", "x": "\u{9b}", "warnings": [{"message": "\u{1b}c"}]});
        let text = printed(&entity);
        assert!(
            text.contains(r#""x": "\u{9b}""#) && text.ends_with("Warning: \\u{1b}c\n"),
            "{text}"
        );
    }
}
