//! Compares our results with those of Java's classes, which `cases.txt` holds.

use crate::single;
use headwater_connector::formats::FormatError;
use headwater_connector::formats::json::{EnvelopeReader, JsonCodec, JsonOptions};
use headwater_connector::{ByteString, Data, Header, Json, Origin, Record, json};
use headwater_transforms::{Chain, Plugin, plugins};
use regex::{Captures, Regex};
use std::collections::{BTreeMap, BTreeSet};

const NULLS: &str = "replace.null.with.default";

#[test]
fn each_record_gets_the_result_that_java_gives() {
    let lines: Vec<_> = include_str!("cases.txt").lines().collect();
    let (name, mut names) = (Regex::new("@[a-z]+").unwrap(), BTreeMap::<&str, String>::new());
    // One reader gives equal schemas one identity, as a converter does, so plans are used again.
    let mut reader = EnvelopeReader::new(options());
    let (mut chain, mut heading) = (None, "");
    let (mut classes, mut wrong) = (BTreeSet::new(), Vec::new());
    for (index, line) in lines.iter().enumerate() {
        let Some((word, rest)) = line.split_once(' ') else { continue };
        let expand = || name.replace_all(rest, |it: &Captures<'_>| &names[&it[0]]).into_owned();
        match word {
            "#" | "<" | "!" => {}
            ">" => {
                let ours = lines.get(index + 2).and_then(|line| line.strip_prefix("! "));
                let expected: Json = ours.unwrap_or(&lines[index + 1][2..]).parse().unwrap();
                let record = record(&expand().parse().unwrap(), &mut reader);
                for round in 0..2 {
                    let found = apply(chain.as_mut(), record.clone());
                    if found != expected {
                        let line = index + 1;
                        wrong.push(format!("{line}/{round}: {heading}\n< {expected}\n! {found}"));
                        break;
                    }
                }
            }
            _ if word.starts_with('@') => _ = names.insert(word, expand()),
            class => {
                classes.insert(class.split('$').next().unwrap());
                (chain, heading) = (build(class, &rest.parse().unwrap()), *line);
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    // Confluent's licence keeps its classes from the oracle.
    for plugin in plugins().iter().filter(|it| !it.class.starts_with("io.confluent.")) {
        let class = plugin.class.split('$').next().unwrap();
        assert!(classes.iter().any(|tested| class.ends_with(tested)), "{class} has no case");
    }
}

fn options() -> JsonOptions {
    let mut options = JsonOptions::default();
    options.replace_null_with_default = false;
    options
}

/// A predicate becomes the condition of a `Filter`.
fn build(class: &str, settings: &Json) -> Option<Chain> {
    let settings = settings.as_object().unwrap().iter();
    let mut settings: Vec<_> = settings.map(|(name, it)| (&**name, it.as_str().unwrap())).collect();
    // Java's default differs from ours. A case's own setting comes later, and wins.
    let has_it =
        |it: &Plugin| it.class.ends_with(class) && it.settings.iter().any(|it| it.name == NULLS);
    if plugins().iter().any(has_it) {
        settings.insert(0, (NULLS, "true"));
    }
    let Some(predicate) = class.strip_prefix("predicates.") else {
        return Chain::new(&single(class, &settings)).ok();
    };
    let mut config = single("Filter", &[("predicate", "t")]);
    let own = single(predicate, &settings).into_iter();
    config.extend(own.map(|(name, value)| (name.replace("transforms", "predicates"), value)));
    Chain::new(&config).ok()
}

fn record(given: &Json, reader: &mut EnvelopeReader) -> Record {
    let mut data = |pair: &Json| {
        let envelope =
            ByteString::from(format!(r#"{{"schema":{},"payload":{}}}"#, pair[0], pair[1]));
        match reader.decode(envelope.as_bytes()).unwrap() {
            (Some(schema), value) => Data::new(schema, value),
            (None, value) => Data::schemaless(value),
        }
    };
    let topic = given["topic"].as_str().unwrap_or("shop");
    let mut record = Record::new(topic, data(&given["key"]), data(&given["value"]));
    record.partition = Some(3);
    record.origin = Some(Origin::new(topic, 3, 42));
    record.timestamp = given["time"].as_i64();
    let names = given["headers"].as_array().into_iter().flatten().filter_map(Json::as_str);
    record.headers = names.map(|name| Header::new(name, Data::schemaless("x"))).collect();
    record
}

fn apply(chain: Option<&mut Chain>, record: Record) -> Json {
    let Some(chain) = chain else { return json!("refused") };
    let before = describe(&record).unwrap();
    match chain.apply(record).map(|record| record.as_ref().map(describe)) {
        Ok(None) => json!("dropped"),
        Ok(Some(Ok(mut after))) => {
            after.as_object_mut().unwrap().retain(|name, part| before[name] != *part);
            after
        }
        _ => json!("error"),
    }
}

fn describe(record: &Record) -> Result<Json, FormatError> {
    let header = |it: &Header| write(&it.data).map(|pair| json!([*it.name, pair[0], pair[1]]));
    let headers = record.headers.iter().map(header).collect::<Result<Vec<_>, _>>()?;
    Ok(json!({
        "topic": *record.topic, "partition": record.partition, "time": record.timestamp,
        "key": write(&record.key)?, "value": write(&record.value)?, "headers": headers,
    }))
}

fn write(data: &Data) -> Result<Json, FormatError> {
    let codec = data.schema.as_ref().map(|schema| JsonCodec::new(schema, options()));
    let mut out = Vec::new();
    codec.unwrap_or_else(JsonCodec::schemaless).encode_envelope(&data.value, &mut out)?;
    let envelope: Json = String::from_utf8(out).unwrap().parse().unwrap();
    Ok(json!([data.schema.as_ref().map(|_| brief(&envelope["schema"])), envelope["payload"]]))
}

/// The short text of a schema that `Oracle.java` writes too.
fn brief(schema: &Json) -> String {
    let optional = if schema["optional"] == true { "?" } else { "" };
    let mut text = format!("{}{optional}", schema["type"].as_str().unwrap());
    if let Some(name) = schema["name"].as_str() {
        text += &format!(" {}", name.replace("org.apache.kafka.connect.data.", ""));
    }
    for part in ["version", "doc", "parameters", "default"] {
        text.extend(schema.get(part).map(|it| format!(" {part}={it}").replace('"', "")));
    }
    for part in ["items", "keys", "values"] {
        text.extend(schema.get(part).map(|it| format!("<{}>", brief(it))));
    }
    for field in schema["fields"].as_array().into_iter().flatten() {
        text += &format!("({} {})", field["field"].as_str().unwrap(), brief(field));
    }
    text
}
