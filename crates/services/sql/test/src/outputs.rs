//! Compares the records of topics with a test's `outputs`.

use crate::case::{Record, Window, short};
use crate::cluster::{Cluster, Written};
use crate::records;
use crate::same::same;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use headwater_schemas::json::Json;
use headwater_sql_formats::Part;
use headwater_sql_plan::Source;
use headwater_sql_syntax::SqlType;
use std::collections::BTreeSet;
use std::fmt::{self, Write};

/// Each topic that `outputs` names, and each of `others`, must have exactly these records, in this order.
pub(crate) fn check<'a>(
    outputs: &[Record<'a>],
    others: BTreeSet<&'a str>,
    cluster: &Cluster,
) -> Result<(), String> {
    for topic in outputs.iter().map(|it| it.topic).chain(others).collect::<BTreeSet<_>>() {
        let source = cluster.source_on(topic).map_err(|why| format!(r#""outputs": {why}"#))?;
        let expected: Vec<_> = outputs.iter().filter(|it| it.topic == topic).collect();
        let actual: Vec<_> = cluster.log.iter().filter(|it| it.topic == topic).collect();
        for index in 0..expected.len().max(actual.len()) {
            let compared =
                compare(expected.get(index).copied(), actual.get(index).copied(), source, cluster);
            compared.map_err(|why| {
                let (number, expected, actual) = (index + 1, expected.len(), actual.len());
                format!("record {number} of {topic} ({expected} expected, {actual} written): {why}")
            })?;
        }
    }
    Ok(())
}

fn compare(
    expected: Option<&Record<'_>>,
    written: Option<&Written>,
    source: &Source,
    cluster: &Cluster,
) -> Result<(), String> {
    let show = |it: Option<&Record<'_>>| it.map_or("no record".to_owned(), short);
    let Some(written) = written else {
        return Err(format!("expected {}, but found no record", show(expected)));
    };
    let decode = |part, bytes: Option<&Bytes>| {
        let registry = &cluster.runtime.registry;
        let text = source.with_layout(part, |layout| records::decode(layout, registry, bytes));
        let json = text.and_then(|text| Json::parse(&text).map_err(|error| error.to_string()));
        json.map_err(|why| format!("cannot read its {part}: {why}"))
    };
    let (key, window) = split_window(written.key.as_ref(), source)?;
    let actual = Record {
        topic: &written.topic,
        key: &decode(Part::Key, key.as_ref())?,
        value: &decode(Part::Value, written.value.as_ref())?,
        timestamp: Some(written.timestamp),
        headers: Some(written.headers.clone()),
        window,
    };
    let is_same = expected.is_some_and(|expected| {
        same(expected.key, actual.key, Some(&type_of(source, Part::Key)))
            && same(expected.value, actual.value, Some(&type_of(source, Part::Value)))
            && expected.window == actual.window
            && (expected.timestamp.is_none() || expected.timestamp == actual.timestamp)
            && (expected.headers.is_none() || expected.headers == actual.headers)
    });
    if is_same {
        return Ok(());
    }
    Err(format!("expected {}, but found {}", show(expected), short(actual)))
}

pub(crate) fn split_window(
    key: Option<&Bytes>,
    source: &Source,
) -> Result<(Option<Bytes>, Option<Window>), String> {
    let (Some(key), Some(windowing)) = (key, source.window) else {
        return Ok((key.cloned(), None));
    };
    let mut rest = &key[..];
    let (start, end) = windowing.take_from(&mut rest).ok_or("its key has no window")?;
    let is_session = windowing.size_ms().is_none();
    Ok((Some(key.slice_ref(rest)), Some(Window { start, end, is_session })))
}

fn type_of(source: &Source, part: Part) -> SqlType {
    let columns = source.part(part);
    match columns.as_slice() {
        [one] if source.format(part).unwraps(part, 1) => one.ty.clone(),
        _ => SqlType::Struct(columns.into_iter().map(|it| (it.name, it.ty)).collect()),
    }
}

impl fmt::Display for Record<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "<key {}", self.key)?;
        if let Some(Window { start, end, is_session }) = self.window {
            write!(f, ", {} {start} to {end}", if is_session { "session" } else { "window" })?;
        }
        if let Some(timestamp) = self.timestamp {
            write!(f, ", timestamp {timestamp}")?;
        }
        for header in self.headers.iter().flatten() {
            let value = header.value.as_ref().map_or("null".to_owned(), |it| STANDARD.encode(it));
            write!(f, ", header {} {value}", header.name)?;
        }
        write!(f, ", value {}", self.value)?;
        f.write_char('>')
    }
}
