//! Compares the streams, tables and topics after a test with its member `post`.
//!
//! Internal topics are not compared, because their names and formats are not ksqlDB's.

use crate::case::{flag, list, number, object, plain, short, text};
use crate::cluster::Cluster;
use crate::records;
use headwater_schemas::json::Json;
use headwater_sql_formats::{MemoryRegistry, Part, Registry};
use headwater_sql_plan::{Catalog, Source};
use headwater_sql_syntax::{Column, Name, Role, parse_columns};
use std::fmt::Display;

pub(crate) fn check(post: &Json, catalog: &Catalog, cluster: &Cluster) -> Result<(), String> {
    for expected in list(post, "sources")? {
        let name = text(expected, "name")?.ok_or(r#"a source in "post" needs a "name""#)?;
        check_source(expected, name, catalog).map_err(|why| format!(r#""post", {name}: {why}"#))?;
    }
    let topics = object(post, "topics")?.map(|topics| list(topics, "topics")).transpose()?;
    for expected in topics.unwrap_or_default() {
        let name = text(expected, "name")?.ok_or(r#"a topic in "post" needs a "name""#)?;
        if !name.ends_with("-repartition")
            && !name.ends_with("-changelog")
            && !name.contains("_confluent")
        {
            let checked = check_topic(expected, name, cluster);
            checked.map_err(|why| format!(r#""post", topic {name}: {why}"#))?;
        }
    }
    Ok(())
}

fn check_source(expected: &Json, name: &str, catalog: &Catalog) -> Result<(), String> {
    let source = catalog.source(&Name::new(name)).map_err(|error| error.message)?;
    expect("type", text(expected, "type")?.map(str::to_uppercase), source.kind.to_string())?;
    expect("isSource", flag(expected, "isSource")?, source.read_only)?;
    if let Some(schema) = text(expected, "schema")? {
        let columns = parse_columns(schema, catalog.types());
        let columns = columns.map_err(|error| format!("cannot read the schema: {error}"))?;
        check_columns(columns, source)?;
    }
    check_formats(expected, source)
}

pub(crate) fn check_columns(mut columns: Vec<Column>, source: &Source) -> Result<(), String> {
    columns.sort_by_key(|column| column.role != Role::Key);
    let print = |it: &[Column]| it.iter().map(Column::to_string).collect::<Vec<_>>().join(", ");
    expect("the schema", Some(print(&columns)), print(&source.columns))
}

fn check_topic(expected: &Json, name: &str, cluster: &Cluster) -> Result<(), String> {
    let source = cluster.source_on(name)?;
    let topic = cluster.topics.get(name).ok_or("the topic was deleted")?;
    expect("partitions", number(expected, "partitions")?, topic.partitions)?;
    for part in [Part::Key, Part::Value] {
        let Some(schema) = expected.get(&format!("{part}Schema")).filter(|it| !it.is_null()) else {
            continue;
        };
        let (wanted, subject) = (MemoryRegistry::default(), part.subject(name));
        let format = source.format(part).format.name();
        records::add_schema(&wanted, &subject, format, &schema.to_string(), None, None)?;
        let print = |registry: &MemoryRegistry| {
            let Ok(Some((_, schema))) = registry.latest(&subject) else { return "none".to_owned() };
            let Ok(mut json) = Json::parse(schema.canonical()) else {
                return schema.canonical().to_owned();
            };
            json.sort_keys();
            json.to_string()
        };
        expect(&format!("the {part} schema"), Some(print(&wanted)), print(&cluster.registry))?;
    }
    check_formats(expected, source)
}

fn check_formats(expected: &Json, source: &Source) -> Result<(), String> {
    for part in [Part::Key, Part::Value] {
        check_features(expected, &format!("{part}Features"), part, source)?;
        let Some(format) = expected.get(&format!("{part}Format")) else { continue };
        let spec = source.format(part);
        let name = format.get("format").unwrap_or(format).as_str().map(str::to_uppercase);
        expect(&format!("the {part} format"), name, spec.format.to_string())?;
        if format.as_object().is_none() {
            continue;
        }
        check_features(format, "features", part, source)?;
        let full_name = format.get("properties").and_then(|it| it.get("fullSchemaName"));
        if let Some(actual) = &spec.full_name {
            expect("fullSchemaName", full_name.map(plain), actual.clone())?;
        }
        if part == Part::Key {
            let (kind, size) = match object(format, "windowInfo")? {
                Some(window) => (text(window, "type")?, None),
                None => (text(format, "windowType")?, number(format, "windowSize")?),
            };
            let actual = source.window.map_or("none", |window| window.name());
            expect("the window", Some(kind.unwrap_or("none")), actual)?;
            expect("windowSize", size, source.window.and_then(|it| it.size_ms()).unwrap_or(0))?;
        }
    }
    Ok(())
}

/// A list of features says whether a single column is wrapped. An empty list leaves the default.
fn check_features(
    expected: &Json,
    member: &str,
    part: Part,
    source: &Source,
) -> Result<(), String> {
    if expected.get(member).is_none() {
        return Ok(());
    }
    let (spec, count) = (source.format(part), source.part(part).len());
    let wanted = match list(expected, member)?.first().map(plain).as_deref() {
        Some("UNWRAP_SINGLES") => true,
        Some("WRAP_SINGLES") => false,
        Some(other) => return Err(format!("expected WRAP_SINGLES or UNWRAP_SINGLES, not {other}")),
        None => headwater_sql_formats::FormatSpec::new(spec.format).unwraps(Part::Value, count),
    };
    let word = |unwraps| if unwraps { "unwrapped" } else { "wrapped" };
    expect(&format!("the {part}"), Some(word(wanted)), word(spec.unwraps(part, count)))
}

pub(crate) fn expect<T: PartialEq + Display>(
    what: &str,
    expected: Option<T>,
    actual: T,
) -> Result<(), String> {
    match expected.filter(|expected| *expected != actual) {
        Some(it) => {
            Err(format!("expected {what} to be {}, but found {}", short(it), short(actual)))
        }
        None => Ok(()),
    }
}
